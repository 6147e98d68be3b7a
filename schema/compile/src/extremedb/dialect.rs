//! Rewrites the words of a schema that mean something else to a C program for eXtremeDB.

use crate::places::Words;

const MODIFIERS: [&str; 6] = ["unique", "nonunique", "voluntary", "inclusive", "thick", "compact"];
/// A longer type is not repeated, and the parser reports the comma.
const TYPE_WORDS_MAX: usize = 16;

/// The text on the same lines, in Quorate's meaning. With `bytes`, text becomes `varbinary`.
pub(crate) fn translated(text: &str, bytes: bool) -> String {
    let text = &single_fields(text);
    // The meaning of a `#define` may have such words too.
    let plain = text.replace('#', " ");
    let (words, mut out, mut done) = (Words::of(&plain).all, String::new(), 0);
    for (at, (offset, word)) in words.iter().enumerate() {
        let mut before = words[..at].iter().rev().map(|(_, word)| *word);
        let next = words.get(at + 1).map_or("", |(_, word)| word);
        let is_type = before.clone().next() != Some("define") && !matches!(next, ";" | "[" | "=");
        let new = match (*word, next) {
            ("hash", "<")
                if !before
                    .by_ref()
                    .take_while(|it| MODIFIERS.contains(it))
                    .any(|it| it.ends_with("unique")) =>
            {
                "unique hash"
            }
            ("autoid_t", _) if is_type && next != "<" => "unsigned<8>",
            ("char", "<") | ("string", _) if bytes && is_type => "varbinary",
            _ => continue,
        };
        out.extend([&text[done..*offset], new]);
        done = offset + word.len();
    }
    out + &text[done..]
}

/// Turns `int4 a, b;` into `int4 a; int4 b;`.
fn single_fields(text: &str) -> String {
    let (words, mut out, mut done, mut is_enum) = (Words::of(text).all, String::new(), 0, false);
    for statement in words.split_inclusive(|(_, word)| matches!(*word, ";" | "{" | "}")) {
        if std::mem::replace(&mut is_enum, matches!(statement, [(_, "enum"), .., (_, "{")])) {
            continue;
        }
        let (mut depth, mut behind_name) = (0, None);
        for (at, (offset, word)) in statement.iter().enumerate().skip(1) {
            depth += i32::from(*word == "<") - i32::from(*word == ">");
            if depth != 0 || !matches!(*word, "," | "[" | "=" | "was") {
                continue;
            }
            let ty = &statement[..*behind_name.get_or_insert(at) - 1];
            if text[*offset..].starts_with(',') && (1..=TYPE_WORDS_MAX).contains(&ty.len()) {
                out.extend([&text[done..*offset], "; "]);
                out.extend(ty.iter().flat_map(|(_, word)| [*word, " "]));
                done = offset + 1;
            }
        }
    }
    out + &text[done..]
}
