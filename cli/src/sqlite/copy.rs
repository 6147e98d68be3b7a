//! Import and export, by SQLite's backup: one transaction on each side.
//!
//! The source stays in a read transaction. Otherwise each of its commits would restart the copy.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{self, Path};
use std::time::{Duration, Instant};

use quorate_sqlite::rusqlite::backup::{Backup, StepResult};
use quorate_sqlite::rusqlite::{self, Connection, ErrorCode, OpenFlags};
use quorate_sqlite::{Error, Files, Folder, Snapshot};

use super::options::{Export, Import};
use super::plain::{Plain, begin_reading, beside};
use crate::failure::Failure;
use crate::source::Source;
use crate::transfer::progress;
use crate::{interrupt, output, whole_file};

const PAGES_PER_STEP: i32 = 256;

/// The start and the end of an unfinished export's name.
const DRAFT: [&str; 2] = [".quorate-", ".partial"];

/// The wait for another writer, between two looks for Ctrl-C.
const WAIT: Duration = Duration::from_secs(5);

/// Runs `quorate sqlite import`.
pub(super) fn import(options: &Import) -> Result<(), Failure> {
    let Import { file, source, .. } = options;
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let name = options.name.as_deref().unwrap_or(&stem);
    let refused = |why| Failure::new(format!("{}: {why}\nNothing was changed.", file.display()));
    interrupt::catch(false);
    if let Some(outcome) = super::encrypted::import(options, name) {
        return outcome;
    }
    // Before the database is opened, which may create a folder and classes.
    let plain = Plain::open(file, options.quiet).map_err(refused)?;
    Files::check_name(name)?;
    let opened = super::open(source, Some(name))?;
    opened.expect_writable()?;
    let (files, began) = (Files::of(&opened.database), Instant::now());
    let mut target = files.connect(name)?;
    let expect_free = || {
        if options.replace || !files.list()?.iter().any(|it| it.name == name) {
            return Ok(());
        }
        Err(refused(format!(
            "the database already has a SQLite file {name:?}. Pass another NAME after the file, or \
             --replace to overwrite it"
        )))
    };
    loop {
        interrupt::check().map_err(refused)?;
        expect_free()?;
        target.busy_timeout(WAIT.min(source.node.timeout())).map_err(failure)?;
        let backup = Backup::new(&plain.connection, &mut target).map_err(failure)?;
        if backup.step(0).map_err(failure)? == StepResult::More {
            // This is the file's one writer now, so nobody can create it after this look.
            expect_free()?;
            let check = || interrupt::check().and_then(|()| plain.expect_same()).map_err(refused);
            copy(&backup, options.quiet, check)?;
            break;
        } else if began.elapsed() >= source.node.timeout() {
            let why =
                format!("another connection is writing to {name:?}. Retry with a longer --timeout");
            let why = why + &super::held_by(&files, name);
            return Err(Failure { is_passing: true, ..refused(why) });
        }
    }
    let (file, bytes) = (file.display(), plain.bytes);
    output::line(&format!("imported {file} as the SQLite file {name} ({bytes} bytes)"));
    Ok(())
}

/// Runs `quorate sqlite export`.
pub(super) fn export(options: &Export) -> Result<(), Failure> {
    let Export { name, force, .. } = options;
    let path = &options.file.clone().unwrap_or_else(|| format!("{name}.sqlite").into());
    let failed = |error: io::Error| whole_file::failed(path, &error.to_string());
    expect_free(path, *force)?;
    let opened = super::open(&Source { read_only: true, ..options.source.clone() }, None)?;
    let files = Files::of(&opened.database);
    let from = files.connect_with(name, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let (bytes, encrypted) = match begin_reading(&from) {
        // Without its key, such a file can only be copied byte for byte.
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::NotADatabase) => {
            let snapshot = Snapshot::of(&files, name)?;
            output::note("note: the file is encrypted or damaged, so it is copied as it is");
            (snapshot.bytes, Some(snapshot))
        }
        begun => (begun.map_err(failure)?, None),
    };
    if bytes == 0 {
        return Err(Error::Missing(name.clone()).into());
    }
    interrupt::catch(false);
    // SQLite needs a path, which the draft of a `WholeFile` does not tell.
    let folder = path::absolute(path).map_err(failed)?.with_file_name("");
    let draft = tempfile::Builder::new().prefix(DRAFT[0]).suffix(DRAFT[1]).tempfile_in(&folder);
    let draft = draft.map_err(|error| whole_file::no_draft(path, &error))?;
    let fill = || {
        if let Some(snapshot) = &encrypted {
            snapshot.write_to(&mut draft.as_file())?;
            return interrupt::check().map_err(Failure::new);
        }
        // `quorate sqlite run` would refuse a lock in its folder, and the draft needs none.
        let to =
            Connection::open_with_flags_and_vfs(draft.path(), OpenFlags::default(), "unix-none");
        let mut to = to.map_err(failure)?;
        to.execute_batch("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF").map_err(failure)?;
        let backup = Backup::new(&from, &mut to).map_err(failure)?;
        copy(&backup, options.quiet, || interrupt::check().map_err(Failure::new))
    };
    fill().map_err(|failure| whole_file::failed(path, &failure.message))?;
    mark_if_watched(draft.as_file(), &folder).map_err(failed)?;
    draft.as_file().sync_all().map_err(failed)?;
    expect_free(path, *force)?;
    let kept = if *force { draft.persist(path) } else { draft.persist_noclobber(path) };
    kept.map_err(|error| failed(error.error))?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(|error| {
        Failure::new(format!(
            "{} was written, but may not be on disk: fsync of its directory failed: {error}",
            path.display()
        ))
    })?;
    output::line(&format!("exported the SQLite file {name} to {} ({bytes} bytes)", path.display()));
    Ok(())
}

#[cfg(target_os = "linux")] // only `sqlite run` needs it
pub(super) fn is_draft(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(DRAFT[0]) && name.ends_with(DRAFT[1])
}

/// In the folder of `quorate sqlite run`, an export is a copy, and no database of the program's.
fn mark_if_watched(draft: &File, folder: &Path) -> io::Result<()> {
    let watched = Folder::setting("folder");
    if watched.is_some_and(|it| folder.canonicalize().is_ok_and(|own| own.starts_with(it))) {
        let mut header = [0; 100];
        draft.read_exact_at(&mut header, 0)?;
        Folder::mark_copy(&mut header);
        draft.write_all_at(&header, 0)?;
    }
    Ok(())
}

fn expect_free(path: &Path, replaces: bool) -> Result<(), Failure> {
    if path == Path::new("-") {
        return Err(Failure::new(
            "cannot export a SQLite file to standard output. Pass a file name",
        ));
    }
    whole_file::expect_free(path, replaces)?;
    let (wal, journal) = (beside(path, "-wal"), beside(path, "-journal"));
    let has_journal = journal.metadata().is_ok_and(|it| it.len() > 0);
    let Some(log) = wal.exists().then_some(wal).or(has_journal.then_some(journal)) else {
        return Ok(());
    };
    let why = "and SQLite would apply it to the new file. Choose another name";
    Err(whole_file::failed(path, &format!("the log {} exists, {why}", log.display())))
}

/// Copies all pages and commits, unless `check` fails before a step.
fn copy(
    backup: &Backup<'_, '_>,
    is_quiet: bool,
    check: impl Fn() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let bar = progress("copying", 1, is_quiet);
    loop {
        check()?;
        // The last page, which brings the commit, has a step and a check of its own.
        let pages = (backup.progress().remaining - 1).clamp(1, PAGES_PER_STEP);
        match backup.step(pages).map_err(failure)? {
            StepResult::Done => return Ok(()),
            StepResult::More => {}
            _ => return Err(Error::Busy.into()),
        }
        let now = backup.progress();
        bar.set_length(now.pagecount.unsigned_abs().into());
        bar.set_position(now.pagecount.abs_diff(now.remaining).into());
    }
}

fn failure(error: rusqlite::Error) -> Failure {
    let reason = error.sqlite_error().and_then(|error| super::reason(error.extended_code));
    reason.unwrap_or_else(|| Failure::new(error))
}
