//! Java's properties files and `-D` flags, as one table of names without the prefix `zookeeper.`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::Path;

use super::failure::{Failure, refuse};

const FILE_BYTES_MAX: u64 = 1 << 20;
const PREFIX: &str = "zookeeper.";

/// Has no `Debug`, because values can be passwords.
#[derive(Default)]
pub(super) struct Properties {
    values: BTreeMap<String, String>,
    asked: RefCell<BTreeSet<String>>,
}

impl Properties {
    pub(super) fn read(file: &Path) -> Result<Self, Failure> {
        Self::parse(&read_text(file)?).or_else(|why| refuse(format!("{}: {why}", file.display())))
    }

    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let mut properties = Self::default();
        let text = text.replace("\r\n", "\n");
        let mut lines = (1..).zip(text.split(['\n', '\r']).map(str::trim_start));
        while let Some((number, line)) = lines.next() {
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let (mut whole, mut last) = (line.to_owned(), line);
            while last.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1 {
                whole.pop();
                last = lines.next().map_or("", |(_, next)| next);
                whole.push_str(last);
            }
            let (name, value) = split(&whole);
            let Some((name, value)) = unescape(name).zip(unescape(value)) else {
                return refuse(format!(
                    "line {number}: \\u needs four hexadecimal digits; write a backslash as \\\\"
                ));
            };
            properties.set(&name, &value);
        }
        Ok(properties)
    }

    /// Adds `-D` flags. As in ZooKeeper, the file overrides `zookeeper.NAME`; a bare `NAME`
    /// overrides the file.
    pub(super) fn define<'a>(&mut self, flags: impl IntoIterator<Item = &'a str>) {
        let in_file: BTreeSet<String> = self.values.keys().cloned().collect();
        for flag in flags {
            let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
            if !name.strip_prefix(PREFIX).is_some_and(|name| in_file.contains(name)) {
                self.set(name, value);
            }
        }
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.values.insert(name.strip_prefix(PREFIX).unwrap_or(name).into(), value.trim().into());
    }

    /// An empty value counts as none.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.asked.borrow_mut().insert(name.to_owned());
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        items(self.text(name).unwrap_or_default()).map(String::from).collect()
    }

    /// Java reads every other word as false, which would let a slip switch a protection off.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Failure> {
        let Some(value) = self.text(name) else { return Ok(None) };
        match value.to_ascii_lowercase().as_str() {
            "true" | "yes" => Ok(Some(true)),
            "false" | "no" => Ok(Some(false)),
            _ => wrong_value(name, value, "true or false"),
        }
    }

    pub(super) fn is_on(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.flag(name)? == Some(true))
    }

    /// A decimal or hexadecimal number. ZooKeeper's -1 for "the default" counts as none.
    pub(super) fn number<T: TryFrom<u64> + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, Failure> {
        let Some(value) = self.text(name).filter(|value| *value != "-1") else { return Ok(None) };
        let hex = value.strip_prefix("0x").or_else(|| value.strip_prefix("0X"));
        let number = hex.map_or_else(|| value.parse(), |hex| u64::from_str_radix(hex, 16));
        match number.ok().and_then(|number| T::try_from(number).ok()) {
            Some(number) if range.contains(&number) => Ok(Some(number)),
            _ => {
                let expected = format!("a number from {} to {}", range.start(), range.end());
                wrong_value(name, value, &expected)
            }
        }
    }

    /// The entries whose names begin with `prefix`, without it.
    pub(super) fn below(&self, prefix: &str) -> Vec<(&str, &str)> {
        let names = self.values.keys();
        names.filter_map(|name| Some((name.strip_prefix(prefix)?, self.text(name)?))).collect()
    }

    /// The names that no setting has asked for.
    pub(super) fn unused(&self) -> Vec<&str> {
        let asked = self.asked.borrow();
        self.values.keys().filter(|name| !asked.contains(*name)).map(String::as_str).collect()
    }

    /// The setting whose name differs from `name` in case only.
    pub(super) fn spelling(&self, name: &str) -> Option<String> {
        self.asked.borrow().iter().find(|known| known.eq_ignore_ascii_case(name)).cloned()
    }
}

pub(super) fn wrong_value<T>(name: &str, value: &str, expected: &str) -> Result<T, Failure> {
    let hint = if value.contains('#') { "; a comment needs a line of its own" } else { "" };
    let value: String = value.chars().take(200).collect();
    refuse(format!("{name} is {value:?}, but must be {expected}{hint}"))
}

/// The items of a list with commas.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Reads a small file in UTF-8, UTF-16 with a byte order mark, or Java's Latin-1.
pub(super) fn read_text(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    match File::open(file).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) => refuse(format!("cannot read {}: {error}", file.display())),
        Ok(length) if length as u64 > FILE_BYTES_MAX => {
            refuse(format!("{} is longer than 1 MiB; is it the right file?", file.display()))
        }
        Ok(_) => Ok(decode(&bytes)),
    }
}

fn decode(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => str::from_utf8(rest)
            .map_or_else(|_| rest.iter().copied().map(char::from).collect(), String::from),
    }
}

/// A name ends at the first `=`, `:` or space without a backslash before it.
fn split(line: &str) -> (&str, &str) {
    let mut chars = line.char_indices();
    while let Some((at, char)) = chars.next() {
        if char == '\\' {
            chars.next();
        } else if matches!(char, '=' | ':') || char.is_whitespace() {
            let rest = line[at..].trim_start();
            return (&line[..at], rest.strip_prefix(['=', ':']).unwrap_or(rest));
        }
    }
    (line, "")
}

fn unescape(text: &str) -> Option<String> {
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while let Some(mut char) = chars.next() {
        if char == '\\' {
            char = match chars.next()? {
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                'f' => '\x0c',
                'u' => {
                    let (digits, rest) = chars.as_str().split_at_checked(4)?;
                    units.push(u16::from_str_radix(digits, 16).ok()?);
                    chars = rest.chars();
                    continue;
                }
                other => other,
            };
        }
        units.extend_from_slice(char.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}
