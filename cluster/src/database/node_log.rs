//! The commits in the log of a stopped node, for undoing a wrong one: listed, or saved up to a log
//! index. Nothing in its directory is changed.
//!
//! The end of a log can be *unconfirmed*: the node had stored it, but had not recorded that a
//! quorum has it. After a crash that end holds acknowledged commits, so it is never left out in
//! silence.

use std::io::Write;
use std::path::Path;

use quorate_consensus::EntryIndex;
use quorate_durable::{BackupError, BackupInfo, DurableError, Increment};
use quorate_engine::{DatabaseParams, Effect, Index, Malformed, WriteSet};
use quorate_log::Key;
use quorate_schema::Dictionary;
use thiserror::Error;

use super::stopped::open_untouched;
use super::{Database, OpenError, Options};
use crate::replica::{Logged, Stored};
use crate::storage::Storage;

/// A stopped node's log, with the state at which it begins.
#[derive(Debug)]
pub struct NodeLog {
    storage: Storage,
    stored: Stored,
    database: Database,
    dictionary: Dictionary,
    key: Option<Key>,
}

/// What one commit did.
#[derive(Debug)]
#[non_exhaustive]
pub enum Commit {
    /// It wrote records of the classes with these names.
    Writes(Vec<(String, Effect)>),
    /// It changed the schema.
    SchemaChange,
}

/// Why a node's log was not read or saved.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum NodeLogError {
    /// The data directory cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The backup cannot be written.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The state at that log index is gone.
    #[error(
        "no backup was written: this node's log begins after log index {first}, so it cannot go \
         back to {wanted}"
    )]
    TooOld {
        /// The log index that was asked for.
        wanted: Index,
        /// The oldest state that the node has.
        first: Index,
    },
    /// The node has not got that far.
    #[error(
        "no backup was written: this node has commits only up to log index {last}, not \
         {wanted}. Check the index, or use another node's data directory"
    )]
    Ahead {
        /// The log index that was asked for.
        wanted: Index,
        /// The newest commit that it has.
        last: Index,
    },
    /// The increment would end before it begins.
    #[error("no backup was written: an increment after log index {since} cannot end at {last}")]
    Backwards {
        /// The log index after which it was to begin.
        since: Index,
        /// The log index at which it was to end.
        last: Index,
    },
    /// The increment would have to include a schema change.
    #[error(
        "no backup was written: an increment cannot include the schema change at log index {0}"
    )]
    SchemaChange(Index),
}

impl From<DurableError> for NodeLogError {
    fn from(error: DurableError) -> Self {
        Self::Open(error.into())
    }
}

impl NodeLog {
    /// Reads the oldest state in a node's data directory.
    pub fn open(
        folder: &Path,
        params: DatabaseParams,
        key: Option<&Key>,
    ) -> Result<Self, NodeLogError> {
        let storage = open_untouched(folder, key)?;
        let dictionary = storage.dictionary()?;
        let options = Options::from(params).sweeping(false);
        let database = Database::open(dictionary.name(), dictionary.clone(), options)?;
        let stored = storage.rewind(&database.applier())?;
        Ok(Self { storage, stored, database, dictionary, key: key.cloned() })
    }

    /// The log index of the oldest state. All commits in the log come after it.
    pub fn first(&self) -> Index {
        self.database.applier().applied()
    }

    /// Shows the commits in order, each with whether it is confirmed, while `show` returns true.
    pub fn list(
        mut self,
        mut show: impl FnMut(Index, Commit, bool) -> bool,
    ) -> Result<(), NodeLogError> {
        let applier = self.database.applier();
        self.replay(|index, logged, is_confirmed| match logged {
            Logged::Transaction(bytes) | Logged::Calls(bytes) => {
                // The applier reports a write set that cannot be decoded.
                let writes = writes_of(bytes, applier.dictionary()).unwrap_or_default();
                writes.is_empty() || show(index, Commit::Writes(writes), is_confirmed)
            }
            Logged::SchemaChange => show(index, Commit::SchemaChange, is_confirmed),
            Logged::Other => true,
        })
    }

    /// Writes a backup that ends with the log index `last`, or else with the newest confirmed
    /// commit. With `since` it is an increment. It is encrypted if the data directory is.
    ///
    /// Also returns the first unconfirmed log index that it met, which only `last` can include.
    pub fn save(
        mut self,
        since: Option<Index>,
        last: Option<Index>,
        to: impl Write,
    ) -> Result<(BackupInfo, Option<Index>), NodeLogError> {
        let first = self.first();
        let first_entry = self.stored.last;
        if let Some(wanted) = since.into_iter().chain(last).find(|wanted| *wanted < first) {
            return Err(NodeLogError::TooOld { wanted, first });
        }
        if let Some((since, last)) = since.zip(last).filter(|(since, last)| since > last) {
            return Err(NodeLogError::Backwards { since, last });
        }
        let applier = self.database.applier();
        let mut base_hash = None;
        let mut change = None;
        let mut unconfirmed = None;
        self.replay(|index, logged, is_confirmed| {
            if since.is_some_and(|since| index == since.next()) {
                base_hash = Some(applier.state_hash());
            }
            if !is_confirmed {
                unconfirmed.get_or_insert(index);
            }
            let is_wanted = last.map_or(is_confirmed, |last| index <= last);
            let is_included = is_wanted && since.is_some_and(|since| index > since);
            if is_included && matches!(logged, Logged::SchemaChange) {
                change = Some(index);
            }
            is_wanted && change.is_none()
        })?;
        if let Some(index) = change {
            return Err(NodeLogError::SchemaChange(index));
        }
        let reached = self.database.visible_index();
        if let Some(wanted) = since.into_iter().chain(last).find(|wanted| *wanted > reached) {
            return Err(NodeLogError::Ahead { wanted, last: reached });
        }
        let base_hash = base_hash.unwrap_or_else(|| applier.state_hash());
        let written = BackupInfo::sealing(to, self.key.as_ref(), |to| match since {
            Some(since) => self.write_increment(first_entry, since, base_hash, to),
            None => quorate_durable::backup(&self.database, None, to),
        });
        Ok((written?, unconfirmed))
    }

    /// Applies the log indexes while `goes_on` returns true for the next. That also learns whether
    /// the index is confirmed.
    fn replay(
        &mut self,
        mut goes_on: impl FnMut(Index, Logged<'_>, bool) -> bool,
    ) -> Result<(), NodeLogError> {
        let applier = self.database.applier();
        let mut has_ended = false;
        for entry in self.storage.entries_after(self.stored.last) {
            let entry = entry?;
            let is_confirmed = entry.index <= self.storage.known_commit();
            let applied =
                self.stored.advance_until(&entry, &applier, &self.dictionary, |at, it| {
                    has_ended = !goes_on(at, it, is_confirmed);
                    !has_ended
                });
            applied.map_err(|error| DurableError::of_entry(entry.index.0, error))?;
            if has_ended {
                break;
            }
        }
        Ok(())
    }

    /// Reads the log a second time, since an increment begins with the hash of its last state.
    fn write_increment(
        &self,
        first_entry: EntryIndex,
        since: Index,
        base_hash: u128,
        to: &mut dyn Write,
    ) -> Result<BackupInfo, BackupError> {
        let last = self.database.visible_index();
        let mut increment = Increment::begin(&self.database, since, base_hash, to)?;
        for entry in self.storage.entries_after(first_entry) {
            let entry = entry.map_err(std::io::Error::other)?;
            let all = Logged::all_of(&entry).map_err(std::io::Error::other)?;
            for (index, logged) in all.into_iter().filter(|(at, _)| since < *at && *at <= last) {
                match logged {
                    Logged::Transaction(bytes) => increment.put_transaction(index, bytes)?,
                    Logged::Calls(bytes) => increment.put_item(index, Some(bytes))?,
                    Logged::SchemaChange | Logged::Other => increment.put_item(index, None)?,
                }
            }
        }
        Ok(increment.finish()?)
    }
}

fn writes_of(bytes: &[u8], dictionary: &Dictionary) -> Result<Vec<(String, Effect)>, Malformed> {
    let effects = WriteSet::decode(bytes, dictionary)?.effects().into_iter();
    let named =
        effects.filter_map(|(id, effect)| Some((dictionary.class(id)?.name.clone(), effect)));
    Ok(named.collect())
}
