//! A node's disk: its log, two checkpoints, and its own persistent state.
//!
//! ```text
//!   replica --- Persist ----> store: entries into the log, one sync; then the replica may speak
//!           --- Checkpoint -> write_checkpoint, beside everything else; the log after it stays
//!
//!   open --> Past --> load: newest checkpoint, and the log after it --> Replica::restored
//! ```
//!
//! A disk may accept no writes for a while, because it is full or away. Repeating the call then
//! stores the rest. On a full disk the log first draws on its reserve, for any entry: the leader
//! sees to it that these are remedies (`replica::reserve`).
//!
//! When a node's state comes from elsewhere (a cluster begins, an image arrives, an epoch begins) a
//! new *disk generation* is stored: first a checkpoint, then the record that makes it current. So
//! the previous disk generation counts until the new one is complete.
//!
//! A node that comes back may have to be a new incarnation; see [`Past`].
//!
//! This module knows the stored data, but not its meaning. It must never use a socket, a thread or
//! a clock.

mod checkpoints;
mod doubt;
mod format;
mod history;
mod intact;
mod memory;
mod old_entries;
mod opening;
pub mod placed;
mod promise;
mod replay;
mod slot;

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_consensus::{EntryIndex, HardState, Incarnation, LogEnd};
use quorate_durable::Schedule;
use quorate_log::{Disk, Entry, Log, LogError, Params, Shortage};
use quorate_planted::plant;

use crate::logging::warn;
use crate::replica::{Checkpoint, Memory, Persist};
use format::{Label, Life, encode_entry};
use slot::{Left, Slot};

#[cfg(feature = "planted-bugs")]
pub use crate::planted::StorageBug;
pub use checkpoints::CheckpointSigns;
pub use checkpoints::CheckpointWriter;
pub use format::Ending;
pub use old_entries::LogReader;

/// The most bytes of entries in one write, unless a single [`Persist`] is larger.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// The least reserve. It also takes the commits that are under way when the disk fills up.
const RESERVE_BYTES: u64 = 1 << 20;

/// How a node's disk is used.
#[derive(Clone, Copy, Debug)]
pub struct StorageParams {
    /// Entries must be on stable storage before the node acknowledges them. Otherwise it is enough
    /// that they are written.
    pub is_sync: bool,
    /// A checkpoint is due when the log has grown by this many bytes.
    pub checkpoint_bytes: u64,
    /// Identifies this boot of the machine; 0 if that is not known.
    pub boot: u128,
    /// How the log uses its disk.
    pub log: Params,
    /// The planted bug, if any.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<StorageBug>,
}

/// The state in which earlier processes left a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Nothing is stored.
    None,
    /// The node has promised to form a cluster, and has no state yet. It is the same as before.
    Promised {
        /// Its incarnation.
        incarnation: u128,
        /// How many processes ran as this incarnation before.
        run: u32,
    },
    /// The node is the same as before. If its disk may lack something that it promised, its
    /// [`Memory`] makes it suspect.
    Same {
        /// Its incarnation.
        incarnation: u128,
        /// How many processes ran as this incarnation before.
        run: u32,
    },
    /// The disk may lack something that the node promised: it rejoins as a new incarnation with the
    /// old state.
    Doubtful,
    /// The node had a state, which is lost: it may take a cluster's, and must not begin a cluster.
    Lost,
}

impl Past {
    /// The incarnation and run with which the node goes on; `None` if it is a new incarnation.
    pub fn resumed(self) -> Option<(u128, u32)> {
        match self {
            Past::Promised { incarnation, run } | Past::Same { incarnation, run } => {
                Some((incarnation, run))
            }
            Past::None | Past::Doubtful | Past::Lost => None,
        }
    }
}

/// A node's disk, as long as one process has it; see the module.
#[derive(Debug)]
pub struct Storage {
    log: Log,
    disk: Arc<dyn Disk>,
    /// The slots for checkpoints: two, or one while the other is being written.
    slots: Vec<Slot>,
    params: StorageParams,
    life: Life,
    past: Past,
    /// The [`Persist::sequence`] with which the disk generation began, if that was in this run.
    begun: u64,
    /// The next entries are the first of their disk generation.
    begins_anew: bool,
    schedule: Schedule,
    /// The schedule is to follow the data, once that is loaded.
    follows_data: bool,
    /// See [`Storage::keep_entries`].
    keep_bytes: u64,
    signs: Arc<CheckpointSigns>,
    is_unsynced: bool,
    /// The newest sequence that is written but not yet reported.
    written: Option<u64>,
    /// The sequence of a beginning whose image is stored, while its [`Life`] is not.
    imaged: Option<u64>,
    /// Written entries may not even outlive the process: a write failed, and is to be repeated.
    is_unsure: bool,
    /// The note of a failed sync is on disk; see [`doubt`].
    has_doubt: bool,
    /// The log was cut, and may have reached this far. Only the log itself shows that: see
    /// [`Storage::note_cut`].
    cut_from: Option<LogEnd>,
    /// The note of a promise is on disk; see [`promise`].
    has_promise: bool,
    /// The newest commit that is stored with its entries, and was not noted yet.
    commit: EntryIndex,
    /// `commit` at the last sync. A busy node that does not wait for its disk is never synced.
    synced_commit: EntryIndex,
    /// The memory that [`Storage::remember`] was given last, and whether it is on disk.
    memory: Memory,
    is_memory_stored: bool,
    /// [`Storage::take_end_of_doubt`] has not reported that memory yet.
    is_memory_new: bool,
}

impl Storage {
    /// The state in which the node was found.
    pub fn past(&self) -> Past {
        self.past
    }

    /// True if a state was ever stored.
    pub fn has_state(&self) -> bool {
        self.life.generation > 0
    }

    /// True if the log was found cut, and has not been used since.
    pub fn is_cut(&self) -> bool {
        self.cut_from.is_some()
    }

    /// Holds room back for a full disk from now on.
    pub fn keep_reserve(&mut self) {
        self.log.keep_reserve(RESERVE_BYTES);
    }

    /// What the reserve lacks; `None` if it is whole.
    pub fn shortage(&self) -> Option<Shortage> {
        self.log.shortage()
    }

    /// Stores everything in the queue, in order, and empties it. With `is_sync`, blocks until all
    /// of it is on stable storage. Returns the newest sequence stored.
    ///
    /// # Errors
    ///
    /// If the error [passes](LogError::passes), call again, even if the queue is empty: entries in
    /// it were not stored, and entries taken out of it may not be. After any other error the
    /// content of the disk is unknown, and the node must end.
    pub fn store(&mut self, queue: &mut VecDeque<Persist>) -> Result<Option<u64>, LogError> {
        self.note_cut()?;
        // A beginning makes everything queued before it void, even if there was no room for that.
        if let Some(beginning) = queue.iter().rposition(|persist| persist.beginning.is_some()) {
            queue.drain(..beginning);
        }
        while let Some(first) = queue.front() {
            let sequence = match &first.beginning {
                Some(beginning) => {
                    self.begin(first.sequence, beginning, first.hard)?;
                    queue.pop_front().expect("it was looked at").sequence
                }
                None if self.life.generation == 0 => {
                    if let Some(new) = first.promiser.filter(|it| it.0 != self.life.incarnation) {
                        (self.life.incarnation, self.life.run) = (new.0, 0);
                    }
                    promise::write(&*self.disk, self.life.incarnation, self.life.run)?;
                    self.has_promise = true;
                    queue.pop_front().expect("it was looked at").sequence
                }
                None => self.store_some(queue)?,
            };
            self.written = Some(sequence);
        }
        let waits = self.params.is_sync;
        plant!(self.params, SyncForgotten, waits = false);
        if waits || self.is_unsure {
            self.sync()?;
        }
        Ok(self.written.take())
    }

    /// Moves the evidence of a cut from the log, where the next write destroys it, to the memory.
    fn note_cut(&mut self) -> Result<(), LogError> {
        if !self.is_cut() {
            return Ok(());
        }
        if self.memory.has_doubt() && !self.is_memory_stored {
            let stored = memory::write(&*self.disk, &self.memory);
            stored.map_err(LogError::disk("recording that the log was truncated"))?;
            self.is_memory_stored = true;
        }
        self.log.accept_cut()?;
        self.cut_from = None;
        Ok(())
    }

    /// True if [`Storage::store`] is to be called although nothing new is to be stored.
    pub fn is_owing(&self) -> bool {
        self.written.is_some()
    }

    /// Stores as many items from the front of the queue as can be written at once.
    fn store_some(&mut self, queue: &mut VecDeque<Persist>) -> Result<u64, LogError> {
        let mut entries: Vec<&quorate_consensus::Entry> = Vec::new();
        let (mut count, mut bytes) = (0, 0);
        let (mut sequence, mut hard, mut commit) = (0, None, self.commit);
        for persist in queue.iter().take_while(|persist| persist.beginning.is_none()) {
            let follows = match (entries.last(), persist.entries.first()) {
                (Some(last), Some(first)) => last.index.next() == first.index,
                _ => true,
            };
            let more: usize = persist.entries.iter().map(entry_bytes).sum();
            if !follows || (count > 0 && bytes + more > BATCH_BYTES_MAX) {
                break;
            }
            entries.extend(&persist.entries);
            (count, bytes) = (count + 1, bytes + more);
            (sequence, hard) = (persist.sequence, persist.hard.or(hard));
            commit = commit.max(persist.commit);
        }
        // A term without the entries that came before it does no harm; entries of a term that is
        // not known here could.
        if let Some(hard) = hard.filter(|hard| *hard != self.life.hard) {
            self.save_life(Life { hard, ..self.life })?;
        }
        if let Some(first) = entries.first().map(|entry| entry.index.0) {
            let Life { generation, hard, .. } = self.life;
            debug_assert!(entries.iter().all(|it| it.term <= hard.term), "{hard:?} is too old");
            let encoded = entries.iter().map(|entry| encode_entry(generation, &entry.body));
            let (heads, rests): (Vec<_>, Vec<_>) = encoded.unzip();
            let written = entries.iter().zip(rests);
            let written = written.map(|(entry, bytes)| Entry { term: entry.term.0, bytes });
            let written: Vec<Entry<'_>> = written.collect();
            let appended = loop {
                match self.log.write_behind(first, &heads, &written, self.begins_anew) {
                    Err(error) if self.log.draw_reserve(bytes as u64, &error) => {}
                    appended => break appended,
                }
            };
            match appended {
                // The log has them, and writes them again with the next sync.
                Err(LogError::Unsure { .. }) => self.is_unsure = true,
                appended => appended?,
            }
            self.begins_anew = false;
            self.is_unsynced = true;
            self.schedule.grown(bytes as u64);
            if self.log.shortage().is_some() {
                self.schedule.hurry(); // checkpoints free files of the log
            }
            self.show_schedule();
        }
        self.commit = commit;
        queue.drain(..count);
        Ok(sequence)
    }

    /// Begins a new disk generation with this state. The old one counts until the [`Life`] is
    /// saved.
    fn begin(
        &mut self,
        sequence: u64,
        beginning: &Checkpoint,
        hard: Option<HardState>,
    ) -> Result<(), LogError> {
        let generation = self.life.generation + 1;
        let label = Label { generation, last: beginning.last };
        assert_eq!(self.slots.len(), 2, "the other one may be the last that is whole");
        let before = self.life.incarnation;
        if self.imaged != Some(sequence) {
            // A newer beginning may have come since an earlier one found no room.
            let has_other = |left: &mut Left| left.sequence != sequence;
            self.slots.iter_mut().for_each(|slot| drop(slot.left.take_if(has_other)));
            self.oldest_slot().begin(sequence, label, beginning)?;
            self.imaged = Some(sequence);
        }
        self.save_life(Life {
            incarnation: beginning.identity.incarnation.0,
            is_sync: self.params.is_sync,
            boot: self.params.boot,
            generation,
            hard: hard.unwrap_or(self.life.hard),
            commit: beginning.last,
            ending: Ending::None,
            ..self.life
        })?;
        (self.begun, self.commit, self.synced_commit) = (sequence, beginning.last, beginning.last);
        self.begins_anew = true;
        if before != self.life.incarnation {
            self.memory.end_doubts();
        }
        self.store_memory();
        // The state outranks the note, so a note that stays does no harm.
        self.has_promise = self.has_promise && promise::clear(&*self.disk).is_err();
        // The other checkpoint slot must get this state too.
        self.schedule.hurry();
        Ok(())
    }

    /// Stores the node's memory of others, and of itself.
    pub fn remember(&mut self, memory: Memory) {
        // Until the new incarnation's state is stored, the disk holds the previous incarnation's.
        let is_stored = memory.incarnation.0 == self.life.incarnation;
        let &Memory { is_suspect, cut_from, .. } = if is_stored { &memory } else { &self.memory };
        self.memory = Memory { is_suspect, cut_from, ..memory };
        self.is_memory_new = true;
        if self.life.generation > 0 {
            self.store_memory();
        }
    }

    /// True once for each memory that is on disk and does not make this node suspect. The
    /// caller then tells the replica: see [`Replica::end_of_doubt_is_stored`].
    ///
    /// [`Replica::end_of_doubt_is_stored`]: crate::replica::Replica::end_of_doubt_is_stored
    pub fn take_end_of_doubt(&mut self) -> bool {
        let has_ended = self.is_memory_stored && !self.memory.has_doubt();
        has_ended && std::mem::take(&mut self.is_memory_new)
    }

    /// While the memory is not stored, the node counts as a node that was down.
    fn store_memory(&mut self) {
        self.memory.incarnation = Incarnation(self.life.incarnation);
        let stored = memory::write(&*self.disk, &self.memory);
        if let Err(error) = &stored
            && self.is_memory_stored
        {
            warn!(%error, "the memory of other nodes is not stored yet");
        }
        self.is_memory_stored = stored.is_ok();
    }

    /// Blocks until all that was stored is on stable storage.
    ///
    /// # Errors
    ///
    /// As [`Storage::store`].
    pub fn sync(&mut self) -> Result<(), LogError> {
        if !self.is_unsynced {
            return Ok(());
        }
        if let Err(error) = self.log.sync() {
            if !self.params.is_sync && !self.has_doubt {
                // Acknowledged entries may be lost when this process ends. If the disk does not
                // accept a note of that either, nothing else can be done.
                self.has_doubt = true;
                let _ = doubt::note(&*self.disk, true);
            }
            return Err(error);
        }
        (self.is_unsynced, self.is_unsure, self.synced_commit) = (false, false, self.commit);
        if self.has_doubt {
            self.has_doubt = doubt::note(&*self.disk, false).is_err();
        }
        Ok(())
    }

    /// True if something is written that is not on stable storage.
    pub fn is_unsynced(&self) -> bool {
        self.is_unsynced
    }

    /// Records the newest commit, so that the next start need not ask other nodes for it, and how
    /// far the log is synced, so that the next start can distinguish damage from a power cut. Call
    /// it about once a second: the schedule of checkpoints counts these calls.
    ///
    /// # Errors
    ///
    /// As [`Storage::store`]. After an error that passes, the older note is there.
    pub fn mark(&mut self) -> Result<(), LogError> {
        if self.life.generation == 0 {
            return Ok(()); // nothing is stored yet
        }
        self.schedule.tick();
        if !self.is_memory_stored {
            self.store_memory();
        }
        let commit = if self.is_unsynced { self.synced_commit } else { self.commit };
        if self.life.commit < commit {
            self.save_life(Life { commit, ..self.life })?;
        }
        self.log.mark()
    }

    /// Notes how the node ended. Nothing is stored after this.
    ///
    /// # Errors
    ///
    /// The node was not closed in order, which the next start finds out.
    pub fn close(&mut self, ending: Ending) -> Result<(), LogError> {
        if self.life.generation == 0 {
            return Ok(());
        }
        self.sync()?;
        self.life.commit = self.life.commit.max(self.commit);
        self.life.ending = ending;
        self.save()
    }

    fn save(&mut self) -> Result<(), LogError> {
        self.log.save_state(&self.life.encode())
    }

    /// Replaces the [`Life`], in memory only once it is stored.
    fn save_life(&mut self, life: Life) -> Result<(), LogError> {
        self.log.save_state(&life.encode())?;
        self.life = life;
        Ok(())
    }
}

fn entry_bytes(entry: &quorate_consensus::Entry) -> usize {
    match &entry.body {
        quorate_consensus::Body::Window { payload, .. } => payload.len(),
        _ => 64,
    }
}
