//! Disks that take their time or hang, a single link that stays down, and the count of elections
//! that these must not cause.

use quorate_consensus::{Role, Term};

use crate::faults::SILENCE_MS;
use crate::world::{Event, World};

/// In liveness mode the core may go through this many terms in a row without a leader.
const LEADERLESS_TERMS_MAX: u64 = 6;

/// A leader of the core may be deposed this often without an operator's request or a partition: by
/// a node outside of the core that had begun its campaign before.
const DEPOSED_MAX: u64 = 1;

/// The elections that the core has seen in liveness mode.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// The newest term in which a node of the core knew a leader, and whether that is of the core.
    led: Option<(Term, bool)>,
    /// How often a leader of the core was replaced.
    deposed: u64,
    /// Operators' requests and partitions, each of which may move the lead on purpose.
    pub(crate) excuses: u64,
}

impl World {
    /// How long the next store of this process takes. A term or vote takes two syncs.
    pub(crate) fn store_ms(&mut self, slot: usize, has_vote: bool) -> u64 {
        let slow_ms = if self.formed && !self.calm { self.mix.slow_sync_ms } else { 0 };
        self.report.disks.slow_syncs += u64::from(slow_ms > 0);
        let slow_ms = slow_ms + self.gray.slow_disk_ms(slot);
        let syncs = 1 + u64::from(has_vote);
        let time_ms = self.rng.below(self.mix.sync_ms + 1) + slow_ms * syncs;
        if let Some(process) = self.nodes[slot].as_mut().filter(|_| self.mix.is_sync) {
            process.replica.note_syncs(syncs, time_ms * 1_000);
        }
        time_ms
    }

    /// Whether the disk of this process gives no answer now.
    pub(crate) fn hangs(&self, slot: usize) -> bool {
        if self.gray.only_sound_disk.is_some_and(|sound| sound != slot) {
            return true;
        }
        let may_hang = !self.calm || self.is_on_trial();
        may_hang && self.now < self.machines[self.node_of(slot)].hangs_until
    }

    /// One disk hangs for a while or until the storm is over, or all disks hang for a while.
    pub(crate) fn hang(&mut self) {
        let Some(slot) = self.victim().filter(|_| self.formed) else { return };
        let (length, is_all) = (self.rng.between(50, 3_000), self.rng.below(4) == 0);
        let is_endless = !is_all && self.rng.below(4) == 0;
        let until = if is_endless { u64::MAX } else { self.now + length };
        for node in 0..self.machines.len() {
            if (is_all || node == self.node_of(slot)) && !self.in_core(node) {
                self.note(|| format!("the disk of {node} hangs until {until}"));
                self.machines[node].hangs_until = until;
                self.report.disks.hangs += 1;
            }
        }
    }

    /// Nothing passes between two nodes, for long enough that a third one may take the lead.
    pub(crate) fn break_one_link(&mut self) {
        let Some(a) = self.victim() else { return };
        let mut links = self.network.all();
        links.retain(|(one, other)| [*one, *other].contains(&a));
        if links.is_empty() {
            return;
        }
        let (a, b) = *self.rng.pick(&links);
        self.note(|| format!("the link {a}-{b} is down"));
        self.report.lone_links += 1;
        self.network.wall(a, b);
        self.network.wall(b, a);
        self.break_link_within(a, b, SILENCE_MS);
        let wait = self.rng.between(1_000, 6_000);
        self.after(wait, Event::HealNode { slot: a });
    }

    /// In liveness mode the core must elect a leader in a few terms, and keep a leader of its own.
    pub(crate) fn count_elections(&mut self, slot: usize) -> Result<(), String> {
        if !self.formed || self.calm || !self.in_core(slot) {
            return Ok(());
        }
        let Some(core) = self.nodes[slot].as_ref().and_then(|it| it.replica.core()) else {
            return Ok(());
        };
        let (term, before) = (core.term(), self.elections.led);
        if before.is_some_and(|(led, _)| term <= led) {
            return Ok(());
        }
        let Some(leader) = core.leader() else {
            // Outside of the core, leaders come and go faster than the core hears of them.
            let failed = before.map_or(0, |(led, _)| term.0 - led.0);
            if core.role() == Role::Candidate && failed > LEADERLESS_TERMS_MAX {
                return Err(format!("{failed} terms without a leader: {}", self.describe()));
            }
            return Ok(());
        };
        let is_of_core = self.in_core(leader.node.0 as usize);
        let elections = &mut self.elections;
        elections.led = Some((term, is_of_core));
        elections.deposed += u64::from(before.is_some_and(|(_, was_of_core)| was_of_core));
        self.report.core_elections += u64::from(before.is_some());
        let (deposed, allowed) = (elections.deposed, DEPOSED_MAX + elections.excuses);
        if deposed > allowed {
            return Err(format!("{deposed} sound leaders were deposed: {}", self.describe()));
        }
        Ok(())
    }
}
