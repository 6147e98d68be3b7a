//! The memory of one session in a process that runs the statements of many callers.
//!
//! SQLite has one heap limit for the process. So its allocator is wrapped, and charges each block
//! to the allowance that the calling thread works for. The meters of `memory` do the same.
//!
//! The allocator also guards the stack. SQLite follows a chain of views or of `WITH` tables to any
//! depth, and allocates at each level. So a refusal ends the statement before the stack overflows,
//! which would end the process.
//!
//! A refusal also ends a compilation that is interrupted. Most of SQLite's passes over a statement
//! never call the progress handler, but they allocate.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use crate::interrupt::Interrupt;
use crate::memory::{self, LIMIT_MIN_BYTES, Meter};
use crate::{Error, ErrorKind, status};

/// One session may take this part of the process's limit.
const SHARES: u64 = 4;

/// SQLite gets no memory below this depth of the stack. Its deepest expression needs half of it.
const DEPTH_BYTES_MAX: usize = 2 << 20;

/// A limit on the memory that a session takes for its statements, writes and temporary tables.
#[derive(Default)]
pub struct Allowance {
    used_bytes: u64,
    held: Meter,
}

/// The allowance that a thread works for.
#[derive(Clone, Copy)]
struct Account {
    used_bytes: u64,
    limit_bytes: u64,
    /// The address of the stack at which the work began.
    stack_start: usize,
}

thread_local! {
    static ACCOUNT: Cell<Option<Account>> = const { Cell::new(None) };
    /// The interrupt of the session that compiles in this thread.
    static COMPILING: RefCell<Option<Arc<Interrupt>>> = const { RefCell::new(None) };
}

/// Takes the account from the thread again, also after a panic.
struct Entered<'a>(&'a mut u64);

impl Allowance {
    /// The stack that a thread needs for [`Allowance::within`]. SQLite's later passes over a
    /// statement take more for each level than the one that is guarded.
    pub const STACK_BYTES: usize = 16 * DEPTH_BYTES_MAX;

    /// Puts allowances in force for SQLite's heap. Call it before any other thread can use SQLite.
    /// False if the process has used SQLite already.
    pub fn install() -> bool {
        status::wrap_allocator()
    }

    /// The limit of each allowance.
    pub fn limit_bytes() -> u64 {
        memory::start();
        (memory::limit_bytes() / SHARES).max(LIMIT_MIN_BYTES)
    }

    /// The error of a statement that needs more.
    pub fn exceeded() -> Error {
        let message = format!(
            "statement cancelled: it needs more memory than the node allows (at most {} MiB). \
             Process fewer rows at a time, or first run PRAGMA memory_limit = 0, which moves the \
             session to a copy of the data",
            Allowance::limit_bytes() >> 20
        );
        Error::new(ErrorKind::Memory, message)
    }

    /// Charges the memory of `work` to this allowance. Every use of the session belongs in here.
    pub fn within<R>(&mut self, work: impl FnOnce() -> R) -> R {
        ACCOUNT.set(Some(Account {
            used_bytes: self.used_bytes,
            limit_bytes: Allowance::limit_bytes(),
            stack_start: stack_position(),
        }));
        let _entered = Entered(&mut self.used_bytes);
        work()
    }

    /// Counts a result that waits for its caller against the limit of the process, in place of the
    /// result before. It is never refused, since its statement may have committed.
    pub fn hold(&mut self, bytes: usize) {
        self.held = Meter::default();
        let _ = self.held.add(bytes as u64);
    }
}

impl std::fmt::Debug for Allowance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Allowance").field("used_bytes", &self.used_bytes).finish_non_exhaustive()
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.0 = ACCOUNT.take().map_or(0, |account| account.used_bytes);
    }
}

/// Runs `compile`, for which an allowance has no room once the interrupt is due.
pub(crate) fn interruptible<R>(interrupt: Arc<Interrupt>, compile: impl FnOnce() -> R) -> R {
    struct Compiling;
    impl Drop for Compiling {
        fn drop(&mut self) {
            COMPILING.set(None);
        }
    }
    COMPILING.set(Some(interrupt));
    let _compiling = Compiling;
    compile()
}

/// True inside of [`Allowance::within`].
pub(crate) fn is_in_force() -> bool {
    ACCOUNT.get().is_some()
}

/// Whether this thread may take so many more bytes.
#[inline]
pub(crate) fn has_room(bytes: u64) -> bool {
    ACCOUNT.get().is_none_or(|account| {
        account.used_bytes.saturating_add(bytes) <= account.limit_bytes
            && account.stack_start.abs_diff(stack_position()) <= DEPTH_BYTES_MAX
            && !COMPILING.with_borrow(|it| it.as_deref().is_some_and(Interrupt::is_due))
    })
}

/// Notes memory that this thread has taken or, with a negative number, given back.
#[inline]
pub(crate) fn charge(bytes: i64) {
    if let Some(mut account) = ACCOUNT.get() {
        account.used_bytes = account.used_bytes.saturating_add_signed(bytes);
        ACCOUNT.set(Some(account));
    }
}

#[inline]
fn stack_position() -> usize {
    let local = 0_u8;
    std::hint::black_box(&raw const local).addr()
}
