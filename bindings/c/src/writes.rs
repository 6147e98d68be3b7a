//! Inserting, changing and deleting records. A write that fails changes nothing.

use std::ffi::{c_char, c_int};

use quorate::schema::{ClassDef, FieldId, Type};
use quorate::{Error, Handle, Value};
use smallvec::SmallVec;

use crate::border::border;
use crate::connection::Con;
use crate::objects::object;
use crate::paths::{Path, Step, no_item};
use crate::pointers::{Out, array, given, string};
use crate::records::CRecord;
use crate::results::{Answer, Failure, QUORATE_OK};
use crate::values::{CField, CValue, Converter};

/// The new values of some fields of a stored record.
struct Update {
    class: &'static ClassDef,
    handle: Handle,
    values: SmallVec<[(FieldId, Value); 8]>,
}

/// The values of a new record, by position; `None` stands for the default.
struct Insert {
    class: &'static ClassDef,
    values: SmallVec<[Option<Value>; 8]>,
}

/// The values that one call writes to one record. Of several for a field, the last counts.
trait Changes {
    fn class(&self) -> &'static ClassDef;

    /// The value that a field has so far.
    fn take(&mut self, con: &mut Con, id: FieldId) -> Answer<Value>;

    fn set(&mut self, id: FieldId, value: Value);

    #[inline(always)]
    fn put(&mut self, con: &mut Con, text: &str, at: &[usize], given: &CValue) -> Answer<()> {
        let converter = con.converter();
        match self.class().field(text) {
            // A whole field needs neither a path nor its old value.
            Some((id, field)) if at.is_empty() && !matches!(field.ty, Type::Struct(_)) => {
                self.set(id, converter.value(&field.ty, given, Value::Null, text)?);
                Ok(())
            }
            _ => self.edit(con, text, at, |ty, old| converter.value(ty, given, old, text)),
        }
    }

    /// Replaces the value at a path.
    #[inline(never)]
    fn edit(
        &mut self,
        con: &mut Con,
        text: &str,
        at: &[usize],
        new: impl FnOnce(&Type, Value) -> Answer<Value>,
    ) -> Answer<()> {
        let converter = con.converter();
        let path = Path::parse((converter.dictionary, self.class()), text, at)?;
        let mut whole = self.take(con, path.field)?;
        let place = path
            .steps
            .iter()
            .try_fold(&mut whole, |outer, step| inner(converter, outer, *step, text))?;
        *place = new(path.ty, std::mem::replace(place, Value::Null))?;
        self.set(path.field, whole);
        Ok(())
    }

    fn put_all(&mut self, con: &mut Con, fields: &[CField]) -> Answer<()> {
        fields.iter().try_for_each(|field| self.put(con, field.name()?, &[], &field.value))
    }
}

impl Changes for Update {
    fn class(&self) -> &'static ClassDef {
        self.class
    }

    fn take(&mut self, con: &mut Con, id: FieldId) -> Answer<Value> {
        Ok(match self.values.iter().rposition(|(field, _)| *field == id) {
            Some(earlier) => self.values.remove(earlier).1,
            None => con.version(self.handle)?.field(id)?,
        })
    }

    #[inline(always)]
    fn set(&mut self, id: FieldId, value: Value) {
        self.values.push((id, value));
    }
}

impl Changes for Insert {
    fn class(&self) -> &'static ClassDef {
        self.class
    }

    fn take(&mut self, con: &mut Con, id: FieldId) -> Answer<Value> {
        Ok(self.take_or_default(con, id.0 as usize))
    }

    #[inline(always)]
    fn set(&mut self, id: FieldId, value: Value) {
        self.values[id.0 as usize] = Some(value);
    }
}

impl Insert {
    #[inline]
    fn take_or_default(&mut self, con: &Con, position: usize) -> Value {
        let default = || con.catalog.dictionary().initial_value(&self.class.fields[position]);
        self.values[position].take().unwrap_or_else(default)
    }
}

fn inner<'v>(
    converter: Converter<'_>,
    outer: &'v mut Value,
    step: Step<'_>,
    path: &str,
) -> Answer<&'v mut Value> {
    if let Step::Member(_, members) = step {
        *outer = Value::Struct(converter.members(members, std::mem::replace(outer, Value::Null)));
    }
    let (Step::Member(position, _) | Step::Item(position)) = step;
    let (Value::Struct(all) | Value::List(all)) = outer else {
        return Err(no_item(path, position, 0));
    };
    let count = all.len();
    all.get_mut(position).ok_or_else(|| no_item(path, position, count))
}

fn update(record: &CRecord, fill: impl FnOnce(&mut Update, &mut Con) -> Answer<()>) -> Answer {
    record.with(|con| {
        let handle = record.handle.unchecked();
        let Some(class) = con.tx()?.dictionary().class(handle.class) else {
            return Err(Error::Gone(handle).into());
        };
        let mut changes = Update { class, handle, values: SmallVec::new() };
        fill(&mut changes, con)?;
        con.writing()?.edit(handle, &changes.values)?;
        Ok(QUORATE_OK)
    })
}

/// Inserts a record with `count` fields; the others get their defaults. `record` may be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_insert(
    con: *mut Con,
    class_name: *const c_char,
    fields: *const CField,
    count: usize,
    record: *mut CRecord,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let record = unsafe { Out::optional(record) };
        record.set(CRecord::missing_in(con));
        // SAFETY: the rules.
        let (con, name, fields) = unsafe {
            (object(con)?, string(class_name, "class_name")?, array(fields, count, "fields")?)
        };
        con.with(|con| {
            let tx = con.writing()?;
            let handle = match tx.dictionary().class_by_name(name) {
                Some(class) => {
                    let positions = 0..class.fields.len();
                    let mut new = Insert { class, values: SmallVec::new() };
                    new.values.extend(positions.clone().map(|_| None));
                    new.put_all(con, fields)?;
                    let mut row = SmallVec::<[Value; 8]>::new();
                    row.extend(positions.map(|at| new.take_or_default(con, at)));
                    tx.insert_row(class, &row, None)?
                }
                None => tx.insert_values(name, &[])?, // its error suggests a name
            };
            record.set(con.record(handle, None, 0));
            Ok(QUORATE_OK)
        })
    })
}

/// Changes `count` fields together, which is faster than one by one. A name may be a path.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_update(
    record: *const CRecord,
    fields: *const CField,
    count: usize,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (record, fields) =
            unsafe { (given(record, "record")?, array(fields, count, "fields")?) };
        update(record, |changes, con| changes.put_all(con, fields))
    })
}

/// Changes a field, or a part of one. Changing one item takes as long as writing its whole list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_set(
    record: *const CRecord,
    path: *const c_char,
    value: CValue,
) -> c_int {
    // SAFETY: the rules.
    unsafe { quorate_set_at(record, path, std::ptr::null(), 0, value) }
}

/// As `quorate_set`, with positions as for `quorate_get_at`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_set_at(
    record: *const CRecord,
    path: *const c_char,
    at: *const usize,
    count: usize,
    value: CValue,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (record, path, at) =
            unsafe { (given(record, "record")?, string(path, "path")?, array(at, count, "at")?) };
        update(record, |changes, con| changes.put(con, path, at, &value))
    })
}

/// Replaces `removed` items of a vector, from `position` on, with `added` `items`. `SIZE_MAX` is
/// the vector's end. The other items stay whole, also with members that the application does not
/// know.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_splice(
    record: *const CRecord,
    path: *const c_char,
    at: *const usize,
    count: usize,
    position: usize,
    removed: usize,
    items: *const CValue,
    added: usize,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (record, path) = unsafe { (given(record, "record")?, string(path, "path")?) };
        // SAFETY: the rules.
        let (at, items) = unsafe { (array(at, count, "at")?, array(items, added, "items")?) };
        update(record, |changes, con| {
            let converter = con.converter();
            changes.edit(con, path, at, |ty, old| {
                let Type::Vector(ty) = ty else {
                    return Err(Failure::value(format_args!("{path} is not a vector")));
                };
                let mut all = if let Value::List(all) = old { all } else { Vec::new() };
                let start = if position == usize::MAX { all.len() } else { position };
                let end = start.saturating_add(removed);
                if end > all.len() {
                    return Err(no_item(path, start.max(all.len()), all.len()));
                }
                let items = items.iter().map(|item| converter.value(ty, item, Value::Null, path));
                all.splice(start..end, items.collect::<Answer<Vec<_>>>()?);
                Ok(Value::List(all))
            })
        })
    })
}

/// Adds to an integer field that is in no index. Under snapshot isolation, concurrent additions do
/// not conflict. The sum stops at the least and the greatest number of the field's type.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_add(
    record: *const CRecord,
    field: *const c_char,
    delta: i64,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (record, field) = unsafe { (given(record, "record")?, string(field, "field")?) };
        record.with(|con| Ok(con.writing()?.add(record.handle.unchecked(), field, delta)?))?;
        Ok(QUORATE_OK)
    })
}

/// Deletes a record. Reading its fields afterwards gives `QUORATE_GONE`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_delete(record: *const CRecord) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let record = unsafe { given(record, "record") }?;
        record.with(|con| Ok(con.writing()?.delete(record.handle.unchecked())?))?;
        Ok(QUORATE_OK)
    })
}
