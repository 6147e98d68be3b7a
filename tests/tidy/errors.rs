//! The page of errors names every error that a user can meet, and none that does not exist.
//!
//! The names are Python's exceptions, the variants of Rust's public `...Error` enums, C's result
//! codes, the kinds of problems in the status, and the exit statuses in the command's help. The
//! page has the first three between backticks, and the last two in the first cell of a table's row.

use std::collections::BTreeSet;

use crate::Finding;
use crate::files::Tree;
use crate::source::Source;

const PAGE: &str = "docs/reference/errors.md";
const PYTHON_EXPORTS: &str = "bindings/python/python/quorate/__init__.py";
const PYTHON_ERRORS: &str = "bindings/python/python/quorate/_errors.py";
const HEADER: &str = "bindings/c/include/quorate.h";
const PROBLEM_KINDS: &str = "cluster/replica/src/problem_kind.rs";
const COMMAND: [&str; 2] = ["cli/src/", "demo/src/"];
const RUST_EXPORTS: &str = "src/lib.rs";

/// `quorate` exports this crate as a module.
const SCHEMA_EXPORTS: &str = "schema/src/lib.rs";

/// The other modules that `quorate` exports whole.
const MODULES: [&str; 3] = ["engine/durable/src/doctor", "cluster/src/forks", "cluster/src/mpi"];

/// The directories of the crates that `quorate` exports from.
const LIBRARY: [&str; 3] = ["cluster/", "engine/", "schema/"];

/// The one enum that is exported under another name: its file, its name, and the exported name.
const RENAMED: (&str, &str, &str) = ("engine/src/error.rs", "OpenError", "EngineOpenError");

/// Rare, low-level enums, for which one entry `Enum::*` is enough.
const WHOLE: [&str; 6] =
    ["DoctorError", "DurationError", "ImageError", "KeyError", "LogError", "MpiError"];

/// Names on the page that are not Quorate's.
const FOREIGN: [&str; 1] = ["OSError"];

/// The names that the code has.
#[derive(Default)]
struct Names {
    /// Those that the page must have, each with the file that declares it.
    required: Vec<(String, String)>,
    /// Those that it may have as well.
    optional: BTreeSet<String>,
}

impl Names {
    fn add(&mut self, name: &str, path: &str, is_required: bool) {
        if is_required {
            self.required.push((name.to_owned(), path.to_owned()));
        } else {
            self.optional.insert(name.to_owned());
        }
    }

    fn has(&self, name: &str) -> bool {
        self.optional.contains(name) || self.required.iter().any(|(it, _)| it == name)
    }
}

pub(crate) fn check(tree: &Tree, sources: &[Source]) -> Vec<Finding> {
    let text = |path| tree.text(path).unwrap_or_default();
    let mut names = Names::default();
    add_python(text(PYTHON_EXPORTS), text(PYTHON_ERRORS), &mut names);
    add_rust(sources, &mut names);
    add_c(text(HEADER), &mut names);
    add_command(sources, &mut names);

    let on_page = named(text(PAGE));
    let mut findings = BTreeSet::new();
    for (name, path) in &names.required {
        if !on_page.iter().any(|(_, it)| it == name) {
            let message = format!("{name} of {path} has no entry: add its cause and remedy");
            findings.insert(Finding::new(PAGE, 0, message));
        }
    }
    for (line, name) in &on_page {
        if !names.has(name) && !FOREIGN.contains(&name.as_str()) {
            let message = format!("{name} is not in the code: rename or remove it");
            findings.insert(Finding::new(PAGE, *line, message));
        }
    }
    findings.into_iter().collect()
}

fn add_python(exports: &str, errors: &str, names: &mut Names) {
    let all = exports.split_once("__all__ = [").and_then(|(_, rest)| rest.split(']').next());
    for name in words(all.unwrap_or_default()) {
        let is_exception = name.ends_with("Error") || errors.contains(&format!("\nclass {name}("));
        // The page writes the base class with its package.
        names.add(name, PYTHON_EXPORTS, is_exception && name != "Error");
    }
}

fn add_rust(sources: &[Source], names: &mut Names) {
    let (of_root, of_schema) = (exported(sources, RUST_EXPORTS), exported(sources, SCHEMA_EXPORTS));
    let mut enums = BTreeSet::new();
    for source in sources.iter().filter(|it| LIBRARY.iter().any(|dir| it.path.starts_with(dir))) {
        let is_in_module = MODULES.iter().any(|module| source.path.starts_with(module));
        for (name, variants) in error_enums(source) {
            let is_renamed = (source.path.as_str(), name) == (RENAMED.0, RENAMED.1);
            let name = if is_renamed { RENAMED.2 } else { name };
            if !(is_in_module || of_root.contains(name) || of_schema.contains(name)) {
                continue;
            }
            enums.insert(name);
            let is_whole = WHOLE.contains(&name);
            if is_whole {
                names.add(&format!("{name}::*"), &source.path, true);
            }
            for variant in variants {
                names.add(&format!("{name}::{variant}"), &source.path, !is_whole);
            }
        }
    }
    // An enum's bare name is left out, so that it cannot stand in for Python's class of that name.
    for name in of_root.difference(&enums) {
        names.add(name, RUST_EXPORTS, name.ends_with("Error"));
    }
}

/// The words of the file's `pub use` items, without those that the documentation hides.
fn exported<'s>(sources: &'s [Source], path: &str) -> BTreeSet<&'s str> {
    let items = sources.iter().filter(|it| it.path == path).flat_map(|it| it.code.split(';'));
    let shown = items.filter(|item| item.contains("pub use ") && !item.contains("doc(hidden)"));
    shown.flat_map(words).collect()
}

/// The file's public enums whose names end in `Error`, with their variants. It relies on rustfmt,
/// which indents a variant by four spaces.
fn error_enums(source: &Source) -> Vec<(&str, Vec<&str>)> {
    let mut found = Vec::new();
    let mut lines = (1..).zip(source.code.lines());
    while let Some((number, line)) = lines.next() {
        let name = line.strip_prefix("pub enum ").and_then(|rest| words(rest).next());
        if let Some(name) = name.filter(|name| name.ends_with("Error") && !source.is_test(number)) {
            let body = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != "}");
            let variants = body.filter_map(|line| line.strip_prefix("    "));
            let variants = variants.filter(|rest| rest.starts_with(char::is_uppercase));
            found.push((name, variants.filter_map(|rest| words(rest).next()).collect()));
        }
    }
    found
}

/// The results come first in the header, and the next group of constants begins at 0 again. Any
/// negative constant is a result too.
fn add_c(header: &str, names: &mut Names) {
    let mut zeros = 0;
    for define in header.lines().filter_map(|line| line.strip_prefix("#define ")) {
        let Some((name, value)) = define.split_once(' ') else { continue };
        zeros += usize::from(value == "0");
        names.add(name, HEADER, zeros == 1 || value.starts_with('-'));
    }
}

fn add_command(sources: &[Source], names: &mut Names) {
    for source in sources.iter().filter(|source| source.path == PROBLEM_KINDS) {
        for (_, kind) in source.strings() {
            names.add(&format!("problem {kind}"), PROBLEM_KINDS, true);
        }
    }
    for source in sources.iter().filter(|it| COMMAND.iter().any(|dir| it.path.starts_with(dir))) {
        for (_, help) in source.strings() {
            let Some((_, list)) = help.split_once("xit status") else { continue };
            let firsts = list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            for status in firsts.filter(|first| first.parse::<u8>().is_ok()) {
                names.add(&format!("exit status {status}"), &source.path, true);
            }
        }
    }
}

/// The names on the page, outside its code blocks, each with its line.
fn named(page: &str) -> Vec<(usize, String)> {
    let (mut found, mut is_code) = (Vec::new(), false);
    for (number, line) in (1..).zip(page.lines()) {
        is_code ^= line.trim_start().starts_with("```");
        if is_code {
            continue;
        }
        let cell = line.strip_prefix("| ").and_then(|row| row.split(" |").next()).unwrap_or("");
        if cell.parse::<u8>().is_ok() {
            found.push((number, format!("exit status {cell}")));
        } else if cell.starts_with('`') {
            found.push((number, format!("problem {}", cell.trim_matches('`'))));
        }
        let quoted = line.split('`').skip(1).step_by(2).filter(|text| is_name(text));
        found.extend(quoted.map(|name| (number, name.to_owned())));
    }
    found
}

/// Whether the text has the form of a class, a variant or a constant.
fn is_name(text: &str) -> bool {
    text.starts_with(char::is_uppercase)
        && text.chars().all(|c| c.is_alphanumeric() || "_:*".contains(c))
        && (text.contains(char::is_lowercase) || text.starts_with("QUORATE_"))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENUMS: &str = "pub enum OpenError {\n    /// Why.\n    Memory {\n        a: A,\n    \
                         },\n    #[error(\n        \"No\"\n    )]\n    Io(B),\n}\n\
                         pub enum LogError {\n    Full,\n}\npub enum LockError {\n    Lost,\n}\n\
                         pub enum NewError {\n    First,\n}\n";

    const FILES: [(&str, &str); 9] = [
        (PYTHON_EXPORTS, "__all__ = [\n\"Error\",\n\"Row\",\n\"LogError\",\n\"Violation\",\n]\n"),
        (PYTHON_ERRORS, "\nclass Violation(Error):\nclass Private(Error):\n"),
        (
            RUST_EXPORTS,
            "pub use a::{LogError, OpenError as EngineOpenError};\npub use b::OpenError;\n\
             #[doc(hidden)]\npub use a::LockError;\n",
        ),
        (RENAMED.0, ENUMS),
        ("cluster/src/open.rs", "pub enum OpenError {\n    Timeout,\n}\n"),
        (HEADER, "#define QUORATE_H\n#define QUORATE_OK 0\n#define QUORATE_NULL 0\n"),
        (PROBLEM_KINDS, "const A: &str = \"down\";\n"),
        ("cli/src/help.rs", "const A: &str = \"Exit status:\n  0    success\n  1    failed\";\n"),
        (
            PAGE,
            "`LogError`, `Violation`, `OSError`, `Row`, `LogError::*`, `QUORATE_OK`, `NOT NULL`\n\
             `EngineOpenError::Memory`, `EngineOpenError::Io`, `OpenError::Timeout`\n\
             | `down` | a |\n| 0 | b |\n| 1 | c |\n```\n`Example`\n```\n",
        ),
    ];

    /// The findings after one replacement in one file.
    fn found_after(changed: &str, old: &str, new: &str) -> Vec<String> {
        let edit = |(path, text): (&'static str, &str)| {
            (path, if path == changed { text.replacen(old, new, 1) } else { text.to_owned() })
        };
        let edited = FILES.map(edit);
        let files: Vec<_> = edited.iter().map(|(path, text)| (*path, text.as_str())).collect();
        let rust = files.iter().filter(|(path, _)| path.ends_with(".rs"));
        let sources: Vec<_> = rust.map(|(path, text)| Source::new(path, text, false)).collect();
        let findings = check(&Tree::of(&files), &sources);
        findings.iter().map(|finding| format!("{}: {}", finding.line, finding.message)).collect()
    }

    #[test]
    fn a_name_that_only_the_code_or_only_the_page_has_is_found() {
        assert_eq!(found_after(PAGE, "", ""), [""; 0]);
        let cases = [
            (PYTHON_EXPORTS, "Row", "Row\", \"Private", "0: Private of"),
            (PYTHON_EXPORTS, "Row", "Row\", \"OtherError", "0: OtherError of"),
            (PYTHON_EXPORTS, "\"LogError\",", "", "1: LogError is not"),
            (PYTHON_EXPORTS, "\"Violation\",", "", "1: Violation is not"),
            (RENAMED.0, "    Io", "    Late,\n    Io", "0: EngineOpenError::Late of"),
            (RENAMED.0, "    Io(B),\n", "", "2: EngineOpenError::Io is not"),
            (RUST_EXPORTS, "LogError", "LogError, NewError", "0: NewError::First of"),
            (RUST_EXPORTS, "LogError", "LogError, PlainError", "0: PlainError of"),
            (RUST_EXPORTS, "#[doc(hidden)]", "", "0: LockError::Lost of"),
            (RUST_EXPORTS, "LogError, ", "", "1: LogError::* is not"),
            (HEADER, "OK 0\n", "OK 0\n#define QUORATE_END 2\n", "0: QUORATE_END of"),
            (HEADER, "NULL 0\n", "NULL 0\n#define QUORATE_FULL -1\n", "0: QUORATE_FULL of"),
            (PAGE, "`Row`", "`QUORATE_GONE`", "1: QUORATE_GONE is not"),
            (PAGE, "`Row`", "`EngineOpenError::*`", "1: EngineOpenError::* is not"),
            (PAGE, "| `down` | a |", "", "0: problem down of"),
            (PROBLEM_KINDS, "\"down\"", "NONE", "3: problem down is not"),
            (PAGE, "| 1 | c |", "", "0: exit status 1 of"),
            ("cli/src/help.rs", "  1  ", "", "5: exit status 1 is not"),
        ];
        for (path, old, new, expected) in cases {
            let found = found_after(path, old, new);
            assert!(matches!(&found[..], [one] if one.starts_with(expected)), "{new}: {found:?}");
        }
    }
}
