//! Gray failures: a machine that is only half broken.
//!
//! They strike in the storm. Afterwards a share of the seeds meets one of them by itself, under
//! load, and must commit *while it lasts*. A pair meets them in its own trials.

use std::collections::BTreeMap;

use quorate_consensus::{Core, NodeId, Role};
use quorate_replica::replica::{Channel, Phase};

use crate::faults::SILENCE_MS;
use crate::network::{Path, Segment};
use crate::node::Process;
use crate::rng::seeded;
use crate::world::{Event, World};

/// One in this many seeds has the trial.
const ONE_IN: u64 = 4;

/// A peer counts as stalled after this long at most, with disks that are not slow, ms.
pub(crate) const STALL_MS: u64 = 2_000;

/// The time until the sound nodes commit, beyond [`STALL_MS`]: an election, and leases, ms.
const ELECTION_MS: u64 = 2_000;

/// How late the bytes to a slow machine arrive, ms.
pub(crate) const LATE_MS: u64 = 800;

/// A slow entry arrives in this many pieces, one in each interval. That is longer than a stall.
const SLOW_PIECES: u64 = 30;
const SLOW_INTERVAL_MS: u64 = 100;

/// What is wrong with a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gray {
    /// It receives nothing, also from its arbiter.
    Deaf,
    /// It sends nothing, also to its arbiter.
    Mute,
    /// Its links carry heartbeats, and no entries.
    SmallPackets,
    /// The same, and they break and come back again and again.
    Flapping,
    /// All bytes reach it late.
    Late,
}

impl Gray {
    pub(crate) const ALL: [Self; 5] =
        [Self::Deaf, Self::Mute, Self::SmallPackets, Self::Flapping, Self::Late];
}

/// The gray failures that last.
#[derive(Debug, Default)]
pub(crate) struct GrayLinks {
    /// By slot.
    broken: BTreeMap<usize, Gray>,
    /// The streams that have met a large packet, with all bytes from there on.
    stuck: BTreeMap<Path, Vec<u8>>,
    /// The slot whose next entry arrives slowly.
    slow_sender: Option<usize>,
}

impl GrayLinks {
    pub(crate) fn is(&self, slot: usize, gray: Gray) -> bool {
        self.broken.get(&slot) == Some(&gray)
    }

    pub(crate) fn drops_large_packets(&self, a: usize, b: usize) -> bool {
        [a, b].iter().any(|it| self.is(*it, Gray::SmallPackets) || self.is(*it, Gray::Flapping))
    }

    pub(crate) fn lateness_ms(&self, to: usize) -> u64 {
        if self.is(to, Gray::Late) { LATE_MS } else { 0 }
    }

    pub(crate) fn slow_down_next_entry(&mut self, from: usize) {
        self.slow_sender = Some(from);
    }
}

impl World {
    /// One machine is half broken for a while.
    pub(crate) fn half_break_someone(&mut self) {
        let Some(slot) = self.victim() else { return };
        let gray = *self.rng.pick(&Gray::ALL);
        self.half_break(slot, gray);
        let wait = self.rng.between(300, 4_000);
        self.after(wait, Event::HealNode { slot });
    }

    /// The failure lasts until the network is healed.
    pub(crate) fn half_break(&mut self, slot: usize, gray: Gray) {
        self.note(|| format!("node {slot} is half broken: {gray:?}"));
        self.report.gray_failures += 1;
        self.gray.broken.insert(slot, gray);
        for peer in (0..self.nodes.len()).filter(|peer| *peer != slot) {
            match gray {
                Gray::Deaf => self.network.wall(peer, slot),
                Gray::Mute => self.network.wall(slot, peer),
                Gray::SmallPackets | Gray::Flapping | Gray::Late => continue,
            }
            self.break_link_within(slot, peer, 4 * SILENCE_MS);
        }
        self.after(SILENCE_MS, Event::Flap { slot });
    }

    pub(crate) fn flap(&mut self, slot: usize) {
        if self.gray.is(slot, Gray::Flapping) {
            (0..self.nodes.len()).for_each(|peer| self.break_link(slot, peer, 3));
            self.after(SILENCE_MS, Event::Flap { slot });
        }
    }

    /// Ends the failures of one machine or of all. The bytes that were stuck go on.
    pub(crate) fn heal_gray(&mut self, around: Option<usize>) {
        self.gray.broken.retain(|slot, _| around.is_some_and(|healed| healed != *slot));
        for (path, bytes) in std::mem::take(&mut self.gray.stuck) {
            let (link, from, _) = path;
            let Some(to) = self.network.other_end(link, from) else { continue };
            if self.gray.drops_large_packets(from, to) {
                self.gray.stuck.insert(path, bytes);
            } else {
                self.put(path, Segment { bytes, tainted: false }, 1);
            }
        }
    }

    /// Takes a frame that a gray link holds up, or else gives it back. Only control frames are
    /// small.
    pub(crate) fn hold_up(&mut self, path: Path, to: usize, frame: Vec<u8>) -> Option<Vec<u8>> {
        let (_, from, channel) = path;
        if channel == Channel::Control || !self.gray.drops_large_packets(from, to) {
            return Some(frame);
        }
        if !self.mix.harsh {
            self.gray.stuck.entry(path).or_default().extend(frame);
        }
        None
    }

    /// Takes a frame with entries if it is to arrive slowly, or else gives it back.
    pub(crate) fn trickle(&mut self, path: Path, frame: Vec<u8>) -> Option<Vec<u8>> {
        if self.gray.slow_sender.take_if(|sender| *sender == path.1).is_none() {
            return Some(frame);
        }
        let end_of = |piece: u64| frame.len() * piece as usize / SLOW_PIECES as usize;
        for piece in 0..SLOW_PIECES {
            let bytes = frame[end_of(piece)..end_of(piece + 1)].to_vec();
            self.put(path, Segment { bytes, tainted: false }, piece * SLOW_INTERVAL_MS);
        }
        None
    }

    /// One machine is half broken, if the seed says so and the others are a quorum.
    ///
    /// # Errors
    /// They commit nothing meanwhile, or their leader does not name a stalled node.
    pub(crate) fn try_gray(&mut self, seed: u64) -> Result<(), String> {
        let mut rng = seeded(seed.rotate_left(28));
        let is_doubled = self.nodes.iter().skip(self.nodes.len() / 2).any(Option::is_some);
        let is_leaving = |process: &Process| process.replica.phase() == Phase::Stopping;
        // Clients run only where there is an application.
        let has_clients = self.mix.bare == 0 && self.pair.is_none();
        if rng.below(ONE_IN) > 0
            || !has_clients
            || is_doubled
            || self.nodes.iter().flatten().any(is_leaving)
        {
            return Ok(());
        }
        let Some(slot) = self.half_breakable(rng.below(2) == 0) else { return Ok(()) };
        let gray = *rng.pick(&Gray::ALL);
        let usual_ms = std::mem::replace(&mut self.mix.transaction_every_ms, 20);
        self.start_clients();
        self.half_break(slot, gray);
        let late_ms = if gray == Gray::Late { 4 * LATE_MS } else { 0 };
        let limit_ms = STALL_MS + ELECTION_MS + late_ms + 20 * self.mix.delay_ms;
        self.commit_within(limit_ms).map_err(|what| format!("{gray:?} at {slot}: {what}"))?;
        let is_voter = |core: &Core| core.config().rank_of(core.identity()) > 0;
        if gray == Gray::SmallPackets && self.core_at(slot).is_some_and(is_voter) {
            self.expect_named_as_stalled(slot)?;
        }
        self.report.gray_trials += 1;
        (self.rolling.is_on, self.mix.transaction_every_ms) = (false, usual_ms);
        self.after(0, Event::Heal);
        self.run_until(self.now + 1, |_| false)?;
        self.become_whole()
    }

    /// A leader or another node, without which the others are a quorum.
    fn half_breakable(&self, is_leader: bool) -> Option<usize> {
        (0..self.nodes.len()).find(|slot| {
            self.core_at(*slot).is_some_and(|core| (core.role() == Role::Leader) == is_leader)
                && self.can_lose(*slot)
        })
    }

    fn expect_named_as_stalled(&mut self, slot: usize) -> Result<(), String> {
        let node = NodeId(slot as u32);
        let is_named = |world: &World| {
            let mut processes = world.nodes.iter().flatten();
            // The end of a partition of the storm heals everything.
            !world.gray.is(slot, Gray::SmallPackets)
                || processes.any(|process| process.replica.stalled_followers() == [node])
        };
        self.rolling.is_on = false;
        self.run_until(self.now + 2 * STALL_MS, is_named)?;
        if is_named(self) {
            return Ok(());
        }
        Err(format!("no leader counts {slot} as stalled: {}", self.describe()))
    }
}
