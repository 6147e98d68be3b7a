//! The link to one peer: one connection per channel, which live and die together.
//!
//! A link is *up* from the moment that one process, in one incarnation, has welcomed all channels
//! until any channel breaks. Only the node with the higher id dials, so two nodes never have to
//! choose between two links.
//!
//! One broken connection takes the whole link down, so the replica sees two states of a link
//! instead of eight.

use std::task::Poll;

use mio::Token;
use quorate_consensus::{Identity, Ticks};

use super::inquiry::Inquiries;
use super::lookup::{Lookup, RESOLVE_POLL_MS, Resolve};
use super::nodes::Claim;
use super::socket::{Target, resolve};
use super::trouble::Trouble;
use crate::address::Address;
use crate::error::RejectReason;
use crate::replica::{Channel, Provenance};

/// The pause before the first attempt after a break, ms; it doubles up to the configured interval.
const FIRST_PAUSE_MS: Ticks = 20;

/// The assumed throughput of a slow network, bytes per ms. It estimates how long sent bytes stay in
/// flight.
const SLOW_LINE_BYTES: u64 = 1_000;

/// The most that operating systems buffer for a connection, bytes. No more can be in flight.
const UNDER_WAY_BYTES_MAX: u64 = 4 << 20;

/// How many connections make a link.
const CHANNELS: usize = Channel::ALL.len();

/// Whether a node is listed, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The node is not in the list.
    Unlisted,
    /// The node listens at this address.
    At(Address),
    /// The node was removed from the cluster.
    Removed,
}

/// The link to one peer.
///
/// Invariants: `up` exactly if all channels are `open`; `peer` is known exactly while any channel
/// is open; an open channel has a token.
#[derive(Debug)]
pub(super) struct Link {
    /// Whether this side dials.
    pub(super) dials: bool,
    /// Where the node is.
    pub(super) place: Place,
    /// The connections, by channel, from the moment they belong to the link.
    pub(super) tokens: [Option<Token>; CHANNELS],
    /// The channels whose handshake is complete.
    pub(super) open: [bool; CHANNELS],
    /// The process at the other end: identity and nonce.
    pub(super) peer: Option<(Identity, u128)>,
    /// The state that the peer started with, from its handshake.
    pub(super) provenance: Option<Provenance>,
    /// The size limit of the node's segment from its last handshake, bytes; 0 if it sent none.
    pub(super) segment_bytes: Option<u64>,
    /// Whether messages flow.
    pub(super) up: bool,
    /// The channel of the peer's latest message.
    pub(super) heard_on: Channel,
    /// The bytes of windows and submissions in flight on the bulk connection, and the time of that
    /// estimate.
    under_way: (u64, Ticks),
    /// When the link's first connection was made.
    pub(super) since: Ticks,
    /// The last refusal, by either side; forgotten when the link comes up.
    pub(super) refusal: Option<RejectReason>,
    /// The address that was dialled last.
    pub(super) dialled: Option<Target>,
    /// How the last attempt failed; forgotten when the link comes up.
    pub(super) failure: Option<Trouble>,
    /// Another process's claim to the node's id.
    pub(super) claim: Claim,
    /// When to dial next, if this side dials and no connection is there.
    pub(super) dial_at: Ticks,
    pause_ms: Ticks,
    lookup: Lookup,
    /// The node has answered here and not at its `place`, so the next attempt goes here.
    detour: Option<Address>,
    /// A member was found away from its `place`, so its next incarnations are welcome there too.
    pub(super) has_moved: bool,
    /// Why the last attempt was refused, if it was. `refusal` also covers callers.
    pub(super) dial_refusal: Option<RejectReason>,
    pub(super) inquiries: Inquiries,
    /// Resolves an address. Tests replace it to make a name resolve differently over time.
    pub(super) resolve: Resolve,
}

/// The place of a channel in a link's arrays.
pub(super) fn slot(channel: Channel) -> usize {
    match channel {
        Channel::Control => 0,
        Channel::Bulk => 1,
        Channel::State => 2,
    }
}

impl Link {
    pub(super) fn new(dials: bool, now: Ticks) -> Self {
        Self {
            dials,
            place: Place::Unlisted,
            tokens: [None; CHANNELS],
            open: [false; CHANNELS],
            peer: None,
            provenance: None,
            segment_bytes: None,
            up: false,
            heard_on: Channel::Control,
            under_way: (0, now),
            since: now,
            refusal: None,
            dialled: None,
            failure: None,
            claim: Claim::default(),
            dial_at: now,
            pause_ms: FIRST_PAUSE_MS,
            lookup: Lookup::default(),
            detour: None,
            has_moved: false,
            dial_refusal: None,
            inquiries: Inquiries::new(dials, now),
            resolve,
        }
    }

    /// Moves the node to another place. Forgets everything about the old place, but keeps the
    /// connections.
    pub(super) fn move_to(&mut self, place: Place, now: Ticks) {
        if self.place == place {
            return;
        }
        self.place = place;
        self.refusal = None;
        self.failure = None;
        self.has_moved = false;
        self.dial_refusal = None;
        self.dial_anew(None, now);
    }

    /// Dials at once: at the node's place, or for one attempt at this address.
    pub(super) fn dial_anew(&mut self, detour: Option<Address>, now: Ticks) {
        self.detour = detour;
        self.lookup.cancel();
        self.pause_ms = FIRST_PAUSE_MS;
        self.dial_at = now;
    }

    /// The node is not starting any more: it has finished that, or is gone.
    pub(super) fn forget_start(&mut self) {
        self.refusal.take_if(|reason| *reason == RejectReason::Starting);
    }

    /// When to dial next; `None` if nothing is to be dialled.
    pub(super) fn next_dial(&self) -> Option<Ticks> {
        let dials = self.dials && self.is_idle() && matches!(self.place, Place::At(_));
        dials.then_some(self.dial_at)
    }

    /// True if no connection belongs to the link.
    pub(super) fn is_idle(&self) -> bool {
        self.tokens == [None; CHANNELS]
    }

    /// Marks a channel as open to `peer`. True if that brought the link up.
    pub(super) fn opened(&mut self, channel: Channel, peer: (Identity, u128)) -> bool {
        assert!(self.peer.is_none_or(|known| known == peer), "a link to two processes");
        self.peer = Some(peer);
        self.open[slot(channel)] = true;
        self.up = self.open == [true; CHANNELS];
        if self.up {
            self.refusal = None;
            self.failure = None;
            self.pause_ms = FIRST_PAUSE_MS;
        }
        self.up
    }

    /// Whether acknowledgements should use the bulk connection now. They do if the peer's latest
    /// message came on it (most likely a window) and nothing from this side is known to be in
    /// flight on it. They then carry TCP's own acknowledgement, which would otherwise be a separate
    /// packet: a third of the packets of a lone commit.
    pub(super) fn acknowledges_by_bulk(&self, now: Ticks) -> bool {
        self.heard_on == Channel::Bulk && self.bytes_under_way(now) == 0
    }

    /// Records bytes sent on the bulk connection. Acknowledgements must not queue behind them.
    pub(super) fn bulk_sent(&mut self, bytes: usize, now: Ticks) {
        let bytes = self.bytes_under_way(now).saturating_add(bytes as u64);
        self.under_way = (bytes.min(UNDER_WAY_BYTES_MAX), now);
    }

    /// Records that the bytes of [`Link::bulk_sent`] have arrived, or are few.
    pub(super) fn bulk_is_free(&mut self) {
        self.under_way.0 = 0;
    }

    fn bytes_under_way(&self, now: Ticks) -> u64 {
        let (bytes, then) = self.under_way;
        bytes.saturating_sub(SLOW_LINE_BYTES.saturating_mul(now.saturating_sub(then)))
    }

    /// Forgets the connections and plans the next attempt: soon after a break, with growing pauses
    /// after failures. The caller closes the connections returned.
    pub(super) fn reset(&mut self, now: Ticks, interval_ms: Ticks) -> [Option<Token>; CHANNELS] {
        if self.up {
            self.inquiries.put_off(now);
        }
        self.open = [false; CHANNELS];
        self.up = false;
        self.peer = None;
        self.heard_on = Channel::Control;
        self.under_way = (0, now);
        let pause = if self.refusal.is_some() { interval_ms } else { self.pause_ms };
        self.dial_at = now + pause.min(interval_ms);
        self.pause_ms = (2 * self.pause_ms).min(interval_ms.max(FIRST_PAUSE_MS));
        std::mem::take(&mut self.tokens)
    }

    /// Where to dial now, if it is time to and the name is resolved.
    pub(super) fn target(&mut self, now: Ticks) -> Option<Target> {
        if self.next_dial().is_none_or(|dial_at| now < dial_at) {
            return None;
        }
        let Place::At(listed) = &self.place else { return None };
        let address = self.detour.as_ref().unwrap_or(listed);
        let Poll::Ready(found) = self.lookup.poll(address, self.resolve) else {
            self.dial_at = now + RESOLVE_POLL_MS;
            return None;
        };
        if let Err(why) = &found {
            self.failure = Some(Trouble::new(format!("cannot resolve {address}: {why}").into()));
            self.dial_at = now + self.pause_ms;
        }
        self.detour = None;
        found.ok()
    }
}
