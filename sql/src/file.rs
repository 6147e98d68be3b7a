//! SQL on a SQLite file, with the classes as read-only tables beside it. It serves the shell, and
//! is no public interface.
//!
//! Statements and transactions are SQLite's own, without a guard. SQLite looks for a class only if
//! it finds no table, under whatever name of a schema: so `classes.Item` is always the class. Each
//! statement reads the classes from a snapshot of its own.

use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use quorate::{Access, Database, Isolation};
use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::context::functions::add_conversions;
use crate::context::{Context, Open};
use crate::decimal::Mode;
use crate::error::engine;
use crate::guard::{STEPS_PER_LOOK, VOLATILE, add_functions};
use crate::memory::{self, Meter};
use crate::plan::Planning;
use crate::sqlite::{IS_VOLATILE, READS_VIEW, Statement, internal};
use crate::syntax::{Body, Tree};
use crate::tables::Tables;
use crate::typing::{Other, Surroundings, type_statement};
use crate::value::OwnedRow;
use crate::{Column, Error, ErrorKind, Params, SqlValue, hidden, vtab};

/// A connection to a file, which also reads the classes of a database.
pub struct FileSession {
    connection: Rc<Connection>,
    context: Rc<Context>,
    database: Database,
    tables: Tables,
    /// SQLite's own modules, such as `fts5`, which no class may replace.
    modules: Vec<String>,
    shows_classes: bool,
    /// SQLite would report an interrupt even behind a commit.
    is_committing: Arc<AtomicBool>,
    view_reads: Reads,
}

/// The tables and columns that a statement reads in its views and triggers.
type Reads = Arc<Mutex<Vec<(String, String)>>>;

/// A compiled statement, which runs when its first row is asked for.
pub struct FileStatement<'s> {
    statement: Statement,
    snapshot: Snapshot<'s>,
    writes: bool,
    counts_rows: bool,
    /// The rows of a write, which must be complete before anybody sees them.
    gathered: Option<std::vec::IntoIter<OwnedRow>>,
    warnings: Vec<String>,
}

/// Ends the snapshot of the classes when it is dropped.
struct Snapshot<'s>(&'s FileSession);

impl FileSession {
    /// A statement ends once `is_interrupted` says true.
    pub fn new(
        database: &Database,
        connection: Connection,
        is_interrupted: fn() -> bool,
    ) -> Result<FileSession, Error> {
        memory::start();
        let (context, is_committing) = (Rc::<Context>::default(), Arc::default());
        context.interrupt.set_check(Some(Box::new(is_interrupted)));
        // A column of the file may have any collation, and hold any value.
        context.has_collate.set(true);
        context.has_numeric_text.set(true);
        add_conversions(&connection, &context).map_err(internal)?;
        let view_reads = Reads::default();
        Ok(FileSession {
            modules: configure(
                &connection,
                &is_committing,
                Arc::clone(&view_reads),
                is_interrupted,
            )
            .map_err(internal)?,
            connection: Rc::new(connection),
            context,
            database: database.clone(),
            tables: Tables::default(),
            shows_classes: false,
            is_committing,
            view_reads,
        })
    }

    /// True between `BEGIN` and the end of its transaction.
    pub fn in_transaction(&self) -> bool {
        !self.connection.is_autocommit()
    }

    /// Compiles one statement.
    pub fn prepare(&mut self, sql: &str) -> Result<FileStatement<'_>, Error> {
        self.context.interrupt.clear();
        let tree = Tree::parse(sql)?;
        let starts = |words: &str| tree.starts_with(words);
        // Scripts drop each table before they create it, and a class may have the same name.
        self.begin(!starts("DROP TABLE IF EXISTS") && !starts("DROP VIEW IF EXISTS"))?;
        let snapshot = Snapshot(self);
        self.is_committing.store(false, Ordering::Relaxed);
        let mut planning = Planning::new(&tree);
        planning.has_or = true; // perhaps in a view
        self.context.planning.replace(planning);
        self.context.is_planned.set(false);
        self.take_view_reads();
        let mut compiled = Statement::verbatim(&self.connection, sql);
        if self.context.is_planned.get() {
            let encoding: String = self
                .connection
                .query_row("PRAGMA encoding", [], |row| row.get(0))
                .map_err(internal)?;
            self.context.is_utf16.set(encoding != "UTF-8");
            compiled = Statement::new(&self.connection, sql);
        } else if !starts("CREATE VIEW") && !starts("CREATE TRIGGER") {
            // The file keeps the text of those two, so they are never rewritten.
            compiled = compiled.and_then(|statement| statement.guarded(sql, false));
        }
        let mut statement = compiled.map_err(|error| self.explained(error))?;
        Params::from(()).in_order(&statement.parameter_names())?;
        let mut warnings = Vec::from_iter(self.warning_of_views());
        if self.context.is_planned.get() && !matches!(tree.body, Body::Other) {
            statement = self.made_exact(&tree, statement, &mut warnings)?;
        }
        self.context.pause();
        let writes = !statement.is_read_only() && !starts("EXPLAIN");
        let counts_rows =
            writes && ["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"].into_iter().any(starts);
        Ok(FileStatement { statement, snapshot, writes, counts_rows, gathered: None, warnings })
    }

    /// The statement with the edits for its decimals. A column of the file may hold any value, so
    /// nothing is refused.
    fn made_exact(
        &self,
        tree: &Tree<'_>,
        statement: Statement,
        warnings: &mut Vec<String>,
    ) -> Result<Statement, Error> {
        const FIND: &str =
            "SELECT 1 FROM pragma_table_list(?1) WHERE ?2 IS NULL OR schema = ?2 COLLATE NOCASE";
        let other = |schema: Option<&str>, name: &str| {
            self.tables.find_read(name)?;
            self.connection.query_row(FIND, (name, schema), |_| Ok(Other::Table(None))).ok()
        };
        let interrupt = &self.context.interrupt;
        let around =
            Surroundings { tables: &self.tables, other: &other, interrupt, mode: Mode::Lenient };
        let typed = type_statement(tree, around, &[])?;
        if !typed.has_decimals {
            return Ok(statement);
        }
        warnings.extend(typed.refusal.iter().map(Error::to_string));
        warnings.extend_from_slice(&typed.warnings);
        match statement.edited(&typed.edits.apply()) {
            Err(error) if error.kind() == ErrorKind::Statement => {
                warnings.push(typed.if_unedited().to_owned());
                Ok(statement)
            }
            edited => edited,
        }
    }

    fn take_view_reads(&self) -> Vec<(String, String)> {
        std::mem::take(&mut *self.view_reads.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The file keeps the text of a view or trigger as it was written.
    fn warning_of_views(&self) -> Option<String> {
        let (table, column) = self.take_view_reads().into_iter().find(|(table, column)| {
            self.tables
                .find(table)
                .is_some_and(|it| it.column(column).is_some_and(|at| it.columns[at].is_decimal()))
        })?;
        Some(format!(
            "a view or trigger reads {table}.{column}, so calculations with that decimal are \
             rounded to about 15 digits. Read the class itself"
        ))
    }

    /// Takes a snapshot, and declares the classes of its schema.
    fn begin(&mut self, shows_classes: bool) -> Result<(), Error> {
        loop {
            let connection = self.database.connect_internal().map_err(engine)?;
            // The file can be read without a quorum, so the classes must not fail its statements.
            let wants_current = self.database.default_freshness() != quorate::Freshness::Local;
            connection.fresh_if_possible(wants_current, None).map_err(engine)?;
            let mut open = Open::new(connection);
            Open::own(&mut open).begin(Access::ReadOnly, Isolation::Snapshot).map_err(engine)?;
            if self.tables.are_of(open.transaction().dictionary()) {
                self.show_classes(shows_classes)?;
                self.context.open.replace(Some(open));
                return Ok(());
            }
            self.show_classes(false)?;
            // Views remember the columns of their tables until SQLite reads its schema again.
            self.connection.execute_batch("PRAGMA writable_schema = RESET").map_err(internal)?;
            self.tables = Tables::new(&self.database, self.database.dictionary());
            self.context.tables.replace(self.tables.by_exact_name());
        }
    }

    fn show_classes(&mut self, shows: bool) -> Result<(), Error> {
        if self.shows_classes != shows {
            let module = shows.then_some(&vtab::READ_ONLY);
            for table in self.tables.all.iter().chain(&self.tables.functions) {
                if !self.modules.iter().any(|name| name.eq_ignore_ascii_case(&table.name)) {
                    vtab::set_module(&self.connection, &self.context, table, module)?;
                }
            }
            self.shows_classes = shows;
        }
        Ok(())
    }

    fn explained(&self, error: Error) -> Error {
        let error = self.context.failure.take().unwrap_or(error);
        let text = error.to_string();
        let refused = text.strip_prefix("table ").and_then(|rest| rest.split_once(" may not be "));
        match refused.and_then(|(name, _)| self.tables.find(name)) {
            Some(_) => error.with_note(
                "it is a class, and classes are read-only while a SQLite file is open. Run .open \
                 without a name to return to the classes",
            ),
            None => error,
        }
    }
}

/// Returns the names of the connection's modules.
fn configure(
    connection: &Connection,
    is_committing: &Arc<AtomicBool>,
    view_reads: Reads,
    is_interrupted: fn() -> bool,
) -> rusqlite::Result<Vec<String>> {
    add_functions(connection)?;
    hidden::create_collations(connection)?;
    // SQLite's usual default, for which scripts are written. The one compiled in has another.
    connection.execute_batch("PRAGMA foreign_keys = OFF")?;
    let (set, read) = (Arc::clone(is_committing), Arc::clone(is_committing));
    connection.commit_hook(Some(move || {
        set.store(true, Ordering::Relaxed);
        false
    }))?;
    let is_due = move || is_interrupted() && !read.load(Ordering::Relaxed);
    connection.progress_handler(STEPS_PER_LOOK, Some(is_due))?;
    connection.authorizer(Some(move |context: AuthContext<'_>| {
        if let AuthAction::Function { function_name } = context.action
            && VOLATILE.contains(&function_name)
        {
            IS_VOLATILE.set(true);
        }
        if context.accessor.is_some() {
            READS_VIEW.set(true);
            if let AuthAction::Read { table_name, column_name } = context.action {
                let mut reads = view_reads.lock().unwrap_or_else(PoisonError::into_inner);
                reads.push((table_name.to_owned(), column_name.to_owned()));
            }
        }
        Authorization::Allow
    }))?;
    connection.prepare("PRAGMA module_list")?.query_map([], |row| row.get(0))?.collect()
}

impl FileStatement<'_> {
    /// True if it may change a file or a temporary table.
    pub fn writes(&self) -> bool {
        self.writes
    }

    /// What it does other than it says.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The columns. They are sure only after the first call of [`FileStatement::next_row`], which
    /// may find that the file has another schema.
    pub fn columns(&self) -> Vec<Column> {
        let FileSession { connection, tables, .. } = self.snapshot.0;
        // If the file has a table of a class's name, the origin of a column may mean either.
        let is_class = |name: &str| connection.table_exists(Some("main"), name) == Ok(false);
        tables.columns_of(&self.statement, is_class)
    }

    /// How many rows an INSERT, UPDATE or DELETE has changed, once it has run.
    pub fn changed_rows(&self) -> Option<u64> {
        self.counts_rows.then(|| self.snapshot.0.connection.changes())
    }

    /// The next row. It must not be called after the end, or after an error.
    pub fn next_row(&mut self) -> Result<Option<Vec<SqlValue<'static>>>, Error> {
        if !self.writes {
            return self.step(&mut Meter::default());
        }
        if self.gathered.is_none() {
            let mut meter = Meter::default();
            let rows = std::iter::from_fn(|| self.step(&mut meter).transpose());
            let rows = rows.collect::<Result<Vec<_>, _>>().inspect_err(|error| self.undo(error))?;
            self.gathered = Some(rows.into_iter());
        }
        Ok(self.gathered.as_mut().and_then(Iterator::next))
    }

    fn step(&mut self, meter: &mut Meter) -> Result<Option<OwnedRow>, Error> {
        if !self.statement.step().map_err(|error| self.snapshot.0.explained(error))? {
            return Ok(None);
        }
        let mut row = Vec::new();
        let values = (0..self.statement.width()).map(|at| self.statement.value(at));
        meter.gather(values, |value| row.push(value))?;
        Ok(Some(row))
    }

    /// SQLite keeps a write that is left among its rows, or is interrupted at its very end.
    fn undo(&mut self, error: &Error) {
        let session = self.snapshot.0;
        if error.kind() == ErrorKind::Memory && session.connection.is_busy() {
            session.connection.get_interrupt_handle().interrupt();
            let _ = self.statement.step();
        } else if error.kind() == ErrorKind::Interrupted && session.in_transaction() {
            let _ = session.connection.execute_batch("ROLLBACK");
        }
    }
}

impl Drop for Snapshot<'_> {
    fn drop(&mut self) {
        self.0.context.open.take();
    }
}

impl std::fmt::Debug for FileSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileSession").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for FileStatement<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileStatement").finish_non_exhaustive()
    }
}
