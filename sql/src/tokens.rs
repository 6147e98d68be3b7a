//! The tokens of SQL text, cut where SQLite cuts them, and the statements of a script.
//!
//! Nothing here judges syntax: text that is wrong gives tokens too, and SQLite finds the mistake.

use std::collections::HashMap;

use crate::{Error, ErrorKind};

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
        let (start, end, _) = next_statement(&mut tokens)?;
        Some((start, &script[start..end]))
    })
}

/// True if the text leaves no statement or comment open: a shell can run it and need not ask for
/// another line. That holds for text without any statement, too.
pub fn is_complete(script: &str) -> bool {
    let mut tokens = Tokens::new(script);
    let mut ends = std::iter::from_fn(|| next_statement(&mut tokens));
    ends.all(|(_, _, is_ended)| is_ended) && !tokens.has_open_comment
}

/// A name in double quotes, so that SQL reads it as it is.
pub fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The names of a statement's parameters, and the number of the one that starts at an offset.
type Parameters = (Vec<Option<String>>, HashMap<usize, usize>);

/// Numbers the parameters by SQLite's rules.
pub(crate) fn parameter_numbers(tokens: &[Token<'_>]) -> Result<Parameters, Error> {
    const PARAMETERS_MAX: usize = 32_766;
    let (mut names, mut numbers, mut known) = (Vec::new(), HashMap::new(), HashMap::new());
    for token in tokens.iter().filter(|token| token.kind == Kind::Parameter) {
        let number = match token.text.strip_prefix('?') {
            Some("") => names.len() + 1,
            Some(digits) => digits.parse().unwrap_or(0),
            None => *known.entry(token.text).or_insert(names.len() + 1),
        };
        if !(1..=PARAMETERS_MAX).contains(&number) {
            return Err(Error::new(ErrorKind::Statement, "too many SQL variables"));
        }
        names.resize(names.len().max(number), None);
        if token.text != "?" {
            names[number - 1].get_or_insert_with(|| token.text.to_owned());
        }
        numbers.insert(token.start, number);
    }
    Ok((names, numbers))
}

/// The start and end of the next statement, and whether a semicolon ends it.
fn next_statement(tokens: &mut Tokens<'_>) -> Option<(usize, usize, bool)> {
    let first = tokens.find(|token| !token.is(";"))?;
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
    pub(crate) depth: usize,
}

impl Token<'_> {
    /// True if it is this keyword or sign.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    pub(crate) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// The name that it spells. SQLite takes a text for a name where only a name can stand.
    pub(crate) fn name(&self) -> Option<String> {
        match self.kind {
            Kind::Word => Some(self.text.to_owned()),
            Kind::Quoted | Kind::Text => match self.text.split_at(1) {
                ("[", rest) => rest.strip_suffix(']').map(str::to_owned),
                (quote, rest) => Some(rest.strip_suffix(quote)?.replace(&quote.repeat(2), quote)),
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
            b':' | b'@' | b'$' | b'#' => (Kind::Parameter, run(is_of_name)),
            b'0'..=b'9' => (Kind::Number, run(|byte| is_of_name(byte) || byte == b'.')),
            byte if is_of_name(byte) => (Kind::Word, run(is_of_name)),
            _ => (Kind::Sign, 1),
        };
        let (start, text) = (self.at, &self.text[self.at..self.at + length]);
        self.at += length;
        self.depth = self.depth.saturating_sub(usize::from(text == ")"));
        let depth = self.depth;
        self.depth += usize::from(text == "(");
        Some(Token { kind, text, start, depth })
    }
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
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
