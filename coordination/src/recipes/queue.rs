//! Priority queues. A plain queue deletes an entry when it hands it out. A locking queue keeps the
//! entry below `entries`, with an ephemeral znode of the same name below `taken`.

use std::collections::HashSet;
use std::time::Duration;

use super::claim::{Claim, Name};
use super::entries::{self, DEFAULT_PRIORITY, Listing};
use super::guard::Guard;
use super::place::{Place, if_exists};
use super::wait::{Deadline, unlimited};
use super::watchers::watch_children;
use crate::{ANY_VERSION, Error, ErrorCode, Op, Session};

/// A queue that hands each entry to at most one consumer: by priority, and then the oldest first.
///
/// An entry is lost if its consumer dies, or if the answer to its removal is lost. Then `get` ends
/// with [`Error::InDoubt`]. A [`LockingQueue`] loses no entry.
///
/// # When the session expires
///
/// The entries stay. A waiting consumer gets [`ErrorCode::SessionExpired`].
#[derive(Clone, Debug)]
pub struct Queue {
    place: Place,
    listing: Listing,
}

/// A queue whose entries stay until a consumer has finished with them. One consumer at a time has
/// an entry, and each entry is handed out at least once.
///
/// # When the session expires
///
/// The entries that the session has locked go to other consumers, and its
/// [`LockedEntry::consume`] fails. A waiting consumer gets [`ErrorCode::SessionExpired`].
#[derive(Clone, Debug)]
pub struct LockingQueue {
    place: Place,
    listing: Listing,
}

/// An entry of a [`LockingQueue`]. Dropping it returns the entry to its place in the queue.
#[derive(Debug)]
#[must_use = "the entry returns to the queue unless it is consumed"]
pub struct LockedEntry {
    value: Vec<u8>,
    path: String,
    guard: Guard,
    listing: Listing,
}

settings!(Queue: acl, cancel);
settings!(LockingQueue: acl, cancel);

/// The methods in which the two queues do not differ.
macro_rules! queue {
    ($queue:ty, $entry:ty) => {
        impl $queue {
            /// The queue at `path`. The first entry creates the path.
            pub fn new(session: &Session, path: &str) -> Self {
                Self { place: Place::new(session, path), listing: Listing::default() }
            }

            /// Appends an entry with [`DEFAULT_PRIORITY`]. Fails as [`Self::put_all`] does.
            pub fn put(&self, value: &[u8]) -> Result<(), Error> {
                self.put_all(&[value], DEFAULT_PRIORITY)
            }

            /// Appends all entries or none, with a priority from 0 (first) to 999 (last).
            ///
            /// # Errors
            ///
            /// [`Error::InDoubt`] if the answer was lost: the entries were appended once or not
            /// at all. [`Error::Recipe`] for a priority above 999.
            pub fn put_all(&self, values: &[&[u8]], priority: u16) -> Result<(), Error> {
                entries::put(&self.entries(), values, priority)
            }

            /// Blocks until this consumer has an entry.
            pub fn get(&self) -> Result<$entry, Error> {
                self.try_get_for(Duration::MAX).map(unlimited)
            }

            /// Takes the first entry, if there is one.
            pub fn try_get(&self) -> Result<Option<$entry>, Error> {
                self.try_get_for(Duration::ZERO)
            }

            /// Blocks until this consumer has an entry, for at most `limit`.
            pub fn try_get_for(&self, limit: Duration) -> Result<Option<$entry>, Error> {
                let deadline = Deadline::after(limit);
                take_or_wait(&self.place, &self.watched(), deadline, || self.take(deadline))
            }

            /// The number of entries, locked ones included.
            pub fn len(&self) -> Result<usize, Error> {
                entries::count(&self.entries())
            }

            /// Whether the queue has no entry.
            pub fn is_empty(&self) -> Result<bool, Error> {
                Ok(self.len()? == 0)
            }
        }
    };
}

queue!(Queue, Vec<u8>);
queue!(LockingQueue, LockedEntry);

fn take_or_wait<T>(
    place: &Place,
    watched: &[Place],
    deadline: Deadline,
    take: impl Fn() -> Result<Option<T>, Error>,
) -> Result<Option<T>, Error> {
    place.refuse_cancelled()?;
    // A watch lists all children, so a consumer sets none while it finds entries.
    if let Some(entry) = take()? {
        return Ok(Some(entry));
    }
    place.sync(deadline)?;
    loop {
        let watch = |it: &Place| Ok(it.retry(deadline, |_| watch_children(it))?.1);
        let watches = watched.iter().map(watch).collect::<Result<Vec<_>, Error>>()?;
        let entry = take()?;
        if entry.is_some() || !place.wait(deadline, &Vec::from_iter(&watches))? {
            return Ok(entry);
        }
    }
}

impl Queue {
    fn entries(&self) -> Place {
        self.place.clone()
    }

    fn watched(&self) -> [Place; 1] {
        [self.entries()]
    }

    fn take(&self, deadline: Deadline) -> Result<Option<Vec<u8>>, Error> {
        let place = &self.place;
        while let Some(name) = self.listing.first(place, deadline, |_| true)? {
            let path = place.child(&name);
            let Some((data, _)) = place.retry(deadline, |it| if_exists(it.get(&path)))? else {
                self.listing.forget(&name);
                continue;
            };
            let delete = |session: &Session| if_exists(session.delete(&path, ANY_VERSION));
            let Some(deleted) = place.write_once(deadline, delete)? else {
                // If the entry is gone, this consumer or another one has removed it.
                match place.retry(place.soon(), |it| it.sync().and_then(|_| it.exists(&path))) {
                    Ok(Some(_)) => continue,
                    _ => return Err(Error::InDoubt { path }),
                }
            };
            self.listing.forget(&name);
            if deleted.is_some() {
                return Ok(Some(data.unwrap_or_default()));
            }
        }
        Ok(None)
    }
}

impl LockingQueue {
    fn entries(&self) -> Place {
        self.place.at(self.place.child("entries"))
    }

    fn watched(&self) -> [Place; 2] {
        [self.entries(), self.place.at(self.place.child("taken"))]
    }

    fn take(&self, deadline: Deadline) -> Result<Option<LockedEntry>, Error> {
        let [entries, locks] = &self.watched();
        let mut taken = HashSet::<String>::from_iter(locks.children(deadline)?);
        while let Some(name) = self.listing.first(entries, deadline, |it| !taken.contains(it))? {
            let path = entries.child(&name);
            let read = || entries.retry(deadline, |session| if_exists(session.get(&path)));
            // The first read spares two writes for each entry that other consumers have finished.
            if read()?.is_some() {
                let claim = match Claim::create(locks, Name::Contested(&name), deadline) {
                    Err(error) if error.code() == Some(ErrorCode::NodeExists) => {
                        taken.insert(name);
                        continue;
                    }
                    result => result?,
                };
                if let Some((data, _)) = read()? {
                    let (value, listing) = (data.unwrap_or_default(), self.listing.clone());
                    return Ok(Some(LockedEntry {
                        value,
                        path,
                        guard: Guard::new(claim, locks, deadline)?,
                        listing,
                    }));
                }
            }
            self.listing.forget(&name);
        }
        Ok(None)
    }
}

impl LockedEntry {
    /// The value that was put.
    pub fn value(&self) -> &[u8] {
        &self.value
    }

    /// The lock on the entry, with its state and its fence.
    pub fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Removes the entry from the queue.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if the lock was lost, so that another consumer may have the entry.
    /// [`Error::InDoubt`] if the answer was lost and the session did not recover.
    pub fn consume(mut self) -> Result<(), Error> {
        self.guard.confirm()?;
        let claim = &mut self.guard.claim;
        let (place, deadline) = (&claim.place, claim.place.soon());
        let ops = [&claim.fence.path, &self.path].map(|path| Op::delete(path, ANY_VERSION));
        while place.write_once(deadline, |session| session.multi(&ops))?.is_none() {
            match place.retry(place.soon(), |it| it.sync().and_then(|_| it.exists(&self.path))) {
                Ok(None) => break,
                Ok(Some(_)) if claim.exists(deadline)? => {}
                Ok(Some(_)) => return Err(claim.lost()),
                Err(_) => return Err(Error::InDoubt { path: self.path.clone() }),
            }
        }
        self.listing.forget(claim.name());
        claim.forget();
        Ok(())
    }

    /// Returns the entry to the queue. Fails as [`Guard::release`] does.
    pub fn release(self) -> Result<(), Error> {
        self.guard.release()
    }
}
