//! A node that was away catches up from its leader's disk, or else gets an image.

use super::{machines, write_checkpoint};
use crate::support::mini::{Machine, Mini, others, settings};
use quorate_cluster::wire::LEVEL_0_4;

const RANKS: [u32; 3] = [1, 1, 1];

struct Scene {
    mini: Mini,
    disks: Vec<Machine>,
    leader: usize,
    away: usize,
    commits: usize,
}

impl Scene {
    /// A cluster with some `records`, which keeps hardly any log in memory. One node is cut off.
    fn with(records: usize) -> Scene {
        Scene::at_rate(records, 0)
    }

    fn at_rate(records: usize, bytes_per_s: u64) -> Scene {
        let disks = machines(3);
        let mut mini = Mini::open_with(&RANKS, &disks, true, |settings| {
            settings.log_keep_bytes = 1_000;
            settings.image_rate_bytes_per_s = bytes_per_s;
            settings.core.max_append_bytes = 10_000;
            (settings.image_piece_objects, settings.window_bytes) = (100, 200);
        });
        mini.link_all();
        mini.run_until("a leader", |mini| mini.leader().is_some());
        mini.run(500);
        let leader = mini.leader().unwrap();
        for batch in 0..records / 100 {
            let names = Vec::from_iter((0..100).map(|number| format!("{batch} {number}")));
            mini.commit_all(leader, &Vec::from_iter(names.iter().map(String::as_str)));
        }
        mini.run(100);
        let [away, other] = others(leader);
        mini.cut(leader, away);
        mini.cut(other, away);
        let mut scene = Scene { mini, disks, leader, away, commits: 0 };
        scene.commit(30);
        scene
    }

    fn commit(&mut self, count: usize) {
        for _ in 0..count {
            self.commits += 1;
            self.mini.commit(self.leader, &self.commits.to_string());
        }
    }

    /// Waits until the node has the leader's data, and gives the number of images that took.
    fn images_to_catch_up(&mut self) -> u64 {
        let (leader, away) = (self.leader, self.away);
        let hash = |mini: &Mini, node: usize| mini.nodes[node].database.applier().state_hash();
        self.mini.run_until("the same data", |mini| hash(mini, away) == hash(mini, leader));
        self.mini.nodes[leader].replica.counters().images_sent
    }

    fn images_to_return(&mut self) -> u64 {
        self.mini.link(self.leader, self.away);
        self.images_to_catch_up()
    }
}

#[test]
fn a_log_that_is_shorter_than_the_state_spares_the_image() {
    assert_eq!(Scene::with(3_000).images_to_return(), 0);
}

#[test]
fn a_log_that_is_longer_than_the_state_does_not() {
    assert_eq!(Scene::with(0).images_to_return(), 1);
}

#[test]
fn the_log_is_sent_at_the_rate_that_the_user_has_set() {
    let mut scene = Scene::at_rate(3_000, 2_000);
    let began = scene.mini.now();
    assert_eq!(scene.images_to_return(), 0);
    assert!(scene.mini.now() - began > 1_000, "{} ms", scene.mini.now() - began);
}

#[test]
fn a_released_log_gives_way_to_an_image() {
    let mut scene = Scene::with(3_000);
    for _ in 0..2 {
        write_checkpoint(&mut scene.mini, scene.leader);
    }
    assert_eq!(scene.images_to_return(), 1);
}

#[test]
fn a_damaged_log_gives_way_to_an_image() {
    let mut scene = Scene::with(3_000);
    scene.disks[scene.leader].log.edit(|files| {
        let logs = files.iter_mut().filter(|(name, _)| name.ends_with(".log"));
        logs.for_each(|(_, bytes)| bytes.fill(7));
    });
    assert_eq!(scene.images_to_return(), 1);
    scene.commit(1);
}

#[test]
fn a_read_that_hangs_holds_up_no_commit_and_gives_way_to_an_image() {
    let mut scene = Scene::with(3_000);
    scene.mini.nodes[scene.leader].holds_reads = true;
    scene.mini.link(scene.leader, scene.away);
    let began = scene.mini.now();
    scene.commit(3);
    assert!(scene.mini.now() - began < settings(0, &RANKS).core.election_timeout);
    assert_eq!(scene.mini.nodes[scene.leader].log_reads.len(), 1);
    assert_eq!(scene.images_to_catch_up(), 1);
    scene.mini.nodes[scene.leader].holds_reads = false;
    scene.commit(1);
    assert_eq!(scene.images_to_catch_up(), 1, "the late answer does no harm");
}

#[test]
fn an_older_release_gets_an_image() {
    let mut scene = Scene::with(3_000);
    scene.mini.relink_without(scene.leader, scene.away, LEVEL_0_4);
    assert_eq!(scene.images_to_catch_up(), 1);
}

#[test]
fn the_log_behind_an_image_comes_from_the_disk() {
    let mut scene = Scene::with(3_000);
    let (leader, away) = (scene.leader, scene.away);
    for _ in 0..2 {
        write_checkpoint(&mut scene.mini, leader);
    }
    scene.mini.hold(move |from, _, _| from == away);
    scene.mini.link(leader, away);
    scene.mini.run(10);
    assert_eq!(scene.mini.nodes[leader].replica.counters().images_sent, 1);
    scene.commit(100);
    for _ in 0..2 {
        write_checkpoint(&mut scene.mini, leader);
    }
    let core = scene.mini.nodes[leader].replica.core().unwrap();
    let kept = core.entries_from(core.first()).count();
    assert!(kept < 20, "{kept} entries are in memory");
    scene.mini.release();
    assert_eq!(scene.images_to_catch_up(), 1);
}
