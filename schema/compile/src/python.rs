//! One module of dataclasses, from which type checkers and editors know the tables of a schema.
//!
//! Other modules are imported under names with an underscore, because a field may have the name of
//! one. Defaults stay with the database.

use std::collections::HashSet;

use quorate_schema::{
    ClassDef, Dictionary, FieldDef, IndexDef, IndexForm, IndexKind, TextType, Type,
};

use crate::literals::BANNER;
use crate::names::Names;
use crate::places::Place;
use crate::{File, typed};

const KEYWORDS: &str = "False None True and as assert async await break class continue def del \
    elif else except finally for from global if import in is lambda nonlocal not or pass raise \
    return try while with yield";

/// The names that annotations have without a module.
const BUILTINS: [&str; 6] = ["bool", "bytes", "float", "int", "str", "tuple"];

const IMPORTS: &str = "from __future__ import annotations

import builtins as _builtins
import collections.abc as _abc
import dataclasses as _dataclasses
import datetime as _datetime
import typing as _typing
";

const IMPORTS_OF_TEXT_TYPES: &str = "import decimal as _decimal\nimport uuid as _uuid\n";

type Field<'d> = (&'d FieldDef, Option<TextType>);

struct Writer<'d> {
    dictionary: &'d Dictionary,
    names: &'d mut Names,
    /// The names of all classes and structs, and those of all their fields and indexes.
    types: HashSet<&'d str>,
    members: HashSet<&'d str>,
    out: String,
}

pub(crate) fn files(dictionary: &Dictionary, text: &str, names: &mut Names) -> Vec<File> {
    // Only where they are used, so that the modules of other schemas stay as they were.
    let more = if dictionary.has_text_types() { IMPORTS_OF_TEXT_TYPES } else { "" };
    let mut out = format!(
        "{}{IMPORTS}{more}\nimport quorate as _quorate\n\nSCHEMA = (\n",
        BANNER.replace("//", "#")
    );
    text.split_inclusive('\n').for_each(|line| put!(out, "    {}", string(line)));
    out += ")\n";
    let (mut types, mut members) = (HashSet::new(), HashSet::new());
    let classes = dictionary.live_classes().map(|it| (&it.name, &it.fields, &it.indexes[..]));
    let structs = dictionary.structs().iter().map(|it| (&it.name, &it.fields, &[][..]));
    for (name, fields, indexes) in classes.chain(structs) {
        types.insert(name.as_str());
        members.extend(fields.iter().map(|field| field.name.as_str()));
        members.extend(indexes.iter().map(|index| index.name.as_str()));
    }
    let mut writer = Writer { dictionary, names, types, members, out };
    for declared in typed::structs(dictionary) {
        let fields = declared.fields.iter().filter(|it| !it.is_placeholder());
        writer.begin(&declared.name, fields.map(|it| (it, None)));
    }
    dictionary.live_classes().for_each(|class| writer.class(class));
    vec![File { name: format!("{}_schema.py", dictionary.name()), text: writer.out }]
}

fn string(text: &str) -> String {
    let escaped = |sign: char| match sign {
        '\n' => "\\n".to_owned(),
        '"' | '\\' => format!("\\{sign}"),
        ' '..='~' => sign.into(),
        _ => format!("\\U{:08x}", u32::from(sign)),
    };
    format!("\"{}\"", text.chars().map(escaped).collect::<String>())
}

impl<'d> Writer<'d> {
    fn check(&mut self, name: &str, place: Place<'_>) {
        let is_member = matches!(place, Place::Member(..));
        let fault = if KEYWORDS.split(' ').any(|word| word == name) {
            "is a Python keyword"
        } else if !name.starts_with(|first: char| first.is_ascii_alphabetic())
            || !name.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == '_')
        {
            "is not a valid public name in Python"
        } else if is_member && self.types.contains(name) {
            "would hide the type of that name in Python"
        } else if !is_member && (name == "SCHEMA" || BUILTINS.contains(&name)) {
            "has a name that the generated module uses"
        } else {
            return;
        };
        self.names.refuse(place, &format!("{fault}. Rename it, and keep existing data with `was`"));
    }

    fn begin(&mut self, name: &str, fields: impl Iterator<Item = Field<'d>>) {
        self.check(name, Place::Type(name));
        put!(self.out, "\n\n@_dataclasses.dataclass(kw_only=True)\nclass {name}:");
        let start = self.out.len();
        for (field, text_type) in fields {
            self.check(&field.name, Place::Member(name, &field.name));
            let hint = self.field_hint(&field.ty, text_type, field.accepts_null());
            put!(self.out, "    {}: {hint} = _quorate.DEFAULT", field.name);
        }
        if self.out.len() == start {
            put!(self.out, "    pass");
        }
    }

    fn class(&mut self, class: &'d ClassDef) {
        let dictionary = self.dictionary;
        let fields = dictionary.shown_fields(class);
        self.begin(&class.name, fields.map(|(id, it)| (it, dictionary.text_type(class.id, id))));
        let has_keys = |index: &&IndexDef| {
            dictionary.index_form(index) == IndexForm::Values
                && !dictionary.is_hidden(class, index.parts[0].path[0])
        };
        for index in class.indexes.iter().filter(has_keys) {
            let place = Place::Member(&class.name, &index.name);
            self.check(&index.name, place);
            if class.field(&index.name).is_some() {
                self.names.refuse(
                    place,
                    "is both a field and an index, which would be the same attribute in Python. \
                     Rename the index",
                );
            }
            let declaration = self.index(class, index);
            put!(self.out, "    {} = {declaration}", index.name);
        }
    }

    fn index(&self, class: &ClassDef, index: &IndexDef) -> String {
        let (mut types, mut arguments) = (Vec::new(), Vec::new());
        for part in &index.parts {
            let (ty, is_nullable) = self.dictionary.part_type(index, part);
            let text_type = self.dictionary.text_type(class.id, part.path[0]);
            types.push(self.field_hint(ty, text_type, is_nullable));
            let (mut fields, mut names) = (&class.fields, Vec::new());
            for step in &part.path {
                let field = &fields[step.0 as usize];
                names.push(field.name.as_str());
                let item = match &field.ty {
                    Type::Vector(item) | Type::Array(item, _) => item,
                    other => other,
                };
                if let Type::Struct(id) = item {
                    fields = &self.dictionary.structs()[id.0 as usize].fields;
                }
            }
            arguments.push(string(&(names.join(".") + if part.descending { " desc" } else { "" })));
        }
        arguments.extend(index.unique.then(|| "unique=True".to_owned()));
        arguments.extend((index.kind == IndexKind::Hash).then(|| "kind=\"hash\"".to_owned()));
        let key = match &types[..] {
            [only] => only.clone(),
            _ => format!("{}[{}]", self.builtin("tuple"), types.join(", ")),
        };
        // As text, since it may name a class that comes later.
        format!("_quorate.Index[{}]({})", string(&key), arguments.join(", "))
    }

    fn field_hint(&self, ty: &Type, text_type: Option<TextType>, is_nullable: bool) -> String {
        let (class, word) = match text_type {
            Some(it @ TextType::Uuid) => ("_uuid.UUID", it.word()),
            Some(it @ TextType::Decimal) => ("_decimal.Decimal", it.word()),
            _ => return self.hint(ty, is_nullable),
        };
        let or_none = if is_nullable { " | None" } else { "" };
        format!("_typing.Annotated[{class}, \"{word}\"]{or_none}")
    }

    fn hint(&self, ty: &Type, is_nullable: bool) -> String {
        let dictionary = self.dictionary;
        let hint = match ty {
            Type::Boolean => self.builtin("bool"),
            Type::Signed(_) | Type::Unsigned(_) => self.builtin("int"),
            Type::Autoid => format!("_typing.Annotated[{}, \"autoid\"]", self.builtin("int")),
            Type::Float | Type::Double => self.builtin("float"),
            Type::Char(_) | Type::String => self.builtin("str"),
            Type::Binary(_) | Type::Blob => self.builtin("bytes"),
            Type::Date => "_datetime.date".to_owned(),
            Type::Time => "_datetime.time".to_owned(),
            Type::DateTime => "_datetime.datetime".to_owned(),
            Type::Enum(id) => {
                let members = dictionary.enums()[id.0 as usize].members.iter();
                let names: Vec<String> = members.map(|(name, _)| string(name)).collect();
                format!("_typing.Literal[{}]", names.join(", "))
            }
            Type::Struct(id) => dictionary.structs()[id.0 as usize].name.clone(),
            Type::Ref(id) => return format!("{} | None", dictionary.classes()[id.0 as usize].name),
            Type::Vector(item) | Type::Array(item, _) => {
                format!("_abc.Sequence[{}]", self.hint(item, false))
            }
        };
        if is_nullable { hint + " | None" } else { hint }
    }

    /// With its module if a field or index would hide it.
    fn builtin(&self, name: &str) -> String {
        if self.members.contains(name) { format!("_builtins.{name}") } else { name.to_owned() }
    }
}
