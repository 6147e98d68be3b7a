//! `EXPIRES` and `KEEP` in `CREATE TABLE` and `ALTER TABLE`. SQLite never sees these clauses.

use std::time::Duration;

use quorate::schema::parse_duration;

use super::reader::Reader;
use super::{Kind, Token, Tree};
use crate::{Error, ErrorKind};

/// A rule by which rows go, with its column. None removes the rule.
#[derive(Clone, Debug)]
pub(crate) enum Rule {
    Expires(Option<(String, Duration)>),
    Keep(Option<(String, u64)>),
}

/// The part of a statement that is for SQLite, and the rules behind it.
pub(crate) fn split<'s>(tree: &Tree<'s>) -> Result<(&'s str, Vec<Rule>), Error> {
    let Tree { sql, tokens, .. } = tree;
    let Some(at) = clauses_start(tokens) else { return Ok((sql, Vec::new())) };
    let cut = &tokens[at - usize::from(tokens[at - 1].is(","))];
    Ok((&sql[..cut.start], rules(&tokens[at..])?))
}

/// The position of the first clause behind the columns of `CREATE TABLE`.
fn clauses_start(tokens: &[Token<'_>]) -> Option<usize> {
    let starts = ["CREATE TABLE", "CREATE TEMP TABLE", "CREATE TEMPORARY TABLE"];
    starts.iter().find(|words| Reader(tokens).take(words))?;
    let end = tokens.iter().position(|token| token.depth == 0 && token.is_any(&[")", "AS"]))?;
    let first = tokens[end..].iter().position(|token| token.is_any(&["EXPIRES", "KEEP"]))?;
    tokens[end].is(")").then_some(end + first)
}

/// The table and the rules of `ALTER TABLE ... SET`; none for another statement. `DROP EXPIRES`
/// could not remove a rule, since it drops the column of that name.
pub(crate) fn alteration(tree: &Tree<'_>) -> Result<Option<(String, Vec<Rule>)>, Error> {
    let mut reader = Reader(&tree.tokens);
    if (reader.take("ALTER TABLE main .") || reader.take("ALTER TABLE"))
        && let Ok(table) = reader.name()
        && reader.take("SET")
    {
        return Ok(Some((table, rules(reader.0)?)));
    }
    Ok(None)
}

/// Reads one clause, or one of each kind.
fn rules(tokens: &[Token<'_>]) -> Result<Vec<Rule>, Error> {
    let (mut reader, mut expires, mut keep) = (Reader(tokens), None, None);
    loop {
        if expires.is_none() && reader.take("EXPIRES") {
            expires = Some(Rule::Expires(deadline(&mut reader)?));
        } else if keep.is_none() && reader.take("KEEP") {
            keep = Some(Rule::Keep(count(&mut reader)?));
        } else {
            return Err(reader.unexpected());
        }
        if !reader.take(",") && reader.0.is_empty() {
            return Ok(expires.into_iter().chain(keep).collect());
        }
    }
}

fn deadline(reader: &mut Reader<'_>) -> Result<Option<(String, Duration)>, Error> {
    if reader.take("NEVER") {
        return Ok(None);
    }
    let column = column(reader)?;
    if !reader.take("AFTER") {
        return Ok(Some((column, Duration::ZERO)));
    }
    let Some(text) = reader.0.first().filter(|token| token.kind == Kind::Text) else {
        return Err(reader
            .unexpected()
            .with_note("put the duration in quotes, as in AFTER '30 s'"));
    };
    let after = parse_duration(&reader.name()?)
        .map_err(|why| Error::new(ErrorKind::Statement, why.to_string()).at(Some(text.start)))?;
    Ok(Some((column, after)))
}

fn count(reader: &mut Reader<'_>) -> Result<Option<(String, u64)>, Error> {
    if reader.take("ALL") {
        return Ok(None);
    }
    let Some(count) = reader.0.first().and_then(|token| token.text.parse().ok()) else {
        return Err(reader.unexpected().with_note("specify a row count, as in KEEP 1000 BY (id)"));
    };
    reader.0 = &reader.0[1..];
    reader.expect("BY")?;
    Ok(Some((column(reader)?, count)))
}

fn column(reader: &mut Reader<'_>) -> Result<String, Error> {
    reader.expect("(")?;
    let name = reader.name()?;
    reader.expect(")").map(|()| name)
}
