//! `cargo xtask released`: a release's own tests, unchanged from git, on today's build.
//!
//! Those tests are programs that were written against the release, so a failure is a broken
//! promise unless [`excuses`] lists it. The tests come from the release's work tree, and find
//! today's build through the variables that today's tests use. [`kept`] builds the release itself.

mod excuses;
mod kept;
mod outcomes;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use crate::{c, process, python, release, serve, skipped};
use excuses::Excuses;
use outcomes::{Outcome, Outcomes};

/// The folder with the list of excuses, pytest's plugin, and the tests that need both builds.
const FOLDER: &str = "tests/released";

/// The suite in [`FOLDER`]. It alone is today's, and runs the release's build beside ours.
const MIXED: &str = "mixed";

const SUITES: [&str; 4] = ["python", "c", "serve", MIXED];

/// Python's tests mostly wait, so their files are divided among so many processes.
const PYTHON_SHARES: usize = 3;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The release
    #[arg(default_value = release::last())]
    commit: String,
    /// Only these suites
    #[arg(long, value_delimiter = ',', value_parser = SUITES, default_values = SUITES)]
    only: Vec<String>,
    /// Only the tests that match this expression of pytest
    #[arg(short = 'k', value_name = "EXPRESSION")]
    matching: Option<String>,
    /// Only build the release and today's package, and run no test
    #[arg(long, conflicts_with_all = ["only", "matching"])]
    build: bool,
}

/// One process of pytest.
struct Job {
    suite: String,
    /// Names its files.
    name: String,
    pytest: Command,
}

pub(crate) fn run(options: &Options) -> Result<(), String> {
    let commit = release::hash(&options.commit)?;
    let excuses = Excuses::read(&commit)?;
    let tree = release::tree(&commit)?;
    process::run(Command::new("git").args(["reset", "--quiet", "--hard"]).current_dir(&tree))?;
    let tools = python::environment()?;
    let build = kept::build(&commit, &tree, &tools)?;
    let tested = if options.build {
        python::with_package().map(drop)
    } else {
        let logs = tree.with_file_name(format!("{commit}-logs"));
        let _ = fs::remove_dir_all(&logs); // there may be none
        fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
        test(options, &excuses, &Places { tree, build: build.clone(), logs })
    };
    kept::announce(&commit, &build, &tools);
    tested
}

struct Places {
    /// The release's sources.
    tree: PathBuf,
    /// The release's installed build.
    build: PathBuf,
    logs: PathBuf,
}

fn test(options: &Options, excuses: &Excuses, places: &Places) -> Result<(), String> {
    let mut suites = Vec::new();
    for suite in &options.only {
        suites.push((suite, pytest_of(suite, places)?));
    }
    let mut jobs = Vec::new();
    for (suite, pytest) in &suites {
        let shares = if *suite == "python" { PYTHON_SHARES } else { 1 };
        for share in 1..=shares {
            let mut job = Job::new(suite, &format!("{suite}-{share}"), pytest);
            job.pytest.arg(format!("--share={share}/{shares}"));
            job.pytest.args(options.matching.iter().flat_map(|it| ["-k", it]));
            jobs.push(job);
        }
    }
    println!("running the tests; their output is in {}", places.logs.display());
    let mut outcomes = run_side_by_side(jobs, &places.logs)?;
    // A release's test cannot be repaired, so one that the load has disturbed gets a second try.
    for (suite, pytest) in &suites {
        let failed = excuses.unexcused(&outcomes).filter(|test| test.suite == **suite);
        let failed = Vec::from_iter(failed.map(|test| test.name.clone()));
        if !failed.is_empty() && *suite != MIXED {
            println!("{suite}: {} failed, and run again by themselves", failed.len());
            let mut job = Job::new(suite, &format!("{suite}-again"), pytest);
            job.pytest.args(failed);
            outcomes.add_second_tries(job.run(&places.logs)?);
        }
    }
    let is_whole = options.matching.is_none();
    report(excuses, &outcomes, if is_whole { &options.only } else { &[] })
}

/// Builds today's product for a suite, and returns its command without arguments.
fn pytest_of(suite: &str, places: &Places) -> Result<Command, String> {
    let today = process::root();
    let mut pytest = match suite {
        "python" => python::pytest(&places.tree.join("bindings/python"))?,
        "c" => c::pytest(&places.tree)?,
        "serve" => serve::pytest(&places.tree)?,
        _ => {
            let mut pytest = python::pytest(&today.join(FOLDER))?;
            pytest.env("QUORATE_RELEASED_PYTHON", places.build.join("bin/python"));
            pytest
        }
    };
    let path = [today.join("bindings/python/python"), today.join(FOLDER).join("plugin")];
    pytest.env("PYTHONPATH", std::env::join_paths(path).map_err(|error| error.to_string())?);
    // The release's tests look there for the programs in Rust that they need.
    pytest.env("CARGO_TARGET_DIR", process::target());
    pytest.args(["-precord_outcomes", "--continue-on-collection-errors"]);
    Ok(pytest)
}

fn run_side_by_side(jobs: Vec<Job>, logs: &Path) -> Result<Outcomes, String> {
    thread::scope(|scope| {
        let running = Vec::from_iter(jobs.into_iter().map(|job| scope.spawn(|| job.run(logs))));
        let mut all = Outcomes::default();
        for job in running {
            all.add(job.join().expect("a job does not panic")?);
        }
        Ok(all)
    })
}

impl Job {
    fn new(suite: &str, name: &str, pytest: &Command) -> Job {
        Job { suite: suite.to_owned(), name: name.to_owned(), pytest: process::copy(pytest) }
    }

    fn run(mut self, logs: &Path) -> Result<Outcomes, String> {
        /// All passed, some failed, or none matched. After any other status, tests may be missing.
        const WHOLE_RUNS: [i32; 3] = [0, 1, 5];
        let log = logs.join(format!("{}.log", self.name));
        let list = log.with_extension("jsonl");
        let unusable = |error| format!("{}: {error}", log.display());
        let output = File::create(&log).map_err(unusable)?;
        self.pytest.arg(format!("--outcomes={}", list.display()));
        self.pytest.stderr(output.try_clone().map_err(unusable)?).stdout(output);
        let status =
            self.pytest.status().map_err(|error| format!("cannot start pytest: {error}"))?;
        let is_whole = status.code().is_some_and(|code| WHOLE_RUNS.contains(&code));
        // A failure outside of all tests, as in a finalizer, shows only in the status.
        let explains = |it: &Outcomes| {
            status.code() != Some(1) || it.iter().any(|test| test.errors().is_some())
        };
        let outcomes = Outcomes::read(&self.suite, &list).filter(|it| is_whole && explains(it));
        println!("{} has ended", self.name);
        outcomes.ok_or_else(|| {
            format!("pytest failed outside of its tests ({status}). See {}", log.display())
        })
    }
}

/// `whole` are the suites of which all tests have run.
fn report(excuses: &Excuses, outcomes: &Outcomes, whole: &[String]) -> Result<(), String> {
    let (mut passed, mut excused, mut skips) = (0, 0, 0);
    for test in outcomes.iter() {
        match &test.outcome {
            Outcome::Passed => passed += 1,
            Outcome::PassedAgain => {
                passed += 1;
                println!("passed only by itself: {test}");
            }
            Outcome::Skipped(reason) => {
                skips += 1;
                skipped::note(&format!("{test}: {reason}"))?;
            }
            Outcome::Failed(_) => excused += usize::from(excuses.covers(test)),
        }
    }
    for test in excuses.unused(outcomes, whole) {
        println!("listed, but did not fail: {test}");
    }
    let breaks = Vec::from_iter(excuses.unexcused(outcomes));
    breaks.iter().for_each(|test| println!("BROKEN: {test}\n{}", test.summary()));
    println!(
        "{passed} passed, {excused} failed as listed, {skips} skipped, {} broken",
        breaks.len()
    );
    let has_passed = |suite: &&String| {
        outcomes.iter().any(|test| test.suite == **suite && test.outcome == Outcome::Passed)
    };
    match (breaks.len(), whole.iter().find(|suite| !has_passed(suite))) {
        (0, Some(suite)) => Err(format!("no test of the suite {suite} has passed")),
        (0, None) if passed + excused == 0 => Err("no test has run".to_owned()),
        (0, None) => Ok(()),
        _ => Err(format!(
            "programs of the release fail on this build. Repair the product, or list each test \
             with its reason in {}",
            excuses::FILE
        )),
    }
}
