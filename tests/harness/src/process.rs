//! One life of a [`Member`](crate::Member): the child, and the threads that read and trace it. It
//! knows no command.
//!
//! Reports are recorded as they arrive. Those from just before the child's death are still in the
//! pipe, and are read to the end before the child counts as killed.

use std::io::Read as _;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use quorate_kit::process::{self as kit, Signal};
use quorate_kit::{Result, Trouble};
use serde_json::Value;

use crate::protocol::{Message, Report};

/// Sees each report of a process as it arrives, in the thread that reads it.
pub type Observer<E> = Arc<dyn Fn(&Report<E>) + Send + Sync>;

/// Follows a process with ptrace. It also kills and reaps the process, because only the tracer
/// knows that the process id is not reused yet.
pub struct Tracer {
    /// Once this is set, the tracer must kill the process at its next system call.
    pub must_end: Arc<AtomicBool>,
    /// Gets the process id, calls the function once it has attached, and returns at the end of the
    /// process.
    pub follow: Box<Follow>,
}

type Follow = dyn FnOnce(u32, &dyn Fn()) -> Result<()> + Send;

/// A child, which is killed and reaped when this is dropped.
pub(crate) struct Process<E> {
    /// A failure counts as an answer too, so that it ends a wait.
    pub(crate) child: kit::Process<std::result::Result<Value, String>>,
    heard: Arc<Mutex<Heard<E>>>,
    /// The threads that trace the child and read its standard error, in that order.
    threads: Vec<JoinHandle<Result<()>>>,
    /// The tracer's flag, if the child is traced.
    must_end: Option<Arc<AtomicBool>>,
}

/// The reports that answer no command.
pub(crate) struct Heard<E> {
    pub(crate) is_open: bool,
    /// The first failure.
    pub(crate) failure: Option<String>,
    pub(crate) last_event: Option<E>,
    observer: Option<Observer<E>>,
}

impl<E: Message> Process<E> {
    /// If the command's standard error is a pipe, any text there is a failure.
    pub(crate) fn start(
        mut command: Command,
        observer: Option<Observer<E>>,
        tracer: Option<Tracer>,
    ) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let must_end = tracer.as_ref().map(|tracer| Arc::clone(&tracer.must_end));
        let mut threads = Vec::new();
        let mut child = match tracer {
            None => spawn(command)?,
            Some(tracer) => spawn_traced(command, tracer.follow, &mut threads)?,
        };
        let heard = Heard { is_open: false, failure: None, last_event: None, observer };
        let heard = Arc::new(Mutex::new(heard));
        if let Some(mut stderr) = child.stderr.take() {
            let heard = Arc::clone(&heard);
            threads.push(thread::spawn(move || {
                let mut bytes = Vec::new();
                stderr.read_to_end(&mut bytes).map_err(Trouble::doing("reading its errors"))?;
                if !bytes.is_empty() {
                    let text = String::from_utf8_lossy(&bytes).replace('\n', "; ");
                    lock(&heard).record(Report::Failed(text));
                }
                Ok(())
            }));
        }
        let shared = Arc::clone(&heard);
        let mut child = kit::Process::adopt(child, move |line| {
            let garbled = |_| Report::Failed(format!("it said `{line}`"));
            lock(&shared).record(serde_json::from_str(&line).unwrap_or_else(garbled))
        });
        if must_end.is_some() {
            child.disown();
        }
        Ok(Process { child, heard, threads, must_end })
    }
}

impl<E> Process<E> {
    pub(crate) fn heard(&self) -> MutexGuard<'_, Heard<E>> {
        lock(&self.heard)
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.must_end.is_some() {
            return Err(Trouble::new("a traced process takes no signals"));
        }
        self.child.signal(signal).map_err(Trouble::doing("sending a signal"))
    }

    /// Kills the child, and does not wait for its end.
    pub(crate) fn strike(&mut self) {
        match &self.must_end {
            None => drop(self.signal(Signal::SIGKILL)), // the wait for its end reports an error
            Some(must_end) => {
                must_end.store(true, Ordering::Relaxed);
                self.child.close_input(); // so that even an idle child makes a system call
            }
        }
    }

    /// Closes the child's input, waits for its end, and reads its remaining reports.
    pub(crate) fn wait(&mut self) -> Result<()> {
        self.child.close_input();
        for thread in self.threads.drain(..) {
            thread.join().map_err(|_| Trouble::new("a process's tracer or reader panicked"))??;
        }
        self.child.wait().map_err(Trouble::doing("reaping a process"))
    }
}

impl<E> Drop for Process<E> {
    fn drop(&mut self) {
        self.strike();
        // A caller that wants the result has called `wait`.
        let _ = self.wait();
    }
}

impl<E> Heard<E> {
    /// Returns the report if it ends a wait for an answer.
    pub(crate) fn record(
        &mut self,
        report: Report<E>,
    ) -> Option<std::result::Result<Value, String>> {
        self.observer.iter().for_each(|observer| observer(&report));
        match report {
            Report::Opened => self.is_open = true,
            Report::Event(event) => self.last_event = Some(event),
            Report::Answer(answer) => return Some(answer),
            Report::Failed(reason) => return Some(Err(self.failure.get_or_insert(reason).clone())),
        }
        None
    }
}

fn spawn(mut command: Command) -> Result<Child> {
    command.spawn().map_err(Trouble::doing("starting a process"))
}

/// Returns once the tracer has attached. Only the thread that starts and follows a process gets its
/// ptrace events.
fn spawn_traced(
    command: Command,
    follow: Box<Follow>,
    threads: &mut Vec<JoinHandle<Result<()>>>,
) -> Result<Child> {
    let (children, child) = channel();
    let (attached, is_attached) = channel();
    threads.push(thread::spawn(move || {
        let child = spawn(command)?;
        let id = child.id();
        children.send(child).map_err(|_| Trouble::new("nobody waits for the process"))?;
        follow(id, &|| attached.send(()).unwrap_or(()))
    }));
    let child = child.recv().map_err(|_| Trouble::new("a process did not start"))?;
    is_attached.recv().map_err(|_| Trouble::new("a process cannot be traced"))?;
    Ok(child)
}

/// A thread that panicked has left the reports whole.
fn lock<E>(heard: &Mutex<Heard<E>>) -> MutexGuard<'_, Heard<E>> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}
