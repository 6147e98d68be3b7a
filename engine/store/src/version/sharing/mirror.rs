//! The worker's side: sessions that read the versions of an owner, and then of its successors.
//!
//! Idle sessions must not keep the memory of an earlier era. So the mirror releases it by itself,
//! as a writer frees a version: once the era is over and, after a fence, in no slot.
#![allow(unsafe_code)]

use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_forks::{Descriptor, receive_descriptors};

use super::super::{Frozen, REGIONS, Reading, Version};
use super::layout::{Board, MetaWords, PinnedBlock, SESSIONS_MAX, Slots, era_of};
use crate::mapping::{Mapping, Others};
use crate::pins::{Remote, Session, Slot};
use crate::segment::Segment;

/// Makes the metadata of a version from its words and its note.
type Decode<M> = dyn Fn(&MetaWords, &[u8]) -> M + Send + Sync;

/// See the module. A forked child may only drop its parent's mirror and sessions.
pub struct Mirror<M> {
    slots: Slots,
    /// How many owners it has followed. Changed under the lock.
    owners: AtomicU64,
    state: Mutex<State>,
    decode: Box<Decode<M>>,
    life: Mapping,
}

#[derive(Default)]
struct State {
    owner: Option<Owner>,
    eras: Vec<Era>,
}

struct Owner {
    number: u64,
    board: Arc<Slots>,
    chutes: [Descriptor; 2],
    /// Closed to make room for the files of an era: a read has no way to fail, and the program may
    /// have used up its open files.
    spare: Vec<Descriptor>,
}

/// The mapped memory of an era.
#[derive(Clone)]
struct Era {
    owner: u64,
    number: u32,
    board: Arc<Slots>,
    roots: Arc<Segment>,
    regions: [Arc<Segment>; REGIONS],
}

/// The state of one session.
struct Lens<M> {
    era: Era,
    /// The version of this era that was pinned last, with its number.
    last: Option<(u64, Version<M>)>,
    /// The word that was pinned last in this era, so the start of its block is accessible; or 0.
    word: usize,
    mirror: Arc<Mirror<M>>,
}

impl Era {
    /// Makes all accessible that the versions published so far can reach.
    #[inline]
    fn allow(&self) {
        let segments = [&self.roots, &self.regions[0], &self.regions[1]];
        for (segment, reach) in segments.into_iter().zip(&self.board.counters().reach) {
            let bytes = reach.load(Ordering::Acquire);
            segment.mapping().allow(bytes).expect("a worker can map its owner's new memory");
        }
    }
}

impl Owner {
    fn newest_era(&self) -> u32 {
        era_of(self.board.all::<()>()[0].word())
    }

    fn map_newest(&mut self) -> io::Result<Era> {
        const SPARE_FILES: usize = 2 * (REGIONS + 1); // other threads may take some meanwhile
        self.spare.clear();
        let era = self.peek_and_map();
        self.spare.extend((0..SPARE_FILES).flat_map(|_| self.chutes[0].try_clone()));
        era
    }

    fn peek_and_map(&self) -> io::Result<Era> {
        loop {
            let number = self.newest_era();
            let files = match receive_descriptors(&self.chutes[number as usize % 2], true) {
                Ok((found, files)) if found == number => files,
                _ if self.newest_era() != number => continue,
                other => return other.and(Err(io::ErrorKind::InvalidData.into())),
            };
            let map = |place: usize| {
                let file = files.get(place).ok_or(io::ErrorKind::InvalidData)?;
                Mapping::open(file, Others::Read).map(|mapping| Arc::new(Segment::of(mapping)))
            };
            let (owner, board) = (self.number, Arc::clone(&self.board));
            return Ok(Era { owner, number, board, roots: map(0)?, regions: [map(1)?, map(2)?] });
        }
    }
}

impl<M: Send + Sync + 'static> Mirror<M> {
    /// A mirror without an owner. `decode` is called whenever a session meets another version.
    ///
    /// # Errors
    ///
    /// If the system gives no descriptors or no shared memory.
    pub fn new(
        decode: impl Fn(&MetaWords, &[u8]) -> M + Send + Sync + 'static,
    ) -> io::Result<Self> {
        Ok(Mirror {
            slots: Slots::create(SESSIONS_MAX, Others::Write)?,
            owners: AtomicU64::new(0),
            state: Mutex::default(),
            decode: Box::new(decode),
            life: Mapping::create(1, Others::Write)?.allow_all()?,
        })
    }

    /// The files for an owner's [`Writer::admit`](crate::Writer::admit).
    ///
    /// # Errors
    ///
    /// If the process has too many open files.
    pub fn files(&self) -> io::Result<Vec<Descriptor>> {
        Ok(vec![self.slots.file()?, self.life.file().try_clone()?])
    }

    /// From now on sessions pin the versions of the owner that has admitted this mirror with these
    /// files. Versions that are pinned stay. The owner is trusted, and must have the same
    /// [`layout`](super::layout()).
    ///
    /// # Errors
    ///
    /// If its memory cannot be mapped; the mirror stays with the earlier owner.
    pub fn follow(&self, files: Vec<Descriptor>) -> io::Result<()> {
        let [board, first, second] = files.try_into().map_err(|_| io::ErrorKind::InvalidInput)?;
        let (board, mut state) = (Arc::new(Slots::open(&board, Others::Read)?), self.state());
        let number = self.owners.load(Ordering::Relaxed) + 1;
        let mut owner = Owner { number, board, chutes: [first, second], spare: Vec::new() };
        state.eras.push(owner.map_newest()?);
        state.owner = Some(owner);
        self.owners.store(number, Ordering::Release);
        Ok(())
    }

    /// The board of the owner that it follows.
    pub fn board(&self) -> Option<Board> {
        self.state().owner.as_ref().map(|owner| Board(Arc::clone(&owner.board)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn newest_era(&self) -> Era {
        let State { owner, eras } = &mut *self.state();
        let owner = owner.as_mut().expect("the mirror follows an owner");
        let newest = (owner.number, owner.newest_era());
        if eras.last().is_none_or(|era| (era.owner, era.number) != newest) {
            // As for an allocation: the owner may have freed every version that is mapped here.
            eras.push(owner.map_newest().expect("a worker can map its owner's new memory"));
        }
        eras[eras.len() - 1].clone()
    }

    /// Releases the memory of earlier eras and owners that no session reads.
    pub fn tidy(&self) {
        let State { owner: Some(owner), eras } = &mut *self.state() else { return };
        let newest = (owner.number, owner.newest_era());
        fence(Ordering::SeqCst);
        let is_over = |era: &mut Era| {
            let is_of_it = |slot: &Slot<()>| era_of(slot.word()) == era.number;
            (era.owner, era.number) != newest && !self.slots.used().iter().any(is_of_it)
        };
        for era in eras.extract_if(.., is_over) {
            for segment in era.regions.iter().chain([&era.roots]) {
                // SAFETY: no slot has the era, and a session that is about to pin it will see,
                // after its own fence, that it is over.
                unsafe { segment.mapping().release() };
            }
        }
    }

    /// A counter that the owner can read: see
    /// [`Writer::has_writing_workers`](crate::Writer::has_writing_workers).
    #[inline]
    pub fn writers(&self) -> &AtomicUsize {
        &self.slots.counters().writers
    }

    /// A counter that the owner can read: see
    /// [`Writer::has_commits_in_transit`](crate::Writer::has_commits_in_transit).
    pub fn in_transit(&self) -> &AtomicUsize {
        &self.slots.counters().in_transit
    }

    /// A reader's place.
    ///
    /// # Panics
    ///
    /// Before [`Mirror::follow`], and if there are [`SESSIONS_MAX`] sessions.
    pub fn session(self: &Arc<Self>) -> Reading<M> {
        let lens = Lens { era: self.newest_era(), last: None, word: 0, mirror: Arc::clone(self) };
        let slot = self.slots.take().expect("a worker has fewer sessions than slots");
        // SAFETY: it was taken just now, and the lens keeps the mirror.
        unsafe { Session::remote(Box::new(lens), slot) }
    }
}

impl<M: Send + Sync + 'static> Remote<Version<M>> for Lens<M> {
    fn pin(&mut self, slot: &Slot<Version<M>>) -> &Version<M> {
        let word = loop {
            let word = slot.pin_word(&self.era.board.all()[0]);
            assert_ne!(word, 0, "a forked child uses its parent's database; it must attach itself");
            let owner = self.mirror.owners.load(Ordering::Acquire);
            if (owner, era_of(word)) == (self.era.owner, self.era.number) {
                break word;
            }
            slot.set_word(0);
            (self.last, self.word, self.era) = (None, 0, self.mirror.newest_era());
        };
        if word != self.word {
            self.era.allow();
            self.word = word;
        }
        // SAFETY: the word is of this era, and the session reads the version only under this pin or
        // under a later one that finds the same number, and so the same block.
        let block = unsafe { PinnedBlock::new(&self.era.roots, word) };
        let meta = || (self.mirror.decode)(&block.header.meta, block.note());
        let (number, version) = self.last.get_or_insert_with(|| {
            (0, Version::new(meta(), self.era.regions.clone().map(without_tables)))
        });
        if *number != block.header.number {
            self.era.allow(); // a later version may have the same word
            (version.meta, *number) = (meta(), block.header.number);
            block.fill(&mut version.regions);
        }
        version
    }
}

fn without_tables(segment: Arc<Segment>) -> Frozen {
    let (tables, indexes) = Default::default();
    Frozen { segment, tables, indexes, seed: 0, number: 0 }
}
