//! The functions for whole records, cursors and indexes.

use quorate_schema::{ClassDef, IndexDef, IndexKind, Type};

use super::{Writer, raw, with_arena};
use crate::places::Place;
use crate::{literals, typed};

impl<'d> Writer<'d> {
    pub(super) fn class(&mut self, class: &'d ClassDef) {
        let (name, literal) = (&class.name, literals::string(&class.name));
        self.place = Place::Type(name);
        let (ty, walk) = (self.name(name), self.name(&format!("{name}_cursor")));
        put!(self.header, "\n// class {name}\n");
        put!(self.header, "typedef struct {ty} {{ quorate_record raw; }} {ty};");
        put!(self.header, "typedef struct {walk} {{ quorate_cursor raw; }} {walk};");
        let fields = self.dictionary.shown_fields(class).map(|(_, field)| field);
        self.values(name, &format!("{name}_values"), fields.collect());
        self.place = Place::Type(name);
        let (record, cursor) = (raw("record"), raw("cursor"));
        self.function(
            &format!("{name}_insert"),
            &format!("quorate_con *con, const {ty}_values *values, {ty} *record"),
            &("if (record) memset(record, 0, sizeof *record);\n".to_owned()
                + &with_arena(
                    &format!("quorate_encode_{ty}_values(arena, values)"),
                    &format!(
                        "quorate_insert(con, {literal}, made.as.members, made.size, {record})"
                    ),
                )),
        );
        let mut forward = |verb: &str, parameters: String, call: String| {
            self.inline("int", &format!("{name}_{verb}"), &parameters, &format!("return {call};"));
        };
        forward("delete", format!("const {ty} *record"), format!("quorate_delete({record})"));
        forward(
            "from_handle",
            format!("quorate_con *con, quorate_handle handle, {ty} *record"),
            format!("quorate_read(con, {literal}, handle, {record})"),
        );
        forward(
            "scan",
            format!("quorate_con *con, {walk} *cursor"),
            format!("quorate_scan(con, {literal}, {cursor})"),
        );
        for step in ["cursor_next", "cursor_prev", "cursor_first", "cursor_last"] {
            let parameters = format!("const {walk} *cursor, {ty} *record");
            forward(step, parameters, format!("quorate_{step}({cursor}, {record})"));
        }
        let close = format!("quorate_cursor_close({cursor});");
        self.inline(
            "void",
            &format!("{name}_cursor_close"),
            &format!("const {walk} *cursor"),
            &close,
        );
        typed::shown_indexes(self.dictionary, class).for_each(|index| self.index(class, index));
        self.fields(class);
    }

    fn index(&mut self, class: &'d ClassDef, index: &'d IndexDef) {
        self.place = Place::Member(&class.name, &index.name);
        let named = |verb: &str| format!("{}_{verb}_{}", class.name, index.name);
        let (ty, id) = (self.prefixed(&class.name), self.name(&named("index")));
        put!(self.header, "\nstatic const quorate_index {id} = {};", literals::index(class, index));
        let (record, cursor) = (raw("record"), raw("cursor"));
        let opener = |key: &str| format!("quorate_con *con, {key}{ty}_cursor *cursor");
        let body = format!("return quorate_prefix(con, &{id}, NULL, 0, 0, {cursor});");
        self.inline("int", &named("scan"), &opener(""), &body);
        let (key, is_tree) = (typed::key(self.dictionary, index), index.kind == IndexKind::Tree);
        // The parameters and values of the parts before the current one.
        let (mut before, mut values) = (String::new(), String::new());
        for (count, (name, part)) in (1..).zip(&key) {
            let (is_whole, last) = (count == key.len(), self.ty(part));
            let suffix = if is_whole { String::new() } else { count.to_string() };
            let [array, low, high] =
                [("key", &name[..]), ("from", "low"), ("to", "high")].map(|it| {
                    format!(
                        "quorate_value {}[] = {{{values}{}}};\n",
                        it.0,
                        self.encoded(part, it.1)
                    )
                });
            let all = format!("{before}{last} {name}, ");
            let mut add = |verb: &str, parameters: String, start: &str, call: String| {
                let body = format!("{start}return quorate_{call};");
                self.inline("int", &named(&format!("{verb}{suffix}")), &parameters, &body);
            };
            let prefix = |flags| format!("prefix(con, &{id}, key, {count}, {flags}, {cursor})");
            if is_whole {
                let call = format!("find(con, &{id}, key, {count}, {record})");
                add("find", format!("quorate_con *con, {all}{ty} *record"), &array, call);
            }
            if is_whole || is_tree {
                add("match", opener(&all), &array, prefix("0"));
            }
            if is_tree && matches!(part, Type::Char(_) | Type::String) {
                add("starts", opener(&all), &array, prefix("QUORATE_TEXT_PREFIX"));
            }
            if is_tree {
                let bounds = format!("{before}{last} low, {last} high, uint32_t flags, ");
                let call =
                    format!("range(con, &{id}, from, {count}, to, {count}, flags, {cursor})");
                add("range", opener(&bounds), &(low + &high), call);
                let call = format!("cursor_seek({cursor}, key, {count}, {record})");
                add("seek", format!("const {ty}_cursor *cursor, {all}{ty} *record"), &array, call);
            }
            before = all;
            values += &format!("{}, ", self.encoded(part, name));
        }
    }
}
