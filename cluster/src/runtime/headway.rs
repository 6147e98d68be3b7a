//! How long a node waits until it is ready.
//!
//! The time limit is for events that may never come: missing nodes, or an answer of the leader. A
//! large state simply takes long, and a node that gave up in the middle would have to begin again.
//! So the limit does not count while state keeps arriving. Once that stops, the node waits a little
//! longer, for the sender to come back or for the next step, such as its rank, and then gives up.

use quorate_consensus::Ticks;

use crate::replica::Headway;

/// After the time limit, the longest pause in the arrival of state, ms; a shorter time limit caps
/// it. A transfer whose link breaks goes on if the link is back within this time.
const STILL_MS: Ticks = 10_000;

/// The most images that may begin after the time limit. More mean that no image will complete.
const IMAGES_MAX: u64 = 8;

/// See the module.
#[derive(Debug)]
pub(super) struct Deadline {
    limit_at: Ticks,
    still_ms: Ticks,
    newest: Option<Headway>,
    moved_at: Option<Ticks>,
    /// How many images had begun when the time limit was over.
    images_in_time: u64,
}

impl Deadline {
    pub(super) fn new(now: Ticks, limit_ms: Ticks) -> Self {
        Self {
            limit_at: now.saturating_add(limit_ms),
            still_ms: limit_ms.min(STILL_MS),
            newest: None,
            moved_at: None,
            images_in_time: 0,
        }
    }

    /// Notes how much of the state is here; none if the node waits for something else.
    pub(super) fn note(&mut self, now: Ticks, headway: Option<Headway>) {
        let Some(headway) = headway else { return };
        if self.newest.replace(headway) != Some(headway) {
            self.moved_at = Some(now);
        }
        if now < self.limit_at {
            self.images_in_time = headway.images;
        }
    }

    /// When the node gives up, unless there is more progress.
    pub(super) fn at(&self) -> Ticks {
        let images = self.newest.map_or(0, |newest| newest.images);
        if images > self.images_in_time + IMAGES_MAX {
            return self.limit_at;
        }
        self.moved_at.map_or(self.limit_at, |at| self.limit_at.max(at + self.still_ms))
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::Index;

    use super::*;

    fn headway(pieces: u64, images: u64) -> Option<Headway> {
        Some(Headway { pieces, images, applied: Index(0), dictionaries: 0, preparing_at: None })
    }

    #[test]
    fn a_transfer_goes_on_for_as_long_as_something_comes() {
        let mut deadline = Deadline::new(100, 1_000);
        assert_eq!(deadline.at(), 1_100);
        for piece in 1..1_000 {
            deadline.note(100 + 500 * piece, headway(piece, 1));
            assert_eq!(deadline.at(), (1_100 + 500 * piece).max(1_100), "piece {piece}");
        }
        let last = 100 + 500 * 999;
        deadline.note(last + 900, headway(999, 1));
        assert_eq!(deadline.at(), last + 1_000, "nothing more came");
    }

    #[test]
    fn a_node_that_waits_for_something_else_has_no_more_than_the_limit() {
        let mut deadline = Deadline::new(0, 60_000);
        deadline.note(40_000, headway(5, 1));
        deadline.note(59_000, None);
        assert_eq!(deadline.at(), 60_000);
    }

    #[test]
    fn a_long_schema_change_is_progress() {
        let mut deadline = Deadline::new(0, 300);
        deadline.note(10, headway(0, 0));
        // The iteration that applied the schema change took this long.
        deadline.note(2_900, headway(0, 0).map(|before| Headway { dictionaries: 1, ..before }));
        assert_eq!(deadline.at(), 3_200);
    }

    #[test]
    fn the_step_after_a_late_transfer_has_time_too() {
        let mut deadline = Deadline::new(0, 1_000);
        deadline.note(5_000, headway(5, 1));
        deadline.note(5_001, None);
        assert_eq!(deadline.at(), 6_000);
    }

    #[test]
    fn state_that_is_sent_again_and_again_ends_too() {
        let mut deadline = Deadline::new(0, 1_000);
        deadline.note(999, headway(5, 20));
        for image in 21..=28 {
            deadline.note(1_000 * image, headway(5 * image, image));
            assert_eq!(deadline.at(), 1_000 * image + 1_000);
        }
        deadline.note(29_000, headway(500, 29));
        assert_eq!(deadline.at(), 1_000);
    }
}
