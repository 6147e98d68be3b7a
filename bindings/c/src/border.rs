//! Keeps panics, prints and signals on our side of each call.

use std::any::Any;
use std::ffi::c_int;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::thread;

use quorate::forks::{self, Thread};

use crate::results::{Answer, Failure, QUORATE_INTERNAL, QUORATE_SYSTEM};

/// Runs the body of a function, and returns its result.
#[inline(always)]
pub(crate) fn border(body: impl FnOnce() -> Answer) -> c_int {
    let ended = panic::catch_unwind(AssertUnwindSafe(|| body().unwrap_or_else(Failure::report)));
    ended.unwrap_or_else(|panic| panicked(&*panic).report())
}

#[cold]
pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Failure {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no details");
    let advice = "roll back, and please report it";
    Failure::new(QUORATE_INTERNAL, format!("a bug in Quorate: {text}; {advice}"))
}

/// Runs long work in a thread of ours, and waits for it. There it has a whole stack, no signal
/// interrupts it, and a file's limit or a broken pipe raises none.
pub(crate) fn aside<T: Send>(work: impl FnOnce() -> Answer<T> + Send) -> Answer<T> {
    prepare();
    thread::scope(|scope| {
        let thread = Thread::named("quorate-aside").spawn_scoped(scope, work).map_err(|why| {
            Failure::new(QUORATE_SYSTEM, format!("no thread can start: {why}; nothing was changed"))
        })?;
        thread.join().unwrap_or_else(|panic| Err(panicked(&*panic)))
    })
}

/// Comes before the first object or thread. The installed libraries have a private copy of Rust's
/// runtime, so other Rust code in the program keeps its hook.
pub(crate) fn prepare() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        panic::set_hook(Box::new(|panic| tracing::error!("a bug in Quorate: {panic}")));
        forks::quiet_threads(|_| {});
    });
}

/// For data that a panic cannot leave half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
