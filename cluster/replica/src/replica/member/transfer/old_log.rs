//! Catching up from the leader's log on disk, which usually reaches back much further than the log
//! in its memory.
//!
//! The core asks for the entries that a follower needs next, the driver reads them beside its
//! writes, and the core sends them as ordinary appends. If they cannot be had in time, for whatever
//! reason, the follower gets an image. Checkpoints leave the entries that a follower still needs.

use std::collections::BTreeMap;

use quorate_consensus::{Entry, EntryIndex, Identity, Input as CoreInput, Ticks};
use quorate_planted::plant;

use super::super::super::api::Output;
use super::super::super::node::Node;
use super::super::super::stored::{LogHold, LogRead};
use super::super::Member;
use super::super::work::bytes_of;
use super::pace::Made;
use crate::capabilities::LEVEL_0_4;
use crate::logging::warn;

/// A read may take this many election timeouts. The follower may be needed for a quorum.
const TIMEOUTS_PER_READ: Ticks = 2;

/// Checkpoints leave a follower twice as much log as there is data, or this much.
const HELD_BYTES_MIN: u64 = 64 << 20;

/// The newest read for each follower, until the driver has answered it.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// With their tokens and deadlines.
    asked: BTreeMap<Identity, (u64, Ticks)>,
    /// Those that wait for the rate which the user has set.
    put_off: BTreeMap<Identity, (EntryIndex, bool)>,
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.asked.is_empty() && self.put_off.is_empty()
    }

    pub(super) fn has_put_off(&self) -> bool {
        !self.put_off.is_empty()
    }
}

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
        // Behind an image, another image would only have a log behind it again. And at a limited
        // rate the follower might never catch up.
        let is_tail = self.transfers.tails.get(&to).is_some_and(|tail| tail.has(from));
        let rate = node.settings.image_rate_bytes_per_s;
        let reads = &mut self.transfers.reads;
        reads.asked.remove(&to);
        reads.put_off.remove(&to);
        if rate > 0 && !is_tail && self.transfers.pace.next_at(node.now, rate) > node.now {
            reads.put_off.insert(to, (from, is_first));
            return true;
        }
        node.log_reads += 1;
        let deadline = node.now + TIMEOUTS_PER_READ * node.settings.core.election_timeout;
        reads.asked.insert(to, (node.log_reads, deadline));
        node.output(Output::ReadLog(LogRead {
            token: node.log_reads,
            to,
            from,
            upto: EntryIndex(self.core.first().0 - 1),
            bytes: node.settings.core.max_append_bytes as u64,
            rest_bytes_max: (is_first && !is_tail).then(|| node.applier.used_bytes()),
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
        let mut answered =
            self.transfers.reads.asked.extract_if(.., |_, (asked, _)| *asked == token);
        let Some((to, _)) = answered.next() else { return };
        drop(answered);
        let rate = node.settings.image_rate_bytes_per_s;
        if rate > 0 {
            let bytes = entries.iter().map(|entry| bytes_of(entry) as u64).sum();
            self.transfers.pace.made(Made { work: 0, bytes }, node.now, rate);
        }
        plant!(
            node.settings,
            UnreadableLogIsAwaited,
            if entries.is_empty() {
                return;
            }
        );
        self.drive(node, CoreInput::OldEntries { to, entries });
    }

    /// Begins the reads that the rate allows by now.
    pub(super) fn resume_old_log(&mut self, node: &mut Node) {
        for (to, read) in std::mem::take(&mut self.transfers.reads.put_off) {
            if !self.read_old_log(node, to, read) {
                self.drive(node, CoreInput::OldEntries { to, entries: Vec::new() });
            }
        }
    }

    /// The oldest entry that a linked follower is about to get from the disk.
    pub(in super::super) fn oldest_wanted_entry(&self, node: &Node) -> Option<EntryIndex> {
        let all = node.links.values().filter_map(|link| self.core.progress(link.identity));
        let behind = all.filter(|it| !it.needs_image && it.next < self.core.first());
        behind.map(|progress| EntryIndex(progress.next.0 - 1)).min()
    }

    /// The part of the log on disk that a checkpoint which begins now should not release.
    pub(in super::super) fn old_log_hold(&self, node: &Node) -> Option<LogHold> {
        let sending = self.transfers.sending.values().map(|sending| sending.id().last);
        let from = sending.chain(self.oldest_wanted_entry(node)).min()?;
        Some(LogHold { from, bytes_max: (2 * node.applier.used_bytes()).max(HELD_BYTES_MIN) })
    }

    /// Gives up on the reads that take too long.
    pub(super) fn look_at_old_log(&mut self, node: &mut Node) {
        let late =
            self.transfers.reads.asked.extract_if(.., |_, (_, deadline)| node.now >= *deadline);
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
