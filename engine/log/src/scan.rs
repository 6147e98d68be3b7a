//! Reading a file from start to end with little memory: a file may be longer than all the memory
//! that its writer had.

use std::ops::Range;

use crate::LogError;
use crate::batch::BLOCK_BYTES;
use crate::disk::File;
use crate::error::may_be_damage;

/// How much is read at once.
const PIECE_BYTES: usize = 1 << 18;

/// A file whose unreadable blocks count as zeros.
pub(crate) struct Scan<'f> {
    file: &'f dyn File,
    length: usize,
    /// The bytes of the file from `start` on. Both ends are between blocks, or at the file's end.
    bytes: Vec<u8>,
    start: usize,
    unreadable_blocks: usize,
}

impl<'f> Scan<'f> {
    pub(crate) fn of(file: &'f dyn File) -> Result<Scan<'f>, LogError> {
        let length = file.bytes().map_err(LogError::disk("reading a file's length"))?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        Ok(Scan { file, length, bytes: Vec::new(), start: 0, unreadable_blocks: 0 })
    }

    /// These bytes; none if the file is shorter. Calls must neither go back nor skip a block.
    pub(crate) fn get(&mut self, wanted: Range<usize>) -> Result<Option<&[u8]>, LogError> {
        if wanted.end > self.length {
            return Ok(None);
        }
        let end = self.start + self.bytes.len();
        if wanted.end > end {
            let start = wanted.start / BLOCK_BYTES * BLOCK_BYTES;
            self.bytes.copy_within(start - self.start.., 0);
            self.start = start;
            let new_end = wanted.end.next_multiple_of(PIECE_BYTES).min(self.length);
            resize(&mut self.bytes, new_end - start)?;
            for at in (end..new_end).step_by(PIECE_BYTES) {
                self.read(at..new_end.min(at + PIECE_BYTES))?;
            }
        }
        Ok(Some(&self.bytes[wanted.start - self.start..wanted.end - self.start]))
    }

    fn read(&mut self, range: Range<usize>) -> Result<(), LogError> {
        let piece = &mut self.bytes[range.start - self.start..range.end - self.start];
        if self.file.read(range.start as u64, piece).is_ok() {
            return Ok(());
        }
        for (at, block) in range.step_by(BLOCK_BYTES).zip(piece.chunks_mut(BLOCK_BYTES)) {
            let Err(error) = self.file.read(at as u64, block) else { continue };
            block.fill(0);
            self.unreadable_blocks += 1;
            let may_be_damage = may_be_damage(&error);
            let error = LogError::disk("reading a file")(error);
            // If no block can be read and the error is temporary, the disk is away, not damaged.
            let is_away = self.unreadable_blocks * BLOCK_BYTES >= self.length && error.passes();
            if is_away || !may_be_damage {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Gives a buffer this length. A batch may be too large for a process with a lower limit.
pub(crate) fn resize(bytes: &mut Vec<u8>, length: usize) -> Result<(), LogError> {
    bytes.try_reserve_exact(length.saturating_sub(bytes.len())).map_err(LogError::no_memory)?;
    bytes.resize(length, 0);
    Ok(())
}
