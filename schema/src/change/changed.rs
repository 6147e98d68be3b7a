//! Dictionaries that were changed while the database was open, as by SQL's `CREATE TABLE`.
//!
//! No program declares the results of such a change, and an index that no program declares is
//! dropped (`reduced`). So the change marks its additions as *kept*, which holds also against a
//! program's `drop` of an earlier thing of that name, and leaves a *stamp* (`ddl::marks`).

use super::past::{Kind, Place, Scope};
use crate::ddl::marks::{self, Mark};
use crate::{ClassDef, Dictionary, EventDef};

impl Dictionary {
    /// `to` in the words of this dictionary's data, with the marks that keep its additions.
    /// `stamp` must differ from that of earlier changes. None if the marks make a name, a class or
    /// the text too long.
    #[doc(hidden)]
    pub fn changed_to(&self, to: &Dictionary, stamp: u64) -> Option<Dictionary> {
        self.marked(to, stamp, false)
    }

    /// `schema apply` also marks what it renames as kept, so that applications keep their names.
    pub(super) fn marked(&self, to: &Dictionary, stamp: u64, is_applied: bool) -> Option<Self> {
        let data = self.as_stored();
        let words = to.by_first_names(&data);
        let words = Dictionary::clone(&words).with_suffixes_of(&data, &words);
        let renamed = if is_applied { data.renamed_in(&words) } else { Vec::new() };
        let renamed: Vec<_> = renamed.into_iter().filter_map(|it| data.label_key(it)).collect();
        let mut editor = words.edit();
        let schema = &mut editor.schema;
        for (class, written) in words.classes.iter().zip(&mut schema.classes) {
            let before = data.namesake(class);
            let mut events = marked_events(class, before);
            for (_, member) in renamed.iter().filter(|(owner, _)| *owner == class.name) {
                let mark = Mark::Kept(member).event();
                events.extend((!events.contains(&mark)).then_some(mark));
            }
            for rule in words.rules_of(class.id) {
                let name = marks::rule_name(rule.kind);
                if before
                    .is_none_or(|old| old.keeps(name) || data.rule(old.id, rule.kind) != Some(rule))
                {
                    events.push(Mark::Kept(name).event());
                }
            }
            written.events = events.iter().map(|event| event.syntax(&class.fields)).collect();
        }
        let stamp = marks::stamp(stamp, is_applied, |name| schema.uses(name)).syntax();
        match words.enums.iter().position(|declared| declared.is_mark()) {
            Some(at) => schema.enums[at].members = stamp.members,
            None => schema.enums.push(stamp),
        }
        editor.finish().ok()
    }

    /// The name of a class, field, index or rule that `changed` lacks, and that came from a
    /// program's schema rather than from such a change. That program still needs it.
    #[doc(hidden)]
    pub fn declared_loss(&self, changed: &Dictionary) -> Option<String> {
        let data = self.as_stored();
        let mut classes = data.classes.iter().filter(|old| !old.is_placeholder() && !old.keeps(""));
        classes.find_map(|old| {
            let Some(class) = changed.namesake(old) else {
                return Some(old.name.clone());
            };
            let mut rules =
                data.rules_of(old.id).filter(|it| !old.keeps(marks::rule_name(it.kind)));
            if let Some(rule) = rules.find(|it| changed.rule(class.id, it.kind) != Some(*it)) {
                return Some(format!("the rule `{}` of {}", rule.kind.word(), old.name));
            }
            let fields = old.fields.iter().filter(|field| !field.is_placeholder());
            let mut names =
                fields.map(|field| &field.name).chain(old.indexes.iter().map(|index| &index.name));
            let lost = names.find(|name| !old.keeps(name) && !class.has_member(name))?;
            Some(format!("{}.{lost}", old.name))
        })
    }

    /// True if `changed` has all classes, fields and rules of this dictionary, under their names.
    #[doc(hidden)]
    pub fn loses_only_indexes_in(&self, changed: &Dictionary) -> bool {
        let data = self.as_stored();
        let is_whole = |old: &ClassDef| {
            changed
                .namesake(old)
                .is_some_and(|new| data.rules_of(old.id).eq(changed.rules_of(new.id)))
        };
        changed.is_as_stored()
            && data.renamed_in(changed).is_empty()
            && data.live_classes().all(is_whole)
    }

    /// The name of a class or field that `changed` renames, and that came from a program's schema.
    #[doc(hidden)]
    pub fn declared_rename(&self, changed: &Dictionary) -> Option<String> {
        let data = self.as_stored();
        let place = data.renamed_in(changed).into_iter().find(|place| !data.is_kept(*place))?;
        Some(match place.0 {
            Scope::Class(at) => format!("{}.{}", self.classes[at].name, self.name_of(place)),
            _ => self.name_of(place).clone(),
        })
    }

    /// True if `changed` renames something of this data that `program` declares. A copy of the
    /// data's dictionary declares nothing.
    #[doc(hidden)]
    pub fn renames_part_of(&self, changed: &Dictionary, program: &Dictionary) -> bool {
        let renamed = self.renamed_in(changed);
        !renamed.is_empty()
            && !program.is_changed()
            && self.twins(&program.in_words_of(self)).iter().any(|(_, own)| renamed.contains(own))
    }

    /// True if `changed` renames a class or field of this dictionary.
    #[doc(hidden)]
    pub fn has_renames_in(&self, changed: &Dictionary) -> bool {
        !self.as_stored().renamed_in(changed).is_empty()
    }

    /// True if this data has the thing from a change while it was open.
    pub(super) fn is_kept(&self, place: Place) -> bool {
        match place {
            (Scope::Top, Kind::Class, at) => self.classes[at].keeps(""),
            (Scope::Class(at), ..) => {
                self.classes[at].keeps("") || self.classes[at].keeps(self.first_name(place))
            }
            _ => false,
        }
    }

    /// The things here to which `changed` gives another label.
    fn renamed_in(&self, changed: &Dictionary) -> Vec<Place> {
        let (before, mut labels) = (self.labels(), changed.labels());
        labels.retain(|key, label| before.get(key) != Some(label));
        if labels.is_empty() {
            return Vec::new();
        }
        let is_live = |place: &Place| match *place {
            (Scope::Top, Kind::Class, at) | (Scope::Class(at), ..) => {
                !self.classes[at].is_placeholder()
            }
            _ => false,
        };
        let is_renamed =
            |place: &Place| self.label_key(*place).is_some_and(|key| labels.contains_key(&key));
        self.places().map(|(place, _)| place).filter(is_live).filter(is_renamed).collect()
    }

    /// The dictionary with which the only program opens data that was changed while it was open:
    /// the program's own changes are made, and nothing else is lost. None for other data, and if
    /// the two contradict each other.
    #[doc(hidden)]
    pub fn beside_changes(&self, program: &Dictionary) -> Option<Dictionary> {
        if !self.is_changed() {
            return None;
        }
        let data = self.as_stored();
        let words = program.in_words_of(&data);
        let joined = data.with_only(&words).filter(|joined| joined.serves(&words))?;
        let reduced = joined.reduced_to(&[&words]).unwrap_or(joined);
        // The program may read its own fields by position.
        let reduced = reduced.numbered_like(&words.as_stored())?;
        data.diff(&reduced).is_applicable().then(|| reduced.seen_by(program))
    }
}

/// The events of a class after a change, with a mark for each part that this or an earlier change
/// added.
fn marked_events(class: &ClassDef, before: Option<&ClassDef>) -> Vec<EventDef> {
    let before = before.filter(|old| !old.is_placeholder());
    let is_kept = |name: &&str| match before {
        Some(old) => old.keeps(name) || !name.is_empty() && !old.has_member(name),
        // The fields of a new class stay with the class.
        None => class.field(name).is_none(),
    };
    let fields = class.fields.iter().filter(|field| !field.is_placeholder());
    let names = fields.map(|field| &*field.name);
    let names = names.chain(class.indexes.iter().map(|index| &*index.name)).chain([""]);
    let names = names.filter(|_| !class.is_placeholder()).filter(is_kept);
    // An event that only looks like a mark names no part, and stays.
    let is_part = |name: &str| {
        name.is_empty()
            || marks::is_rule_name(name)
            || class.has_member(name)
            || before.is_some_and(|old| old.has_member(name))
    };
    let is_mark = |event| matches!(Mark::of(event), Some(Mark::Kept(name)) if is_part(name));
    let others = class.events.iter().filter(|event| !is_mark(event)).cloned();
    others.chain(names.map(|name| Mark::Kept(name).event())).collect()
}

impl ClassDef {
    fn has_member(&self, name: &str) -> bool {
        self.field(name).is_some() || self.index(name).is_some()
    }
}
