//! Finding records by their keys.
//!
//! A key of a single index takes the short path if its [`KeyForm`] accepts it: the key is made on
//! the stack, and a candidate by hash is compared in place. All other keys, and all errors, take
//! the general path through a buffer. Both make the same bytes and note the same reads.

use std::ops::Bound;

use quorate_schema::{
    ClassDef, IndexDef, IndexForm, IndexKind, KeyForm, KeyValues, ShortKey, Value, ValueError,
};
use quorate_store::Stored;

use super::read::SIDE_BY_SIDE;
use super::view::Place;
use super::{Record, Transaction};
use crate::{Error, Handle, Lookup, keys};

/// The answer to one lookup.
type Found<'t> = Option<(Handle, Record<'t>)>;

/// Appends the key at a position to a buffer.
type PutKey<'p> = &'p dyn Fn(usize, &mut Vec<u8>) -> Result<(), ValueError>;

impl<'c> Transaction<'c> {
    /// The first record with exactly this key in an index. In a unique index, a key without a null
    /// has only one record. Among several records, it returns the record with the lowest place,
    /// which need not be the oldest: a new record reuses the place of a deleted record. If the
    /// index ends with `then id`, it returns the record with the lowest `id`.
    ///
    /// Errors: unknown names; values of another number or type than the parts of the key.
    pub fn find_record(
        &self,
        class: &str,
        index: &str,
        values: &[Value],
    ) -> Result<Option<(Handle, Record<'_>)>, Error> {
        let class = self.class(class)?;
        let index = self.index(class, index)?;
        self.find_in(class, index, values)
    }

    /// As `Database::lookup`, in this transaction's dictionary.
    #[doc(hidden)]
    pub fn lookup(&self, class: &str, index: &str) -> Result<Lookup, Error> {
        Ok(Lookup::new(self.known, self.index(self.class(class)?, index)?))
    }

    /// [`Transaction::find_record`] in an index that was found before: the quickest way to a
    /// record.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::{Access, Isolation, Value};
    ///
    /// let by_icao = db.lookup("Airport", "by_icao")?; // once
    /// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// assert!(tx.look_up(&by_icao, &[Value::Text("LOWW".into())])?.is_some());
    /// assert!(tx.look_up_by(&by_icao, "LOWW")?.is_some()); // the same without a `String`
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Errors: values of another number or type than the parts of the key; [`Error::OtherLookup`]
    /// for a lookup of a database with another dictionary.
    #[inline]
    pub fn look_up(
        &self,
        lookup: &Lookup,
        values: &[Value],
    ) -> Result<Option<(Handle, Record<'_>)>, Error> {
        self.look_up_by(lookup, values)
    }

    /// [`Transaction::look_up`] of a key as the application holds it, without allocating: a number,
    /// a `&str`, a `&[u8]`, or a tuple such as `("LOWW", 3)`. See [`KeyValues`] for all types.
    ///
    /// Errors as [`Transaction::look_up`].
    #[inline(always)]
    pub fn look_up_by(
        &self,
        lookup: &Lookup,
        key: impl KeyValues,
    ) -> Result<Option<(Handle, Record<'_>)>, Error> {
        self.expect_snapshot()?;
        let again;
        let mut lookup = lookup;
        if lookup.dictionary != self.known.digest {
            again = self.current(lookup)?;
            lookup = &again;
        }
        let mut short = ShortKey::default();
        match self.form_of(lookup) {
            Some(form) if form.put_values(&key, &mut short) => {
                Ok(self.find_short(lookup, form, &short))
            }
            _ => self.find_any(lookup, &key),
        }
    }

    /// [`Transaction::find_record`] for many keys: the answers in the order of the keys.
    ///
    /// In a unique index without nullable parts the lookups overlap in memory, as long as the
    /// transaction has not changed the index: several times as fast as one after the other.
    ///
    /// Errors as [`Transaction::find_record`], for the first key that fails.
    pub fn find_many<K: AsRef<[Value]>>(
        &self,
        class: &str,
        index: &str,
        keys: &[K],
    ) -> Result<Vec<Option<(Handle, Record<'_>)>>, Error> {
        let class = self.class(class)?;
        let index = self.index(class, index)?;
        self.look_up_many(&Lookup::new(self.known, index), keys)
    }

    /// [`Transaction::find_many`] in an index that was found before.
    ///
    /// Errors as [`Transaction::look_up`], for the first key that fails.
    pub fn look_up_many<K: AsRef<[Value]>>(
        &self,
        lookup: &Lookup,
        keys: &[K],
    ) -> Result<Vec<Option<(Handle, Record<'_>)>>, Error> {
        self.find_each(lookup, keys, K::as_ref)
    }

    /// [`Transaction::look_up_many`] of keys as [`Transaction::look_up_by`] takes them.
    ///
    /// Errors as [`Transaction::look_up`], for the first key that fails.
    pub fn look_up_many_by<K: KeyValues>(
        &self,
        lookup: &Lookup,
        keys: &[K],
    ) -> Result<Vec<Option<(Handle, Record<'_>)>>, Error> {
        self.find_each(lookup, keys, |key| key)
    }

    pub(super) fn find_in(
        &self,
        class: &'c ClassDef,
        index: &'c IndexDef,
        values: &[Value],
    ) -> Result<Found<'_>, Error> {
        debug_assert_eq!(class.id, index.class, "index {} of another class", index.name);
        self.look_up(&Lookup::new(self.known, index), values)
    }

    #[inline]
    fn form_of(&self, lookup: &Lookup) -> Option<&'c KeyForm> {
        debug_assert_eq!(lookup.dictionary, self.known.digest, "a lookup of another schema");
        self.known.indexes[lookup.index.0 as usize].form.as_ref()
    }

    /// True if it sees its snapshot and has no reads to note.
    #[inline]
    pub(super) fn only_looks(&self) -> bool {
        self.is_untouched() && !self.is_certified()
    }

    /// Not generic, so that the store's searches are inlined here and not in each program.
    #[inline(never)]
    fn find_short(&self, lookup: &Lookup, form: &KeyForm, key: &ShortKey) -> Found<'_> {
        debug_assert!(lookup.is_single, "{:?} may have a key twice", lookup.index);
        let class = &self.dictionary().classes()[lookup.class.0 as usize];
        let only_looks = self.only_looks();
        if !only_looks {
            let place = self.place_of(lookup);
            self.note_key(class, place.index, key, false);
            if !self.state.borrow().overlay.is_index_unchanged(lookup.index) {
                return self.find_in_view(place, key);
            }
        }
        let has_key = |image: &[u8]| form.is_key_of(image, key);
        let (id, stored) = self.table(class).find_with(lookup.position, key, has_key)?;
        if only_looks {
            return Some(self.in_snapshot(class, id, stored));
        }
        Some(self.at_stored(class, id, stored))
    }

    #[inline(never)]
    fn find_any(&self, lookup: &Lookup, values: &dyn KeyValues) -> Result<Found<'_>, Error> {
        let place @ Place { class, index, position } = self.place_of(lookup);
        keys::with_buffer(|key| {
            self.put_whole_key(place, values, key)?;
            if self.dictionary.key_suffix(index).is_some() {
                return Ok(self.cursor_of(lookup)?.first_with_prefix(key));
            }
            if self.is_certified() {
                let has_null = (0..index.parts.len()).any(|at| values.key_part_at(at).is_null());
                self.note_key(class, index, key, has_null);
            }
            if lookup.is_single && self.state.borrow().overlay.is_index_unchanged(index.id) {
                let found = self.table(class).find(self.dictionary(), index, position, key);
                return Ok(found.map(|(id, stored)| self.at_stored(class, id, stored)));
            }
            Ok(self.find_in_view(place, key))
        })
    }

    /// The first record with a key, among the snapshot's entries and the transaction's own.
    #[inline(never)]
    fn find_in_view(&self, place: Place<'c>, key: &[u8]) -> Found<'_> {
        let found = self.first_with(place, key, Bound::Unbounded);
        found.map(|record| self.at_record(place.class, record))
    }

    /// Appends the key of a value for each part.
    fn put_whole_key(
        &self,
        Place { class, index, .. }: Place<'c>,
        values: &dyn KeyValues,
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        let (expected, got) = (index.parts.len(), values.key_length());
        // A spatial index has a better refusal of its own.
        if got != expected && self.dictionary.index_form(index) != IndexForm::Spatial {
            let place = format!("{}.{}", class.name, index.name);
            return Err(ValueError::WrongLength { place, expected, got });
        }
        self.dictionary().put_key_from(index, values, to)
    }

    fn find_each<K, V: KeyValues + ?Sized>(
        &self,
        lookup: &Lookup,
        keys: &[K],
        values_of: impl Fn(&K) -> &V,
    ) -> Result<Vec<Found<'_>>, Error> {
        let lookup = &self.current(lookup)?;
        let mut found = Vec::with_capacity(keys.len());
        if !lookup.is_single || !self.state.borrow().overlay.is_index_unchanged(lookup.index) {
            for key in keys {
                found.push(self.look_up_by(lookup, values_of(key))?);
            }
            return Ok(found);
        }
        let mut shorts: [ShortKey; SIDE_BY_SIDE] = std::array::from_fn(|_| ShortKey::default());
        for keys in keys.chunks(SIDE_BY_SIDE) {
            let shorts = &mut shorts[..keys.len()];
            let form = self.form_of(lookup).filter(|form| {
                shorts.iter_mut().zip(keys).all(|(short, key)| {
                    *short = ShortKey::default();
                    form.put_values(values_of(key), short)
                })
            });
            if let Some(form) = form {
                self.find_shorts(lookup, form, shorts, &mut found);
                continue;
            }
            let put = |at, to: &mut Vec<u8>| {
                self.put_whole_key(self.place_of(lookup), &values_of(&keys[at]), to)
            };
            self.find_buffered(lookup, keys.len(), &put, &mut found)?;
        }
        debug_assert_eq!(found.len(), keys.len(), "each key needs its answer");
        Ok(found)
    }

    fn find_shorts<'t>(
        &'t self,
        lookup: &Lookup,
        form: &KeyForm,
        keys: &[ShortKey],
        found: &mut Vec<Found<'t>>,
    ) {
        let mut bytes: [&[u8]; SIDE_BY_SIDE] = [&[]; SIDE_BY_SIDE];
        bytes.iter_mut().zip(keys).for_each(|(bytes, key)| *bytes = key);
        let has_key = |at: usize, image: &[u8]| form.is_key_of(image, &keys[at]);
        self.find_side_by_side(self.place_of(lookup), &bytes[..keys.len()], has_key, found);
    }

    /// Looks up `count` keys that `put` appends to one buffer.
    fn find_buffered<'t>(
        &'t self,
        lookup: &Lookup,
        count: usize,
        put: PutKey<'_>,
        found: &mut Vec<Found<'t>>,
    ) -> Result<(), ValueError> {
        let place = self.place_of(lookup);
        keys::with_buffer(|buffer| {
            let mut ends = [0; SIDE_BY_SIDE + 1];
            for at in 0..count {
                put(at, buffer)?;
                ends[at + 1] = buffer.len();
            }
            let bytes: [&[u8]; SIDE_BY_SIDE] =
                std::array::from_fn(|at| buffer.get(ends[at]..ends[at + 1]).unwrap_or_default());
            let has_key = |at: usize, image: &[u8]| {
                keys::has_key(self.dictionary(), place.index, image, bytes[at])
            };
            self.find_side_by_side(place, &bytes[..count], has_key, found);
            Ok(())
        })
    }

    /// Looks up some keys of a single index that the transaction has not written to. `has_key`
    /// tells whether an image has the key at a position.
    #[inline]
    fn find_side_by_side<'t>(
        &'t self,
        Place { class, index, position }: Place<'c>,
        keys: &[&[u8]],
        has_key: impl Fn(usize, &[u8]) -> bool,
        found: &mut Vec<Found<'t>>,
    ) {
        debug_assert!(keys.len() <= SIDE_BY_SIDE, "{} keys at once", keys.len());
        if self.is_certified() {
            keys.iter().for_each(|key| self.note_key(class, index, key, false));
        }
        let mut first = [None; SIDE_BY_SIDE];
        let (first, table) = (&mut first[..keys.len()], self.table(class));
        table.first_candidates(position, keys, first);
        if index.kind == IndexKind::Hash {
            for (at, first) in first.iter_mut().enumerate() {
                // Rarely another key with the same hash comes first.
                if first.is_some_and(|(_, stored)| !has_key(at, stored.image)) {
                    *first = table.find(self.dictionary(), index, position, keys[at]);
                }
            }
        }
        let first = first.iter();
        if self.only_looks() {
            let record = |(id, stored): (u64, Stored<'t>)| self.in_snapshot(class, id, stored);
            found.extend(first.map(|first| first.map(record)));
        } else {
            let record = |(id, stored): (u64, Stored<'t>)| self.at_stored(class, id, stored);
            found.extend(first.map(|first| first.map(record)));
        }
    }
}
