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

/// A dependant's test that turns out to take this long is ended, and runs last from then on.
const LONG_SECONDS: f64 = 10.0;

/// A test that passed within this time, and is long now, waits for something that will not come.
const SHORT_SECONDS: f64 = 2.0;

/// Stands for the duration of a test that failed, so that it runs first.
const FAILED: f64 = -1.0;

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
    /// How long it took last time.
    seconds: Option<f64>,
    /// Its place in its program, so that all programs get a turn before any gets the next.
    place: usize,
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Passed,
    Failed,
    /// It was ended before its result.
    Cut,
}

impl Test {
    fn cost(&self) -> f64 {
        let seconds = self.seconds.unwrap_or(UNKNOWN_SECONDS);
        if self.is_changed { seconds / CHANGED_WEIGHT } else { seconds }
    }

    /// A test that is known to be long, or that failed, may use all the time that is left.
    fn may_be_long(&self) -> bool {
        self.is_changed || self.seconds.is_some_and(|last| !(0.0..LONG_SECONDS).contains(&last))
    }

    /// The verdict if it had to be ended after `seconds`.
    fn ended_after(&self, seconds: f64) -> Verdict {
        let was_short = self.seconds.is_some_and(|last| last < SHORT_SECONDS);
        if was_short && seconds >= LONG_SECONDS { Verdict::Failed } else { Verdict::Cut }
    }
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
    tests.iter_mut().for_each(|test| test.seconds = times.get(&test.id).copied());
    tests.sort_by(|a, b| a.cost().total_cmp(&b.cost()).then(a.place.cmp(&b.place)));

    let skipped = Skipped::new("quick");
    let ended = run_all(&tests, deadline.max(Instant::now() + TESTS_LEAST), &skipped.path)?;
    let (mut passed, mut failed) = (0, Vec::new());
    for (test, verdict, seconds) in ended {
        let noted = match verdict {
            Verdict::Passed => {
                passed += 1;
                seconds
            }
            Verdict::Failed => {
                failed.push(test.id.as_str());
                FAILED
            }
            Verdict::Cut if seconds < LONG_SECONDS => continue,
            Verdict::Cut => {
                println!("no result after {seconds:.0} s: {}", test.id);
                seconds.max(test.seconds.unwrap_or_default())
            }
        };
        times.insert(test.id.clone(), noted);
    }
    let text = Value::from_iter(times).to_string();
    fs::write(&record, text).map_err(|e| format!("{}: {e}", record.display()))?;

    let (skipped, left_out) = (skipped.lines(), tests.len() - passed - failed.len());
    skipped.iter().for_each(|line| println!("skipped: {line}"));
    let (passed, skipped) = (passed.saturating_sub(skipped.len()), skipped.len());
    println!("{passed} passed, {} failed, {skipped} skipped, {left_out} left out", failed.len());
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
            seconds: None,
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
    let start = Instant::now();
    let long = start + Duration::from_secs_f64(LONG_SECONDS);
    let deadline = if test.may_be_long() { deadline } else { deadline.min(long) };
    let verdict = match process::wait_or_kill(&mut child, deadline)? {
        None => test.ended_after(start.elapsed().as_secs_f64()),
        Some(status) if status.success() => Verdict::Passed,
        Some(_) => Verdict::Failed,
    };
    if verdict == Verdict::Failed {
        let (seconds, said) = (start.elapsed().as_secs(), fs::read(log)?);
        println!("FAILED after {seconds} s: {}\n{}", test.id, String::from_utf8_lossy(&said));
    }
    Ok(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(seconds: Option<f64>) -> Test {
        let (id, name, program, folder) = Default::default();
        Test { id, name, program, folder, is_changed: false, seconds, place: 0 }
    }

    #[test]
    fn a_short_test_that_now_hangs_has_failed_and_gets_all_the_time_next() {
        assert_eq!(test(Some(0.3)).ended_after(LONG_SECONDS), Verdict::Failed);
        assert_eq!(test(Some(0.3)).ended_after(1.0), Verdict::Cut, "only the time was over");
        assert_eq!(test(Some(8.0)).ended_after(LONG_SECONDS), Verdict::Cut);
        assert_eq!(test(None).ended_after(LONG_SECONDS), Verdict::Cut);
        assert!(test(Some(FAILED)).may_be_long() && test(Some(LONG_SECONDS)).may_be_long());
        assert!(!test(None).may_be_long() && test(Some(FAILED)).cost() < test(Some(0.0)).cost());
    }
}
