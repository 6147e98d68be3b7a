//! When a checkpoint is due: after a growth of the log that the program set, or else in proportion
//! to the data.
//!
//! A checkpoint costs as much as it is long, and saves replaying the log. So the next one is due
//! when the log has grown by the length of the last one, which doubles the bytes written at most.
//!
//! While records are loaded, the log is no longer than a checkpoint of them would be, and each
//! checkpoint would soon be outdated. So growing data *postpones* the checkpoint until the load
//! has calmed down, the database closes, or the log has outgrown the data.
//!
//! ```text
//!   log since the last checkpoint:  0 ------ its length ------- + 1.25 x growth of the data -->
//!                                     not due            postponed                          due
//! ```
//!
//! The fixed default interval still applies in two cases. It is the most if the disk is short of
//! room. It is the least in a database alone, because increments are read from its log. That
//! yields only to a limit of the process, since the log takes some memory for each of its batches.
//!
//! This module must never use a clock or a thread: its caller reports each second.

use std::sync::Arc;

use quorate_engine::Applier;
use quorate_forks::limits::limit_bytes;
use quorate_log::{Disk, Log};
use tracing::warn;

/// The least growth, in bytes of entries: replaying that much takes some 20 ms.
const LEAST_BYTES: u64 = 4 << 20;

/// The least growth in bytes on disk, where the smallest commit takes a block of 4 KiB. Each
/// checkpoint costs a dozen syncs, which do not count beside 4096 commits.
const LEAST_DISK_BYTES: u64 = 16 << 20;

/// The log is calm below this much of [`Schedule::recent_bytes`]: at 256 KiB a second, or 15
/// seconds after a commit of 64 MiB.
const CALM_BYTES: u64 = 1 << 20;

/// The room that the log needs until two checkpoints at the fixed interval have freed its files.
const SPARE_BYTES: u64 = 1 << 30;

/// A checkpoint of this much data hardly delays the end of a database.
const SMALL_BYTES: u64 = 64 << 20;

/// See the module.
#[derive(Debug)]
pub struct Schedule {
    /// The interval that the program set, or the default one.
    checkpoint_bytes: u64,
    /// None if the program set the interval.
    data: Option<Data>,
    /// The growth of the log since the last checkpoint began: its entries, and its room on disk.
    entry_bytes: u64,
    disk_bytes: u64,
    is_hurried: bool,
    /// Incremental backups are read from this log.
    has_increments: bool,
    /// The log since the last checkpoint holds a schema change, which no increment reaches across.
    has_change: bool,
    /// Bytes of entries, of which a quarter is forgotten each second.
    recent_bytes: u64,
    /// The seconds since the log last grew.
    idle_seconds: u32,
}

/// The facts from which an interval in proportion to the data follows.
#[derive(Debug)]
struct Data {
    applier: Applier,
    disk: Arc<dyn Disk>,
    /// The length of the newest checkpoint, and of the one before it.
    lengths: [u64; 2],
    /// [`Applier::visible_bytes`] when the last checkpoint began.
    bytes_then: u64,
    is_short_of_room: bool,
    /// The most padding in an interval. A small batch has nearly 4 KiB of it, and takes 48 bytes of
    /// memory for two intervals. So four times a limit of the process stand for a tenth of it.
    padding_bytes_max: u64,
}

impl Schedule {
    /// A checkpoint is due whenever the log has grown by this many bytes of entries.
    pub fn new(checkpoint_bytes: u64) -> Schedule {
        Schedule {
            checkpoint_bytes,
            data: None,
            entry_bytes: 0,
            disk_bytes: 0,
            is_hurried: false,
            has_increments: false,
            has_change: false,
            recent_bytes: 0,
            idle_seconds: 0,
        }
    }

    /// From now on the interval follows the data of `applier`. `lengths` are those of the
    /// checkpoints, the newest first, in which the records took `bytes_then`.
    pub fn follow(&mut self, applier: &Applier, log: &Log, lengths: [u64; 2], bytes_then: u64) {
        let (applier, disk) = (applier.clone(), Arc::clone(log.disk()));
        let padding_bytes_max = limit_bytes().unwrap_or(u64::MAX).saturating_mul(4);
        self.data = Some(Data {
            applier,
            disk,
            lengths,
            bytes_then,
            is_short_of_room: false,
            padding_bytes_max,
        });
    }

    /// The log has to reach back by the fixed interval, however little data there is.
    pub(crate) fn keep_for_increments(&mut self) {
        self.has_increments = true;
    }

    /// The schema has changed since the last checkpoint began.
    pub(crate) fn schema_changed(&mut self) {
        self.has_change = true;
    }

    /// The log was opened with this much after the newest checkpoint.
    pub fn found(&mut self, entry_bytes: u64, disk_bytes: u64) {
        (self.entry_bytes, self.disk_bytes) = (entry_bytes, disk_bytes);
    }

    /// The log has grown by one write of this many bytes of entries.
    pub fn grown(&mut self, bytes: u64) {
        self.entry_bytes = self.entry_bytes.saturating_add(bytes);
        self.disk_bytes += (bytes + 1).next_multiple_of(4096);
        self.recent_bytes += bytes;
        self.idle_seconds = 0;
    }

    /// A second has passed.
    pub fn tick(&mut self) {
        self.recent_bytes -= self.recent_bytes / 4;
        self.idle_seconds = self.idle_seconds.saturating_add(1);
        if let Some(data) = &mut self.data
            && self.disk_bytes >= self.checkpoint_bytes / 2
        {
            data.look_at_room();
        }
    }

    /// Makes a checkpoint due at once.
    pub fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// A checkpoint of the visible state has begun.
    pub fn begun(&mut self) {
        (self.entry_bytes, self.disk_bytes, self.is_hurried) = (0, 0, false);
        self.has_change = false;
        if let Some(data) = &mut self.data {
            data.bytes_then = data.applier.visible_bytes();
        }
    }

    /// A checkpoint of this length is complete.
    pub fn written(&mut self, bytes: u64) {
        if let Some(data) = &mut self.data {
            data.lengths = [bytes, data.lengths[0]];
        }
    }

    /// True if a checkpoint is to begin now.
    pub fn is_due(&self) -> bool {
        self.is_hurried || self.share(0) >= 1.0 && !self.is_postponed()
    }

    /// True if the database should write a checkpoint before it closes. An interval that the
    /// program set asks for none.
    pub fn is_due_at_end(&self) -> bool {
        // Earlier releases cannot read a schema change in the log.
        let is_quick = |data: &Data| self.has_change && data.applier.visible_bytes() <= SMALL_BYTES;
        self.data.as_ref().is_some_and(|data| is_quick(data) || self.share(0) >= 1.0)
    }

    /// The share to give to [`Pace::press`](crate::Pace::press).
    pub fn pressure(&self) -> f64 {
        match &self.data {
            _ if self.is_hurried => 1.0,
            None => self.share(0),
            Some(_) if self.idle_seconds >= 2 => 1.0, // there is no commit to make way for
            // The log keeps two intervals and the growth during a checkpoint, which is half of one.
            Some(_) => 2.0 * self.share(0),
        }
    }

    fn is_postponed(&self) -> bool {
        self.data.as_ref().is_some_and(|data| {
            let growth_bytes = data.applier.visible_bytes().saturating_sub(data.bytes_then);
            self.recent_bytes >= CALM_BYTES && self.share(growth_bytes + growth_bytes / 4) < 1.0
        })
    }

    /// The growth of the log as a share of the interval, if that is longer by `more_bytes`.
    fn share(&self, more_bytes: u64) -> f64 {
        let share = |bytes: u64, interval: u64| bytes as f64 / interval as f64;
        let fixed = match self.checkpoint_bytes {
            0 => 1.0,
            interval => share(self.entry_bytes, interval),
        };
        let Some(data) = &self.data else { return fixed };
        let interval = |least: u64| data.lengths[0].max(least) + more_bytes;
        let of_entries = share(self.entry_bytes, interval(LEAST_BYTES));
        let mut own = of_entries.max(share(self.disk_bytes, interval(LEAST_DISK_BYTES)));
        if self.has_increments && !self.has_change {
            let padding_bytes = self.disk_bytes.saturating_sub(self.entry_bytes);
            own = own.min(fixed.max(share(padding_bytes, data.padding_bytes_max)));
        }
        if data.is_short_of_room {
            own = own.max(share(self.disk_bytes, self.checkpoint_bytes));
        }
        own
    }
}

impl Data {
    /// The disk needs room for two checkpoints of the present data, and for the log until both are
    /// written.
    fn look_at_room(&mut self) {
        let Ok(free_bytes) = self.disk.free_bytes() else { return };
        let bytes = self.applier.visible_bytes();
        let missing = (2 * bytes).saturating_sub(self.lengths.iter().sum());
        let wanted_bytes = missing + bytes / 2 + SPARE_BYTES;
        let is_short = free_bytes < wanted_bytes;
        if is_short && !self.is_short_of_room {
            warn!(
                free_bytes,
                wanted_bytes,
                "disk space is low: checkpoints now run more often to keep the log short, and \
                 commits will be rejected if the disk fills up. Free disk space, or enlarge the \
                 disk"
            );
        }
        self.is_short_of_room = is_short;
    }
}
