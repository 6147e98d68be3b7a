//! The procedure that does clients' requests, and the format of its arguments and its answer.
//!
//! The arguments are groups, one for each connection. The answer has one frame for each connect or
//! request, in order: zxid, error code, body. A refusal is such a frame too, so it costs the other
//! requests of the call nothing. The answer may end early, but not before its first frame; the
//! caller sends the other requests again.

use quorate::forks::locks::Mutex;

use super::Leader;
use crate::acl::Id;
use crate::error::{Error, ErrorCode};
use crate::liveness::Ledger;
use crate::tree::{Caller, TreeWriter};
use crate::wire::connect::Connect;
use crate::wire::jute::{Malformed, Reader, Writer};
use crate::wire::reply;
use crate::wire::request::Request;

/// A call takes no more requests once its arguments, answer or journal record have this size.
pub(crate) const CALL_BYTES: usize = 1 << 20;

/// Each part of a multi may be answered with a Stat, and all must fit into the answer of a call.
const MULTI_PARTS_MAX: usize = 100_000;

/// More identities than a server or session allows. Each is compared with each entry of an ACL.
const IDS_MAX: usize = 4_096;

/// The body of the answer to a `Close` whose session ends in pieces. The client's reply must wait
/// for the last piece.
pub(crate) const ENDING: &[u8] = &[1];

const OPEN: u8 = 1;
const RESUME: u8 = 2;
const REQUESTS: u8 = 3;

/// Appends a group that opens or resumes a session. The body of its answer is the owner, a long.
pub(crate) fn put_connect(args: &mut Vec<u8>, connect: &Connect, is_new: bool) {
    connect.encode_request(args.byte(if is_new { OPEN } else { RESUME }));
}

/// Appends a group of encoded requests. No request may follow a `Close`.
pub(crate) fn put_requests<'r>(
    args: &mut Vec<u8>,
    caller: Caller<'_>,
    owner: i64,
    requests: impl ExactSizeIterator<Item = &'r [u8]>,
) {
    args.byte(REQUESTS).long(caller.session).long(owner).list(caller.ids, Writer::id);
    args.int(requests.len() as i32);
    requests.for_each(|request| _ = args.buffer(Some(request)));
}

/// The leader's answer to one connect or request.
#[derive(Clone, Copy)]
pub(crate) struct Answer<'a> {
    pub(crate) zxid: i64,
    pub(crate) code: i32,
    pub(crate) body: &'a [u8],
}

/// The frames of a call's answer.
pub(crate) fn answers(bytes: &[u8]) -> impl Iterator<Item = Answer<'_>> {
    let mut frames = Reader(bytes);
    std::iter::from_fn(move || {
        let mut frame = Reader(frames.bytes().ok()?);
        Some(Answer { zxid: frame.long().ok()?, code: frame.int().ok()?, body: frame.0 })
    })
}

enum Group<'a> {
    Connect { connect: Connect, is_new: bool },
    Requests { session: i64, owner: i64, ids: Vec<Id>, requests: Vec<&'a [u8]> },
}

fn decode(args: &[u8]) -> Result<Vec<Group<'_>>, Malformed> {
    let (mut reader, mut groups) = (Reader(args), Vec::new());
    while !reader.is_empty() {
        groups.push(match reader.byte()? {
            tag @ (OPEN | RESUME) => {
                let connect = Connect::decode_request(reader.bytes()?)?;
                Group::Connect { connect, is_new: tag == OPEN }
            }
            REQUESTS => Group::Requests {
                session: reader.long()?,
                owner: reader.long()?,
                ids: Some(reader.list(Reader::id)?)
                    .filter(|ids| ids.len() <= IDS_MAX)
                    .ok_or(Malformed)?,
                requests: reader.list(Reader::bytes)?,
            },
            _ => return Err(Malformed),
        });
    }
    Ok(groups)
}

pub(crate) fn run(leader: Leader<'_>, args: &[u8]) -> Result<Vec<u8>, Error> {
    let Leader { tree, rules, time_ms, ledger } = leader;
    let groups = decode(args)?;
    TreeWriter::run(tree, rules, time_ms, |writer| {
        let mut out = Vec::with_capacity(args.len().min(CALL_BYTES));
        for group in &groups {
            match group {
                Group::Connect { .. } if out.len() >= CALL_BYTES => break,
                Group::Connect { connect, is_new } => frame(writer, &mut out, |writer, out| {
                    let owner = admit(writer, connect, *is_new)?;
                    keep_alive(writer, ledger, connect.session, owner, connect.timeout_ms);
                    out.long(owner);
                    Ok(())
                })?,
                Group::Requests { session, owner, ids, requests } => {
                    let present = writer.session(*session)?;
                    let present_owner = present.map(|session| session.owner);
                    if let Some(present) = present.filter(|it| it.owner == *owner) {
                        keep_alive(writer, ledger, present.id, *owner, present.timeout_ms);
                    }
                    for request in requests {
                        writer.act_for(Caller { session: *session, ids });
                        frame(writer, &mut out, |writer, out| match present_owner {
                            None => Err(ErrorCode::SessionExpired.at("")),
                            Some(now) if now != *owner => Err(ErrorCode::SessionMoved.at("")),
                            Some(_) => answer(writer, ledger, *session, request, out),
                        })?;
                        if out.len().max(writer.work_bytes()) >= CALL_BYTES {
                            return Ok(out);
                        }
                    }
                }
            }
        }
        Ok(out)
    })
}

/// A client counts its lease from a request that the leader has answered.
fn keep_alive(
    writer: &mut TreeWriter<'_>,
    ledger: &Mutex<Ledger>,
    session: i64,
    owner: i64,
    timeout_ms: i32,
) {
    if ledger.lock().answer(session, timeout_ms, writer.record_number()) {
        writer.note_session(session, owner);
    }
}

fn frame<'t>(
    writer: &mut TreeWriter<'t>,
    out: &mut Vec<u8>,
    body: impl FnOnce(&mut TreeWriter<'t>, &mut Vec<u8>) -> Result<(), Error>,
) -> Result<(), Error> {
    out.frame(|out| {
        let start = out.len();
        reply::outcome(out.long(0), |out| body(writer, out))?;
        out.patch(start, &writer.zxid().to_be_bytes());
        Ok(())
    })
}

/// A node has applied the call before it answers its client. So no client reads a state older than
/// its `last_zxid`, and only a client of another history has to be refused.
fn admit(writer: &mut TreeWriter<'_>, connect: &Connect, is_new: bool) -> Result<i64, Error> {
    let Connect { last_zxid, timeout_ms, session, password, .. } = *connect;
    if last_zxid > writer.zxid() {
        // Hearing of the end lets the client of a cluster in memory that was restarted begin anew.
        let is_gone = !is_new && writer.session(session)?.is_none();
        return Err(if is_gone { ErrorCode::SessionExpired } else { ErrorCode::BadVersion }.at(""));
    }
    if is_new {
        writer.next_zxid();
        writer.open_session(session, password, timeout_ms).map(|()| 0)
    } else {
        writer.resume_session(session, password, timeout_ms)
    }
}

fn answer(
    writer: &mut TreeWriter<'_>,
    ledger: &Mutex<Ledger>,
    session: i64,
    request: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let request = Request::decode(request)?;
    if matches!(&request, Request::Multi(parts) if parts.len() > MULTI_PARTS_MAX) {
        return Err(ErrorCode::BadArguments.at(""));
    }
    if request.is_write() {
        writer.next_zxid();
    }
    if !matches!(request, Request::Close) {
        return writer.answer(&request, out);
    }
    let in_pieces = !ledger.lock().has_outsider();
    if !writer.end_session(session, in_pieces)? {
        out.raw(ENDING);
    }
    Ok(())
}
