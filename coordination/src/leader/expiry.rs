//! The end of silent sessions, of empty containers and of old TTL znodes.
//!
//! Each node calls the tick procedure at every heartbeat with the sessions that it has heard from.
//! The arguments of a call are not logged, and the deadlines are in the leader's memory only.
//!
//! Invariant: a session ends only by a leader that heard nothing of it for its whole timeout, while
//! that leader could have heard. Hence:
//! * A new leader gives every session its full timeout.
//! * The timers' clock stands still while no calls run: without a quorum, during a schema change,
//!   while the leader's process is paused.
//! * The end of a session is a write like any other, so a deposed leader cannot commit it.

use std::collections::HashMap;

use super::Leader;
use super::writes::CALL_BYTES;
use crate::error::Error;
use crate::tree::{Tree, TreeWriter};
use crate::wire::jute::{Reader, Writer};

/// The clock counts at most so many heartbeats between two calls.
pub(crate) const GAP_HEARTBEATS: u64 = 2;

/// A sign of life waits for its node's next heartbeat, and then for the call.
const GRACE_HEARTBEATS: u64 = 2;

/// The timers are not taken back with a batch that runs again, so they can miss a session. They
/// look for such sessions this often.
const CENSUS_MS: u64 = 10_000;

/// The deadlines of all sessions, on the leader.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    heartbeat_ms: u64,
    /// The epoch and the term in which the deadlines were set.
    leadership: Option<(u64, u64)>,
    real_ms: u64,
    clock_ms: u64,
    next_census_ms: u64,
    sessions: HashMap<i64, Timer>,
}

#[derive(Debug)]
struct Timer {
    heard_ms: u64,
    timeout_ms: u64,
}

impl Timers {
    pub(crate) fn new(heartbeat_ms: u64) -> Self {
        Self { heartbeat_ms, ..Self::default() }
    }

    /// Comes before each call.
    pub(crate) fn advance(&mut self, leadership: (u64, u64), real_ms: u64) {
        if self.leadership != Some(leadership) {
            *self = Self { leadership: Some(leadership), ..Self::new(self.heartbeat_ms) };
        }
        let gap_ms = real_ms.saturating_sub(std::mem::replace(&mut self.real_ms, real_ms));
        self.clock_ms += gap_ms.min(GAP_HEARTBEATS * self.heartbeat_ms);
    }

    pub(super) fn start(&mut self, session: i64, timeout_ms: i32) {
        let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
        self.sessions.insert(session, Timer { heard_ms: self.clock_ms, timeout_ms });
    }

    fn hear(&mut self, session: i64) {
        self.sessions.entry(session).and_modify(|timer| timer.heard_ms = self.clock_ms);
    }

    fn take_census(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        if self.clock_ms < self.next_census_ms {
            return Ok(());
        }
        self.next_census_ms = self.clock_ms + CENSUS_MS;
        let known = std::mem::take(&mut self.sessions);
        for session in tree.sessions()? {
            let heard_ms = known.get(&session.id).map_or(self.clock_ms, |timer| timer.heard_ms);
            let timeout_ms = u64::try_from(session.timeout_ms).unwrap_or(0);
            self.sessions.insert(session.id, Timer { heard_ms, timeout_ms });
        }
        Ok(())
    }

    fn overdue(&self) -> Vec<i64> {
        let now_ms = self.clock_ms.saturating_sub(GRACE_HEARTBEATS * self.heartbeat_ms);
        let is_over = |timer: &Timer| timer.heard_ms + timer.timeout_ms < now_ms;
        let over = self.sessions.iter().filter(|(_, timer)| is_over(timer));
        let mut ids: Vec<i64> = over.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }
}

/// The arguments of a tick: the node's interval, the living sessions, the znodes that seem due,
/// and the limit for unused containers.
pub(crate) fn arguments(
    heartbeat_ms: u64,
    heard: &[i64],
    due: &[String],
    unused_ms: i64,
) -> Vec<u8> {
    let mut args = Vec::new();
    args.long(heartbeat_ms as i64);
    args.list(heard, |out, id| out.long(*id)).list(due, |out, path| out.text(path));
    args.long(unused_ms);
    args
}

pub(crate) fn run(leader: Leader<'_>, args: &[u8]) -> Result<Vec<u8>, Error> {
    let Leader { tree, rules, time_ms, timers } = leader;
    let mut args = Reader(args);
    // The grace must cover the node that reports most rarely.
    timers.heartbeat_ms = timers.heartbeat_ms.max(args.long()?.clamp(0, 60_000) as u64);
    let (heard, due) = (args.list(Reader::long)?, args.list(Reader::text)?);
    // Nodes of the first releases neither send nor read this.
    let unused_ms = args.long().unwrap_or(0);
    timers.take_census(&tree)?;
    heard.into_iter().for_each(|session| timers.hear(session));
    TreeWriter::run(tree, rules, time_ms, |writer| {
        due.iter().try_for_each(|path| writer.collect(path, unused_ms))?;
        for id in timers.overdue() {
            // The timer outlives the session by one tick, in case this batch has to run again.
            if writer.session(id)?.is_none() {
                timers.sessions.remove(&id);
                continue;
            }
            tracing::info!("session {id:#x} expires");
            writer.next_zxid();
            writer.end_session(id)?;
            if writer.work_bytes() >= CALL_BYTES {
                break;
            }
        }
        Ok(Vec::new())
    })
}
