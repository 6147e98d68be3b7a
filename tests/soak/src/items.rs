//! The large class: records of 200 bytes, their loading, and the timed writer that updates them.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{Access, Database, Dictionary, Error, Handle, Isolation, Transaction, Value};
use quorate_kills::node::until_done;
use quorate_kills::work;
use quorate_kit::{Result, Trouble};

use crate::protocol::{Meter, PROCESSES_MAX};

/// The size of an item's fields.
pub(crate) const ITEM_BYTES: u64 = 200;

const BODY_BYTES: usize = ITEM_BYTES as usize - 2 * size_of::<u64>();

/// A write set takes this much for each insertion beside the record, and less than this once.
const INSERTION_BYTES: u64 = 8;
const HEAD_BYTES: u64 = 1_024;

/// Threads that load at once, so that encoding, syncing and applying overlap.
const LOADERS: usize = 3;

/// A prime, so that the timed writer visits all of its items, far apart.
const STRIDE: u64 = 7919;

/// The most items that a transaction of `mib` can hold.
pub(crate) fn most_in(mib: u64) -> u64 {
    (mib << 20) / ITEM_BYTES
}

/// The number of items that make a transaction of just under `mib`. Added fields change it.
pub(crate) fn filling(database: &Database, mib: u64) -> std::result::Result<u64, Error> {
    let mut connection = database.connect()?;
    let trial = connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
    let item = trial.record(put(&trial, u64::MAX - 1..u64::MAX)?[0])?.expect("it was inserted");
    Ok(((mib << 20) - HEAD_BYTES) / (item.view().image().len() as u64 + INSERTION_BYTES))
}

/// The classes of the checked writers, and the large class.
pub(crate) fn dictionary(renames: bool) -> Result<Dictionary> {
    let body = if renames { "content was body" } else { "body" };
    let item = format!(
        "class Item {{ unsigned<8> number; unsigned<8> stamp; binary<{BODY_BYTES}> {body};
                       unique tree<number> by_number; }};"
    );
    let all = work::dictionary().and_then(|checked| checked.including(&item));
    all.map_err(Trouble::doing("the classes"))
}

/// Inserts items in transactions of `each`, and returns how many commits had to be repeated.
pub(crate) fn insert(database: &Database, keys: Range<u64>, each: u64) -> Result<u64> {
    let (next, repeats) = (AtomicU64::new(keys.start), AtomicU64::new(0));
    let load = || loop {
        let first = next.fetch_add(each, Relaxed);
        if first >= keys.end {
            return Ok(());
        }
        let mut attempts = 0;
        until_done(|| {
            attempts += 1;
            insert_once(database, first..keys.end.min(first + each))
        })?;
        repeats.fetch_add(attempts - 1, Relaxed);
    };
    thread::scope(|scope| {
        let loaders = [(); LOADERS].map(|()| scope.spawn(load));
        let panicked = |_| Trouble::new("a loader panicked");
        loaders.into_iter().try_for_each(|loader| loader.join().map_err(panicked)?)
    })?;
    Ok(repeats.into_inner())
}

/// Does nothing if the items are there: then an earlier attempt was in doubt.
fn insert_once(database: &Database, keys: Range<u64>) -> std::result::Result<(), Error> {
    database.transact(Isolation::Snapshot, |transaction| {
        if transaction.find_record("Item", "by_number", &[keys.start.into()])?.is_some() {
            return Ok(());
        }
        put(transaction, keys.clone()).map(drop)
    })
}

fn put(transaction: &Transaction<'_>, keys: Range<u64>) -> std::result::Result<Vec<Handle>, Error> {
    let item = transaction.dictionary().class_by_name("Item").expect("it is declared");
    let body = if item.field("content").is_some() { "content" } else { "body" };
    let rows = keys.map(|key| {
        let stamp = key.wrapping_mul(0x9e37_79b9_7f4a_7c15); // unordered, for a new index
        [key.into(), stamp.into(), Value::Bytes(stamp.to_le_bytes().repeat(BODY_BYTES / 8))]
    });
    transaction.insert_many("Item", &["number", "stamp", body], rows)
}

/// The number of items.
pub(crate) fn count(database: &Database) -> Result<u64> {
    let mut connection = database.connect().map_err(Trouble::new)?;
    let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Trouble::new)?;
    Ok(reader.scan("Item").map_err(Trouble::new)?.count() as u64)
}

/// The counters behind a [`Meter`].
#[derive(Debug, Default)]
pub(crate) struct Gauges {
    commits: AtomicU64,
    wait_ms: AtomicU64,
    stall_ms: AtomicU64,
}

impl Gauges {
    pub(crate) fn read(&self) -> Meter {
        let (wait_ms, stall_ms) = (self.wait_ms.load(Relaxed), self.stall_ms.load(Relaxed));
        let sync_ms = quorate_syncs::longest_ms();
        Meter { commits: self.commits.load(Relaxed), wait_ms, stall_ms, sync_ms }
    }

    pub(crate) fn reset(&self) {
        self.wait_ms.store(0, Relaxed);
        self.stall_ms.store(0, Relaxed);
        quorate_syncs::forget();
    }

    /// Measures for ever by how much the machine prolongs a short sleep.
    pub(crate) fn watch_machine(&self) {
        const SLEEP: Duration = Duration::from_millis(10);
        loop {
            let start = Instant::now();
            thread::sleep(SLEEP);
            let late = start.elapsed().saturating_sub(SLEEP);
            self.stall_ms.fetch_max(late.as_millis() as u64, Relaxed);
        }
    }
}

/// The timed writer of a process: updates one item after another until it must rest. No other
/// writer has its items, so it never waits for a conflict.
pub(crate) fn update(
    database: &Database,
    (process, items): (usize, u64),
    gauges: &Gauges,
    rests: &AtomicBool,
) -> Result<()> {
    let writers = PROCESSES_MAX as u64;
    while !rests.load(Relaxed) {
        let (start, step) = (Instant::now(), gauges.commits.load(Relaxed));
        let key = step * STRIDE % (items / writers) * writers + process as u64;
        until_done(|| {
            database.transact(Isolation::Snapshot, |transaction| {
                let found = transaction.find_record("Item", "by_number", &[key.into()])?;
                let missing = || Error::Application(format!("item {key} is missing").into());
                transaction.update_fields(found.ok_or_else(missing)?.0, &[("stamp", step.into())])
            })
        })?;
        gauges.wait_ms.fetch_max(start.elapsed().as_millis() as u64, Relaxed);
        gauges.commits.fetch_add(1, Relaxed);
    }
    Ok(())
}
