//! Long work for the engine, which the replica's driver does beside the replica: see `engine`.
//!
//! A job takes all that it needs with it, and changes nothing of the replica. A decoded write
//! set is also freed in its own thread.

use std::sync::Arc;

use quorate_consensus::{Payload, Ticks};
use quorate_engine::{
    Applier, EvolveError, Index, Refusal, Reservations, Submission, Tail, TransactionId,
};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::calls::Line;
use super::verdict::{self, Loss};
use super::window::{Item, OpenWindow, items};

/// The work of an [`Output::Work`](super::Output::Work).
#[derive(Clone, Debug)]
pub struct Job {
    pub(super) task: Box<Task>,
    /// None for a rest.
    pub(super) effort_us: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) enum Task {
    /// Nothing: the iteration has to end.
    Rest,
    /// Applies the transaction or batch at this position of a window.
    Apply { index: Index, payload: Payload, position: usize },
    /// Does the long part of beginning an image.
    PrepareImages,
    /// Applies a schema change.
    SchemaChange { index: Index, dictionary: Arc<Dictionary> },
    /// Certifies a request against the applied state. The leader's tail is empty meanwhile.
    Certify { asked: Asked, reservations: Reservations, now: Ticks },
}

/// A large request that waits for its verdict.
#[derive(Clone, Debug)]
pub(super) enum Asked {
    Transaction { id: TransactionId, bytes: Arc<[u8]> },
    Batch { submission: Submission, time_ms: u64, lines: Vec<Line> },
}

/// The result of a [`Job`], for [`Input::Worked`](super::Input::Worked).
#[derive(Clone, Debug)]
pub struct Worked(pub(super) Box<Finished>);

#[derive(Clone, Debug)]
pub(super) enum Finished {
    Nothing,
    ImagesPrepared,
    Applied(Result<(), Malformed>),
    SchemaChanged(Result<(), EvolveError>),
    /// The payload of a window that holds only this transaction.
    Transaction(Result<Payload, Loss>, Reservations),
    /// The same for a batch.
    Batch(Result<Payload, Refusal>, Reservations),
}

/// The result of one kind of job, if the job was of that kind.
type Done<E> = Option<Result<(), E>>;

impl Job {
    pub(super) fn new(task: Task, effort_us: u64) -> Self {
        Self { task: Box::new(task), effort_us: Some(effort_us) }
    }

    pub(super) fn rest() -> Self {
        Self { task: Box::new(Task::Rest), effort_us: None }
    }

    /// True if there is nothing to do: the driver only has to end its iteration before it answers.
    pub fn is_rest(&self) -> bool {
        self.effort_us.is_none()
    }

    /// For simulations: the result if the engine had no memory. None if the job applies nothing.
    pub fn without_memory(&self) -> Option<Worked> {
        Some(Worked(Box::new(match *self.task {
            Task::Apply { .. } => Finished::Applied(Err(Malformed::NO_MEMORY)),
            Task::SchemaChange { .. } => Finished::SchemaChanged(Err(EvolveError::Memory)),
            _ => return None,
        })))
    }

    /// Does the work, in any thread. `applier` is that of the replica.
    pub fn run(self, applier: &Applier) -> Worked {
        Worked(Box::new(match *self.task {
            Task::Rest => Finished::Nothing,
            Task::PrepareImages => {
                applier.prepare_images();
                Finished::ImagesPrepared
            }
            Task::Apply { index, payload, position } => {
                Finished::Applied(apply(applier, index, &payload, position))
            }
            Task::SchemaChange { index, dictionary } => {
                let switched = applier.switch_schema(index, &dictionary);
                applier.publish();
                Finished::SchemaChanged(switched)
            }
            Task::Certify { asked, reservations, now } => {
                certify(applier, asked, reservations, now)
            }
        }))
    }
}

impl Finished {
    /// True if the job applied the next item of the log.
    pub(super) fn is_of_item(&self) -> bool {
        matches!(self, Self::Applied(_) | Self::SchemaChanged(_))
    }

    /// The result for a write set, and that for a schema change.
    pub(super) fn into_results(self) -> (Done<Malformed>, Done<EvolveError>) {
        match self {
            Self::Applied(result) => (Some(result), None),
            Self::SchemaChanged(result) => (None, Some(result)),
            _ => (None, None),
        }
    }
}

impl Worked {
    /// The end of a loan of [`Replica::lend`](super::Replica::lend).
    pub fn nothing() -> Self {
        Self(Box::new(Finished::Nothing))
    }
}

fn apply(applier: &Applier, index: Index, payload: &[u8], at: usize) -> Result<(), Malformed> {
    match &items(payload)?[at] {
        Item::Transaction(bytes) => applier.apply(index, bytes)?,
        Item::Calls { lines, write_set, .. } => {
            let settled: Vec<_> = lines.iter().map(Line::settled).collect();
            applier.apply_batch(index, *write_set, &settled)?;
        }
        item => unreachable!("{item:?} has no write set"),
    }
    applier.state_hash(); // hashes the large records, which the next digest would have to
    applier.publish();
    Ok(())
}

fn certify(
    applier: &Applier,
    asked: Asked,
    mut reservations: Reservations,
    now: Ticks,
) -> Finished {
    let tail = Tail::new(applier.applied().next());
    match asked {
        Asked::Transaction { id, bytes } => {
            let won = verdict::of_transaction(applier, &tail, (&mut reservations, now), id, &bytes);
            drop(bytes); // it may be 64 MiB, and two more copies follow
            let write_set = won.map(|(submission, _)| submission.write_set);
            let payload = write_set.map(|bytes| OpenWindow::only(&Item::Transaction(&bytes)));
            Finished::Transaction(payload, reservations)
        }
        Asked::Batch { submission, time_ms, lines } => {
            let won = applier.certify_batch(&tail, &submission, &mut reservations, now).map(drop);
            let write_set = Some(&*submission.write_set).filter(|bytes| !bytes.is_empty());
            let item = Item::Calls { time_ms, lines, write_set };
            Finished::Batch(won.map(|()| OpenWindow::only(&item)), reservations)
        }
    }
}
