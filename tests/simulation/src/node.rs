//! One simulated process: a replica, its engine, and a client's connection to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_consensus::Identity;
use quorate_engine::{Connection, Database, DatabaseParams, Index};
use quorate_kit::doubles::Capture;
use quorate_replica::procedure::Procedures;
use quorate_replica::replica::{Provenance, Replica, ReplicaSettings, origin_of};
use quorate_replica::storage::Past;
use quorate_replica::wire::Stamp;
use quorate_schema::Dictionary;

use crate::bugs::Planted;
use crate::clock::Clock;
use crate::disks::Keeping;
use crate::expiry::Sweeper;
use crate::health::Watch;
use crate::indexes::Claimant;
use crate::judging::Place;
use crate::leases::Reading;
use crate::losers::Submitted;
use crate::operators::Listed;
use crate::options::Mix;
use crate::pair::Asking;
use crate::transport::End;

/// The schema of every simulated database.
pub(crate) const DDL: &str = "
declare database simulation;
class Journal {
    unsigned<4> node; unsigned<4> life; unsigned<4> number; signed<4> counter;
    unique tree<node, life, number> by_operation;
};
class Counter { signed<4> id; signed<8> value; unique hash<id> by_id; };
class List { unsigned<4> id; string elements; unique hash<id> by_id; };
class Duty { unsigned<4> id; boolean on; unique tree<id> by_id; };
class Scratch { unsigned<4> id; string text; unique tree<id> by_id; tree<text> by_text; };
";

/// A process, from its start to its crash.
pub(crate) struct Process {
    pub(crate) identity: Identity,
    pub(crate) replica: Replica,
    pub(crate) connection: Connection,
    pub(crate) database: Database,
    /// Takes each submission without waiting: the simulator has one thread, and gets the outcome
    /// from the replica.
    pub(crate) path: Arc<Capture>,
    pub(crate) procedures: Arc<Procedures>,
    pub(crate) submitted: Submitted,
    pub(crate) reading: Reading,
    pub(crate) asking: Asking,
    pub(crate) sweeper: Option<Sweeper>,
    pub(crate) claimant: Option<Claimant>,
    /// The links that it believes to be up, by node.
    pub(crate) up: BTreeMap<usize, End>,
    /// The nodes that it dials and admits, by id: first from its start list, then from the member
    /// list.
    pub(crate) places: Vec<Place>,
    /// `places` comes from the cluster's member list.
    pub(crate) has_member_list: bool,
    /// When it redials each peer that refused it, by slot.
    pub(crate) redials: BTreeMap<usize, u64>,
    /// The log index at which its member list was last checked.
    pub(crate) member_list_seen: Option<Index>,
    /// The stamp of its frames, without the connection's epoch.
    pub(crate) stamp: Stamp,
    pub(crate) clock: Clock,
    /// The earliest wake-up in the queue, in the world's time.
    pub(crate) wake_at: u64,
    pub(crate) paused_until: u64,
    /// When something of its clients was last acknowledged.
    pub(crate) progress_at: u64,
    pub(crate) watch: Watch,
    pub(crate) ended: bool,
    /// Its disk, if it has one.
    pub(crate) keeping: Option<Keeping>,
    /// Distinguishes this process from earlier ones of the same incarnation.
    run: u32,
    /// Its claim about the origin of the state that it began with.
    pub(crate) provenance: Provenance,
    /// The newest log index that was acknowledged anywhere when it was started.
    pub(crate) opened_behind: Index,
    pub(crate) was_ready: bool,
    pub(crate) led: bool,
    /// It led in the middle of a change of members.
    pub(crate) was_joint: bool,
}

impl Process {
    pub(crate) fn start(
        identity: Identity,
        mix: &Mix,
        list: &[Listed],
        bug: Option<Planted>,
        dictionary: &Dictionary,
        seed: u128,
        (now, clock): (u64, Clock),
        mut keeping: Option<Keeping>,
    ) -> Result<Self, String> {
        let past = keeping.as_ref().map(Keeping::past);
        let run = if past.and_then(Past::resumed).is_some() { seed as u32 } else { 0 };
        let path = Arc::new(Capture::default());
        path.set_origin(origin_of(identity, run));
        let params = database_params(bug);
        let database = Database::open_with("simulation", dictionary.clone(), params, path.clone())
            .expect("the simulation's own parameters are good");
        let connection = database.connect().expect("the first connection");
        let mut settings = settings(identity, mix, list, bug);
        (settings.run, settings.is_durable) = (run, keeping.is_some());
        settings.may_form = past != Some(Past::Lost);
        let procedures =
            Arc::new(settings.has_program.then(crate::calls::procedures).unwrap_or_default());
        let dictionary = Arc::new(dictionary.clone());
        let (applier, local) = (database.applier(), clock.local(now));
        let stored = match &mut keeping {
            Some(keeping) => keeping.load(identity.incarnation.0, &applier, mix.log_keep_bytes)?,
            None => None,
        };
        let mut replica = match stored {
            None => Replica::new(settings, applier, dictionary, seed, local),
            Some(stored) => Replica::restored(settings, applier, dictionary, seed, local, stored),
        };
        if let Some(Past::Promised { run, .. }) = past {
            replica = replica.with_promise(run);
        }
        let replica = replica.with_procedures(Arc::clone(&procedures));
        Ok(Self {
            identity,
            replica,
            connection,
            database,
            path,
            procedures,
            submitted: Submitted::default(),
            reading: Reading::default(),
            asking: Asking::default(),
            sweeper: None,
            claimant: None,
            up: BTreeMap::new(),
            places: vec![Place::Listed; list.len()],
            has_member_list: false,
            redials: BTreeMap::new(),
            member_list_seen: None,
            stamp: Stamp::default(),
            clock,
            wake_at: u64::MAX,
            paused_until: 0,
            progress_at: now,
            watch: Watch::default(),
            ended: false,
            keeping,
            run,
            provenance: Provenance::default(),
            opened_behind: Index(0),
            was_ready: false,
            led: false,
            was_joint: false,
        })
    }

    /// The origin of its transactions.
    pub(crate) fn origin(&self) -> u128 {
        origin_of(self.identity, self.run)
    }
}

fn settings(
    identity: Identity,
    mix: &Mix,
    list: &[Listed],
    bug: Option<Planted>,
) -> ReplicaSettings {
    let core = quorate_consensus::Settings {
        max_append_bytes: mix.append_bytes,
        max_in_flight: 4,
        max_unstored_bytes: mix.unstored_bytes,
        ..quorate_consensus::Settings::default()
    };
    let settings = ReplicaSettings {
        identity,
        run: 0,
        is_durable: false,
        may_form: true,
        has_program: mix.bare >> (identity.node.0 % 64) & 1 == 0,
        ranks: list.iter().map(|listed| listed.rank).collect(),
        addresses: list.iter().map(|listed| listed.addr.clone()).collect(),
        core,
        window_bytes: 4_000,
        window_transactions: mix.window_transactions,
        window_timeout_ms: 0,
        takes_leases: true,
        commit_limit_ms: mix.commit_limit_ms,
        silence_ms: 1_000,
        stop_limit_ms: 30_000,
        departed_after_ms: 1_000,
        accept_loss_after_ms: mix.accept_loss_after_ms,
        image_piece_bytes: mix.image_piece_bytes,
        image_piece_objects: mix.image_piece_objects,
        image_rate_bytes_per_s: 0,
        log_keep_bytes: mix.log_keep_bytes,
        #[cfg(feature = "planted-bugs")]
        bug: None,
    };
    plant(settings, bug)
}

#[cfg(not(feature = "planted-bugs"))]
fn plant(settings: ReplicaSettings, bug: Option<Planted>) -> ReplicaSettings {
    let outside =
        matches!(bug, None | Some(Planted::StaleIncarnation | Planted::OldConnectionAccepted));
    assert!(outside, "{bug:?} needs the feature planted-bugs");
    settings
}

/// How long a transaction may be open is the one thing that the engine asks a real clock for.
fn timeless_params() -> DatabaseParams {
    DatabaseParams::default().with_transaction_limit_ms(0)
}

#[cfg(not(feature = "planted-bugs"))]
fn database_params(_: Option<Planted>) -> DatabaseParams {
    timeless_params()
}

#[cfg(feature = "planted-bugs")]
fn plant(mut settings: ReplicaSettings, bug: Option<Planted>) -> ReplicaSettings {
    use quorate_consensus::Bug;
    use quorate_replica::replica::ReplicaBug;
    settings.core.bug = match bug {
        Some(Planted::EarlyCommitWithoutTerm) => Some(Bug::EarlyCommitWithoutTerm),
        Some(Planted::EarlyCommitWithoutQuorum) => Some(Bug::EarlyCommitWithoutQuorum),
        Some(Planted::VoteCountedTwice) => Some(Bug::VoteCountedTwice),
        Some(Planted::CommitOldTermByCounting) => Some(Bug::CommitOldTermByCounting),
        Some(Planted::LostEntriesIgnored) => Some(Bug::LostEntriesIgnored),
        Some(Planted::QualifiedVoteCounts) => Some(Bug::QualifiedVoteCounts),
        Some(Planted::OldEntryHasNewestTerm) => Some(Bug::OldEntryHasNewestTerm),
        Some(Planted::ResentOnTimer) => Some(Bug::ResentOnTimer),
        Some(Planted::OldWinCounts) => Some(Bug::OldWinCounts),
        Some(Planted::CutLogClaims) => Some(Bug::CutLogClaims),
        Some(Planted::RecordLeftOpen) => Some(Bug::RecordLeftOpen),
        Some(Planted::ClaimedInOneStep) => Some(Bug::ClaimedInOneStep),
        Some(Planted::TentativeClaimIsFinal) => Some(Bug::TentativeClaimIsFinal),
        _ => None,
    };
    settings.bug = match bug {
        Some(Planted::ApplyOutOfOrder) => Some(ReplicaBug::ApplyOutOfOrder),
        Some(Planted::LostBatchLogged) => Some(ReplicaBug::LostBatchLogged),
        Some(Planted::LostByTermAlone) => Some(ReplicaBug::LostByTermAlone),
        Some(Planted::AnyTermAccepted) => Some(ReplicaBug::AnyTermAccepted),
        Some(Planted::ReadIndexIsCommit) => Some(ReplicaBug::ReadIndexIsCommit),
        Some(Planted::FenceNotRemembered) => Some(ReplicaBug::FenceNotRemembered),
        Some(Planted::AllLiveIgnoresOne) => Some(ReplicaBug::AllLiveIgnoresOne),
        Some(Planted::DownNodeCounted) => Some(ReplicaBug::DownNodeCounted),
        Some(Planted::HeartbeatsAreProgress) => Some(ReplicaBug::HeartbeatsAreProgress),
        Some(Planted::SlowEntryIsStall) => Some(ReplicaBug::SlowEntryIsStall),
        Some(Planted::SlowRequestIsStall) => Some(ReplicaBug::SlowRequestIsStall),
        Some(Planted::StuckRequestIsHealthy) => Some(ReplicaBug::StuckRequestIsHealthy),
        Some(Planted::MissingEntriesAreHealthy) => Some(ReplicaBug::MissingEntriesAreHealthy),
        Some(Planted::StuckLeaderIsHealthy) => Some(ReplicaBug::StuckLeaderIsHealthy),
        Some(Planted::StalledNodeKeepsLeader) => Some(ReplicaBug::StalledNodeKeepsLeader),
        Some(Planted::LagNotCounted) => Some(ReplicaBug::LagNotCounted),
        Some(Planted::SickNodeClaims) => Some(ReplicaBug::SickNodeClaims),
        Some(Planted::SlowLeaderStays) => Some(ReplicaBug::SlowLeaderStays),
        Some(Planted::HandoverToEqual) => Some(ReplicaBug::HandoverToEqual),
        Some(Planted::HandoverNotPaced) => Some(ReplicaBug::HandoverNotPaced),
        Some(Planted::RevokedNodeClaims) => Some(ReplicaBug::RevokedNodeClaims),
        Some(Planted::RevokedNodeKeepsVote) => Some(ReplicaBug::RevokedNodeKeepsVote),
        Some(Planted::UnreadableLogIsAwaited) => Some(ReplicaBug::UnreadableLogIsAwaited),
        Some(Planted::MemberListLostInImage) => Some(ReplicaBug::MemberListLostInImage),
        Some(Planted::OldEpochAccepted) => Some(ReplicaBug::OldEpochAccepted),
        Some(Planted::SpeaksBeforeStored) => Some(ReplicaBug::SpeaksBeforeStored),
        Some(Planted::ReadyTooEarly) => Some(ReplicaBug::ReadyTooEarly),
        Some(Planted::ConflictToldAtOnce) => Some(ReplicaBug::ConflictToldAtOnce),
        Some(Planted::SweepsByOwnClock) => Some(ReplicaBug::SweepsByOwnClock),
        Some(Planted::StampsByOwnClock) => Some(ReplicaBug::StampsByOwnClock),
        Some(Planted::StaleClockCounted) => Some(ReplicaBug::StaleClockCounted),
        Some(Planted::OlderDiskAccepted) => Some(ReplicaBug::OlderDiskAccepted),
        Some(Planted::AnswerBeforeHolders) => Some(ReplicaBug::AnswerBeforeHolders),
        Some(Planted::AnswerWaitsTooShort) => Some(ReplicaBug::AnswerWaitsTooShort),
        Some(Planted::OutcomeNotHeld) => Some(ReplicaBug::OutcomeNotHeld),
        Some(Planted::LeaseFromAnswer) => Some(ReplicaBug::LeaseFromAnswer),
        Some(Planted::LeaseBeforeApplied) => Some(ReplicaBug::LeaseBeforeApplied),
        Some(Planted::ReleasedLeaseUsed) => Some(ReplicaBug::ReleasedLeaseUsed),
        Some(Planted::RenewalNotNoted) => Some(ReplicaBug::RenewalNotNoted),
        Some(Planted::NewLeaderIgnoresLeases) => Some(ReplicaBug::NewLeaderIgnoresLeases),
        Some(Planted::RestartedHolderCounts) => Some(ReplicaBug::RestartedHolderCounts),
        Some(Planted::HoldersLostInImage) => Some(ReplicaBug::HoldersLostInImage),
        Some(Planted::RecoveryIgnoresLeases) => Some(ReplicaBug::RecoveryIgnoresLeases),
        Some(Planted::RecoveryBypassesArbiter) => Some(ReplicaBug::RecoveryBypassesArbiter),
        Some(Planted::RecoveryIgnoresEvidence) => Some(ReplicaBug::RecoveryIgnoresEvidence),
        Some(Planted::CopyOfWinnerLeads) => Some(ReplicaBug::CopyOfWinnerLeads),
        Some(Planted::WinnerNeverHeld) => Some(ReplicaBug::WinnerNeverHeld),
        Some(Planted::RestoredArbiterTrusted) => Some(ReplicaBug::RestoredArbiterTrusted),
        Some(Planted::LeaseBesideOlderNode) => Some(ReplicaBug::LeaseBesideOlderNode),
        Some(Planted::SuffixBesideOlderNode) => Some(ReplicaBug::SuffixBesideOlderNode),
        Some(Planted::TentativeClaimBesideOlderNode) => {
            Some(ReplicaBug::TentativeClaimBesideOlderNode)
        }
        _ => None,
    };
    settings
}

#[cfg(feature = "planted-bugs")]
fn database_params(bug: Option<Planted>) -> DatabaseParams {
    use quorate_engine::Bug;
    let mut params = timeless_params();
    params.bug = match bug {
        Some(Planted::CertifyIgnoresTail) => Some(Bug::CertifyIgnoresTail),
        Some(Planted::CertifyIgnoresReads) => Some(Bug::CertifyIgnoresReads),
        Some(Planted::KeepIgnoresDeletes) => Some(Bug::KeepIgnoresDeletes),
        Some(Planted::DuplicateAccepted) => Some(Bug::ExactlyOnceForgotten),
        _ => None,
    };
    params
}
