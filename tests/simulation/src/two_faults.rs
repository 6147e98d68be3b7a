//! Two faults at once: a power cut damages the end of one log, and another node stays dead.
//!
//! A share of the seeds with disks does this under load, once the storm is over. It checks the
//! property of recovery: a connected quorum that can show from its own disks that it holds every
//! entry that may have been acknowledged commits again; any other waits, and says why.

use quorate_consensus::{Core, LogEnd};

use crate::disks::Loss;
use crate::rng::seeded;
use crate::world::{Event, World};

/// One in this many seeds with synced disks has the two faults.
const ONE_IN: u64 = 2;

/// How long the survivors get: to start, to connect on the slowest links, and to elect, ms.
const LIMIT_MS: u64 = 6_000;

fn end_of(core: &Core) -> LogEnd {
    let (last, last_term) = core.last();
    (last_term, last)
}

/// A node of a pair needs no other vote, but it claims nothing while its own log may lack entries.
fn waits_for_lost_entries(core: &Core) -> bool {
    let cannot_claim =
        core.config().arbitration().is_some() && core.bound().is_some() && !core.connected_quorum();
    core.blocked_by().is_some() || cannot_claim
}

impl World {
    /// True if the seed has the two faults. The dead node is about to start again then.
    pub(crate) fn strike_twice(&mut self, seed: u64) -> Result<bool, String> {
        let mut rng = seeded(seed.rotate_left(40));
        let count = self.mix.ranks.len();
        let (damaged, dead) = (rng.below(count as u64) as usize, rng.below(count as u64) as usize);
        let are_all_synced = self.mix.is_sync && (0..count).all(|slot| self.has_disk(slot));
        // A process that accepts losses would not wait.
        let waits = self.report.disks.losses_accepted == 0;
        if rng.below(ONE_IN) > 0
            || !waits
            || self.pair.is_some()
            || !are_all_synced
            || damaged == dead
            || !self.can_lose(damaged)
        {
            return Ok(false);
        }
        self.rolling.begin_load(self.report.acknowledged);
        for slot in 0..count {
            self.after(1, Event::Client { slot, life: self.lives[slot] });
        }
        self.run_until(self.now + rng.between(20, 200), |_| false)?;
        self.rolling.is_on = false;
        self.note(|| format!("the power is cut: {damaged} is damaged, and {dead} stays dead"));
        self.dead.insert(dead);
        for slot in 0..count {
            self.crash(slot, if slot == damaged { Loss::End } else { Loss::Power });
        }
        self.judge_survivors(count)?;
        self.dead.clear();
        self.after(1, Event::Restart { slot: dead });
        Ok(true)
    }

    fn judge_survivors(&mut self, count: usize) -> Result<(), String> {
        let commits = |world: &World| world.cores().any(Core::has_committed_in_term);
        // Each disk is looked at when its node starts, before any peer can change it.
        let mut disks: Vec<Core> = Vec::new();
        for slot in (0..count).filter(|slot| !self.dead.contains(slot)).collect::<Vec<_>>() {
            self.restart(slot)?;
            let process = self.nodes[slot].as_ref().ok_or("a survivor does not start")?;
            let is_plain = process.provenance.trust == Default::default();
            disks.extend(process.replica.core().filter(|_| is_plain).cloned());
        }
        let is_quorum = |holder: &Core, newest: LogEnd| {
            let had_no_more = |it: &&Core| it.bound().unwrap_or_default().max(end_of(it)) <= newest;
            let sure: Vec<_> = disks.iter().filter(had_no_more).map(Core::identity).collect();
            holder.config().is_quorum(|who| sure.contains(&who))
        };
        let can_show = disks.iter().any(|holder| is_quorum(holder, end_of(holder)));
        self.run_until(self.now + LIMIT_MS, commits)?;
        let is_blocked = self.cores().any(|core| core.connected_quorum());
        let says_why = self.nodes.iter().flatten().any(|process| {
            let status = process.replica.status();
            !status.quorum && status.waiting_for.iter().any(|(_, why)| why.contains("recover"))
        });
        let wrong = match (can_show, commits(self)) {
            (true, false) => "a quorum with every commit stays down",
            (false, true) => "a quorum that may lack a commit goes on",
            (false, false) if is_blocked && !says_why => "a quorum waits and does not say why",
            _ => {
                self.report.disks.came_back_at_once += u64::from(can_show);
                self.report.disks.waited_for_commits += u64::from(!can_show && is_blocked);
                return Ok(());
            }
        };
        Err(format!("{wrong}: {}", self.describe()))
    }

    /// A quorum with a cut log waits for a voter that has lost its disk, and so does the other node
    /// of a pair. Once the storm is over, an operator who reads that restarts the cut nodes with
    /// `accept_loss_after_ms`. The storm takes no commit's last copy, so none may be missing
    /// afterwards.
    pub(crate) fn give_up_lost_disks(&mut self) -> Result<(), String> {
        if !self.mix.disks {
            return Ok(());
        }
        let commits = |world: &World| world.cores().any(Core::has_committed_in_term);
        let settled = self.now + LIMIT_MS / 2;
        self.run_until(settled + LIMIT_MS, |world| world.now >= settled && commits(world))?;
        let is_running = |who| self.nodes.iter().flatten().any(|it| it.identity == who);
        let lacks_voter =
            |core: &Core| !core.deciding_config().identities().into_iter().all(is_running);
        if !self.cores().any(|core| waits_for_lost_entries(core) && lacks_voter(core)) {
            return Ok(());
        }
        self.report.disks.losses_accepted += 1;
        self.mix.accept_loss_after_ms = 2_000;
        for slot in 0..self.nodes.len() {
            let core = self.nodes[slot].as_ref().and_then(|process| process.replica.core());
            if core.is_some_and(|core| core.bound().is_some()) {
                self.crash(slot, Loss::Killed);
                self.restart(slot)?;
            }
        }
        self.mix.accept_loss_after_ms = 0;
        Ok(())
    }

    fn cores(&self) -> impl Iterator<Item = &Core> {
        self.nodes.iter().flatten().filter_map(|process| process.replica.core())
    }
}
