//! The memory budget: every limit that follows the memory of the machine or container.
//!
//! | share of the memory | use |
//! | --- | --- |
//! | a third | records (two thirds of a segment of one half; see `room`) |
//! | a third | one more copy of them: old versions, or an image on its way here |
//! | a sixteenth each | the history, the kept log, and the queues to peers, guests and the disk |
//! | an eighth, more while the records leave room | the log behind an image that is being sent |
//!
//! The log and the queues hold the same entries by reference, so their shares overlap. From 1 GiB
//! on the sixteenths are constants. This module only computes; each owner keeps its own limit.
//!
//! For buffers and background work, `ulimit -v` and `ulimit -d` count as the memory if lower.

use std::sync::LazyLock;

use quorate_forks::limits;

/// The size of a buffer on a machine with memory to spare.
const BUFFER_BYTES_MAX: u64 = 64 << 20;

/// The smallest buffer: eight windows of the default size.
const BUFFER_BYTES_MIN: u64 = 8 << 20;

/// The log behind an image may always take this much.
const TRANSFER_LOG_BYTES_MIN: u64 = 32 << 20;

/// The limits for one amount of memory. See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    memory_bytes: u64,
    /// The part of it that the limits of the process allow.
    usable_bytes: u64,
}

impl MemoryBudget {
    /// The budget of a machine with memory to spare.
    pub const UNLIMITED: MemoryBudget = MemoryBudget::of(u64::MAX);

    /// The budget of a machine or container with this much memory.
    pub const fn of(memory_bytes: u64) -> MemoryBudget {
        MemoryBudget { memory_bytes, usable_bytes: memory_bytes }
    }

    /// The budget of this process. The system is asked once.
    pub fn of_machine() -> MemoryBudget {
        static BUDGET: LazyLock<MemoryBudget> = LazyLock::new(|| {
            let memory_bytes = quorate_store::memory_bytes().unwrap_or(u64::MAX);
            let usable_bytes = limits::limit_bytes().unwrap_or(u64::MAX).min(memory_bytes);
            MemoryBudget { memory_bytes, usable_bytes }
        });
        *BUDGET
    }

    /// True if loading must not buy speed with memory, because the run that wrote the data may have
    /// had little to spare. Asks the system, which takes some microseconds.
    #[doc(hidden)]
    pub fn is_tight() -> bool {
        MemoryBudget::of_machine().buffer_bytes() < BUFFER_BYTES_MAX
            || limits::limit_bytes().is_some()
            || limits::locks_memory()
    }

    /// The memory of the machine or container, bytes; none if the system does not tell.
    pub fn memory_bytes(self) -> Option<u64> {
        (self.memory_bytes != u64::MAX).then_some(self.memory_bytes)
    }

    /// The memory that this process has taken, without mapped files, bytes. Asks the system.
    pub fn resident_bytes() -> Option<u64> {
        quorate_store::resident_bytes()
    }

    /// The default size of the history, of the kept log and of a queue, bytes.
    pub fn buffer_bytes(self) -> u64 {
        (self.usable_bytes / 16).clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX)
    }

    /// The most log that a leader holds for the receiver of an image of `image_bytes`. The state
    /// and its old version for the image come first.
    pub fn transfer_log_bytes(self, image_bytes: u64) -> u64 {
        let left = (self.usable_bytes / 4 * 3).saturating_sub(image_bytes.saturating_mul(2));
        left.max(self.usable_bytes / 8).max(TRANSFER_LOG_BYTES_MIN)
    }

    /// True if this process has taken more than half of the memory. Background work that holds an
    /// old version must then finish at once. Asks the system, which takes some microseconds.
    pub fn is_short(self) -> bool {
        quorate_store::resident_bytes().is_some_and(|bytes| bytes > self.usable_bytes / 2)
    }

    /// True if a `ulimit` leaves so little that a buffer which grows by `more_bytes` could end the
    /// process. Asks the system, which takes some microseconds.
    #[doc(hidden)]
    pub fn is_nearly_spent(more_bytes: u64) -> bool {
        let least_bytes = |limit: u64| (limit / 24).clamp(3 << 20, 48 << 20);
        limits::limit_bytes()
            .and_then(|limit| Some(limits::free_bytes()? < least_bytes(limit) + more_bytes))
            .unwrap_or(false)
    }

    /// True if a `ulimit` makes the allocator refuse `bytes` now.
    pub(crate) fn is_denied(bytes: u64) -> bool {
        // Without `black_box` the compiler would remove the allocation.
        let is_refused = || {
            let mut probe = Vec::<u8>::new();
            let is_refused = probe.try_reserve_exact(bytes as usize).is_err();
            std::hint::black_box(probe);
            is_refused
        };
        MemoryBudget::is_nearly_spent(bytes) && is_refused()
    }

    /// The most that records and their old versions should take together.
    pub(crate) fn versions_bytes(self) -> u64 {
        self.memory_bytes / 3 * 2
    }

    /// The same while checkpoints, backups or state transfers keep old versions.
    pub(crate) fn background_bytes(self) -> u64 {
        self.memory_bytes / 4 * 3
    }

    /// The most that the history takes for its newest transactions, if they are very large.
    pub(crate) fn history_burst_bytes(self) -> u64 {
        (self.usable_bytes / 16).max(BUFFER_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn buffers_shrink_below_one_gibibyte_only() {
        for (memory, buffer) in [(0, 8), (128, 8), (256, 16), (512, 32), (1024, 64), (1 << 20, 64)]
        {
            assert_eq!(MemoryBudget::of(memory * MIB).buffer_bytes(), buffer * MIB);
        }
        assert_eq!(MemoryBudget::UNLIMITED.buffer_bytes(), 64 * MIB);
    }

    #[test]
    fn a_full_leader_that_sends_an_image_fits_its_memory() {
        for memory in [256, 300, 512, 1024, 4096, 65_536].map(|mebibytes| mebibytes * MIB) {
            let budget = MemoryBudget::of(memory);
            for state in [0, memory / 10, memory / 2 / 100 * 65] {
                let all = 2 * state + budget.transfer_log_bytes(state) + budget.buffer_bytes();
                assert!(all <= memory / 8 * 7, "{all} of {memory} bytes for a state of {state}");
            }
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn memory_is_short_by_the_size_of_the_process() {
        assert!(MemoryBudget::of(4096).is_short());
        assert!(!MemoryBudget::UNLIMITED.is_short());
    }
}
