//! TLS between the nodes of a cluster, and between a node and its operators.
//!
//! ```text
//!   TlsParams --files--> Tls --a session each--> sockets of the transport, the admin client
//!                         |
//!                         +-- who: may the other side show this certificate?
//! ```
//!
//! A certificate identifies its owner by a DNS name, which is never sent to a name server:
//! `node-<id>.quorate` for a node, `<role>.quorate` for a user, `arbiter.quorate` for an arbiter.
//! The name must match the claim in the hello that follows, so that one node's key is useless under
//! another node's id. This module holds the parameters, the files and the verification of
//! certificates. It uses no socket.

mod error;
mod files;
mod info;
mod pem;
mod suites;
mod who;

use std::fmt;
use std::path::PathBuf;

pub(crate) use error::TlsError;
pub(crate) use files::Tls;
pub(crate) use info::issuers;
pub use info::{CertificateError, CertificateInfo};
pub(crate) use who::{Who, described};

/// The upper bound of `verify_depth`, certificates.
pub(crate) const DEPTH_MAX: u64 = 8;

/// The upper bound of `max_cert_list_bytes`: the TLS library reads no longer handshake message.
pub(crate) const CERT_LIST_BYTES_MAX: u64 = 65_536;

/// How the connections of a cluster are encrypted, and which certificates they trust.
/// `docs/operating/tls.md` shows how to set it up.
///
/// The three files are read when the database is opened, and again within a second whenever one of
/// them has changed: to renew a certificate, replace the files. Connections whose CA is no longer
/// among them are closed. If the new files are unusable, the node logs a warning and keeps using
/// the previous ones.
///
/// Instead of a path, a field may hold the PEM text itself, from `-----BEGIN` to the end. That
/// suits keys in environment variables and secret stores. Errors and `Debug` never show such a
/// text.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsParams {
    /// The node's certificate, in PEM, followed by any intermediate certificates. It must name the
    /// node: `node-<id>.quorate`.
    pub cert_file_pem: PathBuf,
    /// The key of that certificate, in PEM. Only the node's user should be able to read it.
    pub pkey_file_pem: PathBuf,
    /// The trusted CAs, in PEM. A CA that issues certificates only for this cluster is best.
    pub ca_file_pem: PathBuf,
    /// The ciphers that may be used, the best first, separated by colons and named as OpenSSL names
    /// them; default: all of TLS 1.3. TLS 1.2 is spoken only if one of its ciphers is listed, and
    /// older versions never are.
    pub cipher_list: Option<String>,
    /// Which sides must present a certificate; default: both.
    pub verify_mode: VerifyMode,
    /// The most certificates in a chain, including the peer's and the CA's; default 3. A depth of 2
    /// is enough if the CA issues the nodes' certificates directly.
    pub verify_depth: u32,
    /// The most bytes of certificates that a peer may show; default 16 KiB.
    pub max_cert_list_bytes: u64,
}

impl fmt::Debug for TlsParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.cipher_list.as_deref().map(pem::shown_names);
        f.debug_struct("TlsParams")
            .field("cert_file_pem", &pem::shown(&self.cert_file_pem))
            .field("pkey_file_pem", &pem::shown(&self.pkey_file_pem))
            .field("ca_file_pem", &pem::shown(&self.ca_file_pem))
            .field("cipher_list", &names)
            .field("verify_mode", &self.verify_mode)
            .field("verify_depth", &self.verify_depth)
            .field("max_cert_list_bytes", &self.max_cert_list_bytes)
            .finish()
    }
}

/// Which sides of a connection must present a certificate.
///
/// There is no one-sided mode: if only one side of a connection proved its identity, any host could
/// take part as the other side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum VerifyMode {
    /// Each side presents its own certificate, issued by a CA in `ca_file_pem`.
    #[default]
    Mutual,
    /// No certificate is verified: connections are encrypted, but open to any host that can reach
    /// the address. Refused unless `ClusterParams::insecure` declares the network trusted.
    None,
    /// Each side presents one of the very certificates in `ca_file_pem`, and proves that it has the
    /// key. Issuer and names do not count, so all nodes can share one self-signed certificate; but
    /// the holder of any of these keys can act as every node. Operators' commands and guests cannot
    /// connect.
    Pinned,
}

impl TlsParams {
    /// Parameters with all defaults: certificate, key and CA, each a file in PEM.
    pub fn new(
        cert_file_pem: impl Into<PathBuf>,
        pkey_file_pem: impl Into<PathBuf>,
        ca_file_pem: impl Into<PathBuf>,
    ) -> Self {
        Self {
            cert_file_pem: cert_file_pem.into(),
            pkey_file_pem: pkey_file_pem.into(),
            ca_file_pem: ca_file_pem.into(),
            cipher_list: None,
            verify_mode: VerifyMode::Mutual,
            verify_depth: 3,
            max_cert_list_bytes: 16 << 10,
        }
    }

    /// Allows these ciphers only, separated by colons.
    pub fn with_cipher_list(mut self, names: impl Into<String>) -> Self {
        self.cipher_list = Some(names.into());
        self
    }

    /// Which sides of a connection must present a certificate.
    pub fn with_verify_mode(mut self, mode: VerifyMode) -> Self {
        self.verify_mode = mode;
        self
    }

    /// Limits the number of certificates in a peer's chain, and their total size in bytes.
    pub fn with_verify_limits(mut self, depth: u32, max_cert_list_bytes: u64) -> Self {
        self.verify_depth = depth;
        self.max_cert_list_bytes = max_cert_list_bytes;
        self
    }
}
