//! Faults planted in the code under test. Each must be found within its budget of seeds; otherwise
//! a clean run would prove nothing.

/// A planted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A follower takes entries of an earlier term for committed by the early-commit rule.
    EarlyCommitWithoutTerm,
    /// A follower takes entries for committed without asking if it and the leader are a quorum.
    EarlyCommitWithoutQuorum,
    /// A restarted node keeps the incarnation that it forgot, so its old acknowledgements count.
    StaleIncarnation,
    /// The leader certifies against applied history only.
    CertifyIgnoresTail,
    /// The leader does not certify the reads of serializable transactions.
    CertifyIgnoresReads,
    /// A repeated vote adds its rank again.
    VoteCountedTwice,
    /// A window proved by early commit is applied back to front.
    ApplyOutOfOrder,
    /// A leader commits entries of earlier terms by counting.
    CommitOldTermByCounting,
    /// A request that the leader has in its log is put into it again.
    DuplicateAccepted,
    /// A commit is taken for lost as soon as a newer term is heard of.
    LostByTermAlone,
    /// The leader takes requests that were meant for another term's leader.
    AnyTermAccepted,
    /// Frames of an older connection are taken for frames of this one.
    OldConnectionAccepted,
    /// A read index is the leader's commit index, although followers may be ahead.
    ReadIndexIsCommit,
    /// A fence is answered and not remembered.
    FenceNotRemembered,
    /// A batch of calls that lost against the log is logged all the same.
    LostBatchLogged,
    /// A commit that waits for every live node does not wait for one of them.
    AllLiveIgnoresOne,
    /// A node that installs an image keeps its old member list.
    MemberListLostInImage,
    /// Nodes and frames of another epoch are taken for those of this one.
    OldEpochAccepted,
    /// A node with a disk sends a message before the state that it promises is stored.
    SpeaksBeforeStored,
    /// A node's writes are taken for synced.
    SyncForgotten,
    /// A node that did not wait for its disk keeps its incarnation after a power cut.
    PowerCutIgnored,
    /// A node that found its state on disk takes that for the cluster's, and says that it is ready.
    ReadyTooEarly,
    /// The leader checks a change of members as if no node were down.
    DownNodeCounted,
    /// A client is told of a conflict before it can see the winning commit.
    ConflictToldAtOnce,
    /// A disk that was rolled back to an earlier state goes unnoticed.
    OlderDiskAccepted,
    /// Damage to the newest synced writes is taken for a write that never finished.
    CutIgnored,
    /// A node that lost entries votes by the log that it still has.
    LostEntriesIgnored,
    /// The vote of a node that lost entries counts although a member is absent.
    QualifiedVoteCounts,
    /// Entries that take long to arrive are sent again.
    ResentOnTimer,
    /// The leader sweeps up to the time of its own clock.
    SweepsByOwnClock,
    /// A node stamps new records with the time of its own clock.
    StampsByOwnClock,
    /// The reading of another node's clock counts however old it is.
    StaleClockCounted,
    /// A sweep for `keep` commits although a record that it counted on is gone.
    KeepIgnoresDeletes,
    /// A commit is acknowledged although a holder of a read lease lacks it.
    AnswerBeforeHolders,
    /// A held answer is given before the leases have run out.
    AnswerWaitsTooShort,
    /// `outcome` reports a commit that a holder of a read lease lacks.
    OutcomeNotHeld,
    /// A lease counts from the leader's answer, not from the holder's question.
    LeaseFromAnswer,
    /// A lease is renewed before its holder has applied the read index.
    LeaseBeforeApplied,
    /// A holder goes on reading under a lease that it has released.
    ReleasedLeaseUsed,
    /// The leader ends a lease that it has just renewed.
    RenewalNotNoted,
    /// A new leader ends the leases of earlier leaders without waiting them out.
    NewLeaderIgnoresLeases,
    /// The reports of a restarted node count for the lease of its earlier process.
    RestartedHolderCounts,
    /// A node that installs an image forgets who holds read leases.
    HoldersLostInImage,
    /// A new epoch does not wait out the leases of the one before.
    RecoveryIgnoresLeases,
    /// A win counts although the configuration has moved on.
    OldWinCounts,
    /// A node that may have lost entries claims.
    CutLogClaims,
    /// A node of a pair wins without a tentative claim.
    ClaimedInOneStep,
    /// A tentative claim is never taken over.
    TentativeClaimIsFinal,
    /// A peer that answers heartbeats never counts as stalled.
    HeartbeatsAreProgress,
    /// A follower does not report the arriving bytes of a long entry.
    SlowEntryIsStall,
    /// A leader does not report the arriving bytes of a long request.
    SlowRequestIsStall,
    /// A follower is ready although its requests do not reach the leader.
    StuckRequestIsHealthy,
    /// A follower is ready although the leader's entries do not reach it.
    MissingEntriesAreHealthy,
    /// A leader is ready although no quorum stores its entries.
    StuckLeaderIsHealthy,
    /// A stalled follower asks for no other leader.
    StalledNodeKeepsLeader,
    /// A node that is behind calls its data current.
    LagNotCounted,
    /// The leader of a stalled pair claims without a probe, and the follower never does.
    SickNodeClaims,
    /// A slow leader does not hand over.
    SlowLeaderStays,
    /// A slow leader hands over to a node that is as slow.
    HandoverToEqual,
    /// Leaders hand over for slowness however recently one has.
    HandoverNotPaced,
    /// A node claims although it knows that it is revoked.
    RevokedNodeClaims,
    /// A node that is about to be revoked keeps its vote.
    RevokedNodeKeepsVote,
    /// The peer of a revoked node leaves the arbiter's record open.
    RecordLeftOpen,
    /// `recover` does not ask the arbiter.
    RecoveryBypassesArbiter,
    /// `recover` goes ahead although a node in reach has a quorum or more data.
    RecoveryIgnoresEvidence,
    /// An old copy of a former winner leads although the arbiter's record is ahead of its log.
    CopyOfWinnerLeads,
    /// A node that was alone leads after a restart, before it has heard of newer epochs.
    WinnerNeverHeld,
    /// A record that is older than the one before it is believed.
    RestoredArbiterTrusted,
    /// Read leases are granted although a node's release does not know them.
    LeaseBesideOlderNode,
    /// An index gets a key suffix although a node's release cannot read that.
    SuffixBesideOlderNode,
    /// A claim is tentative although the peer's release cannot read that.
    TentativeClaimBesideOlderNode,
    /// An entry that was read again is given the term of the newest forgotten one.
    OldEntryHasNewestTerm,
    /// A follower gets no image although the leader cannot read the entries that it needs.
    UnreadableLogIsAwaited,
}

impl Planted {
    /// All of them, each with the number of seeds within which it must be found.
    pub const ALL: [(Planted, u64); 73] = [
        (Planted::EarlyCommitWithoutTerm, 2_000),
        (Planted::EarlyCommitWithoutQuorum, 500),
        (Planted::StaleIncarnation, 500),
        (Planted::CertifyIgnoresTail, 500),
        (Planted::CertifyIgnoresReads, 500),
        (Planted::VoteCountedTwice, 2_000),
        (Planted::ApplyOutOfOrder, 500),
        (Planted::CommitOldTermByCounting, 2_000),
        (Planted::DuplicateAccepted, 500),
        (Planted::LostByTermAlone, 1_000),
        (Planted::AnyTermAccepted, 3_000),
        (Planted::OldConnectionAccepted, 200),
        (Planted::ReadIndexIsCommit, 1_000),
        (Planted::FenceNotRemembered, 500),
        (Planted::LostBatchLogged, 500),
        (Planted::AllLiveIgnoresOne, 500),
        (Planted::MemberListLostInImage, 200),
        (Planted::OldEpochAccepted, 500),
        (Planted::SpeaksBeforeStored, 500),
        (Planted::SyncForgotten, 500),
        (Planted::PowerCutIgnored, 1_000),
        (Planted::ReadyTooEarly, 200),
        (Planted::DownNodeCounted, 200),
        (Planted::ConflictToldAtOnce, 200),
        (Planted::OlderDiskAccepted, 500),
        (Planted::CutIgnored, 1_000),
        (Planted::LostEntriesIgnored, 1_000),
        (Planted::QualifiedVoteCounts, 1_000),
        (Planted::ResentOnTimer, 200),
        (Planted::SweepsByOwnClock, 500),
        (Planted::StampsByOwnClock, 500),
        (Planted::StaleClockCounted, 500),
        (Planted::KeepIgnoresDeletes, 500),
        (Planted::AnswerBeforeHolders, 200),
        (Planted::AnswerWaitsTooShort, 200),
        (Planted::OutcomeNotHeld, 200),
        (Planted::LeaseFromAnswer, 200),
        (Planted::LeaseBeforeApplied, 500),
        (Planted::ReleasedLeaseUsed, 200),
        (Planted::RenewalNotNoted, 200),
        (Planted::NewLeaderIgnoresLeases, 200),
        (Planted::RestartedHolderCounts, 200),
        (Planted::HoldersLostInImage, 200),
        (Planted::RecoveryIgnoresLeases, 500),
        (Planted::OldWinCounts, 300),
        (Planted::CutLogClaims, 300),
        (Planted::ClaimedInOneStep, 300),
        (Planted::TentativeClaimIsFinal, 300),
        (Planted::HeartbeatsAreProgress, 300),
        (Planted::SlowEntryIsStall, 300),
        (Planted::SlowRequestIsStall, 1_000),
        (Planted::StuckRequestIsHealthy, 1_000),
        (Planted::MissingEntriesAreHealthy, 1_000),
        (Planted::StuckLeaderIsHealthy, 1_000),
        (Planted::StalledNodeKeepsLeader, 1_000),
        (Planted::LagNotCounted, 1_000),
        (Planted::SickNodeClaims, 1_000),
        (Planted::SlowLeaderStays, 1_000),
        (Planted::HandoverToEqual, 1_000),
        (Planted::HandoverNotPaced, 1_000),
        (Planted::RevokedNodeClaims, 300),
        (Planted::RevokedNodeKeepsVote, 300),
        (Planted::RecordLeftOpen, 300),
        (Planted::RecoveryBypassesArbiter, 300),
        (Planted::RecoveryIgnoresEvidence, 300),
        (Planted::CopyOfWinnerLeads, 300),
        (Planted::WinnerNeverHeld, 300),
        (Planted::RestoredArbiterTrusted, 300),
        (Planted::LeaseBesideOlderNode, 100),
        (Planted::SuffixBesideOlderNode, 100),
        (Planted::TentativeClaimBesideOlderNode, 100),
        (Planted::OldEntryHasNewestTerm, 500),
        (Planted::UnreadableLogIsAwaited, 500),
    ];

    /// Whether it shows only where nodes have disks.
    pub fn needs_disks(self) -> bool {
        matches!(
            self,
            Planted::SpeaksBeforeStored
                | Planted::OldEntryHasNewestTerm
                | Planted::UnreadableLogIsAwaited
                | Planted::SyncForgotten
                | Planted::PowerCutIgnored
                | Planted::ReadyTooEarly
                | Planted::StuckLeaderIsHealthy
                | Planted::HandoverToEqual
                | Planted::HandoverNotPaced
                | Planted::OlderDiskAccepted
                | Planted::CutIgnored
                | Planted::LostEntriesIgnored
                | Planted::QualifiedVoteCounts
                | Planted::RestartedHolderCounts
                | Planted::CutLogClaims
                | Planted::WinnerNeverHeld
                | Planted::RecoveryIgnoresEvidence
                | Planted::CopyOfWinnerLeads
                | Planted::RecordLeftOpen
        )
    }

    /// Whether it shows only where records expire.
    pub fn needs_expiry(self) -> bool {
        matches!(
            self,
            Planted::SweepsByOwnClock
                | Planted::StampsByOwnClock
                | Planted::StaleClockCounted
                | Planted::KeepIgnoresDeletes
        )
    }

    /// Whether it shows only where nodes have current readers.
    pub fn needs_leases(self) -> bool {
        matches!(
            self,
            Planted::AnswerBeforeHolders
                | Planted::AnswerWaitsTooShort
                | Planted::OutcomeNotHeld
                | Planted::LeaseFromAnswer
                | Planted::LeaseBeforeApplied
                | Planted::ReleasedLeaseUsed
                | Planted::RenewalNotNoted
                | Planted::NewLeaderIgnoresLeases
                | Planted::RestartedHolderCounts
                | Planted::HoldersLostInImage
                | Planted::RecoveryIgnoresLeases
                | Planted::LeaseBesideOlderNode
        )
    }

    /// Whether it shows only in a pair with an arbiter.
    pub fn needs_pair(self) -> bool {
        matches!(
            self,
            Planted::OldWinCounts
                | Planted::ClaimedInOneStep
                | Planted::TentativeClaimIsFinal
                | Planted::HeartbeatsAreProgress
                | Planted::SlowEntryIsStall
                | Planted::SickNodeClaims
                | Planted::RevokedNodeClaims
                | Planted::RevokedNodeKeepsVote
                | Planted::RecordLeftOpen
                | Planted::CutLogClaims
                | Planted::RecoveryBypassesArbiter
                | Planted::RecoveryIgnoresEvidence
                | Planted::CopyOfWinnerLeads
                | Planted::WinnerNeverHeld
                | Planted::RestoredArbiterTrusted
                | Planted::TentativeClaimBesideOlderNode
        )
    }

    /// Whether it shows only beside nodes of older releases.
    pub fn needs_upgrades(self) -> bool {
        matches!(
            self,
            Planted::LeaseBesideOlderNode
                | Planted::SuffixBesideOlderNode
                | Planted::TentativeClaimBesideOlderNode
        )
    }

    /// The name on the command line.
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// The fault with this name.
    pub fn by_name(name: &str) -> Option<Planted> {
        Self::ALL.into_iter().map(|(bug, _)| bug).find(|bug| bug.name().eq_ignore_ascii_case(name))
    }
}
