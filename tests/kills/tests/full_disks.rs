//! Real disks that are full, and a process that may open no more files: databases refuse commits
//! with the reason, go on by themselves, and can be opened meanwhile.
//!
//! The disks are file systems in images of their own: ext4, where a file can be written over
//! without room, and btrfs, where that takes some. Only root can mount them; where that cannot be
//! done, or their programs are missing, the tests say so and try nothing.
#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout, reason = "a test shows the output of its second process")]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::Duration;

use quorate::{
    Access, ClusterNodeParams, ClusterParams, CommitError, Database, Dictionary, Durability, Error,
    Isolation, ListenerHandle, Options, Value,
};
use quorate_harness::host;
use quorate_kit::{eventually, side_by_side, skip};

/// Where a test that was started again finds its disk.
const PLACE: &str = "QUORATE_TEST_DISK";

/// It can hold a small database, and is quickly filled.
const IMAGE_BYTES: u64 = 128 << 20;

const EXT4: &[&str] = &["mkfs.ext4", "-q", "-m", "0"];
const BTRFS: &[&str] = &["mkfs.btrfs", "-q", "-M"];

/// Starts this program again by `command`, for one test only, which finds its disk at `place`.
fn again(mut command: Command, test: &str, place: &Path) -> Output {
    command.arg(std::env::current_exe().unwrap()).args(["--exact", test, "--nocapture"]);
    command.env(PLACE, place).output().unwrap()
}

fn place() -> Option<PathBuf> {
    std::env::var_os(PLACE).map(PathBuf::from)
}

fn judge(output: &Output) {
    let text = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    println!("{}", text.concat());
    assert!(output.status.success(), "see above");
}

/// Lets a test find a new file system, made by this command.
fn on_disk(make: &[&str], test: &str) {
    const UNAVAILABLE: i32 = 77;
    let folder = tempfile::tempdir().unwrap();
    let (image, mounted) = (folder.path().join("image"), folder.path().join("mounted"));
    File::create(&image).unwrap().set_len(IMAGE_BYTES).unwrap();
    fs::create_dir(&mounted).unwrap();
    let made = Command::new(make[0]).args(&make[1..]).arg(&image).output();
    if !made.is_ok_and(|made| made.status.success()) {
        return skip(&format!("{} is missing, or does not work here", make[0]));
    }
    // In a namespace of its own the mount ends with the last process, however that ends.
    let mount = format!("mount -o loop \"$1\" \"$2\" || exit {UNAVAILABLE}; shift 2; exec \"$@\"");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &mount, "sh"]).args([&image, &mounted]);
    let output = again(command, test, &mounted);
    let is_unavailable = output.stdout.is_empty() && !output.status.success();
    if is_unavailable {
        let why = String::from_utf8_lossy(&output.stderr);
        return skip(&format!("an image cannot be mounted here: {why}"));
    }
    judge(&output);
}

const BALLAST: &str = "ballast";

/// Takes all the room there is.
fn fill(place: &Path) {
    let mut file = File::create(place.join(BALLAST)).unwrap();
    for bytes in [1 << 20, 1 << 16, 1 << 12, 100] {
        while file.write_all(&vec![7; bytes]).and_then(|()| file.sync_data()).is_ok() {}
    }
}

fn make_room(place: &Path) {
    fs::remove_file(place.join(BALLAST)).unwrap();
}

fn open(folder: &Path) -> Database {
    open_with(folder, Options::default())
}

fn open_with(folder: &Path, options: Options) -> Database {
    let schema = "declare database d;
        class Item { unsigned<8> number; string text; unique tree<number> by_number; };";
    let durability = Durability::sync(folder).checkpoint_bytes(4 << 20);
    Database::open("d", Dictionary::parse(schema).unwrap(), options.durable(durability)).unwrap()
}

fn insert(db: &Database, number: u64) -> Result<(), CommitError> {
    let text = Value::Text("x".repeat(20_000));
    let values = [("number", Value::Unsigned(number)), ("text", text)];
    let inserted = db.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &values));
    inserted.map(drop).map_err(|error| match error {
        Error::Commit(refused) => refused,
        error => panic!("{error}"),
    })
}

fn numbers(db: &Database) -> Vec<u64> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let rows = tx.cursor("Item", "by_number").unwrap().rows();
    let number = |value: Value| match value {
        Value::Unsigned(number) => number,
        other => panic!("{other:?}"),
    };
    rows.map(|(_, record)| number(record.value("number").unwrap())).collect()
}

/// Commits until one is refused, and gives that error.
fn insert_until_refused(db: &Database, there: &mut Vec<u64>) -> CommitError {
    loop {
        let next = there.last().map_or(0, |last| last + 1);
        match insert(db, next) {
            Ok(()) => there.push(next),
            Err(refused) => return refused,
        }
        assert!(next < 100_000, "it is never full");
    }
}

#[test]
fn a_database_outlives_a_full_ext4() {
    on_disk(EXT4, "alone_on_a_full_disk");
}

#[test]
fn a_database_outlives_a_full_btrfs() {
    on_disk(BTRFS, "alone_on_a_full_disk");
}

/// The two tests above run this on their disks.
#[test]
fn alone_on_a_full_disk() {
    let Some(place) = place() else { return };
    let folder = place.join("db");
    let db = open(&folder);
    let mut there: Vec<u64> = (0..300).collect();
    there.iter().for_each(|number| insert(&db, *number).unwrap());
    for _ in 0..3 {
        fill(&place);
        for _ in 0..20 {
            let refused = insert_until_refused(&db, &mut there);
            assert!(matches!(refused, CommitError::NotStored { .. }), "{refused}");
            assert!(refused.to_string().contains("No space left"), "{refused}");
        }
        assert_eq!(numbers(&db), there);
        make_room(&place);
        let next = there.len() as u64;
        insert(&db, next).unwrap();
        there.push(next);
    }
    fill(&place);
    drop(db);
    let db = open(&folder);
    assert_eq!(numbers(&db), there, "it can be opened without room");
}

#[test]
fn a_database_outlives_a_want_of_file_handles() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 64; exec \"$@\"", "sh"]);
    judge(&again(command, "alone_without_file_handles", folder.path()));
}

/// The test above runs this with a low limit of open files.
#[test]
fn alone_without_file_handles() {
    let Some(place) = place() else { return };
    let db = open(&place.join("db"));
    let mut there = Vec::new();
    for _ in 0..3 {
        let others: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        assert!(others.len() > 10, "{} files", others.len());
        // The log needs its next file sooner or later.
        let refused = insert_until_refused(&db, &mut there);
        assert!(matches!(refused, CommitError::NotStored { .. }), "{refused}");
        assert!(refused.to_string().contains("Too many open files"), "{refused}");
        drop(others);
        let next = there.len() as u64;
        insert(&db, next).unwrap();
        there.push(next);
    }
    drop(db);
    assert_eq!(numbers(&open(&place.join("db"))), there);
}

#[test]
fn a_node_outlives_a_full_ext4() {
    on_disk(EXT4, "one_node_on_a_full_disk");
}

#[test]
fn a_node_outlives_a_full_btrfs() {
    on_disk(BTRFS, "one_node_on_a_full_disk");
}

/// Three nodes, each in its folder.
fn open_nodes(folders: &[PathBuf; 3]) -> Vec<(Database, ListenerHandle)> {
    let address = |node: u8| format!("{}:7411", host(199 + node));
    let nodes: Vec<_> = (0..3).map(|node| ClusterNodeParams::new(address(node))).collect();
    let open = |id: u32| {
        let params = ClusterParams::new(id, nodes.clone()).with_log_keep(1 << 20);
        let db = open_with(&folders[id as usize], Options::default().cluster(params));
        let listener = db.spawn_listener().unwrap();
        (db, listener)
    };
    side_by_side(0..3, open)
}

/// The two tests above run this: the third node's disk fills up, and the other nodes write on.
#[test]
fn one_node_on_a_full_disk() {
    let Some(place) = place() else { return };
    let others = tempfile::tempdir().unwrap();
    let folders = [others.path().join("0"), others.path().join("1"), place.join("2")];
    let nodes = open_nodes(&folders);
    let [first, third] = [&nodes[0].0, &nodes[2].0];
    let mut there = 0;
    for _ in 0..2 {
        fill(&place);
        // The third node stays ready until the log's reserve is used up too.
        let least = there + 250;
        while there < least || third.cluster_status().unwrap().ready {
            assert!(there < least + 20_000, "the reserve has no end");
            insert(first, there).unwrap();
            there += 1;
        }
        thread::sleep(Duration::from_secs(4)); // longer than anything may hold the node up
        let status = third.cluster_status().unwrap();
        assert!(status.counters.images_installed <= 4, "{status:?}");
        for (db, _) in &nodes {
            let waiting_for = db.cluster_status().unwrap().waiting_for;
            let says = |(_, why): &(_, String)| why.contains("No space left");
            assert!(waiting_for.iter().any(says), "{waiting_for:?}");
        }
        let refused = insert(third, there).unwrap_err();
        assert!(matches!(refused, CommitError::NoQuorum { .. }), "{refused}");
        assert!(refused.to_string().contains("No space left"), "{refused}");
        make_room(&place);
        eventually(&format!("the node is back from {status:?}"), || {
            numbers(third).len() >= there as usize && third.cluster_status().unwrap().ready
        });
        insert(third, there).unwrap();
        there += 1;
    }
}
