//! The C types of values, and the code that makes `quorate_value`s of them.

use quorate_schema::{EnumDef, FieldDef, Type, Value};

use super::Writer;
use crate::places::Place;
use crate::{literals, typed};

impl<'d> Writer<'d> {
    /// The type is an integer, because a newer schema may have more members.
    pub(super) fn enumeration(&mut self, declared: &'d EnumDef) {
        self.place = Place::Type(&declared.name);
        put!(self.header, "\ntypedef int32_t {};\nenum {{", self.name(&declared.name));
        for (member, number) in &declared.members {
            self.place = Place::Member(&declared.name, member);
            put!(
                self.header,
                "    {} = {number},",
                self.name(&format!("{}_{member}", declared.name))
            );
        }
        put!(self.header, "}};");
    }

    pub(super) fn ty(&self, ty: &Type) -> String {
        match ty {
            Type::Enum(_) | Type::Struct(_) | Type::Vector(_) | Type::Array(..) => {
                self.prefixed(&self.word(ty))
            }
            _ => typed::number(ty).map_or_else(|| format!("quorate_{}", self.word(ty)), |it| it.0),
        }
    }

    /// A type as a part of a name.
    fn word(&self, ty: &Type) -> String {
        match ty {
            Type::Enum(_) | Type::Struct(_) => ty.display(self.dictionary),
            Type::Vector(item) | Type::Array(item, _) => self.word(item) + "_list",
            Type::Char(_) | Type::String => "str".to_owned(),
            Type::Binary(_) | Type::Blob => "blob".to_owned(),
            _ => typed::number(ty).map_or("handle".to_owned(), |it| it.0.replace("_t", "")),
        }
    }

    /// The `quorate_value` of the variable `from`. Lists and structs need an `arena`.
    pub(super) fn encoded(&self, ty: &Type, from: &str) -> String {
        match (ty, typed::number(ty)) {
            (Type::Float, _) => format!("quorate_double(quorate_typed_widen({from}))"),
            (_, Some((_, kind, _))) => format!("quorate_{}({from})", kind.to_lowercase()),
            (Type::Char(_) | Type::String, _) => format!("quorate_text({from}.data, {from}.size)"),
            (Type::Binary(_) | Type::Blob, _) => format!("quorate_bytes({from}.data, {from}.size)"),
            (Type::Ref(_), _) => format!("quorate_ref({from})"),
            _ => format!("quorate_encode_{}(arena, &{from})", self.ty(ty)),
        }
    }

    fn encoder(&mut self, ty: &str, body: &str) {
        let parameters = format!("quorate_arena *arena, const {ty} *from");
        put!(self.source, "\nstatic quorate_value quorate_encode_{ty}({parameters}) {{");
        put!(self.source, "    {}\n}}", body.replace('\n', "\n    "));
    }

    /// Declares the types of lists that `ty` needs.
    fn list(&mut self, ty: &Type) {
        let (Type::Vector(item) | Type::Array(item, _)) = ty else { return };
        self.list(item);
        if !self.lists.insert(self.ty(item)) {
            return;
        }
        let (name, items) = (self.name(&self.word(ty)), self.ty(item));
        put!(
            self.header,
            "typedef struct {name} {{ size_t count; const {items} *items; }} {name};"
        );
        let body = format!(
            "if (from->count == 0) return quorate_list(NULL, 0);\n\
             quorate_value *all = quorate_typed_room(arena, from->items, from->count);\n\
             for (size_t i = 0; all && i < from->count; i++) all[i] = {};\n\
             return quorate_list(all, from->count);",
            self.encoded(item, "from->items[i]")
        );
        self.encoder(&name, &body);
    }

    /// Declares the struct `name` for the fields of the class or struct `owner`.
    pub(super) fn values(&mut self, owner: &'d str, name: &str, mut fields: Vec<&'d FieldDef>) {
        fields.retain(|field| field.ty != Type::Autoid);
        self.place = Place::Type(owner);
        let (name, mut members) = (self.name(name), String::new());
        let mut body = format!(
            "quorate_field *all = quorate_typed_room(arena, from, {});\nsize_t count = 0;\n\
             if (!all) return quorate_null();\n",
            fields.len()
        );
        for field in &fields {
            self.place = Place::Member(owner, &field.name);
            self.list(&field.ty);
            let member = self.names.within(&name, field.name.clone(), self.place);
            let (mut ty, from) = (self.ty(&field.ty), format!("from->{member}"));
            let mut value = self.encoded(&field.ty, &from);
            // Without a default an enum begins as its first member, which need not be 0.
            let zero = match (&field.ty, &field.default) {
                (Type::Enum(id), None) => {
                    self.dictionary.enums()[id.0 as usize].members.iter().position(|it| it.1 == 0)
                }
                _ => Some(0),
            };
            if is_optional(field) || zero > Some(0) {
                ty = format!("QUORATE_OPTIONAL({ty})");
                let given = self.encoded(&field.ty, &format!("{from}.if_given"));
                value = format!("{from}.state < 0 ? quorate_null() : {given}");
                body +=
                    &format!("if (quorate_typed_given(arena, {from}.guard, {from}.state))\n    ");
            } else if zero.is_none() {
                body += &format!("if ({from})\n    ");
            } else if matches!(field.ty, Type::Array(..)) {
                body += &format!("if ({from}.count || {from}.items)\n    ");
            }
            put!(members, "    {ty} {member};");
            put!(body, "all[count++] = (quorate_field){{{}, {value}}};", literals::string(&member));
        }
        if fields.is_empty() {
            put!(members, "    char unused; // C has no empty structs");
        }
        put!(self.header, "typedef struct {name} {{\n{members}}} {name};");
        self.encoder(&name, &(body + "return quorate_struct(all, count);"));
    }
}

/// True if the zero that C gives a missing member is not the field's declared default.
fn is_optional(field: &FieldDef) -> bool {
    let is_zero = match &field.default {
        None | Some(Value::Null | Value::Boolean(false) | Value::Enum(0)) => true,
        Some(Value::Signed(0) | Value::Unsigned(0)) => true,
        Some(Value::Date(0) | Value::Time(0) | Value::DateTime(0)) => true,
        Some(Value::Float(number)) => number.to_bits() == 0,
        Some(Value::Double(number)) => number.to_bits() == 0,
        Some(Value::Text(text)) => text.is_empty(),
        Some(Value::Bytes(bytes)) => bytes.is_empty(),
        Some(_) => false,
    };
    !is_zero || field.nullable && !matches!(field.ty, Type::Ref(_))
}
