//! Three nodes with disks: one, two or all of them are killed at once while the others go on, and
//! some again while they come back.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use quorate_harness::protocol::Setup;
use quorate_harness::{Conductor, Workload, host, this_program};
use quorate_kit::{Random, Result, Trouble};
use serde::de::IgnoredAny;

use crate::disk::Disk;
use crate::ledger::{Ledger, Tally, lock};
use crate::node::{Order, PATIENCE, Team, Writers, member};
use crate::run::Trial;

const NODES: usize = 3;

/// On each node.
const WRITERS: u32 = 2;

const PORT: u16 = 7411;

/// How long a node waits for the others.
const CONNECT_MS: u64 = 60_000;

/// See the module.
pub struct Cluster {
    nodes: Conductor<Writers>,
    disks: Vec<Disk>,
    /// Another build of this program, which half of the nodes run.
    beside: Option<PathBuf>,
    random: Random,
    ledger: Arc<Mutex<Ledger>>,
}

impl Cluster {
    /// A cluster that is not started yet. With power cuts, all nodes are followed.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn new(folder: &Path, trial: &Trial) -> Result<Cluster> {
        let mut random = Random::new(trial.seed);
        let checkpoint_bytes = 1 << (16 + random.below(3));
        // After a power cut a node checks whether the machine rebooted, and here it did not. So
        // nodes with delayed sync are only killed.
        let modes = if trial.kind.has_cuts() { [None, None] } else { [None, Some(20)] };
        let every_ms = *random.pick(&modes);
        let ledger = Arc::default();
        let mut nodes = Conductor::new(Vec::new(), PATIENCE);
        let mut disks = Vec::new();
        for node in 0..NODES {
            let disk = Disk::new(folder, &format!("-{node}"), trial.kind.has_cuts())?;
            let mut setup = setup(trial.place, node, &disk);
            setup.sync_every_ms = every_ms;
            setup.checkpoint_bytes = Some(checkpoint_bytes);
            setup.workload = trial.team(setup.workload.writers);
            nodes.push(member(setup, &ledger)?);
            disks.push(disk);
        }
        Ok(Cluster { nodes, disks, beside: trial.beside.clone(), random, ledger })
    }

    /// Restarts the dead nodes, judges the data, lets all nodes work, and kills some.
    ///
    /// # Errors
    ///
    /// The first fault found. The folder `before` beside each database then holds the files as its
    /// process found them.
    pub fn cycle(&mut self) -> Result<()> {
        let result = self.live().and_then(|()| self.kill_some());
        // A process's own error report is more useful than the timeout that followed it.
        let result = lock(&self.ledger).check().map_err(Trouble::new).and(result);
        if result.is_err() {
            self.disks.iter().try_for_each(Disk::keep_before)?;
        }
        result
    }

    fn live(&mut self) -> Result<()> {
        let mut back = self.nodes.everyone();
        back.retain(|node| !self.nodes[*node].is_alive());
        for &node in &back {
            let other = self.beside.iter().find(|_| self.random.below(2) == 0);
            self.nodes[node].program = other.cloned().map_or_else(this_program, Ok)?;
            self.start(node)?;
            if self.random.below(4) == 0 {
                sleep(Duration::from_micros(self.random.below(100_000)));
                lock(&self.ledger).tally.early += 1;
                self.kill(node)?;
                self.start(node)?;
            }
        }
        for &node in &back {
            self.nodes[node].answer::<IgnoredAny>(PATIENCE)?;
            self.nodes[node].post(Order::Work)?;
        }
        judge(&mut self.nodes, Order::Rest, &self.ledger)?;
        self.nodes.iter_mut().try_for_each(|node| node.post(Order::Work))?;
        sleep(Duration::from_micros(self.random.below(200_000)));
        Ok(())
    }

    fn kill_some(&mut self) -> Result<()> {
        let count = [1, 1, 2, 3][self.random.below(4) as usize];
        let first = self.random.below(NODES as u64) as usize;
        let mut dying = self.nodes.everyone();
        dying.retain(|node| (node + NODES - first) % NODES < count);
        self.nodes.kill(&dying)?;
        dying.iter().try_for_each(|node| self.kill(*node))?;
        if count < NODES {
            sleep(Duration::from_micros(self.random.below(300_000)));
        }
        Ok(())
    }

    /// Starts a node, which checks its data as soon as it is open.
    fn start(&mut self, node: usize) -> Result<()> {
        self.disks[node].start(&mut self.nodes[node], u64::MAX)?;
        self.nodes[node].send(Order::Survey)
    }

    /// Waits until the node is dead; then the power may go.
    fn kill(&mut self, node: usize) -> Result<()> {
        self.disks[node].kill(&mut self.nodes[node], &self.ledger)?;
        self.disks[node].maybe_cut(&mut self.random, &self.ledger).map(drop)
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        lock(&self.ledger).tally
    }
}

/// The setup of one of three nodes that sync each commit. Clusters that run at the same time need
/// different places.
pub fn setup(place: u8, node: usize, disk: &Disk) -> Setup<Team> {
    let address = |node| format!("{}:{PORT}", host(8 * place + node));
    let mut setup = Setup::<Team> {
        number: node,
        addresses: (0..NODES as u8).map(address).collect(),
        folder: Some(disk.folder.clone()),
        connect_timeout_ms: Some(CONNECT_MS),
        connect_interval_ms: Some(20),
        election_ms: Some((150, 25)),
        commit_limit_ms: Some(1_000),
        ..Setup::default()
    };
    setup.workload.writers = node as u32 * WRITERS..(node as u32 + 1) * WRITERS;
    setup
}

/// Lets every writer commit once more, and rest. Then all processes must hold the same state, with
/// every acknowledged commit. `rest` is the workload's command for [`Order::Rest`].
///
/// # Errors
///
/// The first fault found.
pub fn judge<W: Workload>(
    members: &mut Conductor<W>,
    rest: W::Command,
    ledger: &Mutex<Ledger>,
) -> Result<()> {
    members.ask_each::<(), _>(&members.everyone(), |_| rest.clone())?;
    let acknowledged = lock(ledger).index();
    let state = members.await_state(acknowledged)?;
    let counts: Vec<u64> = serde_json::from_value(state.survey).map_err(Trouble::new)?;
    lock(ledger).judge(state.index, &counts).map_err(Trouble::new)
}
