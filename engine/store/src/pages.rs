//! The memory of a segment: a range of addresses that is reserved at once, and made usable from its
//! start as needed.
//!
//! ```text
//!   | opened: may be read and written | reserved: addresses and nothing else          |
//!     touched pages have memory
//! ```
//!
//! Systems that promise no more memory than they have (`vm.overcommit_memory=2`, `ulimit -d`) count
//! all that may be written, touched or not. So most of the range may not be, until it is wanted.
//! And none of it is taken if that would leave the rest of the program too little: a program that
//! gets no memory for its own variables is ended.
//!
//! Later pages are huge ones where the system has them, which spares a third of each miss of the
//! cache. The first touch of one takes all of it, so small databases have none.
#![allow(unsafe_code)]

#[cfg(miri)]
pub(crate) use interpreted::Pages;
#[cfg(not(miri))]
pub(crate) use mapped::Pages;

/// The most addresses that this process may use, bytes; none if there is no limit. It counts
/// reserved ones, too.
pub fn address_limit_bytes() -> Option<u64> {
    #[cfg(all(target_os = "linux", not(miri)))]
    {
        use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
        let limit = getrlimit(Resource::RLIMIT_AS).ok().map(|(soft, _)| soft);
        limit.filter(|limit| *limit != RLIM_INFINITY)
    }
    #[cfg(not(all(target_os = "linux", not(miri))))]
    None
}

/// The memory of the machine, bytes; none if the system does not tell.
pub(crate) fn physical_bytes() -> Option<u64> {
    #[cfg(all(any(target_os = "linux", target_os = "macos"), not(miri)))]
    {
        use nix::libc::{_SC_PAGESIZE, _SC_PHYS_PAGES, sysconf};
        // SAFETY: `sysconf` takes a number and touches no memory of ours. nix wraps this question
        // for Linux only.
        let ask = |name| u64::try_from(unsafe { sysconf(name) }).ok().filter(|value| *value > 0);
        ask(_SC_PHYS_PAGES)?.checked_mul(ask(_SC_PAGESIZE)?)
    }
    #[cfg(not(all(any(target_os = "linux", target_os = "macos"), not(miri))))]
    None
}

/// Whether a contiguous range of `bytes` addresses is free. On some machines a process has only 256
/// GiB of addresses.
pub fn has_addresses(bytes: u64) -> bool {
    usize::try_from(bytes).is_ok_and(|bytes| Pages::reserve(bytes).is_ok())
}

#[cfg(not(miri))]
mod mapped {
    use std::ffi::c_void;
    use std::io;
    use std::num::NonZeroUsize;
    use std::ops::Range;
    use std::ptr::NonNull;
    use std::sync::LazyLock;

    use nix::libc::{_SC_PAGESIZE, sysconf};
    use nix::sys::mman::{
        MapFlags, MmapAdvise, ProtFlags, madvise, mmap_anonymous, mprotect, munmap,
    };
    use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};

    const WRITABLE: ProtFlags = ProtFlags::PROT_READ.union(ProtFlags::PROT_WRITE);

    /// See the module.
    #[derive(Debug)]
    pub(crate) struct Pages {
        start: NonNull<c_void>,
        bytes: NonZeroUsize,
        huge: Option<Huge>,
    }

    /// The range for which huge pages were requested.
    #[derive(Clone, Copy, Debug)]
    struct Huge {
        /// From here on.
        from: usize,
        /// Each so long.
        bytes: usize,
    }

    impl Pages {
        /// Reserves `bytes` addresses.
        pub(crate) fn reserve(bytes: usize) -> io::Result<Pages> {
            #[cfg_attr(not(target_os = "linux"), allow(unused_mut))]
            let mut pages = Pages::map(bytes, ProtFlags::PROT_NONE)?;
            #[cfg(target_os = "linux")]
            {
                let huge = super::huge::want(pages.start, bytes);
                pages.huge = huge.map(|(from, bytes)| Huge { from, bytes });
            }
            Ok(pages)
        }

        fn map(bytes: usize, rights: ProtFlags) -> io::Result<Pages> {
            crate::shortage::ask()?;
            let bytes = NonZeroUsize::new(bytes).unwrap_or(NonZeroUsize::MIN);
            let flags = MapFlags::MAP_PRIVATE;
            #[cfg(target_os = "linux")]
            let flags = flags | MapFlags::MAP_NORESERVE;
            // SAFETY: it goes where the system likes, so it takes the place of nothing.
            let start = unsafe { mmap_anonymous(None, bytes, rights, flags) }?;
            Ok(Pages { start, bytes, huge: None })
        }

        /// The first address.
        pub(crate) fn start(&self) -> NonNull<u8> {
            self.start.cast()
        }

        /// Where to stop opening if `bytes` are wanted. A huge page must be open as a whole when it
        /// is touched first, else small ones take its place.
        pub(crate) fn good_end(&self, bytes: usize) -> usize {
            /// Whole pages of any machine.
            const STEP_BYTES: usize = 1 << 20;
            match self.huge {
                Some(huge) if bytes > huge.from => {
                    let start = self.start.addr().get();
                    (start + bytes).next_multiple_of(huge.bytes) - start
                }
                _ => bytes.next_multiple_of(STEP_BYTES),
            }
        }

        /// Lets the first `bytes` be read and written, instead of the first `before`, if the
        /// system would promise `spare` bytes more.
        pub(crate) fn open(&self, before: usize, bytes: usize, spare: usize) -> io::Result<()> {
            assert!(bytes <= self.bytes.get(), "{bytes} bytes of {}", self.bytes);
            Pages::expect_spare(bytes - before, spare)?;
            crate::shortage::ask()?;
            // SAFETY: inside of the mapping, and it takes no rights away.
            unsafe { mprotect(self.start, bytes, WRITABLE) }.map_err(Into::into)
        }

        /// Fails unless the program could allocate `spare` bytes after `more` are opened. Those
        /// have their addresses already, so they must not count against `ulimit -v` again.
        fn expect_spare(more: usize, spare: usize) -> io::Result<()> {
            let is_limited = |(soft, _)| soft != RLIM_INFINITY;
            let counts_opened = crate::machine::is_strict()
                || getrlimit(Resource::RLIMIT_DATA).is_ok_and(is_limited);
            let is_both = counts_opened && super::has_addresses((more + spare) as u64);
            Pages::map(if is_both { more + spare } else { spare }, WRITABLE).map(drop)
        }

        /// The size of a small page, if the system takes memory back when it is told to.
        #[inline]
        pub(crate) fn released_page_bytes() -> Option<usize> {
            // SAFETY: `sysconf` takes a number and touches no memory of ours.
            static BYTES: LazyLock<i64> = LazyLock::new(|| unsafe { sysconf(_SC_PAGESIZE) } as _);
            usize::try_from(*BYTES).ok().filter(|_| cfg!(target_os = "linux"))
        }

        /// Gives the memory of whole pages back. False if the program has locked it.
        ///
        /// # Safety
        ///
        /// These are whole pages, and nothing refers to them: they become zeros.
        pub(crate) unsafe fn release(&self, bytes: Range<usize>) -> bool {
            assert!(bytes.end <= self.bytes.get(), "{bytes:?} of {}", self.bytes);
            let advice = MmapAdvise::MADV_DONTNEED;
            // SAFETY: inside of the mapping, and the caller's promise.
            unsafe { madvise(self.start.byte_add(bytes.start), bytes.len(), advice) }.is_ok()
        }

        /// Stops or resumes the use of huge pages for the first `bytes`. The system would fill
        /// released pages again in the background, to make huge pages of them.
        pub(crate) fn allow_huge(&self, _is_allowed: bool, _bytes: usize) {
            #[cfg(target_os = "linux")]
            if let Some(Huge { from, .. }) = self.huge.filter(|huge| huge.from < _bytes) {
                use MmapAdvise::{MADV_HUGEPAGE, MADV_NOHUGEPAGE};
                let advice = if _is_allowed { MADV_HUGEPAGE } else { MADV_NOHUGEPAGE };
                let end = self.good_end(_bytes).min(self.bytes.get());
                // SAFETY: inside of the mapping, and it says only how memory is to be given.
                let _ = unsafe { madvise(self.start.byte_add(from), end - from, advice) };
            }
        }
    }

    impl Drop for Pages {
        fn drop(&mut self) {
            // SAFETY: mapped in `map`, and all owners of the segment are gone.
            let unmapped = unsafe { munmap(self.start, self.bytes.get()) };
            debug_assert!(unmapped.is_ok(), "{unmapped:?}");
        }
    }
}

#[cfg(all(target_os = "linux", not(miri)))]
mod huge {
    use std::ffi::c_void;
    use std::ptr::NonNull;
    use std::{fs, sync::OnceLock};

    use nix::sys::mman::{MmapAdvise, madvise};

    /// On most machines.
    const USUAL_BYTES: usize = 2 << 20;

    /// Requests huge pages for a mapping that is large enough. Gives their offset and their size;
    /// none if the system has none.
    pub(super) fn want(start: NonNull<c_void>, bytes: usize) -> Option<(usize, usize)> {
        let huge = page_bytes()?;
        let small = small_bytes(huge);
        let advise = |from: usize, to: usize, advice| {
            // SAFETY: inside of the mapping, and it says only how memory is to be given.
            unsafe { madvise(start.byte_add(from), to - from, advice) }
        };
        if huge > USUAL_BYTES {
            // Some systems give them unasked. If they go on, the database takes more memory.
            let _ = advise(0, small.min(bytes), MmapAdvise::MADV_NOHUGEPAGE);
        }
        let is_given = bytes > 2 * small && advise(small, bytes, MmapAdvise::MADV_HUGEPAGE).is_ok();
        is_given.then_some((small, huge))
    }

    /// How much of a mapping has small pages. Where small pages have 64 KiB, a huge one has 512
    /// MiB: a database must have several times as much before one more does not matter.
    fn small_bytes(huge: usize) -> usize {
        if huge <= USUAL_BYTES { USUAL_BYTES } else { 8 * huge }
    }

    /// How long a huge page is; none if the system has none.
    fn page_bytes() -> Option<usize> {
        /// No data: a setting of the system, which tells it in no other way.
        const SETTING: &str = "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size";
        static BYTES: OnceLock<Option<usize>> = OnceLock::new();
        *BYTES.get_or_init(|| {
            let bytes = fs::read_to_string(SETTING).ok()?.trim().parse().ok();
            bytes.filter(|bytes: &usize| bytes.is_power_of_two())
        })
    }

    #[cfg(test)]
    mod tests {
        #[test]
        fn a_small_database_never_takes_a_huge_page_much_larger_than_itself() {
            for (huge, small) in [(1, 2), (2, 2), (32, 256), (512, 4096)] {
                assert_eq!(super::small_bytes(huge << 20), small << 20);
            }
        }
    }
}

/// An interpreter has no mappings: it gets an ordinary allocation.
#[cfg(miri)]
mod interpreted {
    use std::alloc::Layout;
    use std::io;
    use std::ptr::NonNull;

    /// See the module.
    #[derive(Debug)]
    pub(crate) struct Pages(NonNull<u8>, Layout);

    impl Pages {
        /// An interpreter touches all it allocates.
        const MAX_BYTES: usize = 1 << 20;

        pub(crate) fn reserve(bytes: usize) -> io::Result<Pages> {
            if bytes > Self::MAX_BYTES {
                return Err(io::ErrorKind::OutOfMemory.into()); // `Space` asks for less then
            }
            let layout = Layout::from_size_align(bytes.max(16), 4096).map_err(io::Error::other)?;
            // SAFETY: the size is not 0.
            let start = NonNull::new(unsafe { std::alloc::alloc_zeroed(layout) });
            Ok(Pages(start.ok_or(io::ErrorKind::OutOfMemory)?, layout))
        }

        pub(crate) fn start(&self) -> NonNull<u8> {
            self.0
        }

        pub(crate) fn good_end(&self, bytes: usize) -> usize {
            bytes
        }

        /// All of it can be used from the start.
        pub(crate) fn open(&self, _: usize, _: usize, _: usize) -> io::Result<()> {
            Ok(())
        }

        pub(crate) fn released_page_bytes() -> Option<usize> {
            None
        }

        /// # Safety
        ///
        /// It does nothing.
        pub(crate) unsafe fn release(&self, _: std::ops::Range<usize>) -> bool {
            false
        }

        pub(crate) fn allow_huge(&self, _: bool, _: usize) {}
    }

    impl Drop for Pages {
        fn drop(&mut self) {
            // SAFETY: allocated above with this layout, and the segment has no owner any more.
            unsafe { std::alloc::dealloc(self.0.as_ptr(), self.1) };
        }
    }
}
