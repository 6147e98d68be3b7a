//! A cluster of node processes on a lab network. Scenarios are written against this type.

mod arbiter;
mod faults;
mod operators;
mod workers;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use quorate_harness::protocol::{Role, State};
use quorate_harness::{Conductor, Member, this_program};
use quorate_kit::process::Process;
use quorate_kit::{PATIENCE, poll};
use tempfile::TempDir;

use crate::history::{self, Operation};
use crate::lab::{self, Lab};
use crate::node::Clients;
use crate::protocol::{Flaw, Life, Order, Setup, Work};
use crate::{Result, Trouble, judge};

/// The port that all nodes listen at.
const PORT: u16 = 7_400;

/// The variable that names an earlier build of this program, to mix two releases in one cluster.
const EARLIER_VARIABLE: &str = "QUORATE_EARLIER";

const SEGMENT_BYTES: u64 = 1 << 30;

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
pub struct Cluster {
    /// The nodes. A dead one is started by [`Cluster::restart`].
    pub nodes: Conductor<Clients>,
    /// By node: how many processes it has had.
    lives: Vec<usize>,
    /// A second process of the last node, elsewhere on the network.
    twin: Option<Member<Clients>>,
    /// The last node's first process, after the twin replaced it.
    ousted: Option<Member<Clients>>,
    /// By node; empty until [`Cluster::read_current`].
    pub workers: Vec<Member<Clients>>,
    /// Of a pair, unless it was killed.
    arbiter: Option<Member<Clients>>,
    relays: Vec<Option<Process>>,
    lab: Lab,
    options: Options,
    work: Option<Work>,
    directory: TempDir,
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
            nodes: Conductor::new(Vec::new(), PATIENCE),
            lives: vec![0; options.nodes],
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
            let member = cluster.spawn(node, node)?;
            cluster.nodes.push(member);
        }
        for node in 0..cluster.size() {
            cluster.await_ready(node)?;
        }
        cluster.await_leader()?;
        Ok(cluster)
    }

    /// How many nodes there are, dead ones included.
    pub fn size(&self) -> usize {
        self.lives.len()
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
        let index = self.nodes.ask(0, Order::Prepare(work.clone()))?;
        self.nodes.await_state(index)?;
        self.go_on(work)
    }

    /// Starts clients on all nodes, for work that was prepared.
    ///
    /// # Errors
    ///
    /// If a node is gone.
    pub fn go_on(&mut self, work: &Work) -> Result<()> {
        self.work = Some(work.clone());
        self.nodes.iter_mut().try_for_each(|node| node.post(Order::Work(work.clone())))
    }

    /// Waits until each of these nodes has acknowledged an operation that began after this call.
    ///
    /// # Errors
    ///
    /// If a node does not, which means that it is stuck.
    pub fn await_progress(&mut self, nodes: &[usize]) -> Result<()> {
        self.nodes.ask_each::<u64, _>(nodes, |_| Order::Progress).map(drop)
    }

    /// Lets the clients rest, and one more on each node read all data. Returns the whole history.
    ///
    /// # Errors
    ///
    /// If a node cannot, or the states differ.
    pub fn finish(&mut self) -> Result<Vec<Operation>> {
        self.rest()?;
        let lists = judge::lists(&self.history()?);
        self.nodes.ask_each::<u64, _>(&self.nodes.everyone(), |_| Order::Audit(lists.clone()))?;
        self.rest()?;
        self.history()
    }

    /// Lets all clients finish and waits until all nodes hold the same state. A process that its
    /// twin replaced is killed.
    ///
    /// # Errors
    ///
    /// If they do not come to rest, or their states differ.
    pub fn rest(&mut self) -> Result<State> {
        self.work = None;
        self.ousted = None;
        let indexes: Vec<u64> = self.nodes.ask_each(&self.nodes.everyone(), |_| Order::Rest)?;
        self.nodes.await_state(indexes.into_iter().max().unwrap_or(0))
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
        let views =
            self.nodes.iter().filter(|node| !node.is_paused()).filter_map(Member::last_event);
        views.max_by_key(|view| (view.term, view.leader.is_some()))?.leader
    }

    /// The newest term that a node reports.
    pub fn term(&self) -> u64 {
        self.nodes.iter().filter_map(Member::last_event).map(|view| view.term).max().unwrap_or(0)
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

    /// Whether the node has been a member since its process started.
    pub fn is_ready(&self, node: usize) -> bool {
        self.nodes[node].has_work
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
            Ok(cluster.nodes[node].has_work.then_some(()))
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
        self.nodes.check()?;
        for node in 0..self.size() {
            if !self.is_ready(node) && self.nodes[node].is_open() {
                self.give_work(node)?;
            }
        }
        self.arbiter.iter_mut().chain(&mut self.workers).try_for_each(Member::check)
    }

    /// Gives a new process the work that the others have.
    fn give_work(&mut self, node: usize) -> Result<()> {
        self.nodes[node].has_work = true;
        if let Some(work) = self.work.clone() {
            self.nodes[node].post(Order::Work(work))?;
        }
        if self.workers.is_empty() { Ok(()) } else { self.nodes[node].post(Order::ReadCurrent) }
    }

    /// Starts a process of a node at a place of the network.
    fn spawn(&mut self, node: usize, at: usize) -> Result<Member<Clients>> {
        let life = self.lives[node];
        self.lives[node] += 1;
        let ahead_s = if self.options.clocks_apart { 3_600 * (1 + 10 * node + life) } else { 0 };
        let mut setup = self.setup(node, Role::Node, &format!("{node}-{life}"));
        setup.workload.life = life;
        setup.workload.clock_ahead_ns = ahead_s as i64 * 1_000_000_000;
        // Every other life runs the earlier build, so each node alternates between the two.
        let earlier = std::env::var_os(EARLIER_VARIABLE).filter(|_| (node + life) % 2 == 1);
        let this = earlier.map_or_else(this_program, |earlier| Ok(earlier.into()))?;
        let program = if self.options.clocks_apart {
            let mut program = self.lab.command(at, Path::new("unshare"));
            program.args(["--time", "--monotonic", &ahead_s.to_string(), "--"]).arg(&this);
            program
        } else {
            self.lab.command(at, &this)
        };
        let mut member = Member::new(setup, this);
        member.start_by(program, None)?;
        Ok(member)
    }

    /// `name` is that of the process's log.
    fn setup(&self, node: usize, role: Role, name: &str) -> Setup {
        let addresses = (0..self.size()).map(|node| format!("{}:{PORT}", lab::address(node)));
        let has_disk = self.options.storage == Storage::Disk;
        Setup {
            number: node,
            role,
            host: node,
            addresses: addresses.collect(),
            arbiter: self.options.is_pair.then(|| format!("{}:{PORT}", lab::address(self.size()))),
            is_insecure: true,
            folder: has_disk.then(|| self.directory().join(format!("{node}-data"))),
            segment_bytes: SEGMENT_BYTES,
            share_folder: self.options.has_workers.then(|| self.share_folder()),
            connect_timeout_ms: Some(2 * PATIENCE.as_millis() as u64),
            connect_interval_ms: Some(200),
            commit_limit_ms: Some(self.options.commit_limit_ms),
            log: Some(self.directory().join(format!("{name}.log"))),
            workload: Life {
                directory: self.directory().to_owned(),
                conductor_ns: history::now_ns(),
                flaw: self.options.flaw,
                ..Life::default()
            },
            ..Setup::default()
        }
    }

    fn share_folder(&self) -> PathBuf {
        self.directory.path().join("share")
    }

    /// Whether a majority follows this node.
    fn follow(&self, leader: usize) -> bool {
        let follows = |node: &&Member<Clients>| {
            let view = node.last_event().filter(|_| !node.is_paused() && node.has_work);
            view.is_some_and(|view| view.leader == Some(leader))
        };
        2 * self.nodes.iter().filter(follows).count() > self.size()
    }

    /// The end of each node's log file, for people.
    pub fn last_words(&self) -> String {
        let mut text = String::new();
        for (node, lives) in self.lives.iter().enumerate() {
            let life = lives.saturating_sub(1);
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
