//! Scenarios with one half-broken machine, which still answers heartbeats.
//!
//! Each fault lasts long enough for the [judge of health](crate::health). At its end the other
//! nodes must commit.

use std::time::{Duration, Instant};

use quorate_harness::protocol::Command;
use quorate_kit::PATIENCE;

use crate::cluster::Cluster;
use crate::health::{ANSWER_NS, Sound};
use crate::history::now_ns;
use crate::lab::Lab;
use crate::protocol::Order;
use crate::scenarios::Stage;
use crate::{Result, Trouble};

/// How long the sound nodes have for getting over the fault.
const NOTICE: Duration = Duration::from_nanos(ANSWER_NS);

/// How long they then have for a commit.
const PROOF: Duration = Duration::from_secs(3);

/// A starved process runs for this long,
const TURN: Duration = Duration::from_millis(20);

/// and then waits for this long.
const REST: Duration = Duration::from_millis(350);

/// What each sync of a slow disk takes, ms.
const SLOW_SYNC_MS: u64 = 500;

/// Lets a little time pass under a fault.
type Step<'a> = &'a dyn Fn(&mut Cluster) -> Result<()>;

/// A follower and then the leader receive no large packets.
pub fn no_large_packets_in(stage: &mut Stage) -> Result<()> {
    narrow(stage, "receives", |lab, node, others| lab.drop_large_packets(others, &[node]))
}

/// A follower and then the leader can send no large packets.
pub fn no_large_packets_out(stage: &mut Stage) -> Result<()> {
    narrow(stage, "sends", |lab, node, others| lab.drop_large_packets(&[node], others))
}

fn narrow(
    stage: &mut Stage,
    verb: &str,
    inflict: fn(&mut Lab, usize, &[usize]) -> Result<()>,
) -> Result<()> {
    for hits_leader in [false, true] {
        let (leader, follower) = stage.roles()?;
        let node = if hits_leader { leader } else { follower };
        stage.note(format!("{node} {verb} no large packets under leader {leader}"));
        let others = stage.all_but(&[node]);
        inflict(stage.cluster.lab(), node, &others)?;
        // One large request at the follower needs both directions of both nodes.
        stage.cluster.nodes[follower].post(Order::CommitLarge)?;
        endure(stage, node, &wait)?;
        stage.heal()?;
    }
    Ok(())
}

/// The leader runs in short turns, as under a quota of processor time.
pub fn starved_leader(stage: &mut Stage) -> Result<()> {
    let (leader, _) = stage.roles()?;
    stage.note(format!("leader {leader} is starved"));
    let starve = |cluster: &mut Cluster| {
        cluster.nodes[leader].pause()?;
        cluster.run_for(REST)?;
        cluster.nodes[leader].resume()?;
        cluster.run_for(TURN)
    };
    endure(stage, leader, &starve)?;
    await_other_leader(stage, leader, &starve)
}

/// The leader's disk is slow.
pub fn slow_disk(stage: &mut Stage) -> Result<()> {
    let (leader, _) = stage.roles()?;
    stage.note(format!("leader {leader} has a slow disk"));
    stage.cluster.nodes[leader].post(Command::DelaySyncs(SLOW_SYNC_MS))?;
    endure(stage, leader, &wait)?;
    await_other_leader(stage, leader, &wait)?;
    stage.cluster.nodes[leader].post(Command::DelaySyncs(0))
}

fn wait(cluster: &mut Cluster) -> Result<()> {
    cluster.run_for(TURN)
}

/// Holds the fault for this long, and returns the time at the end.
fn hold(stage: &mut Stage, time: Duration, step: Step<'_>) -> Result<u64> {
    let until = Instant::now() + time;
    while Instant::now() < until {
        step(&mut stage.cluster)?;
    }
    Ok(now_ns())
}

/// Holds the fault of one node, and notes for the judge that the others must commit meanwhile.
fn expect_commits(stage: &mut Stage, broken: usize, step: Step<'_>) -> Result<()> {
    let from_ns = now_ns();
    let to_ns = hold(stage, PROOF, step)?;
    let nodes = stage.all_but(&[broken]);
    stage.sound.push(Sound { nodes, from_ns, to_ns });
    Ok(())
}

fn endure(stage: &mut Stage, broken: usize, step: Step<'_>) -> Result<()> {
    hold(stage, NOTICE, step)?;
    expect_commits(stage, broken, step)
}

fn await_other_leader(stage: &mut Stage, slow: usize, step: Step<'_>) -> Result<()> {
    let until = Instant::now() + PATIENCE;
    while stage.cluster.leader().is_none_or(|leader| leader == slow) {
        if Instant::now() > until {
            return Err(Trouble::new(format!("the slow node {slow} keeps the lead")));
        }
        step(&mut stage.cluster)?;
    }
    expect_commits(stage, slow, step)
}
