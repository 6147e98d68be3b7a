//! The one rule for whether a program's schema fits the data.
//!
//! It fits if the data has each class, field, member and index that the program declares, and each
//! field holds all values that the program can write. The data may have more, and wider types. The
//! rule only judges: what to add for a program that does not fit is up to its way of opening.

use quorate_planted::plant;

use super::diff::holds;
use super::indexes::{IndexPairs, resized_address};
use super::names::{Asker, Meaning};
use super::past::{Kind, Place, Scope};
use super::rules;
use crate::ddl::marks::is_hidden_name;
use crate::{ClassDef, Dictionary, FieldDef, FieldId, TextType};

/// A declaration of a program that the data does not serve.
enum Lack {
    /// The data has no such thing.
    Missing(Place),
    /// The data declares it otherwise, at the second place.
    Differs(Place, Place),
    /// A node must bring this up to date, but a worker or guest can do without: the name of the
    /// database, a rule of expiry, a `list` or the number of a member.
    Upkeep,
}

impl Dictionary {
    /// True if a program that declares `program` can work on data of this dictionary: it finds its
    /// classes, fields, indexes, lists and rules here, and its values fit. Defaults may differ.
    /// Both are in the words of the data.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let parse = |members: &str| {
    ///     Dictionary::parse(&format!("declare database d; class A {{ signed<4> x; {members} }};"))
    /// };
    /// let (data, program) = (parse("date seen; unique tree<x> by_x;")?, parse("hash<x> by_x;")?);
    /// assert!(data.serves(&program));
    /// assert!(!program.serves(&data));
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn serves(&self, program: &Dictionary) -> bool {
        self.lacks(program).is_empty()
    }

    /// Why a worker or guest with the schema `program` cannot work on this data, if it cannot.
    #[doc(hidden)]
    pub fn misfit_of_client(&self, program: &Dictionary) -> Option<String> {
        let data = self.as_stored();
        let resolved = Meaning::new(self, program, Asker::Client).resolve(program);
        let words = resolved.by_first_names(&data);
        let words = words.without_withdrawn(&words, &data);
        data.lacks(&words).into_iter().find_map(|lack| {
            let (place, found) = match lack {
                Lack::Missing(place) if !program.is_bookkeeping(place) => (place, None),
                Lack::Differs(place, found) => (place, Some(found)),
                _ => return None,
            };
            let there = match found {
                Some(found) => format!("declares it as {}", self.declared_as(found)),
                None => "does not have it".to_owned(),
            };
            let (name, wanted) = (program.full_name(place), program.declared_as(place));
            Some(format!("this application declares {name} as {wanted}, but the database {there}"))
        })
    }

    /// Both are in the words of the data.
    fn lacks(&self, program: &Dictionary) -> Vec<Lack> {
        let mut lacks = Vec::from_iter((self.name != program.name).then_some(Lack::Upkeep));
        for (at, wanted) in program.classes.iter().enumerate() {
            match self.class_by_name(&wanted.name) {
                Some(found) => self.lacks_in_class(found, (program, wanted), &mut lacks),
                None => lacks.push(Lack::Missing((Scope::Top, Kind::Class, at))),
            }
        }
        for at in 0..program.structs.len() {
            match self.same_scope(program, Scope::Struct(at)) {
                Some(found) => self.lacks_fields(found, (program, Scope::Struct(at)), &mut lacks),
                None => lacks.push(Lack::Missing((Scope::Top, Kind::Struct, at))),
            }
        }
        for (at, wanted) in program.enums.iter().enumerate() {
            let Some(found) = self.enums.iter().find(|found| found.name == wanted.name) else {
                lacks.push(Lack::Missing((Scope::Top, Kind::Enum, at)));
                continue;
            };
            let members = wanted.members.iter().enumerate().filter(|_| !wanted.is_mark());
            lacks.extend(members.filter_map(|(member, (name, number))| match found.number(name) {
                Some(own) => (own != *number).then_some(Lack::Upkeep),
                None => Some(Lack::Missing((Scope::Enum(at), Kind::Member, member))),
            }));
        }
        lacks
    }

    fn lacks_in_class(&self, found: &ClassDef, wanted: rules::Of<'_>, lacks: &mut Vec<Lack>) {
        let (program, class) = wanted;
        let own = Scope::Class(class.id.0 as usize);
        let there = Scope::Class(found.id.0 as usize);
        if found.is_placeholder() && !class.is_placeholder() {
            return lacks.push(Lack::Missing((Scope::Top, Kind::Class, class.id.0 as usize)));
        }
        self.lacks_fields(there, (program, own), lacks);
        for (index, pair) in IndexPairs::new((self, found), wanted).unserved() {
            let place = (own, Kind::Index, index);
            lacks.push(
                pair.map_or(Lack::Missing(place), |at| {
                    Lack::Differs(place, (there, Kind::Index, at))
                }),
            );
        }
        let resized = resized_address((self, found), wanted);
        lacks.extend(resized.map(|index| Lack::Missing((own, Kind::Index, index))));
        let is_kept_up = (class.local || !found.local)
            && (found.list || !class.list)
            && rules::serve((self, found), wanted, false);
        lacks.extend((!is_kept_up).then_some(Lack::Upkeep));
    }

    fn lacks_fields(&self, there: Scope, (program, own): (&Self, Scope), lacks: &mut Vec<Lack>) {
        let fields = self.fields_of(there);
        for (at, wanted) in program.fields_of(own).iter().enumerate() {
            let place = (own, Kind::Field, at);
            let Some(found) = fields.iter().position(|found| found.name == wanted.name) else {
                lacks.push(Lack::Missing(place));
                continue;
            };
            // A program that declares a `string` can work on a `uuid`, but not conversely.
            let text_type = program.text_type_at(place);
            let fits = holds((self, &fields[found]), (program, wanted))
                && (text_type.is_none()
                    || text_type == self.text_type_at((there, Kind::Field, found)));
            plant!(
                crate::planted::CHOICE,
                FitNeedsEqualTypes,
                fits = fits && holds((program, wanted), (self, &fields[found]))
            );
            lacks.extend((!fits).then_some(Lack::Differs(place, (there, Kind::Field, found))));
        }
    }

    fn text_type_at(&self, (scope, _, at): Place) -> Option<TextType> {
        let Scope::Class(class) = scope else { return None };
        self.text_type(self.classes[class].id, FieldId(at as u32))
    }

    /// True for a mark, a placeholder, or what a rule of expiry has added unseen.
    fn is_bookkeeping(&self, (scope, kind, at): Place) -> bool {
        let is_unseen = |field: &FieldDef| is_hidden_name(&field.name) || field.is_placeholder();
        match (scope, kind) {
            (Scope::Top, Kind::Class) => self.is_dropped_class(&self.classes[at]),
            (Scope::Top, Kind::Enum) => self.enums[at].is_mark(),
            (Scope::Top, _) => self.structs[at].is_mark(),
            (Scope::Enum(_), _) => false,
            (Scope::Class(class), _) if self.is_dropped_class(&self.classes[class]) => true,
            (Scope::Class(class), Kind::Index) => {
                let class = &self.classes[class];
                self.is_hidden(class, class.indexes[at].parts[0].path[0])
            }
            _ => is_unseen(&self.fields_of(scope)[at]),
        }
    }

    /// As messages name a thing: `Post.title`.
    pub(super) fn full_name(&self, place: Place) -> String {
        let owner = match place.0 {
            Scope::Top => return self.name_of(place).clone(),
            Scope::Class(at) => &self.classes[at].name,
            Scope::Struct(at) => &self.structs[at].name,
            Scope::Enum(at) => &self.enums[at].name,
        };
        let what = if place.1 == Kind::Index { "the index " } else { "" };
        format!("{what}{owner}.{}", self.name_of(place))
    }

    fn declared_as(&self, place @ (scope, kind, at): Place) -> String {
        match (scope, kind) {
            (Scope::Class(class), Kind::Index) => {
                let index = &self.classes[class].indexes[at];
                let suffix = self.suffix_name(index).map(|name| format!(" then {name}"));
                self.index_ddl(index) + &suffix.unwrap_or_default()
            }
            (_, Kind::Field) => {
                let field = &self.fields_of(scope)[at];
                let word = self.text_type_at(place).map(|it| it.word().to_owned());
                let nullable = if field.nullable { "nullable " } else { "" };
                format!("{nullable}{}", word.unwrap_or_else(|| field.ty.display(self)))
            }
            (_, Kind::Enum) => "an enum".to_owned(),
            (_, Kind::Struct) => "a struct".to_owned(),
            (_, Kind::Member) => "a member".to_owned(),
            _ => "a class".to_owned(),
        }
    }
}
