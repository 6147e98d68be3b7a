//! The memory of a region: one range of addresses, reserved at once, used from its start on. A
//! region that outgrows it moves to a larger one: see `space`.
//!
//! Objects are named by their [`Address`], a number of 40 bits in units of 16 bytes. It is valid
//! wherever the segment is mapped, and never turned back from an integer into a pointer (base and
//! offset keep the provenance).
//!
//! This module only gives access to bytes. `space` and the data structures know which object is
//! where, and for how long. Every object is plain data for which any bytes are valid, so a broken
//! address gives wrong numbers.
//!
//! To AddressSanitizer all of it would be one piece of valid memory. With `--cfg asan` it is told
//! which parts are free ([`Segment::open`], [`Segment::close`]), and reports any access to them.
#![allow(unsafe_code)]

use std::io;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_forks::{Thread, limits};
use zerocopy::{FromBytes, Immutable, IntoBytes};

use crate::mapping::{HUGE_BYTES, Mapping, refusal};
use crate::pages::Pages;

/// The unit of addresses and sizes, bytes.
pub(crate) const UNIT_BYTES: usize = 16;

/// The largest segment, bytes: a quarter of what addresses can name.
pub(crate) const SEGMENT_MAX_BYTES: u64 = 4 << 40;

/// The address of unit 0. Tests raise it by `QUORATE_FIRST_ADDRESS`, in bytes, so that small
/// segments have the addresses of large ones. An owner and its workers need the same value.
#[inline(always)]
fn first_address() -> u64 {
    #[cfg(feature = "planted-bugs")]
    {
        static FIRST: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| {
            let Ok(bytes) = std::env::var("QUORATE_FIRST_ADDRESS") else { return 0 };
            let bytes: u64 = bytes.parse().expect("QUORATE_FIRST_ADDRESS is a number of bytes");
            bytes.next_multiple_of(4096) / UNIT_BYTES as u64
        });
        *FIRST
    }
    #[cfg(not(feature = "planted-bugs"))]
    0
}

/// Unmapping takes time in proportion to the memory, so from this size on a thread does it. Under
/// a `ulimit` the memory must be free at once.
const UNMAPPED_APART_BYTES: u64 = 4 << 30;

/// Other threads cannot map memory during one call of the system, so that thread frees it in parts.
const RELEASED_AT_ONCE_BYTES: usize = 64 << 20;

/// Opening can take time in proportion to the memory, as under `mlockall`.
const AHEAD_UNITS_MAX: u64 = (256 << 20) / UNIT_BYTES as u64;

/// How much the segments of this process can use together.
static OPENED_BYTES: AtomicU64 = AtomicU64::new(0);

/// The memory that all databases of this process have together, in bytes: the memory in use, and
/// some that will be used next.
pub fn opened_bytes() -> u64 {
    OPENED_BYTES.load(Ordering::Relaxed)
}

/// The memory to leave for the rest of the program when a segment has `opened_bytes`.
pub(crate) fn spare_beside(opened_bytes: u64) -> u64 {
    (opened_bytes / 8).clamp(4 << 20, 64 << 20)
}

/// The start of an object, in units from the start of its segment. 0 is no object.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, FromBytes, IntoBytes, Immutable,
)]
#[repr(transparent)]
pub(crate) struct Address(pub(crate) u64);

impl Address {
    pub(crate) const NONE: Address = Address(0);

    /// Objects store this many bits of an address.
    pub(crate) const BITS: u32 = 40;

    #[inline(always)]
    pub(crate) fn of_unit(unit: u64) -> Address {
        Address(unit + first_address())
    }

    /// Its distance from the start of the segment.
    #[inline(always)]
    pub(crate) fn unit(self) -> u64 {
        self.0.wrapping_sub(first_address())
    }

    #[inline(always)]
    fn offset(self) -> usize {
        (self.unit() as usize).wrapping_mul(UNIT_BYTES)
    }

    /// The address of these low 32 bits and the bits above them.
    #[inline(always)]
    pub(crate) fn joined(low: u32, high: u8) -> Address {
        Address(u64::from(high) << u32::BITS | u64::from(low))
    }

    /// The parts for [`Address::joined`].
    #[inline(always)]
    pub(crate) fn parts(self) -> (u32, u8) {
        debug_assert!(self.0 >> Address::BITS == 0, "{self:?} is too high");
        (self.0 as u32, (self.0 >> u32::BITS) as u8)
    }

    pub(crate) fn is_none(self) -> bool {
        self == Address::NONE
    }
}

/// Plain data that begins with the number of the version it was born in.
pub(crate) trait Object: FromBytes + IntoBytes + Sized {
    /// Its size in units, rounded up.
    const UNITS: u32 = size_of::<Self>().div_ceil(UNIT_BYTES) as u32;
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Segment {
    base: NonNull<u8>,
    units: u64,
    /// How much of it can be used.
    opened_bytes: AtomicU64,
    /// Its share of [`OPENED_BYTES`].
    counted_bytes: AtomicU64,
    /// Owns the memory behind `base`.
    backing: ManuallyDrop<Backing>,
}

#[derive(Debug)]
enum Backing {
    Private(Pages),
    Shared(Mapping),
}

// SAFETY: it only owns addresses, which any thread may unmap.
unsafe impl Send for Backing {}

// SAFETY: the segment alone owns this memory. The contracts of its methods say when each part may
// be read and written, and hold across threads: see `pins`.
unsafe impl Send for Segment {}
// SAFETY: as above.
unsafe impl Sync for Segment {}

impl Segment {
    /// Reserves `bytes` of addresses, at most [`SEGMENT_MAX_BYTES`]. There is nothing behind them
    /// before [`Segment::grow`].
    pub(crate) fn reserve(bytes: u64, is_shared: bool) -> io::Result<Segment> {
        let units = bytes.min(SEGMENT_MAX_BYTES) / UNIT_BYTES as u64;
        let bytes = units as usize * UNIT_BYTES;
        if is_shared {
            return Mapping::create_growing(bytes).map(Segment::of);
        }
        let pages = Pages::reserve(bytes).map_err(|error| refusal(bytes, error))?;
        let (base, backing) = (pages.start(), ManuallyDrop::new(Backing::Private(pages)));
        Ok(Segment { base, units, opened_bytes: 0.into(), counted_bytes: 0.into(), backing })
    }

    /// A segment in shared memory, of this process or another.
    pub(crate) fn of(mapping: Mapping) -> Segment {
        let units = (mapping.bytes() / UNIT_BYTES) as u64;
        let (base, backing) = (mapping.start(), ManuallyDrop::new(Backing::Shared(mapping)));
        Segment { base, units, opened_bytes: 0.into(), counted_bytes: 0.into(), backing }
    }

    /// # Panics
    ///
    /// If the segment is private.
    #[inline]
    pub(crate) fn mapping(&self) -> &Mapping {
        match &*self.backing {
            Backing::Shared(mapping) => mapping,
            Backing::Private(_) => panic!("a private segment cannot be shared"),
        }
    }

    pub(crate) fn is_shared(&self) -> bool {
        matches!(*self.backing, Backing::Shared(_))
    }

    /// How much of it can be used.
    pub(crate) fn opened_bytes(&self) -> u64 {
        self.opened_bytes.load(Ordering::Relaxed)
    }

    /// Lets the first `wanted` units be used, and perhaps more, instead of the first `opened`.
    /// Gives how many it is now; none if the system does not promise the memory.
    pub(crate) fn grow(&self, opened: u64, wanted: u64) -> Option<u64> {
        let before = opened as usize * UNIT_BYTES;
        let spare = crate::loading::spare(spare_beside(before as u64)) as usize;
        let open = |wanted: u64| {
            let (wanted, most) = (wanted as usize * UNIT_BYTES, self.units as usize * UNIT_BYTES);
            let opened = match &*self.backing {
                Backing::Private(pages) => {
                    let end = pages.good_end(wanted).min(most);
                    pages.open(before, end, spare).map(|()| end)
                }
                Backing::Shared(mapping) => {
                    let end = wanted.next_multiple_of(HUGE_BYTES).min(most);
                    mapping.promise(before..end).and_then(|()| mapping.allow(end)).map(|()| end)
                }
            };
            opened.ok().map(|end| (end / UNIT_BYTES) as u64)
        };
        // By an eighth, so that the system is seldom asked, unless the heap may need that memory.
        let is_near = |free_bytes: u64| free_bytes < before as u64 / 8 + 3 * spare as u64;
        let is_tight =
            crate::loading::is_frugal() || limits::free_data_bytes().is_some_and(is_near);
        let ahead = if is_tight { 0 } else { (opened / 8).min(AHEAD_UNITS_MAX) };
        let ample = opened.saturating_add(ahead).clamp(wanted, self.units);
        let now = open(ample).or_else(|| open(wanted))?;
        let now_bytes = now * UNIT_BYTES as u64;
        let more = now_bytes - self.opened_bytes.swap(now_bytes, Ordering::Relaxed);
        self.counted_bytes.fetch_add(more, Ordering::Relaxed);
        OPENED_BYTES.fetch_add(more, Ordering::Relaxed);
        self.close(Address::of_unit(opened), now - opened);
        Some(now)
    }

    /// Takes it out of [`opened_bytes`], where its successor counts instead.
    pub(crate) fn stop_counting(&self) {
        OPENED_BYTES.fetch_sub(self.counted_bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Copies the first `units` of another segment, as far as those are opened there.
    ///
    /// # Safety
    ///
    /// Nothing writes to either segment meanwhile, and nothing refers into this one.
    pub(crate) unsafe fn copy_start_of(&self, other: &Segment, units: u64) {
        let bytes = (units as usize * UNIT_BYTES).min(other.opened_bytes() as usize);
        assert!(bytes as u64 <= self.opened_bytes(), "{bytes} bytes are not opened");
        // Free places are copied too.
        for segment in [self, other] {
            segment.open(Address::of_unit(0), units);
        }
        // SAFETY: two segments never overlap, and both are opened that far.
        unsafe { self.base.copy_from_nonoverlapping(other.base, bytes) };
    }

    /// Asks the system for the memory of these opened bytes now. No byte changes.
    pub(crate) fn populate(&self, bytes: std::ops::Range<usize>) {
        assert!(bytes.end as u64 <= self.opened_bytes(), "{bytes:?} are not opened");
        if let Backing::Shared(mapping) = &*self.backing {
            mapping.make_huge(bytes.start.max(HUGE_BYTES)..bytes.end);
        }
        #[cfg(all(target_os = "linux", not(miri)))]
        {
            use nix::sys::mman::{MmapAdvise, madvise};
            // The start of a page on any machine.
            let start = bytes.start & !0xFFFF;
            // SAFETY: inside of the mapping, and the advice neither reads nor changes its bytes.
            // Where it is refused, each page comes with its first use.
            let _ = unsafe {
                let advice = MmapAdvise::MADV_POPULATE_WRITE;
                madvise(self.base.add(start).cast(), bytes.end - start, advice)
            };
        }
    }

    /// The size of the pages that [`Segment::release`] takes; none if it can release nothing.
    #[inline]
    pub(crate) fn released_page_bytes(&self) -> Option<usize> {
        let can_release = !self.is_shared() || Mapping::can_make_holes();
        Pages::released_page_bytes().filter(|_| can_release)
    }

    /// Gives the memory of whole pages back to the system. They stay opened. False if it refuses,
    /// as it does for locked memory.
    ///
    /// # Safety
    ///
    /// They hold no object, not even one that only old versions can see.
    pub(crate) unsafe fn release(&self, bytes: std::ops::Range<usize>) -> bool {
        assert!(bytes.end as u64 <= self.opened_bytes(), "{bytes:?} are not opened");
        // The system would round a length up, into the bytes of a neighbour.
        let is_whole = |page: usize| (bytes.start | bytes.end).is_multiple_of(page);
        assert!(self.released_page_bytes().is_some_and(is_whole), "{bytes:?} are no pages");
        match &*self.backing {
            // SAFETY: whole pages to which nothing refers, says the caller.
            Backing::Private(pages) => unsafe { pages.release(bytes) },
            // SAFETY: as above. The versions that workers pin count as old versions too.
            Backing::Shared(mapping) => unsafe { mapping.make_hole(bytes) },
        }
    }

    /// See [`Pages::allow_huge`].
    pub(crate) fn allow_huge_pages(&self, is_allowed: bool, units: u64) {
        if let Backing::Private(pages) = &*self.backing {
            pages.allow_huge(is_allowed, units as usize * UNIT_BYTES);
        }
    }

    /// From now on there is an object at `at`.
    pub(crate) fn open(&self, at: Address, units: u64) {
        self.mark(at, units, true);
    }

    /// From now on these bytes must not be touched.
    pub(crate) fn close(&self, at: Address, units: u64) {
        self.mark(at, units, false);
    }

    #[cfg(not(asan))]
    #[inline]
    fn mark(&self, _: Address, _: u64, _: bool) {}

    #[cfg(asan)]
    fn mark(&self, at: Address, units: u64, is_open: bool) {
        unsafe extern "C" {
            fn __asan_poison_memory_region(start: *const u8, bytes: usize);
            fn __asan_unpoison_memory_region(start: *const u8, bytes: usize);
        }
        let start = self.base.as_ptr().wrapping_add(at.offset());
        let mark =
            if is_open { __asan_unpoison_memory_region } else { __asan_poison_memory_region };
        // SAFETY: this changes only the sanitizer's records of our own memory, not the memory.
        unsafe { mark(start, units as usize * UNIT_BYTES) };
    }

    #[inline(always)]
    fn show_loom(&self, _at: Address, _offset: usize, _length: usize, _is_write: bool) {
        #[cfg(loom)]
        crate::shadow::access(_at.offset() + _offset, _length, _is_write);
    }

    /// Its size, in units.
    pub(crate) fn units(&self) -> u64 {
        self.units
    }

    #[inline]
    pub(crate) fn at(&self, at: Address, bytes: usize) -> *mut u8 {
        debug_assert!(!at.is_none(), "the address of no object");
        let rest = (self.units as usize * UNIT_BYTES).checked_sub(at.offset());
        debug_assert!(rest.is_some_and(|rest| bytes <= rest), "{bytes} bytes at {at:?}");
        // SAFETY: addresses come from the slab, which gives out none beyond the end.
        unsafe { self.base.as_ptr().add(at.offset()) }
    }

    /// The object at `at`.
    ///
    /// # Safety
    ///
    /// There is an object of this type. While the reference lives it is not freed, and nothing in
    /// it changes but the words of `mark`.
    #[inline]
    pub(crate) unsafe fn get<T: Object>(&self, at: Address) -> &T {
        self.show_loom(at, 0, size_of::<T>(), false);
        // SAFETY: it is there and at rest, says the caller; 16 bytes are alignment enough for all
        // objects, and any bytes are a valid one.
        unsafe { &*self.at(at, size_of::<T>()).cast::<T>() }
    }

    /// The object at `at`, to be changed.
    ///
    /// # Safety
    ///
    /// There is an object of this type, and no other reference to it exists while this one lives.
    #[allow(clippy::mut_from_ref)] // it changes the memory behind the segment, not the segment
    pub(crate) unsafe fn get_mut<T: Object>(&self, at: Address) -> &mut T {
        self.show_loom(at, 0, size_of::<T>(), true);
        // SAFETY: as in `get`; that it is the only reference says the caller.
        unsafe { &mut *self.at(at, size_of::<T>()).cast::<T>() }
    }

    /// `length` bytes behind the first `offset` ones of the object at `at`.
    ///
    /// # Safety
    ///
    /// The object is that long. While the reference lives it is not freed, and these bytes stay.
    pub(crate) unsafe fn bytes(&self, at: Address, offset: usize, length: usize) -> &[u8] {
        self.show_loom(at, offset, length, false);
        // SAFETY: inside of one object, and at rest, says the caller.
        unsafe { std::slice::from_raw_parts(self.at(at, offset + length).add(offset), length) }
    }

    /// The same bytes, to be written.
    ///
    /// # Safety
    ///
    /// The object is that long, and no other reference to these bytes exists while this one lives.
    #[allow(clippy::mut_from_ref)] // as `get_mut`
    pub(crate) unsafe fn bytes_mut(&self, at: Address, offset: usize, length: usize) -> &mut [u8] {
        self.show_loom(at, offset, length, true);
        // SAFETY: inside of one object, and only the caller uses them.
        unsafe { std::slice::from_raw_parts_mut(self.at(at, offset + length).add(offset), length) }
    }

    /// Copies an object of `units` to an unused place.
    ///
    /// # Safety
    ///
    /// Both places are `units` long, the first does not change, and only the caller uses the
    /// second.
    pub(crate) unsafe fn copy(&self, from: Address, to: Address, units: u32) {
        let bytes = units as usize * UNIT_BYTES;
        let (source, target) = (self.at(from, bytes), self.at(to, bytes));
        self.show_loom(to, 0, bytes, true);
        // SAFETY: two different places given out by the slab, which never overlap.
        unsafe { std::ptr::copy_nonoverlapping(source, target, bytes) };
    }

    /// Tells the processor that the line `offset` bytes behind `at` will be read soon. Harmless for
    /// any address.
    #[inline]
    pub(crate) fn prefetch(&self, at: Address, offset: usize) {
        #[cfg(all(target_arch = "x86_64", not(miri)))]
        {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            let line = self.base.as_ptr().wrapping_add(at.offset()).wrapping_add(offset);
            // SAFETY: a hint; it touches nothing, and never faults.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(line.cast()) };
        }
        #[cfg(not(all(target_arch = "x86_64", not(miri))))]
        let _ = (at, offset);
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        self.stop_counting();
        // The next owner of these addresses may touch them.
        self.open(Address::of_unit(0), self.opened_bytes() / UNIT_BYTES as u64);
        // SAFETY: nothing uses the field after this.
        let backing = unsafe { ManuallyDrop::take(&mut self.backing) };
        if self.opened_bytes() >= UNMAPPED_APART_BYTES && limits::limit_bytes().is_none() {
            // If there is no thread, the closure is dropped here.
            let bytes = self.opened_bytes() as usize;
            let _ = Thread::named("quorate-unmap").spawn(move || backing.drop_in_parts(bytes));
        }
    }
}

impl Backing {
    fn drop_in_parts(self, opened_bytes: usize) {
        let Backing::Private(pages) = &self else { return };
        for part in 0..opened_bytes / RELEASED_AT_ONCE_BYTES {
            let start = part * RELEASED_AT_ONCE_BYTES;
            // SAFETY: these are whole pages of a segment that is gone.
            unsafe { pages.release(start..start + RELEASED_AT_ONCE_BYTES) };
        }
    }
}
