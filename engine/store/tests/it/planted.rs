//! Mistakes made on purpose are found by the comparison with the model, each within few schedules.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_store::Bug;

use crate::support::{World, acts_of, compare};

/// How many schedules a bug may survive.
const SEEDS: u64 = 20;

fn run(seed: u64, bug: Option<Bug>) {
    let mut world = World::clustered(4, 16 << 20, [None, Some(0), Some(1)][seed as usize % 3]);
    if let Some(bug) = bug {
        world.writer.region_mut(0).plant(bug);
    }
    acts_of(seed, 300).iter().for_each(|act| world.act(act));
    compare(world.writer.region(0).reader(), &world.model);
    world.writer.reclaim();
    world.held.iter().for_each(|(held, model)| compare(held.reader(0), model));
}

fn is_found(bug: Bug) {
    let is_found = |seed: &u64| catch_unwind(AssertUnwindSafe(|| run(*seed, Some(bug)))).is_err();
    assert!((0..SEEDS).any(|seed| is_found(&seed)), "{bug:?} survived {SEEDS} schedules");
}

#[test]
fn memory_freed_early_is_found() {
    is_found(Bug::FreedEarly);
}

#[test]
fn entries_lost_by_dividing_nodes_are_found() {
    is_found(Bug::EntryLost);
}

#[test]
fn rows_that_do_not_follow_their_keys_are_found() {
    is_found(Bug::RowNotMoved);
}

#[test]
fn rows_that_leave_their_home_behind_are_found() {
    is_found(Bug::HomeKept);
}

#[test]
fn published_versions_that_change_are_found() {
    is_found(Bug::NewestEdited);
}

mod slow {
    use super::*;

    #[test]
    fn without_a_bug_nothing_is_found() {
        (0..SEEDS).for_each(|seed| run(seed, None));
    }
}
