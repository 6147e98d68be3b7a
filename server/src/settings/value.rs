//! What a settings file, a flag or a variable adds to the library's reading of a value: lists,
//! paths that count from the file, and an early refusal of all that can be judged from the text.

use std::path::{Path, PathBuf};

use quorate::settings::{Kind, Value};

use super::keys::Key;
use crate::machine::{REMOVED, host_and_port};

/// The nodes of a try, each of which is a process.
const TRY_NODES: Kind = Kind::Count(1, 9);

/// The longest text, bytes: that of a path.
const TEXT_BYTES_MAX: usize = 4096;

/// The most entries of a list.
const ENTRIES_MAX: usize = 1024;

/// A value before its key has judged it.
#[derive(Debug)]
pub(super) enum Raw {
    One(String),
    List(Vec<String>),
}

/// Relative paths count from `base`. The error says what is wrong, and what is right.
pub(super) fn parse(key: &Key, raw: Raw, base: &Path) -> Result<Value, String> {
    let kind = key.setting.kind_in_file;
    let is_list = matches!(kind, Kind::Addresses | Kind::Names | Kind::Nodes | Kind::Files);
    match raw {
        Raw::List(entries) if is_list => list(kind, &entries, base),
        Raw::List(_) => Err("expected one value, not a list".to_owned()),
        Raw::One(text) if kind == Kind::Nodes && text.trim().parse::<i64>().is_ok() => {
            in_range(TRY_NODES, key.name, text.trim())
        }
        Raw::One(text) if is_list => {
            list(kind, &text.split_terminator(',').map(str::to_owned).collect::<Vec<_>>(), base)
        }
        Raw::One(text) => match (kind, plain(&text)?) {
            (Kind::File | Kind::Folder, text) => Ok(Value::Paths(vec![path(text, base)?])),
            (Kind::Address, text) => address(text).map(Value::Text),
            (_, text) => in_range(kind, key.name, text),
        },
    }
}

fn in_range(kind: Kind, name: &str, text: &str) -> Result<Value, String> {
    let value = kind.parse(name, text)?;
    if kind.admits(&value) { Ok(value) } else { Err(kind.refuse(text)) }
}

fn list(kind: Kind, entries: &[String], base: &Path) -> Result<Value, String> {
    let most = if kind == Kind::Files { 2 } else { ENTRIES_MAX };
    let is_empty = entries.iter().all(|entry| entry == REMOVED);
    if entries.len() > most || (is_empty && kind == Kind::Nodes) {
        return Err(format!("the list must have 1 to {most} entries"));
    }
    if kind == Kind::Files {
        let paths = entries.iter().map(|entry| path(plain(entry)?, base));
        return paths.collect::<Result<_, _>>().map(Value::Paths);
    }
    let entry = |entry: &String| match (kind, plain(entry)?) {
        (Kind::Names, name) if name.contains([':', '/', ' ']) => {
            Err(format!("{name:?} is not a host name. Omit the scheme and the port"))
        }
        (Kind::Names, text) | (Kind::Nodes, text @ REMOVED) => Ok(text.to_owned()),
        (_, text) => address(text),
    };
    entries.iter().map(entry).collect::<Result<_, _>>().map(Value::List)
}

fn plain(text: &str) -> Result<&str, String> {
    match text.trim() {
        "" => Err("it is empty. Set a value, or remove the setting".to_owned()),
        text if text.len() > TEXT_BYTES_MAX => Err(format!("it has over {TEXT_BYTES_MAX} bytes")),
        text if text.contains(char::is_control) => Err(format!("{text:?} has control characters")),
        text => Ok(text),
    }
}

fn path(text: &str, base: &Path) -> Result<PathBuf, String> {
    if let Some(sign) = text.chars().next().filter(|sign| "~$".contains(*sign)) {
        return Err(format!("the {sign} in {text:?} is not expanded. Write the full path"));
    }
    Ok(base.join(text).components().collect())
}

fn address(text: &str) -> Result<String, String> {
    if text.starts_with("unix:") {
        return Ok(text.to_owned());
    }
    match host_and_port(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(format!(
            "{text:?} is not an address. Use HOST:PORT without a scheme, such as db0:7000, \
             [::1]:7000 or 0.0.0.0:7000"
        )),
    }
}
