//! The process that runs the command while it has a lease from the holder, and no longer.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, ErrorKind};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::{Pid, getpid, getppid};
use signal_hook::consts::SIGCHLD;
use signal_hook::iterator::Signals;

use super::family::{Family, status_of, status_of_signal};
use super::order::{Order, now};
use super::{CANNOT_RUN, FAILED, LOST, NOT_FOUND, signals};
use crate::output;

/// The timer of a wait stands still while the machine sleeps, so no wait is longer than this.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The arguments that the holder gives to the warden.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct WardenOptions {
    descriptor: i32,
    process_group: i32,
    session_timeout_ms: u64,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The arguments that the warden gives to the process that becomes the command.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct LaunchOptions {
    parent: i32,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

enum Event {
    Order(Order),
    HolderGone,
    ChildEnded,
}

pub(crate) fn watch(options: &WardenOptions, program: &[OsString]) -> u8 {
    supervise(options, program).unwrap_or_else(|error| {
        output::note(&format!("quorate: cannot supervise the command: {error}"));
        FAILED
    })
}

/// Becomes the command. Safe code cannot act between fork and exec, so this is a step of its own.
pub(crate) fn launch(options: &LaunchOptions) -> u8 {
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_pdeathsig(Signal::SIGKILL); // it only backs up the warden
    if getppid().as_raw() != options.parent {
        return FAILED;
    }
    let error =
        command_of(&options.command).map_or_else(|error| error, |mut command| command.exec());
    output::note(&format!("quorate: cannot run {:?}: {error}", options.command[0]));
    if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
}

pub(super) fn command_of(words: &[OsString]) -> io::Result<Command> {
    let (program, arguments) = words.split_first().ok_or(ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}

fn supervise(options: &WardenOptions, program: &[OsString]) -> io::Result<u8> {
    let (family, events) = (Family::found(), listen(options.descriptor)?);
    let timeout = Duration::from_millis(options.session_timeout_ms);
    let (mut term_at, mut kill_at) = (now() + timeout, now() + timeout);
    let (mut command, mut is_asked_to_end) = (None::<Running>, false);
    let reason = loop {
        match events.recv_timeout(term_at.saturating_sub(now()).min(WAIT_MAX)) {
            // A lease that ran out on its way cannot start the command. The next one may.
            Ok(Event::Order(Order::Lease { term_at: term, kill_at: kill })) if term > now() => {
                (term_at, kill_at) = (term, kill);
                if command.is_none() {
                    command = Some(Running::start(options, program)?);
                }
            }
            Ok(Event::Order(Order::Signal { number, is_delivered })) => {
                is_asked_to_end |= signals::asks_to_end(number);
                match &command {
                    None => return Ok(status_of_signal(number)),
                    Some(running) if !is_delivered => running.signal(number),
                    Some(_) => {}
                }
            }
            Ok(Event::HolderGone) | Err(RecvTimeoutError::Disconnected) => {
                break "the lock was lost, or the process that held it has exited";
            }
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(status) = command.as_mut().and_then(Running::status) {
            // A shell that dies of a signal leaves its present step running. The background
            // processes of a command that has finished are its own business.
            if is_asked_to_end || status.signal().is_some() {
                family.stop(kill_at.min(now() + timeout / 4), || None);
            }
            return Ok(status_of(status));
        }
        if now() >= term_at {
            break "the cluster has not confirmed the lock for half of the session timeout";
        }
    };
    let outcome = if command.is_some() { "was stopped" } else { "was not run" };
    let living = || command.as_mut().and_then(|it| it.status().is_none().then_some(it.id));
    family.stop(kill_at.min(now() + timeout / 4), living);
    // Only now, since a full pipe or a terminal could block the message.
    let _ = SigSet::from(Signal::SIGTTOU).thread_block();
    output::note(&format!("quorate: the command {outcome}: {reason}"));
    Ok(LOST)
}

fn listen(descriptor: i32) -> io::Result<Receiver<Event>> {
    // Safe code cannot adopt a descriptor, but it can open the same pipe again.
    let pipe = File::open(format!("/dev/fd/{descriptor}"))?;
    nix::unistd::close(descriptor)?;
    // The holder forwards these. A handler, unlike ignoring them, is not inherited by the command.
    for signal in signals::handled() {
        signal_hook::flag::register(signal, Arc::default())?;
    }
    let (sender, events) = mpsc::sync_channel(64);
    let (mut ends, second) = (Signals::new([SIGCHLD])?, sender.clone());
    thread::Builder::new()
        .spawn(move || ends.forever().try_for_each(|_| second.send(Event::ChildEnded)))?;
    thread::Builder::new().spawn(move || {
        let orders = BufReader::new(pipe).lines().map_while(|line| Order::parse(&line.ok()?));
        orders.map(Event::Order).chain([Event::HolderGone]).try_for_each(|it| sender.send(it))
    })?;
    Ok(events)
}

struct Running {
    child: Child,
    id: Pid,
}

impl Running {
    fn start(options: &WardenOptions, program: &[OsString]) -> io::Result<Self> {
        let child = command_of(program)?
            .args(["internal-launch", &getpid().to_string(), "--"])
            .args(&options.command)
            .process_group(options.process_group)
            .spawn()?;
        Ok(Self { id: Pid::from_raw(child.id() as i32), child })
    }

    /// The id is still the command's, since the caller has not seen its status.
    fn signal(&self, number: i32) {
        let _ = Signal::try_from(number).and_then(|signal| kill(self.id, signal));
    }

    fn status(&mut self) -> Option<ExitStatus> {
        #[cfg(target_os = "linux")]
        self.bury_orphans();
        self.child.try_wait().ok().flatten()
    }

    /// Adopted processes would stay as zombies for as long as the command runs.
    #[cfg(target_os = "linux")]
    fn bury_orphans(&self) {
        use nix::sys::wait::{Id, WaitPidFlag as Flag, waitid, waitpid};
        let ended = || waitid(Id::All, Flag::WEXITED | Flag::WNOHANG | Flag::WNOWAIT).ok()?.pid();
        while let Some(orphan) = ended().filter(|process| *process != self.id) {
            let _ = waitpid(orphan, None);
        }
    }
}
