//! The files that a part depends on, and their hash.
//!
//! A part names its crates, and cargo tells which others those use. A part names all other files
//! itself; the tests of this module look for paths that it has forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::crates::{self, Crate};
use crate::{process, rust};

#[derive(Clone, Copy)]
pub(crate) struct Inputs {
    /// Crates whose libraries or programs it runs.
    pub(crate) built: &'static [&'static str],
    /// Crates whose tests or examples it runs or reads.
    pub(crate) tested: &'static [&'static str],
    /// Other files and folders, without the pages in them.
    pub(crate) files: &'static [&'static str],
    /// Pages, and folders of them.
    pub(crate) pages: &'static [&'static str],
}

/// Every part depends on these, and on all manifests, as the crates share their features.
const COMMON: &[&str] = &[".cargo", ".ci", "Cargo.lock", "tests/xtask"];

/// The folders of a crate that are no part of its library or program.
const NOT_BUILT: &[&str] = &["benches", "examples", "tests"];

impl Inputs {
    pub(crate) const NONE: Inputs = Inputs { built: &[], tested: &[], files: &[], pages: &[] };
    /// Every file of the working tree.
    pub(crate) const ALL: Inputs = Inputs { files: &[""], pages: &[""], ..Inputs::NONE };

    /// Values of `tested` that stand for sets of crates, so that no new crate is forgotten.
    pub(crate) const EVERY_CRATE: &[&str] = &["*"];
    pub(crate) const FAST_CRATES: &[&str] = &["*fast"];
    pub(crate) const SLOW_CRATES: &[&str] = &["*slow"];

    fn is_tested(&self, one: &Crate) -> bool {
        match self.tested {
            Inputs::EVERY_CRATE => true,
            Inputs::FAST_CRATES => rust::has_fast_tests(one),
            Inputs::SLOW_CRATES => rust::has_slow_tests(one),
            names => names.contains(&one.name.as_str()),
        }
    }
}

/// The files of the working tree that git does not ignore, committed or not.
pub(crate) struct Tree {
    /// By their paths from the root.
    files: BTreeMap<String, File>,
    crates: Vec<Crate>,
}

#[derive(Clone, Default)]
struct File {
    hash: u128,
    /// The name of its crate.
    owner: Option<String>,
    /// It is part of that crate's library or program.
    is_built: bool,
}

impl Tree {
    pub(crate) fn read() -> Result<Tree, String> {
        let mut git = Command::new("git");
        git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        let listed = process::output(git.current_dir(process::root()))?;
        let (mut files, crates) = (BTreeMap::new(), crates::all()?);
        for name in listed.split_terminator('\0') {
            let path = process::root().join(name);
            // Git also lists deleted files.
            if path.is_file() {
                let hash = hash_file(&path).map_err(|error| format!("{name}: {error}"))?;
                let owner = crates::owner(&crates, name);
                let inner = owner.and_then(|it| Path::new(name).strip_prefix(&it.folder).ok());
                let is_built =
                    inner.is_some_and(|it| !NOT_BUILT.iter().any(|no| it.starts_with(no)));
                let owner = owner.map(|it| it.name.clone());
                files.insert(name.to_owned(), File { hash, owner, is_built });
            }
        }
        Ok(Tree { files, crates })
    }

    /// The files that a part with these inputs depends on.
    pub(crate) fn files(&self, inputs: &Inputs) -> Result<BTreeSet<&str>, String> {
        let mut files = self.own_files(inputs)?;
        let is_common = |file: &&str| is_in(file, COMMON) || file.ends_with("Cargo.toml");
        files.extend(self.names().filter(is_common));
        Ok(files)
    }

    /// The same without those that all parts depend on.
    pub(crate) fn own_files(&self, inputs: &Inputs) -> Result<BTreeSet<&str>, String> {
        let tested = self.crates.iter().filter(|one| inputs.is_tested(one));
        let tested: Vec<&str> = tested.map(|one| one.name.as_str()).collect();
        let mut built = crates::used_by(inputs.built, "normal,build")?;
        built.extend(crates::used_by(&tested, "normal,build,dev")?);
        let is_of_a_crate = |file: &str| {
            let File { owner, is_built, .. } = &self.files[file];
            owner
                .as_ref()
                .is_some_and(|it| tested.contains(&&**it) || *is_built && built.contains(it))
        };
        let is_input = |file: &&str| match file.ends_with(".md") {
            true => is_in(file, inputs.pages),
            false => is_in(file, inputs.files) || is_of_a_crate(file),
        };
        Ok(self.names().filter(is_input).collect())
    }

    /// It is the same on all machines, and changes with the name or the content of any file.
    pub(crate) fn hash(&self, files: &BTreeSet<&str>) -> u128 {
        let mut hasher = Xxh3::new();
        for file in files {
            hasher.update(file.as_bytes());
            hasher.update(&[0]);
            hasher.update(&self.files[*file].hash.to_le_bytes());
        }
        hasher.digest128()
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }
}

fn is_in(file: &str, paths: &[&str]) -> bool {
    let is_below = |path: &str| path.is_empty() || file[path.len()..].starts_with('/');
    paths.iter().any(|path| file == *path || file.starts_with(path) && is_below(path))
}

/// Of its content, and of the one permission that git keeps.
fn hash_file(path: &Path) -> std::io::Result<u128> {
    use std::os::unix::fs::PermissionsExt as _;
    let is_executable = fs::metadata(path)?.permissions().mode() & 0o100 != 0;
    Ok(xxh3_128(&fs::read(path)?) ^ u128::from(is_executable))
}

#[cfg(test)]
mod tests;
