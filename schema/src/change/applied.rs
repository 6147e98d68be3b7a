//! `quorate schema apply`: changes an open database so that it has all that a schema declares.
//!
//! It adds, widens and renames, and drops only what a `drop` names. All else stays, and is listed.
//! A rename becomes a label, so nodes show the new name while applications keep their own.

use std::fmt;

use super::drops::{self, Things};
use super::editor::Editor;
use super::indexes::IndexPairs;
use super::past::{Kind, Scope};
use crate::ddl::marks::{self, is_hidden_name};
use crate::expiry::RuleKind;
use crate::{Dictionary, SchemaDiff};

/// What applying a schema would do to a database.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SchemaPlan {
    /// The changes, in the names that the database shows. It may refuse them.
    pub diff: SchemaDiff,
    /// What stays although the schema lacks it.
    pub left_out: Vec<LeftOut>,
    /// The first names of the classes, structs and enums that lose something, or go.
    pub losers: Vec<String>,
    /// None if there is nothing to do, or the change is refused.
    target: Option<Dictionary>,
}

/// A declaration of the database that a schema neither has nor drops.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftOut {
    /// The first name of the class, struct or enum that it belongs to.
    pub owner: String,
    /// True if it was added or renamed while the database was open.
    pub is_kept: bool,
    text: String,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl SchemaPlan {
    /// Makes it a plan that is refused, for this declaration and reason.
    pub fn refuse(&mut self, name: &str, why: String) {
        (self.diff, self.target) = (SchemaDiff::refusal(name, why), None);
    }

    /// True if applying it changes the database.
    pub fn has_changes(&self) -> bool {
        self.target.is_some()
    }

    /// What to write in a Python class, if a new field was refused.
    pub fn advice_for_python(&self) -> Option<&'static str> {
        self.diff.refuses_addition().then_some(
            "If a new field has a default_factory, declare it as `X | None`, or give it a constant \
             default",
        )
    }

    /// The new dictionary in the form in which it is logged. `from` is the one that made the plan.
    /// None without changes, or if the marks make the schema too long.
    pub fn stamped(&self, from: &Dictionary, stamp: u64) -> Option<Dictionary> {
        from.marked(self.target.as_ref()?, stamp, true)
    }
}

impl Dictionary {
    /// Compares the dictionary of an open database with a schema that is to be applied.
    #[doc(hidden)]
    pub fn plan_for(&self, schema: &Dictionary) -> SchemaPlan {
        let (data, schema) = (self.as_stored(), schema.clone().with_name(&self.name));
        let (target, diff) = match data.target_for(&schema) {
            Ok(target) => {
                let diff = data.with_labels().diff(&target.with_labels());
                (Some(target).filter(|_| diff.is_applicable() && !diff.changes().is_empty()), diff)
            }
            Err(refusal) => (None, refusal),
        };
        let losers = data.dropped_by(&schema).into_iter().map(|(owner, _)| owner).collect();
        SchemaPlan { diff, left_out: data.left_out_by(&schema), losers, target }
    }

    /// The same schema for a database of another name.
    #[doc(hidden)]
    #[must_use]
    pub fn with_name(self, name: &str) -> Dictionary {
        Dictionary { name: name.to_owned(), ..self }
    }

    /// This dictionary, which has the names of the data, with its labels in their place.
    fn with_labels(&self) -> Dictionary {
        self.seen_by(&Dictionary::assemble(self.name.clone(), vec![], vec![], vec![]))
    }

    fn target_for(&self, schema: &Dictionary) -> Result<Dictionary, SchemaDiff> {
        self.confusion_with(schema).map_or(Ok(()), Err)?;
        let words = schema.in_words_of(self);
        let refusal = |why: String| {
            // The plain difference has the better reason, unless it only misses what is left out.
            let diff = self.with_labels().diff(schema).without_removals();
            if diff.is_applicable() { SchemaDiff::refusal(&schema.name, why) } else { diff }
        };
        let joined = self.with_newer(&words).filter(|joined| joined.serves(&words));
        let joined =
            joined.ok_or_else(|| refusal("it contradicts the database's schema".into()))?;
        let mut editor = joined.edit();
        Self::label_renames(&mut editor, (schema, &words));
        for (class, written) in joined.classes.iter().zip(&mut editor.schema.classes) {
            let events = self.namesake(class).into_iter().flat_map(|old| {
                let is_lost = |name| class.events.iter().all(|it| it.name != name);
                old.events
                    .iter()
                    .filter(move |it| is_lost(&*it.name))
                    .map(|it| it.syntax(&old.fields))
            });
            written.events.extend(events);
        }
        self.replace_rules(&mut editor, &joined, &words);
        joined.drop_in(&mut editor, &self.dropped_by(schema), &[schema]);
        editor.finish().map_err(|error| SchemaDiff::refusal(&schema.name, error.to_string()))
    }

    /// A name that does not follow from the present one is that of an older schema, and is ignored.
    fn label_renames(editor: &mut Editor<'_>, (schema, words): (&Dictionary, &Dictionary)) {
        for (place, name) in schema.places().filter(|(it, _)| it.1 != Kind::Index) {
            let Some(key) = words.label_key(place) else { continue };
            let labels = editor.labels();
            let present = labels.get(&key).unwrap_or(words.name_of(place));
            if present != name && schema.past.was(place).contains(present) {
                labels.insert(key, name.to_owned());
            }
        }
    }

    /// A rule of the schema takes the place of the data's, be it milder or stricter.
    fn replace_rules(&self, editor: &mut Editor<'_>, joined: &Dictionary, words: &Dictionary) {
        for (class, kind) in
            words.classes.iter().flat_map(|it| RuleKind::ALL.map(|kind| (it, kind)))
        {
            let before = self.namesake(class).and_then(|old| self.rule(old.id, kind));
            let (Some(before), Some(rule)) = (before, words.rule(class.id, kind)) else { continue };
            let Some(at) = joined.namesake(class).filter(|_| before != rule) else { continue };
            let rules = &mut editor.schema.classes[at.id.0 as usize].rules;
            rules.iter_mut().filter(|it| it.kind == kind).for_each(|it| *it = rule.syntax());
            editor.labels().insert(marks::tombstone(&drops::of_rule(class, before)), String::new());
        }
    }

    /// The declarations of this dictionary that `schema` neither has nor drops.
    #[doc(hidden)]
    pub fn left_out_by(&self, schema: &Dictionary) -> Vec<LeftOut> {
        let data = self.as_stored();
        let (words, shown, gone) =
            (schema.in_words_of(&data), data.with_labels(), data.dropped_by(schema));
        let declared: Things = words.things().map(|(_, thing)| thing).collect();
        let owners: Vec<&String> = declared.iter().map(|(owner, _)| owner).collect();
        let mut all = Vec::new();
        for (place, thing) in data.things() {
            let is_missed = place.0 == Scope::Top || owners.binary_search(&&thing.0).is_ok();
            if !is_missed
                || declared.contains(&thing)
                || gone.contains(&thing)
                || is_hidden_name(&thing.1)
            {
                continue;
            }
            let name = shown.name_of(place);
            let text = match place.0 {
                Scope::Top => format!("the class {name}"),
                Scope::Class(at) => format!("the field {}.{name}", shown.classes[at].name),
                Scope::Struct(_) => format!("the field {}.{name}", thing.0),
                Scope::Enum(_) => format!("the member {}.{name}", thing.0),
            };
            all.push(LeftOut { owner: thing.0, is_kept: data.is_kept(place), text });
        }
        for (class, named) in data.classes.iter().zip(&shown.classes) {
            let Some(wanted) = words.namesake(class) else { continue };
            let pairs: Vec<_> = IndexPairs::new((&data, class), (&words, wanted)).all().collect();
            let mut note = |name: &str, text| {
                all.push(LeftOut { owner: class.name.clone(), is_kept: class.keeps(name), text });
            };
            for (at, index) in class.indexes.iter().enumerate() {
                if pairs.iter().all(|(_, found)| *found != at) && !data.uses_any(index, &gone) {
                    note(
                        &index.name,
                        format!("the index {}.{}", named.name, named.indexes[at].name),
                    );
                }
            }
            for rule in
                data.rules_of(class.id).filter(|it| words.rule(wanted.id, it.kind).is_none())
            {
                let text = format!("the rule `{}` of {}", rule.kind.word(), named.name);
                note(marks::rule_name(rule.kind), text);
            }
        }
        all
    }
}
