//! The faults under which current reads are judged. Each begins while every node holds a lease, and
//! is left in place for the caller to heal.

use std::time::{Duration, Instant};

use quorate_harness::protocol::Request;

use super::{NODES, Stage, worker_of};
use crate::Result;

/// How long a fault is held, ms: longer than a lease and than the wait for its end.
const HOLD_MS: (u64, u64) = (550, 700);

/// A pause that ends at about the same time as the lease, ms.
const PAUSE_MS: (u64, u64) = (200, 450);

/// The delay of a slow link in each direction. Its node could still renew a lease in time.
const DELAY: Duration = Duration::from_millis(60);

/// For this long a slow node must stay without a lease. Packets are lost while the relay starts,
/// and a node that lost its lease only for that reason would get another one sooner.
const WINDOW: Duration = Duration::from_millis(1_500);

/// A fault by name.
#[derive(Clone, Copy)]
pub(super) struct Fault {
    pub(super) name: &'static str,
    /// Whether the victim is the leader, and not a follower.
    pub(super) hits_leader: bool,
    pub(super) inflict: fn(&mut Stage, usize) -> Result<()>,
}

/// A leader makes a follower that fails repeatedly wait longer and longer for its next lease. So
/// changes of the leader are spread over the list, which keeps the run short.
pub(super) const ALL: &[Fault] = &[
    follower("no fault", |stage, _| hold(stage, &[0, 1, 2])),
    follower("SIGSTOP follower", stop),
    leader("SIGSTOP leader", stop),
    follower("SIGKILL follower", kill),
    leader("SIGKILL leader", kill),
    follower("SIGSTOP worker", stop_worker),
    follower("SIGSTOP follower and worker", stop_both),
    leader("short SIGSTOP leader", pause),
    follower("short SIGSTOP follower", pause),
    leader("quick restart leader", restart),
    follower("quick restart follower", restart),
    follower("cut follower", cut),
    leader("cut leader", cut),
    follower("deaf follower", deafen),
    leader("deaf leader", deafen),
    follower("mute follower", mute),
    leader("mute leader", mute),
    leader("cut between followers", part_others),
    follower("slow follower", slow),
    follower("hand-over", hand_over),
    follower("hand-over, cut follower", cut_and_hand_over),
];

const fn leader(name: &'static str, inflict: fn(&mut Stage, usize) -> Result<()>) -> Fault {
    Fault { name, hits_leader: true, inflict }
}

const fn follower(name: &'static str, inflict: fn(&mut Stage, usize) -> Result<()>) -> Fault {
    Fault { name, hits_leader: false, inflict }
}

pub(super) fn others(node: usize) -> [usize; 2] {
    [(node + 1) % NODES, (node + 2) % NODES]
}

/// Holds the fault. The writers of these processes must commit while it lasts.
fn hold(stage: &mut Stage, processes: &[usize]) -> Result<()> {
    let time_ms = stage.random.between(HOLD_MS.0, HOLD_MS.1);
    stage.cluster.run_for(Duration::from_millis(time_ms))?;
    stage.await_commits(processes)
}

/// The node's worker runs on.
fn stop(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.nodes[node].pause()?;
    hold(stage, &others(node))
}

fn stop_worker(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.workers[node].pause()?;
    hold(stage, &[0, 1, 2])?;
    stage.cluster.workers[node].resume()
}

/// The worker wakes first, and finds the memory and the lease that its owner left.
fn stop_both(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.workers[node].pause()?;
    stop(stage, node)?;
    stage.cluster.workers[node].resume()?;
    stage.await_commits(&others(node).map(worker_of))
}

fn pause(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.nodes[node].pause()?;
    let time_ms = stage.random.between(PAUSE_MS.0, PAUSE_MS.1);
    stage.cluster.run_for(Duration::from_millis(time_ms))
}

fn kill(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.nodes[node].kill()?;
    hold(stage, &others(node))
}

/// The next process starts while the worker still has the lease of the last one.
fn restart(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.nodes[node].kill()?;
    stage.cluster.restart(node)
}

fn cut(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.lab().isolate(node)?;
    hold(stage, &others(node))
}

fn deafen(stage: &mut Stage, node: usize) -> Result<()> {
    others(node).into_iter().try_for_each(|other| stage.cluster.lab().deafen(node, other))?;
    hold(stage, &others(node))
}

fn mute(stage: &mut Stage, node: usize) -> Result<()> {
    others(node).into_iter().try_for_each(|other| stage.cluster.lab().deafen(other, node))?;
    hold(stage, &others(node))
}

/// Leases need only the links to the leader, so all nodes keep theirs.
fn part_others(stage: &mut Stage, leader: usize) -> Result<()> {
    let [one, other] = others(leader);
    stage.cluster.lab().part(one, other)?;
    hold(stage, &[0, 1, 2])?;
    stage.await_leases(&[0, 1, 2])
}

/// The node must lose its lease and go on reading, while the others commit without waiting for it.
fn slow(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.delay(node, DELAY)?;
    stage.await_commits(&[node])?;
    stage.until("the slow node keeps its lease, or slows the others", |stage| {
        let begun = Instant::now();
        let (reads, commits) = (stage.reads(&[node])?, stage.board.commits()?);
        stage.cluster.run_for(WINDOW)?;
        let (reads_now, commits_now) = (stage.reads(&[node])?, stage.board.commits()?);
        // A writer that waits for the slow node needs a round trip for each commit.
        let hindered = 1 + begun.elapsed().div_duration_f64(2 * DELAY) as u64;
        let is_fast = |it: &usize| commits_now[*it].count > commits[*it].count + hindered;
        let only_asks = reads_now.all > reads.all && reads_now.leased == reads.leased;
        Ok(only_asks && others(node).iter().all(is_fast))
    })
}

fn hand_over(stage: &mut Stage, node: usize) -> Result<()> {
    stage.cluster.operate(node, Request::Lead(node as u32))?;
    hold(stage, &[0, 1, 2])
}

/// The new leader inherits a lease whose holder it cannot reach.
fn cut_and_hand_over(stage: &mut Stage, node: usize) -> Result<()> {
    let leader = stage.cluster.await_leader()?;
    let heir = others(node).into_iter().find(|other| *other != leader).expect("there are two");
    stage.cluster.lab().isolate(node)?;
    stage.cluster.operate(heir, Request::Lead(heir as u32))?;
    hold(stage, &others(node))
}
