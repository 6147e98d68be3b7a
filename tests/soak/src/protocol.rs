//! The soak's part of the messages between the conductor and a process, and the processes' numbers.

use std::ops::Range;
use std::path::PathBuf;

use quorate_harness::protocol::KeyByte;
use serde::{Deserialize, Serialize};

/// A cluster's nodes, which are the processes with the lowest numbers.
pub(crate) const NODES: usize = 3;

/// In an upgrade, the guest of the released version, and the guest of this one.
pub(crate) const GUESTS: [usize; 2] = [NODES, NODES + 1];

/// In an upgrade, the workers of the first node and of the last.
pub(crate) const WORKERS: [usize; 2] = [NODES + 2, NODES + 3];

pub(crate) const PROCESSES_MAX: usize = NODES + GUESTS.len() + WORKERS.len();

/// The schema of a process's application. A node with workers also has a class that expires.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Schema {
    /// Whether it renames a field of the large class.
    pub(crate) renames: bool,
}

/// A command. Its answer is the value named here, or none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Insert the items with these keys, in transactions of `each`. Answered by the number of
    /// commits that were refused or in doubt, and so were repeated.
    Insert {
        keys: Range<u64>,
        each: u64,
    },
    /// Answered by the number of items that fill a transaction of this many MiB.
    Filling(u64),
    /// Answered by the number of items.
    Count,
    /// Start the timed writer on the items below this key, or stop it.
    Update(Option<u64>),
    /// Answered by a [`Meter`]. It calls nothing that a busy or stuck node could block.
    Meter,
    /// Forget the meter's longest times.
    ResetMeter,
    /// Run a statement on fresh data. Answered by its first value, if that is a number.
    Sql(String),
    /// Run a query as a current read. Answered by its first value, and by whether the process had a
    /// lease. It needs the feature `since-05df981c`.
    CurrentSql(String),
    /// A command for the checked writer.
    Checked(quorate_kills::node::Order),
    Recent(RecentOrder),
}

/// A command that needs the feature `since-7988771f`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum RecentOrder {
    /// Attach to this node, and leave again. Answered by false if it is refused as another build.
    MayAttach(usize),
    /// Insert the rows with these keys into the SQLite file, each in a transaction of its own.
    WriteFile(Range<u64>),
    /// Check the SQLite file. Answered by the number of its rows.
    CheckFile,
    /// Change the key of a closed folder.
    ChangeKey { folder: PathBuf, from: Option<KeyByte>, to: KeyByte },
    /// Write a backup with the folder's key. Answered by its state hash, as text.
    Backup(PathBuf),
    /// Restore a backup that must need this key. Answered by the state hash, as text.
    Restore(PathBuf, KeyByte),
}

/// The measurements of a process.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Meter {
    /// The commits of its timed writer.
    pub(crate) commits: u64,
    /// The longest time that one of them took, with its repeats.
    pub(crate) wait_ms: u64,
    /// The longest time for which the machine did not run a thread that was ready.
    pub(crate) stall_ms: u64,
    /// The longest time that the real disk took for a sync.
    pub(crate) sync_ms: u64,
}
