//! Finds procedures that run on past their time limit.
//!
//! A procedure cannot be interrupted, and the later calls of its queue wait for it. Without this
//! report their callers would suspect the network.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;

use crate::health::Warning;
use crate::problem_kind::ProblemKind;

/// A shorter overrun needs no operator.
const REPORTED_FROM: Duration = Duration::from_secs(1);

/// The call that a batch is running.
#[derive(Debug, Default)]
pub(super) struct Running {
    name: String,
    deadline: Option<Instant>,
}

impl Running {
    pub(super) fn begin(&mut self, name: &str, limit: Duration) {
        name.clone_into(&mut self.name);
        self.deadline = Some(Instant::now() + limit);
    }
}

/// The running batches of all queues.
#[derive(Debug, Default)]
pub struct Overruns(Mutex<Vec<Weak<Mutex<Running>>>>);

impl Overruns {
    /// Watches a batch until the result is dropped.
    pub(super) fn watch(&self) -> Arc<Mutex<Running>> {
        let (running, mut batches) = (Arc::default(), self.0.lock());
        batches.retain(|batch| batch.strong_count() > 0);
        batches.push(Arc::downgrade(&running));
        running
    }

    pub fn warning(&self) -> Option<Warning> {
        self.0.lock().iter().filter_map(Weak::upgrade).find_map(|running| {
            let Running { name, deadline } = &*running.lock();
            let over = Some(deadline.as_ref()?.elapsed()).filter(|over| *over >= REPORTED_FROM)?;
            let text = format!(
                "is blocking calls: procedure {name:?} is {} s past its time limit. If it does not \
                 return, run `quorate member transfer`",
                over.as_secs()
            );
            Some(Warning::new(ProblemKind::Procedures, text))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_reported_from_its_overrun_until_its_batch_ends() {
        let overruns = Overruns::default();
        let running = overruns.watch();
        running.lock().begin("bill", Duration::from_secs(3600));
        assert_eq!(overruns.warning(), None);
        running.lock().deadline = Instant::now().checked_sub(REPORTED_FROM);
        assert!(overruns.warning().unwrap().text.contains("bill"));
        drop(running);
        assert_eq!(overruns.warning(), None);
    }
}
