//! A database alone: its process is killed while it works, while it writes checkpoints, and while
//! it opens the files of the previous process. Then the power may go, too.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use quorate_kit::{Random, Result, Trouble};

use crate::copy::Copy;
use crate::ledger::{Ledger, Tally};
use crate::node::Setup;
use crate::process::{Process, Word, lock};
use crate::record::Record;
use crate::run::{Kind, Trial};

/// Small, so that kills fall into checkpoints and into files that are used again.
const CHECKPOINT_BYTES: [u64; 3] = [1 << 16, 1 << 17, 1 << 19];

/// See the module.
#[derive(Debug)]
pub struct Alone {
    setup: Setup,
    /// The folder as the last start found it, for debugging a failure.
    before: Copy,
    random: Random,
    ledger: Arc<Mutex<Ledger>>,
    /// The changes that a power cut could lose; `None` without power cuts.
    record: Option<Record>,
}

/// How often databases sync, milliseconds; or before each answer.
const MODES: [Option<u64>; 4] = [None, Some(10), None, Some(1_000)];

/// How long a process works, microseconds at most.
const WORK_US: [u64; 3] = [5_000, 50_000, 200_000];

/// The longest time for a process that is killed after a number of disk changes.
const WORK_MAX: Duration = Duration::from_secs(2);

/// Upper limits for that number of disk changes. Opening makes some dozens.
const CALLS: [u64; 4] = [60, 150, 500, 1_500];

impl Alone {
    /// A database in an empty folder. With power cuts, its process is followed.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn new(folder: &Path, trial: &Trial) -> Result<Alone> {
        let seed = trial.seed;
        let mut random = Random::new(seed);
        let [disk, attic] = ["disk", "attic"].map(|name| folder.join(name));
        for folder in [&disk, &attic] {
            fs::create_dir(folder).map_err(Trouble::doing("making a folder"))?;
        }
        let setup = Setup {
            folder: disk.join("database"),
            every_ms: if trial.kind == Kind::Trust { None } else { MODES[seed as usize % 4] },
            checkpoint_bytes: *random.pick(&CHECKPOINT_BYTES),
            first: 0,
            writers: 1 + random.below(8) as u32,
            node: 0,
            addresses: Vec::new(),
            program: None,
            #[cfg(feature = "planted-bugs")]
            bug: trial.bug,
        };
        let record = trial.kind.has_cuts().then(|| Record::new(&disk, &attic));
        Ok(Alone { setup, before: Copy::default(), random, ledger: Arc::default(), record })
    }

    /// Starts a process, judges the data, lets it work and kills it; then the power may go.
    ///
    /// # Errors
    ///
    /// The first fault found. The folder `before` beside the database then holds the files as the
    /// process found them.
    pub fn cycle(&mut self) -> Result<()> {
        let before = self.setup.folder.with_file_name("before");
        self.kill_once().or_else(|trouble| self.before.write(&before).and(Err(trouble)))
    }

    fn kill_once(&mut self) -> Result<()> {
        self.before = Copy::of(&self.setup.folder)?;
        let Some(record) = self.record.take() else {
            let process = Process::start(&self.setup, &self.ledger)?;
            let mut process = self.live(process)?;
            if self.random.below(20) == 0 {
                process.say("rest");
                process.answer()?;
                process.end()?;
            } else {
                process.kill()?;
                lock(&self.ledger).bury(None);
            }
            return self.check();
        };
        let most = *self.random.pick(&CALLS);
        let calls = self.random.below(most);
        let process = Process::start_followed(&self.setup, &self.ledger, record, calls)?;
        let mut record = self.live(process)?.kill()?.expect("it was followed");
        self.check()?;
        lock(&self.ledger).bury(Some(&mut record));
        if self.random.below(3) > 0 {
            let lost = record.cut(&mut self.random).map_err(Trouble::doing("cutting the power"))?;
            let mut ledger = lock(&self.ledger);
            ledger.cut(lost);
            if self.setup.every_ms.is_some() {
                ledger.forgive();
            }
        }
        self.record = Some(record);
        Ok(())
    }

    /// Kills the first process after `calls` disk changes, and the next one when all its writers
    /// have committed; then a power cut takes everything unsynced. This tests data that a process
    /// finds and relies on, although the previous process never synced it.
    ///
    /// # Errors
    ///
    /// As [`Alone::cycle`].
    pub fn rely(&mut self, calls: u64) -> Result<()> {
        let record = self.record.take().expect("the power goes");
        let first = Process::start_followed(&self.setup, &self.ledger, record, calls)?;
        let mut record = self.live(first)?.kill()?.expect("it was followed");
        lock(&self.ledger).bury(Some(&mut record));
        let mut next = Process::start_followed(&self.setup, &self.ledger, record, u64::MAX)?;
        self.open(&mut next)?;
        ["work", "rest"].iter().for_each(|command| next.say(command));
        next.answer()?;
        let mut record = next.kill()?.expect("it was followed");
        lock(&self.ledger).bury(Some(&mut record));
        let lost = record.cut_all(&mut self.random).map_err(Trouble::doing("cutting the power"))?;
        lock(&self.ledger).cut(lost);
        self.before = Copy::of(&self.setup.folder)?;
        let mut last = Process::start(&self.setup, &self.ledger)?;
        let opened = self.open(&mut last);
        last.kill()?;
        let before = self.setup.folder.with_file_name("before");
        self.check().and(opened).or_else(|trouble| self.before.write(&before).and(Err(trouble)))
    }

    /// Opens the database, which must succeed, and judges its data.
    fn open(&self, process: &mut Process) -> Result<()> {
        process.say("open");
        match process.answer()? {
            Some(Word::Opened { index, counts }) => {
                lock(&self.ledger).judge(index, &counts).map_err(Trouble::new)
            }
            answer => Err(Trouble::new(format!("opening ended with {answer:?}"))),
        }
    }

    /// Drives a process until it is to be killed.
    fn live(&mut self, mut process: Process) -> Result<Process> {
        process.say("open");
        let is_followed = process.is_followed();
        if !is_followed && self.random.below(5) == 0 {
            lock(&self.ledger).tally.early += 1;
            sleep(Duration::from_micros(self.random.below(20_000)));
            return Ok(process);
        }
        match process.answer()? {
            Some(Word::Opened { index, counts }) => {
                lock(&self.ledger).judge(index, &counts).map_err(Trouble::new)?;
            }
            None if is_followed => {
                lock(&self.ledger).tally.early += 1;
                return Ok(process);
            }
            answer => {
                process.kill()?;
                self.check()?;
                return Err(Trouble::new(format!("opening ended with {answer:?}")));
            }
        }
        process.say("work");
        let most = *self.random.pick(&WORK_US);
        if is_followed {
            process.wait_for_end(WORK_MAX);
        } else {
            sleep(Duration::from_micros(self.random.below(most)));
        }
        Ok(process)
    }

    fn check(&self) -> Result<()> {
        lock(&self.ledger).check().map_err(Trouble::new)
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        lock(&self.ledger).tally
    }
}
