//! How much of the log is kept for the receiver of an image.
//!
//! An image is useful only if the log after it still exists when it is installed, and until that
//! log is sent too. Entries written meanwhile must therefore be kept: as many bytes as the image
//! itself has, or twice the usual amount if that is more. A transfer then converges whenever it is
//! faster than the writers: its tail is shorter than the image, and the tail's tail is shorter
//! again. If the writers outrun a receiver anyway, its allowance doubles for the next image, at
//! most [`DOUBLINGS_MAX`] times.
//!
//! The receiver may be paused, so the first allowance is small beside the segment, and no allowance
//! exceeds the memory budget. Once it cannot grow, the image is sent without rests instead.
//!
//! A leader with a disk reads the log behind a first image from there, and keeps none in memory.

use quorate_consensus::{EntryIndex, Ticks};
use quorate_engine::MemoryBudget;

use super::super::super::node::Node;
use super::sending::KEEP_MS;

/// How often the allowance doubles, at most: a bound on memory.
const DOUBLINGS_MAX: u32 = 4;

/// The first allowance is a quarter of the segment at most, or this much.
const FIRST_BYTES_MIN: u64 = 32 << 20;

/// This many full windows are kept for every linked follower.
const WINDOWS_UNDER_WAY: usize = 4;

/// The log that one follower needs, from its image until it is within the part that is kept anyway.
#[derive(Debug)]
pub(super) struct Tail {
    /// The last entry of its image.
    last: EntryIndex,
    image_bytes: u64,
    /// How many images were useless because the log after them was gone.
    outruns: u32,
    cut_at: Option<Ticks>,
    /// The bounds that memory sets to the first allowance, and to all.
    first_bytes_max: usize,
    bytes_max: usize,
    /// If the log is read from the disk: the bytes that were logged before the image.
    disk_from_bytes: Option<u64>,
}

/// A part of the log that must not be compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Hold {
    /// Entries from this one on are held ...
    pub(in super::super) from: EntryIndex,
    /// ... as long as no more bytes than this are kept.
    pub(in super::super) limit_bytes: usize,
}

impl Tail {
    /// The tail of a new image. `before` is that of the previous image, if it was outrun.
    pub(super) fn new(last: EntryIndex, image_bytes: u64, before: Option<&Self>) -> Self {
        let outruns = before.map_or(0, |before| before.outruns.saturating_add(1));
        let (first_bytes_max, bytes_max) = (usize::MAX, usize::MAX);
        Self {
            last,
            image_bytes,
            outruns,
            cut_at: None,
            first_bytes_max,
            bytes_max,
            disk_from_bytes: None,
        }
    }

    /// The same tail, which is read from the disk. `logged_bytes` counts all entries until now.
    pub(super) fn on_disk(self, logged_bytes: u64) -> Self {
        Self { disk_from_bytes: Some(logged_bytes), ..self }
    }

    /// True if the entry is the image's last one, or behind that.
    pub(super) fn has(&self, index: EntryIndex) -> bool {
        index >= self.last
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.disk_from_bytes.is_some()
    }

    /// True if the tail is on disk, and no longer than a newer image would be.
    pub(super) fn fits_disk(&self, logged_bytes: u64, log_keep_bytes: usize) -> bool {
        let most_bytes = self.image_bytes.max((log_keep_bytes as u64).saturating_mul(2));
        self.disk_from_bytes.is_some_and(|from_bytes| logged_bytes - from_bytes <= most_bytes)
    }

    /// The same tail, on a leader with this budget and segment.
    pub(super) fn within(self, budget: MemoryBudget, segment_bytes: u64) -> Self {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let first_bytes_max = size((segment_bytes / 4).max(FIRST_BYTES_MIN));
        Self {
            first_bytes_max,
            bytes_max: size(budget.transfer_log_bytes(self.image_bytes)),
            ..self
        }
    }

    /// True if the writers have outrun the receiver, and memory allows no more log for it.
    pub(super) fn is_pressed(&self) -> bool {
        self.outruns > 0 && self.allowance_bytes(0) == self.bytes_max
    }

    fn allowance_bytes(&self, log_keep_bytes: usize) -> usize {
        let image_bytes = usize::try_from(self.image_bytes).unwrap_or(usize::MAX);
        let once = log_keep_bytes.saturating_mul(2).max(image_bytes).min(self.first_bytes_max);
        once.saturating_mul(1 << self.outruns.min(DOUBLINGS_MAX)).min(self.bytes_max)
    }

    /// The hold for a follower that has everything up to `matched`.
    pub(super) fn hold(&self, matched: EntryIndex, log_keep_bytes: usize) -> Hold {
        let limit_bytes = self.allowance_bytes(log_keep_bytes).max(log_keep_bytes);
        Hold { from: matched.max(self.last), limit_bytes }
    }

    /// Notes whether the follower is linked. True if it has been unlinked for too long.
    pub(super) fn is_given_up(&mut self, now: Ticks, linked: bool) -> bool {
        if linked {
            self.cut_at = None;
            return false;
        }
        now >= *self.cut_at.get_or_insert(now) + KEEP_MS
    }
}

impl Hold {
    /// The hold for a linked follower that has everything up to `matched`. With a log shorter than
    /// the windows in flight to it, the follower would need an image again and again.
    pub(super) fn of_follower(matched: EntryIndex, log_keep_bytes: usize, node: &Node) -> Self {
        let under_way = node.settings.window_bytes.saturating_mul(WINDOWS_UNDER_WAY);
        Self { from: matched, limit_bytes: log_keep_bytes.max(under_way) }
    }

    /// A hold that covers both.
    pub(super) fn and(self, other: Option<Self>) -> Self {
        let Some(other) = other else { return self };
        Self {
            from: self.from.min(other.from),
            limit_bytes: self.limit_bytes.max(other.limit_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_grows_with_the_image_and_with_each_outrun_up_to_a_limit() {
        let limit = |tail: &Tail, keep| tail.hold(EntryIndex(0), keep).limit_bytes;
        let mut tail = Tail::new(EntryIndex(7), 1_000, None);
        assert_eq!((limit(&tail, 1), limit(&tail, 4_000)), (1_000, 8_000));
        for doubled in [2_000, 4_000, 8_000, 16_000, 16_000, 16_000] {
            tail = Tail::new(EntryIndex(7), 1_000, Some(&tail));
            assert_eq!(limit(&tail, 1), doubled);
        }
        assert_eq!(limit(&Tail::new(EntryIndex(7), u64::MAX, Some(&tail)), 1), usize::MAX);
        assert_eq!(tail.hold(EntryIndex(3), 1).from, EntryIndex(7));
        assert_eq!(tail.hold(EntryIndex(9), 1).from, EntryIndex(9));
    }

    #[test]
    fn the_allowance_keeps_to_the_memory_and_then_presses_the_image() {
        let allowances = |memory_mebibytes: u64| {
            let budget = MemoryBudget::of(memory_mebibytes << 20);
            let next = |before: Option<&Tail>| {
                Some(Tail::new(EntryIndex(7), 76 << 20, before).within(budget, 128 << 20))
            };
            let tails = std::iter::successors(next(None), |tail| next(Some(tail))).take(3);
            let limit = |tail: &Tail| tail.hold(EntryIndex(0), 16 << 20).limit_bytes >> 20;
            Vec::from_iter(tails.map(|tail| (limit(&tail), tail.is_pressed())))
        };
        assert_eq!(allowances(256), [(32, false), (40, true), (40, true)]);
        assert_eq!(allowances(4096), [(32, false), (64, false), (128, false)]);
    }

    #[test]
    fn a_follower_away_is_waited_for_and_not_for_ever() {
        let mut tail = Tail::new(EntryIndex(7), 1_000, None);
        assert!(!tail.is_given_up(5, false));
        assert!(!tail.is_given_up(4 + KEEP_MS, false));
        assert!(!tail.is_given_up(5 + KEEP_MS, true), "it is back");
        assert!(!tail.is_given_up(6 + KEEP_MS, false));
        assert!(tail.is_given_up(6 + 2 * KEEP_MS, false));
    }
}
