//! Tables and indexes in memory, as immutable versions that share their unchanged parts.
//!
//! One writer makes versions, any number of readers read the version that they pinned, and neither
//! waits for the other. The unsafe code of the storage is here, behind a safe interface:
//!
//! ```text
//!   Writer -> Region: put_record, add_entry, ..       Reading -> pin -> Reader: record, ids, ..
//!      |         tables, indexes: radix, tree, trie         ^
//!      |                space: births, deaths               | newest version, slots
//!      +-- publish ---- segment: memory ----------------- pins
//! ```
//!
//! This crate knows bytes, ids and keys. The engine decides the meaning of a record, its keys, and
//! which transaction may change it. The store must never know a dictionary, a transaction or a
//! node.

mod cycles;
mod entries;
mod loading;
mod machine;
mod mapping;
mod mark;
mod numbers;
mod pages;
mod pins;
#[cfg(feature = "planted-bugs")]
mod planted;
mod radix;
mod reader;
mod region;
mod rows;
mod rubble;
mod segment;
#[cfg(loom)]
mod shadow;
mod shortage;
mod slab;
mod space;
mod sync;
mod tracked;
mod tree;
mod trie;
mod version;

pub use cycles::Moment;
pub use entries::Entries;
pub use loading::loading;
pub use machine::{memory_bytes, resident_bytes};
pub use pages::{address_limit_bytes, has_addresses};
pub use pins::{Head, Held, Paused, Pinned, Publisher, Session, Slot};
#[cfg(feature = "planted-bugs")]
pub use planted::Bug;
pub use reader::{Ids, Reader};
pub use region::{Assembly, Drafts, IndexShape, Origin, Region};
pub use rows::{ByPlace, CREATION_MAX, Stored};
pub use segment::opened_bytes;
#[cfg(feature = "planted-bugs")]
pub use shortage::refuse_memory;
pub use space::Memory;
pub use version::sharing::{Board, Life, MetaWords, Mirror, SESSIONS_MAX, WorkerPins, layout};
pub use version::{
    HeldSnapshot, OldVersions, PausedSnapshot, REGIONS, Reading, Snapshot, Version, Versions,
    Writer,
};
