//! Starts the library's threads. A C program wants none of its signals delivered to them.

use std::io;
use std::sync::OnceLock;
use std::thread::{self, Builder, JoinHandle, Scope, ScopedJoinHandle};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

/// A thread's own faults. If they were blocked, they would end the process without its handler.
const FAULTS: [Signal; 6] = [
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGSEGV,
    Signal::SIGSYS,
    Signal::SIGTRAP,
];

static ON_START: OnceLock<fn(&str)> = OnceLock::new();

/// From now on each new [`Thread`] blocks signals, and first calls `on_start` with its name. Only
/// the first call counts.
pub fn quiet_threads(on_start: fn(&str)) {
    ON_START.get_or_init(|| on_start);
}

/// True after [`quiet_threads`]. Work that may raise a signal then belongs in a [`Thread`].
pub fn are_threads_quiet() -> bool {
    ON_START.get().is_some()
}

/// A thread of the library, before its start.
#[derive(Debug)]
pub struct Thread(Builder);

impl Thread {
    /// A thread with this name.
    pub fn named(name: &str) -> Thread {
        Thread(Builder::new().name(name.to_owned()))
    }

    /// As [`Builder::spawn`].
    pub fn spawn<T: Send + 'static>(
        self,
        body: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        quietly(|| self.0.spawn(announced(body)))
    }

    /// As [`Builder::spawn_scoped`].
    pub fn spawn_scoped<'s, T: Send + 's>(
        self,
        scope: &'s Scope<'s, '_>,
        body: impl FnOnce() -> T + Send + 's,
    ) -> io::Result<ScopedJoinHandle<'s, T>> {
        quietly(|| self.0.spawn_scoped(scope, announced(body)))
    }
}

fn announced<T>(body: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || {
        if let Some(on_start) = ON_START.get() {
            on_start(thread::current().name().unwrap_or_default());
        }
        body()
    }
}

/// A new thread inherits the mask, so no signal reaches it even in its first moment.
fn quietly<T>(spawn: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    if ON_START.get().is_none() {
        return spawn();
    }
    let mut blocked = SigSet::all();
    FAULTS.into_iter().for_each(|fault| blocked.remove(fault));
    let before = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let spawned = spawn();
    before.thread_set_mask()?;
    spawned
}
