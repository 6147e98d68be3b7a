//! Whether the cells of a new column that read as numbers are numbers.
//!
//! The version `1.10`, the list `1,2` and the grade `2-` all read as numbers, and would be changed
//! by that. No single cell tells, so the header and the spellings of the whole column are the
//! evidence.

use std::collections::HashMap;

use super::survey::{Witness, witness};
use crate::names;

/// A column with more values than these holds amounts, even if two differ only in their zeros.
const LABELS_MAX: usize = 10_000;

/// The kind of values that a header announces.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Subject {
    #[default]
    Unknown,
    Versions,
    Amounts,
}

impl Subject {
    /// The last known word decides: `release_price` is an amount, `price_version` a version.
    pub(super) fn of(header: &str) -> Subject {
        let then = |before, word: &String| match (before, Subject::named(word)) {
            // `price_code` is no amount, but `version_code` is a version.
            (Subject::Versions, Some(Subject::Unknown)) | (_, None) => before,
            (_, Some(subject)) => subject,
        };
        names::words(header).iter().fold(Subject::Unknown, then)
    }

    fn named(word: &str) -> Option<Subject> {
        let word = word.strip_suffix('s').unwrap_or(word);
        let is_in = |list: &str| list.split(' ').any(|known| word == known);
        // These also end compounds, such as `subtotal` and `appversion`.
        let ends_in = |list: &str| list.split(' ').any(|known| word.ends_with(known));
        if is_in("code id section chapter clause center centre account") {
            Some(Subject::Unknown)
        } else if ends_in("price cost amount total")
            || is_in("sum balance fee tax rate salary revenue discount weight quantity qty")
            || is_in("conversion inversion diversion")
        {
            Some(Subject::Amounts)
        } else {
            (word.contains("version") || word.contains("release")).then_some(Subject::Versions)
        }
    }
}

/// The evidence of one column.
#[derive(Default)]
pub(super) struct Spellings {
    /// The first cell that is a list of two or has a decimal comma, such as `1,2`.
    pair: Witness,
    /// Whether a cell with more than digits is no list, as `3,05` and `-1,2` are not.
    has_no_list: bool,
    /// The first cell that may be a list or a code, such as `100,200` or `555 123`.
    unclear: Witness,
    /// The first cell that may be a code or an ordinal, such as `12e3` or `1.`.
    code: Witness,
    /// Whether a cell has a sign, groups or a fraction as only numbers have them.
    has_amount: bool,
    /// Whether a cell cannot be the number of a version or a section.
    has_no_label: bool,
    /// The first cell that ends with a zero which a number would lose, as `1.10` does.
    zero: Witness,
    /// The most digits in a fraction that ends with such a zero, and the fewest in any fraction.
    zero_digits: usize,
    fewest_digits: Option<usize>,
    /// Whether a fraction begins with a zero, as in `3.05`.
    has_padded_fraction: bool,
    /// The digits of the fraction with which each value was first spelled.
    labels: HashMap<u64, usize>,
    /// The first cell that differs from an earlier one only in its zeros.
    twin: Witness,
}

impl Spellings {
    /// Takes a cell that reads as a number.
    pub(super) fn see(&mut self, text: &str, line: u64) {
        if is_digits(text) {
            return;
        }
        let parts = |sign| text.split(sign).map(|part| is_count(part).then_some(part.len()));
        let has_parts_of_three = |sign| parts(sign).all(|digits| digits == Some(3));
        let count = |sign| parts(sign).try_fold(0, |count, digits| digits.map(|_| count + 1));
        // `1,234` is rather a thousand than a list, and the decimal sign is asked for anyway.
        let is_pair = count(',') == Some(2) && parts(',').next_back() != Some(Some(3));
        self.has_no_list |= count(',').is_none();
        if is_pair {
            witness(&mut self.pair, line, text);
        }
        let is_unclear = has_parts_of_three(',')
            || has_parts_of_three(' ')
            || count('.').is_some_and(|count| count > 2)
            || text.strip_suffix('-').is_some_and(is_digits)
            || text.starts_with('(');
        let is_code = text.strip_suffix('.').is_some_and(is_digits)
            || text.split_once('e').is_some_and(|(a, b)| is_digits(a) && is_digits(b));
        match (is_unclear, is_code) {
            (true, _) => witness(&mut self.unclear, line, text),
            (_, true) => witness(&mut self.code, line, text),
            _ => self.has_amount = true,
        }
        match text.split_once('.') {
            Some((whole, fraction)) if is_digits(whole) && is_digits(fraction) => {
                self.see_fraction(text, fraction, line);
            }
            _ => self.has_no_label = true,
        }
    }

    fn see_fraction(&mut self, text: &str, fraction: &str, line: u64) {
        let digits = fraction.len();
        if digits > 1 && fraction.ends_with('0') {
            witness(&mut self.zero, line, text);
            self.zero_digits = self.zero_digits.max(digits);
        }
        self.has_no_label |= digits > 3 || self.labels.len() == LABELS_MAX;
        if self.has_no_label {
            return;
        }
        self.has_padded_fraction |= digits > 1 && fraction.starts_with('0');
        self.fewest_digits = Some(self.fewest_digits.map_or(digits, |fewest| fewest.min(digits)));
        let value = text.parse::<f64>().unwrap_or_default().to_bits();
        if *self.labels.entry(value).or_insert(digits) != digits {
            witness(&mut self.twin, line, text);
        }
    }

    /// A cell that may be a list or a code, if no other cell shows that the column has numbers.
    pub(super) fn unclear(&self) -> Option<&(u64, String)> {
        let pair = self.pair.as_ref().filter(|_| !self.has_no_list);
        pair.or(self.unclear.as_ref().filter(|_| !self.has_amount))
    }

    /// A cell with a spelling that seems to carry meaning. Zeros that fill all fractions to one
    /// length, as in prices, are only a format.
    pub(super) fn meaningful(&self, subject: Subject) -> Witness {
        match subject {
            Subject::Amounts => return None,
            Subject::Versions if self.zero.is_some() => return self.zero.clone(),
            _ => {}
        }
        let is_uneven = self.fewest_digits.is_some_and(|fewest| fewest < self.zero_digits);
        let are_versions = is_uneven && !self.has_padded_fraction;
        let label = self.zero.as_ref().filter(|_| are_versions).or(self.twin.as_ref());
        let code = self.code.as_ref().filter(|_| !self.has_amount);
        label.filter(|_| !self.has_no_label).or(code).cloned()
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Digits without a zero in front.
fn is_count(text: &str) -> bool {
    is_digits(text) && (text.len() == 1 || !text.starts_with('0'))
}
