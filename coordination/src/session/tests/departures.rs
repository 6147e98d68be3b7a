//! The sessions of guests and workers that leave. Their timeout is a day, so only the node's list
//! of claims can end them.

use std::task::Waker;
use std::time::Instant;

use quorate::{AttachOptions, Durability, GuestOptions};

use super::guests::{address, one_node, visit};
use super::*;
use crate::leader::call::Call;
use crate::leader::{WRITE, writes};
use crate::session::encode;
use crate::tree::Caller;
use crate::wire::request::Request;

fn lasting(tree: &Coordination, path: &str) -> Session {
    let timeout = Duration::from_secs(24 * 60 * 60);
    let session = tree.session(SessionOptions { timeout, ..patient() }).unwrap();
    create(&session, path, CreateMode::EPHEMERAL);
    session
}

/// As Python closes a database: its sessions do not tell the leader.
fn leave(tree: Coordination, sessions: impl IntoIterator<Item = Session>) {
    tree.database().close().unwrap();
    sessions.into_iter().for_each(|session| session.abandon());
}

fn exists(tree: &Coordination, path: &str) -> bool {
    tree.read(|tree| tree.exists(path)).unwrap().is_some()
}

/// Acts as a server does for its client.
fn write_at(node: &Node, args: Vec<u8>) {
    let mut call = Call::new(WRITE, node.tree.node.rules(), args);
    until(|| call.poll(node.tree.database(), Waker::noop()).map(Result::unwrap).is_some());
}

fn claims(tree: &Coordination) -> usize {
    tree.node.timekeeper.claims.lock().count()
}

#[test]
fn a_goodbye_ends_the_guests_sessions_and_no_others() {
    let node = one_node();
    let [guest, other] = [(); 2].map(|()| visit(&address(&node), GuestOptions::default()));
    let twin = Coordination::attach(guest.database(), TreeOptions::default()).unwrap();
    let staying = lasting(&other, "/other");
    lasting(&guest, "/abandoned").abandon();
    let sessions = [lasting(&twin, "/twin"), lasting(&guest, "/guest")];
    drop(twin);
    leave(guest, sessions);
    until(|| !exists(&node.tree, "/guest") && !exists(&node.tree, "/twin"));
    staying.sync().unwrap();
    assert!(exists(&node.tree, "/abandoned") && exists(&node.tree, "/other"));
}

#[test]
fn a_session_that_another_client_has_resumed_outlives_its_guest() {
    let node = one_node();
    let guest = visit(&address(&node), GuestOptions::default());
    let sessions = [lasting(&guest, "/moved"), lasting(&guest, "/left")];
    let mut args = Vec::new();
    writes::put_connect(&mut args, &sessions[0].0.shared.lock().connect, false);
    guest.database().close().unwrap(); // or the guest could take the session back
    write_at(&node, args);
    leave(guest, sessions);
    until(|| !exists(&node.tree, "/left"));
    assert!(exists(&node.tree, "/moved"));
}

#[test]
fn a_broken_connection_only_suspends_and_a_later_goodbye_counts() {
    let node = one_node();
    let relay = Relay::to(&address(&node));
    let guest = visit(&relay.addr(), GuestOptions::default().with_addresses([relay.addr()]));
    let session = lasting(&guest, "/mine");
    let states = session.states();
    relay.cut();
    await_state(&states, SessionState::Suspended);
    relay.heal();
    await_state(&states, SessionState::Connected);
    assert!(exists(&node.tree, "/mine"));
    leave(guest, [session]);
    until(|| !exists(&node.tree, "/mine"));
}

#[test]
fn the_next_owner_learns_of_a_workers_sessions() {
    let folder = tempfile::tempdir().unwrap();
    let name = format!("departures-{}", std::process::id());
    let own = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        let owner = Node::open(options.shared_later(&name));
        owner.tree.database().admit_workers().unwrap();
        owner
    };
    let first = own();
    let attached = Database::attach(&name, AttachOptions::default()).unwrap();
    let worker = Coordination::attach(&attached, TreeOptions::default()).unwrap();
    drop(attached);
    let session = lasting(&worker, "/mine");
    let states = session.states();
    drop(first);
    await_state(&states, SessionState::Suspended);
    let next = own();
    await_state(&states, SessionState::Connected);
    assert!(exists(&next.tree, "/mine"));
    leave(worker, [session]);
    until(|| !exists(&next.tree, "/mine"));
}

#[test]
fn the_claims_of_a_silent_guest_last_as_long_as_its_sessions() {
    let node = one_node();
    let relay = Relay::to(&address(&node));
    let guest = visit(&relay.addr(), GuestOptions::default().with_addresses([relay.addr()]));
    let session = lasting(&guest, "/mine");
    let forget = || {
        let later = Instant::now() + Duration::from_secs(3600);
        node.tree.read(|tree| node.tree.node.timekeeper.claims.lock().forget_stale(&tree, later))
    };
    forget().unwrap();
    assert_eq!(claims(&node.tree), 1);
    relay.cut();
    let mut args = Vec::new();
    let caller = Caller { session: session.id(), ids: &[] };
    let close = encode(&Request::Close);
    writes::put_requests(&mut args, caller, 0, [&close[..]].into_iter());
    write_at(&node, args);
    until(|| forget().is_ok() && claims(&node.tree) == 0);
    leave(guest, [session]);
}
