//! The feed: the writer's side of events. It copies the changes that subscribers want while a write
//! set is applied, and hands them out once the write set is published.
//!
//! The writer owns it, so it is used under the writer's lock. Invariant: staged changes are applied
//! but not published, and each is wanted by its subscriber.

mod relayed;

use std::sync::Arc;

use quorate_planted::plant;
use quorate_schema::{ClassEvolution, ClassId, Dictionary};
use quorate_store::{Reader, Region};

use super::Delivery;
use super::event::{Change, EVENT_BYTES, EventKind};
use super::interest::{Interest, Wanted};
use super::queue::{Queue, Queued};
use crate::store::{ClassView, Given};
use crate::write_set::WriteSet;
use crate::{Handle, Index};

/// The subscribers of one database, with their staged events.
pub(crate) struct Feed {
    /// The dictionary of the write sets that are being applied.
    dictionary: Arc<Dictionary>,
    sinks: Vec<Sink>,
    /// The union of all subscribers' interests.
    wanted: Wanted,
    /// The largest byte limit of any subscriber's queue.
    most_bytes: usize,
    delivery: Arc<Delivery>,
    /// How often a subscriber was notified of a lag.
    lags: u64,
    relayed: relayed::Progress,
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<crate::Bug>,
}

/// One subscriber.
struct Sink {
    interest: Interest,
    /// The interest, looked up.
    wanted: Wanted,
    queue: Arc<Queue>,
    staged: Vec<Queued>,
    staged_bytes: usize,
    /// The first log index missed, after the staged events outgrew the queue or the order broke.
    lost: Option<Index>,
    /// The log index and local index of the last snapshot that it was given. In a worker, changes
    /// that this snapshot has may arrive later.
    seen: (Index, Index),
    /// It passes the events on to a worker, and with them each schema change.
    is_relay: bool,
}

/// The position at which a write set is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct At {
    /// As [`Event::index`](crate::Event::index).
    pub(crate) index: Index,
    /// Set for a write set on local classes.
    pub(crate) local_index: Option<Index>,
}

/// Records as they were before a write set.
#[derive(Default)]
pub(crate) struct Noted {
    /// Updated and deleted records; the new values are filled in later.
    changes: Vec<Change>,
    /// The changes exceed every queue's limit, so `changes` is incomplete.
    is_too_much: bool,
}

impl Feed {
    pub(crate) fn new(dictionary: Arc<Dictionary>) -> Feed {
        let (sinks, wanted, delivery) = Default::default();
        Feed {
            dictionary,
            sinks,
            wanted,
            most_bytes: 0,
            delivery,
            lags: 0,
            relayed: relayed::Progress::default(),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Switches to the dictionary of a schema change. Classes and fields keep their numbers, so a
    /// subscriber follows a rename. Its names are looked up too, for classes that are new.
    pub(crate) fn switch_schema(&mut self, dictionary: &Arc<Dictionary>) {
        let old = std::mem::replace(&mut self.dictionary, Arc::clone(dictionary));
        let keeps_numbers = self.sinks.is_empty() || dictionary.keeps_numbers_of(&old);
        for sink in &mut self.sinks {
            sink.wanted.forget_dropped(&old, dictionary);
            if !keeps_numbers {
                sink.wanted = Wanted::default();
            }
            sink.wanted.unite(&sink.interest.look_up_again(dictionary));
        }
        self.sum_up();
    }

    /// Gives a gap to those subscribers for which the schema change to `next` does more than the
    /// events tell. It comes after the events that wait.
    pub(crate) fn announce(&mut self, index: Index, next: &Arc<Dictionary>) {
        if self.sinks.is_empty() {
            return;
        }
        let old = &self.dictionary;
        let dropping = next.dropping_the_rest_of(old);
        let (mut replaced, mut converted) = (Vec::new(), Vec::new());
        for it in ClassEvolution::all(old, &dropping).into_iter().flatten() {
            let class = it.old_class().id;
            replaced.extend(it.replaces_values().then_some(class));
            converted.extend((it.replaces_values() || !it.keeps_images()).then_some(class));
        }
        let gap = Arc::new(Change::gap(next, index));
        for sink in self.sinks.iter_mut().filter(|it| it.lost.is_none() && !it.has_seen(&gap)) {
            let changed = if sink.interest.ignores_conversions { &replaced } else { &converted };
            if sink.is_relay || sink.wanted.misses(old, next, changed) {
                sink.stage(&gap);
                sink.end_transaction();
            }
        }
    }

    /// The thread that calls observers.
    pub(crate) fn delivery(&self) -> &Arc<Delivery> {
        &self.delivery
    }

    /// How many subscriptions and observers there are.
    pub(crate) fn subscribers(&self) -> u64 {
        self.sinks.len() as u64
    }

    /// Panics if the staged events break an invariant. `applied` is the newest applied log index.
    pub(crate) fn assert_invariants(&self, applied: Index) {
        for Sink { queue, staged, staged_bytes, lost, .. } in &self.sinks {
            let (count, limits) = (staged.len(), &queue.limits);
            assert!(count <= limits.events, "{count} staged events exceed their queue");
            assert!(
                *staged_bytes <= limits.bytes,
                "{staged_bytes} staged bytes exceed their queue"
            );
            assert!(
                limits.bytes <= self.most_bytes,
                "a queue of {} bytes is not counted",
                limits.bytes
            );
            assert_eq!(count == 0, *staged_bytes == 0, "{count} events in {staged_bytes} bytes");
            assert!(lost.is_none() || count == 0, "events are staged after the gap at {lost:?}");
            if let Some(Queued { change, is_last }) = staged.last() {
                assert!(change.index <= applied, "an event at {}, after {applied}", change.index);
                assert!(*is_last, "the transaction at {} is staged in part", change.index);
            }
        }
    }

    pub(crate) fn lags(&self) -> u64 {
        self.lags
    }

    pub(super) fn add(&mut self, interest: Interest, wanted: Wanted, queue: Arc<Queue>) {
        let (staged, staged_bytes, lost, seen, is_relay) = Default::default();
        self.sinks.push(Sink {
            interest,
            wanted,
            queue,
            staged,
            staged_bytes,
            lost,
            seen,
            is_relay,
        });
        self.sum_up();
    }

    pub(super) fn remove(&mut self, queue: &Arc<Queue>) {
        self.sinks.retain(|sink| !Arc::ptr_eq(&sink.queue, queue));
        self.sum_up();
    }

    fn sum_up(&mut self) {
        self.relayed.is_wish_new = true;
        self.wanted = Wanted::default();
        self.sinks.iter().for_each(|sink| self.wanted.unite(&sink.wanted));
        self.most_bytes = self.sinks.iter().map(|sink| sink.queue.limits.bytes).max().unwrap_or(0);
    }

    /// Before `write_set` is applied, copies the wanted records that it changes or deletes. Returns
    /// at once if there is no subscriber.
    #[inline(always)]
    pub(crate) fn note(&self, at: At, write_set: &WriteSet<'_>, region: &Region) -> Noted {
        if self.sinks.is_empty() {
            return Noted::default();
        }
        self.note_wanted(at, write_set, region.reader())
    }

    #[inline(never)]
    fn note_wanted(&self, at: At, write_set: &WriteSet<'_>, reader: Reader<'_>) -> Noted {
        if write_set.emptied.is_empty() {
            return self.note_each(at, write_set, reader, changed(write_set));
        }
        let emptied = write_set.emptied.iter();
        let wanted = emptied.filter(|it| self.wanted.may_have(it.class, EventKind::Deleted));
        if wanted.map(|it| it.records as usize).sum::<usize>() > self.most_bytes / EVENT_BYTES {
            return Noted { changes: Vec::new(), is_too_much: true };
        }
        self.note_each(at, write_set, reader, changed_or_emptied(write_set, reader))
    }

    fn note_each(
        &self,
        at: At,
        write_set: &WriteSet<'_>,
        reader: Reader<'_>,
        records: impl Iterator<Item = (ClassId, u64, EventKind)>,
    ) -> Noted {
        let mut noted = Noted::default();
        let mut bytes = 0;
        for ((class, id, kind), position) in records.zip(0..) {
            if !self.wanted.may_have(class, kind) {
                continue;
            }
            // A missing record makes the write set fail when it is applied.
            let Some(old) = ClassView::new(reader, class).place(id) else { continue };
            let handle = Handle { class, id, creation: old.creation };
            let before = Some(old.image.into());
            let At { index, local_index } = at;
            let dictionary = Arc::clone(&self.dictionary);
            let (after, is_expiry) = (None, write_set.is_expiry);
            let change = Change {
                dictionary,
                index,
                local_index,
                position,
                kind,
                is_expiry,
                handle,
                before,
                after,
            };
            bytes += change.bytes();
            if bytes > self.most_bytes {
                noted.is_too_much = true;
                return noted;
            }
            noted.changes.push(change);
        }
        noted
    }

    /// Stages the events of an applied write set. `noted` is the result of [`Feed::note`] for it.
    #[inline(always)]
    pub(crate) fn stage(
        &mut self,
        at: At,
        write_set: &WriteSet<'_>,
        noted: Noted,
        given: &[Given],
        region: &Region,
    ) {
        if !self.sinks.is_empty() && !write_set.is_reservation() {
            self.stage_wanted(at, write_set, noted, given, region.reader());
        }
    }

    #[inline(never)]
    fn stage_wanted(
        &mut self,
        at: At,
        write_set: &WriteSet<'_>,
        noted: Noted,
        given: &[Given],
        reader: Reader<'_>,
    ) {
        debug_assert_eq!(given.len(), write_set.inserts.len(), "an insert got no numbers");
        if noted.is_too_much {
            return self.pass_over(at.index, write_set);
        }
        let image = |handle: Handle| {
            let record = ClassView::new(reader, handle.class).record(handle);
            Some(record.expect("the record was just written").image.into())
        };
        for mut change in noted.changes {
            if change.kind == EventKind::Updated {
                change.after = image(change.handle);
            }
            self.offer(change);
        }
        let changes = write_set.changes.len() + write_set.emptied_records();
        let first = (changes + write_set.additions.len()) as u32;
        for (Given { class, id, creation, .. }, position) in given.iter().copied().zip(first..) {
            if self.wanted.may_have(class, EventKind::Inserted) {
                let (kind, handle) = (EventKind::Inserted, Handle { class, id, creation });
                let At { index, local_index } = at;
                let (before, after) = (None, image(handle));
                let dictionary = Arc::clone(&self.dictionary);
                let change = Change {
                    dictionary,
                    index,
                    local_index,
                    position,
                    kind,
                    is_expiry: false,
                    handle,
                    before,
                    after,
                };
                self.offer(change);
            }
        }
        self.sinks.iter_mut().for_each(Sink::end_transaction);
    }

    fn offer(&mut self, change: Change) {
        let kind = change.kind;
        debug_assert_eq!(
            change.before.is_none(),
            kind == EventKind::Inserted,
            "{kind:?} does not fit the old image"
        );
        debug_assert_eq!(
            change.after.is_none(),
            kind == EventKind::Deleted,
            "{kind:?} does not fit the new image"
        );
        let change = Arc::new(change);
        for sink in &mut self.sinks {
            if sink.lost.is_none() && !sink.has_seen(&change) && sink.wanted.has(&change) {
                sink.stage(&change);
            }
        }
    }

    /// Marks a gap for every subscriber that may want part of this write set.
    fn pass_over(&mut self, index: Index, write_set: &WriteSet<'_>) {
        let inserts = write_set.inserts.iter().map(|insert| (insert.class, EventKind::Inserted));
        let changes = changed(write_set).map(|(class, _, kind)| (class, kind));
        let emptied = write_set.emptied.iter().map(|it| (it.class, EventKind::Deleted));
        let kinds: Vec<_> = changes.chain(emptied).chain(inserts).collect();
        for sink in &mut self.sinks {
            if kinds.iter().any(|(class, kind)| sink.wanted.may_have(*class, *kind)) {
                sink.lose(index);
            }
        }
    }

    /// Marks a gap for all subscribers: the next state does not follow from the events so far.
    pub(crate) fn break_off(&mut self, next: Index) {
        self.sinks.iter_mut().for_each(|sink| sink.lose(next));
    }

    /// Moves the staged events to the queues. Everything up to `published` is visible by now.
    #[inline]
    pub(crate) fn release(&mut self, published: Index) {
        if !self.sinks.is_empty() {
            self.release_staged(published);
        }
    }

    fn release_staged(&mut self, published: Index) {
        let (mut is_observed, mut to_wake) = (false, Vec::new());
        for sink in &mut self.sinks {
            let Some(first) = sink.lost.or(sink.staged.first().map(|first| first.change.index))
            else {
                continue;
            };
            debug_assert!(sink.lost.is_some() || first <= published, "{first} is not published");
            is_observed |= sink.queue.is_observed;
            let fits = sink.lost.is_none() && sink.queue.push(&mut sink.staged, sink.staged_bytes);
            plant!(self, LagsUntold, fits = true);
            if !fits {
                self.lags += u64::from(sink.queue.lose(first, published));
            }
            to_wake.extend(sink.queue.to_wake());
            sink.lost = None;
            sink.clear();
        }
        self.delivery.published(published, is_observed, to_wake);
    }

    /// Ends the feed. Subscribers can still take the events in their queues.
    pub(crate) fn close(&mut self) {
        let mut to_wake = Vec::new();
        for sink in self.sinks.drain(..) {
            sink.queue.close();
            to_wake.extend(sink.queue.to_wake());
        }
        self.sum_up();
        self.delivery.wake(to_wake);
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.close();
    }
}

impl Sink {
    fn stage(&mut self, change: &Arc<Change>) {
        debug_assert_eq!(self.lost, None, "an event is staged after a gap");
        let newest = self.staged.last().map(|last| last.change.index);
        debug_assert!(newest <= Some(change.index), "{} is staged after {newest:?}", change.index);
        let (events, bytes) = (self.staged.len() + 1, self.staged_bytes + change.bytes());
        if events > self.queue.limits.events || bytes > self.queue.limits.bytes {
            return self.lose(change.index);
        }
        self.staged_bytes = bytes;
        self.staged.push(Queued { change: Arc::clone(change), is_last: false });
    }

    fn has_seen(&self, change: &Change) -> bool {
        change.local_index.map_or(change.index <= self.seen.0, |local| local <= self.seen.1)
    }

    fn end_transaction(&mut self) {
        if let Some(last) = self.staged.last_mut() {
            last.is_last = true;
        }
    }

    fn lose(&mut self, index: Index) {
        let first = self.staged.first().map_or(index, |first| first.change.index);
        self.lost = Some(self.lost.unwrap_or(first));
        self.clear();
    }

    fn clear(&mut self) {
        self.staged.clear();
        self.staged_bytes = 0;
    }
}

/// The existing records that a write set changes, in the order of events.
fn changed(write_set: &WriteSet<'_>) -> impl Iterator<Item = (ClassId, u64, EventKind)> {
    let changes = write_set.changes.iter().map(|change| {
        let is_deleted = change.image.is_none();
        let kind = if is_deleted { EventKind::Deleted } else { EventKind::Updated };
        (change.class, change.id, kind)
    });
    let additions = write_set.additions.iter();
    changes.chain(additions.map(|addition| (addition.class, addition.id, EventKind::Updated)))
}

/// [`changed`], with the records of emptied classes where their single deletes would be.
fn changed_or_emptied(
    write_set: &WriteSet<'_>,
    reader: Reader<'_>,
) -> impl Iterator<Item = (ClassId, u64, EventKind)> {
    let emptied = write_set.emptied.iter().flat_map(move |emptying| {
        let records = ClassView::new(reader, emptying.class).created_up_to(emptying.as_of);
        records.map(|(id, _)| (emptying.class, id, EventKind::Deleted))
    });
    let (mut emptied, count) = (emptied.peekable(), write_set.changes.len());
    let mut changes = changed(write_set).take(count).peekable();
    let merged = std::iter::from_fn(move || {
        let is_first = |it: &(ClassId, _, _)| changes.peek().is_none_or(|next| it.0 < next.0);
        emptied.next_if(is_first).or_else(|| changes.next())
    });
    merged.chain(changed(write_set).skip(count))
}
