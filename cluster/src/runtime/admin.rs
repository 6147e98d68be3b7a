//! Admin requests: from a call inside the process or from an admin connection to the replica, and
//! the answer back to the caller.
//!
//! Each request is checked against its caller's role here. A status request is answered at once.
//! Every other request is logged, and gets a token and a time limit, so that the operator gets an
//! answer even if the replica never gives one.

use std::collections::BTreeMap;
use std::sync::Arc;

use mio::Token;
use quorate_consensus::Ticks;
use quorate_engine::CommitPath;
use tracing::info;

use super::Runtime;
use crate::address::Address;
use crate::admin::{AdminAnswer, AdminError, AdminRequest};
use crate::error::ReloadError;
use crate::params::Checked;
use crate::position::Survey;
use crate::replica::Input;
use crate::rights::{AUDIT, Caller, UserRole};
use crate::slot::Slot;
use crate::transport::posts::Posts;

/// Where an answer goes.
#[derive(Debug)]
pub(super) enum AdminReply {
    /// To a thread of this process.
    Slot(Arc<Slot<AdminAnswer>>),
    /// To an admin connection.
    Connection(Token),
}

/// The requests the replica has not answered.
#[derive(Debug)]
pub(super) struct AdminRequests {
    waiting: BTreeMap<u64, (Ticks, AdminReply)>,
    next_token: u64,
    limit_ms: Ticks,
}

impl AdminRequests {
    pub(super) fn new(limit_ms: Ticks) -> Self {
        Self { waiting: BTreeMap::new(), next_token: 1, limit_ms }
    }

    pub(super) fn is_waiting(&self, token: u64) -> bool {
        self.waiting.contains_key(&token)
    }

    /// The earliest deadline of a request.
    pub(super) fn next_deadline(&self) -> Ticks {
        self.waiting.values().map(|(deadline, _)| *deadline).min().unwrap_or(Ticks::MAX)
    }
}

impl Runtime {
    /// The posts, which the program sends and takes without the listener.
    pub(crate) fn posts(&mut self) -> Arc<Posts> {
        self.transport().posts()
    }

    /// Answers, or asks the replica.
    pub(super) fn admin(&mut self, now: Ticks, request: AdminRequest, reply: AdminReply) {
        let Some(caller) = self.caller_of(&reply) else { return };
        // Only a request that is checked against other nodes differs when it is forced.
        let request = match request.unforced() {
            (
                AdminRequest::RemoveNode { .. }
                | AdminRequest::SetRank { .. }
                | AdminRequest::Revoke(_)
                | AdminRequest::Recover,
                _,
            ) => request,
            (other, _) => other.clone(),
        };
        let Caller { address: from, role, serial, .. } = &caller;
        if let Err(denied) = caller.require(request.needs()) {
            info!(target: AUDIT, %caller, from, %role, serial, ?request, "refused a request");
            return self.admin_reply(&reply, AdminAnswer::Refused(AdminError::Denied(denied)));
        }
        if request == AdminRequest::Status {
            let answer = AdminAnswer::Status(Box::new(self.status()));
            return self.admin_reply(&reply, answer);
        }
        if request == AdminRequest::Position {
            let answer = AdminAnswer::Position(Box::new(self.replica.position()));
            return self.admin_reply(&reply, answer);
        }
        if let Err(error) = self.check_addr(&request) {
            return self.admin_reply(&reply, AdminAnswer::Refused(error));
        }
        let certificate = match reply {
            AdminReply::Connection(token) => self.transport().certificate_at(token),
            AdminReply::Slot(_) => None,
        };
        info!(target: AUDIT, %caller, from, certificate, ?request, "received an operator request");
        let requests = &mut self.admin_requests;
        let token = requests.next_token;
        requests.next_token += 1;
        requests.waiting.insert(token, (now + requests.limit_ms, reply));
        let begun = match request.unforced() {
            (AdminRequest::Revoke(revoked), is_forced) => {
                self.begin_revocation(token, &caller, revoked, true, is_forced)
            }
            (AdminRequest::Reinstate(revoked), _) => {
                self.begin_revocation(token, &caller, revoked, false, false)
            }
            (AdminRequest::ResetClock, _) => self.begin_clock_reset(token),
            (AdminRequest::Recover, _) => self.begin_recovery(token, request.clone()),
            _ => return self.pass_on(now, token, request),
        };
        if let Err(error) = begun {
            self.admin_answered(token, AdminAnswer::Refused(error));
        }
    }

    /// Continues a `recover` with the other nodes' positions, unless its time is over.
    pub(super) fn recover(
        &mut self,
        now: Ticks,
        token: u64,
        request: AdminRequest,
        survey: Survey,
    ) {
        if self.admin_requests.waiting.contains_key(&token) {
            self.replica.note_survey(survey);
            self.pass_on(now, token, request);
        }
    }

    fn pass_on(&mut self, now: Ticks, token: u64, request: AdminRequest) {
        let (id, low_water) = self.shared.next_id();
        let random = self.next_random();
        let input = Input::Admin { token, request, id, low_water, random };
        self.replica.step(now, input, &mut self.outputs);
    }

    /// Takes the certificates and secrets of other parameters.
    pub(super) fn reload(&mut self, checked: &Checked) -> Result<(), ReloadError> {
        if checked.params().node_id != self.own.0 {
            return Err(ReloadError::NeedsRestart { what: "the node's id" });
        }
        self.transport().reload(checked.tls().cloned(), checked.secrets().clone())?;
        self.give_arbiter_credentials(checked);
        Ok(())
    }

    /// The sender of a request; `None` if its connection has ended.
    fn caller_of(&mut self, reply: &AdminReply) -> Option<Caller> {
        match reply {
            AdminReply::Slot(_) => {
                Some(Caller::new("the program", "this node", UserRole::Operator))
            }
            AdminReply::Connection(token) => self.transport().caller_at(*token).cloned(),
        }
    }

    /// An address in a request must be one this node's own parameters would allow.
    fn check_addr(&self, request: &AdminRequest) -> Result<(), AdminError> {
        let addr = match request {
            AdminRequest::AddNode { addr, .. } | AdminRequest::SetAddress { addr, .. } => addr,
            _ => return Ok(()),
        };
        let invalid = |what| Err(AdminError::Invalid { what });
        match Address::given(addr) {
            Err(why) => invalid(format!("{addr:?} is not a valid address: {why}")),
            Ok(Address::Zoned(..)) => invalid(format!(
                "{addr:?} names a network interface, whose name differs between machines. Set this \
                 address in each node's own node list instead"
            )),
            Ok(address) if !self.allows_remote && !address.is_local() => invalid(format!(
                "{addr:?} is beyond loopback, where plain TCP is open to anyone. Use a loopback \
                 address, or restart the nodes with `tls` (or `insecure` on a trusted network)"
            )),
            Ok(address) if address.network() != self.network => invalid(format!(
                "{addr:?} does not match the cluster's network type, {:?}",
                self.network
            )),
            Ok(_) => Ok(()),
        }
    }

    /// Passes the replica's answer on.
    pub(super) fn admin_answered(&mut self, token: u64, answer: AdminAnswer) {
        self.revocations.note_answer(token, &answer);
        if let Some((_, reply)) = self.admin_requests.waiting.remove(&token) {
            self.admin_reply(&reply, answer);
        }
    }

    /// Answers the requests that have timed out.
    pub(super) fn admin_tick(&mut self, now: Ticks) {
        if now < self.admin_requests.next_deadline() {
            return;
        }
        let limit_ms = self.admin_requests.limit_ms;
        let waiting = std::mem::take(&mut self.admin_requests.waiting);
        for (token, (deadline, reply)) in waiting {
            if now >= deadline {
                let answer = AdminAnswer::Refused(AdminError::TimedOut { limit_ms });
                self.admin_reply(&reply, answer);
            } else {
                self.admin_requests.waiting.insert(token, (deadline, reply));
            }
        }
    }

    /// Refuses all waiting requests, as the node ends.
    pub(super) fn admin_end(&mut self) {
        for (_, reply) in std::mem::take(&mut self.admin_requests.waiting).into_values() {
            self.admin_reply(&reply, AdminAnswer::Refused(AdminError::Stopped));
        }
    }

    fn admin_reply(&mut self, reply: &AdminReply, answer: AdminAnswer) {
        match reply {
            AdminReply::Slot(slot) => slot.fill(answer),
            AdminReply::Connection(token) => {
                if let Some(transport) = &mut self.transport {
                    transport.answer_admin(*token, &answer);
                }
            }
        }
    }
}
