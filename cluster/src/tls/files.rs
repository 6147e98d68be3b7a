//! The configuration of TLS sessions, reloaded when its files change.
//!
//! Reading the files takes well under a millisecond, and checking them for changes a few
//! microseconds, so the listener does both itself. Unusable files never replace the current
//! configuration. They are read again after [`RETRY_S`] even if unchanged, because a certificate
//! may become valid or descriptors may become free.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::{CertificateError, ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use tracing::{info, warn};
use webpki::KeyUsage;

use super::error::told;
use super::pem;
use super::suites::Suites;
use super::who::{Authorities, Verifier, dates};
use super::{
    CERT_LIST_BYTES_MAX, CertificateInfo, DEPTH_MAX, TlsError, TlsParams, VerifyMode, Who,
};
use crate::error::ParamsError;
use crate::rights::{AUDIT, Validity};

/// How long to wait before files that could not be used are read again although none changed,
/// seconds.
const RETRY_S: u64 = 10;

/// Makes sessions.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    params: TlsParams,
    own: Who,
    /// The files' metadata at the last attempt to read them, successful or not.
    seen: [Option<Seen>; 3],
    /// The time and the reason, if that attempt failed.
    failure: Option<(UnixTime, String)>,
    configs: Configs,
    /// How often the files were read anew.
    generation: u64,
}

#[derive(Clone, Debug)]
struct Configs {
    /// `None` for a user, which is never dialled.
    server: Option<Arc<ServerConfig>>,
    client: Arc<ClientConfig>,
    verifier: Arc<Verifier>,
    chain: Vec<CertificateDer<'static>>,
    /// Of this side's own certificate; `None` if it is not verified.
    validity: Option<Validity>,
}

/// The metadata that reveals a change to a file: its ctime (seconds, nanoseconds), which also
/// covers owner and permissions, its length and its inode.
type Seen = (i64, i64, u64, u64);

impl Tls {
    /// Reads the files and checks that they are good for `own`.
    pub(crate) fn load(params: &TlsParams, own: Who) -> Result<Self, ParamsError> {
        let seen = look(params); // first, so that a change while they are read is noticed
        let configs = read(params, own, UnixTime::now())?;
        Ok(Self { params: independent(params), own, seen, failure: None, configs, generation: 0 })
    }

    /// Whether the other side's certificate has to name it.
    pub(crate) fn is_mutual(&self) -> bool {
        self.params.verify_mode == VerifyMode::Mutual
    }

    pub(crate) fn verify_mode(&self) -> VerifyMode {
        self.params.verify_mode
    }

    /// Whether the other side has to show a certificate that the files allow.
    pub(crate) fn verifies(&self) -> bool {
        self.params.verify_mode != VerifyMode::None
    }

    /// Why the present files cannot be used.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|(_, why)| why.as_str())
    }

    /// Changes whenever new files are in use.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// The certificates that this side shows on new connections.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.configs.chain
    }

    /// The trusted CAs, as issuers.
    pub(crate) fn trusted_issuers(&self) -> Vec<String> {
        let anchors = self.configs.verifier.authorities.anchors.iter();
        anchors.map(|anchor| super::info::fingerprint(&anchor.subject)).collect()
    }

    /// Until when this side's own certificate is accepted.
    pub(crate) fn validity(&self) -> Option<Validity> {
        self.configs.validity
    }

    /// Judges a user's certificates by the present files. The error says why they are refused.
    pub(crate) fn judge_user(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Validity, String> {
        let (end, between) = chain.split_first().ok_or("it presented no certificate")?;
        let judged = self.configs.verifier.judge(end, between, now, KeyUsage::client_auth());
        judged.map_err(|error| told(&error))
    }

    /// Whether the CA that issued a node's certificates is gone from the files. Dates do not count.
    pub(crate) fn lacks_ca_of(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some((end, between)) = chain.split_first().filter(|_| self.is_mutual()) else {
            return false;
        };
        // The library looks for the issuer only at a time when the certificates are valid.
        let ends = chain.iter().filter_map(|one| dates(one).ok()).map(|(_, end)| end);
        let time = ends.fold(UnixTime::now(), Ord::min);
        let judged = self.configs.verifier.judge(end, between, time, KeyUsage::client_auth());
        matches!(judged, Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)))
    }

    /// The session of an accepted connection.
    pub(crate) fn accept(&mut self) -> io::Result<ServerConnection> {
        self.refresh(UnixTime::now());
        let config = self.configs.server.as_ref().expect("only nodes and arbiters accept");
        ServerConnection::new(Arc::clone(config)).map_err(|error| TlsError::from(error).into())
    }

    /// The session of a dialled connection, whose certificate must name the given owner.
    pub(crate) fn dial(&mut self, whom: Who) -> io::Result<ClientConnection> {
        self.refresh(UnixTime::now());
        ClientConnection::new(Arc::clone(&self.configs.client), whom.to_name())
            .map_err(|error| TlsError::from(error).into())
    }

    /// Reloads the files if they changed, or if a retry is due.
    pub(crate) fn refresh(&mut self, now: UnixTime) {
        let seen = look(&self.params);
        let is_due = |(at, _): &(UnixTime, String)| now.as_secs().abs_diff(at.as_secs()) >= RETRY_S;
        if seen == self.seen && !self.failure.as_ref().is_some_and(is_due) {
            return;
        }
        self.seen = seen;
        match read(&self.params, self.own, now) {
            Ok(configs) => {
                info!(target: AUDIT, "the TLS certificates were renewed; new connections use them");
                self.generation += 1;
                (self.configs, self.failure) = (configs, None);
            }
            Err(error) => {
                let why = error.to_string();
                if self.failure.as_ref().is_none_or(|(_, known)| *known != why) {
                    warn!(
                        %error,
                        "the TLS files changed and cannot be used; new connections use the \
                         previous ones"
                    );
                }
                self.failure = Some((now, why));
            }
        }
    }
}

/// The same files by absolute paths, which survive a change of the working directory. Symbolic
/// links are not resolved here, because certificates are often renewed by changing a link.
fn independent(params: &TlsParams) -> TlsParams {
    let mut params = params.clone();
    let values = [&mut params.cert_file_pem, &mut params.pkey_file_pem, &mut params.ca_file_pem];
    for path in values.into_iter().filter(|value| !pem::is_text(value)) {
        if let Ok(absolute) = std::path::absolute(&*path) {
            *path = absolute;
        }
    }
    params
}

fn look(params: &TlsParams) -> [Option<Seen>; 3] {
    [&params.cert_file_pem, &params.pkey_file_pem, &params.ca_file_pem].map(|path| {
        let file = fs::metadata(path).ok()?;
        Some((file.ctime(), file.ctime_nsec(), file.len(), file.ino()))
    })
}

fn read(params: &TlsParams, own: Who, now: UnixTime) -> Result<Configs, ParamsError> {
    let suites = Suites::parse(params.cipher_list.as_deref()).map_err(|why| {
        let names = params.cipher_list.as_deref().unwrap_or_default();
        ParamsError::Tls { field: "cipher_list", value: pem::shown_names(names).to_owned(), why }
    })?;
    let authorities = read_authorities(&params.ca_file_pem)?;
    let chain = read_certificates("cert_file_pem", &params.cert_file_pem)?;
    let key = pem::key(&params.pkey_file_pem)
        .map_err(|why| wrong("pkey_file_pem", &params.pkey_file_pem, why))?;
    let verifier = Arc::new(Verifier {
        mode: params.verify_mode,
        authorities,
        algorithms: suites.provider.signature_verification_algorithms,
        depth: limit("verify_depth", params.verify_depth.into(), 2, DEPTH_MAX)?,
        list_bytes: limit(
            "max_cert_list_bytes",
            params.max_cert_list_bytes,
            256,
            CERT_LIST_BYTES_MAX,
        )?,
    });
    let validity = (params.verify_mode != VerifyMode::None)
        .then(|| check_own(&verifier, &chain, own, now))
        .transpose()
        .map_err(|why| wrong("cert_file_pem", &params.cert_file_pem, why))?;
    let unfit = |error: rustls::Error| wrong("pkey_file_pem", &params.pkey_file_pem, told(&error));
    let no_suites = |error: rustls::Error| wrong("cipher_list", Path::new(""), error);
    let client = ClientConfig::builder_with_provider(Arc::clone(&suites.provider))
        .with_protocol_versions(&suites.versions)
        .map_err(no_suites)?
        .dangerous() // rustls's name for any custom verifier
        .with_custom_certificate_verifier(Arc::clone(&verifier) as _);
    let mut client = client.with_client_auth_cert(chain.clone(), key.clone_key()).map_err(unfit)?;
    client.enable_sni = false; // the name would reveal the node's id to an eavesdropper
    client.resumption = Resumption::disabled(); // certificates are judged on each connection
    if own == Who::User {
        return Ok(Configs { server: None, client: Arc::new(client), verifier, chain, validity });
    }
    let server = ServerConfig::builder_with_provider(suites.provider)
        .with_protocol_versions(&suites.versions)
        .map_err(no_suites)?;
    let server = match params.verify_mode {
        VerifyMode::Mutual | VerifyMode::Pinned => {
            server.with_client_cert_verifier(Arc::clone(&verifier) as _)
        }
        VerifyMode::None => server.with_no_client_auth(),
    };
    let mut server = server.with_single_cert(chain.clone(), key).map_err(unfit)?;
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(Configs {
        server: Some(Arc::new(server)),
        client: Arc::new(client),
        verifier,
        chain,
        validity,
    })
}

/// Verifies this side's own certificate, to report problems here before peers refuse it.
fn check_own(
    verifier: &Verifier,
    chain: &[CertificateDer<'_>],
    own: Who,
    now: UnixTime,
) -> Result<Validity, String> {
    let (end, between) = chain.split_first().expect("an empty file was refused");
    let judge = |usage| verifier.judge(end, between, now, usage).map_err(|error| told(&error));
    let validity = judge(KeyUsage::client_auth())?;
    if own != Who::User {
        judge(KeyUsage::server_auth())?;
    } else if !CertificateInfo::of(end)?.nodes.is_empty() {
        return Ok(validity); // a node may ask for the status
    }
    if own.is_named_by(end) || verifier.mode == VerifyMode::Pinned {
        Ok(validity)
    } else {
        Err(format!(
            "the certificate does not have the name {own}, which peers use to identify its owner"
        ))
    }
}

fn read_certificates(
    field: &'static str,
    value: &Path,
) -> Result<Vec<CertificateDer<'static>>, ParamsError> {
    pem::certificates(value).map_err(|why| wrong(field, value, why))
}

fn read_authorities(path: &Path) -> Result<Authorities, ParamsError> {
    let certificates = read_certificates("ca_file_pem", path)?;
    Authorities::new(&certificates).map_err(|error| wrong("ca_file_pem", path, error))
}

fn limit(field: &'static str, value: u64, min: u64, max: u64) -> Result<usize, ParamsError> {
    if (min..=max).contains(&value) {
        return Ok(value as usize);
    }
    let why = format!("it must be {min} to {max}");
    Err(ParamsError::Tls { field, value: value.to_string(), why })
}

fn wrong(field: &'static str, path: &Path, why: impl ToString) -> ParamsError {
    ParamsError::Tls { field, value: pem::shown(path), why: why.to_string() }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::sync::Arc;
    use std::thread;
    use std::time::Duration;

    use quorate_kit::Log;
    use quorate_kit::certificates::{Ca, Certificate, set_years};
    use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};

    use super::*;

    /// Issues the operator's certificate. The kit's `TlsParams` are another type than those of
    /// these unit tests, because the kit links a second build of this crate.
    fn issue(ca: &Ca, years: (i32, i32)) -> TlsParams {
        let files = ca.issue("own", &["operator.quorate".to_owned()], &ca.root, years);
        TlsParams::new(files.cert_file_pem, files.pkey_file_pem, files.ca_file_pem)
    }

    fn begin_of(year: i32) -> UnixTime {
        let seconds = date_time_ymd(year, 1, 1).unix_timestamp();
        UnixTime::since_unix_epoch(Duration::from_secs(seconds as u64))
    }

    /// The first case is the output of `openssl req -x509`, used as both certificate and CA.
    #[test]
    fn a_certificate_of_the_wrong_kind_is_refused_with_advice() {
        let ca = Ca::new();
        let tls = issue(&ca, (2020, 3000));
        let refused = |tls: &TlsParams| Tls::load(tls, Who::User).err().unwrap().to_string();
        fs::write(&tls.pkey_file_pem, &ca.root.key).unwrap();
        let why = refused(&TlsParams::new(&tls.ca_file_pem, &tls.pkey_file_pem, &tls.ca_file_pem));
        assert!(why.contains("that of a CA") && why.contains("`quorate cert node`"), "{why}");

        let for_servers = Certificate::new("operator.quorate", Some(&ca.root), |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        });
        fs::write(&tls.cert_file_pem, for_servers.pem).unwrap();
        fs::write(&tls.pkey_file_pem, for_servers.key).unwrap();
        let why = refused(&tls);
        assert!(why.contains("both servers and clients"), "{why}");
        assert!(why.contains("`quorate cert node`"), "{why}");
    }

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_used_once_it_is() {
        let ca = Ca::new();
        let mut tls = Tls::load(&issue(&ca, (2020, 2900)), Who::User).unwrap();
        let before = Arc::clone(&tls.configs.client);
        issue(&ca, (2900, 3000));
        let log = Log::default();
        log.of(|| {
            (2890..2900).for_each(|year| tls.refresh(begin_of(year)));
            assert!(Arc::ptr_eq(&before, &tls.configs.client));
            tls.refresh(begin_of(2900));
            assert!(!Arc::ptr_eq(&before, &tls.configs.client));
        });
        let lines = log.text();
        assert_eq!(lines.matches("cannot be used").count(), 1, "{lines}");
    }

    /// As Kubernetes and cert-manager do it: the files are links into a folder, which is reached by
    /// a link that is replaced.
    #[test]
    fn relative_names_lead_to_renewed_files_after_a_change_of_directory() {
        quorate_kit::in_own_process(|| {
            let ca = Ca::new();
            let place = tempfile::tempdir().unwrap();
            let renew = |version: &str| {
                let folder = place.path().join(version);
                fs::create_dir(&folder).unwrap();
                let TlsParams { cert_file_pem, pkey_file_pem, ca_file_pem, .. } =
                    issue(&ca, (2020, 3000));
                for file in [&cert_file_pem, &pkey_file_pem, &ca_file_pem] {
                    fs::copy(file, folder.join(file.file_name().unwrap())).unwrap();
                }
                symlink(version, place.path().join("new")).unwrap();
                fs::rename(place.path().join("new"), place.path().join("data")).unwrap();
            };
            renew("first");
            for name in ["own.pem", "own.key", "ca.pem"] {
                symlink(format!("data/{name}"), place.path().join(name)).unwrap();
            }
            std::env::set_current_dir(place.path()).unwrap();
            let params = TlsParams::new("own.pem", "./own.key", "ca.pem");
            let mut tls = Tls::load(&params, Who::User).unwrap();
            std::env::set_current_dir("/").unwrap();
            let before = Arc::clone(&tls.configs.client);
            tls.refresh(begin_of(2500));
            assert!(Arc::ptr_eq(&before, &tls.configs.client), "nothing was renewed");
            renew("second");
            tls.refresh(begin_of(2500));
            assert!(!Arc::ptr_eq(&before, &tls.configs.client) && tls.failure.is_none());
        });
    }

    #[test]
    fn files_that_cannot_be_used_are_not_read_for_every_connection() {
        let ca = Ca::new();
        let mut tls = Tls::load(&issue(&ca, (2020, 2900)), Who::User).unwrap();
        issue(&ca, (2900, 3000));
        let at = |seconds| {
            let valid = begin_of(2900).as_secs();
            UnixTime::since_unix_epoch(Duration::from_secs(valid - 1 + seconds))
        };
        let before = Arc::clone(&tls.configs.client);
        for seconds in 0..RETRY_S {
            tls.refresh(at(seconds));
            assert!(Arc::ptr_eq(&before, &tls.configs.client), "after {seconds} s");
        }
        tls.refresh(at(RETRY_S));
        assert!(!Arc::ptr_eq(&before, &tls.configs.client));
    }

    #[test]
    fn a_change_of_permissions_is_a_change() {
        let ca = Ca::new();
        let params = issue(&ca, (2020, 3000));
        let before = look(&params);
        assert_eq!(look(&params), before);
        thread::sleep(Duration::from_millis(50)); // the time of a change has steps of some ms
        fs::set_permissions(&params.pkey_file_pem, fs::Permissions::from_mode(0o400)).unwrap();
        assert_ne!(look(&params), before);
    }

    #[test]
    fn a_certificate_is_accepted_only_while_its_ca_is_valid() {
        let ca = Ca::valid_in((2020, 2900));
        let params = issue(&ca, (2020, 3000));
        read(&params, Who::User, begin_of(2899)).unwrap();
        for (year, why) in [(2019, "is not valid yet"), (2901, "expired")] {
            let error = read(&params, Who::User, begin_of(year)).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
        let error = read(&params, Who::User, begin_of(2901)).unwrap_err().to_string();
        assert!(error.contains("the CA that issued the certificate expired"), "{error}");
        // The CA may be renewed with the same key.
        let longer = ca.root.renewed(|params| set_years(params, (2020, 3000)));
        fs::write(&params.ca_file_pem, ca.root.pem + &longer.pem).unwrap();
        read(&params, Who::User, begin_of(2901)).unwrap();
        // An expired CA beside its successor does no harm.
        let new = Ca::new();
        let renewed = issue(&new, (2020, 3000));
        let both = fs::read_to_string(&params.ca_file_pem).unwrap() + &new.root.pem;
        fs::write(&renewed.ca_file_pem, both).unwrap();
        read(&renewed, Who::User, begin_of(2901)).unwrap();
    }
}
