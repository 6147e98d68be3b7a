//! Addresses follow the size of a database, and only those in use are accessible: `ulimit -v`
//! counts the first, and `mlockall` gives memory to the second. Deleting takes little memory, and
//! gives memory back.

use std::fs;

use nix::sys::resource::{Resource, setrlimit};
use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Isolation, Transaction,
};
use quorate_kit::{in_measured_process, in_own_process};
use quorate_schema::{Dictionary, Value};

const DDL: &str =
    "declare database d; class Item { uint8 id; blob bytes; unique hash<id> by_id; };";

const MIB: u64 = 1 << 20;

fn open(segment_bytes: u64, is_shared: bool) -> Database {
    let params = DatabaseParams::default().with_segment_size_bytes(segment_bytes);
    let params = params.with_shared_memory(is_shared).with_growth();
    Database::open("d", Dictionary::parse(DDL).unwrap(), params).unwrap()
}

/// Adds records of a KiB until a commit is refused or there are `most`, and gives their number.
fn fill(db: &Database, most: u64) -> u64 {
    let is_refused = |id: &u64| {
        let values = [("id", Value::Unsigned(*id)), ("bytes", Value::Bytes(vec![7; 1024]))];
        match db.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &values)) {
            Err(Error::Commit(CommitError::SegmentFull { .. })) => true,
            other => other.map(|_| false).unwrap(),
        }
    };
    (0..most).find(is_refused).unwrap_or(most)
}

/// The addresses of this process: all, and those that it may read.
fn addresses() -> (u64, u64) {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    maps.lines().fold((0, 0), |(all, readable), line| {
        let (range, rights) = line.split_once(' ').unwrap();
        let (start, end) = range.split_once('-').unwrap();
        let [start, end] = [start, end].map(|hex| u64::from_str_radix(hex, 16).unwrap());
        (all + (end - start), readable + if rights.starts_with('r') { end - start } else { 0 })
    })
}

#[test]
fn a_full_database_of_one_mebibyte_has_few_addresses() {
    in_own_process(|| {
        let before = addresses().0;
        let db = open(MIB, false);
        assert!((500..700).contains(&fill(&db, 1000)));
        let more = addresses().0 - before;
        assert!(more <= 12 * MIB, "{more} addresses");
    });
}

#[test]
fn only_the_used_part_of_shared_memory_is_accessible() {
    in_own_process(|| {
        let before = addresses().1;
        let db = open(256 * MIB, true);
        assert_eq!(fill(&db, 4000), 4000);
        let more = addresses().1 - before;
        assert!((4 * MIB..16 * MIB).contains(&more), "{more} bytes are accessible");
    });
}

#[test]
fn under_a_limit_of_addresses_a_database_leaves_some_to_its_program() {
    in_own_process(|| {
        for (segment_mib, left_mib) in [(128, 40), (1, 12)] {
            let limit = addresses().0 + left_mib * MIB;
            setrlimit(Resource::RLIMIT_AS, limit, u64::MAX).unwrap();
            let db = open(segment_mib * MIB, false);
            let records = fill(&db, u64::MAX);
            assert!(records > 500 * segment_mib.min(16), "{records} records in {left_mib} MiB");
            assert!(addresses().0 + 2 * MIB < limit, "the next allocation might end the program");
            db.check().unwrap();
        }
    });
}

/// A figure of `/proc/self/status`, bytes.
pub(crate) fn status(name: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap() << 10
}

fn load(db: &Database, count: u64, bytes: usize) {
    for first in (0..count).step_by(1000) {
        let rows = (first..first + 1000).map(|id| [id.into(), Value::Bytes(vec![7; bytes])]);
        let insert = |tx: &Transaction<'_>| tx.insert_many("Item", &["id", "bytes"], rows.clone());
        db.transact(Isolation::Snapshot, insert).unwrap();
    }
}

/// Deletes all records but each `step`th.
fn thin_out(tx: &Transaction<'_>, step: u64) -> Result<(), Error> {
    let mut others = tx.scan("Item")?.filter(|(handle, _)| handle.id % step != 0);
    others.try_for_each(|(handle, _)| tx.delete(handle))
}

#[test]
fn deletes_take_next_to_no_memory_before_their_commit() {
    in_measured_process(|| {
        let db = open(64 * MIB, false);
        load(&db, 100_000, 0);
        let before = status("RssAnon:");
        let measure = |tx: &Transaction<'_>| {
            tx.attempt(|| thin_out(tx, u64::MAX))?;
            assert_eq!(tx.count("Item")?, 0);
            Ok(status("RssAnon:").saturating_sub(before))
        };
        let more = db.transact(Isolation::Snapshot, measure).unwrap();
        assert!(more < MIB, "{more} bytes");
    });
}

#[test]
fn a_database_that_shrinks_gives_its_memory_back_once_no_reader_needs_it() {
    in_measured_process(|| {
        let (db, empty) = (open(256 * MIB, false), status("RssAnon:"));
        let taken = || status("RssAnon:").saturating_sub(empty);
        let are_whole = |tx: &Transaction<'_>| {
            let mut all = tx.scan("Item").unwrap();
            all.all(|(_, item)| item.value("bytes").unwrap() == Value::Bytes(vec![7; 4000]))
        };
        load(&db, 16_000, 4000);
        let mut connection = db.connect().unwrap();
        let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        db.transact(Isolation::Snapshot, |tx| thin_out(tx, 100)).unwrap();
        db.statistics(); // frees what it can
        assert!(are_whole(&reader) && taken() > 60 * MIB, "{} bytes", taken());
        drop(reader);
        db.statistics();
        assert!(taken() < 16 * MIB, "{} bytes", taken());
        assert!(db.transact(Isolation::Snapshot, |tx| Ok(are_whole(tx))).unwrap());
        db.transact(Isolation::Snapshot, |tx| thin_out(tx, u64::MAX)).unwrap();
        load(&db, 16_000, 4000);
        assert!(taken() < 80 * MIB, "{} bytes", taken());
        db.check().unwrap();
    });
}
