//! `COLLATE CASEFOLD`: text as a `nocase` index compares it. SQLite's `NOCASE` knows only A to Z.
//!
//! An index must not change how its column compares, and SQLite offers a virtual table only orders
//! by a column's own collation. So such an index is on a twin: a hidden column with the same text
//! and this collation. Conditions and `ORDER BY` that name the collation are moved to the twin.

use std::cmp::Ordering;
use std::ops::Bound;

use quorate::schema::{fold_case, fold_char};

use crate::bounds::{self, Equal, Span};
use crate::plan::{Condition, Operator};
use crate::shape::Reader;
use crate::sqlite::{Argument, Statement};
use crate::tables::Table;
use crate::tokens::{Kind, Token};
use crate::{Session, SqlValue, quote_name};

pub(crate) const CASEFOLD: &str = "CASEFOLD";
/// The end of a twin's name.
pub(crate) const SUFFIX: &str = ".casefold";

pub(crate) fn compare(a: &str, b: &str) -> Ordering {
    a.chars().map(fold_char).cmp(b.chars().map(fold_char))
}

/// True for the collations whose equal texts have one key in a `nocase` index.
pub(crate) fn ignores_case(collation: &str) -> bool {
    [CASEFOLD, "NOCASE"].iter().any(|name| name.eq_ignore_ascii_case(collation))
}

/// Moves a condition to the twin of its column, if no row is lost there.
pub(crate) fn move_to_twin(table: &Table, condition: &mut Condition) {
    let fits = match condition.operator {
        Operator::Equal | Operator::Is | Operator::In => ignores_case(&condition.collation),
        Operator::Above { .. } | Operator::Below { .. } => condition.collation == CASEFOLD,
        _ => false,
    };
    let mut columns = table.columns.iter();
    if fits && let Some(twin) = columns.position(|it| it.twin_of == Some(condition.column)) {
        (condition.column, condition.collation) = (twin, CASEFOLD.into());
        (condition.literal, condition.is_exact, condition.is_moved) = (None, false, true);
    }
}

/// [`bounds::equal`] for a twin. The key is folded, so that a list has each one once.
pub(crate) fn equal(argument: Argument<'_>) -> Equal {
    match argument.value() {
        SqlValue::Null | SqlValue::Blob(_) => Equal::None,
        // NOCASE stops comparing at a NUL.
        SqlValue::Text(text) if !text.contains('\0') => Equal::One((&*fold_case(&text)).into()),
        _ => Equal::Unknown,
    }
}

/// The keys of the texts that may pass a `LIKE` or `GLOB`.
pub(crate) fn span_of_pattern((operator, pattern): (Operator, Argument<'_>)) -> Span {
    let SqlValue::Text(pattern) = pattern.value() else { return Span::ALL };
    let low = fold_case(bounds::literal_pieces(&pattern, operator).next().unwrap_or_default());
    let mut high = low.to_string();
    // The engine folds the bounds too.
    let next = high.pop().and_then(|last| (last..=char::MAX).skip(1).find(|c| fold_char(*c) == *c));
    let high = next.map(|next| Bound::Excluded(format!("{high}{next}").into()));
    Span { low: Bound::Included((&*low).into()), high: high.unwrap_or(Bound::Unbounded) }
}

impl Session {
    /// A valid query with twins in its last `ORDER BY`, if it has terms for them.
    pub(crate) fn ordered_by_twins(&self, sql: &str, tokens: &[Token<'_>]) -> Option<Statement> {
        tokens.iter().find(|token| token.is("COLLATE"))?;
        let (mut text, mut copied, mut twins) = (String::new(), 0, Vec::new());
        for (token, end) in folded_terms(tokens)? {
            let twin = token.name()? + SUFFIX;
            text.extend([&sql[copied..token.start], &quote_name(&twin)]);
            copied = end;
            twins.push(twin);
        }
        twins.first()?;
        let (statement, facts) = self.main.compile(&(text + &sql[copied..])).ok()?;
        // A column of the user's may have such a name.
        let is_twin = |name: &String| {
            let reads = facts.reads.iter().filter(|read| read.1.eq_ignore_ascii_case(name));
            let mut tables = reads.filter_map(|read| self.tables.find(&read.0));
            tables.any(|table| table.column(name).is_none())
        };
        twins.iter().all(is_twin).then_some(statement)
    }
}

/// The names in `ORDER BY name COLLATE CASEFOLD` that can only mean a column of one table, each
/// with the end of those words.
fn folded_terms<'t>(tokens: &'t [Token<'t>]) -> Option<Vec<(&'t Token<'t>, usize)>> {
    let mut reader = Reader(tokens);
    let results = reader.until(|rest| rest[0].is("FROM"));
    let source = reader.until(|rest| rest[0].is("ORDER"));
    reader.take("ORDER BY").then_some(())?;
    let is_joined =
        source.iter().any(|token| token.is("JOIN") || token.depth == 0 && token.is(","));
    let may_be_alias = |name: String| {
        let is_it = |token: &Token<'_>| token.name().is_some_and(|n| n.eq_ignore_ascii_case(&name));
        let mut pairs = results.windows(2).chain(source.windows(2).filter(|it| it[0].is("AS")));
        pairs.any(|it| is_it(&it[1]) && !it[0].is_any(&["SELECT", "DISTINCT", ",", ".", "("]))
    };
    let name_in = |term: &'t [Token<'t>]| {
        let (name, rest) = match term {
            [_, dot, name, rest @ ..] if dot.is(".") => (name, rest),
            [name, rest @ ..] if !is_joined && !may_be_alias(name.name()?) => (name, rest),
            _ => return None,
        };
        let is_whole = rest.get(2).is_none_or(|it| it.is_any(&["ASC", "DESC", "NULLS", "LIMIT"]));
        let is_folded = is_whole && Reader(rest).take("COLLATE CASEFOLD");
        (is_folded && name.kind != Kind::Text).then(|| (name, rest[1].end()))
    };
    Some(reader.0.split(|token| token.depth == 0 && token.is(",")).filter_map(name_in).collect())
}
