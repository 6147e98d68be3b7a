//! Running a search, and its result.

use std::fmt::{Debug, Write as _};
use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[cfg(feature = "planted-bugs")]
use quorate_consensus::Bug;
use stateright::{Checker, HasDiscoveries, Model};

use crate::check::Wrong;
use crate::damage::{Damage, Damaged};
use crate::event::{Event, Tally};
use crate::setup::Setup;
use crate::world::Explored;

/// The one property of a search: a state keeps the first rule that was broken.
pub(crate) const ALL_RULES: &str = "no rule is broken";

/// A broken rule and how to break it.
#[derive(Debug)]
pub struct Found {
    /// The rule.
    pub wrong: Wrong,
    /// The actions that break it, one per line.
    pub path: String,
}

/// The result of a search.
#[derive(Debug)]
pub struct Exploration {
    /// Different states.
    pub states: usize,
    /// Steps between states that were tried.
    pub steps: usize,
    /// The most actions from the start to a state.
    pub depth: usize,
    /// How long it took.
    pub time: Duration,
    /// Broken rules.
    pub found: Vec<Found>,
    /// Demanded events that were not met.
    pub missed: Vec<Event>,
    /// All events with their counts.
    pub events: Vec<(Event, u64)>,
    /// Whether all states within the bounds were seen.
    pub is_complete: bool,
}

/// Explores all states of a setup, breadth first, until a rule is broken. Gives up after about
/// `limit` steps, if there is a limit. Runs in one thread, so that it is deterministic.
pub fn explore(setup: &Setup, limit: Option<usize>) -> Exploration {
    search_worlds(Explored::new(setup.clone(), |_| {}), limit)
}

/// Explores a setup with cores that make a mistake.
#[cfg(feature = "planted-bugs")]
pub fn explore_mistaken(setup: &Setup, bug: Bug, limit: usize) -> Exploration {
    let explored = Explored::new(setup.clone(), |settings| settings.bug = Some(bug));
    search_worlds(explored, Some(limit))
}

/// As [`explore`], for a setup with damaged disks.
pub fn explore_damage(setup: &Damage, limit: Option<usize>) -> Exploration {
    search_damage(Damaged::new(*setup, |_| {}), setup.demands, limit)
}

/// Explores a setup with damaged disks and with cores that make a mistake.
#[cfg(feature = "planted-bugs")]
pub fn explore_damage_mistaken(setup: &Damage, bug: Bug) -> Exploration {
    search_damage(Damaged::new(*setup, |settings| settings.bug = Some(bug)), &[], None)
}

fn search_worlds(model: Explored, limit: Option<usize>) -> Exploration {
    let (tally, demands) = (Arc::clone(&model.tally), model.setup.demands);
    search(model, &tally, demands, limit, |world| world.truth.wrong)
}

fn search_damage(model: Damaged, demands: &[Event], limit: Option<usize>) -> Exploration {
    let tally = Arc::clone(&model.tally);
    search(model, &tally, demands, limit, |state| state.wrong())
}

fn search<M>(
    model: M,
    tally: &Tally,
    demands: &[Event],
    limit: Option<usize>,
    wrong_of: impl Fn(&M::State) -> Option<Wrong>,
) -> Exploration
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq + Send + Sync,
{
    let start = Instant::now();
    let mut builder = model.checker().finish_when(HasDiscoveries::AnyFailures);
    if let Some(limit) = limit {
        builder = builder.target_state_count(limit);
    }
    let checker = builder.spawn_bfs().join();
    let mut found = Vec::new();
    if let Some(path) = checker.discovery(ALL_RULES) {
        let wrong = wrong_of(path.last_state()).expect("the property has failed");
        let mut text = String::new();
        for action in path.into_actions() {
            writeln!(text, "{action:?}").expect("writes to a string");
        }
        found.push(Found { wrong, path: text });
    }
    let events: Vec<_> = Event::ALL.map(|event| (event, tally.count(event))).to_vec();
    let is_missed = |event: &Event| tally.count(*event) == 0;
    let is_complete = found.is_empty() && limit.is_none_or(|limit| checker.state_count() < limit);
    Exploration {
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        time: start.elapsed(),
        found,
        missed: demands.iter().copied().filter(is_missed).collect(),
        events,
        is_complete,
    }
}
