//! A busy interpreter at the leader: how the leader notices it, and how a caller responds.
//!
//! One long call in C that keeps Python's lock stops all procedures of its process, also in the
//! middle of one. A slow procedure looks the same from outside. So while a call takes long, a
//! second thread asks for the lock, and the node reports that thread's wait in its health.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use pyo3::prelude::*;
use quorate::{CallContext, CallError, Hindrance, Hindrances, TransactionId};

use crate::errors::{Raise, detailed};
use crate::waiting::{attached, patiently};

/// The time between two looks, at the interpreter or at the leader's health.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(100);

const CAUSE: &str = "Python's interpreter lock, which is held by a long call in its application";

/// Watches the calls of one database, which run one after another. Dropping it ends its thread.
#[derive(Default)]
pub(crate) struct Probe {
    /// Counts beginnings and ends, so it is odd while a call runs.
    turns: Arc<AtomicU64>,
    began: OnceLock<Sender<()>>,
}

/// A call that is watched, until this is dropped.
pub(crate) struct Watched<'a>(&'a AtomicU64);

impl Probe {
    /// None without a cluster, where no other program waits for this one.
    pub(crate) fn watch(&self, context: &CallContext<'_>) -> Option<Watched<'_>> {
        if context.term() == 0 {
            return None;
        }
        self.turns.fetch_add(1, Ordering::SeqCst);
        let began = self.began.get_or_init(|| {
            let (began, calls) = bounded(1);
            let (turns, hindrances) = (Arc::clone(&self.turns), context.hindrances().clone());
            let thread = quorate::forks::Thread::named("quorate-probe");
            // Without the thread, calls only wait longer.
            drop(thread.spawn(move || probe(&calls, &turns, &hindrances)));
            began
        });
        let _ = began.try_send(()); // one notice is enough
        Some(Watched(&self.turns))
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

fn probe(calls: &Receiver<()>, turns: &AtomicU64, hindrances: &Hindrances) {
    for () in calls {
        let turn = turns.load(Ordering::SeqCst);
        thread::sleep(LOOK_EVERY);
        while turn % 2 == 1 && turns.load(Ordering::SeqCst) == turn {
            if hindrances.during(CAUSE, || attached(|_| ())).is_none() {
                return; // the program ends
            }
            thread::sleep(LOOK_EVERY);
        }
    }
}

/// A caller's view of the leader while it waits for one call.
pub(crate) struct HeldUp<'a> {
    database: &'a quorate::Database,
    withdraws: bool,
    looked_at: Instant,
    hindrance: Option<Hindrance>,
    has_withdrawn: bool,
}

impl<'a> HeldUp<'a> {
    pub(crate) fn new(database: &'a quorate::Database, withdraws: bool) -> Self {
        let looked_at = Instant::now();
        HeldUp { database, withdraws, looked_at, hindrance: None, has_withdrawn: false }
    }

    /// Looks at the leader if it is time, and withdraws the call if that was asked for.
    pub(crate) fn look(&mut self, py: Python<'_>, id: TransactionId) -> PyResult<()> {
        if self.looked_at.elapsed() < LOOK_EVERY {
            return Ok(());
        }
        let database = self.database;
        self.hindrance = py.detach(|| database.health().hindrance);
        if self.withdraws && self.hindrance.is_some() {
            self.has_withdrawn = true;
            // The call itself hears the outcome, with its answer if it was done before the fence.
            let database = database.clone();
            patiently(py, move || drop(database.outcome(id)))?;
        }
        self.looked_at = Instant::now();
        Ok(())
    }

    /// The exception for the error of a call whose caller has not looked at the leader meanwhile.
    pub(crate) fn explain(py: Python<'_>, database: &quorate::Database, error: CallError) -> PyErr {
        let mut held_up = HeldUp::new(database, false);
        if matches!(error, CallError::InDoubt(_)) && !database.is_guest() {
            held_up.hindrance = py.detach(|| database.health().hindrance);
        }
        held_up.raise(py, error)
    }

    /// The exception for the call's error.
    pub(crate) fn raise(&self, py: Python<'_>, error: CallError) -> PyErr {
        // A guest cannot see the leader's health. It withdraws a call that its node is in doubt of.
        let is_withdrawn = self.has_withdrawn || self.withdraws && self.database.is_guest();
        match (&error, &self.hindrance) {
            (CallError::NotDone(_), _) if is_withdrawn => {
                detailed(py, "ProcedureError", error, |made| made.setattr("_cause", "withdrawn"))
            }
            (CallError::InDoubt(id), Some(hindrance)) => {
                let message = format!(
                    "the outcome of call {id} is not known: {hindrance}. Check db.outcome() before \
                     you retry"
                );
                detailed(py, "InDoubtError", message, |made| {
                    made.setattr("transaction_id", id.to_string())
                })
            }
            _ => error.raise(py),
        }
    }
}
