//! Adds `a = c` to a join that says `a = b AND b = c`.
//!
//! SQLite infers that for its own tables, but tells a virtual table only of the conditions in the
//! text. The tables of `a` and `c` could then be joined only by way of the third.

use super::Reader;
use crate::tokens::{Kind, Token};

/// The number of pairs grows with the square of this.
const EQUAL_COLUMNS_MAX: usize = 5;
const EQUALITIES_MAX: usize = 64;

/// With these a name may be no column of a class, or a condition may not hold for each row.
const OBSTACLES: &[&str] = &["WITH", "VALUES", "LEFT", "RIGHT", "FULL"];
const STARTS: &[&str] = &["ON", "WHERE", "AND"];
const JOINS: &[&str] = &[",", "JOIN", "INNER", "CROSS", "NATURAL"];

/// The text of a valid query with the implied equalities; none if there are none. `is_integer`
/// takes the name of a column: for other types, collations and conversions can break the chain.
pub(crate) fn completed(
    sql: &str,
    tokens: &[Token<'_>],
    is_integer: impl Fn(&str) -> bool,
) -> Option<String> {
    let queries = tokens.iter().filter(|token| token.is("SELECT")).count();
    if queries != 1 || tokens.iter().any(|token| token.is_any(OBSTACLES)) {
        return None;
    }
    let (mut pairs, mut end) = (Vec::new(), 0);
    for condition in conditions(tokens)? {
        if let Some(pair) = equal_columns(condition, &is_integer) {
            pairs.push(pair);
            end = condition.last()?.end();
        }
    }
    pairs.truncate(EQUALITIES_MAX);
    let added = implied(&pairs);
    (!added.is_empty()).then(|| [&sql[..end], &added, &sql[end..]].concat())
}

/// The parts of `ON` and `WHERE` that must all hold.
fn conditions<'t>(tokens: &'t [Token<'t>]) -> Option<Vec<&'t [Token<'t>]>> {
    let mut reader = Reader(tokens);
    reader.until(|rest| rest[0].is_any(&["ON", "WHERE"]));
    reader.0 = reader.until(|rest| rest[0].is_any(&["GROUP", "HAVING", "ORDER", "LIMIT"]));
    if reader.0.iter().any(|token| token.depth == 0 && token.is_any(&["OR", "CASE"])) {
        return None;
    }
    let (mut all, mut open_ranges) = (Vec::new(), 0);
    while let Some(start) = reader.0.split_off_first() {
        let part = reader.until(|rest| rest[0].is_any(STARTS) || rest[0].is_any(JOINS));
        if open_ranges > 0 && start.is("AND") {
            open_ranges -= 1;
        } else if start.is_any(STARTS) {
            all.push(part);
        }
        open_ranges += part.iter().filter(|token| token.depth == 0 && token.is("BETWEEN")).count();
    }
    Some(all)
}

/// The two sides of `a = b`, each in one spelling.
fn equal_columns(tokens: &[Token<'_>], is_integer: impl Fn(&str) -> bool) -> Option<[String; 2]> {
    let name = |token: &Token<'_>| {
        let is_name = token.kind == Kind::Quoted || token.kind == Kind::Word && !token.is("NULL");
        Some(token.name().filter(|_| is_name)?.to_ascii_lowercase())
    };
    let column = |tokens: &[Token<'_>]| {
        let (last, before) = tokens.split_last()?;
        let column = crate::quote_name(&name(last).filter(|it| is_integer(it))?);
        match before {
            [] => Some(column),
            [table, dot] if dot.is(".") => Some(crate::quote_name(&name(table)?) + "." + &column),
            _ => None,
        }
    };
    let tokens = match tokens {
        [open, inside @ .., close] if open.is("(") && close.is(")") => inside,
        all => all,
    };
    let sign = tokens.iter().position(|token| token.is("="))?;
    Some([column(&tokens[..sign])?, column(&tokens[sign + 1..])?])
}

/// ` AND a = c` for each pair that follows from these, and is not among them.
fn implied(pairs: &[[String; 2]]) -> String {
    let mut groups: Vec<Vec<&String>> = Vec::new();
    for pair in pairs {
        let met = groups.extract_if(.., |group| pair.iter().any(|it| group.contains(&it)));
        let mut group: Vec<&String> = met.flatten().chain(pair).collect();
        group.sort_unstable();
        group.dedup();
        groups.push(group);
    }
    let mut text = String::new();
    for group in groups.iter().filter(|group| group.len() <= EQUAL_COLUMNS_MAX) {
        for (at, a) in group.iter().enumerate() {
            let is_new = |b: &&&String| !pairs.iter().any(|it| it.contains(a) && it.contains(b));
            for b in group[..at].iter().filter(is_new) {
                text.extend([" AND ", a, " = ", b]);
            }
        }
    }
    text
}
