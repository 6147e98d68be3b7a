//! A leader, a follower and open transactions under random schedules, each step compared with the
//! dumb model.
//!
//! Commits do not block here: the commit path only keeps the submissions. The schedule decides when
//! the leader certifies them, when leader and follower apply, when a new leader rebuilds the tail,
//! and when a node restarts from an image.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::{
    Access, Applier, CommitError, Database, DatabaseParams, Handle, Index, Isolation, Outcome,
    Refusal, Submission, Tail, WriteSet,
};
use quorate_kit::Random;
use quorate_kit::doubles::Capture;
use quorate_schema::bytes::{Reader, Writer};
use quorate_schema::{Dictionary, Value};

use super::captured;
use super::dumb::{Added, DDL, State, Writes, view};
use super::open::{Open, values};

struct Node {
    db: Database,
    applier: Applier,
    capture: Arc<Capture>,
}

impl Node {
    fn new(params: DatabaseParams) -> Node {
        let (db, capture) = captured::open(DDL, params);
        Node { applier: db.applier(), db, capture }
    }
}

/// The cases that a run covered, so that a test can demand a hard run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) commits: u64,
    pub(crate) conflicts: u64,
    pub(crate) early_aborts: u64,
    pub(crate) conflicts_with_tail: u64,
    pub(crate) violations: u64,
    pub(crate) additions: u64,
    /// Transactions that added to a record after an addition that they had not seen.
    pub(crate) blind_sums: u64,
    pub(crate) images: u64,
    pub(crate) repeats: u64,
}

pub(crate) struct World {
    random: Random,
    leader: Node,
    follower: Node,
    tail: Tail,
    /// By index - 1.
    log: Vec<Arc<[u8]>>,
    writes: Vec<Writes>,
    /// By index.
    states: Vec<State>,
    old: Vec<Submission>,
    open: Vec<Option<Open>>,
    pub(crate) seen: Seen,
}

impl World {
    pub(crate) fn new(seed: u64, params: DatabaseParams) -> World {
        let params = params.with_max_connections(u32::MAX - 1);
        World {
            random: Random::xorshift53(seed),
            leader: Node::new(params),
            follower: Node::new(DatabaseParams::default()),
            tail: Tail::new(Index(1)),
            log: Vec::new(),
            writes: Vec::new(),
            states: vec![State::default()],
            old: Vec::new(),
            open: (0..4).map(|_| None).collect(),
            seen: Seen::default(),
        }
    }

    pub(crate) fn run(&mut self, steps: u64) {
        for _ in 0..steps {
            let slot = self.random.below(self.open.len() as u64) as usize;
            match self.random.below(20) {
                0 | 1 => self.apply_some(),
                2 => self.follow(),
                3 if self.random.one_in(4) => self.lead_anew(),
                4 if self.random.one_in(10) => self.start_from_image(),
                5 => self.repeat(),
                6..=8 if self.open[slot].is_some() => self.commit(slot),
                9 if self.random.one_in(5) => self.open[slot] = None,
                _ if self.open[slot].is_none() => self.begin(slot),
                _ => self.operate(slot),
            }
        }
        self.apply_all();
    }

    fn begin(&mut self, slot: usize) {
        let serializable = self.random.one_in(2);
        let isolation = if serializable { Isolation::Serializable } else { Isolation::Snapshot };
        let connection = Box::leak(Box::new(self.leader.db.connect().unwrap()));
        let tx = connection.begin(Access::ReadWrite, isolation).unwrap();
        let snapshot = tx.snapshot().0 as usize;
        let view = view(&self.states[snapshot]);
        let (touched, targets) = (BTreeSet::new(), BTreeSet::new());
        let added = Added::new();
        let reads = Vec::new();
        let begun = view.clone();
        self.open[slot] = Some(Open {
            tx,
            snapshot,
            last_autoid: self.states[snapshot].used_numbers,
            serializable,
            begun,
            view,
            touched,
            added,
            targets,
            reads,
        });
    }

    fn operate(&mut self, slot: usize) {
        let newest = self.states.last().unwrap().clone();
        let open = self.open[slot].as_mut().unwrap();
        let random = &mut self.random;
        match random.below(13) {
            10..=12 => self.seen.additions += u64::from(open.add(random, &newest)),
            0..=2 => self.seen.violations += u64::from(open.insert(random)),
            3 | 4 => self.seen.violations += u64::from(open.update(random, &newest)),
            5 => open.delete(random, &newest),
            6 => open.get(random, &newest),
            7 => open.find(random),
            8 => open.walk(random),
            _ if random.one_in(2) => open.edit_scanned(random),
            _ => open.scan(),
        }
    }

    fn commit(&mut self, slot: usize) {
        let open = self.open[slot].take().unwrap();
        let writes =
            Writes::new(&self.states[open.snapshot], &open.view, &open.touched, &open.added);
        let conflict = |earlier: &Writes| writes.conflicts(&open.targets, &open.reads, earlier);
        let applied = self.leader.db.visible_index().0 as usize;
        let early = self.writes[open.snapshot..applied].iter().any(conflict);
        let late = self.writes[applied..].iter().any(conflict);
        match open.tx.commit() {
            Ok(_) => {
                assert!(writes.is_empty(), "a commit was not submitted");
                return;
            }
            Err(CommitError::Conflict) => {
                assert!(early, "refused for no reason");
                self.seen.conflicts += 1;
                self.seen.early_aborts += 1;
                return;
            }
            Err(CommitError::InDoubt(_)) => assert!(!early, "submitted despite a conflict"),
            Err(other) => panic!("commit failed: {other}"),
        }
        let submission = self.leader.capture.take().unwrap();
        let submission = travel(&submission, self.leader.db.dictionary());
        self.check_follower_agrees(&submission);
        match self.leader.applier.certify(&self.tail, &submission) {
            Ok(footprint) => {
                assert!(!late, "admitted despite a conflict in the tail");
                let index = self.tail.next();
                self.tail.observe(index, &footprint);
                self.log.push(Arc::clone(&submission.write_set));
                let state = self.states.last().unwrap();
                self.states.push(state.apply(index.0, &open.view, &open.touched, &open.added));
                let mut unseen = self.writes[open.snapshot..].iter();
                let blind = unseen.any(|earlier| writes.adds_with(earlier));
                self.seen.blind_sums += u64::from(blind);
                self.writes.push(writes);
                self.old.push(submission);
                self.seen.commits += 1;
            }
            Err(Refusal::Conflict) => {
                assert!(late, "refused by the leader for no reason");
                self.seen.conflicts += 1;
                self.seen.conflicts_with_tail += 1;
            }
            Err(other) => panic!("refused: {other}"),
        }
    }

    /// A follower that is as far decides as the leader does.
    fn check_follower_agrees(&self, submission: &Submission) {
        let applied = self.follower.applier.applied();
        if applied != self.leader.applier.applied() {
            return;
        }
        let tail = self.tail_from_log(applied);
        let here = self.leader.applier.certify(&self.tail, submission);
        let there = self.follower.applier.certify(&tail, submission);
        assert_eq!(here, there, "another leader would decide otherwise");
    }

    fn apply_some(&mut self) {
        let applied = self.leader.applier.applied();
        let pending = self.log.len() as u64 - applied.0;
        let upto = applied.0 + self.random.below(pending + 1);
        for index in applied.0 + 1..=upto {
            self.leader.applier.apply(Index(index), &self.log[index as usize - 1]).unwrap();
        }
        self.leader.applier.publish();
        if self.random.one_in(2) {
            self.tail.settle(Index(upto));
        }
        check(&self.leader.db, &self.states[upto as usize]);
    }

    fn apply_all(&mut self) {
        for node in [&self.leader, &self.follower] {
            for (index, entry) in (1..).zip(&self.log).skip(node.applier.applied().0 as usize) {
                node.applier.apply(Index(index), entry).unwrap();
            }
            node.applier.publish();
            check(&node.db, self.states.last().unwrap());
            node.db.check().unwrap();
        }
        assert_eq!(self.leader.db.state_hash(), self.follower.db.state_hash());
        self.read_log_again();
    }

    /// A node that reads the log again, in pieces of any length, has the same state.
    fn read_log_again(&mut self) {
        let node = Node::new(DatabaseParams::default());
        let mut left = &self.log[..];
        while !left.is_empty() {
            let (piece, rest) = left.split_at(1 + self.random.below(left.len() as u64) as usize);
            node.applier.replay(piece).unwrap();
            left = rest;
        }
        node.applier.publish();
        check(&node.db, self.states.last().unwrap());
        node.db.check().unwrap();
        assert_eq!(node.applier.digest(&[]), self.leader.applier.digest(&[]));
        for Submission { id, .. } in &self.old {
            assert_eq!(node.applier.outcome(*id), self.leader.applier.outcome(*id));
        }
    }

    fn follow(&mut self) {
        let applier = &self.follower.applier;
        let leading = self.leader.applier.applied();
        for index in applier.applied().0..leading.0 {
            applier.apply(Index(index + 1), &self.log[index as usize]).unwrap();
        }
        if applier.applied() == leading {
            assert_eq!(applier.state_hash(), self.leader.applier.state_hash());
        }
    }

    fn tail_from_log(&self, applied: Index) -> Tail {
        let dictionary = self.leader.db.dictionary();
        let mut tail = Tail::new(applied.next());
        for (position, write_set) in self.log.iter().enumerate().skip(applied.0 as usize) {
            let write_set = WriteSet::decode(write_set, dictionary).unwrap();
            tail.observe(Index(position as u64 + 1), &write_set.footprint(dictionary));
        }
        tail
    }

    fn lead_anew(&mut self) {
        self.tail = self.tail_from_log(self.leader.applier.applied());
    }

    /// The follower loses everything and starts from the leader's image.
    fn start_from_image(&mut self) {
        let node = Node::new(DatabaseParams::default());
        let mut stream = self.leader.applier.image_stream();
        let mut builder = node.applier.image_builder();
        let (objects, bytes) = (self.random.below(20) as usize, self.random.below(1500) as usize);
        while let Some(piece) = stream.next_piece(objects, bytes) {
            builder.push(&piece).unwrap();
        }
        assert_eq!(node.applier.install_built(builder).unwrap(), stream.index());
        check(&node.db, &self.states[stream.index().0 as usize]);
        node.db.check().unwrap();
        assert_eq!(node.applier.state_hash(), self.leader.applier.state_hash());
        let (again, image) = (node.applier.image(), self.leader.applier.image());
        assert!(again.bytes == image.bytes, "an image of the same state differs");
        self.follower = node;
        self.seen.images += 1;
    }

    /// A submission arrives once more: it is known, wherever it is by now.
    fn repeat(&mut self) {
        if self.old.is_empty() {
            return;
        }
        let submission = self.random.pick(&self.old);
        match self.leader.applier.certify(&self.tail, submission) {
            Err(Refusal::Known(outcome)) => {
                let index = |outcome| match outcome {
                    Outcome::Committed(index) => Some(index),
                    _ => None,
                };
                let at = index(outcome).map(|index| &self.log[index.0 as usize - 1]);
                assert!(at.is_none_or(|bytes| *bytes == submission.write_set));
                self.seen.repeats += 1;
            }
            other => panic!("{} was certified twice: {other:?}", submission.id),
        }
    }
}

/// Through the wire and back.
fn travel(submission: &Submission, dictionary: &Dictionary) -> Submission {
    let mut to = Writer::new();
    submission.encode(&mut to);
    let bytes = to.finish();
    let mut from = Reader::new(&bytes);
    let there = Submission::decode(&mut from, dictionary).unwrap();
    from.finish().unwrap();
    assert_eq!(there.id, submission.id);
    assert_eq!(there.low_water, submission.low_water);
    assert_eq!(there.snapshot, submission.snapshot);
    assert_eq!(there.isolation, submission.isolation);
    assert_eq!(there.write_set, submission.write_set);
    assert_eq!(there.reads, submission.reads);
    assert_eq!((there.attempts, there.series), (submission.attempts, submission.series));
    there
}

/// Everything visible is as the model says.
fn check(db: &Database, state: &State) {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let expected: Vec<(Handle, Vec<Value>)> =
        view(state).values().map(|(handle, row)| (*handle, row.read())).collect();
    let found: Vec<(Handle, Vec<Value>)> =
        tx.scan("Item").unwrap().map(|(handle, record)| (handle, values(&record))).collect();
    assert_eq!(found, expected);
}
