//! An encrypted backup: the bytes of a plain one, cut into parts and sealed.
//!
//! ```text
//!   start, version 2 | frame with the wrapped data key | frames with sealed parts ...
//! ```
//!
//! So a backup that another process sends is sealed as it passes. Each backup has its own data key,
//! and a part opens only under its number. The plain backup's end mark shows that no part is lost.

use std::io::{self, BufRead as _, Cursor, Read, Write};

use quorate_log::{DataKey, Key, Sealer};

use super::frame::{FrameReader, FrameWriter, Kind, SEALED};
use super::{BackupError, BackupInfo, RestoreError};

const PART_BYTES: usize = 1 << 16;

impl BackupInfo {
    /// Lets `write` write and flush a backup, which is encrypted on its way if there is a `key`.
    #[doc(hidden)]
    pub fn sealing(
        mut to: impl Write,
        key: Option<&Key>,
        write: impl FnOnce(&mut dyn Write) -> Result<BackupInfo, BackupError>,
    ) -> Result<BackupInfo, BackupError> {
        let Some(key) = key else { return write(&mut to) };
        write(&mut Sealing { to: Some(to), key, frames: None, part: Vec::new(), number: 0 })
    }
}

struct Sealing<'k, W> {
    /// Moves into `frames` with the first part, unless the backup is sealed already.
    to: Option<W>,
    key: &'k Key,
    frames: Option<(FrameWriter<W>, Sealer)>,
    part: Vec<u8>,
    number: u64,
}

impl<W: Write> Sealing<'_, W> {
    fn begin(&mut self) -> io::Result<()> {
        // The owner of an encrypted database seals a worker's backup itself.
        if let Some(sealed) = FrameReader::begin(&self.part[..]).ok().filter(|it| it.is_sealed) {
            let why = "the database's owner encrypts its backups with another key. Pass that key, \
                       or no key";
            let opened = Unsealing::begin(sealed, self.key).map(drop);
            return opened.map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let data_key = DataKey::random()?;
        let mut frames = FrameWriter::begin(self.to.take().ok_or_else(failed)?, SEALED)?;
        frames.put(Kind::Key, &data_key.wrap(self.key)?)?;
        self.frames = Some((frames, data_key.sealer()));
        Ok(())
    }

    fn pass_part(&mut self) -> io::Result<&mut W> {
        if self.number == 0 {
            self.begin()?;
        }
        self.number += 1;
        let to = if let Some((frames, sealer)) = &mut self.frames {
            sealer.seal(&self.number.to_le_bytes(), &mut self.part, 0)?;
            frames.put(Kind::Sealed, &self.part).map(|()| &mut frames.to)
        } else {
            let to = self.to.as_mut().ok_or_else(failed)?;
            to.write_all(&self.part).map(|()| to)
        };
        self.part.clear();
        to
    }
}

fn failed() -> io::Error {
    io::Error::other("an earlier write failed")
}

impl<W: Write> Write for Sealing<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.pass_part()?;
        }
        self.part.write(&bytes[..bytes.len().min(PART_BYTES - self.part.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.pass_part()?.flush()
    }
}

/// Gives the plain backup. Its errors hold a [`RestoreError`].
pub(super) struct Unsealing<R> {
    frames: FrameReader<R>,
    sealer: Sealer,
    part: Cursor<Vec<u8>>,
    number: u64,
}

impl<R: Read> Unsealing<R> {
    pub(super) fn begin(mut frames: FrameReader<R>, key: &Key) -> Result<Self, RestoreError> {
        let offset = frames.offset();
        let (Kind::Key, wrapped) = frames.next()? else {
            return Err(RestoreError::Damaged { offset, why: "its data key is missing" });
        };
        let sealer = DataKey::from_wrapped(wrapped, key).ok_or(RestoreError::WrongKey)?.sealer();
        Ok(Self { frames, sealer, part: Cursor::default(), number: 0 })
    }

    fn next_part(&mut self) -> Result<(), RestoreError> {
        let why = "an encrypted frame was changed or moved";
        let changed = RestoreError::Damaged { offset: self.frames.offset(), why };
        let (Kind::Sealed, sealed) = self.frames.next()? else { return Err(changed) };
        let mut part = sealed.to_vec();
        self.number += 1;
        self.sealer.open(&self.number.to_le_bytes(), &mut part).ok_or(changed)?;
        self.part = Cursor::new(part);
        Ok(())
    }
}

impl<R: Read> Read for Unsealing<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.part.fill_buf()?.is_empty() {
            self.next_part().map_err(io::Error::other)?;
        }
        self.part.read(bytes)
    }
}
