//! Old readers on a node that must apply the commits of others: the oldest end, memory stays
//! bounded, and no reader ever sees anything but its snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_engine::{
    Access, BeginError, CommitError, Connection, Database, DatabaseParams, Error, Isolation,
    Transaction,
};
use quorate_kit::doubles::Capture;
use quorate_schema::{Dictionary, Value};

use crate::support::captured;

const DDL: &str = "declare database old; class Blob { unsigned<4> id; blob bytes; \
                   unique tree<id> by_id; };";

const MIB: u64 = 1 << 20;
const BLOBS: u64 = 8;
const BLOB_BYTES: usize = 250_000;

/// Twice the segment and the room for tables, and the copy of the data that may follow.
const BOUND_BYTES: u64 = 2 * (4 + 4) * MIB + 5 * MIB;

/// Without a limit, so many copies are more than a follower has addresses for.
const ROUNDS: u8 = 40;

fn small() -> DatabaseParams {
    DatabaseParams::default().with_segment_size_bytes(4 * MIB).with_max_connections(100)
}

struct Pair {
    leader: (Database, Arc<Capture>),
    follower: Database,
}

impl Pair {
    fn new() -> Pair {
        let leader = captured::open(DDL, DatabaseParams::default());
        let pair = Pair { leader, follower: captured::open(DDL, small()).0 };
        pair.paint(0);
        pair
    }

    /// Commits on the leader, and applies on both.
    fn paint(&self, byte: u8) {
        let (leader, capture) = &self.leader;
        let in_doubt = leader.transact(Isolation::Snapshot, |tx| paint(tx, byte, BLOB_BYTES));
        assert!(matches!(in_doubt, Err(Error::Commit(CommitError::InDoubt(_)))), "{in_doubt:?}");
        let write_set = capture.take().unwrap().write_set;
        for applier in [leader.applier(), self.follower.applier()] {
            applier.apply(applier.applied().next(), &write_set).unwrap();
            applier.publish();
        }
    }
}

/// Fills all blobs with one byte.
fn paint(tx: &Transaction<'_>, byte: u8, bytes: usize) -> Result<(), Error> {
    (0..BLOBS).try_for_each(|id| {
        let values = [("id", Value::Unsigned(id)), ("bytes", Value::Bytes(vec![byte; bytes]))];
        match tx.find_record("Blob", "by_id", &[Value::Unsigned(id)])? {
            Some((handle, _)) => tx.update_fields(handle, &values[1..]),
            None => tx.insert_values("Blob", &values).map(drop),
        }
    })
}

/// The one byte of all blobs.
fn colour(tx: &Transaction<'_>) -> Result<u8, Error> {
    let mut seen = Vec::new();
    for (_, record) in tx.scan("Blob")? {
        let bytes = record.view().bytes(record.class().field("bytes").unwrap().0).unwrap();
        seen.extend(bytes.iter().step_by(10_000));
    }
    assert!(seen.iter().all(|byte| *byte == seen[0]), "a snapshot changed");
    Ok(seen[0])
}

fn connections(db: &Database) -> Vec<Connection> {
    (0..ROUNDS).map(|_| db.connect().unwrap()).collect()
}

fn paused(connection: &mut Connection) -> Transaction<'_> {
    let mut tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    tx.pause();
    tx
}

/// Checks that the oldest readers have ended, and that the others see their snapshots.
fn expect_oldest_ended(readers: &mut [Transaction<'_>]) {
    let ended = readers.iter_mut().map(Transaction::resume).take_while(Result::is_err).count();
    assert!(ended > 0 && ended + 2 <= readers.len(), "{ended} of {} have ended", readers.len());
    assert!(matches!(colour(&readers[0]), Err(Error::Commit(CommitError::SnapshotEnded))));
    for (tx, byte) in readers.iter_mut().zip(0..).skip(ended) {
        tx.resume().unwrap();
        assert_eq!(colour(tx).unwrap(), byte);
    }
}

#[test]
fn the_oldest_paused_readers_lose_their_snapshots() {
    let pair = Pair::new();
    let mut own = pair.follower.connect().unwrap();
    let mut writer = own.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    paint(&writer, 99, 1).unwrap();
    writer.pause();
    let mut connections = connections(&pair.follower);
    let mut readers = Vec::new();
    for (connection, byte) in connections.iter_mut().zip(1..) {
        readers.push(paused(connection));
        pair.paint(byte);
        assert!(pair.follower.statistics().memory_bytes < BOUND_BYTES);
    }
    expect_oldest_ended(&mut readers);
    assert_eq!(writer.commit().unwrap_err(), CommitError::SnapshotEnded);
    assert_eq!(readers.remove(0).commit().unwrap().index.0, 1, "it wrote nothing");
    pair.follower.check().unwrap();
}

#[test]
fn readers_that_stay_open_keep_their_records_and_let_no_others_begin() {
    let pair = Pair::new();
    let (mut own, mut connections) =
        (pair.follower.connect().unwrap(), connections(&pair.follower));
    let oldest = own.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let (handle, record) = oldest.scan("Blob").unwrap().next().unwrap();
    let borrowed = record.view().bytes(record.class().field("bytes").unwrap().0).unwrap();
    let (mut readers, mut refusal) = (Vec::new(), None);
    for (connection, byte) in connections.iter_mut().zip(1..) {
        pair.paint(byte);
        assert!(pair.follower.statistics().memory_bytes < BOUND_BYTES);
        if refusal.is_none() {
            let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
            refusal = begun.map(|tx| readers.push(tx)).err();
        }
    }
    assert_eq!(refusal, Some(BeginError::OldSnapshots));
    assert!(borrowed.iter().all(|byte| *byte == 0));
    let by_id = pair.follower.lookup("Blob", "by_id").unwrap();
    for error in [oldest.record(handle).err(), oldest.look_up_by(&by_id, 1_u32).err()] {
        assert!(matches!(error, Some(Error::Commit(CommitError::SnapshotEnded))), "{error:?}");
    }
    drop(readers);
    let tx = connections[0].begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(colour(&tx).unwrap(), ROUNDS);
}

#[test]
fn readers_that_pause_and_resume_all_the_time_see_only_their_snapshots() {
    let (pair, is_over) = (Pair::new(), AtomicBool::new(false));
    let read = || {
        let mut connections = connections(&pair.follower);
        let (mut unused, mut readers) = (connections.iter_mut(), Vec::new());
        let mut newest = None;
        while !is_over.load(Ordering::Relaxed) {
            let visible = Some(pair.follower.visible_index());
            if std::mem::replace(&mut newest, visible) != visible
                && let Some(connection) = unused.next()
            {
                readers.extend(connection.begin(Access::ReadOnly, Isolation::Snapshot));
            }
            for tx in &mut readers {
                match tx.resume().map_err(Error::from).and_then(|()| colour(tx)) {
                    Ok(byte) => assert_eq!(u64::from(byte) + 1, tx.snapshot().0),
                    Err(error) => assert!(error.to_string().contains("among the oldest")),
                }
                tx.pause();
            }
            thread::yield_now();
        }
    };
    thread::scope(|scope| {
        scope.spawn(read);
        let painted = scope.spawn(|| (1..ROUNDS).for_each(|byte| pair.paint(byte))).join();
        is_over.store(true, Ordering::Relaxed);
        painted.unwrap();
    });
}

#[test]
fn images_alone_end_no_reader() {
    let pair = Pair::new();
    let mut connection = pair.follower.connect().unwrap();
    let mut images = Vec::new();
    for byte in 1..12 {
        images.push(pair.follower.applier().image_stream());
        let mut tx = paused(&mut connection);
        pair.paint(byte);
        tx.resume().unwrap();
        assert_eq!(colour(&tx).unwrap(), byte - 1);
    }
    assert!(pair.follower.statistics().retired_bytes > 16 * MIB);
}

#[test]
fn readers_of_replaced_states_count() {
    let pair = Pair::new();
    let mut connections = connections(&pair.follower);
    let mut readers = Vec::new();
    for (connection, byte) in connections.iter_mut().zip(1..14) {
        readers.push(paused(connection));
        let (leader, capture) = &pair.leader;
        capture.apply_to(leader);
        leader.transact(Isolation::Snapshot, |tx| paint(tx, byte, BLOB_BYTES)).unwrap();
        capture.stop_deciding();
        pair.follower.applier().install(&leader.applier().image().bytes).unwrap();
    }
    expect_oldest_ended(&mut readers);
}

#[test]
fn idle_readers_of_a_leader_give_way_to_commits_that_add_data() {
    let (leader, capture) = captured::open(DDL, small());
    capture.apply_to(&leader);
    let grow = |byte: u8| {
        let bytes = BLOB_BYTES + usize::from(byte);
        leader.transact(Isolation::Snapshot, |tx| paint(tx, byte, bytes)).unwrap();
    };
    grow(0);
    let mut connections = connections(&leader);
    let mut readers = Vec::new();
    for (connection, byte) in connections.iter_mut().zip(1..12) {
        readers.push(paused(connection));
        grow(byte);
    }
    capture.stop_deciding();
    expect_oldest_ended(&mut readers);
}

#[test]
fn a_database_alone_refuses_writers_first_and_bounds_commits_that_shrink() {
    let db = Database::open("old", Dictionary::parse(DDL).unwrap(), small()).unwrap();
    let write = |byte, bytes| db.transact(Isolation::Snapshot, |tx| paint(tx, byte, bytes));
    write(0, BLOB_BYTES).unwrap();
    let mut connections = connections(&db);
    let (mut readers, mut refusals) = (Vec::new(), 0);
    for (connection, byte) in connections.iter_mut().zip(1..) {
        readers.push(paused(connection));
        if refusals == 0 {
            let Err(error) = write(byte, BLOB_BYTES) else { continue };
            assert!(error.to_string().contains("old versions"), "{error}");
            readers[0].resume().unwrap();
            readers[0].pause();
            refusals += 1;
        }
        write(byte, BLOB_BYTES - usize::from(byte)).unwrap();
        assert!(db.statistics().memory_bytes < BOUND_BYTES);
    }
    assert_eq!(refusals, 1);
    expect_oldest_ended(&mut readers);
}
