//! Both links give the same answers and events.

use std::net::TcpListener;

use super::*;
use crate::EventKind::{ChildrenChanged, Created, DataChanged, Deleted};
use crate::{ANY_VERSION, Id, Lifetime, Op, OpResult, REQUEST_BYTES_MAX, WatchMode};

fn on_both_links(options: SessionOptions, test: impl Fn(&Session, &Node)) {
    let node = Node::alone();
    test(&node.tree.session(options.clone()).unwrap(), &node);
    let node = Node::alone();
    test(&Session::connect(&node.server.address().to_string(), options).unwrap(), &node);
    node.tree.read(|tree| tree.check()).unwrap();
}

#[test]
fn znodes_are_written_and_read() {
    on_both_links(patient(), |session, node| {
        (0..2).for_each(|_| session.ensure_path("/a/b", Acl::OPEN).unwrap());
        let mode = CreateMode::EPHEMERAL.sequential();
        let (path, stat) = session.create("/a/b/", None, Acl::OPEN, mode).unwrap();
        assert_eq!((&*path, stat.ephemeral_owner), ("/a/b/0000000000", session.id()));
        assert_eq!(session.get(&path).unwrap(), (None, stat));
        assert_eq!(session.ephemerals("/a").unwrap(), [path]);
        let data = vec![7; 900_000];
        let stat = session.set("/a", Some(&data), 0).unwrap();
        assert_eq!(session.get("/a").unwrap(), (Some(data), stat));
        assert_eq!(session.children("/a").unwrap(), (vec!["b".to_owned()], stat));
        create(session, "/a/ttl", CreateMode::new(Lifetime::Ttl(1 << 30)));
        let subtree = session.subtree("/a").unwrap();
        assert_eq!(subtree.znodes, node.tree.read(|tree| tree.subtree("/a")).unwrap());
        assert_eq!(subtree.zxid, session.sync().unwrap());

        assert_eq!(code(session.set("/a", None, 0)), ErrorCode::BadVersion);
        assert_eq!(code(session.delete("/a", 1)), ErrorCode::NotEmpty);
        assert_eq!(code(session.get("a")), ErrorCode::BadArguments);
        let huge = vec![0; REQUEST_BYTES_MAX];
        assert_eq!(code(session.set("/a", Some(&huge), 1)), ErrorCode::BadArguments);
        assert_eq!(session.exists("/b").unwrap(), None);
    });
}

#[test]
fn a_multi_is_done_whole_or_names_its_refused_operation() {
    on_both_links(patient(), |session, _| {
        let first = Op::create("/a", None, Acl::OPEN, CreateMode::CONTAINER);
        let failed = session.multi(&[first.clone(), Op::check("/a", 5), Op::delete("/a", 0)]);
        assert!(matches!(failed, Err(Error::MultiFailed { index: 1, .. })), "{failed:?}");
        assert_eq!(code(failed), ErrorCode::BadVersion);
        let done = session.multi(&[first, Op::set("/a", None, 0), Op::check("/a", 1)]).unwrap();
        let stat = session.exists("/a").unwrap().unwrap();
        assert_eq!(done[1..], [OpResult::Set(stat), OpResult::Done]);
    });
}

#[test]
fn acls_hide_data_and_events() {
    on_both_links(patient(), |session, _| {
        let watch = session.watch("/", WatchMode::Recursive).unwrap();
        let acl = [Acl::new(Acl::ALL, Id::digest(b"ann:secret"))];
        session.create("/own", None, &acl, CreateMode::PERSISTENT).unwrap();
        assert_eq!(code(session.get("/own")), ErrorCode::NoAuth);
        assert_eq!(code(session.add_auth("super", b"")), ErrorCode::AuthFailed);
        session.add_auth("digest", b"ann:secret").unwrap();
        assert_eq!(session.acl("/own").unwrap().0, acl);
        session.set("/own", None, 0).unwrap();
        expect_event(&watch, DataChanged, "/own");
        assert_eq!(session.set_acl("/own", Acl::READ_ONLY, 0).unwrap().aversion, 1);
    });
}

#[test]
fn each_watch_has_its_events_before_a_read_shows_the_change() {
    on_both_links(patient(), |session, node| {
        let (other, absent) = (node.local(), session.exists_watched("/a").unwrap().1);
        let persistent = session.watch("/a", WatchMode::Persistent).unwrap();
        drop(session.watch("/a", WatchMode::Persistent).unwrap());
        let stat = create(&other, "/a", CreateMode::PERSISTENT);
        let data = session.get_watched("/a").unwrap().1;
        let children = session.children_watched("/a").unwrap().1;
        assert!(absent.is_ready());
        assert_eq!(expect_event(&absent, Created, "/a"), stat.czxid);
        create(&other, "/a/b", CreateMode::EPHEMERAL);
        expect_event(&children, ChildrenChanged, "/a");
        drop(other);
        assert!(!data.is_ready());
        session.delete("/a", ANY_VERSION).unwrap();
        assert!(data.is_ready());
        expect_event(&data, Deleted, "/a");
        assert_eq!(code(children.recv()), ErrorCode::NoWatcher);
        for kind in [Created, ChildrenChanged, ChildrenChanged, Deleted] {
            expect_event(&persistent, kind, "/a");
        }
        assert!(!persistent.is_ready());
    });
}

#[test]
fn a_full_queue_ends_between_two_writes_and_its_reader_can_go_on() {
    on_both_links(SessionOptions { watch_queue_bytes: 1, ..patient() }, |session, _| {
        let watch = session.watch("/", WatchMode::Recursive).unwrap();
        session.multi(&[Op::set("/", None, 0), Op::set("/", None, 1)]).unwrap();
        create(session, "/late", CreateMode::PERSISTENT);
        (0..2).for_each(|_| _ = expect_event(&watch, DataChanged, "/"));
        let Err(Error::Lagged { zxid }) = watch.recv() else { panic!("the queue has no bound") };
        let again = || session.watch_since("/", WatchMode::Recursive, zxid);
        expect_event(&again().unwrap(), Created, "/late");
        overflow_journal(session);
        assert!(matches!(again(), Err(Error::TooOld { zxid: asked }) if asked == zxid));
    });
}

pub(crate) fn overflow_journal(session: &Session) {
    let path = format!("/{}", "x".repeat(30_000));
    (0..5).for_each(|_| _ = create(session, &path, CreateMode::PERSISTENT.sequential()));
}

#[test]
fn closing_ends_ephemerals_watches_and_states() {
    on_both_links(patient(), |session, node| {
        create(session, "/a", CreateMode::EPHEMERAL);
        let (states, watch) = (session.states(), session.exists_watched("/b").unwrap().1);
        (0..2).for_each(|_| session.close().unwrap());
        assert_eq!(node.tree.read(|tree| tree.exists("/a")).unwrap(), None);
        let seen: Vec<_> = std::iter::from_fn(|| states.recv().ok()).collect();
        assert_eq!(seen, [SessionState::Connected, SessionState::Closed]);
        assert_eq!(code(watch.recv()), ErrorCode::SessionExpired);
        assert_eq!(code(session.get("/")), ErrorCode::SessionExpired);
    });
}

#[test]
fn a_server_keeps_no_watch_that_was_dropped() {
    let options = ServerOptions { max_watches: 3, ..ServerOptions::default() };
    let server = Node::alone().tree.serve(&["127.0.0.1:0".into()], options).unwrap();
    let session = Session::connect(&server.address().to_string(), patient()).unwrap();
    let watch = |number| session.watch(&format!("/{number}"), WatchMode::Recursive);
    (0..20).for_each(|number| drop(watch(number).unwrap()));
    assert_eq!(code((0..4).map(watch).collect::<Result<Vec<_>, _>>()), ErrorCode::QuotaExceeded);
}

#[test]
fn a_refused_connect_tells_its_reason() {
    for hosts in ["", "127.0.0.1:port", "127.0.0.1:1/chroot"] {
        assert!(matches!(Session::connect(hosts, patient()), Err(Error::Options(_))), "{hosts}");
    }
    let options = ServerOptions { required_schemes: vec!["digest".into()], ..Default::default() };
    let server = Node::alone().tree.serve(&["127.0.0.1:0".into()], options).unwrap();
    let host = server.address().to_string();
    assert_eq!(code(Session::connect(&host, patient())), ErrorCode::AuthRequired);
    let options = SessionOptions { credentials: vec![b"ann:secret".to_vec()], ..patient() };
    create(&Session::connect(&host, options).unwrap(), "/a", CreateMode::EPHEMERAL);

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let options = SessionOptions { request_limit: Duration::from_millis(50), ..patient() };
    let result = Session::connect(&silent.local_addr().unwrap().to_string(), options);
    assert!(matches!(result, Err(Error::Io { .. })), "{result:?}");
}
