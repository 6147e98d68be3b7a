//! The acknowledged commits, which must survive.

use std::ops::AddAssign;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_harness::Observer;
use quorate_harness::protocol::Report;

use crate::node::Acknowledged;
use crate::record::Record;

/// How far each writer must have come, and no further than one step beyond.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The last step that was acknowledged to each writer.
    counts: Vec<u64>,
    /// The same, before a power cut was forgiven.
    most: Vec<u64>,
    /// The newest acknowledged log index.
    index: u64,
    /// How far each writer was when the database was last inspected. No fault may undo that.
    seen: Vec<u64>,
    seen_index: u64,
    /// The first error that no kill explains.
    wrong: Option<String>,
    /// The counts so far.
    pub tally: Tally,
}

/// Counts, by which a run shows that it tried something.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// Processes killed.
    pub kills: u64,
    /// Killed processes that had not opened the database yet.
    pub early: u64,
    /// Steps acknowledged.
    pub acknowledged: u64,
    /// Steps that were found in the database without having been acknowledged.
    pub unheard: u64,
    /// Power cuts.
    pub cuts: u64,
    /// Power cuts that took anything from the disk.
    pub with_loss: u64,
    /// Processes whose last change on disk belonged to a checkpoint.
    pub in_checkpoints: u64,
    /// Files of logs that were used again.
    pub reused: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.kills += other.kills;
        self.early += other.early;
        self.acknowledged += other.acknowledged;
        self.unheard += other.unheard;
        self.cuts += other.cuts;
        self.with_loss += other.with_loss;
        self.in_checkpoints += other.in_checkpoints;
        self.reused += other.reused;
    }
}

impl Ledger {
    /// A process said that a step was committed.
    pub fn acknowledge(&mut self, writer: u32, step: u64, index: u64) {
        let writer = writer as usize;
        self.grow(writer + 1);
        self.index = self.index.max(index);
        let last = self.counts[writer];
        if step <= last {
            return; // a restarted node acknowledges a finished step again
        }
        if step > last + 1 {
            self.find_wrong(format!("writer {writer} does step {step} behind {last}"));
        }
        (self.counts[writer], self.most[writer]) = (step, step);
        self.tally.acknowledged += 1;
    }

    fn grow(&mut self, writers: usize) {
        let writers = writers.max(self.counts.len());
        self.counts.resize(writers, 0);
        self.most.resize(writers, 0);
        self.seen.resize(writers, 0);
    }

    /// Records an error that no kill explains.
    pub fn find_wrong(&mut self, what: String) {
        self.wrong.get_or_insert(what);
    }

    /// The newest acknowledged log index.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Counts a killed process; `record` has its disk operations.
    pub fn bury(&mut self, record: Option<&mut Record>) {
        self.tally.kills += 1;
        if let Some(record) = record {
            self.tally.in_checkpoints += u64::from(record.ended_in("checkpoint"));
            self.tally.reused += record.take_reused();
        }
    }

    /// Counts a power cut that took `lost` sectors and names.
    pub fn cut(&mut self, lost: u64) {
        self.tally.cuts += 1;
        self.tally.with_loss += u64::from(lost > 0);
    }

    /// Allows a power cut to have taken every commit since the last start.
    pub fn forgive(&mut self) {
        (self.counts, self.index) = (self.seen.clone(), self.seen_index);
    }

    /// Compares the ledger with the database's state, which must survive from now on.
    ///
    /// # Errors
    ///
    /// If an acknowledged step is missing, or a step that was never made is present.
    pub fn judge(&mut self, index: u64, counts: &[u64]) -> Result<(), String> {
        self.check()?;
        self.grow(counts.len());
        if index < self.index {
            return Err(format!(
                "transaction {} was acknowledged, {index} is the last",
                self.index
            ));
        }
        for (writer, (there, known)) in counts.iter().zip(&self.counts).enumerate() {
            if there < known {
                return Err(format!(
                    "writer {writer} was acknowledged step {known}, and {there} is the last there"
                ));
            }
        }
        for (writer, (there, most)) in counts.iter().zip(&self.most).enumerate() {
            if *there > most + 1 {
                return Err(format!("writer {writer} did step {most}, and {there} is there"));
            }
        }
        // Most steps that a power cut could have taken are still there.
        let unheard =
            counts.iter().zip(&self.most).map(|(there, most)| there.saturating_sub(*most));
        self.tally.unheard += unheard.sum::<u64>();
        (self.counts, self.index) = (counts.to_vec(), index);
        (self.seen, self.seen_index) = (self.counts.clone(), index);
        self.most = self.counts.clone();
        Ok(())
    }

    /// Checks that no error was recorded.
    ///
    /// # Errors
    ///
    /// The first recorded error.
    pub fn check(&self) -> Result<(), String> {
        self.wrong.clone().map_or(Ok(()), Err)
    }
}

/// Enters the acknowledged steps and the failures of a member's processes in the ledger.
pub fn observer(ledger: &Arc<Mutex<Ledger>>) -> Observer<Acknowledged> {
    let ledger = Arc::clone(ledger);
    Arc::new(move |report| match report {
        Report::Event(done) => lock(&ledger).acknowledge(done.writer, done.step, done.index),
        Report::Failed(what) => lock(&ledger).find_wrong(what.clone()),
        Report::Opened | Report::Answer(_) => {}
    })
}

/// Locks a ledger or a record; a thread that panicked left it whole.
pub fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worked() -> Ledger {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.judge(1, &[0, 0]), Ok(()));
        (1..=3).for_each(|step| ledger.acknowledge(1, step, 1 + step));
        ledger
    }

    #[test]
    fn a_step_that_was_not_acknowledged_may_be_there() {
        assert_eq!(worked().judge(4, &[0, 3]), Ok(()));
        assert_eq!(worked().judge(5, &[1, 3]), Ok(()));
        assert_eq!(worked().judge(6, &[1, 4]), Ok(()));
    }

    #[test]
    fn losses_and_inventions_are_found() {
        assert!(worked().judge(4, &[0, 2]).is_err());
        assert!(worked().judge(3, &[0, 3]).is_err());
        assert!(worked().judge(9, &[0, 5]).is_err());
        assert!(worked().judge(9, &[2, 3]).is_err());
    }

    #[test]
    fn inspected_data_is_never_forgiven() {
        let mut ledger = worked();
        ledger.forgive();
        assert_eq!(ledger.clone().judge(1, &[0, 0]), Ok(()));
        assert_eq!(ledger.judge(4, &[0, 3]), Ok(()));
        ledger.forgive();
        assert!(ledger.judge(3, &[0, 2]).is_err());
    }
}
