//! Three nodes in one process: lost nodes, expiry, fences, full memory and `recover`.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use quorate::{Access, CallOptions, CommitError, Isolation, NodeId};

use super::*;
use crate::EventKind::{Created, DataChanged, Deleted};
use crate::tree::PIECE_ZNODES;
use crate::{ANY_VERSION, Fence, Lifetime, Op, QUEUE, WatchMode};

/// Raises the version of the root by one. A write that was done twice would be refused.
fn count_up(session: &Session, version: i32) {
    while let Err(error) = session.set("/", None, version) {
        assert!(matches!(error, Error::InDoubt { .. } | Error::AnswerLost { .. }), "{error}");
        session.sync().unwrap();
        if session.get("/").unwrap().1.version > version {
            return;
        }
    }
}

fn survives_the_loss_of(victim: usize) {
    let mut nodes = Vec::from(three_nodes(|_| {}));
    let victim = nodes.remove(victim);
    let (first, second) = (victim.relay(), nodes[0].relay());
    second.cut_after(0);
    let moving =
        Session::connect(&format!("{},{}", first.addr(), second.addr()), patient()).unwrap();
    second.heal();
    let (staying, states) = (nodes[1].local(), moving.states());
    let sessions = [&moving, &staying];
    let watches = sessions.map(|session| {
        create(session, "/zookeeper/alive", CreateMode::EPHEMERAL.sequential());
        session.watch("/", WatchMode::Persistent).unwrap()
    });
    thread::scope(|scope| {
        scope.spawn(|| (0..60).for_each(|version| count_up(&staying, version)));
        until(|| watches[0].is_ready());
        first.cut_after(0);
        drop(victim);
    });
    await_state(&states, SessionState::Suspended);
    count_up(&moving, 60);
    for (session, watch) in sessions.iter().zip(&watches) {
        let zxids: Vec<_> = (0..=60).map(|_| expect_event(watch, DataChanged, "/")).collect();
        assert!(zxids.is_sorted_by(|a, b| a < b) && !watch.is_ready(), "{zxids:?}");
        assert_eq!(session.ephemerals("/").unwrap().len(), 1);
    }
}

#[test]
fn sessions_and_watches_survive_the_loss_of_the_leader() {
    survives_the_loss_of(0);
}

#[test]
fn a_session_and_its_watches_move_after_the_loss_of_their_node() {
    survives_the_loss_of(2);
}

#[test]
fn silent_sessions_expire_and_idle_ones_stay() {
    let [leader, follower, leaving] = three_nodes(|_| {});
    let (relay, host) = (follower.relay(), follower.server.address().to_string());
    let idle = [follower.tree.session(short_lived()), Session::connect(&host, short_lived())];
    let cut = Session::connect(&relay.addr(), short_lived()).unwrap();
    let options = SessionOptions { request_limit: Duration::from_secs(3), ..short_lived() };
    let stranded = leaving.tree.session(options).unwrap();
    create(&cut, "/cut", CreateMode::EPHEMERAL);
    create(&stranded, "/stranded", CreateMode::EPHEMERAL);
    let observer = leader.local();
    let watches = ["/cut", "/stranded"].map(|path| (observer.get_watched(path).unwrap().1, path));
    relay.cut_after(0);
    leaving.tree.database().connect().unwrap().detach().unwrap();
    await_state(&stranded.states(), SessionState::Suspended);
    assert_eq!(code(stranded.delete("/cut", 0)), ErrorCode::ConnectionLoss);
    watches.iter().for_each(|(watch, path)| _ = expect_event(watch, Deleted, path));
    relay.heal();
    await_state(&cut.states(), SessionState::Expired);
    assert_eq!(code(cut.get("/")), ErrorCode::SessionExpired);
    idle.into_iter().for_each(|session| _ = session.unwrap().sync().unwrap());
}

#[test]
fn a_write_in_doubt_is_resolved_and_done_once() {
    let nodes = three_nodes(|params| params.commit_limit_ms = 1_000);
    let session = nodes[1].local();
    let (gate, passage) = crossbeam_channel::bounded::<()>(0);
    for node in &nodes {
        let passage = passage.clone();
        node.tree.database().register_in(QUEUE, "stall", move |_, _, _| {
            while passage.recv_timeout(LIMIT).is_ok() {}
            Ok(Vec::new())
        });
    }
    let options = CallOptions::default().run_limit(LIMIT).limit(LIMIT);
    let _stall = nodes[0].tree.database().call_async("stall", b"", options);
    gate.send(()).unwrap();
    let states = session.states();
    thread::scope(|scope| {
        let writer = scope.spawn(|| session.set("/", None, ANY_VERSION));
        await_state(&states, SessionState::Suspended);
        drop(gate);
        let result = writer.join().unwrap();
        assert!(matches!(result, Ok(_) | Err(Error::AnswerLost { .. })), "{result:?}");
    });
    session.sync().unwrap();
    assert_eq!(session.get("/").unwrap().1.version, 1);
}

#[test]
fn a_fence_refuses_the_commit_of_a_former_holder() {
    let [_leader, Node { tree, .. }, other] = &three_nodes(|_| {});
    let holder = tree.session(patient()).unwrap();
    let fence = Fence::new("/lock", create(&holder, "/lock", CreateMode::EPHEMERAL).czxid);
    let order = |tx: &quorate::Transaction<'_>| {
        tree.tree(tx).check_fence(&fence)?;
        Ok::<_, Error>(tx.insert_values("Order", &[("item", "tea".into())])?)
    };
    let mut connection = tree.database().connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    order(&tx).unwrap();
    create(&holder, "/unrelated", CreateMode::EPHEMERAL);
    tx.commit().unwrap();

    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    order(&tx).unwrap();
    let expire = |tx: &quorate::Transaction<'_>| {
        Ok(other.tree.write(tx, |writer| writer.end_session(holder.id(), false))?)
    };
    let successor = other.local();
    other.tree.database().transact(Isolation::Serializable, expire).unwrap();
    assert!(create(&successor, "/lock", CreateMode::EPHEMERAL).czxid > fence.token);
    assert_eq!(tx.commit().unwrap_err(), CommitError::Conflict);
    await_state(&holder.states(), SessionState::Expired);
    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    assert!(matches!(order(&tx), Err(Error::Fenced { .. })));
    assert_eq!(tx.scan("Order").unwrap().count(), 1);
}

#[test]
fn transactions_write_znodes_beside_busy_sessions() {
    let nodes = three_nodes(|_| {});
    let (tree, observer, is_done) = (&nodes[2].tree, nodes[0].remote(), &AtomicBool::new(false));
    create(&observer, "/orders", CreateMode::PERSISTENT);
    let watch = observer.watch("/orders", WatchMode::Recursive).unwrap();
    let order = |tx: &quorate::Transaction<'_>| {
        tx.insert_values("Order", &[("item", "tea".into())])?;
        let mode = CreateMode::PERSISTENT.sequential();
        Ok(tree.write(tx, |writer| writer.create("/orders/", None, Acl::OPEN, mode))?)
    };
    let results = thread::scope(|scope| {
        for session in [nodes[0].local(), nodes[1].remote(), nodes[2].local()] {
            scope.spawn(move || {
                while !is_done.load(SeqCst) {
                    session.set("/", None, ANY_VERSION).unwrap();
                }
            });
        }
        let results = [(); 10].map(|()| tree.database().transact(Isolation::Serializable, order));
        is_done.store(true, SeqCst);
        results
    });
    for (path, stat) in results.map(Result::unwrap) {
        assert_eq!(expect_event(&watch, Created, &path), stat.czxid);
    }
    let orders = tree.database().transact(Isolation::Snapshot, |tx| Ok(tx.scan("Order")?.count()));
    assert_eq!(orders.unwrap(), 10);
    tree.read(|tree| tree.check()).unwrap();
}

#[test]
fn a_linearizable_port_shows_every_acknowledged_write() {
    let nodes = three_nodes(|_| {});
    let host = nodes[2].server.addresses()[1].to_string();
    let (writer, reader) = (nodes[0].local(), Session::connect(&host, patient()).unwrap());
    for version in 0..100 {
        count_up(&writer, version);
        assert_eq!(reader.get("/").unwrap().1.version, version + 1);
    }
}

#[test]
fn a_new_leader_collects_emptied_containers_and_old_ttl_znodes() {
    let [leader, follower, _third] = three_nodes(|_| {});
    let session = follower.local();
    for path in ["/emptied", "/emptied/child", "/full", "/full/child", "/unused"] {
        create(&session, path, CreateMode::CONTAINER);
    }
    create(&session, "/young", CreateMode::new(Lifetime::Ttl(1 << 30)));
    drop(leader);
    session.sync().unwrap();
    create(&session, "/old", CreateMode::new(Lifetime::Ttl(1)));
    session.delete("/emptied/child", 0).unwrap();
    until(|| session.children("/").unwrap().0 == ["full", "unused", "young", "zookeeper"]);
}

#[test]
fn a_full_database_refuses_growth_and_still_deletes() {
    let params = DatabaseParams::default().with_segment_size_bytes(2 << 20);
    let nodes = three_nodes_with(&params, |_| {});
    let (session, data, mut paths) = (nodes[1].local(), vec![0; 200_000], Vec::new());
    let mode = CreateMode::PERSISTENT.sequential();
    let grow = |bytes| session.create("/", Some(&data[..bytes]), Acl::OPEN, mode);
    for bytes in [200_000, 10_000, 500, 0] {
        paths.extend(std::iter::from_fn(|| grow(bytes).ok()).take(1_000).map(|(path, _)| path));
    }
    assert_eq!(code(grow(200_000)), ErrorCode::QuotaExceeded);
    paths.iter().rev().for_each(|path| session.delete(path, 0).unwrap());
    until(|| grow(200_000).is_ok());
}

/// Inserts records of the application until not even the shortest fits.
fn fill_with_orders(node: &Node) {
    for bytes in [20_000, 500, 0] {
        let item = [("item", "x".repeat(bytes).into())];
        let insert = |tx: &quorate::Transaction<'_>| tx.insert_values("Order", &item);
        while node.tree.database().transact(quorate::Isolation::Snapshot, insert).is_ok() {}
    }
}

#[test]
fn a_new_consumer_drains_a_queue_in_a_database_without_a_free_byte() {
    let params = DatabaseParams::default().with_segment_size_bytes(1 << 20);
    let standalone = Node::open(Options::default().database(params.clone()));
    let nodes = three_nodes_with(&params, |_| {});
    for node in [&standalone, &nodes[1]] {
        let producer = crate::recipes::LockingQueue::new(&node.local(), "/jobs");
        producer.put_all(&[&b""[..]; 50], 100).unwrap();
        fill_with_orders(node);
        assert_eq!(code(producer.put(b"")), ErrorCode::QuotaExceeded);
        let consumer = crate::recipes::LockingQueue::new(&node.local(), "/jobs");
        for _ in 0..50 {
            let job = consumer.try_get().unwrap().unwrap();
            fill_with_orders(node);
            job.consume().unwrap();
        }
        assert!(consumer.is_empty().unwrap());
    }
}

#[test]
fn locks_leave_room_for_sessions_and_queues() {
    let params = DatabaseParams::default().with_segment_size_bytes(1 << 20);
    let node = Node::open(Options::default().database(params));
    let greedy = node.local();
    crate::recipes::LockingQueue::new(&greedy, "/jobs").put(b"").unwrap();
    let lock = || greedy.create("/", None, Acl::OPEN, CreateMode::EPHEMERAL.sequential());
    fill_with_orders(&node);
    assert!((1..1000).contains(&std::iter::from_fn(|| lock().ok()).take(1000).count()));
    let consumer = crate::recipes::LockingQueue::new(&node.local(), "/jobs");
    consumer.try_get().unwrap().unwrap().consume().unwrap();
}

#[test]
fn after_recover_zxids_jump_and_a_suspended_session_goes_on() {
    let [leader, follower, survivor] = three_nodes(|_| {});
    let session = survivor.local();
    let before = create(&session, "/before", CreateMode::EPHEMERAL);
    let lasting = session.watch("/", WatchMode::Recursive).unwrap();
    let once = session.exists_watched("/after").unwrap().1;
    drop((leader, follower));
    await_state(&session.states(), SessionState::Suspended);
    assert_eq!(session.exists("/before").unwrap(), Some(before));
    until(|| survivor.tree.database().cluster().unwrap().recover().is_ok());
    let after = create(&session, "/after", CreateMode::PERSISTENT);
    assert!(after.czxid > before.czxid + (1 << 32), "{after:?}");
    expect_event(&once, Created, "/after");
    assert!(matches!(lasting.recv_timeout(LIMIT), Err(Error::TooOld { .. })));
    assert_eq!(survivor.remote().exists("/before").unwrap(), Some(before));
}

#[test]
fn posts_reach_their_topic_and_the_newest_wins() {
    let nodes = three_nodes(|_| {});
    let [first, second, _] = nodes.each_ref().map(|node| node.tree.database().cluster().unwrap());
    let [from, to] = [&first, &second].map(|cluster| cluster.status().unwrap().node_id);
    assert_eq!((second.take_posts("a"), second.take_posts("b")), (vec![], vec![]));
    assert!(!first.post(to, "a", vec![0; 1 << 20]) && !first.post(NodeId(9), "a", vec![]));
    until(|| {
        assert!(first.post(to, "a", vec![1]) && first.post(to, "a", vec![2; 1_000_000]));
        second.take_posts("a") == [(from, vec![2; 1_000_000])]
    });
    assert_eq!(second.take_posts("b"), []);
}

#[test]
fn a_clients_write_waits_beyond_the_limit_of_a_commit() {
    let nodes = three_nodes(|params| params.commit_limit_ms = 1_000);
    let session = nodes[1].remote();
    let (started, start) = crossbeam_channel::bounded(1);
    for node in &nodes {
        let started = started.clone();
        node.tree.database().register_in(QUEUE, "stall", move |_, _, _| {
            let _ = started.try_send(());
            thread::sleep(Duration::from_secs(2));
            Ok(Vec::new())
        });
    }
    let options = CallOptions::default().run_limit(LIMIT).limit(LIMIT);
    let _stall = nodes[0].tree.database().call_async("stall", b"", options);
    start.recv_timeout(LIMIT).unwrap();
    assert_eq!(session.set("/", None, ANY_VERSION).unwrap().version, 1);
}

#[test]
fn a_large_session_has_no_znode_left_when_its_close_returns() {
    let nodes = three_nodes(|_| {});
    for session in [nodes[1].local(), nodes[1].remote()] {
        let create = Op::create("/e", None, Acl::OPEN, CreateMode::EPHEMERAL.sequential());
        session.multi(&vec![create; PIECE_ZNODES + 1]).unwrap();
        session.close().unwrap();
        let totals = nodes[1].tree.read(|tree| tree.totals()).unwrap();
        assert_eq!(totals.ephemerals, 0);
    }
}

mod slow {
    use super::*;

    #[test]
    fn idle_sessions_live_and_commit_nothing() {
        let nodes = three_nodes(|_| {});
        let second_tree = Coordination::attach(nodes[1].tree.database(), TreeOptions::default());
        let host = nodes[2].server.address().to_string();
        let idle = [
            nodes[0]
                .tree
                .session(SessionOptions { timeout: Duration::from_secs(6), ..patient() })
                .unwrap(),
            nodes[1].tree.session(short_lived()).unwrap(),
            second_tree.unwrap().session(short_lived()).unwrap(),
            Session::connect(&host, short_lived()).unwrap(),
        ];
        let lease = idle[0].lease();
        let ledgers = nodes.each_ref().map(|node| &node.tree.node.timekeeper.ledger);
        until(|| {
            let before = nodes[0].tree.database().visible_index();
            thread::sleep(Duration::from_millis(4_500));
            nodes[0].tree.database().visible_index() == before && !lease.left().is_zero()
        });
        assert!(ledgers.iter().all(|ledger| !ledger.lock().has_outsider()));
        idle.iter().for_each(|session| _ = session.sync().unwrap());
    }
}
