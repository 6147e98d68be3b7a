//! The interface of a contender: the operations of the workloads, and no feature that only one
//! contender has.
//!
//! A method of [`Session`] that is described as a transaction must be atomic, isolated, and visible
//! to all threads once it has returned. Each contender implements it in the way that its
//! documentation recommends for speed; keys must be found in their order. Errors end the program: a
//! contender that fails has no figures.

use crate::data::Value;

/// Reads one key of a held snapshot, as [`Session::read`] does.
pub(crate) type SnapshotRead<'a> = dyn FnMut(u64) -> u64 + 'a;

/// A database in memory, shared by threads.
pub(crate) trait Contender: Sync {
    /// Opens the session of `thread`, counted from 0, for a job with `threads` threads: 1 or 2.
    fn session(&self, thread: usize, threads: usize) -> Box<dyn Session + '_>;

    /// The step that the contender's documentation recommends after loading, if any. Not timed.
    fn settle(&self) {}

    /// Holds one snapshot while `body` runs, which may read it and write through a session.
    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>));
}

/// One thread's access to the data.
pub(crate) trait Session {
    /// Inserts new records in one transaction.
    fn insert(&mut self, records: &[(u64, Value)]);

    /// As [`Session::insert`], for ascending keys that are greater than all keys so far.
    fn append(&mut self, records: &[(u64, Value)]) {
        self.insert(records);
    }

    /// Reads one record by an ordered index, in a transaction of its own.
    fn read(&mut self, key: u64) -> u64;

    /// As [`Session::read`], by an index that supports only point lookups.
    fn read_hashed(&mut self, key: u64) -> u64;

    /// Reads many records by the fastest index in one transaction, or by one call if there is one
    /// for that. Gives the sum.
    fn read_many(&mut self, keys: &[u64]) -> u64;

    /// Reads `count` records in the order of their keys, from the first that is not before `from`.
    /// Gives how many there were and the sum.
    fn scan(&mut self, from: u64, count: usize) -> (usize, u64);

    /// Puts new values into records that exist, in one transaction.
    fn update(&mut self, records: &[(u64, Value)]);

    /// Moves some of the balance from one record to another in one transaction: reads both, writes
    /// both. Nothing is moved if there is not enough.
    fn transfer(&mut self, from: u64, to: u64, amount: u64);
}
