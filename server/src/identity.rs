//! The file `node.json` in a node's folder: its id, and the newest list of nodes that it knows.
//!
//! It is written once the node is a member, and after each change of the list. So a restart does
//! not depend on a settings file that the cluster has outgrown.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use quorate::{ClusterNodeParams, NewFile, NodeInfo};
use serde::{Deserialize, Serialize};

use crate::machine::REMOVED;
use crate::settings::file::read_bytes;

pub(crate) const FILE: &str = "node.json";

/// No cluster gives out as many ids. The bound keeps a damaged file from taking all memory.
const IDS_MAX: u32 = 1 << 16;

/// A node's place in its cluster. Invariant: `nodes` has an entry for `node_id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) node_id: u32,
    /// The nodes that are not removed.
    pub(crate) nodes: Vec<Member>,
    /// The addresses that the settings had at the time. One that has since appeared there is news
    /// from the operator; one of these that `nodes` lacks is outdated.
    pub(crate) given: Vec<String>,
    /// How many of them stood in the key `nodes`.
    pub(crate) listed: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) id: u32,
    pub(crate) address: String,
    pub(crate) rank: u32,
}

impl Member {
    /// The nodes of a list in the settings, where the position is the id.
    pub(crate) fn of_list(list: &[String]) -> Vec<Self> {
        let listed = (0..).zip(list).filter(|(_, address)| *address != REMOVED);
        listed.map(|(id, address)| Self { id, address: address.clone(), rank: 1 }).collect()
    }
}

impl From<NodeInfo> for Member {
    fn from(info: NodeInfo) -> Self {
        Self { id: info.node_id.0, address: info.addr, rank: info.qrank }
    }
}

impl Identity {
    pub(crate) fn load(folder: &Path) -> io::Result<Option<Self>> {
        let bytes = match read_bytes(&folder.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let identity = serde_json::from_slice(&bytes).ok().filter(Self::is_whole);
        let why = "it is damaged. Delete this file, which holds no records, and start the node \
                   while the other nodes are running";
        identity.map(Some).ok_or_else(|| io::Error::other(why))
    }

    pub(crate) fn save(&self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)?;
        let mut file = NewFile::replacing(folder.join(FILE))?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.keep()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.nodes.iter().any(|member| member.id == self.node_id)
            && self.nodes.iter().all(|member| member.id < IDS_MAX)
    }

    /// This node's address in the list.
    pub(crate) fn address(&self) -> &str {
        let own = self.nodes.iter().find(|member| member.id == self.node_id);
        &own.expect("the list has this node").address
    }

    /// The nodes with the addresses of this list, if that has one for each in the order of ids.
    /// Whether the operator meant that order is not known.
    pub(crate) fn in_order_of(&self, list: &[String]) -> Option<Vec<Member>> {
        let listed = Member::of_list(list);
        let mut nodes = self.nodes.clone();
        nodes.sort_by_key(|member| member.id);
        (listed.len() == nodes.len()).then(|| {
            let moved = |(old, new): (Member, Member)| Member { address: new.address, ..old };
            nodes.into_iter().zip(listed).map(moved).collect()
        })
    }

    /// The list as the library takes it, with placeholders for the ids that are gone.
    pub(crate) fn list(&self) -> Vec<ClusterNodeParams> {
        let ids = self.nodes.iter().map(|member| member.id as usize + 1).max().unwrap_or(0);
        let mut list = vec![ClusterNodeParams::removed(); ids];
        for Member { id, address, rank } in &self.nodes {
            list[*id as usize] = ClusterNodeParams::new(address).with_qrank(*rank);
        }
        list
    }
}
