//! Another user of the machine at a unix socket that all may use: neither node nor operator.
//!
//! The stranger is this test's own program, started again as another user for a test that does
//! nothing unless it is told to. Only root can do that; where these tests run as another user, they
//! test nothing.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use crate::support::{eventually, open, params};
use nix::unistd::geteuid;
use quorate_cluster::{AdminAnswer, AdminClient, AdminClientError, AdminRequest, Canceller};
use quorate_kit::{Log, skip};

/// The stranger's role: a node with this id, an operator that expects a refusal, or a guest that
/// expects an answer.
const ROLE: &str = "QUORATE_TEST_ROLE";
const FOLDER: &str = "QUORATE_TEST_FOLDER";

const STRANGER: u32 = 1_234;

/// The addresses of two nodes in a folder.
fn addresses(folder: &Path) -> [String; 2] {
    ["0", "1"].map(|name| format!("unix:{}", folder.join(name).display()))
}

/// Sends an operator's request.
fn ask(addr: &str) -> Result<AdminAnswer, AdminClientError> {
    AdminClient::connect(addr, Duration::from_secs(10))?.request(&AdminRequest::Status)
}

/// See the module. It ends well if it is refused for being another user, or as a guest if not.
#[test]
fn stranger() {
    let (Ok(role), Ok(folder)) = (env::var(ROLE), env::var(FOLDER)) else { return };
    let addresses = addresses(Path::new(&folder));
    if role == "guest" {
        ask(&addresses[0]).unwrap();
        return;
    }
    let error = if role == "operator" {
        ask(&addresses[0]).expect_err("it was answered").to_string()
    } else {
        let node = role.parse().unwrap();
        // Node 0 dials no node, so it never sees a refusal: it runs until it is killed.
        let limit_ms = if node == 0 { 60_000 } else { 3_000 };
        let opened = open(params(&addresses, &[1, 1], node).with_connect(limit_ms, 50));
        opened.map(|_| ()).expect_err("it took part").to_string()
    };
    assert!(error.contains("belongs to user 0"), "{error}");
}

/// Starts the stranger, with access to everything in the folder.
fn start(role: &str, folder: &Path) -> Child {
    Command::new(quorate_kit::process::own_program())
        .args(["--exact", "--nocapture", "sockets::users::stranger"])
        .envs([(ROLE, role), (FOLDER, folder.to_str().unwrap())])
        .uid(STRANGER)
        .gid(STRANGER)
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

/// A folder that all users may write to.
fn open_folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), Permissions::from_mode(0o777)).unwrap();
    folder
}

fn open_file(path: &Path) {
    eventually("a socket", || path.exists());
    fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
}

mod slow {
    use super::*;

    #[test]
    fn another_user_does_not_ask_a_node() {
        if !geteuid().is_root() {
            return skip("only root can start a process as another user");
        }
        for (insecure, role) in [(false, "operator"), (true, "guest")] {
            let folder = open_folder();
            let address = &addresses(folder.path())[..1];
            let _node = open(params(address, &[1], 0).with_insecure(insecure)).unwrap();
            open_file(&folder.path().join("0"));
            assert!(start(role, folder.path()).wait().unwrap().success());
            ask(&address[0]).unwrap();
        }
    }

    #[test]
    fn another_user_is_no_node_in_either_direction() {
        if !geteuid().is_root() {
            return skip("only root can start a process as another user");
        }
        for (own, role) in [(0, "1"), (1, "0")] {
            let folder = open_folder();
            let addresses = addresses(folder.path());
            let mut stranger = start(role, folder.path());
            open_file(&folder.path().join(role));
            let (log, given_up) = (Log::default(), Canceller::default());
            let params = params(&addresses, &[1, 1], own).with_canceller(&given_up);
            let opening = {
                let log = log.clone();
                thread::spawn(move || log.of(|| open(params).map(|_| ())))
            };
            open_file(&folder.path().join(own.to_string()));
            let whose = format!("belongs to user {STRANGER}");
            eventually("the reason to wait names the stranger", || {
                let text = log.text();
                let mut lines =
                    text.lines().filter(|line| line.contains("the cluster is not ready"));
                lines.any(|line| line.contains(&whose))
            });
            if role == "0" {
                stranger.kill().unwrap();
            }
            assert_eq!(stranger.wait().unwrap().success(), role == "1");
            given_up.cancel();
            opening.join().unwrap().expect_err("the stranger took part");
        }
    }
}
