//! Finds the statements that can run directly. SQLite has accepted the text, and any token that is
//! not expected here leaves the statement to it.

use std::rc::Rc;

use super::{Direct, Key, PARTS_MAX, Set, Term, Work};
use crate::convert::integer_range;
use crate::prepare::{Action, Prepared};
use crate::shape::{self, OnViolation, Reader};
use crate::tables::Table;
use crate::tokens::{Kind, Token};
use crate::{Session, SqlValue};

/// Words that are no column unless they are quoted, even if a column has that name.
const KEYWORDS: &[&str] =
    &["NULL", "NOT", "ALL", "DISTINCT", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP"];
/// A longer statement is not read a second time.
const TEXT_BYTES_MAX: usize = 16 << 10;

struct Parser<'t> {
    reader: Reader<'t>,
    table: &'t Table,
    names: &'t [Option<String>],
    /// The position of the next `?`.
    next: usize,
}

impl Session {
    pub(crate) fn recognise(&self, sql: &str, prepared: &Prepared) -> Option<Direct> {
        // A temporary table or view may hide a class.
        let is_of_classes = matches!(prepared.action, Action::Change(_))
            || matches!(prepared.action, Action::Read(_)) && !self.has_temporary;
        if !is_of_classes || sql.len() > TEXT_BYTES_MAX {
            return None;
        }
        let tokens = shape::statement(sql).ok()?;
        let at = tokens.iter().position(|token| token.is_any(&["FROM", "INTO", "UPDATE"]))? + 1;
        let table = self.tables.find(&name(tokens.get(at)?)?)?;
        let (mut head, reader) = (Reader(&tokens[..at]), Reader(&tokens[at + 1..]));
        let mut parser = Parser { reader, table, names: &prepared.description.parameters, next: 0 };
        let work = if head.take("SELECT") {
            let columns = Parser { reader: head, ..parser }.results()?;
            match parser.reader.0 {
                [] => Work::SelectAll(columns),
                _ => Work::Select(parser.key()?, columns),
            }
        } else if head.take("UPDATE") {
            parser.expect("SET")?;
            let sets = parser.list(",", Parser::set)?;
            are_distinct(sets.iter().map(|set| set.column))?;
            let is_indexed = |set: &Set| {
                let mut parts = table.class().indexes.iter().flat_map(|index| &index.parts);
                parts.any(|part| part.path[0].0 as usize == table.columns[set.column].field())
            };
            match parser.reader.0 {
                [] if !sets.iter().any(is_indexed) => Work::UpdateAll(sets),
                _ => Work::Update(parser.key()?, sets),
            }
        } else if head.take("DELETE FROM") {
            if parser.reader.0.is_empty() { Work::DeleteAll } else { Work::Delete(parser.key()?) }
        } else if head.take("INSERT INTO") {
            Work::Insert(parser.row()?, OnViolation::Abort)
        } else if head.take("INSERT OR IGNORE INTO") {
            Work::Insert(parser.row()?, OnViolation::Ignore)
        } else {
            return None;
        };
        parser.reader.0.is_empty().then(|| Direct { table: Rc::clone(table), work })
    }
}

fn name(token: &Token<'_>) -> Option<String> {
    token.name().filter(|_| token.kind != Kind::Text && !token.is_any(KEYWORDS))
}

fn are_distinct(mut columns: impl Iterator<Item = usize>) -> Option<()> {
    let mut seen = std::collections::BTreeSet::new();
    columns.all(|column| seen.insert(column)).then_some(())
}

impl<'t> Parser<'t> {
    fn expect(&mut self, words: &str) -> Option<()> {
        self.reader.take(words).then_some(())
    }

    fn token(&mut self) -> Option<&'t Token<'t>> {
        self.reader.0.split_off_first()
    }

    fn list<T>(&mut self, between: &str, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.reader.take(between) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn column(&mut self) -> Option<usize> {
        let first = self.token()?;
        let last = if self.reader.take(".") { self.token()? } else { first };
        self.table.column(&name(last)?)
    }

    fn term(&mut self) -> Option<Term> {
        let token = self.token()?;
        Some(Term::Literal(match token.kind {
            Kind::Parameter => {
                let at = match token.text {
                    "?" => self.next,
                    text => self.names.iter().position(|name| name.as_deref() == Some(text))?,
                };
                self.next = self.next.max(at + 1);
                return (at < self.names.len()).then_some(Term::Parameter(at));
            }
            Kind::Number => SqlValue::Integer(token.text.parse().ok()?),
            Kind::Text => token.name()?.into(),
            _ => token.is("NULL").then_some(SqlValue::Null)?,
        }))
    }

    fn results(mut self) -> Option<Vec<usize>> {
        let columns = match self.reader.take("*") {
            true => (0..self.table.visible).collect(),
            false => self.list(",", |parser| {
                let column = parser.column()?;
                if parser.reader.take("AS") {
                    parser.token()?;
                }
                Some(column)
            })?,
        };
        // Repeats would copy a record many times, outside of the limit of memory.
        are_distinct(columns.iter().copied())?;
        self.expect("FROM").map(|()| columns)
    }

    fn key(&mut self) -> Option<Key> {
        self.expect("WHERE")?;
        let conditions = self.list("AND", |parser| {
            let column = parser.column()?;
            parser.expect("=")?;
            let known = &parser.table.columns[column];
            let is_plain = known.is_text() || integer_range(&known.ty).is_some();
            is_plain.then_some((column, parser.term()?))
        })?;
        self.table.indexes.iter().enumerate().find_map(|(at, index)| {
            let columns = index.parts.iter().map(|part| part.0);
            are_distinct(columns.clone())?;
            let term = |column| Some(conditions.iter().find(|it| it.0 == column)?.1.clone());
            let terms: Vec<Term> = columns.map(term).collect::<Option<_>>()?;
            let fits = terms.len() == conditions.len() && terms.len() <= PARTS_MAX;
            (index.is_unique && index.keys.are_values && fits).then_some(Key(at, terms))
        })
    }

    fn set(&mut self) -> Option<Set> {
        let column = self.column()?;
        self.expect("=")?;
        let is_wrapped = self.reader.take("("); // as SQLAlchemy writes a sum
        let mut sign = None;
        if name(self.reader.0.first()?).is_some() {
            self.column().filter(|read| *read == column)?;
            sign = Some(if self.reader.take("+") { 1 } else { self.expect("-").map(|()| -1)? });
        }
        let term = self.term()?;
        (!is_wrapped || self.reader.take(")")).then_some(Set { column, sign, term })
    }

    fn row(&mut self) -> Option<Vec<Option<Term>>> {
        let mut columns: Vec<usize> = (0..self.table.visible).collect();
        if self.reader.take("(") {
            columns = self.list(",", Parser::column)?;
            are_distinct(columns.iter().copied())?;
            self.expect(")")?;
        }
        self.expect("VALUES (")?;
        let mut row = vec![None; self.table.visible];
        for (column, term) in columns.into_iter().zip(self.list(",", Parser::term)?) {
            row[column] = Some(term);
        }
        self.expect(")").map(|()| row)
    }
}
