//! Programs of an older commit, built in a work tree of their own under `target/beside`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process;

/// The work tree `name`, which is checked out at `commit` on first use.
pub(crate) fn tree(name: &str, commit: &str) -> Result<PathBuf, String> {
    let tree = process::root().join("target/beside").join(name);
    if !tree.exists() {
        let mut git = Command::new("git");
        git.args(["worktree", "add", "--force", "--detach"]).arg(&tree).arg(commit);
        process::run(git.current_dir(process::root()))?;
    }
    Ok(tree)
}

/// Builds a package in that tree, and returns the path of the program of the same name.
pub(crate) fn build(tree: &Path, package: &str) -> Result<String, String> {
    let built = tree.join("target");
    let mut build = process::cargo(&["build", "--release", "--package", package]);
    process::run(build.current_dir(tree).arg("--target-dir").arg(&built))?;
    let program = built.join("release").join(package).into_os_string();
    program.into_string().map_err(|_| "the path of this folder is no text".to_string())
}
