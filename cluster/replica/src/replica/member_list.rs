//! The member list: the nodes that operators have listed for the cluster, with their ranks and
//! addresses. It is replicated state, changed by log entries only.
//!
//! The *configuration* of consensus holds the members that count now; the member list holds the
//! nodes that should. The leader moves the configuration towards the member list in safe steps. A
//! node that is down keeps its place in the member list, and gets its rank back when it returns,
//! under any incarnation.
//!
//! Invariants: ids are never reused; some node has a rank; at most [`NODES_MAX`] nodes are listed.
//! The member list is equal on all nodes at the same log index.
//!
//! A node prefers the addresses of its own list until an operator sets one, because nodes may reach
//! each other by different names.

use quorate_consensus::NodeId;
use quorate_engine::released_texts::UNCHANGED;
use quorate_schema::bytes::{Malformed, Reader, Writer};
use thiserror::Error;

use crate::address::Address;
use crate::limits::{NODE_IDS_MAX, NODES_MAX, RANK_TOTAL_MAX};

/// The longest address, bytes.
const ADDR_BYTES_MAX: usize = 512;

/// One node of the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberListNode {
    /// Where it listens.
    pub addr: String,
    /// True once an operator set the address, which then overrides each node's own list.
    pub revised: bool,
    /// The rank it should have.
    pub rank: u32,
}

/// All nodes, by id. `None` marks a removed node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    nodes: Vec<Option<MemberListNode>>,
}

/// One change of the member list, as it is logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberListChange {
    /// A new node, under the next id.
    Add {
        /// Where it listens.
        addr: String,
        /// The rank it gets once it holds the state.
        rank: u32,
    },
    /// The node is no longer part of the cluster; its id is not given out again.
    Remove {
        /// The node.
        node: NodeId,
    },
    /// Sets the node's rank.
    SetRank {
        /// The node.
        node: NodeId,
        /// The new rank.
        rank: u32,
    },
    /// Sets the node's address, from its next start.
    SetAddress {
        /// The node.
        node: NodeId,
        /// The new address.
        addr: String,
    },
}

/// Why a change of the member list is impossible. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MemberListError {
    /// No such node, or it was removed.
    #[error("node {node} is not in the member list")]
    UnknownNode {
        /// The id given.
        node: NodeId,
    },
    /// No node with a rank would be left to decide anything.
    #[error("no node would have a vote. Set another node's rank above 0 first")]
    NoRank,
    /// The cluster has its maximum size.
    #[error("the member list is full ({limit} nodes). Remove a node first")]
    TooManyNodes {
        /// The limit.
        limit: u32,
    },
    /// The sum of the ranks would exceed the limit.
    #[error("the ranks would add up to more than {limit}. Use a lower rank")]
    RankOverflow {
        /// The limit.
        limit: u64,
    },
    /// The address cannot be parsed.
    #[error("invalid address. Use host:port, [ipv6]:port or unix:/path")]
    MalformedAddress,
    /// Another node has the address.
    #[error("node {node} already has this address")]
    DuplicateAddress {
        /// The node that has the address.
        node: NodeId,
    },
    /// The change would have no effect.
    #[error("{UNCHANGED}; nothing to do")]
    Unchanged,
}

impl MemberList {
    /// The member list a cluster begins with.
    pub fn new(nodes: impl IntoIterator<Item = (String, u32)>) -> Self {
        let node = |(addr, rank)| Some(MemberListNode { addr, revised: false, rank });
        Self { nodes: nodes.into_iter().map(node).collect() }
    }

    /// The same member list with the nodes at these positions removed.
    pub(super) fn without(mut self, is_removed: impl Fn(usize) -> bool) -> Self {
        for (id, node) in self.nodes.iter_mut().enumerate() {
            node.take_if(|_| is_removed(id));
        }
        self
    }

    /// A listed node.
    pub fn get(&self, node: NodeId) -> Option<&MemberListNode> {
        self.nodes.get(node.0 as usize)?.as_ref()
    }

    /// The rank a node should have; `None` if it is not listed.
    pub fn rank(&self, node: NodeId) -> Option<u32> {
        self.get(node).map(|listed| listed.rank)
    }

    /// True if the node was listed once and has been removed.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.nodes.get(node.0 as usize).is_some_and(Option::is_none)
    }

    /// The id of the next new node, and one more than any given out.
    pub fn next_id(&self) -> NodeId {
        NodeId(self.nodes.len() as u32)
    }

    /// All listed nodes.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &MemberListNode)> {
        let ids = (0..).map(NodeId);
        ids.zip(&self.nodes).filter_map(|(id, node)| Some((id, node.as_ref()?)))
    }

    /// The nodes that differ from `before`, each with its rank here, or `None` if it is not listed.
    /// Addresses that no operator set are local to each node, and are not compared.
    pub fn changed_from(&self, before: &MemberList) -> Vec<(NodeId, Option<u32>)> {
        let same = |old: Option<&MemberListNode>, new: Option<&MemberListNode>| match (old, new) {
            (Some(old), Some(new)) => {
                old.rank == new.rank && (old.addr == new.addr || !new.revised)
            }
            (old, new) => old.is_none() && new.is_none(),
        };
        (0..self.nodes.len().max(before.nodes.len()) as u32)
            .map(NodeId)
            .filter(|id| !same(before.get(*id), self.get(*id)))
            .map(|id| (id, self.rank(id)))
            .collect()
    }

    /// Makes a change. The result depends only on the member list and the change, so it is the same
    /// on every node.
    ///
    /// # Errors
    /// [`MemberListError`], and nothing changed.
    pub fn apply(&mut self, change: &MemberListChange) -> Result<(), MemberListError> {
        let mut next = self.clone();
        next.make(change)?;
        next.check()?;
        if next == *self {
            return Err(MemberListError::Unchanged);
        }
        debug_assert!(next.next_id() >= self.next_id(), "{change:?} frees an id for reuse");
        *self = next;
        Ok(())
    }

    fn make(&mut self, change: &MemberListChange) -> Result<(), MemberListError> {
        match change {
            MemberListChange::Add { addr, rank } => {
                self.check_address(addr, self.next_id())?;
                if self.nodes.len() >= NODE_IDS_MAX {
                    return Err(MemberListError::TooManyNodes { limit: NODE_IDS_MAX as u32 });
                }
                let node = MemberListNode { addr: addr.clone(), revised: true, rank: *rank };
                self.nodes.push(Some(node));
            }
            MemberListChange::Remove { node } => {
                self.get(*node).ok_or(MemberListError::UnknownNode { node: *node })?;
                self.nodes[node.0 as usize] = None;
            }
            MemberListChange::SetRank { node, rank } => self.listed(*node)?.rank = *rank,
            MemberListChange::SetAddress { node, addr } => {
                self.check_address(addr, *node)?;
                let listed = self.listed(*node)?;
                listed.addr.clone_from(addr);
                listed.revised = true;
            }
        }
        Ok(())
    }

    fn listed(&mut self, node: NodeId) -> Result<&mut MemberListNode, MemberListError> {
        let listed = self.nodes.get_mut(node.0 as usize).and_then(Option::as_mut);
        listed.ok_or(MemberListError::UnknownNode { node })
    }

    fn check(&self) -> Result<(), MemberListError> {
        if self.iter().count() > NODES_MAX {
            return Err(MemberListError::TooManyNodes { limit: NODES_MAX as u32 });
        }
        match self.iter().map(|(_, node)| u64::from(node.rank)).sum() {
            0 => Err(MemberListError::NoRank),
            RANK_TOTAL_MAX.. => Err(MemberListError::RankOverflow { limit: RANK_TOTAL_MAX }),
            _ => Ok(()),
        }
    }

    fn check_address(&self, addr: &str, of: NodeId) -> Result<(), MemberListError> {
        if addr.len() > ADDR_BYTES_MAX {
            return Err(MemberListError::MalformedAddress);
        }
        Address::parse(addr).map_err(|_| MemberListError::MalformedAddress)?;
        match self.iter().find(|(id, node)| *id != of && node.addr == addr) {
            Some((node, _)) => Err(MemberListError::DuplicateAddress { node }),
            None => Ok(()),
        }
    }

    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u32(self.nodes.len() as u32);
        for node in &self.nodes {
            match node {
                None => writer.u8(0),
                Some(MemberListNode { addr, revised, rank }) => {
                    writer.u8(1 + u8::from(*revised));
                    writer.str(addr);
                    writer.u32(*rank);
                }
            }
        }
    }

    /// Reads it back.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that are no member list, or that break an invariant.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let count = reader.count(1)?;
        if count > NODE_IDS_MAX {
            return Err(reader.malformed("too many ids in a member list"));
        }
        let mut nodes = Vec::with_capacity(count);
        for _ in 0..count {
            let kind = reader.u8()?;
            nodes.push(match kind {
                0 => None,
                1 | 2 => {
                    let addr = text(reader)?;
                    Some(MemberListNode { addr, revised: kind == 2, rank: reader.u32()? })
                }
                _ => return Err(reader.malformed("unknown kind of entry in a member list")),
            });
        }
        let member_list = Self { nodes };
        member_list.check().map_err(|_| reader.malformed("an invalid member list"))?;
        Ok(member_list)
    }
}

impl MemberListError {
    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        let (code, number) = match *self {
            Self::UnknownNode { node } => (1, u64::from(node.0)),
            Self::NoRank => (2, 0),
            Self::TooManyNodes { limit } => (3, u64::from(limit)),
            Self::RankOverflow { limit } => (4, limit),
            Self::MalformedAddress => (5, 0),
            Self::DuplicateAddress { node } => (6, u64::from(node.0)),
            Self::Unchanged => (7, 0),
        };
        writer.u8(code);
        writer.u64(number);
    }

    /// Reads it back.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that are no such error.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (code, number) = (reader.u8()?, reader.u64()?);
        let short = u32::try_from(number).map_err(|_| reader.malformed("a number too large"));
        Ok(match (code, number) {
            (1, _) => Self::UnknownNode { node: NodeId(short?) },
            (2, 0) => Self::NoRank,
            (3, _) => Self::TooManyNodes { limit: short? },
            (4, _) => Self::RankOverflow { limit: number },
            (5, 0) => Self::MalformedAddress,
            (6, _) => Self::DuplicateAddress { node: NodeId(short?) },
            (7, 0) => Self::Unchanged,
            _ => return Err(reader.malformed("unknown reason for refusing a member change")),
        })
    }
}

impl MemberListChange {
    /// The node that the change concerns; `None` for a new node.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Self::Add { .. } => None,
            Self::Remove { node } | Self::SetRank { node, .. } | Self::SetAddress { node, .. } => {
                Some(*node)
            }
        }
    }

    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Add { addr, rank } => {
                writer.u8(1);
                writer.str(addr);
                writer.u32(*rank);
            }
            Self::Remove { node } => {
                writer.u8(2);
                writer.u32(node.0);
            }
            Self::SetRank { node, rank } => {
                writer.u8(3);
                writer.u32(node.0);
                writer.u32(*rank);
            }
            Self::SetAddress { node, addr } => {
                writer.u8(4);
                writer.u32(node.0);
                writer.str(addr);
            }
        }
    }

    /// Reads it back.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that are no change.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u8()? {
            1 => Self::Add { addr: text(reader)?, rank: reader.u32()? },
            2 => Self::Remove { node: NodeId(reader.u32()?) },
            3 => Self::SetRank { node: NodeId(reader.u32()?), rank: reader.u32()? },
            4 => Self::SetAddress { node: NodeId(reader.u32()?), addr: text(reader)? },
            _ => return Err(reader.malformed("unknown kind of member change")),
        })
    }
}

/// Reads a text within the length limit of an address, without parsing it.
fn text(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let text = reader.str()?;
    if text.len() > ADDR_BYTES_MAX {
        return Err(reader.malformed("an address that is too long"));
    }
    Ok(text.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> MemberList {
        MemberList::new((0..3).map(|node| (format!("127.0.0.1:{}", 7000 + node), 1)))
    }

    fn add(port: u32) -> MemberListChange {
        MemberListChange::Add { addr: format!("127.0.0.1:{port}"), rank: 1 }
    }

    #[test]
    fn ids_are_given_out_once() {
        let mut member_list = three();
        member_list.apply(&add(7003)).expect("a fourth");
        member_list.apply(&MemberListChange::Remove { node: NodeId(3) }).expect("it is listed");
        assert!(member_list.is_removed(NodeId(3)) && member_list.rank(NodeId(3)).is_none());
        member_list.apply(&add(7003)).expect("the address is free again");
        assert_eq!(member_list.rank(NodeId(4)), Some(1));
        let again = member_list.apply(&MemberListChange::SetRank { node: NodeId(3), rank: 1 });
        assert_eq!(again, Err(MemberListError::UnknownNode { node: NodeId(3) }));
    }

    #[test]
    fn a_change_that_leaves_no_rank_is_refused() {
        let mut member_list = three();
        for node in 0..2 {
            member_list
                .apply(&MemberListChange::SetRank { node: NodeId(node), rank: 0 })
                .expect("others");
        }
        let before = member_list.clone();
        let last = [
            MemberListChange::Remove { node: NodeId(2) },
            MemberListChange::SetRank { node: NodeId(2), rank: 0 },
        ];
        for change in last {
            assert_eq!(member_list.apply(&change), Err(MemberListError::NoRank));
        }
        assert_eq!(member_list, before);
    }

    #[test]
    fn an_address_is_checked_and_belongs_to_one_node() {
        let mut member_list = three();
        let taken = MemberListChange::SetAddress { node: NodeId(1), addr: "127.0.0.1:7000".into() };
        assert_eq!(
            member_list.apply(&taken),
            Err(MemberListError::DuplicateAddress { node: NodeId(0) })
        );
        let bad = MemberListChange::SetAddress { node: NodeId(1), addr: "nowhere".into() };
        assert_eq!(member_list.apply(&bad), Err(MemberListError::MalformedAddress));
        let same = MemberListChange::SetRank { node: NodeId(1), rank: 1 };
        assert_eq!(member_list.apply(&same), Err(MemberListError::Unchanged));
    }

    #[test]
    fn a_member_list_round_trips_and_truncated_bytes_are_refused() {
        let mut member_list = three();
        member_list.apply(&add(7003)).expect("a fourth");
        member_list.apply(&MemberListChange::Remove { node: NodeId(0) }).expect("listed");
        let mut writer = Writer::new();
        member_list.encode(&mut writer);
        let bytes = writer.finish();
        assert_eq!(
            MemberList::decode(&mut Reader::new(&bytes)).expect("its own bytes"),
            member_list
        );
        for length in 0..bytes.len() {
            assert!(
                MemberList::decode(&mut Reader::new(&bytes[..length])).is_err(),
                "cut at {length}"
            );
        }
    }

    #[test]
    fn a_reason_that_needs_no_number_has_none() {
        let decoded = |bytes: [u8; 9]| MemberListError::decode(&mut Reader::new(&bytes));
        assert_eq!(decoded([7, 0, 0, 0, 0, 0, 0, 0, 0]), Ok(MemberListError::Unchanged));
        for code in [2, 5, 7] {
            assert!(decoded([code, 2, 0, 0, 0, 0, 0, 0, 0]).is_err(), "{code}");
        }
    }
}
