//! A dictionary back to DDL: in the canonical form, which nodes compare to know that they agree,
//! or without its marks, for people.
//!
//! A schema change prints all classes several times, so their lines are appended in place.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::check::MAX_NAME_BYTES;
use super::marks::hidden_name;
use super::names::is_word;
use super::rules::is_implied;
use super::types::is_reserved;
use crate::change::past::{Kind, Place, Scope};
use crate::{
    ClassDef, ClassId, Dictionary, EventDef, EventKind, FieldDef, FieldId, IndexDef, IndexForm,
    IndexKind, Type, Value,
};

impl Dictionary {
    /// The dictionary as DDL. Equal dictionaries give equal text, and parsing the text gives the
    /// dictionary again. The text describes the data, so it leaves out `clustered`
    /// ([`Dictionary::clustered_by`]) and has the bookkeeping of schema changes.
    pub fn to_ddl(&self) -> String {
        Printer::canonical(self).text(Printer::schema)
    }

    /// The dictionary as DDL for people: as [`Dictionary::to_ddl`], without the bookkeeping of
    /// schema changes.
    pub fn to_declared_ddl(&self) -> String {
        Printer::declared(self).text(Printer::schema)
    }

    /// The part of [`Dictionary::to_declared_ddl`] that has these classes, and the enums, structs
    /// and classes that they use. Ids that no class has are passed over.
    pub fn declarations_for(&self, classes: impl IntoIterator<Item = ClassId>) -> String {
        let mut wanted = BTreeSet::new();
        let classes = classes.into_iter().filter(|id| self.class(*id).is_some());
        let mut types: Vec<Type> = classes.map(Type::Ref).collect();
        while let Some(ty) = types.pop() {
            let (kind, at, fields) = match ty {
                Type::Vector(item) | Type::Array(item, _) => {
                    types.push(*item);
                    continue;
                }
                Type::Enum(id) => (Kind::Enum, id.0, &[][..]),
                Type::Struct(id) => (Kind::Struct, id.0, &*self.structs[id.0 as usize].fields),
                Type::Ref(id) => (Kind::Class, id.0, &*self.classes[id.0 as usize].fields),
                _ => continue,
            };
            if wanted.insert((kind, at as usize)) {
                types.extend(fields.iter().map(|field| field.ty.clone()));
            }
        }
        let text = Printer::declared(self).text(|out| out.all(|one| wanted.contains(&one)));
        text.trim().to_owned()
    }

    /// One of its indexes as DDL declares it, without the name: `unique tree<name nocase>`.
    pub fn index_ddl(&self, index: &IndexDef) -> String {
        Printer::canonical(self).text(|out| out.key(&self.classes[index.class.0 as usize], index))
    }

    /// A class, struct or enum as DDL declares it.
    pub(crate) fn declaration_text(&self, kind: Kind, at: usize) -> String {
        Printer::declared(self).text(|out| out.declaration(kind, at))
    }

    /// A name and those before it, as DDL writes them.
    pub(crate) fn name_text(&self, place: Place) -> String {
        Printer::canonical(self).text(|out| out.name_and_past(place))
    }

    /// The field at this position of a class or struct, as DDL declares it.
    pub(crate) fn field_text(&self, scope: Scope, at: usize) -> String {
        let printer = Printer { spells_now: true, ..Printer::canonical(self) };
        printer.text(|out| out.field(scope, at))
    }

    /// An index as DDL declares it, without its suffix.
    pub(crate) fn index_text(&self, class: &ClassDef, at: usize) -> String {
        Printer::canonical(self).text(|out| out.index(class, at, None))
    }

    pub(crate) fn suffixed_index_text(&self, class: &ClassDef, at: usize) -> String {
        let suffix = self.suffix_name(&class.indexes[at]);
        Printer::canonical(self).text(|out| out.index(class, at, suffix))
    }

    pub(crate) fn event_text(&self, class: &ClassDef, event: &EventDef) -> String {
        Printer::canonical(self).text(|out| out.event(class, event))
    }
}

/// A name as DDL refers to it.
pub(crate) fn spelled(name: &str) -> std::borrow::Cow<'_, str> {
    if is_word(name) { name.into() } else { between('`', name).into() }
}

/// Text in quotes, so that it reads back as it is.
pub(crate) fn quoted(text: &str) -> String {
    between('"', text)
}

struct Printer<'d> {
    of: &'d Dictionary,
    /// True if marks are left out.
    is_for_people: bool,
    /// The stored text has a constant in place of the default `now`.
    spells_now: bool,
    /// The things whose first names are left out.
    labels: BTreeMap<Place, String>,
    out: String,
}

impl<'d> Printer<'d> {
    fn canonical(of: &'d Dictionary) -> Self {
        Printer {
            of,
            is_for_people: false,
            spells_now: false,
            labels: BTreeMap::new(),
            out: String::new(),
        }
    }

    fn declared(of: &'d Dictionary) -> Self {
        Printer {
            of,
            is_for_people: true,
            spells_now: true,
            labels: of.labels_by_place(),
            out: String::new(),
        }
    }

    fn text(mut self, print: impl FnOnce(&mut Self)) -> String {
        print(&mut self);
        self.out
    }

    fn schema(&mut self) {
        self.out.extend(["declare database ", &self.of.name, ";\n"]);
        if self.of.past.is_strict {
            self.out.push_str("declare strict_conversion;\n");
        }
        self.all(|_| true);
        self.dropped(Scope::Top, "\ndrop class ", ";\n");
    }

    fn all(&mut self, is_wanted: impl Fn((Kind, usize)) -> bool) {
        let (of, hides) = (self.of, self.is_for_people);
        let enums = of.enums.iter().filter(|one| !(hides && one.is_mark()));
        let structs = of.structs.iter().filter(|one| !(hides && one.is_mark()));
        let classes = of.classes.iter().filter(|one| !(hides && of.is_dropped_class(one)));
        let all = (enums.map(|one| (Kind::Enum, one.id.0 as usize)))
            .chain(structs.map(|one| (Kind::Struct, one.id.0 as usize)))
            .chain(classes.map(|one| (Kind::Class, one.id.0 as usize)));
        all.filter(|one| is_wanted(*one)).for_each(|(kind, at)| self.declaration(kind, at));
    }

    fn declaration(&mut self, kind: Kind, at: usize) {
        self.out.push_str(match kind {
            Kind::Enum => "\nenum ",
            Kind::Struct => "\nstruct ",
            _ if self.of.classes[at].local => "\nlocal class ",
            _ => "\nclass ",
        });
        self.name_and_past((Scope::Top, kind, at));
        self.out.push_str(" {\n");
        match kind {
            Kind::Enum => self.enum_members(at),
            Kind::Struct => self.fields(Scope::Struct(at)),
            _ => self.class_members(&self.of.classes[at]),
        }
        self.out.push_str("};\n");
    }

    fn enum_members(&mut self, declared: usize) {
        let scope = Scope::Enum(declared);
        for (at, (_, number)) in self.of.enums[declared].members.iter().enumerate() {
            self.line(|out| {
                out.name_and_past((scope, Kind::Member, at));
                out.put(format_args!(" = {number},"));
            });
        }
        self.dropped(scope, "    drop member ", ",\n");
    }

    fn class_members(&mut self, class: &'d ClassDef) {
        self.fields(Scope::Class(class.id.0 as usize));
        for (at, index) in class.indexes.iter().enumerate() {
            if !self.hides(class, index.parts[0].path[0])
                || !is_implied(&self.of.index_syntax(index))
            {
                let suffix = self.of.suffix_name(index);
                self.line(|out| out.index(class, at, suffix));
            }
        }
        self.of.rules_of(class.id).for_each(|rule| self.out.extend(["    ", &rule.text(), "\n"]));
        if class.list {
            self.out.push_str("    list;\n");
        }
        let (of, is_for_people) = (self.of, self.is_for_people);
        let put = |event| self.line(|out| out.event(class, event));
        match is_for_people {
            true => of.declared_events(class).for_each(put),
            false => class.events.iter().for_each(put),
        }
    }

    /// True for a hidden field that people need not see, as the text of its rule implies it.
    fn hides(&self, class: &ClassDef, field: FieldId) -> bool {
        let name = &class.fields[field.0 as usize].name;
        self.is_for_people
            && self
                .of
                .rules_of(class.id)
                .any(|rule| rule.field == name && hidden_name(rule.kind) == name)
            && self.of.is_hidden(class, field)
    }

    fn fields(&mut self, scope: Scope) {
        for (at, field) in self.of.fields_of(scope).iter().enumerate() {
            let is_hidden = matches!(scope, Scope::Class(class)
                if self.hides(&self.of.classes[class], FieldId(at as u32)));
            if !(is_hidden || self.is_for_people && self.of.is_dropped_field(scope, at, field)) {
                self.line(|out| out.field(scope, at));
            }
        }
        if !self.is_for_people {
            self.dropped(scope, "    drop field ", ";\n");
        }
    }

    fn field(&mut self, scope: Scope, at: usize) {
        let (of, place) = (self.of, (scope, Kind::Field, at));
        let FieldDef { ty, nullable, default, .. } = &of.fields_of(scope)[at];
        let (item, count) = match ty {
            Type::Array(item, count) => (&**item, Some(count)),
            ty => (ty, None),
        };
        let is_numeric = self.is_for_people
            && matches!(scope, Scope::Class(class)
                if of.is_numeric(&of.classes[class], FieldId(at as u32)));
        let nullable = if *nullable { "nullable " } else { "" };
        let text_type = match scope {
            Scope::Class(class) => of.text_type(ClassId(class as u32), FieldId(at as u32)),
            _ => None,
        };
        let word = text_type.map_or_else(|| item.display(of), |it| it.word().to_owned());
        self.out.extend([nullable, &word, if is_numeric { "<numeric> " } else { " " }]);
        self.name(place);
        if let Some(count) = count {
            self.put(format_args!("[{count}]"));
        }
        self.past(place);
        if self.spells_now && matches!(scope, Scope::Class(_)) && *default == Some(FieldDef::NOW) {
            self.out.push_str(" = now");
        } else if let Some(value) = default {
            let literal = self.literal(ty, value);
            self.out.extend([" = ", &literal]);
        }
        self.out.push(';');
    }

    fn index(&mut self, class: &ClassDef, at: usize, suffix: Option<&str>) {
        self.key(class, &class.indexes[at]);
        self.out.push(' ');
        self.name_and_past((Scope::Class(class.id.0 as usize), Kind::Index, at));
        if let Some(field) = suffix {
            self.out.extend([" then ", &spelled(field)]);
        }
        self.out.push(';');
    }

    fn key(&mut self, class: &ClassDef, index: &IndexDef) {
        let kind = match (self.of.index_form(index), index.kind) {
            (IndexForm::Values, IndexKind::Tree) => "tree<",
            (IndexForm::Values, IndexKind::Hash) => "hash<",
            (IndexForm::Prefix, _) => "prefix<",
            (IndexForm::Spatial, _) => "spatial<",
        };
        self.out.extend([if index.unique { "unique " } else { "" }, kind]);
        for (at, part) in index.parts.iter().enumerate() {
            self.out.push_str(if at > 0 { ", " } else { "" });
            for (depth, name) in self.of.path_names(class, part).enumerate() {
                self.out.extend([if depth > 0 { "." } else { "" }, &spelled(name)]);
            }
            self.out.push_str(if self.of.is_nocase(index, at) { " nocase" } else { "" });
            self.out.push_str(if part.descending { " desc" } else { "" });
        }
        self.out.push('>');
    }

    fn event(&mut self, class: &ClassDef, event: &EventDef) {
        let (field, kind) = match event.kind {
            EventKind::New => ("".into(), "new"),
            EventKind::Update => ("".into(), "update"),
            EventKind::Delete => ("".into(), "delete"),
            EventKind::Field(id) => (spelled(&class.fields[id.0 as usize].name), " update"),
        };
        self.out.extend(["event <", &field, kind, "> ", &event.name, ";"]);
    }

    fn name_and_past(&mut self, place: Place) {
        self.name(place);
        self.past(place);
    }

    fn name(&mut self, place: Place) {
        let (of, name) = (self.of, self.of.name_of(place));
        // A thing that has its first name obeys the rules for names.
        let needs_backticks = !of.past.was(place).is_empty()
            && (!is_word(name)
                || name.len() > MAX_NAME_BYTES
                || of.is_lookalike(place)
                || match place {
                    (Scope::Top, Kind::Class, _) => is_reserved(name) || of.has_type_named(name),
                    (Scope::Class(at), Kind::Field, _) => {
                        of.classes[at].index(name).is_some()
                            || self.is_for_people && of.fields_of(place.0)[place.2].is_placeholder()
                    }
                    (Scope::Class(at), ..) => of.classes[at].field(name).is_some(),
                    _ => false,
                });
        match needs_backticks {
            true => self.out.push_str(&between('`', name)),
            false => self.out.push_str(name),
        }
    }

    fn past(&mut self, place: Place) {
        let was = self.of.past.was(place);
        if was.is_empty() || self.of.is_lookalike(place) {
            return;
        }
        if self.labels.get(&place) != Some(self.of.name_of(place)) {
            was.iter().for_each(|name| self.out.extend([" was ", name]));
        }
    }

    fn dropped(&mut self, scope: Scope, start: &str, end: &str) {
        for names in self.of.past.dropped(scope) {
            self.out.extend([start, &names.join(" was "), end]);
        }
    }

    fn line(&mut self, print: impl FnOnce(&mut Self)) {
        self.out.push_str("    ");
        print(self);
        self.out.push('\n');
    }

    fn put(&mut self, text: std::fmt::Arguments<'_>) {
        self.out.write_fmt(text).expect("a string takes all that is written");
    }

    fn literal(&self, ty: &Type, value: &Value) -> String {
        match value {
            Value::Boolean(value) => value.to_string(),
            Value::Signed(number) | Value::DateTime(number) => number.to_string(),
            Value::Unsigned(number) | Value::Time(number) => number.to_string(),
            Value::Date(days) => days.to_string(),
            Value::Float(number) => format!("{number:?}"),
            Value::Double(number) => format!("{number:?}"),
            Value::Text(text) => quoted(text),
            Value::Bytes(bytes) => quoted(&String::from_utf8_lossy(bytes)),
            Value::Enum(number) => match ty {
                Type::Enum(id) => {
                    let name = self.of.enums[id.0 as usize].member(*number);
                    name.expect("defaults are checked").to_owned()
                }
                _ => unreachable!("only enum fields have enum members as default"),
            },
            Value::Null | Value::Struct(_) | Value::List(_) | Value::Ref(_) => {
                unreachable!("DDL has no such default: {value:?}")
            }
        }
    }
}

fn between(quote: char, text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push(quote);
    for char in text.chars() {
        match char {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0' => out.push_str("\\0"),
            _ if char == quote || char == '\\' => out.extend(['\\', char]),
            _ => out.push(char),
        }
    }
    out.push(quote);
    out
}
