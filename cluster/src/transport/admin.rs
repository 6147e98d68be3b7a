//! Admin connections, from programs that are not nodes, and the limits on them.
//!
//! An admin connection belongs to no link, and has one request at a time: it is not read while a
//! request is in progress or its answer is unsent. At most [`ADMIN_MAX`] are open, and an idle
//! connection gives way to a new one. A connection without a request for [`ADMIN_IDLE_MS`] is
//! closed. At most [`ADMIN_STRANGERS_MAX`] may come from addresses of [strangers](super::room), so
//! strangers cannot lock out an operator on a node's machine. The caller's certificate and secret
//! give it its [role](super::rights). Without either, any program that can reach the address is an
//! operator, just as it could join as a node. The runtime checks and logs each request.

use mio::Token;
use quorate_consensus::Ticks;
use tracing::info;

use super::connection::{Connection, Ended};
use super::room::Caller;
use super::state::State;
use super::{LinkEvent, NEVER, Transport};
use crate::admin::{AdminAnswer, AdminRequest};
use crate::error::RejectReason;
use crate::rights::UserRole;
use crate::wire::{
    AdminHello, AdminWelcome, FrameWriter, Kind, READS_CLOCKS, READS_GUESTS, READS_ROLES, VERSION,
    VERSION_MIN, encode_admin_answer_for,
};

/// How many admin connections may be open.
const ADMIN_MAX: usize = 8;

/// How many admin connections may come from strangers' addresses.
const ADMIN_STRANGERS_MAX: usize = 4;

/// How long an admin connection may stay idle, ms.
const ADMIN_IDLE_MS: Ticks = 60_000;

/// The state of an admin connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdminState {
    /// No request has been in progress since this time.
    Idle { since: Ticks },
    /// A request is under way.
    Busy,
}

impl AdminState {
    /// When the connection is idle for too long.
    pub(super) fn deadline(self) -> Ticks {
        match self {
            AdminState::Idle { since } => since + ADMIN_IDLE_MS,
            AdminState::Busy => NEVER,
        }
    }
}

impl Transport {
    /// Answers a request of an admin connection; does nothing if the connection has ended.
    pub(crate) fn answer_admin(&mut self, token: Token, answer: &AdminAnswer) {
        let now = self.now;
        let Some(connection) = self.connections.get_mut(&token) else { return };
        if !matches!(connection.state, State::Admin(AdminState::Busy)) {
            return;
        }
        connection.state = State::Admin(AdminState::Idle { since: now });
        let mut frame = FrameWriter::new();
        encode_admin_answer_for(connection.reads, answer, frame.writer());
        self.queue(token, Kind::AdminAnswer, frame);
    }

    pub(super) fn admin_hello(&mut self, token: Token, hello: &AdminHello) {
        let Some(version) = hello.common_version() else {
            let reason = RejectReason::VersionUnsupported { min: VERSION_MIN, max: VERSION };
            return self.refuse_admin(token, reason);
        };
        let pass = match self.issue_pass(token) {
            Ok(pass) => pass,
            Err(reason) => return self.refuse_admin(token, reason),
        };
        let may_visit = pass.caller.require(UserRole::Reader);
        self.connection(token).pass = Some(pass);
        if hello.reads & READS_GUESTS != 0 {
            if let Err(denied) = may_visit {
                return self.refuse_admin(token, RejectReason::Denied(denied));
            }
            self.connection(token).state = State::Admin(AdminState::Busy);
            return self.events.push_back(LinkEvent::Guest { token, version, reads: hello.reads });
        }
        if let Err(limit) = self.make_admin_room(token) {
            return self.refuse_admin(token, RejectReason::TooManyConnections { limit });
        }
        let connection_epoch = self.next_random();
        let node = self.settings.card.identity.node;
        let welcome = AdminWelcome { version, node, connection_epoch };
        let mut frame = FrameWriter::new();
        welcome.encode(frame.writer());
        if hello.reads & READS_ROLES != 0 {
            let checks = crate::wire::READS_QUORUM_CHECKS | crate::wire::READS_RECOVERY_CHECKS;
            AdminWelcome::encode_granted(
                hello.reads & (READS_ROLES | READS_CLOCKS | checks),
                frame.writer(),
            );
        }
        self.queue(token, Kind::AdminWelcome, frame);
        let since = self.now;
        let connection = self.connection(token);
        connection.state = State::Admin(AdminState::Idle { since });
        connection.epoch = connection_epoch;
        connection.called = None;
    }

    pub(super) fn admin_request(&mut self, token: Token, request: AdminRequest) {
        self.connection(token).state = State::Admin(AdminState::Busy);
        self.events.push_back(LinkEvent::Admin { token, request });
    }

    /// Makes room for a new admin connection by closing the one that has been idle longest. A
    /// stranger displaces only another stranger. If no connection can go, the error is the limit
    /// that was reached.
    fn make_admin_room(&mut self, newcomer: Token) -> Result<(), u32> {
        let is_stranger =
            |connection: &Connection| matches!(connection.caller, Caller::Stranger(_));
        let open = self.connections.values().filter(|c| matches!(c.state, State::Admin(_)));
        let strangers = open.clone().filter(|connection| is_stranger(connection)).count();
        let is_strange = is_stranger(&self.connections[&newcomer]);
        let is_crowded = is_strange && strangers >= ADMIN_STRANGERS_MAX;
        let limit = if is_crowded { ADMIN_STRANGERS_MAX } else { ADMIN_MAX };
        if !is_crowded && open.clone().count() < ADMIN_MAX {
            return Ok(());
        }
        let idle = |connection: &Connection| match connection.state {
            State::Admin(AdminState::Idle { since }) => Some((since, connection.token)),
            _ => None,
        };
        let may_go = open.filter(|connection| !is_strange || is_stranger(connection));
        let (_, idlest) = may_go.filter_map(idle).min().ok_or(limit as u32)?;
        self.end(idlest, &Ended::Crowded);
        Ok(())
    }

    pub(super) fn refuse_admin(&mut self, token: Token, reason: RejectReason) {
        if self.stranger_log.allows(self.now) {
            info!(%reason, "refused an admin connection");
        }
        self.refuse(token, reason);
    }
}
