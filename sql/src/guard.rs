//! SQLite connections that reach nothing outside of the process, and the facts that SQLite reports
//! while it compiles a statement.
//!
//! Anything that is not known to be harmless is refused: files, extensions, most pragmas.

use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};

use crate::error::IN_FILES;
use crate::interrupt::Interrupt;
use crate::sqlite::{IS_VOLATILE, READS_VIEW, Statement, add_instant_collation, internal};
use crate::{Error, calendar, casefold, functions};

/// Pragmas that only describe, whatever their argument.
const DESCRIBING: &[&str] = &[
    "collation_list",
    "compile_options",
    "database_list",
    "foreign_key_list",
    "function_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "table_info",
    "table_list",
    "table_xinfo",
];
/// Pragmas that may be read, but not set.
const READABLE: &[&str] = &["encoding", "read_uncommitted"];
/// The longest text or blob: a record of 64 MiB fits as JSON with its bytes in hexadecimal.
const VALUE_BYTES_MAX: i32 = 256 << 20;
/// Steps of SQLite's machine between two looks for an interrupt: some tens of microseconds.
pub(crate) const STEPS_PER_LOOK: i32 = 2000;
/// Functions whose result may differ from row to row.
pub(crate) const VOLATILE: &[&str] = &["random", "randomblob", "last_insert_rowid"];

/// A connection under guard.
pub(crate) struct Guarded {
    pub(crate) connection: Rc<Connection>,
    facts: Arc<Mutex<Facts>>,
}

/// The objects that a statement uses.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    is_trusted: bool,
    refusal: Option<String>,
    /// Tables and their columns; the column is empty where only rows are counted.
    pub(crate) reads: Vec<(String, String)>,
    /// How many queries SQLite runs for it, without those that it merges into others.
    pub(crate) queries: usize,
    /// The table of a class that it writes to.
    pub(crate) target: Option<String>,
    /// It reads `sqlite_master` or runs a pragma.
    pub(crate) describes: bool,
    /// It uses a temporary table or view.
    pub(crate) uses_temporary: bool,
    /// It creates, alters or drops a temporary object.
    pub(crate) defines_temporary: bool,
    pub(crate) definition: Option<Definition>,
}

/// A change of the schema, with the table's name.
#[derive(Clone, Debug)]
pub(crate) enum Definition {
    CreateTable(String),
    AlterTable(String),
    DropTable(String),
    CreateIndex { table: String, index: String },
    DropIndex { table: String, index: String },
}

impl Guarded {
    pub(crate) fn open(interrupt: &Arc<Interrupt>) -> Result<Guarded, Error> {
        let facts = Arc::<Mutex<Facts>>::default();
        let connection = configured(Arc::clone(interrupt), Arc::clone(&facts)).map_err(internal)?;
        Ok(Guarded { connection: Rc::new(connection), facts })
    }

    /// Compiles a user's statement.
    pub(crate) fn compile(&self, sql: &str) -> Result<(Statement, Facts), Error> {
        *lock(&self.facts) = Facts::default();
        let statement = Statement::new(&self.connection, sql);
        let mut facts = std::mem::take(&mut *lock(&self.facts));
        match (statement, facts.refusal.take()) {
            (Ok(statement), _) => Ok((statement, facts)),
            (Err(error), Some(refusal)) => Err(Error::refused(refusal).at(error.offset())),
            (Err(error), None) => Err(error),
        }
    }

    /// Runs statements of this library's own.
    pub(crate) fn trusted<R>(
        &self,
        run: impl FnOnce(&Connection) -> rusqlite::Result<R>,
    ) -> Result<R, Error> {
        lock(&self.facts).is_trusted = true;
        let result = run(&self.connection);
        *lock(&self.facts) = Facts::default();
        result.map_err(|error| match error.sqlite_error_code() {
            Some(rusqlite::ErrorCode::OperationInterrupted) => Error::interrupted(),
            _ => internal(error),
        })
    }

    pub(crate) fn run(&self, sql: &str) -> Result<(), Error> {
        self.trusted(|connection| connection.execute_batch(sql))
    }
}

fn lock(facts: &Mutex<Facts>) -> MutexGuard<'_, Facts> {
    facts.lock().unwrap_or_else(PoisonError::into_inner)
}

fn configured(interrupt: Arc<Interrupt>, facts: Arc<Mutex<Facts>>) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_in_memory_with_flags(flags)?;
    connection.execute_batch("PRAGMA temp_store = MEMORY")?;
    connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
    connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    // A misspelled name in double quotes is an error, not a text.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    // Otherwise SQLite compiles a statement again for each new pattern of LIKE.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    add_functions(&connection)?;
    connection.progress_handler(STEPS_PER_LOOK, Some(move || interrupt.is_due()))?;
    connection.authorizer(Some(move |context: AuthContext<'_>| {
        let mut facts = lock(&facts);
        if facts.is_trusted {
            return Authorization::Allow;
        }
        match facts.note(&context) {
            Ok(()) => Authorization::Allow,
            Err(refusal) => {
                facts.refusal = Some(refusal);
                Authorization::Deny
            }
        }
    }))?;
    Ok(connection)
}

/// Adds the functions that SQLite lacks, and the collations of the classes.
pub(crate) fn add_functions(connection: &Connection) -> rusqlite::Result<()> {
    functions::add(connection)?;
    add_instant_collation(connection)?;
    connection.create_collation(casefold::CASEFOLD, casefold::compare)?;
    connection.create_collation("time_of_day", calendar::compare_times)?;
    connection.create_collation("unsigned", |a, b| (a.len(), a).cmp(&(b.len(), b)))
}

impl Facts {
    /// Notes one action of a statement, or says why it is refused.
    fn note(&mut self, context: &AuthContext<'_>) -> Result<(), String> {
        let is_temporary = context.database_name == Some("temp");
        if context.accessor.is_some() {
            READS_VIEW.set(true);
        }
        match context.action {
            AuthAction::Read { table_name, column_name } => {
                if is_catalog(table_name) {
                    self.describes = true;
                } else if is_temporary {
                    self.uses_temporary = true;
                } else if self.reads.last().is_none_or(|r| r.0 != table_name || r.1 != column_name)
                {
                    self.reads.push((table_name.to_owned(), column_name.to_owned()));
                }
            }
            AuthAction::Insert { table_name }
            | AuthAction::Update { table_name, .. }
            | AuthAction::Delete { table_name } => self.note_write(table_name, is_temporary),
            AuthAction::Pragma { pragma_name, pragma_value } => {
                let name = pragma_name.to_lowercase();
                let is_read = pragma_value.is_none() && READABLE.contains(&name.as_str());
                if !is_read && !DESCRIBING.contains(&name.as_str()) {
                    let known = DESCRIBING.join(", ");
                    return Err(format!(
                        "the pragma {name:?} is not available. Available pragmas: {known}, \
                         foreign_keys, freshness, memory_limit"
                    ));
                }
                self.describes = true;
            }
            AuthAction::Function {
                function_name: name @ ("load_extension" | "fts3_tokenizer"),
            } => {
                return Err(format!("{name}() is not available: extensions cannot be loaded"));
            }
            AuthAction::Function { function_name } if VOLATILE.contains(&function_name) => {
                IS_VOLATILE.set(true);
            }
            AuthAction::Select => self.queries += 1,
            AuthAction::Recursive | AuthAction::Function { .. } | AuthAction::Reindex { .. } => {}
            action => return self.note_definition(action, is_temporary),
        }
        Ok(())
    }

    fn note_write(&mut self, table: &str, is_temporary: bool) {
        if is_temporary {
            self.uses_temporary = true;
        } else if !is_schema(table) {
            self.target = Some(table.to_owned());
        }
    }

    fn note_definition(
        &mut self,
        action: AuthAction<'_>,
        is_temporary: bool,
    ) -> Result<(), String> {
        let definition = match action {
            AuthAction::CreateTrigger { .. } | AuthAction::CreateTempTrigger { .. } => {
                let message = "triggers are not available. Subscribe to changes instead";
                return Err(format!("{message}. {IN_FILES}"));
            }
            AuthAction::CreateVtable { .. } => {
                return Err(format!("virtual tables cannot be created. {IN_FILES}"));
            }
            AuthAction::Attach { .. } | AuthAction::Detach { .. } => {
                return Err("ATTACH and DETACH are not available: SQL cannot access files".into());
            }
            // For DROP COLUMN, SQLite gives the column in place of the schema.
            AuthAction::AlterTable { database_name, table_name } => {
                (database_name != "temp").then(|| Definition::AlterTable(table_name.into()))
            }
            _ if is_temporary => None,
            AuthAction::CreateView { .. } => {
                let message = "permanent views are not supported. Use CREATE TEMP VIEW for a view \
                               in this session";
                return Err(format!("{message}. {IN_FILES}"));
            }
            AuthAction::CreateTable { table_name } => {
                Some(Definition::CreateTable(table_name.into()))
            }
            AuthAction::DropTable { table_name } => Some(Definition::DropTable(table_name.into())),

            AuthAction::CreateIndex { index_name, table_name } => {
                Some(Definition::CreateIndex { table: table_name.into(), index: index_name.into() })
            }
            AuthAction::DropIndex { index_name, table_name } => {
                Some(Definition::DropIndex { table: table_name.into(), index: index_name.into() })
            }
            _ => return Err("this statement is not available".into()),
        };
        self.defines_temporary |= definition.is_none();
        // CREATE TABLE goes on to report the indexes of its constraints.
        self.definition = self.definition.take().or(definition);
        Ok(())
    }
}

/// True for a table that describes the schema, and not a user's table with a name like it.
pub(crate) fn is_catalog(table: &str) -> bool {
    let pragma = table.to_lowercase();
    is_schema(table)
        || pragma.strip_prefix("pragma_").is_some_and(|name| DESCRIBING.contains(&name))
}

fn is_schema(table: &str) -> bool {
    let names = ["sqlite_master", "sqlite_schema", "sqlite_temp_master", "sqlite_temp_schema"];
    names.iter().any(|name| name.eq_ignore_ascii_case(table))
}
