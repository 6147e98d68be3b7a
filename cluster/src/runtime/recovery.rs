//! Asks the other nodes for their positions before `recover`. The replica judges the answers.
//!
//! Each question has a connection of its own, as an operator's has. So it also reaches nodes that
//! have no link to this one, such as those that have removed it.

use std::sync::Arc;
use std::time::Duration;

use quorate_consensus::{NodeId, Ticks};
use quorate_forks::Thread;

use super::Runtime;
use super::command::Command;
use crate::admin::{AdminError, AdminRequest};
use crate::client::{AdminClient, survey};
use crate::wire::WANTS_NO_WAIT;

/// How long a node that is thought to be lost has for showing that it is not, ms.
const ASK_MS: Ticks = 2_000;

impl Runtime {
    /// Asks all nodes at once. The request then comes back as [`Command::Recover`].
    pub(super) fn begin_recovery(
        &self,
        token: u64,
        request: AdminRequest,
    ) -> Result<(), AdminError> {
        let checked = self.asker.credentials().clone();
        let limit = Duration::from_millis(ASK_MS.min(checked.params().stop_limit_ms / 4));
        let (_, is_forced) = request.unforced();
        // The rest of the request's time is for the recovery itself.
        let half = Duration::from_millis(checked.params().stop_limit_ms / 2);
        let patience = if is_forced { limit } else { half };
        let dial = move |addr: &str| {
            let credentials = (checked.tls().cloned(), checked.secrets());
            AdminClient::dial_with(addr, limit, credentials, WANTS_NO_WAIT)
        };
        let nodes = self.addresses_of_others();
        let shared = Arc::downgrade(&self.shared);
        let started = Thread::named("quorate-ask").spawn(move || {
            let found = survey(nodes, (limit, patience), dial);
            if let Some(shared) = shared.upgrade() {
                shared.tell(Command::Recover(token, request, found));
            }
        });
        let failed =
            |why| AdminError::Unsupported { what: format!("cannot start a thread: {why}") };
        started.map(drop).map_err(failed)
    }

    /// After a move a node may run at the address of this node's settings.
    fn addresses_of_others(&self) -> Vec<(NodeId, String)> {
        let mut addresses = Vec::new();
        for other in self.nodes.iter().flatten().filter(|other| other.node_id != self.own) {
            let node = other.node_id;
            addresses.push((node, other.addr.clone()));
            let moved = self.transport.as_ref().and_then(|it| it.other_address(node));
            addresses.extend(moved.map(|address| (node, address.to_string())));
        }
        addresses
    }
}
