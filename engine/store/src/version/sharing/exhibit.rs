//! The owner's side: it shows each published version to workers, and keeps those that they pin.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use quorate_forks::{Descriptor, send_descriptors};

use super::super::{Frozen, REGIONS, VERSIONS_MAX, Version, Writer};
use super::layout::{
    Block, Board, MetaWords, Note, ROOTS_BYTES, ROOTS_BYTES_MAX, Slots, era_of, has_block, word,
};
use crate::mapping::{HUGE_BYTES, Others, is_mapped_for_writing};
use crate::pins::Slot;
use crate::region::Region;
use crate::segment::Segment;
use crate::space::Space;

const NOT_SHARED: &str = "the writer is shared";

/// See the module.
pub(crate) struct Exhibit<M> {
    board: Arc<Slots>,
    roots: Space,
    era: u32,
    chutes: [Chute; 2],
    /// Those of the roots and the regions in this era. A version with others begins the next.
    files: [Weak<Descriptor>; 1 + REGIONS],
    /// The published versions that were not freed, in ascending order.
    shown: Vec<Shown>,
    spare: Vec<Block>,
    note: Note,
    /// The next note and its first version, until there is memory for it.
    new_note: Option<(u64, Vec<u8>)>,
    /// Earlier notes, each with the first version that does not have it.
    old_notes: Vec<(u64, Note)>,
    workers: Vec<Worker>,
    /// The memory that was left to workers: the words that they had pinned, and its bytes.
    left: Vec<(Vec<usize>, u64)>,
    words: fn(&M) -> MetaWords,
}

struct Chute {
    entry: Descriptor,
    exit: Descriptor,
}

struct Shown {
    number: u64,
    word: usize,
    block: Block,
}

struct Worker {
    process: u32,
    slots: Slots,
    life: Life,
}

/// Tells whether a worker still has its database open. The kernel answers, also for a process in
/// another namespace.
#[derive(Clone, Debug)]
pub struct Life(Arc<Descriptor>);

impl Life {
    /// True once the worker has closed its database, or its process is gone.
    pub fn has_ended(&self) -> bool {
        !is_mapped_for_writing(&self.0)
    }
}

/// A worker that may still read.
#[derive(Debug)]
#[non_exhaustive]
pub struct WorkerPins<'w, M> {
    /// As it was given to [`Writer::admit`].
    pub process: u32,
    /// The metadata of the oldest version that it keeps from being freed.
    pub oldest: Option<&'w M>,
}

impl Chute {
    fn new() -> io::Result<Chute> {
        quorate_forks::reserve_stdio();
        let (entry, exit) = UnixDatagram::pair()?;
        exit.set_nonblocking(true)?;
        Ok(Chute { entry: Descriptor::new(entry), exit: Descriptor::new(exit) })
    }
}

impl<M> Exhibit<M> {
    /// Writes the block of a version, and returns the word for [`Exhibit::show`]. Publishing
    /// cannot fail, so without memory the word says that workers must not begin to read.
    #[inline]
    pub(crate) fn add(
        &mut self,
        number: u64,
        version: &Version<M>,
        regions: &[Region; REGIONS],
    ) -> usize {
        if self.new_note.is_some() && !self.write_note(number) {
            return word(self.era, None);
        }
        let (head, spare) = ((number, (self.words)(&version.meta), self.note), self.spare.pop());
        let Some(block) = Block::write(&mut self.roots, spare, head, &version.regions, regions)
        else {
            return word(self.era, None);
        };
        let is_known = |(now, known): (&Arc<Segment>, &Weak<_>)| {
            Arc::as_ptr(now.mapping().file()) == known.as_ptr()
        };
        if !self.segments_of(&version.regions).into_iter().zip(&self.files).all(is_known)
            && self.begin_era(&version.regions).is_err()
        {
            block.free(&mut self.roots);
            return word(self.era, None);
        }
        let reaches = &self.board.counters().reach;
        let spaces = [&self.roots, regions[0].space(), regions[1].space()];
        for ((reach, segment), space) in
            reaches.iter().zip(self.segments_of(&version.regions)).zip(spaces)
        {
            // Workers read this line, so it is written only if it changes.
            let bytes = reach_bytes(segment, space);
            if bytes > reach.load(Ordering::Relaxed) {
                reach.store(bytes, Ordering::Release);
            }
        }
        let word = word(self.era, Some(block.at));
        self.shown.push(Shown { number, word, block });
        word
    }

    #[inline]
    fn segments_of<'s>(&'s self, regions: &'s [Frozen; REGIONS]) -> [&'s Arc<Segment>; 3] {
        [self.roots.segment(), &regions[0].segment, &regions[1].segment]
    }

    #[cold]
    fn begin_era(&mut self, regions: &[Frozen; REGIONS]) -> io::Result<()> {
        let era = self.era.wrapping_add(1);
        let files = self.segments_of(regions).map(|segment| segment.mapping().file());
        crate::shortage::ask()?;
        send_descriptors(&self.chutes[era as usize % 2].entry, era, &files.map(|it| it.as_fd()))?;
        (self.era, self.files) = (era, files.map(Arc::downgrade));
        Ok(())
    }

    /// False if the new note is not that of this version, or there is no memory for it.
    #[cold]
    fn write_note(&mut self, number: u64) -> bool {
        let due = self.new_note.as_ref().filter(|(first, _)| *first <= number);
        let Some(new) = due.and_then(|(_, bytes)| Note::new(&mut self.roots, bytes)) else {
            return false;
        };
        self.old_notes.push((number, std::mem::replace(&mut self.note, new)));
        self.new_note = None;
        true
    }

    #[inline]
    pub(crate) fn show(&mut self, word: usize) {
        let newest = self.board.first::<()>();
        let before = newest.word();
        newest.set_word(word);
        if era_of(before) != self.era {
            // Reading closes the descriptors. Before the first era the chute is empty.
            let _ = nix::unistd::read(&self.chutes[!self.era as usize % 2].exit, &mut [0; 4]);
        }
    }

    fn slots(&self) -> impl Iterator<Item = &Slot<()>> {
        self.workers.iter().flat_map(|worker| worker.slots.used())
    }

    fn number_of(&self, word: usize) -> Option<u64> {
        if word == 0 {
            return None;
        }
        self.shown.iter().rfind(|shown| shown.word == word).map(|shown| shown.number)
    }

    /// Appends the numbers of the versions that workers have pinned.
    pub(crate) fn pinned(&self, numbers: &mut Vec<u64>) {
        numbers.extend(self.slots().filter_map(|slot| self.number_of(slot.word())));
    }

    /// Frees the blocks and notes that none of the `live` versions, in ascending order, has.
    pub(crate) fn keep_only(&mut self, live: &[u64]) {
        for over in self.shown.extract_if(.., |shown| live.binary_search(&shown.number).is_err()) {
            if self.spare.len() <= VERSIONS_MAX {
                self.spare.push(over.block);
            } else {
                over.block.free(&mut self.roots);
            }
        }
        let mut from = 0;
        self.old_notes.retain(|(until, note)| {
            let numbers = std::mem::replace(&mut from, *until)..*until;
            let is_needed = live.iter().any(|number| numbers.contains(number));
            if !is_needed {
                note.free(&mut self.roots);
            }
            is_needed
        });
    }
}

impl<M> Writer<M> {
    /// Shows the newest version and all later ones to workers. Each version has `words` of its
    /// metadata, and the newest note. `random` keeps this writer's words apart from those that a
    /// worker still pins of an earlier owner.
    ///
    /// # Errors
    ///
    /// If the system gives no descriptors or no shared memory.
    ///
    /// # Panics
    ///
    /// If a region is not [shared](crate::Region::shared), or the writer is shared already.
    pub fn share(
        &mut self,
        words: fn(&M) -> MetaWords,
        note: &[u8],
        random: u32,
    ) -> io::Result<()> {
        assert!(self.exhibit.is_none(), "the writer is shared already");
        let mut roots = Space::new(ROOTS_BYTES, true)?;
        roots.raise_limit(ROOTS_BYTES_MAX);
        let mut exhibit = Exhibit {
            board: Arc::new(Slots::create(Others::Read)?),
            note: Note::new(&mut roots, note).ok_or(io::ErrorKind::OutOfMemory)?,
            new_note: None,
            roots,
            era: random,
            chutes: [Chute::new()?, Chute::new()?],
            files: Default::default(),
            shown: Vec::new(),
            spare: Vec::new(),
            old_notes: Vec::new(),
            workers: Vec::new(),
            left: Vec::new(),
            words,
        };
        let newest = self.version(self.published);
        exhibit.begin_era(&newest.regions)?;
        let word = exhibit.add(self.published, newest, &self.regions);
        if !has_block(word) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        exhibit.show(word);
        self.exhibit = Some(Box::new(exhibit));
        Ok(())
    }

    /// `None` unless the writer is shared.
    pub fn board(&self) -> Option<Board> {
        self.exhibit.as_ref().map(|exhibit| Board(Arc::clone(&exhibit.board)))
    }

    fn version(&self, number: u64) -> &Version<M> {
        let found = self.head.all().find(|(other, _)| *other == number);
        found.expect("the version was not freed").1
    }

    /// Gives the versions from the next one on another note. Does nothing unless it is shared.
    pub fn set_note(&mut self, note: impl FnOnce() -> Vec<u8>) {
        if let Some(exhibit) = &mut self.exhibit {
            exhibit.new_note = Some((self.number, note()));
        }
    }

    /// Shows the newest version, if there was no memory for that when it was published.
    fn show_again(&mut self) {
        let lacks_block = |it: &mut Box<Exhibit<M>>| !has_block(it.board.first::<()>().word());
        if let Some(mut exhibit) = self.exhibit.take_if(lacks_block) {
            // The regions may have changed since, and cannot tell what a spare block lacks.
            for block in std::mem::take(&mut exhibit.spare) {
                block.free(&mut exhibit.roots);
            }
            let word = exhibit.add(self.published, self.version(self.published), &self.regions);
            exhibit.show(word);
            self.exhibit = Some(exhibit);
        }
    }

    /// Keeps the versions that a worker pins from now on. `files` are its
    /// [`Mirror::files`](super::Mirror::files), and the files of the result are for
    /// [`Mirror::follow`](super::Mirror::follow).
    ///
    /// # Errors
    ///
    /// If the files are of another kind, or the system gives no descriptors or addresses.
    ///
    /// # Panics
    ///
    /// If the writer is not shared.
    pub fn admit(
        &mut self,
        process: u32,
        files: Vec<Descriptor>,
    ) -> io::Result<(Vec<Descriptor>, Life)> {
        let exhibit = self.exhibit.as_mut().expect(NOT_SHARED);
        let [slots, life] = files.try_into().map_err(|_| io::ErrorKind::InvalidInput)?;
        let inode = |file: &Descriptor| nix::sys::stat::fstat(file).map(|stat| stat.st_ino);
        let (slots, own) = (Slots::open(&slots, Others::Write)?, inode(&life)?);
        let is_back = |known: &Worker| known.process == process && inode(&known.life.0) == Ok(own);
        let life = Life(Arc::new(life));
        if !exhibit.workers.iter().any(is_back) {
            exhibit.workers.push(Worker { process, slots, life: life.clone() });
        }
        let [first, second] = &exhibit.chutes;
        let files = vec![exhibit.board.file()?, first.exit.try_clone()?, second.exit.try_clone()?];
        Ok((files, life))
    }

    /// Forgets the workers that can read no more, and lists the others. Call it now and then: it
    /// also lets workers read again after the owner has run short of memory.
    pub fn workers(&mut self) -> Vec<WorkerPins<'_, M>> {
        self.show_again();
        let Some(exhibit) = &mut self.exhibit else { return Vec::new() };
        exhibit.workers.retain(|worker| !worker.life.has_ended());
        let exhibit = self.exhibit.as_ref().expect(NOT_SHARED);
        let pins = |Worker { process, slots, .. }: &Worker| {
            let oldest = slots.used().filter_map(|slot| exhibit.number_of(slot.word())).min();
            WorkerPins {
                process: *process,
                oldest: oldest.map(|number| &self.version(number).meta),
            }
        };
        exhibit.workers.iter().map(pins).collect()
    }

    /// True if the [`Mirror::writers`](super::Mirror::writers) of some worker is not 0.
    #[inline]
    pub fn has_writing_workers(&self) -> bool {
        let writes = |worker: &Worker| worker.slots.counters().writers.load(Ordering::Acquire) > 0;
        self.exhibit.as_ref().is_some_and(|exhibit| exhibit.workers.iter().any(writes))
    }

    /// True if the [`Mirror::in_transit`](super::Mirror::in_transit) of some worker is not 0.
    #[inline]
    pub fn has_commits_in_transit(&self) -> bool {
        let sends =
            |worker: &Worker| worker.slots.counters().in_transit.load(Ordering::Acquire) > 0;
        self.exhibit.as_ref().is_some_and(|exhibit| exhibit.workers.iter().any(sends))
    }

    /// Gets the memory of old versions back from workers, so that all old versions take
    /// `limit_bytes` at most, if the workers keep a good part of it.
    ///
    /// Their oldest paused readers lose their versions. If that is not enough, the writer goes on
    /// in a copy of its memory, which takes time linear in the data. It does so only if all its
    /// copies fit into `copies_bytes`.
    pub fn shake_off_workers(&mut self, limit_bytes: u64, copies_bytes: impl FnOnce() -> u64) {
        let Some(last) = self.last_for_workers(limit_bytes) else { return };
        let exhibit = self.exhibit.as_ref().expect(NOT_SHARED);
        for slot in exhibit.slots() {
            let word = slot.word();
            if exhibit.number_of(word).is_some_and(|number| number <= last) {
                slot.release_paused(word);
            }
        }
        if self.last_for_workers(limit_bytes).is_some() {
            self.leave_memory(copies_bytes());
            self.reclaim();
        }
    }

    /// The last of the versions that workers should give up, if any.
    fn last_for_workers(&mut self, limit_bytes: u64) -> Option<u64> {
        let (exhibit, mut pinned) = (self.exhibit.as_mut()?, Vec::new());
        exhibit.workers.retain(|worker| !worker.life.has_ended());
        exhibit.pinned(&mut pinned);
        self.reclaim();
        if self.old_bytes() <= limit_bytes || pinned.iter().all(|number| *number == self.published)
        {
            return None;
        }
        let old = self.old_versions_beside(&self.head.needed_here());
        old.last_to_end(limit_bytes.saturating_sub(old.held_bytes).max(old.held_bytes / 4))
    }

    fn leave_memory(&mut self, copies_bytes: u64) {
        let bytes = self.memory().touched_bytes;
        let exhibit = self.exhibit.as_mut().expect(NOT_SHARED);
        let pinned: Vec<usize> =
            exhibit.slots().map(Slot::word).filter(|word| *word != 0).collect();
        exhibit.left.retain(|(words, _)| words.iter().any(|word| pinned.contains(word)));
        if exhibit.left.iter().map(|(_, bytes)| bytes).sum::<u64>() + 2 * bytes > copies_bytes {
            return;
        }
        let spaces = self.regions.iter_mut().map(|region| region.space_mut());
        let spaces = spaces.chain([&mut exhibit.roots]);
        let moves: Option<Vec<_>> =
            spaces.map(|space| Some((space.other_memory()?, space))).collect();
        let Some(moves) = moves else { return }; // the pins go on counting
        moves.into_iter().for_each(|(memory, space)| space.leave_memory(memory));
        let own = pinned.into_iter().filter(|word| exhibit.number_of(*word).is_some()).collect();
        exhibit.left.push((own, bytes));
        // Workers read all these versions in the old files, the newest too until there is another.
        exhibit.shown.iter_mut().for_each(|shown| shown.word = 0);
    }
}

/// How much of a segment workers must map. Its space may have opened far more, for a worst case.
#[inline]
fn reach_bytes(segment: &Arc<Segment>, space: &Space) -> usize {
    let opened_bytes = segment.opened_bytes() as usize;
    if !Arc::ptr_eq(segment, space.segment()) {
        return opened_bytes;
    }
    opened_bytes.min((space.memory().touched_bytes as usize).next_multiple_of(HUGE_BYTES))
}
