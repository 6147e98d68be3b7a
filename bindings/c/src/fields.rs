//! Reading the fields of a record by their names.

use std::ffi::{c_char, c_int};
use std::rc::Rc;

use foldhash::{HashMap, HashSet};
use quorate::forks::floats::widen;
use quorate::schema::{Part, RecordRef, Type};
use quorate::{Error, Handle, Record, Value};

use crate::border::border;
use crate::connection::Con;
use crate::objects::object;
use crate::paths::{Path, Step, no_item};
use crate::pointers::{Out, array, given, string};
use crate::records::CRecord;
use crate::results::{Answer, Failure, QUORATE_OK};
use crate::values::{
    CValue, Content, QUORATE_BOOLEAN, QUORATE_BYTES, QUORATE_DOUBLE, QUORATE_LIST, QUORATE_REF,
    QUORATE_SIGNED, QUORATE_STRUCT, QUORATE_TEXT, QUORATE_UNSIGNED,
};

/// Longer text is looked for among the copies only once between two writes.
const SHORT_BYTES_MAX: usize = 4096;

/// How many lists a program can walk side by side, in constant time for each item.
const LISTS_MAX: usize = 32;

/// The memory behind the values that C has read from the transaction's own versions of records.
#[derive(Default)]
pub(crate) struct Loans {
    /// Text is copied, so that its version can go at the next write.
    copies: HashSet<Rc<[u8]>>,
    /// The copies of long text by its address, which the version keeps from being used again.
    long: HashMap<*const [u8], (Rc<[u8]>, Record<'static>)>,
    /// The last version that was read, with the stamp of that time. Getting one may copy it.
    last: Option<(u64, Handle, Record<'static>)>,
    /// The one that was used last comes first.
    lists: Vec<List>,
}

/// A list whose items differ in size.
struct List {
    /// An array and its first item have one address, but not one type.
    key: (*const u8, *const Type),
    offsets: Vec<u32>,
    /// Keeps the address from being used again.
    _version: Option<Record<'static>>,
}

impl Loans {
    /// The same bytes at an address that lasts.
    fn keep<'a>(&'a mut self, version: &Record<'static>, bytes: &'a [u8]) -> &'a [u8] {
        let copy = |copies: &'a mut HashSet<Rc<[u8]>>| {
            if !copies.contains(bytes) {
                copies.insert(bytes.into());
            }
            copies.get(bytes).expect("it was inserted")
        };
        let Loans { copies, long, .. } = self;
        if bytes.len() <= SHORT_BYTES_MAX {
            return copy(copies);
        }
        &long.entry(bytes).or_insert_with(|| (Rc::clone(copy(copies)), version.clone())).0
    }

    fn offset(&mut self, list: Part<'_>, position: usize, own: Option<&Record<'static>>) -> usize {
        let key = (list.bytes().as_ptr(), std::ptr::from_ref(list.ty()));
        let known = self.lists.iter().position(|known| known.key == key).unwrap_or_else(|| {
            self.lists.truncate(LISTS_MAX - 1);
            self.lists.push(List { key, offsets: list.offsets(), _version: own.cloned() });
            self.lists.len() - 1
        });
        self.lists[..=known].rotate_right(1);
        self.lists[0].offsets[position] as usize
    }
}

impl Con {
    /// The version of a record that the transaction has now.
    pub(crate) fn version(&mut self, handle: Handle) -> Answer<Record<'static>> {
        let (tx, stamp) = (self.tx()?, self.shell.stamp());
        let Loans { last, long, .. } = &mut self.held().loans;
        if last.as_ref().is_some_and(|(then, ..)| *then != stamp) {
            *long = HashMap::default();
        }
        match last {
            Some((then, of, version)) if (*then, *of) == (stamp, handle) => Ok(version.clone()),
            last => {
                let version = tx.record(handle)?.ok_or(Error::Gone(handle))?;
                Ok(last.insert((stamp, handle, version)).2.clone())
            }
        }
    }

    fn get(&mut self, record: &CRecord, text: &str, at: &[usize]) -> Answer<CValue> {
        let (handle, dictionary) = (record.handle.unchecked(), self.catalog.dictionary());
        let class = dictionary.class(handle.class).ok_or(Error::Gone(handle))?;
        let path = Path::parse((dictionary, class), text, at)?;
        if handle.is_provisional() && class.autoid == Some(path.field) {
            let number = self.writing()?.autoid(handle)?.expect("the class has an autoid");
            return Ok(CValue::number(QUORATE_UNSIGNED, number));
        }
        let is_current = record.stamp == self.shell.stamp() && !record.bytes.is_null();
        let version = if is_current { None } else { Some(self.version(handle)?) };
        let view = version.as_ref().map(Record::view).unwrap_or_else(|| {
            // SAFETY: the stamp says that the image which the library put there is still valid.
            let image = unsafe { std::slice::from_raw_parts(record.bytes, record.size) };
            RecordRef::new(dictionary, class, image)
        });
        let own = version.as_ref().filter(|version| version.in_snapshot().is_none());
        let mut found = Part::of(view, path.field);
        for step in path.steps {
            found = match step {
                Step::Member(position, _) => found.and_then(|outer| outer.member(position)),
                Step::Item(position) => {
                    let count = found.and_then(|list| list.count()).unwrap_or(0);
                    let list = found.filter(|_| position < count);
                    let list = list.ok_or_else(|| no_item(text, position, count))?;
                    let offset = list.fixed_offset(position);
                    list.item(
                        offset.unwrap_or_else(|| self.held().loans.offset(list, position, own)),
                    )
                }
            };
        }
        Ok(found.map_or_else(CValue::null, |part| self.value(part, own)))
    }

    fn value(&mut self, part: Part<'_>, own: Option<&Record<'static>>) -> CValue {
        let sized = |kind, size| CValue { size, ..CValue::number(kind, 0) };
        let kind = match part.ty() {
            Type::Char(_) | Type::String => QUORATE_TEXT,
            Type::Binary(_) | Type::Blob => QUORATE_BYTES,
            Type::Struct(_) => return sized(QUORATE_STRUCT, part.members().len()),
            ty => {
                return part.count().map_or_else(
                    || self.plain(ty, &part.value()),
                    |count| sized(QUORATE_LIST, count),
                );
            }
        };
        let bytes = own.map_or(part.bytes(), |own| self.held().loans.keep(own, part.bytes()));
        CValue::borrowed(kind, bytes)
    }

    fn plain(&mut self, ty: &Type, value: &Value) -> CValue {
        let (kind, r#as) = match (value, ty) {
            (&Value::Boolean(value), _) => (QUORATE_BOOLEAN, Content { u: value.into() }),
            (&(Value::Signed(i) | Value::DateTime(i)), _) => (QUORATE_SIGNED, Content { i }),
            (&(Value::Date(i) | Value::Enum(i)), _) => (QUORATE_SIGNED, Content { i: i.into() }),
            (&(Value::Unsigned(u) | Value::Time(u)), _) => (QUORATE_UNSIGNED, Content { u }),
            (&Value::Float(d), _) => (QUORATE_DOUBLE, Content { d: widen(d) }),
            (&Value::Double(d), _) => (QUORATE_DOUBLE, Content { d }),
            (&Value::Ref(to), Type::Ref(class)) if to != Handle::NOTHING => {
                let handle = self.scopes.give(Handle::from_reference(*class, to));
                (QUORATE_REF, Content { handle })
            }
            _ => return CValue::null(),
        };
        CValue { kind, size: 0, r#as }
    }
}

/// Reads a field, or a part of one such as "stops[2].name". Text and bytes are valid until the
/// transaction ends, whatever it writes. Of a list or struct you get only the kind and the size.
/// The members of a null struct are null. A new record gets its `autoid` when you first read it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_get(
    record: *const CRecord,
    path: *const c_char,
    value: *mut CValue,
) -> c_int {
    // SAFETY: the rules.
    unsafe { quorate_get_at(record, path, std::ptr::null(), 0, value) }
}

/// As `quorate_get`. Each "[]" in the path takes the next of `count` positions from `at`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_get_at(
    record: *const CRecord,
    path: *const c_char,
    at: *const usize,
    count: usize,
    value: *mut CValue,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let value = unsafe { Out::new(value, "value") }?;
        value.set(CValue::null());
        // SAFETY: the rules.
        let (record, path, at) =
            unsafe { (given(record, "record")?, string(path, "path")?, array(at, count, "at")?) };
        value.set(record.with(|con| con.get(record, path, at))?);
        Ok(QUORATE_OK)
    })
}

/// Makes a negative `result` the thread's last error, and returns it. Unless `con` is null, its
/// open transaction will fail to commit. This is for generated getters, which return no result.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_fail(
    con: *mut Con,
    result: c_int,
    message: *const c_char,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, message) = unsafe { (object(con), string(message, "message")) };
        let failure = match message {
            Ok(message) if result < 0 => Failure::new(result, message),
            Ok(message) => Failure::misuse(message),
            Err(failure) => failure,
        };
        // A connection that is closed commits nothing anyway.
        let _ = con.and_then(|con| {
            con.with(|con| {
                con.spoil(&failure);
                Ok(())
            })
        });
        Err(failure)
    })
}
