//! A connection together with its open transaction, for a session or a driver that owns both. It
//! is no public interface.
#![allow(unsafe_code)] // the transaction borrows the connection beside it

use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

use quorate::{Access, BeginError, Connection, Isolation, Transaction};

/// A connection, with room for the transaction that borrows it. Both are hundreds of bytes long,
/// and `self_cell` would allocate for each transaction and move them in and out.
///
/// Invariant: nothing else reaches the connection while there is a transaction.
pub struct ConnectionCell(NonNull<Joined>);

struct Joined {
    /// Its real lifetime is that of its borrow of `connection`.
    transaction: Option<Transaction<'static>>,
    connection: Connection,
}

// SAFETY: it owns its `Joined`, as a box would.
unsafe impl Send for ConnectionCell where Joined: Send {}

impl ConnectionCell {
    /// Takes the connection in.
    pub fn new(connection: Connection) -> Self {
        Self(Box::leak(Box::new(Joined { transaction: None, connection })).into())
    }

    /// The caller has made sure that the data is fresh enough.
    #[inline]
    pub fn begin(&mut self, access: Access, isolation: Isolation) -> Result<(), BeginError> {
        let joined = self.idle();
        // SAFETY: nothing borrows the connection, which stays in place until after `end`. The
        // write overwrites a `None`.
        unsafe {
            let place = move |begun| (&raw mut (*joined).transaction).write(Some(begun));
            (*joined).connection.begin_confirmed_into(access, isolation, place)
        }
    }

    /// The transaction, if one is open.
    #[inline(always)]
    pub fn transaction(&self) -> Option<&Transaction<'_>> {
        // SAFETY: only a caller with `&mut self` changes this field. A transaction is covariant in
        // its lifetime, which becomes that of the borrow.
        unsafe { (*self.0.as_ptr()).transaction.as_ref() }
    }

    /// Lends the transaction's place, so that `work` can take it for its commit.
    #[inline(always)]
    pub fn with_transaction<R>(
        &mut self,
        work: impl FnOnce(&mut Option<Transaction<'_>>) -> R,
    ) -> R {
        // SAFETY: `work` must accept any lifetime, so it can neither keep the transaction nor
        // exchange it with that of another cell.
        work(unsafe { &mut (*self.0.as_ptr()).transaction })
    }

    /// Drops the transaction, if there is one.
    #[inline]
    pub fn end(&mut self) {
        self.with_transaction(|transaction| *transaction = None);
    }

    #[inline]
    fn idle(&self) -> *mut Joined {
        assert!(self.transaction().is_none(), "a transaction borrows the connection");
        self.0.as_ptr()
    }
}

impl Deref for ConnectionCell {
    type Target = Connection;

    #[inline]
    fn deref(&self) -> &Connection {
        // SAFETY: no transaction borrows it, and none can begin while `self` is borrowed.
        unsafe { &(*self.idle()).connection }
    }
}

impl DerefMut for ConnectionCell {
    fn deref_mut(&mut self) -> &mut Connection {
        // SAFETY: as in `deref`.
        unsafe { &mut (*self.idle()).connection }
    }
}

impl Drop for ConnectionCell {
    fn drop(&mut self) {
        self.end();
        // SAFETY: it is from `Box::leak`, and nothing borrows it any more.
        drop(unsafe { Box::from_raw(self.0.as_ptr()) });
    }
}

impl std::fmt::Debug for ConnectionCell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectionCell").field("transaction", &self.transaction()).finish()
    }
}
