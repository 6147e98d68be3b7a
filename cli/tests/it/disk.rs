//! `quorate doctor` and `quorate backup`: their output, exit status and files.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use quorate::{Database, Dictionary, Durability, Isolation, Options, Value as Data};
use quorate_kit::cluster::{Node, params};
use quorate_kit::doubles::overwrite_state;
use quorate_kit::free_addresses;
use serde_json::Value;

use crate::support::{assert_described, run};

const DDL: &str = "declare database kept; class A { unsigned<4> x; unique tree<x> by_x; };";

fn open(folder: &Path) -> Database {
    let dictionary = Dictionary::parse(DDL).expect("a good schema");
    let options = Options::default().durable(Durability::sync(folder));
    Database::open("kept", dictionary, options).expect("it opens")
}

/// Inserts these numbers, each in a transaction of its own.
fn fill(folder: &Path, numbers: std::ops::Range<u64>) {
    let database = open(folder);
    for number in numbers {
        let insert = database.transact(Isolation::Snapshot, |transaction| {
            transaction.insert_values("A", &[("x", Data::Unsigned(number))])
        });
        insert.expect("it commits");
    }
}

#[test]
fn a_database_is_saved_verified_and_restored() {
    save_verify_and_restore("backup");
}

#[test]
fn snapshot_still_works_as_the_former_name_of_backup() {
    save_verify_and_restore("snapshot");
}

fn save_verify_and_restore(backup: &str) {
    let place = tempfile::tempdir().expect("a folder");
    let path = |name: &str| place.path().join(name).to_str().expect("it is text").to_owned();
    let [database, full, more, copy] = ["db", "full", "more", "copy"].map(path);
    let (code, _, error) = run(&[backup, "save", &database, &full]);
    assert!(code == Some(1) && error.contains("no database"), "{error}");
    assert!(!Path::new(&database).exists() && !Path::new(&full).exists());

    fill(database.as_ref(), 0..20);
    let save = [backup, "save", &database, &full];
    let (code, said, error) = run(&save);
    assert!(code == Some(0) && said.contains("up to transaction 20"), "{said}{error}");
    let (code, _, error) = run(&save);
    assert!(code == Some(1) && error.contains("full: File exists"), "{error}");
    fill(database.as_ref(), 20..30);
    let save = [backup, "save", &database, &more, "--since", "20"];
    assert_eq!(run(&save).0, Some(0));

    let (code, said, _) = run(&[backup, "inspect", &more]);
    assert!(code == Some(0) && said.contains("behind transaction 20"), "{said}");
    assert!(said.contains("unsigned<4> x"), "{said}");
    assert_eq!(run(&[backup, "verify", &full, &more]).0, Some(0));
    assert_eq!(run(&[backup, "verify", &more]).0, Some(0));
    let restore = [backup, "restore", &full, &more, "--into", &copy, "--to", "25"];
    let (code, said, error) = run(&restore);
    assert!(code == Some(0) && said.contains("at transaction 25"), "{said}{error}");
    assert_eq!(open(copy.as_ref()).statistics().classes[0].records, 25);
    let (code, _, error) = run(&restore);
    assert!(code == Some(1) && error.contains("already contains a database"), "{error}");

    let mut bytes = fs::read(&full).expect("it is there");
    bytes.pop();
    fs::write(&full, bytes).expect("it is written");
    let (code, _, error) = run(&[backup, "verify", &full]);
    assert!(code == Some(1) && error.contains("the backup is incomplete"), "{error}");
}

/// Runs with umask 0, where a new file is open to all unless the program restricts it.
#[test]
fn only_the_owner_can_read_backups_and_restored_databases() {
    let place = tempfile::tempdir().expect("a folder");
    let path = |name: &str| place.path().join(name).to_str().expect("it is text").to_owned();
    let [database, backup, copy] = ["db", "backup", "copy"].map(path);
    fill(database.as_ref(), 0..3);
    let command = env!("CARGO_BIN_EXE_quorate");
    let script = format!(
        "umask 0; {command} backup save {database} {backup} \
         && {command} backup restore {backup} --into {copy}"
    );
    let output = Command::new("sh").args(["-c", &script]).output().expect("there is a shell");
    assert!(output.status.success(), "{output:?}");
    let mode = |path: &Path| fs::metadata(path).expect("it is there").mode() & 0o777;
    assert_eq!(mode(backup.as_ref()), 0o600);
    let log = Path::new(&copy).join("log");
    assert_eq!([mode(copy.as_ref()), mode(&log)], [0o700; 2]);
    for file in fs::read_dir(&log).expect("there is a log") {
        let file = file.expect("it can be read").path();
        assert_eq!(mode(&file), 0o600, "{}", file.display());
    }
}

#[test]
fn the_doctor_reports_the_intact_part_and_saves_it() {
    let place = tempfile::tempdir().expect("a folder");
    let folder = place.path().to_str().expect("it is text");
    assert_eq!(run(&["doctor", folder]).0, Some(1));
    fill(place.path(), 0..10);
    let (code, said, _) = run(&["doctor", folder]);
    assert!(code == Some(0) && said.contains("transactions 1 to 10"), "{said}");
    let file = place.path().join("log/00000001.log");
    let mut bytes = fs::read(&file).expect("it is there");
    bytes[6 * 4096 + 100] ^= 1; // each transaction has a block
    fs::write(&file, bytes).expect("it is written");

    let (code, said, _) = run(&["doctor", folder]);
    assert!(code == Some(4) && said.contains("transactions 1 to 6, 8 to 10"), "{said}");
    assert!(said.contains("00000001.log is damaged at byte 24576"), "{said}");
    let (code, said, _) = run(&["doctor", folder, "--salvage", "--json"]);
    let said: Value = serde_json::from_str(&said).expect("it is JSON");
    assert_described(&["doctor"], &said);
    assert_eq!((code, &said["index"]), (Some(0), &Value::from(6)), "{said}");
    assert_eq!(said["given_up"], serde_json::json!([[8, 10]]));
    assert!(Path::new(said["aside"][0].as_str().expect("a path")).is_dir());
    assert_eq!(run(&["doctor", folder]).0, Some(0));
    assert_eq!(open(place.path()).statistics().classes[0].records, 6);
}

/// The path, the time of the last change and the length of everything in a folder.
fn traces(folder: &Path) -> Vec<String> {
    let about = fs::metadata(folder).expect("it is there");
    let mut all =
        vec![format!("{folder:?} {}.{} {}", about.ctime(), about.ctime_nsec(), about.len())];
    for entry in fs::read_dir(folder).into_iter().flatten() {
        all.extend(traces(&entry.expect("it can be read").path()));
    }
    all.sort();
    all
}

#[test]
fn commands_that_read_leave_no_trace_in_the_folder() {
    let place = tempfile::tempdir().expect("a folder");
    let path = |name: &str| place.path().join(name).to_str().expect("it is text").to_owned();
    let [database, full, more] = ["db", "full", "more"].map(path);
    fill(database.as_ref(), 0..3);
    let change = "CREATE TABLE t (a INT); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)";
    assert_eq!(run(&["query", "--db", &database, change]).0, Some(0));
    // A copy may lack the files without data.
    fs::remove_file(place.path().join("db/checkpoint-0/lock")).expect("it is there");
    let before = traces(database.as_ref());
    for (command, expected) in [
        (&["query", "--read-only", "--db", &database, "--csv", "SELECT sum(x) FROM A"][..], "3"),
        (&["export", "--db", &database, "t"], "a\n1\n2\n"),
        (&["backup", "save", &database, &full], "full backup"),
        (&["backup", "save", &database, &more, "--since", "5"], "increment"),
        (&["doctor", &database], "all is whole"),
    ] {
        let (code, said, error) = run(command);
        assert!(code == Some(0) && said.contains(expected), "{command:?}: {said}{error}");
        assert_eq!(traces(database.as_ref()), before, "{command:?}");
    }
}

#[test]
fn readers_share_a_folder_and_store_nothing() {
    let place = tempfile::tempdir().expect("a folder");
    let dictionary = || Dictionary::parse(DDL).expect("a good schema");
    let read = || Database::open_read_only("kept", dictionary(), Default::default(), place.path());
    assert!(read().is_err() && traces(place.path()).len() == 1, "there is no database yet");
    fill(place.path(), 0..3);
    let [one, _other] = [read(), read()].map(|opened| opened.expect("it opens"));
    let insert = one.transact(Isolation::Snapshot, |transaction| {
        transaction.insert_values("A", &[("x", Data::Unsigned(9))])
    });
    assert!(insert.expect_err("it is refused").to_string().contains("read-only"));
    let newer = one.dictionary().including("class B { int4 y; };").expect("a good class");
    assert!(one.change_schema(one.dictionary(), &newer).is_err());
    assert_eq!(one.statistics().classes[0].records, 3);
    let options = Options::default().durable(Durability::sync(place.path()));
    assert!(Database::open("kept", dictionary(), options).is_err(), "a writer is kept out");
}

#[test]
fn the_folder_of_a_node_is_saved_only_if_the_node_was_contradicted() {
    const ENDING_AT: usize = 50; // see engine/log/FORMATS.md
    const CONTRADICTED: u8 = 4;
    let place = tempfile::tempdir().expect("a folder");
    let path = |name: &str| place.path().join(name).to_str().expect("it is text").to_owned();
    let [node, file, copy] = ["node", "file", "copy"].map(path);
    let options = Options::from(params(&free_addresses(1), &[1], 0));
    let running =
        Node::open("kept", DDL, options.durable(Durability::sync(&node))).expect("it opens");
    let insert = running.db.transact(Isolation::Snapshot, |transaction| {
        transaction.insert_values("A", &[("x", Data::Unsigned(7))])
    });
    insert.expect("it commits");
    running.kill();
    let save = ["backup", "save", &node, &file];
    let (code, _, error) = run(&save);
    assert!(code == Some(1) && error.contains("a cluster node"), "{error}");

    overwrite_state(node.as_ref(), ENDING_AT, &[CONTRADICTED]);
    let (code, said, error) = run(&save);
    assert!(code == Some(0) && said.contains("full backup"), "{said}{error}");
    assert_eq!(run(&["backup", "restore", &file, "--into", &copy]).0, Some(0));
    assert_eq!(open(copy.as_ref()).statistics().classes[0].records, 1);
}
