//! A node: a process that opens the database, runs clients, and reports. A worker attaches instead.
//! A pair's arbiter is started and ended in the same way.
//!
//! It ends with its conductor: the kernel kills it when that is gone, stopped or not.

use std::io::{self, BufRead as _, Lines, StdinLock, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate::arbiter::{Arbiter, ArbiterParams};
use quorate::{
    AdminError, AttachOptions, ClusterNodeParams, ClusterParams, Database, DatabaseParams,
    Durability, ListenerHandle, NodeId, Options, ProblemKind,
};
use quorate_kit::process::end_with_parent;

use crate::client::{self, Client, Control};
use crate::history::{Writer, now_ns};
use crate::protocol::{Command, Errand, Load, PairView, Report, Setup, Work};
use crate::{Result, Trouble, current, health};

/// The variable that selects a node's log output on standard error, as in `quorate_cluster=debug`.
const LOG_VARIABLE: &str = "QUORATE_LOG";

const SEGMENT_SIZE_BYTES: u64 = 1 << 30;

/// How far apart equal clocks may seem: a busy machine starts processes late.
const CLOCK_NS_MAX: u64 = 60_000_000_000;

const STATUS_INTERVAL: Duration = Duration::from_millis(20);

/// How long an operator's request is retried.
const ERRAND_LIMIT: Duration = Duration::from_secs(20);

const REACH_STEP: Duration = Duration::from_millis(1);

struct Node {
    setup: Setup,
    database: Database,
    listener: ListenerHandle,
    control: Arc<Control>,
    clients: Vec<JoinHandle<Result<()>>>,
    /// How many clients there were.
    numbered: usize,
    /// The clients' most recent work.
    work: Option<Work>,
}

/// Runs a node until its standard input closes or it cannot go on.
pub fn run() -> ExitCode {
    serve(obey)
}

/// Runs a node's worker in the same way. It takes no commands.
pub fn run_worker() -> ExitCode {
    serve(|setup, lines| {
        let database = Database::attach(&shared_name(setup.node), AttachOptions::default())
            .map_err(Trouble::doing("attaching"))?;
        current::clients::start(&database, &setup, current::worker_of(setup.node))?;
        lines.map_while(io::Result::ok).for_each(drop);
        Ok(())
    })
}

/// Runs a pair's arbiter in the same way. It takes no commands.
pub fn run_arbiter() -> ExitCode {
    serve(|setup, lines| {
        let address = setup.arbiter.ok_or_else(|| Trouble::new("an arbiter needs an address"))?;
        let mut params = ArbiterParams::new(address, setup.directory.join("arbiter"));
        params.insecure = true;
        let _arbiter = Arbiter::start(&params).map_err(Trouble::doing("starting"))?;
        say(&Report::Ready);
        lines.map_while(io::Result::ok).for_each(drop);
        Ok(())
    })
}

fn serve(body: fn(Setup, Lines<StdinLock<'_>>) -> Result<()>) -> ExitCode {
    quorate_kit::sigpipe::restore_default();
    if let Err(error) = end_with_parent() {
        say(&Report::Failed { reason: format!("no signal at the conductor's end: {error}") });
        return ExitCode::FAILURE;
    }
    let filter = std::env::var(LOG_VARIABLE).unwrap_or_else(|_| "info".to_owned());
    let filter = tracing_subscriber::EnvFilter::new(filter);
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let mut lines = io::stdin().lock().lines();
    let Some(first) = lines.next() else { return ExitCode::SUCCESS };
    let setup = first
        .map_err(Trouble::doing("standard input"))
        .and_then(|first| serde_json::from_str(&first).map_err(Trouble::doing("setup")));
    match setup.and_then(|setup| body(setup, lines)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(trouble) => {
            say(&Report::Failed { reason: trouble.to_string() });
            ExitCode::FAILURE
        }
    }
}

fn obey(setup: Setup, lines: Lines<StdinLock<'_>>) -> Result<()> {
    let mut node = Node::open(setup)?;
    say(&Report::Ready);
    for line in lines {
        let line = line.map_err(Trouble::doing("standard input"))?;
        node.obey(serde_json::from_str(&line).map_err(Trouble::doing("command"))?)?;
    }
    Ok(())
}

impl Node {
    fn open(setup: Setup) -> Result<Self> {
        let conductor_ns = now_ns().wrapping_add_signed(-setup.clock_ahead_ns);
        if conductor_ns.abs_diff(setup.conductor_ns) > CLOCK_NS_MAX {
            return Err(Trouble::new("its clock is not ahead as told: no time namespaces here"));
        }
        let nodes = setup.addresses.iter().map(ClusterNodeParams::new).collect();
        let mut params = ClusterParams::new(setup.node as u32, nodes)
            .with_insecure(true)
            .with_commit_limit(setup.commit_limit_ms)
            .with_connect(setup.connect_timeout_ms, 200);
        if let Some(address) = &setup.arbiter {
            params = params.with_arbiter(address.as_str());
        }
        let data = DatabaseParams::default().with_segment_size_bytes(SEGMENT_SIZE_BYTES);
        let mut options = Options::default().database(data).cluster(params);
        if let Some(folder) = &setup.folder {
            options = options.durable(Durability::sync(folder));
        }
        if setup.has_worker {
            options = options.shared(&shared_name(setup.node));
        }
        let database = Database::open("faults", client::dictionary()?, options)
            .map_err(Trouble::doing("opening"))?;
        let listener = database.spawn_listener().map_err(Trouble::doing("listening"))?;
        let control = Arc::<Control>::default();
        let (watched, progress) = (database.clone(), Arc::clone(&control));
        thread::spawn(move || report_status(&watched, &progress));
        Ok(Self {
            setup,
            database,
            listener,
            control,
            clients: Vec::new(),
            numbered: 0,
            work: None,
        })
    }

    fn obey(&mut self, command: Command) -> Result<()> {
        if self.listener.is_finished() {
            return Err(Trouble::new("the listener has ended"));
        }
        match command {
            Command::Prepare(work) => {
                client::prepare(&self.database, &work)?;
                self.done();
            }
            Command::Work(work) => self.start(&work)?,
            Command::ReadCurrent => {
                current::clients::start(&self.database, &self.setup, self.setup.node)?;
            }
            Command::Progress => {
                let since = now_ns();
                let has_probe = self.work.as_ref().is_some_and(|work| work.has_probe);
                let Control { acknowledged_ns, probed_ns, .. } = &*self.control;
                while acknowledged_ns.load(Ordering::Relaxed) < since
                    || has_probe && probed_ns.load(Ordering::Relaxed) < since
                {
                    thread::sleep(REACH_STEP);
                }
                self.done();
            }
            Command::Audit { lists } => {
                for load in [Load::Registers, Load::Serializable, Load::Bank] {
                    let work = self.work.clone().ok_or_else(|| Trouble::new("nothing to audit"))?;
                    self.client(load, &work)?.audit(&lists)?;
                }
                self.done();
            }
            Command::Operate(errand) => {
                self.operate(&errand)?;
                self.done();
            }
            Command::CommitLarge => {
                let database = self.database.clone();
                thread::spawn(move || client::commit_large(&database));
            }
            Command::DelaySyncs { ms } => quorate_syncs::delay(ms),
            Command::Rest => {
                self.control.rest.store(true, Ordering::Relaxed);
                for client in self.clients.drain(..) {
                    client.join().map_err(|_| Trouble::new("a client panicked"))??;
                }
                self.done();
            }
            Command::Reach { index } => {
                while self.database.visible_index().0 < index {
                    thread::sleep(REACH_STEP);
                }
                say(&self.state());
            }
        }
        Ok(())
    }

    /// Carries out an operator's request, retrying after transient errors that changed nothing.
    fn operate(&self, errand: &Errand) -> Result<()> {
        let operator = self.database.cluster().expect("opened as a node");
        let until = Instant::now() + ERRAND_LIMIT;
        loop {
            let done = match errand {
                Errand::Add(address) => operator.add_node(address, 1).map(|_| ()),
                Errand::Remove(node) => operator.remove_node(NodeId(*node)).map(|_| ()),
                Errand::Rank(node, rank) => operator.set_rank(NodeId(*node), *rank).map(|_| ()),
                Errand::Lead(node) => operator.transfer_leadership(NodeId(*node)),
                Errand::Recover => operator.recover().map(|_| ()),
                Errand::RecoverInVain if operator.recover().is_err() => Ok(()),
                Errand::RecoverInVain => return Err(Trouble::new("`recover` was not refused")),
            };
            let passes = |error: &AdminError| {
                let unchanged = matches!(
                    error,
                    AdminError::NoQuorum { .. }
                        | AdminError::NotLeader { .. }
                        | AdminError::WouldLoseQuorum(_)
                        | AdminError::StillQuorum
                );
                unchanged && Instant::now() < until
            };
            match done {
                Err(error) if passes(&error) => thread::sleep(STATUS_INTERVAL),
                done => return done.map_err(Trouble::doing("an operator's request")),
            }
        }
    }

    fn start(&mut self, work: &Work) -> Result<()> {
        self.work = Some(work.clone());
        self.control.rest.store(false, Ordering::Relaxed);
        for load in &work.loads {
            let mut client = self.client(*load, work)?;
            let control = Arc::clone(&self.control);
            self.clients.push(spawn_client(move || client.run(&control)));
        }
        if work.has_probe {
            self.clients.extend(health::probe::start(&self.database, &self.setup, &self.control));
        }
        Ok(())
    }

    /// The next client of this life.
    fn client(&mut self, load: Load, work: &Work) -> Result<Client> {
        let Setup { node, life, ref directory, clock_ahead_ns, flaw, .. } = self.setup;
        let number = self.numbered;
        self.numbered += 1;
        let writer = Writer::create(directory, node, life, number, load, clock_ahead_ns)
            .map_err(Trouble::doing("history"))?;
        Client::new(&self.database, writer, (load, work), flaw, (node, life, number))
    }

    /// A log index and the state hash at it. The clients rest, but a commit in doubt can still
    /// land.
    fn state(&self) -> Report {
        loop {
            let index = self.database.visible_index().0;
            let state_hash = format!("{:032x}", self.database.state_hash());
            if self.database.visible_index().0 == index {
                return Report::Reached { index, state_hash };
            }
        }
    }

    fn done(&self) {
        say(&Report::Done { index: self.database.visible_index().0 });
    }
}

/// Runs a client in a thread of its own, and reports its failure at once.
pub(crate) fn spawn_client(
    run: impl FnOnce() -> Result<()> + Send + 'static,
) -> JoinHandle<Result<()>> {
    let report = |trouble: &Trouble| say(&Report::Failed { reason: trouble.to_string() });
    thread::spawn(move || run().inspect_err(report))
}

fn shared_name(node: usize) -> String {
    format!("node{node}")
}

fn report_status(database: &Database, control: &Control) {
    let mut last = None;
    let mut view = PairView::default();
    loop {
        let at_ns = now_ns();
        let Some(status) = database.cluster_status() else { return };
        let now = (status.leader.map(|node| node.0 as usize), status.term);
        if last.replace(now) != Some(now) {
            say(&Report::Status { leader: now.0, term: now.1 });
        }
        if let Some(arbiter) = status.arbiter() {
            let alone = arbiter.alone.map(|node| node.0 as usize);
            let took_over = arbiter.alone == Some(status.node_id) && alone != view.alone;
            let problems = status.problems();
            view = PairView {
                at_ns,
                committed_ns: control.committed_ns.load(Ordering::Relaxed),
                leased_ns: control.leased_ns.load(Ordering::Relaxed),
                is_linked: status.members.iter().all(|member| member.connected),
                voters: status.members.iter().filter(|member| member.rank > 0).count(),
                can_lose: status.can_lose(),
                alone,
                warns_of_arbiter: problems.iter().any(|it| it.kind == ProblemKind::Arbiter),
                takeovers: view.takeovers + usize::from(took_over),
            };
            say(&Report::Pair(view));
        }
        thread::sleep(STATUS_INTERVAL);
    }
}

/// One line, in one write.
pub(crate) fn say(report: &Report) {
    let mut line = serde_json::to_string(report).expect("a report is plain data");
    line.push('\n');
    let mut out = io::stdout().lock();
    // If the conductor is gone, so is this process.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
}
