//! Forwards log events to Python's `logging`.
//!
//! Events come from threads that must not wait for Python. They go into a bounded queue, and a
//! dedicated thread delivers them; an event that finds the queue full is dropped. Only Python loads
//! this library, so the process-wide `tracing` subscriber is installed here.

use std::fmt::{Debug, Write};
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use quorate::forks::locks::Mutex;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::forks::Delay;
use crate::waiting::{Process, attached};

/// How many events may wait.
const WAITING_MAX: usize = 4096;

/// The lowest level to forward, as a `logging` level number.
static LEAST: AtomicU8 = AtomicU8::new(u8::MAX);

/// The queue, and the process in which a thread empties it.
static QUEUE: Mutex<Option<(Receiver<Line>, u32)>> = Mutex::new(None);

/// How many lines were queued, and how many were delivered.
static TAKEN: AtomicUsize = AtomicUsize::new(0);
static BROUGHT: AtomicUsize = AtomicUsize::new(0);

static RELAY: PyOnceLock<Py<PyAny>> = PyOnceLock::new();

/// Hands all later events to `relay(logger, level, message)` in place of `logging`.
#[pyfunction]
pub(crate) fn relay_logs(py: Python<'_>, relay: Py<PyAny>) {
    RELAY.get_or_init(py, || relay);
}

/// Forwards events of this `logging` level and above to the logger `quorate`.
#[pyfunction]
pub(crate) fn forward_logs(level: u8) {
    LEAST.store(level, Ordering::Relaxed);
    let mut queue = QUEUE.lock();
    let process = Process::this().number();
    let lines = match &*queue {
        Some((_, emptied_in)) if *emptied_in == process => None,
        Some((lines, _)) => Some(lines.clone()), // a forked child has no such thread
        None => {
            let (sender, lines) = bounded(WAITING_MAX);
            // Only another copy of this module can have set it: that one logs.
            let _ = tracing::subscriber::set_global_default(Forward(sender));
            Some(lines)
        }
    };
    if let Some(lines) = lines {
        *queue = Some((lines.clone(), process));
        let thread = quorate::forks::Thread::named("quorate-logs");
        let _ = thread.spawn(move || bring(&lines)); // without it events are dropped
    }
    // Each call site has cached whether its level is enabled.
    tracing::callsite::rebuild_interest_cache();
}

/// Waits at most `limit` until all events so far have reached `logging`: a program may end right
/// after the warning that says why.
pub(crate) fn settle(limit: Duration) {
    let is_emptied_here =
        QUEUE.lock().as_ref().is_some_and(|(_, process)| *process == Process::this().number());
    if !is_emptied_here {
        return;
    }
    let (last, end) = (TAKEN.load(Ordering::SeqCst), Instant::now() + limit);
    while BROUGHT.load(Ordering::SeqCst) < last && Instant::now() < end {
        thread::sleep(Duration::from_millis(1));
    }
}

struct Line {
    level: u8,
    logger: String,
    message: String,
}

fn bring(lines: &Receiver<Line>) {
    for Line { level, logger, message } in lines {
        // A child would find the handler's stream locked, and hang at its first line.
        let _delay = Delay::new();
        attached(|py| {
            let log = || {
                if let Some(relay) = RELAY.get(py) {
                    return relay.bind(py).call1((logger, level, message));
                }
                let logger = py.import("logging")?.call_method1("getLogger", (logger,))?;
                logger.call_method1("log", (level, "%s", message))
            };
            if let Err(raised) = log() {
                raised.write_unraisable(py, None);
            }
        });
        BROUGHT.fetch_add(1, Ordering::SeqCst);
    }
}

struct Forward(Sender<Line>);

impl Subscriber for Forward {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && number(*metadata.level()) >= LEAST.load(Ordering::Relaxed)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = Text::default();
        event.record(&mut text);
        // `quorate_cluster::runtime` is `quorate.cluster.runtime` to Python.
        let logger = event.metadata().target().replace("::", ".").replace('_', ".");
        let message = text.message + &text.fields;
        let level = number(*event.metadata().level());
        if self.0.try_send(Line { level, logger, message }).is_ok() {
            TAKEN.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The `logging` number of a level. `logging` has no level below debug, so trace gets 5.
fn number(level: Level) -> u8 {
    match level {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG => 10,
        Level::TRACE => 5,
    }
}

/// An event as a line: its message, followed by its fields.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let written = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
        written.expect("writes to a string");
    }
}
