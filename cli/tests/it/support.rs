//! Runs the command `quorate`, and compares its JSON with its help.

use std::process::Command;

use quorate_kit::command::{Ended, finish, isolated};
use serde_json::Value;

pub(crate) fn quorate(arguments: &[&str]) -> Command {
    isolated(env!("CARGO_BIN_EXE_quorate"), arguments)
}

pub(crate) fn run(arguments: &[&str]) -> Ended {
    finish(&mut quorate(arguments))
}

/// Fails if `quorate ... --help` does not name a field of this answer of the command. Users of
/// an installed command have no other page.
pub(crate) fn assert_described(command: &[&str], answer: &Value) {
    let (_, help, _) = run(&[command, &["--help"]].concat());
    let words: Vec<&str> = help.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
    for field in fields(answer) {
        assert!(words.contains(&field), "{field} is not in the help of {command:?}:\n{help}");
    }
}

fn fields(answer: &Value) -> Vec<&str> {
    match answer {
        Value::Object(parts) => {
            // Names with a capital are those of classes.
            let names = parts
                .keys()
                .map(String::as_str)
                .filter(|name| name.starts_with(char::is_lowercase));
            names.chain(parts.values().flat_map(fields)).collect()
        }
        Value::Array(items) => items.iter().flat_map(fields).collect(),
        _ => Vec::new(),
    }
}
