//! No answer waits for leases longer than [`LEASE_WAIT_MS`], by the clock of its node.
//!
//! A paused node answers late through no fault of its own. So the judge asks for two things that
//! hold in a pause too: the replica wants its next iteration in time, and no iteration ends with an
//! overdue answer.

use std::collections::BTreeMap;

use quorate_engine::{Index, Outcome, TransactionId};
use quorate_replica::replica::{Input, LEASE_WAIT_MS, Output};

use crate::world::World;

/// The unanswered requests of one process.
#[derive(Default)]
pub(super) struct Awaited {
    /// Each with the time from which it can only wait for leases, once that is known.
    since: BTreeMap<Request, Option<u64>>,
    /// The applied log index at which the commits were last looked up.
    applied: Index,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Request {
    Commit(TransactionId),
    Query(TransactionId),
    Reporter(u64),
}

impl Awaited {
    pub(super) fn note(&mut self, input: &Input, local: u64) {
        let (request, since) = match input {
            Input::Call { id, .. } => (Request::Commit(*id), None),
            // Its fence may take until the limit.
            Input::Outcome { id, limit_ms, .. } => (Request::Query(*id), Some(local + limit_ms)),
            Input::Acknowledge { token, .. } => (Request::Reporter(*token), Some(local)),
            _ => return,
        };
        self.since.insert(request, since);
    }
}

impl World {
    /// A client submits a transaction.
    pub(crate) fn await_commit(&mut self, slot: usize, id: TransactionId) {
        if let (Some(_), Some(process)) = (&self.leases, &mut self.nodes[slot]) {
            process.reading.awaited.since.insert(Request::Commit(id), None);
        }
    }

    pub(super) fn judge_answers(
        &mut self,
        slot: usize,
        is_iteration_over: bool,
        out: &[Output],
    ) -> Result<(), String> {
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let (awaited, local) = (&mut process.reading.awaited, process.clock.local(self.now));
        for request in out.iter().filter_map(answered_by) {
            let since = awaited.since.remove(&request).flatten();
            let since = since.filter(|_| !matches!(request, Request::Query(_))).unwrap_or(local);
            let held_ms = local.saturating_sub(since);
            self.report.leases.held_briefly += u64::from((1..LEASE_WAIT_MS).contains(&held_ms));
            self.report.leases.waited_out += u64::from(held_ms >= LEASE_WAIT_MS);
        }
        let applied = process.replica.applied();
        if std::mem::replace(&mut awaited.applied, applied) != applied {
            for (request, since) in &mut awaited.since {
                if let (Request::Commit(id), None) = (request, *since)
                    && let Outcome::Committed(index) = process.database.known_outcome(*id)
                    && index <= applied
                {
                    *since = Some(local);
                }
            }
        }
        let known = awaited.since.iter().filter_map(|(request, since)| Some(((*since)?, request)));
        let Some((since, request)) = known.min().filter(|_| is_iteration_over) else {
            return Ok(());
        };
        let (due, wakeup) = (since + LEASE_WAIT_MS, process.replica.next_wakeup());
        // After a pause, a query passes its limit only with the next tick.
        let needs_tick = matches!(request, Request::Query(_));
        if wakeup <= due && (local < due || needs_tick) {
            return Ok(());
        }
        Err(format!(
            "{slot} has held {request:?} since {since} of its clock; it is {local}, and its next \
             turn is at {wakeup}"
        ))
    }
}

/// The request that waits for leases no longer.
fn answered_by(output: &Output) -> Option<Request> {
    match output {
        Output::Complete { id, .. } | Output::Through { id } | Output::Called { id, .. } => {
            Some(Request::Commit(*id))
        }
        Output::Outcome { id, .. } => Some(Request::Query(*id)),
        Output::Fresh { token, .. } => Some(Request::Reporter(*token)),
        _ => None,
    }
}
