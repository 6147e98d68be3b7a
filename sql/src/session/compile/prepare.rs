//! From the text of a statement to the things that run it, and the cache of those.

use std::rc::Rc;

use foldhash::HashMap;
use quorate::forks::floats::with_standard_floats;

use crate::guard::{Facts, is_catalog};
use crate::plan::{Assumptions, Planning, WideColumns};
use crate::session::pragmas;
use crate::session::pragmas::Pragma;
use crate::session::run::change::Change;
use crate::sqlite::Statement;
use crate::syntax::{self, Body, Control, Tree, Verb};
use crate::tables::expiry;
use crate::{Column, Error, Session, SqlValue};

/// The statements that a session keeps compiled, and the bytes of their texts.
const CACHED_STATEMENTS: usize = 256;
const CACHED_BYTES: usize = 4 << 20;

/// The sorts of statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatementKind {
    /// `SELECT`, `EXPLAIN`, `PRAGMA`, or no statement at all.
    Query,
    /// `INSERT`, `UPDATE` or `DELETE`.
    Write,
    /// `CREATE`, `ALTER` or `DROP`.
    Schema,
    /// `BEGIN`, `COMMIT`, `ROLLBACK`, `SAVEPOINT` or `RELEASE`.
    Transaction,
}

/// The facts of a statement that are known before it runs; see [`Session::describe`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Description {
    /// Its sort.
    pub kind: StatementKind,
    /// Its parameters in order, named as in the text (`:name`, `?2`); none for `?`.
    pub parameters: Vec<Option<String>>,
    /// The columns of its result; empty if it gives no rows.
    pub columns: Vec<Column>,
    /// True for a write such as `INSERT INTO t ... WHERE NOT EXISTS (SELECT ... FROM t)`, which
    /// decides by rows of its table that it only reads. Snapshot isolation does not protect those.
    pub queries_its_table: bool,
    /// The positions of parameters, each with what it is compared with.
    #[doc(hidden)]
    pub compared: Vec<(usize, crate::Compared)>,
    /// The positions of the parameters that meet text or a decimal, so that a driver passes a
    /// decimal as its digits. True if the parameter is a bound of plain text.
    #[doc(hidden)]
    pub as_text: Vec<(usize, bool)>,
    /// Those among them for which a driver must pass the number too, in [`Params::WithNumbers`].
    /// True if the statement uses the number itself, and not only its text.
    ///
    /// [`Params::WithNumbers`]: crate::Params::WithNumbers
    #[doc(hidden)]
    pub mixed: Vec<(usize, bool)>,
}

pub(crate) struct Prepared {
    pub(crate) description: Description,
    pub(crate) action: Action,
    /// The types of the result's columns; empty if they are not known.
    pub(crate) types: Vec<crate::typing::Ty>,
    /// The positions of parameters, each with a column that may be unable to read it.
    pub(crate) doubted: Vec<(usize, crate::typing::Doubt)>,
    /// The positions of the parameters that are only compared with columns of text.
    pub(crate) texts: Vec<usize>,
    /// The positions of the parameters that it was compiled to take as decimals with a number.
    pub(crate) decimals: Vec<usize>,
    /// The parameters that it has for those, behind the user's.
    pub(crate) slots: Vec<(usize, crate::typing::Slot)>,
    pub(crate) kept: crate::session::run::driver::Kept,
    pub(crate) has_collate: bool,
    pub(crate) has_numeric_text: bool,
    /// A write that names no autoid, and so must not make its rows take one early.
    pub(crate) ignores_autoids: bool,
    pub(crate) assumptions: Assumptions,
    /// See [`Planning::wide_keys`].
    pub(crate) wide_keys: WideColumns,
}

pub(crate) enum Action {
    Nothing,
    /// Reads classes or temporary tables.
    Read(Statement),
    /// Reads the catalog.
    Describe(Statement),
    /// Writes to a temporary table, or defines a temporary object.
    Temporary {
        statement: Statement,
        is_insert: bool,
        /// It has `ON CONFLICT`, so it may change a row without inserting one.
        is_upsert: bool,
    },
    Change(Box<Change>),
    Control(Control),
    /// Changes the schema. It is compiled when it runs, against the schema of that moment.
    Define,
    Pragma(Pragma),
}

/// Compiled statements by their text. When it is full, the least recently used one goes.
#[derive(Default)]
pub(crate) struct Cache {
    /// The statement that was asked for last. Each run looks at it many times.
    current: Option<Box<Entry>>,
    /// All others, with a gap at the position of the current one.
    entries: Vec<Option<Box<Entry>>>,
    positions: HashMap<Rc<str>, usize>,
    clock: u64,
    bytes: usize,
}

struct Entry {
    sql: Rc<str>,
    position: usize,
    used: u64,
    prepared: Prepared,
}

const SELECTED: &str = "a statement was asked for";

impl Cache {
    /// Makes the statement the current one, if it is there.
    #[inline]
    pub(crate) fn select(&mut self, sql: &str) -> bool {
        self.current.as_ref().is_some_and(|entry| *entry.sql == *sql) || self.select_other(sql)
    }

    #[inline(never)]
    fn select_other(&mut self, sql: &str) -> bool {
        let Some(&position) = self.positions.get(sql) else { return false };
        self.put_back();
        self.current = self.entries[position].take();
        true
    }

    fn put_back(&mut self) {
        let Some(mut entry) = self.current.take() else { return };
        self.clock += 1;
        entry.used = self.clock;
        let position = entry.position;
        self.entries[position] = Some(entry);
    }

    /// Adds a statement as the current one.
    pub(crate) fn insert(&mut self, sql: &str, prepared: Prepared) {
        self.put_back();
        self.bytes += sql.len();
        while self.entries.len() >= CACHED_STATEMENTS || self.bytes > CACHED_BYTES {
            let oldest = self.entries.iter().flatten().min_by_key(|entry| entry.used);
            let Some(&Entry { position, .. }) = oldest.map(Box::as_ref) else { break };
            let gone = self.entries.swap_remove(position).expect("it was just found");
            self.bytes -= gone.sql.len();
            self.positions.remove(&gone.sql);
            if let Some(Some(moved)) = self.entries.get_mut(position) {
                moved.position = position;
                self.positions.insert(Rc::clone(&moved.sql), position);
            }
        }
        let sql = Rc::<str>::from(sql);
        let position = self.entries.len();
        self.positions.insert(Rc::clone(&sql), position);
        self.entries.push(None);
        self.current = Some(Box::new(Entry { sql, position, used: 0, prepared }));
    }

    #[inline]
    pub(crate) fn current(&self) -> &Prepared {
        &self.current.as_ref().expect(SELECTED).prepared
    }

    /// None if the cache was emptied since a statement was asked for.
    #[inline]
    pub(crate) fn current_if_any(&mut self) -> Option<&mut Prepared> {
        self.current.as_mut().map(|entry| &mut entry.prepared)
    }

    #[inline]
    pub(crate) fn current_mut(&mut self) -> &mut Prepared {
        self.current_if_any().expect(SELECTED)
    }
}

impl Prepared {
    /// True if these are all its parameters, and none needs a conversion or a look.
    #[inline]
    pub(crate) fn takes_as_they_are(&self, values: &[SqlValue<'_>]) -> bool {
        values.len() == self.description.parameters.len()
            && self.slots.len() + self.texts.len() + self.doubted.len() == 0
    }

    pub(crate) fn new(kind: StatementKind, action: Action) -> Prepared {
        let (parameters, columns) = (Vec::new(), Vec::new());
        let description = Description {
            kind,
            parameters,
            columns,
            queries_its_table: false,
            compared: Vec::new(),
            as_text: Vec::new(),
            mixed: Vec::new(),
        };
        Prepared {
            description,
            action,
            types: Vec::new(),
            doubted: Vec::new(),
            texts: Vec::new(),
            decimals: Vec::new(),
            slots: Vec::new(),
            kept: crate::session::run::driver::Kept::default(),
            has_collate: false,
            has_numeric_text: false,
            ignores_autoids: false,
            assumptions: Vec::new(),
            wide_keys: Vec::new(),
        }
    }
}

impl Session {
    pub(crate) fn compile(&mut self, sql: &str, decimals: &[usize]) -> Result<Prepared, Error> {
        let prepared = self.compile_and_plan(sql, decimals, false);
        // The planner may have resumed the transaction, and perhaps no statement follows.
        self.context.pause();
        prepared
    }

    /// `decimals` as in [`Prepared::decimals`]. `is_running` if the statement has its transaction.
    pub(crate) fn compile_and_plan(
        &mut self,
        sql: &str,
        decimals: &[usize],
        is_running: bool,
    ) -> Result<Prepared, Error> {
        let tree = Tree::parse(sql)?;
        with_standard_floats(|| {
            let prepared = self.compile_verbatim(&tree)?;
            match prepared.action {
                Action::Read(_) | Action::Change(_) | Action::Temporary { .. } | Action::Define => {
                    self.with_types(&tree, prepared, decimals, is_running)
                }
                _ => Ok(prepared),
            }
        })
    }

    pub(crate) fn compile_verbatim(&mut self, tree: &Tree<'_>) -> Result<Prepared, Error> {
        let has_collate = tree.may_collate_lists();
        self.context.has_collate.set(has_collate);
        let mut planning = Planning::new(tree);
        planning.has_or |= self.has_temporary; // in a view
        planning.lacks_rowid &= !self.has_temporary;
        self.context.planning.replace(planning);
        let mut prepared = self.compile_tree(tree).map_err(|error| {
            // A table that could not be declared has the better message.
            self.context.failure.take().unwrap_or(error)
        })?;
        // The collation of an index of a class has no say in queries.
        if tree.starts_with("CREATE")
            && tree.has_word("COLLATE")
            && !matches!(prepared.action, Action::Define)
        {
            self.context.has_defined_collate.set(true);
        }
        prepared.has_collate = has_collate;
        let planning = self.context.planning.take();
        (prepared.assumptions, prepared.wide_keys) = (planning.assumptions, planning.wide_keys);
        Ok(prepared)
    }

    fn compile_tree(&mut self, tree: &Tree<'_>) -> Result<Prepared, Error> {
        match &tree.body {
            _ if tree.is_explain => self.compile_plain(tree, None),
            Body::Query(_) => self.compile_plain(tree, None),
            Body::Write(write) => match self.compile_change(tree, write)? {
                Some(change) => Ok(change),
                None => self.compile_plain(tree, Some(write.verb == Verb::Insert)),
            },
            // SQLite has the better message, and can write to a temporary table by itself.
            Body::Mistake(token) => match self.main.compile(tree.sql)?.1.target {
                Some(_) => Err(tree.syntax_error(*token)),
                None => self.compile_plain(tree, Some(false)),
            },
            Body::Create { .. } | Body::Other => self.compile_command(tree),
        }
    }

    /// Compiles what is neither a query nor a write.
    fn compile_command(&mut self, tree: &Tree<'_>) -> Result<Prepared, Error> {
        let starts = |words: &str| tree.starts_with(words);
        if let Some(control) = tree.control()? {
            return Ok(Prepared::new(StatementKind::Transaction, Action::Control(control)));
        }
        if starts("VACUUM") && tree.tokens.len() > 1 {
            return Err(Error::refused(
                "VACUUM with arguments is not available: SQL cannot access files. Make a backup of \
                 the database instead",
            ));
        }
        if tree.tokens.is_empty() || starts("VACUUM") || starts("REINDEX") {
            return Ok(Prepared::new(StatementKind::Query, Action::Nothing));
        }
        if starts("ANALYZE") {
            return Ok(Prepared::new(StatementKind::Query, Action::Pragma(Pragma::Analyze)));
        }
        if let Some(pragma) = pragmas::compile(tree)? {
            return Ok(pragma);
        }
        if starts("CREATE") || starts("ALTER") || starts("DROP") {
            let is_temporary = starts("CREATE TEMP") || starts("CREATE TEMPORARY");
            let (plain, rules) = syntax::expiry::split(tree)?;
            if !is_temporary && !self.defines_temporary(plain, tree)? {
                let mut prepared = Prepared::new(StatementKind::Schema, Action::Define);
                if let Some(start) = tree.query_of_new_table() {
                    let query = self.main.compile(&tree.sql[start..]);
                    let (query, _) = query.map_err(|error| error.moved_by(start))?;
                    prepared.description.parameters = query.parameter_names();
                }
                return Ok(prepared);
            }
            if !rules.is_empty() {
                return Err(expiry::temporary());
            }
            // SQLite reads its own schema for each definition, so the guard cannot tell this.
            if tree.names().any(|name| is_catalog(&name)) {
                return Err(mixed_with_catalog());
            }
        }
        self.compile_plain(tree, None)
    }

    /// Compiles a statement that SQLite runs as it is. `is_insert` is none unless it writes rows.
    fn compile_plain(
        &mut self,
        tree: &Tree<'_>,
        is_insert: Option<bool>,
    ) -> Result<Prepared, Error> {
        let (mut statement, facts) = self.compile_noting_keys(tree.sql)?;
        let is_read = tree.is_explain || statement.is_read_only();
        let describes = facts.describes && !facts.defines_temporary && !tree.is_explain;
        if describes {
            let reads_rows =
                facts.reads.iter().any(|(table, _)| self.tables.find_read(table).is_some());
            if reads_rows || facts.uses_temporary || is_insert.is_some() {
                return Err(mixed_with_catalog());
            }
            statement = self.catalog()?.compile(tree.sql)?.0;
        }
        let (parameters, columns) = (statement.parameter_names(), self.columns_of(&statement));
        let (kind, action) = match is_insert {
            _ if describes => (StatementKind::Query, Action::Describe(statement)),
            _ if is_read => (StatementKind::Query, Action::Read(statement)),
            Some(is_insert) => {
                let is_upsert = tree.write().is_some_and(|write| !write.upserts.is_empty());
                (StatementKind::Write, Action::Temporary { statement, is_insert, is_upsert })
            }
            None if facts.definition.is_some() => {
                return Err(Error::refused("use CREATE TEMP to create a temporary object"));
            }
            None => (
                StatementKind::Schema,
                Action::Temporary { statement, is_insert: false, is_upsert: false },
            ),
        };
        let mut prepared = Prepared::new(kind, action);
        (prepared.description.parameters, prepared.description.columns) = (parameters, columns);
        // Only there can a column of numeric affinity hold text.
        prepared.has_numeric_text = facts.uses_temporary;
        Ok(prepared)
    }

    fn defines_temporary(&self, sql: &str, tree: &Tree<'_>) -> Result<bool, Error> {
        // Errors come when the statement runs.
        Ok(self.catalog_for(tree)?.compile(sql).is_ok_and(|(_, facts)| facts.defines_temporary))
    }

    pub(crate) fn columns_of(&self, statement: &Statement) -> Vec<Column> {
        self.tables.columns_of(statement, |_| true)
    }

    /// True if the text of the statement reads an autoid, also as `*` or `rowid`.
    pub(crate) fn names_autoid(&self, facts: &Facts) -> bool {
        facts.reads.iter().any(|(table, column)| {
            let table = self.tables.find_read(table).filter(|table| table.class().autoid.is_some());
            let key = table.and_then(|table| Some(&table.columns[table.row_key?].name));
            key.is_some_and(|key| key == column || column == "ROWID")
        })
    }
}

pub(crate) fn mixed_with_catalog() -> Error {
    Error::refused("sqlite_master and the pragmas cannot be used with tables in one statement")
}
