//! Former names of things, and things that are dropped.
//!
//! Data keeps each declaration under its first name for good. So a rename changes nothing that is
//! stored, and an older program finds everything under the name that it knows. A newer program
//! gives that name with `was`, and removes a declaration from the data with `drop`. Both may stay
//! in a schema for ever: they mean nothing if the data has no such declaration.
//!
//! A name that an open database gave, as by SQL's `RENAME`, is a *label*. The data keeps it in a
//! mark, so that all programs see it without a `was` of their own. It also remembers the earlier
//! names that `schema apply` gave, so that the version before a rename still finds its fields.
//!
//! Invariants, checked when the dictionary is made:
//!
//! * The first names of all things of a scope differ, and none is dropped. A thing that takes the
//!   name of another has a first name of its own: `name__2` ([`later_name`]).
//! * No things have each other's first names. If two fields did, an older program could not be told
//!   from a newer one that leaves `was` out. Indexes, and things with labels, may.

use std::collections::BTreeMap;

use crate::ddl::marks::is_hidden_name;
use crate::{ClassDef, Dictionary, EnumDef, FieldDef, StructDef};

/// A part of the schema in which no name stands twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// Classes, enums and structs.
    Top,
    /// Fields and indexes of the class at this position.
    Class(usize),
    /// Fields of a struct.
    Struct(usize),
    /// Members of an enum.
    Enum(usize),
}

/// The kinds of things that have names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Class,
    Enum,
    Struct,
    Field,
    Index,
    Member,
}

/// One thing that has a name. The number is its position among its kind in its scope.
pub(crate) type Place = (Scope, Kind, usize);

/// See the module.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Past {
    /// Former names, the newest first. Nothing stands here that never had another.
    pub(crate) was: BTreeMap<Place, Vec<String>>,
    /// All names of each thing that is dropped, the newest first: classes, fields and members.
    pub(crate) dropped: BTreeMap<Scope, Vec<Vec<String>>>,
    /// Records are converted to this dictionary by [the newer rules](Dictionary::is_strict).
    pub(crate) is_strict: bool,
}

impl Past {
    pub(crate) fn is_empty(&self) -> bool {
        self.was.is_empty() && self.dropped.is_empty() && !self.is_strict
    }

    pub(crate) fn was(&self, place: Place) -> &[String] {
        self.was.get(&place).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn dropped(&self, scope: Scope) -> &[Vec<String>] {
        self.dropped.get(&scope).map_or(&[], Vec::as_slice)
    }

    /// True if a thing of this name is dropped. A hidden field needs no `drop`: it goes with its
    /// rule.
    pub(crate) fn drops(&self, scope: Scope, name: &str) -> bool {
        self.dropped(scope).iter().flatten().any(|dropped| dropped == name)
            || matches!(scope, Scope::Class(_)) && is_hidden_name(name)
    }
}

/// Under which name data has a thing that takes the name of another: the first free one of
/// `name__2`, `name__3` and so on.
pub(crate) fn later_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut all = (2..).map(|number: u32| format!("{name}__{number}"));
    all.find(|name| !is_taken(name)).expect("names do not end")
}

/// The name of which this is a [`later_name`].
pub(crate) fn earlier_name(name: &str) -> Option<&str> {
    let (earlier, number) = name.rsplit_once("__")?;
    number.parse::<u32>().is_ok_and(|number| number >= 2).then_some(earlier)
}

impl Dictionary {
    /// Everything that has a name, in order: first all of the top scope.
    pub(crate) fn places(&self) -> impl Iterator<Item = (Place, &str)> {
        let top = |kind, at| (Scope::Top, kind, at);
        let classes = self.classes.iter().enumerate();
        let classes = classes.map(move |(at, class)| (top(Kind::Class, at), &*class.name));
        let enums = self.enums.iter().enumerate();
        let enums = enums.map(move |(at, declared)| (top(Kind::Enum, at), &*declared.name));
        let structs = self.structs.iter().enumerate();
        let structs = structs.map(move |(at, declared)| (top(Kind::Struct, at), &*declared.name));
        let in_classes =
            self.classes.iter().enumerate().flat_map(|(at, class)| in_class(at, class));
        let in_structs = self.structs.iter().enumerate().flat_map(|(at, one)| in_struct(at, one));
        let in_enums = self.enums.iter().enumerate().flat_map(|(at, one)| in_enum(at, one));
        let inner = in_classes.chain(in_structs).chain(in_enums);
        classes.chain(enums).chain(structs).chain(inner)
    }

    pub(crate) fn name_of(&self, (scope, kind, at): Place) -> &String {
        match (scope, kind) {
            (Scope::Class(class), Kind::Index) => &self.classes[class].indexes[at].name,
            (Scope::Class(class), _) => &self.classes[class].fields[at].name,
            (Scope::Struct(structure), _) => &self.structs[structure].fields[at].name,
            (Scope::Enum(declared), _) => &self.enums[declared].members[at].0,
            (Scope::Top, Kind::Enum) => &self.enums[at].name,
            (Scope::Top, Kind::Struct) => &self.structs[at].name,
            (Scope::Top, _) => &self.classes[at].name,
        }
    }

    /// The name under which new data has the thing.
    pub(crate) fn first_name(&self, place: Place) -> &str {
        self.past.was(place).last().unwrap_or(self.name_of(place))
    }

    pub(crate) fn fields_of(&self, scope: Scope) -> &[FieldDef] {
        match scope {
            Scope::Class(at) => &self.classes[at].fields,
            Scope::Struct(at) => &self.structs[at].fields,
            Scope::Top | Scope::Enum(_) => &[],
        }
    }

    pub(crate) fn name_mut(&mut self, (scope, kind, at): Place) -> &mut String {
        match (scope, kind) {
            (Scope::Class(class), Kind::Index) => &mut self.classes[class].indexes[at].name,
            (Scope::Class(class), _) => &mut self.classes[class].fields[at].name,
            (Scope::Struct(structure), _) => &mut self.structs[structure].fields[at].name,
            (Scope::Enum(declared), _) => &mut self.enums[declared].members[at].0,
            (Scope::Top, Kind::Enum) => &mut self.enums[at].name,
            (Scope::Top, Kind::Struct) => &mut self.structs[at].name,
            (Scope::Top, _) => &mut self.classes[at].name,
        }
    }

    /// The scope here that `other` has under the same name: both have the words of the data.
    pub(crate) fn same_scope(&self, other: &Dictionary, scope: Scope) -> Option<Scope> {
        match scope {
            Scope::Top => Some(Scope::Top),
            Scope::Class(at) => {
                let name = &other.classes[at].name;
                self.classes.iter().position(|class| class.name == *name).map(Scope::Class)
            }
            Scope::Struct(at) => {
                let name = &other.structs[at].name;
                self.structs.iter().position(|one| one.name == *name).map(Scope::Struct)
            }
            Scope::Enum(at) => {
                let name = &other.enums[at].name;
                self.enums.iter().position(|one| one.name == *name).map(Scope::Enum)
            }
        }
    }
}

fn in_class(class: usize, declared: &ClassDef) -> impl Iterator<Item = (Place, &str)> {
    let scope = Scope::Class(class);
    let fields = declared.fields.iter().enumerate();
    let fields = fields.map(move |(at, field)| ((scope, Kind::Field, at), &*field.name));
    let indexes = declared.indexes.iter().enumerate();
    fields.chain(indexes.map(move |(at, index)| ((scope, Kind::Index, at), &*index.name)))
}

fn in_struct(structure: usize, declared: &StructDef) -> impl Iterator<Item = (Place, &str)> {
    let fields = declared.fields.iter().enumerate();
    fields.map(move |(at, field)| ((Scope::Struct(structure), Kind::Field, at), &*field.name))
}

fn in_enum(declared: usize, of: &EnumDef) -> impl Iterator<Item = (Place, &str)> {
    let members = of.members.iter().enumerate();
    members.map(move |(at, (name, _))| ((Scope::Enum(declared), Kind::Member, at), &**name))
}
