//! Makes the folder show the database's files, and finds the plain databases in it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_sqlite::{Content, Folder};

use super::super::copy::is_draft;
use super::super::plain::beside;
use super::failed;
use super::uploads::Uploads;
use crate::failure::Failure;
use crate::output;

/// The ending of a plain database that has made way for the replicated one.
const RETIRED: &str = ".before-quorate";

/// The databases on the disk, in the folder and all below it.
#[derive(Default)]
pub(super) struct Survey {
    placeholders: Vec<(PathBuf, fs::Metadata)>,
    /// The snapshots that programs have copied here.
    pub(super) copies: Vec<PathBuf>,
    /// The SQLite files that programs have stored here as ordinary files.
    pub(super) uploads: Vec<PathBuf>,
    pub(super) plain: Vec<PathBuf>,
    /// The symbolic links that lead to a folder or a plain database outside.
    pub(super) exits: Vec<PathBuf>,
    /// How long it has worked.
    pub(super) cost: Duration,
}

impl Survey {
    /// Follows no symbolic link, and passes over what it may not read.
    pub(super) fn of(folder: &Folder, uploads: &Uploads) -> Survey {
        let began = Instant::now();
        let (mut survey, mut folders) = (Survey::default(), vec![folder.path.clone()]);
        while let Some(next) = folders.pop() {
            for entry in fs::read_dir(next).into_iter().flatten().flatten() {
                let path = entry.path();
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    folders.push(path);
                    continue;
                }
                if entry.file_type().is_ok_and(|kind| kind.is_symlink()) && is_exit(folder, &path) {
                    survey.exits.push(path);
                    continue;
                }
                match Content::at(&path) {
                    Ok(Content::Placeholder) => {
                        survey.placeholders.extend(entry.metadata().map(|found| (path, found)));
                    }
                    _ if is_retired(&path) || is_draft(&path) => {}
                    Ok(Content::Plain) => survey.plain.push(path),
                    Ok(Content::Copy) => survey.copies.push(path),
                    _ => {}
                }
            }
        }
        survey.plain.sort();
        let (uploads, waited) = uploads.take(folder, &mut survey.plain);
        survey.uploads = uploads;
        survey.cost = began.elapsed().saturating_sub(waited);
        survey
    }

    pub(super) fn placeholders(&self) -> Vec<PathBuf> {
        self.placeholders.iter().map(|(path, _)| path.clone()).collect()
    }

    /// Refuses the plain databases, unless all are imported. Then it renames them: nothing proves
    /// that the import was of this very file, so none is deleted.
    pub(super) fn retire_imported(
        &self,
        folder: &Folder,
        names: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        let is_new = |path: &&PathBuf| !folder.name_of(path).is_ok_and(|it| names.contains(&it));
        let refusals: Vec<_> =
            self.plain.iter().filter(is_new).map(|path| folder.refusal(path, false)).collect();
        if !refusals.is_empty() {
            return Err(Failure::new(refusals.join("\n")));
        }
        let hiding = self.copies.iter().chain(&self.uploads).filter(|path| !is_new(path));
        self.plain.iter().chain(hiding).try_for_each(|path| retire(path))
    }

    /// Gives each file its placeholder, and removes those that Quorate made for files that are
    /// gone. Returns warnings.
    ///
    /// `names` must be newer than the survey, or a new database would lose its placeholder.
    /// `vacated` has the names that this program has deleted or renamed, which are no news to it.
    pub(super) fn update(
        &self,
        folder: &Folder,
        names: &BTreeSet<String>,
        vacated: &[String],
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for (path, found) in &self.placeholders {
            let has_database = folder.name_of(path).is_ok_and(|name| names.contains(&name));
            let is_expected = || folder.name_of(path).is_ok_and(|name| vacated.contains(&name));
            let (is_signed, shown) = (Folder::is_signed(found), path.display());
            if !is_unchanged(path, found) || has_database && is_signed {
                continue;
            } else if has_database {
                Folder::sign(path);
            } else if !is_signed {
                warnings.push(format!(
                    "warning: {shown} has no data: it is a placeholder or a copy of one, and no \
                     replicated database has that name. You can delete it"
                ));
            } else if fs::remove_file(path).is_ok() && !is_expected() {
                warnings.push(format!(
                    "warning: removed the placeholder {shown}, because its replicated database no \
                     longer exists"
                ));
            }
        }
        let mark = |path: &Path| {
            path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| Folder::mark(path))
        };
        let warning = |path: PathBuf| {
            let error = mark(&path).err()?;
            Some(format!(
                "warning: cannot create the placeholder for the database {}: {error}",
                path.display()
            ))
        };
        warnings.extend(names.iter().filter_map(|name| folder.path_of(name)).filter_map(warning));
        warnings
    }
}

/// A program may have written to the path since the survey.
fn is_unchanged(path: &Path, before: &fs::Metadata) -> bool {
    let state = |it: &fs::Metadata| (it.ino(), it.len(), it.ctime(), it.ctime_nsec());
    path.symlink_metadata().is_ok_and(|now| state(&now) == state(before))
}

fn is_exit(folder: &Folder, link: &Path) -> bool {
    let outside = link.canonicalize().ok().filter(|end| !end.starts_with(&folder.path));
    outside.is_some_and(|end| end.is_dir() || matches!(Content::at(&end), Ok(Content::Plain)))
}

fn is_retired(path: &Path) -> bool {
    path.to_string_lossy().ends_with(RETIRED)
}

fn retire(path: &Path) -> Result<(), Failure> {
    // Programs that start together take turns, or one could move a placeholder onto the kept file.
    let _turn = fs::File::open(path).inspect(|file| drop(file.lock()));
    let content = Content::at(path).map_err(|error| failed(path, &error))?;
    if !matches!(content, Content::Plain | Content::Copy) {
        return Ok(());
    }
    let retired = beside(path, RETIRED);
    if retired.symlink_metadata().is_ok() {
        return Err(Failure::new(format!(
            "the plain SQLite database {} has the name of a replicated one, and cannot be renamed \
             because {} exists. Move both out of the directory",
            path.display(),
            retired.display()
        )));
    }
    // The logs go first, so that a second try after a crash finishes the move.
    for ending in ["-wal", "-shm", "-journal", ""] {
        let from = beside(path, ending);
        if from.exists() {
            fs::rename(&from, beside(&retired, ending)).map_err(|error| failed(&from, &error))?;
        }
    }
    output::note(&format!(
        "warning: {} now refers to the replicated database of that name. The plain file was \
         renamed to {}. To overwrite the replicated data with it, use `quorate sqlite import \
         --replace`",
        path.display(),
        retired.display()
    ));
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_a_database_that_somebody_else_removed_is_reported() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder { path: place.path().canonicalize().unwrap(), options: String::new() };
        for name in ["own.db", "other.db"] {
            Folder::mark(&folder.path.join(name)).unwrap();
        }
        let warnings = Survey::of(&folder, &Uploads::default()).update(
            &folder,
            &BTreeSet::new(),
            &["own.db".into()],
        );
        assert!(matches!(&warnings[..], [only] if only.contains("other.db")), "{warnings:?}");
        assert_eq!(fs::read_dir(&folder.path).unwrap().count(), 0);
    }
}
