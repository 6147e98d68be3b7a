//! `quorate zookeeper` under kazoo's own suite, and under the tests of `tests/zookeeper`.

use std::path::PathBuf;
use std::process::Command;
use std::{env, thread};

use crate::{process, programs, python, skipped, tools};

const KAZOO_VERSION: &str = "2.11.0";

/// kazoo's suite mostly waits, so it runs in three shares with an ensemble each: these two groups
/// of files, and all other files.
const GROUPS: [&[&str]; 2] = [
    &["cache", "client", "connection", "sasl"],
    &["eventlet_handler", "gevent_handler", "partitioner"],
];

/// Quorate has no Kerberos, and is no exact version of ZooKeeper. Any other test must run.
const NOT_FOR_QUORATE: [&str; 2] = [
    "--deselect=kazoo/tests/test_sasl.py::TestSASLGSSAPIAuthentication",
    "--deselect=kazoo/tests/test_build.py",
];

/// Everything; with `kazoo` first only that suite. Other arguments are pytest's.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    if let (true, Err(reason)) = (args.is_empty(), tools::ZOOKEEPER.require()) {
        return skipped::note(&reason);
    }
    let suites = &Suites::install()?;
    match args.split_first() {
        Some((first, rest)) if first == "kazoo" => {
            process::run(suites.kazoo().arg("kazoo/tests").args(rest))
        }
        Some(_) => process::run(suites.tool("pytest").args(args)),
        None => thread::scope(|scope| {
            let shares = [0, 1, 2].map(|share| scope.spawn(move || suites.kazoo_share(share)));
            let mut result = process::run(suites.tool("pytest").arg("--quiet")).and(suites.style());
            for share in shares {
                let (report, ended) = share.join().map_err(|_| "a thread has panicked")?;
                println!("\nA share of kazoo's own suite:\n{report}");
                let mut left_out = report.lines().filter_map(|line| line.strip_prefix("SKIPPED "));
                result = result.and(ended).and(left_out.try_for_each(skipped::note));
            }
            result
        }),
    }
}

/// Measures beside ZooKeeper. The arguments are those of `measure.py`.
pub(crate) fn bench(args: &[String]) -> Result<(), String> {
    tools::ZOOKEEPER.want();
    let mut measure = Command::new("python3");
    measure.arg(process::root().join("benches/zookeeper/measure.py"));
    measure.arg("--bench").arg(programs::shipped("bench")?);
    process::run(measure.args(args).env("QUORATE_BIN", programs::command_or(programs::shipped)?))
}

struct Suites {
    /// The virtual environment, with kazoo's sources in it.
    folder: PathBuf,
    quorate: PathBuf,
}

impl Suites {
    fn install() -> Result<Self, String> {
        tools::ZOOKEEPER.want();
        tools::IPROUTE2.want();
        tools::FAKETIME.want();
        let quorate = programs::command_or(programs::program)?;
        let suites = Self { folder: process::root().join("target/zookeeper"), quorate };
        let lists =
            ["tests/zookeeper/requirements.txt", "tests/zookeeper/kazoo_suite/requirements.txt"];
        python::make_environment("python3", &suites.folder, &lists)?;
        let lists = lists.map(|list| format!("--requirement=../../{list}"));
        let install = || process::run(suites.tool("pip").args(python::PIP_INSTALL).args(&lists));
        // One package is compiled, and Debian has Python's headers in a package of their own.
        install().or_else(|error| if tools::PYTHON_DEV.want() { install() } else { Err(error) })?;
        if !suites.sources().exists() {
            let mut download = suites.tool("pip");
            download.args(["download", "--quiet", "--no-deps", "--no-binary", "kazoo"]);
            process::run(
                download.arg(format!("kazoo=={KAZOO_VERSION}")).current_dir(&suites.folder),
            )?;
            let archive = format!("kazoo-{KAZOO_VERSION}.tar.gz");
            process::run(Command::new("tar").args(["-xzf", &archive]).current_dir(&suites.folder))?;
        }
        Ok(suites)
    }

    fn sources(&self) -> PathBuf {
        self.folder.join(format!("kazoo-{KAZOO_VERSION}"))
    }

    fn tool(&self, name: &str) -> Command {
        let mut command = python::tool(&self.folder, name);
        command.current_dir(process::root().join("tests/zookeeper"));
        command.env("QUORATE_BIN", &self.quorate);
        command
    }

    fn style(&self) -> Result<(), String> {
        let folders = ["--quiet", ".", "../../benches/zookeeper"];
        process::run(self.tool("ruff").arg("check").args(folders))
            .and(process::run(self.tool("ruff").args(["format", "--check"]).args(folders)))
            .and(process::run(self.tool("mypy").arg(".")))
    }

    /// The suite takes the ports from 20000 to 20099.
    fn kazoo(&self) -> Command {
        let mut path = process::root().join("tests/zookeeper/kazoo_suite").into_os_string();
        path.push(":");
        path.push(env::var_os("PATH").unwrap_or_default());
        let mut command = self.tool("python");
        command.current_dir(self.sources()).env("PATH", path);
        command.env_remove("CI"); // so that the suite is the same everywhere
        command.env("ZOOKEEPER_VERSION", "3.8.0").env("ZOOKEEPER_CLASSPATH", "unused");
        command.args(["-m", "pytest", "-q", "-ra", "--tb=short", "--color=no"]);
        command.args(NOT_FOR_QUORATE);
        command.args([
            "-o",
            "log_cli=false",
            "-o",
            "log_level=WARNING",
            "-Wignore",
            "--timeout=120",
        ]);
        command
    }

    /// Some of kazoo's tests race with their own threads, against any server. The report shows
    /// both tries.
    fn kazoo_share(&self, share: usize) -> (String, Result<(), String>) {
        let file = |name: &&str| format!("kazoo/tests/test_{name}.py");
        let grouped = GROUPS.into_iter().flatten().map(|name| format!("--ignore={}", file(name)));
        let files: Vec<String> = match GROUPS.get(share) {
            Some(names) => names.iter().map(file).collect(),
            None => grouped.chain(["kazoo/tests".to_owned()]).collect(),
        };
        let mut report = String::new();
        let mut attempt = |which: &str| {
            let mut command = self.kazoo();
            command.args(&files).args([which, "-o", &format!("cache_dir=.share-{share}")]);
            command.env("ZOOKEEPER_PORT_OFFSET", (20_000 + 30 * share).to_string());
            let output = command.output().map_err(|e| format!("cannot start pytest: {e}"))?;
            report += &String::from_utf8_lossy(&output.stdout);
            if output.status.success() {
                return Ok(());
            }
            // Clients that the suite leaves open fill the rest with complaints.
            report.extend(String::from_utf8_lossy(&output.stderr).split_inclusive('\n').take(30));
            Err(format!("kazoo's suite failed twice ({})", output.status))
        };
        let result = attempt("--cache-clear").or_else(|_| attempt("--last-failed"));
        (report, result)
    }
}
