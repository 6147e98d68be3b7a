//! DDL text to tokens, each with its place. Blanks, comments (`//`, `/* */`) and definitions
//! (`define`) end here.

use std::ops::Range;

use winnow::combinator::{alt, delimited, fail, opt, preceded, repeat};
use winnow::error::EmptyError;
use winnow::prelude::*;
use winnow::stream::{LocatingSlice, Location};
use winnow::token::{any, none_of, one_of, take_till, take_until, take_while};

use super::define::Definitions;
use super::error::Errors;

/// One token.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    /// A name or a word of the language: which of them depends on where it stands.
    Word(String),
    /// A name in backticks, escapes resolved.
    Quoted(String),
    /// A whole number without sign; `None` if it is too large for any type.
    Number(Option<u64>),
    /// A number with point or exponent, as written.
    Float(String),
    /// Text in quotes, escapes resolved.
    Text(String),
    /// One of the signs `; { } < > [ ] , = . -`.
    Sign(char),
    /// Characters that form no token; they were reported already.
    Bad,
    /// The end of the text.
    End,
}

impl Token {
    /// The token as an error names it.
    pub(crate) fn describe(&self) -> String {
        match self {
            Token::Word(word) => format!("`{word}`"),
            Token::Quoted(_) => "a name in backticks".to_owned(),
            Token::Number(Some(number)) => format!("number {number}"),
            Token::Number(None) => "a number of more than 64 bits".to_owned(),
            Token::Float(text) => format!("number {text}"),
            Token::Text(_) => "text in quotes".to_owned(),
            Token::Sign(sign) => format!("`{sign}`"),
            Token::Bad => "invalid characters".to_owned(),
            Token::End => "the end of the text".to_owned(),
        }
    }
}

/// A token and where it stands, in bytes of the text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Spanned {
    pub(crate) token: Token,
    pub(crate) span: Range<usize>,
}

type Input<'t> = LocatingSlice<&'t str>;

/// All tokens of the text, [`Token::End`] last. Characters that form no token are reported.
pub(crate) fn tokens(text: &str, errors: &mut Errors<'_>) -> Vec<Spanned> {
    let mut input = LocatingSlice::new(text);
    let mut definitions = Definitions::default();
    let mut tokens = Vec::new();
    loop {
        blanks(&mut input);
        let start = input.current_token_start();
        if start == text.len() || errors.are_enough() {
            definitions.end(errors);
            tokens.push(Spanned { token: Token::End, span: text.len()..text.len() });
            return tokens;
        }
        if text[start..].starts_with('#') {
            let end = definitions.read(text, start, errors);
            input.next_slice(end - start);
        } else {
            let found = next(text, &mut input, errors);
            definitions.add(&mut tokens, found, errors);
        }
    }
}

/// The tokens of a part of the text that is a line for a preprocessor. Parentheses mean nothing
/// there: their content is one unit already.
pub(crate) fn in_definition(
    text: &str,
    part: Range<usize>,
    errors: &mut Errors<'_>,
) -> Vec<Spanned> {
    let text = &text[..part.end];
    let mut input = LocatingSlice::new(text);
    input.next_slice(part.start);
    let mut tokens = Vec::new();
    loop {
        blanks(&mut input);
        let start = input.current_token_start();
        if start == text.len() || errors.are_enough() {
            return tokens;
        }
        if text[start..].starts_with(['(', ')', '\\']) {
            input.next_slice(1);
        } else {
            tokens.push(next(text, &mut input, errors));
        }
    }
}

/// The token that the input begins with.
fn next(text: &str, input: &mut Input<'_>, errors: &mut Errors<'_>) -> Spanned {
    let start = input.current_token_start();
    let token = token.parse_next(input).unwrap_or_else(|_| {
        skip_bad_characters(text, input, errors);
        Token::Bad
    });
    Spanned { token, span: start..input.current_token_start() }
}

fn blanks(input: &mut Input<'_>) {
    // The usual case, without the cost of trying each parser.
    let spaces = input.bytes().take_while(|byte| matches!(byte, b' ' | b'\n')).count();
    input.next_slice(spaces);
    if input.bytes().next().is_some_and(|byte| byte.is_ascii_graphic() && byte != b'/') {
        return;
    }
    let blank = alt((
        take_while(1.., char::is_whitespace).void(),
        ("//", take_till(0.., '\n')).void(),
        ("/*", take_until(0.., "*/"), "*/").void(),
    ));
    let all: Result<(), EmptyError> = repeat(0.., blank).parse_next(input);
    all.expect("nothing at all is also blank");
}

fn token(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    // Only the last parser leaves the input where it failed, so none with quotes is the last.
    alt((word, sign, number, text, quoted_name, fail)).parse_next(input)
}

fn word(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    let letter = |char: char| char.is_alphabetic() || char == '_';
    (one_of(letter), take_while(0.., is_name_char))
        .take()
        .map(|word: &str| Token::Word(word.to_owned()))
        .parse_next(input)
}

/// Whether a name may have this character after its first, which is a letter or `_`.
#[inline]
pub fn is_name_char(char: char) -> bool {
    if char.is_ascii() {
        return char.is_ascii_alphanumeric() || char == '_';
    }
    // Accents, viramas and tone marks are parts of words, although Unicode calls them no letters.
    let is_mark = match u32::from(char) {
        0x300..=0x36f | 0xdca | 0xe47..=0xe4e | 0xec8..=0xecc | 0x3099 | 0x309a => true,
        0x1037 | 0x1039 | 0x103a | 0x17c9..=0x17d3 => true,
        // The nine Indian scripts have their nukta and virama at the same places.
        code @ 0x900..=0xd7f => matches!(code & 0x7f, 0x3c | 0x4d),
        _ => false,
    };
    char.is_alphabetic() || is_mark
}

fn number(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    alt((hexadecimal, float, decimal)).parse_next(input)
}

fn hexadecimal(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    preceded(alt(("0x", "0X")), take_while(1.., |char: char| char.is_ascii_hexdigit()))
        .map(|digits: &str| Token::Number(u64::from_str_radix(digits, 16).ok()))
        .parse_next(input)
}

fn decimal(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    digits.map(|digits: &str| Token::Number(digits.parse().ok())).parse_next(input)
}

fn float(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    let fraction = (".", digits).void();
    let exponent = || (one_of(['e', 'E']), opt(one_of(['+', '-'])), digits).void();
    (digits, alt(((fraction, opt(exponent())).void(), exponent())))
        .take()
        .map(|text: &str| Token::Float(text.to_owned()))
        .parse_next(input)
}

fn digits<'t>(input: &mut Input<'t>) -> Result<&'t str, EmptyError> {
    take_while(1.., |char: char| char.is_ascii_digit()).parse_next(input)
}

fn text(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    alt((quoted('"'), quoted('\''))).map(Token::Text).parse_next(input)
}

fn quoted_name(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    // No name has a NUL, since SQLite and Python end names there.
    quoted('`').verify(|name: &String| !name.contains('\0')).map(Token::Quoted).parse_next(input)
}

fn quoted<'t>(quote: char) -> impl Parser<Input<'t>, String, EmptyError> {
    let escaped = preceded(
        '\\',
        any.verify_map(|char| match char {
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            '0' => Some('\0'),
            '\\' | '\'' | '"' | '`' => Some(char),
            _ => None,
        }),
    );
    let plain = none_of(move |char| char == quote || char == '\\' || char == '\n');
    delimited(quote, repeat(0.., alt((escaped, plain))), quote)
}

fn sign(input: &mut Input<'_>) -> Result<Token, EmptyError> {
    one_of([';', '{', '}', '<', '>', '[', ']', ',', '=', '.', '-'])
        .map(Token::Sign)
        .parse_next(input)
}

/// A hint for a character that has a meaning in other languages.
fn instead_of(char: char) -> &'static str {
    match char {
        '(' | ')' => "sizes and types go in `<>`, as in `char<20>`",
        ':' => "a field is declared as in `string name;`, with the type first",
        '?' | '|' => "to allow null, write `nullable` before the field's type",
        '*' | '&' => "`ref<class>` refers to a record of the class",
        '`' => "close the name with another backtick on the same line",
        _ => "names are made of letters, 0-9 and _",
    }
}

fn skip_bad_characters(text: &str, input: &mut Input<'_>, errors: &mut Errors<'_>) {
    let start = input.current_token_start();
    let rest = &text[start..];
    let line_bytes = rest.find('\n').unwrap_or(rest.len());
    let char = rest.chars().next().expect("the end of the text was seen before");
    let (length, message, hint) = if rest.starts_with("/*") {
        (rest.len(), "unterminated comment".to_owned(), "close it with `*/`")
    } else if char == '"' || char == '\'' {
        let message = "the quoted text is not closed on its line, or has an unknown escape";
        (line_bytes, message.to_owned(), "escapes are \\n \\r \\t \\0 \\\\ \\' \\\"")
    } else {
        // SQL has sizes in parentheses, and they would have errors of their own.
        let closed = rest[..line_bytes].find(')').filter(|_| char == '(').map(|at| at + 1);
        let length = closed.unwrap_or(char.len_utf8());
        (length, format!("unexpected character {char:?}"), instead_of(char))
    };
    let shown = if rest.starts_with("/*") { 2 } else { length };
    errors.add_with_hint(&(start..start + shown), message, Some(hint.to_owned()));
    let skipped = &rest[..length];
    let taken: Result<&str, EmptyError> = winnow::token::literal(skipped).parse_next(input);
    taken.expect("the input starts with its own rest");
}
