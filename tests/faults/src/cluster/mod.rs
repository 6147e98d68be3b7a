//! A cluster of node processes on a lab network. Scenarios are written against this type.

mod arbiter;
mod faults;
mod operators;
mod workers;

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use quorate_kit::process::Process;
use quorate_kit::{PATIENCE, poll};
use tempfile::TempDir;

use crate::history::{self, Operation};
use crate::lab::{self, Lab};
use crate::processes::NodeProcess;
use crate::protocol::{Command, Flaw, Report, Setup, Work};
use crate::{Result, Trouble, judge};

/// The port that all nodes listen at.
const PORT: u16 = 7_400;

/// The variable that names an earlier build of this program, to mix two releases in one cluster.
const EARLIER_VARIABLE: &str = "QUORATE_EARLIER";

/// The variable that names the folder in which nodes and their workers meet.
const SHARE_VARIABLE: &str = "QUORATE_SHARE_DIR";

const STEP: Duration = Duration::from_millis(1);

/// How a cluster is started.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many nodes.
    pub nodes: usize,
    /// How long a commit waits for its outcome, milliseconds.
    pub commit_limit_ms: u64,
    /// A planted flaw of all nodes.
    pub flaw: Option<Flaw>,
    /// Whether each node has another monotonic clock, hours apart.
    pub clocks_apart: bool,
    /// Whether each node shares its database, for [`Cluster::read_current`].
    pub has_workers: bool,
    /// Whether the two nodes have an arbiter.
    pub is_pair: bool,
    /// Where the nodes keep their data.
    pub storage: Storage,
}

/// Where nodes keep their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A node that is killed comes back empty.
    Memory,
    /// Each commit is synced.
    Disk,
}

/// Running nodes, and their current faults.
///
/// The fields are in drop order: processes, then their network, then their files.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Place>,
    /// A second process of the last node, elsewhere on the network.
    twin: Option<NodeProcess>,
    /// The last node's first process, after the twin replaced it.
    ousted: Option<NodeProcess>,
    /// By node; empty until [`Cluster::read_current`].
    workers: Vec<NodeProcess>,
    /// Of a pair, unless it was killed.
    arbiter: Option<NodeProcess>,
    relays: Vec<Option<Process>>,
    lab: Lab,
    options: Options,
    work: Option<Work>,
    directory: TempDir,
}

#[derive(Debug, Default)]
struct Place {
    process: Option<NodeProcess>,
    stopped: bool,
    /// Whether the node has reported that it is a member.
    ready: bool,
    lives: usize,
}

/// All nodes agree.
#[derive(Clone, Debug)]
pub struct Agreement {
    /// The log index at which the states were compared.
    pub index: u64,
    /// The hash of the common state.
    pub state_hash: String,
}

impl Cluster {
    /// Starts all nodes and waits until they are a cluster.
    ///
    /// # Errors
    ///
    /// If the lab cannot be built or the cluster does not form.
    pub fn start(options: Options) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("quorate-faults-")
            .tempdir()
            .map_err(Trouble::doing("making a directory"))?;
        let lab = Lab::build(options.nodes + 1)?; // a place for a twin or an arbiter
        let mut cluster = Self {
            nodes: (0..options.nodes).map(|_| Place::default()).collect(),
            twin: None,
            ousted: None,
            workers: Vec::new(),
            arbiter: None,
            relays: (0..options.nodes).map(|_| None).collect(),
            lab,
            options,
            work: None,
            directory,
        };
        let made = DirBuilder::new().mode(0o700).create(cluster.share_folder());
        made.map_err(Trouble::doing("making a directory"))?;
        cluster.start_arbiter()?;
        for node in 0..cluster.size() {
            cluster.launch(node)?;
        }
        for node in 0..cluster.size() {
            cluster.await_ready(node)?;
        }
        cluster.await_leader()?;
        Ok(cluster)
    }

    /// How many nodes there are, dead ones included.
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    /// The network.
    pub fn lab(&mut self) -> &mut Lab {
        &mut self.lab
    }

    /// Where nodes leave their files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Keeps the files after the run, and returns their folder.
    pub fn keep_files(mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }

    /// Inserts the work's records and starts clients on all nodes. Nodes that are restarted later
    /// get the work too.
    ///
    /// # Errors
    ///
    /// If it cannot be committed.
    pub fn work(&mut self, work: &Work) -> Result<()> {
        self.send(0, &Command::Prepare(work.clone()))?;
        let index = self.await_done(0)?;
        self.await_state(index)?;
        self.go_on(work)
    }

    /// Starts clients on all nodes, for work that was prepared.
    ///
    /// # Errors
    ///
    /// If a node is gone.
    pub fn go_on(&mut self, work: &Work) -> Result<()> {
        self.work = Some(work.clone());
        for node in 0..self.size() {
            self.send(node, &Command::Work(work.clone()))?;
        }
        Ok(())
    }

    /// Waits until each of these nodes has acknowledged an operation that began after this call.
    ///
    /// # Errors
    ///
    /// If a node does not, which means that it is stuck.
    pub fn await_progress(&mut self, nodes: &[usize]) -> Result<()> {
        for node in nodes {
            self.send(*node, &Command::Progress)?;
        }
        nodes.iter().try_for_each(|node| self.await_done(*node).map(|_| ()))
    }

    /// Lets the clients rest, and one more on each node read all data. Returns the whole history.
    ///
    /// # Errors
    ///
    /// If a node cannot, or the states differ.
    pub fn finish(&mut self) -> Result<Vec<Operation>> {
        self.rest()?;
        let lists = judge::lists(&self.history()?);
        for node in 0..self.size() {
            self.send(node, &Command::Audit { lists: lists.clone() })?;
        }
        (0..self.size()).try_for_each(|node| self.await_done(node).map(|_| ()))?;
        self.rest()?;
        self.history()
    }

    /// Lets all clients finish and waits until all nodes hold the same state. A process that its
    /// twin replaced is killed.
    ///
    /// # Errors
    ///
    /// If they do not come to rest, or their states differ.
    pub fn rest(&mut self) -> Result<Agreement> {
        self.work = None;
        self.ousted = None;
        for node in 0..self.size() {
            self.send(node, &Command::Rest)?;
        }
        let mut newest = 0;
        for node in 0..self.size() {
            newest = newest.max(self.await_done(node)?);
        }
        self.await_state(newest)
    }

    /// All operations that clients have recorded so far.
    ///
    /// # Errors
    ///
    /// If a history file is malformed.
    pub fn history(&self) -> Result<Vec<Operation>> {
        history::read(self.directory.path())
    }

    /// The leader of the newest term that a running node reports.
    pub fn leader(&self) -> Option<usize> {
        let running = self.nodes.iter().filter(|place| !place.stopped);
        let statuses = running.filter_map(|place| place.process.as_ref()?.status());
        let (leader, _) = statuses.max_by_key(|(leader, term)| (*term, leader.is_some()))?;
        leader
    }

    /// The newest term that a node reports.
    pub fn term(&self) -> u64 {
        let statuses = self.nodes.iter().filter_map(|place| place.process.as_ref()?.status());
        statuses.map(|(_, term)| term).max().unwrap_or(0)
    }

    /// Waits for a leader that a majority of nodes follows.
    ///
    /// # Errors
    ///
    /// If there is none in time.
    pub fn await_leader(&mut self) -> Result<usize> {
        self.until("no leader", |cluster| {
            cluster.look_after()?;
            Ok(cluster.leader().filter(|leader| cluster.follow(*leader)))
        })
    }

    /// Whether the node's process is there.
    pub fn is_alive(&self, node: usize) -> bool {
        self.nodes[node].process.is_some()
    }

    /// Whether the node has been a member since its process started.
    pub fn is_ready(&self, node: usize) -> bool {
        self.nodes[node].ready
    }

    /// Whether the node's process is stopped.
    pub fn is_stopped(&self, node: usize) -> bool {
        self.nodes[node].stopped
    }

    /// Lets time pass, and monitors the nodes meanwhile.
    ///
    /// # Errors
    ///
    /// If a node failed.
    pub fn run_for(&mut self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.look_after()?;
            thread::sleep(STEP.min(until.saturating_duration_since(Instant::now())));
        }
        Ok(())
    }

    /// Waits until the node is a member.
    ///
    /// # Errors
    ///
    /// If it does not become one in time.
    pub fn await_ready(&mut self, node: usize) -> Result<()> {
        self.until(&format!("node {node} did not become a member"), |cluster| {
            cluster.look_after()?;
            Ok(cluster.nodes[node].ready.then_some(()))
        })
    }

    /// Polls until `attempt` finds something. `lack` is the error if it never does.
    fn until<T>(
        &mut self,
        lack: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<Option<T>>,
    ) -> Result<T> {
        poll(PATIENCE, || attempt(self).transpose()).unwrap_or_else(|| Err(Trouble::new(lack)))
    }

    /// Gives the work to nodes that have become members, and detects failed nodes.
    fn look_after(&mut self) -> Result<()> {
        for node in 0..self.size() {
            let place = &mut self.nodes[node];
            let Some(process) = &mut place.process else { continue };
            if place.ready {
                process.check().map_err(|trouble| about(node, &trouble))?;
                continue;
            }
            match process.answer().map_err(|trouble| about(node, &trouble))? {
                Some(Report::Ready) => place.ready = true,
                Some(other) => return Err(Trouble::new(format!("node {node} said {other:?}"))),
                None => continue,
            }
            if let Some(work) = self.work.clone() {
                self.send(node, &Command::Work(work))?;
            }
            if !self.workers.is_empty() {
                self.send(node, &Command::ReadCurrent)?;
            }
        }
        self.check_arbiter()?;
        self.check_workers()
    }

    fn launch(&mut self, node: usize) -> Result<()> {
        let process = self.spawn(node, node)?;
        let place = &mut self.nodes[node];
        place.process = Some(process);
        (place.ready, place.stopped) = (false, false);
        Ok(())
    }

    /// Starts a process of a node at a place of the network.
    fn spawn(&mut self, node: usize, at: usize) -> Result<NodeProcess> {
        let life = self.nodes[node].lives;
        self.nodes[node].lives += 1;
        let ahead_s = if self.options.clocks_apart { 3_600 * (1 + 10 * node + life) } else { 0 };
        let setup = self.setup(node, life, ahead_s);
        // Every other life runs the earlier build, so each node alternates between the two.
        let earlier = std::env::var_os(EARLIER_VARIABLE).filter(|_| (node + life) % 2 == 1);
        let this = match earlier {
            Some(earlier) => earlier.into(),
            None => std::env::current_exe().map_err(Trouble::doing("finding this program"))?,
        };
        let mut program = if self.options.clocks_apart {
            let mut program = self.lab.command(at, Path::new("unshare"));
            program.args(["--time", "--monotonic", &ahead_s.to_string(), "--"]).arg(this);
            program
        } else {
            self.lab.command(at, &this)
        };
        program.arg("node").env(SHARE_VARIABLE, self.share_folder());
        let log = self.directory.path().join(format!("{node}-{life}.log"));
        let log = File::create(log).map_err(Trouble::doing("making a log"))?;
        NodeProcess::start(program, &setup, log)
    }

    fn setup(&self, node: usize, life: usize, ahead_s: usize) -> Setup {
        let addresses = (0..self.size()).map(|node| format!("{}:{PORT}", lab::address(node)));
        let has_disk = self.options.storage == Storage::Disk;
        Setup {
            node,
            life,
            addresses: addresses.collect(),
            connect_timeout_ms: 2 * PATIENCE.as_millis() as u64,
            commit_limit_ms: self.options.commit_limit_ms,
            directory: self.directory.path().to_owned(),
            clock_ahead_ns: ahead_s as i64 * 1_000_000_000,
            conductor_ns: history::now_ns(),
            flaw: self.options.flaw,
            has_worker: self.options.has_workers,
            arbiter: self.options.is_pair.then(|| format!("{}:{PORT}", lab::address(self.size()))),
            folder: has_disk.then(|| self.directory.path().join(format!("{node}-data"))),
        }
    }

    fn share_folder(&self) -> PathBuf {
        self.directory.path().join("share")
    }

    fn send(&mut self, node: usize, command: &Command) -> Result<()> {
        let process = self.nodes[node].process.as_mut();
        let process = process.ok_or_else(|| Trouble::new(format!("node {node} is dead")))?;
        process.send(command).map_err(|trouble| about(node, &trouble))
    }

    fn await_answer(&mut self, node: usize) -> Result<Report> {
        self.until(&format!("node {node} does not answer"), |cluster| {
            let process = cluster.nodes[node].process.as_mut();
            let process = process.ok_or_else(|| Trouble::new(format!("node {node} is dead")))?;
            process.answer().map_err(|trouble| about(node, &trouble))
        })
    }

    /// Waits until the node has carried out its command, and returns its visible log index.
    fn await_done(&mut self, node: usize) -> Result<u64> {
        match self.await_answer(node)? {
            Report::Done { index } => Ok(index),
            other => Err(Trouble::new(format!("node {node} said {other:?}"))),
        }
    }

    /// Waits until all nodes have applied the log index, and compares their states. A commit in
    /// doubt can still land meanwhile, so the nodes are asked until all report the same log index.
    fn await_state(&mut self, index: u64) -> Result<Agreement> {
        let deadline = Instant::now() + PATIENCE;
        let mut index = index;
        loop {
            for node in 0..self.size() {
                self.send(node, &Command::Reach { index })?;
            }
            let mut states = Vec::new();
            for node in 0..self.size() {
                match self.await_answer(node)? {
                    Report::Reached { index, state_hash } => states.push((index, state_hash)),
                    other => return Err(Trouble::new(format!("node {node} said {other:?}"))),
                }
            }
            index = states.iter().map(|(index, _)| *index).max().unwrap_or(index);
            if states.iter().all(|(at, _)| *at == index) {
                return agreement(&states);
            }
            if Instant::now() > deadline {
                return Err(Trouble::new(format!("the nodes do not come to rest: {states:?}")));
            }
        }
    }

    /// Whether a majority follows this node.
    fn follow(&self, leader: usize) -> bool {
        let follows = |place: &&Place| {
            let status = place.process.as_ref().and_then(NodeProcess::status);
            !place.stopped && place.ready && status.is_some_and(|(who, _)| who == Some(leader))
        };
        2 * self.nodes.iter().filter(follows).count() > self.size()
    }

    /// The end of each node's log file, for people.
    pub fn last_words(&self) -> String {
        let mut text = String::new();
        for (node, place) in self.nodes.iter().enumerate() {
            let life = place.lives.saturating_sub(1);
            let path = self.directory.path().join(format!("{node}-{life}.log"));
            let log = fs::read_to_string(path).unwrap_or_default();
            let tail: Vec<&str> = log.lines().rev().take(5).collect();
            for line in tail.iter().rev() {
                text += &format!("  node {node}: {line}\n");
            }
        }
        text
    }
}

/// Why nodes cannot have clocks of their own here, if they cannot. Kernels before 6.3 move only
/// children into a time namespace, and a node is not a child of `unshare`.
pub fn clocks_unavailable() -> Option<String> {
    const AHEAD_S: u64 = 36_000;
    let this = std::env::current_exe().ok()?;
    let mut program = std::process::Command::new("unshare");
    program.args(["--time", "--monotonic", &AHEAD_S.to_string(), "--"]).arg(this).arg("clock");
    let said = program.output().ok().and_then(|output| String::from_utf8(output.stdout).ok());
    let clock_ns: Option<u64> = said.and_then(|said| said.trim().parse().ok());
    let is_ahead = |clock_ns: u64| clock_ns > history::now_ns() + AHEAD_S * 500_000_000;
    (!clock_ns.is_some_and(is_ahead)).then(|| "no time namespaces".to_owned())
}

/// Checks that all nodes have the same state hash at one log index.
fn agreement(states: &[(u64, String)]) -> Result<Agreement> {
    match states {
        [(index, state_hash), others @ ..] if others.iter().all(|(_, hash)| hash == state_hash) => {
            Ok(Agreement { index: *index, state_hash: state_hash.clone() })
        }
        _ => Err(Trouble::new(format!("DIVERGENCE: the nodes hold {states:?}"))),
    }
}

fn about(node: usize, trouble: &Trouble) -> Trouble {
    Trouble::new(format!("node {node}: {trouble}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_hash_at_the_same_index_is_divergence() {
        let state = |hash: &str| (7, hash.to_owned());
        let agreed = agreement(&[state("a"), state("a"), state("a")]).expect("equal");
        assert_eq!((agreed.index, agreed.state_hash.as_str()), (7, "a"));
        let trouble = agreement(&[state("a"), state("a"), state("b")]).expect_err("differs");
        assert!(trouble.to_string().contains("DIVERGENCE"), "{trouble}");
    }
}
