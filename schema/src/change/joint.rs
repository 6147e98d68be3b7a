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

use super::changed::mark;
use super::diff::holds;
use super::indexes::IndexPairs;
use super::words::free_name;
use crate::ddl::{MAX_EVENTS, event_text};
use crate::{
    ClassDef, Dictionary, EnumDef, EventDef, EventKind, FieldDef, IndexDef, IndexKind, Type,
};

impl Dictionary {
    /// True if a program that declares `program` can work on data of this dictionary: it finds its
    /// classes, fields, indexes and lists here, and its values fit. Defaults may differ.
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
    pub fn serves(&self, program: &Dictionary) -> bool {
        let enums = program.enums.iter().all(|wanted| {
            let found = self.enums.iter().find(|declared| declared.name == wanted.name);
            found.is_some_and(|found| has_members(found, wanted))
        });
        let structs = program.structs.iter().all(|wanted| {
            let found = self.structs.iter().find(|declared| declared.name == wanted.name);
            found.is_some_and(|found| has_fields((self, &found.fields), (program, &wanted.fields)))
        });
        let classes = program.classes.iter().all(|wanted| {
            let found = self.class_by_name(&wanted.name);
            found.is_some_and(|found| {
                (wanted.local || !found.local)
                    && (found.list || !wanted.list)
                    && has_fields((self, &found.fields), (program, &wanted.fields))
                    && IndexPairs::new((self, found), (program, wanted)).serve()
            })
        });
        self.name == program.name && enums && structs && classes
    }

    /// This dictionary with all that a newer program declares, and without a loss for others. If
    /// the two say different things of a field, the program counts, unless only the data's type
    /// holds the values of both. An index serves the needs of both. None if no dictionary can have
    /// all that.
    pub fn with_newer(&self, program: &Dictionary) -> Option<Dictionary> {
        Join { data: self, program, is_newer: true, is_alone: false }.dictionary()
    }

    /// [`Dictionary::with_newer`] for the only program that uses the data.
    pub(crate) fn with_only(&self, program: &Dictionary) -> Option<Dictionary> {
        Join { data: self, program, is_newer: true, is_alone: true }.dictionary()
    }

    /// This dictionary, with the declarations of an older program that it lacks: indexes that were
    /// dropped, for example.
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
    pub fn for_older(&self, program: &Dictionary) -> Option<Dictionary> {
        if self.diff(program).is_applicable() || !program.diff(self).is_applicable() {
            return None;
        }
        if self.serves(program) {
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
    pub fn for_program(&self, program: &Dictionary) -> Dictionary {
        let data = self.as_stored();
        let words = program.in_words_of(&data);
        match data.for_older(&words) {
            Some(newer) => newer.seen_by(program),
            None => program.with_names_in(&words),
        }
    }

    /// This dictionary with one event more, of a name that is free: it says the same to every
    /// program, as nothing is looked for by the name of an event, and has another text. None if its
    /// first class has all the events that it can have.
    pub fn with_another_event(&self) -> Option<Dictionary> {
        let mut other = self.clone();
        let events = &mut other.classes.first_mut()?.events;
        let name = free_name("again", |name| events.iter().any(|event| event.name == name));
        events.push(EventDef { name, kind: EventKind::New });
        (events.len() <= MAX_EVENTS).then_some(other)
    }
}

fn has_members(found: &EnumDef, wanted: &EnumDef) -> bool {
    wanted.is_mark()
        || wanted.members.iter().all(|(name, number)| found.number(name) == Some(*number))
}

fn has_fields(
    (data, found): (&Dictionary, &[FieldDef]),
    (program, wanted): (&Dictionary, &[FieldDef]),
) -> bool {
    wanted.iter().all(|wanted| {
        let found = found.iter().find(|found| found.name == wanted.name);
        found.is_some_and(|found| holds((data, found), (program, wanted)))
    })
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
        let mut text = format!("declare database {};", program.name);
        for (found, wanted) in pairs(&data.enums, &program.enums, |declared| &declared.name) {
            let name = &found.or(wanted)?.name;
            text += &format!("enum {name} {{ {} }};", self.members(found, wanted).join(", "));
        }
        for (found, wanted) in pairs(&data.structs, &program.structs, |declared| &declared.name) {
            let name = &found.or(wanted)?.name;
            let fields = (found.map(|one| &*one.fields), wanted.map(|one| &*one.fields));
            let fields = self.fields(fields, &[]);
            text += &format!("struct {name} {{ {} }};", fields.join(" "));
        }
        for (found, wanted) in pairs(&data.classes, &program.classes, |class| &class.name) {
            text += &self.class(found, wanted)?;
        }
        Dictionary::parse(&text).ok()
    }

    fn members(&self, found: Option<&EnumDef>, wanted: Option<&EnumDef>) -> Vec<String> {
        let members = |of: Option<&EnumDef>| of.map_or(Vec::new(), |of| of.members.clone());
        let wanted = wanted.filter(|wanted| found.is_none() || !wanted.is_mark());
        let (found, wanted) = (members(found), members(wanted));
        let all = pairs(&found, &wanted, |(name, _)| name).filter_map(|(found, wanted)| {
            if self.is_newer { wanted.or(found) } else { found.or(wanted) }
        });
        all.map(|(name, number)| format!("{name} = {number}")).collect()
    }

    fn class(&self, found: Option<&ClassDef>, wanted: Option<&ClassDef>) -> Option<String> {
        let are_local = [found, wanted].into_iter().flatten().all(|class| class.local);
        let says_nothing = |class: &ClassDef| {
            if are_local {
                self.is_alone && class.marks().next().is_none()
            } else {
                Dictionary::is_placeholder(class)
            }
        };
        let found = found.filter(|class| wanted.is_none() || !says_nothing(class));
        let class = if self.is_newer { wanted.or(found)? } else { found.or(wanted)? };
        let unique = unique_fields(found).chain(unique_fields(wanted)).collect::<Vec<_>>();
        let fields = (found.map(|one| &*one.fields), wanted.map(|one| &*one.fields));
        let mut members = self.fields(fields, &unique);
        let is_field =
            |name: &str| [found, wanted].into_iter().flatten().any(|one| one.field(name).is_some());
        members.extend(self.indexes(found, wanted, is_field));
        if [found, wanted].into_iter().flatten().any(|class| class.list) {
            members.push("list;".to_owned());
        }
        // Events are not looked up by name, so no program misses one.
        let marks = found.into_iter().flat_map(ClassDef::marks);
        let marks = marks.filter(|mark| !class.events.contains(mark));
        members.extend(class.events.iter().chain(marks).map(|event| event_text(class, event)));
        let local = if class.local { "local " } else { "" };
        Some(format!("{local}class {} {{ {} }};", class.name, members.join(" ")))
    }

    /// The fields of a class or struct, which one of the two may lack.
    fn fields(
        &self,
        (found, wanted): (Option<&[FieldDef]>, Option<&[FieldDef]>),
        unique: &[String],
    ) -> Vec<String> {
        let (Some(found), Some(wanted)) = (found, wanted) else {
            // The other makes no values of it, so no field needs an initial value for its sake.
            let owner = if found.is_some() { self.data } else { self.program };
            let fields = found.or(wanted).unwrap_or_default();
            return fields.iter().map(|field| owner.plain_field_text(field)).collect();
        };
        let text = |pair: (Option<&FieldDef>, Option<&FieldDef>)| match pair {
            (Some(found), Some(wanted)) => {
                let (data, program) = ((self.data, found), (self.program, wanted));
                let is_programs = match (holds(data, program), holds(program, data)) {
                    (true, false) => false,
                    (false, true) => true,
                    _ => self.is_newer,
                };
                let (dictionary, field) = if is_programs { program } else { data };
                dictionary.plain_field_text(field)
            }
            // The program inserts records without it.
            (Some(found), None) => with_initial_value(self.data, found, unique),
            (None, Some(wanted)) if self.is_newer => self.program.plain_field_text(wanted),
            (None, Some(wanted)) => with_initial_value(self.program, wanted, unique),
            (None, None) => String::new(),
        };
        pairs(found, wanted, |field| &field.name).map(text).collect()
    }

    /// The indexes of both, under the names that the data has where they are free.
    fn indexes(
        &self,
        found: Option<&ClassDef>,
        wanted: Option<&ClassDef>,
        is_field: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let indexes =
            |class: Option<&ClassDef>| class.map_or(vec![], |class| class.indexes.clone());
        let (found_indexes, wanted_indexes) = (indexes(found), indexes(wanted));
        let pairs = found.zip(wanted).map(|(found, wanted)| {
            IndexPairs::new((self.data, found), (self.program, wanted)).all().collect::<Vec<_>>()
        });
        let pairs = pairs.unwrap_or_default();
        let mut taken: Vec<String> = Vec::new();
        let mut free = |name: &str| {
            let is_taken = |name: &str| is_field(name) || taken.iter().any(|taken| taken == name);
            let name = free_name(name, is_taken);
            taken.push(name.clone());
            name
        };
        let mut texts = Vec::new();
        for (at, index) in found_indexes.iter().enumerate() {
            let same = pairs.iter().find(|(_, found)| *found == at);
            let wanted = same.map(|(wanted, _)| &wanted_indexes[*wanted]);
            let name = free(&index.name);
            // An index that gives its name up to a field must not lose the mark that keeps it.
            let kept = found.filter(|class| class.keeps(&index.name) && !class.keeps(&name));
            texts.extend(kept.map(|class| event_text(class, &mark(&name))));
            texts.push(self.index(index, wanted, name));
        }
        for (at, index) in wanted_indexes.iter().enumerate() {
            if !pairs.iter().any(|(wanted, _)| *wanted == at) {
                let index = IndexDef { name: free(&index.name), ..index.clone() };
                texts.push(self.program.index_text(&index));
            }
        }
        texts
    }

    /// An index of the data, unique and in order if the data or the program wants it so.
    fn index(&self, found: &IndexDef, wanted: Option<&IndexDef>, name: String) -> String {
        let unique = found.unique || wanted.is_some_and(|wanted| wanted.unique);
        match wanted.filter(|wanted| wanted.kind == IndexKind::Tree) {
            Some(wanted) => self.program.index_text(&IndexDef { name, unique, ..wanted.clone() }),
            None => self.data.index_text(&IndexDef { name, unique, ..found.clone() }),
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

/// A field as DDL, so that records can be inserted without it: with the zero of its type as
/// default, or nullable, where that cannot be said or would be the same key twice.
fn with_initial_value(dictionary: &Dictionary, field: &FieldDef, unique: &[String]) -> String {
    if dictionary.has_initial_value(field) || field.ty == Type::Autoid {
        return dictionary.plain_field_text(field);
    }
    let mut field = field.clone();
    if matches!(field.ty, Type::Struct(_) | Type::Array(..)) || unique.contains(&field.name) {
        field.nullable = true;
    } else {
        field.default = Some(dictionary.initial_value(&field));
    }
    dictionary.plain_field_text(&field)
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
