//! The limits follow the memory that is really used, and so does `resident_bytes`.

use std::ops::Range;
use std::sync::Arc;

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Isolation, Transaction,
};
use quorate_schema::{Dictionary, Value};

const MIB: u64 = 1 << 20;

fn ddl(more: &str) -> Dictionary {
    let body = format!("{{ uint8 k; blob b; {more} unique hash<k> by_k; }}");
    Dictionary::parse(&format!("declare database d; class A {body}; class B {body};")).unwrap()
}

fn open(params: DatabaseParams) -> Database {
    Database::open("d", ddl(""), params).unwrap()
}

fn limited(mebibytes: u64) -> DatabaseParams {
    DatabaseParams::default().with_segment_size_bytes(mebibytes * MIB)
}

fn write(
    db: &Database,
    body: impl FnMut(&Transaction<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    db.transact(Isolation::Snapshot, body)
}

fn insert(tx: &Transaction<'_>, class: &str, keys: Range<u64>, bytes: usize) -> Result<(), Error> {
    let rows = keys.map(|k| [k.into(), Value::Bytes(vec![7; bytes])]);
    tx.insert_many(class, &["k", "b"], rows).map(drop)
}

fn fill(db: &Database, class: &str, count: u64, bytes: usize) {
    for first in (0..count).step_by(1000) {
        write(db, |tx| insert(tx, class, first..count.min(first + 1000), bytes)).unwrap();
    }
}

fn update(tx: &Transaction<'_>, key: u64, bytes: usize) -> Result<(), Error> {
    let (record, _) = tx.find_record("A", "by_k", &[key.into()])?.unwrap();
    tx.update_fields(record, &[("b", Value::Bytes(vec![8; bytes]))])
}

fn empty(tx: &Transaction<'_>, class: &str) -> Result<(), Error> {
    tx.scan(class)?.try_for_each(|(record, _)| tx.delete(record))
}

fn is_full(result: Result<(), Error>) -> bool {
    match result {
        Err(Error::Commit(CommitError::SegmentFull { .. })) => true,
        other => other.map(|()| false).unwrap(),
    }
}

#[test]
fn records_that_grow_stay_near_their_size() {
    const COUNT: u64 = 5000;
    let db = open(limited(32));
    fill(&db, "A", COUNT, 0);
    for bytes in (8..3700).step_by(200) {
        for first in (0..COUNT).step_by(20) {
            let mut keys = (first..first + 20).map(|number| number * 7919 % COUNT);
            write(&db, |tx| keys.try_for_each(|key| update(tx, key, bytes))).unwrap();
        }
    }
    let statistics = db.statistics();
    assert!(statistics.touched_bytes < 32 * MIB, "{statistics:?}");
    assert!(statistics.resident_bytes >= statistics.memory_bytes, "{statistics:?}");
}

#[test]
fn emptied_tables_count_as_old_versions_of_the_readers_that_see_them() {
    const COUNT: u64 = 20_000;
    let db = open(limited(12).with_max_connections(20));
    let reload = || write(&db, |tx| empty(tx, "A").and_then(|()| insert(tx, "A", 0..COUNT, 200)));
    let mut connections = Vec::from_iter((0..12).map(|_| db.connect().unwrap()));
    let mut readers = Vec::new();
    for connection in &mut connections {
        readers.push(connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap());
        if is_full(reload()) {
            break;
        }
    }
    let statistics = db.statistics();
    assert!(readers.len() < 12 && statistics.memory_bytes < 38 * MIB, "{statistics:?}");
    assert!(statistics.retired_bytes > statistics.memory_bytes / 2, "{statistics:?}");
    // The oldest reader has seen none of these tables, so it keeps none.
    readers.truncate(1);
    (0..12).for_each(|_| reload().unwrap());
    assert!(db.statistics().memory_bytes < 8 * MIB);
}

#[test]
fn a_reload_is_refused_before_an_emptying_would_abort_readers() {
    const COUNT: u64 = 3400;
    let db = open(limited(12).with_max_connections(20));
    let mut connections = Vec::from_iter((0..12).map(|_| db.connect().unwrap()));
    let mut readers = Vec::new();
    for connection in &mut connections {
        write(&db, |tx| empty(tx, "A")).unwrap();
        if is_full(write(&db, |tx| insert(tx, "A", 0..COUNT, 2000))) {
            break;
        }
        readers.push(connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap());
    }
    assert!((2..12).contains(&readers.len()), "{} readers", readers.len());
    for reader in &readers {
        assert_eq!(reader.scan("A").unwrap().count() as u64, COUNT);
    }
}

#[test]
fn a_nearly_full_database_is_emptied_and_filled_again_beside_a_reader() {
    let db = open(limited(32));
    fill(&db, "A", 10_000, 2000);
    let mut connection = db.connect().unwrap();
    let _reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    write(&db, |tx| empty(tx, "A")).unwrap();
    fill(&db, "A", 10_000, 2000);
}

#[test]
fn an_image_hurries_and_refuses_no_insert_below_the_limit() {
    const COUNT: u64 = 10_000;
    let db = open(limited(32));
    fill(&db, "A", COUNT, 2000);
    let image = db.applier().image_stream();
    assert!(!image.pressure().is_high());
    for first in (0..COUNT).step_by(100) {
        write(&db, |tx| (first..first + 100).try_for_each(|key| update(tx, key, 2000))).unwrap();
        write(&db, |tx| insert(tx, "B", first..first + 1, 0)).unwrap();
    }
    assert!(image.pressure().is_high() && db.statistics().memory_bytes > 36 * MIB);
    // A reader of the next copy is no background work.
    let mut connection = db.connect().unwrap();
    let _reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    for first in (0..COUNT).step_by(100) {
        write(&db, |tx| (first..first + 100).try_for_each(|key| update(tx, key, 2000))).unwrap();
    }
    assert!(is_full(write(&db, |tx| insert(tx, "B", 1..2, 0))));
}

#[test]
fn an_emptying_restarts_only_the_conversion_of_its_class() {
    let db = open(limited(128));
    fill(&db, "A", 20_000, 100);
    fill(&db, "B", 2000, 100);
    let (wider, applier) = (Arc::new(ddl("int4 more = 5;")), db.applier());
    applier.prepare_schema_change(&wider, &|| false).unwrap();
    let mut connection = db.connect().unwrap();
    let emptying = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    empty(&emptying, "B").unwrap();
    write(&db, |tx| insert(tx, "B", 5000..5003, 100)).unwrap();
    emptying.commit().unwrap();
    assert!(applier.is_quick_to_switch(&wider));
    applier.switch_schema_standalone(applier.dictionary_digest(), &wider).unwrap();
    db.check().unwrap();
    assert_eq!(Vec::from_iter(db.statistics().classes.iter().map(|it| it.records)), [20_000, 3]);
}

#[test]
fn the_default_limit_follows_the_real_size_of_records() {
    const HIGHEST_BYTES: u64 = (1 << 40) / 100 * 65;
    let db = open(DatabaseParams::default().with_half_of_memory());
    let third_bytes = db.statistics().allowed_bytes as f64 / 0.65 * 2.0 / 3.0;
    fill(&db, "A", 250_000, 40);
    let statistics = db.statistics();
    let records = statistics.allowed_bytes as f64 / statistics.used_bytes as f64;
    let share = records * statistics.memory_bytes as f64 / third_bytes;
    let is_highest = statistics.allowed_bytes == HIGHEST_BYTES;
    assert!((0.99..1.01).contains(&share) || is_highest, "{share} of a third: {statistics:?}");
}

#[cfg(target_os = "linux")]
mod slow {
    use nix::sys::resource::{Resource, setrlimit};
    use quorate_kit::{eventually, in_measured_process};

    use super::*;
    use crate::small_machines::status;

    fn resident() -> u64 {
        status("RssAnon:") + status("RssShmem:")
    }

    #[test]
    fn an_idle_database_gives_memory_back_after_a_conversion() {
        in_measured_process(|| {
            for is_shared in [false, true] {
                let before = resident();
                let db = open(limited(512).with_shared_memory(is_shared));
                fill(&db, "A", 300_000, 480);
                // The copy must not settle in these gaps.
                write(&db, |tx| tx.scan("A")?.step_by(3).try_for_each(|(it, _)| tx.delete(it)))
                    .unwrap();
                let bytes = db.statistics().memory_bytes;
                let (wider, applier) = (Arc::new(ddl("int4 more = 5;")), db.applier());
                applier.switch_schema_standalone(applier.dictionary_digest(), &wider).unwrap();
                eventually("the old copy is gone", || resident() - before < bytes + bytes / 5);
                let own = db.statistics().resident_bytes;
                let real = resident() - before;
                let counts = format!("it counts {own} of {real} bytes, for {bytes} of data");
                assert!(own < bytes + bytes / 5 && real < own + bytes / 8, "{counts}");
                // A hole unmaps all of its huge page, so the system shows too little shared memory.
                assert!(is_shared || own < real + bytes / 8, "{counts}");
                fill(&db, "B", 100_000, 480);
                db.check().unwrap();
            }
        });
    }

    #[test]
    fn a_scan_whose_reads_find_no_memory_commits_unless_another_commit_came() {
        in_measured_process(|| {
            let db = open(limited(512));
            fill(&db, "A", 1_100_000, 0);
            let (mut first, mut second) = (db.connect().unwrap(), db.connect().unwrap());
            setrlimit(Resource::RLIMIT_DATA, status("VmData:") + 5 * MIB, u64::MAX).unwrap();
            for has_rival in [true, false] {
                let tx = first.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
                tx.delete(tx.scan("A").unwrap().last().unwrap().0).unwrap();
                if has_rival {
                    let rival = second.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
                    update(&rival, 7, 1).unwrap();
                    rival.commit().unwrap();
                }
                assert_eq!(tx.commit().err(), has_rival.then_some(CommitError::Conflict));
            }
        });
    }

    /// Its survivor leaves more free places than the commit hashes itself.
    #[test]
    fn the_state_hash_is_right_while_free_places_wait_for_their_digests() {
        let db = open(limited(128));
        fill(&db, "A", 400_000, 0);
        let mut connection = db.connect().unwrap();
        let emptying = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        empty(&emptying, "A").unwrap();
        write(&db, |tx| insert(tx, "A", 400_000..400_001, 0)).unwrap();
        emptying.commit().unwrap();
        for key in 0..20 {
            db.check().unwrap();
            write(&db, |tx| insert(tx, "A", key..key + 1, 0)).unwrap();
        }
        assert_eq!(db.applier().state_hash(), db.state_hash());
        db.check().unwrap();
    }
}
