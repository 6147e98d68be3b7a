//! The processes from the conductor's side: it starts, asks, pauses and kills them, and waits for
//! them by counting their commits. The clock only limits each wait.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_kills::cluster::{host, judge};
use quorate_kills::ledger::Ledger;
use quorate_kills::process::{Process, Word, lock};
use quorate_kit::process::Signal;
use quorate_kit::{Relay, Result, Trouble, retry};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::protocol::{Meter, NODES, Order, Setup, Status};
use crate::schema::Additions;

pub(crate) const ALL: [usize; NODES] = [0, 1, 2];

/// The node behind the relay. A node dials only nodes with lower ids, so the relay in front of the
/// last node but one carries exactly one link.
pub(crate) const RELAYED: usize = 1;

const PORT: u16 = 7412;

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

/// A node, a guest or a worker, running or not.
#[derive(Debug)]
pub(crate) struct Seat {
    /// Changes of these two count from the next start.
    pub(crate) setup: Setup,
    pub(crate) program: PathBuf,
    process: Option<Process>,
    is_working: bool,
}

/// See the module. Its processes are killed when it is dropped.
pub(crate) struct Cluster {
    /// The nodes, and then the guests and the workers.
    pub(crate) seats: Vec<Seat>,
    /// Breaks a link without root, by holding all its bytes back.
    pub(crate) relay: Option<Relay>,
    /// The number of items whose insertion was acknowledged.
    pub(crate) items: u64,
    pub(crate) additions: Additions,
    /// Whether the checked writers run beside the timed ones. Their conflicts would blur timings.
    pub(crate) is_checked: bool,
    ledger: Arc<Mutex<Ledger>>,
    patience: Duration,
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
        let seat = |number: usize| {
            let setup = Setup {
                number,
                addresses: ALL.map(|node| format!("{}:{PORT}", host(node as u8))).to_vec(),
                listen: None,
                host: 0,
                folder: own.path().join(number.to_string()),
                segment_bytes: (items * SEGMENT_BYTES_EACH + (256 << 20)).min(1 << 40),
                renames: false,
                share_folder: None,
                key: None,
                former_key: None,
            };
            Seat { setup, program: program.clone(), process: None, is_working: false }
        };
        let mut cluster = Cluster {
            seats: ALL.map(seat).into(),
            relay: None,
            items: 0,
            additions: Additions::default(),
            is_checked: true,
            ledger: Arc::default(),
            patience: Duration::from_secs(self.patience),
        };
        let result = body(&mut cluster);
        // A process's own error report is more useful than the timeout that followed it.
        let result = cluster.check().and(result);
        drop(cluster);
        result.map_err(|trouble| Trouble::new(format!("{trouble}; see {}", own.keep().display())))
    }
}

pub(crate) fn this_program() -> Result<PathBuf> {
    std::env::current_exe().map_err(Trouble::doing("finding this program"))
}

impl Cluster {
    /// Puts a relay in front of a node, before the first start.
    pub(crate) fn relay_link(&mut self) {
        let behind = self.seats[RELAYED].setup.addresses[RELAYED].clone();
        let relay = self.relay.insert(Relay::to(&behind));
        self.seats[RELAYED].setup.listen = Some(behind);
        self.seats.iter_mut().for_each(|seat| seat.setup.addresses[RELAYED] = relay.addr());
    }

    /// Adds the next guest or worker, which is not started yet.
    pub(crate) fn add_seat(&mut self, program: &Path) {
        let (number, first) = (self.seats.len(), self.seats[0].setup.clone());
        let folder = first.folder.with_file_name(number.to_string());
        let (setup, program) = (Setup { number, folder, ..first }, program.to_owned());
        self.seats.push(Seat { setup, program, process: None, is_working: false });
    }

    /// The numbers of all nodes, guests and workers.
    pub(crate) fn everyone(&self) -> Vec<usize> {
        (0..self.seats.len()).collect()
    }

    /// Starts the processes that do not run, and waits until their databases are open.
    pub(crate) fn start(&mut self) -> Result<()> {
        let mut absent = self.everyone();
        absent.retain(|number| self.seats[*number].process.is_none());
        for number in &absent {
            let seat = &mut self.seats[*number];
            let log = seat.setup.folder.with_extension("log");
            let log = File::options().create(true).append(true).open(log);
            let log = log.map_err(Trouble::doing("opening a log"))?;
            let mut command = Command::new(&seat.program);
            command.envs(seat.setup.share_folder.iter().map(|path| ("QUORATE_SHARE_DIR", path)));
            let mut process = Process::run(command.arg("member").stderr(log), &self.ledger)?;
            process.say(&json!(seat.setup).to_string());
            seat.process = Some(process);
        }
        absent.into_iter().try_for_each(|number| self.answer(number, "opening"))
    }

    /// Starts the processes and writers that do not run, and waits until all is well.
    pub(crate) fn work(&mut self) -> Result<()> {
        self.start()?;
        for number in self.everyone() {
            if !std::mem::replace(&mut self.seats[number].is_working, true) {
                self.tell(number, &Order::Update(Some(self.items)))?;
                if self.is_checked {
                    self.process(number).say("work");
                }
            }
        }
        self.progress(&self.everyone())?;
        self.leader().map(drop)
    }

    /// Kills processes at the same moment.
    pub(crate) fn kill(&mut self, numbers: &[usize]) -> Result<()> {
        numbers.iter().for_each(|number| self.process(*number).strike());
        for number in numbers {
            self.seats[*number].is_working = false;
            self.seats[*number].process.take().map(Process::kill).transpose()?;
        }
        Ok(())
    }

    pub(crate) fn signal(&mut self, number: usize, signal: Signal) -> Result<()> {
        self.seats[number].process.as_mut().map_or(Ok(()), |process| process.signal(signal))
    }

    /// The process id, unless the process was killed.
    pub(crate) fn id(&self, number: usize) -> Option<u32> {
        self.seats[number].process.as_ref().map(Process::id)
    }

    /// Ends all faults of the processes and the link, and returns to [`Cluster::work`].
    pub(crate) fn heal(&mut self) -> Result<()> {
        self.relay.iter().for_each(Relay::heal);
        for node in ALL {
            if self.id(node).is_some() {
                self.signal(node, Signal::SIGCONT)?;
                self.tell(node, &Order::DelaySyncs(0))?;
            }
        }
        self.work()
    }

    /// Loads items at the leader.
    pub(crate) fn load(&mut self, items: u64) -> Result<()> {
        let leader = self.leader()?;
        self.patience += PATIENCE_EACH * u32::try_from(items).unwrap_or(u32::MAX);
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
        self.until("the nodes report problems or different leaders", |cluster| {
            let all = ALL.into_iter().map(|node| cluster.status(node));
            let all = all.collect::<Result<Vec<_>>>()?;
            let agrees = |status: &Status| status.is_sound && status.leader == all[0].leader;
            Ok(all[0].leader.filter(|_| all.iter().all(agrees)))
        })
    }

    /// Makes a node the leader.
    pub(crate) fn lead(&mut self, node: usize) -> Result<()> {
        self.until(&format!("node {node} does not get the lead"), |cluster| {
            let leader = cluster.leader()?;
            if leader != node {
                // A refusal shows in the next round.
                let _ = cluster.tell(leader, &Order::Lead(node));
            }
            Ok((leader == node).then_some(()))
        })
    }

    pub(crate) fn status(&mut self, node: usize) -> Result<Status> {
        self.ask(node, &Order::Status)
    }

    /// Stops the writers. All processes must then hold the same sound state, with every
    /// acknowledged commit. Returns the number of checked commits so far.
    pub(crate) fn judge(&mut self) -> Result<u64> {
        for number in self.everyone() {
            self.tell(number, &Order::Update(None))?;
            self.seats[number].is_working = false;
        }
        let running = self.seats.iter_mut().filter_map(|seat| seat.process.as_mut());
        judge(&mut running.collect::<Vec<_>>(), &self.ledger)?;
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
        let limit = self.patience;
        let found = retry(limit, POLL, || attempt(self).transpose().ok_or(()));
        found.unwrap_or_else(|()| Err(Trouble::new(format!("{lack} for {} s", limit.as_secs()))))
    }

    pub(crate) fn tell(&mut self, number: usize, order: &Order) -> Result<()> {
        self.ask(number, order)
    }

    pub(crate) fn ask<T: DeserializeOwned>(&mut self, number: usize, order: &Order) -> Result<T> {
        self.check()?;
        let line = json!(order).to_string();
        self.process(number).say(&line);
        self.answer(number, &line)
    }

    /// Has all processes carry out an order each at the same time.
    pub(crate) fn tell_everyone(&mut self, order: impl Fn(usize) -> Order) -> Result<()> {
        self.check()?;
        let lines = self.everyone().into_iter().map(|number| json!(order(number)).to_string());
        let lines: Vec<(usize, String)> = lines.enumerate().collect();
        lines.iter().for_each(|(number, line)| self.process(*number).say(line));
        lines.iter().try_for_each(|(number, line)| self.answer(*number, line))
    }

    fn answer<T: DeserializeOwned>(&mut self, number: usize, doing: &str) -> Result<T> {
        let patience = self.patience;
        let why = match self.process(number).answer_within(patience) {
            Ok(Some(Word::Answer(text))) => {
                let answer: std::result::Result<T, String> =
                    serde_json::from_str(&text).map_err(Trouble::doing(&text))?;
                return answer.map_err(Trouble::doing(&format!("process {number}")));
            }
            Ok(Some(word)) => format!("answers `{word}`"),
            Ok(None) => "has ended".to_owned(),
            Err(_) => format!("gives no answer in {} s", patience.as_secs()),
        };
        // A late answer would be taken for the next one, so nothing can go on.
        let why = format!("process {number} {why}, at {doing}");
        lock(&self.ledger).find_wrong(why.clone());
        Err(Trouble::new(why))
    }

    fn check(&self) -> Result<()> {
        lock(&self.ledger).check().map_err(Trouble::new)
    }

    fn process(&mut self, number: usize) -> &mut Process {
        self.seats[number].process.as_mut().expect("the conductor asks only running processes")
    }
}
