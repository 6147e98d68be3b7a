//! A node's start: its random bits are drawn, the runtime is put together from its parts, and the
//! loop runs until the node is ready.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_consensus::{Identity, Incarnation, NodeId, Ticks};
use quorate_engine::{Applier, lease_clock_ns};
use quorate_schema::Dictionary;

use super::Runtime;
use super::admin::AdminRequests;
use super::arbiter::Asker;
use super::callbacks::{Question, start_delivery};
use super::calls::Runner;
use super::checkups::Checkups;
use super::clocks::Timing;
use super::guests::Guests;
use super::headway::Deadline;
use super::job_thread::{JobThread, STEP_US};
use super::log_writer::LogWriter;
use super::preparer::Preparer;
use super::revocations::Revocations;
use super::settings::replica_settings;
use super::shared::Shared;
use super::status_log::StatusLog;
use super::waiting::Waiting;
use super::wakeups::arrivals::ArrivalBatcher;
use super::wakeups::linger::Linger;
use super::wakeups::loop_loan::Lone;
use super::whereabouts::{Patience, folder_of};
use crate::cancel::Canceller;
use crate::disk_watch::DiskWatch;
use crate::epoch::Epoch;
use crate::error::{ClusterError, RejectReason};
use crate::inspector::Inspector;
use crate::params::Checked;
use crate::phase::Phase;
use crate::procedure::Procedures;
use crate::replica::{HeldBackup, Input, Replica, ReplicaSettings, Stored};
use crate::storage::{Past, Storage};
use crate::transport::Doorman;

/// How often a canceller is checked, ms.
const CANCELLED_MS: Ticks = 20;

/// How long a node that is ready waits at most for links to all nodes with a rank. Nodes with
/// higher ids dial this one, and may be about to. If the next node ended before they have, as in a
/// rolling restart, commits would be refused for a moment although a quorum lives. A pair waits as
/// long for its arbiter.
const LINKED_MS: Ticks = 1_000;

/// How long a node without state goes on dialling after a member said that it is not in the list.
/// `add_node` returns once a quorum has the change, so another member may still lack it.
const UNKNOWN_MS: Ticks = 3_000;

/// Random bits drawn once when a node starts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Birth {
    /// The node's incarnation.
    pub(crate) incarnation: u128,
    /// A number for this process, random if other processes ran as this incarnation before.
    pub(crate) run: u32,
    /// The node has met a running cluster, so it must not take part in a new one.
    pub(crate) only_joins: bool,
    /// Identifies this process.
    pub(crate) nonce: u128,
    /// If this node forms the cluster, the cluster's id is made of it.
    pub(crate) cluster_id_seed: u128,
    /// Feeds jitter and connection epochs.
    pub(crate) random: u64,
}

impl Birth {
    /// Draws the bits from the operating system.
    pub(crate) fn draw() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 56];
        getrandom::fill(&mut bytes)?;
        let long =
            |at: usize| u128::from_le_bytes(bytes[at..at + 16].try_into().expect("sixteen bytes"));
        let short = u64::from_le_bytes(bytes[48..].try_into().expect("eight bytes"));
        Ok(Self {
            incarnation: long(0).max(1),
            run: 0,
            only_joins: false,
            nonce: long(16),
            cluster_id_seed: long(32).max(1),
            random: short,
        })
    }
}

/// A node's disk, and the state that was stored on it.
pub(crate) struct Kept {
    pub(crate) storage: Storage,
    pub(crate) inspector: Arc<Inspector>,
    pub(crate) stored: Option<Stored>,
    pub(crate) watch: DiskWatch,
}

impl Kept {
    /// Starts the log writer of the disk, and returns it with the stored state.
    fn start(self, shared: &Arc<Shared>) -> std::io::Result<(Option<LogWriter>, Option<Stored>)> {
        shared.checkpoints.get_or_init(|| self.storage.checkpoint_signs());
        let log_writer =
            LogWriter::start(self.storage, self.inspector, self.watch, Arc::clone(shared))?;
        Ok((Some(log_writer), self.stored))
    }
}

/// The replica: it goes on with the state on the disk, or begins anew.
fn begin(
    settings: ReplicaSettings,
    applier: Applier,
    dictionary: Arc<Dictionary>,
    birth: Birth,
    (past, stored): (Option<Past>, Option<Stored>),
) -> Replica {
    let seed = birth.cluster_id_seed;
    if let Some(stored) = stored {
        return Replica::restored(settings, applier, dictionary, seed, 0, stored);
    }
    let settings = ReplicaSettings { may_form: settings.may_form && !birth.only_joins, ..settings };
    let replica = Replica::new(settings, applier, dictionary, seed, 0);
    match past {
        Some(Past::Promised { run, .. }) => replica.with_promise(run),
        _ => replica,
    }
}

impl Runtime {
    /// Puts the parts together. No time passes for the node until the loop runs.
    pub(crate) fn new(
        checked: &Checked,
        doorman: Doorman,
        shared: Arc<Shared>,
        applier: Applier,
        dictionary: Arc<Dictionary>,
        birth: Birth,
        disk: Option<Kept>,
    ) -> std::io::Result<Self> {
        let (params, own) = (checked.params(), NodeId(checked.params().node_id));
        let identity = Identity { node: own, incarnation: Incarnation(birth.incarnation) };
        let past = disk.as_ref().map(|disk| disk.storage.past());
        let settings = replica_settings(checked, identity, birth.run, past);
        let procedures = Arc::<Procedures>::default();
        let runner = Runner::new(Arc::clone(&procedures), applier.clone(), Arc::clone(&shared));
        let (log_writer, stored) = disk.map_or(Ok((None, None)), |disk| disk.start(&shared))?;
        let folder_of = stored.as_ref().and_then(|stored| folder_of(stored, identity));
        let mut replica = begin(settings, applier.clone(), dictionary, birth, (past, stored));
        replica.take_jobs(STEP_US);
        replica.set_arbiter(params.arbiter.is_some());
        let mut transport = doorman.finish(identity);
        transport.say_segment(applier.segment_size_bytes());
        Ok(Self {
            delivery: start_delivery(checked, &shared)?,
            shared,
            transport: Some(transport),
            replica: replica.with_procedures(procedures),
            revocations: Revocations::of(applier.database()),
            applier,
            nodes: checked.by_id(),
            former: Vec::new(),
            stamp: (0, Epoch::default()),
            own,
            opened_at: checked.own().addr,
            listed_at: None,
            arrived: None,
            folder_of,
            removal: super::removal::Removal::default(),
            has_quorum_callback: params.quorum_callback.is_some(),
            waiting: Waiting::default(),
            runner,
            services: Arc::default(),
            locks: super::LeaderLocks::default(),
            timing: Timing::default(),
            job_thread: JobThread::default(),
            preparer: Preparer::default(),
            log_writer,
            run: birth.run,
            newest_reader: 0,
            waited_ms: 0,
            status_log: StatusLog::default(),
            checkups: Checkups::new(params),
            memories: super::memory::Memories::default(),
            queue_due_at: 0,
            ends: Vec::new(),
            connected: BTreeSet::new(),
            question: Question::new(params.quorum_callback_limit_ms),
            asker: Asker::new(checked),
            start_ns: lease_clock_ns(),
            random: birth.random | 1,
            admin_requests: AdminRequests::new(params.stop_limit_ms),
            guests: Guests::new(params),
            network: params.nw_type,
            allows_remote: params.insecure || params.tls.is_some(),
            insecure: checked.danger().is_some(),
            finished: None,
            rejected: None,
            commands: VecDeque::new(),
            outputs: Vec::new(),
            answers: Vec::new(),
            last_tick: None,
            sleeps_until: 0,
            arrivals: ArrivalBatcher::default(),
            linger: Linger::default(),
            lone: Lone::default(),
        })
    }

    /// See [`Replica::hold_backup`].
    pub(crate) fn hold_backup(&mut self, dictionary: Arc<Dictionary>, awaits_voters: bool) {
        self.replica.hold_backup(dictionary);
        self.replica.found_with_voters(awaits_voters);
    }

    /// See [`Replica::backup`].
    pub(crate) fn backup(&self) -> Option<HeldBackup> {
        self.replica.backup()
    }

    /// Runs until the node is ready (`Ok(true)`), or until it is cancelled or the time is over and
    /// no more state arrives (`Ok(false)`). Fails if another node refuses this node for good while
    /// the cluster forms.
    pub(crate) fn run_until_ready(
        &mut self,
        limit_ms: Ticks,
        canceller: Option<&Canceller>,
    ) -> Result<bool, ClusterError> {
        let now = self.now();
        let mut deadline = Deadline::new(now, limit_ms);
        let mut patience = Patience::new(now);
        let mut linked_by = None;
        let mut unknown_until = None;
        let mut forms_at = self.delay_forming(limit_ms).map(|delay| now + delay);
        self.recall_removal(now);
        // A cluster of one forms without anything happening.
        self.replica.step(now, Input::Flush, &mut self.outputs);
        // Handshakes carry the cluster's id and epoch, which the transport learns from outputs: so
        // these are carried out before the first handshake.
        let answers = self.carry_out();
        self.answer(answers);
        self.transport().admit_parked();
        while !canceller.is_some_and(Canceller::is_cancelled) {
            let at = deadline.at();
            let look = canceller.map_or(at, |_| at.min(self.now() + CANCELLED_MS));
            let due = [linked_by, unknown_until, forms_at].into_iter().flatten();
            self.iterate(due.fold(look.min(patience.speaks_at), Ticks::min))?;
            if let Some(result) = self.finished.take() {
                let error = result.err().unwrap_or(ClusterError::Ended);
                self.end(Err(error.clone())); // the disk records the reason
                return Err(error);
            }
            if !self.connected.is_empty() {
                forms_at = None; // a cluster has called, so this node only joins
            } else if forms_at.take_if(|at| self.now() >= *at).is_some() {
                self.replica.delay_forming(false);
                self.work();
            }
            self.heed_refusal(&mut unknown_until)?;
            let status = self.replica.status();
            if status.ready {
                let now = self.now();
                let pause = self.transport().longest_pause().min(LINKED_MS);
                let by = *linked_by.get_or_insert((now + pause).min(deadline.at()));
                let is_linked = status.members.iter().all(|one| one.connected || one.rank == 0);
                if now >= by || is_linked && !self.replica.is_registering() {
                    return Ok(true);
                }
                continue;
            }
            linked_by = None;
            deadline.note(self.now(), self.replica.headway());
            if self.now() >= deadline.at() {
                self.waited_ms = deadline.at() - now;
                break;
            }
            self.warn_while_waiting(&mut patience);
        }
        Ok(false)
    }

    /// A single node with an empty folder may have had a cluster that grew around it. Its list
    /// does not name the others, but they keep dialling it. Returns how long it waits for that.
    fn delay_forming(&mut self, limit_ms: Ticks) -> Option<Ticks> {
        let waits = self.log_writer.is_some()
            && self.nodes.len() == 1
            && self.replica.phase() == Phase::Forming;
        self.replica.delay_forming(waits);
        waits.then(|| (3 * self.transport().longest_pause()).min(limit_ms / 2))
    }

    /// Fails if a refusal ends the start. `unknown_until` is the end of [`UNKNOWN_MS`].
    fn heed_refusal(&mut self, unknown_until: &mut Option<Ticks>) -> Result<(), ClusterError> {
        let (Phase::Forming, Some((node, reason))) = (self.replica.phase(), self.rejected) else {
            *unknown_until = None;
            return Ok(());
        };
        if matches!(reason, RejectReason::UnknownNode { .. }) {
            let now = self.now();
            if self.transport().refusal(node).is_none() {
                (self.rejected, *unknown_until) = (None, None); // the member has caught up
                return Ok(());
            }
            if now < *unknown_until.get_or_insert(now + UNKNOWN_MS) {
                return Ok(());
            }
        }
        Err(ClusterError::Rejected { node, reason })
    }
}
