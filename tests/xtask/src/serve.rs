//! `quorate serve` under the tests of `tests/serve`, and its measurements.

use std::env;
use std::process::Command;

use crate::suite::Suite;
use crate::{process, programs, tools};

/// The tests, types and style; with arguments only pytest, which gets them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    tools::IPROUTE2.want();
    tools::SYSTEMD.want();
    tools::FAKETIME.want();
    let suite = Suite::install("tests/serve", "serve")?;
    let compose = tools::from_conda("docker-compose", "docker-compose");
    let mut pytest = suite.tool("pytest", &["--quiet"]);
    pytest.args(args).env("QUORATE_BIN", programs::command_or(programs::program)?);
    pytest.env("PATH", tools::prometheus()?);
    let tested = process::run(pytest.envs(compose.map(|path| ("QUORATE_COMPOSE", path))));
    if !args.is_empty() {
        return tested;
    }
    tested.and(suite.style(&[".", "../../benches/serve.py", "../../benches/arbiter.py"]))
}

/// The arguments are those of `benches/NAME.py`.
pub(crate) fn bench(name: &str, args: &[String]) -> Result<(), String> {
    let helpers = ["tests/serve", "tests/zookeeper", "bindings/python/tests"];
    let path = env::join_paths(helpers.map(|folder| process::root().join(folder)));
    let mut measure = Command::new("python3");
    measure.arg(process::root().join(format!("benches/{name}.py"))).args(args);
    measure.env("PYTHONPATH", path.map_err(|error| error.to_string())?);
    process::run(measure.env("QUORATE_BIN", programs::command_or(programs::shipped)?))
}
