//! Typed C99, on `quorate_typed.h`. Finds, moves of cursors and getters are inline in the header.
//!
//! Writes name their fields, so they leave alone what a newer schema has added.

mod classes;
mod fields;
mod values;

use std::collections::HashSet;

use quorate_schema::Dictionary;

use crate::literals::{self, BANNER};
use crate::names::Names;
use crate::places::Place;
use crate::{File, typed};

struct Writer<'d> {
    dictionary: &'d Dictionary,
    names: &'d mut Names,
    /// The declaration that is being written.
    place: Place<'d>,
    /// The types of lists that are declared already.
    lists: HashSet<String>,
    header: String,
    source: String,
}

pub(crate) fn files(dictionary: &Dictionary, text: &str, names: &mut Names) -> Vec<File> {
    let db = dictionary.name();
    let header = format!(
        "{BANNER}\n#ifndef QUORATE_SCHEMA_{db}_H\n#define QUORATE_SCHEMA_{db}_H\n\n\
         #include <quorate_typed.h>\n\n#ifdef __cplusplus\nextern \"C\" {{\n#endif\n\n"
    );
    let source = format!("{BANNER}\n#include \"{db}.h\"\n\n");
    let (place, lists) = (Place::Database, HashSet::new());
    let mut out = Writer { dictionary, names, place, lists, header, source };
    let schema = out.name("schema");
    put!(out.header, "extern const char {schema}[];");
    put!(out.source, "const char {schema}[] =\n    {};", literals::array(text));
    let open = format!("return quorate_open({}, {schema}, options, db);", literals::string(db));
    out.function("open", "const quorate_options *options, quorate_db **db", &open);
    dictionary.enums().iter().for_each(|declared| out.enumeration(declared));
    for declared in typed::structs(dictionary) {
        put!(out.header, "\n// struct {}\n", declared.name);
        out.values(&declared.name, &declared.name, declared.fields.iter().collect());
    }
    dictionary.live_classes().for_each(|class| out.class(class));
    put!(out.header, "\n#ifdef __cplusplus\n}}\n#endif\n\n#endif");
    vec![
        File { name: format!("{db}.h"), text: out.header },
        File { name: format!("{db}.c"), text: out.source },
    ]
}

impl Writer<'_> {
    fn prefixed(&self, name: &str) -> String {
        format!("{}_{name}", self.dictionary.name())
    }

    /// Registers a name, and gives it with its prefix.
    fn name(&mut self, name: &str) -> String {
        self.names.global(self.prefixed(name), self.place)
    }

    /// A function of the source file, which returns a result.
    fn function(&mut self, name: &str, parameters: &str, body: &str) {
        let (name, body) = (self.name(name), body.replace('\n', "\n    "));
        put!(self.header, "int {name}({parameters});");
        put!(self.source, "\nint {name}({parameters}) {{\n    {body}\n}}");
    }

    fn inline(&mut self, result: &str, name: &str, parameters: &str, body: &str) {
        let (name, body) = (self.name(name), body.replace('\n', "\n    "));
        put!(self.header, "QUORATE_INLINE {result} {name}({parameters}) {{\n    {body}\n}}");
    }
}

/// The library's struct in the typed one behind a pointer. The library reports a null pointer.
fn raw(pointer: &str) -> String {
    format!("{pointer} ? &{pointer}->raw : NULL")
}

/// A body that makes `made` of a `value` that needs memory, and then makes the `call`.
fn with_arena(value: &str, call: &str) -> String {
    format!(
        "quorate_arena arena[1] = {{{{NULL, QUORATE_OK}}}};\nquorate_value made = {value};\n\
         if (arena->result == QUORATE_OK)\n    arena->result = {call};\n\
         return quorate_typed_end(arena);"
    )
}
