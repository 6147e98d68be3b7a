//! A semaphore. Each lease is a child of its path, whose data is the number of leases.
//!
//! Contenders line up at a lock beside the path. Only that lock's holder counts and watches the
//! leases, and it creates its lease before it releases the lock.

use std::time::Duration;

use super::claim::{Claim, Name};
use super::guard::Guard;
use super::lock::{Contender, Lock, describe, refuse_contenders};
use super::place::{Place, if_exists, text};
use super::wait::{Deadline, unlimited};
use crate::{Error, ErrorCode, Session};

/// While leases are free, other contenders hold the lock only for a moment. Even a contender that
/// must not wait gives them so long, or two attempts at once would refuse each other.
const PASSAGE: Duration = Duration::from_secs(1);

/// A fair lock for up to `max_leases` holders at a time.
///
/// All users of a path must pass the same number: another one is [`Error::Recipe`]. To change the
/// number, delete the path while no lease is held. A [`Lock`] on the same path is that error too.
///
/// # When the session expires
///
/// A holder loses its lease, and transactions that check its fence fail. A waiter loses its place
/// and gets [`ErrorCode::SessionExpired`].
#[derive(Clone, Debug)]
pub struct Semaphore {
    place: Place,
    max_leases: u32,
}

settings!(Semaphore: identifier, acl, cancel);

impl Semaphore {
    /// The semaphore at `path`. It also uses the path with `-__lock__` appended.
    pub fn new(session: &Session, path: &str, max_leases: u32) -> Self {
        Self {
            place: Place { label: max_leases.to_string(), ..Place::folder(session, path) },
            max_leases,
        }
    }

    /// Blocks until a lease is held.
    pub fn acquire(&self) -> Result<Guard, Error> {
        self.try_acquire_for(Duration::MAX).map(unlimited)
    }

    /// Takes a lease if one is free. Waits up to a second for contenders that are taking theirs.
    pub fn try_acquire(&self) -> Result<Option<Guard>, Error> {
        self.try_acquire_for(Duration::ZERO)
    }

    /// Blocks until a lease is held, or leaves the line after `limit`.
    pub fn try_acquire_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        let (place, deadline) = (&self.place, Deadline::after(limit));
        let has_room = self.agree(deadline)? < self.max_leases;
        let passage = if has_room { Deadline::after(limit.max(PASSAGE)) } else { deadline };
        let line = Lock::at(place.at(format!("{}-__lock__", place.path)));
        let Some(_first_in_line) = line.acquire_until(passage)? else { return Ok(None) };
        loop {
            let list = |session: &Session| if_exists(session.children_watched(&place.path));
            let Some(((leases, _), watch)) = place.retry(deadline, list)? else {
                self.agree(deadline)?;
                continue;
            };
            refuse_contenders(place, &leases)?;
            if leases.len() < self.max_leases as usize {
                let lease = Claim::create(place, Name::Unique(""), deadline)?;
                refuse_contenders(place, &place.children(deadline)?)?;
                return Guard::new(lease, place, deadline).map(Some);
            }
            if !place.wait(deadline, &[&watch])? {
                return Ok(None);
            }
        }
    }

    /// The holders, the oldest first.
    pub fn lease_holders(&self) -> Result<Vec<Contender>, Error> {
        let (place, deadline) = (&self.place, self.place.soon());
        place.sync(deadline)?;
        let mut holders = describe(place, &place.children(deadline)?)?;
        holders.sort_by_key(|holder| holder.fence.token);
        Ok(holders)
    }

    /// Stores the number of leases or compares it, and returns the number of holders.
    fn agree(&self, deadline: Deadline) -> Result<u32, Error> {
        let (place, own) = (&self.place, self.max_leases.to_string());
        if self.max_leases == 0 {
            return Err(place.unusable("a semaphore needs at least one lease"));
        }
        place.sync(deadline)?;
        loop {
            let Some((data, stat)) = place.retry(deadline, |it| if_exists(it.get(&place.path)))?
            else {
                place.ensure(deadline)?;
                continue;
            };
            match text(data).trim() {
                // A lock's path gets no number.
                "" => refuse_contenders(place, &place.children(deadline)?)?,
                stored if stored == own => return Ok(stat.num_children.unsigned_abs()),
                stored => {
                    let stored = stored
                        .parse::<u32>()
                        .map_or("an invalid number of".into(), |it| it.to_string());
                    return Err(place.unusable(format!(
                        "the semaphore has {stored} leases, not {own}. Use the same number \
                         everywhere, or delete the path while no lease is held"
                    )));
                }
            }
            let store = |it: &Session| it.set(&place.path, Some(own.as_bytes()), stat.version);
            match place.retry(deadline, store) {
                Err(error) if error.code() == Some(ErrorCode::BadVersion) => {
                    place.sync(deadline)?
                }
                result => drop(if_exists(result)?),
            }
        }
    }
}
