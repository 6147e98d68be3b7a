//! One node of a [`Mini`](super::Mini) cluster: its replica, its simulated disks and its outputs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_cluster::replica::{
    Checkpoint, Job, Memory, Persist, Preparation, Provenance, Replica, ReplicaSettings, origin_of,
};
use quorate_cluster::storage::{Past, Storage, StorageParams};
use quorate_cluster::wire::READS;
use quorate_cluster::{
    AdminAnswer, CallBatch, CallError, CallResult, ClusterError, ClusterEvent, FreshError,
    NodeInfo, OutcomeError, Procedures,
};
use quorate_consensus::Identity;
use quorate_durable::Disks;
use quorate_engine::{
    Access, Acknowledged, CommitError, Connection, Database, DatabaseParams, Index, Isolation,
    Outcome, TransactionId,
};
use quorate_kit::disk::Simulated;
use quorate_kit::doubles::Capture;
use quorate_log::Params;
use quorate_schema::{Dictionary, Value};

/// The disks of one node.
#[derive(Clone, Default)]
pub struct Machine {
    pub log: Simulated,
    pub checkpoints: [Simulated; 2],
}

impl Machine {
    pub fn disks(&self) -> Disks {
        let [a, b] = self.checkpoints.clone().map(|disk| Arc::new(disk) as _);
        Disks { log: Arc::new(self.log.clone()), checkpoints: [a, b] }
    }

    pub fn open(&self, is_sync: bool, boot: u128) -> Storage {
        Storage::open(self.disks(), Self::params(is_sync, boot)).unwrap()
    }

    pub fn params(is_sync: bool, boot: u128) -> StorageParams {
        StorageParams {
            is_sync,
            checkpoint_bytes: 20_000,
            boot,
            log: Params { file_bytes: 1 << 14, ..Params::default() },
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

/// One node and its recorded outputs.
pub struct MiniNode {
    /// The node's disk, if it has one; `queue` holds the writes that wait for it.
    pub storage: Option<Storage>,
    pub queue: VecDeque<Persist>,
    pub stored_early: Option<u64>,
    /// The disk makes no progress on the queue.
    pub stalled: bool,
    /// The newest memory that came while the disk was stalled.
    pub(super) unstored: Option<Memory>,
    pub checkpoints: Vec<Checkpoint>,
    /// The reads of the log that wait, which they do only while `holds_reads` is set.
    pub log_reads: VecDeque<quorate_cluster::replica::LogRead>,
    pub holds_reads: bool,
    pub identity: Identity,
    pub replica: Replica,
    pub database: Database,
    pub(super) connection: Connection,
    pub(super) path: Arc<Capture>,
    /// The results of the node's transactions.
    pub completed: BTreeMap<TransactionId, Result<Acknowledged, CommitError>>,
    /// The answers to questions for outcomes, by the question's sequence.
    pub outcomes: BTreeMap<u64, Result<Outcome, OutcomeError>>,
    /// The transactions that wait, or waited, only for other nodes.
    pub through: Vec<TransactionId>,
    /// The outcomes of commits that were in doubt.
    pub settled: BTreeMap<TransactionId, Option<Index>>,
    /// The results of fresh reads, by token.
    pub fresh: BTreeMap<u64, Result<Index, FreshError>>,
    /// The end of its read lease, as readers were told.
    pub lease_until: u64,
    pub events: Vec<ClusterEvent>,
    /// The node asked for all its links to be made anew, which the test has to do.
    pub wants_links: bool,
    /// The state of its disk, as its handshakes describe it.
    pub provenance: Provenance,
    /// The answers to operators, by token.
    pub answers: BTreeMap<u64, AdminAnswer>,
    /// The nodes it was last told to look for.
    pub listed: Vec<Option<NodeInfo>>,
    /// Its procedures, and the clock they are told.
    pub procedures: Arc<Procedures>,
    pub clock_ms: u64,
    /// Batches it wants run, while they are held.
    pub batches: VecDeque<CallBatch>,
    pub job: Option<Job>,
    /// The schema change that it wants prepared, while `holds_preparations`.
    pub preparation: Option<Preparation>,
    pub holds_preparations: bool,
    /// How many preparations it began, and whether the last one has not ended yet.
    pub preparations: (u32, bool),
    /// The results of calls.
    pub called: BTreeMap<TransactionId, Result<CallResult, CallError>>,
    /// The capabilities in its handshakes.
    pub reads: u64,
    /// How it ended.
    pub finished: Option<Result<(), ClusterError>>,
    pub(super) next_token: u64,
}

impl MiniNode {
    pub(super) fn new(settings: ReplicaSettings, ddl: &str) -> Self {
        Self::with(settings, None, ddl)
    }

    pub(super) fn with(
        mut settings: ReplicaSettings,
        mut storage: Option<Storage>,
        ddl: &str,
    ) -> Self {
        if let Some(storage) = &storage {
            settings.is_durable = true;
            settings.may_form = storage.past() != Past::Lost;
            if let Some((incarnation, run)) = storage.past().resumed() {
                settings.identity.incarnation.0 = incarnation;
                settings.run = run;
            }
        }
        let dictionary = Dictionary::parse(ddl).unwrap();
        let identity = settings.identity;
        let path = Arc::new(Capture::default());
        path.set_origin(origin_of(identity, settings.run));
        let params = DatabaseParams::default();
        let database =
            Database::open_with("mini", dictionary.clone(), params, path.clone()).unwrap();
        let connection = database.connect().unwrap();
        let applier = database.applier();
        let stored = storage
            .as_mut()
            .and_then(|storage| storage.load(identity.incarnation.0, &applier).unwrap());
        let dictionary = Arc::new(dictionary);
        let mut replica = match stored {
            None => Replica::new(settings, applier, dictionary, 77, 0),
            Some(stored) => Replica::restored(settings, applier, dictionary, 77, 0, stored),
        };
        if let Some(Past::Promised { run, .. }) = storage.as_ref().map(Storage::past) {
            replica = replica.with_promise(run);
        }
        let procedures = Arc::default();
        let replica = replica.with_procedures(Arc::clone(&procedures));
        Self {
            storage,
            queue: VecDeque::new(),
            stored_early: None,
            stalled: false,
            unstored: None,
            checkpoints: Vec::new(),
            log_reads: VecDeque::new(),
            holds_reads: false,
            identity,
            replica,
            database,
            connection,
            path,
            completed: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            through: Vec::new(),
            settled: BTreeMap::new(),
            fresh: BTreeMap::new(),
            lease_until: 0,
            events: Vec::new(),
            wants_links: false,
            provenance: Provenance::default(),
            answers: BTreeMap::new(),
            listed: Vec::new(),
            procedures,
            clock_ms: 1_000,
            batches: VecDeque::new(),
            job: None,
            preparation: None,
            holds_preparations: false,
            preparations: (0, false),
            called: BTreeMap::new(),
            reads: READS,
            finished: None,
            next_token: 0,
        }
    }

    pub(super) fn persist(&mut self, persist: Persist) {
        let must_wait = persist.must_wait;
        self.queue.push_back(persist);
        if let Some(storage) = self.storage.as_mut().filter(|_| must_wait) {
            self.stored_early = storage.store(&mut self.queue).unwrap();
        }
    }

    pub(super) fn prepare(&mut self, preparation: Option<Preparation>) {
        if preparation.is_none() {
            self.database.applier().abandon_schema_change();
        }
        let begins = preparation.is_some();
        self.preparations = (self.preparations.0 + u32::from(begins), begins);
        self.preparation = preparation;
    }

    pub(super) fn remember(&mut self, memory: Memory) {
        self.unstored = Some(memory);
        if !self.stalled {
            self.store_memory();
        }
    }

    pub(super) fn store_memory(&mut self) {
        let (Some(storage), Some(memory)) = (&mut self.storage, self.unstored.take()) else {
            return;
        };
        storage.remember(memory);
        if storage.take_end_of_doubt() {
            self.replica.end_of_doubt_is_stored();
        }
    }

    /// Whether this node holds a fact.
    pub fn knows(&self, name: &str) -> bool {
        let mut connection = self.database.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        tx.find_record("Fact", "by_name", &[Value::Text(name.into())]).unwrap().is_some()
    }
}
