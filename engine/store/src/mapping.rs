//! Memory that several processes map: a file without a name (memfd), whose size is sealed.
//!
//! The system frees it when the last process has unmapped and closed it, however they end. A forked
//! child keeps neither the mapping nor the descriptor.
//!
//! The file of a segment is large and sparse. Each process maps only its start, and maps it again
//! when it needs more. Only the part in use is accessible, since `mlockall` gives memory to all
//! that is.
#![allow(unsafe_code)]

use std::ffi::c_void;
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::mman::{MapFlags, ProtFlags, mmap, mprotect};
use nix::sys::resource::{Resource, getrlimit};
use quorate_forks::{Descriptor, UnsharedMemory};

use crate::pages::{Pages, address_limit_bytes};
use crate::segment::SEGMENT_MAX_BYTES;
use crate::shortage;

pub(crate) use system::is_mapped_for_writing;

/// A file gets huge pages only where it is mapped at a multiple of their size.
pub(crate) const HUGE_BYTES: usize = 2 << 20;

/// The fewest addresses to leave for the rest of the program, which ends if it cannot allocate.
pub(crate) const SPARE_BYTES: usize = 4 << 20;

const WRITABLE: ProtFlags = ProtFlags::PROT_READ.union(ProtFlags::PROT_WRITE);

/// What the processes may do that did not create the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Others {
    Read,
    Write,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Mapping {
    start: NonNull<c_void>,
    bytes: NonZeroUsize,
    /// What this process may do with the accessible part.
    rights: ProtFlags,
    accessible_bytes: AtomicUsize,
    file_bytes: usize,
    /// Only its creator keeps it open.
    file: Option<Arc<Descriptor>>,
    /// The addresses, which are unmapped last; none after [`Mapping::release`].
    pages: Mutex<Option<(UnsharedMemory, Pages)>>,
}

// SAFETY: it only owns the addresses. Its users say when their content may be read and written.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// New memory of zeros, which this process can write after [`Mapping::allow`]. Pages come with
    /// their first use.
    pub(crate) fn create(bytes: usize, others: Others) -> io::Result<Mapping> {
        let mapping = Mapping::of_own(new_file(bytes)?, bytes, others)?;
        if others == Others::Read {
            system::refuse_writers(mapping.file());
        }
        Ok(mapping)
    }

    /// As [`Mapping::create`], at the start of a file for the largest segment that `ulimit -f`
    /// allows. Its creator must be able to map it again, so only their mappings keep others from
    /// writing.
    pub(crate) fn create_growing(bytes: usize) -> io::Result<Mapping> {
        let most_bytes = SEGMENT_MAX_BYTES.min(getrlimit(Resource::RLIMIT_FSIZE)?.0);
        let file = new_file(usize::try_from(most_bytes).unwrap_or(0).max(bytes))?;
        Mapping::of_own(file, bytes, Others::Read)
    }

    /// The first `bytes` of the same memory, at other addresses. Only for the creator.
    pub(crate) fn again(&self, bytes: usize) -> io::Result<Mapping> {
        Mapping::of_own(Arc::clone(self.file()), bytes, Others::Read)
    }

    fn of_own(file: Arc<Descriptor>, bytes: usize, others: Others) -> io::Result<Mapping> {
        let mapping = Mapping::map(&file, bytes, others, WRITABLE)?;
        Ok(Mapping { file: Some(file), ..mapping })
    }

    /// At most `bytes` of the memory that another process has created, to be used after
    /// [`Mapping::allow`].
    pub(crate) fn open(file: &Descriptor, bytes: usize, others: Others) -> io::Result<Mapping> {
        system::expect_sealed(file)?; // else it could shrink, and a read would raise SIGBUS
        let rights = if others == Others::Write { WRITABLE } else { ProtFlags::PROT_READ };
        Mapping::map(file, bytes, others, rights)
    }

    /// Makes the first `bytes` accessible, or all if it has fewer.
    pub(crate) fn allow(&self, bytes: usize) -> io::Result<()> {
        let bytes = bytes.min(self.bytes.get());
        if bytes > self.accessible_bytes.load(Ordering::Acquire) {
            // SAFETY: inside of the mapping, and it takes no rights away.
            request(bytes, || Ok(unsafe { mprotect(self.start, bytes, self.rights) }?))?;
            self.accessible_bytes.fetch_max(bytes, Ordering::Release);
        }
        Ok(())
    }

    /// Makes the first `bytes` of the file accessible. False if the mapping is too short for that,
    /// or the system refuses.
    #[inline]
    pub(crate) fn shows(&self, bytes: usize) -> bool {
        bytes <= self.accessible_bytes.load(Ordering::Acquire)
            || bytes.min(self.file_bytes) <= self.bytes.get() && self.allow(bytes).is_ok()
    }

    /// Makes all of it accessible.
    pub(crate) fn allow_all(self) -> io::Result<Mapping> {
        self.allow(usize::MAX).map(|()| self)
    }

    fn map(
        file: &Descriptor,
        bytes: usize,
        others: Others,
        rights: ProtFlags,
    ) -> io::Result<Mapping> {
        let file_bytes = nix::sys::stat::fstat(file)?.st_size;
        let file_bytes = usize::try_from(file_bytes).map_err(io::Error::other)?;
        let bytes = NonZeroUsize::new(bytes.min(file_bytes)).ok_or(io::ErrorKind::InvalidInput)?;
        // Each commit reads the first page of every worker's slots. If those were aligned too, they
        // would all compete for one set of the processor's address cache.
        let slack = if others == Others::Read { slack_for(bytes.get()) } else { 1 };
        let pages = reserve(bytes.get(), slack)?;
        // SAFETY: the offset is at most the slack.
        let start = unsafe { pages.start().add(pages.start().align_offset(slack)) }.cast();
        // SAFETY: the guard is dropped before the pages. Users of a mapping refuse forked children.
        let unshared = unsafe { UnsharedMemory::new(start, bytes.get()) };
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_FIXED;
        request(bytes.get(), || {
            // SAFETY: it replaces only the addresses that were reserved just now.
            Ok(unsafe { mmap(Some(start.addr()), bytes, ProtFlags::PROT_NONE, flags, file, 0) }?)
        })?;
        let (accessible_bytes, pages) = (AtomicUsize::new(0), Mutex::new(Some((unshared, pages))));
        let mapping =
            Mapping { start, bytes, rights, accessible_bytes, file_bytes, file: None, pages };
        mapping.advise(0..bytes.get(), system::NO_DUMP); // a dump would touch every page
        Ok(mapping)
    }

    fn advise(&self, range: Range<usize>, advice: i32) {
        assert!(range.end <= self.bytes.get(), "{range:?} of {} bytes", self.bytes);
        // SAFETY: inside of the mapping, and no caller gives advice that changes a byte.
        unsafe {
            nix::libc::madvise(self.start.as_ptr().byte_add(range.start), range.len(), advice)
        };
    }

    pub(crate) fn start(&self) -> NonNull<u8> {
        self.start.cast()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) fn file_bytes(&self) -> usize {
        self.file_bytes
    }

    /// Only for the creator.
    #[inline]
    pub(crate) fn file(&self) -> &Arc<Descriptor> {
        self.file.as_ref().expect("this process created the mapping")
    }

    /// Makes sure that the first use of these bytes raises no SIGBUS.
    pub(crate) fn promise(&self, range: Range<usize>) -> io::Result<()> {
        request(range.len(), || system::promise(self.file(), range))
    }

    /// Asks for a huge page at each multiple of [`HUGE_BYTES`] in the range. Linux gives shared
    /// memory none by itself, and reads take a third longer without them.
    pub(crate) fn make_huge(&self, range: Range<usize>) {
        let starts = (range.start.next_multiple_of(HUGE_BYTES)..range.end).step_by(HUGE_BYTES);
        for start in starts.filter(|start| start + HUGE_BYTES <= self.bytes.get()) {
            // An empty range would be refused.
            if system::allocate(self.file(), start..start + 1).is_ok() {
                self.advise(start..start + HUGE_BYTES, system::COLLAPSE);
            }
        }
    }

    /// False where the system may refuse a page at its first use, which raises SIGBUS.
    pub(crate) fn can_make_holes() -> bool {
        !crate::machine::is_strict()
    }

    /// Gives the memory of whole pages back, in all processes. False if the system refuses.
    ///
    /// # Safety
    ///
    /// These are whole pages, and no process refers to them: they become zeros.
    pub(crate) unsafe fn make_hole(&self, range: Range<usize>) -> bool {
        assert!(range.end <= self.bytes.get(), "{range:?} of {} bytes", self.bytes);
        // SAFETY: inside of the mapping, and the caller's promise.
        let start = unsafe { self.start.as_ptr().byte_add(range.start) };
        // SAFETY: as above.
        unsafe { nix::libc::madvise(start, range.len(), system::HOLE) == 0 }
    }

    /// Gives the memory and its addresses up.
    ///
    /// # Safety
    ///
    /// From now on the mapping is only dropped.
    pub(crate) unsafe fn release(&self) {
        self.pages.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// The addresses that a segment needs for its alignment.
fn slack_for(bytes: usize) -> usize {
    if bytes > HUGE_BYTES { HUGE_BYTES } else { 1 }
}

/// Fails unless a mapping of `bytes` would leave `spare_bytes` of addresses.
pub(crate) fn expect_addresses(bytes: usize, spare_bytes: usize) -> io::Result<()> {
    reserve(bytes, slack_for(bytes) + spare_bytes).map(drop)
}

fn reserve(bytes: usize, more_bytes: usize) -> io::Result<Pages> {
    Pages::reserve(bytes.saturating_add(more_bytes)).map_err(|error| refusal(bytes, error))
}

fn request<T>(bytes: usize, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    shortage::ask().and_then(|()| call()).map_err(|error| refusal(bytes, error))
}

/// Names the limit behind a lack of memory, which the system's own message does not.
#[cold]
pub(crate) fn refusal(bytes: usize, error: io::Error) -> io::Error {
    use io::ErrorKind::{OutOfMemory, StorageFull, WouldBlock};
    let limit = match (error.kind(), address_limit_bytes()) {
        (WouldBlock, _) => "`ulimit -l` is too low for `mlockall`".to_owned(),
        (OutOfMemory, Some(limit)) => format!("`ulimit -v` allows this process {limit} in all"),
        (OutOfMemory | StorageFull, _) => "see vm.overcommit_memory and vm.max_map_count".into(),
        _ => return error,
    };
    let text = format!("the operating system refused {bytes} bytes of memory ({limit})");
    io::Error::new(OutOfMemory, text)
}

/// Refuses a size beyond the limit for files, at which the system would end the process by SIGXFSZ.
pub(crate) fn expect_file_size(bytes: u64) -> io::Result<()> {
    let (limit, _) = getrlimit(Resource::RLIMIT_FSIZE)?;
    if limit < bytes {
        let text = format!(
            "shared memory counts as a file of {bytes} bytes, but `ulimit -f` allows only {limit}"
        );
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(())
}

fn new_file(bytes: usize) -> io::Result<Arc<Descriptor>> {
    expect_file_size(bytes as u64)?;
    let file = request(bytes, system::create)?;
    nix::unistd::ftruncate(&file, bytes.try_into().map_err(io::Error::other)?)?;
    system::seal(&file)?;
    Ok(Arc::new(file))
}

#[cfg(target_os = "linux")]
mod system {
    use nix::fcntl::{FallocateFlags, FcntlArg, SealFlag, fallocate, fcntl};
    use nix::sys::memfd::{MFdFlags, memfd_create};

    use super::{Descriptor, Range, io};

    pub(super) const NO_DUMP: i32 = nix::libc::MADV_DONTDUMP;
    pub(super) const HOLE: i32 = nix::libc::MADV_REMOVE;
    /// `MADV_COLLAPSE`, from Linux 6.1 on.
    pub(super) const COLLAPSE: i32 = 25;

    pub(super) fn create() -> io::Result<Descriptor> {
        let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
        quorate_forks::reserve_stdio();
        Ok(Descriptor::new(memfd_create(c"quorate", flags)?))
    }

    pub(super) fn seal(file: &Descriptor) -> io::Result<()> {
        fcntl(file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_GROW))?;
        Ok(())
    }

    pub(super) fn refuse_writers(file: &Descriptor) {
        // Before Linux 5.1 this is refused, and only the rights of their mappings stop others.
        let _ = fcntl(file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_FUTURE_WRITE));
    }

    pub(super) fn expect_sealed(file: &Descriptor) -> io::Result<()> {
        match fcntl(file, FcntlArg::F_GET_SEALS)? & SealFlag::F_SEAL_SHRINK.bits() {
            0 => Err(io::Error::other("the size of the shared memory is not sealed")),
            _ => Ok(()),
        }
    }

    /// True while some process has the file mapped for writing. Once false, it stays so: the system
    /// accepts this seal only when no such mapping is left.
    pub(crate) fn is_mapped_for_writing(file: &Descriptor) -> bool {
        fcntl(file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_WRITE)).is_err()
    }

    pub(super) fn allocate(file: &Descriptor, range: Range<usize>) -> io::Result<()> {
        loop {
            match fallocate(file, FallocateFlags::empty(), range.start as _, range.len() as _) {
                Err(nix::Error::EINTR) => {}
                result => return Ok(result?),
            }
        }
    }

    /// Only a system that promises no more memory than it has refuses a page at its first use.
    /// Elsewhere, allocating ahead would take memory that may never be needed.
    pub(super) fn promise(file: &Descriptor, range: Range<usize>) -> io::Result<()> {
        let is_needed = crate::machine::is_strict() && !range.is_empty();
        if is_needed { allocate(file, range) } else { Ok(()) }
    }
}

/// No memory can be created or opened here, so the other functions are never called.
#[cfg(not(target_os = "linux"))]
mod system {
    use super::{Descriptor, Range, io};

    pub(super) use {self::allocate as promise, nix::libc::MADV_NORMAL as COLLAPSE};
    pub(super) const NO_DUMP: i32 = COLLAPSE;
    pub(super) const HOLE: i32 = COLLAPSE;

    pub(super) fn create() -> io::Result<Descriptor> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "sharing memory with workers needs Linux"))
    }

    pub(super) fn refuse_writers(_: &Descriptor) {}

    pub(super) fn seal(file: &Descriptor) -> io::Result<()> {
        expect_sealed(file)
    }

    pub(super) fn expect_sealed(_: &Descriptor) -> io::Result<()> {
        create().map(drop)
    }

    pub(crate) fn is_mapped_for_writing(_: &Descriptor) -> bool {
        true
    }

    pub(super) fn allocate(file: &Descriptor, _: Range<usize>) -> io::Result<()> {
        expect_sealed(file)
    }
}
