//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

use std::collections::BTreeSet;

use crate::types::{Config, Identity};

pub(crate) use Bug::*;

/// A mistake that a run can be told to make, through `Settings::bug`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Bug {
    /// A follower commits early an entry of an earlier term.
    EarlyCommitWithoutTerm,
    /// A follower commits early although its rank and the leader's are no quorum.
    EarlyCommitWithoutQuorum,
    /// A follower commits early an entry that neither it nor the leader has made durable.
    EarlyCommitBeyondDurable,
    /// Votes and acknowledgements of a node's earlier incarnation count for its present one.
    StaleIncarnationCounts,
    /// A repeated vote answer adds its rank again.
    VoteCountedTwice,
    /// A leader commits an entry of an earlier term because a quorum holds it.
    CommitOldTermByCounting,
    /// Answers are sent before the state that they promise is durable.
    AnswerBeforeDurable,
    /// A follower with a late disk acknowledges entries that it holds only in memory.
    ReceiptCountsAsStored,
    /// A vote is granted regardless of the candidate's log.
    VoteForAnyLog,
    /// A second vote is granted in the same term.
    VoteTwiceInTerm,
    /// Any change of members is made in one step, never joint.
    ChangeInOneStep,
    /// In a joint configuration only the old half needs a quorum.
    JointAsksOneHalf,
    /// A node that lost entries votes by the log that it still has.
    LostEntriesIgnored,
    /// Qualified votes count although a member is absent.
    QualifiedVoteCounts,
    /// Qualified votes count although a learner is absent.
    LearnersIgnored,
    /// Members that an uncommitted configuration drops are not waited for.
    PreviousMembersIgnored,
    /// Any append of the leader ends a node's doubt about lost entries.
    BoundByOwnLog,
    /// A restored node takes part after the first report.
    OneReportIsEnough,
    /// Entries without an answer are sent again, although the follower has not asked for them.
    ResentOnTimer,
    /// An entry that was read again is given the term of the newest forgotten one.
    OldEntryHasNewestTerm,
    /// The arbiter is armed for a configuration that is not committed.
    ArmedBeforeCommit,
    /// A node claims a register that is armed for another generation than its own.
    AnyGenerationClaimed,
    /// A win counts although the configuration has moved on.
    OldWinCounts,
    /// A node that may have lost entries claims.
    CutLogClaims,
    /// A pair with an arbiter changes its voters in one step.
    PairLeftInOneStep,
    /// A node claims during a change after which the others are a quorum without it.
    LeaverClaims,
    /// A node takes over a claim that is not marked as tentative.
    WinTakenOver,
    /// A node wins without a tentative claim, so it may never hear of its win.
    ClaimedInOneStep,
    /// A node does not take over the tentative claim of the other one.
    TentativeClaimIsFinal,
    /// A node that a change has left as the only voter does not write that to the register.
    RecordLeftOpen,
}

impl Config {
    pub(crate) fn old_half(&self) -> Config {
        Config::of(self.current.clone())
    }

    /// The member on the sender's node, whatever its incarnation.
    pub(crate) fn mistaken_for(&self, sender: Identity) -> Identity {
        self.identities().into_iter().find(|member| member.node == sender.node).unwrap_or(sender)
    }

    /// Counts a repeated vote as that of a member that has not voted.
    pub(crate) fn count_again(&self, voter: Identity, granted: &mut BTreeSet<Identity>) {
        if granted.contains(&voter) {
            granted.extend(self.identities().into_iter().find(|member| !granted.contains(member)));
        }
    }
}
