//! Even a killed conductor leaves nothing behind, once the next conductor has started.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use quorate_faults::lab;
use quorate_kit::process::Process;
use quorate_kit::{eventually, skip};

/// Nodes run the same program.
const CONDUCTOR: &str = env!("CARGO_BIN_EXE_quorate-faults");

/// Namespaces of a conductor.
fn namespaces(conductor: &Process) -> Vec<String> {
    let prefix = format!("quorate-faults-{}-", conductor.id());
    let listed = fs::read_dir("/run/netns").map(Iterator::flatten).into_iter().flatten();
    let names = listed.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(&prefix)).collect()
}

/// Nodes on the networks of these. While a lab is built, `ip` is on them too, for moments.
fn processes(namespaces: &[String]) -> Vec<PathBuf> {
    let pids = |name: &String| {
        let output = Command::new("ip").args(["netns", "pids", name]).output().expect("runs");
        String::from_utf8(output.stdout).expect("numbers")
    };
    let all: String = namespaces.iter().map(pids).collect();
    let found = all.split_whitespace().map(|pid| PathBuf::from("/proc").join(pid));
    let node = fs::canonicalize(CONDUCTOR).expect("is there");
    found
        .filter(|process| fs::read_link(process.join("exe")).is_ok_and(|exe| exe == node))
        .collect()
}

#[test]
fn a_killed_conductor_takes_its_nodes_along_and_the_next_one_cleans_up() {
    if let Some(why) = lab::unavailable() {
        return skip(&why);
    }
    let mut command = Command::new(CONDUCTOR);
    let mut conductor =
        Process::start(command.args(["run", "stop", "--nodes", "3"])).expect("starts");
    // Three nodes, the hub and a spare place: all nodes run on theirs.
    let mut nodes = Vec::new();
    eventually("nodes", || {
        let there = namespaces(&conductor);
        nodes = processes(&there);
        there.len() == 5 && nodes.len() == 3
    });
    // A stopped process must go as well.
    let stopped = nodes[0].file_name().expect("a number").to_owned();
    assert!(Command::new("kill").arg("-STOP").arg(stopped).status().expect("runs").success());
    conductor.kill().expect("is running");
    eventually("the end of the nodes", || nodes.iter().all(|process| !process.exists()));
    // Asking builds a lab.
    assert_eq!(lab::unavailable(), None);
    assert_eq!(namespaces(&conductor), Vec::<String>::new());
}
