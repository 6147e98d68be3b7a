//! Workers: guests on the owner's machine, which read its memory and have no copy.
//!
//! ```text
//!   program's threads --commits, requests--> queue --> owner connection <--channel--> owner
//! ```
//!
//! The owner's side is `serving`.

mod owner;
mod owner_connection;

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::{Attachment, DatabaseParams, OpenError};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;

use super::request_queue::RequestQueue;
use super::{Guest, GuestOptions, copy};
use crate::clients::place::AttachError;
use crate::fresh::Freshness;
use crate::recency::Recency;
use crate::transport::Watch;
use owner_connection::{Met, OwnerConnection, PAUSE};

pub(crate) use owner::OwnerLink;

/// The options of [`Database::attach`](crate::Database::attach). By default a worker may write, and
/// does not wait for an owner that is not there.
#[derive(Clone, Debug, Default)]
pub struct AttachOptions {
    guest: GuestOptions,
    wait: Duration,
}

impl AttachOptions {
    /// How long `attach` waits for an owner that has not started yet.
    #[must_use]
    pub fn with_wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// As [`GuestOptions::with_names_of`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_names_of(mut self, schema: Arc<quorate_schema::Dictionary>) -> Self {
        self.guest = self.guest.with_names_of(schema);
        self
    }

    /// How long a commit, call or fresh read waits for an owner that is not responding or down, and
    /// for the outcome of a commit whose owner was lost; default 10 s.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { guest: self.guest.with_timeout(timeout), ..self }
    }

    /// If true, commits, calls and schema changes are refused. That guards against mistakes only.
    #[must_use]
    pub fn with_read_only(self, read_only: bool) -> Self {
        Self { guest: self.guest.with_read_only(read_only), ..self }
    }

    /// The freshness of the transactions that name none; by default the owner's.
    #[must_use]
    pub fn with_freshness(self, freshness: Freshness) -> Self {
        Self { guest: self.guest.with_freshness(freshness), ..self }
    }

    /// Once the owner's memory may lack a commit that is older than this, transactions fail with
    /// [`BeginError::TooOld`](quorate_engine::BeginError::TooOld). By default any age will do.
    #[must_use]
    pub fn with_max_age(self, max_age: Duration) -> Self {
        Self { guest: self.guest.with_max_age(max_age), ..self }
    }

    /// How many connections this worker may have open; default 10, at most 32 767.
    #[must_use]
    pub fn with_max_connections(self, count: u32) -> Self {
        self.with(|params| params.with_max_connections(count))
    }

    /// See [`DatabaseParams::transaction_limit_ms`].
    #[must_use]
    pub fn with_transaction_limit_ms(self, limit_ms: u64) -> Self {
        self.with(|params| params.with_transaction_limit_ms(limit_ms))
    }

    /// See [`DatabaseParams::transact_attempts`].
    #[must_use]
    pub fn with_transact_attempts(self, attempts: u32) -> Self {
        self.with(|params| params.with_transact_attempts(attempts))
    }

    fn with(mut self, change: impl FnOnce(DatabaseParams) -> DatabaseParams) -> Self {
        self.guest.database = change(self.guest.database);
        self
    }
}

impl Guest {
    pub(crate) fn attach(
        name: &str,
        AttachOptions { guest: options, wait }: AttachOptions,
    ) -> Result<(quorate_engine::Database, Arc<Self>), AttachError> {
        let start = Instant::now();
        let met = loop {
            match Met::find(name, options.timeout) {
                Err(AttachError::NotFound { .. }) if start.elapsed() < wait => {
                    thread::park_timeout(PAUSE)
                }
                found => break found?,
            }
        };
        let (watch, waker) = Watch::new()?;
        let (request_queue, is_alone) =
            (Arc::new(RequestQueue::new(waker, &options)), met.offer.node.is_none());
        let link = Arc::new(OwnerLink::new(Arc::clone(&request_queue), name, is_alone));
        let offered = copy::parse(&met.offer.ddl)?;
        let dictionary = super::named_for(&offered, &options);
        let described = (met.offer.name.as_str(), dictionary, is_alone);
        let attachment = Attachment::open(described, options.database, link.clone());
        let attachment = attachment.map_err(|error| match error {
            // Its advice is a smaller segment, which a worker cannot choose.
            OpenError::Memory { problem } => {
                AttachError::from(io::Error::new(io::ErrorKind::OutOfMemory, problem))
            }
            other => other.into(),
        })?;
        let engine = attachment.database().clone();
        let recency = Recency::new(Arc::<OwnerLink>::clone(&link), options.max_age);
        let reads = (Arc::clone(&recency), options.freshness);
        let mut owner_connection =
            OwnerConnection::new(attachment, Arc::clone(&link), watch.sockets(), reads);
        owner_connection.adopt(met)?;
        let owner_connection = Arc::new(Mutex::new(owner_connection));
        link.owner_connection.get_or_init(|| Arc::downgrade(&owner_connection));
        Thread::named("quorate-owner-link")
            .spawn(|| OwnerConnection::run(owner_connection, watch))
            .map_err(no_thread)?;
        Ok((
            engine,
            Arc::new(Self {
                request_queue,
                owner: Some(link),
                recency,
                offered,
                process: std::process::id(),
            }),
        ))
    }
}

/// The system's own error would be taken for a timeout.
fn no_thread(error: io::Error) -> io::Error {
    let problem = format!("cannot start a thread: {error} (see `ulimit -v`, `-d` and `-u`)");
    io::Error::new(io::ErrorKind::OutOfMemory, problem)
}
