//! Writes the list of servers into the operator's files after a `reconfig`, as ZooKeeper does.
//!
//! The list goes to `zoo.cfg.dynamic.VERSION`, and then `zoo.cfg` is replaced by a copy whose last
//! line names that file. So a kill leaves either the old list in force or the new one.

use std::fmt::Write as _;
use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{self, Path, PathBuf};

use quorate_coordination::ensemble::{PREFIX, ServerList};
use tempfile::NamedTempFile;

use super::properties::Properties;

const KEY: &str = "dynamicConfigFile";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The version in the name of a dynamic file.
pub(super) fn version_in_name(file: &str) -> Option<i64> {
    i64::from_str_radix(file.rsplit_once(".dynamic.")?.1, 16).ok()
}

/// Whether a setting belongs to the list of servers, or has to agree with it.
pub(super) fn is_of_list(name: &str) -> bool {
    let name = name.strip_prefix(PREFIX).unwrap_or(name);
    match name.split_once('.') {
        Some(("server" | "weight" | "group", id)) => id.parse::<u64>().is_ok(),
        _ => matches!(name, KEY | "version" | "clientPort" | "secureClientPort"),
    }
}

/// Returns the new dynamic file. `ports` has the lines for client ports that the list lacks.
pub(super) fn write(
    main: &Path,
    servers: &ServerList,
    version: i64,
    ports: &[String],
) -> io::Result<PathBuf> {
    let (old, like) = (fs::read(main)?, fs::metadata(main)?);
    if !like.is_file() || old.contains(&0) {
        return Err(io::Error::other("not a regular file in UTF-8 or Latin-1"));
    }
    let with_suffix = |suffix: &str| {
        let mut name = main.as_os_str().to_owned();
        name.push(suffix);
        path::absolute(name)
    };
    let dynamic = with_suffix(&format!(".dynamic.{version:x}"))?;
    let name = dynamic.to_str().ok_or_else(|| io::Error::other("its path is not UTF-8"))?;
    let (mut new, was_dynamic) = without_list(&old);
    if new.last().is_some_and(|byte| *byte != b'\n') {
        new.push(b'\n');
    }
    ports.iter().for_each(|line| new.extend(format!("{line}\n").bytes()));
    new.extend(format!("{KEY}={}\n", escaped(name)).bytes());
    if !was_dynamic {
        replace(&with_suffix(".bak")?, &old, &like)?;
    }
    // ZooKeeper refuses a dynamic file with the last line, which has the version.
    let config = servers.config(version);
    let list = &config[..config.rfind('\n').map_or(0, |at| at + 1)];
    replace(&dynamic, list.as_bytes(), &like)?;
    replace(&fs::canonicalize(main)?, &new, &like)?;
    Ok(dynamic)
}

/// All other settings and the comments, byte for byte; and whether a dynamic file was named.
fn without_list(file: &[u8]) -> (Vec<u8>, bool) {
    let mut rest = file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file);
    let (mut kept, mut was_dynamic) = (file[..file.len() - rest.len()].to_vec(), false);
    while !rest.is_empty() {
        let (entry, after) = rest.split_at(entry_length(rest));
        let parsed = Properties::parse(&String::from_utf8_lossy(entry)).unwrap_or_default();
        let name = parsed.unused().first().copied().unwrap_or_default();
        was_dynamic |= name == KEY;
        if !is_of_list(name) && !matches!(name, "clientPortAddress" | "secureClientPortAddress") {
            kept.extend(entry);
            // A backslash at the end of the file would take the next line for its continuation.
            let ends_open = after.is_empty() && is_continued(entry.trim_ascii_end());
            kept.extend(if ends_open { &b"\n\n"[..] } else { b"" });
        }
        rest = after;
    }
    (kept, was_dynamic)
}

/// The length of the first line with those that continue it, including the line's end.
fn entry_length(text: &[u8]) -> usize {
    let mut length = 0;
    loop {
        let rest = &text[length..];
        let Some(end) = rest.iter().position(|byte| b"\r\n".contains(byte)) else {
            return text.len();
        };
        let start = rest[..end].trim_ascii_start();
        let is_comment = length == 0 && matches!(start.first(), Some(b'#' | b'!'));
        length += end + if rest[end..].starts_with(b"\r\n") { 2 } else { 1 };
        if is_comment || !is_continued(start) {
            return length;
        }
    }
}

fn is_continued(line: &[u8]) -> bool {
    line.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

/// A value in ASCII, so that it reads the same in every encoding of the file.
fn escaped(value: &str) -> String {
    let mut text = String::new();
    for unit in value.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if byte != b'\\' => text.push(byte.into()),
            _ => write!(text, "\\u{unit:04x}").expect("writes to a string"),
        }
    }
    text
}

/// The file gets the permissions of `zoo.cfg`, which may hold passwords.
fn replace(file: &Path, bytes: &[u8], like: &Metadata) -> io::Result<()> {
    let folder = file.parent().unwrap_or(file);
    let mut draft = NamedTempFile::new_in(folder)?;
    draft.write_all(bytes)?;
    // Only root can give a file away, and other users only to their own groups.
    let _ = fchown(draft.as_file(), Some(like.uid()), Some(like.gid()))
        .or_else(|_| fchown(draft.as_file(), None, Some(like.gid())));
    draft.as_file().set_permissions(like.permissions())?;
    draft.as_file().sync_all()?;
    draft.persist(file)?;
    File::open(folder)?.sync_all()
}
