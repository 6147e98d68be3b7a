//! No test stands in a target with `test = false`, where it would never run.
//!
//! Targets without tests say that, so that cargo links no empty test program for them.

use toml::{Table, Value};

use crate::Finding;
use crate::files::{Kind, Tree};

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for manifest in tree.files.iter().filter(|file| file.kind == Kind::Manifest) {
        let Some(text) = &manifest.text else { continue };
        let folder = manifest.path.trim_end_matches("Cargo.toml");
        for untested in untested(&text.parse().expect("a manifest is TOML")) {
            let start = format!("{folder}{untested}");
            for file in tree.files.iter().filter(|file| file.path.starts_with(&start)) {
                let mut lines = file.text.as_deref().unwrap_or_default().lines();
                if let Some(at) = lines.position(|line| line.trim() == "#[test]") {
                    let message =
                        format!("this test never runs: remove `test = false` in {}", manifest.path);
                    findings.push(Finding::new(&file.path, at + 1, message));
                }
            }
        }
    }
    findings
}

/// The beginnings of the paths whose tests cargo leaves out.
fn untested(manifest: &Table) -> Vec<String> {
    let is_untested = |target: &&Value| target.get("test").and_then(Value::as_bool) == Some(false);
    let library = manifest.get("lib").filter(is_untested).map(|_| "src/".to_owned());
    let programs = manifest.get("bin").and_then(Value::as_array).into_iter().flatten();
    let programs = programs.filter(is_untested).filter_map(|program| match program.get("path") {
        Some(path) => path.as_str().map(str::to_owned),
        None => Some(format!("src/bin/{}", program.get("name")?.as_str()?)),
    });
    library.into_iter().chain(programs).collect()
}

#[test]
fn a_test_in_a_library_or_program_without_tests_is_found() {
    let test = "//! A module.\n#[test]\nfn t() {}\n";
    let tree = Tree::of(&[
        ("a/Cargo.toml", "[lib]\ntest = false\n"),
        ("a/src/inner/mod.rs", test),
        ("a/tests/it.rs", test),
        ("b/Cargo.toml", "[[bin]]\nname = \"one\"\ntest = false\n"),
        ("b/src/bin/one.rs", test),
        ("b/src/lib.rs", test),
    ]);
    let found: Vec<_> = check(&tree).into_iter().map(|one| (one.path, one.line)).collect();
    assert_eq!(found, [("a/src/inner/mod.rs".to_owned(), 2), ("b/src/bin/one.rs".to_owned(), 2)]);
}
