//! A schema change while the database is open. It is an entry of the log, and writes no record.
//!
//! ```text
//!   caller's thread   prepare: build indexes, convert records; commits go on
//!   log writer        entry into the log -> switch in memory -> schema file -> publish
//! ```
//!
//! The change counts once the schema file names its log index. Until then its entry is *void*: it
//! is the last of the log, opening ignores it, and the next commit replaces it. Opening starts from
//! a checkpoint under that checkpoint's schema, and makes the changes again as it replays the log.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use quorate_engine::{Applier, Index, SchemaChangeError, Unwritten};
use quorate_log::{Disk, Log, LogError};
use quorate_schema::Dictionary;

use crate::schema::Schema;

/// The start of a change's entry. A write set starts with its version, a small number.
const HEAD: &[u8] = b"// A change of the schema\n";

/// Opening makes a long change again, so it counts as this fraction of the data in the log. A few
/// of them make a checkpoint due.
const LONG_CHANGE_PARTS: u64 = 8;

/// A request for a schema change, sent to the log writer's thread.
#[derive(Debug)]
pub(crate) struct SchemaChange {
    /// The digest of the schema that is to be changed.
    pub(crate) from: u128,
    pub(crate) entry: Vec<u8>,
    /// The result of [`dictionary_after`].
    pub(crate) to: Arc<Dictionary>,
    /// The result of [`weight_bytes`], from before the preparation.
    pub(crate) weight_bytes: u64,
    pub(crate) condition: Option<Unwritten>,
    pub(crate) answer: SyncSender<Result<Index, SchemaChangeError>>,
}

/// The schema file, and its content.
#[derive(Debug)]
pub(crate) struct SchemaFile {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) schema: Schema,
}

impl SchemaFile {
    /// Makes the change at `index` count. After an error it may or may not.
    pub(crate) fn switch_schema(
        &mut self,
        log: &mut Log,
        to: &Dictionary,
        index: Index,
    ) -> Result<(), LogError> {
        let schema = self.schema.changed(to, index);
        schema.keep(None, &*self.disk, log, &[])?;
        self.schema = schema;
        Ok(())
    }
}

/// The entry of a change to `wanted`.
pub(crate) fn entry_of(wanted: &Dictionary) -> Vec<u8> {
    [HEAD, wanted.to_ddl().as_bytes()].concat()
}

/// True if an entry of the log is a schema change.
pub(crate) fn is_change(entry: &[u8]) -> bool {
    entry.starts_with(HEAD)
}

/// The dictionary to which a change's entry converts data of the dictionary `before`. Classes and
/// fields keep their numbers, because connections remember them. None if the entry is unreadable,
/// or the result exceeds the limits of a schema.
pub(crate) fn dictionary_after(before: &Dictionary, entry: &[u8]) -> Option<Dictionary> {
    let wanted = Dictionary::parse(std::str::from_utf8(entry.strip_prefix(HEAD)?).ok()?).ok()?;
    Some(wanted.numbered_like(&before.as_stored())?.seen_by(before))
}

/// How many bytes of write sets take about as long to replay as an unprepared change.
pub(crate) fn weight_bytes(applier: &Applier, entry: &[u8], to: &Arc<Dictionary>) -> u64 {
    let data_bytes = if applier.is_quick_to_switch(to) { 0 } else { applier.used_bytes() };
    entry.len() as u64 + data_bytes / LONG_CHANGE_PARTS
}

/// One past the last entry of the log that counts, if the newest change is at `since`. In a part of
/// a damaged log, an older change at the end may have been void too.
pub(crate) fn end_of(log: &Log, since: Index) -> u64 {
    let (first, end) = log.range();
    let is_void = |(_, _, entry): (u64, u64, Vec<u8>)| is_change(&entry);
    let may_be_void = first < end && end - 1 != since.0;
    let last = may_be_void.then(|| log.entries(end - 1).next()).flatten();
    end - u64::from(last.is_some_and(|last| last.is_ok_and(is_void)))
}
