//! The data definition language: text to [`Dictionary`] and back.
//!
//! `docs/schema.md` describes the language and has its grammar; tests in `page` compare it with the
//! parser. `#define name tokens` gives the tokens a name (`define`). The module `oids` expands
//! `oid;`, and `missing` has hints for words that eXtremeDB's language has and this lacks.
//!
//! `was` gives the name under which the data has a renamed declaration, and `drop` removes a
//! declaration and its values from the data (see `crate::change::past`). Neither word is reserved: both
//! stand where a name cannot.
//!
//! `token` makes tokens, `parse` declarations, `types`, `check` and `shape` the dictionary;
//! `print` writes it again. All errors of a text are reported at once, with their places (`error`).

mod check;
mod define;
mod error;
mod include;
mod meant;
mod missing;
mod oids;
#[cfg(test)]
mod page;
mod parse;
mod past;
mod print;
mod shape;
mod syntax;
mod token;
mod types;

pub(crate) use check::MAX_EVENTS;
pub use error::{SchemaError, SchemaErrors};
pub(crate) use print::{GONE, event_text, quoted};
pub use token::is_name_char;

use crate::Dictionary;
use error::Errors;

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
    /// `docs/schema.md` describes the schema language: types, indexes, defaults, the grammar. The
    /// documentation of the crate `quorate` has it as its module `schema_language`.
    ///
    /// The text may be that of a file of a database ([`Dictionary::to_kept_ddl`]).
    pub fn parse(text: &str) -> Result<Dictionary, SchemaErrors> {
        Ok(Dictionary::parse_declarations(text)?.with_kept_names(text))
    }

    /// Parses the declarations, and ignores the names that a file's comments carry.
    pub(crate) fn parse_declarations(text: &str) -> Result<Dictionary, SchemaErrors> {
        let mut errors = Errors::new(text);
        if text.len() > MAX_DDL_BYTES {
            errors.add(&(0..0), format!("a text of more than {MAX_DDL_BYTES} bytes"));
        }
        let mut dictionary = None;
        if errors.is_empty() {
            let tokens = token::tokens(text, &mut errors);
            let mut declarations = parse::declarations(&tokens, &mut errors);
            oids::resolve(&mut declarations, &mut errors);
            dictionary = check::dictionary(&declarations, &mut errors);
        }
        errors.finish()?;
        Ok(dictionary.expect("without errors there is a dictionary"))
    }
}
