//! The events that a node counts, as its status reports them.

/// Counts since the replica was made, for tests, status and metrics.
///
/// The counts are this node's own. For figures of the whole cluster, ask every node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Times this node became leader.
    pub elections_won: u64,
    /// Times that entries were cut off the end of the log.
    pub truncations: u64,
    /// Entries that this follower knew to be committed before the leader said so.
    pub early_commits: u64,
    /// State snapshots whose first piece this node received.
    pub images_begun: u64,
    /// State snapshots this node installed.
    pub images_installed: u64,
    /// State transfers this node began as a sender.
    pub images_sent: u64,
    /// Transfers that this sender resumed after their connection broke.
    pub transfers_resumed: u64,
    /// Pieces of state snapshots this node made. Each is sent once, unless a connection breaks.
    pub pieces_sent: u64,
    /// Pieces of state snapshots that this node received and stored.
    pub pieces_received: u64,
    /// Requests this leader refused as conflicts.
    pub conflicts: u64,
    /// Requests this leader had in its log already.
    pub duplicates: u64,
    /// Own requests sent to another leader because the first leader's term ended without them.
    pub resubmissions: u64,
    /// Own requests sent again to the leader of the same term, because the connection broke.
    pub repeats: u64,
    /// Own requests answered `InDoubt`.
    pub in_doubt: u64,
    /// Own requests refused with `NoQuorum`.
    pub no_quorum: u64,
    /// Batches this leader closed.
    pub windows: u64,
    /// Transactions applied.
    pub applied: u64,
    /// Configuration entries applied, joint ones counted too.
    pub configs: u64,
    /// Joint configuration entries applied.
    pub joint_configs: u64,
    /// Queries for fresh reads that this node sent to its leader; readers share them.
    pub reads_asked: u64,
    /// Rounds that this leader made for fresh reads; queries share them.
    pub read_rounds: u64,
    /// Fences applied.
    pub fences: u64,
    /// Calls of procedures applied, failed ones counted too.
    pub calls: u64,
    /// Batches of calls that this leader ran again after a conflict.
    pub batches_lost: u64,
    /// Digests of other members' states that this node compared with its own.
    pub digests_compared: u64,
    /// Schema changes that this node applied from the log.
    pub dictionaries: u64,
}

impl Counters {
    /// Every count under its name, in the order of the fields.
    pub fn named(mut self) -> [(&'static str, u64); 26] {
        self.places().map(|(name, place)| (name, *place))
    }

    /// Sets a count by its name. False if there is none of that name.
    #[doc(hidden)]
    pub fn set(&mut self, name: &str, count: u64) -> bool {
        let place = self.places().into_iter().find(|(known, _)| *known == name);
        place.map(|(_, place)| *place = count).is_some()
    }

    /// The one table of names.
    fn places(&mut self) -> [(&'static str, &mut u64); 26] {
        let Self {
            elections_won,
            truncations,
            early_commits,
            images_begun,
            images_installed,
            images_sent,
            transfers_resumed,
            pieces_sent,
            pieces_received,
            conflicts,
            duplicates,
            resubmissions,
            repeats,
            in_doubt,
            no_quorum,
            windows,
            applied,
            configs,
            joint_configs,
            reads_asked,
            read_rounds,
            fences,
            calls,
            batches_lost,
            digests_compared,
            dictionaries,
        } = self;
        [
            ("elections_won", elections_won),
            ("truncations", truncations),
            ("early_commits", early_commits),
            ("images_installed", images_installed),
            ("images_begun", images_begun),
            ("images_sent", images_sent),
            ("transfers_resumed", transfers_resumed),
            ("pieces_sent", pieces_sent),
            ("pieces_received", pieces_received),
            ("conflicts", conflicts),
            ("duplicates", duplicates),
            ("resubmissions", resubmissions),
            ("repeats", repeats),
            ("in_doubt", in_doubt),
            ("no_quorum", no_quorum),
            ("windows", windows),
            ("applied", applied),
            ("configs", configs),
            ("joint_configs", joint_configs),
            ("reads_asked", reads_asked),
            ("read_rounds", read_rounds),
            ("fences", fences),
            ("calls", calls),
            ("batches_lost", batches_lost),
            ("digests_compared", digests_compared),
            ("dictionaries", dictionaries),
        ]
    }
}
