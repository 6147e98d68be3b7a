//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

pub(crate) use {ReplicaBug::*, StorageBug::*};

/// Faults that a test can plant in a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaBug {
    /// A window proved by early commit is applied back to front.
    ApplyOutOfOrder,
    /// A commit counts as lost as soon as the node learns of a newer term.
    LostByTermAlone,
    /// The leader accepts requests that were meant for another term's leader.
    AnyTermAccepted,
    /// A leader answers fresh reads with its own commit index, although followers may be ahead.
    ReadIndexIsCommit,
    /// A leader answers fresh reads without confirming that it still leads.
    ReadWithoutQuorum,
    /// A fence is logged and answered, but not remembered.
    FenceNotRemembered,
    /// `AllLive` does not wait for one of the live members.
    AllLiveIgnoresOne,
    /// A batch of calls that failed certification is logged anyway.
    LostBatchLogged,
    /// A node that installs an image keeps its old member list.
    MemberListLostInImage,
    /// A node does not notice that a peer is in a newer epoch.
    OldEpochAccepted,
    /// A durable node sends messages before the state that they depend on is stored.
    SpeaksBeforeStored,
    /// A leader goes on logging after a schema change that it has not applied.
    DictionaryOvertaken,
    /// The item at log index 10 is skipped instead of applied.
    LosesTheTenth,
    /// A node that restored its state from disk assumes that this state is current.
    ReadyTooEarly,
    /// A caller is told of a conflict before the winning transaction is visible.
    ConflictToldAtOnce,
    /// No node notices that a disk was rolled back to an earlier state.
    OlderDiskAccepted,
    /// The leader sweeps up to the time of its own clock.
    SweepsByOwnClock,
    /// A node stamps new records with the time of its own clock.
    StampsByOwnClock,
    /// The reading of another node's clock counts however old it is.
    StaleClockCounted,
    /// The leader checks a change of members as if no node were down.
    DownNodeCounted,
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
    /// `recover` does not take the arbiter's register first.
    RecoveryBypassesArbiter,
    /// A peer that answers heartbeats counts as working, although no entry reaches it.
    HeartbeatsAreProgress,
    /// A follower does not report that the bytes of a long entry are arriving.
    SlowEntryIsStall,
    /// A leader does not report that the bytes of a long request are arriving.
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
    /// A node claims although its certificate is revoked.
    RevokedNodeClaims,
    /// A node that is about to be revoked keeps its vote.
    RevokedNodeKeepsVote,
    /// `recover` goes ahead although a node in reach has a quorum or more data.
    RecoveryIgnoresEvidence,
    /// An old copy of a former winner leads although the arbiter's record is ahead of its log.
    CopyOfWinnerLeads,
    /// A node that was alone goes on although the other one has recovered the cluster.
    WinnerNeverHeld,
    /// A register is trusted although it shows an older record than before.
    RestoredArbiterTrusted,
    /// Read leases are granted although a node's release does not know them.
    LeaseBesideOlderNode,
    /// An index gets a key suffix although a node's release cannot read that.
    SuffixBesideOlderNode,
    /// A claim is tentative although the peer's release cannot read that.
    TentativeClaimBesideOlderNode,
    /// A follower gets no image although the leader cannot read the entries that it needs.
    UnreadableLogIsAwaited,
}

/// Faults that a test can plant in a node's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageBug {
    /// Written entries are taken for synced ones.
    SyncForgotten,
    /// A node that did not wait for its disk is the same after a power cut.
    PowerCutIgnored,
    /// The broken end of a log is taken for a write that never finished.
    CutIgnored,
}
