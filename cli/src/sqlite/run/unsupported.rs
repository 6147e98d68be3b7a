//! `quorate sqlite run` on systems other than Linux, which it needs to preload its library.

use std::ffi::OsString;

use super::options::{Run, Target};
use crate::failure::Failure;
use crate::output;

const REFUSAL: &str = "`quorate sqlite run` needs Linux. Run it in a Linux container";

/// As on Linux, the status of `env` for a failure of its own.
const FAILED: u8 = 125;

pub(super) fn run(_: &Run, _: &[OsString]) -> u8 {
    output::note(&format!("error: the program was not started: {REFUSAL}"));
    FAILED
}

pub(super) fn print_extension() -> Result<(), Failure> {
    Err(Failure::new("the extension for SQLite needs Linux. Use a Linux container"))
}

pub(super) fn accompany(_: &Target, _: u32) -> Result<(), Failure> {
    Err(Failure::new(REFUSAL))
}
