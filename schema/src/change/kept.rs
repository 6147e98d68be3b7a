//! A dictionary as files store it: text with the names of the data, and a comment with the names
//! that the writing program uses.
//!
//! Versions of this library that know no former names read it, too: comments say nothing to them.

use crate::ddl::parse_declarations;
use crate::{Dictionary, MAX_DDL_BYTES, SchemaErrors};

/// Before the comment.
const NAMES: &str = "\n// In the program's words:\n";

impl Dictionary {
    /// This dictionary as text for a file, without its drops. It is that of
    /// [`Dictionary::as_stored`] if there are no former names and no labels.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let program = "declare database d; class A { string title was name; };";
    /// let program = Dictionary::parse(program)?;
    /// let kept = program.to_kept_ddl();
    /// assert!(kept.starts_with(&program.as_stored().to_ddl()));
    /// assert_eq!(Dictionary::parse(&kept)?, program);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn to_kept_ddl(&self) -> String {
        let stored = self.as_stored().to_ddl();
        let mut named = self.clone();
        named.past.dropped.clear();
        if named.past.is_empty() && self.labels().is_empty() {
            return stored;
        }
        let lines = named.to_ddl().lines().map(|line| format!("// {line}\n")).collect::<String>();
        let kept = format!("{stored}{NAMES}{lines}");
        if kept.len() <= MAX_DDL_BYTES { kept } else { stored }
    }

    /// Reads a text of [`Dictionary::to_kept_ddl`]. A release that knows no labels writes no
    /// comment for them, so they are applied here.
    #[doc(hidden)]
    pub fn parse_kept(text: &str) -> Result<Dictionary, SchemaErrors> {
        let parsed = Dictionary::parse(text)?;
        if text.contains(NAMES) || !parsed.is_as_stored() || parsed.labels().is_empty() {
            return Ok(parsed);
        }
        Ok(parsed.seen_by(&Dictionary::assemble(parsed.name.clone(), vec![], vec![], vec![])))
    }

    /// This dictionary, read from `text`, with the names that a comment there has for it, if any.
    pub(crate) fn named_as_in(&self, text: &str) -> Option<Dictionary> {
        let (_, lines) = text.split_once(NAMES)?;
        let lines = lines.lines().map_while(|line| line.strip_prefix("// "));
        let named = lines.collect::<Vec<_>>().join("\n");
        let (_, mut named) = parse_declarations(&named, None).ok()?;
        named.clustering = self.clustering.clone();
        (*named.as_stored() == *self).then_some(named)
    }
}
