//! Cursors. C's struct only names one, which its connection keeps until the transaction ends.

use std::ffi::{c_char, c_int};
use std::ops::Bound;

use quorate::{Cursor, Handle, Matches, Record, Scan, Value};

use crate::border::border;
use crate::catalog::Found;
use crate::connection::Con;
use crate::objects::object;
use crate::pointers::{Out, array, expect_flags, given, string};
use crate::records::{CIndex, CRecord, giving};
use crate::results::{Answer, Failure, QUORATE_END, QUORATE_OK, QUORATE_TOO_LARGE};
use crate::values::{CValue, Converter};

/// A range leaves out the keys that begin with its low bound.
pub const QUORATE_EXCLUDE_LOW: u32 = 8;
/// A range leaves out the keys that begin with its high bound.
pub const QUORATE_EXCLUDE_HIGH: u32 = 16;
/// The last part of a prefix is only the beginning of a text.
pub const QUORATE_TEXT_PREFIX: u32 = 32;

const OPEN_MAX: usize = 1 << 20;

/// A position among records. It ends with its transaction, and a copy is the same cursor. The
/// transaction may write while it walks: a pass meets no record twice, except for each of its
/// elements in an index through a vector.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CCursor {
    con: *mut Con,
    stamp: u64,
    slot: u32,
    generation: u32,
}

#[derive(Default)]
pub(crate) struct Cursors {
    /// Each with the number of cursors that it has had before.
    slots: Vec<(u32, Option<Walk>)>,
    free: Vec<u32>,
}

pub(crate) enum Walk {
    Class(Scan<'static>),
    Index(Box<(Cursor<'static>, Found)>),
    Search(Box<Matches<'static>>),
}

type Stop = Option<(Handle, Record<'static>)>;

impl Walk {
    #[inline(always)]
    fn next(&mut self) -> Stop {
        match self {
            Walk::Class(scan) => scan.next(),
            Walk::Index(index) => index.0.next(),
            Walk::Search(matches) => next_match(matches),
        }
    }

    fn index(&mut self) -> Answer<&mut (Cursor<'static>, Found)> {
        match self {
            Walk::Class(_) => {
                Err(Failure::misuse("a scan can only move forward").advise("Use an index instead"))
            }
            Walk::Search(_) => Err(Failure::misuse("a search cursor can only move forward")),
            Walk::Index(index) => Ok(index),
        }
    }
}

/// Not inlined, to keep the steps of other cursors short.
#[inline(never)]
fn next_match(matches: &mut Matches<'static>) -> Stop {
    matches.next()
}

impl Con {
    fn add_cursor(&mut self, walk: Walk) -> Answer<CCursor> {
        let (con, stamp) = (self.shell.pointer(), self.shell.stamp());
        let Cursors { slots, free } = &mut self.held().cursors;
        if free.is_empty() && slots.len() == OPEN_MAX {
            let text = format!(
                "too many open cursors (the limit is {OPEN_MAX}). Close some with \
                 quorate_cursor_close"
            );
            return Err(Failure::new(QUORATE_TOO_LARGE, text));
        }
        let slot = free.pop().unwrap_or_else(|| {
            slots.push((0, None));
            slots.len() as u32 - 1
        });
        let (generation, place) = &mut slots[slot as usize];
        *place = Some(walk);
        Ok(CCursor { con, stamp, slot, generation: *generation })
    }

    #[inline(always)]
    pub(crate) fn walk(&mut self, cursor: &CCursor) -> Answer<&mut Walk> {
        match self.held().cursors.slots.get_mut(cursor.slot as usize) {
            Some((generation, Some(walk))) if *generation == cursor.generation => Ok(walk),
            _ => Err(Failure::misuse("the cursor is closed")),
        }
    }
}

#[inline(always)]
pub(crate) unsafe fn with<R>(
    cursor: *const CCursor,
    body: impl FnOnce(&mut Con, &CCursor) -> Answer<R>,
) -> Answer<R> {
    // SAFETY: the rules.
    let cursor = unsafe { given(cursor, "cursor") }?;
    // SAFETY: the rules.
    let con =
        unsafe { object(cursor.con) }.map_err(|_| Failure::misuse("the cursor is not open"))?;
    con.with(|con| con.expect_stamp(cursor.stamp).and_then(|()| body(con, cursor)))
}

pub(crate) unsafe fn open(
    con: *mut Con,
    cursor: *mut CCursor,
    make: impl FnOnce(&mut Con) -> Answer<Walk>,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, cursor) = unsafe { (object(con), Out::new(cursor, "cursor")?) };
        cursor.set(CCursor { con: std::ptr::null_mut(), stamp: 0, slot: 0, generation: 0 });
        cursor.set(con?.with(|con| make(con).and_then(|walk| con.add_cursor(walk)))?);
        Ok(QUORATE_OK)
    })
}

/// `bound` gets a cursor on the whole index, and a function that reads keys.
fn walk_index(
    con: &mut Con,
    index: &CIndex,
    bound: impl FnOnce(
        Cursor<'static>,
        &dyn Fn(&[CValue]) -> Answer<Vec<Value>>,
    ) -> Answer<Cursor<'static>>,
) -> Answer<Walk> {
    let (tx, converter) = (con.tx()?, con.converter());
    let known = con.catalog.index(tx, index)?;
    let cursor = bound(tx.cursor_of(&known.lookup)?, &|parts| known.key(converter, parts))?;
    Ok(Walk::Index(Box::new((cursor, known.clone()))))
}

#[inline(always)]
unsafe fn step(
    cursor: *const CCursor,
    record: *mut CRecord,
    go: impl FnOnce(&mut Walk, Converter<'_>) -> Answer<Stop>,
) -> c_int {
    let body = |con: &mut Con, cursor: &CCursor| {
        let converter = con.converter();
        go(con.walk(cursor)?, converter).map(|found| con.show(found))
    };
    // SAFETY: the rules.
    unsafe {
        let con = cursor.as_ref().map_or(std::ptr::null_mut(), |cursor| cursor.con);
        giving(record, (QUORATE_END, con), || with(cursor, body))
    }
}

fn bound(key: &[Value], excluded: u32) -> Bound<&[Value]> {
    match (key, excluded) {
        ([], _) => Bound::Unbounded,
        (key, 0) => Bound::Included(key),
        (key, _) => Bound::Excluded(key),
    }
}

/// Opens a cursor on all records of a class, in no useful order. It only goes forward.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_scan(
    con: *mut Con,
    class_name: *const c_char,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        open(con, cursor, |con| Ok(Walk::Class(con.tx()?.scan(string(class_name, "class_name")?)?)))
    }
}

/// Opens a cursor before the keys that begin with these `parts`; with none, on the whole index. A
/// hash index takes all of its parts or none. `flags` is 0 or `QUORATE_TEXT_PREFIX`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_prefix(
    con: *mut Con,
    index: *const CIndex,
    key: *const CValue,
    parts: usize,
    flags: u32,
    cursor: *mut CCursor,
) -> c_int {
    let make = |con: &mut Con| {
        // SAFETY: the rules.
        let (index, key) = unsafe { (given(index, "index")?, array(key, parts, "key")?) };
        expect_flags(flags, QUORATE_TEXT_PREFIX)?;
        walk_index(con, index, |all, read| match (&read(key)?[..], flags) {
            ([], 0) => Ok(all),
            (key, 0) => Ok(all.prefix(key)?),
            ([leading @ .., Value::Text(text)], _) => Ok(all.text_prefix(leading, text)?),
            _ => Err(Failure::value(
                "with QUORATE_TEXT_PREFIX the last part of the key must be text",
            )),
        })
    };
    // SAFETY: the rules.
    unsafe { open(con, cursor, make) }
}

/// Opens a cursor before the keys from `low` to `high`, in the order of a tree index. A bound has
/// leading parts of a key; with none that side is open. Both are included unless `flags` say no.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_range(
    con: *mut Con,
    index: *const CIndex,
    low: *const CValue,
    low_parts: usize,
    high: *const CValue,
    high_parts: usize,
    flags: u32,
    cursor: *mut CCursor,
) -> c_int {
    let make = |con: &mut Con| {
        // SAFETY: the rules.
        let (index, low, high) = unsafe {
            (
                given(index, "index")?,
                array(low, low_parts, "low")?,
                array(high, high_parts, "high")?,
            )
        };
        expect_flags(flags, QUORATE_EXCLUDE_LOW | QUORATE_EXCLUDE_HIGH)?;
        walk_index(con, index, |all, read| {
            let (low, high) = (read(low)?, read(high)?);
            let low = bound(&low, flags & QUORATE_EXCLUDE_LOW);
            Ok(all.range(low, bound(&high, flags & QUORATE_EXCLUDE_HIGH))?)
        })
    };
    // SAFETY: the rules.
    unsafe { open(con, cursor, make) }
}

/// Moves to the next record, at first to the first. Each move gives `QUORATE_END` if there is none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_next(
    cursor: *const CCursor,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe { step(cursor, record, |walk, _| Ok(walk.next())) }
}

/// Moves to the previous record.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_prev(
    cursor: *const CCursor,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe { step(cursor, record, |walk, _| Ok(walk.index()?.0.prev())) }
}

/// Moves to the first record of the range.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_first(
    cursor: *const CCursor,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe { step(cursor, record, |walk, _| Ok(walk.index()?.0.first())) }
}

/// Moves to the last record of the range.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_last(
    cursor: *const CCursor,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe { step(cursor, record, |walk, _| Ok(walk.index()?.0.last())) }
}

/// Moves to the first record of the range at or after these leading `parts` of a key.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_seek(
    cursor: *const CCursor,
    key: *const CValue,
    parts: usize,
    record: *mut CRecord,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        step(cursor, record, |walk, converter| {
            let (cursor, known) = walk.index()?;
            Ok(cursor.seek(&known.key(converter, array(key, parts, "key")?)?)?)
        })
    }
}

/// Moves forward over as many records as `records` has `room` for, and gives their `count`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_fill(
    cursor: *const CCursor,
    records: *mut CRecord,
    room: usize,
    count: *mut usize,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (records, count) =
            unsafe { (Out::array(records, room, "records"), Out::new(count, "count")?) };
        count.set(0);
        let fill = |con: &mut Con, cursor: &CCursor| {
            for (before, record) in records?.enumerate() {
                let found = con.walk(cursor)?.next();
                match con.show(found) {
                    Some(found) => record.set(found),
                    None if before == 0 => return Ok(QUORATE_END),
                    None => break,
                }
                count.set(before + 1);
            }
            Ok(QUORATE_OK)
        };
        // SAFETY: the rules.
        unsafe { with(cursor, fill) }
    })
}

/// Frees a cursor before its transaction ends. Does nothing if it is not open.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_close(cursor: *const CCursor) {
    let close = |con: &mut Con, cursor: &CCursor| {
        con.walk(cursor)?;
        let Cursors { slots, free } = &mut con.held().cursors;
        slots[cursor.slot as usize] = (cursor.generation.wrapping_add(1), None);
        free.push(cursor.slot);
        Ok(())
    };
    // SAFETY: the rules.
    border(|| Ok(unsafe { with(cursor, close) }.map_or(QUORATE_END, |()| QUORATE_OK)));
}
