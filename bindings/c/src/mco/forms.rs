//! Converts between the forms that values have in C and the types of the current schema.

use std::io::{self, Write as _};
use std::sync::Once;

use quorate::forks::floats::{narrow, widen};
use quorate::schema::{IndexDef, KeyPart, MAX_VARIABLE_BYTES, Type};
use quorate::{Dictionary, Value};

use super::codes::{E_UNSUPPORTED, refused};
use crate::pointers::array;
use crate::results::{Answer, Failure};

/// `quorate_mco_key`.
#[repr(C)]
pub(super) struct Key {
    pub(super) bits: u64,
    data: *const u8,
    pub(super) form: u8,
}

#[cold]
pub(super) fn other_type(name: &str) -> Failure {
    let text = "does not fit the type that this application was compiled with";
    refused(E_UNSUPPORTED, format_args!("`{name}` {text}"))
}

/// The bits of a C number, widened as in a key.
#[inline]
pub(super) fn load(form: u8, bytes: &[u8]) -> u64 {
    let raw = match *bytes {
        [a] => u64::from(a),
        [a, b] => u16::from_ne_bytes([a, b]).into(),
        [a, b, c, d] => u32::from_ne_bytes([a, b, c, d]).into(),
        _ => u64::from_ne_bytes(bytes.try_into().expect("no number has another width")),
    };
    match (form, 64 - 8 * bytes.len()) {
        (b'f', 32) => widen(f32::from_bits(raw as u32)).to_bits(),
        (b'i', spare) => ((raw << spare) as i64 >> spare) as u64,
        _ => raw,
    }
}

/// Writes a C number, unless it does not fit. Null reads as 0.
///
/// # Safety
///
/// `to` has room for `width` bytes.
pub(super) unsafe fn store(value: &Value, (form, width): (u8, u8), to: *mut u8) -> Option<()> {
    let whole = |number: i128| {
        let least = if form == b'i' { -1 << (8 * width - 1) } else { 0 };
        (form != b'f' && (number - least) >> (8 * width) == 0).then_some(number as u64)
    };
    let real = |number: f64| {
        let bits = if width == 4 { narrow(number).to_bits().into() } else { number.to_bits() };
        (form == b'f').then_some(bits)
    };
    let bits = match *value {
        Value::Null => 0,
        Value::Boolean(truth) => whole(truth.into())?,
        Value::Signed(number) => whole(number.into())?,
        Value::Unsigned(number) | Value::Time(number) => whole(number.into())?,
        Value::Enum(number) => whole(number.into())?,
        Value::Date(days) => whole((days as u32).into())?,
        Value::DateTime(number) => whole((number as u64).into())?,
        Value::Float(number) => real(widen(number))?,
        Value::Double(number) => real(number)?,
        _ => return None,
    };
    // SAFETY: the caller's promise.
    unsafe {
        match width {
            1 => to.write(bits as u8),
            2 => to.cast::<u16>().write_unaligned(bits as u16),
            4 => to.cast::<u32>().write_unaligned(bits as u32),
            _ => to.cast::<u64>().write_unaligned(bits),
        }
    }
    Some(())
}

#[inline]
pub(super) fn number(
    schema: &Dictionary,
    ty: &Type,
    (form, bits): (u8, u64),
    name: &str,
) -> Answer<Value> {
    Ok(match (ty, form) {
        (Type::Unsigned(_) | Type::Autoid, b'u') => Value::Unsigned(bits),
        (Type::Signed(_), b'i' | b'u') => Value::Signed(bits as i64),
        (Type::Float, b'f') => Value::Float(narrow(f64::from_bits(bits))),
        (Type::Double, b'f') => Value::Double(f64::from_bits(bits)),
        (Type::Boolean, b'i') => Value::Boolean(bits != 0),
        (Type::Date, b'u') => Value::Date(bits as i32),
        (Type::Time, b'u') => Value::Time(bits),
        (Type::DateTime, b'u') => Value::DateTime(bits as i64),
        (Type::Enum(id), b'i' | b'u') => match schema.enums()[id.0 as usize].member(bits as i32) {
            Some(_) => Value::Enum(bits as i32),
            None => {
                return Err(Failure::value(format_args!("`{name}` has no member {}", bits as i32)));
            }
        },
        _ => return Err(other_type(name)),
    })
}

const USE_BYTES: &str = "To store arbitrary bytes, compile the schema with --bytes";

fn unpadded<'b>(ty: &Type, form: u8, bytes: &'b [u8], name: &str) -> Answer<&'b [u8]> {
    if form != b'c' {
        return Ok(bytes);
    }
    let is_whole = matches!(ty, Type::Char(size) if *size as usize == bytes.len());
    let bytes = &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)];
    match bytes.iter().position(|byte| *byte == 0) {
        Some(zero) if !matches!(ty, Type::Binary(_)) => {
            before_zero(bytes.split_at(zero), is_whole, name)
        }
        _ => Ok(bytes),
    }
}

/// Programs give a `char<n>` their whole buffer, with leftovers behind the closing zero. What comes
/// before the zero tells such a buffer from binary data; in a cleared buffer, the old text does.
fn before_zero<'b>(
    (start, rest): (&'b [u8], &[u8]),
    is_whole: bool,
    name: &str,
) -> Answer<&'b [u8]> {
    static LOGGED: Once = Once::new();
    static PRINTED: Once = Once::new();
    const WHY: &str = "holds text, which ends at its first zero";
    let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r".contains(byte);
    let is_old_text = || rest.iter().all(|byte| *byte == 0 || byte.is_ascii() && !is_binary(byte));
    if start.first().map_or_else(|| !is_old_text(), u8::is_ascii_control)
        || start.iter().any(is_binary)
    {
        let failure = Failure::value(format_args!("`{name}` {WHY}, but more bytes follow"));
        return Err(failure.advise("Pass the text's length").advise(USE_BYTES));
    }
    let warning = || format!("bytes are ignored, because `{name}` {WHY}. {USE_BYTES}");
    LOGGED.call_once(|| tracing::warn!("{}", warning()));
    // It may be binary data that begins like text, and a program for mco.h sets up no log.
    // A length that is one too great is only logged.
    if (is_whole || rest.len() > 2) && str::from_utf8(start).is_ok() {
        PRINTED.call_once(|| drop(writeln!(io::stderr(), "quorate: {}", warning())));
    }
    Ok(start)
}

pub(super) fn expect_size(ty: &Type, size: usize, name: &str) -> Answer<()> {
    let limit = match ty {
        Type::Char(limit) | Type::Binary(Some(limit)) => *limit as usize,
        _ => MAX_VARIABLE_BYTES,
    };
    if size <= limit {
        return Ok(());
    }
    Err(Failure::value(format_args!("`{name}` can hold at most {limit} bytes, not {size}")))
}

pub(super) fn text(ty: &Type, form: u8, bytes: &[u8], name: &str) -> Answer<Value> {
    let bytes = unpadded(ty, form, bytes, name)?;
    expect_size(ty, bytes.len(), name)?;
    owned(ty, bytes, name)
}

fn owned(ty: &Type, bytes: &[u8], name: &str) -> Answer<Value> {
    match ty {
        Type::Char(_) | Type::String => match str::from_utf8(bytes) {
            Ok(text) => Ok(Value::Text(text.to_owned())),
            Err(_) => Err(Failure::value(format_args!("`{name}` is not UTF-8")).advise(USE_BYTES)),
        },
        Type::Binary(_) | Type::Blob => Ok(Value::Bytes(bytes.to_vec())),
        _ => Err(other_type(name)),
    }
}

/// The value of a new item, or of an optional field that comes to be.
pub(super) fn zero(schema: &Dictionary, ty: &Type) -> Value {
    let (name, ty) = (String::new(), ty.clone());
    schema.initial_value(&quorate::schema::FieldDef { name, ty, nullable: false, default: None })
}

impl Key {
    fn bytes(&self, ty: &Type) -> Answer<&[u8]> {
        // SAFETY: only C makes a key, under the rules.
        unpadded(ty, self.form, unsafe { array(self.data, self.bits as usize, "key") }?, "key")
    }

    fn booleans(&self) -> Answer<Value> {
        let count = u16::try_from(self.bits).map(usize::from);
        let count = count.map_err(|_| Failure::value("a mask must have 0 to 65535 bits"))?;
        // SAFETY: only C makes a key, under the rules.
        let mask = unsafe { array(self.data, count.div_ceil(8), "key") }?;
        Ok(Value::List((0..count).map(|at| (mask[at / 8] >> (at % 8) & 1 == 1).into()).collect()))
    }

    /// The usual kinds of parts, without a copy.
    pub(super) fn part(&self, ty: &Type) -> Option<KeyPart<'_>> {
        Some(match (ty, self.form) {
            (Type::Unsigned(_), b'u') => KeyPart::Unsigned(self.bits),
            (Type::Signed(_), b'i') => KeyPart::Signed(self.bits as i64),
            (Type::Char(_) | Type::String, b'c' | b's') => {
                KeyPart::Text(str::from_utf8(self.bytes(ty).ok()?).ok()?)
            }
            (Type::Binary(_), b'b' | b'c' | b's') => KeyPart::Bytes(self.bytes(ty).ok()?),
            _ => return None,
        })
    }

    pub(super) fn values(schema: &Dictionary, index: &IndexDef, key: &[Key]) -> Answer<Vec<Value>> {
        if key.len() != index.parts.len() {
            return Err(other_type(&index.name));
        }
        let types = index.parts.iter().map(|part| schema.part_type(index, part).0);
        let value = |(part, ty): (&Key, &Type)| match part.form {
            b'u' | b'i' | b'f' => number(schema, ty, (part.form, part.bits), &index.name),
            b'm' => part.booleans(),
            b'r' => Err(other_type(&index.name)),
            _ => owned(ty, part.bytes(ty)?, &index.name),
        };
        key.iter().zip(types).map(value).collect()
    }
}
