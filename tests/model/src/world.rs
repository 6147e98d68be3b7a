//! A state of the whole cluster, and its transitions.

mod pair;
mod stepping;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use quorate_consensus::{
    Config, EntryIndex, Identity, Input, Member, Message, MessageBody, Payload, Role, Settings,
    Start, Term,
};
use stateright::{Model, Property};

use crate::action::Action;
use crate::arbiter::{Arbiters, REGISTERS, first_round};
use crate::check::{Dead, Truth};
use crate::event::{Event, Tally};
use crate::network::{Cargo, Network, Packet};
use crate::node::Node;
use crate::run::ALL_RULES;
use crate::setup::{Setup, Target};

/// A setup under exploration.
#[derive(Debug)]
pub(crate) struct Explored {
    pub(crate) setup: Setup,
    settings: Settings,
    pub(crate) tally: Arc<Tally>,
}

/// All nodes, the network, the remaining bounds, and the known history.
///
/// Invariant: each core is canonical between two actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct World {
    nodes: Vec<Arc<Node>>,
    network: Network,
    arbiters: Arbiters,
    left: Left,
    pub(crate) truth: Truth,
}

/// The unused part of a setup's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Left {
    windows: u8,
    crashes: u8,
    changes: u8,
    transfers: u8,
    reads: u8,
    compactions: u8,
    heartbeats: u8,
    silences: u8,
    registrations: u8,
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for node in &self.nodes {
            state.write_u64(node.hash());
        }
        self.network.hash(state);
        self.arbiters.hash(state);
        self.left.hash(state);
        self.truth.hash(state);
    }
}

impl Explored {
    /// The setup with cores that make no mistake, unless `settings` say so.
    pub(crate) fn new(setup: Setup, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = setup.settings();
        change(&mut settings);
        Self { setup, settings, tally: Arc::default() }
    }

    fn genesis(&self) -> World {
        let members = self.setup.members();
        let mut config = Config::new(members.clone()).expect("a setup's ranks are a configuration");
        let mut arbiters = Arbiters::default();
        if self.setup.has_arbiter {
            config.arbiter = Some(Box::new(first_round(REGISTERS[0])));
            arbiters = Arbiters::new();
        }
        let boot = |member: &Member| {
            let start = Start::genesis(config.clone());
            Arc::new(Node::new(&self.settings, member.identity, start, self.setup.writes > 0))
        };
        let left = Left {
            windows: self.setup.windows,
            crashes: self.setup.crashes,
            changes: self.setup.changes,
            transfers: self.setup.transfers,
            reads: self.setup.reads,
            compactions: self.setup.compactions,
            heartbeats: self.setup.heartbeats,
            silences: self.setup.silences,
            registrations: self.setup.registrations,
        };
        let nodes = members.iter().map(boot).collect();
        let mut world =
            World { nodes, network: Network::default(), arbiters, left, truth: Truth::default() };
        for place in 0..world.nodes.len() {
            world.connect_all(self, place);
        }
        for &(candidate, voter) in self.setup.storm {
            world.elect(self, candidate, voter);
        }
        world
    }
}

impl Model for Explored {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.genesis()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.truth.wrong.is_some() {
            return;
        }
        for packet in world.network.packets() {
            if let Some(to) = world.place_of(packet.to)
                && world.may_touch(self, to)
                && !world.is_busy(self, to)
            {
                actions.push(Action::Deliver(Arc::clone(packet)));
            }
        }
        for place in 0..world.nodes.len() {
            if world.may_touch(self, place) {
                world.node_actions(self, place, actions);
            }
            if world.nodes[place].core.role() == Role::Leader && !world.is_busy(self, place) {
                world.leader_actions(self, place, actions);
            }
        }
        world.pair_actions(self, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        next.act(self, action);
        next.forget_the_past(self);
        let is_within = next.nodes.iter().all(|node| node.core.term().0 <= self.setup.terms);
        (is_within && next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(ALL_RULES, |_, world: &World| world.truth.wrong.is_none())]
    }
}

impl World {
    fn who(&self, place: usize) -> Identity {
        self.nodes[place].who()
    }

    fn place_of(&self, who: Identity) -> Option<usize> {
        self.nodes.iter().position(|node| node.who() == who)
    }

    /// Among equal, untouched nodes only the first may be touched.
    fn may_touch(&self, model: &Explored, place: usize) -> bool {
        let is_first =
            |other: usize| self.nodes[other].is_touched() || !model.setup.are_alike(other, place);
        self.nodes[place].is_touched() || (0..place).all(is_first)
    }

    /// Whether it waits for its disk.
    fn is_busy(&self, model: &Explored, place: usize) -> bool {
        let under_way = self.nodes[place].writes.len();
        under_way > 0 && under_way >= model.setup.writes
    }

    fn node_actions(&self, model: &Explored, place: usize, actions: &mut Vec<Action>) {
        let node = &self.nodes[place];
        let is_leader = node.core.role() == Role::Leader;
        if !self.is_busy(model, place) && !is_leader && node.core.term().0 < model.setup.terms {
            actions.push(Action::Campaign(place));
        }
        if !node.writes.is_empty() {
            actions.push(Action::Sync(place));
        }
        if self.left.crashes > 0 && model.setup.cuts {
            // A node that has gone on alone may hold the only copy of its last entry.
            actions.extend((!self.arbiters.has_winner()).then_some(Action::Cut(place)));
        } else if self.left.crashes > 0 && model.setup.writes > 0 {
            let counts = 0..=node.writes.len();
            actions.extend(counts.map(|written| Action::Crash(place, written)));
        }
        if self.left.crashes > 0 && model.setup.writes == 0 {
            actions.push(Action::Forget(place));
        }
        if self.left.compactions > 0 && node.core.commit() >= node.core.first() {
            actions.push(Action::Compact(place));
        }
    }

    fn leader_actions(&self, model: &Explored, place: usize, actions: &mut Vec<Action>) {
        let setup = &model.setup;
        if self.left.heartbeats > 0 {
            actions.push(Action::Heartbeat(place));
        }
        if self.left.silences > 0 {
            actions.push(Action::FindSilence(place));
        }
        if self.left.windows > 0 {
            actions.push(Action::Propose(place));
        }
        if self.left.changes > 0 {
            let all = 0..setup.targets.len();
            actions.extend(all.map(|target| Action::Change(place, target)));
        }
        if self.left.transfers > 0 {
            let others = (0..self.nodes.len()).filter(|other| *other != place);
            actions.extend(others.map(|to| Action::Transfer(place, to)));
        }
        if self.left.reads > 0 {
            actions.push(Action::Read(place));
        }
    }

    fn act(&mut self, model: &Explored, action: Action) {
        match action {
            Action::Deliver(packet) => self.deliver(model, &packet),
            Action::Campaign(place) => self.campaign(model, place),
            Action::Heartbeat(place) => {
                self.left.heartbeats -= 1;
                self.tick(model, place, model.settings.heartbeat_interval);
            }
            Action::FindSilence(place) => {
                self.left.silences -= 1;
                self.tick(model, place, 10 * model.settings.election_timeout);
            }
            Action::Propose(place) => {
                // Entries of two leaders of one term must not look the same.
                let payload = Payload::from([place as u8]);
                let first_index = u64::from(self.left.windows);
                self.left.windows -= 1;
                self.input(model, place, Input::Propose { first_index, count: 1, payload });
            }
            Action::Change(place, target) => self.change(model, place, target),
            Action::Transfer(place, to) => {
                self.left.transfers -= 1;
                self.input(model, place, Input::TransferLeadership { to: self.who(to) });
            }
            Action::Read(place) => {
                self.left.reads -= 1;
                // The token is the index that the answer must reach.
                let token = self.truth.committed().0;
                self.input(model, place, Input::ReadIndex { token });
            }
            Action::Compact(place) => {
                self.left.compactions -= 1;
                let upto = self.nodes[place].core.commit();
                self.input(model, place, Input::Compact { upto });
            }
            Action::Sync(place) => self.sync(model, place),
            Action::Crash(place, written) => self.crash(model, place, written),
            Action::Cut(place) => self.cut(model, place),
            Action::Forget(place) => self.forget(model, place),
            Action::Register(place, register) => self.register(model, place, register),
            Action::Ask(place, new) => self.ask(model, place, new),
            Action::Swap(new) => self.swap(model, new),
            Action::Win(place, record) => self.win(model, place, record),
        }
    }

    fn deliver(&mut self, model: &Explored, packet: &Packet) {
        let Some(place) = self.place_of(packet.to) else { return };
        if self.place_of(packet.from).is_none() {
            model.tally.note(Event::OldLifeHeard);
        }
        let from = packet.from;
        match &packet.cargo {
            Cargo::Message(message) => {
                self.input(model, place, Input::Receive { from, message: message.clone() });
            }
            Cargo::Installed { last } => {
                self.input(model, place, Input::ImageSent { to: from, last: *last });
            }
            Cargo::Image { last, last_term, config } => {
                if *last > self.nodes[place].core.commit() {
                    model.tally.note(Event::ImageInstalled);
                }
                let (last, last_term, config) = (*last, *last_term, config.clone());
                self.input(model, place, Input::InstallImage { last, last_term, config });
                let cargo = Cargo::Installed { last };
                self.network.insert(Packet { from: packet.to, to: from, cargo });
            }
        }
    }

    fn campaign(&mut self, model: &Explored, place: usize) {
        let mut stepping = self.stepping(model, place, 10 * model.settings.election_timeout);
        stepping.step(Input::Tick { random: 0 });
        if !model.setup.pre_votes {
            let term = Term(stepping.node.core.term().0 + 1);
            let who = stepping.node.who();
            for from in stepping.node.core.config().identities() {
                let body = MessageBody::PreVoteAnswer { granted: true };
                if stepping.node.core.role() == Role::PreCandidate && from != who {
                    stepping.step(Input::Receive { from, message: Message { term, body } });
                }
            }
        }
        stepping.finish();
    }

    fn change(&mut self, model: &Explored, place: usize, target: usize) {
        let old = self.nodes[place].core.config().clone();
        let present = |place: usize, rank| Member { identity: self.who(place), rank };
        let members = match model.setup.targets[target] {
            Target::Ranks(ranks) => {
                let ranked = ranks.iter().enumerate().filter_map(|(at, r)| Some((at, (*r)?)));
                ranked.map(|(at, rank)| present(at, rank)).collect()
            }
            Target::Present => {
                model.setup.ranks.iter().enumerate().map(|(at, r)| present(at, *r)).collect()
            }
            Target::Learners => {
                let all = (0..self.nodes.len()).map(|at| present(at, 0));
                let new = all.filter(|member| !old.contains(member.identity));
                old.current.iter().copied().chain(new).collect()
            }
        };
        let last = self.nodes[place].core.last().0;
        self.input(model, place, Input::ProposeConfig { members });
        if self.nodes[place].core.last().0 > last {
            self.left.changes -= 1;
        }
    }

    fn sync(&mut self, model: &Explored, place: usize) {
        let mut stepping = self.stepping(model, place, 0);
        if let Some(persisted) = stepping.node.sync() {
            stepping.answered = 1;
            stepping.release();
            stepping.step(persisted);
        }
        stepping.finish();
    }

    /// The process dies; of its writes the first `written` had reached the disk.
    fn crash(&mut self, model: &Explored, place: usize, written: usize) {
        let mut node = Node::clone(&self.nodes[place]);
        for _ in 0..written {
            node.sync();
        }
        if !node.writes.is_empty() {
            model.tally.note(Event::LostWrites);
        }
        let start = node.disk.expect("crashes with a kept disk happen to nodes with one");
        let who = node.core.identity();
        let node = Node::again(&model.settings, who, start, true);
        self.left.crashes -= 1;
        self.nodes[place] = Arc::new(node);
        self.connect_all(model, place);
    }

    /// Messages of the old process and to it end with its connections, which all peers notice at
    /// once. `damage` explores peers that notice it late.
    fn cut(&mut self, model: &Explored, place: usize) {
        model.tally.note(Event::LogCut);
        let who = self.who(place);
        let mut start = self.nodes[place].disk.clone().expect("only a disk is cut");
        Arc::make_mut(&mut self.truth.dead).push(Dead::new(&self.nodes[place]));
        let bound = (start.hard.term, EntryIndex::UNKNOWN);
        start.entries.pop();
        let mut node = Node::again(&model.settings, who, start, true);
        node.core.may_have_had(bound);
        self.left.crashes -= 1;
        self.nodes[place] = Arc::new(node);
        self.network.retain(|packet| packet.from != who && packet.to != who);
        self.connect_all(model, place);
        for other in (0..self.nodes.len()).filter(|other| *other != place) {
            self.input(model, other, Input::PeerUp { peer: who });
        }
    }

    /// The process dies and loses all its state.
    fn forget(&mut self, model: &Explored, place: usize) {
        model.tally.note(Event::LostMemory);
        let dead = Dead::new(&self.nodes[place]);
        let old = dead.who;
        Arc::make_mut(&mut self.truth.dead).push(dead);
        self.left.crashes -= 1;
        let who = Identity::new(old.node.0, old.incarnation.0 + 1);
        let blank = Start::genesis(Config::blank());
        self.nodes[place] = Arc::new(Node::again(&model.settings, who, blank, false));
        self.connect_all(model, place);
        for other in (0..self.nodes.len()).filter(|other| *other != place) {
            self.input(model, other, Input::PeerUp { peer: who });
        }
    }

    fn connect_all(&mut self, model: &Explored, place: usize) {
        let living = self.nodes.iter().map(|node| node.who());
        let dead = self.truth.dead.iter().map(|dead| dead.who);
        let peers: Vec<_> = living.chain(dead).filter(|who| *who != self.who(place)).collect();
        for peer in peers {
            self.input(model, place, Input::PeerUp { peer });
        }
    }

    /// An election in which nothing but the vote arrives.
    fn elect(&mut self, model: &Explored, candidate: usize, voter: usize) {
        self.network = Network::default();
        if self.nodes[candidate].core.role() == Role::Leader {
            self.tick(model, candidate, 10 * model.settings.election_timeout);
        }
        while self.nodes[candidate].core.role() != Role::Candidate
            || self.nodes[candidate].core.term() <= self.nodes[voter].core.term()
        {
            self.campaign(model, candidate);
        }
        let term = self.nodes[candidate].core.term();
        for (from, to) in [(candidate, voter), (voter, candidate)] {
            let (from, to) = (self.who(from), self.who(to));
            let is_asked = |packet: &&Arc<Packet>| {
                packet.from == from
                    && packet.to == to
                    && packet.message().is_some_and(|message| message.term == term)
            };
            let packet = self.network.packets().find(is_asked).cloned();
            self.deliver(model, &packet.expect("a vote is asked for and given"));
        }
        assert!(self.nodes[candidate].core.role() == Role::Leader, "the storm's winner leads");
    }

    fn tick(&mut self, model: &Explored, place: usize, after: u64) {
        let mut stepping = self.stepping(model, place, after);
        stepping.step(Input::Tick { random: 0 });
        stepping.finish();
    }

    fn input(&mut self, model: &Explored, place: usize, input: Input) {
        let mut stepping = self.stepping(model, place, 0);
        stepping.step(input);
        stepping.finish();
    }

    /// Drops packets that can have no more effect.
    fn forget_the_past(&mut self, model: &Explored) {
        let nodes = &self.nodes;
        let find = |who| nodes.iter().find(|node| node.who() == who);
        self.network.retain(|packet| {
            let Some(to) = find(packet.to) else { return false };
            let Some(message) = packet.message() else { return true };
            let deposes = model.setup.gossip
                && matches!(message.body, MessageBody::Append { .. })
                && find(packet.from).is_some_and(|from| {
                    from.core.role() == Role::Leader && from.core.term() == message.term
                });
            message.term >= to.durable_term() || deposes
        });
    }
}
