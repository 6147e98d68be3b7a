//! The log writer: one thread that certifies, stores, applies and answers. While it is idle, a
//! committing thread does that itself; see `stand_in`.
//!
//! During a temporary disk fault, commits wait or are refused; see `trouble`. A commit that was
//! written but could not be synced may or may not be on disk. It is *undecided*: the log rewrites
//! it until a sync succeeds, and until then no later commit is stored. A caller that does not wait
//! that long gets [`CommitError::InDoubt`].
//!
//! On a full disk only remedies are stored; see `reserve`.

mod reserve;
mod stand_in;

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_engine::released_texts::FILES_ARE_GONE;
use quorate_engine::{
    Acknowledged, Applier, Certified, CommitError, InTurn, Index, Refusal, Remedy, Reservations,
    SchemaChangeError, Tail, TransactionId, Turns, Unwritten,
};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use quorate_log::{Entry, Log, LogError};
use quorate_planted::plant;
use quorate_schema::Dictionary;
use tracing::{error, info, warn};

pub(crate) use self::stand_in::StandIn;
use crate::checkpoint::Checkpoint;
use crate::checkpoints::Checkpoints;
use crate::losers::{Loser, Losers};
use crate::path::{Fate, Path, Waiting, after};
use crate::schema_change::{SchemaChange, SchemaFile, dictionary_after, entry_of, weight_bytes};
use crate::trouble::{PATIENCE, Trouble};
use crate::{Durability, FileWatch, Mode};

/// For so long after its files were deleted, a database may still accept commits.
const WATCH_EVERY: Duration = Duration::from_millis(100);

/// The interval between marks of how far the log is synced: see [`Log::mark`].
const MARK_EVERY: Duration = Duration::from_secs(1);

/// The most bytes in one write, unless a single commit is larger.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// About how many bytes are read from the log at once for a backup.
const READ_BYTES: usize = 4 << 20;

/// A stored commit may lack memory because readers still hold old versions. The log writer waits
/// for them this many times.
const MEMORY_WAITS: u32 = 200;
const MEMORY_WAIT: Duration = Duration::from_millis(50);

/// The node id of a standalone database.
const ALONE: u32 = 0;

/// The longest reservation for a transaction that lost often, ms.
const RESERVE_MS: u64 = 5_000;

/// The log and the checkpoints.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) log: Log,
    pub(crate) checkpoints: [Checkpoint; 2],
    /// Bytes of the log that are newer than the newest checkpoint.
    pub(crate) grown_bytes: u64,
}

/// Stores the commits of a database. Dropping the log writer refuses new commits, and blocks until
/// the submitted ones are stored.
#[derive(Debug)]
pub struct LogWriter {
    path: Arc<Path>,
    log: Arc<Mutex<Log>>,
    thread: Option<JoinHandle<()>>,
    /// Locked during a schema change: the engine holds one preparation at a time.
    renewing: Mutex<Applier>,
    watch: FileWatch,
}

impl LogWriter {
    pub(crate) fn start(
        path: Arc<Path>,
        applier: Applier,
        (files, schema): (Files, SchemaFile),
        watch: FileWatch,
        durability: &Durability,
    ) -> io::Result<LogWriter> {
        let Files { mut log, checkpoints, grown_bytes } = files;
        log.keep_reserve(reserve::LEAST_BYTES);
        let full = reserve::shortage_of(&log);
        let mut checkpoints =
            Checkpoints::new(checkpoints, (&log, grown_bytes), durability, &applier);
        checkpoints.schema_changed(schema.schema.since);
        let log = Arc::new(Mutex::new(log));
        let (now, renewing) = (Instant::now(), Mutex::new(applier.clone()));
        let mode = durability.mode;
        plant!(durability, AnsweredEarly, mode = Mode::Async { every: MARK_EVERY });
        let storing = Storing {
            path: Arc::clone(&path),
            applier,
            schema,
            watch: watch.clone(),
            watched_at: Instant::now(),
            log: Arc::clone(&log),
            checkpoints,
            mode,
            unsynced_since: None,
            undecided: None,
            trouble: Trouble::default(),
            full,
            marked_at: now,
            has_failed: false,
            reservations: Reservations::new(RESERVE_MS),
            certified: Certified::default(),
            turns: Turns::default(),
            losers: Losers::default(),
            start: now,
            own_writes: 0,
        };
        let request_queue = Arc::new(Mutex::new(Some(Box::new(storing))));
        let (stand_in, queue) = (StandIn::new(&request_queue, &path), Arc::clone(&path));
        let thread = Thread::named("quorate-log-writer");
        let thread = thread.spawn(move || run(&request_queue, &queue))?;
        if !quorate_forks::are_threads_quiet() {
            path.stand_in.get_or_init(|| stand_in);
        }
        Ok(LogWriter { path, log, thread: Some(thread), renewing, watch })
    }

    /// A log writer that stores nothing, and only reads its log for backups.
    pub(crate) fn refusing(path: Arc<Path>, applier: Applier, log: Log) -> LogWriter {
        path.fail("the database was opened read-only".to_owned());
        LogWriter {
            path,
            log: Arc::new(Mutex::new(log)),
            thread: None,
            renewing: Mutex::new(applier),
            watch: FileWatch::default(),
        }
    }
}

impl LogWriter {
    /// The outcome of a transaction, as far as the log writer knows it. Blocks while the
    /// transaction is being stored, but not much longer than a commit waits for a failing disk.
    pub fn fate(&self, id: TransactionId) -> Fate {
        self.path.fate(id, PATIENCE)
    }

    /// The watch over its files.
    pub fn file_watch(&self) -> FileWatch {
        self.watch.clone()
    }

    /// Why the last attempt to store failed; `None` if the disk works.
    pub fn trouble(&self) -> Option<String> {
        self.path.trouble()
    }

    /// Changes the schema to `to`, between two commits, if the current schema has the digest
    /// `from`. Classes and fields keep their numbers. Blocks until the change is on stable storage
    /// and visible. The long work is done in the calling thread, while commits go on.
    pub fn switch_schema(
        &self,
        from: u128,
        to: Arc<Dictionary>,
    ) -> Result<Index, SchemaChangeError> {
        self.switch_schema_if(from, to, None)
    }

    /// As [`LogWriter::switch_schema`], but `Stale` if the condition does not hold.
    pub fn switch_schema_if(
        &self,
        from: u128,
        to: Arc<Dictionary>,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        let unavailable = || {
            let reason = self.trouble().unwrap_or_else(|| "the database is closed".to_owned());
            SchemaChangeError::Unavailable { reason }
        };
        let applier = self.renewing.lock();
        if self.thread.is_none() {
            return Err(unavailable());
        }
        if applier.dictionary_digest() != from {
            return Err(SchemaChangeError::Stale);
        }
        let entry = entry_of(&to);
        let to = Arc::new(dictionary_after(applier.dictionary(), &entry).ok_or_else(|| {
            let reason = "the schema would exceed the limits on its size or names".to_owned();
            SchemaChangeError::Unsupported { reason }
        })?);
        let weight_bytes = weight_bytes(&applier, &entry, &to);
        let prepared = applier.prepare_schema_change(&to, &|| self.path.is_closed());
        let switched = prepared.map_err(SchemaChangeError::from).and_then(|()| {
            let (answer, answered) = mpsc::sync_channel(1);
            self.path.ask_schema_change(SchemaChange {
                from,
                entry,
                to,
                weight_bytes,
                condition,
                answer,
            });
            answered.recv().unwrap_or_else(|_| Err(unavailable()))
        });
        switched.inspect_err(|_| applier.abandon_schema_change())
    }

    /// Blocks until all commits that are visible now are on stable storage.
    pub(crate) fn sync_log(&self) -> Result<(), LogError> {
        self.log.lock().sync()
    }

    /// The log index of the first transaction in the log, and one past the last.
    pub(crate) fn logged(&self) -> (Index, Index) {
        let (first, end) = self.log.lock().range();
        (Index(first), Index(end))
    }

    /// Reads some write sets from `from` on, with their log indexes; empty if the log does not have
    /// them. Some may not be applied yet. Commits wait meanwhile.
    pub(crate) fn read_log(&self, from: Index) -> Result<Vec<(u64, Vec<u8>)>, LogError> {
        let log = self.log.lock();
        let (mut found, mut bytes) = (Vec::new(), 0);
        for entry in log.entries(from.0) {
            let (index, _, write_set) = entry?;
            bytes += write_set.len();
            found.push((index, write_set));
            if bytes >= READ_BYTES {
                break;
            }
        }
        Ok(found)
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.path.close();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            error!("the thread that stores commits panicked");
        }
    }
}

/// Whoever holds this lock takes commits from the queue, so they keep their order. It is empty
/// after the log writer's end, or a panic.
type RequestQueue = Mutex<Option<Box<Storing>>>;

/// The log writer's thread.
fn run(request_queue: &RequestQueue, path: &Path) {
    let mut wake_at = after(MARK_EVERY);
    loop {
        let has_work = path.wait_for_work(wake_at);
        let mut request_queue = request_queue.lock();
        let Some(mut storing) = request_queue.take() else { return };
        let Some(waiting) = path.take() else { return storing.end() };
        storing.work(waiting, has_work);
        wake_at = request_queue.insert(storing).wake_at();
    }
}

/// The log writer's state. Invariant: every applied commit was stored as the mode requires.
struct Storing {
    path: Arc<Path>,
    applier: Applier,
    schema: SchemaFile,
    watch: FileWatch,
    watched_at: Instant,
    /// Shared with threads that make backups; only the log writer appends.
    log: Arc<Mutex<Log>>,
    checkpoints: Checkpoints,
    mode: Mode,
    unsynced_since: Option<Instant>,
    undecided: Option<Undecided>,
    trouble: Trouble,
    /// Why only remedies are stored.
    full: Option<LogError>,
    /// The time of the last [`Log::mark`].
    marked_at: Instant,
    /// The log cannot be written any more, or holds a commit that could not be applied.
    has_failed: bool,
    reservations: Reservations,
    /// The decoded write sets of the commits that are being stored.
    certified: Certified,
    /// The lines at hot records, with the sequences of the commits that wait.
    turns: Turns<u64>,
    losers: Losers,
    start: Instant,
    /// This many writes are not for stand-ins.
    own_writes: u32,
}

/// Commits that are written, and may or may not be on disk.
struct Undecided {
    /// The log index of the first of them.
    first: Index,
    waiting: Vec<Waiting>,
}

/// A write or its sync failed.
struct Unstored {
    error: LogError,
    /// The log has the entries, and they may be on disk.
    is_logged: bool,
}

impl Storing {
    fn work(&mut self, mut waiting: Vec<Waiting>, was_woken: bool) {
        self.wait_for_decision(); // of a stand-in's commits
        if waiting.is_empty() && !self.tell_losers(false) && !was_woken {
            self.rest();
        }
        while !waiting.is_empty() {
            let rest = waiting.split_off(batch(&waiting));
            self.store(std::mem::replace(&mut waiting, rest));
        }
        for schema_change in self.path.take_schema_changes() {
            let switched = self.switch_schema(&schema_change);
            let _ = schema_change.answer.send(switched); // its caller waits, unless it panicked
        }
        self.look_at_checkpoint(false);
    }

    fn end(&mut self) {
        self.losers.call(|_| true);
        self.tell_losers(true);
        self.look_at_checkpoint(true);
        self.checkpoints.end();
        self.look_at_checkpoint(false);
        self.look_at_checkpoint(true);
        if self.has_failed {
            return;
        }
        if self.watch.is_data_lost() {
            return error!("the database is closed and its data is lost: {FILES_ARE_GONE}");
        }
        self.watch.inspect();
        let closed = self.sync().and_then(|()| self.log.lock().mark());
        if let Err(error) = closed {
            error!(%error, "the log was not closed cleanly");
        }
    }

    /// Makes a prepared schema change, in the steps of [`crate::schema_change`].
    fn switch_schema(&mut self, schema_change: &SchemaChange) -> Result<Index, SchemaChangeError> {
        let SchemaChange { from, entry, to, condition, .. } = schema_change;
        let unavailable = |reason: String| SchemaChangeError::Unavailable { reason };
        // The sync also decides commits in doubt, which were written under the old schema.
        let is_synced = !self.has_failed && self.sync().is_ok();
        if !is_synced || self.has_failed {
            return Err(unavailable(self.path.trouble().unwrap_or_else(|| "fsync failed".into())));
        }
        self.restore_reserve();
        if let Some(error) = &self.full {
            return Err(unavailable(error.to_string()));
        }
        if !self.schema.schema.may_change() {
            return Err(unavailable(
                "checkpoints keep failing. Free space on their disk, then retry".into(),
            ));
        }
        if self.applier.dictionary_digest() != *from
            || condition.is_some_and(|condition| !self.applier.is_unwritten(condition, None))
        {
            return Err(SchemaChangeError::Stale);
        }
        self.applier.expect_local_room(to)?;
        let index = self.applier.applied().next();
        let written = self.append(index, &[Entry { term: 0, bytes: entry }]);
        if let Err(error) = written.and_then(|()| self.log.lock().sync()) {
            self.worry(&error);
            return Err(unavailable(error.to_string()));
        }
        self.applier.switch_schema(index, to)?;
        let kept = self.schema.switch_schema(&mut self.log.lock(), to, index);
        if let Err(error) = kept {
            error!(%error, "the database can no longer store commits");
            self.has_failed = true;
            self.path.fail("a schema change was not completed. Open the database again".to_owned());
            let reason = format!("{error}. No commit is stored until the database is reopened");
            return Err(SchemaChangeError::InDoubt { reason });
        }
        self.applier.publish();
        self.checkpoints.schema_changed(index);
        self.checkpoints.grown(schema_change.weight_bytes);
        info!(index = index.0, "the schema change is applied to the data");
        Ok(index)
    }

    /// When to wake up even if no commit arrives.
    fn wake_at(&self) -> Option<Instant> {
        let (rest, wanted) = (after(MARK_EVERY), self.sync_at());
        // Not before the next retry is due.
        let sync = wanted.map(|at| self.trouble.next_at().map_or(at, |next| at.max(next)));
        let wake_at = rest.min(sync.or(rest));
        let turn_ends = self.turns.next_deadline().map(|ms| self.start + Duration::from_millis(ms));
        let wake_at = wake_at.min(turn_ends.or(wake_at));
        wake_at.min(self.losers.next_at().or(wake_at))
    }

    /// The deadline for the next sync; `None` if everything is synced.
    fn sync_at(&self) -> Option<Instant> {
        match (&self.undecided, self.mode, self.unsynced_since) {
            (Some(_), ..) => Some(self.start),
            (None, Mode::Async { every }, Some(since)) => since.checked_add(every),
            _ => None,
        }
    }

    fn is_sync_due(&self) -> bool {
        self.sync_at().is_some_and(|at| Instant::now() >= at)
    }

    /// Idle work, when no commit waits: syncs or marks the log.
    fn rest(&mut self) {
        if self.has_failed {
            return;
        }
        if self.is_sync_due() {
            let _ = self.sync(); // noted, and tried again
        } else if self.unsynced_since.is_none() {
            self.mark();
        }
    }

    /// Syncs the log, and applies the undecided commits that waited for the sync.
    fn sync(&mut self) -> Result<(), LogError> {
        let synced = self.log.lock().sync();
        synced.inspect_err(|error| self.worry(error))?;
        if self.unsynced_since.take().is_some() || self.undecided.is_some() {
            self.relax();
        }
        if let Some(Undecided { first, waiting }) = self.undecided.take() {
            self.show(first, &waiting);
        }
        Ok(())
    }

    /// Records a temporary or permanent failure of the disk.
    fn worry(&mut self, error: &LogError) {
        if let LogError::Disk { .. } = error {
            return self.fail(error.to_string());
        }
        if error.passes() {
            if self.trouble.begins() {
                warn!(%error, "commits are delayed or rejected until the disk is writable again");
            }
            self.path.set_trouble(Some(error.to_string()));
        }
    }

    /// Records that the disk works.
    fn relax(&mut self) {
        if self.full.is_none() && self.trouble.ends() {
            info!("the disk works again");
            self.path.set_trouble(None);
        }
    }

    /// Stores or refuses each of the commits.
    fn store(&mut self, mut waiting: Vec<Waiting>) {
        let before = self.applier.applied();
        loop {
            waiting = self.try_to_store(waiting);
            self.wait_for_decision();
            if waiting.is_empty() {
                break;
            }
            self.path.pause_until(self.trouble.next_at());
        }
        self.tell_losers(self.applier.applied() > before);
    }

    /// Answers the losers that can now see the commit that they lost to. True if there were any.
    fn tell_losers(&mut self, is_something_new: bool) -> bool {
        let called = self.turns.call(self.start.elapsed().as_millis() as u64);
        if !called.is_empty() {
            self.losers.call(|sequence| called.contains(&sequence));
        }
        let told = self.losers.take(is_something_new);
        let has_some = !told.is_empty();
        for Loser { sequence, error, .. } in told {
            self.path.answer(sequence, Err(error));
        }
        has_some
    }

    /// Stores all commits that pass certification, with one write and, if the mode requires it, one
    /// sync. Then applies them. Returns the commits that keep waiting for the disk.
    fn try_to_store(&mut self, waiting: Vec<Waiting>) -> Vec<Waiting> {
        if self.has_failed || self.has_lost_files() {
            let reason = self
                .path
                .trouble()
                .unwrap_or_else(|| "an earlier commit could not be stored".to_owned());
            self.refuse(waiting, &CommitError::NotStored { reason });
            return Vec::new();
        }
        if self.is_sync_due()
            && let Err(error) = self.sync()
        {
            return self.put_off(waiting, &error);
        }
        self.restore_reserve();
        self.certify_and_store(waiting)
    }

    fn certify_and_store(&mut self, waiting: Vec<Waiting>) -> Vec<Waiting> {
        let first = self.applier.applied().next();
        let admitted = self.certify(first, waiting);
        if admitted.is_empty() {
            return admitted;
        }
        let began = Instant::now();
        let written = self.write(first, &admitted);
        self.note_write(admitted.len(), began.elapsed());
        let Err(Unstored { error, is_logged }) = written else {
            self.relax();
            self.show(first, &admitted);
            self.mark_now_and_then();
            return Vec::new();
        };
        self.worry(&error);
        if !is_logged && self.turn_to_reserve(&admitted, &error) {
            return self.certify_and_store(admitted);
        }
        if !is_logged {
            return self.put_off(admitted, &error);
        }
        if self.has_failed {
            admitted.iter().for_each(|waiting| leave_in_doubt(&self.path, waiting));
        } else {
            self.undecided = Some(Undecided { first, waiting: admitted });
        }
        Vec::new()
    }

    /// Refuses the commits that fail certification. Returns the rest, which get log indexes from
    /// `first` on.
    fn certify(&mut self, first: Index, waiting: Vec<Waiting>) -> Vec<Waiting> {
        let mut tail = Tail::new(first);
        let now = self.start.elapsed().as_millis() as u64;
        self.reservations.admit_from(self.full.is_some().then_some(Remedy::Drain));
        let mut admitted = Vec::with_capacity(waiting.len());
        for waiting in waiting {
            let submission = &waiting.submission;
            let Ok(decoded) = self.applier.decode(&submission.write_set) else {
                // The write set was made under an older schema.
                self.losers.push(submission.id.sequence, CommitError::Conflict, true);
                continue;
            };
            let asked = (submission, &decoded);
            let sequence = submission.id.sequence;
            let Storing { applier, reservations, turns, .. } = self;
            match applier.certify_in_turn(&tail, asked, reservations, turns, sequence, now) {
                InTurn::Admitted => {
                    tail.observe(tail.next(), decoded.footprint());
                    self.certified.keep(tail.last(), decoded);
                    admitted.push(waiting);
                }
                InTurn::Queued => self.losers.queue(sequence),
                InTurn::Refused(Refusal::Conflict) => {
                    let error = CommitError::Conflict;
                    match self.applier.rival_of_decoded(&tail, asked) {
                        Some(rival) if rival < first => self.path.answer(sequence, Err(error)),
                        rival => self.losers.push(sequence, error, rival.is_none()),
                    }
                }
                InTurn::Refused(Refusal::DiskFull) => self.refuse_for_room(waiting),
                InTurn::Refused(refusal) => {
                    self.path.answer(sequence, Err(refusal.into_commit_error()));
                }
            }
        }
        admitted
    }

    /// Handles commits that could not be written: refuses each that has waited long enough, and
    /// returns the others.
    fn put_off(&mut self, waiting: Vec<Waiting>, error: &LogError) -> Vec<Waiting> {
        let may_wait = matches!(error, LogError::Away { .. } | LogError::Unsure { .. })
            && !self.path.is_closed();
        let (late, patient) = waiting
            .into_iter()
            .partition(|waiting| !may_wait || self.trouble.is_too_long(waiting.until));
        self.refuse(late, &CommitError::NotStored { reason: error.to_string() });
        if let LogError::Full { .. } = error {
            self.checkpoints.hurry(); // which makes room
        }
        patient
    }

    /// Waits until the undecided commits are known to be on disk. A commit that has waited long
    /// enough is answered as in doubt.
    fn wait_for_decision(&mut self) {
        while let Some(Undecided { waiting, .. }) = &mut self.undecided {
            let is_closed = self.path.is_closed();
            let mut is_awaited = false;
            for waiting in waiting.iter_mut().filter(|waiting| !waiting.is_in_doubt) {
                if is_closed || self.trouble.is_too_long(waiting.until) {
                    waiting.is_in_doubt = true;
                    leave_in_doubt(&self.path, waiting);
                } else {
                    is_awaited = true;
                }
            }
            if !is_awaited {
                return;
            }
            self.path.pause_until(self.trouble.next_at());
            let _ = self.sync(); // noted, and tried again
        }
    }

    /// Applies, publishes and answers stored commits.
    fn show(&mut self, first: Index, mut stored: &[Waiting]) {
        let (mut next, mut waits) = (first, 0);
        while !stored.is_empty() {
            let mut apply = |(number, waiting): (u64, &Waiting)| {
                let write_set = &waiting.submission.write_set;
                let index = Index(next.0 + number);
                self.applier.apply_certified(index, write_set, &mut self.certified).is_ok()
            };
            let applied = (0..).zip(stored).take_while(|entry| apply(*entry)).count();
            self.applier.publish();
            let (done, rest) = stored.split_at(applied);
            // Before the answers: their clients begin the next transactions at once.
            self.applier.forget_unneeded_history(|| self.path.has_only(done));
            for (index, Waiting { submission, wants_nodes, .. }) in (next.0..).zip(done) {
                let applied_by = wants_nodes.then(|| vec![ALONE]);
                let done = Acknowledged { index: Index(index), applied_by };
                self.path.answer(submission.id.sequence, Ok(done));
            }
            (next, stored) = (Index(next.0 + applied as u64), rest);
            if stored.is_empty() {
                return;
            }
            // Each commit was certified, so the only possible failure is a lack of memory for all
            // of them together. Readers of old versions hold that memory.
            waits = if applied > 0 { 0 } else { waits + 1 };
            if waits > MEMORY_WAITS {
                error!("out of memory while applying a stored commit. Open the database again");
                self.has_failed = true;
                self.path.fail(
                    "out of memory while applying a stored commit. Open the database again"
                        .to_owned(),
                );
                return stored.iter().for_each(|waiting| leave_in_doubt(&self.path, waiting));
            }
            self.path.pause(MEMORY_WAIT);
        }
    }

    fn write(&mut self, first: Index, admitted: &[Waiting]) -> Result<(), Unstored> {
        let write_sets = admitted.iter().map(|waiting| &*waiting.submission.write_set);
        let entries: Vec<Entry<'_>> = write_sets.map(|bytes| Entry { term: 0, bytes }).collect();
        // The log's end does not tell: it may have the void entry of a schema change there.
        self.append(first, &entries).map_err(|error| Unstored {
            is_logged: matches!(error, LogError::Unsure { .. }),
            error,
        })?;
        let bytes = entries.iter().map(|entry| entry.bytes.len() as u64).sum();
        self.checkpoints.grown(bytes);
        if self.mode == Mode::Sync {
            return self.log.lock().sync().map_err(|error| Unstored { error, is_logged: true });
        }
        self.unsynced_since.get_or_insert_with(Instant::now);
        Ok(())
    }

    fn append(&self, first: Index, entries: &[Entry<'_>]) -> Result<(), LogError> {
        let mut log = self.log.lock();
        if log.range().1 < first.0 {
            // A power cut lost the end of the log, and a checkpoint covers the gap.
            log.begin_anew(first.0, entries)
        } else {
            log.append(first.0, entries)
        }
    }

    fn mark_now_and_then(&mut self) {
        if !self.has_failed && self.marked_at.elapsed() >= MARK_EVERY {
            self.mark();
        }
    }

    fn mark(&mut self) {
        self.marked_at = Instant::now();
        if self.has_lost_files() {
            return;
        }
        self.watch.inspect();
        let marked = self.log.lock().mark();
        self.full = reserve::shortage_of(&self.log.lock());
        match marked {
            Err(error) => self.worry(&error),
            Ok(()) if self.undecided.is_none() && self.unsynced_since.is_none() => self.relax(),
            Ok(()) => {}
        }
    }

    fn refuse(&self, waiting: Vec<Waiting>, error: &CommitError) {
        for Waiting { submission, .. } in waiting {
            self.path.answer(submission.id.sequence, Err(error.clone()));
        }
    }

    /// Looks for deleted files now and then, and fails for good if there are some.
    fn has_lost_files(&mut self) -> bool {
        if self.watched_at.elapsed() < WATCH_EVERY {
            return false;
        }
        self.watched_at = Instant::now();
        let is_lost = self.watch.is_data_lost();
        if is_lost {
            self.fail(format!("{FILES_ARE_GONE}; save a backup before you close the database"));
        }
        is_lost
    }

    /// Nothing can be stored any more.
    fn fail(&mut self, error: String) {
        error!(%error, "the database can no longer store commits");
        self.has_failed = true;
        self.path.fail(error);
        let undecided = self.undecided.take();
        let waiting = undecided.iter().flat_map(|undecided| &undecided.waiting);
        waiting.for_each(|waiting| leave_in_doubt(&self.path, waiting));
    }

    /// Collects a finished checkpoint, and begins a new one if it is due.
    fn look_at_checkpoint(&mut self, is_end: bool) {
        if let Some(needless) = self.checkpoints.take_back(is_end).filter(|_| !self.has_failed) {
            self.log.lock().release(needless.0);
            self.schema.schema.release(needless);
            let _ = self.sync(); // it counts from the next sync on that succeeds
        }
        // Sync first: a checkpoint must not hold commits that the log may lose.
        if !is_end && !self.has_failed && self.checkpoints.is_due() && self.sync().is_ok() {
            self.schema.schema.note_checkpoint();
            self.checkpoints.begin(&self.applier);
        }
    }
}

/// Answers a commit as in doubt: it may be on disk, and appear when the database is reopened.
fn leave_in_doubt(path: &Path, waiting: &Waiting) {
    let id = waiting.submission.id;
    path.answer(id.sequence, Err(CommitError::InDoubt(id)));
}

impl Drop for Storing {
    /// Also runs after a panic of the thread, so that no caller waits for ever.
    fn drop(&mut self) {
        self.path.abandon("the thread that stores commits has stopped".to_owned());
    }
}

/// How many of the waiting commits go into one write: at least one.
fn batch(waiting: &[Waiting]) -> usize {
    let mut bytes = 0;
    let fits = |waiting: &&Waiting| {
        bytes += waiting.submission.write_set.len();
        bytes <= BATCH_BYTES_MAX
    };
    waiting.iter().take_while(fits).count().max(1)
}
