//! Lets an index answer `SELECT min(a) FROM t`.
//!
//! For `min`, SQLite wants the rows in an order with NULL last, and never asks a virtual table for
//! such an order. It would read all rows if the column can be NULL, as every `REAL` and autoid can.
//! So the table becomes a subquery with the first row that has a value.

use super::Reader;
use crate::tokens::{Kind, Token};

/// Words behind which the query is more than a table and a condition.
const CLAUSES: &[&str] =
    &["GROUP", "HAVING", "WINDOW", "ORDER", "LIMIT", "UNION", "EXCEPT", "INTERSECT"];

/// Functions that programs put around `min`. None of them is an aggregate.
const WRAPPERS: &[&str] =
    &["coalesce", "ifnull", "date", "datetime", "julianday", "strftime", "unixepoch"];

/// The text of a valid statement with each such `min` replaced; none if it has none. `is_worth_it`
/// takes the names of a table and its column.
pub(crate) fn replaced(
    sql: &str,
    tokens: &[Token<'_>],
    is_worth_it: impl Fn(&str, &str) -> bool,
) -> Option<String> {
    // WITH can give the name of a table to something else.
    if tokens.iter().any(|token| token.is("WITH")) {
        return None;
    }
    let mut insertions = Vec::new();
    for at in (0..tokens.len()).filter(|at| tokens[*at].is("SELECT")) {
        let length = tokens[at..].iter().take_while(|it| it.depth >= tokens[at].depth).count();
        insertions
            .extend(insertions_of(&tokens[at..at + length], &is_worth_it).into_iter().flatten());
    }
    insertions.sort_by_key(|insertion| insertion.0);
    let (mut text, mut copied) = (String::new(), 0);
    for (at, insertion) in &insertions {
        text.extend([&sql[copied..*at], insertion]);
        copied = *at;
    }
    (!insertions.is_empty()).then(|| text + &sql[copied..])
}

/// The texts to insert into `SELECT min(a) FROM t WHERE condition`, with their offsets.
fn insertions_of(
    query: &[Token<'_>],
    is_worth_it: impl Fn(&str, &str) -> bool,
) -> Option<Vec<(usize, String)>> {
    let is_name = |token: &&Token<'_>| matches!(token.kind, Kind::Word | Kind::Quoted);
    let mut reader = Reader(&query[1..]);
    skip_constants(&mut reader, query[0].depth);
    reader.take("min (").then_some(())?;
    let mut column = reader.0.split_off_first().filter(is_name)?;
    let mut qualifier = None;
    if reader.take(".") {
        qualifier = column.name();
        column = reader.0.split_off_first().filter(is_name)?;
    }
    reader.take(")").then_some(())?;
    skip_constants(&mut reader, query[0].depth);
    if reader.take("AS") {
        reader.name().ok()?;
    }
    reader.take("FROM").then_some(())?;
    let table = reader.0.split_off_first().filter(is_name)?;
    let mut alias = table;
    if reader.take("AS") || reader.0.first().is_some_and(|next| !next.is("WHERE")) {
        alias = reader.0.split_off_first().filter(is_name)?;
    }
    let is_clause = |token: &Token<'_>| token.depth == table.depth && token.is_any(CLAUSES);
    let is_own = qualifier.is_none_or(|name| {
        Some(name.to_ascii_lowercase()) == alias.name().map(|it| it.to_ascii_lowercase())
    });
    if !is_own || query.iter().any(is_clause) || !is_worth_it(&table.name()?, &column.name()?) {
        return None;
    }
    let (name, alias) = (column.text, alias.text);
    let first = format!("{name} NOTNULL ORDER BY {name} LIMIT 1) {alias}");
    let (start, end) = ((table.start, format!("(SELECT {name} FROM ")), query.last()?.end());
    match reader.0.first() {
        None => Some(vec![start, (end, format!(" WHERE {first}"))]),
        Some(word) if word.is("WHERE") => {
            Some(vec![start, (word.end(), " (".to_owned()), (end, format!(") AND {first}"))])
        }
        Some(_) => None,
    }
}

/// Takes the parts of one expression at this depth that read no column.
fn skip_constants(reader: &mut Reader<'_>, depth: usize) {
    while let [token, next, ..] = reader.0
        && (matches!(token.kind, Kind::Number | Kind::Text | Kind::Parameter)
            || token.is_any(&["(", ")", "+", "-"])
            || token.is(",") && token.depth > depth
            || token.is_any(WRAPPERS) && next.is("("))
    {
        reader.0 = &reader.0[1..];
    }
}
