//! The requests that a node answers by itself: reads, watches and logins.

use super::connection::{Connection, Stage};
use super::inbox::{Queued, Route};
use super::{Common, Errand};
use crate::acl::Acl;
use crate::error::{Error, ErrorCode};
use crate::options::Reconfig;
use crate::path::CONFIG_PATH;
use crate::tree::{Caller, Tree};
use crate::wire::jute::Writer;
use crate::wire::request::Request;
use crate::wire::{op, reply};

/// The most requests of one connection that are answered before the others have their turn.
const TURN_REQUESTS: usize = 256;

/// These can take long and have a short reply, so each ends its connection's turn.
const SLOW: [i32; 3] = [op::COUNT_DESCENDANTS, op::WATCH_SINCE, op::GET_SUBTREE];

impl Connection {
    /// Whether the first request needs a call: as a write, or as a read that must be linearizable.
    pub(super) fn first_needs_leader(&self, common: &Common) -> bool {
        let needs_leader = |first: &Queued| {
            first.route == Route::Leader
                || self.is_linearizable && self.fresh == 0 && first.op != op::PING
        };
        matches!(self.stage, Stage::Open { .. })
            && self.inbox.queue.front().is_some_and(needs_leader)
            && self.login.is_sufficient(&common.options)
    }

    pub(super) fn is_free(&self) -> bool {
        self.flight.is_none() && !self.is_parked && !self.is_leaving && !self.outbox.has_backlog()
    }

    pub(super) fn can_answer_here(&self, common: &Common) -> bool {
        self.takes_requests()
            && self.is_free()
            && self.queued() > 0
            && !self.first_needs_leader(common)
    }

    /// Answers requests from the front of the queue, and returns their number.
    pub(super) fn answer_here(&mut self, tree: &Tree<'_>, common: &mut Common) -> usize {
        let mut count = 0;
        while count < TURN_REQUESTS && self.can_answer_here(common) && !self.park(tree, common) {
            let request = self.pop(common.follower.zxid(), common);
            self.reply(&request, tree, common);
            count += if SLOW.contains(&request.op) { TURN_REQUESTS } else { 1 };
        }
        count
    }

    fn reply(&mut self, request: &Queued, tree: &Tree<'_>, common: &mut Common) {
        // A client takes the zxid of a reply as seen, and sends it with its next `setWatches`. The
        // login comes before its watches are back, so those replies have none, as in ZooKeeper.
        let is_login = matches!(request.op, op::AUTH | op::SASL);
        let zxid = if is_login { 0 } else { common.follower.zxid() };
        let (mut out, mut missed) = (std::mem::take(&mut self.outbox.bytes), Vec::new());
        let start = out.len();
        let result = out.frame(|out| {
            self.body(request, tree, common, out.int(request.xid).long(zxid).int(0), &mut missed)
        });
        let code = result.err().map(|error| {
            error.into_code().unwrap_or_else(|error| {
                common.complaints.add(self.address, &error.to_string(), common.now_ms);
                ErrorCode::SystemError
            })
        });
        if let Some(code) = code {
            out.truncate(start);
            reply::refusal(&mut out, request.xid, zxid, code);
        }
        if !missed.is_empty() {
            out.splice(start..start, missed);
        }
        self.outbox.bytes = out;
        match code {
            Some(code @ (ErrorCode::AuthFailed | ErrorCode::AuthRequired)) => {
                common.failed_logins += 1;
                self.is_muted = request.op == op::SASL;
                self.complain(common, &code.to_string());
            }
            Some(ErrorCode::Unimplemented) => self.complain(common, "an operation is unknown"),
            Some(ErrorCode::SystemError) => self.close(common),
            _ if request.op == op::CLOSE => self.close(common),
            _ if self.stage == Stage::Unproved && self.login.is_sufficient(&common.options) => {
                self.stage = Stage::Admitting { is_new: true, is_told: true };
            }
            _ => {}
        }
    }

    fn body(
        &mut self,
        queued: &Queued,
        tree: &Tree<'_>,
        common: &mut Common,
        out: &mut Vec<u8>,
        missed: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let (options, refuse) = (&common.options, |code: ErrorCode| code.at(""));
        if !matches!(queued.op, op::AUTH | op::SASL) && !self.login.is_sufficient(options) {
            return Err(refuse(ErrorCode::AuthRequired));
        }
        match queued.route {
            Route::Nowhere => return Err(refuse(ErrorCode::BadArguments)),
            Route::Leader if queued.op == op::CLOSE => return Ok(()),
            Route::Leader => return Err(refuse(ErrorCode::NotReadOnly)),
            Route::Here | Route::Either => {}
        }
        match Request::decode(&queued.bytes)? {
            Request::Auth { scheme, credentials } => {
                self.login.authenticate(scheme, credentials, options).map_err(refuse)?;
            }
            Request::Sasl { token } => {
                _ = out.text(&self.login.sasl(token, options).map_err(refuse)?)
            }
            Request::WhoAmI => {
                out.list(&self.login.ids, |out, id| out.text(&id.scheme).text(id.user()));
            }
            // A permitted one was parked, and never comes here.
            Request::Reconfig { joining, leaving, members, from_config } => {
                let [joining, leaving, members] = [joining, leaving, members].map(String::from);
                let change = Reconfig { joining, leaving, members, from_config };
                if let Some(membership) = &options.membership {
                    membership.check(&change).map_err(|code| code.at(CONFIG_PATH))?;
                }
                self.expect_reconfig(tree, common)?;
            }
            request => {
                let missed = |kind, path: &str| reply::event(missed, -1, kind, path);
                common.watches.answer(
                    self.id,
                    &tree.seen_by(self.caller()),
                    &request,
                    out,
                    missed,
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn caller(&self) -> Caller<'_> {
        Caller { session: self.connect.session, ids: &self.login.ids }
    }

    fn expect_reconfig(&self, tree: &Tree<'_>, common: &Common) -> Result<(), Error> {
        if self.stage == Stage::ReadOnly {
            return Err(ErrorCode::NotReadOnly.at(CONFIG_PATH));
        }
        if common.options.membership.is_none() {
            return Err(ErrorCode::ReconfigDisabled.at(CONFIG_PATH));
        }
        tree.seen_by(self.caller()).open(CONFIG_PATH, Acl::WRITE)?;
        if common.is_reconfiguring {
            return Err(ErrorCode::ReconfigInProgress.at(CONFIG_PATH));
        }
        Ok(())
    }

    /// Hands the first request to the server, if it is a permitted `reconfig`.
    fn park(&mut self, tree: &Tree<'_>, common: &mut Common) -> bool {
        if let Some(first) = self.inbox.queue.front().filter(|first| first.op == op::RECONFIG)
            && let Ok(Request::Reconfig { joining, leaving, members, from_config }) =
                Request::decode(&first.bytes)
            && self.login.is_sufficient(&common.options)
            && self.expect_reconfig(tree, common).is_ok()
        {
            let [joining, leaving, members] = [joining, leaving, members].map(String::from);
            let change = Reconfig { joining, leaving, members, from_config };
            tracing::info!(client = %self.address, ids = ?self.login.ids, ?change, "reconfig");
            common.errands.push(Errand::Reconfig(self.id, change));
            (self.is_parked, common.is_reconfiguring) = (true, true);
        }
        self.is_parked
    }

    pub(super) fn unpark(
        &mut self,
        outcome: Result<(), ErrorCode>,
        tree: &Tree<'_>,
        common: &mut Common,
    ) {
        if !std::mem::take(&mut self.is_parked) || self.stage == Stage::Closing {
            return;
        }
        let zxid = common.follower.zxid();
        let xid = self.pop(zxid, common).xid;
        let out = &mut self.outbox.bytes;
        match outcome.and_then(|()| tree.get(CONFIG_PATH).map_err(|_| ErrorCode::SystemError)) {
            Ok((data, stat)) => out.frame(|out| {
                out.int(xid).long(zxid).int(0).buffer(data.as_deref()).stat(&stat);
            }),
            Err(code) => reply::refusal(out, xid, zxid, code),
        }
    }
}
