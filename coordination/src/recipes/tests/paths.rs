//! The paths that recipes create, and two kinds of recipe on one path.

use super::*;

#[test]
fn the_paths_of_recipes_end_after_their_last_use() {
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
        drop(Party::new(&session, "/own/party").join().unwrap());
        DoubleBarrier::new(&session, "/own/round", 1).enter().unwrap().leave().unwrap();
        eventually(|| session.children("/own").unwrap().0.is_empty());
    }
    assert_eq!((names(&session, "/kept").len(), names(&session, "/kept/queue").len()), (3, 2));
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
    eventually(|| names(&session, "/").len() == 3);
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
