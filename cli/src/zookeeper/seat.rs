//! A server's seat in the cluster: its node id, and the nodes that it dials at its start.
//!
//! The founders get node ids in the order of their server ids. Every other server asks a running
//! server for a new node of rank 0, like ZooKeeper's followers without a vote. A server remembers
//! its seat in its folder; after losing that, it finds its address in the cluster's list.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    AdminAnswer, AdminClient, AdminRequest, ClusterNodeParams, ClusterParams, ClusterStatus,
    ParamsError, Phase, printable,
};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::failure::{Failure, refuse};
use super::record::Record;
use super::servers::{Endpoint, Listed, ServerId, WILDCARD};
use super::settings::Ensemble;
use super::{Stop, ports};

const ASK_LIMIT: Duration = Duration::from_secs(2);
const NODE_IDS_MAX: u32 = 1024;

/// A stored format, as JSON: later versions may add fields that have defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seat {
    pub(super) myid: ServerId,
    pub(super) node: u32,
    /// The address and the rank of each node.
    pub(super) nodes: BTreeMap<u32, (String, u32)>,
    pub(super) record: Record,
}

impl Seat {
    /// The seat that the files alone give to this server.
    pub(super) fn from_files(ensemble: &Ensemble) -> Option<Self> {
        let founders: Vec<_> = ensemble.founders.iter().copied().map(Some).collect();
        let order = if ensemble.nodes.is_empty() { &founders } else { &ensemble.nodes };
        let (mut record, mut nodes) = (Record::default(), BTreeMap::new());
        for (node, id) in (0..).zip(order).filter_map(|(node, id)| Some((node, (*id)?))) {
            let listed = &ensemble.servers.0[&id];
            nodes.insert(node, (listed.peer.to_string(), listed.rank()));
            record.nodes.insert(id, node);
        }
        Some(Self { myid: ensemble.myid, node: *record.nodes.get(&ensemble.myid)?, nodes, record })
    }

    pub(super) fn from_status(myid: ServerId, status: &ClusterStatus, record: Record) -> Self {
        let infos = status.members.iter().map(|member| &member.info);
        let nodes = infos.map(|info| (info.node_id.0, (info.addr.clone(), info.qrank))).collect();
        Self { myid, node: status.node_id.0, nodes, record }
    }

    /// Waits until the other servers' answers give this server a seat.
    pub(super) fn find(ensemble: &Ensemble, stop: &Stop) -> Result<Self, Failure> {
        if !can_ask(ensemble) {
            return Self::from_files(ensemble).map(Ok).unwrap_or_else(|| {
                refuse(
                    "this server is no founder and cannot add itself, as under TLS; add it with \
                     `quorate member add`, and name the server of each node in quorate.nodes",
                )
            });
        }
        expect_protection(ensemble)?;
        let mut speaks_at = Instant::now() + Duration::from_secs(2);
        loop {
            let mut survey = Survey::take(ensemble);
            if let Some(seat) = survey.seat(ensemble) {
                return Ok(seat);
            }
            survey.apply(ensemble)?;
            if Instant::now() >= speaks_at {
                speaks_at = Instant::now() + Duration::from_secs(10);
                let (founders, silent) = (&ensemble.founders, survey.troubles.join("; "));
                warn!(?founders, "a new ensemble needs all founders; waiting for {silent}");
            }
            stop.pause()?;
        }
    }

    /// This server's line, if `reconfig` has set one that overrides its files.
    pub(super) fn reconfigured(&self, ensemble: &Ensemble) -> Option<&Listed> {
        let counts = ensemble.allows_reconfig && self.record.is_reconfigured;
        self.record.servers.0.get(&self.myid).filter(|_| counts)
    }

    pub(super) fn params(&self, ensemble: &Ensemble) -> Result<ClusterParams, Failure> {
        let mut nodes = self.nodes.clone();
        let mut own = ensemble.own().peer.clone();
        let is_everywhere = ensemble.listens_everywhere || own.is_wildcard();
        if let Some(listed) = self.reconfigured(ensemble) {
            own = listed.peer.clone();
        } else {
            for (id, listed) in &ensemble.servers.0 {
                if let Some(node) = self.record.nodes.get(id).and_then(|it| nodes.get_mut(it)) {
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
            let everywhere = ports::addresses(&Endpoint::new(WILDCARD, own.port), true);
            params = params.with_listen(&everywhere[0]);
        }
        validate(&params).map(|()| params)
    }
}

/// Under TLS only an operator's certificate gets answers.
pub(super) fn can_ask(ensemble: &Ensemble) -> bool {
    ensemble.params.tls.is_none() && ensemble.nodes.is_empty()
}

/// Checks the listed addresses before any of them is dialled.
fn expect_protection(ensemble: &Ensemble) -> Result<(), Failure> {
    let mut params = ensemble.params.clone();
    let listed = ensemble.servers.0.values();
    params.nodes = listed.map(|listed| ClusterNodeParams::new(listed.peer.to_string())).collect();
    validate(&params)
}

fn validate(params: &ClusterParams) -> Result<(), Failure> {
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

fn ask(ensemble: &Ensemble, id: ServerId, request: &AdminRequest) -> Result<AdminAnswer, String> {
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
pub(super) struct Survey {
    answers: Vec<(ServerId, ClusterStatus)>,
    troubles: Vec<String>,
}

impl Survey {
    pub(super) fn take(ensemble: &Ensemble) -> Self {
        let mut survey = Self::default();
        thread::scope(|scope| {
            let others = ensemble.servers.0.keys().copied().filter(|id| *id != ensemble.myid);
            let start = |id| scope.spawn(move || (id, ask(ensemble, id, &AdminRequest::Status)));
            let questions: Vec<_> = others.map(start).collect();
            for (id, answer) in questions.into_iter().flat_map(|question| question.join()) {
                match answer {
                    Ok(AdminAnswer::Status(status)) => survey.answers.push((id, *status)),
                    other => survey.troubles.extend(other.err()),
                }
            }
        });
        survey
    }

    /// The best informed server of an existing cluster.
    fn member(&self) -> Option<&(ServerId, ClusterStatus)> {
        let members = self.answers.iter().filter(|(_, status)| status.phase == Phase::Member);
        members.max_by_key(|(_, it)| (it.quorum, it.leader == Some(it.node_id), it.index))
    }

    /// True if a cluster exists whose nodes are not those of `seat`.
    pub(super) fn contradicts(&self, seat: &Seat) -> bool {
        self.member().is_some_and(|(_, status)| {
            let own = status.members.iter().find(|member| member.info.node_id.0 == seat.node);
            status.ready && !own.is_some_and(|own| own.connected)
        })
    }

    fn seat(&self, ensemble: &Ensemble) -> Option<Seat> {
        let founding = Seat::from_files(ensemble);
        let Some((_, status)) = self.member() else {
            // If no server answers, a guessed node id could belong to another server. Node 0 dials
            // no other node, so it can begin without that risk.
            return founding.filter(|seat| seat.node == 0 || !self.answers.is_empty());
        };
        let mut seat = Seat::from_status(ensemble.myid, status, Record::default());
        seat.record.nodes = self.answers.iter().map(|(id, it)| (*id, it.node_id.0)).collect();
        let is_free = |node: &u32| !seat.record.nodes.values().any(|taken| taken == node);
        let (own, address) = (&ensemble.own().peer, ensemble.own().peer.to_string());
        let by_address = seat.nodes.iter().find(|(node, it)| it.0 == address && is_free(node));
        let by_order = founding.map(|it| it.node).filter(|node| seat.nodes.contains_key(node));
        seat.node = if own.is_wildcard() { by_order.filter(is_free)? } else { *by_address?.0 };
        Some(seat)
    }

    /// Asks an existing cluster for a node. The next survey finds it.
    fn apply(&mut self, ensemble: &Ensemble) -> Result<(), Failure> {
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
