//! The link to one peer: connections, one a channel, that live and die together.
//!
//! A link is *up* from the moment all channels are welcomed by the same life of the same process
//! until any breaks. Of two nodes the one with the higher id dials; so there is never a choice
//! between two links.

use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread;

use mio::Token;
use quorate_consensus::{Identity, Ticks};

use super::nodes::Claim;
use super::socket::{Target, resolve};
use crate::address::Address;
use crate::error::RejectReason;
use crate::replica::{Channel, Provenance};

/// The pause before the first attempt after a break, ms; it doubles up to the configured interval.
const FIRST_PAUSE_MS: Ticks = 20;

/// How often a pending name resolution is looked at, ms.
const RESOLVE_POLL_MS: Ticks = 10;

/// What a slow line carries in a millisecond, bytes: so long what was sent counts as on its way.
const SLOW_LINE_BYTES: u64 = 1_000;

/// What operating systems keep of a connection at most, bytes: no more is on its way.
const UNDER_WAY_BYTES_MAX: u64 = 4 << 20;

/// How many connections make a link.
const CHANNELS: usize = Channel::ALL.len();

/// Whether a node is listed, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// It is not: nothing is known of it.
    Unlisted,
    /// It listens there.
    At(Address),
    /// It was removed.
    Removed,
}

/// The link to one peer.
///
/// Invariants: `up` only with all channels `open`; `peer` is known while any channel is open.
#[derive(Debug)]
pub(super) struct Link {
    /// Whether this side dials.
    pub(super) dials: bool,
    /// Where the node is.
    pub(super) place: Place,
    /// The connections, by channel, from the moment they belong to the link.
    pub(super) tokens: [Option<Token>; CHANNELS],
    /// Which of them are welcomed.
    pub(super) open: [bool; CHANNELS],
    /// Who is at the other end: identity and nonce.
    pub(super) peer: Option<(Identity, u128)>,
    /// What the peer said of the state that it began with.
    pub(super) provenance: Option<Provenance>,
    /// How large the node's segment may become, bytes, as it said when it was connected last; 0 if
    /// it did not say.
    pub(super) segment_bytes: Option<u64>,
    /// Whether messages flow.
    pub(super) up: bool,
    /// Where the peer spoke last.
    pub(super) heard_on: Channel,
    /// Windows and submissions that were on their way on the bulk connection, bytes, and when.
    under_way: (u64, Ticks),
    /// When its first connection came.
    pub(super) since: Ticks,
    /// The last refusal, by either side; forgotten when the link comes up.
    pub(super) refusal: Option<RejectReason>,
    /// Where it was dialled last.
    pub(super) dialled: Option<Target>,
    /// How the last attempt failed; forgotten when the link comes up.
    pub(super) failure: Option<String>,
    /// Who else claims the node's id.
    pub(super) claim: Claim,
    /// When to dial next, if this side dials and no connection is there.
    pub(super) dial_at: Ticks,
    pause_ms: Ticks,
    attempts: usize,
    resolving: Option<Receiver<io::Result<Vec<Target>>>>,
    /// Where an address leads; tests have names that lead elsewhere the next time.
    pub(super) resolve: fn(&Address) -> io::Result<Vec<Target>>,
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
            attempts: 0,
            resolving: None,
            resolve,
        }
    }

    /// The node is somewhere else from now on. What is known of the old place is forgotten, but for
    /// the connections.
    pub(super) fn move_to(&mut self, place: Place, now: Ticks) {
        if self.place == place {
            return;
        }
        self.place = place;
        self.refusal = None;
        self.failure = None;
        self.resolving = None;
        self.pause_ms = FIRST_PAUSE_MS;
        self.dial_at = now;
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

    /// A channel was welcomed by `peer`. True if the link came up by it.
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

    /// Whether acknowledgements go by the bulk connection now: if the peer spoke there last, a
    /// window most likely, and nothing of this side is known to be on its way there. Then they
    /// carry what TCP has to acknowledge too, which is a packet of its own otherwise: a third of
    /// those of a lone commit.
    pub(super) fn acknowledges_by_bulk(&self, now: Ticks) -> bool {
        self.heard_on == Channel::Bulk && self.bytes_under_way(now) == 0
    }

    /// What acknowledgements must not wait for leaves on the bulk connection.
    pub(super) fn bulk_sent(&mut self, bytes: usize, now: Ticks) {
        let bytes = self.bytes_under_way(now).saturating_add(bytes as u64);
        self.under_way = (bytes.min(UNDER_WAY_BYTES_MAX), now);
    }

    /// It is known that the bytes of [`Link::bulk_sent`] have arrived, or are few.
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

    /// Where to dial now, if it is time to and the name is resolved. Names are resolved on a thread
    /// of their own, since a name server may take its time.
    pub(super) fn target(&mut self, now: Ticks) -> Option<Target> {
        if self.next_dial().is_none_or(|dial_at| now < dial_at) {
            return None;
        }
        let Place::At(address) = &self.place else { return None };
        if !matches!(address, Address::Name(..) | Address::Zoned(..)) {
            return (self.resolve)(address).ok().and_then(|targets| targets.into_iter().next());
        }
        let Some(pending) = &self.resolving else {
            let (sender, receiver) = sync_channel(1);
            let (address, resolve) = (address.clone(), self.resolve);
            let ask = move || {
                let _ = sender.send(resolve(&address)); // the link may be gone
            };
            // Without a thread the sender is gone, which the next look takes for a failure.
            let _ = thread::Builder::new().name("quorate-resolve".into()).spawn(ask);
            self.resolving = Some(receiver);
            self.dial_at = now + RESOLVE_POLL_MS;
            return None;
        };
        let resolved = match pending.try_recv() {
            Err(TryRecvError::Empty) => {
                self.dial_at = now + RESOLVE_POLL_MS;
                return None;
            }
            Err(TryRecvError::Disconnected) => Err(io::ErrorKind::NotFound.into()),
            Ok(resolved) => resolved,
        };
        self.resolving = None;
        self.attempts += 1;
        match resolved {
            // A name may lead to several addresses of which the node listens on one.
            Ok(targets) if !targets.is_empty() => {
                Some(targets[self.attempts % targets.len()].clone())
            }
            failed => {
                let why = failed.err().map_or("no address".to_owned(), |error| error.to_string());
                self.failure = Some(format!("looking up {address}: {why}"));
                self.dial_at = now + self.pause_ms;
                None
            }
        }
    }
}
