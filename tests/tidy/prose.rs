//! Plain English: the subject of a sentence is a noun of the code, not "who" or "what".
//!
//! Prose is Markdown, comments, Python's docstrings, Rust's messages and the names of tests. Code
//! between backticks and words between double quotes are no prose. No sentence may begin with one
//! of the [`PRONOUNS`].

use crate::Finding;
use crate::files::{File, Kind, Tree};
use crate::source::Source;

const PRONOUNS: &[&str] = &["who", "whom", "whose", "whoever", "what", "whatever"];

/// Further beginnings of sentences that lack their noun.
const BEGINNINGS: &[&str] = &["of", "so many", "so much", "those that", "those who", "that of"];

/// Pieces of released texts that programs may compare: values of fields, and the reports that
/// commands print on standard output.
const RELEASED: &[&str] = &[
    "what is given to the procedure",
    "no answer to what was asked",
    "The CA is made",
    "--salvage saves the state at",
    "if what `?` says holds",
    "mend what `!` points at",
    "What `x` marks is lost",
];

/// One paragraph: its words in lower case, each with its line and whether a sentence begins there.
type Paragraph = Vec<(String, usize, bool)>;

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in &tree.files {
        for paragraph in paragraphs(file) {
            for (at, (word, line, begins)) in paragraph.iter().enumerate() {
                let is_pronoun = PRONOUNS.contains(&word.as_str());
                let next = paragraph.get(at + 1).map_or("", |next| &next.0);
                let is_bad = |start: &&str| start == word || *start == format!("{word} {next}");
                if *begins && (is_pronoun || BEGINNINGS.iter().any(is_bad)) {
                    let message =
                        format!("a sentence begins with \"{word} {next}\": name the noun");
                    findings.push(Finding::new(&file.path, *line, message));
                }
            }
        }
    }
    findings
}

fn paragraphs(file: &File) -> Vec<Paragraph> {
    let Some(text) = &file.text else { return Vec::new() };
    if file.kind == Kind::Rust {
        let source = Source::new(&file.path, text, false);
        let mut all = paragraphs_of(&rust_comments(&source));
        all.extend(rust_messages(&source));
        all.extend(test_names(&source.code, "fn ", |line| source.is_test(line)));
        return all;
    }
    match file.path.rsplit_once('.').map(|(_, ending)| ending) {
        Some("md") => paragraphs_of(&text.lines().collect::<Vec<_>>()),
        Some("py" | "pyi") => {
            let mut all = paragraphs_of(&python_prose(text));
            all.extend(test_names(text, "def test_", |_| true));
            all
        }
        Some("toml" | "sh") => paragraphs_of(&text.lines().map(hash_comment).collect::<Vec<_>>()),
        _ => Vec::new(),
    }
}

/// For each line its comment, or nothing.
fn rust_comments(source: &Source) -> Vec<&str> {
    let lines = source.code_and_comments.lines();
    let comment = lines.map(|line| line.split_once("//").map_or("", |(_, comment)| comment));
    comment.map(|comment| comment.trim_start_matches(['/', '!'])).collect()
}

/// The literals of the product that have the length of a sentence.
fn rust_messages(source: &Source) -> Vec<Paragraph> {
    const WORDS_MIN: usize = 4;
    let (mut messages, mut literal, mut line, mut first_line) = (Vec::new(), String::new(), 1, 1);
    for (written, kept) in source.text.chars().zip(source.code_and_comments.chars()) {
        if written != kept || !literal.is_empty() && written.is_whitespace() {
            first_line = if literal.is_empty() { line } else { first_line };
            literal.push(if matches!(written, '"' | '\\' | '\n') { ' ' } else { written });
        } else if !literal.is_empty() {
            let text = std::mem::take(&mut literal);
            let is_released = RELEASED.iter().any(|piece| text.contains(piece));
            let text = if is_released { "" } else { &text };
            let mut words = words_of(text, first_line, &mut None, true);
            // A message is often a piece of a sentence, which may well go on with "of".
            words.iter_mut().take(1).for_each(|first| first.2 = PRONOUNS.contains(&&*first.0));
            if words.len() >= WORDS_MIN && !source.is_test(first_line) {
                messages.push(words);
            }
        }
        line += usize::from(written == '\n');
    }
    messages
}

fn test_names(code: &str, keyword: &str, is_test: impl Fn(usize) -> bool) -> Vec<Paragraph> {
    let name = |(line, text): (usize, &str)| {
        let (_, rest) = text.split_once(keyword).filter(|_| is_test(line))?;
        let mut words =
            words_of(&rest.split(['(', '<']).next()?.replace('_', " "), line, &mut None, true);
        words.iter_mut().take(1).for_each(|first| first.2 = PRONOUNS.contains(&&*first.0));
        Some(words)
    };
    (1..).zip(code.lines()).filter_map(name).collect()
}

/// For each line its comment or its piece of a docstring, or nothing.
fn python_prose(text: &str) -> Vec<&str> {
    const QUOTES: &str = "\"\"\"";
    // Inside of three quotes: whether they began a docstring.
    let mut inside: Option<bool> = None;
    let mut lines = Vec::new();
    for line in text.lines() {
        let start = line.trim_start().strip_prefix(QUOTES).filter(|_| inside.is_none());
        lines.push(match (inside, start) {
            (Some(true), _) => line.split(QUOTES).next().unwrap_or_default(),
            (_, Some(rest)) => rest.split(QUOTES).next().unwrap_or_default(),
            (None, None) => hash_comment(line),
            (Some(false), _) => "",
        });
        if line.matches(QUOTES).count() % 2 == 1 {
            inside = if inside.is_some() { None } else { Some(start.is_some()) };
        }
    }
    lines
}

fn hash_comment(line: &str) -> &str {
    line.split_once("# ").map_or("", |(_, comment)| comment)
}

/// Lines of Markdown as paragraphs. Headings, items of lists and cells of tables begin sentences.
fn paragraphs_of(lines: &[&str]) -> Vec<Paragraph> {
    let (mut all, mut is_code, mut quote, mut begins) = (vec![Vec::new()], false, None, true);
    for (number, line) in (1..).zip(lines.iter().map(|line| line.trim())) {
        let is_fence = line.starts_with("```");
        is_code ^= is_fence;
        if is_code || is_fence || line.is_empty() {
            all.push(Vec::new());
            (quote, begins) = (None, true);
            continue;
        }
        let is_item = ["#", "- ", "* ", "|"].iter().any(|mark| line.starts_with(mark));
        let words = words_of(line, number, &mut quote, begins || is_item);
        all.last_mut().expect("there is always one").extend(words);
        begins = ends_sentence(line) || line.starts_with('#');
    }
    all
}

/// The words of one line. `quote` is the open backtick or double quote, before and after it.
fn words_of(line: &str, number: usize, quote: &mut Option<char>, mut begins: bool) -> Paragraph {
    let mut words = Vec::new();
    for piece in line.split_whitespace() {
        let is_quoted = quote.is_some() || piece.contains(['`', '"']);
        for mark in piece.chars().filter(|c| matches!(c, '`' | '"')) {
            *quote = if *quote == Some(mark) { None } else { quote.or(Some(mark)) };
        }
        let word = piece.trim_matches(|c: char| !c.is_alphanumeric() && !"{}_".contains(c));
        if !word.is_empty() {
            let word = if is_quoted { "`".to_owned() } else { word.to_lowercase() };
            words.push((word, number, begins));
        }
        begins = ends_sentence(piece) || piece == "|" || begins && word.is_empty();
    }
    words
}

fn ends_sentence(text: &str) -> bool {
    let text = text.trim_end_matches(['*', ')']);
    text.ends_with(['.', '?', '!']) && !text.ends_with("..")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of the sentences that are refused.
    fn refused(path: &str, text: &str) -> Vec<usize> {
        let findings = check(&Tree::of(&[(path, text)]));
        let mut lines: Vec<usize> = findings.iter().map(|f| f.line).collect();
        lines.sort_unstable();
        lines
    }

    #[test]
    fn sentences_without_their_noun_are_found_in_rust() {
        let text = "//! Who leads is in. The leader says\n//! what it has.\n//!\n\
                    //! Of a row: its end.\n\
                    /// ```\n/// what(1)\n/// ```\n/// `what` is named. \"Who\" is quoted.\n\
                    fn f() { g(\"what was sent is gone\"); g(\"of all the nodes here\"); } \
                    // So many.\n\
                    #[test]\nfn what_is_written_is_read() { g(\"Who leads is in\"); }\n";
        assert_eq!(refused("engine/src/x.rs", text), [1, 4, 9, 9, 11]);
    }

    #[test]
    fn sentences_without_their_noun_are_found_in_markdown_and_python() {
        let text = "## What is lost\nA node.\nThose that wait go on.\n\n\
                    | a | who asks |\n- **Whoever** reads\n";
        assert_eq!(refused("docs/x.md", text), [1, 3, 5, 6]);
        let text = "def f():\n    \"\"\"A node.\n    What it has.\"\"\"\n\
                    x = \"\"\"\n    What\n    \"\"\"\n\
                    y = 1  # who asks\ndef test_what_is_read():\n";
        assert_eq!(refused("bindings/x.py", text), [3, 7, 8]);
    }
}
