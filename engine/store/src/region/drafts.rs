//! Drafts: tables that are filled beside the shown ones, and that no version shows.
//!
//! No reader sees a draft, so it is changed in place however many versions are published meanwhile:
//! all its objects count as born in the version in which the first draft was added. The shown
//! tables have objects of that version too, so they cannot be changed while drafts are worked on.
//!
//! [`Region::assemble`] makes shown tables of drafts.

use std::mem::swap;

use super::{Index, IndexShape, Region, Table, push_table};
use crate::reader::Reader;
use crate::rubble::Cause;
use crate::tracked::Tracked;

/// Smaller drafts keep few pages from going back, wherever they stand.
const APART_BYTES: u64 = 256 << 10;

/// The tables of a region that are not in its own lists: the drafts or, while [`Drafts`] exists,
/// the shown tables.
#[derive(Debug, Default)]
pub(super) struct Aside {
    pub(super) tables: Tracked<Table>,
    pub(super) indexes: Tracked<Index>,
    /// The version in which the objects of drafts are born.
    pub(super) birth: u64,
    /// The memory that the drafts take, together and each.
    pub(super) used_bytes: u64,
    bytes: Vec<u64>,
    /// False under a limit of the process, where a copy may need the gaps of its original.
    can_stand_apart: bool,
}

/// Access to the drafts of a region. The methods are those of [`Region`], with numbers of drafts in
/// place of tables. Their changes cannot be taken back.
pub struct Drafts<'r> {
    region: &'r mut Region,
    /// The version that the region is making.
    version: u64,
}

impl Region {
    /// Lets `work` add and change drafts. Their memory does not count in [`Region::memory`].
    ///
    /// # Panics
    ///
    /// If a change is under way.
    pub fn with_drafts<R>(&mut self, work: impl FnOnce(&mut Drafts<'_>) -> R) -> R {
        assert!(!self.is_changing(), "a change of the shown tables is under way");
        if self.aside.tables.is_empty() {
            self.aside.birth = self.space.version();
            self.aside.can_stand_apart = quorate_forks::limits::limit_bytes().is_none();
        }
        let version = self.space.work_in(self.aside.birth);
        self.space.set_copying(self.aside.can_stand_apart && self.aside.used_bytes > APART_BYTES);
        self.exchange();
        work(&mut Drafts { region: self, version })
    }

    fn exchange(&mut self) {
        swap(&mut self.tables, &mut self.aside.tables);
        swap(&mut self.indexes, &mut self.aside.indexes);
    }
}

impl Drafts<'_> {
    /// Adds an empty draft, perhaps clustered by the index at a position, and gives its number.
    pub fn add(&mut self, indexes: &[IndexShape], clustered_by: Option<usize>) -> usize {
        let draft = push_table(&mut self.region.tables, &mut self.region.indexes, indexes);
        if let Some(position) = clustered_by {
            self.region.cluster(draft, position);
        }
        self.region.aside.bytes.push(0);
        draft
    }

    /// Takes all records and entries from a draft; publishing frees their memory bit by bit.
    pub fn empty(&mut self, draft: usize) {
        let parts = self.change(draft, |region| region.take_parts(draft, 0));
        let Region { aside, rubble, .. } = &mut *self.region;
        let bytes = std::mem::take(&mut aside.bytes[draft]);
        aside.used_bytes -= bytes;
        let pieces = parts.into_iter().flat_map(|(pieces, _)| pieces).collect();
        rubble.add(aside.birth, Cause::SchemaChange, vec![(pieces, bytes)]);
    }

    pub(super) fn count(&self) -> usize {
        self.region.tables.len()
    }

    /// Runs a change of one draft, and counts its memory.
    #[inline]
    fn change<R>(&mut self, draft: usize, change: impl FnOnce(&mut Region) -> R) -> R {
        let before = self.region.space.memory().used_bytes;
        let result = change(self.region);
        let growth = self.region.space.memory().used_bytes.wrapping_sub(before);
        let aside = &mut self.region.aside;
        aside.bytes[draft] = aside.bytes[draft].wrapping_add(growth);
        aside.used_bytes = aside.used_bytes.wrapping_add(growth);
        result
    }

    /// A reader of the drafts.
    pub fn reader(&self) -> Reader<'_> {
        self.region.reader()
    }

    /// A reader of the shown tables, unpublished changes included.
    pub fn shown(&self) -> Reader<'_> {
        let Region { space, aside, seed, .. } = &*self.region;
        Reader::new(space.segment(), &aside.tables, &aside.indexes, *seed)
    }

    /// See [`Region::ensure`].
    pub fn ensure(&mut self, draft: usize, changes: u64, bytes: u64) -> bool {
        self.region.ensure(&[(draft, changes)], bytes)
    }

    /// See [`Region::ensure_with`].
    pub fn ensure_with(&mut self, draft: usize, changes: u64, bytes: u64, more: u64) -> bool {
        self.region.ensure_with(&[(draft, changes)], bytes, more)
    }

    /// See [`Region::entries_bytes`].
    pub fn entries_bytes(&self, index: (usize, usize), count: u64, key_bytes: u64) -> u64 {
        self.region.entries_bytes(index, count, key_bytes)
    }

    /// See [`Region::put_record`].
    pub fn put_record(&mut self, draft: usize, id: u64, creation: u64, image: &[u8]) {
        self.change(draft, |region| region.put_record(draft, id, creation, image));
    }

    /// See [`Region::remove_record`].
    pub fn remove_record(&mut self, draft: usize, id: u64) {
        self.change(draft, |region| region.remove_record(draft, id));
    }

    /// See [`Region::try_add_entry`].
    pub fn try_add_entry(&mut self, draft: usize, position: usize, key: &[u8], id: u64) -> bool {
        self.change(draft, |region| region.try_add_entry(draft, position, key, id))
    }

    /// See [`Region::remove_entry`].
    pub fn remove_entry(&mut self, draft: usize, position: usize, key: &[u8], id: u64) -> bool {
        self.change(draft, |region| region.remove_entry(draft, position, key, id))
    }
}

/// Also after a panic, the region must not go on in an old version.
impl Drop for Drafts<'_> {
    fn drop(&mut self) {
        let region = &mut *self.region;
        region.exchange();
        region.space.work_in(self.version);
        region.space.set_copying(false);
    }
}
