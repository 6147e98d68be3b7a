//! Rolled-back disks: does a node that starts from its disk hold the newest state it ever had?
//!
//! A node's promises (its votes, and entries that others counted on) are on its disk. If its folder
//! or its whole machine is rolled back to an earlier state, the promises are gone, although the
//! disk looks intact. If the node took part as before, commits made with its help could be lost,
//! and two leaders could be elected in one term. So the other nodes act as its witnesses:
//!
//! * In each handshake a node reports how often it was started from its disk, and where its log
//!   ended ([`Provenance`]). Its peers store that on their disks, together with the newest entry
//!   that it has reported holding since ([`Seen`]). A node that comes back with less is told so
//!   before any of its messages count.
//! * The witnesses that know more may be away. But copied files can be told from the originals, so
//!   a node that finds copies asks on its own. So does a node that cannot read its [`Memory`].
//!
//! ```text
//!             a peer knows more          enough witnesses have answered
//!   Plain ------------------------> InQuestion -----------------------------------> Cleared
//!     its files are copies ---------^   |
//!                                       | a leader goes on without it
//!                                       +------------------------> a new incarnation, which joins
//! ```
//!
//! A node in question takes no part: its connections are not links, and it may not lead. It
//! repeatedly asks every connected peer for a [`Testimony`]. Usually a leader has a quorum without
//! it. The node then joins as a new incarnation, and no promise of the old one counts any more.
//!
//! Otherwise its vote may be needed. Every entry that it helped to commit is in the log of another
//! node of that quorum. Once the peers that answered are a quorum by themselves, or all have
//! answered, the newest of their logs has all these entries. The node then keeps its identity, with
//! two restrictions: it votes for no candidate with a log older than that one, and in no term that
//! any of the peers knew. This is safe provided that no leader exists that might still count on the
//! node's earlier acknowledgements.
//!
//! A witness keeps its doubt until the node comes with a disk that has caught up. The claim of a
//! cleared process is not enough: that process may be killed before its disk records any doubt. The
//! witness need not be connected at the right moment: a node that has caught up *skips* run
//! numbers, in the write that ends its own doubt, so every later handshake shows it.
//!
//! One case cannot be detected: the whole disk was rolled back, so that its files are the same, and
//! none of the witnesses that saw a newer state is connected. Each start without them also counts
//! as a run. Once the node has made up for the runs that it lost, only the entries that it reported
//! holding can reveal the rollback.

use std::collections::BTreeMap;

use quorate_consensus::{
    Config, Core, EntryIndex, Identity, Incarnation, Input as CoreInput, NodeId, Role, Term, Ticks,
};
use tracing::{info, warn};

use super::api::{Output, ReplicaSettings};
use super::message::PeerMessage;
use super::planted::ReplicaBug;
use super::{Replica, Stage};

/// A node's account, in each handshake, of the state that it started with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Provenance {
    /// How often its incarnation was started from this disk before, plus the runs that it skipped.
    pub run: u32,
    /// A random number of this process, which distinguishes a reconnect from a restart.
    pub tag: u32,
    /// Its log reached at least this far when it started, or when it last sent `Holds`.
    pub end: EntryIndex,
    /// Whether it may have had more.
    pub trust: Trust,
}

/// Whether a node's disk has the newest state that the node ever had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// There is no reason to doubt it.
    #[default]
    Plain,
    /// It is unknown. The node takes no part until that is resolved.
    InQuestion,
    /// It was in question, and nothing that it may lack can do harm.
    Cleared,
}

/// A witness's record of the newest incarnation of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Which incarnation.
    pub incarnation: Incarnation,
    /// The run of its newest [`Provenance`].
    pub run: u32,
    /// The tag of its newest [`Provenance`].
    pub tag: u32,
    /// The newest committed entry that it reported having on its disk.
    pub held: EntryIndex,
    /// It came back with less, and was not started since from a disk that has caught up.
    pub is_older: bool,
}

/// The records that a node keeps on its disk about other nodes and about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The node's incarnation.
    pub incarnation: Incarnation,
    /// This node is in question.
    pub is_in_question: bool,
    /// Its records of other nodes. Under its own id, `run` is the number of runs that it skipped.
    pub seen: BTreeMap<NodeId, Seen>,
}

/// A witness's answer to a node in question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Testimony {
    /// The receiver once had more than it reports now. Sent unsolicited.
    HadMore,
    /// The sender leads and does not need the receiver's vote. The receiver must join as a new
    /// incarnation.
    Replaced,
    /// The end of the sender's log, which may hold entries that the receiver lost.
    Log {
        /// Its last entry.
        last: EntryIndex,
        /// The term of that entry.
        last_term: Term,
        /// The sender's term.
        term: Term,
        /// The sender knows of a leader.
        is_led: bool,
        /// The newest configuration in that log.
        config: Config,
    },
}

/// How often a node in question asks, ms.
const ASK_EVERY_MS: Ticks = 50;

/// The shortest interval between two `Holds` messages of a node, ms.
const HOLDS_EVERY_MS: Ticks = 1_000;

/// The shortest interval between two periodic writes of the peers' `Holds` reports, ms.
const STORE_EVERY_MS: Ticks = 10_000;

/// A node has caught up once it is this many runs ahead of the run that came with less. Restarts
/// alone do not get there: the node stores the doubt as soon as it learns of it.
const RUNS_AHEAD: u32 = 1 << 10;

/// A connected peer that is not linked, because one of the two nodes is in question.
#[derive(Clone, Copy, Debug)]
struct Aside {
    identity: Identity,
    /// `None` if the peer's release sends no provenance.
    says: Option<Provenance>,
    /// When the peer was last told that it had more.
    told_at: Option<Ticks>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Witness {
    says: Provenance,
    seen: BTreeMap<NodeId, Seen>,
    /// The records have changed since they were stored.
    is_unstored: bool,
    stored_at: Ticks,
    /// The configuration with which `seen` was compared last.
    config: Option<Config>,
    aside: BTreeMap<NodeId, Aside>,
    /// While this node is in question: each peer's newest answer; `None` from the first release.
    answers: BTreeMap<Identity, Option<Testimony>>,
    asked_at: Ticks,
    /// The node is cleared, but its disk does not yet have all entries that it may have lost.
    is_catching_up: bool,
    /// The entry in this node's last `Holds` message; `holds_at` is when it was sent.
    holds: EntryIndex,
    holds_at: Ticks,
}

impl Witness {
    /// A node without a past.
    pub(super) fn new(settings: &ReplicaSettings) -> Self {
        let says = Provenance { tag: settings.run, ..Provenance::default() };
        Self { says, ..Self::default() }
    }

    /// A node that was started `run` times before from its disk, where its log ends at `end`.
    pub(super) fn restored(
        settings: &ReplicaSettings,
        run: u32,
        end: EntryIndex,
        memory: Memory,
    ) -> Self {
        let is_in_question =
            memory.is_in_question && !settings.planted(ReplicaBug::OlderDiskAccepted);
        let trust = if is_in_question { Trust::InQuestion } else { Trust::Plain };
        let run = run.saturating_add(skipped_runs(&memory.seen, settings.identity));
        let says = Provenance { run, tag: settings.run, end, trust };
        Self { says, seen: memory.seen, ..Self::default() }
    }

    pub(super) fn is_in_question(&self) -> bool {
        self.says.trust == Trust::InQuestion
    }

    /// Whether this node is connected but set aside, because a disk is in question.
    pub(super) fn is_aside(&self, node: NodeId) -> bool {
        self.aside.contains_key(&node)
    }

    /// The end and the configuration of the newest log known here. Only that configuration counts:
    /// its members could elect the node that has this log, and members of other configurations may
    /// be gone for good.
    fn newest_log<'a>(&'a self, core: &'a Core) -> ((Term, EntryIndex), &'a Config) {
        let (last, last_term) = core.last();
        let mut newest = ((last_term, last), core.config());
        for answer in self.answers.values().flatten() {
            if let Testimony::Log { last, last_term, config, .. } = answer
                && (*last_term, *last) > newest.0
            {
                newest = ((*last_term, *last), config);
            }
        }
        newest
    }

    /// Whether this peer once had more than it reports now, even if it is cleared.
    fn had_more(&self, peer: Identity, says: &Provenance) -> bool {
        let seen = self.seen.get(&peer.node).filter(|seen| seen.incarnation == peer.incarnation);
        let Some(seen) = seen else { return false };
        let is_same_process = says.tag == seen.tag && says.run == seen.run;
        let is_still_older = seen.is_older && says.run < seen.run.saturating_add(RUNS_AHEAD);
        is_still_older || !is_same_process && says.run <= seen.run || says.end < seen.held
    }

    /// Records the provenance of a peer that takes part.
    fn note(&mut self, peer: Identity, says: &Provenance) {
        let &Provenance { run, tag, end, trust } = says;
        let before = self.seen.get(&peer.node);
        let before = before.filter(|seen| seen.incarnation == peer.incarnation);
        // A cleared peer may have less than it once reported.
        let held = before.map_or(EntryIndex(0), |seen| seen.held);
        let held = if trust == Trust::Cleared { held.min(end) } else { held };
        let incarnation = peer.incarnation;
        let is_older = trust == Trust::Cleared && self.had_more(peer, says);
        let seen = Seen { incarnation, run, tag, held, is_older };
        self.is_unstored |= before != Some(&seen);
        self.seen.insert(peer.node, seen);
    }

    /// The disk now has everything that this node may have lost, as of this term. The next process
    /// shows that by its run number.
    fn end_catching_up(&mut self, own: Identity, term: Term) {
        let more = run_after_catching_up(self.says.run, term) - self.says.run;
        let run = skipped_runs(&self.seen, own).saturating_add(more);
        let incarnation = own.incarnation;
        let seen = Seen { incarnation, run, tag: 0, held: EntryIndex(0), is_older: false };
        self.seen.insert(own.node, seen);
        (self.is_catching_up, self.is_unstored) = (false, true);
    }
}

impl Replica {
    /// A peer has connected, with its provenance if its release sends one. The connection becomes a
    /// link, unless one of the two nodes is in question.
    pub(super) fn meet(&mut self, peer: Identity, says: Option<Provenance>) {
        assert!(peer.node != self.node.identity().node, "a link to itself");
        if let Some(old) = self.node.links.get(&peer.node).map(|link| link.identity) {
            self.link_broke(old);
        }
        if let Some(says) = says {
            self.look_for_old_disk(peer, &says);
        }
        let witness = &mut self.node.witness;
        witness.aside.remove(&peer.node);
        let uncleared = says.filter(|says| says.trust != Trust::Cleared);
        let had_more = uncleared.is_some_and(|says| witness.had_more(peer, &says))
            && !self.node.settings.planted(ReplicaBug::OlderDiskAccepted);
        let is_in_question = says.is_some_and(|says| says.trust == Trust::InQuestion);
        let witness = &mut self.node.witness;
        if !had_more && !is_in_question && !witness.is_in_question() {
            if let Some(says) = says {
                witness.note(peer, &says);
            }
            self.link_up(peer, says);
            return self.remember();
        }
        witness.aside.insert(peer.node, Aside { identity: peer, says, told_at: None });
        if had_more {
            self.accuse(peer);
        }
        if self.node.witness.is_in_question() {
            if says.is_none() {
                self.node.witness.answers.insert(peer, None);
                self.look_at_testimonies();
            } else {
                self.ask_witness(peer);
            }
        }
    }

    /// Doubts a voter that starts from its disk, if the last incarnation seen of its node was
    /// another one. That incarnation overwrote the record of the voter, and the voter's disk was
    /// away meanwhile.
    fn look_for_old_disk(&mut self, peer: Identity, says: &Provenance) {
        let Stage::Member(member) = &self.stage else { return };
        let witness = &mut self.node.witness;
        let Some(seen) = witness.seen.get_mut(&peer.node) else { return };
        let is_voter = member.core().config().rank_of(peer) > 0;
        if seen.incarnation != peer.incarnation && says.run > 0 && is_voter {
            warn!(node = peer.node.0, "a node came back with another disk than it had last");
            let (incarnation, &Provenance { run, tag, .. }) = (peer.incarnation, says);
            *seen = Seen { incarnation, run, tag, held: EntryIndex(0), is_older: true };
            witness.is_unstored = true;
        }
    }

    /// Forgets an incarnation when another one of its node becomes a voter. Else a new voter that
    /// this node has not met yet would look like an old disk.
    fn forget_the_replaced(&mut self) {
        let Stage::Member(member) = &self.stage else { return };
        let (witness, config) = (&mut self.node.witness, member.core().config());
        if witness.config.as_ref() == Some(config) {
            return;
        }
        let Some(before) = witness.config.replace(config.clone()) else { return };
        let is_new_voter = |who: &Identity| config.rank_of(*who) > 0 && before.rank_of(*who) == 0;
        let mut has_forgotten = false;
        for voter in config.identities().into_iter().filter(is_new_voter) {
            let seen = witness.seen.get(&voter.node);
            if seen.is_some_and(|seen| seen.incarnation != voter.incarnation) {
                witness.seen.remove(&voter.node);
                witness.is_unstored = true;
                has_forgotten = true;
            }
        }
        if has_forgotten {
            self.remember();
        }
    }

    /// The voters that have not answered this node while it is in question.
    pub(super) fn silent_witnesses(&self) -> Vec<NodeId> {
        let Stage::Member(member) = &self.stage else { return Vec::new() };
        let witness = &self.node.witness;
        let (_, config) = witness.newest_log(member.core());
        let is_silent = |who: &Identity| {
            let is_voter = *who != self.node.identity() && config.rank_of(*who) > 0;
            is_voter && !witness.answers.contains_key(who)
        };
        let silent = config.identities().into_iter().filter(is_silent);
        silent.map(|who| who.node).filter(|_| witness.is_in_question()).collect()
    }

    /// Starts a node that restored its state from its disk.
    pub(super) fn come_back(&mut self) {
        let says = self.node.witness.says;
        self.node.output(Output::Provenance(says));
        if self.node.witness.is_in_question() {
            warn!(
                "this node's files were copied: it takes no part until others know if it had more"
            );
            self.hold_back(true);
            self.look_at_testimonies(); // a single node has no witnesses to ask
        }
    }

    /// Forgets a broken connection that was not a link.
    pub(super) fn aside_broke(&mut self, peer: Identity) {
        let aside = &mut self.node.witness.aside;
        if aside.get(&peer.node).is_some_and(|aside| aside.identity == peer) {
            aside.remove(&peer.node);
        }
    }

    /// Handles messages about disks, and drops those of peers that are not linked. Returns false if
    /// the caller must handle the message.
    pub(super) fn hear_of_disks(&mut self, from: Identity, message: &PeerMessage) -> bool {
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
            // The peer treats this connection as a link: it missed that it is in question, or it
            // asked before it was cleared.
            _ => match aside.and_then(|aside| aside.told_at) {
                Some(told_at) if self.node.now >= told_at + ASK_EVERY_MS => self.accuse(from),
                None if !self.node.witness.is_in_question() => self.testify(from),
                _ => {}
            },
        }
        true
    }

    /// A linked peer came into question.
    fn set_aside(&mut self, peer: Identity) {
        let says = self.node.links.get(&peer.node).and_then(|link| link.provenance);
        let says = says.map(|says| Provenance { trust: Trust::InQuestion, ..says });
        self.link_broke(peer);
        self.node.witness.aside.insert(peer.node, Aside { identity: peer, says, told_at: None });
    }

    /// Periodic work: asks the witnesses, or reports how much of the log this node holds.
    pub(super) fn attend_witnesses(&mut self) {
        self.forget_the_replaced();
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
        let Stage::Member(member) = &self.stage else { return };
        if self.node.witness.is_catching_up
            && !member.core().lacks_entries()
            && self.node.persisted == self.node.persisting
        {
            let own = self.node.identity();
            self.node.witness.end_catching_up(own, member.core().term());
            self.remember();
        }
        if now >= self.node.witness.stored_at + STORE_EVERY_MS {
            self.remember();
        }
        let Stage::Member(member) = &self.stage else { return };
        let holds = member.core().commit().min(member.core().durable());
        let witness = &mut self.node.witness;
        if holds <= witness.holds || now < witness.holds_at + HOLDS_EVERY_MS {
            return;
        }
        (witness.holds, witness.holds_at) = (holds, now);
        // A peer that got this report must not find less in the next handshake.
        witness.says.end = witness.says.end.max(holds);
        let says = witness.says;
        self.node.output(Output::Provenance(says));
        let links = self.node.links.values().filter(|link| link.provenance.is_some());
        for peer in links.map(|link| link.identity).collect::<Vec<_>>() {
            self.node.send(peer, PeerMessage::Holds { entry: holds });
        }
    }

    /// When [`Self::attend_witnesses`] must run next. A `Holds` report can wait until the node
    /// wakes for another reason.
    pub(super) fn next_question(&self) -> Option<Ticks> {
        let witness = &self.node.witness;
        witness.is_in_question().then_some(witness.asked_at + ASK_EVERY_MS)
    }

    /// Outputs this node's [`Memory`] for storage, if it has changed.
    pub(super) fn remember(&mut self) {
        let witness = &mut self.node.witness;
        if !std::mem::take(&mut witness.is_unstored) || !self.node.settings.is_durable {
            return;
        }
        witness.stored_at = self.node.now;
        let listed = |node: &NodeId| self.node.roster.get(*node).is_some();
        witness.seen.retain(|node, _| listed(node));
        let is_in_question = witness.is_in_question() || witness.is_catching_up;
        let seen = witness.seen.clone();
        let incarnation = self.node.identity().incarnation;
        self.node.output(Output::Remember(Memory { incarnation, is_in_question, seen }));
    }

    /// Resets the provenance for a new incarnation, which has no past to doubt.
    pub(super) fn begin_plainly(&mut self) {
        let witness = &mut self.node.witness;
        witness.says = Provenance { tag: witness.says.tag, ..Provenance::default() };
        witness.is_unstored = true;
        (witness.holds, witness.holds_at) = (EntryIndex(0), 0);
        witness.aside.clear();
        witness.answers.clear();
        witness.is_catching_up = false;
        let says = witness.says;
        self.node.output(Output::Provenance(says));
    }

    /// Tells a peer that it had more.
    fn accuse(&mut self, peer: Identity) {
        let now = self.node.now;
        let witness = &mut self.node.witness;
        let mut run = 0;
        if let Some(aside) = witness.aside.get_mut(&peer.node) {
            aside.told_at = Some(now);
            run = aside.says.map_or(0, |says| says.run);
        }
        if let Some(seen) = witness.seen.get_mut(&peer.node) {
            if !seen.is_older {
                warn!(node = peer.node.0, "a node came back with less than it had");
            }
            // Runs that it skipped before this one prove nothing.
            witness.is_unstored |= !seen.is_older || seen.run < run;
            (seen.is_older, seen.run) = (true, seen.run.max(run));
        }
        self.node.output(Output::send(peer, PeerMessage::Disk(Testimony::HadMore)));
        self.remember();
    }

    fn ask_witness(&mut self, peer: Identity) {
        self.node.output(Output::send(peer, PeerMessage::AskDisk));
    }

    /// Answers a peer in question.
    fn testify(&mut self, peer: Identity) {
        let Stage::Member(member) = &self.stage else { return };
        let core = member.core();
        let leads = core.role() == Role::Leader && core.has_committed_in_term();
        let testimony = if leads && core.connected_quorum() {
            Testimony::Replaced
        } else {
            let (last, last_term) = core.last();
            let (term, is_led) = (core.term(), core.leader().is_some());
            Testimony::Log { last, last_term, term, is_led, config: core.config().clone() }
        };
        self.node.output(Output::send(peer, PeerMessage::Disk(testimony)));
    }

    fn hear_testimony(&mut self, from: Identity, testimony: &Testimony) {
        let Stage::Member(member) = &self.stage else { return };
        match (testimony, self.node.witness.says.trust) {
            // This node has since received everything that it lacked. The witness may have been
            // away for long, and may no longer be a member: its old record must not stop the
            // cluster.
            (Testimony::HadMore, Trust::Plain) if member.has_arrived() => {
                self.trust(Trust::Cleared);
            }
            (Testimony::HadMore, Trust::Plain) => self.come_into_question(from),
            (Testimony::Replaced, Trust::InQuestion) => {
                warn!("the cluster went on without this node, which takes its state anew");
                let (genesis, epoch) = (member.genesis().clone(), self.node.epoch);
                self.be_reborn(genesis, epoch);
            }
            (Testimony::Log { .. }, Trust::InQuestion) => {
                self.node.witness.answers.insert(from, Some(testimony.clone()));
                self.look_at_testimonies();
            }
            // The question is resolved, but the sender does not know that and has dropped the link.
            (Testimony::Log { .. } | Testimony::Replaced, _) if self.node.is_linked(from) => {
                self.break_links();
                self.node.output(Output::Relink);
            }
            _ => {}
        }
    }

    /// Clears this node once all peers that may have decided something together with it have
    /// answered.
    fn look_at_testimonies(&mut self) {
        let Stage::Member(member) = &self.stage else { return };
        let (witness, core) = (&self.node.witness, member.core());
        if !witness.is_in_question() {
            return;
        }
        let ((newest, config), mut newest_term) = (witness.newest_log(core), Term(0));
        let mut are_enough = has_heard_enough(config, core.identity(), &witness.answers);
        for answer in witness.answers.values().flatten() {
            let Testimony::Log { term, is_led, .. } = answer else { continue };
            newest_term = newest_term.max(*term);
            are_enough &= !is_led;
        }
        if are_enough {
            let ((last_term, last), term) = (newest, newest_term);
            if let Stage::Member(member) = &mut self.stage {
                member.forgot(&mut self.node, CoreInput::Forgot { last, last_term, term });
            }
            self.be_cleared();
        }
    }

    /// A witness knows that this node once had more than its disk has.
    fn come_into_question(&mut self, from: Identity) {
        warn!(
            node = from.node.0,
            "this node's disk was put back to an earlier state, as another node knows: it takes no \
             part until the others are there"
        );
        self.trust(Trust::InQuestion);
        self.hold_back(true);
    }

    /// Clears this node: nothing that it may lack can do harm. Does nothing unless it is in
    /// question.
    pub(super) fn be_cleared(&mut self) {
        if !self.node.witness.is_in_question() {
            return;
        }
        info!("this node's disk has all that matters");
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

    /// Drops all links, so that no further message on the existing connections counts.
    fn break_links(&mut self) {
        let peers: Vec<Identity> = self.node.links.values().map(|link| link.identity).collect();
        peers.into_iter().for_each(|peer| self.link_broke(peer));
        self.node.witness.aside.clear();
        self.node.witness.answers.clear();
    }
}

fn skipped_runs(seen: &BTreeMap<NodeId, Seen>, own: Identity) -> u32 {
    let seen = seen.get(&own.node).filter(|seen| seen.incarnation == own.incarnation);
    seen.map_or(0, |seen| seen.run)
}

/// The run number from which a node continues once it has caught up in this term.
///
/// Witnesses may know higher runs than the disk does, also runs behind an earlier skip. The term
/// gets the node past those: unlike the disk, it did not go back.
fn run_after_catching_up(run: u32, term: Term) -> u32 {
    // Half of the numbers are left for later runs.
    let by_term = term.0.saturating_mul(u64::from(4 * RUNS_AHEAD)).min(1 << 31) as u32;
    run.saturating_add(2 * RUNS_AHEAD).max(by_term)
}

/// Whether the peers that answered know every decision that `own` took part in, in this
/// configuration or later ones. They do if they are a quorum by themselves, or if no other node has
/// a rank.
///
/// It is not enough that the silent nodes and `own` together are no quorum. They may have been a
/// quorum in the next configuration, which no other node ever learned of.
fn has_heard_enough(
    config: &Config,
    own: Identity,
    answers: &BTreeMap<Identity, Option<Testimony>>,
) -> bool {
    let has_answered = |who: Identity| who != own && answers.contains_key(&who);
    let voters = config.identities().into_iter().filter(|who| config.rank_of(*who) > 0);
    config.is_quorum(has_answered) || voters.into_iter().all(|who| who == own || has_answered(who))
}

#[cfg(test)]
mod tests;
