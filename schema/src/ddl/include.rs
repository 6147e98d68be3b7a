//! A library's classes beside those of a program, in one dictionary.
//!
//! Declarations are compared and joined as canonical text, because their numbers differ between the
//! two dictionaries. The included text never renames or drops anything of the program.

use std::collections::HashSet;

use super::error::Errors;
use super::syntax::{Declarations, Name};
use super::{MAX_DDL_BYTES, SchemaErrors, check, oids, parse, token};
use crate::Dictionary;
use crate::change::past::Scope;

impl Dictionary {
    /// This dictionary plus the classes, structs and enums of `classes`: a schema text without
    /// `declare database` that uses only its own types.
    ///
    /// Everything in this dictionary keeps its number, its `was` and its `drop`. A declaration that
    /// is there already, and equal, is passed over, so a text can be included twice.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let shop = Dictionary::parse("declare database shop; class Item { string name; list; };")?;
    /// let jobs = "class Job { unsigned<8> due; tree<due> by_due; };";
    /// let both = shop.including(jobs)?;
    /// assert_eq!(both.classes().len(), 2);
    /// assert_eq!(both.including(jobs)?, both);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The mistakes in `classes`, and each of its names that this dictionary uses for something
    /// else, also in `was` or `drop`.
    pub fn including(&self, classes: &str) -> Result<Dictionary, SchemaErrors> {
        let (written, included) = self.parse_included(classes)?;
        let (own, added) = (self.to_ddl(), included.to_ddl());
        let known: HashSet<&str> = paragraphs(&own).collect();
        let taken = self.top_names();
        let names = (written.enums.iter().map(|one| &one.name))
            .chain(written.structs.iter().map(|one| &one.name))
            .chain(written.classes.iter().map(|one| &one.name))
            .chain(&written.dropped);
        let (mut joined, mut errors) = (own.clone(), Errors::new(classes));
        for (name, text) in names.zip(paragraphs(&added)) {
            if known.contains(text) {
                continue;
            }
            let all = std::iter::once(name).chain(&name.was);
            for Name { text, span, .. } in all.filter(|name| taken.contains(&*name.text)) {
                let message = format!(
                    "database `{}` uses the name `{text}` for something else; rename one of them",
                    self.name
                );
                errors.add(span, message);
            }
            joined.extend(["\n", text, "\n"]);
        }
        errors.finish()?;
        let mut both = Dictionary::parse_declarations(&joined)?;
        both.cluster_by_names_in(&included);
        both.cluster_by_names_in(self);
        Ok(both)
    }

    /// Reads the text by itself, so that errors name its own lines.
    fn parse_included(&self, text: &str) -> Result<(Declarations, Dictionary), SchemaErrors> {
        let mut errors = Errors::new(text);
        let mut parsed = None;
        if text.len() > MAX_DDL_BYTES {
            errors.add(&(0..0), format!("a text of more than {MAX_DDL_BYTES} bytes"));
        } else {
            let tokens = token::tokens(text, &mut errors);
            let mut written = parse::declarations(&tokens, &mut errors);
            for database in written.databases.drain(..) {
                errors.add(&database.span, "an included text has no `declare database`; remove it");
            }
            written.databases.push(Name { text: self.name.clone(), span: 0..0, was: Vec::new() });
            oids::resolve(&mut written, &mut errors);
            parsed = check::dictionary(&written, &mut errors).map(|checked| (written, checked));
        }
        errors.finish()?;
        Ok(parsed.expect("without errors there is a dictionary"))
    }

    /// The present, former and dropped names of classes, structs and enums.
    fn top_names(&self) -> HashSet<&str> {
        let dropped = self.past.dropped(Scope::Top).iter().flatten();
        let mut names: HashSet<&str> = dropped.map(String::as_str).collect();
        for (place, name) in self.places().take_while(|(place, _)| place.0 == Scope::Top) {
            names.insert(name);
            names.extend(self.past.was(place).iter().map(String::as_str));
        }
        names
    }
}

/// The declarations of a canonical text: enums, structs, classes, dropped classes. An empty line
/// stands before each and nowhere else, since literals escape their line ends.
fn paragraphs(ddl: &str) -> impl Iterator<Item = &str> {
    ddl.trim_end().split("\n\n").skip(1)
}
