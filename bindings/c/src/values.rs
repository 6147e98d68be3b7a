//! Values as C gives and gets them.

use std::ffi::{c_char, c_void};

use quorate::forks::floats::narrow;
use quorate::schema::{FieldDef, KeyPart, Type};
use quorate::{Dictionary, Value};

use crate::pointers::{array, string, utf8};
use crate::records::{CHandle, Scopes};
use crate::results::{Answer, Failure, QUORATE_UNKNOWN_NAME};

/// The kind of a value that is null.
pub const QUORATE_NULL: u32 = 0;
/// A `boolean`: `as.u` is 0 or 1.
pub const QUORATE_BOOLEAN: u32 = 1;
/// `as.i`: a signed number, an enum's member, a `date` in days or a `datetime` in nanoseconds since
/// 1970. Either kind of integer is accepted wherever its number fits.
pub const QUORATE_SIGNED: u32 = 2;
/// `as.u`: an unsigned number, an `autoid`, or a `time` in nanoseconds since midnight.
pub const QUORATE_UNSIGNED: u32 = 3;
/// `as.d`: a `double`, or a `float`, which is rounded when it is stored.
pub const QUORATE_DOUBLE: u32 = 4;
/// `size` bytes of UTF-8 at `as.text`, without a closing zero.
pub const QUORATE_TEXT: u32 = 5;
/// `size` bytes at `as.bytes`.
pub const QUORATE_BYTES: u32 = 6;
/// A `ref`: `as.handle`.
pub const QUORATE_REF: u32 = 7;
/// A vector or array: `size` values at `as.items`.
pub const QUORATE_LIST: u32 = 8;
/// A struct: `size` members at `as.members`. The others stay as they are; in a new struct, and in
/// each item of a list that is given whole, they get their defaults.
pub const QUORATE_STRUCT: u32 = 9;

/// The content of a value: see the kinds.
#[derive(Clone, Copy)]
#[repr(C)]
pub union Content {
    pub(crate) u: u64,
    pub(crate) i: i64,
    pub(crate) d: f64,
    pub(crate) text: *const c_char,
    pub(crate) bytes: *const c_void,
    pub(crate) handle: CHandle,
    pub(crate) items: *const CValue,
    pub(crate) members: *const Member,
}

/// cbindgen cannot order types that point at each other, so it does not follow this name.
type Member = CField;

/// Any value. It owns nothing. `quorate_values.h` has functions that make one.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CValue {
    pub(crate) kind: u32,
    pub(crate) size: usize,
    pub(crate) r#as: Content,
}

/// A value for a field of a class, or for a member of a struct.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct CField {
    pub(crate) name: *const c_char,
    pub(crate) value: CValue,
}

/// A [`CValue`] whose pointers are checked.
#[derive(Clone, Copy)]
pub(crate) enum Input<'a> {
    Plain(KeyPart<'a>),
    Ref(CHandle),
    List(&'a [CValue]),
    Struct(&'a [CField]),
}

impl CField {
    pub(crate) fn name(&self) -> Answer<&str> {
        // SAFETY: only C makes fields, under the rules.
        unsafe { string(self.name, "name") }
    }
}

impl CValue {
    pub(crate) fn null() -> CValue {
        CValue::number(QUORATE_NULL, 0)
    }

    pub(crate) fn number(kind: u32, bits: u64) -> CValue {
        CValue { kind, size: 0, r#as: Content { u: bits } }
    }

    pub(crate) fn borrowed(kind: u32, bytes: &[u8]) -> CValue {
        // An empty slice may dangle, and C's string functions want a real address.
        let start = if bytes.is_empty() { c"".as_ptr().cast() } else { bytes.as_ptr().cast() };
        CValue { kind, size: bytes.len(), r#as: Content { bytes: start } }
    }

    /// An integer that is not negative: the most frequent key.
    #[inline(always)]
    pub(crate) fn natural(&self) -> Option<u64> {
        // SAFETY: the kind says which member is set.
        unsafe {
            match self.kind {
                QUORATE_UNSIGNED => Some(self.r#as.u),
                QUORATE_SIGNED => self.r#as.i.try_into().ok(),
                _ => None,
            }
        }
    }

    /// Only for a value that C has given to the current call.
    #[inline(always)]
    pub(crate) fn input(&self, what: &str) -> Answer<Input<'_>> {
        let CValue { kind, size, r#as } = self;
        // SAFETY: the rules. The kind says which members C has set.
        Ok(Input::Plain(unsafe {
            match *kind {
                QUORATE_NULL => KeyPart::Null,
                QUORATE_BOOLEAN => KeyPart::Boolean(r#as.u != 0),
                QUORATE_SIGNED => KeyPart::Signed(r#as.i),
                QUORATE_UNSIGNED => KeyPart::Unsigned(r#as.u),
                QUORATE_DOUBLE => KeyPart::Double(r#as.d),
                QUORATE_TEXT => KeyPart::Text(utf8(array(r#as.text.cast(), *size, what)?, what)?),
                QUORATE_BYTES => KeyPart::Bytes(array(r#as.bytes.cast(), *size, what)?),
                QUORATE_REF => return Ok(Input::Ref(r#as.handle)),
                QUORATE_LIST => return array(r#as.items, *size, what).map(Input::List),
                QUORATE_STRUCT => return array(r#as.members, *size, what).map(Input::Struct),
                _ => {
                    return Err(Failure::value(format_args!(
                        "`{what}` has the unknown kind {kind}"
                    )));
                }
            }
        }))
    }
}

/// Makes the engine's values of C's. A value of a wrong type mostly passes, because the engine has
/// the words for it. Recursion follows the type, so a cycle of pointers ends.
#[derive(Clone, Copy)]
pub(crate) struct Converter<'a> {
    pub(crate) dictionary: &'a Dictionary,
    pub(crate) scopes: Scopes,
}

impl Converter<'_> {
    /// A struct takes the members that `given` lacks from `old`.
    #[inline(always)]
    pub(crate) fn value(self, ty: &Type, given: &CValue, old: Value, what: &str) -> Answer<Value> {
        let input = given.input(what)?;
        if let Input::Plain(part) = input
            && let Some(value) = plain(ty, part)
        {
            return Ok(value);
        }
        self.compound(ty, input, old, what)
    }

    /// The rest of [`Converter::value`]. It recurses, and so cannot be inlined.
    fn compound(self, ty: &Type, input: Input<'_>, old: Value, what: &str) -> Answer<Value> {
        let wrong = |got: &str| {
            let ty = ty.display(self.dictionary);
            Failure::value(format_args!("{what} is of type {ty} but got {got}"))
        };
        match (input, ty) {
            (Input::Plain(_), _) => Err(wrong("a number that is out of range")),
            (Input::Ref(handle), Type::Ref(_)) if handle.is_nothing() => Ok(Value::Null),
            (Input::Ref(handle), Type::Ref(class)) => match self.scopes.check(handle)? {
                handle if handle.class == *class => Ok(Value::Ref(handle.reference())),
                _ => Err(wrong("a record of another class")),
            },
            (Input::List(items), Type::Vector(ty) | Type::Array(ty, _)) => {
                let items = items.iter().map(|item| self.value(ty, item, Value::Null, what));
                items.collect::<Answer<_>>().map(Value::List)
            }
            (Input::Struct(given), Type::Struct(id)) => {
                let members = &self.dictionary.structs()[id.0 as usize].fields;
                let mut all = self.members(members, old);
                for member in given {
                    let name = member.name()?;
                    let at = position(members, name, what)?;
                    let old = std::mem::replace(&mut all[at], Value::Null);
                    all[at] = self.value(&members[at].ty, &member.value, old, name)?;
                }
                Ok(Value::Struct(all))
            }
            (Input::Ref(_), _) => Err(wrong("a reference")),
            (Input::List(_), _) => Err(wrong("a list")),
            (Input::Struct(_), _) => Err(wrong("a struct")),
        }
    }

    /// The values in a struct, or the defaults if it is null.
    pub(crate) fn members(self, members: &[FieldDef], old: Value) -> Vec<Value> {
        match old {
            Value::Struct(values) => values,
            _ => members.iter().map(|member| self.dictionary.initial_value(member)).collect(),
        }
    }
}

/// `None` if the number is beyond the type.
#[inline]
fn plain(ty: &Type, part: KeyPart<'_>) -> Option<Value> {
    let number = match (part, ty) {
        (KeyPart::Signed(number), _) => i128::from(number),
        (KeyPart::Unsigned(number), _) => i128::from(number),
        (KeyPart::Double(number), Type::Float) => {
            let rounded = narrow(number);
            return (rounded.is_finite() == number.is_finite()).then_some(rounded.into());
        }
        (KeyPart::Double(number), _) => return Some(number.into()),
        (KeyPart::Boolean(value), _) => return Some(value.into()),
        (KeyPart::Text(text), _) => return Some(text.into()),
        (KeyPart::Bytes(bytes), _) => return Some(bytes.into()),
        _ => return Some(Value::Null),
    };
    match ty {
        Type::Date => number.try_into().ok().map(Value::Date),
        Type::Time => number.try_into().ok().map(Value::Time),
        Type::DateTime => number.try_into().ok().map(Value::DateTime),
        Type::Enum(_) => number.try_into().ok().map(Value::Enum),
        _ if number < 0 => Some(Value::Signed(number as i64)),
        _ => Some(Value::Unsigned(number as u64)),
    }
}

pub(crate) fn position(fields: &[FieldDef], name: &str, owner: &str) -> Answer<usize> {
    fields.iter().position(|field| field.name == name).ok_or_else(|| unknown_field(owner, name))
}

#[cold]
pub(crate) fn unknown_field(owner: &str, name: &str) -> Failure {
    Failure::new(QUORATE_UNKNOWN_NAME, format!("{owner} has no field {name}; nothing was changed"))
}
