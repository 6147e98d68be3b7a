//! The time of running statements, for their limit and for the status.
//!
//! Only the node's work counts towards the limit. The wait for a thread or for the client does not,
//! so a result may rest in a pager.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate::StatementInfo;
use quorate::forks::locks::Mutex;

/// The timers of all sessions. They include a session that still works for a client who has left.
#[derive(Default)]
pub(super) struct Timers {
    /// 0 for no limit.
    limit_ms: AtomicU64,
    all: Mutex<Vec<Weak<Timer>>>,
}

/// Times the statements of one session.
pub(super) struct Timer {
    timers: Arc<Timers>,
    client: String,
    running: Mutex<Option<Running>>,
}

struct Running {
    /// Without its values.
    text: String,
    began: Instant,
    is_limited: bool,
    worked_before: Duration,
    /// None between two orders.
    works_since: Option<Instant>,
}

impl Timers {
    /// It holds for running statements too.
    pub(super) fn set_limit(&self, limit: Option<Duration>) {
        self.limit_ms.store(limit.map_or(0, |it| it.as_millis() as u64), Ordering::Relaxed);
    }

    pub(super) fn add(self: &Arc<Self>, client: String) -> Arc<Timer> {
        let timer = Arc::new(Timer { timers: Arc::clone(self), client, running: Mutex::default() });
        let mut all = self.all.lock();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&timer));
        timer
    }

    /// Those that have a thread come first, since a report may lack room for all.
    pub(super) fn statements(&self) -> Vec<StatementInfo> {
        let mut all = Vec::from_iter(self.all.lock().iter().filter_map(|it| it.upgrade()?.info()));
        all.sort_by_key(|it| (it.is_waiting, Reverse(it.busy_ms)));
        all
    }
}

impl Timer {
    pub(super) fn start(&self, sql: &str) {
        let began = Instant::now();
        let text = quorate_sql::Session::redacted(sql);
        *self.running.lock() = Some(Running {
            text,
            began,
            is_limited: true,
            worked_before: Duration::ZERO,
            works_since: Some(began),
        });
    }

    pub(super) fn lift_limit(&self) {
        self.running.lock().iter_mut().for_each(|it| it.is_limited = false);
    }

    pub(super) fn pause(&self) {
        if let Some(running) = &mut *self.running.lock() {
            (running.worked_before, running.works_since) = (running.worked(), None);
        }
    }

    pub(super) fn resume(&self) {
        self.running.lock().iter_mut().for_each(|it| it.works_since = Some(Instant::now()));
    }

    pub(super) fn stop(&self) {
        *self.running.lock() = None;
    }

    /// The limit, if the statement has reached it.
    pub(super) fn exceeded(&self) -> Option<Duration> {
        let limit = Duration::from_millis(self.timers.limit_ms.load(Ordering::Relaxed));
        let is_late = |it: &Running| it.is_limited && it.worked() >= limit;
        (!limit.is_zero() && self.running.lock().as_ref().is_some_and(is_late)).then_some(limit)
    }

    pub(super) fn info(&self) -> Option<StatementInfo> {
        self.running.lock().as_ref().map(|running| {
            let mut info = StatementInfo::default();
            info.client.clone_from(&self.client);
            info.sql.clone_from(&running.text);
            info.is_waiting = running.works_since.is_none();
            info.busy_ms = running.worked().as_millis() as u64;
            info.elapsed_ms = running.began.elapsed().as_millis() as u64;
            info
        })
    }
}

impl Running {
    fn worked(&self) -> Duration {
        self.worked_before + self.works_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
