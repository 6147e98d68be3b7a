//! How much memory a database may take.
//!
//! The limit is `segment_size_bytes` or, if the program asks for it, half of the memory of the
//! machine or container. The other half is for the rest: a second copy of the data while a node
//! installs another node's state, old versions, the history and the program.
//!
//! A program may raise the limit later, as far as the addresses go that its regions may take.
//!
//! The databases of a process share that half. In a cluster the leader decides for all nodes, so it
//! admits only as much data as the smallest node can hold.
//!
//! There are two limits. A formula that is equal on all nodes bounds the records. The memory that
//! this node really uses, with old versions, bounds the certifier's admissions. A write set in the
//! log is applied beyond both; the oldest readers end instead (`writer::readers`).

use crate::reserve::reserve_bytes;
use crate::{DatabaseParams, MemoryBudget};

/// The size that a segment may always have, regardless of the machine and of other databases.
pub(crate) const LEAST_BYTES: u64 = 128 << 20;

/// The largest segment: half of the range that references can address, as old versions need room
/// too.
pub(crate) const MOST_BYTES: u64 = 32 << 30;

/// The bytes that even empty tables take.
const TABLES_BYTES: u64 = 4 << 20;

/// Enough addresses for nearly any transaction, and few enough for hundreds of databases.
const MANY_BYTES: u64 = 16 << 30;

/// A region of this size begins with 2 MiB of addresses, and takes more only as it needs them.
const FEWEST_BYTES: u64 = 64 << 20;

/// Databases that are opened later need addresses, and so does the rest of the program.
const LEFT_TO_OTHERS: u64 = 8;

/// The memory limits of one database.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    segment_bytes: u64,
    /// How much all databases of the process may take; none if the program gave this one a size.
    shared_bytes: Option<u64>,
    /// The sizes of the other nodes' segments.
    peers: Vec<u64>,
    /// The addresses that each region may move to, so that the segment can grow.
    growth_bytes: u64,
    /// The most addresses that the process may use, if it has a limit.
    address_limit_bytes: Option<u64>,
    budget: MemoryBudget,
}

impl Room {
    pub(crate) fn new(params: &DatabaseParams) -> Room {
        let room = match params.takes_half_of_memory {
            true => Room::of_half_of_memory(),
            false => Room::of_size(params.segment_size_bytes),
        };
        let wanted_bytes = if params.may_grow { room.machines_addresses() } else { 0 };
        Room { growth_bytes: wanted_bytes.max(room.reserved_bytes()), ..room }
    }

    /// The addresses for a segment that may take the whole machine.
    fn machines_addresses(&self) -> u64 {
        let half_bytes = self.budget.memory_bytes().unwrap_or(0) / 2;
        let spare_bytes = self.address_limit_bytes.map_or(u64::MAX, |limit| limit / 2);
        reserved_for_share(half_bytes.clamp(LEAST_BYTES, MOST_BYTES)).min(spare_bytes)
    }

    fn of_size(segment_bytes: u64) -> Room {
        Room {
            segment_bytes,
            shared_bytes: None,
            peers: Vec::new(),
            growth_bytes: 0,
            address_limit_bytes: quorate_store::address_limit_bytes(),
            budget: MemoryBudget::of_machine(),
        }
    }

    fn of_half_of_memory() -> Room {
        let memory_bytes = quorate_store::memory_bytes().unwrap_or(0);
        Room::of_share(memory_bytes / 2, quorate_store::has_addresses)
    }

    fn of_share(shared_bytes: u64, has_addresses: impl Fn(u64) -> bool) -> Room {
        let shared_bytes = shared_bytes.max(LEAST_BYTES);
        let mut segment_bytes = shared_bytes.min(MOST_BYTES);
        while segment_bytes > LEAST_BYTES
            && !has_addresses(LEFT_TO_OTHERS * reserved_for_share(segment_bytes))
        {
            segment_bytes = (segment_bytes / 2).max(LEAST_BYTES);
        }
        debug_assert!(
            (LEAST_BYTES..=MOST_BYTES).contains(&segment_bytes),
            "a segment of {segment_bytes} bytes"
        );
        Room { shared_bytes: Some(shared_bytes), ..Room::of_size(segment_bytes) }
    }

    /// How large this segment may become.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// The addresses that a region may move to if it outgrows its own.
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.growth_bytes
    }

    /// With this many addresses a region need not move: it has room for old versions, or for more
    /// than the machine can hold.
    pub(crate) fn ample_bytes(&self) -> u64 {
        let machine_bytes = self.budget.memory_bytes().unwrap_or(u64::MAX);
        self.segment_bytes.saturating_mul(4).min(machine_bytes.saturating_mul(2))
    }

    /// The largest segment of any node that may lead, as far as this one knows.
    pub(crate) fn largest_bytes(&self) -> u64 {
        self.peers.last().map_or(0, |peer| *peer).max(self.segment_bytes)
    }

    /// See [`Database::grow_segment`](crate::Database::grow_segment). Replicated classes use
    /// `used_bytes`.
    pub(crate) fn grow(
        &mut self,
        wanted: impl FnOnce(u64) -> u64,
        used_bytes: u64,
    ) -> Result<u64, u64> {
        // A larger leader, or an earlier run, may have admitted more than this segment allows.
        let present_bytes = self.common_bytes(used_bytes).max(used_bytes.div_ceil(65) * 100);
        let wanted_bytes = wanted(present_bytes).max(present_bytes);
        // Old versions need the other half, as under a limit of addresses.
        let most_bytes = (self.growth_bytes / 2).min(MOST_BYTES);
        if wanted_bytes > most_bytes.max(present_bytes) {
            return Err(most_bytes.saturating_sub(present_bytes));
        }
        (self.segment_bytes, self.shared_bytes) = (wanted_bytes, None);
        Ok(wanted_bytes)
    }

    /// Sets the maximum sizes of the other nodes' segments.
    pub(crate) fn meet(&mut self, mut peers: Vec<u64>) {
        peers.sort_unstable();
        self.peers = peers;
    }

    /// How large the segment may become if no node is to get more than it can hold.
    ///
    /// A node that is already too small for the data, even with its reserve, does not count:
    /// refusing all writes would not help it.
    fn common_bytes(&self, used_bytes: u64) -> u64 {
        debug_assert!(self.peers.is_sorted(), "the smallest of {:?} must come first", self.peers);
        if self.shared_bytes.is_none() {
            return self.segment_bytes;
        }
        let peers = self.peers.iter().map(|peer| LEAST_BYTES.max(*peer));
        let holds_all = |peer: &u64| {
            let allowed_bytes = replicated_part(*peer);
            allowed_bytes + reserve_bytes(allowed_bytes) >= used_bytes
        };
        peers.into_iter().find(holds_all).map_or(self.segment_bytes, |p| p.min(self.segment_bytes))
    }

    /// How much replicated classes may use: 65 % of the segment. `used_bytes` is their current use.
    pub(crate) fn allowed_bytes(&self, used_bytes: u64) -> u64 {
        replicated_part(self.common_bytes(used_bytes))
    }

    /// How much local classes may use: 10 % of the segment.
    pub(crate) fn allowed_local_bytes(&self) -> u64 {
        local_part(self.segment_bytes)
    }

    /// How much everything may take, old versions included, while other databases of this process
    /// take `others_bytes` and replicated classes use `used_bytes`.
    pub(crate) fn memory_bytes(&self, used_bytes: u64, others_bytes: u64) -> u64 {
        let left = self.shared_bytes.map(|all| all.saturating_sub(others_bytes).max(LEAST_BYTES));
        let segment_bytes = self.common_bytes(used_bytes);
        left.map_or(segment_bytes, |left| left.min(segment_bytes)).saturating_add(TABLES_BYTES)
    }

    /// How far old versions may take a database beyond `memory_bytes`: to twice as much, unless
    /// that would leave nothing of the machine.
    pub(crate) fn ceiling_bytes(&self, memory_bytes: u64) -> u64 {
        let Some(shared_bytes) = self.shared_bytes else {
            let twice = memory_bytes.saturating_mul(2);
            return self.budget.versions_bytes().clamp(memory_bytes, twice);
        };
        memory_bytes + memory_bytes.min(shared_bytes / 4)
    }

    /// The addresses for replicated classes; a small region takes them as it needs them. They are
    /// many more than the segment may hold by the logical formula. They must also hold versions
    /// that are still read, and in a cluster only the leader can refuse a write for lack of room.
    /// And a write set is applied only with room for its worst case, up to 1 KiB for each new index
    /// entry, most of which it never takes.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.reserved(self.segment_bytes)
    }

    /// The addresses for local classes.
    pub(crate) fn reserved_local_bytes(&self) -> u64 {
        match self.shared_bytes {
            // Most databases have no local records. The region can still grow to `growth_bytes`.
            _ if self.address_limit_bytes.is_some() => FEWEST_BYTES,
            Some(_) => self.reserved((self.segment_bytes / 4).max(LEAST_BYTES)),
            None => self.reserved(self.segment_bytes),
        }
    }

    fn reserved(&self, segment_bytes: u64) -> u64 {
        let usual = match self.shared_bytes {
            Some(_) => reserved_for_share(segment_bytes),
            None => reserved_for(segment_bytes),
        };
        limited(usual, segment_bytes, self.address_limit_bytes)
    }
}

fn reserved_for(segment_bytes: u64) -> u64 {
    segment_bytes.saturating_mul(16)
}

/// A program can have hundreds of databases without a given size, so each reserves less.
fn reserved_for_share(segment_bytes: u64) -> u64 {
    reserved_for(segment_bytes).min(MANY_BYTES.max(segment_bytes.saturating_mul(4)))
}

/// Where the process may use few addresses (`ulimit -v`), the rest of the program needs them, too.
fn limited(usual: u64, segment_bytes: u64, address_limit_bytes: Option<u64>) -> u64 {
    debug_assert!(usual >= segment_bytes, "{usual} addresses for {segment_bytes} bytes");
    let limited = |limit: u64| usual.min((limit / 16).max(segment_bytes.saturating_mul(2)));
    address_limit_bytes.map_or(usual, limited).max(FEWEST_BYTES)
}

pub(crate) fn replicated_part(segment_bytes: u64) -> u64 {
    segment_bytes / 100 * 65
}

pub(crate) fn local_part(segment_bytes: u64) -> u64 {
    segment_bytes / 100 * 10
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn share(bytes: u64) -> Room {
        Room::of_share(bytes, |_| true)
    }

    #[test]
    fn a_process_with_few_addresses_keeps_most_of_them() {
        let reserved = |segment, limit| limited(reserved_for(segment), segment, limit);
        assert_eq!(reserved(128 * MIB, None), 2048 * MIB);
        // A quarter of 8 GiB at most, if the data itself does not need more.
        for (segment, expected) in [(16, 256), (128, 512), (1024, 2048), (4096, 8192)] {
            assert_eq!(reserved(segment * MIB, Some(8192 * MIB)), expected * MIB);
        }
        let room = Room::of_share(64 * GIB, |bytes| bytes <= 512 * GIB);
        assert_eq!((room.segment_bytes, room.reserved_bytes()), (16 * GIB, 64 * GIB));
        assert_eq!(Room::of_share(64 * GIB, |_| false).segment_bytes, LEAST_BYTES);
    }

    #[test]
    fn a_share_is_never_below_the_minimum_segment() {
        for (shared, segment) in [(0, 128), (100, 128), (1000, 1000), (1 << 20, 32 << 10)] {
            assert_eq!(share(shared * MIB).segment_bytes, segment * MIB);
        }
        let room = share(4 * GIB);
        assert_eq!(room.memory_bytes(0, GIB), 3 * GIB + TABLES_BYTES);
        assert_eq!(room.memory_bytes(0, 9 * GIB), LEAST_BYTES + TABLES_BYTES);
        let given = Room::new(&DatabaseParams::default().with_segment_size_bytes(GIB));
        assert_eq!(given.memory_bytes(0, 9 * GIB), GIB + TABLES_BYTES);
    }

    #[test]
    fn old_versions_leave_a_third_of_the_machine() {
        let room = share(4 * GIB);
        assert!(room.ceiling_bytes(room.memory_bytes(0, 0)) < 8 * GIB / 3 * 2);
        assert_eq!(room.ceiling_bytes(LEAST_BYTES), 2 * LEAST_BYTES);
        let given = |memory| {
            let room = Room::new(&DatabaseParams::default());
            Room { budget: MemoryBudget::of(memory), ..room }.ceiling_bytes(LEAST_BYTES)
        };
        assert_eq!([96, 240, 1024].map(|memory| given(memory * MIB) / MIB), [128, 160, 256]);
    }

    #[test]
    fn a_segment_grows_from_its_data_up_to_half_of_its_addresses() {
        let room = Room::new(&DatabaseParams::default().with_segment_size_bytes(MIB));
        let mut room = Room { growth_bytes: 64 * MIB, ..room };
        assert_eq!(room.grow(|now| now + MIB, 0), Ok(2 * MIB));
        assert_eq!(room.grow(|_| MIB, 0), Ok(2 * MIB));
        assert_eq!(room.grow(|now| now + 31 * MIB, 0), Err(30 * MIB));
        assert_eq!(room.allowed_bytes(0), replicated_part(2 * MIB));
        assert_eq!(room.grow(|now| now + 1000, 6_500_000), Ok(10_001_000));
    }

    #[test]
    fn the_smallest_node_limits_the_data() {
        let mut room = share(8 * GIB);
        room.meet(vec![16 * GIB, 2 * GIB, 4 * GIB]);
        assert_eq!(room.allowed_bytes(0), replicated_part(2 * GIB));
        assert_eq!(room.allowed_bytes(replicated_part(2 * GIB) + MIB), replicated_part(2 * GIB));
        // The smallest node cannot hold this much, so it must have joined later, and is ignored.
        assert_eq!(room.allowed_bytes(2 * GIB), replicated_part(4 * GIB));
        assert_eq!(room.allowed_bytes(4 * GIB), replicated_part(8 * GIB));
        room.meet(vec![MIB]);
        assert_eq!(room.allowed_bytes(0), replicated_part(LEAST_BYTES));
        let mut given = Room::new(&DatabaseParams::default().with_segment_size_bytes(GIB));
        given.meet(vec![MIB]);
        assert_eq!(given.allowed_bytes(0), replicated_part(GIB));
    }
}
