//! Three nodes whose ports are flooded with connections.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate::{ClusterNodeParams, ClusterParams, Database, ListenerHandle, Options};
use quorate_kit::{Log, PATIENCE, free_addresses, poll, side_by_side};

use super::admin::{command, request};
use super::stores::stored;
use super::tls::{hello, open, tls};
use super::words::metric;
use super::{ANY_PORT, ask, options, session, until};
use crate::wire::request::Request;
use crate::{
    Acl, Coordination, ErrorCode, Id, Mode, Port, Server, ServerOptions, TreeOptions,
    tree_dictionary,
};

const CONNECTIONS_MAX: usize = 16;
const HANDSHAKES_MAX: usize = 4;

struct Node {
    id: u32,
    server: Server,
    listener: ListenerHandle,
}

impl Node {
    fn start(id: u32, addresses: &[String]) -> Self {
        let params = ClusterParams::new(id, addresses.iter().map(ClusterNodeParams::new).collect());
        let params = params.with_connect(60_000, 20).with_election(3_000, 50);
        let cluster = Options::default().cluster(params.with_commit_limit(60_000));
        let database = Database::open("flood", tree_dictionary(), cluster).unwrap();
        let listener = database.spawn_listener().unwrap();
        let tree = Coordination::attach(&database, TreeOptions::default()).unwrap();
        until(|| tree.mode() != Mode::CutOff);
        let secure = Port::new(ANY_PORT).tls(tls(|it| it.max_handshakes = HANDSHAKES_MAX));
        let options = ServerOptions { max_connections_per_address: CONNECTIONS_MAX, ..options() };
        Self { id, server: tree.serve(&[ANY_PORT.into(), secure], options).unwrap(), listener }
    }

    fn leave(self) -> u32 {
        self.server.coordination().database().connect().unwrap().detach().unwrap();
        let _ = self.listener.join();
        self.id
    }
}

/// Opens connections in waves, sends a bad or a costly beginning on each, and reads nothing.
fn flood(ports: &[SocketAddr], waves: &AtomicUsize, end: &Receiver<()>) {
    let beginnings: [&[u8]; 8] = [
        b"",
        b"stat",
        b"mntr",
        b"dump",
        b"\x7f\xff\xff\xff",
        b"\0\0\0\x2c\0",
        b"GET /commands/cons HTTP/1.1\r\nHost: localhost\r\n\r\n",
        &hello(),
    ];
    let mut held = Vec::new();
    while end.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
        for bytes in beginnings {
            for mut stream in ports.iter().flat_map(TcpStream::connect) {
                let _ = stream.write_all(bytes); // the server may have refused the connection
                held.push(stream);
            }
        }
        // The ebb lets the test's own questions in, which come from the same address.
        if waves.fetch_add(1, Relaxed) % 8 == 7 {
            held.clear();
        }
    }
}

/// Tries until the server has room for the connection.
fn admitted<T>(attempt: impl FnMut() -> Option<T>) -> T {
    poll(PATIENCE, attempt).expect("the server has room")
}

fn check_guards(server: &Server) {
    let metric = |key| admitted(|| metric(server, key)) as usize;
    until(|| metric("connection_rejected") > metric("tls_handshake_exceeded"));
    assert!(metric("num_alive_connections") <= CONNECTIONS_MAX);
    assert!(metric("outstanding_tls_handshake") <= HANDSHAKES_MAX);
    assert!(open(server, &stored("by-twin.pem")).is_err());
    assert_eq!(ask(server.address(), "GET / HTTP/1.1\r\n\r\n"), "");
    until(|| ask(server.address(), "stmk").contains("not a word"));
    for (head, status) in [
        ("GET /commands HTTP/1.1\r\nHost: a.example", 421),
        ("POST /commands/restore HTTP/1.1\r\nHost: localhost", 405),
        ("GET /commands/snapshot HTTP/1.1\r\nHost: localhost", 404),
        ("GET /commands/ruok HTTP/1.1\r\nHost: localhost", 200),
    ] {
        assert_eq!(admitted(|| Some(request(server, head).status).filter(|it| *it > 0)), status);
    }
}

#[test]
fn guard_20_nodes_commit_and_rejoin_and_guards_hold_during_a_flood() {
    let (log, began, addresses) = (Log::start(), Instant::now(), &free_addresses(3));
    let mut nodes = side_by_side(0..3, |id| Node::start(id, addresses));
    let leads = |node: &Node| metric(&node.server, "synced_followers") == Some(2);
    let place = admitted(|| nodes.iter().position(leads));
    nodes.swap(0, place);
    let [leader, follower, third] = [(); 3].map(|()| nodes.remove(0));
    until(|| command(&follower.server, "leader")["leader_id"] == leader.id + 1);
    let view = command(&follower.server, "voting_view");
    assert_eq!(view["current_config"]["3"]["server_addresses"][0], addresses[2]);

    let mut plain = session(&leader.server);
    let mut ann = open(&follower.server, &stored("ann.pem")).unwrap();
    let flooded = [&leader.server, &follower.server];
    let ports =
        flooded.map(|it| [it.addresses(), &[it.admin_address().unwrap()]].concat()).concat();
    let (waves, (ender, end)) = (AtomicUsize::new(0), crossbeam_channel::bounded(0));
    let third = thread::scope(|scope| {
        let _ender = ender; // a failed assertion ends the flood too
        scope.spawn(|| flood(&ports, &waves, &end));
        until(|| waves.load(Relaxed) > 10);
        let id = third.leave();
        for number in 0..20 {
            plain.create(&format!("/open-{number}"), b"tea", Acl::OPEN);
            let path = format!("/own-{number}");
            ann.create(&path, b"", &[Acl::new(Acl::ALL, Id::new("auth", ""))]);
            plain.call(&Request::Sync { path: "/" }).unwrap();
            assert_eq!(plain.get(&path), Err(ErrorCode::NoAuth));
        }
        until(|| metric(&leader.server, "synced_followers") == Some(1));
        let third = Node::start(id, addresses);
        let mut client = session(&third.server);
        client.create("/back", b"", Acl::OPEN);
        assert_eq!(client.get("/open-19").unwrap(), b"tea");
        until(|| leads(&leader));
        flooded.into_iter().for_each(check_guards);
        third
    });
    // Each server writes ten lines in ten seconds at most; other tests add a few.
    let lines_max = 30 * (began.elapsed().as_secs() as usize / 10 + 1);
    assert!(log.count(&["too many TLS handshakes"]) <= lines_max);
    thread::scope(|scope| {
        for node in [&leader, &follower, &third] {
            assert!(node.server.is_running());
            scope.spawn(|| node.server.coordination().database().connect().unwrap().stop());
        }
    });
}
