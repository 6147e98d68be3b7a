//! The list of tests that could not run on this machine, so that no summary calls them passed.
//!
//! The list is a file, which the variable [`VARIABLE`] names to all child processes. They append a
//! line for each test: Rust's tests by the kit's `skip`, and this program by [`note`].

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

pub(crate) const VARIABLE: &str = "QUORATE_SKIPPED";

/// An empty list for one run. Its file goes with it.
pub(crate) struct Skipped {
    pub(crate) path: PathBuf,
}

impl Skipped {
    pub(crate) fn new(run: &str) -> Skipped {
        let name = format!("quorate-skipped-{}-{run}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let _ = fs::remove_file(&path); // of a killed process with the same id
        Skipped { path }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        fs::read_to_string(&self.path).unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

impl Drop for Skipped {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path); // there is none if nothing was skipped
    }
}

/// Says that this command leaves something out, and why.
pub(crate) fn note(reason: &str) -> Result<(), String> {
    println!("skipped: {reason}");
    let Some(path) = std::env::var_os(VARIABLE) else { return Ok(()) };
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| writeln!(file, "{reason}")).map_err(|e| format!("{VARIABLE}: {e}"))
}
