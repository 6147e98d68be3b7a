//! `cargo xtask dist`: the packages of a release, which `tests/dist` builds and tests.

use crate::suite::Suite;
use crate::{process, tools};

/// `--quick` compiles nothing. Other arguments go to pytest.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let suite = Suite::install("tests/dist", "packaging")?;
    if args == ["--quick"] {
        let tested = process::run(&mut suite.tool("pytest", &["--quiet", "test_sources.py"]));
        return tested.and(suite.style(&["."]));
    }
    tools::AARCH64.require()?;
    tools::COMPILERS.require()?;
    let all = ["--verbose", "--durations=10", "test_sources.py", "test_packages.py"];
    process::run(suite.tool("pytest", &all).args(args))?;
    println!("The packages are in {}", process::root().join("target/dist").display());
    Ok(())
}
