//! Sessions of our own: within the process of a node, or over TCP.
//!
//! [`Session`] encodes requests and decodes replies. A link carries them: [`local`] to the node's
//! snapshot and its leader, [`remote`] to a server. Each link runs one thread.
//!
//! Invariants:
//! * The events of a change are in their queues before any operation shows the change.
//! * A write is sent again only when it is certain that the leader did not do it.
//! * A write in doubt is never done after a write that began later: the session is resumed under a
//!   new owner first.

mod lease;
mod local;
mod multi;
mod operations;
mod options;
mod remote;
mod shared;
mod stream;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod tls;
mod watch;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub use self::lease::Lease;
use self::lease::Moment;
pub use self::multi::{Op, OpResult};
pub use self::operations::Subtree;
pub use self::options::SessionOptions;
pub use self::shared::SessionState;
use self::shared::Shared;
use self::table::WatchId;
pub use self::tls::SessionTls;
pub use self::watch::{Watch, WatchEvent, WatchMode};
use crate::coordination::Coordination;
use crate::error::{Error, ErrorCode};
use crate::options::REQUEST_BYTES_MAX;
use crate::wire::request::Request;

/// The longest wait for the end of a session. After that its timeout ends it.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// A ZooKeeper session: it owns ephemeral znodes and watches, and ACLs apply to it.
///
/// It comes from [`Coordination::session`] or [`Session::connect`]. Clones share the session, and
/// dropping the last one closes it.
///
/// An operation blocks for up to [`SessionOptions::request_limit`], also while the session is
/// suspended. Only reads within the process never wait: they show the node's own state.
///
/// # Errors of all operations
///
/// [`Error::Refused`] changed nothing. Its code is [`ErrorCode::ConnectionLoss`] if the cluster was
/// not reached in time, and [`ErrorCode::SessionExpired`] after the session's end. A write can also
/// end with [`Error::InDoubt`] or [`Error::AnswerLost`].
#[derive(Clone)]
pub struct Session(Arc<Owner>, WhenSuspended);

/// The conduct of an operation that finds its session suspended.
#[derive(Clone, Copy)]
enum WhenSuspended {
    Wait,
    /// For recipes, which wait by their own deadlines and must notice a suspension at once.
    Fail,
    /// Also gives up an unanswered request after this time.
    FailWithin(Duration),
}

/// A reference that does not keep the session open.
pub(crate) struct WeakSession(Weak<Owner>, WhenSuspended);

impl WeakSession {
    pub(crate) fn upgrade(&self) -> Option<Session> {
        self.0.upgrade().map(|owner| Session(owner, self.1))
    }
}

struct Owner {
    shared: Arc<Shared>,
    /// Taken at the end, so that a closed session does not keep its database open.
    link: Mutex<Option<Arc<dyn Link>>>,
}

trait Link: Send + Sync {
    /// Makes one attempt at a request. A reply has set the watch already.
    fn exchange(&self, exchange: &Exchange<'_>) -> Result<Reply, Failure>;

    /// Ends the link's thread. The session has ended before.
    fn stop(&self);
}

struct Exchange<'a> {
    request: &'a Request<'a>,
    encoded: &'a [u8],
    watch: Option<WatchId>,
    deadline: Instant,
    /// The end of the wait for a suspended session.
    resume_deadline: Instant,
}

struct Reply {
    zxid: i64,
    body: Result<Vec<u8>, ErrorCode>,
}

impl Reply {
    fn new(zxid: i64, code: i32, body: &[u8]) -> Self {
        Self { zxid, body: if code == 0 { Ok(body.to_vec()) } else { Err(code_of(code)) } }
    }
}

fn code_of(number: i32) -> ErrorCode {
    ErrorCode::from_number(number).unwrap_or(ErrorCode::SystemError)
}

/// The reason why an attempt has no reply.
enum Failure {
    NotDone,
    InDoubt,
    AnswerLost,
    /// Another attempt would not help.
    Final(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Final(error)
    }
}

impl Coordination {
    /// Opens a session within the process, without any socket. Blocks until the leader has it.
    ///
    /// The session lives as long as this node reaches the leader. It keeps the database open until
    /// it is closed or dropped.
    pub fn session(&self, options: SessionOptions) -> Result<Session, Error> {
        let shared = Shared::new(options)?;
        let link = local::open(self, &shared)?;
        Ok(Session(Arc::new(Owner { shared, link: Mutex::new(Some(link)) }), WhenSuspended::Wait))
    }
}

impl Session {
    /// Opens a session at one of `hosts`, such as `"a:2181,b:2181"`. Blocks until then.
    ///
    /// After the loss of a server, the session moves to another with all its watches.
    ///
    /// # Errors
    ///
    /// [`Error::Io`] if no server accepted it within the request limit; [`Error::Options`];
    /// [`ErrorCode::AuthRequired`].
    pub fn connect(hosts: &str, options: SessionOptions) -> Result<Self, Error> {
        let shared = Shared::new(options)?;
        let link = remote::open(hosts, &shared)?;
        Ok(Self(Arc::new(Owner { shared, link: Mutex::new(Some(link)) }), WhenSuspended::Wait))
    }

    /// The id, which is the `ephemeral_owner` of its ephemeral znodes.
    pub fn id(&self) -> i64 {
        self.0.shared.lock().connect.session
    }

    /// The timeout that the cluster has granted.
    pub fn timeout(&self) -> Duration {
        self.0.shared.lock().timeout()
    }

    /// The present state.
    pub fn state(&self) -> SessionState {
        self.0.shared.lock().state
    }

    /// The present state and then each later one. A slow reader gets the newest 1 024.
    pub fn states(&self) -> Watch<SessionState> {
        self.0.shared.states()
    }

    /// Ends the session and deletes its ephemeral znodes. Blocks for at most five seconds.
    ///
    /// # Errors
    ///
    /// If the cluster was not reached. The session is closed here all the same, and its ephemeral
    /// znodes end after its timeout.
    pub fn close(&self) -> Result<(), Error> {
        self.0.close()
    }

    /// Closes the session as a crash would: its ephemeral znodes stay until its timeout.
    pub fn abandon(&self) {
        self.0.abandon();
    }

    /// A clone that fails while the session is suspended, and waits at most `limit` for an answer.
    /// The holder of a lock uses it so that no request outlasts its [`Lease`].
    #[must_use]
    pub fn hurried(&self, limit: Duration) -> Self {
        Self(Arc::clone(&self.0), WhenSuspended::FailWithin(limit))
    }

    pub(crate) fn request_limit(&self) -> Duration {
        self.0.shared.options.request_limit
    }

    pub(crate) fn downgrade(&self) -> WeakSession {
        WeakSession(Arc::downgrade(&self.0), self.1)
    }

    /// A clone whose operations fail with `ConnectionLoss` while the session is suspended.
    pub(crate) fn impatient(&self) -> Self {
        Self(Arc::clone(&self.0), WhenSuspended::Fail)
    }
}

impl Owner {
    fn ask(
        &self,
        request: &Request<'_>,
        path: &str,
        watch: Option<WatchId>,
        limit: Duration,
        when_suspended: WhenSuspended,
    ) -> Result<(i64, Vec<u8>), Error> {
        let encoded = &encode(request);
        if encoded.len() > REQUEST_BYTES_MAX {
            return Err(ErrorCode::BadArguments.at(path));
        }
        let link = self.link.lock().clone().ok_or_else(|| ErrorCode::SessionExpired.at(path))?;
        let now = Instant::now();
        let (resume_deadline, limit) = match when_suspended {
            WhenSuspended::Wait => (now + limit, limit),
            WhenSuspended::Fail => (now, limit),
            WhenSuspended::FailWithin(shorter) => (now, limit.min(shorter)),
        };
        let needs_leader = request.is_write() || matches!(request, Request::Sync { .. });
        let exchange = Exchange { request, encoded, watch, deadline: now + limit, resume_deadline };
        loop {
            let asked = needs_leader.then(Moment::now);
            return Err(match link.exchange(&exchange) {
                Ok(Reply { zxid, body: Ok(body) }) => {
                    if let Some(asked) = asked {
                        self.shared.lock().confirm(asked);
                    }
                    return Ok((zxid, body));
                }
                Ok(Reply { body: Err(code), .. }) => code.at(path),
                Err(Failure::Final(error)) => error.into_code()?.at(path),
                Err(Failure::InDoubt) if request.is_write() => Error::InDoubt { path: path.into() },
                Err(Failure::AnswerLost) if request.is_write() => {
                    Error::AnswerLost { path: path.into() }
                }
                // The failure has closed the session here, which must not pass for its end.
                Err(_) if matches!(request, Request::Close) => ErrorCode::ConnectionLoss.at(path),
                Err(_) if Instant::now() < exchange.deadline => continue,
                Err(_) => ErrorCode::ConnectionLoss.at(path),
            });
        }
    }

    fn close(&self) -> Result<(), Error> {
        let result = match self.shared.begin_closing() {
            SessionState::Connected => {
                let limit = CLOSE_LIMIT.min(self.shared.options.request_limit);
                self.ask(&Request::Close, "/", None, limit, WhenSuspended::Wait).map(drop)
            }
            SessionState::Suspended => Err(ErrorCode::ConnectionLoss.at("/")),
            SessionState::Expired | SessionState::Closed => Ok(()),
        };
        self.abandon();
        match result {
            Err(error) if error.code() == Some(ErrorCode::SessionExpired) => Ok(()),
            result => result,
        }
    }

    fn abandon(&self) {
        self.shared.enter(&mut self.shared.lock(), SessionState::Closed);
        let link = self.link.lock().take();
        if let Some(link) = link {
            link.stop();
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let _ = self.close(); // after a failure the timeout ends the session
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({:#x}, {:?})", self.id(), self.state())
    }
}

fn encode(request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    request.encode(&mut bytes);
    bytes
}

pub(crate) fn random() -> Result<[u8; 16], Error> {
    let mut bits = [0; 16];
    let filled = getrandom::fill(&mut bits).map_err(|it| std::io::Error::other(it.to_string()));
    filled.map(|()| bits).map_err(Error::io("drawing random bits for a session"))
}
