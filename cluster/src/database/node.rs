//! The node behind a database in a cluster: it holds the runtime until a listener takes it.

use std::fmt;
use std::sync::Arc;
use std::thread;

use quorate_forks::locks::Mutex;

use crate::error::ClusterError;
use crate::runtime::{Runtime, Shared};
use crate::status::ClusterStatus;
use crate::sweeper::Sweeper;
use crate::transport::posts::Posts;

/// The node behind a database in a cluster.
///
/// Invariant: the runtime is parked here, or a listener has it, or it has ended.
pub(crate) struct Node {
    pub(crate) shared: Arc<Shared>,
    pub(super) posts: Arc<Posts>,
    parked: Mutex<Option<Runtime>>,
    /// A node may lead for as long as it lives.
    _sweeper: Arc<Sweeper>,
}

impl Node {
    pub(super) fn new(shared: Arc<Shared>, mut runtime: Runtime, _sweeper: Arc<Sweeper>) -> Self {
        Self { shared, posts: runtime.posts(), parked: Mutex::new(Some(runtime)), _sweeper }
    }

    /// Runs the listener in this thread.
    pub(crate) fn listen(&self) -> Result<(), ClusterError> {
        self.take_runtime()?.run()
    }

    /// See [`Database::cluster_status`](super::Database::cluster_status).
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        loop {
            if let Some(status) = self.shared.status() {
                return Some(status);
            }
            if let Some(runtime) = &*self.parked.lock() {
                return Some(runtime.status());
            }
            if self.shared.ended().is_some() {
                return self.shared.status();
            }
            thread::yield_now(); // a listener takes over at this moment
        }
    }

    pub(crate) fn take_runtime(&self) -> Result<Runtime, ClusterError> {
        let mut parked = self.parked.lock();
        match parked.take() {
            Some(runtime) => {
                self.shared.begin_listening();
                Ok(runtime)
            }
            None if self.shared.ended().is_some() => Err(ClusterError::Ended),
            None => Err(ClusterError::AlreadyListening),
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("nodes", &self.shared.nodes()).finish_non_exhaustive()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

/// An event loop that runs in a thread of its own. Dropping it lets the thread continue.
#[derive(Debug)]
pub struct ListenerHandle {
    pub(super) thread: thread::JoinHandle<Result<(), ClusterError>>,
}

impl ListenerHandle {
    /// Waits for the event loop to stop: `Ok` after stop or detach.
    ///
    /// # Errors
    ///
    /// Why it stopped otherwise; [`ClusterError::Panicked`] if its thread panicked.
    pub fn join(self) -> Result<(), ClusterError> {
        self.thread.join().unwrap_or(Err(ClusterError::Panicked))
    }

    /// True if the event loop has stopped.
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}
