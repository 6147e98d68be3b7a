//! Writing to standard output and standard error, for the `quorate` command and the demo.
//!
//! A reader that went away (`quorate demo | head -1`) is no reason to panic: the text is lost, and
//! the exit status still reports the result.
//!
//! Much of the output comes from outside: addresses, errors, schemas, file names. None of it may
//! control the terminal, so all of it goes through [`shown`].

pub mod shell;

use std::fmt::Write as _;
use std::io::{self, Write as _};

use serde::Serialize;

/// Writes some lines to standard output.
pub fn line(text: &str) {
    try_line(text);
}

/// [`line()`] for endless output. False means that the reader has gone.
pub fn try_line(text: &str) -> bool {
    let mut out = io::stdout().lock();
    writeln!(out, "{}", shown(text)).and_then(|()| out.flush()).is_ok()
}

/// Writes a text of our own to standard output as it is.
pub fn raw(text: &[u8]) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text).and_then(|()| out.flush());
}

/// Writes some lines to standard error.
pub fn note(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{}", shown(text));
}

/// The text with all terminal control characters escaped, except line breaks.
pub fn shown(text: &str) -> String {
    text.split('\n').map(quorate::printable).collect::<Vec<_>>().join("\n")
}

/// A value as one line of JSON.
pub fn to_json(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("a tree of names, texts and numbers is JSON");
    shown_json(&json)
}

/// Equivalent JSON with terminal control characters escaped. ASCII controls are left alone, because
/// JSON has them only between values.
pub fn shown_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for char in json.chars() {
        if char < '\x7f'
            || quorate::printable(char.encode_utf8(&mut [0; 4])).len() == char.len_utf8()
        {
            shown.push(char);
        } else {
            write!(shown, "\\u{:04x}", u32::from(char)).expect("writes to a string");
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_stay_lines_and_other_controls_are_escaped() {
        let text = "a\tb\n\u{1b}[2Jc\r\u{202e}d\n";
        assert_eq!(shown(text), "a\tb\n\\u{1b}[2Jc\\r\\u{202e}d\n");
    }

    #[test]
    fn json_reads_the_same_and_has_no_such_character() {
        let text = "caf\u{e9} \"a\"\n\u{1b}[2J\u{7f}\u{9b}31m\u{2028}\u{202e}";
        let json = to_json(&text);
        assert_eq!(serde_json::from_str::<String>(&json).ok().as_deref(), Some(text));
        assert_eq!(shown(&json), json);
        assert!(json.contains("caf\u{e9}"), "{json}");
    }
}
