//! When the checkers inspect a process, and which of its state and messages they see.

use quorate_consensus::{Arbitration, EntryIndex, MessageBody, Role};
use quorate_replica::epoch::Epoch;
use quorate_replica::replica::{Output, PeerMessage};

use super::{Event, World};
use crate::node::Process;

fn is_vote(body: &MessageBody) -> bool {
    matches!(body, MessageBody::VoteAnswer { .. } | MessageBody::QualifiedAnswer { .. })
}

fn key_of(process: &Process) -> (u64, u64) {
    (process.stamp.epoch.counter, process.stamp.epoch.bits)
}

impl World {
    /// Shows the checker a process's messages where its state is not enough: in the step that ends
    /// it, and when a process with a disk votes. Such a vote counts once it is sent; until then the
    /// process may forget it.
    pub(super) fn hear(
        &mut self,
        slot: usize,
        outputs: &[Output],
        is_end: bool,
    ) -> Result<(), String> {
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        for output in outputs {
            if let Output::Send { to, message: PeerMessage::Core(message) } = output
                && (is_end || is_vote(&message.body))
            {
                let checker = self.checkers.entry(key_of(process)).or_default();
                checker.hear(process.identity, *to, message)?;
            }
        }
        Ok(())
    }

    /// An arbiter has stored this win. True if it is new.
    pub(crate) fn note_win(&mut self, epoch: Epoch, round: Arbitration) -> bool {
        self.checkers.entry((epoch.counter, epoch.bits)).or_default().won(round)
    }

    /// Lets the checker inspect the process's current state.
    pub(super) fn look(&mut self, slot: usize) -> Result<(), String> {
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let identity = process.identity;
        let applier = process.database.applier();
        let checker = self.checkers.entry(key_of(process)).or_default();
        // A node that waits for the state of a newer epoch still holds that of an older one.
        if process.replica.core().is_some() || process.stamp.epoch == Epoch::default() {
            checker.look_at_state(identity, applier.applied(), applier.state_hash())?;
        }
        let is_new = !process.was_ready && process.replica.status().ready;
        process.was_ready |= is_new;
        let leads = process.replica.core().is_some_and(|core| core.role() == Role::Leader);
        let began = leads && !std::mem::replace(&mut process.led, leads);
        process.led = leads;
        let core = process.replica.core();
        let joint = leads && core.is_some_and(|core| core.config().next.is_some());
        let changes = joint && !std::mem::replace(&mut process.was_joint, joint);
        process.was_joint = joint;
        if is_new {
            self.copies.is_ready(slot);
            self.note_bereft(slot, false);
            self.check_arrival(slot)?;
            self.report.rejoins += u64::from(self.lives[slot] > 1);
            self.note_formed();
        }
        let traps = (began || changes) && !self.calm;
        if traps && self.rng.chance(self.mix.trap) {
            let reach = if changes { 1 } else { *self.rng.pick(&[1, 6]) };
            let wait = self.rng.below(reach * self.mix.delay_ms + 1);
            self.after(wait, Event::Isolate { slot });
        }
        self.look_at_member_list(slot)?;
        self.count_elections(slot)?;
        let leader_commit = self.leader_commit(slot);
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        match process.replica.core() {
            Some(core) => {
                let checker = self.checkers.entry(key_of(process)).or_default();
                checker.look(core, leader_commit, process.keeping.is_some())
            }
            None => Ok(()),
        }
    }

    fn note_formed(&mut self) {
        let nodes = self.nodes.iter().take(self.mix.ranks.len());
        let all = nodes.into_iter().all(|p| p.as_ref().is_some_and(|p| p.was_ready));
        if all && !self.formed {
            (self.formed, self.formed_at) = (true, self.now);
        }
    }

    fn leader_commit(&self, slot: usize) -> Option<EntryIndex> {
        Some(self.leader_of(slot)?.replica.core()?.commit())
    }
}
