//! The rare comparisons for which SQLite does not tell a virtual table how it will compare.
//!
//! A plan must guard against them, which can cost it an index. These tests on a statement's tokens
//! rule them out for the usual statements. True means only that there may be one.

use super::row_values::{are_constants, parenthesized};
use crate::tokens::{Kind, Token};
use crate::typing::STORED;

/// Their results have no affinity.
const FUNCTIONS: &[&str] = &["date", "time", "datetime", "strftime", "lower", "upper", STORED];

/// True if a `COLLATE` may reach the right side of an `IN`, which SQLite also makes of `OR`.
pub(crate) fn may_collate_lists(tokens: &[Token<'_>]) -> bool {
    let order = tokens.iter().rposition(|token| token.depth == 0 && token.is("ORDER"));
    let (before, order) = tokens.split_at(order.unwrap_or(tokens.len()));
    let has = |tokens: &[Token<'_>], word| tokens.iter().any(|token| token.is(word));
    // That of the outermost order concerns no condition.
    let has_collate = has(before, "COLLATE") || has(order, "COLLATE") && has(order, "SELECT");
    if !has_collate {
        return false;
    }
    // A closing parenthesis may end a row value.
    let is_plain = |at: usize| {
        let is_row = tokens[..at].iter().rfind(|it| !it.is("NOT")).is_some_and(|it| it.is(")"));
        !is_row && parenthesized(&tokens[at + 1..]).is_some_and(are_constants)
    };
    has(tokens, "OR") || (0..tokens.len()).any(|at| tokens[at].is("IN") && !is_plain(at))
}

/// True if both sides of an inequality may be columns.
pub(crate) fn may_order_columns(tokens: &[Token<'_>]) -> bool {
    let is_angle = |token: &Token<'_>| token.is_any(&["<", ">"]);
    (1..tokens.len()).any(|at| {
        let (before, rest) = (&tokens[at - 1], &tokens[at + 1..]);
        if tokens[at].is("BETWEEN") {
            let high = rest.get(1..).and_then(<[_]>::split_first).filter(|it| it.0.is("AND"));
            return !(is_constant(rest) && high.is_some_and(|(_, high)| is_constant(high)));
        }
        // Each sign of `<>`, `<<`, `>>`, `->` and `->>` is a token.
        let is_other = is_angle(before) || before.is("-") || rest.first().is_some_and(is_angle);
        let right = if rest.first().is_some_and(|it| it.is("=")) { &rest[1..] } else { rest };
        let is_left_constant = matches!(before.kind, Kind::Parameter | Kind::Number);
        is_angle(&tokens[at]) && !is_other && !is_left_constant && !is_constant(right)
    })
}

/// True if an operand that starts with these tokens is no column.
fn is_constant(tokens: &[Token<'_>]) -> bool {
    let is_next = |sign| tokens.get(1).is_some_and(|next| next.is(sign));
    tokens.first().is_some_and(|first| match first.kind {
        Kind::Parameter | Kind::Number => true,
        Kind::Text => !is_next("."),
        Kind::Word => first.is_any(FUNCTIONS) && is_next("("),
        _ => first.is("-") || parenthesized(tokens).is_some_and(are_constants),
    })
}
