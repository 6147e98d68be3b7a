//! Getters and setters, for each field and for each member and item inside it.

use quorate_schema::{ClassDef, FieldId, Type};

use super::{Writer, raw, with_arena};
use crate::literals;
use crate::places::Place;
use crate::typed::{self, Load};

/// Each level of structs in vectors multiplies the functions, so a short text could fill memory.
const HEADER_BYTES_MAX: usize = 64 << 20;

/// A field, or something inside one.
struct Part<'a> {
    class: &'a ClassDef,
    in_place: &'a str,
    ty: &'a Type,
    /// As in the names of functions: `stops_at_name`.
    name: String,
    /// As the library takes it: `stops[].name`.
    path: String,
    fields: Vec<FieldId>,
    /// How many lists are around it.
    depth: usize,
    accepts_null: bool,
    /// It or a struct around it accepts null.
    may_be_null: bool,
}

impl Part<'_> {
    fn function(&self, verb: &str) -> String {
        format!("{}_{verb}{}", self.class.name, self.name)
    }

    /// A body's first line, and the arguments that name this part to the library.
    fn address(&self) -> (String, String) {
        let start = format!("{}, {}", raw("record"), literals::string(&self.path));
        let all: Vec<_> = (1..=self.depth).map(|level| format!("i{level}")).collect();
        match self.depth {
            0 => (String::new(), format!("{start}, NULL, 0")),
            depth => (
                format!("size_t at[] = {{{}}};\n", all.join(", ")),
                format!("{start}, at, {depth}"),
            ),
        }
    }
}

impl<'d> Writer<'d> {
    pub(super) fn fields(&mut self, class: &'d ClassDef) {
        let in_place = &typed::in_place(self.dictionary, class, &raw("record"));
        for (id, field) in self.dictionary.shown_fields(class) {
            self.place = Place::Member(&class.name, &field.name);
            put!(self.header, "\n// {} {}", field.ty.display(self.dictionary), field.name);
            let part = Part {
                class,
                in_place,
                ty: &field.ty,
                name: field.name.clone(),
                path: field.name.clone(),
                fields: vec![id],
                depth: 0,
                accepts_null: field.accepts_null(),
                may_be_null: field.accepts_null(),
            };
            self.part(&part);
            if typed::is_counter(class, id) {
                let name = literals::string(&field.name);
                let body = format!("return quorate_add({}, {name}, delta);", raw("record"));
                let parameters = self.parameters(&part) + ", int64_t delta";
                self.function(&part.function("add_"), &parameters, &body);
            }
        }
    }

    fn part(&mut self, part: &Part<'_>) {
        if self.header.len() > HEADER_BYTES_MAX {
            let why = "needs a header of more than 64 MiB. Use quorate.h instead, which accesses \
                       fields by name";
            return self.names.refuse(Place::Database, why);
        }
        self.getters(part);
        if *part.ty != Type::Autoid {
            self.setters(part);
        }
        match part.ty {
            Type::Struct(id) => {
                for (id, member) in (0..).zip(typed::members(self.dictionary, *id)) {
                    self.part(&Part {
                        ty: &member.ty,
                        name: format!("{}_{}", part.name, member.name),
                        path: format!("{}.{}", part.path, member.name),
                        fields: [&part.fields[..], &[FieldId(id)]].concat(),
                        accepts_null: member.accepts_null(),
                        may_be_null: part.may_be_null || member.accepts_null(),
                        ..*part
                    });
                }
            }
            Type::Vector(item) | Type::Array(item, _) => self.part(&Part {
                ty: item,
                name: format!("{}_at", part.name),
                path: format!("{}[]", part.path),
                fields: Vec::new(),
                depth: part.depth + 1,
                accepts_null: matches!(**item, Type::Ref(_)),
                may_be_null: matches!(**item, Type::Ref(_)),
                ..*part
            }),
            _ => {}
        }
    }

    fn parameters(&self, part: &Part<'_>) -> String {
        let positions: String =
            (1..=part.depth).map(|level| format!(", size_t i{level}")).collect();
        format!("const {} *record{positions}", self.prefixed(&part.class.name))
    }

    fn getters(&mut self, part: &Part<'_>) {
        let (parameters, (start, address)) = (self.parameters(part), part.address());
        let (kind, size, member) = content(part.ty);
        let (ty, verb) = match kind {
            "LIST" => ("size_t".to_owned(), "count_"),
            _ => (self.ty(part.ty), ""),
        };
        let cast = |value: &str| match kind {
            "TEXT" => format!("quorate_typed_str({value})"),
            "BYTES" => format!("quorate_typed_blob({value})"),
            "DOUBLE" if size == 4 && value.ends_with(member) => {
                format!("quorate_typed_narrow({value})")
            }
            "REF" | "LIST" => value.to_owned(),
            _ => format!("({ty}){value}"),
        };
        let arguments = format!("{address}, QUORATE_{kind}, {size}, {}", part.may_be_null);
        let read = format!("quorate_typed_read({arguments})");
        // Only the library can make a handle, and knows each form of a reference to nothing.
        let load = (part.depth == 0 && kind != "REF").then(|| {
            Load::of((self.dictionary, part.class), &part.fields, part.ty, "&record->raw")
        });
        let body = |quick: Option<String>, slow: String| match quick {
            Some(quick) => format!("if ({})\n    return {quick};\nreturn {slow};", part.in_place),
            None => format!("{start}return {slow};"),
        };
        if part.may_be_null {
            let quick = load.as_ref().map(|load| load.is_null.clone());
            let body = body(quick, format!("{read}.kind == QUORATE_NULL"));
            self.inline("bool", &(part.function("") + "_is_null"), &parameters, &body);
        }
        if kind == "STRUCT" {
            return;
        }
        let quick = load.and_then(|load| load.value).map(|value| cast(&value));
        self.inline(&ty, &part.function(verb), &parameters, &body(quick, cast(&(read + member))));
        let checked = format!(
            "{start}quorate_value got;\nif (!value) return quorate_typed_no_pointer();\n\
             int result = quorate_typed_get({arguments}, &got);\n*value = {};\nreturn result;",
            cast(&format!("got{member}"))
        );
        let name = part.function(&format!("get_{verb}"));
        self.function(&name, &format!("{parameters}, {ty} *value"), &checked);
    }

    fn setters(&mut self, part: &Part<'_>) {
        let (parameters, (start, address)) = (self.parameters(part), part.address());
        let mut write = |verb: &str, more: &str, ty: &Type, call: String| {
            let value = self.encoded(ty, "value");
            let body = match ty {
                Type::Struct(_) | Type::Vector(_) | Type::Array(..) => with_arena(&value, &call),
                _ => format!("quorate_value made = {value};\nreturn {call};"),
            };
            let parameters = format!("{parameters}{more}, {} value", self.ty(ty));
            self.function(&part.function(verb), &parameters, &format!("{start}{body}"));
        };
        write("set_", "", part.ty, format!("quorate_set_at({address}, made)"));
        if let Type::Vector(item) = part.ty {
            write("append_", "", item, format!("quorate_splice({address}, SIZE_MAX, 0, &made, 1)"));
            let call = format!("quorate_splice({address}, position, 0, &made, 1)");
            write("insert_", ", size_t position", item, call);
            let body = format!("{start}return quorate_splice({address}, position, 1, NULL, 0);");
            self.function(
                &part.function("erase_"),
                &format!("{parameters}, size_t position"),
                &body,
            );
        }
        if part.accepts_null {
            let body = format!("{start}return quorate_set_at({address}, quorate_null());");
            self.function(&(part.function("set_") + "_null"), &parameters, &body);
        }
    }
}

/// The kind of a type's `quorate_value`, the size of a number, and the member that a getter gives.
fn content(ty: &Type) -> (&'static str, u8, &'static str) {
    match (ty, typed::number(ty)) {
        (_, Some((_, kind @ "SIGNED", size))) => (kind, size, ".as.i"),
        (_, Some((_, kind @ "DOUBLE", size))) => (kind, size, ".as.d"),
        (_, Some((_, kind, size))) => (kind, size, ".as.u"),
        (Type::Char(_) | Type::String, _) => ("TEXT", 0, ""),
        (Type::Binary(_) | Type::Blob, _) => ("BYTES", 0, ""),
        (Type::Ref(_), _) => ("REF", 0, ".as.handle"),
        (Type::Struct(_), _) => ("STRUCT", 0, ""),
        _ => ("LIST", 0, ".size"),
    }
}
