//! A member's writes to disk, and the messages that must wait for them.

use std::mem::{Discriminant, discriminant};

use quorate_consensus::{
    Entry, EntryIndex, HardState, Identity, Input as CoreInput, Message, MessageBody,
};
use quorate_planted::plant;

use super::super::api::Output;
use super::super::message::{ImageHead, PeerMessage};
use super::super::node::Node;
use super::super::stored::{Checkpoint, Persist};
use super::Member;

/// While a node starts, it publishes after this many applied entries.
const AT_ONCE: u64 = 4096;

/// Once this many messages wait for the disk, superseded ones are dropped.
const HELD_SOME: usize = 64;

/// The kind of a message of which only the newest matters.
fn repeated(message: &PeerMessage) -> Option<Discriminant<MessageBody>> {
    let PeerMessage::Core(Message { body, .. }) = message else { return None };
    let is_repeated = !matches!(body, MessageBody::Append { .. } | MessageBody::TimeoutNow);
    is_repeated.then(|| discriminant(body))
}

impl Member {
    /// Everything that this node replicates, as it is applied now.
    pub(super) fn image_head(&self, node: &Node) -> ImageHead {
        ImageHead {
            last_term: self.applied_term,
            config: self.applied_config.clone(),
            genesis: self.genesis.clone(),
            epoch: node.epoch,
            stopped: self.membership.farewell().in_log(),
            member_list: node.member_list.clone(),
            time_ms: node.logged_time_ms,
            lineage: node.lineage.clone(),
            holders: self.leases.holders().clone(),
        }
    }

    fn checkpoint(&self, node: &Node) -> Checkpoint {
        let (head, image) = (self.image_head(node), node.applier.image_stream());
        Checkpoint::new(node.identity(), (self.applied_entry, node.persisting), head, image)
    }

    /// It is time for a checkpoint.
    pub(in super::super) fn checkpoint_due(&self, node: &mut Node) {
        if !self.digests.is_disputed() && !self.has_diverged() {
            let mut checkpoint = self.checkpoint(node);
            checkpoint.hold = self.old_log_hold(node);
            node.output(Output::Checkpoint(checkpoint));
        }
    }

    /// Stores a state that came from elsewhere. No message that rests on it may be sent earlier.
    pub(super) fn persist_beginning(&mut self, node: &mut Node) {
        self.persist_with(node, (None, None), true, self.is_origin);
        self.persisted_before = node.persisting;
    }

    /// Requests a write of `hard` and the appended entries, and of the applied state if the log
    /// restarts from it.
    pub(super) fn persist(
        &self,
        node: &mut Node,
        hard: Option<HardState>,
        append: Option<(EntryIndex, EntryIndex)>,
        begins_anew: bool,
    ) {
        self.persist_with(node, (hard, append), begins_anew, false);
    }

    fn persist_with(
        &self,
        node: &mut Node,
        (hard, append): (Option<HardState>, Option<(EntryIndex, EntryIndex)>),
        begins_anew: bool,
        must_wait: bool,
    ) {
        debug_assert!(begins_anew || !must_wait, "only a beginning is waited for");
        debug_assert!(append.is_none_or(|(first, last)| first <= last), "appends {append:?}");
        node.persisting += 1;
        if !node.settings.is_durable {
            node.persisted = node.persisting;
            return;
        }
        plant!(node.settings, SpeaksBeforeStored, node.persisted = node.persisting);
        let entries: Vec<Entry> = append.map_or_else(Vec::new, |(first, last)| {
            let appended = self.core.entries_from(first);
            appended.take_while(|entry| entry.index <= last).cloned().collect()
        });
        let is_gapless = |a: &Entry, b: &Entry| a.index.next() == b.index;
        debug_assert!(entries.is_sorted_by(is_gapless), "the entries of {append:?} have a gap");
        node.output(Output::Persist(Persist {
            sequence: node.persisting,
            beginning: begins_anew.then(|| self.checkpoint(node)),
            must_wait,
            hard: if begins_anew { Some(self.core.hard_state()) } else { hard },
            entries,
            commit: self.core.commit(),
            promiser: None,
        }));
    }

    /// Tells an idle disk how far its log is committed. Otherwise it learns that only with the next
    /// entry, and after a restart the newest commit could be replaced without notice.
    pub(in super::super) fn persist_commit(&self, node: &mut Node) {
        if let Some(persist) = self.commit_to_store(node) {
            node.output(Output::Persist(persist));
        }
    }

    pub(in super::super) fn commit_to_store(&self, node: &Node) -> Option<Persist> {
        let is_idle = node.settings.is_durable && node.persisted == node.persisting;
        is_idle.then(|| Persist::plain(node.persisting, self.core.commit()))
    }

    /// More of the requested writes are stored.
    pub(in super::super) fn persisted(&mut self, node: &mut Node) {
        let sequence = node.persisted.saturating_sub(self.persisted_before);
        if sequence > 0 {
            self.drive(node, CoreInput::Persisted { sequence });
        }
        self.release_held(node);
    }

    /// Sends a message once the write with sequence `after` is stored.
    pub(super) fn say_after(
        &mut self,
        node: &mut Node,
        after: u64,
        to: Identity,
        message: PeerMessage,
    ) {
        if after <= node.persisted {
            return node.send(to, message);
        }
        if self.held.len() >= HELD_SOME
            && let Some(kind) = repeated(&message)
        {
            // A disk may refuse writes for days, and the newest message of a kind implies the rest.
            self.held.retain(|(at, who, older)| {
                (*at, *who) != (after, to) || repeated(older) != Some(kind)
            });
        }
        self.held.push((after, to, message));
    }

    /// Sends a message once all writes requested so far are stored.
    pub(in super::super) fn promise(
        &mut self,
        node: &mut Node,
        to: Identity,
        message: PeerMessage,
    ) {
        self.say_after(node, node.persisting, to, message);
    }

    pub(super) fn release_held(&mut self, node: &mut Node) {
        let persisted = node.persisted;
        for (_, to, message) in self.held.extract_if(.., |(after, ..)| *after <= persisted) {
            node.send(to, message);
        }
    }

    /// Applies the stored entries that were known to be committed, before this node meets any peer.
    pub(super) fn apply_known(&mut self, node: &mut Node) {
        debug_assert!(self.leading.is_none(), "a node leads before its stored log is applied");
        while self.applied_entry < self.core.commit() && self.end.is_none() {
            let upto = EntryIndex(self.applied_entry.0 + AT_ONCE).min(self.core.commit());
            self.apply(node, upto, false);
        }
    }
}
