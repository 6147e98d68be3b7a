//! Memory that several processes map: a file without a name (memfd), whose size is sealed.
//!
//! The system frees it when the last process has unmapped and closed it, however they end. A forked
//! child keeps neither the mapping nor the descriptor.
//!
//! Only the part in use is accessible, since `mlockall` gives memory to all that is.
#![allow(unsafe_code)]

use std::ffi::c_void;
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

use nix::sys::mman::{MapFlags, ProtFlags, mmap, mmap_anonymous, mprotect};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::uio::{pread, pwrite};
use quorate_forks::{Descriptor, UnsharedMemory};

use crate::pages::Pages;

pub(crate) use system::is_mapped_for_writing;

/// A file gets huge pages only where it is mapped at a multiple of their size.
pub(crate) const HUGE_BYTES: usize = 2 << 20;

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
    /// Only its creator keeps it open.
    file: Option<Mutex<Descriptor>>,
    _unshared: UnsharedMemory,
    /// The addresses, which are unmapped last.
    _pages: Pages,
}

// SAFETY: it only owns the addresses. Its users say when their content may be read and written.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// New memory of zeros, which this process can write after [`Mapping::allow`]. Pages come with
    /// their first use.
    pub(crate) fn create(bytes: usize, others: Others) -> io::Result<Mapping> {
        let (mut mapping, file) = (Mapping::reserve(bytes, others, WRITABLE)?, new_file(bytes)?);
        // SAFETY: the addresses were reserved just now.
        unsafe { mapping.map(&file) }?;
        system::seal(&file, others)?;
        mapping.file = Some(Mutex::new(file));
        Ok(mapping)
    }

    /// The memory of another process's [`Mapping::create`], to be used after [`Mapping::allow`].
    pub(crate) fn open(file: &Descriptor, others: Others) -> io::Result<Mapping> {
        system::expect_sealed(file)?; // else it could shrink, and a read would raise SIGBUS
        let bytes = usize::try_from(nix::sys::stat::fstat(file)?.st_size);
        let rights = if others == Others::Write { WRITABLE } else { ProtFlags::PROT_READ };
        let mapping = Mapping::reserve(bytes.map_err(io::Error::other)?, others, rights)?;
        // SAFETY: the addresses were reserved just now.
        unsafe { mapping.map(file) }?;
        Ok(mapping)
    }

    /// Makes the first `bytes` accessible, or all if it has fewer.
    #[inline]
    pub(crate) fn allow(&self, bytes: usize) -> io::Result<()> {
        let bytes = bytes.min(self.bytes.get());
        if bytes > self.accessible_bytes.load(Ordering::Acquire) {
            // SAFETY: inside of the mapping, and it takes no rights away.
            unsafe { mprotect(self.start, bytes, self.rights) }?;
            self.accessible_bytes.fetch_max(bytes, Ordering::Release);
        }
        Ok(())
    }

    /// Makes all of it accessible.
    pub(crate) fn allow_all(self) -> io::Result<Mapping> {
        self.allow(usize::MAX).map(|()| self)
    }

    fn reserve(bytes: usize, others: Others, rights: ProtFlags) -> io::Result<Mapping> {
        let bytes = NonZeroUsize::new(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        // Each commit reads the first page of every worker's slots. If those were aligned too, they
        // would all compete for one set of the processor's address cache.
        let is_huge = others == Others::Read && bytes.get() > HUGE_BYTES;
        let slack = if is_huge { HUGE_BYTES } else { 1 };
        let pages = Pages::reserve(bytes.get().saturating_add(slack))?;
        // SAFETY: the offset is at most the slack.
        let start = unsafe { pages.start().add(pages.start().align_offset(slack)) }.cast();
        // SAFETY: the guard is dropped before the pages. Users of a mapping refuse forked children.
        let unshared = unsafe { UnsharedMemory::new(start, bytes.get()) };
        Ok(Mapping {
            start,
            bytes,
            rights,
            accessible_bytes: AtomicUsize::new(0),
            file: None,
            _unshared: unshared,
            _pages: pages,
        })
    }

    /// # Safety
    ///
    /// The file has the content that any reference into the mapping relies on.
    unsafe fn map(&self, file: &Descriptor) -> io::Result<()> {
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_FIXED;
        // A segment is accessible up to a huge page or to its end, so the second part is aligned.
        let border = self.accessible_bytes.load(Ordering::Acquire);
        let parts = [(0..border, self.rights), (border..self.bytes.get(), ProtFlags::PROT_NONE)];
        for (part, rights) in parts {
            let Some(bytes) = NonZeroUsize::new(part.len()) else { continue };
            let start = self.start.addr().saturating_add(part.start);
            // SAFETY: it replaces only our own addresses.
            unsafe { mmap(Some(start), bytes, rights, flags, file, part.start as _) }?;
        }
        self.advise(0..self.bytes.get(), system::NO_DUMP); // a dump would touch every page
        Ok(())
    }

    fn advise(&self, range: Range<usize>, advice: i32) {
        assert!(range.end <= self.bytes.get(), "{range:?} of {} bytes", self.bytes);
        // SAFETY: inside of the mapping, and no advice of `system` changes a byte.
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

    /// Only for the creator.
    pub(crate) fn file(&self) -> MutexGuard<'_, Descriptor> {
        let file = self.file.as_ref().expect("this process created the mapping");
        file.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Makes sure that the first use of these bytes raises no SIGBUS.
    pub(crate) fn promise(&self, range: Range<usize>) -> io::Result<()> {
        system::promise(&self.file(), range)
    }

    /// Asks for a huge page at each multiple of [`HUGE_BYTES`] in the range. Linux gives shared
    /// memory none by itself, and reads take a third longer without them.
    pub(crate) fn make_huge(&self, range: Range<usize>) {
        let starts = (range.start.next_multiple_of(HUGE_BYTES)..range.end).step_by(HUGE_BYTES);
        for start in starts.filter(|start| start + HUGE_BYTES <= self.bytes.get()) {
            // An empty range would be refused.
            if system::allocate(&self.file(), start..start + 1).is_ok() {
                self.advise(start..start + HUGE_BYTES, system::COLLAPSE);
            }
        }
    }

    /// Goes on at the same addresses in a copy. The memory that others have mapped never changes
    /// again. An error changes nothing.
    ///
    /// # Safety
    ///
    /// Nothing writes meanwhile, and nothing relies on the bytes from `used` on.
    pub(crate) unsafe fn leave(&self, used: usize, promised: usize) -> io::Result<()> {
        let new = new_file(self.bytes.get())?;
        system::promise(&new, 0..promised)?;
        let (mut buffer, mut done) = (vec![0; 256 << 10], 0);
        while done < used.min(self.bytes.get()) {
            let count = pread(&*self.file(), &mut buffer, done as _)?;
            done += pwrite(&new, &buffer[..count], done as _)?;
        }
        // SAFETY: the copy has the same bytes, and readers see one file or the other.
        if unsafe { self.map(&new) }.and_then(|()| system::seal(&new, Others::Read)).is_err() {
            #[allow(clippy::disallowed_methods, reason = "other threads read these addresses")]
            std::process::abort(); // the kernel is out of memory, and the addresses may be a hole
        }
        *self.file() = new;
        self.make_huge(HUGE_BYTES..used);
        Ok(())
    }

    /// Gives the memory up, and keeps only the addresses.
    ///
    /// # Safety
    ///
    /// Nothing reads or writes it any more.
    pub(crate) unsafe fn release(&self) {
        let flags = MapFlags::MAP_PRIVATE | MapFlags::MAP_FIXED;
        // SAFETY: it replaces only our own addresses. If it fails, the memory goes with the
        // mapping.
        let _ = unsafe {
            mmap_anonymous(Some(self.start.addr()), self.bytes, ProtFlags::PROT_NONE, flags)
        };
    }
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

fn new_file(bytes: usize) -> io::Result<Descriptor> {
    expect_file_size(bytes as u64)?;
    let file = system::create()?;
    nix::unistd::ftruncate(&file, bytes.try_into().map_err(io::Error::other)?)?;
    Ok(file)
}

#[cfg(target_os = "linux")]
mod system {
    use std::sync::LazyLock;

    use nix::fcntl::{FallocateFlags, FcntlArg, SealFlag, fallocate, fcntl};
    use nix::sys::memfd::{MFdFlags, memfd_create};

    use super::{Descriptor, Others, Range, io};

    pub(super) const NO_DUMP: i32 = nix::libc::MADV_DONTDUMP;
    /// `MADV_COLLAPSE`, from Linux 6.1 on.
    pub(super) const COLLAPSE: i32 = 25;

    pub(super) fn create() -> io::Result<Descriptor> {
        let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
        quorate_forks::reserve_stdio();
        Ok(Descriptor::new(memfd_create(c"quorate", flags)?))
    }

    pub(super) fn seal(file: &Descriptor, others: Others) -> io::Result<()> {
        fcntl(file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_GROW))?;
        if others == Others::Read {
            // Before Linux 5.1 this is refused, and only the rights of their mappings stop others.
            let _ = fcntl(file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_FUTURE_WRITE));
        }
        Ok(())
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
        static IS_STRICT: LazyLock<bool> = LazyLock::new(crate::machine::never_overcommits);
        if *IS_STRICT && !range.is_empty() { allocate(file, range) } else { Ok(()) }
    }
}

/// No memory can be created or opened here, so the other functions are never called.
#[cfg(not(target_os = "linux"))]
mod system {
    use super::{Descriptor, Others, Range, io};

    pub(super) use {self::allocate as promise, nix::libc::MADV_NORMAL as COLLAPSE};
    pub(super) const NO_DUMP: i32 = COLLAPSE;

    pub(super) fn create() -> io::Result<Descriptor> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "sharing memory with workers needs Linux"))
    }

    pub(super) fn seal(file: &Descriptor, _: Others) -> io::Result<()> {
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
