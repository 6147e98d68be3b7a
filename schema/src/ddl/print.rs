//! A dictionary back to DDL, in one canonical form: nodes compare it to know that they agree.

use std::fmt::Write as _;

use crate::past::{Kind, Place, Scope};
use crate::words::free_name;
use crate::{
    ClassDef, Dictionary, EventDef, EventKind, FieldDef, IndexDef, IndexKind, IndexPart, Type,
    Value,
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
            put_members(&mut out, self.fields_text(scope, &declared.fields, before).into_iter());
            put_members(&mut out, dropped_fields(dropped(scope)));
            out.push_str("};\n");
        }
        for (at, class) in in_order(self.classes(), older.classes(), |class| &class.name) {
            let local = if class.local { "local " } else { "" };
            let name = self.name_text((Scope::Top, Kind::Class, at), &class.name);
            put(&mut out, format_args!("\n{local}class {name} {{\n"));
            let before = older.class_by_name(&class.name).map_or(&[][..], |before| &before.fields);
            let scope = Scope::Class(at);
            put_members(&mut out, self.fields_text(scope, &class.fields, before).into_iter());
            put_members(&mut out, dropped_fields(dropped(scope)));
            put_members(&mut out, class.indexes.iter().map(|index| self.index_text(index)));
            if class.list {
                out.push_str("    list;\n");
            }
            put_members(&mut out, class.events.iter().map(|event| event_text(class, event)));
            out.push_str("};\n");
        }
        for names in dropped(Scope::Top) {
            put(&mut out, format_args!("\ndrop class {};\n", joined(names)));
        }
        out
    }

    /// The fields of a class or struct, in the order of those `before`. A placeholder takes the
    /// place of each dropped field.
    fn fields_text(&self, scope: Scope, fields: &[FieldDef], before: &[FieldDef]) -> Vec<String> {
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
        lines.into_iter().map(|(_, line)| line).collect()
    }

    /// A name and those before it, as DDL writes them.
    pub(crate) fn name_text(&self, place: Place, name: &str) -> String {
        with_past(name, self.past.was(place))
    }

    /// A field as DDL declares it: the one at this place of a class or struct.
    pub(crate) fn field_text(&self, scope: Scope, at: usize, field: &FieldDef) -> String {
        self.field_text_with(field, self.past.was((scope, Kind::Field, at)))
    }

    /// A field without former names.
    pub(crate) fn plain_field_text(&self, field: &FieldDef) -> String {
        self.field_text_with(field, &[])
    }

    fn field_text_with(&self, field: &FieldDef, was: &[String]) -> String {
        let (ty, count) = match &field.ty {
            Type::Array(item, count) => (item.display(self), format!("[{count}]")),
            ty => (ty.display(self), String::new()),
        };
        let nullable = if field.nullable { "nullable " } else { "" };
        let default = field.default.as_ref().map(|value| self.literal(&field.ty, value));
        let default = default.map(|literal| format!(" = {literal}")).unwrap_or_default();
        let name = with_past(&format!("{}{count}", field.name), was);
        format!("{nullable}{ty} {name}{default};")
    }

    /// An index as DDL declares it.
    pub(crate) fn index_text(&self, index: &IndexDef) -> String {
        let class = &self.classes[index.class.0 as usize];
        let unique = if index.unique { "unique " } else { "" };
        let kind = match index.kind {
            IndexKind::Tree => "tree",
            IndexKind::Hash => "hash",
        };
        let parts: Vec<String> =
            index.parts.iter().map(|part| self.part_text(class, part)).collect();
        let at = class.indexes.iter().position(|other| other.id == index.id);
        let place = at.map(|at| (Scope::Class(class.id.0 as usize), Kind::Index, at));
        let name = place.map_or(index.name.clone(), |place| self.name_text(place, &index.name));
        format!("{unique}{kind}<{}> {name};", parts.join(", "))
    }

    /// An index part as DDL writes it, such as `position.lat desc`.
    fn part_text(&self, class: &ClassDef, part: &IndexPart) -> String {
        let order = if part.descending { " desc" } else { "" };
        format!("{}{order}", self.path_text(class, part))
    }

    /// The path of an index part, such as `position.lat`.
    pub(crate) fn path_text(&self, class: &ClassDef, part: &IndexPart) -> String {
        let mut fields = &class.fields;
        let mut names = Vec::with_capacity(part.path.len());
        for id in &part.path {
            let field = &fields[id.0 as usize];
            names.push(field.name.as_str());
            if let Type::Struct(id) = &field.ty {
                fields = &self.structs[id.0 as usize].fields;
            }
        }
        names.join(".")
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
    let kind = match event.kind {
        EventKind::New => "new".to_owned(),
        EventKind::Update => "update".to_owned(),
        EventKind::Delete => "delete".to_owned(),
        EventKind::Field(id) => format!("{} update", class.fields[id.0 as usize].name),
    };
    format!("event <{kind}> {};", event.name)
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

fn with_past(name: &str, was: &[String]) -> String {
    let was: String = was.iter().map(|was| format!(" was {was}")).collect();
    format!("{name}{was}")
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
    let place = |one: &(usize, &T)| older.iter().position(|before| name(before) == name(one.1));
    declared.sort_by_cached_key(|one| place(one).unwrap_or(usize::MAX));
    declared.into_iter()
}

fn put_members(out: &mut String, members: impl Iterator<Item = String>) {
    members.for_each(|member| put(out, format_args!("    {member}\n")));
}

fn put(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a string takes all that is written");
}
