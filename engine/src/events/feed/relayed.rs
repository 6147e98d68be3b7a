//! The feed of a worker. Its changes come from the owner's relay, after they are visible.

use std::sync::Arc;

use quorate_schema::{ClassId, Dictionary};

use super::{Change, EventKind, Feed, Interest, Queue, Sink};
use crate::Index;
use crate::events::interest::Kinds;
use crate::events::relay::Wish;
use crate::store::Root;

/// The `seen` of a subscriber that the owner may not know of yet.
const HELD_BACK: (Index, Index) = (Index(u64::MAX), Index(u64::MAX));

#[derive(Default)]
pub(super) struct Progress {
    /// The events of replicated classes have come up to this log index.
    heard: Index,
    /// The feed's dictionary is that of this log index.
    switched: Index,
    /// Changes may have been missed, until the owner gets the next wish.
    wants_gap: bool,
    pub(super) is_wish_new: bool,
}

impl Feed {
    fn sink_of(&mut self, queue: &Arc<Queue>) -> Option<&mut Sink> {
        self.sinks.iter_mut().rfind(|sink| Arc::ptr_eq(&sink.queue, queue))
    }

    /// The queue gets nothing before [`Feed::go_on_from`].
    pub(in crate::events) fn hold_back(&mut self, queue: &Arc<Queue>) {
        self.sink_of(queue).into_iter().for_each(|sink| sink.seen = HELD_BACK);
    }

    pub(in crate::events) fn go_on_from(&mut self, queue: &Arc<Queue>, root: &Root) {
        self.sink_of(queue).into_iter().for_each(|sink| sink.seen = (root.index, root.local_index));
    }

    pub(crate) fn ask_for_gap(&mut self) {
        (self.relayed.wants_gap, self.relayed.is_wish_new) = (true, true);
    }

    pub(crate) fn dictionary(&self) -> &Arc<Dictionary> {
        &self.dictionary
    }

    fn kinds_of(&self, class: ClassId) -> Option<Kinds> {
        let kinds = [EventKind::Inserted, EventKind::Updated, EventKind::Deleted];
        Some(kinds.map(|kind| self.wanted.may_have(class, kind))).filter(|it| it.contains(&true))
    }

    /// False if all subscribers have the events of the version with this root.
    pub(in crate::events) fn may_lack(&self, root: &Root) -> bool {
        let lacks = |Sink { seen, .. }: &Sink| {
            seen.0.max(self.relayed.heard) < root.index || seen.1 < root.local_index
        };
        self.sinks.iter().any(lacks)
    }

    /// What the subscribers need together, if that may have changed since the last call.
    pub(in crate::events) fn take_wish(&mut self) -> Option<Wish> {
        if !std::mem::take(&mut self.relayed.is_wish_new) {
            return None;
        }
        let mut wish =
            Wish { wants_gap: std::mem::take(&mut self.relayed.wants_gap), ..Wish::default() };
        for Sink { interest, queue, .. } in &self.sinks {
            wish.names.extend(interest.kinds());
            wish.limits.events = wish.limits.events.max(queue.limits.events);
            wish.limits.bytes = wish.limits.bytes.max(queue.limits.bytes);
        }
        let classes = self.wanted.classes();
        wish.classes = classes.filter_map(|class| Some((class, self.kinds_of(class)?))).collect();
        Some(wish)
    }

    /// Subscribes a relay, which takes no offence at classes that are gone.
    pub(in crate::events) fn add_relay(&mut self, interest: Interest, queue: Arc<Queue>) {
        let wanted = interest.look_up_again(&self.dictionary);
        self.add(interest, wanted, queue);
        self.sinks.last_mut().expect("it was just added").is_relay = true;
    }

    /// True if the owner already sends all that a subscriber with this interest wants.
    pub(in crate::events) fn is_relayed(&self, interest: &Interest) -> bool {
        self.sinks.iter().any(|sink| sink.seen != HELD_BACK && sink.interest == *interest)
    }

    /// Follows the owner's schema change at `index`, unless a newer schema is in use already.
    pub(in crate::events) fn hear_switch(&mut self, index: Index, dictionary: &Arc<Dictionary>) {
        if index > self.relayed.switched {
            self.announce(index, dictionary);
            self.switch_schema(dictionary);
            self.relayed.switched = index;
        }
        self.relayed.heard = self.relayed.heard.max(index);
    }

    /// Takes the schema of the newest version, unless a relay is going to report its changes.
    pub(in crate::events) fn meet(&mut self, root: &Root, dictionary: &Arc<Dictionary>) {
        if self.sinks.iter().all(|sink| sink.seen == HELD_BACK) {
            if !Arc::ptr_eq(&self.dictionary, dictionary) {
                self.switch_schema(dictionary);
            }
            self.relayed.switched = root.index;
        }
    }

    pub(in crate::events) fn hear(&mut self, change: Change, is_last: bool) {
        let index = change.index;
        self.offer(change);
        if is_last {
            self.sinks.iter_mut().for_each(Sink::end_transaction);
            self.relayed.heard = self.relayed.heard.max(index);
        }
    }

    /// Releases the events that were heard. None up to `index` is still to come.
    pub(in crate::events) fn reach(&mut self, index: Index) {
        self.relayed.heard = self.relayed.heard.max(index);
        self.release(self.relayed.heard);
    }

    /// Gives all subscribers a gap up to the newest version, which has this root and dictionary.
    pub(in crate::events) fn skip_to(&mut self, root: &Root, dictionary: &Arc<Dictionary>) {
        self.switch_schema(dictionary);
        self.relayed.switched = root.index;
        let heard = std::mem::take(&mut self.relayed.heard);
        for sink in self.sinks.iter_mut().filter(|sink| sink.seen != HELD_BACK) {
            let first = heard.max(sink.seen.0);
            sink.lose(if first <= root.index { first } else { Index(0) });
            sink.seen = (root.index, root.local_index);
        }
        self.delivery.start_over();
        self.reach(root.index);
    }
}
