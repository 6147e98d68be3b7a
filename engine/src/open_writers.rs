//! Counts the open read-write transactions, so that history is kept only while one may need it.
//!
//! ```text
//!   transaction                     writer
//!   count += 1                      publish the new version
//!   --- fence, in its pin ---       --- fence ---
//!   read the newest version         count == 0? then forget the history
//! ```
//!
//! In either order of the fences, the writer sees the count, or the transaction reads the new
//! version and never needs older writes. Forgetting raises the floor, so even a mistake here would
//! refuse a commit as too old, and could not hide a conflict.

use std::sync::atomic::{AtomicUsize, Ordering, fence};

/// The counter. It has its own cache lines, since read-only transactions read its neighbours.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct OpenWriters(AtomicUsize);

/// Counts one transaction until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenWriter<'w>(&'w AtomicUsize);

impl OpenWriters {
    /// Counts a transaction that has not pinned its snapshot yet.
    #[inline]
    pub(crate) fn enter(&self) -> OpenWriter<'_> {
        OpenWriter::new(&self.0)
    }

    /// False if a transaction may read a version older than the one just published.
    #[inline]
    pub(crate) fn are_none(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.load(Ordering::Acquire) == 0
    }
}

impl OpenWriter<'_> {
    /// A worker's counter stands in memory that its owner reads.
    #[inline]
    pub(crate) fn new(counter: &AtomicUsize) -> OpenWriter<'_> {
        counter.fetch_add(1, Ordering::Relaxed);
        OpenWriter(counter)
    }
}

impl Drop for OpenWriter<'_> {
    #[inline]
    fn drop(&mut self) {
        // Released, so that a writer that sees this also sees the submission made before.
        self.0.fetch_sub(1, Ordering::Release);
    }
}
