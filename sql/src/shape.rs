//! The parts of a statement that the session does itself, found among its tokens.
//!
//! SQLite tells a virtual table neither which columns an INSERT names, nor does it run
//! `ON CONFLICT` or `RETURNING` there. Expressions are never parsed here: they go back to SQLite.

pub(crate) mod counts;
pub(crate) mod hazards;
pub(crate) mod least;
pub(crate) mod right_joins;
pub(crate) mod row_values;
pub(crate) mod transitive;

use quorate::Isolation;

use crate::tokens::{Token, Tokens};
use crate::{Error, ErrorKind};

/// A statement that begins or ends a transaction, or a part of one.
#[derive(Clone, Debug)]
pub(crate) enum Control {
    Begin { isolation: Option<Isolation>, is_read_only: bool },
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// The word behind `INSERT OR` and `UPDATE OR`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnViolation {
    #[default]
    Abort,
    Fail,
    Ignore,
    Replace,
    Rollback,
}

/// An INSERT, UPDATE or DELETE.
#[derive(Debug, Default)]
pub(crate) struct Dml<'t> {
    pub(crate) is_insert: bool,
    /// An UPDATE with `FROM`.
    pub(crate) is_joined: bool,
    pub(crate) on_violation: OnViolation,
    pub(crate) alias: Option<String>,
    /// The columns that an INSERT names; none if it gives all.
    pub(crate) columns: Option<Vec<String>>,
    /// The `WITH` clause in front, or nothing.
    pub(crate) with: &'t [Token<'t>],
    /// The end of the text before `ON CONFLICT` and `RETURNING`, if it has one of them.
    pub(crate) cut: Option<usize>,
    pub(crate) upserts: Vec<Upsert<'t>>,
    pub(crate) returning: Option<&'t [Token<'t>]>,
}

/// The name of a column, and perhaps that of a collation.
pub(crate) type Collated = (String, Option<String>);

/// One `ON CONFLICT` clause.
#[derive(Debug)]
pub(crate) struct Upsert<'t> {
    /// The columns of a unique index; none for any.
    pub(crate) target: Option<Vec<Collated>>,
    /// The assignments of `DO UPDATE SET`; none for `DO NOTHING`.
    pub(crate) set: Option<&'t [Token<'t>]>,
    pub(crate) condition: Option<&'t [Token<'t>]>,
}

/// Reads tokens from the front.
pub(crate) struct Reader<'t>(pub(crate) &'t [Token<'t>]);

impl<'t> Reader<'t> {
    /// Takes these keywords if all of them come next.
    pub(crate) fn take(&mut self, words: &str) -> bool {
        let mut rest = self.0.iter();
        let is_there = words.split(' ').all(|word| rest.next().is_some_and(|next| next.is(word)));
        if is_there {
            self.0 = rest.as_slice();
        }
        is_there
    }

    pub(crate) fn name(&mut self) -> Result<String, Error> {
        let name = self.0.first().and_then(Token::name).ok_or_else(|| self.unexpected())?;
        self.0 = &self.0[1..];
        Ok(name)
    }

    /// A name, without the schema before it.
    pub(crate) fn qualified_name(&mut self) -> Result<String, Error> {
        let name = self.name()?;
        if self.take(".") { self.name() } else { Ok(name) }
    }

    /// Takes the tokens before the first place outside of parentheses where `is_end` holds.
    pub(crate) fn until(&mut self, is_end: impl Fn(&'t [Token<'t>]) -> bool) -> &'t [Token<'t>] {
        let all = self.0;
        let end = (0..all.len()).find(|at| all[*at].depth == 0 && is_end(&all[*at..]));
        let (taken, rest) = all.split_at(end.unwrap_or(all.len()));
        self.0 = rest;
        taken
    }

    /// The names of a list, from behind its opening parenthesis.
    fn names(&mut self) -> Result<Vec<Collated>, Error> {
        let mut names = Vec::new();
        loop {
            names.push((self.name()?, self.take("COLLATE").then(|| self.name()).transpose()?));
            let _ = self.take("ASC") || self.take("DESC");
            if self.take(")") {
                return Ok(names);
            }
            self.expect(",")?;
        }
    }

    pub(crate) fn expect(&mut self, words: &str) -> Result<(), Error> {
        if self.take(words) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_end(&self) -> Result<(), Error> {
        if self.0.is_empty() { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(crate) fn unexpected(&self) -> Error {
        let Some(token) = self.0.first() else {
            return Error::new(ErrorKind::Statement, "incomplete input");
        };
        let message = format!("near {:?}: syntax error", token.text);
        Error::new(ErrorKind::Statement, message).at(Some(token.start))
    }
}

/// The tokens of the one statement in `sql`, without its semicolon.
pub(crate) fn statement(sql: &str) -> Result<Vec<Token<'_>>, Error> {
    let wrong = |message, at| Err(Error::new(ErrorKind::Statement, message).at(Some(at)));
    if let Some(at) = sql.find('\0') {
        // SQLite would stop there, and might miss a WHERE.
        return wrong("the statement contains a NUL character. Pass such text as a parameter", at);
    }
    let mut statements = crate::split(sql);
    let Some((start, text)) = statements.next() else { return Ok(Vec::new()) };
    if let Some((at, _)) = statements.next() {
        return wrong("only one statement can be run at a time", at);
    }
    Ok(Tokens::new(&sql[..start + text.len()]).filter(|token| token.start >= start).collect())
}

pub(crate) fn control(tokens: &[Token<'_>]) -> Result<Option<Control>, Error> {
    let mut reader = Reader(tokens);
    let control = if reader.take("BEGIN") || reader.take("START TRANSACTION") {
        begin(&mut reader)
    } else if reader.take("COMMIT") || reader.take("END") {
        reader.take("TRANSACTION");
        Control::Commit
    } else if reader.take("ROLLBACK") {
        reader.take("TRANSACTION");
        match reader.take("TO SAVEPOINT") || reader.take("TO") {
            true => Control::RollbackTo(reader.name()?),
            false => Control::Rollback,
        }
    } else if reader.take("SAVEPOINT") {
        Control::Savepoint(reader.name()?)
    } else if reader.take("RELEASE SAVEPOINT") || reader.take("RELEASE") {
        Control::Release(reader.name()?)
    } else {
        return Ok(None);
    };
    reader.expect_end()?;
    Ok(Some(control))
}

fn begin(reader: &mut Reader<'_>) -> Control {
    // Programs for SQLite say these words to rule out anomalies, and serializable rules them out.
    let locks = reader.take("IMMEDIATE") || reader.take("EXCLUSIVE");
    let _ = locks || reader.take("DEFERRED");
    reader.take("TRANSACTION");
    let mut level = |name| reader.take(name) || reader.take(&format!("ISOLATION LEVEL {name}"));
    let isolation = if level("SERIALIZABLE") || locks {
        Some(Isolation::Serializable)
    } else if level("SNAPSHOT") || level("REPEATABLE READ") {
        Some(Isolation::Snapshot)
    } else {
        None
    };
    let is_read_only = !reader.take("READ WRITE") && reader.take("READ ONLY");
    Control::Begin { isolation, is_read_only }
}

/// The parts of an INSERT, UPDATE or DELETE; none for another statement.
pub(crate) fn dml<'t>(tokens: &'t [Token<'t>]) -> Result<Option<Dml<'t>>, Error> {
    let (mut reader, mut dml) = (Reader(tokens), Dml::default());
    if tokens.first().is_some_and(|first| first.is("WITH")) {
        dml.with = reader.until(|rest| {
            rest[0].is_any(&["SELECT", "VALUES", "INSERT", "UPDATE", "DELETE"])
                || Reader(rest).take("REPLACE INTO")
        });
    }
    if reader.take("REPLACE") {
        (dml.is_insert, dml.on_violation) = (true, OnViolation::Replace);
    } else if reader.take("INSERT") {
        (dml.is_insert, dml.on_violation) = (true, on_violation(&mut reader));
    } else if reader.take("UPDATE") {
        dml.on_violation = on_violation(&mut reader);
        let is_from = |pair: &[Token<'_>]| {
            pair[1].depth == 0 && pair[1].is("FROM") && !pair[0].is("DISTINCT")
        };
        dml.is_joined = reader.0.windows(2).any(is_from);
    } else if !reader.take("DELETE") {
        return Ok(None);
    }
    if dml.is_insert {
        reader.expect("INTO")?;
        reader.qualified_name()?;
        dml.alias = reader.take("AS").then(|| reader.name()).transpose()?;
        let columns = reader.take("(").then(|| reader.names()).transpose()?;
        dml.columns = columns.map(|all| all.into_iter().map(|it| it.0).collect());
        if reader.take("DEFAULT VALUES") {
            dml.columns = Some(Vec::new());
        }
    }
    reader.until(is_clause);
    dml.cut = reader.0.first().map(|token| token.start);
    while dml.is_insert && reader.take("ON CONFLICT") {
        dml.upserts.push(upsert(&mut reader)?);
    }
    match reader.take("RETURNING") {
        true => dml.returning = Some(reader.0),
        false => reader.expect_end()?,
    }
    Ok(Some(dml))
}

fn on_violation(reader: &mut Reader<'_>) -> OnViolation {
    let words = [
        ("OR ABORT", OnViolation::Abort),
        ("OR FAIL", OnViolation::Fail),
        ("OR IGNORE", OnViolation::Ignore),
        ("OR REPLACE", OnViolation::Replace),
        ("OR ROLLBACK", OnViolation::Rollback),
    ];
    words.into_iter().find(|(words, _)| reader.take(words)).map_or(OnViolation::Abort, |on| on.1)
}

fn is_clause(rest: &[Token<'_>]) -> bool {
    ["RETURNING", "ON CONFLICT (", "ON CONFLICT DO"].iter().any(|words| Reader(rest).take(words))
}

fn upsert<'t>(reader: &mut Reader<'t>) -> Result<Upsert<'t>, Error> {
    let target = reader.take("(").then(|| reader.names()).transpose()?;
    // A condition behind the target chooses among partial indexes, and no index is partial.
    if reader.take("WHERE") {
        reader.until(|rest| rest[0].is("DO"));
    }
    if reader.take("DO NOTHING") {
        return Ok(Upsert { target, set: None, condition: None });
    }
    reader.expect("DO UPDATE SET")?;
    let set = reader.until(|rest| rest[0].is("WHERE") || is_clause(rest));
    let condition = reader.take("WHERE").then(|| reader.until(is_clause));
    Ok(Upsert { target, set: Some(set), condition })
}
