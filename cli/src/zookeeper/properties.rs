//! Java's properties files and `-D` flags, as one table of names without the prefix `zookeeper.`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::Path;

use quorate_coordination::ensemble::{self, PREFIX, ServerList, items};

use super::dialect::{self, Source, Spelling};
use super::failure::{Failure, refuse};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Has no `Debug`, because values can be passwords.
#[derive(Default)]
pub(super) struct Properties {
    values: BTreeMap<String, String>,
    spellings: BTreeMap<String, Spelling>,
    asked: RefCell<BTreeSet<String>>,
}

impl Properties {
    pub(super) fn read(file: &Path) -> Result<Self, Failure> {
        Self::parse(&read_text(file)?).or_else(|why| refuse(format!("{}: {why}", file.display())))
    }

    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let mut properties = Self::default();
        let text = text.replace("\r\n", "\n");
        let mut lines = (1..).zip(text.split(['\n', '\r']));
        while let Some((number, indented)) = lines.next() {
            let line = indented.trim_start();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let (mut whole, mut last) = (line.to_owned(), line);
            while last.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1 {
                whole.pop();
                last = lines.next().map_or("", |(_, next)| next.trim_start());
                whole.push_str(last);
            }
            let (name, value) = split(&whole);
            let Some((name, value)) = unescape(name).zip(unescape(value)) else {
                return refuse(format!(
                    "line {number}: \\u needs four hexadecimal digits. Write a backslash as \\\\"
                ));
            };
            // To Java such a space is a part of the name or of the value.
            let is_odd = |char: char| char.is_whitespace() && !char.is_ascii();
            if indented.split(value.trim()).any(|around| around.contains(is_odd)) {
                properties.add(&name, &value, Some(format!("{name} next to a non-ASCII space")));
            } else {
                let is_read = dialect::is_read(&name, Source::File);
                properties.add(&name, &value, (!is_read).then(|| format!("{name} in the file")));
            }
        }
        Ok(properties)
    }

    /// Adds `-D` flags as the command's own arguments.
    pub(super) fn define<'a>(&mut self, flags: impl IntoIterator<Item = &'a str>) {
        self.define_from(flags.into_iter().map(|flag| (flag, Source::Arguments)));
    }

    /// Adds `-D` flags. As in ZooKeeper, the file overrides `zookeeper.NAME`; a bare `NAME`
    /// overrides the file.
    pub(super) fn define_from<'a>(&mut self, flags: impl IntoIterator<Item = (&'a str, Source)>) {
        let in_file: BTreeSet<String> = self.values.keys().cloned().collect();
        for (flag, source) in flags {
            let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
            let is_read = dialect::is_read(name, source);
            match name.strip_prefix(PREFIX).filter(|name| in_file.contains(*name)) {
                None => self.add(name, value, (!is_read).then(|| format!("-D{name}"))),
                Some(name) if is_read => {
                    self.spellings.entry(name.into()).or_default().read.push(value.trim().into());
                }
                Some(_) => {}
            }
        }
    }

    fn add(&mut self, name: &str, value: &str, passed_over: Option<String>) {
        self.set(name, value);
        let name = name.strip_prefix(PREFIX).unwrap_or(name);
        let spelling = self.spellings.entry(name.into()).or_default();
        spelling.read.extend(passed_over.is_none().then(|| value.trim().into()));
        spelling.passed_over = passed_over;
    }

    /// The settings in use that have another value for ZooKeeper, or none, for their spelling.
    pub(super) fn passed_over(&self) -> Vec<(&str, &str, &Spelling)> {
        let asked = self.asked.borrow();
        let all = self.spellings.iter().map(|(name, it)| (&**name, &*self.values[name], it));
        all.filter(|(name, value, Spelling { passed_over, read })| {
            let agrees = read.first().map_or("", String::as_str) == *value;
            passed_over.is_some() && !agrees && asked.contains(*name)
        })
        .collect()
    }

    /// Whether the name stands there without a value.
    pub(super) fn is_empty(&self, name: &str) -> bool {
        self.text(name).is_none() && self.values.contains_key(name)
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

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Failure> {
        self.text(name).map(|value| dialect::switch(name, value)).transpose()
    }

    pub(super) fn is_on(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.flag(name)? == Some(true))
    }

    /// A switch that ZooKeeper also turns off for an empty value.
    pub(super) fn is_on_by_default(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.flag(name)?.unwrap_or(!self.is_empty(name)))
    }

    pub(super) fn number<T: TryFrom<u64> + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, Failure> {
        let Some(value) = self.text(name) else { return Ok(None) };
        dialect::expect_no_octal(name, value)?;
        Ok(ensemble::number(name, value, range)?)
    }

    /// A limit, which ZooKeeper lifts for 0 and for negative numbers. Those give `Some(0)`.
    pub(super) fn limit(&self, name: &str) -> Result<Option<usize>, Failure> {
        match self.text(name).map(str::parse::<i32>) {
            Some(Ok(..0)) => Ok(Some(0)),
            _ => self.number(name, 0..=i32::MAX as usize),
        }
    }

    /// The entries whose names begin with `prefix`, without it.
    pub(super) fn below(&self, prefix: &str) -> Vec<(&str, &str)> {
        let names = self.values.keys();
        names.filter_map(|name| Some((name.strip_prefix(prefix)?, self.text(name)?))).collect()
    }

    /// The servers of the `server.N` and `weight.N` lines.
    pub(super) fn servers(&self) -> Result<ServerList, Failure> {
        let names: Vec<_> = self.values.keys().map(String::as_str).collect();
        Ok(ServerList::parse(&names, |name| self.text(name))?)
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

/// Reads a small file in UTF-8, UTF-16 with a byte order mark, or Java's Latin-1.
pub(super) fn read_text(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    match File::open(file).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) => refuse(format!("cannot read {}: {error}", file.display())),
        Ok(length) if length as u64 > FILE_BYTES_MAX => refuse(format!(
            "{} is larger than 1 MiB. Check that it is the right file",
            file.display()
        )),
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
