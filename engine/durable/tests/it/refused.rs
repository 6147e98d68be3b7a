//! Folders that cannot be used: each error gives the cause, the state of the data, and the remedy.

use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs, process};

use crate::support::{dictionary, insert_sized};
use quorate_durable::{Durability, DurableError, LogWriter, open};
use quorate_engine::{Database, DatabaseParams};

fn opened(folder: &Path) -> Result<(Database, LogWriter), DurableError> {
    open("d", dictionary(), DatabaseParams::default(), &Durability::sync(folder))
}

fn refused(folder: &Path) -> DurableError {
    opened(folder).err().unwrap()
}

#[test]
fn a_folder_that_cannot_be_used_is_refused_with_the_part_that_is_the_reason() {
    let place = tempfile::tempdir().unwrap();
    let at = |name: &str| place.path().join(name);
    fs::write(at("file"), "text").unwrap();
    symlink(at("nowhere/data"), at("link")).unwrap();
    symlink(at("circle"), at("circle")).unwrap();
    let long = "x".repeat(300);
    for (folder, reason, why) in [
        ("file", "file", "it is not a directory"),
        ("file/new/data", "file", "it is not a directory"),
        (&long, &long, "the path is longer"),
        ("link", "link", "does not exist"),
        ("link/data", "link", "does not exist"),
        ("circle", "circle", "form a loop"),
        ("null\0", "null\0", "null character"),
    ] {
        let (folder, reason) = (at(folder), at(reason));
        let error = refused(&folder).to_string();
        let expected = format!("cannot use {} for the data directory: ", reason.display());
        assert!(error.starts_with(&expected) && error.contains(why), "{error}");
        assert!(error.contains("No data was changed") && !error.contains("process"), "{error}");
    }
    assert_eq!(fs::read(at("file")).unwrap(), b"text");
}

const FOLDER: &str = "QUORATE_TEST_OPENED";

#[test]
#[allow(clippy::print_stdout, reason = "the test that started this process waits for it")]
fn a_folder_that_is_open_is_refused_with_the_process_that_has_it() {
    if let Some(folder) = env::var_os(FOLDER) {
        let _db = opened(Path::new(&folder)).unwrap();
        println!("opened");
        std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
        return;
    }
    let place = tempfile::tempdir().unwrap();
    let own = opened(place.path()).unwrap();
    let error = refused(place.path());
    assert!(matches!(&error, DurableError::Folder { folder, source }
        if folder == place.path() && source.kind() == std::io::ErrorKind::WouldBlock));
    // Other systems do not reveal the process.
    let is_told = Path::new("/proc/locks").exists();
    assert_eq!(error.holder(), is_told.then(process::id));
    assert!(!is_told || error.to_string().contains("this application has it open"), "{error}");
    drop(own);

    let test = "refused::a_folder_that_is_open_is_refused_with_the_process_that_has_it";
    let mut other = Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(FOLDER, place.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(other.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("opened")));
    let error = refused(place.path());
    assert_eq!(error.holder(), is_told.then(|| other.id()));
    let who = format!("process {} has it open", other.id());
    assert!(!is_told || error.to_string().contains(&who), "{error}");
    drop(other.stdin.take());
    assert!(other.wait().unwrap().success());
    opened(place.path()).unwrap();
}

#[test]
fn a_schema_that_only_a_newer_release_can_read_is_not_called_damaged() {
    let place = tempfile::tempdir().unwrap();
    let (db, log_writer) = opened(place.path()).unwrap();
    insert_sized(&db, 1, 10).unwrap();
    drop((db, log_writer));
    let file = place.path().join("log/schema");
    let kept = fs::read_to_string(&file).unwrap();
    let (head, text) = kept.split_once('\n').unwrap();
    let text = format!("{text}\nconstellation Orion;\n");
    let sum = crc32c::crc32c_append(crc32c::crc32c(&0_u64.to_le_bytes()), text.as_bytes());
    let head = head.split_once("checksum ").unwrap().0;
    fs::write(&file, format!("{head}checksum {sum:08x}.\n{text}")).unwrap();
    let other = "declare database d; class Other { unsigned<4> x; list; };";
    let other = quorate_schema::Dictionary::parse(other).unwrap();
    let params = DatabaseParams::default();
    let refused = open("d", other, params, &Durability::sync(place.path())).err().unwrap();
    assert!(matches!(refused, DurableError::Newer), "{refused}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_that_this_user_may_not_use_is_named() {
    use std::os::unix::fs::PermissionsExt as _;

    let place = tempfile::tempdir().unwrap();
    let set_mode = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
    set_mode(place.path(), 0o777).unwrap();
    let folder = place.path().join("db");
    let file = folder.join("log/schema");
    let as_ordinary_user = || {
        // Root may use any file. For other users this changes nothing.
        nix::unistd::setfsuid(65_534.into());
        drop(opened(&folder).unwrap());
        set_mode(&file, 0).unwrap();
        refused(&folder).to_string()
    };
    let error = std::thread::scope(|scope| scope.spawn(as_ordinary_user).join().unwrap());
    assert!(error.contains(file.to_str().unwrap()) && error.contains("mode 0000"), "{error}");
}
