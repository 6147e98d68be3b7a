//! The bytes of roles, callers and revocations.

use quorate_schema::bytes::{Malformed, Reader};

use super::text;
use crate::codec::{decode_list, decode_option, wire_enum, wire_struct};
use crate::rights::{Caller, Denied, Revocation, Revoked, UserRole};

/// The most classes of a caller. No more fit into the longest certificate.
const CLASSES_MAX: usize = 4_096;

wire_enum!(UserRole, "no such role", { 1 => Monitor, 2 => Reader, 3 => Writer, 4 => Operator });
wire_struct!(Denied { has, needs });
wire_struct!(Caller {
    name: text,
    address: text,
    role,
    classes: listed,
    serial: optional_text,
    expires_unix_s
});
wire_enum!(Revoked, "no such revocation", { 1 => Serial(digits: text), 2 => User(name: text) });
wire_struct!(Revocation { revoked, by: text, at_unix_s });

fn listed(reader: &mut Reader<'_>) -> Result<Option<Vec<String>>, Malformed> {
    decode_option(reader, |reader| decode_list(reader, CLASSES_MAX, "too many classes", text))
}

fn optional_text(reader: &mut Reader<'_>) -> Result<Option<String>, Malformed> {
    decode_option(reader, text)
}
