//! `recover` on a node with an arbiter. The other node may be going on alone, or may start later
//! and claim. So the survivor takes the register first:
//!
//! 1. It marks the record as *asked*. A node that works clears the mark at its next read, and
//!    `recover` is refused.
//! 2. If the mark stays, it swaps the record for one of the new epoch, and begins that epoch.
//!
//! A node of the old epoch can claim nothing then. One that was alone stops when it reads the
//! record, and reads it after a restart before it commits.
//!
//! A forced `recover` skips the first step, and the second too if the arbiter is unavailable.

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

/// An operator's `recover` that waits for the arbiter, or for a job to return the engine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overruling {
    token: u64,
    random: u64,
    is_forced: bool,
    give_up_at: Ticks,
    step: Step,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Mark,
    Wait {
        marked: Record,
        until: Ticks,
    },
    Take(Epoch),
    /// Begin the epoch without the arbiter.
    Begin,
}

impl Replica {
    /// Answers an operator's `recover`, now or once the arbiter has.
    pub(in super::super) fn begin_recovery(&mut self, token: u64, random: u64, is_forced: bool) {
        if self.node.register.is_overruling() {
            return self.node.admin_refused(token, AdminError::Busy);
        }
        if let Err(error) = self.check_recovery(is_forced) {
            return self.node.admin_refused(token, error);
        }
        let has_arbiter = self.node.register.is_set;
        plant!(self.node.settings, RecoveryBypassesArbiter, has_arbiter = false);
        let step = if has_arbiter { Step::Mark } else { Step::Begin };
        if has_arbiter {
            self.node.register.forget();
        }
        let give_up_at = self.node.now + LIMIT_MS;
        self.node.register.overruling =
            Some(Overruling { token, random, is_forced, give_up_at, step });
        self.attend_recovery();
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
        let Overruling { token, random, is_forced, give_up_at, step } = overruling;
        let cluster_id = match &self.stage {
            Stage::Member(member) => member.genesis().cluster_id,
            Stage::Ended => return Err(AdminError::Stopped),
            Stage::Blank(_) | Stage::Joining(_) => return Err(AdminError::NotMember),
        };
        let (now, register) = (self.node.now, &self.node.register);
        let is_over = now >= give_up_at || !register.is_set;
        let trouble = register.failure.as_deref();
        let trouble = trouble.or(is_over.then_some("it did not accept this node's record"));
        if matches!(step, Step::Begin) || is_forced && trouble.is_some() {
            return self.begin_without_arbiter(overruling);
        }
        if let Some(why) = trouble {
            return Err(without_arbiter(why));
        }
        let (Found::Own(record) | Found::Later(record), true) =
            (register.found, register.is_idle(now))
        else {
            return Ok(Some(step));
        };
        Ok(match step {
            // Once the register is taken the other node stops, so nothing that passes may end the
            // request.
            _ if self.node.applier.is_lent() => Some(step),
            Step::Take(epoch) if record.epoch == epoch => {
                self.check_recovery(is_forced)?;
                self.answer_recovery(token, epoch);
                None
            }
            Step::Mark if !is_forced && record.is_asked => {
                Some(Step::Wait { marked: record, until: now + OBJECTION_MS })
            }
            Step::Mark if !is_forced => {
                self.node.ask_arbiter(cluster_id, Some(Record { is_asked: true, ..record }));
                Some(step)
            }
            Step::Wait { marked, .. } if record != marked => return Err(other_node_works()),
            Step::Wait { until, .. } if now < until => Some(step),
            Step::Take(_) if !is_forced => return Err(other_node_works()),
            _ => {
                self.check_recovery(is_forced)?;
                let epoch = self.next_epoch(random);
                let new = Record::new(cluster_id, epoch, self.node.register.fresh_identity());
                self.node.ask_arbiter(cluster_id, Some(new));
                Some(Step::Take(epoch))
            }
        })
    }

    fn begin_without_arbiter(&mut self, request: Overruling) -> Result<Option<Step>, AdminError> {
        self.check_recovery(request.is_forced)?;
        if self.node.applier.is_lent() {
            let has_time = self.node.now < request.give_up_at;
            return if has_time { Ok(Some(Step::Begin)) } else { Err(AdminError::Busy) };
        }
        self.answer_recovery(request.token, self.next_epoch(request.random));
        Ok(None)
    }

    fn answer_recovery(&mut self, token: u64, epoch: Epoch) {
        let answer = self.recover(epoch).map_or_else(AdminAnswer::Refused, AdminAnswer::Recovered);
        self.node.admin_answer(token, answer);
    }
}

fn without_arbiter(why: &str) -> AdminError {
    let what = format!(
        "the arbiter is unavailable ({why}), so the other node may still be committing, and \
         recovery would lose those commits. Start the arbiter, then retry"
    );
    AdminError::Invalid { what }
}

fn other_node_works() -> AdminError {
    let what = "the other node is running and has answered through the arbiter, so recovery would \
                lose the commits that it made by itself. Repair the network between the two nodes, \
                so that this node can catch up";
    AdminError::Invalid { what: what.to_owned() }
}
