//! Certificate and secret of a program that is not a node.

use crate::error::ParamsError;
use crate::secret::{Secret, Secrets};
use crate::tls::{Tls, TlsParams, VerifyMode, Who};

/// The certificate and secret with which an application authenticates to nodes, and which give it
/// its [role](crate::UserRole); for [`AdminClient::connect_as`](crate::AdminClient::connect_as).
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    tls: Option<TlsParams>,
    secret: Option<Secret>,
}

impl Credentials {
    /// For a cluster that uses TLS. The certificate must name a role, such as
    /// `reader.quorate`; `quorate cert user` makes one. The node's certificate is always
    /// verified, regardless of `verify_mode`.
    pub fn with_tls(mut self, tls: TlsParams) -> Self {
        self.tls = Some(tls);
        self
    }

    /// For a cluster that has a secret: [that secret](crate::ClusterParams::with_secret) or [a
    /// role's](crate::ClusterParams::with_role_secret). No request is sent to a node that does not
    /// know it.
    pub fn with_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.secret = Some(Secret::new(secret.as_ref()));
        self
    }

    /// Reads the files, and makes all checks that need no node.
    pub(crate) fn load(&self) -> Result<(Option<Tls>, Secrets), ParamsError> {
        let tls = self.tls.as_ref().map(|tls| {
            let tls = TlsParams { verify_mode: VerifyMode::Mutual, ..tls.clone() };
            Tls::load(&tls, Who::User)
        });
        Ok((tls.transpose()?, Secrets::new(self.secret.as_ref(), None, false)?))
    }
}
