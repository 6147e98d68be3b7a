//! The words on indexes that SQLite lacks: `USING` in `CREATE INDEX`, and `ALTER INDEX`. SQLite
//! sees `USING` at most in a comment, which `sqlite_master` keeps.

use std::borrow::Cow;

use quorate::schema::IndexForm;

use super::Tree;
use super::reader::Reader;
use crate::Error;

const FORMS: [(&str, IndexForm); 2] =
    [("prefix", IndexForm::Prefix), ("spatial", IndexForm::Spatial)];

/// The clause with a space behind it; empty for an index of values.
pub(crate) fn clause(form: IndexForm, is_comment: bool) -> String {
    match FORMS.iter().find(|known| known.1 == form) {
        Some((word, _)) if is_comment => format!("/* quorate: USING {word} */ "),
        Some((word, _)) => format!("USING {word} "),
        None => String::new(),
    }
}

/// The statement for SQLite, with all offsets as they were, and the form that it asks for.
pub(crate) fn split<'s>(sql: &'s str, tree: &Tree<'_>) -> Result<(Cow<'s, str>, IndexForm), Error> {
    let mut reader = Reader(&tree.tokens);
    let is_index = reader.take("CREATE INDEX") || reader.take("CREATE UNIQUE INDEX");
    match reader.0.split(|token| token.is("(")).next().unwrap_or_default() {
        [.., using, word] if is_index && using.is("USING") => {
            let Some((_, form)) = FORMS.iter().find(|known| word.is(known.0)) else {
                let note = "an index supports only USING prefix or USING spatial";
                return Err(Reader(&[*word]).unexpected().with_note(note));
            };
            let blanks = " ".repeat(word.end() - using.start);
            Ok(([&sql[..using.start], &blanks, &sql[word.end()..]].concat().into(), *form))
        }
        [.., table] if is_index => {
            let (rest, mut forms) = (sql[table.end()..].trim_start(), FORMS.iter().map(|it| it.1));
            let form = forms.find(|form| rest.starts_with(&clause(*form, true)));
            Ok((sql.into(), form.unwrap_or(IndexForm::Values)))
        }
        _ => Ok((sql.into(), IndexForm::Values)),
    }
}

/// The index of `ALTER INDEX ... REBUILD`; none for another statement.
pub(crate) fn rebuilt(tree: &Tree<'_>) -> Result<Option<String>, Error> {
    let mut reader = Reader(&tree.tokens);
    if !reader.take("ALTER INDEX main .") && !reader.take("ALTER INDEX") {
        return Ok(None);
    }
    let name = reader.name()?;
    if !reader.take("REBUILD") || !reader.0.is_empty() {
        return Err(reader.unexpected().with_note("write ALTER INDEX name REBUILD"));
    }
    Ok(Some(name))
}
