//! The things that a schema's `drop` names, and their removal with all that depends on them.
//!
//! Where no application decides, a drop leaves a *tombstone* (`ddl::marks`). An older schema file
//! that still declares the thing then does not bring it back (`file`).

use std::collections::BTreeSet;

use super::editor::Editor;
use super::names::{Asker, Meaning};
use super::past::{Kind, Place, Scope};
use crate::ddl::marks::{self, Mark};
use crate::ddl::syntax::{Declarations, Name};
use crate::expiry::Rule;
use crate::{ClassDef, Dictionary, EventKind, IndexDef, Type};

/// A class, or a field or member with its owner, by first names. A class has the empty member.
pub(super) type Thing = (String, String);
pub(super) type Things = BTreeSet<Thing>;

/// As messages name it.
pub(super) fn shown((owner, member): &Thing) -> String {
    if member.is_empty() { owner.clone() } else { format!("{owner}.{member}") }
}

/// A rule counts as a thing of its own for each limit, so that a replaced one does not return.
pub(super) fn of_rule(class: &ClassDef, rule: Rule<'_>) -> Thing {
    (class.name.clone(), format!("{}{}", marks::rule_name(rule.kind), rule.limit))
}

impl Meaning<'_> {
    /// The things that the program drops, without placeholders and marks.
    pub(super) fn gone(&self) -> Things {
        let dropped: BTreeSet<&Place> = self.dropped.values().flatten().collect();
        let things = self.holders.data.things().filter(|(place, _)| dropped.contains(place));
        things.map(|(_, thing)| thing).collect()
    }
}

impl Dictionary {
    /// The classes, fields and members of enums, without placeholders and marks.
    pub(super) fn things(&self) -> impl Iterator<Item = (Place, Thing)> {
        self.places().filter_map(|(place @ (scope, kind, at), _)| {
            let is_live = match (scope, kind) {
                (Scope::Top, Kind::Class) => !self.is_dropped_class(&self.classes[at]),
                (Scope::Top, _) | (_, Kind::Index) => false,
                (Scope::Enum(owner), _) => !self.enums[owner].is_mark(),
                (Scope::Struct(owner), _) if self.structs[owner].is_mark() => false,
                (Scope::Class(owner), _) if self.is_dropped_class(&self.classes[owner]) => false,
                _ => !self.is_dropped_field(scope, at, &self.fields_of(scope)[at]),
            };
            is_live.then(|| (place, self.thing(scope, self.first_name(place))))
        })
    }

    pub(super) fn thing(&self, scope: Scope, name: &str) -> Thing {
        let owner = match scope {
            Scope::Top => return (name.to_owned(), String::new()),
            Scope::Class(at) => (Scope::Top, Kind::Class, at),
            Scope::Struct(at) => (Scope::Top, Kind::Struct, at),
            Scope::Enum(at) => (Scope::Top, Kind::Enum, at),
        };
        (self.first_name(owner).to_owned(), name.to_owned())
    }

    /// The things of this data that a schema file drops.
    pub(super) fn dropped_by(&self, file: &Dictionary) -> Things {
        if file.past.dropped.is_empty() {
            return Things::new();
        }
        Meaning::new(self, file, Asker::Application).gone()
    }

    /// Removes things from `schema`, which has the declarations of this dictionary in their order.
    /// With `says_drop` it gets a `drop` for each.
    pub(super) fn remove_from(&self, schema: &mut Declarations, gone: &Things, says_drop: bool) {
        let is_gone = |owner: &str, member: &str| gone.contains(&(owner.into(), member.into()));
        for (class, written) in self.classes.iter().zip(&mut schema.classes) {
            let mut indexes = class.indexes.iter();
            written.indexes.retain(|_| indexes.next().is_none_or(|it| !self.uses_any(it, gone)));
            let fields = class.fields.iter().zip(&written.fields);
            let lost = fields.filter(|(own, _)| is_gone(&class.name, &own.name));
            let lost: Vec<&str> = lost.map(|(_, field)| field.name.text.as_str()).collect();
            written.rules.retain(|rule| !lost.contains(&rule.field.text.as_str()));
            let mut events = class.events.iter();
            written.events.retain(|_| {
                events.next().is_none_or(|event| match (event.kind, Mark::of(event)) {
                    (EventKind::Field(at), _) => {
                        !is_gone(&class.name, &class.fields[at.0 as usize].name)
                    }
                    (_, Some(Mark::Kept(it) | Mark::Numeric(it) | Mark::Exact(it))) => {
                        !is_gone(&class.name, it)
                    }
                    _ => true,
                })
            });
        }
        // From the end, so that the positions of the others stay.
        let mut places: Vec<_> = self.things().filter(|(_, it)| gone.contains(it)).collect();
        places.sort_by_key(|(place, _)| std::cmp::Reverse(*place));
        for ((scope, _, at), _) in places {
            let (name, dropped) = match scope {
                Scope::Top => (schema.classes.remove(at).name, &mut schema.dropped),
                Scope::Class(owner) => {
                    let owner = &mut schema.classes[owner];
                    (owner.fields.remove(at).name, &mut owner.dropped)
                }
                Scope::Struct(owner) => {
                    let owner = &mut schema.structs[owner];
                    (owner.fields.remove(at).name, &mut owner.dropped)
                }
                Scope::Enum(owner) => {
                    let owner = &mut schema.enums[owner];
                    (owner.members.remove(at).0, &mut owner.dropped)
                }
            };
            dropped.extend(says_drop.then(|| Name::new(name.first())));
        }
    }

    /// True if the key of an index has one of these fields.
    pub(super) fn uses_any(&self, index: &IndexDef, things: &Things) -> bool {
        let class = &self.classes[index.class.0 as usize];
        index.parts.iter().any(|part| {
            let (mut owner, mut fields) = (&class.name, &class.fields);
            part.path.iter().any(|step| {
                let field = &fields[step.0 as usize];
                let is_it = things.contains(&(owner.clone(), field.name.clone()));
                if let Type::Struct(id) = field.ty.item().unwrap_or(&field.ty) {
                    let inner = &self.structs[id.0 as usize];
                    (owner, fields) = (&inner.name, &inner.fields);
                }
                is_it
            })
        })
    }

    /// Drops things in an editor of this dictionary, which has the names of the data.
    /// Each name that the `drop` in one of `schemas` gives them gets a tombstone too.
    pub(super) fn drop_in(&self, editor: &mut Editor<'_>, gone: &Things, schemas: &[&Dictionary]) {
        let mut named = gone.clone();
        let labels = self.labels();
        let label = |it: &Thing| match labels.get(it)?.clone() {
            label if it.1.is_empty() => Some((label, String::new())),
            label => Some((it.0.clone(), label)),
        };
        let known: Things = gone.iter().filter_map(label).chain(gone.clone()).collect();
        for schema in schemas {
            let words = schema.in_words_of(self);
            for (scope, all) in &schema.past.dropped {
                for names in all {
                    let names: Things = names.iter().map(|it| words.thing(*scope, it)).collect();
                    named.extend(names.iter().filter(|_| !names.is_disjoint(&known)).cloned());
                }
            }
        }
        self.remove_from(&mut editor.schema, gone, true);
        let labels = editor.labels();
        labels.retain(|key, _| {
            !gone.contains(key) && !gone.contains(&(key.0.clone(), String::new()))
        });
        labels.extend(named.iter().map(|thing| (marks::tombstone(thing), String::new())));
    }
}
