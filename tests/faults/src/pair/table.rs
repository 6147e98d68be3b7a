//! How soon a pair went on after each fault. This is a measurement, and fails no run.

use std::fmt::Write as _;

use super::faults::{self, Fault};
use crate::history::{End, Operation};
use crate::protocol::Load;

/// The survivor shall commit within this time.
const TARGET_US: u64 = 1_000_000;

/// A fault, and the node that went on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    pub(super) survivor: usize,
    /// The fault began between these two times.
    pub(super) from_ns: u64,
    pub(super) in_place_ns: u64,
}

/// One cycle, as the conductor saw it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cycle {
    pub(super) fault: Fault,
    pub(super) outage: Option<Outage>,
    /// From the end of the fault until both nodes said that either may fail.
    pub(super) return_us: u64,
    /// How often a node went on alone.
    pub(super) takeovers: usize,
    /// The longest stall of the machine.
    pub(super) stall_us: u64,
}

/// One cycle, with what its history shows.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    cycle: Cycle,
    /// From the fault until the survivor acknowledged a commit that began after it.
    commit_us: Option<u64>,
    /// The survivor's commits that were refused or in doubt until then.
    failed: usize,
}

impl Cycle {
    pub(super) fn measure(&self, history: &[Operation]) -> Measured {
        let found = self.outage.and_then(|outage| outage.measure(history));
        let failed = found.map_or(0, |(_, failed)| failed);
        Measured { cycle: *self, commit_us: found.map(|(commit_us, _)| commit_us), failed }
    }
}

impl Outage {
    /// Only the client without conflicts counts, so each failure is one of the cluster.
    fn measure(self, history: &[Operation]) -> Option<(u64, usize)> {
        let mut failed = 0;
        for commit in history.iter().filter(|it| it.node == self.survivor && it.load == Load::Own) {
            let Some(ended_ns) = commit.ended_ns.filter(|at| *at > self.from_ns) else { continue };
            failed += usize::from(commit.end != End::Ok || commit.doubted);
            if commit.end == End::Ok && commit.called_ns > self.in_place_ns {
                return Some(((ended_ns - self.from_ns) / 1_000, failed));
            }
        }
        None
    }
}

/// The cycles as a table, with one row for each fault.
pub fn table(measured: &[Measured]) -> String {
    let mut text = format!("{:>45}{:>31}\n{:<25}", "commit, ms", "return, ms", "fault");
    text += "cycles median  worst  over 1 s failed median  worst  alone  stall\n";
    for name in faults::ALL.iter().map(|fault| fault.name) {
        let own: Vec<&Measured> =
            measured.iter().filter(|it| it.cycle.fault.name == name).collect();
        let Some(stall_ms) = own.iter().map(|it| it.cycle.stall_us / 1_000).max() else { continue };
        let commit = median_and_worst(own.iter().filter_map(|it| it.commit_us).collect());
        let back = median_and_worst(own.iter().map(|it| it.cycle.return_us).collect());
        let late = own.iter().filter(|it| it.commit_us > Some(TARGET_US)).count();
        let failed: usize = own.iter().map(|it| it.failed).sum();
        let alone: usize = own.iter().map(|it| it.cycle.takeovers).sum();
        let cycles = own.len();
        writeln!(
            text,
            "{name:<24} {cycles:>6} {commit} {late:>9} {failed:>6} {back} {alone:>6} {stall_ms:>6}"
        )
        .expect("a string");
    }
    let excess = |it: &Measured| it.cycle.takeovers.saturating_sub(it.cycle.fault.takeovers_max);
    let needless: usize = measured.iter().map(excess).sum();
    writeln!(text, "\ntimes that a node went alone without a fault: {needless}").expect("a string");
    text
}

/// Two columns, in milliseconds.
fn median_and_worst(mut times_us: Vec<u64>) -> String {
    times_us.sort_unstable();
    let Some(worst_us) = times_us.last() else { return format!("{:>6} {:>6}", "-", "-") };
    format!("{:>6} {:>6}", times_us[(times_us.len() - 1) / 2] / 1_000, worst_us / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Promise;

    fn commit(node: usize, called_ms: u64, ended_ms: u64, end: End) -> Operation {
        Operation {
            node,
            client: node.to_string(),
            load: Load::Own,
            steps: Vec::new(),
            promise: Promise::Snapshot,
            called_ns: called_ms * 1_000_000,
            ended_ns: Some(ended_ms * 1_000_000),
            end,
            index: 0,
            doubted: false,
        }
    }

    #[test]
    fn an_outage_ends_with_the_survivors_first_commit_that_began_after_the_fault() {
        let outage = Outage { survivor: 1, from_ns: 1_000_000_000, in_place_ns: 1_010_000_000 };
        let history = [
            commit(1, 0, 900, End::Failed),
            commit(1, 1_005, 1_015, End::Ok),
            commit(0, 1_020, 1_030, End::Ok),
            commit(1, 1_020, 1_100, End::Failed),
            commit(1, 1_110, 1_400, End::Ok),
            commit(1, 1_410, 1_420, End::Failed),
        ];
        assert_eq!(outage.measure(&history), Some((400_000, 1)));
        assert_eq!(outage.measure(&history[..4]), None);
    }
}
