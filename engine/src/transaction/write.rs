//! Updating and deleting, and the checks that all writes share. Writes go into the overlay only.
//!
//! All checks run before the first change of the overlay. Unique keys are looked up in the snapshot
//! and the own writes, and a duplicate there is reported as a violation. A duplicate from a
//! concurrent transaction shows at commit, as a conflict.

use std::borrow::Borrow;
use std::ops::Bound;

use quorate_schema::{ClassDef, FieldId, IndexDef, Key, RecordRef, Value};
use smallvec::SmallVec;

use super::insert::is_always_free;
use super::overlay::{Keys, Own, RecordKey};
use super::record::Image;
use super::references::{Dependency, new_targets, without};
use super::{State, Transaction, kind_of};
use crate::clock::Age;
use crate::elements::{self, Difference, by_position};
use crate::names::nearest;
use crate::store::KeyBytes;
use crate::{Access, Error, Handle, keys};

/// A new version of one record that is not in the overlay yet.
pub(super) struct Replacement<'c> {
    pub(super) class: &'c ClassDef,
    pub(super) record: RecordKey,
    /// The keys it has now; none if they stay.
    pub(super) current_keys: Option<Keys>,
    /// The listed entries that change.
    pub(super) listed: Option<Box<Difference>>,
    pub(super) new: Own,
    /// The numbers of the new records that it refers to.
    pub(super) refers_to: Vec<u64>,
}

/// One item for each field; usual classes need no allocation for it.
pub(super) type PerField<T> = SmallVec<[T; 16]>;

impl<'c> Transaction<'c> {
    /// Changes the named fields of a record.
    ///
    /// An update writes the record even if it changes nothing. Errors as
    /// [`Transaction::insert_values`], and [`Error::Gone`] if the record itself is not there.
    pub fn update_fields(&self, handle: Handle, values: &[(&str, Value)]) -> Result<(), Error> {
        let class = self.class_of(handle)?;
        if let [(name, value)] = values {
            return self.update_changes(class, handle, &[(self.field(class, name)?, value)]);
        }
        self.update_changes(class, handle, &self.fields(class, values)?)
    }

    /// Changes the named fields of several records together: unique keys are checked only after the
    /// last change, so records can exchange them. All changes are made, or none.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::Isolation;
    ///
    /// db.transact(Isolation::Snapshot, |tx| {
    ///     let icao = |icao: &str| [("icao", icao.into())];
    ///     let graz = tx.insert_values("Airport", &icao("LOWL"))?;
    ///     let linz = tx.insert_values("Airport", &icao("LOWG"))?;
    ///     assert!(tx.update_fields(graz, &icao("LOWG")).is_err());
    ///     tx.update_together(&[(graz, icao("LOWG")), (linz, icao("LOWL"))])
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Errors as [`Transaction::update_fields`].
    pub fn update_together<'n, V: AsRef<[(&'n str, Value)]>>(
        &self,
        updates: &[(Handle, V)],
    ) -> Result<(), Error> {
        self.attempt(|| {
            for (handle, values) in updates {
                let class = self.class_of(*handle)?;
                self.change(class, *handle, &self.fields(class, values.as_ref())?, false)?;
            }
            updates.iter().try_for_each(|(handle, _)| {
                let class = self.class_of(*handle)?;
                let (image, _) = self.version(class, *handle).ok_or(Error::Gone(*handle))?;
                if let Some(all) = self.difference(class, None, Some(&image)) {
                    return self.check_gained(class, &all, RecordKey::of(*handle));
                }
                self.check_unique(class, &self.keys(class, &image), &[], RecordKey::of(*handle))
            })
        })
    }

    /// Deletes a record. References to it stay and dangle. The exception is a record that this
    /// transaction inserted: the references to it become null or, in lists, which cannot hold null,
    /// [`Handle::NOTHING`].
    ///
    /// Errors: [`Error::ReadOnlyTransaction`], [`Error::MixedTransaction`], [`Error::Gone`],
    /// [`CommitError::Expired`](crate::CommitError::Expired).
    pub fn delete(&self, handle: Handle) -> Result<(), Error> {
        let class = self.class_of(handle)?;
        self.expect_time()?;
        self.expect_writable(class)?;
        if self.has_written(handle) {
            return self.delete_written(class, handle);
        }
        let old = self.table(class).place_again(handle.id);
        let Some(old) = old.filter(|old| old.creation == handle.creation) else {
            return Err(self.gone(handle));
        };
        self.state.borrow_mut().overlay.delete_unwritten(class, handle.id, old.image.len() as u64);
        self.let_write_stand_for_read(class, handle);
        Ok(())
    }

    /// The error for a record that is not there, which counts as a read.
    #[cold]
    fn gone(&self, handle: Handle) -> Error {
        self.note_sought(handle, false);
        Error::Gone(handle)
    }

    /// Deletes a record that the transaction has inserted or changed.
    fn delete_written(&self, class: &'c ClassDef, handle: Handle) -> Result<(), Error> {
        let record = RecordKey::of(handle);
        let (image, _) = self.version(class, handle).ok_or_else(|| self.gone(handle))?;
        self.note_record(handle);
        let current_keys = self.keys(class, &image);
        let cleared = self.without_references_to(handle)?;
        // From here on nothing is refused.
        for replacement in cleared {
            self.replace(replacement, Vec::new());
        }
        if let Some(all) = self.difference(class, Some(&image), None) {
            self.rekey(class, &all, record);
        }
        let mut state = self.state.borrow_mut();
        for (index, key) in class.indexes.iter().zip(&current_keys) {
            self.take_out(&mut state, (class, index), key, record);
        }
        let overlay = &mut state.overlay;
        overlay.delete(handle);
        overlay.kind = Some(kind_of(class));
        overlay.assert_invariants();
        Ok(())
    }

    #[inline(always)]
    pub(super) fn update_changes<V: Borrow<Value>>(
        &self,
        class: &'c ClassDef,
        handle: Handle,
        changes: &[(FieldId, V)],
    ) -> Result<(), Error> {
        if self.update_if_plain(class, handle, changes)? {
            self.note_record(handle);
            return Ok(());
        }
        self.change(class, handle, changes, true)
    }

    /// False if the update is not plain. Then nothing is written.
    #[inline(always)]
    pub(super) fn update_if_plain<V: Borrow<Value>>(
        &self,
        class: &'c ClassDef,
        handle: Handle,
        changes: &[(FieldId, V)],
    ) -> Result<bool, Error> {
        if self.may_change_references(class, changes) {
            return Ok(false);
        }
        self.expect_time()?;
        self.expect_writable(class)?;
        self.expect_room(class, 0, 0)?;
        Ok(self.update_plainly(class, handle, changes))
    }

    #[inline(always)]
    pub(super) fn may_change_references<V>(
        &self,
        class: &ClassDef,
        changes: &[(FieldId, V)],
    ) -> bool {
        let may_refer =
            |(field, _): &(FieldId, V)| self.may_refer(&class.fields[field.0 as usize].ty);
        self.dictionary.layout(class.id).may_need_patches() && changes.iter().any(may_refer)
    }

    /// An update. Without `checks_keys` the caller must check the unique keys, or take it back.
    #[inline(never)]
    pub(super) fn change<V: Borrow<Value>>(
        &self,
        class: &'c ClassDef,
        handle: Handle,
        changes: &[(FieldId, V)],
        checks_keys: bool,
    ) -> Result<(), Error> {
        let may_refer = self.dictionary().layout(class.id).may_need_patches();
        let types = changes.iter().map(|(field, _)| &class.fields[field.0 as usize].ty);
        let values = types.zip(changes.iter().map(|change| &change.1));
        let filled = if may_refer { self.without_nulls_in_lists(values) } else { Vec::new() };
        if !filled.is_empty() {
            let given = changes.iter().map(|(field, value)| (*field, value.borrow()));
            let mut all: Vec<(FieldId, &Value)> = given.collect();
            filled.iter().for_each(|(position, value)| all[*position].1 = value);
            return self.change(class, handle, &all, checks_keys);
        }
        self.expect_time()?;
        self.expect_writable(class)?;
        self.expect_room(class, 0, 0)?;
        let (old_image, replacement) = self.replacement(class, handle, changes)?;
        let old = RecordRef::new(self.dictionary(), class, &old_image);
        let mut targets = Vec::new();
        for (field, value) in changes.iter().filter(|_| may_refer) {
            let ty = &class.fields[field.0 as usize].ty;
            if self.may_refer(ty) {
                let known = [old.value(*field)];
                targets.extend(self.new_targets_of(ty, value.borrow(), &known)?);
            }
        }
        if checks_keys && replacement.new.keys.is_some() {
            self.check_replacement(&replacement)?;
        }
        self.replace(replacement, targets);
        Ok(())
    }

    /// Refuses a new version with a new key that a unique index has already.
    #[inline]
    pub(super) fn check_replacement(&self, replacement: &Replacement<'c>) -> Result<(), Error> {
        let Replacement { class, record, current_keys, listed, new, .. } = replacement;
        match (listed, &new.keys, current_keys) {
            (Some(listed), ..) => self.check_gained(class, listed, *record),
            (None, Some(new), Some(current)) => self.check_unique(class, new, current, *record),
            _ => Ok(()),
        }
    }

    /// The record of `handle` with other values. Neither references nor unique keys are looked up.
    #[inline(always)]
    fn replacement<V: Borrow<Value>>(
        &self,
        class: &'c ClassDef,
        handle: Handle,
        changes: &[(FieldId, V)],
    ) -> Result<(Image<'_>, Replacement<'c>), Error> {
        let (image, kept) = self.version(class, handle).ok_or_else(|| self.gone(handle))?;
        self.note_record(handle);
        let (dictionary, layout) = (self.dictionary(), self.dictionary().layout(class.id));
        let mut new = self.updated(class, handle, (&image, kept), changes)?;
        let has_new_keys = self.changes_keys(class, changes, (&image, &new.image));
        let current_keys = has_new_keys.then(|| self.keys(class, &image));
        let refers_to = new_targets(&layout.patches(dictionary, &new.image));
        let mut listed = None;
        if has_new_keys {
            elements::check(dictionary, class, &new.image)?;
            listed = self.difference(class, Some(&image), Some(&new.image));
            new.keys = Some(self.keys(class, &new.image));
        }
        let record = RecordKey::of(handle);
        Ok((image, Replacement { class, record, current_keys, listed, new, refers_to }))
    }

    /// Puts the new version of a record in its place; everything was checked.
    #[inline(always)]
    pub(super) fn replace(&self, replacement: Replacement<'c>, targets: Vec<Dependency>) {
        let Replacement { class, record, current_keys, listed, new, refers_to } = replacement;
        debug_assert!(self.expect_writable(class).is_ok(), "{} may not be written", class.name);
        debug_assert_eq!(new.class, class.id, "a version of another class");
        debug_assert_eq!(current_keys.is_some(), new.keys.is_some(), "{record:?} lacks keys");
        if let Some(listed) = listed {
            self.rekey(class, &listed, record);
        }
        let mut state = self.state.borrow_mut();
        let current_keys = current_keys.iter().flatten();
        let new_keys = new.keys.iter().flatten();
        for ((index, old), new) in class.indexes.iter().zip(current_keys).zip(new_keys) {
            if old.bytes != new.bytes {
                self.take_out(&mut state, (class, index), old, record);
                state.overlay.add(index.id, KeyBytes::from(&new.bytes[..]), record);
            }
        }
        let overlay = &mut state.overlay;
        if !targets.is_empty() {
            overlay.dependencies.extend(targets);
        }
        overlay.refer(class.id, record, refers_to);
        overlay.kind = Some(kind_of(class));
        overlay.replace(record, new, None);
        overlay.assert_invariants();
    }

    /// Removes a record from an index. If the transaction itself added the key, it had found the
    /// key free; without the write, that counts as a read.
    pub(super) fn take_out(
        &self,
        state: &mut State,
        (class, index): (&ClassDef, &IndexDef),
        key: &Key,
        record: RecordKey,
    ) {
        let was_given = state.overlay.remove(index.id, KeyBytes::from(&key.bytes[..]), record);
        // No other transaction can have a key that awaits numbers.
        let was_looked_up = index.unique && !key.has_null && key.patches.is_empty();
        if was_given && was_looked_up && self.is_certified() {
            let point = self.shared.key_points.point(index.id, &key.bytes);
            state.reads_of(class).point(point);
        }
    }

    pub(super) fn keys(&self, class: &ClassDef, image: &[u8]) -> Keys {
        let key = |index: &IndexDef| keys::key_of(self.dictionary(), index, image);
        by_position(self.dictionary(), class.id).iter().map(key).collect()
    }

    /// New versions of the own records that refer to `target`, with these references cleared for
    /// its delete. `target` itself is left out. Empty for a committed target, since references to
    /// it stay.
    fn without_references_to(&self, target: Handle) -> Result<Vec<Replacement<'c>>, Error> {
        if !target.is_provisional() {
            return Ok(Vec::new());
        }
        let holders: Vec<Handle> = {
            let mut state = self.state.borrow_mut();
            let refers = |(_, own): &(Handle, &Own)| {
                let layout = self.dictionary().layout(own.class);
                new_targets(&layout.patches(self.dictionary(), &own.image)).contains(&target.id)
            };
            let holders = state.overlay.referrers(target.id).filter(refers);
            holders.map(|(holder, _)| holder).filter(|holder| *holder != target).collect()
        };
        holders.into_iter().map(|holder| self.without_references(holder, target)).collect()
    }

    /// Neither check of an update is needed: no reference is new, and a changed key gets a null
    /// part or, for an item of a list, goes away. So it cannot be a duplicate.
    fn without_references(&self, holder: Handle, target: Handle) -> Result<Replacement<'c>, Error> {
        debug_assert!(target.is_provisional(), "references to the committed {target} stay");
        debug_assert_ne!(holder, target, "the deleted record needs no new version");
        let class = self.class_of(holder)?;
        let image = self.image(class, holder).ok_or(Error::Gone(holder))?;
        let record = RecordRef::new(self.dictionary(), class, &image);
        let mut changes = Vec::new();
        for (position, value) in record.values().into_iter().enumerate() {
            let cleared = without(value.clone(), target.reference(), false);
            if cleared != value {
                changes.push((FieldId(position as u32), cleared));
            }
        }
        let (_, replacement) = self.replacement(class, holder, &changes)?;
        let Replacement { current_keys, new, .. } = &replacement;
        let keys = current_keys.iter().flatten().zip(new.keys.iter().flatten());
        for (old, new) in keys {
            let free = old.bytes == new.bytes || new.has_null;
            assert!(free, "clearing a reference changed a key of {holder} to one without null");
        }
        Ok(replacement)
    }

    /// Refuses keys that another record of the view has in a unique index. The keys in `old`, if
    /// any, are the record's own by now.
    pub(super) fn check_unique(
        &self,
        class: &'c ClassDef,
        new: &[Key],
        old: &[Key],
        record: RecordKey,
    ) -> Result<(), Error> {
        debug_assert_eq!(
            new.len(),
            by_position(self.dictionary, class.id).len(),
            "{record:?} lacks a new key"
        );
        debug_assert!(old.is_empty() || old.len() == new.len(), "{record:?} lacks an old key");
        for (position, (index, key)) in class.indexes.iter().zip(new).enumerate() {
            if old.get(position).is_some_and(|old| old.bytes == key.bytes) {
                continue;
            }
            if !index.unique || is_always_free(key) {
                continue;
            }
            self.expect_free(class, index, key, record)?;
        }
        Ok(())
    }

    /// Refuses a key of a unique index that a record other than `record` has.
    #[inline]
    pub(super) fn expect_free(
        &self,
        class: &'c ClassDef,
        index: &'c IndexDef,
        key: &Key,
        record: RecordKey,
    ) -> Result<(), Error> {
        let Some(holder) = self.holder(class, index, &key.bytes, record) else { return Ok(()) };
        if let Some(stored) = holder.committed().and_then(|id| self.table(class).place(id)) {
            self.state.borrow_mut().reads.found().note(class.id, stored.creation);
        }
        self.note_key(class, index, &key.bytes, false);
        Err(Error::UniqueViolation {
            class: class.name.clone(),
            index: index.name.clone(),
            key: keys::readable(self.dictionary(), index, &key.bytes),
        })
    }

    /// A record of the view other than `except` that has exactly this key.
    fn holder(
        &self,
        class: &'c ClassDef,
        index: &'c IndexDef,
        key: &[u8],
        except: RecordKey,
    ) -> Option<RecordKey> {
        debug_assert!(index.unique, "index {} allows several holders", index.name);
        let place = self.place(class, index);
        let first = self.first_with(place, key, Bound::Unbounded)?;
        if first != except {
            return Some(first);
        }
        self.first_with(place, key, Bound::Excluded(first))
    }

    /// Refuses a write once the transaction is too old to commit.
    #[inline]
    pub(super) fn expect_time(&self) -> Result<(), Error> {
        Ok(self.age.map_or(Ok(()), Age::check)?)
    }

    #[inline(always)]
    pub(super) fn expect_writable(&self, class: &ClassDef) -> Result<(), Error> {
        if self.access == Access::ReadOnly {
            return Err(Error::ReadOnlyTransaction);
        }
        let state = self.state.borrow();
        let overlay = &state.overlay;
        let kind = Some(kind_of(class));
        let other_only = overlay.only.is_some() && overlay.only != kind;
        if other_only || !overlay.is_empty() && overlay.kind != kind {
            return Err(mixed(class));
        }
        Ok(())
    }

    /// The class of a handle; [`Error::Gone`] for a handle from another dictionary.
    #[inline(always)]
    pub(super) fn class_of(&self, handle: Handle) -> Result<&'c ClassDef, Error> {
        let Some(class) = self.dictionary().class(handle.class) else {
            return Err(Error::Gone(handle));
        };
        self.shared.chosen.expect(class)?;
        Ok(class)
    }

    #[inline(always)]
    pub(super) fn fields<'v>(
        &self,
        class: &ClassDef,
        values: &'v [(&str, Value)],
    ) -> Result<PerField<(FieldId, &'v Value)>, Error> {
        let (mut fields, mut next) = (PerField::new(), 0);
        for (name, value) in values {
            // Programs mostly name the fields in the order of their class.
            let is_next = class.fields.get(next).is_some_and(|field| field.name == *name);
            let field = if is_next { FieldId(next as u32) } else { self.field(class, name)? };
            fields.push((field, value));
            next = field.0 as usize + 1;
        }
        Ok(fields)
    }

    #[inline]
    pub(super) fn field(&self, class: &ClassDef, name: &str) -> Result<FieldId, Error> {
        class.field(name).map(|(field, _)| field).ok_or_else(|| unknown_field(class, name))
    }
}

#[cold]
fn mixed(class: &ClassDef) -> Error {
    Error::MixedTransaction { class: class.name.clone() }
}

#[cold]
fn unknown_field(class: &ClassDef, name: &str) -> Error {
    let known = class.fields.iter().map(|field| field.name.as_str());
    let hint = nearest(name, known).map(str::to_owned);
    Error::UnknownField { class: class.name.clone(), name: name.to_owned(), hint }
}
