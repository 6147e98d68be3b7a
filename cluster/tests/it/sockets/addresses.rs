//! The address that a node listens on, the address that others dial, and the warnings when the two
//! differ.

use crate::support::{
    Cluster, Node, Relay, add, amount, eventually, free_addresses, open, params, side_by_side,
};
use quorate_cluster::{OpenError, ParamsError};
use quorate_kit::Log;

fn refused(result: Result<Node, OpenError>) -> String {
    result.map(|node| node.id).expect_err("it was opened").to_string()
}

#[test]
fn a_waiting_node_names_the_missing_nodes_and_the_reason() {
    let addresses = free_addresses(3);
    let log = Log::default();
    let waits = params(&addresses, &[1, 1, 1], 1).with_connect(2_300, 50);
    let error = log.of(|| refused(open(waits)));
    let dialled = format!("node 0 ({}): not connected (Connection refused)", addresses[0]);
    let called = format!("node 2 ({}) to connect to {}", addresses[2], addresses[1]);
    for text in [error, log.text()] {
        assert!(text.contains(&dialled) && text.contains(&called), "{text}");
    }
}

#[test]
fn a_node_listens_elsewhere_than_others_look_for_it() {
    let own = free_addresses(2);
    let translated = Relay::to(&own[0]);
    let list = [translated.addr().to_owned(), own[1].clone()];
    let first = params(&list, &[1, 1], 0).with_listen(&own[0]);
    let nodes = side_by_side([first, params(&list, &[1, 1], 1)], |one| open(one).unwrap());
    add(&mut nodes[1].db.connect().unwrap(), "a", 1).unwrap();
    add(&mut nodes[0].db.connect().unwrap(), "a", 1).unwrap();
    assert_eq!(amount(&nodes[0].db, "a"), Some(2));
}

#[test]
fn an_address_to_listen_at_is_judged_like_any_other() {
    let listed = || params(&free_addresses(1), &[1], 0);
    for (addr, why) in [
        ("0.0.0.0:7000", "beyond loopback"),
        ("7000", "expected host:port"),
        ("mpi:/0", "nw_type"),
        ("unix:/a\nb", "control characters"),
    ] {
        let error = listed().with_listen(addr).validate().unwrap_err();
        assert!(matches!(error, ParamsError::Listen { .. }), "{error}");
        assert!(error.to_string().contains(why), "{error}");
    }
    listed().with_listen("0.0.0.0:7000").with_insecure(true).validate().unwrap();
}

#[test]
fn a_node_that_is_not_where_the_cluster_looks_for_it_is_told() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    // The last node dials all others, so it reaches the leader whichever node that is.
    cluster.kill(2);
    let mut list = cluster.addresses.clone();
    list[2] = free_addresses(1).remove(0); // as if mistyped
    let log = Log::default();
    let node = log.of(|| open(params(&list, &[1, 1, 1], 2)).unwrap());
    let advice = format!("quorate member address 2 {}", list[2]);
    eventually("a warning", || log.text().contains(&advice));
    drop(node);
}

#[test]
fn a_node_that_only_its_own_machine_reaches_warns_if_another_is_elsewhere() {
    let own = free_addresses(1).remove(0);
    // Node 0 dials no node, so nothing is sent to that address.
    let list = [own, "192.0.2.1:7000".to_owned()];
    let log = Log::default();
    log.of(|| refused(open(params(&list, &[1, 1], 0).with_insecure(true).with_connect(50, 50))));
    eventually("a warning", || log.text().contains("with_listen"));
    assert!(log.text().contains("192.0.2.1:7000"), "{}", log.text());
}
