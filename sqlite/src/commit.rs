//! Stores the pages of a transaction: in one commit of the engine, or staged in several.
//!
//! The engine's transactions begin only here, so SQLite's may take any time. Each of them checks
//! that the writer still has its ticket and that the file is as the writer found it. So it can
//! simply run again after a conflict, which only a keepalive thread or a schema change causes.
//!
//! A transaction may also have read attached files without their write lock. If such a file has
//! changed since, it commits with a warning, as plain SQLite in WAL mode commits it. No refusal
//! would suit: only an I/O error makes SQLite drop its changed pages, and no retry loop expects
//! one.

use std::time::{Duration, Instant};

use quorate::{Access, CommitError, Freshness, Isolation, Outcome, Transaction, TransactionId};

use crate::classes::{self, Head, Page};
use crate::file::File;
use crate::library::warn;
use crate::write_lock::Held;
use crate::{Error, stamps};

const READ_FILE_OVERTAKEN: &str = "committing a transaction although an attached file that it read \
    has since changed. Use BEGIN IMMEDIATE to lock that file against other writers";

/// The most pages in one commit of the engine: 8 MiB. Other commits wait while it is applied.
const PAGES_MAX: usize = 2048;

/// The most pages that one commit of the engine deletes.
const DELETES_MAX: u64 = 8192;

/// How long a commit is repeated without a quorum, and how long its outcome is asked for. An
/// election is over much sooner.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);

/// The newest record of the file on this node.
pub(crate) fn newest(file: &mut File) -> Result<Head, Error> {
    let tx = file.connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    Ok(file.view.indexes.head(&tx, &file.write_lock.name)?)
}

/// The same for a new writer; none if its ticket is gone.
pub(crate) fn newest_for(file: &mut File, held: &Held) -> Result<Option<Head>, Error> {
    let tx = file.connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    let (indexes, name) = (&file.view.indexes, &file.write_lock.name);
    let ticket = indexes.ticket(&tx, name, held.writer)?.map(|ticket| ticket.number);
    let head = indexes.head(&tx, name)?;
    Ok((held.ticket.is_none() || held.ticket == ticket).then_some(head))
}

/// Commits the transactions of files of one database together.
pub(crate) fn commit(files: &mut [&mut File]) -> Result<(), Error> {
    let result = store(files);
    for file in files {
        file.read_beside.clear();
        file.is_settled = result.is_ok();
        match &result {
            Ok(()) if file.has_changes() => {
                if !file.database.is_private() {
                    file.own_commits.count();
                }
                file.dirty.clear();
                (file.base, file.cached) = (file.head, Some(file.head.stamp));
                file.known_id = (file.head.bytes > 0).then_some(file.head.id);
                let _ = file.pin_again(); // an open cursor gets the error at its next read
            }
            Ok(()) => {}
            Err(error) => drop(file.fail(error.clone())),
        }
    }
    result
}

fn store(files: &mut [&mut File]) -> Result<(), Error> {
    files.iter().try_for_each(|file| file.expect_writable())?;
    if !files.iter().any(|file| file.has_changes()) {
        return files.iter_mut().try_for_each(|file| confirm(file));
    }
    let is_joint = files.iter().any(|file| !file.read_beside.is_empty())
        || files.iter().filter(|file| file.has_changes()).count() > 1;
    let most = PAGES_MAX / files.len();
    for file in files.iter_mut().filter(|file| file.has_changes()) {
        if file.has_staged() || file.dirty.len() > most {
            stage(file)?;
        }
        let stamp = classes::random()?;
        file.head.id = if file.head.id == 0 { stamp } else { file.head.id };
        let stamp = stamps::next(file.base.stamp, stamp, is_joint);
        file.head.stamp = if file.head.bytes == 0 { 0 } else { stamp };
        file.head.is_untidy |= file.has_staged()
            || file.head.bytes == 0
            || file.base.pages() > file.head.pages() + DELETES_MAX;
    }
    let files: Vec<&File> = files.iter().map(|file| &**file).collect();
    transact(&files, |tx, file, found| {
        let indexes = &file.view.indexes;
        for (number, page) in &file.dirty {
            indexes.write(tx, &file.head, (*number, page), false)?;
        }
        if file.head.pages() < found.pages() && !file.head.is_untidy {
            indexes.sweep(tx, &file.head, file.head.pages(), u64::MAX)?;
        }
        match (found.handle, file.has_changes()) {
            (None, false) => Ok(()),
            (_, false) => found.store(tx, &file.write_lock.name),
            (handle, true) => Head { handle, ..file.head }.store(tx, &file.write_lock.name),
        }
    })
}

/// A writer that changed nothing has still relied on the newest state, as an UPDATE that found no
/// row has. It may have been evicted without knowing.
fn confirm(file: &mut File) -> Result<(), Error> {
    let began = Instant::now();
    while let Err(error) = file.connection.fresh(Freshness::Linearizable, None) {
        if began.elapsed() > PATIENCE {
            return Err(error.into());
        }
        file.write_lock.pause(PAUSE)?;
    }
    (newest(file)?.stamp == file.base.stamp).then_some(()).ok_or(Error::Evicted)
}

/// Moves the written pages into the database, where no other connection reads them yet.
pub(crate) fn stage(file: &mut File) -> Result<(), Error> {
    // Only a ticket keeps other writers from deleting staged pages.
    if file.write_lock.needs_ticket && file.ticket().is_none() {
        let text = "cannot write: the database is full. Delete fewer rows per transaction, or \
                    reopen the database with a greater segment_size_bytes";
        return Err(Error::Full(text.into()));
    }
    if file.head.id == 0 {
        file.head.id = classes::random()?;
    }
    file.head.generation = file.base.generation + 1;
    while !file.dirty.is_empty() {
        let pages = std::iter::from_fn(|| file.dirty.pop_first());
        let pages: Vec<(u64, Page)> = pages.take(PAGES_MAX / 4).collect();
        let staged = transact(&[file], |tx, file, found| {
            for (number, page) in &pages {
                file.view.indexes.write(tx, &file.head, (*number, page), true)?;
            }
            Head { id: file.head.id, is_untidy: true, ..found }.store(tx, &file.write_lock.name)
        });
        if let Err(error) = staged.and_then(|()| file.pin_again()) {
            file.dirty.extend(pages);
            return Err(error.without_doubt());
        }
    }
    Ok(())
}

/// Deletes the pages that a large transaction has replaced, or has staged in vain, and the record
/// of an empty file.
pub(crate) fn sweep(file: &mut File) -> Result<(), Error> {
    let mut next = file.base.is_untidy.then_some(0);
    while let Some(from) = next {
        let swept = transact(&[file], |tx, file, found| {
            next = file.view.indexes.sweep(tx, &found, from, DELETES_MAX)?;
            match found.handle {
                Some(handle) if found.bytes == 0 && next.is_none() => tx.delete(handle),
                Some(_) => {
                    Head { is_untidy: next.is_some(), ..found }.store(tx, &file.write_lock.name)
                }
                None => Ok(()),
            }
        });
        if let Err(error) = swept {
            file.held.iter().for_each(|held| held.void());
            return Err(error.without_doubt());
        }
        if next.is_none() {
            let base = if file.base.bytes == 0 { Head::default() } else { file.base };
            file.base = Head { is_untidy: false, ..base };
            file.head = file.base;
            file.pin_again()?;
        }
    }
    Ok(())
}

/// Gives files other names, in this order. One that does not exist only stays so until the commit.
pub(crate) fn rename(moves: &[(&File, String)]) -> Result<(), Error> {
    let files: Vec<&File> = moves.iter().map(|(file, _)| *file).collect();
    let renamed = transact(&files, |tx, file, found| {
        let name = moves.iter().find(|it| std::ptr::eq(it.0, file)).map(|it| it.1.as_str());
        match found.handle.zip(name) {
            Some((handle, name)) => tx.update_fields(handle, &[("name", name.into())]),
            None => Ok(()),
        }
    });
    match renamed {
        Ok(()) => files[0].own_commits.count(),
        Err(_) => files.iter().flat_map(|file| &file.held).for_each(Held::void),
    }
    renamed
}

/// Runs `write` for each file, with its stored record, in one transaction of the engine.
fn transact(
    files: &[&File],
    mut write: impl FnMut(&Transaction<'_>, &File, Head) -> Result<(), quorate::Error>,
) -> Result<(), Error> {
    let read: Vec<_> = files.iter().flat_map(|file| &file.read_beside).collect();
    // A keepalive thread cannot fence the writer of a file without a record, so that reads its
    // ticket.
    let is_new = files.iter().any(|file| file.base.bytes == 0);
    let isolation =
        if is_new || !read.is_empty() { Isolation::Serializable } else { Isolation::Snapshot };
    let mut connection = files[0].database.connect_internal()?;
    // A guest's or worker's first try has waited for the next node already.
    let mut since = files[0].database.is_guest().then(Instant::now);
    loop {
        let mut refusal = None;
        let done = connection.transact(isolation, |tx| {
            let found: Result<Option<Vec<Head>>, _> =
                files.iter().map(|it| found(tx, it)).collect();
            let Some(found) = found? else {
                refusal = Some(Error::Evicted);
                return Ok(());
            };
            for (name, seen) in &read {
                let stamp = files[0].view.indexes.head(tx, name)?.stamp;
                if stamp != *seen {
                    files[0].warning.call_once(|| warn(name, READ_FILE_OVERTAKEN));
                }
            }
            files.iter().zip(found).try_for_each(|(file, found)| write(tx, file, found))
        });
        refusal.map_or(Ok(()), Err)?;
        let result = match done {
            Err(quorate::Error::Commit(CommitError::InDoubt(id))) => resolve(files[0], id),
            Err(quorate::Error::Commit(CommitError::NotEverywhere { index, .. })) => {
                await_visible(files[0], index)
            }
            other => other.map_err(Error::from),
        };
        let is_passing = matches!(result, Err(Error::Unavailable(_)));
        if !is_passing || since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            return result;
        }
        files[0].write_lock.pause(PAUSE)?;
    }
}

/// The stored record of a file; none if its writer has lost the write lock.
fn found(tx: &Transaction<'_>, file: &File) -> Result<Option<Head>, quorate::Error> {
    let (indexes, write_lock) = (&file.view.indexes, &file.write_lock);
    let has_write_lock = match &file.held {
        Some(Held { writer, ticket: Some(own), .. }) => {
            indexes.ticket(tx, &write_lock.name, *writer)?.is_some_and(|it| it.number == *own)
        }
        Some(Held { writer, .. }) if write_lock.needs_ticket => {
            indexes.queue(tx, &write_lock.name)?.iter().all(|it| it.writer == *writer)
        }
        _ => !write_lock.needs_ticket,
    };
    if !has_write_lock {
        return Ok(None);
    }
    Ok(Some(indexes.head(tx, &write_lock.name)?).filter(|head| head.stamp == file.base.stamp))
}

fn resolve(file: &File, id: TransactionId) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        match file.database.outcome(id) {
            Ok(Outcome::Committed(index)) => return await_visible(file, index),
            Ok(Outcome::NotCommitted) => return Err(Error::InDoubt.without_doubt()),
            Err(_) | Ok(Outcome::Unknown) if began.elapsed() < PATIENCE => {
                file.write_lock.pause(PAUSE).map_err(|_| Error::InDoubt)?;
            }
            _ => return Err(Error::InDoubt),
        }
    }
}

/// SQLite has no result for a commit that its own connection cannot read yet.
fn await_visible(file: &File, index: quorate::Index) -> Result<(), Error> {
    file.connection.fresh(Freshness::AtLeast(index), None).map(drop).map_err(|_| Error::InDoubt)
}
