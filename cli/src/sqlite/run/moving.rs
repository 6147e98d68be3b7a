//! What happens when the program deletes or renames a database.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use quorate_sqlite::{Deleted, Error, Files, Folder};

use super::catalog::Catalog;
use super::service::Answer;

const VACATED_MAX: usize = 1000;

const NOT_DELETED: &str = "was not deleted";
const NOT_RENAMED: &str = "was not renamed or replaced";

pub(super) struct Moves<'c> {
    pub(super) catalog: &'c Catalog,
    pub(super) folder: &'c Folder,
    /// `--allow-delete`.
    pub(super) is_allowed: bool,
    /// False with `--keep-no-copies`.
    pub(super) keeps_copies: bool,
    pub(super) timeout: Duration,
    /// Held while the placeholders are updated, which must not bring back one that has just gone.
    pub(super) turn: &'c Mutex<()>,
    /// The names that the program has last deleted or renamed. A copy that appears under one was
    /// meant to replace the database, as by `tar -x`.
    pub(super) vacated: &'c Mutex<VecDeque<String>>,
}

impl Moves<'_> {
    pub(super) fn delete(&self, path: &Path) -> Answer {
        self.change(path, NOT_DELETED, |files, name| {
            let deleted = Deleted::delete(files, name, self.timeout)?;
            Ok(self.keep_or_free(files, "was deleted on all nodes", &deleted))
        })
    }

    pub(super) fn rename(&self, from: &Path, to: &Path, replaces: bool) -> Answer {
        self.change(from, NOT_RENAMED, |files, name| {
            if !to.starts_with(&self.folder.path) {
                // As between file systems. Programs such as mv then copy and delete it.
                let text = "cannot be renamed out of --folder, only copied and deleted";
                return Ok(Answer::refusal(Errno::EXDEV, text));
            }
            let new = self.folder.name_of(to)?;
            let replaced = quorate_sqlite::rename(files, [name, &new], replaces, self.timeout)?;
            let what = format!("has replaced {} on all nodes", to.display());
            Ok(replaced.map(|it| self.keep_or_free(files, &what, &it)).unwrap_or_default())
        })
    }

    /// For an ordinary file that is renamed onto a database.
    pub(super) fn replace(&self, path: &Path) -> Answer {
        if self.name_of(path).is_none() {
            return Answer::ordinary();
        }
        let why = "it is a replicated database, and the other file is not. Use `quorate sqlite \
                   import --replace`";
        Answer::refusal(Errno::EPERM, format!("{NOT_RENAMED}: {why}"))
    }

    /// None if the path has no database. In doubt it has one.
    fn name_of(&self, path: &Path) -> Option<String> {
        let name = self.folder.name_of(path).ok()?;
        (!matches!(self.catalog.version(&name), Ok(None))).then_some(name)
    }

    fn change(
        &self,
        path: &Path,
        outcome: &str,
        act: impl FnOnce(&Files, &str) -> Result<Answer, Error>,
    ) -> Answer {
        let Some(name) = self.name_of(path) else { return Answer::ordinary() };
        if !self.is_allowed {
            let why = "it is a replicated database, so that would change all nodes. To allow it, \
                       pass --allow-delete to `quorate sqlite run`";
            return Answer::refusal(Errno::EPERM, format!("{outcome}: {why}"));
        }
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = match self.catalog.files() {
            Ok(Some(files)) => {
                act(&files, &name).unwrap_or_else(|it| Answer::of_error(outcome, &it))
            }
            Ok(None) => Answer::ordinary(),
            Err(failure) => Answer::failed(outcome, &failure),
        };
        if answer.code.is_none() {
            let mut vacated = self.vacated.lock().unwrap_or_else(PoisonError::into_inner);
            vacated.push_front(name);
            vacated.truncate(VACATED_MAX);
        }
        answer
    }

    fn keep_or_free(&self, files: &Files, what: &str, deleted: &Deleted) -> Answer {
        let (options, name) = (&self.folder.options, Folder::quoted(&deleted.to_string()));
        let text = if self.keeps_copies {
            format!("{what}. To undo that within a day: quorate sqlite restore {options} {name}")
        } else if let Err(error) = deleted.free(files, self.timeout) {
            format!(
                "{what}, but its memory was not freed: {error}. To free it: quorate sqlite remove \
                 {options} {name}"
            )
        } else {
            what.to_owned()
        };
        Answer { text, ..Answer::default() }
    }
}
