//! Keeps a new thread from taking the last addresses of a process under `ulimit -v`.
//!
//! glibc gives each thread an arena of 64 MiB, at a multiple of 64 MiB. It cuts that out of 128
//! MiB, which leaves enough. With fewer addresses it maps just 64 MiB, at each allocation, and
//! keeps them if they happen to be aligned, as they always are below another arena. So a program
//! that runs under 64 MiB would be left with nothing under 90 or 155.
//!
//! The allocator's settings are the program's. Instead, while an arena would leave too little, a
//! few single pages are reserved as *guards*. The system puts each mapping into the highest gap
//! that fits: small ones between the guards, and one of 64 MiB below the last, off its alignment.
#![allow(unsafe_code)] // maps and unmaps addresses that are never accessed

use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering::SeqCst};

use nix::libc;

const ARENA_BYTES: usize = 64 << 20;

/// An arena must leave this much, as it does when glibc cuts it out of twice its size.
const LEFT_BYTES: usize = ARENA_BYTES;

/// Fits into each gap that an arena fits into, even if the system pads it for huge pages.
const PROBE_BYTES: usize = ARENA_BYTES - (4 << 20);

/// Null where there is none. Some end up in the gaps between older arenas.
static GUARDS: [AtomicPtr<c_void>; 16] = [const { AtomicPtr::new(null_mut()) }; 16];

/// Sets or removes the guards before a thread starts, which will find `free_bytes` of addresses.
pub(crate) fn guard(free_bytes: u64) {
    if cfg!(not(all(target_os = "linux", target_env = "gnu"))) {
        return;
    }
    let is_scarce = free_bytes < (ARENA_BYTES + LEFT_BYTES) as u64;
    for guard in GUARDS.iter().filter(|guard| guard.load(SeqCst).is_null() == is_scarce) {
        let old = guard.swap(if is_scarce { new_guard() } else { null_mut() }, SeqCst);
        if !old.is_null() {
            // SAFETY: `new_guard` mapped this page, and only this thread got it from its slot.
            unsafe { libc::munmap(old, 1) };
        }
    }
}

/// Reserves a page in the gap where an arena would go; null if there is no room for an arena.
fn new_guard() -> *mut c_void {
    const QUARTER: usize = ARENA_BYTES / 4;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: the mapping takes the place of nothing, and only parts of it are unmapped: the offset
    // is a number of pages, and at most three quarters of an arena.
    unsafe {
        let probe = libc::mmap(null_mut(), PROBE_BYTES, libc::PROT_NONE, flags, -1, 0);
        if probe == libc::MAP_FAILED {
            return null_mut();
        }
        let offset = match probe.addr() % ARENA_BYTES {
            within if (QUARTER..3 * QUARTER).contains(&within) => 0,
            within => (ARENA_BYTES + 2 * QUARTER - within) % ARENA_BYTES,
        };
        let end = offset + libc::sysconf(libc::_SC_PAGESIZE) as usize;
        if offset > 0 {
            libc::munmap(probe, offset);
        }
        libc::munmap(probe.byte_add(end), PROBE_BYTES - end);
        probe.byte_add(offset)
    }
}
