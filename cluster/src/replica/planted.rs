//! Deliberate faults, which prove that the tests and the simulator find such faults. Without the
//! feature `planted-bugs` none can be switched on, and the checks compile to nothing.

/// Faults that a test can plant in a replica.
#[cfg_attr(not(feature = "planted-bugs"), allow(unreachable_pub))] // exported with the feature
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
    /// A node that installs an image keeps its old roster.
    RosterLostInImage,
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
}
