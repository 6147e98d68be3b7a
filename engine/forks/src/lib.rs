//! Descriptors that a forked child does not keep, and sockets that [raise no SIGPIPE](send): the
//! forks and signals of the process are the program's, not the library's.
//!
//! A forked child gets a copy of every descriptor of its parent. As long as the child lives, a
//! folder stays locked, a port bound and a connection open, even if the parent was killed.
//! Close-on-exec helps only with children that run another program, and a worker of a Python pool
//! or of a web server does not.
//!
//! ```text
//!   parent    Unshared::new(&socket) ---> table: 7, 9
//!                                           |
//!   fork() ------- the child's copy --------+--> 7 and 9 become /dev/null before it returns
//! ```
//!
//! The child neither unlocks nor shuts anything down: both would act on the parent too. It does not
//! close the descriptors either: its copies of the parent's objects will close them again, and the
//! numbers could belong to other files by then.
//!
//! `vfork` and `posix_spawn` do not run fork handlers; they rely on close-on-exec.
//!
//! Invariants: a number is in the table only while its descriptor is open; the handler that runs in
//! a child before `fork` returns allocates nothing and takes no lock, because another thread of the
//! parent may have held that lock.

#![allow(unsafe_code)] // handlers of forks are registered with the C library, which calls them

mod arenas;
pub mod floats;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod locks;
mod memory;
mod passing;
mod sending;
#[doc(hidden)]
pub mod tasks;
mod threads;

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};
use std::sync::{Once, OnceLock};
use std::thread;
use std::time::Duration;

use nix::libc;

pub use self::memory::UnsharedMemory;
pub use self::passing::{Descriptor, receive_descriptors, send_descriptors};
pub use self::sending::{Sending, send};
pub use self::threads::{Thread, are_threads_quiet, quiet_threads};

/// This slot of the table is unused.
const FREE: RawFd = -1;

/// This slot belongs to an object copied from the parent; its descriptor has been replaced.
const REPLACED: RawFd = -2;

/// The number of slots in one part of the table.
const PLACES: usize = 64;

/// The most attempts to make a descriptor without a concurrent fork.
const ATTEMPTS: u32 = 100;

/// How often an attempt yields to a fork that is under way, which can take milliseconds.
const YIELDS: u32 = 20_000;

/// The table of descriptor numbers. It grows and never shrinks, so that a handler can read it
/// without a lock.
struct Table {
    places: [AtomicI32; PLACES],
    more: OnceLock<Box<Table>>,
}

static TABLE: Table = Table::new();

/// How many forks have begun, and how many of them have finished.
static BEGUN: AtomicU32 = AtomicU32::new(0);
static OVER: AtomicU32 = AtomicU32::new(0);

/// How many calls of [`between_forks`] are under way.
static BUSY: AtomicU32 = AtomicU32::new(0);

static DEPTH: AtomicU32 = AtomicU32::new(0);
static HANDLERS: Once = Once::new();

impl Table {
    const fn new() -> Table {
        Table { places: [const { AtomicI32::new(FREE) }; PLACES], more: OnceLock::new() }
    }
}

/// While this guard lives, a forked child finds `/dev/null` in place of the descriptor. The guard
/// must be dropped before the descriptor is closed: put its field first.
#[derive(Debug)]
pub struct Unshared {
    place: &'static AtomicI32,
}

impl Unshared {
    /// Registers a descriptor. A child that another thread forks at this very moment may keep it;
    /// where that matters, use [`unshared`].
    pub fn new(descriptor: &impl AsRawFd) -> Unshared {
        register_handlers();
        let number = descriptor.as_raw_fd();
        let mut table = &TABLE;
        loop {
            for place in &table.places {
                let taken =
                    place.compare_exchange(FREE, number, Ordering::SeqCst, Ordering::SeqCst);
                if taken.is_ok() {
                    return Unshared { place };
                }
            }
            table = table.more.get_or_init(|| Box::new(Table::new()));
        }
    }
}

impl Drop for Unshared {
    fn drop(&mut self) {
        self.place.store(FREE, Ordering::SeqCst);
    }
}

/// Opens `/dev/null` as each of standard input, output and error that the program has closed. Call
/// it before making a descriptor, which would otherwise get such a number, and with it whatever the
/// program prints. Moving the descriptor afterwards would leave a moment for that.
pub fn reserve_stdio() {
    // SAFETY: the call touches no memory.
    let is_closed = |number| unsafe { libc::fcntl(number, libc::F_GETFD) } < 0;
    for _ in (0..=libc::STDERR_FILENO).filter(|number| is_closed(*number)) {
        let opened = open_nothing();
        if opened > libc::STDERR_FILENO {
            // SAFETY: it was opened here. Another thread has filled the gap first.
            unsafe { libc::close(opened) };
        }
    }
}

/// Makes a descriptor that no forked child keeps, even if other threads fork: after a concurrent
/// fork, `make` is called again (up to 100 times in all). So the new descriptor should not hold a
/// lock or an address yet.
///
/// # Errors
///
/// Any error of `make`.
pub fn unshared<T: AsRawFd>(make: impl Fn() -> io::Result<T>) -> io::Result<(Unshared, T)> {
    reserve_stdio();
    register_handlers(); // or a fork during the first attempt would not be counted
    let mut attempts = 0;
    loop {
        let begun = BEGUN.load(Ordering::SeqCst);
        let is_calm = OVER.load(Ordering::SeqCst) == begun;
        let made = make()?;
        let own = Unshared::new(&made);
        attempts += 1;
        // If the program forks without pause, give up: a child may then keep the descriptor.
        if is_calm && BEGUN.load(Ordering::SeqCst) == begun || attempts == ATTEMPTS {
            return Ok((own, made));
        }
        drop((own, made));
        let is_forking = || OVER.load(Ordering::SeqCst) != BEGUN.load(Ordering::SeqCst);
        (0..YIELDS).take_while(|_| is_forking()).for_each(|_| thread::yield_now());
    }
}

/// Runs `work` unless a fork is under way, and lets the next fork wait for its end. It is for a
/// thread that the program does not know of, and that takes a lock which the child may need.
/// `work` must take milliseconds: a fork waits for about a second at most.
pub fn between_forks<T>(work: impl FnOnce() -> T) -> Option<T> {
    struct Busy;
    impl Drop for Busy {
        fn drop(&mut self) {
            BUSY.fetch_sub(1, Ordering::SeqCst);
        }
    }
    register_handlers();
    BUSY.fetch_add(1, Ordering::SeqCst);
    let _busy = Busy;
    (OVER.load(Ordering::SeqCst) == BEGUN.load(Ordering::SeqCst)).then(work)
}

/// How many forks lie between this process and the one that first used this crate. A value that was
/// made at another depth is a copy of an ancestor's. The call costs two loads, and notices the
/// forks of C code too, which a language's own hooks miss.
#[inline]
pub fn depth() -> u32 {
    register_handlers();
    DEPTH.load(Ordering::Relaxed)
}

#[inline]
fn register_handlers() {
    HANDLERS.call_once(|| {
        // SAFETY: the handlers are functions without arguments that live as long as the program.
        // The child's handler only loads and stores atomics and makes system calls that POSIX
        // allows there. If registration fails for lack of memory, children keep the descriptors,
        // as they usually do.
        let _ = unsafe { libc::pthread_atfork(Some(begins), Some(is_over), Some(in_child)) };
    });
}

extern "C" fn begins() {
    const PAUSES: u32 = 4_000;
    BEGUN.fetch_add(1, Ordering::SeqCst);
    let pauses = (0..PAUSES).take_while(|_| BUSY.load(Ordering::SeqCst) > 0);
    pauses.for_each(|_| thread::sleep(Duration::from_micros(250)));
}

extern "C" fn is_over() {
    OVER.fetch_add(1, Ordering::SeqCst);
}

/// Runs in the child, in its only thread, before `fork` returns there.
extern "C" fn in_child() {
    DEPTH.fetch_add(1, Ordering::Relaxed);
    BUSY.store(0, Ordering::SeqCst);
    OVER.store(BEGUN.load(Ordering::SeqCst), Ordering::SeqCst);
    memory::replace_all();
    let mut nothing = open_nothing();
    let mut is_spare = true;
    let mut table = Some(&TABLE);
    while let Some(Table { places, more }) = table {
        for place in places {
            let number = place.load(Ordering::SeqCst);
            if number < 0 {
                continue;
            }
            place.store(REPLACED, Ordering::SeqCst);
            if nothing < 0 {
                // The parent is at its limit of open files. Closing this one makes room, and the
                // next open takes its number, the only free one.
                // SAFETY: closing a number harms no memory; the next line gives it out again.
                unsafe { libc::close(number) };
                nothing = open_nothing();
            }
            // On macOS a child inherits no kqueue, so its number may have been free from the start.
            is_spare &= nothing != number;
            if nothing >= 0 && nothing != number {
                // SAFETY: neither call touches memory of this process.
                unsafe {
                    libc::dup2(nothing, number);
                    libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC);
                }
            }
        }
        table = more.get().map(|more| &**more);
    }
    if nothing >= 0 && is_spare {
        // SAFETY: the descriptor was opened here, and no other code knows it.
        unsafe { libc::close(nothing) };
    }
}

/// Opens `/dev/null`, or the root folder if that fails; negative if neither can be opened.
fn open_nothing() -> RawFd {
    // SAFETY: the paths end with a zero byte, and live as long as the program.
    unsafe {
        match libc::open(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC) {
            number if number >= 0 => number,
            _ => libc::open(c"/".as_ptr(), libc::O_RDONLY | libc::O_CLOEXEC),
        }
    }
}
