//! The runtime while its listener waits for sockets: idle, and free for a client to borrow.
//!
//! A commit passes from thread to thread four times: to the listener, to a follower, back, and to
//! the client again. Waking a thread costs more than all the work for one commit. So a client that
//! finds the listener asleep, and no other commit under way, handles its own command: it borrows
//! the idle runtime, steps the replica, sends, and puts the runtime back. A lone call does the
//! same, and so does the thread that ran it.
//!
//! ```text
//!   listener   ... put --------- epoll --------- take_back ...   may block there for a client
//!   client             borrow, step, send, return                never blocks
//! ```
//!
//! The price: if the operating system preempts a client in the middle of this, the listener is held
//! up for as long. It happens only while the node has no other commits under way.
//!
//! A client does not read sockets, dial or tick, unless it has a [`loan`](super::loop_loan). If
//! its iteration creates work that is due before the listener would wake, it wakes the listener. A
//! client that panics in the replica drops the runtime, as the listener itself would: all clients
//! are answered, and the listener finds the runtime gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::Ticks;
use quorate_forks::locks::Mutex;

use crate::error::ClusterError;
use crate::runtime::{Input, Runtime, waiting_failed};

/// See the module.
///
/// Invariant: it is empty while the listener works, and locked while a client does.
#[derive(Debug, Default)]
pub(in crate::runtime) struct IdleRuntime(Mutex<Option<Box<Runtime>>>);

impl IdleRuntime {
    pub(in crate::runtime) fn put(&self, runtime: Box<Runtime>) {
        let before = self.0.lock().replace(runtime);
        assert!(before.is_none(), "two listeners put a runtime here");
    }

    /// Takes the runtime, once no client has it. None if a client panicked with it.
    pub(in crate::runtime) fn take_back(&self) -> Option<Box<Runtime>> {
        self.0.lock().take()
    }

    /// Handles the waiting commands in the listener's place. False if the listener has to be woken:
    /// the runtime is in use, or there is more work than a client does.
    pub(in crate::runtime) fn run_for_listener(&self) -> bool {
        // The first of several clients that return together leaves the work to the listener; see
        // `arrivals`.
        self.borrow(|runtime| runtime.arrivals.answered <= 1 && runtime.run_for_listener())
    }

    /// The result of `work` with the runtime; false if another thread has it.
    pub(in crate::runtime) fn borrow(&self, work: impl FnOnce(&mut Runtime) -> bool) -> bool {
        let Some(mut idle) = self.0.try_lock() else { return false };
        let Some(mut runtime) = idle.take() else { return false };
        let is_done = work(&mut runtime);
        *idle = Some(runtime);
        is_done
    }
}

impl Runtime {
    /// Waits for the next iteration, while clients may borrow the runtime.
    ///
    /// # Errors
    /// [`ClusterError::Panicked`]: a client took it and did not bring it back.
    pub(in crate::runtime) fn wait_idle(
        mut self: Box<Self>,
    ) -> Result<(Box<Self>, Result<(), ClusterError>), ClusterError> {
        if self.may_poll() && self.lone.begins_loan() {
            return self.lend();
        }
        if self.linger() {
            return Ok((self, Ok(())));
        }
        self.sleeps_until = self.prepare_sleep();
        let timeout = self.timeout(self.sleeps_until);
        if self.sleeps_until == 0 {
            let waited = self.transport().wait(timeout);
            return Ok((self, waited.map_err(waiting_failed)));
        }
        let mut poller = self.transport().take_poller();
        let shared = Arc::clone(&self.shared);
        shared.idle.put(self);
        let waited = poller.wait(timeout);
        let mut runtime = shared.idle.take_back().ok_or(ClusterError::Panicked)?;
        runtime.transport().found(poller);
        Ok((runtime, waited.map_err(waiting_failed)))
    }

    /// Leaves the sockets to a lone client until its loan ends; see [`loan`](super::loop_loan).
    fn lend(mut self: Box<Self>) -> Result<(Box<Self>, Result<(), ClusterError>), ClusterError> {
        let shared = Arc::clone(&self.shared);
        self.begin_loan();
        shared.idle.put(self);
        shared.loan.wait_for_end();
        let ended_at = Instant::now();
        let mut runtime = shared.idle.take_back().ok_or(ClusterError::Panicked)?;
        runtime.lone.loan_ended(ended_at, Instant::now());
        let waited = runtime.transport().wait(Some(Duration::ZERO));
        Ok((runtime, waited.map_err(waiting_failed)))
    }

    /// An iteration without sockets and time, by a client. True if the listener may sleep on.
    fn run_for_listener(&mut self) -> bool {
        self.shared.take_commands(&mut self.commands);
        let now: Ticks = self.now();
        self.transport().pass_time(now);
        self.obey_commands(now);
        self.replica.step(now, Input::Flush, &mut self.outputs);
        let answers = self.carry_out();
        self.status_log.log_changes(self.own, &self.replica);
        self.transport().flush();
        self.answer(answers);
        self.prepare_sleep() >= self.sleeps_until
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(in crate::runtime) mod tests {
    use std::thread;

    use quorate_consensus::NodeId;
    use quorate_engine::Isolation;
    use quorate_schema::{Dictionary, Value};

    use super::*;
    use crate::runtime::command::Command;
    use crate::slot::Slot;
    use crate::{ClusterNodeParams, ClusterParams, Connection, Database, Freshness};

    /// A cluster of one node, whose runtime no thread runs yet.
    pub(in crate::runtime) fn alone() -> (Database, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let address = format!("unix:{}", folder.path().join("node").display());
        let ddl = "declare database b; class A { unsigned<4> x; list; };";
        let params = ClusterParams::new(0, vec![ClusterNodeParams::new(address)]);
        let dictionary = Dictionary::parse(ddl).unwrap();
        (Database::open("b", dictionary, params).unwrap(), folder)
    }

    fn insert(con: &mut Connection) -> Result<(), quorate_engine::Error> {
        con.transact(Isolation::Snapshot, |tx| {
            tx.insert_values("A", &[("x", Value::Unsigned(1))]).map(|_| ())
        })
        .map(|_| ())
    }

    #[test]
    fn a_client_commits_while_the_listener_sleeps_on() {
        let (db, _folder) = alone();
        let mut runtime = Box::new(db.node().unwrap().take_runtime().unwrap());
        runtime.sleeps_until = runtime.prepare_sleep();
        assert!(runtime.sleeps_until > 0, "there is nothing to do");
        let shared = Arc::clone(&runtime.shared);
        shared.idle.put(runtime);
        let mut con = db.connect().unwrap();
        for _ in 0..3 {
            insert(&mut con).unwrap(); // no other thread would ever answer
        }
        drop(shared.idle.take_back().expect("each client brought it back"));
        assert!(insert(&mut con).is_err(), "the node has ended");
    }

    #[test]
    fn the_first_of_several_returning_clients_leaves_the_work_to_the_listener() {
        let (db, _folder) = alone();
        let mut runtime = Box::new(db.node().unwrap().take_runtime().unwrap());
        runtime.arrivals.answered = 3;
        let shared = Arc::clone(&runtime.shared);
        shared.idle.put(runtime);
        let slots = [Slot::new(), Slot::new()];
        let reader = |slot| Command::Fresh {
            freshness: Freshness::Linearizable,
            limit_ms: 1_000,
            slot: Arc::clone(slot),
        };
        shared.push_quietly(slots.iter().map(reader));
        assert!(!shared.idle.run_for_listener(), "the listener is to be woken");
        assert!(slots.iter().all(|slot| slot.try_wait().is_none()));
        let mut runtime = shared.idle.take_back().unwrap();
        runtime.work();
        assert!(slots.iter().all(|slot| slot.try_wait().is_some_and(|answer| answer.is_ok())));
        assert_eq!(runtime.arrivals.answered, 2, "two are expected next");
    }

    #[test]
    fn a_listener_waits_for_the_rest_of_a_group_unless_it_has_no_other_nodes() {
        for (others, waits_in_vain) in [(None, 0), (Some(NodeId(1)), 1)] {
            let (db, _folder) = alone();
            let mut runtime = Box::new(db.node().unwrap().take_runtime().unwrap());
            runtime.connected.extend(others);
            runtime.arrivals.answered = 2;
            let slot = Slot::new();
            runtime.shared.push_quietly([Command::Fresh {
                freshness: Freshness::Linearizable,
                limit_ms: 1_000,
                slot: Arc::clone(&slot),
            }]);
            runtime.work();
            assert_eq!(runtime.arrivals.left, waits_in_vain);
            assert!(
                slot.try_wait().is_some_and(|answer| answer.is_ok()),
                "and answers all the same"
            );
        }
    }

    #[test]
    fn a_panic_on_a_clients_thread_answers_all_clients_and_ends_the_listener() {
        let (db, _folder) = alone();
        let mut runtime = Box::new(db.node().unwrap().take_runtime().unwrap());
        runtime.sleeps_until = runtime.prepare_sleep();
        let shared = Arc::clone(&runtime.shared);
        shared.idle.put(runtime);
        let slot = Slot::new();
        shared.push_quietly([Command::Panic, Command::Status(Arc::clone(&slot))]);
        let mut con = db.connect().unwrap();
        assert!(insert(&mut con).is_err(), "an error, no panic");
        let (told, hear) = std::sync::mpsc::channel();
        thread::spawn(move || told.send(slot.wait().is_none()));
        assert!(
            hear.recv_timeout(Duration::from_secs(5)).is_ok(),
            "the client behind the panic still waits"
        );
        assert!(shared.idle.take_back().is_none());
    }

    #[test]
    fn a_runtime_that_a_client_took_with_it_ends_the_listener() {
        let (db, _folder) = alone();
        let listener = db.spawn_listener().unwrap();
        let mut con = db.connect().unwrap();
        insert(&mut con).unwrap();
        let shared = &db.node().unwrap().shared;
        let taken = loop {
            match shared.idle.take_back() {
                Some(runtime) => break runtime,
                None => thread::sleep(Duration::from_millis(1)), // it is at work
            }
        };
        drop(taken); // as by a panic
        assert!(insert(&mut con).is_err());
        shared.wake();
        assert_eq!(listener.join(), Err(ClusterError::Panicked));
    }
}
