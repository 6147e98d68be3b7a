//! A transaction together with the connection it runs on.

use quorate::{CommitError, Transaction};
use quorate_sql::ConnectionCell;

/// See the module.
pub(crate) enum Running {
    Pooled(ConnectionCell),
    Adopted(Box<Adopted>),
}

/// A transaction that SQL began on a connection of its own.
pub(crate) struct Adopted {
    pub(crate) own: ConnectionCell,
    /// The database's connection, which counts for it.
    pub(crate) token: Option<ConnectionCell>,
}

impl Running {
    /// The transaction is there until `work` takes it for its commit.
    #[inline(always)]
    pub(crate) fn with<R>(&mut self, work: impl FnOnce(&mut Option<Transaction<'_>>) -> R) -> R {
        match self {
            Running::Pooled(cell) => cell.with_transaction(work),
            Running::Adopted(adopted) => adopted.own.with_transaction(work),
        }
    }

    /// Runs `work` in the paused transaction, and pauses it again.
    #[inline(always)]
    pub(crate) fn resumed<R>(
        &mut self,
        work: impl FnOnce(&Transaction<'_>) -> R,
    ) -> Result<R, CommitError> {
        /// Pauses after the result is written, which then need not be copied.
        struct Pause<'a, 'c>(&'a mut Transaction<'c>);
        impl Drop for Pause<'_, '_> {
            #[inline]
            fn drop(&mut self) {
                self.0.pause();
            }
        }
        self.with(|tx| {
            let tx = Pause(tx.as_mut().expect("it runs"));
            tx.0.resume()?;
            Ok(work(tx.0))
        })
    }

    /// Rolls back unless the transaction was taken, and returns the connection for the pool.
    #[inline]
    pub(crate) fn end(self) -> ConnectionCell {
        match self {
            Running::Pooled(mut cell) => {
                cell.end();
                cell
            }
            Running::Adopted(adopted) => {
                let Adopted { mut own, token } = *adopted;
                own.end();
                token.unwrap_or(own)
            }
        }
    }
}
