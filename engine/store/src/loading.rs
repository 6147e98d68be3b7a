//! Lets data that grew until the system refused be loaded under the same limit.
//!
//! A region leaves spare memory and addresses for the program. A loader's buffers come out of
//! those, so it leaves only half. It also opens no memory in advance, which the threads that start
//! after it would lack.

use std::cell::Cell;

thread_local! {
    static IS_LOADING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, in which this thread fills a region with data that was stored before.
pub fn loading<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_LOADING.replace(true);
    let result = work();
    IS_LOADING.set(before);
    result
}

/// True within [`loading`], if the process has a limit.
pub(crate) fn is_frugal() -> bool {
    IS_LOADING.get() && quorate_forks::limits::limit_bytes().is_some()
}

/// How much to leave for the program, where that is `usual_bytes` otherwise.
pub(crate) fn spare(usual_bytes: u64) -> u64 {
    if is_frugal() { usual_bytes / 2 } else { usual_bytes }
}
