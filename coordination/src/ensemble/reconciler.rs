//! Keeps the cluster in line with the [`DynamicConfig`]. Every step can be repeated, so a new
//! leader finishes a change that a crash has interrupted.

use std::fmt;

use quorate::{AdminError, Cluster, ClusterStatus, Freshness};
use tracing::info;

use super::EnsembleOptions;
use super::config::DynamicConfig;
use super::error::EnsembleError;
use super::identity::Identity;
use crate::coordination::Coordination;

pub struct Reconciler {
    pub tree: Coordination,
    pub cluster: Cluster,
    pub options: EnsembleOptions,
    /// Sleeps for a moment while `reconfig` waits. False if the server is ending.
    pub pause: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Reconciler {
    pub(super) fn status(&self) -> Result<ClusterStatus, EnsembleError> {
        Ok(self.cluster.status().ok_or(AdminError::Stopped)?)
    }

    /// The configuration with every acknowledged change.
    pub(super) fn newest(&self) -> Result<DynamicConfig, EnsembleError> {
        let connection = self.tree.database().connect_internal().map_err(quorate::Error::from)?;
        let fresh = connection.fresh(Freshness::Linearizable, None);
        fresh.map_err(|error| AdminError::NoQuorum { reason: error.to_string() })?;
        DynamicConfig::read(&self.tree)
    }

    /// Enters this server's node into the configuration. False if that has to be tried again.
    pub fn register(&self, identity: &Identity) -> Result<bool, EnsembleError> {
        let (config, status, myid) =
            (DynamicConfig::read(&self.tree)?, self.status()?, identity.myid);
        match config.nodes.iter().find(|(_, node)| **node == identity.node) {
            Some((id, _)) if *id == myid => return Ok(true),
            Some((id, _)) if config.servers.0.contains_key(id) => {
                return Err(EnsembleError::Data(format!(
                    "myid is {myid}, but the ensemble knows this node as server.{id}; correct \
                     myid and the server.N lines, or remove server.{id} first"
                )));
            }
            _ => {}
        }
        if let Some(former) = config.member(myid, &status) {
            if former.connected {
                return Err(EnsembleError::Data(format!(
                    "server.{myid} runs already, at {}; stop it, or give this server another myid",
                    former.info.addr
                )));
            }
            self.cluster.remove_node(former.info.node_id)?;
        }
        let mut next = config.clone();
        if config.servers.0.is_empty() {
            if self.options.servers.rank(myid) > 0 && identity.nodes[&identity.node].1 == 0 {
                return Ok(false); // the file of a joining server is not the ensemble's list
            }
            (next.servers, next.nodes) =
                (self.options.servers.clone(), identity.config.nodes.clone());
        }
        next.nodes.retain(|_, node| *node != identity.node);
        next.nodes.insert(myid, identity.node);
        config.replace(&self.tree, &next)
    }

    /// This server's identity as it is now.
    pub fn identity(&self) -> Result<Identity, EnsembleError> {
        let (status, config) = (self.status()?, DynamicConfig::read(&self.tree)?);
        Ok(Identity::from_status(self.options.myid, &status, config))
    }

    /// On the leader, makes the next change that the configuration or the files call for.
    pub fn step(&self) -> Result<(), EnsembleError> {
        let status = self.status()?;
        if !status.ready || status.leader != Some(status.node_id) {
            return Ok(());
        }
        let (config, files) = (DynamicConfig::read(&self.tree)?, &self.options.servers);
        // Without `reconfig`, operators change members by editing the files and restarting.
        let follows_files = !self.options.allows_reconfig && config.servers != *files;
        if follows_files && config.could_run(files, &status) {
            let next =
                DynamicConfig { servers: files.clone(), is_reconfigured: false, ..config.clone() };
            return self.change(&config, next, &status).map(drop);
        }
        let members =
            config.nodes.keys().filter_map(|id| Some((*id, config.member(*id, &status)?)));
        let due = members.filter(|(id, member)| member.info.qrank != config.servers.rank(*id));
        // Running servers gain votes first and lose them last, so that each step keeps a quorum.
        let first = due.min_by_key(|(id, member)| {
            let gains = config.servers.rank(*id) > member.info.qrank;
            (gains != member.connected, !member.connected, member.info.node_id == status.node_id)
        });
        if let Some((id, member)) = first {
            let votes = config.servers.rank(id);
            self.cluster.set_rank(member.info.node_id, votes)?;
            info!(votes, "server.{id} has another number of votes");
        }
        Ok(())
    }

    /// Replaces the list of servers. False if the configuration has changed meanwhile.
    pub(super) fn change(
        &self,
        config: &DynamicConfig,
        mut next: DynamicConfig,
        status: &ClusterStatus,
    ) -> Result<bool, EnsembleError> {
        next.nodes.retain(|id, _| config.member(*id, status).is_some());
        if !config.replace(&self.tree, &next)? {
            return Ok(false);
        }
        for id in next.nodes.keys() {
            let Some(member) = config.member(*id, status) else { continue };
            let node = member.info.node_id;
            let done = match (config.servers.0.get(id), next.servers.0.get(id)) {
                // A server that left earlier and is down now frees its place among the nodes.
                (None, None) if !member.connected => self.cluster.remove_node(node),
                (old, Some(new))
                    if old.is_none_or(|old| old.peer != new.peer)
                        && !new.peer.is_wildcard()
                        && member.info.addr != new.peer.to_string() =>
                {
                    self.cluster.set_address(node, &new.peer.to_string())
                }
                _ => continue,
            };
            if let Err(error) = done {
                tracing::warn!(%error, "node {node} is unchanged; use `quorate member`");
            }
        }
        Ok(true)
    }
}

impl fmt::Debug for Reconciler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reconciler").field("options", &self.options).finish_non_exhaustive()
    }
}
