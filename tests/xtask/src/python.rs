//! The Python package, built into an environment of its own and judged by Python's tools.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::suite::Suite;
use crate::{crates, process, skipped, tools};

/// The newest Python, and the same without a global lock: packages of conda-forge, and the programs
/// in them.
const NEWEST: [(&str, &str); 2] =
    [("python=3.14", "python3.14"), ("python-freethreading=3.14", "python3.14t")];

/// The test dependencies that are left out for a Python without a global lock.
const ONLY_WITH_LOCK: &[&str] = &["eventlet", "gevent", "polars"];

/// The tests in which the package meets a newer Python's ways, or threads that really run at once.
const NEAR_THE_INTERPRETER: &[&str] = &[
    "tests/test_aio.py",
    "tests/test_forks.py",
    "tests/test_leaks.py",
    "tests/test_procedures.py",
    "tests/test_public_face.py",
    "tests/test_recipes_locks.py",
    "tests/test_records.py",
    "tests/test_shared_objects.py",
    "tests/test_threads.py",
    "tests/test_workers.py",
];

/// Optimising the bindings for another Python would take longer than those tests.
const UNOPTIMISED_BINDINGS: &[&str] =
    &["--config=profile.release.package.quorate-python.opt-level=0"];

/// Arrow's crates are large, and the tests do not need their speed.
const UNOPTIMISED_ARROW: &[&str] = &[
    "--config=profile.release.package.arrow-array.opt-level=0",
    "--config=profile.release.package.arrow-buffer.opt-level=0",
    "--config=profile.release.package.arrow-data.opt-level=0",
    "--config=profile.release.package.arrow-schema.opt-level=0",
    "--config=profile.release.package.chrono.opt-level=0",
    "--config=profile.release.package.num-bigint.opt-level=0",
];

/// pip would also compile the modules that no test imports.
pub(crate) const PIP_INSTALL: &[&str] = &["install", "--quiet", "--no-compile"];

/// The programs of `benches/` that `bench NAME` runs.
const BENCHES: &[&str] = &[
    "clients", "commits", "compare", "everyday", "frames", "objects", "oltp", "recipes", "sql",
    "tpch", "website",
];

/// Runs the tests: with `shipped` on the package as users have it, with `newest` under other
/// Pythons. `bench` runs the comparison with the alternatives in Python. Other arguments go to
/// pytest.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let python = std::env::var("QUORATE_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let tools = Environment::make(&python)?;
    if args.first().is_some_and(|first| first == "bench") {
        return bench(&tools, &args[1..]);
    }
    let is_shipped = args == ["shipped"];
    tools.run("maturin", &develop(if is_shipped { "shipped" } else { "release" }))?;
    build_helpers()?;
    if args == ["newest"] {
        return newest(&tools, &[]);
    }
    if args == ["newest", "--quick"] {
        return newest(&tools, NEAR_THE_INTERPRETER);
    }
    if !args.is_empty() && !is_shipped {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        return tools.run("pytest", &args);
    }
    tools.run("pytest", &["--quiet"])?;
    if !tools.has_lock {
        return Ok(()); // the other checks need packages that this Python lacks
    }
    tools.run("pytest", &["--quiet", "--doctest-modules", "python/quorate"])?;
    tools.run("mypy", &[])?;
    tools.run("pyright", &[])?;
    let stubs = ["-m", "mypy.stubtest", "quorate._native", "--allowlist", "stubtest-allowlist.txt"];
    tools.run("python", &[&stubs[..], &["--mypy-config-file", "pyproject.toml"]].concat())?;
    tools.run("ruff", &["check", "--quiet"])?;
    tools.run("ruff", &["format", "--check", "--quiet"])
}

fn bench(tools: &Environment, args: &[String]) -> Result<(), String> {
    let mut args: Vec<&str> = args.iter().map(String::as_str).collect();
    let is_named = args.first().is_some_and(|first| !first.starts_with('-'));
    let name = if is_named { args.remove(0) } else { "compare" };
    if !BENCHES.contains(&name) {
        return Err(format!("there is no benchmark {name}: choose of {}", BENCHES.join(", ")));
    }
    tools.run("maturin", &develop("shipped"))?;
    tools.run("pip", &["install", "--quiet", "-r", "../../benches/manual/requirements.txt"])?;
    if name == "compare" || name == "clients" {
        tools::REDIS.want();
    } else if name == "recipes" {
        tools::ZOOKEEPER.want();
    } else if name == "commits" {
        let package = ["--package", "quorate-benches", "--bin", "bench"];
        process::run(process::cargo(&["build", "--profile", "shipped"]).args(package))?;
        args.insert(0, "../../target/shipped/bench");
    } else if name == "website" {
        build_helpers()?;
        args.insert(0, "../../target/debug/examples/judge_history");
    }
    if name == "clients" || name == "website" {
        let package = ["--package", "quorate-cli"];
        process::run(process::cargo(&["build", "--profile", "shipped"]).args(package))?;
        args.extend(["--command", "../../target/shipped/quorate"]);
    }
    tools.run("python", &[&[format!("benches/{name}.py").as_str()], &args[..]].concat())
}

/// The comparisons of `tests/sqlite`, with its types and style; with arguments only pytest.
pub(crate) fn sqlite(args: &[String]) -> Result<(), String> {
    tools::CHROMIUM.want();
    with_package()?;
    let suite = Suite::install("tests/sqlite", "sqlite")?;
    let mut pytest = suite.tool("pytest", &["--quiet", "--capture=no"]);
    pytest.args(args).env("PYTHONPATH", process::root().join("bindings/python/python"));
    let tested = process::run(&mut pytest);
    if args.is_empty() { tested.and(suite.style(&["."])) } else { tested }
}

/// A Python that has the package, for the tests of other parts.
pub(crate) fn with_package() -> Result<PathBuf, String> {
    let tools = Environment::make("python3")?;
    tools.run("maturin", &develop("release")).map(|()| tools.folder.join("bin/python"))
}

/// Builds the Rust side of `test_recipes_rust.py` and `test_servers.py` and of C's random schemas,
/// with the flags of the part `tests`, so that nothing is compiled twice.
pub(crate) fn build_helpers() -> Result<(), String> {
    let mut build = process::cargo(&["build", "--profile=test"]);
    process::run(build.args(crates::as_tested()?).args([
        "--example",
        "recipe_peer",
        "--example",
        "judge_history",
        "--example",
        "random_calls",
    ]))
}

/// Runs the tests under the newest Pythons, if they can be installed. The Python with a global lock
/// uses the package that was built for the oldest one, as its users would. Without `files`, all
/// tests run.
fn newest(oldest: &Environment, files: &[&str]) -> Result<(), String> {
    for (package, program) in NEWEST {
        let Some(python) = tools::from_conda(package, program) else {
            skipped::note(&format!("there is neither {program} nor micromamba, to install it"))?;
            continue;
        };
        let tools = Environment::make(&python)?;
        if tools.has_lock {
            tools.run("python", &["-c", COPY_METADATA, &oldest.folder.to_string_lossy()])?;
        } else {
            let sooner = if files.is_empty() { &[] } else { UNOPTIMISED_BINDINGS };
            tools.run("maturin", &[&develop("release"), sooner].concat())?;
        }
        tools.run("pytest", &[&["--quiet"], files].concat())?;
    }
    Ok(())
}

/// Installs the package's version and entry points from another environment, without a new build.
const COPY_METADATA: &str = "import pathlib, shutil, sys, sysconfig
[info] = pathlib.Path(sys.argv[1]).glob('lib/*/site-packages/quorate-*.dist-info')
shutil.copytree(info, pathlib.Path(sysconfig.get_path('purelib'), info.name), dirs_exist_ok=True)";

/// Arguments of maturin that build the package in place.
fn develop(profile: &str) -> Vec<&str> {
    let sooner = if profile == "release" { UNOPTIMISED_ARROW } else { &[] };
    [&["develop", "--profile", profile, "--locked", "--quiet"], sooner].concat()
}

/// A program of a virtual environment, with that environment first in its `PATH`.
///
/// Container images often forbid Python to keep bytecode. The tests start many
/// interpreters, and each would compile all its imports. So it is kept, outside of the sources.
pub(crate) fn tool(environment: &Path, name: &str) -> Command {
    let programs = environment.join("bin");
    let mut command = Command::new(programs.join(name));
    let path = [programs.into(), std::env::var_os("PATH").unwrap_or_default()];
    command.env("PATH", path.join(OsStr::new(":")));
    command.env("PIP_DISABLE_PIP_VERSION_CHECK", "1");
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    command.env("PYTHONPYCACHEPREFIX", process::target().join("bytecode"));
    process::forget_xtask(&mut command); // maturin compiles
    command
}

/// Makes an empty virtual environment, unless the folder has one.
pub(crate) fn make_environment(python: &str, folder: &Path) -> Result<(), String> {
    if !folder.join("bin/pip").exists() {
        let make = || {
            let mut command = Command::new(python);
            process::succeeds(command.args(["-m", "venv", "--clear"]).arg(folder))
        };
        // Debian has `venv` in a package of its own.
        let is_made = make() || tools::PYTHON_VENV.want() && make();
        if !is_made {
            return Err(format!("{python} makes no virtual environment: install python3-venv"));
        }
    }
    Ok(())
}

/// A virtual environment with all the tests need, which finds the package where it is built.
struct Environment {
    folder: PathBuf,
    has_lock: bool,
}

impl Environment {
    fn make(python: &str) -> Result<Self, String> {
        let name = Path::new(python).file_name().ok_or("QUORATE_PYTHON names no program")?;
        let folder = process::root().join("target").join(name);
        let is_lockless = "import sys; sys.exit(sys._is_gil_enabled())";
        let has_lock = !process::succeeds(Command::new(python).args(["-c", is_lockless]));
        let environment = Environment { folder, has_lock };
        make_environment(python, &environment.folder)?;
        let listed = process::root().join("bindings/python/requirements-dev.txt");
        let listed = std::fs::read_to_string(&listed)
            .map_err(|error| format!("{}: {error}", listed.display()))?;
        let needs_lock = |line: &str| ONLY_WITH_LOCK.iter().any(|name| line.starts_with(name));
        let is_wanted = |line: &&str| !line.starts_with('#') && (has_lock || !needs_lock(line));
        let wanted: Vec<&str> = listed.lines().filter(is_wanted).collect();
        environment.run("pip", &[PIP_INSTALL, &wanted].concat())?;
        Ok(environment)
    }

    fn run(&self, program: &str, args: &[&str]) -> Result<(), String> {
        let mut command = tool(&self.folder, program);
        command.args(args).current_dir(process::root().join("bindings/python"));
        command.env("VIRTUAL_ENV", &self.folder);
        command.env("PYTHONPATH", process::root().join("bindings/python/python"));
        process::run(&mut command)
    }
}
