//! Floods of silent connections, and which connections survive them.
//!
//! Linux answers on all of 127.0.0.0/8, so one machine can be many strangers.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream as StdTcpStream};

use socket2::{Domain, Socket as RawSocket, Type};

use super::super::admin::AdminState;
use super::*;
use crate::params::ClusterNodeParams;
use crate::wire::{AdminHello, FrameWriter, Hello, Kind, Stamp};

/// One node of two, on TCP, and strangers around it.
struct Besieged {
    net: Net,
    address: SocketAddr,
    strangers: Vec<StdTcpStream>,
}

impl Besieged {
    fn new() -> Self {
        let addresses = free_addresses(2);
        let nodes = addresses.iter().map(ClusterNodeParams::new).collect();
        let mut net = Net::new();
        net.open_by(&ClusterParams::new(0, nodes));
        Self { net, address: addresses[0].parse().unwrap(), strangers: Vec::new() }
    }

    /// Connects from 127.0.x.y, and gives the node an iteration to accept.
    fn call(&mut self, from: u16) -> StdTcpStream {
        let raw = RawSocket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let [high, low] = from.to_be_bytes();
        raw.bind(&SocketAddr::from((Ipv4Addr::new(127, 0, high, low), 0)).into()).unwrap();
        raw.connect(&self.address.into()).unwrap();
        self.net.iteration_of(&[0]);
        self.net.now -= STEP_MS; // nothing here ends by the clock
        raw.into()
    }

    fn crowd(&mut self, from: u16, count: usize) {
        for _ in 0..count {
            let stranger = self.call(from);
            self.strangers.push(stranger);
        }
    }

    /// How many connections the node holds.
    fn held(&self) -> usize {
        self.net.ends[0].transport.connections.len()
    }

    /// Sends a node's hello, or else an admin hello, and returns the kind of the answer.
    fn greet(&mut self, stream: &mut StdTcpStream, hello: Option<Hello>) -> Option<Kind> {
        let mut frame = FrameWriter::new();
        match hello {
            Some(hello) => hello.encode(frame.writer()),
            None => AdminHello::default().encode(frame.writer()),
        }
        let kind = if hello.is_some() { Kind::Hello } else { Kind::AdminHello };
        for part in frame.finish(kind, Stamp::default()).unwrap() {
            stream.write_all(part.as_slice()).ok()?;
        }
        self.net.iteration_of(&[0]);
        self.net.iteration_of(&[0]);
        let mut bytes = [0; 1 << 10];
        let count = stream.read(&mut bytes).ok().filter(|count| *count > 0)?;
        let mut incoming = crate::wire::Incoming::new();
        incoming.feed(&bytes[..count]);
        incoming.next_frame(1 << 16).unwrap().map(|(header, _)| header.kind)
    }
}

fn hello_of_node_one() -> Hello {
    let identity = Identity { node: NodeId(1), incarnation: Incarnation(5) };
    let epoch = Epoch::default();
    let card = Card { identity, nonce: 6, cluster_id: 0, epoch, node_count: 2 };
    Hello::new(card, NodeId(0), Channel::Control)
}

#[test]
fn no_crowd_of_strangers_takes_the_place_of_a_node() {
    let mut siege = Besieged::new();
    let mut node = siege.call(1);
    for from in 2..302 {
        siege.crowd(from, 2);
    }
    assert_eq!(siege.held(), 1 + 48, "the node, and as many strangers as may be");
    assert_eq!(siege.greet(&mut node, Some(hello_of_node_one())), Some(Kind::Welcome));
    // The flood does not keep out a node that calls now either.
    let mut node = siege.call(1);
    assert_eq!(siege.greet(&mut node, Some(hello_of_node_one())), Some(Kind::Welcome));
}

#[test]
fn one_stranger_takes_no_other_strangers_place() {
    let mut siege = Besieged::new();
    // A node that calls from an address that is not in the list.
    let mut node = siege.call(2);
    siege.crowd(3, 200);
    assert_eq!(siege.held(), 1 + 12);
    // More strangers with as many connections each: the addresses with the most lose their oldest.
    for from in 4..20 {
        siege.crowd(from, 12);
    }
    assert_eq!(siege.held(), 48);
    assert_eq!(siege.greet(&mut node, Some(hello_of_node_one())), Some(Kind::Welcome));
}

#[test]
fn strangers_leave_room_for_an_operator_on_a_nodes_machine() {
    let mut siege = Besieged::new();
    let mut admins = Vec::new();
    let mut open = |siege: &mut Besieged, from| {
        let mut admin = siege.call(from);
        assert_eq!(siege.greet(&mut admin, None), Some(Kind::AdminWelcome));
        admins.push(admin);
        siege.held()
    };
    assert_eq!(open(&mut siege, 1), 1);
    for from in 2..30 {
        assert!(open(&mut siege, from) <= 1 + 4, "strangers give way to strangers");
    }
    assert_eq!(siege.held(), 1 + 4);
    // Even if every open admin connection stays busy forever.
    for connection in siege.net.ends[0].transport.connections.values_mut() {
        connection.state = State::Admin(AdminState::Busy);
    }
    let mut stranger = siege.call(99);
    assert_eq!(siege.greet(&mut stranger, None), Some(Kind::Reject));
    assert_eq!(open(&mut siege, 1), 1 + 4 + 1);
}

#[test]
fn a_stranger_takes_no_operators_place() {
    let mut siege = Besieged::new();
    let mut admins = Vec::new();
    let mut greet = |siege: &mut Besieged, from| {
        let mut admin = siege.call(from);
        let answer = siege.greet(&mut admin, None);
        admins.push(admin);
        answer
    };
    for _ in 0..8 {
        assert_eq!(greet(&mut siege, 1), Some(Kind::AdminWelcome));
    }
    assert_eq!(greet(&mut siege, 99), Some(Kind::Reject));
    let open = siege.net.ends[0].transport.connections.values();
    assert_eq!(open.filter(|c| matches!(c.state, State::Admin(_))).count(), 8);
}

/// A node that stops while it dials hangs up: before its hello or after it, by a close or a reset.
#[test]
fn a_caller_that_hangs_up_in_its_handshake_causes_no_warning() {
    let log_until_closed = |mut siege: Besieged| {
        let log = Log::default();
        log.of(|| {
            siege.net.until("no connection", |ends| ends[0].transport.connections.is_empty())
        });
        assert!(log.text().contains("had not identified itself"), "{}", log.text());
        log.text()
    };
    for (says_hello, resets) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut siege = Besieged::new();
        let mut caller = siege.call(1);
        if says_hello {
            assert_eq!(siege.greet(&mut caller, Some(hello_of_node_one())), Some(Kind::Welcome));
        }
        RawSocket::from(caller).set_linger(resets.then_some(Duration::ZERO)).unwrap();
        let log = log_until_closed(siege);
        assert!(!log.contains("WARN"), "{log}");
    }
    let mut siege = Besieged::new();
    siege.call(1).write_all(&[0xFF; 100]).unwrap();
    let log = log_until_closed(siege);
    assert!(log.contains("WARN"), "bytes that are no frame deserve a warning: {log}");
}
