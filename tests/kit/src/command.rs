//! Runs a program to its end, as a user would in a shell.

use std::env;
use std::process::{Command, Output, Stdio};

/// A program's exit status (`None` after a signal), standard output and standard error.
pub type Ended = (Option<i32>, String, String);

/// A command with no input and with piped output. The developer's own settings do not reach it:
/// the variables `QUORATE_*` and `COLUMNS` are removed.
pub fn isolated(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    for (name, _) in env::vars_os() {
        if name == "COLUMNS" || name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs the command and waits for its end.
pub fn finish(command: &mut Command) -> Ended {
    ended(command.output().expect("the command runs"))
}

/// The status and the texts of a program that has ended.
pub fn ended(output: Output) -> Ended {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}
