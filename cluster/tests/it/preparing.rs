//! Schema changes whose preparation takes long: replicas in one thread, where the test decides when
//! each node is ready.

use crate::support::mini::{DDL, Mini, MiniNode, ready, settings};
use quorate_cluster::ClusterError;
use quorate_cluster::replica::{PeerMessage, Request};
use quorate_engine::EvolveError;

const NODES: usize = 5;

/// A cluster in which one node has asked for more than [`DDL`] has, and all nodes prepare.
struct Scene {
    mini: Mini,
    leader: usize,
    asking: usize,
    /// Two further followers.
    others: [usize; 2],
}

impl Scene {
    fn new(members: &str) -> Self {
        let mut mini = Mini::start(&[1; NODES]);
        mini.commit_all(0, &["one", "two"]);
        mini.nodes.iter_mut().for_each(|node| node.holds_preparations = true);
        let leader = mini.leader().unwrap();
        let [asking, a, b] = [1, 2, 3].map(|step| (leader + step) % NODES);
        let mut scene = Self { mini, leader, asking, others: [a, b] };
        scene.restart(asking, members);
        scene.mini.run_until("all prepare", |mini| preparing(mini) == NODES);
        scene
    }

    fn restart(&mut self, node: usize, members: &str) {
        let mut own = settings(node as u32, &[1; NODES]);
        own.identity.incarnation.0 = 1_000_000 * u128::from(self.mini.now()) + node as u128;
        self.mini.boot_with(own, &DDL.replace("string name;", &format!("string name; {members}")));
        self.mini.nodes[node].holds_preparations = true;
        (0..NODES).filter(|other| *other != node).for_each(|other| self.mini.link(node, other));
    }

    fn finish_all_but(&mut self, slow: &[usize]) {
        for node in (0..NODES).filter(|node| !slow.contains(node)) {
            self.mini.finish_preparation(node);
        }
    }

    fn isolate(&mut self, node: usize) {
        (0..NODES).filter(|other| *other != node).for_each(|other| self.mini.cut(node, other));
    }
}

fn preparing(mini: &Mini) -> usize {
    mini.nodes.iter().filter(|node| node.preparations.1).count()
}

/// How many nodes have applied this index.
fn having(mini: &Mini, index: &str) -> usize {
    let classes = mini.nodes.iter().map(|node| &node.database.dictionary().classes()[0]);
    classes.filter(|class| class.index(index).is_some()).count()
}

fn elections(mini: &Mini) -> u64 {
    mini.nodes.iter().map(|node| node.replica.counters().elections_won).sum()
}

const INDEX: &str = "tree<name> in_order;";

#[test]
fn the_leader_does_not_wait_for_ever_for_a_slow_node() {
    let mut scene = Scene::new(INDEX);
    scene.finish_all_but(&[scene.others[0]]);
    scene.mini.run(4_000);
    assert_eq!(having(&scene.mini, "in_order"), 0);
    scene.mini.run_until("all have it", |mini| having(mini, "in_order") == NODES);
    scene.mini.run(50);
    assert_eq!(preparing(&scene.mini), 0);
}

/// An older release drops the leader's notices, and so does this network for one node.
#[test]
fn the_leader_does_not_wait_for_a_node_that_is_absent_or_does_not_answer() {
    let mut scene = Scene::new(INDEX);
    let [absent, older] = scene.others;
    scene.mini.hold(move |_, to, message| {
        to == older
            && matches!(message, PeerMessage::Submit { request: Request::SchemaChange(_), .. })
    });
    scene.isolate(absent);
    scene.finish_all_but(&scene.others.clone());
    scene.mini.run(2_200);
    assert_eq!(having(&scene.mini, "in_order"), NODES - 1);
}

#[test]
fn the_next_leader_finds_the_work_done() {
    let mut scene = Scene::new(INDEX);
    scene.isolate(scene.leader);
    let Scene { leader, .. } = scene;
    scene.mini.run_until("another leads", |mini| mini.leader().is_some_and(|new| new != leader));
    scene.finish_all_but(&[leader]);
    scene.mini.run_until("the others have it", |mini| having(mini, "in_order") == NODES - 1);
    assert!(scene.mini.nodes.iter().all(|node| node.preparations.0 == 1));
    scene.mini.run_until("the former leader gives up too", |mini| preparing(mini) == 0);
}

#[test]
fn a_preparation_ends_when_nobody_asks_any_more() {
    let mut scene = Scene::new(INDEX);
    scene.restart(scene.asking, "");
    scene.mini.run_until("all give up", |mini| preparing(mini) == 0);
    scene.mini.nodes.iter_mut().for_each(|node| node.holds_preparations = false);
    scene.mini.run(3_000);
    assert_eq!((having(&scene.mini, "in_order"), preparing(&scene.mini)), (0, 0));
}

#[test]
fn a_second_change_waits_for_the_first() {
    let mut scene = Scene::new(INDEX);
    scene.restart(scene.others[0], "date day = 0; tree<day> by_day;");
    scene.mini.run(15_000);
    assert_eq!(scene.mini.nodes[scene.leader].preparations, (1, true));
    scene.mini.nodes.iter_mut().for_each(|node| node.holds_preparations = false);
    scene.mini.run_until("the first", |mini| having(mini, "in_order") == NODES);
    scene.mini.run_until("the second", |mini| having(mini, "by_day") == NODES);
}

#[test]
fn a_node_hears_that_its_unique_index_is_impossible() {
    let mut scene = Scene::new("date day = 0; unique tree<day> by_day;");
    scene.finish_all_but(&[]);
    scene.mini.run(200);
    let end = &scene.mini.nodes[scene.asking].finished;
    let Some(Err(ClusterError::Schema(EvolveError::NotUnique { index, .. }))) = end else {
        panic!("{end:?}")
    };
    assert_eq!(index, "by_day");
    let is_done = |node: &MiniNode| node.finished.is_some() || !node.preparations.1;
    assert!(scene.mini.nodes.iter().all(is_done) && having(&scene.mini, "by_day") == 0);
    scene.mini.commit(scene.leader, "later");
}

mod slow {
    use super::*;

    #[test]
    fn commits_go_on_until_all_nodes_are_ready() {
        let mut scene = Scene::new(INDEX);
        let (before, slow) = (elections(&scene.mini), scene.others[0]);
        for round in 0..30 {
            let headway = scene.mini.nodes[scene.asking].replica.headway();
            if round == 25 {
                scene.finish_all_but(&[slow]);
            }
            scene.mini.run(1_000);
            scene.mini.commit(slow, &format!("fact {round}"));
            assert_eq!(having(&scene.mini, "in_order"), 0);
            assert_ne!(
                scene.mini.nodes[scene.asking].replica.headway(),
                headway,
                "it keeps waiting"
            );
        }
        let Scene { mut mini, asking, .. } = scene;
        mini.finish_preparation(slow);
        mini.run(200);
        assert_eq!((having(&mini, "in_order"), preparing(&mini)), (NODES, 0));
        assert!(ready(&mini, asking) && elections(&mini) == before);
        for node in &mini.nodes {
            assert_eq!(node.preparations.0, 1);
            assert!(node.knows("fact 29"));
            node.database.check().unwrap();
        }
    }
}
