//! A guard is held only while the last confirmation of its session is recent.

use super::*;
use crate::SessionOptions;

#[test]
fn after_a_pause_no_guard_is_held_until_the_leader_confirms_the_session() {
    let node = Node::alone();
    for session in [node.local(), node.remote()] {
        let queue = LockingQueue::new(&session, "/queue");
        let entry = queue.put(b"job").and_then(|()| queue.get()).unwrap();
        let guards = [
            Lock::new(&session, "/lock").acquire(),
            ReadLock::new(&session, "/read").acquire(),
            Semaphore::new(&session, "/slots", 1).acquire(),
            Election::new(&session, "/election").campaign(),
            Party::new(&session, "/party").join(),
        ]
        .map(Result::unwrap);
        for guard in guards.iter().chain([entry.guard()]) {
            // The first look is that of a guard without a watch.
            for _ in 0..2 {
                assert_eq!(session.after_pause(|| guard.state()), GuardState::Suspended);
                guard.confirm().unwrap();
                assert_eq!(guard.state(), GuardState::Held);
            }
        }
        entry.consume().unwrap();
    }
}

#[test]
fn an_idle_holder_is_confirmed_by_its_link() {
    let node = Node::alone();
    let options = SessionOptions { timeout: Duration::from_secs(6), ..patient() };
    let remote = Session::connect(&node.server.address().to_string(), options.clone());
    for session in [node.tree.session(options).unwrap(), remote.unwrap()] {
        let guard = Lock::new(&session, "/lock").acquire().unwrap();
        session.forget_confirmation();
        assert_eq!(guard.wait_while(GuardState::Suspended, LIMIT), GuardState::Held);
    }
}

#[test]
fn a_contender_that_has_waited_long_is_confirmed_before_it_holds() {
    let node = Node::alone();
    let (first, second) = (node.local(), node.remote());
    let guard = Lock::new(&first, "/lock").acquire().unwrap();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| Lock::new(&second, "/lock").acquire().unwrap().state());
        until(|| !second.watched_paths().is_empty());
        second.forget_confirmation();
        drop(guard);
        assert_eq!(waiter.join().unwrap(), GuardState::Held);
    });
}
