//! The file in which a node notes the renames of its application. The cluster stores only first
//! names, so nothing else can show that the next version would drop a field that it declares.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorate_engine::EvolveError;
use quorate_log::NewFile;
use quorate_schema::{Dictionary, Renames};
use tracing::warn;

use crate::storage::Storage;

pub(super) struct RenameNote {
    path: PathBuf,
    /// Those of the version that ran last. A missing or damaged file has none.
    renames: Renames,
}

impl RenameNote {
    pub(super) fn read(folder: &Path) -> Self {
        let path = folder.join("renames");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let renames = text.lines().filter_map(|line| u128::from_str_radix(line, 16).ok()).collect();
        Self { path, renames }
    }

    /// Refuses a schema whose `drop` would erase a field that the last version has renamed.
    pub(super) fn check(&self, schema: &Dictionary, storage: &Storage) -> Result<(), EvolveError> {
        let data = || Some(Dictionary::clone(&storage.lineage()?.dictionary));
        match schema.mistaken_drop(&self.renames, data) {
            Some(refusal) => Err(EvolveError::Refused(refusal)),
            None => Ok(()),
        }
    }

    /// Notes the renames of a schema that the cluster has accepted. A full disk must not keep the
    /// node from starting, so a failure is only a warning.
    pub(super) fn replace(self, renames: &Renames) {
        if *renames == self.renames {
            return;
        }
        if let Err(error) = self.write(renames) {
            warn!(
                "a later `drop` of a renamed field's first name will not be noticed, because {} \
                 cannot be written: {error}",
                self.path.display()
            );
        }
    }

    fn write(&self, renames: &Renames) -> io::Result<()> {
        let text: String = renames.iter().map(|hash| format!("{hash:032x}\n")).collect();
        let mut file = NewFile::replacing(&self.path)?;
        file.write_all(text.as_bytes())?;
        file.keep()
    }
}
