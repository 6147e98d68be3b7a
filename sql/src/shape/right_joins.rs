//! Keeps SQLite 3.53 from testing a condition before a RIGHT or FULL JOIN has matched its rows.
//!
//! Take `p JOIN q ON q.a = 3 OR q.b = 1 FULL JOIN r ON ... WHERE p.c IS NULL`. If SQLite searches
//! `q` once for each side of the OR, it copies the terms of WHERE into these searches. They drop
//! rows of `p`, so rows of `r` seem unmatched, get NULL for `p.c`, and pass.
//!
//! Only a term that can be true for NULL and false for a value does harm. Behind a unary plus it is
//! not copied, and the OR keeps its indexes. A LIMIT keeps the terms of outer queries out.
//!
//! No switch turns the copying off. SQLite 3.55 is correct, but needs a rusqlite whose interface
//! differs from the one that `quorate-sqlite` exports.

use std::collections::HashSet;

use super::row_values::{are_constants, is_view, parenthesized, with_insertions};
use crate::tokens::{Kind, Token, Tokens};

const QUERIES: &[&str] = &["SELECT", "WITH", "VALUES"];
const COMPOUNDS: &[&str] = &["UNION", "INTERSECT", "EXCEPT"];
const JOIN_KINDS: &[&str] = &["NATURAL", "LEFT", "RIGHT", "FULL", "OUTER", "INNER", "CROSS"];
/// Reserved words and signs that end a condition.
const ENDS: &[&str] = &["WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "RETURNING", "ON", ","];
/// Words that can make a value of NULL. SQLite moves the terms of an EXISTS into its query.
const NULL_TESTS: &[&str] = &["IS", "ISNULL", "NOTNULL", "NULL", "CASE", "EXISTS"];

/// The text of a valid statement with such terms hidden. None if it has none.
///
/// `reads_view`: the OR may be in another text.
pub(crate) fn guarded(sql: &str, reads_view: bool) -> Option<String> {
    Tokens::new(sql).find(|token| token.is_any(&["RIGHT", "FULL"]))?;
    let tokens: Vec<Token<'_>> = Tokens::new(sql).collect();
    let is_view = is_view(&tokens);
    if !(reads_view || is_view || tokens.iter().any(|token| token.is("OR"))) {
        return None;
    }
    let subqueries = (0..tokens.len()).filter_map(|at| subquery(&tokens[at..]));
    let statements = tokens.split(|token| token.is(";"));
    let mut insertions = Vec::new();
    for query in subqueries.chain(statements).filter(|query| !query.is_empty()) {
        let (own, depth) = (without_subqueries(query), query[0].depth);
        let mut is_affected = false;
        for select in own.split(|token| token.is_any(COMPOUNDS)) {
            let Some(join) = late_right_join(select) else { continue };
            is_affected = true;
            let aliases = aliases(select);
            for term in terms(conditions(&select[join..])) {
                if let [first, .., last] | [first @ last] = term
                    && may_prefer_null(term, &aliases, depth > 0)
                {
                    insertions.extend([(first.start, " +("), (last.end(), ")")]);
                }
            }
        }
        if is_affected && (depth > 0 || is_view) && !own.iter().any(|token| token.is("LIMIT")) {
            let end = query[query.len() - 1].end();
            // A compound that ends with VALUES takes no LIMIT.
            if let Some(last) = own.iter().rfind(|token| token.is_any(&["SELECT", "VALUES"]))
                && last.is("VALUES")
            {
                insertions.extend([(last.start, "SELECT * FROM ("), (end, ")")]);
            }
            insertions.push((end, " LIMIT -1"));
        }
    }
    with_insertions(sql, insertions)
}

/// The query inside the parentheses with which the tokens start.
fn subquery<'t>(tokens: &'t [Token<'t>]) -> Option<&'t [Token<'t>]> {
    tokens.get(1).filter(|word| word.is_any(QUERIES))?;
    parenthesized(tokens).map(|all| &all[1..all.len() - 1])
}

/// Leaves only the parentheses of each subquery.
fn without_subqueries<'t>(mut tokens: &'t [Token<'t>]) -> Vec<Token<'t>> {
    let mut own = Vec::new();
    while let Some(first) = tokens.first() {
        own.push(*first);
        tokens = &tokens[1 + subquery(tokens).map_or(0, <[_]>::len)..];
    }
    own
}

/// The position of the innermost RIGHT or FULL JOIN that follows another join.
fn late_right_join(select: &[Token<'_>]) -> Option<usize> {
    let from = select.iter().position(|token| token.is("FROM"))?;
    let joins = (from..select.len()).filter(|at| select[*at].is_any(&["JOIN", ","]));
    let is_right = |at: &usize| {
        let mut kinds = select[..*at].iter().rev().take_while(|word| word.is_any(JOIN_KINDS));
        select[*at].is("JOIN") && kinds.any(|word| word.is_any(&["RIGHT", "FULL"]))
    };
    joins.skip(1).filter(is_right).min_by_key(|at| std::cmp::Reverse(select[*at].depth))
}

/// The conditions that SQLite may treat as the WHERE of the join with which the tokens start.
fn conditions<'t>(tokens: &'t [Token<'t>]) -> Vec<&'t [Token<'t>]> {
    let starts = tokens.iter().enumerate().filter(|(at, word)| {
        // A join in parentheses is a subquery, into which an ON can be pushed.
        let is_around = word.is("ON") && word.depth < tokens[0].depth;
        is_around || word.is_any(&["WHERE", "HAVING"]) && !tokens[at - 1].is("(")
    });
    let is_upsert = |pair: &[Token<'_>]| pair[0].is("ON") && pair[1].is("CONFLICT");
    let upsert = tokens.windows(2).position(is_upsert).unwrap_or(tokens.len());
    let condition = |(at, word): (usize, &Token<'_>)| {
        let rest = &tokens[at + 1..];
        let is_end = |at: &usize| {
            let depth = rest[*at].depth;
            depth < word.depth || depth == word.depth && starts_clause(&rest[*at..])
        };
        &rest[..(0..rest.len()).find(is_end).unwrap_or(rest.len())]
    };
    starts.take_while(|(at, _)| *at < upsert).map(condition).collect()
}

/// WINDOW and the kinds of joins can be names too.
fn starts_clause(tokens: &[Token<'_>]) -> bool {
    tokens[0].is_any(ENDS)
        || tokens[0].is("WINDOW") && tokens.get(2).is_some_and(|word| word.is("AS"))
        || tokens.iter().find(|word| !word.is_any(JOIN_KINDS)).is_some_and(|word| word.is("JOIN"))
}

/// Splits conditions at AND, also inside parentheses, as SQLite does.
fn terms<'t>(mut conditions: Vec<&'t [Token<'t>]>) -> Vec<&'t [Token<'t>]> {
    let mut terms = Vec::new();
    while let Some(condition) = conditions.pop() {
        if parenthesized(condition).is_some_and(|all| all.len() == condition.len()) {
            conditions.push(&condition[1..condition.len() - 1]);
        } else if let Some(parts) = conjuncts(condition) {
            conditions.extend(parts);
        } else {
            terms.push(condition);
        }
    }
    terms
}

/// The operands, if the outermost operator is AND.
fn conjuncts<'t>(condition: &'t [Token<'t>]) -> Option<Vec<&'t [Token<'t>]>> {
    let (mut parts, mut start, mut cases, mut betweens) = (Vec::new(), 0, 0, 0);
    for (at, token) in condition.iter().enumerate() {
        if token.depth > condition[0].depth {
            continue;
        }
        if token.is("CASE") {
            cases += 1;
        } else if cases > 0 {
            cases -= usize::from(token.is("END") && ends_operand(&condition[at - 1]));
        } else if token.is("OR") {
            return None;
        } else if token.is("BETWEEN") {
            betweens += 1;
        } else if token.is("AND") && betweens > 0 {
            betweens -= 1;
        } else if token.is("AND") {
            parts.push(&condition[start..at]);
            start = at + 1;
        }
    }
    parts.push(&condition[start..]);
    (start > 0).then_some(parts)
}

/// True if a word behind the token is no operand.
fn ends_operand(token: &Token<'_>) -> bool {
    const OPENING: &[&str] = &[
        "SELECT", "DISTINCT", "CASE", "WHEN", "THEN", "ELSE", "AND", "OR", "NOT", "IS", "BETWEEN",
    ];
    token.is(")") || token.kind != Kind::Sign && !token.is_any(OPENING)
}

/// The names that may stand for expressions of the result, in lower case.
fn aliases(select: &[Token<'_>]) -> HashSet<String> {
    let from = select.windows(2).position(|pair| pair[1].is("FROM") && !pair[0].is("DISTINCT"));
    select[..from.map_or(0, |at| at + 2)]
        .windows(3)
        .filter(|three| ends_operand(&three[0]) && three[2].is_any(&[",", "FROM"]))
        .filter_map(|three| Some(three[1].name()?.to_ascii_lowercase()))
        .collect()
}

/// False if a term that SQLite would copy cannot become true when the join's columns become NULL.
fn may_prefer_null(term: &[Token<'_>], aliases: &HashSet<String>, is_nested: bool) -> bool {
    let has = |words: &[&str]| term.iter().any(|token| token.is_any(words));
    let is_name = |token: &Token<'_>| matches!(token.kind, Kind::Word | Kind::Quoted);
    let is_alias = |at: usize| {
        let is_bare = is_name(&term[at]) && (at == 0 || !term[at - 1].is("."));
        is_bare && term[at].name().is_some_and(|name| aliases.contains(&name.to_ascii_lowercase()))
    };
    let is_call = |at: usize| {
        let is_function = is_name(&term[at]) && !term[at].is_any(&["IN", "AND", "OR", "NOT"]);
        is_function && parenthesized(&term[at + 1..]).is_some_and(|list| !are_constants(list))
    };
    // A virtual table may need to see such a term. In a subquery the column may be an outer one.
    let operator = if term.get(1).is_some_and(|dot| dot.is(".")) { 3 } else { 1 };
    let compares_column = term.get(operator).is_some_and(|sign| {
        let is_comparison = sign.is("MATCH") || !is_nested && sign.is_any(&["=", "<", ">"]);
        is_comparison && is_name(&term[0]) && !is_alias(0) && !has(&["OR", "IS", "ISNULL"])
    });
    !compares_column && (has(NULL_TESTS) || (0..term.len()).any(|at| is_alias(at) || is_call(at)))
}
