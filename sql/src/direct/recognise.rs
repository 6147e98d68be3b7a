//! Finds the statements that can run directly. SQLite has accepted the text, and any token that is
//! not expected here leaves the statement to it.

mod conditions;
mod select;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use quorate::Transaction;
use quorate::schema::Type;

use super::query::{Aggregate, Comparison, Field, Output, Select};
use super::{Direct, Key, PARTS_MAX, Set, Term, Work};
use crate::convert::integer_range;
use crate::plan::{Operator, Planning};
use crate::prepare::{Action, Prepared, ROWID};
use crate::shape::{self, OnViolation, Reader};
use crate::tables::Table;
use crate::tokens::{Kind, Token, parameter_numbers};
use crate::{Session, SqlValue};

/// Words that are no column unless they are quoted, even if a column has that name.
const KEYWORDS: &[&str] =
    &["NULL", "NOT", "ALL", "DISTINCT", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP"];
/// A longer statement is not read a second time.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// What all parts of a statement share.
struct Whole<'t> {
    session: &'t Session,
    /// The number of the parameter that starts at an offset.
    numbers: HashMap<usize, usize>,
    transaction: Option<&'t Transaction<'t>>,
    planning: RefCell<Planning>,
}

struct Parser<'t> {
    whole: &'t Whole<'t>,
    reader: Reader<'t>,
    table: &'t Rc<Table>,
    /// The table's name or alias.
    qualifier: &'t Token<'t>,
}

impl Session {
    /// Gives a statement its direct form, if it has one. Statistics are read in `transaction`.
    pub(crate) fn recognise(
        &self,
        sql: &str,
        prepared: &mut Prepared,
        transaction: Option<&Transaction<'_>>,
    ) {
        if !matches!(prepared.action, Action::Change(_) | Action::Read(_))
            || sql.len() > TEXT_BYTES_MAX
        {
            return;
        }
        let Ok(tokens) = shape::statement(sql) else { return };
        let Ok((names, numbers)) = parameter_numbers(&tokens) else { return };
        if names.len() != prepared.description.parameters.len() {
            return;
        }
        let whole = Whole { session: self, numbers, transaction, planning: RefCell::default() };
        prepared.kept.direct = whole.direct(&tokens);
        if prepared.kept.direct.is_some() {
            prepared.assumptions.extend(whole.planning.take().assumptions);
        }
    }
}

impl<'t> Whole<'t> {
    fn direct(&'t self, tokens: &'t [Token<'t>]) -> Option<Direct> {
        let names_table =
            |pair: &[Token<'_>]| pair[0].is_any(&["FROM", "INTO", "UPDATE"]) && !pair[1].is("(");
        let (head, rest) = tokens.split_at(tokens.windows(2).position(names_table)? + 1);
        let (mut head, mut parser) = (Reader(head), self.parser(rest)?);
        let table = parser.table;
        let work = if head.take("SELECT") {
            parser.reader = Reader(tokens);
            let select = parser.query()?;
            match by_key(&select) {
                Some(work) => work,
                None => Work::Query(select.plan(self.transaction, &self.planning)?),
            }
        } else if head.take("UPDATE") {
            parser.expect("SET")?;
            let sets = parser.list(",", Parser::set)?;
            are_distinct(sets.iter().map(|set| set.column))?;
            let is_indexed = |set: &Set| {
                let mut parts = table.indexes.iter().flat_map(|index| &index.key);
                parts.any(|part| table.columns[part.0].field() == table.columns[set.column].field())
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
        let mut returning = Vec::new();
        if matches!(work, Work::Update(..) | Work::Delete(_)) && parser.reader.take("RETURNING") {
            returning = copied_columns(parser.fields()?.iter().map(|field| &field.0))?;
        }
        parser.reader.0.is_empty().then(|| Direct { table: Rc::clone(table), work, returning })
    }

    /// A parser for the tokens behind the name of a table, which is the first.
    fn parser(&'t self, tokens: &'t [Token<'t>]) -> Option<Parser<'t>> {
        let (qualifier, rest) = tokens.split_first()?;
        let table = self.session.tables.find(&name(qualifier)?)?;
        Some(Parser { whole: self, reader: Reader(rest), table, qualifier })
    }
}

/// The work for a query that only asks for columns of the row with a unique key.
fn by_key(select: &Select) -> Option<Work> {
    let (Output::Rows(fields), [comparisons], None) =
        (&select.output, &select.arms[..], &select.limit)
    else {
        return None;
    };
    Some(Work::Select(unique_key(&select.table, comparisons)?, copied_columns(fields.iter())?))
}

fn unique_key(table: &Table, comparisons: &[Comparison]) -> Option<Key> {
    let term = |column: usize| {
        let known = &table.columns[column];
        let is_plain = known.is_text() || integer_range(&known.ty).is_some();
        let is_it = |it: &&Comparison| it.column == column && it.operator == Operator::Equal;
        Some(comparisons.iter().find(is_it).filter(|_| is_plain)?.terms[0].clone())
    };
    table.indexes.iter().enumerate().find_map(|(at, index)| {
        let columns = index.parts.iter().map(|part| part.0);
        are_distinct(columns.clone())?;
        let terms: Vec<Term> = columns.map(term).collect::<Option<_>>()?;
        let fits = terms.len() == comparisons.len() && terms.len() <= PARTS_MAX;
        let key = Key { index: at, terms, query: None };
        (index.is_unique && index.keys.are_values && fits).then_some(key)
    })
}

fn copied_columns<'f>(fields: impl Iterator<Item = &'f Field>) -> Option<Vec<usize>> {
    let columns: Vec<usize> = fields.map(Field::column).collect::<Option<_>>()?;
    // Repeats would copy a record many times, outside of the limit of memory.
    are_distinct(columns.iter().copied()).map(|()| columns)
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

    fn list<T>(&mut self, between: &str, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.reader.take(between) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn column(&mut self) -> Option<usize> {
        let mut word = name(self.token()?)?;
        if self.reader.take(".") {
            // In a subquery it may name the outer table.
            word.eq_ignore_ascii_case(&name(self.qualifier)?).then_some(())?;
            word = name(self.token()?)?;
        }
        let is_rowid = |key: &usize| {
            ROWID.iter().any(|it| it.eq_ignore_ascii_case(&word))
                && matches!(self.table.columns[*key].ty, Type::Signed(_) | Type::Autoid)
        };
        self.table.column(&word).or(self.table.row_key.filter(is_rowid))
    }

    /// The rowid is read-only.
    fn written_column(&mut self) -> Option<usize> {
        self.table.column(&name(self.token()?)?)
    }

    fn term(&mut self) -> Option<Term> {
        let token = self.token()?;
        Some(Term::Literal(match token.kind {
            Kind::Parameter => return Some(Term::Parameter(self.whole.numbers[&token.start] - 1)),
            Kind::Number => SqlValue::Integer(token.text.parse().ok()?),
            Kind::Text => token.name()?.into(),
            _ => token.is("NULL").then_some(SqlValue::Null)?,
        }))
    }

    fn key(&mut self) -> Option<Key> {
        self.expect("WHERE")?;
        if self.reader.0.iter().any(|token| token.is("SELECT")) {
            return self.queried_key();
        }
        let [comparisons] = &self.arms()?[..] else { return None };
        unique_key(self.table, comparisons)
    }

    /// `id = (SELECT ...)`, or `id IN (SELECT ... LIMIT 1)`.
    fn queried_key(&mut self) -> Option<Key> {
        let column = self.column()?;
        let is_list = self.reader.take("IN (");
        (is_list || self.reader.take("= (")).then_some(())?;
        let select = self.select()?;
        self.expect(")")?;
        let source = match &select.output {
            Output::Rows(_) if is_list && select.limit != Some(Term::ONE) => return None,
            Output::Rows(fields) => fields[0].column()?,
            Output::Aggregates(all) => match all[0] {
                Aggregate::Extreme(source, _) => source,
                _ => return None,
            },
        };
        // Another type would bring its affinity.
        (select.table.columns[source].ty == self.table.columns[column].ty).then_some(())?;
        let terms = vec![Term::Parameter(0)];
        let key =
            unique_key(self.table, &[Comparison { column, operator: Operator::Equal, terms }])?;
        Some(Key { query: Some(select.plan(self.whole.transaction, &self.whole.planning)?), ..key })
    }

    fn set(&mut self) -> Option<Set> {
        let column = self.written_column()?;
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
            columns = self.list(",", Parser::written_column)?;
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
