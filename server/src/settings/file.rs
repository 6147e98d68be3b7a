//! Reads the files that settings consist of or name, and takes the settings file apart.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use quorate::settings::Kind;
use toml::de::{DeTable, DeValue};

use super::keys::{Key, find, named, nearest};
use super::value::Raw;
use crate::error::Error;

/// The largest file that is read whole, bytes. A schema is the largest.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// A key of the file, its value, and its place for messages.
pub(super) type Entry = (&'static Key, Raw, String);

pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Reads UTF-8, and the UTF-16 that Windows writes, without the byte order mark.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xd800, unit));
        String::from_utf16(&units.collect::<Vec<_>>()).map_err(io::Error::other)
    };
    match read_bytes(path)?.as_slice() {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, bytes @ ..] | bytes => {
            str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
                let line = line_at(bytes, error.valid_up_to());
                io::Error::other(format!("line {line} is not UTF-8; save the file as UTF-8"))
            })
        }
    }
}

/// The entries in the order of their lines. No error shows a value of an unknown key, which may be
/// a secret.
pub(super) fn entries(path: &Path) -> Result<Vec<Entry>, Error> {
    let name = path.display();
    let text = read_text(path).map_err(|error| {
        Error::setting(&name, None, format!("cannot read the settings file: {error}"))
    })?;
    let place = |offset: usize| format!("{name}, line {}", line_at(text.as_bytes(), offset));
    let table = DeTable::parse(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let line = text.split('\n').nth(line_at(text.as_bytes(), offset) - 1).unwrap_or_default();
        let first = line.split(['=', ':']).next().unwrap_or_default().trim();
        let key = named(first).map(|key| key.name);
        let why = format!("{}. Write each line as key = \"value\"", error.message().trim_end());
        Error::setting(place(offset), key, why)
    })?;
    let mut found: Vec<_> = table.get_ref().iter().collect();
    found.sort_by_key(|(name, _)| name.span().start);
    let entries = found.into_iter().map(|(name, value)| {
        let place = place(name.span().start);
        match entry(name.get_ref(), value.get_ref()) {
            Ok((key, raw)) => Ok((key, raw, place)),
            Err(why) => {
                let name: String = name.get_ref().chars().take(64).collect();
                Err(Error::setting(place, Some(&name), why))
            }
        }
    });
    entries.collect()
}

fn entry(name: &str, value: &DeValue<'_>) -> Result<(&'static Key, Raw), String> {
    if let DeValue::Table(inner) = value {
        let first = inner.keys().next().map_or("", |key| key.get_ref());
        let plain = named(first);
        let both = format!("{name}_{first}");
        let joined = nearest(&both);
        let key = plain.filter(|_| joined.name != both).unwrap_or(joined);
        return Err(format!(
            "sections are not supported. Write keys such as {} at the top level",
            key.name
        ));
    }
    let key = named(name).ok_or_else(|| unknown(name))?;
    let raw = match value {
        DeValue::Array(items) => {
            Raw::List(items.iter().map(|item| scalar(item.get_ref())).collect::<Result<_, _>>()?)
        }
        DeValue::Boolean(_) if !key.is_switch() => {
            return Err("the value must be text in quotes".to_owned());
        }
        value => Raw::One(scalar(value)?),
    };
    Ok((key, raw))
}

fn unknown(name: &str) -> String {
    match find(name).map(|(setting, _)| setting.kind) {
        // These have a key for their file, which is the nearest.
        None | Some(Kind::Secret | Kind::Key) => {
            format!("there is no such key; the nearest is {}", nearest(name).name)
        }
        Some(_) => "this setting would have no effect in a settings file; leave it out".to_owned(),
    }
}

fn scalar(value: &DeValue<'_>) -> Result<String, String> {
    match value {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Boolean(switch) => Ok(switch.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().to_owned()),
        other => Err(format!(
            "a value of type {} is not accepted here. Write it as text in quotes",
            other.type_str()
        )),
    }
}

fn line_at(bytes: &[u8], offset: usize) -> usize {
    bytes.iter().take(offset).filter(|byte| **byte == b'\n').count() + 1
}
