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
            let starts = [modules_of(tree, &start), vec![start]].concat();
            let belongs = |path: &str| starts.iter().any(|start| path.starts_with(start));
            for file in tree.files.iter().filter(|file| belongs(&file.path)) {
                let mut lines = file.text.as_deref().unwrap_or_default().lines();
                if let Some(at) = lines.position(marks_a_test) {
                    let message =
                        format!("this test never runs: remove `test = false` in {}", manifest.path);
                    findings.push(Finding::new(&file.path, at + 1, message));
                }
            }
        }
    }
    findings
}

fn marks_a_test(line: &str) -> bool {
    let attribute = line.trim().strip_prefix("#[").and_then(|rest| rest.split(['(', ']']).next());
    attribute.is_some_and(|name| name == "test" || name.ends_with("::test"))
}

/// The beginnings of the paths of the modules that the file `program` declares.
fn modules_of(tree: &Tree, program: &str) -> Vec<String> {
    let folder = program.trim_end_matches(|letter| letter != '/');
    let file = tree.files.iter().find(|file| file.path == program);
    let lines = file.and_then(|file| file.text.as_deref()).unwrap_or_default().lines();
    let names = lines.filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
    names.flat_map(|name| [format!("{folder}{name}.rs"), format!("{folder}{name}/")]).collect()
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

#[test]
fn an_async_test_in_a_module_of_such_a_program_is_found() {
    let test = "#[tokio::test(start_paused = true)]\nasync fn t() {}\n";
    let tree = Tree::of(&[
        ("a/Cargo.toml", "[[bin]]\npath = \"src/main.rs\"\ntest = false\n"),
        ("a/src/main.rs", "#[cfg(test)]\nmod own;\n"),
        ("a/src/own.rs", test),
        ("a/src/owner.rs", test),
    ]);
    let found: Vec<_> = check(&tree).into_iter().map(|one| one.path).collect();
    assert_eq!(found, ["a/src/own.rs"]);
}
