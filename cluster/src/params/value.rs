//! The types of settings, their values, and how text spells them. Nothing here reads a file.

use std::fmt;
use std::path::{Path, PathBuf};

use quorate_log::Key;

/// Of equal units, the first is the one that messages use.
const TIME_UNITS: &[(&str, u64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];

const SIZE_UNITS: &[(&str, u64)] = &[
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
];

/// The type of a setting. Ranges include both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// True or false.
    Switch,
    /// A number of at most 32 bits.
    Count(u64, u64),
    /// Bytes.
    Size(u64, u64),
    /// Milliseconds.
    Time(u64, u64),
    /// The word `sync`, or milliseconds.
    SyncOrTime(u64, u64),
    /// One of these words, in any case.
    Word(&'static [&'static str]),
    /// Any text.
    Text,
    /// A list of names.
    Names,
    /// A network address.
    Address,
    /// A list of network addresses.
    Addresses,
    /// As `Addresses`; a settings file also takes their number.
    Nodes,
    /// The path of a file.
    File,
    /// One file, or two while one replaces the other.
    Files,
    /// The path of a folder.
    Folder,
    /// Bytes that no message shows.
    Secret,
    /// A key for encryption, which no message shows.
    Key,
}

/// The value of a setting. Its accessors panic for another variant than the setting's [`Kind`] has.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Value {
    /// Of a switch.
    Switch(bool),
    /// A count, bytes or milliseconds.
    Number(u64),
    /// Text, a word in lower case, or an address.
    Text(String),
    /// Names or addresses.
    List(Vec<String>),
    /// Files, or one folder.
    Paths(Vec<PathBuf>),
    /// Of a secret.
    Secret(Vec<u8>),
    /// Of a key.
    Key(Key),
}

impl Kind {
    /// Reads the text that was given for the setting `name`, but leaves the range to
    /// [`Kind::admits`]. A size or a time needs its unit, unless the name has one.
    ///
    /// # Errors
    ///
    /// The mistake, and what is right.
    pub fn parse(self, name: &str, text: &str) -> Result<Value, String> {
        let bare = || text.parse().ok().filter(|_| Self::is_unit_in(name));
        let number = |found: Option<u64>| found.map(Value::Number).ok_or_else(|| self.refuse(text));
        let list = || text.split(',').map(str::trim);
        let lower = text.to_lowercase();
        match self {
            Kind::Switch => match lower.as_str() {
                "true" | "yes" | "on" | "1" => Ok(Value::Switch(true)),
                "false" | "no" | "off" | "0" => Ok(Value::Switch(false)),
                _ => Err(format!("{text:?} is neither true nor false")),
            },
            Kind::Count(..) => number(text.parse::<u32>().ok().map(u64::from)),
            Kind::Size(..) => number(bare().or_else(|| amount(text, SIZE_UNITS))),
            Kind::SyncOrTime(..) if lower == "sync" => Ok(Value::Text(lower)),
            Kind::Time(..) | Kind::SyncOrTime(..) => {
                number(bare().or_else(|| amount(text, TIME_UNITS)))
            }
            Kind::Word(words) if words.contains(&lower.as_str()) => Ok(Value::Text(lower)),
            Kind::Word(words) => Err(format!("{text:?} is not one of {}", words.join(", "))),
            Kind::Text | Kind::Address => Ok(Value::Text(text.to_owned())),
            Kind::Names | Kind::Addresses | Kind::Nodes => {
                Ok(Value::List(list().map(str::to_owned).collect()))
            }
            Kind::File | Kind::Folder => Ok(Value::Paths(vec![text.into()])),
            Kind::Files => Ok(Value::Paths(list().map(PathBuf::from).collect())),
            Kind::Secret => Ok(Value::Secret(text.into())),
            Kind::Key => Key::parse(text.as_bytes()).map(Value::Key).map_err(|why| why.to_string()),
        }
    }

    /// Whether a setting's name says the unit of a bare number.
    pub fn is_unit_in(name: &str) -> bool {
        name.ends_with("_ms") || name.contains("_bytes")
    }

    /// The least and the greatest value of a number.
    pub fn range(self) -> Option<(u64, u64)> {
        match self {
            Kind::Count(min, max)
            | Kind::Size(min, max)
            | Kind::Time(min, max)
            | Kind::SyncOrTime(min, max) => Some((min, max)),
            _ => None,
        }
    }

    /// False for a number outside the range.
    pub fn admits(self, value: &Value) -> bool {
        match (self.range(), value) {
            (Some((min, max)), Value::Number(number)) => (min..=max).contains(number),
            _ => true,
        }
    }

    /// The complaint about text that is no number of this type and range.
    pub fn refuse(self, text: &str) -> String {
        let is_bounded = self.range() != Some((0, u64::MAX));
        let range = self.range_in_words().filter(|_| is_bounded);
        let range = range.map(|range| format!(" from {range}")).unwrap_or_default();
        match self {
            Kind::Size(..) => {
                format!("{text:?} is not a size{range} with its unit (KiB, MiB or GiB)")
            }
            Kind::Time(..) => {
                format!("{text:?} is not a time{range} with its unit (ms, s, m, h or d)")
            }
            Kind::SyncOrTime(..) => {
                format!(
                    "{text:?} is neither sync nor a time{range} with its unit (ms, s, m, h or d)"
                )
            }
            _ => format!("{text:?} is not a whole number{range}"),
        }
    }

    /// The range of a number, such as `64KiB to 32GiB`.
    pub fn range_in_words(self) -> Option<String> {
        let (min, max) = self.range()?;
        let units = match self {
            Kind::Size(..) => SIZE_UNITS,
            Kind::Time(..) | Kind::SyncOrTime(..) => TIME_UNITS,
            _ => &[],
        };
        let spelled =
            |number: u64| match units.iter().find(|(_, factor)| number.is_multiple_of(*factor)) {
                _ if number == u64::MAX => "any".to_owned(),
                Some((unit, factor)) if number > 0 => format!("{}{unit}", number / factor),
                _ => number.to_string(),
            };
        Some(format!("{} to {}", spelled(min), spelled(max)))
    }
}

impl Value {
    pub(crate) fn is_on(&self) -> bool {
        if let Value::Switch(is_on) = self { *is_on } else { self.is_no("switch") }
    }

    pub(crate) fn number(&self) -> u64 {
        if let Value::Number(number) = self { *number } else { self.is_no("number") }
    }

    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.number()).unwrap_or_else(|_| self.is_no("count"))
    }

    pub(crate) fn text(&self) -> &str {
        if let Value::Text(text) = self { text } else { self.is_no("text") }
    }

    pub(crate) fn list(&self) -> &[String] {
        if let Value::List(list) = self { list } else { self.is_no("list") }
    }

    pub(crate) fn paths(&self) -> &[PathBuf] {
        if let Value::Paths(paths) = self { paths } else { self.is_no("path") }
    }

    pub(crate) fn path(&self) -> &Path {
        self.paths().first().unwrap_or_else(|| self.is_no("path"))
    }

    pub(crate) fn secret(&self) -> &[u8] {
        if let Value::Secret(secret) = self { secret } else { self.is_no("secret") }
    }

    pub(crate) fn key(&self) -> &Key {
        if let Value::Key(key) = self { key } else { self.is_no("key") }
    }

    fn is_no(&self, wanted: &str) -> ! {
        panic!("a value has the kind of its setting, but {self:?} is no {wanted}")
    }
}

/// A path may be the text of a private key, so it is as hidden as secrets are.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Switch(is_on) => is_on.fmt(f),
            Value::Number(number) => number.fmt(f),
            Value::Text(text) => text.fmt(f),
            Value::List(list) => list.fmt(f),
            Value::Paths(_) | Value::Secret(_) | Value::Key(_) => f.write_str("(not shown)"),
        }
    }
}

/// A number with a unit, such as `1.5 GiB`.
fn amount(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let (_, factor) = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()))?;
    Some((digits.parse::<f64>().ok()? * *factor as f64).round() as u64)
}
