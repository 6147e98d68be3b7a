//! The thread that keeps the folder's list of nodes current. It sleeps until the list changes.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate::Database;
use tracing::warn;

use crate::identity::{Identity, Member};
use crate::settings::Settings;
use crate::settings::keys::JOIN;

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
    pub(crate) settings: Settings,
    pub(crate) identity: Identity,
}

impl Steward {
    pub(crate) fn run(mut self, notices: &Receiver<Notice>) {
        let mut pause = Duration::MAX;
        loop {
            let notice = notices.recv_timeout(pause);
            let before = self.identity.clone();
            let saved = self.save().inspect_err(|error| {
                warn!(%error, "the list of nodes was not stored");
            });
            if self.identity != before {
                self.warn_of_outdated_list();
            }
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
        let folder = self.settings.own_folder();
        if now.is_whole() && Identity::load(&folder).ok().flatten().as_ref() != Some(&now) {
            now.save(&folder)?;
            self.identity = now;
        }
        Ok(())
    }

    /// A node that has lost its folder knows its cluster only from the settings.
    pub(crate) fn warn_of_outdated_list(&self) {
        let nodes: Vec<_> = self.database.nodes().into_iter().map(|node| node.addr).collect();
        let given = self.settings.nodes();
        let is_current = nodes.iter().all(|address| given.contains(address));
        if !is_current && nodes.len() > 1 && !self.settings.has(JOIN) {
            let risk = if given.len() > 1 {
                "may not find its cluster"
            } else {
                "would begin a second cluster"
            };
            warn!(
                "the cluster's list differs from the settings, so with an empty folder this node \
                 {risk}; set nodes = {nodes:?}"
            );
        }
    }
}
