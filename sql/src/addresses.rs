//! IP addresses as text, and the functions that turn them into the values of columns and back.

use std::net::{IpAddr, Ipv4Addr};

use quorate::schema::Type;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

type Conversion = fn(ValueRef<'_>) -> Option<Value>;

/// Each with what it takes.
const FUNCTIONS: [(&str, &str, Conversion); 4] = [
    ("inet_aton", "an IPv4 address, such as '192.0.2.1'", |given| {
        Some(given.as_str().ok()?.parse::<Ipv4Addr>().ok()?.to_bits().into())
    }),
    ("inet_ntoa", "an integer from 0 to 4294967295", |given| {
        Some(Ipv4Addr::from_bits(given.as_i64().ok()?.try_into().ok()?).to_string().into())
    }),
    ("inet6_aton", "an address, such as '192.0.2.1' or '2001:db8::1'", |given| {
        Some(octets(given.as_str().ok()?)?.into())
    }),
    ("inet6_ntoa", "a blob of 4 or 16 bytes", |given| {
        let bytes = given.as_blob().ok()?;
        let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        Some(short.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string().into())
    }),
];

pub(crate) fn add_functions(connection: &Connection, flags: FunctionFlags) -> Result<()> {
    FUNCTIONS.into_iter().try_for_each(|(name, form, convert)| {
        let wrong =
            move || Error::UserFunctionError(format!("{name}() accepts only {form}").into());
        connection.create_scalar_function(name, 1, flags, move |call| match call.get_raw(0) {
            ValueRef::Null => Ok(Value::Null),
            given => convert(given).ok_or_else(wrong),
        })
    })
}

/// The value of an address in a `uint4` or in bytes.
pub fn address_value(ty: &Type, text: &str) -> Option<quorate::Value> {
    match ty {
        Type::Unsigned(4) => {
            Some(quorate::Value::Unsigned(text.parse::<Ipv4Addr>().ok()?.to_bits().into()))
        }
        Type::Binary(_) => octets(text).map(quorate::Value::Bytes),
        _ => None,
    }
}

/// The bytes and the count of bits in `192.0.2.0/24`. An address alone has all its bits.
pub(crate) fn network(text: &str) -> Option<(Vec<u8>, u32)> {
    let (address, bits) = text.split_once('/').unzip();
    let bytes = octets(address.unwrap_or(text))?;
    let width = 8 * bytes.len() as u32;
    let bits = bits.map_or(Ok(width), str::parse).ok()?;
    (bits <= width).then_some((bytes, bits))
}

fn octets(text: &str) -> Option<Vec<u8>> {
    Some(match text.parse().ok()? {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    })
}
