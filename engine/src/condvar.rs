//! A condition variable for the mutexes of `parking_lot` that leaves nothing to a forked child.
//!
//! `parking_lot`'s own lists its sleeping threads in one table of the process. A child frees the
//! memory of those threads, and then crashes on their entries when it waits for any other lock.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{self, Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;

use crate::clock;

/// As `parking_lot::Condvar`: threads wake in order and never without a reason, and a notification
/// without a sleeper costs one load.
#[derive(Debug, Default)]
pub struct Condvar {
    has_sleepers: AtomicBool,
    /// A thread sleeps as long as it is listed.
    sleepers: Mutex<VecDeque<Arc<Sleeper>>>,
}

#[derive(Debug, Default)]
struct Sleeper {
    /// Changed and read under the lock of the list.
    is_woken: AtomicBool,
    woken: sync::Condvar,
}

/// How a wait with a limit ended.
#[derive(Clone, Copy, Debug)]
pub struct Waited(bool);

impl Waited {
    /// True if no notification came in time.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

impl Condvar {
    /// One without sleepers.
    pub const fn new() -> Self {
        Self { has_sleepers: AtomicBool::new(false), sleepers: Mutex::new(VecDeque::new()) }
    }

    /// Wakes the thread that has slept longest.
    #[inline]
    pub fn notify_one(&self) {
        if self.has_sleepers.load(Ordering::SeqCst) {
            self.wake(1);
        }
    }

    /// Wakes all sleeping threads.
    #[inline]
    pub fn notify_all(&self) {
        if self.has_sleepers.load(Ordering::SeqCst) {
            self.wake(usize::MAX);
        }
    }

    /// Unlocks the mutex until a notification comes.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for(guard, Duration::MAX);
    }

    /// As [`Condvar::wait`], at most until `end`.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, end: Instant) -> Waited {
        self.wait_for(guard, end.saturating_duration_since(clock::now()))
    }

    /// As [`Condvar::wait`], at most for `limit`.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, limit: Duration) -> Waited {
        let (own, mut all) = (Arc::<Sleeper>::default(), self.list());
        all.push_back(Arc::clone(&own));
        self.has_sleepers.store(true, Ordering::SeqCst);
        MutexGuard::unlocked(guard, || {
            let sleeps = |_: &mut _| !own.is_woken.load(Ordering::Relaxed);
            let slept = own.woken.wait_timeout_while(all, limit, sleeps);
            let (mut all, waited) = slept.unwrap_or_else(PoisonError::into_inner);
            if waited.timed_out() {
                all.retain(|other| !Arc::ptr_eq(other, &own));
            }
            Waited(waited.timed_out())
        })
    }

    /// Waits while the condition `holds`, at most until `end`.
    pub fn wait_while_until<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        holds: impl FnMut(&mut T) -> bool,
        end: Instant,
    ) {
        self.wait_while_for(guard, holds, end.saturating_duration_since(clock::now()));
    }

    /// Waits while the condition `holds`, at most for `limit`.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut holds: impl FnMut(&mut T) -> bool,
        limit: Duration,
    ) {
        let start = clock::now();
        while holds(guard) && !self.wait_for(guard, limit.saturating_sub(start.elapsed())).0 {}
    }

    fn list(&self) -> sync::MutexGuard<'_, VecDeque<Arc<Sleeper>>> {
        self.sleepers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake(&self, most: usize) {
        let mut all = self.list();
        let count = all.len().min(most);
        let chosen = Vec::from_iter(all.drain(..count));
        chosen.iter().for_each(|one| one.is_woken.store(true, Ordering::Relaxed));
        self.has_sleepers.store(!all.is_empty(), Ordering::SeqCst);
        drop(all);
        chosen.iter().for_each(|one| one.woken.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_notification_is_lost_or_goes_to_a_thread_that_has_left() {
        let (turn, changed) = (parking_lot::Mutex::new(0), Condvar::new());
        let play = |side| {
            for _ in 0..200 {
                let mut turn = turn.lock();
                changed.wait_for(&mut turn, Duration::ZERO);
                changed.wait_while_for(&mut turn, |turn| *turn % 2 != side, Duration::MAX);
                *turn += 1;
                changed.notify_one();
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| play(0));
            play(1);
        });
        assert!(changed.wait_until(&mut turn.lock(), clock::now()).timed_out());
    }
}
