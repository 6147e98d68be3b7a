//! Damaged and restored disks, in clusters of up to five unchanged cores.
//!
//! The steps are coarser than those of `world`, so that larger clusters fit: disks answer at once,
//! and a step is a whole conversation of two nodes on a new connection. A leader or candidate
//! still counts the old answers of a node until it talks to that node again.
//!
//! The one assumption is that each committed entry keeps a copy on some disk. States that break it
//! are left out. In all others the safety rules must hold, and those of `liveness`.

mod cluster;
mod liveness;
mod setups;

use std::sync::Arc;

use quorate_consensus::{Input, Member, Payload, Role, Settings};
use stateright::{Model, Property};

use self::cluster::{Cluster, Doubt, Reach};
pub use self::setups::{DAMAGES, Damage};
use crate::check::Wrong;
use crate::event::Tally;

/// A setup under exploration.
pub(crate) struct Damaged {
    setup: Damage,
    settings: Settings,
    pub(crate) tally: Arc<Tally>,
    verdicts: liveness::Verdicts,
}

/// One event. Nodes are named by their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Campaign(usize),
    /// A leader or candidate and another node talk until both are silent.
    Talk(usize, usize),
    /// Only the leader's first message arrives, at a node that doubts its log.
    Tell(usize, usize),
    Propose(usize),
    /// A leader is asked for the setup's new ranks.
    Change(usize),
    /// A node restarts without its last entry, and knows its place.
    CutOne(usize),
    /// A node restarts without this many entries, and does not know how many.
    CutSome(usize, usize),
    /// A node restarts from the disk that it had when the search began.
    Restore(usize),
    /// A restored node gets the report of another.
    Ask(usize, usize),
}

/// The cluster, and the unused part of the setup's bounds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    cluster: Cluster,
    windows: u8,
    faults: u8,
    may_change: bool,
}

impl Damaged {
    pub(crate) fn new(setup: Damage, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings { excuses_stalls: false, ..Settings::default() };
        change(&mut settings);
        Self { setup, settings, tally: Arc::default(), verdicts: Default::default() }
    }

    fn faults_of(&self, state: &State, place: usize, steps: &mut Vec<Step>) {
        let Some(entries) = state.cluster.new_entries(place) else { return };
        if self.setup.restored.contains(&place) {
            steps.push(Step::Restore(place));
        }
        if self.setup.cut.contains(&place) && entries > 0 {
            steps.push(Step::CutOne(place));
            steps.extend((1..=entries).map(|count| Step::CutSome(place, count)));
        }
    }

    fn take(&self, state: &mut State, step: Step) {
        let cluster = &mut state.cluster;
        match step {
            Step::Campaign(place) => cluster.campaign(self, place),
            Step::Talk(from, to) => cluster.talk(self, from, Reach::Pair(from, to)),
            Step::Tell(from, to) => cluster.talk(self, from, Reach::Only(to)),
            Step::Propose(place) => {
                let (first_index, payload) = (state.windows.into(), Payload::from([place as u8]));
                state.windows -= 1;
                let input = Input::Propose { first_index, count: 1, payload };
                cluster.input(self, place, input, Reach::Nobody);
            }
            Step::Change(place) => {
                let ranked = self.setup.change.iter().enumerate();
                let member = |(at, rank): (usize, &Option<u32>)| {
                    Some(Member { identity: cluster.core(at).identity(), rank: (*rank)? })
                };
                let members = ranked.filter_map(member).collect();
                let before = cluster.core(place).last();
                cluster.input(self, place, Input::ProposeConfig { members }, Reach::Nobody);
                state.may_change = cluster.core(place).last() == before;
            }
            Step::CutOne(place) => cluster.cut(self, place, None),
            Step::CutSome(place, count) => cluster.cut(self, place, Some(count)),
            Step::Restore(place) => cluster.restore(self, place),
            Step::Ask(place, other) => cluster.ask(self, place, other),
        }
        if matches!(step, Step::CutOne(_) | Step::CutSome(..) | Step::Restore(_)) {
            state.faults -= 1;
        }
    }
}

impl Model for Damaged {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let Damage { windows, faults, change, .. } = self.setup;
        let cluster = Cluster::led_by_first(self);
        vec![State { cluster, windows, faults, may_change: !change.is_empty() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let cluster = &state.cluster;
        if cluster.truth.wrong.is_some() {
            return;
        }
        for place in cluster.places() {
            if state.faults > 0 {
                self.faults_of(state, place, steps);
            }
            let others = cluster.places().filter(|other| *other != place);
            if matches!(cluster.doubt(place), Doubt::Asking(_)) {
                steps.extend(others.map(|other| Step::Ask(place, other)));
                continue;
            }
            let core = cluster.core(place);
            let others = others.filter(|other| cluster.takes_part(*other));
            match core.role() {
                Role::Leader if core.term().0 <= self.setup.leading_terms => {
                    let in_doubt = others.clone().filter(|to| *cluster.doubt(*to) != Doubt::None);
                    steps.extend(in_doubt.map(|to| Step::Tell(place, to)));
                    steps.extend(others.map(|to| Step::Talk(place, to)));
                    steps.extend((state.windows > 0).then_some(Step::Propose(place)));
                    steps.extend(state.may_change.then_some(Step::Change(place)));
                }
                Role::Candidate => steps.extend(others.map(|to| Step::Talk(place, to))),
                _ => {}
            }
            let may_campaign = core.role() != Role::Leader && core.term().0 < self.setup.terms;
            if may_campaign && self.setup.candidates.contains(&place) {
                steps.push(Step::Campaign(place));
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        self.take(&mut next, step);
        if next == *state || !next.cluster.has_a_copy_of_each_commit() {
            return None;
        }
        if let Some(wrong) = self.judge_liveness(&next.cluster) {
            next.cluster.truth.fail(wrong);
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(crate::run::ALL_RULES, |_, state: &State| state.wrong().is_none())]
    }
}

impl State {
    pub(crate) fn wrong(&self) -> Option<Wrong> {
        self.cluster.truth.wrong
    }
}
