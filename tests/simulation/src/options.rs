//! The caller's options, and the choices of a seed (swarm testing: each seed switches on a
//! different mix of faults).

use quorate_kit::Random;

use crate::bugs::Planted;

/// The caller's options.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Keep a line for every event.
    pub trace: bool,
    /// Nodes have disks.
    pub disks: bool,
    /// Records expire, and wall clocks go wrong.
    pub expiry: bool,
    /// Clients also write and search a class with derived keys.
    pub indexes: bool,
    /// Every seed has current readers, and not only a third.
    pub leases: bool,
    /// The cluster is two equal voters with an arbiter.
    pub pair: bool,
    /// Nodes begin with the capabilities of older releases, and are upgraded.
    pub upgrades: bool,
    /// A fault in the code under test, which the run should find.
    pub bug: Option<Planted>,
}

/// The mix of one seed. Times are milliseconds, chances per million messages or milliseconds.
#[derive(Clone, Debug)]
pub struct Mix {
    /// Quorum ranks; their number is the number of nodes.
    pub ranks: Vec<u32>,
    /// How long faults go on.
    pub storm_ms: u64,
    /// Messages take 0 up to this.
    pub delay_ms: u64,
    /// Frames travel one by one and can be lost, repeated and late: worse than TCP. Otherwise they
    /// are parts of streams.
    pub harsh: bool,
    /// In harsh mode, chance that a message is lost although its link stays.
    pub loss: u64,
    /// Chance that a message arrives twice.
    pub repeat: u64,
    /// Chance that a message of a broken link arrives later all the same.
    pub ghost: u64,
    /// Chance that a frame is cut in two on its way, and again.
    pub split: u64,
    /// Chance that a bit of a segment flips.
    pub corrupt: u64,
    /// Chance that a new connection begins with bytes of the one before.
    pub replay: u64,
    /// Chance that one end of a link that breaks does not notice for long.
    pub half_open: u64,
    /// How many times slower one way can be than another.
    pub asymmetry: u64,
    /// A node to and from which everything takes ten times as long.
    pub slow_node: Option<usize>,
    /// By how many thousandths clocks can be fast or slow.
    pub drift: u64,
    /// Every clock is as fast or as slow as it can be.
    pub is_drift_extreme: bool,
    /// Liveness mode: the nodes that no fault strikes, a quorum. Empty in safety mode.
    pub core: Vec<bool>,
    /// Mean time between crashes; 0 for none.
    pub crash_every_ms: u64,
    /// Mean time between partitions; 0 for none.
    pub partition_every_ms: u64,
    /// Mean time between broken links; 0 for none.
    pub cut_every_ms: u64,
    /// Mean time between pauses of a node; 0 for none.
    pub pause_every_ms: u64,
    /// Mean time between vetoes of a node's quorum callback; 0 for none.
    pub veto_every_ms: u64,
    /// Mean time between nodes that leave by themselves, and come back; 0 for none.
    pub detach_every_ms: u64,
    /// Mean time between second processes under a node's id; 0 for none.
    pub double_every_ms: u64,
    /// Mean time between times when the whole network is slow; 0 for none.
    pub burst_every_ms: u64,
    /// Mean time between clocks that jump ahead; 0 for none.
    pub jump_every_ms: u64,
    /// Mean time between operators' requests; 0 for none.
    pub operate_every_ms: u64,
    /// Chance that a new leader, or one that began a joint change, is cut off within its first
    /// messages. Later elections must respect the messages that it sent until then.
    pub trap: u64,
    /// Bytes of entries in one append: little makes every entry travel alone.
    pub append_bytes: usize,
    /// Mean time between two transactions of a node.
    pub transaction_every_ms: u64,
    /// How many counters the transactions fight over: few make conflicts.
    pub counters: u64,
    /// Bytes of applied log that are kept: little makes images.
    pub log_keep_bytes: usize,
    /// Items at which a window closes.
    pub window_transactions: u32,
    /// Size of an image's pieces.
    pub image_piece_bytes: usize,
    /// Objects in an image's pieces: few make long transfers.
    pub image_piece_objects: usize,
    /// How long a commit waits.
    pub commit_limit_ms: u64,
    /// A majority of rank is lost for good, and the cluster formed again from a survivor.
    pub recovers: bool,
    /// Nodes have disks.
    pub disks: bool,
    /// Nodes send a message once its state is synced; otherwise once it is written.
    pub is_sync: bool,
    /// Storing takes 0 up to this.
    pub sync_ms: u64,
    /// Between the forming and the calm every sync takes this much longer, also in the core.
    pub slow_sync_ms: u64,
    /// Mean time between disks that hang; 0 for none.
    pub hang_every_ms: u64,
    /// How far a node may run ahead of its disk.
    pub unstored_bytes: usize,
    /// Mean time between single links that stay down; 0 for none.
    pub lone_link_every_ms: u64,
    /// The setting of that name, for processes that start from now on.
    pub accept_loss_after_ms: u64,
    /// Mean time between times when a node's links carry little; 0 for none.
    pub narrow_every_ms: u64,
    /// Mean time between two gray failures.
    pub gray_every_ms: u64,
    /// Some rows do not fit into a small packet. That is so while a machine drops large ones.
    pub has_large_rows: bool,
    /// Mean time between power cuts that strike every node; 0 for none.
    pub blackout_every_ms: u64,
    /// Mean time between disks that are copied or rolled back; 0 for never.
    pub roll_back_every_ms: u64,
    /// Mean time between two logs whose newest write is damaged, ms; 0 for never.
    pub damaged_end_every_ms: u64,
    /// Nodes without a disk, by bit.
    pub diskless: u64,
    /// Nodes without a program, and so without procedures, by bit.
    pub bare: u64,
    /// How many of a million writes meet a disk that fails or is full.
    pub disk_trouble: u64,
}

const RANKS: [&[u32]; 23] = [
    &[1],
    &[1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1],
    &[1, 1, 1, 1, 1],
    &[1, 1, 1, 1, 1],
    &[2, 1, 1],
    &[1, 0, 0],
    &[2, 1, 1, 1],
    &[1, 1, 1, 1],
    &[3, 2, 2, 1],
    &[1, 1, 1, 0],
    &[1, 1, 1],
    &[5, 1, 1, 1, 1],
    &[1, 1, 1, 1, 1, 0],
    &[3, 2, 1, 1, 1, 1],
    &[1, 1, 1, 1, 1, 1, 1],
];

/// One in this many seeds loses a majority of rank.
const RECOVERY_EACH: u64 = 8;

/// The greatest drift that read leases allow: 1111 is just under 25 % more than 889.
const LEASE_DRIFT: u64 = 111;

impl Mix {
    /// The mix that the seed chooses: each kind of fault is switched off in a third of the seeds.
    pub fn choose(rng: &mut Random) -> Self {
        let sometimes = |rng: &mut Random, low, high| match rng.below(3) {
            0 => 0,
            _ => rng.between(low, high),
        };
        let mut mix = Self {
            ranks: rng.pick(&RANKS).to_vec(),
            storm_ms: rng.between(2_000, 8_000),
            delay_ms: *rng.pick(&[1, 2, 5, 20]),
            harsh: rng.below(3) == 0,
            loss: sometimes(rng, 1_000, 30_000),
            repeat: sometimes(rng, 1_000, 200_000),
            ghost: sometimes(rng, 10_000, 300_000),
            split: sometimes(rng, 1_000, 400_000),
            corrupt: if rng.below(4) == 0 { rng.between(20, 2_000) } else { 0 },
            replay: sometimes(rng, 10_000, 300_000),
            half_open: sometimes(rng, 50_000, 500_000),
            asymmetry: sometimes(rng, 1, 5),
            slow_node: None,
            drift: sometimes(rng, 1, 100),
            is_drift_extreme: false,
            core: Vec::new(),
            crash_every_ms: sometimes(rng, 300, 2_000),
            partition_every_ms: sometimes(rng, 300, 2_000),
            cut_every_ms: sometimes(rng, 100, 1_500),
            pause_every_ms: sometimes(rng, 300, 3_000),
            veto_every_ms: sometimes(rng, 500, 4_000),
            detach_every_ms: sometimes(rng, 1_000, 5_000),
            double_every_ms: sometimes(rng, 500, 5_000),
            burst_every_ms: sometimes(rng, 1_000, 5_000),
            jump_every_ms: sometimes(rng, 500, 5_000),
            operate_every_ms: sometimes(rng, 100, 1_000),
            trap: sometimes(rng, 300_000, 900_000),
            append_bytes: *rng.pick(&[1, 1, 4_000]),
            transaction_every_ms: rng.between(5, 40),
            counters: rng.between(1, 6),
            log_keep_bytes: *rng.pick(&[500, 5_000, 1 << 20]),
            window_transactions: *rng.pick(&[1, 4, 256]),
            image_piece_bytes: *rng.pick(&[200, 2_000, 1 << 18]),
            image_piece_objects: *rng.pick(&[1, 8, 1_000]),
            commit_limit_ms: *rng.pick(&[300, 1_000, 5_000]),
            recovers: false,
            disks: false,
            is_sync: false,
            sync_ms: 0,
            slow_sync_ms: 0,
            hang_every_ms: 0,
            unstored_bytes: 0,
            lone_link_every_ms: 0,
            narrow_every_ms: 0,
            gray_every_ms: 0,
            has_large_rows: false,
            accept_loss_after_ms: 0,
            blackout_every_ms: 0,
            roll_back_every_ms: 0,
            damaged_end_every_ms: 0,
            diskless: 0,
            bare: 0,
            disk_trouble: 0,
        };
        if rng.below(4) == 0 {
            mix.slow_node = Some(rng.below(mix.ranks.len() as u64) as usize);
        }
        if rng.below(4) == 0 {
            mix.spare_a_core(rng);
        }
        mix
    }

    /// In one of `RECOVERY_EACH` seeds a majority is lost. `rng` is a separate generator, so that
    /// all other seeds keep their meaning.
    pub fn lose_majority_sometimes(&mut self, rng: &mut Random) {
        if rng.below(RECOVERY_EACH) == 0 {
            self.lose_majority();
        }
    }

    /// A majority is lost, unless there is only one node.
    pub fn lose_majority(&mut self) {
        if self.ranks.len() > 1 && !self.recovers {
            self.recovers = true;
            self.core.clear();
            self.storm_ms += 3_000;
            // With two processes under one id the simulation could not tell which data is lost.
            self.double_every_ms = 0;
        }
    }

    /// In some seeds single links stay down, and no other partition ends that early. `rng` is a
    /// separate generator, so that all other seeds keep their meaning.
    pub fn break_lone_links_sometimes(&mut self, rng: &mut Random) {
        if rng.below(8) == 0 {
            (self.lone_link_every_ms, self.partition_every_ms) = (rng.between(500, 2_000), 0);
        }
    }

    /// In some seeds links have little bandwidth at times. `rng` is a separate generator, so that
    /// all other seeds keep their meaning.
    pub fn narrow_links_sometimes(&mut self, rng: &mut Random) {
        if rng.below(4) == 0 {
            self.narrow_every_ms = rng.between(500, 3_000);
        }
    }

    /// In some seeds machines are half broken.
    pub fn half_break_sometimes(&mut self, rng: &mut Random) {
        if rng.below(5) == 0 {
            self.gray_every_ms = rng.between(500, 3_000);
        }
    }

    /// Keeps the clocks within the assumption of read leases, which a jump would break.
    pub fn fit_clocks_to_leases(&mut self, is_extreme: bool) {
        self.jump_every_ms = 0;
        if is_extreme {
            (self.drift, self.is_drift_extreme) = (LEASE_DRIFT, true);
        }
    }

    /// The rate of a new clock, in thousandths.
    pub fn clock_rate(&self, rng: &mut Random) -> u64 {
        let ends = [1_000 - self.drift, 1_000 + self.drift];
        if self.is_drift_extreme { *rng.pick(&ends) } else { rng.between(ends[0], ends[1]) }
    }

    /// Leaves some nodes without a program. `rng` is a separate generator, so that all other
    /// seeds keep their meaning.
    pub fn take_programs(&mut self, rng: &mut Random) {
        // Liveness mode demands that a sound leader stays, and that every call succeeds.
        if self.core.is_empty() {
            self.bare = rng.below(1 << 7);
        }
    }

    /// Gives the nodes disks. `rng` is a separate generator, so that seeds without disks keep their
    /// meaning.
    pub fn give_disks(&mut self, rng: &mut Random) {
        self.disks = true;
        self.is_sync = rng.below(4) > 0;
        self.sync_ms = *rng.pick(&[0, 2, 10]);
        self.blackout_every_ms = if rng.below(3) == 0 { 0 } else { rng.between(500, 4_000) };
        self.diskless = if rng.below(4) == 0 { rng.below(1 << 7) } else { 0 };
        self.disk_trouble = *rng.pick(&[0, 0, 1_000, 20_000]);
        self.roll_back_every_ms = if rng.below(3) == 0 { 0 } else { rng.between(100, 800) };
        self.damaged_end_every_ms = if rng.below(3) == 0 { 0 } else { rng.between(100, 1_500) };
        self.slow_sync_ms = *rng.pick(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 30, 150, 500]);
        self.hang_every_ms = if rng.below(3) == 0 { rng.between(500, 3_000) } else { 0 };
        self.unstored_bytes = *rng.pick(&[0, 5_000, 1 << 20, 1 << 20]);
        self.recovers = false;
        // A disk belongs to one process, and must not be inherited by another node.
        self.double_every_ms = 0;
        self.operate_every_ms = 0;
    }

    /// Liveness mode, if any node is left for faults to strike.
    fn spare_a_core(&mut self, rng: &mut Random) {
        let count = self.ranks.len();
        let mut order: Vec<usize> = (0..count).collect();
        for at in (1..count).rev() {
            order.swap(at, rng.below(at as u64 + 1) as usize);
        }
        let total: u32 = self.ranks.iter().sum();
        let (mut core, mut rank) = (vec![false; count], 0);
        for node in order {
            if 2 * rank <= total {
                core[node] = true;
                rank += self.ranks[node];
            }
        }
        if core.contains(&false) {
            self.core = core;
            self.harsh = false;
            self.burst_every_ms = 0;
            // A limit below an election is no test of progress.
            self.commit_limit_ms = 5_000;
            // An image in a thousand pieces, one per round trip beside commits, would exceed the
            // progress limit of the node that needs it.
            self.image_piece_bytes = self.image_piece_bytes.max(2_000);
            self.image_piece_objects = self.image_piece_objects.max(8);
        }
    }
}
