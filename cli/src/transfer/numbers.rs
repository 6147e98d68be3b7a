//! Numbers as people write them: decimal commas, groups of thousands, and several minus signs.

/// The sign between the whole part of a number and its fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Decimal {
    /// 1,234.5
    #[value(alias = ".")]
    Point,
    /// 1.234,5
    #[value(alias = ",")]
    Comma,
}

/// The number as Rust parses it, or None if the text is no number with this decimal sign.
pub(super) fn plain(text: &str, decimal: Decimal) -> Option<String> {
    let (mark, other) = if decimal == Decimal::Point { ('.', ',') } else { (',', '.') };
    let (sign, body) = signed(text);
    if ["nan", "inf", "infinity"].iter().any(|word| body.eq_ignore_ascii_case(word)) {
        return Some(format!("{sign}{body}"));
    }
    let (body, exponent) = body.split_at(body.find(['e', 'E']).unwrap_or(body.len()));
    let (whole, fraction) = body.split_once(mark).unwrap_or((body, ""));
    let whole = ungrouped(whole, other)?;
    if !is_digits(fraction) || whole.len() + fraction.len() == 0 {
        return None;
    }
    let point = if body.contains(mark) { "." } else { "" };
    let plain = format!("{sign}{whole}{point}{fraction}{exponent}");
    (exponent.is_empty() || plain.parse::<f64>().is_ok()).then_some(plain)
}

/// Whether the text is a finite number with either decimal sign.
pub(super) fn is_number(text: &str) -> bool {
    text.contains(|char: char| char.is_ascii_digit())
        && plain(text, Decimal::Point).or_else(|| plain(text, Decimal::Comma)).is_some()
}

/// Whether digits are rather a postcode, a telephone number or an address than an amount.
pub(super) fn is_code(text: &str) -> bool {
    let body = signed(text).1;
    let is_padded = body.starts_with('0') && body[1..].starts_with(|c: char| c.is_ascii_digit());
    let is_whole = !text.contains([',', '.']);
    is_padded
        || (is_whole && (text.starts_with(['+', '(']) || text.matches(' ').count() > 1))
        || (is_whole && text.contains('E') && !text.contains(['+', '-']))
        || (text.matches('.').count() == 3 && !text.contains(','))
}

/// Whether a double keeps all digits of a plain number.
pub(super) fn fits_double(plain: &str) -> bool {
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.trim_matches(['-', '0', '.']).replace('.', "")
    };
    if plain.len() <= 15 && !plain.contains(['e', 'E']) {
        return true;
    }
    let (given, real) = (digits(plain), plain.parse::<f64>().unwrap_or(f64::NAN));
    // Programs print either the shortest digits of a double, or a fixed number of them.
    given.is_empty()
        || digits(&format!("{real:e}")) == given
        || (given.len() <= 19 && digits(&format!("{real:.*e}", given.len() - 1)) == given)
}

/// The integer that a plain number is exactly: `12`, `12.0` and `1.2e1` are, `12.5` is not.
pub(super) fn whole(plain: &str) -> Option<i128> {
    let (body, exponent) = plain.split_once(['e', 'E']).unwrap_or((plain, "0"));
    let (before, fraction) = body.split_once('.').unwrap_or((body, ""));
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let digits = format!("{before}{fraction}");
    let digits = if matches!(&*digits, "" | "-") { 0 } else { digits.parse::<i128>().ok()? };
    digits.checked_mul(10_i128.checked_pow(zeros)?)
}

/// Accounts put a negative amount in brackets, and SAP puts the minus behind it.
fn signed(text: &str) -> (&'static str, &str) {
    let negative = (text.strip_prefix(['-', '\u{2212}', '\u{2013}']))
        .or_else(|| text.strip_suffix('-'))
        .or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    negative.map_or_else(|| ("", text.strip_prefix('+').unwrap_or(text)), |body| ("-", body))
}

/// The digits of `1,234,567`, `1 234 567`, `1'234'567` or the Indian `12,34,567`.
fn ungrouped(whole: &str, sign: char) -> Option<String> {
    let Some(used) = whole.chars().find(|char| !char.is_ascii_digit()) else {
        return Some(whole.to_owned());
    };
    if used != sign && !" '\u{a0}\u{2009}\u{202f}\u{2019}".contains(used) {
        return None;
    }
    let groups: Vec<&str> = whole.split(used).collect();
    let [first, middle @ .., last] = &groups[..] else { return None };
    let all_have = |digits| middle.iter().all(|group| group.len() == digits);
    let is_grouped = (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && (all_have(3) || (used == ',' && first.len() < 3 && all_have(2)))
        && last.len() == 3;
    (is_grouped && groups.iter().all(|group| is_digits(group))).then(|| groups.concat())
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_has_its_value_under_each_decimal_sign() {
        for (text, point, comma) in [
            ("1,234", Some(1234.0), Some(1.234)),
            ("1.234,5", None, Some(1234.5)),
            ("12,34,567.5", Some(1_234_567.5), None),
            ("1\u{a0}234,5", None, Some(1234.5)),
            ("0,123", None, Some(0.123)),
            ("1234.567", Some(1234.567), None),
            ("(1'234)", Some(-1234.0), Some(-1234.0)),
            ("5,5-", None, Some(-5.5)),
            ("\u{2212}1.5e3", Some(-1500.0), None),
            ("1,2,3", None, None),
            ("1e", None, None),
            ("--1", None, None),
            (".", None, None),
            ("12 kg", None, None),
        ] {
            let read = |sign| plain(text, sign).map(|plain| plain.parse::<f64>().expect(text));
            assert_eq!((read(Decimal::Point), read(Decimal::Comma)), (point, comma), "{text}");
        }
    }

    #[test]
    fn an_integer_is_exact_or_refused() {
        assert_eq!(whole("18446744073709551615.00"), Some(u64::MAX.into()));
        assert_eq!(whole("-1.2e1"), Some(-12));
        assert_eq!([whole("12.5"), whole("1e-1"), whole("1e99"), whole("nan")], [None; 4]);
    }
}
