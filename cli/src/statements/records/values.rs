//! The values of a row as bytes, each behind a tag for its type. References cannot travel.

use quorate::Value;
use quorate::schema::bytes::{Malformed, Reader, Writer};

/// A value takes 32 times the bytes of the shortest that is sent, so their number is limited.
const VALUES_MAX: usize = 1 << 20;

/// This limits the recursion.
const DEPTH_MAX: usize = 64;

pub(crate) fn write(to: &mut Writer, value: &Value) {
    match value {
        Value::Null => to.u8(0),
        Value::Boolean(value) => number(to, 1, (*value).into()),
        Value::Signed(value) => number(to, 2, value.cast_unsigned()),
        Value::Unsigned(value) => number(to, 3, *value),
        Value::Float(value) => number(to, 4, value.to_bits().into()),
        Value::Double(value) => number(to, 5, value.to_bits()),
        Value::Date(value) => number(to, 6, value.cast_unsigned().into()),
        Value::Time(value) => number(to, 7, *value),
        Value::DateTime(value) => number(to, 8, value.cast_unsigned()),
        Value::Enum(value) => number(to, 9, value.cast_unsigned().into()),
        Value::Text(text) => {
            to.u8(10);
            to.str(text);
        }
        Value::Bytes(bytes) => {
            to.u8(11);
            to.bytes(bytes);
        }
        Value::Struct(values) | Value::List(values) => {
            let tag = if matches!(value, Value::Struct(_)) { 12 } else { 13 };
            number(to, tag, values.len() as u64);
            values.iter().for_each(|value| write(to, value));
        }
        Value::Ref(_) => to.u8(u8::MAX),
    }
}

fn number(to: &mut Writer, tag: u8, bits: u64) {
    to.u8(tag);
    to.u64(bits);
}

/// Reads a row of `width` values.
pub(super) fn read_row(from: &mut Reader<'_>, width: usize) -> Result<Vec<Value>, Malformed> {
    read_list(from, width as u64, DEPTH_MAX, &mut { VALUES_MAX })
}

fn read_list(
    from: &mut Reader<'_>,
    count: u64,
    depth_left: usize,
    values_left: &mut usize,
) -> Result<Vec<Value>, Malformed> {
    if count > *values_left as u64 || depth_left == 0 {
        return Err(from.malformed("a row with too many values"));
    }
    *values_left -= count as usize;
    (0..count).map(|_| read(from, depth_left - 1, values_left)).collect()
}

fn read(
    from: &mut Reader<'_>,
    depth_left: usize,
    values_left: &mut usize,
) -> Result<Value, Malformed> {
    Ok(match from.u8()? {
        0 => Value::Null,
        1 => Value::Boolean(from.u64()? != 0),
        2 => Value::Signed(from.i64()?),
        3 => Value::Unsigned(from.u64()?),
        4 => Value::Float(f32::from_bits(from.u64()? as u32)),
        5 => Value::Double(f64::from_bits(from.u64()?)),
        6 => Value::Date(from.u64()? as i32),
        7 => Value::Time(from.u64()?),
        8 => Value::DateTime(from.i64()?),
        9 => Value::Enum(from.u64()? as i32),
        10 => Value::Text(from.str()?.to_owned()),
        11 => Value::Bytes(from.bytes()?.to_vec()),
        tag @ (12 | 13) => {
            let count = from.u64()?;
            let values = read_list(from, count, depth_left, values_left)?;
            if tag == 12 { Value::Struct(values) } else { Value::List(values) }
        }
        _ => return Err(from.malformed("a value of an unknown type")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_refused_if_it_is_cut_off_too_deep_or_too_wide() {
        let bytes = |value: &Value| {
            let mut to = Writer::new();
            write(&mut to, value);
            to.finish()
        };
        let read = |bytes: &[u8]| read_row(&mut Reader::new(bytes), 1).ok();
        let good = Value::Struct(vec![Value::Date(-1), "é".into(), Value::List(vec![Value::Null])]);
        let whole = bytes(&good);
        assert_eq!(read(&whole), Some(vec![good]));
        assert!((0..whole.len()).all(|length| read(&whole[..length]).is_none()));
        let deep = (0..DEPTH_MAX).fold(Value::Null, |inner, _| Value::List(vec![inner]));
        assert_eq!(read(&bytes(&deep)), None);
        assert_eq!(read(&bytes(&Value::List(vec![Value::Null; VALUES_MAX]))), None);
    }
}
