//! Any one node describes all nodes of its cluster: their figures, and their problems.

use std::time::Duration;

use crate::support::{
    Cluster, Relay, add, dictionary, eventually, free_addresses, open, open_all, params,
};
use quorate_cluster::{
    AdminAnswer, AdminClient, AdminRequest, ClusterStatus, Database, Durability, NodeId, Options,
    ProblemKind, Role, StorageState,
};

fn status(db: &Database) -> ClusterStatus {
    db.cluster_status().unwrap()
}

fn problems(db: &Database) -> Vec<(ProblemKind, Option<u32>)> {
    let found = status(db).problems();
    found.iter().map(|problem| (problem.kind, problem.node.map(|node| node.0))).collect()
}

#[test]
fn one_node_tells_an_operator_of_all_nodes() {
    let cluster = Cluster::start(&[1, 1, 1]);
    for _ in 0..5 {
        add(&mut cluster.db(2).connect().unwrap(), "a", 1).unwrap();
    }
    let mut client = AdminClient::connect(&cluster.addresses[1], Duration::from_secs(60)).unwrap();
    eventually("all reports have the five commits", || {
        let Ok(AdminAnswer::Status(status)) = client.request(&AdminRequest::Status) else {
            panic!("no status")
        };
        let healths: Vec<_> = status.members.iter().filter_map(|one| one.health.as_ref()).collect();
        let is_level = |index| healths.iter().all(|health| health.index == index);
        let leaders = healths.iter().filter(|health| health.role == Role::Leader).count();
        let is_settled = healths.len() == 3 && is_level(status.index) && leaders == 1;
        let has_lag = status.members.iter().any(|member| member.lag != Some(0));
        if !is_settled || has_lag || healths[2].commits < 5 || !status.problems().is_empty() {
            return false;
        }
        assert_eq!(status.can_lose(), Some(1));
        assert_eq!((healths[0].commits, healths[2].commits), (0, 5));
        assert!(healths[2].latency.counts.iter().sum::<u64>() >= 5);
        assert!(healths.iter().all(|it| it.used_bytes > 0 && it.storage == StorageState::Memory));
        let is_timed: Vec<_> = status.members.iter().map(|it| it.round_trip.is_some()).collect();
        assert_eq!((is_timed, &*healths[0].name), (vec![true, false, true], "test"));
        true
    });
    eventually("commits show in the rate", || {
        add(&mut cluster.db(2).connect().unwrap(), "a", 1).unwrap();
        cluster.db(0).health().commits_per_second > Some(0)
    });
}

#[test]
fn the_nodes_that_can_be_lost_are_counted_by_the_greatest_ranks() {
    let mut cluster = Cluster::start(&[2, 1, 1, 1, 0]);
    eventually("any one may fail", || status(cluster.db(0)).can_lose() == Some(1));
    cluster.kill(4);
    eventually("a node is down", || problems(cluster.db(0)) == [(ProblemKind::Down, Some(4))]);
    eventually("it had no vote", || status(cluster.db(0)).can_lose() == Some(1));
    cluster.kill(3);
    eventually("node 0 is needed", || status(cluster.db(1)).can_lose() == Some(0));
    cluster.kill(0);
    eventually("no quorum", || problems(cluster.db(1)).contains(&(ProblemKind::NoQuorum, None)));
    assert_eq!(status(cluster.db(1)).can_lose(), None);
}

#[test]
fn a_node_at_a_mistyped_address_is_named_by_every_node() {
    // Node 2 cannot reach the mistyped address, so node 1 could not join if node 2 were the leader.
    let ranks = [2, 1, 0];
    let mut cluster = Cluster::start(&ranks);
    cluster.kill(1);
    let mut mistyped = cluster.addresses.clone();
    mistyped[1] = free_addresses(1).remove(0);
    cluster.nodes[1] = Some(open(params(&mistyped, &ranks, 1)).unwrap());
    let wanted = [(ProblemKind::WrongAddress, Some(1)), (ProblemKind::Unreachable, Some(1))];
    eventually("the leader knows", || problems(cluster.db(0)) == wanted);
    let text = status(cluster.db(0)).problems().remove(0).text;
    assert!(text.contains(&mistyped[1]) && text.contains(&cluster.addresses[1]), "{text}");
    eventually("node 2 knows that node 1 runs", || problems(cluster.db(2)) == wanted[1..]);
}

#[test]
fn a_frozen_node_is_silent_and_falls_behind() {
    let addresses = free_addresses(2);
    let proxy = Relay::to(&addresses[0]);
    let listed = [proxy.addr(), addresses[1].clone()];
    let nodes =
        open_all([0, 1], |id| params(&listed, &[0, 1], id).with_listen(&addresses[id as usize]));
    let db = &nodes[1].db;
    eventually("a first report", || status(db).members[0].health.is_some());
    proxy.freeze();
    add(&mut db.connect().unwrap(), "a", 1).unwrap();
    eventually("it is noticed", || {
        let frozen = status(db).members.remove(0);
        (frozen.is_silent() || !frozen.connected) && frozen.lag > Some(0)
    });
    assert_eq!(status(db).problems()[0].node, Some(NodeId(0)));
    proxy.heal();
    eventually("it is back", || problems(db).is_empty() && status(db).members[0].lag == Some(0));
}

#[test]
fn a_database_alone_has_a_health_too() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options::default().durable(Durability::sync(folder.path()));
    let db = Database::open("alone", dictionary(), options).unwrap();
    add(&mut db.connect().unwrap(), "a", 1).unwrap();
    let health = db.health();
    assert_eq!((health.ready, health.commits, &health.storage), (true, 1, &StorageState::Ok));
    assert_eq!(health.problems(), []);
}
