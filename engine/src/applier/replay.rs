//! Replaying a stored log: write sets are applied without history, and decoded ahead.

#![allow(clippy::mem_forget, reason = "`self_cell` disarms a guard of its own this way")]

use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;
use quorate_store::loading;

use super::Applier;
use crate::write_set::listed_weight;
use crate::{MemoryBudget, WriteSet, stages};

/// How much of the log is applied at once: enough to prefetch the records of many entries in
/// parallel, and little enough for them to stay in the processor's cache until they are used.
const AT_ONCE: usize = 32;

/// About how many bytes go from one thread to the next at once.
const GROUP_BYTES: usize = 1 << 18;

/// The approximate fixed cost of a decoded write set, in bytes.
const OVERHEAD_BYTES: usize = 512;

/// The write sets up to the first one that is malformed, and its error.
type Decoded<'b> = (Vec<WriteSet<'b>>, Result<(), Malformed>);

self_cell::self_cell!(
    struct Group {
        owner: Vec<Vec<u8>>,
        #[not_covariant]
        dependent: Decoded,
    }
);

impl Applier {
    /// Applies the write sets that follow [`Applier::applied`] when a log is replayed. This is
    /// faster than [`Applier::apply`] for each: their memory is prefetched together, and no history
    /// is kept for certification. Transactions that began before end with `SnapshotTooOld` if they
    /// write. Some write sets may be published before [`Applier::publish`], to free memory.
    ///
    /// # Errors
    ///
    /// [`Malformed`] for the first write set that does not apply. The earlier write sets are
    /// applied, so it is the one after [`Applier::applied`].
    pub fn replay<B: AsRef<[u8]>>(&self, write_sets: &[B]) -> Result<(), Malformed> {
        let (decoded, is_sound) = decode(write_sets, self.dictionary());
        self.replay_decoded(&decoded).and(is_sound)
    }

    /// [`Applier::replay`] for a log of any length. The caller's thread reads it, while two others
    /// decode and apply the earlier write sets, unless memory is tight. Blocks until all are
    /// applied.
    ///
    /// # Errors
    ///
    /// As [`Applier::replay`]. Later write sets may have been taken from the iterator.
    pub fn replay_all(&self, write_sets: impl Iterator<Item = Vec<u8>>) -> Result<(), Malformed> {
        if MemoryBudget::is_tight() {
            // As when they were committed: one is decoded at a time, and old versions are freed.
            for write_set in write_sets {
                loading(|| self.replay(&[write_set]))?;
                self.publish();
            }
            return self.replay_decoded(&[]);
        }
        let (writer, dictionary) = (&self.database.shared.writer, self.dictionary());
        let mut write_sets = write_sets.fuse().map(|write_set| {
            let bytes = write_set.len() + listed_weight(&write_set);
            (write_set, bytes)
        });
        let groups = std::iter::from_fn(|| next_group(&mut write_sets));
        let check = |group| Group::new(group, |group| decode(group, dictionary));
        let store = |group: &Group| {
            group.with_dependent(|_, (decoded, is_sound)| {
                decoded.chunks(AT_ONCE).try_for_each(|some| self.replay_decoded(some))?;
                (*is_sound).map(|()| writer.lock().region().memory().touched_bytes)
            })
        };
        let prepare_memory = writer.lock().region().prepare_memory();
        stages::run(groups, check, store, prepare_memory)?;
        self.replay_decoded(&[]) // an empty log, too, leaves no history
    }

    /// Calls `apply` for each item of a long log in another thread, in order. Meanwhile the
    /// caller's thread reads the next items, which come with their sizes, and prepares memory for
    /// their records. Blocks until all are applied.
    ///
    /// # Errors
    ///
    /// The first error of `apply`. Later items may have been taken from the iterator.
    pub fn apply_beside<T: Send, E: Send>(
        &self,
        items: impl Iterator<Item = (T, usize)>,
        mut apply: impl FnMut(&T) -> Result<(), E> + Send,
    ) -> Result<(), E> {
        let writer = &self.database.shared.writer;
        let mut items = items.fuse();
        if MemoryBudget::is_tight() {
            return loading(|| items.try_for_each(|(item, _)| apply(&item)));
        }
        let groups = std::iter::from_fn(|| next_group(&mut items));
        let store = |group: &Vec<T>| {
            group.iter().try_for_each(&mut apply)?;
            Ok(writer.lock().region().memory().touched_bytes)
        };
        let prepare_memory = writer.lock().region().prepare_memory();
        stages::run(groups, |group| group, store, prepare_memory)
    }

    fn replay_decoded(&self, decoded: &[WriteSet<'_>]) -> Result<(), Malformed> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let mut writer = shared.writer.lock();
        writer.look_ahead(decoded);
        let replayed = decoded.iter().try_for_each(|write_set| {
            match writer.replay(dictionary, write_set) {
                Err(error) if error.is_no_memory() => {
                    shared.publish(&mut writer); // frees the older versions without readers
                    writer.insist(write_set, |writer| writer.replay(dictionary, write_set))
                }
                replayed => replayed,
            }
        });
        writer.forget_history();
        debug_assert_eq!(writer.floor(), writer.root().index, "history survived a replay");
        replayed
    }
}

/// The next items that go to another thread together, and their size.
fn next_group<T>(items: &mut impl Iterator<Item = (T, usize)>) -> Option<(Vec<T>, usize)> {
    let (mut group, mut bytes) = (Vec::new(), 0);
    while bytes < GROUP_BYTES
        && let Some((item, item_bytes)) = items.next()
    {
        bytes += item_bytes + OVERHEAD_BYTES;
        group.push(item);
    }
    (bytes > 0).then_some((group, bytes))
}

fn decode<'b, B: AsRef<[u8]>>(write_sets: &'b [B], dictionary: &Dictionary) -> Decoded<'b> {
    let mut decoded = Vec::with_capacity(write_sets.len());
    let is_sound = write_sets.iter().try_for_each(|bytes| {
        decoded.push(WriteSet::decode(bytes.as_ref(), dictionary)?);
        Ok(())
    });
    (decoded, is_sound)
}
