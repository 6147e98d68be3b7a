//! What a contender must be able to do: the operations of the workloads, and nothing that only one
//! of them has.
//!
//! A method of [`Session`] that is called a transaction is one: atomic, isolated, and visible to
//! all threads once it has returned. How a contender does it is its own affair, as its
//! documentation recommends for speed; keys must be found in their order. Errors end the program:
//! a contender that fails has no figures.

use crate::data::Value;

/// Reads one key of a held snapshot, as [`Session::read`] does.
pub(crate) type SnapshotRead<'a> = dyn FnMut(u64) -> u64 + 'a;

/// A database in memory, shared by threads.
pub(crate) trait Contender: Sync {
    /// A way in for one thread, `thread` counting from 0, while `threads` have one: 1 or 2.
    fn session(&self, thread: usize, threads: usize) -> Box<dyn Session + '_>;

    /// What its documentation recommends to do after loading, if anything. Not timed.
    fn settle(&self) {}

    /// Holds one snapshot while `body` runs, which may read it and write through a session.
    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>));
}

/// One thread's way to the data.
pub(crate) trait Session {
    /// Inserts new records in one transaction.
    fn insert(&mut self, records: &[(u64, Value)]);

    /// As [`Session::insert`], for ascending keys that are greater than all keys so far.
    fn append(&mut self, records: &[(u64, Value)]) {
        self.insert(records);
    }

    /// Reads one record by an ordered index, in a transaction of its own.
    fn read(&mut self, key: u64) -> u64;

    /// As [`Session::read`], by an index for single keys alone.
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
