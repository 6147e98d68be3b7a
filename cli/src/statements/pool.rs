//! The sessions of a node's clients, the threads that work for them, and the clock that ends them.
//!
//! Orders wait in one queue, and each session has one order at most. An order that has waited for
//! its client's limit is refused. No SQL runs under the pool's lock, and no session is dropped
//! there, since a rollback may change the schema.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate::forks::Thread;
use quorate::forks::locks::{Condvar, Mutex, MutexGuard};
use quorate::{ClientId, Database, Departure, ServiceRequest, UserRole};
use quorate_sql::Allowance;

use super::Limits;
use super::runner::{Runner, Signals, Task};
use super::slot::Slot;
use super::timer::Timers;
use super::wire::{self, Answer, Cause, Numbered, Part, Problem, Request};

/// A session that another can replace is kept so long, for its compiled statements. So is the last
/// answer of one that has ended.
const KEPT: Duration = Duration::from_secs(30);

/// A younger statement is not the one whose snapshot fills the memory.
const YOUNG: Duration = Duration::from_secs(1);

/// How long a node that stops waits for the answers of commits.
const STOP_LIMIT: Duration = Duration::from_secs(1);

const UNKNOWN: &str =
    "the node has changed or restarted, the connection broke, or the session was idle for an hour";
const BROKEN: &str = "the connection broke";
const IDLE: &str = "the session was idle for an hour";
const CROWDED: &str = "the old record versions that its query reads filled the node's memory";
const STOPPING: &str = "the node is stopping";
const FULL: &str = "the node has reached its limit of SQL sessions";
const PANICKED: &str = "an internal error, which is in the node's log";

pub(super) struct Pool {
    limits: Limits,
    state: Mutex<State>,
    /// A job may be able to start.
    has_work: Condvar,
    /// The first slot has come, the node stops, or a job is done then.
    has_changed: Condvar,
}

struct State {
    /// None once the node stops.
    database: Option<Database>,
    slots: BTreeMap<ClientId, Slot>,
    queue: VecDeque<Job>,
    timers: Arc<Timers>,
    threads: usize,
    busy_threads: usize,
}

struct Job {
    runner: Runner,
    /// None if the runner is only to be dropped.
    asked: Option<Asked>,
}

struct Asked {
    client: ClientId,
    is_operator: bool,
    signals: Arc<Signals>,
    task: Task,
    /// It is refused if it has no thread by then.
    until: Instant,
}

impl Pool {
    pub(super) fn new(database: &Database, limits: Limits, timers: Arc<Timers>) -> Arc<Pool> {
        let state = Mutex::new(State {
            database: Some(database.clone()),
            slots: BTreeMap::new(),
            queue: VecDeque::new(),
            timers,
            threads: 0,
            busy_threads: 0,
        });
        Arc::new(Pool { limits, state, has_work: Condvar::new(), has_changed: Condvar::new() })
    }

    /// Starts the clock and the first thread. The others start when they are needed.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        let pool = Arc::clone(self);
        Thread::named("quorate-sql-clock").spawn(move || pool.keep_time())?;
        self.add_thread(&mut self.state.lock())
    }

    /// Takes a request. It never waits for a session.
    pub(super) fn hear(self: &Arc<Self>, request: ServiceRequest) {
        let answer = match wire::decode(request.bytes()).map(|(head, _)| head) {
            Some(Request::Numbered(numbered)) => {
                let mut state = self.state.lock();
                if state.slots.is_empty() {
                    self.has_changed.notify_all();
                }
                state.hear(numbered, request, self.limits);
                return self.offer_work(&mut state);
            }
            Some(Request::Cancel(number)) => {
                let mut state = self.state.lock();
                let slot = state.slots.get(&request.client().id);
                if let Some(slot) = slot.filter(|slot| slot.number == number && slot.is_busy) {
                    slot.signals.is_cancelled.store(true, Ordering::Relaxed);
                }
                self.offer_work(&mut state);
                Answer::Taken
            }
            Some(Request::Hello) => Answer::Welcome(request.client().classes.clone()),
            None => Answer::Broken("invalid request".to_owned()),
        };
        request.answer(wire::encode(&answer, &[]));
    }

    /// Ends a client's session. A revocation shows as a broken connection, so that ends it too.
    pub(super) fn part_from(self: &Arc<Self>, client: ClientId, how: Departure) {
        let mut state = self.state.lock();
        state.end(client, BROKEN);
        if how == Departure::Ended {
            state.slots.remove(&client);
        }
        self.offer_work(&mut state);
    }

    pub(super) fn stop(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let _dropped_unlocked = state.database.take();
        for client in Vec::from_iter(state.slots.keys().copied()) {
            state.end(client, STOPPING);
        }
        self.offer_work(&mut state);
        self.has_work.notify_all();
        self.has_changed.notify_all();
        let has_jobs = |state: &mut State| state.busy_threads + state.queue.len() > 0;
        self.has_changed.wait_while_for(&mut state, has_jobs, STOP_LIMIT);
        drop(state);
    }

    fn offer_work(self: &Arc<Self>, state: &mut State) {
        if state.queue.is_empty() {
            return;
        }
        if state.threads < self.limits.threads.min(state.busy_threads + state.queue.len()) {
            let _ = self.add_thread(state); // else the job waits for one of the others
        }
        self.has_work.notify_one();
    }

    fn add_thread(self: &Arc<Self>, state: &mut State) -> io::Result<()> {
        let pool = Arc::clone(self);
        let thread = Thread::named("quorate-sql").stack_size(Allowance::STACK_BYTES);
        thread.spawn(move || pool.work())?;
        state.threads += 1;
        Ok(())
    }

    fn work(self: &Arc<Self>) {
        let mut state = self.state.lock();
        while state.database.is_some() || !state.queue.is_empty() {
            let Some(Job { mut runner, asked }) = state.next_job(self.limits) else {
                self.has_work.wait(&mut state);
                continue;
            };
            state.busy_threads += 1;
            self.offer_work(&mut state);
            if let Some(Asked { client, signals, task, .. }) = asked {
                let perform = AssertUnwindSafe(|| runner.perform(task));
                let reply = MutexGuard::unlocked(&mut state, || catch_unwind(perform).ok());
                state.finish(client, &signals, runner, reply);
            } else {
                let close = AssertUnwindSafe(|| drop(runner));
                MutexGuard::unlocked(&mut state, || drop(catch_unwind(close)));
            }
            state.busy_threads -= 1;
            if state.database.is_none() {
                self.has_changed.notify_all();
            }
        }
        state.threads -= 1;
        self.has_work.notify_all();
    }

    fn keep_time(self: &Arc<Self>) {
        let mut state = self.state.lock();
        while state.database.is_some() {
            if state.slots.is_empty() {
                self.has_changed.wait(&mut state);
                continue;
            }
            self.has_changed.wait_for(&mut state, self.limits.tick);
            let reads_long = |slot: &Slot| slot.reads_since.is_some_and(|at| at.elapsed() > YOUNG);
            let asked = state.database.clone().filter(|_| state.slots.values().any(reads_long));
            let is_crowded = MutexGuard::unlocked(&mut state, || {
                asked.is_some_and(|database| database.admit_snapshot().is_err())
            });
            state
                .slots
                .retain(|_, it| !it.has_ended() || it.is_busy || it.used_at.elapsed() < KEPT);
            let mut ending = Vec::new();
            for (client, slot) in &mut state.slots {
                if slot.waits_since().is_some_and(|at| at.elapsed() >= self.limits.tick) {
                    slot.reassure();
                }
                if is_crowded && reads_long(slot) {
                    ending.push((*client, CROWDED));
                } else if is_idle(slot, self.limits) {
                    ending.push((*client, IDLE));
                }
            }
            ending.into_iter().for_each(|(client, why)| state.end(client, why));
            self.offer_work(&mut state);
        }
    }
}

impl State {
    fn hear(&mut self, numbered: Numbered, request: ServiceRequest, limits: Limits) {
        let client = request.client();
        let slot = self.slots.get_mut(&client.id).filter(|slot| slot.is_for(client));
        let refusal = match slot {
            Some(slot) if slot.number == numbered.number => return slot.answer_when_done(request),
            Some(slot) if slot.number > numbered.number => Some(gone(UNKNOWN, false)),
            Some(slot) if slot.number + 1 == numbered.number && !slot.is_busy => {
                match slot.signals.ended.get() {
                    None => None,
                    Some(_) if numbered.may_open => self.open(numbered, &request, limits),
                    Some(why) => Some(gone(why, true)),
                }
            }
            _ if numbered.may_open => self.open(numbered, &request, limits),
            _ => Some(gone(UNKNOWN, false)),
        };
        match refusal {
            Some(refusal) => request.answer(wire::encode(&refusal, &[])),
            None => self.take(numbered, request),
        }
    }

    /// Begins a session in place of the client's former one, or gives the refusal.
    fn open(
        &mut self,
        numbered: Numbered,
        request: &ServiceRequest,
        limits: Limits,
    ) -> Option<Answer> {
        let client = request.client();
        self.end(client.id, UNKNOWN);
        self.slots.remove(&client.id);
        let Some(database) = self.database.clone() else { return Some(gone(STOPPING, true)) };
        if self.slots.len() >= limits.sessions {
            for spare in Vec::from_iter(self.slots.iter().filter_map(spare)) {
                self.end(spare, UNKNOWN);
                self.slots.remove(&spare);
            }
        }
        // Operators keep some room. The queue may also hold jobs of sessions that were replaced.
        let reserve = if client.role == UserRole::Operator { limits.threads } else { 0 };
        let most = limits.sessions + reserve;
        if self.slots.len() >= most || self.queue.len() >= 2 * most {
            return Some(gone(FULL, true));
        }
        self.slots.insert(client.id, Slot::new(database, client, &self.timers, numbered.number));
        None
    }

    /// Takes the next request of a session that lives and is not busy.
    fn take(&mut self, numbered: Numbered, request: ServiceRequest) {
        let client = request.client();
        let piece = wire::decode::<Request>(request.bytes()).map_or(&[][..], |(_, tail)| tail);
        // The long orders of all sessions share one allowance until they are complete.
        let has_room = numbered.part != Part::Piece || {
            let gathered: usize = self.slots.values().map(Slot::order_bytes).sum();
            let queued: usize = self.queue.iter().map(Job::order_bytes).sum();
            ((gathered + queued + piece.len()) as u64) < Allowance::limit_bytes()
        };
        let Some(slot) = self.slots.get_mut(&client.id) else { return };
        slot.number = numbered.number;
        match numbered.part {
            Part::Piece => {
                slot.append(piece, has_room);
                slot.set_answer(wire::encode(&Answer::Taken, &[]));
            }
            Part::More => slot.continue_reply(),
            Part::LastPiece => {
                let Some(runner) = slot.runner.take() else { return };
                slot.append(piece, has_room);
                let limit = Duration::from_millis(numbered.limit_ms.into());
                let task = match slot.take_order() {
                    Some(order) => Task::Obey(order, limit),
                    None => Task::Refuse(Problem::of(&Allowance::exceeded())),
                };
                slot.is_busy = true;
                slot.reads_since.get_or_insert_with(Instant::now);
                slot.signals.is_cancelled.store(false, Ordering::Relaxed);
                let asked = Asked {
                    client: client.id,
                    is_operator: client.role == UserRole::Operator,
                    signals: Arc::clone(&slot.signals),
                    task,
                    until: Instant::now() + limit,
                };
                self.queue.push_back(Job { runner, asked: Some(asked) });
            }
        }
        slot.answer_when_done(request);
    }

    /// The oldest job that may start. The last thread is for jobs that run no statement, and the
    /// one before it for operators, so endless statements hold up neither.
    fn next_job(&mut self, limits: Limits) -> Option<Job> {
        let now = Instant::now();
        let free_threads = limits.threads - self.busy_threads;
        let has_thread = |asked: &Asked| free_threads > if asked.is_operator { 1 } else { 2 };
        let may_start = |it: &Asked| has_thread(it) || it.signals.is_stopped() || now >= it.until;
        let at = self.queue.iter().position(|job| job.asked.as_ref().is_none_or(may_start))?;
        let mut job = self.queue.remove(at)?;
        if let Some(asked) = job.asked.as_mut().filter(|it| !has_thread(it) && now >= it.until) {
            asked.task = Task::Refuse(Problem::new(
                Cause::Passing,
                "the statement was not run: all SQL threads of the node are busy. Retry, or pass \
                 --classes to run it on a local copy of those tables",
            ));
        }
        Some(job)
    }

    /// Takes a runner back, with its reply. Without one it has panicked.
    fn finish(
        &mut self,
        client: ClientId,
        signals: &Arc<Signals>,
        runner: Runner,
        reply: Option<Vec<u8>>,
    ) {
        let slot = self.slots.get_mut(&client).filter(|it| Arc::ptr_eq(&it.signals, signals));
        if let Some(slot) = slot {
            match reply {
                Some(reply) => slot.begin_reply(reply),
                None => {
                    slot.end(PANICKED);
                    slot.set_answer(wire::encode(&Answer::Broken(PANICKED.to_owned()), &[]));
                }
            }
            if !slot.has_ended() {
                slot.reads_since.take_if(|_| !runner.has_cursor());
                slot.runner = Some(runner);
                return;
            }
        }
        self.queue.push_back(Job { runner, asked: None });
    }

    fn end(&mut self, client: ClientId, why: &'static str) {
        let runner = self.slots.get_mut(&client).and_then(|slot| slot.end(why));
        self.queue.extend(runner.map(|runner| Job { runner, asked: None }));
    }
}

impl Job {
    fn order_bytes(&self) -> usize {
        match &self.asked {
            Some(Asked { task: Task::Obey(order, _), .. }) => order.len(),
            _ => 0,
        }
    }
}

/// Temporary tables alone keep no snapshot, so they stay as long as their client does.
fn is_idle(slot: &Slot, limits: Limits) -> bool {
    let Some(runner) = &slot.runner else { return false };
    if runner.is_unfinished() || slot.is_in_message() {
        return slot.used_at.elapsed() >= limits.idle;
    }
    !runner.has_temporary() && slot.used_at.elapsed() >= KEPT
}

/// The client of a slot that it would not miss.
fn spare((client, slot): (&ClientId, &Slot)) -> Option<ClientId> {
    let is_needed = |runner: &Runner| runner.is_unfinished() || runner.has_temporary();
    let is_needed = slot.is_busy || slot.is_in_message() || slot.runner.iter().any(is_needed);
    (!is_needed).then_some(*client)
}

fn gone(why: &str, is_certain: bool) -> Answer {
    Answer::Gone { why: why.to_owned(), is_certain }
}
