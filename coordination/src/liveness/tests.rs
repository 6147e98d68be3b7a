//! Three ledgers on one tree, whose time, links, pauses and elections the test makes itself.

use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate::forks::locks::Mutex;
use quorate::{Database, DatabaseParams, Isolation};

use super::report::{ENTRIES_MAX, Report};
use super::*;
use crate::heartbeat::NodeState;
use crate::leader::{Leader, expiry, writes};
use crate::tree::{Caller, Indexes, Rules, tree_dictionary};
use crate::wire::connect::Connect;
use crate::wire::request::Request;

const BEAT_MS: u64 = 250;
const TIMEOUT_MS: u64 = 6_000;
const SESSION: i64 = 7;

struct Trio {
    database: Database,
    indexes: Indexes,
    rules: Rules,
    ledgers: [Mutex<Ledger>; 3],
    posts: [BTreeMap<u32, Vec<u8>>; 3],
    now_ms: u64,
    leader: usize,
    term: u64,
    is_paused: [bool; 3],
    /// Pairs of nodes between which posts are lost.
    cuts: Vec<[usize; 2]>,
    is_killed: [bool; 3],
    /// The node that hears the session at every heartbeat.
    host: Option<usize>,
    signs: [Vec<((i64, Sign), u64)>; 3],
    calls: usize,
}

impl Trio {
    /// Node 0 leads, and the session has been heard at `host` for a while.
    fn new(host: usize) -> Self {
        let database = Database::open("t", tree_dictionary(), DatabaseParams::default()).unwrap();
        let (indexes, options) = (Indexes::of(&database).unwrap(), TreeOptions::default());
        let node = NodeState::new(database.clone(), indexes, options.clone()).unwrap();
        let ledger =
            |run| node.read(&mut node.connect().unwrap(), |tree| Ledger::new(&options, run, &tree));
        let mut trio = Self {
            ledgers: [1, 2, 3].map(|run| ledger(run).unwrap().into()),
            rules: node.rules(),
            database,
            indexes,
            posts: Default::default(),
            now_ms: 0,
            leader: 0,
            term: 1,
            is_paused: [false; 3],
            cuts: Vec::new(),
            is_killed: [false; 3],
            host: Some(host),
            signs: Default::default(),
            calls: 0,
        };
        let mut args = Vec::new();
        let timeout_ms = TIMEOUT_MS as i32;
        writes::put_connect(
            &mut args,
            &Connect { session: SESSION, timeout_ms, ..Connect::default() },
            true,
        );
        trio.call(|leader| writes::run(leader, &args));
        trio.wait(2 * TIMEOUT_MS);
        trio
    }

    fn with_tree<R>(&self, body: impl Fn(Tree<'_>) -> Result<R, Error>) -> R {
        let run = |tx: &quorate::Transaction<'_>| Ok(body(Tree::new(tx, &self.indexes))?);
        self.database.transact(Isolation::Serializable, run).unwrap()
    }

    fn call(&mut self, procedure: impl Fn(Leader<'_>) -> Result<Vec<u8>, Error>) {
        self.calls += 1;
        let (ledger, rules) = (&self.ledgers[self.leader], self.rules);
        ledger.lock().begin_call((0, self.term), self.now_ms);
        self.with_tree(|tree| procedure(Leader { tree, rules, time_ms: 0, ledger }));
    }

    /// The leader answers a request of the session, and no node reports it.
    fn sync(&mut self) {
        let (mut args, mut sync) = (Vec::new(), Vec::new());
        Request::Sync { path: "/" }.encode(&mut sync);
        let caller = Caller { session: SESSION, ids: &[] };
        writes::put_requests(&mut args, caller, 0, [&sync[..]].into_iter());
        self.call(|leader| writes::run(leader, &args));
    }

    fn is_alive(&self) -> bool {
        self.with_tree(|tree| tree.session(SESSION)).is_some()
    }

    fn runs(&self, node: usize) -> bool {
        !self.is_paused[node] && !self.is_killed[node]
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&[from, to]) && !self.cuts.contains(&[to, from])
    }

    fn elect(&mut self, node: usize) {
        (self.leader, self.term) = (node, self.term + 1);
    }

    fn beat(&mut self, node: usize) {
        let member = |other: usize| Member {
            node: other as u32,
            rank: 1,
            is_connected: !self.is_killed[other],
            is_well: self.runs(other) && self.reaches(node, other),
        };
        let leader = self.reaches(node, self.leader).then_some(self.leader as u32);
        let view = View { own: node as u32, leader, members: [0, 1, 2].map(member).into() };
        self.signs[node]
            .extend((self.host == Some(node)).then_some(((SESSION, Sign::Client), self.now_ms)));
        let (posts, signs) = (std::mem::take(&mut self.posts[node]), self.signs[node].drain(..));
        let reports = self.ledgers[node].lock().exchange(self.now_ms, view, posts, signs);
        for (to, report) in reports {
            if self.reaches(node, to as usize) {
                self.posts[to as usize].insert(node as u32, report);
            }
        }
        self.with_tree(|tree| self.ledgers[node].lock().look(&tree));
        if node == self.leader {
            self.ledgers[node].lock().lead((0, self.term));
            if !self.ledgers[node].lock().overdue().is_empty() {
                self.call(|leader| expiry::run(leader, &expiry::arguments(BEAT_MS, &[], &[], 0)));
            }
        }
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / BEAT_MS {
            self.now_ms += BEAT_MS;
            for node in 0..3 {
                if self.runs(node) {
                    self.beat(node);
                }
            }
        }
    }

    /// The leader stands still for so long, and the next node takes over.
    fn hiccup(&mut self, ms: u64) {
        let former = self.leader;
        self.is_paused[former] = true;
        self.wait(BEAT_MS);
        self.elect((former + 1) % 3);
        self.wait(ms - BEAT_MS);
        self.is_paused[former] = false;
    }

    fn client_dies(&mut self) {
        let host = self.host.take().unwrap();
        self.signs[host].push(((SESSION, Sign::Left), self.now_ms));
        self.wait(BEAT_MS);
    }

    /// How long the session lasts from now on.
    fn time_left(&mut self) -> u64 {
        let began_ms = self.now_ms;
        while self.is_alive() {
            assert!(self.now_ms < began_ms + 10 * TIMEOUT_MS, "the session does not end");
            self.wait(BEAT_MS);
        }
        self.now_ms - began_ms
    }
}

#[track_caller]
fn expect_timely(ms: u64) {
    assert!((TIMEOUT_MS..=TIMEOUT_MS * 3 / 2).contains(&ms), "the session ended after {ms} ms");
}

#[test]
fn an_idle_session_lives_without_a_call() {
    let mut trio = Trio::new(1);
    trio.wait(10 * TIMEOUT_MS);
    assert!(trio.is_alive() && trio.calls == 1);
    let (since_ms, patience) = trio.ledgers[1].lock().doubt();
    assert!(since_ms.is_none_or(|at_ms| trio.now_ms - at_ms <= 2 * BEAT_MS), "{since_ms:?}");
    assert_eq!(patience, Patience::Follower);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn hiccups_of_leaders_end_a_dead_session_in_time_and_no_living_one(
        host in 0..3_usize,
        hiccups in prop::collection::vec((2..12_u64, 2..12_u64), 12),
    ) {
        let mut trio = Trio::new(host);
        for (stalled, well) in &hiccups {
            trio.hiccup(stalled * BEAT_MS);
            trio.wait(well * BEAT_MS);
        }
        prop_assert!(trio.is_alive());
        let died_ms = trio.now_ms;
        trio.client_dies();
        for (stalled, well) in hiccups {
            for step in 0..stalled + well {
                if step == 0 {
                    trio.is_paused[trio.leader] = true;
                } else if step == 1 {
                    trio.elect((trio.leader + 1) % 3);
                } else if step == stalled {
                    trio.is_paused = [false; 3];
                }
                trio.wait(BEAT_MS);
                let silence_ms = trio.now_ms - died_ms;
                let may_live = silence_ms < TIMEOUT_MS * 3 / 2;
                let may_end = silence_ms >= TIMEOUT_MS;
                prop_assert!(if trio.is_alive() { may_live } else { may_end }, "{}", silence_ms);
            }
        }
    }

    #[test]
    fn no_report_breaks_a_ledger(
        bytes in prop::collection::vec(prop_oneof![9 => Just(0), 1 => any::<u8>()], 0..200),
    ) {
        let mut trio = Trio::new(1);
        trio.posts[0].insert(1, bytes);
        trio.wait(4 * BEAT_MS);
    }
}

#[test]
fn a_sign_of_life_just_before_a_pause_is_not_dated_after_it() {
    let mut trio = Trio::new(0);
    let died_ms = trio.now_ms;
    trio.host = None;
    trio.signs[0].extend([Sign::Client, Sign::Left].map(|sign| ((SESSION, sign), died_ms)));
    trio.hiccup(TIMEOUT_MS * 2 / 3);
    expect_timely(trio.now_ms - died_ms + trio.time_left());
}

#[test]
fn a_session_that_dies_with_its_server_ends_in_time() {
    for host in [0, 1] {
        let mut trio = Trio::new(host);
        trio.is_killed[host] = true;
        trio.elect(2);
        expect_timely(trio.time_left());
    }
}

#[test]
fn a_stall_of_the_majority_ends_no_session() {
    for host in 0..3 {
        let mut trio = Trio::new(host);
        trio.is_paused = [false, true, true];
        trio.wait(10 * TIMEOUT_MS);
        trio.is_paused = [false; 3];
        trio.wait(2 * TIMEOUT_MS);
        assert!(trio.is_alive());
    }
}

#[test]
fn a_leader_whose_heartbeat_hangs_beside_running_calls_ends_no_session() {
    let mut trio = Trio::new(1);
    trio.is_paused[0] = true;
    for _ in 0..2 * TIMEOUT_MS / BEAT_MS {
        trio.wait(BEAT_MS);
        trio.call(|leader| writes::run(leader, &[]));
    }
    trio.is_paused[0] = false;
    trio.wait(TIMEOUT_MS);
    assert!(trio.is_alive());
}

#[test]
fn signs_of_life_go_around_a_broken_link_to_the_leader() {
    let mut trio = Trio::new(1);
    trio.cuts.push([0, 1]);
    trio.wait(4 * TIMEOUT_MS);
    assert!(trio.is_alive());
}

#[test]
fn a_node_that_leads_right_after_its_pause_ends_no_living_session() {
    let mut trio = Trio::new(0);
    trio.is_paused[2] = true;
    trio.wait(4 * TIMEOUT_MS);
    (trio.is_paused[2], trio.is_killed[0]) = (false, true);
    trio.elect(2);
    expect_timely(trio.time_left());
}

#[test]
fn a_server_that_is_cut_off_gives_up_its_clients_before_their_sessions_end() {
    for host in [0, 1] {
        let mut trio = Trio::new(host);
        trio.cuts = vec![[host, 1 - host], [host, 2]];
        trio.elect(2);
        let cut_ms = trio.now_ms;
        let ended_ms = cut_ms + trio.time_left();
        let (since_ms, patience) = trio.ledgers[host].lock().doubt();
        let closed_ms = since_ms.unwrap() + patience.limit_ms(TIMEOUT_MS);
        assert!(closed_ms + TIMEOUT_MS / 6 <= ended_ms, "{closed_ms} and {ended_ms}");
        assert!(closed_ms <= cut_ms + TIMEOUT_MS, "the others may wait no longer");
    }
}

#[test]
fn a_request_that_only_a_lost_leader_knew_of_keeps_its_whole_timeout() {
    for (is_seen, requests) in [(true, 1), (false, 1), (true, 3), (true, 20)] {
        let mut trio = Trio::new(0);
        trio.client_dies();
        trio.wait(TIMEOUT_MS - 2 * BEAT_MS);
        trio.is_paused[1] = !is_seen;
        for _ in 0..requests {
            trio.wait(BEAT_MS);
            trio.sync();
        }
        (trio.is_killed[0], trio.is_paused[1]) = (true, false);
        trio.elect(1);
        expect_timely(trio.time_left());
    }
}

#[test]
fn a_promise_needs_all_nodes_and_binds_the_next_leader() {
    let mut trio = Trio::new(0);
    trio.client_dies();
    trio.wait(TIMEOUT_MS / 2);
    let asked_ms = trio.now_ms;
    assert!(trio.ledgers[0].lock().ask_promises(SESSION, asked_ms));
    trio.is_paused[2] = true;
    trio.wait(5 * BEAT_MS);
    assert_eq!(trio.ledgers[0].lock().is_promised(asked_ms), None);
    assert!(!trio.ledgers[0].lock().ask_promises(SESSION + 1, trio.now_ms));
    trio.is_paused[2] = false;
    trio.wait(4 * BEAT_MS);
    assert_eq!(trio.ledgers[0].lock().is_promised(asked_ms), Some(true));
    trio.is_killed[0] = true;
    trio.elect(2);
    expect_timely(trio.now_ms - asked_ms + trio.time_left());
}

#[test]
fn a_promise_that_one_node_never_gives_keeps_no_session_alive() {
    let mut trio = Trio::new(1);
    trio.client_dies();
    let asked_ms = trio.now_ms;
    assert!(trio.ledgers[1].lock().ask_promises(SESSION, asked_ms));
    trio.is_killed[2] = true;
    expect_timely(trio.time_left());
    assert_eq!(trio.ledgers[1].lock().is_promised(asked_ms), Some(false));
}

#[test]
fn beside_an_outsider_a_new_leader_gives_the_whole_timeout() {
    let mut trio = Trio::new(1);
    trio.client_dies();
    trio.wait(TIMEOUT_MS / 2);
    let member = |node| Member { node, rank: 1, is_connected: true, is_well: true };
    let view = View { own: 2, leader: Some(3), members: [0, 1, 2, 3].map(member).into() };
    let ledger = &mut *trio.ledgers[2].lock();
    ledger.exchange(trio.now_ms, view, [], []);
    assert!(ledger.has_outsider() && ledger.doubt().1 == Patience::Half);
    for waited_ms in (0..=TIMEOUT_MS + BEAT_MS).step_by(BEAT_MS as usize) {
        ledger.begin_call((0, 9), trio.now_ms + waited_ms);
        ledger.hear_by_call(&[]);
        assert_eq!(ledger.overdue().is_empty(), waited_ms <= TIMEOUT_MS);
    }
}

#[test]
fn a_crowd_is_reported_in_several_posts_and_the_time_comes_with_the_last() {
    let trio = Trio::new(0);
    let [first, second, _] = &mut trio.ledgers.each_ref().map(Mutex::lock);
    let member = |node| Member { node, rank: 1, is_connected: true, is_well: true };
    let view = |own| View { own, leader: Some(0), members: [0, 1].map(member).into() };
    first.clock_ms += 1_000_000;
    let crowd =
        (100..).take(ENTRIES_MAX + 10).map(|session| ((session, Sign::Client), trio.now_ms));
    let mut reports = first.exchange(trio.now_ms, view(0), [], crowd);
    for is_whole in [false, true] {
        let (_, bytes) = reports.remove(0);
        assert!(bytes.len() < 1_048_000);
        assert_eq!(Report::decode(&bytes).unwrap().is_whole, is_whole);
        let (_, echo) = second.exchange(trio.now_ms, view(1), [(0, bytes)], []).remove(0);
        assert_eq!(second.clock_ms == first.clock_ms, is_whole);
        reports = first.exchange(trio.now_ms, view(0), [(1, echo)], []);
    }
    assert_eq!(second.timers.len(), first.timers.len());
}
