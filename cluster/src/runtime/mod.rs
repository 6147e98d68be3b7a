//! The node's runtime: one loop that owns the sockets, the time and the replica.
//!
//! ```text
//!   sockets --> messages --+                      +--> frames --> sockets
//!   clients --> inbox -----+--> replica.step --> outputs --> answers to clients
//!   clock ----> ticks -----+                      +--> events --> delivery thread
//! ```
//!
//! One *iteration* of the loop waits for events, feeds all of them to the replica, carries out the
//! replica's outputs, and writes. Frames leave before clients are answered, because other nodes
//! wait for them. For the same reason a follower's acknowledgement may leave before it applies.
//! The loop decides nothing; it reads the clock for the replica, which has none.
//!
//! One thread does the networking, ordering and applying. Separate threads would still be limited
//! by ordering, which is the largest part.
//!
//! The thread that runs the loop owns the [`Runtime`]. When the runtime goes, because the loop
//! returned or panicked or the database was dropped, its sockets close and every call that waits is
//! answered. While the loop waits for sockets, a client can do a part of an iteration; see
//! [`wakeups`].
//!
//! The steps of an iteration live in modules of their own: [`inputs`] feeds the replica,
//! [`outputs`] carries out its outputs, and [`waiting`] answers the clients.

mod admin;
mod arbiter;
mod audit;
mod callbacks;
mod calls;
mod checkups;
mod clocks;
mod command;
mod delivery;
mod ending;
mod guests;
mod headway;
mod inputs;
mod job_thread;
mod leader_locks;
mod leases;
mod log_reader;
mod log_writer;
mod memory;
mod outputs;
#[cfg(test)]
mod pair;
mod parting;
mod patches;
mod preparer;
mod recovery;
mod removal;
mod revocations;
mod schema_change;
mod settings;
mod shared;
mod slowness;
mod start;
mod status;
mod status_log;
mod waiting;
mod wakeups;
mod warnings;
mod whereabouts;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::{NodeId, Role, Ticks};
use quorate_engine::{Applier, lease_clock_ns};
use tracing::{info, warn};

use crate::address::NetworkType;
use crate::calls::Services;
use crate::epoch::Epoch;
use crate::error::{ClusterError, RejectReason};
use crate::event::NodeInfo;
use crate::replica::{Input, Output, Replica};
use crate::sweeper::IS_LISTENER;
use crate::transport::Transport;
use admin::AdminRequests;
use arbiter::Asker;
use callbacks::Question;
use calls::Runner;
use checkups::Checkups;
use command::Command;
use delivery::Delivery;
use ending::EndSlot;
use guests::Guests;
use job_thread::JobThread;
use leader_locks::LeaderLocks;
use log_writer::LogWriter;
use preparer::Preparer;
use revocations::Revocations;
use status_log::StatusLog;
use waiting::{Answer, Key, Waiting};
use wakeups::arrivals::ArrivalBatcher;
use wakeups::linger::Linger;
use wakeups::loop_loan::Lone;

pub(crate) use schema_change::unavailable;
pub(crate) use settings::{bind, commit_path};
pub(crate) use shared::Shared;
pub(crate) use start::{Birth, Kept};

/// The log target of the loop, in whichever module a step lives. Programs filter by it, and
/// Python's loggers are named after it.
const LOG: &str = module_path!();

/// How often the time limits of the commits that wait for room are checked.
const QUEUE_TICK_MS: Ticks = 10;

/// A node that runs, or waits for a thread to run it. See the module.
///
/// Invariant: every client in `waiting` has a request that the replica has not answered.
pub(crate) struct Runtime {
    shared: Arc<Shared>,
    /// `None` only while the runtime ends.
    transport: Option<Transport>,
    replica: Replica,
    applier: Applier,
    /// The cluster's nodes by id; `None` for a removed node.
    nodes: Vec<Option<NodeInfo>>,
    /// Removed nodes, kept so that later events can name them.
    former: Vec<NodeInfo>,
    /// The cluster and its epoch; 0 while there is none.
    stamp: (u128, Epoch),
    own: NodeId,
    /// This node's address in the list that it was opened with, and in the cluster's newest list.
    opened_at: String,
    listed_at: Option<String>,
    /// While the cluster's state is on its way here: the bytes that have arrived, and the total.
    arrived: Option<(u64, u64)>,
    /// The node whose folder this one was opened with by mistake.
    folder_of: Option<NodeId>,
    removal: removal::Removal,
    delivery: Option<Delivery>,
    has_quorum_callback: bool,
    waiting: Waiting,
    runner: Runner,
    services: Arc<Services>,
    locks: LeaderLocks,
    timing: clocks::Timing,
    job_thread: JobThread,
    preparer: Preparer,
    /// The node's disk, if it has one.
    log_writer: Option<LogWriter>,
    run: u32,
    /// The token of the newest fresh read.
    newest_reader: u64,
    /// How long the node waited to be ready before it gave up, ms.
    pub(crate) waited_ms: Ticks,
    /// The role, members and images that were traced last.
    status_log: StatusLog,
    checkups: Checkups,
    memories: memory::Memories,
    /// When the commits that wait for room are looked at next.
    queue_due_at: Ticks,
    /// Calls that asked for the end, and whether for an orderly one.
    ends: Vec<(bool, Arc<EndSlot>)>,
    connected: BTreeSet<NodeId>,
    question: Question,
    asker: Asker,
    /// When the ticks were 0, by the clock of leases.
    start_ns: u64,
    random: u64,
    admin_requests: AdminRequests,
    guests: Guests,
    revocations: Revocations,
    /// Whether addresses beyond loopback are allowed.
    allows_remote: bool,
    /// Whether `insecure` lets strangers join or eavesdrop.
    insecure: bool,
    network: NetworkType,
    finished: Option<Result<(), ClusterError>>,
    /// The last final refusal by another node.
    rejected: Option<(NodeId, RejectReason)>,
    commands: VecDeque<Command>,
    outputs: Vec<Output>,
    /// An empty buffer for the answers of an iteration, kept to save an allocation.
    answers: Vec<(Key, Answer)>,
    last_tick: Option<Ticks>,
    /// Until when the listener sleeps, if nothing happens.
    sleeps_until: Ticks,
    arrivals: ArrivalBatcher,
    linger: Linger,
    lone: Lone,
}

fn waiting_failed(error: std::io::Error) -> ClusterError {
    ClusterError::Io { doing: "waiting for sockets", kind: error.kind() }
}

impl Runtime {
    /// Runs the loop until the node's end. On return the sockets are closed and no call waits.
    pub(crate) fn run(self) -> Result<(), ClusterError> {
        IS_LISTENER.set(true);
        let result = self.run_to_end();
        IS_LISTENER.set(false);
        result
    }

    fn run_to_end(self) -> Result<(), ClusterError> {
        let mut runtime = Box::new(self);
        let result = loop {
            let waited;
            (runtime, waited) = match runtime.wait_idle() {
                Ok(back) => back,
                Err(error) => {
                    warn!(%error, "the event loop has stopped");
                    return Err(error);
                }
            };
            if let Err(error) = waited {
                break Err(error);
            }
            if runtime.may_poll() {
                runtime.linger.begin_iteration(runtime.replica.counters().applied, Instant::now());
            }
            runtime.work();
            if let Some(result) = runtime.finished.take() {
                break result;
            }
        };
        match &result {
            // `Ended`: the program closed its database.
            Ok(()) | Err(ClusterError::Ended) => {
                info!(node = runtime.own.0, "the event loop has stopped")
            }
            Err(error) => warn!(node = runtime.own.0, %error, "the event loop has stopped"),
        }
        if !matches!(result, Err(ClusterError::Ended)) {
            runtime.farewell();
        }
        runtime.end(result.clone());
        result
    }

    fn node_info(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(node.0 as usize)?.as_ref()
    }

    fn now(&self) -> Ticks {
        (lease_clock_ns() - self.start_ns) / 1_000_000
    }

    fn transport(&mut self) -> &mut Transport {
        self.transport.as_mut().expect("there until the runtime goes")
    }

    /// Whether polling can pay: not without other nodes, whose answers it waits for, and not over
    /// MPI, which polls anyway.
    fn may_poll(&mut self) -> bool {
        !self.connected.is_empty() && !self.transport().has_mpi()
    }

    /// One iteration of the loop; waits at most until `deadline`.
    fn iterate(&mut self, deadline: Ticks) -> Result<(), ClusterError> {
        let next = self.prepare_sleep().min(deadline);
        let timeout = self.timeout(next);
        self.transport().wait(timeout).map_err(waiting_failed)?;
        self.work();
        Ok(())
    }

    /// The work of an iteration, once the wait for sockets is over.
    fn work(&mut self) {
        self.shared.take_commands(&mut self.commands);
        let now = self.receive();
        let now = self.wait_for_batch().unwrap_or(now);
        self.obey_commands(now);
        self.tick(now);
        self.note_current_readers(now);
        self.decide_on_window();
        self.follow_removal(now);
        self.replica.await_verdict(self.question.late_at.is_some());
        self.replica.step(now, Input::Flush, &mut self.outputs);
        let answers = self.carry_out();
        self.status_log.log_changes(self.own, &self.replica);
        self.check_up(now);
        self.watch_memory();
        if now >= self.queue_due_at && self.shared.has_queue() {
            self.queue_due_at = now + QUEUE_TICK_MS;
            self.shared.refuse_expired();
        }
        self.transport().tick(now);
        self.transport().flush();
        self.answer(answers);
    }

    /// Reads the sockets and handles their events. Returns the time, which it takes after reading:
    /// this thread may pause at any moment, and a wait for leases must not begin before its cause.
    fn receive(&mut self) -> Ticks {
        let before = self.now();
        self.transport().receive(before);
        let now = self.now();
        self.link_events(now);
        now
    }

    /// Returns when the loop has work even without events; 0 for at once. Unless it is 0, the
    /// listener counts as asleep from here on: a thread that brings a command must wake the
    /// listener, or run the iteration for it.
    fn prepare_sleep(&mut self) -> Ticks {
        let busy = self.is_filling() || !self.shared.fall_asleep();
        let transport = self.transport.as_ref().expect("there until the runtime goes");
        let late_at = self.question.late_at.unwrap_or(Ticks::MAX);
        if busy || self.finished.is_some() || !self.outputs.is_empty() || transport.is_busy() {
            return 0;
        }
        let next = self.replica.next_wakeup().min(transport.next_deadline());
        let next = if self.shared.has_queue() { next.min(self.queue_due_at) } else { next };
        next.min(late_at).min(self.checkups.due_at).min(self.admin_requests.next_deadline())
    }

    /// How long the loop may wait for sockets; `None` is no limit.
    fn timeout(&self, next: Ticks) -> Option<Duration> {
        match next {
            0 => return Some(Duration::ZERO),
            Ticks::MAX => return None,
            _ => {}
        }
        let now = self.now();
        // A deadline that a tick at this very moment did not move must not make the loop spin: it
        // waits a millisecond at least. A tick that sends a piece of an image leaves less to do, so
        // the next may follow at once.
        let ticked = self.last_tick == Some(now);
        let least = Ticks::from(ticked && !self.replica.has_piece_due(now));
        Some(Duration::from_millis(next.saturating_sub(now).max(least)))
    }

    /// xorshift64*: jitter needs no better.
    fn next_random(&mut self) -> u64 {
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}

impl std::fmt::Debug for Runtime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role: Role = self.replica.status().role;
        f.debug_struct("Runtime").field("node", &self.own).field("role", &role).finish()
    }
}
