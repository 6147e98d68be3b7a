//! A guest that cannot read key suffixes holds the first one back, and is refused after it.

use std::net::TcpStream;

use quorate_cluster::wire::{
    AdminHello, AdminWelcome, Kind, READS, READS_GUESTS, READS_KEY_SUFFIXES,
};
use quorate_engine::SchemaChangeError;
use quorate_schema::bytes::Reader;

use super::doors::{receive, send};
use crate::support::{Cluster, eventually};

/// The connection, and the node's answer to the visit.
fn visit_as_older(address: &str) -> (TcpStream, String) {
    let older = TcpStream::connect(address).unwrap();
    let reads = (READS | READS_GUESTS) & !READS_KEY_SUFFIXES;
    send(&older, Kind::AdminHello, 0, |to| {
        AdminHello { reads, ..AdminHello::default() }.encode(to)
    });
    let welcome = AdminWelcome::decode(&mut Reader::new(&receive(&older))).unwrap();
    send(&older, Kind::Guest, welcome.connection_epoch, |to| to.raw(&[1, 0, 0, 0]));
    let answer = String::from_utf8_lossy(&receive(&older)).into_owned();
    (older, answer)
}

#[test]
fn an_older_guest_of_any_node_holds_the_first_suffix_back() {
    let cluster = Cluster::start(&[1, 1]);
    let change = |node| {
        let from = cluster.db(node).dictionary();
        let to = from.including("class Job { autoid id; int4 state; tree<state> i then id; };");
        cluster.db(node).change_schema(from, &to.unwrap())
    };
    let (older, _) = visit_as_older(&cluster.addresses[1]);
    eventually("the other node has heard of it", || {
        let status = cluster.db(0).cluster_status().unwrap();
        status.members[1].health.as_ref().is_some_and(|health| health.guests == 1)
    });
    for node in [0, 1] {
        let Err(SchemaChangeError::Unsupported { reason }) = change(node) else { panic!("{node}") };
        assert!(reason.starts_with("a guest of node 1"), "{reason}");
    }
    drop(older);
    eventually("it has left", || change(0).is_ok());
    assert!(visit_as_older(&cluster.addresses[0]).1.contains("Upgrade the guest"));
    cluster.stop();
}
