//! Watching an `open` from another thread. The opening thread leaves its news here, so a reader
//! never waits for the node.

use std::fmt;
use std::sync::Arc;

use quorate_consensus::NodeId;
use quorate_forks::locks::Mutex;

use crate::status::{ClusterStatus, WaitingFor, list};

/// Tells what a [`Database::open`](crate::Database::open) of a node is doing, for a status port or
/// a supervisor that needs an answer from the process before its cluster is ready. Clones share
/// their state, and serve one `open` at a time.
///
/// ```
/// use quorate::{Canceller, ClusterNodeParams, ClusterParams, Database, Dictionary, Progress};
///
/// # let here = std::env::temp_dir().join(format!("quorate-progress-{}", std::process::id()));
/// # let (own, other) = (format!("unix:{}", here.display()), "unix:/nowhere");
/// let nodes = vec![ClusterNodeParams::new(own), ClusterNodeParams::new(other)];
/// let (progress, canceller) = (Progress::default(), Canceller::default());
/// let params = ClusterParams::new(0, nodes).with_progress(&progress).with_canceller(&canceller);
/// let dictionary = Dictionary::parse("declare database demo;")?;
/// let opener = std::thread::spawn(|| Database::open("demo", dictionary, params));
///
/// while !opener.is_finished() {
///     if let Some(opening) = progress.now() {
///         println!("not open yet: {opening}");
///         canceller.cancel();
///     }
///     std::thread::sleep(std::time::Duration::from_millis(10));
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Option<Opening>>>);

/// The state of an `open` that is in progress. It displays as a sentence that begins with "it".
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Opening {
    /// The name of the database.
    pub name: String,
    /// The node that is being opened.
    pub node: NodeId,
    /// How far it has come.
    pub step: OpeningStep,
    /// The nodes that keep it from being ready.
    pub waiting_for: Vec<WaitingFor>,
    /// Its view of the cluster, which it renews twice a second; none while it reads.
    pub status: Option<ClusterStatus>,
}

/// The steps of an `open`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpeningStep {
    /// The node reads its data directory or a backup, and does not talk to other nodes yet.
    Reading,
    /// The node waits for other nodes, or catches up with them.
    Waiting,
}

/// Ends the news of an `open` when it is dropped, however the `open` ends.
pub(crate) struct UnderWay(Progress);

impl Progress {
    /// The state of the `open`; none before it has begun and after it has returned. Never waits
    /// for the node.
    pub fn now(&self) -> Option<Opening> {
        self.0.lock().clone()
    }

    pub(crate) fn begin(&self, name: &str, node: NodeId) -> UnderWay {
        let (name, step) = (name.to_owned(), OpeningStep::Reading);
        *self.0.lock() = Some(Opening { name, node, step, waiting_for: Vec::new(), status: None });
        UnderWay(self.clone())
    }

    pub(crate) fn waits(&self, waiting_for: Vec<WaitingFor>, status: ClusterStatus) {
        if let Some(opening) = &mut *self.0.lock() {
            opening.step = OpeningStep::Waiting;
            (opening.waiting_for, opening.status) = (waiting_for, Some(status));
        }
    }
}

impl Opening {
    /// Whether this node and another have refused each other.
    #[doc(hidden)]
    pub fn is_refused(&self) -> bool {
        // A caller whose TLS handshake fails has not said who it is, so only the reason shows that.
        let has_failed_tls = |waiting: &WaitingFor| waiting.signs.has_bad_certificate;
        let mut members = self.status.iter().flat_map(|status| &status.members);
        members.any(|member| member.refusal.is_some())
            || self.waiting_for.iter().any(has_failed_tls)
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

impl fmt::Display for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.step, &self.waiting_for[..]) {
            (OpeningStep::Reading, _) => f.write_str("it is reading its stored data"),
            (_, []) => f.write_str("it is waiting for connections to the other nodes"),
            (_, waiting_for) => write!(f, "it is waiting for {}", list(waiting_for)),
        }
    }
}
