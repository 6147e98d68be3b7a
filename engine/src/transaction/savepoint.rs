//! Savepoints and attempts: a transaction takes its newest writes back and goes on.
//!
//! Reads are never taken back, because the program may act on them. The success of a write is a
//! read too: a key was free, or a record was there to refer or add to. Provisional numbers are not
//! given out again, because the program may have kept a handle, and a record keeps its autoid.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_schema::ClassId;

use super::overlay::{Learned, RecordKey};
use super::references::Dependency;
use super::undo::{Mark, Step};
use super::{Pinned, State, Transaction};
use crate::Error;
use crate::digest::record_point;
use crate::elements::keys_of;
use crate::store::KeyBytes;

/// A point among the writes of one transaction, from [`Transaction::savepoint`].
#[derive(Debug)]
#[must_use = "give it to rollback_to or release"]
pub struct Savepoint {
    serial: u64,
}

/// One counter for the process, so that no transaction accepts the savepoint of another.
static SERIALS: AtomicU64 = AtomicU64::new(1);

impl Transaction<'_> {
    /// Runs `body`, and takes its writes back if it returns `Err` or panics, as
    /// [`Transaction::rollback_to`] does. The error or the panic is passed on. Attempts nest.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::Isolation;
    ///
    /// db.transact(Isolation::Serializable, |tx| {
    ///     let add = |icao: &str| tx.insert_values("Airport", &[("icao", icao.into())]);
    ///     add("LOWG")?;
    ///     let pair = tx.attempt(|| add("LOWL").and_then(|_| add("LOWG")));
    ///     assert!(pair.is_err());
    ///     assert_eq!(tx.scan("Airport")?.count(), 3); // LOWL is undone
    ///     Ok(())
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn attempt<R, E>(&self, body: impl FnOnce() -> Result<R, E>) -> Result<R, E> {
        let (depth, _) = self.mark(true);
        let ended = catch_unwind(AssertUnwindSafe(body));
        debug_assert!(self.state.borrow().overlay.undo.marks[depth].is_attempt, "its mark is gone");
        if !matches!(ended, Ok(Ok(_))) {
            self.go_back(depth);
        }
        self.state.borrow_mut().overlay.undo.release(depth);
        ended.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Marks the writes so far, in constant time. The transaction keeps the versions that later
    /// writes replace until [`Transaction::release`], or until it ends.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint { serial: self.mark(false).1 }
    }

    /// Takes back all writes since the savepoint, in time linear in their number. The savepoint can
    /// be used again; later savepoints are gone.
    ///
    /// A serializable transaction is still certified by everything that it read. Handles of records
    /// inserted since find nothing. An open cursor keeps its position, and may return a record
    /// again that the rollback moved ahead of it.
    ///
    /// # Errors
    ///
    /// [`Error::NoSavepoint`]; nothing changes then.
    pub fn rollback_to(&self, savepoint: &Savepoint) -> Result<(), Error> {
        self.go_back(self.depth_of(savepoint)?);
        Ok(())
    }

    /// Forgets a savepoint and all later ones. The writes stay.
    ///
    /// # Errors
    ///
    /// [`Error::NoSavepoint`]; nothing changes then.
    pub fn release(&self, savepoint: Savepoint) -> Result<(), Error> {
        let depth = self.depth_of(&savepoint)?;
        self.state.borrow_mut().overlay.undo.release(depth);
        Ok(())
    }

    /// How many records a commit would insert, change or delete now.
    #[inline]
    pub fn writes(&self) -> usize {
        let overlay = &self.state.borrow().overlay;
        overlay.inserted_count() + overlay.changed.len()
    }

    fn depth_of(&self, savepoint: &Savepoint) -> Result<usize, Error> {
        self.state.borrow().overlay.undo.depth_of(savepoint.serial).ok_or(Error::NoSavepoint)
    }

    /// Sets a mark, and returns its depth and serial.
    fn mark(&self, is_attempt: bool) -> (usize, u64) {
        let overlay = &mut *self.state.borrow_mut().overlay;
        let serial = SERIALS.fetch_add(1, Ordering::Relaxed);
        let (steps, dependencies) = (overlay.undo.steps.len(), overlay.dependencies.len());
        let (kind, listed) = (overlay.kind, overlay.changed.listed());
        overlay.undo.marks.push(Mark { serial, is_attempt, steps, listed, dependencies, kind });
        overlay.undo.assert_invariants();
        (overlay.undo.marks.len() - 1, serial)
    }

    fn go_back(&self, depth: usize) {
        for (class, number, autoid) in self.revert(depth).into_iter().rev() {
            self.restore_autoid(class, number, autoid);
        }
        if !matches!(self.snapshot, Pinned::Paused(..) | Pinned::Ended(_)) {
            self.split_gaps();
        }
    }

    /// Returns the autoids that new records lost, the newest first.
    fn revert(&self, depth: usize) -> Vec<(ClassId, u64, u64)> {
        let (state, mut autoids) = (&mut *self.state.borrow_mut(), Vec::new());
        let mark = state.overlay.undo.marks[depth];
        state.overlay.undo.release(depth + 1);
        for step in state.overlay.undo.steps.split_off(mark.steps).into_iter().rev() {
            if let Step::DeletedUnwritten(class, ids) = &step
                && self.is_certified()
            {
                // The deletes stood for the reads of their records.
                let reads = state.reads_of(&self.dictionary.classes()[class.0 as usize]);
                ids.iter().for_each(|id| reads.point(record_point(*class, id)));
            }
            match state.overlay.revert(step) {
                Some(Learned::Autoid { class, number, autoid }) => {
                    autoids.push((class, number, autoid));
                }
                Some(learned) if self.is_certified() => self.keep_as_read(state, learned),
                _ => {}
            }
        }
        while state.overlay.changed.listed() > mark.listed {
            let learned = state.overlay.revert_first_write();
            if self.is_certified() {
                self.keep_as_read(state, learned);
            }
        }
        debug_assert_eq!(state.overlay.undo.steps.len(), mark.steps, "a rollback logged steps");
        state.overlay.kind = mark.kind;
        if !self.is_certified() {
            state.overlay.dependencies.truncate(mark.dependencies);
        }
        state.overlay.assert_invariants();
        autoids
    }

    /// Lets searches find the entries of records again, whose deletes were taken back.
    #[cold]
    pub(super) fn split_gaps(&self) {
        let overlay = &mut *self.state.borrow_mut().overlay;
        for (class, ids) in std::mem::take(&mut overlay.undeleted) {
            let class = &self.dictionary.classes()[class.0 as usize];
            for index in &class.indexes {
                let removed = overlay.removed.get_mut(&index.id);
                let Some(removed) = removed.filter(|removed| removed.has_gaps()) else { continue };
                for id in ids.iter() {
                    for key in keys_of(self.dictionary, index, self.committed_image(class, id)) {
                        let key = KeyBytes::from(&key.bytes[..]);
                        removed.split_gap(&(key, RecordKey::Committed(id)));
                    }
                }
            }
        }
    }

    fn keep_as_read(&self, state: &mut State, learned: Learned) {
        debug_assert!(self.is_certified(), "only a serializable writer has reads");
        let classes = self.dictionary().classes();
        match learned {
            Learned::KeyAccepted(index, key) => {
                if let Some(index) = self.dictionary().index(index).filter(|index| index.unique) {
                    let point = self.shared.key_points.point(index.id, &key);
                    state.reads_of(&classes[index.class.0 as usize]).point(point);
                }
            }
            Learned::Autoid { .. } => {}
            Learned::RecordUpdated(class, id) => {
                state.reads_of(&classes[class.0 as usize]).point(record_point(class, id));
            }
            Learned::RecordThere(record) => {
                state.overlay.dependencies.push(Dependency::Record(record));
                if classes[record.class.0 as usize].local {
                    state.reads.local_targets.push(Dependency::Record(record));
                }
            }
        }
    }
}
