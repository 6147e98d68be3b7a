//! The leader's side of the lines at hot records; the engine's `Turns` decides who is next.
//!
//! ```text
//!   origin  -- Submit -->  leader
//!           <-- Queued --  at once: the commit has lost for certain, so it is never in doubt
//!           <-- Lost ----  when its turn begins; the origin answers its caller (`losers`)
//! ```
//!
//! The lines end with the term. Large transactions, batches of calls and the transactions of older
//! nodes pass them by.

use quorate_consensus::Identity;
use quorate_engine::{DecodedWriteSet, InTurn, Submission};

use super::super::message::{PeerMessage, RefusalReason};
use super::super::node::Node;
use super::super::verdict::{self, Loss};
use super::Member;
use super::leading::Leading;

impl Leading {
    /// Certifies a transaction of the node `from`.
    pub(super) fn certify_in_turn(
        &mut self,
        node: &Node,
        from: Identity,
        asked: (&Submission, &DecodedWriteSet),
    ) -> Result<(), Loss> {
        let Leading { tail, reservations, turns, .. } = self;
        let applier = &node.applier;
        let loss = |refusal| verdict::loss(applier, tail, asked, refusal);
        if !node.peers.reads_turns(from.node) {
            return applier.certify_decoded(tail, asked, reservations, node.now).map_err(loss);
        }
        let caller = (from, asked.0.id);
        match applier.certify_in_turn(tail, asked, reservations, turns, caller, node.now) {
            InTurn::Admitted => Ok(()),
            InTurn::Queued => Err(Loss::Refused(RefusalReason::Queued)),
            InTurn::Refused(refusal) => Err(loss(refusal)),
        }
    }
}

impl Member {
    /// Tells the losers whose turn has begun which log index they have to see.
    pub(super) fn call_turns(&mut self, node: &mut Node) {
        let Some(leading) = &mut self.leading else { return };
        let term = leading.term();
        let reason = RefusalReason::Lost { to: leading.tail.last() };
        let called = leading.turns.call(node.now);
        called.iter().for_each(|(_, id)| leading.note_refused(*id, term, reason));
        for (to, id) in called {
            // Only `WrongTerm` depends on the number of the copy.
            let copy = 1;
            if to == node.identity() {
                self.refused(node, id, copy, term, reason);
            } else {
                node.send(to, PeerMessage::Refused { id, copy, term, reason });
            }
        }
    }
}
