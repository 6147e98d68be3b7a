//! The part of a write set that concerns chosen classes.
//!
//! Places and autoids are assigned class by class, so a part gives its records the same numbers as
//! the whole write set did. Only references to new records of other classes need patching: they get
//! the numbers that the node assigned. A part has no byte delta, since that depends on the old
//! records.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_schema::{ClassId, Dictionary, Patch, PatchWhat};
use quorate_store::Reader;

use crate::elements::order;
use crate::keys::{entry_bytes, record_bytes};
use crate::store::{ClassView, Given};
use crate::write_set::{
    Change, ChangeWriter, Draft, Insert, Inserts, Kind, Listed, Rekeyed, WriteSet, kept, stamp,
};

/// The part of an applied write set; `None` if it changes no chosen class. `given` has the numbers
/// that its inserts got, and `chosen` is indexed by class id.
pub(super) fn of(
    dictionary: &Dictionary,
    write_set: &[u8],
    given: &[Given],
    chosen: &[bool],
) -> Option<Arc<[u8]>> {
    let whole = WriteSet::decode(write_set, dictionary).expect("it was applied under it");
    debug_assert!(given.len() >= whole.inserts.len(), "the numbers of another write set");
    debug_assert_eq!(chosen.len(), dictionary.classes().len(), "a choice of another schema");
    let is_chosen = |class: ClassId| chosen[class.0 as usize];
    let mut kept = 0..;
    let number = |insert: &Insert<'_>| if is_chosen(insert.class) { kept.next() } else { None };
    let numbers = Numbers { kept: whole.inserts.iter().map(number).collect(), given };
    let mut changes = ChangeWriter::default();
    for change in whole.changes.iter().filter(|change| is_chosen(change.class)) {
        let image = change.image.map(|image| numbers.image(image, &change.patches(dictionary)));
        changes.copy(&change, image.as_deref());
    }
    let inserts = whole.inserts.iter().filter(|insert| is_chosen(insert.class));
    let additions = whole.additions.iter().filter(|addition| is_chosen(addition.class));
    let mut draft = Draft::new(Kind::Replicated, whole.isolation, whole.snapshot);
    draft.is_expiry = whole.is_expiry;
    draft.emptied = whole.emptied.iter().filter(|one| is_chosen(one.class)).copied().collect();
    draft.changes = changes.finish();
    draft.inserts = Inserts::Many(inserts.map(|insert| numbers.insert(insert)).collect());
    draft.additions = additions.cloned().collect();
    draft.counters = whole.counters.iter().filter(|one| is_chosen(one.class)).copied().collect();
    if let Some(listed) = &whole.listed {
        let changes = listed.changes.iter().filter(|one| is_chosen(one.class));
        draft.list(dictionary, changes.map(|one| numbers.rekeyed(one)).collect());
        draft.byte_delta = 0;
    }
    if draft.operation_count() + draft.counters.len() == 0 {
        return None;
    }
    let mut bytes = draft.encode();
    stamp(&mut bytes, whole.id, whole.low_water);
    Some(bytes.into())
}

/// The growth of the bytes used, if a part is applied to these tables.
pub(crate) fn byte_delta(dictionary: &Dictionary, tables: Reader<'_>, part: &WriteSet<'_>) -> i64 {
    let change = |change: Change<'_>| {
        let old = ClassView::new(tables, change.class).place(change.id);
        let entries = change.removed().map(|removed| {
            let new = change.new_key(dictionary, removed);
            new.map_or(0, |key| entry_bytes(&key.bytes)) - entry_bytes(removed.key)
        });
        let class = &dictionary.classes()[change.class.0 as usize];
        let kept = old.map_or(0, |old| kept::bytes(dictionary, class, &change.kept(), old.image));
        let before = old.map_or(0, |old| record_bytes(old.image));
        change.image.map_or(0, record_bytes) + kept as i64 + entries.sum::<i64>() - before
    };
    let insert = |insert: &Insert<'_>| {
        let entries = insert.keys(dictionary).map(|key| entry_bytes(&key.bytes));
        record_bytes(&insert.image) + entries.sum::<i64>()
    };
    part.changes.iter().map(change).sum::<i64>()
        + part.inserts.iter().map(insert).sum::<i64>()
        + part.listed.as_deref().map_or(0, Listed::byte_delta)
        - part.emptied.iter().map(|emptying| emptying.bytes as i64).sum::<i64>()
}

/// The numbers of each insert, indexed by its position in the whole write set.
struct Numbers<'g> {
    /// Its position in the part, if the part contains it.
    kept: Vec<Option<u64>>,
    given: &'g [Given],
}

impl Numbers<'_> {
    /// Only the keys are encoded. Other numbers may give them another order.
    fn rekeyed(&self, whole: &Rekeyed) -> Rekeyed {
        let mut part = whole.clone();
        for (_, key) in &mut part.entries.gained {
            key.bytes = self.image(&key.bytes, &key.patches)[..].into();
        }
        part.entries.gained.sort_unstable_by(order);
        part
    }

    /// Only class and image are encoded.
    fn insert<'a>(&self, insert: &'a Insert<'_>) -> Insert<'a> {
        let image = self.image(&insert.image, &insert.patches);
        Insert { class: insert.class, image, patches: Vec::new(), added: Cow::Borrowed(&[]) }
    }

    fn image<'a>(&self, image: &'a [u8], patches: &[Patch]) -> Cow<'a, [u8]> {
        let mut image = Cow::Borrowed(image);
        for patch in patches {
            let value = match patch.what {
                PatchWhat::RecordId(number) => {
                    self.kept[number as usize].unwrap_or(self.given[number as usize].id)
                }
                PatchWhat::Creation(number) if self.kept[number as usize].is_none() => {
                    self.given[number as usize].creation
                }
                PatchWhat::Creation(_) | PatchWhat::Autoid => continue,
            };
            patch.apply(image.to_mut(), value);
        }
        image
    }
}
