//! The functions of classes, with their indexes, ids and events.

use quorate_schema::{ClassDef, EventKind, IndexDef, IndexForm, Offsets, StructDef, Type};

use super::Writer;
use crate::literals;
use crate::places::Place;

const T: &str = "mco_trans_h t";
const CURSOR: &str = "mco_trans_h t, mco_cursor_h c";

/// `MCO_EVENT_name`, as the runtime computes it: FNV-1a, in the range of an `int` and never small.
fn event_id(name: &str) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.bytes().fold(0x811c_9dc5, step) >> 2 | 1 << 30
}

impl<'d> Writer<'d> {
    pub(super) fn class(&mut self, class: &'d ClassDef) {
        let (name, number) = (&class.name, class.id.0);
        let layout = Offsets::digest(self.stored, &self.stored.classes()[number as usize]);
        let constant = format!("{{{}, UINT64_C({layout:#x}), {number}}}", literals::string(name));
        put!(self.source, "static const quorate_mco_class quorate_c_{name} = {constant};\n");
        self.header.push('\n');
        self.place = Place::Type(name);
        self.creation(class);
        let (of, object) = (format!("t, &quorate_c_{name}"), format!("{name} *o"));
        let announces = u8::from(class.events.iter().any(|event| event.kind == EventKind::Delete));
        let mut add = |verb: &str, parameters: &str, call: &str| {
            self.forward(format!("{name}_{verb}"), parameters, call)
        };
        add("delete", &object, &format!("delete(o, {announces})"));
        add("delete_all", T, &format!("delete_all({of})"));
        add("checkpoint", &object, "checkpoint(o)");
        add("list_cursor", CURSOR, &format!("cursor({of}, NULL, c)"));
        add("from_cursor", &format!("{CURSOR}, {object}"), &format!("from_cursor({of}, c, o)"));
        self.autoid(class);
        self.fields(name, &class.fields, Some(class));
        crate::typed::shown_indexes(self.stored, class).for_each(|index| self.index(name, index));
        self.events(class);
    }

    fn creation(&mut self, class: &ClassDef) {
        let (name, database) = (&class.name, self.declared.name());
        let announces = class.events.iter().any(|event| event.kind == EventKind::New);
        let end =
            if announces { "return rc ? rc : quorate_mco_announce(o);" } else { "return rc;" };
        let new = format!("quorate_mco_new(t, &quorate_c_{name}, o)");
        let Some(oid) = self.oid_of(class).filter(|own| Some(*own) == self.oid()) else {
            let lines = format!("MCO_RET rc = {new};\n{end}");
            return self.define(format!("{name}_new"), &format!("{T}, {name} *o"), &lines);
        };
        let parameters = format!("{T}, const {database}_oid *v, {name} *o");
        let lines = format!(
            "{name} other;\nMCO_RET rc = {name}_oid_find(t, v, &other);\n\
             if (rc != MCO_S_NOTFOUND) return rc ? rc : MCO_S_DUPLICATE;\n\
             rc = {new};\n\
             if (!rc && (rc = {name}_oid_put(o, v)) != 0) quorate_mco_delete(o, MCO_NO);\n{end}"
        );
        self.define(format!("{name}_new"), &parameters, &lines);
        let parts = class.index("by_oid").into_iter().flat_map(|index| &index.parts);
        let key = parts.map(|part| &oid.fields[part.path[1].0 as usize]).map(|it| match it.ty {
            Type::Char(size) => format!("v->{}, {size}, ", it.name),
            _ => format!("v->{}, ", it.name),
        });
        let find = format!("{name}_by_oid_find(t, {}o)", key.collect::<String>());
        let lines = format!("return v ? {find} : quorate_mco_null(\"oid\");");
        self.define(format!("{name}_oid_find"), &parameters, &lines);
    }

    fn autoid(&mut self, class: &ClassDef) {
        let (name, Some(field)) = (&class.name, class.autoid) else { return };
        if self.stored.is_hidden(class, field) {
            return;
        }
        let mut words = vec!["autoid", &class.fields[field.0 as usize].name];
        words.dedup();
        for word in words {
            let parameters = format!("const {name} *o, autoid_t *v");
            self.forward(format!("{name}_{word}_get"), &parameters, "autoid(o, v)");
        }
        let is_on_it = |it: &&IndexDef| matches!(&it.parts[..], [part] if part.path == [field]);
        if let Some(index) =
            class.indexes.iter().filter(|it| self.declared.is_plain(it)).find(is_on_it)
        {
            let lines = format!("return {name}_{}_find(t, v, o);", index.name);
            self.define(
                format!("{name}_autoid_find"),
                &format!("{T}, autoid_t v, {name} *o"),
                &lines,
            );
        }
    }

    /// The struct of `declare oid`, if the class has one and a plain struct of C can hold it.
    fn oid_of(&self, class: &ClassDef) -> Option<&'d StructDef> {
        let (position, field) = class.field("oid")?;
        let Type::Struct(id) = field.ty else { return None };
        let (oid, index) = (self.declared.structure(id)?, class.index("by_oid")?);
        let is_plain = |ty| matches!(self.form(ty), Some(('u' | 'i' | 'f' | 'c', _)));
        (self.declared.index_form(index) == IndexForm::Values
            && oid.fields.len() == index.parts.len()
            && index.parts.iter().all(|part| part.path[0] == position)
            && oid.fields.iter().all(|it| is_plain(&it.ty)))
        .then_some(oid)
    }

    pub(super) fn oid(&self) -> Option<&'d StructDef> {
        self.declared.classes().iter().find_map(|class| self.oid_of(class))
    }

    pub(super) fn oid_type(&mut self) {
        let Some(oid) = self.oid() else { return };
        put!(self.header, "typedef struct {{");
        for field in &oid.fields {
            let name =
                self.names.within("oid", field.name.clone(), Place::Member(&oid.name, &field.name));
            match (&field.ty, self.form(&field.ty).unwrap_or_default()) {
                (Type::Char(size), _) => put!(self.header, "    char {name}[{size}];"),
                (_, (_, ty)) => put!(self.header, "    {ty} {name};"),
            }
        }
        put!(self.header, "}} {};", self.name(format!("{}_oid", self.declared.name())));
    }

    /// Reads and writes an `oid` or a `ref` as a whole.
    pub(super) fn oid_field(&mut self, oid: &StructDef, stem: &str, owner: &str) {
        let (ty, database) = (&oid.name, self.declared.name());
        for (verb, way, constant, address) in
            [("get", "read", "", "&"), ("put", "write", "const ", "")]
        {
            let mut lines = format!("{ty} h;\n");
            put!(lines, "MCO_RET rc = v ? MCO_S_OK : quorate_mco_null(\"oid\");");
            // Text is checked first, so that a refused oid changes no member.
            for field in &self.stored.structs()[oid.id.0 as usize].fields {
                if let ("put", Type::Char(size)) = (verb, &field.ty) {
                    put!(lines, "if (!rc) rc = quorate_mco_oid_text(v->{}, {size});", field.name);
                }
            }
            put!(lines, "if (!rc) rc = {stem}_{way}_handle(o, &h);");
            for field in &oid.fields {
                let value = match field.ty {
                    Type::Char(size) => format!("v->{}, {size}", field.name),
                    _ => format!("{address}v->{}", field.name),
                };
                put!(lines, "if (!rc) rc = {ty}_{}_{verb}(&h, {value});", field.name);
            }
            let parameters = format!("{owner}, {constant}{database}_oid *v");
            self.define(format!("{stem}_{verb}"), &parameters, &(lines + "return rc;"));
        }
    }

    /// The parameters for a key, and the line that collects them in `k`.
    fn key(&self, index: &IndexDef) -> Option<(String, String)> {
        let parts = index.parts.iter().enumerate().map(|(at, part)| {
            let (form, ty) = match self.declared.part_type(index, part).0 {
                Type::Vector(_) | Type::Array(..) => ('m', String::new()),
                other => self.form(other)?,
            };
            let (parameter, value) = match form {
                'f' if ty == "float" => (
                    format!("float k{at}"),
                    format!("quorate_mco_bits(quorate_mco_widen(k{at})), NULL"),
                ),
                'f' => (format!("{ty} k{at}"), format!("quorate_mco_bits(k{at}), NULL")),
                'u' | 'i' => (format!("{ty} k{at}"), format!("(uint64_t)k{at}, NULL")),
                'm' => (format!("const void *k{at}, int n{at}"), format!("(uint64_t)n{at}, k{at}")),
                'b' => (format!("const void *k{at}, uint2 n{at}"), format!("n{at}, k{at}")),
                _ => (format!("const char *k{at}, uint2 n{at}"), format!("n{at}, k{at}")),
            };
            Some((parameter, format!("{{{value}, '{form}'}}")))
        });
        let (parameters, values): (Vec<_>, Vec<_>) = parts.collect::<Option<_>>()?;
        Some((
            parameters.join(", "),
            format!("const quorate_mco_key k[] = {{{}}};", values.join(", ")),
        ))
    }

    fn index(&mut self, class: &'d str, index: &'d IndexDef) {
        self.place = Place::Member(class, &index.name);
        let (stem, name) = (format!("{class}_{}", index.name), literals::string(&index.name));
        let constant = format!("{{&quorate_c_{class}, {name}, {}}}", index.id.0);
        put!(self.source, "static const quorate_mco_index quorate_i_{stem} = {constant};\n");
        let call = format!("cursor(t, &quorate_c_{class}, &quorate_i_{stem}, c)");
        self.forward(format!("{stem}_index_cursor"), CURSOR, &call);
        let call = format!("locate(t, &quorate_i_{stem}, c, o)");
        self.forward(format!("{stem}_locate"), &format!("{CURSOR}, const {class} *o"), &call);
        let form = self.declared.index_form(index);
        if form == IndexForm::Spatial {
            return self.rtree(&stem, index);
        }
        let Some((key, collect)) = self.key(index) else { return };
        let arguments = format!("t, &quorate_i_{stem}, k, {}", index.parts.len());
        for (verb, parameters, rest) in [
            ("find", format!("{T}, {key}, {class} *o"), "o"),
            ("search", format!("{CURSOR}, MCO_OPCODE op, {key}"), "c, op"),
            ("compare", format!("{CURSOR}, {key}, int *v"), "c, v"),
        ] {
            let lines = format!("{collect}\nreturn quorate_mco_{verb}({arguments}, {rest});");
            self.define(format!("{stem}_{verb}"), &parameters, &lines);
        }
        let matches =
            [("exact", "EX"), ("longest", "BEST"), ("prefix", "PREF"), ("next", "NEXT_MATCH")];
        for (verb, opcode) in matches.into_iter().filter(|_| form == IndexForm::Prefix) {
            let lines =
                format!("{collect}\nreturn quorate_mco_search({arguments}, c, MCO_{opcode});");
            self.define(format!("{stem}_{verb}_match"), &format!("{CURSOR}, {key}"), &lines);
        }
    }

    fn rtree(&mut self, stem: &str, index: &IndexDef) {
        let of = |part| crate::typed::item(self.declared.part_type(index, part).0);
        let first = of(&index.parts[0]);
        let shared = self.form(first).filter(|_| index.parts.iter().all(|it| of(it) == first));
        let ty = shared.map_or("double".to_owned(), |it| it.1);
        // A point has only two numbers to read.
        let sides = ["0", "1", "n", "n + 1"]
            .map(|at| format!("{{v ? quorate_mco_bits((double)v[{at}]) : 0, NULL, 'r'}}"));
        let lines = format!(
            "const int n = op == MCO_NEIGHBOURHOOD ? 0 : 2;\n\
             const quorate_mco_key k[] = {{{}}};\n\
             if (!v) return quorate_mco_null(\"rect\");\n\
             return quorate_mco_search(t, &quorate_i_{stem}, k, 4, c, op);",
            sides.join(", ")
        );
        let parameters = format!("{T}, MCO_OPCODE op, mco_cursor_h c, const {ty} *v");
        self.define(format!("{stem}_search"), &parameters, &lines);
    }

    fn events(&mut self, class: &'d ClassDef) {
        for event in &class.events {
            let (name, owner) = (&event.name, &class.name);
            self.place = Place::Member(owner, name);
            let (id, ty) =
                (self.name(format!("MCO_EVENT_{name}")), self.name(format!("mco_{name}_handler")));
            self.names.within("events", format!("event{}", event_id(name)), self.place);
            put!(self.header, "enum {{ {id} = {:#x} }};", event_id(name));
            put!(self.header, "typedef MCO_RET (*{ty})({T}, {owner} *o, MCO_EVENT_TYPE, void *);");
            let (parameter, when) = match event.kind {
                EventKind::New | EventKind::Delete => ("", "MCO_BEFORE_UPDATE"),
                EventKind::Update | EventKind::Field(_) => (", MCO_HANDLING_ORDER when", "when"),
            };
            let (handler, arguments) =
                (format!("{T}, {ty} h"), format!("t, {id}, (void (*)(void))h"));
            let call = format!("register({arguments}, v, {when})");
            self.forward(
                format!("mco_register_{name}_handler"),
                &format!("{handler}, void *v{parameter}"),
                &call,
            );
            self.forward(
                format!("mco_unregister_{name}_handler"),
                &handler,
                &format!("unregister({arguments})"),
            );
        }
    }
}
