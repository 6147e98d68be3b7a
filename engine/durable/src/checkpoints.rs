//! The two checkpoints: a background thread writes one whenever the `schedule` says so.
//!
//! A failed checkpoint is retried after a pause that grows with each failure.

use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_engine::{Applier, Index};
use quorate_forks::Thread;
use quorate_log::{Log, LogError};
use tracing::{error, warn};

use crate::checkpoint::Checkpoint;
use crate::trouble::Pauses;
use crate::{Durability, Pace, Schedule};

type Written = (Checkpoint, Result<(), LogError>);

/// The two checkpoints of a database.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    /// The checkpoints that are not being written.
    idle: Vec<Checkpoint>,
    writing: Option<JoinHandle<Written>>,
    /// The pace of the checkpoint that is being written.
    pace: Pace,
    schedule: Schedule,
    /// When the schedule last heard that a second has passed.
    ticked_at: Instant,
    /// The database is closing.
    is_ending: bool,
    pauses: Pauses,
    /// After a failure, the earliest time for the next attempt.
    not_before: Option<Instant>,
}

impl Checkpoints {
    /// `grown_bytes` of the log's entries are newer than both checkpoints; `u64::MAX` makes a
    /// checkpoint due at once.
    pub(crate) fn new(
        mut both: [Checkpoint; 2],
        (log, grown_bytes): (&Log, u64),
        durability: &Durability,
        applier: &Applier,
    ) -> Self {
        both.sort_by_key(|checkpoint| checkpoint.index);
        let ([older, newer], mut schedule) = (&both, Schedule::new(durability.checkpoint_bytes));
        schedule.found(grown_bytes, log.bytes_from(newer.index.map_or(0, |index| index.0 + 1)));
        if durability.follows_data() {
            schedule.follow(applier, log, [newer.bytes(), older.bytes()], newer.installed_bytes);
            schedule.keep_for_increments();
        }
        Checkpoints {
            idle: both.into(),
            writing: None,
            pace: Pace::default(),
            schedule,
            ticked_at: Instant::now(),
            is_ending: false,
            pauses: Pauses::new(Duration::from_millis(100), Duration::from_secs(30)),
            not_before: None,
        }
    }

    /// The log has grown.
    pub(crate) fn grown(&mut self, bytes: u64) {
        self.schedule.grown(bytes);
    }

    /// The schema has changed at this log index.
    pub(crate) fn schema_changed(&mut self, index: Index) {
        let is_before = |checkpoint: &Checkpoint| checkpoint.index.unwrap_or_default() < index;
        if self.idle.iter().all(is_before) {
            self.schedule.schema_changed();
        }
    }

    /// Makes a checkpoint due at once, to free room in the log.
    pub(crate) fn hurry(&mut self) {
        self.schedule.hurry();
    }

    /// The database closes: a checkpoint that was postponed is due now, and no other.
    pub(crate) fn end(&mut self) {
        self.is_ending = true;
    }

    pub(crate) fn is_due(&self) -> bool {
        let is_due = if self.is_ending { Schedule::is_due_at_end } else { Schedule::is_due };
        let may_begin = self.idle.len() == 2
            && self.not_before.is_none_or(|not_before| Instant::now() >= not_before);
        may_begin && is_due(&self.schedule)
    }

    /// Begins a checkpoint of the applied state. The log must already be synced up to that state.
    pub(crate) fn begin(&mut self, applier: &Applier) {
        let older = usize::from(self.idle[1].index < self.idle[0].index);
        let (index, image) = (applier.applied(), applier.image_stream());
        self.pace = Pace::default();
        let rests = self.pace.rests(image.pressure());
        // Send the checkpoint only once the thread runs: a failed spawn would drop it.
        let (give, given) = mpsc::sync_channel::<Checkpoint>(1);
        let write = move || {
            let mut checkpoint = given.recv().expect("it is given as soon as this runs");
            let written = checkpoint.write(index, image, rests);
            (checkpoint, written)
        };
        match Thread::named("quorate-checkpoint").spawn(write) {
            Ok(writing) => {
                self.schedule.begun();
                give.send(self.idle.swap_remove(older)).expect("there is room for one");
                self.writing = Some(writing);
            }
            Err(error) => self.put_off(&error),
        }
    }

    /// Keeps the pace of a running checkpoint. True if one is to be collected or begun.
    pub(crate) fn need_attention(&self) -> bool {
        let Some(writing) = &self.writing else { return self.is_due() };
        self.pace.press(self.schedule.pressure());
        writing.is_finished()
    }

    /// Collects a finished checkpoint, or with `wait` waits for it. Returns the log index up to
    /// which the log can be released: that of the older checkpoint. So if one checkpoint is
    /// damaged, the log still continues from the other.
    pub(crate) fn take_back(&mut self, wait: bool) -> Option<Index> {
        if self.ticked_at.elapsed() >= Duration::from_secs(1) {
            self.ticked_at = Instant::now();
            self.schedule.tick();
        }
        if self.writing.is_some() {
            self.pace.press(if wait { 1.0 } else { self.schedule.pressure() });
        }
        let done = self.writing.take_if(|writing| wait || writing.is_finished())?;
        let Ok((checkpoint, written)) = done.join() else {
            error!("the thread that writes checkpoints panicked");
            return None;
        };
        let bytes = checkpoint.bytes();
        self.idle.push(checkpoint);
        match written {
            Ok(()) => {
                self.schedule.written(bytes);
                self.pauses.reset();
                self.not_before = None;
            }
            Err(error) => self.put_off(&error),
        }
        let oldest = self.idle.iter().map(|checkpoint| checkpoint.index).min().flatten();
        oldest.filter(|_| self.idle.len() == 2)
    }

    fn put_off(&mut self, error: &dyn std::error::Error) {
        let pause = self.pauses.pause();
        warn!(%error, ?pause, "no checkpoint was written; the log keeps its entries");
        self.not_before = Some(Instant::now() + pause);
        self.hurry();
    }
}
