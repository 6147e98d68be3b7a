//! Reading backups, and loading them into a database.

use std::fmt;
use std::io::{BufReader, Read};

use quorate_engine::{
    Applier, Database, DatabaseParams, ImageError, Index, Malformed, MemoryBudget, WriteSet,
    dictionary_digest,
};
use quorate_log::Key;
use quorate_schema::Dictionary;
use quorate_schema::bytes::Reader;

use super::frame::{FrameReader, Kind};
use super::sealed::Unsealing;
use super::{BackupInfo, RestoreError};

/// How many write sets are applied between two publications; the database has no readers yet.
const PUBLISH_EVERY: u64 = 4096;

const BUFFER_BYTES: usize = 1 << 16;

/// A backup that is to be restored: a full backup and the increments that follow it.
pub struct Backup<'r> {
    info: BackupInfo,
    dictionary: Dictionary,
    frames: FrameReader<BufReader<Box<dyn Read + 'r>>>,
    increments: Vec<Backup<'r>>,
    up_to: Option<Index>,
    is_encrypted: bool,
    must_fit: bool,
}

impl<'r> Backup<'r> {
    /// Reads the head of a backup; the rest is read when it is restored. Buffering may consume
    /// bytes that follow the backup in `from`.
    ///
    /// # Errors
    ///
    /// [`RestoreError`], if this is not a backup that this release can read.
    pub fn read(from: impl Read + 'r) -> Result<Backup<'r>, RestoreError> {
        Self::begin(Box::new(from), None, BUFFER_BYTES)
    }

    /// As [`Backup::read`], for a backup that may be encrypted. A plain one is read too, so that it
    /// can be restored into an encrypted data directory. Anyone can write a plain backup: where
    /// that matters, ask [`Backup::is_encrypted`].
    ///
    /// # Errors
    ///
    /// [`RestoreError::WrongKey`]; otherwise as [`Backup::read`].
    pub fn read_with_key(from: impl Read + 'r, key: &Key) -> Result<Backup<'r>, RestoreError> {
        Self::begin(Box::new(from), Some(key), BUFFER_BYTES)
    }

    /// As [`Backup::read_with_key`], but it takes no byte from `from` that follows the backup.
    #[doc(hidden)]
    pub fn read_unbuffered(
        from: impl Read + 'r,
        key: Option<&Key>,
    ) -> Result<Backup<'r>, RestoreError> {
        Self::begin(Box::new(from), key, 0)
    }

    /// Restoring fails with [`ImageError::Memory`] if the full backup has more data than commits
    /// could have put into the new database. Otherwise such a database opens, and is full.
    #[doc(hidden)]
    #[must_use]
    pub fn only_if_it_fits(mut self) -> Backup<'r> {
        self.must_fit = true;
        self
    }

    /// Whether this backup and all its increments are encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted && self.increments.iter().all(Backup::is_encrypted)
    }

    fn begin(
        from: Box<dyn Read + 'r>,
        key: Option<&Key>,
        buffer_bytes: usize,
    ) -> Result<Backup<'r>, RestoreError> {
        let frames_of = |from| FrameReader::begin(BufReader::with_capacity(buffer_bytes, from));
        let mut frames = frames_of(from)?;
        let is_encrypted = frames.is_sealed;
        if is_encrypted {
            let key = key.ok_or(RestoreError::KeyNeeded)?;
            frames = frames_of(Box::new(Unsealing::begin(frames, key)?))?;
        }
        let offset = frames.offset();
        let damaged = |why| RestoreError::Damaged { offset, why };
        let (Kind::Head, body) = frames.next()? else {
            return Err(damaged("its header is missing"));
        };
        let (info, ddl) = head(body).map_err(|error| damaged(error.what))?;
        let dictionary = Dictionary::parse_kept(ddl)?;
        Ok(Backup {
            info,
            dictionary,
            frames,
            increments: Vec::new(),
            up_to: None,
            is_encrypted,
            must_fit: false,
        })
    }

    /// Adds an increment, to be restored after this backup and the increments added earlier.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Order`], [`RestoreError::Gap`], [`RestoreError::OtherSchema`].
    pub fn then(mut self, increment: Backup<'r>) -> Result<Backup<'r>, RestoreError> {
        let Some(since) = increment.info.since.filter(|_| self.info.since.is_none()) else {
            return Err(RestoreError::Order);
        };
        let index = self.last();
        if since > index {
            return Err(RestoreError::Gap { index, since });
        }
        if dictionary_digest(&increment.dictionary) != dictionary_digest(&self.dictionary) {
            return Err(RestoreError::OtherSchema);
        }
        self.increments.push(increment);
        Ok(self)
    }

    /// Restores the state at log index `index` instead of the newest state.
    #[must_use]
    pub fn up_to(mut self, index: Index) -> Backup<'r> {
        self.up_to = Some(index);
        self
    }

    /// The contents of the backup's head.
    pub fn info(&self) -> &BackupInfo {
        &self.info
    }

    /// The schema it was made with.
    pub fn dictionary(&self) -> &Dictionary {
        &self.dictionary
    }

    /// The newest transaction in it and its increments.
    fn last(&self) -> Index {
        let all = self.increments.iter().map(|increment| increment.info.index);
        all.fold(self.info.index, Index::max)
    }

    /// Loads the backup into an empty database, which gets its schema. Takes linear time.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]; the database may then hold a part of the backup, and must be discarded.
    #[doc(hidden)]
    pub fn load(mut self, applier: &Applier) -> Result<Index, RestoreError> {
        let (first, last) = (self.info.index, self.last());
        let wanted = self.up_to.unwrap_or(last);
        if self.info.since.is_some() {
            return Err(RestoreError::Order);
        }
        if wanted < first || wanted > last {
            return Err(RestoreError::NotThere { wanted, first, last });
        }
        self.load_image(applier)?;
        for (number, increment) in (1..).zip(self.increments) {
            // Check even an increment that ends before the state already reached: it may belong to
            // another history, and the caller expects its transactions to be restored.
            if increment.info.since <= Some(wanted) {
                let applied = increment.apply(applier, wanted);
                let in_it = |error| RestoreError::Increment { number, error: Box::new(error) };
                applied.map_err(in_it)?;
            }
        }
        applier.publish();
        Ok(applier.applied())
    }

    fn load_image(&mut self, applier: &Applier) -> Result<(), RestoreError> {
        let mut builder = if dictionary_digest(&self.dictionary) == applier.dictionary_digest() {
            applier.image_builder()
        } else {
            applier.image_builder_of(self.dictionary.as_stored().into_owned().into())
        };
        loop {
            let offset = self.frames.offset();
            match self.frames.next()? {
                (Kind::Piece, piece) => builder.push(piece)?,
                (Kind::End, _) => break,
                _ => return Err(misplaced(offset)),
            }
            let most_bytes = Applier::with_reserve(applier.allowed_bytes_for(&builder));
            if self.must_fit && builder.used_bytes() > most_bytes {
                return Err(ImageError::Memory.into());
            }
        }
        applier.adopt_built(builder)?;
        let is_same = applier.applied() == self.info.index;
        if !is_same || applier.state_hash() != self.info.state_hash {
            let why = "its data does not match its header";
            return Err(RestoreError::Damaged { offset: self.frames.offset(), why });
        }
        Ok(())
    }

    /// Applies an increment up to `wanted`, which is not before the applied log index. Histories
    /// that diverged have no later transaction in common, so the transactions already applied show
    /// whether the increment belongs to the same history.
    fn apply(mut self, applier: &Applier, wanted: Index) -> Result<(), RestoreError> {
        let is_tight = MemoryBudget::is_tight();
        let since = self.info.since;
        while let Some((kind, index, write_set)) = self.next_write_set()? {
            let applied = applier.applied();
            if index > wanted {
                return Ok(());
            }
            let refused = |error| RestoreError::WriteSet { index, error };
            if index <= applied && kind == Kind::Item {
                // An item has no id, but the first one has the state hash instead.
                let is_base = Some(index) == since && index == applied;
                if is_base && write_set != applier.state_hash().to_le_bytes() {
                    return Err(RestoreError::OtherHistory { index });
                }
            } else if index <= applied {
                let id = WriteSet::peek_id(write_set).map_err(refused)?;
                // The newest transaction cannot have been forgotten yet.
                if !applier.committed_at(id, index).unwrap_or(index < applied) {
                    return Err(RestoreError::OtherHistory { index });
                }
            } else if index == applied.next() {
                let writes = Some(write_set).filter(|bytes| !bytes.is_empty());
                match kind {
                    Kind::Item => applier.apply_batch(index, writes, &[]).map_err(refused)?,
                    _ => applier.apply(index, write_set).map_err(refused)?,
                }
                if is_tight || index.0 % PUBLISH_EVERY == 0 {
                    applier.publish();
                }
            } else {
                return Err(misplaced(self.frames.offset()));
            }
        }
        let index = self.info.index;
        if applier.applied() == index && applier.state_hash() != self.info.state_hash {
            return Err(RestoreError::OtherHistory { index });
        }
        Ok(())
    }

    /// The next write set of an increment; `None` after the last.
    fn next_write_set(&mut self) -> Result<Option<Step<'_>>, RestoreError> {
        let offset = self.frames.offset();
        match self.frames.next()? {
            (kind @ (Kind::WriteSet | Kind::Item), body) => match body.split_first_chunk() {
                Some((index, write_set)) => {
                    Ok(Some((kind, Index(u64::from_le_bytes(*index)), write_set)))
                }
                None => Err(misplaced(offset)),
            },
            (Kind::End, _) => Ok(None),
            _ => Err(misplaced(offset)),
        }
    }

    /// Reads and verifies the whole backup. A full backup, with its increments, must load into a
    /// sound database, for which `params` must provide the memory. An increment by itself is only
    /// checked for being complete and readable.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]: the backup cannot be restored.
    pub fn verify(mut self, params: DatabaseParams) -> Result<BackupInfo, RestoreError> {
        let info = self.info.clone();
        if info.since.is_none() {
            let database = Database::open(&info.name, self.dictionary.clone(), params)?;
            self.load(&database.applier())?;
            database.check()?;
            return Ok(info);
        }
        let dictionary = self.dictionary.clone();
        let mut next = None;
        while let Some((kind, index, write_set)) = self.next_write_set()? {
            let read = if kind == Kind::Item && (write_set.is_empty() || Some(index) == info.since)
            {
                Ok(())
            } else if Some(index) == info.since {
                // This write set is only there for its id, and may hold nothing else.
                WriteSet::peek_id(write_set).map(drop)
            } else {
                WriteSet::decode(write_set, &dictionary).map(drop)
            };
            read.map_err(|error| RestoreError::WriteSet { index, error })?;
            if next.is_some_and(|next| next != index) {
                return Err(misplaced(self.frames.offset()));
            }
            next = Some(index.next());
        }
        let is_all = next.unwrap_or(info.index.next()) == info.index.next();
        if is_all { Ok(info) } else { Err(misplaced(self.frames.offset())) }
    }
}

/// One log index of an increment: the kind of its frame, the index, and the write set.
type Step<'a> = (Kind, Index, &'a [u8]);

fn misplaced(offset: u64) -> RestoreError {
    RestoreError::Damaged { offset, why: "a frame is missing or out of order" }
}

fn head(body: &[u8]) -> Result<(BackupInfo, &str), Malformed> {
    let mut from = Reader::new(body);
    let (name, ddl) = (from.str()?.to_owned(), from.str()?);
    let is_increment = from.u8()? == 1;
    let since = is_increment.then_some(Index(from.u64()?));
    let (index, state_hash) = (Index(from.u64()?), from.u128()?);
    if since.is_some_and(|since| since > index) || index.0 == u64::MAX {
        return Err(from.malformed("an increment that ends before it begins"));
    }
    from.finish()?;
    Ok((BackupInfo { name, since, index, state_hash }, ddl))
}

impl fmt::Debug for Backup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let increments: Vec<&BackupInfo> =
            self.increments.iter().map(|increment| &increment.info).collect();
        let mut shown = f.debug_struct("Backup");
        shown.field("info", &self.info).field("increments", &increments);
        shown.field("up_to", &self.up_to).finish()
    }
}
