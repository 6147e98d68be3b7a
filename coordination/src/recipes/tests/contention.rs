//! Recipes under contention on three nodes, while the leader dies and a holder's session expires.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use quorate::forks::locks::Mutex;

use super::*;
use crate::session::tests::three_nodes;

const ROUNDS: usize = 10;
const WORKERS: usize = 4;

#[derive(Default)]
struct Record {
    tokens: Mutex<Vec<i64>>,
    lock_holders: AtomicUsize,
    lease_holders: AtomicUsize,
    counts: Mutex<Vec<i64>>,
    doubts: AtomicUsize,
    jobs: Mutex<Vec<u8>>,
}

fn work(session: &Session, record: &Record) {
    let (lock, slots) = (Lock::new(session, "/lock"), Semaphore::new(session, "/slots", 2));
    let (counter, queue) = (Counter::new(session, "/count"), LockingQueue::new(session, "/jobs"));
    for _ in 0..ROUNDS {
        let lease = slots.try_acquire_for(LIMIT).unwrap().unwrap();
        assert!(record.lease_holders.fetch_add(1, SeqCst) < 2);
        match counter.add(1) {
            Ok(count) => record.counts.lock().push(count),
            Err(Error::InDoubt { .. }) => _ = record.doubts.fetch_add(1, SeqCst),
            Err(error) => panic!("{error}"),
        }
        let entry = queue.try_get_for(LIMIT).unwrap().unwrap();
        record.jobs.lock().push(entry.value()[0]);
        entry.consume().unwrap();
        record.lease_holders.fetch_sub(1, SeqCst);
        drop(lease);

        let guard = lock.try_acquire_for(LIMIT).unwrap().unwrap();
        assert_eq!(record.lock_holders.fetch_add(1, SeqCst), 0);
        guard.confirm().unwrap();
        record.tokens.lock().push(guard.fence().token);
        record.lock_holders.fetch_sub(1, SeqCst);
    }
}

mod slow {
    use super::*;

    #[test]
    fn recipes_keep_their_guarantees_through_an_expiry_and_the_loss_of_the_leader() {
        let [leader, second, third] = three_nodes(|_| {});
        let sessions: [_; WORKERS] =
            [second.local(), second.remote(), third.local(), third.remote()];
        let (record, dying) = (Record::default(), third.local());
        let jobs = Vec::from_iter(0..(WORKERS * ROUNDS) as u8);
        let queue = LockingQueue::new(&dying, "/jobs");
        queue.put_all(&Vec::from_iter(jobs.chunks(1)), DEFAULT_PRIORITY).unwrap();
        let (stale, _unfinished) =
            (Lock::new(&dying, "/lock").acquire().unwrap(), queue.get().unwrap());
        thread::scope(|scope| {
            sessions.iter().for_each(|session| _ = scope.spawn(|| work(session, &record)));
            until(|| names(&dying, "/lock").len() == 1 + WORKERS);
            assert_eq!(*record.tokens.lock(), [0; 0]);
            expire(&leader, &dying);
            until(|| record.tokens.lock().len() >= WORKERS);
            drop(leader);
        });
        let tokens = record.tokens.into_inner();
        assert!(stale.fence().token < tokens[0] && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
        assert!(matches!(stale.confirm(), Err(Error::Fenced { .. })));

        let (counts, doubts) = (record.counts.into_inner(), record.doubts.into_inner());
        let total = Counter::new(&sessions[0], "/count").value().unwrap() as usize;
        assert_eq!(BTreeSet::from_iter(&counts).len(), counts.len());
        assert!((counts.len()..=counts.len() + doubts).contains(&total), "{total} {doubts}");

        let mut done = record.jobs.into_inner();
        done.sort_unstable();
        assert_eq!(done, jobs);
        until(|| sessions.iter().all(|session| session.ephemerals("/").unwrap().is_empty()));
    }
}
