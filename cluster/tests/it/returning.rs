//! Nodes that come back from their folders: once such a node is ready, the cluster can lose another
//! node at once.

use crate::support::disks::Disks;
use crate::support::mini::{Machine, Mini, forced, ranks, ready, set_rank, settings};
use crate::support::{Node, add, amount, eventually};
use quorate_cluster::replica::{Channel, Input, PeerMessage};
use quorate_cluster::{AdminAnswer, AdminRequest};

/// How a node goes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Detaches,
    Stops,
    Dies,
}

/// Three nodes with disks of which node 1 goes. The others commit, and it is started again; until
/// the test lets it, nothing of the log reaches it.
fn returned(way: Way, its_rank: u32) -> Mini {
    let disks: Vec<Machine> = (0..3).map(|_| Machine::default()).collect();
    let mut mini = Mini::open(&[1, 1, 1], &disks, true);
    mini.link_all();
    mini.run_until("all are ready", |mini| (0..3).all(|node| ready(mini, node)));
    mini.commit(1, "before");
    match way {
        Way::Detaches => {
            mini.step(1, Input::Detach);
            mini.run_until("its end", |mini| mini.nodes[1].finished.is_some());
        }
        Way::Stops => {
            mini.step(1, Input::Stop);
            mini.run(100);
        }
        Way::Dies => {}
    }
    (0..2).for_each(|other| mini.cut(1, 2 * other));
    for number in 0..10 {
        mini.commit(0, &format!("fact {number}"));
    }
    if its_rank != 1 {
        mini.operate(0, forced(set_rank(1, its_rank)));
        mini.run(100);
    }
    mini.nodes[1].storage = None;
    mini.reboot(settings(1, &[1, 1, 1]), disks[1].open(true, 1));
    mini.hold(|_, to, message| to == 1 && message.channel() == Channel::Bulk);
    (0..2).for_each(|other| mini.link(1, 2 * other));
    mini
}

#[test]
fn a_node_that_comes_back_is_ready_when_it_has_all_and_counts() {
    for (way, its_rank) in [(Way::Detaches, 1), (Way::Stops, 1), (Way::Dies, 1), (Way::Dies, 3)] {
        let mut mini = returned(way, its_rank);
        for _ in 0..1_000 {
            mini.run(1);
            assert!(!ready(&mini, 1), "{way:?}: ready with only the data on its disk");
        }
        mini.release();
        mini.run_until("it is ready", |mini| ready(mini, 1));
        assert!(mini.nodes[1].knows("fact 9"), "{way:?}");
        let leader = mini.leader().unwrap();
        assert!(ranks(&mini, leader).contains(&(1, its_rank)), "{way:?}");
        // At this very moment another one dies.
        let dies = if leader == 1 { 0 } else { leader };
        (0..3).filter(|other| *other != dies).for_each(|other| mini.cut(dies, other));
        mini.commit(2 - dies, "with two of three");
    }
}

#[test]
fn after_a_restart_of_all_no_node_needs_to_be_asked() {
    let disks: Vec<Machine> = (0..3).map(|_| Machine::default()).collect();
    let mut mini = Mini::open(&[1, 1, 1], &disks, true);
    mini.link_all();
    mini.commit_when_ready("before");
    drop(mini);
    let mut mini = Mini::open(&[1, 1, 1], &disks, true);
    mini.link_all();
    mini.commit_when_ready("after");
    for node in &mini.nodes {
        assert!(node.knows("before"));
        assert_eq!(node.replica.counters().reads_asked, 0, "the election tells enough");
    }
}

/// One node after the other leaves, comes back, and the next one goes as soon as `open` returned.
#[test]
fn nodes_are_restarted_one_after_the_other_without_a_pause() {
    let disks = Disks::new(3);
    let mut nodes = disks.open_all(&[0, 1, 2]);
    let mut sum = 0;
    for round in 0..8 {
        let Node { id, db, listener } = nodes.remove(0);
        if round % 4 < 3 {
            db.connect().unwrap().detach().unwrap();
        }
        drop(db);
        let _ = listener.join();
        let mut con = nodes[0].db.connect().unwrap();
        for _ in 0..20 {
            // A leader may have gone just now, and a link may be on its way.
            eventually("two of three commit", || add(&mut con, "shared", 1).is_ok());
            sum += 1;
        }
        drop(con);
        nodes.push(disks.open(id).unwrap());
        assert!(amount(&nodes[2].db, "shared") >= Some(sum), "round {round}: it lacks commits");
    }
}

/// A node asked the others about its disk, and its last question arrives on its next link.
#[test]
fn a_late_question_cuts_no_node_off() {
    let mut mini = Mini::start(&[1, 1, 1]);
    mini.link_all();
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.run(500);
    let leader = mini.leader().unwrap();
    let (late, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let from = mini.nodes[late].identity;
    mini.step(leader, Input::Receive { from, message: PeerMessage::AskDisk });
    mini.run_until("it wants to be heard", |mini| mini.nodes[late].wants_links);
    for peer in [leader, other] {
        mini.cut(late, peer);
        mini.link(late, peer);
    }
    mini.commit(other, "after");
    mini.run_until("it follows", |mini| mini.nodes[late].knows("after"));
}

#[test]
fn after_all_have_detached_each_node_names_the_last_one() {
    for count in [3, 5] {
        let ranks = vec![1; count];
        let disks: Vec<Machine> = (0..count).map(|_| Machine::default()).collect();
        let mut mini = Mini::open(&ranks, &disks, true);
        mini.link_all();
        mini.commit_when_ready("before");
        let last = mini.leader().unwrap();
        let others: Vec<usize> = (0..count).filter(|node| *node != last).collect();
        // The log of the first one does not show that it is out: by that log it has a quorum.
        let first = others[0];
        mini.hold(move |_, to, message| to == first && message.channel() == Channel::Bulk);
        for &node in &others {
            mini.step(node, Input::Detach);
            mini.run_until("its end", |mini| mini.nodes[node].finished.is_some());
        }
        drop(mini);
        let mut mini = Mini::open_again(&ranks, &disks, true, 1);
        for (at, &a) in others.iter().enumerate() {
            others[..at].iter().for_each(|&b| mini.link(a, b));
        }
        mini.run(2_000);
        for &node in &others {
            let status = mini.nodes[node].replica.status();
            let (awaited, why) = &status.waiting_for[0];
            assert!(!status.quorum && awaited.0 as usize == last, "{node}: {status:?}");
            assert!(why.contains("`detach`"), "{node}: {why}");
            let answer = mini.operate_now(node, set_rank(0, 2));
            let AdminAnswer::Refused(error) = answer else { panic!("{answer:?}") };
            assert!(error.to_string().contains(&format!("Start node {last} or")), "{error}");
        }
        let answer = mini.operate_now(first, AdminRequest::Recover);
        assert!(format!("{answer:?}").contains("has a newer log"), "{answer:?}");
        others.iter().for_each(|&node| mini.link(node, last));
        mini.commit_when_ready("after");
    }
}
