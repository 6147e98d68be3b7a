//! The kinds of slots in which clients wait for the event loop's answers.

use quorate_engine::{Acknowledged, CommitError, Index, Outcome};
pub(crate) use quorate_forks::tasks::{Cohorts, Slot};

use crate::error::OutcomeError;
use crate::fresh::FreshError;

/// Where a client waits for the outcome of its commit.
pub(crate) type CommitSlot = Slot<CommitResult>;

/// How a commit ended.
pub(crate) type CommitResult = Result<Acknowledged, CommitError>;

/// Where a client waits that asked for the outcome of a transaction.
pub(crate) type OutcomeSlot = Slot<Result<Outcome, OutcomeError>>;

/// Where a reader waits.
pub(crate) type FreshSlot = Slot<Result<Index, FreshError>>;
