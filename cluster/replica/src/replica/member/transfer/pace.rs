//! How fast pieces of images are made.
//!
//! Commits come first. A leader certifies and applies nothing while it makes a piece, and the
//! receiver may share a processor with nodes that do. So while commits are coming in, a leader
//! rests after each piece in proportion to the work that the piece took. The number of pieces does
//! not matter: small ones let commits in more often, and the image arrives just as soon.

use quorate_consensus::Ticks;

/// A leader counts as busy for this long after a commit, ms.
const BUSY_MS: Ticks = 20;

/// After a full piece a busy leader pauses state transfer for this long, us. After a smaller piece
/// it pauses proportionally less.
const FULL_REST_US: u64 = 500;

/// The work and the bytes of a full piece, under the default limits.
const FULL: Made = Made { work: 2 * 1_024, bytes: 256 << 10 };

/// How much time not used for pieces may be made up for, us. The clock's ticks are coarse.
const BURST_US: u64 = 20_000;

/// The cost of one piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Made {
    /// See [`ImageStream::work`](quorate_engine::ImageStream::work).
    pub(super) work: u64,
    pub(super) bytes: u64,
}

/// See the module. One for all images that a node sends.
#[derive(Debug, Default)]
pub(super) struct Pace {
    busy_until: Ticks,
    /// Until when a busy leader rests after its last pieces, us.
    rests_until_us: u64,
    /// By when, at the rate asked for, everything made so far is sent, us.
    free_at_us: u64,
}

impl Pace {
    /// Something was committed.
    pub(super) fn note_commit(&mut self, now: Ticks) {
        self.busy_until = now + BUSY_MS;
    }

    /// When the next piece may be made; a moment that has passed means now. `rate` is bytes per
    /// second, 0 for as fast as commits allow.
    pub(super) fn next_at(&self, now: Ticks, rate: u64) -> Ticks {
        if rate > 0 {
            return self.free_at_us.div_ceil(1_000);
        }
        // The clock has no resolution below a tick, so shorter rests add up.
        if now < self.busy_until { self.rests_until_us / 1_000 } else { now }
    }

    /// A piece was made.
    pub(super) fn made(&mut self, piece: Made, now: Ticks, rate: u64) {
        debug_assert!(piece.rest_us() <= FULL_REST_US, "{piece:?} rests longer than a full piece");
        let now_us = now.saturating_mul(1_000);
        // Rests that were skipped while the leader was idle are not made up for later.
        let owed_us = if now < self.busy_until { self.rests_until_us } else { 0 };
        self.rests_until_us = owed_us.max(now_us).saturating_add(piece.rest_us());
        if rate > 0 {
            let earliest_us = now_us.saturating_sub(BURST_US);
            let takes_us = u128::from(piece.bytes) * 1_000_000 / u128::from(rate);
            let takes_us = u64::try_from(takes_us).unwrap_or(u64::MAX);
            self.free_at_us = self.free_at_us.max(earliest_us).saturating_add(takes_us);
        }
    }
}

impl Made {
    fn rest_us(self) -> u64 {
        let share = |part: u64, full: u64| (FULL_REST_US * part.min(full)).div_ceil(full);
        share(self.work, FULL.work).max(share(self.bytes, FULL.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes made within `time_ms`, a piece as often as allowed and at most one a tick.
    fn made_within(time_ms: Ticks, rate: u64, piece_bytes: u64, busy: bool) -> u64 {
        let mut pace = Pace::default();
        let mut bytes = 0;
        for now in 1_000..1_000 + time_ms {
            if busy {
                pace.note_commit(now);
            }
            if pace.next_at(now, rate) <= now {
                pace.made(Made { work: 1, bytes: piece_bytes }, now, rate);
                bytes += piece_bytes;
            }
        }
        bytes
    }

    #[test]
    fn a_rate_is_kept_for_any_piece_size() {
        for piece_bytes in [100, 1_000, 10_000, 3_000_000] {
            let bytes = made_within(60_000, 100_000, piece_bytes, false);
            let most = 60 * 100_000 + 100_000 * BURST_US / 1_000_000 + piece_bytes;
            assert!(bytes <= most, "{bytes} bytes in pieces of {piece_bytes}, at most {most}");
            assert!(bytes + 2 * piece_bytes >= 60 * 100_000, "{bytes} in pieces of {piece_bytes}");
        }
    }

    #[test]
    fn the_slowest_rate_and_the_largest_piece_do_not_overflow() {
        let mut pace = Pace::default();
        let largest = Made { work: u64::MAX, bytes: u64::MAX };
        pace.made(largest, 1, 1);
        pace.made(largest, 1, 1);
        assert!(pace.next_at(1, 1) > Ticks::MAX / 2_000);
    }

    #[test]
    fn commits_slow_full_pieces_down_and_nothing_else_does() {
        assert_eq!(made_within(1_000, 0, FULL.bytes, false), FULL.bytes * 1_000);
        let mut pace = Pace::default();
        pace.note_commit(5);
        assert!(pace.next_at(5, 0) <= 5, "nothing was made yet");
        (0..20).for_each(|_| pace.made(FULL, 5, 0));
        assert_eq!(pace.next_at(6, 0), 5 + 20 * FULL_REST_US / 1_000);
        assert_eq!(pace.next_at(5 + BUSY_MS, 0), 5 + BUSY_MS);
    }

    #[test]
    fn a_leader_that_becomes_busy_owes_no_rest_for_earlier_pieces() {
        let mut pace = Pace::default();
        for now in 1_000..3_000 {
            pace.made(FULL, now, 0);
        }
        pace.note_commit(3_000);
        let next = pace.next_at(3_000, 0);
        assert!(next <= 3_000 + FULL_REST_US / 1_000, "the next piece waits until {next}");
    }

    /// How many ms an image of this total cost takes during continuous commits.
    fn time_beside_commits(image: Made, pieces: u64) -> Ticks {
        let piece = Made { work: image.work / pieces, bytes: image.bytes / pieces };
        let (mut pace, mut now) = (Pace::default(), 1_000);
        for _ in 0..pieces {
            pace.note_commit(now);
            now = now.max(pace.next_at(now, 0));
            pace.made(piece, now, 0);
        }
        now - 1_000
    }

    #[test]
    fn beside_commits_an_image_takes_as_long_for_any_piece_size() {
        for image in [Made { work: 1_000_000, ..FULL }, Made { bytes: 100 << 20, ..FULL }] {
            let whole_pieces = (image.work / FULL.work).max(image.bytes / FULL.bytes);
            let usual = time_beside_commits(image, whole_pieces);
            for pieces in [2, 10, 100].map(|times| times * whole_pieces) {
                let time = time_beside_commits(image, pieces);
                assert!(time.abs_diff(usual) <= usual / 20, "{time} ms in {pieces}, else {usual}");
            }
        }
    }
}
