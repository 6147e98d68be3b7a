//! A process of its own for a test that changes or measures its whole process. `cargo test` runs
//! the other tests as threads beside it.

use std::process::Command;
use std::{env, thread};

const IS_INSIDE: &str = "QUORATE_TEST_HAS_OWN_PROCESS";

/// Runs `test` in a new process, in which the calling test is the only one. Call it first, from the
/// test's own thread.
///
/// # Panics
///
/// If the test fails there.
pub fn in_own_process(test: impl FnOnce()) {
    with_variables(&[], test);
}

/// As [`in_own_process`], for a test that measures the resident memory of its process.
///
/// Once glibc has freed a large block, it takes such blocks from its heap, and keeps them there for
/// as long as a small one lies above them. That is chance, and costs megabytes. With a fixed
/// threshold, each large block goes back to the system when it is freed.
pub fn in_measured_process(test: impl FnOnce()) {
    with_variables(&[("MALLOC_MMAP_THRESHOLD_", "131072")], test);
}

fn with_variables(variables: &[(&str, &str)], test: impl FnOnce()) {
    if env::var_os(IS_INSIDE).is_some() {
        return test();
    }
    let name = thread::current().name().expect("a test's thread has its name").to_owned();
    let mut again = Command::new(env::current_exe().expect("the test's program exists"));
    again.args(["--exact", &name, "--nocapture"]).env(IS_INSIDE, "");
    again.envs(variables.iter().copied());
    let ran = again.output().expect("the test's program starts");
    let said = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() && said.contains("ok. 1 passed"), "{said}");
}
