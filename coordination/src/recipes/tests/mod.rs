//! Tests of the recipes on real databases and sockets.

mod contention;
mod interruptions;
mod leases;
mod locks;
mod paths;
mod structures;
mod watchers;

use std::thread;
use std::time::Duration;

use quorate::Isolation;
use quorate_kit::{Relay, until};

use super::*;
use crate::session::tests::interruptions::lose_answer;
use crate::session::tests::{LIMIT, Node, await_state, code, create, patient};
use crate::{ANY_VERSION, Acl, CreateMode, Error, ErrorCode, Fence, Session, SessionState, Znode};

const MOMENT: Duration = Duration::from_millis(20);

fn names(session: &Session, path: &str) -> Vec<String> {
    session.sync().unwrap();
    place::if_exists(session.children(path)).unwrap().unwrap_or_default().0
}

/// Ends a session as the leader does after its timeout.
fn expire(node: &Node, session: &Session) {
    let end = |tx: &quorate::Transaction<'_>| {
        Ok(node.tree.write(tx, |writer| writer.end_session(session.id(), false).map(drop))?)
    };
    until(|| node.tree.database().transact(Isolation::Serializable, end).is_ok());
}

/// Creates a znode whose next child gets this sequence number.
fn create_with_sequence(node: &Node, path: &str, children_created: i32) {
    let acl = Acl::OPEN.to_vec();
    let znode = Znode { path: path.into(), acl, children_created, ..Znode::default() };
    let store = |tx: &quorate::Transaction<'_>| Ok(node.tree.write(tx, |it| it.restore(&znode))?);
    node.tree.database().transact(Isolation::Serializable, store).unwrap();
}

fn identifiers(contenders: Result<Vec<Contender>, Error>) -> Vec<String> {
    contenders.unwrap().into_iter().map(|contender| contender.identifier).collect()
}
