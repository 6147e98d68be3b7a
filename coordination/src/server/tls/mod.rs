//! TLS at a client port: its settings, and the configuration of rustls that follows from them.

mod asn1;
mod certificate;
mod jks;
mod key_store;
mod pkcs12;
mod stream;
mod subject;
mod verifier;

use std::fmt;
use std::io;
use std::net::TcpStream;
use std::str::FromStr;
use std::sync::Arc;

use quorate::forks::locks::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};

pub use self::key_store::KeyStore;
pub(super) use self::stream::TlsStream;
use self::verifier::Verifier;
use crate::error::Error;

const HANDSHAKES_DEFAULT: usize = 1024;

/// Whether a client must show a certificate (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientAuth {
    /// A client without a trusted certificate is refused.
    #[default]
    Need,
    /// A client may come without a certificate. One with an untrusted certificate is refused.
    Want,
    /// The server asks for no certificate.
    None,
}

impl FromStr for ClientAuth {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match &*text.to_ascii_lowercase() {
            "need" => Ok(Self::Need),
            "want" => Ok(Self::Want),
            "none" => Ok(Self::None),
            _ => {
                Err(Error::Options(format!("client auth must be need, want or none, not {text:?}")))
            }
        }
    }
}

/// The settings of a secure port. ZooKeeper's names stand in parentheses.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TlsOptions {
    /// The server's key and certificates (`ssl.keyStore.*`).
    pub keys: KeyStore,
    /// The CAs of clients, or the clients' own certificates (`ssl.trustStore.*`). Only
    /// [`ClientAuth::None`] works without it.
    pub trust: Option<KeyStore>,
    /// Whether a client must show a certificate; default [`ClientAuth::Need`].
    pub client_auth: ClientAuth,
    /// `TLSv1.2` or `TLSv1.3` (`ssl.enabledProtocols`); default empty, for both. Other names are
    /// passed over.
    pub protocols: Vec<String>,
    /// The cipher suites by their IANA names (`ssl.ciphersuites`); default empty, for all. Suites
    /// without forward secrecy or with CBC are passed over.
    pub cipher_suites: Vec<String>,
    /// The port closes new connections while the server has this many handshakes in progress
    /// (`netty.server.outstandingHandshake.limit`); default 1 024, which 0 also selects.
    pub max_handshakes: usize,
}

impl TlsOptions {
    /// The default settings for a server with these keys.
    pub fn new(keys: KeyStore) -> Self {
        Self {
            keys,
            trust: None,
            client_auth: ClientAuth::default(),
            protocols: Vec::new(),
            cipher_suites: Vec::new(),
            max_handshakes: HANDSHAKES_DEFAULT,
        }
    }

    fn provider(&self) -> CryptoProvider {
        let mut provider = quorate_crypto::provider();
        provider.cipher_suites.retain(|suite| {
            let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
            allows(&self.cipher_suites, &name)
        });
        provider
    }

    fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
        all.filter_map(|(name, version)| allows(&self.protocols, name).then_some(version)).collect()
    }
}

fn allows(list: &[String], name: &str) -> bool {
    list.is_empty() || list.iter().any(|listed| listed.trim() == name)
}

/// Loaded keys and certificates, for [`Port::tls`](crate::Port::tls). Cheap to clone.
#[derive(Clone)]
pub struct ClientTls {
    options: Arc<TlsOptions>,
    config: Arc<Mutex<Arc<ServerConfig>>>,
    pub(super) max_handshakes: usize,
}

impl ClientTls {
    /// Reads and checks the stores. Later changes of their files need [`ClientTls::reload`].
    ///
    /// # Errors
    ///
    /// [`Error::KeyStore`] for a store that is missing, damaged or has another password.
    /// [`Error::Options`] for settings with which no client could connect.
    pub fn load(options: &TlsOptions) -> Result<Self, Error> {
        let limit = Some(options.max_handshakes).filter(|limit| *limit > 0);
        Ok(Self {
            config: Arc::new(Mutex::new(Self::configure(options)?)),
            options: Arc::new(options.clone()),
            max_handshakes: limit.unwrap_or(HANDSHAKES_DEFAULT),
        })
    }

    /// Reads the stores again, with the same passwords, for the new connections of all ports that
    /// have a clone. Open connections stay.
    ///
    /// # Errors
    ///
    /// As [`ClientTls::load`]. The former keys and certificates then stay in use.
    pub fn reload(&self) -> Result<(), Error> {
        let config = Self::configure(&self.options)?;
        *self.config.lock() = config;
        Ok(())
    }

    /// Speaks TLS on a connection that arrived before the server runs.
    #[doc(hidden)]
    pub fn accept(&self, socket: TcpStream) -> io::Result<impl io::Read + io::Write + use<>> {
        let connection = rustls::ServerConnection::new(Arc::clone(&self.config.lock()));
        Ok(rustls::StreamOwned::new(connection.map_err(io::Error::other)?, socket))
    }

    fn configure(options: &TlsOptions) -> Result<Arc<ServerConfig>, Error> {
        let provider = Arc::new(options.provider());
        let algorithms = provider.signature_verification_algorithms;
        let identity = options.keys.identity(&provider)?;
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(&options.versions()).map_err(|_| {
            Error::Options(
                "no usable TLS protocol and cipher suite is enabled. Allow TLSv1.3, or TLSv1.2 \
                 with a suite that has ECDHE and GCM"
                    .to_owned(),
            )
        })?;
        let builder = match (options.client_auth, &options.trust) {
            (ClientAuth::None, _) => builder.with_no_client_auth(),
            (auth, Some(trust)) => {
                let verifier = Verifier::new(trust.trusted()?, auth, algorithms);
                let verifier = verifier.map_err(|fault| trust.error(&fault))?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
            (_, None) => {
                let rule = "TLS needs a trust store to verify client certificates. Set one, or set \
                            client auth to none";
                return Err(Error::Options(rule.to_owned()));
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        // Without resumption every connection proves its certificate anew.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

/// The reason why a store or a certificate cannot be used. It never quotes a key or a password.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("the file is longer than 4 MiB")]
    TooLong,
    #[error("the file is damaged, or neither PEM, JKS nor PKCS12")]
    Damaged,
    #[error("the password is missing or wrong, or the file is damaged")]
    Password,
    #[error("{0} is not supported. Export the store again as PKCS12 with AES, or as plain PEM")]
    Unsupported(String),
    #[error("it holds no private key")]
    NoKey,
    #[error("its key is not RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519")]
    KeyType,
    #[error("it holds no certificate for its key")]
    NoOwnCertificate,
    #[error("it holds no certificate")]
    NoCertificate,
}
