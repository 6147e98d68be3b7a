//! The command line: the plan of a run, and the place of its results.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::conduct::Plan;
use crate::contenders::{self, Entry};
use crate::workloads::{Order, Workload};

const RECORDS_MIN: u64 = 1_000;
const RECORDS_DEFAULT: u64 = 1_000_000;

/// The size of a large run. All contenders together would need 30 GiB for it.
pub(crate) const RECORDS_LARGE: u64 = 10_000_000;

const PUBLISHED: &str = "../results";
const UNPUBLISHED: &str = "target/results";

/// Quorate and its peers on the workloads W1 to W8.
///
/// Results go to benches/engine/target/results, those of `instructions` to benches/results.
#[derive(Parser)]
#[command(name = "engine", args_conflicts_with_subcommands = true, args_override_self = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// Fewer and shorter rounds on a quarter of the records.
    #[arg(long, global = true)]
    quick: bool,
    /// Only these contenders.
    #[arg(long, value_delimiter = ',', value_parser = contender)]
    only: Option<Vec<&'static Entry>>,
    /// Only these of W1, W1-hash, W1-many, W2, W3, W4, W5, W6, W7, W8.
    #[arg(long, value_delimiter = ',', value_parser = workload)]
    workloads: Option<Vec<Workload>>,
    /// How many records. From 10000000 on there is one round of loading, and only Quorate, LMDB and
    /// the map take part, unless --only names others.
    #[arg(long)]
    records: Option<u64>,
    /// Rounds of loading.
    #[arg(long)]
    loads: Option<u64>,
    /// Rounds of each other workload.
    #[arg(long)]
    rounds: Option<u64>,
    /// How long each contender's turn is.
    #[arg(long)]
    slice_ms: Option<u64>,
    /// The folder for the results.
    #[arg(long, global = true)]
    results: Option<PathBuf>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Instructions of single operations of Quorate, by callgrind.
    Instructions {
        /// Fails if a count is more than 5 % above the stored one, and stores nothing.
        #[arg(long)]
        check: bool,
    },
    /// Commits on disk beside SQLite and RocksDB, by 1, 8 and 64 threads.
    Durable,
    /// An attached worker process beside its owner, LMDB and Redis.
    #[cfg(feature = "lmdb")]
    Workers,
    /// A child of `workers`.
    #[cfg(feature = "lmdb")]
    #[command(hide = true)]
    Worker { name: String, folder: PathBuf },
    /// One contender, driven over standard input.
    #[command(hide = true)]
    Serve {
        #[arg(value_parser = contender)]
        entry: &'static Entry,
        records: u64,
        order: Order,
        folder: PathBuf,
    },
}

impl Arguments {
    /// The default plan and the large one are each sized for five minutes on two cores.
    pub(crate) fn plan(&self) -> Plan {
        let is_large = self.records() >= RECORDS_LARGE;
        let takes_part = |entry: &&Entry| {
            !is_large
                || contenders::is_ours(entry.name)
                || [contenders::LMDB, contenders::MAP].contains(&entry.name)
        };
        let usual = contenders::ALL.iter().filter(takes_part).collect();
        let all = Workload::NAMED.map(|(_, workload)| workload).to_vec();
        let workloads = self.workloads.clone().unwrap_or(all);
        let (loads, rounds, slice_ms) = if self.quick { (2, 5, 50) } else { (3, 9, 100) };
        let loads = self.loads.unwrap_or(if is_large { 1 } else { loads }).max(1);
        Plan {
            records: self.records(),
            loads: if workloads.contains(&Workload::W6) { loads } else { 1 },
            rounds: self.rounds.unwrap_or(rounds).max(1),
            slice: Duration::from_millis(self.slice_ms.unwrap_or(slice_ms).max(1)),
            contenders: self.only.clone().unwrap_or(usual),
            workloads,
        }
    }

    /// The folder for the results. The counts of instructions are a baseline, so they are kept.
    pub(crate) fn folder(&self) -> &Path {
        let is_published = matches!(self.command, Some(Command::Instructions { .. }));
        let default = if is_published { PUBLISHED } else { UNPUBLISHED };
        self.results.as_deref().unwrap_or(Path::new(default))
    }

    fn records(&self) -> u64 {
        let default = if self.quick { RECORDS_DEFAULT / 4 } else { RECORDS_DEFAULT };
        self.records.unwrap_or(default).max(RECORDS_MIN)
    }
}

fn contender(name: &str) -> Result<&'static Entry, String> {
    Entry::named(name).ok_or_else(|| {
        let known: Vec<_> = contenders::ALL.iter().map(|entry| entry.name).collect();
        format!("no contender is named {name}; this build has {}", known.join(", "))
    })
}

fn workload(name: &str) -> Result<Workload, String> {
    let found = Workload::NAMED.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(_, workload)| *workload).ok_or_else(|| {
        let known = Workload::NAMED.map(|(name, _)| name);
        format!("no workload is named {name}; there are {}", known.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(["engine"].into_iter().chain(line.split_whitespace()))
    }

    #[test]
    fn only_the_counts_of_instructions_replace_published_results() {
        for (line, folder) in [
            ("", UNPUBLISHED),
            ("durable", UNPUBLISHED),
            ("--quick --results here", "here"),
            ("instructions", PUBLISHED),
            ("instructions --results here", "here"),
        ] {
            assert_eq!(parse(line).unwrap().folder(), Path::new(folder), "{line}");
        }
    }

    #[test]
    fn options_override_the_default_plan_in_any_order() {
        let line = "--loads 2 --only control --workloads W3,w6 --records 10000000";
        let plan = parse(line).unwrap().plan();
        assert_eq!((plan.loads, plan.contenders.len()), (2, 1));
        assert_eq!(plan.workloads, [Workload::W3, Workload::W6]);
        assert_eq!(parse("--workloads W3").unwrap().plan().loads, 1);
        for wrong in ["--workloads W9", "--only nobody", "--loads some", "--loads", "--fast 1"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
