//! `quorate cert`: certificates for clusters that speak TLS.
//!
//! A folder holds one CA and the certificates it issued. No file in it is ever overwritten, and
//! only their owner can read the keys. The cluster decides which names a node expects in a
//! certificate; this module only writes them.

use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::sys::stat::{Mode, fchmod};
use quorate::NewFile;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};

use crate::report::{self, Done, at};

const DAY: Duration = Duration::from_secs(86_400);

/// How far a new certificate is backdated, because clocks differ.
const BEGUN: Duration = Duration::from_secs(3_600);

/// Options of `quorate cert`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct CertOptions {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: CertAction,
}

/// The subcommands of `quorate cert`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum CertAction {
    /// Make a CA, which issues the others
    Ca {
        /// Where its files go; made if it is not there
        folder: PathBuf,
        /// How many days it is valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 3650)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Make certificates for nodes
    Node {
        /// The folder of the CA
        folder: PathBuf,
        /// The ids of the nodes
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u32>,
        /// How many days they are valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 365)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Make the certificate for quorate status, member and recover
    Operator {
        /// The folder of the CA
        folder: PathBuf,
        /// How many days it is valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 365)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
}

/// Runs `quorate cert`.
pub(crate) fn run(options: &CertOptions) -> u8 {
    let done = match &options.action {
        CertAction::Ca { folder, days } => make_ca(folder, *days),
        CertAction::Node { folder, ids, days } => make_nodes(folder, ids, *days),
        CertAction::Operator { folder, days } => make_operator(folder, *days),
    };
    report::finish(done)
}

fn make_ca(folder: &Path, days: u64) -> Done {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    made.map_err(|error| at(folder, &error))?;
    refuse_old(folder, &["ca".to_owned()])?;
    let mut params = ca_params();
    set_days(&mut params, days)?;
    let key = KeyPair::generate()?;
    write(folder, "ca", &key, &params.self_signed(&key)?.pem())?;
    let shown = folder.display();
    Ok(format!(
        "The CA is made, for {days} days. {shown}/ca.pem is for every node and operator. Whoever \
         has\n{shown}/ca.key can take part in the cluster: keep it away from the nodes.\n\n\
         Next, with the ids of your nodes:  quorate cert node {shown} 0 1 2"
    ))
}

fn make_nodes(folder: &Path, ids: &[u32], days: u64) -> Done {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids.dedup();
    let files: Vec<String> = ids.iter().map(|id| format!("node-{id}")).collect();
    let both = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    issue(folder, &files, &both, days)?;
    let shown = folder.display();
    let mut lines = vec![format!("Made, for {days} days:")];
    lines.extend(files.iter().map(|file| format!("  {shown}/{file}.pem and {file}.key")));
    lines.push(format!(
        "\nNext: copy each pair, and ca.pem, to the node's machine, and open the node with\n  \
         ClusterParams::with_tls(TlsParams::new(\"{0}.pem\", \"{0}.key\", \"ca.pem\"))\n\
         For quorate status and the like:  quorate cert operator {shown}",
        files[0]
    ));
    Ok(lines.join("\n"))
}

fn make_operator(folder: &Path, days: u64) -> Done {
    issue(folder, &["operator".to_owned()], &[ExtendedKeyUsagePurpose::ClientAuth], days)?;
    let shown = folder.display();
    Ok(format!(
        "Made, for {days} days: {shown}/operator.pem and operator.key\n\n\
         Next: quorate status --node ADDR --ca {shown}/ca.pem --cert {shown}/operator.pem \
         --key {shown}/operator.key\nor set QUORATE_CA, QUORATE_CERT and QUORATE_KEY once"
    ))
}

/// Makes a key and a certificate for each file; the certificate is named after its file.
fn issue(
    folder: &Path,
    files: &[String],
    usages: &[ExtendedKeyUsagePurpose],
    days: u64,
) -> Result<(), Box<dyn Error>> {
    let path = folder.join("ca.key");
    let key = fs::read_to_string(&path).map_err(|error| {
        format!(
            "{}: {error}; make a CA first: quorate cert ca {}",
            path.display(),
            folder.display()
        )
    })?;
    refuse_old(folder, files)?;
    // The CA's certificate is not needed: all CAs of this program have the same subject.
    let issuer = Issuer::new(ca_params(), KeyPair::from_pem(&key)?);
    for file in files {
        let mut params = CertificateParams::new([format!("{file}.quorate")])?;
        params.distinguished_name = named(file);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        set_days(&mut params, days)?;
        let key = KeyPair::generate()?;
        write(folder, file, &key, &params.signed_by(&key, &issuer)?.pem())?;
    }
    Ok(())
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = named("Quorate CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn set_days(params: &mut CertificateParams, days: u64) -> Result<(), Box<dyn Error>> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let begin = date_time_ymd(1970, 1, 1);
    params.not_before = begin + now.saturating_sub(BEGUN);
    params.not_after = begin + now + DAY * u32::try_from(days)?;
    Ok(())
}

/// Fails if any of the files exists. Called before the first file is written.
fn refuse_old(folder: &Path, files: &[String]) -> Result<(), Box<dyn Error>> {
    let paths = files.iter().flat_map(|file| pair(folder, file));
    match paths.into_iter().find(|path| path.exists()) {
        None => Ok(()),
        Some(path) => Err(format!(
            "{} exists and is left as it is; nothing was made; move it away first",
            path.display()
        )
        .into()),
    }
}

/// The paths of a key and its certificate.
fn pair(folder: &Path, file: &str) -> [PathBuf; 2] {
    [folder.join(format!("{file}.key")), folder.join(format!("{file}.pem"))]
}

fn write(folder: &Path, file: &str, key: &KeyPair, pem: &str) -> Result<(), Box<dyn Error>> {
    let [secret, open] = pair(folder, file);
    for (path, mode, text) in [(secret, 0o600, &*key.serialize_pem()), (open, 0o644, pem)] {
        let written = NewFile::create(&path).and_then(|mut file| {
            // A file system without modes refuses this, and the file is good all the same.
            let _ = fchmod(&file, Mode::from_bits_truncate(mode));
            file.write_all(text.as_bytes())?;
            file.keep()
        });
        written.map_err(|error| at(&path, &error))?;
    }
    Ok(())
}
