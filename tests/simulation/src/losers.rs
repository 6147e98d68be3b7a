//! A loser must see the winning commit. A client that is told of a conflict could retry at once, so
//! its node's state must by then make the same submission lose. Otherwise the retry would be in
//! vain.

use std::collections::BTreeMap;

use quorate_consensus::Term;
use quorate_engine::{Submission, Tail, TransactionId};

use crate::node::Process;
use crate::upgrades::Release;
use crate::world::World;

/// A batch of calls that lost this often may have a reservation: other transactions lose to the
/// reservation, and there is no winning commit to see.
const UNRESERVED_LOSSES: u64 = 5;

/// The unanswered submissions of one process's clients.
#[derive(Default)]
pub(crate) struct Submitted(BTreeMap<TransactionId, Asked>);

struct Asked {
    submission: Submission,
    term: Option<Term>,
    /// When its time is over, by the clock of its node.
    deadline: u64,
}

impl World {
    /// A client submits something.
    pub(crate) fn note_submission(&mut self, slot: usize, submission: &Submission) {
        let limit_ms = self.mix.commit_limit_ms;
        let now = self.now;
        let Some(process) = &mut self.nodes[slot] else { return };
        let term = process.replica.core().map(|core| core.term());
        let deadline = process.clock.local(now) + limit_ms;
        let asked = Asked { submission: submission.clone(), term, deadline };
        process.submitted.0.insert(submission.id, asked);
    }

    /// It was answered. `has_lost`: as a conflict.
    ///
    /// # Errors
    /// The node's state does not show why the transaction lost.
    pub(crate) fn check_loser(
        &mut self,
        slot: usize,
        id: TransactionId,
        has_lost: bool,
    ) -> Result<(), String> {
        let now = self.now;
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let Some(asked) = process.submitted.0.remove(&id).filter(|_| has_lost) else {
            return Ok(());
        };
        // The answer need not wait if the term has changed or the node cannot commit now.
        let term = process.replica.core().map(|core| core.term());
        let is_able = process.replica.status().quorum && process.clock.local(now) < asked.deadline;
        if term.is_none() || term != asked.term || !is_able {
            return Ok(());
        }
        let applier = process.database.applier();
        // A window that a leader abandons before a handover never reaches any log.
        let is_sure = |leader: &Process| {
            leader.replica.abandoned_windows() == 0
                && leader.replica.counters().batches_lost < UNRESERVED_LOSSES
        };
        // The first release is not told which commit has won.
        if self.oldest_release() == Release::First || !self.leader_of(slot).is_some_and(is_sure) {
            return Ok(());
        }
        self.report.losers_seen += 1;
        match applier.certify(&Tail::new(applier.applied().next()), &asked.submission) {
            Ok(_) => Err(format!("{id:?} was told that it lost before node {slot} shows why")),
            Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Options, run};

    mod slow {
        use super::*;

        /// The cluster was recovered apart from its old members, and both have a leader in term 18.
        /// One has made reservations, the other has not.
        #[test]
        fn a_leader_of_another_epoch_says_nothing_about_reservations() {
            let (report, failure) = run(93_001_118, &Options::default());
            assert!(failure.is_none(), "{}", failure.unwrap());
            assert!(report.losers_seen > 0);
        }
    }
}
