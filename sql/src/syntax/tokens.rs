//! The tokens of SQL text, cut where SQLite cuts them, and the statements of a script.
//!
//! Nothing here judges syntax: text that is wrong gives tokens too, and SQLite finds the mistake.

use std::borrow::Cow;
use std::collections::HashMap;

use super::wrong;
use crate::Error;

/// SQLite's limit.
pub(crate) const PARAMETERS_MAX: usize = 32_766;

/// The statements of a script, each with its offset in bytes, without their semicolons and without
/// the comments between them. The last one needs no semicolon.
///
/// ```
/// let script = "SELECT ';'; -- one\nSELECT 2";
/// let statements: Vec<_> = quorate_sql::split(script).collect();
/// assert_eq!(statements, [(0, "SELECT ';'"), (19, "SELECT 2")]);
/// ```
pub fn split(script: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut tokens = Tokens::new(script);
    std::iter::from_fn(move || {
        let (start, end, _) = next_statement(&mut tokens, drop)?;
        Some((start, &script[start..end]))
    })
}

/// True if the text leaves no statement or comment open: a shell can run it and need not ask for
/// another line. That holds for text without any statement, too.
pub fn is_complete(script: &str) -> bool {
    let mut tokens = Tokens::new(script);
    let mut ends = std::iter::from_fn(|| next_statement(&mut tokens, drop));
    ends.all(|(_, _, is_ended)| is_ended) && !tokens.has_open_comment
}

/// A name in double quotes, so that SQL reads it as it is.
pub fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A text in single quotes.
pub(crate) fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The tokens of the one statement in `sql`, without its semicolon.
pub(super) fn of_statement(sql: &str) -> Result<Vec<Token<'_>>, Error> {
    if let Some(at) = sql.find('\0') {
        // SQLite would stop there, and might miss a WHERE.
        let message = "the statement contains a NUL character. Pass such text as a parameter";
        return Err(wrong(message, at));
    }
    let mut rest = Tokens::new(sql);
    let mut tokens = Vec::with_capacity((sql.len() / 4).min(256));
    next_statement(&mut rest, |token| tokens.push(token));
    match rest.find(|token| !token.is(";")) {
        Some(next) => Err(wrong("only one statement can be run at a time", next.start)),
        None => Ok(tokens),
    }
}

/// Numbers the parameters by SQLite's rules, and returns the greatest number.
pub(super) fn number_parameters(tokens: &mut [Token<'_>]) -> Result<usize, Error> {
    let mut greatest = 0;
    let mut known = HashMap::new();
    for token in tokens.iter_mut().filter(|token| token.kind == Kind::Parameter) {
        let number = match token.text.strip_prefix('?') {
            Some("") => greatest + 1,
            Some(digits) => digits.parse().unwrap_or(0),
            None => *known.entry(token.text).or_insert(greatest + 1),
        };
        if !(1..=PARAMETERS_MAX).contains(&number) {
            let message = match token.text.len() > 1 && token.text.starts_with('?') {
                true => format!("variable number must be between ?1 and ?{PARAMETERS_MAX}"),
                false => "too many SQL variables".to_owned(),
            };
            return Err(wrong(&message, token.start));
        }
        greatest = greatest.max(number);
        token.parameter = number - 1;
    }
    Ok(greatest)
}

/// The start and end of the next statement, and whether a semicolon ends it.
fn next_statement<'a>(
    tokens: &mut Tokens<'a>,
    mut keep: impl FnMut(Token<'a>),
) -> Option<(usize, usize, bool)> {
    let first = tokens.find(|token| !token.is(";"))?;
    keep(first);
    // The statements in the body of a trigger must not be run as statements of the script.
    let mut ahead =
        tokens.clone().skip_while(|token| token.is_any(&["CREATE", "TEMP", "TEMPORARY"]));
    let is_trigger =
        first.is_any(&["CREATE", "EXPLAIN"]) && ahead.next().is_some_and(|word| word.is("TRIGGER"));
    let (mut before, mut last) = (first, first);
    for token in tokens {
        if token.is(";") && (!is_trigger || before.is(";") && last.is("END")) {
            return Some((first.start, last.end(), true));
        }
        keep(token);
        (before, last) = (last, token);
    }
    Some((first.start, last.end(), false))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword, or a name without quotes.
    Word,
    /// A name in quotes or brackets.
    Quoted,
    Text,
    Blob,
    Number,
    Parameter,
    Sign,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
    pub(crate) start: usize,
    /// How many parentheses are open around it.
    pub(super) depth: usize,
    /// For a parameter in a tree, its position among the statement's values.
    pub(crate) parameter: usize,
}

impl<'a> Token<'a> {
    /// True if it is this keyword or sign.
    #[inline]
    pub(crate) fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    #[inline]
    pub(crate) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// The name that it spells. SQLite takes a text for a name where only a name can stand.
    pub(crate) fn name(&self) -> Option<Cow<'a, str>> {
        match self.kind {
            Kind::Word => Some(self.text.into()),
            Kind::Quoted | Kind::Text => match self.text.split_at(1) {
                ("[", rest) => rest.strip_suffix(']').map(Cow::from),
                (quote, rest) => Some(match rest.strip_suffix(quote)? {
                    name if name.contains(quote) => name.replace(&quote.repeat(2), quote).into(),
                    name => name.into(),
                }),
            },
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Tokens<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    has_open_comment: bool,
}

impl<'a> Tokens<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Tokens { text, at: 0, depth: 0, has_open_comment: false }
    }

    fn skip_blanks(&mut self) {
        loop {
            let rest = &self.text[self.at..];
            self.at += match rest.as_bytes() {
                [b' ' | b'\t' | b'\n' | b'\r' | 0x0C, ..] => 1,
                [0xEF, 0xBB, 0xBF, ..] => 3,
                [b'-', b'-', ..] => rest.find('\n').unwrap_or(rest.len()),
                [b'/', b'*', ..] => {
                    let end = rest[2..].find("*/");
                    self.has_open_comment = end.is_none();
                    end.map_or(rest.len(), |end| end + 4)
                }
                _ => return,
            };
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_blanks();
        let rest = &self.text.as_bytes()[self.at..];
        let run = |is_part: fn(u8) -> bool| {
            1 + rest[1..].iter().take_while(|byte| is_part(**byte)).count()
        };
        let (kind, length) = match *rest.first()? {
            b'\'' => (Kind::Text, quoted_length(rest)),
            b'"' | b'`' => (Kind::Quoted, quoted_length(rest)),
            b'[' => (Kind::Quoted, rest.len().min(run(|byte| byte != b']') + 1)),
            b'?' => (Kind::Parameter, run(|byte| byte.is_ascii_digit())),
            b':' | b'@' | b'$' | b'#' => (Kind::Parameter, parameter_length(rest)),
            b'0'..=b'9' => (Kind::Number, number_length(rest)),
            b'.' if rest.get(1).is_some_and(u8::is_ascii_digit) => {
                (Kind::Number, number_length(rest))
            }
            b'x' | b'X' if rest.get(1) == Some(&b'\'') => {
                let digits = rest[2..].iter().position(|byte| *byte == b'\'');
                (Kind::Blob, digits.map_or(rest.len(), |digits| digits + 3))
            }
            byte if is_of_name(byte) => (Kind::Word, run(is_of_name)),
            _ => (Kind::Sign, sign_length(rest)),
        };
        let (start, text) = (self.at, &self.text[self.at..self.at + length]);
        self.at += length;
        self.depth = self.depth.saturating_sub(usize::from(text == ")"));
        let depth = self.depth;
        self.depth += usize::from(text == "(");
        Some(Token { kind, text, start, depth, parameter: 0 })
    }
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

fn sign_length(bytes: &[u8]) -> usize {
    match bytes {
        [b'-', b'>', b'>', ..] => 3,
        [b'<' | b'>' | b'=' | b'!', b'=', ..] | [b'<' | b'>' | b'-', b'>', ..] => 2,
        [b'<', b'<', ..] | [b'|', b'|', ..] => 2,
        _ => 1,
    }
}

fn number_length(bytes: &[u8]) -> usize {
    let is_hexadecimal = matches!(bytes, [b'0', b'x' | b'X', ..]);
    let is_part = |at: &usize| match bytes[at - 1..] {
        [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => !is_hexadecimal,
        _ => is_of_name(bytes[*at]) || bytes[*at] == b'.',
    };
    1 + (1..bytes.len()).take_while(is_part).count()
}

/// As in Tcl, a name may have `::` in it, and may end with a word in parentheses.
fn parameter_length(bytes: &[u8]) -> usize {
    let mut at = 1;
    loop {
        match &bytes[at..] {
            [byte, ..] if is_of_name(*byte) => at += 1,
            [b':', b':', ..] => at += 2,
            [b'(', rest @ ..] if at > 1 => {
                let word = rest.iter().take_while(|it| **it != b')' && !it.is_ascii_whitespace());
                let length = word.count();
                return at + 1 + length + usize::from(rest.get(length) == Some(&b')'));
            }
            _ => return at,
        }
    }
}

fn quoted_length(bytes: &[u8]) -> usize {
    let mut at = 1;
    while at < bytes.len() {
        if bytes[at] == bytes[0] {
            if bytes.get(at + 1) != Some(&bytes[0]) {
                return at + 1;
            }
            at += 1;
        }
        at += 1;
    }
    bytes.len()
}
