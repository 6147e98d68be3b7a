//! Disks that are rolled back to an earlier state, as when an operator restores a machine or a
//! volume.
//!
//! At some moments a node's disk is copied while its process runs. Later that process is killed,
//! and the copy replaces the disk: the next process finds the old state, without the promises made
//! since. Mostly the files are copies, which the node detects. Otherwise the disk is rolled back as
//! a whole. Then only nodes that met this node since the copy can detect it, and the simulation
//! requires that all have. They detect it by its count of starts, so the node must hear from one of
//! them before it has made up for the lost starts; if it does not, its files become copies after
//! all. A node that was a quorum by itself hears nobody first, so only an arbiter can detect it.
//!
//! Only one node is rolled back at a time, and only one that the others can do without: entries
//! held only by nodes that are rolled back together are lost.

use std::collections::{BTreeMap, BTreeSet};

use crate::disks::{Loss, Machine};
use crate::world::World;

/// A node's disk as it was.
struct Copy {
    disk: Machine,
    /// How often a process was started in its slot by then.
    life: u64,
    /// Its node needed no other for a commit, so it would not wait for a peer.
    was_quorum: bool,
}

/// Copies of disks, and the node that was rolled back.
#[derive(Default)]
pub(crate) struct Copies {
    by_slot: BTreeMap<usize, Copy>,
    /// The slot of a node that is not ready again.
    roll_back: Option<usize>,
    /// How many more starts of that node the others can catch, while only they know.
    starts_left: Option<u64>,
    /// The slots of nodes that are or will be suspect, and are not ready again.
    unsure: BTreeSet<usize>,
}

impl Copies {
    /// Whether this node's disk may lack some of the node's promises.
    pub(crate) fn is_rolled_back(&self, slot: usize) -> bool {
        self.roll_back == Some(slot)
    }

    /// A node knows that its disk is suspect, and has to remember that by itself.
    pub(crate) fn note_caught(&mut self, slot: usize) {
        if self.is_rolled_back(slot) {
            self.starts_left = None;
        }
    }

    /// This node has lost a promise, or cannot tell that it has not.
    pub(crate) fn note_unsure(&mut self, slot: usize) {
        self.unsure.insert(slot);
    }

    /// Whether this node needs the others before it may count again.
    pub(crate) fn needs_peers(&self, slot: usize) -> bool {
        self.is_rolled_back(slot) || self.unsure.contains(&slot)
    }

    /// A node is ready.
    pub(crate) fn is_ready(&mut self, slot: usize) {
        self.unsure.remove(&slot);
        self.roll_back = self.roll_back.filter(|roll_back| *roll_back != slot);
    }
}

impl World {
    /// Copies the disk of some node, or puts back an earlier copy.
    pub(crate) fn copy_or_roll_back(&mut self) {
        let with_copy = self.copies.by_slot.keys().copied().collect::<Vec<_>>();
        let copied = with_copy.into_iter().find(|slot| self.may_roll_back(*slot));
        let Some(slot) = copied.filter(|_| self.rng.below(3) > 0) else {
            let Some(slot) = self.victim().filter(|slot| self.has_disk(*slot)) else { return };
            if self.copies.by_slot.contains_key(&slot) && self.rng.below(4) > 0 {
                return; // an older one lacks more
            }
            let (disk, life) = (self.machines[slot].copy(), self.lives[slot]);
            let core = self.nodes[slot].as_ref().and_then(|process| process.replica.core());
            let was_quorum =
                core.is_some_and(|core| core.config().is_quorum(|who| who == core.identity()));
            self.copies.by_slot.insert(slot, Copy { disk, life, was_quorum });
            self.note(|| format!("the disk of {slot} is copied"));
            // Only a copy from an earlier process can be rolled back without a trace in its files.
            if self.formed && self.mix.disk_trouble == 0 && self.rng.below(2) == 0 {
                self.crash(slot, Loss::Killed);
            }
            return;
        };
        let Copy { disk, life, was_quorum } =
            self.copies.by_slot.remove(&slot).expect("looked for just now");
        let is_seen = !self.knows_everybody(slot, life)
            || self.rng.below(4) == 0
            || was_quorum && !self.can_pair_lose(slot);
        self.put_back(slot, disk, is_seen);
        self.copies.starts_left = (!is_seen).then(|| self.lives[slot] - life);
    }

    /// Kills a node, and puts an earlier disk back. With `is_seen` its files are copies.
    pub(crate) fn put_back(&mut self, slot: usize, disk: Machine, is_seen: bool) {
        if is_seen {
            disk.copy_files();
        }
        self.note(|| format!("the disk of {slot} is put back, files {is_seen}"));
        self.report.disks.roll_back += 1;
        self.report.disks.roll_back_unseen += u64::from(!is_seen);
        self.crash(slot, Loss::Killed);
        self.machines[slot].roll_back(disk);
        self.note_bereft(slot, true);
        self.copies.roll_back = Some(slot);
        self.copies.starts_left = None;
    }

    /// A process is about to start. A disk that was rolled back must not get past its peers.
    pub(crate) fn count_start(&mut self, slot: usize) {
        let Some(left) = self.copies.starts_left.filter(|_| self.copies.is_rolled_back(slot))
        else {
            return;
        };
        // In a pair it would continue alone, so the manual has the other node go first.
        let is_first = self.pair.is_some() && !self.has_other_won(slot);
        self.copies.starts_left = left.checked_sub(1).filter(|_| !is_first);
        if self.copies.starts_left.is_none() {
            self.note(|| format!("the files of {slot} are copied, as nobody caught it in time"));
            self.machines[slot].copy_files();
        }
    }

    pub(crate) fn has_disk(&self, slot: usize) -> bool {
        self.nodes[slot].as_ref().is_some_and(|process| process.keeping.is_some())
    }

    fn may_roll_back(&self, slot: usize) -> bool {
        self.formed
            && self.copies.roll_back.is_none()
            && self.has_disk(slot)
            && !self.in_core(slot)
            && self.can_lose(slot)
    }

    /// Whether all others met a process of this node that was started after that one, and their
    /// disks had room to keep that.
    fn knows_everybody(&self, slot: usize, life: u64) -> bool {
        let Some(process) = &self.nodes[slot] else { return false };
        let others = (0..self.nodes.len() / 2).filter(|other| *other != slot);
        self.lives[slot] > life
            && self.mix.disk_trouble == 0
            && others.filter(|other| self.operators.lists(*other)).all(|other| {
                let met = self.nodes[other].as_ref().and_then(|other| other.up.get(&slot));
                // A half-open link may still lead to an earlier process with the same identity.
                met.zip(process.up.get(&other)).is_some_and(|(end, own)| end.link == own.link)
            })
    }
}
