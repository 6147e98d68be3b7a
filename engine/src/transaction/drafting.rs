//! The overlay of a transaction becomes the draft of its write set.

use std::borrow::Cow;

use quorate_schema::{ClassDef, ClassId, Dictionary, Key, PatchWhat, Reference};

use super::changes::Written;
use super::overlay::{Changed, Overlay, Own};
use super::references::Dependency;
use super::{Numbers, Transaction};
use crate::Handle;
use crate::certify::ages::HAS_AGES;
use crate::certify::{Ages, Emptying};
use crate::elements::by_position;
use crate::keys::{entry_bytes, key_of, record_bytes};
use crate::write_set::{
    Addition, ChangeWriter, Counter, Draft, Insert, Inserts, MAX_WRITE_SET_BYTES, Removed, kept,
    put_delete,
};

/// Fewer records are deleted one by one. That takes little memory, and every release reads it.
const EMPTIED_MIN: usize = 1024;

impl Transaction<'_> {
    #[inline(always)]
    pub(super) fn empty_draft<'o>(&self, overlay: &Overlay) -> Draft<'o> {
        Draft::new(overlay.kind.expect("the overlay is not empty"), self.isolation, self.snapshot())
    }

    /// The draft is filled where it stays, since moving it takes long.
    #[inline(always)]
    pub(super) fn fill_draft<'o>(&self, overlay: &'o Overlay, draft: &mut Draft<'o>) {
        if !overlay.dependencies.is_empty() {
            draft.dependencies = points_of(&overlay.dependencies);
        }
        match overlay.changed.as_written() {
            Some(written) => (draft.changes, draft.byte_delta) = written,
            None => self.draft_changes(overlay, draft),
        }
        if overlay.inserted_count() > 0 {
            draft_inserts(self.dictionary, overlay, draft);
        }
        if self.dictionary.has_derived_keys() {
            self.list_entries(draft);
        }
        if !overlay.numbering.is_unused() {
            draft.counters = Counter::beyond(self.dictionary, &draft.inserts);
        } else if let Some(reservation) = overlay.reserves {
            draft.counters.push(reservation);
        }
        debug_assert_eq!(draft.inserts.len(), overlay.inserted_count(), "an insert is lost");
        draft.assert_invariants();
    }

    #[inline(never)]
    fn draft_changes(&self, overlay: &Overlay, draft: &mut Draft<'_>) {
        let (dictionary, places) = (self.dictionary, overlay.inserted_numbers());
        let emptied = if overlay.changed.len() < EMPTIED_MIN {
            Vec::new()
        } else {
            self.draft_emptyings(overlay, draft)
        };
        let mut to = ChangeWriter::with_capacity(overlay.changed.estimated_bytes(&emptied));
        overlay.changed.in_order(
            &emptied,
            #[inline(always)]
            |(class, id), written| match written {
                Written::Plain { encoded, growth_bytes } => {
                    to.copy_plain(encoded);
                    draft.byte_delta += growth_bytes;
                }
                Written::Changed(&Changed { creation, ref new, added: Some(ref operations) }) => {
                    debug_assert!(
                        new.as_ref().is_some_and(|new| new.keys.is_none()),
                        "the additions to record {id} deleted it or changed a key"
                    );
                    draft.additions.push(Addition {
                        class,
                        id,
                        creation,
                        operations: operations.clone(),
                    });
                }
                Written::Changed(Changed { new: Some(new), .. }) => {
                    self.draft_update(id, new, &places, (&mut to, draft));
                }
                Written::Changed(_) | Written::Deleted => {
                    let class = &dictionary.classes()[class.0 as usize];
                    let old =
                        self.table(class).place_again(id).expect("it was there to be deleted");
                    let record = Handle { class: class.id, id, creation: old.creation };
                    draft.byte_delta += put_delete(&mut to, dictionary, record, old.image);
                    if to.encoded_bytes() > MAX_WRITE_SET_BYTES {
                        // It will be refused, and the error needs only its size.
                        draft.implied_bytes += std::mem::take(&mut to).encoded_bytes();
                    }
                }
            },
        );
        draft.changes = to.finish();
    }

    /// Adds an emptying for each large class of which no record is left, and gives those classes.
    #[cold]
    fn draft_emptyings(&self, overlay: &Overlay, draft: &mut Draft<'_>) -> Vec<ClassId> {
        let (root, sizes) = (&self.snapshot.meta, EMPTIED_MIN..=overlay.changed.len());
        for class in self.dictionary.classes() {
            let (table, records) = (self.table(class), self.table(class).records());
            if sizes.contains(&(records as usize))
                && overlay.changed.deleted_of(class.id) as u64 == records
                && (class.local || self.shared.may_send_emptyings())
            {
                let as_of = if class.local { root.local_index.0 } else { root.index.0 };
                let measure = || table.all().map(|(_, record)| record.image.len() as u64).sum();
                let noted = overlay.changed.deleted.image_bytes_of(class.id, records);
                let bytes = noted.unwrap_or_else(measure)
                    + records * record_bytes(&[]) as u64
                    + table.indexes_bytes(class);
                draft.byte_delta -= bytes as i64;
                draft.emptied.push(Emptying { class: class.id, as_of, records, bytes });
            }
        }
        draft.emptied.iter().map(|emptying| emptying.class).collect()
    }

    #[inline(never)]
    fn draft_update(
        &self,
        id: u64,
        new: &Own,
        places: &Numbers,
        (to, draft): (&mut ChangeWriter, &mut Draft<'_>),
    ) {
        let dictionary = self.dictionary;
        let class = &dictionary.classes()[new.class.0 as usize];
        let old = self.committed_image(class, id);
        let (mut image, mut fields) =
            (numbered(dictionary, class.id, &new.image, places), new.kept_fields());
        draft.byte_delta += record_bytes(&image) - record_bytes(old);
        if !fields.is_empty() {
            let bytes = kept::bytes(dictionary, class, fields, old);
            draft.byte_delta += bytes as i64;
            if self.may_send_patches(class) {
                draft.implied_bytes += bytes;
            } else {
                image = kept::whole((dictionary, class), &image, fields, old).into();
                fields = &[];
            }
        }
        to.begin(Handle { class: class.id, id, creation: new.creation }, Some(&image), fields);
        // An update that changes no key has none.
        let keys = by_position(dictionary, class.id).iter().zip(new.keys.iter().flatten());
        for (position, (index, new)) in keys.enumerate() {
            let Key { bytes: key, has_null, .. } = key_of(dictionary, index, old);
            if new.bytes != key {
                draft.byte_delta += entry_bytes(&new.bytes) - entry_bytes(&key);
                to.remove(Removed { position, key: &key, has_null }, new.bytes.len());
            }
        }
    }

    /// True if every reader of the write set takes patches.
    fn may_send_patches(&self, class: &ClassDef) -> bool {
        // A worker does not know the releases of its owner's cluster.
        let is_alone = self.shared.open_writers.is_some();
        let path = self.shared.commit_path.as_ref();
        class.local || path.map_or(is_alone, |path| path.may_send_patches())
    }
}

/// The dependencies of a write set, with their ages.
#[inline(never)]
fn points_of(targets: &[Dependency]) -> Vec<u64> {
    let (mut points, mut ages) = (Vec::with_capacity(targets.len() + 3), Ages::default());
    points.extend(targets.iter().map(|target| target.point(&mut ages)));
    points.sort_unstable();
    points.dedup();
    points.extend(ages.points().iter().chain(&[HAS_AGES]));
    points
}

#[inline(never)]
fn draft_inserts<'o>(dictionary: &Dictionary, overlay: &'o Overlay, draft: &mut Draft<'o>) {
    let (load, count) = (&overlay.load, overlay.inserted_count());
    let mut to = InsertMaker { dictionary, places: overlay.inserted_numbers(), bytes: 0 };
    draft.inserts = if count == 1 && !load.is_empty() {
        Inserts::One(to.insert(load.class, &load.records.images, &load.records.keys))
    } else {
        let mut inserts = Vec::with_capacity(count);
        for own in overlay.unpacked() {
            let keys = own.keys.as_deref().expect("new records have keys of their own");
            debug_assert_eq!(own.creation, Reference::PROVISIONAL, "an old record is inserted");
            inserts.push(to.insert(own.class, &own.image, keys));
        }
        inserts.extend(load.iter().map(|(_, image, keys)| to.insert(load.class, image, keys)));
        Inserts::Many(inserts)
    };
    draft.byte_delta += to.bytes;
}

/// Makes inserts of own records, and adds up the bytes that they will use.
struct InsertMaker<'d> {
    dictionary: &'d Dictionary,
    places: Numbers,
    bytes: i64,
}

impl InsertMaker<'_> {
    #[inline(always)]
    fn insert<'o>(&mut self, class: ClassId, image: &'o [u8], keys: &'o [Key]) -> Insert<'o> {
        self.bytes +=
            record_bytes(image) + keys.iter().map(|key| entry_bytes(&key.bytes)).sum::<i64>();
        if !self.dictionary.layout(class).may_need_patches() {
            return Insert { class, image: image.into(), patches: Vec::new(), added: keys.into() };
        }
        let image = numbered(self.dictionary, class, image, &self.places);
        let keys = matches!(image, Cow::Borrowed(_)).then_some(keys);
        Insert::new(self.dictionary, class, image, keys)
    }
}

/// The image of an own record, naming other own records by their places in the write set.
#[inline]
fn numbered<'o>(
    dictionary: &Dictionary,
    class: ClassId,
    own: &'o [u8],
    places: &Numbers,
) -> Cow<'o, [u8]> {
    let mut image = Cow::Borrowed(own);
    for patch in dictionary.layout(class).patches(dictionary, own) {
        if let PatchWhat::RecordId(number) = patch.what {
            let place = places.position(number);
            let place = place.expect("references to deleted own records are cleared");
            patch.apply(image.to_mut(), place as u64);
        }
    }
    image
}
