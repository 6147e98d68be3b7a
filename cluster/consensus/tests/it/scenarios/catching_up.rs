//! Followers that lack entries, and how a leader brings them up to its own log.

use quorate_consensus::{
    Config, Core, EntryIndex, Input, MessageBody, Output, Refusal, Settings, Start, Term,
};

use super::{is_clean, isolate, led_by_first, noop, refusal, window};
use crate::world::{Packet, World, id, members};

#[test]
fn a_follower_that_does_not_answer_gets_a_bounded_number_of_appends() {
    let mut world = led_by_first(&[1, 1, 1]);
    world.propose(0);
    world.settle();
    isolate(&mut world, 2);
    for _ in 0..200 {
        world.propose(0);
    }
    let to_silent = world.packets.iter().filter(|packet| packet.to == id(2)).count();
    assert_eq!(to_silent, Settings::default().max_in_flight);
    world.settle();
    assert_eq!(world.core(0).commit(), world.core(0).last().0);
    world.cut.clear();
    world.run(2000);
    assert_eq!(world.core(2).commit(), world.core(0).last().0);
}

/// Entries and questions take two seconds on their connection, and heartbeats overtake them.
#[test]
fn an_entry_that_takes_long_is_sent_once() {
    for has_reconnected in [false, true] {
        let mut world = led_by_first(&[1, 1, 1]);
        let term = world.core(0).term();
        if has_reconnected {
            world.step(0, Input::PeerDown { peer: id(2) });
        }
        world.propose(0);
        if has_reconnected {
            world.step(0, Input::PeerUp { peer: id(2) });
        }
        let has_entries = |body: &MessageBody| match body {
            MessageBody::Append { entries, .. } => !entries.is_empty(),
            _ => false,
        };
        let mut slow = Vec::new();
        for _ in 0..1_000 {
            while !world.packets.is_empty() {
                let packet = world.packets.remove(0);
                if has_entries(&packet.message.body) || packet.message.body.is_question() {
                    slow.push(packet);
                } else {
                    world.deliver(packet);
                }
            }
            world.pass(2);
        }
        assert_eq!(slow.iter().filter(|packet| has_entries(&packet.message.body)).count(), 2);
        world.packets.extend(slow);
        world.run(100);
        assert_eq!((world.core(2).term(), world.core(2).commit()), (term, world.core(0).last().0));
    }
}

/// The log is compacted while a probe is under way, so the leader asks for an image meanwhile.
#[test]
fn a_probe_is_not_repeated_after_compaction() {
    let mut world = led_by_first(&[1, 1, 1]);
    // Returns the number of entries that it has delivered.
    let deliver = |world: &mut World, is_lost: fn(&Packet) -> bool| {
        let mut count = 0;
        while !world.packets.is_empty() {
            let packet = world.packets.remove(0);
            if is_lost(&packet) {
                continue;
            }
            if let MessageBody::Append { entries, .. } = &packet.message.body {
                count += entries.len();
            }
            world.deliver(packet);
        }
        count
    };
    world.propose(0);
    deliver(&mut world, |packet| packet.from == id(2));
    let upto = world.core(2).last().0;
    world.step(0, Input::PeerDown { peer: id(2) });
    world.propose(0);
    world.settle();
    world.step(0, Input::PeerUp { peer: id(2) });
    let probe = std::mem::take(&mut world.packets);
    world.step(0, Input::Compact { upto });
    world.pass(Settings::default().heartbeat_interval);
    assert_eq!(deliver(&mut world, |_| false), 0, "the probe has all that the follower lacks");
    world.packets = probe;
    world.settle();
    assert_eq!(world.core(2).last(), world.core(0).last());
}

#[test]
fn appends_stay_within_their_size_and_an_entry_that_is_too_large_is_refused() {
    let settings =
        Settings { max_entry_bytes: 3000, max_append_bytes: 1000, ..Settings::default() };
    let mut world = World::new(settings, &[1, 1, 1], true, 1);
    world.run(1000);
    let leader = world.leader().unwrap();
    let lonely = (leader + 1) % 3;
    isolate(&mut world, lonely);
    for bytes in [10, 400, 400, 400, 3000, 10, 10] {
        assert_eq!(refusal(&mut world, leader, window(bytes)), None);
        world.settle();
    }
    assert_eq!(refusal(&mut world, leader, window(3001)), Some(Refusal::TooLarge));
    world.cut.clear();
    let peer = world.nodes[lonely].identity;
    world.step(leader, Input::PeerDown { peer });
    world.step(leader, Input::PeerUp { peer });
    let mut sizes = Vec::new();
    while !world.packets.is_empty() {
        let packet = world.packets.remove(0);
        if let MessageBody::Append { entries, .. } = &packet.message.body
            && packet.to == peer
        {
            sizes.push(entries.len());
        }
        world.deliver(packet);
    }
    sizes.retain(|entries| *entries > 0);
    assert_eq!(sizes, [3, 1, 1, 2]);
    assert_eq!(world.core(lonely).last(), world.core(leader).last());
}

#[test]
fn a_long_divergent_log_is_found_in_few_messages() {
    let config = Config::new(members(&[1, 1, 1])).unwrap();
    let mut world = World::new(Settings::default(), &[1, 1, 1], false, 1);
    // Node 2 kept 500 entries of terms 2 to 6 that nobody else has.
    let mut stale = Start::genesis(config.clone());
    stale.hard.term = Term(6);
    stale.entries = (1..=10).map(|i| noop(i, 1)).collect();
    stale.entries.extend((11..=510).map(|i| noop(i, 2 + (i - 11) / 100)));
    let mut good = Start::genesis(config);
    good.hard.term = Term(7);
    good.entries = (1..=10).map(|i| noop(i, 1)).collect();
    good.entries.extend((11..=600).map(|i| noop(i, 7)));
    for (node, start) in [(0, &good), (1, &good), (2, &stale)] {
        world.nodes[node].disk.start = start.clone();
        world.boot(node);
    }
    let mut rejections = 0;
    for _ in 0..500 {
        world.pass(2);
        for node in 0..3 {
            world.sync(node);
        }
        for packet in std::mem::take(&mut world.packets) {
            let rejects = MessageBody::AppendAnswer {
                matched: EntryIndex(0),
                matched_term: Term(0),
                accepted: false,
                round: 0,
            };
            let same_kind =
                std::mem::discriminant(&packet.message.body) == std::mem::discriminant(&rejects);
            if same_kind
                && !matches!(packet.message.body, MessageBody::AppendAnswer { accepted: true, .. })
            {
                rejections += 1;
            }
            world.deliver(packet);
        }
    }
    let leader = world.leader().unwrap();
    assert_eq!(world.core(2).last(), world.core(leader).last());
    assert!((1..=3).contains(&rejections), "{rejections} rejections");
    is_clean(&world);
}

#[test]
fn an_image_that_is_older_than_the_log_keeps_acknowledged_entries() {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    let config = start.config.clone();
    start.hard.term = Term(1);
    start.entries = (1..=9).map(|i| noop(i, 1)).collect();
    let core = Core::new(Settings::default(), id(1), start, 0);
    let mut out = Vec::new();
    let install = |last: u64, term: u64| Input::InstallImage {
        last: EntryIndex(last),
        last_term: Term(term),
        config: config.clone(),
    };
    let mut kept = core.clone();
    kept.step(0, install(5, 1), &mut out);
    assert_eq!((kept.first(), kept.commit()), (EntryIndex(6), EntryIndex(5)));
    assert_eq!(kept.last(), (EntryIndex(9), Term(1)));
    // The image has another term at its end, so the entries here were never committed.
    let mut replaced = core;
    replaced.step(0, install(5, 2), &mut out);
    assert_eq!(replaced.last(), (EntryIndex(5), Term(2)));
    assert_eq!(replaced.term(), Term(2));
    assert!(out.contains(&Output::Truncated { from: EntryIndex(1) }));
    replaced.step(0, install(4, 2), &mut out);
    assert_eq!(replaced.commit(), EntryIndex(5));
}
