//! The state file: the log's key, and a few bytes that must survive by themselves (a term, a vote).
//!
//! Two copies, each in a block of its own. Both are written for every change, the second when the
//! first is on stable storage. So one is always whole, and damage to either loses nothing.
//!
//! If that fails half-way, either copy may be torn. The same bytes are then written to both copies
//! again before the next change: rewriting a copy with the bytes that it already has cannot tear
//! it.

use crate::batch::BLOCK_BYTES;
use crate::disk::{Disk, File};
use crate::error::LogError;
use crate::sealed::{ENVELOPE_BYTES, Envelope, Seal};

pub(crate) const NAME: &str = "state";

/// The most bytes of a state.
pub(crate) const STATE_MAX_BYTES: usize = BLOCK_BYTES - HEADER_BYTES - ENVELOPE_BYTES;

const COPIES: u64 = 2;

/// Magic 4, checksum 4, then sequence, key, synced, needed, file, its length, 8 each, length 4.
const HEADER_BYTES: usize = 60;
const MAGIC: [u8; 4] = *b"QLS1";

/// [`Marks::has_end`] is this bit of the file's number. Releases without end marks ignore the bit,
/// and clear it when they open the log.
const HAS_END: u64 = 1 << 32;

#[derive(Debug)]
pub(crate) struct StateFile {
    file: Box<dyn File>,
    seal: Seal,
    pub(crate) key: u64,
    sequence: u64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) marks: Marks,
    /// The intended content of both copies.
    block: Vec<u8>,
    /// Both copies have that content on stable storage.
    is_stored: bool,
}

/// The marks, which are saved at least each time the log switches to another file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    /// Every batch up to this one was on stable storage.
    pub(crate) synced: u64,
    /// Batches before this one are no longer needed: files without later batches can be reused.
    pub(crate) needed: u64,
    /// The file that is written, by its number; 0 if there is none yet.
    pub(crate) file: u32,
    /// The length of that file.
    pub(crate) file_bytes: u64,
    /// The log is written with end marks (`end.rs`).
    pub(crate) has_end: bool,
}

impl StateFile {
    /// Creates the state file, with the key by which the log recognises its own batches.
    pub(crate) fn create(disk: &dyn Disk, key: u64) -> Result<StateFile, LogError> {
        StateFile::create_as(disk, NAME, key)
    }

    pub(crate) fn create_as(disk: &dyn Disk, name: &str, key: u64) -> Result<StateFile, LogError> {
        let marks = Marks::default();
        let first = Copy { sequence: 1, key, marks, bytes: disk.seal().stored(key, marks, &[])? };
        let block = encode(&first);
        let both = block.repeat(COPIES as usize);
        let file = disk.create(name, &both, both.len() as u64);
        let file = file.map_err(LogError::disk("creating the state file"))?;
        Ok(StateFile::of(file, disk.seal(), first, true))
    }

    /// Makes a state that was saved under another name the state of the disk, in one step.
    pub(crate) fn put_in_place(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let both = self.block.repeat(COPIES as usize);
        let file = disk.create(NAME, &both, both.len() as u64);
        file.map(drop).map_err(LogError::disk("replacing the state file"))
    }

    fn of(file: Box<dyn File>, seal: &Seal, copy: Copy, is_stored: bool) -> StateFile {
        let block = encode(&copy);
        let Copy { sequence, key, marks, bytes } = copy;
        let bytes = Envelope::of(&bytes).map(|it| it.state.to_vec()).unwrap_or(bytes);
        StateFile { file, seal: seal.clone(), key, sequence, bytes, marks, block, is_stored }
    }

    /// Opens the state file; `None` if no copy is whole. A file from a newer release is an error of
    /// its own, not damage.
    pub(crate) fn open(disk: &dyn Disk) -> Result<Option<StateFile>, LogError> {
        let file = disk.open(NAME).map_err(LogError::disk("opening the state file"))?;
        let Some(newest) = newest_in(&*file)? else { return Ok(None) };
        match (disk.seal(), Envelope::of(&newest.bytes)) {
            (Seal::Plain, Some(_)) => return Err(LogError::KeyNeeded),
            (Seal::Plain, None) | (Seal::Blind, Some(_)) => {}
            (Seal::Keyed(key), Some(it)) if it.is_signed(key, newest.key, newest.marks) => {}
            _ => return Ok(None),
        }
        let mut state = StateFile::of(file, disk.seal(), newest, false);
        // Finish any interrupted save, so that both copies are whole again. On a full disk this may
        // have to wait, like all other changes.
        match state.store() {
            Ok(()) | Err(LogError::Full { .. }) => Ok(Some(state)),
            Err(error) => Err(error),
        }
    }

    /// The state as it is stored, with its envelope; `None` if it is missing or damaged.
    pub(crate) fn peek(disk: &dyn Disk) -> Result<Option<Vec<u8>>, LogError> {
        let file = match disk.open(NAME) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            file => file.map_err(LogError::disk("opening the state file"))?,
        };
        Ok(newest_in(&*file)?.map(|copy| copy.bytes))
    }

    /// Blocks until the current state is on stable storage. After an error the disk has the old or
    /// the new state.
    pub(crate) fn save(&mut self) -> Result<(), LogError> {
        self.store()?;
        self.sequence += 1;
        let StateFile { key, sequence, marks, .. } = *self;
        let bytes = self.seal.stored(key, marks, &self.bytes)?;
        self.block = encode(&Copy { sequence, key, marks, bytes });
        self.is_stored = false;
        self.store()
    }

    /// Writes and syncs both copies, unless they are stored already.
    pub(crate) fn store(&mut self) -> Result<(), LogError> {
        if self.is_stored {
            return Ok(());
        }
        for copy in 0..COPIES {
            let written = self.file.write(copy * BLOCK_BYTES as u64, &self.block);
            written.and_then(|()| self.file.sync()).map_err(LogError::disk("saving the state"))?;
        }
        self.is_stored = true;
        Ok(())
    }

    /// Reopens the file by its name.
    pub(crate) fn reopen(&mut self, disk: &dyn Disk) -> Result<(), LogError> {
        self.file = disk.open(NAME).map_err(LogError::disk("opening the state file again"))?;
        self.is_stored = false;
        Ok(())
    }
}

/// The newest copy that is whole.
fn newest_in(file: &dyn File) -> Result<Option<Copy>, LogError> {
    let (mut newest, mut unread): (Option<Copy>, _) = (None, None);
    let mut newer_copies = 0;
    for copy in 0..COPIES {
        let mut block = vec![0; BLOCK_BYTES];
        if let Err(error) = file.read(copy * BLOCK_BYTES as u64, &mut block) {
            unread = Some(error); // as good as damaged: the other one may be whole
            continue;
        }
        newer_copies += u64::from(is_newer(&block));
        let found = decode(&block);
        if found.as_ref().map(|found| found.sequence) > newest.as_ref().map(|n| n.sequence) {
            newest = found;
        }
    }
    let Some(newest) = newest else {
        if newer_copies == COPIES {
            return Err(LogError::Newer);
        }
        let unread = unread.map(LogError::disk("reading the state file"));
        // A temporary read error is not damage.
        return unread.filter(LogError::passes).map_or(Ok(None), Err);
    };
    Ok(Some(newest))
}

/// The content of one copy.
struct Copy {
    sequence: u64,
    key: u64,
    marks: Marks,
    bytes: Vec<u8>,
}

fn encode(state: &Copy) -> Vec<u8> {
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    block.extend_from_slice(&MAGIC);
    block.extend_from_slice(&[0; 4]);
    let Marks { synced, needed, file, file_bytes, has_end } = state.marks;
    let file = u64::from(file) | if has_end { HAS_END } else { 0 };
    for long in [state.sequence, state.key, synced, needed, file, file_bytes] {
        block.extend_from_slice(&long.to_le_bytes());
    }
    block.extend_from_slice(&(state.bytes.len() as u32).to_le_bytes());
    block.extend_from_slice(&state.bytes);
    block.resize(BLOCK_BYTES, 0);
    let checksum = crc32c::crc32c(&block[8..]);
    block[4..8].copy_from_slice(&checksum.to_le_bytes());
    block
}

/// True if the block has a version that this release does not know. A later release raises this
/// version whenever it changes any part of the log's format.
fn is_newer(block: &[u8]) -> bool {
    let (name, version) = MAGIC.split_at(3);
    block.starts_with(name) && block[3].is_ascii_alphanumeric() && block[3] > version[0]
}

fn decode(block: &[u8]) -> Option<Copy> {
    let (magic, rest) = block.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<4>()?;
    if *magic != MAGIC || u32::from_le_bytes(*checksum) != crc32c::crc32c(rest) {
        return None;
    }
    let (longs, rest) = rest.split_at_checked(6 * 8)?;
    let mut longs = longs.as_chunks::<8>().0.iter().map(|long| u64::from_le_bytes(*long));
    let mut next = || longs.next();
    let (sequence, key) = (next()?, next()?);
    let (synced, needed, file, file_bytes) = (next()?, next()?, next()?, next()?);
    let marks =
        Marks { synced, needed, file: file as u32, file_bytes, has_end: file & HAS_END != 0 };
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let bytes = rest.get(..u32::from_le_bytes(*length) as usize)?.to_vec();
    Some(Copy { sequence, key, marks, bytes })
}
