//! The soak: every event in turn, round after round, judged by counts.

use std::time::Duration;

use clap::ValueEnum as _;
use quorate_kit::{Result, Trouble};

use crate::cluster::{Cluster, Place};
use crate::event::{Event, Outcome, Sizes};
use crate::items;
use crate::watch::HEAD;

/// An event fails at the latest if it is disturbed this many times in a row.
const TRIES: u64 = 3;

/// A machine that holds a thread up for half of the election timeout may cause an election.
const STALL_MS: u64 = 150;

/// The parameters of a soak.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Plan {
    /// Records of 200 bytes to load first [default: 5000000, with --short 100000].
    #[arg(long, value_parser = clap::value_parser!(u64).range(100..=40_000_000))]
    records: Option<u64>,
    /// How often all events run.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    rounds: u64,
    /// Only these events.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Event>,
    /// The form for CI: less data, shorter faults, and only an election that recurs counts.
    #[arg(long)]
    short: bool,
    #[command(flatten)]
    place: Place,
}

/// The judgement on one try of an event.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    TryAgain,
    Failed,
}

impl Plan {
    pub(crate) fn run(&self) -> Result<()> {
        let (records, hold_ms, large_mib) =
            if self.short { (100_000, 1_000, 8) } else { (5_000_000, 5_000, 64) };
        let (records, hold) = (self.records.unwrap_or(records), Duration::from_millis(hold_ms));
        let sizes = Sizes { hold, before: hold / 5, large_mib };
        let events = if self.only.is_empty() { Event::value_variants() } else { &self.only };
        let room = records + 2 * TRIES * self.rounds * items::most_in(large_mib);
        self.place.with_cluster(None, room, |cluster| {
            cluster.relay_link();
            cluster.members.start()?;
            cluster.load(records)?;
            println!("{records} records\n{:<18} {HEAD}", "event");
            let mut failed = Vec::new();
            for round in 1..=self.rounds {
                cluster.work()?;
                for event in events {
                    if !self.passes(cluster, *event, sizes)? {
                        failed.push(event.to_string());
                    }
                }
                let commits = cluster.judge()?;
                println!("round {round}: equal states, with all {commits} checked commits");
            }
            if failed.is_empty() { Ok(()) } else { Err(Trouble::new(failed.join(", "))) }
        })
    }

    /// Prints each try. An error means that the cluster cannot go on.
    fn passes(&self, cluster: &mut Cluster, event: Event, sizes: Sizes) -> Result<bool> {
        for tries in 1.. {
            let (verdict, line) = match event.run(cluster, sizes) {
                Ok(outcome) => {
                    let line = format!("{}  {}", outcome.figures, outcome.remark);
                    (verdict(event, &outcome, tries, self.short), line)
                }
                Err(trouble) => (Verdict::Failed, trouble.to_string()),
            };
            let word = match verdict {
                Verdict::Passed => "",
                Verdict::TryAgain => " (disturbed, perhaps by the machine)",
                Verdict::Failed => " FAILED",
            };
            println!("{event:<18} {}{word}", line.trim_end());
            cluster.heal()?;
            if verdict != Verdict::TryAgain {
                cluster.check_schema()?;
                return Ok(verdict == Verdict::Passed);
            }
        }
        unreachable!("the last try has a verdict")
    }
}

/// An election without a cause fails an event, and so does a large commit that had to be repeated.
/// A machine that stalled, or is known to be noisy, gets further tries.
fn verdict(event: Event, outcome: &Outcome, tries: u64, is_noisy: bool) -> Verdict {
    let Outcome { figures, repeats, .. } = outcome;
    if (figures.terms == 0 || event.may_elect()) && *repeats == 0 {
        Verdict::Passed
    } else if tries < TRIES && (is_noisy || figures.stall_ms >= STALL_MS) {
        Verdict::TryAgain
    } else {
        Verdict::Failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::Figures;

    fn outcome(terms: u64, repeats: u64, stall_ms: u64) -> Outcome {
        let time = Duration::ZERO;
        let figures =
            Figures { time, terms, wait_ms: 0, rate: 1.0, grown_kib: 0, stall_ms, sync_ms: 0 };
        Outcome { figures, repeats, remark: String::new() }
    }

    #[test]
    fn an_election_needs_a_cause() {
        assert_eq!(verdict(Event::NewIndex, &outcome(0, 0, 0), 1, false), Verdict::Passed);
        assert_eq!(verdict(Event::NewIndex, &outcome(1, 0, 0), 1, false), Verdict::Failed);
        assert_eq!(verdict(Event::KilledLeader, &outcome(2, 0, 0), 1, false), Verdict::Passed);
        assert_eq!(verdict(Event::LargeAtLeader, &outcome(0, 1, 0), 1, false), Verdict::Failed);
    }

    #[test]
    fn the_machine_excuses_no_election_that_recurs() {
        for (stall_ms, is_noisy) in [(STALL_MS, false), (0, true)] {
            let at = |tries| verdict(Event::Steady, &outcome(1, 0, stall_ms), tries, is_noisy);
            assert_eq!((at(1), at(TRIES)), (Verdict::TryAgain, Verdict::Failed));
        }
    }
}
