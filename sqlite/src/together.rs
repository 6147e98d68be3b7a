//! A transaction that writes several attached files commits them together.
//!
//! SQLite opens a *super-journal*, writes and syncs each file, and commits by deleting the
//! super-journal. It does all that within one call, so the files meet in a variable of the thread.

use std::cell::RefCell;
use std::ffi::c_int;
use std::sync::{Arc, Weak};

use rusqlite::ffi;

use crate::Error;
use crate::locks::Link;
use crate::methods::guarded;

thread_local! {
    /// The name of the newest super-journal, and the files that are ready.
    static NEWEST: RefCell<(Vec<u8>, Vec<Weak<Link>>)> = const { RefCell::new((Vec::new(), Vec::new())) };
}

pub(crate) fn mixed() -> Error {
    let text = "one transaction cannot write to a plain file or another database's file too; \
                nothing was written, use a transaction for each";
    Error::Invalid(text.into())
}

pub(crate) fn begin(super_journal: &[u8]) {
    NEWEST.set((super_journal.to_vec(), Vec::new()));
}

pub(crate) fn is_begun(name: &[u8]) -> bool {
    NEWEST.try_with(|newest| newest.borrow().0 == name).unwrap_or(false)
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

/// Returns false if the super-journal is not ours, or the file is of another database.
pub(crate) fn join(super_journal: &[u8], link: &Arc<Link>) -> bool {
    NEWEST.with_borrow_mut(|(name, links)| {
        let first = links.first().and_then(Weak::upgrade);
        let fits = name == super_journal && first.is_none_or(|it| it.files.is_same(&link.files));
        links.extend(fits.then(|| Arc::downgrade(link)));
        fits
    })
}

/// Commits the files that are ready, and returns SQLite's code.
pub(crate) fn commit() -> c_int {
    let links = NEWEST.with_borrow_mut(|(_, links)| std::mem::take(links));
    let links: Vec<Arc<Link>> = links.iter().filter_map(Weak::upgrade).collect();
    let committed = guarded(|| {
        links.iter().try_for_each(|link| link.files.expect_own())?;
        let mut slots: Vec<_> = links.iter().map(|link| link.slot.lock()).collect();
        let files: Option<Vec<_>> = slots.iter_mut().map(|slot| slot.as_mut()).collect();
        crate::commit::commit(&mut files.ok_or(Error::Closed)?)
    });
    let Err(error) = committed else { return ffi::SQLITE_OK };
    links
        .iter()
        .fold(ffi::SQLITE_IOERR, |_, link| link.report(error.clone(), ffi::SQLITE_IOERR_WRITE))
}
