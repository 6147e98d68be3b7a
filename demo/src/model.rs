//! The expected content of the cluster, derived from the announced operations and their outcomes.
//!
//! An operation is *open* from its announcement until it is acknowledged, refused, or in doubt (its
//! node said so, or died). The model keeps for each row the set of states it may be in:
//!
//! ```text
//!               announced        acknowledged   refused      in doubt
//! row of the    (nothing)        { new }        unchanged    unchanged + { new }
//! operation
//! ```
//!
//! A row has one writer at a time, so the last acknowledged operation decides its state. An earlier
//! operation in doubt either happened before that one, or can never pass certification because the
//! row was written after its snapshot. Counters and accounts have many writers. Each increment or
//! transfer inserts a posting in the same transaction, so their expected values are the sums of the
//! postings.
//!
//! The model never reads a database, because it must stay independent of the system it checks.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::protocol::Operation;

/// Identifies an operation: its node, and the number that the node gave it.
pub(crate) type OperationKey = (u32, u64);

/// A row's state: `None` is absent, otherwise the revision.
pub(crate) type RowState = Option<u32>;

/// An increment or transfer that may have left a posting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PostingState {
    /// The increment or transfer.
    pub(crate) operation: Operation,
    /// True if it was acknowledged, so that the posting must exist; otherwise it may.
    pub(crate) certain: bool,
}

/// The expected content of the database. See the module.
#[derive(Default)]
pub(crate) struct Model {
    rows: Vec<Vec<RowState>>,
    postings: BTreeMap<OperationKey, PostingState>,
    /// Whether counters and accounts may be there, and whether they must.
    setup: (bool, bool),
    open: HashMap<OperationKey, Operation>,
    indexes: HashSet<u64>,
    newest_index: u64,
    rows_loaded: u64,
    violations: Vec<String>,
    counts: Counts,
}

/// The number of operations with each outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Acknowledged as committed.
    pub(crate) acknowledged: u64,
    /// Certainly not committed.
    pub(crate) refused: u64,
    /// Outcome unknown: committed or not.
    pub(crate) in_doubt: u64,
}

impl Model {
    /// An empty database, to be filled with this many rows.
    pub(crate) fn new(rows: u32) -> Self {
        Self { rows: vec![vec![None]; rows as usize], ..Self::default() }
    }

    /// A node is about to submit an operation.
    pub(crate) fn announce(&mut self, key: OperationKey, operation: Operation) {
        if self.open.insert(key, operation).is_some() {
            self.violation(format!("operation {key:?} was announced twice"));
        }
    }

    /// The operation is committed at the log index `index`.
    pub(crate) fn acknowledge(&mut self, key: OperationKey, index: u64) {
        let Some(operation) = self.close(key, "acknowledged") else { return };
        if !self.indexes.insert(index) {
            self.violation(format!("log index {index} was acknowledged twice, last for {key:?}"));
        }
        self.newest_index = self.newest_index.max(index);
        self.counts.acknowledged += 1;
        match operation {
            Operation::Setup => self.setup = (true, true),
            Operation::Insert { rows } => {
                self.rows_loaded += rows.len() as u64;
                rows.into_iter().for_each(|row| self.rows[row as usize] = vec![Some(0)]);
            }
            Operation::Update { row, revision } => self.rows[row as usize] = vec![Some(revision)],
            Operation::Delete { row } => self.rows[row as usize] = vec![None],
            operation => {
                self.postings.insert(key, PostingState { operation, certain: true });
            }
        }
    }

    /// The operation is not and will not be committed.
    pub(crate) fn refuse(&mut self, key: OperationKey) {
        if self.close(key, "refused").is_some() {
            self.counts.refused += 1;
        }
    }

    /// The operation may be committed or not.
    pub(crate) fn doubt(&mut self, key: OperationKey) {
        if let Some(operation) = self.close(key, "in doubt") {
            self.counts.in_doubt += 1;
            self.may_have_happened(key, operation);
        }
    }

    /// The node's process is gone: its open operations are now in doubt.
    pub(crate) fn died(&mut self, node: u32) {
        let mut left: Vec<OperationKey> =
            self.open.keys().copied().filter(|(owner, _)| *owner == node).collect();
        left.sort_unstable();
        for key in left {
            self.doubt(key);
        }
    }

    /// A node found a row at revision 0 after its insert had been in doubt.
    pub(crate) fn found(&mut self, row: u32) {
        match self.rows.get_mut(row as usize) {
            Some(states) if states.contains(&Some(0)) => {
                *states = vec![Some(0)];
                self.rows_loaded += 1;
            }
            _ => self.violation(format!("row {row} was found, but never inserted")),
        }
    }

    /// The states a row may be in; never empty. `None` for a row that does not exist.
    pub(crate) fn row(&self, row: u32) -> Option<&[RowState]> {
        self.rows.get(row as usize).map(Vec::as_slice)
    }

    /// All increments and transfers that must or may have left a posting.
    pub(crate) fn postings(&self) -> &BTreeMap<OperationKey, PostingState> {
        &self.postings
    }

    /// Whether the counters and accounts may be there, and whether they must.
    pub(crate) fn setup(&self) -> (bool, bool) {
        self.setup
    }

    /// The newest acknowledged log index.
    pub(crate) fn newest_index(&self) -> u64 {
        self.newest_index
    }

    /// How many rows were inserted for certain, those inserted again after a delete included.
    pub(crate) fn rows_loaded(&self) -> u64 {
        self.rows_loaded
    }

    /// How many operations have no outcome yet.
    pub(crate) fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Contradictions in the nodes' reports, found without reading any database.
    pub(crate) fn violations(&self) -> &[String] {
        &self.violations
    }

    /// The number of operations with each outcome.
    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    fn close(&mut self, key: OperationKey, how: &str) -> Option<Operation> {
        let operation = self.open.remove(&key);
        if operation.is_none() {
            self.violation(format!("operation {key:?} is {how}, but was not open"));
        }
        operation
    }

    fn may_have_happened(&mut self, key: OperationKey, operation: Operation) {
        let (rows, state) = match operation {
            Operation::Setup => return self.setup.0 = true,
            Operation::Insert { rows } => (rows, Some(0)),
            Operation::Update { row, revision } => (vec![row], Some(revision)),
            Operation::Delete { row } => (vec![row], None),
            operation => {
                self.postings.insert(key, PostingState { operation, certain: false });
                return;
            }
        };
        for row in rows {
            let states = &mut self.rows[row as usize];
            if !states.contains(&state) {
                states.push(state);
            }
        }
    }

    fn violation(&mut self, text: String) {
        self.violations.push(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: OperationKey = (0, 1);
    const NEXT: OperationKey = (0, 2);

    fn announced(operation: Operation) -> Model {
        let mut model = Model::new(4);
        model.announce(KEY, operation);
        model
    }

    #[test]
    fn an_acknowledged_write_leaves_one_state() {
        let mut model = announced(Operation::Insert { rows: vec![0, 2] });
        model.acknowledge(KEY, 1);
        assert_eq!(model.row(0), Some(&[Some(0)][..]));
        assert_eq!(model.row(1), Some(&[None][..]));
        model.announce(NEXT, Operation::Delete { row: 0 });
        model.acknowledge(NEXT, 2);
        assert_eq!(model.row(0), Some(&[None][..]));
        assert!(model.violations().is_empty());
        assert_eq!(model.newest_index(), 2);
    }

    #[test]
    fn open_operations_of_a_killed_process_are_in_doubt() {
        let mut model = announced(Operation::Insert { rows: vec![3] });
        model.announce((1, 1), Operation::Insert { rows: vec![2] });
        model.died(0);
        assert_eq!(model.row(3), Some(&[None, Some(0)][..]));
        assert_eq!(model.row(2), Some(&[None][..]), "the other node lives");
        assert_eq!(model.counts().in_doubt, 1);
        model.found(3);
        assert_eq!(model.row(3), Some(&[Some(0)][..]));
    }

    #[test]
    fn a_later_acknowledged_write_settles_an_earlier_one_in_doubt() {
        let mut model = announced(Operation::Update { row: 1, revision: 5 });
        model.doubt(KEY);
        model.announce(NEXT, Operation::Update { row: 1, revision: 6 });
        model.acknowledge(NEXT, 9);
        assert_eq!(model.row(1), Some(&[Some(6)][..]));
    }

    #[test]
    fn a_refused_operation_changes_nothing() {
        let mut model = announced(Operation::Insert { rows: vec![1] });
        model.refuse(KEY);
        assert_eq!(model.row(1), Some(&[None][..]));
        assert_eq!(model.open_count(), 0);
    }

    #[test]
    fn postings_are_certain_only_when_acknowledged() {
        let increment = Operation::Increment { counter: 0, amount: 1 };
        let mut model = announced(increment.clone());
        model.announce(NEXT, increment);
        model.acknowledge(KEY, 1);
        model.doubt(NEXT);
        assert!(model.postings()[&KEY].certain);
        assert!(!model.postings()[&NEXT].certain);
    }

    #[test]
    fn contradictory_reports_are_violations() {
        let mut model = announced(Operation::Setup);
        model.acknowledge(KEY, 1);
        model.acknowledge(KEY, 2);
        model.announce(NEXT, Operation::Delete { row: 0 });
        model.acknowledge(NEXT, 1);
        model.found(2);
        assert_eq!(model.violations().len(), 3, "{:?}", model.violations());
    }
}
