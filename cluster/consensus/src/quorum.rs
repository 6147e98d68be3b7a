//! The one quorum function, and the validation of configurations. Elections, commitment,
//! check-quorum, early commit and read confirmation all use this function; no other place may
//! compare ranks with a total.
//!
//! Raft needs only one thing of majorities: any two share a member, who carries a vote or an entry
//! from one decision to the next. Two sets with more than half of the total rank do so too. The
//! total is that of the configured members, reachable or not, or else each side of a partition
//! would be a quorum. A learner adds nothing to it, so commits do not wait while it catches up.

use std::fmt;

use crate::types::{Arbitration, Config, Identity, Member};

/// Why a list of members is not a valid configuration.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConfigError {
    /// All ranks are zero, or there are no members: no quorum could ever exist.
    NoRank,
    /// An identity is listed twice.
    Repeated(Identity),
    /// Members are not sorted by identity.
    Unsorted,
    /// Two incarnations of one node carry rank: that machine would count twice.
    NodeRankedTwice(Identity),
    /// The proposed members and ranks are those already in force.
    Unchanged,
    /// The connected members are not a quorum of the new configuration: neither the change nor any
    /// later entry could be committed.
    OutOfReach,
    /// An arbiter is proposed for other members than two voters of equal rank.
    NoPair,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRank => {
                write!(f, "no member has a vote; set at least one rank above 0")
            }
            Self::Repeated(identity) => write!(f, "member {identity:?} is listed twice"),
            Self::Unsorted => write!(f, "members are not sorted by identity"),
            Self::NodeRankedTwice(identity) => write!(
                f,
                "node {} has rank in two incarnations; set the rank of the old one to zero",
                identity.node
            ),
            Self::Unchanged => write!(f, "these members and ranks are already in force"),
            Self::OutOfReach => {
                write!(f, "too few of the new members are connected for a quorum; retry later")
            }
            Self::NoPair => write!(f, "an arbiter needs two voters of equal rank"),
        }
    }
}

impl std::error::Error for ConfigError {}

impl Config {
    /// A configuration of these members, sorted here.
    ///
    /// # Errors
    /// When the members make no valid configuration; see [`ConfigError`].
    pub fn new(mut members: Vec<Member>) -> Result<Self, ConfigError> {
        members.sort_by_key(|member| member.identity);
        let config = Self::of(members);
        config.validate()?;
        Ok(config)
    }

    /// The configuration of a node that has not received any state: no members, and hence never a
    /// quorum. Valid only for a [`crate::Start`], not for an entry.
    pub const fn blank() -> Self {
        Self::of(Vec::new())
    }

    /// These members, unchecked: not joint, and without an arbiter.
    pub const fn of(current: Vec<Member>) -> Self {
        Self { current, next: None, arbiter: None }
    }

    /// See [`Config::arbiter`].
    pub fn arbitration(&self) -> Option<&Arbitration> {
        self.arbiter.as_deref()
    }

    /// The voters, if they are two of equal rank and no change is under way.
    pub fn pair(&self) -> Option<[Identity; 2]> {
        let mut voters = self.voters();
        let (one, other) = (voters.next()?, voters.next()?);
        let is_pair = one.rank == other.rank && voters.next().is_none() && !self.is_joint();
        is_pair.then_some([one.identity, other.identity])
    }

    /// The voter, if there is only one and no change is under way.
    pub fn sole_voter(&self) -> Option<Identity> {
        let mut voters = self.voters();
        let only = voters.next().filter(|_| voters.next().is_none() && !self.is_joint());
        only.map(|voter| voter.identity)
    }

    /// The members with a rank; of a joint configuration, those of its old half.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.current.iter().filter(|member| member.rank > 0)
    }

    /// Checks the invariants listed on the type.
    ///
    /// # Errors
    /// The first invariant found broken.
    pub fn validate(&self) -> Result<(), ConfigError> {
        validate_half(&self.current)?;
        self.next.as_deref().map_or(Ok(()), validate_half)
    }

    /// Whether the members for which `holds` is true are a quorum: strictly more than half of the
    /// total rank, in both halves of a joint configuration. `holds` is never called for identities
    /// outside the configuration, so they cannot count.
    pub fn is_quorum(&self, holds: impl Fn(Identity) -> bool) -> bool {
        half_is_quorum(&self.current, &holds)
            && self.next.as_deref().is_none_or(|next| half_is_quorum(next, &holds))
    }

    /// Whether this is a joint configuration, with an old and a new half.
    pub const fn is_joint(&self) -> bool {
        self.next.is_some()
    }

    /// Whether the identity is a member of either half, with any rank.
    pub fn contains(&self, identity: Identity) -> bool {
        self.halves().any(|half| find(half, identity).is_some())
    }

    /// The rank of an identity: the larger one of both halves, 0 when it is no member.
    pub fn rank_of(&self, identity: Identity) -> u32 {
        self.halves().filter_map(|half| find(half, identity)).max().unwrap_or(0)
    }

    /// All members of both halves, each once, sorted.
    pub fn identities(&self) -> Vec<Identity> {
        let mut all: Vec<_> = self.halves().flatten().map(|member| member.identity).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    fn halves(&self) -> impl Iterator<Item = &Vec<Member>> {
        std::iter::once(&self.current).chain(&self.next)
    }
}

/// How much two lists of members differ: the sum over all identities of the difference of their
/// ranks, with absence as rank 0.
///
/// Quorums of two lists that differ by at most 1 always share a ranked member. Let the totals be W
/// and W'. Two disjoint quorums would together hold a rank of at least W/2 + 1 + W'/2 + 1 (halves
/// rounded down). That exceeds the larger of W and W' when these differ by at most 1.
pub(crate) fn rank_difference(old: &[Member], new: &[Member]) -> u64 {
    let rank = |list: &[Member], identity| find(list, identity).unwrap_or(0);
    let changed = old.iter().map(|m| u64::from(m.rank.abs_diff(rank(new, m.identity))));
    let added = new.iter().filter(|m| find(old, m.identity).is_none());
    changed.sum::<u64>() + added.map(|m| u64::from(m.rank)).sum::<u64>()
}

fn half_is_quorum(members: &[Member], holds: &impl Fn(Identity) -> bool) -> bool {
    let (mut total, mut held) = (0, 0);
    for member in members {
        total += u64::from(member.rank);
        held += if holds(member.identity) { u64::from(member.rank) } else { 0 };
    }
    // Both sums are below 2^63 for any list that fits in memory, so doubling cannot overflow.
    held * 2 > total
}

fn find(members: &[Member], identity: Identity) -> Option<u32> {
    members.iter().find(|member| member.identity == identity).map(|member| member.rank)
}

fn validate_half(members: &[Member]) -> Result<(), ConfigError> {
    for pair in members.windows(2) {
        if pair[0].identity == pair[1].identity {
            return Err(ConfigError::Repeated(pair[0].identity));
        }
        if pair[0].identity > pair[1].identity {
            return Err(ConfigError::Unsorted);
        }
    }
    let ranked: Vec<_> = members.iter().filter(|member| member.rank > 0).collect();
    if ranked.is_empty() {
        return Err(ConfigError::NoRank);
    }
    // Sorted by identity, so incarnations of one node are neighbours.
    match ranked.windows(2).find(|pair| pair[0].identity.node == pair[1].identity.node) {
        Some(pair) => Err(ConfigError::NodeRankedTwice(pair[1].identity)),
        None => Ok(()),
    }
}
