//! Fair locks. Each contender creates a sequential znode, and holds the lock once no conflicting
//! znode has a lower number.
//!
//! A contender watches only the nearest conflicting znode before its own, so a release wakes only
//! the contenders that may go ahead. A read that lags is safe: it shows the contender's own znode,
//! and therefore every earlier znode that still exists.
//!
//! A lock and a semaphore on one path would not exclude each other. Each lists the path after it
//! has created its own znode, so at least the later one sees the other, and fails.

use std::time::Duration;

use super::claim::{Claim, Name};
use super::guard::Guard;
use super::place::{Place, if_exists, sequence_number, text};
use super::wait::{Deadline, unlimited};
use crate::{Error, Fence, Session};

const WRITER: &str = "__lock__";
const READER: &str = "__rlock__";

/// A fair, exclusive lock with a fencing token. It also excludes a [`ReadLock`] on its path.
///
/// Each call of `acquire` is a contender of its own, so threads can share the value. The lock is
/// not reentrant: a second `acquire` waits for the first guard.
///
/// # When the session expires
///
/// A holder loses the lock, and transactions that check its fence fail. A waiter loses its place
/// and gets [`ErrorCode::SessionExpired`](crate::ErrorCode::SessionExpired).
#[derive(Clone, Debug)]
pub struct Lock {
    pub(super) place: Place,
    extra_patterns: Vec<String>,
}

/// The exclusive side of a [`ReadLock`].
pub type WriteLock = Lock;

/// A lock that readers share. A reader waits only for the writers that asked before it, so neither
/// side starves.
///
/// # When the session expires
///
/// As with a [`Lock`]: a reader loses its share, or its place in the line.
#[derive(Clone, Debug)]
pub struct ReadLock {
    place: Place,
}

/// A holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contender {
    /// The identifier that it has set.
    pub identifier: String,
    /// Its znode and its token.
    pub fence: Fence,
}

settings!(Lock: identifier, acl, cancel);
settings!(ReadLock: identifier, acl, cancel);

impl Lock {
    /// The lock at `path`. The first contender creates the path.
    pub fn new(session: &Session, path: &str) -> Self {
        Self::at(Place::folder(session, path))
    }

    pub(super) fn at(place: Place) -> Self {
        Self { place, extra_patterns: Vec::new() }
    }

    /// Also waits for znodes whose names end with this text and a sequence number, such as
    /// Curator's `-lock-`. The other client must be told to wait for `__lock__` in turn.
    #[must_use]
    pub fn extra_lock_pattern(mut self, pattern: impl Into<String>) -> Self {
        self.extra_patterns.push(pattern.into());
        self
    }

    /// Blocks until the lock is held.
    pub fn acquire(&self) -> Result<Guard, Error> {
        self.acquire_until(Deadline::NEVER).map(unlimited)
    }

    /// Takes the lock if no other contender holds it or waits for it.
    pub fn try_acquire(&self) -> Result<Option<Guard>, Error> {
        self.try_acquire_for(Duration::ZERO)
    }

    /// Blocks until the lock is held, or leaves the line after `limit`.
    pub fn try_acquire_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        self.acquire_until(Deadline::after(limit))
    }

    /// The holders and then the waiters, readers included, in their order.
    pub fn contenders(&self) -> Result<Vec<Contender>, Error> {
        contenders(&self.place, &self.patterns())
    }

    pub(super) fn acquire_until(&self, deadline: Deadline) -> Result<Option<Guard>, Error> {
        acquire(&self.place, WRITER, &self.patterns(), deadline)
    }

    fn patterns(&self) -> Vec<&str> {
        ALL.into_iter().chain(self.extra_patterns.iter().map(String::as_str)).collect()
    }
}

impl ReadLock {
    /// The shared side of the lock at `path`.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::folder(session, path) }
    }

    /// Blocks until the lock is held.
    pub fn acquire(&self) -> Result<Guard, Error> {
        self.try_acquire_for(Duration::MAX).map(unlimited)
    }

    /// Takes the lock if no writer holds it or waits for it.
    pub fn try_acquire(&self) -> Result<Option<Guard>, Error> {
        self.try_acquire_for(Duration::ZERO)
    }

    /// Blocks until the lock is held, or leaves the line after `limit`.
    pub fn try_acquire_for(&self, limit: Duration) -> Result<Option<Guard>, Error> {
        acquire(&self.place, READER, &[WRITER], Deadline::after(limit))
    }

    /// The holders and then the waiters, writers included, in their order.
    pub fn contenders(&self) -> Result<Vec<Contender>, Error> {
        contenders(&self.place, &ALL)
    }
}

pub(super) const ALL: [&str; 2] = [WRITER, READER];

fn acquire(
    place: &Place,
    own_pattern: &str,
    conflicting: &[&str],
    deadline: Deadline,
) -> Result<Option<Guard>, Error> {
    place.refuse_cancelled()?;
    let mut claim = Claim::create(place, Name::Sequential(own_pattern), deadline)?;
    loop {
        let names = place.children(deadline)?;
        if !names.iter().any(|name| name == claim.name()) {
            // Another client has deleted the znode, so this contender goes to the end of the line.
            claim = Claim::create(place, Name::Sequential(own_pattern), deadline)?;
            continue;
        }
        refuse_leases(place, &names, deadline)?;
        let own = number(claim.name(), &[own_pattern])
            .ok_or_else(|| place.unusable("the server appended no sequence number"))?;
        let distance = |name: &str| Some(own.wrapping_sub(number(name, conflicting)?));
        let earlier = names.iter().filter_map(|name| Some((distance(name)?, name)));
        let Some((_, nearest)) = earlier.filter(|(distance, _)| *distance > 0).min() else {
            return Guard::new(claim, place, deadline).map(Some);
        };
        if deadline.has_passed() || !place.wait_for_child(deadline, nearest)? {
            return Ok(None);
        }
    }
}

/// A lease is ephemeral and has 32 hexadecimal digits as its name. A semaphore counts all children,
/// so its path has no others, and one of them tells.
fn refuse_leases(place: &Place, names: &[String], deadline: Deadline) -> Result<(), Error> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    for name in names.iter().filter(|name| name.len() == 32 && name.bytes().all(is_digit)) {
        match place.retry(deadline, |session| session.exists(&place.child(name)))? {
            Some(stat) if stat.ephemeral_owner == 0 => break,
            Some(_) => return Err(mixed_kinds(place, "a semaphore")),
            None => {}
        }
    }
    Ok(())
}

/// Fails if a lock has contenders among these children of a semaphore.
pub(super) fn refuse_contenders(place: &Place, names: &[String]) -> Result<(), Error> {
    match names.iter().any(|name| number(name, &ALL).is_some()) {
        true => Err(mixed_kinds(place, "a lock")),
        false => Ok(()),
    }
}

fn mixed_kinds(place: &Place, other: &str) -> Error {
    place.unusable(format!(
        "{other} already uses this path, and locks and semaphores do not exclude each other. Use \
         one kind everywhere, or another path"
    ))
}

fn number(name: &str, patterns: &[&str]) -> Option<i32> {
    // Ten characters, or a minus sign and ten digits.
    [10, 11].into_iter().find_map(|length| {
        let (start, digits) = name.split_at_checked(name.len().checked_sub(length)?)?;
        sequence_number(digits).filter(|_| patterns.iter().any(|it| start.ends_with(it)))
    })
}

/// The names of the contenders among `names`, the first in line first.
pub(super) fn in_order(names: Vec<String>, patterns: &[&str]) -> Vec<String> {
    let numbered = names.into_iter().filter_map(|name| Some((number(&name, patterns)?, name)));
    let mut line: Vec<_> = numbered.collect();
    let any = line.first().map_or(0, |(number, _)| *number);
    line.sort_by_key(|(number, _)| number.wrapping_sub(any));
    line.into_iter().map(|(_, name)| name).collect()
}

fn contenders(place: &Place, patterns: &[&str]) -> Result<Vec<Contender>, Error> {
    let deadline = place.soon();
    place.sync(deadline)?;
    describe(place, &in_order(place.children(deadline)?, patterns))
}

/// Reads these children, and leaves out the ones that are gone by now.
pub(super) fn describe(place: &Place, names: &[String]) -> Result<Vec<Contender>, Error> {
    let (deadline, mut found) = (place.soon(), Vec::new());
    for path in names.iter().map(|name| place.child(name)) {
        if let Some((data, stat)) = place.retry(deadline, |it| if_exists(it.get(&path)))? {
            found.push(Contender { identifier: text(data), fence: Fence::new(path, stat.czxid) });
        }
    }
    Ok(found)
}
