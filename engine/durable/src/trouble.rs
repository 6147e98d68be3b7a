//! Temporary disk faults: how long commits wait, and how often the disk is retried.
//!
//! A fault shorter than [`PATIENCE`] is invisible to programs; their commits only take longer.
//! After that a commit is refused once a single attempt has failed. So each new commit tries the
//! disk, and the first one after the fault succeeds. No commit waits for a full disk: making room
//! can take days.

use std::time::{Duration, Instant};

/// How long a commit waits if its caller set no limit.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

/// Exponential backoff: each pause between two attempts is twice as long as the previous one.
#[derive(Clone, Copy, Debug)]
pub struct Pauses {
    shortest: Duration,
    longest: Duration,
    next: Duration,
}

impl Pauses {
    /// Pauses from the shortest to the longest.
    pub const fn new(shortest: Duration, longest: Duration) -> Pauses {
        Pauses { shortest, longest, next: shortest }
    }

    /// The next pause.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = (2 * pause).min(self.longest);
        pause
    }

    /// Starts again with the shortest pause, after a success.
    pub fn reset(&mut self) {
        self.next = self.shortest;
    }
}

/// The state of a temporary disk fault.
#[derive(Debug)]
pub(crate) struct Trouble {
    since: Option<Instant>,
    pauses: Pauses,
    /// When to retry the disk if no commit does.
    next_at: Instant,
}

impl Default for Trouble {
    fn default() -> Trouble {
        let pauses = Pauses::new(Duration::from_millis(5), Duration::from_millis(500));
        Trouble { since: None, pauses, next_at: Instant::now() }
    }
}

impl Trouble {
    /// Records a temporary failure. True if the disk worked before.
    pub(crate) fn begins(&mut self) -> bool {
        let now = Instant::now();
        self.next_at = now + self.pauses.pause();
        self.since.replace(self.since.unwrap_or(now)).is_none()
    }

    /// Records a success. True if that ends a fault.
    pub(crate) fn ends(&mut self) -> bool {
        self.pauses.reset();
        self.since.take().is_some()
    }

    /// When to retry; `None` without a fault.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.since.map(|_| self.next_at)
    }

    /// True if a commit with the deadline `until` has waited long enough.
    pub(crate) fn is_too_long(&self, until: Option<Instant>) -> bool {
        let patient = self.since.map(|since| since + PATIENCE);
        until.or(patient).is_none_or(|until| Instant::now() >= until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_the_longest_and_begin_anew() {
        let ms = Duration::from_millis;
        let mut pauses = Pauses::new(ms(5), ms(30));
        assert_eq!([(); 5].map(|()| pauses.pause()), [ms(5), ms(10), ms(20), ms(30), ms(30)]);
        pauses.reset();
        assert_eq!(pauses.pause(), ms(5));
    }
}
