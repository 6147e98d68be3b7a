//! Certificates for tests of TLS, right and wrong ones, and a client that trusts every server.

use std::fs;
use std::path::PathBuf;

use quorate::TlsParams;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use tempfile::TempDir;

/// A new key with its certificate, as PEM texts.
pub struct Certificate {
    /// The private key.
    pub key: String,
    /// The certificate alone.
    pub pem: String,
    /// The certificate, followed by those of all its issuers.
    pub chain: String,
    params: CertificateParams,
    issuer: Issuer<'static, KeyPair>,
}

impl Certificate {
    /// Makes a certificate for `name`, which is signed `by` another or else by itself. `change`
    /// gets the last word on its fields.
    pub fn new(name: &str, by: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new([name.to_owned()]).expect("the name is ASCII");
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        Self::sign(params, KeyPair::generate().expect("the system has random bits"), by)
    }

    /// A new self-signed certificate with the same key, and with changed fields.
    pub fn renewed(&self, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = self.params.clone();
        change(&mut params);
        Self::sign(params, KeyPair::from_pem(&self.key).expect("the key was made here"), None)
    }

    fn sign(params: CertificateParams, key: KeyPair, by: Option<&Self>) -> Self {
        let signed = match by {
            Some(by) => params.signed_by(&key, &by.issuer),
            None => params.self_signed(&key),
        };
        let pem = signed.expect("the fields are valid").pem();
        let chain = pem.clone() + by.map_or("", |by| &by.chain);
        Self {
            key: key.serialize_pem(),
            pem,
            chain,
            issuer: Issuer::new(params.clone(), key),
            params,
        }
    }
}

/// A change for [`Certificate::new`] that makes a certificate authority.
pub fn as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

/// Makes a certificate valid from the start of one year to the start of another.
pub fn set_years(params: &mut CertificateParams, years: (i32, i32)) {
    params.not_before = date_time_ymd(years.0, 1, 1);
    params.not_after = date_time_ymd(years.1, 1, 1);
}

/// A certificate authority (CA) that writes its certificates into a temporary folder.
pub struct Ca {
    /// The CA's own certificate, which is in the file `ca.pem`.
    pub root: Certificate,
    folder: TempDir,
}

impl Ca {
    /// Makes a CA that is unrelated to all others.
    #[allow(clippy::new_without_default, reason = "each one differs")]
    pub fn new() -> Self {
        Self::valid_in((2020, 3000))
    }

    /// [`Ca::new`] for other years.
    pub fn valid_in(years: (i32, i32)) -> Self {
        let root = Certificate::new("test", None, |params| {
            as_ca(params);
            set_years(params, years);
        });
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let ca = Self { root, folder };
        ca.write("ca.pem", &ca.root.pem);
        ca
    }

    /// Issues the certificate of a node, or renews it.
    pub fn node(&self, id: u32) -> TlsParams {
        self.named(&format!("node-{id}"))
    }

    /// Issues a certificate for `{name}.quorate`, such as that of the `operator`.
    pub fn named(&self, name: &str) -> TlsParams {
        self.issue(name, &[format!("{name}.quorate")], &self.root, (2020, 3000))
    }

    /// Writes `{file}.pem` and `{file}.key` for these names and years.
    pub fn issue(
        &self,
        file: &str,
        names: &[String],
        by: &Certificate,
        years: (i32, i32),
    ) -> TlsParams {
        let issued = Certificate::new(file, Some(by), |params| {
            let named = CertificateParams::new(names).expect("the names are ASCII");
            params.subject_alt_names = named.subject_alt_names;
            set_years(params, years);
        });
        let certificate = self.write(&format!("{file}.pem"), &issued.pem);
        let key = self.write(&format!("{file}.key"), &issued.key);
        TlsParams::new(certificate, key, self.path("ca.pem"))
    }

    /// The path of a file in the CA's folder.
    pub fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    fn write(&self, file: &str, text: &str) -> PathBuf {
        fs::write(self.path(file), text).expect("the folder can be written");
        self.path(file)
    }
}

/// Accepts any certificate, for clients that test how a server judges them.
#[derive(Debug)]
pub struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        quorate_crypto::provider().signature_verification_algorithms.supported_schemes()
    }
}
