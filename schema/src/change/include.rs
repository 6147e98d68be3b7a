//! A library's classes beside those of a program, in one dictionary.
//!
//! The included text never renames or drops anything of the program.

use super::past::{Kind, Scope};
use crate::ddl::syntax::Name;
use crate::ddl::{Errors, parse_declarations};
use crate::{Dictionary, SchemaErrors};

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
        let (mut written, included) = parse_declarations(classes, Some(&self.name))?;
        let is_new = |kind: Kind, at: usize| !self.has_declaration_of(&included, kind, at);
        retain_at(&mut written.enums, |at| is_new(Kind::Enum, at));
        retain_at(&mut written.structs, |at| is_new(Kind::Struct, at));
        retain_at(&mut written.classes, |at| is_new(Kind::Class, at));
        let dropped = included.past.dropped(Scope::Top);
        retain_at(&mut written.dropped, |at| !self.past.dropped(Scope::Top).contains(&dropped[at]));
        let (mut editor, mut errors) = (self.edit(), Errors::new(classes));
        let names = (written.enums.iter().map(|one| &one.name))
            .chain(written.structs.iter().map(|one| &one.name))
            .chain(written.classes.iter().map(|one| &one.name))
            .chain(&written.dropped)
            .flat_map(|name| std::iter::once(name).chain(&name.was));
        for Name { text, span, .. } in names.filter(|name| editor.schema.uses(&name.text)) {
            let message = format!(
                "database `{}` already uses the name `{text}` for something else. Rename one of \
                 them",
                self.name
            );
            errors.add(span, message);
        }
        errors.finish()?;
        editor.schema.enums.extend(written.enums);
        editor.schema.structs.extend(written.structs);
        editor.schema.classes.extend(written.classes);
        editor.schema.dropped.extend(written.dropped);
        let mut errors = Errors::new(classes);
        let both = editor.checked(&mut errors);
        errors.finish()?;
        let mut both = both.expect("without errors there is a dictionary");
        for class in included.classes.iter().filter(|one| !is_new(Kind::Class, one.id.0 as usize)) {
            let own = self.class_by_name(&class.name).expect("it is not new").id.0 as usize;
            let clustered = included.clustering.0[class.id.0 as usize];
            both.clustering.0[own] = both.clustering.0[own].or(clustered);
        }
        Ok(both)
    }

    /// True if this dictionary has a class, struct or enum just as `other` declares it. Their texts
    /// are compared, because their numbers differ.
    pub(super) fn has_declaration_of(&self, other: &Dictionary, kind: Kind, at: usize) -> bool {
        let name = other.name_of((Scope::Top, kind, at));
        let mut all = self.places().take_while(|(place, _)| place.0 == Scope::Top);
        all.find(|(place, own)| place.1 == kind && own == name).is_some_and(|(place, _)| {
            let own = self.declaration_text(kind, place.2);
            let is_in = |other: &Dictionary| other.declaration_text(kind, at) == own;
            is_in(other)
                || self.has_key_suffixes() && is_in(&other.clone().with_suffixes_of(self, other))
        })
    }
}

fn retain_at<T>(all: &mut Vec<T>, is_kept: impl Fn(usize) -> bool) {
    let mut positions = 0..;
    all.retain(|_| positions.next().is_some_and(&is_kept));
}
