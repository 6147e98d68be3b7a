//! Clusters whose nodes are all killed while they form, after each single write to any disk.

use std::io;
use std::sync::{Arc, Mutex};

use super::{is_ready_within, machines};
use crate::support::mini::{DDL, Machine, Mini, settings};
use quorate_cluster::replica::{DiskReport, Input, PeerMessage, Replica, ReplicaSettings};
use quorate_cluster::storage::{Past, Storage};
use quorate_consensus::Identity;
use quorate_durable::Disks;
use quorate_engine::Index;
use quorate_kit::disk::Simulated;
use quorate_log::{Disk, File};
use quorate_schema::Dictionary;

/// The disks of all nodes, as they were after each change.
#[derive(Clone)]
struct Film {
    machines: Vec<Machine>,
    frames: Arc<Mutex<Vec<Vec<Machine>>>>,
}

/// A disk or file that adds a frame to the film with each change.
struct Filmed<T>(T, Film);

fn copy(machine: &Machine, copy: fn(&Simulated) -> Simulated) -> Machine {
    Machine { log: copy(&machine.log), checkpoints: machine.checkpoints.each_ref().map(copy) }
}

impl Film {
    fn shoot<T>(&self, result: T) -> T {
        let frame = self.machines.iter().map(|machine| copy(machine, Simulated::copy)).collect();
        self.frames.lock().unwrap().push(frame);
        result
    }
}

impl<T> std::fmt::Debug for Filmed<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Filmed")
    }
}

impl Disk for Filmed<Simulated> {
    fn names(&self) -> io::Result<Vec<String>> {
        self.0.names()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Filmed(self.1.shoot(self.0.create(name, start, bytes))?, self.1.clone())))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Filmed(self.0.open(name)?, self.1.clone())))
    }
}

impl File for Filmed<Box<dyn File>> {
    fn bytes(&self) -> io::Result<u64> {
        self.0.bytes()
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, to)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.1.shoot(self.0.write(offset, bytes))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn place(&self) -> io::Result<u128> {
        self.0.place()
    }
}

/// Starts all nodes from these disks until they have formed a cluster, and returns the film of it.
/// With `has_backup`, node 1 restores a backup unless it has a state.
fn form(ranks: &[u32], disks: Vec<Machine>, life: u128, has_backup: bool) -> Vec<Vec<Machine>> {
    let film = Film { machines: disks, frames: Arc::default() };
    let mut mini = Mini::open(ranks, &machines(ranks.len()), true);
    for (node, machine) in film.machines.iter().enumerate() {
        let filmed = |disk: &Simulated| Arc::new(Filmed(disk.clone(), film.clone())) as _;
        let (log, checkpoints) = (filmed(&machine.log), machine.checkpoints.each_ref().map(filmed));
        let storage = Storage::open(Disks { log, checkpoints }, Machine::params(true, 1)).unwrap();
        let is_empty = storage.past() == Past::None;
        let identity = Identity::new(node as u32, (life << 64) + node as u128);
        let own = ReplicaSettings { identity, is_durable: true, ..settings(node as u32, ranks) };
        mini.reboot(own.clone(), storage);
        if has_backup && node == 1 && is_empty {
            let applier = mini.nodes[1].database.applier();
            applier.jump(BACKUP_INDEX);
            let dictionary = Arc::new(Dictionary::parse(DDL).unwrap());
            mini.nodes[1].replica = Replica::new(own, applier, Arc::clone(&dictionary), life, 0);
            mini.nodes[1].replica.hold_backup(dictionary);
        }
    }
    let all: Vec<usize> = (0..ranks.len()).collect();
    let is_ready = is_ready_within(&mut mini, &all, 20_000);
    let status: Vec<_> = mini.nodes.iter().map(|node| node.replica.status().waiting_for).collect();
    assert!(is_ready, "life {life}: {status:?}");
    let frames = std::mem::take(&mut *film.frames.lock().unwrap());
    assert_eq!(mini.commit(0, "fact") > BACKUP_INDEX, has_backup);
    frames
}

/// A state at this log index stands in for a backup.
const BACKUP_INDEX: Index = Index(1_000);

/// Kills all nodes after each step, and once more at some step of the second attempt.
fn kill_at_every_step(ranks: &[u32], has_backup: bool) {
    let frames = form(ranks, machines(ranks.len()), 1, has_backup);
    assert!(frames.len() > 20 * ranks.len(), "{} steps", frames.len());
    for (step, frame) in frames.into_iter().enumerate() {
        let mut again = form(ranks, frame, 1_000 + step as u128, has_backup);
        let frame = again.swap_remove(step * 7 % again.len());
        form(ranks, frame, 2_000 + step as u128, has_backup);
    }
}

/// A running cluster, and the disk of node 2 as it was just after its promise.
fn running_and_promised() -> (Mini, Machine) {
    let disks = machines(3);
    let frames = form(&[1; 3], disks.clone(), 1, false);
    let has_promised = |machine: &Machine| {
        matches!(copy(machine, Simulated::copy).open(true, 1).past(), Past::Promised { .. })
    };
    let promised = frames.into_iter().map(|mut frame| frame.remove(2)).rfind(has_promised);
    (Mini::open(&[1; 3], &disks, true), promised.unwrap())
}

#[test]
fn a_disk_that_is_rolled_back_to_its_promise_joins_as_a_new_incarnation() {
    let (mut mini, promised) = running_and_promised();
    assert!(is_ready_within(&mut mini, &[0, 1, 2], 20_000));
    mini.run(2_000); // the others learn how much it holds
    let before = mini.nodes[2].identity;
    mini.reboot(settings(2, &[1; 3]), promised.open(true, 1));
    assert_eq!(mini.nodes[2].identity, before);
    assert!(is_ready_within(&mut mini, &[0, 1, 2], 20_000));
    assert!(mini.nodes[2].identity != before && mini.nodes[2].knows("fact"));
}

#[test]
fn a_blank_node_stores_its_promise_under_its_new_incarnation() {
    let (_, promised) = running_and_promised();
    let mut mini = Mini::open(&[1; 3], &machines(3), true);
    mini.reboot(settings(2, &[1; 3]), promised.open(true, 1));
    let (before, from) = (mini.nodes[2].identity, mini.nodes[0].identity);
    mini.meet(0, 2);
    mini.step(2, Input::Receive { from, message: PeerMessage::Disk(DiskReport::HadMore) });
    assert_ne!(mini.nodes[2].identity, before);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Promised { .. }));
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(a, b)| mini.meet(a, b));
    mini.run(500);
    let incarnation = mini.nodes[2].identity.incarnation.0;
    assert_eq!(promised.open(true, 1).past(), Past::Promised { incarnation, run: 1 });
}

#[test]
fn a_copy_of_a_promise_does_not_count() {
    let (_, promised) = running_and_promised();
    promised.log.copy_files();
    assert_eq!(promised.open(true, 1).past(), Past::None);
}

#[test]
fn a_process_that_ended_before_the_forming_makes_no_founder_suspect() {
    let (ranks, disks) = ([1, 1, 1], machines(3));
    let mut mini = Mini::open(&ranks, &disks, true);
    mini.meet(1, 2);
    mini.settle();
    let founder = ReplicaSettings { identity: Identity::new(1, 7_000), ..settings(1, &ranks) };
    let restart = |mini: &mut Mini| {
        mini.nodes[1].storage = None;
        mini.reboot(founder.clone(), disks[1].open(true, 1));
    };
    restart(&mut mini);
    mini.meet(0, 1);
    mini.meet(0, 2);
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.cut(0, 2);
    restart(&mut mini);
    assert!(is_ready_within(&mut mini, &[1, 2], 10_000));
}

mod slow {
    use super::*;

    #[test]
    fn forming_can_be_repeated_after_a_kill_at_any_step() {
        for ranks in [&[1][..], &[1, 1], &[1, 1, 1], &[0, 1, 3]] {
            kill_at_every_step(ranks, false);
        }
    }

    #[test]
    fn forming_from_a_backup_can_be_repeated_after_a_kill_at_any_step() {
        kill_at_every_step(&[1, 1, 1], true);
    }
}
