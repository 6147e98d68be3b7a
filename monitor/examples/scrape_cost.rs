//! Starts `cargo xtask bench scrape`, for those who follow the pages of an earlier release.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

fn main() -> std::io::Result<()> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["xtask", "bench", "scrape"]).args(std::env::args_os().skip(1));
    Err(cargo.current_dir(env!("CARGO_MANIFEST_DIR")).exec())
}
