//! SQLite files whose pages a Quorate database stores and replicates.
//!
//! SQLite is not patched: this crate is a VFS, SQLite's interface to a file system.
//! `docs/guides/sqlite.md` is the manual.
//!
//! ```
//! use quorate::{Database, Dictionary, Options};
//! use quorate_sqlite::Files;
//!
//! let schema = Dictionary::parse("declare database shop;")?;
//! let database = Database::open("shop", schema, Options::default())?;
//! let connection = Files::of(&database).connect("app")?;
//! connection.execute_batch("CREATE TABLE item (name TEXT); INSERT INTO item VALUES ('tea')")?;
//! let name: String = connection.query_row("SELECT name FROM item", [], |row| row.get(0))?;
//! assert_eq!(name, "tea");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The way of a transaction
//!
//! SQLite calls `vfs` to open a file, and `methods` for all else. Of its `locks`, the shared one
//! pins a `view` that is as fresh as `reads` demands. The reserved one takes the file's
//! `write_lock`, which the `keepalive` gets from the leader. `file` collects the written pages, and
//! `commit` stores them in the `classes`.

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/sqlite.md")]
mod manual {}

mod abandoned;
mod baton;
mod classes;
mod commit;
mod encrypted;
mod error;
mod extension;
mod file;
mod files;
mod folder;
mod holder;
mod journal;
mod journal_mode;
mod keepalive;
mod library;
mod locks;
mod methods;
mod moves;
mod presence;
mod reads;
mod remote;
mod snapshot;
mod stamps;
mod tables;
mod tickets;
mod together;
mod vfs;
mod view;
mod write_lock;

#[doc(hidden)]
pub use abandoned::Abandoned;
pub use classes::CLASSES;
#[doc(hidden)]
pub use encrypted::restore_encrypted;
pub use error::Error;
#[doc(hidden)]
pub use extension::load_extension;
pub use files::{FileInfo, Files};
#[doc(hidden)]
pub use folder::{Content, Folder};
#[doc(hidden)]
pub use holder::Holder;
pub use library::Library;
#[doc(hidden)]
pub use moves::{Deleted, rename};
#[doc(hidden)]
pub use remote::{is_node_away, is_owner_away};
pub use rusqlite;
#[doc(hidden)]
pub use snapshot::Snapshot;
#[doc(hidden)]
pub use tables::file_with_table;
