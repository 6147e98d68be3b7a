//! The ledger of living sessions, which every node keeps, so that any new leader can go on with it.
//!
//! ```text
//!   clients --signs of life--> ledger <--reports, past the log--> the other nodes' ledgers
//!                                ^ |
//!       marks in the journal ----+ +--> overdue sessions --> the leader ends them by a write
//! ```
//!
//! Silence is measured on a clock that all nodes share. It runs on a node that hears from a
//! majority, and a node whose clock is behind takes over the time of another. So it stands still
//! while the ensemble does, and loses nothing in an election. A node learns the time together with
//! all signs of life that the sender knows ([`peers`]).
//!
//! Invariants:
//! * A session ends only after a whole timeout on the shared clock without a sign of life.
//! * A session outlives each request that a leader has answered by its timeout, in real time.
//!   Leases rest on that, so it must not depend on reports, which may be lost. The leader *marks*
//!   the session in the journal, in the commit of the request, unless a mark is younger than an
//!   eighth of the timeout. Every later leader has that commit. [`promises`] serve as well.
//! * The end of a session is a write like any other, so a deposed leader cannot commit it.
//!
//! An *outsider* is a node that sends no reports: an earlier release, or a node without the tree.
//! Beside one, signs of life travel in logged calls, the clock runs only while such calls do, and a
//! new leader gives every session its whole timeout.
//!
//! The ledger has no thread and reads no clock. Times named `clock_ms` are of the shared clock, and
//! all others are this node's real time.

mod peers;
mod promises;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use self::peers::Peers;
pub(crate) use self::peers::{Member, Patience, View};
use crate::error::Error;
use crate::options::TreeOptions;
use crate::tree::Tree;
use crate::tree::journal::Follower;

/// The clock counts at most so many heartbeats at once: a longer gap was a pause of this process.
pub(crate) const GAP_HEARTBEATS: u64 = 2;

/// A sign of life waits for its node's next heartbeat, and then for the leader's.
const GRACE_HEARTBEATS: u64 = 2;

/// An outsider that leads marks no session, so the ledger looks for unknown sessions this often.
const CENSUS_MS: u64 = 10_000;

/// A session is marked again after this part of its timeout.
const MARKS_PER_TIMEOUT: u64 = 8;

/// A sign of life, or the loss of a connection, on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Sign {
    /// From a session within the process, which cannot outlive its node.
    Local,
    /// From a client, which can move to another node.
    Client,
    /// The client has closed its connection.
    Left,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Ledger {
    heartbeat_ms: u64,
    now_ms: u64,
    clock_ms: u64,
    /// When a tick last ran here, or one of this node was last done.
    called_ms: Option<u64>,
    /// The epoch and the term that this node led last, and since when.
    leadership: Option<((u64, u64), u64)>,
    /// Requests may have been answered until then whose marks this node has not seen.
    blind_ms: u64,
    /// When this node last turned clients away. They need their whole timeout to come back.
    closed_ms: u64,
    next_census_ms: u64,
    follower: Follower,
    timers: HashMap<i64, Timer>,
    /// The sessions by the serial number of their last change, from which reports are cut.
    news: BTreeMap<u64, i64>,
    serial: u64,
    /// This node's signs of life that no majority is known to have, with their times.
    unconfirmed: HashMap<i64, (Sign, u64)>,
    unconfirmed_since_ms: Option<u64>,
    /// The sessions that wait for [`promises`], and since when.
    asked: BTreeMap<i64, u64>,
    /// The requests for promises up to this time were given up.
    withdrawn_ms: Option<u64>,
    peers: Peers,
}

#[derive(Debug, Default)]
struct Timer {
    /// `None` until it is read from the tree. 0 for a session that has begun to end.
    timeout_ms: Option<u64>,
    /// The newest sign of life that any node has reported, and the node that serves the client.
    heard_clock_ms: u64,
    host: Option<u32>,
    /// Its key in `news`, or 0.
    serial: u64,
    /// When this node first knew of the session, or last answered it as the leader.
    known_clock_ms: u64,
    /// When this node last answered it as the leader, or gave its promise.
    answered_ms: u64,
    /// When this node last saw a mark.
    marked_ms: u64,
    /// A committed mark was written no earlier than this.
    logged_ms: Option<u64>,
    /// The journal record and the time of a mark whose commit is not known yet.
    tried: Option<(i64, u64)>,
}

impl Ledger {
    /// `run` tells this ledger from earlier ones of its node.
    pub(crate) fn new(options: &TreeOptions, run: i64, tree: &Tree<'_>) -> Result<Self, Error> {
        Ok(Self {
            heartbeat_ms: options.heartbeat.as_millis() as u64,
            now_ms: 0,
            clock_ms: 0,
            called_ms: None,
            leadership: None,
            blind_ms: 0,
            closed_ms: 0,
            next_census_ms: 0,
            follower: Follower::at(tree)?,
            timers: HashMap::new(),
            news: BTreeMap::new(),
            serial: 0,
            unconfirmed: HashMap::new(),
            unconfirmed_since_ms: None,
            asked: BTreeMap::new(),
            withdrawn_ms: None,
            peers: Peers::new(run, options.patience().as_millis() as u64),
        })
    }

    /// Comes before each call on the leader.
    pub(crate) fn begin_call(&mut self, leadership: (u64, u64), now_ms: u64) {
        self.advance(now_ms);
        self.lead(leadership);
    }

    /// Notes that this node leads in this epoch and term.
    pub(crate) fn lead(&mut self, leadership: (u64, u64)) {
        if self.leadership.is_none_or(|(known, _)| known < leadership) {
            self.leadership = Some((leadership, self.now_ms));
        }
    }

    pub(crate) fn advance(&mut self, now_ms: u64) {
        let gap_ms = now_ms.saturating_sub(self.now_ms);
        if self.is_in_touch() || self.called_ms.is_some_and(|at_ms| self.is_recent(at_ms)) {
            self.clock_ms += gap_ms.min(GAP_HEARTBEATS * self.heartbeat_ms);
        }
        self.now_ms += gap_ms;
    }

    /// The grace must cover the node that reports most rarely.
    pub(crate) fn allow_for(&mut self, heartbeat_ms: i64) {
        self.heartbeat_ms = self.heartbeat_ms.max(heartbeat_ms.clamp(0, 60_000) as u64);
    }

    /// This node serves no clients at present.
    pub(crate) fn note_closed(&mut self) {
        self.closed_ms = self.now_ms;
    }

    fn timer(&mut self, session: i64) -> &mut Timer {
        let (known_clock_ms, marked_ms) = (self.clock_ms, self.now_ms);
        let new = || Timer { known_clock_ms, marked_ms, ..Timer::default() };
        self.timers.entry(session).or_insert_with(new)
    }

    /// Notes a sign of life at a time of the shared clock, unless a later one is known.
    fn stamp(&mut self, session: i64, clock_ms: u64, host: Option<u32>) {
        let serial = self.serial + 1;
        let timer = self.timer(session);
        if clock_ms > timer.heard_clock_ms {
            (timer.heard_clock_ms, timer.host) = (clock_ms, host);
            let former = std::mem::replace(&mut timer.serial, serial);
            self.news.remove(&former);
            self.news.insert(serial, session);
            self.serial = serial;
        }
    }

    /// Notes a tick with its signs of life.
    pub(crate) fn hear_by_call(&mut self, sessions: &[i64]) {
        self.called_ms = Some(self.now_ms);
        sessions.iter().for_each(|session| self.stamp(*session, self.clock_ms, None));
    }

    /// Notes a request that the leader answers. Returns whether it must mark the session in the
    /// journal's record of this number.
    pub(crate) fn answer(&mut self, session: i64, timeout_ms: i32, record: i64) -> bool {
        let (now_ms, clock_ms, timeout_ms) = (self.now_ms, self.clock_ms, millis(timeout_ms));
        let timer = self.timer(session);
        (timer.known_clock_ms, timer.answered_ms) = (clock_ms, now_ms.max(timer.answered_ms));
        timer.timeout_ms = Some(timeout_ms);
        // A batch may be lost, so a mark counts only once the heartbeat has seen it.
        let is_due =
            timer.logged_ms.is_none_or(|at_ms| now_ms - at_ms > timeout_ms / MARKS_PER_TIMEOUT);
        if is_due {
            timer.tried.get_or_insert((record, now_ms));
        }
        is_due
    }

    /// Brings the ledger up to a committed state of the tree.
    pub(crate) fn look(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        let mut follower = self.follower;
        let followed = follower.follow_sessions(tree, |record, session| {
            let now_ms = self.now_ms;
            let timer = self.timer(session);
            (timer.marked_ms, timer.timeout_ms) = (now_ms, None);
            if let Some((_, tried_ms)) = timer.tried.take_if(|(first, _)| *first <= record) {
                timer.logged_ms = Some(tried_ms);
            }
        });
        self.follower = follower;
        if followed.is_err() {
            self.blind_ms = self.now_ms;
            self.next_census_ms = self.next_census_ms.min(self.now_ms + CENSUS_MS / 10);
        }
        self.take_census(tree)?;
        let is_open = |timer: &Timer| timer.timeout_ms.is_none() || self.is_silent(timer);
        let open = self.timers.iter().filter(|(_, timer)| is_open(timer));
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(session) = tree.session(id)? {
                self.timer(id).timeout_ms = Some(millis(session.timeout_ms));
            } else if let Some(timer) = self.timers.remove(&id) {
                self.news.remove(&timer.serial);
            }
        }
        Ok(())
    }

    /// As [`Ledger::look`], in a transaction that may not commit.
    pub(crate) fn glance(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        let (mut follower, now_ms) = (self.follower, self.now_ms);
        let mark = |_, session| self.timer(session).marked_ms = now_ms;
        if follower.follow_sessions(tree, mark).is_err() {
            self.blind_ms = now_ms;
        }
        self.take_census(tree)
    }

    fn take_census(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        if self.now_ms >= self.next_census_ms {
            self.next_census_ms = self.now_ms + CENSUS_MS;
            for session in tree.sessions()? {
                self.timer(session.id).timeout_ms = Some(millis(session.timeout_ms));
            }
        }
        Ok(())
    }

    /// The sessions that the leader is to end. A session that has begun to end comes last, so that
    /// a large session delays no other.
    pub(crate) fn overdue(&self) -> Vec<i64> {
        let over = self.timers.iter().filter(|(_, timer)| self.is_overdue(timer));
        let mut over: Vec<_> = over.map(|(id, timer)| (timer.timeout_ms == Some(0), *id)).collect();
        over.sort_unstable();
        over.into_iter().map(|(_, id)| id).collect()
    }

    fn silence_ms(&self, timer: &Timer) -> u64 {
        self.clock_ms.saturating_sub(timer.heard_clock_ms.max(timer.known_clock_ms))
    }

    fn is_silent(&self, timer: &Timer) -> bool {
        let grace_ms = GRACE_HEARTBEATS * self.heartbeat_ms;
        timer.timeout_ms.is_some_and(|timeout_ms| self.silence_ms(timer) > timeout_ms + grace_ms)
    }

    fn is_overdue(&self, timer: &Timer) -> bool {
        let (Some(timeout_ms), Some((_, leads_since_ms))) = (timer.timeout_ms, self.leadership)
        else {
            return false;
        };
        let by_others_ms = (timer.marked_ms + timeout_ms / MARKS_PER_TIMEOUT).max(self.blind_ms);
        let answered_ms = timer.answered_ms.max(by_others_ms.min(leads_since_ms));
        timeout_ms == 0
            || self.is_silent(timer)
                && self.now_ms > answered_ms.max(self.closed_ms) + timeout_ms
                && !self.waits_for_host(timer, timeout_ms)
    }
}

fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
