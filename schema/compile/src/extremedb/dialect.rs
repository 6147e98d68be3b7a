//! Rewrites the words of a schema that mean something else to a C program for eXtremeDB.

use crate::places::Words;

const MODIFIERS: [&str; 6] = ["unique", "nonunique", "voluntary", "inclusive", "thick", "compact"];

/// The text on the same lines, in Quorate's meaning. With `bytes`, text becomes `varbinary`.
pub(crate) fn translated(text: &str, bytes: bool) -> String {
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
