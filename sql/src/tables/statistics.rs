//! What a session knows of the data: the sizes of tables, and samples of the columns in conditions.
//!
//! All of it is read in the statement's own transaction, and none of it is certified. A statement
//! is compiled before that begins, so it is compiled once more if its plan lacked something.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::rc::Rc;

use foldhash::HashMap;
use foldhash::quality::FixedState;
use quorate::schema::ClassDef;
use quorate::{Record, Transaction, Value};

use super::keys::{Key, put_column, read};
use super::{Table, TableColumn};
use crate::SqlValue;

pub(crate) const SAMPLED_ROWS: u64 = 1024;
const HASHED_BYTES: usize = 512;
/// The values that are kept of a sample, to try literals on, and the bytes of each.
const KEPT_VALUES: usize = 128;
const KEPT_BYTES: usize = 64;
/// A value with this share makes a column skewed.
const DOMINANT: f64 = 0.9;
/// Smaller tables count as equal in size, or a short queue would be planned for again and again.
pub(crate) const FEW_ROWS: u64 = 32;

/// The statistics of one table.
#[derive(Default)]
pub(crate) struct Statistics {
    /// The size at which the samples hold. Plans are made for it.
    pub(crate) rows: Cell<Option<u64>>,
    pub(crate) samples: RefCell<HashMap<usize, Rc<Sample>>>,
    /// The writes of a transaction when they were last counted, and the rows that they added.
    own: Cell<(u64, i64)>,
}

pub(crate) struct Sample {
    /// The different values of the whole column, without NULL.
    pub(crate) distinct: f64,
    /// The share of the rows that `=` finds with a value that is not known yet.
    pub(crate) equal_share: f64,
    /// Nearly all rows have one value.
    pub(crate) is_skewed: bool,
    /// Empty for a column without keys.
    pub(crate) values: Vec<Value>,
}

impl Sample {
    pub(crate) fn new(column: &TableColumn, rows: u64, records: &[Record<'_>]) -> Sample {
        if records.is_empty() {
            let (distinct, values) = (FEW_ROWS as f64 / 2.0, Vec::new());
            return Sample { distinct, equal_share: 1.0 / distinct, is_skewed: false, values };
        }
        let (mut seen, mut key) = (HashMap::<u64, u32>::default(), Vec::new());
        for record in records {
            key.clear();
            match Key::fits(column).then(|| Key::read(column, record)) {
                // Planning must not read through large values.
                Some(Key::Bytes(all)) if all.len() > HASHED_BYTES => {
                    key.extend(&all[..HASHED_BYTES])
                }
                Some(Key::Null) => continue,
                None if read(column, record) == SqlValue::Null => continue,
                _ => put_column(column, record, &mut key),
            }
            *seen.entry(FixedState::default().hash_one(&key)).or_default() += 1;
        }
        // The estimator of Haas and Stokes: values that came once stand for those that never came.
        let once = seen.values().filter(|times| **times == 1).count() as f64;
        let (size, filled) = (records.len() as f64, f64::from(seen.values().sum::<u32>().max(1)));
        let distinct = filled * seen.len().max(1) as f64
            / (filled - once + once * size / size.max(rows as f64));
        let equal_share = filled / size / distinct;
        let is_skewed = seen.values().any(|times| f64::from(*times) >= size * DOMINANT);
        let value = |record: &Record<'_>| match Key::read(column, record) {
            Key::Bytes(bytes) => Value::Bytes(bytes[..bytes.len().min(KEPT_BYTES)].to_vec()),
            _ => record.view().value(column.path[0]),
        };
        // The steps vary, or they could fall in with a period of the data.
        let parts = records.chunks(records.len().div_ceil(KEPT_VALUES)).enumerate();
        let kept = parts.map(|(at, part)| &part[at % part.len()]).filter(|_| Key::fits(column));
        Sample { distinct, equal_share, is_skewed, values: kept.map(value).collect() }
    }
}

impl Statistics {
    pub(crate) fn forget(&self) {
        self.rows.set(None);
        self.own.take();
        self.samples.take();
    }
}

pub(crate) fn class<'t>(table: &Table, transaction: &Transaction<'t>) -> &'t ClassDef {
    &transaction.dictionary().classes()[table.class.0 as usize]
}

/// Starts the statistics anew if the table has doubled or halved.
pub(crate) fn follow(table: &Table, transaction: &Transaction<'_>) {
    let (statistics, class) = (&table.statistics, class(table, transaction));
    let Ok(stored) = transaction.count_in_snapshot(class) else { return };
    let known = statistics.rows.get().map(|rows| rows.max(FEW_ROWS));
    // Counting the own writes takes time in proportion to them, so it is done ever more rarely.
    let writes = transaction.writes() as u64;
    if writes <= stored.max(FEW_ROWS) / 4 {
        statistics.own.take();
    } else if writes.abs_diff(statistics.own.get().0) > (known.unwrap_or(0) / 4).max(writes / 32) {
        let Ok((rows, _)) = transaction.sample(class, 0) else { return };
        statistics.own.set((writes, rows as i64 - stored as i64));
    }
    let rows = stored.saturating_add_signed(statistics.own.get().1);
    if known.is_none_or(|known| rows >= known * 2 || rows.max(FEW_ROWS) * 2 <= known) {
        statistics.rows.set(Some(rows));
        statistics.samples.take();
    }
}
