//! Sessions on guests: moves, silence, the node's rules, and calls that make no sense.

use quorate::{CallError, CallOptions, GuestOptions, Isolation};

use super::*;
use crate::leader::{TICK, WRITE, encode_rules, expiry, writes};
use crate::session::encode;
use crate::tree::Caller;
use crate::wire::connect::Connect;
use crate::wire::request::Request;
use crate::{ANY_VERSION, WatchMode};

pub(super) fn address(node: &Node) -> String {
    let database = node.tree.database();
    let own = database.cluster_status().unwrap().node_id;
    database.nodes().swap_remove(own.0 as usize).addr
}

pub(super) fn visit(address: &str, options: GuestOptions) -> Coordination {
    let database = Database::visit(address, options.with_timeout(LIMIT)).unwrap();
    Coordination::attach(&database, TreeOptions::default()).unwrap()
}

pub(super) fn one_node() -> Node {
    let members = vec![ClusterNodeParams::new(&free_addresses(1)[0])];
    let node = Node::open(Options::default().cluster(ClusterParams::new(0, members)));
    until(|| node.tree.mode() == Mode::Leader);
    node
}

#[test]
fn a_guests_session_and_watch_move_when_its_node_dies_as_the_leader() {
    let [leader, follower, _other] = three_nodes(|_| {});
    let guest = visit(&address(&leader), GuestOptions::default());
    let session = guest.session(patient()).unwrap();
    create(&session, "/mine", CreateMode::EPHEMERAL);
    let watch = session.watch("/mine", WatchMode::Persistent).unwrap();
    drop(leader);
    session.sync().unwrap();
    follower.local().set("/mine", None, ANY_VERSION).unwrap();
    expect_event(&watch, EventKind::DataChanged, "/mine");
    until(|| guest.mode() == Mode::Observer);
    session.sync().unwrap();
    session.close().unwrap();
    assert!(guest.read(|tree| tree.exists("/mine")).unwrap().is_none());
    until(|| guest.node.unconfirmed_for().is_zero());
}

#[test]
fn a_guest_that_is_cut_off_knows_the_danger_first_and_an_idle_one_stays() {
    let [leader, follower, _other] = three_nodes(|_| {});
    let idle = visit(&address(&follower), GuestOptions::default()).session(short_lived()).unwrap();
    let relay = Relay::to(&address(&follower));
    let guest = visit(&relay.addr(), GuestOptions::default().with_addresses([relay.addr()]));
    let cut = guest.session(short_lived()).unwrap();
    let (lease, observer) = (cut.lease(), leader.local());
    create(&cut, "/cut", CreateMode::EPHEMERAL);
    observer.sync().unwrap();
    let watch = observer.get_watched("/cut").unwrap().1;
    relay.freeze();
    expect_event(&watch, EventKind::Deleted, "/cut");
    assert_eq!((cut.state(), lease.left()), (SessionState::Suspended, Duration::ZERO));
    relay.heal();
    await_state(&cut.states(), SessionState::Expired);
    idle.sync().unwrap();
}

#[test]
fn a_guest_renews_a_lease_without_a_write() {
    let [leader, follower, _other] = three_nodes(|_| {});
    let guest = visit(&address(&follower), GuestOptions::default());
    let session = guest.session(SessionOptions::default()).unwrap();
    let (lease, index) = (session.lease(), || leader.tree.database().visible_index());
    // A busy machine may need a write now and then.
    until(|| {
        let (before, mut left) = (index(), lease.left());
        until(|| std::mem::replace(&mut left, lease.left()) < left);
        index() == before && !lease.is_stale()
    });
}

#[test]
fn a_guest_writes_by_the_rules_of_its_node_unless_it_is_read_only() {
    let node = one_node();
    let guest = visit(&address(&node), GuestOptions::default());
    let written = guest.database().transact(Isolation::Serializable, |tx| {
        Ok(guest.write(tx, |tree| tree.create("/a", None, Acl::OPEN, CreateMode::PERSISTENT))?)
    });
    written.unwrap();
    assert_eq!(guest.node.rules(), node.tree.node.rules());
    let reader = visit(&address(&node), GuestOptions::default().with_read_only(true));
    assert!(reader.read(|tree| tree.exists("/a")).unwrap().is_some());
    assert!(reader.session(patient()).unwrap_err().to_string().contains("read-only"));
}

#[test]
fn damaged_calls_and_questions_of_a_guest_harm_neither_leader_nor_tree() {
    let node = one_node();
    let guest = visit(&address(&node), GuestOptions::default());
    let mut rules = Vec::new();
    encode_rules(&node.tree.node.rules(), &mut rules);
    let (mut write, caller) = (rules.clone(), Caller { session: 7, ids: &[] });
    let connect = Connect { session: 7, timeout_ms: 100, ..Connect::default() };
    writes::put_connect(&mut write, &connect, true);
    let requests =
        [Request::Sync { path: "/" }, Request::Close, Request::Close].map(|it| encode(&it));
    writes::put_requests(&mut write, caller, 0, requests.iter().map(Vec::as_slice));
    let tick = [rules, expiry::arguments(50, &[7], &["/".into(), String::new()], 1)].concat();
    for (name, whole) in [(WRITE, write), (TICK, tick)] {
        for (at, byte) in (0..whole.len()).flat_map(|at| [(at, 0x7f), (at, 0x80)]) {
            let mut args = whole.clone();
            args[at] = byte;
            let called = guest.database().call_async(name, &args, CallOptions::default()).wait();
            assert!(!matches!(called, Err(CallError::Panicked { .. })), "{called:?}");
            guest
                .database()
                .ask_service("quorate.tree.guest.1", &args[at..], LIMIT)
                .wait()
                .unwrap();
        }
    }
    node.tree.read(|tree| tree.check()).unwrap();
    let timeout = Duration::from_millis(100);
    let silent = guest.session(SessionOptions { timeout, ..patient() }).unwrap();
    silent.abandon();
    until(|| node.tree.read(|tree| tree.session(silent.id())).unwrap().is_none());
}
