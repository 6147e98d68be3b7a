//! The board: a small file in which all processes say how far they are, without the database.
//!
//! A writer posts each commit after its acknowledgement, and a reader loads the board before it
//! begins. So whatever a reader finds there was acknowledged before its read, and no clock is
//! needed to know that. Each slot is written by one thread, and outlives that thread's process.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;

use quorate_kit::random::mix;

use super::PROCESSES;
use crate::{Result, Trouble};

/// The readers of each process.
pub(super) const READERS: usize = 2;

/// Two numbers and their checksum.
const SLOT_BYTES: usize = 24;

/// A load that meets a write may be torn. After this many in a row the file is damaged.
const LOADS_MAX: usize = 100_000;

const NAME: &str = "board";

/// See the module. The writers' slots come first, and then the readers'.
#[derive(Debug)]
pub(super) struct Board(File);

/// A writer's newest acknowledged commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Acknowledged {
    pub(super) index: u64,
    /// The value of the writer's counter.
    pub(super) count: u64,
}

/// Reads that were judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reads {
    pub(super) all: u64,
    /// Those that began under a lease.
    pub(super) leased: u64,
}

impl Reads {
    pub(super) fn sum(each: &[Self]) -> Self {
        let all = each.iter().map(|reads| reads.all).sum();
        Self { all, leased: each.iter().map(|reads| reads.leased).sum() }
    }
}

impl Board {
    /// Makes a board on which nothing has happened.
    pub(super) fn create(directory: &Path) -> Result<Self> {
        let file = File::create_new(directory.join(NAME));
        let board = Self(file.map_err(Trouble::doing("making the board"))?);
        (0..PROCESSES * (1 + READERS)).try_for_each(|slot| board.store(slot, (0, 0)))?;
        Ok(board)
    }

    pub(super) fn open(directory: &Path) -> Result<Self> {
        let file = File::options().read(true).write(true).open(directory.join(NAME));
        file.map(Self).map_err(Trouble::doing("opening the board"))
    }

    pub(super) fn post_commit(&self, process: usize, commit: Acknowledged) -> Result<()> {
        self.store(process, (commit.index, commit.count))
    }

    /// By process.
    pub(super) fn commits(&self) -> Result<[Acknowledged; PROCESSES]> {
        Ok(self.load(0)?.map(|(index, count)| Acknowledged { index, count }))
    }

    pub(super) fn post_reads(&self, process: usize, reader: usize, reads: Reads) -> Result<()> {
        self.store(PROCESSES + process * READERS + reader, (reads.all, reads.leased))
    }

    /// By reader of this process.
    pub(super) fn reads(&self, process: usize) -> Result<[Reads; READERS]> {
        Ok(self.load(PROCESSES + process * READERS)?.map(|(all, leased)| Reads { all, leased }))
    }

    fn store(&self, slot: usize, (one, other): (u64, u64)) -> Result<()> {
        let words = [one, other, checksum(one, other)].map(u64::to_le_bytes);
        let written = self.0.write_all_at(words.as_flattened(), (slot * SLOT_BYTES) as u64);
        written.map_err(Trouble::doing("writing the board"))
    }

    fn load<const SLOTS: usize>(&self, first: usize) -> Result<[(u64, u64); SLOTS]> {
        for _ in 0..LOADS_MAX {
            let mut bytes = [[[0; 8]; 3]; SLOTS];
            let place = bytes.as_flattened_mut().as_flattened_mut();
            let read = self.0.read_exact_at(place, (first * SLOT_BYTES) as u64);
            read.map_err(Trouble::doing("reading the board"))?;
            let slots = bytes.map(|slot| slot.map(u64::from_le_bytes));
            if slots.iter().all(|[one, other, sum]| checksum(*one, *other) == *sum) {
                return Ok(slots.map(|[one, other, _]| (one, other)));
            }
            thread::yield_now();
        }
        Err(Trouble::new("the board is damaged"))
    }
}

fn checksum(one: u64, other: u64) -> u64 {
    mix(one ^ mix(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_apart_and_a_torn_one_is_never_returned() -> Result<()> {
        let directory = tempfile::tempdir().expect("made");
        let board = Board::create(directory.path())?;
        let (commit, reads) = (Acknowledged { index: 9, count: 4 }, Reads { all: 7, leased: 5 });
        board.post_commit(PROCESSES - 1, commit)?;
        board.post_reads(0, 0, reads)?;
        let other = Board::open(directory.path())?;
        assert_eq!(other.commits()?[PROCESSES - 2..], [Acknowledged::default(), commit]);
        assert_eq!(other.reads(0)?, [reads, Reads::default()]);
        board.0.write_all_at(&[1], 0).expect("written");
        assert!(other.commits().is_err());
        Ok(())
    }
}
