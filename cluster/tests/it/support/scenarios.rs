//! The behaviour of a cluster of three in which no process dies, as [scenarios](super::site) for
//! any network.

use std::time::Duration;

use quorate_cluster::{
    CallOptions, ClusterError, Database, Freshness, NodeId, OpenError, Options, RejectReason,
};
use quorate_engine::{
    Access, Acknowledge, CommitError, CommitOptions, Index, Interest, Isolation, Outcome,
    Transaction, TransactionId, dictionary_digest,
};
use quorate_schema::{Dictionary, Value};

use super::site::Site;
use super::{add, amount, eventually, text};

/// Calls a macro with the names of all of them.
#[macro_export]
macro_rules! with_all_scenarios {
    ($then:ident) => {
        $then! {
            commits_of_all_nodes_are_on_all_nodes
            one_of_two_writers_of_a_record_loses
            write_skew_is_refused_if_serializable
            large_transactions_commit_from_every_node
            a_fresh_read_sees_the_commits_of_every_node
            an_all_live_commit_is_visible_on_each_node
            calls_of_all_nodes_run_at_the_leader
            each_node_tells_of_all_changes_in_order
            a_node_that_detaches_leaves_the_others_working
            the_node_that_holds_all_the_rank_may_not_detach
            all_nodes_can_detach_at_once
            a_node_without_state_is_taken_in_again
            another_dictionary_is_refused_by_name
            an_outcome_is_known_on_every_node
        }
    };
}

pub fn commits_of_all_nodes_are_on_all_nodes(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    for round in 0..100 {
        add(&mut con, "shared", 1).unwrap();
        add(&mut con, &format!("own {} {round}", site.id), 1).unwrap();
        // This node's own commit is visible here at once.
        assert_eq!(amount(&node.db, &format!("own {} {round}", site.id)), Some(1));
    }
    site.settle(&node.db);
    assert_eq!(amount(&node.db, "shared"), Some(300));
    for id in 0..3 {
        assert_eq!(amount(&node.db, &format!("own {id} 99")), Some(1));
    }
    site.stop(node);
}

pub fn one_of_two_writers_of_a_record_loses(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    if site.id == 0 {
        add(&mut node.db.connect().unwrap(), "shared", 1).unwrap();
    }
    site.settle(&node.db);
    let mut con = node.db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let (handle, _) = tx.find_record("Counter", "by_name", &[text("shared")]).unwrap().unwrap();
    tx.update_fields(handle, &[("amount", Value::Signed(10 + i64::from(site.id)))]).unwrap();
    site.meet(); // now all have the same snapshot
    let committed = match tx.commit() {
        Ok(_) => true,
        Err(CommitError::Conflict) => false,
        Err(other) => panic!("{other}"),
    };
    let won = site.exchange(committed.into());
    assert_eq!(won.iter().sum::<u64>(), 1, "the first one wins: {won:?}");
    site.settle(&node.db);
    let winner = won.iter().position(|won| *won == 1).unwrap();
    assert_eq!(amount(&node.db, "shared"), Some(10 + winner as i64));
    site.stop(node);
}

/// Each node reads the record that the next one writes, so at least one of them misses a write.
pub fn write_skew_is_refused_if_serializable(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    add(&mut con, &site.id.to_string(), 1).unwrap();
    site.settle(&node.db);
    let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    let read = [text(&((site.id + 1) % 3).to_string())];
    assert!(tx.find_record("Counter", "by_name", &read).unwrap().is_some());
    let own = [text(&site.id.to_string())];
    let (handle, _) = tx.find_record("Counter", "by_name", &own).unwrap().unwrap();
    tx.update_fields(handle, &[("amount", Value::Signed(2))]).unwrap();
    site.meet();
    let committed = tx.commit().is_ok();
    let won = site.exchange(committed.into()).iter().sum::<u64>();
    assert!((1..3).contains(&won), "{won} of three committed");
    site.stop(node);
}

/// Each transaction is a frame that travels in many pieces and exceeds the send limit, so they are
/// committed one after the other.
pub fn large_transactions_commit_from_every_node(site: &Site<'_>) {
    let params = site.params([1, 1, 1]).with_sync_msg_size(512 << 10);
    let node = super::open(params.with_cluster_buffers(8 << 20, 256 << 10)).unwrap();
    for number in 0..6 {
        if number % 3 == u64::from(site.id) {
            let insert = |tx: &Transaction<'_>| {
                let bytes = Value::Bytes(vec![number as u8; 12 << 20]);
                let fields = [("number", Value::Unsigned(number)), ("bytes", bytes)];
                tx.insert_values("Picture", &fields).map(|_| ())
            };
            node.db.transact(Isolation::Snapshot, insert).unwrap();
        }
        site.meet();
    }
    site.settle(&node.db);
    let statistics = node.db.statistics();
    let class = statistics.classes.iter().find(|class| class.name == "Picture");
    assert_eq!(class.unwrap().records, 6);
    site.stop(node);
}

pub fn a_fresh_read_sees_the_commits_of_every_node(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    for round in 0..15 {
        if round % 3 == site.id {
            add(&mut con, "shared", 1).unwrap();
        }
        site.meet();
        con.fresh(Freshness::Linearizable, None).unwrap();
        assert_eq!(amount(&node.db, "shared"), Some(i64::from(round) + 1));
        site.meet();
    }
    site.stop(node);
}

pub fn an_all_live_commit_is_visible_on_each_node(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    for round in 0..9 {
        let name = format!("round {round}");
        if round % 3 == site.id {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let fields = [("name", text(&name)), ("amount", Value::Signed(1))];
            tx.insert_values("Counter", &fields).unwrap();
            let options = CommitOptions::default().acknowledge(Acknowledge::AllLive);
            assert_eq!(tx.commit_with(options).unwrap().applied_by, Some(vec![0, 1, 2]));
        }
        site.meet();
        assert_eq!(amount(&node.db, &name), Some(1));
    }
    site.stop(node);
}

pub fn calls_of_all_nodes_run_at_the_leader(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    node.db.register("count", |tx, _, _| {
        let found = tx.find_record("Counter", "by_name", &[text("calls")])?;
        let Some((handle, record)) = found else {
            tx.insert_values("Counter", &[("name", text("calls")), ("amount", Value::Signed(1))])?;
            return Ok(vec![1]);
        };
        let Value::Signed(before) = record.value("amount")? else { panic!("an integer") };
        tx.update_fields(handle, &[("amount", Value::Signed(before + 1))])?;
        Ok(vec![before as u8 + 1])
    });
    site.meet();
    let mut con = node.db.connect().unwrap();
    let options = || CallOptions::default().run_limit(Duration::from_secs(30));
    let answers = (0..20).map(|_| con.call("count", b"", options()).unwrap().bytes[0]);
    let mut answers: Vec<u8> = answers.collect();
    assert!(answers.is_sorted());
    answers.dedup();
    assert_eq!(answers.len(), 20);
    site.settle(&node.db);
    assert_eq!(amount(&node.db, "calls"), Some(60));
    site.stop(node);
}

pub fn each_node_tells_of_all_changes_in_order(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut events = node.db.subscribe(Interest::class("Counter")).unwrap();
    site.meet();
    let mut con = node.db.connect().unwrap();
    for round in 0..20 {
        add(&mut con, &format!("{} {round}", site.id), 1).unwrap();
    }
    let heard: Vec<u64> = (0..60)
        .map(|_| events.next_timeout(Duration::from_secs(30)).unwrap().unwrap().index().0)
        .collect();
    assert!(heard.is_sorted());
    let sum = heard.iter().sum();
    assert!(site.exchange(sum).iter().all(|other| *other == sum), "the same on all nodes");
    site.stop(node);
}

pub fn a_node_that_detaches_leaves_the_others_working(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    if site.id == 2 {
        add(&mut con, "before", 1).unwrap();
        con.detach().unwrap();
        site.meet();
        assert_eq!(amount(&node.db, "before"), Some(1), "it can still be read");
        let refused = add(&mut con, "after", 1);
        assert!(refused.unwrap_err().to_string().contains("stopped"));
        site.meet();
        assert_eq!(amount(&node.db, "after"), None);
        node.listener.join().unwrap();
        return site.meet();
    }
    site.meet();
    add(&mut con, "after", 1).unwrap();
    eventually("both have both", || amount(&node.db, "after") == Some(2));
    site.meet();
    site.stop(node);
}

pub fn the_node_that_holds_all_the_rank_may_not_detach(site: &Site<'_>) {
    let node = site.open([1, 0, 0]);
    let mut con = node.db.connect().unwrap();
    if site.id == 0 {
        let refused = con.detach();
        assert!(matches!(refused, Err(ClusterError::LastVoter)), "{refused:?}");
    }
    site.meet();
    add(&mut con, "after", 1).unwrap();
    site.settle(&node.db);
    assert_eq!(amount(&node.db, "after"), Some(3));
    site.stop(node);
}

pub fn all_nodes_can_detach_at_once(site: &Site<'_>) {
    for _ in 0..5 {
        let node = site.open([1, 1, 1]);
        site.meet();
        assert_eq!(node.db.connect().unwrap().detach(), Ok(()));
        node.listener.join().unwrap();
        site.meet();
    }
}

/// A node ends abruptly, as in a crash, although its process lives on.
pub fn a_node_without_state_is_taken_in_again(site: &Site<'_>) {
    let mut node = site.open([1, 1, 1]);
    for round in 0..3 {
        add(&mut node.db.connect().unwrap(), "before", 1).unwrap();
        site.settle(&node.db);
        if site.id == round {
            assert_eq!(node.end(), Err(ClusterError::Ended));
            node = site.open([1, 1, 1]);
            assert!(node.db.cluster_status().unwrap().counters.images_installed >= 1);
        } else {
            add(&mut node.db.connect().unwrap(), "meanwhile", 1).unwrap();
        }
        site.settle(&node.db);
        assert_eq!(amount(&node.db, "before"), Some(3 * (i64::from(round) + 1)));
        assert_eq!(amount(&node.db, "meanwhile"), Some(2 * (i64::from(round) + 1)));
        site.meet();
    }
    site.stop(node);
}

/// A cluster of two; the third looks on.
pub fn another_dictionary_is_refused_by_name(site: &Site<'_>) {
    if site.id == 2 {
        return site.meet();
    }
    let other = "declare database test; class Other { string name; };";
    let dictionaries = [super::dictionary(), Dictionary::parse(other).unwrap()];
    let digests = dictionaries.each_ref().map(dictionary_digest);
    let (own, theirs) = (site.id as usize, 1 - site.id as usize);
    let mut params = site.params([1, 1, 1]).with_connect([2_000, 20_000][own], 50);
    params.nodes.truncate(2);
    let options = Options::default().cluster(params);
    let error = Database::open("test", dictionaries[own].clone(), options).unwrap_err();
    let OpenError::Rejected { node, reason, .. } = error else { panic!("{error}") };
    // Each side is told the other side's schema.
    let expected = RejectReason::OtherDictionary { digest: digests[theirs] };
    assert_eq!((node, reason), (NodeId(theirs as u32), expected));
    site.meet();
}

/// Each node asks the next one for the outcome of its last transaction.
pub fn an_outcome_is_known_on_every_node(site: &Site<'_>) {
    let node = site.open([1, 1, 1]);
    let mut con = node.db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let fields = [("name", text(&site.id.to_string())), ("amount", Value::Signed(1))];
    tx.insert_values("Counter", &fields).unwrap();
    let committed = tx.commit().unwrap();
    let id = committed.id.unwrap();
    let next = (site.id as usize + 1) % 3;
    let origin = [id.origin as u64, (id.origin >> 64) as u64].map(|half| site.exchange(half)[next]);
    let origin = u128::from(origin[1]) << 64 | u128::from(origin[0]);
    let sequence = site.exchange(id.sequence)[next];
    let index = site.exchange(committed.index.0)[next];
    let outcome = node.db.outcome(TransactionId { origin, sequence });
    assert_eq!(outcome, Ok(Outcome::Committed(Index(index))));
    site.stop(node);
}
