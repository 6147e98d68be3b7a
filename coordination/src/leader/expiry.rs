//! The end of silent sessions, of empty containers and of old TTL znodes.
//!
//! The leader's heartbeat calls the tick procedure when its [ledger](crate::liveness) has overdue
//! sessions, or znodes seem due. Beside an outsider every node calls it at each heartbeat, with the
//! sessions that it has heard from.

use super::Leader;
use super::writes::CALL_BYTES;
use crate::error::Error;
use crate::tree::TreeWriter;
use crate::wire::jute::{Reader, Writer};

/// The answer of a tick that has left work for the next.
pub(crate) const MORE: &[u8] = &[1];

/// The arguments of a tick: the node's interval, the living sessions, the znodes that seem due,
/// and the limit for unused containers.
pub(crate) fn arguments(
    heartbeat_ms: u64,
    heard: &[i64],
    due: &[String],
    unused_ms: i64,
) -> Vec<u8> {
    let mut args = Vec::new();
    args.long(heartbeat_ms as i64);
    args.list(heard, |out, id| out.long(*id)).list(due, |out, path| out.text(path));
    args.long(unused_ms);
    args
}

pub(crate) fn run(leader: Leader<'_>, args: &[u8]) -> Result<Vec<u8>, Error> {
    let Leader { tree, rules, time_ms, ledger } = leader;
    let mut args = Reader(args);
    let (heartbeat_ms, named) = (args.long()?, args.list(Reader::long)?);
    let due = args.list(Reader::text)?;
    // Nodes of the first releases neither send nor read this.
    let unused_ms = args.long().unwrap_or(0);
    let mut heard = Vec::new();
    for id in named {
        heard.extend(tree.session(id)?.map(|session| session.id)); // invented ids get no timers
    }
    let (overdue, in_pieces) = {
        let mut ledger = ledger.lock();
        ledger.allow_for(heartbeat_ms);
        ledger.glance(&tree)?;
        ledger.hear_by_call(&heard);
        (ledger.overdue(), !ledger.has_outsider())
    };
    TreeWriter::run(tree, rules, time_ms, |writer| {
        due.iter().try_for_each(|path| writer.collect(path, unused_ms))?;
        for id in overdue {
            let Some(session) = writer.session(id)? else { continue };
            if !session.is_ending() {
                tracing::info!("session {id:#x} expires");
            }
            writer.next_zxid();
            let has_ended = writer.end_session(id, in_pieces)?;
            if !has_ended || writer.work_bytes() >= CALL_BYTES {
                return Ok(MORE.to_vec());
            }
        }
        Ok(Vec::new())
    })
}
