//! One node process, from the conductor's side: its commands, and its reports by kind.

use std::fs::File;
use std::process::Command as Program;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_kit::process::{Process, Signal};
use serde::Serialize;

use crate::protocol::{Command, PairView, Report, Setup};
use crate::{Result, Trouble};

/// A process that is killed and reaped when this is dropped.
#[derive(Debug)]
pub struct NodeProcess {
    process: Process<Report>,
    heard: Arc<Mutex<Heard>>,
}

/// The reports that answer no command.
#[derive(Debug, Default)]
struct Heard {
    status: Option<(Option<usize>, u64)>,
    pair: Option<PairView>,
    failed: Option<String>,
}

impl NodeProcess {
    /// Starts a node process by a command that leads to its network.
    ///
    /// # Errors
    ///
    /// If it cannot be started or spoken to.
    pub fn start(mut program: Program, setup: &Setup, log: File) -> Result<Self> {
        let heard = Arc::<Mutex<Heard>>::default();
        let shared = Arc::clone(&heard);
        let parse = move |line: String| {
            let report = serde_json::from_str(&line)
                .unwrap_or_else(|_| Report::Failed { reason: format!("it said `{line}`") });
            match report {
                Report::Status { leader, term } => lock(&shared).status = Some((leader, term)),
                Report::Pair(view) => lock(&shared).pair = Some(view),
                Report::Failed { reason } => lock(&shared).failed = Some(reason),
                answer => return Some(answer),
            }
            None
        };
        let process = Process::start_with(program.stderr(log), parse);
        let mut node = Self { process: process.map_err(Trouble::doing("starting a node"))?, heard };
        node.write(setup)?;
        Ok(node)
    }

    /// Sends a command.
    ///
    /// # Errors
    ///
    /// If the process is gone.
    pub fn send(&mut self, command: &Command) -> Result<()> {
        self.write(command)
    }

    /// Sends a signal.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.process.signal(signal).map_err(Trouble::doing("sending a signal"))
    }

    /// Kills the process and reaps it. The files that it wrote remain.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn kill(mut self) -> Result<()> {
        self.process.kill().map_err(Trouble::doing("killing a node"))
    }

    /// The leader and the term that the process reported last.
    pub fn status(&self) -> Option<(Option<usize>, u64)> {
        lock(&self.heard).status
    }

    /// The last report of a node of a pair.
    pub fn pair_view(&self) -> Option<PairView> {
        lock(&self.heard).pair
    }

    /// Takes the oldest unread answer.
    ///
    /// # Errors
    ///
    /// If the process reported a failure, or ended without a report.
    pub fn answer(&mut self) -> Result<Option<Report>> {
        let ended = self.check();
        match self.process.answer(Duration::ZERO) {
            Ok(answer) => Ok(Some(answer)),
            Err(_) => ended.map(|()| None),
        }
    }

    /// Checks that the process is still working.
    ///
    /// # Errors
    ///
    /// As [`NodeProcess::answer`].
    pub fn check(&mut self) -> Result<()> {
        let ended = self.process.exit_status().map_err(Trouble::doing("looking after a node"))?;
        match (&lock(&self.heard).failed, ended) {
            (Some(reason), _) => Err(Trouble::new(reason)),
            (None, Some(status)) => Err(Trouble::new(format!("it ended: {status}"))),
            (None, None) => Ok(()),
        }
    }

    fn write(&mut self, message: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(message).expect("a message is plain data");
        self.process.send(line).map_err(Trouble::doing("speaking to a node"))
    }
}

fn lock(heard: &Mutex<Heard>) -> MutexGuard<'_, Heard> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}
