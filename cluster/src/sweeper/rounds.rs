//! The sweeper's thread: in each round one batch for every class that has work, then a rest.
//!
//! While nobody else commits, or a writer waits, full batches follow each other. Otherwise it
//! makes way: a batch takes about as long as a commit. Only in a flood of commits in memory are
//! batches larger and spaced out, since fewer than one commit in a hundred then meets one.
//! A class rests while the engine has paused it for a transaction that its sweeps defeated.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::{Access, Backlog, CommitError, Connection, Database, Isolation, Pace};
use quorate_schema::ClassId;
use tracing::warn;

use super::{Order, Post};

/// Records that fall due one by one are gathered for this long, and commits wake nobody meanwhile.
const GATHER: Duration = Duration::from_millis(20);

/// The longest sleep towards a deadline, since clocks can be set; also the rest after a failure.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The batch among other commits in memory.
const BRIEF_RECORDS: usize = 8;

/// After so much work among commits in memory the thread sleeps for a moment. A committer that
/// shares its core would otherwise wait for whole time slices.
const STINT: Duration = Duration::from_micros(250);
const MOMENT: Duration = Duration::from_micros(10);

/// The commits in a millisecond that make a flood, the batch then, and how many times its time is
/// left to those commits.
const FLOOD_PER_MS: u64 = 200;
const SPACED_RECORDS: usize = 250;
const SPACING: u32 = 2;

/// Elsewhere a batch has one record for so much of the least batch's time, which is mostly the wait
/// for disks and nodes. So slow commits get large batches. The time of a large batch would not do:
/// on a slow machine each would make the next larger.
const US_PER_RECORD: u128 = 12;
const RECORDS_LEAST: usize = 32;
/// Beyond this lag, such batches are so many times as large. Most of a small batch's time is its
/// round trip, and writers to the class have to wait until it has caught up.
const FAR_BEHIND_NS: i64 = 1_000_000_000;
const CATCHING_UP: usize = 8;

/// How many batches go by one measured time.
const BATCHES_PER_TIME: u32 = 8;

/// The commits of others to which sweeps make way.
#[derive(Clone, Copy, PartialEq)]
enum Traffic {
    None,
    Some,
    Flood,
}

struct Rounds<'a> {
    post: &'a Post,
    connection: Connection,
    /// With the time of the last small batch, and the number of batches since.
    paces: BTreeMap<ClassId, (Pace, Duration, u32)>,
    /// The count of versions if nobody else has committed in this round.
    versions: u64,
    warned: Option<Instant>,
    /// The work since the last [`MOMENT`].
    worked: Duration,
}

pub(super) fn run(engine: &Database, post: &Post) {
    let Ok(connection) = engine.connect_internal() else { return };
    let mut rounds = Rounds {
        post,
        connection,
        paces: BTreeMap::new(),
        versions: 0,
        warned: None,
        worked: Duration::ZERO,
    };
    let (mut since, mut commits, mut is_flood) = (Instant::now(), 0, false);
    let mut busy_until = since;
    while !post.is_ended.load(SeqCst) {
        let (versions, now) = (post.versions.load(SeqCst), Instant::now());
        let new = versions.saturating_sub(std::mem::replace(&mut rounds.versions, versions));
        commits += new;
        if now >= since + GATHER {
            is_flood = commits >= FLOOD_PER_MS * (now - since).as_millis() as u64;
            (since, commits) = (now, 0);
        }
        if new > 0 {
            busy_until = now + GATHER;
        }
        let is_busy = now < busy_until;
        let traffic = match post.is_hurried.swap(false, SeqCst) || !is_busy {
            true => Traffic::None,
            false if is_flood => Traffic::Flood,
            false => Traffic::Some,
        };
        let rests = engine.backlogs().into_iter().filter_map(|it| rounds.attend(it, traffic));
        let mut rest = rests.min().unwrap_or(Duration::MAX);
        post.is_asleep.store(rest > GATHER && !is_busy, SeqCst);
        if is_busy || post.versions.load(SeqCst) != versions {
            rest = rest.min(GATHER);
        }
        // The wait for a commit may have used up a wake-up.
        if !rest.is_zero() && !post.is_ended.load(SeqCst) {
            thread::park_timeout(rest);
        }
        post.is_asleep.store(false, SeqCst);
    }
}

impl Rounds<'_> {
    /// Returns how long the class can be left alone; `None` until the data or the leader changes.
    fn attend(&mut self, backlog: Backlog, traffic: Traffic) -> Option<Duration> {
        let time = Some(self.post.time(backlog.is_local)).filter(|time| time.sweeps)?;
        if backlog.is_paused {
            return Some(GATHER);
        }
        if backlog.has_work(time.reached_ns) {
            return Some(self.sweep(backlog, time.reached_ns, traffic));
        }
        let left_ns = backlog.due_ns?.saturating_sub(time.about_ns.unwrap_or(0));
        if left_ns <= 0 {
            self.post.ask_clocks();
        }
        Some(Duration::from_nanos(left_ns.max(0) as u64).clamp(GATHER, SLEEP_MAX))
    }

    fn sweep(&mut self, backlog: Backlog, until_ns: Option<i64>, traffic: Traffic) -> Duration {
        let is_in_memory = backlog.is_local || matches!(self.post.order, Order::Memory);
        let (pace, wait, age) = self.paces.entry(backlog.class).or_default();
        let lag_ns = until_ns.zip(backlog.due_ns).map(|(now, due)| now.saturating_sub(due));
        let is_far_behind = lag_ns > Some(FAR_BEHIND_NS);
        let allowed = match (traffic, is_in_memory) {
            (Traffic::None, _) => *pace,
            (Traffic::Some, true) => pace.at_most(BRIEF_RECORDS),
            (Traffic::Flood, true) => pace.at_most(SPACED_RECORDS),
            (_, false) if pace.is_losing() => *pace,
            (_, false) if *age >= BATCHES_PER_TIME => pace.at_most(RECORDS_LEAST),
            (_, false) => {
                let usual = RECORDS_LEAST.max((wait.as_micros() / US_PER_RECORD) as usize);
                pace.at_most(if is_far_behind { CATCHING_UP * usual } else { usual })
            }
        };
        let start = Instant::now();
        let Ok(transaction) = self.connection.begin(Access::ReadWrite, Isolation::Snapshot) else {
            return SLEEP_MAX;
        };
        let swept = transaction.sweep(backlog.class, until_ns, allowed);
        let took = start.elapsed();
        (*wait, *age) =
            if swept.records <= RECORDS_LEAST { (took, 0) } else { (*wait, age.saturating_add(1)) };
        pace.follow(&swept);
        match swept.result {
            Ok(()) => self.versions += u64::from(swept.records > 0),
            Err(error) if error.is_retryable() => return took.min(GATHER),
            Err(error) => {
                let is_ending = self.post.is_ended.load(SeqCst) || error == CommitError::Stopped;
                if !is_ending && self.warned.is_none_or(|at| at.elapsed() > 60 * SLEEP_MAX) {
                    self.warned = Some(start);
                    warn!(%error, "expired records could not be deleted; retrying");
                }
                return SLEEP_MAX;
            }
        }
        if !swept.has_more {
            if !backlog.is_local && backlog.due_ns.is_some() {
                self.post.ask_clocks(); // for the next round
            }
            return GATHER;
        }
        self.worked += took;
        match (traffic, is_in_memory) {
            (Traffic::Flood, true) => took * SPACING,
            (Traffic::Some, true) if self.worked >= STINT => {
                self.worked = Duration::ZERO;
                MOMENT
            }
            _ => Duration::ZERO,
        }
    }
}
