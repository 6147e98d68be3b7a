//! A connection, and the transaction that lives inside of it.
//!
//! Lifetimes are erased here. A `'static` transaction, and all that is borrowed from it, is valid
//! until [`Con::leave`], and is kept only in [`Held`]. C's records and cursors carry the shell's
//! *stamp*, which advances at each begin, write and end. A stamp from `first` on is of the open
//! transaction, and the current stamp says that nothing was written since.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::ptr::NonNull;

use quorate::{
    Access, Committed, Connection, Dictionary, Error, Isolation, Savepoint, Transaction,
};

use crate::border::border;
use crate::catalog::Catalog;
use crate::commits::LastCommit;
use crate::cursors::Cursors;
use crate::database::Db;
use crate::fields::Loans;
use crate::objects::{Given, Object, Shell, create, object};
use crate::pointers::Out;
use crate::records::Scopes;
use crate::results::{Answer, Failure, QUORATE_NO_TRANSACTION, QUORATE_OK};
use crate::transactions::Receipt;
use crate::values::Converter;

pub(crate) type Tx = &'static Transaction<'static>;

/// A connection. It runs one transaction at a time, for one thread at a time.
pub struct Con {
    pub(crate) shell: &'static Shell,
    /// From `Box::into_raw`, because it is borrowed while the `Con` changes. A procedure has none.
    seat: Option<NonNull<Seat>>,
    tx: Option<Tx>,
    /// A caller further up the stack owns the transaction, and may be using the seat.
    is_lent: bool,
    /// The stamp at the begin of the open transaction; the greatest number if there is none.
    first: u64,
    pub(crate) scopes: Scopes,
    pub(crate) catalog: Catalog,
    held: Option<Box<Held>>,
    pub(crate) last_commit: LastCommit,
    /// The last commit that has inserted records, with the scopes of its handles.
    pub(crate) inserted: Option<(Committed, Scopes)>,
    /// That of its last call, or of the procedure that has it.
    pub(crate) reply: Vec<u8>,
}

struct Seat {
    connection: Connection,
    tx: MaybeUninit<Transaction<'static>>,
}

/// All that ends with the transaction. Short transactions need none of it.
#[derive(Default)]
pub(crate) struct Held {
    pub(crate) cursors: Cursors,
    pub(crate) loans: Loans,
    /// With their stamps, in order.
    pub(crate) savepoints: Vec<(u64, Savepoint)>,
    /// Why the transaction must not commit.
    pub(crate) spoiled: Option<Failure>,
}

impl Object for Con {
    const NAME: &'static str = "quorate_con";

    fn after_panic(&mut self, failure: &Failure) {
        self.spoil(failure);
    }
}

impl Con {
    /// Without a connection, it serves only [`Given::lend`], and for one database.
    pub(crate) fn create(connection: Option<Connection>) -> *mut Con {
        let seat = connection.map(|connection| Seat { connection, tx: MaybeUninit::uninit() });
        create(|shell| Con {
            shell,
            seat: seat.and_then(|seat| NonNull::new(Box::into_raw(Box::new(seat)))),
            tx: None,
            is_lent: false,
            first: u64::MAX,
            scopes: Scopes::default(),
            catalog: Catalog::default(),
            held: None,
            last_commit: LastCommit::Ended(Receipt::default()),
            inserted: None,
            reply: Vec::new(),
        })
    }

    #[inline]
    pub(crate) fn set_receipt(&mut self, receipt: Receipt) {
        self.last_commit = LastCommit::Ended(receipt);
    }

    #[inline(always)]
    pub(crate) fn tx(&self) -> Answer<Tx> {
        self.tx.ok_or_else(|| match self.seat {
            Some(_) => no_transaction("no transaction is open", "Call quorate_begin first"),
            None => no_transaction(
                "a record from a feed has no transaction",
                "Pass its handle to quorate_read in a transaction on your own connection",
            ),
        })
    }

    /// The transaction, for a write. From now on earlier records are read again by their handles.
    #[inline]
    pub(crate) fn writing(&self) -> Answer<Tx> {
        self.tx().inspect(|_| _ = self.shell.advance())
    }

    /// Refuses the stamp of a record or cursor whose transaction has ended.
    #[inline(always)]
    pub(crate) fn expect_stamp(&self, stamp: u64) -> Answer<()> {
        if stamp >= self.first {
            return Ok(());
        }
        let advice = "Keep the record's handle or key, and read it again";
        Err(no_transaction("the transaction of this record or cursor has ended", advice))
    }

    pub(crate) fn held(&mut self) -> &mut Held {
        debug_assert_ne!(self.first, u64::MAX, "the next transaction would get it");
        self.held.get_or_insert_default()
    }

    pub(crate) fn converter(&self) -> Converter<'static> {
        Converter { dictionary: self.catalog.dictionary(), scopes: self.scopes }
    }

    /// Keeps an open transaction from committing.
    pub(crate) fn spoil(&mut self, why: &Failure) {
        if self.tx.is_some() {
            let text = format!("rolled back after an earlier error: {}", why.message());
            self.held().spoiled.get_or_insert_with(|| Failure::new(why.code(), text));
        }
    }

    /// The connection itself, between transactions.
    #[inline(always)]
    pub(crate) fn idle(&mut self) -> Answer<&mut Connection> {
        // SAFETY: neither a transaction nor a lender borrows it.
        self.idle_seat().map(|seat| unsafe { &mut (*seat).connection })
    }

    #[inline(always)]
    fn idle_seat(&self) -> Answer<*mut Seat> {
        let seat = self.own_seat()?;
        match self.tx {
            None => Ok(seat),
            Some(_) => {
                Err(Failure::misuse("a transaction is open").advise("Commit or roll back first"))
            }
        }
    }

    #[inline(always)]
    fn own_seat(&self) -> Answer<*mut Seat> {
        let lent = || {
            Failure::misuse(
                "this call is not allowed in a transaction that the library begins and ends for \
                 you",
            )
        };
        self.seat.filter(|_| !self.is_lent).map(NonNull::as_ptr).ok_or_else(lent)
    }

    #[inline(always)]
    pub(crate) fn begin(
        &mut self,
        access: Access,
        isolation: Isolation,
        freshness: Option<quorate::Freshness>,
    ) -> Answer<()> {
        // SAFETY: nothing borrows an idle seat. It stays where it is until after `end`.
        let Seat { connection, tx } = unsafe { &mut *self.idle_seat()? };
        if let Some(confirmation) = connection.confirm(freshness) {
            confirmation.wait().map_err(|why| Error::from(why.into_begin_error()))?;
        }
        let begun = connection.begin_confirmed_into(access, isolation, |begun| tx.write(begun));
        self.enter(begun.map_err(Error::from)?);
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn enter(&mut self, tx: Tx) {
        self.catalog.follow(tx.dictionary());
        (self.tx, self.first, self.scopes) = (Some(tx), self.shell.advance(), Scopes::of(tx));
    }

    /// Makes records of these images readable without a transaction, until [`Con::leave`].
    pub(crate) fn enter_images(&mut self, dictionary: &'static Dictionary) {
        self.catalog.follow(dictionary);
        self.first = self.shell.advance();
    }

    /// Drops all that is borrowed from the transaction. Fails if that must not commit.
    #[inline(always)]
    pub(crate) fn leave(&mut self) -> Answer<()> {
        self.shell.advance();
        (self.tx, self.first) = (None, u64::MAX);
        self.held.take().map_or(Ok(()), Held::release)
    }

    /// True if the transaction has tried no write.
    #[inline(always)]
    pub(crate) fn is_unwritten(&self) -> bool {
        self.first == self.shell.stamp()
    }

    /// Passes the open transaction to `commit`, since returning it would copy it several times. A
    /// spoiled one is rolled back.
    #[inline(always)]
    pub(crate) fn end<R>(&mut self, commit: impl FnOnce(Transaction<'_>) -> R) -> Answer<R> {
        let seat = self.tx().and_then(|_| self.own_seat())?;
        let left = self.leave();
        // SAFETY: `begin` has written it, and nothing refers to it any more. It is taken once.
        let take = || unsafe { (*seat).tx.assume_init_read() };
        left.inspect_err(|_| drop(take()))?;
        Ok(commit(take()))
    }

    /// As `end(drop)`, without moving the transaction. The inner error says that
    /// it was spoiled.
    #[inline(always)]
    pub(crate) fn discard(&mut self) -> Answer<Answer<()>> {
        let seat = self.tx().and_then(|_| self.own_seat())?;
        let left = self.leave();
        // SAFETY: as in `end`.
        unsafe { (*seat).tx.assume_init_drop() };
        Ok(left)
    }

    #[inline(always)]
    pub(crate) fn roll_back(&mut self) -> Answer<()> {
        if self.tx.is_some() { self.discard().map(drop) } else { self.idle().map(drop) }
    }
}

impl Held {
    #[inline(never)]
    #[allow(clippy::boxed_local, reason = "it is dropped out of line")]
    fn release(self: Box<Self>) -> Answer<()> {
        self.spoiled.map_or(Ok(()), Err)
    }
}

impl Given<Con> {
    /// Lets `body` use the connection, while C may come back to the `Con`.
    pub(crate) fn with_connection<R>(&self, body: impl FnOnce(&mut Connection) -> R) -> Answer<R> {
        struct Return<'a>(&'a Given<Con>);
        impl Drop for Return<'_> {
            fn drop(&mut self) {
                // It fails only in a forked child, which cannot use the connection anyway.
                let _ = self.0.with(|con| Ok(std::mem::take(&mut con.is_lent)));
            }
        }
        let seat = self.with(|con| con.idle_seat().inspect(|_| con.is_lent = true))?;
        let _return = Return(self);
        // SAFETY: while it is lent, no other call uses or frees the seat.
        Ok(body(unsafe { &mut (*seat).connection }))
    }

    /// Shows `tx` as the open transaction during `callback`, which calls C and so does not unwind.
    /// Fails if the callback returns 0 but has spoiled the transaction.
    pub(crate) fn lend(&self, tx: &Transaction<'_>, callback: impl FnOnce() -> c_int) -> Answer {
        self.with(|con| {
            let cannot_begin = con.is_lent || con.seat.is_none();
            assert!(cannot_begin && con.tx.is_none(), "it may have its own transaction");
            // SAFETY: the connection leaves it below.
            con.enter(unsafe { std::mem::transmute::<&Transaction<'_>, Tx>(tx) });
            Ok(())
        })?;
        let result = callback();
        let left = self.with(|con| Ok(con.leave()))?;
        if result == QUORATE_OK { left.map(|()| result) } else { Ok(result) }
    }
}

/// Owns the connection through which a procedure or a feed shows its data. C cannot close it.
pub(crate) struct Seatless(*mut Con);

// SAFETY: a connection may move between threads.
unsafe impl Send for Seatless {}

impl Seatless {
    pub(crate) fn new() -> Seatless {
        Seatless(Con::create(None))
    }

    pub(crate) fn pointer(&self) -> *mut Con {
        self.0
    }

    pub(crate) fn given(&self) -> Given<Con> {
        // SAFETY: it is from `create`.
        unsafe { object(self.0) }.expect("it is not null")
    }
}

impl Drop for Seatless {
    fn drop(&mut self) {
        let _ = self.given().with(Con::leave); // it commits nothing
        let _ = self.given().close();
    }
}

impl Drop for Con {
    fn drop(&mut self) {
        debug_assert!(self.tx.is_none(), "ending it now would touch a shell that is given back");
        // SAFETY: it is from `Box::into_raw`, and nothing borrows it.
        drop(self.seat.map(|seat| unsafe { Box::from_raw(seat.as_ptr()) }));
    }
}

#[cold]
fn no_transaction(what: &str, advice: &str) -> Failure {
    Failure::new(QUORATE_NO_TRANSACTION, format!("{what}; nothing was changed. {advice}"))
}

/// Makes a connection. Each thread needs its own, and should keep it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_connect(db: *mut Db, con: *mut *mut Con) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (db, con) = unsafe { (object(db), Out::new(con, "con")?) };
        con.set(std::ptr::null_mut());
        con.set(Con::create(Some(db?.shared()?.database.connect().map_err(Error::from)?)));
        Ok(QUORATE_OK)
    })
}

/// Closes a connection, and rolls its open transaction back.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_disconnect(con: *mut Con) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let con = unsafe { object(con) }?;
        con.with(Con::roll_back)?;
        con.close().map(|_| QUORATE_OK)
    })
}
