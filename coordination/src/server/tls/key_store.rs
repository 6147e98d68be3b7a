//! Files with keys and certificates. Their content tells their format.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use der::asn1::AnyRef;
use der::{Decode, Encode};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_cert::spki::SubjectPublicKeyInfoRef;

use super::asn1::{SEQUENCE, Value, encode};
use super::certificate::Certificate;
use super::{Fault, jks, pkcs12};
use crate::error::Error;

const FILE_BYTES_MAX: u64 = 4 << 20;

/// A key store or a trust store: a PEM, JKS or PKCS12 file of up to 4 MiB. `Debug` leaves out the
/// password.
#[derive(Clone)]
pub struct KeyStore {
    path: PathBuf,
    key_file: Option<PathBuf>,
    password: String,
}

/// The entries of a store, in the order of its file.
#[derive(Default)]
pub(super) struct Entries {
    /// A trust store is usable even if its keys are not.
    pub(super) keys: Vec<Result<PrivateKeyDer<'static>, Fault>>,
    /// The certificates that a trust store trusts.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that only complete the chain of a key. Java does not trust them either.
    pub(super) issuers: Vec<CertificateDer<'static>>,
}

impl KeyStore {
    /// The store in this file, without a password. [`ClientTls::load`](super::ClientTls::load)
    /// reads it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), key_file: None, password: String::new() }
    }

    /// Sets the password of the store and of its key.
    #[must_use]
    pub fn password(mut self, password: &str) -> Self {
        password.clone_into(&mut self.password);
        self
    }

    /// Takes the private key from a file of its own.
    #[must_use]
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.key_file = Some(path.into());
        self
    }

    /// The first key, with its chain of certificates.
    pub(crate) fn identity(&self, provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
        let Entries { keys, certificates, issuers } = self.entries()?;
        let apart = self.key_file.as_ref().map(|path| Self::new(path).password(&self.password));
        let keys = apart.as_ref().map(Self::entries).transpose()?.map_or(keys, |it| it.keys);
        let all = [certificates, issuers].concat();
        let load = |key: PrivateKeyDer<'static>| {
            let completed = all.iter().filter_map(|it| with_public_key(&key, it).ok());
            let mut forms = std::iter::once(key.clone_key()).chain(completed);
            forms
                .find_map(|it| provider.key_provider.load_private_key(it).ok())
                .ok_or(Fault::KeyType)
        };
        let key = keys.into_iter().next().unwrap_or(Err(Fault::NoKey)).and_then(load);
        let key = key.map_err(|fault| apart.as_ref().unwrap_or(self).error(&fault))?;
        let public_key = key.public_key().ok_or_else(|| self.error(&Fault::KeyType))?;
        let chain = chain(&public_key, &all);
        Ok(CertifiedKey::new(chain.map_err(|fault| self.error(&fault))?, key))
    }

    pub(crate) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let certificates = Some(self.entries()?.certificates).filter(|all| !all.is_empty());
        certificates.ok_or_else(|| self.error(&Fault::NoCertificate))
    }

    pub(super) fn error(&self, fault: &Fault) -> Error {
        Error::KeyStore { path: self.shown_path(), reason: fault.to_string() }
    }

    /// The nodes' TLS takes a key's text in place of a path, so a user may try that here too.
    fn shown_path(&self) -> PathBuf {
        let is_text = self.path.to_string_lossy().contains("-----BEGIN");
        if is_text { "(PEM text in place of a path)".into() } else { self.path.clone() }
    }

    fn entries(&self) -> Result<Entries, Error> {
        self.read().map_err(|fault| self.error(&fault))
    }

    fn read(&self) -> Result<Entries, Fault> {
        let mut bytes = Vec::new();
        File::open(&self.path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        match &bytes[..] {
            all if all.len() as u64 > FILE_BYTES_MAX => Err(Fault::TooLong),
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(&bytes, &self.password),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(Fault::Unsupported("JCEKS".to_owned())),
            [SEQUENCE, 0x80, ..] => Err(Fault::Unsupported("BER of indefinite length".to_owned())),
            [SEQUENCE, 0x81..=0x84, ..] => pkcs12::read(&bytes, &self.password),
            _ => read_pem(&String::from_utf8_lossy(&bytes), &self.password),
        }
    }
}

impl fmt::Debug for KeyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyStore").field("path", &self.shown_path()).finish_non_exhaustive()
    }
}

fn read_pem(text: &str, password: &str) -> Result<Entries, Fault> {
    if !text.contains("-----BEGIN ") {
        return Err(Fault::Damaged);
    }
    if text.contains("Proc-Type:") {
        return Err(Fault::Unsupported("OpenSSL's traditional encryption".to_owned()));
    }
    let keys = PrivateKeyDer::pem_slice_iter(text.as_bytes()).take(1);
    let mut keys: Vec<_> = keys.map(|key| key.map_err(|_| Fault::Damaged)).collect();
    // rustls passes over this kind of section.
    if let Some((_, rest)) = text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----") {
        let (section, _) = rest.split_once("-----END").ok_or(Fault::Damaged)?;
        let digits: String = section.split_whitespace().collect();
        let bytes = STANDARD.decode(digits).map_err(|_| Fault::Damaged)?;
        keys.push(pkcs12::decrypt_key(Value::parse(&bytes)?, password));
    }
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>();
    let certificates = certificates.map_err(|_| Fault::Damaged)?;
    Ok(Entries { keys, certificates, issuers: Vec::new() })
}

/// keytool stores an EC key without its public half, which ring demands. This takes it from a
/// certificate, and ring checks that the halves belong together.
fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &[u8],
) -> Result<PrivateKeyDer<'static>, Fault> {
    const PUBLIC_KEY: u8 = 0xa1;
    let [_, _, inner] = Value::parse(key.secret_der())?.first()?;
    let [version, secret] = inner.inner()?.first()?;
    let public_key = Certificate::from_der(certificate)?.body.public_key;
    let point = public_key.decode_as::<SubjectPublicKeyInfoRef<'_>>()?.subject_public_key;
    let point = encode(PUBLIC_KEY, &[&point.to_der()?])?;
    Ok(PrivateKeyDer::Sec1(encode(SEQUENCE, &[version.whole, secret.whole, &point])?.into()))
}

/// The certificate of this key, then its issuer, and so on. A store has them in any order.
fn chain(
    public_key: &[u8],
    all: &[CertificateDer<'static>],
) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let parsed = all.iter().map(|bytes| Ok((Certificate::from_der(bytes)?.body, bytes)));
    let mut rest = parsed.collect::<Result<Vec<_>, Fault>>()?;
    let public_key = AnyRef::from_der(public_key)?;
    let mut next = rest.iter().position(|(it, _)| it.public_key == public_key);
    let mut chain = Vec::new();
    while let Some((last, bytes)) = next.map(|place| rest.remove(place)) {
        chain.push(bytes.clone());
        next = rest.iter().position(|(it, _)| it.subject == last.issuer);
        next = next.filter(|_| last.issuer != last.subject);
    }
    if chain.is_empty() { Err(Fault::NoOwnCertificate) } else { Ok(chain) }
}
