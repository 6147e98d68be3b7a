//! Replaces each constant expression by its value, wherever it stands.
//!
//! A default gets its value in C. Sizes, limits and the numbers of enums keep the values of earlier
//! releases, because stored data depends on them.

use std::rc::Rc;

use super::defaults::Field;
use super::expression::{PREFIXES, Rules, evaluate, released, undefined};
use super::scope::Scope;
use super::tokens::{Kind, Token};
use super::{Fault, NOT_UTF8};

/// The operators that cannot follow a name in a schema.
const AFTER_NUMBERS: [&str; 9] = ["+", "-", "*", "/", "%", "<<", "&", "|", "^"];
/// The types with a number in `<>`.
const SIZED: [&str; 7] = ["char", "nchar", "wchar", "binary", "varbinary", "signed", "unsigned"];

pub(super) struct Folder<'w> {
    pub(super) scope: Scope,
    pub(super) warnings: &'w mut Vec<Fault>,
    /// The tokens without expressions.
    pub(super) out: Vec<Token>,
    pub(super) has_expressions: bool,
    /// True if a default differs from that of earlier releases.
    pub(super) has_new_values: bool,
    /// Where the current statement begins in `out`.
    statement: usize,
    angles: usize,
    /// Some in the body of an enum.
    member: Option<Member>,
}

/// The current member of an enum.
#[derive(Default)]
struct Member {
    name: Option<Rc<str>>,
    stored: i128,
    in_c: i128,
}

impl<'w> Folder<'w> {
    pub(super) fn new(scope: Scope, warnings: &'w mut Vec<Fault>) -> Self {
        let (out, has_expressions, has_new_values, statement, angles, member) = Default::default();
        Folder { scope, warnings, out, has_expressions, has_new_values, statement, angles, member }
    }

    pub(super) fn fold(&mut self, mut rest: &[Token]) -> Result<(), Fault> {
        if let Some(token) = rest.iter().find(|it| it.text.contains(NOT_UTF8)) {
            return Err(Fault::at(token, "this text is not valid UTF-8. Save its file as UTF-8"));
        }
        while let [first, ..] = rest {
            let prefixes = rest.iter().take_while(|it| PREFIXES.contains(&&*it.text)).count();
            let (used, after) = match self.literal(rest, rest.get(prefixes))? {
                Some((text, length)) => {
                    self.has_expressions |= length > 1 || !first.is(&text);
                    self.out.push(Token { kind: Kind::Other, text: text.into(), ..first.clone() });
                    (&[][..], &rest[length..])
                }
                None => rest.split_at(prefixes.max(1)),
            };
            used.iter().for_each(|token| self.pass(token));
            rest = after;
        }
        Ok(())
    }

    /// The literal and the length of the expression that `rest` begins with, if it does.
    fn literal(
        &mut self,
        rest: &[Token],
        operand: Option<&Token>,
    ) -> Result<Option<(String, usize)>, Fault> {
        let Some(operand) = operand else { return Ok(None) };
        if self.out.last().is_some_and(|last| last.is("="))
            && self.member.is_none()
            && let Some(field) = Field::of(&self.out[self.statement..])
        {
            let is_inside = |it: &&Token| !matches!(&*it.text, ";" | "," | "}" | "=");
            let length = rest.iter().take_while(is_inside).count();
            if let Some(text) = self.default(&rest[..length], field)? {
                return Ok(Some((text, length)));
            }
            if operand.kind != Kind::Integer {
                return Ok(None);
            }
        }
        if operand.kind != Kind::Integer && !self.begins_number(operand, rest) {
            return Ok(None);
        }
        if let Some(name) = self.out.last().filter(|last| last.kind == Kind::Word)
            && AFTER_NUMBERS.contains(&&*rest[0].text)
        {
            return Err(undefined(name));
        }
        self.stored_number(rest).map(|(value, length)| Some((value.to_string(), length)))
    }

    /// True for a member, a cast or a character in a place where it cannot be anything else.
    fn begins_number(&self, operand: &Token, rest: &[Token]) -> bool {
        let is_member = self.scope.members.contains_key(&operand.text);
        let is_place = match &self.out[self.statement..] {
            [.., ty, open] if open.is("<") => SIZED.contains(&&*ty.text),
            [.., last] if last.is("=") => self.member.is_some() || !is_member,
            [rule] => matches!(&*rule.text, "TTL_count" | "TTL_clock_time"),
            [.., last] => last.is("["),
            [] => false,
        };
        let is_cast = rest[0].kind != Kind::Word
            && self.scope.type_named(std::slice::from_ref(operand)).is_some();
        is_place && (is_member || is_cast || operand.is("sizeof") || operand.text.starts_with('\''))
    }

    fn stored_number(&mut self, rest: &[Token]) -> Result<(i128, usize), Fault> {
        let in_c = evaluate(rest, &self.scope, Rules::C, self.angles > 0);
        let value_in_c = in_c.as_ref().ok().and_then(|(value, _)| value.integer());
        let (value, length) = match released(rest, &self.scope, self.angles > 0) {
            Some(found) => found,
            None => {
                let (_, length) = in_c?;
                // Otherwise `char<N + 1>` could be shorter than `char<N>`.
                if let Some(octal) = rest[..length].iter().find(|it| it.is_octal()) {
                    let why = "is octal in C, but decimal here. Write it without the leading zero";
                    return Err(Fault::at(octal, format!("{} {why}", octal.text)));
                }
                (value_in_c.ok_or_else(|| Fault::at(&rest[0], "expected an integer"))?, length)
            }
        };
        let subject = match (rest[..length].iter().find(|it| it.is_octal()), value_in_c) {
            (Some(it), Some(other)) => Some(format!("{} is octal for {other} in C", it.text)),
            (Some(it), None) => Some(format!("{} has a leading zero, as if octal", it.text)),
            (None, Some(other)) if other != value => Some(format!("this number is {other} in C")),
            (None, _) => None,
        };
        if let Some(subject) = subject {
            let why = format!("but {value} here, as in earlier releases");
            let text = format!("{subject}, {why}. Write {value} to keep existing data");
            self.warnings.push(Fault::at(&rest[0], text));
        }
        if let Some(member) = &mut self.member {
            (member.stored, member.in_c) = (value, value_in_c.unwrap_or(value));
        }
        Ok((value, length))
    }

    /// Takes a token that is no part of an expression.
    fn pass(&mut self, token: &Token) {
        match &*token.text {
            "<" => self.angles += 1,
            ">" | ">>" => self.angles = self.angles.saturating_sub(token.text.len()),
            "," => self.end_member(),
            ";" | "{" | "}" => {
                self.end_member();
                let is_enum = self.out.get(self.statement).is_some_and(|first| first.is("enum"));
                self.member = (is_enum && token.is("{")).then(Member::default);
                (self.angles, self.statement) = (0, self.out.len() + 1);
            }
            // As in the schema's parser, a definition may put anything in parentheses.
            "(" | ")" if token.is_of_definition => return,
            _ => {
                if let Some(member) = &mut self.member {
                    member.name.get_or_insert_with(|| Rc::clone(&token.text));
                }
            }
        }
        self.out.push(token.clone());
    }

    fn end_member(&mut self) {
        let Some(member) = &mut self.member else { return };
        let Some(name) = member.name.take() else { return };
        let words = self.out.rsplit(|it| it.is(",") || it.is("{")).next().unwrap_or_default();
        if matches!(words, [drop, kind, ..] if drop.is("drop") && kind.is("member")) {
            return;
        }
        self.scope.unlike_c.remove(&name);
        if member.stored != member.in_c {
            self.scope.unlike_c.insert(Rc::clone(&name), member.stored);
        }
        self.scope.members.insert(name, Ok(member.in_c));
        member.stored += 1;
        member.in_c += 1;
    }
}
