//! The one place where the parameters of a cluster are validated, and the result, [`Checked`].

use quorate_consensus::NodeId;
use quorate_engine::message::in_rust;

use super::setting::Target;
use super::table::SETTINGS;
use super::{ClusterNodeParams, ClusterParams};
use crate::address::{Address, NetworkType};
use crate::error::{MpiError, ParamsError};
use crate::event::NodeInfo;
use crate::limits::{NODE_IDS_MAX, NODES_MAX, RANK_TOTAL_MAX};
use crate::secret::Secrets;
use crate::tie_breaker::Arbiter;
use crate::tls::{Tls, VerifyMode, Who};

impl ClusterParams {
    /// Makes all checks that need no network. Reads the files of `tls`.
    ///
    /// # Errors
    ///
    /// [`ParamsError`] names the first field that is wrong, and its value.
    pub fn validate(&self) -> Result<Checked, ParamsError> {
        self.check_list()?;
        if self.nw_type == NetworkType::Mpi && !cfg!(feature = "mpi") {
            return Err(MpiError::NotBuilt.into());
        }
        let params = self.with_ranks_as_addresses();
        let addresses = params.check_addresses()?;
        let listen = self.check_listen()?;
        self.check_arbiter(self.arbiter.as_ref())?;
        self.check_ranks()?;
        self.check_ranges()?;
        self.check_times()?;
        self.check_sizes()?;
        let (tls, secrets) = (self.check_tls()?, self.check_secrets()?);
        Ok(Checked { params, addresses, listen, tls, secrets })
    }

    fn check_secrets(&self) -> Result<Secrets, ParamsError> {
        let (secret, former) = (self.secret.as_ref(), self.former_secret.as_ref());
        let mut secrets = Secrets::new(secret, former, self.secret_optional)?;
        for (role, of_role) in &self.role_secrets {
            if secret.is_none() {
                let why =
                    "needs a cluster secret as well. Set `secret` to the same value on all nodes";
                return Err(ParamsError::RoleSecret { role: *role, why: why.to_owned() });
            }
            secrets.add_role(*role, of_role)?;
        }
        Ok(secrets)
    }

    /// Over MPI an address may be left out.
    fn with_ranks_as_addresses(&self) -> Self {
        let mut params = self.clone();
        let is_mpi = self.nw_type == NetworkType::Mpi;
        let without = params.nodes.iter_mut().enumerate().filter(|(_, node)| node.addr.is_empty());
        for (rank, node) in without.filter(|_| is_mpi) {
            node.addr = format!("mpi:/{rank}");
        }
        params
    }

    fn check_tls(&self) -> Result<Option<Tls>, ParamsError> {
        let Some(tls) = &self.tls else { return Ok(None) };
        if tls.verify_mode == VerifyMode::None && !self.insecure {
            return Err(ParamsError::Unverified);
        }
        Tls::load(tls, Who::Node(NodeId(self.node_id))).map(Some)
    }

    fn check_list(&self) -> Result<(), ParamsError> {
        let ids = self.nodes.len();
        let nodes = self.nodes.iter().filter(|node| !node.is_removed()).count();
        if ids == 0 {
            return Err(ParamsError::NoNodes);
        }
        for (nodes, limit) in [(nodes, NODES_MAX), (ids, NODE_IDS_MAX)] {
            if nodes > limit {
                return Err(ParamsError::TooManyNodes { nodes, limit });
            }
        }
        if self.node_id as usize >= ids {
            return Err(ParamsError::NodeIdOutsideList { node_id: self.node_id, nodes: ids });
        }
        Ok(())
    }

    fn check_addresses(&self) -> Result<Vec<Option<Address>>, ParamsError> {
        let mut addresses: Vec<Option<Address>> = Vec::with_capacity(self.nodes.len());
        for (node, entry) in (0..).map(NodeId).zip(&self.nodes) {
            if entry.is_removed() && node.0 != self.node_id {
                addresses.push(None);
                continue;
            }
            let addr = entry.addr.clone();
            let address = match Address::given(&addr) {
                Ok(address) => address,
                Err(why) => return Err(ParamsError::MalformedAddress { node, addr, why }),
            };
            if address.network() != self.nw_type {
                return Err(ParamsError::OtherNetwork { node, addr, nw_type: self.nw_type });
            }
            let is_same =
                |other: &Option<Address>| other.as_ref().is_some_and(|a| a.is_same(&address));
            if let Some(first) = addresses.iter().position(is_same) {
                let first = NodeId(first as u32);
                return Err(ParamsError::DuplicateAddress { addr, first, second: node });
            }
            if !self.insecure && self.tls.is_none() && !address.is_local() {
                return Err(ParamsError::InsecureAddress { node, addr });
            }
            addresses.push(Some(address));
        }
        Ok(addresses)
    }

    fn check_listen(&self) -> Result<Option<Address>, ParamsError> {
        let Some(addr) = &self.listen else { return Ok(None) };
        let refused = |why: &str| ParamsError::Listen { addr: addr.clone(), why: why.to_owned() };
        let address = Address::given(addr).map_err(refused)?;
        if address.network() != self.nw_type {
            return Err(refused("it does not match nw_type"));
        }
        if !self.insecure && self.tls.is_none() && !address.is_local() {
            return Err(refused(&ParamsError::plain_tcp(in_rust)));
        }
        Ok(Some(address))
    }

    /// Whether a node with these parameters can use this arbiter.
    pub(crate) fn check_arbiter(&self, arbiter: Option<&Arbiter>) -> Result<(), ParamsError> {
        let Some(addr) = arbiter.and_then(Arbiter::address) else { return Ok(()) };
        let refused = |why: &str| ParamsError::Arbiter { addr: addr.into(), why: why.into() };
        let address = Address::given(addr).map_err(refused)?;
        let is_there = |node: &ClusterNodeParams| {
            Address::given(&node.addr).is_ok_and(|listed| listed.is_same(&address))
        };
        if address.network() == NetworkType::Mpi {
            return Err(refused("an arbiter's address must be host:port or unix:/path"));
        }
        if self.nodes.iter().any(is_there) {
            return Err(refused("a node has this address. Use the address of `quorate arbiter`"));
        }
        if !self.insecure && self.tls.is_none() && !address.is_local() {
            return Err(refused(&ParamsError::plain_tcp(in_rust)));
        }
        Ok(())
    }

    fn check_ranks(&self) -> Result<(), ParamsError> {
        let listed = self.nodes.iter().filter(|node| !node.is_removed());
        let total: u64 = listed.map(|node| u64::from(node.qrank)).sum();
        match total {
            0 => Err(ParamsError::NoRank),
            1..=RANK_TOTAL_MAX => Ok(()),
            _ => Err(ParamsError::RankOverflow { total, limit: RANK_TOTAL_MAX }),
        }
    }

    fn check_ranges(&self) -> Result<(), ParamsError> {
        for setting in SETTINGS {
            if let Target::Field { read, .. } = setting.target
                && let Some(value) = read(self)
                && let Some((min, max)) = setting.kind.range()
                && !(min..=max).contains(&value)
            {
                let field = setting.alias.unwrap_or(setting.name);
                return Err(ParamsError::OutOfRange { field, value, min, max });
            }
        }
        Ok(())
    }

    fn check_times(&self) -> Result<(), ParamsError> {
        at_least(
            "election_timeout_ms",
            self.election_timeout_ms,
            2 * self.heartbeat_ms,
            "twice heartbeat_ms, so that one lost heartbeat does not start an election",
        )?;
        at_least(
            "departed_after_ms",
            self.departed_after_ms,
            self.election_timeout_ms,
            "the value of election_timeout_ms, so that a member does not count as gone during an \
             election",
        )
    }

    fn check_sizes(&self) -> Result<(), ParamsError> {
        at_least(
            "cluster_send_buf_bytes",
            self.send_burst_bytes(),
            8 * self.sync_msg_size_bytes.max(self.window_bytes),
            "the send buffer must hold 8 batches (window_bytes) and 8 snapshot chunks \
             (sync_msg_size_bytes)",
        )
    }
}

/// Parameters that passed [`ClusterParams::validate`].
#[derive(Clone, Debug)]
pub struct Checked {
    params: ClusterParams,
    addresses: Vec<Option<Address>>,
    listen: Option<Address>,
    tls: Option<Tls>,
    secrets: Secrets,
}

impl Checked {
    /// The parameters.
    pub fn params(&self) -> &ClusterParams {
        &self.params
    }

    /// The node list as callbacks receive it.
    pub fn nodes(&self) -> Vec<NodeInfo> {
        self.by_id().into_iter().flatten().collect()
    }

    /// The node list by id; `None` for a removed node.
    pub(crate) fn by_id(&self) -> Vec<Option<NodeInfo>> {
        let info = |(node_id, node): (NodeId, &ClusterNodeParams)| {
            let (addr, qrank) = (node.addr.clone(), node.qrank);
            (!node.is_removed()).then_some(NodeInfo::new(node_id, addr, qrank))
        };
        (0..).map(NodeId).zip(&self.params.nodes).map(info).collect()
    }

    /// This node as it is listed.
    pub(crate) fn own(&self) -> NodeInfo {
        let own = self.by_id().swap_remove(self.params.node_id as usize);
        own.expect("its address was parsed")
    }

    /// Addresses by node id.
    pub(crate) fn addresses(&self) -> &[Option<Address>] {
        &self.addresses
    }

    /// The other addresses that could also stand in the list. The rest may be long outdated, so
    /// they are no reason to refuse a start.
    pub(crate) fn other_addresses(&self) -> Vec<(NodeId, Address)> {
        let usable = |(node, text): &(u32, String)| {
            let address = Address::given(text).ok()?;
            let is_allowed = address.is_local() || self.tls.is_some() || self.params.insecure;
            let fits = address.network() == self.params.nw_type;
            (is_allowed && fits).then_some((NodeId(*node), address))
        };
        self.params.other_addresses.iter().filter_map(usable).collect()
    }

    /// Where this node listens, if not at its address in the list.
    pub(crate) fn listen(&self) -> Option<&Address> {
        self.listen.as_ref()
    }

    /// The configuration of TLS sessions.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// The harm that strangers can do because of `insecure`, if they can do any.
    pub(crate) fn danger(&self) -> Option<&'static str> {
        let has_certificates =
            self.params.tls.as_ref().is_some_and(|tls| tls.verify_mode != VerifyMode::None);
        match self.params.insecure && !has_certificates {
            false => None,
            true if self.secrets.are_demanded() => {
                Some("an attacker between two nodes can read and change their messages")
            }
            true => Some("any process that can reach its address can join and operate the cluster"),
        }
    }

    /// The secrets that this node knows, and whether others have to know one.
    pub(crate) fn secrets(&self) -> &Secrets {
        &self.secrets
    }
}

fn at_least(
    field: &'static str,
    value: u64,
    min: u64,
    why: &'static str,
) -> Result<(), ParamsError> {
    if value >= min { Ok(()) } else { Err(ParamsError::Inconsistent { field, value, min, why }) }
}
