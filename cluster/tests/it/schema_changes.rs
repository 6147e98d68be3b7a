//! Schema changes among commits, lost links and late messages: replicas in one thread, with a seed
//! controlling the network.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::mini::{Mini, ready, settings};
use quorate_cluster::replica::{Input, PeerMessage, ReplicaSettings};
use quorate_consensus::MessageBody;
use quorate_engine::{CommitError, CommitOptions, Submission, TransactionId};
use quorate_kit::Random;

/// The schema of each release of the program: each has a field and a class more than the last one,
/// somewhere, and every other has an index more.
fn release(number: u32) -> String {
    let fields: String = (0..number).rev().map(|n| format!("unsigned<2> f{n} = {n}; ")).collect();
    let classes: String =
        (0..number).map(|n| format!("class C{n} {{ date d; list; }}; ")).collect();
    let index = if number.is_multiple_of(2) { "" } else { "tree<name> in_order; " };
    format!(
        "declare database mini; {classes} \
         class Fact {{ {fields} string name; {index} unique hash<name> by_name; }};"
    )
}

/// A cluster under way.
struct World {
    mini: Mini,
    tweak: fn(&mut ReplicaSettings),
    random: Random,
    cut: BTreeSet<(usize, usize)>,
    newest: u32,
    boots: u128,
    /// Transactions that are prepared but not submitted yet, with their nodes.
    begun: Vec<(usize, String, Submission)>,
    submitted: Vec<(usize, String, TransactionId)>,
    /// The results that nodes received before they restarted.
    told: Vec<(String, bool)>,
    facts: usize,
}

impl World {
    fn new(seed: u64, tweak: fn(&mut ReplicaSettings)) -> Self {
        let mut random = Random::xorshift53(seed);
        let ranks = vec![1; if random.index(2) == 0 { 3 } else { 5 }];
        Self {
            mini: Mini::start_with(&ranks, tweak),
            tweak,
            random,
            cut: BTreeSet::new(),
            newest: 0,
            boots: 0,
            begun: Vec::new(),
            submitted: Vec::new(),
            told: Vec::new(),
            facts: 0,
        }
    }

    fn any(&mut self) -> usize {
        self.random.index(self.mini.nodes.len())
    }

    fn step(&mut self) {
        match self.random.index(24) {
            0..8 => self.begin(),
            8..15 => self.submit(),
            15..18 => {
                let ms = 1 << self.random.index(9);
                self.mini.run(ms);
            }
            18 => {
                let (from, to) = (self.any(), self.any());
                self.mini.hold(move |a, b, _| (a, b) == (from, to));
            }
            19 => self.mini.release(),
            20 => self.cut(),
            21 => self.mend(),
            _ => self.restart(),
        }
        if self.random.index(3) > 0 {
            self.mini.settle();
        }
    }

    fn begin(&mut self) {
        let node = self.any();
        if self.mini.nodes[node].replica.core().is_none() {
            return; // a program cannot write before `open` has returned
        }
        let name = format!("fact {}", self.facts);
        self.facts += 1;
        let submission = self.mini.prepare(node, &name);
        self.begun.push((node, name, submission));
    }

    fn submit(&mut self) {
        if self.begun.is_empty() {
            return;
        }
        let at = self.random.index(self.begun.len());
        let (node, name, submission) = self.begun.swap_remove(at);
        self.submitted.push((node, name, submission.id));
        self.mini.step(node, Input::Submit((&submission).into(), CommitOptions::default()));
    }

    fn cut(&mut self) {
        let (a, b) = (self.any(), self.any());
        if a > b && self.cut.insert((a, b)) {
            self.mini.cut(a, b);
        }
    }

    fn mend(&mut self) {
        for (a, b) in std::mem::take(&mut self.cut) {
            self.mini.link(a, b);
        }
    }

    /// A node begins anew, with a newer program or any older one; never more than one at a time.
    fn restart(&mut self) {
        let count = self.mini.nodes.len();
        if !self.cut.is_empty() || !(0..count).all(|node| ready(&self.mini, node)) {
            return;
        }
        self.mini.release();
        let id = self.any();
        self.note_told(Some(id));
        self.begun.retain(|(node, ..)| *node != id);
        self.boots += 1;
        let is_newer = self.random.index(3) > 0;
        self.newest += u32::from(is_newer);
        let older = self.random.index(self.newest as usize + 1) as u32;
        let number = if is_newer { self.newest } else { older };
        let mut settings = settings(id as u32, &vec![1; count]);
        settings.identity.incarnation.0 = 1_000_000 * self.boots + id as u128;
        (self.tweak)(&mut settings);
        self.mini.boot_with(settings, &release(number));
        (0..count).filter(|other| *other != id).for_each(|other| self.mini.link(id, other));
    }

    /// Records the results that the callers of one node, or of all nodes, received.
    fn note_told(&mut self, at: Option<usize>) {
        let is_asked = |node: usize| at.is_none_or(|at| at == node);
        for (node, name, id) in self.submitted.extract_if(.., |(node, ..)| is_asked(*node)) {
            match self.mini.nodes[node].completed.get(&id) {
                Some(Ok(_)) => self.told.push((name, true)),
                Some(Err(CommitError::InDoubt(_))) | None => {}
                Some(Err(error)) => {
                    let is_read = !matches!(error, CommitError::Rejected { .. });
                    assert!(is_read, "{error}: a write under an older schema may be retried");
                    self.told.push((name, false));
                }
            }
        }
    }

    /// Brings all nodes back, and checks that every result was true.
    fn end(mut self) -> BTreeMap<&'static str, u64> {
        self.mini.release();
        self.mend();
        let count = self.mini.nodes.len();
        self.mini.run_until("all are ready", |mini| (0..count).all(|node| ready(mini, node)));
        let last = self.mini.commit(0, "the last one");
        self.mini.run_until("all have all", |mini| {
            mini.nodes.iter().all(|node| node.database.visible_index() >= last)
        });
        self.mini.run(6_000); // waiting callers give up
        self.note_told(None);
        for (name, is_there) in &self.told {
            for node in &self.mini.nodes {
                assert_eq!(node.knows(name), *is_there, "{name} at {:?}", node.identity);
            }
        }
        let first = &self.mini.nodes[0].database;
        for node in &self.mini.nodes {
            node.database.check().unwrap();
            assert_eq!(node.database.dictionary(), first.dictionary());
            assert_eq!(node.database.visible_index(), first.visible_index());
            assert_eq!(node.database.state_hash(), first.state_hash());
            assert_eq!(node.finished, None);
        }
        let fields = first.dictionary().class_by_name("Fact").unwrap().fields.len();
        assert_eq!(fields, self.newest as usize + 1, "the newest program brought its own");
        let counters = self.mini.nodes.iter().map(|node| node.replica.counters());
        let count = |is_there| self.told.iter().filter(|told| told.1 == is_there).count() as u64;
        BTreeMap::from([
            ("dictionaries", counters.map(|counters| counters.dictionaries).sum()),
            ("committed", count(true)),
            ("refused", count(false)),
        ])
    }
}

fn run(seed: u64, tweak: fn(&mut ReplicaSettings)) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, tweak);
    (0..300).for_each(|_| world.step());
    world.end()
}

/// A schema change follows a commit whose node has not received the result. The node submits again,
/// in a form that the leader can no longer read.
#[test]
fn a_commit_that_is_submitted_again_after_a_schema_change_is_not_refused() {
    let mut mini = Mini::start_with(&[1; 5], |_| {});
    let leader = mini.leader().unwrap();
    let [late, newer] = [1, 2].map(|step| (leader + step) % 5);
    mini.hold(move |_, to, message| {
        let PeerMessage::Core(message) = message else { return false };
        let has_entries =
            matches!(&message.body, MessageBody::Append { entries, .. } if !entries.is_empty());
        to == late && has_entries
    });
    let submission = mini.prepare(late, "once");
    let id = submission.id;
    mini.step(late, Input::Submit((&submission).into(), CommitOptions::default()));
    mini.run_until("it is committed", |mini| mini.nodes[leader].knows("once"));
    let mut own = settings(newer as u32, &[1; 5]);
    own.identity.incarnation.0 = 77_000;
    mini.boot_with(own, &release(1));
    (0..5).filter(|other| *other != newer).for_each(|other| mini.link(newer, other));
    mini.run_until("the leader has the newer dictionary", |mini| {
        mini.nodes[leader].database.dictionary().class_by_name("C0").is_some()
    });
    assert!(!mini.nodes[late].completed.contains_key(&id));
    mini.cut(late, leader);
    mini.link(late, leader);
    mini.run(100);
    mini.release();
    mini.run_until("it is answered", |mini| mini.nodes[late].completed.contains_key(&id));
    let answer = &mini.nodes[late].completed[&id];
    assert!(answer.is_ok(), "{answer:?}");
}

/// A new epoch begins with a survivor that never saw the schema change that the returning nodes
/// have.
#[test]
fn a_new_epoch_with_an_older_schema_is_asked_for_the_newer() {
    use quorate_cluster::{AdminAnswer, AdminRequest};
    let mut mini = Mini::start_with(&[1; 5], |_| {});
    mini.commit(0, "one");
    mini.run(1000);
    (0..4).for_each(|other| mini.cut(4, other));
    mini.run(3000);
    let mut own = settings(0, &[1; 5]);
    own.identity.incarnation.0 = 77_000;
    mini.boot_with(own, &release(1));
    (1..4).for_each(|other| mini.link(0, other));
    mini.run_until("node 0 is ready", |mini| ready(mini, 0));
    assert!(mini.nodes[0].database.dictionary().class_by_name("C0").is_some());
    (1..4).for_each(|other| mini.cut(0, other));
    mini.run(3000);
    let answer = mini.operate_now(4, AdminRequest::Recover);
    assert!(matches!(answer, AdminAnswer::Recovered(_)), "{answer:?}");
    mini.link(0, 4);
    mini.run(2_000);
    mini.cut(0, 4);
    mini.link(0, 4);
    mini.run(20_000);
    let node = &mini.nodes[0];
    assert!(node.database.dictionary().class_by_name("C0").is_some());
}

mod slow {
    use super::*;

    #[test]
    fn schema_changes_lose_and_repeat_nothing() {
        let mut sums = BTreeMap::new();
        let seeds = quorate_kit::random::seeds(40);
        for seed in 0..seeds {
            for (name, count) in run(seed, |_| {}) {
                *sums.entry(name).or_insert(0) += count;
            }
        }
        assert!(sums.values().all(|count| *count > seeds * 5 / 4), "too little was seen: {sums:?}");
    }

    #[cfg(feature = "planted-bugs")]
    #[test]
    fn a_planted_leader_that_overtakes_a_schema_change_is_found() {
        use quorate_cluster::replica::ReplicaBug;
        let overtake = |settings: &mut ReplicaSettings| {
            settings.bug = Some(ReplicaBug::DictionaryOvertaken);
        };
        let is_found = |seed| std::panic::catch_unwind(|| run(seed, overtake)).is_err();
        assert!((0..80).any(is_found));
    }
}
