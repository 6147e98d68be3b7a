//! Tests of the room for commits, of ids, and of calls without a listener.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Poll, Token};
use quorate_engine::{
    Access, Acknowledge, Acknowledged, BeginError, CommitError, CommitOptions, CommitPath, Index,
    Outcome, TransactionId,
};

use super::super::slot::Slot;
use super::ids::OUTCOMES_MAX;
use super::{Limits, Shared, WaitingCommit};
use crate::error::ClusterError;
use crate::transport::Waker;

fn shared(in_flight: u32) -> (Arc<Shared>, Poll) {
    let poll = Poll::new().unwrap();
    let waker = Arc::new(Waker::new(poll.registry(), Token(0)).unwrap());
    let limits = Limits { in_flight, wait: Duration::from_millis(20) };
    (Shared::new(9, waker, limits, Vec::new()), poll)
}

#[test]
fn the_low_water_stays_below_every_unsettled_sequence() {
    let (shared, _poll) = shared(1);
    let ids: Vec<_> = (0..3).map(|_| shared.next_id()).collect();
    assert_eq!(ids.iter().map(|id| id.0.sequence).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(ids.iter().all(|id| id.1 == 1));
    shared.settled(2);
    assert_eq!(shared.next_id().1, 1);
    shared.settled(1);
    assert_eq!(shared.next_id().1, 3);
}

#[test]
fn calls_without_a_listener_say_so() {
    let (shared, _poll) = shared(1);
    assert_eq!(shared.end_and_wait(true), Err(ClusterError::NotListening));
    assert!(matches!(shared.admitted(CommitOptions::default()), Err(CommitError::NotListening)));
    assert!(shared.status().is_none());
    shared.begin_listening();
    assert!(shared.admitted(CommitOptions::default()).is_ok());
    shared.end(Ok(()), None);
    assert!(matches!(shared.admitted(CommitOptions::default()), Err(CommitError::Stopped)));
    assert_eq!(shared.admit(Access::ReadWrite), Err(BeginError::Stopped));
    assert_eq!(shared.admit(Access::ReadOnly), Ok(()));
    assert_eq!(shared.end_and_wait(true), Ok(()));
}

#[test]
fn an_unawaited_commit_makes_room_and_settles_its_id_all_the_same() {
    let (shared, _poll) = shared(1);
    shared.begin_listening();
    let slot = Slot::new();
    for outcome in [
        Ok(Acknowledged::from(Index(1))),
        Err(CommitError::Conflict),
        Err(CommitError::InDoubt(shared.transaction_id(3))),
    ] {
        let (id, low_water) = shared.next_id();
        assert_eq!(id.sequence, low_water, "a complete commit is settled");
        shared.inbox.lock().in_flight += 1; // as submitting does
        assert!(matches!(
            shared.admitted(CommitOptions::default()),
            Err(CommitError::NoQuorum { .. })
        ));
        let waiting =
            WaitingCommit { slot: Arc::clone(&slot), through: false, since: Instant::now() };
        shared.complete(vec![(id.sequence, waiting, outcome)]);
        assert!(shared.admitted(CommitOptions::default()).is_ok(), "no room behind {id}");
    }
    assert_eq!(shared.next_id().1, 3, "a commit in doubt is not settled");
    assert_eq!(slot.try_wait(), Some(Ok(Acknowledged::from(Index(1)))), "the first stands");
}

#[test]
fn a_commit_that_waits_for_other_nodes_leaves_its_room_to_plain_commits() {
    let (shared, _poll) = shared(1);
    shared.begin_listening();
    let (plain, patient) = (CommitOptions::default(), Acknowledge::AllLive);
    let patient = plain.acknowledge(patient);
    shared.inbox.lock().in_flight += 1; // as submitting does
    assert!(shared.admitted(plain).is_err());
    shared.through();
    assert!(shared.admitted(plain).is_ok());
    assert!(shared.admitted(patient).is_err(), "commits that wait for others are bounded too");
    let waiting = WaitingCommit { slot: Slot::new(), through: true, since: Instant::now() };
    shared.complete(vec![(1, waiting, Ok(Acknowledged::from(Index(1))))]);
    assert!(shared.admitted(patient).is_ok());
    assert_eq!(shared.inbox.lock().in_flight, 0);
}

#[test]
fn the_outcome_of_a_commit_in_doubt_is_remembered_up_to_a_bound() {
    let (shared, _poll) = shared(1);
    let (id, _) = shared.next_id();
    assert_eq!(shared.own_outcome(id), None);
    shared.doubt_settled(id.sequence, None);
    assert_eq!(shared.own_outcome(id), Some(Outcome::NotCommitted));
    assert_eq!(shared.own_outcome(TransactionId { origin: 8, ..id }), None, "another node's");
    for sequence in 2..=OUTCOMES_MAX as u64 + 1 {
        shared.doubt_settled(sequence, Some(Index(sequence)));
    }
    assert_eq!(shared.own_outcome(id), None, "the oldest goes first");
    assert_eq!(shared.remembered(id, Outcome::Forgotten), Outcome::Forgotten);
    let id = shared.transaction_id(2);
    assert_eq!(shared.own_outcome(id), Some(Outcome::Committed(Index(2))));
    let told = shared.remembered(id, Outcome::Forgotten);
    assert_eq!(told, Outcome::Committed(Index(2)), "it was settled while the cluster was asked");
}

#[test]
fn a_full_pool_refuses_before_anything_is_submitted() {
    let (shared, _poll) = shared(1);
    shared.begin_listening();
    shared.inbox.lock().in_flight = 1;
    assert!(matches!(shared.admitted(CommitOptions::default()), Err(CommitError::NoQuorum { .. })));
    let mut commands = VecDeque::new();
    shared.take_commands(&mut commands);
    assert!(commands.is_empty());
}
