//! A node's list of its guests' sessions, by which it ends them when a guest is known to be gone.
//!
//! Each question of a guest or worker *claims* all its sessions. So the list needs no disk: the
//! next node or owner has it after one question. It only saves time, since a session that is
//! missing from it ends after its timeout.
//!
//! Invariants:
//! * Only a goodbye or the end of a process ends a session here, and never a broken connection.
//! * The node ends a session by its client's own `Close`, which a leader of any release does. That
//!   names the claim's owner number, so a session that another client has resumed stays.

use std::collections::HashMap;
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate::ClientId;
use tracing::{debug, info};

use super::messages::Claim;
use crate::error::Error;
use crate::heartbeat::NodeState;
use crate::leader::call::Call;
use crate::leader::{WRITE, writes};
use crate::session::encode;
use crate::tree::{Caller, Tree};
use crate::wire::request::Request;

/// The most claims of all guests, since a guest may invent ids.
const CLAIMS_MAX: usize = 1 << 20;

/// The most sessions that one call ends.
const CALL_SESSIONS: usize = 1024;

/// After so much silence a guest's claims are checked. A claim comes before its session is stored,
/// so a young one cannot be.
const SILENCE: Duration = Duration::from_secs(60);

/// The claims of a node's guests.
#[derive(Default)]
pub(crate) struct Claims {
    /// Each guest's newest claims, and when they came.
    by_client: HashMap<ClientId, (Vec<Claim>, Instant)>,
    /// The number of claims in `by_client`.
    count: usize,
    /// The claims of the guests that have ended.
    due: Vec<Claim>,
    /// Wakes the heartbeat for `due`.
    waker: Option<Waker>,
}

/// The call that ends due sessions, while one is under way.
#[derive(Default)]
pub(crate) struct Closing(Option<(Call, Vec<Claim>)>);

impl Claims {
    pub(super) fn replace(&mut self, client: ClientId, claims: Vec<Claim>) {
        self.remove(client);
        if !claims.is_empty() && self.count + self.due.len() + claims.len() <= CLAIMS_MAX {
            self.count += claims.len();
            self.by_client.insert(client, (claims, Instant::now()));
        }
    }

    pub(super) fn end(&mut self, client: ClientId) {
        let claims = self.remove(client);
        if !claims.is_empty() {
            self.due.extend(claims);
            self.waker.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Forgets the silent guests whose sessions have all ended or moved. A guest that was killed
    /// on another machine is never reported as ended.
    pub(crate) fn forget_stale(&mut self, tree: &Tree<'_>, now: Instant) -> Result<(), Error> {
        let mut stale = Vec::new();
        for (client, (claims, _)) in self.by_client.iter().filter(|it| now > it.1.1 + SILENCE) {
            let mut is_alive = false;
            for claim in claims {
                is_alive |= tree.session(claim.session)?.is_some_and(|it| it.owner == claim.owner);
            }
            stale.extend((!is_alive).then_some(*client));
        }
        stale.into_iter().for_each(|client| drop(self.remove(client)));
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    fn remove(&mut self, client: ClientId) -> Vec<Claim> {
        let claims = self.by_client.remove(&client).map(|(claims, _)| claims).unwrap_or_default();
        self.count -= claims.len();
        claims
    }

    fn take_due(&mut self, waker: &Waker) -> Vec<Claim> {
        self.waker = Some(waker.clone());
        self.due.split_off(self.due.len().saturating_sub(CALL_SESSIONS))
    }
}

impl Closing {
    /// Ends the sessions that are due. Returns the time after which it must be polled even if the
    /// waker was not woken.
    pub(crate) fn poll(&mut self, node: &NodeState, waker: &Waker) -> Option<Duration> {
        loop {
            if self.0.is_none() {
                let due = node.timekeeper.claims.lock().take_due(waker);
                self.0 = (!due.is_empty()).then(|| (close_call(node, &due), due));
            }
            let (call, claims) = self.0.as_mut()?;
            match call.poll(&node.database, waker) {
                None => return call.pause(),
                Some(Ok(answer)) => {
                    let unanswered = unanswered(claims, &answer);
                    node.timekeeper.claims.lock().due.extend(unanswered);
                }
                Some(Err(error)) => {
                    info!(
                        %error,
                        "cannot close the sessions of a disconnected client, so they stay until \
                         their timeout"
                    );
                }
            }
            self.0 = None;
        }
    }
}

fn close_call(node: &NodeState, claims: &[Claim]) -> Call {
    let close = encode(&Request::Close);
    let mut args = Vec::new();
    for claim in claims {
        let caller = Caller { session: claim.session, ids: &[] };
        writes::put_requests(&mut args, caller, claim.owner, [&close[..]].into_iter());
    }
    Call::new(WRITE, node.rules(), args).outlasting(node.options.patience())
}

/// The leader answers at least one request of a call, and leaves the rest when it has much work.
fn unanswered<'c>(claims: &'c [Claim], answer: &[u8]) -> &'c [Claim] {
    let mut count = 0;
    for (claim, answer) in claims.iter().zip(writes::answers(answer)) {
        match answer.code {
            0 => info!(
                "closing session {:#x}: its process exited or closed its database",
                claim.session
            ),
            code => debug!(code, "session {:#x} has ended or moved already", claim.session),
        }
        count += 1;
    }
    &claims[count.max(1)..]
}
