//! The collations that a query names for its results.
//!
//! In `a IN (SELECT b COLLATE NOCASE ...)` that collation beats the one of `a`. It would not once
//! the query is wrapped for a conversion, so the wrapper must name it again.

use crate::tokens::Token;

const ENDS: &[&str] = &["FROM", "WHERE", "GROUP", "HAVING", "ORDER", "LIMIT"];

/// The collation of the result at this position. As in SQLite, the last part of a `UNION` counts.
pub(super) fn of_result<'t>(query: &[Token<'t>], at: usize) -> Option<&'t str> {
    let depth = query.first()?.depth;
    let is = |token: &Token<'_>, words: &[&str]| token.depth == depth && token.is_any(words);
    let last_part = query.rsplit(|token| is(token, &["SELECT", "VALUES"])).next()?;
    let results = last_part.split(|token| is(token, ENDS)).next()?;
    of_expression(results.split(|token| is(token, &[","])).nth(at)?)
}

/// The first one outside of subqueries, unless another is applied to it.
fn of_expression<'t>(mut tokens: &[Token<'t>]) -> Option<&'t str> {
    let mut found = None;
    while let Some(token) = tokens.split_off_first() {
        if token.is("COLLATE") {
            found = Some(tokens.split_off_first()?.text);
        } else if found.is_some() && !token.is(")") {
            break;
        } else if token.is_any(&["SELECT", "VALUES"]) {
            tokens = &tokens[tokens.iter().take_while(|it| it.depth >= token.depth).count()..];
        }
    }
    found
}
