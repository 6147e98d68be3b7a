//! A database alone: its process is killed while it works, while it writes checkpoints, and while
//! it opens the files of the previous process. Then the power may go, too.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use quorate_harness::Member;
use quorate_harness::protocol::{Role, Setup};
use quorate_kit::{Random, Result, Trouble};

use crate::disk::Disk;
use crate::ledger::{Ledger, Tally, lock};
use crate::node::{Order, PATIENCE, Writers, member};
use crate::run::{Kind, Trial};

/// Small, so that kills fall into checkpoints and into files that are used again.
const CHECKPOINT_BYTES: [u64; 3] = [1 << 16, 1 << 17, 1 << 19];

/// See the module.
pub struct Alone {
    member: Member<Writers>,
    disk: Disk,
    random: Random,
    ledger: Arc<Mutex<Ledger>>,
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
        let disk = Disk::new(folder, "", trial.kind.has_cuts())?;
        let setup = Setup {
            role: Role::Standalone,
            folder: Some(disk.folder.clone()),
            sync_every_ms: if trial.kind == Kind::Trust { None } else { MODES[seed as usize % 4] },
            checkpoint_bytes: Some(*random.pick(&CHECKPOINT_BYTES)),
            workload: trial.team(0..1 + random.below(8) as u32),
            ..Setup::default()
        };
        let ledger = Arc::default();
        Ok(Alone { member: member(setup, &ledger)?, disk, random, ledger })
    }

    /// Starts a process, judges the data, lets it work and kills it; then the power may go.
    ///
    /// # Errors
    ///
    /// The first fault found. The folder `before` beside the database then holds the files as the
    /// process found them.
    pub fn cycle(&mut self) -> Result<()> {
        let result = self.kill_once();
        self.conclude(result)
    }

    fn kill_once(&mut self) -> Result<()> {
        let mut calls = u64::MAX;
        if self.disk.has_cuts() {
            let most = *self.random.pick(&CALLS);
            calls = self.random.below(most);
        }
        self.live(calls)?;
        if !self.disk.has_cuts() && self.random.below(20) == 0 {
            self.rest()?;
            return self.member.end();
        }
        self.disk.kill(&mut self.member, &self.ledger)?;
        self.check()?;
        let is_cut = self.disk.maybe_cut(&mut self.random, &self.ledger)?;
        if is_cut && self.member.setup.sync_every_ms.is_some() {
            lock(&self.ledger).forgive();
        }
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
        let result = self.kill_twice(calls);
        self.conclude(result)
    }

    fn kill_twice(&mut self, calls: u64) -> Result<()> {
        self.live(calls)?;
        self.disk.kill(&mut self.member, &self.ledger)?;
        self.open()?;
        self.member.post(Order::Work)?;
        self.rest()?;
        self.disk.kill(&mut self.member, &self.ledger)?;
        self.disk.cut_all(&mut self.random, &self.ledger)?;
        self.open()
    }

    /// Opens the database, which must succeed, and judges its data.
    fn open(&mut self) -> Result<()> {
        self.disk.start(&mut self.member, u64::MAX)?;
        self.member.send(Order::Survey)?;
        let (index, counts): (u64, Vec<u64>) = self.member.answer(PATIENCE)?;
        lock(&self.ledger).judge(index, &counts).map_err(Trouble::new)
    }

    /// Starts a process, and drives it until it is to be killed.
    fn live(&mut self, calls: u64) -> Result<()> {
        self.disk.start(&mut self.member, calls)?;
        let is_followed = self.disk.has_cuts();
        if !is_followed && self.random.below(5) == 0 {
            self.member.post(Order::Survey)?;
            lock(&self.ledger).tally.early += 1;
            sleep(Duration::from_micros(self.random.below(20_000)));
            return Ok(());
        }
        self.member.send(Order::Survey)?;
        match self.member.answer_or_end::<(u64, Vec<u64>)>(PATIENCE)? {
            Some((index, counts)) => {
                lock(&self.ledger).judge(index, &counts).map_err(Trouble::new)?;
            }
            None if is_followed => {
                lock(&self.ledger).tally.early += 1;
                return Ok(());
            }
            None => return Err(Trouble::new("the process ended while it opened the database")),
        }
        self.member.post(Order::Work)?;
        let most = *self.random.pick(&WORK_US);
        if is_followed {
            self.member.await_end(WORK_MAX);
        } else {
            sleep(Duration::from_micros(self.random.below(most)));
        }
        Ok(())
    }

    fn rest(&mut self) -> Result<()> {
        self.member.send(Order::Rest)?;
        self.member.answer(PATIENCE)
    }

    /// Ends a process that is left, whose own error report is more useful than what followed it.
    fn conclude(&mut self, result: Result<()>) -> Result<()> {
        let killed = self.member.kill();
        let result = self.check().and(result).and(killed);
        result.or_else(|trouble| self.disk.keep_before().and(Err(trouble)))
    }

    fn check(&self) -> Result<()> {
        lock(&self.ledger).check().map_err(Trouble::new)
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        lock(&self.ledger).tally
    }
}
