//! Decimal numbers as text: their stored spelling, their order, and their keys. Keys stand in logs,
//! so **their bytes may never change.** Arithmetic is not done here.
//!
//! ```text
//!   negative   1, then the bytes of the positive number, complemented
//!   zero       2
//!   positive   3, the position of the point plus 2^15 in two bytes, the digits, 0
//!   no number  4, then the text as in other keys
//! ```
//!
//! The digits are ASCII, without zeros at either end. So `9.5` and `9.50` have one key.

use std::cmp::Ordering;

use crate::bytes::{Malformed, Reader};

/// The most digits of a decimal on either side of its point.
pub const MAX_DECIMAL_DIGITS: usize = 1000;

const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;
pub(crate) const NO_NUMBER: u8 = 4;

/// A number as it was written, with an exponent or without.
#[derive(Clone, Copy)]
pub(crate) struct Written<'t> {
    is_negative: bool,
    whole: &'t [u8],
    fraction: &'t [u8],
    exponent: i32,
}

impl<'t> Written<'t> {
    /// None for other text, and for a number with too many digits.
    pub(crate) fn parse(text: &'t [u8]) -> Option<Self> {
        let (is_negative, rest) = match text.trim_ascii() {
            [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
            all => (false, all),
        };
        let (digits, exponent) = match rest.iter().position(|it| matches!(it, b'e' | b'E')) {
            Some(at) => (&rest[..at], str::from_utf8(&rest[at + 1..]).ok()?.parse::<i16>().ok()?),
            None => (rest, 0),
        };
        let mut halves = digits.splitn(2, |it| *it == b'.');
        let (whole, fraction) = (halves.next()?, halves.next().unwrap_or_default());
        let number = Written { is_negative, whole, fraction, exponent: exponent.into() };
        let most = MAX_DECIMAL_DIGITS as i32;
        let is_sound = (1..=4 * MAX_DECIMAL_DIGITS).contains(&(whole.len() + fraction.len()))
            && number.digits().all(|digit| digit.is_ascii_digit())
            && number.scale() <= most
            && (number.is_zero() || number.point() <= most);
        is_sound.then_some(number)
    }

    fn digits(&self) -> impl DoubleEndedIterator<Item = u8> + Clone + use<'t> {
        self.whole.iter().chain(self.fraction).copied()
    }

    fn is_zero(&self) -> bool {
        self.digits().all(|digit| digit == b'0')
    }

    fn leading_zeros(&self) -> usize {
        self.digits().take_while(|digit| *digit == b'0').count()
    }

    /// How many digits it has behind the point.
    fn scale(&self) -> i32 {
        (self.fraction.len() as i32 - self.exponent).max(0)
    }

    /// The position of the point, counted from the first digit that is not 0.
    fn point(&self) -> i32 {
        self.whole.len() as i32 - self.leading_zeros() as i32 + self.exponent
    }

    /// The digits without zeros at either end.
    fn significant(&self) -> impl Iterator<Item = u8> + use<'t> {
        let trailing = self.digits().rev().take_while(|digit| *digit == b'0').count();
        let end = self.whole.len() + self.fraction.len() - trailing;
        self.digits().take(end).skip(self.leading_zeros())
    }

    fn sign(&self) -> u8 {
        match self.is_negative {
            _ if self.is_zero() => ZERO,
            true => NEGATIVE,
            false => POSITIVE,
        }
    }

    /// The stored spelling: without an exponent, and with the same number of decimal places.
    pub(crate) fn to_text(self) -> String {
        let digits: Vec<u8> = self.significant().collect();
        let point = if digits.is_empty() { 0 } else { self.point() };
        spell(self.sign() == NEGATIVE, &digits, point, self.scale())
    }

    pub(crate) fn key(self) -> Vec<u8> {
        let mut key = vec![self.sign()];
        if !self.is_zero() {
            key.extend(((self.point() + (1 << 15)) as u16).to_be_bytes());
            key.extend(self.significant().chain([0]));
        }
        key[1..].iter_mut().filter(|_| self.is_negative).for_each(|byte| *byte = !*byte);
        key
    }
}

fn spell(is_negative: bool, digits: &[u8], point: i32, scale: i32) -> String {
    let digit = |at: i32| {
        usize::try_from(at).ok().and_then(|at| digits.get(at)).map_or('0', |it| char::from(*it))
    };
    let mut text = String::from(if is_negative { "-" } else { "" });
    text.extend((point.min(1) - 1..point).map(digit));
    text.extend((scale > 0).then_some('.'));
    text.extend((point..point + scale).map(digit));
    text
}

/// The shortest text of the number whose key begins with `sign`.
pub(crate) fn take_key(sign: u8, reader: &mut Reader<'_>) -> Result<String, Malformed> {
    if sign == ZERO {
        return Ok("0".to_owned());
    }
    let (mask, mut key) = (if sign == NEGATIVE { 0xFF } else { 0 }, vec![sign]);
    while key.len() <= 3 || key.last() != Some(&mask) {
        key.push(reader.u8()?);
    }
    let point = i32::from(u16::from_be_bytes([key[1] ^ mask, key[2] ^ mask])) - (1 << 15);
    let digits: Vec<u8> = key[3..key.len() - 1].iter().map(|byte| byte ^ mask).collect();
    let text = spell(sign == NEGATIVE, &digits, point, (digits.len() as i32 - point).max(0));
    match Written::parse(text.as_bytes()).is_some_and(|number| number.key() == key) {
        true => Ok(text),
        false => Err(reader.malformed("a decimal that is not in canonical form")),
    }
}

/// Bytes that compare as their texts do in [`compare_decimals`].
#[doc(hidden)]
pub fn decimal_key(text: &[u8]) -> Vec<u8> {
    Written::parse(text).map_or_else(|| [&[NO_NUMBER], text].concat(), Written::key)
}

/// Compares texts as an index of a `decimal` does: by value, and other text after all numbers.
pub fn compare_decimals(a: &str, b: &str) -> Ordering {
    let (a, b) = match (Written::parse(a.as_bytes()), Written::parse(b.as_bytes())) {
        (Some(a), Some(b)) => (a, b),
        (Some(_), None) => return Ordering::Less,
        (None, Some(_)) => return Ordering::Greater,
        (None, None) => return a.cmp(b),
    };
    let by_size = || a.point().cmp(&b.point()).then_with(|| a.significant().cmp(b.significant()));
    match (a.sign(), b.sign()) {
        (POSITIVE, POSITIVE) => by_size(),
        (NEGATIVE, NEGATIVE) => by_size().reverse(),
        (a, b) => a.cmp(&b),
    }
}
