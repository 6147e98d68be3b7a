//! The values of ZooKeeper's settings, which `zoo.cfg` and `reconfig` write in the same way.

use std::fmt::Display;
use std::ops::RangeInclusive;

use super::error::EnsembleError;

/// A name means the same with and without it.
pub const PREFIX: &str = "zookeeper.";

/// A decimal or hexadecimal number. ZooKeeper's -1 for "the default" counts as none.
pub fn number<T: TryFrom<u64> + PartialOrd + Display>(
    name: &str,
    value: &str,
    range: RangeInclusive<T>,
) -> Result<Option<T>, EnsembleError> {
    let hex = value.strip_prefix("0x").or_else(|| value.strip_prefix("0X"));
    let number = hex.map_or_else(|| value.parse(), |hex| u64::from_str_radix(hex, 16));
    match number.ok().and_then(|number| T::try_from(number).ok()) {
        Some(number) if range.contains(&number) => Ok(Some(number)),
        _ if value == "-1" => Ok(None),
        _ => {
            let expected = format!("a number from {} to {}", range.start(), range.end());
            wrong_value(name, value, &expected)
        }
    }
}

/// Refuses the value of a setting.
pub fn wrong_value<T, E: From<EnsembleError>>(
    name: &str,
    value: &str,
    expected: &str,
) -> Result<T, E> {
    let hint = if value.contains('#') { ". Put comments on a line of their own" } else { "" };
    let value: String = value.chars().take(200).collect();
    let reason = format!("{name} is {value:?}, but must be {expected}{hint}");
    Err(EnsembleError::Settings(reason).into())
}

/// The items of a list with commas.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
