//! Makes the folder show the database's files, and finds the plain databases in it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use quorate::{Access, Database, GuestError, Isolation, Value};
use quorate_sqlite::{CLASSES, Content, Files, Folder};

use super::super::options::Target;
use super::super::plain::beside;
use super::failed;
use crate::failure::Failure;
use crate::{output, source};

/// The ending of a plain database that has made way for the replicated one.
const RETIRED: &str = ".before-quorate";

/// Knows the names of the database's files. As a guest it fetches none of their pages.
pub(super) struct Catalog<'t> {
    target: &'t Target,
    database: Option<Database>,
}

/// The databases on the disk, in the folder and all below it.
#[derive(Default)]
pub(super) struct Survey {
    placeholders: Vec<PathBuf>,
    pub(super) plain: Vec<PathBuf>,
    /// The symbolic links that lead to a folder or a plain database outside.
    pub(super) exits: Vec<PathBuf>,
}

impl<'t> Catalog<'t> {
    pub(super) fn new(target: &'t Target) -> Self {
        Catalog { target, database: None }
    }

    /// A guest stays without a database while the cluster has never had a file.
    pub(super) fn connect(&mut self) -> Result<(), Failure> {
        let Target { attach, node, .. } = self.target;
        if self.database.is_some() {
            return Ok(());
        }
        if let Some(name) = attach {
            self.database = Some(source::attach(name, node, true)?);
            return Ok(());
        }
        let options = node.guest_options()?.with_read_only(true).with_classes([CLASSES[0]]);
        match Database::visit(&source::address(node).unwrap_or_default(), options) {
            Ok(database) => self.database = Some(database),
            Err(GuestError::UnknownClass { .. }) => {}
            Err(error) => return Err(Failure::new(error)),
        }
        Ok(())
    }

    pub(super) fn names(&mut self) -> Result<BTreeSet<String>, Failure> {
        self.connect()?;
        let Some(database) = &self.database else { return Ok(BTreeSet::new()) };
        if database.is_attached() {
            return Ok(Files::of(database).list()?.into_iter().map(|file| file.name).collect());
        }
        source::catch_up(database); // without a quorum, the program starts on what is there
        let mut connection = database.connect().map_err(Failure::new)?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
        let mut names = BTreeSet::new();
        for (_, file) in tx.scan(CLASSES[0]).map_err(Failure::new)? {
            if let (Ok(Value::Text(name)), Ok(bytes)) = (file.value("name"), file.value("bytes"))
                && bytes != Value::from(0_u64)
            {
                names.insert(name);
            }
        }
        Ok(names)
    }
}

impl Survey {
    /// Follows no symbolic link, and passes over what it may not read.
    pub(super) fn of(folder: &Folder) -> Survey {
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
                    Ok(Content::Placeholder) => survey.placeholders.push(path),
                    Ok(Content::Plain) if !is_retired(&path) => survey.plain.push(path),
                    _ => {}
                }
            }
        }
        survey.plain.sort();
        survey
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
            self.plain.iter().filter(is_new).map(|path| folder.refusal(path)).collect();
        if !refusals.is_empty() {
            return Err(Failure::new(refusals.join("\n")));
        }
        self.plain.iter().try_for_each(|path| retire(path))
    }

    /// Gives each file its placeholder, and no other path. Returns warnings.
    ///
    /// `names` must be newer than the survey, or a new database would lose its placeholder.
    pub(super) fn update(&self, folder: &Folder, names: &BTreeSet<String>) -> Vec<String> {
        let mut warnings = Vec::new();
        for path in &self.placeholders {
            let is_gone = folder.name_of(path).is_ok_and(|name| !names.contains(&name));
            if is_gone && fs::remove_file(path).is_ok() {
                let path = path.display();
                warnings.push(format!(
                    "warning: removed the placeholder {path}, because its replicated database no \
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
    if Content::at(path).map_err(|error| failed(path, &error))? != Content::Plain {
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
