//! The fields of the data that a program lacks, and that its inserts must not fill with zero.
//!
//! A program that drops a field no longer gives it a value. Zero is no valid value under a unique
//! index or a rule of expiry, so such a field becomes nullable until it is gone. `keep` deletes
//! nulls first, so a worker or guest also ends that rule. A node cannot: the older ones would renew
//! it.

use quorate_planted::plant;

use super::drops::{Thing, Things};
use super::holders::NOW;
use super::names::{Asker, Meaning};
use super::past::{Kind, Place, Scope};
use crate::ddl::marks;
use crate::expiry::RuleKind;
use crate::{Dictionary, IndexDef, Type};

/// What keeps the inserts of a worker or guest valid, although it lacks fields of the data.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Omissions {
    /// The schema in which the fields that it drops may be null; none if they can stay as they are.
    pub loosened: Option<Dictionary>,
    /// The names of those fields.
    pub dropped: Vec<String>,
    /// True if a rule of expiry uses one of them.
    pub has_rule: bool,
    /// The names of such fields that it only leaves out. They stay as they are.
    pub left_out: Vec<String>,
}

impl Dictionary {
    /// See [`Omissions`]. `program` is the schema of a worker or guest that fits this data.
    #[doc(hidden)]
    pub fn omissions_of_client(&self, program: &Dictionary) -> Omissions {
        self.omissions(program, Asker::Client)
    }

    /// This data's dictionary with [`Omissions::loosened`] for a node's application.
    #[doc(hidden)]
    pub fn loosened_for(&self, program: &Dictionary) -> Option<Dictionary> {
        let may_matter = !program.past.dropped.is_empty() && !program.is_file();
        may_matter.then(|| self.omissions(program, Asker::Application).loosened)?
    }

    /// A warning for each `keep` rule of this data whose field a node's application drops.
    #[doc(hidden)]
    pub fn warnings_on_keep(&self, program: &Dictionary) -> Vec<String> {
        let gone = if program.is_file() { Things::new() } else { self.dropped_by(program) };
        let is_kept_by = |(place, thing): &(Place, Thing)| {
            gone.contains(thing) && self.is_ruled(place.0, &thing.1, &[RuleKind::Keep])
        };
        let warning = |(place, _)| {
            format!(
                "the `keep` rule by {} deletes this node's new records first, because its schema \
                 drops that field. The rule ends once all nodes run this version",
                self.full_name(place)
            )
        };
        self.things().filter(is_kept_by).map(warning).collect()
    }

    /// True if `changed`, in its logged form, does nothing to this data but what
    /// [`Omissions::loosened`] may do.
    #[doc(hidden)]
    pub fn is_only_loosened_in(&self, changed: &Dictionary) -> bool {
        let data = self.as_stored();
        let is_loosened = |(scope, _, at): Place| {
            let name = &data.fields_of(scope)[at].name;
            let fields = changed.same_scope(&data, scope).map(|it| changed.fields_of(it));
            let same = fields.unwrap_or_default().iter().find(|field| field.name == *name);
            let own = changed.same_scope(&data, scope);
            let is_kept_by = own.is_some_and(|own| changed.is_ruled(own, name, &[RuleKind::Keep]));
            !is_kept_by && same.is_some_and(|field| field.nullable && field.default.is_none())
        };
        let places: Vec<Place> =
            data.needing_values(Asker::Client).filter(|it| is_loosened(*it)).collect();
        let expected = data.loosened(&places, Asker::Client).zip(changed.stamp_number());
        let expected = expected.and_then(|(loosened, stamp)| data.changed_to(&loosened, stamp));
        expected.is_some_and(|expected| expected.to_ddl() == changed.to_ddl())
    }

    fn omissions(&self, program: &Dictionary, asker: Asker) -> Omissions {
        plant!(crate::planted::CHOICE, DroppedFieldsStayRequired, return Omissions::default());
        let (data, meaning) = (self.as_stored(), Meaning::new(self, program, asker));
        let (mut omissions, mut places) = (Omissions::default(), Vec::new());
        for place in data.needing_values(asker) {
            let Some(own) = meaning.scope_in_program(place.0) else { continue };
            if meaning.found.values().any(|found| *found == place) {
                continue;
            }
            // By its names, since a `drop` that was carried out once finds no later field.
            let names = [meaning.holders.name_at(place, NOW), data.name_of(place)];
            if names.iter().any(|name| program.past.drops(own, name)) {
                omissions.has_rule |= data.is_ruled(place.0, data.name_of(place), &RuleKind::ALL);
                omissions.dropped.push(self.full_name(place));
                places.push(place);
            } else {
                omissions.left_out.push(self.full_name(place));
            }
        }
        Omissions { loosened: data.loosened(&places, asker), ..omissions }
    }

    /// The fields whose initial value would be the same unique key twice, or a time that is over.
    fn needing_values(&self, asker: Asker) -> impl Iterator<Item = Place> {
        let fields = self.things().filter(|(place, _)| place.1 == Kind::Field);
        let needing = fields.filter(move |((scope, _, at), thing)| {
            let field = &self.fields_of(*scope)[*at];
            let is_null = field.accepts_null() && field.default.is_none();
            let has_own = matches!(field.ty, Type::Autoid | Type::Vector(_));
            let is_key = || {
                let (things, indexes) = (Things::from([thing.clone()]), self.indexes_near(*scope));
                indexes.into_iter().any(|index| index.unique && self.uses_any(index, &things))
            };
            let is_ruled =
                |kinds| !field.defaults_to_now() && self.is_ruled(*scope, &field.name, kinds);
            let ends_rule = asker == Asker::Client && is_ruled(&[RuleKind::Keep]);
            !has_own && (ends_rule || !is_null && (is_ruled(&RuleKind::ALL) || is_key()))
        });
        needing.map(|(place, _)| place)
    }

    /// The indexes that can have a field of this scope.
    fn indexes_near(&self, scope: Scope) -> Vec<&IndexDef> {
        match scope {
            Scope::Class(at) => self.classes[at].indexes.iter().collect(),
            _ => self.classes.iter().flat_map(|class| &class.indexes).collect(),
        }
    }

    fn is_ruled(&self, scope: Scope, field: &str, kinds: &[RuleKind]) -> bool {
        let Scope::Class(at) = scope else { return false };
        self.rules_of(self.classes[at].id)
            .any(|rule| rule.field == field && kinds.contains(&rule.kind))
    }

    /// This dictionary, in which these fields start as null. None if there are none.
    fn loosened(&self, places: &[Place], asker: Asker) -> Option<Dictionary> {
        places.first()?;
        let mut editor = self.edit();
        for &place @ (scope, _, at) in places {
            if asker == Asker::Client {
                let mark = marks::loosening(&self.thing(scope, self.name_of(place)));
                editor.labels().insert(mark, String::new());
            }
            let field = match scope {
                Scope::Class(class) => {
                    let class = &mut editor.schema.classes[class];
                    let name = class.fields[at].name.text.clone();
                    for index in &mut class.indexes {
                        index.suffix.take_if(|suffix| suffix.text == name);
                    }
                    if asker == Asker::Client {
                        class.rules.retain(|it| it.kind != RuleKind::Keep || it.field.text != name);
                    }
                    &mut class.fields[at]
                }
                Scope::Struct(one) => &mut editor.schema.structs[one].fields[at],
                Scope::Top | Scope::Enum(_) => continue,
            };
            field.nullable = true;
            field.default = None;
        }
        editor.finish().ok()
    }
}
