//! The judge of health. It runs during every fault, and knows only what a client could see.
//!
//! If a node has called itself ready for some seconds:
//!
//! * a commit there succeeds, or at least loses a conflict;
//! * it gets on with the commits that it lacks, since a stale node loses conflicts for ever;
//! * it has every commit that was acknowledged before the age that it gives for its data.

use std::collections::VecDeque;

use quorate_engine::{CommitError, Index};
use quorate_replica::replica::{Output, Phase};

use crate::world::World;

/// How often a node is judged, ms.
const LOOK_MS: u64 = 200;

/// How long a ready node may leave all commits unanswered, ms. A leader takes longest to notice,
/// and its followers notice only after that.
pub(crate) const ANSWER_MS: u64 = 7_000;

/// How much older than it says the data of a ready node may be, ms: the slowest heartbeat.
const AGE_SLACK_MS: u64 = 3_000;

/// From this lag on a node is catching up, ms.
const BEHIND_MS: u64 = 1_000;

/// What the judge has seen of one process.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    looked_at: u64,
    ready_since: Option<u64>,
    /// The time of the first commit since the last answer, while the node has been ready.
    waits_since: Option<u64>,
    excused_ms: u64,
    /// Its log index and the pieces of images that it has received, and since when it has had no
    /// excuse for staying there.
    reached: (Index, u64),
    still_since: u64,
    /// When a leader last decided one of its commits.
    pub(crate) answered_at: u64,
}

/// The newest acknowledged log index over time.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements(VecDeque<(u64, Index)>);

impl Acknowledgements {
    fn note(&mut self, now: u64, newest: Index) {
        if self.0.back().is_none_or(|(_, last)| *last < newest) {
            self.0.push_back((now, newest));
        }
    }

    fn until(&self, time: u64) -> Index {
        let after = self.0.partition_point(|(at, _)| *at <= time);
        after.checked_sub(1).map_or(Index(0), |last| self.0[last].1)
    }
}

impl Watch {
    pub(crate) fn note_commit(&mut self, now: u64) {
        self.waits_since.get_or_insert(now);
    }

    pub(crate) fn note_output(&mut self, now: u64, output: &Output) {
        let is_decided = match output {
            // A node that is out of memory refuses by itself.
            Output::Complete { result: Err(CommitError::SegmentFull { .. }), .. } => false,
            Output::Complete { result: Err(error), .. } => {
                !matches!(error, CommitError::InDoubt(_) | CommitError::NoQuorum { .. })
            }
            Output::Complete { .. } | Output::Through { .. } | Output::Queued { .. } => true,
            Output::Settled { committed, .. } => committed.is_some(),
            _ => false,
        };
        if is_decided {
            self.waits_since = None;
            self.answered_at = now;
        }
    }
}

impl World {
    /// Judges a process whose clients are at work.
    pub(crate) fn judge_health(&mut self, slot: usize) -> Result<(), String> {
        let now = self.now;
        let is_counted = self.is_current_at(slot) && !self.is_paused(slot);
        let is_overloaded = self.is_overloaded();
        let Some(process) = self.nodes[slot].as_mut().filter(|_| is_counted) else { return Ok(()) };
        let watch = &mut process.watch;
        if now < watch.looked_at + LOOK_MS {
            return Ok(());
        }
        let is_unbroken = now < std::mem::replace(&mut watch.looked_at, now) + 5 * LOOK_MS;
        let replica = &process.replica;
        let is_ready = replica.phase() == Phase::Member && replica.status().ready;
        watch.ready_since =
            is_ready.then(|| watch.ready_since.filter(|_| is_unbroken).unwrap_or(now));
        // Long work is slow progress. And only a harsh network loses a request on a live link.
        let has_worked =
            std::mem::replace(&mut watch.excused_ms, replica.excused_ms()) != watch.excused_ms;
        if watch.ready_since.is_none_or(|since| since == now)
            || has_worked
            || self.mix.harsh && self.mix.loss > 0
        {
            watch.waits_since = None;
            watch.still_since = now;
        }
        let reached = (process.database.visible_index(), replica.counters().pieces_received);
        if std::mem::replace(&mut watch.reached, reached) != reached {
            watch.still_since = now;
            // Its commits wait until it has caught up, and slow progress is progress.
            watch.waits_since.take_if(|_| is_overloaded || replica.lag_ms() >= BEHIND_MS);
        }
        self.acknowledgements.note(now, self.waits.newest());
        self.judge_commits(slot)?;
        self.judge_progress(slot)?;
        self.judge_age(slot)
    }

    /// Whether each transaction needs a slow fsync of its own. The leader's queue then grows longer
    /// than the clients wait, so that only the log shows the progress.
    fn is_overloaded(&self) -> bool {
        let is_slow = |slot: usize| self.nodes[slot].is_none() || self.gray.slow_disk_ms(slot) > 0;
        self.mix.window_transactions == 1 && (0..self.nodes.len()).all(is_slow)
    }

    fn judge_progress(&self, slot: usize) -> Result<(), String> {
        let Some(Watch { reached: (visible, _), still_since, .. }) =
            self.nodes[slot].as_ref().map(|process| &process.watch)
        else {
            return Ok(());
        };
        let before = self.now.saturating_sub(ANSWER_MS + 8 * self.mix.slow_sync_ms);
        let floor = self.acknowledgements.until(before);
        if *still_since >= before || *visible >= floor {
            return Ok(());
        }
        Err(format!("{slot} is ready, and stays behind {floor:?}: {}", self.describe()))
    }

    fn judge_commits(&self, slot: usize) -> Result<(), String> {
        let since = self.nodes[slot].as_ref().and_then(|process| process.watch.waits_since);
        let waited_ms = since.map_or(0, |since| self.now - since);
        if waited_ms <= ANSWER_MS + 8 * self.mix.slow_sync_ms {
            return Ok(());
        }
        Err(format!("{slot} is ready, and commits nothing for {waited_ms} ms: {}", self.describe()))
    }

    fn judge_age(&self, slot: usize) -> Result<(), String> {
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        if process.watch.ready_since.is_none_or(|since| self.now < since + AGE_SLACK_MS) {
            return Ok(());
        }
        let lag_ms = process.replica.lag_ms();
        let age_ms = lag_ms * 1_000 / (1_000 - self.mix.drift) + AGE_SLACK_MS;
        let floor = self.acknowledgements.until(self.now.saturating_sub(age_ms));
        let visible = process.database.visible_index();
        if visible >= floor {
            return Ok(());
        }
        Err(format!(
            "{slot} is ready at {visible:?} and calls that {lag_ms} ms old, but {floor:?} was \
             acknowledged over {age_ms} ms ago: {}",
            self.describe()
        ))
    }
}
