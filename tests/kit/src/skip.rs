//! Reports tests that cannot run on this machine, so that they do not count as passed.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::{env, thread};

/// Says that the calling test tested nothing, and why. The test returns afterwards.
///
/// Prints the reason. If the variable `QUORATE_SKIPPED` names a file, it also appends the line
/// `test name: reason` to it, which `cargo xtask test` shows. The name is that of the calling
/// thread, so call it from the test's own thread. A program's main thread gives the program's name.
///
/// # Panics
///
/// If the file cannot be written.
#[allow(clippy::print_stderr, reason = "a test that is skipped says so")]
pub fn skip(reason: &str) {
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    eprintln!("skipped: {reason}");
    let Some(path) = env::var_os("QUORATE_SKIPPED").filter(|path| !path.is_empty()) else { return };
    // One write, so that the lines of tests that run at once do not mix.
    let line = format!("{}: {reason}\n", test_name());
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(line.as_bytes()))
        .expect("QUORATE_SKIPPED names a file that can be written");
}

fn test_name() -> String {
    let thread = thread::current().name().filter(|name| *name != "main").map(str::to_owned);
    let program = || Some(env::current_exe().ok()?.file_name()?.to_string_lossy().into_owned());
    thread.or_else(program).unwrap_or_default()
}
