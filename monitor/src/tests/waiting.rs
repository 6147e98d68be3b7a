//! A port that is open before its database, and after it.

use std::io::{self, Read};
use std::sync::mpsc;
use std::thread;

use quorate::{Backup, Database, Durability, Options, Progress};
use quorate_kit::cluster::{Node, params};

use super::support::*;
use crate::{Error, Monitor, MonitorOptions, open};

fn port() -> Monitor {
    open("127.0.0.1:0", MonitorOptions::default()).expect("it listens")
}

/// Waits until every path tells of a node that commits nothing, for this reason.
fn is_down_because(monitor: &Monitor, reason: &str) {
    eventually(reason, || get(monitor, "/health").body.contains(reason));
    for path in ["/health", "/health/cluster", "/status.json"] {
        let response = get(monitor, path);
        assert_eq!((response.status, &response.json()["status"]), (503, &"down".into()));
    }
    let page = get(monitor, "/");
    assert!(page.status == 200 && page.body.contains(reason), "{page:?}");
    let metrics = get(monitor, "/metrics");
    assert_eq!(metrics.metric("quorate_has_quorum"), Some(0.0));
    assert_eq!(metrics.metric("quorate_writable{reason=\"starting\"}"), Some(0.0));
}

#[test]
fn a_node_that_waits_for_its_cluster_names_the_missing_node_and_no_file() {
    let folder = tempfile::Builder::new().prefix("private").tempdir().expect("a folder");
    let addresses = [0, 1].map(|id| format!("unix:{}/{id}", folder.path().display()));
    let (monitor, progress) = (port(), Progress::default());
    monitor.follow(&progress);
    is_down_because(&monitor, "it is starting");
    let start = |id, progress: &Progress| {
        let params = params(&addresses, &[1, 1], id).with_connect(60_000, 50);
        let opened = Database::open("shop", dictionary(), params.with_progress(progress));
        Node::listen(opened.expect("it opens"))
    };
    let nodes = thread::scope(|scope| {
        let second = scope.spawn(|| start(1, &progress));
        is_down_because(&monitor, "it is waiting for node 0 (unix:(hidden)): not connected");
        let health = get(&monitor, "/health");
        assert_eq!(health.json()["node"], 1);
        assert!(!health.body.contains("private") && !health.body.contains("recover"), "{health:?}");
        [start(0, &Progress::default()), second.join().expect("it opens")]
    });
    assert_eq!(progress.now(), None);
    monitor.attach(&nodes[1].db).expect("it is open");
    eventually("it is well", || get(&monitor, "/health").status == 200);
    assert!(!get(&monitor, "/").body.contains("This node cannot commit: it"));
}

/// Gives its last byte only once its channel has no sender.
struct Slow<'a>(&'a [u8], mpsc::Receiver<()>);

impl Read for Slow<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.0.len() <= 1 {
            let _ = self.1.recv();
        }
        let count = to.len().min(self.0.len().max(2) - 1);
        self.0.read(&mut to[..count])
    }
}

#[test]
fn the_port_answers_while_stored_data_is_read() {
    let (database, mut file) = (alone("shop").0, Vec::new());
    insert(&database, "tea").expect("it commits");
    database.backup(&mut file).expect("it is written");
    let (monitor, progress) = (port(), Progress::default());
    monitor.follow(&progress);
    let params = params(&free_addresses(1), &[1], 0).with_progress(&progress);
    thread::scope(|scope| {
        let (held, gate) = mpsc::channel();
        let restoring = scope.spawn(|| {
            let backup = Backup::read(Slow(&file, gate)).expect("a backup");
            Database::restore("shop", backup, params).expect("it opens")
        });
        is_down_because(&monitor, "it is reading its stored data");
        drop(held);
        restoring.join().expect("it opens");
    });
}

#[test]
fn the_port_outlives_its_databases_and_leaves_their_folder_free() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = Options::default().durable(Durability::sync(folder.path()));
    let reopen = || Database::open("shop", dictionary(), options.clone()).expect("it is free");
    let monitor = port();
    monitor.attach(&reopen()).expect("it is open");
    assert_eq!(get(&monitor, "/health").status, 200);
    monitor.detach("it is stopping");
    is_down_because(&monitor, "it is stopping");

    let database = reopen();
    monitor.attach(&database).expect("it is open");
    database.close().expect("a monitor is no connection");
    assert!(matches!(monitor.attach(&database), Err(Error::Closed)));
    drop(database);
    is_down_because(&monitor, "its database is closed");
    drop(reopen());
}

#[test]
fn a_reason_stays_text() {
    let monitor = port();
    monitor.set_reason("it waits for <img src=a>&\n");
    assert!(get(&monitor, "/").body.contains(r"it waits for &lt;img src=a&gt;&amp;\n."));
    assert!(!get(&monitor, "/health").body.contains("<img"));
}
