//! The simulated applications, and the checks of their results.
//!
//! Each operation is one transaction with a number of its own, written into the journal by the
//! same transaction. At the end the journal tells which operations committed: every acknowledged
//! one, no refused one, and of those in doubt or cut off by a crash any.
//!
//! * *Count* reads a counter and writes it back with one more: if an update were lost, the counter
//!   would be less than its journal lines.
//!   So does a procedure that does the same.
//! * *Duty* (serializable) takes one of a pair off duty if both are on, and otherwise puts one on.
//!   In a serial order at least one is always on duty; write skew would break that.
//! * *Lists* are read and appended to (see `lists`): the values read reveal every dependency
//!   between the transactions.
//! * *Scratch* inserts, updates and deletes records, so that places and index entries are reused.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{
    Access, CommitError, Connection, Error, Handle, Index, Isolation, Record, Submission,
    Transaction, TransactionId,
};
use quorate_kit::Random;
use quorate_schema::Value;

use crate::gray::SMALL_PACKET_BYTES;
use crate::lists::Lists;
use crate::options::Mix;

/// Names an operation for ever: node, life of the node, number in that life.
pub(crate) type OperationId = (u64, u64, u64);

/// The known outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// Submitted, not answered.
    Open,
    /// Answered with a log index.
    Acknowledged(Index),
    /// Answered with an error that rules out a commit.
    Refused,
    /// Answered as in doubt, or its node crashed.
    Unknown,
}

/// All operations of a run.
#[derive(Default)]
pub(crate) struct History {
    operations: BTreeMap<OperationId, Fate>,
    by_transaction: BTreeMap<TransactionId, OperationId>,
    /// Every transaction, in the order in which they were submitted.
    submitted: Vec<TransactionId>,
    /// The transactions with an unknown outcome.
    undecided: BTreeSet<TransactionId>,
    numbers: BTreeMap<(u64, u64), u64>,
    /// The operations that may wait for a failed node, although a quorum commits.
    pub(crate) slow: BTreeSet<OperationId>,
    /// For operations from before the cluster's epoch, or from another epoch: whether they are in
    /// the database. Any earlier answer about them no longer counts.
    decided: BTreeMap<OperationId, bool>,
    pub(crate) lists: Lists,
    /// The moment, in events of the run.
    pub(crate) now: u64,
}

/// The number of duty pairs: small, so that transactions collide.
const PAIRS: u64 = 2;

impl History {
    /// Runs one operation on a node up to its submission. `stranded`: the node is in an epoch that
    /// is over, or apart.
    ///
    /// # Errors
    /// A snapshot showed a state that no serial order explains.
    pub(crate) fn begin(
        &mut self,
        rng: &mut Random,
        mix: &Mix,
        (who, stranded): ((u64, u64), bool),
        connection: &mut Connection,
        take: impl Fn() -> Option<Submission>,
    ) -> Result<Option<(OperationId, Submission)>, String> {
        let number = self.numbers.entry(who).or_insert(0);
        *number += 1;
        let id = (who.0, who.1, *number);
        let kind = rng.below(13);
        // Lists read on a stranded node are no part of the cluster's history.
        let kind = if stranded { kind % 10 } else { kind };
        let serializable = (5..10).contains(&kind) || rng.below(2) == 0;
        let isolation = if serializable { Isolation::Serializable } else { Isolation::Snapshot };
        let began = connection.begin(Access::ReadWrite, isolation);
        let mut tx = began.map_err(|error| format!("begin failed: {error}"))?;
        let counter = if kind < 5 { rng.below(mix.counters) as i64 } else { -1 };
        let mut steps = Vec::new();
        let written = match kind {
            0..=4 => count(&tx, counter),
            5..=7 => duty(&mut tx, rng.below(PAIRS), rng.below(2)),
            8..=9 => scratch(&mut tx, rng, mix.has_large_rows),
            _ => self.lists.work(&mut tx, rng).map(|done| steps = done),
        };
        written.and_then(|()| journal(&tx, id, counter)).map_err(|e| format!("{id:?}: {e}"))?;
        let outcome = tx.commit();
        match (outcome, take()) {
            (_, Some(submission)) => {
                self.opened(id, submission.id);
                if stranded {
                    self.decided.insert(id, false);
                }
                if !steps.is_empty() {
                    self.lists.submitted(id, self.now, isolation, steps);
                }
                Ok(Some((id, submission)))
            }
            (Err(error), None) if error.is_retryable() => Ok(None), // refused before submission
            (outcome, None) => Err(format!("{id:?}: commit ended as {outcome:?}")),
        }
    }

    /// An operation that is a call begins under this id.
    pub(crate) fn begin_call(
        &mut self,
        (who, stranded): ((u64, u64), bool),
        call: TransactionId,
    ) -> OperationId {
        let number = self.numbers.entry(who).or_insert(0);
        *number += 1;
        let id = (who.0, who.1, *number);
        self.opened(id, call);
        self.slow.insert(id);
        if stranded {
            self.decided.insert(id, false);
        }
        id
    }

    fn opened(&mut self, id: OperationId, transaction: TransactionId) {
        self.operations.insert(id, Fate::Open);
        self.by_transaction.insert(transaction, id);
        self.submitted.push(transaction);
        self.undecided.insert(transaction);
    }

    /// The replica answered.
    ///
    /// # Errors
    /// It had answered before.
    pub(crate) fn answered(
        &mut self,
        transaction: TransactionId,
        result: &Result<Index, CommitError>,
    ) -> Result<(), String> {
        let id = self.by_transaction.get(&transaction);
        let id = id.ok_or(format!("an answer to {transaction:?}, which was never asked"))?;
        let fate = self.operations.get_mut(id).ok_or("an operation without a fate")?;
        if *fate != Fate::Open {
            return Err(format!("{id:?} was answered twice: {fate:?}, now {result:?}"));
        }
        *fate = match result {
            Ok(index) => Fate::Acknowledged(*index),
            Err(CommitError::InDoubt(_)) => Fate::Unknown,
            Err(_) => Fate::Refused,
        };
        if *fate != Fate::Unknown {
            self.lists.ended(id, self.now, result.is_ok());
            self.undecided.remove(&transaction);
        }
        Ok(())
    }

    /// Records the outcome of an operation in doubt; it must not have had another one before.
    pub(crate) fn settled(&mut self, transaction: TransactionId, committed: Option<Index>) {
        if let Some(id) = self.by_transaction.get(&transaction) {
            let fate = committed.map_or(Fate::Refused, Fate::Acknowledged);
            self.lists.ended(id, self.now, committed.is_some());
            self.operations.insert(*id, fate);
            self.undecided.remove(&transaction);
        }
    }

    /// The known outcome of an operation, by its transaction.
    pub(crate) fn fate(&self, transaction: TransactionId) -> Option<&Fate> {
        self.operations.get(self.by_transaction.get(&transaction)?)
    }

    /// The cluster was formed again from a node that had applied up to `known`, and now holds
    /// `held`. Returns how many acknowledged operations are lost, and how many unacknowledged ones
    /// are present.
    ///
    /// # Errors
    /// Something is missing that the node had.
    pub(crate) fn recovered(
        &mut self,
        known: Index,
        held: &BTreeMap<OperationId, i64>,
    ) -> Result<(u64, u64), String> {
        let (mut lost, mut kept) = (0, 0);
        for (id, fate) in &self.operations {
            let is_held = held.contains_key(id);
            match fate {
                // An earlier recovery has given it up.
                _ if !is_held && self.decided.get(id) == Some(&false) => {}
                Fate::Acknowledged(index) if !is_held && *index <= known => {
                    return Err(format!(
                        "{id:?} was acknowledged at {index:?}, and lost by a node at {known:?}"
                    ));
                }
                Fate::Acknowledged(_) => lost += u64::from(!is_held),
                _ => kept += u64::from(is_held),
            }
            self.decided.insert(*id, is_held);
        }
        Ok((lost, kept))
    }

    /// Whether an operation of before the cluster's epoch is there.
    pub(crate) fn decided(&self, transaction: TransactionId) -> Option<bool> {
        self.decided.get(self.by_transaction.get(&transaction)?).copied()
    }

    /// A random past transaction of any node and life, preferably one with an unknown outcome.
    pub(crate) fn any_transaction(&self, rng: &mut Random) -> Option<TransactionId> {
        let open = self.undecided.len() as u64;
        if open > 0 && rng.below(4) > 0 {
            return self.undecided.iter().nth(rng.below(open) as usize).copied();
        }
        let count = self.submitted.len() as u64;
        self.submitted.get(rng.below(count.max(1)) as usize).copied()
    }

    /// The node crashed: the outcomes of its open operations are unknown.
    pub(crate) fn crashed(&mut self, who: (u64, u64)) {
        let mine = |id: &OperationId| (id.0, id.1) == who;
        for (_, fate) in self.operations.iter_mut().filter(|(id, _)| mine(id)) {
            if *fate == Fate::Open {
                *fate = Fate::Unknown;
            }
        }
    }

    /// How many operations have begun.
    pub(crate) fn count(&self) -> usize {
        self.submitted.len()
    }

    /// Whether an operation is acknowledged that began after the `first` ones.
    pub(crate) fn has_acknowledged_from(&self, first: usize) -> bool {
        let mut later = self.submitted[first..].iter();
        later.any(|id| matches!(self.fate(*id), Some(Fate::Acknowledged(_))))
    }

    /// How many operations of a node are not answered.
    pub(crate) fn open(&self, who: (u64, u64)) -> usize {
        let range = (who.0, who.1, 0)..=(who.0, who.1, u64::MAX);
        self.operations.range(range).filter(|(_, fate)| **fate == Fate::Open).count()
    }

    /// How many of those are slow.
    pub(crate) fn open_and_slow(&self, who: (u64, u64)) -> usize {
        let slow = self.slow.range((who.0, who.1, 0)..=(who.0, who.1, u64::MAX));
        slow.filter(|id| self.operations.get(id) == Some(&Fate::Open)).count()
    }

    /// Compares a node's final state with the answers.
    ///
    /// # Errors
    /// An operation is missing, or should not be there.
    pub(crate) fn check(&self, connection: &mut Connection) -> Result<(), String> {
        let lines = look(connection)?;
        for (id, fate) in &self.operations {
            let there = lines.contains_key(id);
            match self.decided.get(id) {
                Some(held) if *held != there => {
                    return Err(format!(
                        "{id:?} ({fate:?}): there now {there}, when the epoch began {held}"
                    ));
                }
                Some(_) => continue,
                None => {}
            }
            match fate {
                Fate::Acknowledged(index) if !there => {
                    return Err(format!("{id:?} was acknowledged at {index:?} and is not there"));
                }
                Fate::Refused if there => {
                    return Err(format!("{id:?} was refused, and it is there"));
                }
                _ => {}
            }
        }
        match lines.keys().find(|id| !self.operations.contains_key(id)) {
            Some(id) => Err(format!("{id:?} is there, and no client asked for it")),
            None => Ok(()),
        }
    }
}

/// Reads everything in one snapshot and checks its consistency: counters against the journal,
/// duties against each other. Returns the journal.
///
/// # Errors
/// No serial order explains the snapshot.
pub(crate) fn look(connection: &mut Connection) -> Result<BTreeMap<OperationId, i64>, String> {
    let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
    let tx = begun.map_err(|error| format!("a read-only begin failed: {error}"))?;
    let read = |class: &str, index: &str| -> Result<Vec<Record<'_>>, String> {
        rows(&tx, class, index).map_err(|error| format!("reading {class}: {error}"))
    };
    let mut lines = BTreeMap::new();
    let mut counted: BTreeMap<i64, i64> = BTreeMap::new();
    for line in read("Journal", "by_operation")? {
        let id = (unsigned(&line, "node"), unsigned(&line, "life"), unsigned(&line, "number"));
        let counter = signed(&line, "counter");
        lines.insert(id, counter);
        if counter >= 0 {
            *counted.entry(counter).or_default() += 1;
        }
    }
    for counter in 0..64 {
        let found = tx.find_record("Counter", "by_id", &[Value::Signed(counter)]);
        let found = found.map_err(|error| format!("reading Counter: {error}"))?;
        let value = found.map_or(0, |(_, record)| signed(&record, "value"));
        let lines = counted.get(&counter).copied().unwrap_or(0);
        if value != lines {
            return Err(format!("counter {counter} is {value}, its journal has {lines} lines"));
        }
    }
    let duties = read("Duty", "by_id")?;
    for pair in duties.chunks(2) {
        let off = |record: &Record<'_>| record.value("on").ok() == Some(Value::Boolean(false));
        if pair.len() == 2 && pair.iter().all(off) {
            return Err("nobody of a pair is on duty: write skew under serializable".into());
        }
    }
    Ok(lines)
}

pub(crate) fn count(tx: &Transaction<'_>, counter: i64) -> Result<(), Error> {
    match tx.find_record("Counter", "by_id", &[Value::Signed(counter)])? {
        Some((handle, record)) => {
            let value = Value::Signed(signed(&record, "value") + 1);
            tx.update_fields(handle, &[("value", value)])
        }
        None => {
            let fields = [("id", Value::Signed(counter)), ("value", Value::Signed(1))];
            tx.insert_values("Counter", &fields).map(|_| ())
        }
    }
}

fn duty(tx: &mut Transaction<'_>, pair: u64, choice: u64) -> Result<(), Error> {
    let ids = [2 * pair, 2 * pair + 1];
    let mut found: Vec<(Handle, bool)> = Vec::new();
    for id in ids {
        match tx.find_record("Duty", "by_id", &[Value::Unsigned(id)])? {
            Some((handle, record)) => {
                found.push((handle, record.value("on")? == Value::Boolean(true)));
            }
            None => {
                let fields = [("id", Value::Unsigned(id)), ("on", Value::Boolean(true))];
                found.push((tx.insert_values("Duty", &fields)?, true));
            }
        }
    }
    let both_on = found.iter().all(|(_, on)| *on);
    let off = found.iter().position(|(_, on)| !*on).unwrap_or(choice as usize);
    tx.update_fields(found[off].0, &[("on", Value::Boolean(!both_on))])
}

fn scratch(tx: &mut Transaction<'_>, rng: &mut Random, is_large: bool) -> Result<(), Error> {
    let padding = ".".repeat(if is_large { SMALL_PACKET_BYTES } else { 0 });
    for _ in 0..rng.between(1, 4) {
        let id = Value::Unsigned(rng.below(20));
        let text = Value::Text(format!("text {}{padding}", rng.below(5)));
        match tx.find_record("Scratch", "by_id", std::slice::from_ref(&id))? {
            Some((handle, _)) if rng.below(2) == 0 => tx.delete(handle)?,
            Some((handle, _)) => tx.update_fields(handle, &[("text", text)])?,
            None => {
                tx.insert_values("Scratch", &[("id", id), ("text", text)])?;
            }
        }
    }
    Ok(())
}

pub(crate) fn journal(tx: &Transaction<'_>, id: OperationId, counter: i64) -> Result<(), Error> {
    let fields = [
        ("node", Value::Unsigned(id.0)),
        ("life", Value::Unsigned(id.1)),
        ("number", Value::Unsigned(id.2)),
        ("counter", Value::Signed(counter)),
    ];
    tx.insert_values("Journal", &fields).map(|_| ())
}

fn rows<'t>(tx: &'t Transaction<'_>, class: &str, index: &str) -> Result<Vec<Record<'t>>, Error> {
    let mut cursor = tx.cursor(class, index)?;
    let mut rows = Vec::new();
    let mut row = cursor.first();
    while let Some((_, record)) = row {
        rows.push(record);
        row = cursor.next();
    }
    Ok(rows)
}

fn unsigned(record: &Record<'_>, field: &str) -> u64 {
    match record.value(field) {
        Ok(Value::Unsigned(value)) => value,
        _ => u64::MAX,
    }
}

fn signed(record: &Record<'_>, field: &str) -> i64 {
    match record.value(field) {
        Ok(Value::Signed(value)) => value,
        _ => i64::MIN,
    }
}
