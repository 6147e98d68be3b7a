//! The two procedures that the leader runs for all nodes, in a queue of their own.
//!
//! [`writes`] does the requests that a node has gathered from its clients. [`expiry`] ends the
//! sessions that have been silent. [`call`] is the caller's side of both.
//!
//! A guest with the role writer can call them with any bytes. It could write the tree's classes
//! anyway, so they believe its rules and identities, but bound what it does to the leader.

pub(crate) mod call;
pub(crate) mod expiry;
pub(crate) mod writes;

use std::sync::Arc;

use quorate::Database;
use quorate::forks::locks::Mutex;

use crate::error::Error;
use crate::heartbeat::Timekeeper;
use crate::liveness::Ledger;
use crate::tree::{Indexes, Rules, Tree};
use crate::wire::jute::{Malformed, Reader, Writer};

/// The queue of the znode tree's procedures. A short procedure of the application that writes
/// znodes can be registered in it too (`Database::register_in`): then it never conflicts with
/// clients' writes.
pub const QUEUE: &str = "quorate.tree";

/// The names end with the version of the arguments' format.
pub(crate) const WRITE: &str = "quorate.tree.write.1";
pub(crate) const TICK: &str = "quorate.tree.tick.1";

/// Everything that a procedure works with.
pub(crate) struct Leader<'t> {
    pub(crate) tree: Tree<'t>,
    pub(crate) rules: Rules,
    /// The wall clock, for Stats and TTLs. Sessions are timed by the ledger alone.
    pub(crate) time_ms: i64,
    /// The heartbeat needs it too, so no procedure holds it while it writes.
    pub(crate) ledger: &'t Mutex<Ledger>,
}

type Procedure = fn(Leader<'_>, &[u8]) -> Result<Vec<u8>, Error>;

pub(crate) fn register(database: &Database, indexes: Indexes, timekeeper: &Arc<Timekeeper>) {
    for (name, procedure) in [(WRITE, writes::run as Procedure), (TICK, expiry::run)] {
        let timekeeper = Arc::clone(timekeeper);
        database.register_in(QUEUE, name, move |tx, args, context| {
            let mut args = Reader(args);
            let rules = decode_rules(&mut args).map_err(Error::from)?;
            let ledger = &timekeeper.ledger;
            ledger.lock().begin_call((context.epoch(), context.term()), timekeeper.now_ms());
            let (tree, time_ms) = (Tree::new(tx, &indexes), context.time_ms() as i64);
            Ok(procedure(Leader { tree, rules, time_ms, ledger }, args.0)?)
        });
    }
}

pub(crate) fn encode_rules(rules: &Rules, out: &mut Vec<u8>) {
    out.bool(rules.allows_ttl).bool(rules.allows_ephemerals);
    out.bool(rules.enforces_quotas).bool(rules.is_full);
    out.long(rules.max_ephemerals).long(rules.max_sessions).long(rules.journal_bytes);
}

pub(crate) fn decode_rules(reader: &mut Reader<'_>) -> Result<Rules, Malformed> {
    Ok(Rules {
        allows_ttl: reader.bool()?,
        allows_ephemerals: reader.bool()?,
        enforces_quotas: reader.bool()?,
        is_full: reader.bool()?,
        max_ephemerals: reader.long()?,
        max_sessions: reader.long()?,
        journal_bytes: u32::try_from(reader.long()?).map_err(|_| Malformed)?.into(),
    })
}
