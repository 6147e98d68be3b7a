//! Recovery of a node whose disk was rolled back to an earlier state.
//!
//! Raft assumes that a node keeps its promises: its term, its vote, and the entries that it has
//! acknowledged. A data directory from a backup, or a machine from a snapshot, looks intact but has
//! lost some. If its node took part as before, a commit could be lost, or a term get two leaders.
//!
//! **The aim:** once a rollback is detected, no message of that node counts until it is either a
//! new incarnation, or knows a bound on all that it may have promised.
//!
//! ```text
//!          rules 1 to 4             rule 7               rule 8, and a restart
//!   Plain --------------> Suspect ----------> Cleared --------------------------> Plain
//!                            | rule 6
//!                            +--------------> a new incarnation, which joins
//! ```
//!
//! # Detection
//!
//! In each handshake a node sends its [`Provenance`]: its *run*, which counts its starts from this
//! disk, a random tag of its process, and the end of its log. Later it reports the newest committed
//! entry on its disk. Each peer stores the run, the tag and that entry ([`Seen`]). Without a
//! rollback the run only grows, and the log never ends before that entry.
//!
//! 1. A peer objects to a new tag without a higher run, and to a log that ends before the reported
//!    entry (`had_more`). The peer does not link it, so its messages already do not count there.
//! 2. A peer objects to a voter that returns after another incarnation ran in its place, since the
//!    disks were swapped (`displaced`).
//! 3. A node suspects itself if the file of its [`Memory`] is a copy or is damaged
//!    (`storage/memory`). The peers that know more may be down. So does the only voter of a pair
//!    if the arbiter's record is ahead of its log (`evidence`): it must not use its earlier win
//!    while it fetches the entries that it has lost.
//! 4. A founder that restarts as the only voter, before the first commit, suspects itself
//!    (`start`). Its disk names no other voter, so it asks the nodes that were to join.
//!
//! An objection makes the node a suspect. A node without state has nothing to lose, and becomes a
//! new incarnation instead.
//!
//! # Return
//!
//! 5. A suspect has no links and may not lead. Its connections are in *quarantine*, and carry only
//!    questions and reports about logs. `Node::assert_invariants` checks that it has no link.
//! 6. A leader whose quorum works without the suspect tells it to join as a new incarnation. That
//!    is safe because a new incarnation has promised nothing, and gets its vote through the log.
//! 7. Otherwise the suspect waits for the report of every member of the newest reported log, except
//!    for learners and a founder's joiners that have no state (`unheard_peers`). A suspect that
//!    is a quorum by itself also gives the other listed nodes a moment to report. Each candidate or
//!    leader that it may have answered is among them, so the highest reported term bounds its
//!    promises. It enters that term with its vote spent, and votes as if it had every entry of that
//!    term. The rules for such votes are in the consensus core's `loss`. A node whose log was only
//!    cut follows them too. If it knows how far the cut went, it announces that end and is no
//!    suspect.
//! 8. An append lowers the bound to the leader's own log. The suspicion stays on the node's disk
//!    until its stored log has reached that. The same write that ends it makes the run jump
//!    (`skip_runs`).
//! 9. A peer that has objected links a cleared process. But it objects to each later one until the
//!    run is `RUNS_AHEAD` higher, since that process may be killed before it has stored its
//!    suspicion.
//!
//! For example, node 2 is in run 5 and has reported entry 90. It is restored to run 3 and entry 40,
//! and starts as run 4. Node 0 objects, as 4 is not above 5. If node 1 is up, those two have a
//! quorum, and node 2 rejoins by rule 6. If node 1 is down, both wait by rule 7: entry 91 may have
//! been committed by nodes 1 and 2 alone.
//!
//! # What is not covered
//!
//! * A whole disk is rolled back, so that its files are no copies, and no peer that saw a newer
//!   state is connected. Each start without those peers counts as a run. Once the node has made up
//!   for the lost runs, only its reported entries can reveal the rollback.
//! * The objection comes only after the node has caught up with a leader. It has taken part already
//!   and lacks no commit, so it goes from plain to cleared at once, without a bound.
//! * The file of the memory is missing. Rule 3 then leaves the detection to the peers.
//! * A copy is from a time when its node was the only voter, other than by rule 4. It names no
//!   member to wait for, even if other nodes got a vote later. Only an arbiter (`evidence`) or a
//!   listed node that is running can object.
//! * Rule 2 accepts a jump of a later term than the peer had when it met the other incarnation. A
//!   peer whose term was behind even then takes an earlier jump for a new one.
//! * With `accept_loss_after` or `recover` an operator ends the wait of rule 7, and may lose
//!   commits.
//! * A node of the first release cannot report, and is not waited for. Beside a release without
//!   qualified votes, the bound of rule 7 is only the newest reported log.

mod displaced;
pub(super) mod loss;
mod protocol;

use std::collections::BTreeMap;

use quorate_consensus::{
    Config, EntryIndex, Identity, Incarnation, LogEnd, NodeId, Report, Term, Ticks,
};
use quorate_planted::plant;

use super::api::ReplicaSettings;
use super::node::Node;
use super::sample::sample;

pub(super) use protocol::{Context, Effect, disk_report};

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
    Suspect,
    /// It was suspect, and nothing that it may lack can do harm.
    Cleared,
}

/// A peer's record of the newest incarnation of another node.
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
    /// This node is suspect.
    pub is_suspect: bool,
    /// Its log ended in a broken write, and may have reached this far.
    pub cut_from: Option<LogEnd>,
    /// Its records of other nodes. Under its own id, `run` is the number of runs that it skipped.
    /// From 2^31 on are the records of voters whose place another incarnation took.
    pub seen: BTreeMap<NodeId, Seen>,
}

impl Memory {
    /// Whether the node may lack something that it promised.
    pub fn has_doubt(&self) -> bool {
        self.is_suspect || self.cut_from.is_some()
    }

    /// For a new incarnation, which has promised nothing.
    pub(crate) fn end_doubts(&mut self) {
        self.is_suspect = false;
        self.cut_from = None;
    }
}

/// A peer's answer to a suspect. That node sends a `Log` too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskReport {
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
        /// The members that may have decided anything after that log.
        config: Config,
    },
}

/// A node has caught up once it is this many runs ahead of the run that came with less. Restarts
/// alone do not get there: the node stores the doubt as soon as it learns of it.
const RUNS_AHEAD: u32 = 1 << 10;

/// A connected peer that is not linked, because one of the two nodes is suspect.
#[derive(Clone, Copy, Debug)]
struct Quarantined {
    identity: Identity,
    /// `None` if the peer's release sends no provenance.
    says: Option<Provenance>,
    /// When the peer was last told that it had more.
    told_at: Option<Ticks>,
    /// It has answered this node that it has no state.
    is_stateless: bool,
}

impl Quarantined {
    fn new(identity: Identity, says: Option<Provenance>) -> Self {
        Self { identity, says, told_at: None, is_stateless: false }
    }
}

/// A node's records of its peers' disks, and its doubts about its own.
#[derive(Debug, Default)]
pub(crate) struct Rollback {
    says: Provenance,
    /// See [`Memory::cut_from`].
    cut_from: Option<LogEnd>,
    seen: BTreeMap<NodeId, Seen>,
    /// The records have changed since they were stored.
    is_unstored: bool,
    stored_at: Ticks,
    quarantined: BTreeMap<NodeId, Quarantined>,
    /// The newest account of its log from each peer that is in quarantine.
    reports: BTreeMap<NodeId, Report>,
    asked_at: Ticks,
    /// Until when a suspect that needs no other vote waits for the listed nodes; none before its
    /// first step.
    listens_until: Option<Ticks>,
    /// Since when a connected quorum waits for this node's doubt.
    blocking_since: Option<Ticks>,
    /// The node is cleared, but its disk does not yet have all entries that it may have lost.
    is_catching_up: bool,
    /// The node has caught up, but the memory on its disk may still say that it is suspect.
    is_doubt_on_disk: bool,
    /// The entry in this node's last `Holds` message; `holds_at` is when it was sent.
    holds: EntryIndex,
    holds_at: Ticks,
}

impl Rollback {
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
        let is_suspect = memory.is_suspect;
        plant!(settings, OlderDiskAccepted, is_suspect = false);
        let trust = if is_suspect { Trust::Suspect } else { Trust::Plain };
        let run = run.saturating_add(skipped_runs(&memory.seen, settings.identity));
        // It answers for the entries that were cut, so a peer that saw them need not object.
        let Memory { cut_from, seen, .. } = memory;
        let known = cut_from.map(|(_, index)| index).filter(|index| *index != EntryIndex::UNKNOWN);
        let says = Provenance { run, tag: settings.run, end: end.max(known.unwrap_or(end)), trust };
        Self { says, cut_from, seen, ..Self::default() }
    }

    pub(super) fn has_run_before(&self) -> bool {
        self.says.run > 0
    }

    pub(super) fn reports(&self) -> &BTreeMap<NodeId, Report> {
        &self.reports
    }

    pub(super) fn trust(&self) -> Trust {
        self.says.trust
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.says.trust == Trust::Suspect
    }

    /// Whether the disk is or was suspect, and the node has not caught up since.
    pub(super) fn was_restored(&self) -> bool {
        self.is_suspect() || self.is_catching_up
    }

    /// Whether the node takes part, but would doubt its disk again after a restart.
    pub(super) fn would_be_doubted(&self) -> bool {
        self.is_catching_up || self.cut_from.is_some() || self.is_doubt_on_disk
    }

    /// Whether this node is connected but in quarantine, because a disk is suspect.
    pub(super) fn is_quarantined(&self, node: NodeId) -> bool {
        self.quarantined.contains_key(&node)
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
        debug_assert_ne!(says.trust, Trust::Suspect, "{peer:?} takes part while suspect");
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
    fn skip_runs(&mut self, own: Identity, term: Term) {
        debug_assert_eq!(self.says.trust, Trust::Cleared, "only a cleared node skips runs");
        let more = run_after_catching_up(self.says.run, term) - self.says.run;
        let run = skipped_runs(&self.seen, own).saturating_add(more);
        let incarnation = own.incarnation;
        let seen = Seen { incarnation, run, tag: 0, held: EntryIndex(0), is_older: false };
        self.seen.insert(own.node, seen);
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        let Provenance { trust, end, .. } = self.says;
        debug_assert!(
            self.reports.keys().all(|id| self.is_quarantined(*id)),
            "a linked peer's report"
        );
        debug_assert!(
            !self.is_catching_up || trust == Trust::Cleared,
            "catching up while {trust:?}"
        );
        debug_assert!(self.holds <= end, "reported {:?}, but handshakes say {end:?}", self.holds);
        for (&id, quarantined) in sample(&self.quarantined) {
            debug_assert_eq!(
                id, quarantined.identity.node,
                "a peer is set aside under another node"
            );
            debug_assert_ne!(id, node.identity().node, "a node set itself aside");
        }
    }
}

fn skipped_runs(seen: &BTreeMap<NodeId, Seen>, own: Identity) -> u32 {
    let seen = seen.get(&own.node).filter(|seen| seen.incarnation == own.incarnation);
    seen.map_or(0, |seen| seen.run)
}

/// The run number from which a node continues once it has caught up in this term.
///
/// Peers may know higher runs than the disk does, also runs behind an earlier skip. The term
/// gets the node past those: unlike the disk, it did not go back.
fn run_after_catching_up(run: u32, term: Term) -> u32 {
    // Half of the numbers are left for later runs.
    let by_term = term.0.saturating_mul(u64::from(4 * RUNS_AHEAD)).min(1 << 31) as u32;
    run.saturating_add(2 * RUNS_AHEAD).max(by_term)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_from_before_an_earlier_skip_gets_ahead_of_the_runs_after_that_skip() {
        let seen = run_after_catching_up(3, Term(7)) + 100;
        assert!(run_after_catching_up(1, Term(8)) >= seen + RUNS_AHEAD);
        assert!(run_after_catching_up(seen, Term(7)) >= seen + RUNS_AHEAD);
        assert_eq!(run_after_catching_up(u32::MAX, Term(u64::MAX)), u32::MAX);
    }
}
