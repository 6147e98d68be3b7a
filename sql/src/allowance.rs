//! The memory of one session in a process that runs the statements of many callers.
//!
//! `account` counts it while a thread works for the session, and `memory` has its limit.

use crate::account::{self, DEPTH_BYTES_MAX};
use crate::memory::{self, Meter};
use crate::{Error, status};

/// A limit on the memory that a session takes for its statements, writes and temporary tables.
#[derive(Default)]
pub struct Allowance {
    used_bytes: u64,
    held: Meter,
}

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
        memory::allowance_bytes()
    }

    /// The error of a statement that needs more.
    pub fn exceeded() -> Error {
        memory::allowance_exceeded()
    }

    /// Charges the memory of `work` to this allowance. Every use of the session belongs in here.
    pub fn within<R>(&mut self, work: impl FnOnce() -> R) -> R {
        account::within(&mut self.used_bytes, Allowance::limit_bytes(), work)
    }

    /// Counts a result that waits for its caller against the limit of the process, in place of the
    /// result before. It is never refused, since its statement may have committed.
    pub fn hold(&mut self, bytes: usize) {
        self.held = Meter::default();
        self.hold_more(bytes);
    }

    /// Adds to the last [`Allowance::hold`]. False if the process has no room for that.
    pub fn hold_more(&mut self, bytes: usize) -> bool {
        self.held.add(bytes as u64).is_ok()
    }
}

impl std::fmt::Debug for Allowance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Allowance").field("used_bytes", &self.used_bytes).finish_non_exhaustive()
    }
}
