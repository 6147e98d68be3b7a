//! A session over TCP whose connection breaks at chosen bytes.

use super::operations::overflow_journal;
use super::*;
use crate::EventKind::{ChildrenChanged, Created, DataChanged, Deleted};
use crate::{Id, Op, WatchMode};

/// Cuts the session's connection between a write and its answer.
pub(crate) fn lose_answer(relay: &Relay, session: &Session) {
    relay.cut_after(0);
    let lost = session.set("/zookeeper", None, -1);
    assert!(matches!(lost, Err(Error::InDoubt { .. })), "{lost:?}");
}

#[test]
fn a_cut_among_the_events_of_one_zxid_loses_and_repeats_none() {
    let node = Node::alone();
    let (relay, writer) = (node.relay(), node.local());
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    let all = session.watch("/", WatchMode::Recursive).unwrap();
    let root = session.watch("/", WatchMode::Persistent).unwrap();
    let first = Op::create("/a", None, Acl::OPEN, CreateMode::PERSISTENT);
    let ops = [first, Op::set("/a", None, 0), Op::set("/a", None, 1), Op::delete("/a", 2)];
    for bytes in (1..400).step_by(35) {
        let once = session.children_watched("/").unwrap().1;
        // The second cut hits the replies that resume the watches.
        for budget in [bytes, bytes / 2] {
            relay.cut_after(budget);
            (0..2).for_each(|_| _ = writer.multi(&ops).unwrap());
            until(|| relay.is_cut() || session.state() != SessionState::Suspended);
            if budget == bytes {
                until(|| session.state() == SessionState::Suspended);
            }
        }
        relay.heal();
        let last_zxid = session.sync().unwrap();
        for zxid in last_zxid - 3..=last_zxid {
            for kind in [Created, DataChanged, DataChanged, Deleted] {
                assert_eq!(expect_event(&all, kind, "/a"), zxid, "cut at {bytes}");
            }
            (0..2).for_each(|_| assert_eq!(expect_event(&root, ChildrenChanged, "/"), zxid));
        }
        expect_event(&once, ChildrenChanged, "/");
        assert!(!all.is_ready() && !root.is_ready(), "cut at {bytes}");
    }
}

#[test]
fn a_long_interruption_keeps_identities_and_one_time_watches_and_reports_the_gap() {
    let node = Node::alone();
    let (relay, writer) = (node.relay(), node.local());
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    session.add_auth("digest", b"ann:secret").unwrap();
    let acl = [Acl::new(Acl::ALL, Id::new("auth", ""))];
    session.create("/own", None, &acl, CreateMode::EPHEMERAL).unwrap();
    let [own, absent] = ["/own", "/new"].map(|path| session.exists_watched(path).unwrap().1);
    let lasting = session.watch("/new", WatchMode::Persistent).unwrap();
    lose_answer(&relay, &session);
    create(&writer, "/new", CreateMode::PERSISTENT);
    overflow_journal(&writer);
    relay.heal();
    expect_event(&absent, Created, "/new");
    assert!(matches!(lasting.recv_timeout(LIMIT), Err(Error::TooOld { .. })));
    session.set("/own", None, 0).unwrap();
    expect_event(&own, DataChanged, "/own");
    assert_eq!(session.get("/zookeeper").unwrap().1.version, 1, "the lost write was done once");
}

#[test]
fn a_quiet_watch_resumes_although_the_journal_has_moved_on_since_its_last_event() {
    let node = Node::alone();
    let relay = node.relay();
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    let watch = session.watch("/new", WatchMode::Persistent).unwrap();
    overflow_journal(&session);
    lose_answer(&relay, &session);
    create(&node.local(), "/new", CreateMode::PERSISTENT);
    relay.heal();
    expect_event(&watch, Created, "/new");
}
