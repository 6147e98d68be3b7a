//! The callbacks of the whole process: for the log, and for new threads.
//!
//! The library logs under its locks, so lines go through a queue to a thread of their own.

use std::ffi::{CString, c_char, c_int, c_void};
use std::fmt::{Debug, Write};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Mutex, MutexGuard};
use std::thread::JoinHandle;

use quorate::forks::{self, Thread};
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::border::{border, lock, no_thread, prepare};
use crate::gate::{Context, Gate, is_in_callback};
use crate::results::{Answer, Failure, QUORATE_OK, for_c};

/// The level of a line about a failure.
pub const QUORATE_LOG_ERROR: u32 = 1;
/// Something needs attention.
pub const QUORATE_LOG_WARNING: u32 = 2;
/// Elections, nodes that come and go, and the like.
pub const QUORATE_LOG_INFO: u32 = 3;
/// Details.
pub const QUORATE_LOG_DEBUG: u32 = 4;

/// Gets a line of the log, which is valid during the call.
pub type OnLog =
    Option<unsafe extern "C" fn(level: u32, line: *const c_char, context: *mut c_void)>;

/// Runs in a new thread of the library, with a name such as "quorate-listener".
pub type OnThread = Option<unsafe extern "C" fn(name: *const c_char, context: *mut c_void)>;

const WAITING_LINES_MAX: usize = 4096;

static LEVEL: AtomicU32 = AtomicU32::new(0);

struct Hooks {
    log: Option<Log>,
    thread: Option<(OnThread, Context, Gate)>,
}

struct Log {
    /// Each line with its level, and the number of lines that were dropped before it.
    lines: SyncSender<(u32, CString, u64)>,
    dropped: u64,
    gate: Gate,
    thread: JoinHandle<()>,
}

/// A forked child has its own, because a thread of its parent may have held the lock.
fn hooks() -> Answer<MutexGuard<'static, Hooks>> {
    static ALL: [Mutex<Hooks>; 32] = [const { Mutex::new(Hooks { log: None, thread: None }) }; 32];
    let own = ALL.get(forks::depth() as usize).map(lock);
    own.ok_or_else(|| {
        Failure::misuse(
            "these callbacks are not available in a process that is 32 or more forks deep",
        )
    })
}

pub(crate) fn announce_thread(name: &str) {
    let hook = hooks().ok().and_then(|hooks| hooks.thread.clone());
    if let Some((Some(callback), context, gate)) = hook {
        // SAFETY: the rules.
        gate.pass(|| unsafe { callback(for_c(name).as_ptr(), context.pointer()) });
    }
}

fn level_of(metadata: &Metadata<'_>) -> u32 {
    match *metadata.level() {
        Level::ERROR => QUORATE_LOG_ERROR,
        Level::WARN => QUORATE_LOG_WARNING,
        Level::INFO => QUORATE_LOG_INFO,
        Level::DEBUG => QUORATE_LOG_DEBUG,
        Level::TRACE => u32::MAX,
    }
}

struct Forward;

impl Subscriber for Forward {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && level_of(metadata) <= LEVEL.load(Relaxed)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => line.insert_str(0, &format!("{value:?}")),
            name => _ = write!(line, " {name}={value:?}"),
        });
        let (level, line) = (level_of(event.metadata()), for_c(&line));
        if let Ok(Hooks { log: Some(log), .. }) = hooks().as_deref_mut() {
            let sent = log.lines.try_send((level, line, log.dropped));
            log.dropped = if sent.is_ok() { 0 } else { log.dropped + 1 };
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

impl Log {
    fn start(callback: OnLog, context: Context) -> Answer<Option<Log>> {
        let Some(callback) = callback else { return Ok(None) };
        let ((lines, waiting), gate) = (mpsc::sync_channel(WAITING_LINES_MAX), Gate::default());
        let own = gate.clone();
        let say = move |level, line: CString| {
            // SAFETY: the rules.
            own.pass(|| unsafe { callback(level, line.as_ptr(), context.pointer()) });
        };
        let thread = Thread::named("quorate-logs").spawn(move || {
            for (level, line, dropped) in waiting {
                if dropped > 0 {
                    let text =
                        format!("{dropped} log lines were dropped: the callback was too slow");
                    say(QUORATE_LOG_WARNING, for_c(&text));
                }
                say(level, line);
            }
        });
        Ok(Some(Log { lines, dropped: 0, gate, thread: thread.map_err(no_thread)? }))
    }
}

/// Gives the log's lines up to `level` to `callback`, in a thread of the library. A null callback
/// ends that, once the waiting lines are delivered. A forked child begins without one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_on_log(
    level: u32,
    callback: OnLog,
    context: *mut c_void,
) -> c_int {
    border(|| {
        if callback.is_some() && !(QUORATE_LOG_ERROR..=QUORATE_LOG_DEBUG).contains(&level) {
            return Err(Failure::misuse(format_args!("unknown log level {level}")));
        }
        prepare();
        let new = Log::start(callback, Context::new(context))?;
        let mut hooks = hooks()?;
        LEVEL.store(callback.map_or(0, |_| level), Relaxed);
        let old = std::mem::replace(&mut hooks.log, new);
        drop(hooks);
        let _ = tracing::subscriber::set_global_default(Forward); // the first one stays
        tracing::callsite::rebuild_interest_cache();
        if let Some(Log { lines, gate, thread, .. }) = old {
            drop(lines);
            if is_in_callback() { gate.shut() } else { drop(thread.join()) }
        }
        Ok(QUORATE_OK)
    })
}

/// Each later thread of the library first calls `callback`, which may set its affinity or priority.
/// It must not use a database, which may be waiting for the thread. A null callback ends that. A
/// forked child begins without one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_on_thread_start(
    callback: OnThread,
    context: *mut c_void,
) -> c_int {
    border(|| {
        prepare();
        let old = hooks()?.thread.replace((callback, Context::new(context), Gate::default()));
        old.inspect(|(.., gate)| gate.shut());
        Ok(QUORATE_OK)
    })
}
