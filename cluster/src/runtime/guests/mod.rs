//! A node's guests, each served by a thread of its own.
//!
//! ```text
//!   listener --applies--> tap --> visit's thread --image, commits, answers--> guest
//!   listener <--inbox------------ visit's thread <--requests----------------- guest
//! ```
//!
//! The listener only admits a guest. From then on it never waits for the guest, and the replica
//! does not know that guests exist: their commits are commits of this node.

mod requests;
mod visit;

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use mio::Token;
use tracing::warn;

use super::Runtime;
use crate::params::ClusterParams;
use crate::transport::{Waker, Watch};
use crate::wire::guest::Standing;
use visit::Host;

/// The visits of a node. Dropping it wakes their threads, which find that the node has ended.
#[derive(Debug)]
pub(super) struct Guests {
    visits: Vec<(JoinHandle<()>, Arc<Waker>)>,
    limit: u32,
    queue_bytes: usize,
    /// How many guests came so far.
    count: u64,
}

impl Guests {
    pub(super) fn new(params: &ClusterParams) -> Self {
        let queue_bytes = usize::try_from(params.cluster_send_buf_bytes).unwrap_or(usize::MAX);
        Self { visits: Vec::new(), limit: params.max_guests, queue_bytes, count: 0 }
    }

    /// How many guests are here now.
    pub(super) fn present(&self) -> u32 {
        self.visits.iter().filter(|(thread, _)| !thread.is_finished()).count() as u32
    }
}

impl Drop for Guests {
    fn drop(&mut self) {
        for (_, waker) in &self.visits {
            let _ = waker.wake(); // else the thread's next look at the clock finds the end
        }
    }
}

impl Runtime {
    /// Starts a thread for a guest that has shown an operator's credentials, if there is room.
    pub(super) fn guest_came(&mut self, token: Token, version: u16) {
        self.guests.visits.retain(|(thread, _)| !thread.is_finished());
        let limit = self.guests.limit;
        if self.guests.present() >= limit {
            return self.transport().refuse_guest(token, limit);
        }
        let Some(line) = self.transport().release_guest(token, version, 0) else { return };
        self.guests.count += 1;
        let started = Watch::new().and_then(|(watch, waker)| {
            let host = Host {
                shared: Arc::clone(&self.shared),
                applier: self.applier.clone(),
                waker: Arc::clone(&waker),
                queue_bytes: self.guests.queue_bytes,
                number: self.guests.count,
            };
            let arrival = (self.replica.core().map(|_| self.stamp.0), self.standing());
            let serve = move || visit::serve(&host, line, watch, arrival);
            Ok((thread::Builder::new().name("quorate-host".into()).spawn(serve)?, waker))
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
