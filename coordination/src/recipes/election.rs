//! Leader election: the leader is the holder of a lock.

use std::time::Duration;

use super::guard::Guard;
use super::lock::{ALL, Contender, Lock, in_order};
use super::place::{Place, if_exists, text};
use super::watchers::{ValueWatch, watch_children};
use crate::{Error, Fence, Session, Watch};

/// An election among the sessions that campaign at one path. They lead in the order of arrival.
///
/// # When the session expires
///
/// The next candidate is the leader, while the former leader's code may still run. A leader should
/// therefore follow [`Guard::wait_while`] and check its fence in transactions. A candidate gets
/// [`ErrorCode::SessionExpired`](crate::ErrorCode::SessionExpired).
#[derive(Clone, Debug)]
pub struct Election {
    place: Place,
}

/// Follows the leader of an [`Election`]. The value is `None` while there is no candidate.
pub type LeaderWatch = ValueWatch<Option<Contender>>;

settings!(Election: identifier, acl, cancel);

impl Election {
    /// The election at `path`. The first candidate creates the path.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::new(session, path) }
    }

    /// Blocks until this candidate is the leader. It resigns when the guard is dropped.
    pub fn campaign(&self) -> Result<Guard, Error> {
        self.lock().acquire()
    }

    /// Becomes the leader if there is no other candidate.
    pub fn try_campaign(&self) -> Result<Option<Guard>, Error> {
        self.lock().try_acquire()
    }

    /// Blocks until this candidate is the leader, or withdraws after `limit`.
    pub fn try_campaign_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        self.lock().try_acquire_for(limit)
    }

    /// Blocks until this candidate is the leader, calls `lead`, and resigns when it returns or
    /// panics.
    pub fn run<T>(&self, lead: impl FnOnce(&Guard) -> T) -> Result<T, Error> {
        Ok(lead(&self.campaign()?))
    }

    /// The leader and then the other candidates, in their order.
    pub fn contenders(&self) -> Result<Vec<Contender>, Error> {
        self.lock().contenders()
    }

    /// The present leader. The caller need not be a candidate.
    pub fn leader(&self) -> Result<Option<Contender>, Error> {
        let deadline = self.place.soon();
        self.place.sync(deadline)?;
        Ok(self.place.retry(deadline, |_| read_leader(&self.place))?.0)
    }

    /// The present leader and then each later one.
    pub fn watch_leader(&self) -> LeaderWatch {
        ValueWatch::of(&self.place.session, &self.place.path, read_leader)
    }

    fn lock(&self) -> Lock {
        Lock::at(self.place.clone())
    }
}

/// Watches the leader's znode, so that new candidates wake no observer.
fn read_leader(place: &Place) -> Result<(Option<Contender>, Watch), Error> {
    loop {
        let (names, watch) = watch_children(place)?;
        let Some(first) = in_order(names, &ALL).into_iter().next() else {
            return Ok((None, watch));
        };
        let path = place.child(&first);
        if let Some(((data, stat), watch)) = if_exists(place.session.get_watched(&path))? {
            let fence = Fence::new(path, stat.czxid);
            return Ok((Some(Contender { identifier: text(data), fence }), watch));
        }
    }
}
