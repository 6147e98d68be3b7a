//! The exchange between a suspect and its peers: which connections become links, the questions and
//! answers about a disk, and the changes of trust that follow. The parent module has the rules.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    Core, EntryIndex, Identity, Input as CoreInput, LogEnd, NodeId, Report, Ticks,
};
use quorate_planted::plant;

use super::super::api::ReplicaSettings;
use super::super::founder::is_only_voter;
use super::super::member_list::MemberList;
use super::super::message::{PeerMessage, Standing};
use super::super::node::Link;
use super::super::peers::Peers;
use super::super::register::Record;
use super::{DiskReport, Memory, Provenance, Quarantined, Rollback, Trust, displaced, loss};
use crate::logging::warn;

/// How often a suspect asks, ms.
const ASK_EVERY_MS: Ticks = 50;

/// The shortest interval between two `Holds` messages of a node, ms.
const HOLDS_EVERY_MS: Ticks = 1_000;

/// The shortest interval between two periodic writes of the peers' `Holds` reports, ms.
const STORE_EVERY_MS: Ticks = 10_000;

/// How long a suspect that is a quorum by itself waits for nodes that are only listed, ms. Those
/// that are running have dialled it by then.
const LISTEN_MS: Ticks = 2_000;

/// A restored node that stops waiting skips this many terms, which absent nodes may have used. Two
/// histories with the same term could not be told apart.
const UNKNOWN_TERMS: u64 = 1 << 12;

/// What the protocol may read of its node. It runs in every stage, so it has no member's view.
pub(crate) struct Context<'a> {
    pub(crate) settings: &'a ReplicaSettings,
    pub(crate) now: Ticks,
    pub(crate) links: &'a BTreeMap<NodeId, Link>,
    pub(crate) peers: &'a Peers,
    pub(crate) member_list: &'a MemberList,
    /// The record at the pair's arbiter, while that answers.
    pub(crate) record: Option<&'a Record>,
    /// The pair keeps this node from leading, whatever entries it gives up.
    pub(crate) is_held: bool,
    /// The reason is that the arbiter's record is ahead of this only voter's log.
    pub(crate) is_outdated: bool,
    /// The nodes that were to join this founder.
    pub(crate) awaited_voters: &'a [NodeId],
    /// None unless the node is a member.
    pub(crate) core: Option<&'a Core>,
    pub(crate) is_joining: bool,
    /// The member has held everything that was acknowledged before its process began.
    pub(crate) has_arrived: bool,
    /// The member has received a state that is not on its disk yet.
    pub(crate) waits_for_disk: bool,
}

/// What the protocol asks its replica to do.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Send this on the peer's connection, even if that is no link.
    Send(Identity, PeerMessage),
    /// Send the [`disk_report`] of this node, or its standing if it has no log.
    Report(Identity),
    /// Store [`Rollback::take_memory`].
    Remember,
    /// Say this in the handshakes from now on.
    Announce(Provenance),
    /// Tell the disk how far its log is committed.
    StoreCommit,
    Link(Identity, Option<Provenance>),
    Unlink(Identity),
    /// Drop all connections, and connect again.
    Relink,
    /// The same with [`Rollback::set_trust`] in between.
    Trust(Trust),
    /// Keep this node from leading.
    HoldBack,
    /// Let this suspect take part again.
    Clear,
    /// Tell the core that its log may have reached this far.
    LogWasCut(LogEnd),
    /// Give the core the peers' reports, and this input.
    Restored(Box<CoreInput>),
    /// Tell the core to give up the entries that no connected peer has.
    AcceptLoss,
    /// Give up the state, and join as a new incarnation.
    Rejoin,
}

impl Context<'_> {
    fn link(&self, peer: Identity) -> Option<&Link> {
        self.links.get(&peer.node).filter(|link| link.identity == peer)
    }
}

impl Rollback {
    /// Starts a node that restored its state from its disk.
    pub(crate) fn start(&mut self, context: &Context<'_>) -> Vec<Effect> {
        self.adopt_stored_records(context);
        let is_founding = !context.awaited_voters.is_empty();
        if is_founding {
            self.says.trust = Trust::Suspect;
        }
        let mut out = Vec::from_iter(self.cut_from.map(Effect::LogWasCut));
        out.push(Effect::Announce(self.says));
        if self.is_suspect() {
            let why = if is_founding {
                "stopped during the cluster's first start"
            } else {
                "may have been restored from an old copy"
            };
            warn!(
                "this node {why}, and cannot vote until the other nodes have reported their log \
                 positions"
            );
            out.push(Effect::HoldBack);
            self.look_at_reports(context, &mut out); // a single node has nobody to ask
        }
        out
    }

    /// A peer has connected, with its provenance if its release sends one. The connection becomes a
    /// link, unless one of the two nodes is suspect.
    pub(crate) fn meet(
        &mut self,
        context: &Context<'_>,
        peer: Identity,
        says: Option<Provenance>,
    ) -> Vec<Effect> {
        if let Some(says) = says {
            self.look_for_old_disk(context, peer, &says);
        }
        self.quarantined.remove(&peer.node);
        self.reports.remove(&peer.node);
        let uncleared = says.filter(|says| says.trust != Trust::Cleared);
        let had_more = uncleared.is_some_and(|says| self.had_more(peer, &says));
        plant!(context.settings, OlderDiskAccepted, had_more = false);
        let is_suspect = says.is_some_and(|says| says.trust == Trust::Suspect);
        if !had_more && !is_suspect && !self.is_suspect() {
            if let Some(says) = says {
                self.make_room_for(context, peer);
                self.note(peer, &says);
            }
            return vec![Effect::Link(peer, says), Effect::Remember];
        }
        self.quarantined.insert(peer.node, Quarantined::new(peer, says));
        let mut out = Vec::new();
        if had_more {
            self.accuse(peer, context.now, &mut out);
        }
        if self.is_suspect() && says.is_some() {
            out.extend(ask(peer));
        }
        out
    }

    /// Handles a message about disks, or any message of a peer that is not linked.
    pub(crate) fn receive(
        &mut self,
        context: &Context<'_>,
        from: Identity,
        message: &PeerMessage,
    ) -> Vec<Effect> {
        let (link, mut out) = (context.link(from), Vec::new());
        let quarantined = self
            .quarantined
            .get(&from.node)
            .filter(|quarantined| quarantined.identity == from)
            .copied();
        match message {
            _ if link.is_none() && quarantined.is_none() => {} // late, from an old connection
            PeerMessage::AskDisk => {
                // The peer may have become a suspect after it connected.
                if let Some(link) = link {
                    let says = link.provenance.map(|it| Provenance { trust: Trust::Suspect, ..it });
                    self.quarantined.insert(from.node, Quarantined::new(from, says));
                    out.push(Effect::Unlink(from));
                }
                out.push(Effect::Report(from));
            }
            PeerMessage::Disk(disk_report) if context.core.is_some() => {
                self.hear_disk_report(context, from, disk_report, &mut out);
            }
            PeerMessage::Disk(disk_report) => {
                out.extend(self.hear_without_state(from, disk_report))
            }
            PeerMessage::Holds { entry } => {
                let seen = self.seen.get_mut(&from.node);
                let seen = seen.filter(|seen| seen.incarnation == from.incarnation);
                if let Some(seen) = seen.filter(|seen| seen.held < *entry) {
                    seen.held = *entry;
                    self.is_unstored = true; // at the latest when the link breaks
                }
            }
            PeerMessage::Standing(
                Standing::Blank | Standing::Claiming(_) | Standing::Joining { .. },
            ) if self.is_suspect() => {
                self.quarantined
                    .entry(from.node)
                    .and_modify(|quarantined| quarantined.is_stateless = true);
                self.look_at_reports(context, &mut out);
            }
            // The peer treats this connection as a link: it missed that it is suspect, or it
            // asked before it was cleared.
            _ => match quarantined.and_then(|quarantined| quarantined.told_at) {
                Some(told_at) if context.now >= told_at + ASK_EVERY_MS => {
                    self.accuse(from, context.now, &mut out);
                }
                None if self.is_suspect() => {}
                None if context.core.is_some() => out.push(Effect::Report(from)),
                // Only a report makes the peer reconnect, and a node without state has none.
                None => out.push(Effect::Relink),
                Some(_) => {}
            },
        }
        out
    }

    /// Periodic work: asks the peers, or reports how much of the log this node holds.
    pub(crate) fn attend(&mut self, context: &Context<'_>) -> Vec<Effect> {
        let (now, mut out) = (context.now, Vec::new());
        if self.is_suspect() {
            self.listens_until.get_or_insert(now + LISTEN_MS);
            if now >= self.asked_at + ASK_EVERY_MS {
                self.asked_at = now;
                let peers =
                    self.quarantined.values().filter(|quarantined| quarantined.says.is_some());
                out.extend(peers.flat_map(|quarantined| ask(quarantined.identity)));
                self.look_at_reports(context, &mut out);
            }
        } else if context.is_outdated && self.says.trust == Trust::Plain {
            warn!(
                "the arbiter's record shows that this node was restored from an old copy, so it \
                 cannot vote yet. Start the other node"
            );
            out.extend([Effect::Trust(Trust::Suspect), Effect::HoldBack]);
        } else if let Some(core) = context.core {
            out.extend(self.look_at_catching_up(context, core));
            if self.is_unstored && now >= self.stored_at + STORE_EVERY_MS {
                out.push(Effect::Remember);
            }
            // The core counts a received state as held, but a crash would still lose it.
            if !context.waits_for_disk {
                self.tell_holds(context, core.commit().min(core.durable()), &mut out);
            }
        }
        out
    }

    /// When [`Self::attend`] must run next. A `Holds` report can wait until the node wakes for
    /// another reason.
    pub(crate) fn deadline(&self) -> Option<Ticks> {
        self.is_suspect().then_some(self.asked_at + ASK_EVERY_MS)
    }

    /// Forgets a broken connection that was not a link.
    pub(crate) fn connection_broke(&mut self, peer: Identity) {
        if self.quarantined.get(&peer.node).is_some_and(|quarantined| quarantined.identity == peer)
        {
            self.quarantined.remove(&peer.node);
            self.reports.remove(&peer.node);
        }
    }

    pub(crate) fn all_connections_broke(&mut self) {
        self.quarantined.clear();
        self.reports.clear();
    }

    /// Returns the provenance to announce. The node must have no connections.
    pub(crate) fn set_trust(&mut self, trust: Trust) -> Provenance {
        debug_assert_ne!(trust, Trust::Plain, "only a new process or incarnation is plain");
        self.is_catching_up = trust == Trust::Cleared;
        self.says.trust = trust;
        self.is_unstored = true;
        self.says
    }

    /// For a new incarnation, which has no past to doubt. Returns the provenance to announce.
    pub(crate) fn reset(&mut self) -> Provenance {
        let says = Provenance { tag: self.says.tag, ..Provenance::default() };
        let seen = std::mem::take(&mut self.seen);
        *self = Self { says, seen, is_unstored: true, ..Self::default() };
        says
    }

    /// What this node has to store, if that has changed.
    pub(crate) fn take_memory(
        &mut self,
        settings: &ReplicaSettings,
        member_list: &MemberList,
        now: Ticks,
    ) -> Option<Memory> {
        if !std::mem::take(&mut self.is_unstored) || !settings.is_durable {
            return None;
        }
        self.stored_at = now;
        self.seen.retain(|key, _| member_list.get(displaced::node_of(*key)).is_some());
        let mut seen = self.seen.clone();
        seen.extend([displaced::mark_of(settings.identity)]);
        Some(Memory {
            incarnation: settings.identity.incarnation,
            is_suspect: self.was_restored(),
            cut_from: self.cut_from,
            seen,
        })
    }

    pub(crate) fn end_of_doubt_is_stored(&mut self) {
        self.is_doubt_on_disk = false;
    }

    /// The nodes that this node still has to hear while it is suspect.
    pub(crate) fn unheard_peers(&self, context: &Context<'_>) -> Vec<NodeId> {
        let Some(core) = context.core else { return Vec::new() };
        let config = core.newest_config(&self.reports);
        // A founder hears the nodes that were to join: any of them may have got its rank since.
        let joiners = context.awaited_voters;
        let unheard = joiners.iter().filter(|node| !self.reports.contains_key(node));
        let is_founder = is_only_voter(context.settings.identity, &config);
        let unheard = unheard.filter(|_| is_founder).map(|node| (*node, 0));
        // Since the copy was made, any listed node may have got a vote, and newer commits.
        let own = context.settings.identity;
        let listens = self.listens_until.is_none_or(|until| context.now < until)
            && config.is_quorum(|who| who == own);
        let listed = context.member_list.iter().map(|(node, _)| node);
        let listed = listed.filter(|node| *node != own.node && !self.reports.contains_key(node));
        let unheard = unheard.chain(listed.filter(|_| listens).map(|node| (node, 0)));
        let members = core.unreported(&self.reports).into_iter();
        let members = members.map(|who| (who.node, config.rank_of(who)));
        // The first release cannot be asked. A voter without state may just lack its disk.
        let is_excused = |(node, rank): &(NodeId, u32)| {
            self.quarantined.get(node).is_some_and(|it| {
                it.says.is_none() || it.is_stateless && (*rank == 0 || joiners.contains(node))
            })
        };
        let silent = members.chain(unheard).filter(|it| !is_excused(it)).map(|(node, _)| node);
        BTreeSet::from_iter(silent).into_iter().collect()
    }

    fn tell_holds(&mut self, context: &Context<'_>, entry: EntryIndex, out: &mut Vec<Effect>) {
        if entry <= self.holds || context.now < self.holds_at + HOLDS_EVERY_MS {
            return;
        }
        self.holds = entry;
        self.holds_at = context.now;
        // A peer that got this report must not find less in the next handshake.
        self.says.end = self.says.end.max(entry);
        out.extend([Effect::StoreCommit, Effect::Announce(self.says)]);
        let links = context.links.values().filter(|link| link.provenance.is_some());
        out.extend(links.map(|link| Effect::Send(link.identity, PeerMessage::Holds { entry })));
    }

    /// Ends the doubt once the disk has every entry that the node may have lost.
    fn look_at_catching_up(&mut self, context: &Context<'_>, core: &Core) -> Option<Effect> {
        if !self.is_catching_up && self.cut_from.is_none() {
            return None;
        }
        if core.bound().is_some() {
            let is_blocking = core.is_quorum_waiting() || loss::could_claim(context.record, core);
            let gives_up = self.has_waited_enough(context, is_blocking && !context.is_held);
            return gives_up.then_some(Effect::AcceptLoss);
        }
        if self.is_catching_up {
            self.skip_runs(context.settings.identity, core.term());
        }
        self.is_catching_up = false;
        self.cut_from = None;
        self.blocking_since = None;
        self.is_unstored = true;
        self.is_doubt_on_disk = context.settings.is_durable;
        Some(Effect::Remember)
    }

    /// Whether a connected quorum has waited for `accept_loss_after_ms` without a break.
    fn has_waited_enough(&mut self, context: &Context<'_>, is_blocking: bool) -> bool {
        let (now, limit) = (context.now, context.settings.accept_loss_after_ms);
        let since = &mut self.blocking_since;
        *since = since.or(Some(now)).filter(|_| is_blocking && limit > 0);
        since.take_if(|since| now - *since >= limit).is_some()
    }

    /// Tells a peer that it had more.
    fn accuse(&mut self, peer: Identity, now: Ticks, out: &mut Vec<Effect>) {
        debug_assert!(self.is_quarantined(peer.node), "accused {peer:?} takes part");
        let mut run = 0;
        if let Some(quarantined) = self.quarantined.get_mut(&peer.node) {
            quarantined.told_at = Some(now);
            run = quarantined.says.map_or(0, |says| says.run);
        }
        if let Some(seen) = self.seen.get_mut(&peer.node) {
            if !seen.is_older {
                warn!(
                    node = peer.node.0,
                    "a node reconnected with older data than it had before, and is suspected of \
                     data loss"
                );
            }
            // Runs that it skipped before this one prove nothing.
            self.is_unstored |= !seen.is_older || seen.run < run;
            (seen.is_older, seen.run) = (true, seen.run.max(run));
        }
        out.push(Effect::Send(peer, PeerMessage::Disk(DiskReport::HadMore)));
        out.push(Effect::Remember);
    }

    fn hear_disk_report(
        &mut self,
        context: &Context<'_>,
        from: Identity,
        disk_report: &DiskReport,
        out: &mut Vec<Effect>,
    ) {
        let is_linked = context.link(from).is_some();
        match (disk_report, self.says.trust) {
            // This node has since received everything that it lacked. The peer may have been down
            // for long, and may no longer be a member: its old record must not stop the cluster.
            (DiskReport::HadMore, Trust::Plain) if context.has_arrived => {
                out.push(Effect::Trust(Trust::Cleared));
            }
            (DiskReport::HadMore, Trust::Plain) => {
                warn!(
                    node = from.node.0,
                    "a peer's record shows that this node was restored from an old copy, so it \
                     cannot vote yet. Start all other nodes"
                );
                out.extend([Effect::Trust(Trust::Suspect), Effect::HoldBack]);
            }
            (DiskReport::Replaced, Trust::Suspect) => {
                warn!(
                    "the cluster continued without this node, which now replaces its state with \
                     the cluster's"
                );
                out.push(Effect::Rejoin);
            }
            (&DiskReport::Log { last, last_term, term, ref config, .. }, _) if !is_linked => {
                let report = Report { end: (last_term, last), term, config: config.clone() };
                self.reports.insert(from.node, report);
                self.look_at_reports(context, out);
            }
            // The question is resolved, but the sender does not know that and has dropped the link.
            (DiskReport::Log { .. } | DiskReport::Replaced, _) if is_linked => {
                out.push(Effect::Relink);
            }
            _ => {}
        }
    }

    /// A node that kept its identity for a promise may have had a state under it, if its disk was
    /// rolled back to that moment. It has nothing to lose, so it becomes a new incarnation.
    fn hear_without_state(&self, from: Identity, disk_report: &DiskReport) -> Option<Effect> {
        if *disk_report != DiskReport::HadMore || !self.has_run_before() {
            return None;
        }
        warn!(
            node = from.node.0,
            "a peer's record shows that this node was restored from an old copy, so it rejoins \
             with an empty state"
        );
        Some(Effect::Rejoin)
    }

    /// Clears this node once every member has answered.
    fn look_at_reports(&mut self, context: &Context<'_>, out: &mut Vec<Effect>) {
        let Some(core) = context.core.filter(|_| self.is_suspect()) else { return };
        let mut forgotten = core.forgotten(&self.reports);
        // An earlier release cannot use this node's qualified vote, so its own rule holds.
        if let CoreInput::Forgot { bound, .. } = &mut forgotten
            && self.quarantined.keys().any(|peer| !context.peers.reads_qualified_votes(*peer))
        {
            *bound = self.reports.values().map(|report| report.end).max().unwrap_or_default();
        }
        let has_log =
            |node| self.quarantined.get(&node).is_some_and(|it: &Quarantined| !it.is_stateless);
        let is_here = |who: Identity| who == core.identity() || has_log(who.node);
        let is_blocking = core.newest_config(&self.reports).is_quorum(is_here)
            || loss::could_claim(context.record, core);
        let is_complete = self.unheard_peers(context).is_empty();
        if !is_complete && !self.has_waited_enough(context, is_blocking && !context.is_held) {
            return;
        }
        if let (CoreInput::Forgot { term, .. }, false) = (&mut forgotten, is_complete) {
            term.0 += UNKNOWN_TERMS;
        }
        out.push(Effect::Restored(Box::new(forgotten)));
        if !is_complete {
            out.push(Effect::AcceptLoss);
        }
        out.push(Effect::Clear);
    }
}

/// A member's answer to a suspect.
pub(crate) fn disk_report(core: &Core) -> DiskReport {
    if core.has_committed_in_term() && core.has_storing_quorum() {
        return DiskReport::Replaced;
    }
    let Report { end: (last_term, last), term, config } = core.report();
    DiskReport::Log { last, last_term, term, is_led: core.leader().is_some(), config }
}

/// A suspect reports too, so that both know whose log is newer if it comes to `recover`.
fn ask(peer: Identity) -> [Effect; 2] {
    [Effect::Send(peer, PeerMessage::AskDisk), Effect::Report(peer)]
}
