//! Other spellings of a statement: aliases, quotes, `main.`, brackets, comments and case.
//!
//! It knows only the words that the generators write, and shares no code with the parser.

use super::dice::Dice;

const CLASSES: &[&str] = &["a", "b", "c"];
const ALIASES: &[&str] = &["p", "q", "r", "m", "n", "o"];
const BEFORE_TABLES: &[&str] = &["FROM", "JOIN", "INTO", "UPDATE"];
const GAPS: &[&str] = &[" ", " ", " ", " ", "\n", "/* FROM ( */", " -- WHERE '\n"];

pub(super) fn respelled(sql: &str, dice: &Dice) -> String {
    let words = words(sql);
    let mut new: Vec<String> = words.iter().map(|word| other_word(word, dice)).collect();
    for at in (1..words.len()).filter(|_| dice.one_in(2)) {
        let (before, word) = (words[at - 1], words[at]);
        let next = words.get(at + 1).copied().unwrap_or_default();
        let is_value = word.starts_with(|c: char| c.is_ascii_digit() || "'?:".contains(c));
        if CLASSES.contains(&word) && BEFORE_TABLES.contains(&before) {
            new[at].insert_str(0, "main.");
        } else if ALIASES.contains(&word) && CLASSES.contains(&before) {
            new[at].insert_str(0, "AS ");
        } else if word == "AS" && (is_name(next) || before == "id") && !is_name_of_with(&words, at)
        {
            new[at].clear();
        } else if word == "FROM" && before == ")" && words[0] != "UPDATE" {
            new[at].insert_str(0, dice.pick::<&str>(&["result ", "AS result ", "'result' "]));
        } else if next == "." {
            enclose(&mut new, at, at + 2);
        } else if is_value {
            enclose(&mut new, at, at);
        } else if word == "(" && ["WHERE", "AND", "OR"].contains(&before) {
            enclose(&mut new, at, closing(&words, at));
        } else if ["count", "min", "max"].contains(&word) {
            enclose(&mut new, at, closing(&words, at + 1));
        }
    }
    new.iter().flat_map(|word| [word.as_str(), *dice.pick(GAPS)]).collect()
}

fn is_name(word: &str) -> bool {
    let is_column = word.strip_prefix('c').is_some_and(|rest| rest.parse::<u8>().is_ok());
    is_column || CLASSES.contains(&word) || ALIASES.contains(&word) || ["id", "k"].contains(&word)
}

fn is_name_of_with(words: &[&str], at: usize) -> bool {
    ["(", "MATERIALIZED"].contains(&words[at + 1])
}

fn other_word(word: &str, dice: &Dice) -> String {
    // SQLite's own planner takes `9e999` and `9E999` for different values.
    let is_plain = word.starts_with(char::is_alphabetic)
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let word = match dice.below(3) {
        0 if is_plain => word.to_uppercase(),
        1 if is_plain => word.to_lowercase(),
        _ => word.to_owned(),
    };
    match dice.below(6) {
        _ if !is_name(&word.to_lowercase()) => word,
        0 => format!("\"{word}\""),
        1 => format!("[{word}]"),
        2 => format!("`{word}`"),
        _ => word,
    }
}

fn enclose(words: &mut [String], first: usize, last: usize) {
    words[first].insert(0, '(');
    words[last].push(')');
}

fn closing(words: &[&str], opening: usize) -> usize {
    let mut depth = 0;
    let closes = |at: &usize| {
        depth += i32::from(words[*at] == "(") - i32::from(words[*at] == ")");
        depth == 0
    };
    (opening..words.len()).find(closes).unwrap()
}

/// The names, values and signs, without the comments.
fn words(sql: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = sql.trim_start();
    while let Some(first) = rest.chars().next() {
        let run = |is_part: &dyn Fn(char) -> bool| rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        let until =
            |skipped: usize, end: &str| skipped + rest[skipped..].find(end).unwrap() + end.len();
        let length = match first {
            '/' if rest.starts_with("/*") => until(2, "*/"),
            'x' if rest.starts_with("x'") => until(2, "'"),
            '\'' | '"' => until(1, &first.to_string()),
            '0'..='9' => run(&|c| c.is_ascii_alphanumeric() || ".-".contains(c)),
            '<' | '>' | '=' | '!' | '|' => run(&|c| "<>=!|".contains(c)),
            _ => run(&|c| c.is_alphanumeric() || "_:".contains(c)).max(1),
        };
        words.extend(Some(&rest[..length]).filter(|word| !word.starts_with("/*")));
        rest = rest[length..].trim_start();
    }
    words
}
