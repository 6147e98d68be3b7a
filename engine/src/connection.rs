//! A connection: one thread's way to begin transactions.

use std::cell::Cell;
use std::marker::PhantomData;

use quorate_store::{Reading, Snapshot};

use crate::lease::LastLook;
use crate::store::Root;
use crate::transact;
use crate::transaction::Pinned;
use crate::{Access, BeginError, Committed, Database, Error, Isolation, Transaction};

/// A connection to a database. It counts against `max_connections` until it is dropped.
///
/// It may move between threads, and serves one transaction at a time.
#[derive(Debug)]
pub struct Connection {
    database: Database,
    /// The slot in which it pins the version that it reads.
    reading: Reading<Root>,
    user: User,
    last_look: LastLook,
    /// Not shared between threads: it reads one version at a time.
    not_sync: PhantomData<Cell<()>>,
}

/// Whom a connection serves. The value is its share in the database's count of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub(crate) enum User {
    /// The threads of a library: it has no limit, and does not hinder `close`.
    Library = 0,
    /// The program: the low half of the count, which `max_connections` limits.
    Program = 1,
    /// One call of `Database::transact`: the high half, which the number of threads limits.
    Transact = 1 << 32,
}

/// A worker pins its snapshot before the transaction is built in its place, since that may fail.
enum Start<'c> {
    Pinned(Snapshot<'c, Root>),
    Unpinned(&'c mut Reading<Root>),
}

#[cold]
fn no_memory(problem: &str) -> BeginError {
    BeginError::Memory { problem: problem.to_owned() }
}

impl Connection {
    pub(crate) fn new(database: Database, user: User) -> Connection {
        let reading = database.shared.session();
        Connection {
            database,
            reading,
            user,
            last_look: LastLook::default(),
            not_sync: PhantomData,
        }
    }

    /// The database it belongs to.
    #[doc(hidden)]
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Documented as `quorate::Connection::begin`.
    #[inline]
    pub fn begin(
        &mut self,
        access: Access,
        isolation: Isolation,
    ) -> Result<Transaction<'_>, BeginError> {
        self.begin_into(access, isolation, |transaction| transaction)
    }

    /// As `begin`, for a binding that keeps the transaction in a place of its own. Copying it out
    /// of a `Result` would take a tenth of a short read's time.
    #[doc(hidden)]
    #[inline(always)]
    pub fn begin_into<'c, R>(
        &'c mut self,
        access: Access,
        isolation: Isolation,
        place: impl FnOnce(Transaction<'c>) -> R,
    ) -> Result<R, BeginError> {
        if let Some(gate) = self.database.shared.gate.get()
            && self.user != User::Library
            && !self.database.shared.is_inherited()
        {
            gate.admit(self)?;
        }
        self.begin_confirmed_into(access, isolation, place)
    }

    /// True if a read lease shows now that the data here has every acknowledged commit. Either way
    /// the call counts as a wish for a lease.
    #[doc(hidden)]
    #[inline]
    pub fn has_lease(&self) -> bool {
        !self.database.shared.is_inherited() && self.database.shared.lease.holds(&self.last_look)
    }

    /// As `begin_into`, for a caller that has made sure that the data is fresh enough.
    #[doc(hidden)]
    #[inline(always)]
    pub fn begin_confirmed_into<'c, R>(
        &'c mut self,
        access: Access,
        isolation: Isolation,
        place: impl FnOnce(Transaction<'c>) -> R,
    ) -> Result<R, BeginError> {
        if self.user == User::Library && self.database.shared.is_closed() {
            return Err(BeginError::Closed);
        }
        if self.database.shared.is_inherited() {
            return Err(BeginError::Forked);
        }
        if self.user != User::Library {
            self.database.admit_snapshot()?;
        }
        if let Some(path) = &self.database.shared.commit_path {
            path.admit(access)?;
        }
        let Connection { database, reading, .. } = self;
        let shared = &database.shared;
        let (start, _open_writer) = if shared.attached.is_some() {
            // A writer must count before it pins, and the transaction's own count comes later.
            let open_writer = if access == Access::ReadWrite { shared.open_writer() } else { None };
            let snapshot = reading.pin();
            if let Some(problem) = snapshot.unmapped() {
                return Err(no_memory(problem));
            }
            (Start::Pinned(snapshot), open_writer)
        } else {
            (Start::Unpinned(reading), None)
        };
        let pin = || match start {
            Start::Pinned(snapshot) => Pinned::Session(snapshot),
            Start::Unpinned(reading) => Pinned::Session(reading.pin()),
        };
        Ok(place(Transaction::new(shared, pin, access, isolation)))
    }

    /// Documented as `quorate::Connection::transact`.
    pub fn transact<R>(
        &mut self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        transact::transact(self, isolation, body).map(|(result, _)| result)
    }

    /// Documented as `quorate::Connection::transact_committed`.
    pub fn transact_committed<R>(
        &mut self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<(R, Committed), Error> {
        transact::transact(self, isolation, body)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.user != User::Library {
            self.database.disconnect(self.user);
        }
    }
}
