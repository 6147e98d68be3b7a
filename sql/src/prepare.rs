//! From the text of a statement to the things that run it, and the cache of those.

use std::rc::Rc;

use foldhash::HashMap;
use quorate::forks::floats::with_standard_floats;
use quorate::schema::Type;

use crate::change::Change;
use crate::define::query_start;
use crate::guard::{Facts, is_catalog};
use crate::plan::{Assumptions, Planning, WideColumns};
use crate::pragmas::{self, Pragma};
use crate::shape::{self, Control, Reader, hazards};
use crate::sqlite::Statement;
use crate::tokens::Token;
use crate::{Column, Error, Session, expiry};

/// The statements that a session keeps compiled, and the bytes of their texts.
const CACHED_STATEMENTS: usize = 256;
const CACHED_BYTES: usize = 4 << 20;

pub(crate) const ROWID: [&str; 3] = ["rowid", "oid", "_rowid_"];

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
    pub(crate) kept: crate::driver::Kept,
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
    entries: Vec<Entry>,
    positions: HashMap<Rc<str>, usize>,
    /// The position of the statement that was asked for last.
    current: usize,
    clock: u64,
    bytes: usize,
}

struct Entry {
    sql: Rc<str>,
    used: u64,
    prepared: Prepared,
}

impl Cache {
    /// Makes the statement the current one, if it is there.
    #[inline]
    pub(crate) fn select(&mut self, sql: &str) -> bool {
        if self.entries.get(self.current).is_some_and(|entry| *entry.sql == *sql) {
            return true;
        }
        let Some(position) = self.positions.get(sql) else { return false };
        (self.current, self.clock) = (*position, self.clock + 1);
        self.entries[self.current].used = self.clock;
        true
    }

    /// Adds a statement as the current one.
    pub(crate) fn insert(&mut self, sql: &str, prepared: Prepared) {
        self.bytes += sql.len();
        while self.entries.len() >= CACHED_STATEMENTS || self.bytes > CACHED_BYTES {
            let oldest = (0..self.entries.len()).min_by_key(|at| self.entries[*at].used);
            let Some(oldest) = oldest else { break };
            let gone = self.entries.swap_remove(oldest);
            self.bytes -= gone.sql.len();
            self.positions.remove(&gone.sql);
            if let Some(moved) = self.entries.get(oldest) {
                self.positions.insert(Rc::clone(&moved.sql), oldest);
            }
        }
        let sql = Rc::<str>::from(sql);
        (self.current, self.clock) = (self.entries.len(), self.clock + 1);
        self.positions.insert(Rc::clone(&sql), self.current);
        self.entries.push(Entry { sql, used: self.clock, prepared });
    }

    #[inline]
    pub(crate) fn current(&self) -> &Prepared {
        &self.entries[self.current].prepared
    }

    #[inline]
    pub(crate) fn current_mut(&mut self) -> &mut Prepared {
        &mut self.entries[self.current].prepared
    }
}

impl Prepared {
    pub(crate) fn new(kind: StatementKind, action: Action) -> Prepared {
        let (parameters, columns) = (Vec::new(), Vec::new());
        let description = Description {
            kind,
            parameters,
            columns,
            queries_its_table: false,
            compared: Vec::new(),
            as_text: Vec::new(),
        };
        Prepared {
            description,
            action,
            types: Vec::new(),
            doubted: Vec::new(),
            texts: Vec::new(),
            kept: crate::driver::Kept::default(),
            has_collate: false,
            has_numeric_text: false,
            ignores_autoids: false,
            assumptions: Vec::new(),
            wide_keys: Vec::new(),
        }
    }
}

impl Session {
    pub(crate) fn compile(&mut self, sql: &str) -> Result<Prepared, Error> {
        let prepared = self.compile_and_plan(sql);
        // The planner may have resumed the transaction, and perhaps no statement follows.
        self.context.pause();
        prepared
    }

    pub(crate) fn compile_and_plan(&mut self, sql: &str) -> Result<Prepared, Error> {
        let tokens = shape::statement(sql)?;
        with_standard_floats(|| {
            let prepared = self.compile_verbatim(sql, &tokens)?;
            if matches!(prepared.action, Action::Describe(_)) {
                Ok(prepared)
            } else {
                self.with_types(sql, &tokens, prepared)
            }
        })
    }

    pub(crate) fn compile_verbatim(
        &mut self,
        sql: &str,
        tokens: &[Token<'_>],
    ) -> Result<Prepared, Error> {
        let has_collate = hazards::may_collate_lists(tokens);
        self.context.has_collate.set(has_collate);
        let is_rowid = |name: String| ROWID.iter().any(|rowid| rowid.eq_ignore_ascii_case(&name));
        let mut planning = Planning::new(tokens);
        planning.has_or |= self.has_temporary; // in a view
        planning.lacks_rowid =
            !self.has_temporary && !tokens.iter().filter_map(Token::name).any(is_rowid);
        self.context.planning.replace(planning);
        let mut prepared = self.compile_tokens(sql, tokens).map_err(|error| {
            // A table that could not be declared has the better message.
            self.context.failure.take().unwrap_or(error)
        })?;
        // The collation of an index of a class has no say in queries.
        if tokens.first().is_some_and(|first| first.is("CREATE"))
            && tokens.iter().any(|token| token.is("COLLATE"))
            && !matches!(prepared.action, Action::Define)
        {
            self.context.has_defined_collate.set(true);
        }
        prepared.has_collate = has_collate;
        let planning = self.context.planning.take();
        (prepared.assumptions, prepared.wide_keys) = (planning.assumptions, planning.wide_keys);
        Ok(prepared)
    }

    fn compile_tokens(&mut self, sql: &str, tokens: &[Token<'_>]) -> Result<Prepared, Error> {
        let starts = |words: &str| Reader(tokens).take(words);
        if let Some(control) = shape::control(tokens)? {
            return Ok(Prepared::new(StatementKind::Transaction, Action::Control(control)));
        }
        if starts("VACUUM") && tokens.len() > 1 {
            return Err(Error::refused(
                "VACUUM with arguments is not available: SQL cannot access files. Make a backup of \
                 the database instead",
            ));
        }
        if tokens.is_empty() || starts("VACUUM") || starts("REINDEX") {
            return Ok(Prepared::new(StatementKind::Query, Action::Nothing));
        }
        if starts("ANALYZE") {
            return Ok(Prepared::new(StatementKind::Query, Action::Pragma(Pragma::Analyze)));
        }
        if let Some(pragma) = pragmas::compile(tokens)? {
            return Ok(pragma);
        }
        if starts("CREATE") || starts("ALTER") || starts("DROP") {
            let is_temporary = starts("CREATE TEMP") || starts("CREATE TEMPORARY");
            let (plain, rules) = expiry::split(sql, tokens)?;
            if !is_temporary && !self.defines_temporary(plain, tokens)? {
                let mut prepared = Prepared::new(StatementKind::Schema, Action::Define);
                if let Some(start) = query_start(tokens) {
                    let query = self.main.compile(&sql[start..]);
                    let (query, _) = query.map_err(|error| error.moved_by(start))?;
                    prepared.description.parameters = query.parameter_names();
                }
                return Ok(prepared);
            }
            if !rules.is_empty() {
                return Err(expiry::temporary());
            }
            // SQLite reads its own schema for each definition, so the guard cannot tell this.
            if tokens.iter().filter_map(Token::name).any(|name| is_catalog(&name)) {
                return Err(mixed_with_catalog());
            }
        }
        let dml = shape::dml(tokens)?;
        if let Some(dml) = &dml
            && let Some(change) = self.compile_change(sql, tokens, dml)?
        {
            return Ok(change);
        }
        self.compile_plain(sql, tokens, dml.map(|dml| dml.is_insert))
    }

    /// Compiles a statement that SQLite runs as it is. `is_insert` is none unless it writes rows.
    fn compile_plain(
        &mut self,
        sql: &str,
        tokens: &[Token<'_>],
        is_insert: Option<bool>,
    ) -> Result<Prepared, Error> {
        let (mut statement, facts) = self.compile_noting_keys(sql)?;
        let is_explain = Reader(tokens).take("EXPLAIN");
        let is_read = is_explain || statement.is_read_only();
        let describes = facts.describes && !facts.defines_temporary && !is_explain;
        if describes {
            let reads_rows =
                facts.reads.iter().any(|(table, _)| self.tables.find_read(table).is_some());
            if reads_rows || facts.uses_temporary || is_insert.is_some() {
                return Err(mixed_with_catalog());
            }
            statement = self.catalog()?.compile(sql)?.0;
        }
        let (parameters, columns) = (statement.parameter_names(), self.columns_of(&statement));
        let (kind, action) = match is_insert {
            _ if describes => (StatementKind::Query, Action::Describe(statement)),
            _ if is_read => {
                let faster = self.ordered_by_twins(sql, tokens).or_else(|| self.counting(sql));
                let faster = faster.or_else(|| self.taking_least(sql, tokens));
                let faster = faster.or_else(|| self.with_implied_joins(sql, tokens, &facts));
                (StatementKind::Query, Action::Read(faster.unwrap_or(statement)))
            }
            Some(is_insert) => (StatementKind::Write, Action::Temporary { statement, is_insert }),
            None if facts.definition.is_some() => {
                return Err(Error::refused("use CREATE TEMP to create a temporary object"));
            }
            None => (StatementKind::Schema, Action::Temporary { statement, is_insert: false }),
        };
        let mut prepared = Prepared::new(kind, action);
        (prepared.description.parameters, prepared.description.columns) = (parameters, columns);
        prepared.has_numeric_text = self.has_numeric_text(tokens, &facts);
        Ok(prepared)
    }

    /// True if a temporary table or view may hide the class of this name.
    pub(crate) fn is_hidden(&self, name: &str) -> bool {
        const COUNT: &str = "SELECT count(*) FROM temp.sqlite_master WHERE name = ? COLLATE NOCASE";
        let count = || self.main.trusted(|it| it.query_row(COUNT, [name], |row| row.get(0)));
        self.has_temporary && !matches!(count(), Ok(0_i64))
    }

    /// The query with the engine's counts, if it counts all rows of a class.
    fn counting(&self, sql: &str) -> Option<Statement> {
        let text = shape::counts::replaced(sql, |name| {
            Some(self.tables.find(name).filter(|_| !self.is_hidden(name))?.written_name.clone())
        })?;
        Some(self.main.compile(&text).ok()?.0)
    }

    /// The statement with a search for each `min` that SQLite would find by reading all rows.
    pub(crate) fn taking_least(&self, sql: &str, tokens: &[Token<'_>]) -> Option<Statement> {
        let text = shape::least::replaced(sql, tokens, |table, column| {
            let Some(table) = self.tables.find(table).filter(|_| !self.is_hidden(table)) else {
                return false;
            };
            let mut parts = table.indexes.iter().filter(|it| it.is_tree).flat_map(|it| &it.parts);
            table.column(column).is_some_and(|at| {
                table.columns[at].may_read_null() && parts.any(|part| part.0 == at)
            })
        })?;
        Some(self.main.compile(&text).ok()?.0)
    }

    /// The query with the equalities that follow from those of its joins.
    fn with_implied_joins(
        &self,
        sql: &str,
        tokens: &[Token<'_>],
        facts: &Facts,
    ) -> Option<Statement> {
        if facts.uses_temporary || facts.queries > 1 || !self.context.planning.borrow().has_join {
            return None;
        }
        let is_integer = |(table, column): &(String, String)| {
            let ty =
                self.tables.find(table).and_then(|it| Some(&it.columns[it.column(column)?].ty));
            matches!(ty, Some(Type::Signed(_) | Type::Unsigned(..8) | Type::Autoid))
        };
        let text = shape::transitive::completed(sql, tokens, |name| {
            let mut namesakes = facts.reads.iter().filter(|it| it.1.eq_ignore_ascii_case(name));
            namesakes.next().is_some_and(is_integer) && namesakes.all(is_integer)
        })?;
        Some(self.main.compile(&text).ok()?.0)
    }

    fn defines_temporary(&self, sql: &str, tokens: &[Token<'_>]) -> Result<bool, Error> {
        // Errors come when the statement runs.
        Ok(self.catalog_for(tokens)?.compile(sql).is_ok_and(|(_, facts)| facts.defines_temporary))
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

    /// True if an inequality may have a column of numeric affinity that holds text.
    pub(crate) fn has_numeric_text(&self, tokens: &[Token<'_>], facts: &Facts) -> bool {
        let is_such = |(table, column): &(String, String)| {
            let Some(table) = self.tables.find_read(table) else { return false };
            let column = table.columns.iter().find(|known| known.name == *column);
            column.is_some_and(|c| matches!(c.ty, Type::Date | Type::Time | Type::DateTime))
        };
        facts.uses_temporary
            || facts.reads.iter().any(is_such) && hazards::may_order_columns(tokens)
    }
}

pub(crate) fn mixed_with_catalog() -> Error {
    Error::refused("sqlite_master and the pragmas cannot be used with tables in one statement")
}
