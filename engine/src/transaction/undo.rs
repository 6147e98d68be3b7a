//! The undo log: the steps that lead from an overlay back to its savepoints.
//!
//! Each change of the overlay moves the part that it replaces into the log, so a savepoint copies
//! nothing, and a rollback costs as much as the writes that it takes back.
//!
//! Invariants: without a mark the log is empty; the serials and positions of marks ascend.

use quorate_schema::{ClassId, IndexId};

use super::deleted::Ids;
use super::overlay::{EntryKey, Own, RecordKey};
use crate::write_set::{Kind, Operation};

/// One change of the overlay.
#[derive(Debug)]
pub(super) enum Step {
    /// An entry was put into an index.
    EntryAdded(IndexId, EntryKey),
    /// An entry was taken out of an index.
    EntryRemoved(IndexId, EntryKey),
    /// A new record got this number.
    Inserted(u64),
    /// The records of the snapshot with these ids were deleted without another write.
    DeletedUnwritten(ClassId, Ids),
    /// An own version was replaced by another, which may have inherited its keys.
    Replaced { record: RecordKey, old: Own, gave_keys: bool },
    /// A new record got its autoid, by the steps before this one. A rollback gives it again.
    Numbered { class: ClassId, number: u64, autoid: u64 },
    /// An own version was deleted.
    Deleted(RecordKey, Own),
    /// The additions to a record were their first `kept` ones, and then `rest`.
    Additions { place: (ClassId, u64), kept: usize, rest: Vec<Operation> },
}

/// A state of the overlay that can be restored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub(super) serial: u64,
    /// The body of an attempt cannot reach the marks before this one.
    pub(super) is_attempt: bool,
    /// The length of the log.
    pub(super) steps: usize,
    /// The length of the overlay's list of changes. The first write of a record needs no step.
    pub(super) listed: usize,
    /// The length of the overlay's dependencies.
    pub(super) dependencies: usize,
    pub(super) kind: Option<Kind>,
}

/// The steps and marks of one transaction.
#[derive(Debug, Default)]
pub(super) struct UndoLog {
    pub(super) steps: Vec<Step>,
    pub(super) marks: Vec<Mark>,
}

impl UndoLog {
    pub(super) const fn new() -> Self {
        Self { steps: Vec::new(), marks: Vec::new() }
    }

    /// Logs a step, if there is a mark to go back to.
    #[inline]
    pub(super) fn note(&mut self, step: impl FnOnce() -> Step) {
        if !self.marks.is_empty() {
            self.steps.push(step());
        }
    }

    /// Logs the delete of an unwritten record. Deletes in one class share a step.
    pub(super) fn note_delete(&mut self, class: ClassId, id: u64) {
        let Some(mark) = self.marks.last() else { return };
        match &mut self.steps[mark.steps..] {
            [.., Step::DeletedUnwritten(of, ids)] if *of == class => ids.push(id),
            _ => {
                let mut ids = Ids::default();
                ids.push(id);
                self.steps.push(Step::DeletedUnwritten(class, ids));
            }
        }
    }

    /// In debug builds, panics if the newest marks break an invariant of the module.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        let steps = self.steps.len();
        match self.marks.last() {
            Some(mark) => debug_assert!(mark.steps <= steps, "a mark at {} of {steps}", mark.steps),
            None => debug_assert_eq!(steps, 0, "steps without a mark"),
        }
        if let Some([older, newer]) = self.marks.last_chunk() {
            debug_assert!(older.serial < newer.serial, "mark {} is out of order", newer.serial);
            debug_assert!(older.steps <= newer.steps, "mark {} goes back", newer.serial);
            debug_assert!(
                older.dependencies <= newer.dependencies,
                "mark {} lost dependencies",
                newer.serial
            );
        }
    }

    /// The serial of the newest mark; 0 without one.
    pub(super) fn serial(&self) -> u64 {
        self.marks.last().map_or(0, |mark| mark.serial)
    }

    /// The depth of a savepoint's mark, unless it is gone or outside of the running attempt.
    pub(super) fn depth_of(&self, serial: u64) -> Option<usize> {
        let depth = self.marks.iter().rposition(|mark| mark.is_attempt || mark.serial <= serial)?;
        (self.marks[depth].serial == serial).then_some(depth)
    }

    /// Forgets the marks from this depth on.
    pub(super) fn release(&mut self, depth: usize) {
        debug_assert!(depth <= self.marks.len(), "depth {depth} of {} marks", self.marks.len());
        self.marks.truncate(depth);
        if depth == 0 {
            self.steps.clear();
        }
    }
}
