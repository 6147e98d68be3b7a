//! The house rules that a machine can hold: layering, the files with unsafe code, leftovers, lock
//! files, documented commands, paths and errors, matches on the text of messages, the manual's
//! length, statements that assign several things.
//!
//! These checks read the tree as text and report places. They never compile or run the product, and
//! never repeat a lint of clippy or rustc.
//!
//! Each check is a function from text to [`Finding`]s, so that each is tested on a planted
//! violation, and the whole tree is judged by one test which shows all findings at once. The only
//! hard part is telling code from comments and literals; [`source`] does that once for all checks.
#![allow(missing_docs, reason = "a test crate has no readers of its documentation")]

mod assignments;
mod banned;
mod commands;
mod errors;
mod files;
mod layering;
mod length;
mod locks;
mod manifest;
mod matching;
mod modules;
mod pages;
mod parts;
mod source;
mod style;
mod targets;

use std::fmt;
use std::path::{Path, PathBuf};

use files::{Kind, Tree};
use source::Source;

/// A place that breaks a rule, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    path: String,
    /// From 1; 0 for the file as a whole.
    line: usize,
    message: String,
}

impl Finding {
    fn new(path: &str, line: usize, message: impl Into<String>) -> Finding {
        Finding { path: path.to_string(), line, message: message.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.message)
    }
}

/// Everything that is wrong with the tree.
fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = files::check(tree);
    findings.extend(locks::check(tree));
    findings.extend(commands::check(tree));
    findings.extend(pages::check(tree));
    findings.extend(length::check(tree));
    findings.extend(targets::check(tree));
    let mut sources = Vec::new();
    let test_files = files::declared_as_tests(tree);
    for file in &tree.files {
        let Some(text) = &file.text else { continue };
        banned::check_leftovers(&file.path, text, &mut findings);
        findings.extend(matching::check_python(&file.path, text));
        if file.kind == Kind::Rust {
            let source = Source::new(&file.path, text, test_files.contains(&file.path));
            style::check(&source, &mut findings);
            banned::check_calls(&source, &mut findings);
            banned::check_unsafe(&source, &mut findings);
            layering::check_words(&source, &mut findings);
            parts::check(&source, &mut findings);
            sources.push(source);
        }
        if file.kind == Kind::Manifest {
            layering::check_manifest(&file.path, text, &mut findings);
        }
    }
    findings.extend(errors::check(tree, &sources));
    findings.extend(assignments::check(tree, &sources));
    findings.extend(modules::check(&sources));
    findings.extend(matching::check(&sources));
    findings.sort();
    findings
}

/// The tree's own folder.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[test]
fn the_tree_keeps_the_house_rules() {
    let tree = Tree::read(&root()).expect("the tree can be read");
    assert!(tree.files.len() > 30, "only {} files: is this the tree?", tree.files.len());
    let findings = check(&tree);
    let report: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(findings.is_empty(), "{} findings:\n{}\n", findings.len(), report.join("\n"));
}

#[test]
fn a_planted_violation_in_a_tree_is_reported_with_its_place() {
    let planted = [
        ("engine/src/lib.rs", "//! One node.\n\nfn f() {\n    std::thread::sleep(SECOND);\n}\n"),
        ("engine/Cargo.toml", "[dependencies]\nmio = \"1\"\n\n[lints]\nworkspace = true\n"),
        ("notes.docx", "text"),
    ];
    let found: Vec<(String, usize)> =
        check(&Tree::of(&planted)).into_iter().map(|f| (f.path, f.line)).collect();
    assert!(found.contains(&("engine/src/lib.rs".to_string(), 4)), "{found:?}");
    assert!(found.contains(&("engine/Cargo.toml".to_string(), 0)), "{found:?}");
    assert!(found.contains(&("notes.docx".to_string(), 0)), "{found:?}");
}
