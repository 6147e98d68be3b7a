//! Ctrl-C as a request to stop the statement, import or export that runs.
//!
//! The request is a flag of the process, as the signal is. Until [`catch`] is called, Ctrl-C ends
//! the process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

static RAISED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Lets Ctrl-C raise the flag. Outside the prompt a second Ctrl-C ends the process.
pub(crate) fn catch(has_prompt: bool) {
    // If the system refuses a handler, Ctrl-C ends the process as before.
    if !has_prompt {
        let _ = flag::register_conditional_default(SIGINT, Arc::clone(&RAISED));
    }
    let _ = flag::register(SIGINT, Arc::clone(&RAISED));
}

/// Lets SIGTERM raise the flag, so that `work` can clean up. Unless its exit status is 0, the
/// signal then ends the process, as a supervisor expects. `work` must not block without a limit.
pub(crate) fn deferring_sigterm(work: impl FnOnce() -> u8) -> u8 {
    let is_terminated = Arc::<AtomicBool>::default();
    // A second signal must not end the process: `timeout` sends two at once.
    for flag in [&is_terminated, &*RAISED] {
        let _ = flag::register(SIGTERM, Arc::clone(flag));
    }
    let status = work();
    if status != 0 && is_terminated.load(Ordering::Relaxed) {
        let _ = low_level::emulate_default_handler(SIGTERM);
    }
    status
}

pub(crate) fn is_raised() -> bool {
    RAISED.load(Ordering::Relaxed)
}

pub(crate) fn check() -> Result<(), String> {
    if is_raised() { Err("interrupted".to_owned()) } else { Ok(()) }
}

pub(crate) fn lower() {
    RAISED.store(false, Ordering::Relaxed);
}
