//! Why a node is not connected, as data. It is for people and supervisors, and never decides when
//! a link dials.

use std::io::{self, ErrorKind};

use quorate_engine::message::Message;
use quorate_engine::released_texts::without_number;

use super::connection::Ended;
use crate::status::Signs;
use crate::tls::TlsError;

/// How the last attempt to connect has failed, or that none was seen.
#[derive(Clone, Debug)]
pub(crate) struct Trouble {
    message: Message,
    /// The address that was dialled, if any.
    target: Option<String>,
    signs: Signs,
}

impl Trouble {
    pub(super) fn new(message: Message) -> Self {
        Self { message, target: None, signs: Signs::default() }
    }

    pub(super) fn of_end(ended: &Ended, target: Option<String>) -> Self {
        let trouble = match ended {
            Ended::Io(error) => Self::of_io(error),
            other => Self::new(other.message()),
        };
        Self { target, ..trouble }
    }

    pub(super) fn of_io(error: &io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
        let own = tls.map(TlsError::message).or_else(|| error.get_ref()?.downcast_ref().cloned());
        let mut trouble = Self::new(own.unwrap_or_else(|| without_number(error).into()));
        trouble.signs.has_bad_certificate = tls.is_some_and(TlsError::is_about_certificate);
        trouble.signs.seems_down =
            matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound);
        trouble
    }

    /// The other node has to dial `own`. A stranger that failed may have been that node.
    pub(super) fn not_dialled(own: String, stranger: Option<&Self>) -> Self {
        let mut trouble = Self::new(format!("it must connect to {own}").into());
        match stranger {
            None => (trouble.signs.seems_down, trouble.signs.must_connect_to) = (true, Some(own)),
            Some(Self { message, signs, .. }) => {
                let failed = format!("The last unidentified connection failed: {message}");
                trouble.message.advice.push(failed);
                trouble.signs.has_bad_certificate = signs.has_bad_certificate;
            }
        }
        trouble
    }

    /// Puts the trouble in brackets after the cause of `why`, so that all advice comes last. The
    /// node's `listed` address is not repeated.
    pub(crate) fn add_to(mut self, why: &mut Message, listed: &str) -> Signs {
        if let Some(target) = self.target.filter(|target| target != listed) {
            self.message = self.message.after(target + ": ");
            self.signs.seems_down = false; // it may listen at another address of its name
        }
        why.cause += &format!(" ({})", self.message.cause);
        why.advice.splice(..0, self.message.advice);
        self.signs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(trouble: Trouble, listed: &str) -> (String, Signs) {
        let mut why = Message::new("down").advise("Start");
        let signs = trouble.add_to(&mut why, listed);
        (why.into(), signs)
    }

    #[test]
    fn a_trouble_follows_the_cause_without_nested_brackets() {
        let refused = Ended::Io(nix::errno::Errno::ECONNREFUSED.into());
        let refused = Trouble::of_end(&refused, Some("h:0".into()));
        let (text, signs) = added(refused.clone(), "h:0");
        assert_eq!((&*text, signs.seems_down), ("down (Connection refused). Start", true));
        assert_eq!(added(refused, "name:0").0, "down (h:0: Connection refused). Start");
        let old = Trouble::new(Message::new("old").advise("Upgrade"));
        assert_eq!(added(old, "h:0").0, "down (old). Upgrade. Start");
    }

    #[test]
    fn a_stranger_without_a_certificate_may_be_the_awaited_node() {
        let error = TlsError::Session(rustls::Error::NoCertificatesPresented);
        let stranger = Trouble::of_io(&error.into());
        let signs = Trouble::not_dialled("own".into(), Some(&stranger)).signs;
        assert!(signs.has_bad_certificate && !signs.seems_down, "{signs:?}");
        assert!(!Trouble::of_io(&TlsError::CutOff.into()).signs.has_bad_certificate);
    }
}
