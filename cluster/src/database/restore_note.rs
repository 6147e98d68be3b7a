//! The file that reminds a node of a restore which has not finished. The backup is only in memory
//! until the cluster forms, so a plain start could otherwise begin an empty cluster.

use std::fs;
use std::path::PathBuf;

use quorate_durable::{Backup, Durability, DurableError};
use quorate_engine::Applier;
use quorate_log::NewFile;
use tracing::{info, warn};

use super::OpenError;
use crate::health::Warning;
use crate::problem_kind::ProblemKind;
use crate::rights::AUDIT;

/// A node in memory has no path.
pub(super) struct RestoreNote(Option<PathBuf>);

impl RestoreNote {
    pub(super) fn of(durability: Option<&Durability>) -> Self {
        Self(durability.map(|it| it.folder.join("restoring")))
    }

    /// Loads a backup, and leaves the note. A backup that is refused leaves no new one.
    pub(super) fn load(&self, backup: Backup<'_>, applier: &Applier) -> Result<(), OpenError> {
        let new = self.0.as_ref().filter(|path| !path.exists());
        if let Some(path) = new {
            let written = NewFile::create(path).and_then(NewFile::keep);
            written.map_err(|source| OpenError::Io {
                doing: "creating the marker file of the restore",
                source,
            })?;
        }
        let loaded = backup.load(applier);
        if loaded.is_err() && new.is_some() {
            self.clear();
        }
        let index = loaded?.0;
        info!(target: AUDIT, index,
            "the backup is loaded, and will be stored once the cluster has formed");
        Ok(())
    }

    /// For a node without state and without a backup: why it may join a cluster, but not begin one.
    /// Fails if its list has no other node.
    pub(super) fn reminder(&self, nodes: usize) -> Result<Option<Warning>, DurableError> {
        let Some(path) = self.0.as_ref().filter(|path| path.exists()) else { return Ok(None) };
        if nodes == 1 {
            return Err(DurableError::Unfinished);
        }
        let text = format!(
            "will not start an empty cluster, because its restore was interrupted. Start it with \
             the backup again, or delete {} to abandon the restore",
            path.display()
        );
        warn!("this node {text}");
        Ok(Some(Warning::new(ProblemKind::Restart, text)))
    }

    /// A note that stays does no harm, as it counts only without a state.
    pub(super) fn clear(&self) {
        let _ = self.0.as_ref().map(fs::remove_file);
    }
}
