//! The syntax of the rules of expiry. Each begins as no field can, so its words are not reserved.

use super::{Lost, Parsed, Parser};
use crate::DurationError;
use crate::ddl::marks::hidden_name;
use crate::ddl::syntax::{ClassSyntax, Name, RuleSyntax};
use crate::ddl::token::Token;
use crate::expiry::{RuleKind, nanos_of};

impl Parser<'_, '_> {
    pub(super) fn is_rule(&self) -> bool {
        matches!(self.peek_word(), Some("expires" | "keep" | "TTL_clock_time" | "TTL_count"))
            && !matches!(self.peek_after(), Token::Word(_) | Token::Quoted(_))
    }

    pub(super) fn rule(&mut self, class: &mut ClassSyntax) -> Parsed<()> {
        let word = self.name("a rule")?;
        let hidden = |kind| Name::at(hidden_name(kind), word.span.clone());
        let mut next = &["`;`"][..];
        let (kind, field, limit) = match &*word.text {
            "TTL_clock_time" => (RuleKind::Expires, hidden(RuleKind::Expires), self.time()?),
            "TTL_count" => (RuleKind::Keep, hidden(RuleKind::Keep), self.count()?),
            "keep" => {
                let count = self.count()?;
                self.word("by")?;
                (RuleKind::Keep, self.ruling_field()?, count)
            }
            _ => {
                let (field, mut after) = (self.ruling_field()?, 0);
                if self.peek_word() == Some("after") {
                    self.advance();
                    after = self.time()?;
                } else {
                    next = &["`after`", "`;`"];
                }
                (RuleKind::Expires, field, after)
            }
        };
        if class.rules.iter().any(|rule| rule.kind == kind) {
            self.errors
                .add(&word.span, "a class can have only one expiry rule by time and one by count");
            return Err(Lost);
        }
        class.rules.push(RuleSyntax { kind, field, limit });
        self.end_of_statement(next)
    }

    fn ruling_field(&mut self) -> Parsed<Name> {
        self.sign('<')?;
        let field = self.any_name("the name of a field")?;
        if !self.take_sign('>') {
            let hint = "a rule must use a single top-level field of the class, in ascending order";
            return self.expected(&["`>`"], Some(hint.to_owned()));
        }
        Ok(field)
    }

    fn count(&mut self) -> Parsed<u64> {
        let Token::Number(Some(count)) = *self.peek() else {
            return self.expected(&["a number of records"], None);
        };
        self.advance();
        Ok(count)
    }

    /// In nanoseconds. No unit is assumed: a wrong guess would delete records early.
    fn time(&mut self) -> Parsed<u64> {
        let nanos = match (self.peek(), self.peek_after()) {
            (Token::Number(count), Token::Word(unit)) => nanos_of(count.unwrap_or(u64::MAX), unit),
            _ => Err(DurationError::Malformed),
        };
        let span = self.span();
        let nanos = nanos.inspect_err(|error| self.errors.add(&span, error.to_string()));
        let nanos = nanos.map_err(|_| Lost)?;
        self.advance();
        self.advance();
        Ok(nanos)
    }
}
