//! A dictionary as files store it: text with the names of the data, and a comment with the names
//! that the writing program uses.
//!
//! Versions of this library that know no former names read it, too: comments say nothing to them.

use crate::{Dictionary, MAX_DDL_BYTES};

/// Before the comment.
const NAMES: &str = "\n// In the program's words:\n";

impl Dictionary {
    /// This dictionary as text for a file, without its drops. It is that of
    /// [`Dictionary::as_stored`] if no former names are declared.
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
    pub fn to_kept_ddl(&self) -> String {
        let stored = self.as_stored().to_ddl();
        let mut named = self.clone();
        named.past.dropped.clear();
        if named.past.is_empty() {
            return stored;
        }
        let lines = named.to_ddl().lines().map(|line| format!("// {line}\n")).collect::<String>();
        let kept = format!("{stored}{NAMES}{lines}");
        if kept.len() <= MAX_DDL_BYTES { kept } else { stored }
    }

    /// This dictionary, read from `text`, with the names that a comment there has for it.
    pub(crate) fn with_kept_names(self, text: &str) -> Dictionary {
        let Some((_, lines)) = text.split_once(NAMES) else { return self };
        let lines = lines.lines().map_while(|line| line.strip_prefix("// "));
        let named = lines.collect::<Vec<_>>().join("\n");
        let named = Dictionary::parse_declarations(&named).ok();
        let Some(mut named) = named.filter(|named| *named.as_stored() == self) else { return self };
        named.clustering = self.clustering;
        named
    }
}
