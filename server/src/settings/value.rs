//! The values of settings, and their spellings. Files, flags and variables share one parser.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::machine::{REMOVED, host_and_port};

/// The most nodes of a try, each of which is a process.
const TRY_NODES_MAX: u64 = 9;

/// The longest text, bytes: that of a path.
const TEXT_BYTES_MAX: usize = 4096;

/// The most entries of a list.
const ENTRIES_MAX: usize = 1024;

const TIME_UNITS: &[(&str, u64)] =
    &[("ms", 1), ("s", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

const SIZE_UNITS: &[(&str, u64)] = &[
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
];

/// What a key takes. Ranges include both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Path,
    /// One, or two while one replaces the other.
    Paths,
    Text,
    Word(&'static [&'static str]),
    Switch,
    Number(u64, u64),
    Size,
    Time(&'static str, &'static str),
    SyncOrTime,
    Address,
    Addresses,
    Names,
    /// Addresses, or a count.
    Nodes,
}

/// A value before its key has judged it.
#[derive(Debug)]
pub(super) enum Raw {
    One(String),
    List(Vec<String>),
}

/// A value that fits its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Paths(Vec<PathBuf>),
    Text(String),
    Switch(bool),
    Number(u64),
    Time(Duration),
    List(Vec<String>),
}

impl Kind {
    /// Relative paths count from `base`. The error says what is wrong, and what is right.
    pub(super) fn parse(self, raw: Raw, base: &Path) -> Result<Value, String> {
        let is_list = matches!(self, Kind::Addresses | Kind::Names | Kind::Nodes | Kind::Paths);
        match raw {
            Raw::List(entries) if is_list => self.list(&entries, base),
            Raw::List(_) => Err("it takes one value, not a list".to_owned()),
            Raw::One(text) if self == Kind::Nodes && text.trim().parse::<i64>().is_ok() => {
                number(text.trim(), 1, TRY_NODES_MAX)
            }
            Raw::One(text) if is_list => {
                self.list(&text.split_terminator(',').map(str::to_owned).collect::<Vec<_>>(), base)
            }
            Raw::One(text) => self.one(plain(&text)?, base),
        }
    }

    fn one(self, text: &str, base: &Path) -> Result<Value, String> {
        let lower = text.to_lowercase();
        match self {
            Kind::Path => Ok(Value::Paths(vec![path(text, base)?])),
            Kind::Word(words) if words.contains(&lower.as_str()) => Ok(Value::Text(lower)),
            Kind::Word(words) => Err(format!("{text:?} is none of {}", words.join(", "))),
            Kind::Switch => match lower.as_str() {
                "true" | "yes" | "on" | "1" => Ok(Value::Switch(true)),
                "false" | "no" | "off" | "0" => Ok(Value::Switch(false)),
                _ => Err(format!("{text:?} is neither true nor false")),
            },
            Kind::Number(min, max) => number(text, min, max),
            Kind::Size => match amount(text, SIZE_UNITS) {
                Some(bytes @ 0x10_0000..=0x8_0000_0000) => Ok(Value::Number(bytes)),
                _ => Err(format!("{text:?} is no size from 1MiB to 32GiB, with its unit")),
            },
            Kind::Time(min, max) => time(text, min, max),
            Kind::SyncOrTime if lower == "sync" => Ok(Value::Text(lower)),
            Kind::SyncOrTime => time(text, "1ms", "1h").map_err(|why| format!("{why}, nor sync")),
            Kind::Address => address(text).map(Value::Text),
            _ => Ok(Value::Text(text.to_owned())),
        }
    }

    fn list(self, entries: &[String], base: &Path) -> Result<Value, String> {
        let most = if self == Kind::Paths { 2 } else { ENTRIES_MAX };
        let is_empty = entries.iter().all(|entry| entry == REMOVED);
        if entries.len() > most || (is_empty && self == Kind::Nodes) {
            return Err(format!("give 1 to {most} entries"));
        }
        if self == Kind::Paths {
            let paths = entries.iter().map(|entry| path(plain(entry)?, base));
            return paths.collect::<Result<_, _>>().map(Value::Paths);
        }
        let entry = |entry: &String| match (self, plain(entry)?) {
            (Kind::Names, name) if name.contains([':', '/', ' ']) => {
                Err(format!("{name:?} is no host name; leave out scheme and port"))
            }
            (Kind::Names, text) | (Kind::Nodes, text @ REMOVED) => Ok(text.to_owned()),
            (_, text) => address(text),
        };
        entries.iter().map(entry).collect::<Result<_, _>>().map(Value::List)
    }
}

fn plain(text: &str) -> Result<&str, String> {
    match text.trim() {
        "" => Err("it is empty; give a value, or leave it out".to_owned()),
        text if text.len() > TEXT_BYTES_MAX => Err(format!("it has over {TEXT_BYTES_MAX} bytes")),
        text if text.contains(char::is_control) => Err(format!("{text:?} has control characters")),
        text => Ok(text),
    }
}

fn path(text: &str, base: &Path) -> Result<PathBuf, String> {
    if let Some(sign) = text.chars().next().filter(|sign| "~$".contains(*sign)) {
        return Err(format!("only a shell knows the {sign} of {text:?}; write the whole path"));
    }
    Ok(base.join(text).components().collect())
}

fn number(text: &str, min: u64, max: u64) -> Result<Value, String> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.map(Value::Number).ok_or_else(|| format!("{text:?} is no number from {min} to {max}"))
}

fn time(text: &str, min: &str, max: &str) -> Result<Value, String> {
    let [given, least, most] = [text, min, max].map(|text| amount(text, TIME_UNITS));
    match given.filter(|_| (least..=most).contains(&given)) {
        Some(ms) => Ok(Value::Time(Duration::from_millis(ms))),
        None => Err(format!("{text:?} is no time from {min} to {max} in ms, s, m, h or d")),
    }
}

/// A number with a unit, such as `1.5 GiB`. A number alone is refused: its unit is unknown.
fn amount(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let (_, factor) = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()))?;
    Some((digits.parse::<f64>().ok()? * *factor as f64).round() as u64)
}

fn address(text: &str) -> Result<String, String> {
    if text.starts_with("unix:") {
        return Ok(text.to_owned());
    }
    match host_and_port(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(format!(
            "{text:?} is no address; give HOST:PORT without a scheme, such as db0:7000, \
             [::1]:7000 or 0.0.0.0:7000"
        )),
    }
}
