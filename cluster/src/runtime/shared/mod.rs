//! The state that clients' threads share with the listener: the inbox, and whether a listener runs.
//!
//! ```text
//!   client threads                                   listener
//!   commit: id, room, push --------------- inbox ---> takes all at once, steps the replica
//!   wait on the slot, now or later <------ slot ----- completes when applied here, or refused
//! ```
//!
//! Nothing here touches a socket or decides an outcome. Clients come by way of `commits` and
//! `requests`; `ids` numbers their transactions.

mod clients;
mod commits;
mod ids;
mod queue;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use quorate_engine::CommitError;
use quorate_forks::locks::{Condvar, Mutex, MutexGuard};

use super::admin::AdminReply;
use super::command::Command;
use super::wakeups::idle::IdleRuntime;
use super::wakeups::loop_loan::Loan;
use crate::admin::{AdminAnswer, AdminError};
use crate::calls::Reply;
use crate::error::{ClusterError, OutcomeError, ReloadError};
use crate::event::NodeInfo;
use crate::fresh::FreshError;
use crate::procedure::{CallError, Called, RanBatch};
use crate::slot::Cohorts;
use crate::status::ClusterStatus;
use crate::storage::CheckpointSigns;
use crate::sweeper::Post;
use crate::transport::Waker;
use ids::Ids;
use queue::Queue;

pub(super) use commits::WaitingCommit;

/// How far the node's life has come, as its clients see it.
#[derive(Debug)]
enum Stage {
    /// The node is open, and no thread runs the listener yet.
    Parked,
    /// A thread runs the listener.
    Listening,
    /// The listener ended, and how.
    Ended(Result<(), ClusterError>),
}

#[derive(Debug)]
pub(super) struct Inbox {
    commands: VecDeque<Command>,
    cohorts: Cohorts,
    stage: Stage,
    /// How many calls ask for the end and were not refused: no new commits while there is one.
    pub(super) ends_asked: u32,
    /// The listener waits for sockets and must be woken.
    asleep: bool,
    /// For how many commands the listener waits; 0 if it does not.
    awaited: usize,
    queue: Queue,
    /// Commits under way.
    in_flight: u32,
    /// Commits that are done on this node, and wait for other nodes.
    everywhere: u32,
    /// Calls of procedures under way.
    pub(super) calls: usize,
    /// The cluster's status when the listener ended.
    last_status: Option<ClusterStatus>,
}

impl Inbox {
    /// True if one call at most is under way, and no commit.
    pub(super) fn is_quiet(&self) -> bool {
        self.calls <= 1 && self.in_flight == 0
    }
}

/// See the module.
///
/// Invariants: every command pushed while the stage is not `Ended` is taken by the listener or
/// answered at its end; `in_flight` counts the commits between push and answer, whether a thread
/// waits for them or not.
#[derive(Debug)]
pub(crate) struct Shared {
    inbox: Mutex<Inbox>,
    /// The stage changed.
    changed: Condvar,
    /// As many commands are there as the listener waits for.
    gathered: Condvar,
    /// Commits have left the queue, or the stage changed.
    room: Condvar,
    ids: Mutex<Ids>,
    /// The newest list of the cluster's nodes.
    nodes: Mutex<Vec<NodeInfo>>,
    waker: Arc<Waker>,
    /// Holds the runtime while the listener sleeps.
    pub(super) idle: IdleRuntime,
    pub(super) loan: Loan,
    /// Set on a node with a disk.
    pub(super) checkpoints: OnceLock<Arc<CheckpointSigns>>,
    /// The node's folder has a key.
    pub(crate) is_encrypted: AtomicBool,
    /// No application runs in this process, so only an operator may stop the node.
    pub(crate) is_served: AtomicBool,
    pub(super) post: OnceLock<Arc<Post>>,
    /// For the tickets of a client that has the event loop on loan.
    itself: Weak<Self>,
    pub(super) limits: Limits,
    /// All nodes are known to read patches; see [`patches`](super::patches).
    pub(super) all_read_patches: AtomicBool,
    /// The same for emptyings.
    pub(super) all_read_emptyings: AtomicBool,
    /// The guests that would have to reload their data after an emptying.
    pub(super) older_guests: Mutex<Vec<crate::clients::serving::Presence>>,
    /// A node of the list is known not to read early autoids.
    pub(super) has_older_node: AtomicBool,
    /// The node led at the end of its last iteration.
    pub(super) is_leading: AtomicBool,
    /// Grows while long work keeps commits waiting.
    pub(super) excused_ms: AtomicU64,
    /// Every read lease shows the commits up to this log index.
    pub(super) acknowledged: AtomicU64,
    /// See [`LeaseStatus::stale_reads`](crate::LeaseStatus::stale_reads).
    pub(super) stale_reads: AtomicU64,
    /// The queue may hold commits.
    has_queue: AtomicBool,
    /// Counts the commits that got room after waiting for it, or a place in a line.
    dequeued: AtomicU64,
}

/// The limits that clients are held to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// How many commits may be under way at once.
    pub(crate) in_flight: u32,
    /// How long a call waits for a listener, or for room.
    pub(crate) wait: Duration,
}

/// Why a call found no listener.
pub(super) enum Absent {
    /// No thread ran it within the limit.
    NotListening,
    /// It has ended.
    Ended(Result<(), ClusterError>),
}

impl Absent {
    /// The one of the caller's two errors that fits.
    pub(super) fn choose<E>(self, not_listening: E, stopped: E) -> E {
        match self {
            Self::NotListening => not_listening,
            Self::Ended(_) => stopped,
        }
    }
}

impl Shared {
    pub(crate) fn new(
        origin: u128,
        waker: Arc<Waker>,
        limits: Limits,
        nodes: Vec<NodeInfo>,
    ) -> Arc<Self> {
        let inbox = Inbox {
            commands: VecDeque::new(),
            cohorts: Cohorts::default(),
            stage: Stage::Parked,
            ends_asked: 0,
            asleep: false,
            awaited: 0,
            queue: Queue::default(),
            in_flight: 0,
            everywhere: 0,
            calls: 0,
            last_status: None,
        };
        Arc::new_cyclic(|itself| Self {
            inbox: Mutex::new(inbox),
            changed: Condvar::new(),
            gathered: Condvar::new(),
            room: Condvar::new(),
            nodes: Mutex::new(nodes),
            ids: Mutex::new(Ids::new(origin)),
            waker,
            idle: IdleRuntime::default(),
            checkpoints: OnceLock::new(),
            is_served: AtomicBool::new(false),
            is_encrypted: AtomicBool::new(false),
            post: OnceLock::new(),
            loan: Loan::default(),
            stale_reads: AtomicU64::new(0),
            itself: Weak::clone(itself),
            limits,
            all_read_patches: AtomicBool::new(false),
            all_read_emptyings: AtomicBool::new(false),
            older_guests: Mutex::default(),
            has_older_node: AtomicBool::new(false),
            is_leading: AtomicBool::new(false),
            excused_ms: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            has_queue: AtomicBool::new(false),
            dequeued: AtomicU64::new(0),
        })
    }

    /// The cluster's nodes.
    pub(crate) fn nodes(&self) -> Vec<NodeInfo> {
        self.nodes.lock().clone()
    }

    /// Replaces the list of the cluster's nodes.
    pub(super) fn set_nodes(&self, nodes: Vec<NodeInfo>) {
        *self.nodes.lock() = nodes;
    }

    /// A thread runs the listener from now on.
    pub(crate) fn begin_listening(&self) {
        self.inbox.lock().stage = Stage::Listening;
        self.changed.notify_all();
    }

    /// Waits for this long, or until the listener ends.
    pub(super) fn pause(&self, length: Duration) {
        self.changed.wait_until(&mut self.inbox.lock(), Instant::now() + length);
    }

    /// True until a thread runs the listener.
    pub(super) fn is_parked(&self) -> bool {
        matches!(self.inbox.lock().stage, Stage::Parked)
    }

    /// How the listener ended, if it did.
    pub(crate) fn ended(&self) -> Option<Result<(), ClusterError>> {
        match &self.inbox.lock().stage {
            Stage::Ended(result) => Some(result.clone()),
            _ => None,
        }
    }

    /// The database was dropped: makes the listener end, and waits for it a little, so that the
    /// address is free again when the drop is done. It also waits while a checkpoint makes
    /// progress, which keeps the folder locked.
    pub(crate) fn abandon(&self) {
        const PATIENCE: Duration = Duration::from_secs(2);
        let pieces = || self.checkpoints.get().map(|signs| signs.pieces());
        let mut inbox = self.inbox.lock();
        if !matches!(inbox.stage, Stage::Listening) {
            return;
        }
        self.drain_queue(&mut inbox);
        let (mut deadline, mut written) = (Instant::now() + PATIENCE, pieces());
        self.push(&mut inbox, Command::Abandon);
        while matches!(inbox.stage, Stage::Listening) {
            if self.changed.wait_until(&mut inbox, deadline).timed_out() {
                if std::mem::replace(&mut written, pieces()) == written {
                    return;
                }
                deadline = Instant::now() + PATIENCE;
            }
        }
    }

    /// Hands a command in from a thread of the node itself.
    pub(super) fn tell(&self, command: Command) {
        let mut inbox = self.inbox.lock();
        if !matches!(inbox.stage, Stage::Ended(_)) {
            self.push(&mut inbox, command);
        }
    }

    /// Hands a command in; false if no thread runs the listener.
    pub(super) fn tell_listener(&self, command: Command) -> bool {
        let mut inbox = self.inbox.lock();
        let is_listening = matches!(inbox.stage, Stage::Listening);
        if is_listening {
            self.push(&mut inbox, command);
        }
        is_listening
    }

    /// The listener is about to wait: true if it may, false if commands are there.
    pub(super) fn fall_asleep(&self) -> bool {
        let mut inbox = self.inbox.lock();
        inbox.asleep = inbox.commands.is_empty();
        inbox.asleep
    }

    /// The listener is awake: appends all commands to those that it has.
    pub(super) fn take_commands(&self, into: &mut VecDeque<Command>) {
        let mut inbox = self.inbox.lock();
        inbox.asleep = false;
        if into.is_empty() {
            std::mem::swap(into, &mut inbox.commands);
        } else {
            into.append(&mut inbox.commands);
        }
        inbox.cohorts.close();
    }

    pub(super) fn has_commands(&self) -> bool {
        !self.inbox.lock().commands.is_empty()
    }

    /// Makes the awake listener wait until `count` commands are there, or `limit` is over.
    pub(super) fn await_commands(&self, count: usize, limit: Duration) {
        let mut inbox = self.inbox.lock();
        if inbox.commands.len() < count {
            inbox.awaited = count;
            self.gathered.wait_for(&mut inbox, limit);
            inbox.awaited = 0;
        }
    }

    /// The listener has ended: answers the commands that it did not take, so that no client waits.
    pub(super) fn end(&self, result: Result<(), ClusterError>, status: Option<ClusterStatus>) {
        let mut inbox = self.inbox.lock();
        if matches!(inbox.stage, Stage::Ended(_)) {
            return;
        }
        inbox.stage = Stage::Ended(result.clone());
        inbox.last_status = status.clone();
        let (mut commits, mut calls) = (Vec::new(), Vec::new());
        for queued in inbox.queue.take_if(|_| true) {
            self.settled(queued.submitted.id.sequence);
            commits.push(queued.slot);
        }
        let mut lock_requests = Vec::new();
        for command in std::mem::take(&mut inbox.commands) {
            match command {
                Command::Submit(submission, _, slot) => {
                    inbox.in_flight -= 1;
                    self.settled(submission.id.sequence);
                    commits.push(slot);
                }
                Command::Outcome { slot, .. } => slot.fill(Err(OutcomeError::Stopped)),
                Command::Fresh { slot, .. } | Command::Acknowledge(_, slot) => {
                    slot.fill(Err(FreshError::Stopped));
                }
                Command::Call { id, reply, .. } => {
                    calls.push((id.sequence, reply, Err(CallError::Stopped)));
                }
                Command::Lock(request) => lock_requests.push(request),
                Command::Status(slot) => slot.fill(status.clone()),
                Command::Borrow(_, is_lent) => is_lent.fill(false),
                Command::Demote(_, slot) => slot.fill(false),
                Command::Change(.., slot) => slot.fill(None),
                Command::Reload(_, slot) | Command::SetArbiter(_, slot) => {
slot.fill(Err(ReloadError::NotListening));
}
                Command::End { slot, .. } => slot.fill(result.clone()),
                Command::Admin(_, AdminReply::Slot(slot)) => {
                    slot.fill(AdminAnswer::Refused(AdminError::Stopped));
                }
                Command::Admin(_, AdminReply::Connection(_)) // its connection is closed
                | Command::Standing(_) // its thread ends
                | Command::EndLocks(_)
                | Command::AdminDone(..)
                | Command::Recover(..)
                | Command::Verdict { .. }
                | Command::Arbiter(..)
                | Command::Ran(_)
                | Command::Worked(_)
                | Command::Prepared(_)
                | Command::Persisted { .. }
                | Command::EndOfDoubt
                | Command::AskClocks
                | Command::LogRead(..)
                | Command::CheckpointDue
                | Command::DiskTrouble(_)
                | Command::DiskFailed(_)
                | Command::Abandon => {}
                #[cfg(test)]
                Command::Panic => {}
            }
        }
        self.changed.notify_all();
        self.room.notify_all();
        drop(inbox);
        self.post.get().into_iter().for_each(|post| post.show(Default::default(), Instant::now()));
        // Outside of the lock, since these answers may call the program's wakers.
        commits.iter().for_each(|slot| slot.fill(Err(CommitError::Stopped)));
        self.complete_calls(calls);
        drop(lock_requests);
    }

    /// Hands a batch back to the listener. The thread that ran a lone call logs it itself.
    pub(super) fn ran(&self, ran: RanBatch) {
        let inbox = self.inbox.lock();
        if !matches!(inbox.stage, Stage::Ended(_)) {
            let is_alone = ran.answers.len() == 1 && inbox.is_quiet();
            self.push_urgent(inbox, Command::Ran(ran), is_alone);
        }
    }

    /// Settles the sequences of these calls and answers them; a call in doubt is settled later.
    pub(super) fn complete_calls(&self, done: Vec<(u64, Reply, Called)>) {
        if done.is_empty() {
            return;
        }
        self.inbox.lock().calls -= done.len();
        let mut ids = self.ids.lock();
        for (sequence, _, result) in &done {
            if !matches!(result, Err(CallError::InDoubt(_))) {
                ids.settle(*sequence);
            }
        }
        drop(ids);
        done.into_iter().for_each(|(_, reply, result)| reply.send(result));
    }

    /// Puts a command into the inbox, and wakes the listener if it sleeps.
    pub(super) fn push(&self, inbox: &mut MutexGuard<'_, Inbox>, command: Command) {
        self.add(inbox, command);
        if std::mem::take(&mut inbox.asleep) {
            self.wake();
        }
    }

    fn add(&self, inbox: &mut Inbox, command: Command) {
        inbox.commands.push_back(command);
        if inbox.awaited > 0 && inbox.commands.len() >= inbox.awaited {
            inbox.awaited = 0;
            self.gathered.notify_one();
        }
    }

    /// As `push`, for a command whose client waits: if nothing else is under way, the client's own
    /// thread handles the command instead of waking the listener.
    pub(super) fn push_urgent(
        &self,
        mut inbox: MutexGuard<'_, Inbox>,
        command: Command,
        is_alone: bool,
    ) {
        if !is_alone {
            return self.push(&mut inbox, command);
        }
        self.add(&mut inbox, command);
        let was_asleep = std::mem::take(&mut inbox.asleep);
        drop(inbox);
        // A panic ends the node, which answers all clients, this one too; the listener must be
        // woken.
        let run_for_listener = AssertUnwindSafe(|| self.idle.run_for_listener());
        if was_asleep && !catch_unwind(run_for_listener).unwrap_or(false) {
            self.wake();
        }
    }

    /// Puts commands into the inbox as if the listener had been woken for them already.
    #[cfg(test)]
    pub(super) fn push_quietly(&self, commands: impl IntoIterator<Item = Command>) {
        self.inbox.lock().commands.extend(commands);
    }

    pub(super) fn wake(&self) {
        self.loan.recall();
        // Waking fails only if the eventfd is broken; the listener's next timer finds the work
        // then.
        let _ = self.waker.wake();
    }

    /// Waits until a thread runs the listener.
    pub(super) fn listening(&self, deadline: Instant) -> Result<MutexGuard<'_, Inbox>, Absent> {
        let mut inbox = self.inbox.lock();
        loop {
            match &inbox.stage {
                Stage::Listening => return Ok(inbox),
                Stage::Ended(result) => return Err(Absent::Ended(result.clone())),
                Stage::Parked => {}
            }
            if self.changed.wait_until(&mut inbox, deadline).timed_out() {
                return Err(Absent::NotListening);
            }
        }
    }
}
