//! The keeper: one thread that certifies, stores, applies and answers.
//!
//! While the disk is in trouble that passes, commits wait for it or are refused; see `trouble`.
//! What was written and could not be synced may be on disk or not. It is *undecided*: the log
//! writes it again until a sync succeeds, and until then nothing is stored behind it. Programs that
//! do not wait so long hear that it is in doubt.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_engine::{
    Acknowledged, Applier, Certified, CommitError, Index, Refusal, Reservations, SchemaChangeError,
    Tail, TransactionId,
};
use quorate_log::{Entry, Log, LogError};
use quorate_schema::Dictionary;
use tracing::{error, info, warn};

use crate::checkpoint::Checkpoint;
use crate::checkpoints::Checkpoints;
use crate::losers::{Loser, Losers};
use crate::path::{Fate, Path, Waiting, after};
use crate::renewal::{Renewal, SchemaFile};
use crate::trouble::{PATIENCE, Trouble};
use crate::{Durability, Mode};

/// So often it is noted how far the log is synced: see [`Log::mark`].
const MARK_EVERY: Duration = Duration::from_secs(1);

/// The most bytes that are written at once, if it is more than one commit.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// About how many bytes are read from the log at once for a backup.
const READ_BYTES: usize = 4 << 20;

/// If old versions that are still read leave no memory for a stored commit, they are waited for.
const MEMORY_WAITS: u32 = 200;
const MEMORY_WAIT: Duration = Duration::from_millis(50);

/// The number of the only node there is.
const ALONE: u32 = 0;

/// The longest reservation for a transaction that lost often, ms.
const RESERVE_MS: u64 = 5_000;

/// What is on disk.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) log: Log,
    pub(crate) checkpoints: [Checkpoint; 2],
    /// Bytes of the log that the newest checkpoint does not have.
    pub(crate) grown_bytes: u64,
}

/// Stores the commits of a database. When it is dropped, what was submitted is stored, and nothing
/// more is taken; that blocks until it is done.
#[derive(Debug)]
pub struct Keeper {
    path: Arc<Path>,
    log: Arc<Mutex<Log>>,
    thread: Option<JoinHandle<()>>,
}

impl Keeper {
    pub(crate) fn start(
        path: Arc<Path>,
        applier: Applier,
        (files, schema): (Files, SchemaFile),
        durability: &Durability,
    ) -> io::Result<Keeper> {
        let Files { log, checkpoints, grown_bytes } = files;
        let log = Arc::new(Mutex::new(log));
        let now = Instant::now();
        let storing = Storing {
            path: Arc::clone(&path),
            applier,
            schema,
            log: Arc::clone(&log),
            checkpoints: Checkpoints::new(checkpoints, durability.checkpoint_bytes, grown_bytes),
            #[cfg(not(feature = "planted-bugs"))]
            mode: durability.mode,
            #[cfg(feature = "planted-bugs")]
            mode: planted_mode(durability),
            unsynced_since: None,
            undecided: None,
            trouble: Trouble::default(),
            marked_at: now,
            has_failed: false,
            reservations: Reservations::new(RESERVE_MS),
            certified: Certified::default(),
            losers: Losers::default(),
            start: now,
        };
        let thread = thread::Builder::new().name("quorate-keeper".into());
        let thread = thread.spawn(move || storing.run())?;
        Ok(Keeper { path, log, thread: Some(thread) })
    }
}

impl Keeper {
    /// What is known of a transaction. Blocks until one that is being stored has an outcome; not
    /// much longer than a commit waits for a disk in trouble.
    pub fn fate(&self, id: TransactionId) -> Fate {
        self.path.fate(id, PATIENCE)
    }

    /// Why nothing can be stored now, or could not when it was tried last; none if all is well.
    pub fn trouble(&self) -> Option<String> {
        self.path.trouble()
    }

    /// Takes the data over to `to`, between two commits, if its dictionary has the digest `from`.
    /// Blocks until that is on stable storage and visible.
    pub fn renew(&self, from: u128, to: Arc<Dictionary>) -> Result<Index, SchemaChangeError> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.path.ask_renewal(Renewal { from, to, answer });
        answered.recv().unwrap_or_else(|_| {
            let reason = self.trouble().unwrap_or_else(|| "the database is closed".to_owned());
            Err(SchemaChangeError::Unavailable { reason })
        })
    }

    /// Blocks until all that is visible now is on stable storage.
    pub(crate) fn sync_log(&self) -> Result<(), LogError> {
        self.log.lock().sync()
    }

    /// The first transaction in the log, and the one behind the last.
    pub(crate) fn logged(&self) -> (Index, Index) {
        let (first, end) = self.log.lock().range();
        (Index(first), Index(end))
    }

    /// Some write sets from `from` on, with their indexes; none if the log does not have them. Some
    /// may not be applied yet. Commits wait meanwhile.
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

impl Drop for Keeper {
    fn drop(&mut self) {
        self.path.close();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            error!("the thread that stores commits panicked");
        }
    }
}

/// The thread's own. Invariant: what is applied was stored as the mode says.
struct Storing {
    path: Arc<Path>,
    applier: Applier,
    schema: SchemaFile,
    /// Shared with those who make backups of it; only this thread writes.
    log: Arc<Mutex<Log>>,
    checkpoints: Checkpoints,
    mode: Mode,
    unsynced_since: Option<Instant>,
    undecided: Option<Undecided>,
    trouble: Trouble,
    /// When it was noted last how far the log is synced.
    marked_at: Instant,
    /// The log cannot be written any more, or has what is not applied.
    has_failed: bool,
    reservations: Reservations,
    /// The decoded write sets of the commits that are being stored.
    certified: Certified,
    losers: Losers,
    start: Instant,
}

/// Commits that are written, and may be on disk or not.
struct Undecided {
    /// The index of the first of them.
    first: Index,
    waiting: Vec<Waiting>,
}

impl Storing {
    fn run(mut self) {
        while let Some(mut waiting) = self.path.take(self.wake_at()) {
            if waiting.is_empty() && !self.tell_losers(false) {
                self.rest();
            }
            while !waiting.is_empty() {
                let rest = waiting.split_off(batch(&waiting));
                self.store(std::mem::replace(&mut waiting, rest));
            }
            for Renewal { from, to, answer } in self.path.take_renewals() {
                let _ = answer.send(self.renew(from, &to)); // its caller waits, unless it panicked
            }
            self.look_at_checkpoint(false);
        }
        self.tell_losers(true);
        self.look_at_checkpoint(true);
        if self.has_failed {
            return;
        }
        let closed = self.sync().and_then(|()| self.log.lock().mark());
        if let Err(error) = closed {
            error!(%error, "the log was not closed in order");
        }
    }

    fn renew(&mut self, from: u128, to: &Arc<Dictionary>) -> Result<Index, SchemaChangeError> {
        self.look_at_checkpoint(true);
        // The sync also decides commits in doubt, which are of the older dictionary.
        if self.has_failed || self.sync().is_err() || !self.checkpoints.are_both_idle() {
            let reason = self.path.trouble().unwrap_or_else(|| "a checkpoint failed".to_owned());
            return Err(SchemaChangeError::Unavailable { reason });
        }
        if self.has_failed || self.applier.dictionary_digest() != from {
            return Err(SchemaChangeError::Stale);
        }
        let parts = (&self.applier, &mut *self.log.lock(), &mut self.checkpoints);
        let renewed = self.schema.renew(parts, to);
        if let Err(error @ SchemaChangeError::InDoubt { .. }) = &renewed {
            error!(%error, "nothing can be stored any more");
            self.has_failed = true;
            self.path.fail("a change of the schema was not completed".to_owned());
        }
        renewed
    }

    /// When there is something to do even if nobody commits.
    fn wake_at(&self) -> Option<Instant> {
        let (rest, wanted) = (after(MARK_EVERY), self.sync_at());
        // Not sooner than it makes sense to try again.
        let sync = wanted.map(|at| self.trouble.next_at().map_or(at, |next| at.max(next)));
        let wake_at = rest.min(sync.or(rest));
        wake_at.min(self.losers.next_at().or(wake_at))
    }

    /// When all that is written must be synced; none if it is.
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

    /// Nobody waits.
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

    /// Puts on stable storage what was written, and shows what waited for that.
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

    /// Notes that the disk is in trouble, or has failed for good.
    fn worry(&mut self, error: &LogError) {
        if let LogError::Disk { .. } = error {
            return self.fail(error);
        }
        if error.passes() {
            if self.trouble.begins() {
                warn!(%error, "nothing can be stored for now; commits wait, or are refused");
            }
            self.path.set_trouble(Some(error.to_string()));
        }
    }

    /// Notes that something was stored.
    fn relax(&mut self) {
        if self.trouble.ends() {
            info!("the disk works again");
            self.path.set_trouble(None);
        }
    }

    /// Stores all that may commit, or refuses it.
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

    /// Answers those who lost and can see by now to what. True if there were some.
    fn tell_losers(&mut self, is_something_new: bool) -> bool {
        let told = self.losers.take(is_something_new);
        let has_some = !told.is_empty();
        for Loser { sequence, error, .. } in told {
            self.path.answer(sequence, Err(error));
        }
        has_some
    }

    /// Stores all that may commit, with one write and as the mode says one sync, and then shows it.
    /// Gives those that go on waiting for the disk.
    fn try_to_store(&mut self, waiting: Vec<Waiting>) -> Vec<Waiting> {
        if self.has_failed {
            let reason = "an earlier commit could not be stored".to_owned();
            self.refuse(waiting, &CommitError::NotStored { reason });
            return Vec::new();
        }
        if self.is_sync_due()
            && let Err(error) = self.sync()
        {
            return self.put_off(waiting, &error);
        }
        let first = self.applier.applied().next();
        let admitted = self.certify(first, waiting);
        if admitted.is_empty() {
            return admitted;
        }
        let written = self.write(first, &admitted);
        let Err(error) = written else {
            self.relax();
            self.show(first, &admitted);
            self.mark_now_and_then();
            return Vec::new();
        };
        self.worry(&error);
        if self.log.lock().range().1 <= first.0 {
            return self.put_off(admitted, &error);
        }
        if self.has_failed {
            admitted.iter().for_each(|waiting| leave_in_doubt(&self.path, waiting));
        } else {
            self.undecided = Some(Undecided { first, waiting: admitted });
        }
        Vec::new()
    }

    /// Refuses what lost against others; gives the rest, which is to get indexes from `first` on.
    fn certify(&mut self, first: Index, waiting: Vec<Waiting>) -> Vec<Waiting> {
        let mut tail = Tail::new(first);
        let now = self.start.elapsed().as_millis() as u64;
        let mut admitted = Vec::with_capacity(waiting.len());
        for waiting in waiting {
            let submission = &waiting.submission;
            let Ok(decoded) = self.applier.decode(&submission.write_set) else {
                // It was written under an older dictionary.
                self.losers.push(submission.id.sequence, CommitError::Conflict, true);
                continue;
            };
            let asked = (submission, &decoded);
            match self.applier.certify_decoded(&tail, asked, &mut self.reservations, now) {
                Ok(()) => {
                    tail.observe(tail.next(), decoded.footprint());
                    self.certified.keep(tail.last(), decoded);
                    admitted.push(waiting);
                }
                Err(Refusal::Conflict) => {
                    let (sequence, error) = (submission.id.sequence, CommitError::Conflict);
                    match self.applier.rival_of_decoded(&tail, asked) {
                        Some(rival) if rival < first => self.path.answer(sequence, Err(error)),
                        rival => self.losers.push(sequence, error, rival.is_none()),
                    }
                }
                Err(refusal) => {
                    self.path.answer(submission.id.sequence, Err(refusal.into_commit_error()));
                }
            }
        }
        admitted
    }

    /// Nothing of these was written. Refuses those that have waited long enough, and gives the
    /// others.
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

    /// Waits until it is known whether what was written is on disk. Who has waited long enough is
    /// told that nobody knows.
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

    /// Applies what is stored, publishes and answers it.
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
            // Each was certified, so only memory can be missing, for all of them together: old
            // versions that are still read have it.
            waits = if applied > 0 { 0 } else { waits + 1 };
            if waits > MEMORY_WAITS {
                error!("a stored commit cannot be applied; open the database again");
                self.has_failed = true;
                self.path.fail("a stored commit could not be applied: no memory".to_owned());
                return stored.iter().for_each(|waiting| leave_in_doubt(&self.path, waiting));
            }
            self.path.pause(MEMORY_WAIT);
        }
    }

    fn write(&mut self, first: Index, admitted: &[Waiting]) -> Result<(), LogError> {
        let write_sets = admitted.iter().map(|waiting| &*waiting.submission.write_set);
        let entries: Vec<Entry<'_>> = write_sets.map(|bytes| Entry { term: 0, bytes }).collect();
        let mut log = self.log.lock();
        if log.range().1 < first.0 {
            // A power cut took the end of the log, and a checkpoint has it.
            log.begin_anew(first.0, &entries)?;
        } else {
            log.append(first.0, &entries)?;
        }
        let bytes = entries.iter().map(|entry| entry.bytes.len() as u64).sum();
        self.checkpoints.grown(bytes);
        if self.mode == Mode::Sync {
            return log.sync();
        }
        self.unsynced_since.get_or_insert_with(Instant::now);
        Ok(())
    }

    fn mark_now_and_then(&mut self) {
        if !self.has_failed && self.marked_at.elapsed() >= MARK_EVERY {
            self.mark();
        }
    }

    fn mark(&mut self) {
        self.marked_at = Instant::now();
        let marked = self.log.lock().mark();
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

    /// Nothing can be stored any more.
    fn fail(&mut self, error: &LogError) {
        error!(%error, "nothing can be stored any more");
        self.has_failed = true;
        self.path.fail(error.to_string());
        let undecided = self.undecided.take();
        let waiting = undecided.iter().flat_map(|undecided| &undecided.waiting);
        waiting.for_each(|waiting| leave_in_doubt(&self.path, waiting));
    }

    /// Begins a checkpoint if it is time, and takes one back that is done.
    fn look_at_checkpoint(&mut self, is_end: bool) {
        if let Some(needless) = self.checkpoints.take_back(is_end).filter(|_| !self.has_failed) {
            self.log.lock().release(needless.0);
            let _ = self.sync(); // it counts from the next sync on that succeeds
        }
        // It must not have what the log may lose.
        if !is_end && !self.has_failed && self.checkpoints.is_due() && self.sync().is_ok() {
            self.checkpoints.begin(&self.applier);
        }
    }
}

/// It may be on disk, and be there when that is opened again.
fn leave_in_doubt(path: &Path, waiting: &Waiting) {
    let id = waiting.submission.id;
    path.answer(id.sequence, Err(CommitError::InDoubt(id)));
}

#[cfg(feature = "planted-bugs")]
fn planted_mode(durability: &Durability) -> Mode {
    match durability.bug {
        Some(crate::Bug::AnsweredEarly) => Mode::Async { every: MARK_EVERY },
        _ => durability.mode,
    }
}

impl Drop for Storing {
    /// Also if the thread panicked: nobody must wait for ever.
    fn drop(&mut self) {
        self.path.abandon("the thread that stores commits ended".to_owned());
    }
}

/// How many of those that wait are written at once: one at least.
fn batch(waiting: &[Waiting]) -> usize {
    let mut bytes = 0;
    let fits = |waiting: &&Waiting| {
        bytes += waiting.submission.write_set.len();
        bytes <= BATCH_BYTES_MAX
    };
    waiting.iter().take_while(fits).count().max(1)
}
