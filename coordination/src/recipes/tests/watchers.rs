//! Data watches, children watches and tree caches.

use std::sync::mpsc;

use super::*;
use crate::SessionOptions;
use crate::session::tests::operations::overflow_journal;

#[test]
fn value_watches_deliver_the_newest_value_until_the_session_ends() {
    let node = Node::alone();
    let (session, writer) = (node.remote(), node.local());
    let (data, children) = (DataWatch::new(&session, "/a"), ChildrenWatch::new(&session, "/a"));
    let next = || data.recv_timeout(LIMIT).unwrap().unwrap().map(|node| node.data);
    assert_eq!((next(), children.recv().unwrap()), (None, vec![]));
    create(&writer, "/a", CreateMode::PERSISTENT);
    assert_eq!(next().unwrap(), b"");
    assert_eq!(children.recv_timeout(MOMENT).unwrap(), None);
    for name in ["y", "x"] {
        writer.set("/a", Some(name.as_bytes()), ANY_VERSION).unwrap();
        create(&writer, &format!("/a/{name}"), CreateMode::EPHEMERAL);
    }
    session.sync().unwrap();
    assert_eq!(next().unwrap(), b"x");
    assert_eq!(children.recv().unwrap(), ["x", "y"]);
    writer.close().unwrap();
    session.delete("/a", ANY_VERSION).unwrap();
    assert_eq!((next(), children.recv().unwrap()), (None, vec![]));
    expire(&node, &session);
    assert_eq!(code(data.recv()), ErrorCode::SessionExpired);
}

fn describe(event: TreeEvent) -> String {
    match event {
        TreeEvent::Added(path, _) => format!("+{path}"),
        TreeEvent::Updated(path, _) => format!("={path}"),
        TreeEvent::Removed(path, _) => format!("-{path}"),
        TreeEvent::Ended(error) => format!("{:?}", error.code()),
        other => format!("{other:?}"),
    }
}

#[test]
fn a_tree_cache_reports_changes_and_catches_up_after_a_gap() {
    let node = Node::alone();
    let (relay, writer) = (node.relay(), node.local());
    let session = Session::connect(&relay.addr(), patient()).unwrap();
    writer.ensure_path("/t/a/b", Acl::OPEN).unwrap();
    let (sender, events) = mpsc::channel();
    let listener = move |event| _ = sender.send(describe(event));
    let cache = TreeCache::start_with(&session, "/t", listener).unwrap();
    let expect = |wanted: &[&str]| {
        wanted.iter().for_each(|event| assert_eq!(events.recv_timeout(LIMIT).unwrap(), *event));
    };
    expect(&["+/t", "+/t/a", "+/t/a/b", "Initialized"]);
    create(&writer, "/t/a-z", CreateMode::PERSISTENT);
    writer.set("/t/a", Some(b"new"), 0).unwrap();
    expect(&["+/t/a-z", "=/t/a"]);
    assert_eq!(cache.children("/t").unwrap(), ["a", "a-z"]);
    assert_eq!((cache.data("/t/a").unwrap().data, cache.children("/u")), (b"new".to_vec(), None));

    lose_answer(&relay, &session);
    expect(&["Suspended"]);
    assert!(!cache.is_live());
    ["/t/a/b", "/t/a"].iter().for_each(|path| writer.delete(path, ANY_VERSION).unwrap());
    create(&writer, "/t/c", CreateMode::PERSISTENT);
    overflow_journal(&writer);
    relay.heal();
    let mut caught_up = [(); 4].map(|()| events.recv_timeout(LIMIT).unwrap()).to_vec();
    caught_up.retain(|event| event != "Reconnected");
    assert_eq!(caught_up, ["-/t/a/b", "-/t/a", "+/t/c"]);

    expire(&node, &session);
    while events.recv_timeout(LIMIT).unwrap() != "Some(SessionExpired)" {}
    assert!(!cache.is_live() && cache.data("/t/c").is_some());
}

#[test]
fn a_tree_cache_converges_under_random_changes_and_never_adds_an_orphan() {
    let node = Node::alone();
    let writer = node.local();
    let cramped = SessionOptions { watch_queue_bytes: 200, ..patient() };
    let caches = [node.remote(), node.tree.session(cramped).unwrap()].map(|session| {
        let mut known = std::collections::BTreeSet::from(["/".to_owned()]);
        let listener = move |event| match event {
            TreeEvent::Added(path, _) => {
                assert!(known.contains(crate::path::parent(&path)) && known.insert(path));
            }
            TreeEvent::Updated(path, _) => assert!(known.contains(&path)),
            TreeEvent::Removed(path, _) => {
                assert!(known.remove(&path) && !known.iter().any(|it| it.starts_with(&path)));
            }
            _ => {}
        };
        TreeCache::start_with(&session, "/t", listener).unwrap()
    });
    let (paths, mut random) = (["/t", "/t/a", "/t/b", "/t/a/c"], 1u32);
    for _ in 0..600 {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let path = paths[(random >> 30) as usize];
        let _refused = match (random >> 16) % 5 {
            0 => writer.ensure_path(path, Acl::OPEN),
            1 => writer.set(path, Some(&random.to_be_bytes()), ANY_VERSION).map(drop),
            _ => writer.delete(path, ANY_VERSION),
        };
    }
    writer.ensure_path("/t/a/c", Acl::OPEN).unwrap();
    let tree = writer.subtree("/t").unwrap().znodes;
    let mut wanted = Vec::from_iter(tree.into_iter().map(|it| (it.path, it.stat.mzxid)));
    wanted.sort_by_key(|(path, _)| (path.len(), path.clone()));
    for cache in caches {
        let cached = || cache.snapshot().into_iter().map(|(path, node)| (path, node.stat.mzxid));
        until(|| cached().eq(wanted.iter().cloned()));
        assert!(cache.is_live());
    }
}
