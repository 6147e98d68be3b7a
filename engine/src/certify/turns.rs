//! Turns: the callers of a hot record wait in line, instead of all running again after each commit.
//!
//! If all losers heard of their conflict at once, all would run again and only one could win. So a
//! loser that will run again gets a *place*, and hears of its conflict only when its *turn* begins.
//! During the turn, newcomers that would make it lose get a place too. A change then costs two
//! runs, however many callers there are.
//!
//! ```text
//!   A   lost twice |== turn ==| commits
//!   B     lost twice .........|== turn ==| commits
//!   C              would beat A .........|== turn ==| commits
//! ```
//!
//! A line begins with a second loss. Many first losers, such as those that all created the same
//! record, write nothing when they run again, and nobody would hear that their turns are over.
//!
//! A turn has a time limit, learned from the runs before it. If turns are missed one after the
//! other, twice as many callers are skipped each time: they hear at once, and keep their places.
//! So the many callers of a killed process cost a few turns only.
//!
//! Invariants:
//! * turns only delay and refuse: whatever is admitted is still certified;
//! * a turn never holds back an older place, or a transaction that will not run again;
//! * a place waits for a running turn, which ends, or for an older place: so no wait is circular;
//! * there are at most [`PLACES_MAX`] places and [`TURNS_MAX`] turns.
//!
//! Pure: time comes from the caller, in milliseconds.

use std::collections::BTreeMap;

use super::footprint::Footprint;
use super::reservations::{Series, Uses, series, uses};
use crate::Submission;

/// In place of a number of attempts: the submission only asks for a turn, and never commits.
pub(crate) const ASKS_FOR_TURN: u16 = u16::MAX;

/// Further losers hear of their conflict at once.
const PLACES_MAX: usize = 2048;
/// Each commit that may wait is compared with every turn.
const TURNS_MAX: usize = 64;
/// The most points and ranges of a transaction in line. Larger ones have reservations.
const USES_MAX: usize = 256;
/// A turn lasts for this long, and for [`RUNS`] runs more.
const TURN_MIN_MS: u64 = 10;
const RUNS: u64 = 4;
/// The longest that one frozen caller holds the others up.
const TURN_MAX_MS: u64 = 1000;
/// A caller that was called and has not come back for this long loses its place.
const AWAY_MAX_MS: u64 = 5000;

/// The age of a place: a smaller number is older.
type Number = u64;

/// The lines of one certifier. `C` says whom to tell of a conflict.
#[derive(Debug)]
#[doc(hidden)]
pub struct Turns<C> {
    places: BTreeMap<Number, Place<C>>,
    numbers: BTreeMap<Series, Number>,
    turns: BTreeMap<Number, Turn>,
    next_number: Number,
    /// The callers that are to hear of their conflict now.
    called: Vec<C>,
}

#[derive(Debug)]
struct Place<C> {
    series: Series,
    uses: Uses,
    writes: Footprint,
    state: State<C>,
    /// The time from a call until the next submission: its own, or that of callers before it.
    run_ms: u64,
}

#[derive(Debug)]
enum State<C> {
    Waiting { caller: C, behind: Number },
    Called { at: u64 },
}

#[derive(Clone, Copy, Debug)]
enum Turn {
    /// Its caller runs. If it is not back in time, the next `skips` callers get no turn.
    Running { until: u64, skips: usize },
    /// Its caller still waits, for a younger place. Nobody else may overtake it meanwhile.
    Promised,
}

impl<C> Default for Turns<C> {
    fn default() -> Self {
        Turns {
            places: BTreeMap::new(),
            numbers: BTreeMap::new(),
            turns: BTreeMap::new(),
            next_number: 0,
            called: Vec::new(),
        }
    }
}

impl<C> Turns<C> {
    /// Ends the turns whose time is over, and returns the callers that must hear of their conflict
    /// as soon as they can see all that is certified now.
    pub fn call(&mut self, now: u64) -> Vec<C> {
        while let Some((number, skips)) = self.missed(now) {
            self.pass_on(number, Some(skips), now);
        }
        std::mem::take(&mut self.called)
    }

    /// When [`Turns::call`] is due next.
    pub fn next_deadline(&self) -> Option<u64> {
        let end = |turn: &Turn| match turn {
            Turn::Running { until, .. } => Some(*until),
            Turn::Promised => None,
        };
        self.turns.values().filter_map(end).min()
    }

    /// True if the transaction has to wait without being certified.
    pub(crate) fn holds_back(&self, submission: &Submission, footprint: &Footprint) -> bool {
        let asks = submission.attempts == ASKS_FOR_TURN;
        if self.turns.is_empty() && !asks || !self.has_room_for(submission, footprint) {
            return false;
        }
        let own = self.numbers.get(&series(submission)).copied().unwrap_or(Number::MAX);
        let is_running = matches!(self.turns.get(&own), Some(Turn::Running { .. }));
        let is_hindered = |(number, _)| self.places[number].uses.are_written_by(footprint);
        asks || !is_running && self.turns.range(..own).any(is_hindered)
    }

    /// True if a transaction that has lost to a commit should get a place.
    pub(crate) fn takes_loser(&self, submission: &Submission, footprint: &Footprint) -> bool {
        submission.attempts > 0 && self.has_room_for(submission, footprint)
    }

    /// Gives a place to a transaction that was held back or has lost, or renews its place.
    pub(crate) fn enter(
        &mut self,
        submission: &Submission,
        footprint: &Footprint,
        caller: C,
        now: u64,
    ) {
        let series = series(submission);
        let number = *self.numbers.entry(series).or_insert(self.next_number);
        self.next_number += 1;
        let run_ms = self.places.get(&number).map_or(0, |place| place.run_ms_at(now));
        let place = Place {
            series,
            uses: Uses::of(submission, footprint),
            writes: footprint.clone(),
            state: State::Waiting { caller, behind: number },
            run_ms,
        };
        self.places.insert(number, place);
        // It now waits behind itself, with all that waited for its turn: the oldest comes first.
        if self.turns.contains_key(&number) {
            self.pass_on(number, None, now);
        } else {
            self.move_up(number, 0, now);
        }
        debug_assert!(self.places.len() <= PLACES_MAX, "{} places", self.places.len());
        debug_assert!(self.turns.len() <= TURNS_MAX, "{} turns", self.turns.len());
    }

    /// The transaction was admitted, or is refused without a wait.
    pub(crate) fn leave(&mut self, submission: &Submission, now: u64) {
        if self.places.len() >= PLACES_MAX {
            self.forget_absent(now);
        }
        let Some(number) = self.numbers.remove(&series(submission)) else { return };
        let place = self.places.get_mut(&number).expect("each number has a place");
        place.run_ms = place.run_ms_at(now);
        place.state = State::Called { at: now };
        if self.turns.contains_key(&number) {
            self.pass_on(number, None, now);
        }
        self.places.remove(&number);
    }

    fn has_room_for(&self, submission: &Submission, footprint: &Footprint) -> bool {
        submission.series != 0
            && uses(submission, footprint) + footprint.ordered.len() <= USES_MAX
            && (self.places.len() < PLACES_MAX || self.numbers.contains_key(&series(submission)))
    }

    fn missed(&self, now: u64) -> Option<(Number, usize)> {
        self.turns.iter().find_map(|(number, turn)| match *turn {
            Turn::Running { until, skips } if until <= now => Some((*number, skips)),
            _ => None,
        })
    }

    /// Ends a turn, and moves up those that waited for it. If it was missed, `skips` of them are
    /// called without a turn.
    fn pass_on(&mut self, ended: Number, skips: Option<usize>, now: u64) {
        self.turns.remove(&ended);
        // One slow run is forgotten after some rounds.
        let run_ms = self.places[&ended].run_ms * 3 / 4;
        let next_skips = skips.map_or(0, |skips| PLACES_MAX.min(2 * skips + 1));
        let waiting = self.places.iter().filter(|(_, place)| place.is_behind(ended));
        let waiting: Vec<Number> = waiting.map(|(number, _)| *number).collect();
        for (position, number) in waiting.into_iter().enumerate() {
            let place = self.places.get_mut(&number).expect("it was just found");
            place.run_ms = place.run_ms.max(run_ms);
            if position < skips.unwrap_or(0) && !self.turns.contains_key(&number) {
                self.called.extend(place.call(now));
            } else {
                self.move_up(number, next_skips, now);
            }
        }
        if skips.is_some() {
            self.forget_absent(now);
        }
    }

    /// Begins the turn of a waiting place, or finds the next turn that it has to wait for.
    fn move_up(&mut self, number: Number, skips: usize, now: u64) {
        let place = &self.places[&number];
        let is_in_way = |(other, turn): &(&Number, &Turn)| {
            let comes_first = matches!(turn, Turn::Running { .. }) || **other < number;
            comes_first && self.places[*other].clashes_with(place)
        };
        let in_way = self.turns.iter().find(is_in_way).map(|(other, _)| *other);
        let has_room = self.turns.len() < TURNS_MAX || self.turns.contains_key(&number);
        let place = self.places.get_mut(&number).expect("it was just found");
        let Some(other) = in_way else {
            self.called.extend(place.call(now));
            if has_room {
                let until = now + TURN_MAX_MS.min(TURN_MIN_MS + RUNS * place.run_ms);
                self.turns.insert(number, Turn::Running { until, skips });
            }
            return;
        };
        if let State::Waiting { behind, .. } = &mut place.state {
            *behind = other;
        }
        if other > number && has_room {
            self.turns.insert(number, Turn::Promised);
        }
    }

    fn forget_absent(&mut self, now: u64) {
        self.places.retain(|number, place| {
            let is_absent = matches!(place.state, State::Called { at } if at + AWAY_MAX_MS < now);
            let stays = !is_absent || self.turns.contains_key(number);
            if !stays {
                self.numbers.remove(&place.series);
            }
            stays
        });
    }
}

impl<C> Place<C> {
    /// The length of its run, if it comes back now.
    fn run_ms_at(&self, now: u64) -> u64 {
        match self.state {
            State::Called { at } => self.run_ms.max(now.saturating_sub(at)),
            State::Waiting { .. } => self.run_ms,
        }
    }

    fn is_behind(&self, number: Number) -> bool {
        matches!(self.state, State::Waiting { behind, .. } if behind == number)
    }

    /// True if the commit of one would make the other lose.
    fn clashes_with(&self, other: &Place<C>) -> bool {
        self.uses.are_written_by(&other.writes) || other.uses.are_written_by(&self.writes)
    }

    fn call(&mut self, now: u64) -> Option<C> {
        match std::mem::replace(&mut self.state, State::Called { at: now }) {
            State::Waiting { caller, .. } => Some(caller),
            State::Called { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_kit::Random;

    use super::super::reservations::tests::{submission, writes};
    use super::*;

    /// The caller with this series has lost for the second time.
    fn lose(turns: &mut Turns<u64>, series: u64, points: &[u64], now: u64) {
        turns.enter(&submission(series, 1), &writes(points), series, now);
    }

    fn commit(turns: &mut Turns<u64>, series: u64, now: u64) -> Vec<u64> {
        turns.leave(&submission(series, 2), now);
        turns.call(now)
    }

    #[test]
    fn losers_are_called_one_at_a_time_for_each_record() {
        let mut turns = Turns::default();
        for (series, point) in [(1, 7), (2, 7), (3, 8), (4, 7)] {
            lose(&mut turns, series, &[point], 0);
        }
        assert_eq!(turns.call(0), [1, 3]);
        assert!(commit(&mut turns, 3, 1).is_empty());
        assert_eq!(commit(&mut turns, 1, 1), [2]);
        lose(&mut turns, 2, &[7], 2);
        assert_eq!(turns.call(2), [2], "it keeps its place after another loss");
        assert_eq!(commit(&mut turns, 2, 3), [4]);
        assert!(commit(&mut turns, 4, 4).is_empty());
        assert!(turns.places.is_empty() && turns.numbers.is_empty() && turns.turns.is_empty());
    }

    #[test]
    fn a_turn_holds_back_only_younger_callers_that_will_run_again() {
        let mut turns = Turns::default();
        assert!(!turns.takes_loser(&submission(1, 0), &writes(&[7])), "a first loss makes no line");
        (1..=2).for_each(|series| lose(&mut turns, series, &[7], 0));
        assert_eq!(turns.call(TURN_MIN_MS), [1, 2], "the first has missed its turn");
        let is_held = |series, point| turns.holds_back(&submission(series, 0), &writes(&[point]));
        assert!(is_held(3, 7));
        assert!(!is_held(3, 8) && !is_held(2, 7) && !is_held(1, 7) && !is_held(0, 7));
    }

    #[test]
    fn a_turn_is_long_enough_for_the_runs_before_it_and_has_a_limit() {
        for (run_ms, turn_ms) in [(0, TURN_MIN_MS), (8, TURN_MIN_MS + 24), (4000, TURN_MAX_MS)] {
            let mut turns = Turns::default();
            (1..=2).for_each(|series| lose(&mut turns, series, &[7], 0));
            commit(&mut turns, 1, run_ms);
            assert_eq!(turns.next_deadline(), Some(run_ms + turn_ms));
        }
    }

    #[test]
    fn a_thousand_dead_callers_cost_ten_turns_and_are_forgotten() {
        let mut turns = Turns::default();
        (1..=1000).for_each(|series| lose(&mut turns, series, &[7], 0));
        let called: usize = (0..=10).map(|turn| turns.call(turn * TURN_MIN_MS).len()).sum();
        assert_eq!((called, turns.next_deadline()), (1000, None));
        lose(&mut turns, 1001, &[8], 2 * AWAY_MAX_MS);
        turns.call(2 * AWAY_MAX_MS + TURN_MIN_MS);
        assert_eq!((turns.places.len(), turns.numbers.len()), (1, 1));
    }

    #[test]
    fn a_caller_of_two_hot_records_is_overtaken_only_once() {
        let mut turns = Turns::default();
        for (series, points) in [(1, &[7][..]), (2, &[7, 8]), (3, &[8]), (4, &[7]), (5, &[8])] {
            lose(&mut turns, series, points, 0);
        }
        assert_eq!(turns.call(0), [1, 3]);
        assert!(commit(&mut turns, 1, 1).is_empty());
        assert_eq!(commit(&mut turns, 3, 2), [2]);
        assert_eq!(commit(&mut turns, 2, 3), [4, 5]);
    }

    #[test]
    fn the_memory_is_bounded() {
        let mut turns = Turns::default();
        let many: Vec<u64> = (0..USES_MAX as u64).collect();
        assert!(!turns.takes_loser(&submission(1, 1), &writes(&many)));
        (1..=PLACES_MAX as u64).for_each(|series| lose(&mut turns, series, &[series], 0));
        assert_eq!((turns.call(0).len(), turns.turns.len()), (PLACES_MAX, TURNS_MAX));
        let late = submission(9999, 1);
        assert!(
            !turns.takes_loser(&late, &writes(&[1])) && !turns.holds_back(&late, &writes(&[1]))
        );
        turns.leave(&late, 2 * AWAY_MAX_MS);
        assert!(turns.takes_loser(&late, &writes(&[1])), "absent callers keep their places");
    }

    #[test]
    fn every_caller_is_called_whatever_the_others_do() {
        for seed in 1..=200 {
            let mut random = Random::xorshift53(seed);
            let mut turns = Turns::default();
            let mut waiting = std::collections::BTreeSet::new();
            let all: Vec<u64> = (1..=12).collect();
            for now in 0..200 {
                let series = *random.pick(&all);
                if random.one_in(3) {
                    turns.leave(&submission(series, 1), now);
                    waiting.remove(&series);
                } else {
                    let points = [*random.pick(&all[..5]), *random.pick(&all[..5])];
                    lose(&mut turns, series, &points, now);
                    waiting.insert(series);
                }
                turns.call(now).iter().for_each(|series| assert!(waiting.remove(series)));
            }
            while let Some(now) = turns.next_deadline() {
                turns.call(now).iter().for_each(|series| assert!(waiting.remove(series)));
            }
            assert!(waiting.is_empty() && turns.turns.is_empty(), "seed {seed}: {turns:?}");
        }
    }
}
