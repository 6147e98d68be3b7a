//! The messages between the conductor and a process, as JSON, one a line. The first line is the
//! [`Setup`]. The commands of the kill tests' writers are plain words between these lines.

use std::ops::Range;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A cluster's nodes, which are the processes with the lowest numbers.
pub(crate) const NODES: usize = 3;

/// In an upgrade, the guest of the released version, and the guest of this one.
pub(crate) const GUESTS: [usize; 2] = [NODES, NODES + 1];

/// In an upgrade, the workers of the first node and of the last.
pub(crate) const WORKERS: [usize; 2] = [NODES + 2, NODES + 3];

pub(crate) const PROCESSES_MAX: usize = NODES + GUESTS.len() + WORKERS.len();

/// A key for encryption, as the byte of which it consists.
pub(crate) type KeyByte = u8;

/// The database that a process opens. Answered by `()` once it is open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) number: usize,
    /// The addresses of all nodes.
    pub(crate) addresses: Vec<String>,
    /// Where a node listens, if the others reach it through a relay.
    pub(crate) listen: Option<String>,
    /// The node that a guest visits first, or that a worker attaches to.
    pub(crate) host: usize,
    pub(crate) folder: PathBuf,
    pub(crate) segment_bytes: u64,
    /// Whether the program's schema renames a field of the large class.
    pub(crate) renames: bool,
    /// Where nodes and workers meet. With it, the schema also has a class that expires.
    pub(crate) share_folder: Option<PathBuf>,
    /// The key of a node's folder, and its former key.
    pub(crate) key: Option<KeyByte>,
    pub(crate) former_key: Option<KeyByte>,
}

/// A command. Its answer is a `Result` with the value named here, or with an error's text.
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
    /// Answered by a [`Status`].
    Status,
    /// Run a statement on fresh data. Answered by its first value, if that is a number.
    Sql(String),
    /// Run a query as a current read. Answered by its first value, and by whether the process had a
    /// lease. It needs the feature `since-05df981c`.
    CurrentSql(String),
    /// Hand the lead to this node.
    Lead(usize),
    /// Delay each sync by this many milliseconds, also the syncs that wait already.
    DelaySyncs(u64),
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

/// A node's view of its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) term: u64,
    pub(crate) leader: Option<usize>,
    /// Whether all nodes vote, are connected and report their health, and nothing is wrong.
    pub(crate) is_sound: bool,
    /// The nodes whose disks the status names as a problem.
    pub(crate) bad_disks: Vec<usize>,
    pub(crate) images_sent: u64,
    pub(crate) images_installed: u64,
}
