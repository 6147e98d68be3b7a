//! One class as a version shows it.

use quorate_schema::{ClassDef, ClassId, Dictionary, IndexDef, IndexKind};
use quorate_store::{ByPlace, Entries, Ids, Reader, Stored};

use crate::{Handle, keys};

/// The tables of one class, to be read. Free to copy.
#[derive(Clone, Copy)]
pub(crate) struct ClassView<'s> {
    reader: Reader<'s>,
    class: ClassId,
}

impl<'s> ClassView<'s> {
    #[inline]
    pub(crate) fn new(reader: Reader<'s>, class: ClassId) -> ClassView<'s> {
        ClassView { reader, class }
    }

    fn table(&self) -> usize {
        self.class.0 as usize
    }

    /// The record in a place.
    #[inline]
    pub(crate) fn place(&self, id: u64) -> Option<Stored<'s>> {
        self.reader.record(self.table(), id)
    }

    /// [`ClassView::place`] of a record that is known to be there.
    #[inline]
    pub(crate) fn listed(&self, id: u64) -> Option<Stored<'s>> {
        self.reader.listed(self.table(), id)
    }

    /// The record a handle names, if it is live here.
    #[inline]
    pub(crate) fn record(&self, handle: Handle) -> Option<Stored<'s>> {
        self.place(handle.id).filter(|record| record.creation == handle.creation)
    }

    /// [`ClassView::place`] of a record that was probably read a moment ago.
    #[inline]
    pub(crate) fn place_again(&self, id: u64) -> Option<Stored<'s>> {
        self.reader.record_again(self.table(), id)
    }

    /// [`ClassView::place_again`], and prefetches the memory that a change of it will copy.
    #[inline(always)]
    pub(crate) fn place_to_change(&self, id: u64) -> Option<Stored<'s>> {
        self.reader.record_to_change(self.table(), id)
    }

    /// The first record from a place on.
    pub(crate) fn record_from(&self, id: u64) -> Option<(u64, Stored<'s>)> {
        self.reader.record_from(self.table(), id)
    }

    /// For a walk through all records.
    #[inline]
    pub(crate) fn by_place(&self) -> ByPlace<'s> {
        self.reader.by_place(self.table())
    }

    /// The last record up to a place.
    pub(crate) fn record_up_to(&self, id: u64) -> Option<(u64, Stored<'s>)> {
        self.reader.record_up_to(self.table(), id)
    }

    /// All records from a place on, in order of their places.
    pub(crate) fn records_from(
        &self,
        id: u64,
    ) -> impl Iterator<Item = (u64, Stored<'s>)> + use<'s> {
        let (this, mut next) = (*self, id);
        std::iter::from_fn(move || {
            let found = this.record_from(next)?;
            next = found.0 + 1;
            Some(found)
        })
    }

    /// All records in order of their places. It is quicker than [`ClassView::records_from`].
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, Stored<'s>)> + use<'s> {
        let (mut places, mut last) = (self.by_place(), 0);
        std::iter::from_fn(move || places.after(last).inspect(|(id, _)| last = *id))
    }

    /// The records that an emptying as of this index deletes.
    pub(crate) fn created_up_to(
        &self,
        index: u64,
    ) -> impl Iterator<Item = (u64, Stored<'s>)> + use<'s> {
        self.all().filter(move |(_, record)| record.creation <= index)
    }

    pub(crate) fn records(&self) -> u64 {
        self.reader.records(self.table())
    }

    pub(crate) fn free_places(&self) -> u64 {
        self.reader.free_places(self.table())
    }

    /// Free places from a position of their list on; the last is taken first.
    pub(crate) fn free_from(&self, position: u64) -> impl Iterator<Item = u64> + use<'s> {
        let (reader, table) = (self.reader, self.table());
        (position..self.free_places()).map(move |position| reader.free_place(table, position))
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.reader.next_id(self.table())
    }

    pub(crate) fn next_autoid(&self) -> u64 {
        self.reader.next_autoid(self.table())
    }

    /// How many entries an index has.
    pub(crate) fn entries(&self, position: usize) -> u64 {
        self.reader.entries(self.table(), position)
    }

    /// The size of an index by the logical formula.
    pub(crate) fn index_bytes(&self, position: usize) -> u64 {
        let fixed_bytes = self.entries(position) * keys::entry_bytes(&[]) as u64;
        fixed_bytes + self.reader.key_bytes(self.table(), position)
    }

    /// The size of all indexes of this class by the logical formula.
    pub(crate) fn indexes_bytes(&self, class: &ClassDef) -> u64 {
        (0..class.indexes.len()).map(|position| self.index_bytes(position)).sum()
    }

    /// The length of all records, if the class has `bytes` by the logical formula.
    pub(crate) fn image_bytes(&self, class: &ClassDef, bytes: u64) -> u64 {
        bytes - self.indexes_bytes(class) - self.records() * keys::record_bytes(&[]) as u64
    }

    /// How many nodes an index has.
    pub(crate) fn nodes(&self, position: usize) -> u64 {
        self.reader.nodes(self.table(), position)
    }

    /// In debug builds, panics if the counters of the class break an invariant of `store`.
    #[inline]
    pub(crate) fn assert_invariants(&self, dictionary: &Dictionary, class: &ClassDef) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (name, records) = (&class.name, self.records());
        assert_eq!(self.class, class.id, "the tables are not those of {name}");
        assert_eq!(records + self.free_places() + 1, self.next_id(), "{name} lost a place");
        let has_one_key = |position: &usize| !dictionary.is_by_element(&class.indexes[*position]);
        for position in (0..class.indexes.len()).filter(has_one_key) {
            assert_eq!(self.entries(position), records, "entries of index {position} of {name}");
        }
    }

    /// True if an index never has one key twice.
    pub(crate) fn is_single(dictionary: &Dictionary, index: &IndexDef) -> bool {
        index.unique && index.parts.iter().all(|part| !dictionary.part_type(index, part).1)
    }

    /// Prefetches the memory that finding or adding these keys will read.
    pub(crate) fn prefetch_keys(&self, position: usize, keys: &[&[u8]]) {
        self.reader.prefetch_keys(self.table(), position, keys);
    }

    /// The first candidate for each key of a single index.
    pub(crate) fn first_candidates(
        &self,
        position: usize,
        keys: &[&[u8]],
        found: &mut [Option<(u64, Stored<'s>)>],
    ) {
        debug_assert_eq!(keys.len(), found.len(), "each key needs a place for its answer");
        self.reader.first_records(self.table(), position, keys, found);
    }

    /// The record with exactly this key in a single index.
    #[inline]
    pub(crate) fn find(
        &self,
        dictionary: &Dictionary,
        index: &IndexDef,
        position: usize,
        key: &[u8],
    ) -> Option<(u64, Stored<'s>)> {
        debug_assert!(ClassView::is_single(dictionary, index), "{} is not single", index.name);
        self.find_with(position, key, |image| keys::has_key(dictionary, index, image, key))
    }

    /// [`ClassView::find`], where `has_key` tells whether a candidate by hash is the record.
    #[inline(always)]
    pub(crate) fn find_with(
        &self,
        position: usize,
        key: &[u8],
        has_key: impl Fn(&[u8]) -> bool,
    ) -> Option<(u64, Stored<'s>)> {
        self.reader.find(self.table(), position, key, has_key)
    }

    /// The ids of the records that have exactly this key, in order.
    pub(crate) fn ids_of<'a>(
        &self,
        dictionary: &'a Dictionary,
        index: &'a IndexDef,
        position: usize,
        key: &'a [u8],
    ) -> impl Iterator<Item = u64> + 'a
    where
        's: 'a,
    {
        self.exactly(dictionary, index, key, self.reader.ids(self.table(), position, key))
    }

    /// [`ClassView::ids_of`] from `least` on, without stepping over the smaller ids.
    pub(crate) fn ids_of_from<'a>(
        &self,
        dictionary: &'a Dictionary,
        index: &'a IndexDef,
        position: usize,
        key: &'a [u8],
        least: u64,
    ) -> impl Iterator<Item = u64> + 'a
    where
        's: 'a,
    {
        let ids = self.reader.ids_from(self.table(), position, key, least);
        self.exactly(dictionary, index, key, ids)
    }

    /// [`ClassView::ids_of`] up to `most`, in descending order.
    pub(crate) fn ids_of_up_to<'a>(
        &self,
        dictionary: &'a Dictionary,
        index: &'a IndexDef,
        position: usize,
        key: &'a [u8],
        most: u64,
    ) -> impl Iterator<Item = u64> + 'a
    where
        's: 'a,
    {
        let ids = self.reader.ids_up_to(self.table(), position, key, most);
        self.exactly(dictionary, index, key, ids)
    }

    /// The candidates that have the key.
    fn exactly<'a>(
        &self,
        dictionary: &'a Dictionary,
        index: &'a IndexDef,
        key: &'a [u8],
        candidates: Ids<'s>,
    ) -> impl Iterator<Item = u64> + 'a
    where
        's: 'a,
    {
        debug_assert_eq!(index.class, self.class, "index {} is of another class", index.name);
        let this = *self;
        let has_key = move |id: &u64| {
            let is_exact = index.kind == IndexKind::Tree;
            let record = || this.place(*id).expect("entries are of live records");
            is_exact || keys::has_key(dictionary, index, record().image, key)
        };
        candidates.filter(has_key)
    }

    /// True if an index has the entry of this record under this key.
    pub(crate) fn has_entry(&self, position: usize, key: &[u8], id: u64) -> bool {
        self.reader.has_entry(self.table(), position, key, id)
    }

    /// The entries of an ordered index.
    pub(crate) fn ordered(&self, position: usize) -> Entries<'s> {
        self.reader.entries_of(self.table(), position)
    }
}
