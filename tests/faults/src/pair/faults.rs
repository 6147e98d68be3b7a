//! The faults of a pair. Each begins with a whole pair, and is left for the caller to heal.

use std::time::Duration;

use quorate_harness::protocol::Request;
use quorate_kit::Random;

use super::table::Outage;
use super::{NODES, Plan, Stage};
use crate::cluster::Storage;
use crate::history::now_ns;
use crate::protocol::Order;
use crate::{Result, Trouble};

/// How long a fault lasts after the survivor's first commit, ms. The other node may still read.
const AFTER_MS: (u64, u64) = (50, 250);

/// A time in which a node would have claimed, won and committed, ms.
const TAKEOVER_MS: (u64, u64) = (700, 900);

/// Delays the winner's links during a return, which would else be over before a fault can hit it.
const RETURN_DELAY: Duration = Duration::from_millis(10);

/// From the returning node's link to the next fault, ms: about a dozen delayed round trips.
const RETURN_MS: (u64, u64) = (0, 250);

/// The delay of a slow machine's packets, each way. That is more than the election timeout.
const LATE: Duration = Duration::from_millis(400);

/// Long enough for a link that a large packet blocks to time out, ms.
const BLOCKED_LINK_MS: (u64, u64) = (1_000, 4_000);

/// Gets the leader, and returns the outage if a node must go on.
type Inflict = fn(&mut Stage, usize) -> Result<Option<Outage>>;

/// A fault by name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) name: &'static str,
    /// How often it gives a node a reason to go on alone.
    pub(super) takeovers_max: usize,
    /// Without disks it loses the only copy of the data.
    needs_disks: bool,
    pub(super) inflict: Inflict,
}

pub(super) const ALL: &[Fault] = &[
    fault("no fault", 0, |stage, leader| calm(stage, leader, TAKEOVER_MS).map(Some)),
    fault("SIGKILL leader", 1, |stage, leader| kill(stage, leader).map(Some)),
    fault("SIGKILL follower", 1, |stage, leader| kill(stage, other(leader)).map(Some)),
    fault("SIGSTOP either", 1, stop),
    fault("cut link", 1, cut),
    fault("isolate leader", 1, |stage, leader| isolate(stage, leader).map(Some)),
    fault("isolate follower", 1, |stage, leader| isolate(stage, other(leader)).map(Some)),
    fault("gray, deaf", 1, deaf),
    fault("gray, mute", 1, mute),
    fault("gray, small packets", 1, small_packets),
    fault("sick leader", 2, sick_leader),
    fault("late bytes", 2, late_bytes),
    fault("cut link, recover", 1, recover_at_loser),
    fault("return, SIGKILL returner", 2, kill_returner),
    Fault { needs_disks: true, ..fault("return, SIGKILL winner", 3, kill_winner) },
    fault("return, cut link", 2, cut_return),
    fault("SIGKILL arbiter", 0, kill_arbiter),
    fault("arbiter back in a cut", 1, cut_without_arbiter),
];

/// The faults of all cycles: the chosen ones in a random order, again and again.
pub(super) fn deal(plan: &Plan) -> Result<Vec<Fault>> {
    let mut chosen = ALL.to_vec();
    chosen.retain(|fault| !fault.needs_disks || plan.storage == Storage::Disk);
    let names: Vec<&str> = chosen.iter().map(|fault| fault.name).collect();
    let is_unknown = |part: &&String| !names.iter().any(|name| name.contains(*part));
    if let Some(part) = plan.faults.iter().find(is_unknown) {
        return Err(Trouble::new(format!("no fault `{part}`; choose from {names:?}")));
    }
    if !plan.faults.is_empty() {
        chosen.retain(|fault| plan.faults.iter().any(|part| fault.name.contains(part)));
    }
    let mut random = Random::new(plan.seed);
    let mut left = Vec::new();
    let next = |_| {
        if left.is_empty() {
            left.clone_from(&chosen);
        }
        left.swap_remove(random.index(left.len()))
    };
    Ok((0..plan.cycles).map(next).collect())
}

const fn fault(name: &'static str, takeovers_max: usize, inflict: Inflict) -> Fault {
    Fault { name, takeovers_max, needs_disks: false, inflict }
}

fn other(node: usize) -> usize {
    1 - node
}

/// Both nodes must still commit after this time.
fn calm(stage: &mut Stage, leader: usize, time_ms: (u64, u64)) -> Result<Outage> {
    let from_ns = now_ns();
    stage.hold(time_ms)?;
    let since_ns = now_ns();
    stage.await_both("not both nodes commit", |view| view.committed_ns > since_ns)?;
    Ok(Outage { survivor: leader, from_ns, in_place_ns: from_ns })
}

fn kill(stage: &mut Stage, node: usize) -> Result<Outage> {
    let outage = stage.survive(&[other(node)], |stage| stage.kill(node))?;
    stage.hold(AFTER_MS)?;
    Ok(outage)
}

/// The node wakes with a lease that has run out, and with the belief that it is a voter.
fn stop(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let node = *stage.random.pick(&NODES);
    let outage = stage.survive(&[other(node)], |stage| stage.cluster.nodes[node].pause())?;
    stage.hold(AFTER_MS)?;
    Ok(Some(outage))
}

/// Both nodes reach the arbiter, so the loser must learn who won.
fn cut(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let outage = stage.survive(&NODES, part)?;
    let winner = Some(outage.survivor);
    stage.await_both("the loser does not name the winner", |view| view.alone == winner)?;
    hold_cut(stage, outage).map(Some)
}

/// The node reaches neither its peer nor the arbiter.
fn isolate(stage: &mut Stage, node: usize) -> Result<Outage> {
    let outage = stage.survive(&[other(node)], |stage| stage.cluster.lab().isolate(node))?;
    hold_cut(stage, outage)
}

/// The node's claim reaches the arbiter, and no answer reaches the node.
fn deaf(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let node = *stage.random.pick(&NODES);
    let outage = stage.survive(&[other(node)], |stage| stage.cluster.lab().make_deaf(node))?;
    stage.hold(AFTER_MS)?;
    Ok(Some(outage))
}

fn mute(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let node = *stage.random.pick(&NODES);
    let outage = stage.survive(&[other(node)], |stage| stage.cluster.lab().make_mute(node))?;
    stage.hold(AFTER_MS)?;
    Ok(Some(outage))
}

/// Heartbeats pass, and the leader's next large entry does not.
fn small_packets(stage: &mut Stage, leader: usize) -> Result<Option<Outage>> {
    let outage = stage.survive(&NODES, |stage| {
        stage.cluster.lab().drop_large_packets(&NODES, &NODES)?;
        stage.cluster.nodes[leader].post(Order::CommitLarge)
    })?;
    stage.hold(AFTER_MS)?;
    Ok(Some(outage))
}

/// The leader's large packets reach neither its peer nor the arbiter. It can still store entries,
/// so it may get its vote back at once. But it must not win, also when its blocked link breaks.
fn sick_leader(stage: &mut Stage, sick: usize) -> Result<Option<Outage>> {
    let (survivor, arbiter, from_ns) = (other(sick), NODES.len(), now_ns());
    let before = NODES.map(|node| stage.cluster.pair_view(node).takeovers);
    stage.cluster.lab().drop_large_packets(&[sick], &[survivor, arbiter])?;
    stage.cluster.nodes[sick].post(Order::CommitLarge)?;
    let in_place_ns = now_ns();
    stage.until("the sound node does not take over", |views| {
        (views[survivor].takeovers > before[survivor]).then_some(())
    })?;
    stage.hold(BLOCKED_LINK_MS)?;
    let since_ns = now_ns();
    let sick_wins = stage.until("the sound node does not commit", |views| {
        (views[survivor].committed_ns > since_ns).then_some(views[sick].takeovers - before[sick])
    })?;
    if sick_wins > 0 {
        return Err(Trouble::new("the sick node has taken over"));
    }
    Ok(Some(Outage { survivor, from_ns, in_place_ns }))
}

/// The pair may go on whole or with one node, as long as it commits.
fn late_bytes(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let (node, from_ns) = (*stage.random.pick(&NODES), now_ns());
    stage.cluster.delay(node, LATE)?;
    let in_place_ns = now_ns();
    let survivor = stage.until("no node commits", |views| {
        NODES.into_iter().find(|node| views[*node].committed_ns > in_place_ns)
    })?;
    stage.hold(AFTER_MS)?;
    Ok(Some(Outage { survivor, from_ns, in_place_ns }))
}

/// An operator takes the node that lost for the last one.
fn recover_at_loser(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let outage = stage.survive(&NODES, part)?;
    stage.cluster.operate(other(outage.survivor), Request::RecoverInVain)?;
    hold_cut(stage, outage).map(Some)
}

fn kill_returner(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let returner = begin_return(stage)?;
    kill(stage, returner).map(Some)
}

/// The returner may go on only if it was a voter again, so no progress is demanded.
fn kill_winner(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    let returner = begin_return(stage)?;
    stage.kill(other(returner))?;
    stage.hold(TAKEOVER_MS)?;
    Ok(None)
}

fn cut_return(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    begin_return(stage)?;
    let outage = stage.survive(&NODES, part)?;
    hold_cut(stage, outage).map(Some)
}

fn kill_arbiter(stage: &mut Stage, leader: usize) -> Result<Option<Outage>> {
    let from_ns = now_ns();
    stage.cluster.kill_arbiter()?;
    let in_place_ns = now_ns();
    stage.await_both("not both nodes warn of the arbiter", |view| {
        view.warns_of_arbiter && view.can_lose == Some(0)
    })?;
    calm(stage, leader, AFTER_MS)?;
    Ok(Some(Outage { survivor: leader, from_ns, in_place_ns }))
}

/// Nobody may commit without the arbiter. The outage counts from its start.
fn cut_without_arbiter(stage: &mut Stage, _: usize) -> Result<Option<Outage>> {
    stage.cluster.kill_arbiter()?;
    part(stage)?;
    let cut_ns = now_ns();
    stage.hold(TAKEOVER_MS)?;
    stage.forbid(&NODES, cut_ns);
    let outage = stage.survive(&NODES, |stage| stage.cluster.start_arbiter())?;
    stage.hold(AFTER_MS)?;
    stage.forbid(&[other(outage.survivor)], cut_ns);
    Ok(Some(outage))
}

fn part(stage: &mut Stage) -> Result<()> {
    stage.cluster.lab().part(NODES[0], NODES[1])
}

fn hold_cut(stage: &mut Stage, outage: Outage) -> Result<Outage> {
    stage.hold(AFTER_MS)?;
    stage.forbid(&[other(outage.survivor)], outage.in_place_ns);
    Ok(outage)
}

/// Kills a node, lets the other go on, and starts the first again. Returns it on its way back.
fn begin_return(stage: &mut Stage) -> Result<usize> {
    let node = *stage.random.pick(&NODES);
    kill(stage, node)?;
    stage.cluster.delay(other(node), RETURN_DELAY)?;
    stage.cluster.restart(node)?;
    stage.until("the nodes do not meet", |views| views[other(node)].is_linked.then_some(()))?;
    stage.hold(RETURN_MS)?;
    Ok(node)
}
