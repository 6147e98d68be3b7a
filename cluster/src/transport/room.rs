//! Limits on connections that have not identified themselves, and the choice of which to close.
//!
//! Any host that reaches the port can open connections as fast as the network carries them. Before
//! a caller sends anything, only its address is known:
//!
//! * *neighbours* call from this machine or from the address of a listed node. There is room for
//!   three handshakes for each of 32 nodes, and strangers never take any of it;
//! * *strangers* call from anywhere else. Together they have less room, and each address has a
//!   small share of it. A connection beyond that share is closed as soon as it is counted.
//!
//! When a group is full, the address with the most connections loses its oldest. An address proves
//! nothing: the handshake decides whether a caller is welcome.
//!
//! A node that calls from an address that is not in the list (several networks, a translated
//! address) is a stranger until its handshake is done. That matters only during a flood of
//! connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use mio::Token;
use quorate_consensus::Ticks;
use quorate_forks::Thread;
use tracing::warn;

use super::Transport;
use super::connection::{Connection, Ended};
use super::link::Place;
use super::socket::{Target, resolve};
use super::state::State;
use crate::address::Address;

/// How many connections of neighbours may be in their handshake: three for each of 32 nodes.
const NEIGHBOURS_MAX: usize = 96;

/// How many connections of all strangers together may be in their handshake.
const STRANGERS_MAX: usize = 48;

/// How many connections from one stranger's address may be in their handshake: enough for four
/// nodes behind that address.
const STRANGER_MAX: usize = 12;

/// How old an answer of the name servers may be before they are asked again, ms.
const NAMES_MS: Ticks = 10_000;

/// The most log lines about strangers within [`LOG_PERIOD_MS`].
const LOG_LINES_MAX: u32 = 20;

/// The period for [`LOG_LINES_MAX`], ms.
const LOG_PERIOD_MS: Ticks = 10_000;

/// Where an accepted connection comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    /// This machine, or the address of a listed node; `None` is a unix socket or MPI.
    Neighbour(Option<IpAddr>),
    /// Any other address. For IPv6 only the network counts, because one host can use all its 2^64
    /// addresses.
    Stranger(IpAddr),
}

impl Caller {
    fn is_stranger(self) -> bool {
        matches!(self, Caller::Stranger(_))
    }
}

/// The addresses behind the names in the node list, as far as they are known.
#[derive(Debug, Default)]
pub(super) struct Names {
    found: BTreeSet<IpAddr>,
    asked_at: Option<Ticks>,
    asking: Option<Receiver<BTreeSet<IpAddr>>>,
}

impl Names {
    /// Whether a listed name resolved to `ip` in the last lookup. Lookups run on their own thread,
    /// at most once in [`NAMES_MS`], and only when an unknown address calls.
    fn lead_to(&mut self, ip: IpAddr, names: impl Fn() -> Vec<Address>, now: Ticks) -> bool {
        match self.asking.as_ref().map(Receiver::try_recv) {
            Some(Ok(found)) => (self.found, self.asking) = (found, None),
            Some(Err(TryRecvError::Disconnected)) => self.asking = None,
            Some(Err(TryRecvError::Empty)) | None => {}
        }
        if self.found.contains(&ip) {
            return true;
        }
        let is_old = self.asked_at.is_none_or(|asked_at| now >= asked_at + NAMES_MS);
        if self.asking.is_none() && is_old {
            self.asked_at = Some(now);
            let names = names();
            if !names.is_empty() {
                let (sender, receiver) = sync_channel(1);
                let ask = move || {
                    let _ = sender.send(addresses(&names)); // the transport may be gone
                };
                // Without a thread the sender is gone: the lookup is repeated when it is next due.
                let _ = Thread::named("quorate-resolve").spawn(ask);
                self.asking = Some(receiver);
            }
        }
        false
    }
}

/// Limits log lines about strangers, so that a flood of connections does not flood the log.
#[derive(Debug, Default)]
pub(crate) struct StrangerLogLimit {
    since: Ticks,
    logged: u32,
    suppressed: u64,
}

impl StrangerLogLimit {
    /// Whether one more line may be traced now.
    pub(crate) fn allows(&mut self, now: Ticks) -> bool {
        if now >= self.since + LOG_PERIOD_MS {
            if self.suppressed > 0 {
                warn!(
                    connections = self.suppressed,
                    "closed more unidentified connections than were logged"
                );
            }
            *self = Self { since: now, logged: 0, suppressed: 0 };
        }
        let is_allowed = self.logged < LOG_LINES_MAX;
        if is_allowed {
            self.logged += 1;
        } else {
            self.suppressed += 1;
        }
        is_allowed
    }
}

impl Transport {
    /// Classifies a caller by its address; `None` is a unix socket or MPI.
    pub(super) fn caller(&mut self, ip: Option<IpAddr>) -> Caller {
        let Some(ip) = ip.map(|ip| ip.to_canonical()) else { return Caller::Neighbour(None) };
        let here = ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST;
        let places = || self.links.iter().map(|link| &link.place);
        let is_listed = |place: &Place| match place {
            Place::At(Address::Ip(listed, _)) => *listed == ip,
            Place::At(Address::Zoned(listed, ..)) => IpAddr::V6(*listed) == ip,
            _ => false,
        };
        if here || places().any(is_listed) {
            return Caller::Neighbour(Some(ip));
        }
        let names = || {
            let name = |place: &Place| match place {
                Place::At(address @ Address::Name(..)) => Some(address.clone()),
                _ => None,
            };
            places().filter_map(name).collect()
        };
        if self.names.lead_to(ip, names, self.now) {
            return Caller::Neighbour(Some(ip));
        }
        Caller::Stranger(match ip {
            IpAddr::V4(_) => ip,
            IpAddr::V6(long) => IpAddr::V6(Ipv6Addr::from_bits(long.to_bits() >> 64 << 64)),
        })
    }

    /// Whether another connection from this caller may be kept at all.
    pub(super) fn has_room(&self, caller: Caller) -> bool {
        let same = |connection: &&Connection| connection.caller == caller && is_pending(connection);
        !caller.is_stranger() || self.connections.values().filter(same).count() < STRANGER_MAX
    }

    /// Called after a connection from `caller` was added. If the caller's group is now over its
    /// limit, the address with the most connections loses its oldest.
    pub(super) fn make_room(&mut self, caller: Caller) {
        let limit = if caller.is_stranger() { STRANGERS_MAX } else { NEIGHBOURS_MAX };
        let mut pending: BTreeMap<Caller, (usize, Token)> = BTreeMap::new();
        for connection in self.connections.values().filter(|connection| is_pending(connection)) {
            if connection.caller.is_stranger() == caller.is_stranger() {
                let of = pending.entry(connection.caller).or_insert((0, connection.token));
                *of = (of.0 + 1, of.1.min(connection.token));
            }
        }
        let total: usize = pending.values().map(|(count, _)| count).sum();
        let most = pending.into_values().max_by_key(|(count, _)| *count);
        if let Some((_, oldest)) = most.filter(|_| total > limit) {
            self.end(oldest, &Ended::Crowded);
        }
    }
}

/// Whether an accepted connection has yet to identify its caller, or was refused a moment ago.
fn is_pending(connection: &Connection) -> bool {
    matches!(
        connection.state,
        State::AwaitHello | State::AwaitSecret(_) | State::AwaitProof(_) | State::Refused
    )
}

fn addresses(names: &[Address]) -> BTreeSet<IpAddr> {
    let targets = names.iter().filter_map(|name| resolve(name).ok()).flatten();
    targets.filter_map(Target::socket_addr).map(|address| address.ip().to_canonical()).collect()
}
