//! The commands that the listener finds in its inbox, from clients and from the node's own threads.

use std::sync::Arc;

use quorate_consensus::{Entry, NodeId};
use quorate_engine::{CommitOptions, Index, TransactionId};

use super::admin::AdminReply;
use crate::admin::{AdminAnswer, AdminRequest};
use crate::calls::{Reply, ServiceRequest};
use crate::client_id::ClientId;
use crate::clients::Dated;
use crate::error::{ClusterError, ReloadError};
use crate::fresh::Freshness;
use crate::params::Checked;
use crate::position::Survey;
use crate::procedure::{CallRequest, RanBatch};
use crate::replica::{ChangeRequest, Prepared, Probe, Progress, Submitted, Worked};
use crate::slot::{CommitSlot, FreshSlot, OutcomeSlot, Slot};
use crate::status::ClusterStatus;
use crate::tie_breaker::Arbiter;

/// A command, with the slot for the answer if a thread waits for one.
#[derive(Debug)]
pub(super) enum Command {
    /// A client commits a transaction.
    Submit(Submitted, CommitOptions, Arc<CommitSlot>),
    /// A client asks for the outcome of the transaction `wanted`.
    Outcome { id: TransactionId, wanted: TransactionId, limit_ms: u64, slot: Arc<OutcomeSlot> },
    /// A client calls a procedure.
    Call { id: TransactionId, request: Arc<CallRequest>, limit_ms: Option<u64>, reply: Reply },
    /// A client asks about the locks in the leader's memory.
    Lock(ServiceRequest),
    /// A client has ended, and so do its locks.
    EndLocks(ClientId),
    /// The node's procedures were run.
    Ran(RanBatch),
    /// The engine is back from a job or a borrower, or the job has panicked.
    Worked(std::thread::Result<Worked>),
    /// A thread wants the engine for work of this estimate, us, and is told whether it was lent.
    Borrow(u64, Arc<Slot<bool>>),
    /// The sweeper or a committer needs the other nodes' clocks.
    AskClocks,
    /// A schema change is prepared.
    Prepared(Prepared),
    /// The node is to end: in order with the others, or alone. Answered when the listener has
    /// ended, or at once if the request is refused.
    End { orderly: bool, slot: Arc<Slot<Result<(), ClusterError>>> },
    /// The quorum callback's answer to its newest question.
    Verdict { round: u64, allowed: bool },
    /// A reader wants to see a state at least as fresh as this.
    Fresh { freshness: Freshness, limit_ms: u64, slot: Arc<FreshSlot> },
    /// A thread wants to report this commit, once all read leases show it.
    Acknowledge(Index, Arc<FreshSlot>),
    /// A client or an operator asks for the status of the cluster.
    Status(Arc<Slot<Option<ClusterStatus>>>),
    /// The thread of a guest asks for this node's standing.
    Standing(Arc<Slot<Dated>>),
    /// An operator's request.
    Admin(AdminRequest, AdminReply),
    /// The other nodes have answered before the `recover` with this token.
    Recover(u64, AdminRequest, Survey),
    /// A thread has carried out the request with this token.
    AdminDone(u64, AdminAnswer),
    /// Asks the leader to take a node's vote; the answer is false if the cluster cannot do that.
    Demote(NodeId, Arc<Slot<bool>>),
    /// The program has read its certificates and secrets again.
    Reload(Box<Checked>, Arc<Slot<Result<(), ReloadError>>>),
    /// The program gives the node another arbiter, or none.
    SetArbiter(Option<Arbiter>, Arc<Slot<Result<(), ReloadError>>>),
    /// The arbiter's register after the request with this token, or why that is not known.
    Arbiter(u64, Result<Vec<u8>, String>, Option<Probe>),
    /// Everything that the replica gave to be stored is on disk, up to this sequence.
    Persisted { sequence: u64 },
    /// The newest memory of the replica is on disk, and does not make the node suspect.
    EndOfDoubt,
    /// The entries for the read of the log with this token; none if they cannot be had.
    LogRead(u64, Vec<Entry>),
    /// It is time for a checkpoint.
    CheckpointDue,
    /// The disk accepts no writes for now, and why; `None` once it does again.
    DiskTrouble(Option<String>),
    /// Asks for the progress of a schema change; with `true` the request is sent to the leader.
    Change(Arc<ChangeRequest>, bool, Arc<Slot<Option<Progress>>>),
    /// The disk has failed for good, and why.
    DiskFailed(String),
    /// The database was dropped.
    Abandon,
    #[cfg(test)]
    Panic,
}
