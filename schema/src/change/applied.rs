//! `quorate schema apply`: changes an open database so that it has all that a schema declares.
//!
//! It adds, widens and renames, and drops only what a `drop` names. All else stays, and is listed.
//! A rename becomes a label, so nodes show the new name while applications keep their own. It alone
//! also takes back `nullable` and `unique` (`strict`), since only here a schema is surely new.

use std::collections::BTreeSet;
use std::fmt;

use super::drops::{self, Things};
use super::editor::Editor;
use super::indexes::IndexPairs;
use super::names::{Asker, Meaning};
use super::past::{Kind, Place, Scope};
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
    /// What the change means for the processes of the version before, and for the values.
    pub warnings: Vec<String>,
    /// None if there is nothing to do, or the change is refused.
    target: Option<Dictionary>,
}

/// What a plan has to know beside the two schemas.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PlanOptions {
    /// The database cannot take a [strict](Dictionary::is_strict) change.
    pub is_lenient: bool,
    /// The fields that stay nullable, by the first names of their class and their own.
    pub with_nulls: BTreeSet<(String, String)>,
    /// The integer fields that are durations, by the schema's names of their class and their own.
    pub durations: Vec<(String, String)>,
}

/// A declaration of the database that a schema neither has nor drops.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftOut {
    /// The first name of the class, struct or enum that it belongs to.
    pub owner: String,
    /// True if it was added or renamed while the database was open.
    pub is_kept: bool,
    /// True for a whole class.
    pub is_class: bool,
    /// True for a rule of expiry.
    pub is_rule: bool,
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

    /// The new dictionary, under the names of the data.
    pub fn target(&self) -> Option<&Dictionary> {
        self.target.as_ref()
    }

    /// What to write in a Python class, if a new field was refused.
    pub fn advice_for_python(&self) -> Option<&'static str> {
        self.diff.lacks_value().then_some(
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

/// A schema that is to be applied, and its meaning.
struct Wish<'w> {
    schema: &'w Dictionary,
    meaning: Meaning<'w>,
    resolved: &'w Dictionary,
    words: &'w Dictionary,
    gone: Things,
}

impl Wish<'_> {
    /// Gives new and renamed things the schema's names, and remembers those that they had.
    fn note_names(&self, editor: &mut Editor<'_>) {
        let Wish { schema, words, .. } = *self;
        let names: BTreeSet<_> = schema.places().map(|(at, name)| (at.0, at.1, name)).collect();
        let known = marks::given_names(editor.labels());
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for (place, name) in schema.places().filter(|(it, _)| it.1 != Kind::Index) {
            let first = words.name_of(place);
            let thing = words.thing(place.0, first);
            let key = words.label_key(place);
            let label = key.as_ref().and_then(|key| editor.labels().get(key).cloned());
            let given = known.get(&thing).and_then(|names| names.last()).map(|it| it.1.clone());
            let present = label.or(given).unwrap_or_else(|| first.clone());
            // A name that does not follow from the present one is that of an older schema.
            let is_new = match known.get(&thing) {
                Some(given) => name != first && given.iter().all(|(_, given)| given != name),
                None => present == *first,
            };
            let is_back = name == first && !schema.past.was(place).is_empty();
            let follows = is_new
                || is_back
                || schema.past.was(place).contains(&present)
                || names.contains(&(place.0, place.1, &present));
            if present == name || !follows {
                continue;
            }
            editor.labels().extend(key.map(|key| (key, name.to_owned())));
            // The schema's `drop` of this name is spent, and must never mean this thing.
            if schema.past.drops(place.0, name) {
                editor
                    .labels()
                    .insert(marks::tombstone(&words.thing(place.0, name)), String::new());
            }
            let exists = self.meaning.found.contains_key(&place);
            before.push((thing.clone(), if exists { present } else { String::new() }));
            after.push((thing, name.to_owned()));
        }
        marks::give_names(editor.labels(), before);
        marks::give_names(editor.labels(), after);
    }

    /// Warns of each thing whose name the schema gives to another, without renaming it.
    fn warnings_of_taken_names(&self) -> Vec<String> {
        let Meaning { holders, found, .. } = &self.meaning;
        let mut warnings = Vec::new();
        for (place, name) in self.schema.places().filter(|(it, _)| it.1 != Kind::Index) {
            let Some(there) = self.meaning.scope_in_data(place.0) else { continue };
            let full_name = self.schema.full_name(place);
            for holder in holders.named(there, place.1, name) {
                let other = (there, place.1, holder.at);
                let first = holders.data.first_name(other);
                if self.gone.contains(&holders.data.thing(there, first)) {
                    warnings.push(format!(
                        "an older process that means the dropped {full_name} can start again, but \
                         gets the other one of that name"
                    ));
                } else if holder.is_present && found.values().all(|it| *it != other) {
                    warnings.push(format!(
                        "the present {full_name} gets another name, so the application no longer \
                         sees its values. Copy those that you need, and then drop {first}"
                    ));
                }
            }
        }
        warnings
    }

    /// Marks the durations, and warns of each that the data has as a plain integer.
    fn note_durations(&self, editor: &mut Editor<'_>, all: &[(String, String)]) -> Vec<String> {
        let place_of = |(class, field): &(String, String)| -> Option<Place> {
            let class = self.schema.class_by_name(class)?;
            let (at, _) = class.field(field)?;
            Some((Scope::Class(class.id.0 as usize), Kind::Field, at.0 as usize))
        };
        let mut warnings = Vec::new();
        for place in all.iter().filter_map(place_of) {
            let key = marks::duration(&self.words.thing(place.0, self.words.name_of(place)));
            let is_known = editor.labels().insert(key, String::new()).is_some();
            if !is_known && self.meaning.found.contains_key(&place) {
                warnings.push(format!(
                    "the values of {} are not converted, and count as microseconds. If it was an \
                     int, add a new field for the timedelta instead",
                    self.schema.full_name(place)
                ));
            }
        }
        warnings
    }
}

impl Dictionary {
    /// Compares the dictionary of an open database with a schema that is to be applied.
    #[doc(hidden)]
    pub fn plan_for(&self, schema: &Dictionary) -> SchemaPlan {
        self.plan_with(schema, &PlanOptions::default())
    }

    /// [`Dictionary::plan_for`] with options.
    #[doc(hidden)]
    pub fn plan_with(&self, schema: &Dictionary, options: &PlanOptions) -> SchemaPlan {
        let (data, schema) = (self.as_stored(), schema.clone().with_name(&self.name));
        let meaning = Meaning::new(self, &schema, Asker::Newcomer);
        let resolved = meaning.resolve(&schema);
        let words = resolved.by_first_names(&data);
        let gone = meaning.gone();
        let wish = Wish { schema: &schema, meaning, resolved: &resolved, words: &words, gone };
        let mut warnings = Vec::new();
        let (target, diff) = match data.target_for(&wish, options, &mut warnings) {
            Ok(mut target) => {
                let mut diff = data.with_labels().diff(&target.with_labels());
                // Older releases refuse a field that gets its first name back and loses its label
                // to a new field.
                if !diff.is_applicable() && !options.is_lenient {
                    target.past.is_strict = true;
                    diff = data.with_labels().diff(&target.with_labels());
                }
                let is_wanted = diff.is_applicable() && !diff.changes().is_empty();
                (is_wanted.then_some(target), diff)
            }
            Err(refusal) => (None, refusal),
        };
        let left_out = data.left_out(&words, &wish.gone);
        let losers = wish.gone.into_iter().map(|(owner, _)| owner).collect();
        SchemaPlan { diff, left_out, losers, warnings, target }
    }

    /// The same schema for a database of another name.
    #[doc(hidden)]
    #[must_use]
    pub fn with_name(self, name: &str) -> Dictionary {
        Dictionary { name: name.to_owned(), ..self }
    }

    /// This dictionary, which has the names of the data, with the present names in their place.
    pub(super) fn with_labels(&self) -> Dictionary {
        let nobody = Dictionary::assemble(self.name.clone(), vec![], vec![], vec![]);
        let mut shown = self.seen_by(&nobody);
        // Structs, enums and their parts have no labels, and other readers keep their first names.
        let given = marks::given_names(&self.labels());
        for (place, first) in self.places().filter(|(place, _)| self.label_key(*place).is_none()) {
            let newest = given.get(&self.thing(place.0, first)).and_then(|names| names.last());
            if let Some((_, name)) = newest.filter(|(_, name)| name != first) {
                name.clone_into(shown.name_mut(place));
                shown.past.was.insert(place, vec![first.to_owned()]);
            }
        }
        shown
    }

    fn target_for(
        &self,
        wish: &Wish<'_>,
        options: &PlanOptions,
        warnings: &mut Vec<String>,
    ) -> Result<Dictionary, SchemaDiff> {
        let Wish { schema, words, .. } = *wish;
        if let Some(doubt) = wish.meaning.doubts.first().filter(|_| !schema.is_changed()) {
            return Err(doubt.refusal());
        }
        let refusal = |why: String| {
            // The plain difference has the better reason, unless it only misses what is left out.
            let diff = self.with_labels().diff(wish.resolved).without_removals();
            if diff.is_applicable() { SchemaDiff::refusal(&schema.name, why) } else { diff }
        };
        let lenient = words.as_nullable_as(self);
        let joined = self.with_newer(&lenient).filter(|joined| joined.serves(words));
        let joined =
            joined.ok_or_else(|| refusal("it contradicts the database's schema".into()))?;
        let mut editor = joined.edit();
        wish.note_names(&mut editor);
        warnings.extend(wish.note_durations(&mut editor, &options.durations));
        warnings.extend(self.tighten(&mut editor, &joined, (schema, words), options));
        warnings.extend(self.warning_of_drops(&wish.gone));
        warnings.extend(wish.warnings_of_taken_names());
        warnings.extend(self.warnings_of_new_keys(schema, words));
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
        self.replace_rules(&mut editor, &joined, words);
        joined.drop_in(&mut editor, &wish.gone, &[schema]);
        let target = editor.finish();
        let target =
            target.map_err(|error| SchemaDiff::refusal(&schema.name, error.to_string()))?;
        Ok(if options.is_lenient { target } else { target.strict_for(self) })
    }

    /// Older processes give a new field its default, which a unique index takes only once.
    fn warnings_of_new_keys(&self, schema: &Dictionary, words: &Dictionary) -> Vec<String> {
        let mut warnings = Vec::new();
        for class in &words.classes {
            let Some(old) = self.namesake(class) else { continue };
            for (at, field) in class.fields.iter().enumerate() {
                let mut keys = class.indexes.iter().filter(|it| it.unique).flat_map(|it| &it.parts);
                let is_key = keys.any(|part| part.path[0].0 as usize == at);
                if is_key && field.default.is_some() && old.field(&field.name).is_none() {
                    let place = (Scope::Class(class.id.0 as usize), Kind::Field, at);
                    warnings.push(format!(
                        "older processes store the default in {}, so their inserts may collide in \
                         its unique index. Make the field nullable, without a default",
                        schema.full_name(place)
                    ));
                }
            }
        }
        warnings
    }

    fn warning_of_drops(&self, gone: &Things) -> Option<String> {
        let shown = self.with_labels();
        let dropped = self.things().filter(|(_, thing)| gone.contains(thing));
        let names: Vec<String> = dropped.map(|(place, _)| shown.full_name(place)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "workers and guests that still declare {} will fail, and cannot start again. \
                 Replace them first",
                names.join(", ")
            )
        })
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
        data.left_out(&schema.in_words_of(&data), &data.dropped_by(schema))
    }

    fn left_out(&self, words: &Dictionary, gone: &Things) -> Vec<LeftOut> {
        let (data, shown) = (self, self.with_labels());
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
            // A `drop` of its name may be spent, while one of this name finds it.
            let first = data.name_of(place);
            let text = if first == name { text } else { format!("{text} (stored as {first})") };
            all.push(LeftOut {
                owner: thing.0,
                is_kept: data.is_kept(place),
                is_class: place.0 == Scope::Top,
                is_rule: false,
                text,
            });
        }
        for (class, named) in data.classes.iter().zip(&shown.classes) {
            let Some(wanted) = words.namesake(class) else { continue };
            let pairs: Vec<_> = IndexPairs::new((data, class), (words, wanted)).all().collect();
            let mut note = |name: &str, text| {
                all.push(LeftOut {
                    owner: class.name.clone(),
                    is_kept: class.keeps(name),
                    is_class: false,
                    is_rule: marks::is_rule_name(name),
                    text,
                });
            };
            for (at, index) in class.indexes.iter().enumerate() {
                if pairs.iter().all(|(_, found)| *found != at) && !data.uses_any(index, gone) {
                    note(
                        &index.name,
                        format!("the index {}.{}", named.name, named.indexes[at].name),
                    );
                }
            }
            let rules = data.rules_of(class.id).filter(|it| {
                words.rule(wanted.id, it.kind).is_none()
                    && !gone.contains(&(class.name.clone(), it.field.to_owned()))
            });
            for rule in rules {
                let text = format!("the rule `{}` of {}", rule.kind.word(), named.name);
                note(marks::rule_name(rule.kind), text);
            }
        }
        all
    }
}
