//! How long commits waited under each fault. This is a measurement, and fails no run.

use std::collections::HashMap;
use std::fmt::Write as _;

use super::faults;
use crate::history::Operation;

/// A commit that takes longer has waited for more than a busy machine.
const LONG_NS: u64 = 100_000_000;

/// One fault, from its start until all nodes held leases again.
#[derive(Clone, Debug)]
pub(super) struct Period {
    pub(super) fault: &'static str,
    /// The node whose writers do not count.
    pub(super) victim: usize,
    pub(super) from_ns: u64,
    pub(super) to_ns: u64,
    /// The longest stall of the machine.
    pub(super) stall_us: u64,
}

/// The commits of one fault, at the nodes that it spared and at their workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    fault: &'static str,
    longest_us: u64,
    /// The most commits over 100 ms that one writer had.
    long_commits: usize,
    stall_us: u64,
}

impl Period {
    pub(super) fn measure(&self, history: &[Operation]) -> Wait {
        let mut longest_ns = 0;
        let mut long = HashMap::<&str, usize>::new();
        for commit in history.iter().filter(|commit| commit.node != self.victim) {
            // A commit without an answer is the last one of a process that was killed later.
            let Some(ended_ns) = commit.ended_ns else { continue };
            // Every writer commits before a period ends, so a later answer met the next fault.
            if (self.from_ns..self.to_ns).contains(&ended_ns) {
                let time_ns = ended_ns - commit.called_ns;
                longest_ns = longest_ns.max(time_ns);
                *long.entry(&commit.client).or_default() += usize::from(time_ns > LONG_NS);
            }
        }
        Wait {
            fault: self.fault,
            longest_us: longest_ns / 1_000,
            long_commits: long.into_values().max().unwrap_or(0),
            stall_us: self.stall_us,
        }
    }
}

/// The waits as a table, with one row for each fault.
pub fn table(waits: &[Wait]) -> String {
    let mut text =
        String::from("longest commit, ms            median      max  over 100 ms  stall\n");
    for name in faults::ALL.iter().map(|fault| fault.name) {
        let mut own: Vec<&Wait> = waits.iter().filter(|wait| wait.fault == name).collect();
        own.sort_by_key(|wait| wait.longest_us);
        let Some(worst) = own.last() else { continue };
        let ms = |us: u64| us as f64 / 1e3;
        let (median, max) = (ms(own[(own.len() - 1) / 2].longest_us), ms(worst.longest_us));
        let long = own.iter().map(|wait| wait.long_commits).max().unwrap_or(0);
        let stall = ms(own.iter().map(|wait| wait.stall_us).max().unwrap_or(0));
        writeln!(text, "{name:<27} {median:>8.1} {max:>8.1} {long:>12} {stall:>6.1}")
            .expect("a string");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{End, Promise};
    use crate::protocol::Load;

    fn commit(node: usize, called_ms: u64, ended_ms: u64) -> Operation {
        Operation {
            node,
            client: node.to_string(),
            load: Load::Own,
            steps: Vec::new(),
            promise: Promise::Snapshot,
            called_ns: called_ms * 1_000_000,
            ended_ns: Some(ended_ms * 1_000_000),
            end: End::Ok,
            index: 0,
            doubted: false,
        }
    }

    #[test]
    fn only_commits_that_end_in_the_period_at_other_nodes_count() {
        let (from_ns, to_ns) = (1_000_000_000, 2_000_000_000);
        let period = Period { fault: "", victim: 2, from_ns, to_ns, stall_us: 0 };
        let wait = period.measure(&[
            commit(0, 0, 900),
            commit(0, 990, 1_390),
            commit(0, 1_400, 1_410),
            commit(0, 1_500, 1_700),
            commit(0, 1_990, 2_900),
            commit(1, 1_000, 1_300),
            commit(2, 1_000, 1_900),
        ]);
        assert_eq!((wait.longest_us, wait.long_commits), (400_000, 2));
    }
}
