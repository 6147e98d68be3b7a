//! Who is admitted by whom, and what wrong callers and wrong bytes do.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Instant;

use quorate_kit::certificates::Ca;
use quorate_kit::{PATIENCE, Random, Relay, counters, eventually};

use super::super::wire::{self, Request, Verdict};
use super::{ArbiterClient, ArbiterParams, SECRET, Site, issue, node, read, swap};
use crate::wire::Kind;
use crate::{AdminClient, UserRole};

const OTHER: &str = "the secret of the operators";

#[test]
fn only_the_secret_of_the_nodes_admits_and_the_arbiter_proves_it_too() {
    let mut site = Site::new();
    let arbiter = site.start();
    for params in [node(), node().with_secret(OTHER)] {
        let why = swap(&mut site.client_of(&params), 1, "", "a").unwrap_err();
        assert!(why.contains("no secret in common"), "{why}");
    }
    let changing = node().with_secret(OTHER).with_former_secret(SECRET);
    assert_eq!(read(&mut site.client_of(&changing), 1).unwrap(), "");
    assert_eq!(arbiter.status().counters.refused_connections, 2);

    // A node believes no role's secret.
    site.params = site.params.with_secret(OTHER);
    arbiter.reload(&site.params).unwrap();
    let client = &mut site.client_of(&node().with_secret(OTHER));
    eventually("the new secret counts", || read(client, 1).is_ok());
    let with_role = node().with_secret(SECRET).with_role_secret(UserRole::Operator, OTHER);
    read(&mut site.client_of(&with_role), 1).unwrap_err();
}

#[test]
fn a_welcome_without_the_secret_is_not_believed() {
    let site = Site::new();
    let impostor = TcpListener::bind(&site.params.listen).unwrap();
    let heard = std::thread::spawn(move || {
        let (mut stream, mut heard) = (impostor.accept().unwrap().0, Vec::new());
        stream.write_all(&wire::frame(Kind::Ping, &Verdict::Welcome.encode())).unwrap();
        stream.read_to_end(&mut heard).unwrap();
        heard
    });
    let why = swap(&mut site.client(), 1, "", "a record").unwrap_err();
    assert!(why.contains("no secret in common"), "{why}");
    assert!(!heard.join().unwrap().ends_with(b"a record"));
}

#[test]
fn only_a_node_of_a_trusted_ca_is_admitted_and_only_until_that_ca_is_dropped() {
    let (ca, other, mut site) = (Ca::new(), Ca::new(), Site::new());
    site.params = ArbiterParams::new(&site.params.listen, &site.params.folder);
    site.params.tls = Some(issue(&ca, "node-2"));
    let why = site.params.validate().unwrap_err().to_string();
    assert!(why.contains("the name arbiter.quorate"), "{why}");
    site.params.tls = Some(issue(&ca, "arbiter"));
    let arbiter = site.start();

    let mut foreign = issue(&other, "node-0");
    foreign.ca_file_pem = other.path("both.pem");
    std::fs::write(&foreign.ca_file_pem, format!("{}{}", other.root.pem, ca.root.pem)).unwrap();
    let why = read(&mut site.client_of(&node().with_tls(foreign)), 1).unwrap_err();
    assert!(why.contains("UnknownCA"), "{why}");
    let why = read(&mut site.client_of(&node()), 1).unwrap_err();
    assert!(why.contains("closed") || why.contains("TLS"), "{why}");
    // Pinning lets this client load a certificate that does not name a node.
    let mut user = issue(&ca, "operator").with_verify_mode(crate::VerifyMode::Pinned);
    let pinned = ["operator.pem", "arbiter.pem"].map(|it| std::fs::read(ca.path(it)).unwrap());
    user.ca_file_pem = ca.path("pinned.pem");
    std::fs::write(&user.ca_file_pem, pinned.concat()).unwrap();
    let why = read(&mut site.client_of(&node().with_tls(user)), 1).unwrap_err();
    assert!(why.contains("only a node's certificate"), "{why}");

    let client = &mut site.client_of(&node().with_tls(issue(&ca, "node-0")));
    assert_eq!(swap(client, 1, "", "a").unwrap(), "a");
    issue(&other, "arbiter");
    for file in ["ca.pem", "arbiter.pem", "arbiter.key"] {
        std::fs::copy(other.path(file), ca.path(file)).unwrap();
    }
    eventually("the connection is closed", || arbiter.status().connections == 0);
    read(client, 1).unwrap_err();
}

#[test]
fn a_node_and_an_arbiter_that_are_taken_for_each_other_say_so() {
    let (ca, site) = (Ca::new(), Site::new());
    let _arbiter = site.start();
    let why = AdminClient::connect(&site.params.listen, PATIENCE).unwrap_err().to_string();
    assert!(why.contains("the address of an arbiter, not a node"), "{why}");
    for uses_tls in [false, true] {
        let addresses = quorate_kit::free_addresses(1);
        let mut theirs = quorate_kit::cluster::params(&addresses, &[1], 0).with_secret(SECRET);
        let mut ours = node().with_secret(SECRET);
        if uses_tls {
            theirs = theirs.with_tls(ca.node(0));
            ours = ours.with_tls(issue(&ca, "node-0"));
        }
        let running = counters::open(theirs).unwrap();
        let client = &mut ArbiterClient::new(&addresses[0], &ours.validate().unwrap());
        let why = swap(client, 1, "", "a").unwrap_err();
        let part = if uses_tls { "not to arbiter.quorate" } else { "a node listens" };
        assert!(why.contains(part), "{why}");
        assert!(running.db.cluster_status().is_some());
    }
}

#[test]
fn wrong_bytes_close_their_connection_only() {
    let (ca, mut random) = (Ca::new(), Random::new(57));
    for uses_tls in [false, true] {
        let (mut site, mut params) = (Site::new(), node().with_secret(SECRET));
        if uses_tls {
            site.params.tls = Some(issue(&ca, "arbiter"));
            params = params.with_tls(issue(&ca, "node-0"));
        }
        let (arbiter, client) = (site.start(), &mut site.client_of(&params));
        swap(client, 1, "", "a").unwrap();
        let request = |new: &[u8]| Request { pair: 1, swap: Some((b"a", new)) }.encode();
        let hello = wire::frame(Kind::AdminHello, &wire::encode_hello(None));
        let unadmitted = [hello, wire::frame(Kind::AdminRequest, &request(b"b"))];
        for round in 0..60 {
            let mut bytes = match round % 3 {
                0 => random.bytes(round * 100),
                1 => unadmitted.concat(),
                _ => unadmitted[1].clone(),
            };
            if round > 30 {
                random.damage(&mut bytes);
            }
            let mut stream = TcpStream::connect(&site.params.listen).unwrap();
            let _ = stream.write_all(&bytes).and_then(|()| stream.shutdown(Shutdown::Write));
            let _ = stream.read_to_end(&mut Vec::new());
        }
        let cut = request(b"b")[..20].to_vec();
        for payload in [request(b"\n"), request(&[b'b'; 257]), cut, vec![], vec![0; 2_000]] {
            let deadline = Instant::now() + PATIENCE;
            let mut link = site.client_of(&params).connect().unwrap();
            let error = link.call(wire::frame(Kind::AdminRequest, &payload), deadline).unwrap_err();
            assert_ne!(error.kind(), std::io::ErrorKind::TimedOut);
        }
        assert!(swap(client, 1, "a", "\n").unwrap_err().contains("printable ASCII"));
        assert_eq!(read(client, 1).unwrap(), "a");
        assert!(arbiter.is_running());
    }
}

#[test]
fn under_tls_a_request_may_come_in_pieces_but_not_changed_or_twice() {
    let (ca, mut site) = (Ca::new(), Site::new());
    site.params.tls = Some(issue(&ca, "arbiter"));
    let arbiter = site.start();
    let checked = node().with_secret(SECRET).with_tls(issue(&ca, "node-0")).validate().unwrap();
    for way in ["in pieces", "changed", "twice"] {
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = ArbiterClient::new(&relay.local_addr().unwrap().to_string(), &checked);
        let (admitted, is_admitted) = std::sync::mpsc::channel();
        let asking = std::thread::spawn(move || {
            admitted.send(read(&mut client, 1).unwrap()).unwrap();
            (swap(&mut client, 1, "other", "a").is_ok(), client)
        });
        let mut node = relay.accept().unwrap().0;
        let mut target = TcpStream::connect(&site.params.listen).unwrap();
        target.set_nodelay(true).unwrap();
        let (mut from, mut to) = (target.try_clone().unwrap(), node.try_clone().unwrap());
        let answers = std::thread::spawn(move || {
            let _ = std::io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        });
        let mut buffer = [0; 4_096];
        let request = loop {
            let count = node.read(&mut buffer).unwrap();
            if is_admitted.try_recv().is_ok() {
                break &mut buffer[..count];
            }
            target.write_all(&buffer[..count]).unwrap();
        };
        request[20] ^= u8::from(way == "changed");
        request.chunks(3).for_each(|piece| target.write_all(piece).unwrap());
        let (is_answered, _client) = asking.join().unwrap();
        assert_eq!(is_answered, way != "changed", "{way}");
        if way == "twice" {
            target.write_all(request).unwrap();
        } else {
            let _ = target.shutdown(Shutdown::Write);
        }
        let _ = answers.join().unwrap();
    }
    assert_eq!(arbiter.status().counters.mismatched_swaps, 2);
}

#[test]
fn a_swap_whose_answer_is_lost_is_not_sent_again() {
    let site = Site::new();
    let (arbiter, relay) = (site.start(), Relay::to(&site.params.listen));
    let checked = node().with_secret(SECRET).validate().unwrap();
    let client = &mut ArbiterClient::new(&relay.addr(), &checked);
    read(client, 1).unwrap();
    relay.cut_after(0);
    let why = swap(client, 1, "", "a").unwrap_err();
    assert!(why.contains("closed the connection"), "{why}");
    relay.heal();
    assert_eq!(read(client, 1).unwrap(), "a");
    let counters = arbiter.status().counters;
    assert_eq!((counters.swaps, counters.mismatched_swaps), (1, 0));
    assert_eq!(counters.refused_connections, 0, "it did not even connect again");
}
