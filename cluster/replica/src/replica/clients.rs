//! The requests of local clients and operators. A member handles them; a node in any other stage
//! refuses them at once, so that every request gets exactly one answer.

use std::sync::Arc;

use quorate_engine::{CommitError, CommitOptions, Index, TransactionId};

use super::api::{Input, Output, Submitted};
use super::pending::RequestKind;
use super::{Replica, Stage};
use crate::admin::{AdminError, AdminRequest};
use crate::fresh::{FreshError, Freshness};
use crate::procedure::CallRequest;
use crate::reason::QuorumReason;

impl Replica {
    pub(super) fn submit(&mut self, submission: Submitted, options: CommitOptions) {
        if submission.id.origin != self.node.origin() {
            let reason = "the cluster was re-formed after this transaction began".into();
            let result = Err(CommitError::NoQuorum { reason });
            return self.node.output(Output::Complete { id: submission.id, result });
        }
        match &mut self.stage {
            Stage::Member(member) => member.submit(&mut self.node, submission, options),
            _ => self.refuse_without_state(submission.id.sequence, RequestKind::Transaction),
        }
    }

    pub(super) fn call(&mut self, sequence: u64, request: Arc<CallRequest>, limit_ms: Option<u64>) {
        match &mut self.stage {
            Stage::Member(member) => member.call(&mut self.node, sequence, request, limit_ms),
            _ => self.refuse_without_state(sequence, RequestKind::Call(None)),
        }
    }

    pub(super) fn outcome(&mut self, id: TransactionId, wanted: TransactionId, limit_ms: u64) {
        match &mut self.stage {
            Stage::Member(member) => member.ask_outcome(&mut self.node, id, wanted, limit_ms),
            _ => self.refuse_without_state(id.sequence, RequestKind::Outcome(wanted)),
        }
    }

    pub(super) fn fresh(&mut self, token: u64, freshness: Freshness, limit_ms: u64) {
        if let Stage::Member(member) = &mut self.stage {
            return member.fresh(&mut self.node, token, freshness, limit_ms);
        }
        let reason = QuorumReason::NoState;
        self.node.fresh(token, Err(FreshError::NoQuorum { reason }));
    }

    pub(super) fn acknowledge(&mut self, token: u64, index: Index) {
        if let Stage::Member(member) = &mut self.stage {
            return member.await_leases(&self.node, token, index);
        }
        self.node.fresh(token, Err(FreshError::NoQuorum { reason: QuorumReason::NoState }));
    }

    /// `id` holds the request's sequence and this node's low-water mark.
    pub(super) fn admin(&mut self, token: u64, id: (u64, u64), request: AdminRequest, random: u64) {
        let error = match &mut self.stage {
            Stage::Member(_) if *request.unforced().0 == AdminRequest::Recover => {
                self.node.settled(id.0, None);
                return self.begin_recovery(token, random, request.unforced().1);
            }
            Stage::Member(member) => return member.operator(&mut self.node, token, id, request),
            Stage::Blank(_) | Stage::Joining(_) => AdminError::NotMember,
            Stage::Ended => AdminError::Stopped,
        };
        self.node.settled(id.0, None);
        self.node.admin_refused(token, error);
    }

    /// Refuses a request to a node that has ended. Other inputs are ignored.
    pub(super) fn refuse_after_end(&mut self, input: Input) {
        let (id, kind) = match input {
            Input::Submit(submission, _) => (submission.id, RequestKind::Transaction),
            Input::Call { id, .. } => (id, RequestKind::Call(None)),
            Input::Outcome { id, wanted, .. } => (id, RequestKind::Outcome(wanted)),
            Input::Fresh { token, .. } | Input::Acknowledge { token, .. } => {
                return self.node.fresh(token, Err(FreshError::Stopped));
            }
            Input::Admin { token, request, id, low_water, random } => {
                return self.admin(token, (id.sequence, low_water), request, random);
            }
            Input::Worked(_) => return self.node.applier.take_back(),
            _ => return,
        };
        self.node.complete(id.sequence, kind, Err(CommitError::Stopped));
    }

    fn refuse_without_state(&mut self, sequence: u64, kind: RequestKind) {
        let reason = QuorumReason::NoState.to_string();
        self.node.complete(sequence, kind, Err(CommitError::NoQuorum { reason }));
    }
}
