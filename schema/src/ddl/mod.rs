//! The data definition language: text to [`Dictionary`] and back.
//!
//! `docs/reference/schema.md` describes the language and has its grammar; tests in `page` compare
//! it with the parser. `#define name tokens` gives the tokens a name (`define`). The module `oids`
//! expands `oid;`, and `missing` has hints for words that eXtremeDB's language has and this lacks.
//!
//! `was` gives the name under which the data has a renamed declaration, and `drop` removes a
//! declaration and its values from the data (see `change::past`). Neither word is reserved: both
//! stand where a name cannot.
//!
//! `token` makes tokens, `parse` declarations, `types`, `check`, `indexes` and `shape` the
//! dictionary; `print` writes it again, and `unparse` gives its declarations back. `names` has the
//! rules for names in backticks, and `marks` the spelling of bookkeeping. All errors of a text are
//! reported at once, with their places (`error`).

mod check;
mod define;
mod error;
mod indexes;
pub(crate) mod marks;
mod meant;
mod missing;
pub(crate) mod names;
mod oids;
#[cfg(test)]
mod page;
mod parse;
mod past;
mod print;
pub(crate) mod rules;
mod shape;
pub(crate) mod syntax;
mod token;
mod types;
mod unparse;

pub(crate) use check::{MAX_EVENTS, dictionary as check};
pub(crate) use error::Errors;
pub use error::{SchemaError, SchemaErrors};
pub(crate) use print::{quoted, spelled};
pub use token::is_name_char;

use crate::Dictionary;
use syntax::{Declarations, Name};

/// The most bytes of DDL text that are read: 16 MiB.
pub const MAX_DDL_BYTES: usize = 16 << 20;

impl Dictionary {
    /// The dictionary that `text` declares, or everything that is wrong with the text (up to a
    /// hundred errors).
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// let text = "declare database air; class Airport { char<4> icao; hash<icao> by_icao; };";
    /// let dictionary = quorate::Dictionary::parse(text)?;
    /// assert_eq!(dictionary.classes()[0].name, "Airport");
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    ///
    /// `docs/reference/schema.md` describes the schema language: types, indexes, defaults, the
    /// grammar. The documentation of the crate `quorate` has it as its module `schema_language`.
    ///
    /// The text may be that of the schema file of a database.
    pub fn parse(text: &str) -> Result<Dictionary, SchemaErrors> {
        let (_, dictionary) = parse_declarations(text, None)?;
        let is_users = |parsed: &Dictionary| !text.contains(parsed.to_ddl().trim_end());
        Ok(dictionary.named_as_in(text).unwrap_or_else(|| dictionary.with_lookalikes(is_users)))
    }
}

/// The declarations of a text and their dictionary, without the names that a file's comments carry.
/// A text that is included in a `database` names none itself.
pub(crate) fn parse_declarations(
    text: &str,
    database: Option<&str>,
) -> Result<(Declarations, Dictionary), SchemaErrors> {
    let mut errors = Errors::new(text);
    let mut parsed = None;
    if text.len() > MAX_DDL_BYTES {
        errors.add(&(0..0), format!("the schema is longer than {MAX_DDL_BYTES} bytes"));
    } else {
        let tokens = token::tokens(text, &mut errors);
        let mut written = parse::declarations(&tokens, &mut errors);
        if let Some(database) = database {
            for own in std::mem::replace(&mut written.databases, vec![Name::new(database)]) {
                errors
                    .add(&own.span, "an included schema cannot have `declare database`. Remove it");
            }
        }
        oids::resolve(&mut written, &mut errors);
        for class in &mut written.classes {
            indexes::resolve_tries(class, &written.structs);
            rules::note_lists(class, &written.structs);
            rules::imply(class);
        }
        parsed = check(&written, &mut errors).map(|checked| (written, checked));
    }
    errors.finish()?;
    Ok(parsed.expect("without errors there is a dictionary"))
}
