//! Running child processes from the root of the workspace: their output goes straight through, a
//! non-zero end is an error, and a process that outlives its limit is killed.

use std::ffi::OsStr;
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// These save a third of the compilers' work. They are not in the profiles, because a rebuild after
/// a small edit is sooner done without them.
pub(crate) const LEAN_BUILDS: [(&str, &str); 3] = [
    ("CARGO_INCREMENTAL", "0"),
    ("CARGO_PROFILE_TEST_CODEGEN_UNITS", "1"), // with several, each crate is optimised twice
    ("MALLOC_CONF", "thp:always,metadata_thp:always"), // huge pages for rustc
];

/// `cargo ARGS`, to be run in the root of the workspace by the cargo that runs this program.
pub(crate) fn cargo(args: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args).current_dir(root());
    forget_xtask(&mut command);
    command
}

/// `cargo xtask ARGS` without cargo, which would wait for any other build.
pub(crate) fn xtask(args: &[&str]) -> Command {
    let started_as = std::env::args_os().next().unwrap_or_default();
    let mut command = Command::new(std::env::current_dir().unwrap_or_default().join(started_as));
    command.args(args).current_dir(root());
    command
}

/// The same command, which gets a processor only while nothing else wants it.
pub(crate) fn in_idle_time(plain: &Command) -> Command {
    let mut command = like(plain, "chrt".as_ref());
    command.args(["--idle", "0"]).arg(plain.get_program()).args(plain.get_args());
    command
}

/// Another command with the same program, arguments, folder and variables.
pub(crate) fn copy(other: &Command) -> Command {
    let mut command = like(other, other.get_program());
    command.args(other.get_args());
    command
}

/// A command for `program` without arguments, with the folder and the variables of `other`.
fn like(other: &Command, program: &OsStr) -> Command {
    let mut command = Command::new(program);
    if let Some(folder) = other.get_current_dir() {
        command.current_dir(folder);
    }
    for (name, value) in other.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// Whether [`in_idle_time`] works on this machine.
pub(crate) fn has_idle_priority() -> bool {
    succeeds(Command::new("chrt").args(["--idle", "0", "true"]))
}

/// Removes the variables that cargo has set for this program. If a child that compiles inherited
/// them, it would rebuild the crates that depend on them, and so would the next build.
pub(crate) fn forget_xtask(command: &mut Command) {
    let about_us =
        |name: &str| name.starts_with("CARGO_MANIFEST") || name.starts_with("CARGO_PKG_");
    for (variable, _) in std::env::vars_os() {
        if variable.to_str().is_some_and(about_us) {
            command.env_remove(variable);
        }
    }
}

/// As [`cargo`], with the nightly toolchain if rustup has one.
pub(crate) fn nightly(args: &[&str]) -> Command {
    let mut command = Command::new("rustup");
    command.args(["run", "nightly", "cargo"]).args(args).current_dir(root());
    command
}

/// The root of the workspace, as found by the cargo that runs this program. The path from compile
/// time is only a fallback, because the checkout may have been moved since.
pub(crate) fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let mut folder = here.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    assert!(folder.pop() && folder.pop(), "xtask is two folders below the workspace");
    folder
}

/// The folder that cargo builds in. Variables and cargo's configuration files can move it.
pub(crate) fn target() -> PathBuf {
    static TARGET: LazyLock<PathBuf> = LazyLock::new(|| {
        let said = output(&mut cargo(&["metadata", "--no-deps", "--format-version=1"]));
        let said = said.expect("cargo has read the workspace, to start this program");
        let said: serde_json::Value = serde_json::from_str(&said).expect("cargo prints JSON");
        said["target_directory"].as_str().expect("cargo names its folder").into()
    });
    TARGET.clone()
}

/// The path of a temporary file for child processes to write. The file goes with it.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new(purpose: &str) -> Scratch {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("quorate-{purpose}-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let _ = fs::remove_file(&path); // of a killed process with the same id
        Scratch(path)
    }
}

impl Deref for Scratch {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0); // there is none if nothing was written
    }
}

/// Runs to the end. Blocks without a limit.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let shown = describe(command);
    let status = command.status().map_err(|e| format!("cannot start `{shown}`: {e}"))?;
    judge(&shown, status)
}

/// Runs to the end, and returns the standard output.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let shown = describe(command);
    let ended = command.stderr(Stdio::inherit()).output();
    let ended = ended.map_err(|e| format!("cannot start `{shown}`: {e}"))?;
    judge(&shown, ended.status).map(|()| String::from_utf8_lossy(&ended.stdout).into_owned())
}

/// The result of a child, without waiting: none while it runs. At its limit it is killed.
pub(crate) fn result_by(
    child: &mut Child,
    start: Instant,
    limit: Duration,
    shown: &str,
) -> Option<Result<(), String>> {
    let ended = match child.try_wait() {
        Ok(None) if start.elapsed() < limit => return None,
        Ok(None) => wait_or_kill(child, start),
        ended => ended,
    };
    Some(match ended {
        Ok(Some(status)) => judge(shown, status),
        Ok(None) => Err(format!("`{shown}` was killed after {} s", limit.as_secs())),
        Err(error) => Err(format!("cannot wait for `{shown}`: {error}")),
    })
}

/// The processor time of all children whose end this process has seen, and of theirs. It is zero
/// where there is no `/proc`.
pub(crate) fn time_of_children() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    // The fields `cutime` and `cstime`, in hundredths of a second.
    let ticks = after_name.split(' ').skip(13).take(2).filter_map(|it| it.parse::<u64>().ok());
    Duration::from_millis(10 * ticks.sum::<u64>())
}

/// True if the command can be run and ends with 0. Its output is dropped.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null()).stdin(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// The end of the child; `None` if it had to be killed at the deadline.
pub(crate) fn wait_or_kill(
    child: &mut Child,
    deadline: Instant,
) -> std::io::Result<Option<ExitStatus>> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if Instant::now() >= deadline {
            // A test's nodes would load the machine, and keep their ports, for the rest of the run.
            let below = descendants(&child.id().to_string());
            succeeds(Command::new("sh").args(["-c", "kill -KILL \"$@\"", "sh"]).args(below));
            return child.kill().and_then(|()| child.wait()).map(|_| None);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The ids of all processes below this one.
fn descendants(id: &str) -> Vec<String> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten() {
        let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        for child in children.split_whitespace() {
            found.push(child.to_owned());
            found.extend(descendants(child));
        }
    }
    found
}

fn judge(shown: &str, status: ExitStatus) -> Result<(), String> {
    if status.success() { Ok(()) } else { Err(format!("`{shown}` failed ({status})")) }
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn an_end_other_than_zero_is_an_error_that_names_the_command() {
        let error = run(&mut cargo(&["no-such-subcommand-at-all"])).expect_err("must fail");
        assert!(error.contains("cargo no-such-subcommand-at-all"), "{error}");
    }

    #[test]
    fn a_process_over_its_limit_is_killed() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        let mut result = |limit| result_by(&mut child, Instant::now(), limit, "sleep");
        assert_eq!(result(Duration::MAX), None);
        assert_eq!(result(Duration::ZERO), Some(Err("`sleep` was killed after 0 s".to_owned())));
    }

    #[test]
    fn the_time_of_a_child_counts() {
        let before = time_of_children();
        // The kernel ends it after one second of a processor.
        assert!(!succeeds(Command::new("sh").args(["-c", "ulimit -t 1; while :; do :; done"])));
        assert!(time_of_children() - before > Duration::from_millis(500));
    }

    #[test]
    fn the_processes_below_it_are_killed_too() {
        let mut command = Command::new("sh");
        command.args(["-c", "(sleep 600 & echo started; wait) & wait"]).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "started");
        assert_eq!(wait_or_kill(&mut child, Instant::now()).unwrap(), None);
        // The pipe ends only when no process has it open.
        assert!(lines.next().is_none());
    }

    #[test]
    fn a_missing_program_is_an_error() {
        let error = run(&mut Command::new("quorate-no-such-program")).expect_err("must fail");
        assert!(error.contains("cannot start"), "{error}");
        assert!(!succeeds(&mut Command::new("quorate-no-such-program")));
    }
}
