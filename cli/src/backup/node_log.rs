//! `quorate backup inspect` and `save` on the data directory of a stopped node: the commits in its
//! log, and a backup up to one of them.

use std::error::Error;
use std::path::Path;

use quorate::{Commit, DatabaseParams, Index, Key, NewFile, NodeLog, NodeLogError};

use crate::output;
use crate::report::{Done, at};

/// Prints one line for each commit that wrote something.
pub(super) fn list(folder: &Path, key: Option<&Key>, params: DatabaseParams) -> Done {
    let log = NodeLog::open(folder, params, key).map_err(advised)?;
    let first = log.first();
    let mut last = first;
    let listed = log.list(|index, commit| {
        last = index;
        output::try_line(&format!("{index}: {}", described(&commit)))
    });
    listed.map_err(advised)?;
    Ok(format!("this log can be saved up to any log index from {first} to {last}"))
}

pub(super) fn save(
    log: Result<NodeLog, NodeLogError>,
    file: &Path,
    since: Option<Index>,
    last: Option<Index>,
) -> Done {
    let log = log.map_err(advised)?;
    let mut to = NewFile::create(file).map_err(|error| at(file, &error))?;
    let info = log.save(since, last, &mut to).map_err(|error| match error {
        NodeLogError::TooOld { wanted, .. } if Some(wanted) != last => without_since(&error),
        NodeLogError::SchemaChange(_) => without_since(&error),
        _ => advised(error),
    })?;
    to.keep().map_err(|error| at(file, &error))?;
    Ok(super::told(&info))
}

fn without_since(error: &NodeLogError) -> Box<dyn Error> {
    format!("{error}. Pass --to INDEX instead of --since, which needs no earlier backup").into()
}

fn advised(error: NodeLogError) -> Box<dyn Error> {
    match error {
        NodeLogError::Open(inner) => inner.into(), // the caller explains a missing key
        NodeLogError::TooOld { .. } => {
            format!("{error}. Try another node's data directory, or restore a backup").into()
        }
        _ => error.into(),
    }
}

fn described(commit: &Commit) -> String {
    let Commit::Writes(writes) = commit else { return "schema change".to_owned() };
    let mut parts = Vec::new();
    for (class, effect) in writes {
        let counts = [
            (effect.inserted, "inserted"),
            (effect.updated, "updated"),
            (effect.deleted, "deleted"),
        ];
        for (count, verb) in counts.into_iter().filter(|(count, _)| *count > 0) {
            parts.push(format!("{verb} {count} in {class}"));
        }
    }
    parts.join(", ")
}
