//! The final outcome of a transaction: a fence makes "not committed" final.
//!
//! A transaction that the state does not know may still be in flight: at its origin, on the
//! network, or in some leader's log. So the query goes through the log, as a fence that is logged
//! like any request. Once the fence is applied, the transaction has either committed before it or
//! never will. That holds on every node and for every later leader, since certification refuses a
//! fenced id.
//!
//! A fence that is logged twice has the same effect as one, so duplicates need no care.

use quorate_engine::{CommitError, Outcome, TransactionId};

use super::super::api::is_of;
use super::super::message::{RefusalReason, Request};
use super::super::node::{Ending, Node};
use super::super::pending::{CommitWait, RequestKind};
use super::super::window::{Item, is_transaction};
use super::Member;
use quorate_consensus::{Identity, Term, Ticks};

impl Member {
    /// A local client asks for the outcome of `wanted`. `id` identifies the query.
    pub(in super::super) fn ask_outcome(
        &mut self,
        node: &mut Node,
        id: TransactionId,
        wanted: TransactionId,
        limit_ms: u64,
    ) {
        let sequence = id.sequence;
        let kind = RequestKind::Outcome(wanted);
        let deadline: Ticks = node.now.saturating_add(limit_ms);
        let wait = CommitWait { deadline, everywhere: false };
        if !node.applier.is_lent() && node.applier.outcome(wanted) != Outcome::Unknown {
            return self.acknowledge(node, sequence, kind, node.applier.applied(), wait);
        }
        if node.ending != Ending::No {
            return node.complete(sequence, kind, Err(CommitError::Stopped));
        }
        if !self.may_commit(node) {
            let error = self.no_quorum(node);
            return node.complete(sequence, kind, Err(error));
        }
        node.pending.insert(sequence, Request::Fence(wanted), kind, wait);
        self.give_waiting(node);
    }

    /// Logs a fence, unless too many fences of that origin are remembered.
    pub(super) fn take_fence(
        &mut self,
        node: &mut Node,
        from: Identity,
        term: Term,
        id: TransactionId,
        fenced: TransactionId,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        if !is_of(id.origin, from) || !is_transaction(fenced) {
            return Err(RefusalReason::Malformed);
        }
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        let known = leading.knows(node, fenced);
        if known == Outcome::Unknown && !leading.may_fence(node, fenced) {
            return Err(RefusalReason::FencesFull);
        }
        leading.fence(node, fenced);
        leading.log(node.now, &Item::Fence { id, fenced }, (from, id));
        self.close_full_window(node);
        Ok(())
    }

    /// A fence is applied. Returns the error for the transaction's caller, if that is on this node.
    pub(super) fn fence_applied(
        &mut self,
        node: &mut Node,
        fenced: TransactionId,
    ) -> Option<CommitError> {
        node.counters.fences += 1;
        // Queries have ids like transactions; a fence for a query means nothing.
        let own = fenced.origin == node.origin() && node.pending.fence(fenced.sequence).is_none();
        let never = node.applier.outcome(fenced) == Outcome::NotCommitted;
        (own && never).then_some(CommitError::Fenced(fenced))
    }
}
