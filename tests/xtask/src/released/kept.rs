//! A build of a release that is kept, so that one program can be tried on it and on today's build.
//!
//! It is one folder: a virtual environment with the release's package and command, and a prefix
//! with its library for C. It is not optimised, so it shows behaviour and not speed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{process, programs, python};

/// Lets an environment import the packages of another. That one has Quorate only as a link to the
/// checkout, which Python does not follow from here.
const BORROW_PACKAGES: &str = "import pathlib, sys, sysconfig
[packages] = pathlib.Path(sys.argv[1]).glob('lib/*/site-packages')
pathlib.Path(sysconfig.get_path('purelib'), 'borrowed.pth').write_text(f'{packages}\\n')";

/// Builds the release in its work tree unless that was done before, and returns the folder.
/// `tools` is the environment of today's tests.
pub(super) fn build(commit: &str, tree: &Path, tools: &Path) -> Result<PathBuf, String> {
    let folder = process::target().join("released").join(commit);
    let stamp = folder.join("is-whole");
    if stamp.exists() {
        return Ok(folder);
    }
    println!("building {commit}, once");
    let _ = fs::remove_dir_all(&folder); // an interrupted build may have left one
    python::make_environment(&tools.join("bin/python").to_string_lossy(), &folder, &[])?;
    let built = tree.join("target");
    let wheels = folder.join("wheel");
    let mut maturin = python::tool(tools, "maturin");
    maturin.args(["build", "--profile=dev", "--locked", "--quiet", "--out"]).arg(&wheels);
    maturin.current_dir(tree.join("bindings/python"));
    process::run(as_own_build(&mut maturin, &built))?;
    let wheels =
        fs::read_dir(&wheels).map_err(|error| format!("maturin left no wheel: {error}"))?;
    let mut pip = python::tool(&folder, "pip");
    process::run(pip.args(python::PIP_INSTALL).args(wheels.flatten().map(|file| file.path())))?;
    process::run(python::tool(&folder, "python").args(["-c", BORROW_PACKAGES]).arg(tools))?;
    let mut c = process::cargo(&["xtask", "c", "install", "--profile=dev", "--no-command"]);
    c.arg("--prefix").arg(&folder).current_dir(tree);
    process::run(as_own_build(&mut c, &built))?;
    let _ = fs::remove_dir_all(built.join("debug")); // it takes gigabytes, and is not used again
    fs::write(&stamp, "").map_err(|error| format!("{}: {error}", stamp.display()))?;
    Ok(folder)
}

pub(super) fn announce(commit: &str, folder: &Path, tools: &Path) {
    let folder = folder.display();
    println!("To try one program on {commit} and on this checkout:");
    println!("    {folder}/bin/python program.py");
    println!("    {}/bin/python program.py", tools.display());
    println!("Each has its command `quorate` beside it. For C, see {folder}/lib/pkgconfig");
}

/// Cargo would take two releases of one version for the same crates if they shared a folder.
fn as_own_build<'c>(command: &'c mut Command, folder: &Path) -> &'c mut Command {
    command.env_remove(programs::ARE_BUILT);
    command.env("CARGO_TARGET_DIR", folder).env("CARGO_INCREMENTAL", "0")
}
