//! A queue of jobs, with threads that start when they are needed and end when they are idle.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::Thread;
use crate::locks::{Condvar, Mutex};

type Job = Box<dyn FnOnce() + Send>;

/// The limits of a [`Pool`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct PoolParams {
    /// The name of its threads.
    pub name: &'static str,
    /// The most threads at a time.
    pub threads_max: usize,
    /// The most jobs that wait for a busy thread. With 0, each job gets a thread or is refused.
    pub waiting_max: usize,
    /// A thread ends after this long without a job.
    pub idle: Duration,
    /// The stack of each thread, if the usual one does not do.
    pub stack_bytes: Option<usize>,
}

/// Runs jobs in the order of their arrival. Dropping it drops those that have not begun.
pub struct Pool {
    params: PoolParams,
    shared: Arc<Shared>,
    /// The [depth](crate::depth) of the process that has the threads.
    depth: u32,
}

/// Identifies a job within its pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobId(u64);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    has_job: Condvar,
}

/// Invariant: a thread exists while a job waits.
#[derive(Default)]
struct Queue {
    jobs: BTreeMap<JobId, Job>,
    newest: JobId,
    threads: usize,
    idle_threads: usize,
    is_closed: bool,
}

impl PoolParams {
    /// A pool with a queue of any length, whose threads stay for two seconds.
    pub const fn new(name: &'static str, threads_max: usize) -> Self {
        let idle = Duration::from_secs(2);
        Self { name, threads_max, waiting_max: usize::MAX, idle, stack_bytes: None }
    }
}

impl Pool {
    /// A pool that has no thread yet.
    pub fn new(params: PoolParams) -> Self {
        Self { params, shared: Arc::default(), depth: crate::depth() }
    }

    /// Queues a job. A job that panics does not end its thread.
    ///
    /// # Errors
    ///
    /// If no thread is free and the job may not wait: the system's reason for starting no thread,
    /// or else `WouldBlock`.
    pub fn run(&self, job: impl FnOnce() + Send + 'static) -> io::Result<JobId> {
        let job: Job = Box::new(job);
        let mut queue = self.shared.queue.lock();
        if let Some(waiting) = queue.jobs.len().checked_sub(queue.idle_threads)
            && let Err(error) = self.add_thread(&mut queue)
            && (queue.threads == 0 || waiting >= self.params.waiting_max)
        {
            return Err(error);
        }
        queue.newest.0 += 1;
        let id = queue.newest;
        queue.jobs.insert(id, job);
        drop(queue);
        self.shared.has_job.notify_one();
        Ok(id)
    }

    /// Drops a job unless it has begun.
    pub fn withdraw(&self, id: JobId) {
        let _dropped_unlocked = self.shared.queue.lock().jobs.remove(&id);
    }

    fn add_thread(&self, queue: &mut Queue) -> io::Result<()> {
        let PoolParams { name, threads_max, idle, stack_bytes, .. } = self.params;
        if queue.threads >= threads_max {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut thread = Thread::named(name);
        if let Some(bytes) = stack_bytes {
            thread = thread.stack_size(bytes);
        }
        let shared = Arc::clone(&self.shared);
        thread.spawn(move || shared.serve(idle))?;
        queue.threads += 1;
        Ok(())
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A forked child has none of the threads, and one of them may have held the lock.
        if self.depth != crate::depth() {
            return;
        }
        let mut queue = self.shared.queue.lock();
        queue.is_closed = true;
        let _dropped_unlocked = std::mem::take(&mut queue.jobs);
        drop(queue);
        self.shared.has_job.notify_all();
    }
}

impl Shared {
    fn serve(&self, idle: Duration) {
        while let Some(job) = self.next_job(idle) {
            // The panic hook has reported it, and the next job needs this thread.
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    }

    /// The oldest job; `None` if the calling thread is to end.
    fn next_job(&self, idle: Duration) -> Option<Job> {
        let mut queue = self.queue.lock();
        queue.idle_threads += 1;
        self.has_job.wait_while_for(&mut queue, |it| it.jobs.is_empty() && !it.is_closed, idle);
        queue.idle_threads -= 1;
        let job = queue.jobs.pop_first().map(|(_, job)| job);
        queue.threads -= usize::from(job.is_none());
        job
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::mpsc::channel;

    use super::*;
    use crate::tasks::Slot;

    /// Occupies a thread of the pool until the returned slot is filled.
    fn occupy(pool: &Pool) -> io::Result<Arc<Slot<()>>> {
        let (began, has_begun) = channel();
        let end = Slot::new();
        let theirs = Arc::clone(&end);
        pool.run(move || {
            began.send(()).expect("the test waits");
            theirs.wait();
        })?;
        has_begun.recv().expect("the job runs");
        Ok(end)
    }

    #[test]
    fn jobs_wait_in_order_up_to_the_limit_and_can_be_withdrawn() -> io::Result<()> {
        let pool = Pool::new(PoolParams { waiting_max: 4, ..PoolParams::new("test", 1) });
        let end = occupy(&pool)?;
        let (done, order) = channel();
        let run = |number: u32| {
            let done = done.clone();
            pool.run(move || done.send(number).expect("the test waits"))
        };
        run(1)?;
        let second = run(2)?;
        pool.run(|| panic!("on purpose"))?;
        run(3)?;
        assert_eq!(run(4).map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
        pool.withdraw(second);
        end.fill(());
        drop(done);
        assert_eq!(Vec::from_iter(order), [1, 3]);
        Ok(())
    }

    #[test]
    fn jobs_that_may_not_be_queued_can_wait_for_each_other() -> io::Result<()> {
        let idle = Duration::from_micros(50);
        let pool =
            Pool::new(PoolParams { waiting_max: 0, idle, ..PoolParams::new("test", usize::MAX) });
        // Threads of earlier rounds are still busy, idle or just ending.
        for jobs in (1..=8).cycle().take(400) {
            let all = Arc::new(Barrier::new(jobs + 1));
            for all in vec![Arc::clone(&all); jobs] {
                pool.run(move || _ = all.wait())?;
            }
            all.wait();
        }
        Ok(())
    }

    #[test]
    fn a_dropped_pool_drops_the_jobs_that_have_not_begun() -> io::Result<()> {
        let pool = Pool::new(PoolParams::new("test", 1));
        let end = occupy(&pool)?;
        let (done, has_run) = channel();
        pool.run(move || done.send(()).expect("the test waits"))?;
        drop(pool);
        end.fill(());
        assert!(has_run.recv().is_err());
        Ok(())
    }
}
