//! SQL on a Quorate database. SQLite parses, plans and evaluates; the records stay in the engine.
//!
//! Each class is a table. `docs/guides/sql.md` is the manual: types, transactions, indexes and
//! limits.
//!
//! ```
//! use quorate::{Database, Dictionary, Options};
//! use quorate_sql::{Session, SqlValue};
//!
//! let schema = "declare database shop; class Item { string name; uint4 price = 100; };";
//! let database = Database::open("shop", Dictionary::parse(schema)?, Options::default())?;
//! let mut session = Session::new(&database)?;
//! session.execute("INSERT INTO Item (name) VALUES (?)", &["tea".into()])?;
//!
//! let mut rows = session.query("SELECT price FROM Item WHERE name = ?", &["tea".into()])?;
//! while let Some(row) = rows.next()? {
//!     assert_eq!(row.get(0), SqlValue::Integer(100));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The way of a statement
//!
//! 1. `syntax`, the one parser, makes a tree of the text. `session::compile` takes out the parts
//!    that SQLite cannot do on virtual tables, and lets it compile the rest under the eyes of
//!    `guard`. SQLite asks `plan`, through `vtab`, how to read each table.
//! 2. `typing` edits the statement on that tree, so that decimals stay exact and a value that is
//!    compared with a column is converted as a write would. `rewrite` adds edits that give the same
//!    rows sooner. SQLite compiles the edited text, and the session keeps the result in its cache.
//! 3. `session::run` runs it in a transaction of the engine. SQLite reads through `vtab` and
//!    `walk`. `direct` finds the rows of the plainest statements without SQLite. The rows of a
//!    write come from there or from `feed`, a query of SQLite, and `write` writes them.
//! 4. `session::transaction` commits. SQLite never commits anything of the engine's.
//!
//! Introspection and DDL go through `session::schema`, which has a second SQLite connection with an
//! empty ordinary table for each class. `session::confined` and `allowance` hold a session that a
//! node runs for a client to its limits.
//!
//! A module imports only modules below it; `tests/tidy/modules.rs` holds the complete order. Only
//! the modules in `session` know a [`Session`].

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/sql.md")]
mod manual {}

mod access;
mod account;
mod addresses;
mod allowance;
mod apply;
mod batch;
mod bounds;
mod calendar;
mod casefold;
mod connection_cell;
mod context;
mod convert;
mod decimal;
mod declared;
mod direct;
mod edit;
mod error;
mod feed;
mod file;
mod filter;
mod functions;
mod guard;
mod hidden;
mod interrupt;
mod matching;
mod memory;
mod numeric;
mod packed;
mod plan;
mod rewrite;
mod rowid;
mod series;
mod session;
mod sqlite;
mod status;
mod syntax;
mod tables;
mod turns;
mod typing;
mod uncommitted;
mod value;
mod vtab;
mod walk;
mod write;

#[doc(hidden)]
pub use addresses::address_value;
#[doc(hidden)]
pub use allowance::Allowance;
#[doc(hidden)]
pub use apply::{Planned, Records, SchemaApply, plan_schema};
#[doc(hidden)]
pub use batch::Batch;
#[doc(hidden)]
pub use connection_cell::ConnectionCell;
#[doc(hidden)]
pub use convert::{boolean_word, declared_text_type, declared_type};
pub use convert::{to_sql, to_value};
pub use error::{Error, ErrorKind};
#[doc(hidden)]
pub use file::{FileSession, FileStatement};
pub use interrupt::InterruptHandle;
#[doc(hidden)]
pub use numeric::expect_exact;
#[doc(hidden)]
pub use series::{Cell, Series, Values};
pub use session::Session;
pub use session::compile::prepare::{Description, StatementKind};
#[doc(hidden)]
pub use session::confined::Carried;
#[doc(hidden)]
pub use session::freshness::FRESHNESS_WORDS;
#[doc(hidden)]
pub use session::run::deferred::{Completed, Deferred, Incomplete, Unconfirmed};
#[doc(hidden)]
pub use session::run::driver::{Call, Ran};
pub use session::run::rowid::AwaitedRow;
pub use session::run::rows::{Row, Rows};
pub use syntax::{is_complete, quote_name, split};
pub use tables::{Column, IndexInfo, TableInfo};
#[doc(hidden)]
pub use typing::Compared;
pub use value::{Params, SqlValue};
#[doc(hidden)]
pub use vtab::drop_modules;
