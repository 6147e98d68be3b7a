//! The types of a statement's expressions, as far as its text tells them.
//!
//! A write converts `'true'` for a BOOLEAN, but SQLite knows no such types, and compares values as
//! they come. So whatever is compared with such a column first goes through the conversion that a
//! write would use:
//!
//! ```text
//!   active = 'true'          active = 1
//!   mark < max(seen)         quorate_stored(mark, 'user', 'seen') < max(seen)
//! ```
//!
//! The same pass finds the columns of a UNION whose arms differ, the types for `CREATE TABLE AS`,
//! and what each parameter is compared with.
//!
//! SQLite has compiled the text before, so nothing here judges syntax. An expression whose type is
//! not certain is [`Ty::Unknown`], and causes no conversion.

mod collations;
mod comparisons;
mod decimals;
mod doubts;
mod expressions;
mod queries;

use std::collections::BTreeSet;
use std::rc::Rc;

use quorate::schema::{TextType, Type};

use crate::convert::integer_range;
use crate::prepare::{Action, Prepared};
use crate::tables::{Table, TableColumn, text_type_name};
use crate::tokens::{Kind, Token, parameter_numbers};
use crate::{Error, ErrorKind, Session, SqlValue, shape};
pub(crate) use comparisons::{STORED, stored};
pub(crate) use doubts::Doubt;
use queries::{Relation, Scope};

/// Expressions and queries are followed this deep, which bounds the stack.
const DEPTH_MAX: usize = 150;

const UNCONVERTED: &str = "the values in this statement's conditions are compared without \
    conversion. Write them exactly as a query returns them";

const INEXACT: &str = "this statement is too complex to calculate exactly with its decimals. \
    Simplify it, for example with aliases in ORDER BY";

/// What a parameter is compared with. A driver knows which of its values cannot be meant there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compared {
    /// Text, which may be JSON, or a value of an unknown type.
    Text,
    /// The same, as a pattern or an element. Also the only item of `IN`, unless that is compared
    /// with text in a query, or in a plain term of a write's `WHERE`.
    Item,
    /// A column that takes the text of an IP address.
    Address,
    /// A number, a date or the like.
    Other,
}

#[derive(Clone)]
pub(crate) enum Ty {
    Unknown,
    Null,
    Integer,
    Real,
    Text,
    Blob,
    /// The result of a calculation with decimals.
    Decimal,
    /// Values of this column of a class.
    Column(Rc<Table>, usize),
    /// Values of the first type, a column's, among others that may spell such values. The second
    /// is their storage class.
    Mixed(Box<(Ty, Ty)>),
    /// Converted values among those of another type, so no conversion fits. With the storage class.
    Unconverted(Box<Ty>),
    /// Of an unknown type, without a collation.
    Given(Origin),
    /// The result of one of SQLite's JSON functions.
    Json,
}

/// Where a value of an unknown type comes from. The numbers are positions of tokens.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Parameter(usize),
    /// An item of the JSON array in this parameter or literal.
    List(usize),
    OtherJson,
}

impl Ty {
    fn column(&self) -> Option<&TableColumn> {
        if let Ty::Column(table, at) = self { Some(&table.columns[*at]) } else { None }
    }

    fn field_type(&self) -> Option<&Type> {
        self.column().map(|column| &column.ty)
    }

    fn is_temporal(&self) -> bool {
        matches!(self.field_type(), Some(Type::Date | Type::Time | Type::DateTime))
    }

    /// True if a write may have stored these values in another spelling than it was given.
    fn is_respelled(&self) -> bool {
        let ty = self.unmixed();
        ty.is_temporal()
            || matches!(ty, Ty::Unconverted(_))
            || matches!(ty.field_type(), Some(Type::Boolean | Type::Float | Type::Enum(_)))
            || matches!(ty, Ty::Decimal)
            || ty
                .column()
                .is_some_and(|it| it.is_json() || it.is_address() || it.text_type.is_some())
    }

    /// The column's type of a mixed one.
    fn unmixed(&self) -> &Ty {
        if let Ty::Mixed(both) = self { &both.0 } else { self }
    }

    /// True for a column that would store the value as it is.
    fn holds(&self, value: &SqlValue<'_>) -> bool {
        let Ty::Column(table, at) = self else { return false };
        stored(table, &table.columns[*at], value).is_some_and(|it| it == *value)
    }

    /// True if a reader who expects this column's values would not mistake the value for another.
    fn can_return(&self, value: &SqlValue<'_>) -> bool {
        let Ty::Column(table, at) = self else { return false };
        stored(table, &table.columns[*at], value)
            .map_or(matches!(value, SqlValue::Text(_)), |it| it == *value)
    }

    /// SQL's storage class.
    pub(crate) fn plain(&self) -> Ty {
        match self.column().map(|column| &column.ty) {
            None => match self {
                Ty::Mixed(both) => both.1.clone(),
                Ty::Unconverted(plain) => plain.plain(),
                Ty::Given(_) => Ty::Unknown,
                Ty::Json | Ty::Decimal => Ty::Text,
                plain => plain.clone(),
            },
            Some(Type::Float | Type::Double) => Ty::Real,
            Some(Type::Binary(_) | Type::Blob) => Ty::Blob,
            Some(ty) if integer_range(ty).is_some() => Ty::Integer,
            Some(_) => Ty::Text,
        }
    }

    /// The type of a value that may come from either.
    fn or(self, other: Ty) -> Ty {
        let is_alike =
            |(a, b): (&TableColumn, &TableColumn)| (&a.ty, a.text_type) == (&b.ty, b.text_type);
        let plain = match (self.plain(), other.plain()) {
            _ if self.column().zip(other.column()).is_some_and(is_alike) => return self,
            _ if self.is_decimal() && other.is_decimal() => return Ty::Decimal,
            (_, Ty::Null) => return self,
            (Ty::Null, _) => return other,
            (Ty::Integer, Ty::Integer) => Ty::Integer,
            (Ty::Integer | Ty::Real, Ty::Integer | Ty::Real) => Ty::Real,
            (Ty::Text, Ty::Text) => Ty::Text,
            (Ty::Blob, Ty::Blob) => Ty::Blob,
            _ => Ty::Unknown,
        };
        if self.is_respelled() || other.is_respelled() {
            Ty::Unconverted(Box::new(plain))
        } else {
            plain
        }
    }
}

/// Replaces the tokens from `from` up to `to`, or puts text around them.
struct Edit {
    from: usize,
    to: usize,
    before: String,
    /// None if the tokens go.
    after: Option<String>,
}

/// Reads a statement once, from the front. A method returns `None` for text that it cannot follow.
struct Typer<'a> {
    session: &'a Session,
    tokens: &'a [Token<'a>],
    at: usize,
    depth: usize,
    /// The operands and queries that it has read.
    steps: usize,
    /// The tables of the enclosing queries, the innermost last.
    scopes: Vec<Scope>,
    /// Those of `WITH`.
    named: Vec<(String, Relation)>,
    has_union: bool,
    /// Whether the comparison that is being read is [risky](Doubt::is_risky).
    is_risky: bool,
    may_negate: bool,
    edits: Vec<Edit>,
    /// By the position of the parameter's token.
    compared: Vec<(usize, Compared)>,
    /// Likewise, the columns that may be unable to read a parameter.
    doubted: Vec<(usize, Doubt)>,
    /// Likewise, the parameters that are compared with an indexed column of text.
    texts: BTreeSet<usize>,
    /// Likewise, those that stand for text, each with true if that text is ordered.
    as_text: Vec<(usize, bool)>,
    /// The types of the columns that the next `VALUES` is written to.
    targets: Vec<Ty>,
    /// Without the edits, the statement would calculate with doubles.
    has_decimals: bool,
    writes_decimal: bool,
    /// The tables that were not found. A `WITH` may define them later.
    missed: BTreeSet<String>,
    warnings: Vec<String>,
    refusal: Option<Error>,
    /// Counts the copies of columns, which `WITH` and `*` can double again and again.
    meter: crate::memory::Meter,
}

impl Session {
    /// Completes a compiled statement by the types of its expressions.
    pub(crate) fn with_types(
        &mut self,
        sql: &str,
        tokens: &[Token<'_>],
        mut prepared: Prepared,
    ) -> Result<Prepared, Error> {
        let mut typer = Typer::new(self, tokens, 0);
        typer.is_risky = prepared.description.kind == crate::StatementKind::Write;
        let result = typer.statement();
        let has_rows = matches!(prepared.action, Action::Read(_) | Action::Change(_));
        let is_lost = result.is_none() && has_rows && typer.may_name_decimal();
        let result = result.and_then(|result| result.types());
        let loss = typer.loss_of_decimals(&prepared.action, result.as_deref().unwrap_or_default());
        let Typer { has_union, has_decimals, edits, warnings, refusal, .. } = typer;
        let Typer { compared, doubted, texts, as_text, .. } = typer;
        refusal.or(loss).or(is_lost.then(|| Error::refused(INEXACT))).map_or(Ok(()), Err)?;
        if !edits.is_empty() && !matches!(prepared.action, Action::Define) {
            let text = edited(sql, tokens, &edits);
            match self.compile_verbatim(&text, &shape::statement(&text)?) {
                Ok(again) => prepared = Prepared { description: prepared.description, ..again },
                // Without its conversions the statement would stay in the cache, with other rows.
                Err(error)
                    if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::Memory) =>
                {
                    return Err(error);
                }
                Err(_) if has_decimals => return Err(Error::refused(INEXACT)),
                // It refers to an edited expression by its text, as a UNION's ORDER BY may.
                Err(_) => self.warn(UNCONVERTED),
            }
        }
        let columns = &mut prepared.description.columns;
        prepared.types = result.filter(|all| all.len() == columns.len()).unwrap_or_default();
        // SQLite reports the column of one arm.
        for (at, column) in columns.iter_mut().enumerate().filter(|_| has_union) {
            if prepared.types.get(at).and_then(Ty::column).is_none() {
                (column.field_type, column.declared_type) = (None, None);
            }
        }
        for (column, ty) in columns.iter_mut().zip(&prepared.types) {
            let own = ty.column().and_then(|it| it.text_type);
            if let Some(text_type) = own.or(ty.is_decimal().then_some(TextType::Decimal)) {
                column.declared_type = Some(text_type_name(text_type).to_owned());
            }
        }
        if !(compared.is_empty() && doubted.is_empty() && texts.is_empty() && as_text.is_empty()) {
            let (_, numbers) = parameter_numbers(tokens)?;
            let position = |token: usize| numbers[&tokens[token].start] - 1;
            prepared.description.compared =
                compared.into_iter().map(|(token, with)| (position(token), with)).collect();
            prepared.description.as_text = as_text
                .into_iter()
                .map(|(token, is_ordered)| (position(token), is_ordered))
                .collect();
            prepared.doubted =
                doubted.into_iter().map(|(token, doubt)| (position(token), doubt)).collect();
            // A name may stand in other places too.
            let others: BTreeSet<usize> = (0..tokens.len())
                .filter(|at| tokens[*at].kind == Kind::Parameter && !texts.contains(at))
                .map(position)
                .collect();
            prepared.texts =
                texts.iter().map(|at| position(*at)).filter(|at| !others.contains(at)).collect();
        }
        warnings.iter().for_each(|warning| self.warn(warning));
        Ok(prepared)
    }
}

/// The text with the edits. These nest, and an inner one was made first.
fn edited(sql: &str, tokens: &[Token<'_>], edits: &[Edit]) -> String {
    let mut texts: Vec<String> = tokens.iter().map(|token| token.text.to_owned()).collect();
    for Edit { from, to, before, after } in edits {
        match after {
            Some(after) => texts[to - 1].push_str(after),
            None => texts[*from..*to].iter_mut().for_each(String::clear),
        }
        texts[*from].insert_str(0, before);
    }
    let (mut text, mut copied) = (String::new(), 0);
    for (token, new) in tokens.iter().zip(&texts) {
        text.extend([&sql[copied..token.start], new]);
        copied = token.end();
    }
    text
}

impl<'a> Typer<'a> {
    fn new(session: &'a Session, tokens: &'a [Token<'a>], depth: usize) -> Self {
        Typer {
            session,
            tokens,
            at: 0,
            depth,
            steps: 0,
            scopes: Vec::new(),
            named: Vec::new(),
            has_union: false,
            is_risky: false,
            may_negate: doubts::may_negate(tokens),
            edits: Vec::new(),
            compared: Vec::new(),
            doubted: Vec::new(),
            texts: BTreeSet::new(),
            as_text: Vec::new(),
            targets: Vec::new(),
            has_decimals: false,
            writes_decimal: false,
            missed: BTreeSet::new(),
            warnings: Vec::new(),
            refusal: None,
            meter: crate::memory::Meter::default(),
        }
    }

    fn sees(&self, words: &[&str]) -> bool {
        self.sees_ahead(0, words)
    }

    fn sees_ahead(&self, ahead: usize, words: &[&str]) -> bool {
        self.tokens.get(self.at + ahead).is_some_and(|token| token.is_any(words))
    }

    /// Takes these words if all of them come next.
    fn take(&mut self, words: &str) -> bool {
        let mut reader = shape::Reader(&self.tokens[self.at..]);
        let is_there = reader.take(words);
        self.at = self.tokens.len() - reader.0.len();
        is_there
    }

    fn take_any(&mut self, words: &[&str]) -> bool {
        let is_there = self.sees(words);
        self.at += usize::from(is_there);
        is_there
    }

    fn expect(&mut self, words: &str) -> Option<()> {
        self.take(words).then_some(())
    }

    fn token(&mut self) -> Option<&'a Token<'a>> {
        self.tokens.get(self.at).inspect(|_| self.at += 1)
    }

    fn name(&mut self) -> Option<String> {
        self.token()?.name()
    }

    /// Items with commas between them.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Some(items)
    }

    /// Goes behind the parenthesis that closes the current level.
    fn close(&mut self) -> Option<()> {
        let mut open = 1;
        while open > 0 {
            let token = self.token()?;
            open += i32::from(token.is("(")) - i32::from(token.is(")"));
        }
        Some(())
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        if self.depth >= DEPTH_MAX {
            self.warnings.push(UNCONVERTED.to_owned());
            return None;
        }
        self.steps += 1;
        let looked = self.session.context.interrupt.at_step(self.steps);
        looked.map_err(|error| self.refusal = Some(error)).ok()?;
        self.depth += 1;
        read(self).inspect(|_| self.depth -= 1)
    }
}
