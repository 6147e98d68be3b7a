//! The requests of operators. Any application that reaches a node may send these bytes.

use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::admin::AdminRequest;
use crate::codec::{Wire, wire_enum};

/// The longest request, bytes.
pub const ADMIN_REQUEST_BYTES_MAX: usize = 4 << 10;

/// The longest text in a request, bytes. Every valid address is shorter.
pub const ADMIN_TEXT_BYTES_MAX: usize = 300;

/// The tag of [`AdminRequest::Forced`] below.
const FORCED: u8 = 15;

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
    15 => Forced(request: (encode_forced, decode_forced)),
    16 => Position,
});

fn encode_forced(request: &AdminRequest, writer: &mut Writer) {
    let mut inner = Writer::new();
    request.unforced().0.encode(&mut inner);
    writer.bytes(&inner.finish());
}

/// Forced requests do not nest, so that no input decides the depth of the stack.
fn decode_forced(reader: &mut Reader<'_>) -> Result<Box<AdminRequest>, Malformed> {
    match reader.bytes()? {
        [FORCED, ..] => Err(reader.malformed("a request is forced twice")),
        bytes => decode_admin_request(bytes).map(Box::new),
    }
}

/// Appends a request.
pub fn encode_admin_request(request: &AdminRequest, writer: &mut Writer) {
    request.encode(writer);
}

/// Reads a request that fills `bytes`.
///
/// # Errors
///
/// [`Malformed`]: no operator's application sends this.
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
