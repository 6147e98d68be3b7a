//! Making backups, while commits go on.

use std::fmt;
use std::io::{self, BufWriter, Write};

use quorate_engine::{Database, Index, Tap, Tapped, WriteSet};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Writer;
use tracing::warn;

use super::frame::{FrameWriter, Kind, PLAIN};
use super::{BackupError, BackupInfo};
use crate::schema_change::is_change;
use crate::{LogWriter, pieces_of};

/// Writes a full backup of `database` at its newest log index, without its `local` classes. Pass
/// the `log_writer` if the database is on disk.
///
/// Blocks until everything is written, and flushes `to`; a file is not synced. Commits continue
/// meanwhile, and the versions that they replace stay in memory until the backup is done.
///
/// # Errors
///
/// [`BackupError::Write`].
pub fn backup(
    database: &Database,
    log_writer: Option<&LogWriter>,
    to: impl Write,
) -> Result<BackupInfo, BackupError> {
    let image = database.applier().image_stream();
    sync_log(log_writer);
    let info = BackupInfo {
        name: database.name().to_owned(),
        since: None,
        index: image.index(),
        state_hash: image.state_hash(),
    };
    let mut frames = begin(image.dictionary(), &info, to)?;
    for piece in pieces_of(image) {
        frames.put(Kind::Piece, piece.as_ref())?;
    }
    frames.finish()?;
    Ok(info)
}

/// An increment will continue from the image, so a power cut must not lose commits that are in it.
/// If the disk has failed, the backup is needed all the more.
fn sync_log(log_writer: Option<&LogWriter>) {
    if let Some(Err(error)) = log_writer.map(LogWriter::sync_log) {
        warn!(%error, "fsync failed, so the backup may contain commits that are not on disk");
    }
}

/// As [`backup`], for a destination that the database cannot rely on to be quick: the backup fails
/// if commits need the memory of the versions that it holds.
///
/// # Errors
///
/// [`BackupError::Write`], with [`io::ErrorKind::OutOfMemory`] in that case.
pub fn backup_giving_way(
    database: &Database,
    log_writer: Option<&LogWriter>,
    to: impl Write,
) -> Result<BackupInfo, BackupError> {
    backup_of_tap(database, database.applier().image_tap(), log_writer, to)
}

/// [`backup_giving_way`], of an [image tap](quorate_engine::Applier::image_tap) that the caller has
/// opened.
#[doc(hidden)]
pub fn backup_of_tap(
    database: &Database,
    mut tap: Tap,
    log_writer: Option<&LogWriter>,
    to: impl Write,
) -> Result<BackupInfo, BackupError> {
    let gave_way = || io::Error::from(io::ErrorKind::OutOfMemory);
    sync_log(log_writer);
    let (index, state_hash) = tap.image_state().ok_or_else(gave_way)?;
    let info = BackupInfo { name: database.name().to_owned(), since: None, index, state_hash };
    let mut frames = begin(tap.dictionary(), &info, to)?;
    loop {
        match tap.take() {
            Tapped::Piece(piece) => frames.put(Kind::Piece, &piece)?,
            Tapped::Idle => break,
            _ => return Err(gave_way().into()),
        }
    }
    frames.finish()?;
    Ok(info)
}

/// Writes an increment: all transactions committed after log index `since`, up to now. The log has
/// every transaction that is newer than the older of the two checkpoints.
///
/// Blocks as [`backup`] does. Commits wait for a few milliseconds while each part of the log is
/// read.
///
/// # Errors
///
/// [`BackupError`].
pub fn backup_since(
    database: &Database,
    log_writer: &LogWriter,
    since: Index,
    to: impl Write,
) -> Result<BackupInfo, BackupError> {
    let image = database.applier().image_stream();
    let (index, state_hash) = (image.index(), image.state_hash());
    let dictionary = image.dictionary().clone(); // the database's may change meanwhile
    drop(image); // only its numbers are needed; it would keep old versions in memory
    if since > index {
        return Err(BackupError::Ahead { since, newest: index });
    }
    log_writer.sync_log()?;
    let (first, end) = log_writer.logged();
    let first = if first == end { index.next() } else { first };
    let info =
        BackupInfo { name: database.name().to_owned(), since: Some(since), index, state_hash };
    let mut frames = begin(&dictionary, &info, to)?;
    // Include the transaction at `since`: a restore identifies the history by it.
    let mut next = since;
    if !(first..end).contains(&since) {
        put_id(&mut frames, database, since)?;
        next = since.next();
    }
    while next <= index {
        let entries = log_writer.read_log(next)?;
        if entries.first().is_none_or(|(found, _)| *found != next.0) {
            return Err(BackupError::TooOld { since, first });
        }
        for (found, write_set) in entries.into_iter().take_while(|(found, _)| *found <= index.0) {
            next = Index(found + 1);
            if !write_set.is_empty() && !is_change(&write_set) {
                put_write_set(&mut frames, Index(found), &write_set)?;
            } else if Index(found) == since {
                put_id(&mut frames, database, since)?;
            } else {
                // An empty entry stands for the backup from which the database was restored. An
                // increment does not reach across that, nor across a schema change.
                return Err(BackupError::TooOld { since, first: next });
            }
        }
    }
    frames.finish()?;
    Ok(info)
}

/// Writes an increment from the log of a cluster's node. Each later log index must be put, in
/// order.
pub struct Increment<W: Write> {
    frames: FrameWriter<BufWriter<W>>,
    info: BackupInfo,
}

impl<W: Write> Increment<W> {
    /// Begins the increment from `since`, which had the state hash `base_hash`, up to the present
    /// state of `database`.
    pub fn begin(
        database: &Database,
        since: Index,
        base_hash: u128,
        to: W,
    ) -> Result<Self, BackupError> {
        let image = database.applier().image_stream();
        let info = BackupInfo {
            name: database.name().to_owned(),
            since: Some(since),
            index: image.index(),
            state_hash: image.state_hash(),
        };
        let mut frames = begin(image.dictionary(), &info, to)?;
        put_indexed(&mut frames, Kind::Item, since, &base_hash.to_le_bytes())?;
        Ok(Self { frames, info })
    }

    /// Adds a transaction.
    pub fn put_transaction(&mut self, index: Index, write_set: &[u8]) -> io::Result<()> {
        put_write_set(&mut self.frames, index, write_set)
    }

    /// Adds any other item, with the writes of its calls.
    pub fn put_item(&mut self, index: Index, write_set: Option<&[u8]>) -> io::Result<()> {
        put_indexed(&mut self.frames, Kind::Item, index, write_set.unwrap_or_default())
    }

    /// Ends and flushes the increment.
    pub fn finish(self) -> io::Result<BackupInfo> {
        self.frames.finish()?;
        Ok(self.info)
    }
}

impl<W: Write> fmt::Debug for Increment<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Increment").field("info", &self.info).finish_non_exhaustive()
    }
}

fn put_write_set<W: Write>(
    frames: &mut FrameWriter<W>,
    index: Index,
    write_set: &[u8],
) -> io::Result<()> {
    put_indexed(frames, Kind::WriteSet, index, write_set)
}

fn put_indexed<W: Write>(
    frames: &mut FrameWriter<W>,
    kind: Kind,
    index: Index,
    write_set: &[u8],
) -> io::Result<()> {
    let mut body = Writer::with_capacity(8 + write_set.len());
    body.u64(index.0);
    body.raw(write_set);
    frames.put(kind, body.as_slice())
}

/// Writes the id of a transaction that is no longer in the log, if the id is still known.
fn put_id<W: Write>(
    frames: &mut FrameWriter<W>,
    database: &Database,
    index: Index,
) -> io::Result<()> {
    match database.applier().transaction_at(index) {
        Some(id) => put_write_set(frames, index, &WriteSet::name_only(id)),
        None => Ok(()),
    }
}

fn begin<W: Write>(
    dictionary: &Dictionary,
    info: &BackupInfo,
    to: W,
) -> Result<FrameWriter<BufWriter<W>>, BackupError> {
    let mut frames = FrameWriter::begin(BufWriter::with_capacity(1 << 16, to), PLAIN)?;
    let mut head = Writer::new();
    head.str(&info.name);
    head.str(&dictionary.to_kept_ddl());
    head.u8(u8::from(info.since.is_some()));
    head.u64(info.since.unwrap_or_default().0);
    head.u64(info.index.0);
    head.u128(info.state_hash);
    frames.put(Kind::Head, head.as_slice())?;
    Ok(frames)
}
