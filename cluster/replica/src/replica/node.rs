//! The state that all stages of a replica share: the node's identity, links, engine and outbox.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_consensus::{Identity, NodeId, Ticks};
use quorate_engine::{Acknowledged, Applier, CommitError, Index, Outcome, TransactionId};
use quorate_schema::Dictionary;

use super::api::{Output, ReplicaSettings};
use super::demotion::Demotion;
use super::engine::Engine;
use super::founder::HeldBackup;
use super::holders::Holder;
use super::lineage::Lineage;
use super::member_list::MemberList;
use super::message::{Fitness, PeerMessage, SlownessReport, Standing};
use super::operator_request::{OperatorRequest, error_of_commit};
use super::peers::Peers;
use super::pending::{Pending, RequestKind};
use super::preparation::Preparations;
use super::register::Register;
use super::rollback::{Provenance, Rollback};
use super::sample::sample;
use super::slowness::Slowness;
#[cfg(doc)]
use super::stored::Persist;
use crate::admin::{AdminAnswer, AdminError};
use crate::counters::Counters;
use crate::epoch::Epoch;
use crate::error::OutcomeError;
use crate::event::ClusterEvent;
use crate::event::NodeInfo;
use crate::fresh::FreshError;
use crate::health::{LeaseStatus, least_remedy};
use crate::procedure::{CallAnswer, CallError, CallResult, Procedures};

/// Always keep this much log, however small the state is, so that a brief network outage needs no
/// state transfer.
const LOG_KEEP_LEAST_BYTES: usize = 4 << 20;

/// One byte of log is kept for this many bytes of state: an image transfers records several times
/// faster than the log does, and the log takes memory.
const STATE_BYTES_PER_LOG_BYTE: usize = 4;

/// How long a node keeps its read lease after its last current reader, ms.
const LEASE_IDLE_MS: Ticks = 3_000;

/// See [`Replica::step_sending_early`](super::Replica::step_sending_early).
pub(super) type SendEarly<'a> = &'a mut dyn FnMut(Identity, &PeerMessage) -> bool;

/// A peer whose link is up.
#[derive(Debug)]
pub(crate) struct Link {
    /// The peer's identity.
    pub(super) identity: Identity,
    /// The standing that the peer reported last.
    pub(super) standing: Option<Standing>,
    /// The peer's account of the state that it started with, if its release sends one.
    pub(super) provenance: Option<Provenance>,
    /// The peer has said that it has no disk.
    pub(super) is_diskless: bool,
    /// More of a long message from the peer has come since this node last told it so.
    pub(super) is_arriving: bool,
    /// Why the peer's disk currently refuses writes.
    pub(super) disk_trouble: Option<String>,
    pub(super) ranks: super::member::ranks::Exchanged,
    pub(super) pair: super::pair::Exchanged,
    pub(super) clock: super::clocks::Exchange,
    /// The fitness that this node reported to the peer last, and when.
    pub(super) told_fitness: Option<(Fitness, Ticks)>,
    /// How slow the peer last said that it is, and when.
    pub(super) slowness: Option<(SlownessReport, Ticks)>,
    /// When the link came up, or a leader without an application last saw the peer behind or
    /// unranked.
    pub(super) in_step_since: Ticks,
}

/// Whether the node was asked to end, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The node was not asked to end.
    No,
    /// An orderly stop with all other nodes; gives up at the deadline if there is no quorum.
    Stop { deadline: Ticks },
    /// The node leaves, while the others go on.
    Detach { deadline: Ticks },
}

/// The state that all stages share.
pub(crate) struct Node {
    pub(super) settings: ReplicaSettings,
    pub(super) applier: Engine,
    /// The application's own dictionary.
    pub(super) brought: Arc<Dictionary>,
    /// The application can work with the cluster's dictionary.
    pub(super) schema_settled: bool,
    /// The schema of the applied state, and its history.
    pub(super) lineage: Lineage,
    pub(super) preparations: Preparations,
    /// At most one link per node.
    pub(super) links: BTreeMap<NodeId, Link>,
    pub(super) peers: Peers,
    /// The digest of the schema that the connected nodes were last compared with.
    pub(super) compared_schema: Option<u128>,
    /// Until when the node keeps a read lease, unless more current readers come.
    pub(super) lease_wanted_until: Ticks,
    /// The counts of [`Replica::lease_status`](super::Replica::lease_status).
    pub(super) lease_status: LeaseStatus,
    /// The fitness that each node reported over its last link.
    pub(super) fitness: BTreeMap<NodeId, Fitness>,
    pub(super) backup: Option<HeldBackup>,
    /// The nodes that have to get their ranks before this founder is ready.
    pub(super) awaited_voters: Vec<NodeId>,
    /// None of them has had a rank so far, so a commit would be on this node alone.
    pub(super) founds_alone: bool,
    /// When it began to wait for them.
    pub(super) founded_at: Ticks,
    /// It begins no cluster for now; see [`Replica::delay_forming`](super::Replica::delay_forming).
    pub(super) delays_forming: bool,
    pub(super) rollback: Rollback,
    pub(super) register: Register,
    /// See [`Replica::await_verdict`](super::Replica::await_verdict).
    pub(super) awaits_verdict: bool,
    /// See [`Replica::set_revoked`](super::Replica::set_revoked).
    pub(super) is_revoked: bool,
    pub(super) demotion: Demotion,
    pub(super) slowness: Slowness,
    pub(super) pending: Pending,
    /// The newest time given to procedures in the applied log, ms.
    pub(super) logged_time_ms: u64,
    /// A question or an answer about clocks has come since they were last compared.
    pub(super) has_clock_news: bool,
    /// When the clocks of a quorum last agreed, and the time then.
    pub(super) agreed_time: Option<(Ticks, i64)>,
    /// Since when this node's clock is ahead of a quorum's, and how far, ns.
    pub(super) own_lead: Option<(Ticks, i64)>,
    /// Used only to find the queue of a call: a replica runs no procedure.
    pub(super) procedures: Arc<Procedures>,
    /// The number of the newest batch of calls.
    pub(super) newest_batch: u64,
    /// The cluster's epoch, as far as this node belongs to it.
    pub(super) epoch: Epoch,
    /// The member list as of the newest applied entry; before the first, this node's own node list.
    pub(super) member_list: MemberList,
    pub(super) ending: Ending,
    pub(super) counters: Counters,
    pub(super) now: Ticks,
    pub(super) vetoed: bool,
    /// See [`Replica::want_clocks`](super::Replica::want_clocks).
    pub(super) wants_clocks: bool,
    /// See [`Replica::keep_window_open`](super::Replica::keep_window_open).
    pub(super) keeps_window_open: bool,
    /// The sequence of the newest [`Persist`] that was output; `persisted` is the newest stored.
    pub(super) persisting: u64,
    /// How many reads of its stored log this process has asked for; numbers them.
    pub(super) log_reads: u64,
    pub(super) persisted: u64,
    /// Why the disk currently refuses writes.
    pub(super) disk_trouble: Option<String>,
    /// This node or a peer has reported on its disk. Until then no link need be searched for that.
    pub(super) has_disk_reports: bool,
    /// When the peers are told of this disk again; never while the disk has always worked.
    pub(super) disk_due_at: Ticks,
    /// The node list that was last given to the runtime.
    pub(super) told_nodes: Vec<Option<NodeInfo>>,
    outbox: Vec<Output>,
}

impl Node {
    pub(super) fn new(
        settings: ReplicaSettings,
        applier: Applier,
        dictionary: Arc<Dictionary>,
        now: Ticks,
    ) -> Self {
        let addresses = settings.addresses.iter().cloned().map(Some).chain(std::iter::repeat(None));
        let listed = settings.ranks.iter().zip(addresses);
        let member_list =
            MemberList::new(listed.map(|(rank, addr)| (addr.unwrap_or_default(), *rank)));
        let member_list =
            member_list.without(|id| settings.addresses.get(id).is_some_and(String::is_empty));
        let rollback = Rollback::new(&settings);
        let brought = match settings.has_program || dictionary.is_file() {
            true => Arc::clone(&dictionary),
            false => Arc::new(Dictionary::clone(&dictionary).into_file(Default::default())),
        };
        Self {
            member_list,
            epoch: Epoch::default(),
            settings,
            applier: Engine::new(applier),
            lineage: Lineage::new(Arc::clone(&dictionary)),
            brought,
            schema_settled: false,
            preparations: Preparations::default(),
            links: BTreeMap::new(),
            peers: Peers::default(),
            compared_schema: None,
            lease_wanted_until: 0,
            lease_status: LeaseStatus::default(),
            fitness: BTreeMap::new(),
            backup: None,
            awaited_voters: Vec::new(),
            founds_alone: false,
            founded_at: 0,
            delays_forming: false,
            rollback,
            register: Register::default(),
            awaits_verdict: false,
            is_revoked: false,
            demotion: Demotion::default(),
            slowness: Slowness::default(),
            pending: Pending::default(),
            logged_time_ms: 0,
            procedures: Arc::default(),
            newest_batch: 0,
            ending: Ending::No,
            counters: Counters::default(),
            now,
            vetoed: false,
            has_clock_news: false,
            agreed_time: None,
            own_lead: None,
            wants_clocks: false,
            keeps_window_open: false,
            persisting: 0,
            log_reads: 0,
            persisted: 0,
            disk_trouble: None,
            has_disk_reports: false,
            disk_due_at: super::api::NEVER,
            told_nodes: Vec::new(),
            outbox: Vec::new(),
        }
    }

    pub(super) fn identity(&self) -> Identity {
        self.settings.identity
    }

    /// This process as the holder of a read lease.
    pub(super) fn holder(&self) -> Holder {
        Holder { identity: self.identity(), run: self.settings.run }
    }

    pub(super) fn want_lease(&mut self, now: Ticks) {
        if self.settings.takes_leases {
            self.lease_wanted_until = now + LEASE_IDLE_MS;
        }
    }

    /// A node without an application has no say in the name of the database, which is part of every
    /// dictionary: it takes the name that the cluster's dictionary has.
    pub(super) fn take_name_of(&mut self, cluster: &Dictionary) {
        if self.settings.has_program || self.brought.name() == cluster.name() {
            return;
        }
        self.brought = Arc::new(Dictionary::clone(&self.brought).with_name(cluster.name()));
    }

    /// How many bytes of applied entries are kept for followers that fall behind. A follower that
    /// lacks more catches up faster from an image.
    pub(super) fn log_keep_bytes(&self) -> usize {
        let state_bytes = usize::try_from(self.applier.used_bytes()).unwrap_or(usize::MAX);
        let worth_keeping = (state_bytes / STATE_BYTES_PER_LOG_BYTE).max(LOG_KEEP_LEAST_BYTES);
        self.settings.log_keep_bytes.min(worth_keeping)
    }

    /// True if the link to exactly this incarnation is up.
    pub(super) fn is_linked(&self, peer: Identity) -> bool {
        self.links.get(&peer.node).is_some_and(|link| link.identity == peer)
    }

    pub(super) fn standing(&self, peer: Identity) -> Option<&Standing> {
        let link = self.links.get(&peer.node).filter(|link| link.identity == peer)?;
        link.standing.as_ref()
    }

    /// The nodes with a disk that currently refuses writes, and why: this node and its linked
    /// peers.
    pub(super) fn disk_troubles(&self) -> impl Iterator<Item = (NodeId, &String)> {
        self.disk_reports().filter(|(_, why)| least_remedy(why).is_none())
    }

    /// Likewise those with a full disk that still stores from its reserve.
    pub(super) fn disk_reserves(&self) -> impl Iterator<Item = (NodeId, &String)> {
        self.disk_reports().filter(|(_, why)| least_remedy(why).is_some())
    }

    fn disk_reports(&self) -> impl Iterator<Item = (NodeId, &String)> {
        let own = (self.identity().node, &self.disk_trouble);
        let linked = self.links.iter().map(|(node, link)| (*node, &link.disk_trouble));
        std::iter::once(own).chain(linked).filter_map(|(node, why)| Some((node, why.as_ref()?)))
    }

    /// Sends if the link is up; else the message is lost, as it could be on any network.
    pub(super) fn send(&mut self, to: Identity, message: PeerMessage) {
        assert_ne!(to, self.identity(), "a node does not send to itself: {message:?}");
        if self.is_linked(to) {
            self.outbox.push(Output::send(to, message));
        }
    }

    pub(super) fn broadcast(&mut self, message: &PeerMessage) {
        let peers: Vec<Identity> = self.links.values().map(|link| link.identity).collect();
        for peer in peers {
            self.send(peer, message.clone());
        }
    }

    /// The nodes of the member list, with the addresses at which this node should dial them. An
    /// address set by an operator takes precedence over this node's own list, and that over the
    /// list of the node that formed the cluster.
    pub(super) fn listed(&self) -> Vec<Option<NodeInfo>> {
        let own_list = |id: NodeId| {
            let addr = self.settings.addresses.get(id.0 as usize)?;
            (!addr.is_empty()).then(|| addr.clone())
        };
        let info = |id: NodeId| {
            let node = self.member_list.get(id)?;
            let own = own_list(id).filter(|_| !node.revised);
            let addr = own.unwrap_or_else(|| node.addr.clone());
            Some(NodeInfo { node_id: id, addr, qrank: node.rank })
        };
        (0..self.member_list.next_id().0).map(|id| info(NodeId(id))).collect()
    }

    pub(super) fn event(&mut self, event: ClusterEvent) {
        self.outbox.push(Output::Event(event));
    }

    pub(super) fn output(&mut self, output: Output) {
        self.outbox.push(output);
    }

    /// Answers a request of this node: a transaction, a call, an operator's request or an outcome
    /// query.
    pub(super) fn complete(
        &mut self,
        sequence: u64,
        kind: RequestKind,
        result: Result<Index, CommitError>,
    ) {
        let answer = self.answer_to(sequence, kind, result);
        self.outbox.extend(answer);
    }

    /// The output that answers a request, for a caller that gives it later. An operator's request
    /// is dealt with here, and has none.
    #[inline]
    pub(super) fn answer_to(
        &mut self,
        sequence: u64,
        kind: RequestKind,
        result: Result<Index, CommitError>,
    ) -> Option<Output> {
        debug_assert!(
            !self.pending.contains(sequence) || result.is_err(),
            "acknowledged request {sequence} is still pending"
        );
        let id = self.transaction_id(sequence);
        Some(match kind {
            RequestKind::Transaction => {
                Output::Complete { id, result: result.map(Acknowledged::from) }
            }
            RequestKind::Call(answer) => Output::Called { id, result: called(answer, result) },
            RequestKind::Outcome(wanted) => {
                let result = result.map(|_| self.settled_outcome(wanted));
                Output::Outcome { id, result: result.map_err(OutcomeError::from) }
            }
            RequestKind::Operator(request) => {
                self.complete_operator(&request, sequence, result);
                return None;
            }
        })
    }

    /// Answers a transaction of this node.
    pub(super) fn complete_with(
        &mut self,
        sequence: u64,
        result: Result<Acknowledged, CommitError>,
    ) {
        debug_assert!(
            !self.pending.contains(sequence) || result.is_err(),
            "acknowledged request {sequence} is still pending"
        );
        let id = self.transaction_id(sequence);
        self.outbox.push(Output::Complete { id, result });
    }

    /// Answers an operator if the request failed. A logged change is answered when it takes effect.
    fn complete_operator(
        &mut self,
        request: &OperatorRequest,
        sequence: u64,
        result: Result<Index, CommitError>,
    ) {
        let in_doubt = matches!(result, Err(CommitError::InDoubt(_)));
        if let Err(error) = result {
            let limit_ms = self.settings.commit_limit_ms;
            self.admin_refused(request.token, error_of_commit(error, limit_ms));
        }
        if !in_doubt {
            self.settled(sequence, None);
        }
    }

    /// Answers an operator.
    pub(super) fn admin_answer(&mut self, token: u64, answer: AdminAnswer) {
        self.outbox.push(Output::AdminAnswer { token, answer });
    }

    /// Refuses an operator's request.
    pub(super) fn admin_refused(&mut self, token: u64, error: AdminError) {
        self.admin_answer(token, AdminAnswer::Refused(error));
    }

    /// Reports that a local transaction is committed and visible, and still waits for other nodes.
    pub(super) fn through(&mut self, sequence: u64) {
        debug_assert!(!self.pending.contains(sequence), "committed request {sequence} is pending");
        let id = self.transaction_id(sequence);
        self.outbox.push(Output::Through { id });
    }

    /// Reports that a local transaction has lost, and waits for its turn.
    pub(super) fn queued(&mut self, sequence: u64) {
        let id = self.transaction_id(sequence);
        self.outbox.push(Output::Queued { id });
    }

    /// The outcome of a settled transaction, according to the applied state.
    fn settled_outcome(&self, id: TransactionId) -> Outcome {
        match self.applier.outcome(id) {
            // An outcome is lost this soon only if its origin was evicted in favour of newer ones.
            Outcome::Unknown => Outcome::NotCommitted,
            outcome => outcome,
        }
    }

    /// Answers a local reader.
    pub(super) fn fresh(&mut self, token: u64, result: Result<Index, FreshError>) {
        self.outbox.push(Output::Fresh { token, result });
    }

    /// Reports that a local request has its final outcome, so that its id may be forgotten.
    pub(super) fn settled(&mut self, sequence: u64, committed: Option<Index>) {
        let id = self.transaction_id(sequence);
        self.outbox.push(Output::Settled { id, committed });
    }

    pub(super) fn transaction_id(&self, sequence: u64) -> TransactionId {
        TransactionId { origin: self.origin(), sequence }
    }

    /// The origin of this node's transactions.
    pub(super) fn origin(&self) -> u128 {
        self.settings.origin()
    }

    /// The outputs of the current step.
    pub(super) fn outbox(&self) -> &[Output] {
        &self.outbox
    }

    /// Offers the step's acknowledgement to the driver, unless it would overtake another output.
    pub(super) fn offer_acknowledgement(&mut self, send: SendEarly<'_>) {
        if let [Output::Send { to, message }] = &self.outbox[..]
            && message.is_acknowledgement()
            && send(*to, message)
        {
            self.outbox.clear();
        }
    }

    pub(super) fn drain(&mut self, out: &mut Vec<Output>) {
        if out.is_empty() {
            std::mem::swap(out, &mut self.outbox);
        } else if !self.outbox.is_empty() {
            out.append(&mut self.outbox);
        }
    }

    pub(super) fn assert_invariants(&self) {
        self.pending.assert_invariants();
        self.rollback.assert_invariants(self);
        debug_assert!(
            self.has_disk_reports || self.disk_reports().next().is_none(),
            "a disk's report was not noted"
        );
        let (persisted, persisting) = (self.persisted, self.persisting);
        debug_assert!(persisted <= persisting, "write {persisted} is stored, of {persisting}");
        if !self.settings.is_durable {
            debug_assert_eq!(persisted, persisting, "a node without a disk waits for a write");
        }
        for (&id, link) in sample(&self.links) {
            debug_assert_eq!(id, link.identity.node, "a link is filed under another node");
            debug_assert_ne!(id, self.identity().node, "a node is linked to itself");
            debug_assert!(
                !self.rollback.is_quarantined(id),
                "node {id} is both linked and set aside"
            );
            debug_assert!(!self.rollback.is_suspect(), "a suspect is linked to {id}");
        }
    }
}

/// The answer for the caller of a procedure.
fn called(
    answer: Option<CallAnswer>,
    result: Result<Index, CommitError>,
) -> Result<CallResult, CallError> {
    match (answer, result) {
        (Some(CallAnswer::Failed(error)), _) => Err(error.for_caller()),
        (Some(CallAnswer::Done(bytes)), Ok(index)) => Ok(CallResult { bytes, index }),
        (None, Ok(index)) => Err(CallError::ResultLost { index }),
        (_, Err(error)) => Err(error.into()),
    }
}
