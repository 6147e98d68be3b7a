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
    let mut unconfirmed = None;
    let listed = log.list(|index, commit, is_confirmed| {
        last = index;
        if !is_confirmed {
            unconfirmed.get_or_insert(index);
        }
        let mark = if is_confirmed { "" } else { " (unconfirmed)" };
        output::try_line(&format!("{index}: {}{mark}", described(&commit)))
    });
    listed.map_err(advised)?;
    if let Some(index) = unconfirmed {
        warn_of_unconfirmed(index, "To include them in a backup, pass the last index to --to");
    }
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
    let (info, unconfirmed) = log.save(since, last, &mut to).map_err(|error| match error {
        NodeLogError::TooOld { wanted, .. } if Some(wanted) != last => without_since(&error),
        NodeLogError::SchemaChange(_) => without_since(&error),
        _ => advised(error),
    })?;
    to.keep().map_err(|error| at(file, &error))?;
    match (unconfirmed, last) {
        (Some(index), None) => warn_of_unconfirmed(index, "Pass --to INDEX to include them"),
        (Some(index), Some(last)) if index <= last => {
            warn_of_unconfirmed(index, "The backup includes them");
        }
        _ => {}
    }
    Ok(super::told(&info))
}

fn warn_of_unconfirmed(first: Index, next: &str) {
    output::note(&format!(
        "warning: the commits from log index {first} on are unconfirmed. The node stopped before \
         it recorded whether a quorum has them, so they may have succeeded or failed. {next}"
    ));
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
