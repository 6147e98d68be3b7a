//! The allocator of the program `quorate`.
//!
//! A busy ZooKeeper server spends a sixth of its time in the C library's allocator, so it usually
//! is mimalloc. But that takes memory in steps of up to 1 GiB, which `ulimit -v` and `ulimit -d`
//! count in full. Under a low limit it would leave nothing for the data.
#![allow(unsafe_code)] // the trait of allocators is unsafe

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::LazyLock;

use mimalloc::MiMalloc;

/// From this limit on, a step of mimalloc is an eighth at most.
const AMPLE_BYTES: u64 = 8 << 30;

/// Decided by the first allocation, so it must not allocate.
static IS_LIMITED: LazyLock<bool> = LazyLock::new(|| {
    let is_limited = quorate::forks::limits::limit_bytes().is_some_and(|it| it < AMPLE_BYTES);
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if is_limited {
        // SAFETY: it takes two numbers, and no other thread runs yet. Each further arena would
        // reserve 64 MiB.
        unsafe { nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1) };
    }
    // Huge pages would inflate its heap. Its feature `no_thp` is of no use, because that disables
    // them for the whole process, and so for the store and for child processes.
    mimalloc::option_set_enabled(mimalloc::sys::mi_option_allow_thp, false);
    is_limited
});

#[global_allocator]
static ALLOCATOR: Chosen = Chosen;

struct Chosen;

macro_rules! pass_on {
    ($name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?) => {
        #[inline(never)]
        unsafe fn $name(&self, $($argument: $kind),*) $(-> $result)? {
            // SAFETY: the caller's promises hold for the allocator that has served all its calls.
            unsafe {
                match *IS_LIMITED {
                    true => System.$name($($argument),*),
                    false => MiMalloc.$name($($argument),*),
                }
            }
        }
    };
}

// SAFETY: the choice never changes, so every call goes to the same correct allocator.
unsafe impl GlobalAlloc for Chosen {
    pass_on!(alloc(layout: Layout) -> *mut u8);
    pass_on!(alloc_zeroed(layout: Layout) -> *mut u8);
    pass_on!(realloc(old: *mut u8, layout: Layout, bytes: usize) -> *mut u8);
    pass_on!(dealloc(old: *mut u8, layout: Layout));
}
