//! The events that a cluster must get through, and the nodes that must commit during each.

use std::fmt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use quorate_kit::{Relay, Result};
use quorate_syncs::HANGS_MS;

use crate::cluster::{ALL, Cluster, RELAYED};
use crate::protocol::NODES;
use crate::schema::Part;
use crate::watch::{Figures, Watch};

/// Longer than the default election timeout.
const SLOW_SYNC_MS: u64 = 500;

/// An event. A soak runs them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Event {
    /// Nothing but the commits.
    Steady,
    NewClass,
    NewField,
    NewIndex,
    /// A follower restarts with a program that calls a field by another name.
    Rename,
    DropIndex,
    DropField,
    DropClass,
    LargeAtLeader,
    LargeAtFollower,
    /// Every sync of every node takes 500 ms.
    SlowSyncs,
    /// The same, and the leader is killed.
    SlowElection,
    HungFollowerDisk,
    HungLeaderDisk,
    PausedFollower,
    PausedLeader,
    /// The leader and a follower reach each other only through the third node.
    BrokenLink,
    KilledFollower,
    KilledLeader,
    KilledAll,
}

/// The sizes of events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// How long a fault lasts at least.
    pub(crate) hold: Duration,
    /// How long the usual rate is measured before an event.
    pub(crate) before: Duration,
    pub(crate) large_mib: u64,
}

/// The result of an event that ended.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) figures: Figures,
    /// How often the large transaction was refused or in doubt.
    pub(crate) repeats: u64,
    pub(crate) remark: String,
}

/// An event under way.
struct Course<'c> {
    cluster: &'c mut Cluster,
    sizes: Sizes,
    leader: usize,
    /// The nodes that run all the time, and so must commit.
    running: Vec<usize>,
    repeats: u64,
    remark: String,
}

impl Event {
    /// Whether the event is a cause for an election.
    pub(crate) fn may_elect(self) -> bool {
        use Event::{BrokenLink, HungLeaderDisk, KilledAll, KilledLeader, PausedLeader};
        matches!(self, BrokenLink | HungLeaderDisk | KilledAll | KilledLeader | PausedLeader)
            || self == Event::SlowElection
    }

    /// The part of the schema that it changes by SQL, and whether it adds that part.
    pub(crate) fn change(self) -> Option<(Part, bool)> {
        Some(match self {
            Event::NewClass => (Part::Class, true),
            Event::NewField => (Part::Field, true),
            Event::NewIndex => (Part::Index, true),
            Event::DropClass => (Part::Class, false),
            Event::DropField => (Part::Field, false),
            Event::DropIndex => (Part::Index, false),
            _ => return None,
        })
    }

    /// Runs the event on a working cluster. The caller heals the cluster afterwards.
    pub(crate) fn run(self, cluster: &mut Cluster, sizes: Sizes) -> Result<Outcome> {
        self.prepare(cluster)?;
        let leader = cluster.leader()?;
        let watch = Watch::begin(cluster, sizes.before)?;
        let (running, remark) = (ALL.to_vec(), String::new());
        let mut course = Course { cluster, sizes, leader, running, repeats: 0, remark };
        course.follow(self)?;
        let Course { cluster, running, repeats, remark, .. } = course;
        Ok(Outcome { figures: watch.end(cluster, &running)?, repeats, remark })
    }

    /// Makes the state that the event needs, so that events can run in any order.
    fn prepare(self, cluster: &mut Cluster) -> Result<()> {
        match self.change() {
            Some((part, adds)) if cluster.additions.has(part) == adds => cluster.toggle(0, part)?,
            _ if self == Event::BrokenLink => cluster.lead(RELAYED)?,
            _ => {}
        }
        cluster.progress(&ALL)
    }
}

impl Course<'_> {
    fn follow(&mut self, event: Event) -> Result<()> {
        let (leader, follower) = (self.leader, (self.leader + 1) % NODES);
        match event {
            Event::Steady => self.hold(),
            Event::NewClass | Event::DropClass => self.cluster.toggle(follower, Part::Class),
            Event::NewField | Event::DropField => self.cluster.toggle(leader, Part::Field),
            Event::NewIndex | Event::DropIndex => self.cluster.toggle(leader, Part::Index),
            Event::Rename => {
                self.cluster.members[follower].setup.workload.renames ^= true;
                self.remark = "the time is the follower's restart".to_owned();
                self.kill(&[follower]).and_then(|()| self.cluster.members.start())
            }
            Event::LargeAtLeader => self.large(leader),
            Event::LargeAtFollower => self.large(follower),
            Event::SlowSyncs => self.slow_syncs().and_then(|()| self.hold()),
            Event::SlowElection => self.slow_syncs().and_then(|()| self.depose()),
            Event::HungFollowerDisk => self.hang(follower),
            Event::HungLeaderDisk => self.hang(leader),
            Event::PausedFollower => self.pause(follower),
            Event::PausedLeader => self.pause(leader),
            Event::BrokenLink => {
                self.cluster.relay.iter().for_each(Relay::freeze);
                self.hold()
            }
            Event::KilledFollower => {
                self.kill(&[follower]).and_then(|()| self.hold())?;
                self.cluster.work()
            }
            Event::KilledLeader => self.depose(),
            Event::KilledAll => self.kill(&ALL).and_then(|()| self.cluster.members.start()),
        }
    }

    /// Lets the fault last, until the running nodes have committed under it.
    fn hold(&mut self) -> Result<()> {
        sleep(self.sizes.hold);
        self.cluster.progress(&self.running)
    }

    fn large(&mut self, node: usize) -> Result<()> {
        self.repeats = self.cluster.commit_large(node, self.sizes.large_mib)?;
        self.remark = format!("{} MiB, {} repeats", self.sizes.large_mib, self.repeats);
        Ok(())
    }

    fn slow_syncs(&mut self) -> Result<()> {
        ALL.into_iter().try_for_each(|node| self.cluster.members.delay_syncs(node, SLOW_SYNC_MS))
    }

    /// Kills the leader, and waits until the others follow a new one.
    fn depose(&mut self) -> Result<()> {
        let (old, start) = (self.leader, Instant::now());
        self.kill(&[old])?;
        let other = self.running[0];
        self.cluster.until("two nodes elect no leader", |cluster| {
            Ok(cluster.status(other)?.leader.filter(|leader| *leader != old))
        })?;
        self.remark = format!("a new leader after {:.2} s", start.elapsed().as_secs_f64());
        self.cluster.progress(&self.running)
    }

    fn hang(&mut self, node: usize) -> Result<()> {
        let (other, start) = ((node + 1) % NODES, Instant::now());
        self.cluster.members.delay_syncs(node, HANGS_MS)?;
        self.cluster.until("the status does not name the disk that hangs", |cluster| {
            Ok(cluster.status(other)?.bad_disks.contains(&node).then_some(()))
        })?;
        self.remark = format!("named by the status after {:.2} s", start.elapsed().as_secs_f64());
        self.hold()
    }

    /// The node goes on within the event, because its return must not start an election either.
    fn pause(&mut self, node: usize) -> Result<()> {
        self.cluster.members[node].pause()?;
        self.running.retain(|other| *other != node);
        self.hold()?;
        self.cluster.members[node].resume()?;
        self.cluster.progress(&ALL)
    }

    fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        self.running.retain(|node| !nodes.contains(node));
        self.cluster.members.kill(nodes)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no event is hidden").get_name())
    }
}
