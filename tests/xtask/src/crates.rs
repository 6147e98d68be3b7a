//! The crates of the workspace, and those that a change touches: the crates with changed files,
//! and their dependants.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::process;

/// A crate of the workspace.
pub(crate) struct Crate {
    pub(crate) name: String,
    /// From the root of the workspace; empty for the crate `quorate`.
    pub(crate) folder: PathBuf,
    /// Whether it is among the workspace's `default-members`.
    pub(crate) is_product: bool,
    /// Whether it has any target with tests.
    pub(crate) has_tests: bool,
    has_planted_bugs: bool,
    pub(crate) uses: Vec<String>,
    uses_in_tests: Vec<String>,
}

impl Crate {
    /// The feature that compiles in its planted bugs, for its tests.
    pub(crate) fn planted_bugs(&self) -> Option<String> {
        // The model's take minutes to find unless it is optimised, so its own part runs them.
        let is_tested = self.has_planted_bugs && self.name != "quorate-model";
        is_tested.then(|| format!("{}/planted-bugs", self.name))
    }
}

/// Cargo's arguments for the whole workspace with the features of its tests. With any others, the
/// libraries would be compiled again.
pub(crate) fn as_tested() -> Result<[String; 3], String> {
    let features: Vec<String> = all()?.iter().filter_map(Crate::planted_bugs).collect();
    let features = format!("--features={}", features.join(","));
    Ok(["--workspace".to_owned(), "--locked".to_owned(), features])
}

pub(crate) fn all() -> Result<Vec<Crate>, String> {
    let listed = process::output(&mut process::cargo(&["metadata", "--no-deps", FORMAT]))?;
    let listed: Value = serde_json::from_str(&listed).map_err(|e| format!("cargo's list: {e}"))?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let root = text(&listed["workspace_root"]);
    let read = |package: &Value| {
        let uses = |in_tests: bool| {
            let all = package["dependencies"].as_array().into_iter().flatten();
            let of_kind = all.filter(|one| (one["kind"] == "dev") == in_tests);
            of_kind.map(|one| text(&one["name"])).collect()
        };
        let manifest = PathBuf::from(text(&package["manifest_path"]));
        let folder = manifest.parent()?.strip_prefix(&root).ok()?.to_owned();
        let name = text(&package["name"]);
        Some(Crate {
            name,
            folder,
            is_product: listed["workspace_default_members"].as_array()?.contains(&package["id"]),
            has_tests: package["targets"].as_array()?.iter().any(|it| it["test"] == true),
            has_planted_bugs: package["features"].get("planted-bugs").is_some(),
            uses: uses(false),
            uses_in_tests: uses(true),
        })
    };
    Ok(listed["packages"].as_array().into_iter().flatten().filter_map(read).collect())
}

const FORMAT: &str = "--format-version=1";

/// The files that differ from `since`. Without it: those that are not committed, or if there are
/// none those of the last commit.
pub(crate) fn changed_files(since: Option<&str>) -> Result<Vec<String>, String> {
    let git = |args: &[&str]| {
        let listed = process::output(Command::new("git").args(args).current_dir(process::root()))?;
        Ok::<Vec<_>, String>(listed.split_terminator('\0').map(str::to_owned).collect())
    };
    let differ = |commit| git(&["diff", "-z", "--name-only", "--no-renames", commit, "--"]);
    let mut files = differ(since.unwrap_or("HEAD"))?;
    files.extend(git(&["ls-files", "-z", "--others", "--exclude-standard"])?);
    if files.is_empty() && since.is_none() { differ("HEAD~") } else { Ok(files) }
}

/// The crates that these files belong to. The workspace's own manifest belongs to all.
pub(crate) fn owners<'c>(crates: &'c [Crate], files: &[String]) -> BTreeSet<&'c str> {
    let mut owners = BTreeSet::new();
    for file in files {
        if ["Cargo.toml", "Cargo.lock"].contains(&file.as_str()) {
            owners.extend(crates.iter().map(|one| one.name.as_str()));
        }
        owners.extend(owner(crates, file).map(|one| one.name.as_str()));
    }
    owners
}

/// The innermost crate around a file.
pub(crate) fn owner<'c>(crates: &'c [Crate], file: &str) -> Option<&'c Crate> {
    let is_around = |one: &&Crate| {
        // The root's crate would own every page otherwise.
        let is_root = one.folder.as_os_str().is_empty();
        Path::new(file).starts_with(if is_root { Path::new("src") } else { &one.folder })
    };
    crates.iter().filter(is_around).max_by_key(|one| &one.folder)
}

/// These crates, and all that they use through these kinds of dependencies with any features.
pub(crate) fn used_by(names: &[&str], kinds: &str) -> Result<BTreeSet<String>, String> {
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let mut tree = process::cargo(&["tree", "--locked", "--quiet", "--all-features"]);
    tree.args(["--prefix=none", "--color=never", "--edges", kinds]);
    let listed = process::output(tree.args(names.iter().map(|it| format!("--package={it}"))))?;
    Ok(listed.lines().filter_map(|line| Some(line.split_once(' ')?.0.to_owned())).collect())
}

/// The other crates that contain the code of `changed`, or whose tests call it directly.
pub(crate) fn dependants<'c>(
    crates: &'c [Crate],
    changed: &BTreeSet<&'c str>,
) -> BTreeSet<&'c str> {
    let is_in = |names: &[String], set: &BTreeSet<&str>| names.iter().any(|n| set.contains(&**n));
    let mut found = changed.clone();
    while let Some(next) =
        crates.iter().find(|one| !found.contains(&*one.name) && is_in(&one.uses, &found))
    {
        found.insert(&next.name);
    }
    let testers = crates.iter().filter(|one| is_in(&one.uses_in_tests, changed));
    found.extend(testers.map(|one| one.name.as_str()));
    &found - changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_product_is_the_command_and_all_that_it_uses() {
        let crates = all().unwrap();
        // Nothing uses the command, and the derive macros have their tests in `schema`.
        let exceptions = ["quorate-cli", "quorate-schema-derive"];
        for one in crates.iter().filter(|one| !exceptions.contains(&one.name.as_str())) {
            let is_used = |user: &Crate| user.is_product && user.uses.contains(&one.name);
            assert_eq!(one.is_product, crates.iter().any(is_used), "{}", one.name);
        }
        assert!(crates.iter().any(|one| one.is_product));
    }

    #[test]
    fn the_tests_are_built_with_planted_bugs() {
        let [.., features] = as_tested().unwrap();
        assert!(features.contains("quorate-store/planted-bugs"), "{features}");
        assert!(!features.contains("quorate-sql/"), "{features}");
    }

    #[test]
    fn a_file_belongs_to_the_innermost_crate_around_it() {
        let crates = all().unwrap();
        let of = |file: &str| Vec::from_iter(owners(&crates, &[file.to_owned()]));
        assert_eq!(of("engine/store/src/pins.rs"), ["quorate-store"]);
        assert_eq!(of("engine/src/store/mod.rs"), ["quorate-engine"]);
        assert_eq!(of("src/lib.rs"), ["quorate"]);
        assert_eq!(of("docs/guides/sql.md"), [""; 0]);
        assert_eq!(of("Cargo.lock").len(), crates.len());
    }

    #[test]
    fn dependants_are_found_through_other_crates_and_never_below() {
        let crates = all().unwrap();
        let found = dependants(&crates, &BTreeSet::from(["quorate-consensus"]));
        assert!(found.contains("quorate-cluster") && found.contains("quorate-cli"), "{found:?}");
        assert!(!found.contains("quorate-store") && !found.contains("quorate-consensus"));
    }
}
