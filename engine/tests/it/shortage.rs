//! A commit takes the memory that it uses. If the system refuses some, nothing of it is applied.

use nix::sys::resource::{Resource, setrlimit};
use quorate_engine::{CommitError, Database, DatabaseParams, Error, Isolation, Transaction};
use quorate_kit::in_own_process;
use quorate_schema::{Dictionary, Value};

use crate::small_machines::status;

const DDL: &str = "declare database d;
    class Item { uint8 id; uint4 v; blob bytes; unique hash<id> by_id; tree<v> by_v; };
    class Row { uint8 id; uint4 v; blob bytes; unique clustered tree<id> by_id; };
    local class Note { uint8 id; uint4 v; blob bytes; unique hash<id> by_id; };";

const MIB: u64 = 1 << 20;

fn open() -> Database {
    let params = DatabaseParams::default().with_segment_size_bytes(512 * MIB);
    Database::open("d", Dictionary::parse(DDL).unwrap(), params).unwrap()
}

fn insert(
    tx: &Transaction<'_>,
    class: &str,
    ids: std::ops::Range<u64>,
    bytes: usize,
) -> Result<(), Error> {
    let row = |id: u64| {
        [id.into(), (id * 2_654_435_761 % (1 << 32)).into(), Value::Bytes(vec![7; bytes])]
    };
    tx.insert_many(class, &["id", "v", "bytes"], ids.map(row)).map(drop)
}

fn delete(tx: &Transaction<'_>, class: &str, count: usize) -> Result<(), Error> {
    tx.scan(class)?.take(count).try_for_each(|(handle, _)| tx.delete(handle))
}

/// False if the commit is refused for lack of memory.
fn commits(db: &Database, work: impl Fn(&Transaction<'_>) -> Result<(), Error>) -> bool {
    match db.transact(Isolation::Snapshot, work) {
        Err(Error::Commit(CommitError::SegmentFull { .. })) => false,
        other => other.map(|()| true).unwrap(),
    }
}

fn leave_only(bytes: u64) {
    setrlimit(Resource::RLIMIT_DATA, status("VmData:") + bytes, u64::MAX).unwrap();
}

#[test]
fn a_large_delete_needs_memory_in_proportion_to_its_records() {
    in_own_process(|| {
        for class in ["Item", "Row", "Note"] {
            leave_only(48 * MIB);
            let db = open();
            assert!(commits(&db, |tx| insert(tx, class, 0..30_000, 0)), "{class}");
            leave_only(20 * MIB);
            assert!(commits(&db, |tx| delete(tx, class, 29_000)), "{class}");
            db.check().unwrap();
        }
    });
}

#[test]
fn a_long_record_takes_its_length_once() {
    in_own_process(|| {
        leave_only(1024 * MIB);
        let (db, before) = (open(), status("VmData:"));
        assert!(commits(&db, |tx| insert(tx, "Item", 0..1, 40 << 20)));
        let taken = status("VmData:") - before;
        assert!(taken < 56 * MIB, "{taken} bytes");
    });
}

#[cfg(feature = "planted-bugs")]
mod injected {
    use quorate_engine::{Access, Refusal, Submission, Tail, refuse_memory};

    use super::*;
    use crate::support::captured;

    /// Deletes, updates and inserts, so that memory runs out after each kind of write.
    fn mix(tx: &Transaction<'_>, class: &str) -> Result<(), Error> {
        delete(tx, class, 500)?;
        let longer = [("bytes", Value::Bytes(vec![8; 3000])), ("v", 1_u64.into())];
        tx.scan(class)?.take(1000).try_for_each(|(it, _)| tx.update_fields(it, &longer))?;
        insert(tx, class, 10_000..12_000, 2000)
    }

    #[test]
    fn a_commit_that_runs_out_of_memory_at_any_point_leaves_no_trace() {
        in_own_process(|| {
            leave_only(4096 * MIB);
            for class in ["Item", "Row", "Note"] {
                let [db, twin] = [open(), open()];
                for db in [&db, &twin] {
                    assert!(commits(db, |tx| insert(tx, class, 0..4500, 0)));
                }
                let state = |db: &Database| (db.state_hash(), db.statistics().memory_bytes);
                let (before, mut connection) = (state(&db), db.connect().unwrap());
                let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
                // The region keeps what it got, so later rounds get further.
                let refusals = (0..100).take_while(|round| {
                    assert_eq!(state(&db), before, "{class}");
                    db.check().unwrap();
                    refuse_memory(*round..u64::MAX);
                    !commits(&db, |tx| mix(tx, class))
                });
                assert!((3..100).contains(&refusals.count()), "{class}");
                refuse_memory(0..0);
                assert!(commits(&twin, |tx| mix(tx, class)));
                assert_eq!(db.state_hash(), twin.state_hash());
                assert_eq!(reader.scan(class).unwrap().count(), 4500);
                db.check().unwrap();
            }
        });
    }

    #[test]
    fn a_database_that_gets_no_more_memory_can_be_drained() {
        in_own_process(|| {
            leave_only(4096 * MIB);
            let db = open();
            assert!(commits(&db, |tx| insert(tx, "Item", 0..5000, 100)));
            refuse_memory(0..u64::MAX);
            let mut next = 5000;
            for count in [500, 1] {
                while commits(&db, |tx| insert(tx, "Item", next..next + count, 100)) {
                    next += count;
                }
            }
            for round in 0..next.div_ceil(19) {
                let is_half_empty = round == next / 40;
                assert!(!is_half_empty || commits(&db, |tx| insert(tx, "Item", 0..100, 100)));
                assert!(commits(&db, |tx| delete(tx, "Item", 20)));
            }
            assert_eq!(db.statistics().used_bytes, 0);
            assert!(commits(&db, |tx| insert(tx, "Item", 0..1000, 100)));
        });
    }

    #[test]
    fn an_admitted_write_set_has_its_memory_and_a_follower_without_any_can_try_again() {
        in_own_process(|| {
            leave_only(4096 * MIB);
            let (leader, capture) = captured::open(DDL, DatabaseParams::default());
            let (follower, _) = captured::open(DDL, DatabaseParams::default());
            let replicate = |submission: Submission| {
                let (leader, follower) = (leader.applier(), follower.applier());
                let (index, before) = (leader.applied().next(), follower.digest(&[]));
                refuse_memory(0..u64::MAX);
                let refused = leader.certify(&Tail::new(index), &submission).map(drop);
                assert!(matches!(refused, Err(Refusal::SegmentFull { .. })), "{refused:?}");
                refuse_memory(0..0);
                leader.certify(&Tail::new(index), &submission).unwrap();
                refuse_memory(0..u64::MAX);
                leader.apply(index, &submission.write_set).unwrap();
                assert!(follower.apply(index, &submission.write_set).unwrap_err().is_no_memory());
                follower.publish();
                assert_eq!(follower.digest(&[]), before);
                refuse_memory(0..0);
                follower.apply(index, &submission.write_set).unwrap();
                assert_eq!(follower.digest(&[]), leader.digest(&[]));
                for node in [leader, follower] {
                    node.publish();
                    node.database().check().unwrap();
                }
            };
            let submit = |work: &dyn Fn(&Transaction<'_>) -> Result<(), Error>| {
                leader.transact(Isolation::Snapshot, work).unwrap_err();
                replicate(capture.take().unwrap());
            };
            submit(&|tx| insert(tx, "Item", 0..4500, 0));
            submit(&|tx| mix(tx, "Item"));
            submit(&|tx| insert(tx, "Item", 20_000..20_001, 12 << 20));
            submit(&|tx| insert(tx, "Row", 0..3, 5 << 20));
        });
    }
}
