//! The slot in which one thread or task waits for one answer of another thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::Cohort;
use crate::locks::{Condvar, Mutex};

/// A place for one answer, which its one reader takes out.
#[derive(Debug)]
pub struct Slot<T> {
    state: Mutex<State<T>>,
    /// Where the reader sleeps, unless the slot has a cohort.
    filled: Condvar,
    cohort: Option<Arc<Cohort>>,
}

#[derive(Debug)]
struct State<T> {
    answer: Option<T>,
    /// The asynchronous task that waits in place of a thread.
    task: Option<Waker>,
}

impl<T> Default for Slot<T> {
    fn default() -> Self {
        let state = Mutex::new(State { answer: None, task: None });
        Self { state, filled: Condvar::new(), cohort: None }
    }
}

impl<T> Slot<T> {
    /// An empty slot.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// A slot whose thread sleeps with the others of a cohort.
    pub fn among(cohort: Arc<Cohort>) -> Arc<Self> {
        Arc::new(Self { cohort: Some(cohort), ..Self::default() })
    }

    /// A slot that wakes a task when it is filled.
    pub fn waking(task: Waker) -> Arc<Self> {
        let slot = Self::new();
        slot.wake_later(task);
        slot
    }

    /// Answers; the first answer stands.
    pub fn fill(&self, answer: T) {
        self.put(answer);
        self.wake_thread();
    }

    /// As [`Slot::fill`] for each, but neighbours of one cohort are woken together.
    pub fn fill_all(answers: impl IntoIterator<Item = (Arc<Self>, T)>) {
        let mut answers = answers.into_iter().peekable();
        while let Some((slot, answer)) = answers.next() {
            slot.put(answer);
            if answers.peek().is_none_or(|(next, _)| !slot.shares_cohort(next)) {
                slot.wake_thread();
            }
        }
    }

    /// True while the slot holds an answer.
    pub fn is_filled(&self) -> bool {
        self.state.lock().answer.is_some()
    }

    /// As [`Slot::is_filled`], after waiting up to `limit` for the answer.
    pub fn is_filled_within(&self, limit: Duration) -> bool {
        if let Some(cohort) = &self.cohort {
            cohort.sleep(|| self.is_filled(), Some(limit));
            return self.is_filled();
        }
        let mut state = self.state.lock();
        if state.answer.is_none() {
            self.filled.wait_while_for(&mut state, |state| state.answer.is_none(), limit);
        }
        state.answer.is_some()
    }

    /// Waits for the answer.
    pub fn wait(&self) -> T {
        let mut state = self.state.lock();
        loop {
            if let Some(answer) = state.answer.take() {
                return answer;
            }
            match &self.cohort {
                None => self.filled.wait(&mut state),
                Some(cohort) => {
                    drop(state);
                    cohort.sleep(|| self.is_filled(), None);
                    state = self.state.lock();
                }
            }
        }
    }

    /// The answer, if it comes in time.
    pub fn wait_for(&self, limit: Duration) -> Option<T> {
        self.is_filled_within(limit);
        self.try_wait()
    }

    /// The answer, if it is there.
    pub fn try_wait(&self) -> Option<T> {
        self.state.lock().answer.take()
    }

    /// The answer, if it is there. Otherwise the task is woken when it comes.
    pub fn poll(&self, context: &Context<'_>) -> Poll<T> {
        // The waker goes in first, so that an answer that comes between the two locks finds it.
        self.wake_later(context.waker().clone());
        self.try_wait().map_or(Poll::Pending, Poll::Ready)
    }

    /// Has `task` woken if the answer comes after this call, in place of any earlier task.
    pub fn wake_later(&self, task: Waker) {
        let _dropped_unlocked = self.state.lock().task.replace(task);
    }

    /// Drops the waker of a reader that has given up, since it may keep a whole task alive.
    pub fn forget_task(&self) {
        let _dropped_unlocked = self.state.lock().task.take();
    }

    fn put(&self, answer: T) {
        let mut state = self.state.lock();
        state.answer.get_or_insert(answer);
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            // The library's thread must outlive a waker that panics. The panic hook reports it.
            let _ = catch_unwind(AssertUnwindSafe(|| task.wake()));
        }
    }

    fn wake_thread(&self) {
        match &self.cohort {
            Some(cohort) => cohort.wake(),
            None => self.filled.notify_all(),
        }
    }

    fn shares_cohort(&self, other: &Self) -> bool {
        self.cohort.as_ref().zip(other.cohort.as_ref()).is_some_and(|(a, b)| Arc::ptr_eq(a, b))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::tasks::Cohorts;

    #[test]
    fn each_client_of_a_cohort_gets_its_own_answer_however_the_answers_are_grouped() {
        for together in [1, 2, 7, 40] {
            let mut cohorts = Cohorts::default();
            let slots: Vec<_> = (0..40).map(|_| Slot::among(cohorts.join())).collect();
            assert!(slots[0].shares_cohort(&slots[1]));
            assert!(!slots[0].shares_cohort(&slots[39]), "a cohort is bounded");
            assert_eq!(slots[0].wait_for(Duration::from_millis(1)), None);
            thread::scope(|scope| {
                for (number, slot) in slots.iter().enumerate() {
                    scope.spawn(move || assert_eq!(slot.wait(), number));
                }
                let answers: Vec<_> = slots.iter().cloned().zip(0..).collect();
                answers.chunks(together).for_each(|some| Slot::fill_all(some.iter().cloned()));
            });
        }
    }

    #[test]
    fn the_first_answer_stands_and_wakes_a_sleeping_thread() {
        let slot = Slot::new();
        assert_eq!(slot.wait_for(Duration::from_millis(1)), None);
        thread::scope(|scope| {
            scope.spawn(|| assert!(slot.is_filled_within(Duration::MAX)));
            slot.fill(1);
            slot.fill(2);
        });
        assert_eq!(slot.wait(), 1);
    }

    #[test]
    fn a_waker_that_panics_does_not_end_the_thread_that_answers() {
        struct Panicking;
        impl std::task::Wake for Panicking {
            fn wake(self: Arc<Self>) {
                panic!("on purpose");
            }
        }
        let slot = Slot::waking(Arc::new(Panicking).into());
        slot.fill(7);
        assert_eq!(slot.poll(&Context::from_waker(Waker::noop())), Poll::Ready(7));
    }
}
