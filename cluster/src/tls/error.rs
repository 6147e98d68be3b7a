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
        "TLS: the other side closed the connection during the handshake. Check that it uses TLS, \
         and see its log"
    )]
    CutOff,
    /// The peer keeps sending records without application data.
    #[error("TLS: the other side sent too many records without data")]
    Wordless,
}

impl TlsError {
    /// Whether an error of a socket is one of TLS.
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<TlsError>())
    }

    /// Whether this error of a socket is [`TlsError::CutOff`].
    pub(crate) fn is_cut_off(error: &io::Error) -> bool {
        matches!(error.get_ref().and_then(|inner| inner.downcast_ref()), Some(TlsError::CutOff))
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
            "the other side does not use TLS. Enable TLS on all nodes or on none".to_owned()
        }
        Error::NoCertificatesPresented => "the other side presented no certificate".to_owned(),
        Error::PeerIncompatible(why) => {
            format!("the two sides have no TLS version or cipher in common ({why:?})")
        }
        Error::AlertReceived(alert) => format!(
            "the other side rejected this side's certificate or TLS parameters ({alert:?}). See \
             its log"
        ),
        Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer => {
                "the certificate was not issued by any CA in ca_file_pem".to_owned()
            }
            CertificateError::ExpiredContext { time, not_after } => {
                let hours = time.as_secs().saturating_sub(not_after.as_secs()) / 3_600;
                format!("the certificate expired {hours} hours ago")
            }
            CertificateError::NotValidYetContext { .. } => {
                "the certificate is not valid yet. Check the system clocks".to_owned()
            }
            CertificateError::Other(error) => error.to_string(),
            other => format!("the certificate is invalid: {other}"),
        },
        other => other.to_string(),
    }
}
