//! Resolves the types and defaults that DDL names to those of the dictionary.

use quorate_forks::floats::with_standard_floats;
use std::collections::HashMap;
use std::ops::Range;

use super::error::{Errors, did_you_mean};
use super::meant;
use super::missing::{self, Place};
use super::parse::MAX_TYPE_DEPTH;
use super::syntax::{ArgumentSyntax, Declarations, FieldSyntax, Literal, Name, TypeSyntax};
use crate::record::plain::{DAY_NS, integer};
use crate::{
    ClassId, EnumDef, EnumId, FieldDef, MAX_VARIABLE_BYTES, StructId, TextType, Type, Value,
};

/// The most elements of an array.
pub(crate) const MAX_ARRAY: i128 = 65_536;

/// Every word that names a type. None of them may name a declaration.
pub(crate) const TYPE_WORDS: &[&str] = &[
    "signed",
    "unsigned",
    "int1",
    "int2",
    "int4",
    "int8",
    "uint1",
    "uint2",
    "uint4",
    "uint8",
    "float",
    "double",
    "boolean",
    "bool",
    "char",
    "string",
    "binary",
    "varbinary",
    "blob",
    "date",
    "time",
    "datetime",
    "ref",
    "autoid",
    "autoid_t",
    "vector",
];

/// The types, as a hint.
pub(crate) const KNOWN_TYPES: &str = "the types are int1, int2, int4, int8, uint1, uint2, uint4, \
                                      uint8, float, double, bool, string, char<n>, binary, blob, \
                                      date, time, datetime, uuid, decimal, autoid, ref<class>, \
                                      vector<type>, and the enums and structs that are declared";

const ONLY_PLAIN_NUMERIC: &str = "`double<numeric>` cannot be used in a struct, vector or array";

const ONLY_PLAIN_TEXT_TYPES: &str =
    "`uuid` and `decimal` cannot be used in a struct, vector or array. Use `string` there";

/// Words that may name no declaration because they begin one, or a member.
const OTHER_WORDS: &[&str] = &[
    "declare",
    "database",
    "enum",
    "struct",
    "class",
    "local",
    "persistent",
    "transient",
    "nullable",
    "optional",
    "unique",
    "nonunique",
    "tree",
    "hash",
    "list",
    "event",
];

/// True if no class, struct or enum may have this name without backticks.
pub(super) fn is_reserved(name: &str) -> bool {
    TYPE_WORDS.contains(&name) || OTHER_WORDS.contains(&name)
}

/// The declaration behind a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    Enum(EnumId),
    Struct(StructId),
    Class(ClassId),
}

/// All declared names.
pub(crate) struct Names<'d> {
    by_name: HashMap<&'d str, Named>,
    /// Classes in backticks that have the name of an enum or struct.
    namesakes: HashMap<&'d str, Named>,
    /// False if a declaration was lost to a syntax error: unknown names are not reported then.
    complete: bool,
}

impl<'d> Names<'d> {
    /// Collects the names; reports those declared twice or taken by the language.
    pub(crate) fn collect(declarations: &'d Declarations, errors: &mut Errors<'_>) -> Names<'d> {
        let complete = !declarations.incomplete;
        let mut names = Names { by_name: HashMap::new(), namesakes: HashMap::new(), complete };
        for (number, declared) in declarations.enums.iter().enumerate() {
            names.add(&declared.name, Named::Enum(EnumId(number as u32)), errors);
        }
        for (number, declared) in declarations.structs.iter().enumerate() {
            names.add(&declared.name, Named::Struct(StructId(number as u32)), errors);
        }
        for (number, declared) in declarations.classes.iter().enumerate() {
            names.add(&declared.name, Named::Class(ClassId(number as u32)), errors);
        }
        names
    }

    fn add(&mut self, name: &'d Name, named: Named, errors: &mut Errors<'_>) {
        let text = name.text.as_str();
        let is_of_type = matches!(self.get(text), Some(Named::Enum(_) | Named::Struct(_)));
        if name.is_quoted && is_of_type && !self.namesakes.contains_key(text) {
            self.namesakes.insert(text, named);
        } else if is_reserved(text) && !name.is_quoted {
            errors.add(&name.span, format!("`{text}` is a reserved word"));
        } else if self.by_name.contains_key(text) {
            errors.add(&name.span, format!("`{text}` is declared twice"));
        } else {
            self.by_name.insert(text, named);
        }
    }

    fn get(&self, name: &str) -> Option<Named> {
        self.by_name.get(name).copied()
    }

    /// `uuid` and `decimal` are not reserved: an enum or struct of such a name comes first.
    pub(crate) fn text_type(&self, ty: &TypeSyntax) -> Option<TextType> {
        let found = TextType::named(&ty.name.text).filter(|_| ty.argument.is_none())?;
        self.get(&ty.name.text).is_none_or(|it| matches!(it, Named::Class(_))).then_some(found)
    }
}

/// A placeholder for a type that could not be resolved, so that no further errors follow from it.
/// No text can declare this type.
fn broken() -> Type {
    Type::Vector(Box::new(Type::Autoid))
}

/// True if the field's type could not be made out, which was reported.
pub(crate) fn is_broken(ty: &Type) -> bool {
    *ty == broken()
}

/// Resolves fields.
pub(crate) struct Types<'c, 'd, 't> {
    pub(crate) names: &'c Names<'d>,
    pub(crate) enums: &'c [EnumDef],
    pub(crate) errors: &'c mut Errors<'t>,
}

impl Types<'_, '_, '_> {
    /// A field of a struct or class.
    pub(crate) fn field(&mut self, syntax: &FieldSyntax, in_class: bool) -> FieldDef {
        let name = syntax.name.text.clone();
        let Some(ty) = self.field_type(syntax, in_class) else {
            return FieldDef { name, ty: broken(), nullable: true, default: None };
        };
        let nullable = syntax.nullable;
        if nullable && ty == Type::Autoid {
            self.errors.add(&syntax.name.span, "an autoid cannot be nullable");
        }
        let default = match (self.names.text_type(&syntax.ty), &syntax.default) {
            (Some(text_type), Some(given)) if !matches!(given.literal, Literal::Word(_)) => {
                let stored = text_type.stored_or_zero(&float_text(&given.literal));
                if stored.is_none() {
                    let message = format!("the default is not a valid {}", text_type.word());
                    self.errors.add(&given.span, message);
                }
                stored.map(Value::Text)
            }
            _ => self.default(syntax, &ty, in_class),
        };
        FieldDef { name, ty, nullable, default }
    }

    fn field_type(&mut self, syntax: &FieldSyntax, in_class: bool) -> Option<Type> {
        // The parser stops earlier, but an editor takes any type.
        if std::iter::successors(Some(&syntax.ty), |ty| ty.inner()).count() > MAX_TYPE_DEPTH {
            self.errors.add(&syntax.name.span, format!("types nest deeper than {MAX_TYPE_DEPTH}"));
            return None;
        }
        if syntax.ty.is_numeric() && (!in_class || syntax.count.is_some()) {
            self.errors.add(&syntax.name.span, ONLY_PLAIN_NUMERIC);
        }
        let is_nested = |(depth, ty)| {
            self.names.text_type(ty).is_some() && (depth > 0 || !in_class || syntax.count.is_some())
        };
        let items = std::iter::successors(Some(&syntax.ty), |ty| {
            ty.inner().filter(|_| ty.name.text == "vector")
        });
        if items.enumerate().any(is_nested) {
            self.errors.add(&syntax.name.span, ONLY_PLAIN_TEXT_TYPES);
        }
        let ty = self.resolve(&syntax.ty, &syntax.name.text)?;
        if ty == Type::Autoid && !in_class {
            self.errors.add(&syntax.ty.name.span, "only a class can have an autoid, not a struct");
            return None;
        }
        let Some(count) = &syntax.count else {
            return Some(ty);
        };
        if !(1..=MAX_ARRAY).contains(&count.value) {
            let message = format!("an array must have 1 to {MAX_ARRAY} elements");
            let hint = Some("use `vector<type>` for any number of values".to_owned());
            self.errors.add_with_hint(&count.span, message, hint);
            return None;
        }
        Some(Type::Array(Box::new(ty), count.value as u32))
    }

    /// The type that is written so, in a field of this name.
    fn resolve(&mut self, syntax: &TypeSyntax, field: &str) -> Option<Type> {
        let name = syntax.name.text.as_str();
        if self.names.text_type(syntax).is_some() {
            return Some(Type::String);
        }
        if !TYPE_WORDS.contains(&name) {
            return self.declared(syntax, field);
        }
        let plain = match name {
            "int1" => Type::Signed(1),
            "int2" => Type::Signed(2),
            "int4" => Type::Signed(4),
            "int8" => Type::Signed(8),
            "uint1" => Type::Unsigned(1),
            "uint2" => Type::Unsigned(2),
            "uint4" => Type::Unsigned(4),
            "uint8" => Type::Unsigned(8),
            "float" => Type::Float,
            "double" if syntax.is_numeric() => return Some(Type::Double),
            "double" => Type::Double,
            "boolean" | "bool" => Type::Boolean,
            "string" => Type::String,
            "blob" => Type::Blob,
            "date" => Type::Date,
            "time" => Type::Time,
            "datetime" => Type::DateTime,
            "autoid" => Type::Autoid,
            "signed" => return self.width(syntax).map(Type::Signed),
            "unsigned" => return self.width(syntax).map(Type::Unsigned),
            "char" => return self.length(syntax).map(Type::Char),
            "binary" | "varbinary" if syntax.argument.is_none() => Type::Binary(None),
            "binary" | "varbinary" => {
                return self.length(syntax).map(|limit| Type::Binary(Some(limit)));
            }
            "ref" => return self.class(syntax).map(Type::Ref),
            "autoid_t" => return self.class(syntax).map(|_| Type::Unsigned(8)),
            "vector" => return self.vector(syntax),
            _ => return self.declared(syntax, field),
        };
        self.no_argument(syntax)?;
        Some(plain)
    }

    fn declared(&mut self, syntax: &TypeSyntax, field: &str) -> Option<Type> {
        let name = syntax.name.text.as_str();
        match self.names.get(name) {
            Some(named) => {
                self.no_argument(syntax)?;
                match named {
                    Named::Enum(id) => Some(Type::Enum(id)),
                    Named::Struct(id) => Some(Type::Struct(id)),
                    Named::Class(_) => {
                        let message = format!("`{name}` is a class, not a type");
                        let hint = Some(format!("refer to its records with `ref<{name}>`"));
                        self.errors.add_with_hint(&syntax.name.span, message, hint);
                        None
                    }
                }
            }
            // No words of this language, so that declarations may have these names.
            None if matches!(name, "nstring" | "wstring") => {
                self.no_argument(syntax)?;
                Some(Type::String)
            }
            None if matches!(name, "nchar" | "wchar") => {
                // The length counts characters, each of which may take four bytes.
                let limit = self.length(syntax)?.saturating_mul(4);
                Some(Type::Char(limit.min(MAX_VARIABLE_BYTES as u32)))
            }
            None if matches!(name, "TTL_count" | "TTL_clock_time") => {
                let message =
                    format!("`{name}` needs a number, or a macro that `#define` sets to a number");
                self.errors.add(&syntax.name.span, message);
                None
            }
            None if missing::report(name, Place::Type, &syntax.name.span, self.errors) => None,
            None if missing::report(name, Place::Member, &syntax.name.span, self.errors) => None,
            None => {
                if self.names.complete && !self.errors.are_enough() {
                    let list = || (!self.errors.have_hint(KNOWN_TYPES)).then(|| KNOWN_TYPES.into());
                    let hint = self.meant(name).or_else(|| self.turned_round(name, field));
                    let hint = hint.or_else(list);
                    let message = format!("unknown type `{name}`");
                    self.errors.add_with_hint(&syntax.name.span, message, hint);
                }
                None
            }
        }
    }

    /// All names of types.
    fn known(&self) -> impl Iterator<Item = &str> + Clone {
        let declared = self.names.by_name.iter();
        let declared = declared.filter(|(_, named)| !matches!(named, Named::Class(_)));
        TYPE_WORDS.iter().copied().chain(declared.map(|(name, _)| *name))
    }

    /// The type that may be meant by a name that none has.
    fn meant(&self, name: &str) -> Option<String> {
        let is_same = |known: &&str| known.eq_ignore_ascii_case(name);
        match self.known().find(is_same) {
            Some(same) => Some(format!("did you mean `{same}`?")),
            None => meant::type_named(name).or_else(|| did_you_mean(name, self.known())),
        }
    }

    /// For a field whose name stands before its type, as in SQL and Go.
    fn turned_round(&self, ty: &str, field: &str) -> Option<String> {
        let is_type =
            self.known().any(|known| known == field) || meant::type_named(field).is_some();
        is_type.then(|| meant::type_first(field, ty))
    }

    fn no_argument(&mut self, syntax: &TypeSyntax) -> Option<()> {
        if syntax.argument.is_none() {
            return Some(());
        }
        let message = format!("`{}` does not accept an argument in `<>`", syntax.name.text);
        self.errors.add(&syntax.name.span, message);
        None
    }

    fn width(&mut self, syntax: &TypeSyntax) -> Option<u8> {
        match &syntax.argument {
            Some(ArgumentSyntax::Number(number)) if matches!(number.value, 1 | 2 | 4 | 8) => {
                Some(number.value as u8)
            }
            argument => {
                let span = argument_span(syntax, argument.as_ref());
                let message = format!("`{}` needs its size in bytes", syntax.name.text);
                let expected = ["1", "2", "4", "8"].map(|size| format!("`<{size}>`")).to_vec();
                self.errors.push(&span, message, expected, None);
                None
            }
        }
    }

    fn length(&mut self, syntax: &TypeSyntax) -> Option<u32> {
        match &syntax.argument {
            Some(ArgumentSyntax::Number(number))
                if (1..=MAX_VARIABLE_BYTES as i128).contains(&number.value) =>
            {
                Some(number.value as u32)
            }
            argument => {
                let span = argument_span(syntax, argument.as_ref());
                let name = &syntax.name.text;
                let message = format!("`{name}` needs a limit of 1 to {MAX_VARIABLE_BYTES} bytes");
                let hint = (name == "char").then(|| "`string` has no limit".to_owned());
                self.errors.push(&span, message, vec![format!("`{name}<n>`")], hint);
                None
            }
        }
    }

    fn class(&mut self, syntax: &TypeSyntax) -> Option<ClassId> {
        let Some(ArgumentSyntax::Type(target)) = &syntax.argument else {
            let message = format!("`{}` needs the name of a class", syntax.name.text);
            let expected = vec![format!("`{}<class>`", syntax.name.text)];
            self.errors.push(&syntax.name.span, message, expected, None);
            return None;
        };
        self.no_argument(target)?;
        let name = target.name.text.as_str();
        match self.names.namesakes.get(name).copied().or(self.names.get(name)) {
            Some(Named::Class(id)) => return Some(id),
            Some(_) => self.errors.add(&target.name.span, format!("`{name}` is not a class")),
            None if self.names.complete => {
                let names = self.names.by_name.iter();
                let classes = names.filter(|(_, named)| matches!(named, Named::Class(_)));
                let hint = did_you_mean(name, classes.map(|(name, _)| *name));
                let message = format!("unknown class `{name}`");
                self.errors.add_with_hint(&target.name.span, message, hint);
            }
            None => {}
        }
        None
    }

    fn vector(&mut self, syntax: &TypeSyntax) -> Option<Type> {
        let Some(ArgumentSyntax::Type(item)) = &syntax.argument else {
            let message = "`vector` needs the type of its values".to_owned();
            let expected = vec!["`vector<type>`".to_owned()];
            self.errors.push(&syntax.name.span, message, expected, None);
            return None;
        };
        if item.is_numeric() {
            self.errors.add(&item.name.span, ONLY_PLAIN_NUMERIC);
        }
        match self.resolve(item, "")? {
            Type::Autoid => {
                self.errors.add(&item.name.span, "a vector cannot hold autoids");
                None
            }
            item => Some(Type::Vector(Box::new(item))),
        }
    }

    fn default(&mut self, syntax: &FieldSyntax, ty: &Type, in_class: bool) -> Option<Value> {
        let default = syntax.default.as_ref()?;
        if *ty == Type::DateTime && matches!(&default.literal, Literal::Word(it) if it == "now") {
            if !in_class {
                self.errors.add(&default.span, "only a field of a class can default to `now`");
            }
            return Some(FieldDef::NOW);
        }
        if matches!(&default.literal, Literal::Word(word) if word == "null") {
            if !syntax.nullable && !matches!(ty, Type::Ref(_)) {
                let hint = Some(format!("write `nullable {} ..`", syntax.ty.name.text));
                let message = format!("`{}` is not nullable", syntax.name.text);
                self.errors.add_with_hint(&default.span, message, hint);
            }
            return None;
        }
        match literal_value(ty, &default.literal, self.enums) {
            Ok(value) => Some(value),
            Err(Mismatch { message, hint }) => {
                self.errors.add_with_hint(&default.span, message, hint);
                None
            }
        }
    }
}

fn argument_span(syntax: &TypeSyntax, argument: Option<&ArgumentSyntax>) -> Range<usize> {
    match argument {
        Some(ArgumentSyntax::Number(number)) => number.span.clone(),
        Some(ArgumentSyntax::Type(ty)) => ty.name.span.clone(),
        None => syntax.name.span.clone(),
    }
}

/// Why a literal is no value of a type.
struct Mismatch {
    message: String,
    hint: Option<String>,
}

fn literal_value(ty: &Type, literal: &Literal, enums: &[EnumDef]) -> Result<Value, Mismatch> {
    let mismatch = |message: &str| Err(Mismatch { message: message.to_owned(), hint: None });
    match (ty, literal) {
        (Type::Boolean, Literal::Word(word)) if word == "true" => Ok(Value::Boolean(true)),
        (Type::Boolean, Literal::Word(word)) if word == "false" => Ok(Value::Boolean(false)),
        (Type::Boolean, _) => mismatch("the default of a boolean must be `true` or `false`"),
        (Type::Signed(bytes) | Type::Unsigned(bytes), Literal::Number(number)) => {
            match integer(ty, *number) {
                Some(plain) => Ok(plain.to_value()),
                None => {
                    let kind = if matches!(ty, Type::Signed(_)) { "signed" } else { "unsigned" };
                    mismatch(&format!("{number} does not fit {kind}<{bytes}>"))
                }
            }
        }
        (Type::Signed(_) | Type::Unsigned(_), _) => mismatch("the default must be a whole number"),
        (Type::Float, Literal::Number(_) | Literal::Float(_)) => {
            match with_standard_floats(|| float_text(literal).parse::<f32>()) {
                Ok(value) if value.is_finite() => Ok(Value::Float(value)),
                _ => mismatch("the number does not fit a float"),
            }
        }
        (Type::Double, Literal::Number(_) | Literal::Float(_)) => {
            match with_standard_floats(|| float_text(literal).parse::<f64>()) {
                Ok(value) if value.is_finite() => Ok(Value::Double(value)),
                _ => mismatch("the number does not fit a double"),
            }
        }
        (Type::Float | Type::Double, _) => mismatch("the default must be a number"),
        (Type::Char(limit), Literal::Text(text)) if text.len() > *limit as usize => {
            mismatch(&format!("{} bytes do not fit char<{limit}>", text.len()))
        }
        (Type::Char(_) | Type::String, Literal::Text(text)) => Ok(Value::Text(text.clone())),
        (Type::Char(_) | Type::String, _) => mismatch("the default must be text in quotes"),
        (Type::Binary(Some(limit)), Literal::Text(text)) if text.len() > *limit as usize => {
            mismatch(&format!("{} bytes do not fit binary<{limit}>", text.len()))
        }
        (Type::Binary(_) | Type::Blob, Literal::Text(text)) => {
            Ok(Value::Bytes(text.as_bytes().to_vec()))
        }
        (Type::Binary(_) | Type::Blob, _) => mismatch("the default must be text in quotes"),
        (Type::Date | Type::Time | Type::DateTime, Literal::Number(number)) => {
            time_value(ty, *number).ok_or_else(|| Mismatch {
                message: format!("{number} is out of range"),
                hint: None,
            })
        }
        (Type::Date, _) => mismatch("the default must be a number of days since 1970-01-01"),
        (Type::Time, _) => mismatch("the default must be a number of nanoseconds since midnight"),
        (Type::DateTime, _) => {
            mismatch("the default must be `now`, or a number of nanoseconds since 1970-01-01")
        }
        (Type::Enum(id), literal) => member_value(&enums[id.0 as usize], literal),
        (Type::Ref(_), _) => mismatch("the default of a reference can only be null"),
        (Type::Autoid, _) => {
            mismatch("an autoid cannot have a default, because the database assigns it")
        }
        (Type::Struct(_) | Type::Vector(_) | Type::Array(..), _) => {
            mismatch("structs, vectors and arrays cannot have a default")
        }
    }
}

/// A member of an enum, by its name or number.
fn member_value(declared: &EnumDef, literal: &Literal) -> Result<Value, Mismatch> {
    let name = &declared.name;
    let members = || declared.members.iter().map(|(member, _)| member.as_str());
    let (member, message, hint) = match literal {
        Literal::Word(word) => {
            let message = format!("enum `{name}` has no member `{word}`");
            (declared.number(word), message, did_you_mean(word, members()))
        }
        Literal::Number(number) => {
            let member = i32::try_from(*number).ok().filter(|n| declared.member(*n).is_some());
            (member, format!("enum `{name}` has no member with the number {number}"), None)
        }
        Literal::Float(_) | Literal::Text(_) => {
            (None, format!("the default must be a member of `{name}`"), None)
        }
    };
    member.map(Value::Enum).ok_or(Mismatch { message, hint })
}

fn float_text(literal: &Literal) -> String {
    match literal {
        Literal::Number(number) => number.to_string(),
        Literal::Float(text) | Literal::Text(text) | Literal::Word(text) => text.clone(),
    }
}

fn time_value(ty: &Type, number: i128) -> Option<Value> {
    match ty {
        Type::Date => number.try_into().ok().map(Value::Date),
        Type::DateTime => number.try_into().ok().map(Value::DateTime),
        Type::Time => number.try_into().ok().filter(|ns| *ns < DAY_NS).map(Value::Time),
        _ => None,
    }
}
