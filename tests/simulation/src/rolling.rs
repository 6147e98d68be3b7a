//! Rolling restarts. Operators restart one node after the other, and rely on a ready node to count
//! in quorums: at that very moment another node dies.
//!
//! A share of the seeds does this, once the storm is over and all nodes are back. A node leaves, is
//! told to stop, or dies. Clients go on, and sometimes an operator gives the node another rank
//! meanwhile, or tries by mistake to take another node away. It is started again, and when it is
//! ready:
//!
//! * it holds everything that was acknowledged before it was started (in the storm, too);
//! * the leader's configuration has its rank, unless that was raised after it was started;
//! * the remaining nodes go on committing when another node dies.
//!
//! The one that died is the next that comes back.

use quorate_consensus::{Config, NodeId, Role};
use quorate_kit::Random;
use quorate_replica::admin::AdminRequest;
use quorate_replica::replica::{Input, Phase};

use crate::disks::Loss;
use crate::node::Process;
use crate::rng::seeded;
use crate::world::{Event, World};

/// One in this many seeds has rolling restarts.
const ONE_IN: u64 = 4;

/// How long any phase may take, ms; images in tiny pieces take longest.
const LIMIT_MS: u64 = 120_000;

/// How long the remaining nodes may take until they commit again, ms.
const GAP_MS: u64 = 15_000;

/// This many commits show that the cluster goes on: more than can have been under way.
const COMMITS: u64 = 45;

/// Clients wait while a node is this many entries behind: in some seeds every entry travels alone,
/// which is slower than the clients.
const LAG_MAX: u64 = 100;

/// Clients also wait after this many commits since the last node went: in some seeds each piece of
/// an image has one object, and the data would grow faster than it is sent.
const COMMITS_MAX: u64 = 300;

/// The state of the rolling restarts.
#[derive(Debug, Default)]
pub(crate) struct Rolling {
    /// Clients go on although the storm is over.
    pub(crate) is_on: bool,
    /// Clients wait once this many transactions are acknowledged.
    enough: u64,
    /// The node that is not to be started yet.
    down: Option<usize>,
}

impl Rolling {
    /// Lets clients go on, after this many commits so far.
    pub(crate) fn begin_load(&mut self, acknowledged: u64) {
        self.is_on = true;
        self.enough = acknowledged + COMMITS_MAX;
    }

    pub(crate) fn keeps_down(&self, slot: usize) -> bool {
        self.down == Some(slot)
    }
}

impl World {
    /// Restarts some nodes in turn, if the seed says so.
    pub(crate) fn restart_in_turn(&mut self, seed: u64) -> Result<(), String> {
        let mut rng = seeded(seed.rotate_left(48));
        let doubled = self.nodes.iter().skip(self.nodes.len() / 2).any(Option::is_some);
        // A node that is still leaving would be gone together with the first one that is restarted.
        let is_leaving = |process: &Process| process.replica.phase() == Phase::Stopping;
        if rng.below(ONE_IN) > 0 || doubled || self.nodes.iter().flatten().any(is_leaving) {
            return Ok(());
        }
        self.note(|| "nodes are restarted in turn".to_string());
        self.rolling.is_on = true;
        for slot in 0..self.nodes.len() {
            let life = self.lives[slot];
            self.after(1, Event::Client { slot, life });
        }
        let mut gone = None;
        for _ in 0..rng.between(2, 4) {
            let slot = match gone {
                Some(slot) => slot,
                None => {
                    let Some(slot) = self.dispensable(None) else { break };
                    self.send_away(slot)?;
                    slot
                }
            };
            let wait = self.now + rng.below(400);
            self.run_until(wait, |_| false)?;
            if rng.below(2) == 0 {
                self.make_mistake(slot, &mut rng)?;
            }
            self.raise_rank(slot, &mut rng)?;
            let before = self.listed_ranks();
            self.take_back(slot)?;
            // A late request has changed the member list, which need not be in force yet.
            if self.listed_ranks() != before {
                gone = None;
                break;
            }
            gone = self.dispensable(Some(slot));
            if let Some(other) = gone {
                self.lose_another(other)?;
            }
        }
        if let Some(slot) = gone {
            self.take_back(slot)?;
        }
        self.rolling.is_on = false;
        Ok(())
    }

    /// A node that the others can do without, by the rank that each should have; not `but`.
    fn dispensable(&mut self, but: Option<usize>) -> Option<usize> {
        let (_, leader) = self.leader()?;
        let ranks: Vec<u64> = (0..self.nodes.len())
            .map(|slot| leader.replica.member_list()?.rank(NodeId(slot as u32)))
            .map(|rank| u64::from(rank.unwrap_or(0)))
            .collect();
        let total: u64 = ranks.iter().sum();
        let alive = |slot: &usize| self.nodes[*slot].is_some();
        let here: u64 = (0..ranks.len()).filter(alive).map(|slot| ranks[slot]).sum();
        let can_go = |slot: &usize| Some(*slot) != but && 2 * (here - ranks[*slot]) > total;
        let able: Vec<usize> = (0..ranks.len()).filter(alive).filter(can_go).collect();
        (!able.is_empty()).then(|| *self.rng.pick(&able))
    }

    /// The leader of the newest term.
    fn leader(&self) -> Option<(&Config, &Process)> {
        let leads = |process: &&Process| {
            let core = process.replica.core();
            self.is_current(process) && core.is_some_and(|core| core.role() == Role::Leader)
        };
        let leaders = self.nodes.iter().flatten().filter(leads);
        let newest = leaders.max_by_key(|leader| leader.replica.core().map(|core| core.term()))?;
        Some((newest.replica.core()?.config(), newest))
    }

    fn send_away(&mut self, slot: usize) -> Result<(), String> {
        self.rolling.enough = self.report.acknowledged + COMMITS_MAX;
        self.rolling.down = Some(slot);
        match self.rng.below(4) {
            0..=1 => {
                self.note(|| format!("node {slot} leaves, to be restarted"));
                self.step(slot, Input::Detach)?;
                let limit = self.now + LIMIT_MS;
                self.run_until(limit, |world| world.nodes[slot].is_none())?;
                if self.nodes[slot].is_some() {
                    return Err(format!("{slot} cannot leave: {}", self.describe()));
                }
            }
            2 => {
                self.note(|| format!("node {slot} is told to stop, and killed"));
                self.step(slot, Input::Stop)?;
                let limit = self.now + self.rng.below(300);
                self.run_until(limit, |_| false)?;
                if self.nodes[slot].is_some() {
                    self.crash(slot, Loss::Killed);
                }
            }
            _ => self.crash(slot, Loss::Killed),
        }
        Ok(())
    }

    /// An operator gives a node more rank while it is away.
    fn raise_rank(&mut self, slot: usize, rng: &mut Random) -> Result<(), String> {
        let node = NodeId(slot as u32);
        let Some((_, leader)) = self.leader().filter(|_| rng.below(4) == 0) else { return Ok(()) };
        let rank = self.listed_rank(slot).unwrap_or(0);
        let at = leader.identity.node.0 as usize;
        let request = AdminRequest::SetRank { node, rank: rank + 1 + rng.below(2) as u32 };
        if !self.has_sure_quorum(None, Some(&request)) {
            return Ok(());
        }
        self.ask(at, request)?;
        let limit = self.now + rng.below(100);
        self.run_until(limit, |_| false)
    }

    /// A node is started again; returns when it is ready.
    fn take_back(&mut self, slot: usize) -> Result<(), String> {
        self.rolling.down = None;
        let rank_at_start = self.listed_rank(slot);
        self.after(0, Event::Restart { slot });
        let ready = |world: &World| world.nodes[slot].as_ref().is_some_and(|p| p.was_ready);
        let limit = self.now + LIMIT_MS;
        self.run_until(limit, ready)?;
        if !ready(self) {
            return Err(format!("{slot} does not come back: {}", self.describe()));
        }
        self.report.restarts_in_turn += 1;
        self.note(|| format!("node {slot} is ready"));
        self.check_its_rank(slot, rank_at_start)
    }

    /// Whether clients would outrun a node that is to come back.
    pub(crate) fn clients_wait(&self) -> bool {
        let cores = self.nodes.iter().flatten().filter_map(|process| process.replica.core());
        let commits = cores.map(|core| core.commit().0);
        let (least, most) =
            commits.fold((u64::MAX, 0), |(least, most), at| (least.min(at), most.max(at)));
        // The winner of a pair has to commit however far the loser falls behind.
        let is_outrun = least.saturating_add(LAG_MAX) < most && !self.is_on_trial();
        let is_outrun = is_outrun && !self.gray.is_on_trial;
        is_outrun || self.report.acknowledged >= self.rolling.enough
    }

    /// The node's rank in the leader's member list.
    fn listed_rank(&self, slot: usize) -> Option<u32> {
        let (_, leader) = self.leader()?;
        leader.replica.member_list()?.rank(NodeId(slot as u32))
    }

    fn listed_ranks(&self) -> Vec<Option<u32>> {
        (0..self.nodes.len()).map(|slot| self.listed_rank(slot)).collect()
    }

    /// A node cannot wait for a change of its rank that is committed while it starts: it may be
    /// ready before it hears of the change.
    fn check_its_rank(&self, slot: usize, rank_at_start: Option<u32>) -> Result<(), String> {
        let (Some(process), Some((config, leader))) = (&self.nodes[slot], self.leader()) else {
            return Ok(());
        };
        let wanted = self.listed_rank(slot).min(rank_at_start);
        let rank = config.rank_of(process.identity);
        if config.contains(process.identity) && wanted.is_none_or(|wanted| rank >= wanted) {
            return Ok(());
        }
        let who = leader.identity;
        Err(format!("{slot} is ready with rank {rank}, not {wanted:?}, at {who:?}: {config:?}"))
    }

    /// Another node dies, and the rest must go on without it.
    fn lose_another(&mut self, slot: usize) -> Result<(), String> {
        self.rolling.down = Some(slot);
        self.rolling.enough = self.report.acknowledged + COMMITS_MAX;
        self.crash(slot, Loss::Killed);
        self.report.lost_at_return += 1;
        let wanted = self.report.acknowledged + COMMITS;
        let limit = self.now + GAP_MS;
        self.run_until(limit, |world| world.report.acknowledged >= wanted)?;
        if self.report.acknowledged >= wanted {
            return Ok(());
        }
        Err(format!("the remaining nodes do not commit: {}", self.describe()))
    }

    /// A process is ready for the first time.
    ///
    /// # Errors
    /// Something is missing that was acknowledged before it was started.
    pub(crate) fn check_arrival(&self, slot: usize) -> Result<(), String> {
        let Some(process) = self.nodes[slot].as_ref().filter(|process| self.is_current(process))
        else {
            return Ok(());
        };
        let (visible, opened_behind) = (process.database.visible_index(), process.opened_behind);
        if visible >= opened_behind || process.replica.phase() != Phase::Member {
            return Ok(());
        }
        Err(format!("{slot} is ready at {visible:?}, and was started behind {opened_behind:?}"))
    }
}
