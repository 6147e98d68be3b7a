//! Makes untrusted text safe to display.

use std::borrow::Cow;

/// Turns text from another node, a file or a user into one line that is safe for a terminal or a
/// log. Characters that would begin a new line, change earlier output or hide a part of the text
/// are escaped, as in `\n` or `\u{1b}`.
///
/// Texts in an [`AdminAnswer`](crate::admin::AdminAnswer) that came over a connection are already
/// escaped.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_steering) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for char in text.chars() {
        if is_steering(char) {
            shown.extend(char.escape_default());
        } else {
            shown.push(char);
        }
    }
    Cow::Owned(shown)
}

/// Whether a character controls the display: a control character other than tab, a line or
/// paragraph separator, or a change of the writing direction.
fn is_steering(char: char) -> bool {
    let is_control = char.is_control() && char != '\t';
    let turns = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}');
    is_control || turns || matches!(char, '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_control_the_display_are_escaped() {
        for text in ["", "unix:/run/db 1\t", "\u{4eac}\u{5e9c} caf\u{e9}", "C:\\new"] {
            assert!(matches!(printable(text), Cow::Borrowed(same) if same == text));
        }
        let cases = [
            ("\u{1b}]0;owned\u{7}", "\\u{1b}]0;owned\\u{7}"),
            ("a\r\n0  leader\0", "a\\r\\n0  leader\\u{0}"),
            ("\u{7f}\u{85}\u{9b}31m", "\\u{7f}\\u{85}\\u{9b}31m"),
            ("a\u{2028}b\u{2029}c", "a\\u{2028}b\\u{2029}c"),
            ("a\u{202e}b\u{2066}c\u{200f}", "a\\u{202e}b\\u{2066}c\\u{200f}"),
        ];
        for (text, shown) in cases {
            assert_eq!(printable(text), shown);
            assert_eq!(printable(shown), shown, "once is enough");
        }
    }
}
