//! The members of an ensemble, for the command `quorate zookeeper`.
//!
//! ZooKeeper's files name *servers* by ids that operators choose, and the cluster numbers its
//! *nodes* itself. At its start a server finds its node ([`Identity`]). The replicated
//! [`DynamicConfig`] lists the servers and the node of each. `reconfig` changes that list, and the
//! leader's [`Reconciler`] moves the cluster's votes and addresses towards it.
//!
//! This module reads no file, handles no signal and never sleeps: the command does.

mod config;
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
pub use self::error::EnsembleError;
pub use self::identity::{Discovery, Identity};
pub use self::reconciler::Reconciler;
pub use self::servers::{Endpoint, ServerId, ServerList, ServerSpec, WILDCARD};
pub use self::values::{PREFIX, items, number, wrong_value};

/// The settings of a server that has, or may get, other servers beside it.
#[derive(Clone, Debug)]
pub struct EnsembleOptions {
    pub myid: ServerId,
    /// The list of the files. It includes `myid`.
    pub servers: ServerList,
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

    /// Whether this server can ask the others. Under TLS only an operator gets answers.
    pub fn can_ask(&self) -> bool {
        self.params.tls.is_none() && self.nodes.is_empty()
    }
}
