//! Catching up from the leader's log on disk, which usually reaches back much further than the log
//! in its memory.
//!
//! The core asks for the entries that a follower needs next, the driver reads them beside its
//! writes, and the core sends them as ordinary appends. If they cannot be had in time, for whatever
//! reason, the follower gets an image.

use std::collections::BTreeMap;

use quorate_consensus::{Entry, EntryIndex, Identity, Input as CoreInput, Ticks};
use quorate_planted::plant;

use super::super::super::api::Output;
use super::super::super::node::Node;
use super::super::super::stored::LogRead;
use super::super::Member;
use crate::capabilities::LEVEL_0_4;
use crate::logging::warn;

/// A read may take this many election timeouts. The follower may be needed for a quorum.
const TIMEOUTS_PER_READ: Ticks = 2;

/// The reads that the driver has not answered: for each follower the newest, and its deadline.
pub(super) type Reads = BTreeMap<Identity, (u64, Ticks)>;

impl Node {
    /// True if the peer may be sent entries from the disk. An older release gets an image: it may
    /// have been away, or newer, while entries were logged that it cannot read.
    pub(super) fn sends_old_log_to(&self, peer: Identity) -> bool {
        self.settings.is_durable && self.peers.has(peer.node, LEVEL_0_4) == Some(true)
    }
}

impl Member {
    /// Asks the driver for the entries from `from` on. False if the follower needs an image.
    pub(in super::super) fn read_old_log(
        &mut self,
        node: &mut Node,
        to: Identity,
        (from, is_first): (EntryIndex, bool),
    ) -> bool {
        if !node.sends_old_log_to(to) {
            return false;
        }
        // Behind an image, another image would only have a log behind it again.
        let has_choice = is_first && !self.transfers.tails.contains_key(&to);
        node.log_reads += 1;
        let deadline = node.now + TIMEOUTS_PER_READ * node.settings.core.election_timeout;
        self.transfers.reads.insert(to, (node.log_reads, deadline));
        node.output(Output::ReadLog(LogRead {
            token: node.log_reads,
            to,
            from,
            upto: EntryIndex(self.core.first().0 - 1),
            bytes: node.settings.core.max_append_bytes as u64,
            rest_bytes_max: has_choice.then(|| node.applier.used_bytes()),
        }));
        true
    }

    /// The driver answers a [`LogRead`].
    pub(in super::super::super) fn old_log_read(
        &mut self,
        node: &mut Node,
        token: u64,
        entries: Vec<Entry>,
    ) {
        let mut answered = self.transfers.reads.extract_if(.., |_, (asked, _)| *asked == token);
        let Some((to, _)) = answered.next() else { return };
        drop(answered);
        plant!(
            node.settings,
            UnreadableLogIsAwaited,
            if entries.is_empty() {
                return;
            }
        );
        self.drive(node, CoreInput::OldEntries { to, entries });
    }

    /// Gives up on the reads that take too long.
    pub(super) fn look_at_old_log(&mut self, node: &mut Node) {
        let late = self.transfers.reads.extract_if(.., |_, (_, deadline)| node.now >= *deadline);
        for to in Vec::from_iter(late.map(|(to, _)| to)) {
            warn!(
                "sending a state snapshot to node {}: this node's disk takes too long to read the \
                 log. Check the disk",
                to.node
            );
            self.drive(node, CoreInput::OldEntries { to, entries: Vec::new() });
        }
    }
}
