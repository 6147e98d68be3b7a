//! The demo itself: one thread that starts the nodes, sends them commands, kills one node, updates
//! the model from their reports, and checks the result.
//!
//! ```text
//!   open -> setup -> load --------------------------> change -> settle -> check -> stop or stay
//!                      \-- kill leader, restart it --/
//! ```
//!
//! All phases wait in one place, [`Conductor::pump`], which handles events until a condition holds.
//! It gives up when the user interrupts, a node dies unexpectedly, or time is up. So the conductor
//! cannot hang, and all its resources are dropped on the way out.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::data::Airports;
use crate::figures::Figures;
use crate::model::Model;
use crate::options::DemoOptions;
use crate::processes::{Event, EventKind, Processes};
use crate::progress::Progress;
use crate::protocol::{Command, IndexWalk, Record, Report};
use crate::summary::{Check, Failover, role};
use crate::verify::{Verdict, Verifier};

/// How long the conductor waits for an event before it looks at the clock again.
pub(crate) const POLL: Duration = Duration::from_millis(20);

/// The time allowed beyond the work, and after each record that arrives for the check.
const PATIENCE: Duration = Duration::from_secs(60);

/// Shares of the requested run time, in percent: the deadline of the load (a fast machine finishes
/// sooner), the minimum duration of the changes, and their deadline. The rest is for the check.
const LOAD_PERCENT: u64 = 55;
const CHANGE_PERCENT: u64 = 35;
const WORK_PERCENT: u64 = 90;

/// How much of the data is loaded when the leader is killed, in percent.
const KILL_AT_PERCENT: u64 = 30;

/// The smallest cluster that still has a quorum after one node is killed.
const FEWEST_NODES: u32 = 3;

/// How long survivors may take to commit again before that counts as a failure.
const COMMIT_AGAIN_WITHIN: Duration = Duration::from_secs(20);

/// How often the nodes are asked for a common log index before that counts as a failure.
const SETTLE_ATTEMPTS: u32 = 20;

/// How long a node may take to stop and exit.
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// Why a run did not come to its end.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DemoError {
    #[error("interrupted")]
    Interrupted,
    #[error("timed out after {seconds} s while waiting for {what}{stderr}")]
    TimeUp { seconds: u64, what: &'static str, stderr: String },
    #[error("node {node} died unexpectedly ({status}){stderr}")]
    NodeDied { node: u32, status: String, stderr: String },
    #[error("node {node} failed: {reason}{stderr}")]
    NodeFailed { node: u32, reason: String, address_in_use: bool, stderr: String },
    #[error("unexpected output from node {node}: {line}")]
    Garbage { node: u32, line: String },
    #[error("system error: {0}")]
    System(#[from] io::Error),
}

/// The conductor's view of one node.
pub(crate) struct NodeView {
    /// The number of the node's current process; late events of earlier processes are ignored.
    pub(crate) life: u32,
    /// The node was killed and restarted.
    pub(crate) restarted: bool,
    pub(crate) figures: Figures,
    /// The start of the node's current work, if it is working.
    working_since: Option<Instant>,
    ready: bool,
    pub(crate) status: Option<(Option<u32>, u64)>,
    /// Answers to [`Command::Mark`], in microseconds of the node's clock.
    pub(crate) marks: Vec<u64>,
    pub(crate) done: bool,
    /// The log index and state hash last reported.
    pub(crate) reached: Option<(u64, String)>,
    pub(crate) records: Vec<Record>,
    pub(crate) dump: Option<(Vec<IndexWalk>, Option<String>)>,
    pub(crate) stopped: bool,
    pub(crate) closed: bool,
    /// The process is expected to end.
    may_end: bool,
}

/// Runs the demo. See the module.
pub(crate) struct Conductor<'a> {
    pub(crate) options: &'a DemoOptions,
    pub(crate) interrupted: &'a AtomicBool,
    pub(crate) progress: &'a Progress,
    pub(crate) airports: Airports,
    pub(crate) model: Model,
    pub(crate) processes: Processes,
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) addresses: Vec<SocketAddr>,
    /// Keeps other users of the machine out of the cluster.
    secret: String,
    pub(crate) checks: Vec<Check>,
    started: Instant,
    work_began: Instant,
    /// When the newest record arrived for the check, since the start.
    record_came: Duration,
    loading: bool,
}

impl NodeView {
    fn new() -> Self {
        Self {
            life: 0,
            restarted: false,
            figures: Figures::new(),
            working_since: None,
            ready: false,
            status: None,
            marks: Vec::new(),
            done: false,
            reached: None,
            records: Vec::new(),
            dump: None,
            stopped: false,
            closed: false,
            may_end: false,
        }
    }

    fn stop_working(&mut self) {
        if let Some(since) = self.working_since.take() {
            self.figures.active += since.elapsed();
        }
    }
}

impl<'a> Conductor<'a> {
    /// Creates the conductor without starting any process.
    pub(crate) fn new(
        options: &'a DemoOptions,
        program: &[OsString],
        interrupted: &'a Arc<AtomicBool>,
        progress: &'a Progress,
    ) -> Self {
        let airports = Airports::load();
        Self {
            options,
            interrupted,
            progress,
            model: Model::new(airports.count()),
            airports,
            processes: Processes::new(program, options.nodes),
            nodes: (0..options.nodes).map(|_| NodeView::new()).collect(),
            addresses: Vec::new(),
            secret: String::new(),
            checks: Vec::new(),
            started: Instant::now(),
            work_began: Instant::now(),
            record_came: Duration::ZERO,
            loading: false,
        }
    }

    /// Starts all nodes and waits until each is a member of the cluster.
    pub(crate) fn open(&mut self) -> Result<(), DemoError> {
        self.progress.phase("open", u64::from(self.options.nodes));
        // The user's other programs find the user's secret by themselves.
        self.secret = if self.options.stay { quorate::user_secret() } else { random_secret()? };
        for attempt in 1.. {
            match self.try_open() {
                // Between choosing an address and binding it another program may take it.
                Err(DemoError::NodeFailed { address_in_use: true, .. }) if attempt < 4 => {
                    self.progress
                        .note("an address is already in use, retrying with other addresses");
                    self.nodes.iter_mut().for_each(|node| node.life += 1);
                }
                result => return result,
            }
        }
        unreachable!("the fourth attempt returns")
    }

    /// Inserts the counters and accounts.
    pub(crate) fn setup(&mut self) -> Result<(), DemoError> {
        self.command(0, &Command::Setup);
        self.pump("the setup", |this| this.nodes[0].done)
    }

    /// Tells all nodes to load their shares, without waiting.
    pub(crate) fn begin_load(&mut self) {
        self.progress.phase("load", u64::from(self.airports.count()));
        self.work_began = Instant::now();
        self.loading = true;
        for node in 0..self.options.nodes {
            let rows = self.airports.share(node, self.options.nodes).collect();
            let pace_ms = self.load_time().as_millis() as u64;
            self.work(node, &Command::Load { rows, uncertain: Vec::new(), pace_ms });
        }
    }

    /// Waits until all shares are loaded.
    pub(crate) fn finish_load(&mut self) -> Result<(), DemoError> {
        self.pump("the load", |this| this.nodes.iter().all(|node| node.done))?;
        self.loading = false;
        Ok(())
    }

    /// Updates, deletes and conflicts on all nodes.
    pub(crate) fn change(&mut self) -> Result<(), DemoError> {
        let left = self.wanted(WORK_PERCENT).saturating_sub(self.work_began.elapsed());
        let duration = left.max(self.wanted(CHANGE_PERCENT));
        self.progress.phase("change", duration.as_millis() as u64);
        for node in 0..self.options.nodes {
            self.work(node, &Command::Change { duration_ms: duration.as_millis() as u64 });
        }
        let start = Instant::now();
        self.pump("the changes", |this| {
            let elapsed = start.elapsed().min(duration).as_millis() as u64;
            let commits = this.model.counts().acknowledged;
            this.progress.at(elapsed, || format!("{commits} commits"));
            this.nodes.iter().all(|node| node.done)
        })
    }

    /// How long the load should take.
    fn load_time(&self) -> Duration {
        self.wanted(LOAD_PERCENT)
    }

    /// Starts one node's process and opens its database, without waiting.
    fn start_node(&mut self, node: u32) -> Result<(), DemoError> {
        let view = &mut self.nodes[node as usize];
        let life = view.life;
        (view.ready, view.closed, view.may_end, view.status) = (false, false, false, None);
        self.processes.spawn(node, life)?;
        let addresses = self.addresses.iter().map(SocketAddr::to_string).collect();
        let secret = self.secret.clone();
        self.processes.send(node, &Command::Open { node, life, addresses, secret });
        Ok(())
    }

    /// Waits until the node is a member of the cluster.
    fn await_ready(&mut self, node: u32) -> Result<(), DemoError> {
        self.pump("a node to open", |this| this.nodes[node as usize].ready)
    }

    /// Sends a command that is answered by [`Report::Done`].
    pub(crate) fn command(&mut self, node: u32, command: &Command) {
        self.nodes[node as usize].done = false;
        self.processes.send(node, command);
    }

    /// Like [`Self::command`], and counts the command's time as work.
    pub(crate) fn work(&mut self, node: u32, command: &Command) {
        self.nodes[node as usize].working_since = Some(Instant::now());
        self.command(node, command);
    }

    /// Waits until the log index is visible on these nodes; their answers are in `reached`.
    fn reach(&mut self, nodes: &[u32], index: u64) -> Result<(), DemoError> {
        for node in nodes {
            self.nodes[*node as usize].reached = None;
            self.processes.send(*node, &Command::Reach { index });
        }
        self.pump("a log index to be visible", |this| {
            nodes.iter().all(|node| this.nodes[*node as usize].reached.is_some())
        })
    }

    /// Handles events until the condition holds.
    fn pump(
        &mut self,
        what: &'static str,
        until: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), DemoError> {
        match self.pump_within(Duration::MAX, until) {
            Ok(true) => Ok(()),
            Ok(false) => {
                let stderr = (0..self.options.nodes).map(|node| self.stderr(node)).collect();
                Err(DemoError::TimeUp { seconds: self.limit().as_secs(), what, stderr })
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::pump`], but returns `false` if the condition does not hold by `limit`, which is
    /// measured from the start of the demo.
    fn pump_within(
        &mut self,
        limit: Duration,
        mut until: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, DemoError> {
        while !until(self) {
            if self.interrupted.load(Ordering::Relaxed) {
                return Err(DemoError::Interrupted);
            }
            if self.started.elapsed() >= limit.min(self.limit()) {
                return Ok(false);
            }
            if let Some(event) = self.processes.receive(POLL) {
                self.handle(event)?;
            }
        }
        Ok(true)
    }

    /// How long the run has taken.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The watchdog: no run may take longer. Only arriving records extend it, and their number is
    /// finite.
    fn limit(&self) -> Duration {
        PATIENCE + Duration::from_secs(3 * self.options.seconds).max(self.record_came)
    }

    fn wanted(&self, percent: u64) -> Duration {
        Duration::from_millis(self.options.seconds * 10 * percent)
    }

    fn try_open(&mut self) -> Result<(), DemoError> {
        self.addresses = free_addresses(self.options.nodes)?;
        for node in 0..self.options.nodes {
            self.start_node(node)?;
        }
        (0..self.options.nodes).try_for_each(|node| self.await_ready(node))
    }

    fn handle(&mut self, event: Event) -> Result<(), DemoError> {
        let node = event.node;
        if event.life != self.nodes[node as usize].life {
            return Ok(()); // a late event from an abandoned attempt to open
        }
        match event.what {
            EventKind::Report(report) => self.handle_report(node, report),
            EventKind::Garbage(line) => Err(DemoError::Garbage { node, line }),
            EventKind::Closed => {
                self.model.died(node);
                let view = &mut self.nodes[node as usize];
                view.closed = true;
                view.stop_working();
                if view.may_end {
                    return Ok(());
                }
                let status = self.processes.wait(node, Duration::from_secs(5))?;
                let status = describe_status(status);
                Err(DemoError::NodeDied { node, status, stderr: self.stderr(node) })
            }
        }
    }

    fn handle_report(&mut self, node: u32, report: Report) -> Result<(), DemoError> {
        let view = &mut self.nodes[node as usize];
        match report {
            Report::Ready => view.ready = true,
            Report::Status { leader, term } => view.status = Some((leader, term)),
            Report::Announced { number, operation } => {
                self.model.announce((node, number), operation);
            }
            Report::Acknowledged { number, index, at_us, latency_us, retries } => {
                view.figures.acknowledged(at_us, latency_us, retries);
                self.model.acknowledge((node, number), index);
                if self.loading {
                    let commits = self.model.counts().acknowledged;
                    self.progress.at(self.model.rows_loaded(), || format!("{commits} commits"));
                }
            }
            Report::Refused { number, retries, reason: _ } => {
                view.figures.retries += u64::from(retries);
                self.model.refuse((node, number));
            }
            Report::InDoubt { number, reason } => {
                self.progress.note(&format!("node {node}: in doubt: {reason}"));
                self.model.doubt((node, number));
            }
            Report::Found { row } => self.model.found(row),
            Report::Done => {
                view.done = true;
                view.stop_working();
            }
            Report::Reached { index, state_hash } => view.reached = Some((index, state_hash)),
            Report::Marked { at_us } => view.marks.push(at_us),
            Report::Record(record) => {
                view.records.push(record);
                self.record_came = self.started.elapsed();
            }
            Report::Dumped { indexes, engine_check } => view.dump = Some((indexes, engine_check)),
            Report::Stopped => view.stopped = true,
            Report::Failed { reason, address_in_use } => {
                let stderr = self.stderr(node);
                return Err(DemoError::NodeFailed { node, reason, address_in_use, stderr });
            }
        }
        Ok(())
    }

    fn stderr(&mut self, node: u32) -> String {
        let lines = self.processes.stderr(node);
        if lines.is_empty() {
            return String::new();
        }
        format!("\n  standard error of node {node}:\n    {}", lines.join("\n    "))
    }
}

fn random_secret() -> io::Result<String> {
    let mut random = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(format!("{:032x}", u128::from_ne_bytes(random)))
}

/// An exit status in words.
fn describe_status(status: Option<ExitStatus>) -> String {
    status.map_or_else(|| "still running".to_owned(), |status| status.to_string())
}

/// Loopback addresses that are free now. Their ports are below the range that the system uses for
/// outgoing connections, so the cluster's own connections cannot take the port of a dead node.
pub(crate) fn free_addresses(count: u32) -> io::Result<Vec<SocketAddr>> {
    const FIRST: u16 = 20_000;
    const PORTS: u16 = 12_000;
    // Start at a random port, so that concurrent demos seldom collide.
    let seed = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), count);
    let offset = (seed % u64::from(PORTS)) as u16;
    let mut held = Vec::new();
    for step in 0..PORTS {
        if held.len() == count as usize {
            break;
        }
        let port = FIRST + (offset + step) % PORTS;
        held.extend(TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
    }
    if held.len() < count as usize {
        return Err(io::Error::new(io::ErrorKind::AddrInUse, "no free ports on loopback"));
    }
    held.iter().map(TcpListener::local_addr).collect()
}

/// Killing the leader in mid-load, and bringing its node back.
impl Conductor<'_> {
    /// Why no node is killed, if none is.
    pub(crate) fn failover_skipped(&self) -> Option<&'static str> {
        match self.options.nodes {
            1 => Some("a single node has nobody to fail over to"),
            n if n < FEWEST_NODES => Some("of two nodes none can be lost: one is no quorum"),
            _ => None,
        }
    }

    /// Kills the leader (or the node named by `--kill`) in mid-load, waits until all others commit
    /// again, restarts the node and gives it the rest of its share.
    pub(crate) fn failover(&mut self) -> Result<Failover, DemoError> {
        let (leader, term) = self.await_leader()?;
        let victim = self.options.kill.unwrap_or(leader);
        let was_leader = victim == leader;
        let rows = u64::from(self.airports.count());
        let loaded_percent = 100.0 * self.model.rows_loaded() as f64 / rows as f64;
        let survivors: Vec<u32> = (0..self.options.nodes).filter(|n| *n != victim).collect();
        // The mark goes first: a gap measured from it is never too short.
        self.mark(&survivors);
        self.kill(victim)?;
        let role = role(was_leader);
        self.progress.note(&format!("killed node {victim}, {role} of term {term}"));
        self.await_survivors(&survivors, was_leader.then_some(term))?;

        let rejoin_start = Instant::now();
        let view = &mut self.nodes[victim as usize];
        (view.life, view.restarted) = (view.life + 1, true);
        view.figures.restarted();
        self.start_node(victim)?;
        self.await_ready(victim)?;
        self.reach(&[victim], self.model.newest_index())?;
        let rejoin_ms = rejoin_start.elapsed().as_secs_f64() * 1e3;
        self.progress.note(&format!("node {victim} is back after {rejoin_ms:.0} ms"));
        self.load_the_rest(victim);
        let killed_node = victim;
        Ok(Failover { killed_node, was_leader, term, loaded_percent, gap_ms: None, rejoin_ms })
    }

    /// The longest time without an acknowledged commit around the kill, as this survivor saw it.
    pub(crate) fn failover_gap_ms(&self, node: u32) -> Option<f64> {
        let view = &self.nodes[node as usize];
        let [killed, elected] = view.marks[..] else { return None };
        view.figures.longest_gap_us(killed, elected).map(|gap| gap as f64 / 1e3)
    }

    /// Waits until enough is loaded and the nodes agree on a leader.
    fn await_leader(&mut self) -> Result<(u32, u64), DemoError> {
        let enough = (u64::from(self.airports.count()) * KILL_AT_PERCENT).div_ceil(100);
        self.pump("the load and a leader", |this| {
            this.model.rows_loaded() >= enough && this.leader().is_some()
        })?;
        Ok(self.leader().expect("the condition just waited for"))
    }

    /// The leader of the newest term that any node reports, and the term.
    fn leader(&self) -> Option<(u32, u64)> {
        let statuses = self.nodes.iter().filter_map(|node| node.status);
        let (leader, term) = statuses.max_by_key(|(leader, term)| (*term, leader.is_some()))?;
        Some((leader?, term))
    }

    fn mark(&mut self, nodes: &[u32]) {
        for node in nodes {
            self.processes.send(*node, &Command::Mark);
        }
    }

    /// Kills the node and handles its remaining reports.
    fn kill(&mut self, node: u32) -> Result<(), DemoError> {
        self.nodes[node as usize].may_end = true;
        self.nodes[node as usize].done = false;
        self.processes.kill(node)?;
        self.pump("the killed node to exit", |this| this.nodes[node as usize].closed)
    }

    /// Waits for a new leader, if the leader of term `led` was killed, and then for a commit on
    /// each survivor. A commit acknowledged right after the kill may still be the old leader's
    /// work.
    fn await_survivors(&mut self, survivors: &[u32], led: Option<u64>) -> Result<(), DemoError> {
        let killed_at = Instant::now();
        let limit = self.elapsed() + COMMIT_AGAIN_WITHIN;
        let elected = |this: &mut Self| {
            led.is_none_or(|led| this.leader().is_some_and(|(_, term)| term > led))
        };
        let mut again = self.pump_within(limit, elected)?;
        self.mark(survivors);
        again = again
            && self.pump_within(limit, |this| {
                survivors.iter().all(|node| {
                    let NodeView { marks, figures, .. } = &this.nodes[*node as usize];
                    marks.get(1).is_some_and(|mark| figures.acknowledged_after(*mark))
                })
            })?;
        let detail = if again {
            format!("after {:.0} ms", killed_at.elapsed().as_secs_f64() * 1e3)
        } else {
            format!("not all of them within {} s", COMMIT_AGAIN_WITHIN.as_secs())
        };
        let name = "all survivors commit again";
        self.checks.push(Check { name, ok: again, detail });
        Ok(())
    }

    fn load_the_rest(&mut self, node: u32) {
        let share = self.airports.share(node, self.options.nodes);
        let absent = |row: &u32| self.model.row(*row).is_some_and(|states| states.contains(&None));
        let (uncertain, rows): (Vec<u32>, Vec<u32>) = share
            .filter(absent)
            .partition(|row| self.model.row(*row).is_some_and(|states| states.len() > 1));
        let pace_ms = (self.load_time() / 3).as_millis() as u64;
        self.work(node, &Command::Load { rows, uncertain, pace_ms });
    }
}

/// The final check and the orderly stop. The check compares the records of every node with the
/// acknowledged writes and with the other nodes.
impl Conductor<'_> {
    /// Waits until all nodes are at the same log index.
    pub(crate) fn settle(&mut self) -> Result<(), DemoError> {
        self.progress.phase("check", u64::from(self.options.nodes));
        let all: Vec<u32> = (0..self.options.nodes).collect();
        let mut target = self.model.newest_index();
        for _ in 0..SETTLE_ATTEMPTS {
            self.reach(&all, target)?;
            let indexes: BTreeSet<u64> = self.reached().map(|(index, _)| index).collect();
            if indexes.len() == 1 {
                break;
            }
            // A transaction in doubt was committed meanwhile, and some nodes lacked it.
            target = indexes.into_iter().next_back().unwrap_or(target);
        }
        Ok(())
    }

    /// Compares every node with the model and with the others. The verdicts are by node.
    pub(crate) fn check(&mut self) -> Result<Vec<Verdict>, DemoError> {
        let mut verdicts = Vec::new();
        for node in 0..self.options.nodes {
            self.processes.send(node, &Command::Dump);
            self.pump("the records of a node", |this| this.nodes[node as usize].dump.is_some())?;
            let mut verifier = Verifier::new(&self.model, &self.airports);
            let records = std::mem::take(&mut self.nodes[node as usize].records);
            records.into_iter().for_each(|record| verifier.record(record));
            verdicts.push(verifier.finish());
            self.progress.at(u64::from(node) + 1, || format!("node {node} compared"));
        }
        self.check_against_model(&verdicts);
        self.check_indexes();
        self.check_agreement(&verdicts);
        Ok(verdicts)
    }

    /// Stops all nodes in order and checks how they ended.
    pub(crate) fn stop(&mut self) -> Result<(), DemoError> {
        for node in 0..self.options.nodes {
            self.nodes[node as usize].may_end = true;
            self.processes.send(node, &Command::Stop);
        }
        let limit = self.elapsed() + STOP_WITHIN;
        self.pump_within(limit, |this| this.nodes.iter().all(|node| node.closed))?;
        let mut wrong = Vec::new();
        for node in 0..self.options.nodes {
            let status = self.processes.wait(node, Duration::from_secs(2))?;
            let orderly = self.nodes[node as usize].stopped;
            if !orderly || !status.is_some_and(|status| status.success()) {
                let said = if orderly { "" } else { " without having stopped" };
                wrong.push(format!("node {node}: {}{said}", describe_status(status)));
            }
        }
        self.hold("all nodes stop in order and exit with status 0", wrong);
        Ok(())
    }

    fn check_against_model(&mut self, verdicts: &[Verdict]) {
        let wrong = |part: fn(&Verdict) -> &super::verify::Differences| -> Vec<String> {
            (0..)
                .zip(verdicts)
                .filter(|(_, verdict)| !part(verdict).is_empty())
                .map(|(node, verdict): (u32, _)| {
                    format!("node {node}: {}", part(verdict).describe())
                })
                .collect()
        };
        let (writes, counters) = (wrong(|v| &v.writes), wrong(|v| &v.counters));
        let accounts = wrong(|v| &v.accounts);
        let mut reports = self.model.violations().to_vec();
        if self.model.open_count() > 0 {
            reports.push(format!("{} operations never ended", self.model.open_count()));
        }
        self.hold("each acknowledged write is on every node, and no other", writes);
        self.hold("counters are the sum of their increments", counters);
        self.hold("accounts are what transfers made of them, their total is unchanged", accounts);
        self.hold("each acknowledged index was given once, each operation ended once", reports);
    }

    fn check_indexes(&mut self) {
        let (mut wrong, mut engine, mut walked) = (Vec::new(), Vec::new(), 0);
        for (node, view) in (0_u32..).zip(&self.nodes) {
            let Some((indexes, engine_check)) = &view.dump else { continue };
            walked += indexes.len();
            for walk in indexes {
                let at = format!("node {node}, {}.{}", walk.class, walk.index);
                if walk.entries != walk.records {
                    let (entries, records) = (walk.entries, walk.records);
                    wrong.push(format!("{at}: {entries} entries for {records} records"));
                }
                wrong.extend(walk.problem.iter().map(|problem| format!("{at}: {problem}")));
            }
            engine.extend(engine_check.iter().map(|found| format!("node {node}: {found}")));
        }
        if walked == 0 {
            wrong.push("no index was walked".to_owned());
        }
        self.hold("every index leads to exactly the records, in order", wrong);
        self.hold("the engine's check of itself finds nothing", engine);
    }

    fn check_agreement(&mut self, verdicts: &[Verdict]) {
        let counts: BTreeSet<&BTreeMap<String, u64>> =
            verdicts.iter().map(|v| &v.records).collect();
        let contents: BTreeSet<u64> = verdicts.iter().map(|v| v.content_hash).collect();
        let hashes: BTreeSet<(u64, &str)> = self.reached().collect();
        let differ = |differ: bool, what: String| if differ { vec![what] } else { Vec::new() };
        let counts = differ(counts.len() != 1, format!("they are {counts:?}"));
        let contents = differ(contents.len() != 1, "the records differ".to_owned());
        let hashes = differ(hashes.len() != 1, format!("they are {hashes:?}"));
        self.hold("record counts are equal on all nodes", counts);
        self.hold("records are equal on all nodes", contents);
        self.hold("index and state hash are equal on all nodes", hashes);
    }

    fn reached(&self) -> impl Iterator<Item = (u64, &str)> {
        self.nodes
            .iter()
            .filter_map(|node| node.reached.as_ref().map(|(index, hash)| (*index, hash.as_str())))
    }

    /// Records a check, which holds if `wrong` is empty.
    fn hold(&mut self, name: &'static str, wrong: Vec<String>) {
        self.checks.push(Check { name, ok: wrong.is_empty(), detail: wrong.join("; ") });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_addresses_are_distinct_and_can_be_bound() {
        let addresses = free_addresses(7).expect("loopback has free ports");
        let mut ports: Vec<u16> = addresses.iter().map(SocketAddr::port).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 7);
        TcpListener::bind(addresses[0]).expect("free");
    }
}
