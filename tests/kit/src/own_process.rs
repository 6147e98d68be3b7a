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
    if env::var_os(IS_INSIDE).is_some() {
        return test();
    }
    let name = thread::current().name().expect("a test's thread has its name").to_owned();
    let mut again = Command::new(env::current_exe().expect("the test's program exists"));
    again.args(["--exact", &name, "--nocapture"]).env(IS_INSIDE, "");
    let ran = again.output().expect("the test's program starts");
    let said = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() && said.contains("ok. 1 passed"), "{said}");
}
