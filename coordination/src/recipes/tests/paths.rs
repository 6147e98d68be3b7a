//! The paths that recipes create, and two kinds of recipe on one path.

use super::*;

#[test]
fn the_paths_of_locks_end_after_their_last_use() {
    let node = Node::alone();
    let session = node.local();
    session.ensure_path("/own", Acl::OPEN).unwrap();
    Counter::new(&session, "/kept/counter").add(1).unwrap();
    Barrier::new(&session, "/kept/barrier").create().unwrap();
    let queue = LockingQueue::new(&session, "/kept/queue");
    queue.put(b"job").and_then(|()| queue.get()?.consume()).unwrap();
    // The second round finds its paths gone.
    for _ in 0..2 {
        drop(Lock::new(&session, "/own/a/b/lock").acquire().unwrap());
        drop(Semaphore::new(&session, "/own/c/slots", 2).acquire().unwrap());
        until(|| session.children("/own").unwrap().0.is_empty());
    }
    assert_eq!((names(&session, "/kept").len(), names(&session, "/kept/queue").len()), (3, 2));
}

#[test]
fn a_path_that_a_lock_has_created_stays_once_it_is_asked_for() {
    let node = Node::alone();
    let session = node.remote();
    let kept = ["barrier", "deep", "election", "ensured", "party", "queue", "round"];
    // A double barrier would count the lock's folder as a member.
    let lock = |name| Lock::new(&session, &format!("/top/{name}/lock")).acquire().unwrap();
    let guards = Vec::from_iter(kept.into_iter().filter(|it| *it != "round").map(lock));
    let barrier = Barrier::new(&session, "/top/barrier");
    barrier.create().unwrap();
    session.ensure_path("/top/deep/child", Acl::OPEN).unwrap();
    session.delete("/top/deep/child", ANY_VERSION).unwrap();
    session.ensure_path("/top/ensured", Acl::OPEN).unwrap();
    drop(Election::new(&session, "/top/election").campaign().unwrap());
    drop(Party::new(&session, "/top/party").join().unwrap());
    let queue = Queue::new(&session, "/top/queue");
    queue.put(b"job").and_then(|()| queue.get()).unwrap();
    DoubleBarrier::new(&session, "/top/round", 1).enter().unwrap().leave().unwrap();
    drop(guards);
    // This path takes more rounds of the collector than the others would.
    drop(Lock::new(&session, "/last/a/b/c/lock").acquire().unwrap());
    until(|| session.children("/last").unwrap().0.is_empty());
    let mut left = names(&session, "/top");
    left.sort();
    assert_eq!(left, kept);
    assert!(!barrier.try_wait_for(MOMENT).unwrap());
    assert_eq!(session.acl("/top/ensured").unwrap().0, Acl::OPEN);
    session.ensure_path("/top", Acl::OPEN).unwrap();
    assert_eq!(session.acl("/top").unwrap().1.aversion, 0);
}

#[test]
fn a_path_stays_once_a_client_has_stored_something_there() {
    let node = Node::alone();
    let session = node.remote();
    let guards = ["/data", "/acl", "/plain"].map(|path| Lock::new(&session, path).acquire());
    session.set("/data", Some(b"balance"), ANY_VERSION).unwrap();
    session.set_acl("/acl", Acl::OPEN, ANY_VERSION).unwrap();
    create(&session, "/container", CreateMode::CONTAINER);
    session.set("/container", Some(b"ends as in ZooKeeper"), ANY_VERSION).unwrap();
    drop(guards);
    drop(Lock::new(&session, "/container").acquire());
    until(|| names(&session, "/").len() == 3);
    assert_eq!(session.get("/data").unwrap().0.unwrap(), b"balance");
    node.tree.read(|tree| tree.check()).unwrap();
    session.delete("/acl", ANY_VERSION).unwrap();
    node.tree.read(|tree| tree.check()).unwrap();
    let numbered = session.create("/n", None, Acl::OPEN, CreateMode::PROVISIONAL.sequential());
    assert_eq!(code(numbered), ErrorCode::BadArguments);
}

#[test]
fn a_lock_and_a_semaphore_on_one_path_refuse_each_other() {
    let node = Node::alone();
    let session = node.local();
    let (lock, slots) = (Lock::new(&session, "/p"), Semaphore::new(&session, "/p", 2));
    let is_refused = |result| matches!(result, Err(Error::Recipe { .. }));
    for _ in 0..2 {
        let guard = lock.acquire().unwrap();
        assert!(is_refused(slots.try_acquire()));
        drop(guard);
        let _lease = slots.acquire().unwrap();
        assert!(is_refused(lock.try_acquire()));
        assert!(is_refused(ReadLock::new(&session, "/p").try_acquire()));
        assert_eq!(session.ephemerals("/").unwrap().len(), 1);
    }
    session.ensure_path(&format!("/data/{:032x}", 7), Acl::OPEN).unwrap();
    assert!(Lock::new(&session, "/data").try_acquire().unwrap().is_some());
}
