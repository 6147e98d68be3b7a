//! Answers at the node's port while the node reads its data, which can take minutes. Otherwise
//! `recover` would take it for dead, and discard its commits.
//!
//! Nodes, and operators that ask for it, are refused with [`RejectReason::Starting`]. All other
//! callers wait until the node runs, as they would in the port's backlog.

use std::sync::mpsc::{self, RecvTimeoutError, Sender, TryRecvError};
use std::thread::JoinHandle;
use std::time::Duration;

use mio::Token;
use quorate_consensus::Identity;
use quorate_forks::Thread;

use super::Transport;
use super::admin::AdminState;
use super::secrets::Visitor;
use super::state::State;
use crate::error::RejectReason;
use crate::wire::{LEVEL_0_4, WANTS_NO_WAIT};

/// A start that is quicker than this answers nobody early. Its callers wait in the port's backlog.
const PATIENCE: Duration = Duration::from_millis(200);

/// How soon the thread notices that the start is over.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The most callers that wait. The oldest gives way, since it has probably given up.
const PARKED_MAX: usize = 64;

/// A thread that has the port meanwhile. Dropping it closes the port.
pub(crate) struct Doorman {
    thread: Option<(Sender<()>, JoinHandle<Transport>)>,
}

impl Doorman {
    pub(crate) fn start(mut transport: Transport) -> std::io::Result<Self> {
        let (is_starting, finished) = mpsc::channel();
        let log = tracing::dispatcher::get_default(Clone::clone);
        let work = move || {
            let is_slow = finished.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout);
            // Streams over MPI belong to the listener's thread.
            if is_slow && !transport.has_mpi() {
                transport.answer_while(|| finished.try_recv() == Err(TryRecvError::Empty));
            }
            transport
        };
        let work = move || tracing::dispatcher::with_default(&log, work);
        let thread = Thread::named("quorate-start").spawn(work)?;
        Ok(Self { thread: Some((is_starting, thread)) })
    }

    /// Takes the transport back, for the incarnation that the data directory has named meanwhile.
    /// Call [`Transport::admit_parked`] once it knows its cluster.
    pub(crate) fn finish(mut self, identity: Identity) -> Transport {
        let mut transport = self.join().expect("only this and the drop take the thread");
        transport.settings.card.identity = identity;
        transport
    }

    fn join(&mut self) -> Option<Transport> {
        let (is_starting, thread) = self.thread.take()?;
        drop(is_starting);
        Some(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

impl Drop for Doorman {
    fn drop(&mut self) {
        self.join();
    }
}

impl Transport {
    /// No time passes for the transport meanwhile: its clock begins with the node's.
    fn answer_while(&mut self, is_starting: impl Fn() -> bool) {
        self.parked = Some(Vec::new());
        while is_starting() && self.wait(Some(LOOK_EVERY)).is_ok() {
            self.receive(0);
            self.flush();
        }
    }

    pub(super) fn meet_while_starting(&mut self, token: Token, visitor: &Visitor) {
        let wants_answer = match visitor {
            Visitor::Node(hello) => hello.reads & LEVEL_0_4 != 0,
            Visitor::Operator(hello) => hello.reads & WANTS_NO_WAIT != 0,
        };
        if wants_answer {
            return self.refuse(token, RejectReason::Starting);
        }
        // Such a connection is not read.
        self.connection(token).state = State::Admin(AdminState::Busy);
        let parked = self.parked.get_or_insert_default();
        parked.push((token, *visitor));
        if parked.len() > PARKED_MAX {
            let (oldest, _) = parked.remove(0);
            self.close(oldest);
        }
    }

    /// Answers the callers that have waited for the end of the start.
    pub(crate) fn admit_parked(&mut self) {
        let mut parked = self.parked.take().unwrap_or_default();
        parked.retain(|(token, _)| self.connections.contains_key(token));
        for (token, _) in &parked {
            self.connection(*token).state = State::AwaitHello;
        }
        for (token, visitor) in parked {
            // An earlier caller may have displaced it.
            if self.connections.contains_key(&token) {
                self.meet(token, &visitor);
                self.unread.push_back(token);
            }
        }
    }
}
