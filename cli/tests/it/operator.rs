//! `quorate status`, `member` and `recover` from outside: their output and exit status.
//!
//! The nodes run in this process, the commands in their own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Stdio;

use quorate::{ClusterParams, Database, OpenError, Options, Value as Data};
use quorate_kit::cluster::{Cluster, Node, params};
use quorate_kit::command::{ended, finish};
use quorate_kit::{Relay, eventually, free_addresses, side_by_side};
use serde_json::Value;

use crate::support::{assert_described, quorate, run};

const DDL: &str = "declare database test; class A { unsigned<4> x; list; };";

fn open(params: ClusterParams) -> Result<Node, OpenError> {
    Node::open("test", DDL, params.with_connect(40_000, 50))
}

pub(crate) fn start(count: usize) -> Cluster {
    Cluster::start_by(&vec![1; count], open)
}

fn insert(db: &Database) {
    let result = db.transact(quorate::Isolation::Snapshot, |tx| {
        tx.insert_values("A", &[("x", Data::Unsigned(1))]).map(|_| ())
    });
    result.expect("it commits");
}

fn json(arguments: &[&str]) -> (Option<i32>, Value) {
    let (code, stdout, stderr) = run(&[arguments, &["--json"]].concat());
    assert_eq!(stderr, "", "with --json nothing else is printed");
    let answer = serde_json::from_str(&stdout).unwrap_or_else(|_| panic!("{stdout:?} is no JSON"));
    assert_described(&arguments[..1], &answer);
    (code, answer)
}

#[test]
fn several_nodes_are_tried_in_order() {
    let nodes = start(1);
    let down = free_addresses(2);
    let list = format!("{}, {},{}", down[0], nodes.addresses[0], down[1]);
    let (code, status) = json(&["status", "--node", &list]);
    assert_eq!((code, &status["ready"]), (Some(0), &true.into()));
    let (code, rows, errors) =
        finish(quorate(&["query", "SELECT 6 * 7"]).env("QUORATE_NODE", &list));
    assert!(code == Some(0) && rows.contains("42") && errors.is_empty(), "{errors}");
    for command in [&["status"][..], &["query", "SELECT 1"]] {
        let (code, _, errors) = run(&[command, &["--node", &down.join(",")]].concat());
        assert!(code == Some(1) && down.iter().all(|it| errors.contains(it)), "{errors}");
        let (code, _, errors) = run(&[command, &["--node", &format!("{list},db3")]].concat());
        assert!(code == Some(1) && errors.contains("invalid address \"db3\""), "{errors}");
    }
    let (code, _, errors) = run(&["recover", "--yes", "--node", &list]);
    assert!(code == Some(1) && errors.contains("accepts only one node"), "{errors}");
}

#[test]
fn the_status_says_how_the_cluster_is() {
    let mut nodes = start(3);
    insert(nodes.db(1));
    eventually("all hold it", || (0..3).all(|id| nodes.db(id).visible_index().0 == 1));
    let leader = nodes.db(0).cluster_status().and_then(|status| status.leader).expect("it leads").0;
    let asked = (leader as usize + 1) % 3;
    let gone = (leader + 2) % 3;
    let (code, status) = json(&["status", "--node", &nodes.addresses[asked]]);
    assert_eq!(code, Some(0), "{status}");
    assert_eq!(status["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!((&status["node"], &status["leader"]), (&asked.into(), &leader.into()));
    assert_eq!((&status["phase"], &status["role"]), (&"member".into(), &"follower".into()));
    assert_eq!((&status["quorum"], &status["ready"]), (&true.into(), &true.into()));
    assert_eq!((&status["index"], &status["epoch"]["counter"]), (&1.into(), &0.into()));
    assert_eq!(status["cluster_id"].as_str().map(str::len), Some(32));
    assert_eq!(status["counters"]["applied"], 1);
    for (id, member) in status["members"].as_array().expect("members").iter().enumerate() {
        assert_eq!((&member["node"], &member["rank"]), (&id.into(), &1.into()));
        assert_eq!(member["address"], nodes.addresses[id]);
        assert_eq!((&member["joined"], &member["connected"]), (&true.into(), &true.into()));
    }
    let (code, screen, errors) = run(&["status", "--node", &nodes.addresses[asked]]);
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let follows = format!("node {asked}: member, follows node {leader}");
    for part in [follows.as_str(), "ready to commit", "index 1", "leader", "this node", "applied 1"]
    {
        assert!(screen.contains(part), "{part:?} is not in:\n{screen}");
    }
    // One survivor of three cannot commit, and says so.
    nodes.kill(leader);
    nodes.kill(gone);
    eventually("it notices", || {
        nodes
            .db(asked as u32)
            .cluster_status()
            .is_some_and(|status| !status.ready && !status.quorum)
    });
    let (code, screen, _) = run(&["status", "--node", &nodes.addresses[asked]]);
    assert_eq!(code, Some(4));
    let waits = format!("waits for node {gone}");
    for part in ["NO QUORUM", "NOT READY", "not connected", waits.as_str()] {
        assert!(screen.contains(part), "{part:?} is not in:\n{screen}");
    }
    let (code, status) = json(&["status", "--node", &nodes.addresses[asked]]);
    assert_eq!((code, &status["ready"]), (Some(4), &false.into()));
}

#[test]
fn one_status_has_the_figures_of_all_nodes_and_only_check_fails_for_a_lost_node() {
    let mut nodes = start(3);
    let asked = nodes.addresses[0].clone();
    let check = ["status", "--node", &asked, "--check"];
    insert(nodes.db(1));
    eventually("all nodes have reported the commit", || {
        let (code, status) = json(&check);
        let has_it = |id: usize| status["members"][id]["health"]["index"] == 1;
        code == Some(0) && status["can_lose"] == 1 && (0..3).all(has_it)
    });
    nodes.kill(2);
    let problem = format!("PROBLEM: node 2 at {} is not connected", nodes.addresses[2]);
    let parts = ["database test", "can lose: 0 more nodes", &problem, "`quorate member remove 2`"];
    eventually("the screen names the lost node", || {
        let (code, screen, _) = finish(quorate(&check[..3]).env("COLUMNS", "80"));
        assert!(screen.lines().all(|line| line.len() <= 80), "{screen}");
        let has_figures = screen.matches("no disk").count() == 2;
        code == Some(0) && has_figures && parts.iter().all(|part| screen.contains(part))
    });
    eventually("the check fails", || {
        let (code, status) = json(&check);
        let problem = &status["problems"][0];
        code == Some(5) && problem["kind"] == "down" && problem["node"] == 2
    });
}

#[test]
fn a_watch_outlives_the_node_and_ends_with_its_reader() {
    let mut nodes = start(1);
    let arguments = ["status", "--node", &nodes.addresses[0], "--watch", "--json"];
    let mut child = quorate(&arguments).spawn().expect("it runs");
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines().take(60);
    let mut rounds = lines.map(|line| line.expect("text").parse::<Value>().expect("JSON"));
    assert!(rounds.any(|round| round["database"] == "test"));
    nodes.kill(0);
    assert!(rounds.any(|round| round["error"].is_string()));
    drop(rounds);
    assert_eq!(child.wait().expect("it ends").code(), Some(0));
}

#[test]
fn a_secret_comes_from_a_file_or_a_variable_and_is_never_shown() {
    const SECRET: &str = "5f1c0b7e9a3d2486";
    let addresses = free_addresses(1);
    let (addr, params) = (&addresses[0], || params(&addresses, &[1], 0));
    let node = open(params().with_secret(SECRET).with_insecure(true)).expect("it opens");
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("secret");
    std::fs::write(&file, format!("{SECRET}\n")).expect("writable");
    let file = file.to_str().expect("text");
    let ask = |arguments: &[&str], variables: &[(&str, &str)]| {
        let mut command = quorate(&[&["status", "--node", addr], arguments].concat());
        let told = finish(command.envs(variables.iter().copied()));
        assert!(!format!("{told:?}").contains(SECRET), "{told:?}");
        told
    };
    let (code, screen, _) = ask(&["--secret-file", file], &[]);
    assert!(code == Some(0) && screen.contains("INSECURE"), "{screen}");
    assert_eq!(ask(&[], &[("QUORATE_SECRET_FILE", file)]).0, Some(0));
    let (code, answer, _) = ask(&["--json"], &[("QUORATE_SECRET", SECRET)]);
    let answer: Value = serde_json::from_str(&answer).expect("JSON");
    assert_eq!((code, &answer["insecure"]), (Some(0), &true.into()));
    assert_eq!(ask(&["--help"], &[("QUORATE_SECRET", SECRET)]).0, Some(0));
    let mismatch = "the secret is missing or does not match";
    let wrong = [
        (&[][..], &[][..], mismatch),
        (&[], &[("QUORATE_SECRET", "another secret of somebody")], mismatch),
        (&[], &[("QUORATE_SECRET", "")], "has 0 bytes"),
        (&["--secret-file", "/nowhere"], &[], "cannot read the secret file /nowhere"),
    ];
    for (arguments, variables, why) in wrong {
        let (code, _, error) = ask(arguments, variables);
        assert!(code == Some(1) && error.contains(why), "{error}");
    }
    node.kill();
    // A client with a secret refuses a node without one.
    let node = open(params()).expect("it opens");
    assert_eq!(ask(&[], &[]).0, Some(0));
    let (code, _, error) = ask(&["--secret-file", file], &[]);
    assert!(code == Some(1) && error.contains(mismatch), "{error}");
    node.kill();
}

#[test]
fn members_are_listed_and_flags_can_be_variables() {
    let nodes = start(2);
    let addr = nodes.addresses[1].as_str();
    let (code, list) = json(&["member", "list", "--node", addr]);
    assert_eq!((code, list.as_array().map(Vec::len)), (Some(0), Some(2)));
    let mut command = quorate(&["member", "list"]);
    command.envs([("QUORATE_NODE", addr), ("QUORATE_JSON", "1"), ("QUORATE_TIMEOUT", "30")]);
    let (code, stdout, _) = finish(&mut command);
    assert_eq!(code, Some(0));
    assert_eq!(serde_json::from_str::<Value>(&stdout).expect("JSON"), list);
    let (code, table, _) = run(&["member", "--node", addr, "list"]);
    assert_eq!(code, Some(0));
    assert!(nodes.addresses.iter().all(|addr| table.contains(addr)), "{table}");
}

#[test]
fn a_refused_change_says_why_and_changes_nothing() {
    let nodes = start(2);
    let addr = nodes.addresses[0].as_str();
    let refused: [&[&str]; 4] = [
        &["member", "add", "nowhere"],
        &["member", "add", "192.0.2.1:7000"],
        &["member", "address", "1", "[::1]"],
        &["member", "address", "1", "192.0.2.1:7000"],
    ];
    for arguments in refused {
        let (code, stdout, stderr) = run(&[arguments, &["--node", addr]].concat());
        assert_eq!((code, stdout.as_str()), (Some(1), ""), "{arguments:?}: {stderr}");
        assert!(stderr.contains("nothing was changed"), "{arguments:?}: {stderr}");
        let (code, failure) = json(&[arguments, &["--node", addr]].concat());
        assert_eq!((code, &failure["may_still_happen"]), (Some(1), &false.into()));
        assert!(failure["error"].as_str().is_some_and(|error| stderr.contains(error)));
    }
    let listed = nodes.db(0).nodes();
    assert_eq!(
        listed.iter().map(|node| &node.addr).collect::<Vec<_>>(),
        [addr, &nodes.addresses[1]]
    );
}

#[test]
fn a_recovery_wants_to_be_confirmed() {
    let nodes = start(1);
    let addr = nodes.addresses[0].as_str();
    let before = nodes.db(0).cluster_status().expect("a node");
    for typed in ["", "yes\n", "recover it\n"] {
        let mut command = quorate(&["recover", "--from", addr]);
        let mut child = command.stdin(Stdio::piped()).spawn().expect("runs");
        child.stdin.take().expect("piped").write_all(typed.as_bytes()).expect("it reads");
        let (code, _, stderr) = ended(child.wait_with_output().expect("it ends"));
        assert_eq!(code, Some(1), "{stderr}");
        let outcome = "nothing was changed: the recovery was not confirmed";
        for part in ["index 0", "lost", "Type recover", outcome] {
            assert!(stderr.contains(part), "{part:?} is not in:\n{stderr}");
        }
    }
    let after = nodes.db(0).cluster_status().expect("a node");
    assert_eq!((after.epoch, after.cluster_id), (before.epoch, before.cluster_id));
}

#[test]
fn an_unreachable_node_is_an_error_with_advice() {
    let addr = &free_addresses(1)[0];
    let commands: [&[&str]; 4] = [
        &["status", "--node", addr],
        &["member", "--node", addr, "list"],
        &["member", "--node", addr, "remove", "1"],
        &["recover", "--from", addr, "--yes"],
    ];
    for arguments in commands {
        let (code, stdout, stderr) = run(arguments);
        assert_eq!((code, stdout.as_str()), (Some(1), ""), "{arguments:?}");
        assert!(stderr.starts_with("error: ") && stderr.contains("check"), "{stderr}");
        let (code, failure) = json(arguments);
        assert_eq!((code, &failure["may_still_happen"]), (Some(1), &false.into()));
    }
    // The command gives up on a listener that never answers.
    let silent = TcpListener::bind(addr).expect("still free");
    let (code, _, stderr) = run(&["status", "--node", addr, "--timeout", "1"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("no answer") && stderr.contains("1000 ms"), "{stderr}");
    drop(silent);
}

#[test]
fn wrong_arguments_are_refused_with_status_2() {
    let wrong: [&[&str]; 8] = [
        &["status"],
        &["status", "--node", "a:1", "--timeout", "0"],
        &["member", "list"],
        &["member", "--node", "a:1"],
        &["member", "--node", "a:1", "rank", "1"],
        &["member", "--node", "a:1", "remove", "-1"],
        &["member", "--node", "a:1", "add", "a:2", "--rank", "4294967296"],
        &["recover"],
    ];
    for arguments in wrong {
        let (code, stdout, stderr) = run(arguments);
        assert_eq!((code, stdout.as_str()), (Some(2), ""), "{arguments:?}");
        assert!(stderr.contains("--help"), "{arguments:?}: {stderr}");
    }
}

#[test]
fn nodes_are_added_changed_and_removed_and_leadership_is_moved() {
    let mut nodes = start(3);
    let asked = nodes.addresses[0].clone();
    let change = |arguments: &[&str]| {
        let (code, done) = json(&[&["member", "--node", &asked], arguments].concat());
        assert_eq!(code, Some(0), "{arguments:?}: {done}");
        done
    };
    let new = free_addresses(1).remove(0);
    let done = change(&["add", &new, "--rank", "1"]);
    assert_eq!((&done["done"], &done["node"]), (&"added".into(), &3.into()));
    nodes.addresses.push(new);
    nodes.nodes.push(Some(open(params(&nodes.addresses, &[1; 4], 3)).expect("it opens")));
    insert(nodes.db(3));
    change(&["reset-clock"]);
    change(&["transfer", "3"]);
    eventually("it leads", || {
        let status = nodes.db(0).cluster_status().expect("a node");
        status.leader.is_some_and(|leader| leader.0 == 3)
    });
    change(&["rank", "1", "0"]);
    change(&["remove", "2"]);
    eventually("ranks are as asked", || {
        let status = nodes.db(0).cluster_status().expect("a node");
        let ranks = status.members.iter().map(|member| (member.info.node_id.0, member.rank));
        ranks.collect::<Vec<_>>() == [(0, 1), (1, 0), (3, 1)]
    });
    let (code, failure) = json(&["member", "--node", &asked, "rank", "2", "5"]);
    assert_eq!((code, &failure["may_still_happen"]), (Some(1), &false.into()), "{failure}");
    let Node { listener, .. } = nodes.nodes[2].take().expect("it was there");
    assert!(listener.join().is_err(), "the removed node ends");
    insert(nodes.db(0));
    let (code, failure) = json(&["recover", "--from", &asked, "--yes"]);
    assert_eq!((code, &failure["may_still_happen"]), (Some(1), &false.into()), "{failure}");
}

/// No node dials a removed one, and the node with the lowest id dials no link. It has to inquire.
#[test]
fn a_node_that_was_removed_while_it_was_away_finds_out() {
    let (folder, addresses) = (tempfile::tempdir().expect("a folder"), free_addresses(3));
    let open_first = || {
        let params = params(&addresses, &[1, 1, 1], 0).with_connect(60_000, 50);
        let options = Options::from(params).durable(quorate::Durability::sync(folder.path()));
        Node::open("test", DDL, options)
    };
    let open = |id| if id == 0 { open_first() } else { open(params(&addresses, &[1, 1, 1], id)) };
    let mut nodes = side_by_side(0..3, |id| open(id).expect("it opens"));
    insert(&nodes[0].db);
    nodes.remove(0).kill();
    let ask = |node: usize| run(&["status", "--node", &addresses[node]]).1;
    eventually("it is removed", || {
        run(&["member", "--node", &addresses[1], "remove", "0"]);
        [1, 2].into_iter().all(|node| !ask(node).contains(&addresses[0]))
    });
    let refusal = open_first().map(drop).expect_err("it is no member").to_string();
    assert!(refusal.contains("removed"), "{refusal}");
}

/// The others dial node 0 through a relay. Without that it has no link, but can still ask them.
#[test]
fn recover_is_refused_beside_a_node_with_a_quorum_unless_it_is_forced() {
    let addresses = free_addresses(3);
    let relay = Relay::to(&addresses[0]);
    let mut through_relay = addresses.clone();
    through_relay[0] = relay.addr();
    let list = |id| if id == 0 { &addresses } else { &through_relay };
    let nodes = side_by_side(0..3, |id| open(params(list(id), &[1; 3], id)).expect("it opens"));
    relay.cut();
    let has_quorum = |id: usize| nodes[id].db.cluster_status().is_some_and(|it| it.quorum);
    eventually("node 0 is cut off", || !has_quorum(0) && has_quorum(1));
    let refused = nodes[0].db.cluster().expect("a node").recover().expect_err("it asks too");
    assert!(refused.to_string().contains("is running and has a quorum"), "{refused}");
    let recover = ["recover", "--from", &addresses[0], "--yes"];
    let (code, _, errors) = run(&recover);
    assert!(code == Some(1) && errors.contains("has a quorum"), "{errors}");
    assert!(errors.contains("commits after log index") && errors.contains("--force"), "{errors}");
    let (code, told, _) = run(&[&recover[..], &["--force"]].concat());
    assert!(code == Some(0) && told.contains("It was forced, although node"), "{told}");
}
