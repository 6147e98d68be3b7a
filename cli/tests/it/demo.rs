//! The `quorate` command from outside: its output, its exit status, and that it leaves no process
//! behind.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::thread::sleep;
use std::time::Duration;

use quorate_kit::poll;
use serde_json::Value;

use crate::support::{assert_described, quorate, run};

/// How long anything here may take before it counts as hanging.
const LIMIT: Duration = Duration::from_secs(150);

/// Runs the demo and returns its JSON object, after the checks that hold for every run.
fn demo(arguments: &[&str]) -> Value {
    let (code, stdout, stderr) = run(&[&["demo", "--json"], arguments].concat());
    assert_eq!(code, Some(0), "{arguments:?}:\n{stdout}\n{stderr}");
    assert_eq!(stderr, "", "with --json nothing else is printed");
    let summary: Value = serde_json::from_str(&stdout).expect("one JSON object");
    assert_described(&["demo"], &summary);
    assert_eq!(summary["ok"], true);
    assert_eq!(summary["error"], Value::Null);
    let checks = summary["checks"].as_array().expect("checks");
    assert!(checks.len() >= 10 && checks.iter().all(|check| check["ok"] == true), "{checks:?}");
    summary
}

#[test]
fn wrong_arguments_are_refused_with_status_2() {
    let wrong: [&[&str]; 10] = [
        &["demo", "--stay", "--json"],
        &["demo", "--stay", "--nodes", "1"],
        &["demo", "--kill", "3"],
        &["demo", "--nodes", "0"],
        &["demo", "--nodes", "8"],
        &["demo", "--seconds", "0"],
        &["demo", "--seconds", "-1"],
        &["demo", "--fast"],
        &["dmeo"],
        &[],
    ];
    for arguments in wrong {
        let (code, _, stderr) = run(arguments);
        assert_eq!(code, Some(2), "{arguments:?}");
        assert!(stderr.contains("--help"), "{arguments:?}");
    }
}

#[test]
fn version_and_help_go_to_standard_output() {
    let (_, version, _) = run(&["--version"]);
    assert_eq!(version, format!("quorate {}\n", env!("CARGO_PKG_VERSION")));
    for arguments in [&["--help"][..], &["demo", "--help"]] {
        let (code, help, _) = run(arguments);
        assert_eq!(code, Some(0));
        assert!(help.contains("demo") && !help.contains("internal-node"));
    }
}

#[cfg(target_os = "linux")]
mod endings {
    use quorate_kit::process::{Process, Signal};

    use super::*;

    /// A running demo, killed if the test fails, and its node processes.
    struct Running {
        demo: Process,
        nodes: Vec<u32>,
    }

    impl Running {
        fn start() -> Self {
            let demo =
                Process::start(&mut quorate(&["demo", "--seconds", "30", "--json"])).expect("runs");
            let mut running = Self { demo, nodes: Vec::new() };
            let all = || Some(children(running.demo.id())).filter(|nodes| nodes.len() >= 3);
            running.nodes = poll(LIMIT, all).expect("the nodes start");
            sleep(Duration::from_secs(1)); // any phase will do
            running
        }

        fn wait(&mut self) -> ExitStatus {
            poll(LIMIT, || self.demo.exit_status().expect("a child can be waited for"))
                .expect("the demo ends")
        }

        /// The summary that the demo printed, once it has ended.
        fn summary(&mut self) -> Value {
            let stdout: String = std::iter::from_fn(|| self.demo.answer(LIMIT).ok()).collect();
            serde_json::from_str(&stdout).expect("JSON to the end")
        }
    }

    /// The children of a process.
    fn children(parent: u32) -> Vec<u32> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir("/proc").expect("Linux has it").flatten() {
            let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
                continue;
            };
            if fields_after_name(pid).is_some_and(|fields| fields[1] == parent.to_string()) {
                found.push(pid);
            }
        }
        found
    }

    /// State, parent and the rest of `/proc/<pid>/stat`.
    fn fields_after_name(pid: u32) -> Option<Vec<String>> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let (_, fields) = stat.rsplit_once(") ")?;
        Some(fields.split(' ').map(str::to_owned).collect())
    }

    /// True while the process runs; a zombie does not count.
    fn runs(pid: u32) -> bool {
        let same_program = std::fs::read_link(format!("/proc/{pid}/exe"))
            .is_ok_and(|exe| exe.starts_with(Path::new(env!("CARGO_BIN_EXE_quorate"))));
        same_program && fields_after_name(pid).is_some_and(|fields| fields[0] != "Z")
    }

    fn send(signal: &str, pid: u32) {
        let status = Command::new("kill").args([signal, &pid.to_string()]).status();
        assert!(status.expect("kill exists").success());
    }

    fn assert_all_end(nodes: &[u32]) {
        let ended =
            poll(Duration::from_secs(20), || (!nodes.iter().any(|node| runs(*node))).then_some(()));
        assert!(ended.is_some(), "left behind: {nodes:?}");
    }

    #[test]
    fn nodes_do_not_outlive_a_demo_that_was_killed() {
        let mut running = Running::start();
        running.demo.signal(Signal::SIGKILL).expect("it runs");
        running.wait();
        assert_all_end(&running.nodes);
    }

    #[test]
    fn a_node_that_dies_fails_the_demo() {
        let mut running = Running::start();
        // Kill two, because the demo itself may be about to kill one of them.
        send("-KILL", running.nodes[0]);
        send("-KILL", running.nodes[1]);
        assert_eq!(running.wait().code(), Some(1));
        let summary = running.summary();
        let error = summary["error"].as_str().expect("an error");
        assert!(error.contains("died unexpectedly") && error.contains("signal: 9"), "{error}");
        assert_all_end(&running.nodes);
    }

    mod slow {
        use super::*;

        #[test]
        fn an_interrupt_ends_the_demo_and_all_its_nodes() {
            for signal in ["-INT", "-TERM"] {
                let mut running = Running::start();
                send(signal, running.demo.id());
                assert_eq!(running.wait().code(), Some(130));
                let left: Vec<&u32> = running.nodes.iter().filter(|node| runs(**node)).collect();
                assert!(left.is_empty(), "gone before the demo is, but {left:?} run");
                let summary = running.summary();
                assert_eq!(summary["error"], "interrupted");
                assert_eq!(summary["ok"], false);
            }
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn three_nodes_lose_their_leader_and_hold_every_acknowledged_write() {
        let summary = demo(&["--seconds", "4"]);
        let nodes = summary["nodes"].as_array().expect("nodes");
        assert_eq!(nodes.len(), 3);
        for node in nodes {
            assert!(node["commits"].as_u64() > Some(0), "{node}");
            assert!(node["p99_us"].as_u64() >= node["p50_us"].as_u64(), "{node}");
            assert_eq!(node["state_hash"], summary["state_hash"]);
        }
        let restarted: Vec<&Value> =
            nodes.iter().filter(|node| node["restarted"] == true).collect();
        assert_eq!(restarted.len(), 1);
        let failover = &summary["failover"];
        assert_eq!(failover["killed_node"], restarted[0]["node"]);
        assert!(failover["gap_ms"].as_f64() > Some(0.0), "{failover}");
        assert!(failover["rejoin_ms"].as_f64() > Some(0.0), "{failover}");
        let loaded = failover["loaded_percent"].as_f64().expect("a number");
        assert!((30.0..100.0).contains(&loaded), "killed in mid-load, not at {loaded} %");
        assert!(summary["records"]["Airport"].as_u64() > Some(20_000), "{}", summary["records"]);
        assert!(summary["records"]["Posting"].as_u64() > Some(0), "{}", summary["records"]);
    }

    #[test]
    fn a_named_node_is_killed_also_if_it_follows() {
        let kills_follower = |victim| {
            let summary = demo(&["--seconds", "2", "--kill", victim]);
            let failover = &summary["failover"];
            assert_eq!(failover["killed_node"].to_string(), victim);
            assert!(failover["gap_ms"].as_f64() > Some(0.0), "{failover}");
            failover["was_leader"] == false
        };
        assert!(["2", "0", "1"].into_iter().any(kills_follower), "each of them was the leader");
    }

    #[test]
    fn one_and_two_nodes_say_why_no_node_is_killed() {
        for nodes in ["1", "2"] {
            let summary = demo(&["--nodes", nodes, "--seconds", "1"]);
            assert_eq!(summary["failover"], Value::Null);
            assert!(summary["failover_skipped"].as_str().is_some_and(|reason| !reason.is_empty()));
        }
    }

    #[test]
    fn the_tables_are_for_people() {
        let (code, stdout, stderr) = run(&["demo", "--nodes", "1", "--seconds", "1", "--quiet"]);
        assert_eq!(code, Some(0), "{stdout}");
        assert_eq!(stderr, "", "quiet");
        assert!(stdout.contains("commits/s") && stdout.contains("checks held"), "{stdout}");
    }

    #[test]
    fn flags_can_be_variables() {
        let mut command = quorate(&["demo"]);
        command.envs([("QUORATE_DEMO_NODES", "1"), ("QUORATE_DEMO_SECONDS", "1")]);
        command.envs([("QUORATE_DEMO_JSON", "1"), ("QUORATE_DEMO_QUIET", "no")]);
        let output = command.output().expect("runs");
        let summary: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(summary["nodes"].as_array().map(Vec::len), Some(1));
    }
}
