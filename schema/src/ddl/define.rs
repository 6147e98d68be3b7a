//! Lines that begin with `#`, as most schemas written for eXtremeDB have them.
//!
//! ```text
//! #define name tokens     the name stands for the tokens from here on
//! #undef name             not any more
//! #ifdef name  .. #else .. #endif      what is between counts if there is such a name, or else not
//! #ifndef name .. #else .. #endif
//! ```
//!
//! Such a line goes on in the next one if it ends with a backslash.
//!
//! The meaning of a name is looked up where it is used, so definitions may use later ones. Within
//! its own meaning a name stands for itself, as in C.

use std::collections::HashMap;
use std::ops::Range;

use super::error::Errors;
use super::token::{Spanned, Token, in_definition};

/// How deep definitions may use each other.
const MAX_DEPTH: usize = 32;

/// How many tokens all uses together may stand for: a few lines could make any number.
const MAX_TOKENS: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Definitions {
    by_name: HashMap<String, Vec<Token>>,
    /// How many tokens they have stood for.
    used: usize,
    /// Each `#ifdef` and the like whose text counts, up to its `#endif`.
    open: Vec<Range<usize>>,
}

impl Definitions {
    /// Reads the line that begins with `#` at `start`, and gives where the text goes on.
    pub(crate) fn read(&mut self, text: &str, start: usize, errors: &mut Errors<'_>) -> usize {
        let end = line_end(text, start);
        let shown = start..start + text[start..end].trim_end().len();
        let directive = directive(&text[start..end]);
        if directive == "include" {
            let hint = "paste the contents of that file here".to_owned();
            errors.add_with_hint(&shown, "`#include` is not supported", Some(hint));
            return end;
        }
        let mut words = in_definition(text, start + 1..end, errors).into_iter().skip(1);
        let name = match words.next() {
            Some(Spanned { token: Token::Word(name), span }) => Some((name, span.end)),
            _ => None,
        };
        match (directive, name) {
            ("define", Some((_, behind))) if text[behind..].starts_with('(') => {
                let hint = "expand it by hand".to_owned();
                let message = "a macro with parameters is not supported";
                errors.add_with_hint(&shown, message, Some(hint));
            }
            ("define", Some((name, _))) => {
                self.by_name.insert(name, words.map(|word| word.token).collect());
            }
            ("undef", Some((name, _))) => {
                self.by_name.remove(&name);
            }
            ("ifdef" | "ifndef", Some((name, _))) => {
                if self.by_name.contains_key(&name) == (directive == "ifdef") {
                    self.open.push(shown);
                } else {
                    let skipped = skipped(text, end);
                    if skipped.is_none_or(|(_, is_else)| is_else) {
                        self.open.push(shown);
                    }
                    return skipped.map_or(text.len(), |(next, _)| next);
                }
            }
            ("else", None) if !self.open.is_empty() => {
                let Some((next, _)) = skipped(text, end) else { return text.len() };
                self.open.pop();
                return next;
            }
            ("endif", None) if !self.open.is_empty() => {
                self.open.pop();
            }
            ("else" | "endif", _) => errors.add(&shown, "this directive has no matching `#ifdef`"),
            _ => {
                let hint =
                    "the supported directives are #define, #undef, #ifdef, #ifndef, #else and \
                     #endif"
                        .to_owned();
                let message = "this preprocessor directive is not supported";
                errors.add_with_hint(&shown, message, Some(hint));
            }
        }
        end
    }

    /// The text has ended.
    pub(crate) fn end(&self, errors: &mut Errors<'_>) {
        for open in &self.open {
            errors.add(open, "this directive has no matching `#endif`");
        }
    }

    /// Adds a token of the text, or the tokens of its definition.
    pub(crate) fn add(
        &mut self,
        tokens: &mut Vec<Spanned>,
        found: Spanned,
        errors: &mut Errors<'_>,
    ) {
        match &found.token {
            Token::Word(name) if self.by_name.contains_key(name) => {
                let Definitions { by_name, used, .. } = self;
                let mut uses =
                    Uses { by_name, used, span: &found.span, within: Vec::new(), tokens };
                if let Err(TooMany(message)) = uses.expand(&found.token) {
                    errors.add(&found.span, message);
                    tokens.push(Spanned { token: Token::Bad, span: found.span });
                }
            }
            _ => tokens.push(found),
        }
    }
}

/// The uses of definitions at one place of the text.
struct Uses<'d> {
    by_name: &'d HashMap<String, Vec<Token>>,
    used: &'d mut usize,
    span: &'d Range<usize>,
    /// The defined names that are being expanded, to find a definition that contains itself.
    within: Vec<&'d str>,
    tokens: &'d mut Vec<Spanned>,
}

/// Why a name does not get its meaning.
struct TooMany(String);

impl<'d> Uses<'d> {
    fn expand(&mut self, token: &Token) -> Result<(), TooMany> {
        *self.used += 1; // also what stands for nothing, or a few lines would take for ever
        if *self.used > MAX_TOKENS {
            return Err(TooMany(format!("macros expand to more than {MAX_TOKENS} tokens")));
        }
        let defined = match token {
            Token::Word(name) => self.by_name.get_key_value(name),
            _ => None,
        };
        match defined {
            Some((name, meaning)) if !self.within.contains(&name.as_str()) => {
                if self.within.len() == MAX_DEPTH {
                    return Err(TooMany(format!("macros nest deeper than {MAX_DEPTH}")));
                }
                self.within.push(name);
                for token in meaning {
                    self.expand(token)?;
                }
                self.within.pop();
            }
            _ => self.tokens.push(Spanned { token: token.clone(), span: self.span.clone() }),
        }
        Ok(())
    }
}

/// The word behind the `#` of a line.
fn directive(line: &str) -> &str {
    let word = line.trim_start_matches('#').trim_start();
    let end = word.find(|char: char| !char.is_ascii_alphabetic()).unwrap_or(word.len());
    &word[..end]
}

/// Goes over text that does not count: from the end of a line to that of the `#endif` or, as it
/// says then, the `#else` that belongs to it; none if there is neither.
fn skipped(text: &str, from: usize) -> Option<(usize, bool)> {
    let (mut at, mut depth) = (from, 0_usize);
    loop {
        let blanks = text[at..].len() - text[at..].trim_start().len();
        at += blanks;
        if at == text.len() {
            return None;
        }
        let end = line_end(text, at);
        if text[at..].starts_with('#') {
            match directive(&text[at..end]) {
                "ifdef" | "ifndef" | "if" => depth += 1,
                "else" if depth == 0 => return Some((end, true)),
                "endif" if depth == 0 => return Some((end, false)),
                "endif" => depth -= 1,
                _ => {}
            }
        }
        at = end;
    }
}

/// Where the line ends that begins at `start`: not within a comment, nor behind a backslash.
fn line_end(text: &str, start: usize) -> usize {
    let mut at = start;
    loop {
        let rest = &text[at..];
        let Some(next) = rest.find(['\n', '/', '\\']) else { return text.len() };
        at += next;
        let rest = &text[at..];
        if rest.starts_with('\n') {
            return at;
        }
        at += if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |close| close + 2)
        } else if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("\\\r\n") {
            3
        } else if rest.starts_with("\\\n") {
            2
        } else {
            1
        };
    }
}
