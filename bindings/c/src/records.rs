//! Records and their handles, and finding them.

use std::ffi::{c_char, c_int};
use std::ptr;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate::schema::{ClassId, KeyPart};
use quorate::{Handle, KeyValues, Record, Transaction};
use smallvec::SmallVec;

use crate::border::border;
use crate::catalog::id_of;
use crate::connection::Con;
use crate::objects::object;
use crate::pointers::{Out, array, given, string};
use crate::results::{
    Answer, Failure, QUORATE_GONE, QUORATE_NO_TRANSACTION, QUORATE_NOT_FOUND, QUORATE_OK,
};
use crate::values::{CValue, Input};

/// Names a record beyond its transaction; that of a new record needs `quorate_resolve` for this. A
/// handle of a deleted record finds nothing, and so does one that is all zeros.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub struct CHandle {
    id: u64,
    creation: u64,
    class_id: u32,
    scope: u32,
}

/// A record in a transaction. It shows that transaction's later writes too, may be copied, and
/// needs no freeing. Applications use `handle`, and leave the rest to generated code.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CRecord {
    pub(crate) handle: CHandle,
    /// Null if no record was found.
    pub(crate) con: *mut Con,
    pub(crate) stamp: u64,
    pub(crate) layout: u64,
    /// In an empty record: null, or the connection whose commit a getter's false zero must stop.
    pub(crate) bytes: *const u8,
    pub(crate) size: usize,
}

/// Names an index, for any database and through changes of the schema.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CIndex {
    pub(crate) class_name: *const c_char,
    pub(crate) name: *const c_char,
    /// A hash of the two names, which spares each call their comparison. 0 if there is none.
    pub(crate) id: u64,
}

/// Tells the handles that would name other records here: those of another transaction's new
/// records, and those of a worker's earlier owner.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scopes {
    /// 0 until the first handle of a new record is given out.
    new: u32,
    /// 0 outside of a worker.
    data: u32,
}

impl Scopes {
    #[inline(always)]
    pub(crate) fn of(tx: &Transaction<'_>) -> Scopes {
        Scopes { new: 0, data: tx.data_id().map_or(0, |id| id | 1 << 31) }
    }

    pub(crate) fn has_new_records(self) -> bool {
        self.new != 0
    }

    #[inline(always)]
    pub(crate) fn give(&mut self, handle: Handle) -> CHandle {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        while handle.is_provisional() && self.new == 0 {
            self.new = NEXT.fetch_add(1, Ordering::Relaxed);
        }
        let scope = if handle.is_provisional() { self.new } else { self.data };
        CHandle { id: handle.id, creation: handle.creation, class_id: handle.class.0, scope }
    }

    pub(crate) fn check(self, given: CHandle) -> Answer<Handle> {
        let (handle, scope) = (given.unchecked(), given.scope);
        if handle.is_provisional() && scope != self.new {
            let text = "the handle belongs to a record that another transaction inserted; nothing \
                        was changed. Call quorate_resolve right after that transaction's commit";
            return Err(Failure::new(QUORATE_NO_TRANSACTION, text));
        }
        if !handle.is_provisional() && scope != self.data && scope != 0 && self.data != 0 {
            let text = "the owner process has restarted with different data since this handle was \
                        read; nothing was changed. Look the record up again";
            return Err(Failure::new(QUORATE_GONE, text));
        }
        Ok(handle)
    }
}

impl CHandle {
    pub(crate) fn is_nothing(self) -> bool {
        self.unchecked().reference() == Handle::NOTHING
    }

    pub(crate) fn unchecked(self) -> Handle {
        Handle { class: ClassId(self.class_id), id: self.id, creation: self.creation }
    }
}

impl CRecord {
    pub(crate) fn none() -> CRecord {
        let (con, bytes) = (ptr::null_mut(), ptr::null());
        CRecord { handle: CHandle::default(), con, stamp: 0, layout: 0, bytes, size: 0 }
    }

    pub(crate) fn missing_in(con: *mut Con) -> CRecord {
        CRecord { bytes: con.cast(), ..CRecord::none() }
    }

    /// Uses the connection of a record that C has given, unless its transaction has ended.
    #[inline]
    pub(crate) fn with<R>(&self, body: impl FnOnce(&mut Con) -> Answer<R>) -> Answer<R> {
        if self.con.is_null() {
            return Err(Failure::misuse(
                "the record is empty, for example because a search found nothing",
            ));
        }
        // SAFETY: the rules.
        unsafe { object(self.con) }?
            .with(|con| con.expect_stamp(self.stamp).and_then(|()| body(con)))
    }
}

type Found = Option<(Handle, Record<'static>)>;

impl Con {
    /// C reads only images of the snapshot in place: a later write may free the transaction's own.
    #[inline(always)]
    pub(crate) fn record(&mut self, handle: Handle, image: Option<&[u8]>, layout: u64) -> CRecord {
        let (bytes, size, layout) =
            image.map_or((ptr::null(), 0, 0), |image| (image.as_ptr(), image.len(), layout));
        let (con, stamp) = (self.shell.pointer(), self.shell.stamp());
        CRecord { handle: self.scopes.give(handle), con, stamp, layout, bytes, size }
    }

    #[inline(always)]
    pub(crate) fn show(&mut self, found: Found) -> Option<CRecord> {
        let (handle, record) = found?;
        let layout = self.catalog.layout(record.class());
        Some(self.record(handle, record.in_snapshot(), layout))
    }

    #[inline(always)]
    fn find(&mut self, index: &CIndex, key: &[CValue]) -> Answer<Option<CRecord>> {
        let tx = self.tx()?;
        let known = self.catalog.index(tx, index)?;
        let layout = known.layout;
        let number = if let [one] = key { one.natural() } else { None };
        let found = match number {
            Some(number) if known.is_plain => tx.look_up_by(&known.lookup, number)?,
            _ => self.find_any(index, key)?,
        };
        Ok(found.map(|(handle, record)| self.record(handle, record.in_snapshot(), layout)))
    }

    #[inline(never)]
    fn find_any(&mut self, index: &CIndex, key: &[CValue]) -> Answer<Found> {
        let (tx, converter) = (self.tx()?, self.converter());
        let (known, mut parts) = (self.catalog.index(tx, index)?, Parts(SmallVec::new()));
        for part in key {
            match part.input("key")? {
                Input::Plain(part) if known.is_plain => parts.0.push(part),
                _ => return Ok(tx.look_up(&known.lookup, &known.key(converter, key)?)?),
            }
        }
        Ok(tx.look_up_by(&known.lookup, &parts)?)
    }
}

pub(crate) struct Parts<'a>(pub(crate) SmallVec<[KeyPart<'a>; 4]>);

impl KeyValues for Parts<'_> {
    fn key_length(&self) -> usize {
        self.0.len()
    }

    fn key_part_at(&self, position: usize) -> KeyPart<'_> {
        self.0[position]
    }
}

/// The body of a function that gives a record. Without one the record is empty, so that a program
/// that ignores the result does not go on with an older record.
#[inline(always)]
pub(crate) unsafe fn giving(
    record: *mut CRecord,
    (otherwise, con): (c_int, *mut Con),
    body: impl FnOnce() -> Answer<Option<CRecord>>,
) -> c_int {
    // SAFETY: the rules.
    let record = unsafe { Out::optional(record) };
    let result = border(|| {
        record.expect("record")?;
        Ok(body()?.map_or(otherwise, |found| {
            record.set(found);
            QUORATE_OK
        }))
    });
    if result != QUORATE_OK {
        record.set(CRecord::missing_in(con));
    }
    result
}

/// Names an index. The two strings must live as long as the result is used.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_index_named(
    class_name: *const c_char,
    name: *const c_char,
) -> CIndex {
    // SAFETY: the rules. A bad name is reported when the index is used.
    let names = unsafe { string(class_name, "").ok().zip(string(name, "").ok()) };
    CIndex { class_name, name, id: names.map_or(0, id_of) }
}

/// Finds the first record with this key, which has a value for each of the index's `parts`.
/// `QUORATE_NOT_FOUND` if there is none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_find(
    con: *mut Con,
    index: *const CIndex,
    key: *const CValue,
    parts: usize,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        giving(record, (QUORATE_NOT_FOUND, con), || {
            let (index, key) = (given(index, "index")?, array(key, parts, "key")?);
            object(con)?.with(|con| con.find(index, key))
        })
    }
}

/// Finds `count` keys of `parts` values each, faster than one by one. The record of a key that is
/// not there has a null `con`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_find_many(
    con: *mut Con,
    index: *const CIndex,
    keys: *const CValue,
    parts: usize,
    count: usize,
    records: *mut CRecord,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, index, keys, records) = unsafe {
            Out::array(records, count, "records")?.for_each(|it| it.set(CRecord::missing_in(con)));
            let keys = array(keys, parts.saturating_mul(count), "keys")?;
            (object(con)?, given(index, "index")?, keys, Out::array(records, count, "records")?)
        };
        con.with(|con| {
            let (tx, converter) = (con.tx()?, con.converter());
            let known = con.catalog.index(tx, index)?;
            let keys = (0..count).map(|at| known.key(converter, &keys[at * parts..][..parts]));
            let all = tx.look_up_many(&known.lookup, &keys.collect::<Answer<Vec<_>>>()?)?;
            for (record, found) in records.zip(all) {
                con.show(found).into_iter().for_each(|found| record.set(found));
            }
            Ok(QUORATE_OK)
        })
    })
}

/// Finds the record of a handle, or gives `QUORATE_NOT_FOUND`. Unless `class_name` is null, a
/// record of another class is an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_read(
    con: *mut Con,
    class_name: *const c_char,
    handle: CHandle,
    record: *mut CRecord,
) -> c_int {
    let read = |con: &mut Con, wanted: Option<&str>| {
        let (tx, checked) = (con.tx()?, con.scopes.check(handle)?);
        let found = if handle.is_nothing() { None } else { tx.record(checked)? };
        match found.as_ref().map(|found| &found.class().name).zip(wanted) {
            Some((class, wanted)) if class != wanted => {
                Err(Failure::value(format_args!("the handle is of class {class}, not {wanted}")))
            }
            _ => Ok(con.show(found.map(|found| (checked, found)))),
        }
    };
    // SAFETY: the rules.
    unsafe {
        giving(record, (QUORATE_NOT_FOUND, con), || {
            let wanted = (!class_name.is_null()).then(|| string(class_name, "class_name"));
            object(con)?.with(|con| read(con, wanted.transpose()?))
        })
    }
}

/// Makes a new record's handle permanent, after the commit that inserted it and before the
/// connection's next such commit. `QUORATE_NOT_FOUND` if that transaction deleted the record again,
/// or if this node learned of the commit by a state transfer: then find the record by its key.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_resolve(con: *mut Con, handle: *mut CHandle) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, old, new) =
            unsafe { (object(con)?, *given(handle, "handle")?, Out::optional(handle)) };
        con.with(|con| match &mut con.inserted {
            _ if !old.unchecked().is_provisional() => Ok(QUORATE_OK),
            Some((committed, scopes)) if scopes.new == old.scope => {
                let Some(found) = committed.resolve(old.unchecked()) else {
                    return Ok(QUORATE_NOT_FOUND);
                };
                new.set(scopes.give(found));
                Ok(QUORATE_OK)
            }
            _ => Err(Failure::misuse("the connection's last commit did not insert this record")),
        })
    })
}
