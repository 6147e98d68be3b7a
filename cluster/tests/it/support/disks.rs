//! Clusters of nodes with folders, which can be opened again.

use std::path::{Path, PathBuf};
use std::thread;

use quorate_cluster::{ClusterParams, Database, Durability, OpenError, Options};

use super::{Node, dictionary, free_addresses, params};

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
        thread::scope(|scope| {
            let openers: Vec<_> = ids.iter().map(|id| scope.spawn(|| self.open(*id))).collect();
            openers.into_iter().map(|opener| opener.join().unwrap().unwrap()).collect()
        })
    }
}

pub fn open(folder: &Path, params: ClusterParams) -> Result<Node, OpenError> {
    let id = params.node_id;
    let durability = Durability::sync(folder).checkpoint_bytes(1 << 16);
    let options = Options::default().cluster(params).durable(durability);
    let db = Database::open("test", dictionary(), options)?;
    let listener = db.spawn_listener().unwrap();
    Ok(Node { id, db, listener })
}

/// Ends a node abruptly.
pub fn kill(node: Node) {
    drop(node.db);
    assert!(node.listener.join().is_err());
}
