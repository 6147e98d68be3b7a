//! Starts the library's threads. A C program wants none of its signals delivered to them.
#![allow(unsafe_code)] // the C library lists the thread-local data through a callback

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Barrier, OnceLock};
use std::thread::{self, Builder, JoinHandle, Scope, ScopedJoinHandle};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

use crate::{arenas, limits};

/// A thread's own faults. If they were blocked, they would end the process without its handler.
const FAULTS: [Signal; 6] = [
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGSEGV,
    Signal::SIGSYS,
    Signal::SIGTRAP,
];

/// Rust's default.
const STACK_BYTES: usize = 2 << 20;

/// More than a thread allocates before its body runs. The process would end if that failed.
const START_BYTES: u64 = 1 << 18;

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
pub struct Thread {
    builder: Builder,
    stack_bytes: usize,
}

impl Thread {
    /// A thread with this name.
    pub fn named(name: &str) -> Thread {
        Thread { builder: Builder::new().name(name.to_owned()), stack_bytes: stack_bytes() }
    }

    /// The same thread with this many bytes of stack for its own use.
    #[must_use]
    pub fn stack_size(self, bytes: usize) -> Thread {
        Thread { stack_bytes: bytes + thread_local_bytes(), ..self }
    }

    /// As [`Builder::spawn`].
    pub fn spawn<T: Send + 'static>(
        self,
        body: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        self.start(|builder, started| builder.spawn(announced(started, body)))
    }

    /// As [`Builder::spawn_scoped`].
    pub fn spawn_scoped<'s, T: Send + 's>(
        self,
        scope: &'s Scope<'s, '_>,
        body: impl FnOnce() -> T + Send + 's,
    ) -> io::Result<ScopedJoinHandle<'s, T>> {
        self.start(|builder, started| builder.spawn_scoped(scope, announced(started, body)))
    }

    fn start<H>(self, spawn: impl FnOnce(Builder, Started) -> io::Result<H>) -> io::Result<H> {
        let (free_bytes, stack_bytes) = (limits::free_bytes(), self.stack_bytes as u64);
        // Without room for a stack, that of an ended thread may still serve.
        let left_bytes = |free: u64| free.checked_sub(stack_bytes).unwrap_or(free);
        if free_bytes.is_some_and(|free| left_bytes(free) < START_BYTES) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let started = limits::free_address_bytes().map(|free| {
            arenas::guard(left_bytes(free));
            Arc::new(Barrier::new(2))
        });
        match quietly(|| spawn(self.builder.stack_size(self.stack_bytes), started.clone())) {
            Ok(handle) => {
                // Its arena must count when the next thread or reservation is sized.
                started.as_deref().map(Barrier::wait);
                Ok(handle)
            }
            // The system has the same error for this as for too many threads.
            Err(_) if free_bytes.is_some_and(|free| free < stack_bytes) => {
                Err(io::ErrorKind::OutOfMemory.into())
            }
            Err(error) => Err(error),
        }
    }
}

/// Where a new thread meets its parent after its first allocation, if addresses are limited.
type Started = Option<Arc<Barrier>>;

fn announced<T>(started: Started, body: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || {
        if let Some(started) = started {
            drop(std::hint::black_box(Box::new(0_u8)));
            started.wait();
        }
        crate::floats::reset();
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

/// glibc takes the program's thread-local data out of each stack, so that comes on top.
fn stack_bytes() -> usize {
    // Not a `OnceLock`: a child that is forked during the first call would wait for ever.
    static KNOWN: AtomicUsize = AtomicUsize::new(0);
    if KNOWN.load(Relaxed) == 0 {
        let wanted = std::env::var("RUST_MIN_STACK").ok().and_then(|text| text.parse().ok());
        KNOWN.store(wanted.unwrap_or(STACK_BYTES).saturating_add(thread_local_bytes()), Relaxed);
    }
    KNOWN.load(Relaxed)
}

#[cfg(target_os = "linux")]
fn thread_local_bytes() -> usize {
    use nix::libc::{PT_TLS, c_int, c_void, dl_iterate_phdr, dl_phdr_info};

    unsafe extern "C" fn add(module: *mut dl_phdr_info, _: usize, sum: *mut c_void) -> c_int {
        // SAFETY: the C library describes a loaded module, and passes on the pointer from below.
        unsafe {
            for at in 0..usize::from((*module).dlpi_phnum) {
                let segment = &*(*module).dlpi_phdr.add(at);
                if segment.p_type == PT_TLS {
                    // The data, the thread's descriptor and the stack are each aligned.
                    *sum.cast::<usize>() += (segment.p_memsz + 4 * segment.p_align) as usize;
                }
            }
        }
        0
    }
    let mut sum = 0_usize;
    // SAFETY: `sum` outlives the call.
    unsafe { dl_iterate_phdr(Some(add), (&raw mut sum).cast()) };
    sum
}

#[cfg(not(target_os = "linux"))]
fn thread_local_bytes() -> usize {
    0
}
