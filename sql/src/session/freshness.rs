//! How fresh a session's transactions are, and the wait for that before one begins.
//!
//! A session's connection is internal, so the database does not hold it up. A statement confirms
//! its data once, however often it runs. A driver with an event loop does the waiting itself.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::{Confirmation, FreshError, Freshness};

use crate::context::Open;
use crate::error::engine;
use crate::session::compile::prepare::Action;
use crate::session::run::attempts::Attempts;
use crate::{Error, ErrorKind, Session};

/// The values of `PRAGMA freshness`, beside `default`.
pub const FRESHNESS_WORDS: [(&str, Freshness); 3] = [
    ("local", Freshness::Local),
    ("current", Freshness::Current),
    ("linearizable", Freshness::Linearizable),
];

/// The time between two looks for an interrupt.
const SLICE: Duration = Duration::from_millis(20);

/// The longest wait of a client's session, whose thread the node's other clients need.
const CLIENT_WAIT: Duration = Duration::from_secs(2);

struct Unpark(Thread);

impl Session {
    /// The freshness that was set for this session; `None` while it has the database's default.
    pub fn freshness(&self) -> Option<Freshness> {
        self.freshness
    }

    /// Sets the freshness of the transactions that take their snapshot from now on, as
    /// `PRAGMA freshness` does. `None` is the database's default. Its `max_age` holds in any case.
    ///
    /// A statement may then block before it runs. It fails with [`ErrorKind::NoQuorum`] if the data
    /// cannot be confirmed.
    pub fn set_freshness(&mut self, freshness: Option<Freshness>) {
        self.freshness = freshness;
    }

    /// What the current statement has to wait for before [`Session::call`].
    #[doc(hidden)]
    #[inline]
    pub fn confirm_statement(&self) -> Option<Confirmation> {
        // A standalone database can only lack an index that the session names.
        let may_wait = self.may_lag || self.freshness.is_some();
        (may_wait && self.uses_data()).then(|| self.confirm_transaction())?
    }

    /// What the session has to wait for before it takes a snapshot. `None` also if it has one.
    #[doc(hidden)]
    #[inline]
    pub fn confirm_transaction(&self) -> Option<Confirmation> {
        if self.context.open.borrow().is_some() {
            return None;
        }
        match self.idle.as_deref() {
            Some(Open::Own(connection)) => connection.confirm(self.freshness),
            // If the database is closed, the transaction says so.
            _ => self.database.connect_internal().ok()?.confirm(self.freshness),
        }
    }

    /// Blocks until the current statement may run. False if it has to be compiled again first.
    #[inline]
    pub(crate) fn await_freshness(&self, attempts: &mut Attempts) -> Result<bool, Error> {
        if std::mem::replace(&mut attempts.is_confirmed, true) {
            return Ok(true);
        }
        match self.confirm_statement() {
            None => Ok(true),
            Some(confirmation) => self.wait(confirmation).map(|()| self.has_current_tables()),
        }
    }

    /// True if the schema has changed, so that a statement that did not compile is worth another
    /// try. A current session calls no name unknown before its data is confirmed.
    #[cold]
    pub(crate) fn confirms_newer_schema(&self) -> Result<bool, Error> {
        if !self.confirms_names() {
            return Ok(self.finds_newer_schema());
        }
        if !self.leaves_wait_to_driver {
            self.confirm_transaction().map_or(Ok(()), |confirmation| self.wait(confirmation))?;
        }
        Ok(!self.has_current_tables())
    }

    /// Compiles as [`Session::describe`], for a driver that does its own waiting. After false it
    /// must wait for [`Session::confirm_transaction`], and call this again with `is_confirmed`.
    #[doc(hidden)]
    pub fn describe_without_waiting(
        &mut self,
        sql: &str,
        is_confirmed: bool,
    ) -> Result<bool, Error> {
        self.leaves_wait_to_driver = true;
        let described = self.describe(sql).map(|_| true);
        self.leaves_wait_to_driver = false;
        let may_be_stale = !is_confirmed && self.confirms_names();
        match described {
            Err(error) if may_be_stale && error.kind() == ErrorKind::Statement => Ok(false),
            described => described,
        }
    }

    fn confirms_names(&self) -> bool {
        self.may_lag && !self.may_miss_commits() && self.context.open.borrow().is_none()
    }

    pub(crate) fn freshness_in_effect(&self) -> Freshness {
        self.freshness.unwrap_or_else(|| self.database.default_freshness())
    }

    /// True if a confirmed statement may still lack commits that were acknowledged before it.
    #[inline]
    pub(crate) fn may_miss_commits(&self) -> bool {
        self.may_lag
            && !matches!(self.freshness_in_effect(), Freshness::Current | Freshness::Linearizable)
    }

    /// `PRAGMA freshness = ...`
    pub(crate) fn choose_freshness(&mut self, freshness: Option<Freshness>) -> Result<(), Error> {
        if self.context.open.borrow().is_some() {
            let message = "cannot change freshness: the open transaction already has its snapshot. \
                           Set PRAGMA freshness before the transaction";
            return Err(Error::new(ErrorKind::Transaction, message));
        }
        self.freshness = freshness;
        Ok(())
    }

    #[inline]
    fn uses_data(&self) -> bool {
        matches!(
            self.cache.current().action,
            Action::Read(_) | Action::Describe(_) | Action::Temporary { .. } | Action::Change(_)
        )
    }

    #[cold]
    fn wait(&self, mut confirmation: Confirmation) -> Result<(), Error> {
        let end = self.context.client.get().map(|_| Instant::now() + CLIENT_WAIT);
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let answer = loop {
            let polled = Pin::new(&mut confirmation).poll(&mut Context::from_waker(&waker));
            if let Poll::Ready(answer) = polled {
                break answer;
            }
            if self.context.interrupt.is_due() {
                return Err(Error::interrupted());
            }
            if end.is_some_and(|end| Instant::now() >= end) {
                let limit_ms = CLIENT_WAIT.as_millis() as u64;
                let visible = self.database.visible_index();
                break Err(FreshError::TimedOut { limit_ms, visible });
            }
            thread::park_timeout(SLICE);
        };
        answer.map_err(|why| engine(why.into_begin_error()))
    }
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
