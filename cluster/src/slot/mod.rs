//! The slot in which one thread waits for one answer of another, such as a client for the
//! listener's.

mod cohort;

use std::sync::Arc;
use std::task;
use std::time::Duration;

use quorate_engine::{Acknowledged, CommitError, CommitTicket, Index, Outcome, wake_task};
use quorate_forks::locks::Mutex;

use crate::error::OutcomeError;
use crate::fresh::FreshError;
use cohort::Cohort;

pub(crate) use cohort::Cohorts;

/// A place where one thread waits for one answer of another.
#[derive(Debug)]
pub(crate) struct Slot<T> {
    state: Mutex<State<T>>,
    cohort: Arc<Cohort>,
}

#[derive(Debug)]
struct State<T> {
    answer: Option<T>,
    /// The asynchronous task that waits in place of a thread.
    task: Option<task::Waker>,
}

impl<T> State<T> {
    fn empty() -> Mutex<Self> {
        Mutex::new(Self { answer: None, task: None })
    }
}

impl<T> Slot<T> {
    pub(crate) fn new() -> Arc<Self> {
        Self::among(Arc::default())
    }

    /// A slot whose thread sleeps with the others of a cohort.
    pub(crate) fn among(cohort: Arc<Cohort>) -> Arc<Self> {
        Arc::new(Self { state: State::empty(), cohort })
    }

    /// A slot that wakes a task when it is filled.
    pub(crate) fn waking(task: task::Waker) -> Arc<Self> {
        let slot = Self::new();
        slot.state.lock().task = Some(task);
        slot
    }

    /// Answers; the first answer stands.
    pub(crate) fn fill(&self, answer: T) {
        self.put(answer);
        self.cohort.wake();
    }

    /// As [`Slot::fill`] for each, but neighbours of one cohort are woken together.
    pub(crate) fn fill_all(answers: impl IntoIterator<Item = (Arc<Self>, T)>) {
        let mut answers = answers.into_iter().peekable();
        while let Some((slot, answer)) = answers.next() {
            slot.put(answer);
            if answers.peek().is_none_or(|(next, _)| !Arc::ptr_eq(&next.cohort, &slot.cohort)) {
                slot.cohort.wake();
            }
        }
    }

    fn put(&self, answer: T) {
        let mut state = self.state.lock();
        state.answer.get_or_insert(answer);
        let task = state.task.take();
        drop(state);
        wake_task(task);
    }

    pub(crate) fn is_filled(&self) -> bool {
        self.state.lock().answer.is_some()
    }

    /// Waits for the answer.
    pub(crate) fn wait(&self) -> T {
        loop {
            match self.try_wait() {
                Some(answer) => return answer,
                None => self.cohort.sleep(|| self.is_filled(), None),
            }
        }
    }

    /// The answer, if it is there.
    pub(crate) fn try_wait(&self) -> Option<T> {
        self.state.lock().answer.take()
    }

    /// The answer, if it is there. Otherwise the task is woken when it comes.
    pub(crate) fn poll(&self, context: &task::Context<'_>) -> task::Poll<T> {
        let _dropped_unlocked = self.state.lock().task.replace(context.waker().clone());
        self.try_wait().map_or(task::Poll::Pending, task::Poll::Ready)
    }

    /// The answer, if it comes in time.
    pub(crate) fn wait_for(&self, limit: Duration) -> Option<T> {
        self.cohort.sleep(|| self.is_filled(), Some(limit));
        self.try_wait()
    }
}

/// Where a client waits for the outcome of its commit.
pub(crate) type CommitSlot = Slot<CommitResult>;

/// How a commit ended.
pub(crate) type CommitResult = Result<Acknowledged, CommitError>;

/// Where a client waits that asked for the outcome of a transaction.
pub(crate) type OutcomeSlot = Slot<Result<Outcome, OutcomeError>>;

/// Where a reader waits.
pub(crate) type FreshSlot = Slot<Result<Index, FreshError>>;

impl CommitTicket for CommitSlot {
    fn wait(&self) -> Result<Acknowledged, CommitError> {
        Slot::wait(self)
    }

    fn try_wait(&self) -> Option<Result<Acknowledged, CommitError>> {
        Slot::try_wait(self)
    }

    fn wait_for(&self, limit: Duration) -> Option<Result<Acknowledged, CommitError>> {
        Slot::wait_for(self, limit)
    }

    fn wake_later(&self, task: task::Waker) {
        let _dropped_unlocked = self.state.lock().task.replace(task);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn each_client_of_a_cohort_gets_its_own_answer_however_the_answers_are_grouped() {
        for together in [1, 2, 7, 40] {
            let mut cohorts = Cohorts::default();
            let slots: Vec<_> = (0..40).map(|_| Slot::among(cohorts.join())).collect();
            assert!(Arc::ptr_eq(&slots[0].cohort, &slots[1].cohort));
            assert!(!Arc::ptr_eq(&slots[0].cohort, &slots[39].cohort), "a cohort is bounded");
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
}
