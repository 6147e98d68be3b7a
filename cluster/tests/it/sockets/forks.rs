//! A node whose process is killed while a child that it forked lives on.
//!
//! The process is this test's own program, started again for a test that does nothing unless it is
//! told to: it opens a node on disk, forks, and waits.

#![allow(unsafe_code)] // the test has to fork

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use crate::support::{amount, eventually, free_addresses, open, params, try_add};
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{ForkResult, Pid, fork};
use quorate_cluster::{Database, Durability, Options};

/// Where the process that is to be killed keeps its node.
const FOLDER: &str = "QUORATE_TEST_FOLDER";
const ADDRESSES: &str = "QUORATE_TEST_ADDRESSES";

/// A child process that is killed when this value is dropped.
struct Ended(Pid);

impl Drop for Ended {
    fn drop(&mut self) {
        kill(self.0, Signal::SIGKILL).unwrap();
    }
}

/// Node 1 of two, on disk.
fn open_on_disk(folder: &str, addresses: &[String]) -> Database {
    let options = Options::default()
        .durable(Durability::sync(folder).checkpoint_bytes(1 << 20))
        .cluster(params(addresses, &[1, 1], 1));
    open(options).unwrap().db
}

/// See the module. The other process is told of the child by a line.
#[test]
fn to_be_killed() {
    let (Ok(folder), Ok(addresses)) = (env::var(FOLDER), env::var(ADDRESSES)) else { return };
    let addresses: Vec<String> = addresses.split(' ').map(str::to_owned).collect();
    let db = open_on_disk(&folder, &addresses);
    // SAFETY: the child only sleeps, and ends here.
    let child = match unsafe { fork() }.unwrap() {
        ForkResult::Parent { child } => child,
        // SAFETY: both may be called where other threads are gone.
        ForkResult::Child => unsafe {
            libc::sleep(60);
            libc::_exit(0)
        },
    };
    try_add(&db, "a", 1).expect("the child harms neither links nor disk");
    // The test's own output is kept back until it ends.
    let line = format!("child {child}\n");
    // SAFETY: a call with bytes that are there; standard error has that number.
    assert!(unsafe { libc::write(2, line.as_ptr().cast(), line.len()) } > 0);
    thread::sleep(Duration::from_secs(60));
}

/// Kills node 1 while its child lives, and starts it again.
fn kill_and_start_again(folder: &Path, addresses: &[String]) {
    let folder = folder.display().to_string();
    let mut process = Command::new(env::current_exe().unwrap())
        .args(["--exact", "--nocapture", "sockets::forks::to_be_killed"])
        .envs([(FOLDER, &folder), (ADDRESSES, &addresses.join(" "))])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // It takes a silent connection for dead after 31 s, longer than it is waited for here.
    let other =
        open(params(addresses, &[1, 1], 0).with_election(3_100, 50).with_stop(9_000, 9_000))
            .unwrap();
    let lines = BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok);
    let mut said = Vec::new();
    let child = lines
        .inspect(|line| said.push(line.clone()))
        .find_map(|line| line.strip_prefix("child ").map(|id| Pid::from_raw(id.parse().unwrap())));
    let child = child.unwrap_or_else(|| panic!("{said:?}"));
    let _ended = Ended(child);
    process.kill().unwrap();
    process.wait().unwrap();
    let misses = || !other.db.cluster_status().unwrap().members[1].connected;
    eventually("the other node hears of the death", misses);
    let db = open_on_disk(&folder, addresses);
    kill(child, None).expect("it lives");
    assert_eq!(amount(&db, "a"), Some(1));
    try_add(&db, "b", 1).unwrap();
}

#[test]
fn a_killed_node_is_missed_and_started_again_at_once_though_a_child_of_it_lives() {
    let place = tempfile::tempdir().unwrap();
    kill_and_start_again(&place.path().join("tcp"), &free_addresses(2));
    let sockets = ["0", "1"].map(|name| format!("unix:{}", place.path().join(name).display()));
    kill_and_start_again(&place.path().join("unix"), &sockets);
}
