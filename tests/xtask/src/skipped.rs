//! The list of tests that could not run on this machine, so that no summary calls them passed.
//!
//! The list is a file, which the variable [`VARIABLE`] names to all child processes. They append a
//! line for each test: Rust's tests by the kit's `skip`, and this program by [`note`].

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

pub(crate) const VARIABLE: &str = "QUORATE_SKIPPED";

pub(crate) fn lines(list: &Path) -> Vec<String> {
    fs::read_to_string(list).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Says that this command leaves something out, and why.
pub(crate) fn note(reason: &str) -> Result<(), String> {
    println!("skipped: {reason}");
    let Some(path) = std::env::var_os(VARIABLE) else { return Ok(()) };
    // One write, so that the lines of several threads do not mix.
    let line = format!("{reason}\n");
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(line.as_bytes()))
        .map_err(|error| format!("{VARIABLE}: {error}"))
}
