//! A node's id and its cluster's list, for programs that do not keep a list up to date: from the
//! node's folder, or from a running member.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate_durable::{DurableError, LOG};
use quorate_log::{Folder, Untouched};
use quorate_schema::bytes::{Malformed, Reader, Writer};
use tracing::warn;

use super::OpenError;
use crate::address::Address;
use crate::admin::{AdminAnswer, AdminError, AdminRequest};
use crate::client::{AdminClient, AdminClientError};
use crate::credentials::Credentials;
use crate::limits::NODE_IDS_MAX;
use crate::params::ClusterNodeParams;
use crate::status::ClusterStatus;
use crate::storage::Seat;

/// The pause before a member that has not applied an addition yet is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// The arguments of [`ClusterParams::new`](crate::ClusterParams::new) for one node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership {
    /// The node's position in `nodes`.
    pub node_id: u32,
    /// The cluster's nodes by id, with [`ClusterNodeParams::removed`] in the gaps.
    pub nodes: Vec<ClusterNodeParams>,
}

/// Why [`Membership::join`] failed. It is always safe to call it again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The member gave no answer.
    #[error(transparent)]
    Client(#[from] AdminClientError),
    /// The member cannot answer for its cluster, or the cluster refuses the node.
    #[error("{member} did not add this node: {error}")]
    Refused {
        /// The address that was asked.
        member: String,
        /// The member's answer.
        error: AdminError,
    },
}

impl JoinError {
    /// True if a later try may succeed although no setting is changed: the member does not run
    /// yet, for example, or has no quorum.
    pub fn is_temporary(&self) -> bool {
        use AdminClientError::{Broken, Connect, Rejected};
        use AdminError::{Busy, NoQuorum, NotLeader, NotListening, NotMember, Stopped, TimedOut};
        match self {
            Self::Client(Rejected { reason, .. }) => !reason.is_final(),
            Self::Client(error) => {
                matches!(error, Connect { .. } | Broken { .. } | AdminClientError::TimedOut { .. })
            }
            Self::Refused { error, .. } => {
                matches!(error, NoQuorum { .. } | NotLeader { .. } | TimedOut { .. })
                    || matches!(error, NotMember | Busy | Stopped | NotListening)
            }
        }
    }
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

    /// The same nodes with the addresses that `given` has for them, as after an operator has moved
    /// machines. `given` may lack added nodes, and may still have removed ones. It is ignored if it
    /// has a known address at another position, since its positions are no ids then.
    #[must_use]
    pub fn with_addresses_of(mut self, given: &[ClusterNodeParams]) -> Self {
        let is_misplaced = |(id, node): (usize, &ClusterNodeParams)| {
            self.position_of(&node.addr).is_some_and(|known| known as usize != id)
        };
        if !given.iter().enumerate().any(is_misplaced) {
            let pairs = self.nodes.iter_mut().zip(given);
            for (known, given) in pairs.filter(|(a, b)| !a.is_removed() && !b.is_removed()) {
                known.addr.clone_from(&given.addr);
            }
        }
        self
    }

    /// Asks the running node at the address `member` for the id of the node `own`, and for the
    /// list. If the cluster does not list that address, the node is added, which takes an
    /// operator's credentials. So a call that is repeated, as after a crash, adds the node once.
    ///
    /// Blocks for about `limit` at most for each of its few requests.
    ///
    /// # Errors
    ///
    /// [`JoinError`]; the node may have been added.
    pub fn join(
        member: &str,
        own: &ClusterNodeParams,
        credentials: &Credentials,
        limit: Duration,
    ) -> Result<Self, JoinError> {
        let refused = |error| JoinError::Refused { member: member.to_owned(), error };
        let (mut client, start) =
            (AdminClient::connect_as(member, limit, credentials)?, Instant::now());
        let add = AdminRequest::AddNode { addr: own.addr.clone(), rank: own.qrank };
        loop {
            let status = match client.request(&AdminRequest::Status)? {
                // A node that is still opening may know only the list that it was started with.
                AdminAnswer::Status(status) if status.leader.is_some() => status,
                AdminAnswer::Refused(error) => return Err(refused(error)),
                _ => return Err(refused(AdminError::NotLeader { leader: None })),
            };
            let listed = Self::of_status(&status);
            if let Some(node_id) = listed.position_of(&own.addr) {
                return Ok(Self { node_id, ..listed });
            }
            if start.elapsed() > limit {
                let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
                return Err(refused(AdminError::TimedOut { limit_ms }));
            }
            match client.request(&add)? {
                AdminAnswer::Refused(AdminError::AddressTaken { .. }) => thread::sleep(ASK_AGAIN),
                AdminAnswer::Refused(error) => return Err(refused(error)),
                _ => {}
            }
        }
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

    fn position_of(&self, addr: &str) -> Option<u32> {
        let wanted = Address::given(addr).ok()?;
        let is_it = |node: &ClusterNodeParams| {
            Address::listed(&node.addr).is_ok_and(|listed| listed.is_same(&wanted))
        };
        self.nodes.iter().position(is_it).map(|id| id as u32)
    }
}
