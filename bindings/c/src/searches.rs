//! Searches by prefix and by place.

use std::ffi::c_int;

use quorate::{Error, Matches, Rect, Search, Value};

use crate::border::border;
use crate::connection::Con;
use crate::cursors::{CCursor, Walk, open, with};
use crate::objects::object;
use crate::pointers::{Out, array, given};
use crate::records::{CIndex, CRecord, giving};
use crate::results::{Answer, Failure, QUORATE_NOT_FOUND, QUORATE_OK};
use crate::values::CValue;

/// An area with its edges. It may be a point, or have infinite sides.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CRect {
    x0: f64,
    y0: f64,
    x1: f64,
    y1: f64,
}

impl From<CRect> for Rect {
    fn from(CRect { x0, y0, x1, y1 }: CRect) -> Rect {
        Rect::new(x0, y0, x1, y1)
    }
}

impl Con {
    fn search(&mut self, index: &CIndex, key: &[CValue]) -> Answer<(Search<'static>, Vec<Value>)> {
        let (tx, converter) = (self.tx()?, self.converter());
        let known = self.catalog.index(tx, index)?;
        Ok((tx.search_of(&known.lookup)?, known.key(converter, key)?))
    }
}

unsafe fn by_place(
    con: *mut Con,
    index: *const CIndex,
    cursor: *mut CCursor,
    start: impl FnOnce(Search<'static>) -> Result<Matches<'static>, Error>,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        open(con, cursor, |con| {
            Ok(Walk::Search(Box::new(start(con.search(given(index, "index")?, &[])?.0)?)))
        })
    }
}

/// Finds the record with the longest key that `key` begins with, or gives `QUORATE_NOT_FOUND`. The
/// index is a `prefix`, or a tree of text or bytes. `key` has its leading parts, and then the text,
/// bytes, list of booleans or address. The most bits that count may follow an address.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_longest_prefix(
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
            object(con)?.with(|con| {
                let (search, key) = con.search(index, key)?;
                Ok(con.show(search.longest_prefix(&key[..])?))
            })
        })
    }
}

/// Opens a cursor on all records with such keys, the longest first. The cursors of this search and
/// the following ones only go forward.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_prefixes_of(
    con: *mut Con,
    index: *const CIndex,
    key: *const CValue,
    parts: usize,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        open(con, cursor, |con| {
            let (search, key) = con.search(given(index, "index")?, array(key, parts, "key")?)?;
            Ok(Walk::Search(Box::new(search.prefixes_of(&key[..])?)))
        })
    }
}

/// Opens a cursor on the records of a spatial index that touch `area`, in no order.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_overlapping(
    con: *mut Con,
    index: *const CIndex,
    area: CRect,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe { by_place(con, index, cursor, |search| search.overlapping(area.into())) }
}

/// Likewise, on those that lie wholly inside `area`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_within(
    con: *mut Con,
    index: *const CIndex,
    area: CRect,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe { by_place(con, index, cursor, |search| search.within(area.into())) }
}

/// Likewise, on those that cover all of `area`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_containing(
    con: *mut Con,
    index: *const CIndex,
    area: CRect,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe { by_place(con, index, cursor, |search| search.containing(area.into())) }
}

/// Likewise, on all by their distance from a point, the nearest first. It searches only as far as
/// the cursor moves.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_nearest(
    con: *mut Con,
    index: *const CIndex,
    x: f64,
    y: f64,
    cursor: *mut CCursor,
) -> c_int {
    // SAFETY: the rules.
    unsafe { by_place(con, index, cursor, |search| search.nearest(x, y)) }
}

/// The distance in the plane of the last record that a cursor of `quorate_nearest` gave.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_cursor_distance(
    cursor: *const CCursor,
    distance: *mut f64,
) -> c_int {
    let read = |con: &mut Con, cursor: &CCursor| {
        let known = if let Walk::Search(it) = con.walk(cursor)? { it.distance() } else { None };
        known.ok_or_else(|| {
            Failure::misuse("only a record returned by a quorate_nearest cursor has a distance")
        })
    };
    border(|| {
        // SAFETY: the rules.
        unsafe { Out::new(distance, "distance")?.set(with(cursor, read)?) };
        Ok(QUORATE_OK)
    })
}
