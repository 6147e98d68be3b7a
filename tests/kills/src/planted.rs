//! Mistakes of the product that kills and power cuts must find.

use std::path::PathBuf;
use std::{fmt, fs};

use clap::ValueEnum;
use quorate::Durability;
use quorate_kit::{Result, Trouble};
use serde::{Deserialize, Serialize};

use crate::run::{Kind, Trial};

/// A planted bug, by its name in the crate that contains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
pub enum Bug {
    /// Commits are acknowledged when they are written.
    AnsweredEarly,
    /// Nothing is synced.
    SyncSkipped,
    /// Entries that were cut off the log may follow it again.
    NumberedAgain,
    /// Data found at the start is not stored again.
    FoundUnstored,
    /// Names of new files are not synced.
    NameUnsynced,
    /// Names found at the start are not synced.
    NamesTrusted,
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("none is skipped");
        f.write_str(value.get_name())
    }
}

/// The same with a mistake to make.
pub(crate) fn plant(mut durability: Durability, bug: Option<Bug>) -> Durability {
    use quorate_durable::Bug::{AnsweredEarly, Log};
    durability.bug = bug.map(|bug| match bug {
        Bug::AnsweredEarly => AnsweredEarly,
        Bug::SyncSkipped => Log(quorate_log::Bug::SyncSkipped),
        Bug::NumberedAgain => Log(quorate_log::Bug::NumberedAgain),
        Bug::FoundUnstored => Log(quorate_log::Bug::FoundUnstored),
        Bug::NameUnsynced => Log(quorate_log::Bug::NameUnsynced),
        Bug::NamesTrusted => Log(quorate_log::Bug::NamesTrusted),
    });
    durability
}

/// How a mistake is looked for.
#[derive(Clone, Debug, clap::Args)]
pub struct Proof {
    /// Only these.
    bugs: Vec<Bug>,
    /// With how many seeds each is tried at most.
    #[arg(long, default_value_t = 40)]
    seeds: u64,
    /// Where the databases are, on a real disk.
    #[arg(long, default_value = "target/kills")]
    folder: PathBuf,
}

/// How often a database with a mistake is killed.
const CYCLES: u64 = 50;

impl Proof {
    /// Looks for each bug, and reports it to `tell`; true if all were found.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn run(&self, tell: impl Fn(&str)) -> Result<bool> {
        fs::create_dir_all(&self.folder).map_err(Trouble::doing("making the folder"))?;
        let folder = self.folder.canonicalize().map_err(Trouble::doing("finding the folder"))?;
        let all = if self.bugs.is_empty() { Bug::value_variants() } else { &self.bugs };
        let mut is_found = true;
        for bug in all {
            let kind = if *bug == Bug::NamesTrusted { Kind::Trust } else { Kind::Power };
            let found = (0..self.seeds).find_map(|seed| {
                let trial = Trial { kind, seed, place: 0, beside: None, bug: Some(*bug) };
                let own = tempfile::tempdir_in(&folder).ok()?;
                trial.run(own.path(), CYCLES).1.err().map(|trouble| (seed, trouble))
            });
            is_found &= found.is_some();
            tell(&match found {
                Some((seed, trouble)) => format!("{bug}: found with seed {seed}, {trouble}"),
                None => format!("{bug}: NOT FOUND with {} seeds", self.seeds),
            });
        }
        Ok(is_found)
    }
}
