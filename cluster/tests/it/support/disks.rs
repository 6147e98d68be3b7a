//! Clusters of nodes with folders, which can be opened again.

use std::path::{Path, PathBuf};

use quorate_cluster::{ClusterParams, Durability, OpenError, Options};

use super::{Node, free_addresses, params, side_by_side};

/// Nodes by id, each with a folder of its own.
pub struct Disks {
    pub folder: tempfile::TempDir,
    pub addresses: Vec<String>,
}

impl Disks {
    pub fn new(count: usize) -> Self {
        Self { folder: tempfile::tempdir().unwrap(), addresses: free_addresses(count) }
    }

    pub fn path(&self, id: u32) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    pub fn open(&self, id: u32) -> Result<Node, OpenError> {
        let ranks = vec![1; self.addresses.len()];
        open(&self.path(id), params(&self.addresses, &ranks, id))
    }

    /// Opens these nodes side by side.
    pub fn open_all(&self, ids: &[u32]) -> Vec<Node> {
        side_by_side(ids, |id| self.open(*id).unwrap())
    }
}

pub fn open(folder: &Path, params: ClusterParams) -> Result<Node, OpenError> {
    let durability = Durability::sync(folder).checkpoint_bytes(1 << 16);
    super::open(Options::from(params).durable(durability))
}
