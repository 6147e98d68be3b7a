//! Clients that a server keeps waiting, and sessions that end in pieces.

use super::rig::*;
use crate::liveness::Patience;
use crate::tree::PIECE_ZNODES;
use crate::wire::connect::{Connect, Password};
use crate::wire::request::Request;
use crate::znode::CreateMode;

const LARGE: usize = 2 * PIECE_ZNODES + 1;

/// Time passes while the first server's call does not come back.
fn stall(rig: &mut Rig, ms: u64) {
    for _ in 0..ms / HEARTBEAT_MS {
        rig.now_ms += HEARTBEAT_MS;
        rig.turn(0);
        rig.servers[0].sweep(0);
        rig.tick(&[]);
    }
}

fn with_ephemerals(count: usize) -> (Rig, Client) {
    let (mut rig, client) = Rig::with_client();
    (0..count).for_each(|_| rig.send(client, &create_as("/e", CreateMode::EPHEMERAL.sequential())));
    assert_eq!(rig.drain(client).len(), count);
    (rig, client)
}

fn ephemerals(rig: &Rig) -> usize {
    rig.read(|tree| tree.totals()).ephemerals as usize
}

#[test]
fn a_client_that_waits_for_its_write_is_not_silent() {
    let (mut rig, client) = with_ephemerals(1);
    rig.send(client, &create("/late"));
    rig.turn(0);
    let call = rig.servers[0].next_call().unwrap();
    stall(&mut rig, 3 * TIMEOUT_MS);
    let outcome = rig.run_call(&call);
    rig.servers[0].complete(outcome);
    assert_eq!(rig.drain(client).pop().map(|reply| reply.code), Some(None));
    assert_eq!(ephemerals(&rig), 1);
}

#[test]
fn a_client_that_waits_to_resume_keeps_its_session_only_with_the_password() {
    for is_right in [true, false] {
        let (mut rig, old) = with_ephemerals(1);
        let password = if is_right { old.session.password } else { Password([9; 16]) };
        let (new, mut bytes) = (rig.accept(0, false), Vec::new());
        Connect { password, ..old.session }.encode_request(&mut bytes);
        rig.feed(new, &bytes);
        stall(&mut rig, 3 * TIMEOUT_MS);
        assert_eq!(ephemerals(&rig), usize::from(is_right));
    }
}

#[test]
fn a_pause_of_the_server_is_no_silence_of_its_clients() {
    let (mut rig, client) = Rig::with_client();
    rig.now_ms += 2 * TIMEOUT_MS;
    rig.turn(0);
    rig.servers[0].pardon(2 * TIMEOUT_MS - 100);
    rig.servers[0].sweep(0);
    rig.must(client, &[Request::Ping]);
}

#[test]
fn a_former_leader_gives_up_a_client_before_others_can_end_its_session() {
    let (mut rig, client) = Rig::with_client();
    let stall_ms = TIMEOUT_MS * 5 / 6;
    rig.servers[0].common.patience = Patience::Leader;
    rig.now_ms += stall_ms + 1;
    rig.must(client, &[Request::Ping]);
    rig.servers[0].sweep(stall_ms);
    assert!(!rig.is_closed(client));
    rig.servers[0].sweep(stall_ms + 1);
    assert!(rig.is_closed(client));
}

#[test]
fn a_server_that_fell_behind_the_journal_keeps_the_clients_without_watches() {
    let (mut rig, writer) = Rig::with_client();
    rig.rules.journal_bytes = 1000;
    let (staying, moving) = (rig.connect(1), rig.connect(1));
    let (moved, mut bytes) = (rig.accept(0, false), Vec::new());
    moving.session.encode_request(&mut bytes);
    rig.feed(moved, &bytes);
    for _ in 0..20 {
        rig.send(writer, &set("/", b""));
        rig.settle_one(0);
    }
    rig.must(staying, &[get("/")]);
    assert!(rig.is_closed(moving));
}

#[test]
fn the_close_of_a_large_session_lets_others_write_and_is_answered_at_its_end() {
    let (mut rig, large) = with_ephemerals(LARGE);
    let other = rig.connect(0);
    rig.must(other, &[WATCH_ALL]);
    rig.send(large, &Request::Close);
    let mut events = Vec::new();
    for left in [LARGE - PIECE_ZNODES, 1] {
        assert_eq!(rig.drain(large), []);
        assert_eq!(ephemerals(&rig), left);
        events.extend(rig.events(other));
        rig.must(other, &[Request::Check { path: "/", version: -1 }]);
        rig.tick(&[]);
    }
    assert_eq!(rig.drain(large).iter().map(|reply| reply.code).collect::<Vec<_>>(), [None]);
    assert!(rig.is_closed(large) && ephemerals(&rig) == 0);
    events.extend(rig.events(other));
    let expected: Vec<_> = (0..LARGE).map(|number| format!("Deleted /e{number:010}")).collect();
    assert_eq!(events, expected);
}

#[test]
fn the_close_of_a_large_session_waits_for_read_leases_that_may_not_show_its_end() {
    let (mut rig, large) = with_ephemerals(LARGE);
    rig.servers[0].common.acknowledged = quorate::Index(0);
    rig.send(large, &Request::Close);
    while rig.drain(large).is_empty() && ephemerals(&rig) > 0 {
        rig.tick(&[]);
    }
    assert!(!rig.is_closed(large) && ephemerals(&rig) == 0);
    rig.now_ms += 401;
    rig.servers[0].sweep(0);
    assert_eq!(rig.drain(large).iter().map(|reply| reply.code).collect::<Vec<_>>(), [None]);
}

#[test]
fn a_large_session_is_lost_with_its_first_piece_and_expired_with_its_last() {
    let (mut rig, large) = with_ephemerals(LARGE);
    while ephemerals(&rig) == LARGE {
        rig.wait(HEARTBEAT_MS);
    }
    rig.term += 1;
    while ephemerals(&rig) > 0 {
        assert!(rig.is_closed(large) && rig.connect_as(1, large.session).is_none());
        rig.read(|tree| tree.check());
        rig.tick(&[]);
    }
    assert_eq!(rig.connect_as(1, large.session).unwrap().session.timeout_ms, 0);
}
