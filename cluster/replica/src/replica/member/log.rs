//! Driving the consensus core, and applying the entries that it commits.

use std::collections::VecDeque;

use quorate_consensus::{
    Body, Entry, EntryIndex, Input as CoreInput, Output as CoreOutput, Payload, Role,
};
use quorate_engine::{Certified, Index, MemoryBudget, TransactionId, WriteSet};
use quorate_planted::plant;
use quorate_schema::bytes::Malformed;

use super::super::calls::Line;
use super::super::job::{Finished, Job, Task};
use super::super::message::PeerMessage;
use super::super::node::{Node, SendEarly};
use super::super::schema_change::Conversion;
use super::super::window::{Item, items};
use super::leading::Leading;
use super::requests::Done;
use super::transfer::Hold;
use super::work::bytes_of;
use super::{Member, view};
use crate::error::ClusterError;
use crate::event::ClusterEvent;

/// Sizes of the applied entries that the core still keeps, to bound its memory.
#[derive(Debug, Default)]
pub(super) struct Kept {
    entries: VecDeque<(EntryIndex, usize)>,
    bytes: usize,
    /// The bytes of all entries that were ever kept.
    pub(super) total_bytes: u64,
    /// The bytes that were applied since the last look at the free memory.
    unseen_bytes: usize,
    /// That look found the process near a `ulimit`.
    is_tight: bool,
}

/// The free memory is looked at whenever this much was applied.
const LOOK_BYTES: usize = 256 << 10;

/// The log that is kept near a `ulimit`, where a failed allocation would end the process.
const TIGHT_KEEP_BYTES: usize = 1 << 20;

/// A commit exists in about this many copies on its way to the peers and the disk.
const COPIES: u64 = 4;

/// A pass has room for the answers to this many requests from the start.
const DONE_MAX: usize = 64;

/// The state of one pass over committed entries.
struct Applying {
    /// This node proved the commit itself. Only a planted bug reads it.
    #[cfg_attr(not(feature = "planted-bugs"), expect(dead_code))]
    early: bool,
    /// The result of the job that came back, until its item has taken it.
    finished: Option<Finished>,
    done: Vec<Done>,
    /// The work that any write set may cause besides its own, us.
    upkeep_us: u64,
    /// The job at which the pass ends.
    job: Option<Job>,
}

impl Member {
    /// Steps the core and carries out its outputs, until there are no more.
    pub(super) fn drive(&mut self, node: &mut Node, input: CoreInput) {
        self.drive_sending_early(node, input, &mut |_, _| false);
    }

    pub(super) fn drive_sending_early(
        &mut self,
        node: &mut Node,
        input: CoreInput,
        send: SendEarly<'_>,
    ) {
        // An output may drive the core again. That call finds no buffers, and makes its own.
        let [mut outputs, mut more] = std::mem::take(&mut self.core_outputs);
        self.core.step(node.now, input, &mut outputs);
        while !outputs.is_empty() {
            for output in outputs.drain(..) {
                // A local client or a lease waits for the apply, so a send would only delay it.
                if matches!(output, CoreOutput::Commit { .. })
                    && node.pending.is_empty()
                    && self.leases.is_unused(node)
                {
                    node.offer_acknowledgement(send);
                }
                self.obey(node, output, &mut more);
            }
            std::mem::swap(&mut outputs, &mut more);
        }
        self.core_outputs = [outputs, more];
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
            CoreOutput::NeedEntries { to, from, is_first } => {
                if !self.read_old_log(node, to, (from, is_first)) {
                    let entries = Vec::new();
                    self.core.step(node.now, CoreInput::OldEntries { to, entries }, more);
                }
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
        self.leases.role_changed(&view!(self, node));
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
        self.schema_changes.begin_leading();
        match Leading::rebuild(node, term, self.core.entries_from(self.applied_entry.next())) {
            Ok(leading) => self.leading = Some(leading),
            Err(malformed) => self.fail(malformed),
        }
    }

    /// Applies the committed entries up to `upto`, then publishes, then answers.
    pub(super) fn apply(&mut self, node: &mut Node, upto: EntryIndex, early: bool) {
        assert!(upto <= self.core.last().0, "committed {upto:?} beyond the log");
        if upto > self.applied_entry && !node.applier.is_lent() {
            self.apply_after(node, None, (upto, early));
        }
    }

    /// Goes on with the committed entries when the engine is back, after the item of its job.
    pub(super) fn resume_applying(&mut self, node: &mut Node, finished: Option<Finished>) {
        self.apply_after(node, finished, (self.core.commit(), false));
    }

    fn apply_after(
        &mut self,
        node: &mut Node,
        finished: Option<Finished>,
        (upto, early): (EntryIndex, bool),
    ) {
        if self.end.is_some() {
            return;
        }
        let done = Vec::with_capacity(node.pending.len().min(DONE_MAX));
        let upkeep_us = node.applier.upkeep_us();
        let mut applying = Applying { early, finished, done, upkeep_us, job: None };
        let before = (node.counters.applied, node.applier.applied());
        let (mut lacks_memory, mut retried) = (false, None);
        while self.applied_entry < upto && applying.job.is_none() {
            let entry = self.core.entry(self.applied_entry.next()).cloned();
            let entry = entry.expect("the log holds the committed entries");
            assert_eq!(entry.index, self.applied_entry.next(), "entries are applied in order");
            if let Err(malformed) = self.apply_entry(node, &entry, &mut applying) {
                lacks_memory = malformed.is_no_memory() && node.applier.takes_jobs();
                let applied = node.applier.applied();
                // A node that cannot wait, as at its start, still frees old versions once.
                if malformed.is_no_memory()
                    && !lacks_memory
                    && retried.replace(applied) != Some(applied)
                {
                    node.applier.publish();
                    continue;
                }
                if !lacks_memory {
                    return self.fail(malformed);
                }
            }
            if applying.job.is_some() || lacks_memory {
                break;
            }
            (self.applied_entry, self.applied_term) = (entry.index, entry.term);
            self.membership.note_end(&self.applied_config);
            self.kept.push(&entry);
            self.work.entry_applied(&entry);
            node.counters.early_commits += u64::from(early);
            if !self.entry_digested(node, &entry) {
                return; // nothing of this becomes visible or is answered
            }
            applying.job = self.make_wanted_images(node);
        }
        node.applier.publish();
        let applied = node.applier.applied();
        if applied > before.1 || node.counters.applied > before.0 {
            self.transfers.note_commit(node.now);
        }
        if let Some(leading) = &mut self.leading {
            leading.settle(applied);
            leading.under_way.committed(upto, node.now);
            leading.under_way.answered(node.counters.applied - before.0, leading.open.count());
        }
        self.answer(node, applying.done);
        self.check_fences(node);
        self.answer_reads(node);
        self.notify_apply_watchers(node);
        self.resolve(node);
        self.compact(node);
        if let Some(job) = applying.job {
            node.start(job);
        } else if lacks_memory {
            self.wait_for_memory(node);
        }
    }

    /// Treats the whole log as committed, to begin a new epoch with it.
    pub(super) fn apply_whole_log(&mut self, node: &mut Node) {
        let (last, _) = self.core.last();
        self.digests.silence();
        let step_us = node.applier.limit(u64::MAX); // no other node waits for this one
        self.apply(node, last, false);
        node.applier.limit(step_us);
    }

    /// Applies the rest of an entry, or its items up to one that needs a job.
    fn apply_entry(
        &mut self,
        node: &mut Node,
        entry: &Entry,
        applying: &mut Applying,
    ) -> Result<(), Malformed> {
        match &entry.body {
            Body::Noop => Ok(()),
            Body::Config(config) => {
                node.counters.configs += 1;
                node.counters.joint_configs += u64::from(config.next.is_some());
                let before = std::mem::replace(&mut self.applied_config, config.clone());
                self.announced.are_members_current = false;
                let effects =
                    self.membership.config_changed(&view!(self, node), &before, entry.index);
                self.obey_membership(node, effects);
                self.forget_former_members();
                Ok(())
            }
            Body::Window { first_index, count, payload } => {
                let items = items(payload)?;
                let by_job = applying.finished.as_ref().is_some_and(Finished::is_of_item);
                let next = first_index.saturating_add(self.work.items_applied as u64);
                if items.len() != *count as usize || !by_job && next != node.applier.applied().0 + 1
                {
                    return Err(Malformed { what: "indexes of a window", offset: 0 });
                }
                plant!(
                    node.settings,
                    ApplyOutOfOrder,
                    items = if applying.early { items.into_iter().rev().collect() } else { items }
                );
                let rest = items.into_iter().enumerate().skip(self.work.items_applied);
                for (index, (position, item)) in (next..).map(Index).zip(rest) {
                    let finished = applying.finished.take().filter(Finished::is_of_item);
                    if finished.is_none() {
                        applying.job = self.job_for(
                            node,
                            (index, &item),
                            (payload, position),
                            applying.upkeep_us,
                        )?;
                        if applying.job.is_some() {
                            break;
                        }
                    }
                    self.apply_item(node, (index, item), finished, &mut applying.done)?;
                    self.work.items_applied += 1;
                    self.end_shortage();
                }
                Ok(())
            }
        }
    }

    /// The job that applies the next item, or that ends the iteration before it; none if it is
    /// applied at once.
    fn job_for(
        &mut self,
        node: &mut Node,
        (index, item): (Index, &Item<'_>),
        (payload, position): (&Payload, usize),
        upkeep_us: u64,
    ) -> Result<Option<Job>, Malformed> {
        if let Item::Dictionary(text) = item {
            self.work.conversion = Conversion::read(node, text)?;
            return Ok(self.work.conversion.as_ref().and_then(|it| it.job(node, index)));
        }
        let effort_us = item.write_set().map_or(0, |bytes| node.applier.effort_us(bytes));
        let is_write = matches!(item, Item::Transaction(_) | Item::Calls { .. });
        if node.applier.is_long(effort_us) || is_write && node.applier.is_long(upkeep_us) {
            if let Item::Transaction(bytes) = item
                && let id = WriteSet::peek_id(bytes)?
                && id.origin == node.origin()
            {
                node.pending.committed(id.sequence);
            }
            let task = Task::Apply { index, payload: Payload::clone(payload), position };
            return Ok(Some(Job::new(task, effort_us + upkeep_us)));
        }
        let rest = node.applier.needs_rest().then(Job::rest);
        node.applier.spend(effort_us + 1);
        Ok(rest)
    }

    /// Applies an item. `finished` is there if a job has done the engine's part.
    fn apply_item(
        &mut self,
        node: &mut Node,
        (index, item): (Index, Item<'_>),
        finished: Option<Finished>,
        done: &mut Vec<Done>,
    ) -> Result<(), Malformed> {
        plant!(node.settings, LosesTheTenth, {
            if index == Index(10) && finished.is_none() {
                node.applier.skip(index);
                return Ok(());
            }
        });
        let (applied, switched) = finished.map_or((None, None), Finished::into_results);
        let mut nothing = Certified::default();
        let certified = self.leading.as_mut().map_or(&mut nothing, |own| &mut own.certified);
        match item {
            Item::Transaction(bytes) => {
                // Only a node with requests can be the origin. The apply checks the header too.
                let id =
                    (!node.pending.is_empty()).then(|| WriteSet::peek_id(bytes)).transpose()?;
                applied.unwrap_or_else(|| node.applier.apply_certified(index, bytes, certified))?;
                node.counters.applied += 1;
                if let Some(id) = id.filter(|id| id.origin == node.origin()) {
                    done.push((id.sequence, Ok(index)));
                }
            }
            Item::Stopped(identity) => {
                node.applier.skip(index);
                self.membership.stopped(identity);
            }
            Item::Departed(identity) => {
                node.applier.skip(index);
                self.membership.stopped(identity);
                node.event(ClusterEvent::Departed(identity.node));
            }
            Item::Returned(identity) => {
                node.applier.skip(index);
                self.membership.returned(identity);
            }
            Item::LeaseGranted(holder) => {
                node.applier.skip(index);
                self.leases.granted(&view!(self, node), index, holder);
            }
            Item::LeaseEnded(grant) => {
                node.applier.skip(index);
                self.leases.ended(grant);
            }
            Item::Change { id, low_water, change } => {
                node.applier.note(index, id, low_water);
                self.change_member_list(node, &change);
                if id.origin == node.origin() {
                    done.push((id.sequence, Ok(index)));
                }
            }
            Item::Calls { time_ms, lines, write_set } => {
                applied.unwrap_or_else(|| {
                    let settled: Vec<_> = lines.iter().map(Line::settled).collect();
                    node.applier.apply_certified_batch(index, write_set, &settled, certified)
                })?;
                self.calls_applied(node, time_ms, lines, index, done);
            }
            Item::Dictionary(_) => self.apply_dictionary(node, index, switched)?,
            Item::Fence { id, fenced } => {
                remember_fence(node, index, fenced);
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
        self.end = Some(Err(match malformed.is_no_memory() {
            true => ClusterError::Memory,
            false => ClusterError::CorruptWindow { what: malformed.what },
        }));
    }

    fn compact(&mut self, node: &mut Node) {
        let hold = self.log_hold(node);
        let keep_bytes = self.kept.limit(node.log_keep_bytes(), MemoryBudget::is_nearly_spent);
        let upto = self.kept.beyond(keep_bytes, hold);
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
        self.entries.push_back((entry.index, bytes_of(entry)));
        self.bytes += bytes_of(entry);
        self.unseen_bytes += bytes_of(entry);
        self.total_bytes += bytes_of(entry) as u64;
    }

    /// `keep_bytes`, or less if the process may lack the memory for more commits like the last.
    fn limit(&mut self, keep_bytes: usize, is_nearly_spent: impl Fn(u64) -> bool) -> usize {
        if self.unseen_bytes >= LOOK_BYTES {
            self.is_tight = is_nearly_spent(COPIES * std::mem::take(&mut self.unseen_bytes) as u64);
        }
        if self.is_tight { keep_bytes.min(TIGHT_KEEP_BYTES) } else { keep_bytes }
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
        let (Some((oldest, _)), Some((newest, _))) = (self.entries.front(), self.entries.back())
        else {
            return;
        };
        debug_assert!(*oldest >= first, "{oldest:?} is counted, but the log begins at {first:?}");
        debug_assert_eq!(*newest, applied, "the newest applied entry is not counted");
    }
}

fn remember_fence(node: &Node, index: Index, fenced: TransactionId) {
    plant!(node.settings, FenceNotRemembered, return node.applier.skip(index));
    node.applier.fence(index, fenced);
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::Term;

    #[test]
    fn the_kept_log_is_short_while_the_process_is_near_a_ulimit() {
        const KEEP_BYTES: usize = 8 << 20;
        let mut kept = Kept { unseen_bytes: LOOK_BYTES, ..Kept::default() };
        assert_eq!(kept.limit(KEEP_BYTES, |_| true), TIGHT_KEEP_BYTES);
        assert_eq!(kept.limit(KEEP_BYTES, |_| panic!("nothing was applied")), TIGHT_KEEP_BYTES);
        kept.unseen_bytes = LOOK_BYTES;
        assert_eq!(kept.limit(KEEP_BYTES, |_| false), KEEP_BYTES);
    }

    #[test]
    fn the_kept_log_stays_within_its_limit_and_holds_an_images_tail() {
        let entry = |index| Entry { index: EntryIndex(index), term: Term(1), body: Body::Noop };
        let mut kept = Kept::default();
        (1..=10).for_each(|index| kept.push(&entry(index)));
        let bytes = |entries: usize| entries * bytes_of(&entry(1));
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
