//! The requests of operators. Any program that reaches a node may send these bytes.

use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::admin::AdminRequest;
use crate::codec::{Wire, wire_enum};

/// The longest request, bytes.
pub const ADMIN_REQUEST_BYTES_MAX: usize = 4 << 10;

/// The longest text in a request, bytes. Every valid address is shorter.
pub const ADMIN_TEXT_BYTES_MAX: usize = 300;

wire_enum!(AdminRequest, "no such admin request", {
    1 => Status,
    2 => AddNode { addr: short_text, rank },
    3 => RemoveNode { node },
    4 => SetRank { node, rank },
    5 => SetAddress { node, addr: short_text },
    6 => TransferLeadership { to },
    7 => Recover,
    8 => Revoke(revoked),
    9 => Reinstate(revoked),
    10 => ResetClock,
});

/// Appends a request.
pub fn encode_admin_request(request: &AdminRequest, writer: &mut Writer) {
    request.encode(writer);
}

/// Reads a request that fills `bytes`.
///
/// # Errors
///
/// [`Malformed`]: no operator's program sends this.
pub fn decode_admin_request(bytes: &[u8]) -> Result<AdminRequest, Malformed> {
    let mut reader = Reader::new(bytes);
    let request = AdminRequest::decode(&mut reader)?;
    reader.finish()?;
    Ok(request)
}

pub(super) fn short_text(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let text = reader.str()?;
    if text.len() > ADMIN_TEXT_BYTES_MAX {
        return Err(reader.malformed("a text longer than any address"));
    }
    Ok(text.to_string())
}
