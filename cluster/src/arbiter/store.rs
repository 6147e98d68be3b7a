//! The records on disk: two files that are only ever replaced whole, so that no write is torn.
//!
//! ```text
//!   records   generation g, and all records
//!   recent    generation g, and the records that have changed since; an empty one is removed
//! ```
//!
//! A commit replaces `recent`. If that would grow long, it first replaces `records` with a higher
//! generation, which makes the old `recent` void. Both are [placed] files, which can be told from
//! their copies. Each commit makes a new file, so even a copy that is written over it shows.
//!
//! A record may be lost, but must never go back. So if either file is missing, damaged or a copy,
//! all records are forgotten. A snapshot of the whole disk cannot be noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use quorate_log::{Disk, Folder};
use quorate_schema::bytes::{Malformed, Reader, Writer};
use tracing::warn;

use super::wire::read_record;
use crate::storage::placed;
use crate::text::printable;

pub(super) const RECORDS: &str = "records";
pub(super) const RECENT: &str = "recent";
const LOCK: &str = "lock";

/// All that the folder may hold. It may be the root of a disk of its own.
const NAMES: [&str; 5] = [RECORDS, RECENT, LOCK, "unfinished", "lost+found"];

const MAGIC: u64 = u64::from_le_bytes(*b"QUORARB1");

/// The most pairs in `recent`: up to 35 KiB.
pub(super) const RECENT_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// A longer file is not read. 16 384 records take up to 4.5 MB.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Records by pair. Among changes, an empty record removes the pair.
pub(super) type Records = BTreeMap<u128, Vec<u8>>;

/// The files of an arbiter.
#[derive(Debug)]
pub(super) struct Store {
    disk: Box<dyn Disk>,
    /// Where to take the lock again if its file is deleted.
    path: Option<PathBuf>,
    /// The highest generation that may be on disk.
    generation: u64,
    /// The pairs in `recent`. `None` if the files may differ from the committed records, so that
    /// both have to be replaced.
    recent: Option<BTreeSet<u128>>,
}

impl Store {
    /// Locks the folder, and returns its records.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Records)> {
        let path = std::path::absolute(path)?;
        let (store, records) = Self::on(Box::new(lock(&path)?))?;
        Ok((Self { path: Some(path), ..store }, records))
    }

    pub(super) fn on(disk: Box<dyn Disk>) -> io::Result<(Self, Records)> {
        // A file's content is synced before it gets its name, and this syncs the names.
        let names = disk.names()?;
        let present: Vec<_> =
            names.iter().filter(|it| [RECORDS, RECENT].contains(&&***it)).collect();
        let (generation, records) = match load(&*disk)? {
            Ok(loaded) => loaded,
            Err(_) if present.is_empty() => Default::default(),
            Err(why) => {
                warn!(
                    "discarded all records, because they may be outdated: {why}. A pair cannot \
                     survive a failure until both of its nodes are running and it has registered \
                     again"
                );
                // Or a later start might trust them, after an error that has passed.
                present.into_iter().try_for_each(|name| disk.remove(name))?;
                disk.names()?;
                Default::default()
            }
        };
        Ok((Self { disk, path: None, generation, recent: None }, records))
    }

    /// Whether the files may differ from the committed records. A commit repairs them.
    pub(super) fn needs_repair(&mut self) -> bool {
        if self.recent.is_some() && !self.disk.missing().is_empty() {
            warn!(
                "files in the arbiter's data directory were deleted, and are being written again"
            );
            self.recent = None;
        }
        self.recent.is_none()
    }

    /// Stores `changes`. `committed` returns the present records of some pairs, or of all.
    ///
    /// # Errors
    ///
    /// Those of the disk. Until a commit succeeds, the files may or may not hold the changes.
    pub(super) fn commit(
        &mut self,
        changes: &Records,
        committed: impl Fn(Option<&BTreeSet<u128>>) -> Records,
    ) -> io::Result<()> {
        self.needs_repair();
        let mut recent = self.recent.take();
        recent.iter_mut().for_each(|pairs| pairs.extend(changes.keys()));
        let recent = recent.filter(|pairs| pairs.len() <= RECENT_MAX);
        let mut records = committed(recent.as_ref());
        records.extend(changes.clone());
        if recent.is_none() {
            self.lock_again()?;
            self.generation += 1;
            records.retain(|_, record| !record.is_empty());
            self.write(RECORDS, std::mem::take(&mut records))?;
        }
        self.write(RECENT, records)?;
        if !self.disk.missing().is_empty() {
            return Err(io::Error::other("its files were deleted"));
        }
        self.recent = Some(recent.unwrap_or_default());
        Ok(())
    }

    fn write(&self, name: &str, records: Records) -> io::Result<()> {
        let mut writer = Writer::new();
        writer.u64(MAGIC);
        writer.u64(self.generation);
        for (pair, record) in records {
            writer.u128(pair);
            writer.bytes(&record);
        }
        placed::write(&*self.disk, name, writer.as_slice())
    }

    /// Without its file the lock keeps no second arbiter out, and the folder may be gone too.
    fn lock_again(&mut self) -> io::Result<()> {
        if let Some(path) = &self.path
            && self.disk.missing().iter().any(|name| name == LOCK)
        {
            self.disk = Box::new(lock(path)?);
            // A `recent` that is found there must count as older than the next `records`.
            let found = read(&*self.disk, RECENT)?.map_or(0, |(generation, _)| generation);
            self.generation = self.generation.max(found);
        }
        Ok(())
    }
}

/// Leaves a folder that holds anything else as it is.
fn lock(path: &Path) -> io::Result<Folder> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        entries => {
            for entry in entries? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                let is_file = entry.file_type()?.is_file();
                if !NAMES.contains(&&*name) || !is_file && name != "lost+found" {
                    let why =
                        format!("it contains {}, which is not an arbiter's file", printable(&name));
                    return Err(io::Error::new(ErrorKind::AlreadyExists, why));
                }
            }
        }
    }
    Folder::open(path).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => {
            io::Error::new(ErrorKind::AlreadyExists, "another arbiter uses it")
        }
        _ => error,
    })
}

/// The generation and the records of a file, or the reason not to trust it.
type Loaded = Result<(u64, Records), String>;

fn load(disk: &dyn Disk) -> io::Result<Loaded> {
    Ok(match (read(disk, RECORDS)?, read(disk, RECENT)?) {
        (Err(why), _) | (_, Err(why)) => Err(why),
        (Ok((generation, _)), Ok((of_recent, _))) if of_recent > generation => {
            Err(format!("the file {RECORDS} is older than the file {RECENT}"))
        }
        (Ok((generation, mut records)), Ok((of_recent, recent))) => {
            if of_recent == generation {
                records.extend(recent);
            }
            records.retain(|_, record| !record.is_empty());
            Ok((generation, records))
        }
    })
}

/// A file that cannot be opened, as for lack of permission, is an error and no damage.
fn read(disk: &dyn Disk, name: &str) -> io::Result<Loaded> {
    let distrusted = |why: &str| Err(format!("the file {name} {why}"));
    let bytes = match disk.open(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(distrusted("is missing")),
        file => file?.bytes()?,
    };
    if bytes > FILE_BYTES_MAX {
        return Ok(distrusted("is damaged"));
    }
    Ok(match placed::read(disk, name) {
        Ok(Some(Ok(found))) if found.is_copy => distrusted("is a copy, or was restored"),
        Ok(Some(Ok(found))) => decode(&found.content).or_else(|_| distrusted("is damaged")),
        Ok(_) => distrusted("is damaged"),
        Err(error) => distrusted(&format!("cannot be read ({error})")),
    })
}

fn decode(content: &[u8]) -> Result<(u64, Records), Malformed> {
    let mut reader = Reader::new(content);
    let (magic, generation) = (reader.u64()?, reader.u64()?);
    if magic != MAGIC || generation > u64::MAX / 2 {
        return Err(reader.malformed("unsupported file format"));
    }
    let mut records = Records::new();
    while reader.remaining() > 0 {
        records.insert(reader.u128()?, read_record(&mut reader)?.to_vec());
    }
    Ok((generation, records))
}
