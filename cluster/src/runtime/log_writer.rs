//! The thread that stores the replica's log and state, so that the listener never waits for a disk.
//!
//! All waiting entries are written together and share one sync. A separate thread writes
//! checkpoints meanwhile.
//!
//! While the disk has temporary trouble (it is full, or away), the data waits and the write is
//! retried. The node sends no message that depends on that data, and the replica reports the reason
//! to the other nodes. A disk that does not answer at all blocks this thread, so the listener finds
//! that out by itself: see [`DiskWatch`].

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use quorate_durable::{Mode, Pace, Pauses};
use quorate_engine::released_texts::FILES_ARE_GONE;
use quorate_forks::Thread;
use quorate_log::LogError;
use tracing::{error, info, warn};

use super::command::Command;
use super::log_reader::{self, LastReads};
use super::shared::Shared;
use crate::disk;
use crate::disk_watch::DiskWatch;
use crate::inspector::Inspector;
use crate::replica::{Checkpoint, LogRead, Memory, Persist, reserve};
use crate::storage::{CheckpointWriter, Ending, Storage};

/// How often the committed and synced positions are recorded.
const MARK_EVERY: Duration = Duration::from_secs(1);

/// Entries wait while a mark is synced. So on a slow disk marks take at most about a tenth of the
/// time, as long as they are no further apart than this.
const MARK_EVERY_MAX: Duration = Duration::from_secs(10);

/// How often the files and the key are looked at.
const INSPECT_EVERY: Duration = Duration::from_secs(1);

/// How often the free room of the disk is measured.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// Trouble with the disk that lasts longer than this is reported to the replica.
const TELL_AFTER: Duration = Duration::from_millis(300);

/// The longest time that the listener waits for a stuck disk to store data that the node cannot
/// work without.
const HOLD_MAX: Duration = Duration::from_secs(3);

/// A job for the thread.
enum Job {
    Persist(Persist),
    Checkpoint(Checkpoint),
    Remember(Memory),
    Read(LogRead),
    /// Keep a copy of the stored state, which that of this epoch is going to replace.
    SetAside(u64),
    /// The sender is dropped when all earlier jobs are stored.
    Hold(Sender<()>),
    End(Ending),
}

/// The listener's handle to the thread.
pub(super) struct LogWriter {
    jobs: Sender<Job>,
    thread: Option<JoinHandle<()>>,
    pub(super) watch: DiskWatch,
    pub(super) inspector: Arc<Inspector>,
}

impl LogWriter {
    pub(super) fn start(
        storage: Storage,
        inspector: Arc<Inspector>,
        watch: DiskWatch,
        shared: Arc<Shared>,
    ) -> io::Result<Self> {
        let (jobs, inbox) = unbounded();
        let now = Instant::now();
        let mode = inspector.durability.mode;
        let keeping = Keeping {
            storage,
            shared,
            watch: watch.clone(),
            inspector: Arc::clone(&inspector),
            inspect_at: now,
            is_data_lost: false,
            set_aside_for: None,
            measure_at: now,
            last_reads: LastReads::new(),
            queue: VecDeque::new(),
            waiting: Vec::new(),
            checkpoint: None,
            writing: None,
            pace: Pace::default(),
            sync_every: if let Mode::Async { every } = mode { Some(every) } else { None },
            unsynced_since: None,
            mark_at: now + MARK_EVERY,
            asks: Pauses::new(MARK_EVERY, Duration::from_secs(60)),
            ask_after: now,
            trouble: None,
            shortage: None,
            tries: Pauses::new(Duration::from_millis(10), Duration::from_millis(500)),
        };
        let thread = Thread::named("quorate-log-writer");
        let thread = thread.spawn(move || keeping.run(&inbox))?;
        Ok(Self { jobs, thread: Some(thread), watch, inspector })
    }

    pub(super) fn persist(&self, persist: Persist) {
        self.give(Job::Persist(persist));
    }

    pub(super) fn write_checkpoint(&self, checkpoint: Checkpoint) {
        self.give(Job::Checkpoint(checkpoint));
    }

    pub(super) fn read(&self, read: LogRead) {
        self.give(Job::Read(read));
    }

    pub(super) fn remember(&self, memory: Memory) {
        self.give(Job::Remember(memory));
    }

    pub(super) fn set_aside(&self, epoch: u64) {
        self.give(Job::SetAside(epoch));
    }

    /// Blocks until all earlier jobs are stored, or the disk has failed.
    pub(super) fn wait(&self) {
        let (held, dropped) = bounded::<()>(0);
        self.give(Job::Hold(held));
        let _ = dropped.recv();
    }

    /// Stores all earlier jobs and the ending, and blocks until that is done.
    pub(super) fn end(&mut self, ending: Ending) {
        self.give(Job::End(ending));
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            error!("the log writer thread panicked");
        }
    }

    fn give(&self, job: Job) {
        // If the thread is gone, it has already reported that.
        let _ = self.jobs.send(job);
    }
}

/// Notifies the listener if the thread panics: nothing would be stored any more.
struct Guard(Arc<Shared>);

impl Drop for Guard {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.tell(Command::DiskFailed("the log writer thread panicked".to_owned()));
        }
    }
}

/// The state of the thread.
struct Keeping {
    storage: Storage,
    shared: Arc<Shared>,
    watch: DiskWatch,
    inspector: Arc<Inspector>,
    inspect_at: Instant,
    /// Files were deleted. The node then stays up as with a full disk: it may hold the last copy.
    is_data_lost: bool,
    /// See [`Job::SetAside`].
    set_aside_for: Option<u64>,
    /// When the free room is measured next.
    measure_at: Instant,
    last_reads: LastReads,
    queue: VecDeque<Persist>,
    /// The senders of the [`Job::Hold`]s that wait until everything is stored.
    waiting: Vec<Sender<()>>,
    /// The checkpoint to write once all earlier jobs are stored.
    checkpoint: Option<Checkpoint>,
    writing: Option<JoinHandle<(CheckpointWriter, Result<(), LogError>)>>,
    /// The pace of the checkpoint that is being written.
    pace: Pace,
    /// None if every batch is synced.
    sync_every: Option<Duration>,
    unsynced_since: Option<Instant>,
    /// When the next mark is due.
    mark_at: Instant,
    /// No checkpoint is asked for before this time; the pauses grow while none can be written.
    ask_after: Instant,
    asks: Pauses,
    trouble: Option<Trouble>,
    /// What the replica was last told about the reserve.
    shortage: Option<String>,
    tries: Pauses,
}

/// A period in which the disk accepts no writes.
struct Trouble {
    since: Instant,
    /// The time of the next retry.
    next_at: Instant,
    is_told: bool,
}

/// Whether there is more to do.
enum Next {
    GoOn,
    End(Ending),
}

impl Keeping {
    fn run(mut self, jobs: &Receiver<Job>) {
        let _guard = Guard(Arc::clone(&self.shared));
        self.storage.keep_reserve();
        let failure = loop {
            match self.iterate(jobs) {
                Ok(Next::GoOn) => {}
                Ok(Next::End(ending)) => break self.close(ending).err(),
                Err(error) => break Some(error),
            }
        };
        if let Some(failure) = failure {
            error!(error = %failure, "this node is stopping: it can no longer write to its disk");
            self.shared.tell(Command::DiskFailed(failure.to_string()));
        }
    }

    fn close(&mut self, ending: Ending) -> Result<(), LogError> {
        self.take_back_checkpoint(true)?;
        self.storage.close(ending)
    }

    fn iterate(&mut self, jobs: &Receiver<Job>) -> Result<Next, LogError> {
        if Instant::now() >= self.measure_at {
            self.watch.measure_room();
            self.measure_at = Instant::now() + MEASURE_EVERY;
        }
        let mut next = Next::GoOn;
        match jobs.recv_timeout(self.patience()) {
            Ok(job) => {
                self.take(job, &mut next);
                jobs.try_iter().for_each(|job| self.take(job, &mut next));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => next = Next::End(Ending::None),
        }
        let rests = self.trouble.as_ref().is_some_and(|trouble| Instant::now() < trouble.next_at);
        if rests && matches!(next, Next::GoOn) {
            return Ok(next);
        }
        if Instant::now() >= self.inspect_at {
            self.is_data_lost = self.inspector.files.is_data_lost();
            self.inspector.inspect();
            self.inspect_at = Instant::now() + INSPECT_EVERY;
        }
        match self.work() {
            Ok(()) => self.relax(),
            Err(error) if error.passes() => self.worry(error)?,
            Err(_) if self.inspector.files.is_data_lost() => self.is_data_lost = true,
            Err(error) => return Err(error),
        }
        Ok(next)
    }

    fn work(&mut self) -> Result<(), LogError> {
        if self.is_data_lost {
            let error = Arc::new(io::Error::other(FILES_ARE_GONE));
            return Err(LogError::Away { what: "storing", error });
        }
        if let Some(epoch) = self.set_aside_for {
            self.take_back_checkpoint(true)?;
            disk::set_aside(&self.inspector.durability, epoch)?;
            self.set_aside_for = None;
            self.inspector.inspect();
        }
        // Before any `Persisted` of this iteration, which may cause a newer memory.
        if self.storage.take_end_of_doubt() {
            self.shared.tell(Command::EndOfDoubt);
        }
        let is_owing = !self.queue.is_empty() || self.storage.is_owing();
        let stored = if is_owing { self.store() } else { Ok(()) };
        if stored.as_ref().is_err_and(|error| !error.passes()) {
            return stored;
        }
        self.take_back_checkpoint(false)?; // it may make room
        stored?;
        self.waiting.clear(); // which they notice
        self.sync_and_mark()?;
        if let Some(checkpoint) = self.checkpoint.take() {
            self.begin_checkpoint(checkpoint)?;
        }
        self.ask_for_checkpoint();
        Ok(())
    }

    /// Schedules a retry after a temporary error. Fails if the listener has waited for too long.
    fn worry(&mut self, error: LogError) -> Result<(), LogError> {
        let now = Instant::now();
        let next_at = now + self.tries.pause();
        let trouble = self.trouble.get_or_insert_with(|| {
            warn!(
                %error,
                "this node cannot write to its disk, and acknowledges no commits until a retry \
                 succeeds"
            );
            Trouble { since: now, next_at, is_told: false }
        });
        trouble.next_at = next_at;
        if !self.waiting.is_empty() && trouble.since.elapsed() >= HOLD_MAX {
            return Err(lasting(error));
        }
        if !trouble.is_told && trouble.since.elapsed() >= TELL_AFTER {
            trouble.is_told = true;
            self.shared.tell(Command::DiskTrouble(Some(said_by_system(&error))));
        }
        Ok(())
    }

    fn relax(&mut self) {
        self.tries.reset();
        let trouble =
            self.trouble.take().inspect(|_| info!("this node can write to its disk again"));
        if self.note_shortage() || trouble.is_some_and(|trouble| trouble.is_told) {
            self.shared.tell(Command::DiskTrouble(self.shortage.clone()));
        }
    }

    /// True if the state of the reserve has changed.
    fn note_shortage(&mut self) -> bool {
        let shortage = self.storage.shortage().as_ref().map(reserve::report);
        if shortage == self.shortage {
            return false;
        }
        match &shortage {
            Some(report) => warn!("{report}. Free disk space or enlarge the disk"),
            None => info!("the disk has free space again"),
        }
        self.shortage = shortage;
        true
    }

    fn patience(&self) -> Duration {
        if let Some(trouble) = &self.trouble {
            return trouble.next_at.saturating_duration_since(Instant::now());
        }
        let sync_at = self.unsynced_since.zip(self.sync_every);
        let sync = sync_at.map(|(since, every)| every.saturating_sub(since.elapsed()));
        sync.unwrap_or(MARK_EVERY).min(MARK_EVERY)
    }

    fn take(&mut self, job: Job, next: &mut Next) {
        match job {
            Job::Persist(persist) => self.queue.push_back(persist),
            Job::Hold(held) => self.waiting.push(held),
            Job::Checkpoint(checkpoint) => self.checkpoint = Some(checkpoint),
            Job::Remember(memory) => self.storage.remember(memory),
            Job::Read(read) => {
                log_reader::start(&self.storage, read, &mut self.last_reads, &self.shared)
            }
            Job::SetAside(epoch) => self.set_aside_for = self.storage.has_state().then_some(epoch),
            Job::End(ending) => *next = Next::End(ending),
        }
    }

    fn store(&mut self) -> Result<(), LogError> {
        if self.queue.iter().any(|persist| persist.beginning.is_some()) {
            self.take_back_checkpoint(true)?;
        }
        if let Some(sequence) = self.storage.store(&mut self.queue)? {
            self.shared.tell(Command::Persisted { sequence });
        }
        Ok(())
    }

    fn sync_and_mark(&mut self) -> Result<(), LogError> {
        if let Some(every) = self.sync_every
            && self.storage.is_unsynced()
            && self.unsynced_since.get_or_insert_with(Instant::now).elapsed() >= every
        {
            self.storage.sync()?;
            self.unsynced_since = None;
        }
        let now = Instant::now();
        if now >= self.mark_at {
            self.storage.mark()?;
            self.mark_at = Instant::now() + (10 * now.elapsed()).clamp(MARK_EVERY, MARK_EVERY_MAX);
        }
        Ok(())
    }

    /// Only the replica can make a checkpoint.
    fn ask_for_checkpoint(&mut self) {
        let now = Instant::now();
        if self.writing.is_none() && now >= self.ask_after && self.storage.wants_checkpoint() {
            self.ask_after = now + self.asks.pause();
            self.shared.tell(Command::CheckpointDue);
        }
    }

    fn begin_checkpoint(&mut self, checkpoint: Checkpoint) -> Result<(), LogError> {
        let pressure = checkpoint.pressure.clone();
        let Some(writer) = self.storage.checkpoint_writer(checkpoint)? else { return Ok(()) };
        self.pace = Pace::default();
        let mut rests = self.pace.rests(pressure);
        // The writer is sent once the thread runs: otherwise a failed spawn would drop it.
        let (give, given) = mpsc::sync_channel::<CheckpointWriter>(1);
        let write = move || {
            let mut writer = given.recv().expect("it is given as soon as this runs");
            let written = writer.write_slowly(&mut rests);
            (writer, written)
        };
        match Thread::named("quorate-checkpoint").spawn(write) {
            Ok(writing) => {
                give.send(writer).expect("there is room for one");
                self.writing = Some(writing);
                Ok(())
            }
            Err(error) => {
                warn!(
                    %error,
                    "cannot write a checkpoint; the log keeps its entries until one succeeds"
                );
                self.storage.checkpoint_written(writer)
            }
        }
    }

    fn take_back_checkpoint(&mut self, wait: bool) -> Result<(), LogError> {
        let is_urgent = wait || self.trouble.is_some();
        self.pace.press(if is_urgent { 1.0 } else { self.storage.growth() });
        let Some(writing) = self.writing.take_if(|writing| wait || writing.is_finished()) else {
            return Ok(());
        };
        let Ok((writer, written)) = writing.join() else {
            panic!("the thread that writes checkpoints panicked");
        };
        match written {
            Ok(()) => self.asks.reset(),
            Err(error) => warn!(
                %error,
                "cannot write a checkpoint; the log keeps its entries until one succeeds"
            ),
        }
        self.storage.checkpoint_written(writer)
    }
}

/// The system's error text, or the log's if the system did not cause the error.
fn said_by_system(error: &LogError) -> String {
    match error {
        LogError::Disk { error, .. }
        | LogError::Full { error }
        | LogError::Away { error, .. }
        | LogError::Unsure { error, .. } => error.to_string(),
        error => error.to_string(),
    }
}

/// Turns a temporary error into a permanent one, because the listener cannot wait any longer.
fn lasting(error: LogError) -> LogError {
    let what = "storing the cluster's initial state";
    match error {
        LogError::Full { error }
        | LogError::Away { error, .. }
        | LogError::Unsure { error, .. } => LogError::Disk { what, error },
        error => error,
    }
}
