//! A guest of a release before 0.3 gets the schema without key suffixes, and holds back the first
//! `decimal`. `cargo xtask released` tries real ones.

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

/// Adds a class at a node.
fn add(cluster: &Cluster, node: u32, class: &str) -> Result<(), SchemaChangeError> {
    let from = cluster.db(node).dictionary();
    cluster.db(node).change_schema(from, &from.including(class).unwrap()).map(drop)
}

#[test]
fn an_older_guest_is_served_beside_a_suffix_and_holds_the_first_decimal_back() {
    const PRICE: &str = "class Price { decimal amount; };";
    let cluster = Cluster::start(&[1, 1]);
    let (older, _) = visit_as_older(&cluster.addresses[1]);
    eventually("the other node has heard of it", || {
        let status = cluster.db(0).cluster_status().unwrap();
        status.members[1].health.as_ref().is_some_and(|health| health.guests == 1)
    });
    add(&cluster, 0, "class Job { autoid id; int4 state; tree<state> i then id; };").unwrap();
    assert!(cluster.db(0).dictionary().has_key_suffixes());
    eventually("node 1 has it too", || cluster.db(1).dictionary().has_key_suffixes());
    for node in [0, 1] {
        let refusal = add(&cluster, node, PRICE);
        let Err(SchemaChangeError::Unsupported { reason }) = refusal else { panic!("{node}") };
        assert!(reason.starts_with("a guest of node 1"), "{reason}");
    }
    let (_, answer) = visit_as_older(&cluster.addresses[0]);
    assert!(answer.contains("tree<state> i;") && !answer.contains("then id"), "{answer}");
    drop(older);
    eventually("they have left", || add(&cluster, 0, PRICE).is_ok());
    assert!(visit_as_older(&cluster.addresses[0]).1.contains("Upgrade the guest"));
    cluster.stop();
}
