//! Commands that are printed for the user to paste into a shell. Nothing is run here.

use std::env;
use std::ffi::OsString;
use std::path::Path;

/// The `quorate` command as a shell finds it: after `cargo run` it is not on the `PATH`.
pub fn command(program: &[OsString]) -> String {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).find(|folder| folder.join("quorate").is_file());
    let own = program.first().and_then(|file| Path::new(file).parent());
    if found.is_some() && found.as_deref() == own {
        return "quorate".to_owned();
    }
    program.iter().map(|word| quoted(&word.to_string_lossy())).collect::<Vec<_>>().join(" ")
}

/// A word in the form in which a shell reads it unchanged.
pub fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
