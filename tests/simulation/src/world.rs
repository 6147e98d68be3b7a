//! The event queue, and the loop that takes one event after another.
//!
//! Processes live in *slots*: the nodes have the first half of them, by id, and their doubles,
//! second processes under the same ids, the other half.

mod course;
mod processes;
mod shown;

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::Role;
use quorate_engine::TransactionId;
use quorate_kit::Random;
use quorate_replica::procedure::RanBatch;
use quorate_replica::replica::{Input, Prepared};

pub use self::course::run;
use crate::bandwidth::Bandwidth;
use crate::bugs::Planted;
use crate::checker::Checker;
use crate::clients::History;
use crate::digest::Digest;
use crate::disks::Machine;
use crate::expiry::Clocks;
use crate::faults::Fault;
use crate::gray::GrayLinks;
use crate::health::Acknowledgements;
use crate::leases::Leases;
use crate::network::{LinkId, Network, Path};
use crate::node::Process;
use crate::old_log::Reading;
use crate::operators::{ADDED_MAX, Operators};
use crate::options::{Mix, Options};
use crate::pair::{Pair, PairEvent};
use crate::recovery::Recoveries;
use crate::report::Report;
use crate::rng::seeded;
use crate::roll_back::Copies;
use crate::rolling::Rolling;
use crate::slowness::Elections;
use crate::transport::Frame;
use crate::upgrades::Upgrades;
use crate::waits::Waits;
use crate::wall_clocks::WallClocks;
use crate::work::{Effort, Working};

/// Something that is going to happen.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Arrive { path: Path },
    Frame(Frame),
    Wake { slot: usize, life: u64 },
    IterationOver { slot: usize, life: u64 },
    Client { slot: usize, life: u64 },
    Reader { slot: usize, life: u64 },
    Expire { slot: usize, life: u64 },
    Claim { slot: usize, life: u64 },
    Store { slot: usize, life: u64 },
    EndDoubt { slot: usize, life: u64 },
    LogRead { slot: usize, life: u64, reading: Reading },
    Ran { slot: usize, life: u64, ran: Box<RanBatch> },
    Worked { slot: usize, life: u64, working: Working },
    Prepared { slot: usize, life: u64, prepared: Box<Prepared> },
    Connect { a: usize, b: usize },
    Break { a: usize, b: usize, link: LinkId },
    LinkDown { slot: usize, peer: usize, link: LinkId },
    Restart { slot: usize },
    Strike(Fault),
    Isolate { slot: usize },
    Allow { slot: usize, life: u64 },
    Gone { slot: usize, life: u64 },
    Leave { slot: usize, life: u64 },
    Resume { slot: usize },
    EndDouble { slot: usize },
    Sweep,
    HealNode { slot: usize },
    Flap { slot: usize },
    Starve { slot: usize },
    LoseMajority,
    Recover,
    EndApart,
    Heal,
    Pair(PairEvent),
}

/// A cluster and everything around it.
pub(crate) struct World {
    pub(crate) rng: Random,
    pub(crate) mix: Mix,
    pub(crate) options: Options,
    pub(crate) effort: Effort,
    /// The wall clocks, if records expire.
    pub(crate) clocks: Option<Clocks>,
    /// The wall clocks in some of the other runs.
    pub(crate) wall_clocks: Option<WallClocks>,
    /// The current readers, in some runs.
    pub(crate) leases: Option<Leases>,
    /// The arbiters, in runs with a pair.
    pub(crate) pair: Option<Pair>,
    /// The releases of the nodes, in runs with older ones.
    pub(crate) upgrades: Option<Upgrades>,
    /// How often the program was changed so far; none if it stays as it is.
    pub(crate) releases: Option<usize>,
    /// Calls are spread over several queues.
    pub(crate) has_queues: bool,
    pub(crate) now: u64,
    /// Events by time, then by order of planning.
    queue: BTreeMap<(u64, u64), Event>,
    planned: u64,
    /// Processes by slot; none while there is none.
    pub(crate) nodes: Vec<Option<Process>>,
    /// The disks of each node.
    pub(crate) machines: Vec<Machine>,
    pub(crate) copies: Copies,
    /// How often a process was started in each slot.
    pub(crate) lives: Vec<u64>,
    pub(crate) network: Network,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) gray: GrayLinks,
    /// The nodes that a power cut has killed, and that do not start yet.
    pub(crate) dead: BTreeSet<usize>,
    pub(crate) history: History,
    pub(crate) waits: Waits,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) operators: Operators,
    /// A checker for each epoch, by the counter and bits of the epoch.
    checkers: BTreeMap<(u64, u64), Checker>,
    pub(crate) recoveries: Recoveries,
    pub(crate) rolling: Rolling,
    pub(crate) elections: Elections,
    pub(crate) report: Report,
    pub(crate) digest: Digest,
    /// All nodes were ready once: faults may begin in liveness mode.
    pub(crate) formed: bool,
    pub(crate) formed_at: u64,
    /// The faults are over.
    pub(crate) calm: bool,
    /// The orderly end has begun.
    pub(crate) stopping: bool,
    /// All nodes leave, each by itself.
    pub(crate) leaving: bool,
    trace: Vec<String>,
    pub(crate) in_doubt: BTreeMap<TransactionId, ()>,
    /// Images on their way, from slot to slot.
    pub(crate) transfers: BTreeSet<(usize, usize)>,
}

impl World {
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let mut rng = seeded(seed);
        let mut mix = Mix::choose(&mut rng);
        mix.lose_majority_sometimes(&mut seeded(!seed));
        mix.break_lone_links_sometimes(&mut seeded(seed.rotate_left(8)));
        mix.narrow_links_sometimes(&mut seeded(seed.rotate_left(12)));
        mix.half_break_sometimes(&mut seeded(seed.rotate_left(26)));
        // The budgets of the planted bugs count seeds in which all nodes have programs.
        if seed.is_multiple_of(9) && options.bug.is_none() {
            mix.take_programs(&mut seeded(seed.rotate_left(20)));
        }
        if options.disks {
            mix.give_disks(&mut seeded(seed.rotate_left(32)));
        }
        let pair = Pair::of(seed, &mut mix, options);
        let leases = Leases::of(seed, &mut mix, options);
        let upgrades = Upgrades::of(seed, &mut mix, options);
        let count = mix.ranks.len() + ADDED_MAX;
        let operators = Operators::new(&mix.ranks);
        let has_keys = options.disks && seed.is_multiple_of(7) && options.bug.is_none();
        Self {
            operators,
            leases,
            pair,
            upgrades,
            wall_clocks: WallClocks::of(seed, &mix, options),
            rng,
            mix,
            options: options.clone(),
            effort: Effort::new(seed),
            clocks: options.expiry.then(|| Clocks::new(seed)),
            has_queues: seed.is_multiple_of(4),
            releases: (seeded(seed.rotate_left(16)).below(4) == 0 || options.indexes).then_some(0),
            now: 0,
            queue: BTreeMap::new(),
            planned: 0,
            nodes: (0..2 * count).map(|_| None).collect(),
            copies: Copies::default(),
            machines: (0..count).map(|at| Machine::new(has_keys && at % 2 == 0)).collect(),
            lives: vec![0; 2 * count],
            network: Network::default(),
            bandwidth: Bandwidth::default(),
            gray: GrayLinks::default(),
            dead: BTreeSet::new(),
            history: History::default(),
            waits: Waits::default(),
            acknowledgements: Acknowledgements::default(),
            checkers: BTreeMap::new(),
            recoveries: Recoveries::default(),
            rolling: Rolling::default(),
            elections: Elections::default(),
            report: Report::default(),
            digest: Digest::default(),
            formed: false,
            formed_at: 0,
            calm: false,
            stopping: false,
            leaving: false,
            trace: Vec::new(),
            in_doubt: BTreeMap::new(),
            transfers: BTreeSet::new(),
        }
    }

    /// Ends partitions, all or those around a node: messages that waited go on, nodes dial again.
    fn heal(&mut self, around: Option<usize>) {
        self.heal_gray(around);
        for (path, count) in self.network.heal(around) {
            for _ in 0..count {
                let wait = self.rng.between(1, 40);
                self.after(wait, Event::Arrive { path });
            }
        }
        self.connect_all();
    }

    fn connect_all(&mut self) {
        for a in 0..self.nodes.len() {
            self.connect_from(a, 0..a);
        }
    }

    pub(crate) fn connect_from(&mut self, a: usize, others: std::ops::Range<usize>) {
        for b in others.filter(|b| *b != a) {
            if self.nodes[a].is_some() && self.nodes[b].is_some() {
                let wait = self.rng.between(1, 30);
                self.after(wait, Event::Connect { a, b });
            }
        }
    }

    pub(crate) fn run_until(
        &mut self,
        limit: u64,
        done: impl Fn(&World) -> bool,
    ) -> Result<(), String> {
        while let Some(entry) = self.queue.first_entry() {
            if entry.key().0 > limit {
                break;
            }
            let ((at, _), event) = entry.remove_entry();
            self.now = at;
            self.report.events += 1;
            self.history.now = self.report.events;
            self.happen(event)?;
            if done(self) {
                return Ok(());
            }
        }
        self.now = self.now.max(limit);
        Ok(())
    }

    fn happen(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Arrive { path } => self.arrive(path)?,
            Event::Frame(frame) => self.frame(frame)?,
            Event::Wake { slot, life } => self.wake(slot, life)?,
            Event::Client { slot, life } => self.client(slot, life)?,
            Event::Reader { slot, life } => self.current_reader(slot, life)?,
            Event::Expire { slot, life } => self.expire(slot, life)?,
            Event::Claim { slot, life } => self.claim(slot, life)?,
            Event::Store { slot, life } => self.store(slot, life)?,
            Event::LogRead { slot, life, reading } => self.end_log_read(slot, life, &reading)?,
            Event::EndDoubt { slot, life } => self.end_doubt(slot, life),
            Event::Ran { slot, life, ran } => self.ran(slot, life, ran)?,
            Event::Worked { slot, life, working } => self.end_job(slot, life, working)?,
            Event::Prepared { slot, life, prepared } => self.prepared(slot, life, prepared)?,
            Event::Connect { a, b } => self.connect(a, b)?,
            Event::Break { a, b, link } if self.network.link(a, b) == Some(link) => {
                self.break_link(a, b, 20);
            }
            Event::LinkDown { slot, peer, link } if self.is_paused(slot) => {
                let at = self.nodes[slot].as_ref().map_or(self.now, |p| p.paused_until);
                self.at(at, Event::LinkDown { slot, peer, link });
            }
            Event::LinkDown { slot, peer, link } => self.link_down(slot, peer, link)?,
            Event::Restart { slot } => self.restart(slot)?,
            Event::Strike(fault) => self.strike(fault)?,
            Event::Allow { slot, life } if self.lives[slot] == life => {
                self.step(slot, Input::Veto { on: false })?;
            }
            Event::Leave { slot, life } if self.lives[slot] == life => {
                self.step(slot, Input::Detach)?;
            }
            Event::IterationOver { slot, life } if self.lives[slot] == life => {
                self.feed(slot, Input::Flush)?;
            }
            Event::Break { .. }
            | Event::Allow { .. }
            | Event::Leave { .. }
            | Event::IterationOver { .. } => {}
            Event::Gone { slot, life } => self.gone(slot, life),
            Event::Resume { slot } => self.connect_from(slot, 0..self.nodes.len()),
            Event::EndDouble { slot } if self.calm => self.resolve_double(slot),
            Event::EndDouble { slot } => self.end_double(slot),
            Event::Sweep => self.sweep()?,
            Event::Isolate { slot } => self.isolate(slot),
            Event::HealNode { slot } => self.heal(Some(slot)),
            Event::Flap { slot } => self.flap(slot),
            Event::Starve { slot } => self.starve(slot),
            Event::Heal => self.heal(None),
            Event::LoseMajority => self.lose_majority(),
            Event::Recover => self.recover()?,
            Event::EndApart => self.end_apart(),
            Event::Pair(event) => self.happen_to_pair(event)?,
        }
        Ok(())
    }

    /// The id of a slot's node.
    pub(crate) fn node_of(&self, slot: usize) -> usize {
        slot % (self.nodes.len() / 2)
    }

    pub(crate) fn is_paused(&self, slot: usize) -> bool {
        self.nodes[slot].as_ref().is_some_and(|process| process.paused_until > self.now)
    }

    pub(crate) fn bug(&self) -> Option<Planted> {
        self.options.bug
    }

    /// The leader of this process, if it lives. The term alone does not tell: each epoch has its
    /// own leaders.
    pub(crate) fn leader_of(&self, slot: usize) -> Option<&Process> {
        let core = self.nodes[slot].as_ref()?.replica.core()?;
        let identity = core.leader()?;
        let leader = self.nodes.iter().flatten().find(|process| process.identity == identity)?;
        let leads = leader.replica.core()?;
        (leads.role() == Role::Leader && leads.term() == core.term()).then_some(leader)
    }

    pub(crate) fn after(&mut self, wait: u64, event: Event) {
        self.at(self.now + wait, event);
    }

    pub(crate) fn at(&mut self, at: u64, event: Event) {
        self.planned += 1;
        self.queue.insert((at.max(self.now), self.planned), event);
    }

    pub(crate) fn note(&mut self, line: impl FnOnce() -> String) {
        if self.options.trace {
            let line = format!("{:>7} {}", self.now, line());
            self.trace.push(line);
        }
    }
}
