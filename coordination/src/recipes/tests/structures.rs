//! Barriers, parties, counters and queues on one node.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::*;

#[test]
fn a_barrier_holds_until_it_is_removed_even_if_it_is_raised_again() {
    let node = Node::alone();
    let (session, waiting) = (node.local(), node.remote());
    let (barrier, seen) = (Barrier::new(&session, "/a/b"), Barrier::new(&waiting, "/a/b"));
    assert!(seen.try_wait_for(Duration::ZERO).unwrap() && !barrier.remove().unwrap());
    barrier.create().unwrap();
    assert!(!seen.try_wait_for(MOMENT).unwrap());
    thread::scope(|scope| {
        let waiter = scope.spawn(|| seen.try_wait_for(LIMIT).unwrap());
        until(|| !waiting.watched_paths().is_empty());
        let again = crate::Op::create("/a/b", None, Acl::OPEN, CreateMode::PERSISTENT);
        session.multi(&[crate::Op::delete("/a/b", 0), again]).unwrap();
        assert!(waiter.join().unwrap());
    });
    assert!(barrier.remove().unwrap());
}

#[test]
fn a_double_barrier_keeps_rounds_apart_and_ignores_a_dead_round() {
    let node = Node::alone();
    let sessions = [node.local(), node.remote(), node.local()];
    sessions[0].ensure_path("/round/ready", Acl::OPEN).unwrap();
    let (arrived, finished) = (&AtomicUsize::new(0), &AtomicUsize::new(0));
    let lonely = DoubleBarrier::new(&sessions[0], "/round", 2).try_enter_for(MOMENT);
    assert!(lonely.unwrap().is_none());
    thread::scope(|scope| {
        for session in &sessions {
            scope.spawn(move || {
                let barrier = DoubleBarrier::new(session, "/round", 3);
                for round in 1..=15 {
                    arrived.fetch_add(1, SeqCst);
                    let inside = barrier.try_enter_for(LIMIT).unwrap().unwrap();
                    assert_eq!(arrived.load(SeqCst), 3 * round);
                    finished.fetch_add(1, SeqCst);
                    assert!(inside.try_leave_for(LIMIT).unwrap());
                    assert_eq!(finished.load(SeqCst), 3 * round);
                }
            });
        }
    });
    assert_eq!(names(&sessions[0], "/round"), [""; 0]);
}

#[test]
fn members_leave_a_party_with_their_guard_or_their_session() {
    let node = Node::alone();
    let (staying, going) = (node.local(), node.local());
    let (party, shallow) = (Party::new(&staying, "/p"), ShallowParty::new(&staying, "/s"));
    assert!(party.is_empty().unwrap() && shallow.is_empty().unwrap());
    let join = |session, name: &str| {
        let deep = Party::new(session, "/p").identifier(name).join().unwrap();
        [deep, ShallowParty::new(session, "/s").identifier(name).join().unwrap()]
    };
    let (ann, _bob) = (join(&staying, "ann-1"), join(&going, "bob"));
    create(&staying, "/p/other", CreateMode::PERSISTENT);
    assert_eq!([party.members().unwrap(), shallow.members().unwrap()], [["ann-1", "bob"]; 2]);
    expire(&node, &going);
    assert_eq!([party.members().unwrap(), shallow.members().unwrap()], [["ann-1"]; 2]);
    drop(ann);
    assert_eq!([party.len().unwrap(), shallow.len().unwrap()], [0, 0]);
    assert!(matches!(shallow.identifier("a/b").join(), Err(Error::Recipe { .. })));
}

#[test]
fn a_counter_has_kazoos_formats_and_refuses_overflow_and_foreign_data() {
    let node = Node::alone();
    let session = node.local();
    let counter = Counter::new(&session, "/a/count").default_value(10);
    assert_eq!((counter.value().unwrap(), counter.add(-13).unwrap()), (10, -3));
    assert_eq!(session.get("/a/count").unwrap().0.unwrap(), b"-3");
    let curator = Counter::new(&session, "/curator").support_curator();
    assert_eq!(curator.add(258).unwrap(), 258);
    assert_eq!(session.get("/curator").unwrap().0.unwrap(), [0, 0, 1, 2]);
    let foreign = Counter::new(&session, "/curator");
    for refused in [counter.add(i64::MIN), curator.add(i32::MAX.into()), foreign.add(1)] {
        assert!(matches!(refused, Err(Error::Recipe { .. })), "{refused:?}");
    }
    assert_eq!((counter.value().unwrap(), curator.value().unwrap()), (-3, 258));
}

#[test]
fn a_queue_goes_by_priority_and_age_also_where_sequence_numbers_wrap() {
    let node = Node::alone();
    let session = node.local();
    create_with_sequence(&node, "/q", i32::MAX - 1);
    let (queue, producer) = (Queue::new(&session, "/q"), Queue::new(&node.remote(), "/q"));
    producer.put_all(&[b"a", b"b", b"c", b"d"], DEFAULT_PRIORITY).unwrap();
    assert!(names(&session, "/q").contains(&"entry-100-2147483647".to_owned()));
    create(&session, "/q/other", CreateMode::PERSISTENT);
    assert_eq!(queue.get().unwrap(), b"a");
    producer.put_all(&[b"last"], PRIORITY_MAX).unwrap();
    producer.put_all(&[b"urgent"], 7).unwrap();
    producer.put_all(&[], 7).unwrap();
    assert!(matches!(producer.put_all(&[b""], 1000), Err(Error::Recipe { .. })));
    assert_eq!(queue.len().unwrap(), 5);
    let rest = Vec::from_iter(std::iter::from_fn(|| queue.try_get().unwrap()));
    assert_eq!(rest.join(&b' '), b"urgent b c d last");
    thread::scope(|scope| {
        let consumer = scope.spawn(|| queue.try_get_for(LIMIT).unwrap());
        until(|| !session.watched_paths().is_empty());
        producer.put(b"late").unwrap();
        assert_eq!(consumer.join().unwrap().unwrap(), b"late");
    });
}

#[test]
fn a_locked_entry_returns_unless_it_is_consumed() {
    let node = Node::alone();
    let (session, dying) = (node.remote(), node.local());
    let queue = LockingQueue::new(&session, "/q");
    queue.put_all(&[b"a", b"b"], 5).unwrap();
    let lost = LockingQueue::new(&dying, "/q").get().unwrap();
    assert_eq!(names(&session, "/q/taken"), ["entry-005-0000000000"]);
    drop(queue.get().unwrap());
    let second = queue.get().unwrap();
    assert_eq!((lost.value(), second.value()), (&b"a"[..], &b"b"[..]));
    assert!(queue.try_get().unwrap().is_none());
    let again = thread::scope(|scope| {
        let consumer = scope.spawn(|| queue.try_get_for(LIMIT).unwrap().unwrap());
        until(|| session.watched_paths().len() == 2);
        expire(&node, &dying);
        consumer.join().unwrap()
    });
    assert!(matches!(lost.consume(), Err(Error::Fenced { .. })));
    assert_eq!((again.value(), queue.len().unwrap()), (&b"a"[..], 2));
    again.consume().unwrap();

    // A former holder must not delete the lock of the next one, which has the same name.
    session.delete(&second.guard().fence().path, ANY_VERSION).unwrap();
    let successor = queue.get().unwrap();
    assert!(matches!(second.release(), Err(Error::Fenced { .. })));
    successor.consume().unwrap();
    assert!(queue.is_empty().unwrap() && names(&session, "/q/taken").is_empty());
}
