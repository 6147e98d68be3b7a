//! An ephemeral znode that is created at most once and never left behind.
//!
//! A write in doubt may have created the znode, so a claim can find it again: by the random part of
//! its name, or by its random data where the name is given. A claim that is dropped while the
//! cluster is out of reach hands the deletion to a thread. Otherwise a session that recovers would
//! keep a znode that blocks all other contenders and that no guard can release.

use std::sync::Arc;

use quorate::forks::Thread;

use super::place::{PAUSE, Place, if_exists, is_transient, unique_name};
use super::wait::Deadline;
use crate::{ANY_VERSION, CreateMode, Error, ErrorCode, Fence, Session, SessionState, path};

/// The name of a new znode.
#[derive(Clone, Copy)]
pub(super) enum Name<'a> {
    /// Random digits and this text. The data is the identifier.
    Unique(&'a str),
    /// The same, and then a sequence number.
    Sequential(&'a str),
    /// A name for which sessions compete. The data is random digits.
    Contested(&'a str),
}

#[derive(Debug)]
pub(super) struct Claim {
    pub(super) place: Place,
    pub(super) fence: Fence,
    /// Present while the znode may exist.
    trace: Option<Trace>,
}

/// The means to find a znode again.
#[derive(Clone, Debug)]
enum Trace {
    Path(String),
    Prefix(String),
    Data(String, Vec<u8>),
}

impl Claim {
    /// Creates a child of the place, and the place's own path if that is missing.
    pub(super) fn create(place: &Place, name: Name<'_>, deadline: Deadline) -> Result<Self, Error> {
        path::validate(&place.path)?;
        place.keep(deadline)?;
        let (unique, mut mode) = (unique_name()?, CreateMode::EPHEMERAL);
        let (path, data) = match name {
            Name::Contested(name) => (place.child(name), unique.as_bytes()),
            Name::Unique(end) | Name::Sequential(end) => {
                (place.child(&format!("{unique}{end}")), place.identifier.as_bytes())
            }
        };
        let trace = match name {
            Name::Unique(_) => Trace::Path(path.clone()),
            Name::Contested(_) => Trace::Data(path.clone(), data.to_vec()),
            Name::Sequential(_) => {
                mode = mode.sequential();
                Trace::Prefix(path.clone())
            }
        };
        // The bell is new, because the recipe's cancellation must not reach a guard.
        let own_place = Place { bell: Arc::default(), ..place.clone() };
        let mut claim = Self { place: own_place, fence: Fence::new("", 0), trace: None };
        claim.fence = loop {
            let create = |session: &Session| session.create(&path, Some(data), &place.acl, mode);
            match if_exists(place.write_once(deadline, create))? {
                Some(Some((path, stat))) => break Fence::new(path, stat.czxid),
                Some(None) => {
                    claim.trace = Some(trace.clone());
                    if let Some(found) = place.retry(deadline, |session| trace.find(session))? {
                        break found;
                    }
                    claim.trace = None;
                }
                None => place.ensure(deadline)?,
            }
        };
        claim.trace = Some(match trace {
            Trace::Prefix(_) => Trace::Path(claim.fence.path.clone()),
            other => other,
        });
        Ok(claim)
    }

    pub(super) fn name(&self) -> &str {
        self.fence.path.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn lost(&self) -> Error {
        Error::Fenced { path: self.fence.path.clone(), token: self.fence.token }
    }

    /// Whether the leader still has the znode.
    pub(super) fn exists(&self, deadline: Deadline) -> Result<bool, Error> {
        let read =
            |session: &Session| session.sync().and_then(|_| session.exists(&self.fence.path));
        match self.place.retry(deadline, read) {
            Err(error) if error.code() == Some(ErrorCode::SessionExpired) => Ok(false),
            result => Ok(result?.is_some_and(|stat| stat.czxid == self.fence.token)),
        }
    }

    /// Deletes the znode. False means that it was certainly gone before.
    pub(super) fn delete(&mut self, deadline: Deadline) -> Result<bool, Error> {
        let Some(trace) = &self.trace else { return Ok(false) };
        let mut attempts = 0;
        let deleted = self.place.retry(deadline, |session| {
            attempts += 1;
            trace.delete(session)
        });
        let was_there = match deleted {
            Err(error) if error.code() == Some(ErrorCode::SessionExpired) => false,
            result => result? || attempts > 1,
        };
        self.trace = None;
        Ok(was_there)
    }

    /// Notes that the znode is known to be gone.
    pub(super) fn forget(&mut self) {
        self.trace = None;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let (Some(trace), session) = (self.trace.take(), &self.place.session) else { return };
        if trace.try_delete(session) {
            return;
        }
        // The thread must not keep the session open after the program has dropped it.
        let (states, session) = (session.states(), session.downgrade());
        let finish = move || {
            while session.upgrade().is_some_and(|session| !trace.try_delete(&session)) {
                let _ = states.recv_timeout(10 * PAUSE); // a new state only shortens the pause
            }
        };
        if let Err(error) = Thread::named("quorate-release").spawn(finish) {
            tracing::warn!(
                %error,
                "cannot delete a recipe's znode, so it stays until its session ends"
            );
        }
    }
}

impl Trace {
    fn find(&self, session: &Session) -> Result<Option<Fence>, Error> {
        session.sync()?;
        let path = match self {
            Self::Path(path) | Self::Data(path, _) => path.clone(),
            Self::Prefix(prefix) => {
                let parent = path::parent(prefix);
                let names = if_exists(session.children(parent))?.unwrap_or_default().0;
                let mut paths = names.iter().map(|name| path::below(parent) + name);
                let Some(path) = paths.find(|it| it.starts_with(prefix)) else { return Ok(None) };
                path
            }
        };
        let is_own = |data: &Option<Vec<u8>>| match self {
            Self::Data(_, own) => data.as_ref() == Some(own),
            _ => true,
        };
        let found = if_exists(session.get(&path))?.filter(|(data, _)| is_own(data));
        Ok(found.map(|(_, stat)| Fence::new(path, stat.czxid)))
    }

    fn delete(&self, session: &Session) -> Result<bool, Error> {
        let path = match self {
            Self::Path(path) => Some(path.clone()),
            _ => self.find(session)?.map(|fence| fence.path),
        };
        let Some(path) = path else { return Ok(false) };
        Ok(if_exists(session.delete(&path, ANY_VERSION))?.is_some())
    }

    /// Makes one attempt. False means that a later attempt is needed.
    fn try_delete(&self, session: &Session) -> bool {
        if session.state() == SessionState::Suspended {
            return false;
        }
        match self.delete(session) {
            Err(error) if is_transient(&error) => return false,
            Err(error) if error.code() != Some(ErrorCode::SessionExpired) => {
                tracing::warn!(
                    %error,
                    "cannot delete a recipe's znode, so it stays until its session ends"
                );
            }
            _ => {}
        }
        true
    }
}
