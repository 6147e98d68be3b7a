//! Sessions: their timeouts, their moves between servers, and watches that come back.

use super::rig::*;
use crate::clients::{Outcome, Service};
use crate::error::ErrorCode::*;
use crate::wire::connect::{Connect, Password};
use crate::wire::jute::Writer;
use crate::wire::request::Request;
use crate::znode::CreateMode;

fn with_ephemeral() -> (Rig, Client) {
    let (mut rig, client) = Rig::with_client();
    rig.must(client, &[create_as("/e", CreateMode::EPHEMERAL)]);
    (rig, client)
}

#[track_caller]
fn expires_after_a_whole_timeout(rig: &mut Rig) {
    rig.wait(TIMEOUT_MS);
    assert!(rig.has("/e"), "too early");
    rig.wait(4 * HEARTBEAT_MS);
    assert!(!rig.has("/e"), "too late");
}

#[test]
fn a_session_lives_by_pings_and_expires_without() {
    let (mut rig, client) = with_ephemeral();
    for _ in 0..8 {
        rig.wait(TIMEOUT_MS);
        rig.must(client, &[Request::Ping]);
    }
    expires_after_a_whole_timeout(&mut rig);
    assert!(rig.is_closed(client));
    assert_eq!(rig.connect_as(1, client.session).unwrap().session.timeout_ms, 0);
}

#[test]
fn a_new_term_keeps_the_deadline() {
    let (mut rig, _) = with_ephemeral();
    rig.wait(TIMEOUT_MS);
    rig.term += 1;
    rig.wait(4 * HEARTBEAT_MS);
    assert!(!rig.has("/e"));
}

#[test]
fn time_without_calls_does_not_count() {
    let (mut rig, _) = with_ephemeral();
    rig.now_ms += 100 * TIMEOUT_MS;
    expires_after_a_whole_timeout(&mut rig);
}

#[test]
fn a_node_that_cannot_report_closes_the_connection_before_the_session_can_end() {
    let (mut rig, client) = with_ephemeral();
    rig.now_ms += TIMEOUT_MS / 2 + 1;
    rig.must(client, &[Request::Ping]);
    rig.servers[0].sweep(TIMEOUT_MS / 2);
    assert!(!rig.is_closed(client));
    rig.servers[0].sweep(TIMEOUT_MS / 2 + 1);
    assert!(rig.is_closed(client) && rig.has("/e"));
}

#[test]
fn a_wrong_password_leaves_the_session_alone() {
    let (mut rig, client) = with_ephemeral();
    for password in [Password::default(), Password([9; 16])] {
        let thief = rig.connect_as(1, Connect { password, ..client.session }).unwrap();
        assert_eq!(thief.session, Connect::default());
        assert!(rig.is_closed(thief));
    }
    rig.must(client, &[set("/e", b"still mine")]);
}

#[test]
fn a_write_of_the_former_connection_is_not_done_after_a_move() {
    let (mut rig, old) = with_ephemeral();
    rig.send(old, &delete("/e"));
    rig.turn(0);
    let late = rig.servers[0].next_call().unwrap();
    let new = rig.connect_as(1, old.session).unwrap();
    let outcome = rig.run_call(&late);
    rig.servers[0].complete(outcome);
    assert_eq!(rig.drain(old), []);
    assert!(rig.is_closed(old));
    rig.must(new, &[set("/e", b"moved")]);
    rig.connect_as(1, old.session).unwrap();
    assert!(rig.is_closed(new));
}

#[test]
fn a_lost_call_closes_its_connections_and_ends_no_session() {
    let (mut rig, writer) = with_ephemeral();
    let bystander = rig.connect(0);
    rig.send(writer, &create("/a"));
    rig.turn(0);
    rig.servers[0].next_call().unwrap();
    rig.servers[0].complete(Outcome::Lost);
    rig.must(bystander, &[get("/e")]);
    assert!(rig.is_closed(writer));
}

#[test]
fn a_client_from_the_future_gets_no_session() {
    let (mut rig, client) = with_ephemeral();
    assert!(rig.connect_as(1, Connect { last_zxid: 99, ..client.session }).is_none());
    assert!(rig.connect_as(1, Connect { last_zxid: 99, ..Connect::default() }).is_none());
    rig.must(client, &[set("/e", b"")]);
}

#[test]
fn a_close_counts_although_the_client_hangs_up_at_once() {
    let (mut rig, client) = with_ephemeral();
    rig.send(client, &Request::Close);
    rig.send(client, &create("/after"));
    rig.servers[0].hang_up(client.id);
    assert_eq!(rig.drain(client).len(), 1);
    assert!(!rig.has("/e") && !rig.has("/after") && rig.is_closed(client));
}

#[test]
fn without_a_quorum_only_clients_that_ask_for_it_can_read() {
    let (mut rig, client) = with_ephemeral();
    rig.servers[0].set_service(Service::ReadOnly);
    assert!(rig.is_closed(client) && rig.connect_as(0, Connect::default()).is_none());
    let asked = Connect { read_only: Some(true), ..Connect::default() };
    let reader = rig.connect_as(0, asked).unwrap();
    assert_eq!(reader.session.read_only, Some(true));
    rig.must(reader, &[get("/e")]);
    assert_eq!(rig.ask(reader, &create("/a")), Err(NotReadOnly));
    assert_eq!(rig.ask(reader, &Request::Sync { path: "/" }), Err(NotReadOnly));
    rig.servers[0].set_service(Service::Full);
    assert!(rig.is_closed(reader));
}

#[test]
fn set_watches_fires_the_missed_ones_and_arms_the_others() {
    let (mut rig, writer) = Rig::with_client();
    rig.must(writer, &["/same", "/set", "/gone", "/parent"].map(create));
    let since = rig.read(|tree| tree.zxid());
    rig.must(writer, &[set("/set", b""), delete("/gone"), create("/parent/new")]);
    let watcher = rig.connect(1);
    let (data, absent) = (vec!["/same", "/set", "/gone"], vec!["/parent/new", "/later"]);
    let lists = Box::new([data, absent, vec!["/parent"], vec![], vec!["/parent"]]);
    rig.send(watcher, &Request::SetWatches { since, lists });
    assert_eq!(
        rig.events(watcher),
        ["DataChanged /set", "Deleted /gone", "Created /parent/new", "ChildrenChanged /parent"]
    );
    rig.must(writer, &[set("/set", b""), delete("/same"), create("/later"), create("/parent/2")]);
    assert_eq!(rig.events(watcher), ["Deleted /same", "Created /later", "Created /parent/2"]);
}

#[test]
fn a_watch_resumes_from_a_zxid_for_as_long_as_the_journal_reaches() {
    let (mut rig, client) = Rig::with_client();
    rig.rules.journal_bytes = 1000;
    rig.must(client, &[create("/a")]);
    let zxid = rig.read(|tree| tree.zxid());
    rig.must(client, &[create("/a/b"), create("/ab"), delete("/a/b")]);
    let resume = Request::AddWatch { path: "/a", mode: 1, since: Some(zxid) };
    let mut expected = Vec::new();
    expected.int(0).long(zxid + 1).int(1).text("/a/b").long(zxid + 3).int(2).text("/a/b");
    assert_eq!(rig.ask(client, &resume), Ok(expected));
    rig.must(client, &vec![set("/ab", b""); 20]);
    assert_eq!(rig.ask(client, &resume), Err(BadVersion));
}

#[test]
fn a_server_that_fell_behind_the_journal_closes_its_connections() {
    let (mut rig, writer) = Rig::with_client();
    rig.rules.journal_bytes = 1000;
    let watcher = rig.connect(1);
    rig.must(watcher, &[WATCH_ALL]);
    for _ in 0..20 {
        rig.send(writer, &set("/", b""));
        rig.settle_one(0);
    }
    assert_eq!(rig.drain(watcher), []);
    assert!(rig.is_closed(watcher) && rig.connect_as(1, watcher.session).is_some());
}
