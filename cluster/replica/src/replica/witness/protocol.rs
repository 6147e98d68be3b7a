//! The exchange between a node and its witnesses: which connections become links, the questions and
//! testimonies about a disk, and the changes of trust that follow. The parent module has the rules.

use std::collections::BTreeSet;

use quorate_consensus::{Identity, Input as CoreInput, NodeId, Report, Ticks};
use quorate_planted::plant;

use super::super::api::Output;
use super::super::message::{PeerMessage, Standing};
use super::super::{Replica, Stage};
use super::{Aside, Memory, Provenance, Testimony, Trust, Witness, displaced};
use crate::logging::{info, warn};

/// How often a node in question asks, ms.
const ASK_EVERY_MS: Ticks = 50;

/// The shortest interval between two `Holds` messages of a node, ms.
const HOLDS_EVERY_MS: Ticks = 1_000;

/// The shortest interval between two periodic writes of the peers' `Holds` reports, ms.
const STORE_EVERY_MS: Ticks = 10_000;

/// A restored node that stops waiting skips this many terms, which absent nodes may have used. Two
/// histories with the same term could not be told apart.
const UNKNOWN_TERMS: u64 = 1 << 12;

impl Replica {
    /// A peer has connected, with its provenance if its release sends one. The connection becomes a
    /// link, unless one of the two nodes is in question.
    pub(in super::super) fn meet(&mut self, peer: Identity, says: Option<Provenance>) {
        assert!(peer.node != self.node.identity().node, "a link to itself");
        if let Some(old) = self.node.links.get(&peer.node).map(|link| link.identity) {
            self.link_broke(old);
        }
        if let Some(says) = says {
            self.look_for_old_disk(peer, &says);
        }
        let witness = &mut self.node.witness;
        witness.aside.remove(&peer.node);
        witness.reports.remove(&peer.node);
        let uncleared = says.filter(|says| says.trust != Trust::Cleared);
        let had_more = uncleared.is_some_and(|says| witness.had_more(peer, &says));
        plant!(self.node.settings, OlderDiskAccepted, had_more = false);
        let is_in_question = says.is_some_and(|says| says.trust == Trust::InQuestion);
        if !had_more && !is_in_question && !self.node.witness.is_in_question() {
            if let Some(says) = says {
                self.make_room_for(peer);
                self.node.witness.note(peer, &says);
            }
            self.link_up(peer, says);
            return self.remember();
        }
        self.node.witness.aside.insert(peer.node, Aside::new(peer, says));
        if had_more {
            self.accuse(peer);
        }
        if self.node.witness.is_in_question() && says.is_some() {
            self.ask_witness(peer);
        }
    }

    /// The nodes that this node still has to hear while it is in question.
    pub(in super::super) fn silent_witnesses(&self) -> Vec<NodeId> {
        let Stage::Member(member) = &self.stage else { return Vec::new() };
        let (witness, core) = (&self.node.witness, member.core());
        let config = core.newest_config(&witness.reports);
        // A founder hears the nodes that were to join: any of them may have got its rank since.
        let joiners = &self.node.awaited_voters;
        let unheard = joiners.iter().filter(|node| !witness.reports.contains_key(node));
        let unheard = unheard.filter(|_| self.node.is_only_voter(&config)).map(|node| (*node, 0));
        let members = core.unreported(&witness.reports).into_iter();
        let members = members.map(|who| (who.node, config.rank_of(who)));
        // The first release cannot be asked. A voter without state may just lack its disk.
        let is_excused = |(node, rank): &(NodeId, u32)| {
            witness.aside.get(node).is_some_and(|it| {
                it.says.is_none() || it.is_stateless && (*rank == 0 || joiners.contains(node))
            })
        };
        let silent = members.chain(unheard).filter(|it| !is_excused(it)).map(|(node, _)| node);
        BTreeSet::from_iter(silent).into_iter().collect()
    }

    /// Starts a node that restored its state from its disk.
    pub(in super::super) fn come_back(&mut self) {
        self.adopt_stored_records();
        let is_founding = !self.node.awaited_voters.is_empty();
        if is_founding {
            self.node.witness.says.trust = Trust::InQuestion;
        }
        if let (Stage::Member(member), Some(end)) = (&mut self.stage, self.node.witness.cut_from) {
            member.log_was_cut(end);
        }
        let says = self.node.witness.says;
        self.node.output(Output::Provenance(says));
        if self.node.witness.is_in_question() {
            let why = if is_founding {
                "stopped during the cluster's first start"
            } else {
                "may have been restored from an old copy"
            };
            warn!(
                "this node {why}, and cannot vote until the other nodes have reported their log \
                 positions"
            );
            self.hold_back(true);
            self.look_at_testimonies(); // a single node has no witnesses to ask
        }
    }

    /// Forgets a broken connection that was not a link.
    pub(in super::super) fn aside_broke(&mut self, peer: Identity) {
        let aside = &mut self.node.witness.aside;
        if aside.get(&peer.node).is_some_and(|aside| aside.identity == peer) {
            aside.remove(&peer.node);
            self.node.witness.reports.remove(&peer.node);
        }
    }

    /// Handles messages about disks, and drops those of peers that are not linked. Returns false if
    /// the caller must handle the message.
    pub(in super::super) fn hear_of_disks(
        &mut self,
        from: Identity,
        message: &PeerMessage,
    ) -> bool {
        let is_linked = self.node.is_linked(from);
        let aside = self.node.witness.aside.get(&from.node);
        let aside = aside.filter(|aside| aside.identity == from).copied();
        match message {
            _ if !is_linked && aside.is_none() => return true, // late, from an old connection
            PeerMessage::AskDisk => {
                if is_linked {
                    self.set_aside(from); // the peer came into question after it connected
                }
                self.testify(from);
            }
            PeerMessage::Disk(testimony) => self.hear_testimony(from, testimony),
            PeerMessage::Holds { entry } => {
                let seen = self.node.witness.seen.get_mut(&from.node);
                let seen = seen.filter(|seen| seen.incarnation == from.incarnation);
                if let Some(seen) = seen.filter(|seen| seen.held < *entry) {
                    seen.held = *entry;
                    self.node.witness.is_unstored = true; // at the latest when the link breaks
                }
            }
            _ if is_linked => return false,
            PeerMessage::Standing(
                Standing::Blank | Standing::Claiming(_) | Standing::Joining { .. },
            ) if self.node.witness.is_in_question() => {
                let aside = self.node.witness.aside.entry(from.node);
                aside.and_modify(|aside| aside.is_stateless = true);
                self.look_at_testimonies();
            }
            // The peer treats this connection as a link: it missed that it is in question, or it
            // asked before it was cleared.
            _ => match aside.and_then(|aside| aside.told_at) {
                Some(told_at) if self.node.now >= told_at + ASK_EVERY_MS => self.accuse(from),
                None if self.node.witness.is_in_question() => {}
                None if matches!(self.stage, Stage::Member(_)) => self.testify(from),
                // Only a testimony makes the peer reconnect, and a node without state has none.
                None => self.relink(),
                Some(_) => {}
            },
        }
        true
    }

    /// A linked peer came into question.
    fn set_aside(&mut self, peer: Identity) {
        debug_assert!(self.node.is_linked(peer), "{peer:?} has no link to set aside");
        let says = self.node.links.get(&peer.node).and_then(|link| link.provenance);
        let says = says.map(|says| Provenance { trust: Trust::InQuestion, ..says });
        self.link_broke(peer);
        self.node.witness.aside.insert(peer.node, Aside::new(peer, says));
    }

    /// Periodic work: asks the witnesses, or reports how much of the log this node holds.
    pub(in super::super) fn attend_witnesses(&mut self) {
        let now = self.node.now;
        if self.node.witness.is_in_question() {
            if now < self.node.witness.asked_at + ASK_EVERY_MS {
                return;
            }
            self.node.witness.asked_at = now;
            let asides = self.node.witness.aside.values().filter(|aside| aside.says.is_some());
            for peer in asides.map(|aside| aside.identity).collect::<Vec<_>>() {
                self.ask_witness(peer);
            }
            return self.look_at_testimonies();
        }
        if !matches!(self.stage, Stage::Member(_)) {
            return;
        }
        self.look_at_catching_up();
        if now >= self.node.witness.stored_at + STORE_EVERY_MS {
            self.remember();
        }
        let Stage::Member(member) = &self.stage else { return };
        if member.waits_for_disk(&self.node) {
            return; // the core counts a received state as held, but a crash would still lose it
        }
        let holds = member.core().commit().min(member.core().durable());
        let witness = &mut self.node.witness;
        if holds <= witness.holds || now < witness.holds_at + HOLDS_EVERY_MS {
            return;
        }
        (witness.holds, witness.holds_at) = (holds, now);
        // A peer that got this report must not find less in the next handshake.
        witness.says.end = witness.says.end.max(holds);
        let says = witness.says;
        member.persist_commit(&mut self.node);
        self.node.output(Output::Provenance(says));
        let links = self.node.links.values().filter(|link| link.provenance.is_some());
        for peer in links.map(|link| link.identity).collect::<Vec<_>>() {
            self.node.send(peer, PeerMessage::Holds { entry: holds });
        }
    }

    /// Ends the doubt once the disk has every entry that the node may have lost.
    fn look_at_catching_up(&mut self) {
        let Stage::Member(member) = &self.stage else { return };
        let (own, core, witness) = (self.node.identity(), member.core(), &mut self.node.witness);
        if !witness.is_catching_up && witness.cut_from.is_none() {
            return;
        }
        if core.bound().is_some() {
            let is_blocking = core.is_quorum_waiting();
            if self.has_waited_enough(is_blocking) {
                self.accept_loss();
            }
            return;
        }
        if witness.is_catching_up {
            witness.skip_runs(own, core.term());
        }
        witness.is_catching_up = false;
        witness.cut_from = None;
        witness.blocking_since = None;
        witness.is_unstored = true;
        witness.is_doubt_on_disk = self.node.settings.is_durable;
        self.remember();
    }

    /// Whether a connected quorum has waited for `accept_loss_after_ms` without a break.
    fn has_waited_enough(&mut self, is_blocking: bool) -> bool {
        let (now, limit) = (self.node.now, self.node.settings.accept_loss_after_ms);
        let since = &mut self.node.witness.blocking_since;
        *since = since.or(Some(now)).filter(|_| is_blocking && limit > 0);
        since.take_if(|since| now - *since >= limit).is_some()
    }

    fn accept_loss(&mut self) {
        let Stage::Member(member) = &mut self.stage else { return };
        warn!(
            after_index = self.node.applier.applied().0,
            "acknowledged commits may be lost: accept_loss_after has expired, so this node \
             continues without the nodes that may have its missing log entries"
        );
        member.accept_loss(&self.node);
    }

    /// The newest [`Output::Remember`] is on disk, and does not put this node in question. A
    /// cleared node is not ready before that.
    pub fn end_of_doubt_is_stored(&mut self) {
        self.node.witness.is_doubt_on_disk = false;
    }

    /// When [`Self::attend_witnesses`] must run next. A `Holds` report can wait until the node
    /// wakes for another reason.
    pub(in super::super) fn next_question(&self) -> Option<Ticks> {
        let witness = &self.node.witness;
        witness.is_in_question().then_some(witness.asked_at + ASK_EVERY_MS)
    }

    /// Outputs this node's [`Memory`] for storage, if it has changed.
    pub(in super::super) fn remember(&mut self) {
        let witness = &mut self.node.witness;
        if !std::mem::take(&mut witness.is_unstored) || !self.node.settings.is_durable {
            return;
        }
        witness.stored_at = self.node.now;
        let listed = |key: &NodeId| self.node.roster.get(displaced::node_of(*key)).is_some();
        witness.seen.retain(|key, _| listed(key));
        let is_in_question = witness.is_in_question() || witness.is_catching_up;
        let cut_from = witness.cut_from;
        let mut seen = witness.seen.clone();
        seen.extend([displaced::mark_of(self.node.identity())]);
        let incarnation = self.node.identity().incarnation;
        let memory = Memory { incarnation, is_in_question, cut_from, seen };
        self.node.output(Output::Remember(memory));
    }

    /// Resets the provenance for a new incarnation, which has no past to doubt.
    pub(in super::super) fn begin_plainly(&mut self) {
        self.node.await_voters(Vec::new());
        let witness = &mut self.node.witness;
        let says = Provenance { tag: witness.says.tag, ..Provenance::default() };
        let seen = std::mem::take(&mut witness.seen);
        *witness = Witness { says, seen, is_unstored: true, ..Witness::default() };
        self.node.output(Output::Provenance(says));
    }

    /// Tells a peer that it had more.
    fn accuse(&mut self, peer: Identity) {
        debug_assert!(self.node.witness.is_aside(peer.node), "accused {peer:?} takes part");
        let now = self.node.now;
        let witness = &mut self.node.witness;
        let mut run = 0;
        if let Some(aside) = witness.aside.get_mut(&peer.node) {
            aside.told_at = Some(now);
            run = aside.says.map_or(0, |says| says.run);
        }
        if let Some(seen) = witness.seen.get_mut(&peer.node) {
            if !seen.is_older {
                warn!(
                    node = peer.node.0,
                    "a node reconnected with older data than it had before, and is suspected of \
                     data loss"
                );
            }
            // Runs that it skipped before this one prove nothing.
            witness.is_unstored |= !seen.is_older || seen.run < run;
            (seen.is_older, seen.run) = (true, seen.run.max(run));
        }
        self.node.output(Output::send(peer, PeerMessage::Disk(Testimony::HadMore)));
        self.remember();
    }

    fn ask_witness(&mut self, peer: Identity) {
        debug_assert!(self.node.witness.is_in_question(), "{peer:?} is asked without a doubt");
        self.node.output(Output::send(peer, PeerMessage::AskDisk));
        self.testify(peer); // so that both know whose log is newer, if it comes to `recover`
    }

    /// Tells a peer that is set aside what this node has.
    fn testify(&mut self, peer: Identity) {
        debug_assert!(self.node.witness.is_aside(peer.node), "a testimony for linked {peer:?}");
        let Stage::Member(member) = &self.stage else {
            // The standing says that this node has no log.
            return self.node.output(Output::send(peer, PeerMessage::Standing(self.standing())));
        };
        let core = member.core();
        let testimony = if core.has_committed_in_term() && core.has_storing_quorum() {
            Testimony::Replaced
        } else {
            let Report { end: (last_term, last), term, config } = core.report();
            Testimony::Log { last, last_term, term, is_led: core.leader().is_some(), config }
        };
        self.node.output(Output::send(peer, PeerMessage::Disk(testimony)));
    }

    fn hear_testimony(&mut self, from: Identity, testimony: &Testimony) {
        let Stage::Member(member) = &self.stage else {
            return self.hear_testimony_without_state(from, testimony);
        };
        match (testimony, self.node.witness.says.trust) {
            // This node has since received everything that it lacked. The witness may have been
            // away for long, and may no longer be a member: its old record must not stop the
            // cluster.
            (Testimony::HadMore, Trust::Plain) if member.has_arrived() => {
                self.trust(Trust::Cleared);
            }
            (Testimony::HadMore, Trust::Plain) => self.come_into_question(from),
            (Testimony::Replaced, Trust::InQuestion) => {
                warn!(
                    "the cluster continued without this node, which now replaces its state with \
                     the cluster's"
                );
                let (genesis, epoch) = (member.genesis().clone(), self.node.epoch);
                self.be_reborn(genesis, epoch);
            }
            (&Testimony::Log { last, last_term, term, ref config, .. }, _)
                if !self.node.is_linked(from) =>
            {
                let report = Report { end: (last_term, last), term, config: config.clone() };
                self.node.witness.reports.insert(from.node, report);
                self.look_at_testimonies();
            }
            // The question is resolved, but the sender does not know that and has dropped the link.
            (Testimony::Log { .. } | Testimony::Replaced, _) if self.node.is_linked(from) => {
                self.relink();
            }
            _ => {}
        }
    }

    /// A node that kept its identity for a promise may have had a state under it, if its disk was
    /// put back to that moment. It has nothing to lose, so it becomes a new incarnation.
    fn hear_testimony_without_state(&mut self, from: Identity, testimony: &Testimony) {
        if *testimony != Testimony::HadMore || !self.node.witness.has_run_before() {
            return;
        }
        warn!(
            node = from.node.0,
            "a peer's record shows that this node was restored from an old copy, so it rejoins \
             with an empty state"
        );
        if let Stage::Joining(joining) = &self.stage {
            return self.be_reborn(joining.genesis.clone(), self.node.epoch);
        }
        self.break_links();
        self.take_new_identity();
    }

    /// Clears this node once every member has answered.
    fn look_at_testimonies(&mut self) {
        let Stage::Member(member) = &self.stage else { return };
        let (witness, core) = (&self.node.witness, member.core());
        if !witness.is_in_question() {
            return;
        }
        let mut forgotten = core.forgotten(&witness.reports);
        // An earlier release cannot use this node's qualified vote, so its own rule holds.
        if let CoreInput::Forgot { bound, .. } = &mut forgotten
            && witness.aside.keys().any(|peer| witness.is_earlier_release(*peer))
        {
            *bound = witness.reports.values().map(|report| report.end).max().unwrap_or_default();
        }
        let has_log = |node| witness.aside.get(&node).is_some_and(|it: &Aside| !it.is_stateless);
        let is_here = |who: Identity| who == core.identity() || has_log(who.node);
        let is_blocking = core.newest_config(&witness.reports).is_quorum(is_here);
        let is_complete = self.silent_witnesses().is_empty();
        if !is_complete && !self.has_waited_enough(is_blocking) {
            return;
        }
        if let (CoreInput::Forgot { term, .. }, false) = (&mut forgotten, is_complete) {
            term.0 += UNKNOWN_TERMS;
        }
        if let Stage::Member(member) = &mut self.stage {
            member.disk_was_restored(&mut self.node, forgotten);
        }
        if !is_complete {
            self.accept_loss();
        }
        self.be_cleared();
    }

    /// A witness knows that this node once had more than its disk has.
    fn come_into_question(&mut self, from: Identity) {
        debug_assert_eq!(self.node.witness.says.trust, Trust::Plain, "doubted a second time");
        warn!(
            node = from.node.0,
            "a peer's record shows that this node was restored from an old copy, so it cannot vote \
             yet. Start all other nodes"
        );
        self.trust(Trust::InQuestion);
        self.hold_back(true);
    }

    /// Clears this node: nothing that it may lack can do harm. Does nothing unless it is in
    /// question.
    pub(in super::super) fn be_cleared(&mut self) {
        if !self.node.witness.is_in_question() {
            return;
        }
        info!("this node is taking part again, and is fetching any log entries that it lacks");
        self.trust(Trust::Cleared);
        self.hold_back(false);
    }

    /// A node that takes no part must not lead either, regardless of its rank.
    fn hold_back(&mut self, on: bool) {
        let on = on || self.node.vetoed;
        if let Stage::Member(member) = &mut self.stage {
            member.veto(&mut self.node, on);
        }
    }

    /// Changes this node's trust, and reconnects to all peers with the new provenance.
    fn trust(&mut self, trust: Trust) {
        debug_assert_ne!(trust, Trust::Plain, "only a new process or incarnation is plain");
        self.break_links();
        let witness = &mut self.node.witness;
        witness.is_catching_up = trust == Trust::Cleared;
        witness.says.trust = trust;
        witness.is_unstored = true;
        let says = witness.says;
        self.remember();
        self.node.output(Output::Provenance(says));
        self.node.output(Output::Relink);
    }

    fn relink(&mut self) {
        self.break_links();
        self.node.output(Output::Relink);
    }

    /// Drops all links, so that no further message on the existing connections counts.
    fn break_links(&mut self) {
        let peers: Vec<Identity> = self.node.links.values().map(|link| link.identity).collect();
        peers.into_iter().for_each(|peer| self.link_broke(peer));
        debug_assert!(self.node.links.is_empty(), "links are left: {:?}", self.node.links);
        self.node.witness.aside.clear();
        self.node.witness.reports.clear();
    }
}
