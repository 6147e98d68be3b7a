//! A database, guest, worker or arbiter through the lives of its process, from the conductor's
//! side. It knows nothing of the other members.

use std::fmt::Display;
use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::{Command as Program, Stdio};
use std::time::Duration;

use quorate_kit::process::Signal;
use quorate_kit::{Result, Trouble, retry};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::node::Workload;
use crate::process::{Observer, Process, Tracer};
use crate::protocol::{Call, Command, Report, Role, Setup};

/// The variable that names the directory in which nodes and their workers meet.
const SHARE_VARIABLE: &str = "QUORATE_SHARE_DIR";

/// Short, because benchmarks time the opening.
const OPEN_PAUSE: Duration = Duration::from_millis(1);

/// See the module. Its process is killed when it is dropped, and its errors name it.
pub struct Member<W: Workload> {
    /// What it opens. A change counts from the next start.
    pub setup: Setup<W::Setup>,
    /// The build that it runs from the next start on.
    pub program: PathBuf,
    /// Sees the reports of all its processes.
    pub observer: Option<Observer<W::Event>>,
    /// For the test to note that the present process has got its work. A kill clears it.
    pub has_work: bool,
    is_paused: bool,
    process: Option<Process<W::Event>>,
}

/// The path of the running program.
pub fn this_program() -> Result<PathBuf> {
    std::env::current_exe().map_err(Trouble::doing("finding this program"))
}

impl<W: Workload> Member<W> {
    /// A member that is not started yet. The program must call [`run`](crate::node::run).
    pub fn new(setup: Setup<W::Setup>, program: PathBuf) -> Self {
        Member { setup, program, observer: None, has_work: false, is_paused: false, process: None }
    }

    /// Starts a process, and does not wait for it. The process ends with the calling thread.
    pub fn start(&mut self) -> Result<()> {
        self.start_by(Program::new(&self.program), None)
    }

    /// As [`Member::start`], by a command that becomes the program, such as in a network namespace.
    /// A tracer has attached before the process opens anything.
    pub fn start_by(&mut self, mut command: Program, tracer: Option<Tracer>) -> Result<()> {
        assert!(!self.is_alive(), "member {} is running", self.setup.number);
        command.arg("node").envs(self.setup.share_folder.iter().map(|path| (SHARE_VARIABLE, path)));
        let log = self.setup.log.as_ref();
        let log = log.map(|path| File::options().create(true).append(true).open(path)).transpose();
        let log = log.map_err(Trouble::doing("opening a log"))?;
        command.stderr(log.map_or_else(Stdio::piped, Stdio::from));
        self.process = Some(Process::start(command, self.observer.clone(), tracer)?);
        self.write(json!(self.setup))
    }

    /// The process id, unless the process was killed.
    pub fn id(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.child.id())
    }

    /// Whether it was started, and not killed since.
    pub fn is_alive(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the present process has opened its database.
    pub fn is_open(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.heard().is_open)
    }

    /// Whether the present process is paused.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// The newest event of the present process.
    pub fn last_event(&self) -> Option<W::Event> {
        self.process.as_ref()?.heard().last_event.clone()
    }

    /// Fails if the present process has reported a failure, or has ended without being traced.
    pub fn check(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let ended = process.child.exit_status().map_err(Trouble::doing("checking a process"))?;
        let failure = process.heard().failure.clone();
        let failure = failure.or_else(|| ended.map(|status| format!("it ended: {status}")));
        failure.map_or(Ok(()), |reason| Err(self.about(reason)))
    }

    /// Waits at most `limit` until the database is open.
    pub fn await_open(&mut self, limit: Duration) -> Result<()> {
        let attempt = || self.check().map(|()| self.is_open().then_some(())).transpose().ok_or(());
        retry(limit, OPEN_PAUSE, attempt)
            .unwrap_or_else(|()| Err(self.about(format!("it is not open after {limit:?}"))))
    }

    /// Sends a command without an answer, which also works while the process is opening or paused.
    pub fn post(&mut self, command: impl Into<Command<W::Command>>) -> Result<()> {
        self.write(json!(Call { command: command.into(), wants_answer: false }))
    }

    /// Sends a command, whose answer the caller must take.
    pub fn send(&mut self, command: impl Into<Command<W::Command>>) -> Result<()> {
        self.write(json!(Call { command: command.into(), wants_answer: true }))
    }

    /// Waits at most `limit` for the next answer. Fails with the command's or the process's error.
    pub fn answer<T: DeserializeOwned>(&mut self, limit: Duration) -> Result<T> {
        self.answer_or_end(limit)?.ok_or_else(|| self.about("it has ended"))
    }

    /// As [`Member::answer`], but returns `None` if the process has ended without a failure.
    pub fn answer_or_end<T: DeserializeOwned>(&mut self, limit: Duration) -> Result<Option<T>> {
        let process = self.process.as_ref().ok_or_else(|| self.about("it is dead"))?;
        match process.child.answer(limit) {
            Ok(answer) => {
                let value = answer.map_err(|reason| self.about(reason))?;
                serde_json::from_value(value).map(Some).map_err(|error| self.about(error))
            }
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(_) => {
                // A late answer would be taken for the next one, so nothing can continue.
                let reason = self.about(format!("it gives no answer in {limit:?}"));
                process.heard().record(Report::Failed(reason.to_string()));
                Err(reason)
            }
        }
    }

    /// Waits at most `limit` for the end or a failure of a process that owes no answer.
    pub fn await_end(&self, limit: Duration) {
        self.process.iter().for_each(|process| drop(process.child.answer(limit)));
    }

    /// Stops the process by SIGSTOP, if there is one. A traced process cannot be paused.
    pub fn pause(&mut self) -> Result<()> {
        self.is_paused = self.is_alive();
        self.process.as_mut().map_or(Ok(()), |process| process.signal(Signal::SIGSTOP))
    }

    /// Lets a paused process continue.
    pub fn resume(&mut self) -> Result<()> {
        let was_paused = std::mem::take(&mut self.is_paused);
        let paused = self.process.as_mut().filter(|_| was_paused);
        paused.map_or(Ok(()), |process| process.signal(Signal::SIGCONT))
    }

    /// Kills the process by SIGKILL, if there is one, and reads its remaining reports.
    pub fn kill(&mut self) -> Result<()> {
        self.strike();
        self.end()
    }

    /// Begins a [`Member::kill`] and does not wait, so that several members die at one moment.
    pub fn strike(&mut self) {
        self.process.iter_mut().for_each(Process::strike);
    }

    /// As [`Member::kill`], but lets the process end in order.
    pub fn end(&mut self) -> Result<()> {
        self.has_work = false;
        self.is_paused = false;
        self.process.take().map_or(Ok(()), |mut process| process.wait())
    }

    fn write(&mut self, line: impl Display) -> Result<()> {
        let Some(process) = &mut self.process else { return Err(self.about("it is dead")) };
        // If the process has ended, its next answer or check says why.
        let _ = process.child.send(line);
        Ok(())
    }

    fn about(&self, what: impl Display) -> Trouble {
        let Setup { number, host, .. } = self.setup;
        Trouble::new(match self.setup.role {
            Role::Standalone => format!("the database: {what}"),
            Role::Node => format!("node {number}: {what}"),
            Role::Guest => format!("guest {number}: {what}"),
            Role::Worker => format!("the worker of node {host}: {what}"),
            Role::Arbiter => format!("the arbiter: {what}"),
        })
    }
}
