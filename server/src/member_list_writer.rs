//! The thread that keeps the folder's list of nodes current, and looks at the settings now
//! and then.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate::Database;
use tracing::warn;

use crate::identity::{Identity, Member};
use crate::next_start::{self, InUse};
use crate::settings::Settings;
use crate::settings::keys::JOIN;

/// How often the settings are checked, and a file that could not be written is tried again.
const ROUND: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum Notice {
    /// The node has read its secrets again.
    Reloaded,
    ListChanged,
    Stop,
}

#[derive(Debug)]
pub(crate) struct MemberListWriter {
    pub(crate) database: Database,
    pub(crate) settings: Settings,
    pub(crate) identity: Identity,
}

impl MemberListWriter {
    pub(crate) fn run(mut self, notices: &Receiver<Notice>) {
        let opened = File::open(self.settings.own_folder()).ok();
        let (mut is_saved, mut unfit) = (true, None);
        let checks = self.settings.can_be_read_again();
        let mut in_use = InUse::read(&self.settings);
        loop {
            let notice = notices.recv_timeout(ROUND);
            let folder = self.settings.own_folder();
            let is_lost =
                folder.join("log").exists() && !matches!(Identity::load(&folder), Ok(Some(_)));
            if notice.is_ok() || !is_saved || is_lost {
                let before = self.identity.clone();
                let saved = if self.was_moved(opened.as_ref()) { Ok(()) } else { self.save() };
                let saved = saved.inspect_err(|error| {
                    warn!(%error, "cannot write the member list to node.json");
                });
                is_saved = saved.is_ok();
                if self.identity != before {
                    self.warn_of_outdated_list();
                }
            }
            if matches!(notice, Ok(Notice::Stop) | Err(RecvTimeoutError::Disconnected)) {
                return;
            }
            if matches!(notice, Ok(Notice::Reloaded)) {
                in_use.secrets = InUse::read(&self.settings).secrets;
            }
            if checks {
                unfit = self.check_next_start(&in_use, unfit.as_deref());
            }
        }
    }

    /// Returns why the settings are unfit, and logs that unless it is `known`.
    fn check_next_start(&self, in_use: &InUse, known: Option<&str>) -> Option<String> {
        let checked =
            next_start::check(&self.settings, &self.identity, self.database.key(), in_use);
        let unfit = checked.err().map(|error| error.to_string());
        if let Some(why) = unfit.as_deref().filter(|why| Some(*why) != known) {
            warn!(why, "this node would not restart with its current settings");
        }
        self.database.note_unfit_settings(unfit.clone());
        unfit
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

    /// A moved folder is not made again: `mv` would put it back inside the new one.
    fn was_moved(&self, opened: Option<&File>) -> bool {
        let still_exists = |folder: &File| folder.metadata().is_ok_and(|it| it.nlink() > 0);
        !self.settings.own_folder().exists() && opened.is_some_and(still_exists)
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
                "would start a second cluster"
            };
            warn!(
                "the cluster's member list differs from the settings, so with an empty data \
                 directory this node {risk}. If the settings are right, as after a move, \
                 record each address with `quorate member address`. Otherwise set nodes = {nodes:?}"
            );
        }
    }
}
