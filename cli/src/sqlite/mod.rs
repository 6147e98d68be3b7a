//! `quorate sqlite`: the SQLite files of a database, and their ways in and out.

mod check;
mod copy;
mod deleted;
mod encrypted;
pub(crate) mod options;
mod plain;
#[cfg_attr(not(target_os = "linux"), path = "run/unsupported.rs")]
mod run;

use std::collections::BTreeMap;
use std::ffi::{OsString, c_int};
use std::time::UNIX_EPOCH;

use quorate::Database;
use quorate_sqlite::rusqlite::ffi;
use quorate_sqlite::{CLASSES, Error, FileInfo, Files, Holder};

use crate::failure::{Failure, status};
use crate::source::{self, Opened, Source};
use crate::{interrupt, output};
use options::{Action, Export, Import};

/// Runs `quorate sqlite`. `program` starts the command in another process.
pub(crate) fn run(action: &Action, program: &[OsString]) -> u8 {
    match action {
        Action::Import(Import { source, .. })
        | Action::Export(Export { source, .. })
        | Action::List { source, .. }
        | Action::Remove { source, .. }
        | Action::Restore { source, .. }
            if !source::is_named(source) =>
        {
            source::unnamed("--db PATH, --attach NAME or --node ADDR")
        }
        Action::Run(options) => run::run(options, program),
        Action::Extension => status(run::print_extension()),
        Action::Companion { process, target } => status(run::accompany(target, *process)),
        Action::Import(options) => interrupt::deferring_sigterm(|| status(copy::import(options))),
        Action::Export(options) => interrupt::deferring_sigterm(|| status(copy::export(options))),
        Action::List { json, source } => status(list(source, *json)),
        Action::Remove { name, source } => status(remove(source, name)),
        Action::Restore { name, replace, source } => {
            status(deleted::restore(source, name, *replace))
        }
    }
}

fn list(source: &Source, is_json: bool) -> Result<(), Failure> {
    let opened = open(&Source { read_only: true, ..source.clone() }, None)?;
    let files = Files::of(&opened.database).list()?;
    let holders = Holder::all(&Files::of(&opened.database)).unwrap_or_else(|error| {
        output::note(&format!("cannot show the holders of write locks: {error}"));
        BTreeMap::new()
    });
    if is_json {
        let all = files.iter().map(|file| file_as_json(file, holders.get(&file.name)));
        output::line(&output::to_json(&all.collect::<Vec<_>>()));
    } else if files.is_empty() {
        output::note("the database has no SQLite files");
    } else {
        files.iter().for_each(|file| output::line(&format!("{:>12}  {}", file.bytes, file.name)));
    }
    for (name, holder) in holders.iter().filter(|_| !is_json) {
        output::note(&format!("the write lock of {name:?} is held by {holder}"));
    }
    if is_json { Ok(()) } else { deleted::list(&Files::of(&opened.database)) }
}

fn file_as_json(file: &FileInfo, holder: Option<&Holder>) -> serde_json::Value {
    let mut json = serde_json::json!({"name": file.name, "bytes": file.bytes});
    if let Some(holder) = holder {
        let since = holder.since.and_then(|since| since.duration_since(UNIX_EPOCH).ok());
        let since_ms = since.map(|since| since.as_millis() as u64);
        json["write_lock"] = serde_json::json!({"holder": holder.name, "since_unix_ms": since_ms});
    }
    json
}

/// A sentence to follow the message that a file is busy; empty if the holder is not known.
fn held_by(files: &Files, name: &str) -> String {
    let holder = Holder::all(files).ok().and_then(|mut holders| holders.remove(name));
    holder.map(|holder| format!(". The write lock is held by {holder}")).unwrap_or_default()
}

fn open_to_change(source: &Source) -> Result<Opened, Failure> {
    // A slip in the name of the folder must not leave a new one behind.
    let is_new =
        source.db.as_ref().is_some_and(|path| !path.join("log").exists() && !path.is_file());
    let opened = open(&Source { read_only: source.read_only || is_new, ..source.clone() }, None)?;
    opened.expect_writable().map(|()| opened)
}

fn remove(source: &Source, name: &str) -> Result<(), Failure> {
    let opened = open_to_change(source)?;
    let files = Files::of(&opened.database);
    if name.contains(':') {
        return deleted::free(&files, name, source.node.timeout());
    }
    files.remove(name, source.node.timeout()).map_err(|error| match error {
        Error::Busy => Failure {
            is_passing: true,
            ..Failure::new(format!("{error}{}", held_by(&files, name)))
        },
        other => other.into(),
    })?;
    output::line(&format!("removed the SQLite file {name}"));
    Ok(())
}

/// Opens the database. A guest fetches only the files and the classes of `--classes`. `coming`
/// names a file that may be the database's first.
pub(crate) fn open(source: &Source, coming: Option<&str>) -> Result<Opened, Failure> {
    source.expect_no_idle_key()?;
    let mut source = source.clone();
    let is_guest = source.db.is_none() && source.attach.is_none() && source.schema.is_none();
    if is_guest && let Some(address) = source::address(&source.node) {
        let options = source.node.guest_options()?.with_classes([""; 0]);
        let empty = Database::visit(&address, options).map_err(Failure::new)?;
        let lag = source::catch_up(&empty);
        if let Some(name) = coming.filter(|_| !source.read_only && !has_classes(&empty)) {
            // This adds the classes, and then fails since this guest has not chosen them.
            let error = Files::of(&empty).connect(name).err();
            error.filter(|_| !has_classes(&empty)).map_or(Ok(()), Err)?;
        }
        if has_classes(&empty) {
            source.classes.extend(CLASSES.map(String::from));
        } else if source.classes.is_empty() {
            lag.inspect(|why| source::warn_of_lag(why));
            let read_only = source.read_only.then_some(source::READ_ONLY);
            return Ok(Opened { database: empty, description: String::new(), read_only });
        }
    }
    source::open(&source)
}

fn has_classes(database: &Database) -> bool {
    database.dictionary().class_by_name(CLASSES[0]).is_some()
}

/// The names of the files that are here.
pub(crate) fn names(opened: &Opened) -> Result<Vec<String>, Failure> {
    if !has_classes(&opened.database) || !CLASSES.iter().all(|class| opened.has(class)) {
        return Ok(Vec::new());
    }
    Ok(Files::of(&opened.database).list()?.into_iter().map(|file| file.name).collect())
}

/// The database's reason for an error of SQLite. A refusal that SQLite has waited out is none.
pub(crate) fn reason(code: c_int) -> Option<Failure> {
    let last = Error::take_last()?;
    let is_busy = matches!(last, Error::Busy | Error::Outdated);
    let fits = match code & 0xFF {
        ffi::SQLITE_BUSY => is_busy,
        ffi::SQLITE_IOERR | ffi::SQLITE_FULL | ffi::SQLITE_READONLY | ffi::SQLITE_CANTOPEN => {
            !is_busy
        }
        _ => false,
    };
    fits.then(|| last.into())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        use Error::{Busy, Evicted, InDoubt, Missing, Open, Outdated, Unavailable};
        let hint = if matches!(error, Missing(_)) {
            ". Run `quorate sqlite list` to list the files"
        } else {
            ""
        };
        Failure {
            is_in_doubt: error == InDoubt,
            is_passing: matches!(error, Busy | Open { .. } | Outdated | Evicted | Unavailable(_)),
            ..Failure::new(format!("{error}{hint}"))
        }
    }
}
