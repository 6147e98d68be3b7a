//! Cancelling an `open` that waits for the cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Cancels a [`Database::open`](crate::Database::open) that waits for other nodes, for an
/// application that must stop before its cluster has formed. Clones share one flag.
///
/// ```
/// use quorate::{Canceller, ClusterNodeParams, ClusterParams, Database, Dictionary, OpenError};
///
/// # let here = std::env::temp_dir().join(format!("quorate-cancel-{}", std::process::id()));
/// # let (own, other) = (format!("unix:{}", here.display()), "unix:/nowhere");
/// let nodes = vec![ClusterNodeParams::new(own), ClusterNodeParams::new(other)];
/// let canceller = Canceller::default();
/// let params = ClusterParams::new(0, nodes).with_canceller(&canceller);
/// canceller.cancel(); // a handler of signals does that, or another thread
///
/// let dictionary = Dictionary::parse("declare database demo; class A { unsigned<4> x; list; };")?;
/// assert!(matches!(Database::open("demo", dictionary, params), Err(OpenError::Cancelled)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Canceller(Arc<AtomicBool>);

impl Canceller {
    /// Makes the `open` fail with [`OpenError::Cancelled`](crate::OpenError::Cancelled): within
    /// some hundredths of a second if it waits for other nodes, or after it has finished reading
    /// its data directory. A later `open` fails in the same way; a database that is already open is
    /// not affected. This only stores a flag, so a signal handler may call it.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether [`Canceller::cancel`] was called.
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
