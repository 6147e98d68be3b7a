//! After a conflict the next transaction sees the commit that the last one lost to: at the leader,
//! at its followers, and at nodes without a rank.

use std::thread;

use quorate_cluster::replica::Input;
use quorate_cluster::{Database, Durability, Options};
use quorate_engine::{Access, CommitError, CommitOptions, Isolation, TransactionId};
use quorate_schema::Value;

use crate::support::mini::{Mini, has_entries};
use crate::support::{Cluster, add, amount, dictionary, eventually, text};

/// True if it was told that it lost. Panics if its next transaction would not see why.
fn has_lost(mini: &Mini, node: usize, id: TransactionId, winner: &str) -> bool {
    let Some(result) = mini.nodes[node].completed.get(&id) else { return false };
    assert_eq!(result, &Err(CommitError::Conflict));
    assert!(mini.nodes[node].knows(winner), "node {node} was told before it could see the winner");
    true
}

#[test]
fn a_conflict_is_told_where_the_winner_shows() {
    // The last node has no rank.
    let mut mini = Mini::start(&[1, 1, 1, 0]);
    let leader = mini.leader().unwrap();
    for node in 0..4 {
        let name = format!("of node {node}");
        let late = mini.prepare(node, &name);
        let id = late.id;
        mini.hold(|_, _, message| has_entries(message));
        let winner = mini.submit(leader, &name);
        mini.settle();
        mini.step(node, Input::Submit((&late).into(), CommitOptions::default()));
        mini.run(20);
        assert!(!has_lost(&mini, node, id, &name), "the winner is nowhere yet");
        mini.release();
        mini.run_until("an answer", |mini| has_lost(mini, node, id, &name));
        mini.run_until("the winner", |mini| mini.nodes[leader].completed.contains_key(&winner));
        assert!(mini.nodes[leader].completed[&winner].is_ok());
    }
}

#[test]
fn a_loser_in_the_winners_iteration_is_answered_at_the_end_of_that_iteration() {
    let mut mini = Mini::start(&[1]);
    let late = mini.prepare(0, "a");
    let id = late.id;
    mini.submit(0, "a");
    mini.step(0, Input::Submit((&late).into(), CommitOptions::default()));
    assert!(!has_lost(&mini, 0, id, "a"));
    mini.step(0, Input::Flush);
    assert!(has_lost(&mini, 0, id, "a"));
}

#[test]
fn no_loser_waits_for_a_winner_that_is_lost_with_its_leader() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let node = (leader + 1) % 3;
    let late = mini.prepare(node, "a");
    let id = late.id;
    mini.hold(|_, _, message| has_entries(message));
    let winner = mini.submit(leader, "a");
    mini.settle();
    mini.step(node, Input::Submit((&late).into(), CommitOptions::default()));
    mini.settle();
    for other in (0..3).filter(|other| *other != leader) {
        mini.cut(leader, other);
    }
    mini.release();
    let begun = mini.now();
    mini.run_until("an answer", |mini| mini.nodes[node].completed.contains_key(&id));
    assert_eq!(mini.nodes[node].completed[&id], Err(CommitError::Conflict));
    assert!(mini.now() < begun + 4_000, "before its time limit");
    assert!(!mini.nodes[node].knows("a"));
    mini.commit(node, "a");
    assert!(!mini.nodes[leader].completed.get(&winner).is_some_and(Result::is_ok));
}

#[test]
fn a_node_without_quorum_and_one_that_ends_tell_at_once() {
    for ends in [false, true] {
        let mut mini = Mini::start(&[1, 1, 1]);
        let leader = mini.leader().unwrap();
        let late = mini.prepare(leader, "a");
        let id = late.id;
        mini.hold(|_, _, message| has_entries(message));
        mini.submit(leader, "a");
        mini.step(leader, Input::Submit((&late).into(), CommitOptions::default()));
        mini.settle();
        assert!(!mini.nodes[leader].completed.contains_key(&id));
        for other in (0..3).filter(|other| *other != leader) {
            mini.cut(leader, other);
        }
        if ends {
            mini.step(leader, Input::Stop);
        }
        assert_eq!(mini.nodes[leader].completed.get(&id), Some(&Err(CommitError::Conflict)));
    }
}

#[test]
fn a_transaction_that_yields_to_a_reservation_is_answered_after_a_commit_or_a_timeout() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let node = (leader + 1) % 3;
    for attempts in 4..6 {
        let taken = format!("taken {attempts}");
        let mut loser = mini.prepare_all(node, &[&taken, "wanted"]);
        (loser.attempts, loser.series) = (attempts, 1);
        let id = loser.id;
        mini.commit(leader, &taken);
        mini.run(50);
        mini.step(node, Input::Submit((&loser).into(), CommitOptions::default()));
        mini.run_until("an answer", |mini| has_lost(mini, node, id, &taken));
    }
    for other in [leader, node] {
        let gives_way = |mini: &mut Mini| {
            let id = mini.submit(other, "wanted");
            mini.settle();
            assert!(!mini.nodes[other].completed.contains_key(&id), "it could try again at once");
            id
        };
        let id = gives_way(&mut mini);
        mini.commit(leader, &format!("something else, beside node {other}"));
        mini.run(1);
        assert_eq!(mini.nodes[other].completed.get(&id), Some(&Err(CommitError::Conflict)));
        let id = gives_way(&mut mini);
        mini.run(15);
        assert_eq!(mini.nodes[other].completed.get(&id), Some(&Err(CommitError::Conflict)));
    }
}

/// Adds one so often, as programs do: begin, read, write, commit, and again after a conflict.
fn add_in_a_loop(db: &Database) -> u32 {
    let (mut con, mut conflicts) = (db.connect().unwrap(), 0);
    for _ in 0..TIMES {
        let mut lost_with = None;
        loop {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let found = tx.find_record("Counter", "by_name", &[text("hot")]).unwrap();
            let (counter, record) = found.unwrap();
            let Value::Signed(before) = record.value("amount").unwrap() else { panic!() };
            assert!(Some(before) > lost_with, "{before} was read again after a conflict");
            tx.update_fields(counter, &[("amount", Value::Signed(before + 1))]).unwrap();
            match tx.commit() {
                Ok(_) => break,
                Err(CommitError::Conflict) => {
                    (lost_with, conflicts) = (Some(before), conflicts + 1);
                }
                Err(other) => panic!("{other}"),
            }
        }
    }
    conflicts
}

const TIMES: u32 = 200;

/// A client at each of these adds to the same counter.
fn compete(databases: [&Database; 3]) {
    add(&mut databases[0].connect().unwrap(), "hot", 0).unwrap();
    for db in databases {
        eventually("the counter is everywhere", || amount(db, "hot").is_some());
    }
    let conflicts: u32 = thread::scope(|scope| {
        let clients = databases.map(|db| scope.spawn(move || add_in_a_loop(db)));
        clients.map(|client| client.join().unwrap()).iter().sum()
    });
    assert!(conflicts > 0, "the clients never conflicted");
    let all = Some(i64::from(3 * TIMES));
    eventually("all are counted", || amount(databases[0], "hot") == all);
}

#[test]
fn no_retry_reads_the_stale_data_that_made_it_lose() {
    let cluster = Cluster::start(&[1, 1, 1]);
    compete([0, 1, 2].map(|id| cluster.db(id)));
    cluster.settle();
    cluster.stop();
}

#[test]
fn no_retry_reads_stale_data_in_a_database_alone_with_a_slow_disk() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options::default().durable(Durability::sync(folder.path()));
    let db = Database::open("test", dictionary(), options).unwrap();
    compete([&db; 3]);
}
