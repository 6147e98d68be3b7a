//! The native half of the Python package `quorate`.
//!
//! ```text
//!   quorate, quorate.exdb   Python: the public API, names, defaults, conveniences
//!   quorate._native         here: transactions, rows, conversion of values, waiting
//! ```
//!
//! This crate holds the code that must be fast or must wait. Every call that can wait lets other
//! Python threads run (`waiting`), and so does dropping a value that could wait for one of them.
//! All decisions about data are the engine's.

mod ahead;
mod arbiters;
mod arrow;
mod awaited;
mod backups;
mod callbacks;
mod callers;
mod command;
mod commits;
mod connections;
mod cursor;
mod database;
mod errands;
mod errors;
mod events;
mod exdb;
mod fast_methods;
mod forks;
mod frames;
mod freshness;
mod guests;
mod hindrances;
mod in_place;
mod inquiries;
mod json;
mod keys;
mod logs;
mod members;
mod moments;
mod nodes;
mod options;
mod packed;
mod prefixes;
mod preprocessor;
mod procedures;
mod progress;
mod row;
mod running;
mod schema;
mod schema_change;
mod search;
mod shortcuts;
mod slots;
mod sql;
mod sqlite;
mod status;
mod table;
mod text_types;
mod tickets;
mod transaction;
mod unshared;
mod values;
mod waiting;
mod wakeups;
mod workers;
mod zookeeper;

use pyo3::prelude::*;

/// See the crate.
#[pymodule]
mod _native {
    use pyo3::prelude::*;

    use super::shortcuts::take_keywords;

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        super::forks::watch(module)?;
        super::sqlite::note_import();
        take_keywords::<Table>(module.py())?;
        take_keywords::<Transaction>(module.py())
    }

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");

    #[pymodule_export]
    use super::arbiters::set_arbiter;
    #[pymodule_export]
    use super::arrow::{Columns, marked_column, number_column, plain_column, result_columns};
    #[pymodule_export]
    use super::awaited::{start_call, start_commit, start_confirmation};
    #[pymodule_export]
    use super::backups::backup_head;
    #[pymodule_export]
    use super::command::command;
    #[pymodule_export]
    use super::commits::CommitHandle;
    #[pymodule_export]
    use super::connections::wait_for_connections;
    #[pymodule_export]
    use super::cursor::{Cursor, Rows, Tuples};
    #[pymodule_export]
    use super::database::Database;
    #[pymodule_export]
    use super::events::{Change, Events};
    #[pymodule_export]
    use super::exdb::{BaseConnection, BaseCursor, Object};
    #[pymodule_export]
    use super::json::plain_json;
    #[pymodule_export]
    use super::keys::{is_same_key, kept_schema};
    #[pymodule_export]
    use super::logs::{forward_logs, relay_logs};
    #[pymodule_export]
    use super::members::{
        add_node, recover, remove_node, set_address, set_rank, transfer_leadership,
    };
    #[pymodule_export]
    use super::preprocessor::preprocess;
    #[pymodule_export]
    use super::progress::{Position, Progress};
    #[pymodule_export]
    use super::row::Row;
    #[pymodule_export]
    use super::schema::Dictionary;
    #[pymodule_export]
    use super::schema_change::{apply_schema, expect_applicable};
    #[pymodule_export]
    use super::search::Neighbours;
    #[pymodule_export]
    use super::slots::{OwnerSlots, Slot, SlotTable};
    #[pymodule_export]
    use super::sql::{DatabaseBase, HeldRows, ResultBase, SqlCursor, SqlSession, Statement};
    #[pymodule_export]
    use super::sqlite::{
        sqlite_check_name, sqlite_files, sqlite_register, sqlite_remove, sqlite_take_error,
    };
    #[pymodule_export]
    use super::status::{StatusServer, serve_status};
    #[pymodule_export]
    use super::table::Table;
    #[pymodule_export]
    use super::tickets::Ticket;
    #[pymodule_export]
    use super::transaction::{Committed, Transaction};
    #[pymodule_export]
    use super::unshared::Unshared;
    #[pymodule_export]
    use super::values::{Handle, plain};
    #[pymodule_export]
    use super::waiting::{PyCanceller, forked, interpreter_ends, retry_pause};
    #[pymodule_export]
    use super::wakeups::{Bell, Bells, ReadyQueue};
    #[pymodule_export]
    use super::zookeeper::{Lease, Server, Session, Watch, ask_tree, digest};
}
