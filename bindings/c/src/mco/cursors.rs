//! Cursors. The caller's struct holds the whole position, since it is copied by `=`, outlives its
//! transaction and is never closed. A cache of the engine's cursors spares each step a search.

mod searches;

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ptr;

use quorate::schema::{ClassDef, IndexDef, IndexForm, IndexKind};
use quorate::{Cursor, Handle, Record};

use self::searches::{EXACT, NEXT_MATCH, PREFIX, Results};
use super::catalog::{ClassName, IndexName};
use super::codes::{
    E_CURSOR_CLOSED, E_CURSOR_INVALID, E_CURSOR_MISMATCH, E_INVALID_HANDLE, S_CURSOR_END,
    S_NOTFOUND, S_OK, call, refused,
};
use super::forms::Key;
use super::reads::giving;
use super::sessions::{Obj, Session, Trans};
use crate::connection::Tx;
use crate::pointers::{Out, array, given, null};
use crate::results::{Answer, Failure};

const OPEN: u64 = u64::from_be_bytes(*b"mco:open");
const CLOSED: u64 = u64::from_be_bytes(*b"mco:shut");
const KEY_BYTES: usize = 700;
const CACHED_MAX: usize = 16;

const LT: c_int = 1;
const LE: c_int = 2;
const EQ: c_int = 3;
const GE: c_int = 4;
const GT: c_int = 5;

/// `mco_cursor_t`.
#[repr(C)]
struct Place {
    mark: u64,
    class: &'static ClassName,
    /// None for a list.
    index: Option<&'static IndexName>,
    /// Empty at either end.
    object: Obj,
    /// Names an engine's cursor in the cache of the object's transaction.
    ticket: u64,
    /// `key` is filled only if this fits.
    key_length: usize,
    /// After a match, the length of its stem. After a search by place, the result's number.
    count: u32,
    /// The opcode of such a search, or 0. One by place has its area in `key`, then the result's.
    operation: u8,
    is_behind_last: bool,
    /// It walks one key of a hash index.
    only_equal: bool,
    key: [MaybeUninit<u8>; KEY_BYTES],
}

const _: () = assert!(size_of::<Place>() <= 800);

#[derive(Default)]
pub(super) struct Cursors {
    cached: Vec<(u64, Cursor<'static>)>,
    areas: Vec<Results>,
    tickets: u64,
    /// The first or last record of a list, with the transaction's `next_id` when it was that.
    ends: Vec<(bool, Handle, u64)>,
    key: Vec<u8>,
    pub(super) have_seen_new: bool,
}

impl Cursors {
    pub(super) fn clear(&mut self) {
        self.cached.clear();
        self.areas.clear();
        self.ends.clear();
    }

    /// Programs empty a list by deleting its first object again and again. A search from the very
    /// end would pass all deleted ones each time.
    fn end_of(&mut self, tx: Tx, class: &'static ClassDef, is_first: bool) -> Answer<Found> {
        let known = self.ends.iter().position(|end| (end.0, end.1.class) == (is_first, class.id));
        let known = known.map(|at| self.ends.swap_remove(at));
        // New records come behind the last one.
        let from = known.filter(|end| is_first || end.2 == tx.next_id()).map(|end| end.1);
        let found = match from.map(|end| tx.record(end)).transpose()?.flatten() {
            Some(record) => from.zip(Some(record)),
            None => tx.scan_step(class, from, is_first)?,
        };
        self.ends.extend(found.as_ref().map(|(end, _)| (is_first, *end, tx.next_id())));
        Ok(found)
    }
}

type Found = Option<(Handle, Record<'static>)>;

fn keys(tx: Tx, index: &IndexDef, record: &Record<'_>) -> impl Iterator<Item = Vec<u8>> + use<> {
    let mut keys = Vec::new();
    tx.dictionary().push_keys(index, record.view(), &mut keys);
    keys.into_iter().map(|key| key.bytes.to_vec())
}

fn nowhere() -> Failure {
    refused(E_CURSOR_INVALID, "the cursor is not positioned on an object")
        .advise("Move it or search again")
}

impl Place {
    unsafe fn start<'c>(
        to: *mut Place,
        class: &'static ClassName,
        index: Option<&'static IndexName>,
    ) -> Answer<&'c mut Place> {
        // SAFETY: the rules.
        let to =
            unsafe { to.cast::<MaybeUninit<Place>>().as_mut() }.ok_or_else(|| null("cursor"))?;
        Ok(to.write(Place {
            mark: OPEN,
            class,
            index,
            object: Obj::NONE,
            ticket: 0,
            key_length: 0,
            count: 0,
            operation: 0,
            is_behind_last: false,
            only_equal: false,
            key: [MaybeUninit::uninit(); KEY_BYTES],
        }))
    }

    unsafe fn given<'c>(cursor: *mut Place) -> Answer<&'c mut Place> {
        // SAFETY: the rules.
        match *unsafe { given(cursor.cast::<u64>(), "cursor") }? {
            // SAFETY: the mark says that `start` has filled it.
            OPEN => Ok(unsafe { &mut *cursor }),
            CLOSED => Err(refused(E_CURSOR_CLOSED, "the cursor is closed")),
            _ => Err(refused(E_INVALID_HANDLE, "the cursor was never opened")),
        }
    }

    fn expect_index(&self, name: &IndexName) -> Answer<()> {
        if self.index.is_some_and(|own| ptr::eq(own, name)) {
            return Ok(());
        }
        Err(refused(E_CURSOR_MISMATCH, "the cursor belongs to another index"))
    }

    fn is_of(&self, session: &Session) -> bool {
        self.object.session == session.shell.pointer() && self.object.stamp >= session.first
    }

    /// The record that it stands at, which may be gone.
    fn handle(&self, session: &mut Session, tx: Tx) -> Answer<Option<Handle>> {
        let class = session.catalog.class(tx, self.class)?.def.id;
        let handle = Handle { class, ..self.object.handle() };
        if handle.is_provisional() && !self.is_of(session) {
            let resolved = session.committed.as_ref().and_then(|last| last.resolve(handle));
            return resolved.map(Some).ok_or_else(nowhere);
        }
        Ok((!self.object.session.is_null()).then_some(handle))
    }

    fn current(&self, session: &mut Session, tx: Tx) -> Answer<(Handle, Record<'static>)> {
        let handle = self.handle(session, tx)?.ok_or_else(nowhere)?;
        Ok((handle, tx.record(handle)?.ok_or_else(nowhere)?))
    }

    /// The key under which it met its object. A long one is read from the record again.
    fn key(&self, session: &mut Session, tx: Tx, index: &'static IndexName) -> Answer<Vec<u8>> {
        let kept = self.key[..self.key_length.min(KEY_BYTES)].iter();
        // SAFETY: `keep` has written these bytes.
        let mut kept: Vec<u8> = kept.map(|byte| unsafe { byte.assume_init() }).collect();
        if self.key_length <= KEY_BYTES {
            if self.object.handle().is_provisional() && !self.is_of(session) {
                self.number_suffix(session, tx, index, &mut kept)?;
            }
            return Ok(kept);
        }
        let index = *session.catalog.index(tx, index)?;
        let fits = |key: &Vec<u8>| key.len() == self.key_length && key.starts_with(&kept);
        let all = keys(tx, index.def, &self.current(session, tx)?.1);
        let mut all = all.filter(|key| !index.is_by_element || fits(key));
        all.next().filter(|_| all.next().is_none()).ok_or_else(nowhere)
    }

    /// Puts the autoid that the commit gave to its object at the end of a key that ends with it.
    fn number_suffix(
        &self,
        session: &mut Session,
        tx: Tx,
        index: &'static IndexName,
        key: &mut [u8],
    ) -> Answer<()> {
        let index = session.catalog.index(tx, index)?.def;
        let class = session.catalog.class(tx, self.class)?.def;
        let handle = Handle { class: class.id, ..self.object.handle() };
        if tx.dictionary().key_suffix(index) == class.autoid
            && let Some(autoid) = session.committed.as_ref().and_then(|last| last.autoid(handle))
            && let Some(suffix) = key.last_chunk_mut()
        {
            *suffix = autoid.to_be_bytes();
        }
        Ok(())
    }

    fn keep(&mut self, key: &[u8]) {
        self.key_length = key.len();
        self.key.iter_mut().zip(key).for_each(|(to, byte)| *to = MaybeUninit::new(*byte));
    }

    #[inline(always)]
    fn show(&mut self, session: &mut Session, tx: Tx, found: &Found) -> Answer<()> {
        (self.object, self.ticket) = (Obj::NONE, 0);
        let Some((handle, record)) = found else { return Ok(()) };
        let class = session.catalog.class(tx, self.class)?;
        self.object = session.show(class, *handle, record.in_snapshot());
        session.work().cursors.have_seen_new |= handle.is_provisional();
        Ok(())
    }

    /// `cursor` stands at the found record, if it is given. True if one was found.
    fn arrive(
        &mut self,
        session: &mut Session,
        tx: Tx,
        found: Found,
        cursor: Option<Cursor<'static>>,
    ) -> Answer<bool> {
        self.show(session, tx, &found)?;
        let Some((_, record)) = found else { return Ok(false) };
        let Some(index) = self.index else { return Ok(true) };
        let (index, all) = (*session.catalog.index(tx, index)?, &mut session.work().cursors);
        all.key.clear();
        if !index.is_by_element {
            tx.dictionary().put_key(index.def, record.view(), &mut all.key);
        } else if let Some(key) = cursor.as_ref().and_then(Cursor::key_bytes) {
            all.key = key;
        } else if let Some(least) = keys(tx, index.def, &record).next() {
            all.key = least;
        }
        self.keep(&all.key);
        if let Some(cursor) = cursor {
            if all.cached.len() == CACHED_MAX {
                all.cached.remove(0);
            }
            all.tickets += 1;
            self.ticket = all.tickets;
            all.cached.push((self.ticket, cursor));
        }
        Ok(true)
    }

    fn step(&mut self, session: &mut Session, tx: Tx, is_forward: bool) -> Answer<bool> {
        let from = self.handle(session, tx)?;
        if from.is_none() && (self.is_behind_last == is_forward || self.only_equal) {
            return Ok(false);
        }
        self.is_behind_last = is_forward;
        match c_int::from(self.operation) {
            0 => {}
            EXACT..=PREFIX => self.operation = 0,
            _ => return self.step_in_area(session, tx, from, is_forward),
        }
        let index = match self.index {
            Some(it)
                if self.only_equal
                    || session.catalog.index(tx, it)?.def.kind == IndexKind::Tree =>
            {
                it
            }
            _ => {
                let class = session.catalog.class(tx, self.class)?.def;
                let found = match from {
                    Some(_) => tx.scan_step(class, from, is_forward)?,
                    None => session.work().cursors.end_of(tx, class, is_forward)?,
                };
                return self.arrive(session, tx, found, None);
            }
        };
        let (is_own, cached) = (self.is_of(session), &mut session.work().cursors.cached);
        let known = cached.iter().rposition(|(ticket, _)| is_own && *ticket == self.ticket);
        let mut cursor = match known {
            Some(at) => cached.remove(at).1,
            None => tx.cursor_of(&session.catalog.index(tx, index)?.lookup)?,
        };
        if let (None, Some(from)) = (known, from) {
            cursor = cursor.at_entry(&self.key(session, tx, index)?, from, self.only_equal);
        }
        let found = match (is_forward, from) {
            (true, _) => cursor.next(),
            (false, Some(_)) => cursor.prev(),
            (false, None) => cursor.last(),
        };
        self.arrive(session, tx, found, Some(cursor))
    }
}

unsafe fn step(t: Trans, cursor: *mut Place, is_forward: bool, restarts: bool) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let place = unsafe { Place::given(cursor) }?;
        t.with(|session, tx| {
            if restarts {
                (place.object, place.is_behind_last, place.only_equal) =
                    (Obj::NONE, !is_forward, false);
            }
            Ok(if place.step(session, tx, is_forward)? { S_OK } else { S_CURSOR_END })
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_first(t: Trans, cursor: *mut Place) -> c_int {
    // SAFETY: the rules.
    unsafe { step(t, cursor, true, true) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_last(t: Trans, cursor: *mut Place) -> c_int {
    // SAFETY: the rules.
    unsafe { step(t, cursor, false, true) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_next(t: Trans, cursor: *mut Place) -> c_int {
    // SAFETY: the rules.
    unsafe { step(t, cursor, true, false) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_prev(t: Trans, cursor: *mut Place) -> c_int {
    // SAFETY: the rules.
    unsafe { step(t, cursor, false, false) }
}

/// Opens a cursor at the first object, if there is one.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor(
    t: Trans,
    class: &'static ClassName,
    index: Option<&'static IndexName>,
    cursor: *mut Place,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let place = unsafe { Place::start(cursor, class, index) }?;
        t.with(|session, tx| place.step(session, tx, true).map(|_| S_OK))
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_check(t: Trans, cursor: *mut Place) -> c_int {
    call(|| {
        // SAFETY: the rules.
        t.with(|session, tx| unsafe { Place::given(cursor) }?.current(session, tx).map(|_| S_OK))
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cursor_close(_: Trans, cursor: *mut Place) -> c_int {
    call(|| {
        // SAFETY: the rules.
        unsafe { Place::given(cursor) }?.mark = CLOSED;
        Ok(S_OK)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_search(
    t: Trans,
    name: &'static IndexName,
    key: *const Key,
    parts: usize,
    cursor: *mut Place,
    operation: c_int,
) -> c_int {
    // SAFETY: the rules.
    let start = || unsafe { Place::start(cursor, name.of, Some(name)) };
    let search = |session: &mut Session, tx: Tx| {
        // SAFETY: the rules.
        let (index, key) =
            (*session.catalog.index(tx, name)?, unsafe { array(key, parts, "key") }?);
        let form = tx.dictionary().index_form(index.def);
        if form == IndexForm::Spatial {
            return start()?.search_area(session, tx, &index, key, operation);
        }
        let key = &Key::values(tx.dictionary(), index.def, key)?[..];
        let (all, is_hash) = (tx.cursor_of(&index.lookup)?, index.def.kind == IndexKind::Hash);
        let mut part = match (operation, is_hash) {
            (EQ, _) => all.prefix(key)?,
            (LT, false) => all.range(Unbounded, Excluded(key))?,
            (LE, false) => all.range(Unbounded, Included(key))?,
            (GE, false) => all.range(Included(key), Unbounded)?,
            (GT, false) => all.range(Excluded(key), Unbounded)?,
            (EXACT..=PREFIX, _) if form == IndexForm::Prefix => {
                return start()?.first_match(session, tx, &index, key, operation);
            }
            (NEXT_MATCH, _) if form == IndexForm::Prefix => {
                // SAFETY: the rules.
                return unsafe { Place::given(cursor) }?.next_match(session, tx, name);
            }
            _ => {
                return Err(Failure::value(
                    "a tree index supports only MCO_LT to MCO_GT, and a hash index only MCO_EQ",
                ));
            }
        };
        let (found, place) = (if operation < EQ { part.last() } else { part.first() }, start()?);
        (place.only_equal, place.is_behind_last) = (is_hash, operation >= EQ);
        let is_found = place.arrive(session, tx, found, None)?;
        if index.is_by_element {
            place.keep(&part.key_bytes().unwrap_or_default());
        }
        Ok(is_found)
    };
    call(|| t.with(|session, tx| Ok(if search(session, tx)? { S_OK } else { S_NOTFOUND })))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_compare(
    t: Trans,
    name: &'static IndexName,
    key: *const Key,
    parts: usize,
    cursor: *mut Place,
    order: *mut c_int,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (key, place, order) = unsafe {
            (array(key, parts, "key")?, Place::given(cursor)?, Out::new(order, "result")?)
        };
        place.expect_index(name)?;
        t.with(|session, tx| {
            let (schema, def) = (tx.dictionary(), session.catalog.index(tx, name)?.def);
            place.handle(session, tx)?.ok_or_else(nowhere)?;
            let given = schema.key_from_values(def, &Key::values(schema, def, key)?);
            let (own, given) = (place.key(session, tx, name)?, given.map_err(Failure::value)?);
            order.set(schema.split_key(def, &own).0.cmp(&given[..]) as c_int);
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_locate(
    t: Trans,
    name: &'static IndexName,
    cursor: *mut Place,
    handle: *const Obj,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        unsafe { given(handle, "handle") }.and_then(|object| {
            object.with(|session, _| {
                let tx = session.tx(t)?;
                let Some(handle) = session.work().drafts.record(tx, object.handle())? else {
                    return Ok(S_NOTFOUND);
                };
                let found = tx.record(handle)?.map(|record| (handle, record));
                let def = session.catalog.index(tx, name)?.def;
                if tx.dictionary().is_by_element(def)
                    && found.as_ref().is_some_and(|it| keys(tx, def, &it.1).next().is_none())
                {
                    return Ok(S_NOTFOUND);
                }
                // SAFETY: the rules.
                let place = unsafe { Place::start(cursor, name.of, Some(name)) }?;
                place.arrive(session, tx, found, None).map(|_| S_OK)
            })
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_from_cursor(
    t: Trans,
    class: &'static ClassName,
    cursor: *mut Place,
    handle: *mut Obj,
) -> c_int {
    let object = |place: &Place| {
        if !ptr::eq(place.class, class) {
            return Err(refused(E_CURSOR_MISMATCH, "the cursor belongs to another class"));
        }
        t.with(|session, tx| {
            if place.is_of(session) && place.object.stamp == session.shell.stamp() {
                return Ok(place.object);
            }
            let (class, (handle, record)) =
                (session.catalog.class(tx, class)?, place.current(session, tx)?);
            Ok(session.show(class, handle, record.in_snapshot()))
        })
    };
    // SAFETY: the rules.
    unsafe {
        giving(handle, |out| {
            out.set(object(Place::given(cursor)?)?);
            Ok(S_OK)
        })
    }
}
