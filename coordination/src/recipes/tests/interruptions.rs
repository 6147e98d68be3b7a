//! Recipes whose connection breaks before an answer arrives.

use super::*;

/// Runs `action` with its connection cut after so many bytes of answers, until it is suspended.
fn with_cut<T: Send>(
    relay: &Relay,
    session: &Session,
    bytes: usize,
    action: impl FnOnce() -> T + Send,
) -> T {
    // The second round trip comes after the answers to the removals of watches.
    session.sync().and_then(|_| session.sync()).unwrap();
    relay.cut_after(bytes);
    thread::scope(|scope| {
        let action = scope.spawn(action);
        until(|| action.is_finished() || session.state() == SessionState::Suspended);
        relay.heal();
        action.join().unwrap()
    })
}

#[test]
fn a_cut_at_any_answer_leaves_one_znode_for_each_guard() {
    let node = Node::alone();
    let relay = node.relay();
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    let (lock, slots) = (Lock::new(&session, "/lock"), Semaphore::new(&session, "/slots", 1));
    let party = Party::new(&session, "/party");
    let takers: [&(dyn Fn() -> _ + Sync); 3] = [
        &|| lock.try_acquire_for(LIMIT).unwrap().unwrap(),
        &|| slots.try_acquire_for(LIMIT).unwrap().unwrap(),
        &|| party.join().unwrap(),
    ];
    for (take, answer_bytes) in takers.into_iter().zip([300, 800, 100]) {
        drop(take());
        for bytes in (1..answer_bytes).step_by(90) {
            let guard = with_cut(&relay, &session, bytes, take);
            until(|| session.ephemerals("/").unwrap() == [guard.fence().path.clone()]);
            with_cut(&relay, &session, 1, || guard.release()).unwrap();
            assert_eq!(session.ephemerals("/").unwrap(), [""; 0], "cut at {bytes}");
        }
    }
}

#[test]
fn a_cut_at_any_answer_neither_counts_twice_nor_repeats_or_loses_an_entry() {
    let node = Node::alone();
    let relay = node.relay();
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    let (counter, queue) = (Counter::new(&session, "/n"), LockingQueue::new(&session, "/q"));
    let plain = Queue::new(&session, "/plain");
    counter.add(0).and_then(|_| queue.put(b"")).and_then(|()| queue.get()?.consume()).unwrap();
    let (mut doubts, mut count) = (0, 0);
    let mut tally = |result: Result<(), Error>| {
        doubts += usize::from(result.is_err());
        assert!(matches!(result, Ok(()) | Err(Error::InDoubt { .. })), "{result:?}");
    };
    for bytes in (1..700).step_by(100) {
        tally(with_cut(&relay, &session, bytes, || counter.add(1)).map(drop));
        count += 1;
        assert_eq!(counter.value().unwrap(), count, "cut at {bytes}");

        let put = with_cut(&relay, &session, bytes, || queue.put(b"job"));
        if put.is_err() && queue.is_empty().unwrap() {
            queue.put(b"job").unwrap();
        }
        tally(put);
        assert_eq!(queue.len().unwrap(), 1, "cut at {bytes}");
        let entry = with_cut(&relay, &session, bytes, || queue.try_get_for(LIMIT));
        with_cut(&relay, &session, bytes / 3, || entry.unwrap().unwrap().consume()).unwrap();
        assert!(queue.is_empty().unwrap() && session.ephemerals("/").unwrap().is_empty());

        plain.put_all(&[b"a", b"b"], 1).unwrap();
        tally(with_cut(&relay, &session, bytes, || plain.get()).map(|it| assert_eq!(it, b"a")));
        assert_eq!(plain.try_get_for(LIMIT).unwrap().unwrap(), b"b", "cut at {bytes}");
    }
    assert!(doubts > 0);
}

#[test]
fn a_guard_dropped_while_suspended_is_released_when_the_session_recovers() {
    let node = Node::alone();
    let (relay, other) = (node.relay(), node.local());
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    let lock = Lock::new(&session, "/lock");
    let guard = lock.acquire().unwrap();
    // The connection breaks while the guard sets its watch.
    relay.cut_after(0);
    assert_eq!(guard.wait_while(GuardState::Held, LIMIT), GuardState::Suspended);
    relay.heal();
    assert_eq!(guard.wait_while(GuardState::Suspended, LIMIT), GuardState::Held);

    lose_answer(&relay, &session);
    await_state(&session.states(), SessionState::Suspended);
    drop(guard);
    assert_eq!(code(lock.try_acquire_for(MOMENT)), ErrorCode::ConnectionLoss);
    assert_eq!(names(&other, "/lock").len(), 1);
    relay.heal();
    until(|| names(&other, "/lock").is_empty());
    session.sync().unwrap();
}
