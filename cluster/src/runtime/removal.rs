//! Keeps a node that was told of its removal from forming a second cluster after a restart.
//!
//! The node writes its id, its cluster and its epoch into a file. While it is in that epoch, it has
//! no link to the epoch's other nodes, and does not lead. Everything else works as before: it finds
//! a newer epoch and is told again or joins it, and `recover` begins a newer epoch from its data.
//! Once the node is a member in another epoch, it deletes the file.

use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;

use quorate_consensus::{NodeId, Ticks};
use quorate_engine::message::Message;
use quorate_log::NewFile;
use tracing::warn;

use super::{LOG, Runtime};
use crate::epoch::Epoch;
use crate::replica::Input;

const FILE: &str = "removed";

/// What this process knows of an earlier removal.
#[derive(Default)]
pub(super) struct Removal {
    /// The cluster and the epoch of the state that the node started with.
    started_in: (u128, Epoch),
    /// The file names them.
    is_noted: bool,
    /// The file names them, and the node is still in that epoch.
    applies: bool,
}

impl Runtime {
    /// Records that this node was removed. The node stops anyway, so a failure is only a warning.
    pub(super) fn note_removal(&self) {
        let Some(path) = self.removal_path() else { return };
        // A node that was joining a newer epoch may still have the older one on its disk.
        let mut stamps = vec![self.removal.started_in, self.stamp];
        stamps.dedup();
        let text: String = stamps.iter().map(|stamp| line(self.own, *stamp) + "\n").collect();
        let written = NewFile::replacing(&path).and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.keep()
        });
        if let Err(error) = written {
            warn!(
                target: LOG,
                "this node will not remember its removal, because {} cannot be written: {error}. \
                 Disable its service, or it may form a second cluster",
                path.display()
            );
        }
    }

    /// Reads the file. It must run before the node's first step and its first link.
    pub(super) fn recall_removal(&mut self, now: Ticks) {
        let Some(path) = self.removal_path() else { return };
        let stamp = self.replicas_stamp();
        let own = line(self.own, stamp);
        let text = fs::read_to_string(path).unwrap_or_default();
        self.removal.started_in = stamp;
        self.removal.is_noted = stamp.0 != 0 && text.lines().any(|it| it == own);
        if self.removal.is_noted {
            self.transport().shun(stamp);
            self.follow_removal(now);
        }
    }

    /// Vetoes while the node is in the epoch of its removal. An only voter needs no link to lead.
    pub(super) fn follow_removal(&mut self, now: Ticks) {
        let applies = self.removal.is_noted && self.removal.started_in == self.replicas_stamp();
        if std::mem::replace(&mut self.removal.applies, applies) != applies {
            let veto = self.veto();
            self.replica.step(now, veto, &mut self.outputs);
        }
        if self.removal.is_noted && !applies && self.replica.core().is_some() {
            self.forget_removal();
        }
    }

    /// The file may name the node's new epoch too, and would lock it out at its next start.
    fn forget_removal(&mut self) {
        self.removal.is_noted = false;
        if let Some(path) = self.removal_path()
            && let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(
                target: LOG,
                "this node is a member again, but {} cannot be deleted: {error}. Delete it before \
                 the node's next start",
                path.display()
            );
        }
    }

    /// The veto of the quorum callback and that of a removal, as the replica's one input for both.
    pub(super) fn veto(&self) -> Input {
        Input::Veto { on: self.question.vetoed || self.removal.applies }
    }

    /// The reason of a node that remembers its removal. It hides all others.
    pub(super) fn why_removed(&self) -> Option<Message> {
        let path = self.removal_path().filter(|_| self.removal.applies)?;
        let cause =
            "a decision: this node was removed from the cluster, or replaced after a recovery";
        Some(Message::new(cause).advise("Stop it").advise(format!(
            "Only if that cluster is permanently lost, use `recover` on this node, or delete {} \
             and restart it. Both lose the commits that this node lacks",
            path.display()
        )))
    }

    /// The runtime's own `stamp` follows only once the replica's outputs are carried out.
    fn replicas_stamp(&self) -> (u128, Epoch) {
        let position = self.replica.position();
        (position.cluster_id, position.epoch)
    }

    fn removal_path(&self) -> Option<PathBuf> {
        Some(self.log_writer.as_ref()?.inspector.durability.folder.join(FILE))
    }
}

fn line(node: NodeId, (cluster_id, epoch): (u128, Epoch)) -> String {
    format!("node={node} cluster={cluster_id:032x} epoch={epoch}")
}
