//! A client that commits again and again watches the sockets in the listener's place.
//!
//! ```text
//!   listener   lend ---------- sleeps beside the sockets ---------- expired or recalled
//!   client       send, poll, apply | next transaction | send, poll, apply | ...
//! ```
//!
//! The answer to a lone commit wakes the listener, which wakes the client. Each of these costs more
//! than the commit's work, since the other processor has gone to sleep. So after [`STREAK`] lone
//! commits without a pause the listener lends the sockets out. The client then does whole
//! iterations of the loop while it waits for its commit, and no thread of this node wakes another.
//!
//! The loan ends at once when any other thread needs the listener or the client pauses, and
//! otherwise [`TERM`] after the last answer. No thread watches the sockets between two commits, so
//! after the last commit of a run other nodes may wait for this long. Loans that serve only a few
//! commits become rare.
//!
//! A client polls the sockets without sleeping for [`SPIN`] at most. If answers take longer,
//! because the network is slow or the other nodes need this processor, it tries that less and less
//! often.
//!
//! A client that loses the processor while it holds the runtime blocks the listener, and with it
//! the heartbeats. So the listener times its wait for the runtime at the end of a loan. After a
//! wait of [`LATE`] it grants no loan for a time, which grows to some seconds if that recurs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::CommitTicket;
use quorate_forks::locks::{Condvar, Mutex};

use crate::backoff::{Backoff, Rest};
use crate::runtime::{Runtime, Shared};
use crate::slot::{CommitResult, CommitSlot};

/// How many lone commits must follow each other before the sockets are lent.
const STREAK: u32 = 8;

/// The longest time from an answer to the next commit. No thread watches the sockets meanwhile.
const PAUSE_MAX: Duration = Duration::from_micros(100);

/// How long a loan lasts after the last answer.
const TERM: Duration = Duration::from_millis(1);

/// A client that keeps the runtime this long after its loan is short of processor time. Its last
/// wait for the sockets accounts for one term at most.
const LATE: Duration = TERM.saturating_mul(4);

/// A loan that served fewer commits did not pay.
const SERVED_LEAST: u32 = 16;

/// How long a client polls the sockets without sleeping.
const SPIN: Duration = Duration::from_micros(100);

/// Until when the sockets are lent, if they are.
#[derive(Debug, Default)]
pub(in crate::runtime) struct Loan {
    until: Mutex<Option<Instant>>,
    recalled: Condvar,
}

/// The runtime's memory of its lone client.
#[derive(Debug, Default)]
pub(in crate::runtime) struct Lone {
    /// How many lone commits followed each other, and when the last was answered.
    streak: u32,
    answered_at: Option<Instant>,
    /// How many commits the present loan has served; `None` without a loan.
    served: Option<u32>,
    loans: Backoff,
    spins: Backoff,
    rest: Rest,
}

/// The ticket of a commit that was sent while the sockets were lent.
pub(in crate::runtime) struct LoneTicket {
    pub(in crate::runtime) slot: Arc<CommitSlot>,
    pub(in crate::runtime) shared: Arc<Shared>,
}

impl Loan {
    fn begin(&self) {
        *self.until.lock() = Some(Instant::now() + TERM);
    }

    pub(in crate::runtime) fn is_running(&self) -> bool {
        self.until.lock().is_some()
    }

    /// Prolongs the loan, unless it has ended.
    fn renew(&self, now: Instant) {
        if let Some(until) = &mut *self.until.lock() {
            *until = now + TERM;
        }
    }

    /// Ends the loan, if there is one.
    pub(in crate::runtime) fn recall(&self) {
        if self.until.lock().take().is_some() {
            self.recalled.notify_one();
        }
    }

    /// The listener sleeps until the loan has expired or is recalled.
    pub(in crate::runtime) fn wait_for_end(&self) {
        let mut until = self.until.lock();
        while let Some(end) = until.filter(|end| Instant::now() < *end) {
            self.recalled.wait_until(&mut until, end);
        }
        *until = None;
    }
}

impl Lone {
    /// A commit that came at `since` is answered; `is_lone` if no other was under way with it.
    pub(in crate::runtime) fn answered(&mut self, is_lone: bool, since: Instant, now: Instant) {
        let follows = self.answered_at.replace(now).is_some_and(|last| since <= last + PAUSE_MAX)
            && now - since <= TERM / 2;
        self.streak = if is_lone && follows { self.streak.saturating_add(1) } else { 0 };
    }

    /// Ends the streak, because a command other than a commit arrived.
    pub(in crate::runtime) fn disturbed(&mut self) {
        self.streak = 0;
    }

    /// True if the listener is to lend the sockets now.
    pub(in crate::runtime) fn begins_loan(&mut self) -> bool {
        if self.streak < STREAK {
            return false;
        }
        self.streak = 1; // a commit that does not follow makes it 0
        let rests = self.answered_at.is_some_and(|now| self.rest.lasts_at(now));
        self.served = (!rests && self.loans.may_try()).then_some(0);
        self.served.is_some()
    }

    /// The loan ended at `ended_at`, and the listener has the runtime back `now`.
    pub(in crate::runtime) fn loan_ended(&mut self, ended_at: Instant, now: Instant) {
        self.rest.waited(ended_at, now, LATE);
        if let Some(served) = self.served.take() {
            self.loans.tried(served < SERVED_LEAST);
            self.streak = 0;
        }
    }
}

impl Runtime {
    /// Prepares the loan that [`Lone::begins_loan`] granted. The listener lends the runtime next.
    pub(in crate::runtime) fn begin_loan(&mut self) {
        self.linger.is_on = false;
        // Before the listener counts as asleep: a thread that wakes it must find the loan.
        self.shared.loan.begin();
        if self.prepare_sleep() == 0 {
            self.shared.loan.recall();
        }
        // Deadlines are met by the client's iterations, or when the loan has expired.
        self.sleeps_until = 1;
    }

    /// Does iterations until `slot` is filled. False if the listener has to take over.
    fn serve(&mut self, slot: &CommitSlot) -> bool {
        let Some(served) = self.lone.served else { return false };
        let spins_until = self.lone.spins.may_try().then(|| Instant::now() + SPIN);
        while !slot.is_filled() {
            if !self.shared.loan.is_running() || self.finished.is_some() {
                return false;
            }
            let spins = spins_until.is_some_and(|until| Instant::now() < until);
            // The listener sees a failure again, and reports it.
            if self.transport().wait(Some(if spins { Duration::ZERO } else { TERM })).is_err() {
                return false;
            }
            if self.transport().has_work() {
                self.work();
                if self.prepare_sleep() == 0 {
                    return false;
                }
            }
        }
        let now = Instant::now();
        if let Some(until) = spins_until {
            self.lone.spins.tried(now > until);
        }
        self.lone.served = Some(served.saturating_add(1));
        self.shared.loan.renew(now);
        self.lone.streak > 0
    }
}

impl LoneTicket {
    /// Watches the sockets until the answer is there, or gives them back to the listener.
    fn serve(&self) {
        // A panic ends the node, which answers all clients, this one too; the listener must be
        // woken.
        let serve = || self.shared.idle.borrow(|runtime| runtime.serve(&self.slot));
        if !self.slot.is_filled() && !catch_unwind(AssertUnwindSafe(serve)).unwrap_or(false) {
            self.shared.wake();
        }
    }
}

impl CommitTicket for LoneTicket {
    fn wait(&self) -> CommitResult {
        self.serve();
        CommitTicket::wait(&*self.slot)
    }

    fn try_wait(&self) -> Option<CommitResult> {
        self.wait_for(Duration::ZERO)
    }

    fn wait_for(&self, limit: Duration) -> Option<CommitResult> {
        let start = Instant::now();
        if limit >= 2 * TERM {
            // The loan ends in one term, and the last wait for the sockets in another. The
            // iterations are not bounded, though: applying a large window can overrun `limit`.
            self.serve();
        } else if !self.slot.is_filled() {
            self.shared.loan.recall();
        }
        CommitTicket::wait_for(&*self.slot, limit.saturating_sub(start.elapsed()))
    }

    /// A task watches no sockets: its `try_wait` gives them back to the listener.
    fn wake_later(&self, task: std::task::Waker) {
        self.slot.wake_later(task);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::thread;

    use quorate_engine::Isolation;
    use quorate_schema::Value;

    use super::*;
    use crate::runtime::command::Command;
    use crate::runtime::pair::Pair;
    use crate::slot::Slot;

    /// How many loans `commits` lone commits get, with this pause before each. No loan is used.
    fn loans(lone: &mut Lone, commits: u32, pause: Duration) -> usize {
        let mut now = Instant::now();
        let mut commit = || {
            now += pause;
            lone.answered(true, now, now);
            let begins = lone.begins_loan();
            lone.loan_ended(now, now);
            begins
        };
        (0..commits).filter(|_| commit()).count()
    }

    #[test]
    fn only_a_run_of_lone_commits_gets_a_loan_and_unused_loans_become_rare() {
        assert_eq!(loans(&mut Lone::default(), 1_000, 2 * PAUSE_MAX), 0);
        assert_eq!(loans(&mut Lone::default(), STREAK, PAUSE_MAX), 0);
        assert_eq!(loans(&mut Lone::default(), STREAK + 1, PAUSE_MAX), 1);
        assert!(loans(&mut Lone::default(), 10_000, PAUSE_MAX) < 15);
        let (mut lone, now) = (Lone::default(), Instant::now());
        for (is_lone, took) in [(false, Duration::ZERO), (true, TERM)] {
            (lone.streak, lone.answered_at) = (STREAK, Some(now));
            lone.answered(is_lone, now, now + took);
            assert!(!lone.begins_loan());
        }
    }

    #[test]
    fn a_client_that_blocks_the_listener_gets_no_loan_for_a_growing_time() {
        let (mut lone, mut now) = (Lone::default(), Instant::now());
        let gets_loan = |lone: &mut Lone, at: Instant| {
            (lone.streak, lone.answered_at, lone.loans) = (STREAK, Some(at), Backoff::default());
            lone.begins_loan()
        };
        lone.loan_ended(now - 2 * TERM, now);
        assert!(gets_loan(&mut lone, now), "its last wait for the sockets may take a term");
        for rest_ms in [400, 1_600, 4_000, 4_000] {
            lone.loan_ended(now - 100 * TERM, now);
            now += Duration::from_millis(rest_ms);
            assert!(!gets_loan(&mut lone, now - TERM), "before a rest of {rest_ms} ms is over");
            assert!(gets_loan(&mut lone, now), "after a rest of {rest_ms} ms");
        }
    }

    /// Lends the sockets, but not for a limited time: no thread waits for the end.
    fn lend(mut runtime: Box<Runtime>) {
        runtime.lone = Lone { streak: STREAK, ..Lone::default() };
        assert!(runtime.lone.begins_loan());
        runtime.begin_loan();
        Arc::clone(&runtime.shared).idle.put(runtime);
    }

    #[test]
    fn a_client_with_a_loan_hears_the_other_node_itself() {
        let Pair { own, mut runtime, other: _other, _folder } = Pair::start();
        let shared = Arc::clone(&runtime.shared);
        let insert = || {
            let mut connection = own.connect().unwrap();
            let values = [("x", Value::Unsigned(1))];
            connection.transact(Isolation::Snapshot, |tx| tx.insert_values("A", &values)).unwrap();
        };
        // An iteration can bring work that ends the loan early. Then this thread goes on as
        // listener.
        for _ in 0..100 {
            lend(runtime);
            runtime = thread::scope(|scope| {
                let client = scope.spawn(insert);
                while shared.loan.is_running() && !client.is_finished() {
                    thread::sleep(TERM);
                }
                let mut runtime = shared.idle.take_back().unwrap();
                shared.loan.recall();
                while !client.is_finished() {
                    runtime.iterate(runtime.now() + 1).unwrap();
                }
                runtime
            });
            if runtime.lone.served == Some(1) {
                return;
            }
        }
        panic!("no client got its answer without the listener");
    }

    #[test]
    fn a_loan_ends_when_no_client_will_watch_the_sockets_or_the_listener_is_wanted() {
        let Pair { own: _own, runtime, other: _other, _folder } = Pair::start();
        let shared = Arc::clone(&runtime.shared);
        shared.loan.begin();
        shared.loan.wait_for_end();
        assert!(!shared.loan.is_running(), "it expired");

        shared.loan.begin();
        let ticket = LoneTicket { slot: Slot::new(), shared: Arc::clone(&shared) };
        assert_eq!(ticket.try_wait(), None);
        assert!(!shared.loan.is_running(), "this client does not block");

        lend(runtime);
        shared.tell(Command::Status(Slot::new()));
        assert!(!shared.loan.is_running(), "another thread has a command");
        drop(shared.idle.take_back());
    }
}
