//! The functions of the fields of classes and structs.

use quorate_schema::{ClassDef, FieldDef, FieldId, Offsets, Type};

use super::Writer;
use crate::literals;
use crate::places::Place;

const WHOLE: &str = "QUORATE_MCO_WHOLE";

/// The words that the functions of one field share.
struct Field<'d> {
    def: &'d FieldDef,
    /// `Class_field`
    stem: String,
    /// The parameters that name the field, and one value of it.
    owner: String,
    one: String,
    /// The same as arguments for the runtime.
    field: String,
    item: String,
    is_list: bool,
    /// See [`Writer::form`].
    ty: String,
}

impl<'d> Writer<'d> {
    pub(super) fn fields(&mut self, owner: &'d str, all: &'d [FieldDef], class: Option<&ClassDef>) {
        for (position, def) in (0..).zip(all).filter(|(_, def)| def.ty != Type::Autoid) {
            if class.is_some_and(|class| self.stored.is_hidden(class, FieldId(position))) {
                continue;
            }
            self.place = Place::Member(owner, &def.name);
            let (item, is_list) = match &def.ty {
                Type::Vector(item) | Type::Array(item, _) => (&**item, true),
                other => (other, false),
            };
            let stem = format!("{owner}_{}", def.name);
            let Some((form, ty)) = self.form(item) else {
                put!(self.header, "// {stem} has no functions: eXtremeDB lacks its type.");
                continue;
            };
            let width = if form == '{' { "0".into() } else { format!("sizeof({ty})") };
            let (name, is_member) = (literals::string(&def.name), u8::from(class.is_none()));
            let constant = format!("{{{name}, {position}, '{form}', {width}, {is_member}}}");
            put!(self.source, "static const quorate_mco_field quorate_f_{stem} = {constant};\n");
            let (owner, field) = (format!("{owner} *o"), format!("o, &quorate_f_{stem}"));
            let one = if is_list { format!("{owner}, uint2 at") } else { owner.clone() };
            let item = format!("{field}, {}", if is_list { "at" } else { WHOLE });
            let field = Field { def, stem, owner, one, field, item, is_list, ty };
            let in_place =
                class.and_then(|class| self.in_place(class, position)).unwrap_or_default();
            match form {
                '{' => self.structure(&field),
                'b' | 'c' | 's' => self.text(&field, form, &in_place),
                _ => self.number(&field, &in_place),
            }
            self.extent(&field, form);
        }
    }

    /// The lines of a getter that read the record itself. Null is stored as 0, or as empty.
    fn in_place(&self, class: &ClassDef, position: u32) -> Option<String> {
        let offsets = Offsets::of(self.stored, self.stored.class(class.id)?, &[FieldId(position)]);
        let text = |pad: u32| {
            let header = self.stored.layout(class.id).header_bytes();
            let place =
                format!("{header}, {}, {}", offsets.end?, u8::from(offsets.start.is_none()));
            Some(format!("quorate_mco_text(o->inside.bytes, {place}, {pad}, v, room)"))
        };
        let (given, copy) = match class.fields[position as usize].ty {
            Type::Signed(_) | Type::Unsigned(_) | Type::Float | Type::Double => {
                ("v", format!("memcpy(v, o->inside.bytes + {}, sizeof *v)", offsets.fixed?))
            }
            Type::Char(size) => ("v", text(size)?),
            Type::String => ("v && n", format!("*n = {}", text(0)?)),
            _ => return None,
        };
        let condition = format!("{given} && QUORATE_MCO_IN_PLACE(o)");
        Some(format!("if ({condition}) {{\n    {copy};\n    return MCO_S_OK;\n}}\n"))
    }

    fn number(&mut self, Field { stem, one, item, is_list, ty, .. }: &Field<'_>, in_place: &str) {
        let get = format!("{stem}_{}", if *is_list { "at" } else { "get" });
        let lines = format!("{in_place}return quorate_mco_get({item}, 1, v);");
        self.define(get, &format!("const {one}, {ty} *v"), &lines);
        self.forward(
            format!("{stem}_put"),
            &format!("{one}, {ty} v"),
            &format!("put({item}, 1, &v)"),
        );
        if *is_list {
            for (verb, reads, writes) in [("get", "const ", ""), ("put", "", "const ")] {
                let parameters = format!("{reads}{one}, uint2 n, {writes}{ty} *v");
                self.forward(
                    format!("{stem}_{verb}_range"),
                    &parameters,
                    &format!("{verb}({item}, n, v)"),
                );
            }
        }
    }

    fn text(
        &mut self,
        Field { stem, one, item, is_list, ty, .. }: &Field<'_>,
        form: char,
        in_place: &str,
    ) {
        let (get, size) = if *is_list { ("at", "at_len") } else { ("get", "size") };
        let (unit, is_blob) = (if form == 'b' { "void" } else { "char" }, ty == "uint4");
        let (parameters, arguments) = match form {
            'c' => ("char *v, uint2 room".into(), "0, v, room, NULL"),
            _ if is_blob => {
                ("uint4 from, void *v, uint4 room, uint4 *n".into(), "from, v, room, n")
            }
            _ => (format!("{unit} *v, uint2 room, uint2 *n"), "0, v, room, n"),
        };
        let lines = format!("{in_place}return quorate_mco_read({item}, {arguments});");
        self.define(format!("{stem}_{get}"), &format!("const {one}, {parameters}"), &lines);
        let mut add = |verb: &str, parameters: String, call: String| {
            self.forward(format!("{stem}_{verb}"), &parameters, &call)
        };
        add(size, format!("const {one}, {ty} *n"), format!("size({item}, n, sizeof *n)"));
        let parameters = format!("{one}, const {unit} *v, {ty} n");
        add("put", parameters.clone(), format!("write({item}, v, n, MCO_NO)"));
        if is_blob {
            add("append", parameters, format!("write({item}, v, n, MCO_YES)"));
        }
    }

    fn structure(&mut self, Field { def, stem, one, item, is_list, ty, .. }: &Field<'_>) {
        let verbs = [("read_handle", "write_handle"), ("at", "put")];
        for (read, write) in &verbs[..1 + usize::from(*is_list)] {
            for (verb, reads, writes) in [(read, "const ", "MCO_NO"), (write, "", "MCO_YES")] {
                let call = format!("enter({item}, {writes}, v)");
                self.forward(format!("{stem}_{verb}"), &format!("{reads}{one}, {ty} *v"), &call);
            }
        }
        if let Some(oid) = self.oid().filter(|oid| def.ty == Type::Struct(oid.id)) {
            self.oid_field(oid, stem, one);
        }
    }

    /// The functions for the length of a list, and for the absence of a value.
    fn extent(
        &mut self,
        Field { def, stem, owner, one, field, item, is_list, .. }: &Field<'_>,
        form: char,
    ) {
        let mut add = |verb: &str, parameters: String, call: String| {
            self.forward(format!("{stem}_{verb}"), &parameters, &call)
        };
        if *is_list {
            add(
                "size",
                format!("const {owner}, uint2 *n"),
                format!("size({field}, {WHOLE}, n, 2)"),
            );
        }
        if matches!(def.ty, Type::Vector(_)) {
            add("alloc", format!("{owner}, uint2 n"), format!("alloc({field}, n)"));
        }
        if *is_list || def.nullable && form == '{' {
            add("erase", one.clone(), format!("mark({item}, MCO_NO)"));
        }
        if def.nullable {
            add("indicator_get", format!("const {owner}, uint1 *v"), format!("has({field}, v)"));
            add("indicator_put", format!("{owner}, uint1 v"), format!("mark({field}, {WHOLE}, v)"));
        }
    }
}
