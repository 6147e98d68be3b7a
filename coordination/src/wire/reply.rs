//! The parts that replies share: the header, watch events, and the entries of a multi.

use super::jute::Writer;
use super::op;
use crate::error::{Error, ErrorCode};
use crate::znode::{EventKind, Lifetime, Znode};

/// The xid of a watch event.
pub(crate) const EVENT_XID: i32 = -1;

/// The state that every event names: the client is connected.
const CONNECTED: i32 = 3;

/// Appends a reply's error code and body. After a refusal only the code is left.
pub(crate) fn outcome(
    out: &mut Vec<u8>,
    body: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>,
) -> Result<(), Error> {
    let start = out.len();
    if let Err(error) = body(out.int(0)) {
        out.truncate(start);
        out.int(error.into_code()?.number());
    }
    Ok(())
}

/// Appends a whole frame that refuses a request.
pub(crate) fn refusal(out: &mut Vec<u8>, xid: i32, zxid: i64, code: ErrorCode) {
    out.frame(|out| _ = out.int(xid).long(zxid).int(code.number()));
}

/// Appends a whole frame with a watch event.
pub(crate) fn event(out: &mut Vec<u8>, zxid: i64, kind: EventKind, path: &str) {
    out.frame(|out| {
        out.int(EVENT_XID).long(zxid).int(0).int(kind as i32).int(CONNECTED).text(path);
    });
}

/// Appends the header of a part of a multi that succeeded.
pub(crate) fn part(out: &mut Vec<u8>, op: i32) -> &mut Vec<u8> {
    out.int(op).bool(false).int(0)
}

/// Appends a part of a multi that failed or, with the code 0, was taken back.
pub(crate) fn failed_part(out: &mut Vec<u8>, code: i32) {
    out.int(op::ERROR).bool(false).int(code).int(code);
}

pub(crate) fn end_of_parts(out: &mut Vec<u8>) -> &mut Vec<u8> {
    out.int(-1).bool(true).int(-1)
}

/// Appends one znode of a subtree. The znodes follow each other up to the end of the frame.
pub(crate) fn znode(out: &mut Vec<u8>, znode: &Znode) {
    let lifetime = match znode.lifetime {
        Lifetime::Persistent | Lifetime::Provisional => 0,
        Lifetime::Ephemeral => -1,
        Lifetime::Container => -2,
        Lifetime::Ttl(ttl_ms) => ttl_ms,
    };
    out.text(&znode.path).buffer(znode.data.as_deref()).stat(&znode.stat).acl(&znode.acl);
    out.long(lifetime).int(znode.children_created);
}
