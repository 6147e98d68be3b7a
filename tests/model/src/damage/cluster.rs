//! Nodes whose disks answer at once, their conversations, and the faults of their disks. Must never
//! choose the next step.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use quorate_consensus::{
    Config, Core, EntryIndex, Identity, Input, LogEnd, Member, Message, MessageBody, NodeId,
    Output, Report, Role, Start, Term,
};

use super::Damaged;
use crate::check::Truth;
use crate::event::Event;
use crate::node::{Node, Write};

/// What a node has stored about its own disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Doubt {
    None,
    /// Its log was cut, and may have reached this far.
    Cut(LogEnd),
    /// It was restored, and takes no part until it has all reports.
    Asking(BTreeMap<NodeId, Report>),
    /// It was restored and takes part, but would ask again after a restart.
    Cleared,
}

/// The nodes that messages reach; all other messages are lost.
#[derive(Clone, Copy)]
pub(super) enum Reach {
    Nobody,
    Only(usize),
    Pair(usize, usize),
    /// The nodes whose bits are set.
    Among(u32),
}

pub(super) const ALL: Reach = Reach::Among(u32::MAX);

impl Reach {
    pub(super) fn has(self, place: usize) -> bool {
        match self {
            Self::Nobody => false,
            Self::Only(one) => place == one,
            Self::Pair(one, other) => place == one || place == other,
            Self::Among(bits) => bits >> place & 1 == 1,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cluster {
    nodes: Vec<Arc<Node>>,
    doubts: Vec<Doubt>,
    /// The disks when the search began.
    copies: Arc<Vec<Start>>,
    pub(super) truth: Truth,
}

impl Hash for Cluster {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.nodes.iter().for_each(|node| state.write_u64(node.hash()));
        self.doubts.hash(state);
        self.truth.hash(state);
    }
}

fn identity(place: usize) -> Identity {
    Identity::new(place as u32, 1)
}

impl Cluster {
    /// Node 0 leads the first term, and all have committed its first entry.
    pub(super) fn led_by_first(model: &Damaged) -> Self {
        let ranks = model.setup.ranks.iter().enumerate();
        let members = ranks.map(|(place, &rank)| Member { identity: identity(place), rank });
        let config = Config::new(members.collect()).expect("a setup's ranks are a configuration");
        let count = config.current.len();
        let blank = Start::genesis(config);
        let node =
            |place| Arc::new(Node::new(&model.settings, identity(place), blank.clone(), true));
        let mut cluster = Self {
            nodes: (0..count).map(node).collect(),
            doubts: vec![Doubt::None; count],
            copies: Arc::default(),
            truth: Truth::default(),
        };
        (0..count).for_each(|place| cluster.restart(model, place, blank.clone(), ALL));
        cluster.wait(model, 0, ALL);
        assert!(cluster.core(0).has_committed_in_term(), "the first node leads");
        cluster.copies = Arc::new((0..count).map(|place| cluster.disk(place).clone()).collect());
        cluster
    }

    pub(super) fn places(&self) -> Range<usize> {
        0..self.nodes.len()
    }

    pub(super) fn core(&self, place: usize) -> &Core {
        &self.nodes[place].core
    }

    pub(super) fn disk(&self, place: usize) -> &Start {
        self.nodes[place].disk.as_ref().expect("all nodes have disks")
    }

    /// How many entries the node has stored since the search began; none if its disk is unchanged.
    pub(super) fn new_entries(&self, place: usize) -> Option<usize> {
        let (disk, copy) = (self.disk(place), &self.copies[place]);
        (disk != copy).then(|| disk.entries.len() - copy.entries.len())
    }

    pub(super) fn doubt(&self, place: usize) -> &Doubt {
        &self.doubts[place]
    }

    pub(super) fn takes_part(&self, place: usize) -> bool {
        !matches!(self.doubts[place], Doubt::Asking(_))
    }

    pub(super) fn has_a_copy_of_each_commit(&self) -> bool {
        let mut committed = self.truth.committed_entries();
        committed.all(|entry| self.nodes.iter().any(|node| node.holds(entry.index, entry.term)))
    }

    /// The node campaigns, as if its pre-vote had been granted: safety must not rest on that.
    pub(super) fn campaign(&mut self, model: &Damaged, place: usize) {
        self.wait(model, place, Reach::Nobody);
        let term = Term(self.core(place).term().0 + 1);
        for other in self.places().filter(|other| *other != place) {
            let message = Message { term, body: MessageBody::PreVoteAnswer { granted: true } };
            let input = Input::Receive { from: identity(other), message };
            self.input(model, place, input, Reach::Nobody);
        }
    }

    /// All deadlines of the node pass.
    pub(super) fn wait(&mut self, model: &Damaged, place: usize, reach: Reach) {
        let after = 10 * model.settings.election_timeout;
        self.run(model, (place, after, Input::Tick { random: 0 }), reach);
    }

    /// A candidate asks again, or a leader reconnects to the other node of `reach`.
    pub(super) fn talk(&mut self, model: &Damaged, place: usize, reach: Reach) {
        if self.core(place).role() != Role::Leader {
            let after = model.settings.election_timeout;
            return self.run(model, (place, after, Input::Tick { random: 0 }), reach);
        }
        for other in self.places().filter(|other| *other != place && reach.has(*other)) {
            self.input(model, place, Input::PeerUp { peer: identity(other) }, reach);
        }
    }

    /// `count` entries are lost; without it one, whose place the node knows.
    pub(super) fn cut(&mut self, model: &Damaged, place: usize, count: Option<usize>) {
        model.tally.note(Event::LogCut);
        let mut disk = self.disk(place).clone();
        let last = disk.entries.last().map(|entry| (entry.term, entry.index));
        let bound =
            last.filter(|_| count.is_none()).unwrap_or((disk.hard.term, EntryIndex::UNKNOWN));
        disk.entries.truncate(disk.entries.len() - count.unwrap_or(1));
        self.doubts[place] = match self.doubts[place] {
            Doubt::None => Doubt::Cut(bound),
            Doubt::Cut(earlier) => Doubt::Cut(earlier.max(bound)),
            Doubt::Asking(_) | Doubt::Cleared => Doubt::Cleared,
        };
        self.restart(model, place, disk, ALL);
    }

    pub(super) fn restore(&mut self, model: &Damaged, place: usize) {
        self.doubts[place] = Doubt::Cleared;
        self.restart(model, place, self.copies[place].clone(), ALL);
    }

    /// The node starts from this disk, connected to the nodes of `peers`.
    pub(super) fn restart(&mut self, model: &Damaged, place: usize, disk: Start, peers: Reach) {
        let mut node = Node::again(&model.settings, identity(place), disk, true);
        match self.doubts[place] {
            Doubt::None => {}
            Doubt::Cut(bound) => node.core.may_have_had(bound),
            Doubt::Asking(_) | Doubt::Cleared => {
                self.doubts[place] = Doubt::Asking(BTreeMap::new())
            }
        }
        self.nodes[place] = Arc::new(node);
        for other in self.places().filter(|other| peers.has(*other)) {
            self.input(model, place, Input::PeerUp { peer: identity(other) }, Reach::Nobody);
        }
    }

    /// A restored node gets a report, and takes part if that was the last one.
    pub(super) fn ask(&mut self, model: &Damaged, place: usize, other: usize) {
        let report = self.core(other).report();
        let Doubt::Asking(reports) = &mut self.doubts[place] else { return };
        reports.insert(identity(other).node, report);
        let core = &self.nodes[place].core;
        if core.unreported(reports).is_empty() {
            let input = core.forgotten(reports);
            Arc::make_mut(&mut self.nodes[place]).core.keep_newest(reports);
            model.tally.note(Event::RestoredCleared);
            self.doubts[place] = Doubt::Cleared;
            self.input(model, place, input, Reach::Nobody);
        }
    }

    pub(super) fn input(&mut self, model: &Damaged, place: usize, input: Input, reach: Reach) {
        self.run(model, (place, 0, input), reach);
    }

    /// Gives a node an input after some time, and delivers messages until there are none.
    fn run(&mut self, model: &Damaged, first: (usize, u64, Input), reach: Reach) {
        let mut inputs = VecDeque::from([first]);
        while let Some((place, after, input)) = inputs.pop_front() {
            for (to, message) in self.step(model, place, after, input) {
                let to = to.node.0 as usize;
                if reach.has(to) && self.takes_part(to) {
                    inputs.push_back((to, 0, Input::Receive { from: identity(place), message }));
                }
            }
        }
    }

    /// Steps one core, stores its writes, checks the rules, and returns its messages.
    fn step(
        &mut self,
        model: &Damaged,
        place: usize,
        after: u64,
        input: Input,
    ) -> Vec<(Identity, Message)> {
        let mut node = Node::clone(&self.nodes[place]);
        let now = node.core.canonical_now() + after;
        let (mut sent, mut next) = (Vec::new(), Some(input));
        while let Some(input) = next.take() {
            let (mut out, mut commit) = (Vec::new(), node.core.commit());
            node.core.step(now, input, &mut out);
            let nodes = self.nodes.iter().enumerate();
            let others = || nodes.clone().filter(|(at, _)| *at != place).map(|(_, it)| &**it);
            for output in out {
                match output {
                    Output::Persist { sequence, hard, truncate_from, append } => {
                        node.write(Write::of(&node.core, hard, truncate_from, append));
                        node.sync();
                        self.truth.matches(&node.core, others());
                        next = Some(Input::Persisted { sequence });
                    }
                    Output::Send { to, message, .. } => sent.push((to, message)),
                    Output::Commit { upto, .. } => {
                        self.truth.note_commit(&node.core, (commit, upto), others());
                        commit = upto;
                    }
                    Output::Role { role: Role::Leader, .. } => self.truth.leads(&node.core),
                    _ => {}
                }
            }
        }
        let has_doubt = matches!(self.doubts[place], Doubt::Cut(_) | Doubt::Cleared);
        if has_doubt && node.core.bound().is_none() {
            model.tally.note(Event::DoubtEnded);
            self.doubts[place] = Doubt::None;
        }
        node.settle(0);
        self.nodes[place] = Arc::new(node);
        sent
    }
}
