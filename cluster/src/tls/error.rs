//! TLS failures, with messages that suggest a remedy.
//!
//! The TLS library's errors are precise but assume knowledge of TLS. This module turns them into
//! plain sentences.

use std::io;

use quorate_engine::message::Message;
use quorate_engine::released_texts::NOT_VALID_YET;
use rustls::{CertificateError, Error, InvalidMessage};
use thiserror::Error as ThisError;

/// Why a TLS session did not begin, or broke.
#[derive(Debug, ThisError)]
#[error("{}", self.message())]
pub(crate) enum TlsError {
    /// The TLS library reported an error.
    Session(#[from] Error),
    /// The connection ended before the session began.
    CutOff,
    /// The peer keeps sending records without application data.
    Wordless,
}

impl TlsError {
    pub(crate) fn message(&self) -> Message {
        let message = match self {
            Self::Session(error) => explained(error),
            Self::CutOff => {
                Message::new("the other side closed the connection during the handshake")
                    .advise("Check that it uses TLS, and see its log")
            }
            Self::Wordless => Message::new("the other side sent too many records without data"),
        };
        message.after("TLS: ")
    }

    /// Whether either side has refused a certificate. An alert usually means that.
    pub(crate) fn is_about_certificate(&self) -> bool {
        use Error::{AlertReceived, InvalidCertificate, NoCertificatesPresented};
        matches!(
            self,
            Self::Session(AlertReceived(_) | InvalidCertificate(_) | NoCertificatesPresented)
        )
    }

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
    explained(error).into()
}

fn explained(error: &Error) -> Message {
    match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            Message::new("the other side does not use TLS")
                .advise("Enable TLS on all nodes or on none")
        }
        Error::NoCertificatesPresented => Message::new("the other side presented no certificate"),
        Error::PeerIncompatible(why) => {
            format!("the two sides have no TLS version or cipher in common ({why:?})").into()
        }
        Error::AlertReceived(alert) => Message::new(format!(
            "the other side rejected this side's certificate or TLS parameters ({alert:?})"
        ))
        .advise("See its log"),
        Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer => {
                Message::new("the certificate was not issued by any CA in ca_file_pem")
            }
            CertificateError::ExpiredContext { time, not_after } => {
                let hours = time.as_secs().saturating_sub(not_after.as_secs()) / 3_600;
                format!("the certificate expired {hours} hours ago").into()
            }
            CertificateError::NotValidYetContext { .. } => {
                Message::new(format!("the certificate {NOT_VALID_YET}"))
                    .advise("Check the system clocks")
            }
            CertificateError::Other(error) => {
                error.0.downcast_ref().cloned().unwrap_or_else(|| error.to_string().into())
            }
            other => format!("the certificate is invalid: {other}").into(),
        },
        other => other.to_string().into(),
    }
}
