//! Constant expressions with the operators of C.

use super::Fault;
use super::numbers::{CHAR, EXACT, INT, Number, Type};
use super::scope::Scope;
use super::tokens::{Kind, Token};

/// How deep parentheses and operators may nest.
const DEPTH_MAX: usize = 64;

/// The binary operators, those that bind least first.
const LEVELS: [&[&str]; 10] = [
    &["||"],
    &["&&"],
    &["|"],
    &["^"],
    &["&"],
    &["==", "!="],
    &["<", "<=", ">", ">="],
    &["<<", ">>"],
    &["+", "-"],
    &["*", "/", "%"],
];

/// What an expression may begin with before its first number.
pub(super) const PREFIXES: [&str; 5] = ["(", "-", "+", "~", "!"];

#[derive(Clone, Copy)]
struct Context {
    depth: usize,
    /// The expression stands in `<>`, and outside of parentheses. So `>` ends it, as in C++.
    is_in_angles: bool,
    /// False in an operand that `&&`, `||` or `?` passes over. That may divide by zero.
    counts: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    C,
    /// Those of `#if`, where every integer has 64 bits.
    Condition,
    /// Those of earlier releases: only integers, no octal, and nothing wraps around.
    Released,
}

struct Parser<'t> {
    /// At least one.
    tokens: &'t [Token],
    at: usize,
    scope: &'t Scope,
    rules: Rules,
    int: Type,
}

/// The value of the expression that `tokens` begin with, and its number of tokens.
pub(super) fn evaluate(
    tokens: &[Token],
    scope: &Scope,
    rules: Rules,
    is_in_angles: bool,
) -> Result<(Number, usize), Fault> {
    assert!(!tokens.is_empty(), "an expression has a token");
    let int = match rules {
        Rules::C => INT,
        Rules::Condition => Type::Signed(64),
        Rules::Released => EXACT,
    };
    let mut parser = Parser { tokens, at: 0, scope, rules, int };
    let value = parser.conditional(Context { depth: 0, is_in_angles, counts: true })?;
    Ok((value, parser.at))
}

/// The value that earlier releases gave the expression, if they accepted it, and its length.
pub(super) fn released(
    tokens: &[Token],
    scope: &Scope,
    is_in_angles: bool,
) -> Option<(i128, usize)> {
    let (value, length) = evaluate(tokens, scope, Rules::Released, is_in_angles).ok()?;
    let used = &tokens[..length];
    let is_lone = used.iter().filter(|it| !matches!(&*it.text, "(" | ")" | "-")).count() == 1;
    (is_lone || !used.iter().any(Token::is_octal)).then_some((value.integer()?, length))
}

pub(super) fn undefined(name: &Token) -> Fault {
    Fault::at(name, format!("`{}` is not a number. Define it with #define", name.text))
}

impl Parser<'_> {
    fn fault(&self, message: impl Into<String>) -> Fault {
        Fault::at(&self.tokens[self.at.saturating_sub(1)], message)
    }

    fn takes(&mut self, sign: &str) -> bool {
        let is_next = self.tokens.get(self.at).is_some_and(|next| next.is(sign));
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, sign: &str) -> Result<(), Fault> {
        if self.takes(sign) { Ok(()) } else { Err(self.fault(format!("`{sign}` is missing"))) }
    }

    fn deeper(&self, context: Context) -> Result<Context, Fault> {
        if context.depth == DEPTH_MAX {
            return Err(self.fault(format!("an expression nests deeper than {DEPTH_MAX}")));
        }
        Ok(Context { depth: context.depth + 1, ..context })
    }

    fn conditional(&mut self, context: Context) -> Result<Number, Fault> {
        let condition = self.binary(0, context)?;
        if !self.takes("?") {
            return Ok(condition);
        }
        let (inner, holds) = (self.deeper(context)?, condition.is_true());
        let yes = self.conditional(Context { counts: inner.counts && holds, ..inner })?;
        self.expect(":")?;
        let no = self.conditional(Context { counts: inner.counts && !holds, ..inner })?;
        let (chosen, ty) = (if holds { yes } else { no }, yes.ty().common(no.ty()));
        self.checked(chosen.cast(ty), ty, context)
    }

    /// Reads operators from the level `least` on.
    fn binary(&mut self, least: usize, context: Context) -> Result<Number, Fault> {
        let mut left = self.unary(context)?;
        while let Some(next) = self.tokens.get(self.at) {
            let sign = &*next.text;
            let level = LEVELS.iter().position(|signs| signs.contains(&sign));
            let closes = context.is_in_angles && sign.starts_with('>');
            let Some(level) = level.filter(|level| *level >= least && !closes) else { break };
            self.at += 1;
            let is_decided = sign == if left.is_true() { "||" } else { "&&" };
            let inner = Context { counts: context.counts && !is_decided, ..self.deeper(context)? };
            let right = self.binary(level + 1, inner)?;
            left = self.apply(left, sign, right, context)?;
        }
        Ok(left)
    }

    fn apply(&self, left: Number, sign: &str, right: Number, at: Context) -> Result<Number, Fault> {
        self.checked(left.apply(sign, right, self.int), left.type_of(sign, right, self.int), at)
    }

    /// An operand that does not count still has its type.
    fn checked(
        &self,
        result: Result<Number, &str>,
        ty: Type,
        at: Context,
    ) -> Result<Number, Fault> {
        let result = if at.counts { result } else { Number::Integer(0, INT).cast(ty) };
        result.map_err(|why| self.fault(why))
    }

    fn unary(&mut self, context: Context) -> Result<Number, Fault> {
        if let Some(ty) = self.type_in_parentheses() {
            let operand = self.unary(self.deeper(context)?)?;
            return self.checked(operand.cast(ty), ty, context);
        }
        let next = self.tokens.get(self.at).ok_or_else(|| self.fault("a number is missing"))?;
        self.at += 1;
        let (sign, right) = match &*next.text {
            "(" => {
                let inner = Context { is_in_angles: false, ..self.deeper(context)? };
                let value = self.conditional(inner)?;
                return self.expect(")").map(|()| value);
            }
            "sizeof" if self.rules == Rules::C => return self.size(),
            "+" => ("*", 1),
            "-" => ("*", -1),
            "~" => ("^", -1),
            "!" => ("==", 0),
            _ => return self.operand(next),
        };
        let operand = self.unary(self.deeper(context)?)?;
        self.apply(operand, sign, Number::Integer(right, self.int), context)
    }

    fn type_in_parentheses(&mut self) -> Option<Type> {
        let (open, rest) = self.tokens[self.at..].split_first()?;
        if !open.is("(") || self.rules != Rules::C {
            return None;
        }
        let words = rest.iter().take_while(|it| it.kind == Kind::Word).count();
        rest.get(words).filter(|close| close.is(")"))?;
        self.scope.type_named(&rest[..words]).inspect(|_| self.at += words + 2)
    }

    fn size(&mut self) -> Result<Number, Fault> {
        let why = "`sizeof` is supported only for the types of numbers. Write the size as a number";
        let ty = self.type_in_parentheses().ok_or_else(|| self.fault(why))?;
        Ok(Number::Integer((ty.bits() / 8).into(), Type::Unsigned(64)))
    }

    fn operand(&self, token: &Token) -> Result<Number, Fault> {
        let text = &*token.text;
        let number = match (token.kind, self.rules) {
            (Kind::Integer, _) => {
                Some(Number::of_integer(text, self.int).map_err(|why| self.fault(why))?)
            }
            (Kind::Word, Rules::Released) => {
                self.scope.unlike_c.get(text).map(|value| Number::Integer(*value, EXACT))
            }
            (Kind::Word, _) => Some(self.scope.constant(token)?),
            (Kind::Real, Rules::C) => Number::of_real(text),
            (_, Rules::Released) => None,
            _ => match token.unquoted().as_deref() {
                Some(&[byte]) if text.starts_with('\'') => {
                    Some(Number::Integer(CHAR.wrapped(byte.into()), self.int))
                }
                _ => None,
            },
        };
        number.ok_or_else(|| self.fault(format!("expected an integer, not `{text}`")))
    }
}
