//! The addresses of the nodes, and the warnings when nodes do not find each other.
//!
//! A wrong address shows only as a connection that never comes. So a waiting node logs which nodes
//! it waits for, their addresses, and how the last attempt ended. A node also warns if its own
//! address differs from the cluster's list: its links may hold for now, but nodes that have to dial
//! it after the next break will not find it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_consensus::{Body, Identity, NodeId, Ticks};
use quorate_engine::message::Message;
use tracing::{info, warn};

use super::{LOG, Runtime};
use crate::address::Address;
use crate::event::NodeInfo;
use crate::replica::Stored;
use crate::status::{Signs, WaitingFor, list};
use crate::text::printable;
use crate::transport::{Place, look_aside, socket_addrs};

/// How long a node waits for the cluster before its first warning, ms.
const FIRST_WORD_MS: Ticks = 2_000;

/// The interval of further warnings, ms.
const NEXT_WORD_MS: Ticks = 10_000;

/// When a node that waits for the cluster warns next.
#[derive(Debug)]
pub(super) struct Patience {
    since: Ticks,
    pub(super) speaks_at: Ticks,
}

impl Patience {
    pub(super) fn new(now: Ticks) -> Self {
        Self { since: now, speaks_at: now + FIRST_WORD_MS }
    }
}

impl Runtime {
    /// Logs the nodes that this node waits for, if a warning is due.
    pub(super) fn warn_while_waiting(&self, patience: &mut Patience) {
        let now = self.now();
        if now < patience.speaks_at {
            return;
        }
        patience.speaks_at = now + NEXT_WORD_MS;
        let waited = Duration::from_secs((now - patience.since) / 1_000);
        let waiting_for = list(&self.waiting_for());
        warn!(node = self.own.0, ?waited, "the cluster is not ready: waiting for {waiting_for}");
    }

    /// The nodes that keep this node from being ready, each with its address and the reason.
    pub(crate) fn waiting_for(&self) -> Vec<WaitingFor> {
        self.reasons(self.replica.reasons_to_wait()).collect()
    }

    /// The replica's reasons to wait, with details of connections and transfers. If this node was
    /// opened with another node's folder, that comes first: no waiting helps then.
    pub(super) fn reasons(
        &self,
        reasons: Vec<(NodeId, Message)>,
    ) -> impl Iterator<Item = WaitingFor> {
        let reasons = self.why_removed().map_or(reasons, |why| vec![(self.own, why)]);
        let of_folder = self.folder_of.filter(|_| !reasons.is_empty()).map(|other| {
            let why = format!("its own data directory: it was opened with that of node {other}");
            (self.own, Message::new(why).advise("Check that `node_id` matches the data directory"))
        });
        let reasons = reasons.into_iter().map(|(node, mut why)| {
            if let Some((done, total)) = self.arrived.filter(|_| node == self.own) {
                why.cause += &format!(" ({done} of {total} bytes have arrived)");
            }
            (node, why)
        });
        of_folder.into_iter().chain(reasons).map(|(node, why)| self.with_trouble(node, why))
    }

    fn with_trouble(&self, node: NodeId, mut why: Message) -> WaitingFor {
        let addr = self.node_info(node).map_or(String::new(), |info| info.addr.clone());
        let transport = self.transport.as_ref().filter(|_| node != self.own);
        let mut signs = Signs::default();
        match transport.and_then(|transport| transport.trouble(node)) {
            Some(trouble) => signs = trouble.add_to(&mut why, &addr),
            None => signs.seems_down = true,
        }
        // Any other reason says more than that the node is down, and is shown whole.
        if !self.replica.lacks_to_form(node) {
            (signs.seems_down, signs.must_connect_to) = (false, None);
        }
        signs.has_advice = !why.advice.is_empty();
        WaitingFor::new(node, addr, why.into(), signs)
    }

    /// Replaces the list of the cluster's nodes.
    pub(super) fn set_nodes(&mut self, mut nodes: Vec<Option<NodeInfo>>) {
        let place = |info: &Option<NodeInfo>| {
            let Some(info) = info else { return Place::Removed };
            Address::listed(&info.addr).map_or_else(
                |why| {
                    let (node, addr) = (info.node_id.0, &info.addr);
                    warn!(
                        target: LOG,
                        node,
                        ?addr,
                        why,
                        "cannot connect to a node: its address is invalid"
                    );
                    Place::Unlisted
                },
                Place::At,
            )
        };
        self.transport().set_nodes(nodes.iter().map(place).collect());
        // From here on the addresses are only displayed.
        for info in nodes.iter_mut().flatten() {
            info.addr = printable(&info.addr).into_owned();
        }
        self.former.extend(std::mem::replace(&mut self.nodes, nodes).into_iter().flatten());
        self.former.retain(|info| self.nodes.get(info.node_id.0 as usize) == Some(&None));
        self.shared.set_nodes(self.nodes.iter().flatten().cloned().collect());
        self.compare_own_address();
        self.compare_memory();
        self.decide_on_patches();
    }

    /// Warns if the cluster's list has this node elsewhere than the list that it was opened with.
    fn compare_own_address(&mut self) {
        let member_list = self.replica.member_list();
        let Some(listed) = member_list.and_then(|member_list| member_list.get(self.own)) else {
            return;
        };
        if self.listed_at.as_ref() == Some(&listed.addr) {
            return;
        }
        let is_first = self.listed_at.replace(listed.addr.clone()).is_none();
        let (node, listed, own) = (self.own.0, listed.addr.clone(), self.opened_at.clone());
        // A new slot: the answer to an earlier look-up may still come.
        self.checkups.misplaced_at = Arc::default();
        let misplaced_at = Arc::clone(&self.checkups.misplaced_at);
        look_aside(move || {
            let list = &*printable(&listed);
            if is_same_place(&listed, &own) {
                if !is_first {
                    info!(node, own, list, "this node's address now matches the member list");
                }
                return;
            }
            *misplaced_at.lock() = Some(printable(&own).into_owned());
            let to = match own.rsplit_once(':') {
                Some(("0.0.0.0" | "[::]", port)) => format!("HOST:{port}"),
                _ => own.clone(),
            };
            warn!(
                node,
                list,
                own,
                "this node's address differs from the one in the member list, so other nodes may \
                 not reach it. Restart it with the listed address, or run `quorate member address \
                 {node} {to}`"
            );
        });
    }
}

/// The node that a folder belongs to, if that is not this node.
pub(super) fn folder_of(stored: &Stored, own: Identity) -> Option<NodeId> {
    let configs = stored.log.entries.iter().filter_map(|entry| match &entry.body {
        Body::Config(config) => Some(config),
        _ => None,
    });
    let members = configs.chain([&stored.head.config]).flat_map(|config| &config.current);
    let same =
        members.map(|member| member.identity).filter(|one| one.incarnation == own.incarnation);
    let nodes: BTreeSet<NodeId> = same.map(|identity| identity.node).collect();
    if nodes.contains(&own.node) { None } else { nodes.first().copied() }
}

/// Whether a node whose own program gives it the address `own` can be reached at `listed`, as far
/// as names resolve here. A program may give `0.0.0.0` for itself, to listen everywhere.
fn is_same_place(listed: &str, own: &str) -> bool {
    let (Ok(listed), Ok(own)) = (Address::listed(listed), Address::listed(own)) else {
        return listed == own;
    };
    if let (Address::Ip(ip, port), Some(other)) = (&own, listed.port())
        && ip.is_unspecified()
    {
        return *port == other;
    }
    let find = |address| socket_addrs(address).unwrap_or_default();
    let places = |address| find(address).into_iter().map(|found| (found.ip(), found.port()));
    listed.is_same(&own) || places(&listed).any(|one| places(&own).any(|other| one == other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_place_may_be_written_in_several_ways() {
        for (listed, own) in [
            ("127.0.0.1:7000", "127.0.0.1:7000"),
            ("localhost:7000", "127.0.0.1:7000"),
            ("db-1.invalid:7000", "0.0.0.0:7000"),
            ("10.0.0.1:7000", "[::]:7000"),
            ("[fe80::1%1]:7000", "[fe80::1%lo]:7000"),
            ("unix:/run/a", "unix:/run/a"),
        ] {
            assert!(is_same_place(listed, own), "{listed} {own}");
        }
        for (listed, own) in [
            ("127.0.0.1:7000", "127.0.0.1:7001"),
            ("db-1.invalid:7000", "0.0.0.0:7001"),
            ("localhost:7000", "10.0.0.1:7000"),
            ("unix:/run/a", "unix:/run/b"),
            ("unix:/run/a", "0.0.0.0:7000"),
        ] {
            assert!(!is_same_place(listed, own), "{listed} {own}");
        }
    }
}
