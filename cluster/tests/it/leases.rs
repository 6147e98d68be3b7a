//! Read leases, attacked where a current read could be stale: replicas in one thread, with the test
//! controlling the network. After every millisecond, each lease that lasts must show every commit
//! that was reported.

use std::sync::Arc;
use std::time::Duration;

use crate::support::mini::{Machine, Mini, has_entries, others, ready, settings};
use quorate_cluster::replica::{
    Input, LEASE_MS, LEASE_WAIT_MS, LeaseMessage, PeerMessage, ReplicaSettings,
};
use quorate_cluster::wire::{READS_LEASES, READS_PATCHES};
use quorate_cluster::{AdminAnswer, AdminRequest};
use quorate_consensus::{Body, Identity, NodeId};
use quorate_engine::released_texts::{DISK_IS_FULL, RESERVE_REPORTS};
use quorate_engine::{Acknowledge, CommitError, CommitOptions, Index, Outcome, TransactionId};

type Tweak = fn(&mut ReplicaSettings);

/// Three nodes, of which some have current readers.
struct Scene {
    mini: Mini,
    readers: Vec<usize>,
    /// The lease and the visible log index of a dead process, which its workers still read.
    dead: Option<(u64, Index)>,
    is_stale: bool,
}

impl Scene {
    /// Also returns the leader, and then its followers.
    fn start(tweak: Tweak) -> (Self, [usize; 3]) {
        Self::of(Mini::start_with(&[1, 1, 1], tweak))
    }

    fn of(mut mini: Mini) -> (Self, [usize; 3]) {
        mini.run(1_000);
        let leader = mini.leader().unwrap();
        let [first, second] = others(leader);
        (Self { mini, readers: Vec::new(), dead: None, is_stale: false }, [leader, first, second])
    }

    fn has_lease(&self, node: usize) -> bool {
        self.mini.nodes[node].lease_until > self.mini.now()
    }

    fn read_at(&mut self, nodes: &[usize]) {
        self.readers = nodes.to_vec();
        self.pass_until(|scene| nodes.iter().all(|node| scene.has_lease(*node)));
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms {
            let now = self.mini.now();
            self.readers.iter().for_each(|node| self.mini.nodes[*node].replica.want_lease(now));
            self.mini.run(1);
            let reported = self.reported();
            let living = self.mini.nodes.iter();
            let living = living.map(|node| (node.lease_until, node.database.visible_index()));
            let is_stale = |(until, visible)| until > self.mini.now() && visible < reported;
            self.is_stale |= living.chain(self.dead).any(is_stale);
        }
    }

    /// Returns how long that took.
    fn pass_until(&mut self, is_so: impl Fn(&Self) -> bool) -> u64 {
        let start = self.mini.now();
        while !is_so(self) {
            assert!(self.mini.now() < start + 10_000, "in vain");
            self.pass(1);
        }
        self.mini.now() - start
    }

    fn reported(&self) -> Index {
        let mut all = Vec::new();
        for node in &self.mini.nodes {
            all.extend(node.completed.values().filter_map(|result| match result {
                Ok(done) => Some(done.index),
                Err(CommitError::NotEverywhere { index, .. }) => Some(*index),
                Err(_) => None,
            }));
            all.extend(node.called.values().flatten().map(|result| result.index));
            all.extend(node.outcomes.values().flatten().filter_map(|outcome| match outcome {
                Outcome::Committed(index) => Some(*index),
                _ => None,
            }));
        }
        all.into_iter().max().unwrap_or_default()
    }

    fn submit(&mut self, node: usize, options: CommitOptions) -> TransactionId {
        let name = format!("at {}", self.mini.now());
        self.mini.submit_with(node, &name, options)
    }

    /// Returns how long the commit took.
    fn commit(&mut self, node: usize) -> u64 {
        let id = self.submit(node, CommitOptions::default());
        let took = self.pass_until(|scene| scene.mini.nodes[node].completed.contains_key(&id));
        assert!(self.mini.nodes[node].completed[&id].is_ok());
        self.pass(1);
        took
    }

    /// Commits every 20 ms for so long, and returns how long the commits waited beyond a tick.
    fn stalls(&mut self, node: usize, time_ms: u64) -> u64 {
        let (end, mut waited_ms) = (self.mini.now() + time_ms, 0);
        while self.mini.now() < end {
            waited_ms += self.commit(node).saturating_sub(1);
            // Only the answers of the newest commit matter, and each tick looks at all.
            self.mini.nodes[node].completed.clear();
            self.pass(20);
        }
        waited_ms
    }

    /// Its links look whole, and carry nothing.
    fn silence(&mut self, node: usize) {
        self.mini.hold(move |from, to, _| from == node || to == node);
    }

    fn cut_off(&mut self, node: usize) {
        others(node).into_iter().for_each(|other| self.mini.cut(node, other));
    }
}

fn is_renewal(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::Lease(LeaseMessage::Renewed { .. }) | PeerMessage::ReadIndex { .. }
    )
}

fn silent_holder(tweak: Tweak) -> Scene {
    let (mut scene, [_, holder, other]) = Scene::start(tweak);
    scene.read_at(&[holder]);
    scene.silence(holder);
    assert!(scene.commit(other) <= LEASE_WAIT_MS + 1);
    scene
}

fn outcome_of_a_commit_that_ran_out_of_time(tweak: Tweak) -> Scene {
    let (mut scene, [leader, holder, other]) = Scene::start(tweak);
    scene.read_at(&[holder]);
    scene.silence(holder);
    let id = scene.submit(other, CommitOptions::default().limit(Duration::from_millis(50)));
    scene.pass(51);
    assert_eq!(scene.mini.nodes[other].completed[&id], Err(CommitError::InDoubt(id)));
    let index = scene.mini.nodes[other].settled[&id].unwrap();
    assert!(scene.mini.nodes[other].replica.acknowledged() < index);
    let question = scene.mini.ask_outcome(leader, id, 5_000);
    scene.pass(LEASE_WAIT_MS);
    assert_eq!(scene.mini.nodes[leader].outcomes[&question], Ok(Outcome::Committed(index)));
    scene
}

/// The holder gets no entries, and an answer to its renewal only after `late_ms`. It misses the
/// request to give up its lease, as an earlier release does.
fn late_renewal(tweak: Tweak, late_ms: u64) -> Scene {
    let (mut scene, [leader, holder, _]) = Scene::start(tweak);
    scene.read_at(&[holder]);
    let is_missed = |it: &PeerMessage| {
        has_entries(it) || matches!(it, PeerMessage::Lease(LeaseMessage::Released { .. }))
    };
    scene.mini.hold(move |_, to, it| to == holder && (is_renewal(it) || is_missed(it)));
    scene.pass(LEASE_MS / 3);
    scene.submit(leader, CommitOptions::default());
    scene.pass(late_ms);
    scene.mini.hold(move |_, to, it| to == holder && is_missed(it));
    scene.pass(2 * LEASE_WAIT_MS);
    assert!(!scene.has_lease(holder) && scene.reported() > Index(0));
    scene
}

fn released_lease(tweak: Tweak) -> Scene {
    let (mut scene, [leader, holder, other]) = Scene::start(tweak);
    scene.read_at(&[leader, holder]);
    scene.readers.clear();
    for node in [leader, holder] {
        scene.mini.nodes[node].replica.release_lease();
    }
    scene.pass(1);
    scene.cut_off(leader);
    assert!(scene.commit(other) < 100, "only the election is waited for");
    scene
}

/// The leader asks a slow holder to give up its lease.
fn revoked_lease(tweak: Tweak) -> Scene {
    let (mut scene, [leader, holder, _]) = Scene::start(tweak);
    scene.read_at(&[holder]);
    scene.mini.late = Some((holder, 30));
    assert!((0..12).any(|_| scene.commit(leader) <= 1), "commits still wait");
    scene
}

fn leader_with_a_lease_is_cut_off(tweak: Tweak) -> Scene {
    let (mut scene, [leader, first, _]) = Scene::start(tweak);
    scene.read_at(&[leader]);
    scene.cut_off(leader);
    assert!(scene.commit(first) <= LEASE_WAIT_MS + 20);
    scene
}

fn holder_restarts_at_once(tweak: Tweak) -> Scene {
    let disks: [Machine; 3] = Default::default();
    let mut mini = Mini::open_with(&[1, 1, 1], &disks, true, tweak);
    mini.link_all();
    mini.commit_when_ready("before");
    let (mut scene, [_, holder, _]) = Scene::of(mini);
    scene.read_at(&[holder]);
    let old = &mut scene.mini.nodes[holder];
    scene.dead = Some((old.lease_until, old.database.visible_index()));
    old.storage = None;
    scene.mini.reboot(settings(holder as u32, &[1, 1, 1]), disks[holder].open(true, 1));
    others(holder).into_iter().for_each(|other| scene.mini.link(holder, other));
    scene.pass_until(|scene| ready(&scene.mini, holder));
    assert!(scene.commit(holder) <= LEASE_WAIT_MS);
    scene.read_at(&[holder]);
    scene
}

fn newcomer_commits(tweak: Tweak) -> Scene {
    let (mut scene, [_, holder, newcomer]) = Scene::start(tweak);
    scene.read_at(&[holder]);
    let mut anew = settings(newcomer as u32, &[1, 1, 1]);
    anew.identity = Identity::new(newcomer as u32, 1 << 70);
    tweak(&mut anew);
    scene.mini.boot(anew);
    others(newcomer).into_iter().for_each(|other| scene.mini.link(newcomer, other));
    scene.pass_until(|scene| ready(&scene.mini, newcomer));
    assert!(scene.has_lease(holder), "the lease outlasts a change of members");
    scene.silence(holder);
    scene.commit(newcomer);
    scene
}

fn recovery_by_a_node_that_missed_the_grant(tweak: Tweak) -> Scene {
    let (mut scene, [leader, holder, survivor]) = Scene::start(tweak);
    scene.cut_off(survivor);
    scene.read_at(&[holder]);
    scene.mini.cut(leader, holder);
    let answer = scene.mini.operate_now(survivor, AdminRequest::Recover);
    assert!(matches!(answer, AdminAnswer::Recovered(_)));
    assert!(scene.commit(survivor) <= LEASE_WAIT_MS + 20);
    scene
}

#[test]
fn no_lease_lasts_without_a_reported_commit() {
    let sound: Tweak = |_| {};
    assert!(!silent_holder(sound).is_stale);
    assert!(!outcome_of_a_commit_that_ran_out_of_time(sound).is_stale);
    assert!(!late_renewal(sound, 110).is_stale);
    assert!(!late_renewal(sound, 600).is_stale);
    assert!(!released_lease(sound).is_stale);
    assert!(!revoked_lease(sound).is_stale);
    assert!(!leader_with_a_lease_is_cut_off(sound).is_stale);
    assert!(!holder_restarts_at_once(sound).is_stale);
    assert!(!newcomer_commits(sound).is_stale);
    assert!(!recovery_by_a_node_that_missed_the_grant(sound).is_stale);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn each_planted_bug_in_the_rules_gives_a_stale_read() {
    use quorate_cluster::replica::ReplicaBug::*;

    assert!(silent_holder(|it| it.bug = Some(AnswerBeforeHolders)).is_stale);
    assert!(silent_holder(|it| it.bug = Some(AnswerWaitsTooShort)).is_stale);
    assert!(silent_holder(|it| it.bug = Some(RenewalNotNoted)).is_stale);
    assert!(outcome_of_a_commit_that_ran_out_of_time(|it| it.bug = Some(OutcomeNotHeld)).is_stale);
    assert!(late_renewal(|it| it.bug = Some(LeaseBeforeApplied), 110).is_stale);
    assert!(late_renewal(|it| it.bug = Some(LeaseFromAnswer), 600).is_stale);
    assert!(released_lease(|it| it.bug = Some(ReleasedLeaseUsed)).is_stale);
    assert!(revoked_lease(|it| it.bug = Some(ReleasedLeaseUsed)).is_stale);
    assert!(leader_with_a_lease_is_cut_off(|it| it.bug = Some(NewLeaderIgnoresLeases)).is_stale);
    assert!(holder_restarts_at_once(|it| it.bug = Some(RestartedHolderCounts)).is_stale);
    assert!(newcomer_commits(|it| it.bug = Some(HoldersLostInImage)).is_stale);
    let recovery = recovery_by_a_node_that_missed_the_grant;
    assert!(recovery(|it| it.bug = Some(RecoveryIgnoresLeases)).is_stale);
}

#[test]
fn leases_last_beside_commits_a_hand_over_and_a_broken_link_between_followers() {
    let (mut scene, [leader, first, second]) = Scene::start(|_| {});
    scene.read_at(&[0, 1, 2]);
    let granted = scene.mini.nodes[leader].database.visible_index();
    scene.mini.operate(leader, AdminRequest::TransferLeadership { to: NodeId(first as u32) });
    scene.pass_until(|scene| scene.mini.leader() == Some(first));
    scene.mini.cut(leader, second);
    for round in 0..400 {
        assert!(scene.commit(round % 3) <= 1);
        assert!((0..3).all(|node| scene.has_lease(node)), "in round {round}");
    }
    assert!(!scene.is_stale);
    assert_eq!(scene.reported().0, granted.0 + 400, "renewals take no log index");
}

#[test]
fn a_cluster_without_current_readers_sends_nothing_about_leases() {
    let (mut scene, [leader, holder, other]) = Scene::start(|_| {});
    scene.read_at(&[holder]);
    scene.readers.clear();
    assert!(scene.pass_until(|scene| !scene.has_lease(holder)) <= 3_001);
    scene.pass(1);
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), Index(2), "a grant and its end");
    scene.mini.hold(|_, _, message| {
        assert!(!matches!(message, PeerMessage::Lease(_)), "{message:?}");
        false
    });
    scene.cut_off(leader);
    assert!(scene.commit(other) < 100);
    scene.pass(1_000);
}

#[test]
fn commits_wait_for_a_silent_holder_once() {
    let mut scene = silent_holder(|_| {});
    let leader = scene.mini.leader().unwrap();
    assert!(scene.commit(leader) + scene.commit(others(leader)[1]) <= 2);
}

#[test]
fn the_election_after_a_frozen_leader_counts_towards_the_wait_for_its_lease() {
    let (mut scene, [leader, first, _]) = Scene::start(|_| {});
    scene.read_at(&[0, 1, 2]);
    scene.commit(first);
    scene.silence(leader);
    assert!(scene.commit(first) <= LEASE_WAIT_MS + 20);
    assert!(scene.commit(first) <= 1 && !scene.is_stale);
}

#[test]
fn a_commit_is_answered_although_the_quorum_is_lost_while_it_waits() {
    let (mut scene, [leader, holder, other]) = Scene::start(|_| {});
    scene.read_at(&[holder]);
    scene.cut_off(holder);
    scene.mini.nodes[leader].procedures.register("nothing", Arc::new(|_, _, _| Ok(Vec::new())));
    let call = scene.mini.call(other, "nothing", b"");
    let everywhere = CommitOptions::default().acknowledge(Acknowledge::AllLive);
    let commits = [scene.submit(other, CommitOptions::default()), {
        scene.pass(1);
        scene.submit(other, everywhere)
    }];
    scene.pass(5);
    scene.mini.cut(leader, other);
    assert!(
        scene.mini.nodes[other].completed.is_empty() && scene.mini.nodes[other].called.is_empty()
    );
    scene.pass(LEASE_WAIT_MS);
    assert!(scene.mini.nodes[other].completed[&commits[0]].is_ok());
    assert!(scene.mini.nodes[other].called[&call].is_ok());
    assert_eq!(scene.mini.nodes[other].through, [commits[1]], "it waits for the live nodes next");
    assert!(!scene.is_stale);
}

#[test]
fn a_node_that_is_turned_away_leaves_its_held_commits_in_doubt() {
    for acknowledge in [Acknowledge::Quorum, Acknowledge::AllLive] {
        let (mut scene, [leader, holder, other]) = Scene::start(|_| {});
        scene.read_at(&[holder]);
        scene.silence(holder);
        let id = scene.submit(other, CommitOptions::default().acknowledge(acknowledge));
        scene.pass(5);
        scene.mini.step(other, Input::TurnedAway { node: NodeId(leader as u32) });
        assert_eq!(scene.mini.nodes[other].completed[&id], Err(CommitError::InDoubt(id)));
    }
}

#[test]
fn a_node_that_detaches_answers_its_held_commits_first() {
    let (mut scene, [_, holder, other]) = Scene::start(|_| {});
    scene.read_at(&[holder]);
    let is_report =
        |it: &PeerMessage| matches!(it, PeerMessage::Lease(LeaseMessage::Report { .. }));
    scene.mini.hold(move |from, _, message| from == holder && is_report(message));
    let id = scene.submit(other, CommitOptions::default());
    scene.mini.step(other, Input::Detach);
    scene.pass_until(|scene| scene.mini.nodes[other].finished.is_some());
    assert!(scene.mini.nodes[other].completed[&id].is_ok() && !scene.is_stale);
    assert_eq!(scene.mini.nodes[other].finished, Some(Ok(())));
}

#[test]
fn recovery_holds_the_answers_that_it_settles() {
    let (mut scene, [leader, holder, other]) = Scene::start(|_| {});
    // The followers' next term grants a lease, of which the old leader knows nothing.
    scene.silence(leader);
    let id = scene.submit(leader, CommitOptions::default());
    scene.pass(1);
    scene.cut_off(leader);
    scene.read_at(&[holder]);
    scene.mini.cut(holder, other);
    let answer = scene.mini.operate_now(leader, AdminRequest::Recover);
    assert!(matches!(answer, AdminAnswer::Recovered(_)));
    scene.pass(LEASE_WAIT_MS + 20);
    assert!(scene.mini.nodes[leader].completed[&id].is_ok() && !scene.is_stale);
}

#[test]
fn a_release_that_the_leader_missed_is_repeated() {
    let (mut scene, [leader, holder, _]) = Scene::start(|_| {});
    scene.read_at(&[holder]);
    scene.mini.cut(leader, holder);
    scene.readers.clear();
    scene.mini.nodes[holder].replica.release_lease();
    scene.pass(1);
    scene.mini.link(leader, holder);
    scene.read_at(&[holder]);
    assert!(scene.commit(leader) <= 1 && !scene.is_stale);
}

#[test]
fn a_holder_that_keeps_commits_waiting_loses_its_lease_for_ever_longer() {
    let (mut scene, [leader, slow, _]) = Scene::start(|_| {});
    scene.read_at(&[slow]);
    let (start, mut waited_ms) = (scene.mini.now(), 0);
    while scene.mini.now() < start + 10_000 {
        scene.mini.hold(move |_, to, message| to == slow && has_entries(message));
        let id = scene.submit(leader, CommitOptions::default());
        scene.pass(60);
        waited_ms += 60 * u64::from(!scene.mini.nodes[leader].completed.contains_key(&id));
        scene.mini.release();
        scene.pass(1);
    }
    assert!((240..4_000).contains(&waited_ms), "commits waited for {waited_ms} ms of 10 000");
    assert!(!scene.is_stale);
}

/// Three nodes whose elections take as long as in `quorate serve`, so that a late one follows on.
fn patient_scene() -> (Scene, [usize; 3]) {
    Scene::start(|settings| settings.core.election_timeout = 1_000)
}

#[test]
fn a_holder_that_becomes_late_or_deaf_stalls_commits_for_half_a_second_in_a_minute() {
    // Only a node within the longest round trip could get a lease again later in the minute.
    for late_ms in [30, 90, 150, 290, 800, 100_000] {
        let (mut scene, [leader, holder, _]) = patient_scene();
        scene.read_at(&[holder]);
        scene.pass(late_ms % 75);
        scene.mini.late = Some((holder, late_ms));
        let waited_ms = scene.stalls(leader, if late_ms == 90 { 60_000 } else { 4_000 });
        assert!((1..=500).contains(&waited_ms), "{waited_ms} ms for one {late_ms} ms late");
        assert!(!scene.is_stale && !scene.has_lease(holder));
    }
}

#[test]
fn a_distant_node_gets_no_lease_until_it_is_near() {
    let (mut scene, [leader, distant, _]) = patient_scene();
    scene.mini.late = Some((distant, 300));
    scene.readers = vec![distant];
    scene.pass(10_000);
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), Index(0), "nothing is logged");
    scene.mini.late = Some((distant, 60));
    assert!(scene.pass_until(|scene| scene.has_lease(distant)) < 1_500);
}

#[test]
fn a_holder_that_acknowledges_no_entry_is_not_renewed() {
    let (mut scene, [leader, holder, other]) = patient_scene();
    scene.read_at(&[holder]);
    let is_answer = |it: &PeerMessage| matches!(it, PeerMessage::Core(_));
    scene.mini.hold(move |from, _, message| from == holder && is_answer(message));
    scene.commit(other);
    assert!(scene.pass_until(|scene| !scene.has_lease(holder)) < 600);
    scene.pass(LEASE_WAIT_MS);
    let ended = scene.mini.nodes[leader].database.visible_index();
    scene.pass(800);
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), ended, "no grant follows");
}

#[test]
fn large_commits_bar_no_node_from_leases() {
    let (mut scene, [leader, first, second]) = patient_scene();
    scene.read_at(&[0, 1, 2]);
    scene.mini.hold_jobs(100);
    for round in 0..8 {
        let names: Vec<_> = (0..500).map(|number| format!("{round} {number}")).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let submission = scene.mini.prepare_all(leader, &names);
        scene.mini.step(leader, Input::Submit((&submission).into(), CommitOptions::default()));
        // The leader certifies and applies, and its followers take longer.
        for node in [leader, leader, first, second] {
            scene.pass(500);
            assert!(scene.mini.nodes[node].job.is_some());
            scene.mini.finish_job(node);
        }
        let took_ms = scene.pass_until(|scene| {
            assert!(scene.mini.nodes.iter().all(|node| node.job.is_none()));
            (0..3).all(|node| scene.has_lease(node))
        });
        assert!(took_ms < 200, "{took_ms} ms in round {round}");
    }
    assert!(!scene.is_stale);
}

#[test]
fn no_lease_is_granted_from_the_reserve_of_full_disks() {
    let (mut scene, [leader, first, second]) = Scene::start(|_| {});
    let full = format!("{DISK_IS_FULL}{}: no space", RESERVE_REPORTS[0].1);
    for node in [first, second] {
        scene.mini.step(node, Input::DiskTrouble(Some(full.clone())));
    }
    scene.pass(10);
    scene.readers = vec![leader, first];
    scene.pass(2_000);
    assert!(scene.mini.nodes.iter().all(|node| node.database.visible_index() == Index(0)));
    scene.mini.step(second, Input::DiskTrouble(None));
    scene.read_at(&[leader, first]);
}

#[test]
fn grants_do_not_pile_up_in_a_log_that_cannot_commit() {
    let (mut scene, [leader, ..]) = patient_scene();
    let logged = |scene: &Scene| scene.mini.nodes[leader].replica.core().unwrap().last().0;
    let before = logged(&scene);
    scene.mini.hold(|_, _, message| has_entries(message));
    scene.readers = vec![leader];
    scene.pass(1_400);
    assert_eq!(logged(&scene), before.next());
}

#[test]
fn a_node_that_is_denied_leases_reads_current_data_without_one() {
    let (mut scene, [leader, denied, _]) = Scene::start(|settings| settings.takes_leases = false);
    let token = scene.mini.ask(denied, quorate_cluster::Freshness::Current, 100);
    scene.readers = vec![leader, denied];
    scene.pass(1_000);
    assert_eq!(scene.mini.nodes[denied].fresh[&token], Ok(Index(0)));
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), Index(0), "nothing is logged");
    assert_eq!(scene.mini.nodes[denied].replica.lease_status().unleased_reads, 1);
}

#[test]
fn the_status_names_the_holder_and_counts_the_waits_for_it() {
    let (mut scene, [leader, holder, _]) = Scene::start(|_| {});
    scene.read_at(&[holder]);
    scene.mini.late = Some((holder, 8));
    let took_ms = scene.commit(leader) + scene.commit(leader);
    let [own, other] = [leader, holder].map(|node| scene.mini.nodes[node].replica.lease_status());
    assert_eq!((own.is_held, other.is_held, own.waits, other.waits), (false, true, 2, 0));
    assert!((14..=took_ms).contains(&own.wait_ms), "{own:?} after {took_ms} ms");
}

#[test]
fn no_lease_is_granted_or_renewed_beside_an_older_release() {
    let (mut scene, [leader, holder, older]) = Scene::start(|_| {});
    let set_release = |scene: &mut Scene, knows_leases| {
        scene.mini.relink_without(leader, older, if knows_leases { 0 } else { READS_LEASES });
        scene.cut_off(older); // it may come back as it was
    };
    set_release(&mut scene, false);
    scene.readers = vec![leader, holder];
    scene.pass(2_000);
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), Index(0), "nothing is logged");
    set_release(&mut scene, true);
    scene.read_at(&[leader, holder]);
    set_release(&mut scene, false);
    scene.pass(LEASE_WAIT_MS + 20);
    assert_eq!(scene.mini.nodes[leader].database.visible_index(), Index(4), "both have ended");
}

/// It would stop at the grant, and of two nodes the other cannot complete the removal alone.
#[test]
fn no_lease_is_granted_until_the_removal_of_an_older_node_is_complete() {
    let mut mini = Mini::start(&[1, 1]);
    mini.relink_without(0, 1, READS_LEASES | READS_PATCHES);
    mini.commit_when_ready("old");
    mini.run(1_000);
    let leader = mini.leader().unwrap();
    let older = NodeId(1 - leader as u32);
    let logged = |mini: &Mini| mini.nodes[leader].replica.core().unwrap().last().0;
    let is_removed =
        |mini: &Mini| mini.nodes[leader].replica.member_list().unwrap().is_removed(older);
    mini.delay_ms = 20;
    mini.operate(leader, AdminRequest::RemoveNode { node: older });
    mini.run_until("it has left the list", is_removed);
    assert!(!mini.nodes[leader].replica.may_send_patches());

    let (before, now) = (logged(&mini), mini.now());
    mini.nodes[leader].replica.want_lease(now);
    mini.run_until("the lease is granted", |mini| mini.nodes[leader].lease_until > now);
    let core = mini.nodes[leader].replica.core().unwrap();
    let last_config = core.committed_config().0;
    let early = core.entries_from(before.next()).filter(|entry| entry.index < last_config);
    assert_eq!(early.filter(|entry| matches!(entry.body, Body::Window { .. })).count(), 0);
}
