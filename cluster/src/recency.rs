//! What a transaction has to wait for before it begins: the freshness that it asks for, or the
//! database's default, and the limit on the age of the data.
//!
//! The *age* is the time since the last successful linearizable read began. So it is an upper
//! bound, also for a node that lags or does not know that it was cut off.
//!
//! Readers with a `max_age` would rather have an error than wait. For them a confirmation takes
//! [`CONFIRM_LIMIT`] at most. After one has failed they do not wait at all, until the *watcher*
//! thread has had an answer again. The watcher also keeps the age low while there is a `max_age`,
//! so that those readers seldom wait for a message.
//!
//! SQLite's current readers *fall back* to old data, but only without a quorum. Each of them asks
//! anew whether that is still so, and waits or fails if its node is only behind.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::{BeginError, BeginGate, Connection, Index, lease_clock_ns};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use tracing::{info, warn};

use crate::fresh::{FreshError, Freshness};
use crate::slot::{FreshSlot, Slot};

/// The longest wait of a reader that can do without the answer.
const CONFIRM_LIMIT: Duration = Duration::from_secs(1);

/// How long a read waits before its usual limit begins. Together they outlast the time in which
/// a node notices that its network has gone silent.
const VERDICT_LIMIT: Duration = Duration::from_secs(3);

/// The same after a read has failed, when the node has had its time already.
const NEXT_VERDICT_LIMIT: Duration = Duration::from_millis(1);

/// The watcher's limit for one confirmation. A copy that lags by less still has a known age.
const WATCH_LIMIT: Duration = Duration::from_secs(60);

/// The watcher's shortest and longest pause.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// In place of an age limit.
const UNLIMITED: u64 = u64::MAX;

/// Who can confirm that the data is current: a node, a guest's node or a worker's owner.
pub(crate) trait Source: Send + Sync {
    /// Starts a linearizable read, or a wait for a log index that is not visible yet.
    fn ask(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot>;

    /// Starts a current read whose error is the node's own, and so tells whether that
    /// [is only behind](FreshError::is_only_behind).
    fn ask_for_verdict(&self, limit: Option<Duration>) -> Arc<FreshSlot> {
        self.ask(Freshness::Current, limit)
    }

    /// Why a guest or worker cannot ask anybody now.
    fn absence(&self) -> Option<FreshError> {
        None
    }

    /// Counts a read that fell back to the local copy.
    fn count_stale_read(&self);

    /// True for an owner that is no node. Its lease never runs out, so it counts only while the
    /// owner [is alive](Source::is_alive).
    fn is_standalone(&self) -> bool {
        false
    }

    /// False once a standalone owner has died, and a successor may have committed.
    fn is_alive(&self) -> bool {
        true
    }
}

/// See the module. A standalone database has none, as its data is always current.
pub(crate) struct Recency {
    source: Arc<dyn Source>,
    /// See [`Source::is_standalone`].
    is_of_standalone: bool,
    /// See [`Freshness::to_number`].
    default: AtomicU64,
    max_age: Option<Duration>,
    /// When the newest successful confirmation began, by [`lease_clock_ns`]; 0 for never.
    confirmed_ns: AtomicU64,
    /// The least `max_age` of any reader so far.
    least_age_ns: AtomicU64,
    /// `watch.failure` is set.
    is_failing: AtomicBool,
    watch: Mutex<Watch>,
    fork_depth: u32,
    itself: Weak<Self>,
}

#[derive(Default)]
struct Watch {
    watcher: Option<thread::Thread>,
    /// Why the last confirmation failed.
    failure: Option<FreshError>,
}

/// The wait of a transaction that cannot begin at once. It needs no connection.
#[doc(hidden)]
#[must_use]
pub struct Confirmation {
    slot: Arc<FreshSlot>,
    /// `None` if the slot has the whole answer.
    asked: Option<(Arc<Recency>, Asked)>,
}

#[derive(Clone, Copy)]
enum Asked {
    /// A linearizable read that began at this time.
    Current(u64),
    /// The same, because the data was too old.
    Age(u64),
    /// A log index, which says nothing about the age.
    Index,
}

impl Recency {
    pub(crate) fn new(source: Arc<dyn Source>, max_age: Option<Duration>) -> Arc<Self> {
        Arc::new_cyclic(|itself| Self {
            is_of_standalone: source.is_standalone(),
            source,
            default: AtomicU64::new(Freshness::Local.to_number()),
            max_age,
            confirmed_ns: AtomicU64::new(0),
            least_age_ns: AtomicU64::new(UNLIMITED),
            is_failing: AtomicBool::new(false),
            watch: Mutex::default(),
            fork_depth: quorate_forks::depth(),
            itself: Weak::clone(itself),
        })
    }

    /// Sets the default freshness of `database`, and begins to enforce that and the age limit.
    pub(crate) fn govern(
        self: &Arc<Self>,
        database: &quorate_engine::Database,
        default: Freshness,
    ) {
        self.default.store(default.to_number(), Ordering::Relaxed);
        if default != Freshness::Local || self.max_age.is_some() {
            database.set_gate(Arc::<Self>::clone(self));
        }
        self.max_age.into_iter().for_each(|max_age| self.keep_within(max_age));
    }

    #[inline]
    pub(crate) fn default_freshness(&self) -> Freshness {
        Freshness::of_number(self.default.load(Ordering::Relaxed))
    }

    /// True if the data is known to have every acknowledged commit, without a message.
    #[inline]
    pub(crate) fn is_current(&self, connection: &Connection) -> bool {
        connection.has_lease() && (!self.is_of_standalone || self.source.is_alive())
    }

    /// Starts the wait for a freshness, without regard to the age limit. `None` if there is none.
    #[inline]
    pub(crate) fn start(
        &self,
        connection: &Connection,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Option<Arc<FreshSlot>> {
        match freshness {
            Freshness::Local => None,
            Freshness::Current if self.is_current(connection) => None,
            Freshness::AtLeast(wanted) => self.reach(connection, wanted, limit),
            _ => Some(self.ask(freshness, limit)),
        }
    }

    fn reach(
        &self,
        connection: &Connection,
        wanted: Index,
        limit: Option<Duration>,
    ) -> Option<Arc<FreshSlot>> {
        let visible = connection.database().visible_index();
        (wanted > visible).then(|| match self.is_of_standalone {
            true => failed(FreshError::NotGivenOut { wanted, visible }),
            false => self.ask(Freshness::AtLeast(wanted), limit),
        })
    }

    /// What a transaction of this freshness has to wait for. `None` if it may begin at once.
    #[inline]
    pub(crate) fn confirm(
        &self,
        connection: &Connection,
        freshness: Freshness,
    ) -> Option<Confirmation> {
        match freshness {
            Freshness::Current if self.is_current(connection) => None,
            Freshness::Local if self.is_within(self.max_age) => None,
            _ => self.begin_confirming(connection, freshness),
        }
    }

    #[inline(never)]
    fn begin_confirming(
        &self,
        connection: &Connection,
        freshness: Freshness,
    ) -> Option<Confirmation> {
        match freshness {
            Freshness::Local => self.confirm_age(),
            Freshness::AtLeast(wanted) => match self.reach(connection, wanted, None) {
                Some(slot) => Some(self.awaiting(slot, Asked::Index)),
                None => self.confirm_age(),
            },
            _ => {
                let asked = Asked::Current(lease_clock_ns());
                Some(self.awaiting(self.ask(freshness, None), asked))
            }
        }
    }

    fn confirm_age(&self) -> Option<Confirmation> {
        if self.is_within(self.max_age) {
            return None;
        }
        if let Some(why) = self.failure() {
            return Some(Confirmation::failed(too_old(self.max_age, &why).into()));
        }
        let asked = Asked::Age(lease_clock_ns());
        Some(self.awaiting(self.ask(Freshness::Linearizable, Some(CONFIRM_LIMIT)), asked))
    }

    fn awaiting(&self, slot: Arc<FreshSlot>, asked: Asked) -> Confirmation {
        Confirmation { slot, asked: self.itself.upgrade().map(|own| (own, asked)) }
    }

    /// Returns the next wait, if there is one.
    fn conclude(
        &self,
        asked: Asked,
        answer: Result<Index, FreshError>,
    ) -> Result<Option<Confirmation>, FreshError> {
        match (asked, answer) {
            (Asked::Current(at) | Asked::Age(at), Ok(_)) => {
                self.confirmed(at);
                Ok(None)
            }
            (Asked::Index, Ok(_)) => Ok(self.confirm_age()),
            (Asked::Age(_), Err(why)) => {
                self.fail(&why);
                Err(too_old(self.max_age, &why).into())
            }
            (Asked::Current(_) | Asked::Index, Err(error)) => Err(error),
        }
    }

    fn ask(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot> {
        if self.fork_depth != quorate_forks::depth() {
            return failed(BeginError::Forked.into()); // no thread would ever answer
        }
        self.source.ask(freshness, limit)
    }

    /// See [`Connection::fresh_if_possible`](crate::Connection::fresh_if_possible).
    pub(crate) fn confirm_if_possible(
        &self,
        connection: &Connection,
        wants_current: bool,
        max_age: Option<Duration>,
    ) -> Result<Option<FreshError>, BeginError> {
        let max_age = [max_age, self.max_age].into_iter().flatten().min();
        max_age.into_iter().for_each(|max_age| self.keep_within(max_age));
        if if wants_current { self.is_current(connection) } else { self.is_within(max_age) } {
            return Ok(None);
        }
        let failure = self.failure();
        let has_failed = failure.is_some();
        let confirmed = match failure {
            _ if wants_current => self.confirm_current(has_failed),
            Some(why) => Err(why),
            None => self.ask_now(Freshness::Linearizable, CONFIRM_LIMIT),
        };
        let Err(why) = confirmed else { return Ok(None) };
        if wants_current && why.is_only_behind() {
            return Err(why.into_begin_error());
        }
        if !has_failed {
            self.fail(&why);
        }
        if !self.is_within(max_age) {
            return Err(too_old(max_age, &why));
        }
        self.source.count_stale_read();
        Ok(Some(why))
    }

    /// Learns soon of a lost quorum, and otherwise waits as long as any current read.
    fn confirm_current(&self, has_failed: bool) -> Result<(), FreshError> {
        if self.fork_depth != quorate_forks::depth() {
            return Err(BeginError::Forked.into());
        }
        if let Some(why) = self.source.absence().filter(|_| has_failed) {
            return Err(why);
        }
        let limit = if has_failed { NEXT_VERDICT_LIMIT } else { VERDICT_LIMIT };
        match self.await_verdict(Some(limit)) {
            Err(why) if why.is_only_behind() => self.await_verdict(None),
            verdict => verdict,
        }
    }

    /// Gives a node or owner that is gone [`CONFIRM_LIMIT`] to come back.
    fn await_verdict(&self, limit: Option<Duration>) -> Result<(), FreshError> {
        let (at_ns, start) = (lease_clock_ns(), Instant::now());
        let slot = self.source.ask_for_verdict(limit);
        loop {
            if let Some(answer) = slot.wait_for(PAUSE_MIN) {
                return answer.map(|_| self.confirmed(at_ns));
            }
            if let Some(why) = self.source.absence().filter(|_| start.elapsed() >= CONFIRM_LIMIT) {
                return Err(why);
            }
        }
    }

    fn ask_now(&self, freshness: Freshness, limit: Duration) -> Result<(), FreshError> {
        let at = lease_clock_ns();
        self.ask(freshness, Some(limit)).wait().map(|_| self.confirmed(at))
    }

    #[inline]
    fn is_within(&self, max_age: Option<Duration>) -> bool {
        max_age.is_none_or(|max_age| {
            let confirmed = self.confirmed_ns.load(Ordering::Acquire);
            confirmed > 0 && lease_clock_ns().saturating_sub(confirmed) <= nanos(max_age)
        })
    }

    fn failure(&self) -> Option<FreshError> {
        self.is_failing.load(Ordering::Acquire).then(|| self.watch.lock().failure.clone())?
    }

    fn confirmed(&self, at_ns: u64) {
        self.confirmed_ns.fetch_max(at_ns, Ordering::Release);
        if self.is_failing.load(Ordering::Acquire) {
            let mut watch = self.watch.lock();
            self.is_failing.store(false, Ordering::Release);
            if watch.failure.take().is_some() {
                info!("the local data is confirmed as current again");
            }
        }
    }

    /// Readers stop waiting, unless there is no watcher to tell them when they may ask again.
    fn fail(&self, why: &FreshError) {
        let mut watch = self.watch.lock();
        if !self.start_watcher(&mut watch) {
            return;
        }
        self.is_failing.store(true, Ordering::Release);
        if watch.failure.replace(why.clone()).is_none() {
            warn!(
                reason = why.cause(),
                "the local data may be stale until its node is back in a quorum. SQLite keeps \
                 reading it, and reads fail once it is older than their max_age"
            );
        }
    }

    fn keep_within(&self, max_age: Duration) {
        let age_ns = nanos(max_age).min(UNLIMITED - 1);
        if age_ns < self.least_age_ns.load(Ordering::Relaxed) {
            let mut watch = self.watch.lock();
            self.least_age_ns.fetch_min(age_ns, Ordering::Relaxed);
            self.start_watcher(&mut watch); // without one, readers confirm for themselves
        }
    }

    /// True if the watcher runs.
    fn start_watcher(&self, watch: &mut Watch) -> bool {
        if watch.watcher.is_none() {
            let own = Weak::clone(&self.itself);
            let started = Thread::named("quorate-age").spawn(move || {
                while let Some(pause) = own.upgrade().and_then(|own| own.watch_once()) {
                    thread::park_timeout(pause);
                }
            });
            watch.watcher = started.ok().map(|started| started.thread().clone());
        }
        watch.watcher.is_some()
    }

    /// Confirms the data once. Returns the pause before the next time, if there is to be one.
    fn watch_once(&self) -> Option<Duration> {
        match self.ask_now(Freshness::Linearizable, WATCH_LIMIT) {
            Ok(()) => {}
            // It stays so, and `watcher` stays set, so that no other is started.
            Err(FreshError::Stopped) => return None,
            Err(why) => {
                let mut watch = self.watch.lock();
                watch.failure = watch.failure.take().map(|_| why);
                return Some(PAUSE_MIN);
            }
        }
        let mut watch = self.watch.lock();
        let age_ns = self.least_age_ns.load(Ordering::Relaxed);
        if watch.failure.is_some() {
            return Some(PAUSE_MIN);
        }
        watch.watcher.take_if(|_| age_ns == UNLIMITED);
        watch.watcher.as_ref()?;
        Some(Duration::from_nanos(age_ns / 4).clamp(PAUSE_MIN, PAUSE_MAX))
    }
}

impl BeginGate for Recency {
    fn admit(&self, connection: &Connection) -> Result<(), BeginError> {
        let Some(confirmation) = self.confirm(connection, self.default_freshness()) else {
            return Ok(());
        };
        confirmation.wait().map_err(FreshError::into_begin_error)
    }
}

impl Drop for Recency {
    fn drop(&mut self) {
        self.watch.get_mut().watcher.iter().for_each(thread::Thread::unpark);
    }
}

impl Confirmation {
    pub(crate) fn failed(error: FreshError) -> Self {
        Self { slot: failed(error), asked: None }
    }

    /// Blocks until the transaction may begin.
    ///
    /// # Errors
    ///
    /// [`FreshError`]; it may not.
    pub fn wait(self) -> Result<(), FreshError> {
        self.conclude(self.slot.wait())?.map_or(Ok(()), Self::wait)
    }

    fn conclude(&self, answer: Result<Index, FreshError>) -> Result<Option<Self>, FreshError> {
        match &self.asked {
            Some((recency, asked)) => recency.conclude(*asked, answer),
            None => answer.map(|_| None),
        }
    }
}

impl Future for Confirmation {
    type Output = Result<(), FreshError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        while let Some(next) = self.conclude(ready!(self.slot.poll(context)))? {
            *self = next;
        }
        Poll::Ready(Ok(()))
    }
}

impl std::fmt::Debug for Confirmation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Confirmation").finish_non_exhaustive()
    }
}

pub(crate) fn failed(error: FreshError) -> Arc<FreshSlot> {
    let slot = Slot::new();
    slot.fill(Err(error));
    slot
}

fn too_old(max_age: Option<Duration>, why: &FreshError) -> BeginError {
    BeginError::too_old(max_age.map_or(0, |age| nanos(age) / 1_000_000), why.cause())
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
