//! The count by which an operator's request is checked: would the working nodes still be a quorum?
//!
//! It refuses requests and explains a status. It must never decide a vote or a commit.

use std::fmt;

use quorate_consensus::NodeId;

/// How far the working nodes would be from a quorum after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shortfall {
    /// The rank that the working nodes would hold.
    pub working_rank: u64,
    /// The rank of all voters. A quorum needs more than half of it.
    pub total_rank: u64,
    /// The voter with the greatest rank among those that would not work.
    pub needed: NodeId,
}

/// A node's part in the count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voter {
    pub(crate) node: NodeId,
    pub(crate) rank: u32,
    pub(crate) works: bool,
}

/// Counts the voters with a full disk (`true`) as failed, unless the others are no quorum anyway.
/// Then only remedies are committed, and a full disk does for those.
pub(crate) fn with_full_disks(voters: Vec<(Voter, bool)>) -> Vec<Voter> {
    let strictly =
        |&(voter, is_full): &(Voter, bool)| Voter { works: voter.works && !is_full, ..voter };
    match Shortfall::of(voters.iter().map(strictly)) {
        None => voters.iter().map(strictly).collect(),
        Some(_) => voters.into_iter().map(|(voter, _)| voter).collect(),
    }
}

impl Shortfall {
    /// `None` if the working voters are a quorum, or if no voter has a rank.
    pub(crate) fn of(voters: impl IntoIterator<Item = Voter>) -> Option<Self> {
        let voters: Vec<Voter> = voters.into_iter().filter(|voter| voter.rank > 0).collect();
        let rank = |voter: &Voter| u64::from(voter.rank);
        let total_rank: u64 = voters.iter().map(rank).sum();
        let working_rank: u64 = voters.iter().filter(|voter| voter.works).map(rank).sum();
        let needed = voters.iter().filter(|voter| !voter.works).max_by_key(|it| it.rank)?.node;
        (2 * working_rank <= total_rank).then_some(Self { working_rank, total_rank, needed })
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { working_rank, total_rank, needed } = self;
        write!(
            f,
            "the cluster would lose its quorum: without node {needed}, the working nodes would \
             have only {working_rank} of {total_rank} votes"
        )
    }
}
