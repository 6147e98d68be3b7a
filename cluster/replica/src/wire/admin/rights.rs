//! The bytes of roles and revocations.

use super::request::short_text;
use crate::codec::{wire_enum, wire_struct};
use crate::rights::{Denied, Revoked, UserRole};

wire_enum!(UserRole, "no such role", { 1 => Monitor, 2 => Reader, 3 => Writer, 4 => Operator });
wire_struct!(Denied { has, needs });
wire_enum!(Revoked, "no such revocation", {
    1 => Serial(digits: short_text),
    2 => User(name: short_text),
    5 => Issued { issuer: short_text, serial: short_text },
});
