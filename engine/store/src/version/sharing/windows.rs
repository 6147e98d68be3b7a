//! A worker's mappings of its owner's files. Each is a *window*: the start of a file, at least as
//! far as versions reach.
//!
//! A window that is too short, or of an earlier era, is retired. Idle sessions must not keep its
//! memory or addresses. So it is unmapped as a writer frees a version: once a new generation has
//! begun and, after a fence, no session that uses it has a word in its slot.
#![allow(unsafe_code)]

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use quorate_forks::{Descriptor, receive_descriptors};

use super::super::REGIONS;
use super::layout::{Outline, PinnedBlock, Slots, era_of, has_block};
use crate::mapping::{HUGE_BYTES, Mapping, Others, SPARE_BYTES, expect_addresses};
use crate::pages::address_limit_bytes;
use crate::segment::Segment;

/// The roots, and then the regions.
pub(super) const FILES: usize = 1 + REGIONS;

/// What a worker's sessions use without a lock.
pub(super) struct Readers {
    /// The first one is for [`Owner::outline`].
    pub(super) slots: Slots,
    /// Counts up when a window is retired. Changed under the mirror's lock.
    pub(super) generation: AtomicU64,
}

/// The windows that wait for their last readers.
#[derive(Default)]
pub(super) struct Retired {
    windows: Vec<Arc<Segment>>,
    /// By the position of a slot: the identities of the windows that its session got last.
    users: Vec<[usize; FILES]>,
}

/// An owner as its worker sees it.
pub(super) struct Owner {
    pub(super) board: Arc<Slots>,
    /// That of the windows.
    pub(super) era: u32,
    windows: [Option<Arc<Segment>>; FILES],
    chutes: [Descriptor; 2],
    /// Closed to make room for the files of an era: the program may have used up its open files.
    spare: Vec<Descriptor>,
}

impl Retired {
    /// The session of this slot, which is empty now, will read through these windows.
    pub(super) fn note_user(&mut self, position: usize, windows: &[Arc<Segment>; FILES]) {
        self.users.resize(self.users.len().max(position + 1), [0; FILES]);
        self.users[position] = windows.each_ref().map(|window| Arc::as_ptr(window).addr());
    }

    fn add(&mut self, window: Option<Arc<Segment>>, readers: &Readers) {
        if let Some(window) = window {
            readers.generation.fetch_add(1, Ordering::Release);
            self.windows.push(window);
        }
    }

    /// Unmaps those that no session reads.
    pub(super) fn release(&mut self, readers: &Readers) {
        fence(Ordering::SeqCst);
        let is_unread = |window: &mut Arc<Segment>| {
            let (own, mut users) =
                (Arc::as_ptr(window).addr(), readers.slots.used().zip(&self.users));
            !users.any(|(slot, used)| used.contains(&own) && slot.word() != 0)
        };
        for window in self.windows.extract_if(.., is_unread) {
            // SAFETY: no session reads it, and one that is about to will see, after its own fence,
            // that its generation is over.
            unsafe { window.mapping().release() };
        }
    }
}

impl Owner {
    /// `files` are those of [`Writer::admit`](crate::Writer::admit).
    pub(super) fn new(files: Vec<Descriptor>) -> io::Result<Owner> {
        let [board, first, second] = files.try_into().map_err(|_| io::ErrorKind::InvalidInput)?;
        let (board, chutes) = (Arc::new(Slots::open(&board, Others::Read)?), [first, second]);
        Ok(Owner { board, era: 0, windows: Default::default(), chutes, spare: Vec::new() })
    }

    fn newest_word(&self) -> usize {
        self.board.first::<()>().word()
    }

    pub(super) fn retire_all(&mut self, retired: &mut Retired, readers: &Readers) {
        self.windows.iter_mut().for_each(|window| retired.add(window.take(), readers));
    }

    /// Retires the windows if their era is over.
    pub(super) fn meet_era(&mut self, retired: &mut Retired, readers: &Readers) {
        let newest = era_of(self.newest_word());
        if std::mem::replace(&mut self.era, newest) != newest {
            self.retire_all(retired, readers);
        }
    }

    /// Windows on the first `N` files, which show all that was published before the call.
    pub(super) fn map<const N: usize>(
        &mut self,
        retired: &mut Retired,
        readers: &Readers,
    ) -> io::Result<[Arc<Segment>; N]> {
        const SPARE_FILES: usize = 2 * FILES; // other threads may take some meanwhile
        if !has_block(self.newest_word()) {
            let text = "the operating system refused the owner the memory to publish its newest \
                        commit (see the owner's `ulimit -v`)";
            return Err(io::Error::new(io::ErrorKind::OutOfMemory, text));
        }
        loop {
            self.meet_era(retired, readers);
            for (place, window) in self.windows[..N].iter_mut().enumerate() {
                let reach = self.board.reach(place);
                retired.add(window.take_if(|it| !it.mapping().shows(reach)), readers);
            }
            let shown = Vec::from_iter(self.windows[..N].iter().flatten().cloned());
            if let Ok(all) = shown.try_into() {
                return Ok(all);
            }
            // First, since there may be too few addresses for both.
            retired.release(readers);
            self.spare.clear();
            let mapped = self.map_missing(N);
            self.spare.extend((0..SPARE_FILES).flat_map(|_| self.chutes[0].try_clone()));
            mapped?;
        }
    }

    /// Does nothing if the era has ended meanwhile.
    fn map_missing(&mut self, count: usize) -> io::Result<()> {
        let files = match receive_descriptors(&self.chutes[self.era as usize % 2], true) {
            Ok((era, files)) if era == self.era && files.len() == FILES => files,
            _ if era_of(self.newest_word()) != self.era => return Ok(()),
            other => return other.and(Err(io::ErrorKind::InvalidData.into())),
        };
        for (place, window) in self.windows[..count].iter_mut().enumerate() {
            if window.is_none() {
                // The roots are small, and even a worker that cannot read needs them.
                let spare_bytes = if place == 0 { 0 } else { SPARE_BYTES };
                let mapping = open(&files[place], self.board.reach(place), spare_bytes)?;
                *window = Some(Arc::new(Segment::of(mapping)));
            }
        }
        Ok(())
    }

    /// The outline of the newest version, which needs only the roots.
    pub(super) fn outline(
        &mut self,
        retired: &mut Retired,
        readers: &Readers,
    ) -> io::Result<Outline> {
        let slot = readers.slots.first::<()>();
        loop {
            let [roots] = self.map(retired, readers)?;
            let word = slot.pin_word(self.board.first());
            let is_shown = era_of(word) == self.era
                && has_block(word)
                && roots.mapping().shows(self.board.reach(0));
            // SAFETY: the word is of this era, and stays pinned until the block is copied.
            let outline = is_shown.then(|| unsafe { PinnedBlock::new(&roots, word) }.outline());
            slot.set_word(0);
            if let Some(outline) = outline {
                return Ok(outline);
            }
        }
    }
}

/// A window of at least `reach` bytes that leaves the program `spare_bytes` of addresses. It is
/// longer if those are plenty, since each page of a new window faults again.
fn open(file: &Descriptor, reach: usize, spare_bytes: usize) -> io::Result<Mapping> {
    let open = |bytes: usize, spare_bytes: usize| {
        let bytes = bytes.max(1).next_multiple_of(HUGE_BYTES);
        expect_addresses(bytes, spare_bytes)?;
        let mapping = Mapping::open(file, bytes, Others::Read)?;
        mapping.allow(reach).map(|()| mapping)
    };
    let more = if address_limit_bytes().is_some() { reach / 4 } else { reach };
    let more = more / HUGE_BYTES * HUGE_BYTES;
    open(reach + more, more + 4 * SPARE_BYTES).or_else(|_| open(reach, spare_bytes))
}
