//! Three nodes with disks: one, two or all of them are killed at once while the others go on, and
//! some again while they come back.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use quorate_kit::{Random, Result, Trouble};

use crate::copy::Copy;
use crate::ledger::{Ledger, Tally};
use crate::node::Setup;
use crate::process::{Process, Word, lock};
use crate::record::Record;
use crate::run::Trial;

const NODES: usize = 3;

/// On each node.
const WRITERS: u32 = 2;

const PORT: u16 = 7411;

/// How often nodes are asked again for their state while a commit in doubt still lands.
const QUESTIONS_MAX: usize = 100;

/// A node and its disk.
#[derive(Debug)]
struct Seat {
    setup: Setup,
    /// The folder as the last start found it, for debugging a failure.
    before: Copy,
    process: Option<Process>,
    /// The changes that a power cut could lose. A running process holds the record instead.
    record: Option<Record>,
}

/// See the module.
#[derive(Debug)]
pub struct Cluster {
    seats: Vec<Seat>,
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
        let address = |node| format!("{}:{PORT}", host(8 * trial.place + node));
        let addresses: Vec<String> = (0..NODES as u8).map(address).collect();
        let seat = |node: usize| -> std::io::Result<Seat> {
            let name = |what: &str| folder.join(format!("{what}-{node}"));
            let [disk, attic] = ["disk", "attic"].map(name);
            fs::create_dir(&disk)?;
            fs::create_dir(&attic)?;
            let setup = Setup {
                folder: disk.join("database"),
                every_ms,
                checkpoint_bytes,
                first: node as u32 * WRITERS,
                writers: WRITERS,
                node: node as u32,
                addresses: addresses.clone(),
                program: None,
                #[cfg(feature = "planted-bugs")]
                bug: trial.bug,
            };
            let record = trial.kind.has_cuts().then(|| Record::new(&disk, &attic));
            Ok(Seat { setup, before: Copy::default(), process: None, record })
        };
        let seats: std::io::Result<Vec<Seat>> = (0..NODES).map(seat).collect();
        let seats = seats.map_err(Trouble::doing("making the folders"))?;
        let beside = trial.beside.clone();
        Ok(Cluster { seats, beside, random, ledger: Arc::default() })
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
            for seat in &self.seats {
                seat.before.write(&seat.setup.folder.with_file_name("before"))?;
            }
        }
        result
    }

    fn live(&mut self) -> Result<()> {
        let absent = |seat: &&mut Seat| seat.process.is_none();
        let mut back: Vec<&mut Seat> = self.seats.iter_mut().filter(absent).collect();
        for seat in &mut back {
            let other = self.beside.iter().find(|_| self.random.below(2) == 0);
            seat.setup.program = other.cloned();
            seat.start(&self.ledger)?;
            if self.random.below(4) == 0 {
                sleep(Duration::from_micros(self.random.below(100_000)));
                lock(&self.ledger).tally.early += 1;
                seat.strike();
                seat.bury(&mut self.random, &self.ledger)?;
                seat.start(&self.ledger)?;
            }
        }
        for seat in &mut back {
            match seat.process().answer()? {
                Some(Word::Opened { .. }) => seat.process().say("work"),
                answer => return Err(Trouble::new(format!("opening ended with {answer:?}"))),
            }
        }
        judge(&mut self.seats.iter_mut().map(Seat::process).collect::<Vec<_>>(), &self.ledger)?;
        self.seats.iter_mut().for_each(|seat| seat.process().say("work"));
        sleep(Duration::from_micros(self.random.below(200_000)));
        Ok(())
    }

    fn kill_some(&mut self) -> Result<()> {
        let count = [1, 1, 2, 3][self.random.below(4) as usize];
        let first = self.random.below(NODES as u64) as usize;
        let chosen = |at: usize| (at + NODES - first) % NODES < count;
        let (mut dying, others): (Vec<_>, Vec<_>) =
            self.seats.iter_mut().enumerate().partition(|(at, _)| chosen(*at));
        dying.iter_mut().for_each(|(_, seat)| seat.strike());
        for (_, seat) in &mut dying {
            seat.bury(&mut self.random, &self.ledger)?;
        }
        if !others.is_empty() {
            sleep(Duration::from_micros(self.random.below(300_000)));
        }
        Ok(())
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        lock(&self.ledger).tally
    }
}

/// A loopback address for one node of this conductor: any process could take a dead node's port on
/// a shared one.
pub fn host(number: u8) -> String {
    let [high, low] = (std::process::id() as u16).to_be_bytes();
    format!("127.{}.{low}.{}", high | 128, number + 1)
}

/// Lets every writer commit once more, and rest. Then all processes must hold the same state, with
/// every acknowledged commit.
///
/// # Errors
///
/// The first fault found.
pub fn judge(processes: &mut [&mut Process], ledger: &Mutex<Ledger>) -> Result<()> {
    let unexpected = |answer| Err(Trouble::new(format!("a node answers {answer:?}")));
    processes.iter_mut().for_each(|process| process.say("rest"));
    for process in processes.iter() {
        match process.answer()? {
            Some(Word::Rests) => {}
            answer => return unexpected(answer),
        }
    }
    let mut least = lock(ledger).index();
    for _ in 0..QUESTIONS_MAX {
        processes.iter_mut().for_each(|process| process.say(&format!("state {least}")));
        let mut states = Vec::new();
        for process in processes.iter() {
            match process.answer()? {
                Some(Word::State { index, hash, counts }) => states.push((index, hash, counts)),
                answer => return unexpected(answer),
            }
        }
        let (index, _, counts) = &states[0];
        if states.iter().any(|state| state.0 != *index) {
            least = states.iter().map(|state| state.0).max().unwrap_or(0);
            continue;
        }
        if states.iter().any(|state| *state != states[0]) {
            return Err(Trouble::new(format!("nodes hold different states: {states:?}")));
        }
        return lock(ledger).judge(*index, counts).map_err(Trouble::new);
    }
    Err(Trouble::new("nodes do not come to the same index"))
}

impl Seat {
    fn start(&mut self, ledger: &Arc<Mutex<Ledger>>) -> Result<()> {
        self.before = Copy::of(&self.setup.folder)?;
        let mut process = match self.record.take() {
            None => Process::start(&self.setup, ledger)?,
            Some(record) => Process::start_followed(&self.setup, ledger, record, u64::MAX)?,
        };
        process.say("open");
        self.process = Some(process);
        Ok(())
    }

    fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("it was started")
    }

    /// Kills the process, and does not wait.
    fn strike(&mut self) {
        if let Some(process) = &mut self.process {
            process.strike();
        }
    }

    /// Waits until it is dead; then the power may go.
    fn bury(&mut self, random: &mut Random, ledger: &Mutex<Ledger>) -> Result<()> {
        let Some(process) = self.process.take() else { return Ok(()) };
        self.record = process.kill()?;
        lock(ledger).bury(self.record.as_mut());
        if let Some(record) = &mut self.record
            && random.below(3) > 0
        {
            let lost = record.cut(random).map_err(Trouble::doing("cutting the power"))?;
            lock(ledger).cut(lost);
        }
        Ok(())
    }
}
