//! Each request for memory is refused: it alone, and with all that follow.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use quorate_cluster::{ClusterError, DurableError};
use quorate_engine::{EvolveError, ImageError, SchemaChangeError, refuse_memory};

use super::*;
use crate::support::{Node, add, add_times, free_addresses, params, stop};

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files_in(path: &Path) -> Files {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_in(&entry.unwrap().path())).collect(),
        Err(_) => Files::from([(path.to_owned(), fs::read(path).unwrap())]),
    }
}

fn put_back(folder: &Path, files: &Files) {
    fs::remove_dir_all(folder).unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

/// The requests that one attempt is refused.
struct Refusal {
    requests: Range<u64>,
    was_reached: bool,
    has_failed: bool,
}

impl Refusal {
    fn during<T, E>(&mut self, work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        refuse_memory(self.requests.clone());
        let result = work();
        self.was_reached = refuse_memory(0..0) > self.requests.start;
        self.has_failed |= result.is_err();
        result
    }
}

fn each_refusal(mut attempt: impl FnMut(&mut Refusal)) {
    let mut refusal = Refusal { requests: 0..0, was_reached: true, has_failed: false };
    for requests in (0..).flat_map(|first| [first..first + 1, first..u64::MAX]) {
        refusal.requests = requests;
        attempt(&mut refusal);
        if !refusal.was_reached {
            return assert!(refusal.has_failed, "no refusal mattered");
        }
    }
}

fn fill(db: &Database, numbers: Range<u32>) {
    for number in numbers {
        put_picture(db, number, 150_000);
        add(&mut db.connect().unwrap(), &format!("{number:40}"), 1).unwrap();
    }
}

fn newer() -> String {
    DDL.replace("blob bytes;", "blob bytes; unsigned<4> size = 3; tree<size> by_size;")
}

fn change(db: &Database) -> Result<(), SchemaChangeError> {
    db.change_schema(db.dictionary(), &Dictionary::parse(&newer()).unwrap()).map(drop)
}

fn expect_no_memory(error: &OpenError) {
    let is_change = matches!(error, OpenError::Durable(DurableError::Evolve(EvolveError::Memory)));
    assert!(error.is_no_memory() || is_change, "{error:?}");
    let text = error.to_string();
    let blames = ["damage", "malformed", "doctor"].iter().any(|word| text.contains(word));
    assert!(text.contains("memory") && !blames, "{text}");
}

/// `load` opens the folder, and gives a number for its state.
fn opens_or_changes_nothing(folder: &Path, load: impl Fn() -> Result<u128, OpenError>) {
    let files = files_in(folder);
    let hash = load().unwrap();
    each_refusal(|refusal| {
        put_back(folder, &files);
        let loaded = refusal.during(&load).or_else(|error| {
            expect_no_memory(&error);
            // A node that applies the end of its log has recorded its start already.
            let has_started = matches!(error, OpenError::Cluster(ClusterError::Memory));
            assert!(
                has_started || files_in(folder) == files,
                "{:?} changed files: {error}",
                refusal.requests
            );
            load()
        });
        assert_eq!(loaded.unwrap(), hash);
    });
}

fn on_disk(folder: &Path, checkpoint_bytes: u64) -> Options {
    sized(4 * MIB).durable(Durability::sync(folder).checkpoint_bytes(checkpoint_bytes))
}

/// Writes checkpoints, and then a log with what `write` adds. Opens that with `ddl`.
fn standalone(write: fn(&Database), ddl: &str) {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fill(&open(DDL, on_disk(folder, MIB / 4)).unwrap(), 0..9);
    write(&open(DDL, on_disk(folder, 4 * MIB)).unwrap());
    opens_or_changes_nothing(folder, || Ok(open(ddl, on_disk(folder, 4 * MIB))?.state_hash()));
}

#[test]
fn a_checkpoint_and_a_log() {
    in_own_process(|| standalone(|db| fill(db, 9..16), DDL));
}

#[test]
fn a_logged_schema_change_under_a_limit() {
    in_own_process(|| {
        limit(Resource::RLIMIT_AS, 1 << 40);
        standalone(|db| change(db).unwrap(), DDL);
    });
}

#[test]
fn a_newer_schema() {
    in_own_process(|| standalone(|_| (), &newer()));
}

#[test]
fn the_checkpoint_of_a_node() {
    in_own_process(|| {
        let (folder, addresses) = (tempfile::tempdir().unwrap(), free_addresses(1));
        let options = || on_disk(folder.path(), 1).cluster(params(&addresses, &[1], 0));
        let node = Node::open("test", DDL, options()).unwrap();
        fill(&node.db, 0..8);
        add_times(&node, 30); // so that the log after the checkpoint needs no memory
        stop([node]);
        // Any opening marks the end of a node's log, before it loads anything.
        refuse_memory(0..u64::MAX);
        expect_no_memory(&open(DDL, options()).unwrap_err());
        refuse_memory(0..0);
        opens_or_changes_nothing(folder.path(), || {
            Ok(open(DDL, options())?.statistics().used_bytes.into())
        });
    });
}

#[test]
fn a_backup_and_an_increment() {
    in_own_process(|| {
        let (folder, mut full, mut increment) = (tempfile::tempdir().unwrap(), vec![], vec![]);
        let db = open(DDL, on_disk(folder.path(), 8 * MIB)).unwrap();
        fill(&db, 0..8);
        let since = db.backup(&mut full).unwrap().index;
        fill(&db, 8..16);
        db.backup_since(since, &mut increment).unwrap();
        each_refusal(|refusal| {
            let folder = tempfile::tempdir().unwrap();
            let options = || on_disk(folder.path(), 4 * MIB);
            let restore = || {
                let backup = Backup::read(&full[..])?.then(Backup::read(&increment[..])?)?;
                Database::restore("test", backup, options())
            };
            let restored = match refusal.during(restore).inspect_err(expect_no_memory) {
                Err(OpenError::Durable(_)) => open(DDL, options()), // it was stored
                restored => restored.or_else(|_| restore()),
            };
            assert_eq!(restored.unwrap().state_hash(), db.state_hash());
        });
    });
}

#[test]
fn an_image_and_a_schema_change() {
    in_own_process(|| {
        let source = open(DDL, sized(4 * MIB)).unwrap();
        fill(&source, 0..9);
        let (image, hash) = (source.applier().image(), source.state_hash());
        change(&source).unwrap();
        each_refusal(|refusal| {
            let db = open(DDL, sized(4 * MIB)).unwrap();
            fill(&db, 0..3);
            let (before, install) = (db.state_hash(), || db.applier().install(&image.bytes));
            if let Err(error) = refusal.during(install) {
                assert_eq!((error, db.state_hash()), (ImageError::Memory, before));
                install().unwrap();
            }
            assert_eq!(db.state_hash(), hash);
        });
        each_refusal(|refusal| {
            let db = open(DDL, sized(4 * MIB)).unwrap();
            db.applier().install(&image.bytes).unwrap();
            if let Err(error) = refusal.during(|| change(&db)) {
                assert_eq!((error, db.state_hash()), (EvolveError::Memory.into(), hash));
                change(&db).unwrap();
            }
            assert_eq!(db.state_hash(), source.state_hash());
            db.check().unwrap();
        });
    });
}
