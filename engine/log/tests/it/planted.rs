//! Mistakes made on purpose: each must be found by the test that claims to cover it.

use std::panic::catch_unwind;

use quorate_kit::Random;
use quorate_log::{Bug, Params};

use crate::support::{World, grown, is_honest, keeps_what_it_found};

fn params(bug: Bug) -> Params {
    Params { file_bytes: 1 << 14, bug: Some(bug), ..Params::default() }
}

/// True if power cuts find the bug.
fn is_found_by_power_cuts(bug: Bug) -> bool {
    let run = |seed: &u64| {
        let (mut world, mut chance) = (World::new(params(bug)), Random::for_disk(*seed));
        (0..400).for_each(|_| world.act(&mut chance));
        world.lose_power(&mut chance);
    };
    (0..200).any(|seed| catch_unwind(|| run(&seed)).is_err())
}

#[test]
fn a_planted_skipped_sync_is_found() {
    assert!(is_found_by_power_cuts(Bug::SyncSkipped));
}

#[test]
fn a_planted_trust_in_a_sync_after_one_that_failed_is_found() {
    let run = |seed: &u64| {
        let (mut world, mut chance) =
            (World::new(params(Bug::SyncTrusted)), Random::for_disk(*seed));
        for _ in 0..200 {
            if chance.below(15) == 0 {
                world.begin_trouble(&mut chance);
            }
            world.act(&mut chance);
        }
    };
    assert!((0..20).any(|seed| catch_unwind(|| run(&seed)).is_err()));
}

#[test]
fn a_planted_early_reuse_is_found() {
    assert!(is_found_by_power_cuts(Bug::ReusedEarly));
}

#[test]
fn a_planted_number_given_again_is_found() {
    assert!(is_found_by_power_cuts(Bug::NumberedAgain));
}

#[test]
fn a_planted_trust_in_recovered_batches_is_found() {
    assert!(!keeps_what_it_found(params(Bug::FoundUnstored)));
}

#[test]
fn a_planted_cut_at_damage_is_found() {
    let lies = |seed: &u64| {
        let (world, mut chance) = (grown(*seed, params(Bug::DamageCut)), Random::for_disk(*seed));
        (0..40).any(|_| {
            let disk = world.disk.copy();
            disk.damage(&mut chance);
            is_honest(&world, &disk).is_err()
        })
    };
    assert!((0..20).filter(lies).count() > 10);
}
