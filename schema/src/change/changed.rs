//! Dictionaries that were changed while the database was open, as by SQL's `CREATE TABLE`.
//!
//! No program declares the results of such a change, and an index that no program declares is
//! dropped (`reduced`). So the change leaves marks, in words that every release reads:
//!
//! * an event `kept__NAME` in a class keeps its index or field `NAME`, and `kept__` the class. They
//!   hold also against a program's `drop` of an earlier thing of that name;
//! * the enum `Changed__` says that there was such a change. Its one member is new each time,
//!   because a cluster never takes the same text twice.

use crate::ddl::GONE;
use crate::{ClassDef, Dictionary, EnumDef, EnumId, EventDef, EventKind, FieldDef};

const KEPT: &str = "kept__";
const CHANGED: &str = "Changed__";

impl Dictionary {
    /// `to` in the words of this dictionary's data, with the marks that keep its additions.
    /// `stamp` must differ from that of earlier changes. None if the marks make a name, a class or
    /// the text too long.
    pub fn changed_to(&self, to: &Dictionary, stamp: u64) -> Option<Dictionary> {
        let data = self.as_stored();
        let mut changed = to.in_words_of(&data).into_owned();
        for class in &mut changed.classes {
            let before = data.namesake(class);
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
            let marks: Vec<EventDef> = names.map(mark).collect();
            class.events.retain(|event| !event.name.starts_with(KEPT));
            class.events.extend(marks);
        }
        let members = vec![(format!("at_{stamp:x}"), 0)];
        match changed.enums.iter_mut().find(|declared| declared.is_mark()) {
            Some(mark) => mark.members = members,
            None => {
                let id = EnumId(u32::try_from(changed.enums.len()).ok()?);
                changed.enums.push(EnumDef { id, name: CHANGED.to_owned(), members });
            }
        }
        Dictionary::parse(&changed.to_ddl()).ok()
    }

    /// The name of a class, field or index that `changed` lacks, and that came from a program's
    /// schema rather than from such a change. That program still needs it.
    pub fn declared_loss(&self, changed: &Dictionary) -> Option<String> {
        let data = self.as_stored();
        let mut classes = data.classes.iter().filter(|old| !old.is_placeholder() && !old.keeps(""));
        classes.find_map(|old| {
            let Some(class) = changed.namesake(old) else {
                return Some(old.name.clone());
            };
            let fields = old.fields.iter().filter(|field| !field.is_placeholder());
            let mut names =
                fields.map(|field| &field.name).chain(old.indexes.iter().map(|index| &index.name));
            let lost = names.find(|name| !old.keeps(name) && !class.has_member(name))?;
            Some(format!("{}.{lost}", old.name))
        })
    }

    /// The dictionary with which the only program opens data that was changed while it was open:
    /// the program's own changes are made, and nothing else is lost. None for other data, and if
    /// the two contradict each other.
    pub fn beside_changes(&self, program: &Dictionary) -> Option<Dictionary> {
        self.enums.iter().find(|declared| declared.is_mark())?;
        let data = self.as_stored();
        let words = program.in_words_of(&data);
        let joined = data.with_only(&words).filter(|joined| joined.serves(&words))?;
        let reduced = joined.reduced_to(&[&words]).unwrap_or(joined);
        // The program may read its own fields by position.
        let reduced = reduced.numbered_like(&words.as_stored())?;
        data.diff(&reduced).is_applicable().then(|| reduced.seen_by(program))
    }
}

/// The event that keeps the index or field of this name.
pub(crate) fn mark(name: &str) -> EventDef {
    EventDef { name: format!("{KEPT}{name}"), kind: EventKind::New }
}

impl EnumDef {
    /// True for the enum `Changed__`. A program may have copied it, and needs none of its members.
    pub(crate) fn is_mark(&self) -> bool {
        self.name == CHANGED
    }
}

impl ClassDef {
    /// The events that keep it, and its indexes and fields.
    pub(crate) fn marks(&self) -> impl Iterator<Item = &EventDef> {
        self.events.iter().filter(|event| event.name.starts_with(KEPT))
    }

    /// True if the index or field of this name stays although no program declares it. The empty
    /// name stands for the class.
    pub(crate) fn keeps(&self, name: &str) -> bool {
        self.marks().any(|event| event.name.strip_prefix(KEPT) == Some(name))
    }

    fn has_member(&self, name: &str) -> bool {
        self.field(name).is_some() || self.index(name).is_some()
    }

    /// True if it only holds the number of a class that was dropped while programs ran.
    pub fn is_placeholder(&self) -> bool {
        Dictionary::is_placeholder(self)
    }
}

impl FieldDef {
    /// True if it only holds the position of a field that was dropped while programs ran.
    pub fn is_placeholder(&self) -> bool {
        self.name
            .trim_end_matches(|c: char| c.is_ascii_digit())
            .trim_end_matches('_')
            .ends_with(GONE)
    }
}
