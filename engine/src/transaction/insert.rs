//! Inserting: new records are encoded in groups, and join the overlay's load if they can.
//!
//! A group joins the load if no savepoint is set, its records are short, the transaction has no
//! other entries in the indexes of the class, and its unique keys are certainly free. Otherwise
//! each record is checked and inserted by itself, which also finds the exact error.

use std::borrow::{Borrow, Cow};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_planted::plant;
use quorate_schema::{
    ClassDef, Dictionary, FieldDef, IndexDef, Key, PatchWhat, RecordRef, Reference, Value,
    ValueError,
};
use smallvec::SmallVec;

use super::load::{NewRecords, is_before};
use super::overlay::{Own, RecordKey};
use super::references::{Dependency, new_targets};
use super::write::PerField;
use super::{Transaction, kind_of};
use crate::elements::{self, by_position};
use crate::keys::key_of;
use crate::store::{ClassView, KeyBytes};
use crate::{Error, Handle};

/// How many rows of [`Transaction::insert_many`] are checked together.
const GROUP: usize = 16;

/// A longer record stays out of the load, where each read would copy it.
const LOADED_MAX_BYTES: usize = 4096;

/// Each transaction has 2^24 provisional numbers before it uses those of the next.
const NUMBERS_BITS: u32 = 24;

/// Records that are encoded and not yet inserted.
#[derive(Debug, Default)]
pub(super) struct Group {
    records: NewRecords,
    /// One for each record if the class can refer to others; else none.
    links: Vec<Links>,
}

/// The references of a new record.
#[derive(Debug, Default)]
struct Links {
    /// The committed records that it refers to.
    targets: Vec<Dependency>,
    /// The numbers of the new records that it refers to.
    refers_to: Vec<u64>,
}

impl Group {
    /// Makes the keys of its records up to the first that an index refuses, and drops the rest.
    #[inline(never)]
    fn make_checked_keys(
        &mut self,
        dictionary: &Dictionary,
        class: &ClassDef,
    ) -> Result<(), Error> {
        let (NewRecords { images, ends, keys }, mut start) = (&mut self.records, 0);
        for row in 0..ends.len() {
            let image = &images[start..ends[row]];
            if let Err(error) = elements::check(dictionary, class, image) {
                images.truncate(start);
                ends.truncate(row);
                self.links.truncate(row);
                return Err(error.into());
            }
            for index in by_position(dictionary, class.id) {
                keys.push(key_of(dictionary, index, image));
            }
            start = ends[row];
        }
        Ok(())
    }
}

impl<'c> Transaction<'c> {
    /// Inserts a record of the named class from named values; other fields get their default.
    /// Returns a provisional handle.
    ///
    /// Errors: [`Error::ReadOnlyTransaction`], [`Error::MixedTransaction`], unknown names, values
    /// that do not fit, [`Error::UniqueViolation`], [`Error::Gone`] for a reference to a record
    /// that is not there, [`CommitError::Expired`](crate::CommitError::Expired) once the
    /// transaction is too old to commit, and `SegmentFull` or `TooLarge` once its earlier writes
    /// are too many. Nothing is inserted then.
    pub fn insert_values(&self, class: &str, values: &[(&str, Value)]) -> Result<Handle, Error> {
        let class = self.class(class)?;
        let dictionary = self.dictionary();
        let given = self.fields(class, values)?;
        let value = |(position, field): (usize, &FieldDef)| {
            // The last of several values for one field counts.
            let given = given.iter().rfind(|(field, _)| field.0 as usize == position);
            given.map_or_else(
                || Cow::Owned(dictionary.initial_value(field)),
                |(_, value)| Cow::Borrowed(*value),
            )
        };
        let all: PerField<Cow<'_, Value>> = class.fields.iter().enumerate().map(value).collect();
        self.insert_all(class, &all)
    }

    /// Inserts many records of one class, each given by the values of the named fields: as
    /// [`Transaction::insert_values`] for each, but faster, because the indexes look up the keys of
    /// many records at once.
    ///
    /// Errors as [`Transaction::insert_values`], for the first row that fails: the earlier rows are
    /// inserted, the later rows are not.
    pub fn insert_many<R: AsRef<[Value]>>(
        &self,
        class: &str,
        fields: &[&str],
        rows: impl IntoIterator<Item = R>,
    ) -> Result<Vec<Handle>, Error> {
        let class = self.class(class)?;
        let is_in_order = class.fields.iter().map(|field| &field.name).eq(fields);
        let sources = if is_in_order { Vec::new() } else { self.sources(class, fields)? };
        let mut rows = rows.into_iter().fuse();
        // The hint may be wrong, so it reserves little.
        let mut handles = Vec::with_capacity(rows.size_hint().0.min(1 << 16));
        // The code that makes a row may delete a record. So references are checked only after all
        // rows of a group are made.
        let may_refer = self.dictionary().layout(class.id).may_need_patches();
        while let Some(first) = rows.next() {
            let taken: Option<Vec<R>> = may_refer.then(|| rows.by_ref().take(GROUP - 1).collect());
            self.expect_time()?;
            let encode = |group: &mut Group, indexes: &[IndexDef]| {
                let mut encode = |row: &R| {
                    self.encode_row((class, indexes), (&sources, fields.len()), row.as_ref(), group)
                };
                encode(&first)?;
                drop(first); // the next row may borrow the same buffer
                match &taken {
                    Some(taken) => taken.iter().try_for_each(encode),
                    None => rows.by_ref().take(GROUP - 1).try_for_each(|row| encode(&row)),
                }
            };
            handles.extend(self.insert_group(class, encode)?.map(|number| handle(class, number)));
        }
        Ok(handles)
    }

    /// For each field its position in a row, or its default. The last position counts.
    fn sources(
        &self,
        class: &ClassDef,
        fields: &[&str],
    ) -> Result<Vec<Result<usize, Value>>, Error> {
        let mut sources: Vec<_> =
            self.dictionary().initial_values(class).into_iter().map(Err).collect();
        for (position, field) in fields.iter().enumerate() {
            sources[self.field(class, field)?.0 as usize] = Ok(position);
        }
        Ok(sources)
    }

    /// Without `sources` the row has all fields in their order.
    #[inline(never)]
    fn encode_row(
        &self,
        (class, indexes): (&ClassDef, &[IndexDef]),
        (sources, expected): (&[Result<usize, Value>], usize),
        row: &[Value],
        group: &mut Group,
    ) -> Result<(), Error> {
        if row.len() != expected {
            let (place, got) = (class.name.clone(), row.len());
            return Err(ValueError::WrongLength { place, expected, got }.into());
        }
        let values = (0..class.fields.len()).map(|field| match sources.get(field) {
            None => &row[field],
            Some(Ok(position)) => &row[*position],
            Some(Err(default)) => default,
        });
        self.encode((class, indexes), values, group)
    }

    pub(super) fn insert_all<V: Borrow<Value>>(
        &self,
        class: &'c ClassDef,
        values: &[V],
    ) -> Result<Handle, Error> {
        self.expect_time()?;
        let encode = |group: &mut Group, indexes: &[IndexDef]| {
            self.encode((class, indexes), values.iter().map(V::borrow), group)
        };
        Ok(handle(class, self.insert_group(class, encode)?.start))
    }

    /// Inserts the records that `encode` adds to a group, even if `encode` fails after adding some.
    /// It gets the indexes whose keys it has to make. Returns their provisional numbers.
    fn insert_group(
        &self,
        class: &'c ClassDef,
        encode: impl FnOnce(&mut Group, &[IndexDef]) -> Result<(), Error>,
    ) -> Result<std::ops::Range<u64>, Error> {
        self.expect_room(class, 0, 0)?;
        // It is taken out, since rows are the program's code and may use the transaction.
        let mut group = self.state.borrow_mut().overlay.group.take().unwrap_or_default();
        debug_assert_eq!(group.records.len() + group.links.len(), 0, "the last group is left over");
        let is_checked = self.dictionary.checks_keys(class.id);
        let mut encoded = encode(&mut group, if is_checked { &[] } else { &class.indexes });
        if is_checked {
            encoded = group.make_checked_keys(self.dictionary, class).and(encoded);
        }
        if group.records.len() == 0 {
            return encoded.map(|()| 0..0);
        }
        self.expect_writable(class)?;
        let (count, links) = (group.records.len(), group.links.len());
        debug_assert!(count <= GROUP, "a group of {count} records");
        debug_assert!(links == 0 || links == count, "{links} links for {count} records");
        let first = self.next_number();
        let numbers = first..first + group.records.len() as u64;
        if is_checked && self.dictionary.has_element_index(class.id) {
            self.state.borrow_mut().overlay.unpack_load();
            self.insert_each(class, &mut group)?;
        } else if self.may_load(class, &group.records) {
            let overlay = &mut *self.state.borrow_mut().overlay;
            overlay.load.take(class, first, &mut group.records);
            (overlay.next_number, overlay.kind) = (numbers.end, Some(kind_of(class)));
            if links > 0 {
                for (number, Links { targets, refers_to }) in (first..).zip(group.links.drain(..)) {
                    overlay.dependencies.extend(targets);
                    overlay.refer(class.id, RecordKey::Provisional(number), refers_to);
                }
            }
        } else {
            self.insert_each(class, &mut group)?;
        }
        debug_assert_eq!(self.next_id(), numbers.end, "the handles would name other records");
        if cfg!(debug_assertions) {
            self.state.borrow().overlay.assert_invariants();
        }
        group.records.clear();
        self.state.borrow_mut().overlay.group = Some(group);
        encoded.map(|()| numbers)
    }

    /// Adds a record of these values, one for each field, to a group. An error adds nothing.
    #[inline]
    fn encode<'v>(
        &self,
        (class, indexes): (&ClassDef, &[IndexDef]),
        values: impl ExactSizeIterator<Item = &'v Value>,
        group: &mut Group,
    ) -> Result<(), Error> {
        let (dictionary, records) = (self.dictionary(), &mut group.records);
        let (layout, start) = (dictionary.layout(class.id), records.images.len());
        if layout.may_need_patches() {
            let values: PerField<&Value> = values.collect();
            let links = self.encode_links(class, &values, &mut records.images);
            group.links.push(links.inspect_err(|_| records.images.truncate(start))?);
        } else {
            layout.encode_to(dictionary, values, &mut records.images)?;
        }
        let record = RecordRef::new(dictionary, class, &records.images[start..]);
        indexes.iter().for_each(|index| dictionary.push_key(index, record, &mut records.keys));
        records.ends.push(records.images.len());
        Ok(())
    }

    /// Appends the image of a record that may hold references, and checks them.
    fn encode_links(
        &self,
        class: &ClassDef,
        values: &[&Value],
        images: &mut Vec<u8>,
    ) -> Result<Links, Error> {
        debug_assert!(
            self.dictionary().layout(class.id).may_need_patches(),
            "{} has no references",
            class.name
        );
        let types = class.fields.iter().map(|field| &field.ty);
        let filled = self.without_nulls_in_lists(types.zip(values));
        let mut values = PerField::from_slice(values);
        filled.iter().for_each(|(position, value)| values[*position] = value);
        let (dictionary, start) = (self.dictionary(), images.len());
        let layout = dictionary.layout(class.id);
        layout.encode_to(dictionary, values.iter().copied(), images)?;
        self.expect_writable(class)?;
        let refers_to = new_targets(&layout.patches(dictionary, &images[start..]));
        Ok(Links { targets: self.new_targets(class, &values)?, refers_to })
    }

    /// True if the group may join the load; see the module. Otherwise it unpacks the load.
    fn may_load(&self, class: &ClassDef, new: &NewRecords) -> bool {
        let overlay = &mut *self.state.borrow_mut().overlay;
        if overlay.load.class != class.id {
            overlay.unpack_load();
        }
        let is_short = |row| new.image(row).len() <= LOADED_MAX_BYTES;
        let mut may = overlay.undo.marks.is_empty()
            && (new.images.len() <= LOADED_MAX_BYTES || (0..new.len()).all(is_short));
        let indexes = class.indexes.len();
        for (position, index) in class.indexes.iter().enumerate() {
            may = may && overlay.has_only_loaded(index.id);
            plant!(self.shared.params, LoadUnchecked, continue);
            if may && self.known.indexes[index.id.0 as usize].needs_check {
                may = overlay.load.admits(new, position, indexes)
                    && self.are_free(self.table(class), (index, position), new, indexes);
            }
        }
        if !may {
            overlay.unpack_load();
        }
        may
    }

    /// True if the snapshot certainly has none of the new keys of one unique index.
    #[inline(always)]
    fn are_free(
        &self,
        table: ClassView<'_>,
        (index, position): (&IndexDef, usize),
        new: &NewRecords,
        indexes: usize,
    ) -> bool {
        debug_assert!(index.unique, "index {} accepts every key", index.name);
        if new.len() == 1 && self.known.indexes[index.id.0 as usize].is_single {
            let key = &new.keys[position];
            return is_always_free(key)
                || table.find(self.dictionary, index, position, &key.bytes).is_none();
        }
        self.are_all_free(table, (index, position), new, indexes)
    }

    #[inline(never)]
    fn are_all_free(
        &self,
        table: ClassView<'_>,
        (index, position): (&IndexDef, usize),
        new: &NewRecords,
        indexes: usize,
    ) -> bool {
        let known = &self.known.indexes[index.id.0 as usize];
        let keys_in = |position: usize| {
            let keys = new.keys.chunks_exact(indexes).map(move |keys| &keys[position]);
            keys.filter(|key| !is_always_free(key)).map(|key| &key.bytes[..])
        };
        // Keys above the greatest need no lookup, which in a hash index would miss the cache.
        if let Some(tree) = known.tree.filter(|_| new.len() > 1) {
            let mut entries = table.ordered(tree);
            let greatest = if entries.last() { entries.key() } else { return true };
            if keys_in(tree).all(|key| is_before(greatest, key)) {
                return true;
            }
        }
        let keys: SmallVec<[&[u8]; GROUP]> = keys_in(position).collect();
        if known.is_single {
            let mut found = [None; GROUP];
            table.first_candidates(position, &keys, &mut found[..keys.len()]);
            return found.iter().all(Option::is_none);
        }
        keys.iter().all(|key| table.ids_of(self.dictionary, index, position, key).next().is_none())
    }

    /// Checks and inserts the records of a group one by one, up to the first that is refused.
    fn insert_each(&self, class: &'c ClassDef, group: &mut Group) -> Result<(), Error> {
        debug_assert!(self.state.borrow().overlay.load.is_empty(), "the load is not unpacked");
        let (records, indexes) = (&group.records, by_position(self.dictionary, class.id).len());
        for position in (0..indexes).filter(|_| records.len() > 1) {
            let keys = records.keys.iter().skip(position).step_by(indexes);
            let keys: Vec<&[u8]> = keys.map(|key| &key.bytes[..]).collect();
            self.table(class).prefetch_keys(position, &keys);
        }
        let mut links = group.links.drain(..);
        for row in 0..records.len() {
            let (number, keys) = (self.next_number(), records.keys(row, indexes));
            let record = RecordKey::Provisional(number);
            self.check_unique(class, keys, &[], record)?;
            if indexes == 0
                && let Some(all) = self.difference(class, None, Some(records.image(row)))
            {
                self.check_gained(class, &all, record)?;
                self.rekey(class, &all, record);
            }
            let overlay = &mut *self.state.borrow_mut().overlay;
            for (index, key) in class.indexes.iter().zip(keys) {
                overlay.add(index.id, KeyBytes::from(&key.bytes[..]), record);
            }
            let Links { targets, refers_to } = links.next().unwrap_or_default();
            overlay.dependencies.extend(targets);
            overlay.refer(class.id, record, refers_to);
            (overlay.next_number, overlay.kind) = (number + 1, Some(kind_of(class)));
            overlay.insert(number, Own::inserted(class.id, Arc::from(records.image(row)), keys));
        }
        Ok(())
    }

    /// The provisional number for the next insert. Transactions count from different numbers, so
    /// that one transaction's provisional handle finds nothing in another.
    fn next_number(&self) -> u64 {
        let mut state = self.state.borrow_mut();
        let overlay = &mut state.overlay;
        if overlay.next_number == 0 {
            let serial = self.shared.serials.fetch_add(1, Ordering::Relaxed);
            overlay.next_number = (serial << NUMBERS_BITS) & (u64::MAX >> 1);
        }
        overlay.next_number
    }
}

fn handle(class: &ClassDef, number: u64) -> Handle {
    Handle { class: class.id, id: number, creation: Reference::PROVISIONAL }
}

/// True if a unique index always accepts this key.
#[inline]
pub(super) fn is_always_free(key: &Key) -> bool {
    key.has_null || key.patches.iter().any(|patch| patch.what == PatchWhat::Autoid)
}
