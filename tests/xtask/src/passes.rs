//! The passes that are kept, so that `cargo xtask test --changed` can leave those parts out.
//!
//! A pass is an empty file, named for the part and a hash of all that can change its result: its
//! input files, the versions of its tools, the user, and the variables that tests and builds read.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use xxhash_rust::xxh3::xxh3_128;

use crate::inputs::Tree;
use crate::parts::Part;
use crate::{process, tools};

/// For all parts. The tools that xtask installs lie beside the passes, and go when those do.
const VERSIONS: &[&str] = &[
    "rustc -vV",
    "cargo -V",
    "cc --version",
    "uname -srm",
    "id -u",
    "cat \"${CARGO_HOME:-$HOME/.cargo}/config.toml\"",
];

/// The beginnings of the variables that change what is built or tested.
const VARIABLES: &str = "CARGO_BUILD_ CARGO_ENCODED_ CARGO_PROFILE_ CC CFLAGS CONSENSUS_ CXX \
    LDFLAGS PROPTEST_ PYTEST_ QUORATE_ RUST STRESS_ UPDATE_GOLDEN ZK_";

/// Those among them that do not.
const HARMLESS: &[&str] = &[tools::MAY_INSTALL, "RUST_BACKTRACE", "RUST_RECURSION_COUNT"];

/// The place of a part's pass with today's inputs, whether it has passed or not.
#[derive(PartialEq)]
pub(crate) struct Pass(PathBuf);

impl Pass {
    pub(crate) fn of(part: &Part, tree: &Tree) -> Result<Pass, String> {
        let files = tree.hash(&tree.files(&part.inputs)?);
        let all = format!("{files}\n{}\n{:?}", versions(part)?, variables(env::vars_os()));
        let name = format!("{}-{:032x}", part.name, xxh3_128(all.as_bytes()));
        Ok(Pass(process::target().join("passes").join(name)))
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.0.exists()
    }

    pub(crate) fn keep(&self) -> Result<(), String> {
        let folder = self.0.parent().map_or(Ok(()), fs::create_dir_all);
        let written = folder.and_then(|()| fs::write(&self.0, ""));
        written.map_err(|error| format!("cannot write {}: {error}", self.0.display()))
    }
}

/// All that the tools say of themselves. For a missing one it is the shell's complaint.
fn versions(part: &Part) -> Result<String, String> {
    let own = VERSIONS.iter().chain(part.versions).map(|command| command.to_string());
    let commands: Vec<String> = own.chain(part.system.iter().map(tools::Tool::versions)).collect();
    let script = format!("exec 2>&1\n{}\ntrue", commands.join("\n"));
    process::output(Command::new("sh").args(["-c", &script]).current_dir(process::root()))
}

fn variables<T: AsRef<std::ffi::OsStr>>(all: impl Iterator<Item = (T, T)>) -> Vec<String> {
    let text = |word: &T| word.as_ref().to_string_lossy().into_owned();
    let matters = |name: &str| {
        VARIABLES.split(' ').any(|start| name.starts_with(start)) && !HARMLESS.contains(&name)
    };
    let all = all.filter(|(name, _)| matters(&text(name)));
    let mut lines: Vec<_> = all.map(|(name, value)| text(&name) + "=" + &text(&value)).collect();
    lines.sort();
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::{self, USUAL};

    #[test]
    fn another_version_of_a_tool_needs_another_pass() {
        let tree = Tree::read().unwrap();
        let pass = |versions| Pass::of(&Part { versions, ..USUAL }, &tree).unwrap().0;
        assert_eq!(pass(&["echo 1.0"]), pass(&["echo 1.0"]));
        assert_ne!(pass(&["echo 1.0"]), pass(&["echo 1.1 >&2"]));
    }

    #[test]
    fn the_tools_of_each_part_say_the_same_twice() {
        for part in parts::all() {
            assert_eq!(versions(part), versions(part), "{}", part.name);
        }
    }

    #[test]
    fn variables_that_change_tests_count() {
        let all = [("QUORATE_BIN", "a"), ("TERM", "b"), ("PROPTEST_CASES", "1"), ("CI", "true")];
        assert_eq!(variables(all.into_iter()), ["PROPTEST_CASES=1", "QUORATE_BIN=a"]);
    }
}
