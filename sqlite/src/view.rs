//! The snapshot from which one connection reads a file.
//!
//! It is paused between SQLite's calls, so a forgotten cursor cannot fill the database's memory.
#![allow(clippy::mem_forget)] // inside of `self_cell!`

use std::sync::Arc;

use quorate::forks::locks::Mutex;
use quorate::{Access, CommitError, Connection, Database, Isolation, Transaction};
use self_cell::{MutBorrow, self_cell};

use crate::Error;
use crate::classes::{Head, Indexes};

self_cell!(
    struct Pin {
        owner: MutBorrow<Connection>,
        #[covariant]
        dependent: Transaction,
    }
);

pub(crate) struct View {
    /// Shared with the other files that the transaction reads.
    pin: Option<Arc<Mutex<Pin>>>,
    /// The connection, while no snapshot is pinned.
    spare: Option<Connection>,
    pub(crate) indexes: Indexes,
    /// The address of the dictionary in which the indexes were found. The engine frees none.
    dictionary: usize,
    /// Of the last pinned state. It changes whenever history may have gone back.
    pub(crate) lineage: u64,
}

impl View {
    pub(crate) fn new(database: &Database) -> Result<View, Error> {
        let mut connection = database.connect_internal()?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        let (indexes, dictionary) = (Indexes::of(&tx)?, address(&tx));
        drop(tx);
        Ok(View { pin: None, spare: Some(connection), indexes, dictionary, lineage: 0 })
    }

    /// Pins the newest state of this node, and returns the file's record there.
    pub(crate) fn pin(&mut self, database: &Database, name: &str) -> Result<Head, Error> {
        self.unpin();
        let connection = self.spare.take().map_or_else(|| database.connect_internal(), Ok)?;
        let pin = Pin::try_new(MutBorrow::new(connection), |connection| {
            connection.borrow_mut().begin(Access::ReadOnly, Isolation::Snapshot)
        })?;
        let tx = pin.borrow_dependent();
        self.lineage = tx.lineage();
        if address(tx) != self.dictionary {
            (self.indexes, self.dictionary) = (Indexes::of(tx)?, address(tx));
        }
        self.pin = Some(Arc::new(Mutex::new(pin)));
        self.head(name)
    }

    /// The record of any file in the snapshot.
    pub(crate) fn head(&mut self, name: &str) -> Result<Head, Error> {
        Ok(self.with(|indexes, tx| indexes.head(tx, name))?)
    }

    /// A second view of the same snapshot.
    pub(crate) fn twin(&self) -> View {
        View { pin: self.pin.clone(), spare: None, ..*self }
    }

    /// Moves to the snapshot of another view.
    pub(crate) fn share(&mut self, other: &View) {
        self.unpin();
        self.pin.clone_from(&other.pin);
        self.indexes = other.indexes;
        self.dictionary = other.dictionary;
        self.lineage = other.lineage;
    }

    pub(crate) fn unpin(&mut self) {
        if let Some(pin) = self.pin.take().and_then(Arc::into_inner) {
            self.spare = Some(pin.into_inner().into_owner().into_inner());
        }
    }

    /// Reads the snapshot; `SnapshotEnded` if there is none.
    pub(crate) fn with<R>(
        &mut self,
        read: impl FnOnce(&Indexes, &Transaction<'_>) -> Result<R, quorate::Error>,
    ) -> Result<R, quorate::Error> {
        self.pin.as_ref().ok_or(CommitError::SnapshotEnded)?.lock().with_dependent_mut(|_, tx| {
            tx.resume()?;
            let result = read(&self.indexes, tx);
            tx.pause();
            result
        })
    }
}

fn address(tx: &Transaction<'_>) -> usize {
    std::ptr::from_ref(tx.dictionary()).addr()
}
