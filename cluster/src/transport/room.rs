//! Room for connections that have not shown who they are: whose they are, and which give way.
//!
//! Whoever reaches the port can open connections, as fast as the network carries them. All that can
//! be told of them before they speak is where they come from:
//!
//! * *neighbours* call from this machine or from the address of a listed node. Three handshakes for
//!   each of 32 nodes have room, and nothing that strangers do takes any of it;
//! * *strangers* call from anywhere else. All of them together have less room, each address a small
//!   share of it, and what is beyond that is closed before it has cost more than being counted.
//!
//! Where a whole group has no more room, the oldest connection of the address with the most of them
//! gives way. An address is no proof of anything: who is welcome is decided by the handshake.
//!
//! A node that calls from an address that is not in the list (several networks, a translated
//! address) is a stranger until its handshake is done. That hinders it only in a crowd.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread;

use mio::Token;
use quorate_consensus::Ticks;
use tracing::warn;

use super::Transport;
use super::connection::{Connection, Ended};
use super::link::Place;
use super::socket::{Target, resolve};
use super::state::State;
use crate::address::Address;

/// How many connections of neighbours may be in their handshake: three for each of 32 nodes.
const NEIGHBOURS_MAX: usize = 96;

/// How many connections of all strangers together may be.
const STRANGERS_MAX: usize = 48;

/// How many connections of one stranger's address may be: those of four nodes behind it.
const STRANGER_MAX: usize = 12;

/// How old an answer of the name servers may be before they are asked again, ms.
const NAMES_MS: Ticks = 10_000;

/// How often a line about strangers is traced: so many within [`LOG_PERIOD_MS`].
const LOG_LINES_MAX: u32 = 20;

/// See [`LOG_LINES_MAX`], ms.
const LOG_PERIOD_MS: Ticks = 10_000;

/// Where an accepted connection comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    /// This machine, or the address of a listed node; `None` is a unix socket or MPI.
    Neighbour(Option<IpAddr>),
    /// Anywhere else. Of an IPv6 address only the network: whoever has one has 2^64 addresses.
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
    /// Whether one of the names led there when the name servers were asked last. They are asked on
    /// a thread of their own, at most once in [`NAMES_MS`], and only if somebody unknown calls.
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
                // Without a thread the sender is gone: asked again when it is time.
                let _ = thread::Builder::new().name("quorate-resolve".into()).spawn(ask);
                self.asking = Some(receiver);
            }
        }
        false
    }
}

/// Bounds what is traced about strangers: a flood of connections must not become one of lines.
#[derive(Debug, Default)]
pub(super) struct StrangerLogLimit {
    since: Ticks,
    logged: u32,
    suppressed: u64,
}

impl StrangerLogLimit {
    /// Whether one more line may be traced now.
    pub(super) fn allows(&mut self, now: Ticks) -> bool {
        if now >= self.since + LOG_PERIOD_MS {
            if self.suppressed > 0 {
                warn!(connections = self.suppressed, "closed more connections of strangers");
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
    /// Who calls from this address; `None` is a unix socket or MPI.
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

    /// Whether a connection of this caller is taken in at all.
    pub(super) fn has_room(&self, caller: Caller) -> bool {
        let same = |connection: &&Connection| connection.caller == caller && is_pending(connection);
        !caller.is_stranger() || self.connections.values().filter(same).count() < STRANGER_MAX
    }

    /// One more connection of this caller was taken in: if its group is too many now, the oldest
    /// of the address with the most gives way.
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

/// Whether an accepted connection has yet to show who is there, or was refused a moment ago.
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
