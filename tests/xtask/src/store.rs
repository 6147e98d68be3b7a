//! `cargo xtask store`: the tests of the store's unsafe code, under tools that see
//! mistakes a test alone would survive.
//!
//! Each tool compiles for itself, in a folder of its own below `target/`, except valgrind, which
//! takes the binaries of `cargo test`. A tool that a machine cannot have is skipped and named.

use std::process::Command;

use crate::{process, skipped, tools};

/// The tests of the store under one tool.
struct Check {
    name: &'static str,
    what: &'static str,
    /// Whether the check runs without being named, and so in CI.
    is_usual: bool,
    /// True if the tool is there, or could be installed.
    install: fn() -> bool,
    cargo: fn(&[&str]) -> Command,
    /// Arguments of `cargo test --package quorate-store`, one list per command.
    commands: &'static [&'static [&'static str]],
    variables: &'static [(&'static str, &'static str)],
}

/// Variables that only set the size of a test; a value from the user takes precedence.
const SIZES: &[&str] = &["PROPTEST_CASES", "STRESS_READERS", "STRESS_SECONDS"];

/// Sanitizers need an explicit target.
const TARGET: &str = "--target=x86_64-unknown-linux-gnu";

const VALGRIND: &str = "--config=target.'cfg(unix)'.runner = \
    ['valgrind', '--quiet', '--error-exitcode=9', '--leak-check=no', '--fair-sched=try']";

const CHECKS: &[Check] = &[
    Check {
        name: "loom",
        what: "pins and marks in every interleaving of threads; the planted bugs must be found",
        is_usual: true,
        install: || true,
        cargo: process::cargo,
        commands: &[&["--test=pins"], &["--test=pins", "--test=marks", "--features=planted-bugs"]],
        variables: &[
            ("RUSTFLAGS", "--cfg loom"),
            ("CARGO_TARGET_DIR", "target/loom"),
            ("CARGO_PROFILE_TEST_OPT_LEVEL", "0"), // the tests are shorter than their build
        ],
    },
    Check {
        name: "asan",
        what: "AddressSanitizer, which is told the free ranges inside of a segment",
        is_usual: true,
        install: is_linux_on_x86,
        cargo: process::cargo,
        commands: &[&["--tests", TARGET]],
        variables: &[
            // Sanitizers are unstable options; the code itself uses nothing unstable.
            ("RUSTC_BOOTSTRAP", "1"),
            ("RUSTFLAGS", "-Zsanitizer=address --cfg asan"),
            ("CARGO_TARGET_DIR", "target/asan"),
            ("PROPTEST_CASES", "32"),
        ],
    },
    Check {
        name: "valgrind",
        what: "memcheck: no use of uninitialised memory, and no invalid access",
        is_usual: true,
        install: || tools::VALGRIND.want(),
        cargo: process::cargo,
        commands: &[&["--test=it", VALGRIND, "--", "misuse::", "model::", "threads::"]],
        // It runs one thread at a time, so more than a reader of each kind only slow the writer.
        variables: &[("PROPTEST_CASES", "4"), ("STRESS_READERS", "2")],
    },
    Check {
        name: "tsan",
        what: "ThreadSanitizer; needs a nightly toolchain with rust-src",
        is_usual: false,
        install: || has_nightly(&["--version"]),
        cargo: process::nightly,
        commands: &[&["--test=it", "-Zbuild-std", TARGET, "--", "threads::"]],
        variables: &[
            ("RUSTFLAGS", "-Zsanitizer=thread"),
            ("CARGO_TARGET_DIR", "target/tsan"),
            ("STRESS_SECONDS", "20"),
        ],
    },
    Check {
        name: "miri",
        what: "an interpreter that knows the rules of aliasing; needs nightly with miri",
        is_usual: false,
        install: || has_nightly(&["miri", "--version"]),
        cargo: |arguments| process::nightly(&[&["miri"], arguments].concat()),
        commands: &[&["--test=it", "--", "misuse::", "model::", "threads::"]],
        variables: &[
            ("MIRIFLAGS", "-Zmiri-disable-isolation"),
            ("CARGO_TARGET_DIR", "target/miri"),
            ("PROPTEST_CASES", "2"),
        ],
    },
    Check {
        name: "stress",
        what: "real threads, optimised, for a minute or STRESS_SECONDS",
        is_usual: false,
        install: || true,
        cargo: process::cargo,
        commands: &[&["--release", "--test=it", "--", "threads::"]],
        variables: &[("STRESS_SECONDS", "60")],
    },
];

fn is_linux_on_x86() -> bool {
    cfg!(all(target_os = "linux", target_arch = "x86_64"))
}

fn has_nightly(arguments: &[&str]) -> bool {
    process::succeeds(&mut process::nightly(arguments))
}

/// Runs the checks named, or the usual ones.
pub(crate) fn run(names: &[String]) -> Result<(), String> {
    if let Some(unknown) = names.iter().find(|name| CHECKS.iter().all(|c| c.name != **name)) {
        let known: Vec<&str> = CHECKS.iter().map(|check| check.name).collect();
        return Err(format!("no check `{unknown}` of the store; there are {}", known.join(", ")));
    }
    let is_named = |check: &Check| names.iter().any(|name| name == check.name);
    let mut result = Ok(());
    for check in CHECKS {
        if !(is_named(check) || names.is_empty() && check.is_usual) {
            continue;
        }
        println!("\n-- {}: {}", check.name, check.what);
        if (check.install)() {
            result = result.and(run_check(check));
        } else {
            skipped::note(&format!("{} is not to be had on this machine", check.name))?;
        }
    }
    result
}

/// All commands, also after a failure; the first failure is the result.
fn run_check(check: &Check) -> Result<(), String> {
    let is_set = |name: &str| SIZES.contains(&name) && std::env::var_os(name).is_some();
    let variables = check.variables.iter().copied().filter(|(name, _)| !is_set(name));
    let mut result = Ok(());
    for arguments in check.commands {
        let fixed = ["test", "--package=quorate-store", "--locked"];
        let mut command = (check.cargo)(&[&fixed[..], arguments].concat());
        command.envs(variables.clone());
        result = result.and(process::run(&mut command));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_check_is_refused_before_anything_runs() {
        let error = run(&["loom".to_string(), "nosuch".to_string()]).expect_err("refused");
        assert!(error.contains("`nosuch`") && error.contains("valgrind"), "{error}");
    }
}
