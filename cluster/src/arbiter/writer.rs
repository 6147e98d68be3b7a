//! The thread that runs swaps, so that no read waits for the disk. All swaps that wait share one
//! commit. Only this thread changes a record.

use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use mio::Token;
use quorate_forks::locks::Mutex;
use tracing::{error, info};

use super::params::Limits;
use super::register::{DISK_PATIENCE, Register};
use super::store::{Records, Store};
use super::wire::Answer;

/// How often an idle writer checks its files, and retries a failing disk.
const CHECK: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 1_000 });

pub(super) const DISK_HANGS: &str = "the arbiter's disk is not responding. Check that disk";

/// A compare-and-swap that waits for the writer.
#[derive(Debug)]
pub(super) struct Swap {
    pub(super) token: Token,
    pub(super) pair: u128,
    pub(super) expected: Vec<u8>,
    pub(super) new: Vec<u8>,
    pub(super) arrived: Instant,
}

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) store: Store,
    pub(super) register: Arc<Mutex<Register>>,
    pub(super) limits: Limits,
}

/// The swaps of one commit, before it is stored.
struct Batch {
    changes: Records,
    /// How many records there are with the changes.
    count: usize,
    /// The pairs that may give way, once that was needed.
    unused: Option<Vec<u128>>,
    evicted: Vec<u128>,
    swaps: u64,
}

impl Writer {
    /// Runs until the sender of the swaps is gone.
    pub(super) fn run(mut self, swaps: &Receiver<Swap>, deliver: impl Fn(Vec<(Token, Answer)>)) {
        loop {
            match swaps.recv_timeout(CHECK) {
                Ok(first) => {
                    let waiting = swaps.try_iter().take(swaps.len());
                    deliver(self.swap_all([first].into_iter().chain(waiting).collect()));
                }
                Err(RecvTimeoutError::Timeout) => self.repair(),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Writes the files again if they may differ from the records.
    pub(super) fn repair(&mut self) {
        if self.store.needs_repair() {
            let _ = self.commit(&Records::new()); // a failure is logged, and shows in the status
        }
    }

    pub(super) fn swap_all(&mut self, swaps: Vec<Swap>) -> Vec<(Token, Answer)> {
        let register = self.register.lock();
        let count = register.len();
        let mut batch =
            Batch { changes: Records::new(), count, unused: None, evicted: Vec::new(), swaps: 0 };
        let run = |swap: Swap| (swap.token, batch.swap(swap, &register, &self.limits));
        let mut answers: Vec<_> = swaps.into_iter().map(run).collect();
        drop(register);
        let stored = if batch.changes.is_empty() { Ok(()) } else { self.commit(&batch.changes) };
        if let Err(cause) = &stored {
            // A mismatch may show a record of this batch.
            answers.iter_mut().for_each(|(_, answer)| *answer = Err(cause.clone()));
            batch = Batch { changes: Records::new(), evicted: Vec::new(), swaps: 0, ..batch };
        }
        for pair in batch.evicted {
            info!(
                "evicted the least recently read record, of pair {pair:032x}, to store a new one"
            );
        }
        let refused = answers.iter().filter(|(_, answer)| answer.is_err()).count() as u64;
        let mut register = self.register.lock();
        register.publish(batch.changes);
        register.counters.swaps += batch.swaps;
        register.counters.refused_swaps += refused;
        register.counters.mismatched_swaps += answers.len() as u64 - batch.swaps - refused;
        answers
    }

    fn commit(&mut self, changes: &Records) -> Result<(), String> {
        self.register.lock().writing_since = Some(Instant::now());
        let stored = self.store.commit(changes, |pairs| self.register.lock().records(pairs));
        let error = stored.err().map(|error| error.to_string());
        let before = {
            let mut register = self.register.lock();
            register.writing_since = None;
            std::mem::replace(&mut register.disk_error, error.clone())
        };
        match &error {
            _ if error == before => {}
            Some(error) => error!(
                %error,
                "the arbiter cannot write, so no pair can survive a node failure. Free disk space \
                 or repair the disk. The arbiter retries automatically"
            ),
            None => info!("the arbiter can write again"),
        }
        error.map_or(Ok(()), |error| {
            Err(format!(
                "the arbiter cannot write: {error}. Free space on its disk, or repair the disk"
            ))
        })
    }
}

impl Batch {
    fn swap(&mut self, swap: Swap, register: &Register, limits: &Limits) -> Answer {
        if swap.arrived.elapsed() >= DISK_PATIENCE {
            return Err(DISK_HANGS.to_owned()); // its node has given up
        }
        let present =
            self.changes.get(&swap.pair).map_or(register.record(swap.pair), Vec::as_slice);
        if present != swap.expected {
            return Ok(present.to_vec());
        }
        if swap.expected.is_empty() && !swap.new.is_empty() {
            self.make_room(register, limits)?;
            self.count += 1;
        } else if swap.new.is_empty() && !swap.expected.is_empty() {
            self.count -= 1;
        }
        self.swaps += 1;
        self.changes.insert(swap.pair, swap.new.clone());
        Ok(swap.new)
    }

    fn make_room(&mut self, register: &Register, limits: &Limits) -> Result<(), String> {
        while self.count >= limits.records {
            let unused = self.unused.get_or_insert_with(|| register.unused(limits.kept_for));
            let Some(pair) = unused.pop() else {
                return Err(format!(
                    "the arbiter is full: all of its {} records were read within the last hour; \
                     use another arbiter",
                    limits.records
                ));
            };
            if let Entry::Vacant(unchanged) = self.changes.entry(pair) {
                unchanged.insert(Vec::new());
                self.evicted.push(pair);
                self.count -= 1;
            }
        }
        Ok(())
    }
}
