//! The procedures of a node by name, and the queues that their calls wait in.
//!
//! Queues are the leader's own matter: neither the wire nor the log names one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use quorate_forks::locks::{Mutex, RwLock};

use super::batch::BatchContext;
use super::overruns::Overruns;
use super::{CallRequest, Hindrances, Procedure};

/// The most calls of any batch, so that the messages of their failures fit an entry of the log.
const BATCH_CALLS_MAX: usize = 4_096;

/// How large the batches of one queue become. Larger batches share more work; smaller batches
/// answer their first call sooner, and conflict less with other transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueOptions {
    /// The most calls of one batch; default 256. A number outside of 1 to 4096 counts as the
    /// nearest inside.
    pub batch_calls: usize,
    /// A batch takes no further call once it writes more records than this; default 1000.
    pub batch_writes: usize,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self { batch_calls: 256, batch_writes: 1_000 }
    }
}

impl QueueOptions {
    /// The same options with another number of calls.
    #[must_use]
    pub fn batch_calls(mut self, calls: usize) -> Self {
        self.batch_calls = calls;
        self
    }

    /// The same options with another number of writes.
    #[must_use]
    pub fn batch_writes(mut self, writes: usize) -> Self {
        self.batch_writes = writes;
        self
    }
}

/// The number of a queue on one node; 0 is the default queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueId(pub(crate) u64);

/// The procedures of one node, by name.
#[derive(Default)]
pub struct Procedures {
    table: RwLock<Table>,
    /// The newest time that a call on this node was given, behind its epoch, term and reset.
    newest: Mutex<([u64; 3], u64)>,
    #[doc(hidden)]
    pub hindrances: Hindrances,
    #[doc(hidden)]
    pub overruns: Overruns,
}

#[derive(Default)]
struct Table {
    procedures: BTreeMap<String, (QueueId, Arc<Procedure>)>,
    queues: BTreeMap<String, QueueId>,
    options: BTreeMap<QueueId, QueueOptions>,
}

impl Table {
    fn queue(&mut self, name: &str) -> QueueId {
        if name.is_empty() {
            return QueueId::default();
        }
        let next = QueueId(self.queues.len() as u64 + 1);
        *self.queues.entry(name.to_owned()).or_insert(next)
    }
}

impl Procedures {
    /// Registers a procedure, at any time; it replaces an earlier procedure of this name.
    pub fn register(&self, name: &str, procedure: Arc<Procedure>) {
        self.register_in("", name, procedure);
    }

    /// As [`Procedures::register`], in a named queue; `""` is the default queue.
    pub fn register_in(&self, queue: &str, name: &str, procedure: Arc<Procedure>) {
        let mut table = self.table.write();
        let queue = table.queue(queue);
        let replaced = table.procedures.insert(name.to_owned(), (queue, procedure));
        drop(table); // the event loop must not wait for the application's destructors
        drop(replaced);
    }

    /// Sets the size of a queue's batches from now on.
    pub fn configure_queue(&self, queue: &str, options: QueueOptions) {
        let mut table = self.table.write();
        let queue = table.queue(queue);
        let calls = options.batch_calls.clamp(1, BATCH_CALLS_MAX);
        table.options.insert(queue, options.batch_calls(calls));
    }

    /// The call of an unknown procedure fails in the default queue.
    #[doc(hidden)]
    pub fn queue_of(&self, request: &CallRequest) -> QueueId {
        let name = request.name_and_limit().0;
        self.table.read().procedures.get(name).map(|(queue, _)| *queue).unwrap_or_default()
    }

    /// True if the procedure of this call is registered.
    #[doc(hidden)]
    pub fn has(&self, request: &CallRequest) -> bool {
        self.table.read().procedures.contains_key(request.name_and_limit().0)
    }

    #[doc(hidden)]
    pub fn count(&self) -> u32 {
        u32::try_from(self.table.read().procedures.len()).unwrap_or(u32::MAX)
    }

    #[doc(hidden)]
    pub fn options(&self, queue: QueueId) -> QueueOptions {
        self.table.read().options.get(&queue).copied().unwrap_or_default()
    }

    pub(super) fn find(&self, name: &str) -> Option<Arc<Procedure>> {
        self.table.read().procedures.get(name).map(|(_, procedure)| Arc::clone(procedure))
    }

    /// The time for a batch that already has its snapshot. Every batch of this node that the
    /// snapshot shows has called this before, in whichever queue it ran.
    /// The times of earlier terms count through the log, so that a reset ends them on all nodes.
    pub(super) fn time_from(&self, batch: BatchContext, least_ms: u64) -> u64 {
        let mut newest = self.newest.lock();
        *newest = (*newest).max(([batch.epoch, batch.term, batch.reset_after], least_ms));
        newest.1.max(least_ms)
    }
}

impl fmt::Debug for Procedures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.table.read().procedures.keys()).finish()
    }
}
