//! Each planted bug must be found within its bound, as the named rule broken: if one is not, the
//! exploration is too weak to be trusted. The same setups find nothing without the bug.
//!
//! `Bug::StaleIncarnationCounts` is not here: with it a new incarnation gets entries only after an
//! image, so that it takes some 20 steps, too deep to search. `VoteCountedTwice` needs five nodes.
//! The random schedules of `consensus` find both.

use quorate_consensus::Bug;
use quorate_model::{
    DAMAGES, FIGURE_8, PAIR_CHANGES, Setup, Target, Wrong, explore, explore_damage_mistaken,
    explore_mistaken,
};

struct Planted {
    bug: Bug,
    setup: Setup,
    wrong: Wrong,
}

/// Each bug must be found within this many steps between states, which takes seconds.
const STEPS_MAX: usize = 20_000;

fn table() -> Vec<Planted> {
    // Two nodes have led in turn, and none of their entries has reached another node.
    let figure_8 = Setup {
        windows: 0,
        terms: 4,
        silences: 1,
        one_by_one: true,
        storm: FIGURE_8,
        ..Setup::CALM
    };
    let calm = Setup { windows: 0, ..Setup::CALM };
    let disk = Setup { writes: 1, crashes: 1, ..calm.clone() };
    let late = Setup { late_disks: true, ..disk.clone() };
    let heavier = Setup {
        targets: &[Target::Ranks(&[Some(3), Some(1), Some(1)])],
        changes: 1,
        compare_configs: false,
        ..calm.clone()
    };
    let unequal = Setup { ranks: &[2, 1, 1], ..calm.clone() };
    let pair = Setup { windows: 0, ..Setup::PAIR };
    let arbiters = Setup { registrations: 1, ..pair.clone() };
    let returning = Setup { targets: &[Target::Present], changes: 1, ..pair.clone() };
    let changing = Setup { ranks: &[1, 1, 0], targets: PAIR_CHANGES, changes: 1, ..pair.clone() };
    let leaving =
        Setup { terms: 2, targets: &[Target::Ranks(&[Some(1), None])], changes: 1, ..pair.clone() };
    let tentative = Setup { tentative: &[0, 1], ..pair.clone() };
    let cut = Setup { terms: 2, writes: 1, crashes: 1, cuts: true, ..pair };
    let row = |bug, setup: &Setup, wrong| Planted { bug, setup: setup.clone(), wrong };
    vec![
        row(Bug::EarlyCommitWithoutTerm, &figure_8, Wrong::LeaderIncomplete),
        row(Bug::EarlyCommitWithoutQuorum, &unequal, Wrong::NotOnQuorum),
        row(Bug::EarlyCommitBeyondDurable, &disk, Wrong::NotOnQuorum),
        row(Bug::CommitOldTermByCounting, &figure_8, Wrong::LeaderIncomplete),
        row(Bug::AnswerBeforeDurable, &disk, Wrong::VotedTwice),
        row(Bug::ReceiptCountsAsStored, &late, Wrong::NotOnQuorum),
        row(Bug::VoteForAnyLog, &calm, Wrong::LeaderIncomplete),
        row(Bug::VoteTwiceInTerm, &calm, Wrong::VotedTwice),
        row(Bug::ChangeInOneStep, &heavier, Wrong::LeaderIncomplete),
        row(Bug::JointAsksOneHalf, &heavier, Wrong::NotOnQuorum),
        row(Bug::ArmedBeforeCommit, &arbiters, Wrong::TwoLeaders),
        row(Bug::AnyGenerationClaimed, &arbiters, Wrong::TwoLeaders),
        row(Bug::OldWinCounts, &returning, Wrong::LogsDiffer),
        row(Bug::CutLogClaims, &cut, Wrong::LeaderIncomplete),
        row(Bug::LeaverClaims, &leaving, Wrong::LeaderIncomplete),
        row(Bug::WinTakenOver, &tentative, Wrong::LogsDiffer),
        row(Bug::ClaimedInOneStep, &tentative, Wrong::LockedOut),
        row(Bug::TentativeClaimIsFinal, &tentative, Wrong::LockedOut),
        row(Bug::PairLeftInOneStep, &changing, Wrong::LeaderIncomplete),
    ]
}

#[test]
fn each_planted_bug_is_found_within_its_bound() {
    let mut missed = Vec::new();
    for Planted { bug, setup, wrong } in table() {
        let exploration = explore_mistaken(&setup, bug, STEPS_MAX);
        let found: Vec<_> = exploration.found.iter().map(|found| found.wrong).collect();
        if !found.contains(&wrong) {
            missed.push((bug, found, exploration.steps));
        }
    }
    assert!(missed.is_empty(), "not found as stated: {missed:?}");
}

/// No rule for damaged disks is needless: the model breaks without each.
#[test]
fn each_rule_for_damaged_disks_is_needed() {
    for (bug, name) in [
        (Bug::LostEntriesIgnored, "cut"),
        (Bug::QualifiedVoteCounts, "cut five"),
        (Bug::BoundByOwnLog, "cut"),
        (Bug::LearnersIgnored, "cut promotion"),
        (Bug::PreviousMembersIgnored, "cut removal"),
        (Bug::OneReportIsEnough, "restored"),
    ] {
        let setup = DAMAGES.iter().find(|setup| setup.name == name).unwrap();
        let found = explore_damage_mistaken(setup, bug).found;
        assert!(!found.is_empty(), "{bug:?} is not found in {name}");
    }
}

#[test]
fn nothing_is_found_in_the_same_steps_where_nothing_is_planted() {
    for Planted { bug, setup, .. } in table() {
        let exploration = explore(&setup, Some(STEPS_MAX));
        assert!(exploration.found.is_empty(), "setup of {bug:?}: {:?}", exploration.found);
    }
}
