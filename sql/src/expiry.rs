//! `EXPIRES` and `KEEP` in `CREATE TABLE` and `ALTER TABLE`. SQLite never sees these clauses.

use std::time::Duration;

use quorate::schema::{FieldId, duration_text, parse_duration};

use crate::shape::Reader;
use crate::tables::Table;
use crate::tokens::{Kind, Token};
use crate::{Error, ErrorKind, quote_name};

/// A rule by which rows go, with its column. None removes the rule.
#[derive(Clone, Debug)]
pub(crate) enum Rule {
    Expires(Option<(String, Duration)>),
    Keep(Option<(String, u64)>),
}

/// The part of a statement that is for SQLite, and the rules behind it.
pub(crate) fn split<'s>(sql: &'s str, tokens: &[Token<'_>]) -> Result<(&'s str, Vec<Rule>), Error> {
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
pub(crate) fn alteration(tokens: &[Token<'_>]) -> Result<Option<(String, Vec<Rule>)>, Error> {
    let mut reader = Reader(tokens);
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

/// The rules with the name of each column's field.
pub(crate) fn with_fields<'f>(
    mut rules: Vec<Rule>,
    field: impl Fn(&str) -> Option<&'f String>,
) -> Result<Vec<Rule>, Error> {
    for rule in &mut rules {
        if let Rule::Expires(Some((name, _))) | Rule::Keep(Some((name, _))) = rule {
            let unknown = || Error::new(ErrorKind::Statement, format!("no such column: {name}"));
            *name = field(name).ok_or_else(unknown)?.clone();
        }
    }
    Ok(rules)
}

/// Refuses to drop the column of a rule. SQLite would only name an index that the user never made.
pub(crate) fn check_drop(table: &Table, tokens: &[Token<'_>]) -> Result<(), Error> {
    let dropped = tokens.last().filter(|_| tokens.iter().any(|token| token.is("DROP")));
    let Some(at) = dropped.and_then(|token| table.column(&token.name()?)) else { return Ok(()) };
    let (name, field) = (&table.columns[at].name, table.columns[at].path[0]);
    let removal = match (table.dictionary.expires(table.class), table.dictionary.keep(table.class))
    {
        (Some(rule), _) if rule.field == field => "EXPIRES NEVER",
        (_, Some(rule)) if rule.field == field => "KEEP ALL",
        _ => return Ok(()),
    };
    Err(Error::refused(format!(
        "cannot drop column {name}: rows expire by it. Run ALTER TABLE {} SET {removal} first",
        quote_name(&table.name)
    )))
}

pub(crate) fn temporary() -> Error {
    Error::refused("the rows of a temporary table cannot expire")
}

/// The statements that give a table its rules. A rule on a hidden field has only a comment.
pub(crate) fn statements(table: &Table) -> Vec<String> {
    let statement = |before: &str, field: FieldId, after: &str| {
        let name = quote_name(&table.name);
        match table.columns[..table.visible].iter().find(|column| column.path == [field]) {
            Some(it) => {
                format!("ALTER TABLE {name} SET {before} ({}){after}", quote_name(&it.name))
            }
            None => format!("-- only in the schema language: {before} (the insert){after}"),
        }
    };
    let expires = table.dictionary.expires(table.class).map(|rule| {
        let after = format!(" AFTER '{}'", duration_text(rule.after.as_nanos() as u64));
        statement("EXPIRES", rule.field, if rule.after.is_zero() { "" } else { &after })
    });
    let keep = table.dictionary.keep(table.class);
    let keep = keep.map(|rule| statement(&format!("KEEP {} BY", rule.count), rule.field, ""));
    expires.into_iter().chain(keep).collect()
}
