//! A dictionary back to DDL, in one canonical form: nodes compare it to know that they agree.
//!
//! A schema change prints all classes several times, so their lines are appended in place.

use std::fmt::Write as _;

use crate::change::past::{Kind, Place, Scope};
use crate::change::words::free_name;
use crate::dictionary::{position_by, starts_with};
use crate::{
    ClassDef, Dictionary, EventDef, EventKind, FieldDef, IndexDef, IndexKind, IndexPart,
    MAX_DDL_BYTES, Type, Value,
};

/// Behind the name of a field that is dropped stands this: a field that says nothing keeps its
/// place.
pub(crate) const GONE: &str = "__gone";

impl Dictionary {
    /// The dictionary as DDL. Equal dictionaries give equal text, and parsing the text gives the
    /// dictionary again. The text describes the data, so it leaves out `clustered`
    /// ([`Dictionary::clustered_by`]).
    pub fn to_ddl(&self) -> String {
        self.declarations(self, true)
    }

    /// The same declarations with the numbers of an older dictionary: its classes, enums and
    /// structs come first, in its order, and so do the fields of each. The numbers that a running
    /// program remembers (a class in a handle, the position of a field) then keep their meaning.
    ///
    /// An empty `local` class takes the place of each class that is gone, and a field that says
    /// nothing that of each field that is dropped. None if a name is used for something else, or
    /// the text is too long.
    pub fn numbered_like(&self, older: &Dictionary) -> Option<Dictionary> {
        if self.past.is_empty() && self.only_appends_to(older) {
            return (self.to_ddl().len() <= MAX_DDL_BYTES).then(|| self.clone());
        }
        let gone = older.classes().iter().filter(|old| self.class_by_name(&old.name).is_none());
        let stored = self.as_stored();
        let mut text = stored.to_ddl();
        for class in gone {
            put(&mut text, format_args!("\nlocal class {} {{ unsigned<1> gone; }};\n", class.name));
        }
        let mut with_all = Dictionary::parse(&text).ok()?;
        with_all.past.dropped.clone_from(&self.past.dropped);
        let mut numbered = Dictionary::parse(&with_all.declarations(older, false)).ok()?;
        for (scope, dropped) in &self.past.dropped {
            let scope = numbered.same_scope(self, *scope)?;
            numbered.past.dropped.insert(scope, dropped.clone());
        }
        numbered.cluster_by_names_in(&stored);
        Some(numbered)
    }

    /// True if each class, enum, struct and field of `older` has the same name and number here.
    pub(crate) fn only_appends_to(&self, older: &Dictionary) -> bool {
        let fields = |own: &[FieldDef], old: &[FieldDef]| {
            starts_with(own, old, |own, old| own.name == old.name)
        };
        starts_with(&self.enums, &older.enums, |own, old| own.name == old.name)
            && starts_with(&self.structs, &older.structs, |own, old| {
                own.name == old.name && fields(&own.fields, &old.fields)
            })
            && starts_with(&self.classes, &older.classes, |own, old| {
                own.name == old.name && fields(&own.fields, &old.fields)
            })
    }

    /// True for the class that has the place of one that is gone.
    pub(crate) fn is_placeholder(class: &ClassDef) -> bool {
        class.local && class.indexes.is_empty() && matches!(&*class.fields, [f] if f.name == "gone")
    }

    /// All declarations, in the order of `older`.
    fn declarations(&self, older: &Dictionary, with_drops: bool) -> String {
        let dropped = |scope| if with_drops { self.past.dropped(scope) } else { &[] };
        let mut out = format!("declare database {};\n", self.name());
        for (at, declared) in in_order(self.enums(), older.enums(), |declared| &declared.name) {
            let name = self.name_text((Scope::Top, Kind::Enum, at), &declared.name);
            put(&mut out, format_args!("\nenum {name} {{\n"));
            let scope = Scope::Enum(at);
            for (at, (name, number)) in declared.members.iter().enumerate() {
                let name = self.name_text((scope, Kind::Member, at), name);
                put(&mut out, format_args!("    {name} = {number},\n"));
            }
            let dropped = dropped(scope).iter();
            put_members(&mut out, dropped.map(|names| format!("drop member {},", joined(names))));
            out.push_str("};\n");
        }
        for (at, declared) in in_order(self.structs(), older.structs(), |declared| &declared.name) {
            let name = self.name_text((Scope::Top, Kind::Struct, at), &declared.name);
            put(&mut out, format_args!("\nstruct {name} {{\n"));
            let before = older.structs().iter().find(|before| before.name == declared.name);
            let before = before.map_or(&[][..], |before| &before.fields);
            let scope = Scope::Struct(at);
            self.put_fields(&mut out, scope, &declared.fields, before);
            put_members(&mut out, dropped_fields(dropped(scope)));
            out.push_str("};\n");
        }
        for (at, class) in in_order(self.classes(), older.classes(), |class| &class.name) {
            out.extend([if class.local { "\nlocal class " } else { "\nclass " }, &class.name]);
            put_past(&mut out, self.past.was((Scope::Top, Kind::Class, at)));
            out.push_str(" {\n");
            let before = older.namesake(class).map_or(&[][..], |before| &before.fields);
            let scope = Scope::Class(at);
            self.put_fields(&mut out, scope, &class.fields, before);
            put_members(&mut out, dropped_fields(dropped(scope)));
            for index in &class.indexes {
                put_member(&mut out, |out| self.put_index(out, index));
            }
            if class.list {
                out.push_str("    list;\n");
            }
            for event in &class.events {
                put_member(&mut out, |out| put_event(out, class, event));
            }
            out.push_str("};\n");
        }
        for names in dropped(Scope::Top) {
            put(&mut out, format_args!("\ndrop class {};\n", joined(names)));
        }
        out
    }

    /// The fields of a class or struct, in the order of those `before`. A placeholder takes the
    /// place of each dropped field.
    fn put_fields(&self, out: &mut String, scope: Scope, fields: &[FieldDef], before: &[FieldDef]) {
        if starts_with(fields, before, |field, old| field.name == old.name) {
            for (at, field) in fields.iter().enumerate() {
                let was = self.past.was((scope, Kind::Field, at));
                put_member(out, |out| self.put_field(out, field, was));
            }
            return;
        }
        let place = |name: &str| before.iter().position(|field| field.name == name);
        let text = |(at, field): (usize, &FieldDef)| {
            (place(&field.name).unwrap_or(usize::MAX), self.field_text(scope, at, field))
        };
        let mut lines: Vec<(usize, String)> = fields.iter().enumerate().map(text).collect();
        let is_named = |name: &str| fields.iter().chain(before).any(|field| field.name == name);
        for (at, field) in before.iter().enumerate() {
            if self.past.drops(scope, &field.name) && !fields.iter().any(|f| f.name == field.name) {
                let name = free_name(&format!("{}{GONE}", field.name), is_named);
                lines.push((at, format!("nullable boolean {name};")));
            }
        }
        lines.sort_by_key(|(place, _)| *place);
        put_members(out, lines.into_iter().map(|(_, line)| line));
    }

    /// A name and those before it, as DDL writes them.
    pub(crate) fn name_text(&self, place: Place, name: &str) -> String {
        let mut out = name.to_owned();
        put_past(&mut out, self.past.was(place));
        out
    }

    /// A field as DDL declares it: the one at this place of a class or struct.
    pub(crate) fn field_text(&self, scope: Scope, at: usize, field: &FieldDef) -> String {
        text(|out| self.put_field(out, field, self.past.was((scope, Kind::Field, at))))
    }

    /// A field without former names.
    pub(crate) fn plain_field_text(&self, field: &FieldDef) -> String {
        text(|out| self.put_field(out, field, &[]))
    }

    fn put_field(&self, out: &mut String, field: &FieldDef, was: &[String]) {
        let (ty, count) = match &field.ty {
            Type::Array(item, count) => (&**item, Some(count)),
            ty => (ty, None),
        };
        let nullable = if field.nullable { "nullable " } else { "" };
        out.extend([nullable, &ty.display(self), " ", &field.name]);
        if let Some(count) = count {
            put(out, format_args!("[{count}]"));
        }
        put_past(out, was);
        if let Some(value) = &field.default {
            out.extend([" = ", &self.literal(&field.ty, value)]);
        }
        out.push(';');
    }

    /// An index as DDL declares it.
    pub(crate) fn index_text(&self, index: &IndexDef) -> String {
        text(|out| self.put_index(out, index))
    }

    fn put_index(&self, out: &mut String, index: &IndexDef) {
        let class = &self.classes[index.class.0 as usize];
        let kind = match index.kind {
            IndexKind::Tree => "tree<",
            IndexKind::Hash => "hash<",
        };
        out.extend([if index.unique { "unique " } else { "" }, kind]);
        for (at, part) in index.parts.iter().enumerate() {
            out.push_str(if at > 0 { ", " } else { "" });
            self.put_path(out, class, part);
            out.push_str(if part.descending { " desc" } else { "" });
        }
        out.extend(["> ", &index.name]);
        if let Some(at) = class.indexes.iter().position(|other| other.id == index.id) {
            put_past(out, self.past.was((Scope::Class(class.id.0 as usize), Kind::Index, at)));
        }
        out.push(';');
    }

    /// The path of an index part, such as `position.lat`.
    pub(crate) fn path_text(&self, class: &ClassDef, part: &IndexPart) -> String {
        text(|out| self.put_path(out, class, part))
    }

    fn put_path(&self, out: &mut String, class: &ClassDef, part: &IndexPart) {
        let mut fields = &class.fields;
        for (at, id) in part.path.iter().enumerate() {
            let field = &fields[id.0 as usize];
            out.extend([if at > 0 { "." } else { "" }, &field.name]);
            if let Type::Struct(id) = &field.ty {
                fields = &self.structs[id.0 as usize].fields;
            }
        }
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
                    let name = self.enums[id.0 as usize].member(*number);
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

/// An event as DDL declares it.
pub(crate) fn event_text(class: &ClassDef, event: &EventDef) -> String {
    text(|out| put_event(out, class, event))
}

fn put_event(out: &mut String, class: &ClassDef, event: &EventDef) {
    let (field, kind) = match event.kind {
        EventKind::New => ("", "new"),
        EventKind::Update => ("", "update"),
        EventKind::Delete => ("", "delete"),
        EventKind::Field(id) => (&*class.fields[id.0 as usize].name, " update"),
    };
    out.extend(["event <", field, kind, "> ", &event.name, ";"]);
}

/// Text in quotes, so that it reads back as it is.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for char in text.chars() {
        match char {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0' => out.push_str("\\0"),
            '"' | '\\' => out.extend(['\\', char]),
            char => out.push(char),
        }
    }
    out.push('"');
    out
}

fn put_past(out: &mut String, was: &[String]) {
    was.iter().for_each(|name| out.extend([" was ", name]));
}

fn dropped_fields(dropped: &[Vec<String>]) -> impl Iterator<Item = String> {
    dropped.iter().map(|names| format!("drop field {};", joined(names)))
}

/// All names of one thing, as DDL writes them.
fn joined(names: &[String]) -> String {
    names.join(" was ")
}

/// The declarations, with their places, in the order of the older ones; then those that are new.
fn in_order<'d, T>(
    declared: &'d [T],
    older: &[T],
    name: impl Fn(&T) -> &String,
) -> impl Iterator<Item = (usize, &'d T)> {
    let mut declared: Vec<(usize, &T)> = declared.iter().enumerate().collect();
    let place = |(at, one): &(usize, &T)| position_by(older, *at, |old| name(old) == name(one));
    declared.sort_by_cached_key(|one| place(one).unwrap_or(usize::MAX));
    declared.into_iter()
}

fn put_members(out: &mut String, members: impl Iterator<Item = String>) {
    members.for_each(|member| put_member(out, |out| out.push_str(&member)));
}

fn put_member(out: &mut String, put: impl FnOnce(&mut String)) {
    out.push_str("    ");
    put(out);
    out.push('\n');
}

fn text(put: impl FnOnce(&mut String)) -> String {
    let mut out = String::new();
    put(&mut out);
    out
}

fn put(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a string takes all that is written");
}
