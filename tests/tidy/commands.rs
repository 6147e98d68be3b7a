//! Documented commands exist: the subcommands of `cargo xtask`, packages, binaries and examples
//! that Markdown files and the calls of cargo in `xtask` name.
//!
//! No command is run. A subcommand exists if the file that dispatches it has it as a literal, or
//! as a variant for clap.

use crate::Finding;
use crate::files::{Kind, Tree};
use crate::manifest::Manifest;

const XTASK: &str = "tests/xtask/src/main.rs";

/// Commands whose next word is a subcommand too, and the file that dispatches that word.
const DISPATCHED: &[(&[&str], &str)] = &[
    (&[], XTASK),
    (&["bench"], "tests/xtask/src/bench.rs"),
    (&["bench", "engine"], "benches/engine/src/arguments.rs"),
    (&["bench", "disk"], "benches/src/disk/mod.rs"),
    (&["faults"], XTASK),
    (&["kills"], XTASK),
    (&["python", "bench"], "tests/xtask/src/python.rs"),
    (&["soak"], "tests/xtask/src/soak.rs"),
    (&["store"], "tests/xtask/src/store.rs"),
    (&["test"], "tests/xtask/src/parts.rs"),
];

/// Commands that take any number of subcommands.
const WITH_LISTS: &[&str] = &["store", "test"];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in &tree.files {
        let is_xtask = file.path.starts_with("tests/xtask/src/");
        let Some(text) = file.text.as_deref() else { continue };
        if !is_xtask && !file.path.ends_with(".md") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            let mut commands: Vec<String> = line.split("cargo ").skip(1).map(cut).collect();
            if is_xtask {
                commands.push(line.split('"').skip(1).step_by(2).collect::<Vec<_>>().join(" "));
            }
            for command in &commands {
                let missing = match command.split(' ').collect::<Vec<_>>().as_slice() {
                    ["xtask", words @ ..] if line.contains("cargo xtask") => {
                        missing_subcommand(tree, words)
                    }
                    words => missing_target(tree, words),
                };
                let message = missing.map(|what| format!("there is no {what}"));
                findings.extend(message.map(|text| Finding::new(&file.path, number + 1, text)));
            }
        }
    }
    findings
}

/// A command without the comment or the prose behind it.
fn cut(text: &str) -> String {
    let code = text.split(['`', '#', '"']).next().unwrap_or_default();
    code.split("  ").next().unwrap_or_default().to_owned()
}

fn missing_subcommand(tree: &Tree, words: &[&str]) -> Option<String> {
    let is_name = |word: &&str| {
        word.starts_with(|c: char| c.is_ascii_lowercase())
            && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
    };
    let names: Vec<&str> = words.iter().copied().take_while(is_name).collect();
    let exists = |at: &usize| {
        let before = &names[..if WITH_LISTS.contains(&names[0]) { 1.min(*at) } else { *at }];
        let dispatcher = DISPATCHED.iter().find(|(command, _)| *command == before);
        dispatcher.is_none_or(|(_, path)| tree.text(path).is_some_and(|it| has(it, names[*at])))
    };
    let at = (0..names.len()).find(|at| !exists(at))?;
    Some(format!("command `cargo xtask {}`", names[..=at].join(" ")))
}

fn has(dispatcher: &str, subcommand: &str) -> bool {
    let is_variant = |line: &str| {
        let name = line.trim().split(['(', ',', ' ']).next().unwrap_or_default();
        name.starts_with(char::is_uppercase) && name.to_lowercase() == subcommand.replace('-', "")
    };
    dispatcher.contains(&format!("\"{subcommand}\"")) || dispatcher.lines().any(is_variant)
}

/// A package, binary or example that the arguments of cargo name and the tree lacks.
fn missing_target(tree: &Tree, words: &[&str]) -> Option<String> {
    let own = words.split(|word| *word == "--").next()?;
    let value = |options: &[&str]| {
        let pair = own.windows(2).find(|pair| options.contains(&pair[0]));
        pair.map(|pair| pair[1]).filter(|value| !value.starts_with('-'))
    };
    let package = value(&["-p", "--package"]);
    let target = [("--bin", "src/bin"), ("--example", "examples")]
        .into_iter()
        .find_map(|(option, folder)| Some((option, folder, value(&[option])?)));
    if package.is_none() && target.is_none() {
        return None;
    }
    let manifests = tree.files.iter().filter(|file| file.kind == Kind::Manifest);
    let is_named = |text| package.is_none() || Manifest::parse(text).package.as_deref() == package;
    let mut candidates = manifests
        .filter_map(|file| Some((file.path.strip_suffix("Cargo.toml")?, file.text.as_deref()?)))
        .filter(|(_, text)| is_named(text))
        .peekable();
    if candidates.peek().is_none() {
        return package.map(|package| format!("package `{package}`"));
    }
    let (option, folder, name) = target?;
    let is_in = |(root, manifest): (&str, &str)| {
        let has = |ending| tree.text(&format!("{root}{folder}/{name}{ending}")).is_some();
        let declared = format!("[[{}]]\nname = \"{name}\"", &option[2..]);
        has(".rs") || has("/main.rs") || manifest.contains(&declared)
    };
    (!candidates.any(is_in)).then(|| format!("target for `{option} {name}`"))
}

#[test]
fn each_kind_of_command_that_does_not_exist_is_found() {
    let xtask = "enum Task {\n    Test { parts: Vec<String> },\n    Bench(Forwarded),\n}\n\
                 run([\"--package\", \"lost\"]);\n";
    let page = "`cargo xtask test fmt` and `cargo xtask bench engine --quick` exist\n\
                cargo run -p samples --bin one -- -p other   # --bin two\n\
                `cargo xtask tets`\n`cargo xtask test fmt lint`\ncargo xtask bench motor\n\
                cargo run -p sample\ncargo run -p samples --bin two\ncargo run --example one\n";
    let tree = Tree::of(&[
        (XTASK, xtask),
        ("tests/xtask/src/bench.rs", "\"engine\""),
        ("tests/xtask/src/parts.rs", "name: \"fmt\","),
        ("samples/Cargo.toml", "[package]\nname = \"samples\"\n"),
        ("samples/src/bin/one.rs", ""),
        ("README.md", page),
    ]);
    let found: Vec<String> = check(&tree).iter().map(Finding::to_string).collect();
    let expected = [
        "tests/xtask/src/main.rs:5: there is no package `lost`",
        "README.md:3: there is no command `cargo xtask tets`",
        "README.md:4: there is no command `cargo xtask test fmt lint`",
        "README.md:5: there is no command `cargo xtask bench motor`",
        "README.md:6: there is no package `sample`",
        "README.md:7: there is no target for `--bin two`",
        "README.md:8: there is no target for `--example one`",
    ];
    assert_eq!(found, expected);
}
