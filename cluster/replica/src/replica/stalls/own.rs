//! This node's own progress: whether its requests reach the leader, the leader's entries reach it,
//! and its log is committed while it leads. A node that is stalled in one of these is not ready.
//!
//! A request may rightly wait at the leader for long, as the call of a slow procedure does. So its
//! age says nothing. Instead the node sends a question behind it, on the same connection. The
//! leader's *receipt* shows that all earlier requests have arrived. A leader whose own log is
//! stalled gives none.
//!
//! Nothing is asked or written for a node that is owed nothing.

use quorate_consensus::{Core, EntryIndex, Identity, Role, Ticks};
use quorate_planted::plant;

use super::super::node::Node;
use super::follows;

/// A node asks for a receipt when a request has waited this long, and again as often, ms.
const ASK_MS: Ticks = 500;

/// A leader is stalled after this long without a commit, ms. From then on a disk counts as hung.
const NO_COMMIT_MS: Ticks = 3_000;

/// Whether a write of this node is overdue. After one hang the core has more patience with the
/// disk, so that leaders do not change in turn, but commits wait all the same.
pub(crate) fn is_disk_hung(core: &Core) -> bool {
    core.is_disk_overdue() || core.waited() >= NO_COMMIT_MS
}

/// What a stalled node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// Its requests do not reach a leader that commits.
    Requests,
    /// The leader has entries that do not arrive.
    Entries,
    /// It leads, and no quorum stores its entries.
    Commits,
}

/// See the module. New links and new leaders do not end a wait, as they may fail in the same way.
#[derive(Debug, Default)]
pub(super) struct OwnWaits {
    requests: Timer,
    /// The sequence of the oldest request that a leader had at the last look.
    oldest_request: Option<u64>,
    asked_at: Ticks,
    entries: Timer,
    verified: EntryIndex,
    image_pieces: u64,
    commits: Timer,
    commit: EntryIndex,
}

/// The time since the last progress.
#[derive(Clone, Copy, Debug, Default)]
struct Timer {
    waited_ms: Ticks,
    /// The part of it in which bytes were on their way. They are lost if their link breaks.
    excused_ms: Ticks,
}

impl Timer {
    fn count(&mut self, is_waiting: bool, passed_ms: Ticks) {
        match is_waiting {
            true => self.waited_ms += passed_ms,
            false => *self = Self::default(),
        }
    }

    fn excuse(&mut self) {
        self.excused_ms = self.waited_ms;
    }

    fn ms(self) -> Ticks {
        self.waited_ms - self.excused_ms
    }
}

impl OwnWaits {
    /// Counts the time since the last look. A node without a leader is not ready anyway.
    pub(super) fn count(&mut self, node: &Node, core: &Core, passed_ms: Ticks) {
        if core.leader().is_none() {
            return;
        }
        let oldest = node.pending.oldest_asked().filter(|_| follows(core));
        self.requests.count(oldest.is_some() && oldest == self.oldest_request, passed_ms);
        self.oldest_request = oldest;

        let pieces = node.counters.pieces_received;
        let is_owed = follows(core) && core.lacks_entries();
        let has_more = core.verified() > self.verified || pieces > self.image_pieces;
        self.entries.count(is_owed && !has_more, passed_ms);
        // Each term verifies the log anew, which brings no entry.
        self.verified = if is_owed { self.verified.max(core.verified()) } else { core.verified() };
        self.image_pieces = pieces;
        // This node takes no entries for a reason of its own, which the status names otherwise.
        if node.applier.is_lent() || core.is_far_ahead_of_disk() {
            self.entries.excuse();
        }

        let is_open = core.role() == Role::Leader && core.commit() < core.last().0;
        self.commits.count(is_open && core.commit() == self.commit, passed_ms);
        self.commit = core.commit();
    }

    /// True if the leader is to be asked for a receipt now.
    pub(super) fn takes_turn_to_ask(&mut self, now: Ticks) -> bool {
        let is_due = self.requests.waited_ms >= ASK_MS && now >= self.asked_at + ASK_MS;
        if is_due {
            self.asked_at = now;
        }
        is_due
    }

    pub(super) fn note_receipt(&mut self) {
        self.requests = Timer::default();
    }

    pub(super) fn excuse_requests(&mut self) {
        self.requests.excuse();
    }

    pub(super) fn excuse_entries(&mut self) {
        self.entries.excuse();
    }

    pub(super) fn link_to_leader_broke(&mut self) {
        self.requests.excused_ms = 0;
        self.entries.excused_ms = 0;
    }

    /// The longest wait for this leader, and its time. An older release cannot say why it is slow.
    pub(super) fn of_follower(&self, node: &Node, leader: Identity) -> Option<(Stall, Ticks)> {
        let watches_requests = node.peers.gives_receipts(leader.node);
        plant!(node.settings, StuckRequestIsHealthy, watches_requests = false);
        let watches_entries = node.peers.tells_progress(leader.node);
        plant!(node.settings, MissingEntriesAreHealthy, watches_entries = false);
        let requests = watches_requests.then_some((Stall::Requests, self.requests.ms()));
        let entries = watches_entries.then_some((Stall::Entries, self.entries.ms()));
        requests.into_iter().chain(entries).max_by_key(|(_, ms)| *ms)
    }

    /// Whether this leader has committed none of its open entries for long.
    pub(super) fn lacks_commits(&self) -> bool {
        self.commits.ms() >= NO_COMMIT_MS
    }
}
