//! Lock files agree with the manifests, so that commands with `--locked` run from a fresh clone.
//!
//! The main workspace's lock file is mended by every build, but that of `benches/engine` goes stale
//! unseen. The check compares texts, because cargo cannot resolve a workspace offline unless its
//! dependencies were once downloaded.

use std::collections::BTreeSet;

use toml::{Table, Value};

use crate::Finding;
use crate::files::{Kind, Tree};
use crate::manifest::Manifest;

/// One `[[package]]` of a lock file.
struct Locked<'t> {
    name: &'t str,
    version: &'t str,
    is_from_registry: bool,
    dependencies: BTreeSet<&'t str>,
}

/// One package of the tree.
struct Package<'t> {
    name: String,
    manifest: Manifest,
    /// The folder of its workspace, empty or with `/` at the end.
    workspace: &'t str,
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let manifests: Vec<(&str, &str)> = (tree.files.iter())
        .filter(|file| file.kind == Kind::Manifest)
        .filter_map(|file| Some((file.path.strip_suffix("Cargo.toml")?, file.text.as_deref()?)))
        .collect();
    let is_workspace = |(_, text): &(&str, &str)| Manifest::parse(text).is_workspace();
    let workspaces: Vec<(&str, &str)> = manifests.iter().copied().filter(is_workspace).collect();
    let package = |(folder, text): &(&str, &str)| {
        let around = workspaces.iter().map(|one| one.0).filter(|root| folder.starts_with(root));
        let workspace = around.max_by_key(|root| root.len())?;
        let manifest = Manifest::parse(text);
        Some(Package { name: manifest.package.clone()?, manifest, workspace })
    };
    let packages: Vec<Package<'_>> = manifests.iter().filter_map(package).collect();
    let mut findings = Vec::new();
    for (folder, _) in &workspaces {
        let path = format!("{folder}Cargo.lock");
        let lock = tree.text(&path).unwrap_or_default().parse().expect("a lock file is TOML");
        for problem in problems(folder, &parse(&lock), &packages, &workspaces) {
            let message = format!("{problem}: run `cargo update --workspace` in this folder");
            findings.push(Finding::new(&path, 0, message));
        }
    }
    findings
}

fn problems(
    folder: &str,
    locked: &[Locked<'_>],
    packages: &[Package<'_>],
    workspaces: &[(&str, &str)],
) -> Vec<String> {
    let mut problems = Vec::new();
    for Package { name, .. } in packages.iter().filter(|package| package.workspace == folder) {
        if locked.iter().all(|entry| entry.name != name) {
            problems.push(format!("package {name} is missing"));
        }
    }
    for entry in locked.iter().filter(|entry| !entry.is_from_registry) {
        let Some(package) = packages.iter().find(|package| package.name == entry.name) else {
            problems.push(format!("package {} does not exist any more", entry.name));
            continue;
        };
        // A package of another workspace is locked without its tests and its unused features.
        let is_member = package.workspace == folder;
        let declared = package.manifest.dependencies.iter();
        let declared: Vec<_> = declared.filter(|one| is_member || !one.for_tests).collect();
        let table = workspaces.iter().find(|one| one.0 == package.workspace).map_or("", |w| w.1);
        let table = Manifest::parse(table);
        for dependency in &declared {
            let name = table.package_of(&dependency.name);
            let has_version = |wanted| {
                locked.iter().any(|other| other.name == name && satisfies(other.version, wanted))
            };
            if !entry.dependencies.contains(name) {
                if is_member || !dependency.optional {
                    problems.push(format!("{} lacks its dependency {name}", entry.name));
                }
            } else if let Some(wanted) =
                table.version_of(&dependency.name).filter(|v| !has_version(v))
            {
                problems.push(format!("{} needs {name} {wanted}", entry.name));
            }
        }
        for name in &entry.dependencies {
            if declared.iter().all(|dependency| table.package_of(&dependency.name) != *name) {
                problems.push(format!("{} does not depend on {name} any more", entry.name));
            }
        }
    }
    problems
}

fn parse(lock: &Table) -> Vec<Locked<'_>> {
    let packages = lock.get("package").and_then(Value::as_array).into_iter().flatten();
    let all = packages.map(|package| {
        let text = |key| package.get(key).and_then(Value::as_str).unwrap_or_default();
        let listed = package.get("dependencies").and_then(Value::as_array).into_iter().flatten();
        Locked {
            name: text("name"),
            version: text("version"),
            is_from_registry: package.get("source").is_some(),
            dependencies: listed.filter_map(|one| one.as_str()?.split(' ').next()).collect(),
        }
    });
    all.collect()
}

/// Cargo's default rule: not older, and equal up to the first number that is not zero.
fn satisfies(version: &str, wanted: &str) -> bool {
    let numbers = |text: &str| -> Vec<u64> {
        let parts = text.trim_start_matches(['=', '^', '~']).split(['.', '+', '-']);
        parts.take(3).map_while(|part| part.parse().ok()).collect()
    };
    let (version, wanted) = (numbers(version), numbers(wanted));
    let fixed = wanted.iter().position(|number| *number != 0).map_or(wanted.len(), |at| at + 1);
    version.starts_with(&wanted[..fixed]) && version >= wanted
}

#[test]
fn each_way_in_which_a_lock_file_goes_stale_is_found() {
    let root = "[workspace]\n[workspace.dependencies]\nold = \"0.3\"\n\
                good = { version = \"1.2\", features = [\"f\"] }\n";
    let library = "[package]\nname = \"lib\"\n[dependencies]\nold.workspace = true\n\
                   good.workspace = true\nnew.workspace = true\n\
                   extra = { workspace = true, optional = true }\n\
                   [dev-dependencies]\ntests.workspace = true\n";
    let lock = "[[package]]\nname = \"lib\"\ndependencies = [\n \"good 1.10.0\",\n \"old\",\n \
                \"unused\",\n]\n[[package]]\nname = \"gone\"\n\
                [[package]]\nname = \"old\"\nversion = \"0.4.0\"\nsource = \"registry\"\n\
                [[package]]\nname = \"good\"\nversion = \"1.10.0\"\nsource = \"registry\"\n";
    let tree = Tree::of(&[
        ("Cargo.toml", root),
        ("lib/Cargo.toml", library),
        ("bench/Cargo.toml", "[workspace]\n[package]\nname = \"bench\"\n"),
        ("bench/Cargo.lock", lock),
    ]);
    let found = check(&tree);
    let found = found.iter().map(|one| (&*one.path, one.message.split(':').next().unwrap()));
    let expected = [
        ("Cargo.lock", "package lib is missing"),
        ("bench/Cargo.lock", "package bench is missing"),
        ("bench/Cargo.lock", "lib lacks its dependency new"),
        ("bench/Cargo.lock", "lib needs old 0.3"),
        ("bench/Cargo.lock", "lib does not depend on unused any more"),
        ("bench/Cargo.lock", "package gone does not exist any more"),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}
