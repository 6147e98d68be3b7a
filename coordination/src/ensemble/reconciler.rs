//! Keeps the cluster in line with the [`DynamicConfig`]. Every step can be repeated, so a new
//! leader finishes a change that a crash has interrupted.

use std::fmt;

use quorate::{AdminError, Cluster, ClusterStatus, Freshness};
use tracing::info;

use super::EnsembleOptions;
use super::config::{DynamicConfig, cluster_name};
use super::error::EnsembleError;
use super::identity::Identity;
use super::servers::ServerList;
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
        let (stored, status, myid) =
            (DynamicConfig::read(&self.tree)?, self.status()?, identity.myid);
        let config = stored.clone().of_cluster(&status);
        match config.nodes.iter().find(|(_, node)| **node == identity.node) {
            Some((id, _)) if *id == myid => return Ok(true),
            Some((id, _)) if config.servers.0.contains_key(id) => {
                return Err(EnsembleError::Data(format!(
                    "myid is {myid}, but the ensemble knows this node as server.{id}. Correct myid \
                     and the server.N lines, or remove server.{id} first"
                )));
            }
            _ => {}
        }
        if let Some(former) = config.member(myid, &status) {
            if former.connected {
                return Err(EnsembleError::Data(format!(
                    "server.{myid} is already running at {}. Stop it, or set a different myid for \
                     this server",
                    former.info.addr
                )));
            }
            self.cluster.remove_node(former.info.node_id)?;
        } else {
            self.correct_guess(&config, &status);
        }
        let mut next = config.clone();
        if config.servers.0.is_empty() {
            if self.options.servers.rank(myid) > 0 && identity.nodes[&identity.node].1 == 0 {
                return Ok(false); // the file of a joining server is not the ensemble's list
            }
            (next.servers, next.nodes) =
                (self.options.servers.clone(), identity.config.nodes.clone());
            (next.unconfirmed, next.cluster) = (Some(myid), Some(cluster_name(&status)));
        }
        next.nodes.retain(|_, node| *node != identity.node);
        next.nodes.insert(myid, identity.node);
        stored.replace(&self.tree, &next)
    }

    /// A new node may have been added at a guessed address just before the ensemble listed its
    /// server. Once the node is registered, [`Self::change`] sees to its address.
    fn correct_guess(&self, config: &DynamicConfig, status: &ClusterStatus) {
        let (options, node) = (&self.options, status.node_id);
        let listed = config.servers.0.get(&options.myid).filter(|it| !it.peer.is_wildcard());
        let own = status.members.iter().find(|it| it.info.node_id == node && it.info.qrank == 0);
        if let Some((address, own)) = listed.map(|it| it.peer.to_string()).zip(own)
            && options.may_be_private()
            && options.can_ask()
            && own.info.addr != address
            && let Err(error) = self.cluster.set_address(node, &address)
        {
            tracing::warn!(
                %error,
                "cannot change the address of node {node}. Use `quorate member address`"
            );
        }
    }

    /// This server's identity as it is now.
    pub fn identity(&self) -> Result<Identity, EnsembleError> {
        let (status, config) = (self.status()?, DynamicConfig::read(&self.tree)?);
        Ok(Identity::from_status(self.options.myid, &status, config))
    }

    /// Adds what only this server's files know. On the leader, makes the next change that the
    /// configuration or the files call for.
    pub fn step(&self) -> Result<(), EnsembleError> {
        let status = self.status()?;
        if !status.ready {
            return Ok(());
        }
        let config = DynamicConfig::read(&self.tree)?;
        let informed = self.with_own_knowledge(&config, &status);
        if informed != config {
            return config.replace(&self.tree, &informed).map(drop);
        }
        if status.leader != Some(status.node_id) {
            return Ok(());
        }
        if let Some(files) = self.wanted_by_files(&config)
            && config.could_run(&files, &status)
        {
            let is_reconfigured = self.options.allows_reconfig;
            let next = DynamicConfig { servers: files, is_reconfigured, ..config.clone() };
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
            info!(votes, "changed the number of votes of server.{id}");
        }
        Ok(())
    }

    /// The configuration with this server's own address, and with the address at which it reaches
    /// a server that is listed with a wildcard or by its own line.
    fn with_own_knowledge(&self, config: &DynamicConfig, status: &ClusterStatus) -> DynamicConfig {
        let (mut next, myid) = (config.clone(), self.options.myid);
        next.cluster = Some(cluster_name(status));
        if config.nodes.get(&myid) != Some(&status.node_id.0) {
            return next;
        }
        // A server that has moved keeps its former address here until the list has followed.
        if self.options.may_be_private() || !config.lists_own_address(myid) {
            next.own_addresses.insert(myid, self.options.own().peer.clone());
        }
        for (id, listed) in next.servers.0.iter_mut().filter(|(id, _)| **id != myid) {
            let Some(known) = self.options.servers.0.get(id) else { continue };
            let is_unconfirmed = next.unconfirmed.take_if(|it| it == id).is_some();
            if (is_unconfirmed || listed.peer.is_wildcard()) && !known.peer.is_wildcard() {
                listed.peer = known.peer.clone();
            }
        }
        next
    }

    /// The list of the files, if it differs and counts: operators may change members by editing
    /// the files and restarting. With `reconfig` only the newest dynamic file counts.
    fn wanted_by_files(&self, config: &DynamicConfig) -> Option<ServerList> {
        let (options, myid) = (&self.options, self.options.myid);
        if options.allows_reconfig
            && (!options.has_files_of(config) || options.for_files(config) == options.servers)
        {
            return None;
        }
        let mut files = options.servers.clone();
        // The own line may have a private address, so it replaces none that others have given.
        let is_given = !config.lists_own_address(myid) && !options.allows_reconfig;
        if let Some((own, listed)) = files.0.get_mut(&myid).zip(config.servers.0.get(&myid))
            && (is_given || own.peer.is_wildcard())
        {
            own.peer = listed.peer.clone();
        }
        (files != config.servers).then_some(files)
    }

    /// Replaces the list of servers. False if the configuration has changed meanwhile.
    pub(super) fn change(
        &self,
        config: &DynamicConfig,
        mut next: DynamicConfig,
        status: &ClusterStatus,
    ) -> Result<bool, EnsembleError> {
        next.nodes.retain(|id, _| config.member(*id, status).is_some());
        next.own_addresses.retain(|id, _| next.nodes.contains_key(id));
        // An address that `reconfig` has changed is meant for all servers.
        let peer = |of: &DynamicConfig| Some(of.servers.0.get(&config.unconfirmed?)?.peer.clone());
        if next.is_reconfigured && peer(config) != peer(&next) {
            next.unconfirmed = None;
        }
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
                tracing::warn!(%error, "cannot update node {node}. Use `quorate member`");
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
