//! Reading by handle and by scan, and noting the reads for certification.

use std::ops::Bound;

use quorate_schema::{ClassDef, IndexDef};
use quorate_store::{ByPlace, Stored};

use super::overlay::RecordKey;
use super::record::Image;
use super::view::Place;
use super::{Record, Transaction};
use crate::digest::{membership_point, record_point};
use crate::{Error, Handle, Lookup};

/// How many lookups are overlapped.
pub(super) const SIDE_BY_SIDE: usize = 16;

impl<'c> Transaction<'c> {
    /// The record of a handle, if it exists in the transaction's view.
    pub fn record(&self, handle: Handle) -> Result<Option<Record<'_>>, Error> {
        self.expect_snapshot()?;
        let Some(class) = self.dictionary().class(handle.class) else { return Ok(None) };
        self.shared.chosen.expect(class)?;
        let image = self.image(class, handle);
        self.note_sought(handle, image.is_some());
        Ok(image.map(|image| self.to_record(class, image)))
    }

    /// Separates earlier from later inserts of this transaction: the provisional handles of later
    /// inserts have at least this `id`.
    #[doc(hidden)]
    pub fn next_id(&self) -> u64 {
        self.state.borrow().overlay.next_number
    }

    /// True if this transaction has written to the record. So a program that held a copy of it from
    /// before can tell whether another transaction changed it since.
    #[doc(hidden)]
    #[inline]
    pub fn has_written(&self, handle: Handle) -> bool {
        let changed = &self.state.borrow().overlay.changed;
        handle.is_provisional() || changed.contains_key(&(handle.class, handle.id))
    }

    /// The same index in this transaction's dictionary.
    #[inline]
    pub(super) fn current(&self, lookup: &Lookup) -> Result<Lookup, Error> {
        self.expect_snapshot()?;
        if lookup.dictionary == self.known.digest {
            return Ok(*lookup);
        }
        lookup.again(&self.shared.dictionaries, self.known)
    }

    /// Where the index of a lookup in this transaction's dictionary is.
    #[inline]
    pub(super) fn place_of(&self, lookup: &Lookup) -> Place<'c> {
        debug_assert_eq!(lookup.dictionary, self.known.digest, "a lookup of another schema");
        let class = &self.dictionary().classes()[lookup.class.0 as usize];
        Place { class, index: &class.indexes[lookup.position], position: lookup.position }
    }

    /// True if it has written nothing: it sees its snapshot.
    #[inline]
    pub(super) fn is_untouched(&self) -> bool {
        self.state.borrow().overlay.is_untouched()
    }

    /// All records of a class: committed records in order of their places, then the transaction's
    /// new records. Each step sees the transaction's earlier writes: deleted records are left out,
    /// and records that a loop inserts are met too. Changing a record does not move it.
    pub fn scan(&self, class: &str) -> Result<Scan<'_>, Error> {
        let class = self.class(class)?;
        self.note_class(class);
        Ok(Scan {
            transaction: self,
            class,
            places: self.table(class).by_place(),
            after: RecordKey::MIN,
        })
    }

    /// Moves `after` to the next record by place, if that is of the snapshot and unwritten.
    #[inline(always)]
    pub(super) fn step_in_snapshot<'t>(
        &'t self,
        class: &'c ClassDef,
        places: &mut ByPlace<'t>,
        after: &mut RecordKey,
    ) -> Option<(Handle, Record<'t>)> {
        let (handle, image) = self.step_unnoted(class, places, after)?;
        self.note_record(handle);
        Some((handle, self.to_record(class, Image::Snapshot(image))))
    }

    /// The same for a caller that notes the read itself.
    #[inline(always)]
    pub(super) fn step_unnoted<'t>(
        &'t self,
        class: &ClassDef,
        places: &mut ByPlace<'t>,
        after: &mut RecordKey,
    ) -> Option<(Handle, &'t [u8])> {
        let (id, stored) = places.after(after.committed()?)?;
        let handle = Handle { class: class.id, id, creation: stored.creation };
        if !self.is_untouched() && self.has_written(handle) {
            return None;
        }
        *after = RecordKey::Committed(id);
        Some((handle, stored.image))
    }

    /// One step of a [scan](Self::scan) in either direction: from a record, which may be gone, or
    /// else from an end of the class.
    #[doc(hidden)]
    pub fn scan_step(
        &self,
        class: &'c ClassDef,
        from: Option<Handle>,
        is_forward: bool,
    ) -> Result<Option<(Handle, Record<'_>)>, Error> {
        self.expect_snapshot()?;
        self.shared.chosen.expect(class)?;
        self.note_class(class);
        let from = from.map(RecordKey::of);
        let found = if is_forward {
            self.first_record(class, Bound::Excluded(from.unwrap_or(RecordKey::MIN)))
        } else {
            self.last_record(class, from.map_or(Bound::Unbounded, Bound::Excluded))
        };
        Ok(found.map(|record| self.at_record(class, record)))
    }

    /// The version of a record that the transaction sees.
    #[inline]
    pub(super) fn image(&self, class: &ClassDef, handle: Handle) -> Option<Image<'_>> {
        debug_assert_eq!(class.id, handle.class, "{handle} is of another class");
        let state = self.state.borrow();
        let overlay = &state.overlay;
        if handle.is_provisional() {
            return overlay.new_image(handle.class, handle.id).map(Image::Own);
        }
        if let Some(written) = overlay.changed.get(&(handle.class, handle.id)) {
            return self.own_image(class, handle, written);
        }
        Some(Image::Snapshot(self.table(class).record(handle)?.image))
    }

    /// A record of the view, by its place.
    pub(super) fn at_record(&self, class: &'c ClassDef, record: RecordKey) -> (Handle, Record<'_>) {
        let in_view = "entries of the view are of its records";
        let id = match record {
            RecordKey::Committed(id) => id,
            RecordKey::Provisional(number) => {
                let creation = quorate_schema::Reference::PROVISIONAL;
                let handle = Handle { class: class.id, id: number, creation };
                let image = self.image(class, handle).expect(in_view);
                return (handle, self.to_record(class, image));
            }
        };
        self.at_stored(class, id, self.table(class).place(id).expect(in_view))
    }

    /// A record of the snapshot as the transaction sees it, which has not deleted it.
    #[inline]
    pub(super) fn at_stored<'t>(
        &'t self,
        class: &'c ClassDef,
        id: u64,
        stored: Stored<'t>,
    ) -> (Handle, Record<'t>) {
        let handle = Handle { class: class.id, id, creation: stored.creation };
        self.note_record(handle);
        let state = self.state.borrow();
        let image = match state.overlay.changed.get(&(class.id, id)) {
            None => Image::Snapshot(stored.image),
            Some(written) => self.own_image(class, handle, written).expect("it is not deleted"),
        };
        (handle, self.to_record(class, image))
    }

    /// A record of the snapshot, for a transaction that wrote nothing and notes no reads.
    #[inline]
    pub(super) fn in_snapshot<'t>(
        &'t self,
        class: &'c ClassDef,
        id: u64,
        stored: Stored<'t>,
    ) -> (Handle, Record<'t>) {
        debug_assert!(self.is_untouched(), "an own version of record {id} would be missed");
        debug_assert!(!self.is_certified(), "the read of record {id} would not be certified");
        let handle = Handle { class: class.id, id, creation: stored.creation };
        (handle, self.to_record(class, Image::Snapshot(stored.image)))
    }

    #[inline]
    fn to_record<'t>(&'t self, class: &'t ClassDef, image: Image<'t>) -> Record<'t> {
        Record::new(self.dictionary(), class, image)
    }

    /// Notes that a record of the view was read.
    #[inline]
    pub(super) fn note_record(&self, handle: Handle) {
        self.note_sought(handle, true);
    }

    /// Notes that a record was looked for. For a record created after the snapshot, the transaction
    /// saw only its absence, which is a read of the class's membership.
    #[inline]
    pub(super) fn note_sought(&self, handle: Handle, is_found: bool) {
        if self.is_certified() && !handle.is_provisional() {
            self.note_committed(handle, is_found);
        }
    }

    fn note_committed(&self, handle: Handle, is_found: bool) {
        debug_assert!(!handle.is_provisional(), "{handle} has no point");
        let Some(class) = self.dictionary().class(handle.class) else { return };
        let root = &self.snapshot.meta;
        let snapshot = if class.local { root.local_index } else { root.index };
        let point = if handle.creation > snapshot.0 {
            membership_point(class.id)
        } else {
            record_point(class.id, handle.id)
        };
        let state = &mut *self.state.borrow_mut();
        state.reads_of(class).point(point);
        if is_found {
            state.reads.found().note(class.id, handle.creation);
        }
    }

    /// Notes that all records of a class were looked for.
    pub(super) fn note_class(&self, class: &ClassDef) {
        if self.is_certified() {
            self.state.borrow_mut().reads_of(class).point(membership_point(class.id));
        }
    }

    /// True if another transaction's key up to `high` may be unknown until it is applied.
    #[inline]
    fn may_meet_pending(&self, class: &ClassDef, index: &IndexDef, high: Bound<&[u8]>) -> bool {
        self.known.indexes[index.id.0 as usize].may_await_patches
            && !self.is_below_new_autoids(class, index, high)
    }

    /// The applier gives no number below the counter, and others are known when they are certified.
    #[inline(never)]
    fn is_below_new_autoids(&self, class: &ClassDef, index: &IndexDef, high: Bound<&[u8]>) -> bool {
        let ([part], Bound::Included(high) | Bound::Excluded(high)) = (&index.parts[..], high)
        else {
            return false;
        };
        part.path[..] == *class.autoid.as_slice()
            && !part.descending
            && *high < self.table(class).next_autoid().to_be_bytes()[..]
    }

    /// Notes that exactly this key was looked up.
    pub(super) fn note_key(&self, class: &ClassDef, index: &IndexDef, key: &[u8], has_null: bool) {
        debug_assert_eq!(index.class, class.id, "index {} is of another class", index.name);
        if !self.is_certified() {
            return;
        }
        if !index.unique || has_null {
            self.note_range(class, index, key, Bound::Included(key));
            return;
        }
        let mut state = self.state.borrow_mut();
        let reads = state.reads_of(class);
        reads.point(self.shared.key_points.point(index.id, key));
        if self.may_meet_pending(class, index, Bound::Included(key)) {
            reads.point(membership_point(class.id));
        }
    }

    /// Notes that the keys from `low`, itself included, up to `high` were looked at.
    pub(super) fn note_range(
        &self,
        class: &ClassDef,
        index: &IndexDef,
        low: &[u8],
        high: Bound<&[u8]>,
    ) {
        debug_assert_eq!(index.class, class.id, "index {} is of another class", index.name);
        if !self.is_certified() {
            return;
        }
        let mut state = self.state.borrow_mut();
        let reads = state.reads_of(class);
        match self.dictionary.key_suffix(index) {
            None => reads.keys(index.id, low, high),
            suffix => {
                let next_autoid = (suffix == class.autoid).then(|| self.table(class).next_autoid());
                reads.suffixed_keys((self.dictionary, index), (low, high), next_autoid);
            }
        }
        if self.may_meet_pending(class, index, high) {
            reads.point(membership_point(class.id));
        }
    }
}

/// All records of one class: see [`Transaction::scan`].
#[derive(Debug)]
pub struct Scan<'t> {
    pub(super) transaction: &'t Transaction<'t>,
    pub(super) class: &'t ClassDef,
    pub(super) places: ByPlace<'t>,
    pub(super) after: RecordKey,
}

impl<'t> Iterator for Scan<'t> {
    type Item = (Handle, Record<'t>);

    #[inline(always)]
    fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        let plain =
            self.transaction.step_in_snapshot(self.class, &mut self.places, &mut self.after);
        plain.or_else(|| self.next_slowly().map(|found| *found))
    }
}

impl<'t> Scan<'t> {
    /// The same scan, behind a record that an earlier one has returned.
    #[doc(hidden)]
    #[must_use]
    pub fn after(self, record: Handle) -> Self {
        Scan { after: RecordKey::of(record), ..self }
    }

    /// Boxed, so that the callers of `next` keep a record of the snapshot in registers.
    #[inline(never)]
    pub(super) fn next_slowly(&mut self) -> Option<Box<(Handle, Record<'t>)>> {
        let from = Bound::Excluded(self.after);
        self.after = self.transaction.first_record(self.class, from)?;
        Some(Box::new(self.transaction.at_record(self.class, self.after)))
    }
}
