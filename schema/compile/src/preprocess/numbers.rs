//! C's numbers: their types, literals and operators. `int` has 32 bits, and `long` has 64.

use std::ffi::c_char;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Bool,
    /// With its bits.
    Signed(u32),
    Unsigned(u32),
    Float,
    Double,
}

pub(super) const INT: Type = Type::Signed(32);
pub(super) const CHAR: Type = if c_char::MIN == 0 { Type::Unsigned(8) } else { Type::Signed(8) };
/// The one type of earlier releases, in which nothing wraps around.
pub(super) const EXACT: Type = Type::Signed(128);

pub(super) const TOO_LARGE: &str = "a number or a shift exceeds 64 bits";
const OVERFLOW: &str = "the result overflows its type in C. For 64 bits, add `LL` to a number";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Integer(i128, Type),
    Real(f64, Type),
}

impl Type {
    pub(super) fn bits(self) -> u32 {
        match self {
            Type::Bool => 8,
            Type::Signed(bits) | Type::Unsigned(bits) => bits,
            Type::Float => 32,
            Type::Double => 64,
        }
    }

    pub(super) fn wrapped(self, value: i128) -> i128 {
        let spare = 128 - self.bits();
        match self {
            Type::Bool => (value != 0).into(),
            Type::Signed(_) => value << spare >> spare,
            Type::Unsigned(bits) => value & ((1 << bits) - 1),
            Type::Float | Type::Double => value,
        }
    }

    pub(super) fn holds(self, value: i128) -> bool {
        (i64::MIN.into()..=u64::MAX.into()).contains(&value) && self.wrapped(value) == value
    }

    /// The usual arithmetic conversions.
    pub(super) fn common(self, other: Type) -> Type {
        let rank = |it: &Type| {
            (matches!(it, Type::Float | Type::Double), it.bits(), matches!(it, Type::Unsigned(_)))
        };
        [self, other, INT].into_iter().max_by_key(rank).unwrap_or(INT)
    }
}

impl Number {
    /// An integer literal, whose type has at least the bits of `int`.
    pub(super) fn of_integer(text: &str, int: Type) -> Result<Number, String> {
        let text = text.to_ascii_lowercase();
        let digits = text.trim_end_matches(['u', 'l']);
        let (radix, digits) = match digits.split_at_checked(2) {
            Some(("0x", rest)) => (16, rest),
            Some(("0b", rest)) => (2, rest),
            _ if digits.starts_with('0') && int != EXACT => (8, digits),
            _ => (10, digits),
        };
        if radix == 8 && digits.contains(['8', '9']) {
            return Err(format!("{text} is not an octal number. Remove the leading zero"));
        }
        let value = i128::from(u64::from_str_radix(digits, radix).map_err(|_| TOO_LARGE)?);
        if int == EXACT {
            return Ok(Number::Integer(value, EXACT));
        }
        let least = if text.contains('l') { 64 } else { int.bits() };
        let is_allowed = |ty: &Type| match ty {
            Type::Signed(_) => !text.contains('u'),
            _ => text.contains('u') || radix != 10,
        };
        let mut types = [INT, Type::Unsigned(32), Type::Signed(64)].into_iter().filter(is_allowed);
        let ty = types.find(|ty| ty.bits() >= least && ty.holds(value));
        // gcc has a wider signed type for a decimal number that `long` cannot hold.
        let is_wider = !is_allowed(&Type::Unsigned(64)) && int == INT;
        Ok(Number::Integer(value, ty.unwrap_or(if is_wider { EXACT } else { Type::Unsigned(64) })))
    }

    pub(super) fn of_real(text: &str) -> Option<Number> {
        Some(match text.strip_suffix(['f', 'F']) {
            Some(digits) => Number::Real(digits.parse::<f32>().ok()?.into(), Type::Float),
            None => Number::Real(text.trim_end_matches(['l', 'L']).parse().ok()?, Type::Double),
        })
    }

    pub(super) fn ty(self) -> Type {
        let (Number::Integer(_, ty) | Number::Real(_, ty)) = self;
        ty
    }

    pub(super) fn integer(self) -> Option<i128> {
        if let Number::Integer(value, _) = self { Some(value) } else { None }
    }

    pub(super) fn real(self) -> f64 {
        match self {
            Number::Integer(value, _) => value as f64,
            Number::Real(value, _) => value,
        }
    }

    pub(super) fn is_true(self) -> bool {
        self.real() != 0.0
    }

    pub(super) fn cast(self, ty: Type) -> Result<Number, &'static str> {
        Ok(match (self, ty) {
            (_, Type::Bool) => Number::Integer(self.is_true().into(), ty),
            (_, Type::Double) => Number::Real(self.real(), ty),
            (Number::Integer(value, _), Type::Float) => Number::Real((value as f32).into(), ty),
            (Number::Real(value, _), Type::Float) => Number::Real((value as f32).into(), ty),
            (Number::Integer(value, _), _) => Number::Integer(ty.wrapped(value), ty),
            (Number::Real(value, _), _) if value.is_finite() && ty.holds(value as i128) => {
                Number::Integer(value as i128, ty)
            }
            _ => return Err("the number does not fit the type of its cast"),
        })
    }

    /// The type of `self sign right`. A comparison gives an `int`.
    pub(super) fn type_of(self, sign: &str, right: Number, int: Type) -> Type {
        match sign {
            "||" | "&&" | "==" | "!=" | "<" | "<=" | ">" | ">=" => int,
            "<<" | ">>" => self.ty().common(INT),
            _ => self.ty().common(right.ty()),
        }
    }

    pub(super) fn apply(self, sign: &str, right: Number, int: Type) -> Result<Self, &'static str> {
        let (common, ty) = (self.ty().common(right.ty()), self.type_of(sign, right, int));
        let (left, right) = match sign {
            "<<" | ">>" => (self, right),
            _ => (self.cast(common)?, right.cast(common)?),
        };
        let integers = left.integer().zip(right.integer());
        let order = integers.map(|(a, b)| a.cmp(&b)).or(left.real().partial_cmp(&right.real()));
        let order = order.ok_or(OVERFLOW)?;
        let truth = |holds: bool| Ok(Number::Integer(holds.into(), ty));
        let real = |value| Number::Real(value, ty).cast(ty);
        match (sign, integers) {
            ("||", _) => truth(left.is_true() || right.is_true()),
            ("&&", _) => truth(left.is_true() && right.is_true()),
            ("==", _) => truth(order.is_eq()),
            ("!=", _) => truth(order.is_ne()),
            ("<", _) => truth(order.is_lt()),
            ("<=", _) => truth(order.is_le()),
            (">", _) => truth(order.is_gt()),
            (">=", _) => truth(order.is_ge()),
            ("/" | "%", _) if !right.is_true() => Err("division by zero"),
            (_, Some((left, right))) => of_integers(sign, left, right, ty)
                .map(|value| Number::Integer(value, ty))
                .ok_or(if ty.bits() < 64 { OVERFLOW } else { TOO_LARGE }),
            ("+", _) => real(left.real() + right.real()),
            ("-", _) => real(left.real() - right.real()),
            ("*", _) => real(left.real() * right.real()),
            ("/", _) => real(left.real() / right.real()),
            _ => Err("this operator needs integers"),
        }
    }
}

/// None where C leaves the result undefined. Both operands have at most 64 bits.
fn of_integers(sign: &str, left: i128, right: i128, ty: Type) -> Option<i128> {
    let shift = || u32::try_from(right).ok().filter(|bits| *bits < ty.bits().min(64));
    let is_unsigned = matches!(ty, Type::Unsigned(_));
    let value = match sign {
        "|" => left | right,
        "^" => left ^ right,
        "&" => left & right,
        "<<" => left << shift()?,
        ">>" => left >> shift()?,
        "+" => left + right,
        "-" => left - right,
        "*" if is_unsigned => left.wrapping_mul(right),
        "*" => left.checked_mul(right)?,
        "/" => left.checked_div(right)?,
        "%" => left.checked_rem(right)?,
        _ => unreachable!("`{sign}` is not an operator"),
    };
    // Compilers let `1 << 31` reach the sign bit.
    let wraps =
        is_unsigned || sign == "<<" && ty != EXACT && Type::Unsigned(ty.bits()).holds(value);
    (wraps || ty.holds(value)).then(|| ty.wrapped(value))
}
