//! The constraints in a `CREATE` or `ALTER` that SQLite accepts and the engine cannot keep.

use super::reader::Reader;
use super::{Token, Tree};
use crate::Error;

pub(crate) const CASEFOLD: &str = "CASEFOLD";

/// True for the collations whose equal texts have one key in a `nocase` index.
pub(crate) fn ignores_case(collation: &str) -> bool {
    [CASEFOLD, "NOCASE"].iter().any(|name| name.eq_ignore_ascii_case(collation))
}

/// Refuses the constraints that no pragma shows. Their keywords cannot be names.
pub(crate) fn check_words(tree: &Tree<'_>, wants_foreign_keys: bool) -> Result<(), Error> {
    let tokens = &tree.tokens[..];
    for at in 0..tokens.len() {
        let starts = |words| Reader(&tokens[at..]).take(words);
        let message = if starts("CHECK") {
            "CHECK constraints are not supported. Remove the constraint"
        } else if starts("REFERENCES") && wants_foreign_keys {
            "foreign keys are not supported. Remove the foreign key, or set PRAGMA foreign_keys = \
             OFF to ignore it"
        } else if starts("COLLATE") && !starts("COLLATE BINARY") && !folds_key(tokens, at) {
            "COLLATE is not supported on a column. Use it in queries, or use COLLATE CASEFOLD in \
             an index or UNIQUE (...) to ignore case"
        } else if starts("ON CONFLICT") && tokens[at].depth > 0 || starts("NULL ON CONFLICT") {
            "ON CONFLICT is not supported in a constraint. Put it in each INSERT"
        } else {
            continue;
        };
        return Err(Error::only_in_files(message).at(Some(tokens[at].start)));
    }
    Ok(())
}

/// True if the `COLLATE` here makes a part of an index or of a table's constraint `nocase`.
fn folds_key(tokens: &[Token<'_>], at: usize) -> bool {
    let is_in_key = tokens[at].depth > 1 || !tokens[1].is("TABLE");
    is_in_key && tokens.get(at + 1).and_then(Token::name).is_some_and(|name| ignores_case(&name))
}

/// The warnings for the clauses that are accepted, and mean less than they say.
pub(crate) fn warnings(tree: &Tree<'_>, table: &str) -> Vec<String> {
    let tokens = &tree.tokens[..];
    let has = |words| (0..tokens.len()).any(|at| Reader(&tokens[at..]).take(words));
    let is_deferred = |at: usize| {
        Reader(&tokens[at..]).take("DEFERRABLE INITIALLY DEFERRED") && !tokens[at - 1].is("NOT")
    };
    let mut all = if has("REFERENCES") {
        vec![format!(
            "the foreign keys of {table} are ignored: they are not checked, and ON DELETE and ON \
             UPDATE have no effect. Keep related rows consistent in the application"
        )]
    } else if (1..tokens.len()).any(is_deferred) {
        vec![format!("DEFERRED is ignored: the constraints of {table} are checked immediately")]
    } else {
        Vec::new()
    };
    let is_nocase = |pair: &[Token<'_>]| {
        pair[0].is("COLLATE") && pair[1].name().is_some_and(|it| it.eq_ignore_ascii_case("NOCASE"))
    };
    if !has("CREATE INDEX") && tokens.windows(2).any(is_nocase) {
        all.push(format!(
            "NOCASE in a unique key of {table} becomes CASEFOLD, which ignores the case of all \
             letters, not only A to Z. Use COLLATE CASEFOLD here and in queries"
        ));
    }
    all
}
