//! Tests of sessions on real databases and sockets, and the nodes that they run on.

mod cluster;
mod departures;
mod full_disks;
mod guests;
pub(crate) mod interruptions;
pub(crate) mod operations;

use std::fmt::Debug;
use std::thread;
use std::time::Duration;

use quorate::{ClusterNodeParams, ClusterParams, Database, DatabaseParams, Dictionary, Options};
use quorate_kit::{Relay, free_addresses, until};

use crate::{
    Acl, Coordination, CreateMode, Error, ErrorCode, EventKind, Mode, Port, Server, ServerOptions,
    Session, SessionOptions, SessionState, Stat, TreeOptions, Watch, with_tree,
};

pub(crate) const LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Node {
    pub(crate) tree: Coordination,
    /// Its second port is linearizable.
    pub(crate) server: Server,
}

impl Node {
    pub(crate) fn alone() -> Self {
        Self::open(Options::default())
    }

    fn open(options: Options) -> Self {
        let own = Dictionary::parse("declare database t; class Order { string item; };").unwrap();
        let is_in_cluster = options.cluster.is_some();
        let database = Database::open("t", with_tree(&own).unwrap(), options).unwrap();
        let options = TreeOptions {
            heartbeat: Duration::from_millis(50),
            collect_interval: Duration::from_millis(50),
            journal_bytes: 64 << 10,
            ..TreeOptions::default()
        };
        let tree = Coordination::attach(&database, options).unwrap();
        if is_in_cluster {
            drop(database.spawn_listener().unwrap());
        }
        let ports = [Port::new("127.0.0.1:0"), Port::new("127.0.0.1:0").linearizable()];
        let options = ServerOptions { min_session_timeout_ms: 100, ..ServerOptions::default() };
        Self { server: tree.serve(&ports, options).unwrap(), tree }
    }

    /// A relay to the node's first port.
    pub(crate) fn relay(&self) -> Relay {
        Relay::to(&self.server.address().to_string())
    }

    pub(crate) fn local(&self) -> Session {
        self.tree.session(patient()).unwrap()
    }

    pub(crate) fn remote(&self) -> Session {
        Session::connect(&self.server.address().to_string(), patient()).unwrap()
    }
}

impl Session {
    pub(crate) fn watched_paths(&self) -> Vec<String> {
        self.0.shared.lock().table.paths()
    }
}

/// The leader comes first. Dropping a node and its local sessions is a crash to the others.
pub(crate) fn three_nodes(tune: fn(&mut ClusterParams)) -> [Node; 3] {
    three_nodes_with(&DatabaseParams::default(), tune)
}

fn three_nodes_with(database: &DatabaseParams, tune: fn(&mut ClusterParams)) -> [Node; 3] {
    let members = Vec::from_iter(free_addresses(3).iter().map(ClusterNodeParams::new));
    let opening = [0, 1, 2].map(|id| {
        let mut params = ClusterParams::new(id, members.clone()).with_connect(60_000, 20);
        params.election_timeout_ms = 1_500;
        tune(&mut params);
        let options = Options::default().database(database.clone()).cluster(params);
        thread::spawn(|| Node::open(options))
    });
    let mut nodes = opening.map(|thread| thread.join().unwrap());
    until(|| nodes.iter().any(|node| node.tree.mode() == Mode::Leader));
    until(|| nodes.iter().all(|node| node.tree.mode() != Mode::CutOff));
    nodes.sort_by_cached_key(|node| node.tree.mode() != Mode::Leader);
    nodes
}

pub(crate) fn patient() -> SessionOptions {
    SessionOptions { timeout: LIMIT, request_limit: LIMIT, ..SessionOptions::default() }
}

fn short_lived() -> SessionOptions {
    SessionOptions { timeout: Duration::from_secs(2), ..patient() }
}

#[track_caller]
pub(crate) fn create(session: &Session, path: &str, mode: CreateMode) -> Stat {
    session.create(path, None, Acl::OPEN, mode).unwrap().1
}

#[track_caller]
pub(crate) fn code<T: Debug>(result: Result<T, Error>) -> ErrorCode {
    result.unwrap_err().into_code().unwrap()
}

#[track_caller]
fn expect_event(watch: &Watch, kind: EventKind, path: &str) -> i64 {
    let event = watch.recv_timeout(LIMIT).unwrap().expect("an event");
    assert_eq!((event.kind, &*event.path), (kind, path));
    event.zxid
}

#[track_caller]
pub(crate) fn await_state(states: &Watch<SessionState>, wanted: SessionState) {
    while states.recv_timeout(LIMIT).unwrap().expect("a new state") != wanted {}
}
