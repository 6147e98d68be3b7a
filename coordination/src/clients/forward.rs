//! The requests that a connection sends to the leader, and their way back.

use super::Common;
use super::connection::{Connection, Flight, Stage};
use super::inbox::Route;
use crate::error::ErrorCode;
use crate::leader::writes::{self, Answer, CALL_BYTES, ENDING};
use crate::tree::Tree;
use crate::wire::connect::Connect;
use crate::wire::jute::{Reader, Writer};
use crate::wire::op;

impl Connection {
    pub(super) fn wants_call(&self, common: &Common) -> bool {
        self.is_free()
            && (matches!(self.stage, Stage::Admitting { .. }) || self.first_needs_leader(common))
    }

    /// Adds the connect, or at most `limit` requests, to a call. Returns the number of answers due.
    pub(super) fn join_call(&mut self, args: &mut Vec<u8>, limit: usize) -> usize {
        let answers = match self.stage {
            Stage::Admitting { is_new, .. } => {
                writes::put_connect(args, &self.connect, is_new);
                1
            }
            Stage::Open { owner } => {
                let count = self.sendable(args.len(), limit);
                if count > 0 {
                    let requests = self.inbox.queue.range(..count).map(|it| &*it.bytes);
                    writes::put_requests(args, self.caller(), owner, requests);
                }
                count
            }
            stage => unreachable!("a connection in the stage {stage:?} wants no call"),
        };
        self.flight = Some(Flight { answers, arrived: self.queued() });
        answers
    }

    /// The requests up to the last write that no read of this node stands before.
    fn sendable(&self, mut bytes: usize, limit: usize) -> usize {
        let mut count = 0;
        for (number, request) in (1..=limit).zip(&self.inbox.queue) {
            match request.route {
                Route::Leader => count = number,
                Route::Either => {}
                Route::Here | Route::Nowhere => break,
            }
            bytes += request.bytes.len();
            if request.op == op::CLOSE || bytes >= CALL_BYTES {
                break;
            }
        }
        count
    }

    /// Writes the replies of a completed call, each after the events up to its zxid.
    pub(super) fn land(&mut self, answers: &[Answer<'_>], tree: &Tree<'_>, common: &mut Common) {
        let flight = self.flight.take().expect("only a connection in flight lands");
        assert!(answers.len() <= flight.answers, "{} answers for {flight:?}", answers.len());
        self.fresh = flight.arrived;
        for answer in answers {
            match self.stage {
                Stage::Admitting { is_told, .. } => self.admitted(answer, is_told, tree, common),
                Stage::Open { .. } => self.pass_on(answer, common),
                _ => return,
            }
        }
        if self.stage != Stage::Closing {
            self.outbox.release(i64::MAX);
        }
    }

    /// The call was certainly not done, so its requests can go again.
    pub(super) fn turn_back(&mut self) {
        self.flight = None;
        self.outbox.release(i64::MAX);
    }

    fn pass_on(&mut self, answer: &Answer<'_>, common: &mut Common) {
        let code = ErrorCode::from_number(answer.code);
        if matches!(code, Some(ErrorCode::SessionExpired | ErrorCode::SessionMoved)) {
            return self.close(common);
        }
        self.outbox.release(answer.zxid);
        if answer.body == ENDING && self.inbox.queue.front().is_some_and(|it| it.op == op::CLOSE) {
            self.is_leaving = true;
            return;
        }
        let request = self.pop(answer.zxid, common);
        self.outbox.bytes.frame(|out| {
            out.int(request.xid).long(answer.zxid).int(answer.code).raw(answer.body);
        });
        if request.op == op::CLOSE {
            self.close(common);
        }
    }

    /// Answers the `Close` of a large session once its last piece is gone.
    pub(super) fn leave(&mut self, tree: &Tree<'_>, common: &mut Common) {
        if self.stage != Stage::Closing && matches!(tree.session(self.connect.session), Ok(None)) {
            self.pass_on(&Answer { zxid: common.follower.zxid(), code: 0, body: &[] }, common);
        }
    }

    /// Notes whether the session has ended or moved, where the journal cannot have told.
    pub(super) fn check_owner(&mut self, owner: i64, tree: &Tree<'_>) {
        let stored = tree.session(self.connect.session).ok().flatten();
        self.is_superseded = stored.is_none_or(|stored| stored.owner != owner);
    }

    fn admitted(
        &mut self,
        answer: &Answer<'_>,
        is_told: bool,
        tree: &Tree<'_>,
        common: &mut Common,
    ) {
        match (ErrorCode::from_number(answer.code), Reader(answer.body).long()) {
            (None, Ok(owner)) => {
                self.stage = Stage::Open { owner };
                common.sessions.insert((self.connect.session, self.id));
                // The journal was followed before this connection knew its owner.
                self.check_owner(owner, tree);
                self.give_sign(common);
                if !is_told {
                    self.tell_session(common);
                }
            }
            (Some(ErrorCode::SessionExpired), _) => {
                let expired = Connect { read_only: self.connect.read_only, ..Connect::default() };
                expired.encode_reply(&mut self.outbox.bytes);
                self.close(common);
            }
            // The session is ending in pieces. The client hears of that at a later attempt.
            (Some(ErrorCode::SessionMoved), _) => self.close(common),
            (Some(ErrorCode::BadVersion), _) => self.complain(
                common,
                "it has seen a zxid that this cluster never gave out; restart the client",
            ),
            _ => self.complain(common, "the cluster has as many sessions as max_sessions allows"),
        }
    }
}
