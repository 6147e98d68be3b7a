//! Sweeps give way to a large transaction that they have defeated.
//!
//! The first committer wins, and a sweep is short. So a transaction that uses all records of a
//! class would lose to every next sweep. When it loses, the sweeps of that class pause:
//!
//! ```text
//!   sweeps  | | | | | | |                       | | | | | |
//!   writer    [-- loses --] [-- runs again --] commits
//!                         [------ pause ------][ no new pause until the sweeps have caught up
//! ```
//!
//! This happens where commits are certified, so it covers followers, guests and workers without a
//! message. It needs no count of losses, so it also covers an application's own retry loop.
//!
//! Invariants:
//! * a pause only refuses sweeps, so it cannot make a decision wrong;
//! * a pause lasts [`PAUSE_MAX`] at most, and the next one waits until the sweeps have caught up or
//!   have run for as long.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;
use quorate_schema::ClassId;

use crate::certify::ages::{age, is_age, is_within};
use crate::digest::record_point;
use crate::{Index, ReadSet, Refusal, WriteSet, clock};

/// A transaction that uses fewer records is unlikely to meet the next sweep too.
const RECORDS_LEAST: usize = 8;

/// The pause for each record of the loser. It is generous, since the loser's commit ends it.
const PAUSE_PER_RECORD: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How many swept records of a class are remembered: four of the largest sweeps.
const SWEPT_MAX: usize = 4096;

/// The records that the newest sweeps of each class deleted, with the sweeps' log indexes. Each
/// sweep also has the age of its oldest record.
#[derive(Default)]
pub(crate) struct RecentSweeps(BTreeMap<ClassId, VecDeque<(Index, u64)>>);

/// The pauses of a database's classes.
#[derive(Default)]
pub(crate) struct Pauses {
    /// False if `classes` is empty, so that commits need not lock it.
    has_any: AtomicBool,
    classes: Mutex<BTreeMap<ClassId, Pause>>,
}

/// A pause that is in force, or whose sweeps have not caught up yet.
#[derive(Clone, Copy, Debug)]
struct Pause {
    began: Instant,
    until: Instant,
    /// The records of the largest loser.
    records: usize,
}

impl RecentSweeps {
    /// Remembers a sweep. A leader notes it when it is admitted, and again when it is applied.
    #[cold]
    pub(crate) fn note(&mut self, index: Index, sweep: &WriteSet<'_>) {
        let Some(class) = sweep.changes.first().map(|change| change.class) else { return };
        let swept = self.0.entry(class).or_default();
        if swept.back().is_none_or(|(newest, _)| *newest != index) {
            swept.extend(sweep.changes.iter().map(|it| (index, record_point(it.class, it.id))));
            swept.extend(sweep.changes.iter().map(|it| (index, age(class, it.creation))).min());
            swept.drain(..swept.len().saturating_sub(SWEPT_MAX));
        }
    }

    /// The classes in which a sweep after `snapshot` deleted a record of this large transaction.
    #[cold]
    pub(crate) fn winners(
        &self,
        snapshot: Index,
        write_set: &WriteSet<'_>,
        reads: &ReadSet,
    ) -> Vec<ClassId> {
        if write_set.is_expiry || records(write_set, reads) < RECORDS_LEAST {
            return Vec::new();
        }
        let has_won = |swept: &VecDeque<(Index, u64)>| {
            let newer = swept.iter().rev().take_while(|(index, _)| *index > snapshot);
            let gone: foldhash::HashSet<u64> = newer.map(|(_, point)| *point).collect();
            let is_emptied =
                |point: &u64| write_set.emptied.iter().any(|it| is_within(*point, it.age()));
            !gone.is_empty()
                && points(write_set, reads).any(|point| gone.contains(&point) && !is_age(point))
                || gone.iter().any(is_emptied)
        };
        self.0.iter().filter(|(_, swept)| has_won(swept)).map(|(class, _)| *class).collect()
    }
}

impl Pauses {
    /// True while the sweeps of a class give way.
    pub(crate) fn holds(&self, class: ClassId) -> bool {
        self.has_any.load(Relaxed)
            && self.classes.lock().get(&class).is_some_and(|pause| clock::now() < pause.until)
    }

    /// Refuses a sweep that was under way when its class paused. Any other write set that is about
    /// as large as the loser is taken for its next run, and ends the pause.
    #[inline]
    pub(crate) fn admit(&self, write_set: &WriteSet<'_>, reads: &ReadSet) -> Result<(), Refusal> {
        if self.has_any.load(Relaxed) { self.admit_beside(write_set, reads) } else { Ok(()) }
    }

    #[cold]
    fn admit_beside(&self, write_set: &WriteSet<'_>, reads: &ReadSet) -> Result<(), Refusal> {
        if write_set.is_expiry {
            let is_paused = write_set.changes.first().is_some_and(|it| self.holds(it.class));
            return if is_paused { Err(Refusal::Conflict) } else { Ok(()) };
        }
        let records = records(write_set, reads);
        self.end_if(|class, pause| {
            2 * records >= pause.records && (!reads.is_empty() || write_set.writes(class))
        });
        Ok(())
    }

    /// Pauses the sweeps of a class that have defeated this transaction.
    pub(crate) fn begin(&self, class: ClassId, write_set: &WriteSet<'_>, reads: &ReadSet) {
        let (mut classes, now) = (self.classes.lock(), clock::now());
        let pause = Pause::after(classes.get(&class).copied(), records(write_set, reads), now);
        classes.insert(class, pause);
        self.has_any.store(true, Relaxed);
    }

    /// Ends all pauses, because a commit waits for the room that sweeps make.
    pub(crate) fn end_all(&self) {
        if self.has_any.load(Relaxed) {
            self.end_if(|_, _| true);
        }
    }

    /// A sweep has left nothing to delete in its class, so the class may pause again.
    pub(crate) fn caught_up(&self, class: ClassId) {
        if self.has_any.load(Relaxed) {
            let (mut classes, now) = (self.classes.lock(), clock::now());
            classes.retain(|paused, pause| {
                now < pause.until || *paused != class && now < pause.next_at()
            });
            self.has_any.store(!classes.is_empty(), Relaxed);
        }
    }

    fn end_if(&self, is_over: impl Fn(ClassId, &Pause) -> bool) {
        let (mut classes, now) = (self.classes.lock(), clock::now());
        for (class, pause) in classes.iter_mut() {
            if now < pause.until && is_over(*class, pause) {
                pause.until = now;
            }
        }
        classes.retain(|_, pause| now < pause.next_at());
        self.has_any.store(!classes.is_empty(), Relaxed);
    }
}

impl Pause {
    /// A class's pause after its sweeps have defeated a transaction of so many records.
    fn after(before: Option<Pause>, records: usize, now: Instant) -> Pause {
        let length = PAUSE_PER_RECORD.saturating_mul(records.try_into().unwrap_or(u32::MAX));
        let until = now + length.min(PAUSE_MAX);
        match before {
            Some(pause) if now < pause.until => Pause {
                until: until.clamp(pause.until, pause.began + PAUSE_MAX),
                records: records.max(pause.records),
                ..pause
            },
            Some(pause) if now < pause.next_at() => pause,
            _ => Pause { began: now, until, records },
        }
    }

    /// When the next pause may begin, if the sweeps do not catch up.
    fn next_at(&self) -> Instant {
        self.until + (self.until - self.began)
    }
}

/// How many existing records a transaction uses. One that it reads and writes counts once.
fn records(write_set: &WriteSet<'_>, reads: &ReadSet) -> usize {
    let written = write_set.changes.len() + write_set.additions.len() + write_set.emptied_records();
    let count = |points: &[u64]| points.iter().filter(|point| !is_age(**point)).count();
    written.max(count(&write_set.dependencies)).max(count(&reads.points))
}

fn points<'a>(write_set: &'a WriteSet<'_>, reads: &'a ReadSet) -> impl Iterator<Item = u64> + 'a {
    let changed = write_set.changes.iter().map(|it| record_point(it.class, it.id));
    let added = write_set.additions.iter().map(|it| record_point(it.class, it.id));
    changed.chain(added).chain(write_set.dependencies.iter().chain(&reads.points).copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_losses_leave_the_sweeps_half_of_the_time() {
        let (start, mut pause, mut free_seconds) = (clock::now(), None, 0);
        for second in 0..600 {
            let now = start + Duration::from_secs(second);
            let next = pause.insert(Pause::after(pause, 1_000_000, now));
            assert!(next.until <= next.began + PAUSE_MAX, "{next:?}");
            free_seconds += u64::from(now >= next.until);
        }
        assert_eq!(free_seconds, 300);
    }

    #[test]
    fn a_pause_is_in_proportion_to_its_largest_loser() {
        let now = clock::now();
        let small = Pause::after(None, 10, now);
        assert_eq!(small.until - now, Duration::from_millis(50));
        let large = Pause::after(Some(small), 1000, now);
        let both = Pause::after(Some(large), 10, now);
        assert_eq!((both.until - now, both.records), (Duration::from_secs(5), 1000));
    }
}
