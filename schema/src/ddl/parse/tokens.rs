//! The parser's moves over tokens: looking ahead, taking an expected token, and resuming after an
//! error.

use std::ops::Range;

use super::{Lost, Parsed, Parser, TOP_WORDS};
use crate::ddl::error::did_you_mean;
use crate::ddl::missing::{self, Place};
use crate::ddl::token::Token;

impl Parser<'_, '_> {
    pub(super) fn word(&mut self, word: &str) -> Parsed<()> {
        match self.peek_word() {
            Some(found) if found == word => {
                self.advance();
                Ok(())
            }
            other => {
                let hint = other.and_then(|found| did_you_mean(found, [word]));
                self.expected(&[&format!("`{word}`")], hint)
            }
        }
    }

    pub(super) fn sign(&mut self, sign: char) -> Parsed<()> {
        if self.take_sign(sign) { Ok(()) } else { self.expected(&[&format!("`{sign}`")], None) }
    }

    /// Takes the `;` that ends a statement. A `;` missing at the end of a line is reported behind
    /// the last token, and then assumed, so that the next line is read.
    pub(super) fn end_of_statement(&mut self, expected: &[&str]) -> Parsed<()> {
        if self.take_sign(';') {
            return Ok(());
        }
        if !self.is_new_line() {
            return self.expected(expected, None);
        }
        let before = self.tokens[self.at - 1].span.end;
        let message = format!("`;` is missing before {}", self.peek().describe());
        self.errors.push(&(before..before), message, to_strings(expected), None);
        Ok(())
    }

    /// True if the token before stands on an earlier line.
    pub(super) fn is_new_line(&self) -> bool {
        let before = self.tokens[self.at - 1].span.end;
        // Tokens of one definition stand at the same place.
        self.errors.text()[before..self.span().start.max(before)].contains('\n')
    }

    pub(super) fn take_sign(&mut self, sign: char) -> bool {
        let found = *self.peek() == Token::Sign(sign);
        if found {
            self.advance();
        }
        found
    }

    /// Reports a word that stands here if there is nothing for it.
    pub(super) fn no_missing(&mut self, place: Place) -> Parsed<()> {
        match self.peek_word() {
            Some(word) if missing::instead_of(word, place).is_some() => self.missing(place),
            _ => Ok(()),
        }
    }

    pub(super) fn missing<T>(&mut self, place: Place) -> Parsed<T> {
        let (word, span) = (self.peek_word().unwrap_or_default().to_owned(), self.span());
        missing::report(&word, place, &span, self.errors);
        Err(Lost)
    }

    /// Reports an unexpected token and lists the expected ones.
    pub(super) fn expected<T>(&mut self, expected: &[&str], hint: Option<String>) -> Parsed<T> {
        let reported = |token: &Token| *token == Token::Bad;
        let after_bad = self.at > 0 && reported(&self.tokens[self.at - 1].token);
        if reported(self.peek()) || after_bad && *self.peek() == Token::End {
            return Err(Lost);
        }
        let message = format!("found {}", self.peek().describe());
        let span = self.span();
        self.errors.push(&span, message, to_strings(expected), hint);
        Err(Lost)
    }

    pub(super) fn peek(&self) -> &Token {
        &self.tokens[self.at].token
    }

    pub(super) fn peek_after(&self) -> &Token {
        &self.tokens[(self.at + 1).min(self.tokens.len() - 1)].token
    }

    pub(super) fn peek_word(&self) -> Option<&str> {
        match self.peek() {
            Token::Word(word) => Some(word),
            _ => None,
        }
    }

    pub(super) fn span(&self) -> Range<usize> {
        self.tokens[self.at].span.clone()
    }

    /// Goes on, but never past the end.
    pub(super) fn advance(&mut self) {
        self.at = (self.at + 1).min(self.tokens.len() - 1);
    }

    /// After an error in a member: goes behind its `;`, or before the `}` that shows it has none.
    pub(super) fn recover_member(&mut self) {
        loop {
            match self.peek() {
                Token::End | Token::Sign('}') => return,
                Token::Sign(';') => {
                    self.advance();
                    return;
                }
                _ => self.advance(),
            }
        }
    }

    /// After an error outside of a body or in an enum: goes to the next top word, behind the body
    /// of the abandoned declaration.
    pub(super) fn recover_top(&mut self, start: usize) {
        if self.at == start {
            self.advance();
        }
        let opened = self.tokens[start..self.at].iter().filter(|t| t.token == Token::Sign('{'));
        let closed = self.tokens[start..self.at].iter().filter(|t| t.token == Token::Sign('}'));
        let mut depth = opened.count().saturating_sub(closed.count());
        loop {
            match self.peek() {
                Token::End => return,
                Token::Sign('{') => depth += 1,
                Token::Sign('}') if depth <= 1 => {
                    self.advance();
                    return;
                }
                Token::Sign('}') => depth -= 1,
                Token::Sign(';') if depth == 0 => return,
                Token::Word(word) if depth == 0 && TOP_WORDS.contains(&word.as_str()) => return,
                _ => {}
            }
            self.advance();
        }
    }
}

fn to_strings(expected: &[&str]) -> Vec<String> {
    expected.iter().map(|text| (*text).to_owned()).collect()
}
