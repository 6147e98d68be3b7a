//! The overlay: a transaction's own writes, as a difference from its snapshot.
//!
//! Invariants:
//! * `changed` names only records of the snapshot, `inserted` only provisional numbers;
//! * for each index, snapshot entries - `removed` - those of `changed.deleted` + `added` are
//!   exactly the entries of the records as the transaction sees them; `removed` holds only entries
//!   of the snapshot, and no entry is both removed and added;
//! * `size` counts the own versions in `inserted` and `changed`;
//! * records and entries change only through the methods here, which write the undo log;
//! * the load counts as part of `inserted` and `added`. Its records are newer than all records in
//!   `inserted` and older than all marks, and no other own entry is in their indexes. The methods
//!   here unpack it before they read or change either.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref, DerefMut, Range};
use std::sync::{Arc, OnceLock};

use quorate_schema::{ClassDef, ClassId, FieldId, IndexId, Key, Reference};

use super::added::Added;
use super::ascending::Ascending;
use super::autoid::Numbering;
use super::changes::{Changes, Written};
use super::deleted::Ids;
use super::insert::Group;
use super::load::{KEPT_BYTES, Load};
use super::references::Dependency;
use super::removed::Removed;
use super::size::Size;
use super::undo::{Step, UndoLog};
use super::{Numbers, kind_of};
use crate::Handle;
use crate::store::KeyBytes;
use crate::write_set::{Counter, Kind, Operation};

/// The place of a record as its transaction sees it: committed ones come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordKey {
    Committed(u64),
    Provisional(u64),
}

impl RecordKey {
    pub(super) const MIN: RecordKey = RecordKey::Committed(0);

    pub(super) fn of(handle: Handle) -> RecordKey {
        if handle.is_provisional() {
            RecordKey::Provisional(handle.id)
        } else {
            RecordKey::Committed(handle.id)
        }
    }

    /// The id of a committed record.
    pub(super) fn committed(self) -> Option<u64> {
        match self {
            RecordKey::Committed(id) => Some(id),
            RecordKey::Provisional(_) => None,
        }
    }
}

/// A place in an index, in the order of keys, then records.
pub(super) type EntryKey = (KeyBytes, RecordKey);

/// The keys of one record, by the position of the index; none if its entries are listed.
pub(super) type Keys = Box<[Key]>;

/// A record with its own image, which may hold provisional numbers, and its keys by position.
#[derive(Debug)]
pub(super) struct Own {
    pub(super) class: ClassId,
    pub(super) creation: u64,
    /// Slim if it has kept fields.
    pub(super) image: Arc<[u8]>,
    pub(super) kept: Option<Box<Kept>>,
    /// None if the keys equal those of the snapshot's record: no part of an index was written.
    pub(super) keys: Option<Keys>,
    /// The serial of the newest mark when this version replaced another; else 0.
    pub(super) serial: u64,
}

impl Own {
    /// A new record.
    pub(super) fn inserted(class: ClassId, image: Arc<[u8]>, keys: &[Key]) -> Own {
        let keys = Some(keys.into());
        Own { class, creation: Reference::PROVISIONAL, image, kept: None, keys, serial: 0 }
    }

    pub(super) fn kept_fields(&self) -> &[FieldId] {
        self.kept.as_ref().map_or(&[], |kept| &kept.fields)
    }
}

/// The fields of an own version that stay as the snapshot has them.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) fields: Vec<FieldId>,
    /// The whole image, once the transaction has read it.
    pub(super) whole: OnceLock<Arc<[u8]>>,
}

/// A record of the snapshot that was written.
#[derive(Debug)]
pub(super) struct Changed {
    /// The creation index in the snapshot.
    pub(super) creation: u64,
    /// None once deleted.
    pub(super) new: Option<Own>,
    /// The additions, if nothing else was done to the record: then `new` is only how the
    /// transaction sees it.
    pub(super) added: Option<Vec<Operation>>,
}

/// A fact that a write showed by its success.
pub(super) enum Learned {
    /// An index took this key, so a unique index did not have it.
    KeyAccepted(IndexId, KeyBytes),
    /// This record of the snapshot was updated, which may have stood for its read.
    RecordUpdated(ClassId, u64),
    /// This record could be added to.
    RecordThere(Handle),
    /// The new record with this provisional number has this autoid.
    Autoid { class: ClassId, number: u64, autoid: u64 },
}

/// The writes of one transaction. See the module for the invariants.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    /// The kind of classes written so far.
    pub(super) kind: Option<Kind>,
    /// The kind of classes that may be written, if only one may.
    pub(super) only: Option<Kind>,
    pub(super) next_number: u64,
    inserted: Ascending<u64, Own>,
    pub(super) load: Load,
    pub(super) changed: Changes,
    size: Size,
    /// Some record was added to, if only before a rollback.
    pub(super) has_added: bool,
    pub(super) dependencies: Vec<Dependency>,
    /// The own records that refer, or once referred, to a new record; sorted by the number of the
    /// new record.
    referrers: BTreeSet<(u64, ClassId, RecordKey)>,
    added: BTreeMap<IndexId, Added>,
    pub(super) removed: BTreeMap<IndexId, Removed>,
    /// Records whose deletes were taken back, and that may still stand in gaps of `removed`. Only
    /// a paused transaction has any, since it cannot read their keys.
    pub(super) undeleted: Vec<(ClassId, Ids)>,
    pub(super) undo: UndoLog,
    pub(super) numbering: Numbering,
    /// The reservation of autoids, in a transaction that is made for nothing else.
    pub(super) reserves: Option<Counter>,
    /// Memory in which new records and new versions are encoded.
    pub(super) group: Option<Box<Group>>,
    pub(super) buffer: Vec<u8>,
}

/// The overlay of a transaction, allocated lazily: a transaction that only reads rarely needs it.
#[derive(Debug, Default)]
pub(super) struct Writes(Option<Box<Overlay>>);

static NOTHING_WRITTEN: Overlay = Overlay {
    kind: None,
    only: None,
    next_number: 0,
    inserted: Ascending::new(),
    load: Load::new(),
    changed: Changes::new(),
    size: Size::NOTHING,
    has_added: false,
    dependencies: Vec::new(),
    referrers: BTreeSet::new(),
    added: BTreeMap::new(),
    removed: BTreeMap::new(),
    undeleted: Vec::new(),
    undo: UndoLog::new(),
    numbering: Numbering::new(),
    reserves: None,
    group: None,
    buffer: Vec::new(),
};

thread_local! {
    /// The emptied overlay of this thread's last transaction. Its buffers save the next transaction
    /// its allocations, and keep the allocator from returning large buffers to the system at each
    /// commit.
    static SPARE: Cell<Option<Box<Overlay>>> = const { Cell::new(None) };
}

impl Writes {
    /// True if nothing was ever written; then the transaction sees its snapshot.
    #[inline]
    pub(super) fn is_untouched(&self) -> bool {
        self.0.is_none()
    }

    /// The first entry of the snapshot from `at` on, forward or back, that is in the transaction's
    /// view: see [`Removed::pass`].
    pub(super) fn pass_removed(
        &mut self,
        index: IndexId,
        at: Option<EntryKey>,
        is_forward: bool,
        beside: impl FnMut(&EntryKey) -> Option<EntryKey>,
    ) -> Option<EntryKey> {
        let Some(overlay) = self.0.as_mut().filter(|it| it.has_removed(index)) else { return at };
        debug_assert!(overlay.undeleted.is_empty(), "a gap may hide a record");
        let deleted = &overlay.changed.deleted;
        let class = deleted.class_with(index);
        let is_deleted = |record: RecordKey| {
            class.zip(record.committed()).is_some_and(|(class, id)| deleted.contains(class, id))
        };
        overlay.removed.entry(index).or_default().pass(at?, is_forward, is_deleted, beside)
    }

    /// The first record from `from` on that the transaction put into an index under this key.
    pub(super) fn own_with(
        &mut self,
        index: IndexId,
        key: &[u8],
        from: Bound<RecordKey>,
    ) -> Option<RecordKey> {
        self.added_to(index)?.first_with(key, from)
    }

    /// The first own entry of an index in `low..`.
    pub(super) fn own_from(&mut self, index: IndexId, low: &Bound<EntryKey>) -> Option<EntryKey> {
        self.added_to(index)?.in_order().from(low).next().map(|(entry, ())| entry.clone())
    }

    /// The last own entry of an index in `..high`.
    pub(super) fn own_up_to(&mut self, index: IndexId, high: &Bound<EntryKey>) -> Option<EntryKey> {
        self.added_to(index)?.in_order().up_to(high).next().map(|(entry, ())| entry.clone())
    }

    fn added_to(&mut self, index: IndexId) -> Option<&mut Added> {
        let overlay = self.0.as_mut()?;
        overlay.unpack_load_of(index);
        overlay.added.get_mut(&index)
    }

    /// The new records by their provisional numbers, if one of them may be of this class.
    pub(super) fn inserted_of(&mut self, class: ClassId) -> &Ascending<u64, Own> {
        if let Some(overlay) = self.0.as_mut().filter(|overlay| overlay.load.class == class) {
            overlay.unpack_load();
        }
        &self.inserted
    }
}

impl Drop for Writes {
    #[inline]
    fn drop(&mut self) {
        if let Some(overlay) = self.0.take() {
            overlay.recycle();
        }
    }
}

impl Deref for Writes {
    type Target = Overlay;

    #[inline]
    fn deref(&self) -> &Overlay {
        self.0.as_deref().unwrap_or(&NOTHING_WRITTEN)
    }
}

impl DerefMut for Writes {
    #[inline]
    fn deref_mut(&mut self) -> &mut Overlay {
        self.0.get_or_insert_with(Overlay::spare)
    }
}

impl Overlay {
    /// An empty overlay.
    fn spare() -> Box<Overlay> {
        SPARE.try_with(Cell::take).ok().flatten().unwrap_or_default()
    }

    /// Empties it, and keeps it for this thread's next transaction.
    fn recycle(mut self: Box<Self>) {
        let Overlay { load, changed, buffer, .. } = &mut *self;
        if !load.is_empty() {
            load.clear();
        }
        changed.clear();
        if buffer.capacity() > KEPT_BYTES {
            *buffer = Vec::new();
        }
        // Each field is named, so that the compiler notices a new one.
        let Overlay {
            kind,
            only,
            next_number,
            inserted,
            size,
            has_added,
            dependencies,
            referrers,
            added,
            removed,
            undeleted,
            undo,
            numbering,
            reserves,
            load: _,
            changed: _,
            group: _,
            buffer: _,
        } = &mut *self;
        (*kind, *only, *next_number, *reserves) = (None, None, 0, None);
        (*size, *has_added) = (Size::NOTHING, false);
        if !numbering.is_unused() {
            *numbering = Numbering::new();
        }
        if inserted.has_memory() || dependencies.capacity() + undo.marks.capacity() > 0 {
            (*inserted, *dependencies, *undo) = (Ascending::new(), Vec::new(), UndoLog::new());
        }
        if !(referrers.is_empty() && added.is_empty() && removed.is_empty()) {
            (*referrers, *added, *removed, *undeleted) = Default::default();
        }
        // A thread that is ending has no next transaction.
        let _ = SPARE.try_with(|spare| spare.set(Some(self)));
    }

    /// True if a commit would change nothing.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.load.is_empty() && self.inserted.is_empty()
    }

    /// True for a batch, which is the only kind of transaction that limits its classes.
    pub(super) fn has_several_bodies(&self) -> bool {
        self.only.is_some()
    }

    /// The size of all own versions of records.
    #[inline]
    pub(super) fn size(&self) -> Size {
        let loaded = &self.load.records;
        Size {
            records: self.size.records + loaded.len() as u64,
            image_bytes: self.size.image_bytes + loaded.images.len() as u64,
        }
    }

    /// How many records are new.
    #[inline]
    pub(super) fn inserted_count(&self) -> usize {
        self.inserted.len() + self.load.records.len()
    }

    pub(super) fn inserted_count_of(&self, class: ClassId) -> usize {
        let loaded = if self.load.class == class { self.load.records.len() } else { 0 };
        loaded + self.unpacked().filter(|own| own.class == class).count()
    }

    /// True if this record of the snapshot is deleted.
    pub(super) fn has_deleted(&self, class: ClassId, id: u64) -> bool {
        self.changed.get(&(class, id)).is_some_and(Written::is_deleted)
    }

    /// The classes of the new records, in order.
    pub(super) fn inserted_classes(&self) -> BTreeSet<ClassId> {
        let mut classes = BTreeSet::new();
        classes.extend(self.unpacked().map(|own| own.class));
        classes.extend((!self.load.is_empty()).then_some(self.load.class));
        classes
    }

    /// The provisional numbers of the new records, in order.
    #[inline]
    pub(super) fn inserted_numbers(&self) -> Numbers {
        let loaded = self.load.first..self.load.first + self.load.records.len() as u64;
        if self.inserted.is_empty() { Numbers::Run(loaded) } else { self.numbers_with(loaded) }
    }

    fn numbers_with(&self, loaded: Range<u64>) -> Numbers {
        let all = || self.inserted.iter().map(|(number, _)| *number).chain(loaded.clone());
        let run = self.next_number - self.inserted_count() as u64..self.next_number;
        let has_holes = all().next() != Some(run.start);
        if has_holes { Numbers::Listed(all().collect()) } else { Numbers::Run(run) }
    }

    /// The new records that are older than the load, in order.
    pub(super) fn unpacked(&self) -> impl Iterator<Item = &Own> {
        self.inserted.iter().map(|(_, own)| own)
    }

    /// The image of a new record.
    pub(super) fn new_image(&self, class: ClassId, number: u64) -> Option<Arc<[u8]>> {
        match self.inserted.get(&number) {
            Some(own) => (own.class == class).then(|| Arc::clone(&own.image)),
            None => self.load.image(class, number).map(Arc::from),
        }
    }

    /// Turns the load into ordinary new records. No rollback reaches back before them.
    pub(super) fn unpack_load(&mut self) {
        let Overlay { load, inserted, added, size, .. } = self;
        for (number, image, keys) in load.iter() {
            for (index, key) in load.indexes.clone().zip(keys) {
                let entry = (KeyBytes::from(&key.bytes[..]), RecordKey::Provisional(number));
                added.entry(IndexId(index)).or_default().insert(entry);
            }
            size.add(image);
            let is_new = inserted.insert(number, Own::inserted(load.class, image.into(), keys));
            assert!(is_new, "the provisional number {number} was given twice");
        }
        load.clear();
    }

    #[inline]
    fn unpack_load_of(&mut self, index: IndexId) {
        if self.load.touches(index) {
            self.unpack_load();
        }
    }

    /// Unpacks the load if it has this record.
    #[inline]
    fn unpack_load_with(&mut self, class: ClassId, record: RecordKey) {
        if let RecordKey::Provisional(number) = record
            && self.load.image(class, number).is_some()
        {
            self.unpack_load();
        }
    }

    /// True if the transaction sees an index as its snapshot has it.
    #[inline]
    pub(super) fn is_index_unchanged(&self, index: IndexId) -> bool {
        !self.load.touches(index) && self.has_only_loaded(index)
    }

    /// True if nothing but the load changes an index.
    #[inline]
    pub(super) fn has_only_loaded(&self, index: IndexId) -> bool {
        let has_added = || self.added.get(&index).is_some_and(|added| !added.is_empty());
        (self.added.is_empty() || !has_added()) && !self.has_removed(index)
    }

    /// True if the transaction took entries of its snapshot out of an index.
    #[inline]
    pub(super) fn has_removed(&self, index: IndexId) -> bool {
        let is_listed = || self.removed.get(&index).is_some_and(|one| !one.is_empty());
        !self.removed.is_empty() && is_listed() || self.changed.deleted.class_with(index).is_some()
    }

    /// Adds a new record.
    pub(super) fn insert(&mut self, number: u64, new: Own) {
        assert!(
            self.load.is_empty(),
            "record {number} would stand before the older ones of a load"
        );
        debug_assert_eq!(new.creation, Reference::PROVISIONAL, "record {number} is not new");
        debug_assert!(new.keys.is_some(), "the new record {number} has no keys");
        self.size.add(&new.image);
        let is_new = self.inserted.insert(number, new);
        debug_assert!(is_new, "the provisional number {number} was given twice");
        self.undo.note(|| Step::Inserted(number));
    }

    /// Replaces the version of a record. A version without keys inherits the previous version's
    /// keys. `addition` is the operation that made it, unless an update did.
    #[inline]
    pub(super) fn replace(&mut self, record: RecordKey, mut new: Own, addition: Option<Operation>) {
        debug_assert!(addition.is_none() || new.keys.is_none(), "an addition changes a key");
        debug_assert!(record.committed().is_some() || new.kept.is_none(), "{record:?} is slim");
        new.serial = self.undo.serial();
        self.unpack_load_with(new.class, record);
        self.size.add(&new.image);
        let own = match record {
            RecordKey::Provisional(number) => self.inserted.get_mut(&number),
            RecordKey::Committed(id) => match self.changed.get_mut(&(new.class, id)) {
                None => {
                    let (creation, added) = (new.creation, addition.map(|first| vec![first]));
                    self.changed.push((new.class, id), Changed { creation, new: Some(new), added });
                    return;
                }
                Some(changed) => {
                    changed.follow_additions((new.class, id), addition, &mut self.undo);
                    changed.new.as_mut()
                }
            },
        };
        let own = own.expect("a replaced record is in the overlay");
        debug_assert_eq!((own.class, own.creation), (new.class, new.creation), "another record");
        let gave_keys = new.keys.is_none();
        if gave_keys {
            new.keys = own.keys.take();
        }
        let old = std::mem::replace(own, new);
        self.size.remove(&old.image);
        // No rollback ends at a version that is newer than the newest mark, so a loop that updates
        // one record does not fill the log with its images.
        if old.serial < own.serial || !gave_keys {
            self.undo.note(|| Step::Replaced { record, old, gave_keys });
        }
    }

    /// Writes a plain update of an unwritten record, unless `put_image` refuses: see
    /// [`Changes::push_plain`].
    #[inline(always)]
    pub(super) fn update_plainly(
        &mut self,
        class: &ClassDef,
        record: Handle,
        old_bytes: usize,
        put_image: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> bool {
        let Some(bytes) = self.changed.push_plain(record, old_bytes, put_image) else {
            return false;
        };
        self.size.add_length(bytes);
        self.kind = Some(kind_of(class));
        self.assert_invariants();
        true
    }

    /// Writes a further plain update of a record, unless `update` refuses. It gets the present
    /// image, and appends the new one.
    #[inline(never)]
    pub(super) fn update_again(
        &mut self,
        record: Handle,
        update: impl FnOnce(&[u8], &mut Vec<u8>) -> bool,
    ) -> bool {
        // A rollback to the newest mark needs the images from before it.
        let marked = self.undo.marks.last().map_or(0, |mark| mark.listed);
        let Some((at, old)) = self.changed.plain(record).filter(|(at, _)| *at >= marked) else {
            return false;
        };
        let old_bytes = old.len() as u64;
        self.buffer.clear();
        let is_done = update(old, &mut self.buffer) && self.changed.replace_plain(at, &self.buffer);
        if is_done {
            self.size.image_bytes = self.size.image_bytes - old_bytes + self.buffer.len() as u64;
        }
        is_done
    }

    /// Deletes an unwritten record of the snapshot, with its entries.
    pub(super) fn delete_unwritten(&mut self, class: &ClassDef, id: u64, image_bytes: u64) {
        if let Some(index) = class.indexes.first() {
            self.unpack_load_of(index.id);
        }
        self.changed.deleted.insert(class, id, image_bytes);
        self.undo.note_delete(class.id, id);
        self.kind = Some(kind_of(class));
        self.assert_invariants();
    }

    /// Deletes a written record, but not its entries.
    pub(super) fn delete(&mut self, handle: Handle) {
        let (Handle { class, id, creation }, record) = (handle, RecordKey::of(handle));
        self.unpack_load_with(class, record);
        let old = match record {
            RecordKey::Provisional(number) => self.inserted.remove(&number),
            RecordKey::Committed(_) => {
                let changed = self.changed.get_mut(&(class, id)).expect("it is written");
                debug_assert_eq!(changed.creation, creation, "{handle} names another record");
                changed.follow_additions((class, id), None, &mut self.undo);
                changed.new.take()
            }
        };
        debug_assert!(old.is_some(), "{handle} is deleted twice");
        if let Some(old) = old {
            self.size.remove(&old.image);
            self.undo.note(|| Step::Deleted(record, old));
        }
    }

    /// Notes that a record refers to new ones, which have these numbers.
    #[inline]
    pub(super) fn refer(&mut self, class: ClassId, record: RecordKey, targets: Vec<u64>) {
        for target in targets {
            debug_assert!(target < self.next_number, "number {target} was not given out");
            self.referrers.insert((target, class, record));
        }
    }

    /// The own records that refer, or once referred, to a new record.
    pub(super) fn referrers(&mut self, target: u64) -> impl Iterator<Item = (Handle, &Own)> {
        self.unpack_load();
        let from = (target, ClassId(0), RecordKey::MIN);
        let all = self.referrers.range(from..).take_while(move |(number, ..)| *number == target);
        all.filter_map(|(_, class, record)| {
            let (id, own) = match record {
                RecordKey::Provisional(number) => (*number, self.inserted.get(number)?),
                RecordKey::Committed(id) => match self.changed.get(&(*class, *id))? {
                    Written::Changed(changed) => (*id, changed.new.as_ref()?),
                    // Such a write stores no reference.
                    Written::Plain { .. } | Written::Deleted => return None,
                },
            };
            Some((Handle { class: *class, id, creation: own.creation }, own))
        })
    }

    /// Puts an entry into an index.
    pub(super) fn add(&mut self, index: IndexId, key: KeyBytes, record: RecordKey) {
        self.undo.note(|| Step::EntryAdded(index, (key.clone(), record)));
        self.put_in(index, (key, record));
    }

    /// Takes an entry out of an index; true if the transaction itself had put it there.
    pub(super) fn remove(&mut self, index: IndexId, key: KeyBytes, record: RecordKey) -> bool {
        let entry = (key, record);
        let was_own = self.take_out(index, &entry);
        self.undo.note(|| Step::EntryRemoved(index, entry));
        was_own
    }

    /// Takes back a step of the undo log; all later steps are taken back already.
    pub(super) fn revert(&mut self, step: Step) -> Option<Learned> {
        const THERE: &str = "the overlay is as the step left it";
        match step {
            Step::EntryAdded(index, entry) => {
                let was_own = self.take_out(index, &entry);
                return was_own.then_some(Learned::KeyAccepted(index, entry.0));
            }
            Step::EntryRemoved(index, entry) => self.put_in(index, entry),
            Step::Inserted(number) => {
                self.size.remove(&self.inserted.remove(&number).expect(THERE).image);
            }
            Step::DeletedUnwritten(class, ids) => {
                ids.iter().for_each(|id| self.changed.deleted.remove(class, id));
                if self.removed.values().any(Removed::has_gaps) {
                    self.undeleted.push((class, ids));
                }
            }
            Step::Replaced { record, mut old, gave_keys } => {
                let own = match record {
                    RecordKey::Provisional(number) => self.inserted.get_mut(&number),
                    RecordKey::Committed(id) => {
                        self.changed.get_mut(&(old.class, id)).expect(THERE).new.as_mut()
                    }
                };
                let own = own.expect(THERE);
                if gave_keys {
                    old.keys = own.keys.take();
                }
                self.size.add(&old.image);
                self.size.remove(&std::mem::replace(own, old).image);
            }
            Step::Numbered { class, number, autoid } => {
                return Some(Learned::Autoid { class, number, autoid });
            }
            Step::Deleted(RecordKey::Provisional(number), old) => {
                self.numbering.reopen(old.class, number);
                self.size.add(&old.image);
                let is_new = self.inserted.insert(number, old);
                debug_assert!(is_new, "the deleted record {number} is still there");
            }
            Step::Deleted(RecordKey::Committed(id), old) => {
                let changed = self.changed.get_mut(&(old.class, id)).expect(THERE);
                debug_assert!(changed.new.is_none(), "the deleted record {id} is still there");
                self.size.add(&old.image);
                changed.new = Some(old);
            }
            Step::Additions { place, kept, rest } => {
                let changed = self.changed.get_mut(&place).expect(THERE);
                let added = changed.added.get_or_insert_default();
                debug_assert!(
                    kept <= added.len(),
                    "only {} of {kept} additions are left",
                    added.len()
                );
                added.truncate(kept);
                added.extend(rest);
            }
        }
        None
    }

    /// Takes back the newest first write of a record; all steps since are taken back already.
    pub(super) fn revert_first_write(&mut self) -> Learned {
        let ((class, id), written) = self.changed.last().expect("the mark counts fewer");
        written.image().into_iter().for_each(|image| self.size.remove(image));
        let learned = match written {
            Written::Changed(&Changed { creation, added: Some(_), .. }) => {
                Learned::RecordThere(Handle { class, id, creation })
            }
            _ => Learned::RecordUpdated(class, id),
        };
        self.changed.pop();
        learned
    }

    fn put_in(&mut self, index: IndexId, entry: EntryKey) {
        self.unpack_load_of(index);
        if !self.removed.get_mut(&index).is_some_and(|removed| removed.restore(&entry)) {
            self.added.entry(index).or_default().insert(entry);
        }
    }

    fn take_out(&mut self, index: IndexId, entry: &EntryKey) -> bool {
        self.unpack_load_of(index);
        if self.added.get_mut(&index).is_some_and(|added| added.remove(entry)) {
            return true;
        }
        let record = entry.1;
        let of_snapshot = matches!(record, RecordKey::Committed(_));
        assert!(of_snapshot, "own record {record:?} is not in index {index:?} under its key");
        self.removed.entry(index).or_default().insert(entry.clone());
        false
    }

    /// In debug builds, panics if an invariant is broken. Call it at the end of an operation. No
    /// check may take time linear in the writes: they run after every write and rollback.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.load.assert_invariants();
        self.changed.assert_invariants();
        self.undo.assert_invariants();
        let (counted, most) =
            (self.size.records as usize, self.inserted.len() + self.changed.len());
        assert!((self.inserted.len()..=most).contains(&counted), "{counted} records are counted");
        assert!(counted > 0 || self.size.image_bytes == 0, "bytes are counted without a record");
        assert!(self.is_empty() || self.kind.is_some(), "writes without a kind of classes");
        let marked = self.undo.marks.last().map_or(0, |mark| mark.dependencies);
        assert!(marked <= self.dependencies.len(), "some of {marked} marked dependencies are gone");
        let newest = self.inserted.up_to(&Bound::Unbounded).next().map(|(number, _)| *number);
        assert!(newest < Some(self.next_number), "number {newest:?} was not given out");
        if self.load.is_empty() {
            return;
        }
        let (first, count) = (self.load.first, self.load.records.len() as u64);
        assert!(newest < Some(first), "record {newest:?} is newer than the load at {first}");
        assert_eq!(first + count, self.next_number, "the load is not the newest inserts");
        for index in self.load.indexes.clone().map(IndexId) {
            assert!(self.has_only_loaded(index), "{index:?} has own entries beside the load");
        }
    }
}

impl Changed {
    /// Records another write after the additions. A further addition is merged with the last if
    /// possible; a write of the whole record ends the additions.
    fn follow_additions(
        &mut self,
        place: (ClassId, u64),
        next: Option<Operation>,
        undo: &mut UndoLog,
    ) {
        let Some(added) = &mut self.added else { return };
        let Some(next) = next else {
            undo.note(|| Step::Additions { place, kept: 0, rest: std::mem::take(added) });
            self.added = None;
            return;
        };
        debug_assert!(!added.is_empty(), "{place:?} has additions, but no operation");
        let kept = added.len() - 1; // the list is never empty
        undo.note(|| Step::Additions { place, kept, rest: added[kept..].to_vec() });
        match added[kept].then(&next) {
            Some(both) => added[kept] = both,
            None => added.push(next),
        }
    }
}
