//! `cargo xtask sim`: builds the simulator, and chooses its seeds.

use std::path::Path;
use std::process::Command;

use crate::inputs::Tree;
use crate::{crates, parts, process};

/// The tests' build has the engine and the replica optimised, and all invariants asserted. It lacks
/// only this. Level 1 would take generic functions from the unoptimised crates below.
const OPTIMISED: &str = "--config=profile.test.package.quorate-simulation.opt-level=2";

/// Seeds stay short enough to read out, and two runs of 100 000 still hardly ever meet.
const FIRST_SEEDS: u128 = 1_000_000_000_000;

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let mut build = process::cargo(&["build", "--profile=test", "--bin", "quorate-simulation"]);
    // With an example, cargo chooses the features that it does for tests.
    build.args(["--example", "judge_history"]).args(crates::as_tested()?);
    process::run(build.arg(OPTIMISED).envs(process::LEAN_BUILDS))?;
    start(&process::target().join("debug/quorate-simulation"), args)
}

/// Unless the arguments name the first seed, it follows from the simulated code. So a commit
/// always gets the same seeds, and a change gets others.
pub(crate) fn start(program: &Path, args: &[String]) -> Result<(), String> {
    let has = |option| args.iter().any(|arg| arg.split('=').next() == Some(option));
    let mut command = Command::new(program);
    // Digests are compared between two versions of the code, so their seeds stay the same.
    let is_fixed = has("--first") || has("--digests");
    // An unpacked archive has no list of its files, and begins with seed 1.
    if has("--seeds") && !is_fixed && process::root().join(".git").exists() {
        let tree = Tree::read()?;
        let first = tree.hash(&tree.own_files(&parts::SIMULATOR)?) % FIRST_SEEDS;
        command.arg(format!("--first={first}"));
    }
    process::run(command.args(args))
}
