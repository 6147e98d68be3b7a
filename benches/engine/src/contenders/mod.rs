//! The contenders: their workloads, and how each is opened.

mod control;
mod cow_map;
#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "lmdb")]
pub(crate) mod lmdb;
pub(crate) mod quorate;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;
#[cfg(feature = "sqlite")]
mod sqlite;
#[cfg(feature = "surrealmx")]
mod surrealmx;

use std::path::Path;

use self::quorate::{Indexes, Quorate};
use crate::contender::Contender;
use crate::workloads::Workload;

/// One row for each contender; ours come first.
pub(crate) const ALL: &[Entry] = &[
    Entry {
        name: QUORATE,
        about: "this tree; a hash and a tree index, where the others have one index; in memory",
        uses_files: false,
        open: |records, _| Box::new(Quorate::open(records, Indexes::HashAndTree)),
    },
    Entry {
        name: ONE_INDEX,
        about: "this tree; one tree index, as the others have",
        uses_files: false,
        open: |records, _| Box::new(Quorate::open(records, Indexes::Tree)),
    },
    Entry {
        name: CLUSTERED,
        about: "this tree; one tree index, by which the class is clustered",
        uses_files: false,
        open: |records, _| Box::new(Quorate::open(records, Indexes::ClusteredTree)),
    },
    Entry {
        name: MANY_CLASSES,
        about: "as `quorate`, beside 200 other classes with three indexes each",
        uses_files: false,
        open: |records, _| Box::new(Quorate::open(records, Indexes::BesideOthers)),
    },
    #[cfg(feature = "lmdb")]
    Entry {
        name: LMDB,
        about: "0.9 by heed; WRITEMAP, never synced, on tmpfs; APPEND when loading in key order",
        uses_files: true,
        open: |_, folder| Box::new(lmdb::Lmdb::open(folder)),
    },
    #[cfg(feature = "redb")]
    Entry {
        name: "redb",
        about: "5.0; memory backend, durability none; a cursor when loading in key order",
        uses_files: false,
        open: |_, _| Box::new(redb::Redb::open()),
    },
    #[cfg(feature = "sqlite")]
    Entry {
        name: "sqlite",
        about: "3 by rusqlite; `:memory:`, for two threads WAL on tmpfs; prepared statements",
        uses_files: true,
        open: |_, folder| Box::new(sqlite::Sqlite::open(folder)),
    },
    #[cfg(feature = "rocksdb")]
    Entry {
        name: "rocksdb",
        about: "the system's; optimistic transactions, no log, no compression, on tmpfs",
        uses_files: true,
        open: |_, folder| Box::new(rocksdb::Rocks::open(folder)),
    },
    #[cfg(feature = "fjall")]
    Entry {
        name: "fjall",
        about: "3; one writer at a time, log buffered and never synced, on tmpfs",
        uses_files: true,
        open: |_, folder| Box::new(fjall::Fjall::open(folder)),
    },
    #[cfg(feature = "surrealmx")]
    Entry {
        name: "surrealmx",
        about: "1; no persistence, direct calls for single keys",
        uses_files: false,
        open: |_, _| Box::new(surrealmx::Surreal::open()),
    },
    Entry {
        name: MAP,
        about: "imbl::OrdMap behind arc-swap: no schema, no certification; in memory",
        uses_files: false,
        open: |_, _| Box::<cow_map::CowMap>::default(),
    },
    Entry {
        name: CONTROL,
        about: "a BTreeMap for each thread, shared with nobody: no database, the machine's scaling",
        uses_files: false,
        open: |_, _| Box::<control::Control>::default(),
    },
];

pub(crate) const QUORATE: &str = "quorate";
pub(crate) const ONE_INDEX: &str = "quorate-one";
pub(crate) const CLUSTERED: &str = "quorate-clustered";
pub(crate) const MANY_CLASSES: &str = "quorate-classes";
pub(crate) const LMDB: &str = "lmdb";
pub(crate) const MAP: &str = "cow-map";
pub(crate) const CONTROL: &str = "control";

/// True for the contenders that are Quorate.
pub(crate) fn is_ours(name: &str) -> bool {
    [QUORATE, ONE_INDEX, CLUSTERED, MANY_CLASSES].contains(&name)
}

/// One contender.
pub(crate) struct Entry {
    pub(crate) name: &'static str,
    /// A description for the results, with the contender's settings and durability.
    pub(crate) about: &'static str,
    /// Whether its folder on tmpfs counts as memory that it uses.
    pub(crate) uses_files: bool,
    /// Opens the contender for a number of records, in an empty folder.
    pub(crate) open: fn(u64, &Path) -> Box<dyn Contender>,
}

impl Entry {
    pub(crate) fn named(name: &str) -> Option<&'static Entry> {
        ALL.iter().find(|entry| entry.name == name)
    }

    /// Whether the contender runs the workload. Not all have hash indexes or snapshots, and the
    /// control runs only the workloads that compare numbers of threads.
    pub(crate) fn does(&self, workload: Workload) -> bool {
        match workload {
            Workload::W1Hash => self.name == QUORATE,
            Workload::W8 => !["sqlite", CONTROL].contains(&self.name),
            Workload::W1 | Workload::W7 => true,
            _ => self.name != CONTROL,
        }
    }
}
