//! The parameters of an arbiter, their checks, and the reasons why it does not start.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};
use thiserror::Error;

use crate::address::{Address, NetworkType};
use crate::error::ParamsError;
use crate::secret::{Secret, Secrets};
use crate::tls::{Tls, TlsParams, VerifyMode, Who};

/// The most records.
const RECORDS_MAX: usize = 16_384;

/// The most connections that have not proved who they are.
const STRANGERS_MAX: usize = 512;

/// Descriptors for the folder, the log and the event loops. The status port takes a share on top.
const OWN_FILES: usize = 48;

/// Where an arbiter listens and keeps its records, and whom it admits.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ArbiterParams {
    /// `host:port`, `[ipv6]:port` or `unix:/path`.
    pub listen: String,
    /// The folder of the records. It is made if it is missing.
    pub folder: PathBuf,
    /// The certificate must name `arbiter.quorate`, and the CA must be that of the nodes.
    pub tls: Option<TlsParams>,
    /// Allows an address beyond loopback without TLS.
    pub insecure: bool,
    /// Also admits nodes without the secret.
    pub secret_optional: bool,
    secret: Option<Secret>,
    former_secret: Option<Secret>,
}

/// Why an arbiter did not start, or did not take new credentials.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ArbiterError {
    /// The address cannot be used as it is.
    #[error("{addr:?}: {why}")]
    Address {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: &'static str,
    },
    /// A secret or a file of TLS cannot be used.
    #[error(transparent)]
    Params(#[from] ParamsError),
    /// The address is taken, or is none of this machine.
    #[error("cannot listen at {addr}: {source}. Use a free address of this machine")]
    Listen {
        /// The address given.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// The folder is in use, holds something else, or cannot be opened.
    #[error("cannot use the data directory {}: {why}", folder.display())]
    Folder {
        /// The folder given.
        folder: PathBuf,
        /// The cause and the next step.
        why: String,
    },
    /// The system gave no thread or descriptor.
    #[error("cannot start: {0}; check the limits of threads and open files")]
    Io(#[from] io::Error),
}

/// Decides who is a node.
#[derive(Debug)]
pub(super) struct Admission {
    pub(super) tls: Option<Tls>,
    pub(super) secrets: Secrets,
    /// Whether other users may connect to a unix socket.
    pub(super) takes_all_users: bool,
}

/// The limits of an arbiter. Tests shrink them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) records: usize,
    /// No record that was used within this time gives way to a new one.
    pub(super) kept_for: Duration,
    /// Connections of nodes.
    pub(super) nodes: usize,
    /// Connections that are not admitted.
    pub(super) strangers: usize,
    /// The longest life of such a connection.
    pub(super) handshake: Duration,
    /// A node's connection is closed after this time without a request.
    pub(super) silence: Duration,
}

impl ArbiterParams {
    /// An arbiter without a secret and without TLS.
    pub fn new(listen: impl Into<String>, folder: impl Into<PathBuf>) -> Self {
        Self {
            listen: listen.into(),
            folder: folder.into(),
            tls: None,
            insecure: false,
            secret_optional: false,
            secret: None,
            former_secret: None,
        }
    }

    /// Admits only nodes that know this secret.
    #[must_use]
    pub fn with_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.secret = Some(Secret::new(secret.as_ref()));
        self
    }

    /// A second secret that is accepted too, while the secret is changed.
    #[must_use]
    pub fn with_former_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.former_secret = Some(Secret::new(secret.as_ref()));
        self
    }

    /// Makes all checks that need neither the folder nor the network. Reads the files of `tls`.
    ///
    /// # Errors
    ///
    /// [`ArbiterError::Address`] or [`ArbiterError::Params`].
    pub fn validate(&self) -> Result<(), ArbiterError> {
        self.check().map(drop)
    }

    pub(super) fn check(&self) -> Result<(Address, Admission), ArbiterError> {
        let refused = |why| ArbiterError::Address { addr: self.listen.clone(), why };
        let address = Address::given(&self.listen).map_err(refused)?;
        if address.network() != NetworkType::Tcp {
            return Err(refused("an arbiter's address must be host:port or unix:/path"));
        }
        if !self.insecure && self.tls.is_none() && !address.is_local() {
            return Err(refused(
                "this address is beyond loopback, where plain TCP is open to anyone. Set tls, or \
                 insecure if the network is trusted",
            ));
        }
        let is_unverified = |tls: &TlsParams| tls.verify_mode == VerifyMode::None;
        if !self.insecure && self.tls.as_ref().is_some_and(is_unverified) {
            return Err(ParamsError::Unverified.into());
        }
        let tls = self.tls.as_ref().map(|tls| Tls::load(tls, Who::Arbiter)).transpose()?;
        let (secret, former) = (self.secret.as_ref(), self.former_secret.as_ref());
        let secrets = Secrets::new(secret, former, self.secret_optional)?;
        let takes_all_users = self.insecure || tls.is_some() || secrets.are_demanded();
        Ok((address, Admission { tls, secrets, takes_all_users }))
    }
}

impl Limits {
    /// Connections never take the descriptors that a swap needs.
    pub(super) fn of_this_process() -> Self {
        let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(1_024, |(soft, _)| soft);
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        let sockets = (files - files / 16).saturating_sub(OWN_FILES).max(8);
        let strangers = STRANGERS_MAX.min(sockets / 4);
        Self {
            records: RECORDS_MAX,
            kept_for: Duration::from_secs(3_600),
            // Two for each pair, and one for a node whose old connection still looks alive.
            nodes: (3 * RECORDS_MAX).min(sockets - strangers),
            strangers,
            handshake: Duration::from_secs(5),
            silence: Duration::from_secs(60),
        }
    }
}
