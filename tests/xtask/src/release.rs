//! An older commit under `target/beside`: its work tree, its programs, and today's programs with
//! its library.
//!
//! For the last, [`workspace`] writes manifests of its own. They name today's sources of the test
//! crates, today's versions of foreign crates, and the release's folders of the product. So neither
//! tree's manifests are edited, and the release's members and table of versions do not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::process;

/// The members of a workspace by their names, as `cargo metadata` describes them.
pub(crate) type Packages = BTreeMap<String, Value>;

/// The releases that the long tests can build, oldest first: on each line a commit, and the public
/// crates that it added. `cargo xtask release` appends to it.
pub(crate) const RELEASES: &str = include_str!("../releases.txt");

/// The commit of the newest release.
pub(crate) fn last() -> &'static str {
    RELEASES.lines().last().and_then(|line| line.split(' ').next()).expect("the file has lines")
}

/// The short hash of a commit. Folders are named by it, because a branch or `HEAD` can move.
pub(crate) fn hash(commit: &str) -> Result<String, String> {
    let mut git = Command::new("git");
    git.args(["rev-parse", "--verify", "--short=8", &format!("{commit}^{{commit}}")]);
    let found = process::output(git.current_dir(process::root())).map_err(|error| {
        format!(
            "commit `{commit}` was not found: {error}. Check the name, and use a clone with the \
             whole history (git fetch --unshallow)"
        )
    })?;
    Ok(found.trim().to_owned())
}

/// The work tree of `commit`, which is checked out on first use.
pub(crate) fn tree(commit: &str) -> Result<PathBuf, String> {
    let tree = process::root().join("target/beside").join(hash(commit)?);
    if !tree.exists() {
        let mut git = Command::new("git");
        git.args(["worktree", "add", "--force", "--detach"]).arg(&tree).arg(commit);
        process::run(git.current_dir(process::root()))?;
    }
    Ok(tree)
}

/// Builds today's `package` with `features` and the library of `commit`, and returns its path.
pub(crate) fn build_with(commit: &str, package: &str, features: &[&str]) -> Result<String, String> {
    let (tree, name) = (tree(commit)?, format!("{package}-{}", hash(commit)?));
    let (today, released) = (packages(&process::root())?, packages(&tree)?);
    let manifests = manifests(&today, &released, (package, features), &name)?;
    let folder = tree.with_file_name(&name);
    process::run(
        workspace(&folder, &manifests, &["build", "--release", "--bin", &name])?.arg("--workspace"),
    )?;
    text_of(process::target().join("release").join(name))
}

pub(crate) fn packages(tree: &Path) -> Result<Packages, String> {
    let mut metadata = process::cargo(&["metadata", "--no-deps", "--format-version=1"]);
    let text = process::output(metadata.current_dir(tree))?;
    let all: Value = serde_json::from_str(&text).map_err(|e| format!("cargo metadata: {e}"))?;
    Ok(list(&all["packages"])
        .map(|package| (word(&package["name"]).into(), package.clone()))
        .collect())
}

/// Writes a workspace of packages with these names and manifests, and returns `cargo ARGS` for it.
///
/// It has today's lock file, release profile and target folder, so foreign crates are built once.
/// Cargo tells the release's crates from today's, because their paths are outside of `folder`.
pub(crate) fn workspace(
    folder: &Path,
    manifests: &BTreeMap<String, String>,
    args: &[&str],
) -> Result<Command, String> {
    let members = json!(manifests.keys().collect::<Vec<_>>());
    let root = format!("[workspace]\nresolver = \"3\"\nmembers = {members}\n");
    write(&folder.join("Cargo.toml"), &root)?;
    write(&folder.join("Cargo.lock"), &read(&process::root().join("Cargo.lock"))?)?;
    for (name, manifest) in manifests {
        write(&folder.join(name).join("Cargo.toml"), manifest)?;
    }
    // Fits the lock file to these packages, and keeps the versions that it has.
    process::run(process::cargo(&["update", "--workspace", "--quiet"]).current_dir(folder))?;
    let (today, lock) = (process::root().join("Cargo.toml"), folder.join("Cargo.lock"));
    write(&folder.join("Cargo.toml"), &(root + &release_profile(&read(&today)?, &read(&lock)?)))?;
    let mut cargo = process::cargo(args);
    cargo.current_dir(folder).env("CARGO_TARGET_DIR", process::target());
    Ok(cargo)
}

/// The manifests of `top` and of the unpublished crates below it. Its program is called `program`.
pub(crate) fn manifests(
    today: &Packages,
    released: &Packages,
    top: (&str, &[&str]),
    program: &str,
) -> Result<BTreeMap<String, String>, String> {
    let needed = needed(today, top);
    let mut manifests = BTreeMap::new();
    for (name, on) in &needed {
        let package = &today[name];
        let (version, edition) = (&package["version"], &package["edition"]);
        let mut text =
            format!("[package]\nname = {name:?}\nversion = {version}\nedition = {edition}\n");
        for target in list(&package["targets"]) {
            let path = &target["src_path"];
            text += &match word(&target["kind"][0]) {
                "lib" => format!("[lib]\npath = {path}\n"),
                "bin" if name == top.0 => format!("[[bin]]\nname = {program:?}\npath = {path}\n"),
                _ => continue,
            };
        }
        // The features are resolved already, so that an unused one may name crates that are absent.
        let own = package["features"].as_object().into_iter().flat_map(|all| all.keys());
        let own: Vec<_> = own.filter(|feature| *feature != "default").collect();
        let chosen: Vec<_> = own.iter().filter(|feature| on.contains(**feature)).collect();
        let _ = writeln!(text, "[features]\ndefault = {}", json!(chosen));
        text.extend(own.iter().map(|feature| format!("{feature} = []\n")));
        text += "[dependencies]\n";
        for dependency in dependencies(package, on) {
            let other = word(&dependency["name"]);
            let line = if needed.contains_key(other) {
                format!("path = \"../{other}\"")
            } else if !today.contains_key(other) {
                format!("version = {}, {}", dependency["req"], choices(dependency, on))
            } else if let Some(old) = released.get(other) {
                format!("path = {}, {}", folder_of(old), choices(dependency, on))
            } else {
                return Err(format!(
                    "{name} needs {other}, which the release lacks; put it behind a feature \
                     `since-COMMIT` of {}",
                    top.0
                ));
            };
            let _ = writeln!(text, "{other} = {{ {line} }}");
        }
        manifests.insert(name.clone(), text);
    }
    Ok(manifests)
}

/// The folder of a package, as a string of TOML.
pub(crate) fn folder_of(package: &Value) -> Value {
    json!(word(&package["manifest_path"]).trim_end_matches("/Cargo.toml"))
}

/// False for the crates of tests and benchmarks.
pub(crate) fn is_published(package: &Value) -> bool {
    package["publish"] != json!([])
}

/// The elements of an array; none of anything else.
pub(crate) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The text of a string; an empty one of anything else.
pub(crate) fn word(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The unpublished crates that `top` needs, each with all that its features turn on: features,
/// `dep:NAME` and `NAME/FEATURE`.
fn needed(
    today: &Packages,
    (top, features): (&str, &[&str]),
) -> BTreeMap<String, BTreeSet<String>> {
    let mut needed = BTreeMap::<String, BTreeSet<String>>::new();
    // The empty feature stands for the crate itself.
    let mut open: Vec<_> =
        [&[""], features].concat().iter().map(|on| (top, (*on).to_owned())).collect();
    while let Some((name, feature)) = open.pop() {
        let Some(package) = today.get(name).filter(|package| !is_published(package)) else {
            continue;
        };
        let on = needed.entry(name.to_owned()).or_default();
        if !on.insert(feature.clone()) {
            continue;
        }
        open.extend(list(&package["features"][&feature]).map(|more| (name, word(more).to_owned())));
        for dependency in dependencies(package, on) {
            let default = (dependency["uses_default_features"] == true).then_some("default");
            let wanted = features_of(dependency, on).into_iter().chain(default).chain([""]);
            open.extend(wanted.map(|more| (word(&dependency["name"]), more.to_owned())));
        }
    }
    needed
}

/// The dependencies of a package's library and programs, with the features `on`.
fn dependencies<'p>(package: &'p Value, on: &BTreeSet<String>) -> Vec<&'p Value> {
    let is_used = |dependency: &&Value| {
        let name = word(&dependency["name"]);
        let names_it =
            |on: &String| *on == format!("dep:{name}") || on.starts_with(&format!("{name}/"));
        dependency["kind"].is_null() && (dependency["optional"] == false || on.iter().any(names_it))
    };
    list(&package["dependencies"]).filter(is_used).collect()
}

fn features_of<'a>(dependency: &'a Value, on: &'a BTreeSet<String>) -> Vec<&'a str> {
    let passed = on.iter().filter_map(|on| on.split_once('/'));
    let passed = passed.filter(|(name, _)| dependency["name"] == name.trim_end_matches('?'));
    list(&dependency["features"]).map(word).chain(passed.map(|(_, feature)| feature)).collect()
}

fn choices(dependency: &Value, on: &BTreeSet<String>) -> String {
    let (default, features) = (&dependency["uses_default_features"], features_of(dependency, on));
    format!("default-features = {default}, features = {}", json!(features))
}

/// The release profile of a manifest, without the packages that `lock` lacks: cargo warns of those.
fn release_profile(manifest: &str, lock: &str) -> String {
    let tables = manifest.split("\n[").filter(|table| table.starts_with("profile.release"));
    let profile: String = tables.flat_map(|table| ["\n[", table]).collect();
    let is_used = |line: &&str| {
        let package = line.split_once(".opt-level").map(|(name, _)| format!("name = {name:?}"));
        package.is_none_or(|package| lock.contains(&package))
    };
    profile.lines().filter(is_used).flat_map(|line| [line, "\n"]).collect()
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
    folder.and_then(|()| fs::write(path, text)).map_err(|e| format!("{}: {e}", path.display()))
}

fn text_of(path: PathBuf) -> Result<String, String> {
    path.into_os_string().into_string().map_err(|_| "the path of this folder is no text".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_crate_comes_with_its_features_and_their_dependencies() {
        let today = packages(&process::root()).unwrap();
        let all = manifests(&today, &today, ("quorate-kills", &["planted-bugs"]), "old").unwrap();
        let kills = &all["quorate-kills"];
        assert!(kills.contains("default = [\"planted-bugs\"]"), "{kills}");
        let durable = kills.lines().find(|line| line.starts_with("quorate-durable =")).unwrap();
        assert!(durable.contains("engine/durable") && durable.contains("planted-bugs"), "{kills}");
        assert!(kills.contains("quorate-kit = { path = \"../quorate-kit\" }"), "{kills}");
        assert!(!all["quorate-kit"].contains("\nrustls ="));
    }

    #[test]
    fn a_crate_that_the_release_lacks_is_named() {
        let today = packages(&process::root()).unwrap();
        let error = manifests(&today, &Packages::new(), ("quorate-kills", &[]), "old").unwrap_err();
        assert!(error.starts_with("quorate-harness needs quorate,"), "{error}");
    }
}
