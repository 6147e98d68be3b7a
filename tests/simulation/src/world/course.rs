//! The course of a run: the storm with its faults, the calm in which everything must come together
//! again, and the orderly end.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_consensus::Role;
use quorate_replica::replica::Input;

use super::{Event, World};
use crate::checker::Checker;
use crate::disks::Machine;
use crate::faults::Fault;
use crate::node::Process;
use crate::options::Options;
use crate::report::{Failure, Report};
/// How long a cluster may take, once calm, until all nodes are back and commit, ms.
const RECOVERY_LIMIT_MS: u64 = 30_000;

/// Runs one seed. Panics of the code under test are failures too.
pub fn run(seed: u64, options: &Options) -> (Report, Option<Failure>) {
    let mut world = World::new(seed, options);
    let outcome = catch_unwind(AssertUnwindSafe(|| world.live(seed)));
    let what = match outcome {
        Ok(Ok(())) => None,
        Ok(Err(what)) => Some(what),
        Err(panic) => Some(format!("panic: {}", text_of(panic.as_ref()))),
    };
    world.report.seeds = 1;
    world.report.digest = world.digest.value();
    world.report.disks.with_disks = u64::from(options.disks);
    world.report.leases.with_readers = u64::from(world.leases.is_some());
    world.report.pairs.with_pair = u64::from(options.pair);
    world.report.liveness = u64::from(!world.mix.core.is_empty());
    world.report.early_commits_ahead =
        world.checkers.values().map(|checker| checker.early_ahead).sum();
    let failure = what.map(|what| {
        let trace = std::mem::take(&mut world.trace);
        Failure { seed, what, at_ms: world.now, trace }
    });
    (world.report, failure)
}

fn text_of(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_string()))
        .unwrap_or_else(|| "of an unknown kind".to_string())
}

impl World {
    fn live(&mut self, seed: u64) -> Result<(), String> {
        let mix = self.mix.clone();
        self.note(|| format!("{mix:?}"));
        self.slow_some_ways();
        for slot in 0..mix.ranks.len() {
            let wait = self.rng.below(200);
            self.after(wait, Event::Restart { slot });
        }
        for fault in Fault::ALL {
            self.plan_fault(fault);
        }
        self.plan_mishaps();
        if mix.recovers {
            let wait = self.rng.between(1_000, self.mix.storm_ms - 2_000);
            self.after(wait, Event::LoseMajority);
        }
        self.run_until(self.mix.storm_ms, |_| false)?;
        if !self.recoveries.are_over() {
            let limit = self.now + RECOVERY_LIMIT_MS;
            self.run_until(limit, |world| world.recoveries.are_over())?;
        }
        if !self.recoveries.are_over() {
            return Err(format!("no operator could recover the cluster: {}", self.describe()));
        }
        self.calm_down();
        self.try_mixed_pair()?;
        self.finish_upgrades()?;
        self.give_up_lost_disks()?;
        self.become_whole()?;
        self.prove_leases()?;
        self.expire_all()?;
        self.try_pair()?;
        self.try_gray(seed)?;
        self.restart_in_turn(seed)?;
        self.become_whole()?;
        if self.strike_twice(seed)? {
            self.become_whole()?;
        }
        self.check_end()?;
        if self.rng.below(4) == 0 { self.leave_all() } else { self.stop_all() }
    }

    /// Makes some ways slower than others, also than the way back, and all those of a slow node.
    fn slow_some_ways(&mut self) {
        let slots = self.nodes.len();
        for from in 0..slots {
            for to in 0..slots {
                let slow_node = self.mix.slow_node == Some(from) || self.mix.slow_node == Some(to);
                let times = if slow_node { 10 } else { 1 + self.rng.below(self.mix.asymmetry + 1) };
                if !(self.mix.core.get(from) == Some(&true) && self.mix.core.get(to) == Some(&true))
                {
                    self.network.slow_down(from, to, times);
                }
            }
        }
    }

    pub(crate) fn calm_down(&mut self) {
        self.note(|| "calm".to_string());
        self.calm = true;
        self.mix.loss = 0;
        self.mix.repeat = 0;
        self.mix.corrupt = 0;
        self.mix.replay = 0;
        self.mix.half_open = 0;
        self.network.speed_up();
        self.keep_readers();
        self.heal_arbiters();
        self.machines.iter().for_each(Machine::heal);
        for process in self.nodes.iter_mut().flatten() {
            process.paused_until = 0;
        }
        self.heal(None);
        for slot in self.nodes.len() / 2..self.nodes.len() {
            self.after(0, Event::EndDouble { slot });
        }
        self.after(1_000, Event::Sweep);
    }

    /// Waits until the cluster is whole. Some images have one object in each piece; when several
    /// nodes want one from the same leader, that takes longer than anything else may.
    pub(crate) fn become_whole(&mut self) -> Result<(), String> {
        const IMAGES_TAKE: usize = 4;
        let received = |world: &World| -> u64 {
            let processes = world.nodes.iter().flatten();
            processes.map(|process| process.replica.counters().pieces_received).sum()
        };
        for _ in 0..IMAGES_TAKE {
            let (before, limit) = (received(self), self.now + RECOVERY_LIMIT_MS);
            self.run_until(limit, |world| world.is_whole())?;
            if self.is_whole() || received(self) < before + RECOVERY_LIMIT_MS / 10 {
                break;
            }
        }
        if self.is_whole() {
            return Ok(());
        }
        Err(format!("no recovery within {RECOVERY_LIMIT_MS} ms: {}", self.describe()))
    }

    /// Tells removed nodes that they are removed, once the faults are over: some could not hear of
    /// it.
    pub(super) fn sweep(&mut self) -> Result<(), String> {
        if self.stopping {
            return Ok(());
        }
        self.after(1_000, Event::Sweep);
        self.sweep_removed()
    }

    /// Whether every node is there once with rank and leader, all hold the same, and nothing is
    /// under way.
    pub(crate) fn is_whole(&self) -> bool {
        let count = self.nodes.len() / 2;
        let listed = |node: &usize| self.operators.lists(*node);
        let gone = |node: usize| self.nodes[node].is_none() && self.nodes[count + node].is_none();
        let mut applied = (0..count).filter(listed).map(|node| {
            let process = match (&self.nodes[node], &self.nodes[count + node]) {
                (Some(process), None) | (None, Some(process)) => process,
                _ => return None,
            };
            // A job can hold up a change of the member list that was answered as in doubt long ago.
            let is_at_rest = process.replica.status().ready && !process.replica.is_working();
            is_at_rest.then(|| process.database.visible_index())
        });
        let Some(Some(first)) = applied.next() else { return false };
        let whos = (0..self.nodes.len()).map(|slot| (slot as u64, self.lives[slot]));
        applied.all(|index| index == Some(first))
            && (0..count).filter(|node| !listed(node)).all(gone)
            && self.member_list_in_force()
            && self.report.acknowledged > 0
            && whos.into_iter().all(|who| self.history.open(who) == 0)
            && self.has_leader_heard_all()
    }

    /// Until then the leader rightly refuses a request that counts on all nodes.
    fn has_leader_heard_all(&self) -> bool {
        let cores = || self.nodes.iter().flatten().filter_map(|process| process.replica.core());
        cores().filter(|core| core.role() == Role::Leader).all(|leader| {
            let mut followers = cores().filter_map(|core| leader.progress(core.identity()));
            followers.all(|progress| progress.matched >= leader.commit())
        })
    }

    fn check_end(&mut self) -> Result<(), String> {
        self.waits.settle(&mut self.history)?;
        self.operators.explain()?;
        for process in self.nodes.iter_mut().flatten() {
            self.history
                .check(&mut process.connection)
                .map_err(|what| format!("on {:?}: {what}", process.identity))?;
            process.judge_sites()?;
            process.database.check().map_err(|damage| format!("damage: {damage}"))?;
            let (session, now) = (u64::from(process.identity.node.0), self.report.events);
            self.history.lists.read_all(&mut process.connection, 90_000 + session, now, true)?;
        }
        let twice = self.rng.below(16) == 0;
        self.judge_lists(twice)
    }

    pub(crate) fn judge_lists(&mut self, twice: bool) -> Result<(), String> {
        let checked =
            self.history.lists.judge(twice).map_err(|what| format!("isolation: {what}"))?;
        self.report.judged_twice += u64::from(twice);
        self.report.dependencies += (checked.ww + checked.wr + checked.rw) as u64;
        Ok(())
    }

    /// Stops all nodes in order; every listener must return well.
    fn stop_all(&mut self) -> Result<(), String> {
        self.checkers.values_mut().for_each(Checker::end_begins);
        self.stopping = true;
        for slot in 0..self.nodes.len() {
            self.step(slot, Input::Stop)?;
        }
        let limit = self.now + 10_000;
        let ended = |world: &World| world.nodes.iter().flatten().all(|process| process.ended);
        self.run_until(limit, ended)?;
        if !ended(self) {
            return Err(format!("the orderly stop did not end: {}", self.describe()));
        }
        for process in self.nodes.iter().flatten() {
            self.report.add_counters(&process.replica.counters());
        }
        Ok(())
    }

    /// Lets all nodes leave, each by itself, at about the same time.
    fn leave_all(&mut self) -> Result<(), String> {
        self.checkers.values_mut().for_each(Checker::end_begins);
        self.stopping = true;
        self.leaving = true;
        for slot in 0..self.nodes.len() {
            let (wait, life) = (self.rng.below(20), self.lives[slot]);
            self.after(wait, Event::Leave { slot, life });
        }
        let limit = self.now + 40_000; // a node that hears from no other gives up after 30 s
        let ended = |world: &World| world.nodes.iter().flatten().all(|process| process.ended);
        self.run_until(limit, ended)?;
        if ended(self) {
            return Ok(());
        }
        Err(format!("not all could leave: {}", self.describe()))
    }

    pub(crate) fn describe(&self) -> String {
        let one = |process: &Option<Process>| match process {
            None => "down".to_string(),
            Some(process) => {
                let status = process.replica.status();
                let config = process.replica.core().map(|core| core.config());
                let members = config.iter().flat_map(|config| &config.current);
                let members = members.map(|m| format!("{:?}={}", m.identity, m.rank));
                format!(
                    "{:?} {:?} {:?} {:?} leader {:?} at {:?} waits for {:?} config {}",
                    process.identity,
                    status.phase,
                    status.role,
                    status.term,
                    status.leader,
                    process.database.visible_index(),
                    status.waiting_for,
                    members.collect::<Vec<_>>().join(" ")
                )
            }
        };
        self.nodes.iter().map(one).collect::<Vec<_>>().join("; ")
    }
}
