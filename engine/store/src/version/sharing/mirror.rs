//! The worker's side: sessions that read the versions of an owner, and then of its successors.
#![allow(unsafe_code)]

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_forks::Descriptor;

use super::super::{Reading, Version};
use super::layout::{
    Board, MetaWords, Outline, PinnedBlock, Slots, era_of, has_block, without_tables,
};
use super::windows::{FILES, Owner, Readers, Retired};
use crate::mapping::{Mapping, Others};
use crate::pins::{Remote, Session, Slot};
use crate::segment::Segment;

/// Makes the metadata of a version from its words and its note.
type Decode<M> = dyn Fn(&MetaWords, &[u8]) -> M + Send + Sync;

/// See the module. A forked child may only drop its parent's mirror and sessions.
pub struct Mirror<M> {
    readers: Readers,
    has_owner: AtomicBool,
    was_behind: AtomicBool,
    state: Mutex<State>,
    decode: Box<Decode<M>>,
    life: Mapping,
}

#[derive(Default)]
struct State {
    /// With the last outline that could be read.
    owner: Option<(Owner, Arc<Outline>)>,
    retired: Retired,
}

/// The windows of one generation.
struct View {
    generation: u64,
    era: u32,
    board: Arc<Slots>,
    windows: [Arc<Segment>; FILES],
}

/// The state of one session.
struct Lens<M> {
    /// That of its slot.
    position: usize,
    view: Option<View>,
    /// The version of this view that was pinned last, with its number.
    last: Option<(u64, Version<M>)>,
    /// The word that was pinned last in this view, so the start of its block is accessible; or 0.
    word: usize,
    mirror: Arc<Mirror<M>>,
}

impl View {
    /// Makes all accessible that the versions published so far can reach; false if it cannot.
    #[inline]
    fn shows_all(&self) -> bool {
        (0..FILES).all(|place| self.windows[place].mapping().shows(self.board.reach(place)))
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
        let slots = Slots::create(Others::Write)?;
        slots.take();
        Ok(Mirror {
            readers: Readers { slots, generation: AtomicU64::new(0) },
            has_owner: AtomicBool::new(false),
            was_behind: AtomicBool::new(false),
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
        Ok(vec![self.readers.slots.file()?, self.life.file().try_clone()?])
    }

    /// From now on sessions pin the versions of the owner that has admitted this mirror with these
    /// files. Versions that are pinned stay. The owner is trusted, and must have the same
    /// [`layout`](super::layout()).
    ///
    /// # Errors
    ///
    /// If its roots cannot be mapped, or the data of the first owner; the mirror stays as it was.
    pub fn follow(&self, files: Vec<Descriptor>) -> io::Result<()> {
        let mut new = Owner::new(files)?;
        let State { owner, retired } = &mut *self.state();
        let outline = Arc::new(new.outline(retired, &self.readers)?);
        match owner {
            // The new data may fit only in place of the old, so the next pin maps it.
            Some((old, _)) => old.retire_all(retired, &self.readers),
            None => drop(new.map::<FILES>(retired, &self.readers)?),
        }
        *owner = Some((new, outline));
        self.has_owner.store(true, Ordering::Release);
        Ok(())
    }

    /// True once [`Mirror::follow`] has succeeded.
    #[inline]
    pub fn has_owner(&self) -> bool {
        self.has_owner.load(Ordering::Acquire)
    }

    /// The board of the owner that it follows.
    pub fn board(&self) -> Option<Board> {
        self.state().owner.as_ref().map(|(owner, _)| Board(Arc::clone(&owner.board)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The present windows for the session of an empty slot, or else why there are none.
    fn view(&self, position: usize) -> Result<View, (io::Error, Arc<Outline>)> {
        let State { owner, retired } = &mut *self.state();
        let (owner, outline) = owner.as_mut().expect("sessions begin after `follow`");
        match owner.map(retired, &self.readers) {
            Ok(windows) => {
                retired.note_user(position, &windows);
                let generation = self.readers.generation.load(Ordering::Relaxed);
                Ok(View { generation, era: owner.era, board: Arc::clone(&owner.board), windows })
            }
            Err(why) => {
                match owner.outline(retired, &self.readers) {
                    Ok(newest) => *outline = Arc::new(newest),
                    Err(_) => self.was_behind.store(true, Ordering::Relaxed),
                }
                Err((why, Arc::clone(outline)))
            }
        }
    }

    /// True if, since the last call, an [unmapped](Version::unmapped) version had the metadata of
    /// an earlier one.
    pub fn take_was_behind(&self) -> bool {
        self.was_behind.swap(false, Ordering::Relaxed)
    }

    /// Unmaps the outgrown windows, and those of earlier eras and owners, that no session reads.
    pub fn tidy(&self) {
        let State { owner: Some((owner, _)), retired } = &mut *self.state() else { return };
        owner.meet_era(retired, &self.readers);
        retired.release(&self.readers);
    }

    /// A counter that the owner can read: see
    /// [`Writer::has_writing_workers`](crate::Writer::has_writing_workers).
    #[inline]
    pub fn writers(&self) -> &AtomicUsize {
        &self.readers.slots.counters().writers
    }

    /// A counter that the owner can read: see
    /// [`Writer::has_commits_in_transit`](crate::Writer::has_commits_in_transit).
    pub fn in_transit(&self) -> &AtomicUsize {
        &self.readers.slots.counters().in_transit
    }

    /// A reader's place. Its versions may be [unmapped](Version::unmapped).
    ///
    /// # Panics
    ///
    /// Before [`Mirror::follow`], and if there are [`SESSIONS_MAX`](super::SESSIONS_MAX) sessions.
    pub fn session(self: &Arc<Self>) -> Reading<M> {
        assert!(self.has_owner(), "a session before `follow`");
        let position = self.readers.slots.take().expect("a worker has fewer sessions than slots");
        let lens = Lens { position, view: None, last: None, word: 0, mirror: Arc::clone(self) };
        // SAFETY: it was taken just now, and the lens keeps the mirror.
        unsafe { Session::remote(Box::new(lens), self.readers.slots.at(position)) }
    }
}

impl<M: Send + Sync + 'static> Lens<M> {
    /// Pins the newest version as `last`. False if the view does not show it.
    #[inline(always)]
    fn pin_in_view(&mut self, slot: &Slot<Version<M>>) -> bool {
        let Some(view) = &self.view else { return false };
        let word = slot.pin_word(view.board.first());
        assert_ne!(word, 0, "a forked child uses its parent's database; it must attach itself");
        if self.mirror.readers.generation.load(Ordering::Acquire) != view.generation {
            return false;
        }
        if word != self.word {
            if era_of(word) != view.era || !has_block(word) || !view.shows_all() {
                return false;
            }
            self.word = word;
        }
        let [roots, regions @ ..] = &view.windows;
        // SAFETY: the word is of this era, and the session reads the version only under this pin or
        // under a later one that finds the same number, and so the same block.
        let block = unsafe { PinnedBlock::new(roots, word) };
        if self.last.as_ref().is_some_and(|(number, _)| *number == block.header.number) {
            return true;
        }
        // A later version may have the same word.
        if !view.shows_all() {
            return false;
        }
        let meta = || (self.mirror.decode)(&block.header.meta, block.note());
        let first = || (0, Version::new(meta(), regions.each_ref().map(without_tables)));
        let (number, version) = self.last.get_or_insert_with(first);
        (version.meta, *number) = (meta(), block.header.number);
        block.fill(&mut version.regions);
        true
    }

    /// Gets the present view. If there is none, `last` is an unmapped version.
    #[cold]
    fn renew(&mut self, slot: &Slot<Version<M>>) -> bool {
        slot.set_word(0);
        (self.view, self.last, self.word) = (None, None, 0);
        match self.mirror.view(self.position) {
            Ok(view) => self.view = Some(view),
            Err((why, outline)) => {
                let meta = (self.mirror.decode)(&outline.meta, &outline.note);
                self.last = Some((0, outline.version(meta, &why)));
            }
        }
        self.view.is_some()
    }
}

impl<M: Send + Sync + 'static> Remote<Version<M>> for Lens<M> {
    fn pin(&mut self, slot: &Slot<Version<M>>) -> &Version<M> {
        while !self.pin_in_view(slot) && self.renew(slot) {}
        &self.last.as_ref().expect("both ways out of the loop set it").1
    }
}
