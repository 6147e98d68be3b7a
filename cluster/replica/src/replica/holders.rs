//! The read leases that the log has granted and not ended, and how long a lease lasts.
//!
//! This is replicated state: it follows from the applied log, and travels in images. The protocol
//! is in `leases`.

use std::collections::BTreeMap;

use quorate_consensus::{Identity, Ticks};
use quorate_engine::Index;
use quorate_schema::bytes::{Malformed, Reader};

use crate::codec::{Sink, Wire, wire_struct};

/// How long a lease lasts after its holder has asked for it, by the holder's clock, ms.
pub const LEASE_MS: Ticks = 300;

/// After this long by any node's clock, a lease that was not renewed has run out, ms. That holds
/// while no clock runs more than 25 % faster than another.
pub const LEASE_WAIT_MS: Ticks = 400;

// Each of three readings of a clock drops a fraction of a tick.
const _: () = assert!((LEASE_MS + 3) * 5 / 4 < LEASE_WAIT_MS);

/// The process that holds a lease. A restarted node is another holder, since the workers of its
/// earlier process may still read the old memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    /// Its node.
    pub identity: Identity,
    /// See [`ReplicaSettings::run`](super::ReplicaSettings::run).
    pub run: u32,
}

/// The holders, by the log index of their grants. No holder has two.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders(BTreeMap<Index, Holder>);

impl Holders {
    /// Applies a grant. It has no effect if the holder has one already.
    pub fn grant(&mut self, index: Index, holder: Holder) {
        if self.grant_of(holder).is_none() {
            self.0.insert(index, holder);
        }
    }

    /// Applies the end of a grant, which may have ended before.
    pub(super) fn end(&mut self, grant: Index) {
        self.0.remove(&grant);
    }

    pub(super) fn grant_of(&self, holder: Holder) -> Option<Index> {
        self.iter().find(|(_, known)| *known == holder).map(|(grant, _)| grant)
    }

    pub(super) fn get(&self, grant: Index) -> Option<Holder> {
        self.0.get(&grant).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Index, Holder)> {
        self.0.iter().map(|(grant, holder)| (*grant, *holder))
    }

    /// True if no lease is in force.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

wire_struct!(Holder { identity, run });

impl Wire for Holders {
    fn encode(&self, to: &mut impl Sink) {
        self.iter().collect::<Vec<_>>().encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let listed = Vec::<(Index, Holder)>::decode(reader)?;
        if listed.is_empty() || !listed.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(reader.malformed("an invalid list of leases"));
        }
        Ok(Self(listed.into_iter().collect()))
    }
}
