//! TLS failures, with messages that suggest a remedy.
//!
//! The TLS library's errors are precise but assume knowledge of TLS. This module turns them into
//! plain sentences.

use std::io;

use rustls::{CertificateError, Error, InvalidMessage};
use thiserror::Error as ThisError;

/// Why a TLS session did not begin, or broke.
#[derive(Debug, ThisError)]
pub(crate) enum TlsError {
    /// The TLS library reported an error.
    #[error("TLS: {}", told(.0))]
    Session(#[from] Error),
    /// The connection ended before the session began.
    #[error(
        "TLS: the other side ended the handshake without a word; see its log, and whether it uses \
         TLS at all"
    )]
    CutOff,
    /// The peer keeps sending records without application data.
    #[error("TLS: the other side sends much and says nothing")]
    Wordless,
}

impl TlsError {
    /// Whether an error of a socket is one of TLS.
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<TlsError>())
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Explains an error of the TLS library in the cluster's terms.
pub(crate) fn told(error: &Error) -> String {
    match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not speak TLS; all nodes must, or none".to_owned()
        }
        Error::NoCertificatesPresented => "the other side shows no certificate".to_owned(),
        Error::PeerIncompatible(why) => {
            format!("no version or cipher that both sides allow ({why:?})")
        }
        Error::AlertReceived(alert) => format!(
            "the other side refuses the certificate shown to it, or the parameters ({alert:?}); \
             its log says more"
        ),
        Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer => {
                "the certificate was issued by none of the CAs in ca_file_pem".to_owned()
            }
            CertificateError::ExpiredContext { time, not_after } => {
                let hours = time.as_secs().saturating_sub(not_after.as_secs()) / 3_600;
                format!("the certificate expired {hours} hours ago")
            }
            CertificateError::NotValidYetContext { .. } => {
                "the certificate is not valid yet; compare the clocks".to_owned()
            }
            CertificateError::Other(error) => error.to_string(),
            other => format!("the certificate is no good: {other}"),
        },
        other => other.to_string(),
    }
}
