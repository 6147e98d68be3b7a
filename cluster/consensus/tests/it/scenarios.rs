//! Scripted cases, one rule each; the name states the rule. This file has the clusters and messages
//! that several of them need.

mod catching_up;
mod committing;
mod leading;
mod members;
mod patience;
mod reads;
mod restarts;

use quorate_consensus::{
    Body, Config, Core, Entry, EntryIndex, HardState, Input, Message, MessageBody, Output, Payload,
    Refusal, Role, Settings, Start, Term,
};

use crate::world::{World, id, members};

/// A running cluster with a leader that committed in its term; without disks.
fn cluster(ranks: &[u32]) -> (World, usize) {
    let mut world = World::new(Settings::default(), ranks, true, 1);
    world.run(1000);
    let leader = world.leader().expect("a leader");
    assert!(world.core(leader).has_committed_in_term());
    (world, leader)
}

/// A running cluster that node 0 leads.
fn led_by_first(ranks: &[u32]) -> World {
    let (mut world, leader) = cluster(ranks);
    if leader != 0 {
        world.step(leader, Input::TransferLeadership { to: id(0) });
        world.run(100);
    }
    assert_eq!(world.leader(), Some(0));
    world
}

/// Silences the node in both directions; its connections stay.
fn isolate(world: &mut World, node: usize) {
    for other in (0..world.nodes.len()).filter(|other| *other != node) {
        world.cut.insert((node, other));
        world.cut.insert((other, node));
    }
}

fn kill(world: &mut World, node: usize) {
    world.crash(node);
    for other in (0..world.nodes.len()).filter(|other| *other != node) {
        world.step(other, Input::PeerDown { peer: id(node as u32) });
    }
}

fn saw(world: &World, node: usize, wanted: impl Fn(&Output) -> bool) -> bool {
    world.nodes[node].events.iter().any(wanted)
}

/// Gives the node this input and returns the refusal, if any.
fn refusal(world: &mut World, node: usize, input: Input) -> Option<Refusal> {
    world.nodes[node].events.clear();
    world.step(node, input);
    world.nodes[node].events.iter().find_map(|output| match output {
        Output::ProposalRefused { reason } => Some(reason.clone()),
        _ => None,
    })
}

fn window(bytes: usize) -> Input {
    Input::Propose { first_index: 1, count: 1, payload: Payload::from(vec![0; bytes]) }
}

fn is_clean(world: &World) {
    assert!(world.truth.errors.is_empty(), "{:#?}", world.truth.errors);
}

/// A leader of term 2 with an entry of term 1 and its own opening entry. Both are durable, and
/// nothing is committed.
fn leader_with_old_entry() -> Core {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    start.hard = HardState { term: Term(1), vote: None };
    start.entries = vec![Entry { index: EntryIndex(1), term: Term(1), body: Body::Noop }];
    let mut core = Core::new(Settings::default(), id(0), start, 0);
    let mut out = Vec::new();
    core.step(0, Input::PeerUp { peer: id(1) }, &mut out);
    core.step(1000, Input::Tick { random: 1 }, &mut out);
    let answers =
        [MessageBody::PreVoteAnswer { granted: true }, MessageBody::VoteAnswer { granted: true }];
    for (body, sequence) in answers.into_iter().zip([1, 2]) {
        let message = Message { term: Term(2), body };
        core.step(1000, Input::Receive { from: id(1), message }, &mut out);
        core.step(1000, Input::Persisted { sequence }, &mut out);
    }
    assert_eq!((core.role(), core.last().0, core.durable().0), (Role::Leader, EntryIndex(2), 2));
    core
}

fn append(previous: (u64, u64), entries: Vec<Entry>, durable: u64, term: Term) -> Input {
    let body = MessageBody::Append {
        previous: EntryIndex(previous.0),
        previous_term: Term(previous.1),
        entries,
        commit: EntryIndex(0),
        durable: EntryIndex(durable),
        round: 0,
    };
    Input::Receive { from: id(0), message: Message { term, body } }
}

fn noop(index: u64, term: u64) -> Entry {
    Entry { index: EntryIndex(index), term: Term(term), body: Body::Noop }
}
