//! The limits on records and connections.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use quorate_kit::{PATIENCE, eventually};

use super::{Limits, Site, read, swap};

#[test]
fn a_full_arbiter_drops_the_record_that_was_unread_for_longest_unless_all_are_in_use() {
    let site = Site::new();
    let (limits, client) = (Limits { records: 3, ..Limits::of_this_process() }, &mut site.client());
    let arbiter = site.start_within(limits);
    (1..=3).for_each(|pair| drop(swap(client, pair, "", "a").unwrap()));
    drop(arbiter);
    let arbiter = site.start_within(limits);
    assert!(swap(client, 4, "", "a").unwrap_err().contains("is full"), "a start counts as a read");
    assert_eq!(swap(client, 3, "a", "b").unwrap(), "b");
    assert_eq!(arbiter.status().counters.refused_swaps, 1);
    drop(arbiter);

    let arbiter = site.start_within(Limits { kept_for: Duration::ZERO, ..limits });
    [2, 1, 3].into_iter().for_each(|pair| drop(read(client, pair).unwrap()));
    assert_eq!(swap(client, 4, "", "a").unwrap(), "a");
    drop(arbiter);
    let _arbiter = site.start_within(limits);
    assert_eq!([1, 2, 3, 4].map(|pair| read(client, pair).unwrap()), ["a", "", "b", "a"]);
    assert_eq!(swap(client, 1, "a", "").unwrap(), "");
    assert_eq!(swap(client, 5, "", "a").unwrap(), "a", "an emptied record makes room");
}

#[test]
fn strangers_displace_only_each_other_and_nodes_have_a_limit() {
    let site = Site::new();
    let handshake = 100 * PATIENCE;
    let arbiter = site.start_within(Limits {
        nodes: 2,
        strangers: 4,
        handshake,
        ..Limits::of_this_process()
    });
    let [mut first, mut second, mut third] = [(); 3].map(|()| site.client());
    read(&mut first, 1).unwrap();
    let flood = [(); 20].map(|()| TcpStream::connect(&site.params.listen).unwrap());
    read(&mut second, 1).unwrap();
    for mut oldest in &flood[..16] {
        oldest.set_read_timeout(Some(PATIENCE)).unwrap();
        assert_eq!(oldest.read(&mut [0]).unwrap(), 0);
    }
    assert_eq!(arbiter.status().connections, 2);
    assert!(read(&mut third, 1).unwrap_err().contains("too many connections"));
    drop(first);
    eventually("a place is free", || read(&mut third, 1).is_ok());
}

#[test]
fn silent_connections_are_closed() {
    let (site, short) = (Site::new(), Duration::from_millis(100));
    let arbiter =
        site.start_within(Limits { handshake: short, silence: short, ..Limits::of_this_process() });
    let mut stranger = TcpStream::connect(&site.params.listen).unwrap();
    let client = &mut site.client();
    eventually("a node is admitted", || read(client, 1).is_ok());
    stranger.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(stranger.read(&mut [0]).unwrap(), 0);
    eventually("the node's connection is closed", || arbiter.status().connections == 0);
}
