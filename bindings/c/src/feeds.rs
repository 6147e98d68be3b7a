//! Change feeds. A feed lends its records through a connection of its own, which has no seat.

#![allow(clippy::mem_forget, reason = "`self_cell` disarms a guard of its own this way")]

use std::ffi::{c_char, c_int};
use std::task::{Context, Poll};
use std::{mem, ptr};

use quorate::{
    Access, Error, Event, EventKind, Interest, Isolation, Lagged, Record, Subscription, Transaction,
};

use crate::border::border;
use crate::catalog::Catalog;
use crate::commits::timeout;
use crate::connection::{Con, Seatless, Tx};
use crate::database::Db;
use crate::objects::{Object, create, making, object};
use crate::pointers::{Out, array, expect_flags, string};
use crate::readiness::Readiness;
use crate::records::{CRecord, Scopes};
use crate::results::{Answer, QUORATE_END, QUORATE_LAGGED, QUORATE_OK, QUORATE_PENDING};

/// The kind of a change, and a flag of `quorate_subscribe`: a record is new.
pub const QUORATE_INSERTED: u32 = 1;
/// A record was written again.
pub const QUORATE_UPDATED: u32 = 2;
/// A record was deleted.
pub const QUORATE_DELETED: u32 = 4;
/// The feed begins with `QUORATE_LAGGED`, so that the same code reads the first state.
pub const QUORATE_STATE_FIRST: u32 = 8;

/// One transaction's change of one record. All of it is valid until the next `quorate_feed_next`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Change {
    kind: u32,
    /// Not 0 if the feed has no further change of this transaction.
    is_last: u32,
    /// The log index of the transaction, or of `state`.
    index: u64,
    class_name: *const c_char,
    /// Empty for a new record.
    before: CRecord,
    /// Empty for a deleted record.
    after: CRecord,
    /// After `QUORATE_LAGGED`: an open transaction that reads. The next change is the first that it
    /// does not show.
    state: *mut Con,
}

/// The changes of a database, in the order of their commits.
pub struct Feed {
    /// It borrows from the next two, so it ends first.
    con: Seatless,
    /// It stays until the next one, so that no other dictionary gets the address of its own.
    event: Option<Event>,
    state: Option<State>,
    class_name: Vec<u8>,
    subscription: Subscription,
    bell: Option<Readiness>,
    /// The bell is silent, and the subscription will ring it.
    is_armed: bool,
    is_expiry: bool,
}

self_cell::self_cell! {
    struct State {
        owner: Lagged,
        #[not_covariant]
        dependent: Transaction,
    }
}

impl Object for Feed {
    const NAME: &'static str = "quorate_feed";
}

impl Change {
    fn none() -> Change {
        let (before, after, state) = (CRecord::none(), CRecord::none(), ptr::null_mut());
        Change { kind: 0, is_last: 0, index: 0, class_name: c"".as_ptr(), before, after, state }
    }
}

impl Feed {
    fn take(&mut self, timeout_ms: c_int) -> Poll<Option<Result<Event, Lagged>>> {
        let next = match self.subscription.try_next() {
            None if timeout_ms != 0 => self.subscription.next_timeout(timeout(timeout_ms)),
            next => next,
        };
        let is_ready = next.is_some() || self.subscription.is_ended();
        let mut polled = if is_ready { Poll::Ready(next) } else { Poll::Pending };
        if let Some(bell) = &self.bell {
            if !is_ready {
                bell.clear();
                self.is_armed = true;
                polled = self.subscription.poll_next(&mut Context::from_waker(bell.waker()));
            }
            if polled.is_ready() && mem::take(&mut self.is_armed) {
                bell.waker().wake_by_ref();
            }
        }
        polled
    }

    fn next(&mut self, con: &mut Con, timeout_ms: c_int) -> (c_int, Change) {
        let _ = con.leave(); // it commits nothing
        self.is_expiry = false;
        if self.state.take().is_some() {
            con.catalog = Catalog::default();
        }
        match self.take(timeout_ms) {
            Poll::Pending => (QUORATE_PENDING, Change::none()),
            Poll::Ready(None) => (QUORATE_END, Change::none()),
            Poll::Ready(Some(Ok(event))) => (QUORATE_OK, self.show(con, event)),
            Poll::Ready(Some(Err(lagged))) => {
                let state = self.state.insert(State::new(lagged, Lagged::resynchronise));
                // SAFETY: it is on the heap, and the connection leaves it before it ends.
                let tx: Tx = state.with_dependent(|_, tx| unsafe { &*ptr::from_ref(tx).cast() });
                con.enter(tx);
                let (index, state) = (tx.snapshot().0, self.con.pointer());
                (QUORATE_LAGGED, Change { index, state, ..Change::none() })
            }
        }
    }

    fn show(&mut self, con: &mut Con, event: Event) -> Change {
        // SAFETY: the event has it on the heap, and is kept for as long as the catalog follows it.
        con.enter_images(unsafe { &*ptr::from_ref(event.record().view().dictionary()) });
        let event = self.event.insert(event);
        self.is_expiry = event.is_expiry();
        let layout = con.catalog.layout(event.class());
        let mut show = |it: Record<'_>| con.record(event.handle(), Some(it.view().image()), layout);
        self.class_name.clear();
        self.class_name.extend(event.class().name.bytes().chain([0]));
        Change {
            kind: match event.kind() {
                EventKind::Inserted => QUORATE_INSERTED,
                EventKind::Updated => QUORATE_UPDATED,
                EventKind::Deleted => QUORATE_DELETED,
            },
            is_last: event.is_last().into(),
            index: event.index().0,
            class_name: self.class_name.as_ptr().cast(),
            before: event.before().map_or_else(CRecord::none, &mut show),
            after: event.after().map_or_else(CRecord::none, &mut show),
            state: ptr::null_mut(),
        }
    }
}

fn interest(classes: &[&str], flags: u32, max_bytes: usize) -> Answer<Interest> {
    expect_flags(
        flags,
        QUORATE_INSERTED | QUORATE_UPDATED | QUORATE_DELETED | QUORATE_STATE_FIRST,
    )?;
    let with =
        |it, flag, add: fn(Interest) -> Interest| if flags & flag == 0u32 { it } else { add(it) };
    let kinds = |it| {
        let it = with(it, QUORATE_INSERTED, Interest::inserts);
        with(with(it, QUORATE_UPDATED, Interest::updates), QUORATE_DELETED, Interest::deletes)
    };
    let all = classes.iter().map(|name| kinds(Interest::class(name))).reduce(Interest::and);
    let all = all.unwrap_or_else(|| kinds(Interest::all_classes()));
    let all = with(all, QUORATE_STATE_FIRST, Interest::snapshot_first);
    Ok(if max_bytes == 0 { all } else { all.max_bytes(max_bytes).max_events(max_bytes) })
}

/// Follows the later changes of `count` classes, or of all for 0, from whichever node. Without a
/// kind in `flags` it has all kinds. Unread changes may take `max_bytes`; 0 is the default.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_subscribe(
    db: *mut Db,
    classes: *const *const c_char,
    count: usize,
    flags: u32,
    max_bytes: usize,
    feed: *mut *mut Feed,
) -> c_int {
    let subscribe = |db: &Db, classes: Vec<&str>| {
        let subscription = db.database.subscribe(interest(&classes, flags, max_bytes)?)?;
        let (con, (event, state, class_name, bell)) = (Seatless::new(), Default::default());
        // If a worker's owner returns with other data, the feed lags, and that renews the scopes.
        let mut connection = db.database.connect_internal().map_err(Error::from)?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot);
        let scopes = Scopes::of(&tx.map_err(Error::from)?);
        con.given().with(|con| Ok(mem::replace(&mut con.scopes, scopes)))?;
        Ok(create(|_| Feed {
            con,
            event,
            state,
            class_name,
            subscription,
            bell,
            is_armed: false,
            is_expiry: false,
        }))
    };
    // SAFETY: the rules.
    unsafe {
        making(feed, || {
            let names =
                array(classes, count, "classes")?.iter().map(|name| string(*name, "classes"));
            subscribe(&*object(db)?.shared()?, names.collect::<Answer<_>>()?)
        })
    }
}

/// Gives the next change, or `QUORATE_PENDING` after `timeout_ms`; -1 waits without a limit.
/// `QUORATE_LAGGED` follows an overflow, a state transfer or a change of the schema: read the data
/// again through `state`. `QUORATE_END` follows the last change of a closed database.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_feed_next(
    feed: *mut Feed,
    timeout_ms: c_int,
    change: *mut Change,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (feed, change) = unsafe { (object(feed), Out::new(change, "change")?) };
        change.set(Change::none());
        let (result, next) =
            feed?.with(|feed| feed.con.given().with(|con| Ok(feed.next(con, timeout_ms))))?;
        change.set(next);
        Ok(result)
    })
}

/// Gives 1 if the last `quorate_feed_next` gave the delete of a record that had expired, else 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_feed_is_expiry(feed: *mut Feed, is_expiry: *mut c_int) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (feed, is_expiry) = unsafe { (object(feed), Out::new(is_expiry, "is_expiry")?) };
        is_expiry.set(0);
        is_expiry.set(feed?.with(|feed| Ok(feed.is_expiry))?.into());
        Ok(QUORATE_OK)
    })
}

/// Gives a descriptor for `poll` or `epoll`. When it is readable, call `quorate_feed_next` until
/// `QUORATE_PENDING`. Do not read or close it, and stop watching it before `quorate_feed_close`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_feed_fd(feed: *mut Feed, fd: *mut c_int) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (feed, fd) = unsafe { (object(feed), Out::new(fd, "fd")?) };
        fd.set(-1);
        feed?.with(|feed| {
            let bell = feed.bell.take().map_or_else(|| Readiness::new("the feed"), Ok)?;
            fd.set(feed.bell.insert(bell).fd());
            Ok(QUORATE_OK)
        })
    })
}

/// Closes a feed, before or after its database.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_feed_close(feed: *mut Feed) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { object(feed) }?.close().map(|_| QUORATE_OK))
}
