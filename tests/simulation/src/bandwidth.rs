//! Links with little bandwidth, and the check that they cause no second copy of an entry.

use std::collections::BTreeMap;

use quorate_consensus::{EntryIndex, Identity, Message, MessageBody, Term};
use quorate_replica::replica::{Channel, PeerMessage};

use crate::network::{LinkId, Path};
use crate::world::World;

/// A segment that takes this long is counted: two election timeouts, ms.
const HELD_UP_MS: u64 = 600;

/// The narrow links, and what each connection has carried.
#[derive(Debug, Default)]
pub(crate) struct Bandwidth {
    /// The slot whose links are narrow, their bytes a second, and until when.
    narrow: Option<(usize, u64, u64)>,
    /// When each narrow stream has carried all that it was given.
    busy_until: BTreeMap<Path, u64>,
    /// The newest entry that a leader has sent on a link since the follower last asked for any.
    sent: BTreeMap<(LinkId, usize), (Term, EntryIndex)>,
}

impl World {
    /// The links of one node carry little for a while.
    pub(crate) fn narrow_links(&mut self) {
        let Some(slot) = self.victim() else { return };
        let rate = *self.rng.pick(&[200, 2_000, 20_000]);
        let until = self.now + self.rng.between(500, 3_000);
        self.note(|| format!("the links of {slot} carry {rate} bytes a second until {until}"));
        self.bandwidth.narrow = Some((slot, rate, until));
    }

    /// How long these bytes wait for their stream and take on it, ms. Each connection gets its own
    /// share of a line, so the short messages of the control channel do not wait.
    pub(crate) fn time_on_wire(&mut self, path: Path, to: usize, bytes: usize) -> u64 {
        let (_, from, channel) = path;
        let Some((slot, rate, until)) = self.bandwidth.narrow else { return 0 };
        if self.now >= until || channel == Channel::Control || ![from, to].contains(&slot) {
            return 0;
        }
        let busy_until = self.bandwidth.busy_until.entry(path).or_default();
        *busy_until = until.min(self.now.max(*busy_until) + bytes as u64 * 1_000 / rate);
        let time = *busy_until - self.now;
        self.report.held_up += u64::from(time >= HELD_UP_MS);
        time
    }

    /// On streams, a leader sends an entry again only if the follower has asked for it.
    pub(crate) fn check_sent_once(
        &mut self,
        slot: usize,
        to: Identity,
        message: &PeerMessage,
    ) -> Result<(), String> {
        let Some(link) = self.link_to(slot, to).filter(|_| !self.mix.harsh) else { return Ok(()) };
        let PeerMessage::Core(Message { term, body: MessageBody::Append { entries, .. } }) =
            message
        else {
            return Ok(());
        };
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let before = self.bandwidth.sent.insert((link, slot), (*term, last.index));
        if before >= Some((*term, first.index)) {
            return Err(format!("{slot} sends {:?} to {to:?} again, unasked", first.index));
        }
        Ok(())
    }

    /// A follower asks for entries by rejecting an append, or by installing an image.
    pub(crate) fn note_request_for_entries(
        &mut self,
        slot: usize,
        from: Identity,
        message: &PeerMessage,
    ) {
        let asks = match message {
            PeerMessage::Core(Message { body, .. }) => {
                matches!(body, MessageBody::AppendAnswer { accepted: false, .. })
            }
            other => matches!(other, PeerMessage::Installed { .. }),
        };
        if let Some(link) = self.link_to(slot, from).filter(|_| asks) {
            self.bandwidth.sent.remove(&(link, slot));
        }
    }

    fn link_to(&self, slot: usize, peer: Identity) -> Option<LinkId> {
        Some(self.nodes[slot].as_ref()?.up.get(&(peer.node.0 as usize))?.link)
    }
}
