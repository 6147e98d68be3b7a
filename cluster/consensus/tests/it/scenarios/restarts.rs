//! Nodes that are restarted: they keep their promises, or are known to have forgotten them.

use quorate_consensus::{
    Arbitration, Body, Config, Core, Entry, EntryIndex, HardState, Identity, Input, Member,
    Message, MessageBody, Output, Report, Settings, Start, Term,
};

use super::{append, is_clean, kill, leader_with_old_entry, led_by_first, noop, refusal};
use crate::world::{World, id, members};

#[test]
fn promises_are_sent_only_after_their_state_is_persisted() {
    let start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    let body = MessageBody::Vote { last: EntryIndex(0), last_term: Term(0), transfer: false };
    let inputs = [
        Input::Receive { from: id(0), message: Message { term: Term(1), body } },
        append((0, 0), vec![noop(1, 1)], 0, Term(1)),
    ];
    for (input, expected) in inputs.into_iter().zip([1, 2]) {
        let mut out = Vec::new();
        core.step(0, input, &mut out);
        assert!(matches!(out[0], Output::Persist { sequence, .. } if sequence == expected));
        let sends = out.iter().filter(|output| matches!(output, Output::Send { .. }));
        for send in sends {
            assert!(matches!(send, Output::Send { after, .. } if *after == expected), "{send:?}");
        }
    }
}

#[test]
fn a_vote_survives_a_restart() {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    start.hard = HardState { term: Term(3), vote: Some(id(2)) };
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    for (candidate, expected) in [(0, false), (2, true)] {
        let body = MessageBody::Vote { last: EntryIndex(0), last_term: Term(0), transfer: false };
        let mut out = Vec::new();
        let message = Message { term: Term(3), body };
        core.step(0, Input::Receive { from: id(candidate), message }, &mut out);
        let body = MessageBody::VoteAnswer { granted: expected };
        let message = Message { term: Term(3), body };
        assert_eq!(out, [Output::Send { to: id(candidate), message, after: 0 }]);
    }
}

#[test]
fn a_node_that_forgot_returns_as_another_and_gets_its_rank_back() {
    let mut world = led_by_first(&[1, 1, 1]);
    for _ in 0..10 {
        world.propose(0);
    }
    world.settle();
    let upto = world.core(0).commit();
    world.step(0, Input::Compact { upto });
    assert_eq!(world.core(0).first(), upto.next());
    kill(&mut world, 2);
    world.boot(2);
    let new = Identity::new(2, 2);
    assert_eq!(world.nodes[2].identity, new);
    let mut list = members(&[1, 1, 1]);
    list.push(Member { identity: new, rank: 0 });
    assert_eq!(refusal(&mut world, 0, Input::ProposeConfig { members: list.clone() }), None);
    world.run(200);
    assert_eq!(world.truth.images, 1);
    let progress = world.core(0).progress(new).unwrap();
    assert_eq!((progress.matched, progress.needs_image), (world.core(0).last().0, false));
    // One change moves the rank from the old incarnation to the new one.
    list[2].rank = 0;
    list[3].rank = 1;
    assert_eq!(refusal(&mut world, 0, Input::ProposeConfig { members: list }), None);
    world.run(200);
    assert_eq!(world.core(2).config().rank_of(new), 1);
    assert!(!world.core(0).pending_config());
    kill(&mut world, 1);
    world.propose(0);
    world.run(100);
    assert_eq!(world.core(2).commit(), world.core(0).last().0);
    is_clean(&world);
}

#[test]
fn a_follower_that_comes_back_with_less_than_it_acknowledged_is_sent_it_again() {
    let mut world = World::new(Settings::default(), &[1, 1, 1], false, 1);
    world.run(1000);
    let leader = world.leader().unwrap();
    let follower = (leader + 1) % 3;
    let earlier = world.nodes[follower].disk.clone();
    for _ in 0..10 {
        world.propose(leader);
    }
    world.run(100);
    assert_eq!(world.core(follower).commit(), world.core(leader).last().0);
    kill(&mut world, follower);
    world.nodes[follower].disk = earlier;
    world.boot(follower);
    world.run(100);
    assert_eq!(world.leader(), Some(leader), "nobody else has to lead for that");
    assert_eq!(world.core(follower).commit(), world.core(leader).last().0);
    is_clean(&world);
}

#[test]
fn a_node_that_forgot_entries_elects_nobody_without_them() {
    let mut world = World::new(Settings::default(), &[1, 1, 1], false, 1);
    world.run(1000);
    let leader = world.leader().unwrap();
    let (forgetful, away) = ((leader + 1) % 3, (leader + 2) % 3);
    let earlier = world.nodes[forgetful].disk.clone();
    kill(&mut world, away);
    world.propose(leader);
    world.run(100);
    let (last, last_term) = world.core(leader).last();
    assert_eq!(world.core(forgetful).commit(), last);
    let term = world.core(leader).term();
    kill(&mut world, leader);
    kill(&mut world, forgetful);
    world.nodes[forgetful].disk = earlier;
    world.boot(forgetful);
    world.step(forgetful, Input::Forgot { bound: (last_term, last), term });
    assert!(world.core(forgetful).bound().is_some());
    world.boot(away);
    world.run(5000);
    assert_eq!(world.leader(), None, "neither has the committed entry");
    world.boot(leader);
    world.run(1000);
    assert_eq!(world.leader(), Some(leader));
    assert_eq!(world.core(forgetful).bound(), None);
    assert!(world.core(away).commit() > last);
    is_clean(&world);
}

/// Its copy is from the time when it was the only member.
#[test]
fn a_restored_node_waits_for_members_that_only_reports_name() {
    let start = Start::genesis(Config::new(members(&[1])).unwrap());
    let mut core = Core::new(Settings::default(), id(0), start, 0);
    let (term, config) = (Term(2), Config::new(members(&[1, 1, 1])).unwrap());
    let report = Report { end: (term, EntryIndex(9)), term, config };
    let reports = [1, 2].map(|node| (id(node).node, report.clone())).into();
    let mut out = Vec::new();
    core.keep_newest(&reports);
    core.step(0, core.forgotten(&reports), &mut out);
    let mut pass = |core: &mut Core, seconds: std::ops::Range<u64>| {
        for now in seconds.map(|second| second * 1_000) {
            core.step(now, Input::Tick { random: 0 }, &mut out);
            for output in std::mem::take(&mut out) {
                if let Output::Persist { sequence, .. } = output {
                    core.step(now, Input::Persisted { sequence }, &mut Vec::new());
                }
            }
        }
    };
    pass(&mut core, 1..10);
    assert_eq!((core.leader(), core.blocked_by()), (None, Some(vec![id(0)])));
    assert!(!core.is_quorum_waiting(), "the other two may be committing");
    let mut with_peer = core.clone();
    with_peer.step(10_000, Input::PeerUp { peer: id(1) }, &mut Vec::new());
    assert!(with_peer.is_quorum_waiting());
    core.accept_loss(Default::default());
    pass(&mut core, 10..20);
    assert_eq!((core.leader(), core.deciding_config().identities()), (Some(id(0)), vec![id(0)]));
}

#[test]
fn a_restored_node_that_accepts_the_loss_does_not_vote_twice() {
    let start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    let mut core = Core::new(Settings::default(), id(0), start, 0);
    let (term, mut out) = (Term(3), Vec::new());
    core.step(0, Input::Forgot { bound: (term, EntryIndex::UNKNOWN), term }, &mut out);
    core.accept_loss(Default::default());
    let body = MessageBody::Vote { last: EntryIndex(5), last_term: Term(2), transfer: false };
    core.step(0, Input::Receive { from: id(1), message: Message { term, body } }, &mut out);
    let Some(Output::Send { message, .. }) = out.last() else { panic!("{out:?}") };
    assert_eq!(message.body, MessageBody::VoteAnswer { granted: false });
}

#[test]
fn a_restored_winner_does_not_use_its_win_again_while_it_lacks_entries() {
    let pair = Config::new(members(&[1, 1])).unwrap();
    let mut core = Core::new(Settings::default(), id(0), Start::genesis(pair.clone()), 0);
    let give = |core: &mut Core, input| {
        let mut out = Vec::new();
        core.step(0, input, &mut out);
        for output in out {
            if let Output::Persist { sequence, .. } = output {
                core.step(0, Input::Persisted { sequence }, &mut Vec::new());
            }
        }
    };
    // The copy is from term 1. The node won later, and led term 2 by itself.
    give(&mut core, Input::Forgot { bound: (Term(1), EntryIndex::UNKNOWN), term: Term(1) });
    let round = Arbitration { register: 7, generation: (Term(1), EntryIndex(1)), winner: None };
    let armed = Body::Config(Config { arbiter: Some(Box::new(round)), ..pair });
    let entries = vec![
        Entry { index: EntryIndex(1), term: Term(1), body: armed },
        Entry { index: EntryIndex(2), term: Term(2), body: Body::Noop },
    ];
    let body = MessageBody::Append {
        previous: EntryIndex(0),
        previous_term: Term(0),
        entries,
        commit: EntryIndex(0),
        durable: EntryIndex(9),
        round: 0,
    };
    give(&mut core, Input::Receive { from: id(1), message: Message { term: Term(3), body } });
    assert_eq!(core.durable(), EntryIndex(2));
    assert!(!core.has_won(&Arbitration { winner: Some(id(0)), ..round }));
}

#[test]
fn answers_of_an_earlier_incarnation_are_ignored() {
    let mut core = leader_with_old_entry();
    let term = core.term();
    let body = MessageBody::AppendAnswer {
        matched: EntryIndex(2),
        matched_term: Term(0),
        accepted: true,
        round: 0,
    };
    let from = Identity::new(1, 99);
    let before = core.clone();
    core.step(1000, Input::Receive { from, message: Message { term, body } }, &mut Vec::new());
    assert_eq!(core, before);
    let body = MessageBody::VoteAnswer { granted: false };
    let message = Message { term: Term(50), body };
    core.step(1000, Input::Receive { from, message }, &mut Vec::new());
    assert_eq!(core, before);
}
