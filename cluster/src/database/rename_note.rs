//! The file in which a node notes the renames of its application. The cluster stores only first
//! names, so nothing else can show that the next version would drop a field that it declares.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorate_durable::Durability;
use quorate_engine::EvolveError;
use quorate_log::NewFile;
use quorate_schema::{Dictionary, Renames};
use tracing::warn;

use super::OpenError;
use crate::error::ClusterError;
use crate::storage::Storage;

/// That of a node in memory is empty.
#[derive(Default)]
pub(super) struct RenameNote {
    path: PathBuf,
    /// Those of the version that ran last. A missing or damaged file has none.
    before: Renames,
    /// Those of the version that starts.
    now: Renames,
}

impl RenameNote {
    pub(super) fn read(folder: &Path) -> Self {
        let path = folder.join("renames");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let before = text.lines().filter_map(|line| u128::from_str_radix(line, 16).ok()).collect();
        Self { path, before, now: Renames::new() }
    }

    /// Reads the note, and checks the schema with which the node starts.
    pub(super) fn for_start(
        durability: Option<&Durability>,
        storage: Option<&Storage>,
        schema: &Dictionary,
    ) -> Result<Self, OpenError> {
        let Some((durability, storage)) = durability.zip(storage) else {
            return Ok(Self::default());
        };
        let note = Self::read(&durability.folder);
        let refused = |error| OpenError::Cluster(ClusterError::Schema(error));
        note.check(schema, storage).map_err(refused)?;
        Ok(Self { now: schema.renames(), ..note })
    }

    /// Refuses a schema whose `drop` would erase a field that the last version has renamed.
    pub(super) fn check(&self, schema: &Dictionary, storage: &Storage) -> Result<(), EvolveError> {
        let data = || Some(Dictionary::clone(&storage.lineage()?.dictionary));
        match schema.mistaken_drop(&self.before, data) {
            Some(refusal) => Err(EvolveError::Refused(refusal)),
            None => Ok(()),
        }
    }

    /// Runs once the cluster has accepted the schema. A full disk must not keep the node from
    /// starting, so a failure is only a warning.
    pub(super) fn store(self) {
        if self.now == self.before {
            return;
        }
        if let Err(error) = self.write() {
            warn!(
                "a later `drop` of a renamed field's first name will not be noticed, because {} \
                 cannot be written: {error}",
                self.path.display()
            );
        }
    }

    fn write(&self) -> io::Result<()> {
        let text: String = self.now.iter().map(|hash| format!("{hash:032x}\n")).collect();
        let mut file = NewFile::replacing(&self.path)?;
        file.write_all(text.as_bytes())?;
        file.keep()
    }
}
