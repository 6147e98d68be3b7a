//! Two nodes and an arbiter. The simulator tries the orders of events; these tests show what a
//! program and an operator see.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quorate_cluster::arbiter::{self, ArbiterParams};
use quorate_cluster::replica::Input;
use quorate_cluster::{
    AdminAnswer, AdminError, AdminRequest, Arbiter, ClusterParams, ClusterStatus, Database, NodeId,
    ParamsError, ProblemKind, TieBreaker,
};
use quorate_engine::released_texts::DISK_IS_FULL;

use crate::support::mini::{Machine, Mini, forced, ranks};
use crate::support::{
    Cluster, Node, Relay, add, amount, eventually, free_addresses, open, open_all, params, try_add,
};

/// A register in memory, which a test can switch off, read and overwrite.
#[derive(Clone, Default)]
struct Register(Arc<(Mutex<Vec<u8>>, AtomicBool)>);

/// A node that may only read the register.
struct ReadOnly(Register);

impl TieBreaker for ReadOnly {
    fn read(&self) -> io::Result<Vec<u8>> {
        self.0.read()
    }

    fn compare_and_swap(&self, _: &[u8], _: &[u8]) -> io::Result<bool> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

impl Register {
    fn set_down(&self, is_down: bool) {
        self.0.1.store(is_down, Ordering::SeqCst);
    }

    fn replace(&self, content: &[u8]) -> Vec<u8> {
        std::mem::replace(&mut self.0.0.lock().unwrap(), content.to_vec())
    }

    fn arbiter(&self) -> Arbiter {
        Arbiter::tie_breaker(self.clone())
    }

    fn check(&self) -> io::Result<()> {
        if self.0.1.load(Ordering::SeqCst) { Err(io::Error::other("unplugged")) } else { Ok(()) }
    }
}

impl TieBreaker for Register {
    fn read(&self) -> io::Result<Vec<u8>> {
        self.check().map(|()| self.0.0.lock().unwrap().clone())
    }

    fn compare_and_swap(&self, expected: &[u8], new: &[u8]) -> io::Result<bool> {
        self.check()?;
        let mut content = self.0.0.lock().unwrap();
        let is_expected = *content == expected;
        if is_expected {
            *content = new.to_vec();
        }
        Ok(is_expected)
    }
}

/// Only a broken link makes a node claim, not a pause of a busy machine.
fn patient(params: ClusterParams) -> ClusterParams {
    params.with_election(3_000, 50)
}

fn start(arbiter: Arbiter) -> Cluster {
    let cluster =
        Cluster::start_by(&[1, 1], move |it| open(patient(it).with_arbiter(arbiter.clone())));
    await_cover(cluster.live());
    cluster
}

/// A pair whose link goes through the relay.
fn start_apart(register: &Register) -> (Vec<Node>, Relay) {
    let addresses = free_addresses(2);
    let relay = Relay::to(&addresses[0]);
    let lists = [addresses.clone(), vec![relay.addr(), addresses[1].clone()]];
    let of = |id| patient(params(&lists[id as usize], &[1, 1], id));
    let nodes = open_all(0..2, |id| of(id).with_arbiter(register.arbiter()));
    await_cover(nodes.iter());
    (nodes, relay)
}

fn status(db: &Database) -> ClusterStatus {
    db.cluster_status().unwrap()
}

#[track_caller]
fn await_cover<'a>(nodes: impl Iterator<Item = &'a Node>) {
    for node in nodes {
        eventually("either may fail", || status(&node.db).can_lose() == Some(1));
    }
}

#[track_caller]
fn await_problem(db: &Database, kind: ProblemKind, words: &str) {
    let has = || status(db).problems().iter().any(|it| it.kind == kind && it.text.contains(words));
    eventually(words, has);
}

fn count(db: &Database) {
    add(&mut db.connect().unwrap(), "n", 1).unwrap();
}

/// The nodes of a pair whose link is cut: the one that goes on, and the other.
fn winner_and_loser(nodes: &[Node]) -> (&Node, &Node) {
    let alone = |node: &Node| status(&node.db).arbiter().unwrap().alone;
    eventually("both know", || alone(&nodes[0]).is_some() && alone(&nodes[0]) == alone(&nodes[1]));
    let winner = alone(&nodes[0]).unwrap().0 as usize;
    (&nodes[winner], &nodes[1 - winner])
}

#[test]
fn either_node_may_die_and_returns_as_a_voter() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_addresses(1).remove(0));
    let _server = arbiter::Arbiter::start(&ArbiterParams::new(&address, folder.path())).unwrap();
    let mut cluster = start(address.as_str().into());
    for (round, dead) in (1..).zip([0, 1, 1, 0]) {
        count(cluster.db(dead));
        cluster.kill(dead);
        let survivor = cluster.db(1 - dead);
        count(survivor); // it waits for the claim, and does not fail
        assert_eq!(amount(survivor, "n"), Some(2 * round));
        await_problem(survivor, ProblemKind::Alone, "cannot survive another failure");
        let seen = status(survivor);
        let arbiter = seen.arbiter().unwrap();
        assert_eq!((arbiter.alone, seen.can_lose()), (Some(NodeId(1 - dead)), Some(0)));
        assert!(arbiter.alone_since_unix_ms.is_some() && arbiter.address == Some(address.clone()));
        cluster.open_all(&[dead]);
        await_cover(cluster.live());
    }
    cluster.settle();
    eventually("all is well", || status(cluster.db(0)).problems().is_empty());
    cluster.stop();
}

#[test]
fn after_a_cut_one_node_goes_on_and_the_other_cannot_be_recovered_beside_it() {
    let (nodes, relay) = start_apart(&Register::default());
    relay.cut();
    let (winner, loser) = winner_and_loser(&nodes);
    count(&winner.db);
    let refused = try_add(&loser.db, "lost", 1).unwrap_err().to_string();
    assert!(refused.contains(&format!("node {} continued by itself", winner.id)), "{refused}");
    await_problem(&loser.db, ProblemKind::NoQuorum, "continued by itself");
    let refused = loser.db.cluster().unwrap().recover().unwrap_err().to_string();
    assert!(refused.contains("is running"), "{refused}");
    relay.heal();
    await_cover(nodes.iter());
    assert_eq!((amount(&loser.db, "n"), amount(&winner.db, "lost")), (Some(1), None));
}

#[test]
fn without_its_arbiter_a_pair_commits_and_warns_and_a_survivor_waits_for_it() {
    let register = Register::default();
    let mut cluster = start(register.arbiter());
    register.set_down(true);
    await_problem(cluster.db(0), ProblemKind::Arbiter, "unplugged");
    assert_eq!(status(cluster.db(0)).can_lose(), Some(0));
    count(cluster.db(1));
    cluster.kill(1);
    await_problem(cluster.db(0), ProblemKind::NoQuorum, "the arbiter is unavailable");
    let refused = cluster.db(0).cluster().unwrap().recover().unwrap_err();
    assert!(matches!(refused, AdminError::Invalid { .. }), "{refused}");
    register.set_down(false);
    eventually("it goes on", || try_add(cluster.db(0), "later", 1).is_ok());
    assert_eq!(amount(cluster.db(0), "n"), Some(1));
}

#[test]
fn a_forced_recovery_needs_no_arbiter() {
    let register = Register::default();
    let mut cluster = start(register.arbiter());
    register.set_down(true);
    cluster.kill(1);
    await_problem(cluster.db(0), ProblemKind::NoQuorum, "the arbiter is unavailable");
    let answer = cluster.db(0).cluster().unwrap().request(forced(AdminRequest::Recover));
    assert!(matches!(answer, AdminAnswer::Recovered(_)), "{answer:?}");
    eventually("it goes on", || try_add(cluster.db(0), "later", 1).is_ok());
}

#[test]
fn a_register_that_was_emptied_or_restored_makes_no_second_winner() {
    for is_restored in [false, true] {
        let register = Register::default();
        let (nodes, relay) = start_apart(&register);
        let copy = if is_restored { register.read().unwrap() } else { Vec::new() };
        relay.cut();
        let (winner, loser) = winner_and_loser(&nodes);
        count(&winner.db);
        register.replace(&copy);
        await_problem(&loser.db, ProblemKind::NoQuorum, "has lost its record");
        try_add(&loser.db, "lost", 1).unwrap_err();
        count(&winner.db);
        relay.heal();
        await_cover(nodes.iter());
        assert_eq!(amount(&loser.db, "n"), Some(2));
    }
}

#[test]
fn a_running_pair_gains_changes_and_drops_its_arbiter_without_the_old_one() {
    let mut cluster = Cluster::start_with(&[1, 1], patient);
    let set = |cluster: &Cluster, arbiter: Option<Arbiter>| {
        for node in cluster.live() {
            node.db.cluster().unwrap().set_arbiter(arbiter.clone()).unwrap();
            count(&node.db);
        }
    };
    let (first, second) = (Register::default(), Register::default());
    set(&cluster, Some(first.arbiter()));
    await_cover(cluster.live());
    first.set_down(true);
    set(&cluster, None);
    eventually("none", || cluster.live().all(|node| status(&node.db).arbiter().is_none()));
    first.set_down(false);
    set(&cluster, Some(first.arbiter()));
    await_cover(cluster.live());
    first.set_down(true);
    set(&cluster, Some(second.arbiter()));
    let is_ready = |node: &Node| status(&node.db).arbiter().is_some_and(|it| it.is_ready);
    eventually("both have changed", || cluster.live().all(is_ready));
    cluster.kill(0);
    count(cluster.db(1));
    assert_eq!(amount(cluster.db(1), "n"), Some(9));
}

#[test]
fn a_pair_with_an_arbiter_detaches_a_node_and_grows_to_three() {
    let register = Register::default();
    let mut cluster = start(register.arbiter());
    register.set_down(true);
    let leaver = cluster.nodes[1].take().unwrap();
    leaver.db.connect().unwrap().detach().unwrap();
    leaver.end().unwrap();
    count(cluster.db(0));
    register.set_down(false);
    cluster.open_all(&[1]);
    await_cover(cluster.live());
    cluster.addresses.extend(free_addresses(1));
    cluster.db(0).cluster().unwrap().add_node(&cluster.addresses[2], 1).unwrap();
    cluster.ranks.push(1);
    cluster.nodes.push(None);
    cluster.open_all(&[2]);
    let is_unused = |node: &Node| !status(&node.db).arbiter().unwrap().is_ready;
    eventually("three vote by majority", || cluster.live().all(is_unused));
    await_cover(cluster.live());
}

#[test]
fn an_address_that_cannot_be_an_arbiters_is_refused() {
    let addresses = free_addresses(2);
    for (addr, why) in
        [("nowhere", "port"), (&addresses[1], "a node has"), ("192.0.2.1:7100", "beyond loopback")]
    {
        let error = params(&addresses, &[1, 1], 0).with_arbiter(addr).validate().unwrap_err();
        assert!(matches!(error, ParamsError::Arbiter { .. }), "{error}");
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[test]
fn a_register_with_other_data_is_left_alone() {
    let register = Register::default();
    register.replace(b"payroll");
    let arbiter = register.arbiter();
    let cluster = Cluster::start_by(&[1, 1], move |it| open(it.with_arbiter(arbiter.clone())));
    await_problem(cluster.db(0), ProblemKind::Arbiter, "holds other data");
    assert_eq!(register.replace(b""), b"payroll");
    await_cover(cluster.live());
}

#[test]
fn a_node_that_cannot_write_the_register_says_so_before_its_peer_fails() {
    let register = Register::default();
    let cluster = start(register.arbiter());
    let read_only = Arbiter::tie_breaker(ReadOnly(register));
    cluster.db(1).cluster().unwrap().set_arbiter(Some(read_only)).unwrap();
    await_problem(cluster.db(0), ProblemKind::Arbiter, "permission denied");
    assert_eq!(status(cluster.db(0)).can_lose(), Some(0));
}

pub(crate) fn is_covered(mini: &Mini) -> bool {
    mini.nodes.iter().all(|it| it.replica.status().arbiter.is_some_and(|it| it.is_ready))
}

pub(crate) fn mini_pair() -> Mini {
    let mut mini = Mini::open(&[1, 1], &[Machine::default(), Machine::default()], true);
    mini.nodes.iter_mut().for_each(|node| node.replica.set_arbiter(true));
    mini.link_all();
    mini.run_until("the pair registers", is_covered);
    mini
}

#[test]
fn recover_goes_through_while_the_link_to_a_frozen_winner_looks_alive() {
    let mut mini = mini_pair();
    mini.hold(|_, _, _| true);
    mini.run(1_000);
    let loser = 1 - mini.leader().unwrap();
    assert!(!mini.nodes[loser].replica.status().quorum);
    let token = mini.operate(loser, AdminRequest::Recover);
    mini.nodes[1 - loser].replica.set_arbiter(false); // so it does not object
    mini.run(5_000);
    let answer = &mini.nodes[loser].answers[&token];
    assert!(matches!(answer, AdminAnswer::Recovered(_)), "{answer:?}");
}

#[test]
fn a_node_whose_disk_is_full_or_hangs_is_left_behind_until_it_stores_again() {
    let on_reserve = format!(
        "{DISK_IS_FULL}, and its reserve is only for deletes, queue consumers and operators"
    );
    for (trouble, is_leader) in [(Some(on_reserve), true), (None, true), (None, false)] {
        let mut mini = mini_pair();
        let ill = mini.leader().unwrap() ^ usize::from(!is_leader);
        mini.nodes[ill].stalled = true;
        mini.step(ill, Input::DiskTrouble(trouble));
        mini.run(100);
        mini.commit(1 - ill, "without the other");
        mini.run(3_000);
        assert_eq!(ranks(&mini, 1 - ill)[ill], (ill as u32, 0));
        mini.nodes[ill].stalled = false;
        assert!(mini.store(ill));
        mini.run_until("both vote again", is_covered);
    }
}

#[test]
fn a_node_whose_disk_hangs_as_it_gets_the_lead_does_not_win() {
    let mut mini = mini_pair();
    let sound = mini.leader().unwrap();
    let ill = 1 - sound;
    mini.nodes[ill].stalled = true;
    mini.operate(sound, AdminRequest::TransferLeadership { to: NodeId(ill as u32) });
    mini.run(3_000);
    mini.commit(sound, "without the other");
}

mod slow {
    use quorate_cluster::{AdminClient, Durability, OpenError, Options};

    use super::*;
    use crate::support::PATIENCE;

    #[test]
    fn a_winner_that_was_overruled_by_recover_commits_nothing_after_its_restart() {
        let (register, folders) = (Register::default(), tempfile::tempdir().unwrap());
        let addresses = free_addresses(2);
        let options = |id: u32, connect_ms| {
            let params = patient(params(&addresses, &[1, 1], id)).with_connect(connect_ms, 50);
            let durability = Durability::sync(folders.path().join(id.to_string()));
            Options::from(params.with_arbiter(register.arbiter())).durable(durability)
        };
        let mut nodes = open_all(0..2, |id| options(id, 20_000));
        await_cover(nodes.iter());
        count(&nodes[1].db);
        nodes.remove(1).kill();
        count(&nodes[0].db);
        nodes.remove(0).kill();

        let winner = open(options(0, 20_000)).expect("the arbiter confirms it");
        assert_eq!(amount(&winner.db, "n"), Some(2));
        winner.kill();
        let refusal = |id, connect_ms| match open(options(id, connect_ms)).map(drop) {
            Err(error @ OpenError::Timeout { .. }) => error.to_string(),
            other => panic!("{other:?}"),
        };
        assert!(refusal(1, 2_000).contains("node 0 continued by itself"));

        let survivor = std::thread::scope(|scope| {
            let opening = scope.spawn(|| open(options(1, 60_000)));
            let recover = || {
                let mut operator = AdminClient::connect(&addresses[1], PATIENCE).ok()?;
                operator.request(&AdminRequest::Recover).ok()
            };
            eventually("it recovers", || matches!(recover(), Some(AdminAnswer::Recovered(_))));
            opening.join().unwrap().unwrap()
        });
        assert_eq!(amount(&survivor.db, "n"), Some(1));
        survivor.kill();
        assert!(refusal(0, 2_000).contains("`recover` has run on the other node"));
    }

    #[test]
    fn a_winner_restarts_with_its_peer_while_the_arbiter_is_down() {
        let (register, folders) = (Register::default(), tempfile::tempdir().unwrap());
        let addresses = free_addresses(2);
        let options = |id: u32| {
            let params = patient(params(&addresses, &[1, 1], id)).with_connect(20_000, 50);
            Options::from(params.with_arbiter(register.arbiter()))
                .durable(Durability::sync(folders.path().join(id.to_string())))
        };
        let mut nodes = open_all(0..2, options);
        await_cover(nodes.iter());
        nodes.remove(1).kill();
        count(&nodes[0].db);
        nodes.remove(0).kill();
        register.set_down(true);
        let nodes = open_all(0..2, options);
        count(&nodes[1].db);
        assert_eq!(amount(&nodes[1].db, "n"), Some(2));
    }

    #[test]
    fn an_old_copy_of_a_winner_does_not_commit_beside_the_present_winner() {
        let (register, folders) = (Register::default(), tempfile::tempdir().unwrap());
        let (addresses, folder) = (free_addresses(2), |name: &str| folders.path().join(name));
        let options = |id: u32, name: &str, connect_ms| {
            let params = patient(params(&addresses, &[1, 1], id)).with_connect(connect_ms, 50);
            Options::from(params.with_arbiter(register.arbiter()))
                .durable(Durability::sync(folder(name)))
        };
        let both = || open_all(0..2, |id| options(id, &id.to_string(), 20_000));
        let mut nodes = both();
        await_cover(nodes.iter());
        nodes.remove(1).kill();
        count(&nodes[0].db);
        eventually("the winner forgets its peer", || !status(&nodes[0].db).members[1].joined);
        nodes.remove(0).kill();
        let mut copy = std::process::Command::new("cp");
        assert!(copy.arg("-r").arg(folder("0")).arg(folder("old")).status().unwrap().success());

        let mut nodes = both();
        await_cover(nodes.iter());
        nodes.remove(0).kill();
        count(&nodes[0].db);
        nodes.remove(0).kill();
        let refusal = open(options(0, "old", 4_000)).map(drop).unwrap_err().to_string();
        assert!(refusal.contains("has newer commits than this node"), "{refusal}");

        // Its peer knows only a later incarnation now, and the arbiter cannot object.
        let mut nodes = open_all(0..2, |id| options(id, ["new", "1"][id as usize], 20_000));
        await_cover(nodes.iter());
        register.set_down(true);
        nodes.remove(0).kill();
        // As after the rollback of a whole disk, no file tells the node that it is a copy.
        std::fs::remove_file(folder("old/log/seen")).unwrap();
        let refusal = open(options(0, "old", 8_000)).map(drop).unwrap_err().to_string();
        assert!(refusal.contains("the other node may have newer commits"), "{refusal}");
    }
}
