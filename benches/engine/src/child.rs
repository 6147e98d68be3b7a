//! One contender in a process of its own: the parent's side and the child's side.
//!
//! A separate process has its own memory, which can be measured, and its own background threads,
//! which run only in its turn: between jobs the whole process is stopped. Jobs go in and figures
//! come out, a line of JSON each. The first line out has the figures of the load.

use std::io::{BufRead as _, Write as _, stdin, stdout};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_kit::process::{Process, Signal, end_with_parent};

use crate::Failure;
use crate::contenders::Entry;
use crate::data::Data;
use crate::workloads::{Bench, Job, Measure, Order, SCAN, load};

/// The time limit for one answer. The slowest is that to the loading of ten million records.
const PATIENCE: Duration = Duration::from_secs(3_600);

/// A process with a loaded contender. It ends when this is dropped.
pub(crate) struct Served {
    pub(crate) entry: &'static Entry,
    process: Process,
}

impl Served {
    /// Starts a process, which loads the records. Its files will be in `folder`.
    pub(crate) fn start(
        entry: &'static Entry,
        records: u64,
        order: Order,
        folder: &Path,
    ) -> Result<(Served, Vec<Measure>), Failure> {
        let order = if order == Order::Random { "random" } else { "sorted" };
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["serve", entry.name, &records.to_string(), order]).arg(folder);
        let mut served = Served { entry, process: Process::start(&mut command)? };
        let loaded = served.answer()?;
        served.process.signal(Signal::SIGSTOP)?;
        Ok((served, loaded))
    }

    /// Resumes the process for one slice, then stops it again.
    pub(crate) fn run(&mut self, job: &Job) -> Result<Vec<Measure>, Failure> {
        self.process.signal(Signal::SIGCONT)?;
        self.process.send(serde_json::to_string(job)?)?;
        let measures = self.answer()?;
        self.process.signal(Signal::SIGSTOP)?;
        Ok(measures)
    }

    fn answer(&self) -> Result<Vec<Measure>, Failure> {
        let line = self.process.answer(PATIENCE);
        Ok(serde_json::from_str(&line.map_err(|error| format!("{}: {error}", self.entry.name))?)?)
    }
}

/// The child's side: loads the records, reports the figures, and runs jobs until its input ends.
pub(crate) fn serve(
    entry: &Entry,
    records: u64,
    order: Order,
    folder: &Path,
) -> Result<(), Failure> {
    end_with_parent()?;
    let data = Data::new(records, SCAN);
    let files = entry.uses_files.then_some(folder);
    let open = || (entry.open)(data.records, folder);
    let (contender, loaded) = load(open, &data, order, files);
    tell(&loaded)?;
    let mut bench = Bench::new(&*contender, data, files.map(Path::to_path_buf));
    for line in stdin().lock().lines() {
        tell(&bench.run(&serde_json::from_str(&line?)?))?;
    }
    Ok(())
}

fn tell(measures: &[Measure]) -> Result<(), Failure> {
    writeln!(stdout(), "{}", serde_json::to_string(measures)?)?;
    Ok(())
}
