//! Hides `(a, b) IN (SELECT ...)` from SQLite's planner.
//!
//! SQLite offers each field of such a row value to a virtual table as an equality, and nothing
//! tells it from `a = ?`. If the table takes it, SQLite loops over the right side and compares each
//! field without the affinity and the collation of that side. So the text `'01'` no longer equals
//! an INTEGER column with 1, and `'1'` equals an untyped column with 1.
//!
//! Behind a unary plus the condition has the same value, and SQLite evaluates it for each row as it
//! does on its own tables. That costs the index, so it is done only if a plan has taken an equality
//! on text, and not for a list of constants, which have neither affinity nor collation.
//!
//! A RIGHT or FULL JOIN hides them all: SQLite builds the right side once for its two passes, and
//! mixes up the fields if a plan takes them in another order. So does MATCH: a search for each row
//! value would not give the longest prefix first.

use std::mem::replace;

use crate::tokens::{Kind, Token, Tokens};

/// The tokens that can stand before a condition of the planner. A result column can be such a
/// condition too, as WHERE may name it.
const BEFORE: &[&str] =
    &["WHERE", "ON", "HAVING", "AND", "OR", "SELECT", "DISTINCT", "ALL", "(", ","];

/// The text of a valid statement with `+(...)` around each such condition. None if it needs none.
///
/// `is_feared`: a plan for the statement has taken an equality on text.
pub(crate) fn hidden(sql: &str, is_feared: bool, has_match: bool) -> Option<String> {
    let mut follows_list = false;
    Tokens::new(sql).find(|token| replace(&mut follows_list, token.is(")")) && token.is("IN"))?;
    let tokens: Vec<Token<'_>> = Tokens::new(sql).collect();
    let hides_all = has_match || tokens.iter().any(|token| token.is_any(&["RIGHT", "FULL"]));
    // The plans of a view are made later, by the statements that use it.
    if !(is_feared || hides_all || is_view(&tokens)) {
        return None;
    }
    let mut insertions = Vec::new();
    for at in (1..tokens.len()).filter(|at| tokens[at - 1].is_any(BEFORE)) {
        if let Some(last) = last_of_condition(&tokens[at..], hides_all) {
            insertions.extend([(tokens[at].start, " +("), (last.end(), ")")]);
        }
    }
    with_insertions(sql, insertions)
}

pub(super) fn is_view(tokens: &[Token<'_>]) -> bool {
    let mut words = tokens.iter().skip_while(|token| token.is(";")).take(3);
    words.next().is_some_and(|word| word.is("CREATE")) && words.any(|word| word.is("VIEW"))
}

/// The text with pieces inserted at their offsets. None if there are none.
pub(super) fn with_insertions(sql: &str, mut insertions: Vec<(usize, &str)>) -> Option<String> {
    insertions.sort_by_key(|(at, _)| *at);
    let (mut text, mut copied) = (String::new(), 0);
    for (at, insertion) in &insertions {
        text.extend([&sql[copied..*at], insertion]);
        copied = *at;
    }
    (!insertions.is_empty()).then(|| text + &sql[copied..])
}

/// The last token of the condition, if the tokens start with one that is to be hidden.
fn last_of_condition<'t>(tokens: &'t [Token<'t>], hides_all: bool) -> Option<&'t Token<'t>> {
    let left = parenthesized(tokens)?;
    let rest = tokens[left.len()..].split_first().filter(|(word, _)| word.is("IN"))?.1;
    // A row value may stand in several pairs of parentheses.
    let opened = left.iter().take_while(|token| token.is("(")).count();
    let is_separator = |token: &Token<'_>| token.is(",") && token.depth <= left[0].depth + opened;
    if !left.iter().any(is_separator) {
        return None;
    }
    if let Some(right) = parenthesized(rest) {
        let has_collate = left.iter().any(|token| token.is("COLLATE"));
        return right.last().filter(|_| hides_all || has_collate || !are_constants(right));
    }
    // A table or a function that gives one, perhaps with its schema.
    let name = if rest.get(1).is_some_and(|dot| dot.is(".")) { 3 } else { 1 };
    parenthesized(rest.get(name..)?).map_or(rest.get(name - 1), <[_]>::last)
}

/// The tokens from an opening parenthesis at the start to its closing one.
pub(super) fn parenthesized<'t>(tokens: &'t [Token<'t>]) -> Option<&'t [Token<'t>]> {
    let first = tokens.first().filter(|first| first.is("("))?;
    let last = tokens.iter().position(|token| token.is(")") && token.depth == first.depth)?;
    Some(&tokens[..=last])
}

pub(super) fn are_constants(tokens: &[Token<'_>]) -> bool {
    let is_name = |token: &Token<'_>| matches!(token.kind, Kind::Word | Kind::Quoted);
    tokens.windows(2).all(|pair| {
        let is_blob = pair[0].is("x") && pair[1].kind == Kind::Text;
        let is_word = pair[0].is_any(&["VALUES", "NULL", "TRUE", "FALSE"]);
        !pair[0].is(".") && (!is_name(&pair[0]) || is_blob || is_word)
    })
}
