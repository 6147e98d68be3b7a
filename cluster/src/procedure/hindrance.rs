//! Hindrances: things outside of the procedures that keep a leader from running them.
//!
//! Such a leader still commits transactions and answers health checks, so only its program can
//! tell. Nothing here decides anything: callers and operators learn of it from the node's health.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_consensus::NodeId;

use crate::problems::{Problem, ProblemKind};

/// A shorter wait is ordinary on a busy machine.
const REPORTED_FROM: Duration = Duration::from_millis(200);

/// A shorter wait needs no operator.
const PROBLEM_FROM: Duration = Duration::from_secs(1);

/// A leader's procedures have been waiting for something else than the database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hindrance {
    /// The leader.
    pub node: NodeId,
    /// How long they had waited at the leader's last report.
    pub waited: Duration,
    /// The thing that they wait for, in the words of the leader's program.
    pub cause: String,
}

/// The place where a program reports hindrances, from
/// [`CallContext::hindrances`](super::CallContext::hindrances). Any thread may use a clone.
#[derive(Clone, Debug, Default)]
pub struct Hindrances(Arc<Mutex<Vec<(Instant, &'static str)>>>);

impl Hindrances {
    /// Runs `wait`, and meanwhile reports that the procedures wait for `cause`.
    pub fn during<R>(&self, cause: &'static str, wait: impl FnOnce() -> R) -> R {
        struct Over<'a>(&'a Hindrances, (Instant, &'static str));
        impl Drop for Over<'_> {
            fn drop(&mut self) {
                let mut waits = self.0.0.lock();
                let own = waits.iter().position(|wait| *wait == self.1);
                waits.remove(own.expect("it was added before"));
            }
        }
        let over = Over(self, (Instant::now(), cause));
        self.0.lock().push(over.1);
        wait()
    }

    /// The oldest hindrance, if it has lasted for long enough. `node` is this node.
    pub(crate) fn current(&self, node: NodeId) -> Option<Hindrance> {
        let (since, cause) = *self.0.lock().first()?;
        let waited = since.elapsed();
        (waited >= REPORTED_FROM).then(|| Hindrance { node, waited, cause: cause.to_owned() })
    }
}

impl Hindrance {
    pub(crate) fn problem(&self) -> Option<Problem> {
        let (kind, node) = (ProblemKind::Procedures, Some(self.node));
        let step = "calls wait meanwhile, so give the lead to another node with `quorate member \
                    transfer` if it lasts";
        let text = format!("{self}; {step}");
        (self.waited >= PROBLEM_FROM).then_some(Problem { kind, node, text })
    }
}

impl fmt::Display for Hindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, waited, cause } = self;
        let seconds = waited.as_secs_f64();
        write!(
            f,
            "the procedures of the leader, node {node}, have waited {seconds:.1} s for {cause}"
        )
    }
}
