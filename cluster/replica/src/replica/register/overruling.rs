//! `recover` on a node with an arbiter. The other node may be going on alone, or may start later
//! and claim. So the survivor takes the register first:
//!
//! 1. It marks the record as *asked*. A node that works clears the mark at its next read, and
//!    `recover` is refused.
//! 2. If the mark stays, it swaps the record for one of the new epoch, and begins that epoch.
//!
//! A node of the old epoch can claim nothing then. One that was alone stops when it reads the
//! record, and reads it after a restart before it commits.

use quorate_consensus::Ticks;
use quorate_planted::plant;

use super::super::{Replica, Stage};
use super::{Found, READ_EVERY_MS, Record};
use crate::admin::{AdminAnswer, AdminError};
use crate::epoch::Epoch;

/// How long a working node has to clear the mark, ms.
const OBJECTION_MS: Ticks = 3 * READ_EVERY_MS;

/// When the survivor gives up on a register that does not take its writes, ms.
const LIMIT_MS: Ticks = 4 * OBJECTION_MS;

/// An operator's `recover` that waits for the arbiter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overruling {
    token: u64,
    random: u64,
    give_up_at: Ticks,
    step: Step,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Mark,
    Wait { marked: Record, until: Ticks },
    Take(Epoch),
}

impl Replica {
    /// Answers an operator's `recover`, now or once the arbiter has.
    pub(in super::super) fn begin_recovery(&mut self, token: u64, random: u64) {
        if self.node.register.is_overruling() {
            return self.node.admin_refused(token, AdminError::Busy);
        }
        if let Err(error) = self.check_recovery() {
            return self.node.admin_refused(token, error);
        }
        let has_arbiter = self.node.register.is_set;
        plant!(self.node.settings, RecoveryBypassesArbiter, has_arbiter = false);
        if !has_arbiter {
            return self.answer_recovery(token, self.next_epoch(random));
        }
        let give_up_at = self.node.now + LIMIT_MS;
        self.node.register.forget();
        self.node.register.overruling =
            Some(Overruling { token, random, give_up_at, step: Step::Mark });
    }

    /// Takes the next step of a `recover` that waits, if there is one.
    pub(in super::super) fn attend_recovery(&mut self) {
        let Some(overruling) = self.node.register.overruling.take() else { return };
        match self.next_step(overruling) {
            Ok(Some(step)) => {
                self.node.register.overruling = Some(Overruling { step, ..overruling });
            }
            Ok(None) => {}
            Err(error) => self.node.admin_refused(overruling.token, error),
        }
    }

    /// The step that the request has reached; `None` once it is answered.
    fn next_step(&mut self, overruling: Overruling) -> Result<Option<Step>, AdminError> {
        let Overruling { token, random, give_up_at, step } = overruling;
        let cluster_id = match &self.stage {
            Stage::Member(member) => member.genesis().cluster_id,
            Stage::Ended => return Err(AdminError::Stopped),
            Stage::Blank(_) | Stage::Joining(_) => return Err(AdminError::NotMember),
        };
        let (now, register) = (self.node.now, &self.node.register);
        if let Some(why) = &register.failure {
            return Err(without_arbiter(why));
        }
        if now >= give_up_at || !register.is_set {
            return Err(without_arbiter("it did not accept this node's record"));
        }
        let (Found::Own(record) | Found::Later(record), true) =
            (register.found, register.is_idle(now))
        else {
            return Ok(Some(step));
        };
        Ok(match step {
            Step::Mark if record.is_asked => {
                Some(Step::Wait { marked: record, until: now + OBJECTION_MS })
            }
            Step::Mark => {
                self.node.ask_arbiter(cluster_id, Some(Record { is_asked: true, ..record }));
                Some(step)
            }
            Step::Wait { marked, until } if record == marked && now < until => Some(step),
            Step::Wait { marked, .. } if record == marked => {
                self.check_recovery()?;
                let epoch = self.next_epoch(random);
                let new = Record::new(cluster_id, epoch, self.node.register.fresh_identity());
                self.node.ask_arbiter(cluster_id, Some(new));
                Some(Step::Take(epoch))
            }
            // The other node stops for this record, so nothing that passes may end the request.
            Step::Take(_) if self.node.applier.is_lent() => Some(step),
            Step::Take(epoch) if record.epoch == epoch => {
                self.check_recovery()?;
                self.answer_recovery(token, epoch);
                None
            }
            Step::Wait { .. } | Step::Take(_) => return Err(other_node_works()),
        })
    }

    fn answer_recovery(&mut self, token: u64, epoch: Epoch) {
        let answer = self.recover(epoch).map_or_else(AdminAnswer::Refused, AdminAnswer::Recovered);
        self.node.admin_answer(token, answer);
    }
}

fn without_arbiter(why: &str) -> AdminError {
    let what = format!(
        "cannot recover: the arbiter is unavailable ({why}), and the other node may still be \
         committing. Start the arbiter, then retry. If it is permanently lost, see \
         docs/operating/pairs.md"
    );
    AdminError::Invalid { what }
}

fn other_node_works() -> AdminError {
    let what = "cannot recover: the other node is running and has answered through the arbiter. \
                Repair the network between the two nodes, so that this node can catch up";
    AdminError::Invalid { what: what.to_owned() }
}
