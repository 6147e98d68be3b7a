//! Loading with little memory: under the limit of the writer, and with each request refused.

use std::fs;
use std::path::Path;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use quorate_cluster::{Backup, Database, Durability, OpenError, Options};
use quorate_engine::{DatabaseParams, Isolation};
use quorate_kit::in_own_process;
use quorate_schema::{Dictionary, Value};

use crate::support::{DDL, put_picture};

#[cfg(feature = "planted-bugs")]
mod refused;

const MIB: u64 = 1 << 20;

fn sized(bytes: u64) -> Options {
    DatabaseParams::default().with_segment_size_bytes(bytes).into()
}

fn open(ddl: &str, options: Options) -> Result<Database, OpenError> {
    Database::open("test", Dictionary::parse(ddl).unwrap(), options)
}

/// Allows `bytes` more than the process has now.
fn limit(resource: Resource, bytes: u64) {
    let label = if resource == Resource::RLIMIT_AS { "VmSize:" } else { "VmData:" };
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(label)).unwrap();
    let kib: u64 = line.trim().strip_suffix(" kB").unwrap().parse().unwrap();
    setrlimit(resource, kib * 1024 + bytes, RLIM_INFINITY).unwrap();
}

fn longest_file(folder: &Path) -> u64 {
    fs::read_dir(folder).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).max().unwrap()
}

#[test]
fn a_log_file_may_be_longer_than_the_memory() {
    in_own_process(|| {
        let folder = tempfile::tempdir().unwrap();
        let options = || sized(4 * MIB).durable(Durability::sync(folder.path()));
        limit(Resource::RLIMIT_DATA, 15 * MIB);
        let db = open(DDL, options()).unwrap();
        while longest_file(&folder.path().join("log")) < 16 * MIB {
            put_picture(&db, 1, 100_000);
            let deleted = db.transact(Isolation::Snapshot, |tx| {
                let found = tx.find_record("Picture", "by_number", &[Value::Unsigned(1)])?;
                tx.delete(found.unwrap().0)
            });
            deleted.unwrap();
        }
        let index = db.visible_index();
        drop(db);
        assert_eq!(open(DDL, options()).unwrap().visible_index(), index);
    });
}

/// Writes as many pictures as the limit allows, and opens and restores them under it.
fn all_that_fitted_is_restored(resource: Resource, bytes: u64, picture_bytes: usize) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    // Large records get no checkpoint, whose copy of one would not fit beside a commit.
    let disk = Durability::sync(folder.path()).checkpoint_bytes(600 * picture_bytes as u64);
    let options = || sized(64 * MIB).durable(disk.clone());
    limit(resource, bytes);
    let db = open(DDL, options()).unwrap();
    let is_stored = |number: &u64| {
        let bytes = Value::Bytes(vec![7; picture_bytes]);
        let fields = [("number", Value::Unsigned(*number)), ("bytes", bytes)];
        db.transact(Isolation::Snapshot, |tx| tx.insert_values("Picture", &fields)).is_ok()
    };
    assert!((0..).take_while(is_stored).count() * picture_bytes > 16 << 20);
    let hash = db.backup(file.as_file()).unwrap().state_hash;
    drop(db);
    // The refused picture may have grown glibc's heap, which goes on counting in this process.
    let (allowed, _) = getrlimit(resource).unwrap();
    setrlimit(resource, allowed + picture_bytes as u64, RLIM_INFINITY).unwrap();
    assert_eq!(open(DDL, options()).unwrap().state_hash(), hash);
    let backup = Backup::read(file.reopen().unwrap()).unwrap();
    assert_eq!(Database::restore("test", backup, sized(64 * MIB)).unwrap().state_hash(), hash);
}

#[test]
fn an_image_gets_the_addresses_of_the_empty_tables() {
    in_own_process(|| all_that_fitted_is_restored(Resource::RLIMIT_AS, 110 * MIB, 20_000));
}

#[test]
fn data_that_grew_until_the_system_refused_is_restored() {
    in_own_process(|| all_that_fitted_is_restored(Resource::RLIMIT_DATA, 36 * MIB, 20_000));
}

#[test]
fn large_records_are_restored_without_their_worst_case() {
    in_own_process(|| all_that_fitted_is_restored(Resource::RLIMIT_DATA, 64 * MIB, 4_000_000));
}
