//! A schema change while the database is open.
//!
//! The steps are the same as when opening with a newer schema: first a checkpoint under the new
//! schema, then the schema file, which makes the change take effect. The open database changes
//! last, so a failed checkpoint leaves everything as it was.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use quorate_engine::{Applier, Database, Index, SchemaChangeError, Unwritten};
use quorate_log::{Disk, Log};
use quorate_schema::Dictionary;
use tracing::info;

use crate::checkpoints::Checkpoints;
use crate::path::Path;
use crate::schema::Schema;

/// A request for a schema change, sent to the keeper's thread.
#[derive(Debug)]
pub(crate) struct Renewal {
    /// The digest of the schema that is to be changed.
    pub(crate) from: u128,
    pub(crate) to: Arc<Dictionary>,
    pub(crate) condition: Option<Unwritten>,
    pub(crate) answer: SyncSender<Result<Index, SchemaChangeError>>,
}

/// The schema file, and its content.
#[derive(Debug)]
pub(crate) struct SchemaFile {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) schema: Schema,
}

impl SchemaFile {
    /// Changes the schema on disk and in memory. The log must be synced, and no checkpoint may be
    /// in progress. After [`SchemaChangeError::InDoubt`] nothing more may be stored.
    pub(crate) fn renew(
        &mut self,
        (applier, log, checkpoints): (&Applier, &mut Log, &mut Checkpoints),
        to: &Arc<Dictionary>,
    ) -> Result<Index, SchemaChangeError> {
        let index = applier.applied().next();
        applier.expect_local_room(to)?;
        write_checkpoint(applier, checkpoints, to, index)?;
        let in_doubt = |error: &dyn std::error::Error| SchemaChangeError::InDoubt {
            reason: format!("{error}; the database stores nothing until it is opened again"),
        };
        let schema = self.schema.changed(to, index);
        let kept = schema.keep(Some(&self.schema), &*self.disk, log, &[]);
        kept.map_err(|error| in_doubt(&error))?;
        self.schema = schema;
        checkpoints.forget_before(index);
        applier.renew(index, to).map_err(|error| in_doubt(&error))?;
        applier.publish();
        info!(index = index.0, "the schema change is applied to the data");
        Ok(index)
    }
}

/// Converts a copy of the data to the schema `to`, and writes the copy as a checkpoint.
fn write_checkpoint(
    applier: &Applier,
    checkpoints: &mut Checkpoints,
    to: &Dictionary,
    index: Index,
) -> Result<(), SchemaChangeError> {
    let refused = |error: &dyn std::error::Error| SchemaChangeError::Unavailable {
        reason: error.to_string(),
    };
    let (database, nobody) = (applier.database(), Arc::new(Path::new(0)));
    let copy = Database::open_with(database.name(), to.clone(), database.params().clone(), nobody);
    let copy = copy.map_err(|error| refused(&error))?.applier();
    let evolved = copy.evolve(&applier.image_stream(), index)?;
    copy.install_built(evolved).map_err(|error| refused(&error))?;
    checkpoints.write_aside(index, copy.image_stream()).map_err(|error| refused(&error))
}
