//! Finds objects, and reads their fields from drafts or in place.

use std::ffi::{c_char, c_int};

use quorate::schema::{FieldDef, FieldId, Part, Type};
use quorate::{Dictionary, Handle, Record, Value};
use smallvec::SmallVec;

use super::catalog::{FieldName, Index, IndexName};
use super::codes::{E_EMPTYOPTIONAL, E_INDEXLIMIT, E_UNSUPPORTED, S_NOTFOUND, S_OK, call, refused};
use super::drafts::{Source, deleted};
use super::forms::{Key, other_type, store};
use super::sessions::{Obj, Trans, Work};
use crate::connection::Tx;
use crate::pointers::{Out, array, given, null, string};
use crate::records::Parts;
use crate::results::{Answer, Failure};

/// In place of an item's position: the field itself.
pub(super) const WHOLE: u32 = u32::MAX;
/// A field and an item for each of the structs that a schema may nest.
const STEPS_MAX: usize = 33;
const CACHED_MAX: usize = 16;

/// `quorate_mco_struct`.
#[derive(Clone, Copy)]
#[repr(C)]
struct StructHandle {
    object: Obj,
    depth: u32,
    steps: [u32; STEPS_MAX],
}

/// A field of an object or struct, or an item of it, as C names it.
pub(super) struct Target<'c> {
    pub(super) object: &'c Obj,
    outer: &'c [u32],
    pub(super) field: &'c FieldName,
    item: u32,
}

/// A [`Target`] in the current schema.
pub(super) struct Path {
    /// The positions of fields and items, outermost first.
    pub(super) steps: SmallVec<[u32; 4]>,
    pub(super) ty: &'static Type,
    pub(super) name: &'static str,
    pub(super) schema: &'static Dictionary,
}

/// Keeps a loop over a vector or blob from taking quadratic time.
#[derive(Default)]
pub(super) struct Reader {
    /// The engine may copy a record of its transaction for each read.
    records: Vec<(Handle, Record<'static>)>,
    /// Those of the items of a list, by the path to that.
    offsets: Vec<(List, Vec<u32>)>,
}

type List = (Handle, SmallVec<[u32; 4]>);

#[derive(Clone, Copy)]
enum Seen<'a> {
    Draft(&'a Value),
    Stored(Part<'a>),
}

/// An entry of a small cache, which has the last used one at its end.
fn cached<K: PartialEq, V>(
    all: &mut Vec<(K, V)>,
    key: K,
    make: impl FnOnce() -> Answer<V>,
) -> Answer<&V> {
    match all.iter().rposition(|(known, _)| *known == key) {
        Some(at) => all[at..].rotate_left(1),
        None => all.push((key, make()?)),
    }
    if all.len() > CACHED_MAX {
        all.remove(0);
    }
    Ok(&all[all.len() - 1].1)
}

#[cold]
pub(super) fn beyond(item: usize, count: usize) -> Failure {
    refused(E_INDEXLIMIT, format_args!("there is no item {item} in a list of {count}"))
}

#[cold]
pub(super) fn absent() -> Failure {
    refused(E_EMPTYOPTIONAL, "the optional field is absent")
}

impl<'a> Seen<'a> {
    fn stored(part: Option<Part<'a>>) -> Self {
        part.map_or(Seen::Draft(&Value::Null), Seen::Stored)
    }

    fn count(self) -> Option<usize> {
        match self {
            Seen::Draft(Value::List(items)) => Some(items.len()),
            Seen::Draft(_) => None,
            Seen::Stored(part) => part.count(),
        }
    }

    fn bytes(self) -> &'a [u8] {
        match self {
            Seen::Draft(Value::Text(text)) => text.as_bytes(),
            Seen::Draft(Value::Bytes(bytes)) => bytes,
            Seen::Draft(_) => &[],
            Seen::Stored(part) => part.bytes(),
        }
    }

    fn is_there(self) -> bool {
        !matches!(self, Seen::Draft(Value::Null))
    }

    /// A member or item. `offset` finds an item whose size varies.
    fn step(self, at: usize, offset: impl FnOnce(Part<'a>) -> Answer<usize>) -> Answer<Self> {
        Ok(match (self, self.count()) {
            (_, Some(count)) if at >= count => return Err(beyond(at, count)),
            (Seen::Draft(Value::List(all) | Value::Struct(all)), _) => Seen::Draft(&all[at]),
            (Seen::Draft(_), _) => return Err(absent()),
            (Seen::Stored(part), None) => Seen::stored(part.member(at)),
            (Seen::Stored(part), Some(_)) => {
                Seen::stored(part.item(part.fixed_offset(at).map_or_else(|| offset(part), Ok)?))
            }
        })
    }
}

fn members(schema: &'static Dictionary, ty: &Type) -> &'static [FieldDef] {
    if let Type::Struct(id) = ty { &schema.structs()[id.0 as usize].fields } else { &[] }
}

impl Path {
    pub(super) fn item_type(&self) -> Answer<&'static Type> {
        match self.ty {
            Type::Vector(item) | Type::Array(item, _) => Ok(item),
            _ => Err(other_type(self.name)),
        }
    }
}

impl<'c> Target<'c> {
    #[inline(always)]
    pub(super) unsafe fn new(handle: *const Obj, field: &'c FieldName, item: u32) -> Answer<Self> {
        if !field.is_member {
            // SAFETY: the rules.
            let object = unsafe { given(handle, "handle") }?;
            return Ok(Target { object, outer: &[], field, item });
        }
        // SAFETY: the rules.
        let StructHandle { object, depth, steps } = unsafe { given(handle.cast(), "handle") }?;
        Ok(Target { object, outer: &steps[..*depth as usize], field, item })
    }

    #[inline(always)]
    pub(super) fn path(&self, tx: Tx) -> Answer<Path> {
        let (schema, mut fields) = (tx.dictionary(), &self.object.class(tx).fields[..]);
        let (mut outer, mut steps) = (&Type::Blob, SmallVec::new());
        let mut has_layout = self.object.has_layout != 0;
        for step in self.outer {
            outer = match outer {
                Type::Vector(item) | Type::Array(item, _) => {
                    has_layout = false; // the digest leaves out the members of items
                    item
                }
                _ => &fields[*step as usize].ty,
            };
            fields = members(schema, outer);
            steps.push(*step);
        }
        let at = self.field.among(fields, has_layout)?;
        steps.push(at as u32);
        let mut path = Path { steps, ty: &fields[at].ty, name: &fields[at].name, schema };
        if self.item != WHOLE {
            path.ty = path.item_type()?;
            path.steps.push(self.item);
        }
        Ok(path)
    }

    fn read(&self, body: impl FnOnce(Seen<'_>, &Path) -> Answer<()>) -> Answer {
        self.object.with(|session, tx| {
            let (path, object) = (self.path(tx)?, self.object.handle());
            let field =
                |record| Seen::stored(Part::of(Record::view(record), FieldId(path.steps[0])));
            if session.work.is_none() && path.steps.len() == 1 {
                let record = tx.record(object)?.ok_or_else(deleted)?;
                return body(field(&record), &path).map(|()| S_OK);
            }
            let Work { drafts, reader: Reader { records, offsets }, .. } = session.work();
            let mut seen = match drafts.source(object, path.steps[0] as usize)? {
                Source::Draft(value) => Seen::Draft(value),
                Source::Record(it) => {
                    field(cached(records, it, || tx.record(it)?.ok_or_else(deleted))?)
                }
            };
            for (depth, step) in path.steps.iter().enumerate().skip(1) {
                seen = seen.step(*step as usize, |list| {
                    let key = (object, path.steps[..depth].into());
                    Ok(cached(offsets, key, || Ok(list.offsets()))?[*step as usize] as usize)
                })?;
            }
            body(seen, &path).map(|()| S_OK)
        })
    }
}

/// The body of a function that gives an object. Without one the handle is empty, so that a program
/// that ignores the result does not go on with an older object.
#[inline(always)]
pub(super) unsafe fn giving(handle: *mut Obj, body: impl FnOnce(&Out<Obj>) -> Answer) -> c_int {
    // SAFETY: the rules.
    let out = unsafe { Out::optional(handle) };
    let result = call(|| out.expect("handle").and_then(|()| body(&out)));
    if result != S_OK {
        out.set(Obj::NONE);
    }
    result
}

#[inline(never)]
fn find_any(tx: Tx, index: &Index, key: &[Key]) -> Answer<Option<(Handle, Record<'static>)>> {
    let (schema, mut parts) = (tx.dictionary(), Parts(SmallVec::new()));
    for (part, given) in index.def.parts.iter().zip(key) {
        parts.0.extend(given.part(schema.part_type(index.def, part).0));
    }
    if parts.0.len() == key.len() {
        return Ok(tx.look_up_by(&index.lookup, &parts)?);
    }
    Ok(tx.look_up(&index.lookup, &Key::values(schema, index.def, key)?)?)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_find(
    t: Trans,
    index: &'static IndexName,
    key: *const Key,
    parts: usize,
    handle: *mut Obj,
) -> c_int {
    let find = |key: &[Key], out: &Out<Obj>| {
        t.with(|session, tx| {
            let index = session.catalog.index(tx, index)?;
            let found = match *key {
                [Key { bits, form: b'u' | b'i', .. }] if index.is_plain && bits >> 63 == 0 => {
                    tx.look_up_by(&index.lookup, bits)?
                }
                _ => find_any(tx, index, key)?,
            };
            let (class, Some((handle, record))) = (index.class, found) else {
                return Ok(S_NOTFOUND);
            };
            out.set(session.show(class, handle, record.in_snapshot()));
            Ok(S_OK)
        })
    };
    // SAFETY: the rules.
    unsafe { giving(handle, |out| find(array(key, parts, "key")?, out)) }
}

/// Reads a number, or `count` of them from `item` on.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_get(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    count: u32,
    to: *mut u8,
) -> c_int {
    let read = |seen: Seen<'_>, path: &Path| {
        let give = |seen, at: usize| {
            let value = match seen {
                Seen::Draft(value) => value,
                Seen::Stored(part) => &part.value(),
            };
            // SAFETY: the rules.
            unsafe {
                store(value, (field.form, field.width), to.add(at * usize::from(field.width)))
            }
            .ok_or_else(|| other_type(path.name))
        };
        if to.is_null() && count > 0 {
            return Err(null("value"));
        }
        if item == WHOLE {
            return give(seen, 0);
        }
        // From the last one, so that a range beyond the end writes nothing.
        (0..count as usize).rev().try_for_each(|at| {
            give(seen.step(item as usize + at, |_| Err(other_type(path.name)))?, at)
        })
    };
    // SAFETY: the rules.
    call(|| unsafe { Target::new(handle, field, WHOLE) }?.read(read))
}

/// Copies as many bytes as fit. `length` has the field's width, and may be null.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_read(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    from: u32,
    to: *mut u8,
    size: u32,
    length: *mut u8,
) -> c_int {
    let read = |seen: Seen<'_>, path: &Path| {
        if to.is_null() && size > 0 {
            return Err(null("buffer"));
        }
        let (bytes, size) = (seen.bytes().get(from as usize..).unwrap_or_default(), size as usize);
        let copied = bytes.len().min(size);
        let end = match (field.form, path.ty) {
            (b'b', _) => copied,
            (b'c', Type::Char(limit) | Type::Binary(Some(limit))) => size.min(*limit as usize + 1),
            _ => size.min(copied + 1),
        };
        // SAFETY: the rules; `end` is from `copied` to `size`.
        unsafe {
            to.copy_from(bytes.as_ptr(), copied);
            to.add(copied).write_bytes(0, end - copied);
            if !length.is_null() {
                store(&Value::Unsigned(copied as u64), (b'u', field.width), length);
            }
        }
        Ok(())
    };
    // SAFETY: the rules.
    call(|| unsafe { Target::new(handle, field, item) }?.read(read))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_size(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    to: *mut u8,
    width: u8,
) -> c_int {
    let read = |seen: Seen<'_>, path: &Path| {
        if to.is_null() {
            return Err(null("size"));
        }
        let size = Value::Unsigned(seen.count().unwrap_or(seen.bytes().len()) as u64);
        // SAFETY: the rules.
        unsafe { store(&size, (b'u', width), to) }.ok_or_else(|| other_type(path.name))
    };
    // SAFETY: the rules.
    call(|| unsafe { Target::new(handle, field, item) }?.read(read))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_has(handle: *const Obj, field: &FieldName, to: *mut u8) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (target, to) = unsafe { (Target::new(handle, field, WHOLE)?, Out::new(to, "value")?) };
        target.read(|seen, _| {
            to.set(seen.is_there().into());
            Ok(())
        })
    })
}

/// Gives the handle of a struct. One that `writes` creates an optional struct.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_enter(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    writes: c_int,
    to: *mut StructHandle,
) -> c_int {
    call(|| {
        let mut inner = StructHandle { object: Obj::NONE, depth: 0, steps: [0; STEPS_MAX] };
        // SAFETY: the rules.
        let (target, to) = unsafe { (Target::new(handle, field, item), Out::new(to, "struct")?) };
        to.set(inner);
        let target = target?;
        if writes != 0 {
            target.mark(true)?;
        }
        target.read(|seen, path| {
            (inner.object, inner.depth) = (*target.object, path.steps.len() as u32);
            inner.steps[..path.steps.len()].copy_from_slice(&path.steps);
            seen.is_there().then(|| to.set(inner)).ok_or_else(absent)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_autoid(handle: *const Obj, to: *mut u64) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (object, to) = unsafe { (given(handle, "handle")?, Out::new(to, "autoid")?) };
        let autoid = object.with(|session, tx| match &mut session.work {
            Some(work) => work.drafts.autoid(tx, object.handle()),
            None => Ok(tx.autoid(object.handle())?),
        })?;
        to.set(autoid.ok_or_else(|| refused(E_UNSUPPORTED, "the class has no autoid"))?);
        Ok(S_OK)
    })
}

/// Reports a null pointer that generated code has met.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_null(what: *const c_char) -> c_int {
    // SAFETY: the rules.
    call(|| Err(null(unsafe { string(what, "what") }?)))
}
