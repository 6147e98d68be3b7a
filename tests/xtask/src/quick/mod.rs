//! `cargo xtask quick`: the tests that a change can break, as many as fit into three minutes.
//!
//! All tests above the engine take longer than that, and machines differ. So each test runs in a
//! process of its own, the most useful first: those that failed last time, then the short ones,
//! with a preference for the changed crates. The durations are remembered in the build's folder.
//! The summary counts the tests that were left out. Nothing is installed, not even a test runner.

mod crates;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::Value;

use crate::skipped::{self, Skipped};
use crate::{parts, process};

/// The tests get this time even after a long build, such as the first.
const TESTS_LEAST: Duration = Duration::from_secs(45);

/// A test that takes longer belongs to `cargo xtask test`, unless its own crate has changed.
const DEPENDANT_SECONDS_MAX: f64 = 10.0;

/// A test of a changed crate goes before a dependant's test that is this many times as short.
const CHANGED_WEIGHT: f64 = 10.0;

/// The guess for a test that has not run here yet.
const UNKNOWN_SECONDS: f64 = 0.5;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Take the changes since this commit [default: those not committed, else the last commit]
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// The time for the build and the tests
    #[arg(long, default_value_t = 170)]
    seconds: u32,
}

struct Test {
    /// The crate, the program and the test's name.
    id: String,
    name: String,
    program: PathBuf,
    folder: PathBuf,
    is_changed: bool,
    /// Its place in its program, so that all programs get a turn before any gets the next.
    place: usize,
}

enum Verdict {
    Passed,
    Failed,
    /// It was ended before its result.
    Cut,
}

pub(crate) fn run(options: &Options) -> Result<(), String> {
    let deadline = Instant::now() + Duration::from_secs(options.seconds.into());
    let all = crates::all()?;
    let mut changed = crates::owners(&all, &crates::changed_files(options.since.as_deref())?);
    let dependants = crates::dependants(&all, &changed);
    println!("changed: {}\ndependants: {}", names(&changed), names(&dependants));
    changed.insert("quorate-tidy");
    let mut tests = build(&all, &changed, &dependants)?;

    let record = process::target().join("quick-times.json");
    let text = fs::read_to_string(&record).unwrap_or_default();
    let mut times: BTreeMap<String, f64> = serde_json::from_str(&text).unwrap_or_default();
    let cost = |test: &Test| {
        let seconds = times.get(&test.id).copied().unwrap_or(UNKNOWN_SECONDS);
        if test.is_changed { seconds / CHANGED_WEIGHT } else { seconds }
    };
    tests.sort_by(|a, b| cost(a).total_cmp(&cost(b)).then(a.place.cmp(&b.place)));
    let count = tests.len();
    tests.retain(|test| test.is_changed || cost(test) < DEPENDANT_SECONDS_MAX);

    let skipped = Skipped::new("quick");
    let ended = run_all(&tests, deadline.max(Instant::now() + TESTS_LEAST), &skipped.path)?;
    let (mut passed, mut failed) = (0, Vec::new());
    for (test, verdict, seconds) in ended {
        let time = times.entry(test.id.clone()).or_default();
        *time = match verdict {
            Verdict::Passed => seconds,
            Verdict::Failed => 0.0,
            Verdict::Cut => seconds.max(*time),
        };
        passed += usize::from(matches!(verdict, Verdict::Passed));
        failed.extend(matches!(verdict, Verdict::Failed).then_some(test.id.as_str()));
    }
    let text = Value::from_iter(times).to_string();
    fs::write(&record, text).map_err(|e| format!("{}: {e}", record.display()))?;

    let (skipped, left_out) = (skipped.lines(), count - passed - failed.len());
    skipped.iter().for_each(|line| println!("skipped: {line}"));
    let (passed, skipped) = (passed.saturating_sub(skipped.len()), skipped.len());
    println!("{passed} passed, {} failed, {skipped} skipped, {left_out} too long", failed.len());
    println!("`cargo xtask test` also runs the long tests, examples, simulator and Python's tests");
    if failed.is_empty() { Ok(()) } else { Err(format!("failed:\n  {}", failed.join("\n  "))) }
}

fn names(crates: &BTreeSet<&str>) -> String {
    if crates.is_empty() { "no crate".to_owned() } else { Vec::from_iter(crates.clone()).join(" ") }
}

/// Builds the test programs, and lists the tests of these crates.
fn build(
    all: &[crates::Crate],
    changed: &BTreeSet<&str>,
    dependants: &BTreeSet<&str>,
) -> Result<Vec<Test>, String> {
    // As `cargo xtask test` does: another choice of crates would compile the libraries again with
    // other features. Cargo passes over the crates that the change does not reach.
    let build = ["test", "--workspace", parts::PLANTED, "--tests", "--no-run", "--quiet"];
    let format = "--message-format=json-render-diagnostics";
    let (mut tests, root) = (Vec::new(), process::root());
    for line in process::output(process::cargo(&build).arg(format))?.lines() {
        let built: Value = serde_json::from_str(line).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let folder = PathBuf::from(text(&built["manifest_path"])).with_file_name("");
        let Some(owner) = all.iter().find(|one| root.join(&one.folder) == folder) else { continue };
        let is_changed = changed.contains(&*owner.name);
        if built["profile"]["test"] != true || !is_changed && !dependants.contains(&*owner.name) {
            continue;
        }
        let program = PathBuf::from(text(&built["executable"]));
        let listed = process::output(Command::new(&program).args(["--list", "--format=terse"]))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.enumerate().map(|(place, name)| Test {
            id: format!("{} {} {name}", owner.name, text(&built["target"]["name"])),
            name: name.to_owned(),
            program: program.clone(),
            folder: folder.clone(),
            is_changed,
            place,
        }));
    }
    Ok(tests)
}

/// Runs the tests in their order until the deadline, and returns each result with its seconds.
fn run_all<'t>(
    tests: &'t [Test],
    deadline: Instant,
    skipped: &Path,
) -> Result<Vec<(&'t Test, Verdict, f64)>, String> {
    let queue = Mutex::new(tests.iter());
    let next = || queue.lock().ok()?.next().filter(|_| Instant::now() < deadline);
    let work = |worker: usize| {
        let log = process::target().join(format!("quick-{worker}.log"));
        let mut ended = Vec::new();
        while let Some(test) = next() {
            let start = Instant::now();
            let verdict = run_one(test, deadline, &log, skipped)
                .map_err(|error| format!("cannot run {}: {error}", test.id))?;
            ended.push((test, verdict, start.elapsed().as_secs_f64()));
        }
        Ok::<_, String>(ended)
    };
    // Many tests wait for clusters more than they compute.
    let workers = 2 * thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|at| scope.spawn(move || work(at))).collect();
        let mut ended = Vec::new();
        for worker in workers {
            ended.extend(worker.join().map_err(|_| "a thread has panicked")??);
        }
        Ok(ended)
    })
}

fn run_one(test: &Test, deadline: Instant, log: &Path, skipped: &Path) -> std::io::Result<Verdict> {
    let file = fs::File::create(log)?;
    let mut command = Command::new(&test.program);
    command.args(["--exact", &test.name]).current_dir(&test.folder);
    command.env("CARGO_MANIFEST_DIR", &test.folder).env(skipped::VARIABLE, skipped);
    let mut child = command.stdout(file.try_clone()?).stderr(file).spawn()?;
    let limit = Instant::now() + Duration::from_secs_f64(DEPENDANT_SECONDS_MAX);
    let deadline = if test.is_changed { deadline } else { deadline.min(limit) };
    Ok(match process::wait_or_kill(&mut child, deadline)? {
        None => Verdict::Cut,
        Some(status) if status.success() => Verdict::Passed,
        Some(_) => {
            println!("FAILED {}\n{}", test.id, String::from_utf8_lossy(&fs::read(log)?));
            Verdict::Failed
        }
    })
}
