//! One node's part of the cluster as a pure state machine: no socket, clock, file or thread.
//!
//! The runtime feeds the replica events (a message arrived, a link broke, time passed, a local
//! transaction wants to commit) and carries out its outputs. The simulator does the same with its
//! own network, clock and crashes, so it tests the code that runs in production.
//!
//! ```text
//!         all configured nodes promise, or a member's beginning names this identity
//!   Blank -------------------------------------------------------------------------> Member
//!    ^  |                                                                               ^
//!    |  | a cluster without this identity                              image installed  |
//!    |  +------------------------------------> Joining ---------------------------------+
//!    |                                            |
//!    +--------------------------------------------+
//!            none of its members is left
//! ```
//!
//! A blank or joining node has no consensus core: it cannot vote or acknowledge anything.

mod api;
mod blank;
mod calls;
mod clients;
mod clocks;
mod demotion;
mod engine;
mod epochs;
mod evidence;
mod fitness;
mod founder;
mod holders;
mod job;
mod joining;
mod leases;
mod lineage;
mod member;
mod member_list;
mod membership;
mod message;
mod node;
mod offline;
mod operator_request;
mod pair;
mod peers;
mod pending;
mod preparation;
mod quarantine;
mod register;
pub mod reserve;
mod rollback;
mod sample;
mod schema_change;
mod schema_features;
mod slowness;
mod stalls;
mod status;
mod stored;
mod verdict;
mod view;
mod window;

use std::sync::Arc;

use quorate_consensus::{
    EntryIndex, Identity, Incarnation, Message, MessageBody, NodeId, Term, Ticks,
};
use quorate_engine::{Applier, CommitError, Index};
use quorate_planted::plant;
use quorate_schema::Dictionary;

use crate::admin::AdminError;
use crate::epoch::Epoch;
use crate::error::ClusterError;
use crate::fresh::FreshError;
use crate::position::Survey;
use crate::procedure::{BatchContext, Procedures};
use crate::text::printable;
use blank::{Blank, Next};
use joining::Joining;
use member::{Beginning, Member};
use node::{Ending, Link, Node, SendEarly};
use rollback::Rollback;
use sample::sample;

pub use crate::counters::Counters;
pub use crate::event::ClusterEvent;
pub use crate::limits::NODE_IDS_MAX;
pub use crate::phase::Phase;
#[cfg(feature = "planted-bugs")]
pub use crate::planted::ReplicaBug;
pub use api::{
    ArbiterAnswer, ArbiterRequest, Headway, Input, MemberStatus, Output, Probe, ReplicaSettings,
    Status, Submitted, origin_of,
};
pub use clocks::{CLOCK_FRESH_MS, ClusterTime};
pub use founder::HeldBackup;
pub use holders::{Holder, Holders, LEASE_MS, LEASE_WAIT_MS};
pub use job::{Job, Worked};
pub use lineage::{Lineage, Verdict as SchemaVerdict};
pub use member::DIGEST_INTERVAL;
pub use member_list::{MemberList, MemberListChange, MemberListError, MemberListNode};
pub use message::{
    Channel, Claim, DeclineReason, Fitness, Genesis, ImageHead, ImageId, ImagePiece, LeaseMessage,
    PairReport, PeerMessage, RefusalReason, Request, SlownessReport, Standing,
};
pub use offline::Logged;
pub use preparation::{Preparation, Prepared};
pub use register::{NoRecord, Record};
pub use rollback::{DiskReport, Memory, Provenance, Seen, Trust};
pub use schema_change::{ChangeRequest, Progress, expect_applications_kept};
pub use schema_features::has_default_now;
pub use stored::{Checkpoint, LogHold, LogRead, Persist, Stored, StoredLog};

/// How often a node whose disk has once refused writes repeats whether it does now, ms.
const DISK_REPEAT_MS: Ticks = 1_000;

/// One node of a cluster. See the module.
///
/// Invariants: only messages about disks go to a peer that is not linked; a blank or joining node
/// sends no consensus message; after `Finished` only refusals of new requests come out.
pub struct Replica {
    node: Node,
    stage: Stage,
    /// Random bits from which this node derives a cluster id, if it forms a cluster.
    cluster_id_seed: u128,
    /// How often the node gave up its identity and joined as a new incarnation.
    rebirths: u32,
    /// The error with which the node ended, if the cluster contradicted its commits.
    contradiction: Option<ClusterError>,
    /// The other nodes' answers before the newest `recover`.
    survey: Survey,
}

enum Stage {
    Blank(Box<Blank>),
    Joining(Box<Joining>),
    Member(Box<Member>),
    Ended,
}

impl Stage {
    fn member(&self) -> Option<&Member> {
        let Self::Member(member) = self else { return None };
        Some(member)
    }
}

/// A message about a disk or an arbiter, made printable and shortened.
fn as_text(trouble: &str) -> String {
    const CHARS_MAX: usize = 200;
    printable(trouble).chars().take(CHARS_MAX).collect()
}

impl Replica {
    /// A node that has just started without state. `dictionary` is the application's dictionary,
    /// which `applier` also has. The cluster's dictionary replaces it: see [`Lineage`].
    pub fn new(
        settings: ReplicaSettings,
        applier: Applier,
        dictionary: Arc<Dictionary>,
        cluster_id_seed: u128,
        now: Ticks,
    ) -> Self {
        let position = settings.identity.node.0 as usize;
        assert!(position < settings.ranks.len(), "node {position} is not in the list");
        Self {
            node: Node::new(settings, applier, dictionary, now),
            stage: Stage::Blank(Box::default()),
            cluster_id_seed,
            rebirths: 0,
            contradiction: None,
            survey: Survey::default(),
        }
    }

    /// Marks a node that has just started as holding a backup, from which its cluster is to begin.
    /// The backup is installed in its applier, and has this dictionary.
    pub fn hold_backup(&mut self, dictionary: Arc<Dictionary>) {
        assert!(matches!(self.stage, Stage::Blank(_)), "a node with state has no use for a backup");
        self.node.lineage = Lineage::new(dictionary);
        self.node.backup = Some(HeldBackup::new(self.applied(), self.node.applier.state_hash()));
    }

    /// While this is on, an application that begins a cluster with its backup does not go on alone.
    pub fn found_with_voters(&mut self, is_on: bool) {
        self.node.backup.iter_mut().for_each(|backup| backup.awaits_voters = is_on);
    }

    /// The backup that this node was started with, and what it has learned about it since.
    pub fn backup(&self) -> Option<HeldBackup> {
        self.node.backup
    }

    /// This node or a worker has had a current reader, so the node keeps a read lease for a while.
    /// It acts on that with the next [`Input::Flush`].
    pub fn want_lease(&mut self, now: Ticks) {
        self.node.want_lease(now);
    }

    /// Releases the read lease of a node that is about to end without notice.
    pub fn release_lease(&mut self) {
        self.node.lease_wanted_until = 0;
        if let Stage::Member(member) = &mut self.stage {
            member.release_lease(&mut self.node);
        }
    }

    /// The log index up to which commits may be reported without an [`Input::Acknowledge`].
    pub fn acknowledged(&self) -> Index {
        let Stage::Member(member) = &self.stage else { return Index(0) };
        member.acknowledged(&self.node)
    }

    /// Marks a node that has just started as one that promised to form a cluster before its
    /// restart, under the same identity. `run` processes had that identity before this one.
    #[must_use]
    pub fn with_promise(mut self, run: u32) -> Self {
        assert!(matches!(self.stage, Stage::Blank(_)), "a node with state has kept its promise");
        let (end, memory) = (EntryIndex(0), Memory::default());
        self.node.rollback = Rollback::restored(&self.node.settings, run, end, memory);
        self.come_back();
        self
    }

    /// Sets the procedures, so that the node can sort calls into their queues while it leads.
    #[must_use]
    pub fn with_procedures(mut self, procedures: Arc<Procedures>) -> Self {
        self.node.procedures = procedures;
        self
    }

    /// From now on work of more than about this many microseconds becomes an [`Output::Work`].
    pub fn take_jobs(&mut self, step_us: u64) {
        self.node.applier.limit(step_us);
    }

    /// True from an [`Output::Work`] until its [`Input::Worked`].
    pub fn is_working(&self) -> bool {
        self.node.applier.is_lent()
    }

    /// How long commits have waited for long work, here or at the leader, ms.
    pub fn excused_ms(&self) -> Ticks {
        self.node.pending.excused_ms
    }

    /// Leaves the engine alone until an [`Input::Worked`], as for a job with this estimate. False
    /// if the node is no member, which has no heartbeats to keep up.
    pub fn lend(&mut self, now: Ticks, effort_us: u64) -> bool {
        let Stage::Member(member) = &mut self.stage else { return false };
        member.run_calls(&mut self.node); // or a series of borrowers would leave them no moment
        self.node.applier.lend(now, Some(effort_us));
        true
    }

    /// While this is on, a node without state may join a cluster, but begins none.
    pub fn delay_forming(&mut self, is_on: bool) {
        self.node.delays_forming = is_on;
    }

    /// The context for the batch of an [`Output::Run`]; none if the node no longer waits for it.
    pub fn batch_context(&self, number: u64) -> Option<BatchContext> {
        let Stage::Member(member) = &self.stage else { return None };
        member.batch_context(&self.node, number)
    }

    /// A node that starts from its disk: the image is installed in `applier`, and `stored` holds
    /// the log after it. All entries known to be committed are applied when this returns.
    ///
    /// The node keeps its identity if its disk has everything that it ever promised. Otherwise it
    /// has a new identity: it holds old state, takes part as a newcomer, and never counts as its
    /// old incarnation.
    ///
    /// # Panics
    ///
    /// If `stored` did not come from a replica's outputs.
    pub fn restored(
        settings: ReplicaSettings,
        applier: Applier,
        dictionary: Arc<Dictionary>,
        cluster_id_seed: u128,
        now: Ticks,
        stored: Stored,
    ) -> Self {
        let mut replica = Self::new(settings, applier, dictionary, cluster_id_seed, now);
        let Stored { last, head, log, run, memory } = stored;
        let end = log.entries.last().map_or(last, |entry| entry.index);
        replica.node.rollback = Rollback::restored(&replica.node.settings, run, end, memory);
        let ImageHead {
            last_term,
            config,
            genesis,
            epoch,
            stopped,
            member_list,
            time_ms,
            lineage,
            holders,
        } = head;
        replica.node.lineage = lineage;
        replica.node.epoch = epoch;
        replica.node.logged_time_ms = time_ms;
        replica.node.output(Output::Stamp { cluster_id: genesis.cluster_id, epoch });
        let stored = Some(log);
        let is_origin = false;
        let beginning = Beginning {
            genesis,
            last,
            last_term,
            config,
            stopped,
            member_list,
            holders,
            is_origin,
            stored,
        };
        replica.stage = Stage::Member(Box::new(Member::new(&mut replica.node, beginning)));
        replica.resume_founding();
        replica.come_back();
        replica
    }

    /// Handles one input, and appends the resulting outputs to `out`, in order.
    pub fn step(&mut self, now: Ticks, input: Input, out: &mut Vec<Output>) {
        self.step_sending_early(now, input, out, &mut |_, _| false);
    }

    /// As [`Replica::step`], but a follower may offer its acknowledgement to `send` before it
    /// applies the entries, since the leader waits for it. It does so only if it has no requests of
    /// its own, and if that is the step's first output. The message stays an output unless `send`
    /// returns true.
    #[doc(hidden)]
    pub fn step_sending_early(
        &mut self,
        now: Ticks,
        input: Input,
        out: &mut Vec<Output>,
        send: SendEarly<'_>,
    ) {
        if matches!(self.stage, Stage::Ended) {
            self.refuse_after_end(input);
            return self.node.drain(out);
        }
        self.advance_clock(now);
        let was_member = matches!(self.stage, Stage::Member(_));
        let is_iteration_over = matches!(input, Input::Flush);
        let is_commit = matches!(
            input,
            Input::Submit(..) | Input::Receive { message: PeerMessage::Submit { .. }, .. }
        );
        let is_append_answer = matches!(
            &input,
            Input::Receive { message: message @ PeerMessage::Core(_), .. }
                if message.is_acknowledgement()
        );
        self.take(input, send);
        // Most steps are of this kind. They leave the rest of the work to the end of the iteration.
        let is_routine = is_commit
            || is_append_answer && self.stage.member().is_some_and(|it| it.leads_on(&self.node));
        if !is_routine {
            self.node.tell_fitness();
            self.attend_rollback();
            self.attend_recovery();
        }
        if let Stage::Blank(blank) = &mut self.stage {
            let next = blank.try_propose(&mut self.node, self.cluster_id_seed);
            self.follow(next);
        }
        if let Stage::Member(member) = &mut self.stage {
            if is_routine {
                member.settle_commit(&mut self.node);
            } else {
                member.settle(&mut self.node, is_iteration_over);
                self.node.note_voters(member.core().committed_config().1);
                self.node.warn_of_older_nodes();
            }
            if let Some(end) = member.take_end() {
                self.end(end);
            }
        }
        if is_iteration_over {
            self.node.applier.end_iteration();
        }
        self.assert_invariants(was_member);
        self.node.drain(out);
    }

    /// The node's phase.
    pub fn phase(&self) -> Phase {
        match self.stage {
            Stage::Ended => Phase::Ended,
            _ if self.node.ending != Ending::No => Phase::Stopping,
            Stage::Blank(_) => Phase::Forming,
            Stage::Joining(_) => Phase::Joining,
            Stage::Member(_) => Phase::Member,
        }
    }

    /// When the next [`Input::Tick`] is wanted, at the latest.
    pub fn next_wakeup(&self) -> Ticks {
        match &self.stage {
            Stage::Blank(blank) => blank.next_repeat(),
            Stage::Ended => api::NEVER,
            Stage::Joining(joining) => joining.next_request(),
            Stage::Member(member) => {
                let question = self.node.rollback.deadline().unwrap_or(api::NEVER);
                member.next_wakeup(&self.node).min(question).min(self.node.disk_due_at)
            }
        }
    }

    /// True if an [`Input::Tick`] at `now` would send another piece of an image, or finish one.
    /// Each such tick makes progress, so the driver may repeat them without a pause: as long as the
    /// receivers keep up, there is no reason to wait for the clock.
    pub fn has_piece_due(&self, now: Ticks) -> bool {
        match &self.stage {
            Stage::Member(member) => member.has_piece_due(&self.node, now),
            _ => false,
        }
    }

    /// The node's progress in receiving the cluster's state and converting it to the application's
    /// schema; `None` while the node waits for neither. The value changes as long as there is
    /// progress.
    pub fn headway(&self) -> Option<Headway> {
        let is_under_way = match &self.stage {
            Stage::Joining(joining) => joining.receiving.is_some(),
            Stage::Member(member) => {
                !member.view(&self.node).is_current() || !self.node.schema_settled
            }
            Stage::Blank(_) | Stage::Ended => false,
        };
        let has_arrived = matches!(&self.stage, Stage::Member(member) if member.has_arrived());
        let applied = if has_arrived { Index(0) } else { self.applied() };
        let Counters { pieces_received: pieces, images_begun: images, dictionaries, .. } =
            self.node.counters;
        let preparing_at = self.node.preparations.active_at;
        is_under_way.then_some(Headway { pieces, images, applied, dictionaries, preparing_at })
    }

    /// The write that tells an idle disk how far its log is committed, for a node that closes.
    pub fn commit_to_store(&self) -> Option<Persist> {
        self.stage.member()?.commit_to_store(&self.node)
    }

    /// How many windows this node failed to log although it remained leader. Other transactions may
    /// have lost to their contents. For checkers.
    pub fn abandoned_windows(&self) -> u64 {
        match &self.stage {
            Stage::Member(member) => member.abandoned_windows(),
            _ => 0,
        }
    }

    /// The newest transaction applied here.
    pub fn applied(&self) -> Index {
        self.node.applier.applied()
    }

    /// Counts since the replica was made.
    pub fn counters(&self) -> Counters {
        self.node.counters
    }

    fn take(&mut self, input: Input, send: SendEarly<'_>) {
        match input {
            Input::Tick { random } => self.tick(random),
            Input::PeerUp { peer, provenance, reads } => {
                self.node.peers.up(peer, reads);
                self.node.compared_schema = None;
                self.meet(peer, provenance);
            }
            Input::PeerDown { peer } => {
                self.node.peers.down(peer);
                self.node.rollback.connection_broke(peer);
                self.link_broke(peer);
            }
            Input::Receive { from, message } => self.receive(from, message, send),
            Input::Persisted { sequence } => self.persisted(sequence),
            Input::DiskTrouble(trouble) => self.disk_trouble(trouble),
            Input::LogRead { token, entries } => {
                if let Stage::Member(member) = &mut self.stage {
                    member.old_log_read(&mut self.node, token, entries);
                }
            }
            Input::Checkpoint => {
                if let Stage::Member(member) = &mut self.stage {
                    member.want_checkpoint();
                }
            }
            Input::Submit(submission, options) => self.submit(submission, options),
            Input::Worked(worked) => match &mut self.stage {
                Stage::Member(member) => member.worked(&mut self.node, worked),
                _ => self.node.applier.take_back(), // an image replaces whatever the job did
            },
            Input::Call { id, request, limit_ms } => self.call(id.sequence, request, limit_ms),
            Input::Ran(ran) => {
                if let Stage::Member(member) = &mut self.stage {
                    member.ran(&mut self.node, ran);
                }
            }
            Input::Prepared(done) => self.node.preparations.take_result(self.node.now, done),
            Input::Outcome { id, wanted, limit_ms } => self.outcome(id, wanted, limit_ms),
            Input::Fresh { token, freshness, limit_ms } => self.fresh(token, freshness, limit_ms),
            Input::Acknowledge { token, index } => self.acknowledge(token, index),
            Input::Flush => {}
            Input::Stop => self.begin_end(true),
            Input::Detach => self.begin_end(false),
            Input::Veto { on } => self.veto(on),
            Input::Arbiter(answer) => self.arbiter_answered(answer),
            Input::Admin { token, request, id, low_water, random } => {
                self.admin(token, (id.sequence, low_water), request, random);
            }
            Input::NewerEpoch { epoch, .. } => self.newer_epoch(epoch),
            Input::TurnedAway { .. } => self.turned_away(),
        }
    }

    fn disk_trouble(&mut self, trouble: Option<String>) {
        let trouble = trouble.as_deref().map(as_text);
        if self.node.disk_trouble != trouble {
            self.node.disk_trouble = trouble;
            self.node.has_disk_reports = true;
            self.tell_of_disk();
        }
    }

    fn tell_of_disk(&mut self) {
        self.node.broadcast(&PeerMessage::DiskTrouble(self.node.disk_trouble.clone()));
        self.node.disk_due_at = self.node.now + DISK_REPEAT_MS;
    }

    fn persisted(&mut self, sequence: u64) {
        self.node.persisted = self.node.persisted.max(sequence);
        if let Stage::Member(member) = &mut self.stage {
            member.persisted(&mut self.node);
        }
    }

    fn tick(&mut self, random: u64) {
        self.node.look_at_pause();
        // A peer that has missed the end of a trouble would refuse commits for ever.
        if self.node.now >= self.node.disk_due_at {
            self.tell_of_disk();
        }
        match &mut self.stage {
            Stage::Blank(blank) => blank.repeat(&mut self.node),
            Stage::Member(member) => member.tick(&mut self.node, random),
            Stage::Joining(_) => self.tick_joining(),
            Stage::Ended => {}
        }
    }

    fn link_up(&mut self, peer: Identity, provenance: Option<Provenance>) {
        debug_assert!(!self.node.links.contains_key(&peer.node), "a second link to {peer:?}");
        let link = Link {
            identity: peer,
            standing: None,
            provenance,
            is_diskless: false,
            is_arriving: false,
            disk_trouble: None,
            ranks: Default::default(),
            pair: pair::Exchanged::new(self.node.now),
            told_fitness: None,
            slowness: None,
            clock: Default::default(),
            in_step_since: self.node.now,
        };
        self.node.fitness.remove(&peer.node);
        self.node.links.insert(peer.node, link);
        self.node.event(ClusterEvent::Connected(peer.node));
        self.node.send(peer, PeerMessage::Standing(self.standing()));
        if self.node.disk_trouble.is_some() {
            self.node.send(peer, PeerMessage::DiskTrouble(self.node.disk_trouble.clone()));
        }
        if let Stage::Member(member) = &mut self.stage {
            member.link_up(&mut self.node, peer);
        }
    }

    fn standing(&self) -> Standing {
        match &self.stage {
            Stage::Blank(_) => Blank::standing(&self.node),
            Stage::Ended => Standing::Blank,
            Stage::Joining(joining) => Standing::Joining { cluster_id: joining.genesis.cluster_id },
            Stage::Member(member) => member.standing(&self.node),
        }
    }

    fn link_broke(&mut self, peer: Identity) {
        if !self.node.is_linked(peer) {
            return;
        }
        self.node.links.remove(&peer.node);
        self.node.event(ClusterEvent::Disconnected(peer.node));
        match &mut self.stage {
            Stage::Blank(blank) => blank.link_broke(peer),
            Stage::Joining(_) => {} // an image transfer may resume when the link is back
            Stage::Member(member) => member.link_broke(&mut self.node, peer),
            Stage::Ended => {}
        }
        self.remember();
    }

    fn receive(&mut self, from: Identity, message: PeerMessage, send: SendEarly<'_>) {
        if self.hear_of_disks(from, &message) {
            return;
        }
        if matches!(message, PeerMessage::Image(_)) && self.is_working() {
            return; // the sender asks what has arrived, and goes on from there
        }
        if let PeerMessage::DiskTrouble(trouble) = message {
            let link = self.node.links.get_mut(&from.node).expect("linked, as just checked");
            link.disk_trouble = trouble.as_deref().map(as_text);
            self.node.has_disk_reports = true;
            return;
        }
        if let PeerMessage::Core(Message { body: MessageBody::PreVote { .. }, .. }) = message
            && !matches!(self.stage, Stage::Member(_))
            && !self.node.settings.is_durable
        {
            return self.node.send(from, PeerMessage::Diskless);
        }
        if let PeerMessage::Fitness(fitness) = message {
            return self.node.hear_fitness(from.node, fitness);
        }
        if let PeerMessage::Standing(standing) = &message {
            let link = self.node.links.get_mut(&from.node).expect("linked, as just checked");
            link.standing = Some(standing.clone());
        }
        if let PeerMessage::Standing(Standing::Member(genesis, epoch)) = &message
            && self.belongs_to(genesis)
        {
            let is_outdated = self.node.epoch.compare(*epoch) == Some(std::cmp::Ordering::Less);
            plant!(self.node.settings, OldEpochAccepted, is_outdated = false);
            if is_outdated {
                return self.newer_epoch(*epoch);
            }
        }
        match &mut self.stage {
            Stage::Blank(blank) => {
                let next = blank.receive(&mut self.node, from, message);
                self.follow(next);
            }
            Stage::Joining(_) => self.receive_joining(from, message),
            Stage::Member(member) => member.receive(&mut self.node, from, message, send),
            Stage::Ended => {}
        }
    }

    fn follow(&mut self, next: Next) {
        match next {
            Next::Stay => {}
            Next::Start(genesis) => self.start(genesis),
            Next::Found(genesis) => self.found(genesis),
            Next::Join(genesis, epoch) => self.join(genesis, epoch),
            Next::Fail(error) => self.end(Err(error)),
        }
    }

    fn start(&mut self, genesis: Genesis) {
        debug_assert!(matches!(self.stage, Stage::Blank(_)), "started in phase {:?}", self.phase());
        let config = quorate_consensus::Config::of(genesis.members.clone());
        if config.validate().is_err() {
            return; // no correct node proposes such a genesis
        }
        self.node.output(Output::Stamp { cluster_id: genesis.cluster_id, epoch: Epoch::default() });
        self.node.event(ClusterEvent::Formed);
        let (last, last_term) = (EntryIndex(0), Term(0));
        let addresses = genesis.addresses.iter().cloned();
        let member_list =
            MemberList::new(addresses.zip(genesis.members.iter().map(|member| member.rank)));
        let (stopped, stored) = (Vec::new(), None);
        let is_origin = true;
        let holders = Holders::default();
        let beginning = Beginning {
            genesis,
            last,
            last_term,
            config,
            stopped,
            member_list,
            holders,
            is_origin,
            stored,
        };
        self.stage = Stage::Member(Box::new(Member::new(&mut self.node, beginning)));
    }

    /// Begins the cluster with this node alone and its state. The other nodes have no part in that
    /// genesis, so they join.
    fn found(&mut self, mut genesis: Genesis) {
        debug_assert!(matches!(self.stage, Stage::Blank(_)), "founded in phase {:?}", self.phase());
        let identity = self.node.identity();
        let others = genesis.members.iter_mut().filter(|member| member.identity != identity);
        others.for_each(|member| member.identity.incarnation = Incarnation(0));
        self.node.output(Output::Stamp { cluster_id: genesis.cluster_id, epoch: Epoch::default() });
        self.node.event(ClusterEvent::Formed);
        self.begin_alone(genesis, EntryIndex(1), Term(1)); // the state counts as one entry
        // An application that restores goes on alone. A service's clients expect a majority.
        if self.node.backup.is_none_or(|it| it.awaits_voters) || !self.node.settings.has_program {
            self.node.await_voters(self.node.links.keys().copied().collect());
        }
    }

    /// A founder that restarts as the only voter, and before the first commit, waits for the other
    /// nodes again.
    fn resume_founding(&mut self) {
        let Stage::Member(member) = &self.stage else { return };
        let members = member.genesis().members.iter();
        let others = members.filter(|member| member.identity.incarnation == Incarnation(0));
        let is_new = self.node.epoch == Epoch::default() && self.applied() == Index(0);
        if is_new && founder::is_only_voter(self.node.identity(), member.core().config()) {
            self.node.await_voters(others.map(|member| member.identity.node).collect());
            self.node.note_voters(member.core().config());
        }
    }

    fn begin_end(&mut self, orderly: bool) {
        if self.node.ending != Ending::No {
            return;
        }
        let deadline = self.node.now + self.node.settings.stop_limit_ms;
        self.node.ending =
            if orderly { Ending::Stop { deadline } } else { Ending::Detach { deadline } };
        match &mut self.stage {
            Stage::Member(member) => member.begin_end(&mut self.node),
            _ => self.end(Ok(())),
        }
    }

    fn belongs_to(&self, genesis: &Genesis) -> bool {
        match &self.stage {
            Stage::Member(member) => member.genesis().cluster_id == genesis.cluster_id,
            Stage::Joining(joining) => joining.genesis.cluster_id == genesis.cluster_id,
            Stage::Blank(_) | Stage::Ended => false,
        }
    }

    /// A node that belongs to a cluster ends for good. A blank node may just have dialled the wrong
    /// cluster: its opening fails with that refusal.
    fn turned_away(&mut self) {
        if matches!(self.stage, Stage::Member(_) | Stage::Joining(_)) {
            self.end(Err(ClusterError::Removed));
        }
    }

    fn veto(&mut self, on: bool) {
        self.node.vetoed = on;
        let held_back = self.node.rollback.is_suspect();
        if let Stage::Member(member) = &mut self.stage {
            member.veto(&mut self.node, on || held_back);
        }
    }

    /// Ends the node's part in the cluster, and answers every waiting client.
    fn end(&mut self, result: Result<(), ClusterError>) {
        debug_assert!(!matches!(self.stage, Stage::Ended), "ended a second time, with {result:?}");
        if let Stage::Member(member) = &mut self.stage {
            member.end_reads(&mut self.node, &FreshError::Stopped);
            member.end_leases(&mut self.node);
            member.end_everywhere(&mut self.node);
            member.end_losers(&mut self.node);
            member.end_operator_requests(&mut self.node, &AdminError::Stopped);
        }
        self.stage = Stage::Ended;
        self.attend_recovery();
        if let Err(error @ ClusterError::Contradicted { .. }) = &result {
            self.contradiction = Some(error.clone());
        }
        for sequence in self.node.pending.sequences() {
            let id = self.node.transaction_id(sequence);
            let asked = self.node.pending.was_asked(sequence);
            if let Some(kind) = self.node.pending.remove(sequence).and_then(|ended| ended.kind) {
                let error = if asked { CommitError::InDoubt(id) } else { CommitError::Stopped };
                self.node.complete(sequence, kind, Err(error));
            }
        }
        self.node.output(Output::Finished(result));
    }

    fn node_id(&self) -> NodeId {
        self.node.identity().node
    }

    /// Checks the replica as a whole, after every step.
    ///
    /// Each part checks its own invariants, beside its fields. No message of a peer may break one.
    /// `assert!` is for O(1) conditions on purely local state; all others are `debug_assert!`,
    /// since a wrong assertion would stop a node.
    ///
    /// `was_member`: the node was a member when the step began.
    fn assert_invariants(&self, was_member: bool) {
        let node = &self.node;
        node.assert_invariants();
        match &self.stage {
            Stage::Member(member) => return member.assert_invariants(node),
            Stage::Blank(blank) => {
                blank.assert_invariants(node);
                debug_assert!(!was_member, "a member became blank");
                debug_assert_eq!(node.epoch, Epoch::default(), "a blank node has an epoch");
            }
            Stage::Joining(joining) => joining.assert_invariants(node),
            Stage::Ended => {}
        }
        debug_assert!(node.pending.is_empty(), "only a member has requests: {:?}", node.pending);
        if matches!(self.stage, Stage::Ended) {
            return;
        }
        debug_assert_eq!(node.ending, Ending::No, "a node without state ends at once");
        debug_assert!(!node.rollback.is_suspect(), "a node without state is suspect");
        for output in sample(node.outbox()) {
            let is_core = matches!(output, Output::Send { message: PeerMessage::Core(_), .. });
            debug_assert!(was_member || !is_core, "a node without state sent {output:?}");
        }
    }
}
