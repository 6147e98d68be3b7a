//! A connection, the transaction inside of it, and the handles of both and of objects.
//!
//! Lifetimes and stamps work as in [`crate::connection`]; all that borrows the transaction is in
//! [`Work`].

use std::mem::MaybeUninit;
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use quorate::schema::{ClassDef, ClassId};
use quorate::{Access, Committed, Connection, Error, Handle, Isolation, Transaction};

use super::catalog::{Catalog, Class};
use super::codes::{E_ACCESS, E_TRANSACT, refused};
use super::cursors::Cursors;
use super::drafts::Drafts;
use super::events::Waits;
use super::instances::Instance;
use super::reads::Reader;
use super::transactions::REPEATABLE_READ;
use crate::connection::Tx;
use crate::objects::{Object, Shell, create, object};
use crate::results::{Answer, Failure, QUORATE_NO_TRANSACTION};

/// The bits of a shell's address that are always 0.
const COUNT_BITS: usize = align_of::<Shell>() - 1;

pub(super) struct Session {
    pub(super) shell: &'static Shell,
    pub(super) instance: Arc<Instance>,
    /// From `Box::leak`, because it is borrowed while the session changes.
    seat: NonNull<Seat>,
    /// The opening of the instance that the connection belongs to.
    opening: u64,
    /// The connection is to the copy of a detached node.
    pub(super) is_on_copy: bool,
    tx: Option<Tx>,
    /// The stamp at the begin of the open transaction; the greatest number if there is none.
    pub(super) first: u64,
    count: usize,
    /// The `MCO_TRANS_TYPE` of the open transaction.
    pub(super) kind: i32,
    pub(super) holds_write_lock: bool,
    /// The number of event handlers that are running inside of each other.
    pub(super) handlers: u32,
    pub(super) catalog: Catalog,
    pub(super) work: Option<Box<Work>>,
    /// The emptied work of an earlier transaction, for its memory.
    spare: Option<Box<Work>>,
    /// The level that `MCO_DEFAULT_ISOLATION_LEVEL` stands for.
    pub(super) level: i32,
    /// The last commit that a cursor may have seen new objects of.
    pub(super) committed: Option<Committed>,
    /// The last transaction whose commit failed. Programs often roll that back, too.
    pub(super) failed: Option<Trans>,
    pub(super) waits: Waits,
}

struct Seat {
    connection: Option<Connection>,
    tx: MaybeUninit<Transaction<'static>>,
}

/// All that ends with the transaction. Finding objects and reading their fields needs none of it.
#[derive(Default)]
pub(super) struct Work {
    pub(super) drafts: Drafts,
    pub(super) reader: Reader,
    pub(super) cursors: Cursors,
    /// Why the transaction must not commit.
    pub(super) spoiled: Option<Failure>,
}

/// `mco_trans_h`: the session's address, with its count of transactions in the lowest bits.
#[derive(Clone, Copy, PartialEq)]
#[repr(transparent)]
pub(super) struct Trans(pub(super) *mut Session);

/// `quorate_mco_object`. That of a new object has no `creation`, and its draft's number as `id`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(super) struct Obj {
    pub(super) session: *mut Session,
    pub(super) stamp: u64,
    pub(super) bytes: *const u8,
    pub(super) id: u64,
    pub(super) creation: u64,
    pub(super) class: u32,
    pub(super) has_layout: u32,
}

impl Object for Session {
    const NAME: &'static str = "mco_db_h or mco_trans_h";

    fn after_panic(&mut self, failure: &Failure) {
        self.spoil(failure);
    }
}

impl Session {
    pub(super) fn create(instance: &Arc<Instance>) -> Answer<*mut Session> {
        let opening = instance.opening.load(Acquire);
        let database = instance.database()?;
        let connection = Some(database.connect().map_err(Error::from)?);
        let seat = Box::leak(Box::new(Seat { connection, tx: MaybeUninit::uninit() })).into();
        Ok(create(|shell| Session {
            shell,
            instance: Arc::clone(instance),
            seat,
            opening,
            is_on_copy: instance.is_copy(&database),
            tx: None,
            first: u64::MAX,
            count: 0,
            kind: 0,
            holds_write_lock: false,
            handlers: 0,
            catalog: Catalog::default(),
            work: None,
            spare: None,
            level: REPEATABLE_READ,
            committed: None,
            failed: None,
            waits: Waits::new(&instance.events),
        }))
    }

    #[inline(always)]
    pub(super) fn expect_idle(&self) -> Answer<()> {
        let text = "this connection has an open transaction";
        self.tx
            .map_or(Ok(()), |_| Err(refused(E_TRANSACT, text).advise("Commit or roll back first")))
    }

    /// Lets go of the database. The next transaction connects again.
    #[cold]
    pub(super) fn release(&mut self) -> Answer<()> {
        self.expect_idle()?;
        (self.catalog, self.opening) = (Catalog::default(), u64::MAX);
        // SAFETY: nothing borrows an idle seat.
        unsafe { self.seat.as_mut() }.connection = None;
        Ok(())
    }

    #[cold]
    fn reconnect(&mut self) -> Answer<()> {
        self.release()?;
        let opening = self.instance.opening.load(Acquire);
        let database = self.instance.database()?;
        let connection = database.connect().map_err(Error::from)?;
        // SAFETY: nothing borrows an idle seat.
        unsafe { self.seat.as_mut() }.connection = Some(connection);
        self.opening = opening;
        self.is_on_copy = self.instance.is_copy(&database);
        Ok(())
    }

    /// True if the instance has another database than this connection.
    #[inline(always)]
    pub(super) fn is_outdated(&self) -> bool {
        self.opening != self.instance.opening.load(Acquire)
    }

    #[inline(always)]
    pub(super) fn begin(&mut self, access: Access, isolation: Isolation) -> Answer<Trans> {
        self.expect_idle()?;
        if self.is_outdated() {
            self.reconnect()?;
        }
        if access == Access::ReadWrite {
            self.holds_write_lock = self.instance.write_lock.take()?;
        }
        // SAFETY: nothing borrows an idle seat, and it outlives the transaction.
        let Seat { connection, tx } = unsafe { self.seat.as_mut() };
        let tx: Tx = match connection.as_mut().expect("it is connected").begin(access, isolation) {
            Ok(begun) => tx.write(begun),
            Err(error) => {
                self.pass_write_lock();
                return Err(Error::from(error).into());
            }
        };
        self.catalog.follow(tx.dictionary());
        (self.tx, self.first) = (Some(tx), self.shell.advance());
        self.count = self.count.wrapping_add(1);
        Ok(self.trans())
    }

    #[inline(always)]
    pub(super) fn trans(&self) -> Trans {
        Trans(self.shell.pointer::<Session>().map_addr(|at| at | self.count & COUNT_BITS))
    }

    #[inline(always)]
    pub(super) fn tx(&self, t: Trans) -> Answer<Tx> {
        self.tx.filter(|_| t == self.trans()).ok_or_else(ended)
    }

    /// Ends the open transaction without a trace, if there is one.
    #[inline(always)]
    pub(super) fn discard(&mut self) {
        if self.leave() {
            // SAFETY: `begin` has written it, and nothing refers to it any more.
            unsafe { (*self.seat.as_ptr()).tx.assume_init_drop() };
        }
        self.pass_write_lock();
    }

    /// Takes the open transaction out for its commit. The caller passes the write lock on.
    pub(super) fn end(&mut self) -> Transaction<'_> {
        assert!(self.leave(), "no transaction is open");
        // SAFETY: as in `discard`.
        unsafe { (*self.seat.as_ptr()).tx.assume_init_read() }
    }

    /// Lets an open transaction that only reads write too, if the engine can.
    pub(super) fn upgrade(&mut self) -> bool {
        assert!(self.tx.is_some(), "no transaction is open");
        if let Some(work) = &mut self.work {
            work.cursors.clear();
        }
        // SAFETY: it is open, and only cursors point at it.
        let tx = unsafe { (*self.seat.as_ptr()).tx.assume_init_mut() };
        let is_upgraded = tx.upgrade();
        self.tx = Some(tx);
        is_upgraded
    }

    #[inline(always)]
    fn leave(&mut self) -> bool {
        self.shell.advance();
        self.first = u64::MAX;
        if let Some(work) = self.work.take() {
            self.recycle(work);
        }
        self.tx.take().is_some()
    }

    #[inline(never)]
    fn recycle(&mut self, mut work: Box<Work>) {
        let Work { drafts, reader, cursors, spoiled } = &mut *work;
        drafts.clear();
        cursors.clear();
        (*reader, cursors.have_seen_new, *spoiled) = Default::default();
        self.spare = Some(work);
    }

    #[inline(always)]
    pub(super) fn pass_write_lock(&mut self) {
        if std::mem::take(&mut self.holds_write_lock) {
            self.instance.write_lock.pass();
        }
    }

    #[inline]
    pub(super) fn work(&mut self) -> &mut Work {
        self.work.get_or_insert_with(|| self.spare.take().unwrap_or_default())
    }

    /// Comes before each write. From now on earlier handles do not read in place.
    #[inline]
    pub(super) fn writing(&mut self, tx: Tx) -> Answer<&mut Work> {
        if tx.access() == Access::ReadOnly {
            return Err(refused(E_ACCESS, "the transaction is read-only")
                .advise("Call mco_trans_upgrade first"));
        }
        self.expect_sound()?;
        self.shell.advance();
        Ok(self.work())
    }

    #[inline]
    pub(super) fn expect_sound(&self) -> Answer<()> {
        let text = "the transaction can only be rolled back, after an earlier error";
        match self.work.as_ref().and_then(|work| work.spoiled.as_ref()) {
            Some(why) => Err(Failure::new(E_TRANSACT, format_args!("{text}: {}", why.message()))),
            None => Ok(()),
        }
    }

    pub(super) fn spoil(&mut self, why: &Failure) {
        if self.tx.is_some() {
            self.work().spoiled.get_or_insert_with(|| why.clone());
        }
    }

    /// The handle of a record. `image` is its image in the snapshot.
    #[inline(always)]
    pub(super) fn show(&self, class: Class, handle: Handle, image: Option<&[u8]>) -> Obj {
        let has_draft = || self.work.as_ref().is_some_and(|work| work.drafts.of(handle).is_some());
        let image = image.filter(|_| class.has_layout && !has_draft());
        Obj {
            session: self.shell.pointer(),
            stamp: self.shell.stamp(),
            bytes: image.map_or(ptr::null(), <[u8]>::as_ptr),
            id: handle.id,
            creation: handle.creation,
            class: handle.class.0,
            has_layout: class.has_layout.into(),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        debug_assert!(self.tx.is_none(), "ending it now would touch a shell that is given back");
        // SAFETY: it is from `Box::leak`, and nothing borrows it.
        drop(unsafe { Box::from_raw(self.seat.as_ptr()) });
    }
}

impl Trans {
    #[inline(always)]
    pub(super) fn session<R>(self, body: impl FnOnce(&mut Session) -> Answer<R>) -> Answer<R> {
        // SAFETY: it came from C, under the rules.
        unsafe { object(self.0.map_addr(|at| at & !COUNT_BITS)) }?.with(body)
    }

    #[inline(always)]
    pub(super) fn with<R>(self, body: impl FnOnce(&mut Session, Tx) -> Answer<R>) -> Answer<R> {
        self.session(|session| body(session, session.tx(self)?))
    }
}

impl Obj {
    pub(super) const NONE: Obj = Obj {
        session: ptr::null_mut(),
        stamp: 0,
        bytes: ptr::null(),
        id: 0,
        creation: 0,
        class: 0,
        has_layout: 0,
    };

    #[inline(always)]
    pub(super) fn with<R>(&self, body: impl FnOnce(&mut Session, Tx) -> Answer<R>) -> Answer<R> {
        if self.session.is_null() {
            return Err(Failure::misuse(
                "the handle is empty, for example because a search found nothing",
            ));
        }
        Trans(self.session).session(|session| {
            body(session, session.tx.filter(|_| self.stamp >= session.first).ok_or_else(ended)?)
        })
    }

    pub(super) fn handle(&self) -> Handle {
        Handle { class: ClassId(self.class), id: self.id, creation: self.creation }
    }

    pub(super) fn class(&self, tx: Tx) -> &'static ClassDef {
        &tx.dictionary().classes()[self.class as usize]
    }
}

#[cold]
fn ended() -> Failure {
    refused(QUORATE_NO_TRANSACTION, "the transaction of this handle has ended")
}
