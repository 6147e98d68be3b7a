//! The last section of a write set that writes a class with listed entries (see `elements`).
//!
//! ```text
//! for each change in such a class   the keys that it loses, the keys that it gains
//! weight                            of all listed keys, with those of the inserts
//! ```
//!
//! An update names its gains, as the certifier has no old image to compare with. An insert's keys
//! follow from its image. A short image can have thousands, so they count towards the limit of a
//! write set as if they were encoded, and the weight tells their effort without a dictionary.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_schema::bytes::{Malformed, Reader, Writer};
use quorate_schema::{ClassId, Dictionary, Key};
use quorate_store::Region;

use super::draft::put_count;
use super::{Change, Changes, Draft, Insert, MAX_WRITE_SET_BYTES, WriteSet, add_key, add_new_key};
use crate::Footprint;
use crate::digest::{KeyPoints, kept_point};
use crate::elements::{self, Difference, Entry, keys_of, order};

/// The flag in the byte of the kind that announces this section.
pub(super) const LISTED: u8 = 4;

/// The bytes of an encoded key beside its own: position, null flag and length.
const FRAME_BYTES: usize = 4 + 1 + 4;

/// The listed entries of a write set. It has each change and insert in their classes, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Listed {
    pub(crate) changes: Vec<Rekeyed>,
    /// Incomplete in a draft that is too large to commit.
    pub(crate) inserts: Vec<Rekeyed>,
}

/// The entries that one record loses and gains.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rekeyed {
    pub(crate) class: ClassId,
    /// Its position among the changes, or among the inserts.
    pub(crate) at: usize,
    pub(crate) entries: Difference,
}

impl Rekeyed {
    fn weight(&self) -> usize {
        self.entries.both().map(|(_, key)| FRAME_BYTES + key.bytes.len()).sum()
    }
}

/// The bytes that all listed keys of a write set would take in it. The decoder checks the number.
#[inline]
pub(crate) fn listed_weight(write_set: &[u8]) -> usize {
    match *write_set {
        [_, flags, .., a, b, c, d] if flags & LISTED != 0 => {
            (u32::from_le_bytes([a, b, c, d]) as usize).min(MAX_WRITE_SET_BYTES)
        }
        _ => 0,
    }
}

impl Draft<'_> {
    /// Sets the entries of its changes, makes those of its inserts, and counts the bytes of both.
    pub(crate) fn list(&mut self, dictionary: &Dictionary, changes: Vec<Rekeyed>) {
        if let Some(old) = self.listed.take() {
            self.byte_delta -= old.byte_delta();
            self.implied_bytes -= old.implied_bytes();
        }
        self.listed = Listed::new(dictionary, changes, &self.inserts, MAX_WRITE_SET_BYTES);
        if let Some(new) = self.listed.clone() {
            self.byte_delta += new.byte_delta();
            self.implied_bytes += new.implied_bytes();
        }
    }
}

impl Listed {
    /// It makes no more keys once those of the inserts weigh more than `most`.
    fn new(
        dictionary: &Dictionary,
        changes: Vec<Rekeyed>,
        inserts: &[Insert<'_>],
        most: usize,
    ) -> Option<Arc<Listed>> {
        let (mut listed, mut weight) = (Listed { changes, inserts: Vec::new() }, 0);
        for (at, Insert { class, image, .. }) in inserts.iter().enumerate() {
            if dictionary.has_element_index(*class) && weight <= most {
                let entries = Difference::of(dictionary, *class, None, Some(image));
                let insert = Rekeyed { class: *class, at, entries };
                weight += insert.weight();
                listed.inserts.push(insert);
            }
        }
        (listed.changes.len() + listed.inserts.len() > 0).then(|| Arc::new(listed))
    }

    /// Each of its changes with the change of the write set that it belongs to.
    pub(crate) fn with_changes<'c>(
        &self,
        changes: &'c Changes<'_>,
    ) -> impl Iterator<Item = (&Rekeyed, Change<'c>)> {
        let mut rest = changes.iter().enumerate();
        self.changes.iter().map(move |one| {
            let (_, change) = rest.find(|(at, _)| *at == one.at).expect("both lists are in order");
            (one, change)
        })
    }

    fn all(&self) -> impl Iterator<Item = &Rekeyed> {
        self.changes.iter().chain(&self.inserts)
    }

    #[inline(never)]
    pub(crate) fn entry_count(&self) -> usize {
        self.all().map(|one| one.entries.both().count()).sum()
    }

    pub(crate) fn byte_delta(&self) -> i64 {
        self.all().map(|one| one.entries.byte_delta()).sum()
    }

    fn weight(&self) -> usize {
        self.all().map(Rekeyed::weight).sum()
    }

    fn implied_bytes(&self) -> usize {
        self.inserts.iter().map(Rekeyed::weight).sum()
    }

    #[inline(never)]
    pub(super) fn encoded_bytes(&self) -> usize {
        self.changes.iter().map(|one| 4 + 4 + one.weight()).sum::<usize>() + 4
    }

    /// Ends the encoding of a write set with this section.
    #[inline(never)]
    pub(super) fn finish(&self, mut to: Writer) -> Vec<u8> {
        for keys in self.changes.iter().flat_map(|one| [&one.entries.lost, &one.entries.gained]) {
            put_count(&mut to, keys.len());
            for (position, key) in keys {
                put_count(&mut to, *position);
                to.u8(u8::from(key.has_null));
                to.bytes(&key.bytes);
            }
        }
        put_count(&mut to, self.weight());
        let mut bytes = to.finish();
        bytes[1] |= LISTED;
        bytes
    }

    /// The most memory that changing these entries can take.
    #[inline(never)]
    pub(crate) fn growth_bytes(&self, region: &Region) -> u64 {
        let mut indexes: BTreeMap<(usize, usize), (u64, u64)> = BTreeMap::new();
        for Rekeyed { class, entries, .. } in self.all() {
            for (position, key) in entries.both() {
                let (count, bytes) = indexes.entry((class.0 as usize, *position)).or_default();
                (*count, *bytes) = (*count + 1, *bytes + key.bytes.len() as u64);
            }
        }
        let growth = |(index, (count, bytes))| region.entries_bytes(index, count, bytes);
        indexes.into_iter().map(growth).sum()
    }

    #[inline(never)]
    pub(super) fn add_to(&self, to: &mut Footprint, dictionary: &Dictionary, points: KeyPoints) {
        for Rekeyed { class, entries: Difference { lost, gained }, .. } in self.all() {
            let indexes = &dictionary.classes()[class.0 as usize].indexes;
            for (position, key) in lost {
                add_key(to, dictionary, points, &indexes[*position], &key.bytes, key.has_null);
            }
            for (position, key) in gained {
                add_new_key(to, dictionary, points, &indexes[*position], key);
            }
            let Some(keep) = dictionary.keep(*class) else { continue };
            let is_kept = |entry: &&Entry| indexes[entry.0].id == keep.index;
            if let Some((old, new)) = lost.iter().find(is_kept).zip(gained.iter().find(is_kept))
                && super::is_lowered(&old.1.bytes, &new.1)
            {
                to.memberships.push(kept_point(*class));
            }
        }
    }
}

/// Checks that the indexes can take all images of a write set, and reads this section if the write
/// set needs one.
#[inline(never)]
pub(super) fn decode(
    (bytes, from): (&[u8], &mut Reader<'_>),
    dictionary: &Dictionary,
    write_set: &WriteSet<'_>,
) -> Result<Option<Arc<Listed>>, Malformed> {
    let updates = write_set.changes.iter().filter_map(|it| Some((it.class, it.image?)));
    for (class, image) in updates.chain(write_set.inserts.iter().map(|it| (it.class, &*it.image))) {
        elements::check(dictionary, &dictionary.classes()[class.0 as usize], image)
            .map_err(|_| from.malformed("a record that cannot be indexed"))?;
    }
    let mut changes = Vec::new();
    for (at, change) in write_set.changes.iter().enumerate() {
        if dictionary.has_element_index(change.class) {
            let entries = difference(from, dictionary, &change)?;
            changes.push(Rekeyed { class: change.class, at, entries });
        }
    }
    let weight = listed_weight(bytes);
    let listed = Listed::new(dictionary, changes, &write_set.inserts, weight);
    if listed.is_some() != (bytes[1] & LISTED != 0) {
        return Err(from.malformed("listed keys that its classes do not have, or none"));
    }
    if let Some(listed) = &listed
        && (from.u32()? as usize != weight || listed.weight() != weight)
    {
        return Err(from.malformed("a weight that is not that of its keys"));
    }
    Ok(listed)
}

fn difference(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    change: &Change<'_>,
) -> Result<Difference, Malformed> {
    let indexes = &dictionary.classes()[change.class.0 as usize].indexes;
    let (lost, mut gained) = (entries(from, indexes.len())?, entries(from, indexes.len())?);
    for run in gained.chunk_by_mut(|a, b| a.0 == b.0) {
        let all = change.image.map(|image| keys_of(dictionary, &indexes[run[0].0], image));
        let mut all = all.into_iter().flatten();
        for (_, key) in run {
            // The key from the image has the patches.
            let made = all.find(|made| made.bytes == key.bytes && made.has_null == key.has_null);
            *key = made.ok_or_else(|| from.malformed("a new key that its record does not have"))?;
        }
    }
    Ok(Difference { lost, gained })
}

fn entries(from: &mut Reader<'_>, indexes: usize) -> Result<Vec<Entry>, Malformed> {
    let mut entries: Vec<Entry> = Vec::new();
    for _ in 0..from.count(FRAME_BYTES)? {
        let (position, flag, bytes) = (from.u32()? as usize, from.u8()?, from.bytes()?.into());
        let entry = (position, Key { bytes, patches: Vec::new(), has_null: flag == 1 });
        let in_order = entries.last().is_none_or(|last| order(last, &entry).is_lt());
        if !in_order || position >= indexes || flag > 1 {
            return Err(from.malformed("listed keys out of order or range"));
        }
        entries.push(entry);
    }
    Ok(entries)
}
