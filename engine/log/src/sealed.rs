//! A disk whose log is encrypted, and the envelope around the state of such a log.
//!
//! ```text
//!   | magic 8 | wrapped data key 96 | signature 32 | the caller's state, readable
//! ```
//!
//! Files and batches keep their magics and checksums, because the first release would take new
//! ones for damage, and a node would then begin afresh. It refuses a state that it does not know.

use std::io;
use std::sync::Arc;

use ring::hmac;

use crate::batch::{HEADER_BYTES, Header};
use crate::disk::{Disk, File};
use crate::log::files_of;
use crate::state::{Marks, StateFile};
use crate::{DataKey, Key, LogError};

const MAGIC: &[u8; 8] = b"QuorKey1";

pub(crate) const ENVELOPE_BYTES: usize = MAGIC.len() + DataKey::WRAPPED_BYTES + 32;

/// The data key of a folder, and the form in which each of its logs stores it.
#[derive(Clone, Debug)]
pub struct FolderKey {
    /// The data key.
    pub data: DataKey,
    /// The result of [`DataKey::wrap`].
    pub wrapped: Arc<[u8]>,
}

/// How the log on a disk is read and written.
#[derive(Clone, Debug)]
pub enum Seal {
    /// It is not encrypted.
    Plain,
    /// It is encrypted with this key.
    Keyed(FolderKey),
    /// It is encrypted, and only examined: entries can be counted and checked, but not read.
    Blind,
}

/// What a disk shows without any key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outside {
    /// There is no sign of a log.
    Nothing,
    /// A plain log, whole or not.
    Plain,
    /// An encrypted log, with this wrapped key.
    Wrapped(Arc<[u8]>),
    /// Encrypted batches without a state file that can be read.
    KeyLost,
}

impl Outside {
    /// Looks at a disk, and changes nothing.
    ///
    /// # Errors
    ///
    /// The system failed; [`LogError::Newer`].
    pub fn of(disk: &dyn Disk) -> Result<Outside, LogError> {
        if let Some(state) = StateFile::peek(disk)? {
            let envelope = Envelope::of(&state);
            return Ok(envelope.map_or(Outside::Plain, |it| Outside::Wrapped(it.wrapped.into())));
        }
        let mut header = [0; HEADER_BYTES];
        let is_sealed = files_of(disk)?.0.into_values().filter_map(|file| {
            file.read(0, &mut header).ok().and_then(|()| Header::looks_sealed(&header))
        });
        Ok(match is_sealed.max() {
            None => Outside::Nothing,
            Some(false) => Outside::Plain,
            Some(true) => Outside::KeyLost,
        })
    }
}

pub(crate) struct Envelope<'s> {
    pub(crate) wrapped: &'s [u8],
    signature: &'s [u8],
    pub(crate) state: &'s [u8],
}

impl Envelope<'_> {
    /// `None` for the state of a plain log.
    pub(crate) fn of(stored: &[u8]) -> Option<Envelope<'_>> {
        let (wrapped, rest) =
            stored.strip_prefix(MAGIC)?.split_at_checked(DataKey::WRAPPED_BYTES)?;
        let (signature, state) = rest.split_at_checked(32)?;
        Some(Envelope { wrapped, signature, state })
    }

    pub(crate) fn is_signed(&self, by: &FolderKey, log_key: u64, marks: Marks) -> bool {
        hmac::verify(&by.data.signer(), &signed(log_key, marks, self.state), self.signature).is_ok()
    }
}

/// Without the copy's sequence and `has_end`: older releases change those before they refuse.
fn signed(log_key: u64, marks: Marks, state: &[u8]) -> Vec<u8> {
    let longs = [log_key, marks.synced, marks.needed, marks.file.into(), marks.file_bytes];
    [longs.map(u64::to_le_bytes).as_flattened(), state].concat()
}

impl FolderKey {
    /// Wraps a data key, or a new one, with the user's key.
    ///
    /// # Errors
    ///
    /// The system gives no random bytes.
    pub fn new(data: Option<DataKey>, key: &Key) -> Result<FolderKey, LogError> {
        let failed = LogError::disk("generating a key");
        let data = data.map_or_else(DataKey::random, Ok).map_err(&failed)?;
        Ok(FolderKey { wrapped: data.wrap(key).map_err(failed)?.into(), data })
    }

    /// Stores this wrapping in the log on `disk`. False if its state file is missing or damaged, or
    /// has another data key.
    ///
    /// # Errors
    ///
    /// The system failed. The log has the old wrapping or the new one.
    pub fn store(&self, disk: &Arc<dyn Disk>) -> Result<bool, LogError> {
        let sealed = Seal::Keyed(self.clone()).over(Arc::clone(disk));
        let is_sealed = matches!(Outside::of(&**disk)?, Outside::Wrapped(_));
        let state = if is_sealed { StateFile::open(&*sealed)? } else { None };
        state.map_or(Ok(false), |mut state| state.save().map(|()| true))
    }
}

impl Seal {
    /// The disk with this seal.
    pub fn over(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        match (self, disk.seal()) {
            (Seal::Plain, Seal::Plain) => disk,
            _ => Arc::new(Sealed(disk, self.clone())),
        }
    }

    /// The data key, if there is one.
    pub fn key(&self) -> Option<&DataKey> {
        if let Seal::Keyed(key) = self { Some(&key.data) } else { None }
    }

    /// The bytes that a state file holds for this state.
    pub(crate) fn stored(
        &self,
        log_key: u64,
        marks: Marks,
        state: &[u8],
    ) -> Result<Vec<u8>, LogError> {
        match self {
            Seal::Plain => Ok(state.to_vec()),
            Seal::Blind => Err(LogError::KeyNeeded),
            Seal::Keyed(FolderKey { data, wrapped }) => {
                let signature = hmac::sign(&data.signer(), &signed(log_key, marks, state));
                Ok([MAGIC, &wrapped[..], signature.as_ref(), state].concat())
            }
        }
    }
}

#[derive(Debug)]
struct Sealed(Arc<dyn Disk>, Seal);

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the disk")]
impl Disk for Sealed {
    fn names(&self) -> io::Result<Vec<String>> {
        self.0.names()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        self.0.create(name, start, bytes)
    }

    fn reserve(&self, name: &str, bytes: u64) -> io::Result<Box<dyn File>> {
        self.0.reserve(name, bytes)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.0.open(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn missing(&self) -> Vec<String> {
        self.0.missing()
    }

    fn new_checksum_seed(&self) -> io::Result<u64> {
        self.0.new_checksum_seed()
    }

    fn seal(&self) -> &Seal {
        &self.1
    }
}
