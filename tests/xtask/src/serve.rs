//! `quorate serve` under the tests of `tests/serve`, and its measurements.

use std::env;
use std::process::Command;

use crate::zookeeper::command;
use crate::{process, python, tools};

/// The tests, types and style; with arguments only pytest, which gets them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    tools::IPROUTE2.want();
    tools::SYSTEMD.want();
    tools::FAKETIME.want();
    let folder = process::root().join("target/serve");
    python::make_environment("python3", &folder)?;
    let tool = |name: &str, args: &[&str]| {
        let mut command = Command::new(folder.join("bin").join(name));
        command.args(args).current_dir(process::root().join("tests/serve"));
        command
    };
    let install = ["install", "--quiet", "--disable-pip-version-check", "-r", "requirements.txt"];
    process::run(&mut tool("pip", &install))?;
    let compose = tools::from_conda("docker-compose", "docker-compose");
    let mut pytest = tool("pytest", &["--quiet"]);
    pytest.args(args).env("QUORATE_BIN", command("release")?).env("PATH", tools::prometheus()?);
    let tested = process::run(pytest.envs(compose.map(|path| ("QUORATE_COMPOSE", path))));
    if !args.is_empty() {
        return tested;
    }
    let sources = [".", "../../benches/serve.py"];
    tested
        .and(process::run(tool("ruff", &["check", "--quiet"]).args(sources)))
        .and(process::run(tool("ruff", &["format", "--check", "--quiet"]).args(sources)))
        .and(process::run(&mut tool("mypy", &sources)))
}

/// The arguments are those of `benches/serve.py`.
pub(crate) fn bench(args: &[String]) -> Result<(), String> {
    let helpers = ["tests/serve", "tests/zookeeper", "bindings/python/tests"];
    let path = env::join_paths(helpers.map(|folder| process::root().join(folder)));
    let mut measure = Command::new("python3");
    measure.arg(process::root().join("benches/serve.py")).args(args);
    measure.env("PYTHONPATH", path.map_err(|error| error.to_string())?);
    process::run(measure.env("QUORATE_BIN", command("release")?))
}
