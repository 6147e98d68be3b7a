//! A child process that is driven line by line, and that never outlives its test.
//!
//! Commands are lines on the child's standard input, and answers are lines on its standard output.
//! A thread reads the output as it arrives, so the child never blocks on it and each wait has a
//! limit. The meaning of the lines belongs to the callers.
//!
//! Dropping a [`Process`] kills and reaps the child. A parent that is killed drops nothing, so a
//! child of ours also calls [`end_with_parent`], and any other program is started by [`bound`].

use std::ffi::OsStr;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

pub use nix::sys::signal::Signal;
use nix::unistd::Pid;

/// A child process whose answers have the type `A`.
#[derive(Debug)]
pub struct Process<A = String> {
    /// `None` after [`Process::disown`].
    child: Option<Child>,
    id: u32,
    input: Option<ChildStdin>,
    answers: Receiver<A>,
    reader: Option<JoinHandle<()>>,
}

impl Process {
    /// Starts a child whose every line is an answer. Its standard error stays as `command` has it.
    pub fn start(command: &mut Command) -> io::Result<Process> {
        Process::start_with(command, Some)
    }

    /// Starts a child that takes no commands, with all its output in `log`.
    pub fn start_logged(command: &mut Command, log: File) -> io::Result<Process> {
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Process::adopt(child, Some))
    }
}

impl<A: Send + 'static> Process<A> {
    /// Starts a child whose lines go through `parse`, in the reading thread. `parse` returns `None`
    /// for a line that answers no command.
    pub fn start_with(
        command: &mut Command,
        parse: impl FnMut(String) -> Option<A> + Send + 'static,
    ) -> io::Result<Self> {
        Ok(Process::adopt(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?, parse))
    }

    /// As [`Process::start_with`], for a child that the caller has spawned.
    pub fn adopt(
        mut child: Child,
        parse: impl FnMut(String) -> Option<A> + Send + 'static,
    ) -> Self {
        let (sender, answers) = channel();
        let reader = child.stdout.take().map(|output| {
            thread::spawn(move || {
                let lines = BufReader::new(output).lines().map_while(Result::ok);
                // Sending fails only after the process was dropped.
                lines.filter_map(parse).for_each(|answer| drop(sender.send(answer)));
            })
        });
        Process { id: child.id(), input: child.stdin.take(), child: Some(child), answers, reader }
    }
}

impl<A> Process<A> {
    /// The process id.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Sends a line. Fails if the child is gone.
    pub fn send(&mut self, line: impl fmt::Display) -> io::Result<()> {
        let input = self.input.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(format!("{line}\n").as_bytes())
    }

    /// Waits for the next answer. Fails with `TimedOut` after `limit`, and with `UnexpectedEof` if
    /// the child has ended and all its answers are taken.
    pub fn answer(&self, limit: Duration) -> io::Result<A> {
        self.answers.recv_timeout(limit).map_err(|error| {
            let (kind, what) = match error {
                RecvTimeoutError::Timeout => {
                    (io::ErrorKind::TimedOut, format!("gave no answer in {limit:?}"))
                }
                RecvTimeoutError::Disconnected => {
                    (io::ErrorKind::UnexpectedEof, "ended without an answer".to_owned())
                }
            };
            io::Error::new(kind, format!("process {} {what}", self.id))
        })
    }

    /// Sends a line and waits for the next answer.
    pub fn ask(&mut self, line: impl fmt::Display, limit: Duration) -> io::Result<A> {
        self.send(line)?;
        self.answer(limit)
    }

    /// Sends a signal, unless the child has ended: its id may belong to another process by then.
    pub fn signal(&mut self, signal: Signal) -> io::Result<()> {
        if self.child.is_some() && self.exit_status()?.is_none() {
            nix::sys::signal::kill(Pid::from_raw(self.id as i32), signal)?;
        }
        Ok(())
    }

    /// The way in which the child ended, or `None` while it runs. Does not block.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.as_mut().map_or(Ok(None), Child::try_wait)
    }

    /// Closes the child's standard input, which tells a child of ours to end.
    pub fn close_input(&mut self) {
        self.input = None;
    }

    /// Closes the child's input, and blocks until the child has ended and all its lines are parsed.
    pub fn wait(&mut self) -> io::Result<()> {
        self.close_input();
        self.child.as_mut().map(Child::wait).transpose()?;
        let read = self.reader.take().map_or(Ok(()), JoinHandle::join);
        read.map_err(|_| io::Error::other("the thread that parses a process's lines panicked"))
    }

    /// Sends SIGKILL, which also ends a stopped child, and then does as [`Process::wait`].
    pub fn kill(&mut self) -> io::Result<()> {
        self.signal(Signal::SIGKILL)?;
        self.wait()
    }

    /// Leaves killing and reaping to a tracer, which alone knows whether the id is still the
    /// child's. The child gets no signal from here any more.
    pub fn disown(&mut self) {
        self.child = None;
    }
}

impl<A> Drop for Process<A> {
    fn drop(&mut self) {
        // The reader is not joined, because a grandchild could keep the output open. An error means
        // that the child is gone already.
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Makes Linux kill the calling process, even a stopped one, when the thread that started it ends.
/// On other systems a child notices only the end of its input.
pub fn end_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    Ok(())
}

/// A path of this program that works for a child of another user too, who may not be allowed into
/// the folders above it.
pub fn own_program() -> PathBuf {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { link } else { std::env::current_exe().expect("a program has a path") }
}

/// A command for a program that cannot call [`end_with_parent`], with the same effect. Needs Linux.
pub fn bound(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn silence_and_an_end_are_different_errors() -> io::Result<()> {
        let mut echo = Process::start(&mut Command::new("cat"))?;
        assert_eq!(echo.ask("one", LIMIT)?, "one");
        let kind = |echo: &Process, limit| echo.answer(limit).map_err(|error| error.kind());
        assert_eq!(kind(&echo, Duration::from_millis(1)), Err(io::ErrorKind::TimedOut));
        echo.kill()?;
        assert_eq!(kind(&echo, LIMIT), Err(io::ErrorKind::UnexpectedEof));
        assert!(echo.send("two").is_err());
        echo.signal(Signal::SIGCONT) // the id is not ours any more, so nothing is sent
    }

    #[test]
    fn waiting_parses_the_last_lines() -> io::Result<()> {
        let seen = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&seen);
        let mut counter = Process::start_with(Command::new("seq").arg("5000"), move |line| {
            *counted.lock().expect("no thread panics") += 1;
            (line == "7").then_some(7)
        })?;
        counter.wait()?;
        assert_eq!((*seen.lock().expect("no thread panics"), counter.answer(LIMIT)?), (5_000, 7));
        Ok(())
    }

    #[test]
    fn a_stopped_child_is_killed_and_reaped_on_drop() -> io::Result<()> {
        let mut echo = Process::start(&mut Command::new("cat"))?;
        let id = Pid::from_raw(echo.id() as i32);
        echo.signal(Signal::SIGSTOP)?;
        drop(echo);
        let reaped = nix::sys::wait::waitpid(id, Some(nix::sys::wait::WaitPidFlag::WNOHANG));
        assert_eq!(reaped, Err(nix::errno::Errno::ECHILD));
        Ok(())
    }
}
