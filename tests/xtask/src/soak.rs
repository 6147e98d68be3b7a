//! `cargo xtask soak` and `cargo xtask bench stalls`: starts the program of `tests/soak`, and
//! builds it with an older release's library where that is wanted.

use std::fs;
use std::process::Command;

use crate::{forward, process, release};

const PACKAGE: &str = "quorate-soak";

/// The program and the test crates below it. An older commit gets today's.
const SOURCES: [&str; 5] =
    ["tests/faults", "tests/histories", "tests/kills", "tests/kit", "tests/soak"];

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    match args {
        [first, commit, rest @ ..] if first == "upgrade" && !commit.starts_with('-') => {
            start(&["upgrade", "--released", &build_at(commit)?], rest)
        }
        [first, ..] if first == "upgrade" => {
            Err("name the release first, as in `cargo xtask soak upgrade ba5ed12`".to_string())
        }
        _ => start(&["run"], args),
    }
}

pub(crate) fn bench(args: &[String]) -> Result<(), String> {
    match args {
        [first, commit, rest @ ..] if first == "at" => {
            start(&["stalls", "--program", &build_at(commit)?], rest)
        }
        _ => start(&["stalls"], args),
    }
}

fn start(command: &[&str], args: &[String]) -> Result<(), String> {
    forward(&[&["run", "--release", "--package", PACKAGE, "--"], command].concat(), args)
}

/// Builds today's program with the library of `commit`, and returns its path.
fn build_at(commit: &str) -> Result<String, String> {
    let tree = release::tree(&format!("{commit}-soak"), commit)?;
    process::run(Command::new("rm").arg("-rf").args(SOURCES).current_dir(&tree))?;
    // The copies keep their times, so cargo builds only the changes.
    let mut copy = Command::new("cp");
    process::run(
        copy.arg("-Rp").args(SOURCES).arg(tree.join("tests")).current_dir(process::root()),
    )?;
    let manifest = tree.join("Cargo.toml");
    fs::read_to_string(&manifest)
        .and_then(|text| fs::write(&manifest, with_soak(&text)))
        .map_err(|error| format!("{}: {error}", manifest.display()))?;
    release::build(&tree, PACKAGE)
}

/// A workspace's manifest with the soak as a member, and with the crates that the soak needs.
fn with_soak(manifest: &str) -> String {
    let mut manifest = manifest.to_string();
    for (after, addition) in [
        ("\nmembers = [", "\"tests/soak\","),
        ("[workspace.dependencies]\n", "quorate-kills = { path = \"tests/kills\" }\n"),
        ("[workspace.dependencies]\n", "quorate-kit = { path = \"tests/kit\" }\n"),
    ] {
        if !manifest.contains(addition) {
            manifest = manifest.replacen(after, &format!("{after}{addition}"), 1);
        }
    }
    manifest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_workspace_gets_the_soak_once() {
        let older = "[workspace]\nmembers = [\".\"]\n[workspace.dependencies]\nnix = \"1\"\n";
        let once = with_soak(older);
        assert!(once.contains("[\"tests/soak\",\".\"]") && once.contains("\nquorate-kills = "));
        assert!(once.contains("\nquorate-kit = "));
        assert_eq!(with_soak(&once), once);
    }
}
