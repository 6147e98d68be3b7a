//! A server's identity in the cluster: its node id, and the nodes that it dials at its start.
//!
//! The founders get node ids in the order of their server ids. Every other server asks a running
//! server for a new node of rank 0, like ZooKeeper's followers without a vote. A server remembers
//! its identity in its folder; after losing that, it finds its address in the cluster's list.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    AdminAnswer, AdminClient, AdminRequest, ClusterNodeParams, ClusterParams, ClusterStatus,
    ParamsError, Phase, printable,
};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::EnsembleOptions;
use super::config::DynamicConfig;
use super::error::{EnsembleError, refuse};
use super::servers::{Endpoint, ServerId, ServerSpec, WILDCARD};

const ASK_LIMIT: Duration = Duration::from_secs(2);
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
        Some(Self { myid: ensemble.myid, node: *config.nodes.get(&ensemble.myid)?, nodes, config })
    }

    pub(super) fn from_status(
        myid: ServerId,
        status: &ClusterStatus,
        config: DynamicConfig,
    ) -> Self {
        let infos = status.members.iter().map(|member| &member.info);
        let nodes = infos.map(|info| (info.node_id.0, (info.addr.clone(), info.qrank))).collect();
        Self { myid, node: status.node_id.0, nodes, config }
    }

    /// Waits until the other servers' answers give this server a node. `pause` sleeps between two
    /// attempts, and ends the wait by an error.
    pub fn find<E: From<EnsembleError>>(
        ensemble: &EnsembleOptions,
        pause: impl Fn() -> Result<(), E>,
    ) -> Result<Self, E> {
        if !ensemble.can_ask() {
            let reason = "this server is no founder and cannot add itself, as under TLS; add it \
                with `quorate member add`, and name the server of each node in quorate.nodes";
            return Ok(Self::from_files(ensemble).map_or_else(|| refuse(reason), Ok)?);
        }
        expect_protection(ensemble)?;
        let mut speaks_at = Instant::now() + Duration::from_secs(2);
        loop {
            let mut discovery = Discovery::take(ensemble);
            if let Some(identity) = discovery.identity(ensemble) {
                return Ok(identity);
            }
            discovery.apply(ensemble)?;
            if Instant::now() >= speaks_at {
                speaks_at = Instant::now() + Duration::from_secs(10);
                let (founders, silent) = (&ensemble.founders, discovery.troubles.join("; "));
                warn!(?founders, "a new ensemble needs all founders; waiting for {silent}");
            }
            pause()?;
        }
    }

    /// This server's line, if `reconfig` has set one that overrides its files.
    pub fn reconfigured(&self, ensemble: &EnsembleOptions) -> Option<&ServerSpec> {
        let counts = ensemble.allows_reconfig && self.config.is_reconfigured;
        self.config.servers.0.get(&self.myid).filter(|_| counts)
    }

    pub fn params(&self, ensemble: &EnsembleOptions) -> Result<ClusterParams, EnsembleError> {
        let mut nodes = self.nodes.clone();
        let mut own = ensemble.own().peer.clone();
        let is_everywhere = ensemble.listens_everywhere || own.is_wildcard();
        if let Some(listed) = self.reconfigured(ensemble) {
            own = listed.peer.clone();
        } else {
            for (id, listed) in &ensemble.servers.0 {
                if let Some(node) = self.config.nodes.get(id).and_then(|it| nodes.get_mut(it)) {
                    node.0 = listed.peer.to_string();
                }
            }
        }
        nodes.entry(self.node).or_default().0 = own.to_string();
        let entry = |node| match nodes.get(&node) {
            Some((address, rank)) => ClusterNodeParams::new(address).with_qrank(*rank),
            None => ClusterNodeParams::removed(),
        };
        let last = nodes.keys().last().map_or(0, |last| NODE_IDS_MAX.min(*last));
        let mut params = ensemble.params.clone();
        (params.node_id, params.nodes) = (self.node, (0..=last).map(entry).collect());
        if is_everywhere && (params.insecure || params.tls.is_some()) {
            let everywhere = Endpoint::new(WILDCARD, own.port).listen_addresses(true);
            params = params.with_listen(&everywhere[0]);
        }
        validate(&params).map(|()| params)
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
            "the server address {addr} is beyond loopback, where strangers could join the \
             ensemble; set quorate.cert, quorate.key and quorate.ca (see `quorate cert`), or \
             quorate.insecure=true if the network is trusted"
        )),
        Err(error) => refuse(error.to_string()),
    }
}

fn ask(
    ensemble: &EnsembleOptions,
    id: ServerId,
    request: &AdminRequest,
) -> Result<AdminAnswer, String> {
    let address = ensemble.servers.0[&id].peer.to_string();
    let client = AdminClient::connect_as(&address, ASK_LIMIT, &ensemble.credentials);
    let reason = match client.and_then(|mut client| client.request(request)) {
        Ok(AdminAnswer::Refused(error)) => error.to_string(),
        Ok(answer) => return Ok(answer),
        Err(error) => error.to_string(),
    };
    Err(format!("server.{id} ({})", printable(&reason)))
}

/// The answers of the other listed servers.
#[derive(Default)]
pub struct Discovery {
    answers: Vec<(ServerId, ClusterStatus)>,
    troubles: Vec<String>,
}

impl Discovery {
    pub fn take(ensemble: &EnsembleOptions) -> Self {
        let mut discovery = Self::default();
        thread::scope(|scope| {
            let others = ensemble.servers.0.keys().copied().filter(|id| *id != ensemble.myid);
            let start = |id| scope.spawn(move || (id, ask(ensemble, id, &AdminRequest::Status)));
            let questions: Vec<_> = others.map(start).collect();
            for (id, answer) in questions.into_iter().flat_map(|question| question.join()) {
                match answer {
                    Ok(AdminAnswer::Status(status)) => discovery.answers.push((id, *status)),
                    other => discovery.troubles.extend(other.err()),
                }
            }
        });
        discovery
    }

    /// The best informed server of an existing cluster.
    fn member(&self) -> Option<&(ServerId, ClusterStatus)> {
        let members = self.answers.iter().filter(|(_, status)| status.phase == Phase::Member);
        members.max_by_key(|(_, it)| (it.quorum, it.leader == Some(it.node_id), it.index))
    }

    /// True if a cluster exists whose nodes are not those of `identity`.
    pub fn contradicts(&self, identity: &Identity) -> bool {
        self.member().is_some_and(|(_, status)| {
            let own = status.members.iter().find(|member| member.info.node_id.0 == identity.node);
            status.ready && !own.is_some_and(|own| own.connected)
        })
    }

    fn identity(&self, ensemble: &EnsembleOptions) -> Option<Identity> {
        let founding = Identity::from_files(ensemble);
        let Some((_, status)) = self.member() else {
            // If no server answers, a guessed node id could belong to another server. Node 0 dials
            // no other node, so it can begin without that risk.
            return founding.filter(|identity| identity.node == 0 || !self.answers.is_empty());
        };
        let mut identity = Identity::from_status(ensemble.myid, status, DynamicConfig::default());
        identity.config.nodes = self.answers.iter().map(|(id, it)| (*id, it.node_id.0)).collect();
        let is_free = |node: &u32| !identity.config.nodes.values().any(|taken| taken == node);
        let (own, address) = (&ensemble.own().peer, ensemble.own().peer.to_string());
        let by_address = identity.nodes.iter().find(|(node, it)| it.0 == address && is_free(node));
        let by_order = founding.map(|it| it.node).filter(|node| identity.nodes.contains_key(node));
        identity.node = if own.is_wildcard() { by_order.filter(is_free)? } else { *by_address?.0 };
        Some(identity)
    }

    /// Asks an existing cluster for a node. The next round of discovery finds it.
    fn apply(&mut self, ensemble: &EnsembleOptions) -> Result<(), EnsembleError> {
        let (Some((id, _)), own) = (self.member(), &ensemble.own().peer) else { return Ok(()) };
        if own.is_wildcard() {
            return refuse(format!(
                "a server cannot join with the address {own}; give its real address in its own \
                 server.N line, and set quorumListenOnAllIPs=true"
            ));
        }
        let answer = ask(ensemble, *id, &AdminRequest::AddNode { addr: own.to_string(), rank: 0 });
        self.troubles.extend(answer.err());
        Ok(())
    }
}
