//! The `quorate` command, as the Python package installs it.

use std::ffi::OsString;

use pyo3::prelude::*;

/// Runs the command, and returns its exit status. `program` is the command line that starts the
/// command in another process.
#[pyfunction]
pub(crate) fn command(py: Python<'_>, arguments: Vec<OsString>, program: Vec<OsString>) -> u8 {
    py.detach(|| quorate_cli::run(arguments, &program))
}
