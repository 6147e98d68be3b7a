//! The autoids that this node has reserved and not used yet: one block for each class.
//!
//! A commit of its own reserves a block (see `transaction::autoid`). The numbers of a block belong
//! to this node alone, so transactions take them without asking anyone. Unused numbers are lost
//! when the process ends, so a block is only as large as the recent demand justifies.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;
use quorate_schema::ClassId;

use crate::clock;
use crate::dictionaries::DictionaryId;

/// A reservation adds one spare number for this many that were taken without a pause. So a program
/// that takes a few numbers leaves no gap, and a busy one loses a sixteenth at most.
const TAKEN_PER_SPARE: u64 = 16;

/// The most spare numbers of one reservation.
const SPARE_MAX: u64 = 4096;

/// After this time without demand, blocks start small again. A block of this age is given up once
/// the class has greater numbers, so that autoids follow the order of time this closely.
const FRESH: Duration = Duration::from_secs(1);

/// The state for which a block was reserved. Another dictionary numbers its classes differently,
/// and an installed image may come from a history that lacks the reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) class: ClassId,
    pub(crate) dictionary: DictionaryId,
    /// See `Root::lineage`.
    pub(crate) lineage: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Blocks {
    blocks: Mutex<HashMap<ClassId, Block>>,
    /// False until the first reservation, so that other programs never take the lock.
    is_used: AtomicBool,
}

#[derive(Debug)]
struct Block {
    owner: Owner,
    free: Range<u64>,
    reserved_at: Instant,
    /// How many numbers were taken without a pause, and when the last one was.
    demand: (u64, Instant),
}

/// Numbers that a transaction took. They go back to their block unless it is submitted.
#[derive(Debug)]
pub(crate) struct Loan {
    blocks: Arc<Blocks>,
    owner: Owner,
    numbers: Range<u64>,
}

impl Blocks {
    /// False if no block was ever reserved.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Takes up to `count` numbers from `least` on, and gives up the smaller ones. `counter` is the
    /// next autoid of the class, as far as the caller knows.
    pub(crate) fn take(&self, owner: Owner, least: u64, count: u64, counter: u64) -> Range<u64> {
        self.with_block(owner, |block, now| {
            let Range { start, end } = block.free;
            let is_outdated = counter > end && now - block.reserved_at > FRESH;
            let first = if is_outdated { end } else { least.clamp(start, end) };
            let taken = first..end.min(first.saturating_add(count));
            block.free.start = taken.end;
            block.count(taken.end - taken.start, now);
            taken
        })
    }

    /// The numbers of the class that are left.
    pub(crate) fn free(&self, owner: Owner) -> Range<u64> {
        self.with_block(owner, |block, _| block.free.clone())
    }

    /// How many numbers a reservation should have beyond those that are needed now.
    pub(crate) fn spare(&self, owner: Owner) -> u64 {
        self.with_block(owner, |block, now| {
            block.count(0, now);
            (block.demand.0 / TAKEN_PER_SPARE).min(SPARE_MAX)
        })
    }

    /// Keeps the rest of a reservation whose first `taken` numbers the caller uses.
    pub(crate) fn keep(&self, owner: Owner, reserved: Range<u64>, taken: u64) {
        self.is_used.store(true, Ordering::Relaxed);
        self.with_block(owner, |block, now| {
            block.count(taken, now);
            // Another thread may have reserved greater numbers meanwhile.
            if reserved.start >= block.free.end {
                (block.free, block.reserved_at) = (reserved.start + taken..reserved.end, now);
            }
        });
    }

    fn with_block<T>(&self, owner: Owner, work: impl FnOnce(&mut Block, Instant) -> T) -> T {
        let mut blocks = self.blocks.lock();
        let now = clock::now();
        let empty = || Block { owner, free: 0..0, reserved_at: now, demand: (0, now) };
        let block = blocks.entry(owner.class).or_insert_with(empty);
        if block.owner != owner {
            *block = empty();
        }
        work(block, now)
    }
}

impl Block {
    fn count(&mut self, taken: u64, now: Instant) {
        let (before, last) = self.demand;
        let before = if now - last > FRESH { 0 } else { before };
        self.demand = (before + taken, if taken > 0 { now } else { last });
    }
}

impl Loan {
    /// Adds `numbers` to the loans of a transaction.
    pub(crate) fn add(loans: &mut Vec<Loan>, to: &Arc<Blocks>, owner: Owner, numbers: Range<u64>) {
        match loans.iter_mut().find(|loan| loan.owner == owner) {
            Some(loan) if loan.numbers.end == numbers.start => loan.numbers.end = numbers.end,
            // Only the numbers that border on the block can go back.
            Some(loan) => loan.numbers = numbers,
            None => loans.push(Loan { blocks: Arc::clone(to), owner, numbers }),
        }
    }

    /// The transaction may commit, so its numbers are never given out again.
    pub(crate) fn spend(mut self) {
        self.numbers = 0..0;
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if self.numbers.is_empty() {
            return;
        }
        let mut blocks = self.blocks.blocks.lock();
        if let Some(block) = blocks.get_mut(&self.owner.class)
            && block.owner == self.owner
            && block.free.start == self.numbers.end
        {
            block.free.start = self.numbers.start;
        }
    }
}
