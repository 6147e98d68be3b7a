//! A start that takes a while, as other threads see it: what it waits for, and a way to end it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{Canceller, OpeningStep, Phase, Progress};
use quorate_monitor::Monitor;
use tracing::warn;

use crate::error::Error;

/// The pause before a node that cannot start yet looks again.
const PAUSE: Duration = Duration::from_secs(1);

/// A canceller is a flag, so a pause looks at it this often.
const CANCEL_CHECK: Duration = Duration::from_millis(50);

/// How often the log repeats a reason that has not changed.
const REPEAT: Duration = Duration::from_secs(30);

/// Watches and cancels the start of a node; see [`Program::with_startup`](crate::Program).
/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Startup {
    pub(crate) canceller: Canceller,
    pub(crate) progress: Progress,
    /// Why no `open` is under way, and when the log last said so.
    reason: Arc<Mutex<Option<(String, Instant)>>>,
    /// An `open` has failed because another node refused this one.
    was_refused: Arc<AtomicBool>,
}

/// What a node that starts is doing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiting {
    /// A sentence such as "waiting for the new node list".
    pub reason: String,
    /// Only another node, a name server or an operator can end the wait. False while the node reads
    /// its data directory or catches up.
    pub needs_others: bool,
    /// This node and another have refused each other, so starting more nodes may not end the wait.
    pub is_refused: bool,
}

impl From<Canceller> for Startup {
    fn from(canceller: Canceller) -> Self {
        Self { canceller, ..Self::default() }
    }
}

impl Startup {
    /// Makes the start fail with [`Error::Cancelled`]: immediately if it is waiting, otherwise once
    /// the data directory has been read.
    pub fn cancel(&self) {
        self.canceller.cancel();
    }

    /// What the node is doing, if that is known. Never waits for the node.
    pub fn waiting(&self) -> Option<Waiting> {
        let is_refused = self.was_refused.load(Ordering::Relaxed);
        let Some(opening) = self.progress.now() else {
            let reason = self.reason.lock().unwrap_or_else(PoisonError::into_inner).clone();
            return reason.map(|(reason, _)| Waiting { reason, needs_others: true, is_refused });
        };
        let catches_up =
            opening.status.as_ref().is_some_and(|it| it.quorum || it.phase == Phase::Joining);
        let needs_others = opening.step == OpeningStep::Waiting && !catches_up;
        let is_refused = is_refused || opening.is_refused();
        Some(Waiting { reason: opening.to_string(), needs_others, is_refused })
    }

    pub(crate) fn note_refusal(&self) {
        self.was_refused.store(true, Ordering::Relaxed);
    }

    /// Says why the node cannot start yet, in the log and on the status port, and pauses.
    pub(crate) fn wait(&self, why: &str, monitor: Option<&Monitor>) -> Result<(), Error> {
        monitor.inspect(|monitor| monitor.set_reason(why));
        let mut said = self.reason.lock().unwrap_or_else(PoisonError::into_inner);
        if said.as_ref().is_none_or(|(said, at)| said != why || at.elapsed() > REPEAT) {
            warn!("the node is not serving yet: {why}");
            *said = Some((why.to_owned(), Instant::now()));
        }
        drop(said);
        let begun = Instant::now();
        while !self.canceller.is_cancelled() {
            if begun.elapsed() > PAUSE {
                return Ok(());
            }
            thread::sleep(CANCEL_CHECK);
        }
        Err(Error::Cancelled)
    }
}
