//! Filling a region with the checked contents of an image's pieces.
//!
//! Only one thread can write a region, so this module gets the work that needs the region and no
//! other. It refuses only what the tables alone can show: a key that a unique index has already,
//! and a lack of memory. It makes the keys of ordered indexes, a few at a time, and where memory is
//! tight the others too.

use std::ops::Range;

use quorate_schema::bytes::Malformed;
use quorate_schema::{ClassDef, Dictionary, IndexKind};
use quorate_store::Region;

use crate::ImageError;
use crate::elements::keys_of;
use crate::keys::key_of;
use crate::store::{ClassView, KeyBytes};

/// Memory is made sure of for this many neighbouring records or entries at once.
const AT_ONCE: usize = 256;

/// And for about this many of their bytes, since the worst case is several times as much.
const AT_ONCE_BYTES: usize = 1 << 17;

/// How many buckets of a hash index are prefetched together.
const SIDE_BY_SIDE: usize = 16;

const STRAY_ENTRY: &str = "an index entry that is a duplicate or has no record";

/// A checked part of a piece, for the class at position `class` of the dictionary.
#[derive(Debug)]
pub(in crate::image) struct Part {
    pub(in crate::image) class: usize,
    /// Where it ends in the body of its piece, for errors.
    pub(in crate::image) offset: usize,
    pub(in crate::image) content: Content,
}

#[derive(Debug)]
pub(in crate::image) enum Content {
    Counters {
        next_id: u64,
        next_autoid: u64,
    },
    Free(Vec<u64>),
    Records(Records),
    Order(Order),
    /// The class is complete.
    End,
}

/// A run of records, in order of their ids.
#[derive(Debug)]
pub(in crate::image) struct Records {
    pub(in crate::image) rows: Vec<Record>,
    /// By position of the index: a key for each row, if the index gets its entries with the
    /// records. The flag is true if a part of the key is null. Empty if no keys were kept.
    pub(in crate::image) keys: Vec<Vec<(KeyBytes, bool)>>,
    /// The position of the clustering index.
    pub(in crate::image) clustering: Option<usize>,
}

#[derive(Debug)]
pub(in crate::image) struct Record {
    pub(in crate::image) id: u64,
    pub(in crate::image) creation: u64,
    /// Its place in the body of the piece.
    pub(in crate::image) image: Range<usize>,
}

/// A run of entries of an ordered index, which ascend.
#[derive(Debug)]
struct Entries {
    position: usize,
    entries: Vec<(KeyBytes, u64)>,
    /// In a unique index: the records with the same key as the entry before theirs.
    repeated: Vec<u64>,
}

impl Entries {
    /// Checks that `entries` ascend from `last`, which becomes the last of them.
    fn checked(
        (class, position): (&ClassDef, usize),
        last: &mut Option<(KeyBytes, u64)>,
        entries: Vec<(KeyBytes, u64)>,
        offset: usize,
    ) -> Result<Entries, Malformed> {
        let (mut previous, mut repeated) = (last.as_ref(), Vec::new());
        for entry in &entries {
            if let Some(before) = previous.replace(entry) {
                if before >= entry {
                    let what =
                        if before == entry { STRAY_ENTRY } else { "index entries out of order" };
                    return Err(Malformed { what, offset });
                }
                if class.indexes[position].unique && before.0 == entry.0 {
                    repeated.push(entry.1);
                }
            }
        }
        *last = previous.cloned();
        Ok(Entries { position, entries, repeated })
    }
}

/// A run of an ordered index as the piece has it, not yet checked.
#[derive(Debug)]
pub(in crate::image) struct Order {
    pub(in crate::image) position: usize,
    /// The last id of the previous run.
    pub(in crate::image) after: Option<u64>,
    pub(in crate::image) ids: Vec<u64>,
}

/// Stores the parts of the piece with this body.
pub(super) fn fill(
    region: &mut Region,
    dictionary: &Dictionary,
    (body, parts): (&[u8], &[Part]),
) -> Result<(), ImageError> {
    for Part { class: table, offset, content } in parts {
        let class = &dictionary.classes()[*table];
        let mut filling = Filling { region, dictionary, class, table: *table, offset: *offset };
        match content {
            Content::Counters { next_id, next_autoid } => {
                region.set_counters(*table, *next_id, *next_autoid);
            }
            Content::Free(ids) => filling.free(ids)?,
            Content::Records(records) if records.keys.len() < class.indexes.len() => {
                filling.records_without_keys(body, records)?;
            }
            Content::Records(Records { rows, keys, clustering }) => {
                filling.records(body, rows, keys, *clustering)?;
            }
            Content::Order(order) => filling.order(order)?,
            Content::End => filling.view().assert_invariants(dictionary, class),
        }
    }
    Ok(())
}

struct Filling<'a> {
    region: &'a mut Region,
    dictionary: &'a Dictionary,
    class: &'a ClassDef,
    table: usize,
    offset: usize,
}

impl Filling<'_> {
    fn view(&self) -> ClassView<'_> {
        ClassView::new(self.region.reader(), self.class.id)
    }

    fn held_twice(&self) -> ImageError {
        Malformed { what: "a duplicate key in a unique index", offset: self.offset }.into()
    }

    /// Which objects from the start of `wanted` have memory now: fewer if they are large or memory
    /// is short. `bytes_of` gives the bytes of an object's image and of its keys.
    fn make_room(
        &mut self,
        wanted: Range<usize>,
        bytes_of: impl Fn(usize) -> (usize, usize),
    ) -> Result<Range<usize>, ImageError> {
        let mut some = wanted;
        while some.len() > 1 {
            let bytes: usize = some.clone().map(&bytes_of).map(|(image, keys)| image + keys).sum();
            if bytes <= AT_ONCE_BYTES
                && self.region.ensure(&[(self.table, some.len() as u64)], bytes as u64)
            {
                return Ok(some);
            }
            some.end = some.start + some.len() / 2;
        }
        let (image_bytes, key_bytes) = bytes_of(some.start);
        let has_room = self.region.ensure_step(self.table, image_bytes as u64, key_bytes as u64);
        if has_room { Ok(some) } else { Err(ImageError::Memory) }
    }

    fn free(&mut self, ids: &[u64]) -> Result<(), ImageError> {
        for id in ids {
            self.make_room(0..1, |_| (0, 0))?;
            self.region.push_free(self.table, *id);
        }
        Ok(())
    }

    fn records_without_keys(&mut self, body: &[u8], records: &Records) -> Result<(), ImageError> {
        let Records { rows, clustering, .. } = records;
        let Filling { dictionary, class, .. } = *self;
        let mut keys = vec![Vec::new(); class.indexes.len()];
        for rows in rows.chunk_by(|a, b| a.id / AT_ONCE as u64 == b.id / AT_ONCE as u64) {
            for (position, index) in class.indexes.iter().enumerate() {
                let is_hashed = index.kind == IndexKind::Hash && !dictionary.is_by_element(index);
                if is_hashed || *clustering == Some(position) {
                    keys[position].clear();
                    keys[position].extend(rows.iter().map(|row| {
                        let key = key_of(dictionary, index, &body[row.image.clone()]);
                        (KeyBytes::from(&*key.bytes), key.has_null)
                    }));
                }
            }
            self.records(body, rows, &keys, *clustering)?;
        }
        Ok(())
    }

    fn records(
        &mut self,
        body: &[u8],
        rows: &[Record],
        keys: &[Vec<(KeyBytes, bool)>],
        clustering: Option<usize>,
    ) -> Result<(), ImageError> {
        let bytes_of = |at: usize| {
            let keys = keys.iter().filter_map(|keys| keys.get(at));
            (rows[at].image.len(), keys.map(|(key, _)| key.len()).sum())
        };
        let (mut done, mut images) = (0, Vec::with_capacity(AT_ONCE));
        while let Some(first) = rows.get(done) {
            // Groups end where pages of records do, so that pages are written whole.
            let count = AT_ONCE - (first.id % AT_ONCE as u64) as usize;
            let some = self.make_room(done..rows.len().min(done + count), bytes_of)?;
            done = some.end;
            let rows = &rows[some.clone()];
            if let Some(position) = clustering {
                for (row, (key, _)) in rows.iter().zip(&keys[position][some.clone()]) {
                    // A duplicate key is refused when the ids of the index are read.
                    self.region.try_add_entry(self.table, position, key, row.id);
                    let image = &body[row.image.clone()];
                    self.region.put_record(self.table, row.id, row.creation, image);
                }
            } else {
                for rows in rows.chunk_by(|a, b| a.creation == b.creation) {
                    images.clear();
                    images.extend(rows.iter().map(|row| (&body[row.image.clone()], row.id)));
                    self.region.put_new_records(self.table, rows[0].creation, &images);
                }
            }
            for (position, index) in self.class.indexes.iter().enumerate() {
                if index.kind == IndexKind::Hash && !self.dictionary.is_by_element(index) {
                    self.hash_entries(position, rows, &keys[position][some.clone()])?;
                }
            }
        }
        for (position, index) in self.class.indexes.iter().enumerate() {
            if self.dictionary.is_by_element(index) {
                rows.iter().try_for_each(|row| self.element_entries(position, body, row))?;
            }
        }
        Ok(())
    }

    fn element_entries(
        &mut self,
        position: usize,
        body: &[u8],
        row: &Record,
    ) -> Result<(), ImageError> {
        let index = &self.class.indexes[position];
        let keys = keys_of(self.dictionary, index, &body[row.image.clone()]);
        let bytes = keys.iter().map(|key| key.bytes.len() as u64).sum();
        let more = self.region.entries_bytes((self.table, position), keys.len() as u64, bytes);
        if !self.region.ensure_with(&[], 0, more) {
            return Err(ImageError::Memory);
        }
        for key in keys {
            let holder = || self.view().ids_of(self.dictionary, index, position, &key.bytes).next();
            if index.unique && !key.has_null && holder().is_some() {
                return Err(self.held_twice());
            }
            self.region.add_entry(self.table, position, &key.bytes, row.id);
        }
        Ok(())
    }

    fn hash_entries(
        &mut self,
        position: usize,
        rows: &[Record],
        keys: &[(KeyBytes, bool)],
    ) -> Result<(), ImageError> {
        let index = &self.class.indexes[position];
        let mut ahead: Vec<&[u8]> = Vec::with_capacity(SIDE_BY_SIDE);
        for (rows, keys) in rows.chunks(SIDE_BY_SIDE).zip(keys.chunks(SIDE_BY_SIDE)) {
            ahead.clear();
            ahead.extend(keys.iter().map(|(key, _)| &**key));
            self.view().prefetch_keys(position, &ahead);
            for (row, (key, has_null)) in rows.iter().zip(keys) {
                let is_held =
                    || self.view().ids_of(self.dictionary, index, position, key).next().is_some();
                if index.unique && !has_null && is_held() {
                    return Err(self.held_twice());
                }
                self.region.add_entry(self.table, position, key, row.id);
            }
        }
        Ok(())
    }

    fn order(&mut self, Order { position, after, ids }: &Order) -> Result<(), ImageError> {
        let mut last = after.map(|id| self.entry_of(*position, id)).transpose()?;
        for ids in ids.chunks(AT_ONCE) {
            let mut entries = Vec::with_capacity(ids.len());
            self.region.reader().prefetch_records(self.table, ids);
            for id in ids {
                entries.push(self.entry_of(*position, *id)?);
            }
            let run = Entries::checked((self.class, *position), &mut last, entries, self.offset)?;
            self.entries(&run)?;
        }
        Ok(())
    }

    fn entry_of(&self, position: usize, id: u64) -> Result<(KeyBytes, u64), Malformed> {
        let missing = Malformed { what: STRAY_ENTRY, offset: self.offset };
        let view = self.view();
        let record =
            (id < view.next_id()).then(|| view.place_again(id)).flatten().ok_or(missing)?;
        let key = key_of(self.dictionary, &self.class.indexes[position], record.image);
        Ok((KeyBytes::from(&*key.bytes), id))
    }

    fn entries(&mut self, run: &Entries) -> Result<(), ImageError> {
        let Entries { position, entries, repeated } = run;
        let has_null = |id: &u64| {
            let record = self.view().place(*id).expect("its key came from it");
            key_of(self.dictionary, &self.class.indexes[*position], record.image).has_null
        };
        if !repeated.iter().all(has_null) {
            return Err(self.held_twice());
        }
        if self.region.reader().is_clustered_by(self.table, *position) {
            return Ok(()); // it got its entries with the records
        }
        let (mut done, mut keys) = (0, Vec::with_capacity(AT_ONCE));
        while done < entries.len() {
            let wanted = done..entries.len().min(done + AT_ONCE);
            let some = self.make_room(wanted, |at| (0, 2 * entries[at].0.len()))?;
            done = some.end;
            keys.clear();
            keys.extend(entries[some].iter().map(|(key, id)| (&**key, *id)));
            if !self.region.try_add_entries(self.table, *position, &keys) {
                return Err(self.held_twice());
            }
        }
        Ok(())
    }
}
