//! `cargo xtask c`: the library for C and C++.

mod install;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::suite::Suite;
use crate::{process, programs, python, skipped, tools};

const TESTS: &str = "bindings/c/tests";

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Builds and installs the libraries, headers, pkg-config and CMake files, and the command
    Install(install::Options),
    /// Writes bindings/c/include/quorate.h with cbindgen
    Header,
    /// Installs into target/c, and tests that copy; arguments go to pytest
    Test {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// C beside Rust, LMDB and SQLite
    Bench,
}

pub(crate) fn run(task: &Task) -> Result<(), String> {
    match task {
        Task::Install(options) => install::run(options).map(|prefix| install::announce(&prefix)),
        Task::Header => header(&[]),
        Task::Test { args } => test(args),
        Task::Bench => bench(),
    }
}

fn header(flags: &[&str]) -> Result<(), String> {
    let mut cbindgen = tools::cbindgen()?;
    cbindgen.args([
        "--quiet",
        "--config=cbindgen.toml",
        "src/lib.rs",
        "--output=include/quorate.h",
    ]);
    process::run(cbindgen.args(flags).current_dir(process::root().join("bindings/c")))
}

fn installed(profile: &str) -> Result<PathBuf, String> {
    let prefix = process::target().join("c").join(profile);
    let _ = std::fs::remove_dir_all(&prefix); // there may be none
    install::run(&install::Options::whole(&prefix, profile))
}

fn test(args: &[String]) -> Result<(), String> {
    if let Err(reason) = require_compilers() {
        return skipped::note(&reason);
    }
    let suite = Suite::install(TESTS, "c-tests")?;
    let tested = process::run(pytest_in(&suite)?.args(args));
    if !args.is_empty() {
        return tested;
    }
    tested.and(header(&["--verify"])).and(suite.style(&["."]))
}

/// Installs the library, and returns pytest for the tests that another tree has.
pub(crate) fn pytest(tree: &Path) -> Result<Command, String> {
    require_compilers()?;
    let mut pytest = pytest_in(&Suite::install(TESTS, "c-tests")?)?;
    pytest.current_dir(tree.join(TESTS));
    Ok(pytest)
}

fn require_compilers() -> Result<(), String> {
    tools::COMPILERS.require().and_then(|()| tools::SQLITE_HOSTS.require())
}

fn pytest_in(suite: &Suite) -> Result<Command, String> {
    python::build_helpers()?;
    let mut pytest = suite.tool("pytest", &["--quiet"]);
    pytest.env("QUORATE_PREFIX", installed(programs::PROFILE)?);
    pytest.env("QUORATE_PYTHON", python::with_package()?);
    pytest.env("QUORATE_RANDOM_CALLS", process::target().join("debug/examples/random_calls"));
    Ok(pytest)
}

/// SQLite files beside plain ones and dqlite. The arguments go to `benches/sqlite/measure.py`.
pub(crate) fn bench_sqlite(args: &[String]) -> Result<(), String> {
    [tools::COMPILERS, tools::DQLITE].iter().try_for_each(tools::Tool::require)?;
    let mut python = Command::new("python3");
    python.arg(process::root().join("benches/sqlite/measure.py")).args(args);
    process::run(python.env("QUORATE_PREFIX", installed("shipped")?))
}

fn bench() -> Result<(), String> {
    tools::COMPILERS.require()?;
    let (prefix, rust) = (installed("shipped")?, programs::shipped("bench")?);
    let folder = process::target().join("c/bench");
    let mut cmake = Command::new("cmake");
    cmake.arg("-S").arg(process::root().join("benches/c")).arg("-B").arg(&folder);
    process::output(cmake.env("CMAKE_PREFIX_PATH", prefix))?;
    process::output(Command::new("cmake").arg("--build").arg(&folder))?;
    process::run(Command::new(folder.join("compare")).arg(rust).args(["20000", "1000000"]))
}
