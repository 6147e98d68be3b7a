//! A node's guests: who may come, and who is here.
//!
//! The listener only admits a guest, and hands it to a [`Server`]. From then on it never waits for
//! the guest, and the replica does not know that guests exist: their commits and calls are those of
//! this node.

use std::sync::Arc;

use mio::Token;
use tracing::warn;

use super::Runtime;
use crate::calls::Services;
use crate::clients::Dated;
use crate::clients::serving::{Arrival, Presence, Server};
use crate::health::GuestInfo;
use crate::params::ClusterParams;
use crate::procedure::{Budget, Procedures};
use crate::rights::UserRole;
use crate::wall_clock::unix_ms;
use crate::wire::guest::Standing;
use crate::wire::{
    READS_CLIENT_IDS, READS_EMPTYINGS, READS_GUEST_CALLS, READS_GUEST_CHANGES, READS_GUEST_LEASES,
    READS_KEY_SUFFIXES, WANTS_BACKUP,
};

/// This many operators can visit even if other guests have taken all places.
const OPERATOR_PLACES: usize = 4;

/// The most backups at a time; each has a thread.
const BACKUPS_MAX: u32 = 16;

/// A guest reports data of this age as a problem, ms.
const LONG_LAG_MS: u64 = 3_000;

/// The visits of a node. Dropping it ends them.
#[derive(Debug)]
pub(super) struct Guests {
    /// Started for the first guest.
    server: Option<Server>,
    visits: Vec<Visit>,
    limit: u32,
    queue_bytes: usize,
    /// The room for the calls of all guests.
    budget: Arc<Budget>,
    /// How many guests came so far.
    count: u64,
}

#[derive(Debug)]
struct Visit {
    presence: Presence,
    info: GuestInfo,
    role: UserRole,
    /// Backups have places of their own.
    is_backup: bool,
    reads_key_suffixes: bool,
}

impl Guests {
    pub(super) fn new(params: &ClusterParams) -> Self {
        let queue_bytes = usize::try_from(params.cluster_send_buf_bytes).unwrap_or(usize::MAX);
        // Calls may all be sent again at once, and the node's own may fill half of a link's buffer.
        let budget =
            Budget::new(usize::try_from(params.send_burst_bytes() / 4).unwrap_or(usize::MAX));
        Self {
            server: None,
            visits: Vec::new(),
            limit: params.max_guests,
            queue_bytes,
            budget,
            count: 0,
        }
    }

    /// How many guests are here now.
    pub(super) fn present(&self) -> u32 {
        self.running(false).count() as u32
    }

    /// True if a guest that is here cannot read key suffixes.
    pub(super) fn has_older(&self) -> bool {
        self.running(false).any(|visit| !visit.reads_key_suffixes)
    }

    pub(super) fn listed(&self) -> Vec<GuestInfo> {
        self.running(false).map(|visit| visit.info.clone()).collect()
    }

    fn running(&self, is_backup: bool) -> impl Iterator<Item = &Visit> {
        self.visits.iter().filter(move |it| it.is_backup == is_backup && it.presence.is_here())
    }

    fn limit_of(&self, is_backup: bool) -> u32 {
        if is_backup { self.limit.min(BACKUPS_MAX) } else { self.limit }
    }

    fn has_room(&self, role: UserRole, is_backup: bool) -> bool {
        let limit = self.limit_of(is_backup) as usize;
        let operators = self.running(is_backup).filter(|visit| visit.role == UserRole::Operator);
        self.running(is_backup).count() < limit
            || role == UserRole::Operator && operators.count() < OPERATOR_PLACES.min(limit)
    }
}

impl Runtime {
    /// Lets a guest in that may read, if there is room. `reads` is from its hello.
    pub(super) fn guest_came(&mut self, token: Token, version: u16, reads: u64) {
        self.guests.visits.retain(|visit| visit.presence.is_here());
        let is_backup = reads & WANTS_BACKUP != 0;
        let Some(role) = self.transport().role_of_guest(token) else { return };
        if !self.guests.has_room(role, is_backup) {
            let limit = self.guests.limit_of(is_backup);
            return self.transport().refuse_guest(token, limit);
        }
        let granted = reads
            & (READS_CLIENT_IDS
                | READS_EMPTYINGS
                | READS_GUEST_CALLS
                | READS_GUEST_CHANGES
                | READS_GUEST_LEASES
                | WANTS_BACKUP);
        let Some(line) = self.transport().release_guest(token, version, granted) else { return };
        self.guests.count += 1;
        let caller = line.caller();
        let info = GuestInfo::new(
            caller.name.clone(),
            role.name().to_owned(),
            caller.address.clone(),
            caller.serial.clone(),
            unix_ms(),
        );
        let arrival = Arrival {
            line,
            reads,
            number: self.guests.count,
            queue_bytes: self.guests.queue_bytes,
            cluster_id: self.replica.core().map(|_| self.stamp.0),
            standing: self.first_standing(),
        };
        match self.guest_server().map(|server| server.add_guest(arrival)) {
            Ok(presence) => {
                if reads & READS_EMPTYINGS == 0 && !is_backup {
                    let mut older = self.shared.older_guests.lock();
                    older.retain(Presence::is_here);
                    older.push(presence.clone());
                }
                let reads_key_suffixes = reads & READS_KEY_SUFFIXES != 0;
                if !reads_key_suffixes && !self.guests.has_older() {
                    self.checkups.due_at = 0; // the next round tells the other nodes
                }
                self.guests.visits.push(Visit {
                    presence,
                    info,
                    role,
                    is_backup,
                    reads_key_suffixes,
                });
            }
            Err(error) => warn!(
                %error,
                "closed a guest's connection: cannot start a thread for it"
            ),
        }
    }

    /// The tables of the procedures and services that this node runs.
    pub(crate) fn handlers(&self) -> (Arc<Procedures>, Arc<Services>) {
        (Arc::clone(&self.runner.procedures), Arc::clone(&self.services))
    }

    fn guest_server(&mut self) -> std::io::Result<&Server> {
        let server = match self.guests.server.take() {
            Some(server) => server,
            None => Server::new(
                self.shared.clone(),
                self.applier.clone(),
                Arc::clone(&self.runner.procedures),
                Arc::clone(&self.services),
                Arc::clone(&self.guests.budget),
            )?,
        };
        server.start()?;
        Ok(self.guests.server.insert(server))
    }

    /// An admission has no time that could be set back, so it names a long lag as trouble.
    fn first_standing(&self) -> Standing {
        let Dated { mut standing, lag_ms } = self.standing();
        if standing.trouble.is_none() && lag_ms >= LONG_LAG_MS {
            standing.trouble = Some(format!("node {} is {} s behind", self.own, lag_ms / 1_000));
        }
        standing
    }

    /// This node's standing, as it is reported to a guest.
    pub(super) fn standing(&self) -> Dated {
        let status = self.replica.status();
        let trouble = (!status.ready || !status.quorum).then(|| {
            // The advice is for the node's operator, not for its guests.
            let reasons = self.replica.reasons_to_wait().into_iter();
            let reasons = reasons.map(|(node, why)| format!("node {node}: {}", why.cause));
            let state = if status.quorum { "is not up to date" } else { "has no quorum" };
            let reasons = reasons.collect::<Vec<_>>().join("; ");
            let waits = if reasons.is_empty() { "" } else { " and is waiting for " };
            format!("node {} {state}{waits}{reasons}", self.own)
        });
        let addresses = self.nodes.iter().flatten().map(|node| node.addr.clone()).collect();
        let index = self.applier.database().visible_index();
        let lag_ms = self.replica.age_ms(self.now());
        Dated { standing: Standing { index, trouble, addresses }, lag_ms }
    }
}
