//! A running arbiter: starts and ends its two threads.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::thread::JoinHandle;

use crossbeam_channel::{Sender, unbounded};
use mio::Poll;
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use tracing::{dispatcher, error, info, warn};

use super::event_loop::{EventLoop, Message, PORT, WAKER};
use super::params::{ArbiterError, ArbiterParams, Limits};
use super::register::{ArbiterStatus, Register};
use super::store::{Records, Store};
use super::writer::Writer;
use crate::transport::{Port, Waker};

/// A running arbiter. Dropping it closes its port and frees its folder; that waits for a write that
/// is under way.
#[derive(Debug)]
#[must_use = "the arbiter ends when it is dropped"]
pub struct Arbiter {
    register: Arc<Mutex<Register>>,
    mailbox: Mailbox,
    threads: Vec<JoinHandle<()>>,
}

/// The way into the event loop.
#[derive(Clone, Debug)]
struct Mailbox {
    messages: Sender<Message>,
    waker: Arc<Waker>,
}

impl Arbiter {
    /// Reads the folder, and serves until it is dropped. A disk that takes no writes does not stop
    /// the start.
    ///
    /// # Errors
    ///
    /// See [`ArbiterError`].
    pub fn start(params: &ArbiterParams) -> Result<Self, ArbiterError> {
        Self::start_with(params, Limits::of_this_process(), || Store::open(&params.folder))
    }

    pub(super) fn start_with(
        params: &ArbiterParams,
        limits: Limits,
        open: impl FnOnce() -> io::Result<(Store, Records)>,
    ) -> Result<Self, ArbiterError> {
        let (address, admission) = params.check()?;
        quorate_forks::reserve_stdio();
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let port = Port::bind(&address, poll.registry(), PORT)
            .map_err(|source| ArbiterError::Listen { addr: address.to_string(), source })?;
        let (store, records) = open().map_err(|error| {
            let why = match error.kind() {
                ErrorKind::AlreadyExists => {
                    format!("{error}. Use a separate, empty directory for each arbiter")
                }
                _ => format!("{error}; check the path, its permissions and its disk"),
            };
            ArbiterError::Folder { folder: params.folder.clone(), why }
        })?;
        if params.tls.is_none() && (params.insecure || params.secret_optional) {
            warn!(
                "insecure: unauthenticated clients may be able to change the records, which can \
                 split a pair. Configure TLS or require a secret"
            );
        }
        let connections_max = limits.nodes;
        info!(%address, pairs = records.len(), connections_max, "the arbiter is listening");
        let register = Arc::new(Mutex::new(Register::new(records)));
        let ((messages, inbox), (to_writer, swaps)) = (unbounded(), unbounded());
        let mailbox = Mailbox { messages, waker };
        let mut writer = Writer { store, register: Arc::clone(&register), limits };
        writer.repair();
        let event_loop =
            EventLoop::new(poll, port, admission, limits, Arc::clone(&register), to_writer);
        let mut arbiter = Self { register, mailbox: mailbox.clone(), threads: Vec::new() };
        arbiter.spawn("quorate-arbiter", move || {
            if let Err(error) = event_loop.run(&inbox) {
                error!(%error, "the arbiter has stopped: polling its sockets failed");
            }
        })?;
        arbiter.spawn("quorate-records", move || {
            writer.run(&swaps, |answers| mailbox.send(Message::Answers(answers)));
        })?;
        Ok(arbiter)
    }

    /// The present state. Never waits for the disk.
    pub fn status(&self) -> ArbiterStatus {
        self.register.lock().status()
    }

    /// False after a failure that only a restart repairs.
    pub fn is_running(&self) -> bool {
        !self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Takes the secrets and the TLS of `params`. All nodes then connect again.
    ///
    /// # Errors
    ///
    /// As [`ArbiterParams::validate`]; the arbiter keeps its previous credentials.
    pub fn reload(&self, params: &ArbiterParams) -> Result<(), ArbiterError> {
        self.mailbox.send(Message::Reload(Box::new(params.check()?.1)));
        Ok(())
    }

    /// The thread logs to the caller's subscriber.
    fn spawn(&mut self, name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let log = dispatcher::get_default(Clone::clone);
        self.threads.push(Thread::named(name).spawn(move || dispatcher::with_default(&log, body))?);
        Ok(())
    }
}

impl Drop for Arbiter {
    fn drop(&mut self) {
        self.mailbox.send(Message::Stop);
        for thread in self.threads.drain(..) {
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}

impl Mailbox {
    fn send(&self, message: Message) {
        // Both fail only once the event loop has ended.
        let _ = self.messages.send(message);
        let _ = self.waker.wake();
    }
}
