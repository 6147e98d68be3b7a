//! A node's id and its cluster's list, for programs that do not keep a list up to date: from the
//! node's folder.

use std::path::Path;
use std::sync::Arc;

use quorate_durable::{DurableError, LOG};
use quorate_log::{Folder, Untouched};
use quorate_schema::bytes::{Malformed, Reader, Writer};
use tracing::warn;

use super::OpenError;
use crate::limits::NODE_IDS_MAX;
use crate::params::ClusterNodeParams;
use crate::status::ClusterStatus;
use crate::storage::Seat;

/// The arguments of [`ClusterParams::new`](crate::ClusterParams::new) for one node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership {
    /// The node's position in `nodes`.
    pub node_id: u32,
    /// The cluster's nodes by id, with [`ClusterNodeParams::removed`] in the gaps.
    pub nodes: Vec<ClusterNodeParams>,
}

impl Membership {
    /// The id and the list with which the node in this folder was last opened. Reads one small
    /// file, and changes nothing. The list may be outdated; a node that is opened with it follows
    /// the newer one in its data.
    ///
    /// Returns `None` if no node was ever ready in the folder, or only one of version 0.1.0.
    ///
    /// # Errors
    ///
    /// [`OpenError::Durable`] if the folder cannot be read, or a node runs in it.
    pub fn of_folder(folder: &Path) -> Result<Option<Self>, OpenError> {
        if !folder.join(LOG).is_dir() {
            return Ok(None);
        }
        let failed = DurableError::of_folder(folder, LOG);
        let log = Folder::open(folder.join(LOG)).map_err(&failed)?;
        let note = Seat(Arc::new(Untouched(Arc::new(log)))).read().map_err(&failed)?;
        Ok(note.and_then(|note| Self::decode(&note).ok()))
    }

    /// The membership of the node that reported this status.
    pub(super) fn of_status(status: &ClusterStatus) -> Self {
        let mut nodes = Vec::new();
        for info in status.members.iter().map(|member| &member.info) {
            let id = info.node_id.0 as usize;
            if id < NODE_IDS_MAX {
                nodes.resize(nodes.len().max(id + 1), ClusterNodeParams::removed());
                nodes[id] = ClusterNodeParams::new(&info.addr).with_qrank(info.qrank);
            }
        }
        Self { node_id: status.node_id.0, nodes }
    }

    /// Stores it for [`Membership::of_folder`]. The node can run without that, so this only warns.
    pub(super) fn store(&self, seat: &Seat) {
        let mut writer = Writer::new();
        writer.u32(self.node_id);
        for node in &self.nodes {
            writer.str(&node.addr);
            writer.u32(node.qrank);
        }
        if let Err(error) = seat.write(&writer.finish()) {
            warn!(%error, "the node's id and list were not noted in its folder");
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let (node_id, mut nodes) = (reader.u32()?, Vec::new());
        while reader.remaining() > 0 {
            nodes.push(ClusterNodeParams::new(reader.str()?).with_qrank(reader.u32()?));
        }
        Ok(Self { node_id, nodes })
    }
}
