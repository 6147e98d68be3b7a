//! The time that a part spends on compiling and installing, apart from the time of its tests.
//!
//! A part is several processes. So the times go into a file, which the variable [`VARIABLE`] names
//! to all of them. Commands are told apart here, by their words, so that no caller has to do it.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::process;

pub(crate) const VARIABLE: &str = "QUORATE_BUILD_TIMES";

/// Programs, with their first argument, that only build.
const BUILDS: &[(&str, &str)] = &[
    ("cargo", "build"),
    ("cargo", "clippy"),
    ("cargo", "doc"),
    ("cargo", "install"),
    ("maturin", "develop"),
    ("micromamba", "create"),
    ("pip", "download"),
    ("pip", "install"),
];

/// Runs the command by `run`, and adds the time of its build to the file `times`.
pub(crate) fn timed<T>(
    times: &Path,
    command: &mut Command,
    run: impl Fn(&mut Command) -> Result<T, String>,
) -> Result<T, String> {
    let build = |command: &mut Command| {
        let start = Instant::now();
        let result = run(command);
        note(times, start.elapsed()).and(result)
    };
    if BUILDS.iter().any(|(program, first)| starts_with(command, program, first)) {
        return build(command);
    }
    if let Some(mut first) = build_of(command) {
        build(&mut first)?;
    }
    run(command)
}

/// The sum of the times in that file.
pub(crate) fn total(times: &Path) -> Duration {
    let text = fs::read_to_string(times).unwrap_or_default();
    Duration::from_millis(text.lines().filter_map(|line| line.parse::<u64>().ok()).sum())
}

fn note(times: &Path, time: Duration) -> Result<(), String> {
    let line = format!("{}\n", time.as_millis());
    let file = OpenOptions::new().create(true).append(true).open(times);
    file.and_then(|mut file| file.write_all(line.as_bytes()))
        .map_err(|error| format!("{}: {error}", times.display()))
}

fn starts_with(command: &Command, program: &str, first: &str) -> bool {
    Path::new(command.get_program()).ends_with(program)
        && command.get_args().next() == Some(first.as_ref())
}

/// The command that builds what `cargo run` or `cargo test` would, and starts nothing.
fn build_of(command: &Command) -> Option<Command> {
    let options: Vec<&OsStr> = command.get_args().skip(1).take_while(|it| *it != "--").collect();
    let has = |option: &str| options.contains(&option.as_ref());
    let names_program = has("--bin");
    let start: &[&str] = if starts_with(command, "cargo", "run") {
        if names_program { &["build"] } else { &["build", "--bins"] }
    } else if starts_with(command, "cargo", "test") && !has("--doc") {
        &["test", "--no-run"]
    } else {
        return None;
    };
    let mut build = process::like(command, command.get_program());
    build.args(start).args(options);
    Some(build)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::process::Scratch;

    /// The commands that are run for these arguments of cargo, and how many count as builds.
    fn steps(line: &str) -> (Vec<String>, usize) {
        let times = Scratch::new("steps");
        let ran = RefCell::new(Vec::new());
        let mut command = process::cargo(&Vec::from_iter(line.split(' ')));
        let run = |command: &mut Command| {
            assert!(command.get_envs().any(|(name, _)| name == "RUSTFLAGS"));
            ran.borrow_mut().push(process::describe(command));
            Ok(())
        };
        timed(&times, command.env("RUSTFLAGS", "--cfg loom"), run).unwrap();
        (ran.into_inner(), fs::read_to_string(&*times).unwrap_or_default().lines().count())
    }

    #[test]
    fn a_command_that_builds_and_runs_is_built_first() {
        let (ran, builds) = steps("run --release -- demo");
        assert_eq!(ran, ["cargo build --bins --release", "cargo run --release -- demo"]);
        assert_eq!(builds, 1);
        let (ran, builds) = steps("test --test=pins");
        assert_eq!(ran, ["cargo test --no-run --test=pins", "cargo test --test=pins"]);
        assert_eq!(builds, 1);
        assert_eq!(steps("clippy"), (vec!["cargo clippy".to_owned()], 1));
        assert_eq!(steps("test --doc"), (vec!["cargo test --doc".to_owned()], 0));
    }

    #[test]
    fn times_add_up() {
        let times = Scratch::new("sum");
        assert_eq!(total(&times), Duration::ZERO);
        note(&times, Duration::from_millis(1500)).unwrap();
        note(&times, Duration::from_millis(500)).unwrap();
        assert_eq!(total(&times), Duration::from_secs(2));
    }
}
