//! The soak's processes from the conductor's side: it gives them work, waits for them by counting
//! their commits, and judges their data. The clock only limits each wait.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_harness::protocol::{Command, Request, Role, Setup, Status};
use quorate_harness::{Conductor, Member, host, this_program};
use quorate_kills::cluster::judge;
use quorate_kills::ledger::{Ledger, lock, observer};
use quorate_kills::node::Order::{Rest, Work};
use quorate_kit::{Relay, Result, Trouble, retry};
use serde::de::DeserializeOwned;

use crate::node::Soak;
use crate::protocol::{Meter, NODES, Order, Schema};
use crate::schema::Additions;

pub(crate) const ALL: [usize; NODES] = [0, 1, 2];

/// The node behind the relay. A node dials only nodes with lower ids, so the relay in front of the
/// last node but one carries exactly one link.
pub(crate) const RELAYED: usize = 1;

const PORT: u16 = 7412;

/// How long a process waits for the nodes, which may have gigabytes to read.
const CONNECT_MS: u64 = 600_000;

/// Room for an item with two indexes, since records get 65 % of a segment.
const SEGMENT_BYTES_EACH: u64 = 600;

/// The items of one loading transaction: about a window.
const LOAD_EACH: u64 = 5_000;

/// Loading and opening get this much more patience for each item.
const PATIENCE_EACH: Duration = Duration::from_micros(20);

/// A writer has made progress after this many commits. The first may have begun earlier.
const PROGRESS: u64 = 2;

const POLL: Duration = Duration::from_millis(20);

/// The flags that all commands have.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Place {
    /// Where the databases and their logs are, on a real disk.
    #[arg(long, default_value = "target/soak")]
    pub(crate) folder: PathBuf,
    /// Anything that takes longer than this many seconds counts as never ending.
    #[arg(long, default_value_t = 150)]
    pub(crate) patience: u64,
}

/// See the module. Its processes are killed when it is dropped.
pub(crate) struct Cluster {
    /// The nodes, and then the guests and the workers.
    pub(crate) members: Conductor<Soak>,
    /// Breaks a link without root, by holding all its bytes back.
    pub(crate) relay: Option<Relay>,
    /// The number of items whose insertion was acknowledged.
    pub(crate) items: u64,
    pub(crate) additions: Additions,
    /// Whether the checked writers run beside the timed ones. Their conflicts would blur timings.
    pub(crate) is_checked: bool,
    ledger: Arc<Mutex<Ledger>>,
    /// The parent of the data directories and the logs.
    directory: PathBuf,
}

impl Place {
    /// Runs `body` on three nodes of `program` that are not started yet, and have room for `items`.
    /// Their folder is kept if that fails.
    pub(crate) fn with_cluster(
        &self,
        program: Option<&Path>,
        items: u64,
        body: impl FnOnce(&mut Cluster) -> Result<()>,
    ) -> Result<()> {
        let own =
            fs::create_dir_all(&self.folder).and_then(|()| tempfile::tempdir_in(&self.folder));
        let own = own.map_err(Trouble::doing("making a folder"))?;
        let program = program.map_or_else(this_program, |path| Ok(path.to_owned()))?;
        let mut cluster = Cluster {
            members: Conductor::new(Vec::new(), Duration::from_secs(self.patience)),
            relay: None,
            items: 0,
            additions: Additions::default(),
            is_checked: true,
            ledger: Arc::default(),
            directory: own.path().to_owned(),
        };
        // All parameters are the defaults, except for the size of the data and the first wait.
        let setup = Setup {
            addresses: ALL.map(|node| format!("{}:{PORT}", host(node as u8))).to_vec(),
            segment_bytes: (items * SEGMENT_BYTES_EACH + (256 << 20)).min(1 << 40),
            connect_timeout_ms: Some(CONNECT_MS),
            ..Setup::default()
        };
        ALL.iter().for_each(|_| cluster.push(setup.clone(), &program));
        let result = body(&mut cluster);
        // A process's own error report is more useful than the timeout that followed it.
        let result = cluster.check().and(result);
        drop(cluster);
        result.map_err(|trouble| Trouble::new(format!("{trouble}; see {}", own.keep().display())))
    }
}

impl Cluster {
    /// Puts a relay in front of a node, before the first start.
    pub(crate) fn relay_link(&mut self) {
        let behind = self.members[RELAYED].setup.addresses[RELAYED].clone();
        let relay = self.relay.insert(Relay::to(&behind));
        self.members[RELAYED].setup.listen = Some(behind);
        self.members.iter_mut().for_each(|it| it.setup.addresses[RELAYED] = relay.addr());
    }

    /// Adds the next guest or worker, which is not started yet.
    pub(crate) fn add(&mut self, role: Role, program: &Path) {
        self.push(Setup { role, ..self.members[0].setup.clone() }, program);
    }

    fn push(&mut self, setup: Setup<Schema>, program: &Path) {
        let number = self.members.len();
        let folder = Some(self.folder(number));
        let log = Some(self.folder(number).with_extension("log"));
        let mut member = Member::new(Setup { number, folder, log, ..setup }, program.to_owned());
        member.observer = Some(observer(&self.ledger));
        self.members.push(member);
    }

    /// A node's data directory.
    pub(crate) fn folder(&self, node: usize) -> PathBuf {
        self.directory.join(node.to_string())
    }

    /// The numbers of all nodes, guests and workers.
    pub(crate) fn everyone(&self) -> Vec<usize> {
        self.members.everyone()
    }

    /// Starts the processes and writers that do not run, and waits until all is well.
    pub(crate) fn work(&mut self) -> Result<()> {
        self.members.start()?;
        for number in self.everyone() {
            if !std::mem::replace(&mut self.members[number].has_work, true) {
                self.tell(number, &Order::Update(Some(self.items)))?;
                if self.is_checked {
                    self.members[number].post(Order::Checked(Work))?;
                }
            }
        }
        self.progress(&self.everyone())?;
        self.leader().map(drop)
    }

    /// Ends all faults of the processes and the link, and returns to [`Cluster::work`].
    pub(crate) fn heal(&mut self) -> Result<()> {
        self.relay.iter().for_each(Relay::heal);
        for node in ALL {
            if self.members[node].is_alive() {
                self.members[node].resume()?;
                self.members.delay_syncs(node, 0)?;
            }
        }
        self.work()
    }

    /// Loads items at the leader.
    pub(crate) fn load(&mut self, items: u64) -> Result<()> {
        let leader = self.leader()?;
        self.members.patience += PATIENCE_EACH * u32::try_from(items).unwrap_or(u32::MAX);
        self.insert(leader, items, LOAD_EACH).map(drop)
    }

    /// Commits one transaction of just under `mib`, and returns how often it had to be repeated.
    pub(crate) fn commit_large(&mut self, node: usize, mib: u64) -> Result<u64> {
        let items = self.ask(node, &Order::Filling(mib))?;
        self.insert(node, items, items)
    }

    fn insert(&mut self, number: usize, items: u64, each: u64) -> Result<u64> {
        let keys = self.items..self.items + items;
        let repeats = self.ask(number, &Order::Insert { keys, each })?;
        self.items += items;
        Ok(repeats)
    }

    /// Waits until the timed writer of each of these processes has committed anew.
    pub(crate) fn progress(&mut self, numbers: &[usize]) -> Result<()> {
        let meters = numbers.iter().map(|number| self.ask(*number, &Order::Meter));
        let meters: Vec<Meter> = meters.collect::<Result<_>>()?;
        for (number, before) in numbers.iter().zip(meters) {
            self.until(&format!("process {number} commits nothing"), |cluster| {
                let now: Meter = cluster.ask(*number, &Order::Meter)?;
                Ok((now.commits >= before.commits + PROGRESS).then_some(()))
            })?;
        }
        Ok(())
    }

    /// The leader, once all nodes agree on it and report no problem.
    pub(crate) fn leader(&mut self) -> Result<usize> {
        self.check()?;
        self.members.await_leader()
    }

    /// Makes a node the leader.
    pub(crate) fn lead(&mut self, node: usize) -> Result<()> {
        self.until(&format!("node {node} does not get the lead"), |cluster| {
            let leader = cluster.leader()?;
            if leader != node {
                // A refusal shows in the next round.
                let lead = Command::Operate(Request::Lead(node as u32), Duration::ZERO);
                let _ = cluster.members.ask::<()>(leader, lead);
            }
            Ok((leader == node).then_some(()))
        })
    }

    pub(crate) fn status(&mut self, node: usize) -> Result<Status> {
        self.check()?;
        self.members.ask(node, Command::Status)
    }

    /// Stops the writers. All processes must then hold the same sound state, with every
    /// acknowledged commit. Returns the number of checked commits so far.
    pub(crate) fn judge(&mut self) -> Result<u64> {
        for number in self.everyone() {
            self.tell(number, &Order::Update(None))?;
            self.members[number].has_work = false;
        }
        judge(&mut self.members, Order::Checked(Rest), &self.ledger)?;
        let (found, items): (u64, u64) = (self.ask(0, &Order::Count)?, self.items);
        if found != items {
            return Err(Trouble::new(format!("{items} items were inserted, {found} are there")));
        }
        Ok(lock(&self.ledger).tally.acknowledged)
    }

    /// Polls until `attempt` finds something. `lack` describes the state in which it never does.
    pub(crate) fn until<T>(
        &mut self,
        lack: &str,
        mut attempt: impl FnMut(&mut Cluster) -> Result<Option<T>>,
    ) -> Result<T> {
        let limit = self.members.patience;
        let found = retry(limit, POLL, || attempt(self).transpose().ok_or(()));
        found.unwrap_or_else(|()| Err(Trouble::new(format!("{lack} for {} s", limit.as_secs()))))
    }

    pub(crate) fn tell(&mut self, number: usize, order: &Order) -> Result<()> {
        self.ask(number, order)
    }

    pub(crate) fn ask<T: DeserializeOwned>(&mut self, number: usize, order: &Order) -> Result<T> {
        self.check()?;
        self.members.ask(number, order.clone())
    }

    fn check(&self) -> Result<()> {
        lock(&self.ledger).check().map_err(Trouble::new)
    }
}
