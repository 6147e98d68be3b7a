//! A node's guests, each served by a thread of its own.
//!
//! ```text
//!   listener --applies--> tap --> visit's thread --image, commits, answers--> guest
//!   listener <--inbox------------ visit's thread <--requests----------------- guest
//! ```
//!
//! The listener only admits a guest. From then on it never waits for the guest, and the replica
//! does not know that guests exist: their commits and calls are those of this node.

mod backup;
mod feed;
mod requests;
mod visit;

use std::sync::Arc;
use std::thread::JoinHandle;

use mio::Token;
use quorate_forks::Thread;
use tracing::warn;

use super::Runtime;
use crate::health::GuestInfo;
use crate::params::ClusterParams;
use crate::procedure::Budget;
use crate::transport::{Waker, Watch};
use crate::wall_clock::unix_ms;
use crate::wire::guest::Standing;
use crate::wire::{
    READS_CLIENT_IDS, READS_GUEST_CALLS, READS_GUEST_CHANGES, READS_NEW_WORDS, WANTS_BACKUP,
};

pub(crate) use requests::Requests;
pub(crate) use visit::{Host, UNSENT_BYTES_MAX};

/// The visits of a node. Dropping it wakes their threads, which find that the node has ended.
#[derive(Debug)]
pub(super) struct Guests {
    visits: Vec<Served>,
    limit: u32,
    queue_bytes: usize,
    /// The room for the calls of all guests.
    budget: Arc<Budget>,
    /// How many guests came so far.
    count: u64,
}

#[derive(Debug)]
struct Served {
    thread: JoinHandle<()>,
    waker: Arc<Waker>,
    info: GuestInfo,
    /// Backups have places of their own, as many as guests have.
    is_backup: bool,
}

impl Guests {
    pub(super) fn new(params: &ClusterParams) -> Self {
        let queue_bytes = usize::try_from(params.cluster_send_buf_bytes).unwrap_or(usize::MAX);
        // Calls may all be sent again at once, and the node's own may fill half of a link's buffer.
        let budget =
            Budget::new(usize::try_from(params.send_burst_bytes() / 4).unwrap_or(usize::MAX));
        Self { visits: Vec::new(), limit: params.max_guests, queue_bytes, budget, count: 0 }
    }

    /// How many guests are here now.
    pub(super) fn present(&self) -> u32 {
        self.running(false).count() as u32
    }

    pub(super) fn listed(&self) -> Vec<GuestInfo> {
        self.running(false).map(|served| served.info.clone()).collect()
    }

    fn running(&self, is_backup: bool) -> impl Iterator<Item = &Served> {
        self.visits.iter().filter(move |it| it.is_backup == is_backup && !it.thread.is_finished())
    }
}

impl Drop for Guests {
    fn drop(&mut self) {
        for Served { waker, .. } in &self.visits {
            let _ = waker.wake(); // else the thread's next look at the clock finds the end
        }
    }
}

impl Runtime {
    /// Starts a thread for a guest that may read, if there is room. `reads` is from its hello.
    pub(super) fn guest_came(&mut self, token: Token, version: u16, reads: u64) {
        self.guests.visits.retain(|served| !served.thread.is_finished());
        let (limit, is_backup) = (self.guests.limit, reads & WANTS_BACKUP != 0);
        if self.guests.running(is_backup).count() >= limit as usize {
            return self.transport().refuse_guest(token, limit);
        }
        let granted =
            reads & (READS_CLIENT_IDS | READS_GUEST_CALLS | READS_GUEST_CHANGES | WANTS_BACKUP);
        let Some(line) = self.transport().release_guest(token, version, granted) else { return };
        self.guests.count += 1;
        let caller = line.caller().clone();
        let info = GuestInfo {
            name: caller.name.clone(),
            role: caller.role.name().to_owned(),
            address: caller.address.clone(),
            serial: caller.serial.clone(),
            since_unix_ms: unix_ms(),
        };
        let started = Watch::new().and_then(|(watch, waker)| {
            let host = Host {
                shared: Arc::clone(&self.shared),
                applier: self.applier.clone(),
                procedures: Arc::clone(&self.runner.procedures),
                budget: Arc::clone(&self.guests.budget),
                waker: Arc::clone(&waker),
                queue_bytes: self.guests.queue_bytes,
                number: self.guests.count,
                caller,
                knows_roles: reads & READS_GUEST_CHANGES != 0,
                knows_words: reads & READS_NEW_WORDS != 0,
                wants_backup: is_backup,
            };
            let arrival = (self.replica.core().map(|_| self.stamp.0), self.standing());
            let serve = move || visit::serve(&host, line, watch, arrival);
            let thread = Thread::named("quorate-host").spawn(serve)?;
            Ok(Served { thread, waker, info, is_backup })
        });
        match started {
            Ok(visit) => self.guests.visits.push(visit),
            Err(error) => warn!(%error, "no thread for a guest; closed its connection"),
        }
    }

    /// This node's standing, as it is reported to a guest.
    pub(super) fn standing(&self) -> Standing {
        let status = self.replica.status();
        let trouble = (!status.ready || !status.quorum).then(|| {
            let reasons =
                status.waiting_for.iter().map(|(node, why)| format!("node {node}: {why}"));
            let state = if status.quorum { "is not up to date" } else { "has no quorum" };
            let reasons = reasons.collect::<Vec<_>>().join("; ");
            let waits = if reasons.is_empty() { "" } else { " and waits for " };
            format!("node {} {state}{waits}{reasons}", self.own)
        });
        let addresses = self.nodes.iter().flatten().map(|node| node.addr.clone()).collect();
        Standing { index: self.applier.database().visible_index(), trouble, addresses }
    }
}
