//! The files that programs have deleted under `quorate sqlite run`: listing, restoring and freeing.

use std::time::Duration;

use quorate::schema::calendar;
use quorate_sqlite::{Deleted, Error, Files};

use crate::failure::Failure;
use crate::output;
use crate::source::Source;

const DAY_SECONDS: u64 = 24 * 3600;

/// On standard error, since scripts read the list of the other files.
pub(super) fn list(files: &Files) -> Result<(), Failure> {
    for deleted in Deleted::all(files)? {
        let (seconds, bytes) = (deleted.unix_ms / 1000, deleted.bytes);
        let date = calendar::date_text((seconds / DAY_SECONDS) as i32);
        let time = calendar::time_text(seconds % DAY_SECONDS * 1_000_000_000);
        output::note(&format!(
            "{deleted} ({bytes} bytes) was deleted at {date} {time} UTC, and can be restored"
        ));
    }
    Ok(())
}

/// Runs `quorate sqlite restore`.
pub(super) fn restore(source: &Source, name: &str, replaces: bool) -> Result<(), Failure> {
    let opened = super::open_to_change(source)?;
    let files = Files::of(&opened.database);
    let deleted = find(&files, name)?;
    let replaced = match deleted.restore(&files, replaces, source.node.timeout()) {
        Err(taken @ Error::Exists(_)) => {
            return Err(Failure::new(format!(
                "nothing was restored: {taken}. Pass --replace to delete that"
            )));
        }
        restored => restored?,
    };
    output::line(&format!("restored the SQLite file {} ({} bytes)", deleted.name, deleted.bytes));
    if let Some(replaced) = replaced {
        output::note(&format!("the file that it replaced can be restored as {replaced}"));
    }
    Ok(())
}

pub(super) fn free(files: &Files, name: &str, timeout: Duration) -> Result<(), Failure> {
    find(files, name)?.free(files, timeout)?;
    output::line(&format!("removed the deleted SQLite file {name}"));
    Ok(())
}

/// By `NAME:TIME`, or the newest by its name.
fn find(files: &Files, name: &str) -> Result<Deleted, Failure> {
    let name = name.replace('/', "%2F"); // as a path within the folder
    let is_meant = |it: &Deleted| it.name == name || it.to_string() == name;
    Deleted::all(files)?.into_iter().rfind(is_meant).ok_or_else(|| {
        Failure::new(format!(
            "the database has no deleted SQLite file {name:?}. Run `quorate sqlite list` to list \
             the files"
        ))
    })
}
