//! No current read is stale: while a lease lasts, its memory shows every commit that was reported.
//!
//! The judge takes no samples. It compares whenever a commit is reported, and after each step of a
//! holder. Workers read the memory of a paused or dead process, so its last lease counts until its
//! clock has passed the deadline.
//!
//! A report binds the leases of its own epoch, and those of earlier epochs that began before its
//! own did. A later one shows that the old majority goes on, which is a known hole of `recover`.

use std::collections::BTreeMap;

use quorate_consensus::Identity;
use quorate_engine::{CommitError, Index, Outcome};
use quorate_replica::epoch::Epoch;
use quorate_replica::procedure::CallError;
use quorate_replica::replica::{LEASE_MS, Output};

use super::readers::is_for_reporter;
use crate::node::Process;
use crate::world::World;

/// A lease as readers see it, in the world's time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shown {
    epoch: Epoch,
    begins_at: u64,
    ends_at: u64,
}

/// The reports of a run, and the leases of the dead.
#[derive(Default)]
pub(super) struct Staleness {
    /// By the counter and bits of the epoch.
    epochs: BTreeMap<(u64, u64), Reported>,
    /// Each with the state that its process left.
    orphans: Vec<(Identity, Shown, Index)>,
}

struct Reported {
    /// When the epoch began.
    since: u64,
    newest: Index,
    /// The slot that first reported it.
    by: usize,
}

impl Staleness {
    /// True if no commit so new was reported before.
    fn report(&mut self, epoch: Epoch, index: Index, by: usize, now: u64) -> bool {
        let first = Reported { since: now, newest: Index(0), by };
        let reported = self.epochs.entry((epoch.counter, epoch.bits)).or_insert(first);
        let is_news = index > reported.newest;
        if is_news {
            (reported.newest, reported.by) = (index, by);
        }
        is_news
    }

    /// The newest log index that was reported in this epoch.
    pub(super) fn newest(&self, epoch: Epoch) -> Index {
        self.epochs.get(&(epoch.counter, epoch.bits)).map_or(Index(0), |it| it.newest)
    }

    fn check(
        &self,
        (who, lease, visible): (Identity, Shown, Index),
        now: u64,
    ) -> Result<(), String> {
        let own = (lease.epoch.counter, lease.epoch.bits);
        for (epoch, Reported { since, newest, by }) in &self.epochs {
            let binds = *epoch == own || epoch.0 > own.0 && lease.begins_at <= *since;
            if binds && visible < *newest {
                let left_ms = lease.ends_at - now;
                return Err(format!(
                    "a stale read: {who:?} shows {visible:?} under a lease with {left_ms} ms left, \
                     and node {by} has reported {newest:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Process {
    /// Its lease, if that lasts at the world's `now`.
    pub(super) fn lease(&self, now: u64) -> Option<Shown> {
        self.reading.shown.filter(|lease| now < lease.ends_at)
    }
}

impl World {
    /// Notes the leases and the reports of a step, and judges all leases that they concern.
    pub(super) fn judge_staleness(&mut self, slot: usize, out: &[Output]) -> Result<(), String> {
        let (Some(leases), Some(process)) = (&mut self.leases, &mut self.nodes[slot]) else {
            return Ok(());
        };
        let (staleness, counts, now) = (&mut leases.staleness, &mut self.report.leases, self.now);
        let (mut epoch, mut is_news) = (process.stamp.epoch, false);
        for output in out {
            match *output {
                Output::Stamp { epoch: new, .. } => epoch = new,
                Output::Lease { until } => {
                    let had_one = process.lease(now).is_some();
                    let [begins_at, ends_at] =
                        [until.saturating_sub(LEASE_MS), until].map(|at| process.clock.world(at));
                    process.reading.shown = Some(Shown { epoch, begins_at, ends_at });
                    counts.begun += u64::from(!had_one && now < ends_at);
                    counts.released += u64::from(had_one && until == 0);
                }
                _ => {}
            }
            if let Some(index) = reported_by(output) {
                is_news |= staleness.report(epoch, index, slot, now);
            }
        }
        is_news |= staleness.report(epoch, process.replica.acknowledged(), slot, now);
        staleness.orphans.retain(|(_, lease, _)| now < lease.ends_at);
        if epoch != process.stamp.epoch && process.replica.core().is_some() {
            counts.met_by_recovery += staleness.orphans.len() as u64;
        }
        for (other, process) in self.nodes.iter().enumerate() {
            if let Some(process) = process.as_ref().filter(|_| is_news || other == slot)
                && let Some(lease) = process.lease(now)
            {
                counts.judged += u64::from(other != slot);
                staleness
                    .check((process.identity, lease, process.database.visible_index()), now)?;
            }
        }
        let mut orphans = staleness.orphans.iter();
        orphans.try_for_each(|it| staleness.check(*it, now)).map_err(|what| what + "; it is dead")
    }

    /// The workers of a process that has died go on reading until its lease runs out.
    pub(crate) fn leave_lease(&mut self, process: &Process) {
        if let (Some(leases), Some(lease)) = (&mut self.leases, process.lease(self.now)) {
            self.report.leases.orphaned += 1;
            let visible = process.database.visible_index();
            leases.staleness.orphans.push((process.identity, lease, visible));
        }
    }

    /// Counts a pause that strikes a holder.
    pub(crate) fn note_pause(&mut self, slot: usize) {
        let lease = self.nodes[slot].as_ref().and_then(|process| process.lease(self.now));
        self.report.leases.paused += u64::from(lease.is_some());
    }
}

/// The commit of which this output tells a caller.
fn reported_by(output: &Output) -> Option<Index> {
    match output {
        Output::Complete { result: Ok(acknowledged), .. } => Some(acknowledged.index),
        Output::Called { result: Ok(result), .. } => Some(result.index),
        Output::Complete { result: Err(CommitError::NotEverywhere { index, .. }), .. }
        | Output::Called { result: Err(CallError::ResultLost { index }), .. }
        | Output::Outcome { result: Ok(Outcome::Committed(index)), .. } => Some(*index),
        Output::Fresh { result: Ok(index), .. } if is_for_reporter(output) => Some(*index),
        _ => None,
    }
}
