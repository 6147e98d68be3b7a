//! A node of a cluster from a settings file: `quorate serve` as a library.
//!
//! An application reads the same file as the command, and adds its schema and procedures. It gets
//! every feature that the keys enable: the status port, joining, restoring, scheduled backups and
//! the ZooKeeper port. `docs/reference/parameters.md` lists the keys.
//!
//! ```no_run
//! use quorate::{Dictionary, Isolation};
//! use quorate_server::Program;
//!
//! let schema = Dictionary::parse("declare database shop; class Item { string name; list; };")?;
//! let program = Program::new(schema).with_procedures(|database| {
//!     database.register("echo", |_, arguments, _| Ok(arguments.to_vec()));
//! });
//! let node = quorate_server::open("/etc/quorate/node.toml", program)?;
//! let tea = [("name", "tea".into())];
//! node.database().transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &tea))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! This crate catches no signal and sets up no log; both belong to the application.

mod arbiter;
mod backups;
mod check;
mod credentials;
mod error;
mod identity;
mod joining;
mod machine;
mod member_list_writer;
mod next_start;
mod node;
mod opening;
mod options;
mod place;
mod ports;
mod program;
mod reserve;
mod schema_file;
mod settings;
mod startup;

use std::path::Path;

#[doc(hidden)]
pub use arbiter::ArbiterSettings;
pub use check::{Finding, check};
pub use error::Error;
#[doc(hidden)]
pub use machine::lacks as lacks_address;
pub use node::{Ending, Node};
#[doc(hidden)]
pub use options::{DATA_KEY_VARIABLE, tree_options};
pub use program::Program;
pub use settings::keys::{KEYS, Key};
pub use settings::{FILE_VARIABLE, LogSettings, Settings};
pub use startup::{Startup, Waiting};

/// Starts the node that a settings file describes: [`Settings::from_file`], then [`Node::start`].
/// Blocks without a limit until the node is a member of its cluster.
///
/// # Errors
///
/// See [`Error`].
pub fn open(file: impl AsRef<Path>, program: Program) -> Result<Node, Error> {
    Node::start(Settings::from_file(file)?, program)
}
