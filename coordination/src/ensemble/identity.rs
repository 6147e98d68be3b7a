//! A server's identity in the cluster: its node id, and the nodes that it dials at its start.
//!
//! The founders get node ids in the order of their server ids. Every other server asks a running
//! server for a new node of rank 0, like ZooKeeper's followers without a vote. A server remembers
//! its identity in its folder; after losing that, it asks the ensemble for the node of its id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorate::{ClusterNodeParams, ClusterParams, ClusterStatus, ParamsError};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::EnsembleOptions;
use super::config::DynamicConfig;
use super::discovery::Discovery;
use super::error::{EnsembleError, refuse};
use super::servers::{Endpoint, ServerId, ServerSpec, WILDCARD};

const NODE_IDS_MAX: u32 = 1024;

/// A stored format, as JSON: later versions may add fields that have defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub myid: ServerId,
    pub node: u32,
    /// The address and the rank of each node.
    pub nodes: BTreeMap<u32, (String, u32)>,
    #[serde(rename = "record")]
    pub config: DynamicConfig,
    /// The addresses that this server's own line in its files had at earlier starts.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub listed_at: BTreeSet<String>,
}

impl Identity {
    /// The identity that the files alone give to this server.
    pub fn from_files(ensemble: &EnsembleOptions) -> Option<Self> {
        let founders: Vec<_> = ensemble.founders.iter().copied().map(Some).collect();
        let order = if ensemble.nodes.is_empty() { &founders } else { &ensemble.nodes };
        let (mut config, mut nodes) = (DynamicConfig::default(), BTreeMap::new());
        for (node, id) in (0..).zip(order).filter_map(|(node, id)| Some((node, (*id)?))) {
            let listed = &ensemble.servers.0[&id];
            nodes.insert(node, (listed.peer.to_string(), listed.rank()));
            config.nodes.insert(id, node);
        }
        Some(Self {
            myid: ensemble.myid,
            node: *config.nodes.get(&ensemble.myid)?,
            nodes,
            config,
            listed_at: BTreeSet::new(),
        })
    }

    pub(super) fn from_status(
        myid: ServerId,
        status: &ClusterStatus,
        config: DynamicConfig,
    ) -> Self {
        let infos = status.members.iter().map(|member| &member.info);
        let nodes = infos.map(|info| (info.node_id.0, (info.addr.clone(), info.qrank))).collect();
        Self { myid, node: status.node_id.0, nodes, config, listed_at: BTreeSet::new() }
    }

    /// Waits until the other servers' answers give this server a node. `pause` is told the missing
    /// servers, sleeps between two attempts, and ends the wait by an error.
    pub fn find<E: From<EnsembleError>>(
        ensemble: &EnsembleOptions,
        pause: impl Fn(&str) -> Result<(), E>,
    ) -> Result<Self, E> {
        if !ensemble.can_ask() {
            let reason = "this server is not a founder, and cannot add itself when TLS or \
                          quorate.nodes is set. Add it with `quorate member add`, and list the \
                          server of each node in quorate.nodes";
            return Ok(Self::from_files(ensemble).map_or_else(|| refuse(reason), Ok)?);
        }
        expect_protection(ensemble)?;
        let mut speaks_at = Instant::now() + Duration::from_secs(2);
        loop {
            let mut discovery = Discovery::take(ensemble);
            if let Some(identity) = discovery.identity(ensemble) {
                return Ok(identity);
            }
            discovery.apply(ensemble);
            let silent = discovery.troubles.join("; ");
            if Instant::now() >= speaks_at {
                speaks_at = Instant::now() + Duration::from_secs(10);
                let founders = &ensemble.founders;
                if discovery.has_ensemble() {
                    warn!("the ensemble has no node for this server yet; waiting for {silent}");
                } else {
                    warn!(?founders, "a new ensemble needs all founders; waiting for {silent}");
                }
            }
            pause(&silent)?;
        }
    }

    /// Whether the files list the ensemble's servers, and this one at an address that it never had.
    /// Such files were edited; they cannot be left over from before a `reconfig`.
    pub fn is_moved(&self, ensemble: &EnsembleOptions) -> bool {
        let (own, servers) = (&ensemble.own().peer, &self.config.servers.0);
        !self.listed_at.is_empty()
            && !self.listed_at.contains(&own.to_string())
            && !own.is_wildcard()
            && servers.get(&self.myid).is_some_and(|known| known.peer != *own)
            && servers.keys().eq(ensemble.servers.0.keys())
    }

    /// This server's line, if `reconfig` has set one that overrides its files.
    pub fn reconfigured(&self, ensemble: &EnsembleOptions) -> Option<&ServerSpec> {
        let is_newer = self.config.is_reconfigured && !ensemble.has_files_of(&self.config);
        let counts = ensemble.allows_reconfig && is_newer;
        self.config.servers.0.get(&self.myid).filter(|_| counts)
    }

    pub fn params(&self, ensemble: &EnsembleOptions) -> Result<ClusterParams, EnsembleError> {
        let mut nodes = self.nodes.clone();
        let mut own = ensemble.own().peer.clone();
        let is_everywhere = ensemble.listens_at_wildcard();
        if let Some(listed) = self.reconfigured(ensemble) {
            let host = if own.is_wildcard() { &own.host } else { &listed.peer.host };
            own = Endpoint::new(host, listed.peer.port);
        } else {
            for (id, listed) in &ensemble.servers.0 {
                if let Some(node) = self.config.nodes.get(id).and_then(|it| nodes.get_mut(it)) {
                    node.0 = listed.peer.to_string();
                }
            }
        }
        // With a private address here, the node would warn that the others cannot find it.
        if is_everywhere && self.is_known_otherwise(&own) {
            own = Endpoint::new(WILDCARD, own.port);
        }
        nodes.entry(self.node).or_default().0 = own.to_string();
        let entry = |node| match nodes.get(&node) {
            Some((address, rank)) => ClusterNodeParams::new(address).with_qrank(*rank),
            None => ClusterNodeParams::removed(),
        };
        let last = nodes.keys().last().map_or(0, |last| NODE_IDS_MAX.min(*last));
        let mut params = ensemble.params.clone();
        (params.node_id, params.nodes) = (self.node, (0..=last).map(entry).collect());
        if is_everywhere {
            let everywhere = Endpoint::new(WILDCARD, own.port).listen_addresses(true);
            params = params.with_listen(&everywhere[0]);
        }
        validate(&params).map(|()| params)
    }

    fn is_known_otherwise(&self, own: &Endpoint) -> bool {
        let known = self.nodes.get(&self.node).is_some_and(|it| it.0 != own.to_string());
        known || self.config.servers.0.get(&self.myid).is_some_and(|it| it.peer != *own)
    }
}

/// Checks the listed addresses before any of them is dialled.
fn expect_protection(ensemble: &EnsembleOptions) -> Result<(), EnsembleError> {
    let mut params = ensemble.params.clone();
    let listed = ensemble.servers.0.values();
    params.nodes = listed.map(|listed| ClusterNodeParams::new(listed.peer.to_string())).collect();
    validate(&params)
}

fn validate(params: &ClusterParams) -> Result<(), EnsembleError> {
    match params.validate() {
        Ok(_) => Ok(()),
        Err(ParamsError::InsecureAddress { addr, .. }) => refuse(format!(
            "the server address {addr} is not a loopback address, so anyone on the network could \
             join the ensemble. Set quorate.cert, quorate.key and quorate.ca (see `quorate cert`), \
             or quorate.insecure=true if the network is trusted"
        )),
        Err(error) => refuse(error.to_string()),
    }
}
