//! Shared mappings that a forked child does not keep.
//!
//! A child that kept one could write into its parent's memory, and would keep that memory after the
//! parent's end. The child gets private zeros in its place: its copies of the parent's objects will
//! unmap the range, so it must not be given out again.
#![allow(unsafe_code)]

use std::ffi::c_void;
use std::ptr::{NonNull, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::SeqCst};

use nix::libc;

use crate::{PLACES, register_handlers};

/// Larger ranges are not writable in the child, since a system may count writable memory as used.
const WRITABLE_BYTES_MAX: usize = 3 << 19;

/// Grows and never shrinks, as the table of descriptors.
struct Table {
    places: [Place; PLACES],
    more: OnceLock<Box<Table>>,
}

/// Taken while `bytes` is not 0, and valid while `start` is not null.
#[derive(Debug)]
struct Place {
    start: AtomicPtr<c_void>,
    bytes: AtomicUsize,
}

static TABLE: Table = Table::new();

impl Place {
    const fn free() -> Place {
        Place { start: AtomicPtr::new(null_mut()), bytes: AtomicUsize::new(0) }
    }
}

impl Table {
    const fn new() -> Table {
        Table { places: [const { Place::free() }; PLACES], more: OnceLock::new() }
    }
}

/// While this guard lives, a forked child finds zeros in place of a range of memory. It can write
/// there if the range has at most 1.5 MiB.
#[derive(Debug)]
pub struct UnsharedMemory(&'static Place);

impl UnsharedMemory {
    /// Registers a range, which need not be shared yet.
    ///
    /// # Safety
    ///
    /// The range begins at a page, and the caller keeps it mapped until the guard is dropped. A
    /// child must not rely on its content.
    pub unsafe fn new(start: NonNull<c_void>, bytes: usize) -> UnsharedMemory {
        assert!(bytes > 0, "an empty range");
        register_handlers();
        let mut table = &TABLE;
        loop {
            let takes =
                |place: &&Place| place.bytes.compare_exchange(0, bytes, SeqCst, SeqCst).is_ok();
            if let Some(place) = table.places.iter().find(takes) {
                place.start.store(start.as_ptr(), SeqCst);
                return UnsharedMemory(place);
            }
            table = table.more.get_or_init(|| Box::new(Table::new()));
        }
    }
}

impl Drop for UnsharedMemory {
    fn drop(&mut self) {
        self.0.start.store(null_mut(), SeqCst);
        self.0.bytes.store(0, SeqCst);
    }
}

/// Runs in the child before `fork` returns there.
pub(crate) fn replace_all() {
    let tables = std::iter::successors(Some(&TABLE), |table| table.more.get().map(|more| &**more));
    for place in tables.flat_map(|table| &table.places) {
        let (start, bytes) = (place.start.swap(null_mut(), SeqCst), place.bytes.load(SeqCst));
        if start.is_null() {
            continue;
        }
        let rights =
            libc::PROT_READ | if bytes <= WRITABLE_BYTES_MAX { libc::PROT_WRITE } else { 0 };
        let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
        // SAFETY: the range is mapped and nothing here relies on its content, said the caller of
        // `new`. Both are plain system calls. A child that could reach its parent's memory ends.
        unsafe {
            if libc::mmap(start, bytes, rights, flags, -1, 0) == libc::MAP_FAILED {
                libc::abort();
            }
        }
    }
}
