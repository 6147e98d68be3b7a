//! The limit on the memory that SQL takes outside of the database.
//!
//! The limit is one for the process, since many statements at once can end it as well as one.
//! SQLite enforces it on its own heap: sorts, temporary tables, recursion, aggregates and values.
//! Rows that this crate gathers, and rows that wait for their commit, are counted by a [`Meter`].
//! A session that a node runs for a client also has a limit of its own, in `allowance`.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate::DatabaseParams;

use crate::{Error, ErrorKind, SqlValue, account, status};

/// The engine's limit on the writes of one transaction.
pub(crate) const WRITE_SET_BYTES: u64 = 128 << 20;
/// One session may take this part of the process's limit.
const SHARES: u64 = 4;
/// With less, SQLite might have no room for the statement that raises the limit again.
pub(crate) const LIMIT_MIN_BYTES: u64 = 16 << 20;
/// The memory of a machine that does not tell.
const MACHINE_BYTES: u64 = 16 << 30;
/// A meter reports in steps of this size, so that small statements touch nothing shared.
const STEP_BYTES: u64 = 1 << 20;
/// The cost of a gathered row, and of a written one, beside its values.
pub(crate) const GATHERED_ROW_BYTES: u64 = 64;
pub(crate) const WRITTEN_ROW_BYTES: u64 = 256;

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

/// The limit of each allowance.
pub(crate) fn allowance_bytes() -> u64 {
    start();
    (limit_bytes() / SHARES).max(LIMIT_MIN_BYTES)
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
    if account::is_in_force() {
        return allowance_exceeded();
    }
    let message = format!(
        "statement cancelled: it exceeds this process's memory limit for SQL ({} MiB). Process \
         fewer rows at a time, close sessions that hold temporary tables, or raise the limit with \
         PRAGMA memory_limit = BYTES",
        limit_bytes() >> 20
    );
    Error::new(ErrorKind::Memory, message)
}

pub(crate) fn allowance_exceeded() -> Error {
    let message = format!(
        "statement cancelled: it needs more memory than the node allows (at most {} MiB). \
         Process fewer rows at a time, or first run PRAGMA memory_limit = 0, which moves the \
         session to a copy of the data",
        allowance_bytes() >> 20
    );
    Error::new(ErrorKind::Memory, message)
}

/// Counts memory against the limit, until it is dropped.
#[derive(Default)]
pub(crate) struct Meter {
    pub(crate) bytes: u64,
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
        account::charge((self.bytes - self.reported) as i64);
        self.reported = self.bytes;
        let has_room = used_bytes() <= limit_bytes() && account::has_room(0);
        if has_room { Ok(()) } else { Err(exceeded()) }
    }

    #[inline]
    pub(crate) fn lower_to(&mut self, bytes: u64) {
        self.bytes = self.bytes.min(bytes);
        if self.reported > self.bytes {
            METERED.fetch_sub(self.reported - self.bytes, Ordering::Relaxed);
            account::charge(-((self.reported - self.bytes) as i64));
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

#[inline]
pub(crate) fn length(value: &SqlValue<'_>) -> u64 {
    match value {
        SqlValue::Text(text) => text.len() as u64,
        SqlValue::Blob(bytes) => bytes.len() as u64,
        _ => 0,
    }
}
