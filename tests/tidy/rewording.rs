//! The texts that the bindings replace still occur in the library's messages.
//!
//! The C and Python bindings turn advice that names Rust's interface into their own, each by a
//! table of pairs called `WORDS`. If a message is reworded and the table is not, nothing fails, and
//! the user gets advice for another language. A text must lie within one literal of the library.

use crate::Finding;
use crate::source::Source;

const TABLES: [&str; 2] = ["bindings/c/src/errors.rs", "bindings/python/src/errors.rs"];

const TABLE_START: &str = "const WORDS:";

/// The directories of the crates whose errors the bindings reword.
const LIBRARY: [&str; 3] = ["cluster/", "engine/", "schema/"];

pub(crate) fn check(sources: &[Source]) -> Vec<Finding> {
    let is_library = |source: &&Source| LIBRARY.iter().any(|it| source.path.starts_with(it));
    let messages: Vec<_> = sources.iter().filter(is_library).flat_map(Source::strings).collect();
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| TABLES.contains(&source.path.as_str())) {
        let Some(texts) = replaced(source) else {
            findings.push(Finding::new(&source.path, 0, "has no table `WORDS`"));
            continue;
        };
        for (line, text) in texts {
            if !messages.iter().any(|(_, message)| message.contains(&text)) {
                let message = format!("no message of the library has \"{text}\": update this pair");
                findings.push(Finding::new(&source.path, line, message));
            }
        }
    }
    findings
}

/// The first text of each pair in the file's table, with its line.
fn replaced(source: &Source) -> Option<Vec<(usize, String)>> {
    let mut lines =
        (1usize..).zip(source.code.lines()).skip_while(|(_, it)| !it.contains(TABLE_START));
    let first = lines.clone().next()?.0;
    let last = lines.find(|(_, line)| line.trim_end().ends_with(';'))?.0;
    let in_table = source.strings().into_iter().filter(|(line, _)| (first..=last).contains(line));
    Some(in_table.step_by(2).collect())
}

#[test]
fn a_text_that_only_comments_tests_or_bindings_have_is_found() {
    let library = "// in a comment\nconst A: &str = \"is \\\n    continued; here\";\n\
                   #[cfg(test)]\nconst B: &str = \"in a test\";\n";
    let table = "const WORDS: &[(&str, &str)] = &[\n(\"is continued; here\", \"\"),\n\
                 (\"in a comment\", \"a\"),\n(\"in a test\", \"b\"),\n(\"Here\", \"c\"),\n];\n\
                 const OTHER: &str = \"Here\";\n";
    let sources = [("cluster/src/x.rs", library), (TABLES[0], table), (TABLES[1], "fn f() {}\n")];
    let found = check(&sources.map(|(path, text)| Source::new(path, text, false)));
    let found: Vec<_> = found.iter().map(|one| (one.path.as_str(), one.line)).collect();
    assert_eq!(found, [(TABLES[0], 3), (TABLES[0], 4), (TABLES[0], 5), (TABLES[1], 0)]);
}
