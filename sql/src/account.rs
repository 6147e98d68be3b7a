//! The memory that a thread has taken for the allowance that it works for.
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

/// SQLite gets no memory below this depth of the stack. Its deepest expression needs half of it.
pub(crate) const DEPTH_BYTES_MAX: usize = 2 << 20;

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

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.0 = ACCOUNT.take().map_or(0, |account| account.used_bytes);
    }
}

/// Charges the memory of `work` to `used_bytes`.
pub(crate) fn within<R>(used_bytes: &mut u64, limit_bytes: u64, work: impl FnOnce() -> R) -> R {
    ACCOUNT.set(Some(Account {
        used_bytes: *used_bytes,
        limit_bytes,
        stack_start: stack_position(),
    }));
    let _entered = Entered(used_bytes);
    work()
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

/// True inside of [`within`].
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
