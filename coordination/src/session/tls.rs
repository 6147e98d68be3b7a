//! TLS for a session over TCP.

use std::sync::Arc;
use std::{fmt, io};

use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::{Error, KeyStore};

/// Loaded certificates for [`SessionOptions::tls`](crate::SessionOptions::tls). Cheap to clone.
#[derive(Clone)]
pub struct SessionTls(Arc<ClientConfig>);

impl SessionTls {
    /// Reads the servers' CAs from `trust`, and the client's own key and certificate from `keys`.
    ///
    /// A server's certificate must have its host as a subject alternative name.
    pub fn load(trust: &KeyStore, keys: Option<&KeyStore>) -> Result<Self, Error> {
        let provider = Arc::new(quorate_crypto::provider());
        let identity = keys.map(|keys| keys.identity(&provider)).transpose()?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trust.trusted()?);
        if roots.is_empty() {
            return Err(Error::Options("the trust store has no usable certificate".to_owned()));
        }
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the default provider has the default versions")
            .with_root_certificates(roots);
        Ok(Self(Arc::new(match identity {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        })))
    }

    pub(super) fn begin(&self, host: &str) -> io::Result<ClientConnection> {
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']']);
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)
    }
}

impl fmt::Debug for SessionTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionTls").finish_non_exhaustive()
    }
}
