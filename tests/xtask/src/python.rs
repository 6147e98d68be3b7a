//! The Python package, built into an environment of its own and judged by Python's tools.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::suite::Suite;
use crate::{crates, process, programs, skipped, tools};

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

/// The tests that run the manual's programs. No other file may read a page, or a change of that
/// page would rerun all tests.
pub(crate) const EXAMPLES: &[&str] = &["tests/test_docs.py", "tests/test_tutorial.py"];

/// pip would also compile the modules that no test imports.
pub(crate) const PIP_INSTALL: &[&str] = &["install", "--quiet", "--no-compile"];

/// The programs of `benches/` that `bench NAME` runs.
const BENCHES: &[&str] = &[
    "claims", "clients", "commits", "compare", "everyday", "frames", "objects", "oltp", "queues",
    "recipes", "sql", "tpch", "updates", "website", "writes",
];

/// Runs the tests: with `shipped` on the package as users have it, with `newest` under other
/// Pythons. `share`, `examples` and `style` are the jobs into which CI divides them. `bench` runs
/// the comparison with the alternatives in Python, and `planted` the random deployments on planted
/// bugs. `decimals` runs random statements against PostgreSQL, and `counts` holds the instructions
/// of statements to their ceilings. Other arguments go to pytest.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let python = chosen_python();
    if args.first().is_some_and(|first| first == "bench") {
        return bench(&Environment::make(&python)?, &args[1..]);
    }
    if args == ["counts"] {
        return counts();
    }
    if args == ["planted"] {
        return planted(&Environment::make(&python)?);
    }
    let profile = if args == ["shipped"] { "shipped" } else { programs::PROFILE };
    let tools = Environment::with_package(&python, profile)?;
    build_helpers()?;
    let pytest = |args: &[&str]| tools.run("pytest", &[&["--quiet"], args].concat());
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] | ["shipped"] => pytest(&[]).and(style(&tools)),
        ["newest"] => newest(&tools, &[]),
        ["newest", "--quick"] => newest(&tools, NEAR_THE_INTERPRETER),
        ["share", which] => pytest(&Vec::from_iter(share(which)?.iter().map(String::as_str))),
        ["examples"] => pytest(EXAMPLES),
        ["style"] => style(&tools),
        ["decimals", rest @ ..] => {
            crate::tools::POSTGRESQL.install()?;
            tools.run("python", &[&["tests/decimals.py"], rest].concat())
        }
        args => tools.run("pytest", args),
    }
}

fn chosen_python() -> String {
    std::env::var("QUORATE_PYTHON").unwrap_or_else(|_| "python3".to_owned())
}

/// pytest's arguments for a share such as `2/3` of the tests, without the examples.
fn share(which: &str) -> Result<Vec<String>, String> {
    let numbers = which.split_once('/').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
    let (number, count): (usize, usize) = numbers
        .filter(|(number, count)| (1..=*count).contains(number))
        .ok_or_else(|| format!("`{which}` is no share: write it as 2/3"))?;
    let folder = process::root().join("bindings/python/tests");
    let listed = fs::read_dir(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let names = listed.flatten().map(|file| format!("tests/{}", file.file_name().display()));
    let is_shared = |name: &String| name.starts_with("tests/test_") && !EXAMPLES.contains(&&**name);
    let files = BTreeSet::from_iter(names.filter(is_shared)).into_iter().enumerate();
    let (own, others): (Vec<_>, Vec<_>) = files.partition(|(at, _)| at % count == number - 1);
    if number > 1 {
        return Ok(own.into_iter().map(|(_, file)| file).collect());
    }
    // The first share takes all that the others do not, wherever pytest finds it.
    let others = others.iter().map(|(_, file)| file.as_str()).chain(EXAMPLES.iter().copied());
    Ok(others.map(|file| format!("--ignore={file}")).collect())
}

/// Builds the package with the planted bugs of schemas, and demands that each is found. The next
/// run of the tests builds it without them again.
fn planted(tools: &Environment) -> Result<(), String> {
    tools.run("maturin", &[&develop("dev")[..], &["--features=quorate/planted-bugs"]].concat())?;
    tools.run("python", &["tests/deployments.py", "--planted"])
}

/// Builds the package as it is shipped, beside the one that the tests use, and counts.
fn counts() -> Result<(), String> {
    const PYTHON: &str = "/usr/bin/python3";
    let version = process::output(Command::new(PYTHON).arg("-V")).unwrap_or_default();
    let is_known = cfg!(target_arch = "x86_64") && version.trim() == "Python 3.11.2";
    if !is_known || !tools::VALGRIND.want() {
        return skipped::note("the counts of statements need valgrind and Debian 12 on x86-64");
    }
    let mut build = process::cargo(&["build", "--locked", "--profile=shipped"]);
    build.args(["-p", "quorate-python"]);
    let find = if programs::are_built() { Environment::of } else { Environment::make };
    build.env("PYO3_PYTHON", find(&chosen_python())?.folder.join("bin/python"));
    process::run(build.env("PYO3_BUILD_EXTENSION_MODULE", "1"))?;
    let sources = process::root().join("bindings/python");
    let folder = process::target().join("counted");
    let mut copy = Command::new(PYTHON);
    copy.args(["-c", COPY_PACKAGE]).arg(&sources).arg(process::target()).arg(&folder);
    process::run(&mut copy)?;
    let mut count = Command::new(PYTHON);
    count.arg("-B").arg(sources.join("benches/counts.py"));
    process::run(count.env("PYTHONPATH", folder))
}

/// Makes a package of the sources and the shipped library.
const COPY_PACKAGE: &str = "import shutil, sys
_, sources, target, folder = sys.argv
shutil.rmtree(folder, ignore_errors=True)
ignored = shutil.ignore_patterns('*.so')
shutil.copytree(sources + '/python/quorate', folder + '/quorate', ignore=ignored)
shutil.copy(target + '/shipped/lib_native.so', folder + '/quorate/_native.abi3.so')";

/// The examples in the docstrings, types, lints and formatting.
fn style(tools: &Environment) -> Result<(), String> {
    if !tools.has_lock {
        return Ok(()); // these checks need packages that this Python lacks
    }
    let stubs = ["-m", "mypy.stubtest", "quorate._native", "--allowlist", "stubtest-allowlist.txt"];
    tools
        .run("pytest", &["--quiet", "--doctest-modules", "python/quorate"])
        .and(tools.run("mypy", &[]))
        .and(tools.run("pyright", &[]))
        .and(tools.run("python", &[&stubs[..], &["--mypy-config-file", "pyproject.toml"]].concat()))
        .and(tools.run("mypy", &["../../tests/released/plugin"]))
        .and(tools.run("ruff", &["check", "--quiet", ".", "../../tests/released"]))
        .and(tools.run("ruff", &["format", "--check", "--quiet", ".", "../../tests/released"]))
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
        programs::shipped("bench")?;
        args.insert(0, "../../target/shipped/bench");
    } else if name == "website" {
        build_helpers()?;
        args.insert(0, "../../target/debug/examples/judge_history");
    }
    if name == "clients" || name == "website" {
        programs::shipped("quorate")?;
        args.extend(["--command", "../../target/shipped/quorate"]);
    }
    tools.run("python", &[&[format!("benches/{name}.py").as_str()], &args[..]].concat())
}

/// The comparisons of `tests/sqlite`, with its types and style; with arguments only pytest.
pub(crate) fn sqlite(args: &[String]) -> Result<(), String> {
    tools::CHROMIUM.want();
    tools::PHP.want();
    with_package()?;
    let suite = Suite::install("tests/sqlite", "sqlite")?;
    let mut pytest = suite.tool("pytest", &["--quiet", "--capture=no"]);
    pytest.args(args).env("PYTHONPATH", process::root().join("bindings/python/python"));
    let tested = process::run(&mut pytest);
    if args.is_empty() { tested.and(suite.style(&["."])) } else { tested }
}

/// A Python that has the package, for the tests of other parts.
pub(crate) fn with_package() -> Result<PathBuf, String> {
    Ok(Environment::with_package(&chosen_python(), programs::PROFILE)?.folder.join("bin/python"))
}

/// Builds the package, and returns pytest for the tests in `folder`, which may be another tree's.
pub(crate) fn pytest(folder: &Path) -> Result<Command, String> {
    let tools = Environment::with_package(&chosen_python(), programs::PROFILE)?;
    build_helpers()?;
    let mut pytest = tools.command("pytest", &["--quiet"]);
    pytest.current_dir(folder);
    Ok(pytest)
}

/// Installs the packages that the tests need, and returns the folder of their environment.
pub(crate) fn environment() -> Result<PathBuf, String> {
    Ok(Environment::make(&chosen_python())?.folder)
}

/// Builds the Rust side of `test_recipes_rust.py` and `test_servers.py` and of C's random schemas,
/// with the flags of the part `tests`, so that nothing is compiled twice.
pub(crate) fn build_helpers() -> Result<(), String> {
    if programs::are_built() {
        return Ok(());
    }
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
            tools.run("maturin", &develop(programs::PROFILE))?;
        }
        tools.run("pytest", &[&["--quiet"], files].concat())?;
    }
    Ok(())
}

/// Installs the package's version and entry points from another environment, without a new build.
const COPY_METADATA: &str = "import pathlib, shutil, sys, sysconfig
[info] = pathlib.Path(sys.argv[1]).glob('lib/*/site-packages/quorate_db-*.dist-info')
shutil.copytree(info, pathlib.Path(sysconfig.get_path('purelib'), info.name), dirs_exist_ok=True)";

/// Arguments of maturin that build the package in place.
fn develop(profile: &str) -> [&str; 5] {
    ["develop", "--profile", profile, "--locked", "--quiet"]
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

/// Makes an empty virtual environment, unless the folder has one of this Python for these lists of
/// requirements. In an older one, a package that they no longer name would still be found.
pub(crate) fn make_environment(python: &str, folder: &Path, lists: &[&str]) -> Result<(), String> {
    let mut purpose = process::output(Command::new(python).arg("-VV"))?;
    for list in lists {
        purpose += &requirements(&process::root().join(list))?;
    }
    let stamp = folder.join("made-for");
    if fs::read_to_string(&stamp).is_ok_and(|made_for| made_for == purpose) {
        return Ok(());
    }
    let make =
        || process::succeeds(Command::new(python).args(["-m", "venv", "--clear"]).arg(folder));
    // Debian has `venv` in a package of its own.
    if !(make() || tools::PYTHON_VENV.want() && make()) {
        return Err(format!("{python} makes no virtual environment: install python3-venv"));
    }
    fs::write(&stamp, purpose).map_err(|error| format!("{}: {error}", stamp.display()))
}

/// The text of a list of requirements, and of the lists that it includes.
fn requirements(list: &Path) -> Result<String, String> {
    let text = fs::read_to_string(list).map_err(|error| format!("{}: {error}", list.display()))?;
    let included = text.lines().filter_map(|line| line.strip_prefix("-r "));
    let included = included.map(|name| requirements(&list.with_file_name("").join(name)));
    Ok(included.collect::<Result<String, String>>()? + &text)
}

/// A virtual environment with all the tests need, which finds the package where it is built.
struct Environment {
    folder: PathBuf,
    has_lock: bool,
}

impl Environment {
    /// Names the environment of this Python, and installs nothing.
    fn of(python: &str) -> Result<Self, String> {
        let name = Path::new(python).file_name().ok_or("QUORATE_PYTHON names no program")?;
        let folder = process::root().join("target").join(name);
        let is_lockless = "import sys; sys.exit(sys._is_gil_enabled())";
        let has_lock = !process::succeeds(Command::new(python).args(["-c", is_lockless]));
        Ok(Environment { folder, has_lock })
    }

    fn with_package(python: &str, profile: &str) -> Result<Self, String> {
        if programs::are_built() {
            return Environment::of(python);
        }
        let environment = Environment::make(python)?;
        environment.run("maturin", &develop(profile)).map(|()| environment)
    }

    fn make(python: &str) -> Result<Self, String> {
        let environment = Environment::of(python)?;
        let has_lock = environment.has_lock;
        let list = "bindings/python/requirements-dev.txt";
        make_environment(python, &environment.folder, &[list])?;
        let listed = requirements(&process::root().join(list))?;
        let needs_lock = |line: &str| ONLY_WITH_LOCK.iter().any(|name| line.starts_with(name));
        let is_wanted = |line: &&str| !line.starts_with('#') && (has_lock || !needs_lock(line));
        let wanted: Vec<&str> = listed.lines().filter(is_wanted).collect();
        environment.run("pip", &[PIP_INSTALL, &wanted].concat())?;
        Ok(environment)
    }

    fn run(&self, program: &str, args: &[&str]) -> Result<(), String> {
        process::run(&mut self.command(program, args))
    }

    fn command(&self, program: &str, args: &[&str]) -> Command {
        let mut command = tool(&self.folder, program);
        command.args(args).current_dir(process::root().join("bindings/python"));
        command.env("VIRTUAL_ENV", &self.folder);
        command.env("PYTHONPATH", process::root().join("bindings/python/python"));
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::{self, Job};

    #[test]
    fn the_jobs_of_ci_run_each_file_once() {
        let jobs = parts::all().flat_map(|part| part.jobs);
        let shares = jobs.filter_map(|Job(_, words)| words.strip_prefix("xtask python share "));
        let mut shares = shares.map(|which| share(which).unwrap());
        let mut ignored = shares.next().unwrap();
        let elsewhere = shares.flatten().chain(EXAMPLES.iter().map(|file| file.to_string()));
        let mut elsewhere = Vec::from_iter(elsewhere.map(|file| format!("--ignore={file}")));
        ignored.sort();
        elsewhere.sort();
        assert_eq!(ignored, elsewhere);
        assert!(ignored.len() > 50 && share("0/3").is_err() && share("4/3").is_err());
    }
}
