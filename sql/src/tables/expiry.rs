//! The rules by which the rows of a table expire, in the names of its columns.

use quorate::schema::{FieldId, duration_text};

use super::Table;
use crate::syntax::Tree;
use crate::syntax::expiry::Rule;
use crate::{Error, ErrorKind, quote_name};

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
pub(crate) fn check_drop(table: &Table, tree: &Tree<'_>) -> Result<(), Error> {
    let dropped = tree.tokens.last().filter(|_| tree.has_word("DROP"));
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
