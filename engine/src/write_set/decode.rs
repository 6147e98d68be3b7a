//! Decoding a write set from untrusted bytes.
//!
//! The decoder accepts exactly the bytes that some transaction could have encoded with this
//! dictionary, as far as the bytes alone can show. So `store` may rely on this: classes and index
//! positions exist and are of the expected kind; images are canonical; each record is changed at
//! most once; only inserts await autoids, and the counters are beyond those that inserts have;
//! references name existing inserts of this write set, or earlier records.
//!
//! References to earlier records are not checked, `Handle::NOTHING` among them: a reference to a
//! missing record dangles, like a reference to a deleted record.

use quorate_schema::bytes::{Malformed, Reader};
use quorate_schema::{ClassDef, ClassId, Dictionary, FieldId, Patch, PatchWhat, Reference};

use super::changes::{DELETE, PATCH, Totals, UPDATE};
use super::draft::{OPERATION_BYTES, adds_to_changed};
use super::listed::{self, LISTED};
use super::{
    Addition, Change, Changes, Counter, EXPIRY, Insert, Inserts, KEYED_INSERTS_MAX, Kind,
    MAX_WRITE_SET_BYTES, Operation, Operator, RESERVED_MAX, VERSION, VERSION_WITH_COUNTERS,
    VERSION_WITH_EMPTYINGS, WriteSet, emptying, kept, refusal, version,
};
use crate::elements::by_position;
use crate::expiry::has_rule;
use crate::keys::key_of;
use crate::released_texts::OTHER_VERSION;
use crate::{Index, Isolation, TransactionId};

pub(super) fn decode<'a>(
    bytes: &'a [u8],
    dictionary: &Dictionary,
    kind: Kind,
) -> Result<WriteSet<'a>, Malformed> {
    let mut from = Reader::new(bytes);
    if bytes.len() > MAX_WRITE_SET_BYTES {
        return Err(from.malformed("a write set over the limit"));
    }
    let mut write_set = header(&mut from, kind)?;
    write_set.encoded_bytes = bytes.len() as u64;
    if WriteSet::has_emptying(bytes) {
        emptying::decode(&mut from, dictionary, kind, &mut write_set)?;
    }
    for _ in 0..from.count(8)? {
        write_set.dependencies.push(from.u64()?);
    }
    let (count, start) = (from.count(25)?, from.offset());
    let mut seen =
        Seen { totals: Totals { changes: count, ..Totals::default() }, ..Seen::default() };
    for _ in 0..count {
        change(&mut from, dictionary, kind, &mut seen)?;
    }
    write_set.changes = Changes::checked(&bytes[start..from.offset()], seen.totals);
    let count = from.count(8)?;
    let is_keyed = count <= KEYED_INSERTS_MAX;
    let mut next = || insert(&mut from, dictionary, kind, is_keyed);
    match count {
        0 => {}
        1 => write_set.inserts = Inserts::One(next()?),
        _ => {
            write_set.inserts = Inserts::Many((0..count).map(|_| next()).collect::<Result<_, _>>()?)
        }
    }
    if !is_keyed {
        let keys = write_set.inserts.iter().flat_map(|insert| insert.keys(dictionary));
        write_set.unmade_key_bytes = keys.map(|key| key.bytes.len() as u64).sum();
    }
    for _ in 0..from.count(24 + OPERATION_BYTES)? {
        let addition = addition(&mut from, dictionary, kind)?;
        let place = (addition.class, addition.id);
        if write_set.additions.last().is_some_and(|last| (last.class, last.id) >= place) {
            return Err(from.malformed("additions out of order"));
        }
        write_set.additions.push(addition);
    }
    check_overlap(&from, &write_set)?;
    if bytes[0] >= VERSION_WITH_COUNTERS {
        for _ in 0..from.count(Counter::BYTES)? {
            write_set.counters.push(counter(&mut from, dictionary, kind)?);
        }
    }
    if dictionary.has_derived_keys() || bytes[1] & LISTED != 0 {
        write_set.listed = listed::decode((bytes, &mut from), dictionary, &write_set)?;
    }
    if bytes[0] != version(&write_set) {
        return Err(Malformed { what: OTHER_VERSION, offset: 0 });
    }
    if write_set.is_expiry && !is_sweep(dictionary, &write_set) {
        return Err(from.malformed("a sweep that does more than the schema's rules allow"));
    }
    check_counters(&from, dictionary, &write_set)?;
    check_numbers(&from, &write_set, &seen)?;
    from.finish()?;
    Ok(write_set)
}

#[inline]
fn check_overlap(from: &Reader<'_>, write_set: &WriteSet<'_>) -> Result<(), Malformed> {
    if adds_to_changed(&write_set.additions, &write_set.changes) {
        return Err(from.malformed("an addition to a record that is changed too"));
    }
    if !write_set.emptied.is_empty() && write_set.changes_emptied_class() {
        return Err(from.malformed("a change in a class that is emptied"));
    }
    Ok(())
}

fn is_sweep(dictionary: &Dictionary, write_set: &WriteSet<'_>) -> bool {
    let expires = |it: &Change<'_>| it.image.is_none() && has_rule(dictionary, it.class);
    write_set.changes.iter().filter(expires).count() == write_set.operation_count().max(1)
}

/// The id in the header, without looking at the rest.
pub(super) fn peek_id(bytes: &[u8]) -> Result<TransactionId, Malformed> {
    header(&mut Reader::new(bytes), Kind::Replicated).map(|write_set| write_set.id)
}

/// The snapshot in the header, without looking at the rest.
pub(super) fn peek_snapshot(bytes: &[u8]) -> Result<Index, Malformed> {
    header(&mut Reader::new(bytes), Kind::Replicated).map(|write_set| write_set.snapshot)
}

fn header<'a>(from: &mut Reader<'_>, kind: Kind) -> Result<WriteSet<'a>, Malformed> {
    if !(VERSION..=VERSION_WITH_EMPTYINGS).contains(&from.u8()?) {
        return Err(from.malformed(OTHER_VERSION));
    }
    let flags = from.u8()?;
    match (flags & !(EXPIRY | LISTED), kind) {
        (0, Kind::Replicated) | (1, Kind::Local) => {}
        _ => return Err(from.malformed("a write set of another kind of classes")),
    }
    let isolation = match from.u8()? {
        0 => Isolation::Snapshot,
        1 => Isolation::Serializable,
        _ => return Err(from.malformed("an unknown isolation level")),
    };
    let id = TransactionId { origin: from.u128()?, sequence: from.u64()? };
    let low_water = from.u64()?;
    if id.sequence == 0 || id.sequence == u64::MAX || low_water > id.sequence {
        return Err(from.malformed("an invalid sequence number"));
    }
    let snapshot = Index(from.u64()?);
    let byte_delta = from.i64()?;
    Ok(WriteSet {
        id,
        low_water,
        snapshot,
        isolation,
        is_expiry: flags & EXPIRY != 0,
        byte_delta,
        emptied: Vec::new(),
        dependencies: Vec::new(),
        changes: Changes::default(),
        inserts: Inserts::Many(Vec::new()),
        additions: Vec::new(),
        counters: Vec::new(),
        listed: None,
        encoded_bytes: 0,
        unmade_key_bytes: 0,
        is_own: false,
    })
}

/// What the decoder remembers of the changes that it has checked.
#[derive(Default)]
struct Seen {
    totals: Totals,
    last: Option<(ClassId, u64)>,
    /// The greatest number of an insert that an image names.
    named: Option<u64>,
    has_uncommitted: bool,
}

fn change(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    kind: Kind,
    seen: &mut Seen,
) -> Result<(), Malformed> {
    let operation = from.u8()?;
    let class = class(from, dictionary, kind)?;
    let record = Some((class.id, from.u64()?));
    seen.has_uncommitted |= from.u64()? == Reference::PROVISIONAL;
    let image = match operation {
        UPDATE | PATCH => Some(image(from, dictionary, class)?),
        DELETE => None,
        _ => return Err(from.malformed("an unknown operation")),
    };
    if let Some(image) = image.filter(|_| operation == PATCH) {
        kept_fields(from, dictionary, class, image)?;
        seen.totals.has_patches = true;
    }
    let indexes = by_position(dictionary, class.id);
    let removed = removed_keys(from, indexes.len(), |position| {
        let new = image.map(|image| key_of(dictionary, &indexes[position], image));
        seen.totals.new_key_bytes += new.map_or(0, |key| key.bytes.len());
    })?;
    seen.totals.removed_keys += removed;
    if image.is_none() && removed != indexes.len() {
        return Err(from.malformed("a delete that does not name all its keys"));
    }
    if let Some(image) = image {
        for patch in dictionary.layout(class.id).patches(dictionary, image) {
            let (PatchWhat::RecordId(number) | PatchWhat::Creation(number)) = patch.what else {
                return Err(from.malformed("an update that removes its autoid"));
            };
            seen.named = seen.named.max(Some(number));
        }
    }
    if std::mem::replace(&mut seen.last, record) >= record {
        return Err(from.malformed("changes out of order"));
    }
    Ok(())
}

fn kept_fields(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    class: &ClassDef,
    image: &[u8],
) -> Result<(), Malformed> {
    debug_assert!(
        dictionary.layout(class.id).check(dictionary, image).is_ok(),
        "an unchecked image"
    );
    let mut last = None;
    for _ in 0..from.count(4)? {
        let field = FieldId(from.u32()?);
        if last.replace(field) >= Some(field)
            || !kept::may_keep(class, field)
            || dictionary.layout(class.id).plain_bytes(field, image) != Some(&[])
        {
            return Err(from.malformed("a field that cannot be kept"));
        }
    }
    if last.is_none() {
        return Err(from.malformed("a patch that keeps nothing"));
    }
    Ok(())
}

/// Checks the removed keys of a change, shows their positions, and returns their count.
fn removed_keys(
    from: &mut Reader<'_>,
    indexes: usize,
    mut show: impl FnMut(usize),
) -> Result<usize, Malformed> {
    let (count, mut last) = (from.count(9)?, None);
    for _ in 0..count {
        let position = from.u32()? as usize;
        if last.replace(position) >= Some(position) || position >= indexes {
            return Err(from.malformed("index positions out of order or range"));
        }
        if from.u8()? > 1 {
            return Err(from.malformed("a flag that is neither 0 nor 1"));
        }
        from.bytes()?;
        show(position);
    }
    Ok(count)
}

fn insert<'a>(
    from: &mut Reader<'a>,
    dictionary: &Dictionary,
    kind: Kind,
    is_keyed: bool,
) -> Result<Insert<'a>, Malformed> {
    let class = class(from, dictionary, kind)?;
    let image = image(from, dictionary, class)?;
    let insert = match is_keyed {
        true => Insert::new(dictionary, class.id, image.into(), None),
        false => Insert::without_keys(dictionary, class.id, image),
    };
    if insert.autoid(dictionary) == Some(0) {
        return Err(from.malformed("a new record with the autoid 0"));
    }
    Ok(insert)
}

fn counter(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    kind: Kind,
) -> Result<Counter, Malformed> {
    let class = class(from, dictionary, kind)?;
    let (least, reserved) = (from.u64()?, from.u64()?);
    if class.autoid.is_none() || least > Counter::LEAST_MAX || reserved > RESERVED_MAX {
        return Err(from.malformed("an invalid counter"));
    }
    Ok(Counter { class: class.id, least, reserved })
}

/// Checks that the write set is a reservation, or writes records and has just their counters.
fn check_counters(
    from: &Reader<'_>,
    dictionary: &Dictionary,
    write_set: &WriteSet<'_>,
) -> Result<(), Malformed> {
    if write_set.operation_count() == 0 {
        let is_reservation = write_set.counters.len() == 1 && write_set.is_reservation();
        return is_reservation
            .then_some(())
            .ok_or_else(|| from.malformed("a write set that writes nothing"));
    }
    if write_set.counters != Counter::beyond(dictionary, &write_set.inserts) {
        return Err(from.malformed("a new record that chose its autoid"));
    }
    Ok(())
}

fn addition(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    kind: Kind,
) -> Result<Addition, Malformed> {
    let class = class(from, dictionary, kind)?;
    let (id, creation) = (from.u64()?, from.u64()?);
    let count = from.count(OPERATION_BYTES)?;
    if count == 0 {
        return Err(from.malformed("an addition of nothing"));
    }
    let mut operations = Vec::with_capacity(count);
    for _ in 0..count {
        let field = FieldId(from.u32()?);
        if field.0 as usize >= class.fields.len() || refusal(class, field).is_some() {
            return Err(from.malformed("an addition to a field that cannot be added to"));
        }
        let operator = match from.u8()? {
            0 => Operator::Add,
            1 => Operator::Min,
            2 => Operator::Max,
            _ => return Err(from.malformed("an unknown operator")),
        };
        let operand = from.u128()? as i128;
        let operation = Operation::new(field, operator, operand);
        if operation.operand != operand {
            return Err(from.malformed("an operand that is larger than necessary"));
        }
        operations.push(operation);
    }
    Ok(Addition { class: class.id, id, creation, operations })
}

pub(super) fn class<'d>(
    from: &mut Reader<'_>,
    dictionary: &'d Dictionary,
    kind: Kind,
) -> Result<&'d ClassDef, Malformed> {
    let id = ClassId(from.u32()?);
    let class = dictionary.class(id).ok_or_else(|| from.malformed("an unknown class"))?;
    if class.local != (kind == Kind::Local) {
        return Err(from.malformed("a class of the other kind"));
    }
    Ok(class)
}

fn image<'a>(
    from: &mut Reader<'a>,
    dictionary: &Dictionary,
    class: &ClassDef,
) -> Result<&'a [u8], Malformed> {
    let image = from.bytes()?;
    dictionary.layout(class.id).check(dictionary, image)?;
    Ok(image)
}

/// Checks that references in images name inserts of this write set, or earlier records.
fn check_numbers(
    from: &Reader<'_>,
    write_set: &WriteSet<'_>,
    seen: &Seen,
) -> Result<(), Malformed> {
    let inserts = write_set.inserts.len() as u64;
    let mut of_inserts = write_set.inserts.iter().flat_map(|insert| &insert.patches);
    let exists = |patch: &Patch| match patch.what {
        PatchWhat::RecordId(number) | PatchWhat::Creation(number) => number < inserts,
        PatchWhat::Autoid => true,
    };
    if seen.named >= Some(inserts) || !of_inserts.all(exists) {
        return Err(from.malformed("a reference to a record that is not inserted"));
    }
    let mut added = write_set.additions.iter().map(|addition| addition.creation);
    if seen.has_uncommitted || added.any(|creation| creation == Reference::PROVISIONAL) {
        return Err(from.malformed("a change of a record that is not committed"));
    }
    Ok(())
}
