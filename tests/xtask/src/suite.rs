//! A folder of Python programs, with a virtual environment of its own.

use std::path::PathBuf;
use std::process::Command;

use crate::{process, python};

pub(crate) struct Suite {
    folder: PathBuf,
    environment: PathBuf,
}

impl Suite {
    /// Installs the requirements of a folder of the checkout into `target/ENVIRONMENT`.
    pub(crate) fn install(folder: &str, environment: &str) -> Result<Suite, String> {
        let environment = process::root().join("target").join(environment);
        python::make_environment(
            "python3",
            &environment,
            &[&format!("{folder}/requirements.txt")],
        )?;
        let folder = process::root().join(folder);
        let suite = Suite { folder, environment };
        process::run(suite.tool("pip", python::PIP_INSTALL).args(["-r", "requirements.txt"]))?;
        Ok(suite)
    }

    /// A program of the environment, to be run in the suite's folder.
    pub(crate) fn tool(&self, name: &str, args: &[&str]) -> Command {
        let mut command = python::tool(&self.environment, name);
        command.args(args).current_dir(&self.folder);
        command
    }

    /// Lints, formatting and types of these files and folders.
    pub(crate) fn style(&self, sources: &[&str]) -> Result<(), String> {
        let run = |name, args| process::run(self.tool(name, args).args(sources));
        run("ruff", &["check", "--quiet"])
            .and(run("ruff", &["format", "--check", "--quiet"]))
            .and(run("mypy", &[]))
    }
}
