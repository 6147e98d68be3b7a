//! One header of C++17, on the templates of `quorate_typed.hpp`.
//!
//! Types are always written with their namespace, because a field may have the name of one.

use quorate_schema::{
    ClassDef, Dictionary, EnumDef, FieldDef, FieldId, IndexForm, StructDef, Type, Value,
};

use crate::File;
use crate::literals::{self, BANNER};
use crate::names::{Names, flaw};
use crate::places::Place;
use crate::typed::{self, Load};

/// Likely names of databases that no namespace can have, mostly because of C's library.
const GLOBALS: &str = "access alarm clock exp index link log main poll quorate rand random read \
    select signal socket stat std sync syslog system time times write";

const TX: &str = "const ::quorate::Transaction &tx";

struct Writer<'d> {
    dictionary: &'d Dictionary,
    names: &'d mut Names,
    namespace: String,
    out: String,
}

pub(crate) fn files(dictionary: &Dictionary, text: &str, names: &mut Names) -> Vec<File> {
    let db = dictionary.name();
    // Stored data cannot follow a new name of its database, so this is no error.
    let is_taken = GLOBALS.split(' ').any(|name| name == db) || flaw(db).is_some();
    let namespace = if is_taken { format!("{db}_db") } else { db.to_owned() };
    let namespace = names.within("::", namespace, Place::Database);
    let [schema, open] = ["schema", "open"].map(|it| names.global(it.into(), Place::Database));
    let mut out = format!(
        "{BANNER}\n#ifndef QUORATE_SCHEMA_{db}_HPP\n#define QUORATE_SCHEMA_{db}_HPP\n\n\
         #include <quorate_typed.hpp>\n\nnamespace {namespace} {{\n\n"
    );
    put!(out, "inline constexpr char {schema}[] =\n    {};\n", literals::array(text));
    put!(out, "inline ::quorate::Database {open}(const ::quorate::Options &options = {{}}) {{");
    put!(out, "    return ::quorate::Database({}, schema, options);\n}}\n", literals::string(db));
    dictionary.live_classes().for_each(|class| put!(out, "struct {};", class.name));
    let mut writer = Writer { dictionary, names, namespace, out };
    dictionary.enums().iter().for_each(|declared| writer.enumeration(declared));
    typed::structs(dictionary).into_iter().for_each(|declared| writer.structure(declared));
    dictionary.live_classes().for_each(|class| writer.class(class));
    vec![File { name: format!("{db}.hpp"), text: writer.out + "\n} // namespace\n\n#endif\n" }]
}

impl Writer<'_> {
    fn qualified(&self, name: &str) -> String {
        format!("::{}::{name}", self.namespace)
    }

    fn codec(&self, ty: &Type) -> String {
        let named = || self.qualified(&ty.display(self.dictionary));
        let codec = match (ty, typed::number(ty)) {
            (Type::Enum(_), _) => format!("Number<{}, QUORATE_SIGNED>", named()),
            (_, Some((number, kind, _))) => format!("Number<{number}, QUORATE_{kind}>"),
            (Type::Struct(_), _) => format!("Struct<{}>", named()),
            (Type::Ref(id), _) => {
                format!("Ref<{}>", self.qualified(&self.dictionary.classes()[id.0 as usize].name))
            }
            (Type::Vector(item) | Type::Array(item, _), _) => {
                format!("Vector<{}>", self.codec(item))
            }
            (Type::Char(_) | Type::String, _) => "String<QUORATE_TEXT>".to_owned(),
            _ => "String<QUORATE_BYTES>".to_owned(),
        };
        format!("::quorate::typed::{codec}")
    }

    fn enumeration(&mut self, declared: &EnumDef) {
        let name = self.names.global(declared.name.clone(), Place::Type(&declared.name));
        put!(self.out, "\nenum class {name} : int32_t {{");
        for (member, number) in &declared.members {
            put!(self.out, "    {} = {number},", self.member(&name, "", member));
        }
        put!(self.out, "}};");
    }

    fn member(&mut self, owner: &str, verb: &str, name: &str) -> String {
        self.names.within(owner, format!("{verb}{name}"), Place::Member(owner, name))
    }

    /// Begins a class or struct with the codecs of its fields, and its `Values`.
    fn begin(&mut self, name: &str, base: &str, fields: &[&FieldDef]) {
        put!(self.out, "\nstruct {}{base} {{", self.names.global(name.into(), Place::Type(name)));
        for own in [name, "Values"] {
            self.names.within(name, own.to_owned(), Place::Type(name));
        }
        let (mut members, mut encoded) = (String::new(), String::new());
        for field in fields {
            let (name, alias, mut codec) = (&field.name, alias(field), self.codec(&field.ty));
            if field.nullable && !matches!(field.ty, Type::Ref(_)) {
                codec = format!("::quorate::typed::Optional<{codec}>");
            }
            put!(self.out, "    using {alias} = {codec};");
            if field.ty != Type::Autoid {
                let initial = match field.defaults_to_now() {
                    true => "::quorate::typed::now()".to_owned(),
                    false => self.initial(&field.ty, &self.dictionary.initial_value(field)),
                };
                put!(members, "        {alias}::Owned {name} = {initial};");
                let value = format!("{alias}::encode(quorate_memory, {name})");
                put!(encoded, "                {{{}, {value}}},", literals::string(name));
            }
        }
        put!(self.out, "\n    struct Values {{\n{members}");
        let head = "quorate_value quorate_encode(::quorate::typed::Arena &quorate_memory) const";
        put!(self.out, "        {head} {{\n            return quorate_memory.members({{");
        put!(self.out, "{encoded}            }});\n        }}\n    }};\n");
    }

    /// The expression for the value that a new record has.
    fn initial(&self, ty: &Type, value: &Value) -> String {
        let owned = self.codec(ty) + "::Owned";
        let string = |bytes: &[u8]| format!("{}, {}", literals::string(bytes), bytes.len());
        let float = |number: f64| format!("{number:?}").replace("inf", "__builtin_inf()");
        let arguments = match (value, ty) {
            (Value::Boolean(truth), _) => truth.to_string(),
            (Value::Signed(i64::MIN) | Value::DateTime(i64::MIN), _) => "INT64_MIN".to_owned(),
            (Value::Signed(number) | Value::DateTime(number), _) => number.to_string(),
            (Value::Date(number) | Value::Enum(number), _) => number.to_string(),
            (Value::Unsigned(number) | Value::Time(number), _) => format!("{number}u"),
            (Value::Float(number), _) => float(f64::from(*number)),
            (Value::Double(number), _) => float(*number),
            (Value::Text(text), _) => string(text.as_bytes()),
            (Value::Bytes(bytes), _) => string(bytes),
            (Value::List(all), Type::Array(item, count)) => match all.first() {
                Some(first @ Value::Enum(_)) => format!("{count}, {}", self.initial(item, first)),
                _ => count.to_string(),
            },
            _ => return "{}".to_owned(),
        };
        format!("{owned}({arguments})")
    }

    fn structure(&mut self, declared: &StructDef) {
        self.begin(&declared.name, "", &declared.fields.iter().collect::<Vec<_>>());
        put!(self.out, "    ::quorate::typed::Part quorate_part;");
        for field in &declared.fields {
            let part = format!("quorate_part.member({})", literals::string(&field.name));
            let read = format!("return {part}.get<{}>();", alias(field));
            self.accessors(&declared.name, field, &read, &part);
        }
        put!(self.out, "}};");
    }

    fn method(&mut self, head: &str, body: &str) {
        put!(self.out, "    {head} {{\n        {}\n    }}", body.replace('\n', "\n        "));
    }

    fn accessors(&mut self, owner: &str, field: &FieldDef, read: &str, part: &str) {
        let (alias, getter) = (alias(field), self.member(owner, "", &field.name));
        put!(self.out, "\n    // {} {getter}", field.ty.display(self.dictionary));
        self.method(&format!("{alias}::View {getter}() const"), read);
        if field.ty != Type::Autoid {
            let setter = self.member(owner, "set_", &field.name);
            let head = format!("void {setter}({alias}::Given given) const");
            self.method(&head, &format!("{part}.set<{alias}>(given);"));
        }
    }

    fn class(&mut self, class: &ClassDef) {
        let (name, ty) = (&class.name, self.qualified(&class.name));
        let (base, literal) = (format!("::quorate::Record<{ty}>"), literals::string(name));
        let fields = self.dictionary.shown_fields(class);
        self.begin(name, &format!(" : {base}"), &fields.clone().map(|it| it.1).collect::<Vec<_>>());
        put!(self.out, "    explicit {name}(const quorate_record &found) : {base}(found) {{}}");
        put!(self.out, "    static constexpr char quorate_class[] = {literal};");
        for own in ["insert", "from_handle", "scan", "remove"] {
            self.names.within(name, own.to_owned(), Place::Type(name));
        }
        self.method(
            &format!("static {ty} insert({TX}, const Values &values)"),
            &format!("return ::quorate::typed::insert<{ty}>(tx, {literal}, values);"),
        );
        self.method(
            &format!("static ::std::optional<{ty}> from_handle({TX}, ::quorate::Handle<{ty}> of)"),
            &format!(
                "return ::quorate::typed::found<{ty}>(quorate_read, tx.raw(), {literal}, of.raw);"
            ),
        );
        self.method(
            &format!("static ::quorate::Cursor<{ty}> scan({TX})"),
            &format!("return ::quorate::Cursor<{ty}>::open(quorate_scan, tx.raw(), {literal});"),
        );
        for index in typed::shown_indexes(self.dictionary, class) {
            let key = typed::key(self.dictionary, index);
            let codecs: String =
                key.iter().map(|part| format!(", {}", self.codec(part.1))).collect();
            let kind = match self.dictionary.index_form(index) {
                IndexForm::Spatial => format!("SpatialIndex<{ty}>"),
                _ => format!("Index<{ty}{codecs}>"),
            };
            let (function, id) =
                (self.member(name, "", &index.name), literals::index(class, index));
            self.method(
                &format!("static ::quorate::{kind} {function}({TX})"),
                &format!("static constexpr quorate_index named = {id};\nreturn {{tx, named}};"),
            );
        }
        let in_place = typed::in_place(self.dictionary, class, "&quorate_raw");
        fields.for_each(|(id, field)| self.field(class, id, field, &in_place));
        put!(self.out, "}};");
    }

    fn field(&mut self, class: &ClassDef, id: FieldId, field: &FieldDef, in_place: &str) {
        let (literal, mut read) = (literals::string(&field.name), String::new());
        let load = Load::of((self.dictionary, class), &[id], &field.ty, "&quorate_raw");
        if let Some(value) = load.value {
            let cast = match typed::number(&field.ty) {
                Some(_) => format!("static_cast<{}::View>", self.codec(&field.ty)),
                None => "::quorate::typed::view".to_owned(),
            };
            put!(read, "if ({in_place}) {{");
            if field.nullable && !load.is_null.is_empty() {
                put!(read, "    if {} return ::std::nullopt;", load.is_null);
            }
            put!(read, "    return {cast}({value});\n}}");
        }
        read += &format!("return ::quorate::typed::get<{}>(quorate_raw, {literal});", alias(field));
        let part = format!("::quorate::typed::Part{{quorate_raw, {literal}}}");
        self.accessors(&class.name, field, &read, &part);
        if typed::is_counter(class, id) {
            let name = self.member(&class.name, "add_", &field.name);
            let body = format!("::quorate::check(quorate_add(&quorate_raw, {literal}, delta));");
            self.method(&format!("void {name}(int64_t delta) const"), &body);
        }
    }
}

/// The name of a field's codec inside of its class.
fn alias(field: &FieldDef) -> String {
    format!("quorate_type_{}", field.name)
}
