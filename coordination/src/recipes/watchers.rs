//! Watches that deliver values instead of events: each reads its znode again after a change.

use std::sync::Arc;
use std::time::Duration;

use quorate::forks::locks::Mutex;

use super::place::{Place, if_exists};
use super::wait::{Deadline, unlimited};
use crate::{Error, Session, Stat, Watch};

/// The content of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeData {
    /// Its data. Null is empty here.
    pub data: Vec<u8>,
    /// Its Stat when the data was read.
    pub stat: Stat,
}

impl NodeData {
    pub(super) fn new((data, stat): (Option<Vec<u8>>, Stat)) -> Self {
        Self { data: data.unwrap_or_default(), stat }
    }
}

/// Delivers the present value first, and then the newest value after each change.
///
/// A slow reader skips values, but always gets the last one, also after an interruption. For every
/// single change, use [`Session::watch`]. Dropping the value removes the watch.
///
/// # When the session expires
///
/// The watch fails with [`ErrorCode::SessionExpired`](crate::ErrorCode::SessionExpired).
#[derive(Debug)]
pub struct ValueWatch<T> {
    place: Place,
    read: Read<T>,
    last: Mutex<Option<(T, Arc<Watch>)>>,
}

type Read<T> = fn(&Place) -> Result<(T, Watch), Error>;

/// A [`ValueWatch`] of a znode's data. The value is `None` while the znode does not exist.
pub type DataWatch = ValueWatch<Option<NodeData>>;

/// A [`ValueWatch`] of the sorted names of a znode's children. A missing znode has none.
pub type ChildrenWatch = ValueWatch<Vec<String>>;

impl DataWatch {
    /// Watches the data at `path`, which need not exist.
    pub fn new(session: &Session, path: &str) -> Self {
        Self::of(session, path, |place| {
            let (read, watch) = watch_present(place, Session::get_watched)?;
            Ok((read.map(NodeData::new), watch))
        })
    }
}

impl ChildrenWatch {
    /// Watches the children of `path`, which need not exist.
    pub fn new(session: &Session, path: &str) -> Self {
        Self::of(session, path, |place| {
            let (mut names, watch) = watch_children(place)?;
            names.sort();
            Ok((names, watch))
        })
    }
}

impl<T: Clone + PartialEq> ValueWatch<T> {
    pub(super) fn of(session: &Session, path: &str, read: Read<T>) -> Self {
        Self { place: Place::new(session, path), read, last: Mutex::new(None) }
    }

    /// Blocks until there is a new value.
    pub fn recv(&self) -> Result<T, Error> {
        self.recv_timeout(Duration::MAX).map(unlimited)
    }

    /// The new value, or `None` after `limit`.
    pub fn recv_timeout(&self, limit: Duration) -> Result<Option<T>, Error> {
        let (place, deadline) = (&self.place, Deadline::after(limit));
        loop {
            let watch = self.last.lock().as_ref().map(|(_, watch)| Arc::clone(watch));
            match watch {
                Some(watch) if !place.wait(deadline, &[&watch])? => return Ok(None),
                Some(_) => {}
                None => place.refuse_cancelled().and_then(|()| place.sync(deadline))?,
            }
            if let Some(value) = place.retry(deadline, |_| self.renew())? {
                return Ok(Some(value));
            }
        }
    }

    settings!(cancel);

    /// Reads under the lock, so that two threads cannot deliver values out of order.
    fn renew(&self) -> Result<Option<T>, Error> {
        let mut last = self.last.lock();
        if last.as_ref().is_some_and(|(_, watch)| !watch.is_ready()) {
            return Ok(None);
        }
        let (value, watch) = (self.read)(&self.place)?;
        let before = last.replace((value.clone(), Arc::new(watch)));
        Ok(before.is_none_or(|(before, _)| before != value).then_some(value))
    }
}

/// The children, with a watch for their change or for the creation of their parent.
pub(super) fn watch_children(place: &Place) -> Result<(Vec<String>, Watch), Error> {
    let (listed, watch) = watch_present(place, Session::children_watched)?;
    Ok((listed.unwrap_or_default().0, watch))
}

fn watch_present<T>(
    Place { session, path, .. }: &Place,
    read: impl Fn(&Session, &str) -> Result<(T, Watch), Error>,
) -> Result<(Option<T>, Watch), Error> {
    loop {
        if let Some((value, watch)) = if_exists(read(session, path))? {
            return Ok((Some(value), watch));
        }
        if let (None, watch) = session.exists_watched(path)? {
            return Ok((None, watch));
        }
    }
}
