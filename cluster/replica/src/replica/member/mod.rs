//! A node that holds state: it drives its consensus core, applies committed entries, certifies
//! while it leads, and takes part in admission and in the orderly stop.
//!
//! `leases`, `pair`, `schema_change` and `membership` are *parts*. They live beside this module,
//! so they cannot reach a member's fields, nor a member theirs. A part reads a [`View`], changes
//! its own state, and returns effects. The module of the same name in here carries those out.
//!
//! The other modules in here are the way of requests and entries:
//!
//! | modules | job |
//! | --- | --- |
//! | `requests`, `outcomes`, `operators`, `losers`, `everywhere` | local requests, until answered |
//! | `leading`, `deferred`, `calls`, `turns`, `under_way` | the leader certifies and logs them |
//! | `log`, `storing`, `work`, `digests`, `loss` | entries are stored, applied and compared |
//! | `reads`, `arrival`, `transfer` | fresh reads, and catching up |
//! | `succession`, `bridge`, `slowness` | who should lead |
//! | `reach`, `ranks`, `stalls` | why this node cannot commit |
//!
//! Invariants (`invariants` checks these and the parts' after every step, as far as that is cheap):
//!
//! * unless it is lent, the engine holds exactly the transactions of the entries up to
//!   `applied_entry`, and these are all committed ones;
//! * `leading` exists iff the core leads. Unless its barrier is closed, its tail covers exactly the
//!   windows of the log after `applied_entry`, and the open one;
//! * a write that the core requests is reported persisted before the messages that wait for it
//!   leave (in memory mode: at once).

mod arrival;
mod bridge;
mod calls;
mod deferred;
mod digests;
mod everywhere;
mod leading;
mod leases;
mod log;
mod losers;
mod loss;
mod membership;
mod operators;
mod outcomes;
mod pair;
pub(super) mod ranks;
mod reach;
mod reads;
mod requests;
mod schema_change;
mod shortage;
mod slowness;
mod stalls;
mod storing;
mod succession;
mod transfer;
mod turns;
mod under_way;
mod work;

use std::collections::BTreeMap;

use quorate_consensus::{
    Config, Core, EntryIndex, HardState, Identity, Input as CoreInput, Message, MessageBody,
    Output as CoreOutput, Role, Start, Term, Ticks,
};
use quorate_engine::{DecodedWriteSet, Submission, TransactionId};
use quorate_planted::plant;

use super::api::NEVER;
use super::holders::Holders;
use super::leases::Leases;
use super::member_list::MemberList;
use super::membership::Membership;
use super::message::PeerMessage::{AskReceipt, Encoding, Receipt, Slowness, Working};
use super::message::{Genesis, PeerMessage, Request, Standing};
use super::node::{Node, SendEarly};
use super::pair::Pairing;
use super::rollback::loss::blocked_by;
use super::sample::sample;
use super::schema_change::{SchemaChanges, is_notice};
use super::stalls::Stalls;
use super::stored::StoredLog;
use super::view::View;
use crate::error::ClusterError;
use crate::event::ClusterEvent;

use arrival::Arrival;
use bridge::Bridge;
pub use digests::DIGEST_INTERVAL;
use digests::Digests;
use everywhere::Everywhere;
use leading::Leading;
use log::Kept;
use losers::Losers;
use operators::Operators;
use reads::Reads;
use requests::REPEATED_MAX;
use slowness::Pacing;
use stalls::Lag;
use succession::Succession;
use transfer::Transfers;
pub(super) use transfer::{KEEP_MS, ReceivedImage, Receiving, receive_piece};
use work::Work;

/// See the module.
pub(super) struct Member {
    core: Core,
    /// Empty buffers for the core's outputs, kept to save allocations.
    core_outputs: [Vec<CoreOutput>; 2],
    genesis: Genesis,
    applied_entry: EntryIndex,
    applied_term: Term,
    applied_config: Config,
    /// The sequence of the node's last write before this core's first.
    persisted_before: u64,
    /// See [`Beginning::is_origin`].
    is_origin: bool,
    /// Messages that wait until the write with this sequence is stored.
    held: Vec<(u64, Identity, PeerMessage)>,
    leading: Option<Leading>,
    /// How many windows this node failed to log although it remained leader.
    abandoned_windows: u64,
    /// The newest term this node led, or may have led.
    last_led: Term,
    kept: Kept,
    transfers: Transfers,
    membership: Membership,
    arrival: Arrival,
    bridge: Bridge,
    succession: Succession,
    pairing: Pairing,
    stalls: Stalls,
    lag: Lag,
    pacing: Pacing,
    reads: Reads,
    leases: Leases,
    everywhere: Everywhere,
    losers: Losers,
    digests: Digests,
    /// Since when this node has no quorum or no leader.
    unable_since: Option<Ticks>,
    /// When this node last did its periodic work.
    last_round: Ticks,
    announced: Announced,
    operators: Operators,
    schema_changes: SchemaChanges,
    work: Work,
    /// While a local transaction is submitted: its decoded form, if its client made one.
    decoded: Option<Box<(Submission, DecodedWriteSet)>>,
    /// Requests that came more than once, with the number of the newest copy.
    repeated: BTreeMap<TransactionId, u32>,
    /// The requests that were refused for now, with the copy that the refusal named. Their callers
    /// may have heard since that they will never commit, so only a later copy is taken.
    handed_back: BTreeMap<(Term, TransactionId), u32>,
    /// Waiting requests may find a leader now.
    retry_waiting: bool,
    /// The result with which the node ends.
    end: Option<Result<(), ClusterError>>,
}

/// The [`View`] of a member. Unlike a method, it leaves the parts free to be borrowed mutably.
macro_rules! view {
    ($member:ident, $node:ident) => {
        $crate::replica::view::View {
            node: $node,
            core: &$member.core,
            genesis: &$member.genesis,
            stalls: &$member.stalls,
            applied_entry: $member.applied_entry,
            applied_term: $member.applied_term,
            applied_config: &$member.applied_config,
            leading: $member.leading.as_ref().map(|it| (it.term(), &it.member_list)),
            has_arrived: $member.arrival.is_over,
            is_disputed: $member.digests.is_disputed(),
            has_ended: $member.end.is_some(),
            is_cluster_stopped: $member.membership.farewell().is_complete(),
            has_applied_grant: $member.leases.has_applied_grant(),
            holds_answers: $member.leases.holds_answers(),
        }
    };
}

use view;

/// The state last reported to the application, so that each change is reported once.
#[derive(Debug, Default, PartialEq, Eq)]
struct Announced {
    leader: Option<Identity>,
    quorum: bool,
    members: BTreeMap<Identity, u32>,
    /// The applied configuration and the member list are those that `members` was made from.
    are_members_current: bool,
}

/// Where a member's log begins.
pub(super) struct Beginning {
    pub(super) genesis: Genesis,
    pub(super) last: EntryIndex,
    pub(super) last_term: Term,
    pub(super) config: Config,
    pub(super) stopped: Vec<Identity>,
    pub(super) member_list: MemberList,
    pub(super) holders: Holders,
    /// The cluster or an epoch begins here: other nodes learn of it from this node.
    pub(super) is_origin: bool,
    /// The node's stored log after `last`; `None` if this beginning is not on its disk yet.
    pub(super) stored: Option<StoredLog>,
}

/// How often a member repeats its requests (join, stop, leave) and looks at its joiners, ms.
pub(super) const ROUND_MS: Ticks = 20;

/// Whether the sender of this message acts as a member, or wants to become one.
fn takes_part(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Core(_) | PeerMessage::Join { .. } | PeerMessage::Standing(_))
}

impl Member {
    pub(super) fn new(node: &mut Node, beginning: Beginning) -> Self {
        let Beginning {
            genesis,
            last,
            last_term,
            config,
            stopped,
            member_list,
            holders,
            is_origin,
            stored,
        } = beginning;
        let is_new = stored.is_none();
        let new =
            || StoredLog { hard: HardState { term: last_term, vote: None }, ..Default::default() };
        let StoredLog { hard, entries, commit } = stored.unwrap_or_else(new);
        // A process before this one may have led any term until now.
        let last_led = if is_new { Term(0) } else { hard.term };
        // The others may have gone on since an earlier process promised to form the cluster.
        let is_late = last == EntryIndex(0) && node.rollback.has_run_before();
        let has_arrived = is_origin && !is_late;
        plant!(node.settings, ReadyTooEarly, has_arrived = true);
        let start = Start { hard, last, last_term, config: config.clone(), entries, commit };
        let mut core = Core::new(node.settings.core.clone(), node.identity(), start, node.now);
        if node.settings.is_durable {
            core.ask_for_old_entries();
        }
        let mut member = Self {
            core,
            core_outputs: Default::default(),
            genesis,
            leases: Leases::new(node, holders, &config),
            applied_entry: last,
            applied_term: last_term,
            applied_config: config,
            is_origin,
            persisted_before: node.persisting,
            held: Vec::new(),
            leading: None,
            abandoned_windows: 0,
            last_led,
            kept: Kept::default(),
            transfers: Transfers::default(),
            membership: Membership::new(stopped),
            arrival: Arrival::new(has_arrived),
            bridge: Bridge::default(),
            succession: Succession::default(),
            pairing: Pairing::new(node.now),
            stalls: Stalls::default(),
            lag: Lag::new(node.now),
            pacing: Pacing::default(),
            reads: Reads::default(),
            everywhere: Everywhere::default(),
            losers: Losers::default(),
            digests: Digests::default(),
            unable_since: None,
            last_round: node.now,
            announced: Announced::default(),
            operators: Operators::default(),
            schema_changes: SchemaChanges::default(),
            work: Work::default(),
            decoded: None,
            repeated: BTreeMap::new(),
            handed_back: BTreeMap::new(),
            retry_waiting: false,
            end: None,
        };
        member.take_first_steps(node, member_list, is_new);
        member
    }

    /// `is_new` if the beginning is not on the node's disk yet.
    fn take_first_steps(&mut self, node: &mut Node, member_list: MemberList, is_new: bool) {
        node.take_name_of(&node.lineage.dictionary.clone());
        self.adopt_member_list(node, member_list);
        self.membership.note_end(&self.applied_config);
        if is_new {
            self.persist_beginning(node);
        } else {
            self.apply_known(node);
        }
        self.settle_dictionary(node); // most applications have the cluster's schema
        if node.vetoed {
            self.drive(node, CoreInput::Veto { on: true });
        }
        node.register.forget(); // it was judged for another epoch or identity
        self.begin_hold(node);
        let peers: Vec<Identity> = node.links.values().map(|link| link.identity).collect();
        for peer in peers {
            self.drive(node, CoreInput::PeerUp { peer });
        }
        self.announce(node);
        node.broadcast(&PeerMessage::Standing(self.standing(node)));
    }

    pub(super) fn standing(&self, node: &Node) -> Standing {
        Standing::Member(self.genesis.clone(), node.epoch)
    }

    pub(super) fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// The genesis, the newest applied entry and the current term.
    pub(super) fn position(&self) -> (Genesis, EntryIndex, Term) {
        (self.genesis.clone(), self.applied_entry, self.core.term())
    }

    /// True if this node and its connected peers are a quorum that can elect a leader, or if its
    /// arbiter is about to let it go on alone.
    pub(super) fn has_quorum(&self, node: &Node) -> bool {
        let connected = self.core.connected_quorum() && blocked_by(node, &self.core).is_none();
        self.has_quorum_as_pair(node, connected)
    }

    pub(super) fn abandoned_windows(&self) -> u64 {
        self.abandoned_windows
    }

    pub(super) fn core(&self) -> &Core {
        &self.core
    }

    pub(super) fn config(&self) -> &Config {
        &self.applied_config
    }

    pub(super) fn view<'a>(&'a self, node: &'a Node) -> View<'a> {
        view!(self, node)
    }

    pub(super) fn take_end(&mut self) -> Option<Result<(), ClusterError>> {
        self.end.take()
    }

    pub(super) fn tick(&mut self, node: &mut Node, random: u64) {
        self.excuse_voters(node);
        self.drive(node, CoreInput::Tick { random });
        if self.has_diverged() {
            return;
        }
        self.look_at_work(node); // first, as it may end a lead that the round would report
        if node.now >= self.last_round + ROUND_MS {
            self.last_round = node.now;
            self.round(node);
        }
        self.expire(node);
        self.expire_reads(node);
        self.expire_everywhere(node);
        self.pump_images(node);
    }

    /// Periodic work, mostly repeating messages that can be lost.
    fn round(&mut self, node: &mut Node) {
        self.look_at_stalls(node);
        let effects = self.membership.round(&view!(self, node));
        self.obey_membership(node, effects);
        self.admit(node);
        self.look_at_images(node);
        self.say_farewell(node);
        self.settle_dictionary(node);
        self.give_waiting(node);
        self.repeat_old_question(node);
        self.everywhere.forget_asked();
        self.leases.repeat_report();
        self.note_effects(node);
        self.note_handover(node);
    }

    pub(super) fn link_up(&mut self, node: &mut Node, peer: Identity) {
        self.membership.link_up(peer);
        self.succession.link_up();
        self.image_link_up(node, peer);
        self.everywhere.link_up(peer);
        self.drive(node, CoreInput::PeerUp { peer });
        if self.membership.has_said_goodbye() {
            node.send(peer, PeerMessage::Goodbye);
        }
        self.repeat_digests(node, peer);
    }

    pub(super) fn link_broke(&mut self, node: &mut Node, peer: Identity) {
        self.membership.link_broke(peer);
        self.pairing.link_broke(peer, node.now);
        self.stalls.link_broke(&self.core, peer);
        node.demotion.link_broke([node.identity().node, peer.node]);
        self.reads.link_broke(peer);
        self.leases.link_broke(peer);
        self.everywhere.link_broke(peer, node.now);
        self.image_link_broke(node, peer);
        self.schema_changes.link_broke(peer);
        if self.core.leader() == Some(peer) {
            self.leave_lines(node);
        }
        self.drive(node, CoreInput::PeerDown { peer });
    }

    pub(super) fn receive(
        &mut self,
        node: &mut Node,
        from: Identity,
        message: PeerMessage,
        send: SendEarly<'_>,
    ) {
        if takes_part(&message) && self.turned_away(node, from) {
            return;
        }
        match message {
            PeerMessage::Core(message) => self.receive_core(node, from, message, send),
            PeerMessage::Standing(Standing::Blank | Standing::Claiming(_)) => {
                // The peer missed the standing, or restarted. It needs it to start or join.
                node.send(from, PeerMessage::Standing(self.standing(node)));
            }
            PeerMessage::Standing(_) => self.admit(node),
            PeerMessage::Join { out_as_of } => self.join_asked(node, from, out_as_of),
            PeerMessage::Submit { term, request: Request::SchemaChange(text), .. }
                if is_notice(&text) =>
            {
                self.take_notice(node, from, term, &text);
            }
            PeerMessage::Submit { term, id, copy, request } => {
                self.note_copy(from, term, id, copy);
                self.request_from(node, from, term, id, request);
            }
            PeerMessage::Refused { id, copy, term, reason } => {
                self.refused(node, id, copy, term, reason);
            }
            PeerMessage::Image(piece) => self.image_piece(node, from, piece),
            PeerMessage::AskImage { image } => self.image_asked(node, from, image),
            PeerMessage::Received { image, pieces } => {
                self.image_received(node, from, image, pieces);
            }
            PeerMessage::Installed { last } => self.image_installed(node, from, last),
            PeerMessage::Leave
            | PeerMessage::Stay(_)
            | PeerMessage::Left { .. }
            | PeerMessage::Removed
            | PeerMessage::Goodbye => self.hear_of_leaving(node, from, &message),
            PeerMessage::Ranks { last, term, config } => {
                Self::ranks_told(node, from, (term, last), config);
            }
            PeerMessage::Transfer { to } if to == node.identity().node => {
                self.asked_to_lead(node, from);
            }
            PeerMessage::Transfer { to } => self.hand_over(node, to),
            PeerMessage::Demote { node: demoted } => node.demotion.begin(demoted, node.now),
            PeerMessage::Diskless => Self::told_diskless(node, from),
            Working | AskReceipt | Receipt | Encoding | Slowness(_) => {
                self.hear_pace(node, from, &message)
            }
            PeerMessage::AskApplied { index } => self.applied_asked(node, from, index),
            PeerMessage::Applied { index } => self.applied_told(node, from, index),
            PeerMessage::Digest { epoch, entry, digest } => {
                self.digest_told(node, from, epoch, (entry, digest));
            }
            PeerMessage::AskRead { token } => self.read_asked(from, token, None),
            PeerMessage::ReadIndex { token, index, term } => {
                self.read_answered(node, token, (index, term), None);
            }
            PeerMessage::Lease(said) => self.hear_of_leases(node, from, said),
            PeerMessage::Pair(report) => Self::hear_peer(node, from, Some(report)),
            PeerMessage::AskClock { .. } | PeerMessage::Clock { .. } => {
                node.hear_clock(from, &message)
            }
            // A member neither forms nor promises; the sender learns that from its standing.
            PeerMessage::Form(_) => node.send(from, PeerMessage::Standing(self.standing(node))),
            PeerMessage::Promised { .. }
            | PeerMessage::Declined { .. }
            | PeerMessage::Fitness(_)
            | PeerMessage::DiskTrouble(_) => {}
            PeerMessage::AskDisk | PeerMessage::Disk(_) | PeerMessage::Holds { .. } => {
                unreachable!("the replica takes these")
            }
        }
    }

    fn receive_core(
        &mut self,
        node: &mut Node,
        from: Identity,
        message: Message,
        send: SendEarly<'_>,
    ) {
        if node.register.is_set {
            Self::hear_peer(node, from, None);
        }
        if !self.has_room_for(node, from, &message) {
            return;
        }
        let is_append = matches!(message.body, MessageBody::Append { .. });
        let is_heartbeat =
            matches!(&message.body, MessageBody::Append { entries, .. } if entries.is_empty());
        self.arrival.heard(from, &message);
        if is_append {
            self.leases.follow(message.term, node.now);
        }
        self.drive_sending_early(node, CoreInput::Receive { from, message }, send);
        if is_append && self.core.leader() == Some(from) {
            self.membership.leader_appended();
            if is_heartbeat {
                self.tell_of_progress(node, from);
            }
        }
        if self.membership.is_joiner(from) {
            self.admit(node); // this message may show that the joiner has caught up
        }
    }

    pub(super) fn veto(&mut self, node: &mut Node, on: bool) {
        let on = on || self.is_overdue() || self.pairing.is_held() || self.stalls.stands_back();
        self.drive(node, CoreInput::Veto { on });
    }

    /// True if this node leads, with no end in sight and no change of members to announce.
    pub(super) fn leads_on(&self, node: &Node) -> bool {
        let may_end = self.end.is_some() || node.ending != super::node::Ending::No;
        self.leading.is_some() && !may_end && self.announced.are_members_current
    }

    /// Runs after a commit was taken, or after a follower acknowledged entries to a node that
    /// [leads on](Self::leads_on). Either may have caused an apply, for which other requests wait.
    pub(super) fn settle_commit(&mut self, node: &mut Node) {
        if !self.has_diverged() {
            self.take_deferred(node);
            self.call_turns(node);
            self.settle_losers(node);
        }
    }

    /// Runs after every other input: sends requests that have a leader now, reports events, and
    /// checks for the node's end. When the iteration is over, it also sends the iteration's batched
    /// work.
    pub(super) fn settle(&mut self, node: &mut Node, is_iteration_over: bool) {
        if self.has_diverged() {
            return;
        }
        self.settle_preparation(node);
        self.look_at_schema(node);
        if let Some(job) = self.make_wanted_images(node) {
            node.start(job);
        }
        if is_iteration_over {
            if self.stalls.is_look_due(node.now) {
                self.look_at_stalls(node);
            }
            self.attend_pair(node);
        }
        self.take_deferred(node);
        self.refuse_without_quorum(node);
        self.announce(node);
        self.tell_ranks(node);
        let able = self.announced.quorum && self.core.leader().is_some();
        self.unable_since = if able { None } else { self.unable_since.or(Some(node.now)) };
        if std::mem::take(&mut self.retry_waiting) {
            self.give_waiting(node);
        }
        if self.membership.take_new_config() {
            self.admit(node);
        }
        self.look_at_arrival(node);
        if is_iteration_over {
            // Batch all requests of this iteration. A single-node quorum commits them at once, so
            // the checks below must come afterwards.
            self.look_for_bridge(node);
            self.prepare_leases(node);
            self.settle_reads(node);
            self.log_leases(node);
            self.close_window_if_due(node);
            self.take_deferred(node);
            self.run_calls(node);
            self.look_at_succession(node);
            self.settle_leases(node);
        }
        self.call_turns(node);
        self.settle_losers(node);
        self.settle_everywhere(node);
        self.finish(node);
    }

    /// True if a commit can be asked for here.
    pub(super) fn may_commit(&self, node: &Node) -> bool {
        !node.vetoed && self.can_store(node) && self.has_quorum(node) && !self.digests.is_disputed()
    }

    pub(super) fn next_wakeup(&self, node: &Node) -> Ticks {
        let window = self.leading.as_ref().map_or(NEVER, |leading| leading.window_deadline(node));
        let busy = node.pending.has_waiting()
            || self.transfers.is_busy()
            || node.ending != super::node::Ending::No
            || self.membership.is_busy(&self.view(node))
            || self.reads.is_asking()
            || self.everywhere.is_waiting()
            || self.has_operator_requests()
            || node.preparations.current.is_some()
            || !node.schema_settled;
        let round = if busy { self.last_round + ROUND_MS } else { NEVER };
        let deadline = node.pending.next_deadline().unwrap_or(NEVER);
        let reads = self.reads.next_deadline().unwrap_or(NEVER);
        let everywhere = self.everywhere.next_deadline().unwrap_or(NEVER);
        let disputed = self.digests.is_disputed();
        let piece = if disputed { NEVER } else { self.transfers.next_piece_at(node) };
        let calls = self.leading.as_ref().and_then(|leading| leading.calls.next_run(node.now));
        let waits = reads.min(everywhere).min(deadline).min(calls.unwrap_or(NEVER));
        let waits = waits.min(self.losers.next_deadline()).min(self.work_deadline(node));
        let turn = self.leading.as_ref().and_then(|leading| leading.turns.next_deadline());
        let waits = waits.min(turn.unwrap_or(NEVER)).min(self.lease_deadline(node));
        let waits = waits.min(self.pair_deadline(node)).min(node.pause_watch_deadline());
        self.core.next_wakeup().min(window).min(round).min(waits).min(piece)
    }

    fn announce(&mut self, node: &mut Node) {
        let leader = self.core.leader();
        if leader != self.announced.leader {
            self.announced.leader = leader;
            node.event(ClusterEvent::LeaderChanged(leader.map(|leader| leader.node)));
            if let Some(leader) = leader {
                // It may be the same leader again, after a broken link that lost requests.
                self.repeat_requests(node, leader);
                self.repeat_question(node, leader);
                if let Some(message) = self.leases.leader_found(&view!(self, node), leader) {
                    self.promise(node, leader, PeerMessage::Lease(message));
                }
            }
        }
        let quorum = self.may_commit(node);
        if quorum != self.announced.quorum {
            self.announced.quorum = quorum;
            node.event(if quorum {
                ClusterEvent::QuorumGained(self.connected(node))
            } else {
                ClusterEvent::QuorumLost(self.quorum_reason(node))
            });
        }
        if !std::mem::replace(&mut self.announced.are_members_current, true) {
            self.announce_members(node);
        }
        debug_assert!(
            self.members_to_announce(node).is_none_or(|members| members == self.announced.members),
            "the members have changed unnoticed since {:?}",
            self.announced.members
        );
    }

    /// `None` during a joint configuration.
    fn members_to_announce(&self, node: &Node) -> Option<BTreeMap<Identity, u32>> {
        if self.applied_config.next.is_some() {
            return None;
        }
        let before = &self.announced.members;
        // A node that waits for its first rank has not joined yet; a learner that was announced
        // before stays announced.
        let is_in = |identity: Identity, rank: u32| {
            rank > 0
                || before.contains_key(&identity)
                || node.member_list.rank(identity.node) == Some(0)
        };
        let members = (self.applied_config.current.iter())
            .filter(|member| is_in(member.identity, member.rank))
            .map(|member| (member.identity, member.rank));
        Some(members.collect())
    }

    fn announce_members(&mut self, node: &mut Node) {
        let Some(members) = self.members_to_announce(node) else { return };
        let before = &self.announced.members;
        for (identity, &rank) in &members {
            match before.get(identity) {
                None => node.event(ClusterEvent::Joined(identity.node)),
                Some(former) if *former != rank => {
                    node.event(ClusterEvent::RankChanged { node: identity.node, rank });
                }
                Some(_) => {}
            }
        }
        for left in before.keys() {
            if members.keys().all(|member| member.node != left.node) {
                node.event(ClusterEvent::Left(left.node));
            }
        }
        self.announced.members = members;
    }

    fn is_leading(&self) -> bool {
        self.core.role() == Role::Leader
    }

    /// Checks a member that goes on after a step. O(1) in a release build.
    pub(super) fn assert_invariants(&self, node: &Node) {
        assert_eq!(self.core.identity(), node.identity(), "the core is another incarnation's");
        let (term, led, repeated) = (self.core.term(), self.last_led, self.repeated.len());
        assert!(led <= term, "led {led:?}, and is in {term:?}");
        assert!(repeated <= REPEATED_MAX, "{repeated} repeated requests are remembered");
        let (before, persisting) = (self.persisted_before, node.persisting);
        assert!(before <= persisting, "the core began after write {before}, of {persisting}");
        debug_assert!(self.end.is_none(), "a member goes on after {:?}", self.end);
        for (after, to, _) in sample(&self.held) {
            debug_assert!(
                *after > node.persisted,
                "a message to {to:?} waits for stored write {after}"
            );
            debug_assert!(
                *after <= persisting,
                "a message waits for write {after}, of {persisting}"
            );
        }
        self.assert_log_invariants(node);
        self.reads.assert_invariants(self.is_leading());
        self.leases.assert_invariants(self.is_leading());
        self.transfers.assert_invariants(node, self.applied_entry, self.is_leading());
        self.digests.assert_invariants(self.applied_entry);
        self.membership.assert_invariants(node, &self.applied_config);
        self.everywhere.assert_invariants(node);
        self.losers.assert_invariants(node);
        self.operators.assert_invariants(node);
        self.schema_changes.assert_invariants();
        self.work.assert_invariants(node);
    }

    /// The applied state and the leader's tail agree with the core.
    fn assert_log_invariants(&self, node: &Node) {
        let (core, applied) = (&self.core, self.applied_entry);
        debug_assert!(applied <= core.commit(), "applied {applied:?} > commit {:?}", core.commit());
        debug_assert!(core.first() <= applied.next(), "entries after {applied:?} were compacted");
        debug_assert!(self.applied_term <= core.term(), "applied future {:?}", self.applied_term);
        self.kept.assert_invariants(core.first(), applied);
        debug_assert_eq!(self.leading.is_some(), self.is_leading(), "a tail as {:?}", core.role());
        if let Some(leading) = &self.leading {
            debug_assert_eq!(leading.term(), core.term(), "the tail belongs to another term");
            debug_assert_eq!(
                self.last_led,
                core.term(),
                "the term that this node leads is not noted"
            );
            leading.assert_invariants(node);
        }
    }
}
