//! The limit on the memory that SQL takes outside of the database.
//!
//! The limit is one for the process, since many statements at once can end it as well as one.
//! SQLite enforces it on its own heap: sorts, temporary tables, recursion, aggregates and values.
//! Rows that this crate gathers, and rows that wait for their commit, are counted by a [`Meter`].
//! A session that a node runs for a client also has a limit of its own, in `allowance`.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate::{CommitError, DatabaseParams};

use crate::error::engine;
use crate::sqlite::Argument;
use crate::syntax::OnViolation;
use crate::write::{Target, Writing};
use crate::{Error, ErrorKind, SqlValue, allowance, status};

/// The engine's limit on the writes of one transaction.
pub(crate) const WRITE_SET_BYTES: u64 = 128 << 20;
/// With less, SQLite might have no room for the statement that raises the limit again.
pub(crate) const LIMIT_MIN_BYTES: u64 = 16 << 20;
/// The memory of a machine that does not tell.
const MACHINE_BYTES: u64 = 16 << 30;
/// A meter reports in steps of this size, so that small statements touch nothing shared.
const STEP_BYTES: u64 = 1 << 20;
/// The cost of a gathered row, and of a written one, beside its values.
pub(crate) const GATHERED_ROW_BYTES: u64 = 64;
pub(crate) const WRITTEN_ROW_BYTES: u64 = 256;
/// A write set has the class and the length of each new record.
const INSERT_HEAD_BYTES: u64 = 8;

static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);
/// The limit that the program has set; 0 for the default.
static CHOSEN: AtomicU64 = AtomicU64::new(0);
/// The sum of all meters.
static METERED: AtomicU64 = AtomicU64::new(0);

/// Puts the limit in force. A program that uses SQLite itself may have set one.
pub(crate) fn start() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| choose(status::heap_limit_bytes()));
}

pub(crate) fn limit_bytes() -> u64 {
    LIMIT.load(Ordering::Relaxed)
}

/// Sets the limit; 0 stands for the default.
pub(crate) fn choose(bytes: u64) {
    CHOSEN.store(bytes, Ordering::Relaxed);
    enforce();
}

fn enforce() {
    loop {
        let chosen = CHOSEN.load(Ordering::Relaxed);
        let limit = if chosen == 0 { default_bytes() } else { chosen };
        LIMIT.store(limit, Ordering::Relaxed);
        status::set_heap_limit(limit);
        // Another thread may have chosen meanwhile.
        if CHOSEN.load(Ordering::Relaxed) == chosen {
            return;
        }
    }
}

/// A quarter: the database may take half, and a program makes its own copy of a result.
fn default_bytes() -> u64 {
    let machine = DatabaseParams::machine_memory_bytes().unwrap_or(MACHINE_BYTES);
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let left = left_by_ulimit(&read("/proc/self/limits"), &read("/proc/self/status"));
    let left = left.map_or(u64::MAX, |left| left.saturating_add(used_bytes()));
    (machine.min(left) / 4).max(LIMIT_MIN_BYTES)
}

/// The bytes that the process may still allocate under `ulimit -d` and `ulimit -v`.
fn left_by_ulimit(limits: &str, status: &str) -> Option<u64> {
    let number = |text: &str, name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<u64>().ok()
    };
    let left = |(limit, used_kib)| {
        Some(number(limits, limit)?.saturating_sub(number(status, used_kib)? << 10))
    };
    let pairs = [("Max data size", "VmData:"), ("Max address space", "VmSize:")];
    pairs.into_iter().filter_map(left).min()
}

fn used_bytes() -> u64 {
    METERED.load(Ordering::Relaxed) + status::heap_bytes()
}

#[cold]
pub(crate) fn exceeded() -> Error {
    if allowance::is_in_force() {
        return allowance::Allowance::exceeded();
    }
    let message = format!(
        "statement cancelled: it exceeds this process's memory limit for SQL ({} MiB). Process \
         fewer rows at a time, close sessions that hold temporary tables, or raise the limit with \
         PRAGMA memory_limit = BYTES",
        limit_bytes() >> 20
    );
    Error::new(ErrorKind::Memory, message)
}

/// Counts memory against the limit, until it is dropped.
#[derive(Default)]
pub(crate) struct Meter {
    bytes: u64,
    /// Its part of [`METERED`].
    reported: u64,
}

impl Meter {
    /// Counts a row before it is copied.
    #[inline]
    pub(crate) fn gather<'v>(
        &mut self,
        values: impl Iterator<Item = SqlValue<'v>>,
        mut keep: impl FnMut(SqlValue<'static>),
    ) -> Result<(), Error> {
        self.add(GATHERED_ROW_BYTES)?;
        for value in values {
            self.add(size_of::<SqlValue<'_>>() as u64 + length(&value))?;
            keep(value.into_owned());
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn add(&mut self, bytes: u64) -> Result<(), Error> {
        self.bytes += bytes;
        if self.bytes < self.reported + STEP_BYTES { Ok(()) } else { self.report() }
    }

    #[cold]
    fn report(&mut self) -> Result<(), Error> {
        // The program may have lowered its ulimit, or used much of it, since the last look.
        if self.reported < LIMIT_MIN_BYTES && self.bytes >= LIMIT_MIN_BYTES {
            enforce();
        }
        METERED.fetch_add(self.bytes - self.reported, Ordering::Relaxed);
        allowance::charge((self.bytes - self.reported) as i64);
        self.reported = self.bytes;
        let has_room = used_bytes() <= limit_bytes() && allowance::has_room(0);
        if has_room { Ok(()) } else { Err(exceeded()) }
    }

    #[inline]
    fn lower_to(&mut self, bytes: u64) {
        self.bytes = self.bytes.min(bytes);
        if self.reported > self.bytes {
            METERED.fetch_sub(self.reported - self.bytes, Ordering::Relaxed);
            allowance::charge(-((self.reported - self.bytes) as i64));
            self.reported = self.bytes;
        }
    }
}

impl Drop for Meter {
    #[inline]
    fn drop(&mut self) {
        self.lower_to(0);
    }
}

/// An estimate of the memory of a transaction's writes.
#[derive(Default)]
pub(crate) struct Uncommitted {
    pub(crate) meter: Meter,
    /// The bytes and the records of the transaction before the running statement.
    before: (u64, usize),
    /// The rows that the running statement has changed or proposed, at the last look.
    progress: u64,
    /// The rows that it was charged for.
    rows: u64,
    /// Its new records take at least this much of the write set.
    inserted_bytes: u64,
}

impl Uncommitted {
    pub(crate) fn bytes(&self) -> u64 {
        self.meter.bytes
    }

    /// After a rollback to a state that had these bytes.
    #[inline]
    pub(crate) fn lower_to(&mut self, bytes: u64) {
        self.meter.lower_to(bytes);
    }

    /// `records` is the number that the transaction has written so far.
    #[inline]
    pub(crate) fn begin_statement(&mut self, records: usize) {
        self.before = (self.meter.bytes, records);
        (self.progress, self.rows, self.inserted_bytes) = (0, 0, 0);
    }

    /// Keeps the bytes of the records that are new to the transaction: a row that is written again
    /// and again takes its memory once.
    #[inline]
    pub(crate) fn end_statement(&mut self, records: usize) {
        let (bytes, new) = (self.before.0, records.saturating_sub(self.before.1) as u64);
        if new < self.rows {
            self.meter.lower_to(bytes + self.meter.bytes.saturating_sub(bytes) / self.rows * new);
        }
    }

    /// Counts a row that SQLite has given to a table, with the arguments of that call.
    #[inline]
    pub(crate) fn count(
        &mut self,
        target: Target<'_>,
        writing: &Writing,
        arguments: &[Argument<'_>],
    ) -> Result<(), Error> {
        let progress = writing.changed_rows + writing.proposed.as_ref().map_or(0, Vec::len) as u64;
        let is_ignoring = writing.on_violation == OnViolation::Ignore;
        if std::mem::replace(&mut self.progress, progress) == progress && is_ignoring {
            return Ok(());
        }
        let (table, mut bytes, mut stored) = (target.table, 0, INSERT_HEAD_BYTES);
        for (argument, column) in arguments.iter().skip(2).zip(&table.columns[..table.visible]) {
            let value = argument.value();
            bytes += size_of::<SqlValue<'_>>() as u64 + length(&value);
            // The text of a date or of JSON is longer than the value that is stored.
            if column.is_text() || matches!(value, SqlValue::Blob(_)) {
                stored += length(&value);
            }
        }
        let is_insert = arguments.len() > 1 && arguments[0].value() == SqlValue::Null;
        if is_insert && writing.proposed.is_none() && writing.on_violation != OnViolation::Replace {
            self.inserted_bytes += stored;
        }
        if self.inserted_bytes > WRITE_SET_BYTES {
            let (bytes, limit_bytes) = (self.inserted_bytes, WRITE_SET_BYTES);
            return Err(engine(CommitError::TooLarge { bytes, limit_bytes }));
        }
        self.rows += 1;
        let copies = 1 + u64::from(writing.written.is_some());
        self.meter.add(copies * (WRITTEN_ROW_BYTES + bytes))
    }
}

#[inline]
pub(crate) fn length(value: &SqlValue<'_>) -> u64 {
    match value {
        SqlValue::Text(text) => text.len() as u64,
        SqlValue::Blob(bytes) => bytes.len() as u64,
        _ => 0,
    }
}
