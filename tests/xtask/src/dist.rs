//! `cargo xtask dist`, `release` and `publish`: the programs of `tests/dist`.

use crate::suite::Suite;
use crate::{process, tools};

const QUICK: [&str; 2] = ["test_sources.py", "test_releasing.py"];

/// `--quick` compiles nothing. Other arguments go to pytest.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let suite = Suite::install("tests/dist", "packaging")?;
    if args == ["--quick"] {
        let tested = process::run(suite.tool("pytest", &["--quiet"]).args(QUICK));
        return tested.and(suite.style(&["."]));
    }
    tools::AARCH64.require()?;
    tools::COMPILERS.require()?;
    tools::SQLITE_HOSTS.require()?;
    let mut pytest = suite.tool("pytest", &["--verbose", "--durations=10"]);
    process::run(pytest.args(QUICK).arg("test_packages.py").args(args).envs(process::LEAN_BUILDS))?;
    if args.is_empty() {
        process::run(&mut suite.tool("python", &["seal.py"]))?;
    }
    println!("The packages are in {}", process::root().join("target/dist").display());
    Ok(())
}

pub(crate) fn script(name: &str, args: &[String]) -> Result<(), String> {
    let suite = Suite::install("tests/dist", "packaging")?;
    process::run(suite.tool("python", &[name]).args(args))
}
