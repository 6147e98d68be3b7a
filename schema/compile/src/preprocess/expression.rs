//! Integer expressions with the operators of C. The arithmetic is exact: nothing wraps around, and
//! a result beyond 64 bits is an error.

use super::Fault;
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

struct Parser<'t> {
    /// At least one.
    tokens: &'t [Token],
    at: usize,
}

/// The value of the expression that `tokens` begin with, and its number of tokens.
pub(super) fn evaluate(tokens: &[Token], is_in_angles: bool) -> Result<(i128, usize), Fault> {
    assert!(!tokens.is_empty(), "an expression has a token");
    let mut parser = Parser { tokens, at: 0 };
    let value = parser.conditional(Context { depth: 0, is_in_angles, counts: true })?;
    Ok((value, parser.at))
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

    fn conditional(&mut self, context: Context) -> Result<i128, Fault> {
        let condition = self.binary(0, context)?;
        if !self.takes("?") {
            return Ok(condition);
        }
        let inner = self.deeper(context)?;
        let yes = self.conditional(Context { counts: inner.counts && condition != 0, ..inner })?;
        self.expect(":")?;
        let no = self.conditional(Context { counts: inner.counts && condition == 0, ..inner })?;
        Ok(if condition != 0 { yes } else { no })
    }

    /// Reads operators from the level `least` on.
    fn binary(&mut self, least: usize, context: Context) -> Result<i128, Fault> {
        let mut left = self.unary(context)?;
        while let Some(next) = self.tokens.get(self.at) {
            let sign = &*next.text;
            let level = LEVELS.iter().position(|signs| signs.contains(&sign));
            let closes = context.is_in_angles && sign.starts_with('>');
            let Some(level) = level.filter(|level| *level >= least && !closes) else { break };
            self.at += 1;
            let is_decided = sign == "&&" && left == 0 || sign == "||" && left != 0;
            let inner = Context { counts: context.counts && !is_decided, ..self.deeper(context)? };
            let right = self.binary(level + 1, inner)?;
            if context.counts && right == 0 && matches!(sign, "/" | "%") {
                return Err(self.fault("division by zero"));
            }
            left = self.checked(apply(sign, left, right), context)?;
        }
        Ok(left)
    }

    fn checked(&self, result: Option<i128>, context: Context) -> Result<i128, Fault> {
        match result.filter(|it| (i64::MIN.into()..=u64::MAX.into()).contains(it)) {
            Some(value) => Ok(value),
            None if !context.counts => Ok(0),
            None => Err(self.fault("a number or a shift exceeds 64 bits")),
        }
    }

    fn unary(&mut self, context: Context) -> Result<i128, Fault> {
        let next = self.tokens.get(self.at).ok_or_else(|| self.fault("a number is missing"))?;
        self.at += 1;
        let result = match (next.kind, &*next.text) {
            (Kind::Integer, text) => self.integer(text)?,
            (Kind::Word, _) => return Err(undefined(next)),
            (_, "(") => {
                let inner = Context { is_in_angles: false, ..self.deeper(context)? };
                let value = self.conditional(inner)?;
                self.expect(")")?;
                Some(value)
            }
            (_, "+") => Some(self.unary(self.deeper(context)?)?),
            (_, "-") => Some(-self.unary(self.deeper(context)?)?),
            (_, "~") => Some(!self.unary(self.deeper(context)?)?),
            (_, "!") => Some((self.unary(self.deeper(context)?)? == 0).into()),
            (_, other) => return Err(self.fault(format!("expected an integer, not `{other}`"))),
        };
        self.checked(result, context)
    }

    fn integer(&self, text: &str) -> Result<Option<i128>, Fault> {
        let digits = text.trim_end_matches(['u', 'U', 'l', 'L']);
        if let Some(hex) = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
            return Ok(i128::from_str_radix(hex, 16).ok());
        }
        let value = digits.parse().ok();
        if digits.starts_with('0') && value > Some(7) {
            let why = "is octal in C, but decimal in a schema. Write it without the leading zero";
            return Err(self.fault(format!("{digits} {why}")));
        }
        Ok(value)
    }
}

/// Both operands have at most 64 bits.
fn apply(sign: &str, left: i128, right: i128) -> Option<i128> {
    let shift = || u32::try_from(right).ok().filter(|bits| *bits < 64);
    Some(match sign {
        "||" => (left != 0 || right != 0).into(),
        "&&" => (left != 0 && right != 0).into(),
        "|" => left | right,
        "^" => left ^ right,
        "&" => left & right,
        "==" => (left == right).into(),
        "!=" => (left != right).into(),
        "<" => (left < right).into(),
        "<=" => (left <= right).into(),
        ">" => (left > right).into(),
        ">=" => (left >= right).into(),
        "<<" => left << shift()?,
        ">>" => left >> shift()?,
        "+" => left + right,
        "-" => left - right,
        "*" => left.checked_mul(right)?,
        "/" => left.checked_div(right)?,
        "%" => left.checked_rem(right)?,
        _ => unreachable!("`{sign}` is not in LEVELS"),
    })
}
