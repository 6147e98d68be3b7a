//! The schema in a node's data directory, and what a start with another one would do. It changes
//! nothing and takes no lock, so the node may be running.

use std::path::Path;
use std::sync::Arc;

use quorate_durable::{Disks, Durability, DurableError, LOG};
use quorate_engine::{DatabaseParams, EvolveError, Index};
use quorate_log::{Key, ReadFolder, Untouched};
use quorate_schema::{Dictionary, SchemaDiff};

use super::rename_note::RenameNote;
use super::{Database, OpenError, Options};
use crate::disk;
use crate::replica::{Lineage, SchemaVerdict};
use crate::storage::Storage;

/// See the module.
#[doc(hidden)]
pub struct NodeSchema {
    storage: Storage,
    lineage: Lineage,
    rename_note: RenameNote,
}

impl NodeSchema {
    /// None if the node has stored no schema yet.
    ///
    /// # Errors
    ///
    /// If the data directory cannot be read with these keys.
    pub fn read(
        folder: &Path,
        key: Option<&Key>,
        former_key: Option<&Key>,
    ) -> Result<Option<Self>, DurableError> {
        if !folder.join(LOG).is_dir() {
            return Ok(None);
        }
        let disk = |part: &str| {
            Arc::new(Untouched(Arc::new(ReadFolder::unlocked(&folder.join(part))))) as _
        };
        let [log, a, b] = quorate_durable::PARTS.map(disk);
        let disks = Disks { log, checkpoints: [a, b] }.unlock(key, former_key)?;
        let storage = Storage::open(disks, disk::storage_params(&Durability::sync(folder)))?;
        let rename_note = RenameNote::read(folder);
        Ok(storage.lineage().map(|lineage| Self { storage, lineage, rename_note }))
    }

    /// The schema, under the names of the data.
    pub fn dictionary(&self) -> &Dictionary {
        &self.lineage.dictionary
    }

    /// The changes that a start with `schema` would make. If the records decide about one of them,
    /// they are loaded and converted in memory.
    ///
    /// # Errors
    ///
    /// The inner error is the refusal of that start. The outer one says that the records could not
    /// be read.
    pub fn rehearse(
        mut self,
        schema: &Dictionary,
        params: DatabaseParams,
    ) -> Result<Result<Option<SchemaDiff>, EvolveError>, OpenError> {
        if let Err(refusal) = self.rename_note.check(schema, &self.storage) {
            return Ok(Err(refusal));
        }
        let wanted = match self.lineage.judge(schema) {
            SchemaVerdict::Fits => return Ok(Ok(None)),
            SchemaVerdict::Refused(diff) => return Ok(Err(EvolveError::Refused(diff))),
            SchemaVerdict::Wants(wanted) => wanted,
        };
        let data = &self.lineage.dictionary;
        let diff = data.seen_by(schema).diff(&wanted.seen_by(schema));
        let Some((_, next)) = self.lineage.next(&wanted).filter(|_| diff.depends_on_records())
        else {
            return Ok(Ok(Some(diff)));
        };
        let database =
            Database::open(schema.name(), schema.clone(), Options::from(params).sweeping(false))?;
        let applier = database.applier();
        let mut stored = self.storage.read_records(&applier)?;
        let applied = stored.apply_log(&applier, schema);
        applied.map_err(|error| DurableError::of_entry(stored.last.next().0, error))?;
        let index = Index(applier.applied().0 + 1);
        Ok(applier.switch_schema(index, &Arc::new(next.seen_by(schema))).map(|()| Some(diff)))
    }
}

impl std::fmt::Debug for NodeSchema {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeSchema").finish_non_exhaustive()
    }
}
