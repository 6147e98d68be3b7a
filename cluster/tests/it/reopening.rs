//! Loading with little memory: under the limit of the writer, and with each request refused.

use std::fs;
use std::path::Path;

use nix::sys::resource::{RLIM_INFINITY, Resource, setrlimit};
use quorate_cluster::{Database, Durability, OpenError, Options};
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
