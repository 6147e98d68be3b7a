//! The link within the process. Callers read the node's snapshot and call the leader themselves.
//! The keeper's thread gives signs of life, renews leases, fires watches and resumes a suspended
//! session.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::task::{Context, Poll, Waker};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate::forks::Thread;
use quorate::forks::locks::{Mutex, MutexGuard};
use quorate::{
    CallError, CallHandle, Connection, Database, Interest, Outcome, Subscription, TransactionId,
};

use super::lease::Moment;
use super::shared::{SessionState, Shared, Status};
use super::table::WatchId;
use super::{Exchange, Failure, Link, Reply, encode, random};
use crate::acl::{Acl, permits};
use crate::clients::session_id;
use crate::clients::watches::Watches;
use crate::coordination::Coordination;
use crate::error::{Error, ErrorCode};
use crate::guest::{self, Relay};
use crate::heartbeat::{Mode, thread_waker};
use crate::leader::call::{Call, PATIENCE};
use crate::leader::{WRITE, writes};
use crate::liveness::Sign;
use crate::tree::journal::{Change, Event, Follower, JOURNAL_CLASS};
use crate::tree::{Caller, Tree};
use crate::wire::connect::{Connect, Password};
use crate::wire::jute::{Malformed, Reader};
use crate::wire::request::Request;

/// A waiting caller looks this often whether the session was closed.
const PAUSE: Duration = Duration::from_millis(20);

/// Promises take up to three heartbeats, which is too long for a timeout shorter than so many.
const PROMISE_HEARTBEATS: u32 = 16;

/// How long an abandoned session waits until its node knows of that.
const DISCLAIM_LIMIT: Duration = Duration::from_secs(1);

pub(super) struct Local {
    coordination: Coordination,
    shared: Arc<Shared>,
    /// Locked after the status.
    follower: Mutex<Follower>,
    idle: Mutex<Vec<Connection>>,
    owner: AtomicI64,
    keeper: Mutex<Option<JoinHandle<()>>>,
    is_subscribed: AtomicBool,
    is_stopped: AtomicBool,
}

pub(super) fn open(coordination: &Coordination, shared: &Arc<Shared>) -> Result<Arc<Local>, Error> {
    let link = Arc::new(Local {
        coordination: coordination.clone(),
        shared: Arc::clone(shared),
        follower: Mutex::new(coordination.read(|tree| Follower::at(&tree))?),
        idle: Mutex::default(),
        owner: AtomicI64::new(0),
        keeper: Mutex::default(),
        is_subscribed: AtomicBool::new(false),
        is_stopped: AtomicBool::new(false),
    });
    let connect = link.store_session()?;
    shared.lock().connect = connect;
    shared.enter(&mut shared.lock(), SessionState::Connected);
    let keeper = Keeper {
        link: Arc::clone(&link),
        changes: None,
        resume: None,
        claim: None,
        sync: None,
        promises: None,
    };
    let thread = Thread::named("quorate-session").spawn(|| keeper.run());
    let thread = thread.inspect_err(|_| link.stop());
    *link.keeper.lock() = Some(thread.map_err(Error::io("starting a session's thread"))?);
    Ok(link)
}

impl Link for Local {
    fn exchange(&self, exchange: &Exchange<'_>) -> Result<Reply, Failure> {
        match exchange.request {
            Request::Sync { .. } => self.write(exchange),
            request if request.is_write() => self.write(exchange),
            Request::Auth { .. } => Ok(self.read(&Request::Ping, None)?),
            request => Ok(self.read(request, exchange.watch)?),
        }
    }

    fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
        let keeper = self.keeper.lock().take();
        if let Some(keeper) = keeper {
            keeper.thread().unpark();
            let _ = keeper.join(); // a panic there was reported when it happened
        }
        if let Some(relay) = self.relay_of_open_database() {
            let session = self.shared.lock().connect.session;
            relay.disclaim(session);
        }
    }

    fn leave_to_timeout(&self) {
        if let Some(relay) = self.relay_of_open_database() {
            // A node that is not told may end the session early, and nobody uses it any more.
            let _ = relay.meet_node(self.coordination.database(), DISCLAIM_LIMIT);
        }
    }
}

impl Local {
    fn relay(&self) -> Option<&Relay> {
        self.coordination.node.relay.as_ref()
    }

    /// A closed database cannot close its sessions. It keeps its claims, so its goodbye ends them.
    fn relay_of_open_database(&self) -> Option<&Relay> {
        self.relay().filter(|_| self.coordination.node.connect().is_ok())
    }

    /// Each attempt has a new id. A session that an attempt in doubt has left owns nothing.
    fn store_session(&self) -> Result<Connect, Error> {
        let began = Instant::now();
        let deadline = began + self.shared.options.request_limit;
        while Instant::now() < deadline {
            let (session, password) = (session_id(0, random()?), Password(random()?));
            let connect = Connect { session, password, ..self.shared.lock().connect };
            self.relay().inspect(|relay| relay.claim(session, 0));
            let stored = self.try_to_store(&connect, began, deadline);
            if matches!(stored, Ok(true)) {
                return Ok(connect);
            }
            self.relay().inspect(|relay| relay.disclaim(session));
            stored?;
        }
        Err(ErrorCode::ConnectionLoss.at("/"))
    }

    /// False if another attempt may succeed.
    fn try_to_store(
        &self,
        connect: &Connect,
        began: Instant,
        deadline: Instant,
    ) -> Result<bool, Error> {
        if self.coordination.mode() == Mode::CutOff || !self.has_host(began, deadline)? {
            self.shared.pause(PAUSE);
            self.coordination.node.connect()?; // fails once the database is closed
            return Ok(false);
        }
        match self.wait(self.connect_call(connect, true), deadline) {
            Ok(reply) => reply.body.map(|_| true).map_err(|code| code.at("/")),
            Err(Failure::Final(error)) => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Whether a ledger would hear the session's signs of life. A guest has to ask its node, which
    /// so has the claim before the session exists.
    fn has_host(&self, began: Instant, deadline: Instant) -> Result<bool, Error> {
        let Some(relay) = self.relay() else { return Ok(true) };
        let limit = deadline.saturating_duration_since(Instant::now());
        match relay.meet_node(self.coordination.database(), limit) {
            Ok(()) => Ok(true),
            Err(CallError::NoQuorum { .. }) => Ok(false),
            Err(CallError::UnknownProcedure { .. }) if began.elapsed() < PATIENCE => Ok(false),
            Err(CallError::UnknownProcedure { .. }) => Err(Error::NoTree),
            Err(CallError::Commit(error)) => Err(Error::database(error)),
            Err(other) => Err(Error::Call(Box::new(other))),
        }
    }

    fn connect_call(&self, connect: &Connect, is_new: bool) -> Call {
        let mut args = Vec::new();
        writes::put_connect(&mut args, connect, is_new);
        Call::new(WRITE, self.coordination.node.rules(), args)
    }

    fn request_call(&self, status: &Status, owner: i64, encoded: &[u8]) -> Call {
        let (caller, mut args) =
            (Caller { session: status.connect.session, ids: &status.ids }, Vec::new());
        writes::put_requests(&mut args, caller, owner, [encoded].into_iter());
        Call::new(WRITE, self.coordination.node.rules(), args)
    }

    fn read(&self, request: &Request<'_>, watch: Option<WatchId>) -> Result<Reply, Error> {
        self.at_newest(|tree, mut status| {
            if let Some(watch) = watch {
                if !self.is_subscribed.load(SeqCst)
                    && let Some(keeper) = &*self.keeper.lock()
                {
                    keeper.thread().unpark();
                }
                return set_watches(tree, &mut status, request, &[watch]);
            }
            drop(status); // plain reads of many threads run side by side
            let mut body = Vec::new();
            tree.answer_read(request, &mut body)?;
            Ok(Reply { zxid: tree.zxid()?, body: Ok(body) })
        })
    }

    /// Runs `body` on the newest state, after its events. The snapshot begins under the lock, so
    /// that the follower never meets an older one.
    fn at_newest<R>(
        &self,
        body: impl FnOnce(&Tree<'_>, MutexGuard<'_, Status>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let (node, idle) = (&self.coordination.node, self.idle.lock().pop());
        let mut connection = idle.map_or_else(|| node.connect(), Ok)?;
        let mut status = self.shared.lock();
        let (session, ids) = (status.connect.session, Arc::clone(&status.ids));
        let result = node.read(&mut connection, |tree| {
            let tree = tree.seen_by(Caller { session, ids: &ids });
            match tree.session(session)? {
                None => self.shared.enter(&mut status, SessionState::Expired),
                Some(it) if it.is_ending() => {
                    self.shared.enter(&mut status, SessionState::Suspended)
                }
                Some(_) => {}
            }
            if status.state.has_ended() {
                return Err(ErrorCode::SessionExpired.at("/"));
            }
            self.follow(&tree, &mut status)?;
            body(&tree, status)
        });
        self.idle.lock().push(connection);
        result
    }

    fn follow(&self, tree: &Tree<'_>, status: &mut Status) -> Result<(), Error> {
        let mut follower = self.follower.lock();
        if status.table.is_empty() {
            *follower = Follower::at(tree)?;
            return Ok(());
        }
        let followed = follower.follow(tree, |change| match change {
            Change::Znode(event) if permits(event.acl, Acl::READ, tree.caller.ids) => {
                status.table.fire(&event);
            }
            _ => {}
        });
        let Err(Error::TooOld { zxid }) = followed else { return followed };
        for (watches, request) in status.table.resume(zxid) {
            set_watches(tree, status, &Request::decode(&request)?, &watches)?;
        }
        Ok(())
    }

    fn write(&self, exchange: &Exchange<'_>) -> Result<Reply, Failure> {
        let status = self.shared.connected(exchange.resume_deadline)?;
        let owner = self.owner.load(SeqCst);
        let call = self.request_call(&status, owner, exchange.encoded);
        let session = status.connect.session;
        drop(status);
        let result = match self.wait(call, exchange.deadline) {
            Ok(reply) if matches!(exchange.request, Request::Close) && reply.body.is_ok() => {
                let is_large = reply.body.as_deref() == Ok(writes::ENDING);
                self.await_end(session, is_large, exchange.deadline).map(|()| reply)
            }
            Ok(Reply { body: Err(ErrorCode::SessionMoved), .. }) => Err(Failure::NotDone),
            result => result,
        };
        if matches!(result, Err(Failure::NotDone | Failure::InDoubt)) {
            let mut status = self.shared.lock();
            if self.owner.load(SeqCst) == owner {
                self.shared.enter(&mut status, SessionState::Suspended);
            }
        }
        let _ = self.at_newest(|_, _| Ok(())); // the result stands even if the session has ended
        result
    }

    /// A large session ends in pieces, which go on even if the deadline passes.
    fn await_end(&self, session: i64, is_large: bool, deadline: Instant) -> Result<(), Failure> {
        while self.coordination.read(|tree| tree.session(session))?.is_some() {
            if !self.may_wait(deadline) {
                return Err(Failure::InDoubt);
            }
            self.shared.pause(PAUSE);
        }
        // No call of this session has waited until the read leases show the last piece.
        let (database, since) = (self.coordination.database(), Instant::now());
        let index = database.visible_index();
        while is_large
            && database.acknowledged_index() < index
            && since.elapsed() < Database::LEASE_WAIT
        {
            self.shared.pause(PAUSE);
        }
        Ok(())
    }

    fn may_wait(&self, deadline: Instant) -> bool {
        Instant::now() < deadline && !self.is_stopped.load(SeqCst)
    }

    fn wait(&self, mut call: Call, deadline: Instant) -> Result<Reply, Failure> {
        let waker = thread_waker();
        let error = loop {
            match call.poll(self.coordination.database(), &waker) {
                Some(Ok(answer)) => return Ok(first_reply(&answer)?),
                Some(Err(error)) => break error,
                None if self.may_wait(deadline) => {
                    thread::park_timeout(call.pause().unwrap_or(PAUSE));
                }
                None if call.pause().is_some() => return Err(Failure::NotDone),
                None => return Err(Failure::InDoubt),
            }
        };
        Err(match error {
            CallError::InDoubt(id) => self.resolve(id, deadline),
            CallError::ResultLost { .. } => Failure::AnswerLost,
            CallError::NoQuorum { .. }
            | CallError::NotDone(_)
            | CallError::Busy { .. }
            | CallError::Conflict => Failure::NotDone,
            CallError::Commit(error) => Error::database(error).into(),
            other => Error::Call(Box::new(other)).into(),
        })
    }

    fn resolve(&self, id: TransactionId, deadline: Instant) -> Failure {
        while self.may_wait(deadline) {
            // Without a quorum, `outcome` could block beyond the deadline.
            let has_quorum = self.coordination.mode() != Mode::CutOff;
            match has_quorum.then(|| self.coordination.database().outcome(id)) {
                Some(Ok(Outcome::Committed(_))) => return Failure::AnswerLost,
                Some(Ok(Outcome::NotCommitted)) => return Failure::NotDone,
                Some(Ok(Outcome::Forgotten)) => break,
                _ => self.shared.pause(PAUSE),
            }
        }
        Failure::InDoubt
    }
}

fn first_reply(answer: &[u8]) -> Result<Reply, Error> {
    let answer = writes::answers(answer).next().ok_or(Malformed)?;
    Ok(Reply::new(answer.zxid, answer.code, answer.body))
}

/// Answers as a server would, but only the table of the session keeps the watches.
fn set_watches(
    tree: &Tree<'_>,
    status: &mut Status,
    request: &Request<'_>,
    watches: &[WatchId],
) -> Result<Reply, Error> {
    let mut body = Vec::new();
    let missed = |kind, path: &str| status.table.fire(&Event { zxid: -1, kind, path, acl: &[] });
    let body = match Watches::new(usize::MAX).answer(0, tree, request, &mut body, missed) {
        Ok(()) => Ok(body),
        Err(error) => Err(error.into_code()?),
    };
    let reply = Reply { zxid: tree.zxid()?, body };
    watches.iter().try_for_each(|watch| status.table.settle(*watch, &reply))?;
    Ok(reply)
}

struct Keeper {
    link: Arc<Local>,
    /// Wakes the keeper for changes of the tree, while the session has watches.
    changes: Option<Subscription>,
    /// The call that resumes the session, and when it was sent.
    resume: Option<(Call, Moment)>,
    /// The question that gives a guest's node the owner number of the resumed session.
    claim: Option<CallHandle>,
    /// The `sync` that renews the leases, and when it was sent.
    sync: Option<(Call, Moment)>,
    /// When the nodes were asked for their promises, and the ticket for the answer.
    promises: Option<(Moment, u64)>,
}

impl Keeper {
    fn run(mut self) {
        let (waker, shared) = (thread_waker(), Arc::clone(&self.link.shared));
        let heartbeat = self.link.coordination.node.options.heartbeat;
        let interval = (heartbeat / 2).min(shared.options.timeout / 8);
        let mut last_beat = Instant::now();
        loop {
            if last_beat.elapsed() >= interval {
                self.beat(std::mem::replace(&mut last_beat, Instant::now()).elapsed());
            }
            self.poll_sync(&waker);
            if let Err(error) = self.poll_resume(&waker).and_then(|()| self.poll_changes(&waker)) {
                return shared.fail(&mut shared.lock(), &error);
            }
            self.poll_claim(&waker);
            let calls = self.resume.iter().chain(&self.sync);
            let pause = calls.filter_map(|(call, _)| call.pause()).min();
            thread::park_timeout(pause.unwrap_or(interval.saturating_sub(last_beat.elapsed())));
        }
    }

    /// A long `silence` means that the process was paused, so the session may have expired.
    fn beat(&mut self, silence: Duration) {
        let link = Arc::clone(&self.link);
        let (node, shared) = (&link.coordination.node, &link.shared);
        let mut status = shared.lock();
        node.hear([(status.connect.session, Sign::Local)]);
        drop(status.table.take_removals());
        let is_late = node.unconfirmed_for().max(silence) > status.timeout() / 2;
        if is_late || node.mode() == Mode::CutOff {
            shared.enter(&mut status, SessionState::Suspended);
        } else if status.state == SessionState::Suspended && !self.is_resuming() {
            self.resume = Some((self.link.connect_call(&status.connect, false), Moment::now()));
        }
        if status.state == SessionState::Connected && status.leases > 0 {
            self.renew_lease(&mut status);
        }
        if status.table.is_empty() {
            self.link.is_subscribed.store(false, SeqCst);
            drop(status);
            self.changes = None;
        }
    }

    fn is_resuming(&self) -> bool {
        self.resume.is_some() || self.claim.is_some()
    }

    fn renew_lease(&mut self, status: &mut Status) {
        let node = &self.link.coordination.node;
        if let Some((asked, ticket)) = self.promises
            && let Some(is_promised) = node.is_promised(ticket)
        {
            self.promises = None;
            if is_promised {
                status.prolong(asked);
            }
        }
        if !status.is_confirmation_due() {
            return;
        }
        let is_long = status.timeout() >= node.heartbeat() * PROMISE_HEARTBEATS;
        if is_long && self.promises.is_none() {
            let asked = Moment::now();
            self.promises = node.ask_promises(status.connect.session).map(|ticket| (asked, ticket));
        }
        let is_expected = self.promises.is_some() && node.hears_everyone() && status.can_wait();
        if !is_expected && self.sync.is_none() {
            let (owner, sync) =
                (self.link.owner.load(SeqCst), encode(&Request::Sync { path: "/" }));
            self.sync = Some((self.link.request_call(status, owner, &sync), Moment::now()));
        }
    }

    /// The next beat repeats a `sync` that failed.
    fn poll_sync(&mut self, waker: &Waker) {
        let Some((call, asked)) = &mut self.sync else { return };
        let Some(result) = call.poll(self.link.coordination.database(), waker) else { return };
        if result.is_ok_and(|answer| first_reply(&answer).is_ok_and(|it| it.body.is_ok())) {
            self.link.shared.lock().confirm(*asked);
        }
        self.sync = None;
    }

    /// The next beat repeats a resume that failed. The snapshot tells of an expired session.
    fn poll_resume(&mut self, waker: &Waker) -> Result<(), Error> {
        let Some((call, asked)) = &mut self.resume else { return Ok(()) };
        let (result, asked) = (call.poll(self.link.coordination.database(), waker), *asked);
        let Some(result) = result else { return Ok(()) };
        self.resume = None;
        if let Ok(answer) = result
            && let Ok(body) = first_reply(&answer)?.body
        {
            let mut status = self.link.shared.lock();
            let owner = Reader(&body).long()?;
            self.link.owner.store(owner, SeqCst);
            status.confirm(asked);
            if let Some(relay) = self.link.relay() {
                relay.claim(status.connect.session, owner);
                let database = self.link.coordination.database();
                self.claim = Some(relay.send_claims(database, guest::LIMIT));
            } else {
                self.link.shared.enter(&mut status, SessionState::Connected);
            }
        }
        Ok(())
    }

    /// A claim that failed goes with the next heartbeat.
    fn poll_claim(&mut self, waker: &Waker) {
        let context = &mut Context::from_waker(waker);
        let is_done = self.claim.take_if(|it| Pin::new(it).poll(context).is_ready()).is_some();
        if is_done && self.link.coordination.mode() != Mode::CutOff {
            self.link.shared.enter(&mut self.link.shared.lock(), SessionState::Connected);
        }
    }

    fn poll_changes(&mut self, waker: &Waker) -> Result<(), Error> {
        if self.changes.is_none() && !self.link.shared.lock().table.is_empty() {
            let interest = Interest::class(JOURNAL_CLASS).inserts();
            self.changes = Some(self.link.coordination.database().subscribe(interest)?);
            self.link.is_subscribed.store(true, SeqCst);
        }
        if let Some(changes) = &mut self.changes {
            while let Poll::Ready(Some(_)) = changes.poll_next(&mut Context::from_waker(waker)) {}
        }
        self.link.at_newest(|_, _| Ok(()))
    }
}
