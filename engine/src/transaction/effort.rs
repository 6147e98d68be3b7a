//! Tells an event loop whether it can submit a commit itself, or should leave that to a thread.
//! These are estimates: they decide no outcome.

use super::Transaction;
use crate::{CommitError, CommitOptions, Committed};

/// Either takes about a millisecond to encode, certify and apply.
const SMALL_RECORDS_MAX: usize = 1000;
const SMALL_BYTES_MAX: usize = 256 << 10;

#[doc(hidden)]
impl Transaction<'_> {
    /// True if [`Transaction::commit_async`] has little to do, and will not wait for expiry to
    /// catch up. The transaction must not be paused.
    #[inline]
    pub fn is_commit_small(&self) -> bool {
        if self.writes() > SMALL_RECORDS_MAX {
            return false;
        }
        let state = self.state.borrow();
        let overlay = &state.overlay;
        if overlay.is_empty() {
            return true;
        }
        // A small change of a long record copies all of it.
        let old_bytes = overlay.changed.plain_old_bytes().unwrap_or_else(|| self.old_bytes());
        let bytes = overlay.size().image_bytes as usize + old_bytes;
        let may_await_sweeps = |kind| {
            self.dictionary().has_expiry()
                && self.shared.may_await_sweeps(kind, overlay.inserted_count(), bytes)
        };
        bytes + state.reads_bytes() <= SMALL_BYTES_MAX
            && !overlay.kind.is_some_and(may_await_sweeps)
    }

    /// The length of the committed images of all changed records.
    #[inline(never)]
    fn old_bytes(&self) -> usize {
        let mut bytes = 0;
        self.state.borrow().overlay.changed.in_order(&[], |(class, id), _| {
            let class = &self.dictionary().classes()[class.0 as usize];
            bytes += self.committed_image(class, id).len();
        });
        bytes
    }

    /// Commits the transaction at `place` and ends it, if that is little work and no other thread
    /// is applying a commit. Otherwise the answer is none, and the transaction stays open.
    ///
    /// The caller knows whether a commit of this database waits for a disk or a cluster.
    #[inline]
    pub fn commit_at_once(place: &mut Option<Self>) -> Option<Result<Committed, CommitError>> {
        let this = place.as_mut()?;
        // If the snapshot has ended, the commit fails at once.
        if this.resume().is_ok() && !this.is_commit_small() {
            return None;
        }
        let shared = this.shared;
        let mut locked = None;
        // A commit that stamps records may wait for a sweep, which needs the lock.
        if this.is_alone() && !this.dictionary.has_expiry() {
            locked = Some(shared.writer.try_lock()?);
        } else if this.is_writer_busy() {
            return None;
        }
        let result = this.commit_and_wait(CommitOptions::default(), locked);
        *place = None;
        Some(result)
    }

    /// True if a commit would wait now for another thread, which may be applying a large one.
    pub fn is_writer_busy(&self) -> bool {
        self.shared.attached.is_none()
            && !self.state.borrow().overlay.is_empty()
            && self.shared.writer.try_lock().is_none()
    }
}

#[cfg(test)]
mod tests {
    use quorate_schema::{Dictionary, Value};

    use super::*;
    use crate::{Access, Database, DatabaseParams, Isolation};

    #[test]
    fn a_commit_that_would_wait_or_take_long_is_left_to_the_caller() {
        let dictionary = Dictionary::parse("declare database d; class A { string text; };");
        let database = Database::open("d", dictionary.unwrap(), DatabaseParams::default()).unwrap();
        let mut connection = database.connect().unwrap();
        for (length, is_small) in [(10, true), (SMALL_BYTES_MAX + 1, false)] {
            let transaction = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            transaction.insert_values("A", &[("text", Value::Text("x".repeat(length)))]).unwrap();
            let mut place = Some(transaction);

            let other_commit = database.shared.writer.lock();
            assert!(Transaction::commit_at_once(&mut place).is_none());
            drop(other_commit);
            let at_once = Transaction::commit_at_once(&mut place);
            assert_eq!((at_once.is_some(), place.is_none()), (is_small, is_small));
            at_once.or_else(|| Some(place?.commit())).unwrap().unwrap();
        }
        let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        assert_eq!(transaction.count("A").unwrap(), 2);
    }
}
