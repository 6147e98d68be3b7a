//! Splits text into the tokens of the preprocessor. It refuses nothing, since the text may be in a
//! branch that does not count, and the schema's parser reports what is left.

use std::rc::Rc;

use quorate_schema::is_name_char;

const PAIRS: [&str; 9] = ["##", "<<", ">>", "<=", ">=", "==", "!=", "&&", "||"];

/// A line of one of the files that were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    /// The position in the list of files.
    pub(super) file: usize,
    /// From 1.
    pub(super) line: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    Integer,
    /// A number with a point or an exponent.
    Real,
    /// A sign, or something in quotes.
    Other,
    /// The end of a line, outside of a comment and without a backslash before it.
    LineEnd,
}

#[derive(Clone, Debug)]
pub(super) struct Token {
    pub(super) kind: Kind,
    pub(super) text: Rc<str>,
    /// For a token of a definition, the place of its use.
    pub(super) origin: Origin,
    pub(super) follows_blank: bool,
    pub(super) is_of_definition: bool,
    /// The name of a macro within its own meaning. As in C, it stands for itself from then on.
    pub(super) is_final: bool,
}

impl Token {
    pub(super) fn is(&self, text: &str) -> bool {
        *self.text == *text
    }

    /// True if a leading zero makes a difference in C.
    pub(super) fn is_octal(&self) -> bool {
        let digits = self.text.trim_end_matches(['u', 'U', 'l', 'L']);
        digits.starts_with('0') && digits.parse::<u128>().is_ok_and(|value| value > 7)
    }

    /// The bytes of a well-formed string or character of C.
    pub(super) fn unquoted(&self) -> Option<Vec<u8>> {
        let within = |quote| self.text.strip_prefix(quote)?.strip_suffix(quote);
        let (mut rest, mut out) = (within('"').or_else(|| within('\''))?, Vec::new());
        while let Some((plain, escape)) = rest.split_once('\\') {
            out.extend(plain.bytes());
            let (digits, radix, most) = match escape.chars().next()? {
                '0'..='7' => (escape, 8, 3),
                'x' => (&escape[1..], 16, usize::MAX),
                other => {
                    out.push(b"\x07\x08\x1b\x0c\n\r\t\x0b\\'\"?`"["abefnrtv\\'\"?`".find(other)?]);
                    rest = &escape[1..];
                    continue;
                }
            };
            let length = length_while(digits, |it| it.is_digit(radix)).min(most);
            out.push(u8::from_str_radix(&digits[..length], radix).ok()?);
            rest = &digits[length..];
        }
        out.extend(rest.bytes());
        Some(out)
    }

    /// An integer in the place of this token.
    pub(super) fn with_number(&self, number: i128) -> Token {
        Token { kind: Kind::Integer, text: number.to_string().into(), ..self.clone() }
    }
}

pub(super) struct Tokens<'t> {
    rest: &'t str,
    origin: Origin,
}

impl<'t> Tokens<'t> {
    pub(super) fn of(text: &'t str, file: usize) -> Self {
        Tokens { rest: text, origin: Origin { file, line: 1 } }
    }

    fn take_bytes(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(length);
        self.origin.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let mut follows_blank = false;
        while let Some(length) = blank_length(self.rest) {
            self.take_bytes(length);
            follows_blank = true;
        }
        let (rest, origin) = (self.rest, self.origin);
        let first = rest.chars().next()?;
        let (kind, length) = match first {
            '\n' => (Kind::LineEnd, 1),
            '0'..='9' => number(rest),
            '.' if rest[1..].starts_with(|next: char| next.is_ascii_digit()) => number(rest),
            '"' | '\'' | '`' => (Kind::Other, quoted_length(rest, first)),
            // A comment that is not closed. One token keeps the search for its end linear.
            '/' if rest.starts_with("/*") => (Kind::Other, rest.len()),
            _ if is_name_char(first) => (Kind::Word, length_while(rest, is_name_char)),
            _ if PAIRS.iter().any(|pair| rest.starts_with(pair)) => (Kind::Other, 2),
            _ => (Kind::Other, first.len_utf8()),
        };
        let text = self.take_bytes(length).into();
        Some(Token { kind, text, origin, follows_blank, is_of_definition: false, is_final: false })
    }
}

fn length_while(text: &str, holds: impl Fn(char) -> bool) -> usize {
    text.find(|next| !holds(next)).unwrap_or(text.len())
}

/// The length of the spaces, the comment or the escaped line end that `text` begins with.
fn blank_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(length_while(text, |next| next != '\n'));
    }
    if let Some(comment) = text.strip_prefix("/*") {
        return comment.find("*/").map(|end| end + 4);
    }
    if let Some(after) = text.strip_prefix('\\') {
        let next_line = after.strip_prefix('\r').unwrap_or(after).strip_prefix('\n')?;
        return Some(text.len() - next_line.len());
    }
    let spaces = length_while(text, |next| next.is_whitespace() && next != '\n');
    (spaces > 0).then_some(spaces)
}

/// Up to the closing quote, or else to the end of the line.
fn quoted_length(text: &str, quote: char) -> usize {
    let mut is_escaped = false;
    for (at, next) in text.char_indices().skip(1) {
        match next {
            '\n' if !is_escaped => return at,
            '\r' => {}
            _ if next == quote && !is_escaped => return at + 1,
            _ => is_escaped = !is_escaped && next == '\\',
        }
    }
    text.len()
}

fn number(text: &str) -> (Kind, usize) {
    let digits = |from: usize| length_while(&text[from..], |next| next.is_ascii_digit());
    let prefixed = match text.split_at_checked(2) {
        Some(("0x" | "0X", rest)) => length_while(rest, |it| it.is_ascii_hexdigit()),
        Some(("0b" | "0B", rest)) => length_while(rest, |it| it.is_digit(2)),
        _ => 0,
    };
    let whole = if prefixed > 0 { 2 + prefixed } else { digits(0) };
    let mut end = whole;
    for marks in [&["."][..], &["e", "e+", "e-", "E", "E+", "E-"]] {
        let has = |mark: &&&str| {
            text[end..].starts_with(**mark) && (**mark == "." || digits(end + mark.len()) > 0)
        };
        if let Some(mark) = marks.iter().find(has).filter(|_| prefixed == 0) {
            end += mark.len() + digits(end + mark.len());
        }
    }
    if end > whole {
        return (Kind::Real, end + usize::from(text[end..].starts_with(['f', 'F', 'l', 'L'])));
    }
    // A unit may follow without a space, as in `5us`.
    let word = &text[end..end + length_while(&text[end..], is_name_char)];
    let is_suffix = word.chars().all(|next| "uUlL".contains(next));
    (Kind::Integer, if is_suffix { end + word.len() } else { end })
}
