//! The optimised build on which real processes are tested: the command, the libraries for C and
//! Python, and the fault tests.
//!
//! It is the code that users get, without debug assertions and planted bugs. Its profile differs
//! from `release` only in that some crates above the cluster are not optimised.

use std::env;
use std::path::{self, PathBuf};

use crate::{process, python};

pub(crate) const PROFILE: &str = "tested";

/// Set for jobs that start after [`build_all`]. They run side by side, so none may build again:
/// it would wait for cargo's lock, or replace a library that another has loaded.
pub(crate) const ARE_BUILT: &str = "QUORATE_PROGRAMS_ARE_BUILT";

/// Every build names all of them for their features, so that no crate is compiled twice.
const PACKAGES: [&str; 4] = [
    "--package=quorate-c",
    "--package=quorate-cli",
    "--package=quorate-demo",
    "--package=quorate-faults",
];

/// The same for the measurements. `benches/manual/run.py` adds Python's.
const MEASURED: [&str; 5] = [
    "--package=quorate-benches",
    "--package=quorate-c",
    "--package=quorate-cli",
    "--package=quorate-faults",
    "--package=quorate-soak",
];

pub(crate) fn are_built() -> bool {
    env::var_os(ARE_BUILT).is_some()
}

pub(crate) fn build_all() -> Result<(), String> {
    python::build_helpers()?; // first, before other jobs take the lock of the tests' build
    build(&[])?;
    python::with_package().map(drop)
}

/// Builds one program, and returns its path.
pub(crate) fn program(name: &str) -> Result<PathBuf, String> {
    build(&["--bin", name])?;
    Ok(process::target().join(PROFILE).join(name))
}

/// `QUORATE_BIN`, or else the command that `build` returns.
pub(crate) fn command_or(build: fn(&str) -> Result<PathBuf, String>) -> Result<PathBuf, String> {
    match env::var_os("QUORATE_BIN") {
        Some(given) => path::absolute(given).map_err(|error| format!("QUORATE_BIN: {error}")),
        None => build("quorate"),
    }
}

/// Builds one program as it is shipped, for a measurement, and returns its path.
pub(crate) fn shipped(name: &str) -> Result<PathBuf, String> {
    if !are_built() {
        let mut cargo = process::cargo(&["build", "--profile=shipped", "--locked", "--bin", name]);
        process::run(cargo.args(MEASURED))?;
    }
    Ok(process::target().join("shipped").join(name))
}

fn build(targets: &[&str]) -> Result<(), String> {
    if are_built() {
        return Ok(());
    }
    let mut cargo = process::cargo(&["build", "--locked", "--profile", PROFILE]);
    process::run(cargo.args(PACKAGES).args(targets))
}
