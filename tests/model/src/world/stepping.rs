//! Steps one node's core and carries out its outputs, checking the rules that each could break.
//! Must never choose the next action.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_consensus::{
    Config, Core, EntryIndex, Identity, Input, Member, Message, MessageBody, Output, Role,
    StepDown, Term,
};

use super::{Explored, World};
use crate::check::{Wrong, config_of};
use crate::event::Event;
use crate::network::{Cargo, Network, Packet};
use crate::node::{Node, Write};

/// One node during an action, taken out of its world.
pub(super) struct Stepping<'a> {
    model: &'a Explored,
    world: &'a mut World,
    place: usize,
    pub(super) node: Node,
    now: u64,
    /// The newest write that was answered.
    pub(super) answered: u64,
}

impl World {
    pub(super) fn stepping<'a>(
        &'a mut self,
        model: &'a Explored,
        place: usize,
        after: u64,
    ) -> Stepping<'a> {
        let node = Node::clone(&self.nodes[place]);
        let now = node.core.canonical_now() + after;
        Stepping { model, world: self, place, node, now, answered: 0 }
    }
}

impl Stepping<'_> {
    pub(super) fn step(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let commit = self.node.core.commit();
            let mut out = Vec::new();
            self.node.core.step(self.now, input, &mut out);
            for output in &out {
                self.carry_out(output, commit);
            }
            if self.node.disk.is_none()
                && let Some(Input::Persisted { .. }) = self.node.sync()
            {
                self.answered += 1;
                inputs.push_back(Input::Persisted { sequence: self.answered });
                self.release();
            }
        }
    }

    /// Puts the node back into its world.
    pub(super) fn finish(mut self) {
        self.node.settle(self.answered);
        self.world.nodes[self.place] = Arc::new(self.node);
    }

    fn carry_out(&mut self, output: &Output, commit: EntryIndex) {
        let tally = &self.model.tally;
        match output {
            Output::Persist { hard, truncate_from, append, .. } => {
                self.node.write(Write::of(&self.node.core, *hard, *truncate_from, *append));
                if append.is_some() {
                    let others = others(&self.world.nodes, self.place);
                    self.world.truth.matches(&self.node.core, others);
                }
            }
            Output::Send { to, message, after } => {
                if *after <= self.answered {
                    self.send(*to, message.clone());
                } else {
                    self.node.held.push((*after, *to, message.clone()));
                }
            }
            Output::Commit { upto, early } => self.commit(commit, *upto, *early),
            Output::Role { role: Role::Leader, .. } => self.lead(),
            Output::Truncated { .. } => tally.note(Event::Truncated),
            Output::SteppedDown { reason: StepDown::HigherTerm } => tally.note(Event::Deposed),
            Output::SteppedDown { reason: StepDown::LostQuorum } => tally.note(Event::LostQuorum),
            Output::SteppedDown { reason: StepDown::NoRank } => tally.note(Event::LeftByRank),
            Output::ReadReady { token, index } => {
                tally.note(Event::ReadReady);
                if index.0 < *token {
                    self.world.truth.fail(Wrong::StaleRead);
                }
            }
            Output::NeedImage { to } => self.send_image(*to),
            Output::ConfigInForce { index, .. } if self.node.core.role() == Role::Leader => {
                let compare = self.model.setup.compare_configs;
                self.world.truth.changes(&self.node.core, *index, compare);
            }
            _ => {}
        }
    }

    fn lead(&mut self) {
        let core = &self.node.core;
        self.world.truth.leads(core);
        if core.term() > Term(1) {
            self.model.tally.note(Event::LaterLeader);
        }
        let is_asked = |packet: &Arc<Packet>| {
            packet.from == core.identity()
                && packet.message().is_some_and(|message| {
                    message.term == core.term()
                        && matches!(message.body, MessageBody::Vote { transfer: true, .. })
                })
        };
        if self.world.network.packets().any(is_asked) {
            self.model.tally.note(Event::TransferDone);
        }
    }

    fn commit(&mut self, from: EntryIndex, upto: EntryIndex, early: bool) {
        let (core, tally) = (&self.node.core, &self.model.tally);
        if early && upto > self.world.truth.committed() {
            tally.note(Event::EarlyAhead);
        }
        if core.config().rank_of(core.identity()) == 0 {
            tally.note(Event::LearnerCommits);
        }
        let mut joint = core.entry(from).and_then(config_of).is_some_and(Config::is_joint);
        for entry in core.entries_from(from.next()).take_while(|entry| entry.index <= upto) {
            let Some(config) = config_of(entry) else { continue };
            tally.note(match (config.is_joint(), joint) {
                (true, _) => Event::JointEntered,
                (false, true) => Event::JointLeft,
                (false, false) => Event::SimpleChange,
            });
            joint = config.is_joint();
            let newer = |m: &Member| m.rank > 0 && m.identity.incarnation.0 > 1;
            if config.next.is_none() && config.current.iter().any(newer) {
                tally.note(Event::Readmitted);
            }
        }
        let all = others(&self.world.nodes, self.place).chain([&self.node]);
        self.world.truth.commits(core, (from, upto), all);
    }

    fn send(&mut self, to: Identity, message: Message) {
        use MessageBody::{PreVote, PreVoteAnswer, QualifiedAnswer, VoteAnswer};
        let is_pre_vote = matches!(
            message.body,
            PreVote { .. } | PreVoteAnswer { .. } | QualifiedAnswer { pre_vote: true, .. }
        );
        let is_refusal = matches!(
            message.body,
            VoteAnswer { granted: false } | QualifiedAnswer { granted: false, .. }
        );
        if is_pre_vote && !self.model.setup.pre_votes || is_refusal && !self.model.setup.gossip {
            return;
        }
        let from = self.node.who();
        if votes_against(&self.world.network, from, to, &message) {
            self.world.truth.fail(Wrong::VotedTwice);
        }
        self.world.network.insert(Packet { from, to, cargo: Cargo::Message(message) });
    }

    fn send_image(&mut self, to: Identity) {
        let core: &Core = &self.node.core;
        let last = core.commit();
        let Some(last_term) = core.term_at(last) else { return };
        let config = core.committed_config().1.clone();
        let cargo = Cargo::Image { last, last_term, config };
        self.world.network.insert(Packet { from: self.node.who(), to, cargo });
    }

    pub(super) fn release(&mut self) {
        let held = std::mem::take(&mut self.node.held);
        for (after, to, message) in held {
            if after <= self.answered {
                self.send(to, message);
            } else {
                self.node.held.push((after, to, message));
            }
        }
    }
}

fn others(nodes: &[Arc<Node>], place: usize) -> impl Iterator<Item = &Node> + Clone {
    let others = nodes.iter().enumerate().filter(move |(other, _)| *other != place);
    others.map(|(_, node)| &**node)
}

/// Whether this is a vote, and the same voter's vote for another candidate in the same term is in
/// flight.
fn votes_against(network: &Network, from: Identity, to: Identity, message: &Message) -> bool {
    let vote_for = |message: &Message, from: Identity, to: Identity| match message.body {
        MessageBody::VoteAnswer { granted: true }
        | MessageBody::QualifiedAnswer { pre_vote: false, granted: true } => Some(to),
        MessageBody::Vote { .. } => Some(from),
        _ => None,
    };
    let Some(choice) = vote_for(message, from, to) else { return false };
    network.packets().filter(|packet| packet.from == from).any(|packet| {
        packet.message().is_some_and(|other| {
            other.term == message.term
                && vote_for(other, from, packet.to).is_some_and(|other| other != choice)
        })
    })
}
