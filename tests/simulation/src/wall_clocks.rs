//! Wall clocks in runs without `--expiry`: some are far ahead or behind, and jump.
//!
//! Procedures run at the cluster's time, as in the runtime, and that time enters the log. It must
//! never be one that the clocks of a quorum have not reached. The same nodes are wrong throughout a
//! run, so every quorum has a right clock unless they are a quorum themselves.

use std::collections::BTreeMap;

use quorate_replica::procedure::CallBatch;
use quorate_replica::replica::{CLOCK_FRESH_MS, Output};

use crate::options::{Mix, Options};
use crate::rng::seeded;
use crate::world::World;

/// The true time at the start of a run, since the Unix epoch.
const START_MS: i64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;

/// The errors of a wrong clock. The last is that of a machine whose battery is empty.
const ERRORS_MS: [i64; 6] = [HOUR_MS, HOUR_MS, 216 * HOUR_MS, 0, -HOUR_MS, -START_MS];

/// The errors of a right clock. Some pairs are too far apart to agree.
const SKEWS_MS: [i64; 6] = [0, 0, 0, -300, 300, 1_900];

/// A reading may be off by its age, and a leader's own clock counts if it is as close again.
const TOLERANCE_MS: u64 = 2 * CLOCK_FRESH_MS + SKEWS_MS[5] as u64;

/// The wall clocks of all machines. They have random numbers of their own.
pub(crate) struct WallClocks {
    seed: u64,
    /// The nodes whose clocks are wrong.
    wrong: Vec<usize>,
    /// The time between their jumps.
    episode_ms: u64,
    /// The wrong clocks have been a quorum, so nothing is promised any more.
    were_quorum: bool,
    /// The batches that wait for the cluster's time, by slot and life.
    waiting: BTreeMap<(usize, u64), Vec<CallBatch>>,
}

impl WallClocks {
    /// Half of the seeds have them, unless monotonic clocks jump: a node rightly takes such a jump
    /// for time that has passed. The budgets of planted bugs are those of runs without them.
    pub(crate) fn of(seed: u64, mix: &Mix, options: &Options) -> Option<Self> {
        let mut rng = seeded(seed.rotate_left(48));
        if options.expiry || options.bug.is_some() || mix.jump_every_ms > 0 || rng.below(2) == 0 {
            return None;
        }
        if options.upgrades {
            return None; // beside older nodes the runtime does not wait for the cluster's time
        }
        let nodes = mix.ranks.len();
        let first = rng.below(nodes as u64) as usize;
        let wrong = (first..=first + nodes.saturating_sub(3) / 2).map(|it| it % nodes).collect();
        let episode_ms = *rng.pick(&[700, 3_000, u64::MAX]);
        let (seed, waiting) = (rng.bits(), BTreeMap::new());
        Some(Self { seed, wrong, episode_ms, were_quorum: false, waiting })
    }

    /// The time that a node's clock shows at the world's `now`.
    fn unix_ns(&self, node: usize, now: u64) -> i64 {
        let (errors_ms, episode) = match self.wrong.contains(&node) {
            true => (&ERRORS_MS, now / self.episode_ms),
            false => (&SKEWS_MS, 0),
        };
        let error_ms = *seeded(self.seed ^ (episode << 8) ^ node as u64).pick(errors_ms);
        (START_MS + now as i64 + error_ms) * 1_000_000
    }
}

impl World {
    /// Follows each step of a process: shows it its wall clock, gives its batches their time, and
    /// judges the time in its log.
    pub(crate) fn attend_wall_clock(
        &mut self,
        slot: usize,
        out: &mut Vec<Output>,
    ) -> Result<(), String> {
        let node = self.node_of(slot);
        let (Some(clocks), Some(process)) = (&mut self.wall_clocks, &mut self.nodes[slot]) else {
            return Ok(());
        };
        let (local, unix_ns) = (process.clock.local(self.now), clocks.unix_ns(node, self.now));
        let mut time = process.replica.compare_clocks(local, unix_ns, out);
        let waiting = clocks.waiting.entry((slot, self.lives[slot])).or_default();
        for output in std::mem::take(out) {
            let Output::Run(batch) = output else {
                out.push(output);
                continue;
            };
            waiting.push(batch);
            if time.now_ns.is_none() {
                process.replica.want_clocks();
                time = process.replica.compare_clocks(local, unix_ns, out);
            }
        }
        if let Some(now_ns) = time.now_ns {
            for mut batch in waiting.drain(..) {
                batch.time_floor_ms = batch.time_floor_ms.max(now_ns.max(0) as u64 / 1_000_000);
                out.push(Output::Run(batch));
            }
        }
        let config = process.replica.core().map(|core| core.config());
        clocks.were_quorum |= config
            .is_some_and(|it| it.is_quorum(|who| clocks.wrong.contains(&(who.node.0 as usize))));
        // Between readings the time runs on by a monotonic clock, which may be fast.
        let reached_ms = START_MS as u64 + self.now + self.now * self.mix.drift / 1_000;
        let ahead_ms = process.replica.logged_time_ms().saturating_sub(reached_ms);
        if ahead_ms > TOLERANCE_MS && !clocks.were_quorum {
            return Err(format!("the log of {slot} is {ahead_ms} ms ahead of a quorum's clocks"));
        }
        Ok(())
    }
}
