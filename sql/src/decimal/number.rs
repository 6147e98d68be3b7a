//! Exact numbers. A quotient stays a fraction until its calculation ends, so `total / 3 * 3` is
//! `total`, and `round(total / 3, 2)` rounds once.

use std::cmp::Ordering;

use num_bigint::{BigInt, BigUint, Sign};

/// The significant digits of a quotient that does not end, as in Python's `decimal`.
const DIGITS: i64 = 28;

/// A sum of many quotients has an ever longer divisor. From this size on it is approximated.
const DIVISOR_BITS_MAX: u64 = 1024;
/// An approximation has this many places, and at least as many significant digits.
const APPROXIMATED_DIGITS: i64 = 100;
/// Its errors add up in this many of its last places, which are never shown.
const GUARD_PLACES: i64 = 30;

/// These bound the time of one operation, and leave room for the product of two stored decimals.
const SCALE_MAX: u32 = 2200;
const BITS_MAX: u64 = 16_000;
const TEXT_BYTES_MAX: usize = 6000;

/// `digits / (divisor * 10^scale)`. A method returns none if its result is too long.
#[derive(Clone)]
pub(super) struct Number {
    digits: BigInt,
    /// It is positive. None stands for 1.
    divisor: Option<BigInt>,
    /// It is also shown with at least so many places.
    scale: u32,
    is_approximate: bool,
}

impl Number {
    pub(super) fn whole(number: i64) -> Number {
        Number::new(number.into(), 0)
    }

    fn new(digits: BigInt, scale: u32) -> Number {
        Number { digits, divisor: None, scale, is_approximate: false }
    }

    /// Reads digits, perhaps with a minus and a point.
    pub(super) fn parse(text: &[u8]) -> Option<Number> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let point = unsigned.iter().position(|it| *it == b'.').unwrap_or(unsigned.len());
        let fraction = unsigned.get(point + 1..).unwrap_or_default();
        let all = || unsigned[..point].iter().chain(fraction).map(|it| it.wrapping_sub(b'0'));
        if point == 0 || text.len() > TEXT_BYTES_MAX || all().any(|digit| digit > 9) {
            return None;
        }
        let size = match unsigned.len() {
            ..20 => all().fold(0_u64, |size, digit| size * 10 + u64::from(digit)).into(),
            _ => BigUint::from_radix_be(&Vec::from_iter(all()), 10)?,
        };
        let sign = if unsigned.len() < text.len() { Sign::Minus } else { Sign::Plus };
        Number::new(BigInt::from_biguint(sign, size), fraction.len() as u32).bounded()
    }

    /// True if it can be written as digits without a division.
    pub(super) fn is_plain(&self) -> bool {
        self.divisor.is_none() && !self.is_approximate
    }

    /// The form in which a number that is not plain goes from one function to the next.
    pub(super) fn pack(&self) -> Vec<u8> {
        let Number { digits, scale, is_approximate, .. } = self;
        format!("{digits:x} {:x} {scale} {is_approximate}", self.divisor()).into_bytes()
    }

    pub(super) fn unpack(bytes: &[u8]) -> Option<Number> {
        let text = str::from_utf8(bytes).ok().filter(|it| it.len() <= TEXT_BYTES_MAX)?;
        let mut parts = text.split(' ');
        let mut integer = || BigInt::parse_bytes(parts.next()?.as_bytes(), 16);
        let digits = integer()?;
        let divisor = Some(integer().filter(|it| it.sign() == Sign::Plus)?);
        let scale = parts.next()?.parse().ok().filter(|scale| *scale <= SCALE_MAX)?;
        Number { digits, divisor, scale, is_approximate: parts.next()?.parse().ok()? }.bounded()
    }

    pub(super) fn is_zero(&self) -> bool {
        self.digits.sign() == Sign::NoSign
    }

    /// Its whole part, if that fits.
    pub(super) fn to_integer(&self) -> Option<i64> {
        self.truncated().digits.try_into().ok()
    }

    pub(super) fn compare(&self, other: &Number) -> Ordering {
        (&self.digits * other.denominator()).cmp(&(&other.digits * self.denominator()))
    }

    pub(super) fn negated(self) -> Number {
        Number { digits: -self.digits, ..self }
    }

    pub(super) fn absolute(self) -> Number {
        if self.digits.sign() == Sign::Minus { self.negated() } else { self }
    }

    pub(super) fn truncated(&self) -> Number {
        Number::new(&self.digits / self.denominator(), 0)
    }

    pub(super) fn floor(self) -> Number {
        let whole = self.truncated();
        let is_above = whole.compare(&self).is_gt();
        Number::new(whole.digits - u8::from(is_above), 0)
    }

    pub(super) fn ceiling(self) -> Number {
        self.negated().floor().negated()
    }

    /// A half goes away from zero, as in SQLite and PostgreSQL.
    pub(super) fn rounded(&self, places: i64) -> Option<Number> {
        let places = u32::try_from(places.max(0)).ok().filter(|it| *it <= SCALE_MAX)?;
        let denominator = self.denominator();
        let twice = (&self.digits * power(places)) << 1_u8;
        let half = if twice.sign() == Sign::Minus { -&denominator } else { denominator.clone() };
        Some(Number::new((twice + half) / (denominator << 1_u8), places))
    }

    pub(super) fn plus(mut self, mut other: Number) -> Option<Number> {
        let scale = self.scale.max(other.scale);
        for side in [&mut self, &mut other].into_iter().filter(|it| it.scale < scale) {
            side.digits *= power(scale - side.scale);
        }
        if self.divisor != other.divisor {
            let common = common_divisor(self.divisor(), other.divisor());
            let factor = other.divisor() / &common;
            other.digits *= self.divisor() / common;
            self.divisor = Some(self.divisor() * &factor);
            self.digits *= factor;
        }
        self.digits += other.digits;
        self.scale = scale;
        self.is_approximate |= other.is_approximate;
        self.bounded()
    }

    pub(super) fn times(mut self, other: Number) -> Option<Number> {
        self.digits *= other.digits;
        self.divisor = other.divisor.map(|it| it * self.divisor()).or(self.divisor);
        self.scale += other.scale;
        self.is_approximate |= other.is_approximate;
        self.bounded()
    }

    /// `other` is not zero.
    pub(super) fn over(self, other: Number) -> Option<Number> {
        let mut digits = &self.digits * other.divisor();
        digits *= power(other.scale.saturating_sub(self.scale));
        Number {
            digits: if other.digits.sign() == Sign::Minus { -digits } else { digits },
            scale: self.scale.saturating_sub(other.scale),
            is_approximate: self.is_approximate || other.is_approximate,
            divisor: Some(self.divisor() * other.absolute().digits),
        }
        .bounded()
    }

    /// It has the sign of this number. `other` is not zero.
    pub(super) fn remainder(self, other: Number) -> Option<Number> {
        let quotient = &self.digits * other.denominator() / (&other.digits * self.denominator());
        self.plus(other.times(Number::new(-quotient, 0))?)
    }

    /// Its digits, all of them if they end.
    pub(super) fn to_text(&self) -> Option<String> {
        if let Some(divisor) = self.divisor.as_ref().filter(|_| !self.is_approximate)
            && let Some(more) = places_of_quotient(&self.digits, divisor)
        {
            return Some(spell(&(&self.digits * power(more) / divisor), self.scale + more));
        }
        if self.is_plain() {
            return Some(spell(&self.digits, self.scale));
        }
        let mut places = DIGITS - self.whole_digits();
        if self.is_approximate {
            places = places.min(i64::from(self.scale) - GUARD_PLACES);
        }
        let rounded = self.rounded(places)?;
        Some(if rounded.is_zero() { "0".to_owned() } else { spell(&rounded.digits, rounded.scale) })
    }

    /// The position of the point, counted from the first digit that is not 0.
    fn whole_digits(&self) -> i64 {
        let size = BigInt::from(self.digits.magnitude().clone());
        let shift = self.divisor().to_string().len() as u32;
        let length = (size * power(shift) / self.divisor()).to_string().len();
        length as i64 - i64::from(shift + self.scale)
    }

    fn divisor(&self) -> BigInt {
        self.divisor.clone().unwrap_or(1.into())
    }

    fn denominator(&self) -> BigInt {
        self.divisor() * power(self.scale)
    }

    /// Keeps the divisor short, and the number within the limits.
    fn bounded(mut self) -> Option<Number> {
        let is_long = |it: &mut BigInt| it.bits() > DIVISOR_BITS_MAX;
        if let Some(divisor) = self.divisor.take_if(is_long) {
            let common = common_divisor(self.digits.clone(), divisor.clone());
            self.digits /= &common;
            self.is_approximate |= is_long(self.divisor.insert(divisor / common));
        }
        self.divisor.take_if(|divisor| divisor.bits() == 1);
        if self.is_approximate {
            // A decimal digit has about 3.3 bits.
            let bits = self.digits.bits() as i64 - self.divisor().bits() as i64;
            let zeros = if self.is_zero() { 0 } else { i64::from(self.scale) - bits * 3 / 10 };
            self = Number {
                is_approximate: true,
                ..self.rounded(APPROXIMATED_DIGITS + zeros.max(0))?
            };
        }
        (self.scale <= SCALE_MAX && self.digits.bits() <= BITS_MAX).then_some(self)
    }
}

fn power(places: u32) -> BigInt {
    10_u64.checked_pow(places).map_or_else(|| BigInt::from(10).pow(places), BigInt::from)
}

/// The greatest one. Euclid's first step is quick if one number is short, as it usually is.
fn common_divisor(mut any: BigInt, mut positive: BigInt) -> BigInt {
    loop {
        let rest = any % &positive;
        if rest.sign() == Sign::NoSign {
            return positive;
        }
        any = std::mem::replace(&mut positive, rest.into_parts().1.into());
    }
}

/// The places of a quotient of integers; none if they do not end.
fn places_of_quotient(digits: &BigInt, divisor: &BigInt) -> Option<u32> {
    let mut rest = divisor / common_divisor(digits.clone(), divisor.clone());
    let twos = rest.trailing_zeros()? as u32;
    rest >>= twos;
    let mut fives = 0;
    while (&rest % 5_u8).sign() == Sign::NoSign {
        rest /= 5_u8;
        fives += 1;
    }
    (rest.bits() == 1).then_some(twos.max(fives))
}

fn spell(digits: &BigInt, places: u32) -> String {
    let width = places as usize + 1;
    let mut text = match u64::try_from(digits.magnitude()) {
        Ok(short) => format!("{short:0width$}"),
        Err(_) => format!("{:0>width$}", digits.magnitude().to_string()),
    };
    if places > 0 {
        text.insert(text.len() - places as usize, '.');
    }
    if digits.sign() == Sign::Minus {
        text.insert(0, '-');
    }
    text
}
