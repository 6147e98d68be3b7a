//! The library's ways to open folders and backups, with a key that may be absent.

use std::fs;
use std::io::Read;
use std::path::Path;

use quorate::{
    Backup, Database, DatabaseParams, Dictionary, Durability, DurableError, Key, OpenError,
    RestoreError, StoppedNode,
};

pub(crate) fn durability(folder: &Path, key: Option<&Key>) -> Durability {
    key.cloned().into_iter().fold(Durability::sync(folder), Durability::with_key)
}

pub(crate) fn read_backup<'r>(
    from: impl Read + 'r,
    key: Option<&Key>,
) -> Result<Backup<'r>, RestoreError> {
    match key {
        Some(key) => Backup::read_with_key(from, key),
        None => Backup::read(from),
    }
}

pub(crate) fn open_read_only(
    name: &str,
    dictionary: Dictionary,
    params: DatabaseParams,
    folder: &Path,
    key: Option<&Key>,
) -> Result<Database, OpenError> {
    match key {
        Some(key) => Database::open_read_only_with_key(name, dictionary, params, folder, key),
        None => Database::open_read_only(name, dictionary, params, folder),
    }
}

pub(crate) fn read_node(
    folder: &Path,
    dictionary: Dictionary,
    params: DatabaseParams,
    key: Option<&Key>,
) -> Result<StoppedNode, OpenError> {
    match key {
        Some(key) => StoppedNode::read_with_key(folder, dictionary, params, key),
        None => StoppedNode::read(folder, dictionary, params),
    }
}

/// The schema of a database alone. A sealed one is no text.
pub(crate) fn schema_text(folder: &Path, key: Option<&Key>) -> Result<String, DurableError> {
    match fs::read_to_string(folder.join("log/schema")) {
        Ok(text) if key.is_none() => Ok(text),
        _ => quorate::stored_schema(folder, key)?.ok_or(DurableError::NoSchema),
    }
}
