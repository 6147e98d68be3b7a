//! The node's side of the channels: a fixed number of threads serves any number of clients.
//!
//! ```text
//!   channel --> its task --commits---------> checker --> the node's queue
//!               (`visit`  --calls, reads---> the node
//!               `worker`) --blocking work--> a few helper threads (`jobs`)
//! ```
//!
//! A task never waits for its client, so a frozen client costs only its buffers. Checking a commit
//! takes the writer's lock, which another thread may hold for seconds. So one task checks the
//! commits of all clients, and blocks one thread of the `pool` at most.
//!
//! A node has one server for its guests, and a shared database one for its workers.

mod backup;
mod checker;
mod entrance;
mod feed;
mod jobs;
mod pool;
mod requests;
mod visit;
mod worker;

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use nix::sys::resource::{Resource, getrlimit};
use quorate_engine::Applier;

use super::Node;
use crate::calls::Services;
use crate::procedure::{Budget, Procedures};
use checker::Checker;
use pool::Pool;

pub(crate) use entrance::Entrance;
pub(crate) use jobs::Jobs;
pub(crate) use visit::{Arrival, Presence};

/// Nothing more is queued for a socket while this many bytes wait for it.
pub(crate) const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The descriptors that no client gets, so that the disk and operators always find some.
const SPARE_DESCRIPTORS: u64 = 128;

thread_local! {
    static IS_SERVING: Cell<bool> = const { Cell::new(false) };
}

/// Serves channels until it is dropped. Its threads then send the last answers, and end.
pub(crate) struct Server {
    common: Arc<Common>,
    pool: Pool,
}

/// What the tasks of one server share.
struct Common {
    node: Arc<dyn Node>,
    applier: Applier,
    procedures: Arc<Procedures>,
    services: Arc<Services>,
    /// The room for the calls of all clients.
    budget: Arc<Budget>,
    checker: Checker,
    /// Each kind of blocking work has its own threads, so that none waits behind another kind.
    outcomes: Jobs,
    changes: Jobs,
    reports: Jobs,
}

impl Server {
    /// It has no thread before [`Server::start`].
    pub(crate) fn new(
        node: Arc<dyn Node>,
        applier: Applier,
        procedures: Arc<Procedures>,
        services: Arc<Services>,
        budget: Arc<Budget>,
    ) -> io::Result<Self> {
        let pool = Pool::new()?;
        let common = Arc::new(Common {
            node,
            applier,
            procedures,
            services,
            budget,
            checker: Checker::start(&pool),
            outcomes: Jobs::new("quorate-outcome", 16),
            changes: Jobs::new("quorate-change", 4),
            reports: Jobs::new("quorate-report", 2),
        });
        Ok(Self { common, pool })
    }

    /// Call it before adding a client.
    pub(crate) fn start(&self) -> io::Result<()> {
        self.pool.start()
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

/// True in a thread that works for clients. Such a thread must not wait for a server's end.
pub(crate) fn is_serving_thread() -> bool {
    IS_SERVING.get()
}

/// Refuses a client whose socket has one of the last numbers that the process may use. The system
/// gives out the lowest free number, so all lower ones are taken then.
fn expect_spare_descriptors(socket: std::os::fd::RawFd) -> Result<(), String> {
    let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE) else { return Ok(()) };
    if u64::from(socket.unsigned_abs()) < limit - SPARE_DESCRIPTORS.min(limit / 4) {
        return Ok(());
    }
    Err(format!(
        "it has nearly used up its {limit} file descriptors, and reserves the rest for storage and \
         operators. Raise its `ulimit -n`"
    ))
}
