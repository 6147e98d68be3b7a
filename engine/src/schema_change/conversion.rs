//! Filling the draft of one class while commits change the class.
//!
//! The records are visited in order of their places. A commit that writes a visited place updates
//! the draft at once; the other places are read as they are when their turn comes.
//!
//! A record that does not fit, or a key that a unique index has already, does not end the work: a
//! later commit may remove it, and only the state at the switch decides.
//!
//! Invariant: each live record below `next` is in `unfit` or has its share in the draft and the
//! sums; each of its keys is in its index or, if another record holds it there, in `twice`.

use std::collections::BTreeSet;

use quorate_schema::{ClassId, IndexKind, Key, ValueError};
use quorate_store::{Drafts, Reader, Stored};
use smallvec::SmallVec;

use super::plan::Task;
use crate::EvolveError;
use crate::digest::record_digest;
use crate::elements::{self, Entry, keys_of, order};
use crate::keys::{entry_bytes, has_key, key_of, readable, record_bytes};
use crate::store::{ClassView, KeyBytes};

/// How many records are converted together, so that the loads of their index nodes overlap.
const SIDE_BY_SIDE: usize = 16;

/// The system gives no more memory for drafts.
#[derive(Debug)]
pub(crate) struct NoMemory;

/// See the module.
pub(super) struct Conversion {
    /// The class in the new dictionary.
    pub(super) class: ClassId,
    pub(super) draft: usize,
    /// The size of the draft by the logical formula.
    pub(super) bytes: u64,
    /// The amount to add to the digest of the old class.
    pub(super) digest: u128,
    /// The first place that was not visited; `u64::MAX` after the last.
    next: u64,
    /// The records that would be too long, or that an index cannot take.
    unfit: BTreeSet<u64>,
    /// The entries that unique indexes could not take: position, key and id.
    twice: BTreeSet<(usize, KeyBytes, u64)>,
}

/// A record's share in the draft and the sums.
struct Share {
    /// For the indexes that are built, in order.
    keys: SmallVec<[Entry; 1]>,
    bytes: u64,
    digest: u128,
}

/// A visited place that is about to be written, with the share of its record.
pub(super) struct Leaving(u64, Option<Share>);

/// A record on its way into the draft.
struct Arriving {
    id: u64,
    creation: u64,
    /// None if the records are shared.
    image: Option<Vec<u8>>,
    share: Share,
}

/// The work for a record of this length, in units of about a microsecond.
fn weight(bytes: usize) -> u64 {
    1 + bytes as u64 / 512
}

/// The image of a record for the draft; none if the records are shared.
fn converted(task: Task<'_>, old: &[u8]) -> Result<Option<Vec<u8>>, ValueError> {
    let image = match task.shared.is_converted {
        true => Some(task.evolution.image(old)?),
        false => task.shared.is_copied.then(|| old.to_vec()),
    };
    elements::check(task.dictionary, task.class, image.as_deref().unwrap_or(old))?;
    Ok(image)
}

/// The work for a record, and for its share if it fits.
fn work(task: Task<'_>, old: Stored<'_>, share: Option<&Share>) -> u64 {
    let (bytes, keys) = share.map_or((0, 0), |share| (share.bytes as usize, share.keys.len()));
    weight(old.image.len() + bytes) + keys.saturating_sub(task.class.indexes.len()) as u64 / 2
}

/// The budget with which a commit pays for a record that it inserts ahead of the conversion.
fn price(task: Task<'_>, id: u64, old: Stored<'_>) -> u64 {
    let usual = weight(3 * old.image.len());
    if !task.dictionary.has_element_index(task.class.id) {
        return usual;
    }
    let share = converted(task, old.image)
        .map(|new| Share::of(task, id, old, new.as_deref().unwrap_or(old.image)));
    usual.max(work(task, old, share.ok().as_ref()))
}

impl Share {
    /// `image` is that of `old` in the new dictionary.
    fn of(task: Task<'_>, id: u64, old: Stored<'_>, image: &[u8]) -> Share {
        let mut keys: SmallVec<[Entry; 1]> = SmallVec::new();
        for (position, index) in task.new_indexes() {
            if task.dictionary.is_by_element(index) {
                keys.extend(
                    keys_of(task.dictionary, index, image).into_iter().map(|key| (position, key)),
                );
            } else {
                keys.push((position, key_of(task.dictionary, index, image)));
            }
        }
        let entries: i64 = keys.iter().map(|(_, key)| entry_bytes(&key.bytes)).sum();
        let bytes = entries + if task.shared.is_copied { record_bytes(image) } else { 0 };
        let digest = |class, image| record_digest(class, id, old.creation, image);
        let digest = match task.is_rehashed() {
            true => digest(task.class.id, image).wrapping_sub(digest(task.shared.old, old.image)),
            false => 0,
        };
        Share { keys, bytes: bytes as u64, digest }
    }
}

impl Conversion {
    pub(super) fn new(class: ClassId, draft: usize) -> Conversion {
        let (unfit, twice) = Default::default();
        Conversion { class, draft, bytes: 0, digest: 0, next: 0, unfit, twice }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.next == u64::MAX
    }

    /// True if the records visited so far do not fit the new class.
    pub(super) fn is_refused(&self) -> bool {
        !self.unfit.is_empty() || !self.twice.is_empty()
    }

    /// The refusal that a conversion of all records at once would come to first.
    pub(super) fn expect_fit(&self, task: Task<'_>, shown: Reader<'_>) -> Result<(), EvolveError> {
        let class = || task.class.name.clone();
        if let Some(&id) = self.unfit.first() {
            let old = ClassView::new(shown, task.shared.old).place(id).expect("it is live");
            let error = converted(task, old.image).expect_err("it did not fit before");
            return Err(EvolveError::Record { class: class(), id, error });
        }
        let Some((position, key, _)) = self.twice.first() else { return Ok(()) };
        let index = &task.class.indexes[*position];
        let key = readable(task.dictionary, index, key);
        Err(EvolveError::NotUnique { class: class(), index: index.name.clone(), key })
    }

    /// Visits more records, until their weight has used up `budget`.
    pub(super) fn advance(
        &mut self,
        task: Task<'_>,
        drafts: &mut Drafts<'_>,
        budget: &mut u64,
    ) -> Result<(), NoMemory> {
        while *budget > 0 && !self.is_finished() {
            let (mut arriving, mut next) = (Vec::with_capacity(SIDE_BY_SIDE), self.next);
            let view = ClassView::new(drafts.shown(), task.shared.old);
            while *budget > 0 && arriving.len() < SIDE_BY_SIDE {
                let Some((id, old)) = view.record_from(next) else {
                    next = u64::MAX;
                    break;
                };
                let new = self.arriving(task, id, old);
                *budget =
                    budget.saturating_sub(work(task, old, new.as_ref().map(|new| &new.share)));
                arriving.extend(new);
                next = id + 1;
            }
            for (at, (position, _)) in task.new_indexes().enumerate() {
                let keys = arriving.iter().filter_map(|new| new.share.keys.get(at));
                let keys = keys.filter(|it| it.0 == position).map(|(_, key)| &key.bytes[..]);
                let keys: SmallVec<[&[u8]; SIDE_BY_SIDE]> = keys.collect();
                drafts.reader().prefetch_keys(self.draft, position, &keys);
            }
            for new in arriving {
                self.next = new.id;
                self.add(task, drafts, new)?;
            }
            self.next = next;
        }
        Ok(())
    }

    /// The shares of the visited records among `ids`, in order of their places.
    pub(super) fn leaving(
        &self,
        task: Task<'_>,
        drafts: &Drafts<'_>,
        ids: impl Iterator<Item = u64>,
    ) -> Vec<Leaving> {
        let mut ids: SmallVec<[u64; 4]> = ids.filter(|id| *id < self.next).collect();
        ids.sort_unstable();
        ids.dedup();
        let share = |id: u64| {
            let old = ClassView::new(drafts.shown(), task.shared.old).place(id)?;
            Some(Share::of(task, id, old, self.image(task, drafts, id)?))
        };
        ids.into_iter()
            .map(|id| Leaving(id, if self.unfit.contains(&id) { None } else { share(id) }))
            .collect()
    }

    /// Updates the draft after a commit that wrote the places of `leaving`, and those `inserted`.
    pub(super) fn follow(
        &mut self,
        task: Task<'_>,
        drafts: &mut Drafts<'_>,
        leaving: Vec<Leaving>,
        inserted: impl Iterator<Item = u64>,
    ) -> Result<(), NoMemory> {
        // All old keys go first: a hash index tells its keys apart by the records.
        let mut arriving = Vec::with_capacity(leaving.len());
        for Leaving(id, share) in &leaving {
            self.unfit.remove(id);
            let mut new = self.arriving_at(task, drafts, *id);
            if let Some(share) = share {
                self.remove(drafts, *id, share, new.as_mut())?;
            }
            arriving.extend(new);
        }
        arriving.into_iter().try_for_each(|new| self.add(task, drafts, new))?;
        let mut budget = 0;
        for id in inserted.filter(|id| leaving.binary_search_by_key(id, |one| one.0).is_err()) {
            if id >= self.next {
                let old = ClassView::new(drafts.shown(), task.shared.old).place(id);
                budget += old.map_or(1, |old| price(task, id, old));
            } else if let Some(new) = self.arriving_at(task, drafts, id) {
                self.add(task, drafts, new)?;
            }
        }
        // A commit pays for the work that it adds, or a steady load would outrun the conversion.
        self.advance(task, drafts, &mut budget)
    }

    /// The image of a visited record in the new dictionary.
    fn image<'d>(&self, task: Task<'_>, drafts: &'d Drafts<'_>, id: u64) -> Option<&'d [u8]> {
        let record = match task.shared.is_copied {
            true => drafts.reader().record(self.draft, id),
            false => ClassView::new(drafts.shown(), task.shared.old).place(id),
        };
        record.map(|record| record.image)
    }

    fn arriving_at(&mut self, task: Task<'_>, drafts: &Drafts<'_>, id: u64) -> Option<Arriving> {
        self.arriving(task, id, ClassView::new(drafts.shown(), task.shared.old).place(id)?)
    }

    /// Converts a record, or notes that it does not fit.
    fn arriving(&mut self, task: Task<'_>, id: u64, old: Stored<'_>) -> Option<Arriving> {
        let Ok(image) = converted(task, old.image) else {
            self.unfit.insert(id);
            return None;
        };
        let share = Share::of(task, id, old, image.as_deref().unwrap_or(old.image));
        Some(Arriving { id, creation: old.creation, image, share })
    }

    /// Changes nothing if there is no memory.
    fn add(
        &mut self,
        task: Task<'_>,
        drafts: &mut Drafts<'_>,
        Arriving { id, creation, image, share }: Arriving,
    ) -> Result<(), NoMemory> {
        self.make_room(drafts, &share)?;
        // The entries come first, so that a clustered record is written once, in its place.
        for (position, key) in &share.keys {
            let is_held = self.is_held(task, drafts, *position, key);
            if is_held || !drafts.try_add_entry(self.draft, *position, &key.bytes, id) {
                self.twice.insert((*position, KeyBytes::from(&*key.bytes), id));
            }
        }
        if let Some(image) = image {
            drafts.put_record(self.draft, id, creation, &image);
        }
        self.bytes += share.bytes;
        self.digest = self.digest.wrapping_add(share.digest);
        Ok(())
    }

    /// True if a unique index has the key, and would not refuse it by itself.
    fn is_held(&self, task: Task<'_>, drafts: &Drafts<'_>, position: usize, key: &Key) -> bool {
        let index = &task.class.indexes[position];
        let is_tree = index.kind == IndexKind::Tree;
        let refuses = || is_tree && ClassView::is_single(task.dictionary, index);
        if !index.unique || key.has_null || refuses() {
            return false;
        }
        let image = |id| self.image(task, drafts, id).expect("entries are of live records");
        let mut candidates = drafts.reader().ids(self.draft, position, &key.bytes);
        candidates.any(|id| is_tree || has_key(task.dictionary, index, image(id), &key.bytes))
    }

    /// Takes a record's share away. The keys that its successor has too stay, and are struck off
    /// the successor's list.
    fn remove(
        &mut self,
        drafts: &mut Drafts<'_>,
        id: u64,
        share: &Share,
        successor: Option<&mut Arriving>,
    ) -> Result<(), NoMemory> {
        self.make_room(drafts, share)?;
        let has =
            |keys: &[Entry], entry: &Entry| keys.binary_search_by(|it| order(it, entry)).is_ok();
        for entry in &share.keys {
            if !successor.as_ref().is_some_and(|new| has(&new.share.keys, entry)) {
                self.remove_entry(drafts, entry.0, &entry.1.bytes, id);
            }
        }
        match successor {
            Some(new) => new.share.keys.retain(|entry| !has(&share.keys, entry)),
            None => drafts.remove_record(self.draft, id),
        }
        self.bytes -= share.bytes;
        self.digest = self.digest.wrapping_sub(share.digest);
        Ok(())
    }

    /// Removes an entry. Another record with the same key takes its place in a unique index.
    fn remove_entry(&mut self, drafts: &mut Drafts<'_>, position: usize, key: &[u8], id: u64) {
        let entry = |id| (position, KeyBytes::from(key), id);
        if !self.twice.is_empty() && self.twice.remove(&entry(id)) {
            return;
        }
        let was_there = drafts.remove_entry(self.draft, position, key, id);
        assert!(was_there, "record {id} was visited, and has no entry in index {position}");
        if !self.twice.is_empty()
            && let Some(heir) = self.twice.range(entry(0)..=entry(u64::MAX)).next().cloned()
        {
            self.twice.remove(&heir);
            let is_added = drafts.try_add_entry(self.draft, position, key, heir.2);
            assert!(is_added, "the key of record {id} is free now");
        }
    }

    /// Makes sure that there is memory to remove a share and add one like it.
    fn make_room(&self, drafts: &mut Drafts<'_>, share: &Share) -> Result<(), NoMemory> {
        // Long keys are stored outside the tree nodes, and may be stored again as separators.
        let key_bytes: usize = share.keys.iter().map(|(_, key)| key.bytes.len()).sum();
        let several = share.keys.chunk_by(|a, b| a.0 == b.0).filter(|run| run.len() > 1);
        let more = several
            .map(|run| drafts.entries_bytes((self.draft, run[0].0), 2 * run.len() as u64, 0));
        let has_room =
            drafts.ensure_with(self.draft, 2, share.bytes + key_bytes as u64, more.sum());
        if has_room { Ok(()) } else { Err(NoMemory) }
    }
}
