//! No record goes back: through kills, power cuts, failing disks, copies and damage.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use std::{fs, io, thread};

use crossbeam_channel::{Receiver, Sender, unbounded};
use mio::Token;
use quorate_forks::locks::Mutex;
use quorate_kit::disk::{Passing, Simulated, Trouble};
use quorate_kit::{Log, Random, eventually};
use quorate_log::{Disk, File};

use super::super::register::Register;
use super::super::store::{RECENT, RECENT_MAX, RECORDS};
use super::super::writer::{Swap, Writer};
use super::{Arbiter, Limits, Site, Store, read, swap};

const PAIRS: u128 = 2 * RECENT_MAX as u128;

fn writer(disk: &Simulated) -> Writer {
    let (store, records) = Store::on(Box::new(disk.clone())).unwrap();
    let register = Arc::new(Mutex::new(Register::new(records)));
    Writer { store, register, limits: Limits::of_this_process() }
}

/// The model: a pair's record is the last one that was shown, or one of the refused swaps since.
#[test]
fn no_fault_of_the_disk_and_no_kill_takes_a_record_back_or_loses_it() {
    for seed in 0..150 {
        let (disk, mut random) = (Simulated::default(), Random::new(seed));
        let mut running = writer(&disk);
        running.repair();
        let mut possible: BTreeMap<_, _> = (0..PAIRS).map(|pair| (pair, vec![vec![]])).collect();
        for step in 0..30 {
            match random.below(4) {
                0 => disk.fail_after(Some(random.below(8))),
                1 => disk.begin_trouble(Trouble {
                    error: *random.pick(&Passing::ALL),
                    after: random.below(8),
                    lasts: 1,
                    chance: Random::new(random.bits()),
                }),
                _ => {}
            }
            let (first, new) = (u128::from(random.bits()), step.to_string().into_bytes());
            let pairs = (first..=first + u128::from(random.below(3))).map(|pair| pair % PAIRS);
            let swaps = pairs.map(|pair| Swap {
                token: Token(pair as usize),
                pair,
                expected: possible[&pair][0].clone(),
                new: new.clone(),
                arrived: Instant::now(),
            });
            for (token, answer) in running.swap_all(swaps.collect()) {
                let records = possible.get_mut(&(token.0 as u128)).unwrap();
                records.retain(|_| answer.is_err());
                records.push(new.clone());
            }
            disk.heal();
            let restarts = random.one_in(3);
            if restarts {
                if random.one_in(2) {
                    disk.lose_power(&mut random);
                }
                running = writer(&disk);
            }
            for (pair, records) in &mut possible {
                let found = running.register.lock().record(*pair).to_vec();
                let allowed = if restarts { &records[..] } else { &records[..1] };
                assert!(allowed.contains(&found), "seed {seed}, step {step}, pair {pair}");
                if restarts {
                    *records = vec![found];
                }
            }
            assert!(disk.bytes() < 400, "the files stay bounded");
        }
    }
}

#[test]
fn any_damage_forgets_all_records() {
    let disk = Simulated::default();
    let (mut store, _) = Store::on(Box::new(disk.clone())).unwrap();
    for pair in [1, 2] {
        store.commit(&[(pair, b"a".to_vec())].into(), |_| BTreeMap::new()).unwrap();
    }
    let count = |disk: &Simulated| Store::on(Box::new(disk.clone())).unwrap().1.len();
    assert_eq!(count(&disk.copy()), 2);
    for name in [RECORDS, RECENT] {
        let after = |change: &dyn Fn(&mut Vec<u8>)| {
            let damaged = disk.copy();
            damaged.edit(|files| change(files.get_mut(name).unwrap()));
            count(&damaged)
        };
        for at in 0..disk.open(name).unwrap().bytes().unwrap() as usize {
            assert_eq!(after(&|file| file[at] ^= 0x10), 0, "{name} changed at {at}");
            assert_eq!(after(&|file| file.truncate(at)), 0, "{name} cut at {at}");
            assert_eq!(after(&|file| file[at / 20 * 20..].fill(0)), 0, "{name} zeroed from {at}");
        }
        let without = disk.copy();
        without.remove(name).unwrap();
        assert_eq!(count(&without), 0, "without {name}");
    }
}

#[test]
fn a_copied_or_restored_folder_is_forgotten_with_a_warning() {
    let copy = |from: &Path, to: &Path, names: &[&str]| {
        fs::create_dir_all(to).unwrap();
        for name in names {
            fs::copy(from.join(name), to.join(name)).unwrap();
        }
    };
    for (is_emptied, names) in
        [(true, &[RECORDS, RECENT][..]), (false, &[RECORDS, RECENT]), (false, &[RECENT])]
    {
        let (site, log) = (Site::new(), Log::default());
        let (folder, backup) = (&site.params.folder, &site.place.path().join("backup"));
        let (arbiter, client) = (log.of(|| site.start()), &mut site.client());
        swap(client, 1, "", "old").unwrap();
        copy(folder, backup, names);
        thread::sleep(std::time::Duration::from_millis(20)); // file times have steps of some ms
        swap(client, 1, "old", "new").unwrap();
        drop(arbiter);
        if is_emptied {
            fs::remove_dir_all(folder).unwrap();
        }
        copy(backup, folder, names);
        let arbiter = log.of(|| site.start());
        assert_eq!(swap(client, 1, "", "again").unwrap(), "again");
        drop(arbiter);
        let _arbiter = log.of(|| site.start());
        assert_eq!(read(client, 1).unwrap(), "again");
        assert_eq!(log.count(&["discarded all records", "is a copy"]), 1, "{}", log.text());
    }
}

#[test]
fn deleted_files_are_written_and_locked_again_before_the_next_answer() {
    for name in [RECORDS, RECENT, "lock", ""] {
        let (site, mut rival) = (Site::new(), Site::new());
        let (arbiter, client) = (site.start(), &mut site.client());
        (0..PAIRS).for_each(|pair| drop(swap(client, pair, "", "a").unwrap()));
        let path = site.params.folder.join(name);
        // The arbiter may be quick enough to get in the way.
        eventually("it is deleted", || {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).is_ok()
        });
        assert_eq!(swap(client, 1, "a", "b").unwrap(), "b", "{name}");
        rival.params.folder.clone_from(&site.params.folder);
        let why = Arbiter::start(&rival.params).unwrap_err().to_string();
        assert!(why.contains("another arbiter uses it"), "{why}");
        drop(arbiter);
        let _arbiter = site.start();
        assert_eq!([0, 1].map(|pair| read(client, pair).unwrap()), ["a", "b"], "{name}");
    }
}

#[test]
fn a_full_disk_refuses_swaps_serves_reads_and_recovers_also_after_a_restart() {
    let (site, disk) = (Site::new(), Simulated::default());
    let open = || Store::on(Box::new(disk.clone()));
    let start = || Arbiter::start_with(&site.params, Limits::of_this_process(), open).unwrap();
    let (arbiter, client) = (start(), &mut site.client());
    swap(client, 1, "", "a").unwrap();
    disk.limit_files(Some(0));
    let why = swap(client, 1, "a", "b").unwrap_err();
    assert!(why.contains("cannot write: no storage space"), "{why}");
    assert_eq!(read(client, 1).unwrap(), "a");
    drop(arbiter);
    let arbiter = start();
    assert_eq!(read(client, 1).unwrap(), "a");
    assert!(arbiter.status().disk_trouble.is_some());
    disk.heal();
    eventually("the trouble is over", || arbiter.status().disk_trouble.is_none());
    assert_eq!(swap(client, 1, "a", "b").unwrap(), "b");
}

/// A disk that makes a file only for a permit, until their sender is dropped.
#[derive(Debug)]
struct Gated {
    disk: Simulated,
    permits: Receiver<()>,
    begun: Sender<()>,
}

impl Disk for Gated {
    fn names(&self) -> io::Result<Vec<String>> {
        self.disk.names()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        let _ = (self.begun.send(()), self.permits.recv());
        self.disk.create(name, start, bytes)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.disk.open(name)
    }
}

#[test]
fn a_read_neither_waits_for_a_swap_nor_sees_it_before_it_is_synced() {
    let (site, (permit, permits), (begun, writes)) = (Site::new(), unbounded(), unbounded());
    (0..2).for_each(|_| permit.send(()).unwrap());
    let open = || Store::on(Box::new(Gated { disk: Simulated::default(), permits, begun }));
    let _arbiter = Arbiter::start_with(&site.params, Limits::of_this_process(), open).unwrap();
    let (mut swapper, reader) = (site.client(), &mut site.client());
    let swapping = thread::spawn(move || swap(&mut swapper, 1, "", "a"));
    writes.iter().nth(2).unwrap();
    let (seen, is_answered) = (read(reader, 1), swapping.is_finished());
    drop(permit);
    assert_eq!((seen.unwrap().as_str(), is_answered), ("", false));
    assert_eq!(swapping.join().unwrap().unwrap(), "a");
    assert_eq!(read(reader, 1).unwrap(), "a");
}
