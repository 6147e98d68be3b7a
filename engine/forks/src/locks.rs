//! The library's one kind of lock: those of `std`, without poisoning.
//!
//! Their waiters sleep in the kernel, so a forked child inherits no list of its parent's threads.
//! Locks that keep such a list for the whole process make the child crash when it next waits.
//!
//! A panic does not poison a lock. A panic in the library ends its node, and one in a user's
//! callback must not make the database unusable.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{self, PoisonError, TryLockError, TryLockResult};
use std::thread;
use std::time::{Duration, Instant};

pub use std::sync::{RwLockReadGuard, RwLockWriteGuard};

/// The longest time that [`MutexGuard::unlock_fair`] gives a waiting thread to wake up.
const HANDOVER: Duration = Duration::from_millis(2);

const LOCKED: &str = "a guard is locked whenever its owner can use it";

/// A lock for one thread at a time.
#[derive(Default)]
pub struct Mutex<T: ?Sized> {
    /// The number of threads that wait for the lock.
    waiters: AtomicU32,
    inner: sync::Mutex<T>,
}

/// Holds a [`Mutex`] until it is dropped.
#[must_use = "the mutex is unlocked when the guard is dropped"]
pub struct MutexGuard<'a, T: ?Sized> {
    mutex: &'a Mutex<T>,
    /// `None` only while a function of this module has unlocked it for a while.
    inner: Option<sync::MutexGuard<'a, T>>,
}

/// A lock for many readers or one writer. A waiting writer keeps new readers out.
#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized>(sync::RwLock<T>);

/// A condition variable. A thread may wake without a notification. A notification that nobody
/// waits for costs one load.
#[derive(Debug, Default)]
pub struct Condvar {
    sleepers: AtomicU32,
    inner: sync::Condvar,
}

/// How a wait with a limit ended.
#[derive(Clone, Copy, Debug)]
pub struct Waited(bool);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self { waiters: AtomicU32::new(0), inner: sync::Mutex::new(value) }
    }

    /// Takes the value out.
    pub fn into_inner(self) -> T {
        self.inner.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Blocks until this thread has the lock.
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        MutexGuard { mutex: self, inner: Some(self.acquire()) }
    }

    /// `None` if the lock is held.
    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let inner = acquired(self.inner.try_lock())?;
        Some(MutexGuard { mutex: self, inner: Some(inner) })
    }

    /// The value, without locking.
    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    fn acquire(&self) -> sync::MutexGuard<'_, T> {
        acquired(self.inner.try_lock()).unwrap_or_else(|| self.wait())
    }

    #[cold]
    fn wait(&self) -> sync::MutexGuard<'_, T> {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        self.waiters.fetch_sub(1, Ordering::Relaxed);
        inner
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T: ?Sized> MutexGuard<'_, T> {
    /// Runs `work` without the lock, and then takes the lock again, also after a panic.
    pub fn unlocked<R>(guard: &mut Self, work: impl FnOnce() -> R) -> R {
        struct Relock<'g, 'a, T: ?Sized>(&'g mut MutexGuard<'a, T>);
        impl<T: ?Sized> Drop for Relock<'_, '_, T> {
            fn drop(&mut self) {
                self.0.inner = Some(self.0.mutex.acquire());
            }
        }
        guard.inner = None;
        let _relock = Relock(guard);
        work()
    }

    /// Unlocks, and lets a waiting thread go first. Without this, a loop would take the lock again
    /// before that thread is awake.
    pub fn unlock_fair(guard: Self) {
        let waiters = &guard.mutex.waiters;
        let before = waiters.load(Ordering::Relaxed);
        drop(guard);
        let start = Instant::now();
        while before > 0 && waiters.load(Ordering::Relaxed) >= before && start.elapsed() < HANDOVER
        {
            thread::yield_now();
        }
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.inner.as_deref().expect(LOCKED)
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.inner.as_deref_mut().expect(LOCKED)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }
}

impl<T: ?Sized> RwLock<T> {
    /// Blocks until no writer holds the lock or waits for it.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until nobody holds the lock.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if [`RwLock::read`] would block.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        acquired(self.0.try_read())
    }

    /// `None` if [`RwLock::write`] would block.
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        acquired(self.0.try_write())
    }
}

impl Waited {
    /// True if the limit ended the wait.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

impl Condvar {
    /// Creates one without sleepers.
    pub const fn new() -> Self {
        Self { sleepers: AtomicU32::new(0), inner: sync::Condvar::new() }
    }

    /// Wakes one sleeping thread.
    #[inline]
    pub fn notify_one(&self) {
        if self.sleepers.load(Ordering::SeqCst) > 0 {
            self.inner.notify_one();
        }
    }

    /// Wakes all sleeping threads.
    #[inline]
    pub fn notify_all(&self) {
        if self.sleepers.load(Ordering::SeqCst) > 0 {
            self.inner.notify_all();
        }
    }

    /// Unlocks the mutex until a notification comes.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for(guard, Duration::MAX);
    }

    /// As [`Condvar::wait`], at most until `end`.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, end: Instant) -> Waited {
        self.wait_for(guard, end.saturating_duration_since(Instant::now()))
    }

    /// As [`Condvar::wait`], at most for `limit`.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, limit: Duration) -> Waited {
        self.sleepers.fetch_add(1, Ordering::SeqCst);
        let slept = self.inner.wait_timeout(guard.inner.take().expect(LOCKED), limit);
        let (inner, waited) = slept.unwrap_or_else(PoisonError::into_inner);
        guard.inner = Some(inner);
        self.sleepers.fetch_sub(1, Ordering::SeqCst);
        Waited(waited.timed_out())
    }

    /// Waits while the condition `holds`.
    pub fn wait_while<T>(&self, guard: &mut MutexGuard<'_, T>, holds: impl FnMut(&mut T) -> bool) {
        self.wait_while_for(guard, holds, Duration::MAX);
    }

    /// Waits while the condition `holds`, at most until `end`.
    pub fn wait_while_until<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        holds: impl FnMut(&mut T) -> bool,
        end: Instant,
    ) {
        self.wait_while_for(guard, holds, end.saturating_duration_since(Instant::now()));
    }

    /// Waits while the condition `holds`, at most for `limit`.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut holds: impl FnMut(&mut T) -> bool,
        limit: Duration,
    ) {
        let start = Instant::now();
        while holds(guard) && !self.wait_for(guard, limit.saturating_sub(start.elapsed())).0 {}
    }
}

#[inline]
fn acquired<G>(tried: TryLockResult<G>) -> Option<G> {
    match tried {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    #[test]
    fn no_notification_is_lost_or_goes_to_a_thread_that_has_left() {
        let (turn, changed) = (Mutex::new(0), Condvar::new());
        let play = |side| {
            for _ in 0..200 {
                let mut turn = turn.lock();
                changed.wait_for(&mut turn, Duration::ZERO);
                changed.wait_while_for(&mut turn, |turn| *turn % 2 != side, Duration::MAX);
                *turn += 1;
                changed.notify_one();
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| play(0));
            play(1);
        });
        assert!(changed.wait_until(&mut turn.lock(), Instant::now()).timed_out());
    }

    #[test]
    fn a_panic_leaves_the_lock_usable() {
        let mutex = Mutex::new(1);
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            let mut guard = mutex.lock();
            MutexGuard::unlocked(&mut guard, || *mutex.lock() += 1);
            panic!("with the lock held");
        }));
        assert!(panicked.is_err());
        assert_eq!(mutex.try_lock().map(|value| *value), Some(2));
    }
}
