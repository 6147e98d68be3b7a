//! The Rust tests in two fixed sets, which together are all of them.
//!
//! The fast set is the tests of the product and the simulator, without those in a module named
//! `slow`. It needs nothing but the crates. The slow set is all other tests.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::crates::{self, Crate};
use crate::process::{self, Scratch};
use crate::runner::{self, Ended, Test};
use crate::{simulator, skipped};

/// A test that takes longer has hung. The longest takes about a minute on an idle machine.
const LIMIT: Duration = Duration::from_secs(300);

/// A fast test that takes longer is named, so that somebody moves it. It has not failed: the
/// machine may be busy.
const FAST_MOST: Duration = Duration::from_secs(10);

const SIMULATOR: &str = "quorate-simulation";

/// These read the whole tree, and have parts of their own.
const APART: [&str; 2] = ["quorate-tidy", "xtask"];

/// The tests of this crate are the longest. They begin first, or the others would wait for them.
const LONGEST: &str = "quorate-kills";

/// Its tests count elections, which other tests on the same processors would cause.
const SOAK: &str = "quorate-soak";

#[derive(Clone, clap::Subcommand)]
pub(crate) enum Set {
    Fast,
    Slow,
    /// The tests of the store, of workers and of checkpoints, with the addresses of huge databases
    High,
    /// The examples in the documentation
    Docs,
    /// The simulator, as it was built with the fast tests
    Sim {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
}

pub(crate) fn run(set: &Set) -> Result<(), String> {
    let all = crates::all()?;
    let short: Vec<&Crate> = all.iter().filter(|one| has_fast_tests(one)).collect();
    match set {
        Set::Fast => {
            let mut tests = runner::build(&short)?;
            tests.retain(|test| is_fast(test, &short));
            run_tests(tests, FAST_MOST)
        }
        Set::Slow => {
            let mut tests = runner::build(&Vec::from_iter(&all))?;
            tests.retain(|test| !is_fast(test, &short) && !APART.contains(&&*test.package));
            run_tests(tests, Duration::ZERO)
        }
        Set::High => run_high(&short),
        Set::Docs => process::run(process::cargo(&["test", "--doc"]).args(crates::as_tested()?)),
        Set::Sim { args } => simulator::start(&runner::build_program(&short, SIMULATOR)?, args),
    }
}

/// Small segments begin just below 64 GiB and 1 TiB, so their objects stand on both sides.
fn run_high(short: &[&Crate]) -> Result<(), String> {
    const VARIABLE: &str = "QUORATE_FIRST_ADDRESS";
    if std::env::var_os(VARIABLE).is_none() {
        let xtask = std::env::current_exe().map_err(|error| error.to_string())?;
        return [64_u64 << 30, 1 << 40].into_iter().try_for_each(|border| {
            let first = (border - (16 << 10)).to_string();
            process::run(Command::new(&xtask).args(["rust", "high"]).env(VARIABLE, first))
        });
    }
    let has_subject = |test: &Test| {
        ["worker", "checkpoint", "image"].iter().any(|subject| test.name.contains(subject))
    };
    let mut tests = runner::build(short)?;
    tests.retain(|it| is_fast(it, short) && (it.package == "quorate-store" || has_subject(it)));
    run_tests(tests, LIMIT)
}

pub(crate) fn has_fast_tests(one: &Crate) -> bool {
    one.is_product || one.name == SIMULATOR
}

pub(crate) fn has_slow_tests(one: &Crate) -> bool {
    one.has_tests && !APART.contains(&one.name.as_str())
}

fn is_fast(test: &Test, short: &[&Crate]) -> bool {
    let is_marked = test.name.split("::").any(|module| module == "slow");
    !is_marked && short.iter().any(|one| one.name == test.package)
}

/// Prints the failures, and the tests that took `shown_from` or longer.
fn run_tests(mut tests: Vec<Test>, shown_from: Duration) -> Result<(), String> {
    if tests.is_empty() {
        return Err("cargo has built no tests".to_owned());
    }
    println!("running {} tests", tests.len());
    tests.sort_by_key(|test| (test.package != LONGEST, test.place));
    let done = AtomicUsize::new(0);
    let run = |test: &Test| {
        let reasons = Scratch::new("skipped");
        let ended = test.run(LIMIT, &reasons)?;
        report(test, &ended, shown_from);
        let done = 1 + done.fetch_add(1, Ordering::Relaxed);
        if done.is_multiple_of(200) {
            println!("{done} of {} tests are done", tests.len());
        }
        let reasons = skipped::lines(&reasons);
        reasons.iter().try_for_each(|reason| skipped::note(reason))?;
        Ok(match ended.has_passed {
            Some(true) if reasons.is_empty() => Verdict::Passed,
            Some(true) => Verdict::Skipped,
            _ => Verdict::Failed(test.id.clone()),
        })
    };
    let mut verdicts = runner::side_by_side(tests.iter().filter(|it| it.package != SOAK), run)?;
    for test in tests.iter().filter(|test| test.package == SOAK) {
        verdicts.push(run(test)?);
    }
    sum_up(verdicts)
}

enum Verdict {
    Passed,
    Skipped,
    Failed(String),
}

fn report(test: &Test, ended: &Ended, shown_from: Duration) {
    let Test { id, name, program, folder, .. } = test;
    let seconds = ended.elapsed.as_secs_f64();
    let how = match ended.has_passed {
        Some(true) if ended.elapsed < shown_from => return,
        Some(true) => return println!("{seconds:>6.1} s  {id}"),
        Some(false) => "FAILED",
        None => "FAILED, killed",
    };
    let again =
        format!("env -C {folder:?} CARGO_MANIFEST_DIR={folder:?} {program:?} --exact {name}");
    println!("{how} after {seconds:.0} s: {id}\n{}To run it again: {again}", ended.output);
}

fn sum_up(verdicts: Vec<Verdict>) -> Result<(), String> {
    let (mut passed, mut skipped, mut failed) = (0, 0, Vec::new());
    for verdict in verdicts {
        match verdict {
            Verdict::Passed => passed += 1,
            Verdict::Skipped => skipped += 1,
            Verdict::Failed(id) => failed.push(id),
        }
    }
    println!("{passed} passed, {} failed, {skipped} skipped", failed.len());
    if failed.is_empty() { Ok(()) } else { Err(format!("failed:\n  {}", failed.join("\n  "))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_module_named_slow_takes_a_test_of_the_product_out_of_the_fast_set() {
        let all = crates::all().unwrap();
        let product: Vec<&Crate> = all.iter().filter(|one| one.is_product).collect();
        let fast = |package: &str, name: &str| {
            let test = Test { package: package.into(), name: name.into(), ..Test::default() };
            is_fast(&test, &product)
        };
        assert!(fast("quorate-engine", "basics::a_slow_reader_blocks_nobody"));
        assert!(fast("quorate-consensus", "slow_links::a_leader_stays"));
        assert!(!fast("quorate-engine", "basics::slow::a_million_records"));
        assert!(!fast("quorate-kills", "a_kill"));
    }

    #[test]
    fn one_failure_fails_the_set_and_is_named() {
        assert_eq!(sum_up(vec![Verdict::Passed, Verdict::Skipped]), Ok(()));
        let error = sum_up(vec![Verdict::Failed("this one".into()), Verdict::Passed]).unwrap_err();
        assert!(error.contains("this one"), "{error}");
    }
}
