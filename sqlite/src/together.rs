//! A transaction on several attached files commits them together.
//!
//! SQLite first writes and syncs each changed file. Then it either deletes a *super-journal*, after
//! which it ignores errors, or goes straight to the second phase of each file. The first of these
//! steps commits all files. SQLite does all that within one call, so they meet in its thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::c_int;
use std::sync::{Arc, Weak};

use quorate::forks::locks::Mutex;
use rusqlite::ffi;

use crate::Error;
use crate::locks::Link;
use crate::methods::guarded;

/// The files of one database that one connection of SQLite has open.
pub(crate) type Siblings = Mutex<Vec<Weak<Link>>>;

/// By the address of the connection.
pub(crate) type Connections = BTreeMap<usize, Weak<Siblings>>;

#[derive(Default)]
struct Meeting {
    super_journal: Vec<u8>,
    synced: Vec<Weak<Link>>,
    /// The file that SQLite has last prepared for a commit.
    last: Weak<Link>,
}

thread_local! {
    static MEETING: RefCell<Meeting> = RefCell::default();
}

/// SQLite may be called while the thread ends. A single file still commits then.
fn meeting<R: Default>(act: impl FnOnce(&mut Meeting) -> R) -> R {
    MEETING.try_with(|meeting| act(&mut meeting.borrow_mut())).unwrap_or_default()
}

fn mixed() -> Error {
    let text = "not committed: a transaction cannot also write to a plain file or to another \
                database's file. Use a transaction for each, without BEGIN IMMEDIATE";
    Error::Invalid(text.into())
}

pub(crate) fn begin(super_journal: &[u8]) {
    meeting(|meeting| meeting.super_journal = super_journal.to_vec());
}

pub(crate) fn is_begun(name: &[u8]) -> bool {
    meeting(|meeting| meeting.super_journal == name)
}

/// Checks a journal's name, which SQLite writes into the super-journal. A plain file could not
/// recover from a crash with a super-journal that is on no disk.
pub(crate) fn expect_ours(journal: &[u8]) -> Result<(), Error> {
    use std::os::unix::ffi::OsStrExt;
    let path = std::ffi::OsStr::from_bytes(journal.strip_suffix(b"\0").unwrap_or(journal));
    let is_written =
        journal.starts_with(b"/") && std::fs::metadata(path).is_ok_and(|it| it.len() > 0);
    if is_written { Err(mixed()) } else { Ok(()) }
}

/// SQLite takes the exclusive lock before a commit, also of a file that it has not changed.
pub(crate) fn locked(link: &Arc<Link>) {
    meeting(|meeting| meeting.last = Arc::downgrade(link));
}

/// SQLite also syncs a file after a rollback, but then unlocks it at once.
pub(crate) fn synced(link: &Arc<Link>, super_journal: Option<&[u8]>) -> Result<(), Error> {
    if super_journal.is_some_and(|name| !is_begun(name)) {
        return Err(mixed());
    }
    // Noted now, since SQLite unlocks the files before this one ahead of its second phase.
    let read = link.siblings().into_iter().filter_map(|sibling| {
        let slot = sibling.slot.try_lock()?;
        let file = slot.as_ref().filter(|it| it.is_in_transaction && it.held.is_none())?;
        Some((file.write_lock.name.to_string(), file.base.stamp))
    });
    let read = read.collect();
    link.with(|file| {
        file.is_synced = true;
        file.read_beside = read;
        Ok(())
    })?;
    unlocked(link);
    locked(link);
    meeting(|meeting| meeting.synced.push(Arc::downgrade(link)));
    Ok(())
}

pub(crate) fn unlocked(link: &Arc<Link>) {
    meeting(|meeting| meeting.synced.retain(|it| it.as_ptr() != Arc::as_ptr(link)));
}

/// Commits the synced files, with `own` if its second phase has come.
pub(crate) fn commit(own: Option<&Arc<Link>>) -> Result<(), Error> {
    let (mut links, last): (Vec<Arc<Link>>, _) = meeting(|meeting| {
        (meeting.synced.drain(..).filter_map(|it| it.upgrade()).collect(), meeting.last.upgrade())
    });
    let is_own = |link: &Arc<Link>| own.is_some_and(|own| Arc::ptr_eq(own, link));
    links.retain(|link| !is_own(link));
    links.extend(own.cloned());
    let Some(first) = links.first().cloned().or(last) else { return Ok(()) };
    first.files.expect_own()?;
    if links.iter().any(|link| !link.files.is_same(&first.files)) {
        return Err(mixed());
    }
    let siblings = first.siblings();
    let mut slots: Vec<_> = links.iter().map(|link| (link.slot.lock(), is_own(link))).collect();
    let mut files = Vec::new();
    for (slot, is_own) in &mut slots {
        let file = slot.as_mut().ok_or(Error::Closed)?;
        files.extend((*is_own || file.is_synced).then_some(file));
    }
    // The transaction may have relied on files that it has locked and not changed.
    let mut others: Vec<_> = siblings.iter().filter_map(|link| link.slot.try_lock()).collect();
    let others = others.iter_mut().filter_map(|slot| slot.as_mut());
    let (locked, read): (Vec<_>, Vec<_>) = others.partition(|file| file.held.is_some());
    files.extend(locked.into_iter().filter(|file| !file.has_changes()));
    let written = files.iter().position(|file| file.has_changes());
    crate::commit::commit(&mut files)?;
    if let Some(state) = written.filter(|_| siblings.len() > 1).map(|at| files[at].view.twin()) {
        for file in files.into_iter().chain(read).filter(|file| file.is_in_transaction) {
            file.after_commit = Some(state.twin());
        }
    }
    Ok(())
}

/// Runs a step of the super-journal, and returns SQLite's code.
pub(crate) fn step(act: impl FnOnce() -> Result<(), Error>) -> c_int {
    match (guarded(act), meeting(|meeting| meeting.last.upgrade())) {
        (Ok(()), _) => ffi::SQLITE_OK,
        (Err(error), Some(link)) => link.report(error, ffi::SQLITE_IOERR_WRITE),
        (Err(error), None) => error.code(ffi::SQLITE_IOERR_WRITE),
    }
}
