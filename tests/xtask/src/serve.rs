//! `quorate serve` under the tests of `tests/serve`, and its measurements.

use std::env;
use std::path::Path;
use std::process::Command;

use crate::suite::Suite;
use crate::{process, programs, tools};

const FOLDER: &str = "tests/serve";

/// The tests, types and style; with arguments only pytest, which gets them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let suite = install()?;
    let tested = process::run(pytest_in(&suite)?.args(args));
    if !args.is_empty() {
        return tested;
    }
    let benches =
        ["../../benches/arbiter.py", "../../benches/routine.py", "../../benches/serve.py"];
    tested.and(suite.style(&[&["."], &benches[..]].concat()))
}

/// Builds the command, and returns pytest for the tests that another tree has.
pub(crate) fn pytest(tree: &Path) -> Result<Command, String> {
    let mut pytest = pytest_in(&install()?)?;
    pytest.current_dir(tree.join(FOLDER));
    Ok(pytest)
}

fn install() -> Result<Suite, String> {
    tools::IPROUTE2.want();
    tools::SYSTEMD.want();
    tools::FAKETIME.want();
    Suite::install(FOLDER, "serve")
}

fn pytest_in(suite: &Suite) -> Result<Command, String> {
    let compose = tools::from_conda("docker-compose", "docker-compose");
    let mut pytest = suite.tool("pytest", &["--quiet"]);
    pytest.env("QUORATE_BIN", programs::command_or(programs::program)?);
    pytest.env("PATH", tools::prometheus()?);
    pytest.envs(compose.map(|path| ("QUORATE_COMPOSE", path)));
    Ok(pytest)
}

/// The arguments are those of `benches/NAME.py`.
pub(crate) fn bench(name: &str, args: &[String]) -> Result<(), String> {
    let helpers = [FOLDER, "tests/zookeeper", "bindings/python/tests"];
    let path = env::join_paths(helpers.map(|folder| process::root().join(folder)));
    let mut measure = Command::new("python3");
    measure.arg(process::root().join(format!("benches/{name}.py"))).args(args);
    measure.env("PYTHONPATH", path.map_err(|error| error.to_string())?);
    process::run(measure.env("QUORATE_BIN", programs::command_or(programs::shipped)?))
}
