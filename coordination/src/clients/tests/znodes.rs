//! The rules of znodes that the model leaves out: paths, lifetimes, quotas, a full database.

use super::rig::*;
use crate::error::ErrorCode::*;
use crate::path::PATH_BYTES_MAX;
use crate::wire::request::Request;
use crate::znode::{CreateMode, Lifetime};

#[test]
fn a_new_tree_looks_the_same_before_and_after_its_first_write() {
    let mut rig = Rig::new(|_| {});
    let look = |rig: &Rig| {
        rig.read(|it| Ok((it.subtree("/")?, it.children("/")?, it.count_descendants("/")?)))
    };
    let before = look(&rig);
    rig.connect(0);
    assert_eq!(before, look(&rig));
    assert_eq!((before.0.len(), before.1, before.2), (4, vec!["zookeeper".to_owned()], 3));
}

#[test]
fn paths_are_refused_with_the_codes_of_zookeeper() {
    let (mut rig, client) = Rig::with_client();
    let longest = format!("/{}", "x".repeat(PATH_BYTES_MAX - 1));
    rig.must(client, &[create("/a"), create("/a/..."), create("/\u{4e16}")]);
    rig.must(client, &[create_as(&longest, CreateMode::EPHEMERAL), get(&longest)]);
    for path in ["", "a", "/a/", "//", "/a/..", "/a\0", "/\u{1f600}", &format!("{longest}x")] {
        assert_eq!(rig.ask(client, &create(path)), Err(BadArguments), "{path:.9}");
    }
    assert_eq!(rig.ask(client, &create("/missing/..")), Err(NoNode));
    assert_eq!(rig.ask(client, &get(&"/".repeat(PATH_BYTES_MAX))), Err(NoNode));
    assert_eq!(rig.ask(client, &create("/")), Err(NodeExists));
    assert_eq!(rig.ask(client, &delete("/zookeeper/quota")), Err(BadArguments));
    rig.must(client, &[create_as("/a/", CreateMode::PERSISTENT.sequential())]);
    assert!(rig.has("/a/0000000001"));
}

#[test]
fn containers_and_ttl_znodes_go_only_when_they_are_due() {
    let (mut rig, client) = Rig::with_client();
    let all = ["/unused", "/emptied", "/filled", "/old", "/touched", "/parent"].map(String::from);
    for (place, path) in all.iter().enumerate() {
        let lifetime = if place < 3 { Lifetime::Container } else { Lifetime::Ttl(1000) };
        rig.must(client, &[create_as(path, CreateMode::new(lifetime))]);
    }
    rig.now_ms += 1001;
    rig.must(client, &["/emptied/x", "/filled/x", "/parent/x"].map(create));
    rig.must(client, &[delete("/emptied/x"), set("/touched", b""), WATCH_ALL]);
    rig.tick(&all);
    assert_eq!(rig.events(client), ["Deleted /emptied", "Deleted /old"]);
}

#[test]
fn a_container_that_never_had_a_child_goes_after_its_limit() {
    let (mut rig, client) = Rig::with_client();
    let all = ["/unused", "/filled", "/young"].map(String::from);
    rig.must(client, &["/unused", "/filled"].map(|path| create_as(path, CreateMode::CONTAINER)));
    rig.now_ms += 1001;
    rig.must(client, &[create("/filled/x"), create_as("/young", CreateMode::CONTAINER), WATCH_ALL]);
    rig.tick_with(&all, 1000);
    assert_eq!(rig.events(client), ["Deleted /unused"]);
}

#[test]
fn a_quota_counts_its_subtree_and_refuses_growth_beyond_hard_limits() {
    let (mut rig, client) = Rig::with_client();
    let limits = "/zookeeper/quota/a/zookeeper_limits";
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    let usage = |rig: &Rig| String::from_utf8(rig.read(|it| it.get(stats)).0.unwrap()).unwrap();
    rig.must(client, &[create("/a"), create("/a/b"), set("/a/b", b"123")]);
    rig.must(client, &["/zookeeper/quota/a", limits, stats, "/ab"].map(create));
    rig.must(client, &[set(limits, b"count=-1,bytes=-1=;byteHardLimit=5;countHardLimit=3")]);
    rig.must(client, &[Request::Multi(vec![create("/a/c"), create("/a/d")])]);
    assert_eq!(usage(&rig), "count=2,bytes=3");
    rig.must(client, &[create("/a/c"), set("/a", b"45")]);
    assert_eq!(rig.ask(client, &create("/a/d")), Err(QuotaExceeded));
    assert_eq!(rig.ask(client, &set("/a/c", b"6")), Err(QuotaExceeded));
    rig.rules.enforces_quotas = false;
    rig.must(client, &[create("/a/d"), delete("/a/b")]);
    assert_eq!(usage(&rig), "count=3,bytes=2");
}

#[test]
fn a_full_tree_lets_clients_connect_and_make_room() {
    let (mut rig, client) = Rig::with_client();
    rig.must(client, &[create("/a"), set("/a", b"123")]);
    rig.rules.is_full = true;
    let client = rig.connect(1);
    assert_eq!(rig.ask(client, &create("/b")), Err(QuotaExceeded));
    assert_eq!(rig.ask(client, &set("/a", b"1234")), Err(QuotaExceeded));
    let ephemeral = |path| create_as(path, CreateMode::EPHEMERAL);
    rig.must(client, &[create("/taken"), ephemeral("/taken/job"), ephemeral("/lock")]);
    rig.must(client, &[set("/a", b"12"), delete("/a")]);
}
