//! Locks, semaphores and elections on one node.

use super::*;
use crate::{Id, SessionOptions};

#[test]
fn waiters_go_in_their_order_and_each_watches_only_its_predecessor() {
    let node = Node::alone();
    let observer = node.local();
    let first = Lock::new(&observer, "/a/lock").identifier("first").acquire().unwrap();
    let sessions = [node.remote(), node.local(), node.remote()];
    thread::scope(|scope| {
        let waiters = [0, 1, 2].map(|index| {
            let lock = Lock::new(&sessions[index], "/a/lock").identifier(index.to_string());
            let waiter = scope.spawn(move || lock.acquire().unwrap());
            until(|| !sessions[index].watched_paths().is_empty());
            waiter
        });
        let line = Lock::new(&observer, "/a/lock").contenders().unwrap();
        let watched = sessions.each_ref().map(Session::watched_paths);
        let mut holder = first;
        for (index, waiter) in waiters.into_iter().enumerate() {
            assert!(!waiter.is_finished());
            let before = holder.fence().token;
            holder.release().unwrap();
            holder = waiter.join().unwrap();
            assert!(holder.fence().token > before);
            assert_eq!(holder.fence(), &line[index + 1].fence);
        }
        assert_eq!(watched, [0, 1, 2].map(|index| [line[index].fence.path.clone()]));
        assert_eq!(identifiers(Ok(line)), ["first", "0", "1", "2"]);
    });
    assert_eq!(names(&observer, "/a/lock"), [""; 0]);
}

#[test]
fn a_wait_that_times_out_or_is_cancelled_leaves_no_znode_and_no_watch() {
    let node = Node::alone();
    for session in [node.local(), node.remote()] {
        let (lock, slots) = (Lock::new(&session, "/lock"), Semaphore::new(&session, "/slots", 1));
        let (guard, _lease) = (lock.acquire().unwrap(), slots.acquire().unwrap());
        assert!(lock.try_acquire().unwrap().is_none() && slots.try_acquire().unwrap().is_none());
        assert!(lock.try_acquire_for(MOMENT).unwrap().is_none());
        assert!(slots.try_acquire_for(MOMENT).unwrap().is_none());
        assert!(LockingQueue::new(&session, "/jobs").try_get_for(MOMENT).unwrap().is_none());
        assert!(DoubleBarrier::new(&session, "/both", 2).try_enter_for(MOMENT).unwrap().is_none());
        assert_eq!(session.watched_paths(), [""; 0]);
        thread::scope(|scope| {
            let waiter = scope.spawn(|| lock.acquire());
            until(|| !session.watched_paths().is_empty());
            lock.cancel();
            assert!(matches!(waiter.join().unwrap(), Err(Error::Cancelled { .. })));
        });
        assert_eq!(session.watched_paths(), [""; 0]);
        assert_eq!(session.ephemerals("/").unwrap().len(), 2);
        guard.release().unwrap();
    }
}

#[test]
fn locks_respect_the_znodes_of_kazoo_and_of_named_other_clients() {
    let node = Node::alone();
    let (session, mode) = (node.local(), CreateMode::EPHEMERAL.sequential());
    let (writer, reader) = (Lock::new(&session, "/l"), ReadLock::new(&session, "/l"));
    let picky = writer.clone().extra_lock_pattern("-lock-");
    let own = reader.acquire().unwrap().fence().path.clone();
    let (unique, rest) = own["/l/".len()..].split_at(32);
    assert!(u128::from_str_radix(unique, 16).is_ok() && rest == "__rlock__0000000000", "{own}");
    for (name, free) in [
        ("/l/0f__lock__", [false, false, false]),
        ("/l/0f__rlock__", [false, true, false]),
        ("/l/_c_0f-lock-", [true, true, false]),
        ("/l/\u{e9}\u{e9}\u{e9}\u{e9}__lock__x", [true, true, true]),
    ] {
        let other = session.create(name, None, Acl::OPEN, mode).unwrap().0;
        let attempts: [&dyn Fn() -> _; 3] =
            [&|| writer.try_acquire(), &|| reader.try_acquire(), &|| picky.try_acquire()];
        assert_eq!(attempts.map(|attempt| attempt().unwrap().is_some()), free, "{name}");
        session.delete(&other, ANY_VERSION).unwrap();
    }
}

#[test]
fn readers_share_and_do_not_overtake_a_waiting_writer() {
    let node = Node::alone();
    let session = node.local();
    let (writer, reader) = (WriteLock::new(&session, "/l"), ReadLock::new(&session, "/l"));
    let readers = [reader.acquire().unwrap(), reader.try_acquire().unwrap().unwrap()];
    thread::scope(|scope| {
        let waiter = scope.spawn(|| writer.acquire().unwrap());
        until(|| reader.contenders().unwrap().len() == 3);
        assert!(reader.try_acquire().unwrap().is_none());
        let [first, second] = readers;
        drop(second);
        until(|| session.watched_paths() == [first.fence().path.clone()]);
        drop(first);
        drop(waiter.join().unwrap());
    });
    assert!(reader.try_acquire().unwrap().is_some());
}

#[test]
fn the_line_keeps_its_order_where_sequence_numbers_wrap() {
    let node = Node::alone();
    let session = node.local();
    for (path, start) in [("/high", i32::MAX), ("/low", -1), ("/short", -1_000_000_000)] {
        create_with_sequence(&node, path, start);
        let writer = Lock::new(&session, path).identifier("writer");
        let reader = |name| ReadLock::new(&session, path).identifier(name).acquire().unwrap();
        let first = reader("first");
        assert!(writer.try_acquire().unwrap().is_none(), "{path}");
        let _later = [reader("second"), reader("third")];
        assert_eq!(identifiers(writer.contenders()), ["first", "second", "third"]);
        assert!(first.fence().path.ends_with(&format!("{start:010}")));
    }
}

#[test]
fn a_holder_hears_of_its_loss_and_its_fence_fails() {
    let node = Node::alone();
    let other = node.local();
    let is_accepted = |fence: &Fence| {
        let check = |tx: &quorate::Transaction<'_>| Ok(node.tree.tree(tx).check_fence(fence)?);
        node.tree.database().transact(Isolation::Serializable, check).is_ok()
    };
    for (session, expires) in [(node.local(), true), (node.remote(), true), (node.remote(), false)]
    {
        let guard = Lock::new(&session, "/lock").acquire().unwrap();
        other.set(&guard.fence().path, Some(b"renamed"), ANY_VERSION).unwrap();
        assert_eq!(guard.wait_while(GuardState::Held, MOMENT), GuardState::Held);
        assert!(is_accepted(guard.fence()) && guard.confirm().is_ok());
        thread::scope(|scope| {
            let listener = scope.spawn(|| {
                guard.wait_while(GuardState::Held, LIMIT);
                guard.wait_while(GuardState::Suspended, LIMIT)
            });
            match expires {
                true => expire(&node, &session),
                false => other.delete(&guard.fence().path, ANY_VERSION).unwrap(),
            }
            assert_eq!(listener.join().unwrap(), GuardState::Lost);
        });
        assert!(!is_accepted(guard.fence()));
        assert!(matches!(guard.confirm(), Err(Error::Fenced { .. })));
        assert!(matches!(guard.release(), Err(Error::Fenced { .. })));
    }
}

#[test]
fn a_waiter_whose_znode_is_deleted_lines_up_again_and_an_expired_one_fails() {
    let node = Node::alone();
    let [session, second, third] = [(); 3].map(|()| node.local());
    let lock = Lock::new(&session, "/lock");
    let holder = lock.acquire().unwrap();
    thread::scope(|scope| {
        let [deleted, expired] = [&second, &third].map(|session| {
            let waiter = scope.spawn(|| Lock::new(session, "/lock").acquire());
            until(|| !session.watched_paths().is_empty());
            waiter
        });
        expire(&node, &third);
        assert_eq!(code(expired.join().unwrap()), ErrorCode::SessionExpired);
        session.delete(&lock.contenders().unwrap()[1].fence.path, ANY_VERSION).unwrap();
        drop(holder);
        deleted.join().unwrap().unwrap().confirm().unwrap();
    });
}

#[test]
fn a_semaphore_has_its_number_of_leases_and_refuses_another_number() {
    let node = Node::alone();
    let session = node.remote();
    let slots = |name: &str| Semaphore::new(&session, "/slots", 2).identifier(name);
    let [first, _second] = ["a", "b"].map(|name| slots(name).try_acquire().unwrap().unwrap());
    assert_eq!(session.get("/slots").unwrap().0.unwrap(), b"2");
    assert!(slots("c").try_acquire().unwrap().is_none());
    for wrong in [0, 3] {
        let refused = Semaphore::new(&session, "/slots", wrong).try_acquire();
        assert!(matches!(refused, Err(Error::Recipe { .. })), "{refused:?}");
    }
    thread::scope(|scope| {
        let waiter = scope.spawn(|| slots("c").acquire().unwrap());
        until(|| session.watched_paths() == ["/slots"]);
        assert_eq!(names(&session, "/slots-__lock__").len(), 1);
        drop(first);
        let _third = waiter.join().unwrap();
        assert_eq!(identifiers(slots("").lease_holders()), ["b", "c"]);
    });
}

#[test]
fn an_observer_follows_the_leaders_of_an_election() {
    let node = Node::alone();
    let [session, observer] = [node.local(), node.remote()];
    let candidate = |name: &str| Election::new(&session, "/boss").identifier(name);
    let leaders = Election::new(&observer, "/boss").watch_leader();
    let next = || leaders.recv_timeout(LIMIT).unwrap().unwrap().map(|leader| leader.identifier);
    assert_eq!((next(), candidate("").leader().unwrap()), (None, None));
    let first = candidate("ann").campaign().unwrap();
    assert_eq!(next().unwrap(), "ann");
    assert!(candidate("bob").try_campaign().unwrap().is_none());
    thread::scope(|scope| {
        let second = scope.spawn(|| candidate("bob").run(|_| next()).unwrap());
        until(|| identifiers(candidate("").contenders()) == ["ann", "bob"]);
        assert_eq!(&candidate("").leader().unwrap().unwrap().fence, first.fence());
        assert_eq!(leaders.recv_timeout(MOMENT).unwrap(), None);
        drop(first);
        assert_eq!(second.join().unwrap().unwrap(), "bob");
    });
    assert_eq!(next(), None);
}

#[test]
fn wrong_paths_and_acls_refuse_a_lock() {
    let node = Node::alone();
    let options = SessionOptions { credentials: vec![b"ann:secret".to_vec()], ..patient() };
    let (owner, stranger) = (node.tree.session(options).unwrap(), node.local());
    for path in ["", "lock", "/lock/", "/a//b", "/\n"] {
        assert_eq!(code(Lock::new(&owner, path).acquire()), ErrorCode::BadArguments, "{path:?}");
    }
    let private = Lock::new(&owner, "/own").acl(&[Acl::new(Acl::ALL, Id::new("auth", ""))]);
    drop(private.acquire().unwrap());
    assert_eq!(code(Lock::new(&stranger, "/own").acquire()), ErrorCode::NoAuth);
}
