//! Reads the statements that have no expressions, straight from their tokens.

use super::{Token, wrong};
use crate::{Error, ErrorKind};

pub(super) struct Reader<'t>(pub(super) &'t [Token<'t>]);

impl Reader<'_> {
    /// Takes these keywords if all of them come next.
    pub(super) fn take(&mut self, words: &str) -> bool {
        let mut rest = self.0.iter();
        let is_there = words.split(' ').all(|word| rest.next().is_some_and(|next| next.is(word)));
        if is_there {
            self.0 = rest.as_slice();
        }
        is_there
    }

    pub(super) fn name(&mut self) -> Result<String, Error> {
        let name = self.0.first().and_then(Token::name).ok_or_else(|| self.unexpected())?;
        self.0 = &self.0[1..];
        Ok(name.into_owned())
    }

    pub(super) fn expect(&mut self, words: &str) -> Result<(), Error> {
        if self.take(words) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn expect_end(&self) -> Result<(), Error> {
        if self.0.is_empty() { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn unexpected(&self) -> Error {
        match self.0.first() {
            Some(token) => wrong(&format!("near {:?}: syntax error", token.text), token.start),
            None => Error::new(ErrorKind::Statement, "incomplete input"),
        }
    }
}
