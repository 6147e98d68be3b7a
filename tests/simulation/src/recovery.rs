//! A majority of rank is lost for good, and an operator forms the cluster again from a survivor.
//!
//! In a share of the seeds enough nodes lose their memory at once, in the middle of the storm, to
//! leave no quorum. An operator recovers the cluster from one of them; the others, and the lost
//! ones once they are started again, meet the new epoch and join it. Sometimes a second survivor is
//! recovered apart from the first: its epoch never meets the other one, and ends when its nodes do.
//!
//! The guarantees of a new epoch:
//!
//! * A transaction that the survivor held stays for ever, whether or not it was known to be
//!   committed.
//! * A transaction that the survivor did not hold never reappears, regardless of any answer about
//!   it, and of any later action of nodes in another epoch.
//! * No acknowledged transaction that the survivor had applied is missing. Unless the recovery is
//!   forced, that holds for all nodes in the survivor's reach.
//! * Within an epoch everything holds that holds without a recovery (see `checker`).

use quorate_consensus::{Config, Identity};
use quorate_engine::Index;
use quorate_replica::admin::{AdminAnswer, AdminError, AdminRequest, Recovery};
use quorate_replica::epoch::Epoch;
use quorate_replica::position::Survey;
use quorate_replica::replica::Phase;

use crate::clients::look;
use crate::node::Process;
use crate::world::{Event, World};

/// How long operators wait before they ask again, ms.
const ASK_AGAIN_MS: u64 = 100;

/// After how many times they believe that the cluster can go on by itself.
const IN_VAIN_MAX: u32 = 50;

/// The state of the run's recoveries.
#[derive(Debug, Default)]
pub(crate) struct Recoveries {
    /// The epoch that counts: all nodes are in it at the end.
    epoch: Epoch,
    /// The slot of the survivor from which the cluster is to be formed again.
    survivor: Option<usize>,
    /// How often the survivor was found to have a quorum.
    in_vain: u32,
    /// The survivor's applied log index when it was asked.
    known: Index,
    /// The greatest one among the nodes that the survivor could ask.
    in_reach: Index,
    /// The node that was recovered apart from the others: its slot, and its epoch once it has one.
    apart: Option<(usize, Option<Epoch>)>,
}

impl Recoveries {
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The second operator gives up if the node dies before it has answered.
    pub(crate) fn crashed(&mut self, slot: usize) {
        self.apart.take_if(|apart| *apart == (slot, None));
    }

    /// Whether nothing of it is under way.
    pub(crate) fn are_over(&self) -> bool {
        self.survivor.is_none() && self.apart.is_none()
    }
}

impl World {
    /// Whether the process belongs to the epoch that counts, or to none that is over.
    pub(crate) fn is_current(&self, process: &Process) -> bool {
        process.stamp.epoch == self.recoveries.epoch
    }

    pub(crate) fn is_current_at(&self, slot: usize) -> bool {
        self.nodes[slot].as_ref().is_some_and(|process| self.is_current(process))
    }

    /// Enough nodes lose their memory that the others cannot go on.
    pub(crate) fn lose_majority(&mut self) {
        if self.calm {
            return;
        }
        let holds = |process: &Process| process.replica.phase() == Phase::Member;
        let members: Vec<(usize, Identity)> = (self.nodes.iter().enumerate())
            .filter_map(|(slot, process)| Some((slot, process.as_ref().filter(|p| holds(p))?)))
            .map(|(slot, process)| (slot, process.identity))
            .collect();
        let cores = self.nodes.iter().flatten().filter_map(|process| process.replica.core());
        let configs: Vec<Config> =
            cores.flat_map(|core| [core.config(), core.committed_config().1]).cloned().collect();
        let decide = |left: &[(usize, Identity)]| {
            let is_left = |who: Identity| left.iter().any(|(_, identity)| *identity == who);
            configs.iter().any(|config| config.is_quorum(is_left))
        };
        let mut survivors = members.clone();
        survivors.retain(|member| !decide(&[*member]));
        // A leaving node may give up after all, and then the others are no longer a quorum.
        let leaves = |process: &Process| process.replica.phase() == Phase::Stopping;
        let waits = !self.formed || self.nodes.iter().flatten().any(leaves);
        if waits || survivors.is_empty() || members.len() == 1 {
            return self.after(ASK_AGAIN_MS, Event::LoseMajority);
        }
        let survivor = *self.rng.pick(&survivors);
        let mut left = members;
        while decide(&left) {
            let at = self.rng.below(left.len() as u64) as usize;
            if left[at] == survivor {
                continue;
            }
            let (slot, identity) = left.remove(at);
            self.note(|| format!("{identity:?} is lost for good"));
            self.bury(slot);
            let wait = self.rng.between(100, 4_000);
            self.after(wait, Event::Restart { slot });
        }
        self.report.epochs.majorities_lost += 1;
        self.recoveries.survivor = Some(survivor.0);
        let wait = self.rng.between(1, 2_000);
        let wait = self.hurried(wait);
        self.after(wait, Event::Recover);
    }

    /// An operator forms the cluster again, once the survivor knows that it has to be.
    pub(crate) fn recover(&mut self) -> Result<(), String> {
        let Some(slot) = self.recoveries.survivor else { return Ok(()) };
        // A change of ranks that was under way can have made a quorum of the remaining nodes.
        let goes_on = self.recoveries.in_vain > IN_VAIN_MAX;
        // A node leaves, or restarts without its state, only if the others do not need it.
        let stays = |process: &&Process| process.replica.phase() == Phase::Member;
        let Some(process) = self.nodes[slot].as_ref().filter(|one| !goes_on && stays(one)) else {
            self.note(|| "nothing has to be recovered".to_string());
            self.recoveries.survivor = None;
            return Ok(());
        };
        let is_paused = process.paused_until > self.now;
        if is_paused || process.replica.status().quorum {
            self.recoveries.in_vain += u32::from(!is_paused);
            self.after(ASK_AGAIN_MS, Event::Recover);
            return Ok(());
        }
        self.note_survivor(slot)?;
        self.history.lists.begin_anew();
        // Only a forced recovery begins beside nodes that have more, and so tests their return.
        if self.now.is_multiple_of(2) {
            self.recoveries.in_reach = Index(0);
            return self.ask_as(slot, AdminRequest::Recover, true);
        }
        let answers = |other: &usize| {
            self.nodes[*other].as_ref().is_some_and(|it| it.paused_until <= self.now)
                && !self.network.is_walled(slot, *other)
                && !self.network.is_walled(*other, slot)
        };
        let in_reach: Vec<usize> = (0..self.nodes.len()).filter(answers).collect();
        self.ask_to_recover(slot, &in_reach)
    }

    /// Uses `recover` on this node, which first gets the positions of the nodes that are `asked`.
    pub(crate) fn ask_to_recover(&mut self, slot: usize, asked: &[usize]) -> Result<(), String> {
        let others = asked.iter().filter_map(|other| self.nodes[*other].as_ref());
        let own = self.nodes[slot].as_ref().map(|process| process.identity.node);
        let others = others.filter(|other| Some(other.identity.node) != own);
        let members =
            others.clone().filter(|it| self.is_current(it) && it.replica.core().is_some());
        self.recoveries.in_reach = members.map(|it| it.replica.applied()).max().unwrap_or_default();
        let positions = others.map(|other| other.replica.position()).collect();
        if let Some(process) = &mut self.nodes[slot] {
            process.replica.note_survey(Survey { positions, starting: Vec::new() });
        }
        self.ask(slot, AdminRequest::Recover)
    }

    /// This node is about to be asked for `recover`. Judges the history until now.
    pub(crate) fn note_survivor(&mut self, slot: usize) -> Result<(), String> {
        let process = self.nodes[slot].as_ref().ok_or("a dead node is to recover")?;
        self.recoveries.known = process.replica.applied();
        self.judge_lists(false)
    }

    /// The operator is answered.
    pub(crate) fn recovery_answered(
        &mut self,
        slot: usize,
        answer: &AdminAnswer,
    ) -> Result<(), String> {
        let is_apart = self.recoveries.apart.is_some();
        let recovery = match answer {
            AdminAnswer::Recovered(recovery) => recovery,
            AdminAnswer::Refused(AdminError::StillQuorum) if !is_apart => {
                self.recoveries.in_vain += 1;
                self.after(ASK_AGAIN_MS, Event::Recover);
                return Ok(());
            }
            // Long jobs have kept the engine for longer than the request waits.
            AdminAnswer::Refused(AdminError::Busy) if !is_apart => {
                self.after(ASK_AGAIN_MS, Event::Recover);
                return Ok(());
            }
            // A node in reach has a quorum or a newer log.
            AdminAnswer::Refused(AdminError::Invalid { .. }) if !is_apart => {
                let end = |slot: usize| {
                    let (last, last_term) = self.nodes[slot].as_ref()?.replica.core()?.last();
                    self.is_current_at(slot).then_some(((last_term, last), slot))
                };
                let newest = (0..self.nodes.len()).filter_map(end).max();
                self.recoveries.survivor = Some(newest.map_or(slot, |(_, slot)| slot));
                self.after(ASK_AGAIN_MS, Event::Recover);
                return Ok(());
            }
            AdminAnswer::Refused(_) if is_apart => {
                self.recoveries.apart = None;
                return Ok(());
            }
            other => return Err(format!("no recovery: {other:?}")),
        };
        if is_apart {
            self.report.epochs.recovered_apart += 1;
            self.recoveries.apart = Some((slot, Some(recovery.epoch)));
            let wait = self.rng.between(300, 2_500);
            self.after(wait, Event::EndApart);
            return Ok(());
        }
        self.begin_epoch(slot, recovery)?;
        self.recover_apart()
    }

    /// The survivor in this slot has begun the epoch that counts from now on.
    pub(crate) fn begin_epoch(&mut self, slot: usize, recovery: &Recovery) -> Result<(), String> {
        let known = self.recoveries.known;
        if recovery.survivor_index < known || recovery.index <= recovery.survivor_index {
            return Err(format!("{recovery:?} of a node that had applied {known:?}"));
        }
        let in_reach = self.recoveries.in_reach;
        if recovery.survivor_index < in_reach {
            return Err(format!("{recovery:?} beside a node that had applied {in_reach:?}"));
        }
        let process = self.nodes[slot].as_mut().ok_or("a dead node answered")?;
        let held = look(&mut process.connection)?;
        let (lost, revived) = self.history.recovered(known, &held)?;
        self.report.epochs.recoveries += 1;
        self.report.epochs.lost_with_majority += lost;
        self.report.epochs.kept_by_survivor += revived;
        self.waits.forget_told();
        self.operators.recovered();
        self.recoveries.epoch = recovery.epoch;
        self.recoveries.survivor = None;
        Ok(())
    }

    /// A second operator, unaware of the first, forms the cluster again from another survivor.
    fn recover_apart(&mut self) -> Result<(), String> {
        let is_other = |slot: &usize| {
            let process = self.nodes[*slot].as_ref();
            process.is_some_and(|process| {
                let status = process.replica.status();
                !self.is_current(process)
                    && process.paused_until <= self.now
                    && process.replica.phase() == Phase::Member
                    && !status.quorum
            })
        };
        let others: Vec<usize> = (0..self.nodes.len()).filter(is_other).collect();
        if others.is_empty() || self.rng.below(4) == 0 {
            return Ok(());
        }
        let other = *self.rng.pick(&others);
        self.recoveries.apart = Some((other, None));
        self.ask_as(other, AdminRequest::Recover, true)
    }

    /// The nodes of the epoch apart end, and are started again without their state.
    pub(crate) fn end_apart(&mut self) {
        let Some((_, Some(epoch))) = self.recoveries.apart.take() else { return };
        self.note(|| format!("epoch {epoch} ends"));
        for slot in 0..self.nodes.len() {
            if self.nodes[slot].as_ref().is_some_and(|process| process.stamp.epoch == epoch) {
                self.bury(slot);
                let wait = self.rng.between(1, 500);
                self.after(wait, Event::Restart { slot });
            }
        }
    }
}
