//! The names that an expression may use: members of enums, and the types of numbers.

use std::collections::HashMap;
use std::rc::Rc;

use super::Fault;
use super::expression::undefined;
use super::numbers::{CHAR, INT, Number, Type};
use super::tokens::Token;

#[derive(Default)]
pub(super) struct Scope {
    /// The values in C. One that is unknown is an error only where it is used.
    pub(super) members: HashMap<Rc<str>, Result<i128, Fault>>,
    /// The members that have another number in the schema, with that number.
    pub(super) unlike_c: HashMap<Rc<str>, i128>,
    pub(super) typedefs: HashMap<Rc<str>, Type>,
}

impl Scope {
    pub(super) fn constant(&self, name: &Token) -> Result<Number, Fault> {
        let value = self.members.get(&name.text).ok_or_else(|| undefined(name))?.clone()?;
        let mut types = [INT, Type::Unsigned(32), Type::Unsigned(64)].into_iter();
        Ok(Number::Integer(value, types.find(|ty| ty.holds(value)).unwrap_or(Type::Signed(64))))
    }

    pub(super) fn type_named(&self, tokens: &[Token]) -> Option<Type> {
        let words = tokens.iter().map(|it| &*it.text);
        let words: Vec<_> = words.filter(|it| !matches!(*it, "const" | "volatile")).collect();
        let is_basic =
            |it: &&str| matches!(*it, "signed" | "unsigned" | "char" | "short" | "int" | "long");
        match words[..] {
            ["char"] => Some(CHAR),
            [_, ..] if words.iter().all(is_basic) => {
                let mut widths = [("char", 8), ("short", 16), ("long", 64)].into_iter();
                let bits = widths.find(|(word, _)| words.contains(word)).map_or(32, |it| it.1);
                let is_unsigned = words.contains(&"unsigned");
                Some(if is_unsigned { Type::Unsigned(bits) } else { Type::Signed(bits) })
            }
            [name] => self.typedefs.get(name).copied().or_else(|| built_in(name)),
            _ => None,
        }
    }
}

/// A type of one word, from the standard headers or from `mco.h`.
fn built_in(name: &str) -> Option<Type> {
    let bits = match name.strip_prefix('u').unwrap_or(name) {
        "int8_t" => 8,
        "int16_t" => 16,
        "int32_t" => 32,
        "int64_t" | "intmax_t" | "intptr_t" | "ssize_t" | "ptrdiff_t" | "time_t" => 64,
        "size_t" => return Some(Type::Unsigned(64)),
        "_Bool" => return Some(Type::Bool),
        _ => return of_schema(name),
    };
    Some(if name.starts_with('u') { Type::Unsigned(bits) } else { Type::Signed(bits) })
}

/// A type that has the same name in a schema and in C.
pub(super) fn of_schema(name: &str) -> Option<Type> {
    let bits = |bytes: &str| bytes.parse::<u32>().ok().map(|bytes| 8 * bytes);
    match name {
        "int1" | "int2" | "int4" | "int8" => bits(&name[3..]).map(Type::Signed),
        "uint1" | "uint2" | "uint4" | "uint8" => bits(&name[4..]).map(Type::Unsigned),
        "autoid_t" => Some(Type::Unsigned(64)),
        "bool" => Some(Type::Bool),
        "float" => Some(Type::Float),
        "double" => Some(Type::Double),
        _ => None,
    }
}
