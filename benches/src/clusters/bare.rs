//! The control: replication and nothing else. No elections, no transactions, no log that could be
//! read again.
//!
//! Clients are threads of the leader's process. A client queues its write and sleeps until a
//! follower has acknowledged it. If no client is sending, it sends all queued writes itself, so no
//! thread stands between a client and the sockets. One thread per follower reads the
//! acknowledgements and wakes the clients. Each process keeps the values in a table. The difference
//! to this control is the cost of being a database.
//!
//! Writes are numbered from 1, in the order in which all three processes apply them.

use std::collections::VecDeque;
use std::io::{Read, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use quorate_kit::process::{Process, end_with_parent};
use quorate_kit::{PATIENCE, free_ports, retry};

use super::load::{Client, Load, Meter, RECORDS, RECORDS_EACH, drive};
use super::orders::{drive_processes, internal, obey};
use super::place::nodes_at;
use super::records::VALUE_BYTES;
use super::{Cluster, Job, NODES, Workload};
use crate::AnyError;

/// One write on its way: a record's number and its value.
const FRAME_BYTES: usize = 8 + VALUE_BYTES;

/// The most bytes that a follower reads at once.
const READ_BYTES: usize = 1 << 16;

/// The three processes, as their conductor knows them: the leader first.
pub(crate) struct Bare(Vec<Process>);

impl Bare {
    /// Starts them.
    pub(crate) fn start() -> Result<Bare, AnyError> {
        let ports: Vec<String> = free_ports(NODES - 1).iter().map(u16::to_string).collect();
        let start = |args: &[String]| Process::start(internal("internal-bare")?.args(args));
        let mut processes = vec![start(&ports)?];
        for port in ports {
            processes.push(start(&[port])?);
        }
        Ok(Bare(processes))
    }
}

impl Cluster for Bare {
    fn name(&self) -> &'static str {
        "bare-loop"
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        Ok(0)
    }

    fn processes(&self) -> Vec<u32> {
        self.0.iter().map(Process::id).collect()
    }

    fn can(&self, workload: Workload) -> bool {
        matches!(workload, Workload::Write | Workload::Txn10)
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        // Only the leader has clients.
        let job = Job { clients: vec![job.clients.concat()], ..job.clone() };
        drive_processes(&mut self.0[..1], "bare", &job, meter)
    }
}

/// Runs a follower that listens on one port, or the leader of the followers on two.
pub(crate) fn run(ports: &[u16]) -> Result<(), AnyError> {
    end_with_parent()?;
    if let [port] = ports[..] {
        return follow(port);
    }
    let connect = |port: &u16| -> Result<TcpStream, AnyError> {
        let pause = Duration::from_millis(20);
        let stream = retry(PATIENCE, pause, || TcpStream::connect((nodes_at(), *port)))?;
        stream.set_nodelay(true)?;
        Ok(stream)
    };
    let followers = ports.iter().map(connect).collect::<Result<Vec<_>, _>>()?;
    let leader = &Leader {
        acknowledged: AtomicU64::new(0),
        state: Mutex::new(State { table: table(), ..State::default() }),
        followers,
    };
    thread::scope(|scope| {
        for follower in &leader.followers {
            scope.spawn(|| leader.listen(follower));
        }
        let result = obey(
            |order, meter| {
                let connect = |_| Ok(Box::new(leader) as Box<dyn Client>);
                drive((order.workload, order.time), &order.clients, RECORDS_EACH, meter, connect)
            },
            |words| Err(format!("unknown: {words:?}").into()),
        );
        for follower in &leader.followers {
            let _ = follower.shutdown(std::net::Shutdown::Both); // ends the threads above
        }
        result
    })
}

/// All records' values.
fn table() -> Vec<[u8; VALUE_BYTES]> {
    vec![[0; VALUE_BYTES]; RECORDS as usize]
}

/// Stores the leader's writes, and acknowledges after each read with the number of writes so far.
fn follow(port: u16) -> Result<(), AnyError> {
    let (mut leader, _) = TcpListener::bind((nodes_at(), port))?.accept()?;
    leader.set_nodelay(true)?;
    let (mut table, mut buffer) = (table(), vec![0; READ_BYTES]);
    let (mut held, mut count) = (0, 0_u64);
    loop {
        let read = leader.read(&mut buffer[held..])?;
        if read == 0 {
            return Ok(());
        }
        held += read;
        let whole = held / FRAME_BYTES * FRAME_BYTES;
        store(&mut table, &buffer[..whole]);
        buffer.copy_within(whole..held, 0);
        held -= whole;
        if whole > 0 {
            count += (whole / FRAME_BYTES) as u64;
            leader.write_all(&count.to_le_bytes())?;
        }
    }
}

fn store(table: &mut [[u8; VALUE_BYTES]], frames: &[u8]) {
    for frame in frames.as_chunks::<FRAME_BYTES>().0 {
        let (record, value) = frame.split_first_chunk().expect("it is longer");
        table[u64::from_le_bytes(*record) as usize].copy_from_slice(value);
    }
}

struct Leader {
    /// The newest write that a follower has.
    acknowledged: AtomicU64,
    state: Mutex<State>,
    followers: Vec<TcpStream>,
}

#[derive(Default)]
struct State {
    table: Vec<[u8; VALUE_BYTES]>,
    /// How many writes there were.
    count: u64,
    /// The writes that were not sent yet.
    unsent: Vec<u8>,
    is_sending: bool,
    /// The waiting clients with the numbers of their writes, in ascending order.
    waiting: VecDeque<(u64, Thread)>,
}

impl Leader {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until a follower has these writes.
    fn write(&self, frames: &[u8]) -> Result<(), AnyError> {
        let mut state = self.state();
        store(&mut state.table, frames);
        state.unsent.extend_from_slice(frames);
        state.count += (frames.len() / FRAME_BYTES) as u64;
        let own = state.count;
        state.waiting.push_back((own, thread::current()));
        loop {
            if !state.is_sending && !state.unsent.is_empty() {
                state.is_sending = true;
                let unsent = std::mem::take(&mut state.unsent);
                drop(state);
                self.followers.iter().try_for_each(|mut to| to.write_all(&unsent))?;
                state = self.state();
                state.is_sending = false;
                // This client may be done, so a waiting client sends the writes queued meanwhile.
                if let (false, Some((_, last))) = (state.unsent.is_empty(), state.waiting.back()) {
                    last.unpark();
                }
            }
            drop(state);
            if self.acknowledged.load(Ordering::Acquire) >= own {
                return Ok(());
            }
            thread::park();
            if self.acknowledged.load(Ordering::Acquire) >= own {
                return Ok(());
            }
            state = self.state();
        }
    }

    /// Wakes clients as a follower acknowledges, until the connection ends.
    fn listen(&self, mut follower: &TcpStream) {
        let mut count = [0; 8];
        while follower.read_exact(&mut count).is_ok() {
            let count = u64::from_le_bytes(count);
            if self.acknowledged.fetch_max(count, Ordering::AcqRel) >= count {
                continue; // the other follower was quicker
            }
            let mut state = self.state();
            let done = state.waiting.partition_point(|(own, _)| *own <= count);
            let done: Vec<_> = state.waiting.drain(..done).collect();
            drop(state);
            done.into_iter().for_each(|(_, client)| client.unpark());
        }
    }
}

impl Client for &Leader {
    fn perform(
        &mut self,
        _: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        let mut frames = Vec::with_capacity(records.len() * FRAME_BYTES);
        for record in records {
            frames.extend_from_slice(&record.to_le_bytes());
            frames.extend_from_slice(value);
        }
        self.write(&frames)
    }
}
