//! `cargo xtask macos`: lints the product for macOS on Linux. Nothing is linked or run.

use std::path::Path;
use std::process::Command;

use crate::{process, skipped, tools};

const TARGET: &str = "aarch64-apple-darwin";

/// The standard library fits only the compiler of its own version, so both come from conda-forge.
/// Its builds lag behind the Rust that the project requires.
const RUST: &str = "1.96.0";

pub(crate) fn run() -> Result<(), String> {
    let folder = process::root().join(format!("target/conda/rust-{RUST}-macos"));
    let packages = ["rust", "rust-std-x86_64-unknown-linux-gnu", &format!("rust-std-{TARGET}")];
    let packages = packages.map(|name| format!("{name}={RUST}"));
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return skipped::note("the check for macOS needs Linux on x86-64");
    }
    if !folder.join("lib/rustlib").join(TARGET).exists() {
        if !process::succeeds(Command::new("micromamba").arg("--version")) {
            return skipped::note("there is no micromamba, to get Rust's library for macOS");
        }
        tools::create_with_conda(
            &folder,
            &["--no-deps", &packages[0], &packages[1], &packages[2]],
        )?;
    }
    process::run(&mut clippy(&folder.join("bin"))?)
}

fn clippy(programs: &Path) -> Result<Command, String> {
    let mut clippy = Command::new(programs.join("cargo"));
    clippy.args([
        "clippy",
        "--locked",
        "--keep-going",
        "--ignore-rust-version",
        "--target",
        TARGET,
    ]);
    // These depend on all other crates of the product.
    clippy.args(["--package=quorate-c", "--package=quorate-cli", "--package=quorate-python"]);
    clippy.arg("--target-dir").arg(process::target().join("macos"));
    clippy.args(["--", "--deny", "warnings"]).current_dir(process::root());
    process::forget_xtask(&mut clippy);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = [programs.to_owned()].into_iter().chain(std::env::split_paths(&path));
    clippy.env("PATH", std::env::join_paths(folders).map_err(|e| format!("the PATH: {e}"))?);
    clippy.env("CARGO", programs.join("cargo")).env("RUSTC", programs.join("rustc"));
    // The stand-ins for the compilers of C and C++, the archiver and Apple's SDK.
    let target = TARGET.replace('-', "_");
    clippy.envs(["CC", "CXX", "AR"].map(|tool| (format!("{tool}_{target}"), "true")));
    clippy.env("SDKROOT", "/").env("PYO3_NO_PYTHON", "1");
    Ok(clippy)
}
