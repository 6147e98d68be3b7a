//! No code of the product searches, cuts, edits or compares the text of a message.
//!
//! Types are not known here, so a message is recognised in two ways: by the name of the value that
//! is searched (`reason`, `error.to_string()`, `str(error)`), or by a pattern that reads like
//! prose. A single word in a value of another name goes unnoticed.

use std::collections::BTreeSet;

use crate::Finding;
use crate::source::Source;

/// The one file that may parse messages.
const RELEASED: &str = "engine/src/released_texts.rs";

const PYTHON: &str = "bindings/python/python/quorate/";
const NOT_THE_PRODUCT: [&str; 4] = ["tests", "benches", "samples", "examples"];

/// Patterns for text that is no message of ours, each with its file or directory.
const ALLOWED: &[(&str, &str)] = &[
    // SQLite and clap have no codes for these.
    ("cli/src/shell/commands.rs", "error: "),
    ("cli/src/shell/statement.rs", "no such table"),
    ("cli/src/sqlite/check.rs", "*** in database main ***\\n"),
    ("cli/src/sqlite/check.rs", "imprecise floating-point"),
    ("cli/src/sqlite/check.rs", "wrong # of entries"),
    ("sql/src/error.rs", "no such table: "),
    ("sql/src/file.rs", " may not be "),
    // Formats of files and of requests.
    ("cli/src/shell/", "DECLARATION"),
    ("cli/src/shell/dump.rs", "NAME"),
    ("cluster/", "CHANGE"),
    ("cluster/", "CLOCK_RESET"),
    ("cluster/", "APPLICATION"),
    ("engine/durable/src/schema", "HEAD"),
    ("schema/src/change/kept.rs", "NAMES"),
    ("sqlite/src/folder.rs", "PLACEHOLDER"),
    // Names: of a column, and of the parts of a call.
    ("cli/src/operator/status/table.rs", "BREAK_BEFORE"),
    ("cluster/", "ARGUMENTS"),
    ("cluster/", "WRITES"),
];

const SEARCHES: &str = "contains starts_with ends_with strip_prefix strip_suffix find rfind split \
    rsplit split_once rsplit_once replace replacen trim_start_matches trim_end_matches startswith \
    endswith partition rpartition removeprefix removesuffix";

/// The usual names of a message or an error.
const MESSAGES: &str = "cause error failure flaw message problem reason reasons trouble why";

pub(crate) fn check(sources: &[Source]) -> Vec<Finding> {
    let is_checked = |source: &&Source| {
        source.path != RELEASED && !source.path.split('/').any(|it| NOT_THE_PRODUCT.contains(&it))
    };
    let released = sources.iter().find(|source| source.path == RELEASED);
    let released = released.map(Source::tokens).unwrap_or_default();
    let files: Vec<_> = sources.iter().filter(is_checked).map(|it| (it, it.tokens())).collect();
    let all = files.iter().map(|(_, tokens)| tokens).chain([&released]);
    let named = |is_wanted| all.clone().flat_map(|it| constants(it, is_wanted)).collect();
    let [prose, others]: [BTreeSet<_>; 2] = [is_prose, |value: &str| !is_prose(value)].map(named);
    // Imports are not followed, so a name with several meanings counts only where it is declared.
    let shared = &prose - &others;
    let mut findings = Vec::new();
    for (source, tokens) in &files {
        let own = constants(tokens, is_prose);
        let is_constant = |name: &str| own.contains(name) || shared.contains(name);
        findings.extend(check_tokens(&source.path, tokens, is_constant));
    }
    findings
}

/// Reads a line at a time with Rust's lexer, which is enough for code that ruff has formatted.
pub(crate) fn check_python(path: &str, text: &str) -> Vec<Finding> {
    if !path.starts_with(PYTHON) || !path.ends_with(".py") {
        return Vec::new();
    }
    let (mut tokens, mut is_docstring) = (Vec::new(), false);
    for (number, line) in (1..).zip(text.lines()) {
        let quotes = line.matches("\"\"\"").count();
        is_docstring ^= quotes % 2 == 1;
        if quotes == 0 && !is_docstring {
            let words = Source::new(path, line, false).tokens().into_iter().map(|(_, word)| word);
            tokens.extend(words.take_while(|word| word != "#").map(|word| (number, word)));
        }
    }
    check_tokens(path, &tokens, |_| false)
}

fn check_tokens(
    path: &str,
    tokens: &[(usize, String)],
    is_constant: impl Fn(&str) -> bool,
) -> Vec<Finding> {
    let words: Vec<&str> = tokens.iter().map(|(_, word)| word.as_str()).collect();
    let is_match = |at: &usize| {
        let (before, word, after) = (&words[..*at], words[*at], &words[*at + 1..]);
        let is_text = is_prose(word) || word.starts_with(char::is_uppercase) && is_constant(word);
        let is_found = match before {
            _ if word == "&" => false,
            [receiver @ .., ".", method, "("]
            | [receiver @ .., ".", method, "(", "&"]
            | [receiver @ .., ".", method, "(", "&", "format", "!", "("]
                if is_among(SEARCHES, method) =>
            {
                // Iterators, options and code that escapes a character use these names too.
                let is_of_str = word.starts_with('"') || !is_among("find rfind replace", method);
                is_text || is_of_str && word != "format" && is_message(receiver)
            }
            [.., "in", "str", "("] => is_among(MESSAGES, word),
            [.., "_cause", "=", "="] | [.., "\"_cause\"", ",", "None", ")", "=", "="] => false,
            [.., "=" | "!", "="] => is_text,
            _ => is_text && matches!(after, ["=", ">" | "=", ..] | ["in", ..] | ["not", "in", ..]),
        };
        let pattern = word.trim_matches('"');
        is_found && !ALLOWED.iter().any(|(file, it)| path.starts_with(file) && *it == pattern)
    };
    let finding = |at: usize| {
        let message = format!(
            "matches a message's text by {}: pass a typed cause. If the text is a format or \
             another product's, list it in tests/tidy/matching.rs",
            words[at]
        );
        Finding::new(path, tokens[at].0, message)
    };
    (0..words.len()).filter(is_match).map(finding).collect()
}

/// The names of the constants whose value begins with a token that `is_wanted`.
fn constants(tokens: &[(usize, String)], is_wanted: fn(&str) -> bool) -> BTreeSet<&str> {
    let declared = |at: usize| {
        let mut rest = tokens[at..].iter().map(|(_, word)| word.as_str());
        let name = rest.nth(1).filter(|name| name.starts_with(char::is_uppercase))?;
        is_wanted(rest.skip_while(|word| *word != "=").nth(1)?).then_some(name)
    };
    (0..tokens.len()).filter(|at| tokens[*at].1 == "const").filter_map(declared).collect()
}

/// Whether a token is a string with two words in lower case, or with the end of a sentence.
fn is_prose(token: &str) -> bool {
    let are_words = |it: &[u8]| matches!(it, [b'a'..=b'z', b' ', b'a'..=b'z']);
    let ends_sentence = token.ends_with(". \"") || token == "\"; \"";
    token.starts_with('"') && (ends_sentence || token.as_bytes().windows(3).any(are_words))
}

/// Whether the expression that ends with these tokens is named like a message.
fn is_message(tokens: &[&str]) -> bool {
    match tokens {
        [inner @ .., ".", "to_string" | "as_str", "(", ")"] => is_message(inner),
        [.., "str", "(", name, ")"] | [.., name, "(", ")"] | [.., name] => is_among(MESSAGES, name),
        [] => false,
    }
}

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, code: &str) -> usize {
        let other = Source::new(RELEASED, "pub const FULL: &str = \"is full\";", false);
        check(&[other, Source::new(path, code, false)]).len()
    }

    #[test]
    fn a_match_on_a_message_is_found_only_in_the_product() {
        for code in [
            r#"text.contains("not valid yet")"#,
            r#"text.split(". ")"#,
            r#"text.contains(&format!("os error {n}"))"#,
            "text\n    .starts_with(\n        FULL,\n    )",
            r#"error.to_string().contains("certificate")"#,
            r#"failure.message().replace("size", SIZE)"#,
            "reason.ends_with(&other)",
            "text == FULL",
            r#"match text { "timed out" => 1, _ => 0 }"#,
        ] {
            assert_eq!(count("cli/src/x.rs", code), 1, "{code}");
            assert_eq!(count(RELEASED, code) + count("cli/tests/x.rs", code), 0, "{code}");
            assert_eq!(count("cli/src/x.rs", &format!("#[test]\nfn f() {{ {code} }}")), 0);
        }
    }

    #[test]
    fn other_searches_pass() {
        for code in [
            r#"address.starts_with("unix:")"#,
            r#"// reason.contains("in a comment")"#,
            "self.failure.replace(why)",
            "reasons.find(|it| it.is_final())",
            r#"const FULL: &str = "F"; text.starts_with(FULL)"#,
            r#"let text = "the disk is full";"#,
        ] {
            assert_eq!(count("cli/src/x.rs", code), 0, "{code}");
        }
    }

    #[test]
    fn an_exception_holds_for_one_pattern_in_one_file() {
        let code = r#"text.strip_prefix("no such table: ")"#;
        assert_eq!((count("sql/src/error.rs", code), count("sql/src/x.rs", code)), (0, 1));
        assert_eq!(count("sql/src/error.rs", r#"text.contains("no quorum")"#), 1);
    }

    #[test]
    fn a_match_in_python_is_found_with_its_line() {
        let text = r#"a = "stopped" in str(error)
b = str(error).startswith("another")
c = "is stopped" not in text
d = name.startswith("_")  # "is stopped" in text
"""
"is stopped" in text
"""
"#;
        let found = check_python(&format!("{PYTHON}x.py"), text);
        assert_eq!(found.iter().map(|it| it.line).collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(check_python("bindings/python/tests/x.py", text), []);
    }
}
