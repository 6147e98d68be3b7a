//! The session and the path of a recipe, and its requests across interruptions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::wait::{Bell, Deadline};
use crate::session::random;
use crate::{Acl, Error, ErrorCode, Session, SessionState, Watch, path};

/// The pause before a failed request is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) session: Session,
    pub(super) path: String,
    pub(super) acl: Vec<Acl>,
    pub(super) identifier: String,
    /// The data with which a missing folder is created.
    pub(super) label: String,
    /// Whether a missing path is created to end after its last child, as a lock's is.
    pub(super) is_folder: bool,
    pub(super) is_kept: Arc<AtomicBool>,
    pub(super) bell: Arc<Bell>,
}

impl Place {
    pub(super) fn new(session: &Session, path: &str) -> Self {
        let (session, path, acl) = (session.impatient(), path.to_owned(), Acl::OPEN.to_vec());
        let (identifier, label, is_kept, bell) = Default::default();
        Self { session, path, acl, identifier, label, is_folder: false, is_kept, bell }
    }

    /// The place of a lock or a semaphore.
    pub(super) fn folder(session: &Session, path: &str) -> Self {
        Self { is_folder: true, ..Self::new(session, path) }
    }

    /// The same settings and the same bell at another path.
    pub(super) fn at(&self, path: String) -> Self {
        Self { path, label: String::new(), ..self.clone() }
    }

    pub(super) fn child(&self, name: &str) -> String {
        path::below(&self.path) + name
    }

    /// The deadline of a method that waits for the cluster only.
    pub(super) fn soon(&self) -> Deadline {
        Deadline::after(self.session.request_limit())
    }

    /// Repeats a read, or a write that may be done twice, until it has an answer.
    pub(super) fn retry<T>(
        &self,
        deadline: Deadline,
        mut request: impl FnMut(&Session) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut doubt = None;
        loop {
            let error = match self.connected(deadline).and_then(|()| request(&self.session)) {
                Err(error) if is_transient(&error) => error,
                result => return result,
            };
            // A refusal says that nothing was changed, which is not known after a doubt.
            if deadline.has_passed() {
                return Err(doubt.unwrap_or(error));
            }
            doubt = doubt.or(Some(error).filter(is_in_doubt));
            self.bell.wait(Deadline::after(PAUSE), |_| false);
            self.refuse_cancelled()?;
        }
    }

    /// Does a write at most once. `None` means that it is in doubt.
    pub(super) fn write_once<T>(
        &self,
        deadline: Deadline,
        mut write: impl FnMut(&Session) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        self.retry(deadline, |session| match write(session) {
            Err(error) if is_in_doubt(&error) => Ok(None),
            result => result.map(Some),
        })
    }

    pub(super) fn sync(&self, deadline: Deadline) -> Result<(), Error> {
        self.retry(deadline, Session::sync).map(drop)
    }

    /// Creates a missing path. With an ACL of the program's it stays, because a folder has its own.
    pub(super) fn ensure(&self, deadline: Deadline) -> Result<(), Error> {
        self.retry(deadline, |session| match self.is_folder && self.acl == Acl::OPEN {
            true => session.ensure_folder(&self.path, self.label.as_bytes()),
            false => session.ensure_path(&self.path, &self.acl),
        })
    }

    /// Before a recipe's first child: its path must stay even if a lock has created it.
    pub(super) fn keep(&self, deadline: Deadline) -> Result<(), Error> {
        if self.is_folder || self.is_kept.load(Ordering::Relaxed) {
            return Ok(());
        }
        if self.retry(deadline, |session| if_exists(session.keep(&self.path)))?.is_none() {
            self.ensure(deadline)?;
        }
        self.is_kept.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The names of the children. A missing znode has none.
    pub(super) fn children(&self, deadline: Deadline) -> Result<Vec<String>, Error> {
        let listed = self.retry(deadline, |session| if_exists(session.children(&self.path)))?;
        Ok(listed.unwrap_or_default().0)
    }

    /// Whether one of the watches became ready before the deadline. The end of the session makes
    /// every watch ready.
    pub(super) fn wait<T>(&self, deadline: Deadline, watches: &[&Watch<T>]) -> Result<bool, Error> {
        let is_ready = (self.bell)
            .wait(deadline, |context| watches.iter().any(|it| it.poll_ready(context).is_ready()));
        self.refuse_cancelled().map(|()| is_ready)
    }

    /// Whether the child was changed or is gone before the deadline.
    pub(super) fn wait_for_child(&self, deadline: Deadline, name: &str) -> Result<bool, Error> {
        // Unlike `exists`, `get` sets no watch on a znode that is gone and never returns.
        let path = self.child(name);
        match self.retry(deadline, |session| if_exists(session.get_watched(&path)))? {
            Some((_, watch)) => self.wait(deadline, &[&watch]),
            None => Ok(true),
        }
    }

    pub(super) fn refuse_cancelled(&self) -> Result<(), Error> {
        match self.bell.is_cancelled() {
            true => Err(Error::Cancelled { path: self.path.clone() }),
            false => Ok(()),
        }
    }

    pub(super) fn unusable(&self, reason: impl Into<String>) -> Error {
        Error::Recipe { path: self.path.clone(), reason: reason.into() }
    }

    pub(super) fn in_doubt(&self) -> Error {
        Error::InDoubt { path: self.path.clone() }
    }

    /// Unlike the session's own wait, this one ends at the deadline and at a cancellation.
    fn connected(&self, deadline: Deadline) -> Result<(), Error> {
        while self.session.state() == SessionState::Suspended {
            let states = self.session.states();
            if states.recv()? == SessionState::Suspended && !self.wait(deadline, &[&states])? {
                return Err(ErrorCode::ConnectionLoss.at(&self.path));
            }
        }
        Ok(())
    }
}

/// Turns the refusal for a missing znode into `None`.
pub(super) fn if_exists<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Some(ErrorCode::NoNode) => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn is_transient(error: &Error) -> bool {
    use ErrorCode::{ConnectionLoss, SessionMoved, Throttled};
    is_in_doubt(error) || matches!(error.code(), Some(ConnectionLoss | SessionMoved | Throttled))
}

fn is_in_doubt(error: &Error) -> bool {
    matches!(error, Error::InDoubt { .. } | Error::AnswerLost { .. })
}

/// 32 random hexadecimal digits.
pub(super) fn unique_name() -> Result<String, Error> {
    Ok(format!("{:032x}", u128::from_be_bytes(random()?)))
}

/// The number that the tree appended to a name. After 2^31 children it is negative, so numbers are
/// compared by their wrapping difference.
pub(super) fn sequence_number(digits: &str) -> Option<i32> {
    digits.parse().ok().filter(|number| format!("{number:010}") == digits)
}

/// Other clients may store any bytes as an identifier.
pub(super) fn text(data: Option<Vec<u8>>) -> String {
    String::from_utf8_lossy(&data.unwrap_or_default()).into_owned()
}
