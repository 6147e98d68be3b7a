//! One dictionary for several programs.
//!
//! The nodes of a cluster are restarted one after the other, so for a while older and newer
//! programs work on the same data. The data's dictionary then has the declarations that any of them
//! needs, and later loses those that none needs (`reduced`).
//!
//! A joint dictionary is never weaker than both of its parts. A field gets a default, or becomes
//! nullable, in one case only: both have its class or struct and one lacks the field, so records
//! are made without it.
//!
//! All dictionaries here are in the words of the data ([`Dictionary::in_words_of`]): declarations
//! are the same if their names are, and indexes if they are of the same fields.

use super::diff::holds;
use super::editor::Editor;
use super::indexes::IndexPairs;
use super::rules;
use crate::ddl::MAX_EVENTS;
use crate::ddl::marks::Mark;
use crate::ddl::names::free_name;
use crate::ddl::syntax::{ClassSyntax, Declarations, FieldSyntax, IndexSyntax, Name, StructSyntax};
use crate::expiry::{Rule, RuleKind};
use crate::{
    ClassDef, Dictionary, EnumDef, EventDef, EventKind, FieldDef, IndexDef, IndexKind, Type,
};

impl Dictionary {
    /// This dictionary with all that a newer program declares, and without a loss for others. If
    /// the two say different things of a field, the program counts, unless only the data's type
    /// holds the values of both. An index serves the needs of both. None if no dictionary can have
    /// all that.
    #[doc(hidden)]
    pub fn with_newer(&self, program: &Dictionary) -> Option<Dictionary> {
        Join { data: self, program, is_newer: true, is_alone: false }.dictionary()
    }

    /// [`Dictionary::with_newer`] for the only program that uses the data.
    pub(crate) fn with_only(&self, program: &Dictionary) -> Option<Dictionary> {
        Join { data: self, program, is_newer: true, is_alone: true }.dictionary()
    }

    /// This dictionary, with the declarations of an older program that it lacks: indexes that were
    /// dropped, for example.
    #[doc(hidden)]
    pub fn with_older(&self, program: &Dictionary) -> Option<Dictionary> {
        Join { data: self, program, is_newer: false, is_alone: false }.dictionary()
    }

    /// The dictionary with which an older program opens this data, if no other program uses it:
    /// this dictionary, with the program's indexes that it lacks. None if the program is not older:
    /// either [`Dictionary::diff`] allows a schema change to it, or it does not find all its
    /// classes and fields here.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let older = Dictionary::parse("declare database d; class A { string a; };")?;
    /// let data = Dictionary::parse("declare database d; class A { string a; date b = 1; };")?;
    /// assert_eq!(data.for_older(&older), Some(data.clone()));
    /// assert_eq!(older.for_older(&data), None);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn for_older(&self, program: &Dictionary) -> Option<Dictionary> {
        if self.diff(program).is_applicable() || !program.diff(self).is_applicable() {
            return None;
        }
        let has_rules = |wanted| {
            self.namesake(wanted)
                .is_some_and(|it| rules::serve((self, it), (program, wanted), true))
        };
        if self.serves(program) && program.classes.iter().all(has_rules) {
            return Some(self.clone());
        }
        let join = Join { data: self, program, is_newer: false, is_alone: true };
        join.dictionary().filter(|joined| self.diff(joined).is_applicable())
    }

    /// The dictionary with which the only program that uses it opens data of this one. It has the
    /// names of the program, and is the program's own, or this one if the program is older
    /// ([`Dictionary::for_older`]). [`Dictionary::diff`] says whether the records can be converted
    /// to it, and which values are lost then.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let parse = |fields: &str| {
    ///     Dictionary::parse(&format!("declare database d; class A {{ {fields} }};"))
    /// };
    /// let (data, older) = (parse("string name; date day = 0;")?, parse("string name;")?);
    /// assert_eq!(data.for_program(&older), data);
    /// let newer = parse("string title was name; drop field day;")?;
    /// assert_eq!(data.for_program(&newer), newer);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn for_program(&self, program: &Dictionary) -> Dictionary {
        let data = self.as_stored();
        let words = program.in_words_of(&data);
        match data.for_older(&words) {
            Some(newer) => newer.seen_by(program),
            None => program.with_names_in(&words).with_suffixes_of(&data, &words),
        }
    }

    /// This dictionary with one event more, of a name that is free: it says the same to every
    /// program, as nothing is looked for by the name of an event, and has another text. None if its
    /// first class has all the events that it can have.
    #[doc(hidden)]
    pub fn with_another_event(&self) -> Option<Dictionary> {
        let mut other = self.clone();
        let events = &mut other.classes.first_mut()?.events;
        let name = free_name("again", |name| events.iter().any(|event| event.name == name));
        events.push(EventDef { name, kind: EventKind::New });
        (events.len() <= MAX_EVENTS).then_some(other)
    }
}

/// Joins the dictionary of the data and the dictionary of a program.
struct Join<'d> {
    data: &'d Dictionary,
    program: &'d Dictionary,
    /// The program counts if the two differ, else the data.
    is_newer: bool,
    /// No other program uses the data: local classes are those of the program, unless a change
    /// while the database was open added to them.
    is_alone: bool,
}

impl Join<'_> {
    fn dictionary(&self) -> Option<Dictionary> {
        let (data, program) = (self.data, self.program);
        let databases = vec![Name::new(&program.name)];
        let mut joined = Declarations { databases, ..Declarations::default() };
        for (found, wanted) in pairs(&data.enums, &program.enums, |declared| &declared.name) {
            let members = self.members(found, wanted);
            joined.enums.push(EnumDef { members, ..found.or(wanted)?.clone() }.syntax());
        }
        for (found, wanted) in pairs(&data.structs, &program.structs, |declared| &declared.name) {
            let wanted = wanted.filter(|wanted| found.is_none() || !wanted.is_mark());
            let fields = (found.map(|one| &*one.fields), wanted.map(|one| &*one.fields));
            let fields = self.fields(fields, &[]);
            joined.structs.push(StructSyntax::new(&found.or(wanted)?.name, fields));
        }
        for (found, wanted) in pairs(&data.classes, &program.classes, |class| &class.name) {
            joined.classes.push(self.class(found, wanted)?);
        }
        Editor::new(data, joined).finish().ok()
    }

    fn members(&self, found: Option<&EnumDef>, wanted: Option<&EnumDef>) -> Vec<(String, i32)> {
        let members = |of: Option<&EnumDef>| of.map_or(Vec::new(), |of| of.members.clone());
        let wanted = wanted.filter(|wanted| found.is_none() || !wanted.is_mark());
        let (found, wanted) = (members(found), members(wanted));
        let all = pairs(&found, &wanted, |(name, _)| name).filter_map(|(found, wanted)| {
            if self.is_newer { wanted.or(found) } else { found.or(wanted) }
        });
        all.cloned().collect()
    }

    fn class(&self, found: Option<&ClassDef>, wanted: Option<&ClassDef>) -> Option<ClassSyntax> {
        let are_local = [found, wanted].into_iter().flatten().all(|class| class.local);
        let says_nothing = |class: &ClassDef| {
            if are_local {
                self.is_alone && class.kept_marks().next().is_none()
            } else {
                class.is_placeholder()
            }
        };
        let found = found.filter(|class| wanted.is_none() || !says_nothing(class));
        let class = if self.is_newer { wanted.or(found)? } else { found.or(wanted)? };
        let rules = self.rules(found, wanted)?;
        // Zero would expire at once, so the field of a rule gets null, as a unique one does.
        let ruling = rules.iter().map(|rule| rule.field.to_owned());
        let unique: Vec<_> =
            unique_fields(found).chain(unique_fields(wanted)).chain(ruling).collect();
        let fields = (found.map(|one| &*one.fields), wanted.map(|one| &*one.fields));
        let mut joined = ClassSyntax::new(Name::new(&class.name), class.local);
        joined.fields = self.fields(fields, &unique);
        for (of, class) in [(self.program, wanted), (self.data, found)] {
            class.inspect(|class| of.spell_text_types(class, &mut joined.fields));
        }
        self.add_indexes(&mut joined, found, wanted);
        joined.rules = rules.into_iter().map(Rule::syntax).collect();
        joined.list = [found, wanted].into_iter().flatten().any(|class| class.list);
        // Events are not looked up by name, so no program misses one.
        let marks = found.into_iter().flat_map(ClassDef::kept_marks);
        let events = class.events.iter().chain(marks.filter(|mark| !class.events.contains(mark)));
        joined.events.extend(events.map(|event| event.syntax(&class.fields)));
        Some(joined)
    }

    /// None if a rule of the program is a trap, even one that has to wait for the data's to go.
    fn rules<'c>(
        &'c self,
        found: Option<&'c ClassDef>,
        wanted: Option<&'c ClassDef>,
    ) -> Option<Vec<Rule<'c>>> {
        let (data, program) = (self.data, self.program);
        let (Some(found), Some(wanted)) = (found, wanted) else {
            let owner = if found.is_some() { data } else { program };
            return Some(owner.rules_of(found.or(wanted)?.id).collect());
        };
        let is_trap = |rule| !found.local && rules::trap(found, wanted, rule).is_some();
        let joined = |kind| rules::joined((data, found), (program, wanted), kind, self.is_alone);
        let all = RuleKind::ALL.into_iter().filter_map(joined);
        (!program.rules_of(wanted.id).any(is_trap)).then(|| all.collect())
    }

    /// The fields of a class or struct, which one of the two may lack.
    fn fields(
        &self,
        (found, wanted): (Option<&[FieldDef]>, Option<&[FieldDef]>),
        unique: &[String],
    ) -> Vec<FieldSyntax> {
        let (Some(found), Some(wanted)) = (found, wanted) else {
            // The other makes no values of it, so no field needs an initial value for its sake.
            let owner = if found.is_some() { self.data } else { self.program };
            let fields = found.or(wanted).unwrap_or_default();
            return fields.iter().map(|field| owner.field_syntax(field)).collect();
        };
        let joined = |pair: (Option<&FieldDef>, Option<&FieldDef>)| match pair {
            (Some(found), Some(wanted)) => {
                let (data, program) = ((self.data, found), (self.program, wanted));
                let is_programs = match (holds(data, program), holds(program, data)) {
                    (true, false) => false,
                    (false, true) => true,
                    _ => self.is_newer,
                };
                let (dictionary, field) = if is_programs { program } else { data };
                dictionary.field_syntax(field)
            }
            // The program inserts records without it.
            (Some(found), None) => with_initial_value(self.data, found, unique),
            (None, Some(wanted)) if self.is_newer => self.program.field_syntax(wanted),
            (None, Some(wanted)) => with_initial_value(self.program, wanted, unique),
            (None, None) => unreachable!("each pair has a field"),
        };
        pairs(found, wanted, |field| &field.name).map(joined).collect()
    }

    /// The indexes of both, under the names that the data has where they are free.
    fn add_indexes(
        &self,
        joined: &mut ClassSyntax,
        found: Option<&ClassDef>,
        wanted: Option<&ClassDef>,
    ) {
        let indexes =
            |class: Option<&ClassDef>| class.map_or(vec![], |class| class.indexes.clone());
        let (found_indexes, wanted_indexes) = (indexes(found), indexes(wanted));
        let pairs = found.zip(wanted).map(|(found, wanted)| {
            IndexPairs::new((self.data, found), (self.program, wanted)).all().collect::<Vec<_>>()
        });
        let pairs = pairs.unwrap_or_default();
        for (at, index) in found_indexes.iter().enumerate() {
            let same = pairs.iter().find(|(_, found)| *found == at);
            let wanted = same.map(|(wanted, _)| &wanted_indexes[*wanted]);
            let name = free_name(&index.name, |name| joined.uses(name));
            // An index that gives its name up to a field must not lose the mark that keeps it.
            if found.is_some_and(|class| class.keeps(&index.name) && !class.keeps(&name)) {
                joined.events.push(Mark::Kept(&name).event().syntax(&[]));
            }
            joined
                .indexes
                .push(IndexSyntax { name: Name::new(&name), ..self.index(index, wanted) });
        }
        for (at, index) in wanted_indexes.iter().enumerate() {
            if !pairs.iter().any(|(wanted, _)| *wanted == at) {
                let name = Name::new(&free_name(&index.name, |name| joined.uses(name)));
                joined.indexes.push(IndexSyntax { name, ..self.program.index_syntax(index) });
            }
        }
    }

    /// An index of the data, unique and in order if the data or the program wants it so.
    fn index(&self, found: &IndexDef, wanted: Option<&IndexDef>) -> IndexSyntax {
        let unique = found.unique || wanted.is_some_and(|wanted| wanted.unique);
        match wanted.filter(|wanted| wanted.kind == IndexKind::Tree) {
            Some(wanted) => {
                let suffix = self.program.suffix_name(wanted).or(self.data.suffix_name(found));
                let suffix = suffix.map(Name::new);
                IndexSyntax { unique, suffix, ..self.program.index_syntax(wanted) }
            }
            None => IndexSyntax { unique, ..self.data.index_syntax(found) },
        }
    }
}

/// The fields in keys of unique indexes.
fn unique_fields(class: Option<&ClassDef>) -> impl Iterator<Item = String> {
    let class = class.into_iter();
    class.flat_map(|class| {
        let unique = class.indexes.iter().filter(|index| index.unique);
        let fields = unique.flat_map(|index| &index.parts).map(|part| part.path[0].0 as usize);
        fields.map(|field| class.fields[field].name.clone())
    })
}

/// A field, declared so that records can be inserted without it: with the zero of its type as
/// default, or nullable, where that cannot be said or would be the same key twice.
fn with_initial_value(dictionary: &Dictionary, field: &FieldDef, unique: &[String]) -> FieldSyntax {
    if dictionary.has_initial_value(field) || field.ty == Type::Autoid {
        return dictionary.field_syntax(field);
    }
    let mut field = field.clone();
    if matches!(field.ty, Type::Struct(_) | Type::Array(..)) || unique.contains(&field.name) {
        field.nullable = true;
    } else {
        field.default = Some(dictionary.initial_value(&field));
    }
    dictionary.field_syntax(&field)
}

/// Pairs the items of both lists by name: first those of the older list, then those that only the
/// newer one has.
fn pairs<'d, T>(
    older: &'d [T],
    newer: &'d [T],
    name: impl Fn(&T) -> &String + Copy,
) -> impl Iterator<Item = (Option<&'d T>, Option<&'d T>)> {
    let found = move |list: &'d [T], one: &T| list.iter().find(|other| name(other) == name(one));
    let both = older.iter().map(move |before| (Some(before), found(newer, before)));
    let is_new = move |now: &&T| found(older, now).is_none();
    both.chain(newer.iter().filter(is_new).map(|now| (None, Some(now))))
}
