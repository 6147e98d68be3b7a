//! A database stays in the folder that was opened, even if the folder is renamed.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::support::{dictionary, insert_sized, numbers};
use quorate_durable::doctor::{Verdict, examine, salvage};
use quorate_durable::{Durability, LogWriter, open};
use quorate_engine::{Database, DatabaseParams, Index};
use quorate_kit::mount::Mounts;

/// Files are short, so that commits need new ones.
fn opened(folder: impl Into<PathBuf>) -> (Database, LogWriter) {
    let durability = Durability::sync(folder).checkpoint_bytes(1 << 16);
    open("d", dictionary(), DatabaseParams::default(), &durability).unwrap()
}

/// Writes enough for checkpoints, and for log files after them.
fn fill(db: &Database, first: u64) {
    (first..first + 100).for_each(|number| insert_sized(db, number, 3000).unwrap());
}

/// All files in a folder and those inside, by their paths.
fn content(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(content(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    files
}

fn copy(from: &Path, to: &Path) {
    for (path, bytes) in content(from) {
        let path = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

/// Programs have one for each document, tenant or test. 192 KiB are the reserve for a full disk.
#[test]
fn a_small_database_takes_little_room() {
    let place = tempfile::tempdir().unwrap();
    let durability = Durability::sync(place.path());
    for number in 0..3 {
        let opened = open("d", dictionary(), DatabaseParams::default(), &durability);
        let (db, _log_writer) = opened.unwrap();
        insert_sized(&db, number, 100).unwrap();
        let bytes: usize = content(place.path()).values().map(Vec::len).sum();
        assert!(bytes < (200 + 192) << 10, "{bytes} bytes for {number} records and one more");
    }
}

#[test]
fn a_relative_folder_is_that_of_the_directory_it_was_opened_in() {
    quorate_kit::in_own_process(|| {
        let place = tempfile::tempdir().unwrap();
        let towns = ["graz", "vienna"].map(|town| place.path().join(town));
        let elsewhere = place.path().join("elsewhere");
        fs::create_dir(&elsewhere).unwrap();
        let opened_in = |town: &PathBuf| {
            fs::create_dir(town).unwrap();
            env::set_current_dir(town).unwrap();
            opened("data/shop")
        };
        let databases = towns.each_ref().map(opened_in);
        env::set_current_dir(&elsewhere).unwrap();
        for ((db, _), first) in databases.iter().zip([0, 1000]) {
            fill(db, first);
        }
        drop(databases);
        assert_eq!(content(&elsewhere), BTreeMap::new());
        for (town, first) in towns.iter().zip([0, 1000]) {
            let (db, _log_writer) = opened(town.join("data/shop"));
            assert_eq!(numbers(&db), (first..first + 100).collect::<Vec<_>>());
        }
    });
}

#[test]
fn a_copy_in_the_place_of_a_folder_that_was_moved_is_left_alone() {
    let place = tempfile::tempdir().unwrap();
    let [folder, moved] = ["db", "moved"].map(|name| place.path().join(name));
    let (db, log_writer) = opened(&folder);
    fill(&db, 0);
    fs::rename(&folder, &moved).unwrap();
    copy(&moved, &folder);
    let before = content(&folder);
    fill(&db, 100);
    drop((db, log_writer));
    assert!(content(&folder) == before, "the copy was written to");
    assert_eq!(numbers(&opened(&moved).0), (0..200).collect::<Vec<_>>());
}

/// Damages a log that cannot be renamed, and salvages it; twice.
fn save_in_place(folder: &Path) {
    let log = folder.join("log");
    // Each transaction has a block, except that the ones salvaged earlier share one.
    for (round, block, left) in [(1, 7, 7), (2, 3, 9)] {
        let (db, log_writer) = opened(folder);
        (0..10).for_each(|number| insert_sized(&db, 100 * round + number, 100).unwrap());
        drop((db, log_writer));
        let mut files = (1..9).map(|number| log.join(format!("{number:08x}.log")));
        let file = files.find(|file| file.exists()).unwrap();
        let mut bytes = fs::read(&file).unwrap();
        bytes[block * 4096 + 100] ^= 1;
        fs::write(&file, &bytes).unwrap();
        let salvaged = salvage(folder).unwrap();
        assert_eq!(salvaged.index, Index(left));
        assert_eq!(salvaged.aside, [log.join(format!("damaged-{round}"))]);
        assert!(content(&salvaged.aside[0]).values().any(|kept| *kept == bytes));
        assert_eq!(examine(folder).unwrap().verdict, Verdict::Whole(Index(left)));
    }
    let (db, _log_writer) = opened(folder);
    assert_eq!(numbers(&db), (100..107).chain(200..202).collect::<Vec<_>>());
    fill(&db, 1000);
}

#[test]
fn a_log_behind_a_link_is_saved_there() {
    let place = tempfile::tempdir().unwrap();
    let [linked, elsewhere] = ["linked", "elsewhere"].map(|name| place.path().join(name));
    fs::create_dir(&elsewhere).unwrap();
    fs::create_dir(&linked).unwrap();
    symlink(&elsewhere, linked.join("log")).unwrap();
    save_in_place(&linked);
    assert!(elsewhere.join("state").exists());
}

mod slow {
    use super::*;

    #[test]
    fn a_log_on_a_disk_of_its_own_is_saved_there() {
        let Some(mounts) = Mounts::private() else { return };
        let place = tempfile::tempdir().unwrap();
        let log = place.path().join("log");
        fs::create_dir_all(&log).unwrap();
        let Some(_disk) = mounts.disk_at(&log) else { return };
        save_in_place(place.path());
    }

    /// As on devices whose system is a read-only image: the folder above cannot be synced. Here
    /// that is `/proc`, which fails in the same way as squashfs.
    #[test]
    fn a_disk_in_a_folder_that_cannot_be_synced_holds_databases() {
        let disk = Path::new("/proc/irq");
        let Some(_disk) = Mounts::private().and_then(|mounts| mounts.disk_at(disk)) else { return };
        for folder in [disk.to_owned(), disk.join("new/folder")] {
            fill(&opened(&folder).0, 0);
            assert_eq!(numbers(&opened(&folder).0).len(), 100);
        }
    }
}
