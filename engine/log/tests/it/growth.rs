//! A log takes room as it needs it, and has it before it says that it stored something.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kit::disk::Simulated;
use quorate_log::{Disk, Entry, File, Folder, Log, Params, Pieces};

const KIB: usize = 1 << 10;

fn open(disk: &Simulated) -> Log {
    Log::open(Arc::new(disk.clone()), Params::default()).unwrap().0
}

fn append(log: &mut Log, bytes: usize) {
    let next = log.range().1;
    log.append(next, &[Entry { term: 1, bytes: &vec![7; bytes] }]).unwrap();
}

#[test]
fn a_log_takes_little_more_room_than_it_needs() {
    let disk = Simulated::default();
    let mut log = open(&disk);
    assert!(disk.bytes() <= 8 * KIB, "{} bytes for nothing", disk.bytes());
    append(&mut log, 10);
    assert!(disk.bytes() <= 160 * KIB, "{} bytes for one small entry", disk.bytes());
    for _ in 0..100 {
        append(&mut log, 60 * KIB);
    }
    let needed = 100 * 64 * KIB;
    assert!(disk.bytes() <= 2 * needed + 160 * KIB, "{} for {needed}", disk.bytes());
    assert!(disk.names_of(".log") <= 8, "each file costs some syncs: {}", disk.names_of(".log"));
    log.sync().unwrap();
    drop(log);
    assert_eq!(open(&disk).range(), (1, 102));
}

#[test]
fn a_batch_of_any_length_finds_room() {
    let disk = Simulated::default();
    let mut log = open(&disk);
    let lengths = [10, 300 * KIB, 10, 5 << 20, 100 * KIB, 10];
    lengths.iter().for_each(|bytes| append(&mut log, *bytes));
    log.sync().unwrap();
    drop(log);
    let found = open(&disk).entries(0).map(|entry| entry.unwrap().2.len()).collect::<Vec<_>>();
    assert_eq!(found, lengths);
}

#[test]
fn files_that_are_released_are_used_again_the_longest_first() {
    let disk = Simulated::default();
    let mut log = open(&disk);
    let mut most = 0;
    for round in 0..6 {
        for _ in 0..64 {
            append(&mut log, 30 * KIB);
        }
        log.sync().unwrap();
        log.release(log.range().1 - 1);
        log.sync().unwrap();
        if round == 2 {
            most = disk.bytes();
        }
    }
    assert_eq!(disk.bytes(), most, "it grew although there was room");
}

#[test]
fn a_log_that_was_long_gives_its_room_back() {
    let disk = Simulated::default();
    let params = Params { file_bytes: 128 << 10, ..Params::default() };
    let mut log = Log::open(Arc::new(disk.clone()), params).unwrap().0;
    (0..100).for_each(|_| append(&mut log, 30 * KIB));
    log.sync().unwrap();
    log.release(98);
    log.mark().unwrap();
    assert_eq!(disk.names_of(".log"), 25, "a release counts from the next sync on");
    log.sync().unwrap();
    for _ in 0..30 {
        log.mark().unwrap();
        let cut = Log::open(Arc::new(disk.copy_cut()), params).unwrap().0;
        assert_eq!(cut.entries(99).map(|entry| entry.unwrap().0).collect::<Vec<_>>(), [99, 100]);
    }
    assert_eq!(disk.names_of(".log"), 3);
    (0..100).for_each(|_| append(&mut log, 30 * KIB));
    log.sync().unwrap();
    assert_eq!(Log::open(Arc::new(disk), params).unwrap().0.range(), (99, 201));
}

/// A real folder that counts the zeros written into its new files.
#[derive(Debug)]
struct Counted(Folder, AtomicU64);

impl Disk for Counted {
    fn names(&self) -> io::Result<Vec<String>> {
        self.0.names()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        self.1.fetch_add(bytes - start.len() as u64, Ordering::Relaxed);
        self.0.create(name, start, bytes)
    }

    fn reserve(&self, name: &str, bytes: u64) -> io::Result<Box<dyn File>> {
        self.0.reserve(name, bytes)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.0.open(name)
    }
}

#[test]
fn only_files_for_short_batches_are_written_twice() {
    for (bytes, has_zeros) in [(100, true), (60 * KIB, false)] {
        let folder = tempfile::tempdir().unwrap();
        let disk = Arc::new(Counted(Folder::open(folder.path()).unwrap(), AtomicU64::new(0)));
        let open = || Log::open(Arc::clone(&disk) as _, Params::default()).unwrap();
        let mut log = open().0;
        (0..50).for_each(|_| append(&mut log, bytes));
        log.sync().unwrap();
        assert_eq!(disk.1.load(Ordering::Relaxed) > 0, has_zeros);
        let (log, recovered) = open();
        assert_eq!((log.range(), recovered.was_cut), ((1, 51), false));
    }
}

#[test]
fn pieces_that_are_opened_unread_show_their_damage_when_they_are_read() {
    let disk = Simulated::default();
    let params = Params { file_bytes: 64 << 10, ..Params::default() };
    let open = |disk: &Simulated| Pieces::open_unread(Arc::new(disk.clone()), params).unwrap();
    // Each set is written behind and over the remains of earlier ones.
    for (byte, count) in [(1, 9), (2, 3), (3, 12), (4, 5)] {
        let written = vec![vec![byte; 20 * KIB]; count];
        open(&disk).write(&[byte], &written).unwrap();
        assert_eq!(open(&disk).read().map(Result::unwrap).collect::<Vec<_>>(), written);
    }
    disk.edit(|files| {
        files.values_mut().flatten().skip(5000).step_by(4096).for_each(|byte| {
            *byte += u8::from(*byte == 4);
        });
    });
    let mut pieces = open(&disk);
    assert!(pieces.damage().is_none() && pieces.read().any(|piece| piece.is_err()));
    pieces.check().unwrap();
    assert!(pieces.damage().is_some() && pieces.label().is_empty());
}
