//! A session: one thread's way to run SQL on a database.

pub(crate) mod compile;
pub(crate) mod confined;
pub(crate) mod freshness;
mod lent;
mod pragmas;
pub(crate) mod run;
mod schema;
mod send;
mod transaction;

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use quorate::forks::floats::with_standard_floats;
use quorate::schema::compare_decimals;
use quorate::{Access, Database, Freshness, Index, Isolation};
use rusqlite::functions::FunctionFlags;

use crate::batch::Batch;
use crate::context::functions::add_session_functions;
use crate::context::{Context, Counter, Counters, Open};
use crate::direct::Running;
use crate::error::engine;
use crate::guard::Guarded;
use crate::session::compile::prepare::{Action, Cache, Prepared};
use crate::session::run::attempts::Attempts;
use crate::session::transaction::Explicit;
use crate::tables::Tables;
use crate::typing::Slot;
use crate::{
    Description, Error, ErrorKind, InterruptHandle, Params, Rows, SqlValue, StatementKind,
    TableInfo, memory, split, sqlite, vtab,
};

/// Runs SQL on a [`Database`], one statement at a time. It may move between threads.
///
/// Outside of `BEGIN` each statement is a serializable transaction of its own, and runs again after
/// a conflict. Dropping a session rolls its transaction back. A session takes none of the
/// database's `max_connections`, and keeps the database alive as a clone of it does.
pub struct Session {
    pub(crate) cache: Cache,
    /// The query whose rows are streamed, if it runs without SQLite.
    pub(crate) running: Option<Running>,
    pub(crate) catalog: Option<Guarded>,
    pub(crate) main: Guarded,
    pub(crate) context: Rc<Context>,
    pub(crate) tables: Tables,
    /// The session's connection, unless the context has it with a transaction.
    pub(crate) idle: Option<Rc<Open>>,
    /// The rows of the last statement, unless they are streamed.
    pub(crate) rows: Batch,
    pub(crate) database: Database,
    pub(crate) explicit: Option<Explicit>,
    /// None until the program chooses.
    pub(crate) isolation: Option<Isolation>,
    /// None for the database's default.
    pub(crate) freshness: Option<Freshness>,
    /// It is a node or a guest, so others may have commits that it lacks.
    pub(crate) may_lag: bool,
    /// The current statement of the cache has rows to come.
    pub(crate) is_streaming: bool,
    /// The cache and the catalog were made for other temporary objects or settings.
    pub(crate) is_stale: bool,
    pub(crate) wants_foreign_keys: bool,
    pub(crate) last_commit: Option<Index>,
    /// It has made a temporary table or view at some time.
    pub(crate) has_temporary: bool,
    pub(crate) has_warned: bool,
    /// Set during [`Session::describe_without_waiting`].
    pub(crate) leaves_wait_to_driver: bool,
    /// SQLite's `BEGIN` and `COMMIT`, once they were used.
    pub(crate) brackets: [Option<sqlite::Statement>; 2],
    /// The driver knows that a small commit waits for no disk and no other process.
    pub(crate) has_quick_commits: bool,
    pub(crate) commit_check: Option<crate::interrupt::Check>,
    warning_handler: Box<dyn FnMut(&str) + Send>,
}

/// How many rows a statement has changed; none unless it is an INSERT, UPDATE or DELETE.
pub(crate) type Done = Option<u64>;

impl Session {
    /// Opens a session. Never blocks.
    ///
    /// # Errors
    ///
    /// The database is closed.
    pub fn new(database: &Database) -> Result<Session, Error> {
        memory::start();
        let context = Rc::<Context>::default();
        let main = Guarded::open(&context.interrupt)?;
        type Pick = fn(&Counters) -> &Counter;
        let functions: [(&str, Pick); 2] = [
            ("changes", |counters| &counters.changes),
            ("total_changes", |counters| &counters.total_changes),
        ];
        for (name, pick) in functions {
            let (counters, flags) = (Arc::clone(&context.counters), FunctionFlags::SQLITE_UTF8);
            main.trusted(|connection| {
                connection.create_scalar_function(name, 0, flags, move |_| {
                    Ok(pick(&counters).get().unwrap_or(0))
                })
            })?;
        }
        main.trusted(|connection| add_session_functions(connection, &context))?;
        Ok(Session {
            cache: Cache::default(),
            running: None,
            catalog: None,
            main,
            context,
            tables: Tables::default(),
            idle: Some(Open::new(database.connect_internal().map_err(engine)?)),
            rows: Batch::default(),
            database: database.clone(),
            explicit: None,
            isolation: None,
            freshness: None,
            may_lag: database.cluster().is_some() || database.is_guest(),
            is_streaming: false,
            is_stale: false,
            wants_foreign_keys: true,
            last_commit: None,
            has_temporary: false,
            has_warned: false,
            leaves_wait_to_driver: false,
            brackets: [None, None],
            has_quick_commits: false,
            commit_check: None,
            warning_handler: Box::new(|warning| tracing::warn!("{warning}")),
        })
    }

    /// Runs one statement of any sort, and gives its rows. A commit blocks as the engine's does,
    /// and so does the wait for the session's [freshness](Session::set_freshness).
    ///
    /// # Errors
    ///
    /// See [`ErrorKind`]. A query may also fail later, in [`Rows::next`].
    #[inline]
    pub fn query<'p>(
        &mut self,
        sql: &str,
        params: impl Into<Params<'p>>,
    ) -> Result<Rows<'_>, Error> {
        let params = params.into();
        let changed_rows = with_standard_floats(|| self.run(sql, params, false))
            .inspect_err(|_| self.context.pause())?;
        Ok(Rows::new(self, changed_rows))
    }

    /// Runs one statement to its end, and gives the number of rows that it has changed. Errors as
    /// [`Session::query`].
    pub fn execute<'p>(&mut self, sql: &str, params: impl Into<Params<'p>>) -> Result<u64, Error> {
        let mut rows = self.query(sql, params)?;
        while rows.next()?.is_some() {}
        Ok(rows.changed_rows().unwrap_or(0))
    }

    /// Runs the statements of a script in turn, until one fails. The offset of an error counts from
    /// the start of the script.
    pub fn execute_script(&mut self, script: &str) -> Result<(), Error> {
        for (start, sql) in split(script) {
            self.execute(sql, ()).map_err(|error| error.moved_by(start))?;
        }
        Ok(())
    }

    /// Compiles a statement without running it, and keeps it for its next run. The mistakes of a
    /// change of the schema show only when it runs.
    pub fn describe(&mut self, sql: &str) -> Result<&Description, Error> {
        self.finish();
        self.context.interrupt.clear();
        self.prepare(sql)?;
        Ok(&self.cache.current().description)
    }

    /// The tables of the database, without temporary ones.
    pub fn tables(&mut self) -> Result<Vec<TableInfo>, Error> {
        self.finish();
        self.refresh()?;
        Ok(self.tables.all.iter().map(|table| table.info()).collect())
    }

    /// The database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// True between `BEGIN` and the end of its transaction. A `COMMIT` that fails ends it too.
    pub fn in_transaction(&self) -> bool {
        self.explicit.is_some()
    }

    /// The isolation of a plain `BEGIN`; at first [`Isolation::Snapshot`].
    ///
    /// Until [`Session::set_isolation`] is called, single statements are serializable, and so is a
    /// transaction whose first statement is a write with a `SELECT` on its own table.
    pub fn isolation(&self) -> Isolation {
        self.isolation.unwrap_or(Isolation::Snapshot)
    }

    /// Sets the isolation of single statements and of a plain `BEGIN`, from now on.
    pub fn set_isolation(&mut self, isolation: Isolation) {
        self.isolation = Some(isolation);
    }

    /// The index of the session's last commit, for `Freshness::AtLeast` on another node.
    pub fn last_commit(&self) -> Option<Index> {
        self.last_commit
    }

    /// A handle by which another thread interrupts this session's statements.
    pub fn interrupt_handle(&self) -> InterruptHandle {
        InterruptHandle(Arc::clone(&self.context.interrupt))
    }

    /// Has a running statement call `check` on its own thread, many thousand times a second. True
    /// interrupts the statement. This replaces the check before.
    pub fn set_interrupt_check(&mut self, check: impl FnMut() -> bool + Send + 'static) {
        self.context.interrupt.set_check(Some(Box::new(check)));
    }

    /// Gives warnings to `handler`, on the statement's thread, and no longer to `tracing`. A
    /// statement warns if it succeeds without keeping all that it says, such as a foreign key.
    pub fn set_warning_handler(&mut self, handler: impl FnMut(&str) + Send + 'static) {
        self.warning_handler = Box::new(handler);
    }

    /// Gives a driver's warning to the handler.
    #[doc(hidden)]
    pub fn warn(&mut self, warning: &str) {
        self.has_warned = true;
        (self.warning_handler)(warning);
    }

    /// Gives the warning of the last statement's cursors, if they have one.
    #[inline]
    pub(crate) fn pass_on_warning(&mut self) {
        if let Some(warning) = self.context.warning.take() {
            self.warn(&warning);
        }
    }

    /// The way of every statement. It leaves its rows in `self.rows`, or a query that streams them.
    /// `is_selected` says that the caller has made it the current one, and has waited for the
    /// session's freshness.
    fn run(&mut self, sql: &str, params: Params<'_>, is_selected: bool) -> Result<Done, Error> {
        self.finish();
        self.context.interrupt.clear();
        self.context.rowids.is_last_new.set(false);
        // A caller may have caught a panic of the statement before, whose writes must not commit.
        self.leave();
        let mut attempts = Attempts::default();
        attempts.is_confirmed = is_selected;
        let mut is_prepared = is_selected && self.stays_prepared(params);
        loop {
            self.rows.clear();
            if !std::mem::take(&mut is_prepared) {
                self.prepare_for(sql, params)?;
            }
            let values = self.bind(params)?;
            if !self.await_freshness(&mut attempts)? {
                continue;
            }
            if let Some(read) = self.read_by_key(&values) {
                return read.map(|()| None);
            }
            let access = self.access_of_current()?;
            let writes = access == Some(Access::ReadWrite);
            let begins = self.context.open.borrow().is_none();
            if let Some(access) = access.filter(|_| begins) {
                let isolation = self.isolation_for(writes, &values, &attempts);
                if !self.enter(access, isolation, &mut attempts)? {
                    continue;
                }
            }
            self.follow_data(sql)?;
            if !writes {
                return self.act(sql, &values);
            }
            let is_single = self.explicit.is_none();
            let may_be_stale = begins && !attempts.is_fresh && self.may_miss_commits();
            let mut result = self.change(&values, may_be_stale);
            attempts.is_fresh |= matches!(result, Ok(None));
            if is_single {
                result = self.judge(result, &mut attempts);
            }
            if let Some(changed_rows) = result? {
                return Ok(Some(changed_rows));
            }
        }
    }

    /// The transaction that the current statement needs, if it needs one.
    #[inline]
    fn access_of_current(&self) -> Result<Option<Access>, Error> {
        Ok(match &self.cache.current().action {
            Action::Read(_) | Action::Temporary { .. } => Some(Access::ReadOnly),
            Action::Change(_) => {
                self.context.expect_writer()?;
                // A write that finds nothing must catch up with the cluster.
                if self.may_lag {
                    self.context.interrupt.begin_long_work()?;
                }
                Some(Access::ReadWrite)
            }
            _ => None,
        })
    }

    /// The values of the current statement's parameters, in order.
    #[inline]
    pub(crate) fn bind<'p>(
        &mut self,
        params: Params<'p>,
    ) -> Result<Cow<'p, [SqlValue<'p>]>, Error> {
        match params {
            Params::Positional(values) if self.cache.current().takes_as_they_are(values) => {
                self.note_statement();
                Ok(values.into())
            }
            _ => self.bind_converted(params),
        }
    }

    #[inline(never)]
    fn bind_converted<'p>(&mut self, params: Params<'p>) -> Result<Cow<'p, [SqlValue<'p>]>, Error> {
        let numbers = if let Params::WithNumbers(_, numbers) = params { numbers } else { &[] };
        let prepared = self.cache.current();
        let mut values = params.in_order(&prepared.description.parameters)?;
        for slot in &prepared.slots {
            let value = self.value_of_slot(*slot, &values, numbers)?;
            values.to_mut().push(value);
        }
        for at in &prepared.texts {
            if let SqlValue::Integer(number) = values[*at] {
                values.to_mut()[*at] = number.to_string().into();
            }
        }
        for (at, doubt) in &prepared.doubted {
            if let Some(warning) = doubt.judge(&values[*at])? {
                (self.warning_handler)(&warning);
            }
        }
        self.note_statement();
        Ok(values)
    }

    /// Tells the callbacks of the tables about the current statement.
    #[inline]
    pub(crate) fn note_statement(&self) {
        let prepared = self.cache.current();
        self.context.has_collate.set(prepared.has_collate);
        self.context.has_numeric_text.set(prepared.has_numeric_text);
        self.context.ignores_autoids.set(prepared.ignores_autoids);
    }

    /// Runs a statement that writes to no class.
    #[inline]
    fn act(&mut self, sql: &str, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        if let Action::Control(control) = &self.cache.current().action {
            let control = control.clone();
            return self.control(control).map(|()| None);
        }
        self.note_read();
        if let Some(direct) = &self.cache.current().kept.direct {
            if let Some(query) = direct.search() {
                self.running = Running::start(query, &self.context, values);
                if self.running.is_some() {
                    self.is_streaming = true;
                    return Ok(None);
                }
            } else if let Ok(open) = self.context.use_open()
                && let Some(read) =
                    direct.read((&self.context, open.transaction()), values, &mut self.rows)
            {
                drop(open);
                self.leave();
                return read.map(|()| None);
            }
        }
        self.act_by_sqlite(sql, values)
    }

    fn act_by_sqlite(&mut self, sql: &str, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        // One step of SQLite's machine can take any time.
        self.context.interrupt.begin_long_work()?;
        self.join_sqlite()?;
        let result = match &mut self.cache.current_mut().action {
            Action::Read(statement) | Action::Describe(statement) => {
                self.is_streaming = true;
                statement.bind_all(values).inspect_err(|_| self.finish())
            }
            Action::Change(_) | Action::Control(_) => {
                unreachable!("the caller has looked at the action")
            }
            Action::Temporary { .. } => {
                return self.write_temporary(values).map_err(|error| self.follow_sqlite(error));
            }
            Action::Define => self.define(sql, values).map(|()| {
                // It may have run other statements, and the rows are those of the current one.
                self.rows.clear();
                if !self.cache.select("") {
                    self.cache.insert("", Prepared::new(StatementKind::Query, Action::Nothing));
                }
            }),
            Action::Pragma(pragma) => {
                let pragma = *pragma;
                self.pragma(pragma)
            }
            Action::Nothing => Ok(()),
        };
        result.map(|()| None)
    }

    /// Makes the statement the current one of the cache.
    #[inline]
    fn prepare(&mut self, sql: &str) -> Result<(), Error> {
        self.refresh()?;
        if self.cache.select(sql) { Ok(()) } else { self.compile_into_cache(sql, sql, &[]) }
    }

    /// The same in the form for these parameters.
    #[inline(never)]
    pub(crate) fn prepare_for(&mut self, sql: &str, params: Params<'_>) -> Result<(), Error> {
        match params {
            Params::WithNumbers(_, numbers @ [_, ..]) => self.prepare_for_decimals(sql, numbers),
            _ => self.prepare(sql),
        }
    }

    /// True if the statement that a driver has selected needs no second look at the schema: it does
    /// not depend on that, or its transaction will notice a change.
    #[inline]
    fn stays_prepared(&mut self, params: Params<'_>) -> bool {
        !matches!(params, Params::WithNumbers(..))
            && self.cache.current_if_any().is_some_and(|prepared| {
                prepared.kept.direct.is_some() || matches!(prepared.action, Action::Control(_))
            })
    }

    /// The same for the form of the statement that has slots for these decimals.
    #[cold]
    fn prepare_for_decimals(
        &mut self,
        sql: &str,
        numbers: &[(usize, SqlValue<'_>)],
    ) -> Result<(), Error> {
        self.refresh()?;
        let decimals: Vec<usize> = numbers.iter().map(|number| number.0).collect();
        // No statement has a NUL.
        let key = format!("{sql}\0{decimals:?}");
        if self.cache.select(&key) { Ok(()) } else { self.compile_into_cache(&key, sql, &decimals) }
    }

    fn compile_into_cache(
        &mut self,
        key: &str,
        sql: &str,
        decimals: &[usize],
    ) -> Result<(), Error> {
        self.context.interrupt.begin_long_work()?;
        let _meter = self.context.meter_text(sql)?;
        let compiled = match self.compile(sql, decimals) {
            // Another node may have acknowledged the table or column that is missing here.
            Err(error)
                if error.kind() == ErrorKind::Statement && self.confirms_newer_schema()? =>
            {
                self.refresh()?;
                self.compile(sql, decimals)
            }
            compiled => compiled,
        };
        let prepared = compiled.map_err(|error| error.with_file(self.database()))?;
        self.cache.insert(key, prepared);
        Ok(())
    }

    #[cold]
    fn value_of_slot(
        &self,
        (parameter, slot): (usize, Slot),
        values: &[SqlValue<'_>],
        numbers: &[(usize, SqlValue<'_>)],
    ) -> Result<SqlValue<'static>, Error> {
        let digits = values[parameter].borrowed();
        let found = numbers.binary_search_by_key(&parameter, |number| number.0);
        let number = found.map_or(&values[parameter], |at| &numbers[at].1).borrowed();
        let old: Option<String> = match number {
            _ if slot == Slot::Number => return Ok(number.into_owned()),
            SqlValue::Integer(number) => Some(number.to_string()),
            // Only SQLite knows the digits that it writes.
            SqlValue::Real(number) => self
                .main
                .trusted(|it| it.query_row("SELECT CAST(? AS TEXT)", [number], |row| row.get(0)))?,
            _ => None,
        };
        Ok(match (old, digits) {
            (Some(old), SqlValue::Text(new)) if compare_decimals(&new, &old).is_eq() => old.into(),
            (_, digits) => digits.into_owned(),
        })
    }

    /// Follows a change of the schema, made here or on another node. An open transaction keeps the
    /// schema of its snapshot.
    #[inline]
    pub(crate) fn refresh(&mut self) -> Result<(), Error> {
        let is_current = self.has_current_tables();
        if self.is_stale {
            self.main.run("PRAGMA automatic_index = ON")?; // `drop_unsafe_indexes` switches it off
        }
        if !is_current || self.is_stale {
            (self.cache, self.catalog, self.is_stale) = (Cache::default(), None, false);
        }
        if is_current { Ok(()) } else { self.declare_tables() }
    }

    #[inline]
    pub(crate) fn has_current_tables(&self) -> bool {
        self.context.open.borrow().is_some() || self.tables.are_of(self.database.dictionary())
    }

    /// Declares the tables of the newest schema.
    #[cold]
    fn declare_tables(&mut self) -> Result<(), Error> {
        let tables = loop {
            let dictionary = self.database.dictionary();
            let tables = Tables::new(&self.database, dictionary);
            if std::ptr::eq(dictionary, self.database.dictionary()) {
                break tables;
            }
        };
        self.tables = Tables::default();
        vtab::declare(&self.main.connection, &self.context, &tables)?;
        // Views remember the columns of their tables until SQLite reads its schema again.
        self.main.run("PRAGMA writable_schema = RESET")?;
        self.context.tables.replace(tables.by_exact_name());
        self.tables = tables;
        Ok(())
    }

    /// Steps the query whose rows are streamed. False at its end.
    #[inline]
    pub(crate) fn step(&mut self) -> Result<bool, Error> {
        let stepped = match &mut self.running {
            Some(running) => running.step(&self.context),
            None => match &mut self.cache.current_mut().action {
                Action::Read(statement) | Action::Describe(statement) => statement.step(),
                _ => Ok(false),
            },
        };
        if !matches!(stepped, Ok(true)) {
            self.finish();
        }
        stepped.map_err(|error| self.error_of_query(error))
    }

    #[cold]
    pub(crate) fn error_of_query(&mut self, error: Error) -> Error {
        let error = self.context.failure.take().unwrap_or(error);
        self.follow_sqlite(error)
    }

    /// Ends the query whose rows are streamed, if there is one.
    #[inline]
    pub(crate) fn finish(&mut self) {
        if std::mem::take(&mut self.is_streaming) {
            if self.running.take().is_none()
                && let Action::Read(statement) | Action::Describe(statement) =
                    &mut self.cache.current_mut().action
            {
                statement.reset();
            }
            self.leave();
        }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("database", &self.database.name())
            .field("in_transaction", &self.in_transaction())
            .finish_non_exhaustive()
    }
}
