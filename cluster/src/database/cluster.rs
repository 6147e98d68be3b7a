//! Operating a cluster from inside a program: members, leadership, recovery.
//!
//! An [`AdminClient`](crate::AdminClient) sends the same requests from outside.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::Index;
use quorate_forks::Thread;

use super::node::Node;
use crate::admin::{AdminAnswer, AdminError, AdminRequest, Recovery};
use crate::error::ReloadError;
use crate::params::ClusterParams;
use crate::rights::Revoked;
use crate::runtime::Shared;
use crate::status::ClusterStatus;
use crate::tie_breaker::Arbiter;
use crate::transport::posts::POST_BYTES_MAX;

/// The operator's interface to this node's cluster. Cheap to clone; returned by
/// [`Database::cluster`](crate::Database::cluster).
///
/// Every change needs a running event loop, and blocks until it is done, refused or timed out. A
/// membership change is one log entry: it is made once and is permanent, even if the leader
/// changes. It takes effect by itself, step by step, as soon as that is safe, while transactions
/// continue.
///
/// ```no_run
/// # fn example(db: &quorate::Database) -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = db.cluster().ok_or("this database is standalone")?;
/// let (fourth, _) = cluster.add_node("10.0.0.4:7000", 1)?;
/// // Start a process there with `node_id = fourth` and the list with it at the end: it joins,
/// // gets the state, then its rank. Later:
/// cluster.set_rank(fourth, 2)?;
/// cluster.transfer_leadership(fourth)?;
/// cluster.remove_node(quorate::NodeId(0))?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Cluster {
    node: Arc<Node>,
}

impl Cluster {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node }
    }

    /// The status of the cluster, as this node sees it now.
    pub fn status(&self) -> Option<ClusterStatus> {
        self.node.status()
    }

    /// Sends bytes to the application of another node, past the log and the disks, with or without
    /// a quorum. Never blocks. Returns false, and sends nothing, if the topic and the bytes are
    /// longer than 1 MiB together or the node is not in the list.
    ///
    /// A post may be lost, and a later post of the same topic replaces it until it is taken. So
    /// repeat its content until the receiver has confirmed it. Earlier releases discard posts.
    #[must_use]
    pub fn post(&self, to: NodeId, topic: &str, bytes: Vec<u8>) -> bool {
        let is_listed = self.node.shared.nodes().iter().any(|info| info.node_id == to);
        let is_taken = is_listed && topic.len() + bytes.len() <= POST_BYTES_MAX;
        if is_taken {
            self.node.posts.send(to, topic, bytes);
        }
        is_taken
    }

    /// The newest [post](Self::post) of each node on a topic since the last call. Never blocks.
    /// This node keeps the posts of a topic from the first call on.
    pub fn take_posts(&self, topic: &str) -> Vec<(NodeId, Vec<u8>)> {
        self.node.posts.take(topic)
    }

    /// Adds a node to the list, and returns its new id and the log index of the change. The node
    /// counts in no quorum until its process runs, holds the state and gets its rank.
    ///
    /// # Errors
    ///
    /// [`AdminError`]: nothing changed, unless it says otherwise.
    pub fn add_node(&self, addr: &str, rank: u32) -> Result<(NodeId, Index), AdminError> {
        self.change(AdminRequest::AddNode { addr: addr.to_string(), rank })
    }

    /// Removes a node from the list and the configuration, and returns when no quorum needs it any
    /// more. Its process, if it runs, fails with
    /// [`ClusterError::Removed`](crate::ClusterError::Removed). Its id is not used again.
    ///
    /// # Errors
    ///
    /// As [`Cluster::add_node`]. [`AdminError::WouldLoseQuorum`] if the working nodes would be no
    /// quorum afterwards; [`AdminRequest::Forced`] skips that check. [`AdminError::TimedOut`] if a
    /// node fails meanwhile: the change is logged, and takes effect when enough nodes are back.
    pub fn remove_node(&self, node: NodeId) -> Result<Index, AdminError> {
        self.change(AdminRequest::RemoveNode { node }).map(|(_, index)| index)
    }

    /// Gives a node another quorum rank, and returns when the rank is in force. A node that is down
    /// gets the rank when it is back.
    ///
    /// # Errors
    ///
    /// As [`Cluster::remove_node`].
    pub fn set_rank(&self, node: NodeId, rank: u32) -> Result<Index, AdminError> {
        self.change(AdminRequest::SetRank { node, rank }).map(|(_, index)| index)
    }

    /// Gives a node a new address on all nodes. An open connection stays open; restart the node's
    /// process at its new address.
    ///
    /// # Errors
    ///
    /// As [`Cluster::add_node`].
    pub fn set_address(&self, node: NodeId, addr: &str) -> Result<Index, AdminError> {
        let request = AdminRequest::SetAddress { node, addr: addr.to_string() };
        self.change(request).map(|(_, index)| index)
    }

    /// Makes another node the leader, and returns when that is done. Commits wait for a round trip
    /// or two.
    ///
    /// # Errors
    ///
    /// [`AdminError::CannotLead`] and others: the leader is unchanged, unless an election chose
    /// another node.
    pub fn transfer_leadership(&self, to: NodeId) -> Result<(), AdminError> {
        match self.request(AdminRequest::TransferLeadership { to }) {
            AdminAnswer::Transferred => Ok(()),
            other => Err(refusal(other)),
        }
    }

    /// Transfers leadership to the most advanced other voter, if this node has it. Call it before
    /// the application exits for a restart: the other nodes then continue without an election, and
    /// this node keeps its rank, unlike after [`detach`](crate::Connection::detach).
    ///
    /// Blocks for `limit` at most. Returns the new leader; `None` if this node was not the leader,
    /// or no other voter is connected.
    ///
    /// # Errors
    ///
    /// As [`Cluster::transfer_leadership`], or [`AdminError::TimedOut`]. The node can be closed all
    /// the same, and the others elect a leader then.
    pub fn hand_over(&self, limit: Duration) -> Result<Option<NodeId>, AdminError> {
        let (shared, start) = (Arc::clone(&self.node.shared), Instant::now());
        let (answer, answered) = mpsc::channel();
        // A request to the listener has no limit of its own, so another thread makes it.
        let ask = move || drop(answer.send(find_heir(&shared, || start.elapsed() < limit)));
        let started = Thread::named("quorate-handover").spawn(ask);
        started.map_err(|error| AdminError::Unsupported {
            what: format!("cannot start a thread: {error}"),
        })?;
        let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        answered.recv_timeout(limit).unwrap_or(Err(AdminError::TimedOut { limit_ms }))
    }

    /// Forms the cluster again from this node after the majority of rank is lost *for good*: in a
    /// new epoch, with this node's state. Choose the survivor whose status shows the greatest log
    /// index. Commits that other nodes acknowledged after that index are lost; [`Recovery`]
    /// describes the possible loss. Nodes of the old epoch that come back give up their state and
    /// join.
    ///
    /// # Errors
    ///
    /// [`AdminError::StillQuorum`] if the cluster can continue as it is. This node first asks the
    /// others, for up to two seconds, and its arbiter, for three more. [`AdminError::Invalid`] says
    /// what would be lost if one of them has a quorum or more data, or if the arbiter does not
    /// answer. To recover anyway, [`request`](Self::request) it as [`AdminRequest::Forced`].
    pub fn recover(&self) -> Result<Recovery, AdminError> {
        match self.request(AdminRequest::Recover) {
            AdminAnswer::Recovered(recovery) => Ok(recovery),
            other => Err(refusal(other)),
        }
    }

    /// Makes all nodes refuse these certificates, and close their connections. Returns the nodes
    /// that have not confirmed it; each does so once it has caught up. [`AdminRequest::Reinstate`]
    /// undoes it.
    ///
    /// # Errors
    ///
    /// As [`Cluster::remove_node`]. It is safe to ask again.
    pub fn revoke(&self, revoked: Revoked) -> Result<Vec<NodeId>, AdminError> {
        match self.request(AdminRequest::Revoke(revoked)) {
            AdminAnswer::RightsChanged { missing, .. } => Ok(missing),
            other => Err(refusal(other)),
        }
    }

    /// Uses the TLS files and the secrets of `params` from now on, and closes the connections that
    /// they would refuse. The other parameters are checked, and have no effect.
    ///
    /// # Errors
    ///
    /// [`ReloadError`]; the node keeps its previous certificates and secrets.
    pub fn reload_credentials(&self, params: &ClusterParams) -> Result<(), ReloadError> {
        self.node.shared.reload(params.validate()?)
    }

    /// Gives this node another [arbiter](ClusterParams::with_arbiter), or none, until it is closed.
    /// The pair gains, changes or drops its arbiter once both nodes have the same, without a pause
    /// in commits. The old arbiter need not answer. [`ClusterStatus::arbiter`] shows the state.
    ///
    /// # Errors
    ///
    /// [`ReloadError`]; the node keeps its previous arbiter.
    pub fn set_arbiter(&self, arbiter: Option<Arbiter>) -> Result<(), ReloadError> {
        self.node.shared.set_arbiter(arbiter)
    }

    /// Sends any operator's request, and waits for the answer for about `stop_limit_ms` at most.
    pub fn request(&self, request: AdminRequest) -> AdminAnswer {
        self.node.shared.admin(request)
    }

    fn change(&self, request: AdminRequest) -> Result<(NodeId, Index), AdminError> {
        match self.request(request) {
            AdminAnswer::Changed { index, node } => Ok((node, index)),
            other => Err(refusal(other)),
        }
    }
}

/// Offers the lead to one voter after another, those that answer and lag least first.
fn find_heir(shared: &Shared, has_time: impl Fn() -> bool) -> Result<Option<NodeId>, AdminError> {
    let ClusterStatus { node_id, leader, mut members, .. } =
        shared.status().ok_or(AdminError::NotListening)?;
    if leader != Some(node_id) {
        return Ok(None);
    }
    members.retain(|member| member.connected && member.rank > 0 && member.info.node_id != node_id);
    members.sort_by_key(|member| (member.silent_for, member.behind_for, member.lag));
    let mut result = Ok(None);
    for to in members.iter().map(|member| member.info.node_id).take_while(|_| has_time()) {
        match shared.admin(AdminRequest::TransferLeadership { to }) {
            AdminAnswer::Transferred => return Ok(Some(to)),
            other => result = Err(refusal(other)),
        }
        let leader = shared.status().and_then(|status| status.leader);
        if leader.is_some_and(|leader| leader != node_id) {
            return Ok(leader);
        }
    }
    result
}

fn refusal(answer: AdminAnswer) -> AdminError {
    match answer {
        AdminAnswer::Refused(error) => error,
        other => AdminError::Unsupported { what: format!("unexpected reply {other:?}") },
    }
}
