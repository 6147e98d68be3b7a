//! Gray failures: a machine that is only half broken.
//!
//! They strike in the storm, and afterwards in trials (`gray_trials`, and those of a pair).

use std::collections::BTreeMap;

use quorate_replica::replica::Channel;

use crate::faults::SILENCE_MS;
use crate::network::{Path, Segment};
use crate::world::{Event, World};

/// A peer counts as stalled after this long at most, with disks that are not slow, ms.
pub(crate) const STALL_MS: u64 = 2_000;

/// The longest frame that passes a link which drops large packets in one direction.
pub(crate) const SMALL_PACKET_BYTES: usize = 1_450;

/// A starved process pauses and runs in turns of these lengths, ms. No election begins in a pause.
const STARVED_PAUSE_MS: u64 = 180;
const STARVED_RUN_MS: u64 = 20;

/// How much longer each sync of a slow disk takes, ms.
const SLOW_DISK_MS: u64 = 400;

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
    /// No large packet reaches it, also from its arbiter. Small entries and requests do.
    NoLargeIn,
    /// No large packet leaves it.
    NoLargeOut,
    /// Its process runs for a tenth of the time.
    Starved,
    /// Its disk takes long for each sync.
    SlowDisk,
}

impl Gray {
    /// Those that a pair of release 0.3 survives.
    pub(crate) const OLDER: [Self; 5] =
        [Self::Deaf, Self::Mute, Self::SmallPackets, Self::Flapping, Self::Late];

    pub(crate) const ONE_WAY: [Self; 2] = [Self::NoLargeIn, Self::NoLargeOut];

    pub(crate) const SLOW: [Self; 2] = [Self::Starved, Self::SlowDisk];

    pub(crate) fn all() -> Vec<Self> {
        [&Self::OLDER[..], &Self::ONE_WAY, &Self::SLOW].concat()
    }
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
    /// The sound nodes have to commit, however far the broken one falls behind.
    pub(crate) is_on_trial: bool,
    /// All disks hang but that of this slot.
    pub(crate) only_sound_disk: Option<usize>,
    /// When a leader last announced a handover for slowness, after which none may follow soon.
    pub(crate) handed_over_at: Option<u64>,
}

impl GrayLinks {
    pub(crate) fn is(&self, slot: usize, gray: Gray) -> bool {
        self.broken.get(&slot) == Some(&gray)
    }

    pub(crate) fn drops_large_packets(&self, from: usize, to: usize) -> bool {
        self.drops_entries(from, to)
            || self.is(from, Gray::NoLargeOut)
            || self.is(to, Gray::NoLargeIn)
    }

    fn drops_entries(&self, a: usize, b: usize) -> bool {
        [a, b].iter().any(|it| self.is(*it, Gray::SmallPackets) || self.is(*it, Gray::Flapping))
    }

    /// Whether large packets do not get from this machine to its arbiter and back.
    pub(crate) fn fails_probes(&self, slot: usize) -> bool {
        self.drops_large_packets(slot, slot)
    }

    pub(crate) fn slow_disk_ms(&self, slot: usize) -> u64 {
        if self.is(slot, Gray::SlowDisk) { SLOW_DISK_MS } else { 0 }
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
        let gray = *self.rng.pick(&Gray::all());
        self.half_break(slot, gray);
        let wait = self.rng.between(300, 4_000);
        self.after(wait, Event::HealNode { slot });
    }

    /// The failure lasts until the network is healed.
    pub(crate) fn half_break(&mut self, slot: usize, gray: Gray) {
        self.note(|| format!("node {slot} is half broken: {gray:?}"));
        self.report.gray_failures += 1;
        let before = self.gray.broken.insert(slot, gray);
        self.mix.has_large_rows |= Gray::ONE_WAY.contains(&gray);
        if gray == Gray::Starved && before != Some(gray) {
            self.after(0, Event::Starve { slot });
        }
        for peer in (0..self.nodes.len()).filter(|peer| *peer != slot) {
            match gray {
                Gray::Deaf => self.network.wall(peer, slot),
                Gray::Mute => self.network.wall(slot, peer),
                _ => continue,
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

    pub(crate) fn starve(&mut self, slot: usize) {
        if !self.gray.is(slot, Gray::Starved) {
            return;
        }
        if !self.is_paused(slot) {
            self.pause_for(slot, STARVED_PAUSE_MS);
        }
        self.after(STARVED_PAUSE_MS + STARVED_RUN_MS, Event::Starve { slot });
    }

    /// Ends the failures of one machine or of all. The bytes that were stuck go on.
    pub(crate) fn heal_gray(&mut self, around: Option<usize>) {
        self.gray.broken.retain(|slot, _| around.is_some_and(|healed| healed != *slot));
        self.mix.has_large_rows = self.gray.broken.values().any(|it| Gray::ONE_WAY.contains(it));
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

    /// Takes a frame that a gray link holds up, or else gives it back. Control frames always pass.
    pub(crate) fn hold_up(&mut self, path: Path, to: usize, frame: Vec<u8>) -> Option<Vec<u8>> {
        let (_, from, channel) = path;
        let is_small = frame.len() <= SMALL_PACKET_BYTES && !self.gray.drops_entries(from, to);
        let passes = is_small || !self.gray.drops_large_packets(from, to);
        if channel == Channel::Control || passes && !self.gray.stuck.contains_key(&path) {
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
}
