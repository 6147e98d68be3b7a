//! Nodes with disks: the real storage code on disks that forget, tear and fail.
//!
//! Disks outlive processes. A killed process leaves all its writes; if its machine loses power, any
//! part of the unsynced writes survives. So any number of nodes may fail at once and come back, and
//! nothing acknowledged may be missing. Two faults may lose a node's promises: damage to its files,
//! and a power cut on a node that does not wait for its disk. As in a cluster without disks, these
//! strike only a node that the others can do without. Damage spares no write, however new, and one
//! kind of it aims at the newest, where it looks like a write that a power cut tore.

use std::collections::VecDeque;

use quorate_consensus::Incarnation;
use quorate_durable::{Disks, DurableError};
use quorate_engine::Applier;
use quorate_kit::Random;
use quorate_kit::disk::{END_DAMAGES, Passing, Simulated, Trouble};
use quorate_log::{FolderKey, Key, LogError, Params, Seal};
use quorate_replica::replica::{Checkpoint, Input, Memory, Persist, Stored};
#[cfg(feature = "planted-bugs")]
use quorate_replica::storage::StorageBug;
use quorate_replica::storage::{Past, Storage, StorageParams};

use crate::bugs::Planted;
use crate::digest::Digest;
use crate::world::{Event, World};

/// The disks of one node.
#[derive(Default)]
pub(crate) struct Machine {
    log: Simulated,
    checkpoints: [Simulated; 2],
    /// The key, if its disks are encrypted.
    key: Option<FolderKey>,
    /// How often it was switched on.
    boots: u128,
    /// Until then the log has no room for another file, or its disk is in trouble that passes.
    full_until: u64,
    /// Until then no store is answered.
    pub(crate) hangs_until: u64,
}

/// A process's storage and its pending writes.
pub(crate) struct Keeping {
    pub(crate) storage: Storage,
    queue: VecDeque<Persist>,
    /// The newest sequence that was stored synchronously and not yet reported to the replica.
    stored: Option<u64>,
    /// A store event is scheduled.
    is_due: bool,
    /// The replica knows that nothing can be stored for now.
    is_in_trouble: bool,
    /// The incarnation that doubts this disk.
    doubted: Option<Incarnation>,
    /// A memory that ends the doubt, until it is on disk.
    end_of_doubt: Option<Memory>,
}

/// How a process ends that has a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The process is killed: all its writes survive.
    Killed,
    /// The machine loses power: unsynced writes may or may not survive.
    Power,
    /// The machine loses power, and all unsynced writes, which leaves no trace in the log.
    Cache,
    /// The machine loses power, and some data on disk is damaged.
    Damage,
    /// The machine loses power, and the newest write of its log is damaged, synced or not.
    End,
}

impl Machine {
    pub(crate) fn new(is_encrypted: bool) -> Machine {
        let draw = || FolderKey::new(None, &Key::from_bytes([1; 32])).expect("random bytes");
        Machine { key: is_encrypted.then(draw), ..Machine::default() }
    }

    fn disks(&self, digest: &Digest) -> Disks {
        let [log, a, b] = self.all().map(|disk| digest.over(disk, self.key.is_some()));
        let seal = self.key.clone().map_or(Seal::Plain, Seal::Keyed);
        Disks { log, checkpoints: [a, b] }.sealed(&seal)
    }

    /// Its disks as they are now, for later.
    pub(crate) fn copy(&self) -> Machine {
        let checkpoints = [0, 1].map(|which| self.checkpoints[which].copy());
        Machine { log: self.log.copy(), checkpoints, key: self.key.clone(), ..Machine::default() }
    }

    /// Replaces the log's files with copies.
    pub(crate) fn copy_files(&self) {
        self.log.copy_files();
    }

    /// Cuts the newest write off its file, or removes that file. Neither looks like a torn write.
    pub(crate) fn shorten_log(&self, is_whole_file: bool) {
        self.log.damage_end(6 + u64::from(is_whole_file), &mut Random::for_disk(0));
    }

    /// Rolls the disks back to an earlier copy.
    pub(crate) fn roll_back(&mut self, earlier: Machine) {
        *self = Machine { boots: self.boots, ..earlier };
    }

    fn all(&self) -> [&Simulated; 3] {
        let [a, b] = &self.checkpoints;
        [&self.log, a, b]
    }

    /// Its disks do not fail any more.
    pub(crate) fn heal(&self) {
        self.all().iter().for_each(|disk| disk.heal());
    }

    /// Opens the disks as a starting process does.
    pub(crate) fn open(
        &mut self,
        is_sync: bool,
        bug: Option<Planted>,
        digest: &Digest,
    ) -> Result<(Keeping, String), String> {
        self.boots = self.boots.max(1);
        let params = StorageParams {
            is_sync,
            checkpoint_bytes: 20_000,
            boot: self.boots,
            log: Params { file_bytes: 1 << 14, ..Params::default() },
            #[cfg(feature = "planted-bugs")]
            bug: storage_bug(bug),
        };
        #[cfg(not(feature = "planted-bugs"))]
        assert!(bug.is_none_or(|bug| !bug.needs_disks()), "it needs the feature planted-bugs");
        let (storage, damage) = match Storage::open(self.disks(digest), params) {
            Err(DurableError::Log(damage @ LogError::Damaged { .. })) => {
                let aside = self.disks(digest).log;
                self.log = Simulated::default();
                if let Ok(mut storage) = Storage::open_damaged(self.disks(digest), params) {
                    let _ = storage.keep_intact(aside); // a node only warns
                }
                (Storage::open(self.disks(digest), params), damage.to_string())
            }
            opened => (opened, "no damage".to_owned()),
        };
        let storage = storage.map_err(|error| format!("a disk cannot be opened: {error}"))?;
        Ok((Keeping::new(storage), damage))
    }

    /// Ends the process in the middle of its pending writes. Describes any damage.
    fn lose(&mut self, keeping: &mut Keeping, loss: Loss, rng: &mut Random) -> Vec<String> {
        if loss == Loss::End && rng.below(4) > 0 {
            keeping.queue.clear(); // the newest write is then likely to be acknowledged
        }
        let operations = rng.below(12);
        self.all().iter().for_each(|disk| disk.fail_after(Some(operations)));
        // The writes may be stored fully or in part; the replica is never told.
        let _ = keeping.storage.store(&mut keeping.queue);
        let mut chance = Random::for_disk(rng.bits());
        for disk in self.all() {
            disk.heal();
            if loss == Loss::Cache {
                disk.lose_cache();
            } else if loss != Loss::Killed {
                disk.lose_power(&mut chance);
            }
        }
        if loss != Loss::Killed {
            self.boots += 1;
        }
        match (loss, rng.below(8)) {
            (Loss::Killed | Loss::Power | Loss::Cache, _) => Vec::new(),
            (Loss::End, _) => {
                self.log.damage_end(rng.below(END_DAMAGES), &mut chance).into_iter().collect()
            }
            (Loss::Damage, 0) => {
                *self = Machine { boots: self.boots, key: self.key.take(), ..Machine::default() };
                vec!["another disk".to_owned()]
            }
            (Loss::Damage, 1) => {
                self.all().iter().filter_map(|disk| damage(disk, &mut chance)).collect()
            }
            (Loss::Damage, which) => {
                damage(self.all()[which as usize % 3], &mut chance).into_iter().collect()
            }
        }
    }
}

#[cfg(feature = "planted-bugs")]
fn storage_bug(bug: Option<Planted>) -> Option<StorageBug> {
    match bug {
        Some(Planted::SyncForgotten) => Some(StorageBug::SyncForgotten),
        Some(Planted::PowerCutIgnored) => Some(StorageBug::PowerCutIgnored),
        Some(Planted::CutIgnored) => Some(StorageBug::CutIgnored),
        _ => None,
    }
}

/// Damages some file, if there is one.
fn damage(disk: &Simulated, chance: &mut Random) -> Option<String> {
    (disk.bytes() > 0).then(|| disk.damage(chance))
}

impl Keeping {
    fn new(storage: Storage) -> Keeping {
        Keeping {
            storage,
            queue: VecDeque::new(),
            stored: None,
            is_due: false,
            is_in_trouble: false,
            doubted: None,
            end_of_doubt: None,
        }
    }

    pub(crate) fn doubt(&mut self, incarnation: Incarnation) {
        self.doubted = Some(incarnation);
    }

    pub(crate) fn past(&self) -> Past {
        self.storage.past()
    }

    pub(crate) fn load(
        &mut self,
        incarnation: u128,
        applier: &Applier,
        keep_bytes: usize,
    ) -> Result<Option<Stored>, String> {
        self.storage.keep_entries(keep_bytes as u64);
        let loaded = self.storage.load(incarnation, applier);
        let loaded = loaded.map_err(|error| format!("a disk cannot be read: {error}"))?;
        let has_doubt = loaded.as_ref().is_some_and(|stored| stored.memory.has_doubt());
        self.doubted = has_doubt.then_some(Incarnation(incarnation));
        Ok(loaded)
    }
}

impl World {
    /// Opens the disks for a process that starts in this slot, if its node has any.
    pub(crate) fn open_disk(&mut self, slot: usize) -> Result<Option<Keeping>, String> {
        let node = self.node_of(slot);
        if !self.mix.disks || self.mix.diskless & (1 << node) != 0 {
            return Ok(None);
        }
        let is_first = self.machines[node].boots == 0;
        let (keeping, damage) =
            self.machines[node].open(self.mix.is_sync, self.options.bug, &self.digest)?;
        let past = keeping.past();
        let cut = if keeping.storage.is_cut() { ", and its last write was cut" } else { "" };
        self.note(|| format!("node {node} was {past:?}: {damage}{cut}"));
        match past {
            Past::Same { .. } => self.report.disks.came_back_same += 1,
            Past::Promised { .. } => self.report.disks.came_back_promised += 1,
            Past::Doubtful => self.report.disks.came_back_new += 1,
            Past::None if is_first => {}
            Past::Lost | Past::None => self.report.disks.came_back_bare += 1,
        }
        Ok(Some(keeping))
    }

    /// The replica wants something stored: its process gets to it soon.
    pub(crate) fn persist(&mut self, slot: usize, persist: Persist) -> Result<(), String> {
        let life = self.lives[slot];
        let node = self.node_of(slot);
        let process = self.nodes[slot].as_mut();
        let keeping = process.and_then(|process| process.keeping.as_mut());
        let keeping = keeping.ok_or("a node without a disk wants something stored")?;
        let (must_wait, has_vote) = (persist.must_wait, persist.hard.is_some());
        keeping.queue.push_back(persist);
        if must_wait {
            // The process does nothing else meanwhile.
            self.machines[node].heal();
            let stored = keeping.storage.store(&mut keeping.queue);
            keeping.stored = stored.map_err(|error| format!("a disk without a fault: {error}"))?;
        }
        if !std::mem::replace(&mut keeping.is_due, true) {
            let wait = self.store_ms(slot, has_vote);
            self.after(wait, Event::Store { slot, life });
        }
        Ok(())
    }

    /// The replica wants its memory stored. The end of a doubt takes time, like other writes. Any
    /// other memory is stored at once, because `roll_back` counts on the peers' records.
    pub(crate) fn remember(&mut self, slot: usize, memory: Memory) -> Result<(), String> {
        let process = self.nodes[slot].as_mut().ok_or("a dead node remembers")?;
        let keeping = process.keeping.as_mut().ok_or("a node without a disk remembers")?;
        let doubted = memory.has_doubt().then_some(memory.incarnation);
        let was_doubted = std::mem::replace(&mut keeping.doubted, doubted);
        if was_doubted == Some(memory.incarnation) && doubted.is_none() {
            keeping.end_of_doubt = Some(memory);
            let (wait, life) = (self.rng.below(self.mix.sync_ms + 1), self.lives[slot]);
            self.after(wait, Event::EndDoubt { slot, life });
            return Ok(());
        }
        if let Some(waiting) = &mut keeping.end_of_doubt {
            waiting.clone_from(&memory); // an older memory must not overwrite this one
        }
        keeping.storage.remember(memory);
        Ok(())
    }

    /// Stores the memory that ends a doubt, again and again while the disk refuses it.
    pub(crate) fn end_doubt(&mut self, slot: usize, life: u64) {
        if self.lives[slot] != life || self.nodes[slot].as_ref().is_none_or(|one| one.ended) {
            return;
        }
        self.trouble_disk(slot);
        let Some(process) = &mut self.nodes[slot] else { return };
        let Some(keeping) = &mut process.keeping else { return };
        let Some(memory) = keeping.end_of_doubt.clone() else { return };
        keeping.storage.remember(memory);
        if keeping.storage.take_end_of_doubt() {
            keeping.end_of_doubt = None;
            process.replica.end_of_doubt_is_stored();
        } else {
            self.after(100, Event::EndDoubt { slot, life });
        }
    }

    /// Writes and syncs all pending writes, and then tells the replica.
    pub(crate) fn store(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let lives = self.nodes[slot].as_ref().is_some_and(|process| !process.ended);
        if self.lives[slot] != life || !lives {
            return Ok(());
        }
        if self.hangs(slot) {
            self.after(20, Event::Store { slot, life });
            return Ok(());
        }
        let is_time_to_mark = self.rng.below(10) == 0;
        let has_trouble = self.trouble_disk(slot);
        let Some(keeping) = self.nodes[slot].as_mut().and_then(|p| p.keeping.as_mut()) else {
            return Ok(());
        };
        keeping.is_due = false;
        let mut stored = keeping.storage.store(&mut keeping.queue).map(|newest| {
            keeping.stored = keeping.stored.max(newest);
        });
        if is_time_to_mark {
            let marked = stored.and_then(|()| keeping.storage.sync());
            stored = marked.and_then(|()| keeping.storage.mark());
        }
        match stored {
            Ok(()) => {}
            Err(error) if error.passes() && has_trouble => {
                (keeping.is_due, keeping.is_in_trouble) = (true, true);
                self.report.disks.full += 1;
                self.after(100, Event::Store { slot, life });
                return self.step(slot, Input::DiskTrouble(Some(error.to_string())));
            }
            Err(error) if has_trouble => {
                // The node ends, and its next process finds its writes.
                self.note(|| format!("a disk of {slot} fails: {error}"));
                self.report.disks.failed_disks += 1;
                self.crash(slot, Loss::Killed);
                return Ok(());
            }
            Err(error) => return Err(format!("a disk without a fault failed: {error}")),
        }
        let (stored, wants_checkpoint) =
            (keeping.stored.take(), keeping.storage.wants_checkpoint());
        if std::mem::take(&mut keeping.is_in_trouble) {
            self.step(slot, Input::DiskTrouble(None))?;
        }
        if let Some(sequence) = stored {
            self.report.disks.stored += 1;
            self.step(slot, Input::Persisted { sequence })?;
        }
        if wants_checkpoint {
            self.step(slot, Input::Checkpoint)?;
        }
        Ok(())
    }

    /// The log of this node refuses all writes until it is healed.
    pub(crate) fn refuse_writes(&mut self, slot: usize) {
        self.mix.disk_trouble = self.mix.disk_trouble.max(1);
        let (error, chance) = (Passing::ALL[0], Random::for_disk(self.rng.bits()));
        let machine = &mut self.machines[slot];
        machine.full_until = 0;
        machine.log.begin_trouble(Trouble { error, after: 0, lasts: u64::MAX, chance });
    }

    /// A disk may fail now, or be full for a while. True if it has been in trouble.
    fn trouble_disk(&mut self, slot: usize) -> bool {
        let (node, now) = (self.node_of(slot), self.now);
        let is_spared = self.calm || !self.formed || self.in_core(slot);
        let strikes = !is_spared && self.rng.below(1_000_000) < self.mix.disk_trouble;
        let (fails, full_ms) = (self.rng.below(2) == 0, self.rng.between(100, 10_000));
        // After a failed sync a node that does not wait for its disk is a new incarnation, and the
        // old one may be needed.
        let fails = fails && self.mix.is_sync;
        let passes = self.rng.below(2) == 0 && self.mix.is_sync;
        let seed = self.rng.bits();
        let machine = &mut self.machines[node];
        if strikes && fails {
            machine.log.fail_sync();
        } else if strikes && passes {
            let mut chance = Random::for_disk(seed);
            machine.full_until = now + full_ms;
            machine.log.begin_trouble(Trouble {
                error: Passing::ALL[chance.below(Passing::ALL.len() as u64) as usize],
                after: chance.below(4),
                lasts: u64::MAX,
                chance,
            });
        } else if strikes {
            machine.full_until = now + full_ms;
            machine.log.limit_files(Some(0));
        } else if machine.full_until > 0 && (is_spared || now >= machine.full_until) {
            machine.full_until = 0;
            machine.log.heal();
        }
        self.mix.disk_trouble > 0
    }

    pub(crate) fn write_checkpoint(
        &mut self,
        slot: usize,
        checkpoint: Checkpoint,
    ) -> Result<(), String> {
        self.machines[self.node_of(slot)].heal();
        let Some(keeping) = self.nodes[slot].as_mut().and_then(|p| p.keeping.as_mut()) else {
            return Ok(());
        };
        if !keeping.queue.is_empty() {
            return Ok(()); // it must not be ahead of the log
        }
        let failed = |error: LogError| format!("a disk without a fault failed: {error}");
        let writer = keeping.storage.checkpoint_writer(checkpoint).map_err(failed)?;
        let Some(mut writer) = writer else { return Ok(()) };
        writer.write().map_err(failed)?;
        keeping.storage.checkpoint_written(writer).map_err(failed)?;
        self.report.disks.checkpoints += 1;
        Ok(())
    }

    /// A process with a disk ends; the state of the disk decides which incarnation comes back.
    pub(crate) fn lose_disk(&mut self, slot: usize, loss: Loss) {
        let node = self.node_of(slot);
        let Some(process) = &mut self.nodes[slot] else { return };
        let Some(mut keeping) = process.keeping.take() else { return };
        for damage in self.machines[node].lose(&mut keeping, loss, &mut self.rng) {
            self.note(|| format!("a disk of {slot} is damaged: {damage}"));
        }
        self.report.disks.damaged_ends += u64::from(loss == Loss::End);
        self.report.disks.power_cuts += u64::from(matches!(loss, Loss::Power | Loss::Cache));
        self.report.disks.damaged += u64::from(loss == Loss::Damage);
    }

    /// How a node may crash now: a node that the others need must keep its promises.
    pub(crate) fn loss_of(&mut self, slot: usize) -> Option<Loss> {
        let can_lose = self.can_lose(slot);
        let has_disk = self.nodes[slot].as_ref().is_some_and(|process| process.keeping.is_some());
        if !has_disk {
            return can_lose.then_some(Loss::Power);
        }
        Some(match self.rng.below(6) {
            0 if can_lose && self.formed => Loss::Damage,
            1..=3 if can_lose || self.mix.is_sync => Loss::Power,
            _ => Loss::Killed,
        })
    }

    /// Takes the newest writes from a node that the others can do without: by damage, or by a
    /// power cut if it does not wait for its disk.
    pub(crate) fn damage_end(&mut self) {
        let Some(slot) = self.victim() else { return };
        if !self.formed || !self.has_disk(slot) || !self.can_lose(slot) {
            return;
        }
        let is_cached = !self.mix.is_sync && self.rng.below(4) > 0;
        self.crash(slot, if is_cached { Loss::Cache } else { Loss::End });
        // The lost write is missed most while the node with its other copy is away.
        let ends = self.nodes.iter().enumerate().filter_map(|(slot, process)| {
            let (last, term) = process.as_ref()?.replica.core()?.last();
            Some((term, last, slot))
        });
        if let Some((.., newest)) = ends.max()
            && self.rng.below(2) == 0
        {
            self.isolate(newest);
        }
    }

    /// All nodes with disks lose their power at once.
    pub(crate) fn cut_power(&mut self) {
        if !self.mix.is_sync {
            return;
        }
        self.note(|| "the power is cut everywhere".to_string());
        self.report.disks.blackouts += 1;
        for slot in 0..self.nodes.len() {
            let process = self.nodes[slot].as_ref();
            if process.is_some_and(|process| process.keeping.is_some()) && !self.in_core(slot) {
                self.crash(slot, Loss::Power);
            }
        }
    }
}
