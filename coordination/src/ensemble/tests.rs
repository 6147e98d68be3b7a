//! Tests of the lists of servers, and of an ensemble whose servers are threads.

use std::thread;
use std::time::{Duration, Instant};

use quorate::{ClusterParams, Credentials, Database, ListenerHandle, Options};

use super::reconfig::{changed, parse};
use super::*;
use crate::{CONFIG_PATH, Coordination, ErrorCode, Membership, Reconfig, TreeOptions};

const THREE: &str = "server.1=localhost:1:2,server.5=localhost:3:4,server.30=localhost:5:6";

fn options(myid: ServerId, servers: &str) -> EnsembleOptions {
    let (servers, params) = (parse(servers).unwrap(), ClusterParams::new(0, Vec::new()));
    EnsembleOptions {
        myid,
        founders: servers.voters(),
        servers,
        version: None,
        nodes: Vec::new(),
        allows_reconfig: true,
        allows_one_voter: false,
        listens_everywhere: false,
        params: params.with_connect(60_000, 20).with_election(3_000, 50).with_commit_limit(60_000),
        credentials: Credentials::default(),
    }
}

fn request(lists: [&str; 3]) -> Reconfig {
    let [joining, leaving, members] = lists.map(String::from);
    Reconfig { joining, leaving, members, from_config: -1 }
}

#[test]
fn server_lines_are_shown_as_zookeeper_shows_them() {
    for (given, shown) in [
        ("zk:1:2", "zk:1:2:participant"),
        ("zk:1:2:OBSERVER;3", "zk:1:2:observer;0.0.0.0:3"),
        ("[::1]:1:2 ; [::1]:3", "[::1]:1:2:participant;[::1]:3"),
        ("a:1:2|b:1:2:observer;c:3", "a:1:2:observer;c:3"),
        ("zk:1:2;;4", "zk:1:2:participant;;0.0.0.0:4"),
    ] {
        let config = parse(&format!("server.0={given}")).unwrap().config(255);
        assert_eq!(config, format!("server.0={shown}\nversion=ff"));
    }
    for wrong in ["zk", "zk:1", "1:2", "zk:1:2:boss", "zk:1:65536", "z k:1:2", "zk:1:2;x", ":1:2"] {
        assert!(parse(&format!("server.1={wrong}")).is_err(), "{wrong}");
    }
}

#[test]
fn reconfig_takes_a_change_or_a_whole_list() {
    let voters =
        |lists| changed(&parse(THREE).unwrap(), &request(lists)).ok().map(|it| it.voters());
    assert_eq!(voters(["server.7=a:1:2,server.1=b:1:2:observer", "5, 99", ""]), Some(vec![7, 30]));
    assert_eq!(voters(["", "", "server.7=a:1:2,server.8=b:1:2"]), Some(vec![7, 8]));
    assert_eq!(voters(["zookeeper.server.7=a:1:2,weight.7=0x0", "", ""]), Some(vec![1, 5, 30]));
    assert_eq!(voters(["", "", ""]), Some(vec![1, 5, 30]));
    for wrong in [["x", "", ""], ["x=y", "", ""], ["", "1,5,30", ""], ["", "1", "server.7=a:1:2"]] {
        assert_eq!(voters(wrong), None, "{wrong:?}");
    }
    assert_eq!(voters(["weight.1=2", "", ""]), None, "a weight needs its server's line");
}

#[test]
fn an_identity_is_stored_with_the_released_keys() {
    let stored = r#"{"myid": 5, "node": 0, "nodes": {"0": ["zk:1", 1]}, "record": {
        "servers": {"5": {"peer": {"host": "zk", "port": 1}, "election_port": 2,
            "is_observer": false, "weight": 1, "client": null, "secure_client": null}},
        "version": 0, "is_reconfigured": false, "nodes": {"5": 0}}}"#;
    let options = options(5, "server.5=zk:1:2");
    let mut identity = Identity::from_files(&options).unwrap();
    identity.config.servers = options.servers;
    assert_eq!(serde_json::from_str::<Identity>(stored).unwrap(), identity);
}

/// Fails the test after a minute.
fn pause(began: Instant) -> Result<(), EnsembleError> {
    assert!(began.elapsed() < Duration::from_secs(60), "the ensemble makes no progress");
    thread::sleep(Duration::from_millis(20));
    Ok(())
}

fn start(options: EnsembleOptions) -> (Reconciler, ListenerHandle) {
    let began = Instant::now();
    let identity = Identity::find(&options, |_| pause(began)).unwrap();
    let cluster = Options::default().cluster(identity.params(&options).unwrap());
    let database = Database::open("zookeeper", dictionary(), cluster).unwrap();
    let listener = database.spawn_listener().unwrap();
    let tree = Coordination::attach(&database, TreeOptions::default()).unwrap();
    let (cluster, wait) = (database.cluster().unwrap(), Box::new(|| pause(Instant::now()).is_ok()));
    let reconciler = Reconciler { tree, cluster, options, pause: wait };
    while !reconciler.register(&identity).unwrap_or(false) {
        pause(began).unwrap();
    }
    (reconciler, listener)
}

#[test]
fn a_server_joins_without_a_vote_and_gets_one_from_reconfig() {
    let free = quorate_kit::free_addresses(2);
    let (five, nine) = (format!("server.5={}:1", free[0]), format!("server.9={}:1", free[1]));
    let (founder, _listener) = start(options(5, &five));
    let change = request([&nine, "", ""]);
    assert_eq!(founder.reconfigure(&change), Err(ErrorCode::NewConfigNoQuorum));

    let (joiner, _listener) = start(options(9, &format!("{five},{nine}")));
    let ranks = || joiner.identity().unwrap().nodes.values().map(|it| it.1).collect::<Vec<_>>();
    assert_eq!(ranks(), [1, 0]);
    let outdated = Reconfig { from_config: 0, ..change.clone() };
    assert_eq!(joiner.reconfigure(&outdated), Err(ErrorCode::BadVersion));
    let began = Instant::now();
    thread::scope(|scope| {
        let changing = scope.spawn(|| {
            while joiner.reconfigure(&change).is_err() {
                pause(began).unwrap(); // a busy machine can overrun the limit for new servers
            }
        });
        while !changing.is_finished() {
            let _ = founder.step(); // a step that fails is repeated
            pause(began).unwrap();
        }
    });
    assert_eq!(ranks(), [1, 1]);
    let shown = joiner.tree.read(|tree| tree.get(CONFIG_PATH)).unwrap().0.unwrap();
    let expected = format!("{five}:participant\n{nine}:participant\nversion=");
    assert!(shown.starts_with(expected.as_bytes()));
    thread::scope(|scope| {
        for server in [&founder, &joiner] {
            scope.spawn(|| server.tree.database().connect().unwrap().stop());
        }
    });
}
