//! Pins: how readers keep a version alive without writing anything that others read.
//!
//! Each reader has a *slot*, a cache line of its own. To pin a version, the reader writes the
//! address of the newest version into its slot and checks that it is still the newest. The writer
//! looks at all slots before it frees anything:
//!
//! ```text
//!   reader                                   writer
//!   version = newest                         newest = next version
//!   slot = version                           --- fence ---
//!   --- fence ---                            look at all slots: what is in none of them,
//!   newest is still version? else again      and is not the newest, can be freed
//! ```
//!
//! Whichever fence comes first in the one order of all fences: either the writer sees the slot, or
//! the reader sees that its version is not the newest any more. A version is read only after that
//! second look; until then its address is a number, which may by now even be that of a newer
//! version: then the second look is right about that one. (Hazard pointers: Michael, IEEE TPDS
//! 2004.) `tests/pins.rs` has loom try all orders; without one of the fences it finds the mistake.
//!
//! A reader that holds no reference into its version may *pause*: it sets the lowest bit of its
//! slot. The version stays, but the writer may empty such a slot. Resuming and emptying both
//! compare and exchange the slot, so only one of them succeeds.
//!
//! Readers in other processes take the same steps with slots in shared memory. There a *word* names
//! a version, in place of its address: see `version::sharing`.
//!
//! Only the [`Head`] makes and frees versions, and there is one. Invariant: a version that is the
//! newest, or in a slot whose owner looked twice, is not freed.
#![allow(unsafe_code)]

use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::ptr::{NonNull, null_mut};
use std::sync::{Arc, Mutex, OnceLock};

use crate::sync::{AtomicBool, AtomicPtr, Ordering, fence};

/// The state that readers and the writer share.
pub struct Publisher<V> {
    newest: AtomicPtr<V>,
    slots: Slots<V>,
    /// Versions left by a dropped head; they live as long as a reader may read them.
    left: Mutex<Vec<NonNull<V>>>,
}

/// Some slots, and more if they did not suffice. They are never given back.
struct Slots<V> {
    slots: [Apart<V>; SLOTS],
    more: OnceLock<Box<Slots<V>>>,
}

const SLOTS: usize = if cfg!(loom) { 2 } else { 16 };

/// The bit of a slot that says that its reader has paused.
const PAUSED: usize = 1;

/// The version in a slot, whether its reader has paused or not.
fn version_in<V>(slot: *mut V) -> *mut V {
    const { assert!(align_of::<V>() > PAUSED, "the lowest bit of a version's address is taken") };
    slot.map_addr(|address| address & !PAUSED)
}

/// One reader's slot, apart from the others: two cache lines, because processors fetch pairs.
#[repr(align(128))]
struct Apart<V>(Slot<V>);

/// The place in which a reader pins a version.
#[repr(C)]
pub struct Slot<V> {
    /// The version that the slot's reader reads or is about to check; null while it reads nothing.
    pinned: AtomicPtr<V>,
    is_taken: AtomicBool,
}

impl<V> Default for Slot<V> {
    fn default() -> Slot<V> {
        Slot { pinned: AtomicPtr::new(null_mut()), is_taken: AtomicBool::new(false) }
    }
}

impl<V> Slot<V> {
    /// True if the slot was free, and is the caller's now.
    pub(crate) fn take(&self) -> bool {
        self.is_taken.compare_exchange(false, true, Ordering::Acquire, Ordering::Relaxed).is_ok()
    }

    /// The reader's steps in the module's picture.
    #[inline]
    fn pin(&self, newest: &AtomicPtr<V>) -> *mut V {
        loop {
            let seen = newest.load(Ordering::Acquire);
            // A release, because it may overwrite the null of the previous pin: a writer that sees
            // this store must know that the reads under that pin are over.
            self.pinned.store(seen, Ordering::Release);
            fence(Ordering::SeqCst);
            // The address may be that of a newer version by now, so only this pointer is followed.
            let again = newest.load(Ordering::Acquire);
            if again == seen {
                return again;
            }
            #[cfg(loom)]
            loom::thread::yield_now();
        }
    }

    /// Pins the word that the writer has stored in `newest`, and returns it.
    #[inline]
    pub fn pin_word(&self, newest: &Slot<V>) -> usize {
        self.pin(&newest.pinned).addr()
    }

    /// Stores an even word, after all that it names was written; 0 names nothing.
    #[inline]
    pub fn set_word(&self, word: usize) {
        self.pinned.store(std::ptr::without_provenance_mut(word), Ordering::Release);
    }

    /// The word in the slot, whether its reader has paused or not.
    #[inline]
    pub fn word(&self) -> usize {
        self.pinned.load(Ordering::Acquire).addr() & !PAUSED
    }

    /// Empties the slot if its reader has paused at this word.
    pub(crate) fn release_paused(&self, word: usize) {
        let paused = std::ptr::without_provenance_mut(word | PAUSED);
        let _ =
            self.pinned.compare_exchange(paused, null_mut(), Ordering::AcqRel, Ordering::Relaxed);
    }
}

/// A session's way to the versions of another process.
pub(crate) trait Remote<V>: Send + Sync {
    /// Pins the newest version in `slot`. The result can be read while the slot holds it.
    fn pin(&mut self, slot: &Slot<V>) -> &V;
}

// SAFETY: versions are read by many threads (`Sync`) and freed by another than made them (`Send`).
unsafe impl<V: Send + Sync> Send for Publisher<V> {}
// SAFETY: as above.
unsafe impl<V: Send + Sync> Sync for Publisher<V> {}

impl<V> Slots<V> {
    fn new() -> Slots<V> {
        Slots { slots: std::array::from_fn(|_| Apart(Slot::default())), more: OnceLock::new() }
    }

    fn take(&self) -> &Slot<V> {
        match self.slots.iter().find(|slot| slot.0.take()) {
            Some(Apart(slot)) => slot,
            None => self.more.get_or_init(|| Box::new(Slots::new())).take(),
        }
    }

    fn for_each(&self, see: &mut impl FnMut(&Slot<V>, *mut V)) {
        for Apart(slot) in &self.slots {
            see(slot, slot.pinned.load(Ordering::Acquire));
        }
        if let Some(more) = self.more.get() {
            more.for_each(see);
        }
    }
}

impl<V> Publisher<V> {
    /// Publishes the first version, number `number`; gives the writer's side.
    pub fn start(number: u64, first: V) -> Head<V> {
        let first = NonNull::from(Box::leak(Box::new(first)));
        let publisher = Publisher {
            newest: AtomicPtr::new(first.as_ptr()),
            slots: Slots::new(),
            left: Mutex::new(Vec::new()),
        };
        Head { publisher: Arc::new(publisher), versions: vec![(number, first)] }
    }

    /// A reader's place. Never blocks.
    pub fn session(self: &Arc<Self>) -> Session<V> {
        let slot = NonNull::from(self.slots.take());
        Session { source: Source::Own(Arc::clone(self)), slot }
    }
}

impl<V> Drop for Publisher<V> {
    fn drop(&mut self) {
        let left = self.left.get_mut().expect("nobody panics with this lock");
        for version in left.drain(..) {
            // SAFETY: made by `Box`, and all its possible readers are gone: sessions, held versions
            // and the head keep the publisher.
            drop(unsafe { Box::from_raw(version.as_ptr()) });
        }
    }
}

/// One reader. It reads one version at a time.
pub struct Session<V> {
    source: Source<V>,
    /// In memory of the source, which never moves its slots.
    slot: NonNull<Slot<V>>,
}

enum Source<V> {
    Own(Arc<Publisher<V>>),
    /// Made by `Box`, and freed with the session. It is no `Box` here, since a held version points
    /// into it while the session moves.
    Remote(NonNull<dyn Remote<V>>),
}

// SAFETY: a reader may move to another thread: the version that it pins is `Send` and `Sync`.
unsafe impl<V: Send + Sync> Send for Session<V> {}
// SAFETY: it can be used through a unique reference only.
unsafe impl<V: Send + Sync> Sync for Session<V> {}

impl<V> Session<V> {
    /// # Safety
    ///
    /// The caller has taken the slot, and `remote` keeps its memory.
    pub(crate) unsafe fn remote(remote: Box<dyn Remote<V>>, slot: &Slot<V>) -> Session<V> {
        let remote = NonNull::new(Box::into_raw(remote)).expect("a box is not null");
        Session { source: Source::Remote(remote), slot: slot.into() }
    }

    fn slot(&self) -> &Slot<V> {
        // SAFETY: the source lives as long as the session.
        unsafe { self.slot.as_ref() }
    }

    /// The newest version, which stays as it is while the pin lives. Never waits for the writer.
    #[inline]
    pub fn pin(&mut self) -> Pinned<'_, V> {
        let slot = self.slot();
        let version = match &self.source {
            // SAFETY: it was the newest after the slot said so, so the head does not free it
            // before the slot says something else, which the pin's end does.
            Source::Own(publisher) => unsafe { &*slot.pin(&publisher.newest) },
            // SAFETY: only this session uses it, and the pin borrows the session.
            Source::Remote(remote) => unsafe { &mut *remote.as_ptr() }.pin(slot),
        };
        Pinned { slot, version }
    }

    /// As [`Session::pin`], for as long as the version is wanted, by any thread.
    pub fn hold(mut self) -> Held<V> {
        let pinned = ManuallyDrop::new(self.pin());
        let version = NonNull::from(pinned.version);
        Held { version, _session: self }
    }
}

impl<V> Drop for Session<V> {
    fn drop(&mut self) {
        self.slot().pinned.store(null_mut(), Ordering::Release);
        self.slot().is_taken.store(false, Ordering::Release);
        if let Source::Remote(remote) = self.source {
            // SAFETY: made by `Box`, and its pins have ended.
            drop(unsafe { Box::from_raw(remote.as_ptr()) });
        }
    }
}

impl<V> std::fmt::Debug for Session<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

/// A version that a session reads.
pub struct Pinned<'s, V> {
    slot: &'s Slot<V>,
    version: &'s V,
}

impl<V> Deref for Pinned<'_, V> {
    type Target = V;

    fn deref(&self) -> &V {
        self.version
    }
}

impl<V> Drop for Pinned<'_, V> {
    #[inline]
    fn drop(&mut self) {
        // All reads are over before the writer can see this.
        self.slot.pinned.store(null_mut(), Ordering::Release);
    }
}

impl<'s, V> Pinned<'s, V> {
    /// Keeps the version, but lets the writer take it away: see [`Head::release_paused`].
    #[inline]
    pub fn pause(self) -> Paused<'s, V> {
        let Pinned { slot, version } = *ManuallyDrop::new(self);
        let paused = slot.pinned.load(Ordering::Relaxed).map_addr(|address| address | PAUSED);
        // All reads are over before the writer can see this.
        slot.pinned.store(paused, Ordering::Release);
        Paused { slot, version: version.into() }
    }
}

/// A version that a session may want to read again.
pub struct Paused<'s, V> {
    slot: &'s Slot<V>,
    version: NonNull<V>,
}

// SAFETY: it gives at most a shared reference to the version.
unsafe impl<V: Sync> Send for Paused<'_, V> {}
// SAFETY: through a shared reference it gives nothing.
unsafe impl<V> Sync for Paused<'_, V> {}

impl<'s, V> Paused<'s, V> {
    /// Pins the same version again; none if the writer has taken it away.
    #[inline]
    pub fn resume(self) -> Option<Pinned<'s, V>> {
        let Paused { slot, version } = *ManuallyDrop::new(self);
        let paused = slot.pinned.load(Ordering::Relaxed);
        let resumed = NonNull::new(version_in(paused))?;
        let (won, lost) = (Ordering::AcqRel, Ordering::Relaxed);
        slot.pinned.compare_exchange(paused, resumed.as_ptr(), won, lost).ok()?;
        // SAFETY: the slot has held the version without a break since it was pinned, and the head
        // cannot empty it any more.
        Some(Pinned { slot, version: unsafe { version.as_ref() } })
    }
}

impl<V> Drop for Paused<'_, V> {
    #[inline]
    fn drop(&mut self) {
        self.slot.pinned.store(null_mut(), Ordering::Release);
    }
}

/// A version that is pinned by a slot of its own, by any thread and for any time.
pub struct Held<V> {
    version: NonNull<V>,
    /// Its slot says that the version is needed.
    _session: Session<V>,
}

// SAFETY: it gives shared references only.
unsafe impl<V: Send + Sync> Send for Held<V> {}
// SAFETY: as above.
unsafe impl<V: Send + Sync> Sync for Held<V> {}

impl<V> Deref for Held<V> {
    type Target = V;

    fn deref(&self) -> &V {
        // SAFETY: the slot has said so since before the version could be freed.
        unsafe { self.version.as_ref() }
    }
}

/// The writer's side: there is one, and only it makes and frees versions.
pub struct Head<V> {
    publisher: Arc<Publisher<V>>,
    /// All that are not freed, by number.
    versions: Vec<(u64, NonNull<V>)>,
}

// SAFETY: versions may be freed by another thread than made them.
unsafe impl<V: Send + Sync> Send for Head<V> {}
// SAFETY: through a shared reference it gives shared references to versions.
unsafe impl<V: Send + Sync> Sync for Head<V> {}

impl<V> Head<V> {
    /// The source of reading sessions.
    pub fn publisher(&self) -> &Arc<Publisher<V>> {
        &self.publisher
    }

    fn add(&mut self, number: u64, version: Box<V>) -> NonNull<V> {
        let newest = self.versions.last().map_or(0, |(number, _)| *number);
        assert!(number > newest, "version {number} behind {newest}");
        let version = NonNull::from(Box::leak(version));
        self.versions.push((number, version));
        version
    }

    /// Makes `version` the newest. Readers see it whole or not at all.
    pub fn publish(&mut self, number: u64, version: V) {
        self.publish_box(number, Box::new(version));
    }

    /// [`Head::publish`] of a version that may stand where a reclaimed one stood.
    pub(crate) fn publish_box(&mut self, number: u64, version: Box<V>) {
        let version = self.add(number, version);
        self.publisher.newest.store(version.as_ptr(), Ordering::Release);
    }

    /// Keeps a version that is not published, for one reader.
    pub fn hold(&mut self, number: u64, version: V) -> Held<V> {
        let version = self.add(number, Box::new(version));
        let session = self.publisher.session();
        session.slot().pinned.store(version.as_ptr(), Ordering::Release);
        Held { version, _session: session }
    }

    /// How many versions there are.
    pub fn versions(&self) -> usize {
        self.versions.len()
    }

    /// The oldest version that was not freed.
    pub fn oldest(&self) -> &V {
        let (_, oldest) = self.versions.first().expect("the newest is never freed");
        // SAFETY: only this head frees versions, and that needs it mutable.
        unsafe { oldest.as_ref() }
    }

    /// The versions that were not freed, with their numbers, in ascending order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, &V)> {
        // SAFETY: as in `oldest`.
        self.versions.iter().map(|(number, version)| (*number, unsafe { version.as_ref() }))
    }

    /// True if a reader has paused.
    pub(crate) fn has_paused(&self) -> bool {
        let mut has_paused = false;
        self.publisher.slots.for_each(&mut |_, pinned| has_paused |= pinned != version_in(pinned));
        has_paused
    }

    /// Takes the versions up to number `last` away from the readers that have paused. The next
    /// [`Head::reclaim`] frees them, unless other readers have them pinned.
    pub fn release_paused(&mut self, last: u64) {
        let old = &self.versions[..self.versions.partition_point(|(number, _)| *number <= last)];
        let mut old = Vec::from_iter(old.iter().map(|(_, version)| version.as_ptr()));
        old.sort_unstable();
        self.publisher.slots.for_each(&mut |slot, pinned| {
            let version = version_in(pinned);
            if pinned != version && old.binary_search(&version).is_ok() {
                // If this fails, the reader has resumed or ended meanwhile.
                let (won, lost) = (Ordering::AcqRel, Ordering::Relaxed);
                let _ = slot.pinned.compare_exchange(pinned, null_mut(), won, lost);
            }
        });
    }

    /// Frees the versions that no reader has pinned or can still pin; gives the numbers of the
    /// others in ascending order.
    pub fn reclaim(&mut self) -> Vec<u64> {
        self.reclaim_beside(|_| {})
    }

    /// As [`Head::reclaim`]. `foreign` looks at the slots of other processes, and appends the
    /// numbers of the versions that it finds there.
    pub fn reclaim_beside(&mut self, foreign: impl FnOnce(&mut Vec<u64>)) -> Vec<u64> {
        let mut live = Vec::new();
        self.reclaim_into(&mut live, &mut Vec::new(), foreign);
        live
    }

    /// The numbers of the newest version and of those that this process has pinned, ascending.
    pub(crate) fn needed_here(&self) -> Vec<u64> {
        let needed = self.needed();
        let here =
            self.versions.iter().filter(|(_, it)| needed.binary_search(&it.as_ptr()).is_ok());
        here.map(|(number, _)| *number).collect()
    }

    /// The newest version and those that this process has pinned, in order of their addresses.
    fn needed(&self) -> Vec<*mut V> {
        let mut needed = vec![self.publisher.newest.load(Ordering::Relaxed)];
        self.publisher.slots.for_each(&mut |_, pinned| {
            if !pinned.is_null() {
                needed.push(version_in(pinned));
            }
        });
        needed.sort_unstable();
        needed
    }

    /// As [`Head::reclaim_beside`], but appends those versions to `over`. All are off the list
    /// before the first one ends: that runs the user's code, which may panic.
    pub(crate) fn reclaim_into(
        &mut self,
        live: &mut Vec<u64>,
        over: &mut Vec<Box<V>>,
        foreign: impl FnOnce(&mut Vec<u64>),
    ) {
        // The planted bug that loom must find. Pins have no settings, so the build chooses it.
        #[cfg(not(all(loom, feature = "planted-bugs")))]
        fence(Ordering::SeqCst);
        let needed = self.needed();
        live.clear();
        foreign(live);
        live.sort_unstable();
        let is_over = |(number, version): &mut (u64, NonNull<V>)| {
            needed.binary_search(&version.as_ptr()).is_err() && live.binary_search(number).is_err()
        };
        // SAFETY: made by `Box`; no slot has it, and a reader that is about to write it into one
        // will see that it is not the newest.
        let to_box = |(_, version): (u64, NonNull<V>)| unsafe { Box::from_raw(version.as_ptr()) };
        over.extend(self.versions.extract_if(.., is_over).map(to_box));
        live.clear();
        live.extend(self.versions.iter().map(|(number, _)| *number));
    }
}

impl<V> Drop for Head<V> {
    fn drop(&mut self) {
        let left = self.versions.drain(..).map(|(_, version)| version);
        self.publisher.left.lock().expect("nobody panics with this lock").extend(left);
    }
}
