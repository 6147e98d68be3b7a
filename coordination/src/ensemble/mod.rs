//! The members of an ensemble, for the command `quorate zookeeper`.
//!
//! ZooKeeper's files name *servers* by ids that operators choose, and the cluster numbers its
//! *nodes* itself. At its start a server finds its node ([`Identity`]). The replicated
//! [`DynamicConfig`] lists the servers and the node of each. `reconfig` changes that list, and the
//! leader's [`Reconciler`] moves the cluster's votes and addresses towards it.
//!
//! A server is known by its id and never by its address: its own line may have a wildcard, or a
//! private address behind NAT. As in ZooKeeper, the files of the others say where it is reached.
//!
//! This module reads no file, handles no signal and never sleeps: the command does.

mod config;
mod discovery;
mod error;
mod identity;
mod reconciler;
mod reconfig;
mod servers;
#[cfg(test)]
mod tests;
mod values;

use quorate::{ClusterParams, Credentials};

pub use self::config::{DynamicConfig, dictionary};
pub use self::discovery::Discovery;
pub use self::error::EnsembleError;
pub use self::identity::Identity;
pub use self::reconciler::Reconciler;
pub use self::servers::{Endpoint, ServerId, ServerList, ServerSpec, WILDCARD};
pub use self::values::{PREFIX, items, number, wrong_value};

/// The settings of a server that has, or may get, other servers beside it.
#[derive(Clone, Debug)]
pub struct EnsembleOptions {
    pub myid: ServerId,
    /// The list of the files. It includes `myid`.
    pub servers: ServerList,
    /// The version that the files claim to have, as ZooKeeper's dynamic files do.
    pub version: Option<i64>,
    /// The servers of the first start, in the order of their node ids.
    pub founders: Vec<ServerId>,
    /// `quorate.nodes`: the server of each node id, with `None` for a removed node.
    pub nodes: Vec<Option<ServerId>>,
    pub allows_reconfig: bool,
    pub allows_one_voter: bool,
    pub listens_everywhere: bool,
    /// Without nodes.
    pub params: ClusterParams,
    pub credentials: Credentials,
}

impl EnsembleOptions {
    pub fn own(&self) -> &ServerSpec {
        &self.servers.0[&self.myid]
    }

    /// Whether the settings suggest that the others use another address than the own line has.
    fn may_be_private(&self) -> bool {
        self.listens_everywhere || self.own().peer.is_wildcard()
    }

    /// Whether the node listens at all addresses, which needs TLS or a trusted network.
    pub fn listens_at_wildcard(&self) -> bool {
        self.may_be_private() && (self.params.insecure || self.params.tls.is_some())
    }

    /// Whether the files are those of the last `reconfig`, which an operator may have edited since.
    pub fn has_files_of(&self, config: &DynamicConfig) -> bool {
        self.allows_reconfig && config.is_reconfigured && self.version == Some(config.version)
    }

    /// The list for this server's dynamic file. The server must be able to start with it, so its
    /// own line keeps a wildcard, and is that of an observer once the server is removed.
    pub fn for_files(&self, config: &DynamicConfig) -> ServerList {
        let mut servers = config.servers.clone();
        for (id, listed) in &mut servers.0 {
            let known = self.servers.0.get(id).map(|known| &known.peer);
            match known {
                Some(own) if *id == self.myid && own.is_wildcard() => {
                    listed.peer.host.clone_from(&own.host);
                }
                Some(known) if *id != self.myid && listed.peer.is_wildcard() => {
                    listed.peer = known.clone();
                }
                _ => {}
            }
        }
        let removed = ServerSpec { is_observer: true, weight: 1, ..self.own().clone() };
        servers.0.entry(self.myid).or_insert(removed);
        servers
    }

    /// Whether this server can ask the others. Under TLS only an operator gets answers.
    pub fn can_ask(&self) -> bool {
        self.params.tls.is_none() && self.nodes.is_empty()
    }
}
