//! Renames files, and deletes them in a way that can be undone. Neither touches a page.
//!
//! A deleted file is renamed to `%2FNAME:TIME`. The colon keeps that apart from all valid names,
//! and the start keeps `quorate sqlite run` of older releases from giving it a path.

use std::time::Duration;

use crate::file::File;
use crate::reads::catch_up;
use crate::{Error, Files, Folder, commit, presence};

const PREFIX: &str = "%2F";

/// A deleted file can be restored for at least this long.
const KEPT: Duration = Duration::from_secs(24 * 3600);

/// One deletion frees at most this many older ones, so that it stays quick.
const FREED_MAX: usize = 4;

/// An error names at most this many.
const NAMED_MAX: usize = 3;

/// A file that was deleted, and can be restored. It shows as `NAME:TIME`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deleted {
    /// The name that it had.
    pub name: String,
    /// When it was deleted, by the cluster's clock.
    pub unix_ms: u64,
    /// Its size.
    pub bytes: u64,
}

impl Deleted {
    /// All deleted files, the oldest first.
    ///
    /// # Errors
    ///
    /// As [`Files::list`].
    pub fn all(files: &Files) -> Result<Vec<Deleted>, Error> {
        catch_up(&files.database()?)?;
        Deleted::all_local(files)
    }

    fn all_local(files: &Files) -> Result<Vec<Deleted>, Error> {
        let parse = |(stored, bytes): (String, u64)| {
            let (name, time) = stored.strip_prefix(PREFIX)?.split_once(':')?;
            Some(Deleted { name: name.to_owned(), unix_ms: time.parse().ok()?, bytes })
        };
        let mut all: Vec<Deleted> = files.stored()?.into_iter().filter_map(parse).collect();
        all.sort_by_key(|deleted| deleted.unix_ms);
        Ok(all)
    }

    /// Deletes a file that no process has open.
    ///
    /// # Errors
    ///
    /// [`Error::Open`], and as [`Files::remove`].
    pub fn delete(files: &Files, name: &str, timeout: Duration) -> Result<Deleted, Error> {
        Files::check_name(name)?;
        presence::expect_closed(&files.database()?, &[name], timeout)?;
        let deleted = files.write_locked(name, timeout, |file| {
            expect_there(file, name)?;
            let deleted = Deleted::of(file);
            commit::rename(&[(file, deleted.stored_name())]).map(|()| deleted)
        })?;
        Deleted::free_old(files);
        Ok(deleted)
    }

    /// Gives the file its name back, as [`rename`] does.
    ///
    /// # Errors
    ///
    /// As [`rename`].
    pub fn restore(
        &self,
        files: &Files,
        replaces: bool,
        timeout: Duration,
    ) -> Result<Option<Deleted>, Error> {
        rename_stored(files, [&self.stored_name(), &self.name], replaces, timeout)
    }

    /// Frees the file's memory. It cannot be restored afterwards.
    ///
    /// # Errors
    ///
    /// As [`Files::remove`].
    pub fn free(&self, files: &Files, timeout: Duration) -> Result<(), Error> {
        files.remove_stored(&self.stored_name(), timeout)
    }

    /// Adds the deleted files to the error of a full database, since nothing else shows them.
    pub(crate) fn explain_full(files: &Files, error: Error) -> Error {
        let Error::Full(cause) = &error else { return error };
        let all = Deleted::all_local(files).unwrap_or_default();
        let Some(oldest) = all.first() else { return error };
        let mut names: Vec<String> = all.iter().take(NAMED_MAX).map(Deleted::to_string).collect();
        if all.len() > NAMED_MAX {
            names.push(format!("and {} more", all.len() - NAMED_MAX));
        }
        let bytes: u64 = all.iter().map(|deleted| deleted.bytes).sum();
        Error::Full(format!(
            "{cause}. Deleted and replaced SQLite files are kept for a day, and take {bytes} \
             bytes: {}. Pass --keep-no-copies to `quorate sqlite run`, or free each as in: quorate \
             sqlite remove {}{}",
            names.join(", "),
            Folder::adopted_options(),
            Folder::quoted(&oldest.to_string())
        ))
    }

    pub(crate) fn of(file: &File) -> Deleted {
        let name = file.write_lock.name.clone();
        Deleted { name, unix_ms: file.database.time_ms(), bytes: file.base.bytes }
    }

    pub(crate) fn stored_name(&self) -> String {
        format!("{PREFIX}{self}")
    }

    /// After a failure the next deletion tries again.
    fn free_old(files: &Files) {
        let Ok((database, all)) = files.database().and_then(|it| Ok((it, Deleted::all(files)?)))
        else {
            return;
        };
        let is_old = |it: &&Deleted| {
            Duration::from_millis(database.time_ms().saturating_sub(it.unix_ms)) > KEPT
        };
        for deleted in all.iter().take_while(is_old).take(FREED_MAX) {
            let _ = deleted.free(files, Duration::ZERO);
        }
    }
}

impl std::fmt::Display for Deleted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.name, self.unix_ms)
    }
}

/// Renames a file in one commit, if no process has either name open. Returns the file that it
/// replaced, which is deleted.
///
/// # Errors
///
/// [`Error::Exists`] unless `replaces`, and as [`Deleted::delete`].
pub fn rename(
    files: &Files,
    [from, to]: [&str; 2],
    replaces: bool,
    timeout: Duration,
) -> Result<Option<Deleted>, Error> {
    Files::check_name(from).and(Files::check_name(to))?;
    if from == to {
        return Ok(None);
    }
    let replaced = rename_stored(files, [from, to], replaces, timeout)?;
    Deleted::free_old(files);
    Ok(replaced)
}

fn rename_stored(
    files: &Files,
    [from, to]: [&str; 2],
    replaces: bool,
    timeout: Duration,
) -> Result<Option<Deleted>, Error> {
    presence::expect_closed(&files.database()?, &[from, to], timeout)?;
    files.write_locked(from, timeout, |source| {
        expect_there(source, from)?;
        files.write_locked_or_new(to, timeout, |target| {
            let deleted = Deleted::of(target);
            if deleted.bytes > 0 && !replaces {
                return Err(Error::Exists(to.to_owned()));
            }
            commit::rename(&[(target, deleted.stored_name()), (source, to.to_owned())])?;
            Ok(Some(deleted).filter(|it| it.bytes > 0))
        })
    })
}

/// Another process may have been first.
fn expect_there(file: &File, name: &str) -> Result<(), Error> {
    (file.base.bytes > 0).then_some(()).ok_or_else(|| Error::Missing(name.to_owned()))
}
