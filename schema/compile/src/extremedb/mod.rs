//! The functions that programs for eXtremeDB call. Each passes a constant that describes its class,
//! index or field to the runtime behind `mco.h`.

mod classes;
mod dialect;
mod fields;

use quorate_schema::{Dictionary, Type};

use crate::names::Names;
use crate::places::Place;
use crate::{CompileError, File, literals};
pub(crate) use dialect::translated;

/// Those of the generated functions, beside `k0`, `n0` and so on for keys. They would hide a type.
const VARIABLES: [&str; 11] = ["at", "c", "h", "k", "n", "o", "op", "other", "rc", "t", "v"];

/// An enum that a header of the application defines too. C allows only one definition.
pub(crate) struct SharedEnum {
    pub(crate) name: String,
    /// A macro that shows that the header was included.
    pub(crate) guard: String,
    pub(crate) has_typedef: bool,
}

struct Writer<'d> {
    /// Gives the forms in C.
    declared: &'d Dictionary,
    /// Gives the offsets. It differs with `--bytes`.
    stored: &'d Dictionary,
    names: &'d mut Names,
    /// The declaration that is being written.
    place: Place<'d>,
    header: String,
    source: String,
}

pub(crate) fn files(
    declared: &Dictionary,
    text: &str,
    bytes: bool,
    shared: &[SharedEnum],
    names: &mut Names,
) -> Result<Vec<File>, CompileError> {
    let (schema, name) = (translated(text, bytes), declared.name());
    let (stored, banner) = (&Dictionary::parse(&schema)?, literals::BANNER);
    let (header, source) = Default::default();
    let mut out = Writer { declared, stored, names, place: Place::Database, header, source };
    let dictionary = out.name(format!("{name}_get_dictionary"));
    put!(out.header, "{banner}\n\n#ifndef QUORATE_MCO_{name}_H\n#define QUORATE_MCO_{name}_H\n");
    put!(out.header, "#include <mco.h>\n\n#ifdef __cplusplus\nextern \"C\" {{\n#endif\n");
    put!(out.header, "mco_dictionary_h {dictionary}(void);\n");
    put!(out.source, "{banner}\n\n#include \"{name}.h\"\n");
    put!(out.source, "static const char quorate_text[] = {};\n", literals::array(&schema));
    put!(out.source, "mco_dictionary_h {dictionary}(void) {{");
    put!(out.source, "    return (mco_dictionary_h)(const void *)quorate_text;\n}}\n");
    out.types(shared);
    for structure in declared.structs() {
        out.header.push('\n');
        out.fields(&structure.name, &structure.fields, None);
    }
    declared.live_classes().for_each(|class| out.class(class));
    put!(out.header, "\n#ifdef __cplusplus\n}}\n#endif\n\n#endif");
    let file = |ending, text| File { name: format!("{name}.{ending}"), text };
    Ok(vec![file('h', out.header), file('c', out.source)])
}

impl Writer<'_> {
    fn name(&mut self, name: String) -> String {
        self.names.global(name, self.place)
    }

    fn type_name(&mut self, name: &str) -> String {
        let is_key = name
            .strip_prefix(['k', 'n'])
            .is_some_and(|at| at.parse::<u8>().is_ok_and(|at| at < 16));
        if is_key || VARIABLES.contains(&name) {
            let why = "has the name of a variable in generated code. Rename it, and keep existing \
                       data with `was`";
            self.names.refuse(Place::Type(name), why);
        }
        self.names.global(name.to_owned(), Place::Type(name))
    }

    fn types(&mut self, shared: &[SharedEnum]) {
        for one in self.declared.enums() {
            let members = one.members.iter().map(|(member, number)| {
                let member = self.names.global(member.clone(), Place::Member(&one.name, member));
                format!("{member} = {number}")
            });
            let members = members.collect::<Vec<_>>().join(", ");
            let name = self.type_name(&one.name);
            let definition = format!("typedef enum {name} {{ {members} }} {name};");
            let Some(shared) = shared.iter().find(|it| it.name == one.name) else {
                put!(self.header, "{definition}");
                continue;
            };
            let advice = "Include the application's header before this one.";
            put!(self.header, "#ifndef {}\n{definition} // {advice}", shared.guard);
            if !shared.has_typedef {
                put!(self.header, "#else\ntypedef enum {name} {name};");
            }
            put!(self.header, "#endif");
        }
        let structs = self.declared.structs().iter().map(|one| (&one.name, "struct"));
        for (name, kind) in
            structs.chain(self.declared.live_classes().map(|one| (&one.name, "object")))
        {
            self.type_name(name);
            put!(self.header, "typedef struct {name}_ {{ quorate_mco_{kind} inside; }} {name};");
        }
        self.oid_type();
    }

    /// A function with these lines.
    fn define(&mut self, name: String, parameters: &str, lines: &str) {
        let head = format!("MCO_RET {}({parameters})", self.name(name));
        put!(self.header, "{head};");
        put!(self.source, "{head} {{\n    {}\n}}\n", lines.replace('\n', "\n    "));
    }

    /// A function that is one call of the runtime.
    fn forward(&mut self, name: String, parameters: &str, call: &str) {
        self.define(name, parameters, &format!("return quorate_mco_{call};"));
    }

    /// The form for the runtime, and the type in C: of a number or struct, or else of a length.
    /// References and lists have neither.
    fn form(&self, ty: &Type) -> Option<(char, String)> {
        Some(match ty {
            Type::Boolean => ('i', "mco_bool".into()),
            Type::Signed(bytes) => ('i', format!("int{bytes}")),
            Type::Unsigned(bytes) => ('u', format!("uint{bytes}")),
            Type::Float => ('f', "float".into()),
            Type::Double => ('f', "double".into()),
            Type::Date => ('u', "mco_date".into()),
            Type::Time => ('u', "mco_time".into()),
            Type::DateTime => ('u', "mco_datetime".into()),
            Type::Autoid => ('u', "autoid_t".into()),
            Type::Enum(id) => {
                // With -fshort-enums the highest bit is a sign only if a member needs one.
                let one = self.declared.enumeration(*id)?;
                let is_signed = one.members.iter().any(|(_, number)| *number < 0);
                (if is_signed { 'i' } else { 'u' }, one.name.clone())
            }
            Type::Struct(id) => ('{', self.declared.structure(*id)?.name.clone()),
            Type::Char(_) => ('c', "uint2".into()),
            Type::String => ('s', "uint2".into()),
            Type::Binary(_) => ('b', "uint2".into()),
            Type::Blob => ('b', "uint4".into()),
            Type::Ref(_) | Type::Vector(_) | Type::Array(..) => return None,
        })
    }
}
