//! Asks the other nodes for their positions before `recover`. The replica judges the answers.
//!
//! Each question has a connection of its own, as an operator's has. So it also reaches nodes that
//! have no link to this one, such as those that have removed it.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use quorate_consensus::Ticks;
use quorate_forks::Thread;

use super::Runtime;
use super::command::Command;
use crate::admin::{AdminError, AdminRequest};
use crate::client::AdminClient;
use crate::params::Checked;
use crate::position::NodePosition;

/// How long a node that is thought to be lost has for showing that it is not, ms.
const ASK_MS: Ticks = 2_000;

impl Runtime {
    /// Asks all nodes at once. The request then comes back as [`Command::Recover`].
    pub(super) fn begin_recovery(
        &self,
        token: u64,
        request: AdminRequest,
    ) -> Result<(), AdminError> {
        let checked = self.asker.credentials();
        let limit = Duration::from_millis(ASK_MS.min(checked.params().stop_limit_ms / 4));
        let (deadline, (sender, answers)) = (Instant::now() + limit, mpsc::channel());
        for other in self.nodes.iter().flatten().filter(|other| other.node_id != self.own) {
            let (addr, checked, sender) = (other.addr.clone(), checked.clone(), sender.clone());
            spawn(move || drop(sender.send(ask(&addr, limit, &checked))))?;
        }
        drop(sender);
        let shared = Arc::downgrade(&self.shared);
        // The lookup of a name has no time limit, so the threads are not joined.
        spawn(move || {
            let next = || answers.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let positions = std::iter::from_fn(|| next().ok()).flatten().collect();
            if let Some(shared) = shared.upgrade() {
                shared.tell(Command::Recover(token, request, positions));
            }
        })
    }
}

fn ask(addr: &str, limit: Duration, checked: &Checked) -> Option<NodePosition> {
    let (tls, secrets) = (checked.tls().cloned(), checked.secrets());
    AdminClient::dial_with(addr, limit, (tls, secrets), 0).ok()?.position()
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), AdminError> {
    let started = Thread::named("quorate-ask").spawn(work);
    started
        .map(drop)
        .map_err(|why| AdminError::Unsupported { what: format!("cannot start a thread: {why}") })
}
