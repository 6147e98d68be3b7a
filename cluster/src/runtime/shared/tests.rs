//! Tests of the room for commits, of ids, and of calls without a listener.

#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mio::{Poll, Token};
use quorate_engine::{
    Access, Acknowledge, Acknowledged, BeginError, CommitError, CommitOptions, CommitPath,
    CommitTicket, Index, Isolation, Outcome, ReadSet, Submission, TransactionId,
};

use super::super::command::Command;
use super::ids::OUTCOMES_MAX;
use super::{Limits, Shared, WaitingCommit};
use crate::error::ClusterError;
use crate::slot::Slot;
use crate::transport::Waker;

fn shared(in_flight: u32) -> (Arc<Shared>, Poll) {
    let poll = Poll::new().unwrap();
    let waker = Arc::new(Waker::new(poll.registry(), Token(0)).unwrap());
    let limits = Limits { in_flight, wait: Duration::from_millis(20) };
    (Shared::new(9, waker, limits, Vec::new()), poll)
}

fn submit(shared: &Shared, options: CommitOptions) -> Arc<dyn CommitTicket> {
    let (id, low_water) = shared.next_id();
    let submission = Submission {
        id,
        low_water,
        snapshot: Index(0),
        isolation: Isolation::Snapshot,
        write_set: Arc::new([0; 64]),
        reads: ReadSet::default(),
        attempts: 0,
        series: 0,
    };
    shared.submit(submission, options).unwrap()
}

/// The sequences of the commits that have reached the listener since the last call.
fn taken(shared: &Shared) -> Vec<u64> {
    let mut commands = VecDeque::new();
    shared.take_commands(&mut commands);
    let sequence = |command| match command {
        Command::Submit(submitted, ..) => submitted.id.sequence,
        other => panic!("{other:?}"),
    };
    commands.into_iter().map(sequence).collect()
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
        let waiting = WaitingCommit::new(Arc::clone(&slot));
        shared.complete(vec![(id.sequence, waiting, outcome)]);
        assert_eq!(shared.inbox.lock().in_flight, 0, "no room behind {id}");
    }
    assert_eq!(shared.next_id().1, 3, "a commit in doubt is not settled");
    assert_eq!(slot.try_wait(), Some(Ok(Acknowledged::from(Index(1)))), "the first stands");
}

#[test]
fn a_commit_that_waits_for_other_nodes_leaves_its_room_to_plain_commits() {
    let (shared, _poll) = shared(1);
    shared.begin_listening();
    let plain = CommitOptions::default();
    let patient = plain.acknowledge(Acknowledge::AllLive);
    let _tickets = [patient, patient, plain].map(|options| submit(&shared, options));
    assert_eq!(taken(&shared), [1]);
    shared.through();
    assert_eq!(taken(&shared), [3], "commits that wait for others are bounded too");
    for (sequence, through) in [(3, false), (1, true)] {
        assert!(taken(&shared).is_empty());
        let waiting = WaitingCommit { through, ..WaitingCommit::new(Slot::new()) };
        shared.complete(vec![(sequence, waiting, Ok(Acknowledged::from(Index(1))))]);
    }
    assert_eq!(taken(&shared), [2]);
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
fn a_commit_without_room_waits_without_blocking_and_then_reports_overload() {
    let (shared, _poll) = shared(1);
    shared.begin_listening();
    let [_, queued] = [CommitOptions::default(); 2].map(|options| submit(&shared, options));
    assert_eq!((taken(&shared), queued.try_wait()), (vec![1], None));
    assert_eq!(queued.wait_for(shared.limits.wait), None);
    shared.refuse_expired();
    let error = queued.try_wait().unwrap().unwrap_err();
    assert!(error.is_overloaded() && matches!(error, CommitError::NoQuorum { .. }), "{error}");
    assert!(taken(&shared).is_empty());
    let last = submit(&shared, CommitOptions::default());
    shared.end(Ok(()), None);
    assert_eq!(last.try_wait(), Some(Err(CommitError::Stopped)));
}
