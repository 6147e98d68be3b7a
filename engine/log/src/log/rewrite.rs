//! Copying a log, and writing it anew in its own folder in order to encrypt or decrypt it.
//!
//! The new log grows in new files, whose batches the old log does not recognise. Replacing the
//! state file switches from one to the other, and the old files are removed then.

use std::sync::Arc;

use super::{Entry, Files, Log, Params, draw_key, name_of};
use crate::batch::BLOCK_BYTES;
use crate::recovery::Chain;
use crate::state::StateFile;
use crate::{Disk, LogError, Seal};

/// The state file of the new log until it counts.
const DRAFT: &str = "state.new";

/// How much is written at once. A full piece of a checkpoint stays a batch of its own.
const WRITE_BYTES: usize = 1 << 19;

impl Log {
    /// Replaces the entries of `to` with those of this log, if it has any. They are not synced.
    ///
    /// # Errors
    ///
    /// As [`Log::entries`] and [`Log::append`].
    pub fn copy_to(&self, to: &mut Log) -> Result<(), LogError> {
        let (first, end) = self.range();
        let (mut next, mut bytes) = (first, 0);
        let mut waiting: Vec<(u64, Vec<u8>)> = Vec::new();
        for entry in self.entries(first) {
            let (index, term, entry) = entry?;
            bytes += entry.len();
            waiting.push((term, entry));
            if bytes < WRITE_BYTES && index + 1 < end {
                continue;
            }
            let entries = waiting.iter().map(|(term, bytes)| Entry { term: *term, bytes });
            to.write_behind(next, &[], &entries.collect::<Vec<_>>(), next == first)?;
            (next, bytes) = (index + 1, 0);
            waiting.clear();
        }
        Ok(())
    }

    /// Writes the log on `disk` anew with another seal, and removes all of its former files.
    ///
    /// # Errors
    ///
    /// As [`Log::open`] and [`Log::append`]. After an error or a power cut the disk has the old log
    /// or the new one, and may have files of the other until this is repeated.
    pub fn rewrite(disk: Arc<dyn Disk>, seal: &Seal) -> Result<(), LogError> {
        let (mut old, _) = Log::open(Arc::clone(&disk), Params::default())?;
        let remove = |name: &str| disk.remove(name).map_err(LogError::disk("removing a file"));
        let (marks, mut numbers) = (old.state.marks, Vec::from_iter(old.files.keys().copied()));
        let first = numbers.last().map_or(1, |last| last + 1);
        // Free files go first: those of an earlier attempt may have filled the disk.
        let is_free = |number: &u32| old.files[number].newest == 0 && *number != marks.file;
        for number in Vec::from_iter(numbers.extract_if(.., |it| !old.is_cut && is_free(it))) {
            old.files.remove(&number);
            remove(&name_of(number))?;
        }

        let sealed = seal.over(Arc::clone(&disk));
        let state = StateFile::create_as(&*sealed, DRAFT, draw_key(&*sealed)?)?;
        // Further files take their numbers from this one.
        let file = disk.create(&name_of(first), &[], BLOCK_BYTES as u64);
        let files = Files::from([(first, file.map_err(LogError::disk("creating a file"))?)]);
        let params = Params { marks_end: marks.has_end || old.is_cut, ..Params::default() };
        let mut new = Log::of(sealed, params, state, files, Chain::default())?;
        old.copy_to(&mut new)?;
        new.sync()?;
        if old.is_cut {
            // A node must still learn that its log was cut. A file without an end mark says so.
            new.state.marks.file = new.add_file_of(BLOCK_BYTES as u64, false)?;
            new.state.marks.file_bytes = BLOCK_BYTES as u64;
        }
        new.save_state(old.state())?;
        new.state.put_in_place(&*disk)?;

        drop((old, new));
        numbers.into_iter().try_for_each(|number| remove(&name_of(number)))?;
        remove(DRAFT)?;
        disk.names().map(drop).map_err(LogError::disk("syncing the removal of files"))
    }
}
