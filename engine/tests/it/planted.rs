//! Mistakes made on purpose are found by the comparison with the model, each within few seeds.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::support::world::World;
use crate::support::{mirror, sums};
use crate::{history, large_records, loads};
use quorate_engine::{Bug, DatabaseParams};

/// How many schedules a bug may survive.
const SEEDS: u64 = 50;

fn is_found(bug: Bug) {
    let found = (1..=SEEDS).find(|seed| {
        let mut params = DatabaseParams::default();
        params.bug = Some(bug);
        let mut world = World::new(*seed, params);
        catch_unwind(AssertUnwindSafe(|| world.run(700))).is_err()
    });
    assert!(found.is_some(), "{bug:?} was not found in {SEEDS} schedules");
}

#[test]
fn a_leader_that_ignores_its_tail_is_found() {
    is_found(Bug::CertifyIgnoresTail);
}

#[test]
fn ignored_reads_are_found() {
    is_found(Bug::CertifyIgnoresReads);
}

#[test]
fn ignored_ranges_are_found() {
    is_found(Bug::ReadSetRangeMissed);
}

#[test]
fn lost_updates_are_found() {
    is_found(Bug::WritesUnchecked);
}

#[test]
fn unchecked_additions_are_found() {
    is_found(Bug::AddersUnchecked);
}

#[test]
fn lost_additions_are_found() {
    is_found(Bug::AddersForgotten);
}

#[test]
fn sums_that_lost_something_are_found() {
    let mut params = DatabaseParams::default();
    params.bug = Some(Bug::AddersForgotten);
    let run = |seed: &u64| sums::run(*seed, params.clone());
    let found = (1..=SEEDS).find(|seed| catch_unwind(AssertUnwindSafe(|| run(seed))).is_err());
    assert!(found.is_some(), "lost additions went unnoticed");
}

#[test]
fn silently_lost_events_are_found() {
    let mut params = DatabaseParams::default();
    params.bug = Some(Bug::LagsUntold);
    let run = |seed: &u64| mirror::run(*seed, params.clone());
    let found = (1..=SEEDS).find(|seed| catch_unwind(AssertUnwindSafe(|| run(seed))).is_err());
    assert!(found.is_some(), "missed events went unnoticed");
}

fn is_found_by(bug: Bug, run: impl Fn(u64, &DatabaseParams) -> usize) {
    let mut params = DatabaseParams::default();
    params.bug = Some(bug);
    let fails = |seed| catch_unwind(AssertUnwindSafe(|| run(seed, &params))).is_err();
    assert!((1..=SEEDS).any(fails), "{bug:?} was not found in {SEEDS} runs");
}

#[test]
fn mistakes_of_the_quick_ways_to_write_are_found() {
    is_found_by(Bug::LoadUnchecked, loads::run);
    is_found_by(Bug::WrittenValueKept, large_records::run);
    is_found_by(Bug::HistoryDroppedEarly, |_, params| {
        history::check(params);
        0
    });
}

#[test]
fn forgotten_outcomes_are_found() {
    is_found(Bug::ExactlyOnceForgotten);
}

#[test]
fn ids_given_out_in_another_order_are_found() {
    is_found(Bug::FreeListOrder);
}
