//! Linearizable readers, and queries for outcomes: their answers are checked against all earlier
//! answers.
//!
//! * A linearizable reader must see every commit that any node acknowledged before the reader came.
//!   So must a current reader that has found no lease.
//! * An outcome is final: a transaction reported as not committed must never appear on any node,
//!   and one reported as committed must be there at the end.

use std::collections::BTreeMap;

use quorate_engine::{Index, Outcome, TransactionId};
use quorate_kit::Random;
use quorate_replica::error::OutcomeError;
use quorate_replica::fresh::{FreshError, Freshness};
use quorate_replica::replica::{Input, Output};

use crate::clients::{Fate, History};

/// How long readers and questions wait, ms.
const LIMIT_MS: u64 = 500;

/// All readers and queries of a run.
#[derive(Default)]
pub(crate) struct Waits {
    /// The newest log index that was acknowledged anywhere.
    newest: Index,
    tokens: u64,
    /// The newest acknowledged log index when each reader came, by its token.
    readers: BTreeMap<u64, Index>,
    /// The queried transaction, by the id of the query.
    questions: BTreeMap<TransactionId, TransactionId>,
    /// The reported outcome of each transaction.
    told: BTreeMap<TransactionId, Outcome>,
}

impl Waits {
    /// A commit was acknowledged.
    pub(crate) fn acknowledged(&mut self, index: Index) {
        self.newest = self.newest.max(index);
    }

    /// The newest log index that was acknowledged anywhere.
    pub(crate) fn newest(&self) -> Index {
        self.newest
    }

    /// A reader comes.
    pub(crate) fn read(&mut self) -> Input {
        self.add_reader(Freshness::Linearizable, self.newest)
    }

    /// A current reader finds no lease, after commits up to `reported` were reported in any way.
    pub(crate) fn read_current(&mut self, reported: Index) -> Input {
        self.add_reader(Freshness::Current, self.newest.max(reported))
    }

    fn add_reader(&mut self, freshness: Freshness, floor: Index) -> Input {
        self.tokens += 1;
        self.readers.insert(self.tokens, floor);
        Input::Fresh { token: self.tokens, freshness, limit_ms: LIMIT_MS }
    }

    /// A client asks for the outcome of a past transaction. `id` is the query's own id.
    pub(crate) fn ask(
        &mut self,
        rng: &mut Random,
        history: &History,
        id: TransactionId,
    ) -> Option<Input> {
        let wanted = history.any_transaction(rng)?;
        self.questions.insert(id, wanted);
        Some(Input::Outcome { id, wanted, limit_ms: LIMIT_MS })
    }

    /// A reader was answered.
    ///
    /// # Errors
    /// The reader would miss a commit that was acknowledged before it came.
    pub(crate) fn read_answered(
        &mut self,
        token: u64,
        result: &Result<Index, FreshError>,
    ) -> Result<(), String> {
        let floor = self.readers.remove(&token);
        let floor = floor.ok_or(format!("reader {token} was answered and did not wait"))?;
        match result {
            Ok(visible) if *visible < floor => {
                Err(format!("a fresh read begins at {visible:?}, after {floor:?} was acknowledged"))
            }
            _ => Ok(()),
        }
    }

    /// A question was answered.
    ///
    /// # Errors
    /// Another answer was given before, or it says nothing.
    pub(crate) fn outcome_answered(
        &mut self,
        id: TransactionId,
        result: &Result<Outcome, OutcomeError>,
    ) -> Result<(), String> {
        let wanted = self.questions.remove(&id).ok_or(format!("{id:?} was never asked"))?;
        let outcome = match result {
            Err(_) | Ok(Outcome::Forgotten) => return Ok(()),
            Ok(Outcome::Unknown) => return Err(format!("an answer for {wanted:?} says nothing")),
            Ok(outcome) => *outcome,
        };
        match self.told.insert(wanted, outcome) {
            Some(before) if before != outcome => {
                Err(format!("{wanted:?} was {before:?}, and is {outcome:?} now"))
            }
            _ => Ok(()),
        }
    }

    /// The cluster was formed again: outcomes are final within an epoch.
    pub(crate) fn forget_told(&mut self) {
        self.told.clear();
    }

    /// A question or a reader was answered in an epoch that is over, or apart.
    pub(crate) fn answered_aside(&mut self, answer: &Output) {
        match answer {
            Output::Fresh { token, .. } => drop(self.readers.remove(token)),
            Output::Outcome { id, .. } => drop(self.questions.remove(id)),
            _ => {}
        }
    }

    /// Adds the reported outcomes to the history that is checked at the end.
    ///
    /// # Errors
    /// An outcome contradicts the answer to the transaction's own caller.
    pub(crate) fn settle(&self, history: &mut History) -> Result<(), String> {
        for (id, outcome) in &self.told {
            if let Some(held) = history.decided(*id) {
                if held != matches!(outcome, Outcome::Committed(_)) {
                    return Err(format!("{id:?} of an epoch before is {outcome:?}, held: {held}"));
                }
                continue;
            }
            let (committed, contradiction) = match outcome {
                Outcome::Committed(index) => {
                    (Some(*index), history.fate(*id) == Some(&Fate::Refused))
                }
                _ => (None, matches!(history.fate(*id), Some(Fate::Acknowledged(_)))),
            };
            if contradiction {
                let fate = history.fate(*id);
                return Err(format!(
                    "{id:?} was told to be {outcome:?}, its caller heard {fate:?}"
                ));
            }
            history.settled(*id, committed);
        }
        Ok(())
    }
}
