//! `USING` in `CREATE INDEX`. SQLite sees it at most in a comment, which `sqlite_master` keeps.

use std::borrow::Cow;

use quorate::schema::{IndexForm, NewIndex, Type};

use crate::shape::Reader;
use crate::tables::Table;
use crate::tokens::Token;
use crate::{Error, ErrorKind};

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

/// Refuses a prefix index on a signed address. The schema's own refusal names no types of SQL.
pub(crate) fn check_address(table: &Table, index: &NewIndex, form: IndexForm) -> Result<(), Error> {
    let ty = |part: &(String, bool)| table.column(&part.0).map(|at| &table.columns[at].ty);
    match index.parts.iter().map(ty).collect::<Vec<_>>()[..] {
        [Some(Type::Signed(_))]
        | [.., Some(Type::Signed(_)), Some(Type::Signed(_) | Type::Unsigned(_))]
            if form == IndexForm::Prefix =>
        {
            let message = "a prefix index must end with TEXT, a BLOB, or an address and its prefix \
                           length. Declare an address as UINT4 or BLOB, not INTEGER";
            Err(Error::new(ErrorKind::Statement, message))
        }
        _ => Ok(()),
    }
}

/// The statement for SQLite, with all offsets as they were, and the form that it asks for.
pub(crate) fn split<'s>(
    sql: &'s str,
    tokens: &[Token<'_>],
) -> Result<(Cow<'s, str>, IndexForm), Error> {
    let mut reader = Reader(tokens);
    let is_index = reader.take("CREATE INDEX") || reader.take("CREATE UNIQUE INDEX");
    match reader.until(|rest| rest[0].is("(")) {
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
