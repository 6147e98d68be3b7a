//! Barriers. A single barrier is a znode. A double barrier has a child for each participant, and
//! the child `ready` from the moment when all have entered until the first one leaves.

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim::{Claim, Name};
use super::place::{Place, if_exists};
use super::wait::{Deadline, unlimited};
use crate::{ANY_VERSION, Error, EventKind, Session, Watch, WatchMode};

const READY: &str = "ready";

/// A znode that holds waiters back until it is removed.
///
/// # When the session expires
///
/// The barrier stays, also if that session created it. A waiter gets
/// [`ErrorCode::SessionExpired`](crate::ErrorCode::SessionExpired).
#[derive(Clone, Debug)]
pub struct Barrier {
    place: Place,
}

settings!(Barrier: acl, cancel);

impl Barrier {
    /// The barrier at `path`.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::new(session, path) }
    }

    /// Raises the barrier, unless it stands already.
    pub fn create(&self) -> Result<(), Error> {
        self.place.ensure(self.place.soon())
    }

    /// Removes the barrier, and returns whether it stood.
    pub fn remove(&self) -> Result<bool, Error> {
        let (place, deadline) = (&self.place, self.place.soon());
        let czxid = || {
            place.sync(deadline)?;
            Ok::<_, Error>(place.retry(deadline, |it| it.exists(&place.path))?.map(|it| it.czxid))
        };
        let Some(standing) = czxid()? else { return Ok(false) };
        loop {
            let delete = |session: &Session| if_exists(session.delete(&place.path, ANY_VERSION));
            if let Some(deleted) = place.write_once(deadline, delete)? {
                return Ok(deleted.is_some());
            }
            // A blind repetition could remove the barrier of the next round.
            if czxid().map_err(|_| place.in_doubt())? != Some(standing) {
                return Ok(true);
            }
        }
    }

    /// Blocks until the barrier is removed. Returns immediately if it does not stand.
    pub fn wait(&self) -> Result<(), Error> {
        self.try_wait_for(Duration::MAX).map(drop)
    }

    /// [`Barrier::wait`] with a limit. False means that the barrier still stands.
    pub fn try_wait_for(&self, limit: Duration) -> Result<bool, Error> {
        let (place, deadline) = (&self.place, Deadline::after(limit));
        place.sync(deadline)?;
        let mut first = None;
        loop {
            let read = |session: &Session| if_exists(session.get_watched(&place.path));
            let Some(((_, stat), watch)) = place.retry(deadline, read)? else { return Ok(true) };
            // A barrier that was raised again has been removed in between.
            if *first.get_or_insert(stat.czxid) != stat.czxid {
                return Ok(true);
            }
            if !place.wait(deadline, &[&watch])? {
                return Ok(false);
            }
        }
    }
}

/// Lets a number of participants begin a computation together and end it together. The same path
/// serves for one round after another.
///
/// # When the session expires
///
/// Before all have entered, the participant no longer counts, and the others wait for a
/// replacement. Afterwards it counts as having left, so the others cannot tell it from a
/// participant that has finished.
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    place: Place,
    participants: usize,
}

/// A participant inside a [`DoubleBarrier`]. Dropping it leaves without waiting for the others.
#[derive(Debug)]
#[must_use = "the participant leaves when this is dropped"]
pub struct Entered {
    place: Place,
    claim: Claim,
}

settings!(DoubleBarrier: identifier, acl, cancel);

impl DoubleBarrier {
    /// The barrier at `path`, which opens for so many participants.
    pub fn new(session: &Session, path: &str, participants: usize) -> Self {
        Self { place: Place::new(session, path), participants }
    }

    /// Blocks until all participants have entered.
    pub fn enter(&self) -> Result<Entered, Error> {
        self.try_enter_for(Duration::MAX).map(unlimited)
    }

    /// Blocks until all participants have entered, or withdraws after `limit`.
    pub fn try_enter_for(&self, limit: Duration) -> Result<Option<Entered>, Error> {
        let (place, deadline) = (&self.place, Deadline::after(limit));
        let ready = place.at(place.child(READY));
        place.refuse_cancelled()?;
        place.sync(deadline)?;
        if place.children(deadline)? == [READY] {
            // All participants of an earlier round have died inside.
            delete_ready(place, deadline)?;
        }
        // A fast participant may delete `ready` before this one reads it. A lasting watch that is
        // older than the own znode reports the creation all the same.
        let watch = || place.retry(deadline, |it| it.watch(&ready.path, WatchMode::Persistent));
        let mut events = watch()?;
        let claim = Claim::create(place, Name::Unique(""), deadline)?;
        loop {
            let names = place.children(deadline)?;
            if names.iter().any(|name| name == READY) {
                break;
            }
            if names.len() >= self.participants {
                ready.ensure(deadline)?;
                break;
            }
            if !place.wait(deadline, &[&events])? {
                return Ok(None);
            }
            match has_opened(&events, claim.fence.token) {
                Ok(true) => break,
                Ok(false) => {}
                Err(_) => events = watch()?,
            }
        }
        Ok(Some(Entered { place: place.clone(), claim }))
    }
}

fn has_opened(events: &Watch, entered_zxid: i64) -> Result<bool, Error> {
    events.recv().map(|event| event.kind == EventKind::Created && event.zxid > entered_zxid)
}

fn delete_ready(place: &Place, deadline: Deadline) -> Result<(), Error> {
    let path = place.child(READY);
    place.retry(deadline, |session| if_exists(session.delete(&path, ANY_VERSION))).map(drop)
}

impl Entered {
    /// Blocks until all participants have left.
    pub fn leave(self) -> Result<(), Error> {
        self.try_leave_for(Duration::MAX).map(drop)
    }

    /// Leaves, and returns whether all other participants have left within `limit`.
    pub fn try_leave_for(mut self, limit: Duration) -> Result<bool, Error> {
        let (place, deadline) = (&self.place, Deadline::after(limit));
        let own = self.claim.name().to_owned();
        delete_ready(place, deadline)?;
        // No participant finishes while the own znode exists, so this is the present round.
        let mut round = BTreeSet::from_iter(place.children(deadline)?);
        round.remove(READY);
        // The lowest name goes last. It watches the highest, and all others watch the lowest.
        while let (Some(lowest), Some(highest)) = (round.first(), round.last()) {
            if *lowest != own || *highest == own {
                self.claim.delete(deadline)?;
            }
            let awaited = if *lowest == own { highest } else { lowest };
            if !place.wait_for_child(deadline, awaited)? {
                return Ok(false);
            }
            round = &round & &BTreeSet::from_iter(place.children(deadline)?);
        }
        Ok(true)
    }
}
