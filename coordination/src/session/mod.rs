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

use quorate::forks::locks::Mutex;

pub use self::lease::Lease;
use self::lease::Moment;
pub use self::multi::{Op, OpResult};
pub use self::options::SessionOptions;
pub use self::shared::SessionState;
use self::shared::Shared;
use self::table::{Kind, WatchId};
pub use self::tls::SessionTls;
use self::watch::Queue;
pub use self::watch::{Watch, WatchEvent, WatchMode};
use crate::acl::{Acl, Id};
use crate::coordination::Coordination;
use crate::error::{Error, ErrorCode};
use crate::options::REQUEST_BYTES_MAX;
use crate::path;
use crate::wire::jute::{Malformed, Reader};
use crate::wire::request::{Create, Request};
use crate::znode::{CreateMode, Lifetime, Stat, Znode};

/// The longest wait for the end of a session. After that its timeout ends it.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// The ACL of a folder: a container that a lock or a semaphore has created. No Stat shows that, so
/// the second entry, which permits nothing, is its mark. Python's recipes use the same.
const FOLDER_ACL: &[Acl] =
    &[Acl { perms: Acl::ALL, id: Id::ANYONE }, Acl { perms: 0, id: Id::ANYONE }];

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
/// fail with [`Error::InDoubt`] or [`Error::AnswerLost`].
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

    /// Follows `stop` if the session is to stay until its timeout, whatever this process does.
    fn leave_to_timeout(&self) {}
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
    /// it is closed or dropped. A worker's session ends as soon as its process does.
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

    /// Closes the session here only: its ephemeral znodes stay until its timeout.
    ///
    /// On a guest or worker it waits up to a second to tell the node. If their database was closed
    /// before, the node ends the session as soon as the database is dropped.
    pub fn abandon(&self) {
        if let Some(link) = self.0.stop() {
            link.leave_to_timeout();
        }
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
        self.stop();
        match result {
            Err(error) if error.code() == Some(ErrorCode::SessionExpired) => Ok(()),
            result => result,
        }
    }

    /// Returns the link, unless it was stopped before.
    fn stop(&self) -> Option<Arc<dyn Link>> {
        self.shared.enter(&mut self.shared.lock(), SessionState::Closed);
        let link = self.link.lock().take();
        link.inspect(|link| link.stop())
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

pub(crate) fn encode(request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    request.encode(&mut bytes);
    bytes
}

pub(crate) fn random() -> Result<[u8; 16], Error> {
    let mut bits = [0; 16];
    let filled = getrandom::fill(&mut bits).map_err(|it| std::io::Error::other(it.to_string()));
    filled.map(|()| bits).map_err(Error::io("generating random bytes for a session"))
}

/// A znode and all its descendants at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtree {
    /// The moment. [`Session::watch_since`] continues from it.
    pub zxid: i64,
    /// The znodes, parents before children.
    pub znodes: Vec<Znode>,
}

type Data = (Option<Vec<u8>>, Stat);
type Children = (Vec<String>, Stat);

/// The operations of a session: each builds a request and reads its reply, for both links.
impl Session {
    /// Creates a znode and returns its path, with the sequence number if it has one.
    pub fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<(String, Stat), Error> {
        // The name of a sequential znode may be its number alone.
        let whole = if mode.is_sequential { &format!("{path}0") } else { path };
        path::validate(whole).map_err(|_| ErrorCode::BadArguments.at(path))?;
        let request = Request::Create(Create::new(path, data, acl, mode));
        let (_, body) = self.send(&request, path, None)?;
        let mut reader = Reader(&body);
        Ok((reader.text()?.to_owned(), reader.stat()?))
    }

    /// Creates the missing znodes of a path, empty and with `acl`. Znodes that a lock has created
    /// stay from now on.
    pub fn ensure_path(&self, path: &str, acl: &[Acl]) -> Result<(), Error> {
        each_missing(path, |next| {
            let is_new = self.create_once(next, b"", acl, CreateMode::PERSISTENT)?;
            self.keep(if is_new { path::parent(next) } else { next })
        })
    }

    /// Creates the missing znodes of a lock's path as folders, which end after their last child. A
    /// parent at the top level is persistent.
    pub(crate) fn ensure_folder(&self, path: &str, data: &[u8]) -> Result<(), Error> {
        each_missing(path, |next| {
            let (data, acl, mode) = match next {
                _ if next == path => (data, FOLDER_ACL, CreateMode::PROVISIONAL),
                _ if path::parent(next) == "/" => (&[][..], Acl::OPEN, CreateMode::PERSISTENT),
                _ => (&[][..], FOLDER_ACL, CreateMode::PROVISIONAL),
            };
            self.create_once(next, data, acl, mode).map(drop)
        })
    }

    /// Lets a folder and the folders above it stay, which they do once their ACL is set.
    pub(crate) fn keep(&self, mut path: &str) -> Result<(), Error> {
        while path != "/" {
            let set = match self.acl(path) {
                Ok((acl, stat)) if acl == FOLDER_ACL => {
                    self.set_acl(path, Acl::OPEN, stat.aversion)
                }
                Err(error) if error.code() != Some(ErrorCode::NoAuth) => return Err(error),
                _ => break,
            };
            // These two mean that another client has set the ACL.
            if let Err(error) = set
                && !matches!(error.code(), Some(ErrorCode::BadVersion | ErrorCode::NoAuth))
            {
                return Err(error);
            }
            path = path::parent(path);
        }
        Ok(())
    }

    /// False if the znode exists.
    fn create_once(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<bool, Error> {
        let Err(error) = self.create(path, Some(data), acl, mode) else { return Ok(true) };
        match error.code() {
            Some(ErrorCode::NodeExists) => Ok(false),
            // The parent's ACL is checked before the znode's existence.
            Some(ErrorCode::NoAuth) if self.exists(path)?.is_some() => Ok(false),
            _ => Err(error),
        }
    }

    /// Sets the data of a znode that has `version`, or any with
    /// [`ANY_VERSION`](crate::ANY_VERSION).
    pub fn set(&self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat, Error> {
        self.ask(&Request::SetData { path, data, version }, path, None, |reader| reader.stat())
    }

    /// Deletes a znode without children that has `version`.
    pub fn delete(&self, path: &str, version: i32) -> Result<(), Error> {
        self.ask(&Request::Delete { path, version }, path, None, |_| Ok(()))
    }

    /// Sets the ACL of a znode whose ACL has `version`.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, Error> {
        let request = Request::SetAcl { path, acl: acl.into(), version };
        self.ask(&request, path, None, |reader| reader.stat())
    }

    /// The ACL and Stat of a znode.
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), Error> {
        self.ask(&Request::GetAcl { path }, path, None, |it| Ok((it.acl()?.into(), it.stat()?)))
    }

    /// The data and Stat of a znode.
    pub fn get(&self, path: &str) -> Result<Data, Error> {
        self.read_data(path, None)
    }

    /// [`Session::get`], with a one-time watch for the znode's next data or its deletion.
    pub fn get_watched(&self, path: &str) -> Result<(Data, Watch), Error> {
        self.watching(path, Kind::Data, |watch| self.read_data(path, watch))
    }

    /// The Stat of a znode, if it exists.
    pub fn exists(&self, path: &str) -> Result<Option<Stat>, Error> {
        self.read_stat(path, None)
    }

    /// [`Session::exists`], with a one-time watch for the znode's creation, data or deletion.
    pub fn exists_watched(&self, path: &str) -> Result<(Option<Stat>, Watch), Error> {
        self.watching(path, Kind::Absent, |watch| self.read_stat(path, watch))
    }

    /// The names of a znode's children, and its Stat.
    pub fn children(&self, path: &str) -> Result<Children, Error> {
        self.read_children(path, None)
    }

    /// [`Session::children`], with a one-time watch for other children or the znode's deletion.
    pub fn children_watched(&self, path: &str) -> Result<(Children, Watch), Error> {
        self.watching(path, Kind::Children, |watch| self.read_children(path, watch))
    }

    /// The paths of this session's ephemeral znodes that begin with `prefix`.
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, Error> {
        self.ask(&Request::GetEphemerals { prefix }, "/", None, texts)
    }

    /// A consistent snapshot of a subtree. One above 64 MiB is refused with
    /// [`ErrorCode::Marshalling`]; [`Tree::walk`](crate::Tree::walk) has no such limit.
    pub fn subtree(&self, path: &str) -> Result<Subtree, Error> {
        path::validate(path)?;
        let (zxid, body) = self.send(&Request::GetSubtree { path }, path, None)?;
        let (mut reader, mut znodes) = (Reader(&body), Vec::new());
        while !reader.is_empty() {
            znodes.push(znode(&mut reader)?);
        }
        Ok(Subtree { zxid, znodes })
    }

    /// Lets later reads see every write that any node has acknowledged. Returns the leader's zxid.
    pub fn sync(&self) -> Result<i64, Error> {
        Ok(self.send(&Request::Sync { path: "/" }, "/", None)?.0)
    }

    /// Proves an identity for the rest of the session. The scheme is `digest`, with the credentials
    /// `user:password`: at most 128 of up to 960 bytes. Others are [`ErrorCode::AuthFailed`].
    pub fn add_auth(&self, scheme: &str, credentials: &[u8]) -> Result<(), Error> {
        if scheme != "digest" {
            return Err(ErrorCode::AuthFailed.at("/"));
        }
        self.0.shared.lock().prove(credentials)?;
        self.send(&Request::Auth { scheme, credentials }, "/", None).map(drop)
    }

    /// Reports each change from now on, once and in order, also across interruptions. The znode
    /// need not exist.
    pub fn watch(&self, path: &str, mode: WatchMode) -> Result<Watch, Error> {
        self.add_watch(path, mode, None)
    }

    /// [`Session::watch`], beginning with the first change after `zxid`.
    ///
    /// # Errors
    ///
    /// [`Error::TooOld`] if the journal does not reach back to `zxid`, or no write had it.
    pub fn watch_since(&self, path: &str, mode: WatchMode, zxid: i64) -> Result<Watch, Error> {
        let attempt = || match self.add_watch(path, mode, Some(zxid)) {
            Err(error) if error.code() == Some(ErrorCode::BadVersion) => {
                Err(Error::TooOld { zxid })
            }
            result => result,
        };
        match attempt() {
            // The zxid may come from a node that is ahead of this one.
            Err(Error::TooOld { .. }) => self.sync().and_then(|_| attempt()),
            result => result,
        }
    }

    fn add_watch(&self, path: &str, mode: WatchMode, since: Option<i64>) -> Result<Watch, Error> {
        let request = Request::AddWatch { path, mode: mode as i32, since };
        Ok(self.watching(path, Kind::Lasting(mode), |watch| self.send(&request, path, watch))?.1)
    }

    fn read_data(&self, path: &str, watch: Option<WatchId>) -> Result<Data, Error> {
        let request = Request::GetData { path, watch: watch.is_some() };
        self.ask(&request, path, watch, |it| Ok((it.buffer()?.map(<[u8]>::to_vec), it.stat()?)))
    }

    fn read_stat(&self, path: &str, watch: Option<WatchId>) -> Result<Option<Stat>, Error> {
        let request = Request::Exists { path, watch: watch.is_some() };
        match self.ask(&request, path, watch, |reader| reader.stat()) {
            Err(error) if error.code() == Some(ErrorCode::NoNode) => Ok(None),
            result => result.map(Some),
        }
    }

    fn read_children(&self, path: &str, watch: Option<WatchId>) -> Result<Children, Error> {
        let request = Request::GetChildren { path, watch: watch.is_some(), with_stat: true };
        self.ask(&request, path, watch, |reader| Ok((texts(reader)?, reader.stat()?)))
    }

    fn watching<T>(
        &self,
        path: &str,
        kind: Kind,
        ask: impl FnOnce(Option<WatchId>) -> Result<T, Error>,
    ) -> Result<(T, Watch), Error> {
        path::validate(path)?;
        let (shared, queue) = (Arc::clone(&self.0.shared), Queue::new(path));
        let id = shared.lock().table.insert(kind, Arc::clone(&queue));
        let id = id.ok_or_else(|| ErrorCode::QuotaExceeded.at(path))?;
        let watch = Watch { queue, entry: Some((shared, id)) };
        Ok((ask(Some(id))?, watch))
    }

    fn ask<T>(
        &self,
        request: &Request<'_>,
        path: &str,
        watch: Option<WatchId>,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, Malformed>,
    ) -> Result<T, Error> {
        path::validate(path)?;
        Ok(decode(&mut Reader(&self.send(request, path, watch)?.1))?)
    }

    fn send(
        &self,
        request: &Request<'_>,
        path: &str,
        watch: Option<WatchId>,
    ) -> Result<(i64, Vec<u8>), Error> {
        self.0.ask(request, path, watch, self.0.shared.options.request_limit, self.1)
    }
}

fn texts(reader: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    reader.list(|reader| reader.text().map(String::from))
}

fn znode(reader: &mut Reader<'_>) -> Result<Znode, Malformed> {
    Ok(Znode {
        path: reader.text()?.to_owned(),
        data: reader.buffer()?.map(<[u8]>::to_vec),
        stat: reader.stat()?,
        acl: reader.acl()?.into(),
        lifetime: match reader.long()? {
            0 => Lifetime::Persistent,
            -1 => Lifetime::Ephemeral,
            -2 => Lifetime::Container,
            ttl_ms => Lifetime::Ttl(ttl_ms),
        },
        children_created: reader.int()?,
    })
}

/// Runs `create` for `path`, and before that for each parent that it finds missing.
fn each_missing(path: &str, create: impl Fn(&str) -> Result<(), Error>) -> Result<(), Error> {
    let mut missing = vec![path];
    while let Some(&next) = missing.last().filter(|next| **next != "/") {
        match create(next) {
            Ok(()) => _ = missing.pop(),
            Err(error) if error.code() == Some(ErrorCode::NoNode) => {
                missing.push(path::parent(next))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
