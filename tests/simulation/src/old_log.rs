//! Leaders that read their log again for a follower, from disks that are slow, hang or fail.

use std::cell::RefCell;
use std::rc::Rc;

use quorate_replica::replica::{Input, LogRead};
use quorate_replica::storage::LogReader;

use crate::world::{Event, World};

/// A read under way. The log goes on meanwhile, and may reuse the files.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    token: u64,
    reader: Rc<RefCell<Option<LogReader>>>,
}

impl World {
    pub(crate) fn read_log(&mut self, slot: usize, mut read: LogRead) -> Result<(), String> {
        let process = self.nodes[slot].as_ref().ok_or("a dead node reads")?;
        let keeping = process.keeping.as_ref().ok_or("a node without a disk reads its log")?;
        // The states here are smaller than one block of the log, so few logs would be shorter.
        read.rest_bytes_max = read.rest_bytes_max.filter(|_| self.rng.below(8) == 0);
        let reader = keeping.storage.log_reader(&read).ok().flatten();
        let (wait_ms, reader) = match self.rng.below(200) {
            0 if !self.calm => (self.rng.below(10_000), reader),
            1 if !self.calm => (0, None),
            _ => (self.rng.below(3), reader),
        };
        let reading = Reading { token: read.token, reader: Rc::new(RefCell::new(reader)) };
        self.after(wait_ms, Event::LogRead { slot, life: self.lives[slot], reading });
        Ok(())
    }

    pub(crate) fn end_log_read(
        &mut self,
        slot: usize,
        life: u64,
        reading: &Reading,
    ) -> Result<(), String> {
        if self.lives[slot] != life || self.nodes[slot].as_ref().is_none_or(|one| one.ended) {
            return Ok(());
        }
        let read = reading.reader.take().and_then(|reader| reader.read().ok()?);
        let entries = read.unwrap_or_default();
        self.report.disks.entries_read += entries.len() as u64;
        self.report.disks.reads_in_vain += u64::from(entries.is_empty());
        self.step(slot, Input::LogRead { token: reading.token, entries })
    }
}
