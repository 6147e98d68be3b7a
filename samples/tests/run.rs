//! Runs every sample as its reader would, and checks its output.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Output};

use quorate_kit::command::isolated;
use quorate_kit::{PATIENCE, eventually, free_ports, poll, side_by_side};

/// A sample that runs; killed if the test fails.
struct Running {
    name: String,
    child: Option<Child>,
}

impl Running {
    fn start(program: &str, arguments: &[&str]) -> Self {
        let child = isolated(program, arguments).spawn().expect("the sample is built by cargo");
        Self { name: format!("{program} {arguments:?}"), child: Some(child) }
    }

    /// The sample's output, once it has ended with success.
    fn finish(mut self) -> String {
        let output = self.end();
        let stdout = String::from_utf8(output.stdout).expect("text");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{}: {}\n{stdout}\n{stderr}", self.name, output.status);
        assert_eq!(stderr, "", "{} complains", self.name);
        stdout
    }

    /// No sample prints more than a pipe holds, so it may be waited for before it is read.
    fn end(&mut self) -> Output {
        let child = self.child.as_mut().expect("taken only below");
        let has_ended = || child.try_wait().expect("a child can be waited for").is_some();
        eventually(&format!("{} ends", self.name), has_ended);
        let child = self.child.take().expect("looked at above");
        child.wait_with_output().expect("it has ended")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Checks that the output has these lines (or parts of them) in this order.
fn expect(output: &str, parts: &[&str]) {
    let mut rest = output;
    for part in parts {
        let Some(at) = rest.find(part) else {
            panic!("`{part}` is missing, or comes too early, in:\n{output}");
        };
        rest = &rest[at + part.len()..];
    }
}

#[test]
fn quickstart() {
    let output = Running::start(env!("CARGO_BIN_EXE_01_quickstart"), &[]).finish();
    expect(&output, &["6 airports", "index 1", "Kloten", "2 of them are in DE"]);
}

#[test]
fn typed_classes() {
    let output = Running::start(env!("CARGO_BIN_EXE_02_typed_classes"), &[]).finish();
    expect(
        &output,
        &["class Airport", "class Runway", "EDDM", "4000 m of Asphalt", "800 m of Grass"],
    );
}

#[test]
fn cluster() {
    for nodes in [1, 3] {
        let port = free_ports(nodes.into())[0];
        let start = |node: u16| {
            let arguments = [nodes.to_string(), node.to_string(), port.to_string()];
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            Running::start(env!("CARGO_BIN_EXE_03_cluster"), &arguments)
        };
        let running: Vec<Running> = (0..nodes).map(start).collect();
        for (node, sample) in running.into_iter().enumerate() {
            let output = sample.finish();
            let mut parts = vec![format!("node {node} is a member")];
            parts.extend((0..nodes).map(|other| format!("hello from node {other}")));
            parts.push(format!("node {node} stopped"));
            expect(&output, &parts.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }
}

#[test]
fn cluster_explains_its_arguments() {
    let output = Running::start(env!("CARGO_BIN_EXE_03_cluster"), &["2"]).end();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("usage: 03_cluster"));
}

#[test]
fn callbacks() {
    let output = Running::start(env!("CARGO_BIN_EXE_04_callbacks"), &[]).finish();
    expect(
        &output,
        &[
            "committed: all is well",
            "refused: we are two: not committed: ",
            "committed: back again",
        ],
    );
}

#[test]
fn conflict_and_retry() {
    let output = Running::start(env!("CARGO_BIN_EXE_05_conflict_and_retry"), &[]).finish();
    expect(
        &output,
        &[
            "conflict: ",
            "1000 deposits of 1 made 1000",
            "Snapshot: both committed",
            "Serializable: the second was refused",
        ],
    );
}

/// The body of the answer to a POST, which must succeed.
fn post(port: u16, path: &str) -> String {
    let connect = || TcpStream::connect(("127.0.0.1", port)).ok();
    let mut stream = poll(PATIENCE, connect).expect("the sample listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("the time is not zero");
    let request = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the sample reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the sample answers");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    answer.split_once("\r\n\r\n").expect("a head").1.trim().to_owned()
}

#[test]
fn web_service() {
    let (port, folder) = (free_ports(1)[0], tempfile::tempdir().expect("a folder"));
    let arguments = [&port.to_string(), folder.path().to_str().expect("text")];
    let service = Running::start(env!("CARGO_BIN_EXE_06_web_service"), &arguments);
    let visit = |_| post(port, "/visits/LOWW").parse::<u64>().expect("a count");
    let mut counts = side_by_side(0..64, visit);
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(1..=64));
    assert_eq!(post(port, "/visits/LSZH"), "1");
    post(port, "/stop");
    expect(&service.finish(), &["listening", "first visit to \"LOWW\"", "first visit to \"LSZH\""]);
}
