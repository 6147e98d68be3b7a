//! Driving the consensus core, and applying the entries that it commits.

use std::collections::VecDeque;

use quorate_consensus::{Body, Entry, EntryIndex, Input as CoreInput, Output as CoreOutput, Role};
use quorate_engine::{Certified, Index, WriteSet};
use quorate_schema::bytes::Malformed;

use super::super::calls::Line;
use super::super::message::PeerMessage;
use super::super::node::Node;
use super::super::planted::ReplicaBug;
use super::super::window::{Item, items};
use super::Member;
use super::leading::Leading;
use super::requests::Done;
use super::transfer::Hold;
use crate::error::ClusterError;
use crate::event::ClusterEvent;

/// Sizes of the applied entries that the core still keeps, to bound its memory.
#[derive(Debug, Default)]
pub(super) struct Kept {
    entries: VecDeque<(EntryIndex, usize)>,
    bytes: usize,
}

/// The approximate memory cost of an entry besides its payload.
const ENTRY_OVERHEAD_BYTES: usize = 128;

impl Member {
    /// Steps the core and carries out its outputs, until there are no more.
    pub(super) fn drive(&mut self, node: &mut Node, input: CoreInput) {
        let mut outputs = Vec::new();
        self.core.step(node.now, input, &mut outputs);
        let mut queue = VecDeque::from(outputs);
        while let Some(output) = queue.pop_front() {
            let mut more = Vec::new();
            self.obey(node, output, &mut more);
            queue.extend(more);
        }
    }

    fn obey(&mut self, node: &mut Node, output: CoreOutput, more: &mut Vec<CoreOutput>) {
        match output {
            CoreOutput::Persist { sequence, hard, truncate_from, append } => {
                // A truncation makes room for other entries or, without any, for an image.
                let is_replaced = truncate_from.is_some() && append.is_none();
                self.persist(node, hard, append, is_replaced);
                assert_eq!(self.persisted_before + sequence, node.persisting, "one series");
                if !node.settings.is_durable {
                    self.core.step(node.now, CoreInput::Persisted { sequence }, more);
                    self.release_held(node);
                }
            }
            CoreOutput::Send { to, message, after } => {
                let after = self.persisted_before + after;
                self.say_after(node, after, to, PeerMessage::Core(message));
            }
            CoreOutput::Commit { upto, early } => self.apply(node, upto, early),
            CoreOutput::Role { .. } => self.role_changed(node),
            CoreOutput::Truncated { .. } => node.counters.truncations += 1,
            CoreOutput::Contradicted { by, .. } => {
                node.event(ClusterEvent::Diverged(node.identity().node));
                let (leader, index) = (by.node, node.applier.applied());
                self.end = Some(Err(ClusterError::Contradicted { leader, index }));
            }
            CoreOutput::NeedImage { to } => self.start_image(node, to),
            CoreOutput::ReadReady { token, index } => self.read_ready(node, token, index),
            CoreOutput::ReadRefused { token, .. } => self.read_refused(token),
            // Read from the core where they matter; a refused proposal is seen by the proposer.
            CoreOutput::Appended { .. }
            | CoreOutput::ProposalRefused { .. }
            | CoreOutput::ConfigInForce { .. }
            | CoreOutput::SteppedDown { .. } => {}
        }
    }

    pub(super) fn role_changed(&mut self, node: &mut Node) {
        if self.core.role() != Role::Leader {
            self.transfers.stop_sending();
            self.reads.stop_leading();
            if let Some(leading) = self.leading.take() {
                self.abandon(node, leading);
            }
            return;
        }
        let term = self.core.term();
        if self.leading.as_ref().is_some_and(|leading| leading.term() == term) {
            return;
        }
        node.counters.elections_won += 1;
        debug_assert!(term >= self.last_led, "leads {term:?} after {:?}", self.last_led);
        self.last_led = term;
        let entries: Vec<Entry> =
            self.core.entries_from(self.applied_entry.next()).cloned().collect();
        match Leading::rebuild(node, term, &entries) {
            Ok(leading) => self.leading = Some(leading),
            Err(malformed) => self.fail(malformed),
        }
    }

    /// Applies the committed entries up to `upto`, then publishes, then answers.
    pub(super) fn apply(&mut self, node: &mut Node, upto: EntryIndex, early: bool) {
        assert!(upto <= self.core.last().0, "committed {upto:?} beyond the log");
        if upto <= self.applied_entry || self.end.is_some() {
            return;
        }
        let unapplied = self.core.entries_from(self.applied_entry.next());
        let entries: Vec<Entry> = unapplied.take_while(|e| e.index <= upto).cloned().collect();
        let (mut done, before) = (Vec::new(), node.counters.applied);
        for entry in &entries {
            assert_eq!(entry.index, self.applied_entry.next(), "entries are applied in order");
            if let Err(malformed) = self.apply_entry(node, entry, early, &mut done) {
                return self.fail(malformed);
            }
            self.applied_entry = entry.index;
            self.applied_term = entry.term;
            self.note_end();
            self.kept.push(entry);
            node.counters.early_commits += u64::from(early);
            if !self.entry_digested(node, entry) {
                return; // nothing of this becomes visible or is answered
            }
        }
        assert_eq!(self.applied_entry, upto, "the log holds the committed entries");
        node.applier.publish();
        if entries.iter().any(|entry| matches!(entry.body, Body::Window { .. })) {
            self.transfers.note_commit(node.now);
        }
        if let Some(leading) = &mut self.leading {
            leading.settle(node.applier.applied());
            leading.under_way.committed(upto, node.now);
            leading.under_way.answered(node.counters.applied - before, leading.open.count());
        }
        self.answer(node, done);
        self.answer_reads(node);
        self.notify_apply_watchers(node);
        self.resolve(node);
        self.compact(node);
    }

    /// Treats the whole log as committed, to begin a new epoch with it.
    pub(in super::super) fn apply_whole_log(&mut self, node: &mut Node) {
        let (last, _) = self.core.last();
        self.digests.silence();
        self.apply(node, last, false);
    }

    fn apply_entry(
        &mut self,
        node: &mut Node,
        entry: &Entry,
        early: bool,
        done: &mut Vec<Done>,
    ) -> Result<(), Malformed> {
        match &entry.body {
            Body::Noop => Ok(()),
            Body::Config(config) => {
                node.counters.configs += 1;
                self.config_changed = true;
                node.counters.joint_configs += u64::from(config.next.is_some());
                let before = std::mem::replace(&mut self.applied_config, config.clone());
                let mut removed = before.identities();
                removed.retain(|who| !config.contains(*who));
                self.farewell.config_changed(&before, (entry.index, config));
                self.joiners.retain(|who, _| !removed.contains(who));
                self.tell_removed(node, &removed);
                self.forget_former_members();
                // A joiner that has its rank is done; if it needs more, it asks again.
                let farewell = &self.farewell;
                self.joiners.retain(|joiner, _| {
                    config.rank_of(*joiner) == 0 && !farewell.wants_out(*joiner)
                });
                Ok(())
            }
            Body::Window { first_index, count, payload } => {
                let mut items = items(payload)?;
                let next = node.applier.applied().0 + 1;
                if items.len() != *count as usize || *first_index != next {
                    return Err(Malformed { what: "indexes of a window", offset: 0 });
                }
                if early && node.settings.planted(ReplicaBug::ApplyOutOfOrder) {
                    items.reverse();
                }
                for item in items {
                    self.apply_item(node, item, done)?;
                }
                Ok(())
            }
        }
    }

    fn apply_item(
        &mut self,
        node: &mut Node,
        item: Item<'_>,
        done: &mut Vec<Done>,
    ) -> Result<(), Malformed> {
        let index = Index(node.applier.applied().0 + 1);
        if node.settings.planted(ReplicaBug::LosesTheTenth) && index == Index(10) {
            node.applier.skip(index);
            return Ok(());
        }
        let mut nothing = Certified::default();
        let certified = self.leading.as_mut().map_or(&mut nothing, |own| &mut own.certified);
        match item {
            Item::Transaction(bytes) => {
                let id = WriteSet::peek_id(bytes)?;
                node.applier.apply_certified(index, bytes, certified)?;
                node.counters.applied += 1;
                if id.origin == node.origin() {
                    done.push((id.sequence, Ok(index)));
                }
            }
            Item::Stopped(identity) => {
                node.applier.skip(index);
                self.farewell.stopped(identity);
            }
            Item::Departed(identity) => {
                node.applier.skip(index);
                self.farewell.departed(node, identity);
            }
            Item::Returned(identity) => {
                node.applier.skip(index);
                self.farewell.returned(identity);
            }
            Item::Change { id, low_water, change } => {
                node.applier.note(index, id, low_water);
                self.change_roster(node, &change);
                if id.origin == node.origin() {
                    done.push((id.sequence, Ok(index)));
                }
            }
            Item::Calls { time_ms, lines, write_set } => {
                let settled: Vec<_> = lines.iter().map(Line::settled).collect();
                node.applier.apply_certified_batch(index, write_set, &settled, certified)?;
                self.calls_applied(node, time_ms, lines, index, done);
            }
            Item::Dictionary(text) => self.apply_dictionary(node, index, text)?,
            Item::Fence { id, fenced } => {
                if node.settings.planted(ReplicaBug::FenceNotRemembered) {
                    node.applier.skip(index);
                } else {
                    node.applier.fence(index, fenced);
                }
                let refused = self.fence_applied(node, fenced);
                done.extend(refused.map(|error| (fenced.sequence, Err(error))));
                if id.origin == node.origin() {
                    done.push((id.sequence, Ok(index)));
                }
            }
        }
        debug_assert_eq!(node.applier.applied(), index, "each item takes one log index");
        Ok(())
    }

    /// Ends the node on a window that it cannot apply, before its state differs from the others'.
    pub(super) fn fail(&mut self, malformed: Malformed) {
        self.end = Some(Err(ClusterError::CorruptWindow { what: malformed.what }));
    }

    fn compact(&mut self, node: &mut Node) {
        let hold = self.log_hold(node);
        let upto = self.kept.beyond(node.log_keep_bytes(), hold);
        if let Some(upto) = upto {
            debug_assert!(upto <= self.applied_entry, "{upto:?} is compacted before it is applied");
            self.drive(node, CoreInput::Compact { upto });
        }
    }
}

impl Kept {
    /// Forgets all entries, because the log restarts.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    fn push(&mut self, entry: &Entry) {
        let follows = |(last, _): &(EntryIndex, usize)| last.next() == entry.index;
        debug_assert!(self.entries.back().is_none_or(follows), "a gap before {:?}", entry.index);
        let payload = match &entry.body {
            Body::Window { payload, .. } => payload.len(),
            Body::Noop | Body::Config(_) => 0,
        };
        self.entries.push_back((entry.index, payload + ENTRY_OVERHEAD_BYTES));
        self.bytes += payload + ENTRY_OVERHEAD_BYTES;
    }

    /// Drops the oldest entries until the rest fits the limit, and returns the newest one dropped.
    /// For entries that `hold` covers, the limit of `hold` applies.
    fn beyond(&mut self, limit_bytes: usize, hold: Option<Hold>) -> Option<EntryIndex> {
        let mut upto = None;
        while let Some(&(index, bytes)) = self.entries.front() {
            let held = hold.filter(|hold| index >= hold.from);
            if self.bytes <= held.map_or(limit_bytes, |hold| hold.limit_bytes) {
                break;
            }
            self.entries.pop_front();
            self.bytes -= bytes;
            upto = Some(index);
        }
        upto
    }

    /// The first entry that would be kept under this limit without any hold, if there is one.
    pub(super) fn oldest_within(&self, limit_bytes: usize) -> Option<EntryIndex> {
        let mut left = self.bytes;
        let fits = |(_, bytes): &&(EntryIndex, usize)| {
            let fits = left <= limit_bytes;
            left -= bytes;
            fits
        };
        self.entries.iter().find(fits).map(|(index, _)| *index)
    }

    pub(super) fn assert_invariants(&self, first: EntryIndex, applied: EntryIndex) {
        let (count, bytes) = (self.entries.len(), self.bytes);
        assert_eq!(count == 0, bytes == 0, "{count} kept entries take {bytes} bytes");
        debug_assert!(bytes >= count * ENTRY_OVERHEAD_BYTES, "{count} entries take {bytes} bytes");
        let (Some((oldest, _)), Some((newest, _))) = (self.entries.front(), self.entries.back())
        else {
            return;
        };
        debug_assert!(*oldest >= first, "{oldest:?} is counted, but the log begins at {first:?}");
        debug_assert_eq!(*newest, applied, "the newest applied entry is not counted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::Term;

    #[test]
    fn the_kept_log_stays_within_its_limit_and_holds_an_images_tail() {
        let entry = |index| Entry { index: EntryIndex(index), term: Term(1), body: Body::Noop };
        let mut kept = Kept::default();
        (1..=10).for_each(|index| kept.push(&entry(index)));
        let bytes = |entries: usize| entries * ENTRY_OVERHEAD_BYTES;
        let hold =
            |from, entries| Some(Hold { from: EntryIndex(from), limit_bytes: bytes(entries) });
        assert_eq!(kept.beyond(bytes(20), None), None);
        assert_eq!(kept.oldest_within(bytes(20)), Some(EntryIndex(1)));
        assert_eq!(kept.oldest_within(bytes(8)), Some(EntryIndex(3)));
        assert_eq!(kept.beyond(bytes(8), None), Some(EntryIndex(2)));
        assert_eq!(kept.beyond(bytes(4), hold(3, 8)), None);
        assert_eq!(kept.beyond(bytes(4), hold(5, 8)), Some(EntryIndex(4)));
        assert_eq!(kept.beyond(bytes(1), hold(5, 3)), Some(EntryIndex(7)));
        assert_eq!(kept.bytes, bytes(3));
        assert_eq!(kept.oldest_within(bytes(1)), Some(EntryIndex(10)));
        assert_eq!(kept.oldest_within(bytes(1) - 1), None);
    }
}
