//! Hindrances: things outside of the procedures that keep a leader from running them.
//!
//! Such a leader still commits transactions and answers health checks, so only its application can
//! tell. Nothing here decides anything: callers and operators learn of it from the node's health.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_forks::locks::Mutex;

use crate::health::Hindrance;

/// A shorter wait is ordinary on a busy machine.
const REPORTED_FROM: Duration = Duration::from_millis(200);

/// The place where an application reports hindrances, from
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
    #[doc(hidden)]
    pub fn current(&self, node: NodeId) -> Option<Hindrance> {
        let (since, cause) = *self.0.lock().first()?;
        let waited = since.elapsed();
        (waited >= REPORTED_FROM).then(|| Hindrance { node, waited, cause: cause.to_owned() })
    }
}
