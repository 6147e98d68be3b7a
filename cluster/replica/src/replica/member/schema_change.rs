//! Carries out the effects of schema changes, and has the engine convert its records.

use std::ops::ControlFlow;

use quorate_consensus::{Identity, Term, Ticks};
use quorate_engine::message::Message;
use quorate_engine::{EvolveError, Index};
use quorate_schema::bytes::Malformed;

use super::super::message::{PeerMessage, RefusalReason, Request};
use super::super::node::Node;
use super::super::schema_change::{ChangeRequest, Effect, Progress, result_for_leader};
use super::super::window::Item;
use super::super::{Replica, Stage};
use super::{Member, view};

/// A change counts as being prepared for this long after the last sign of it, ms.
const ACTIVE_MS: Ticks = 1000;

impl Replica {
    /// Checks the progress of a change and, if `asks`, sends the request to the leader. The next
    /// step returns the outputs.
    pub fn change(&mut self, now: Ticks, request: &ChangeRequest, asks: bool) -> Progress {
        let is_active = self.node.preparations.active_at.is_some_and(|at| now < at + ACTIVE_MS);
        let is_busy = self.node.applier.time_of_work().is_some_and(|time| now < time.end);
        let open =
            if is_active || is_busy { Progress::Preparing } else { Progress::Open(self.applied()) };
        let Stage::Member(member) = &mut self.stage else { return open };
        let node = &mut self.node;
        node.now = node.now.max(now);
        match member.schema_changes.pursue(node, request, asks) {
            ControlFlow::Break(outcome) => return outcome,
            ControlFlow::Continue(effect) => member.obey_schema_changes(node, effect),
        }
        open
    }
}

impl Member {
    pub(super) fn obey_schema_changes(
        &mut self,
        node: &mut Node,
        effects: impl IntoIterator<Item = Effect>,
    ) {
        for effect in effects {
            match effect {
                Effect::Ask(text) => self.ask_without_id(node, Request::SchemaChange(text)),
                Effect::Notify(peer, text) => {
                    let (term, id) = (self.core.term(), node.transaction_id(0));
                    let request = Request::SchemaChange(text);
                    node.send(peer, PeerMessage::Submit { term, id, copy: 1, request });
                }
                Effect::Log(text) => {
                    let leading = self.leading.as_mut().expect("only a leader takes a request");
                    leading.opened(node.now);
                    leading.close_off();
                    leading.open.push(&Item::Dictionary(&text));
                    self.close_window(node);
                }
                Effect::Prepare { digest, dictionary } => {
                    node.begin_preparation(digest, &dictionary)
                }
                Effect::KeepPreparation { digest } => node.keep_preparation(digest),
                Effect::EndPreparation { digest } => node.end_preparation(digest),
                Effect::OweResult { digest, leader } => {
                    node.preparations.owe(digest, leader, node.now)
                }
                Effect::Adopt(lineage) => {
                    node.lineage = *lineage;
                    node.counters.dictionaries += 1;
                }
                Effect::Settled => node.schema_settled = true,
                Effect::End(error) => self.end = Some(Err(error)),
            }
        }
    }

    pub(super) fn settle_dictionary(&mut self, node: &mut Node) {
        let effect = self.schema_changes.settle(&view!(self, node));
        self.obey_schema_changes(node, effect);
    }

    /// Runs in [`Member::settle`]. It does not use the engine.
    pub(super) fn settle_preparation(&mut self, node: &mut Node) {
        if let Some(digest) = self.schema_changes.take_refused() {
            node.end_preparation(digest);
        }
        node.expire_preparation(self.applied_entry, self.core.last().0);
        if let Some((leader, digest, has_room)) = node.preparations.take_owed() {
            self.obey_schema_changes(node, Some(result_for_leader(leader, digest, has_room)));
        }
        if self.schema_changes.has_plan() {
            let effects = self.schema_changes.advance_plan(&view!(self, node));
            self.obey_schema_changes(node, effects);
        }
    }

    /// Runs in [`Member::settle`]: looks at the cluster's dictionary, and at the last change.
    pub(super) fn look_at_schema(&mut self, node: &mut Node) {
        if node.applier.is_lent() {
            return;
        }
        if let effect @ Some(_) = self.schema_changes.look_at_dictionary(&view!(self, node)) {
            self.obey_schema_changes(node, effect);
        }
        if self.schema_changes.wants_checkpoint(node) {
            self.want_checkpoint();
        }
    }

    pub(super) fn take_notice(&mut self, node: &mut Node, from: Identity, term: Term, text: &str) {
        let effects = self.schema_changes.take_notice(&view!(self, node), from, term, text);
        self.obey_schema_changes(node, effects);
    }

    /// The leader takes a request for a schema change.
    pub(super) fn take_dictionary(
        &mut self,
        node: &mut Node,
        term: Term,
        text: &str,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        let tail = &self.leading.as_ref().ok_or(RefusalReason::WrongTerm)?.tail;
        let effects = self.schema_changes.take(&view!(self, node), tail, text)?;
        self.obey_schema_changes(node, effects);
        Ok(())
    }

    /// Applies the schema change that was read last. `converted` is there if a job has converted
    /// the state.
    pub(super) fn apply_dictionary(
        &mut self,
        node: &mut Node,
        index: Index,
        converted: Option<Result<(), EvolveError>>,
    ) -> Result<(), Malformed> {
        let Some(conversion) = self.work.conversion.take() else {
            node.applier.skip(index);
            return Ok(());
        };
        let result =
            converted.unwrap_or_else(|| node.applier.switch_schema(index, &conversion.dictionary));
        let is_refused = result.is_err();
        let effect = self.schema_changes.converted(&view!(self, node), conversion, result)?;
        if is_refused {
            node.applier.skip(index);
        }
        self.obey_schema_changes(node, effect);
        Ok(())
    }

    pub(in super::super) fn awaited_schema(&self) -> Message {
        self.schema_changes.awaited()
    }
}
