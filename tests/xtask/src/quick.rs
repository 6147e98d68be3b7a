//! `cargo xtask quick`: the tests that a change can break, as many as fit into three minutes.
//!
//! All tests above the engine take longer than that, and machines differ. So each test runs in a
//! process of its own, the most useful first: those that failed last time, then the short ones,
//! with a preference for the changed crates. The durations are remembered in the build's folder.
//! The summary counts the tests that were left out. Nothing is installed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::process::{self, Scratch};
use crate::{crates, runner, skipped};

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
    built: runner::Test,
    is_changed: bool,
    /// How long it took last time.
    seconds: Option<f64>,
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
    // The whole workspace: another choice of crates would compile the libraries again with other
    // features. Cargo passes over the crates that the change does not reach.
    let built = runner::build(&Vec::from_iter(&all))?;

    let record = process::target().join("quick-times.json");
    let text = fs::read_to_string(&record).unwrap_or_default();
    let mut times: BTreeMap<String, f64> = serde_json::from_str(&text).unwrap_or_default();
    let mut tests = Vec::new();
    for built in built {
        let is_changed = changed.contains(&*built.package);
        if is_changed || dependants.contains(&*built.package) {
            tests.push(Test { is_changed, seconds: times.get(&built.id).copied(), built });
        }
    }
    tests.sort_by(|a, b| a.cost().total_cmp(&b.cost()).then(a.built.place.cmp(&b.built.place)));

    let skipped = Scratch::new("skipped");
    let deadline = deadline.max(Instant::now() + TESTS_LEAST);
    let in_time = tests.iter().take_while(|_| Instant::now() < deadline);
    let ended = runner::side_by_side(in_time, |test| run_one(test, deadline, &skipped))?;
    let (mut passed, mut failed) = (0, Vec::new());
    for (test, verdict, seconds) in ended {
        let noted = match verdict {
            Verdict::Passed => {
                passed += 1;
                seconds
            }
            Verdict::Failed => {
                failed.push(test.built.id.as_str());
                FAILED
            }
            Verdict::Cut if seconds < LONG_SECONDS => continue,
            Verdict::Cut => {
                println!("no result after {seconds:.0} s: {}", test.built.id);
                seconds.max(test.seconds.unwrap_or_default())
            }
        };
        times.insert(test.built.id.clone(), noted);
    }
    let text = Value::from_iter(times).to_string();
    fs::write(&record, text).map_err(|e| format!("{}: {e}", record.display()))?;

    let (skipped, left_out) = (skipped::lines(&skipped), tests.len() - passed - failed.len());
    skipped.iter().for_each(|line| println!("skipped: {line}"));
    let (passed, skipped) = (passed.saturating_sub(skipped.len()), skipped.len());
    println!("{passed} passed, {} failed, {skipped} skipped, {left_out} left out", failed.len());
    println!("`cargo xtask test` runs the fast tests of all crates, and with `--all` everything");
    if failed.is_empty() { Ok(()) } else { Err(format!("failed:\n  {}", failed.join("\n  "))) }
}

fn names(crates: &BTreeSet<&str>) -> String {
    if crates.is_empty() { "no crate".to_owned() } else { Vec::from_iter(crates.clone()).join(" ") }
}

/// Returns the test with its verdict and its seconds.
fn run_one<'t>(
    test: &'t Test,
    deadline: Instant,
    skipped: &Path,
) -> Result<(&'t Test, Verdict, f64), String> {
    let left = deadline.saturating_duration_since(Instant::now());
    let long = Duration::from_secs_f64(LONG_SECONDS);
    let ended = test.built.run(if test.may_be_long() { left } else { left.min(long) }, skipped)?;
    let seconds = ended.elapsed.as_secs_f64();
    let verdict = match ended.has_passed {
        None => test.ended_after(seconds),
        Some(true) => Verdict::Passed,
        Some(false) => Verdict::Failed,
    };
    if verdict == Verdict::Failed {
        println!("FAILED after {seconds:.0} s: {}\n{}", test.built.id, ended.output);
    }
    Ok((test, verdict, seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(seconds: Option<f64>) -> Test {
        Test { built: runner::Test::default(), is_changed: false, seconds }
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
