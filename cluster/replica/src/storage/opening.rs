//! How a node finds its state again: its incarnation, its newest checkpoint, and the log after it.
//!
//! A node keeps its incarnation if everything that it promised is there. That is not the case if
//! the machine went down while the node stored without waiting for the disk, or if something is
//! damaged. It must then be a new incarnation ([`Past::Doubtful`]), which holds old state and joins
//! like any new node.
//!
//! A broken write at the end of the log may be torn by a power cut, or synced, acknowledged and
//! damaged since. The node keeps its incarnation then, and notes how far its log may have reached.
//! It votes as if it still had those entries, until it has fetched them from a leader.
//!
//! A log that is damaged further back is put aside, and only the entries before the damage are kept
//! (`intact`). The node then returns as every new incarnation does.

use std::sync::Arc;

use quorate_consensus::{Body, EntryIndex, HardState, LogEnd, Term};
use quorate_durable::{Disks, DurableError, Schedule, is_of_database};
use quorate_engine::Applier;
use quorate_log::{Disk, Log, LogError, LostWrite, Params};
use quorate_planted::plant;
use quorate_schema::Dictionary;

use super::format::{Ending, Label, Life, decode_entry};
use super::replay::KEEP_BYTES;
use super::slot::{Slot, open_slots};
use super::{Past, Storage, StorageParams, doubt, memory, promise};
use crate::logging::warn;
use crate::replica::{ImageHead, Lineage, Memory, Stored};

impl Storage {
    /// Opens a node's disk, also if nothing is stored yet. Reads the whole log; blocks for as long
    /// as that takes.
    ///
    /// # Errors
    ///
    /// [`DurableError::Log`] with [`LogError::Damaged`] if the log is damaged: nothing was changed.
    /// Put the log aside and use [`Storage::open_damaged`]. Another error if the system failed, or
    /// if something else is in that folder.
    pub fn open(disks: Disks, params: StorageParams) -> Result<Storage, DurableError> {
        let disk = Arc::clone(&disks.log);
        let open = || Log::open(Arc::clone(&disk), log_params(&params));
        let found = Log::is_there(&*disk)?.then(open).transpose()?;
        let slots = open_slots(disks.checkpoints, params.log)?;
        // The log is made before any checkpoint, so it was lost.
        if found.is_none() && slots.iter().any(|slot| slot.label.is_some()) {
            return Err(LogError::Damaged { file: "state".into(), offset: 0, last_good: 0 }.into());
        }
        let (log, recovered) = found.map_or_else(open, Ok)?;
        if recovered.state.is_empty() {
            let promised = promise::read(&*disk)?;
            let mut storage = Storage::new((log, disk), slots, params, None);
            if let Some((incarnation, run)) = promised {
                storage.past = Past::Promised { incarnation, run: run.saturating_add(1) };
                storage.has_promise = true;
            }
            return Ok(storage);
        }
        let life = Life::decode(&recovered.state);
        let mut life = life.map_err(|_| match is_of_database(&recovered.state) {
            true => DurableError::OfDatabase,
            false => DurableError::Newer,
        })?;
        if doubt::is_noted(&*disk)? && matches!(life.ending, Ending::None | Ending::Closed) {
            life.ending = Ending::Doubtful;
        }
        let cut_from = recovered.was_cut.then(|| end_before_cut(recovered.lost));
        // The lost write may have replaced entries. Those are back then, and were never committed.
        // A write without a whole header is cut only if it is newer than the stored commit index.
        if let Some(lost) = recovered.lost {
            life.commit = life.commit.min(EntryIndex(lost.first.saturating_sub(1)));
        }
        let storage = Storage { cut_from, ..Storage::new((log, disk), slots, params, Some(life)) };
        if recovered.lost.is_some_and(|lost| lost.was_synced) && storage.may_decide_alone()? {
            // That write was probably acknowledged, and no other node need have it.
            let params = Params { cuts_last_write: false, ..log_params(&params) };
            Log::open(Arc::clone(&storage.disk), params)?;
        }
        Ok(storage)
    }

    /// False if the newest stored configuration shows that this node is no quorum by itself.
    fn may_decide_alone(&self) -> Result<bool, LogError> {
        let Life { generation, incarnation, .. } = self.life;
        let Some((label, head)) = self.newest_head() else { return Ok(true) };
        let mut config = head.config;
        for entry in self.log.entries(label.last.next().0) {
            let (index, term, bytes) = match entry {
                Err(error) if !error.is_no_memory() => return Ok(true),
                entry => entry?,
            };
            match decode_entry(generation, EntryIndex(index), Term(term), &bytes) {
                Ok(Some(entry)) => {
                    if let Body::Config(newer) = entry.body {
                        config = newer;
                    }
                }
                Ok(None) => break,
                Err(_) => return Ok(true),
            }
        }
        Ok(config.is_quorum(|who| who.incarnation.0 == incarnation))
    }

    /// The newest checkpoint whose head can be read.
    pub(super) fn newest_head(&self) -> Option<(Label, ImageHead)> {
        let is_current = |label: &Label| label.generation == self.life.generation;
        let head_of = |slot: &Slot| Some((slot.label.filter(is_current)?, slot.head().ok()?));
        self.slots.iter().filter_map(head_of).max_by_key(|(label, _)| *label)
    }

    /// Opens the checkpoints of a node whose log was damaged, with a new log that records the
    /// damage.
    ///
    /// # Errors
    ///
    /// If the system failed.
    pub fn open_damaged(disks: Disks, params: StorageParams) -> Result<Storage, DurableError> {
        let disk = Arc::clone(&disks.log);
        let log = Log::open_or_begin(disks.log, log_params(&params))?;
        let slots = open_slots(disks.checkpoints, params.log)?;
        let newest = slots.iter().filter_map(|slot| slot.label).max();
        let life = Life {
            generation: newest.map_or(0, |label| label.generation),
            ending: if newest.is_some() { Ending::Doubtful } else { Ending::Wrong },
            ..Life::new(&params)
        };
        let mut storage = Storage::new((log, disk), slots, params, Some(life));
        storage.save()?;
        Ok(storage)
    }

    fn new(
        (log, disk): (Log, Arc<dyn Disk>),
        slots: Vec<Slot>,
        params: StorageParams,
        life: Option<Life>,
    ) -> Storage {
        let past = match &life {
            None => Past::None,
            Some(life) if life.ending == Ending::Wrong => Past::Lost,
            Some(life) if !is_whole(&log, &slots, life) => Past::Lost,
            Some(Life { incarnation, run, boot, is_sync, ending, .. }) => {
                let is_same_boot = *boot == params.boot && *boot != 0;
                let has_all = *is_sync
                    || is_same_boot
                    || matches!(ending, Ending::Closed | Ending::Contradicted);
                plant!(params, PowerCutIgnored, has_all = true);
                if has_all && *ending != Ending::Doubtful {
                    Past::Same { incarnation: *incarnation, run: run + 1 }
                } else {
                    Past::Doubtful
                }
            }
        };
        Storage {
            log,
            disk,
            slots,
            params,
            life: life.unwrap_or_else(|| Life::new(&params)),
            past,
            begun: 0,
            begins_anew: false,
            schedule: Schedule::new(params.checkpoint_bytes),
            follows_data: false,
            keep_bytes: KEEP_BYTES,
            signs: Arc::default(),
            is_unsynced: false,
            written: None,
            imaged: None,
            is_unsure: false,
            has_doubt: false,
            cut_from: None,
            has_promise: false,
            commit: EntryIndex(0),
            synced_commit: EntryIndex(0),
            memory: Memory::default(),
            is_memory_stored: true,
            is_memory_new: false,
        }
    }

    /// Puts the stored state into an empty database, and notes that this node lives again as
    /// `incarnation`; nothing if there is no state. Blocks until all is read.
    ///
    /// # Errors
    ///
    /// [`DurableError`]: nothing on disk is lost. A contradicted node is always refused.
    pub fn load(
        &mut self,
        incarnation: u128,
        applier: &Applier,
    ) -> Result<Option<Stored>, DurableError> {
        self.refuse_contradicted()?;
        match self.past {
            Past::None => self.life.incarnation = incarnation,
            Past::Promised { run, .. } => {
                // Peers take a run number that they have seen before for an old disk.
                (self.life.incarnation, self.life.run) = (incarnation, run);
                promise::write(&*self.disk, incarnation, run)?;
            }
            Past::Lost => {}
            Past::Same { .. } | Past::Doubtful => {
                let stored = self.peek(applier)?;
                return self.resume(incarnation, stored).map(Some);
            }
        }
        self.watch_data(applier);
        Ok(None)
    }

    /// Whether the node stopped because the cluster contradicted its commits.
    pub fn is_contradicted(&self) -> bool {
        self.life.ending == Ending::Contradicted
    }

    /// The schema in the newest checkpoint whose head can be read.
    pub fn dictionary(&self) -> Result<Dictionary, DurableError> {
        let (_, head) = self.newest_head().ok_or_else(|| DurableError::NoCheckpoint {
            first: self.log.range().0,
            why: "none can be read".into(),
        })?;
        Ok(Dictionary::clone(&head.lineage.dictionary))
    }

    /// The schema at the end of the log, found without reading any record. None without a
    /// checkpoint. The end may be torn, since the node may be running.
    pub fn lineage(&self) -> Option<Lineage> {
        let (label, ImageHead { mut lineage, .. }) = self.newest_head()?;
        let entries = self.log.entries(label.last.next().0).map_while(|read| {
            let (index, term, bytes) = read.ok()?;
            decode_entry(self.life.generation, EntryIndex(index), Term(term), &bytes).ok()?
        });
        for entry in entries {
            lineage.follow(&entry).ok()?;
        }
        Some(lineage)
    }

    /// Puts the records into an empty database, whoever has the data directory open.
    pub fn read_records(&mut self, applier: &Applier) -> Result<Stored, DurableError> {
        let own = Arc::clone(applier.dictionary());
        let mut stored = self.install_newest(applier)?;
        self.read_entries(&mut stored, (applier, &own))?;
        Ok(stored)
    }

    fn refuse_contradicted(&self) -> Result<(), DurableError> {
        if !self.is_contradicted() {
            return Ok(());
        }
        let why = "the cluster has lost commits that this data directory holds, perhaps as their \
                   only copy. Save them with `quorate backup save FOLDER FILE`, then start the \
                   node with a new data directory";
        Err(DurableError::Unfit { why: why.to_owned() })
    }

    /// The second half of [`Storage::load`], for the state that [`Storage::peek`] returned.
    pub fn resume(
        &mut self,
        incarnation: u128,
        mut stored: Stored,
    ) -> Result<Stored, DurableError> {
        self.refuse_contradicted()?;
        // Entries that were written and not waited for count from now on.
        self.log.sync()?;
        let known = memory::read(&*self.disk, self.life.incarnation);
        self.memory =
            known.map_err(LogError::disk("reading the record of the peers' log positions"))?;
        let is_same = matches!(self.past, Past::Same { .. });
        let last = stored.log.entries.last().map(|entry| (entry.term, entry.index));
        let (term, end) = last.unwrap_or((stored.head.last_term, stored.last));
        // Earlier releases could store an image without the term that came before it.
        if term > self.life.hard.term {
            self.life.hard = HardState { term, vote: None };
        }
        self.doubt_the_end(end);
        let (hard, commit) = (self.life.hard, self.life.commit.min(end).max(stored.last));
        // A new incarnation has not voted yet.
        let hard = if is_same { hard } else { HardState { vote: None, ..hard } };
        (stored.log.hard, stored.log.commit) = (hard, commit);
        self.life = Life {
            incarnation,
            run: if let Past::Same { run, .. } = self.past { run } else { 0 },
            hard,
            commit,
            boot: self.params.boot,
            is_sync: self.params.is_sync,
            ending: Ending::None,
            ..self.life
        };
        self.commit = commit;
        self.save()?;
        if !is_same {
            self.memory.end_doubts();
        }
        (stored.run, stored.memory) = (self.life.run, self.memory.clone());
        self.store_memory();
        if doubt::is_noted(&*self.disk)? {
            doubt::note(&*self.disk, false)
                .map_err(LogError::disk("recording that the log is complete"))?;
        }
        match self.note_cut() {
            Err(error) if !error.passes() => Err(error.into()),
            _ => Ok(stored), // the first write tries again
        }
    }

    /// Notes in the memory if the log, which ends at `end`, may have been longer.
    fn doubt_the_end(&mut self, end: EntryIndex) {
        plant!(self.params, CutIgnored, return);
        if self.is_cut() {
            warn!(
                last_entry = end.0,
                "discarded an unreadable write at the end of the log. Either a power cut \
                 interrupted it, or it was damaged later and may have held acknowledged commits"
            );
        }
        // A term is stored before its entries.
        let within_term = |(term, index): LogEnd| (term.min(self.life.hard.term), index);
        let (earlier, new) = (self.memory.cut_from, self.cut_from);
        self.memory.cut_from = earlier.map(within_term).max(new.map(within_term));
    }

    /// Puts the stored state into an empty database, and notes nothing on disk.
    pub fn peek(&mut self, applier: &Applier) -> Result<Stored, DurableError> {
        self.check_has_state()?;
        let own = Arc::clone(applier.dictionary());
        let mut stored = self.install_newest(applier)?;
        self.watch_data(applier);
        self.read_entries(&mut stored, (applier, &own))?;
        self.show_schedule();
        Ok(stored)
    }

    /// The files may also hold a state that the node has found to be wrong, and has given up.
    pub(super) fn check_has_state(&self) -> Result<(), DurableError> {
        if matches!(self.past, Past::Same { .. } | Past::Doubtful) {
            return Ok(());
        }
        let why = "this node has no stored state. Use another node's data directory".to_owned();
        Err(DurableError::Unfit { why })
    }

    /// Installs the newest checkpoint that can be used.
    fn install_newest(&mut self, applier: &Applier) -> Result<Stored, DurableError> {
        let (first, end) = self.log.range();
        let is_empty = first == end;
        let generation = self.life.generation;
        let mut why = "there is none".to_owned();
        self.slots.sort_by_key(|slot| std::cmp::Reverse(slot.label));
        for slot in &mut self.slots {
            let Some(label) = slot.label.filter(|label| label.generation == generation) else {
                continue;
            };
            // The entries that were kept of a damaged log may follow only the newer checkpoint.
            if !is_empty && first > label.last.next().0 && self.past != Past::Doubtful {
                continue;
            }
            match slot.install(label, applier) {
                Ok(stored) => return Ok(stored),
                Err(error) if error.is_no_memory() => return Err(error),
                Err(error) => {
                    warn!(entry = label.last.0, %error, "a checkpoint cannot be used");
                    why = error.to_string();
                    slot.label = None; // the next one is written here, not over a good one
                }
            }
        }
        Err(DurableError::NoCheckpoint { first, why })
    }
}

/// A node must notice every loss at the end of its log. A checkpoint needs no end marks: its label
/// is saved after all its pieces.
fn log_params(params: &StorageParams) -> Params {
    Params { marks_end: true, cuts_last_write: true, ..params.log }
}

/// The greatest end that a log may have had before it was cut.
fn end_before_cut(lost: Option<LostWrite>) -> LogEnd {
    let term = lost.and_then(|lost| lost.last_term).unwrap_or(u64::MAX);
    (Term(term), lost.map_or(EntryIndex::UNKNOWN, |lost| EntryIndex(lost.last)))
}

/// True if there is a checkpoint from which the log goes on.
fn is_whole(log: &Log, slots: &[Slot], life: &Life) -> bool {
    let (first, end) = log.range();
    // The entries that were kept of a damaged log can be given up.
    let needs_no_log = first == end || life.ending == Ending::Doubtful;
    let reaches = |label: Label| needs_no_log || first <= label.last.next().0;
    let labels = slots.iter().filter_map(|slot| slot.label);
    labels.filter(|label| label.generation == life.generation).any(reaches)
}
