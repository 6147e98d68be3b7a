//! Frees the pages of killed large transactions, and tickets that stand in an older writer's way.
//!
//! The file's next writer deletes them too, but may never come. [`Abandoned`] acts as that writer.
//! So the write lock protects a live transaction, and nothing here decides who is alive.

use std::collections::BTreeMap;

use quorate::{Access, Isolation, Value};
use tracing::info;

use crate::classes::{self, Head, Indexes};
use crate::{Error, Files};

/// The stamp and the number of stored pages of each untidy file, by its name.
type Progress = BTreeMap<String, (u64, usize)>;

/// Finds the files whose large transaction makes no progress.
#[derive(Debug, Default)]
pub struct Abandoned(Progress);

impl Abandoned {
    /// Frees the pages of transactions that have stored nothing since the last call, and whose
    /// process does not answer. Blocks for some seconds for each of them.
    ///
    /// A writer that makes progress is not asked: on a slow link its answer could come too late.
    ///
    /// # Errors
    ///
    /// If the database is closed.
    pub fn sweep(&mut self, files: &Files) -> Result<(), Error> {
        let before = std::mem::replace(&mut self.0, untidy(files)?);
        let stalled = self.0.iter().filter(|(name, now)| before.get(*name) == Some(now));
        stalled.for_each(|(name, _)| sweep_file(files, name));
        Ok(())
    }

    /// Deletes each standing ticket behind which a process without the leader's lock waits, and so
    /// spares that process the wait for its eviction.
    ///
    /// # Errors
    ///
    /// If the database is closed.
    pub fn make_way(files: &Files) -> Result<(), Error> {
        let mut connection = files.database()?.connect_internal()?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        if !classes::are_in(tx.dictionary()) {
            return Ok(());
        }
        let queues = Indexes::of(&tx)?.queues(&tx)?;
        drop(tx);
        for (name, queue) in queues {
            // A ticket that has beaten has a holder, which will make way itself.
            let is_standing = queue[0].is_heritable() && queue[0].beats == 0;
            if is_standing && queue.iter().any(|ticket| !ticket.is_heritable()) {
                let _ = files.write_locked(&name, std::time::Duration::ZERO, |_| Ok(()));
            }
        }
        Ok(())
    }
}

/// For a database that no other process can write, where asking a writer cannot harm it.
pub(crate) fn sweep_all(files: &Files) -> Result<(), Error> {
    untidy(files).map(|found| found.keys().for_each(|name| sweep_file(files, name)))
}

fn untidy(files: &Files) -> Result<Progress, Error> {
    let mut connection = files.database()?.connect_internal()?;
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    let mut found = Progress::new();
    if classes::are_in(tx.dictionary()) {
        let indexes = Indexes::of(&tx)?;
        for record in tx.scan(classes::FILE)? {
            let head = Head::of(&record);
            if head.is_untidy
                && let Value::Text(name) = record.1.value("name")?
            {
                found.insert(name, (head.stamp, indexes.count_pages(&tx, &head)?));
            }
        }
    }
    Ok(found)
}

/// A failure leaves the pages to the next attempt. It is `Busy` if the writer lives.
fn sweep_file(files: &Files, name: &str) {
    if files.write_locked(name, std::time::Duration::ZERO, |_| Ok(())).is_ok() {
        info!(file = name, "freed the pages of an unfinished SQLite transaction");
    }
}
