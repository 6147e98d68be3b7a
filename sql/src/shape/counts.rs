//! Lets the engine answer `SELECT count(*) FROM t`, for which SQLite would step through all rows.
//!
//! `MATCH` on the last hidden column of a table selects one row, which has the count there. The
//! query stays an aggregate, so that SQLite does not merge it into a query around it.

use super::Reader;
use crate::quote_name;
use crate::tokens::{Token, Tokens};

/// The text of a valid query with each such count replaced; none if it has none. `column_of` gives
/// the hidden column if a name stands for a class.
pub(crate) fn replaced(sql: &str, column_of: impl Fn(&str) -> Option<String>) -> Option<String> {
    Tokens::new(sql).find(|token| token.is("count"))?;
    let tokens: Vec<Token<'_>> = Tokens::new(sql).collect();
    // WITH can give the name of a table to something else.
    if tokens.iter().any(|token| token.is("WITH")) {
        return None;
    }
    let (mut text, mut copied) = (String::new(), 0);
    for at in 0..tokens.len() {
        let mut reader = Reader(&tokens[at..]);
        let Some((alias, table)) = take_count(&mut reader) else { continue };
        let Some(column) = column_of(&table) else { continue };
        let alias = alias.as_deref().unwrap_or(&sql[tokens[at + 1].start..tokens[at + 4].end()]);
        let (alias, table) = (quote_name(alias), quote_name(&table));
        text += &sql[copied..tokens[at].start];
        text += &format!("SELECT sum({column}) AS {alias} FROM {table} WHERE {column} MATCH 1");
        copied = tokens[tokens.len() - reader.0.len() - 1].end();
    }
    (copied > 0).then(|| text + &sql[copied..])
}

/// The alias of the result, and the table.
fn take_count(reader: &mut Reader<'_>) -> Option<(Option<String>, String)> {
    if !reader.take("SELECT count ( * )") && !reader.take("SELECT count ( 1 )") {
        return None;
    }
    let alias = reader.take("AS").then(|| reader.name()).transpose().ok()?;
    let table = (reader.take("FROM main .") || reader.take("FROM")).then(|| reader.name())?.ok()?;
    let is_end = |reader: &Reader<'_>| reader.0.first().is_none_or(|it| it.is_any(&[")", ";"]));
    if !is_end(reader) {
        reader.take("AS");
        reader.name().ok()?;
    }
    is_end(reader).then_some((alias, table))
}
