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
//!
//! The formula charges small records several times what they take. So the default limit
//! *stretches*: it allows as many bytes by the formula as would really fill a third of the RAM, if
//! all records were like the present ones. That is the opinion of the node that admits a commit.
//!
//! Hard limits, such as `ulimit -d`, are apart from all this. Each node says how much it could
//! still hold under its own, and the leader admits what a quorum can.

use crate::reserve::reserve_bytes;
use crate::{DatabaseParams, MemoryBudget};

/// The size that a segment may always have, regardless of the machine and of other databases.
pub(crate) const LEAST_BYTES: u64 = 128 << 20;

/// The highest memory limit.
pub(crate) const MOST_BYTES: u64 = 1 << 40;

/// The highest memory limit of the releases before 0.4.
const OLDER_MOST_BYTES: u64 = 32 << 30;

/// A region reserves no more addresses than this, or than twice its limit.
const RESERVED_BYTES_MAX: u64 = 64 << 30;

/// From this limit on a region takes the addresses for its growth at once, since a move copies it.
const MOVED_BYTES_MAX: u64 = 1 << 30;

/// The bytes that even empty tables take.
const TABLES_BYTES: u64 = 4 << 20;

/// Enough addresses for nearly any transaction, and few enough for hundreds of databases.
const MANY_BYTES: u64 = 16 << 30;

/// A region of this size begins with 2 MiB of addresses, and takes more only as it needs them.
const FEWEST_BYTES: u64 = 64 << 20;

/// Databases that are opened later need addresses, and so does the rest of the program.
const LEFT_TO_OTHERS: u64 = 8;

/// Less data than this says little about the size of its records.
const TELLING_BYTES: u64 = 16 << 20;

/// The size of the replicated classes: by the formula, and in real memory without old versions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) used_bytes: u64,
    pub(crate) live_bytes: u64,
}

/// What a node tells the others about its memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryReport {
    /// The size of its replicated classes by the formula.
    pub used_bytes: u64,
    /// The memory that they really take there.
    pub live_bytes: u64,
    /// It has the default limit.
    pub is_default: bool,
    /// The highest `used_bytes` that it can hold under its hard limits; none without any.
    pub capacity_bytes: Option<u64>,
}

/// Another node with a vote.
#[derive(Clone, Copy, Debug, Default)]
pub struct Voter {
    /// Its memory limit.
    pub segment_bytes: u64,
    /// None from a release before 0.4.
    pub report: Option<MemoryReport>,
}

/// The limits of another node.
#[derive(Clone, Copy, Debug)]
struct Peer {
    allowed_bytes: u64,
    segment_bytes: u64,
}

/// The memory limits of one database.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    segment_bytes: u64,
    /// How much all databases of the process may take; none if the program gave this one a size.
    shared_bytes: Option<u64>,
    /// In ascending order of the bytes that they allow.
    peers: Vec<Peer>,
    /// The most that a quorum can hold under its hard limits, by the formula.
    quorum_bytes: Option<u64>,
    /// The most that the releases of all nodes can hold, by the formula.
    releases_bytes: u64,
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
        let half_bytes = half_bytes.clamp(LEAST_BYTES, MOST_BYTES);
        reserved_for_share(half_bytes).max(4 * half_bytes).min(spare_bytes)
    }

    fn of_size(segment_bytes: u64) -> Room {
        Room {
            segment_bytes,
            shared_bytes: None,
            peers: Vec::new(),
            quorum_bytes: None,
            releases_bytes: u64::MAX,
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
        self.peers.iter().map(|peer| peer.segment_bytes).fold(self.segment_bytes, u64::max)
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

    /// Sets the other nodes, and the most that a quorum can hold under its hard limits.
    pub(crate) fn meet(&mut self, voters: &[Voter], quorum_bytes: Option<u64>, own: Usage) {
        let peer = |&Voter { segment_bytes, report }: &Voter| {
            let usage = match report.filter(|report| report.is_default) {
                // A node that has little of the data yet will store it as this one does.
                Some(report) if report.live_bytes < TELLING_BYTES => own,
                Some(MemoryReport { used_bytes, live_bytes, .. }) => {
                    Usage { used_bytes, live_bytes }
                }
                None => Usage::default(),
            };
            Peer { allowed_bytes: stretched(segment_bytes.max(LEAST_BYTES), usage), segment_bytes }
        };
        self.peers = voters.iter().map(peer).collect();
        self.peers.sort_unstable_by_key(|peer| peer.allowed_bytes);
        self.quorum_bytes = quorum_bytes;
    }

    /// Says whether a node may run a release before 0.4. Data beyond the limit of those releases
    /// shows that none does, since such a node could not have applied it.
    pub(crate) fn meet_releases(&mut self, may_be_older: bool, used_bytes: u64) {
        let older_bytes = replicated_part(OLDER_MOST_BYTES);
        let is_beyond = used_bytes > older_bytes + reserve_bytes(older_bytes);
        self.releases_bytes = if may_be_older && !is_beyond { older_bytes } else { u64::MAX };
    }

    /// The report of this node, if its hard limits leave `room_bytes` of real memory.
    pub(crate) fn report(&self, usage: Usage, room_bytes: Option<u64>) -> MemoryReport {
        let Usage { used_bytes, live_bytes } = usage;
        let room_bytes = room_bytes.into_iter().chain(self.addresses_left(live_bytes)).min();
        // No record takes over an eighth more than it is charged.
        let capacity_bytes = room_bytes.map(|room| used_bytes + room / 9 * 8);
        MemoryReport {
            used_bytes,
            live_bytes,
            is_default: self.shared_bytes.is_some(),
            capacity_bytes,
        }
    }

    /// A region this large cannot move, so its addresses are a hard limit if a node with a greater
    /// limit may lead. A quarter stays for old versions and write sets.
    fn addresses_left(&self, live_bytes: u64) -> Option<u64> {
        let usable_bytes = self.reserved_bytes() / 4 * 3;
        let may_run_out =
            self.reserved_bytes() >= RESERVED_BYTES_MAX && self.largest_bytes() > usable_bytes;
        may_run_out.then(|| usable_bytes.saturating_sub(live_bytes))
    }

    #[inline]
    pub(crate) fn quorum_bytes(&self) -> Option<u64> {
        self.quorum_bytes
    }

    pub(crate) fn budget(&self) -> MemoryBudget {
        self.budget
    }

    /// The node that allows the least, if this one has the default limit.
    ///
    /// A node that is already too small for the data, even with its reserve, does not count:
    /// refusing all writes would not help it.
    #[inline]
    fn smallest_peer(&self, used_bytes: u64) -> Option<&Peer> {
        let holds_all = |it: &&Peer| {
            it.allowed_bytes.saturating_add(reserve_bytes(it.allowed_bytes)) >= used_bytes
        };
        self.shared_bytes.and_then(|_| self.peers.iter().find(holds_all))
    }

    /// How large the segment may become if no node is to get more than it can hold.
    #[inline]
    fn common_bytes(&self, used_bytes: u64) -> u64 {
        let of_peer = |peer: &Peer| peer.segment_bytes.max(LEAST_BYTES).min(self.segment_bytes);
        self.smallest_peer(used_bytes).map_or(self.segment_bytes, of_peer)
    }

    /// How much replicated classes may use: 65 % of the segment, or more if the limit stretches.
    /// `used_bytes` is their current use, and `usage` gives the same with their real memory.
    #[inline(always)]
    pub(crate) fn allowed_bytes(&self, used_bytes: u64, usage: impl FnOnce() -> Usage) -> u64 {
        if self.shared_bytes.is_none() {
            return replicated_part(self.segment_bytes).min(self.releases_bytes);
        }
        let own_bytes = stretched(self.segment_bytes, usage()).min(self.releases_bytes);
        self.smallest_peer(used_bytes).map_or(own_bytes, |peer| peer.allowed_bytes.min(own_bytes))
    }

    /// True if only a stretched limit allows this much.
    pub(crate) fn is_stretched(&self, used_bytes: u64) -> bool {
        self.shared_bytes.is_some() && used_bytes > replicated_part(self.common_bytes(used_bytes))
    }

    /// How much replicated classes may use after a schema change. A new field really takes all
    /// that it is charged, so the growth is not stretched. `part` takes a share of each limit.
    pub(crate) fn convertible_bytes(&self, usage: Usage, part: fn(u64) -> u64) -> u64 {
        let Usage { used_bytes, live_bytes } = usage;
        let segment_bytes = self.common_bytes(used_bytes);
        let grown_bytes = used_bytes + part(real_part(segment_bytes)).saturating_sub(live_bytes);
        let allowed_bytes = part(self.allowed_bytes(used_bytes, || usage));
        allowed_bytes.min(grown_bytes.max(part(replicated_part(segment_bytes))))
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
        let is_large = self.segment_bytes >= MOVED_BYTES_MAX && self.address_limit_bytes.is_none();
        self.reserved(self.segment_bytes).max(if is_large { self.growth_bytes } else { 0 })
    }

    /// The most that data and old versions may take for lack of addresses. A write set needs room
    /// in the reserve too.
    pub(crate) fn addressed_bytes(&self) -> u64 {
        if self.address_limit_bytes.is_some() { self.reserved_bytes() / 2 } else { u64::MAX }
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
    segment_bytes.saturating_mul(16).min(RESERVED_BYTES_MAX.max(2 * segment_bytes))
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

/// What a default limit of this size allows by the formula, for records like those of `usage`.
#[inline]
fn stretched(segment_bytes: u64, Usage { used_bytes, live_bytes }: Usage) -> u64 {
    let least_bytes = replicated_part(segment_bytes);
    if live_bytes < TELLING_BYTES {
        return least_bytes;
    }
    let charged_per_byte = used_bytes as f64 / live_bytes as f64;
    let bytes = (real_part(segment_bytes) as f64 * charged_per_byte) as u64;
    // Any data must fit under the highest limit that can be set, as the command's tools do.
    bytes.min(replicated_part(MOST_BYTES)).max(least_bytes)
}

/// The real memory that replicated classes may take of a default limit: a third of the RAM.
fn real_part(segment_bytes: u64) -> u64 {
    segment_bytes / 3 * 2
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

    #[test]
    fn a_large_region_that_may_grow_need_not_move() {
        let room = |limit| Room { growth_bytes: 2 << 40, ..unlimited(limit) }.reserved_bytes();
        assert_eq!((room(100 << 30), room(128 << 20)), (2 << 40, 2 << 30));
    }

    #[test]
    fn a_node_tells_a_far_larger_leader_where_its_addresses_end() {
        let capacity = |segment_bytes| {
            let mut room = unlimited(32 << 30);
            room.meet(&[Voter { segment_bytes, report: None }], None, Usage::default());
            room.report(Usage::default(), None).capacity_bytes.map(|bytes| bytes >> 30)
        };
        assert_eq!((capacity(32 << 30), capacity(256 << 30)), (None, Some(42)));
    }

    fn unlimited(segment_bytes: u64) -> Room {
        Room { address_limit_bytes: None, ..Room::of_size(segment_bytes) }
    }

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn share(bytes: u64) -> Room {
        Room::of_share(bytes, |_| true)
    }

    fn allowed(room: &Room, used_bytes: u64) -> u64 {
        room.allowed_bytes(used_bytes, Usage::default)
    }

    /// Meets nodes of an earlier release.
    fn meet(room: &mut Room, sizes: &[u64]) {
        let voter = |size: &u64| Voter { segment_bytes: *size, report: None };
        room.meet(&Vec::from_iter(sizes.iter().map(voter)), None, Usage::default());
    }

    #[test]
    fn only_the_default_limit_stretches_and_never_shrinks() {
        let small = Usage { used_bytes: 300 * MIB, live_bytes: 100 * MIB };
        let large = Usage { used_bytes: 100 * MIB, live_bytes: 110 * MIB };
        let of = |room: &Room, usage: Usage| room.allowed_bytes(usage.used_bytes, || usage);
        let room = share(3 * GIB);
        assert_eq!(of(&room, small), 6 * GIB);
        assert_eq!(of(&room, large), replicated_part(3 * GIB));
        assert_eq!(of(&share(512 * GIB), small), replicated_part(MOST_BYTES));
        assert_eq!(room.convertible_bytes(small, |all| all), 2 * GIB + 200 * MIB);
        let given = Room::new(&DatabaseParams::default().with_segment_size_bytes(GIB));
        assert_eq!(of(&given, small), replicated_part(GIB));
        assert_eq!(given.convertible_bytes(small, |all| all), replicated_part(GIB));
    }

    #[test]
    fn a_cluster_stretches_as_far_as_each_voter_does() {
        let own = Usage { used_bytes: 300 * MIB, live_bytes: 100 * MIB };
        let beside = |report| {
            let mut room = share(3 * GIB);
            room.meet(&[Voter { segment_bytes: 3 * GIB, report }], None, own);
            room.allowed_bytes(own.used_bytes, || own)
        };
        let report = share(3 * GIB).report(own, None);
        assert_eq!(beside(Some(report)), 6 * GIB);
        assert_eq!(beside(Some(MemoryReport { live_bytes: 150 * MIB, ..report })), 4 * GIB);
        assert_eq!(beside(Some(MemoryReport { used_bytes: 0, live_bytes: 0, ..report })), 6 * GIB);
        for report in [None, Some(MemoryReport { is_default: false, ..report })] {
            assert_eq!(beside(report), replicated_part(3 * GIB));
        }
    }

    #[test]
    fn a_cluster_passes_the_old_ceiling_only_without_older_nodes() {
        let older_bytes = replicated_part(OLDER_MOST_BYTES);
        let given = Room::new(&DatabaseParams::default().with_segment_size_bytes(MOST_BYTES));
        for mut room in [given, share(MOST_BYTES)] {
            room.meet_releases(true, older_bytes);
            assert_eq!(allowed(&room, 0), older_bytes);
            room.meet_releases(false, older_bytes);
            assert_eq!(allowed(&room, 0), replicated_part(MOST_BYTES));
            room.meet_releases(true, 2 * older_bytes);
            assert_eq!(allowed(&room, 0), replicated_part(MOST_BYTES), "a node is just down");
        }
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
        assert_eq!((room.segment_bytes, room.reserved_bytes()), (32 * GIB, 64 * GIB));
        assert_eq!(Room::of_share(64 * GIB, |_| false).segment_bytes, LEAST_BYTES);
    }

    #[test]
    fn a_share_is_never_below_the_minimum_segment() {
        for (shared, segment) in [(0, 128), (100, 128), (1000, 1000), (1 << 21, 1 << 20)] {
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
        assert_eq!(allowed(&room, 0), replicated_part(2 * MIB));
        assert_eq!(room.grow(|now| now + 1000, 6_500_000), Ok(10_001_000));
    }

    #[test]
    fn the_smallest_node_limits_the_data() {
        let mut room = share(8 * GIB);
        meet(&mut room, &[16 * GIB, 2 * GIB, 4 * GIB]);
        assert_eq!(allowed(&room, 0), replicated_part(2 * GIB));
        assert_eq!(allowed(&room, replicated_part(2 * GIB) + MIB), replicated_part(2 * GIB));
        // The smallest node cannot hold this much, so it must have joined later, and is ignored.
        assert_eq!(allowed(&room, 2 * GIB), replicated_part(4 * GIB));
        assert_eq!(allowed(&room, 4 * GIB), replicated_part(8 * GIB));
        meet(&mut room, &[MIB]);
        assert_eq!(allowed(&room, 0), replicated_part(LEAST_BYTES));
        let mut given = Room::new(&DatabaseParams::default().with_segment_size_bytes(GIB));
        meet(&mut given, &[MIB]);
        assert_eq!(allowed(&given, 0), replicated_part(GIB));
    }
}
