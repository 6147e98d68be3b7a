//! The thread that frees dropped tables and gives memory back, also while nothing is committed.
//!
//! It exists only while there is such work, and takes the writer's lock for about a millisecond at
//! a time. It changes no data. Without it, as in a forked child or a process that can start no
//! thread, commits do the same work bit by bit.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_forks::locks::Mutex;
use quorate_forks::{Thread, between_forks};

use crate::clock;
use crate::writer::{Upkept, Writer};

/// The pause while the work waits for readers.
const PAUSE: Duration = Duration::from_millis(100);

/// The shortest pause, which is also that after the lock was found taken.
const BRIEF: Duration = Duration::from_micros(200);

/// The work needs little stack, and may run under a tight limit.
const STACK_BYTES: usize = 256 << 10;

/// A thread that could not start is tried again after this many commits.
const RETRY_COMMITS: u32 = 1024;

/// The writer's knowledge of the thread.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    is_running: bool,
    commits_to_retry: u32,
}

impl Upkeep {
    /// Starts the thread unless it runs. `writer` is the one that has this.
    #[cold]
    pub(crate) fn start(&mut self, writer: &Arc<Mutex<Writer>>) {
        self.commits_to_retry = self.commits_to_retry.saturating_sub(1);
        if self.is_running || self.commits_to_retry > 0 {
            return;
        }
        let writer = Arc::downgrade(writer);
        let thread = Thread::named("quorate-free").stack_size(STACK_BYTES);
        self.is_running = thread.spawn(move || run(&writer)).is_ok();
        self.commits_to_retry = if self.is_running { 0 } else { RETRY_COMMITS };
    }
}

fn run(writer: &Weak<Mutex<Writer>>) {
    loop {
        let began = clock::now();
        match between_forks(|| step(writer)) {
            Some(Upkept::Done) => return,
            // Commits have the lock for at least half of the time.
            Some(Upkept::More) => std::thread::park_timeout(began.elapsed().clamp(BRIEF, PAUSE)),
            Some(Upkept::Waiting) | None => std::thread::park_timeout(PAUSE),
        }
    }
}

fn step(writer: &Weak<Mutex<Writer>>) -> Upkept {
    let Some(writer) = writer.upgrade() else { return Upkept::Done };
    // A fork waits for this step, so the step must not wait for a long commit.
    let Some(mut writer) = writer.try_lock() else { return Upkept::More };
    let upkept = writer.do_upkeep();
    writer.upkeep.is_running = upkept != Upkept::Done;
    upkept
}
