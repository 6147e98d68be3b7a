//! The workload of a node or a worker: it starts the clients, and reports the node's view. It
//! judges nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate::{Database, Dictionary, ProblemKind};
use quorate_harness::Workload;
use quorate_harness::node::{fail, report};
use quorate_harness::protocol::Role;
use serde_json::Value;

use crate::client::{self, Client, Control};
use crate::history::{Writer, now_ns};
use crate::protocol::{Life, Load, Order, PairView, Setup, View, Work};
use crate::{Result, Trouble, current, health};

/// How far apart equal clocks may seem: a busy machine starts processes late.
const CLOCK_NS_MAX: u64 = 60_000_000_000;

const STATUS_INTERVAL: Duration = Duration::from_millis(20);

const PROGRESS_STEP: Duration = Duration::from_millis(1);

/// The clients of one process.
pub struct Clients {
    setup: Setup,
    database: Database,
    control: Arc<Control>,
    clients: Vec<JoinHandle<Result<()>>>,
    /// How many clients there were.
    numbered: usize,
    /// The clients' most recent work.
    work: Option<Work>,
}

impl Workload for Clients {
    type Setup = Life;
    type Command = Order;
    type Event = View;

    const NAME: &'static str = "faults";

    /// It checks the clock too, because opening can take longer than the check allows.
    fn dictionary(setup: &Setup) -> Result<Dictionary> {
        let conductor_ns = now_ns().wrapping_add_signed(-setup.workload.clock_ahead_ns);
        if conductor_ns.abs_diff(setup.workload.conductor_ns) > CLOCK_NS_MAX {
            return Err(Trouble::new("its clock is not ahead as told: no time namespaces here"));
        }
        client::dictionary()
    }

    fn start(setup: Setup, database: &Database) -> Result<Self> {
        let control = Arc::<Control>::default();
        if setup.role == Role::Worker {
            current::clients::start(database, &setup, current::worker_of(setup.host))?;
        } else {
            let watched = database.clone();
            let progress = Arc::clone(&control);
            thread::spawn(move || report_status(&watched, &progress));
        }
        let database = database.clone();
        Ok(Self { setup, database, control, clients: Vec::new(), numbered: 0, work: None })
    }

    fn obey(&mut self, order: Order) -> Result<Value> {
        match order {
            Order::Prepare(work) => client::prepare(&self.database, &work)?,
            Order::Work(work) => self.work(&work)?,
            Order::ReadCurrent => {
                current::clients::start(&self.database, &self.setup, self.setup.number)?;
            }
            Order::Progress => {
                let since = now_ns();
                let has_probe = self.work.as_ref().is_some_and(|work| work.has_probe);
                let Control { acknowledged_ns, probed_ns, .. } = &*self.control;
                while acknowledged_ns.load(Ordering::Relaxed) < since
                    || has_probe && probed_ns.load(Ordering::Relaxed) < since
                {
                    thread::sleep(PROGRESS_STEP);
                }
            }
            Order::Audit(lists) => {
                for load in [Load::Registers, Load::Serializable, Load::Bank] {
                    let work = self.work.clone().ok_or_else(|| Trouble::new("nothing to audit"))?;
                    self.client(load, &work)?.audit(&lists)?;
                }
            }
            Order::CommitLarge => {
                let database = self.database.clone();
                thread::spawn(move || client::commit_large(&database));
            }
            Order::Rest => {
                self.control.rest.store(true, Ordering::Relaxed);
                for client in self.clients.drain(..) {
                    client.join().map_err(|_| Trouble::new("a client panicked"))??;
                }
            }
        }
        Ok(self.database.visible_index().0.into())
    }
}

impl Clients {
    fn work(&mut self, work: &Work) -> Result<()> {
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
        let node = self.setup.number;
        let Life { life, ref directory, clock_ahead_ns, flaw, .. } = self.setup.workload;
        let number = self.numbered;
        self.numbered += 1;
        let writer = Writer::create(directory, node, life, number, load, clock_ahead_ns)
            .map_err(Trouble::doing("history"))?;
        Client::new(&self.database, writer, (load, work), flaw, (node, life, number))
    }
}

/// Runs a client in a thread of its own, and reports its failure at once.
pub(crate) fn spawn_client(
    run: impl FnOnce() -> Result<()> + Send + 'static,
) -> JoinHandle<Result<()>> {
    thread::spawn(move || run().inspect_err(|trouble| fail(trouble)))
}

fn report_status(database: &Database, control: &Control) {
    let mut last = None;
    let mut view = PairView::default();
    loop {
        let at_ns = now_ns();
        let Some(status) = database.cluster_status() else { return };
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
        }
        let leader = status.leader.map(|node| node.0 as usize);
        let now = View { leader, term: status.term, pair: view };
        if last.replace(now) != Some(now) {
            report(now);
        }
        thread::sleep(STATUS_INTERVAL);
    }
}
