//! One contender in a process of its own: the parent's side and the child's side.
//!
//! A separate process has its own memory, which can be measured, and its own background threads,
//! which run only in its turn: between jobs the whole process is stopped. Jobs go in and figures
//! come out, a line of JSON each. The first line out has the figures of the load.

use std::io::{BufRead as _, BufReader, Write as _, stdin, stdout};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::Failure;
use crate::contenders::Entry;
use crate::data::Data;
use crate::workloads::{Bench, Job, Measure, Order, SCAN, load};

/// The first argument of a contender's process.
pub(crate) const SERVE: &str = "serve";

/// A process with a loaded contender. It ends when this is dropped.
pub(crate) struct Served {
    pub(crate) entry: &'static Entry,
    process: Child,
    jobs: ChildStdin,
    answers: BufReader<ChildStdout>,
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
        let mut process = Command::new(std::env::current_exe()?)
            .args([SERVE, entry.name, &records.to_string(), order])
            .arg(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let jobs = process.stdin.take().expect("it is piped");
        let answers = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut served = Served { entry, process, jobs, answers };
        let loaded = served.answer()?;
        served.signal(Signal::SIGSTOP)?;
        Ok((served, loaded))
    }

    /// Resumes the process for one slice, then stops it again.
    pub(crate) fn run(&mut self, job: &Job) -> Result<Vec<Measure>, Failure> {
        self.signal(Signal::SIGCONT)?;
        writeln!(self.jobs, "{}", serde_json::to_string(job)?)?;
        let measures = self.answer()?;
        self.signal(Signal::SIGSTOP)?;
        Ok(measures)
    }

    fn answer(&mut self) -> Result<Vec<Measure>, Failure> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        if line.is_empty() {
            return Err(format!("{} failed; it said why above", self.entry.name).into());
        }
        Ok(serde_json::from_str(&line)?)
    }

    fn signal(&self, signal: Signal) -> Result<(), Failure> {
        Ok(kill(Pid::from_raw(self.process.id() as i32), signal)?)
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        // The process has no result left to deliver, so errors here do not matter.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The child's side: loads the records, reports the figures, and runs jobs until its input ends.
pub(crate) fn serve(arguments: &[String]) -> Result<(), Failure> {
    // A stopped process would not notice that its parent is gone.
    set_pdeathsig(Signal::SIGKILL)?;
    let [name, records, order, folder] = arguments else {
        return Err("serve needs a name, a number, an order and a folder".into());
    };
    let entry = Entry::named(name).ok_or("no contender has this name")?;
    let order = if order == "random" { Order::Random } else { Order::Sorted };
    let data = Data::new(records.parse()?, SCAN);
    let folder = Path::new(folder);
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
