//! The bytes that an owner and its workers agree on. They are no stored format.
#![allow(unsafe_code)]

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use quorate_forks::Descriptor;
use zerocopy::{FromBytes, Immutable, IntoBytes};

use super::super::{Frozen, REGIONS, Version};
use crate::mapping::{Mapping, Others, SPARE_BYTES, expect_addresses};
use crate::pins::Slot;
use crate::region::{Index, Region, Table};
use crate::segment::{Address, Object, Segment, UNIT_BYTES};
use crate::space::Space;
use crate::tracked::Tracked;

/// Count this up with any change of an object in a segment, of a root, of this module, or of the
/// messages between a worker and its owner.
const REVISION: u32 = 7;

/// The most sessions that one worker can have at a time.
pub const SESSIONS_MAX: usize = (1 << 16) - 1;

/// A worker's slots: one for each session, and one for its mirror.
pub(super) const SLOTS: usize = SESSIONS_MAX + 1;

/// The slots in a pair of cache lines.
const SLOTS_PER_LINE: usize = 8;

/// The size that the space for blocks and notes is planned for. It begins with far fewer addresses.
pub(super) const ROOTS_BYTES: u64 = 64 << 20;

/// The size that it may grow to.
pub(super) const ROOTS_BYTES_MAX: u64 = 1 << 30;

/// In the word of a version for whose block there was no memory. No object begins here.
const NO_BLOCK: u32 = 1;

/// The user's metadata of a version, as plain numbers.
pub type MetaWords = [u64; 6];

/// Describes this build's memory. A worker may follow only an owner with the same text.
pub fn layout() -> String {
    let (table, index) = (size_of::<Table>(), size_of::<Index>());
    format!("{REVISION}.{table}.{index}.{}", std::env::consts::ARCH)
}

/// The space of roots is so small that 31 bits name its units.
pub(super) fn word(era: u32, block: Option<Address>) -> usize {
    (u64::from(era) << 32 | block.map_or(NO_BLOCK.into(), Address::unit) << 1) as usize
}

#[inline]
pub(super) fn era_of(word: usize) -> u32 {
    (word as u64 >> 32) as u32
}

#[inline]
pub(super) fn has_block(word: usize) -> bool {
    word as u32 >> 1 != NO_BLOCK
}

/// Shared memory with a line of counters, and slots behind it.
pub(super) struct Slots(Mapping);

#[repr(C, align(128))]
pub(super) struct Counters {
    /// No slot from this one on was ever taken.
    used: AtomicUsize,
    /// The open transactions that may write.
    pub(super) writers: AtomicUsize,
    /// The commits on their way to the owner whose transactions have ended.
    pub(super) in_transit: AtomicUsize,
    /// See [`Board::notice`].
    notice: AtomicU64,
    /// On a board: how many bytes of the roots and of each region its versions can reach at most.
    /// They only grow.
    pub(super) reach: [AtomicUsize; 1 + REGIONS],
}

/// The memory in which an owner shows its newest version. Workers can only read it.
#[derive(Clone)]
pub struct Board(pub(super) Arc<Slots>);

impl Board {
    /// A number that the owner shows its workers, at first 0. A worker must not store to it.
    #[inline]
    pub fn notice(&self) -> &AtomicU64 {
        &self.0.counters().notice
    }
}

impl std::fmt::Debug for Board {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Board").finish_non_exhaustive()
    }
}

impl Slots {
    /// Those that others only read are a board, and the others a worker's.
    fn bytes(others: Others) -> usize {
        let count = if others == Others::Read { 1 } else { SLOTS };
        size_of::<Counters>() + count * size_of::<Slot<()>>()
    }

    pub(super) fn create(others: Others) -> io::Result<Slots> {
        if usize::BITS < 64 {
            return Err(io::Error::other("sharing memory needs a 64-bit process"));
        }
        let mapping = Mapping::create(Slots::bytes(others), others)?;
        mapping.promise(0..mapping.bytes())?;
        mapping.allow_all().map(Slots)
    }

    /// With `Others::Read`, the caller only loads from the result.
    pub(super) fn open(file: &Descriptor, others: Others) -> io::Result<Slots> {
        let bytes = Slots::bytes(others);
        if others == Others::Write {
            expect_addresses(bytes, SPARE_BYTES)?; // many workers must not end their owner
        }
        let mapping = Mapping::open(file, bytes, others)?.allow_all()?;
        if mapping.bytes() < bytes {
            return Err(io::Error::other("shared memory with too few slots"));
        }
        Ok(Slots(mapping))
    }

    pub(super) fn file(&self) -> io::Result<Descriptor> {
        self.0.file().try_clone()
    }

    #[inline]
    pub(super) fn counters(&self) -> &Counters {
        // SAFETY: the mapping begins at a page and is long enough. All processes use atomics.
        unsafe { self.0.start().cast().as_ref() }
    }

    /// See [`Counters::reach`].
    #[inline]
    pub(super) fn reach(&self, place: usize) -> usize {
        self.counters().reach[place].load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn first<V>(&self) -> &Slot<V> {
        &self.all()[0]
    }

    /// A slot of a worker. Sessions share cache lines only once each line has one.
    #[inline]
    pub(super) fn at<V>(&self, position: usize) -> &Slot<V> {
        const LINES: usize = SLOTS / SLOTS_PER_LINE;
        &self.all()[position % LINES * SLOTS_PER_LINE + position / LINES]
    }

    #[inline]
    fn all<V>(&self) -> &[Slot<V>] {
        let count = (self.0.bytes() - size_of::<Counters>()) / size_of::<Slot<V>>();
        // SAFETY: as in `counters`. A word in a slot is never followed as a pointer.
        unsafe {
            let first = self.0.start().add(size_of::<Counters>());
            std::slice::from_raw_parts(first.cast().as_ptr(), count)
        }
    }

    /// The slots that may hold a word. A reader counts its slot before the fence of its first pin.
    pub(super) fn used(&self) -> impl Iterator<Item = &Slot<()>> {
        let used = self.counters().used.load(Ordering::Acquire);
        (0..used.min(SLOTS)).map(|position| self.at(position))
    }

    /// Gives the position of the slot.
    pub(super) fn take(&self) -> Option<usize> {
        let position = (0..SLOTS).find(|position| self.at::<()>(*position).take())?;
        self.counters().used.fetch_max(position + 1, Ordering::AcqRel);
        Some(position)
    }
}

/// The start of a block. The tables and then the indexes of each region follow it.
#[derive(FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct Header {
    birth: u64,
    pub(super) number: u64,
    pub(super) meta: MetaWords,
    note: Note,
    regions: [Part; REGIONS],
}

impl Object for Header {}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Part {
    seed: u64,
    tables: u32,
    indexes: u32,
}

impl Part {
    #[inline]
    fn of(Frozen { seed, tables, indexes, .. }: &Frozen) -> Part {
        let (tables, indexes) = (tables.len() as u32, indexes.len() as u32);
        Part { seed: *seed, tables, indexes }
    }

    #[inline]
    fn bytes(self) -> usize {
        const { assert!(align_of::<Table>() == 8 && align_of::<Index>() == 8) };
        self.tables as usize * size_of::<Table>() + self.indexes as usize * size_of::<Index>()
    }
}

/// Bytes of the user that belong to many versions. They stand behind the birth of their object.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct Note {
    at: Address,
    bytes: u64,
}

impl Note {
    /// None if there is no memory for it.
    pub(super) fn new(roots: &mut Space, bytes: &[u8]) -> Option<Note> {
        let length = u64::from(u32::try_from(bytes.len()).ok()?);
        let has_room = roots.ensure(8 + length);
        has_room.then(|| Note { at: roots.create_from([&[0; 8], bytes]), bytes: length })
    }

    pub(super) fn free(self, roots: &mut Space) {
        roots.retire(self.at, (8 + self.bytes).div_ceil(UNIT_BYTES as u64) as u32);
    }
}

/// The roots of one version. The space of roots stays in its first version, so a block is changed
/// in place and freed at once: its owner does either only while no worker can read it.
pub(super) struct Block {
    pub(super) at: Address,
    /// The sizes of its regions' parts.
    bytes: [usize; REGIONS],
}

impl Block {
    /// Fills a spare block if that has the right size, else a new one. The `sources` of the regions
    /// know which roots of the spare block are outdated. None if there is no memory.
    #[inline]
    pub(super) fn write(
        roots: &mut Space,
        spare: Option<Block>,
        (number, meta, note): (u64, MetaWords, Note),
        regions: &[Frozen; REGIONS],
        sources: &[Region; REGIONS],
    ) -> Option<Block> {
        let parts = regions.each_ref().map(Part::of);
        let block = match spare {
            Some(spare) if spare.bytes == parts.map(Part::bytes) => spare,
            other => Block::anew(roots, other, parts.map(Part::bytes))?,
        };
        // SAFETY: a block begins with a header, and was made in this version.
        let header = unsafe { roots.edit::<Header>(block.at) };
        let before = std::mem::replace(&mut header.number, number);
        (header.meta, header.note, header.regions) = (meta, note, parts);
        let start = roots.segment().at(block.at, block.units() as usize * UNIT_BYTES);
        let mut offset = size_of::<Header>();
        for (region, Frozen { tables, indexes, .. }) in regions.iter().enumerate() {
            let (table_changes, index_changes) = sources[region].roots();
            // SAFETY: the part has room for exactly these, at a multiple of 8 bytes.
            unsafe {
                let to = start.add(offset).cast::<Table>();
                renew(to, before, tables, table_changes);
                renew(to.add(tables.len()).cast::<Index>(), before, indexes, index_changes);
            }
            offset += block.bytes[region];
        }
        Some(block)
    }

    #[cold]
    fn anew(roots: &mut Space, unfit: Option<Block>, bytes: [usize; REGIONS]) -> Option<Block> {
        if let Some(unfit) = unfit {
            unfit.free(roots);
        }
        let mut block = Block { at: Address::NONE, bytes };
        if !roots.ensure(u64::from(block.units()) * UNIT_BYTES as u64) {
            return None;
        }
        block.at = roots.create_bytes(block.units());
        // SAFETY: it was made just now, with room for a header.
        unsafe { roots.edit::<Header>(block.at) }.number = 0;
        Some(block)
    }

    fn units(&self) -> u32 {
        (size_of::<Header>() + self.bytes.iter().sum::<usize>()).div_ceil(UNIT_BYTES) as u32
    }

    pub(super) fn free(self, roots: &mut Space) {
        roots.retire(self.at, self.units());
    }
}

/// Makes the list at `to`, which is that of the version `before`, equal to `roots`.
///
/// # Safety
///
/// `to` has room for all `roots`, and only the caller uses it.
#[inline(always)]
unsafe fn renew<T: Copy>(to: *mut T, before: u64, roots: &[T], changes: &Tracked<T>) {
    if changes.is_in(before) {
        changes.each_changed(before, |at, _| {
            let root = roots[at];
            // SAFETY: it is one of the roots.
            unsafe { to.add(at).write(root) };
        });
    } else {
        // SAFETY: says the caller.
        unsafe { to.copy_from_nonoverlapping(roots.as_ptr(), roots.len()) };
    }
}

/// A block as a worker reads it.
pub(super) struct PinnedBlock<'r> {
    roots: &'r Arc<Segment>,
    at: Address,
    pub(super) header: &'r Header,
}

impl<'r> PinnedBlock<'r> {
    /// # Safety
    ///
    /// `roots` are those of the word's era. The word stays pinned while the result, or a region
    /// that it has filled, is read.
    #[inline]
    pub(super) unsafe fn new(roots: &'r Arc<Segment>, word: usize) -> PinnedBlock<'r> {
        let at = Address::of_unit((word as u32 >> 1).into());
        // SAFETY: the owner wrote the block before it published the word, and the pin keeps it.
        PinnedBlock { roots, at, header: unsafe { roots.get(at) } }
    }

    pub(super) fn note(&self) -> &'r [u8] {
        // SAFETY: the owner keeps a note as long as any block names it.
        unsafe { self.roots.bytes(self.header.note.at, 8, self.header.note.bytes as usize) }
    }

    pub(super) fn outline(&self) -> Outline {
        let mut regions = std::array::from_fn(|_| without_tables(self.roots));
        self.fill(&mut regions);
        Outline {
            meta: self.header.meta,
            note: self.note().to_vec(),
            regions: regions.each_ref().map(counts_of),
        }
    }

    pub(super) fn fill(&self, regions: &mut [Frozen; REGIONS]) {
        let mut offset = size_of::<Header>();
        for (frozen, part) in regions.iter_mut().zip(self.header.regions) {
            let (tables, indexes) = (part.tables as usize, part.indexes as usize);
            // SAFETY: `Block::write` put them there, in a build with the same layout.
            unsafe {
                let from =
                    self.roots.at(self.at, offset + part.bytes()).add(offset).cast::<Table>();
                frozen.tables = Cow::Borrowed(std::slice::from_raw_parts(from, tables));
                let from = from.add(tables).cast::<Index>();
                frozen.indexes = Cow::Borrowed(std::slice::from_raw_parts(from, indexes));
            }
            frozen.seed = part.seed;
            offset += part.bytes();
        }
    }
}

/// A copy of a block without any address in it: see [`Version::unmapped`].
pub(super) struct Outline {
    pub(super) meta: MetaWords,
    pub(super) note: Vec<u8>,
    regions: [Frozen; REGIONS],
}

impl Outline {
    pub(super) fn version<M>(&self, meta: M, why: &io::Error) -> Version<M> {
        let version = Version::new(meta, self.regions.each_ref().map(counts_of));
        Version {
            is_ended: AtomicBool::new(true),
            unmapped: Some(why.to_string().into()),
            ..version
        }
    }
}

pub(super) fn without_tables(segment: &Arc<Segment>) -> Frozen {
    let (tables, indexes) = Default::default();
    Frozen { segment: Arc::clone(segment), tables, indexes, seed: 0, number: 0 }
}

/// The result has no object, so it never reads its segment.
fn counts_of(region: &Frozen) -> Frozen {
    let table = |it: &Table| Table { records: Default::default(), free: Default::default(), ..*it };
    let index = |it: &Index| Index {
        tree: Default::default(),
        trie: Default::default(),
        clusters: None,
        ..*it
    };
    let (tables, indexes) = (region.tables.iter().map(table), region.indexes.iter().map(index));
    Frozen {
        tables: tables.collect(),
        indexes: indexes.collect(),
        ..without_tables(&region.segment)
    }
}
