//! Builds the Rust tests, and runs each in a process of its own with a time limit. So a test that
//! hangs or crashes is named, and the tests of all crates share the processors.
//!
//! The callers choose the tests and their order.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::crates::Crate;
use crate::process::{self, Scratch};
use crate::skipped;

/// Each test of a cluster has dozens of threads and sockets.
const WORKERS_MAX: usize = 16;

/// A piece of the harness's last line. It is written at once, so no other output splits it.
const PASSED: &str = ". 1 passed;";

#[derive(Default)]
pub(crate) struct Test {
    /// The crate, the program and the test's name.
    pub(crate) id: String,
    pub(crate) package: String,
    pub(crate) name: String,
    /// Its place in its program, so that all programs can get a turn before any gets the next.
    pub(crate) place: usize,
    pub(crate) program: PathBuf,
    pub(crate) folder: PathBuf,
}

pub(crate) struct Ended {
    /// `None` if it was killed at its limit.
    pub(crate) has_passed: Option<bool>,
    pub(crate) elapsed: Duration,
    pub(crate) output: String,
}

/// Builds the tests of these crates, and lists them.
pub(crate) fn build(crates: &[&Crate]) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for built in compile(crates, &[])?.iter().filter(|built| built["profile"]["test"] == true) {
        tests.extend(tests_of(built, crates)?);
    }
    Ok(tests)
}

/// Builds a program beside those tests, so that no crate is compiled again, and returns its path.
pub(crate) fn build_program(crates: &[&Crate], name: &str) -> Result<PathBuf, String> {
    let all = compile(crates, &["--bin", name])?;
    let built = all.iter().find(|it| it["target"]["name"] == name && it["profile"]["test"] != true);
    let path = built.and_then(|built| built["executable"].as_str());
    path.map(PathBuf::from).ok_or_else(|| format!("cargo has not built {name}"))
}

/// Returns cargo's reports.
///
/// Planted bugs are compiled in, and do nothing unless a test asks for one. The fault, Python and
/// demo parts run the product without them.
fn compile(crates: &[&Crate], targets: &[&str]) -> Result<Vec<Value>, String> {
    let mut cargo = process::cargo(&["build", "--profile=test", "--tests", "--locked"]);
    cargo.args(targets).arg("--message-format=json-render-diagnostics");
    for one in crates {
        cargo.arg(format!("--package={}", one.name));
        cargo.args(one.planted_bugs().map(|feature| format!("--features={feature}")));
    }
    let reports = process::output(&mut cargo)?;
    Ok(reports.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// The tests in the program that cargo reports as `built`.
fn tests_of(built: &Value, crates: &[&Crate]) -> Result<Vec<Test>, String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let folder = PathBuf::from(text(&built["manifest_path"])).with_file_name("");
    let owner = crates.iter().find(|one| process::root().join(&one.folder) == folder);
    let owner = owner.ok_or_else(|| format!("{} is no crate of ours", folder.display()))?;
    let program = PathBuf::from(text(&built["executable"]));
    let listed = process::output(Command::new(&program).args(["--list", "--format=terse"]))?;
    let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let tests = names.enumerate().map(|(place, name)| Test {
        id: format!("{} {} {name}", owner.name, text(&built["target"]["name"])),
        package: owner.name.clone(),
        name: name.to_owned(),
        place,
        program: program.clone(),
        folder: folder.clone(),
    });
    Ok(tests.collect())
}

impl Test {
    /// If the test cannot run on this machine, it adds a line to the file `skipped`.
    pub(crate) fn run(&self, limit: Duration, skipped: &Path) -> Result<Ended, String> {
        let log = Scratch::new("test");
        let run = || {
            let file = File::create(&*log)?;
            let mut command = Command::new(&self.program);
            process::forget_xtask(&mut command);
            command.args(["--exact", &self.name, "--nocapture", "--include-ignored"]);
            command.current_dir(&self.folder);
            command.env("CARGO_MANIFEST_DIR", &self.folder).env(skipped::VARIABLE, skipped);
            command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
            let start = Instant::now();
            let status = process::wait_or_kill(&mut command.spawn()?, start + limit)?;
            let output = String::from_utf8_lossy(&fs::read(&*log)?).into_owned();
            // A process can also exit with 0 in the middle of its test.
            let has_passed = status.map(|status| status.success() && output.contains(PASSED));
            Ok(Ended { has_passed, elapsed: start.elapsed(), output })
        };
        run().map_err(|error: std::io::Error| format!("cannot run {}: {error}", self.id))
    }
}

/// Calls `run` for the items in their order, several at a time. The results come in any order.
pub(crate) fn side_by_side<I: Send, R: Send>(
    items: impl Iterator<Item = I> + Send,
    run: impl Fn(I) -> Result<R, String> + Sync,
) -> Result<Vec<R>, String> {
    let queue = Mutex::new(items);
    let next = || queue.lock().ok()?.next();
    let work = || std::iter::from_fn(next).map(&run).collect::<Result<Vec<R>, String>>();
    // Many tests wait for clusters more than they compute.
    let workers = WORKERS_MAX.min(2 * thread::available_parallelism().map_or(1, usize::from));
    thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let mut results = Vec::new();
        for worker in workers {
            results.extend(worker.join().map_err(|_| "a thread has panicked")??);
        }
        Ok(results)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(program: impl Into<PathBuf>, name: &str) -> Result<Ended, String> {
        let (program, name) = (program.into(), name.to_owned());
        let test = Test { program, name, folder: process::root(), ..Test::default() };
        test.run(Duration::from_secs(60), Path::new("unused"))
    }

    #[test]
    fn a_test_passes_only_if_its_process_ends_well() {
        let this = std::env::current_exe().unwrap();
        let passed = ended(&this, "runner::tests::each_item_is_run_once").unwrap();
        assert_eq!(passed.has_passed, Some(true), "{}", passed.output);
        assert_eq!(ended(&this, "no_such_test").unwrap().has_passed, Some(false));
        assert_eq!(ended("true", "any").unwrap().has_passed, Some(false));
        assert_eq!(ended("false", "any").unwrap().has_passed, Some(false));
        assert!(ended("quorate-no-such-program", "any").is_err());
    }

    #[test]
    fn each_item_is_run_once() {
        let mut results = side_by_side(0..100, Ok).unwrap();
        results.sort_unstable();
        assert_eq!(results, Vec::from_iter(0..100));
        assert!(
            side_by_side(0..100, |at| if at == 70 { Err("x".into()) } else { Ok(at) }).is_err()
        );
    }
}
