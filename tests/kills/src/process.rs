//! A process that will be killed, from the conductor's side.
//!
//! A dedicated thread records the process's reports as they arrive. Reports from just before its
//! death are still in the pipe, and are read to the end before the data is judged.

use std::fmt;
use std::io::{self, BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::unistd::Pid;
use quorate_kit::process::{self as kit, Signal};
use quorate_kit::{Result, Trouble};

use crate::follow::follow;
use crate::ledger::Ledger;
use crate::node::Setup;
use crate::record::Record;

/// A process that is silent for this long counts as hung.
const PATIENCE: Duration = Duration::from_secs(90);

/// A process's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word {
    /// The database is open; it held this and was sound.
    Opened {
        /// Its newest transaction, or an earlier one.
        index: u64,
        /// How far each writer came.
        counts: Vec<u64>,
    },
    /// A step was acknowledged.
    Acknowledged {
        /// The writer.
        writer: u32,
        /// Its number.
        step: u64,
        /// A log index at which the step is visible.
        index: u64,
    },
    /// The writers rest.
    Rests,
    /// The database's state while no writer commits.
    State {
        /// Its newest transaction.
        index: u64,
        /// The hash of its state.
        hash: u128,
        /// How far each writer came.
        counts: Vec<u64>,
    },
    /// The answer to a command that is none of the kill tests.
    Answer(String),
    /// Something that no kill explains.
    Wrong(String),
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |counts: &[u64]| {
            let counts: Vec<String> = counts.iter().map(u64::to_string).collect();
            counts.join(",")
        };
        match self {
            Word::Opened { index, counts } => write!(f, "opened {index} {}", list(counts)),
            Word::Acknowledged { writer, step, index } => write!(f, "ack {writer} {step} {index}"),
            Word::Rests => f.write_str("rests"),
            Word::State { index, hash, counts } => {
                write!(f, "state {index} {hash} {}", list(counts))
            }
            Word::Answer(text) => write!(f, "answer {text}"),
            Word::Wrong(what) => write!(f, "wrong {}", what.replace('\n', " ")),
        }
    }
}

impl Word {
    /// `None` if the line is not a report.
    fn parse(line: &str) -> Option<Word> {
        let (what, rest) = line.split_once(' ').unwrap_or((line, ""));
        let mut parts = rest.split(' ');
        let mut number = || parts.next()?.parse::<u128>().ok();
        let list = |text: &str| -> Option<Vec<u64>> {
            text.split(',').map(|count| count.parse().ok()).collect()
        };
        let last = rest.rsplit(' ').next()?;
        Some(match what {
            "opened" => Word::Opened { index: number()? as u64, counts: list(last)? },
            "ack" => {
                let (writer, step) = (number()? as u32, number()? as u64);
                Word::Acknowledged { writer, step, index: number()? as u64 }
            }
            "rests" => Word::Rests,
            "state" => {
                let (index, hash) = (number()? as u64, number()?);
                Word::State { index, hash, counts: list(last)? }
            }
            "answer" => Word::Answer(rest.to_owned()),
            "wrong" => Word::Wrong(rest.to_owned()),
            _ => return None,
        })
    }
}

/// See the module. It is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    process: kit::Process<Word>,
    /// The thread that reads its standard error.
    errors: Option<JoinHandle<()>>,
    follower: Option<Follower>,
}

/// The thread that follows a process. It also kills and reaps the process, because only that thread
/// knows that the process id is not reused yet.
#[derive(Debug)]
struct Follower {
    /// Makes the thread kill the process.
    must_end: Arc<AtomicBool>,
    thread: JoinHandle<Result<Record>>,
}

/// The command that runs a process for `setup`.
///
/// # Errors
///
/// If this program cannot be found.
pub fn program(setup: &Setup) -> Result<Command> {
    let own = || std::env::current_exe().map_err(Trouble::doing("finding this program"));
    let mut program = Command::new(setup.program.clone().map_or_else(own, Ok)?);
    program.arg("node").arg("--folder").arg(&setup.folder);
    let mut give = |name: &str, value: String| {
        program.args([name, &value]);
    };
    if let Some(every) = setup.every_ms {
        give("--every-ms", every.to_string());
    }
    give("--checkpoint-bytes", setup.checkpoint_bytes.to_string());
    give("--first", setup.first.to_string());
    give("--writers", setup.writers.to_string());
    give("--node", setup.node.to_string());
    if !setup.addresses.is_empty() {
        give("--addresses", setup.addresses.join(","));
    }
    #[cfg(feature = "planted-bugs")]
    if let Some(bug) = setup.bug {
        give("--bug", bug.to_string());
    }
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(program)
}

impl Process {
    /// Starts a process, and records its acknowledged steps in `ledger`. It does nothing until
    /// [`Process::say`] sends "open".
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn start(setup: &Setup, ledger: &Arc<Mutex<Ledger>>) -> Result<Process> {
        Process::run(&mut program(setup)?, ledger)
    }

    /// Starts any program that reports in [`Word`]s. If its standard error is a pipe, any text
    /// there counts as a fault.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn run(program: &mut Command, ledger: &Arc<Mutex<Ledger>>) -> Result<Process> {
        let child = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        Ok(Process::new(child.map_err(Trouble::doing("starting a process"))?, ledger, None))
    }

    /// As [`Process::start`], and records the process's file operations. It is killed automatically
    /// after `calls` of them.
    ///
    /// # Errors
    ///
    /// If it cannot be started or followed.
    pub fn start_followed(
        setup: &Setup,
        ledger: &Arc<Mutex<Ledger>>,
        mut record: Record,
        calls: u64,
    ) -> Result<Process> {
        let mut program = program(setup)?;
        let must_end = record.end_after(calls);
        let (children, child) = channel();
        let (attached, is_attached) = channel();
        // Only the thread that starts and follows a process gets its ptrace events.
        let thread = thread::spawn(move || {
            let child = program.spawn().map_err(Trouble::doing("starting a process"))?;
            let id = Pid::from_raw(child.id() as i32);
            let gone = |_| Trouble::new("nobody waits for the process");
            children.send(child).map_err(gone)?;
            follow(id, &mut record, || attached.send(()).unwrap_or(()))?;
            Ok(record)
        });
        let started = child.recv().map_err(|_| Trouble::new("a process did not start"))?;
        let process = Process::new(started, ledger, Some(Follower { must_end, thread }));
        is_attached.recv().map_err(|_| Trouble::new("a process cannot be followed"))?;
        Ok(process)
    }

    fn new(mut child: Child, ledger: &Arc<Mutex<Ledger>>, follower: Option<Follower>) -> Process {
        let errors = child.stderr.take().map(|stderr| {
            let ledger = Arc::clone(ledger);
            thread::spawn(move || {
                let lines = BufReader::new(stderr).lines().map_while(io::Result::ok);
                let errors = lines.fold(String::new(), |all, line| format!("{all}{line}; "));
                if !errors.is_empty() {
                    lock(&ledger).find_wrong(errors);
                }
            })
        });
        let ledger = Arc::clone(ledger);
        let mut process = kit::Process::adopt(child, move |line| hear(&line, &ledger));
        if follower.is_some() {
            process.disown();
        }
        Process { process, errors, follower }
    }

    /// Sends a command. It is lost if the process is gone.
    pub fn say(&mut self, command: &str) {
        let _ = self.process.send(command);
    }

    /// Its next answer; none if it has ended.
    ///
    /// # Errors
    ///
    /// If it says nothing for too long.
    pub fn answer(&self) -> Result<Option<Word>> {
        self.answer_within(PATIENCE)
    }

    /// As [`Process::answer`], for a command that may take long.
    ///
    /// # Errors
    ///
    /// If it says nothing for `limit`.
    pub fn answer_within(&self, limit: Duration) -> Result<Option<Word>> {
        match self.process.answer(limit) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            answer => answer.map(Some).map_err(Trouble::new),
        }
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Sends a signal, unless the process is followed.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.process.signal(signal).map_err(Trouble::doing("sending a signal"))
    }

    /// True if the process's file operations are recorded.
    pub fn is_followed(&self) -> bool {
        self.follower.is_some()
    }

    /// Waits at most `time` for the process to end.
    pub fn wait_for_end(&self, time: Duration) {
        let _ = self.process.answer(time); // no answer is due
    }

    /// Kills it, and does not wait for its end.
    pub fn strike(&mut self) {
        match &self.follower {
            None => drop(self.signal(Signal::SIGKILL)), // the wait for its end reports an error
            Some(follower) => {
                follower.must_end.store(true, Ordering::Relaxed);
                self.process.close_input(); // which it notices, and then it is killed
            }
        }
    }

    /// Kills the process, and reads its remaining reports. Returns the record, if one was kept.
    ///
    /// # Errors
    ///
    /// If the system refuses, or the record is not whole.
    pub fn kill(mut self) -> Result<Option<Record>> {
        self.see_to_its_end(true)
    }

    /// As [`Process::kill`], but lets it end in order.
    ///
    /// # Errors
    ///
    /// As [`Process::kill`].
    pub fn end(mut self) -> Result<Option<Record>> {
        self.see_to_its_end(false)
    }

    fn see_to_its_end(&mut self, is_killed: bool) -> Result<Option<Record>> {
        if is_killed {
            self.strike();
        }
        self.process.close_input();
        let record = self.follower.take().map(|follower| {
            follower.thread.join().map_err(|_| Trouble::new("a follower panicked"))?
        });
        let record = record.transpose()?;
        self.process.wait().map_err(Trouble::doing("reaping a process"))?;
        let read = self.errors.take().map_or(Ok(()), JoinHandle::join);
        read.map_err(|_| Trouble::new("the reader of a process's errors panicked"))?;
        Ok(record)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // A caller that wants the result uses `kill` or `end`.
        let _ = self.see_to_its_end(true);
    }
}

/// Enters a report in the ledger, or returns it if it answers a command.
fn hear(line: &str, ledger: &Mutex<Ledger>) -> Option<Word> {
    let mut ledger = lock(ledger);
    match Word::parse(line) {
        None => ledger.find_wrong(format!("it said `{line}`")),
        Some(Word::Wrong(what)) => ledger.find_wrong(what),
        Some(Word::Acknowledged { writer, step, index }) => {
            ledger.acknowledge(writer, step, index);
        }
        answer => return answer,
    }
    None
}

/// The ledger; a thread that panicked left it whole.
pub fn lock(ledger: &Mutex<Ledger>) -> std::sync::MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_parsed_as_they_were_printed() {
        let words = [
            Word::Opened { index: 7, counts: vec![1, 2, 3] },
            Word::Acknowledged { writer: 1, step: 2, index: 3 },
            Word::Rests,
            Word::State { index: 7, hash: u128::MAX, counts: vec![4] },
            Word::Answer("one and two".to_owned()),
            Word::Wrong("two words".to_owned()),
        ];
        for word in words {
            assert_eq!(Word::parse(&word.to_string()), Some(word));
        }
        assert_eq!(Word::parse("ack 1"), None);
    }
}
