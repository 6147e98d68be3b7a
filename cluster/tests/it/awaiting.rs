//! Commits, transactions and subscriptions in asynchronous programs, with every kind of database.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Barrier, mpsc};
use std::task::{Context, Poll, Wake, Waker};

use futures_core::Stream;
use quorate::{
    Access, CloseError, CommitError, CommitHandle, CommitOptions, ConnectError, Database,
    DatabaseParams, Durability, Error, GuestOptions, Interest, Isolation, Options, Transaction,
    Value,
};

use crate::support::{
    Cluster, Node, PATIENCE, amount, dictionary, free_addresses, params, side_by_side, text,
    try_add,
};

struct Signal(mpsc::Sender<()>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(());
    }
}

/// An executor that polls only when it is woken, each time with another waker.
fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    let mut future = pin!(future);
    loop {
        let (signal, woken) = mpsc::channel();
        match poll_with(future.as_mut(), &Arc::new(Signal(signal)).into()) {
            Poll::Ready(result) => return result,
            Poll::Pending => woken.recv_timeout(PATIENCE).expect("the task is woken"),
        }
    }
}

fn poll_with<T>(future: Pin<&mut impl Future<Output = T>>, waker: &Waker) -> Poll<T> {
    future.poll(&mut Context::from_waker(waker))
}

/// Polls a future once, so that it is under way beside others.
fn begun<T: Send>(future: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
    let mut future = Box::pin(future);
    let first = poll_with(future.as_mut(), Waker::noop());
    async move { if let Poll::Ready(result) = first { result } else { future.await } }
}

fn alone(options: Options) -> Database {
    Database::open("test", dictionary(), options).unwrap()
}

/// Runs the test in memory, on disk, on a node and on a guest.
fn with_every_kind(test: impl Fn(&Database, &'static str)) {
    test(&alone(Options::default()), "memory");
    let folder = tempfile::tempdir().unwrap();
    test(&alone(Options::default().durable(Durability::sync(folder.path()))), "disk");
    let cluster = Cluster::start_with(&[1, 1, 1], |params| params.with_commit_limit(60_000));
    test(cluster.db(1), "node");
    let patient = GuestOptions::default().with_timeout(PATIENCE);
    test(&Database::visit(&cluster.addresses[1], patient).unwrap(), "guest");
}

/// Adds 1 to a counter, and returns the sum.
fn count(tx: &Transaction<'_>, name: &str) -> Result<i64, Error> {
    let Some((handle, record)) = tx.find_record("Counter", "by_name", &[text(name)])? else {
        let fields = [("name", text(name)), ("amount", Value::Signed(1))];
        return tx.insert_values("Counter", &fields).map(|_| 1);
    };
    let Value::Signed(before) = record.value("amount")? else { panic!("an integer") };
    tx.update_fields(handle, &[("amount", Value::Signed(before + 1))]).map(|()| before + 1)
}

fn submit(db: &Database, name: &str) -> CommitHandle {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    count(&tx, name).unwrap();
    tx.commit_async(CommitOptions::default()).unwrap()
}

#[test]
fn an_awaited_commit_is_visible_and_arrives_in_a_stream() {
    with_every_kind(|db, kind| {
        let mut events = db.subscribe(Interest::class("Counter")).unwrap().into_stream();
        for sum in 1..=30 {
            let event = begun(poll_fn(|context| Pin::new(&mut events).poll_next(context)));
            let handle = submit(db, kind);
            let event = (sum % 2 == 0).then(|| block_on(event));
            block_on(begun(handle)).unwrap();
            assert_eq!(amount(db, kind), Some(sum));
            let event = event.unwrap_or_else(|| block_on(events.next())).unwrap().unwrap();
            assert_eq!(event.record().value("amount").unwrap(), Value::Signed(sum), "{kind}");
        }
    });
}

#[test]
fn a_waker_that_panics_harms_no_other_commit() {
    struct Broken;
    impl Wake for Broken {
        fn wake(self: Arc<Self>) {
            panic!("a broken waker");
        }
    }
    with_every_kind(|db, kind| {
        for _ in 0..5 {
            let mut handle = submit(db, kind);
            let _ = poll_with(Pin::new(&mut handle), &Arc::new(Broken).into());
            handle.wait().unwrap();
        }
        assert_eq!(amount(db, kind), Some(5));
    });
}

#[test]
fn the_end_of_a_node_wakes_the_task_of_a_pending_commit() {
    let addresses = free_addresses(2);
    let mut both = side_by_side(0..2, |id| alone(params(&addresses, &[1, 1], id).into()));
    // The other node never listens, so nothing can commit.
    let node = Node::listen(both.remove(0));
    let handle = begun(submit(&node.db, "never"));
    let result = std::thread::scope(|scope| {
        scope.spawn(|| node.kill());
        block_on(handle)
    });
    use CommitError::{InDoubt, NoQuorum, Stopped};
    assert!(matches!(result, Err(InDoubt(_) | NoQuorum { .. } | Stopped)), "{result:?}");
}

#[test]
fn transact_runs_in_more_threads_than_there_are_connections() {
    with_every_kind(|db, kind| {
        let all_inside = Barrier::new(64);
        side_by_side(0..64, |number| {
            let name = format!("{kind} {number}");
            let mut barrier = Some(&all_inside);
            let result = db.transact(Isolation::Snapshot, |tx| {
                if barrier.take().is_some_and(|barrier| barrier.wait().is_leader()) {
                    assert!(matches!(db.close(), Err(CloseError::ConnectionsOpen { .. })));
                    assert_eq!(amount(db, &name), None, "the connections are still free");
                }
                count(tx, &name)
            });
            barrier.map(Barrier::wait); // a refused thread must not leave the others waiting
            assert_eq!(result.unwrap(), 1);
        });
    });
}

#[test]
fn many_tasks_of_one_thread_each_count_once() {
    with_every_kind(|db, kind| {
        let task = |_| begun(db.transact_async(Isolation::Snapshot, move |tx| count(tx, kind)));
        let tasks: Vec<_> = (0..80).map(task).collect();
        let mut sums: Vec<_> = tasks.into_iter().map(|task| block_on(task).unwrap()).collect();
        sums.sort_unstable();
        assert_eq!(sums, Vec::from_iter(1..=80), "{kind}");
    });
}

#[test]
fn a_poll_never_waits_and_a_dropped_future_withdraws_what_has_not_begun() {
    let db = alone(Options::default().database(DatabaseParams::default().with_max_connections(1)));
    let ((enter, entered), (open, gate)) = (mpsc::channel(), mpsc::channel());
    let running = begun(db.transact_async(Isolation::Snapshot, move |tx| {
        enter.send(()).unwrap();
        gate.recv_timeout(PATIENCE).map_err(Error::application).and_then(|()| count(tx, "sum"))
    }));
    entered.recv_timeout(PATIENCE).unwrap();
    let waiting = begun(db.transact_async(Isolation::Snapshot, |tx| count(tx, "withdrawn")));
    drop((running, waiting));
    open.send(()).unwrap();
    assert_eq!(block_on(db.transact_async(Isolation::Snapshot, |tx| count(tx, "sum"))).unwrap(), 2);
    assert_eq!(amount(&db, "withdrawn"), None);
}

#[test]
fn panics_and_the_close_reach_the_task() {
    let db = alone(Options::default().database(DatabaseParams::default().with_max_connections(1)));
    let mut events = db.subscribe(Interest::class("Counter")).unwrap().into_stream();
    let panics = db.transact_async(Isolation::Snapshot, |tx| -> Result<(), Error> {
        count(tx, "rolled back")?;
        panic!("in the body")
    });
    let panic = catch_unwind(AssertUnwindSafe(|| block_on(panics))).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"in the body"));
    try_add(&db, "last", 1).unwrap();
    db.close().unwrap();
    let late = block_on(db.transact_async(Isolation::Snapshot, |tx| count(tx, "late")));
    assert!(matches!(late, Err(Error::Connect(ConnectError::Closed))), "{late:?}");
    let last = block_on(events.next()).unwrap().unwrap();
    assert_eq!(last.record().value("name").unwrap(), text("last"));
    assert!(block_on(events.next()).is_none());
}
