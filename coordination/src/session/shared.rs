//! The state that a session's callers share with the thread of its link.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate::forks::locks::{Condvar, Mutex, MutexGuard};

use super::lease::Moment;
use super::options::SessionOptions;
use super::table::Table;
use super::watch::{End, Queue, Watch};
use crate::acl::Id;
use crate::error::{Error, ErrorCode};
use crate::wire::connect::Connect;

const STATES_MAX: usize = 1024;

/// Both are below a server's limits, at which it would close the connection.
const CREDENTIALS_MAX: usize = 128;
const CREDENTIAL_BYTES_MAX: usize = 960;

/// The state of a session, as its own process knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionState {
    /// The cluster receives the session's heartbeats.
    Connected,
    /// The cluster is out of reach and may end the session. The holder of a lock should pause.
    Suspended,
    /// The cluster has ended the session and deleted its ephemeral znodes. This is final.
    Expired,
    /// The application has closed the session or its database. This is final.
    Closed,
}

impl SessionState {
    /// Whether the session has expired or is closed.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Expired | Self::Closed)
    }
}

pub(super) struct Shared {
    pub(super) options: SessionOptions,
    status: Mutex<Status>,
    changed: Condvar,
}

pub(super) struct Status {
    pub(super) state: SessionState,
    /// The request that resumes the session. All events up to its `last_zxid` were delivered.
    pub(super) connect: Connect,
    pub(super) table: Table,
    pub(super) credentials: Vec<Vec<u8>>,
    pub(super) ids: Arc<Vec<Id>>,
    /// When the newest request that the leader has answered was sent.
    pub(super) confirmed: Option<Moment>,
    pub(super) leases: usize,
    observers: Vec<Weak<Queue<SessionState>>>,
    has_connected: bool,
    is_closing: bool,
}

impl Shared {
    pub(super) fn new(options: SessionOptions) -> Result<Arc<Self>, Error> {
        options.validate()?;
        let timeout_ms = options.timeout.as_millis() as i32;
        let mut status = Status {
            state: SessionState::Suspended,
            connect: Connect { timeout_ms, read_only: Some(false), ..Connect::default() },
            table: Table::new(options.watch_queue_bytes),
            credentials: Vec::new(),
            ids: Arc::default(),
            confirmed: None,
            leases: 0,
            observers: Vec::new(),
            has_connected: false,
            is_closing: false,
        };
        options.credentials.iter().try_for_each(|credentials| status.prove(credentials))?;
        Ok(Arc::new(Self { options, status: Mutex::new(status), changed: Condvar::new() }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    /// Waits while the session is suspended.
    pub(super) fn connected(&self, deadline: Instant) -> Result<MutexGuard<'_, Status>, Error> {
        let mut status = self.lock();
        let is_suspended = |status: &mut Status| status.state == SessionState::Suspended;
        self.changed.wait_while_until(&mut status, is_suspended, deadline);
        match status.state {
            SessionState::Connected => Ok(status),
            SessionState::Suspended => Err(ErrorCode::ConnectionLoss.at("/")),
            _ => Err(ErrorCode::SessionExpired.at("/")),
        }
    }

    /// Waits for `time`, or until the state changes.
    pub(super) fn pause(&self, time: Duration) {
        self.changed.wait_for(&mut self.lock(), time);
    }

    pub(super) fn enter(&self, status: &mut Status, state: SessionState) {
        if status.state == state || status.state.has_ended() {
            return;
        }
        // The link may notice the effect of `close` before `close` has its reply.
        status.state = if status.is_closing { SessionState::Closed } else { state };
        status.has_connected |= state == SessionState::Connected;
        if status.state == SessionState::Expired {
            tracing::warn!(
                "session {:#x} has expired: its locks, ephemeral znodes and watches are gone. Open \
                 a new session",
                status.connect.session
            );
        }
        for observer in status.observers.iter().filter_map(Weak::upgrade) {
            tell(&observer, status.state);
        }
        if status.state.has_ended() {
            status.table.end_all();
        }
        self.changed.notify_all();
    }

    /// Ends a session that the program has not closed, and that has not expired.
    pub(super) fn fail(&self, status: &mut Status, error: &Error) {
        // If the session never opened, its caller gets the error.
        if !status.state.has_ended() && !status.is_closing && status.has_connected {
            tracing::warn!(
                %error,
                "session {:#x} has ended: its watches are gone, and its locks and ephemeral znodes \
                 are released after its timeout. Open a new session",
                status.connect.session
            );
        }
        self.enter(status, SessionState::Closed);
    }

    pub(super) fn begin_closing(&self) -> SessionState {
        let mut status = self.lock();
        status.is_closing = true;
        status.state
    }

    pub(super) fn states(&self) -> Watch<SessionState> {
        let (mut status, queue) = (self.lock(), Queue::new("/"));
        tell(&queue, status.state);
        status.observers.retain(|observer| observer.strong_count() > 0);
        status.observers.push(Arc::downgrade(&queue));
        Watch { queue, entry: None }
    }
}

fn tell(observer: &Queue<SessionState>, state: SessionState) {
    if observer.weight() >= STATES_MAX {
        observer.drop_oldest();
    }
    observer.push(state, 1);
    if state.has_ended() {
        observer.end(End::Refused(ErrorCode::SessionExpired));
    }
}

impl Status {
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.connect.timeout_ms.unsigned_abs().into())
    }

    pub(super) fn prove(&mut self, credentials: &[u8]) -> Result<(), Error> {
        if self.credentials.iter().any(|known| known == credentials) {
            return Ok(());
        }
        if self.credentials.len() >= CREDENTIALS_MAX || credentials.len() > CREDENTIAL_BYTES_MAX {
            return Err(ErrorCode::AuthFailed.at("/"));
        }
        self.credentials.push(credentials.to_vec());
        Arc::make_mut(&mut self.ids).push(Id::digest(credentials));
        Ok(())
    }
}
