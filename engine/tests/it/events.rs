//! Events: every change once, in commit order, or a reported gap; a misbehaving observer harms no
//! other observer.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::captured;
use crate::support::mirror;
use quorate_engine::{
    Access, Committed, ConnectError, Database, DatabaseParams, DeliveryError, Error, Event,
    EventKind, Handle, Index, Interest, Isolation, Observer, Subscription,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database events;
class Counter { unsigned<4> id; signed<8> sum; nullable string name; unique tree<id> by_id; };
class Other { signed<4> n; };
local class Note { string text; };
";

/// Far longer than any test takes: it only ends a test that hangs.
const LONG: Duration = Duration::from_secs(60);

fn open() -> Database {
    let params = DatabaseParams::default().with_max_connections(100);
    Database::open("events", Dictionary::parse(DDL).unwrap(), params).unwrap()
}

fn insert(db: &Database, class: &str, fields: &[(&str, Value)]) -> (Handle, Committed) {
    let mut connection = db.connect().unwrap();
    let body = |tx: &quorate_engine::Transaction<'_>| tx.insert_values(class, fields);
    let (handle, committed) = connection.transact_committed(Isolation::Snapshot, body).unwrap();
    (committed.resolve(handle).unwrap(), committed)
}

fn counter(id: u64) -> [(&'static str, Value); 1] {
    [("id", Value::Unsigned(id))]
}

fn update(db: &Database, handle: Handle, fields: &[(&str, Value)]) {
    db.transact(Isolation::Snapshot, |tx| tx.update_fields(handle, fields)).unwrap();
}

fn waiting(subscription: &mut Subscription) -> Vec<Event> {
    std::iter::from_fn(|| subscription.try_next()).map(Result::unwrap).collect()
}

fn id(event: &Event) -> u64 {
    let Value::Unsigned(id) = event.record().value("id").unwrap() else { panic!("a number") };
    id
}

/// The next test's transactions by log index: the counter, its sum before and after.
type Model = BTreeMap<Index, (Handle, i64, i64)>;

fn count_up(db: &Database, counters: &[Handle], seed: u64) -> Model {
    let mut random = Random::xorshift53(seed);
    let mut connection = db.connect().unwrap();
    let mut done = Model::new();
    for _ in 0..150 {
        let chosen = *random.pick(counters);
        let step = random.below(5) as i64 + 1;
        let body = |tx: &quorate_engine::Transaction<'_>| {
            let Value::Signed(sum) = tx.record(chosen)?.unwrap().value("sum")? else { panic!() };
            tx.update_fields(chosen, &[("sum", Value::Signed(sum + step))])?;
            Ok(sum)
        };
        let (sum, committed) = connection.transact_committed(Isolation::Snapshot, body).unwrap();
        done.insert(committed.index, (chosen, sum, sum + step));
    }
    done
}

fn change(event: &Event) -> (Index, (Handle, i64, i64)) {
    let sum = |record: Option<quorate_engine::Record<'_>>| match record.unwrap().value("sum") {
        Ok(Value::Signed(sum)) => sum,
        other => panic!("{other:?}"),
    };
    (event.index(), (event.handle(), sum(event.before()), sum(event.after())))
}

#[test]
fn events_of_concurrent_threads_arrive_in_commit_order() {
    let db = open();
    let counters: Vec<Handle> = (0..5).map(|id| insert(&db, "Counter", &counter(id)).0).collect();
    let mut subscription = db.subscribe(Interest::class("Counter")).unwrap();
    let heard = Arc::new(Mutex::new(Vec::new()));
    let observer = {
        let (heard, db) = (Arc::clone(&heard), db.clone());
        db.clone().observe(Interest::all_classes(), move |event| {
            let event = event.unwrap();
            let mut connection = db.connect().unwrap();
            let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
            assert!(tx.snapshot() >= event.index(), "heard of before it can be seen");
            heard.lock().unwrap().push(change(&event));
        })
    };
    let observer = observer.unwrap();
    let model: Model = std::thread::scope(|scope| {
        let run = |seed| {
            scope.spawn({
                let (db, counters) = (&db, &counters);
                move || count_up(db, counters, seed)
            })
        };
        let threads: Vec<_> = (1..=4).map(run).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(model.len(), 600);
    let model: Vec<_> = model.into_iter().collect();
    let taken: Vec<_> = waiting(&mut subscription).iter().map(change).collect();
    assert_eq!(taken, model);
    db.wait_delivered(db.visible_index(), LONG).unwrap();
    observer.check().unwrap();
    assert_eq!(*heard.lock().unwrap(), model);
}

#[test]
fn events_describe_the_selected_changes_and_no_others() {
    let db = open();
    let interest = Interest::class("Counter").updates_of(&["name", "sum"]).deletes();
    let mut some = db.subscribe(interest.and(Interest::class("Other").inserts())).unwrap();
    let mut all = db.subscribe(Interest::all_classes()).unwrap();
    let (handle, _) = insert(&db, "Counter", &counter(7));
    let name = |name: &str| ("name", Value::Text(name.to_owned()));
    update(&db, handle, &[("id", Value::Unsigned(8))]);
    update(&db, handle, &[name("a"), ("sum", Value::Signed(0))]);
    update(&db, handle, &[name("a")]);
    db.transact(Isolation::Snapshot, |tx| {
        tx.insert_values("Other", &[])?;
        tx.add(handle, "sum", 3)
    })
    .unwrap();
    db.transact(Isolation::Snapshot, |tx| tx.delete(handle)).unwrap();

    let some = waiting(&mut some);
    let told = some.iter().map(|event| {
        let fields: Vec<&str> = event.changed_fields().collect();
        (event.index().0, event.class().name.as_str(), event.kind(), fields, event.is_last())
    });
    let expected = [
        (3, "Counter", EventKind::Updated, vec!["name"], true),
        (5, "Counter", EventKind::Updated, vec!["sum"], false),
        (5, "Other", EventKind::Inserted, vec![], true),
        (6, "Counter", EventKind::Deleted, vec![], true),
    ];
    assert_eq!(told.collect::<Vec<_>>(), expected);
    assert_eq!(some[0].before().unwrap().value("name").unwrap(), Value::Null);
    assert_eq!(some[0].after().unwrap().value("name").unwrap(), name("a").1);
    assert_eq!(some[3].handle(), handle);
    assert!(some[3].after().is_none() && some[3].record() == some[3].before().unwrap());
    let places: Vec<_> = waiting(&mut all).iter().map(|e| (e.index().0, e.position())).collect();
    assert_eq!(places, [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (5, 1), (6, 0)]);
}

#[test]
fn names_that_do_not_exist_are_refused_with_a_hint() {
    let db = open();
    let error = db.subscribe(Interest::class("Countre")).unwrap_err();
    assert!(matches!(error, Error::UnknownClass { hint: Some(hint), .. } if hint == "Counter"));
    let error = db.subscribe(Interest::class("Counter").updates_of(&["summ"])).unwrap_err();
    assert!(matches!(error, Error::UnknownField { hint: Some(hint), .. } if hint == "sum"));
    assert_eq!(db.statistics().subscribers, 0);
}

#[test]
fn local_classes_have_numbers_of_their_own_in_the_same_stream() {
    let db = open();
    let (sender, heard) = channel();
    let interest = Interest::class("Note").and(Interest::class("Other"));
    let send = move |event: Result<Event, _>| sender.send(event.unwrap()).unwrap();
    let _observer = db.observe(interest, send).unwrap();
    let mut told = Vec::new();
    for class in ["Note", "Other", "Note", "Note", "Other"] {
        let (handle, committed) = insert(&db, class, &[]);
        db.wait_delivered(committed.index, LONG).unwrap();
        let event = heard.try_recv().expect("delivered means that it was heard");
        assert_eq!((event.index(), event.handle()), (committed.index, handle));
        told.push((event.index().0, event.local_index().map(|index| index.0)));
    }
    assert_eq!(told, [(0, Some(1)), (1, None), (1, Some(2)), (1, Some(3)), (2, None)]);
}

#[test]
fn a_full_queue_becomes_a_gap_and_the_stream_goes_on_behind_it() {
    let db = open();
    let mut subscription = db.subscribe(Interest::class("Counter").max_events(3)).unwrap();
    (0..5).for_each(|id| drop(insert(&db, "Counter", &counter(id))));
    assert_eq!(db.statistics().lags, 1);
    let lagged = subscription.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (Index(1), Index(4)));
    assert_eq!(waiting(&mut subscription).iter().map(id).collect::<Vec<_>>(), [4]);
    // One transaction makes more events than the queue may hold.
    db.transact(Isolation::Snapshot, |tx| {
        (10..14).try_for_each(|id| tx.insert_values("Counter", &counter(id)).map(drop))
    })
    .unwrap();
    let lagged = subscription.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (Index(6), Index(6)));
    insert(&db, "Counter", &counter(20));
    let tx = lagged.resynchronise();
    assert_eq!(tx.scan("Counter").unwrap().count(), 10);
    insert(&db, "Counter", &counter(21));
    assert_eq!(tx.scan("Counter").unwrap().count(), 10);
    assert_eq!(waiting(&mut subscription).iter().map(id).collect::<Vec<_>>(), [21]);
}

#[test]
fn old_images_of_a_great_delete_are_not_copied_beyond_the_limit() {
    let db = open();
    let text = ("name", Value::Text("x".repeat(1000)));
    let records = (0..50).map(|id| insert(&db, "Counter", &[counter(id)[0].clone(), text.clone()]));
    let records: Vec<Handle> = records.map(|(handle, _)| handle).collect();
    let small = |class| db.subscribe(Interest::class(class).max_bytes(20_000)).unwrap();
    let (mut counters, mut others) = (small("Counter"), small("Other"));
    db.transact(Isolation::Snapshot, |tx| records.iter().try_for_each(|old| tx.delete(*old)))
        .unwrap();
    let lagged = counters.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (Index(51), Index(51)));
    assert!(others.try_next().is_none(), "another subscriber's gap");
}

#[test]
fn events_of_a_batch_arrive_once_it_is_published() {
    let (db, capture) = captured::open(DDL, DatabaseParams::default());
    let applier = db.applier();
    let mut early = db.subscribe(Interest::class("Counter")).unwrap();
    let apply = |id| {
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        tx.insert_values("Counter", &counter(id)).unwrap();
        tx.commit().unwrap_err();
        let write_set = capture.take().unwrap().write_set;
        applier.apply(applier.applied().next(), &write_set).unwrap();
    };
    (1..=3).for_each(apply);
    assert!(early.try_next().is_none(), "heard of before it can be seen");
    // A new subscriber starts after the applied changes, and its snapshot has them all.
    let mut late = db.subscribe(Interest::class("Counter")).unwrap();
    assert_eq!(db.visible_index(), Index(3));
    applier.skip(Index(4));
    apply(4);
    assert!(late.try_next().is_none());
    applier.publish();
    assert_eq!(waiting(&mut early).iter().map(id).collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert_eq!(waiting(&mut late).iter().map(id).collect::<Vec<_>>(), [4]);
}

#[test]
fn an_image_and_a_new_epoch_are_gaps_for_all_subscribers() {
    let (source, copy) = (open(), open());
    (0..3).for_each(|id| drop(insert(&source, "Counter", &counter(id))));
    let mut subscription = copy.subscribe(Interest::class("Counter")).unwrap();
    let (sender, heard) = channel();
    let _observer = copy.observe(Interest::class("Other"), move |event| {
        let lagged = event.unwrap_err();
        let counters = lagged.resynchronise().scan("Counter").unwrap().count();
        sender.send((lagged.from, lagged.to, counters)).unwrap();
    });
    let index = copy.applier().install(&source.applier().image().bytes).unwrap();
    let lagged = subscription.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (Index(1), index));
    assert_eq!(heard.recv_timeout(LONG).unwrap(), (Index(1), index, 3));
    let begins = copy.applier().jump(Index(1000));
    let lagged = subscription.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (index.next(), begins));
    assert_eq!(heard.recv_timeout(LONG).unwrap(), (index.next(), begins, 3));
    insert(&copy, "Counter", &counter(9));
    assert_eq!(waiting(&mut subscription).iter().map(id).collect::<Vec<_>>(), [9]);
}

/// Panics when it is dropped.
struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            panic!("planted, while being dropped");
        }
    }
}

fn hear(db: &Database) -> (Observer, Receiver<u64>) {
    let (sender, heard) = channel();
    let send = move |event: Result<Event, _>| sender.send(id(&event.unwrap())).unwrap();
    (db.observe(Interest::class("Counter"), send).unwrap(), heard)
}

#[test]
fn a_panicking_observer_ends_alone_and_says_so() {
    let db = open();
    let (before, heard_before) = hear(&db);
    let bomb = Bomb;
    let panicking = db.observe(Interest::class("Counter"), move |event| {
        let _own = &bomb;
        assert!(id(&event.unwrap()) != 1, "planted");
    });
    let panicking = panicking.unwrap();
    let (after, heard_after) = hear(&db);
    panicking.check().unwrap();
    for number in 0..3 {
        let (_, committed) = insert(&db, "Counter", &counter(number));
        db.wait_delivered(committed.index, LONG).unwrap();
    }
    assert_eq!(panicking.check().unwrap_err().message, "planted");
    for (observer, heard) in [(before, heard_before), (after, heard_after)] {
        observer.check().unwrap();
        assert_eq!(heard.try_iter().collect::<Vec<_>>(), [0, 1, 2]);
    }
}

#[test]
fn an_observer_may_end_itself_and_write_to_the_database() {
    let db = open();
    let own: Arc<Mutex<Option<Observer>>> = Arc::default();
    let (sender, heard) = channel();
    let callback = {
        let (own, db) = (Arc::clone(&own), db.clone());
        move |event: Result<Event, _>| {
            let last = id(&event.unwrap());
            sender.send(last).unwrap();
            let error = db.wait_delivered(Index(0), LONG).unwrap_err();
            assert_eq!(error, DeliveryError::FromCallback);
            if last == 4 {
                drop(own.lock().unwrap().take());
            }
            insert(&db, "Counter", &counter(last + 1));
        }
    };
    *own.lock().unwrap() = Some(db.observe(Interest::class("Counter"), callback).unwrap());
    insert(&db, "Counter", &counter(0));
    // Ends when the callback is dropped, and the sender with it: so the thread let go of it.
    assert_eq!(heard.iter().collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    db.wait_delivered(Index(1_000_000), LONG).expect("no observer is left to wait for");
    assert_eq!(db.transact(Isolation::Snapshot, |tx| Ok(tx.scan("Counter")?.count())).unwrap(), 6);
    assert_eq!(db.statistics().subscribers, 0);
    // The thread ended with its last observer; a new observer starts a new thread.
    let (_observer, heard) = hear(&db);
    insert(&db, "Counter", &counter(9));
    assert_eq!(heard.recv_timeout(LONG).unwrap(), 9);
}

#[test]
fn waiting_for_a_stuck_observer_ends_in_time_and_commits_go_on() {
    let db = open();
    let (release, gate) = channel::<()>();
    let (sender, heard) = channel();
    let observer = db.observe(Interest::class("Counter").max_events(2), move |event| {
        let _ = gate.recv();
        sender.send(event.map(|event| id(&event)).map_err(|lagged| lagged.from)).unwrap();
    });
    let _observer = observer.unwrap();
    (0..10).for_each(|id| drop(insert(&db, "Counter", &counter(id))));
    let error = db.wait_delivered(Index(1), Duration::from_millis(5)).unwrap_err();
    assert_eq!(error, DeliveryError::TimedOut { index: Index(1) });
    drop(release);
    db.wait_delivered(Index(10), LONG).unwrap();
    let heard: Vec<_> = heard.try_iter().collect();
    assert!(heard.iter().any(Result::is_err), "more waited than may: {heard:?}");
    assert!(heard.len() < 10, "{heard:?}");
}

#[test]
fn subscribers_end_with_the_database() {
    let db = open();
    let mut closed = db.subscribe(Interest::class("Counter")).unwrap();
    let (_observer, heard) = hear(&db);
    insert(&db, "Counter", &counter(1));
    db.close().unwrap();
    assert_eq!(closed.by_ref().map(|event| id(&event.unwrap())).collect::<Vec<_>>(), [1]);
    assert!(closed.is_ended());
    assert_eq!(heard.iter().collect::<Vec<_>>(), [1]);
    let error = db.subscribe(Interest::all_classes()).unwrap_err();
    assert!(matches!(error, Error::Connect(ConnectError::Closed)));

    let db = open();
    let mut dropped = db.subscribe(Interest::class("Counter")).unwrap();
    let (_observer, heard) = hear(&db);
    insert(&db, "Counter", &counter(2));
    let waiting = std::thread::spawn(move || {
        let first = dropped.next_timeout(LONG).unwrap().unwrap();
        (id(&first), dropped.next().is_none())
    });
    drop(db);
    assert_eq!(waiting.join().unwrap(), (2, true));
    assert_eq!(heard.iter().collect::<Vec<_>>(), [2]);

    let db = open();
    let mut late = db.subscribe(Interest::class("Counter").max_events(0)).unwrap();
    insert(&db, "Counter", &counter(3));
    drop(db);
    assert!(late.next().is_none() && late.is_ended(), "a gap after the database is gone");
}

mod slow {
    use super::*;

    #[test]
    fn copies_fed_by_events_lose_and_repeat_nothing() {
        let mut sum = mirror::Schedule::default();
        for seed in 1..=250 {
            let run = mirror::run(seed, DatabaseParams::default());
            sum.events += run.events;
            sum.lags += run.lags;
            sum.images += run.images;
            sum.jumps += run.jumps;
            sum.local += run.local;
        }
        let enough = sum.events > 20_000 && sum.lags > 2000 && sum.images > 100;
        assert!(enough && sum.jumps > 100 && sum.local > 2000, "too little happened: {sum:?}");
    }
}
