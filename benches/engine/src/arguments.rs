//! The command line: the plan of a run, and the place of its results.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Failure;
use crate::conduct::Plan;
use crate::contenders::{self, Entry};
use crate::workloads::Workload;

pub(crate) const HELP: &str = "\
engine benchmark [OPTIONS]        Quorate and its peers on the workloads W1 to W8
engine benchmark instructions     instructions of single operations of Quorate, by callgrind
engine benchmark durable          commits on disk beside SQLite and RocksDB, by 1, 8 and 64 threads

OPTIONS
  --quick             fewer and shorter rounds on a quarter of the records
  --only A,B          only these contenders
  --workloads A,B     only these of W1, W1-hash, W1-many, W2, W3, W4, W5, W6, W7, W8
  --records N         how many records; from 10000000 on there is one round of loading, and only
                      Quorate, LMDB and the map take part, unless --only names others
  --loads N           rounds of loading
  --rounds N          rounds of each other workload
  --slice-ms N        how long each contender's turn is
  --results FOLDER    where results go

A run without options, or with `--records 10000000` alone, replaces the published results in
benches/results. Any other run writes to benches/engine/target/results.
";

const RECORDS_MIN: u64 = 1_000;
const RECORDS_DEFAULT: u64 = 1_000_000;

/// The size of the second published run. All contenders together would need 30 GiB for it.
pub(crate) const RECORDS_LARGE: u64 = 10_000_000;

const PUBLISHED: &str = "../results";
const UNPUBLISHED: &str = "target/results";

/// A plan, and the folder for its results.
pub(crate) struct Arguments {
    pub(crate) plan: Plan,
    results: Option<PathBuf>,
    /// The plan is one of the two whose results are published.
    is_published: bool,
}

impl Arguments {
    pub(crate) fn parse(words: &[String]) -> Result<Arguments, Failure> {
        let is_quick = words.iter().any(|word| word == "--quick");
        let mut words = words.iter().filter(|word| *word != "--quick");
        let mut options: Vec<(&str, &str)> = Vec::new();
        while let Some(option) = words.next() {
            let value = words.next().ok_or_else(|| format!("{option} needs a value\n{HELP}"))?;
            options.push((option, value));
        }
        // The number of records comes first, because the rest of the default plan depends on it.
        let records = match options.iter().rfind(|(option, _)| *option == "--records") {
            Some((option, value)) => number(option, value)?.max(RECORDS_MIN),
            None if is_quick => RECORDS_DEFAULT / 4,
            None => RECORDS_DEFAULT,
        };
        options.retain(|(option, _)| *option != "--records");
        let is_whole = cfg!(feature = "peers") && !is_quick && options.is_empty();
        let is_published = is_whole && [RECORDS_DEFAULT, RECORDS_LARGE].contains(&records);
        let plan = default_plan(records, is_quick);
        let mut arguments = Arguments { plan, results: None, is_published };
        for (option, value) in options {
            arguments.set(option, value)?;
        }
        if !arguments.plan.workloads.contains(&Workload::W6) {
            arguments.plan.loads = 1;
        }
        Ok(arguments)
    }

    /// The folder for the results of the plan.
    pub(crate) fn folder(&self) -> &Path {
        self.folder_or(if self.is_published { PUBLISHED } else { UNPUBLISHED })
    }

    /// The folder for the results of a command that has no plan, and so is never partial.
    pub(crate) fn folder_of_command(&self) -> &Path {
        self.folder_or(PUBLISHED)
    }

    /// The name of the files of results, without their endings.
    pub(crate) fn stem(&self) -> &'static str {
        if self.plan.records == RECORDS_LARGE { "engine-10m" } else { "engine" }
    }

    fn folder_or(&self, default: &'static str) -> &Path {
        self.results.as_deref().unwrap_or(Path::new(default))
    }

    fn set(&mut self, option: &str, value: &str) -> Result<(), Failure> {
        let names = value.split(',');
        match option {
            "--only" => self.plan.contenders = names.map(contender).collect::<Result<_, _>>()?,
            "--workloads" => self.plan.workloads = names.map(workload).collect::<Result<_, _>>()?,
            "--loads" => self.plan.loads = number(option, value)?,
            "--rounds" => self.plan.rounds = number(option, value)?,
            "--slice-ms" => self.plan.slice = Duration::from_millis(number(option, value)?),
            "--results" => self.results = Some(value.into()),
            _ => return Err(format!("there is no option {option}\n{HELP}").into()),
        }
        Ok(())
    }
}

/// Each of the two published plans is sized for five minutes on two cores.
fn default_plan(records: u64, is_quick: bool) -> Plan {
    let is_large = records >= RECORDS_LARGE;
    let takes_part = |entry: &&Entry| {
        !is_large
            || contenders::is_ours(entry.name)
            || [contenders::LMDB, contenders::MAP].contains(&entry.name)
    };
    let (loads, rounds, slice_ms) = if is_quick { (2, 5, 50) } else { (3, 9, 100) };
    Plan {
        records,
        loads: if is_large { 1 } else { loads },
        rounds,
        slice: Duration::from_millis(slice_ms),
        contenders: contenders::ALL.iter().filter(takes_part).collect(),
        workloads: Workload::NAMED.map(|(_, workload)| workload).to_vec(),
    }
}

/// At least 1.
fn number(option: &str, value: &str) -> Result<u64, String> {
    let number = value.parse::<u64>().map_err(|_| format!("{option} takes a number, not {value}"));
    Ok(number?.max(1))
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

    fn parse(line: &str) -> Result<Arguments, Failure> {
        Arguments::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_whole_run_replaces_the_published_results() {
        let whole = if cfg!(feature = "peers") { PUBLISHED } else { UNPUBLISHED };
        for (line, folder, stem) in [
            ("", whole, "engine"),
            ("--records 10000000", whole, "engine-10m"),
            ("--records 10000000 --workloads W2", UNPUBLISHED, "engine-10m"),
            ("--records 5000", UNPUBLISHED, "engine"),
            ("--quick --records 1000000", UNPUBLISHED, "engine"),
            ("--only quorate", UNPUBLISHED, "engine"),
            ("--loads 1", UNPUBLISHED, "engine"),
            ("--quick --results here", "here", "engine"),
        ] {
            let arguments = parse(line).unwrap();
            assert_eq!((arguments.folder(), arguments.stem()), (Path::new(folder), stem), "{line}");
        }
    }

    #[test]
    fn options_override_the_default_plan_in_any_order() {
        let line = "--loads 2 --only control --workloads W3,w6 --records 10000000";
        let plan = parse(line).unwrap().plan;
        assert_eq!((plan.loads, plan.contenders.len()), (2, 1));
        assert_eq!(plan.workloads, [Workload::W3, Workload::W6]);
        assert_eq!(parse("--workloads W3").unwrap().plan.loads, 1);
        for wrong in ["--workloads W9", "--only nobody", "--loads some", "--loads", "--fast 1"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
