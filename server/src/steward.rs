//! The thread that keeps the folder's list of nodes current. It sleeps until the list changes.

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate::Database;
use tracing::warn;

use crate::identity::{Identity, Member};

/// The pause before a file that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) enum Notice {
    ListChanged,
    Stop,
}

#[derive(Debug)]
pub(crate) struct Steward {
    pub(crate) database: Database,
    pub(crate) folder: PathBuf,
    pub(crate) identity: Identity,
}

impl Steward {
    pub(crate) fn run(mut self, notices: &Receiver<Notice>) {
        let mut pause = Duration::MAX;
        loop {
            let notice = notices.recv_timeout(pause);
            let saved = self.save().inspect_err(|error| {
                warn!(folder = %self.folder.display(), %error, "the list of nodes was not stored");
            });
            pause = if saved.is_ok() { Duration::MAX } else { RETRY };
            if matches!(notice, Ok(Notice::Stop) | Err(RecvTimeoutError::Disconnected)) {
                return;
            }
        }
    }

    /// Stores the list if it differs from the stored one. A list without this node is left out:
    /// the node learns of its removal again at its next start.
    pub(crate) fn save(&mut self) -> std::io::Result<()> {
        let nodes = self.database.nodes().into_iter().map(Member::from).collect();
        let now = Identity { nodes, ..self.identity.clone() };
        if now.is_whole() && Identity::load(&self.folder).ok().flatten().as_ref() != Some(&now) {
            now.save(&self.folder)?;
            self.identity = now;
        }
        Ok(())
    }
}
